//! What a real leader lets consumers see.

use klog::node::{ClientId, Outgoing, Peer, Way};
use klog::replica::Replica;
use klog::replica::io::{Effect, FetchRequest, Input, OffsetSpec, RequestId};
use klog::types::{ErrorCode, Offset};
use klog::wire::{self, CorrelationId};
use klog_trace::Message;
use klog_trace::action::Node as Id;
use klog_trace::view::World;

use super::{Cluster, Fault, PARTITION, Storage, TOPIC_ID, decode};

/// Under this number nobody asks anything else.
const REQUEST: RequestId = RequestId(u64::MAX);

/// Not the connection of the producers.
const CONSUMER: Peer = Peer::Client(ClientId(2));

/// What a broker answers to a consumer's fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// Kafka's error code; 0 is success.
    pub error: i16,
    /// Where its log begins; 0 beside any error but 1, out of range.
    pub log_start: u8,
    /// The values from the position on.
    pub values: Vec<u8>,
}

impl<D: Storage> Cluster<D> {
    /// Asks every leader that the last step may have changed for a read and for the end of its log,
    /// as a consumer does (N1, N2). Both answers must be those that the properties judge by.
    pub fn check_consumers(&self, told: &impl World) -> Result<(), Fault> {
        for (id, broker) in (1..).zip(&self.brokers).filter(|(id, _)| self.may_have_changed(*id)) {
            if let Some(Told { start, upto, end }) = broker.consumers()? {
                let readable = told.readable(id);
                let upto = upto.unwrap_or(start.min(readable));
                check(id, (upto, end), (readable, told.told_end(id)))?;
            }
        }
        Ok(())
    }

    /// A consumer's fetch from this position on: a real frame in, the answer out, with the records
    /// as they lie in the log.
    pub fn poll(&mut self, broker: Id, position: u8) -> Result<Fetched, Fault> {
        let (id, now_ms) = (CorrelationId(0), self.time.now_ms());
        let (mut frame, mut out) = (Vec::with_capacity(96), std::mem::take(&mut self.out));
        wire::encode_request(&mut frame, id, None, &consumer_fetch(position));
        let node = self.node(broker)?;
        node.receive(CONSUMER, Way::Request, &frame, now_ms, &mut out)?;
        let said = out.pop().filter(|_| out.is_empty());
        out.clear();
        self.out = out;
        let Some(Outgoing::Frame { to: CONSUMER, way: Way::Response, bytes }) = said else {
            return Err(Fault::hidden(format!(
                "b{broker} answers a consumer's fetch with {said:?}"
            )));
        };
        // What a broker would have asked with the same position, to decode the answer by.
        let asked = Message::Fetch {
            epoch: 0,
            offset: position,
            last_epoch: None,
            broker_epoch: 0,
            log_start: 0,
        };
        match decode::answer(&asked, &bytes)?.1 {
            Message::FetchAnswer { error, log_start, records, .. } => {
                let values = records.iter().map(|record| record.value).collect();
                Ok(Fetched { error, log_start, values })
            }
            other => Err(Fault::hidden(format!("a consumer's fetch is answered by {other:?}"))),
        }
    }
}

/// What a leader tells its consumers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Told {
    /// Where its log begins.
    pub start: u8,
    /// The offset behind the last record that one gets who reads from there, if he gets any.
    pub upto: Option<u8>,
    /// The end of the log, if it tells it.
    pub end: Option<u8>,
}

impl Told {
    /// It is asked aside, so that nothing comes of it.
    pub fn by(leader: &Replica) -> Result<Self, Fault> {
        let mut leader = leader.clone();
        let start = decode::offset(leader.log().start)?;
        Ok(Self { start, upto: read_upto(&mut leader)?, end: end_told(&mut leader)? })
    }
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

fn check(id: Id, seen: (u8, Option<u8>), judged: (u8, Option<u8>)) -> Result<(), Fault> {
    if seen == judged {
        return Ok(());
    }
    let of = |(upto, end): (u8, Option<u8>)| match end {
        Some(end) => format!("read up to {upto} and are told that the log ends at {end}"),
        None => format!("read up to {upto} and are told no end of the log"),
    };
    Err(Fault::hidden(format!("consumers of b{id} {}; they should {}", of(seen), of(judged))))
}

/// What the replica answers.
fn ask(replica: &mut Replica, input: Input) -> Option<Effect> {
    let mut effects = Vec::new();
    replica.step(input, &mut effects);
    effects.pop().filter(|_| effects.is_empty())
}

/// The offset behind the last record that a consumer gets who reads from the start, if he gets any.
fn read_upto(replica: &mut Replica) -> Result<Option<u8>, Fault> {
    let fetch = FetchRequest {
        replica_id: None,
        broker_epoch: None,
        current_epoch: None,
        offset: replica.log().start,
        last_fetched_epoch: None,
        log_start: Offset(0),
        max_bytes: u32::MAX,
    };
    let input = Input::Fetch { now_ms: 0, request: REQUEST, fetch };
    match ask(replica, input) {
        Some(Effect::AnswerFetch { error: ErrorCode::None, read, .. }) => {
            read.map(|read| decode::offset(read.upto)).transpose()
        }
        other => Err(Fault::hidden(format!("a leader answers a consumer's fetch with {other:?}"))),
    }
}

/// The end of the log as it tells it, if it does (KIP-207).
fn end_told(replica: &mut Replica) -> Result<Option<u8>, Fault> {
    let input =
        Input::ListOffset { request: REQUEST, current_epoch: None, wanted: OffsetSpec::Latest };
    match ask(replica, input) {
        Some(Effect::AnswerListOffset { error: ErrorCode::OffsetNotAvailable, .. }) => Ok(None),
        Some(Effect::AnswerListOffset { error: ErrorCode::None, offset: Some(end), .. }) => {
            decode::offset(end).map(Some)
        }
        other => Err(Fault::hidden(format!("asked for its log end, a leader says {other:?}"))),
    }
}
