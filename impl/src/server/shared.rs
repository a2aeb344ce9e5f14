//! The state that all tasks of a broker share: host, quorum, metadata and the shards' inboxes.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Poll;
use std::time::Duration;

use klog_host::{Host, Task};
use klog_quorum::{Quorum, StateMachine};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{oneshot, watch};

use super::error::ServerError;
use super::frames::{Frame, lock};
use super::metadata::{
    Command, CommandV2, LATEST_VERSION, Metadata, Refusal, Reply, Topic, Versioned,
};
use super::metrics::Metrics;
use super::responses::Responses;
use super::settings::Settings;
use super::steps::coordinator::Question;
use super::steps::fetcher::Answer;
use super::steps::hosted::Hosted;
use super::steps::parts::{Proposal, Report, Ticket, Work};
use crate::groups;
use crate::replica::io::AlterPartitionResponse;
use crate::security::ClientAuth;
use crate::storage::disk::FsDisk;
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};
use crate::witness::{PartitionId, Witness};

/// A message to a shard's task.
pub enum Mail {
    /// The metadata has changed.
    Metadata,
    /// The shard's part of a request. The last field is the time when it was queued.
    Work(Ticket, Work, Arc<Frame>, i64),
    /// The connection with this number was closed.
    Gone(u64),
    Group(PartitionId, Box<Question>, oneshot::Sender<groups::Outcome>),
    /// A leader's fetch response. The shard drops the `oneshot::Sender` to signal that it has
    /// queued the next fetches.
    Fetched(BrokerId, Vec<Answer>, Vec<u8>, oneshot::Sender<()>),
    Altered(Proposal, AlterPartitionResponse),
    /// The shard's cleaner has finished.
    Cleaned(PartitionId),
    /// For each partition, the offset up to which every replica has compacted its log.
    Compacted(BTreeMap<PartitionId, Offset>),
    /// The partitions that are offline on this broker and whose leaders have responded to a probe,
    /// each with its leader epoch.
    Serving(BTreeMap<PartitionId, Epoch>),
    Report(oneshot::Sender<Vec<Report>>),
    /// Stops the shard, which replies with its partitions and rejects later requests.
    /// `has_resigned` means that the quorum has confirmed the shutdown. If the broker is active
    /// despite that confirmation, the shard replies `None` and keeps running.
    Stop {
        has_resigned: bool,
        reply: oneshot::Sender<Option<Vec<Hosted<FsDisk>>>>,
    },
    End,
}

pub type Inbox = UnboundedReceiver<Mail>;

pub struct Shared {
    pub settings: Settings,
    pub host: Arc<dyn Host>,
    pub quorum: Quorum,
    pub metrics: Arc<Metrics>,
    pub witness: Option<Arc<Witness>>,
    /// The open connections of clients and followers, by number.
    pub connections: Mutex<BTreeMap<u64, Arc<Responses>>>,
    /// A controlled shutdown has begun.
    pub is_leaving: AtomicBool,
    /// Set when all tasks must stop.
    pub has_ended: AtomicBool,
    pub next_warning_ms: AtomicI64,
    published: Arc<Published>,
    failure: OnceLock<ServerError>,
}

/// The committed metadata, and the shards to notify of changes.
struct Published {
    metadata: watch::Sender<Arc<Metadata>>,
    shards: Vec<UnboundedSender<Mail>>,
    /// Whether the quorum has committed metadata that this release cannot read.
    is_too_new: AtomicBool,
}

/// The quorum's state machine.
struct Applier(Arc<Published>, Option<Arc<Witness>>);

impl StateMachine for Applier {
    fn apply(&mut self, index: u64, command: &[u8]) -> io::Result<Vec<u8>> {
        let mut reply = Ok(Ok(Reply::Done));
        self.0.change(|metadata| reply = metadata.apply_entry(index, command, self.1.as_deref()));
        Ok(serde_json::to_vec(&self.0.readable(reply)?)?)
    }

    fn check(&self, command: &[u8]) -> io::Result<()> {
        let mut draft = Metadata::clone(&self.0.metadata.borrow());
        draft.apply_entry(draft.index + 1, command, None).map(drop)
    }

    fn version(&self) -> u32 {
        self.0.metadata.borrow().version()
    }

    fn snapshot(&self) -> Vec<u8> {
        let metadata = self.0.metadata.borrow().clone();
        metadata.to_snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> io::Result<()> {
        let restored = self.0.readable(Metadata::from_snapshot(snapshot))?;
        self.0.change(|metadata| *metadata = restored);
        Ok(())
    }
}

impl Published {
    fn readable<T>(&self, read: io::Result<T>) -> io::Result<T> {
        read.inspect_err(|_| self.is_too_new.store(true, Ordering::SeqCst))
    }

    /// Changes the metadata. Shards are notified under the lock, so they see the change before any
    /// request that relies on it.
    fn change(&self, change: impl FnOnce(&mut Metadata)) {
        self.metadata.send_modify(|metadata| {
            change(Arc::make_mut(metadata));
            self.shards.iter().for_each(|shard| drop(shard.send(Mail::Metadata)));
        });
    }
}

fn quorum_tls(settings: &Settings) -> Result<klog_quorum::Tls, String> {
    let own = settings.security_of(&settings.controller_listener).0;
    let (server, mut hosts) = (own.server(ClientAuth::Required)?, None);
    own.check_own(&settings.quorum_address().host)?;
    for listener in settings.client_listeners() {
        let (theirs, auth) = settings.security_of(listener);
        if auth != ClientAuth::None && own.shares_a_ca_with(theirs)? {
            hosts = Some(own.host_verifier()? as _);
        }
    }
    Ok(klog_quorum::Tls { server, client: own.client()?, hosts })
}

impl Shared {
    /// Starts this broker's voter on `voter_host`. Returns the shared state and each shard's inbox.
    pub async fn start(
        settings: Settings,
        [host, voter_host]: [Arc<dyn Host>; 2],
        cluster: Option<String>,
        witness: Option<Arc<Witness>>,
    ) -> Result<(Arc<Self>, Vec<Inbox>), ServerError> {
        let tls = settings.controller_listener.protocol.has_tls.then(|| quorum_tls(&settings));
        let tls = tls.transpose().map_err(ServerError::Refused)?;
        let (shards, inboxes) = (0..settings.shards).map(|_| mpsc::unbounded_channel()).unzip();
        let published = Arc::new(Published {
            metadata: watch::Sender::default(),
            shards,
            is_too_new: false.into(),
        });
        let config = klog_quorum::Config {
            id: settings.node_id.0 as u64,
            voters: settings.voters.iter().map(|(id, at)| (id.0 as u64, at.to_string())).collect(),
            cluster,
            version: LATEST_VERSION,
            listen: settings.controller_listener.bound.to_string(),
            address: settings.quorum_address().to_string(),
            folder: settings.quorum_dir.clone(),
            election_timeout: settings.election_timeout,
            tls,
        };
        let machine = Box::new(Applier(published.clone(), witness.clone()));
        let quorum = Quorum::start(config, machine, voter_host).await;
        let shared = Self {
            settings,
            host,
            quorum: quorum.map_err(|error| ServerError::Refused(error.to_string()))?,
            metrics: Arc::new(Metrics::new()),
            witness,
            connections: Mutex::default(),
            is_leaving: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            next_warning_ms: AtomicI64::new(0),
            published,
            failure: OnceLock::new(),
        };
        Ok((Arc::new(shared), inboxes))
    }

    // ---- Time ----

    /// Returns the monotonic time, which is the only clock that the replica state machines see.
    pub fn now_ms(&self) -> i64 {
        self.host.now().as_millis() as i64
    }

    /// Returns the wall-clock time, for comparison with record timestamps.
    pub fn wall_ms(&self) -> i64 {
        let real = self.host.wall_ms();
        self.settings.fast_clock.map_or(real, |(factor, from)| from + (real - from) * factor)
    }

    /// Sleeps for `time`, and returns whether the broker is still running.
    pub async fn runs_after(&self, time: Duration) -> bool {
        self.host.sleep(time).await;
        !self.has_ended.load(Ordering::SeqCst)
    }

    // ---- Metadata ----

    pub fn metadata(&self) -> Arc<Metadata> {
        self.published.metadata.borrow().clone()
    }

    /// Waits up to `time` for the metadata to satisfy `is_so`, and returns whether it did.
    pub async fn await_metadata(&self, time: Duration, is_so: impl Fn(&Metadata) -> bool) -> bool {
        let mut metadata = self.published.metadata.subscribe();
        let waited = async { metadata.wait_for(|it| is_so(it)).await.is_ok() };
        self.host.within(time, waited).await == Some(true)
    }

    /// Waits until the command is committed, and applied on this broker.
    pub async fn propose(&self, command: &impl Versioned) -> Result<Reply, Refusal> {
        let time = (self.settings.election_timeout * 10).max(Duration::from_secs(2));
        self.propose_within(command, time).await
    }

    pub async fn propose_within(
        &self,
        command: &impl Versioned,
        time: Duration,
    ) -> Result<Reply, Refusal> {
        let unknown = |why: &dyn std::fmt::Display| Refusal {
            error: ErrorCode::RequestTimedOut,
            message: format!("the quorum has not confirmed it, but may yet: {why}"),
        };
        self.metadata().require(command.needs())?;
        let command = command.to_entry();
        let committed = self.quorum.propose(command, time).await.map_err(|why| unknown(&why))?;
        if !self.await_metadata(time, |metadata| metadata.index >= committed.index).await {
            return Err(unknown(&"this broker is behind"));
        }
        serde_json::from_slice(&committed.reply).map_err(|why| unknown(&why))?
    }

    /// Moves leaders, in one command if the metadata version allows. That saves work, because every
    /// command makes each broker scan the topic's partitions.
    pub async fn move_leaders(&self, moves: Vec<(PartitionId, BrokerId)>) -> Result<(), Refusal> {
        if self.metadata().version() >= 2 && !moves.is_empty() {
            return self.propose(&CommandV2::MoveLeaders(moves)).await.map(drop);
        }
        for (partition, to) in moves {
            self.propose(&Command::MoveLeader { partition, to }).await?;
        }
        Ok(())
    }

    // ---- Tasks ----

    /// Returns a partition's shard. It depends on the topic's name, not its id, so that a recreated
    /// topic uses the same shard as its predecessor.
    pub fn shard_of(&self, topic: &Topic, partition: i32) -> usize {
        let first: usize = topic.name.bytes().map(usize::from).sum();
        (first + partition as usize) % self.settings.shards
    }

    /// Sends a message to a shard. Returns false if the shard has stopped.
    pub fn send(&self, shard: usize, mail: Mail) -> bool {
        self.published.shards[shard].send(mail).is_ok()
    }

    /// Returns the status of every replica on this broker, sorted by name.
    pub async fn reports(&self) -> Vec<Report> {
        let mut all = Vec::new();
        for shard in 0..self.settings.shards {
            let (reply, replied) = oneshot::channel();
            self.send(shard, Mail::Report(reply));
            all.extend(replied.await.unwrap_or_default());
        }
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    /// Starts an essential task. If the task fails or panics, the broker fails.
    pub fn spawn(
        self: &Arc<Self>,
        name: &'static str,
        task: impl Future<Output = Result<(), ServerError>> + Send + 'static,
    ) -> Result<(), ServerError> {
        let shared = self.clone();
        let guarded = async move {
            let bug = || ServerError::Bug(format!("the {name} thread panicked; report this bug"));
            let mut task = pin!(task);
            let ended = poll_fn(|context| {
                let polled = catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context)));
                polled.unwrap_or_else(|_| Poll::Ready(Err(bug())))
            });
            if let Err(failure) = ended.await {
                shared.failure.get_or_init(|| failure);
                shared.close_connections();
            }
        };
        self.start_thread(name, Box::pin(guarded)).map_err(|error| {
            ServerError::Refused(format!("cannot start a thread: {error}; lower max.connections"))
        })
    }

    /// Starts a thread. If the system is out of threads, closes the newest connections to free
    /// some.
    fn start_thread(&self, name: &'static str, task: Task) -> io::Result<()> {
        let task = Arc::new(Mutex::new(Some(task)));
        let attempt = || {
            let task = task.clone();
            self.host.spawn_blocking(
                name,
                Box::pin(async move {
                    let task = lock(&task).take();
                    task.expect("only one attempt runs").await;
                }),
            )
        };
        for _ in 0..1000 {
            if attempt().is_ok() {
                return Ok(());
            }
            let newest = lock(&self.connections).values().next_back().cloned();
            newest.inspect(|it| it.close());
        }
        attempt()
    }

    pub fn failure(&self) -> Option<ServerError> {
        // Check for a failed write to the process log first. That failure aborts the writing task,
        // and would otherwise be reported as a panic.
        let unlogged = self.witness.as_ref().and_then(|it| it.failure()).map(ServerError::Disk);
        let own = unlogged.or_else(|| self.failure.get().cloned());
        let kind = |why| {
            if self.published.is_too_new.load(Ordering::SeqCst) {
                ServerError::Refused(why)
            } else {
                ServerError::Disk(why)
            }
        };
        own.or_else(|| self.quorum.failure().map(kind))
    }

    /// Stops the voter, the timers and the shards.
    pub async fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        self.quorum.shut_down().await;
        (0..self.settings.shards).for_each(|shard| _ = self.send(shard, Mail::End));
    }

    pub fn close_connections(&self) {
        let all: Vec<_> = lock(&self.connections).values().cloned().collect();
        for connection in all {
            connection.close();
        }
    }
}
