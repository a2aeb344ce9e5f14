//! How the controller records the start of each leader epoch, and uses it (rules EP1 to EP3).

use klog_terms::bounds::Elr;
use klog_terms::{EpochStart, Image};

use crate::node::{LogReport, NodeActor};
use crate::rules::starts::Tail;

/// Whether the rules apply. They need a controller that can compare logs.
pub(super) fn are_recorded(actor: &NodeActor) -> bool {
    let can_compare = actor.policy.elr == Elr::On && actor.rules.elects_by_logs();
    actor.keeps_history && can_compare && actor.rules.records_epoch_starts()
}

/// Makes the leader of a new epoch wait.
pub(super) fn await_start(actor: &NodeActor, image: &mut Image) {
    if let Some(history) = &mut image.history {
        history.awaits_start = image.leader.is_some() && are_recorded(actor);
    }
}

/// Handles the report of the broker that was elected in `epoch`. Returns false if it is too late.
pub(super) fn record(image: &mut Image, epoch: u8, log: Tail<u8, u8>) -> bool {
    let mut starts = starts_in(image);
    let Some(history) = &mut image.history else { return false };
    if epoch != image.leader_epoch || !history.awaits_start {
        return false;
    }
    history.awaits_start = false;
    let start = log.begin(epoch, &mut starts);
    history.reused = history.deletable.filter(|below| start < *below).unwrap_or(history.reused);
    image.had_unclean_election |= history.reused > 0; // Rule T11
    image.epoch_starts = starts.into_iter().map(EpochStart::from).collect();
    true
}

/// Cuts a reported log to its valid end.
pub(super) fn cut(image: &Image, report: &mut LogReport) {
    let last_epoch = report.epochs.last().copied().flatten().map(|epoch| epoch as u8);
    let tail = Tail { last_epoch, leo: report.epochs.len() as u8, hw: report.hw };
    report.epochs.truncate(tail.valid_end(&starts_in(image)).into());
}

fn starts_in(image: &Image) -> Vec<(u8, u8)> {
    image.epoch_starts.iter().map(|start| (start.epoch, start.offset)).collect()
}
