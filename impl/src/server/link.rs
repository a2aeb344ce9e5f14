//! A shard's replica fetcher connection to one leader.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};

use klog_host::Socket;
use serde_json::json;
use tokio::sync::{Notify, oneshot};

use super::error::ServerError;
use super::frames::{Reader, invalid, lock};
use super::shared::{Mail, Shared};
use super::steps::fetcher::{self, Answer, Wanted};
use crate::replica::io::FetchRequest;
use crate::types::BrokerId;
use crate::wire::{self, ApiId, CorrelationId, MAX_FRAME_BYTES};
use crate::witness::PartitionId;

/// The shard's handle to the fetcher task. Dropping it stops the task.
pub struct Link(Arc<Queue>);

struct Queue {
    shared: Arc<Shared>,
    state: Mutex<State>,
    filled: Notify,
}

#[derive(Default)]
struct State {
    /// The unsent fetches. A fetch of a newer epoch replaces the partition's earlier one.
    waiting: BTreeMap<PartitionId, FetchRequest>,
    /// The connection to the leader. It is set only while a fetch may be parked there.
    parked_on: Option<Arc<dyn Socket>>,
    is_closed: bool,
}

impl Link {
    /// Starts the fetcher task, which sends the responses to shard `number`.
    pub fn start(
        shared: &Arc<Shared>,
        number: usize,
        leader: BrokerId,
    ) -> Result<Self, ServerError> {
        let (state, filled) = Default::default();
        let queue = Arc::new(Queue { shared: shared.clone(), state, filled });
        let task = Task { leader, queue: queue.clone(), reader: None, sent: 0, has_said: false };
        shared.spawn("fetcher", task.run(number))?;
        Ok(Self(queue))
    }

    pub fn send(&self, fetches: Vec<Wanted>) {
        lock(&self.0.state).waiting.extend(fetches);
        self.0.nudge();
        self.0.filled.notify_one();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        lock(&self.0.state).is_closed = true;
        self.0.filled.notify_one();
    }
}

impl Queue {
    /// Sends an empty fetch, which makes the leader respond to the parked one. A newly added
    /// partition then need not wait for the other partitions' fetch to time out.
    fn nudge(&self) {
        let mut state = lock(&self.state);
        let has_more = !state.waiting.is_empty();
        let Some(socket) = state.parked_on.take_if(|_| has_more) else { return };
        drop(state);
        let mut request = fetcher::request(&[], CorrelationId(-1), None, 0);
        request.drain(..socket.try_write(&request));
        if !request.is_empty() {
            let copy = socket.clone();
            let rest =
                async move { copy.write_all(&request).await.unwrap_or_else(|_| copy.close()) };
            self.shared.host.spawn("fetcher", Box::pin(rest)).unwrap_or_else(|_| socket.close());
        }
    }

    /// Takes the unsent fetches. Returns `None` if there are none, and an empty list once closed.
    fn take(&self) -> Option<Vec<Wanted>> {
        let mut state = lock(&self.state);
        let all: Vec<_> = std::mem::take(&mut state.waiting).into_iter().collect();
        if state.is_closed { Some(Vec::new()) } else { Some(all).filter(|it| !it.is_empty()) }
    }
}

/// Connects to another broker's inter-broker listener.
pub async fn connect(shared: &Shared, broker: BrokerId) -> io::Result<Reader> {
    let Shared { settings, host, .. } = shared;
    let name = &settings.listeners[0].name;
    let address = shared.metadata().endpoint(broker, name).map(ToString::to_string);
    let address = address.ok_or_else(|| invalid(format!("it has no listener {name}")))?;
    let connected = host.within(settings.fetch_timeout, host.connect(&address)).await;
    Ok(Reader::new(host, connected.ok_or(ErrorKind::TimedOut)??))
}

struct Task {
    leader: BrokerId,
    queue: Arc<Queue>,
    reader: Option<Reader>,
    sent: usize,
    /// Whether the current connection failure has been logged.
    has_said: bool,
}

impl Task {
    async fn run(mut self, shard: usize) -> Result<(), ServerError> {
        while let Some(fetches) = self.next().await {
            let (frame, answers) = self.exchange(&fetches).await.unwrap_or_else(|_| {
                lock(&self.queue.state).parked_on = None;
                self.reader.take().iter().for_each(|it| it.socket.close());
                (Vec::new(), fetches.into_iter().map(Answer::lost).collect())
            });
            let (taken, is_taken) = oneshot::channel();
            self.queue.shared.send(shard, Mail::Fetched(self.leader, answers, frame, taken));
            // Wait until the shard has queued its next fetches, so that the next request includes
            // all partitions again.
            is_taken.await.ok();
        }
        Ok(())
    }

    /// Waits for the next fetches. Rotates their order, so that no partition starves when responses
    /// are full.
    async fn next(&mut self) -> Option<Vec<Wanted>> {
        let mut fetches = loop {
            match self.queue.take() {
                Some(fetches) => break fetches,
                None => self.queue.filled.notified().await,
            }
        };
        self.sent += 1;
        let first = self.sent.checked_rem(fetches.len())?;
        fetches.rotate_left(first);
        Some(fetches)
    }

    /// Connects to the leader. Logs a failed handshake or login, but not a leader that is down.
    async fn connect(&mut self) -> io::Result<Reader> {
        let (shared, leader) = (&self.queue.shared, self.leader);
        let connected = connect(shared, leader).await;
        match &connected {
            Ok(_) => self.has_said = false,
            Err(why) if why.kind() == ErrorKind::InvalidData && !self.has_said => {
                let message = format!("cannot fetch from broker {leader}: {why}");
                shared.warn("cannot-fetch", json!({"leader": leader}), &message);
                self.has_said = true;
            }
            Err(_) => {}
        }
        connected
    }

    async fn exchange(&mut self, fetches: &[Wanted]) -> io::Result<(Vec<u8>, Vec<Answer>)> {
        if self.reader.is_none() {
            self.reader = Some(self.connect().await?);
        }
        let (reader, queue) = (self.reader.as_mut().expect("it is connected"), &self.queue);
        let Shared { settings, host, .. } = &*queue.shared;
        let (id, client) =
            (CorrelationId(self.sent as i32), format!("klog-replica-{}", settings.node_id));
        let wait_ms = settings.fetch_wait.as_millis() as i32;
        let request = fetcher::request(fetches, id, Some(&client), wait_ms);
        let written = host.within(settings.fetch_timeout, reader.socket.write_all(&request)).await;
        written.ok_or(ErrorKind::TimedOut)??;
        lock(&queue.state).parked_on = Some(reader.socket.clone());
        queue.nudge();
        let deadline = host.now() + settings.fetch_wait + settings.fetch_timeout;
        let frame = reader.frame(MAX_FRAME_BYTES, deadline).await?;
        let has_nudged = lock(&queue.state).parked_on.take().is_none();
        if has_nudged {
            reader.frame(MAX_FRAME_BYTES, deadline).await?;
        }
        let (answered, response) =
            wire::decode_versioned_response(&frame, ApiId::Fetch.version()).map_err(invalid)?;
        let answers = fetcher::answers(fetches, &response, &frame).filter(|_| answered == id);
        let answers = answers.ok_or_else(|| invalid("a response to another request"))?;
        Ok((frame, answers))
    }
}
