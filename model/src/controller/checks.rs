//! What the controller keeps so that replicas can check each other, and how it handles an objection
//! (rules W1 to W7).
//!
//! An objection opens a dispute: the controller deposes the leader, and the next election compares
//! the replicas' logs. The image's `history` says what legitimately explains missing records: the
//! offset below which a deletion was allowed, and the latest unclean election. A protocol without
//! these rules has no history.

use klog_trace::action::Node;
use klog_trace::bounds::Elr;
use klog_trace::checks::{Checks, Dispute, Grounds, Horizon, Report};
use klog_trace::{ControllerView, EpochStart, Image};

use crate::epoch::bump;
use crate::node::{Event, LogReport, NodeActor};
use crate::rules::dispute::{Election, ReportedLog};
use crate::rules::recovery::Holding;

pub use objection_counts as sustains;

/// Returns what a broker may check with this image. A replica in the ISR or the ELR has already
/// given up what an unclean election lost, so that election explains nothing to it (rule W1).
pub fn checks_of(image: &Image, broker: Node) -> Option<Checks> {
    let history = image.history?;
    let mut checks = Checks {
        // The broker keeps its committed records of this leader epoch and later, whatever its
        // leader says. Earlier ones may have been given up by the unclean election.
        defends_from: Some(if image.is_candidate(broker) { 0 } else { history.unclean_epoch }),
        deletable: history.deletable,
        had_records: history.had_records,
        ..Checks::default()
    };
    if image.leader == Some(broker) {
        let start = image.epoch_starts.iter().find(|start| start.epoch == image.leader_epoch);
        checks.awaits_start = history.awaits_start;
        checks.epoch_start = start.map(|start| start.offset);
    }
    Some(checks)
}

/// Whether replicas object. That needs a controller that can compare their logs.
pub(crate) fn are_heard(actor: &NodeActor) -> bool {
    actor.policy.elr == Elr::On && actor.rules.elects_by_logs() && actor.rules.replicas_object()
}

/// What a broker's report makes the controller do, unless it is too late or says nothing new.
pub fn effect_of(image: &Image, broker: Node, report: &Report) -> Option<Event> {
    let history = image.history?;
    match *report {
        Report::Objection { epoch, grounds } => {
            objection_counts(image, broker, Some(epoch), grounds).then_some(Event::Object(grounds))
        }
        Report::LogEnd { epoch, last_epoch, leo, hw } if epoch == image.leader_epoch => {
            history.awaits_start.then_some(Event::BeginEpoch { epoch, last_epoch, leo, hw })
        }
        Report::Records { epoch } if epoch == image.leader_epoch => {
            (!history.had_records).then_some(Event::HasRecords)
        }
        _ => None,
    }
}

/// Whether the controller acts on an objection that a broker has made in this leader epoch. The
/// broker's metadata may be behind, so the controller's own may explain a log start (rule W5).
pub fn objection_counts(image: &Image, broker: Node, epoch: Option<u8>, grounds: Grounds) -> bool {
    let deletable = image.history.and_then(|history| history.deletable);
    let is_explained =
        matches!(grounds, Grounds::LogStart(start) if deletable.is_none_or(|below| start <= below));
    image.leader.is_some()
        && epoch == Some(image.leader_epoch)
        && image.is_replica(broker)
        && !is_explained
}

/// Acts on an objection (rule W5). The starts may stem from a wrong log, so they are forgotten.
pub(super) fn open_dispute(controller: &mut ControllerView, grounds: Grounds) {
    let lacks = if let Grounds::Committed(record) = grounds { Some(record) } else { None };
    depose_leader(controller, lacks);
    controller.image.epoch_starts.clear();
    if let Some(history) = &mut controller.image.history {
        history.horizon = Horizon::default();
    }
}

/// Deposes the leader, and leaves no replica eligible. `lacks` is the epoch and the end offset of
/// the committed record that the leader is said to lack.
pub(super) fn depose_leader(controller: &mut ControllerView, lacks: Option<EpochStart>) {
    let image = &mut controller.image;
    let deposed = image.leader.take().expect("a report of its epoch counts");
    controller.dispute = Some(Dispute::new(deposed, image.leader_epoch, lacks));
    image.last_leader = Some(deposed);
    image.isr.clear();
    image.elr.clear();
    if let Some(history) = &mut image.history {
        history.awaits_start = false;
    }
    bump(&mut image.leader_epoch);
    bump(&mut image.partition_epoch);
}

/// Returns the winner of the election, if the logs determine one (rules EP3, EP5, EP6, W6,
/// W7).
pub(super) fn winner(
    actor: &NodeActor,
    controller: &ControllerView,
    logs: &[Holding],
    reports: &[LogReport],
) -> Option<Node> {
    // Rule EP6: an unclean or forced election has chosen a log, and its broker has not yet reported
    // where that ends. No election by logs may overrule the choice until then.
    let history = controller.image.history.filter(|history| !history.is_choice_pending)?;

    // Collect what the controller knows. `Election::elects` then chooses the longest log that has
    // the record in dispute, and that lacks nothing which another log must keep.
    let mut election = Election {
        deletable: history.deletable.map(usize::from),
        unclean_epoch: history.unclean_epoch.into(),
        // Some replica has been outside the ISR ever since the unclean election.
        has_forked: history.has_forked,
        // Offsets below this one were deleted and then written again. Only starts show that.
        reused: super::starts::are_recorded(actor).then_some(history.reused.into()),
        first_started: controller.image.epoch_starts.first().map(|start| start.epoch.into()),
        ..Election::default()
    };
    // A log that ends in an epoch below `oldest`, other than `chosen`, is too old to be judged.
    election.horizon.oldest = history.horizon.oldest.into();
    election.horizon.chosen = history.horizon.chosen.map(i32::from);
    if let Some(dispute) = controller.dispute {
        election.accused = dispute.accused;
        // Rule W6: after a restart, the deposed leader no longer knows what it has committed.
        election.epoch = (!dispute.has_restarted).then_some(dispute.epoch.into());
        election.lacks = dispute.lacks.map(|record| (record.epoch.into(), record.offset.into()));
    }

    // `logs` are cut where a later leader has lacked their records, and `reports` has the whole
    // logs. Only an operator may elect one that is too old to be judged, or one whose committed
    // records an unclean election has given up.
    let reported = |log: &Holding| {
        let report = report_of(reports, log.replica());
        let needs_operator = super::starts::count(actor, &controller.image, report).needs_operator;
        ReportedLog::new(log.clone(), report.log_start().into(), report.hw.into())
            .needing_operator(needs_operator)
    };
    election.elects(&logs.iter().map(reported).collect::<Vec<_>>())
}

/// Whether this log must not be elected, because it is empty although the partition has had records
/// (rule W3).
pub(super) fn has_lost_all(actor: &NodeActor, image: &Image, log: &Holding) -> bool {
    let had_records = image.history.is_some_and(|history| history.had_records);
    had_records && are_heard(actor) && log.end() == 0
}

/// Ends the dispute, if there is one. No replica has the records below the winner's log start.
pub(super) fn settle(controller: &mut ControllerView, reports: &[LogReport], winner: Node) {
    if controller.dispute.take().is_some() {
        allow_deletion(&mut controller.image, report_of(reports, winner).log_start());
    }
}

/// Allows the records below this offset to be deleted (rule W2).
pub(super) fn allow_deletion(image: &mut Image, below: u8) {
    if let Some(history) = &mut image.history {
        history.deletable = history.deletable.max(Some(below));
    }
}

/// Notes that the next leader epoch begins with an unclean election.
pub(super) fn note_unclean_election(actor: &NodeActor, image: &mut Image) {
    if let Some(history) = &mut image.history {
        history.unclean_epoch = image.leader_epoch + 1;
        history.has_forked = true;
        history.is_choice_pending = super::starts::have_horizon(actor);
        history.had_records = false;
    }
}

/// Notes that no log dates from before the last unclean election, once every replica is in sync.
pub(super) fn note_full_isr(image: &mut Image) {
    let is_full = image.isr.len() == usize::from(image.replica_count());
    if let Some(history) = image.history.as_mut().filter(|_| is_full) {
        history.has_forked = false;
    }
}

fn report_of(reports: &[LogReport], replica: Node) -> &LogReport {
    reports.iter().find(|report| report.replica == replica).expect("its log was compared")
}
