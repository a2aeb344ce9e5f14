//! A replicated log of commands, by openraft. It knows nothing of brokers: commands are bytes.
//!
//! Every call blocks its thread; the runtime that openraft needs stays inside.

mod election;
mod folder;
mod log;
mod machine;
mod network;
mod peer;
mod port;
mod run;
mod stream;
mod types;
mod voter;
mod wire;
mod writer;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fmt, io};

use tokio::sync::oneshot;

pub use crate::stream::Tls;
use crate::voter::Voter;
use crate::wire::{Request, Response};
use crate::writer::Failure;

/// The limit of a command.
const COMMAND_BYTES: usize = 32 << 20;
/// The limits of the election timeout. The upper one is also the longest that a call waits.
const SHORTEST: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);

/// One voter's settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// This voter.
    pub id: u64,
    /// Every voter with its `host:port`. The ids are fixed when the quorum is first formed.
    pub voters: BTreeMap<u64, String>,
    /// The `host:port` to listen on.
    pub listen: String,
    /// For its vote, log and snapshot. It is created if it is missing, and locked.
    pub folder: PathBuf,
    /// A follower that has not heard of a leader for between one and two times this stands.
    pub election_timeout: Duration,
    /// Without it, whoever reaches the port can speak as a voter.
    pub tls: Option<Tls>,
}

/// What the committed commands are applied to, in every voter and in the same order.
pub trait StateMachine: Send + 'static {
    /// Applies the command at this index, and returns the reply to whoever proposed it.
    fn apply(&mut self, index: u64, command: &[u8]) -> io::Result<Vec<u8>>;
    /// The whole state.
    fn snapshot(&self) -> Vec<u8>;
    /// Replaces the state with a snapshot.
    fn restore(&mut self, snapshot: &[u8]) -> io::Result<()>;
}

/// A command that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Its place in the log.
    pub index: u64,
    /// What the leader's state machine returned.
    pub reply: Vec<u8>,
}

/// What the leader knows of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    /// The time since its last heartbeat, or since this leader was elected.
    pub silence: Duration,
    /// Whether nothing listens at its address: the leader's last connection was refused, and no
    /// heartbeat has come since.
    pub is_refused: bool,
}

/// No leader has confirmed it in time. A command may or may not be committed, also later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unconfirmed(pub String);

/// A running voter. Dropping it stops it without handing the leadership over.
pub struct Quorum {
    voter: Arc<Voter>,
    runtime: tokio::runtime::Handle,
    failure: Failure,
    stop: Mutex<Option<oneshot::Sender<()>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Quorum {
    /// Recovers its folder and listens. It does not wait for a leader.
    pub fn start(config: Config, machine: Box<dyn StateMachine>) -> io::Result<Self> {
        check(&config).map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;
        let (started, has_started) = mpsc::channel();
        let (stop, stopped) = oneshot::channel();
        let failure = Failure::default();
        let shared = failure.clone();
        let thread = thread::Builder::new().name("quorum".into()).spawn(move || {
            if let Err(error) = run::run(&config, machine, &shared, &started, stopped) {
                let _ = started.send(Err(error));
            }
        })?;
        let panicked = |_| io::Error::other("the quorum panicked at its start");
        let (voter, runtime) = has_started.recv().map_err(panicked)??;
        let (stop, thread) = (Mutex::new(Some(stop)), Mutex::new(Some(thread)));
        Ok(Self { voter, runtime, failure, stop, thread })
    }

    /// Has the leader append a command, at most once. It waits for there to be a leader.
    pub fn propose(&self, command: Vec<u8>, timeout: Duration) -> Result<Committed, Unconfirmed> {
        if command.len() > COMMAND_BYTES {
            return Err(Unconfirmed(format!(
                "a command of {} bytes is above the quorum's limit of {COMMAND_BYTES}",
                command.len()
            )));
        }
        match self.ask_leader(Request::Propose, command, timeout)? {
            (Response::Committed(index), reply) => Ok(Committed { index, reply }),
            _ => Err(Unconfirmed("the quorum's leader answered another request".into())),
        }
    }

    /// Tells the leader that this voter lives. Nothing is logged.
    pub fn heartbeat(&self, timeout: Duration) -> Result<(), Unconfirmed> {
        self.ask_leader(Request::Heartbeat, Vec::new(), timeout).map(drop)
    }

    /// The leader, as far as this voter knows.
    pub fn leader(&self) -> Option<u64> {
        self.running()?.leader()
    }

    /// What it has heard of each voter, itself included. `None` unless it leads, and a majority has
    /// confirmed that within the election timeout.
    pub fn heard(&self) -> Option<BTreeMap<u64, Heard>> {
        self.running()?.heard()
    }

    /// Whether so many voters' ports refuse connections that the rest are no majority.
    pub fn is_outnumbered(&self) -> bool {
        let ids = &self.voter.ids;
        ids.iter().filter(|id| !self.voter.is_refused(**id)).count() * 2 <= ids.len()
    }

    /// Why it has stopped for good, such as a disk error.
    pub fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    /// Hands the leadership to another voter if it can, and stops.
    pub fn shut_down(&self) {
        if let Some(stop) = lock(&self.stop).take() {
            let _ = stop.send(());
        }
        // The state machine may hold the last reference, and a thread cannot wait for itself.
        let mut thread = lock(&self.thread);
        if let Some(thread) = thread.take_if(|it| it.thread().id() != thread::current().id()) {
            let _ = thread.join();
        }
    }

    fn running(&self) -> Option<&Voter> {
        (self.failure.get().is_none() && lock(&self.stop).is_some()).then_some(&self.voter)
    }

    fn ask_leader(
        &self,
        request: Request,
        bytes: Vec<u8>,
        timeout: Duration,
    ) -> Result<(Response, Vec<u8>), Unconfirmed> {
        let timeout = timeout.min(LONGEST);
        let voter = self.voter.clone();
        let (sender, answer) = mpsc::channel();
        let task = self.runtime.spawn(async move {
            let _ = sender.send(voter.ask_leader(&request, &bytes).await);
        });
        let answer = answer.recv_timeout(timeout);
        task.abort();
        let why = match answer {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(failed)) => failed.to_string(),
            Err(_) if self.running().is_some() => self.voter.silence(timeout),
            Err(_) => "this voter of the quorum has stopped".into(),
        };
        Err(Unconfirmed(self.failure().unwrap_or(why)))
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        drop(lock(&self.stop).take());
        self.shut_down();
    }
}

impl fmt::Debug for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quorum").field("id", &self.voter.id).finish_non_exhaustive()
    }
}

fn check(config: &Config) -> Result<(), String> {
    let Config { id, voters, election_timeout, .. } = config;
    if !voters.contains_key(id) {
        Err(format!("{id} is none of the voters {:?}; add it to them", voters.keys()))
    } else if !(SHORTEST..=LONGEST).contains(election_timeout) {
        Err(format!("an election timeout of {election_timeout:?}; choose between 20 ms and a day"))
    } else {
        Ok(())
    }
}

/// A panic under a lock stops the voter, whose last calls must still return.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
