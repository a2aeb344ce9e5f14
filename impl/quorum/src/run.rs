//! The life of a voter's thread: recovery, its tasks, and its end.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use openraft::SnapshotPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, oneshot};
use tokio::task;

use crate::folder::{Folder, SNAPSHOT};
use crate::log::{Log, LogStore};
use crate::machine::{Image, Machine};
use crate::network::Network;
use crate::peer::Peer;
use crate::types::{Raft, Types, invalid};
use crate::voter::Voter;
use crate::wire::{self, Hello};
use crate::writer::{Failure, Writer, WriterThread};
use crate::{Config, StateMachine, election, port};

/// A snapshot is taken after this many entries.
const SNAPSHOT_ENTRIES: u64 = 2000;
/// This many entries stay after a snapshot, for a follower that is only a little behind.
const KEPT_ENTRIES: u64 = 200;
/// A log of more bytes is replaced by a snapshot, however few its entries.
const LOG_BYTES: usize = 32 << 20;

pub type Started = mpsc::Sender<io::Result<(Arc<Voter>, Handle)>>;

/// Runs until it fails or is stopped. A message on `stop` has it hand the leadership over first.
pub fn run(
    config: &Config,
    machine: Box<dyn StateMachine>,
    failure: &Failure,
    started: &Started,
    stop: oneshot::Receiver<()>,
) -> io::Result<()> {
    let (log, machine, _writer) = recover(config, machine, failure)?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let voter = start(config, log, machine).await?;
        let _ = started.send(Ok((voter.clone(), Handle::current())));
        tokio::select! {
            why = fatal(&voter) => drop(failure.set(why)),
            stop = stop => if stop.is_ok() {
                election::hand_over(&voter).await;
            },
        }
        Ok(())
    });
    // This drops every task and socket. It does not wait for a name that is being resolved.
    runtime.shutdown_background();
    result
}

fn recover(
    config: &Config,
    machine: Box<dyn StateMachine>,
    failure: &Failure,
) -> io::Result<(LogStore, Machine, WriterThread)> {
    let ids: BTreeSet<u64> = config.voters.keys().copied().collect();
    let folder = Folder::open(&config.folder)?;
    let image = Image::recover(&folder)?;
    let log = Log::recover(&folder, config.id, &ids, image.as_ref().map(|image| image.last))?;
    let path = folder.path().join(SNAPSHOT);
    let (writer, thread) = Writer::start(folder, failure.clone())?;
    let machine = Machine::new(machine, image, ids, writer.clone(), failure.clone())
        .map_err(|error| invalid(format!("{}: cannot be restored: {error}", path.display())))?;
    Ok((LogStore::new(log, writer), machine, thread))
}

async fn start(config: &Config, log: LogStore, machine: Machine) -> io::Result<Arc<Voter>> {
    let &Config { id, ref listen, election_timeout, .. } = config;
    let listener = TcpListener::bind(listen).await.map_err(|error| {
        let why = format!("the quorum cannot listen on {listen}: {error}; choose another address");
        io::Error::new(error.kind(), why)
    })?;
    let ids: BTreeSet<u64> = config.voters.keys().copied().collect();
    let peers = config.voters.iter().filter(|&(&to, _)| to != id).map(|(&to, address)| {
        let hello = Hello { version: wire::VERSION, from: id, to, voters: ids.clone() };
        (to, Arc::new(Peer::new(address.clone(), hello, config.tls.clone(), election_timeout)))
    });
    let network = Network { peers: peers.collect(), election_timeout, precedence: Arc::default() };
    let settings = Arc::new(settings(election_timeout).validate().map_err(io::Error::other)?);
    let raft = Raft::new(id, settings, network.clone(), log.clone(), machine).await;
    let raft = raft.map_err(|error| invalid(format!("{}: {error}", config.folder.display())))?;
    let (metrics, heartbeats) = (raft.metrics(), Mutex::default());
    let voter = Arc::new(Voter { id, ids, raft, metrics, network, heartbeats });
    let refusal = Arc::new(Notify::new());
    for peer in voter.network.peers.values() {
        task::spawn(peer.clone().watch(refusal.clone()));
    }
    task::spawn(port::listen(listener, voter.clone(), config.tls.clone()));
    task::spawn(election::stand_early(voter.clone(), refusal));
    task::spawn(bound_log(voter.clone(), log));
    Ok(voter)
}

fn settings(election_timeout: Duration) -> openraft::Config {
    let tenths = |count| election_timeout.as_millis() as u64 * count / 10;
    openraft::Config {
        heartbeat_interval: tenths(2),
        // A follower waits out the leader's lease, which is the maximum, and then a time between
        // these two: 1 to 1.4 election timeouts in all.
        election_timeout_min: tenths(3),
        election_timeout_max: tenths(7),
        enable_pre_vote: Some(true),
        // A restarted leader does not know what it has committed.
        enable_leader_restore: Some(false),
        // A voter may come back with an empty folder.
        allow_log_reversion: Some(true),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_ENTRIES),
        max_in_snapshot_log_to_keep: KEPT_ENTRIES,
        ..openraft::Config::default()
    }
}

/// openraft's own policy counts entries only.
async fn bound_log(voter: Arc<Voter>, log: LogStore) -> Result<(), Fatal<Types>> {
    loop {
        tokio::time::sleep(Duration::from_millis(250)).await;
        if log.size() > LOG_BYTES {
            let metrics = voter.metrics.borrow_watched().clone();
            if let Some(snapshot) = metrics.snapshot.filter(|&last| Some(last) > metrics.purged) {
                voter.raft.trigger().purge_log(snapshot.index).await?;
            } else if metrics.last_applied > metrics.snapshot {
                voter.raft.trigger().snapshot().await?;
            }
        }
    }
}

/// Waits until openraft stops, and says why.
async fn fatal(voter: &Voter) -> String {
    let mut metrics = voter.metrics.clone();
    while metrics.borrow_watched().running_state.is_ok() && metrics.changed().await.is_ok() {}
    let fatal = metrics.borrow_watched().running_state.clone().err();
    format!("the quorum has stopped: {}", fatal.unwrap_or(Fatal::Panicked))
}
