//! The broker's message handlers: frames become inputs of the core, and its effects become frames.
//!
//! After the dispatch, each API has one section, in the order of a round trip: `send_x` on the
//! requester, `handle_x` and `respond_to_x` on the receiver, `handle_x_response` on the requester.
//! To add a message, describe it in `wire/messages.rs`, then add an arm to `handle_request` and a
//! section here.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::error::MAX_PARTITIONS;
use super::{Direction, Node, NodeError, Outgoing, Peer};
use crate::disk::Disk;
use crate::partition::{Payload, records};
use crate::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, FetchRequest, FetchResponse, Input, OffsetSpec,
    ReadRange, RequestId,
};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};
use crate::wire::{self, Api, CorrelationId, EpochEnd, IsolationLevel, Request, TopicId};

/// How long a leader may delay a follower's fetch: Kafka's `replica.fetch.wait.max.ms`.
const FETCH_WAIT_MS: i32 = 500;

/// The limit on records in a fetch response: Kafka's `replica.fetch.response.max.bytes`.
const MAX_RECORD_BYTES: i32 = 10 * 1024 * 1024;

/// A node has one clock. Below this, in 2001, it does not count from 1970, and says nothing of a
/// record's timestamp.
const WALL_CLOCK_MS: i64 = 1_000_000_000_000;

/// Enough for a frame about one partition, without records.
const FRAME_CAPACITY: usize = 112;

const MISSING_PARTITION: &str = "lacks the requested partition";

/// A request that this node has sent, and whose response has not arrived.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum InFlightRequest {
    Fetch { to: BrokerId, request: FetchRequest },
    AlterPartition(AlterPartitionRequest),
}

impl InFlightRequest {
    /// The peer that must respond.
    pub fn to(&self) -> Peer {
        match self {
            Self::Fetch { to, .. } => Peer::Broker(*to),
            Self::AlterPartition(_) => Peer::Controller,
        }
    }
}

/// What is needed to respond to a received request once the core has decided on it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum PendingResponse {
    Fetch { max_bytes: u32, rejected: Rejections<TopicId> },
    Produce { acks: i16, rejected: Rejections<String> },
    ListOffsets { wants_leo: bool, rejected: Rejections<String> },
    OffsetForLeaderEpoch { rejected: Rejections<String> },
}

/// The partitions of a request that this node does not serve: topic, index and error.
type Rejections<Topic> = Vec<(Topic, i32, ErrorCode)>;

/// The requests that await a response, in both directions. Ids count up per node, and none is
/// reused while its request is open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct OpenRequests {
    next_correlation: i32,
    next_request: u64,
    sent: BTreeMap<CorrelationId, InFlightRequest>,
    /// The fetches among them that were out of range, and now ask for the leader's log start.
    asking_start: BTreeSet<CorrelationId>,
    pub received: BTreeMap<RequestId, (Requester, PendingResponse)>,
}

impl OpenRequests {
    fn add_sent(&mut self, sent: InFlightRequest) -> CorrelationId {
        loop {
            let id = CorrelationId(self.next_correlation);
            self.next_correlation = self.next_correlation.checked_add(1).unwrap_or(0);
            if let Entry::Vacant(free) = self.sent.entry(id) {
                free.insert(sent);
                return id;
            }
        }
    }

    fn remove_sent(&mut self, id: CorrelationId) -> Option<InFlightRequest> {
        self.asking_start.remove(&id);
        self.sent.remove(&id)
    }

    fn add_received(&mut self, from: Requester, pending: PendingResponse) -> RequestId {
        let id = RequestId(self.next_request);
        self.next_request += 1;
        self.received.insert(id, (from, pending));
        id
    }
}

/// Where a response goes, and in which API version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Requester {
    peer: Peer,
    correlation_id: CorrelationId,
    version: i16,
}

impl Requester {
    pub fn response<'a>(self, message: &impl wire::ResponseMessage<'a>) -> Outgoing {
        let mut bytes = Vec::with_capacity(FRAME_CAPACITY);
        wire::encode_versioned_response(&mut bytes, self.version, self.correlation_id, message);
        Outgoing::Frame { to: self.peer, way: Direction::Response, bytes }
    }
}

/// Decodes a request, and rejects it if its response might not fit in a frame.
pub(super) fn read_request(
    peer: Peer,
    frame: &[u8],
) -> Result<(Requester, Api, Request<'_>), NodeError> {
    let (header, version, request) = wire::decode_versioned_request(frame)
        .map_err(|error| NodeError::Undecodable { peer, error })?;
    let from = Requester { peer, correlation_id: header.correlation_id, version };
    match request.partitions() {
        0..=MAX_PARTITIONS => Ok((from, header.api, request)),
        count => Err(NodeError::TooMany { peer, count }),
    }
}

/// The core's decision on a fetch; `read` is the range of the log to send.
pub(super) struct FetchResult {
    pub error: ErrorCode,
    pub hw: Option<Offset>,
    pub log_start: Option<Offset>,
    pub diverging: Option<(Epoch, Offset)>,
    pub read: Option<ReadRange>,
}

impl<D: Disk> Node<D> {
    // Dispatch.

    /// Handles one whole frame, length prefix included, and appends what to send to `out`.
    pub fn receive(
        &mut self,
        from: Peer,
        direction: Direction,
        frame: &[u8],
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) -> Result<(), NodeError> {
        match direction {
            Direction::Request => self.handle_request(from, frame, now_ms, out),
            Direction::Response => self.handle_response(from, frame, now_ms, out),
        }
    }

    fn handle_request(
        &mut self,
        peer: Peer,
        frame: &[u8],
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) -> Result<(), NodeError> {
        let (from, api, request) = read_request(peer, frame)?;
        match request {
            Request::Fetch(request) => self.handle_fetch(from, &request, now_ms, out),
            Request::Produce(request) => self.handle_produce(from, &request, now_ms, out),
            Request::ListOffsets(request) => self.handle_list_offsets(from, &request, out),
            Request::OffsetForLeaderEpoch(request) => {
                self.handle_offset_for_leader_epoch(from, &request, out);
            }
            Request::AlterPartition(_) => {
                out.push(from.response(&alter_partition_error(ErrorCode::NotController)));
            }
            _ => return Err(NodeError::Misplaced { peer, api }),
        }
        Ok(())
    }

    /// A request stays in flight unless its response is valid.
    fn handle_response(
        &mut self,
        peer: Peer,
        frame: &[u8],
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) -> Result<(), NodeError> {
        let undecodable = |error| NodeError::Undecodable { peer, error };
        let response = wire::decode_response(frame).map_err(undecodable)?;
        let correlation_id = response.correlation_id;
        let incomplete = |reason| NodeError::Unanswered { peer, correlation_id, reason };
        match self.requests.sent.get(&correlation_id).filter(|sent| sent.to() == peer) {
            None => Err(NodeError::Unasked { peer, correlation_id }),
            Some(&InFlightRequest::Fetch { to, request }) => {
                let has_asked = self.requests.asking_start.contains(&correlation_id);
                let partition = if has_asked {
                    self.listed_start(response.body().map_err(undecodable)?)
                } else {
                    self.fetched_partition(response.body().map_err(undecodable)?)
                };
                let partition = partition.map_err(incomplete)?;
                self.requests.remove_sent(correlation_id);
                let is_out_of_range = partition.error == ErrorCode::OffsetOutOfRange;
                if is_out_of_range && partition.log_start_offset.is_none() && !has_asked {
                    self.send_list_offsets(to, request, out);
                    return Ok(());
                }
                self.handle_fetch_response(to, request, &partition, now_ms, out)
            }
            Some(InFlightRequest::AlterPartition(proposal)) => {
                let proposal = proposal.clone();
                let response = response.body().map_err(undecodable)?;
                let answer = self.alter_partition_result(response).map_err(incomplete)?;
                self.requests.remove_sent(correlation_id);
                let input = Input::AlterPartitionAnswer { now_ms, proposal, answer };
                self.step(input, Payload::None, out);
                Ok(())
            }
        }
    }

    fn request<'a>(
        &mut self,
        sent: InFlightRequest,
        message: &impl wire::RequestMessage<'a>,
    ) -> (CorrelationId, Outgoing) {
        let (to, id) = (sent.to(), self.requests.add_sent(sent));
        let mut bytes = Vec::with_capacity(FRAME_CAPACITY);
        wire::encode_request(&mut bytes, id, None, message);
        (id, Outgoing::Frame { to, way: Direction::Request, bytes })
    }

    // Fetch.

    pub(super) fn send_fetch(
        &mut self,
        to: BrokerId,
        fetch: FetchRequest,
        out: &mut Vec<Outgoing>,
    ) {
        let max_bytes = i32::try_from(fetch.max_bytes).unwrap_or(i32::MAX);
        let partition = wire::FetchPartition {
            partition: self.config.partition,
            current_leader_epoch: fetch.current_epoch,
            fetch_offset: fetch.offset,
            last_fetched_epoch: fetch.last_fetched_epoch,
            log_start_offset: Some(fetch.log_start),
            partition_max_bytes: max_bytes,
        };
        let topic =
            wire::FetchTopic { topic_id: self.config.topic_id, partitions: vec![partition] };
        let request = wire::FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            max_bytes,
            isolation_level: IsolationLevel::ReadUncommitted,
            session_id: 0,
            session_epoch: -1,
            topics: vec![topic],
            forgotten_topics: Vec::new(),
            rack_id: "",
            replica_state: wire::ReplicaState {
                replica_id: fetch.replica_id,
                replica_epoch: fetch.broker_epoch,
            },
        };
        out.push(self.request(InFlightRequest::Fetch { to, request: fetch }, &request).1);
    }

    fn handle_fetch(
        &mut self,
        from: Requester,
        fetch: &wire::FetchRequest<'_>,
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) {
        // This node never creates a fetch session.
        if fetch.session_id != 0 {
            let error = ErrorCode::FetchSessionIdNotFound;
            return out.push(from.response(&wire::FetchResponse {
                error,
                ..self.fetch_response(None, &Vec::new())
            }));
        }
        let partitions = fetch
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|p| (&topic.topic_id, p.partition, p)));
        let (local, rejected) =
            self.split(&self.config.topic_id, partitions, ErrorCode::UnknownTopicId);
        let Some(partition) = local else {
            return out.push(from.response(&self.fetch_response(None, &rejected)));
        };
        let max_bytes = fetch.max_bytes.min(partition.partition_max_bytes);
        let max_bytes = max_bytes.clamp(0, MAX_RECORD_BYTES).unsigned_abs();
        let request =
            self.requests.add_received(from, PendingResponse::Fetch { max_bytes, rejected });
        let fetch = FetchRequest {
            replica_id: fetch.replica_state.replica_id,
            broker_epoch: fetch.replica_state.replica_epoch,
            current_epoch: partition.current_leader_epoch,
            offset: partition.fetch_offset,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start: partition.log_start_offset.unwrap_or(Offset(0)),
            max_bytes,
        };
        self.step(Input::Fetch { now_ms, request, fetch }, Payload::None, out);
    }

    pub(super) fn respond_to_fetch(
        &mut self,
        request: RequestId,
        result: &FetchResult,
        out: &mut Vec<Outgoing>,
    ) {
        let Some((to, PendingResponse::Fetch { max_bytes, rejected })) =
            self.requests.received.remove(&request)
        else {
            return;
        };
        // A follower of Kafka's appends the answer as one, and fails if that exceeds a segment.
        let max_bytes = max_bytes.min(self.config.log.segment_bytes);
        let records = result
            .read
            .map(|read| self.partition.log.read(read.from, read.upto, max_bytes))
            .transpose();
        let local = match &records {
            Ok(records) => wire::FetchedPartition {
                high_watermark: result.hw,
                // Without transactions, every record below the high watermark is stable.
                last_stable_offset: result.hw,
                log_start_offset: result.log_start,
                records: Some(records.as_deref().unwrap_or_default()),
                diverging_epoch: result.diverging.map(EpochEnd::from),
                ..empty_fetch_result(self.config.partition, result.error)
            },
            Err(error) => {
                self.partition.failure.get_or_insert_with(|| error.to_string());
                empty_fetch_result(self.config.partition, ErrorCode::KafkaStorageError)
            }
        };
        out.push(to.response(&self.fetch_response(Some(local), &rejected)));
    }

    fn fetch_response<'a>(
        &self,
        local: Option<wire::FetchedPartition<'a>>,
        rejected: &Rejections<TopicId>,
    ) -> wire::FetchResponse<'a> {
        let topics = by_topic(&self.config.topic_id, local, rejected, empty_fetch_result)
            .map(|(&topic_id, partitions)| wire::FetchedTopic { topic_id, partitions })
            .collect();
        wire::FetchResponse { throttle_time_ms: 0, error: ErrorCode::None, session_id: 0, topics }
    }

    /// The local partition in a response, or what the response lacks.
    fn fetched_partition<'a>(
        &self,
        response: wire::FetchResponse<'a>,
    ) -> Result<wire::FetchedPartition<'a>, &'static str> {
        if response.error != ErrorCode::None {
            return Ok(empty_fetch_result(self.config.partition, response.error));
        }
        response
            .topics
            .into_iter()
            .filter(|topic| topic.topic_id == self.config.topic_id)
            .flat_map(|topic| topic.partitions)
            .find(|partition| partition.partition == self.config.partition)
            .ok_or(MISSING_PARTITION)
    }

    fn handle_fetch_response(
        &mut self,
        from: BrokerId,
        request: FetchRequest,
        partition: &wire::FetchedPartition<'_>,
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) -> Result<(), NodeError> {
        let bytes = partition.records.unwrap_or_default();
        let latest = self.partition.replica.log().epochs.latest().unwrap_or_default();
        let (spans, corruption) = match records::validate_fetched(bytes, latest) {
            Ok(spans) => (spans, None),
            Err(corruption) => (Vec::new(), Some(corruption)),
        };
        let error = if corruption.is_some() { ErrorCode::CorruptMessage } else { partition.error };
        let answer = FetchResponse {
            error,
            hw: partition.high_watermark,
            log_start: partition.log_start_offset,
            diverging: partition.diverging_epoch.map(|end| (end.epoch, end.end_offset)),
            batches: spans.iter().map(|batch| batch.shape).collect(),
        };
        let input = Input::FetchAnswer { now_ms, from, request, answer };
        self.step(input, Payload::Fetched { bytes, spans: &spans }, out);
        corruption.map_or(Ok(()), |(position, error)| {
            Err(NodeError::CorruptBatch { peer: Peer::Broker(from), position, error })
        })
    }

    // Produce.

    fn handle_produce(
        &mut self,
        from: Requester,
        produce: &wire::ProduceRequest<'_>,
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) {
        let wire::ProduceRequest { transactional_id, acks, timeout_ms, .. } = *produce;
        let (local, rejected) = self.split_by_name(produce.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|p| (topic.name, p.partition, p.records))
        }));
        let bytes = local.flatten().unwrap_or_default();
        let records = match (local, transactional_id) {
            (None, _) => Err(None),
            (_, Some(_)) => Err(Some((ErrorCode::InvalidRequest, "klog has no transactions"))),
            _ => {
                let wall_ms = Some(now_ms).filter(|now_ms| *now_ms >= WALL_CLOCK_MS);
                let limits = (records::MAX_BATCH_BYTES, self.config.log.segment_bytes);
                let produce = (RequestId(self.requests.next_request), acks, timeout_ms);
                let input = |it| Ok((self.partition.input_for(&it, produce, now_ms)?, it.records));
                let checked = records::validate_produced(bytes, limits, wall_ms);
                checked.and_then(|(header, _)| input(header)).map_err(Some)
            }
        };
        let (input, records) = match records {
            Ok(both) => both,
            Err(_) if acks == 0 => return out.push(Outgoing::Close { to: from.peer }),
            Err(rejection) => {
                let local = rejection.map(|(error, message)| wire::ProducedPartition {
                    error_message: Some(message),
                    ..empty_produce_result(self.config.partition, error)
                });
                return out.push(self.produce_response(from, local, &rejected));
            }
        };
        let request = self.requests.add_received(from, PendingResponse::Produce { acks, rejected });
        self.step(input, Payload::Produced { bytes, records }, out);
        if acks == 0 {
            self.requests.received.remove(&request);
        } else if self.partition.failure.is_some() {
            // The failed write dropped the core's response.
            self.respond_to_produce(request, ErrorCode::KafkaStorageError, None, out);
        }
    }

    pub(super) fn respond_to_produce(
        &mut self,
        request: RequestId,
        error: ErrorCode,
        base_offset: Option<Offset>,
        out: &mut Vec<Outgoing>,
    ) {
        let Some((to, PendingResponse::Produce { acks, rejected })) =
            self.requests.received.remove(&request)
        else {
            return;
        };
        if acks == 0 {
            return out.push(Outgoing::Close { to: to.peer });
        }
        let local = wire::ProducedPartition {
            base_offset,
            log_start_offset: base_offset.map(|_| self.partition.replica.log().start),
            ..empty_produce_result(self.config.partition, error)
        };
        out.push(self.produce_response(to, Some(local), &rejected));
    }

    fn produce_response(
        &self,
        to: Requester,
        local: Option<wire::ProducedPartition<'_>>,
        rejected: &Rejections<String>,
    ) -> Outgoing {
        let topics = by_topic(&self.config.topic, local, rejected, empty_produce_result)
            .map(|(name, partitions)| wire::ProducedTopic { name, partitions })
            .collect();
        to.response(&wire::ProduceResponse { topics, throttle_time_ms: 0 })
    }

    // ListOffsets.

    /// OOR: Kafka rejects a fetch below its log start without saying where that is. The fetch stays
    /// in flight until the leader has said so.
    fn send_list_offsets(&mut self, to: BrokerId, fetch: FetchRequest, out: &mut Vec<Outgoing>) {
        let name = self.config.topic.clone();
        let partitions = vec![wire::ListPartition {
            partition: self.config.partition,
            current_leader_epoch: fetch.current_epoch,
            timestamp: wire::EARLIEST_TIMESTAMP,
        }];
        let request = wire::ListOffsetsRequest {
            replica_id: fetch.replica_id,
            isolation_level: IsolationLevel::ReadUncommitted,
            topics: vec![wire::ListTopic { name: &name, partitions }],
        };
        let (id, frame) = self.request(InFlightRequest::Fetch { to, request: fetch }, &request);
        self.requests.asking_start.insert(id);
        out.push(frame);
    }

    /// The response to the fetch that was out of range, now with the leader's log start.
    fn listed_start(
        &self,
        response: wire::ListOffsetsResponse<'_>,
    ) -> Result<wire::FetchedPartition<'static>, &'static str> {
        let topics = response.topics.into_iter().filter(|topic| topic.name == self.config.topic);
        let mut partitions = topics.flat_map(|topic| topic.partitions);
        let listed =
            partitions.find(|it| it.partition == self.config.partition).ok_or(MISSING_PARTITION)?;
        let log_start_offset = listed.offset.filter(|_| listed.error == ErrorCode::None);
        let empty = empty_fetch_result(listed.partition, ErrorCode::OffsetOutOfRange);
        Ok(wire::FetchedPartition { log_start_offset, ..empty })
    }

    /// Serves only the two ends of the log, as it has no time index. For a follower the latest
    /// offset is the log end: it would truncate uncommitted records if it were given the
    /// consumer's.
    fn handle_list_offsets(
        &mut self,
        from: Requester,
        request: &wire::ListOffsetsRequest<'_>,
        out: &mut Vec<Outgoing>,
    ) {
        let (local, rejected) = self.split_by_name(
            request
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(|p| (topic.name, p.partition, p))),
        );
        let Some(partition) = local else {
            return out.push(self.list_offsets_response(from, None, &rejected));
        };
        let wants_leo =
            request.replica_id.is_some() && partition.timestamp == wire::LATEST_TIMESTAMP;
        let spec = match partition.timestamp {
            // The core checks the role and the epoch; the high watermark does not matter.
            _ if wants_leo => OffsetSpec::Earliest,
            wire::LATEST_TIMESTAMP => OffsetSpec::Latest,
            wire::EARLIEST_TIMESTAMP => OffsetSpec::Earliest,
            _ => {
                let local = empty_list_result(self.config.partition, ErrorCode::InvalidRequest);
                return out.push(self.list_offsets_response(from, Some(local), &rejected));
            }
        };
        let request =
            self.requests.add_received(from, PendingResponse::ListOffsets { wants_leo, rejected });
        let current_epoch = partition.current_leader_epoch;
        self.step(Input::ListOffset { request, current_epoch, wanted: spec }, Payload::None, out);
    }

    pub(super) fn respond_to_list_offsets(
        &mut self,
        request: RequestId,
        error: ErrorCode,
        offset: Option<Offset>,
        leader_epoch: Option<Epoch>,
        out: &mut Vec<Outgoing>,
    ) {
        let Some((to, PendingResponse::ListOffsets { wants_leo, rejected })) =
            self.requests.received.remove(&request)
        else {
            return;
        };
        let log = self.partition.replica.log();
        let (offset, leader_epoch) = match offset {
            Some(_) if wants_leo => (Some(log.leo), log.epochs.latest()),
            _ => (offset, leader_epoch),
        };
        let local = wire::ListedPartition {
            offset,
            leader_epoch,
            ..empty_list_result(self.config.partition, error)
        };
        out.push(self.list_offsets_response(to, Some(local), &rejected));
    }

    fn list_offsets_response(
        &self,
        to: Requester,
        local: Option<wire::ListedPartition>,
        rejected: &Rejections<String>,
    ) -> Outgoing {
        let topics = by_topic(&self.config.topic, local, rejected, empty_list_result)
            .map(|(name, partitions)| wire::ListedTopic { name, partitions })
            .collect();
        to.response(&wire::ListOffsetsResponse { throttle_time_ms: 0, topics })
    }

    // OffsetForLeaderEpoch.

    fn handle_offset_for_leader_epoch(
        &mut self,
        from: Requester,
        request: &wire::OffsetForLeaderEpochRequest<'_>,
        out: &mut Vec<Outgoing>,
    ) {
        let (local, rejected) = self.split_by_name(
            request
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(|p| (topic.topic, p.partition, p))),
        );
        let Some(partition) = local else {
            return out.push(self.offset_for_leader_epoch_response(from, None, &rejected));
        };
        let request =
            self.requests.add_received(from, PendingResponse::OffsetForLeaderEpoch { rejected });
        let input = Input::EndOffset {
            request,
            current_epoch: partition.current_leader_epoch,
            // The end of "no epoch" is undefined; the core knows no entry below epoch 0.
            epoch: partition.leader_epoch.unwrap_or(Epoch(-1)),
        };
        self.step(input, Payload::None, out);
    }

    pub(super) fn respond_to_offset_for_leader_epoch(
        &mut self,
        request: RequestId,
        error: ErrorCode,
        end: Option<(Epoch, Offset)>,
        out: &mut Vec<Outgoing>,
    ) {
        let Some((to, PendingResponse::OffsetForLeaderEpoch { rejected })) =
            self.requests.received.remove(&request)
        else {
            return;
        };
        let partition = self.config.partition;
        let local = wire::EpochEndOffset { error, partition, end: end.map(EpochEnd::from) };
        out.push(self.offset_for_leader_epoch_response(to, Some(local), &rejected));
    }

    fn offset_for_leader_epoch_response(
        &self,
        to: Requester,
        local: Option<wire::EpochEndOffset>,
        rejected: &Rejections<String>,
    ) -> Outgoing {
        let empty = |partition, error| wire::EpochEndOffset { error, partition, end: None };
        let topics = by_topic(&self.config.topic, local, rejected, empty)
            .map(|(topic, partitions)| wire::EpochEndTopic { topic, partitions })
            .collect();
        to.response(&wire::OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics })
    }

    // AlterPartition. The request is handled in `controller.rs`.

    pub(super) fn send_alter_partition(
        &mut self,
        proposal: AlterPartitionRequest,
        out: &mut Vec<Outgoing>,
    ) {
        let members = proposal.isr.iter();
        let new_isr =
            members.map(|&(broker_id, broker_epoch)| wire::IsrMember { broker_id, broker_epoch });
        let partition = wire::AlterPartition {
            partition: self.config.partition,
            leader_epoch: proposal.leader_epoch,
            new_isr: new_isr.collect(),
            leader_recovery_state: wire::LeaderRecoveryState::Recovered,
            partition_epoch: proposal.partition_epoch,
        };
        let topic =
            wire::AlterTopic { topic_id: self.config.topic_id, partitions: vec![partition] };
        let request = wire::AlterPartitionRequest {
            broker_id: proposal.broker,
            broker_epoch: proposal.broker_epoch,
            topics: vec![topic],
        };
        out.push(self.request(InFlightRequest::AlterPartition(proposal), &request).1);
    }

    /// The controller's decision on the local partition, or what the response lacks.
    fn alter_partition_result(
        &self,
        response: wire::AlterPartitionResponse,
    ) -> Result<AlterPartitionResponse, &'static str> {
        if response.error != ErrorCode::None {
            return Ok(AlterPartitionResponse::Refused(response.error));
        }
        let partition = response
            .topics
            .into_iter()
            .filter(|topic| topic.topic_id == self.config.topic_id)
            .flat_map(|topic| topic.partitions)
            .find(|partition| partition.partition == self.config.partition)
            .ok_or(MISSING_PARTITION)?;
        if partition.error != ErrorCode::None {
            return Ok(AlterPartitionResponse::Refused(partition.error));
        }
        Ok(AlterPartitionResponse::Accepted {
            leader: partition.leader_id,
            leader_epoch: partition.leader_epoch.ok_or("lacks the leader epoch")?,
            partition_epoch: partition.partition_epoch,
            isr: partition.isr.into_iter().collect(),
        })
    }

    // Open requests.

    /// Reports that a request will get no response because its connection broke. Does nothing if no
    /// such request is in flight.
    pub fn request_lost(&mut self, id: CorrelationId, now_ms: i64, out: &mut Vec<Outgoing>) {
        let input = match self.requests.remove_sent(id) {
            None => return,
            Some(InFlightRequest::Fetch { to: from, request }) => {
                Input::FetchLost { from, request }
            }
            Some(InFlightRequest::AlterPartition(proposal)) => {
                let answer = AlterPartitionResponse::Lost;
                Input::AlterPartitionAnswer { now_ms, proposal, answer }
            }
        };
        self.step(input, Payload::None, out);
    }

    /// Reports that the connections to and from `peer` broke: requests sent to it are lost, and its
    /// own requests get no response.
    pub fn disconnected(&mut self, peer: Peer, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.requests.received.retain(|_, (from, _)| from.peer != peer);
        let gone = self.requests.sent.iter().filter(|(_, sent)| sent.to() == peer);
        for id in gone.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.request_lost(id, now_ms, out);
        }
    }

    /// Drops an in-flight request without notifying the core, which stopped waiting for it when the
    /// leader epoch changed. A response that still arrives is an error.
    pub fn forget(&mut self, id: CorrelationId) {
        self.requests.remove_sent(id);
    }

    /// The requests in flight, by correlation id.
    pub fn sent(&self) -> impl Iterator<Item = (CorrelationId, &InFlightRequest)> {
        self.requests.sent.iter().map(|(id, sent)| (*id, sent))
    }

    /// The sender of the request that the core knows by this id, until it gets its response.
    pub fn requester(&self, request: RequestId) -> Option<(Peer, CorrelationId)> {
        self.requests.received.get(&request).map(|(from, _)| (from.peer, from.correlation_id))
    }

    // A request may name any partitions, and a node has one.

    /// Picks the local partition out of a request. Another topic is rejected with `unknown`,
    /// another partition with UNKNOWN_TOPIC_OR_PARTITION, and a repeat of the local one with
    /// INVALID_REQUEST.
    fn split<'a, Topic: PartialEq + ToOwned + ?Sized + 'a, P>(
        &self,
        local_topic: &Topic,
        partitions: impl Iterator<Item = (&'a Topic, i32, P)>,
        unknown: ErrorCode,
    ) -> (Option<P>, Rejections<Topic::Owned>) {
        let (mut local, mut rejected) = (None, Vec::new());
        for (topic, index, partition) in partitions {
            if topic != local_topic {
                rejected.push((topic.to_owned(), index, unknown));
            } else if index != self.config.partition {
                rejected.push((topic.to_owned(), index, ErrorCode::UnknownTopicOrPartition));
            } else if local.is_some() {
                rejected.push((topic.to_owned(), index, ErrorCode::InvalidRequest));
            } else {
                local = Some(partition);
            }
        }
        (local, rejected)
    }

    fn split_by_name<'a, P>(
        &self,
        partitions: impl Iterator<Item = (&'a str, i32, P)>,
    ) -> (Option<P>, Rejections<String>) {
        self.split(self.config.topic.as_str(), partitions, ErrorCode::UnknownTopicOrPartition)
    }
}

/// Groups the partitions of a response by topic: the local result first, then an `empty` result
/// for each rejection, in request order.
fn by_topic<'a, Topic: PartialEq, P>(
    local_topic: &'a Topic,
    local: Option<P>,
    rejected: &'a Rejections<Topic>,
    empty: impl Fn(i32, ErrorCode) -> P,
) -> impl Iterator<Item = (&'a Topic, Vec<P>)> {
    let mut topics = Vec::from_iter(local.map(|local| (local_topic, vec![local])));
    for (topic, index, error) in rejected {
        let partition = empty(*index, *error);
        match topics.iter_mut().find(|(known, _)| *known == topic) {
            Some((_, partitions)) => partitions.push(partition),
            None => topics.push((topic, vec![partition])),
        }
    }
    topics.into_iter()
}

fn empty_fetch_result<'a>(partition: i32, error: ErrorCode) -> wire::FetchedPartition<'a> {
    wire::FetchedPartition {
        partition,
        error,
        high_watermark: None,
        last_stable_offset: None,
        log_start_offset: None,
        aborted_transactions: None,
        preferred_read_replica: None,
        records: Some(&[]),
        diverging_epoch: None,
        current_leader: wire::CurrentLeader::default(),
    }
}

fn empty_produce_result<'a>(partition: i32, error: ErrorCode) -> wire::ProducedPartition<'a> {
    wire::ProducedPartition {
        partition,
        error,
        base_offset: None,
        log_append_time_ms: None,
        log_start_offset: None,
        record_errors: Vec::new(),
        error_message: None,
    }
}

fn empty_list_result(partition: i32, error: ErrorCode) -> wire::ListedPartition {
    wire::ListedPartition { partition, error, timestamp_ms: None, offset: None, leader_epoch: None }
}

/// Rejects a whole AlterPartition request.
pub(super) fn alter_partition_error(error: ErrorCode) -> wire::AlterPartitionResponse {
    wire::AlterPartitionResponse { throttle_time_ms: 0, error, topics: Vec::new() }
}
