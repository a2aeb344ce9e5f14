//! Splits requests about records into work for the shards. Batches are validated here, so that the
//! shards spend no time on that.
//!
//! A partition that fails here has its error in the exchange at once.

mod fetch;

use std::collections::BTreeMap;

use super::exchange::{Asked, Exchange, Kind, Shape};
use super::intake::Inspector;
use super::parts::{
    Batch, Forerunner, Incoming, Lookup, OFFSETS_TOPIC, Outcome, Parts, ProduceOptions, Work,
};
use super::sessions::Sessions;
use crate::partition::records::Rejection;
use crate::process_log::PartitionId;
use crate::replica::io::OffsetSpec;
use crate::server::settings::{Cleanup, Intake, TopicConfig};
use crate::storage::log::batch::BatchHeader;
use crate::types::{BrokerId, Epoch, ErrorCode, PartitionEpoch};
use crate::wire::{self, RequestBody, TopicId};
use fetch::CommonFetch;

/// The ListOffsets timestamp that asks for the log start without tiered storage (KIP-405).
const EARLIEST_LOCAL_TIMESTAMP: i64 = -4;

/// The ListOffsets timestamps that ask for the last offset in tiered storage (KIP-1005), and for
/// the first that has yet to be copied there (KIP-1023).
const LATEST_TIERED_TIMESTAMP: i64 = -5;
const EARLIEST_PENDING_UPLOAD_TIMESTAMP: i64 = -6;

/// A ListOffsets timestamp that only klog has. A replica uses it to ask how far another replica has
/// compacted, and sends its partition epoch in the leader epoch field.
pub const COMPACTED_TIMESTAMP: i64 = -1000;

/// Stands in for the id of a topic that a request names by its name.
const NO_TOPIC_ID: TopicId = TopicId([0; 16]);

/// How a request names a topic.
#[derive(Clone, Copy)]
pub enum Named<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// The shard and the settings of an existing partition.
pub struct Route<'a> {
    pub shard: usize,
    pub id: PartitionId,
    pub config: &'a TopicConfig,
    pub intake: Intake,
}

/// Looks up partitions.
pub trait Catalog {
    /// Returns the partition's route, or the error code for the client.
    fn find(&self, topic: Named<'_>, index: i32) -> Result<Route<'_>, ErrorCode>;

    /// Returns a number that changes whenever a topic is deleted.
    fn version(&self) -> u64 {
        0
    }

    /// Returns the earlier batch that this idempotent producer is known to have sent here.
    fn forerunner(&self, _topic: &str, _index: i32, _batch: &BatchHeader) -> Option<Forerunner> {
        None
    }
}

/// The catalog and the limits that an incoming request is checked against.
pub struct Splitter<'a> {
    pub catalog: &'a dyn Catalog,
    /// The wall-clock time, or `None` to skip timestamp validation.
    pub wall_ms: Option<i64>,
    /// The cap on the timeout of Produce and DeleteRecords.
    pub max_timeout_ms: i32,
    /// The cap on a fetch's wait.
    pub max_wait_ms: i32,
    /// The limit on the record bytes in a fetch response. The first batch may exceed it.
    pub max_bytes: usize,
    /// The memory available for decompressing the batches of a produce.
    pub memory: usize,
}

/// A request that awaits its results, and the work for each shard involved.
pub type Split = (Exchange, Vec<(usize, Work)>);

/// The parts of a request, by shard.
type ByShard<T> = BTreeMap<usize, Parts<T>>;

impl Splitter<'_> {
    /// Splits `request`, which was decoded from `frame`. Returns `None` if it is not about records.
    /// Without `sessions`, no fetch gets a session.
    pub fn split(
        &self,
        asked: Asked,
        request: &RequestBody<'_>,
        frame: &[u8],
        sessions: Option<Sessions<'_>>,
    ) -> Option<Split> {
        Some(match request {
            RequestBody::Produce(request) => self.produce(asked, request, frame),
            RequestBody::Fetch(request) => {
                self.fetch(asked, &CommonFetch::by_id(request), sessions)
            }
            RequestBody::FetchByName(request) => {
                self.fetch(asked, &CommonFetch::by_name(asked, request), sessions)
            }
            RequestBody::ListOffsets(request) => self.list_offsets(asked, request),
            RequestBody::OffsetForLeaderEpoch(request) => self.end_offsets(asked, request),
            RequestBody::DeleteRecords(request) => self.delete_records(asked, request),
            _ => return None,
        })
    }

    // ---- Produce ----

    fn produce(&self, asked: Asked, request: &wire::ProduceRequest<'_>, frame: &[u8]) -> Split {
        let mut parts = ByShard::new();
        let mut outcomes = Vec::new();
        let mut shape = Shape::new();
        let mut memory = self.memory;

        for topic in &request.topics {
            for partition in &topic.partitions {
                // An idempotent producer's batch must not overtake an earlier one, so tell the
                // shard whether one has come here.
                let header = BatchHeader::decode(partition.records.unwrap_or_default());
                let idempotent = header.ok().filter(|header| header.producer_id >= 0);
                let forerunner = idempotent.and_then(|header| {
                    self.catalog.forerunner(topic.name, partition.partition, &header)
                });

                // A rejected partition has its outcome at once. `None` stands for one that its
                // shard will supply.
                let position = outcomes.len();
                match self.admit(request, topic.name, partition, frame, &mut memory) {
                    Err(rejection) => outcomes.push(Some(rejection.into())),
                    Ok((Route { shard, id, .. }, batch)) => {
                        let part = (id, position, Incoming { batch, forerunner });
                        parts.entry(shard).or_default().push(part);
                        outcomes.push(None);
                    }
                }
            }
            let indexes = topic.partitions.iter().map(|partition| partition.partition).collect();
            shape.push((topic.name.to_owned(), NO_TOPIC_ID, indexes));
        }

        let acks = request.acks;
        let timeout_ms = request.timeout_ms.clamp(0, self.max_timeout_ms);
        let work =
            work_by_shard(parts, |parts| Work::Produce(ProduceOptions { acks, timeout_ms }, parts));
        (Exchange::of_outcomes(asked, Kind::Produce { acks }, shape, outcomes), work)
    }

    /// Validates one partition's batch, and returns it with its route. `memory` is the number of
    /// bytes that are left for decompression.
    fn admit(
        &self,
        request: &wire::ProduceRequest<'_>,
        topic: &str,
        partition: &wire::ProducePartition<'_>,
        frame: &[u8],
        memory: &mut usize,
    ) -> Result<(Route<'_>, Batch), Rejection> {
        let found = self.catalog.find(Named::Name(topic), partition.partition);
        let route = found.map_err(|error| (error, "there is no such partition"))?;
        if topic == OFFSETS_TOPIC {
            return Err((ErrorCode::InvalidTopicException, "only a coordinator writes to it"));
        }
        if request.transactional_id.is_some() {
            return Err((ErrorCode::InvalidRequest, "klog has no transactions"));
        }

        let inspector =
            Inspector { config: route.config, intake: route.intake, wall_ms: self.wall_ms };
        let batch = inspector.admit(partition.records.unwrap_or_default(), frame, memory)?;
        Ok((route, batch))
    }

    // ---- Lookups ----

    fn list_offsets(&self, asked: Asked, request: &wire::ListOffsetsRequest<'_>) -> Split {
        let lookup = |partition: &wire::ListPartition| {
            (partition.partition, offset_lookup(partition, request.replica_id))
        };
        let topics =
            request.topics.iter().map(|topic| (topic.name, topic.partitions.iter().map(lookup)));
        self.look_up(asked, Kind::ListOffsets, topics)
    }

    fn end_offsets(&self, asked: Asked, request: &wire::OffsetForLeaderEpochRequest<'_>) -> Split {
        let lookup = |partition: &wire::OffsetForLeaderPartition| {
            // Map a missing epoch to -1, for which the replica finds no end offset.
            let epoch = partition.leader_epoch.unwrap_or(Epoch(-1));
            (partition.partition, Some(Lookup::EpochEnd(partition.current_leader_epoch, epoch)))
        };
        let topics =
            request.topics.iter().map(|topic| (topic.topic, topic.partitions.iter().map(lookup)));
        self.look_up(asked, Kind::EpochEnds, topics)
    }

    fn delete_records(&self, asked: Asked, request: &wire::DeleteRecordsRequest<'_>) -> Split {
        let timeout_ms = request.timeout_ms.clamp(0, self.max_timeout_ms);
        let topics = request.topics.iter().map(|topic| {
            let is_allowed = topic.name != OFFSETS_TOPIC;
            let lookup = move |partition: &wire::DeleteRecordsPartition| {
                let deletion = Lookup::Delete { to: partition.offset, timeout_ms };
                (partition.partition, is_allowed.then_some(deletion))
            };
            (topic.name, topic.partitions.iter().map(lookup))
        });
        self.look_up(asked, Kind::DeleteRecords, topics)
    }

    /// Routes lookups to their shards. `topics` has each topic's name, and the index and the lookup
    /// of each of its partitions. A lookup of `None` is refused as invalid.
    fn look_up<'a>(
        &self,
        asked: Asked,
        kind: Kind,
        topics: impl Iterator<Item = (&'a str, impl Iterator<Item = (i32, Option<Lookup>)>)>,
    ) -> Split {
        let mut parts = ByShard::new();
        let mut outcomes = Vec::new();
        let mut shape = Shape::new();

        for (name, lookups) in topics {
            let mut partitions = Vec::new();
            for (index, lookup) in lookups {
                // As in Kafka, DeleteRecords is refused for a topic that is only compacted.
                let refusal = match (self.catalog.find(Named::Name(name), index), lookup) {
                    (Err(error), _) => Some(error),
                    (_, None) => Some(ErrorCode::InvalidRequest),
                    (Ok(route), Some(Lookup::Delete { .. }))
                        if route.config.cleanup == Cleanup::Compact =>
                    {
                        Some(ErrorCode::PolicyViolation)
                    }
                    (Ok(Route { shard, id, .. }), Some(lookup)) => {
                        parts.entry(shard).or_default().push((id, outcomes.len(), lookup));
                        None
                    }
                };
                outcomes.push(refusal.map(Outcome::from));
                partitions.push(index);
            }
            shape.push((name.to_owned(), NO_TOPIC_ID, partitions));
        }

        (Exchange::of_outcomes(asked, kind, shape, outcomes), work_by_shard(parts, Work::LookUp))
    }
}

/// Returns what a ListOffsets asks of one partition, or `None` if that is invalid. `replica_id` is
/// `None` for a consumer.
fn offset_lookup(partition: &wire::ListPartition, replica_id: Option<BrokerId>) -> Option<Lookup> {
    let epoch = partition.current_leader_epoch;
    let lookup = match (partition.timestamp, replica_id) {
        // Any replica responds to the debugging id. Only a broker adds an epoch, to have it flush.
        (wire::LATEST_TIMESTAMP, Some(BrokerId::DEBUGGER)) if epoch.is_some() => Lookup::FlushedEnd,
        (wire::LATEST_TIMESTAMP, Some(BrokerId::DEBUGGER)) => Lookup::LogEnd,
        // A follower gets the leader's LEO, and a consumer the high watermark.
        (wire::LATEST_TIMESTAMP, Some(_)) => Lookup::LeaderEnd(epoch),
        (wire::LATEST_TIMESTAMP, None) => Lookup::Offset(epoch, OffsetSpec::Latest),
        (wire::EARLIEST_TIMESTAMP | EARLIEST_LOCAL_TIMESTAMP, _) => {
            Lookup::Offset(epoch, OffsetSpec::Earliest)
        }
        (LATEST_TIERED_TIMESTAMP | EARLIEST_PENDING_UPLOAD_TIMESTAMP, _) => Lookup::Tiered(epoch),
        // Here the epoch field carries a partition epoch, and the request is invalid without one.
        (COMPACTED_TIMESTAMP, Some(_)) => Lookup::Compacted(PartitionEpoch(epoch?.0)),
        (ms @ (wire::MAX_TIMESTAMP | 0..), _) => Lookup::Time(epoch, ms),
        _ => return None,
    };
    Some(lookup)
}

fn work_by_shard<T>(parts: ByShard<T>, to_work: impl Fn(Parts<T>) -> Work) -> Vec<(usize, Work)> {
    parts.into_iter().map(|(shard, parts)| (shard, to_work(parts))).collect()
}
