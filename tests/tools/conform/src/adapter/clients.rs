//! The producers and consumers, which send real requests to the brokers.

use std::collections::BTreeMap;

use klog::node::{ClientId, Direction, Outgoing, Peer};
use klog::replica::io::{FetchRequest, OffsetSpec, ReplicaEffect, ReplicaInput, RequestId};
use klog::replica::{Leader, Replica, Role};
use klog::storage::log::batch::{self, NewRecord};
use klog::types::{ErrorCode, Offset};
use klog::wire::{self, CorrelationId};
use klog_trace::action::Node as Id;
use klog_trace::view::World;
use klog_trace::{Acks, ClientResponse, Message};

use super::broker::BrokerInput;
use super::observe::{self, to_u8};
use super::{AdapterError, Cluster, PARTITION, StepOutput, Storage, TOPIC, TOPIC_ID};

/// The timeout in Produce requests. Deadlines are checked only in the step in which produces time
/// out (rule V4).
const TIMEOUT_MS: i32 = 0;

/// The id of the idempotent producer.
pub(super) const PRODUCER_ID: i64 = 7;

/// An id that no other request uses.
const REQUEST: RequestId = RequestId(u64::MAX);

/// The consumer's connection, which no producer uses.
const CONSUMER: Peer = Peer::Client(ClientId(2));

/// A broker's response to a consumer's fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PollResult {
    /// Kafka's error code; 0 is success.
    pub error: i16,
    /// The log start offset. It is 0 with any error other than `OFFSET_OUT_OF_RANGE`.
    pub log_start: u8,
    /// The values of the records that start at the fetch position.
    pub values: Vec<u8>,
}

impl<D: Storage> Cluster<D> {
    /// A producer sends the next value to a leader.
    pub(super) fn produce(
        &mut self,
        broker: Id,
        acks: Acks,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        self.budget.check_produce(self.clients.produced(), acks)?;
        // The lowest values are reserved for the idempotent producer, if there is one.
        let value = to_u8("value", self.budget.sequenced_values() + self.clients.next_value)?;
        let is_appended = self.request(broker, value, acks, None, output)?;

        // If the leader rejected the value, the next produce sends it again.
        if is_appended {
            self.clients.next_value += 1;
        }
        Ok(())
    }

    /// The idempotent producer sends this value to a leader.
    pub(super) fn send_idempotent(
        &mut self,
        broker: Id,
        value: u8,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        self.budget.check_send(value)?;
        let sequence = i32::from(value) - 1;
        self.request(broker, value, Acks::All, Some(sequence), output)?;
        Ok(())
    }

    /// Sends a Produce request. Returns whether the leader appended the value.
    fn request(
        &mut self,
        broker: Id,
        value: u8,
        acks: Acks,
        sequence: Option<i32>,
        output: &mut StepOutput,
    ) -> Result<bool, AdapterError> {
        let before = self.running(broker)?.replica();
        let Role::Leader(Leader { waiting, .. }) = before.role() else {
            return Err(AdapterError::not_enabled(format!(
                "b{broker} is not a leader, so no client produces to it"
            )));
        };
        let leo_before = before.leo();
        let delayed_before = waiting.len();

        let (id, frame) = self.clients.next_request(value, acks, sequence)?;
        let sent = self.execute(broker, BrokerInput::Produce(&frame))?;

        let after = self.running(broker)?.replica();
        let is_appended = after.leo() > leo_before;

        // Note where the record is, because an error response will not say. A trace shows it even
        // then.
        let offset = if is_appended {
            Some(leo_before)
        } else {
            // A retry appends nothing, but may be delayed until its original is committed. It is
            // then the one new entry in `waiting`, which has the original's offset.
            let retry =
                after.leader().and_then(|leader| leader.waiting.values().nth(delayed_before));
            retry.map(|produce| produce.base)
        };
        let offset = offset.map(observe::offset).transpose()?;

        if acks != Acks::None {
            let produce = PendingProduce { value, offset, is_sequenced: sequence.is_some() };
            self.clients.pending.insert((broker, id), produce);
        }
        self.route(broker, sent, output)?;
        Ok(is_appended)
    }

    /// Checks that leaders expose the same offsets to consumers as in the model (rules N1, N2).
    /// Sends a Fetch and a ListOffsets request to each leader that the last step may have changed.
    pub fn check_consumers(&self, model: &impl World) -> Result<(), AdapterError> {
        for (id, broker) in (1..).zip(&self.brokers).filter(|(id, _)| self.may_have_changed(*id)) {
            let Some(ConsumerView { start, upto, end, loaded }) = broker.consumers()? else {
                continue;
            };

            // A fetch without records shows only that nothing above the log start is readable.
            let readable = model.readable(id);
            let upto = upto.unwrap_or(start.min(readable));
            compare_offsets(id, (upto, end), (readable, model.told_end(id)))?;

            let expected = model.loaded(id);
            if loaded != expected {
                return Err(AdapterError::hidden(format!(
                    "the coordinator b{id} loads up to {loaded:?}; it should be {expected:?}"
                )));
            }
        }
        Ok(())
    }

    /// Fetches from `position` as a consumer, through the wire protocol.
    pub fn poll(&mut self, broker: Id, position: u8) -> Result<PollResult, AdapterError> {
        let mut frame = Vec::with_capacity(96);
        wire::encode_request(&mut frame, CorrelationId(0), None, &consumer_fetch(position));

        let now_ms = self.time.now_ms();
        let mut out = std::mem::take(&mut self.out);
        let node = self.node(broker)?;
        node.receive(CONSUMER, Direction::Request, &frame, now_ms, &mut out)?;
        let response = out.pop().filter(|_| out.is_empty());
        out.clear();
        self.out = out;
        let Some(Outgoing::Frame { to: CONSUMER, way: Direction::Response, bytes }) = response
        else {
            return Err(AdapterError::hidden(format!(
                "b{broker} responds to a consumer's fetch with {response:?}"
            )));
        };

        // Decoding a response needs its request, so build an equivalent follower fetch.
        let request = Message::Fetch {
            epoch: 0,
            offset: position,
            last_epoch: None,
            broker_epoch: 0,
            log_start: 0,
        };
        let (_, message) = observe::response(&request, &bytes)?;
        match message {
            Message::FetchAnswer { error, log_start, records, .. } => {
                let values = records.iter().map(|record| record.value).collect();
                Ok(PollResult { error, log_start, values })
            }
            other => Err(AdapterError::hidden(format!("a consumer's fetch returns {other:?}"))),
        }
    }
}

/// A Produce request that awaits its response.
#[derive(Clone, Copy, Debug)]
struct PendingProduce {
    value: u8,
    /// The offset at which the leader appended the record, or found the original of a retry.
    offset: Option<u8>,
    is_sequenced: bool,
}

/// All producers, with one connection to each broker.
#[derive(Clone, Debug)]
pub(super) struct Clients {
    next_value: u16,
    next_id: i32,
    pending: BTreeMap<(Id, CorrelationId), PendingProduce>,
}

impl Clients {
    /// Creates the producers. Their first value is 1.
    pub fn new() -> Self {
        Self { next_value: 1, next_id: 0, pending: BTreeMap::new() }
    }

    pub fn produced(&self) -> u16 {
        self.next_value - 1
    }

    /// Encodes a Produce request for this value.
    fn next_request(
        &mut self,
        value: u8,
        acks: Acks,
        sequence: Option<i32>,
    ) -> Result<(CorrelationId, Vec<u8>), AdapterError> {
        let record = NewRecord { value: Some(&[value]), ..NewRecord::default() };
        let mut records =
            batch::build(&[record]).map_err(|e| AdapterError::Internal(e.to_string()))?;
        if let Some(sequence) = sequence {
            batch::sign(&mut records, (PRODUCER_ID, 0), sequence);
        }

        let request = wire::ProduceRequest {
            transactional_id: None,
            acks: match acks {
                Acks::None => 0,
                Acks::Leader => 1,
                Acks::All => -1,
            },
            timeout_ms: TIMEOUT_MS,
            topics: vec![wire::ProduceTopic {
                name: TOPIC,
                partitions: vec![wire::ProducePartition {
                    partition: PARTITION,
                    records: Some(&records),
                }],
            }],
        };

        let id = CorrelationId(self.next_id);
        self.next_id += 1;
        let mut frame = Vec::with_capacity(160);
        wire::encode_request(&mut frame, id, None, &request);
        Ok((id, frame))
    }

    /// Decodes a Produce response.
    ///
    /// An error response has offset −1 on the wire, even if the record was appended. A trace needs
    /// the real offset, so this returns the offset at which the adapter saw the append.
    pub fn on_response(
        &mut self,
        broker: Id,
        frame: &[u8],
    ) -> Result<ClientResponse, AdapterError> {
        let malformed = |e| AdapterError::hidden(format!("cannot decode a Produce response: {e}"));
        let response = wire::decode_response(frame).map_err(malformed)?;
        let id = response.correlation_id;
        let body: wire::ProduceResponse<'_> = response.body().map_err(malformed)?;
        let partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
        let [partition] = partitions.collect::<Vec<_>>()[..] else {
            return Err(AdapterError::hidden(
                "a Produce response is not for exactly one partition",
            ));
        };

        let unsolicited =
            || AdapterError::hidden(format!("b{broker} responded twice to produce {id}"));
        let produce = self.pending.remove(&(broker, id)).ok_or_else(unsolicited)?;
        let reported = partition.base_offset.map(observe::offset).transpose()?;
        let error = partition.error.code();

        // A retry that is acknowledged at once leaves no new record and no delayed produce, so its
        // offset is known only from the response.
        let offset = produce.offset.or(reported.filter(|_| produce.is_sequenced));
        // A response must not name another offset, and a successful one must name one.
        let is_wrong = reported.is_some() && reported != offset;
        let is_missing = error == 0 && reported.is_none();
        if is_wrong || is_missing {
            return Err(AdapterError::hidden(format!(
                "b{broker} reported offset {reported:?} for a record that it appended at {:?}",
                produce.offset
            )));
        }
        Ok(ClientResponse { value: produce.value, error, offset })
    }

    /// Forgets the requests to a dead broker.
    pub fn on_broker_down(&mut self, broker: Id) {
        self.pending.retain(|(target, _), _| *target != broker);
    }
}

/// The offsets that a leader exposes to consumers.
#[derive(Clone, Copy, Debug)]
pub(super) struct ConsumerView {
    start: u8,
    /// The offset after the last record that a fetch from `start` returns, if it returns any.
    upto: Option<u8>,
    /// The latest offset that ListOffsets reports, if it reports one.
    end: Option<u8>,
    /// The offset up to which a group coordinator loads the log, if it may load it yet.
    loaded: Option<u8>,
}

impl ConsumerView {
    /// Reads the offsets from a clone, so that the leader is not affected.
    pub fn of(leader: &Replica) -> Result<Self, AdapterError> {
        let mut leader = leader.clone();
        let start = observe::offset(leader.log().start)?;
        let loaded = leader.loadable().map(observe::offset).transpose()?;
        Ok(Self { start, upto: read_upto(&mut leader)?, end: latest_offset(&mut leader)?, loaded })
    }
}

fn read_upto(replica: &mut Replica) -> Result<Option<u8>, AdapterError> {
    let fetch = FetchRequest {
        replica_id: None,
        broker_epoch: None,
        current_epoch: None,
        offset: replica.log().start,
        last_fetched_epoch: None,
        log_start: Offset(0),
        max_bytes: u32::MAX,
    };
    let input = ReplicaInput::fetch(0, REQUEST, fetch);
    match single_effect(replica, input) {
        Some(ReplicaEffect::AnswerFetch { error: ErrorCode::None, read, .. }) => {
            read.map(|read| observe::offset(read.upto)).transpose()
        }
        other => Err(AdapterError::hidden(format!("a consumer's fetch returns {other:?}"))),
    }
}

/// Returns the latest offset, or `None` while the leader withholds it (KIP-207).
fn latest_offset(replica: &mut Replica) -> Result<Option<u8>, AdapterError> {
    let input = ReplicaInput::list_offset(REQUEST, None, OffsetSpec::Latest);
    match single_effect(replica, input) {
        Some(ReplicaEffect::AnswerListOffset { error: ErrorCode::OffsetNotAvailable, .. }) => {
            Ok(None)
        }
        Some(ReplicaEffect::AnswerListOffset {
            error: ErrorCode::None, offset: Some(end), ..
        }) => observe::offset(end).map(Some),
        other => Err(AdapterError::hidden(format!(
            "ListOffsets for the latest offset returns {other:?}"
        ))),
    }
}

fn single_effect(replica: &mut Replica, input: ReplicaInput) -> Option<ReplicaEffect> {
    let mut effects = Vec::new();
    replica.handle(input, &mut effects);
    effects.pop().filter(|_| effects.is_empty())
}

fn compare_offsets(
    id: Id,
    actual: (u8, Option<u8>),
    expected: (u8, Option<u8>),
) -> Result<(), AdapterError> {
    if actual == expected {
        return Ok(());
    }
    let describe = |(upto, end): (u8, Option<u8>)| match end {
        Some(end) => format!("read up to {upto} and get the latest offset {end}"),
        None => format!("read up to {upto} and get no latest offset"),
    };
    Err(AdapterError::hidden(format!(
        "consumers of b{id} {}; they should {}",
        describe(actual),
        describe(expected)
    )))
}

fn consumer_fetch(position: u8) -> wire::FetchRequest<'static> {
    let partition = wire::FetchPartition {
        partition: PARTITION,
        current_leader_epoch: None,
        fetch_offset: Offset(position.into()),
        last_fetched_epoch: None,
        log_start_offset: None,
        partition_max_bytes: i32::MAX,
    };
    wire::FetchRequest {
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: i32::MAX,
        isolation_level: wire::IsolationLevel::ReadUncommitted,
        session_id: 0,
        session_epoch: -1,
        topics: vec![wire::FetchTopic { topic_id: TOPIC_ID, partitions: vec![partition] }],
        forgotten_topics: Vec::new(),
        rack_id: "",
        replica_state: wire::ReplicaState::default(),
    }
}
