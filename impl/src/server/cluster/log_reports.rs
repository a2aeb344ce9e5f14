//! Reports this broker's log for each leaderless partition, so that the controller can elect a
//! leader by comparing the logs (rule Y4). Also reports the logs that are flushed for a
//! reassignment (rule J12), and warns about partitions that stay leaderless.

pub mod checks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::controller::{Awaited, RecoveryInput};
use crate::process_log::PartitionId;
use crate::server::error::ServerError;
use crate::server::metadata::{CommandV2, CommandV3, Metadata};
use crate::server::shared::Shared;

/// How long a partition waits for a leader before a warning is logged.
const QUIET: Duration = Duration::from_secs(3);

/// The approximate size limit of a command. Each reported log counts 1, plus 1 per leader epoch.
const COMMAND_ENTRIES: usize = 2_000;

/// The initial and the maximum interval between checks of the metadata.
const MIN_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// The operator's time to check the topics' settings after most voters were lost or restored.
const RETENTION_WAIT: Duration = Duration::from_secs(3600);

/// A wait of retention and compaction, as this broker has seen it begin.
struct Pause {
    /// A number that differs between the histories of the quorum.
    history: i64,
    ends_at: Duration,
}

/// The wait of a leaderless partition for its election.
struct Wait {
    awaited: Awaited,
    /// When to log a warning, or `None` once it has been logged.
    warn_at: Option<Duration>,
}

/// Looks at the metadata after each change, and at a falling rate while it does not change.
pub async fn run(shared: Arc<Shared>) -> Result<(), ServerError> {
    let mut waits = BTreeMap::new();
    let mut pause = MIN_PAUSE;
    let mut retention_pause = None;
    // The index of the last metadata in which no partition has waited for anything.
    let mut settled_index = None;
    loop {
        let metadata = shared.metadata();
        if settled_index == Some(metadata.index) || is_settled(&shared, &metadata) {
            settled_index = Some(metadata.index);
            waits.clear();
        } else {
            report_logs(&shared, &metadata).await;
            report_flushes(&shared, &metadata).await;
            force_elections(&shared, &metadata).await;
            warn_of_leaderless(&shared, &metadata, &mut waits);
        }
        resume_retention(&shared, &metadata, &mut retention_pause).await;

        let is_newer = |now: &Metadata| now.index != metadata.index;
        let has_changed = shared.await_metadata(pause, is_newer).await;
        pause = if has_changed { MIN_PAUSE } else { (pause * 4).min(MAX_PAUSE) };
        if !shared.runs_after(MIN_PAUSE).await {
            return Ok(());
        }
    }
}

/// Whether every partition has a leader, and needs no flush from this broker.
fn is_settled(shared: &Shared, metadata: &Metadata) -> bool {
    metadata.controllers().all(|(_, controller)| {
        controller.partition().leader.is_some()
            && !controller.awaits_flush_of(shared.settings.node_id)
    })
}

/// Announces the wait of retention and compaction that begins a new history of the quorum, and ends
/// it in time. A lost change of the settings may have turned them off.
async fn resume_retention(shared: &Shared, metadata: &Metadata, pause: &mut Option<Pause>) {
    if !metadata.keeps_everything() {
        if pause.take().is_some() {
            shared.info("retention-resumes", json!({}), "retention and compaction resume");
        }
        return;
    }

    let now = shared.host.now();
    // Producer ids keep pace with the index, but skip ahead in each new history.
    let history = metadata.newest_producer() - metadata.index as i64;
    match pause {
        Some(pause) if pause.history == history => {
            if pause.ends_at <= now {
                shared.propose(&CommandV3::ResumeRetention).await.ok();
            }
        }
        _ => {
            *pause = Some(Pause { history, ends_at: now + RETENTION_WAIT });
            let message = "retention and compaction wait for an hour, because most voters were \
                           lost or restored; check `klog topic describe`, and repeat the lost \
                           changes";
            shared.warn("retention-waits", json!({}), message);
        }
    }
}

/// Reports the LEO and the epochs of each local log that the controller needs for an election. A
/// lost report is resent on the next check.
async fn report_logs(shared: &Shared, metadata: &Metadata) {
    let me = shared.settings.node_id;
    // Collecting the replicas' status involves every partition, so first check that some leaderless
    // partition lacks this broker's report.
    if !metadata.controllers().any(|(_, controller)| controller.needs_report_of(me)) {
        return;
    }

    let mut inputs = Vec::new();
    let mut entries = 0;
    for replica in shared.reports().await {
        // Only a replica of a leaderless partition describes its log.
        let Some((id, report)) = replica.holding else { continue };
        // Skip a report that the controller has, or that is from another leader epoch or broker
        // epoch.
        if !metadata.controller(id).is_some_and(|controller| controller.needs(&report)) {
            continue;
        }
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
    let me = shared.settings.node_id;
    if !metadata.controllers().any(|(_, controller)| controller.awaits_flush_of(me)) {
        return;
    }

    let needed = shared.reports().await.into_iter().filter_map(|replica| {
        let (id, report) = replica.flush?;
        metadata.controller(id)?.needs_flush(report).then_some((id, report))
    });
    let reports: Vec<_> = needed.take(COMMAND_ENTRIES).collect();
    if !reports.is_empty() {
        shared.propose(&CommandV3::ConfirmFlushes(reports)).await.ok();
    }
}

/// On the quorum's leader, ends the disputes that must not wait for an operator, because their
/// topics allow unclean elections. A *dispute* is the time without a leader that follows a
/// replica's objection to its leader (rule W5).
async fn force_elections(shared: &Shared, metadata: &Metadata) {
    if shared.quorum.leader() != Some(shared.settings.node_id.0 as u64) {
        return;
    }

    // An election is forced once every active replica has reported, if the logs have not settled
    // the dispute.
    let inputs: Vec<_> = metadata
        .controllers()
        .filter(|(_, controller)| controller.awaits_forced_election())
        .map(|(id, _)| (id, RecoveryInput::ElectAnyway))
        .take(COMMAND_ENTRIES)
        .collect();
    if !inputs.is_empty() {
        shared.propose(&CommandV2::Recover(inputs)).await.ok();
    }
}

/// Logs the partitions that have been leaderless for a while. Those that wait for the same thing
/// share one line. `waits` carries each partition's wait from one call to the next.
fn warn_of_leaderless(
    shared: &Shared,
    metadata: &Metadata,
    waits: &mut BTreeMap<PartitionId, Wait>,
) {
    let mut earlier_waits = std::mem::take(waits);
    let now = shared.host.now();
    let mut names_by_cause = BTreeMap::<String, Vec<String>>::new();
    for topic in metadata.topics() {
        for (id @ (_, index), controller) in topic.partition_ids().zip(&topic.partitions) {
            // A partition without a leader waits for certain replicas, or for an operator. One with
            // a leader gives `None`, and so drops out of `waits`.
            let Some(awaited) = controller.awaited() else { continue };
            // A wait for something else is a new wait, and gets its own warning.
            let mut wait = match earlier_waits.remove(&id) {
                Some(earlier) if earlier.awaited == awaited => earlier,
                _ => Wait { awaited, warn_at: Some(now + QUIET) },
            };
            if wait.warn_at.is_some_and(|warn_at| warn_at <= now) {
                wait.warn_at = None;
                let names = names_by_cause.entry(wait.awaited.to_string()).or_default();
                names.push(format!("{}-{index}", topic.name));
            }
            waits.insert(id, wait);
        }
    }

    for (awaited, names) in names_by_cause {
        let subject = match names.len() - 1 {
            0 => format!("{} has no leader, and waits", names[0]),
            more => format!("{} and {more} more have no leader, and wait", names[0]),
        };
        let message = format!("{subject} for {awaited}; `klog elect` shows the options");
        shared.warn("partition-waits", json!({"partitions": names}), &message);
    }
}
