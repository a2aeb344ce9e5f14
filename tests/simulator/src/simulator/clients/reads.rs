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
use crate::simulator::chance::Chance as _;

/// A consumer's fetch, which can be encoded in any version.
pub struct Fetch {
    pub version: i16,
    pub max_wait_ms: u32,
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub parts: Vec<Wanted>,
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

impl Fetch {
    /// Encodes the fetch. Old versions identify a topic by its name, and new ones by its id.
    fn request(&self) -> Request {
        let groups = group_by_topic(self.parts.iter().map(|wanted| {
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

        let by_name_request = wire::FetchByNameRequest {
            replica_id: None,
            max_wait_ms: self.max_wait_ms as i32,
            min_bytes: self.min_bytes as i32,
            max_bytes: self.max_bytes as i32,
            isolation_level: IsolationLevel::ReadUncommitted,
            session_id: 0,
            session_epoch: -1,
            topics: named.collect(),
            forgotten_topics: Vec::new(),
            rack_id: "",
        };
        if ApiId::FetchByName.versions().contains(&self.version) {
            return Request::new(self.version, &by_name_request);
        }

        let by_id = |topic: wire::NamedFetchTopic<'_>| wire::FetchTopic {
            topic_id: topic.topic_id,
            partitions: topic.partitions,
        };
        let by_id_request = wire::FetchRequest {
            max_wait_ms: by_name_request.max_wait_ms,
            min_bytes: by_name_request.min_bytes,
            max_bytes: by_name_request.max_bytes,
            isolation_level: by_name_request.isolation_level,
            session_id: 0,
            session_epoch: -1,
            topics: by_name_request.topics.into_iter().map(by_id).collect(),
            forgotten_topics: Vec::new(),
            rack_id: "",
            replica_state: wire::ReplicaState::default(),
        };
        Request::new(self.version, &by_id_request)
    }
}

impl Client {
    /// Sends a fetch, and returns one result per partition.
    pub async fn fetch(&mut self, broker: u8, fetch: &Fetch) -> Option<Vec<Fetched>> {
        let reply = self.call(broker, fetch.request().waiting(fetch.max_wait_ms)).await?;
        let returned: Vec<_> = if ApiId::FetchByName.versions().contains(&fetch.version) {
            let response: wire::FetchByNameResponse<'_> = self.decode(&reply)?;
            response.topics.into_iter().flat_map(|topic| topic.partitions).collect()
        } else {
            let response: wire::FetchResponse<'_> = self.decode(&reply)?;
            response.topics.into_iter().flat_map(|topic| topic.partitions).collect()
        };
        let places = fetch.parts.iter().map(|wanted| wanted.place);
        let returned = self.match_partitions(&reply, places, returned, |part| part.partition)?;

        let mut results = Vec::new();
        let mut sizes = Vec::new();
        for (wanted, part) in fetch.parts.iter().zip(returned) {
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
            results.push(self.judge_fetched(&reply, fetch.version, wanted, fetched));
        }

        // Only the first batch of the whole response may exceed a size limit (KIP-74).
        self.scene.judge(|judge| judge.verdict.check_fetch_size(broker, fetch.max_bytes, &sizes));
        Some(results)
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
