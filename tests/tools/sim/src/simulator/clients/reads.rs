//! Fetch, ListOffsets and OffsetForLeaderEpoch, in any version. The judge sees every response.
//!
//! A method returns `None` if there is no usable response.

use klog::types::{Epoch, ErrorCode, Offset};
use klog::wire::{self, ApiId, IsolationLevel, TopicId};

use super::Place;
use super::client::{Client, Layout, Reply, Request};
use super::judge::FetchedPartition;
use super::records::{self, Polled};
use super::scene::group_by_topic;
use super::session::Difference;
use crate::simulator::chance::Chance as _;

/// A consumer's fetch, which can be encoded in any version.
pub struct Fetch {
    pub version: i16,
    pub max_wait_ms: u32,
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub parts: Vec<Wanted>,
    pub uses_session: bool,
}

/// One partition of a fetch.
pub struct Wanted {
    pub place: Place,
    pub layout: Layout,
    pub offset: u64,
    pub max_bytes: usize,
}

/// The result of a fetch for one partition.
pub struct Fetched {
    pub error: ErrorCode,
    pub start: Option<u64>,
    pub high_watermark: Option<u64>,
    pub polled: Polled,
}

/// A response to a fetch, in any version.
struct Response<'a> {
    error: ErrorCode,
    session_id: i32,
    /// Each partition's result, with its topic's name or id.
    parts: Vec<(&'a str, TopicId, wire::FetchedPartition<'a>)>,
}

/// The result of each partition of a fetch, with that partition's index in [`Fetch::parts`].
type Results<'a> = Vec<(usize, wire::FetchedPartition<'a>)>;

impl Fetch {
    /// Encodes the fetch. Old versions identify a topic by its name, and new ones by its id.
    fn request(&self, session_id: i32, session_epoch: i32, difference: &Difference<'_>) -> Request {
        let groups = group_by_topic(difference.changed.iter().map(|wanted| {
            let partition = wire::FetchPartition {
                partition: wanted.place.partition,
                current_leader_epoch: Some(Epoch(wanted.layout.epoch)),
                fetch_offset: Offset(wanted.offset),
                last_fetched_epoch: None,
                log_start_offset: None,
                partition_max_bytes: wanted.max_bytes as i32,
            };
            (wanted.place, partition)
        }));
        let id_of = |topic: usize| {
            let first = self.parts.iter().find(|wanted| wanted.place.topic == topic);
            first.map_or(TopicId::default(), |wanted| wanted.layout.topic_id)
        };
        let named = groups.iter().map(|group| wire::NamedFetchTopic {
            name: &group.name,
            topic_id: id_of(group.topic),
            partitions: group.partitions.clone(),
        });

        let topics: Vec<_> =
            difference.forgotten.iter().map(|(place, _)| Place::name(place.topic)).collect();
        let forgotten =
            difference.forgotten.iter().zip(&topics).map(|((place, topic_id), name)| {
                wire::NamedForgottenTopic {
                    name,
                    topic_id: *topic_id,
                    partitions: vec![place.partition],
                }
            });

        let by_name_request = wire::FetchByNameRequest {
            replica_id: None,
            max_wait_ms: self.max_wait_ms as i32,
            min_bytes: self.min_bytes as i32,
            max_bytes: self.max_bytes as i32,
            isolation_level: IsolationLevel::ReadUncommitted,
            session_id,
            session_epoch,
            topics: named.collect(),
            forgotten_topics: forgotten.collect(),
            rack_id: "",
        };
        if ApiId::FetchByName.versions().contains(&self.version) {
            return Request::new(self.version, &by_name_request);
        }

        let by_id = |topic: wire::NamedFetchTopic<'_>| wire::FetchTopic {
            topic_id: topic.topic_id,
            partitions: topic.partitions,
        };
        let forgotten_by_id = |topic: wire::NamedForgottenTopic<'_>| wire::ForgottenTopic {
            topic_id: topic.topic_id,
            partitions: topic.partitions,
        };
        let by_id_request = wire::FetchRequest {
            max_wait_ms: by_name_request.max_wait_ms,
            min_bytes: by_name_request.min_bytes,
            max_bytes: by_name_request.max_bytes,
            isolation_level: by_name_request.isolation_level,
            session_id,
            session_epoch,
            topics: by_name_request.topics.into_iter().map(by_id).collect(),
            forgotten_topics: by_name_request
                .forgotten_topics
                .into_iter()
                .map(forgotten_by_id)
                .collect(),
            rack_id: "",
            replica_state: wire::ReplicaState::default(),
        };
        Request::new(self.version, &by_id_request)
    }
}

impl Client {
    /// Sends a fetch, and returns one result per partition.
    pub async fn fetch(&mut self, broker: u8, fetch: &Fetch) -> Option<Vec<Fetched>> {
        let request = if fetch.uses_session {
            self.prepare_connection(broker).await?;
            let session = self.session(broker)?;
            let difference = session.update(fetch);
            fetch.request(session.id, session.epoch, &difference)
        } else {
            let everything =
                Difference { changed: fetch.parts.iter().collect(), forgotten: vec![] };
            fetch.request(0, -1, &everything)
        };
        let reply = self.call(broker, request.waiting(fetch.max_wait_ms)).await?;
        let response = self.decode_fetch(&reply, fetch.version)?;
        let returned = if fetch.uses_session {
            self.results_in_session(broker, &reply, fetch, response)?
        } else {
            self.full_results(&reply, fetch, response)?
        };

        let mut results = Vec::new();
        let mut sizes = Vec::new();
        for (index, part) in returned {
            let wanted = &fetch.parts[index];
            let Wanted { place, offset, max_bytes, .. } = *wanted;
            let polled = match records::read(part.records.unwrap_or_default()) {
                Ok(polled) => polled,
                Err(error) => {
                    let why = format!("in {place} from offset {offset}, expected {error}");
                    self.report_garbled(broker, &why);
                    return None;
                }
            };
            let high_watermark = match part.error {
                ErrorCode::None => part.high_watermark.map(|offset| offset.0),
                _ => None,
            };

            // The only topic outside the workload is `__consumer_offsets`, which is compacted.
            let topic = self.scene.work.topics.get(place.topic);
            let is_compacted = topic.is_none_or(|topic| topic.keys.is_some());
            sizes.push(FetchedPartition {
                place,
                offset,
                max_bytes,
                high_watermark,
                bytes: polled.bytes,
                batches: polled.batches,
                is_compacted,
            });

            let start = part.log_start_offset.map(|offset| offset.0);
            let fetched = Fetched { error: part.error, start, high_watermark, polled };
            results.push((index, self.judge_fetched(&reply, fetch.version, wanted, fetched)));
        }

        // Only the first batch of the whole response may exceed a size limit (KIP-74).
        self.scene.judge(|judge| judge.verdict.check_fetch_size(broker, fetch.max_bytes, &sizes));
        results.sort_by_key(|(index, _)| *index);
        Some(results.into_iter().map(|(_, fetched)| fetched).collect())
    }

    fn decode_fetch<'a>(&self, reply: &'a Reply, version: i16) -> Option<Response<'a>> {
        let mut parts = Vec::new();
        if ApiId::FetchByName.versions().contains(&version) {
            let wire::FetchByNameResponse { error, session_id, topics, .. } = self.decode(reply)?;
            for wire::NamedFetchedTopic { name, topic_id, partitions } in topics {
                parts.extend(partitions.into_iter().map(|part| (name, topic_id, part)));
            }
            return Some(Response { error, session_id, parts });
        }

        let wire::FetchResponse { error, session_id, topics, .. } = self.decode(reply)?;
        for wire::FetchedTopic { topic_id, partitions } in topics {
            parts.extend(partitions.into_iter().map(|part| ("", topic_id, part)));
        }
        Some(Response { error, session_id, parts })
    }

    /// Checks that a response has exactly the partitions of the fetch, in their order.
    fn full_results<'a>(
        &self,
        reply: &Reply,
        fetch: &Fetch,
        response: Response<'a>,
    ) -> Option<Results<'a>> {
        let places = fetch.parts.iter().map(|wanted| wanted.place);
        let returned = response.parts.into_iter().map(|(_, _, part)| part);
        let returned = self.match_partitions(reply, places, returned, |part| part.partition)?;
        Some(returned.into_iter().enumerate().collect())
    }

    /// Returns the results that a response has, followed by those that it implies.
    fn results_in_session<'a>(
        &mut self,
        broker: u8,
        reply: &Reply,
        fetch: &Fetch,
        response: Response<'a>,
    ) -> Option<Results<'a>> {
        let Response { error, session_id, .. } = response;
        let is_incremental = self.session(broker)?.id != 0;
        let results = match error {
            ErrorCode::FetchSessionIdNotFound if is_incremental => {
                self.scene.note("fetch sessions ended");
                None
            }
            ErrorCode::None if !is_incremental => self.full_results(reply, fetch, response),
            _ => {
                let completed = self.complete_increment(broker, fetch, response);
                completed.inspect_err(|why| self.report_garbled(broker, why)).ok()
            }
        };

        let session = self.session(broker)?;
        let Some(results) = results else {
            session.end();
            return None;
        };
        for (index, part) in &results {
            session.note_result(fetch.parts[*index].place, part);
        }
        session.continue_as(session_id);
        Some(results)
    }

    /// Adds the results that an incremental response implies. The error says what is wrong with it.
    fn complete_increment<'a>(
        &mut self,
        broker: u8,
        fetch: &Fetch,
        response: Response<'a>,
    ) -> Result<Results<'a>, String> {
        let scene = self.scene.clone();
        let session = self.session(broker).expect("it has just responded");
        // A partition that does not exist ends the session.
        let unknown = [ErrorCode::UnknownTopicId, ErrorCode::UnknownTopicOrPartition];
        let ends = response.parts.iter().any(|(_, _, part)| unknown.contains(&part.error));
        let expected_id = if ends { 0 } else { session.id };
        if (response.error, response.session_id) != (ErrorCode::None, expected_id) {
            let Response { error, session_id, .. } = response;
            return Err(format!("it has {error:?} and session {session_id}, not {expected_id}"));
        }

        let mut omitted: Vec<_> = (0..fetch.parts.len()).collect();
        let mut results = Vec::new();
        for (name, topic_id, part) in response.parts {
            let is_meant = |index: &usize| {
                let Wanted { place, layout, .. } = &fetch.parts[*index];
                let is_its_topic = name == Place::name(place.topic) || topic_id == layout.topic_id;
                is_its_topic && part.partition == place.partition
            };
            let Some(position) = omitted.iter().position(is_meant) else {
                return Err(format!("it has partition {} twice, or unasked", part.partition));
            };
            results.push((omitted.remove(position), part));
        }

        for index in omitted {
            scene.note("partitions left out of a response");
            results.push((index, session.implied_result(fetch.parts[index].place)?));
        }
        Ok(results)
    }

    /// Shows one partition's result to the judge, and returns it. A result that may describe
    /// another incarnation or destroyed records is not judged, and is turned into an error.
    fn judge_fetched(
        &self,
        reply: &Reply,
        version: i16,
        wanted: &Wanted,
        fetched: Fetched,
    ) -> Fetched {
        let Layout { incarnation, epoch, .. } = wanted.layout;
        // A fetch carries the topic id since version 13, and the leader epoch since version 9. For
        // a fetch by name, the method `incarnation` says which one the broker must have had, if
        // that is certain. `is_outdated` says that records were destroyed since the request was
        // sent.
        let may_be_other_incarnation =
            version < 13 && self.incarnation(reply, wanted.place) != Some(incarnation);
        let epoch = (version >= 9).then_some(epoch);
        if may_be_other_incarnation || self.is_outdated(reply, wanted.place) {
            return Fetched { error: ErrorCode::UnknownTopicId, ..fetched };
        }

        self.scene.judge(|judge| {
            let mut ledger = judge.ledger(wanted.place, incarnation);
            ledger.polled(wanted.offset, &fetched.polled, fetched.high_watermark.unwrap_or(0));
            if let Some(start) = fetched.start {
                ledger.check_log_start(epoch, start, reply.sent);
            }
            if let Some((epoch, offset)) = epoch.zip(fetched.high_watermark) {
                ledger.record_high_watermark(epoch, offset);
            }
        });
        fetched
    }

    /// Looks up the offset for a timestamp, or for either end of the log.
    pub async fn list_offset(
        &mut self,
        broker: u8,
        place: Place,
        layout: &Layout,
        timestamp: i64,
    ) -> Option<u64> {
        let partitions = vec![wire::ListPartition {
            partition: place.partition,
            current_leader_epoch: Some(Epoch(layout.epoch)),
            timestamp,
        }];
        let name = Place::name(place.topic);
        let version = self.rng.version(ApiId::ListOffsets.versions());
        let message = wire::ListOffsetsRequest {
            replica_id: None,
            isolation_level: IsolationLevel::ReadUncommitted,
            topics: vec![wire::ListTopic { name: &name, partitions }],
        };
        let reply = self.call(broker, Request::new(version, &message)).await?;

        let response: wire::ListOffsetsResponse<'_> = self.decode(&reply)?;
        let returned = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let listed = self.match_partitions(&reply, [place], returned, |part| part.partition)?[0];
        if listed.error != ErrorCode::None
            || self.incarnation(&reply, place) != Some(layout.incarnation)
        {
            self.maybe_expire_metadata();
            return None;
        }

        let offset = listed.offset?.0;
        // The request carries the leader epoch from version 4 on.
        let epoch = (version >= 4).then_some(layout.epoch);
        if let (wire::LATEST_TIMESTAMP, Some(epoch)) = (timestamp, epoch) {
            self.session(broker)?.note_latest(place, layout.topic_id, epoch, offset);
        }
        self.scene.judge(|judge| {
            let mut ledger = judge.ledger(place, layout.incarnation);
            match (timestamp, epoch) {
                (wire::LATEST_TIMESTAMP, Some(epoch)) => {
                    ledger.check_latest_offset(epoch, offset, reply.sent);
                }
                // Without an epoch the broker may be a deposed leader, whose latest offset is
                // stale.
                (wire::LATEST_TIMESTAMP, None) => {}
                (wire::EARLIEST_TIMESTAMP, _) => ledger.check_log_start(epoch, offset, reply.sent),
                _ => ledger.check_timestamp_lookup(
                    timestamp,
                    offset,
                    listed.timestamp_ms.unwrap_or(-1),
                ),
            }
        });
        Some(offset)
    }

    /// Asks the leader for the end offset of an epoch.
    pub async fn epoch_end(
        &mut self,
        broker: u8,
        place: Place,
        layout: &Layout,
        epoch: i32,
    ) -> Option<u64> {
        let partitions = vec![wire::OffsetForLeaderPartition {
            partition: place.partition,
            current_leader_epoch: Some(Epoch(layout.epoch)),
            leader_epoch: Some(Epoch(epoch)),
        }];
        let topic = &Place::name(place.topic);
        let topics = vec![wire::OffsetForLeaderTopic { topic, partitions }];
        let message = wire::OffsetForLeaderEpochRequest { replica_id: None, topics };
        let version = self.rng.version(ApiId::OffsetForLeaderEpoch.versions());
        let reply = self.call(broker, Request::new(version, &message)).await?;

        let response: wire::OffsetForLeaderEpochResponse<'_> = self.decode(&reply)?;
        let returned = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let found = self.match_partitions(&reply, [place], returned, |part| part.partition)?[0];
        let incarnation = self.incarnation(&reply, place)?;
        if incarnation != layout.incarnation || found.error != ErrorCode::None {
            return None;
        }

        let end = found.end?.end_offset.0;
        self.scene.judge(|judge| {
            judge.ledger(place, incarnation).check_epoch_end(epoch, end, reply.sent);
        });
        Some(end)
    }
}
