//! A voter's lifecycle: recovery, background tasks and fatal errors.
//!
//! Startup reads the folder, restores the state machine from its snapshot, and then starts openraft
//! and the background tasks.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::{Limit, Task};
use openraft::SnapshotPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::sync::oneshot;

use crate::admission::Admission;
use crate::config::Config;
use crate::election_backoff::ElectionBackoff;
use crate::encoding::invalid;
use crate::folder::SNAPSHOT;
use crate::log::LogStore;
use crate::machine::{Machine, Raft, StateMachine};
use crate::network::Network;
use crate::peer::Caller;
use crate::peers::Peers;
use crate::runtime::{sleep, spawn};
use crate::scope::{self, Lost, Owner};
use crate::stored::{self, Stored};
use crate::types::Types;
use crate::voter::Voter;
use crate::writer::{self, Failure, Writer};
use crate::{election, joining, marks, members, observers, port};

/// Recovers the folder and starts the voter's tasks. They run until the voter is stopped or fails.
///
/// The future is boxed so that openraft is not compiled again in every crate that awaits it.
pub fn run(
    config: Config,
    machine: Box<dyn StateMachine>,
    failure: Failure,
) -> Task<io::Result<Arc<Voter>>> {
    Box::pin(recover_and_start(config, machine, failure))
}

async fn recover_and_start(
    config: Config,
    machine: Box<dyn StateMachine>,
    failure: Failure,
) -> io::Result<Arc<Voter>> {
    // `writer` queues all later writes to the folder. `memory` has the folder's id, and says
    // whether the folder is known to be empty or restored. `note` is the term and last entry that
    // the previous process left in the machine's memory, and `is_verified` says that the folder has
    // reached them. `failure` receives the first fatal error.
    let (stored, writer) = open(config.clone(), failure.clone()).await?;
    let Stored { log, image, cluster, memory, note, is_verified, accepts_loss, warnings, .. } =
        stored;
    let first_voters = log.voters.clone();
    let path = config.folder.join(SNAPSHOT);
    let machine =
        Machine::new(machine, image, first_voters.clone(), writer.clone(), failure.clone())
            .map_err(|error| invalid(format!("{}: cannot be restored: {error}", path.display())))?;

    // A backoff after each vote lets an election on slow disks finish.
    let log = LogStore::new(log, note, writer, ElectionBackoff::new(config.election_timeout));
    let admission = Arc::new(Admission::new(log, memory, is_verified, accepts_loss));
    admission.has_history.store(stored.has_history, Relaxed);
    // Members normally check on connecting that they have the same initial voters, and that the
    // caller is one of them. `is_dynamic` turns that off, as it must for a member that joins later.
    // `Caller` is what outgoing connections need to know of this member.
    let is_dynamic = (!first_voters.contains(&config.id)).into();
    let was_in_touch = false.into();
    let caller = Caller { config, cluster, admission, first_voters, is_dynamic, was_in_touch };
    let voter = start(caller, machine, warnings).await?;

    // If openraft stops, dropping this second owner of the scope stops all other tasks too.
    let watched = voter.clone();
    let owner = Owner(scope::current(Arc::clone));
    spawn(async move {
        drop(failure.set(fatal(&watched).await));
        drop(owner);
    });
    Ok(voter)
}

/// Starts the task that recovers the folder and then performs all writes to it.
pub async fn open(config: Config, failure: Failure) -> io::Result<(Stored, Writer)> {
    let (sender, opened) = oneshot::channel();
    scope::current(Arc::clone).spawn_blocking(async move {
        let recovered = stored::open(&config);
        // In a simulation, the file operations take their time here.
        writer::settle().await;
        match recovered {
            Ok((folder, recovered)) => {
                let (writer, queue) = Writer::new();
                drop(sender.send(Ok((recovered, writer))));
                queue.write_to(folder, failure).await;
            }
            Err(error) => drop(sender.send(Err(error))),
        }
    })?;
    opened.await.map_err(|_| io::Error::other(Lost))?
}

/// Opens the port, starts openraft, and spawns the member's background tasks.
async fn start(caller: Caller, machine: Machine, warnings: Vec<String>) -> io::Result<Arc<Voter>> {
    let config = caller.config.clone();
    let admission = caller.admission.clone();
    let cluster = caller.cluster.clone();
    let log = admission.log.clone();
    let Config { id, ref listen, election_timeout, .. } = config;

    let listener = scope::current(|scope| scope.host.listen(listen)).map_err(|error| {
        let why = format!("the quorum cannot listen on {listen}: {error}; choose another address");
        io::Error::new(error.kind(), why)
    })?;

    let peers = Arc::new(Peers::new(caller));
    let network = Network {
        peers,
        raft: Arc::default(),
        election_timeout,
        precedence: Arc::default(),
        backoff: log.backoff.clone(),
        admission,
    };
    let settings = Arc::new(settings(election_timeout).validate().map_err(io::Error::other)?);
    let raft = Raft::new(id, settings, network.clone(), log.clone(), machine.clone()).await;
    let raft = raft.map_err(|error| invalid(format!("{}: {error}", config.folder.display())))?;
    let raft = Arc::new(raft);
    network.raft.get_or_init(|| Arc::downgrade(&raft));

    // openraft's metrics list no members until its task has run.
    let wait = raft.wait(None);
    wait.metrics(|metrics| metrics.membership_config.log_id().is_some(), "the members")
        .await
        .map_err(io::Error::other)?;

    let voter = Arc::new(Voter {
        id,
        machine,
        cluster,
        writer: log.writer.clone(),
        metrics: raft.metrics(),
        raft,
        network,
        sessions: Mutex::default(),
        has_followed: false.into(),
        rejection: Mutex::default(),
        predecessor: Mutex::default(),
        warnings,
        recovering: tokio::sync::Mutex::default(),
    });

    // These keep the peers in line with the membership, and join as an observer if necessary.
    spawn(members::follow(voter.clone()));
    spawn(joining::stay_joined(voter.clone()));

    // These catch up after the folder may have lost votes or entries, and store what the members
    // report of their progress, which later reveals such a loss.
    spawn(joining::catch_up(voter.clone()));
    spawn(joining::drop_lost_bounds(voter.clone()));
    spawn(observers::listen(voter.clone()));
    spawn(marks::keep(voter.clone()));

    // These serve requests, replace a dead or unreachable leader early, and limit the log's size.
    spawn(port::listen(listener, voter.clone(), config.tls.clone()));
    spawn(election::stand_early(voter.clone()));
    spawn(election::resign_if_unreachable(voter.clone()));
    spawn(bound_log(voter.clone(), log));
    Ok(voter)
}

fn settings(election_timeout: Duration) -> openraft::Config {
    let tenths = |count| election_timeout.as_millis() as u64 * count / 10;
    openraft::Config {
        heartbeat_interval: tenths(2),
        // Before an election, a follower waits for the leader's lease to expire (max), and then for
        // a random time between min and max. The total is 1.4 to 1.8 times `election_timeout`.
        // The lease must outlast two round trips, because it counts from the sending of a
        // heartbeat.
        election_timeout_min: tenths(5),
        election_timeout_max: tenths(9),
        // `joining::catch_up` enables elections once this member has caught up.
        enable_elect: false,
        enable_pre_vote: Some(true),
        // A restarted leader must be elected again, because it has forgotten its commit index.
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(Limit::SnapshotEntries.value() as u64),
        max_in_snapshot_log_to_keep: Limit::SnapshotEntries.value() as u64 / 10,
        ..openraft::Config::default()
    }
}

/// Limits the log's size in bytes. openraft's own snapshot policy counts only entries.
async fn bound_log(voter: Arc<Voter>, log: LogStore) -> Result<(), Fatal<Types>> {
    loop {
        sleep(Duration::from_millis(250)).await;
        if Limit::QuorumLogBytes.is_exceeded_by(log.size()) {
            let metrics = voter.metrics.borrow_watched().clone();

            // Drop the entries that the last snapshot covers. If those are gone already, take a new
            // snapshot, so that the next round can drop more.
            if let Some(snapshot) = metrics.snapshot.filter(|&last| Some(last) > metrics.purged) {
                voter.raft.trigger().purge_log(snapshot.index).await?;
            } else if metrics.last_applied > metrics.snapshot {
                voter.raft.trigger().snapshot().await?;
            }
        } else {
            log.grown.notified().await;
        }
    }
}

/// Waits until openraft stops, and returns the reason.
async fn fatal(voter: &Voter) -> String {
    // openraft closes its metrics channels when it stops. Watch the server metrics, because the
    // full metrics would wake this task for every message.
    let mut server_metrics = voter.raft.server_metrics();
    while server_metrics.changed().await.is_ok() {}
    let fatal = voter.metrics.borrow_watched().running_state.clone().err();
    format!("the quorum has stopped: {}", fatal.unwrap_or(Fatal::Panicked))
}
