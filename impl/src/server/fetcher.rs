//! A shard's connection to one leader: the fetches of all its partitions travel as one request.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::ops::Range;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Instant;

use serde_json::json;

use super::ServerError;
use super::connection::{frame_bytes, invalid, read_until};
use super::settings::Endpoint;
use super::shard::Job;
use super::shared::{Shared, lock};
use crate::client::{ClientError, Connection};
use crate::partition::records::{BatchSpan, validate_fetched};
use crate::replica::io::{FetchRequest, FetchResponse};
use crate::security::Stream;
use crate::types::{BrokerId, ErrorCode};
use crate::wire::{self, CorrelationId};
use crate::witness::PartitionId;

/// Kafka's `replica.fetch.response.max.bytes`.
const MAX_RESPONSE_BYTES: i32 = 10 << 20;

/// A leader's response, for the shard.
pub struct Response {
    pub from: BrokerId,
    pub frame: Vec<u8>,
    pub answers: Vec<Answer>,
    /// The shard drops it when it has sent the fetches that follow.
    pub taken: Sender<()>,
}

/// What became of one partition's fetch.
pub struct Answer {
    pub id: PartitionId,
    pub request: FetchRequest,
    /// `None` if it is lost.
    pub response: Option<FetchResponse>,
    /// Its batches in the frame, with their checksums verified.
    pub records: Range<usize>,
    pub spans: Vec<BatchSpan>,
}

type Fetches = Vec<(PartitionId, FetchRequest)>;

/// The shard's handle. The thread ends when it is dropped.
pub struct Fetcher(Arc<Queue>);

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    filled: Condvar,
}

#[derive(Default)]
struct State {
    /// A fetch of a newer epoch replaces one that was not sent yet.
    waiting: BTreeMap<PartitionId, FetchRequest>,
    /// The connection, while the leader may be holding a request on it.
    parked_on: Option<Arc<Stream>>,
    is_closed: bool,
}

impl Fetcher {
    pub fn start(
        shared: &Arc<Shared>,
        number: usize,
        leader: BrokerId,
    ) -> Result<Self, ServerError> {
        let queue = Arc::<Queue>::default();
        let handle = Self(queue.clone());
        shared.spawn("fetcher", move |shared| {
            Link { shared, leader, queue: &queue, stream: None, sent: 0, has_said: false }
                .run(number);
            Ok(())
        })?;
        Ok(handle)
    }

    pub fn send(&self, fetches: Fetches) {
        let mut state = lock(&self.0.state);
        state.waiting.extend(fetches);
        state.nudge();
        self.0.filled.notify_one();
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        lock(&self.0.state).is_closed = true;
        self.0.filled.notify_one();
    }
}

impl State {
    /// A partition with a new leader must not wait for a parked fetch of the others. Any further
    /// request makes a leader respond to that one, so this sends an empty one.
    fn nudge(&mut self) {
        if let Some(stream) = self.parked_on.take_if(|_| !self.waiting.is_empty()) {
            drop((&*stream).write_all(&encode(&Fetches::new(), CorrelationId(-1), None, 0)));
        }
    }
}

struct Link<'a> {
    shared: &'a Shared,
    leader: BrokerId,
    queue: &'a Queue,
    stream: Option<Arc<Stream>>,
    sent: usize,
    /// Why it cannot connect.
    has_said: bool,
}

impl Link<'_> {
    fn run(mut self, shard: usize) {
        while let Some(fetches) = self.next() {
            let (frame, answers) = self.exchange(&fetches).unwrap_or_else(|_| {
                (self.stream, lock(&self.queue.state).parked_on) = (None, None);
                (Vec::new(), fetches.into_iter().map(|(id, it)| Answer::lost(id, it)).collect())
            });
            let (taken, is_taken) = mpsc::channel();
            self.shared
                .send(shard, Job::Fetched(Response { from: self.leader, frame, answers, taken }));
            // So that the next request is for all partitions again.
            is_taken.recv().ok();
        }
    }

    /// Another partition comes first each time, so that none starves when responses are full.
    fn next(&mut self) -> Option<Fetches> {
        let is_idle = |state: &mut State| state.waiting.is_empty() && !state.is_closed;
        let waited = self.queue.filled.wait_while(lock(&self.queue.state), is_idle);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let mut fetches: Fetches = std::mem::take(&mut state.waiting).into_iter().collect();
        self.sent += 1;
        let first = self.sent.checked_rem(fetches.len()).filter(|_| !state.is_closed)?;
        fetches.rotate_left(first);
        Some(fetches)
    }

    /// A leader that is down is no news. One that does not let this broker in is.
    fn connect(&mut self) -> io::Result<Arc<Stream>> {
        let (Self { shared, leader, .. }, metadata) = (&*self, self.shared.metadata());
        let (settings, name) = (&shared.settings, &shared.settings.listeners[0].name);
        let dial = |at: &Endpoint| {
            Connection::dial(&at.to_string(), settings.fetch_timeout, &shared.dialer)
        };
        let why = match metadata.endpoint(*leader, name).map(dial) {
            Some(Ok(connection)) => {
                self.has_said = false;
                return connection.into_stream().map(Arc::new);
            }
            Some(Err(ClientError::Io(error))) if error.kind() != io::ErrorKind::InvalidData => {
                return Err(error);
            }
            Some(Err(error)) => error.to_string(),
            None => format!("it has no listener {name}"),
        };
        if !self.has_said {
            let message = format!("cannot fetch from broker {leader}: {why}");
            shared.warn("cannot-fetch", json!({"leader": leader}), &message);
        }
        self.has_said = true;
        Err(io::ErrorKind::PermissionDenied.into())
    }

    fn exchange(&mut self, fetches: &Fetches) -> io::Result<(Vec<u8>, Vec<Answer>)> {
        let Self { shared: Shared { settings, .. }, .. } = *self;
        let stream = self.stream.clone().map_or_else(|| self.connect(), Ok)?;
        self.stream = Some(stream.clone());
        let (id, client) =
            (CorrelationId(self.sent as i32), format!("klog-replica-{}", settings.node_id));
        let wait_ms = settings.fetch_wait.as_millis() as i32;
        (&*stream).write_all(&encode(fetches, id, Some(&client), wait_ms))?;
        {
            let mut state = lock(&self.queue.state);
            state.parked_on = Some(stream.clone());
            state.nudge();
        }
        let deadline = Instant::now() + settings.fetch_wait + settings.fetch_timeout;
        let frame = read_frame(&stream, deadline)?;
        if lock(&self.queue.state).parked_on.take().is_none() {
            read_frame(&stream, deadline)?;
        }
        let (answered, response) = wire::decode_versioned_response::<wire::FetchResponse<'_>>(
            &frame,
            wire::Api::Fetch.version(),
        )
        .map_err(invalid)?;
        let parts = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|part| ((topic.topic_id, part.partition), part))
        });
        let is_ours =
            answered == id && parts.clone().map(|it| it.0).eq(fetches.iter().map(|it| it.0));
        if !is_ours {
            return Err(invalid("a response to another request"));
        }
        let answers = fetches.iter().zip(parts);
        let answers =
            answers.map(|(&(id, request), (_, part))| Answer::of(id, request, part, &frame));
        let answers = answers.collect();
        Ok((frame, answers))
    }
}

impl Answer {
    fn lost(id: PartitionId, request: FetchRequest) -> Self {
        Self { id, request, response: None, records: 0..0, spans: Vec::new() }
    }

    /// B111: corrupt batches count as an error, and are fetched again.
    fn of(
        id: PartitionId,
        request: FetchRequest,
        part: &wire::FetchedPartition<'_>,
        frame: &[u8],
    ) -> Self {
        let bytes = part.records.unwrap_or(&frame[..0]);
        let from = bytes.as_ptr().addr() - frame.as_ptr().addr();
        let (error, spans, records) =
            match validate_fetched(bytes, request.last_fetched_epoch.unwrap_or_default()) {
                Ok(spans) => (part.error, spans, from..from + bytes.len()),
                Err(_) => (ErrorCode::CorruptMessage, Vec::new(), 0..0),
            };
        let response = FetchResponse {
            error,
            hw: part.high_watermark,
            log_start: part.log_start_offset,
            diverging: part.diverging_epoch.map(|end| (end.epoch, end.end_offset)),
            batches: spans.iter().map(|batch| batch.shape).collect(),
        };
        Self { id, request, response: Some(response), records, spans }
    }
}

fn encode(fetches: &Fetches, id: CorrelationId, client: Option<&str>, max_wait_ms: i32) -> Vec<u8> {
    let partition = |&((_, partition), fetch): &(PartitionId, FetchRequest)| wire::FetchPartition {
        partition,
        current_leader_epoch: fetch.current_epoch,
        fetch_offset: fetch.offset,
        last_fetched_epoch: fetch.last_fetched_epoch,
        log_start_offset: Some(fetch.log_start),
        partition_max_bytes: fetch.max_bytes as i32,
    };
    let topics =
        fetches.chunk_by(|one, other| one.0.0 == other.0.0).map(|of_topic| wire::FetchTopic {
            topic_id: of_topic[0].0.0,
            partitions: of_topic.iter().map(partition).collect(),
        });
    let replica = |(_, fetch): &(_, FetchRequest)| wire::ReplicaState {
        replica_id: fetch.replica_id,
        replica_epoch: fetch.broker_epoch,
    };
    let request = wire::FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: MAX_RESPONSE_BYTES,
        isolation_level: wire::IsolationLevel::ReadUncommitted,
        session_id: 0,
        session_epoch: -1,
        topics: topics.collect(),
        forgotten_topics: Vec::new(),
        rack_id: "",
        replica_state: fetches.first().map(replica).unwrap_or_default(),
    };
    let mut bytes = Vec::with_capacity(128 + 40 * fetches.len());
    wire::encode_request(&mut bytes, id, client, &request);
    bytes
}

fn read_frame(mut stream: &Stream, deadline: Instant) -> io::Result<Vec<u8>> {
    let mut frame = Vec::new();
    read_until(&mut stream, &mut frame, 4, deadline)?;
    wire::next_frame(&frame, wire::MAX_FRAME_BYTES).map_err(invalid)?;
    let end = frame_bytes(&frame);
    read_until(&mut stream, &mut frame, end, deadline)?;
    Ok(frame)
}
