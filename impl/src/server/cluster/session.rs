//! A broker's session with the quorum, from registration to shutdown (rules BR1 to BR5).
//!
//! Every broker proposes commands to the quorum, whose leader is the *active controller*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::json;
use tokio::sync::mpsc::UnboundedReceiver;

use super::offsets_topic;
use crate::process_log::PartitionId;
use crate::replica::io::{AlterPartitionResponse, BrokerState};
use crate::server::error::ServerError;
use crate::server::metadata::{Command, CommandV2, CommandV6, Metadata, Refusal, Reply, Versioned};
use crate::server::replication::worker::Proposals;
use crate::server::shared::{Mail, Shared};
use crate::types::{BrokerEpoch, BrokerId, ErrorCode};

/// The interval between session checks.
pub const TICK: Duration = Duration::from_millis(20);

pub const NO_MAJORITY: &str = "waiting for a majority of controller.quorum.voters to run";

/// Fails if this broker has failed, or if most voters belong to another cluster.
pub fn check_quorum(shared: &Shared) -> Result<(), ServerError> {
    if let Some(failure) = shared.failure() {
        return Err(failure);
    }
    match shared.quorum.foreign_majority() {
        Some((ours, theirs)) => Err(foreign_cluster(&ours, &theirs)),
        None => Ok(()),
    }
}

/// How to return to a cluster whose voters have lost their disks, and have founded another.
pub const WAY_BACK: &str = "stop the voters, move their folders away, start them again while a \
                            broker of that cluster runs, and run `klog quorum recover`";

/// The error for a broker whose own cluster id differs from that of the voters.
pub fn foreign_cluster(ours: &str, theirs: &str) -> ServerError {
    ServerError::Refused(format!(
        "this broker's folders belong to cluster {ours:?}, and the voters to {theirs:?}; check \
         log.dirs, metadata.log.dir and controller.quorum.voters. If the voters have lost their \
         disks, keep this broker's folders; to go on with its cluster, {WAY_BACK}"
    ))
}

/// Registers this broker (rules BR1 and BR2).
///
/// The previous incarnation is fenced at once. It must be dead, because this process holds the lock
/// on the data folders.
///
/// `not_intact` lists the partitions that may have lost records even if `clean_shutdown` is set.
/// Metadata version 1 has no such list, so any such partition makes the whole shutdown unclean.
pub async fn register(
    shared: &Shared,
    clean_shutdown: Option<BrokerEpoch>,
    not_intact: BTreeSet<PartitionId>,
) -> Result<BrokerEpoch, ServerError> {
    let mut listeners = BTreeMap::new();
    for listener in &shared.settings.listeners {
        listeners.insert(listener.name.clone(), listener.advertised.clone());
    }
    let broker = shared.settings.node_id;
    // This number lets the metadata tell a retry of this process from the registration of another.
    let incarnation = u64::from_be_bytes(random(shared)?);

    loop {
        // A registration is refused if another has been committed meanwhile, and is then tried
        // again.
        let old = shared.metadata().brokers().get(&broker).copied();
        if let Some(old) = old.filter(|old| old.state != BrokerState::Fenced) {
            insist(shared, &Command::Fence { broker, epoch: old.epoch }).await?.ok();
        }

        let listeners = listeners.clone();
        let outcome = if shared.metadata().version() >= 2 {
            let register = CommandV2::Register {
                broker,
                incarnation,
                listeners,
                clean_shutdown,
                not_intact: not_intact.clone(),
                // If this process dies and the command is committed late, this keeps it from
                // replacing a successor's registration.
                replaces: old.map(|old| old.epoch),
            };
            insist(shared, &register).await?
        } else {
            let clean_shutdown = if not_intact.is_empty() { clean_shutdown } else { None };
            let register = Command::Register { broker, incarnation, listeners, clean_shutdown };
            insist(shared, &register).await?
        };
        if let Ok(Reply::Registered(epoch)) = outcome {
            return Ok(epoch);
        }
    }
}

/// Proposes a command, and retries after each timeout until the outcome is known. The outer error
/// is fatal to the broker, and the inner one is the quorum's refusal of the command.
pub async fn insist(
    shared: &Shared,
    command: &impl Versioned,
) -> Result<Result<Reply, Refusal>, ServerError> {
    let mut has_warned = false;
    loop {
        let message = match shared.propose(command).await {
            Err(Refusal { error: ErrorCode::RequestTimedOut, message }) => message,
            outcome => return Ok(outcome),
        };
        check_quorum(shared)?;

        if !has_warned {
            // The message may end with the cause of the timeout.
            let why = match message.split_once("; ") {
                Some((_, detail)) => detail,
                None => "no leader has been elected",
            };
            shared.warn("no-quorum", json!({}), &format!("{NO_MAJORITY}: {why}"));
            has_warned = true;
        }
        shared.host.sleep(TICK).await;
    }
}

/// A heartbeat that the quorum has acknowledged.
#[derive(Clone, Copy)]
struct Heartbeat {
    acknowledged_at: Duration,
    /// The quorum's leader just before the heartbeat was sent.
    leader: Option<u64>,
}

/// Sends heartbeats, and asks to be unfenced whenever this broker is fenced against its will
/// (rule BR4). A broker that steps aside does neither.
pub async fn send_heartbeats(shared: Arc<Shared>, epoch: BrokerEpoch) -> Result<(), ServerError> {
    let broker = shared.settings.node_id;
    let interval = shared.settings.heartbeat_interval;
    let age = |heartbeat: Heartbeat| shared.host.now().saturating_sub(heartbeat.acknowledged_at);
    let mut last_heartbeat: Option<Heartbeat> = None;
    let mut has_warned = false;

    loop {
        let metadata = shared.metadata();
        check_registered(&metadata, broker, epoch)?;

        // `metadata.is` tests the state of a broker's registration, and is false for another epoch.
        let is_fenced = metadata.is(broker, epoch, |state| state == BrokerState::Fenced);
        let leader = shared.quorum.leader();
        let is_new_leader = last_heartbeat.is_none_or(|last| last.leader != leader);
        // Do not wait for the interval if this broker is fenced, or the quorum has a new leader.
        let is_due =
            is_fenced || last_heartbeat.is_none_or(|last| age(last) >= interval) || is_new_leader;
        let sends = is_due && shared.health.may_send_heartbeats();
        let sent = if sends { Some(shared.quorum.heartbeat(interval).await) } else { None };

        if sent == Some(Ok(())) {
            // Log it if this broker has become the quorum's leader. The leader is read again,
            // because the heartbeat may have waited for an election, and have gone to a successor.
            let leads = leader == Some(broker.0 as u64) && shared.quorum.leader() == leader;
            if leads && is_new_leader {
                shared.info("active-controller", json!({}), "is the active controller");
            }
            last_heartbeat = Some(Heartbeat { acknowledged_at: shared.host.now(), leader });
            // The heartbeat has renewed the session, so the broker will not be fenced again at
            // once. A broker that is shutting down stays fenced.
            if is_fenced && !shared.is_leaving.load(Ordering::SeqCst) {
                shared.propose(&Command::Unfence { broker, epoch }).await.ok();
            }
        }

        // Warn once for each loss of contact.
        let has_lost_contact =
            last_heartbeat.is_some_and(|last| age(last) > shared.settings.session_timeout);
        if !has_lost_contact {
            has_warned = false;
        } else if !has_warned && let Some(Err(why)) = sent {
            let message = "has lost contact with the quorum, so it gets no metadata updates";
            shared.warn("no-quorum", json!({}), &format!("{message}: {why}"));
            has_warned = true;
        }

        if !shared.runs_after(TICK.min(interval)).await {
            return Ok(());
        }
    }
}

/// Fails if the registration with this broker epoch has been replaced or removed.
fn check_registered(
    metadata: &Metadata,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Result<(), ServerError> {
    // The broker may be in any state.
    if metadata.is(broker, epoch, |_| true) {
        return Ok(());
    }
    let why = if metadata.brokers().contains_key(&broker) {
        "another process has registered with this node.id; give each its own"
    } else {
        "this broker has been unregistered; start it again to rejoin"
    };
    Err(ServerError::Refused(why.to_owned()))
}

/// Waits until this broker is unfenced, and then briefly until it leads where it was elected.
pub async fn await_active(shared: &Shared, epoch: BrokerEpoch) -> Result<(), ServerError> {
    let broker = shared.settings.node_id;
    let is_active =
        |metadata: &Metadata| metadata.is(broker, epoch, |state| state == BrokerState::Active);
    while !shared.await_metadata(TICK, is_active).await {
        if let Some(failure) = shared.failure() {
            return Err(failure);
        }
    }

    // A client that connects at once should find the broker leading. An elected broker leads only
    // after the controller has recorded where its epoch starts (rule EP1), and `awaits_start` is
    // true until then.
    let has_started_leading = |metadata: &Metadata| {
        let mut partitions = metadata.topics().flat_map(|topic| &topic.partitions);
        !partitions.any(|controller| {
            controller.partition().leader == Some(broker) && controller.awaits_start()
        })
    };
    shared.await_metadata(shared.settings.election_timeout, has_started_leading).await;
    Ok(())
}

/// Starts the tasks that expire sessions, fit the defaults to the cluster and rebalance leaders
/// while this broker leads the quorum.
pub fn start_leaders_duties(shared: &Arc<Shared>) -> Result<(), ServerError> {
    shared.spawn("sessions", expire_sessions(shared.clone()))?;
    shared.spawn("defaults", fit_defaults(shared.clone()))?;
    if shared.settings.rebalances {
        shared.spawn("leaders", rebalance(shared.clone()))?;
    }
    Ok(())
}

async fn expire_sessions(shared: Arc<Shared>) -> Result<(), ServerError> {
    while shared.runs_after(TICK).await {
        fence_silent(&shared).await;
    }
    Ok(())
}

/// On the quorum's leader, fences a broker whose session has expired (rule BR3). A broker whose
/// port refuses connections has exited, and is fenced at once. Fencing a live broker loses no
/// record.
async fn fence_silent(shared: &Shared) {
    // Only the leader knows when it last heard from each member.
    let Some(heard) = shared.quorum.heard() else { return };
    for &broker in shared.metadata().brokers().keys() {
        let why = match heard.get(&(broker.0 as u64)) {
            Some(contact) if contact.silence > shared.settings.session_timeout => {
                "its session has expired"
            }
            Some(contact) if contact.is_refused => "its port refuses connections",
            Some(_) => continue,
            None => "the quorum sends it no metadata",
        };
        let Some(registration) = shared.metadata().brokers().get(&broker).copied() else {
            continue;
        };
        if registration.state == BrokerState::Fenced {
            continue;
        }

        if shared.propose(&Command::Fence { broker, epoch: registration.epoch }).await.is_ok() {
            let message = format!("has fenced broker {broker}: {why}");
            shared.warn("broker-fenced", json!({"fenced": broker}), &message);
        }
        // Fence one broker per call, because the others may have sent heartbeats during the
        // proposal.
        return;
    }
}

/// On the quorum's leader, changes a partition's default min ISR once a reassignment has taken it
/// from one replica to several, or back. Also replicates the groups' offsets in a grown cluster.
async fn fit_defaults(shared: Arc<Shared>) -> Result<(), ServerError> {
    let mut checked_index = 0;
    while shared.runs_after(TICK * 5).await {
        let metadata = shared.metadata();
        let is_active_controller = shared.quorum.heard().is_some();
        if !is_active_controller || metadata.index == checked_index {
            continue;
        }

        if metadata.has_unfitting_min_isr() {
            shared.propose(&CommandV6::FitMinIsr).await.ok();
        } else if offsets_topic::replicate(&shared, &metadata).await {
            checked_index = metadata.index;
        }
    }
    Ok(())
}

async fn rebalance(shared: Arc<Shared>) -> Result<(), ServerError> {
    let mut due = shared.host.now() + shared.settings.rebalance_interval;
    while shared.runs_after(TICK * 5).await {
        if shared.host.now() >= due {
            restore_preferred_leaders(&shared).await;
            due = shared.host.now() + shared.settings.rebalance_interval;
        }
    }
    Ok(())
}

/// On the quorum's leader, elects the preferred leaders. The controller checks each move again.
async fn restore_preferred_leaders(shared: &Shared) {
    let metadata = shared.metadata();
    let is_active_controller = shared.quorum.heard().is_some();
    if !is_active_controller {
        return;
    }

    let mut moves = Vec::new();
    for (id, controller) in metadata.controllers() {
        let partition = controller.partition();
        let preferred = partition.replicas[0];
        if partition.leader != Some(preferred) && partition.isr.contains(&preferred) {
            moves.push((id, preferred));
        }
    }
    shared.move_leaders(moves).await.ok();
}

/// Sends the shards' ISR proposals, batching all queued ones into one command (rules P1 and R4).
pub async fn propose(
    shared: Arc<Shared>,
    mut proposed: UnboundedReceiver<Proposals>,
) -> Result<(), ServerError> {
    let mut rounds = Vec::new();
    while proposed.recv_many(&mut rounds, usize::MAX).await > 0 {
        // Each proposal is paired with the shard that gets its response.
        let mut all = Vec::new();
        for Proposals { shard, proposals } in rounds.drain(..) {
            all.extend(proposals.into_iter().map(|proposal| (shard, proposal)));
        }

        let requests = all
            .iter()
            .map(|(_, proposal)| (proposal.partition, proposal.request.clone()))
            .collect();
        let answers = match shared.propose(&Command::AlterPartitions(requests)).await {
            Ok(Reply::Altered(answers)) => answers,
            _ => vec![AlterPartitionResponse::Lost; all.len()],
        };

        for ((shard, proposal), answer) in all.into_iter().zip(answers) {
            shared.send(shard, Mail::Altered(proposal, answer));
        }
    }
    Ok(())
}

/// Requests a controlled shutdown (rule BR5). Returns whether the quorum has confirmed it.
pub async fn resign(shared: &Shared, epoch: BrokerEpoch) -> bool {
    let broker = shared.settings.node_id;
    let election_timeout = shared.settings.election_timeout;
    let deadline = shared.host.now() + (election_timeout * 10).max(Duration::from_secs(4));

    let shut_down = Command::ShutDown { broker, epoch };
    while shared.propose_within(&shut_down, election_timeout * 2).await.is_err() {
        // Give up at once if half or more of the voters refuse connections, because no majority can
        // confirm anything then.
        if shared.quorum.is_outnumbered() || shared.host.now() > deadline {
            return false;
        }
        shared.host.sleep(TICK).await;
    }

    // The confirmation counts only if this incarnation is still the registered one.
    shared.metadata().is(broker, epoch, |_| true)
}

/// Fences this broker, then stays in the quorum briefly, so that other brokers that are shutting
/// down still have a majority.
pub async fn leave(shared: &Shared, epoch: BrokerEpoch) {
    let broker = shared.settings.node_id;
    let timeout = shared.settings.election_timeout;
    shared.propose_within(&Command::Fence { broker, epoch }, timeout).await.ok();

    let are_all_fenced = |metadata: &Metadata| {
        metadata.brokers().values().all(|broker| broker.state == BrokerState::Fenced)
    };
    shared.await_metadata(timeout, are_all_fenced).await;
}

pub fn random<const N: usize>(shared: &Shared) -> Result<[u8; N], ServerError> {
    let mut bytes = [0; N];
    shared
        .host
        .random(&mut bytes)
        .map_err(|error| ServerError::Exhausted(format!("cannot get random bytes: {error}")))?;
    Ok(bytes)
}
