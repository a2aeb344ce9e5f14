//! How the controller records the start of each leader epoch, and uses it (rules EP1 to EP6).
//!
//! An elected broker reports where its log ends, and leads only once the controller has recorded
//! the start of its epoch. This file keeps the starts in the image, and `rules::starts` computes
//! with them.

use klog_trace::bounds::Elr;
use klog_trace::{ControllerView, EpochStart, Image};

use super::checks;
use crate::node::{LogReport, NodeActor};
use crate::rules::starts::{Counted, Starts, Tail};

/// Whether the rules apply. They need a controller that can compare logs.
pub(super) fn are_recorded(actor: &NodeActor) -> bool {
    let can_compare = actor.policy.elr == Elr::On && actor.rules.elects_by_logs();
    actor.keeps_history && can_compare && actor.rules.records_epoch_starts()
}

/// Whether rules EP4 to EP6 apply too.
pub(super) fn have_horizon(actor: &NodeActor) -> bool {
    are_recorded(actor) && actor.rules.knows_horizon()
}

/// Makes the leader of a new epoch wait.
pub(super) fn await_start(actor: &NodeActor, image: &mut Image) {
    if let Some(history) = &mut image.history {
        history.awaits_start = image.leader.is_some() && are_recorded(actor);
    }
}

/// Handles the report of the broker that was elected in `epoch`. Returns false if it is too late.
pub(super) fn record(
    actor: &NodeActor,
    controller: &mut ControllerView,
    epoch: u8,
    log: Tail<u8, u8>,
) -> bool {
    let image = &mut controller.image;
    let mut starts = starts_in(actor, image);
    let Some(history) = &mut image.history else { return false };
    if epoch != image.leader_epoch || !history.awaits_start {
        return false;
    }

    // Rule EP5: the starts that would show where an outdated log diverges are forgotten. So its
    // broker is deposed, and the logs decide the next leader. The exception is a log that an
    // unclean or forced election has just chosen.
    if starts.is_outdated(log) && !history.is_choice_pending {
        checks::depose_leader(controller, None);
        return true;
    }

    // The epoch starts at the LEO, or lower if a leader in between has lacked the log's tail.
    let beginning = starts.begin(epoch, log);
    history.awaits_start = false;
    history.is_choice_pending = false;

    // Rule EP3: records below `deletable` may have been deleted. Those offsets get other records if
    // the epoch starts among them, or if the earlier starts do not describe this log
    // (`rewrites_history`). An election by logs must know that they were `reused`.
    if let Some(deletable) = history.deletable
        && (beginning.start < deletable || beginning.rewrites_history)
    {
        history.reused = deletable;
    }
    // Rule T11: an absent replica's log start may then date from the former records. The flag makes
    // such a replica doubt its log start, even if no election was unclean.
    if history.reused > 0 {
        image.had_unclean_election = true;
    }

    store(image, starts);
    forget_needless(actor, image);
    true
}

/// Rule EP4: while every replica is in the ISR, none needs a start below a high watermark.
pub(super) fn forget_needless(actor: &NodeActor, image: &mut Image) {
    let Some(history) = image.history else { return };
    let is_full = image.isr.len() == usize::from(image.replica_count());
    if history.horizon.forgettable.is_some() && is_full && !history.awaits_start {
        let mut starts = starts_in(actor, image);
        starts.forget();
        store(image, starts);
    }
}

/// Says how an election by logs counts this report.
pub fn count(actor: &NodeActor, image: &Image, report: &LogReport) -> Counted<u8> {
    let last_epoch = report.epochs.last().copied().flatten().map(|epoch| epoch as u8);
    let tail = Tail { last_epoch, leo: report.epochs.len() as u8, hw: report.hw };
    let unclean_epoch = image.history.map_or(0, |history| history.unclean_epoch);
    let counted = starts_in(actor, image).count(tail, unclean_epoch);
    Counted { end: counted.end.max(report.log_start()), ..counted }
}

fn starts_in(actor: &NodeActor, image: &Image) -> Starts<u8, u8> {
    Starts {
        entries: image.epoch_starts.iter().map(|start| (start.epoch, start.offset)).collect(),
        kept: actor.kept_starts.get().into(),
        horizon: image.history.map(|history| history.horizon).filter(|_| have_horizon(actor)),
    }
}

fn store(image: &mut Image, starts: Starts<u8, u8>) {
    image.epoch_starts = starts.entries.into_iter().map(EpochStart::from).collect();
    if let Some((history, horizon)) = image.history.as_mut().zip(starts.horizon) {
        history.horizon = horizon;
    }
}
