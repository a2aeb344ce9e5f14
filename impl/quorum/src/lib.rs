//! A replicated log of commands, by openraft. It knows nothing of brokers: commands are bytes.
//!
//! A voter reaches time, tasks, chance, sockets and files only through its [`Host`]. Its work is
//! done by tasks of that host, so any executor may poll the futures of a [`Quorum`].

mod admission;
mod election;
mod folder;
mod joining;
mod log;
mod machine;
mod members;
mod memory;
mod network;
mod os;
mod peer;
mod peers;
mod port;
mod run;
mod runtime;
mod scope;
mod sessions;
mod stream;
mod truce;
mod types;
mod voter;
mod wire;
mod writer;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use std::{fmt, io};

use futures_util::future::join_all;
use klog_host::{Host, race};
use tokio::sync::oneshot;

pub use crate::members::{Change, Description, Member};
pub use crate::os::os_host;
use crate::scope::Owner;
pub use crate::stream::Tls;
use crate::voter::Voter;
use crate::wire::{Request, Response};
use crate::writer::{Failure, Write};

/// The limit of a command.
const COMMAND_BYTES: usize = 32 << 20;
/// The limits of the election timeout. The upper one is also the longest that a call waits.
const SHORTEST: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);
const MISMATCH: &str = "the quorum's leader answered another request";
const STOPPED: &str = "this voter of the quorum has stopped";

/// One voter's settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// This voter.
    pub id: u64,
    /// The voters of a new quorum, each with its `host:port`; later its log says who votes. A
    /// member that is not among them joins as an observer.
    pub voters: BTreeMap<u64, String>,
    /// The id of its cluster, if the caller knows that. Voters of two clusters do not talk.
    pub cluster: Option<String>,
    /// The highest version of commands that its state machine applies, from 1.
    pub version: u32,
    /// The `host:port` to listen on.
    pub listen: String,
    /// The `host:port` at which it joins as an observer.
    pub address: String,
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
    /// Fails if `apply` would fail now. The leader does not append such a command.
    fn check(&self, command: &[u8]) -> io::Result<()>;
    /// The version of commands that is in force. Members can change from version 2 on.
    fn version(&self) -> u32;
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
    /// The time since its last heartbeat that counted, or since this leader was elected.
    pub silence: Duration,
    /// Whether nothing listens at its address: the leader's last connection was refused, and no
    /// heartbeat has come since.
    pub is_refused: bool,
}

/// No leader has confirmed it in time. A command may or may not be committed, also later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unconfirmed(pub String);

/// A running voter. Dropping it stops it without handing the leadership over, and without waiting
/// for its host to drop its tasks.
pub struct Quorum {
    id: u64,
    /// Its tasks own it, so its connections end with them.
    voter: Weak<Voter>,
    scope: Owner,
    failure: Failure,
    is_stopping: AtomicBool,
}

impl Quorum {
    /// Recovers its folder and listens. It does not wait for a leader.
    pub async fn start(
        config: Config,
        machine: Box<dyn StateMachine>,
        host: Arc<dyn Host>,
    ) -> io::Result<Self> {
        check(&config).map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;
        let (id, scope, failure) = (config.id, Owner::new(host), Failure::default());
        let started = scope.0.spawn(run::run(config, machine, failure.clone())).await;
        match started.unwrap_or_else(|_| Err(io::Error::other("the quorum panicked at its start")))
        {
            Ok(voter) => {
                let voter = Arc::downgrade(&voter);
                Ok(Self { id, voter, scope, failure, is_stopping: AtomicBool::new(false) })
            }
            Err(error) => {
                scope.0.close();
                scope.0.ended().await;
                Err(error)
            }
        }
    }

    /// Has the leader append a command, at most once. It waits for there to be a leader.
    pub async fn propose(
        &self,
        command: Vec<u8>,
        timeout: Duration,
    ) -> Result<Committed, Unconfirmed> {
        if command.len() > COMMAND_BYTES {
            return Err(Unconfirmed(format!(
                "a command of {} bytes is above the quorum's limit of {COMMAND_BYTES}",
                command.len()
            )));
        }
        match self.ask_leader(Request::Propose, command, timeout).await? {
            (Response::Committed(index), reply) => Ok(Committed { index, reply }),
            _ => Err(Unconfirmed(MISMATCH.into())),
        }
    }

    /// Tells the leader that this voter lives. Nothing is logged. It counts, and succeeds, only if
    /// this voter answers the leader and has what was committed two election timeouts ago.
    pub async fn heartbeat(&self, timeout: Duration) -> Result<(), Unconfirmed> {
        self.ask_leader(Request::Heartbeat, Vec::new(), timeout).await.map(drop)
    }

    /// Asks the leader who the members are.
    pub async fn describe(&self, timeout: Duration) -> Result<Description, Unconfirmed> {
        match self.ask_leader(Request::Describe, Vec::new(), timeout).await?.0 {
            Response::Described(description) => Ok(description),
            _ => Err(Unconfirmed(MISMATCH.into())),
        }
    }

    /// Has the leader change a member. The inner error says why it has refused, and what to do.
    pub async fn change(
        &self,
        id: u64,
        change: Change,
        timeout: Duration,
    ) -> Result<Result<(), String>, Unconfirmed> {
        match self.ask_leader(Request::Change(id, change), Vec::new(), timeout).await?.0 {
            Response::Changed(outcome) => Ok(outcome.map(drop)),
            _ => Err(Unconfirmed(MISMATCH.into())),
        }
    }

    /// The voters by this member's log, each with its `host:port`. None once it has stopped.
    pub fn voters(&self) -> BTreeMap<u64, String> {
        let nodes = self.running().map(|voter| voter.voting_nodes()).unwrap_or_default();
        nodes.into_iter().map(|(id, node)| (id, node.address)).collect()
    }

    /// Stores the id of its cluster, which the caller has learned from the committed commands. An
    /// error of the disk is its [`failure`](Self::failure).
    pub async fn name_cluster(&self, id: &str) {
        let Some(voter) = self.running() else { return };
        let (id, writer) =
            (voter.cluster.0.get_or_init(|| id.into()).clone(), voter.writer.clone());
        drop(voter);
        drop(writer.write(Write::Replace(folder::CLUSTER, id.into())).await);
    }

    /// Asks each other voter for its [`Config::version`], which is `None` if it is silent.
    pub async fn versions(&self) -> Option<Vec<Option<u32>>> {
        let peers = self.running()?.network.peers.all();
        let ask = async move { join_all(peers.values().map(|peer| peer.status())).await };
        Some(self.scope.0.spawn(ask).await.ok()?.into_iter().map(|it| Some(it?.version)).collect())
    }

    /// Its own cluster, and the other one to which a majority of the voters belongs.
    pub fn foreign_majority(&self) -> Option<(String, String)> {
        let voter = self.running()?;
        Some((voter.cluster.0.get()?.clone(), voter.foreign_majority()?))
    }

    /// What it waits for, if it began with an empty or a restored folder and has not caught up.
    pub fn awaited(&self) -> Option<String> {
        let voter = self.running()?;
        let awaited = voter.network.admission.awaited()?;
        Some(lock(&voter.rejection).iter().fold(awaited, |line, why| format!("{line}; {why}")))
    }

    /// The leader, as far as this voter knows.
    pub fn leader(&self) -> Option<u64> {
        self.running()?.leader()
    }

    /// What it has heard of each voter, itself included. `None` unless it leads, and a majority has
    /// confirmed that within the election timeout.
    pub fn heard(&self) -> Option<BTreeMap<u64, Heard>> {
        self.scope.0.enter(|| self.running()?.heard())
    }

    /// Whether so many voters' ports refuse connections that the rest are no majority.
    pub fn is_outnumbered(&self) -> bool {
        self.voter.upgrade().is_some_and(|voter| {
            let ids = voter.voters();
            ids.iter().filter(|id| !voter.is_refused(**id)).count() * 2 <= ids.len()
        })
    }

    /// Why it has stopped for good, such as a disk error.
    pub fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    /// Hands the leadership to another voter if it can, and stops. Then its port and its folder are
    /// free.
    pub async fn shut_down(&self) {
        let scope = &self.scope.0;
        if !self.is_stopping.swap(true, SeqCst) {
            let (voter, owner) = (self.voter.clone(), Owner(scope.clone()));
            scope.spawn(async move {
                if let Some(voter) = voter.upgrade() {
                    election::hand_over(&voter).await;
                }
                drop(owner);
            });
        }
        scope.ended().await;
    }

    fn running(&self) -> Option<Arc<Voter>> {
        let runs = self.failure.get().is_none() && !self.is_stopping.load(SeqCst);
        self.voter.upgrade().filter(|_| runs)
    }

    async fn ask_leader(
        &self,
        request: Request,
        bytes: Vec<u8>,
        timeout: Duration,
    ) -> Result<(Response, Vec<u8>), Unconfirmed> {
        let (voter, timeout) = (self.voter.clone(), timeout.min(LONGEST));
        // If the caller gives up, so does the task.
        let (_waiting, given_up) = oneshot::channel::<()>();
        let task = self.scope.0.spawn(async move {
            let voter = voter.upgrade()?;
            let asking = async { Some(voter.ask_leader(&request, &bytes, timeout).await) };
            race(async { given_up.await.ok().and(None) }, asking).await
        });
        let answer = task.await.ok().flatten().unwrap_or_else(|| Err(STOPPED.into()));
        answer.map_err(|why| Unconfirmed(self.failure().unwrap_or(why)))
    }
}

impl fmt::Debug for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quorum").field("id", &self.id).finish_non_exhaustive()
    }
}

fn check(config: &Config) -> Result<(), String> {
    let Config { voters, election_timeout, .. } = config;
    if voters.is_empty() {
        Err("there are no voters; name one".into())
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
