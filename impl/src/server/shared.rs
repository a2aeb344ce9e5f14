//! The state that all tasks of a broker share: host, quorum, metadata and the shards' inboxes.

pub mod first_batches;
pub mod frames;
pub mod health;
pub mod logging;
pub mod metrics;
pub mod repeated_warnings;
pub mod responses;
pub mod voter;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Poll;
use std::time::Duration;

use klog_host::{Host, Task};
use klog_quorum::Quorum;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;

use self::first_batches::FirstBatches;
use self::frames::{Frame, lock};
use self::health::Health;
use self::metrics::Metrics;
use self::repeated_warnings::Repeats;
use self::responses::Responses;
use self::voter::Published;
use super::error::ServerError;
use super::metadata::{Command, CommandV2, Metadata, Refusal, Reply, Topic, Versioned};
use super::settings::Settings;
use super::steps::coordinator::Question;
use super::steps::fetcher::Answer;
use super::steps::hosted::{Hosted, ProducersQuery, ProducersResponse};
use super::steps::parts::{Proposal, Report, Ticket, Work};
use crate::groups;
use crate::process_log::{PartitionId, Recorder};
use crate::replica::io::AlterPartitionResponse;
use crate::storage::disk::FsDisk;
use crate::storage::log::{Closing, snapshot};
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};

/// How often the start of a thread is retried, each time after closing a connection.
const THREAD_ATTEMPTS: usize = 1000;

/// How often a task that waits for a shard checks whether that shard hangs.
const HANG_CHECK: Duration = Duration::from_millis(100);

/// A message to a shard's task.
pub enum Mail {
    /// The metadata has changed.
    Metadata,
    /// The shard's part of a request, with the request's bytes and the time when it was queued.
    Work { ticket: Ticket, work: Work, frame: Arc<Frame>, queued_ms: i64 },
    /// The connection with this number was closed.
    Gone(u64),
    /// A request for the group coordinator of this partition of `__consumer_offsets`.
    Group(PartitionId, Box<Question>, oneshot::Sender<groups::Outcome>),
    /// A leader's fetch response. The shard drops `handled` to signal that it has queued the next
    /// fetches.
    Fetched {
        leader: BrokerId,
        answers: Vec<Answer>,
        /// The whole response, which holds the answers' batches.
        frame: Vec<u8>,
        handled: oneshot::Sender<()>,
    },
    /// The controller's response to one of the shard's ISR proposals.
    Altered(Proposal, AlterPartitionResponse),
    /// The shard's cleaner has finished.
    Cleaned(PartitionId),
    /// For each partition, the offset up to which every replica has compacted its log.
    Compacted(BTreeMap<PartitionId, Offset>),
    /// The partitions that are offline on this broker and whose leaders have responded to a probe,
    /// each with its leader epoch.
    Serving(BTreeMap<PartitionId, Epoch>),
    /// A damaged log has been repaired, and is ready to be opened.
    Repaired(PartitionId),
    /// These closed segments are flushed.
    Closed(Vec<(PartitionId, Closing)>),
    /// Another replica asks for producer state.
    ProducersQuery(PartitionId, ProducersQuery, oneshot::Sender<Option<Vec<snapshot::Entry>>>),
    /// The producer state for which the shard has asked another broker.
    Producers(ProducersResponse),
    /// Asks for the status of each of the shard's replicas.
    Report(oneshot::Sender<Vec<Report>>),
    /// Stops the shard, which replies with its partitions and rejects later requests.
    /// `has_resigned` means that the quorum has confirmed the shutdown. If the broker is active
    /// despite that confirmation, the shard replies `None` and keeps running.
    Stop { has_resigned: bool, reply: oneshot::Sender<Option<Vec<Hosted<FsDisk>>>> },
    /// Ends the shard's task.
    End,
}

pub type Inbox = UnboundedReceiver<Mail>;

pub struct Shared {
    pub settings: Settings,
    pub host: Arc<dyn Host>,
    pub quorum: Quorum,
    pub metrics: Arc<Metrics>,
    pub health: Health,
    pub recorder: Option<Arc<Recorder>>,
    /// The open connections of clients and followers, by number.
    pub connections: Mutex<BTreeMap<u64, Arc<Responses>>>,
    /// A controlled shutdown has begun.
    pub is_leaving: AtomicBool,
    /// Set when all tasks must stop.
    pub has_ended: AtomicBool,
    /// The replicas that have lately turned records away, because a disk is full.
    pub lacking_room: Mutex<BTreeSet<PartitionId>>,
    /// The elected replicas that have lately had no room to truncate. Their disk need not be full.
    pub unable_to_lead: Mutex<BTreeSet<PartitionId>>,
    /// Thins out the warnings that keep occurring.
    pub repeats: Mutex<Repeats>,
    /// How many log lines were dropped since the last warning about that.
    pub dropped_lines: Mutex<u64>,
    /// The idempotent producers that have just sent their first batch to a partition.
    pub first_batches: Mutex<FirstBatches>,
    /// The committed metadata, which this broker's member of the quorum keeps up to date.
    published: Arc<Published>,
    /// The sending end of each shard's inbox, by shard number.
    shards: Vec<UnboundedSender<Mail>>,
    /// The error of the first essential task that has failed.
    failure: OnceLock<ServerError>,
}

impl Shared {
    /// Starts this broker's voter on `voter_host`. Returns the shared state and each shard's inbox.
    pub async fn start(
        settings: Settings,
        [host, voter_host]: [Arc<dyn Host>; 2],
        config: klog_quorum::Config,
        recorder: Option<Arc<Recorder>>,
    ) -> Result<(Arc<Self>, Vec<Inbox>), ServerError> {
        let (shards, inboxes): (Vec<UnboundedSender<Mail>>, _) =
            (0..settings.shards).map(|_| mpsc::unbounded_channel()).unzip();

        // The voter tells every shard of each change of the metadata.
        let notified = shards.clone();
        let notify = move || {
            for shard in &notified {
                drop(shard.send(Mail::Metadata));
            }
        };
        let published = Arc::new(Published::new(notify));
        let quorum = voter::start(config, voter_host, &published, recorder.clone()).await?;

        let shared = Self {
            health: Health::new(settings.shards),
            settings,
            host,
            quorum,
            metrics: Arc::new(Metrics::new()),
            recorder,
            connections: Mutex::default(),
            is_leaving: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            lacking_room: Mutex::default(),
            unable_to_lead: Mutex::default(),
            repeats: Mutex::default(),
            dropped_lines: Mutex::default(),
            first_batches: Mutex::default(),
            published,
            shards,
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
        self.settings.wall_ms(self.host.wall_ms())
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

    /// Waits up to `time` for the metadata to satisfy `condition`, and returns whether it did.
    pub async fn await_metadata(
        &self,
        time: Duration,
        condition: impl Fn(&Metadata) -> bool,
    ) -> bool {
        let mut updates = self.published.metadata.subscribe();
        let waited = async { updates.wait_for(|metadata| condition(metadata)).await.is_ok() };
        self.host.within(time, waited).await == Some(true)
    }

    /// Waits until the command is committed, and applied on this broker.
    pub async fn propose(&self, command: &impl Versioned) -> Result<Reply, Refusal> {
        let time = (self.settings.election_timeout * 10).max(Duration::from_secs(2));
        self.propose_within(command, time).await
    }

    /// Like [`Self::propose`], but waits up to `time` for the commit, and as long again for this
    /// broker to apply it.
    pub async fn propose_within(
        &self,
        command: &impl Versioned,
        time: Duration,
    ) -> Result<Reply, Refusal> {
        let unconfirmed = |why: &dyn std::fmt::Display| Refusal {
            error: ErrorCode::RequestTimedOut,
            message: format!("the quorum has not confirmed it, but may yet: {why}"),
        };
        // Refuse at once a command that is too new for the cluster's metadata version.
        self.metadata().require(command.needs())?;

        // Wait for the commit, and then until this broker has applied the entry.
        let command = command.to_entry();
        let committed =
            self.quorum.propose(command, time).await.map_err(|why| unconfirmed(&why))?;
        if !self.await_metadata(time, |metadata| metadata.index >= committed.index).await {
            return Err(unconfirmed(&"this broker is behind"));
        }

        // The quorum returns the result of applying the command as JSON: a reply, or a refusal.
        serde_json::from_slice(&committed.reply).map_err(|why| unconfirmed(&why))?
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
        let name_hash: usize = topic.name.bytes().map(usize::from).sum();
        (name_hash + partition as usize) % self.settings.shards
    }

    /// Sends a message to a shard. Returns false if the shard has stopped.
    pub fn send(&self, shard: usize, mail: Mail) -> bool {
        self.shards[shard].send(mail).is_ok()
    }

    /// Returns the status of every replica on this broker, sorted by name. The replicas of a shard
    /// that hangs are left out.
    pub async fn reports(&self) -> Vec<Report> {
        self.reports_until(Duration::MAX).await
    }

    /// Like [`Self::reports`], but also leaves out the shards that do not reply by `deadline`.
    pub async fn reports_until(&self, deadline: Duration) -> Vec<Report> {
        let mut asked = Vec::new();
        for shard in (0..self.settings.shards).filter(|shard| !self.health.shard_hangs(*shard)) {
            let (reply, replied) = oneshot::channel();
            self.send(shard, Mail::Report(reply));
            asked.push((shard, replied));
        }

        let mut reports = Vec::new();
        for (shard, mut replied) in asked {
            loop {
                let check_at = deadline.min(self.host.now() + HANG_CHECK);
                if let Some(reply) = self.host.until(check_at, &mut replied).await {
                    reports.extend(reply.unwrap_or_default());
                    break;
                }
                if check_at == deadline || self.health.shard_hangs(shard) {
                    break;
                }
            }
        }
        reports.sort_by(|one, other| one.name.cmp(&other.name));
        reports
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
            // Catch a panic in each poll, so that it becomes the broker's error and does not just
            // end this task.
            let ended = poll_fn(|context| {
                let polled = catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context)));
                polled.unwrap_or_else(|_| Poll::Ready(Err(bug())))
            });
            if let Err(failure) = ended.await {
                // Only the first error is kept. Clients are disconnected, so that they turn to
                // other brokers.
                shared.failure.get_or_init(|| failure);
                shared.close_connections();
            }
        };

        self.start_thread(name, Box::pin(guarded)).map_err(|error| {
            ServerError::Exhausted(format!("cannot start a thread: {error}; lower max.connections"))
        })
    }

    /// Starts a thread. If the system is out of threads, closes the newest connections to free
    /// some.
    fn start_thread(&self, name: &'static str, task: Task) -> io::Result<()> {
        // A failed attempt drops what it was given, so each gets only a handle to the task.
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

        for _ in 0..THREAD_ATTEMPTS {
            if attempt().is_ok() {
                return Ok(());
            }
            let newest = lock(&self.connections).values().next_back().cloned();
            if let Some(connection) = newest {
                connection.close();
            }
        }
        attempt()
    }

    /// Returns the broker's fatal error, if any.
    pub fn failure(&self) -> Option<ServerError> {
        // Check for a failed write to the process log first. That failure aborts the writing task,
        // and would otherwise be reported as a panic.
        if let Some(recorder) = &self.recorder
            && let Some(why) = recorder.failure()
        {
            return Some(ServerError::Disk(why));
        }
        if let Some(failure) = self.failure.get() {
            return Some(failure.clone());
        }

        // The voter stops if it cannot read committed metadata, or else because of its disk.
        let why = self.quorum.failure()?;
        if self.published.is_too_new.load(Ordering::SeqCst) {
            Some(ServerError::Refused(why))
        } else {
            Some(ServerError::Disk(why))
        }
    }

    /// Stops the voter, the timers and the shards.
    pub async fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        self.quorum.shut_down().await;
        for shard in 0..self.settings.shards {
            self.send(shard, Mail::End);
        }
    }

    pub fn close_connections(&self) {
        let connections: Vec<_> = lock(&self.connections).values().cloned().collect();
        for connection in connections {
            connection.close();
        }
    }
}
