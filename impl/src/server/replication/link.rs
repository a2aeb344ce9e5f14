//! A shard's replica fetcher connection to one leader.
//!
//! The shard queues one fetch for each partition that it follows. The link's task combines the
//! queued fetches into one Fetch request, and sends the response back to the shard. In a fetch
//! session, those that get no response stay with the leader. A *nudge* is a second, empty request,
//! which ends the leader's wait for records.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::Socket;
use serde_json::json;
use tokio::sync::{Notify, oneshot};

use super::handshake;
use crate::process_log::PartitionId;
use crate::replica::io::FetchRequest;
use crate::server::error::ServerError;
use crate::server::shared::frames::{Reader, invalid, lock};
use crate::server::shared::{Mail, Shared};
use crate::server::steps::fetcher::{self, Answer, PartitionFetch, Session};
use crate::types::BrokerId;
use crate::wire::{self, ApiId, CorrelationId, MAX_FRAME_BYTES};

/// How long a leader may refuse the handshake before that is logged. It does so briefly after its
/// restart, until this broker has its new registration.
const QUIET: Duration = Duration::from_secs(10);

/// The shard's handle to the fetcher task. Dropping it stops the task.
pub struct Link {
    queue: Arc<Queue>,
}

/// The fetches on their way from the shard to the fetcher task.
struct Queue {
    shared: Arc<Shared>,
    state: Mutex<State>,
    /// Wakes the fetcher task.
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
    /// Starts the fetcher task, which sends the responses to the shard with this number.
    pub fn start(
        shared: &Arc<Shared>,
        shard_number: usize,
        leader: BrokerId,
    ) -> Result<Self, ServerError> {
        let queue = Arc::new(Queue {
            shared: shared.clone(),
            state: Mutex::default(),
            filled: Notify::new(),
        });
        let fetcher = Fetcher {
            leader,
            queue: queue.clone(),
            reader: None,
            session: Session::default(),
            request_count: 0,
            refused_since: None,
            has_warned: false,
        };
        shared.spawn("fetcher", fetcher.run(shard_number))?;
        Ok(Self { queue })
    }

    pub fn send(&self, fetches: Vec<PartitionFetch>) {
        lock(&self.queue.state).waiting.extend(fetches);
        self.queue.nudge();
        self.queue.filled.notify_one();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        lock(&self.queue.state).is_closed = true;
        self.queue.filled.notify_one();
    }
}

impl Queue {
    /// Sends an empty fetch, which makes the leader respond to the parked one. A newly added
    /// partition then need not wait for the other partitions' fetch to time out.
    fn nudge(&self) {
        let mut state = lock(&self.state);
        if state.waiting.is_empty() {
            return;
        }
        // Without a parked fetch there is no wait to end. Taking the socket allows only one nudge
        // for each fetch, and tells the fetcher task to expect a second response.
        let Some(socket) = state.parked_on.take() else { return };
        drop(state);

        // A leader ends a follower's parked fetch when any new request arrives on its connection.
        // This one has no partitions, and waits 0 ms.
        let mut request = fetcher::request(&[], CorrelationId(-1), None, 0);
        let written = socket.try_write(&request);
        request.drain(..written);
        if request.is_empty() {
            return;
        }

        // The caller may be a shard, which must not block, so a new task writes the rest.
        let writer = socket.clone();
        let write_rest = async move {
            if writer.write_all(&request).await.is_err() {
                writer.close();
            }
        };
        if self.shared.host.spawn("fetcher", Box::pin(write_rest)).is_err() {
            socket.close();
        }
    }

    /// Takes all fetches, and waits for one unless `may_be_empty`. Returns `None` once the link is
    /// dropped.
    async fn take(&self, may_be_empty: bool) -> Option<Vec<PartitionFetch>> {
        loop {
            {
                let mut state = lock(&self.state);
                if state.is_closed {
                    return None;
                }
                if may_be_empty || !state.waiting.is_empty() {
                    return Some(std::mem::take(&mut state.waiting).into_iter().collect());
                }
            }
            self.filled.notified().await;
        }
    }
}

/// Connects to another broker, and proves to it which broker this is.
pub async fn connect(shared: &Shared, broker: BrokerId) -> io::Result<Reader> {
    let mut reader = connect_as_client(shared, broker).await?;
    handshake::send(shared, &mut reader, broker).await?;
    Ok(reader)
}

/// Connects to another broker's inter-broker listener, for requests that any client may send.
pub async fn connect_as_client(shared: &Shared, broker: BrokerId) -> io::Result<Reader> {
    let Shared { settings, host, .. } = shared;
    // The first listener is the inter-broker listener.
    let name = &settings.listeners[0].name;
    let address = shared.metadata().endpoint(broker, name).map(ToString::to_string);
    let address = address.ok_or_else(|| invalid(format!("it has no listener {name}")))?;

    let connected = host.within(settings.fetch_timeout, host.connect(&address)).await;
    Ok(Reader::new(host, connected.ok_or(ErrorKind::TimedOut)??))
}

/// The task that sends a shard's fetches to one leader, one request at a time.
struct Fetcher {
    leader: BrokerId,
    queue: Arc<Queue>,
    /// The connection to the leader, which is opened on demand.
    reader: Option<Reader>,
    /// The session on that connection.
    session: Session,
    /// The number of requests so far.
    request_count: usize,
    /// When the leader began to refuse the handshake.
    refused_since: Option<Duration>,
    /// Whether the current connection failure has been logged.
    has_warned: bool,
}

impl Fetcher {
    /// Sends requests until the link is dropped. If a request fails, each open fetch is
    /// reported to the shard as lost.
    async fn run(mut self, shard: usize) -> Result<(), ServerError> {
        while let Some(mut fetches) = self.queue.take(self.session.has_open_fetches()).await {
            // Rotate the order, so that no partition starves when responses are full.
            self.request_count += 1;
            let first = self.request_count % fetches.len().max(1);
            fetches.rotate_left(first);

            let (frame, answers) = self.exchange(&fetches).await.unwrap_or_else(|_| {
                self.disconnect();
                self.session.add_unsent(&fetches);
                (Vec::new(), self.session.end())
            });
            if answers.is_empty() {
                continue;
            }

            // Wait until the shard has queued its next fetches, so that the next request includes
            // these partitions again.
            let (handled, is_handled) = oneshot::channel();
            let mail = Mail::Fetched { leader: self.leader, answers, frame, handled };
            self.queue.shared.send(shard, mail);
            is_handled.await.ok();
        }
        Ok(())
    }

    fn disconnect(&mut self) {
        lock(&self.queue.state).parked_on = None;
        if let Some(reader) = self.reader.take() {
            reader.socket.close();
        }
    }

    /// Connects to the leader. Logs a failed handshake or login, but not a leader that is down.
    async fn connect(&mut self) -> io::Result<Reader> {
        let shared = &self.queue.shared;
        let leader = self.leader;
        let connected = connect(shared, leader).await;
        let now = shared.host.now();
        let refused_since = self.refused_since.take();

        let why = match &connected {
            Ok(_) => {
                self.has_warned = false;
                None
            }
            Err(why) if why.kind() == ErrorKind::InvalidData => Some(why.to_string()),
            Err(why) if why.kind() == ErrorKind::PermissionDenied => {
                let since = *self.refused_since.insert(refused_since.unwrap_or(now));
                let why = "the broker at its address has other metadata; check that both reach \
                           the quorum, and that no other cluster uses that address";
                (now >= since + QUIET).then(|| why.to_owned())
            }
            Err(_) => None,
        };
        if let Some(why) = why
            && !std::mem::replace(&mut self.has_warned, true)
        {
            let message = format!("cannot fetch from broker {leader}: {why}");
            shared.warn("cannot-fetch", json!({"leader": leader}), &message);
        }
        connected
    }

    /// Sends one fetch request. Returns the response's frame, and each partition's answer.
    async fn exchange(&mut self, fetches: &[PartitionFetch]) -> io::Result<(Vec<u8>, Vec<Answer>)> {
        if self.reader.is_none() {
            self.reader = Some(self.connect().await?);
        }
        let reader = self.reader.as_mut().expect("it is connected");
        let queue = &self.queue;
        let Shared { settings, host, .. } = &*queue.shared;

        let id = CorrelationId(self.request_count as i32);
        let client = handshake::client_id(settings.node_id);
        let wait_ms = settings.fetch_wait.as_millis() as i32;
        let request = self.session.request(fetches, id, Some(&client), wait_ms);
        let written = host.within(settings.fetch_timeout, reader.socket.write_all(&request)).await;
        written.ok_or(ErrorKind::TimedOut)??;

        // From now on a nudge can end the leader's wait. Fetches may have been queued already.
        lock(&queue.state).parked_on = Some(reader.socket.clone());
        queue.nudge();
        let deadline = host.now() + settings.fetch_wait + settings.fetch_timeout;
        let frame = reader.frame(MAX_FRAME_BYTES, deadline).await?;

        // A nudge takes the socket out of the state. Its empty fetch has a response of its own.
        let has_nudged = lock(&queue.state).parked_on.take().is_none();
        if has_nudged {
            reader.frame(MAX_FRAME_BYTES, deadline).await?;
        }

        let (response_id, response) =
            wire::decode_versioned_response(&frame, ApiId::Fetch.version()).map_err(invalid)?;
        let is_its_own = response_id == id;
        match is_its_own.then(|| self.session.answers(fetches, &response, &frame)).flatten() {
            Some(answers) => Ok((frame, answers)),
            None => Err(invalid("a response to another request")),
        }
    }
}
