//! Fetch, ListOffsets and OffsetForLeaderEpoch, in any version. The judge sees every response.

use klog::types::{Epoch, ErrorCode, Offset};
use klog::wire::{self, ApiId, IsolationLevel, TopicId};

use super::Place;
use super::client::{Client, Layout, Reply, Request};
use super::judge::Share;
use super::records::{self, Polled};
use crate::simulator::chance::Chance as _;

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
    fn request(&self) -> Request {
        let topics = Place::by_topic(&self.parts, |it| {
            let part = wire::FetchPartition {
                partition: it.place.partition,
                current_leader_epoch: Some(Epoch(it.layout.epoch)),
                fetch_offset: Offset(it.offset),
                last_fetched_epoch: None,
                log_start_offset: None,
                partition_max_bytes: it.max_bytes as i32,
            };
            (it.place, part)
        });
        let id = |topic: usize| {
            let first = self.parts.iter().find(|it| it.place.topic == topic);
            first.map_or(TopicId::default(), |it| it.layout.topic_id)
        };
        let named = topics.iter().map(|(topic, name, partitions)| wire::NamedFetchTopic {
            name,
            topic_id: id(*topic),
            partitions: partitions.clone(),
        });
        let old = wire::FetchByNameRequest {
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
            return Request::new(self.version, &old);
        }
        let by_id = |it: wire::NamedFetchTopic<'_>| wire::FetchTopic {
            topic_id: it.topic_id,
            partitions: it.partitions,
        };
        let new = wire::FetchRequest {
            max_wait_ms: old.max_wait_ms,
            min_bytes: old.min_bytes,
            max_bytes: old.max_bytes,
            isolation_level: old.isolation_level,
            session_id: 0,
            session_epoch: -1,
            topics: old.topics.into_iter().map(by_id).collect(),
            forgotten_topics: Vec::new(),
            rack_id: "",
            replica_state: wire::ReplicaState::default(),
        };
        Request::new(self.version, &new)
    }
}

impl Client {
    /// Sends a fetch, and returns one result per partition.
    pub async fn fetch(&mut self, broker: u8, fetch: &Fetch) -> Option<Vec<Fetched>> {
        let reply = self.call(broker, fetch.request().waiting(fetch.max_wait_ms)).await?;
        let told: Vec<_> = if ApiId::FetchByName.versions().contains(&fetch.version) {
            let response: wire::FetchByNameResponse<'_> = self.decode(&reply)?;
            response.topics.into_iter().flat_map(|it| it.partitions).collect()
        } else {
            let response: wire::FetchResponse<'_> = self.decode(&reply)?;
            response.topics.into_iter().flat_map(|it| it.partitions).collect()
        };
        let places = fetch.parts.iter().map(|it| it.place);
        let told = self.parts(&reply, places, told.into_iter(), |it| it.partition)?;
        let (mut all, mut shares) = (Vec::new(), Vec::new());
        for (wanted, told) in fetch.parts.iter().zip(told) {
            let Wanted { place, offset, max_bytes, .. } = *wanted;
            let polled = records::read(told.records.unwrap_or_default()).map_err(|error| {
                self.garbled(broker, &format!("in {place} from offset {offset}, expected {error}"));
            });
            let (polled, error) = (polled.ok()?, told.error);
            let high_watermark =
                told.high_watermark.filter(|_| error == ErrorCode::None).map(|it| it.0);
            let Polled { bytes, batches, .. } = polled;
            let topic = self.scene.work.topics.get(place.topic);
            let is_compacted = topic.is_none_or(|it| it.keys.is_some());
            shares.push(Share {
                place,
                offset,
                max_bytes,
                high_watermark,
                bytes,
                batches,
                is_compacted,
            });
            let start = told.log_start_offset.map(|it| it.0);
            let fetched = Fetched { error, start, high_watermark, polled };
            all.push(self.fetched(&reply, fetch.version, wanted, fetched));
        }
        self.scene.judge(|it| it.verdict.fetched(broker, fetch.max_bytes, &shares));
        Some(all)
    }

    fn fetched(&self, reply: &Reply, version: i16, wanted: &Wanted, it: Fetched) -> Fetched {
        let Layout { incarnation, epoch, .. } = wanted.layout;
        // A fetch carries the topic id since version 13, and the leader epoch since version 9.
        if version < 13 && self.incarnation(reply, wanted.place) != Some(incarnation)
            || self.is_outdated(reply, wanted.place)
        {
            return Fetched { error: ErrorCode::UnknownTopicId, ..it };
        }
        let epoch = (version >= 9).then_some(epoch);
        self.scene.judge(|judge| {
            let mut ledger = judge.ledger(wanted.place, incarnation);
            ledger.polled(wanted.offset, &it.polled, it.high_watermark.unwrap_or(0));
            it.start.into_iter().for_each(|start| ledger.starts_at(epoch, start, reply.sent));
            if let Some((epoch, offset)) = epoch.zip(it.high_watermark) {
                ledger.high_watermark(epoch, offset);
            }
        });
        it
    }

    /// Looks up the offset for a timestamp, or for either end of the log.
    pub async fn list_offset(
        &mut self,
        broker: u8,
        (place, layout): (Place, &Layout),
        timestamp: i64,
    ) -> Option<u64> {
        let (partition, current_leader_epoch) = (place.partition, Some(Epoch(layout.epoch)));
        let partitions = vec![wire::ListPartition { partition, current_leader_epoch, timestamp }];
        let (name, version) =
            (Place::name(place.topic), self.rng.version(ApiId::ListOffsets.versions()));
        let message = wire::ListOffsetsRequest {
            replica_id: None,
            isolation_level: IsolationLevel::ReadUncommitted,
            topics: vec![wire::ListTopic { name: &name, partitions }],
        };
        let reply = self.call(broker, Request::new(version, &message)).await?;
        let response: wire::ListOffsetsResponse<'_> = self.decode(&reply)?;
        let told = response.topics.into_iter().flat_map(|it| it.partitions);
        let told = self.parts(&reply, [place].into_iter(), told, |it| it.partition)?[0];
        if told.error != ErrorCode::None
            || self.incarnation(&reply, place) != Some(layout.incarnation)
        {
            self.doubt();
            return None;
        }
        // The request carries the leader epoch from version 4 on.
        let (offset, epoch) = (told.offset?.0, (version >= 4).then_some(layout.epoch));
        self.scene.judge(|judge| {
            let mut ledger = judge.ledger(place, layout.incarnation);
            match (timestamp, epoch) {
                (wire::LATEST_TIMESTAMP, Some(epoch)) => ledger.latest(epoch, offset, reply.sent),
                (wire::LATEST_TIMESTAMP, None) => {}
                (wire::EARLIEST_TIMESTAMP, _) => ledger.starts_at(epoch, offset, reply.sent),
                _ => ledger.found(timestamp, (offset, told.timestamp_ms.unwrap_or(-1))),
            }
        });
        Some(offset)
    }

    /// Asks the leader for the end offset of an epoch.
    pub async fn epoch_end(
        &mut self,
        broker: u8,
        (place, layout): (Place, &Layout),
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
        let told = response.topics.into_iter().flat_map(|it| it.partitions);
        let told = self.parts(&reply, [place].into_iter(), told, |it| it.partition)?[0];
        let incarnation = self.incarnation(&reply, place).filter(|it| *it == layout.incarnation)?;
        let end = told.end.filter(|_| told.error == ErrorCode::None)?.end_offset.0;
        self.scene.judge(|it| it.ledger(place, incarnation).epoch_ends(epoch, end, reply.sent));
        Some(end)
    }
}
