//! The election by logs below metadata version 4 (rules Y5 to Y7, Y9, W10).
//!
//! It trusts the log of a former ISR member, so a disk that has gone back can mislead it. It stays
//! because every broker must apply the older entries of the metadata log as their release did.

use std::cmp::Reverse;

use super::recovery::Recovery;
use super::{Controller, LogReport};
use crate::types::{BrokerId, Offset};

impl Controller {
    /// Returns the replica to elect (rules Y5 to Y7, Y9). The flag is false if that replica might
    /// lack a committed record that another reported log has.
    pub(super) fn best_log(&self) -> Option<(BrokerId, bool)> {
        let Recovery { members, reports, has_forked, restored } = self.recovery.as_ref()?;

        // Start from the last leader's log, which had every committed record, and may have lost its
        // tail. A backup counts as empty, because it may end in records that were truncated since.
        let reported = self.partition.last_leader.and_then(|id| reports.get(&id));
        let backup = reported.filter(|log| restored.contains(&log.broker));
        let emptied = backup.map(|log| LogReport { leo: Offset(0), epochs: vec![], ..log.clone() });
        let last_leader = emptied.as_ref().or(reported);

        // Rule Y5: the *base* is the longest log of a member that continues the last leader's log.
        // A member has received every committed record, so it may have what the last leader has
        // lost. `longer` starts with the logs of all other replicas. The first log wins a tie.
        let is_known = |id: &BrokerId| members.contains(id) && !restored.contains(id);
        let (known, mut longer): (Vec<_>, Vec<_>) =
            self.reported().partition(|log| is_known(&log.broker));
        let known =
            known.into_iter().filter(|log| last_leader.is_none_or(|last| log.continues(last)));
        let base = last_leader.into_iter().chain(known).min_by_key(|log| Reverse(log.leo));

        // Rule Y6: another replica wins if its log is longer, and continues the base. The end of an
        // empty log may date from before an unclean election, so it proves nothing then.
        if let Some(base) = base {
            let is_unknown = |log: &LogReport| *has_forked && log.epochs.is_empty();
            longer.retain(|log| log.leo > base.leo && log.continues(base) && !is_unknown(log));
        }

        // The choice is clear if all the longer logs are prefixes of the longest, or if there is
        // none.
        let best = longer.iter().copied().min_by_key(|log| Reverse(log.leo)).or(base)?;

        if longer.iter().all(|log| best.continues(log)) {
            // A log that has deleted all its records reports no epochs to compare with. The choice
            // is then uncertain if `best` has records below the LEO of that log.
            let hides = |log: &LogReport| {
                log.epochs.is_empty() && best.epochs.first().is_some_and(|first| first.1 < log.leo)
            };
            // Rule Y9 extends that doubt from the base to the longer logs. It comes with the
            // safeguards, which are the rules of metadata version 3.
            let doubts_longer = self.safeguards.is_some() && longer.iter().copied().any(hides);
            let overlaps = base.is_some_and(hides) || doubts_longer;
            return Some((best.broker, !overlaps));
        }

        // Rule Y7: the longer logs diverge from each other, and any of them may be the committed
        // one. So only an operator may elect one, and gets the log with the newest last epoch (rule
        // Y8).
        let newest = longer.iter().min_by_key(|log| Reverse((log.last_epoch(), log.leo)))?;
        Some((newest.broker, false))
    }

    /// Whether an election would rely on this replica's log as a prefix of the committed log.
    pub(super) fn may_be_base(&self, broker: BrokerId) -> bool {
        let Some(Recovery { members, restored, .. }) = &self.recovery else { return false };
        let is_known = members.contains(&broker) || self.partition.last_leader == Some(broker);
        is_known && !restored.contains(&broker) && self.epoch_starts().is_none()
    }

    pub(super) fn note_restored(&mut self, broker: BrokerId) {
        self.recovery.iter_mut().for_each(|recovery| _ = recovery.restored.insert(broker));
    }
}
