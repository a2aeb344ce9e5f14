//! Requests about records. Each is split by partition and sent to the shards; its response is put
//! together from theirs. Batches are checked here, so that no shard spends its time on that.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::connection::{Frame, Pending};
use super::coordinator::OFFSETS_TOPIC;
use super::hosted::{Lookup, Produce};
use super::metadata::Topic;
use super::response::Response;
use super::settings::Cleanup;
use super::shard::Job;
use super::shared::Shared;
use super::waiting::{Fetch, Fetched, Outcome, Outcomes};
use crate::log::batch::{self, BatchHeader};
use crate::partition::records::{Rejection, require_keys, validate_produced};
use crate::replica::io::{FetchRequest, OffsetSpec};
use crate::types::{BrokerId, Epoch, ErrorCode};
use crate::wire::{self, CorrelationId, EpochEnd, ReplicaState, TopicId};
use crate::witness::PartitionId;

/// The ListOffsets timestamp that asks for the log start without tiered storage (KIP-405).
const EARLIEST_LOCAL_TIMESTAMP: i64 = -4;

const UNKNOWN: ErrorCode = ErrorCode::UnknownTopicOrPartition;

/// A request's sender.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    pub shared: &'a Shared,
    pub version: i16,
    pub id: CorrelationId,
    /// The name of the listener that it came by.
    pub listener: &'a str,
}

/// The topics and partitions of a request, which its response repeats.
type Shape<Name> = Vec<(Name, Vec<i32>)>;

/// What the two forms of a fetch have in common.
struct Wanted<'a> {
    replica: ReplicaState,
    max_wait_ms: i32,
    min_bytes: i32,
    max_bytes: i32,
    session_id: i32,
    topics: Vec<(Option<&'a str>, TopicId, &'a [wire::FetchPartition])>,
}

impl Requester<'_> {
    pub fn response<'m>(self, message: &impl wire::ResponseMessage<'m>) -> Vec<u8> {
        encode(self.version, self.id, message)
    }

    /// The shard of a partition, if there is such a partition.
    fn route(self, topic: Option<&Arc<Topic>>, index: i32) -> Option<(usize, PartitionId)> {
        let topic = topic.filter(|topic| topic.partition(index).is_some())?;
        Some((self.shared.shard_of(topic, index), (topic.id, index)))
    }

    fn by_shard<T>(self) -> Vec<Vec<T>> {
        (0..self.shared.settings.shards).map(|_| Vec::new()).collect()
    }

    fn send<T>(self, parts: Vec<Vec<T>>, job: impl Fn(Vec<T>) -> Job) {
        for (shard, parts) in parts.into_iter().enumerate().filter(|it| !it.1.is_empty()) {
            self.shared.send(shard, job(parts));
        }
    }

    /// No request waits longer than an idle connection lives.
    fn capped(self, wait_ms: i32) -> i32 {
        wait_ms.clamp(0, self.shared.settings.max_idle.as_millis() as i32)
    }

    // ---- Produce ----

    pub fn produce(self, request: &wire::ProduceRequest<'_>, frame: &Arc<Frame>) -> Pending {
        let (metadata, outcomes) = (self.shared.metadata(), Outcomes::new());
        let (acks, timeout_ms) = (request.acks, self.capped(request.timeout_ms));
        let (mut parts, mut shape) = (self.by_shard(), Shape::new());
        for topic in &request.topics {
            let known = metadata.topic_named(topic.name);
            for partition in &topic.partitions {
                let (slot, bytes) = (outcomes.slot(), partition.records.unwrap_or_default());
                match self.check(request, known, partition.partition, bytes) {
                    Err(rejection) => slot.fill(rejection.into()),
                    Ok(((shard, id), header, latest)) => {
                        let from = bytes.as_ptr().addr() - frame.bytes.as_ptr().addr();
                        // Some clients leave it out, and the time index relies on it.
                        let (frame, from) = if header.max_timestamp == latest {
                            (frame.clone(), from)
                        } else {
                            (Arc::new(Frame::own(batch::with_max_timestamp(bytes, latest))), 0)
                        };
                        let batch = from..from + bytes.len();
                        parts[shard].push((id, Produce { acks, timeout_ms, frame, batch, slot }));
                    }
                }
            }
            let partitions = topic.partitions.iter().map(|it| it.partition).collect();
            shape.push((topic.name.to_owned(), partitions));
        }
        self.send(parts, Job::Produce);
        let (Self { version, id, .. }, failed) =
            (self, self.shared.metrics.failed_produces.clone());
        Box::new(move || {
            let mut outcomes = outcomes.wait().inspect(|it| {
                failed.inc_by((it.error != ErrorCode::None).into());
            });
            if acks == 0 {
                // There is no response to report an error in.
                return outcomes.all(|it| it.error == ErrorCode::None).then(|| Vec::new().into());
            }
            let topics = fill(&shape, outcomes, produced)
                .map(|(name, partitions)| wire::ProducedTopic { name, partitions });
            let response = wire::ProduceResponse { topics: topics.collect(), throttle_time_ms: 0 };
            Some(encode(version, id, &response).into())
        })
    }

    /// Returns the route, the batch's header, and the latest timestamp of its records.
    fn check(
        self,
        request: &wire::ProduceRequest<'_>,
        topic: Option<&Arc<Topic>>,
        index: i32,
        batch: &[u8],
    ) -> Result<((usize, PartitionId), BatchHeader, i64), Rejection> {
        let (topic, route) =
            topic.zip(self.route(topic, index)).ok_or((UNKNOWN, "there is no such partition"))?;
        if *topic.name == *OFFSETS_TOPIC {
            return Err((ErrorCode::InvalidTopicException, "only a coordinator writes to it"));
        }
        if request.transactional_id.is_some() {
            return Err((ErrorCode::InvalidRequest, "klog has no transactions"));
        }
        let limits = (topic.config.max_batch_bytes, topic.config.segment_bytes);
        let (header, latest) = validate_produced(batch, limits, Some(self.shared.wall_ms()))?;
        if topic.config.cleanup != Cleanup::Delete {
            require_keys(batch, header)?;
        }
        Ok((route, header, latest))
    }

    // ---- Fetch ----

    pub fn fetch(
        self,
        request: &wire::FetchRequest<'_>,
        parked: &mut Option<Arc<Fetch>>,
    ) -> Pending {
        let wire::FetchRequest { max_wait_ms, min_bytes, max_bytes, session_id, .. } = *request;
        let topics = request.topics.iter().map(|it| (None, it.topic_id, &it.partitions[..]));
        let (replica, topics) = (request.replica_state, topics.collect());
        let wanted = Wanted { replica, max_wait_ms, min_bytes, max_bytes, session_id, topics };
        let (wait, Self { version, id, .. }) = (self.start_fetch(wanted, parked), self);
        Box::new(move || {
            let (error, shape, parts) = wait();
            let topics = fill(&shape, parts.iter(), fetched)
                .map(|(&(_, topic_id), partitions)| wire::FetchedTopic { topic_id, partitions })
                .collect();
            let response =
                wire::FetchResponse { throttle_time_ms: 0, error, session_id: 0, topics };
            Some(with_records(&encode(version, id, &response), version, parts))
        })
    }

    pub fn fetch_by_name(
        self,
        request: &wire::FetchByNameRequest<'_>,
        parked: &mut Option<Arc<Fetch>>,
    ) -> Pending {
        let wire::FetchByNameRequest { max_wait_ms, min_bytes, max_bytes, session_id, .. } =
            *request;
        let name = |name| Some(name).filter(|_| self.version < 13);
        let topics =
            request.topics.iter().map(|it| (name(it.name), it.topic_id, &it.partitions[..]));
        let replica = ReplicaState { replica_id: request.replica_id, replica_epoch: None };
        let topics = topics.collect();
        let wanted = Wanted { replica, max_wait_ms, min_bytes, max_bytes, session_id, topics };
        let (wait, Self { version, id, .. }) = (self.start_fetch(wanted, parked), self);
        Box::new(move || {
            let (error, shape, parts) = wait();
            let topics =
                fill(&shape, parts.iter(), fetched).map(|((name, topic_id), partitions)| {
                    wire::NamedFetchedTopic { name, topic_id: *topic_id, partitions }
                });
            let topics = topics.collect();
            let response =
                wire::FetchByNameResponse { throttle_time_ms: 0, error, session_id: 0, topics };
            Some(with_records(&encode(version, id, &response), version, parts))
        })
    }

    /// Returns what waits for the response.
    fn start_fetch(
        self,
        mut wanted: Wanted<'_>,
        parked: &mut Option<Arc<Fetch>>,
    ) -> impl FnOnce() -> (ErrorCode, Shape<(String, TopicId)>, Vec<Fetched>) + use<> {
        let mut error = ErrorCode::None;
        if wanted.session_id != 0 {
            // This broker never creates a fetch session.
            (error, wanted.topics) = (ErrorCode::FetchSessionIdNotFound, Vec::new());
        }
        let metadata = self.shared.metadata();
        let (mut parts, mut errors, mut shape) = (self.by_shard(), Vec::new(), Shape::new());
        for (name, id, partitions) in wanted.topics {
            let known = name.map_or_else(|| metadata.topic(id), |name| metadata.topic_named(name));
            let unknown =
                if name.is_none() && known.is_none() { ErrorCode::UnknownTopicId } else { UNKNOWN };
            for partition in partitions {
                let route = self.route(known, partition.partition);
                if let Some((shard, id)) = route {
                    parts[shard].push((id, errors.len(), core_fetch(wanted.replica, partition)));
                }
                errors.push(route.is_none().then_some(unknown));
            }
            let partitions = partitions.iter().map(|it| it.partition).collect();
            shape.push(((name.unwrap_or_default().to_owned(), id), partitions));
        }
        let bytes =
            |count: i32| (count.max(0) as usize).min(self.shared.settings.response_max_bytes);
        let sizes = (bytes(wanted.min_bytes), bytes(wanted.max_bytes));
        let fetch = Fetch::new(wanted.replica.replica_id.is_some(), sizes, &errors);
        self.send(parts, |parts| Job::Fetch(fetch.visit(), parts));
        *parked = Some(fetch.clone());
        let deadline =
            Instant::now() + Duration::from_millis(self.capped(wanted.max_wait_ms) as u64);
        let sent = (!fetch.is_followers).then(|| self.shared.metrics.bytes_out.clone());
        move || {
            let parts = fetch.wait(deadline);
            sent.map(|sent| sent.inc_by(parts.iter().map(|it| it.records.len() as u64).sum()));
            (error, shape, parts)
        }
    }

    // ---- Lookups ----

    pub fn list_offsets(self, request: &wire::ListOffsetsRequest<'_>) -> Pending {
        let lookup = |it: &wire::ListPartition| {
            let epoch = it.current_leader_epoch;
            let lookup = match it.timestamp {
                wire::LATEST_TIMESTAMP if request.replica_id == Some(BrokerId::DEBUGGER) => {
                    Some(Lookup::LogEnd)
                }
                wire::LATEST_TIMESTAMP => Some(Lookup::Offset(epoch, OffsetSpec::Latest)),
                wire::EARLIEST_TIMESTAMP | EARLIEST_LOCAL_TIMESTAMP => {
                    Some(Lookup::Offset(epoch, OffsetSpec::Earliest))
                }
                ms @ (wire::MAX_TIMESTAMP | 0..) => Some(Lookup::Time(epoch, ms)),
                _ => None,
            };
            (it.partition, lookup)
        };
        let topics = request.topics.iter().map(|it| (it.name, it.partitions.iter().map(lookup)));
        let ((shape, outcomes), Self { version, id, .. }) = (self.look_up(topics), self);
        Box::new(move || {
            let listed = |partition, it: Outcome| wire::ListedPartition {
                partition,
                error: match it.error {
                    ErrorCode::OffsetNotAvailable if version < 5 => ErrorCode::LeaderNotAvailable,
                    error => error,
                },
                timestamp_ms: it.timestamp_ms,
                offset: it.offset,
                leader_epoch: it.epoch,
            };
            let topics = fill(&shape, outcomes.wait(), listed)
                .map(|(name, partitions)| wire::ListedTopic { name, partitions })
                .collect();
            Some(
                encode(version, id, &wire::ListOffsetsResponse { throttle_time_ms: 0, topics })
                    .into(),
            )
        })
    }

    pub fn end_offsets(self, request: &wire::OffsetForLeaderEpochRequest<'_>) -> Pending {
        let lookup = |it: &wire::OffsetForLeaderPartition| {
            // The end of "no epoch" is undefined; the core knows no entry below epoch 0.
            let epoch = it.leader_epoch.unwrap_or(Epoch(-1));
            (it.partition, Some(Lookup::EpochEnd(it.current_leader_epoch, epoch)))
        };
        let topics = request.topics.iter().map(|it| (it.topic, it.partitions.iter().map(lookup)));
        let ((shape, outcomes), Self { version, id, .. }) = (self.look_up(topics), self);
        Box::new(move || {
            let ended = |partition, it: Outcome| {
                let end = it.epoch.zip(it.offset).map(EpochEnd::from);
                wire::EpochEndOffset { error: it.error, partition, end }
            };
            let topics = fill(&shape, outcomes.wait(), ended)
                .map(|(topic, partitions)| wire::EpochEndTopic { topic, partitions })
                .collect();
            let response = wire::OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics };
            Some(encode(version, id, &response).into())
        })
    }

    pub fn delete_records(self, request: &wire::DeleteRecordsRequest<'_>) -> Pending {
        let timeout_ms = self.capped(request.timeout_ms);
        let topics = request.topics.iter().map(|topic| {
            let lookup = move |it: &wire::DeleteRecordsPartition| {
                let lookup = Lookup::Delete { to: it.offset, timeout_ms };
                (it.partition, (topic.name != OFFSETS_TOPIC).then_some(lookup))
            };
            (topic.name, topic.partitions.iter().map(lookup))
        });
        let ((shape, outcomes), Self { version, id, .. }) = (self.look_up(topics), self);
        Box::new(move || {
            let trimmed = |partition, it: Outcome| wire::TrimmedPartition {
                partition,
                low_watermark: it.offset,
                error: it.error,
            };
            let topics = fill(&shape, outcomes.wait(), trimmed)
                .map(|(name, partitions)| wire::TrimmedTopic { name, partitions })
                .collect();
            Some(
                encode(version, id, &wire::DeleteRecordsResponse { throttle_time_ms: 0, topics })
                    .into(),
            )
        })
    }

    fn look_up<'a>(
        self,
        topics: impl Iterator<Item = (&'a str, impl Iterator<Item = (i32, Option<Lookup>)>)>,
    ) -> (Shape<String>, Outcomes) {
        let (metadata, outcomes) = (self.shared.metadata(), Outcomes::new());
        let (mut parts, mut shape) = (self.by_shard(), Shape::new());
        for (name, lookups) in topics {
            let (known, mut partitions) = (metadata.topic_named(name), Vec::new());
            for (index, lookup) in lookups {
                match (self.route(known, index), lookup, outcomes.slot()) {
                    (None, _, slot) => slot.fill(UNKNOWN.into()),
                    (_, None, slot) => slot.fill(ErrorCode::InvalidRequest.into()),
                    (Some((shard, id)), Some(lookup), slot) => {
                        parts[shard].push((id, lookup, slot));
                    }
                }
                partitions.push(index);
            }
            shape.push((name.to_owned(), partitions));
        }
        self.send(parts, Job::LookUp);
        (shape, outcomes)
    }
}

/// Deals the results out to the partitions of a request.
fn fill<Name, R, P>(
    shape: &Shape<Name>,
    mut results: impl Iterator<Item = R>,
    part: impl Fn(i32, R) -> P,
) -> impl Iterator<Item = (&Name, Vec<P>)> {
    shape.iter().map(move |(name, partitions)| {
        (name, partitions.iter().zip(&mut results).map(|(index, it)| part(*index, it)).collect())
    })
}

pub fn encode<'a>(
    version: i16,
    id: CorrelationId,
    response: &impl wire::ResponseMessage<'a>,
) -> Vec<u8> {
    let mut frame = Vec::with_capacity(128);
    wire::encode_versioned_response(&mut frame, version, id, response);
    frame
}

fn with_records(frame: &[u8], version: i16, parts: Vec<Fetched>) -> Response {
    Response::around(frame, version, parts.into_iter().map(|it| it.records).collect())
}

fn core_fetch(replica: ReplicaState, partition: &wire::FetchPartition) -> FetchRequest {
    FetchRequest {
        replica_id: replica.replica_id,
        broker_epoch: replica.replica_epoch,
        current_epoch: partition.current_leader_epoch,
        offset: partition.fetch_offset,
        last_fetched_epoch: partition.last_fetched_epoch,
        log_start: partition.log_start_offset.unwrap_or_default(),
        max_bytes: partition.partition_max_bytes.max(0).unsigned_abs(),
    }
}

fn produced(partition: i32, outcome: Outcome) -> wire::ProducedPartition<'static> {
    wire::ProducedPartition {
        partition,
        error: outcome.error,
        base_offset: outcome.offset,
        log_append_time_ms: None,
        log_start_offset: outcome.log_start,
        record_errors: Vec::new(),
        error_message: outcome.message,
    }
}

/// Without its records.
fn fetched(partition: i32, part: &Fetched) -> wire::FetchedPartition<'static> {
    wire::FetchedPartition {
        partition,
        error: part.error,
        high_watermark: part.hw,
        // Without transactions, every record below the high watermark is stable.
        last_stable_offset: part.hw,
        log_start_offset: part.log_start,
        aborted_transactions: Some(Vec::new()),
        preferred_read_replica: None,
        records: Some(&[]),
        diverging_epoch: part.diverging.map(EpochEnd::from),
        current_leader: wire::CurrentLeader::default(),
    }
}
