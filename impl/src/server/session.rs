//! A broker's session with the quorum, from registration to shutdown (rules BR1 to BR5).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::json;
use tokio::sync::mpsc::UnboundedReceiver;

use super::error::ServerError;
use super::metadata::{Command, CommandV2, Metadata, Refusal, Reply, Versioned};
use super::shared::{Mail, Shared};
use super::worker::Proposals;
use crate::replica::io::{AlterPartitionResponse, BrokerState};
use crate::types::{BrokerEpoch, ErrorCode};
use crate::witness::PartitionId;

/// The interval between session checks.
pub const TICK: Duration = Duration::from_millis(20);

pub const NO_MAJORITY: &str = "waiting for a majority of controller.quorum.voters to run";

/// Fails if this broker has failed, or if most voters belong to another cluster.
pub fn check_quorum(shared: &Shared) -> Result<(), ServerError> {
    shared.failure().or_else(|| shared.quorum.foreign_majority().map(foreign)).map_or(Ok(()), Err)
}

pub fn foreign((own, theirs): (String, String)) -> ServerError {
    ServerError::Refused(format!(
        "this broker's folders belong to cluster {own:?}, and the voters to {theirs:?}; change \
         log.dirs and metadata.log.dir, or controller.quorum.voters"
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
    let listeners =
        shared.settings.listeners.iter().map(|it| (it.name.clone(), it.advertised.clone()));
    let listeners: BTreeMap<_, _> = listeners.collect();
    let broker = shared.settings.node_id;
    let incarnation = u64::from_be_bytes(random(shared)?);
    loop {
        let old = shared.metadata().brokers().get(&broker).copied();
        if let Some(old) = old.filter(|old| old.state != BrokerState::Fenced) {
            insist(shared, &Command::Fence { broker, epoch: old.epoch }).await?.ok();
        }
        let (listeners, not_intact) = (listeners.clone(), not_intact.clone());
        let outcome = if shared.metadata().version() >= 2 {
            let register = CommandV2::Register {
                broker,
                incarnation,
                listeners,
                clean_shutdown,
                not_intact,
                replaces: old.map(|it| it.epoch),
            };
            insist(shared, &register).await?
        } else {
            let clean_shutdown = clean_shutdown.filter(|_| not_intact.is_empty());
            let register = Command::Register { broker, incarnation, listeners, clean_shutdown };
            insist(shared, &register).await?
        };
        if let Ok(Reply::Registered(epoch)) = outcome {
            return Ok(epoch);
        }
    }
}

/// Proposes a command, and retries after each timeout until the outcome is known.
pub async fn insist(
    shared: &Shared,
    command: &impl Versioned,
) -> Result<Result<Reply, Refusal>, ServerError> {
    let mut has_said = false;
    loop {
        let why = match shared.propose(command).await {
            Err(Refusal { error: ErrorCode::RequestTimedOut, message }) => message,
            outcome => return Ok(outcome),
        };
        let why = why.split_once("; ").map_or("no leader has been elected", |it| it.1);
        check_quorum(shared)?;
        if !std::mem::replace(&mut has_said, true) {
            shared.warn("no-quorum", json!({}), &format!("{NO_MAJORITY}: {why}"));
        }
        shared.host.sleep(TICK).await;
    }
}

/// Sends heartbeats, and asks to be unfenced whenever this broker is fenced against its will
/// (rule BR4).
pub async fn keep(shared: Arc<Shared>, epoch: BrokerEpoch) -> Result<(), ServerError> {
    let (broker, interval) = (shared.settings.node_id, shared.settings.heartbeat_interval);
    let since = |at: Duration| shared.host.now().saturating_sub(at);
    let (mut last, mut has_said) = (None::<(Duration, Option<u64>)>, false);
    loop {
        let metadata = shared.metadata();
        if !metadata.is(broker, epoch, |_| true) {
            let why = if metadata.brokers().contains_key(&broker) {
                "another process has registered with this node.id; give each its own"
            } else {
                "this broker has been unregistered; start it again to rejoin"
            };
            return Err(ServerError::Refused(why.to_owned()));
        }
        let is_fenced = metadata.is(broker, epoch, |state| state == BrokerState::Fenced);
        let leader = shared.quorum.leader();
        let is_due = is_fenced || last.is_none_or(|it| since(it.0) >= interval || it.1 != leader);
        let beat = if is_due { Some(shared.quorum.heartbeat(interval).await) } else { None };
        if beat == Some(Ok(())) {
            // The heartbeat may have waited for an election, and have gone to a successor.
            let leads = leader == Some(broker.0 as u64) && shared.quorum.leader() == leader;
            if leads && last.is_none_or(|it| it.1 != leader) {
                shared.info("active-controller", json!({}), "is the active controller");
            }
            last = Some((shared.host.now(), leader));
            if is_fenced && !shared.is_leaving.load(Ordering::SeqCst) {
                shared.propose(&Command::Unfence { broker, epoch }).await.ok();
            }
        }
        let is_alone = last.is_some_and(|it| since(it.0) > shared.settings.session_timeout);
        if is_alone
            && !has_said
            && let Some(Err(why)) = beat
        {
            let message = "has lost contact with the quorum, so it gets no metadata updates";
            shared.warn("no-quorum", json!({}), &format!("{message}: {why}"));
            has_said = true;
        }
        has_said &= is_alone;
        if !shared.runs_after(TICK.min(interval)).await {
            return Ok(());
        }
    }
}

pub async fn await_active(shared: &Shared, epoch: BrokerEpoch) -> Result<(), ServerError> {
    let (broker, active) = (shared.settings.node_id, |state| state == BrokerState::Active);
    while !shared.await_metadata(TICK, |metadata| metadata.is(broker, epoch, active)).await {
        shared.failure().map_or(Ok(()), Err)?;
    }
    // A client that connects at once should find the broker leading (rule EP1).
    let leads = |metadata: &Metadata| {
        let mut partitions = metadata.topics().flat_map(|topic| &topic.partitions);
        !partitions.any(|one| one.partition().leader == Some(broker) && one.awaits_start())
    };
    shared.await_metadata(shared.settings.election_timeout, leads).await;
    Ok(())
}

/// Starts the tasks that expire sessions and rebalance leaders while this broker leads the quorum.
pub fn start_leaders_duties(shared: &Arc<Shared>) -> Result<(), ServerError> {
    shared.spawn("sessions", count_sessions(shared.clone()))?;
    if shared.settings.rebalances {
        shared.spawn("leaders", rebalance(shared.clone()))?;
    }
    Ok(())
}

async fn count_sessions(shared: Arc<Shared>) -> Result<(), ServerError> {
    while shared.runs_after(TICK).await {
        fence_silent(&shared).await;
    }
    Ok(())
}

/// On the quorum's leader, fences a broker whose session has expired (rule BR3). A broker whose
/// port refuses connections has exited, and is fenced at once. Fencing a live broker loses no
/// record.
async fn fence_silent(shared: &Shared) {
    let Some(heard) = shared.quorum.heard() else { return };
    for &broker in shared.metadata().brokers().keys() {
        let why = match heard.get(&(broker.0 as u64)) {
            Some(it) if it.silence > shared.settings.session_timeout => "its session has expired",
            Some(it) if it.is_refused => "its port refuses connections",
            Some(_) => continue,
            None => "the quorum sends it no metadata",
        };
        let image = shared.metadata().brokers().get(&broker).copied();
        if let Some(image) = image.filter(|image| image.state != BrokerState::Fenced) {
            if shared.propose(&Command::Fence { broker, epoch: image.epoch }).await.is_ok() {
                let message = format!("has fenced broker {broker}: {why}");
                shared.warn("broker-fenced", json!({"fenced": broker}), &message);
            }
            // Fence one broker per call, because the others may have sent heartbeats during the
            // proposal.
            return;
        }
    }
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
    let all = metadata.topics().flat_map(|it| it.partition_ids().zip(&it.partitions));
    let due = all.filter_map(|(partition, controller)| {
        let (image, to) = (controller.partition(), controller.partition().replicas[0]);
        (image.leader != Some(to) && image.isr.contains(&to)).then_some((partition, to))
    });
    if shared.quorum.heard().is_some() {
        shared.move_leaders(due.collect()).await.ok();
    }
}

/// Sends the shards' ISR proposals, batching all queued ones into one command (rules P1 and R4).
pub async fn propose(
    shared: Arc<Shared>,
    mut proposed: UnboundedReceiver<Proposals>,
) -> Result<(), ServerError> {
    let mut rounds = Vec::new();
    while proposed.recv_many(&mut rounds, usize::MAX).await > 0 {
        let mut all = Vec::new();
        for (shard, some) in rounds.drain(..) {
            all.extend(some.into_iter().map(|proposal| (shard, proposal)));
        }
        let requests = all.iter().map(|(_, it)| (it.partition, it.request.clone())).collect();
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
    let (broker, moment) = (shared.settings.node_id, shared.settings.election_timeout);
    let deadline = shared.host.now() + (moment * 10).max(Duration::from_secs(4));
    while shared.propose_within(&Command::ShutDown { broker, epoch }, moment * 2).await.is_err() {
        if shared.quorum.is_outnumbered() || shared.host.now() > deadline {
            return false;
        }
        shared.host.sleep(TICK).await;
    }
    shared.metadata().is(broker, epoch, |_| true)
}

/// Fences this broker, then stays in the quorum briefly, so that other brokers that are shutting
/// down still have a majority.
pub async fn leave(shared: &Shared, epoch: BrokerEpoch) {
    let (broker, moment) = (shared.settings.node_id, shared.settings.election_timeout);
    shared.propose_within(&Command::Fence { broker, epoch }, moment).await.ok();
    shared
        .await_metadata(moment, |metadata| {
            metadata.brokers().values().all(|it| it.state == BrokerState::Fenced)
        })
        .await;
}

pub fn random<const N: usize>(shared: &Shared) -> Result<[u8; N], ServerError> {
    let mut bytes = [0; N];
    shared
        .host
        .random(&mut bytes)
        .map_err(|error| ServerError::Exhausted(format!("cannot get random bytes: {error}")))?;
    Ok(bytes)
}
