//! The election by logs (rules EP3, EP5, W6, W7). It follows an outage, an objection or a loss of
//! metadata. Any one log may be wrong, so the winner must have whatever another may have committed.
//!
//! Each replica reports its log as a list of leader epochs with their first offsets. A log
//! *continues* another if the other is a prefix of it.
//!
//! `deletable` is the offset below which records may be deleted. The partition *has forked* from an
//! unclean election until its ISR is full again.

use std::cmp::Reverse;

use super::{Controller, LogReport};
use crate::types::{BrokerId, Epoch};

impl Controller {
    /// Returns the replica to elect. The flag is false if that replica might lack a committed
    /// record that another reported log has, so that only an operator may elect it (rule Y8).
    pub(super) fn elect_by_logs(&self) -> Option<(BrokerId, bool)> {
        // The default dispute has no deposed leader and no missing record, so it rules out no log.
        let dispute = self.dispute().unwrap_or_default();

        // Cut from each log what is known not to be committed. `valid_part` drops the records that
        // a later leader has lacked. `trim` drops those that the deposed leader appended above its
        // high watermark, which only its own process knows, and so only if it has not restarted.
        let leaders_log = self.reported().find(|log| dispute.is_from_leading_process(log));
        let logs = self.reported().map(|log| dispute.trim(&self.valid_part(log), leaders_log));
        let mut logs: Vec<_> = logs.collect();

        // A log without epochs has no records, and only its LEO speaks for it. If offsets up to
        // that LEO were deleted and then written again, the LEO may stem from their first use. Such
        // a log must not win by its length over one that has records (rule EP3).
        if logs.iter().any(|log| !log.epochs.is_empty()) {
            logs.retain(|log| !self.may_end_in_lost_history(log));
        }

        // The longest log that loses nothing wins, and the deposed leader loses a tie. `whole` is a
        // log as it was reported, before the cuts.
        let whole = |log: &LogReport| self.report_of(log.broker).expect("it has reported");
        let complete = logs
            .iter()
            .filter(|log| !self.needs_operator(whole(log)))
            .filter(|log| dispute.has_missing_record(log))
            .filter(|log| logs.iter().all(|other| self.replaces(log, other)));
        if let Some(log) = complete.min_by_key(|log| (Reverse(log.leo), dispute.has_deposed(log))) {
            return Some((log.broker, true));
        }

        // No log is sure to be complete, so rank them for an operator. The best log has the record
        // in dispute. Next, it has not lost a front part that another log has, then it has the
        // newest last epoch, and then it is the longest. Among otherwise equal logs, one that needs
        // an operator anyway comes first, by its uncut length, because a forced election keeps that
        // whole log (rule EP6). The first log wins a tie.
        let rank = |log: &&LogReport| {
            let spares_all = logs.iter().all(|other| !self.has_lost_front(log, other));
            let revived = self.needs_operator(whole(log)).then(|| whole(log).leo);
            let has_record = dispute.has_missing_record(log);
            Reverse((has_record, spares_all, log.last_epoch(), log.leo, revived))
        };
        Some((logs.iter().min_by_key(rank)?.broker, false))
    }

    /// The log without the records that a later leader has lacked (rule EP2).
    pub(super) fn valid_part(&self, log: &LogReport) -> LogReport {
        let Some(starts) = self.epoch_starts() else { return log.clone() };

        // The starts would cut this log below its own high watermark. Unless an unclean election
        // explains that, a later leader had lost committed records, so the whole log counts.
        if starts.contradicts(log.end()) && !self.was_given_up(log) {
            return log.clone();
        }
        // Cut at the start of the first epoch after that of the log's last record.
        log.below(starts.divergence(log.end()))
    }

    /// Whether this log, as the leader's, could bring back what a leader has lacked (rule EP5).
    fn needs_operator(&self, log: &LogReport) -> bool {
        self.is_outdated(log.last_epoch()) || self.was_given_up(log)
    }

    /// Whether an unclean or forced election has given up records that this log knows to be
    /// committed. Its high watermark is then no reason to doubt the starts (rule EP6).
    fn was_given_up(&self, log: &LogReport) -> bool {
        let Some(starts) = self.epoch_starts() else { return false };
        let is_older = log.last_epoch().is_some_and(|epoch| epoch < self.unclean_epoch());
        self.horizon().is_some() && is_older && starts.contradicts(log.end())
    }

    /// Whether the log has no record to show which of two uses of its offsets it has deleted.
    fn may_end_in_lost_history(&self, log: &LogReport) -> bool {
        log.epochs.is_empty() && self.epoch_starts().is_some_and(|starts| log.leo <= starts.reused)
    }

    /// Whether `other` has no record that `log` lacks and that must be kept (rule W7).
    fn replaces(&self, log: &LogReport, other: &LogReport) -> bool {
        if self.has_lost_front(log, other) {
            return false;
        }
        let Some(last_epoch) = other.last_epoch() else { return log.continues(other) };

        let has_starts = self.epoch_starts().is_some();
        // Only with both does the controller know which deleted offsets were written again.
        let knows_reuse = has_starts && self.deletable().is_some();
        if log.epochs.is_empty() && self.has_forked() && !knows_reuse {
            // The end of this log may date from before an unclean election.
            return false;
        }

        if log.continues(other) {
            return true;
        }
        if self.is_outdated(Some(last_epoch)) && Some(last_epoch) < log.last_epoch() {
            // The starts vouch for this log, so it has all that remains of earlier epochs.
            return true;
        }

        // An unclean election has given up the rest of `other`, provided that `log` is newer.
        if last_epoch < self.unclean_epoch() {
            let newer = if has_starts { self.unclean_epoch() } else { Epoch(last_epoch.0 + 1) };
            // A log that is older than every recorded start may itself have been given up since. So
            // `log` must end in `newer` or later, and in the first recorded epoch or later. A log
            // without records (`None`) does neither.
            let first = self.epoch_starts().and_then(|starts| starts.entries.first());
            return Some(newer).max(first.map(|(epoch, _)| *epoch)) <= log.last_epoch();
        }

        // If `log` has a committed record of a later epoch than the last one of `other`, the leader
        // of that epoch had all that was committed before. The rest of `other` is then an
        // uncommitted tail, provided that `log` has what `other` itself knows to be committed.
        let is_superseded = Some(last_epoch) < log.committed().last_epoch();
        is_superseded && log.continues(&other.committed())
    }

    /// Whether `other` has records below the start of `log` that no deletion explains.
    fn has_lost_front(&self, log: &LogReport, other: &LogReport) -> bool {
        let Some(deletable) = self.deletable() else { return false };
        deletable.max(other.log_start()) < log.log_start().min(other.leo)
    }
}
