//! Reports this broker's log for each leaderless partition, so that the controller can elect a
//! leader by comparing the logs (rule Y4). Also reports the logs that are flushed for a
//! reassignment (rule J12), and warns about partitions that stay leaderless.

pub mod checks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::error::ServerError;
use super::metadata::{CommandV2, CommandV3, Metadata};
use super::shared::Shared;
use crate::controller::{Awaited, RecoveryInput};
use crate::witness::PartitionId;

/// How long a partition waits for a leader before a warning is logged.
const QUIET: Duration = Duration::from_secs(3);

/// The approximate size limit of a command. Each reported log counts 1, plus 1 per leader epoch.
const COMMAND_ENTRIES: usize = 2_000;

/// The initial and the maximum interval between checks of the metadata.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(500)];

/// The operator's time to check the topics' settings after most voters were lost.
const RETENTION_WAIT: Duration = Duration::from_secs(3600);

/// For each leaderless partition: what the election is waiting for, and when to log a warning. The
/// time is `None` once the warning has been logged.
type Waits = BTreeMap<PartitionId, (Awaited, Option<Duration>)>;

pub async fn run(shared: Arc<Shared>) -> Result<(), ServerError> {
    let (mut waits, mut pause, mut kept_since) = (Waits::new(), PAUSES[0], None);
    loop {
        let metadata = shared.metadata();
        report(&shared, &metadata).await;
        report_flushes(&shared, &metadata).await;
        force_elections(&shared, &metadata).await;
        resume_retention(&shared, &metadata, &mut kept_since).await;
        tell(&shared, &metadata, &mut waits);
        let is_newer = |now: &Metadata| now.index != metadata.index;
        let has_changed = shared.await_metadata(pause, is_newer).await;
        pause = if has_changed { PAUSES[0] } else { (pause * 4).min(PAUSES[1]) };
        if !shared.runs_after(PAUSES[0]).await {
            return Ok(());
        }
    }
}

/// Ends the wait of retention and compaction that follows a recovery of the quorum.
async fn resume_retention(shared: &Shared, metadata: &Metadata, since: &mut Option<Duration>) {
    let now = shared.host.now();
    *since = metadata.keeps_everything().then(|| since.unwrap_or(now));
    if since.is_some_and(|since| since + RETENTION_WAIT <= now) {
        shared.propose(&CommandV3::ResumeRetention).await.ok();
    }
}

/// Reports the LEO and the epochs of each local log that the controller needs for an election. A
/// lost report is resent on the next check.
async fn report(shared: &Shared, metadata: &Metadata) {
    let mut all = metadata.topics().flat_map(|topic| &topic.partitions);
    if !all.any(|it| it.needs_report_of(shared.settings.node_id)) {
        return;
    }
    let needed = shared.reports().await.into_iter().filter_map(|it| {
        let (id, report) = it.holding?;
        metadata.topic(id.0)?.partition(id.1)?.needs(&report).then_some((id, report))
    });
    let (mut inputs, mut entries) = (Vec::new(), 0);
    for (id, report) in needed {
        entries += 1 + report.epochs.len();
        inputs.push((id, RecoveryInput::Report(report)));
        if entries >= COMMAND_ENTRIES {
            break;
        }
    }
    if !inputs.is_empty() {
        shared.propose(&CommandV2::Recover(inputs)).await.ok();
    }
}

/// Reports each local log whose flush a reassignment waits for. A lost report is resent on the next
/// check.
async fn report_flushes(shared: &Shared, metadata: &Metadata) {
    let mut partitions = metadata.topics().flat_map(|topic| &topic.partitions);
    if !partitions.any(|partition| partition.awaits_flush_of(shared.settings.node_id)) {
        return;
    }
    let needed = shared.reports().await.into_iter().filter_map(|replica| {
        let (id, report) = replica.flush?;
        metadata.topic(id.0)?.partition(id.1)?.needs_flush(report).then_some((id, report))
    });
    let reports: Vec<_> = needed.take(COMMAND_ENTRIES).collect();
    if !reports.is_empty() {
        shared.propose(&CommandV3::ConfirmFlushes(reports)).await.ok();
    }
}

/// On the quorum's leader, ends the disputes that must not wait for an operator, because their
/// topics allow unclean elections.
async fn force_elections(shared: &Shared, metadata: &Metadata) {
    if shared.quorum.leader() != Some(shared.settings.node_id.0 as u64) {
        return;
    }
    let partitions =
        metadata.topics().flat_map(|topic| topic.partition_ids().zip(&topic.partitions));
    let due = partitions.filter(|(_, controller)| controller.awaits_forced_election());
    let inputs: Vec<_> =
        due.map(|(id, _)| (id, RecoveryInput::ElectAnyway)).take(COMMAND_ENTRIES).collect();
    if !inputs.is_empty() {
        shared.propose(&CommandV2::Recover(inputs)).await.ok();
    }
}

/// Logs the leaderless partitions, with one line for each cause.
fn tell(shared: &Shared, metadata: &Metadata, waits: &mut Waits) {
    let (mut before, now) = (std::mem::take(waits), shared.host.now());
    let mut due = BTreeMap::<String, Vec<String>>::new();
    for topic in metadata.topics() {
        for (id, controller) in topic.partition_ids().zip(&topic.partitions) {
            let Some(awaited) = controller.awaited() else { continue };
            let known = before.remove(&id).filter(|it| it.0 == awaited);
            let mut at = known.map_or(Some(now + QUIET), |it| it.1);
            if at.take_if(|at| *at <= now).is_some() {
                due.entry(awaited.to_string())
                    .or_default()
                    .push(format!("{}-{}", topic.name, id.1));
            }
            waits.insert(id, (awaited, at));
        }
    }
    for (awaited, names) in due {
        let subject = match names.len() - 1 {
            0 => format!("{} has no leader, and waits", names[0]),
            more => format!("{} and {more} more have no leader, and wait", names[0]),
        };
        let message = format!("{subject} for {awaited}; `klog elect` shows the options");
        shared.warn("partition-waits", json!({"partitions": names}), &message);
    }
}
