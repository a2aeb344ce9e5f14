//! What all threads of a broker share: the clock, the quorum, its metadata, the shards' inboxes.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use klog_host::os::block_on;
use klog_quorum::{Quorum, StateMachine};

use super::ServerError;
use super::hosted::Report;
use super::metadata::{Command, Metadata, Refusal, Reply, Topic};
use super::metrics::Metrics;
use super::settings::Settings;
use super::shard::Job;
use crate::security::{ClientAuth, Dialer};
use crate::types::ErrorCode;
use crate::witness::Witness;

pub struct Shared {
    pub settings: Settings,
    pub quorum: Quorum,
    pub metrics: Metrics,
    /// For the connections to leaders.
    pub dialer: Dialer,
    pub witness: Option<Arc<Witness>>,
    pub sync: fn(&Path) -> io::Result<()>,
    /// A controlled shutdown has begun.
    pub is_leaving: AtomicBool,
    /// Every thread is to end.
    pub has_ended: AtomicBool,
    pub next_warning_ms: AtomicI64,
    published: Arc<Published>,
    failure: OnceLock<ServerError>,
    born: Instant,
}

/// The committed metadata, and who hears of a change.
struct Published {
    metadata: Mutex<Arc<Metadata>>,
    changed: Condvar,
    shards: Vec<Sender<Job>>,
}

/// The quorum's state machine.
struct Applier(Arc<Published>, Option<Arc<Witness>>);

impl StateMachine for Applier {
    fn apply(&mut self, index: u64, command: &[u8]) -> io::Result<Vec<u8>> {
        let command = serde_json::from_slice(command)?;
        let reply = self.0.change(|metadata| metadata.apply(index, command, self.1.as_deref()));
        Ok(serde_json::to_vec(&reply)?)
    }

    fn snapshot(&self) -> Vec<u8> {
        let metadata = lock(&self.0.metadata).clone();
        serde_json::to_vec(&metadata).expect("plain data")
    }

    fn restore(&mut self, snapshot: &[u8]) -> io::Result<()> {
        let restored = serde_json::from_slice(snapshot)?;
        self.0.change(|metadata| *metadata = restored);
        Ok(())
    }
}

impl Published {
    /// Shards hear of it under the lock, and so before any request that relies on it.
    fn change<T>(&self, change: impl FnOnce(&mut Metadata) -> T) -> T {
        let mut metadata = lock(&self.metadata);
        let result = change(Arc::make_mut(&mut metadata));
        self.shards.iter().for_each(|shard| drop(shard.send(Job::Metadata)));
        self.changed.notify_all();
        result
    }
}

impl Shared {
    /// Starts this broker's voter. Also returns each shard's inbox.
    pub fn start(
        settings: Settings,
        sync: fn(&Path) -> io::Result<()>,
    ) -> Result<(Arc<Self>, Vec<Receiver<Job>>), ServerError> {
        let credentials = &settings.credentials;
        let dialer =
            credentials.dialer(settings.listeners[0].protocol).map_err(ServerError::Refused)?;
        let tls = settings.controller_listener.protocol.has_tls.then(|| {
            let server = credentials.server(ClientAuth::Required)?;
            credentials.check_own(&settings.voters[&settings.node_id].host)?;
            Ok(klog_quorum::Tls { server, client: credentials.client()? })
        });
        let tls = tls.transpose().map_err(ServerError::Refused)?;
        let witness = settings.process_logs.as_ref().map(|folder| {
            Witness::create(folder, settings.node_id).map(Arc::new).map_err(|error| {
                let folder = folder.display();
                ServerError::Refused(format!("{folder}: {error}; change klog.process.log.dir"))
            })
        });
        let witness = witness.transpose()?;
        let (shards, inboxes) = (0..settings.shards).map(|_| mpsc::channel()).unzip();
        let (metadata, changed) = (Mutex::default(), Condvar::new());
        let published = Arc::new(Published { metadata, changed, shards });
        let config = klog_quorum::Config {
            id: settings.node_id.0 as u64,
            voters: settings.voters.iter().map(|(id, at)| (id.0 as u64, at.to_string())).collect(),
            listen: settings.controller_listener.bound.to_string(),
            folder: settings.quorum_dir.clone(),
            election_timeout: settings.election_timeout,
            tls,
        };
        let machine = Box::new(Applier(published.clone(), witness.clone()));
        let quorum = klog_quorum::os_host()
            .and_then(|host| block_on(Quorum::start(config, machine, host)))
            .map_err(|error| ServerError::Refused(error.to_string()))?;
        let shared = Self {
            settings,
            quorum,
            metrics: Metrics::new(),
            dialer,
            witness,
            sync,
            is_leaving: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            next_warning_ms: AtomicI64::new(0),
            published,
            failure: OnceLock::new(),
            born: Instant::now(),
        };
        Ok((Arc::new(shared), inboxes))
    }

    // ---- Time ----

    /// Monotonic; the cores get no other.
    pub fn now_ms(&self) -> i64 {
        self.born.elapsed().as_millis() as i64
    }

    /// Since 1970, to compare with what records say.
    #[expect(clippy::disallowed_methods, reason = "the one reading of the wall clock")]
    pub fn wall_ms(&self) -> i64 {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let real = since.unwrap_or_default().as_millis() as i64;
        self.settings.fast_clock.map_or(real, |(factor, from)| from + (real - from) * factor)
    }

    // ---- Metadata ----

    pub fn metadata(&self) -> Arc<Metadata> {
        lock(&self.published.metadata).clone()
    }

    /// Whether the metadata came to be so in time.
    pub fn await_metadata(&self, timeout: Duration, is_so: impl Fn(&Metadata) -> bool) -> bool {
        let Published { metadata, changed, .. } = &*self.published;
        let waited = changed.wait_timeout_while(lock(metadata), timeout, |it| !is_so(it));
        is_so(&waited.unwrap_or_else(PoisonError::into_inner).0)
    }

    /// Blocks until the command is committed, and applied on this broker.
    pub fn propose(&self, command: Command) -> Result<Reply, Refusal> {
        self.propose_within(
            command,
            (self.settings.election_timeout * 10).max(Duration::from_secs(2)),
        )
    }

    #[expect(clippy::needless_pass_by_value, reason = "it is sent")]
    pub fn propose_within(&self, command: Command, timeout: Duration) -> Result<Reply, Refusal> {
        let unknown = |why: &dyn std::fmt::Display| Refusal {
            error: ErrorCode::RequestTimedOut,
            message: format!("the quorum has not confirmed it, but may yet: {why}"),
        };
        let command = serde_json::to_vec(&command).expect("plain data");
        let committed =
            block_on(self.quorum.propose(command, timeout)).map_err(|why| unknown(&why))?;
        if !self.await_metadata(timeout, |metadata| metadata.index >= committed.index) {
            return Err(unknown(&"this broker is behind"));
        }
        serde_json::from_slice(&committed.reply).map_err(|why| unknown(&why))?
    }

    // ---- Threads ----

    /// By name, not by id: a topic that is created anew meets its predecessor in the same shard.
    pub fn shard_of(&self, topic: &Topic, partition: i32) -> usize {
        let first: usize = topic.name.bytes().map(usize::from).sum();
        (first + partition as usize) % self.settings.shards
    }

    /// A shard that has ended drops the job, which fails its requests.
    pub fn send(&self, shard: usize, job: Job) {
        drop(self.published.shards[shard].send(job));
    }

    /// Of every replica on this broker, by name.
    pub fn reports(&self) -> Vec<Report> {
        let (reply, replies) = mpsc::channel();
        (0..self.settings.shards).for_each(|shard| self.send(shard, Job::Report(reply.clone())));
        drop(reply);
        let mut all: Vec<Report> = replies.into_iter().flatten().collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    /// Starts a thread that the broker cannot do without: its error or panic is the broker's.
    pub fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        name: &'static str,
        run: impl FnOnce(&Arc<Self>) -> Result<T, ServerError> + Send + 'static,
    ) -> Result<JoinHandle<Option<T>>, ServerError> {
        let shared = self.clone();
        let guarded = move || {
            let bug =
                |_| Err(ServerError::Bug(format!("its {name} thread has panicked; report it")));
            let result = catch_unwind(AssertUnwindSafe(|| run(&shared))).unwrap_or_else(bug);
            result.map_err(|failure| shared.failure.set(failure)).ok()
        };
        thread::Builder::new().name(name.to_owned()).spawn(guarded).map_err(|error| {
            ServerError::Refused(format!("cannot start a thread: {error}; lower max.connections"))
        })
    }

    pub fn failure(&self) -> Option<ServerError> {
        // The witness ends the thread whose step it cannot log, which looks like a panic.
        let unlogged = self.witness.as_ref().and_then(|it| it.failure()).map(ServerError::Disk);
        let own = unlogged.or_else(|| self.failure.get().cloned());
        own.or_else(|| self.quorum.failure().map(ServerError::Disk))
    }

    /// Stops the voter and the timers.
    pub fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        block_on(self.quorum.shut_down());
    }

    /// Waits this long, and returns whether the broker still runs.
    pub fn runs_after(&self, time: Duration) -> bool {
        pause(time);
        !self.has_ended.load(Ordering::SeqCst)
    }
}

#[expect(clippy::disallowed_methods, reason = "a real process has real timers")]
pub fn pause(time: Duration) {
    thread::sleep(time);
}

/// A panic ends the broker or the connection anyway, so a poisoned lock needs no second one.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
