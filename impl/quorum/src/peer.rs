//! The outgoing connections to another member, and whether that member is reachable.
//!
//! One connection stays open for pings, which notice a failure. Each request takes an idle
//! connection or opens another.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use klog_host::{Limit, race};
use tokio::sync::{Notify, Semaphore};

use crate::admission::Admission;
use crate::cluster::ClusterId;
use crate::config::Config;
use crate::lock::lock;
use crate::messages::{Answer, EntryId, Failed, Hello, Request, Response, Status, VERSION};
use crate::name::Name;
use crate::runtime::{Instant, sleep_until, timeout};
use crate::stream::{self, Stream};
use crate::wire;

/// The pause between attempts to reach a voter.
pub const RETRY: Duration = Duration::from_millis(20);

/// The local state that outgoing connections need.
pub struct Caller {
    pub config: Config,
    pub cluster: ClusterId,
    pub admission: Arc<Admission>,
    /// The initial voters, from entry 0 of this member's Raft log.
    pub first_voters: BTreeSet<u64>,
    /// See [`Hello::is_dynamic`].
    pub is_dynamic: AtomicBool,
    /// See [`Hello::was_in_touch`].
    pub was_in_touch: AtomicBool,
}

/// Another member, as this one calls it.
pub struct Peer {
    id: u64,
    pub name: Name,
    caller: Arc<Caller>,
    /// The folder id that the peer last reported.
    folder: Mutex<Option<u128>>,
    /// A term in which this member was leader, and the last entry that the peer acknowledged during
    /// that term.
    acknowledged: Mutex<(u64, Option<EntryId>)>,
    /// The cluster id that the peer last reported.
    cluster: Mutex<Option<String>>,
    /// The timeout of a ping, and of connecting, which takes three round trips with TLS.
    patience: Duration,
    /// Notified when the peer has missed a ping, or cannot be reached.
    pub lost: Notify,
    /// The idle connections, each with the time of its last use.
    idle: Mutex<Vec<(Stream, Instant)>>,
    /// Whether the peer's port refused the last connection, which shows that its process is gone.
    is_refused: AtomicBool,
    /// Whether the peer has sent a request since this flag was last cleared.
    pub has_called: AtomicBool,
    /// Why the last connection failed, if it did.
    problem: Mutex<Option<String>>,
    /// Limits how many proposals are forwarded to the peer at once.
    pub forwarding: Semaphore,
}

impl Peer {
    pub fn new(id: u64, address: String, caller: Arc<Caller>) -> Self {
        Self {
            id,
            name: Name::new(address),
            patience: caller.config.election_timeout * 2,
            lost: Notify::new(),
            caller,
            folder: Mutex::default(),
            acknowledged: Mutex::default(),
            cluster: Mutex::default(),
            idle: Mutex::default(),
            is_refused: AtomicBool::new(false),
            has_called: AtomicBool::new(false),
            problem: Mutex::default(),
            forwarding: Semaphore::new(Limit::ForwardedProposals.value()),
        }
    }

    pub fn move_to(&self, address: String) {
        if self.name.get() != address {
            self.name.set(address);
            lock(&self.idle).clear();
            self.note_alive();
        }
    }

    /// Returns the id of the peer's folder, or 0 if it is unknown.
    pub fn folder(&self) -> u128 {
        let remembered = || Some(self.caller.admission.memory.marks_of(self.id).last()?.folder);
        lock(&self.folder).or_else(remembered).unwrap_or(0)
    }

    /// Returns the last entry that the peer has acknowledged in this term.
    pub fn acknowledged(&self, term: u64) -> Option<EntryId> {
        let (known_term, last) = *lock(&self.acknowledged);
        if known_term == term { last } else { None }
    }

    pub fn acknowledge(&self, term: u64, last: Option<EntryId>) {
        let mut known = lock(&self.acknowledged);
        *known = (*known).max((term, last));
    }

    pub fn is_refused(&self) -> bool {
        self.is_refused.load(Relaxed)
    }

    /// Records that the peer is alive, which overrides an earlier refused connection.
    pub fn note_alive(&self) {
        self.is_refused.store(false, Relaxed);
    }

    pub fn problem(&self) -> Option<String> {
        lock(&self.problem).clone()
    }

    pub fn cluster(&self) -> Option<String> {
        lock(&self.cluster).clone()
    }

    /// Sends a request, with a timeout that allows for connecting and one round trip.
    pub async fn call_briefly(&self, request: &Request) -> Option<(Response, Vec<u8>)> {
        timeout(self.patience * 3 / 2, self.call(request, &[])).await.ok()?.ok()
    }

    /// Pings the peer. Returns `None` if it does not respond.
    pub async fn status(&self) -> Option<Status> {
        let (_, payload) = self.call_briefly(&Request::Ping).await?;
        Status::read(&payload)
    }

    /// Sends a request and waits for the response. The caller must apply a timeout. Dropping the
    /// future closes the connection, so a late response is never matched to another request.
    pub async fn call(&self, request: &Request, bytes: &[u8]) -> Answer {
        let mut stream = match self.take_idle() {
            Some(stream) => stream,
            None => self.connect().await.map_err(|error| Failed::Undone(self.describe(&error)))?,
        };

        let answer = exchange(&mut stream, request, bytes).await;
        let answer = answer.map_err(|error| Failed::Unknown(self.describe(&error)))?;
        lock(&self.idle).push((stream, Instant::now()));

        match answer {
            (Response::Failed(failed), _) => Err(failed),
            answer => Ok(answer),
        }
    }

    /// Keeps a connection open, to notice at once when the peer's process exits.
    pub async fn watch(self: Arc<Self>, refusal: Arc<Notify>) {
        race(self.name.keep_current(), self.stay_connected(&refusal)).await;
    }

    async fn stay_connected(&self, refusal: &Notify) {
        loop {
            let next_try = Instant::now() + RETRY;
            match self.connect().await {
                Ok(stream) => self.hold(stream).await,
                // A dying process may reset its connections before it closes its port. Connect
                // again at once, to find out whether the port now refuses connections.
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
                    drop(self.connect().await);
                }
                Err(_) => {}
            }

            // The watched connection has ended or could not be made, so the others are probably
            // broken too. `lost` ends the Raft calls that wait for this peer. `refusal` wakes the
            // task that starts an early election if the peer was the leader.
            self.lost.notify_waiters();
            lock(&self.idle).clear();
            if self.is_refused() {
                refusal.notify_one();
            }
            sleep_until(next_try).await;
        }
    }

    /// Pings the peer on this connection, until it closes or a ping gets no response in time.
    async fn hold(&self, mut stream: Stream) {
        let pause = self.caller.config.election_timeout.min(wire::IDLE / 2);
        loop {
            let sent = Instant::now();
            let pinging = exchange(&mut stream, &Request::Ping, &[]);
            let Ok(Ok((_, pong))) = timeout(self.patience, pinging).await else { return };
            // The backoff between elections allows for this time.
            self.caller.admission.log.backoff.note_round_trip(self.id, sent.elapsed());

            // The response has the peer's durable mark. Remembering it lets this member notice
            // later if the peer returns with less.
            let Status { folder, durable, .. } = Status::read(&pong).unwrap_or_default();
            *lock(&self.folder) = Some(folder);
            if let Some(mark) = durable {
                self.caller.admission.memory.remember(self.id, mark);
            }

            if timeout(pause, stream::closed(&stream)).await.is_ok() {
                return;
            }
        }
    }

    /// Takes an idle connection that is still open. A command sent on a closed connection would
    /// fail with an unknown outcome, and so could not be retried.
    fn take_idle(&self) -> Option<Stream> {
        let mut idle = lock(&self.idle);
        let mut context = Context::from_waker(Waker::noop());
        idle.retain(|(stream, since)| {
            let is_recent = since.elapsed() < wire::IDLE / 2;
            // Between requests, only a closed connection is readable.
            is_recent && stream.socket().poll_readable(&mut context).is_pending()
        });
        idle.pop().map(|(stream, _)| stream)
    }

    /// Opens a connection, and records whether and why that failed.
    async fn connect(&self) -> io::Result<Stream> {
        let greeted = timeout(self.patience, self.greet()).await.flatten();
        let error = greeted.as_ref().err();
        let is_refused =
            error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
        self.is_refused.store(is_refused, Relaxed);
        self.name.note_connection(error.is_none());
        *lock(&self.problem) = error.map(|error| self.describe(error));
        greeted
    }

    async fn greet(&self) -> io::Result<Stream> {
        let Caller { config, cluster, admission, first_voters, is_dynamic, was_in_touch } =
            &*self.caller;
        let addresses = self.name.addresses().await?;
        let mut stream = stream::connect(&self.name.get(), &addresses, config.tls.as_ref()).await?;

        // `mark` lets the peer check this member's folder, and `remembered` lets it check its own.
        // The address is for a peer that has lost its log, and looks for a member that still has
        // one. Every log has entry 0, so only a member with further entries offers its address.
        let hello = Hello {
            version: VERSION,
            from: config.id,
            to: self.id,
            voters: first_voters.clone(),
            is_dynamic: is_dynamic.load(Relaxed),
            was_in_touch: was_in_touch.load(Relaxed),
            mark: admission.mark(),
            remembered: admission.memory.marks_of(self.id),
            address: (admission.log.position().entries() > 1).then(|| config.address.clone()),
        };
        wire::send(&mut stream, &hello, cluster.bytes()).await?;

        let (welcome, cluster): (Result<(), String>, _) =
            wire::receive(&mut stream, wire::HELLO_BYTES).await?;
        *lock(&self.cluster) = String::from_utf8(cluster).ok().filter(|id| !id.is_empty());
        welcome.map(|()| stream).map_err(io::Error::other)
    }

    fn describe(&self, error: &io::Error) -> String {
        format!("voter {} at {}: {error}", self.id, self.name.get())
    }
}

async fn exchange(
    stream: &mut Stream,
    request: &Request,
    bytes: &[u8],
) -> io::Result<(Response, Vec<u8>)> {
    wire::send(stream, request, bytes).await?;
    wire::receive(stream, wire::FRAME_BYTES).await
}
