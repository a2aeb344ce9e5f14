//! The handle through which a broker uses its member of the quorum.
//!
//! The member runs in tasks of its own. Most methods start such a task or read the member's state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use futures_util::future::join_all;
use klog_host::{Host, Pulse, Task, race};
use tokio::sync::oneshot;

use crate::config::{Config, LONGEST, check};
use crate::lock::lock;
use crate::machine::StateMachine;
use crate::messages::{Change, Description, Request, Response, STOPPED};
use crate::scope::Owner;
use crate::sessions::Heard;
use crate::voter::Voter;
use crate::writer::{Failure, Write};
use crate::{election, folder, leader_client, marks, run};

/// The maximum size of a command.
const COMMAND_BYTES: usize = 32 << 20;
const MISMATCH: &str = "the quorum's leader answered another request";

/// A command that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The command's index in the log.
    pub index: u64,
    /// The reply from the leader's state machine.
    pub reply: Vec<u8>,
}

/// No leader confirmed the request in time. If the request proposed a command, that command may
/// already be committed, or may still be committed later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unconfirmed(pub String);

/// The leader's response with its payload, or the reason why none arrived.
type LeaderResponse = Result<(Response, Vec<u8>), String>;

/// A running voter. Dropping it stops the voter without transferring leadership, and without
/// waiting for its tasks to finish.
pub struct Quorum {
    id: u64,
    /// A weak reference, so that the voter and its connections are dropped when its tasks finish.
    voter: Weak<Voter>,
    scope: Owner,
    failure: Failure,
    is_stopping: AtomicBool,
    pulse: Arc<Pulse>,
}

impl Quorum {
    /// Recovers the folder and starts listening. Does not wait for a leader.
    pub async fn start(
        config: Config,
        machine: Box<dyn StateMachine>,
        host: Arc<dyn Host>,
    ) -> io::Result<Self> {
        check(&config).map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;

        let id = config.id;
        let scope = Owner::new(host);
        let failure = Failure::default();
        let started = scope.0.spawn(run::run(config, machine, failure.clone())).await;
        match started.unwrap_or_else(|_| Err(io::Error::other("the quorum panicked at startup"))) {
            Ok(voter) => {
                let pulse = voter.writer.pulse.clone();
                let voter = Arc::downgrade(&voter);
                Ok(Self { id, voter, scope, failure, is_stopping: AtomicBool::new(false), pulse })
            }
            Err(error) => {
                scope.0.close();
                scope.0.ended().await;
                Err(error)
            }
        }
    }

    /// Waits for a leader and asks it to append a command. The command is appended at most once.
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

    /// Sends the leader a heartbeat, which is not written to the log. The leader rejects the
    /// heartbeat if this member does not respond to replication, or does not keep up with the log.
    /// None is sent while the caller has yet to act on [a restore](Self::was_restored).
    pub async fn heartbeat(&self, timeout: Duration) -> Result<(), Unconfirmed> {
        if self.running().is_some() && self.was_restored() {
            return Err(Unconfirmed("this broker's folder has gone back".into()));
        }
        self.ask_leader(Request::Heartbeat, Vec::new(), timeout).await.map(drop)
    }

    /// Asks the leader who the members are.
    pub async fn describe(&self, timeout: Duration) -> Result<Description, Unconfirmed> {
        match self.ask_leader(Request::Describe, Vec::new(), timeout).await? {
            (Response::Described(description), _) => Ok(description),
            _ => Err(Unconfirmed(MISMATCH.into())),
        }
    }

    /// Asks the leader for a membership change. The inner error is the leader's reason for
    /// rejecting it, with a remedy.
    pub async fn change(
        &self,
        id: u64,
        change: Change,
        timeout: Duration,
    ) -> Result<Result<(), String>, Unconfirmed> {
        match self.ask_leader(Request::Change(id, change), Vec::new(), timeout).await? {
            (Response::Changed(outcome), _) => Ok(outcome.map(drop)),
            _ => Err(Unconfirmed(MISMATCH.into())),
        }
    }

    /// Returns the voters in this member's log, each with its `host:port`. The map is empty once
    /// the member has stopped.
    pub fn voters(&self) -> BTreeMap<u64, String> {
        let nodes = self.running().map_or_default(|voter| voter.voting_nodes());
        nodes.into_iter().map(|(id, node)| (id, node.address)).collect()
    }

    /// Stores the cluster id, which the caller learns from the committed commands, and begins to
    /// keep [`Config::bookmark`]. A disk error is reported through [`failure`](Self::failure).
    pub async fn name_cluster(&self, id: &str) {
        let Some(voter) = self.running() else { return };
        let id = voter.cluster.0.get_or_init(|| id.into()).clone();
        let writer = voter.writer.clone();
        if let Some(path) = voter.network.peers.caller.config.bookmark.clone() {
            drop(self.scope.0.spawn_blocking(marks::keep_bookmark(voter.clone(), path)));
        }
        drop(voter);
        drop(writer.write(Write::Replace(folder::CLUSTER, id.into())).await);
    }

    /// Asks every other member for its [`Config::version`]. A member that does not respond yields
    /// `None`.
    pub async fn versions(&self) -> Option<Vec<Option<u32>>> {
        let peers = self.running()?.network.peers.all();
        let ask = async move { join_all(peers.values().map(|peer| peer.status())).await };
        let statuses = self.scope.0.spawn(ask).await.ok()?;
        Some(statuses.into_iter().map(|status| Some(status?.version)).collect())
    }

    /// If a majority of the voters belongs to another cluster, returns this member's cluster id and
    /// theirs.
    pub fn foreign_majority(&self) -> Option<(String, String)> {
        let voter = self.running()?;
        let own = voter.cluster.0.get()?.clone();
        let theirs = voter.foreign_majority()?;
        Some((own, theirs))
    }

    /// Returns the id and the cluster of a running broker that has called since the last time, and
    /// whose cluster had a member at this one's address.
    pub fn take_predecessor(&self) -> Option<(u64, String)> {
        lock(&self.running()?.predecessor).take()
    }

    /// Whether this member has caught up with whatever its folder may have forgotten.
    pub fn is_admitted(&self) -> bool {
        self.running().is_none_or(|voter| voter.network.admission.is_admitted())
    }

    /// Describes what this member is waiting for, if that is more than a majority. That is so until
    /// it has caught up after an empty or restored folder, or after a reboot if it is strict.
    pub fn awaited(&self) -> Option<String> {
        let voter = self.running()?;
        if voter.network.admission.is_unverified() && !voter.is_strict() {
            return None;
        }
        let awaited = voter.network.admission.awaited()?;
        match &*lock(&voter.rejection) {
            Some(why) => Some(format!("{awaited}; {why}")),
            None => Some(awaited),
        }
    }

    /// Returns the leader's reason for not letting this member join, while no leader is in touch.
    pub fn rejection(&self) -> Option<String> {
        lock(&self.running()?.rejection).clone()
    }

    /// Returns one line for each file that was damaged at startup, with what was done about it.
    pub fn damage(&self) -> Vec<String> {
        self.running().map_or_default(|voter| voter.warnings.clone())
    }

    /// Whether this member's folder has turned out to be a copy, or to have been rolled back. Other
    /// members can reveal that at any time, as after the restore of a virtual machine. The answer
    /// survives restarts until [`forget_restore`](Self::forget_restore) is called.
    pub fn was_restored(&self) -> bool {
        self.voter.upgrade().is_none_or(|voter| voter.network.admission.memory.was_restored())
    }

    /// Durably records that the caller has acted on [`was_restored`](Self::was_restored). A disk
    /// error is reported through [`failure`](Self::failure).
    pub async fn forget_restore(&self) {
        let Some(voter) = self.running() else { return };
        if !self.was_restored() {
            return;
        }

        // Only the member's own tasks write this file, so that the writes stay in order.
        let task = self.scope.0.spawn(async move {
            let memory = &voter.network.admission.memory;
            memory.forget_restore();
            voter.writer.write(Write::Replace(folder::IDS, memory.to_bytes())).await
        });
        drop(task.await);
    }

    /// Returns the leader, as far as this voter knows.
    pub fn leader(&self) -> Option<u64> {
        self.running()?.leader()
    }

    /// Returns the liveness of every member, including this one. Returns `None` unless a majority
    /// has confirmed this voter as leader within the election timeout.
    pub fn heard(&self) -> Option<BTreeMap<u64, Heard>> {
        self.scope.0.enter(|| self.running()?.heard())
    }

    /// Whether half or more of the voters refuse connections, so that no majority can be reached.
    pub fn is_outnumbered(&self) -> bool {
        self.voter.upgrade().is_some_and(|voter| {
            let ids = voter.voters();
            let not_refusing = ids.iter().filter(|&&id| !voter.is_refused(id)).count();
            not_refusing * 2 <= ids.len()
        })
    }

    /// Returns the fatal error that stopped this voter, such as a disk error.
    pub fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    /// Returns the pulse of the task that writes to this member's folder.
    pub fn pulse(&self) -> Arc<Pulse> {
        self.pulse.clone()
    }

    /// If this voter leads, tries to transfer leadership to one of these members. That needs no
    /// write of its own, provided that the voters among them are a majority.
    pub async fn hand_over(&self, successors: BTreeSet<u64>) {
        let Some(voter) = self.running() else { return };
        let voters = voter.voters();
        if voters.intersection(&successors).count() * 2 <= voters.len() {
            return;
        }

        let transfer = self.scope.0.spawn(async move {
            election::hand_over_among(&voter, |id| successors.contains(&id)).await;
        });
        drop(transfer.await);
    }

    /// Transfers leadership if possible, and stops. The port and the folder are free on return.
    pub async fn shut_down(&self) {
        let scope = &self.scope.0;
        if !self.is_stopping.swap(true, SeqCst) {
            let voter = self.voter.clone();
            // Dropping this second owner closes the scope, which stops all tasks.
            let owner = Owner(scope.clone());
            scope.spawn(async move {
                if let Some(voter) = voter.upgrade() {
                    election::hand_over(&voter).await;
                    drop(marks::store(&voter, &mut Vec::new()).await);
                }
                drop(owner);
            });
        }
        scope.ended().await;
    }

    /// Returns the voter, unless it has failed or is stopping.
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
        // Dropping the caller's future cancels the task.
        let (_waiting, given_up) = oneshot::channel::<()>();
        let task = self.scope.0.spawn(self.asking(request, bytes, timeout, given_up));
        let answer = task.await.ok().flatten().unwrap_or_else(|| Err(STOPPED.into()));
        answer.map_err(|why| Unconfirmed(self.failure().unwrap_or(why)))
    }

    /// Returns the task that sends a request. Boxing it saves compile time in other crates.
    fn asking(
        &self,
        request: Request,
        bytes: Vec<u8>,
        timeout: Duration,
        given_up: oneshot::Receiver<()>,
    ) -> Task<Option<LeaderResponse>> {
        let voter = self.voter.clone();
        let timeout = timeout.min(LONGEST);
        Box::pin(async move {
            let voter = voter.upgrade()?;
            let asking =
                async { Some(leader_client::ask_leader(&voter, &request, &bytes, timeout).await) };
            let cancelled = async {
                given_up.await.ok();
                None
            };
            race(cancelled, asking).await
        })
    }
}

impl fmt::Debug for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quorum").field("id", &self.id).finish_non_exhaustive()
    }
}
