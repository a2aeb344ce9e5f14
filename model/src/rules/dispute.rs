//! The election by logs, after an outage or an objection. Any one log may be wrong.

use std::cmp::Reverse;

use klog_trace::action::Node;
use klog_trace::checks::Horizon;

use super::recovery::Holding;
use super::starts::is_outdated;

pub use {Election as Case, ReportedLog as Exhibit};

/// Rules W1 to W3: a broker's disk may be wrong without the broker knowing it.
pub fn replicas_object() -> bool {
    true
}

/// A replica's log in an election.
#[derive(Clone, Debug)]
pub struct ReportedLog {
    holding: Holding,
    start: usize,
    hw: usize,
    needs_operator: bool,
}

/// What the controller knows in an election, apart from the logs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Election {
    /// The leader that an objection has deposed.
    pub accused: Node,
    /// The epoch in which it led, unless it has restarted since.
    pub epoch: Option<i32>,
    /// The epoch and the end offset of the committed record that it is said to lack.
    pub lacks: Option<(i32, usize)>,
    /// The offset below which records may be deleted, if it is known.
    pub deletable: Option<usize>,
    /// The latest leader epoch that began with an unclean election, or 0.
    pub unclean_epoch: i32,
    /// Whether the ISR has not been full since that election.
    pub has_forked: bool,
    /// The offsets below this one were deleted, and then written again. It is `None` unless the
    /// controller records epoch starts (rule EP3).
    pub reused: Option<usize>,
    /// The earliest leader epoch whose start the controller still knows.
    pub first_started: Option<i32>,
    /// How far back the starts reach (rule EP5).
    pub horizon: Horizon<i32>,
}

impl ReportedLog {
    /// Describes a log with its log start and its high watermark.
    pub fn new(holding: Holding, start: usize, hw: usize) -> Self {
        Self { holding, start, hw, needs_operator: false }
    }

    /// Sets whether only an operator may elect the log (rules EP5, EP6).
    #[must_use]
    pub fn needing_operator(self, needs_operator: bool) -> Self {
        Self { needs_operator, ..self }
    }

    /// The part of the log that its replica knows to be committed.
    fn committed(&self) -> Holding {
        self.holding.below(self.hw)
    }

    /// Whether the log has the record of this epoch that ends at this offset, or may have had it.
    pub fn has(&self, (epoch, end): (i32, usize)) -> bool {
        // Compare with a log of which only that last record is known.
        let mut epochs = vec![None; end - 1];
        epochs.push(Some(epoch));
        self.holding.continues(&self.holding.with_epochs(epochs))
    }
}

impl Election {
    /// Rule W6: the deposed leader's own process knows exactly which records of its epoch it has
    /// committed. The others count for nothing, in any log.
    fn without_uncommitted(&self, log: &ReportedLog, logs: &[ReportedLog]) -> ReportedLog {
        let deposed = logs.iter().find(|log| log.holding.replica() == self.accused);
        let Some((epoch, deposed)) = self.epoch.zip(deposed) else { return log.clone() };
        let mut holding = log.holding.clone();
        while holding.last_epoch() == Some(epoch) && holding.end() > deposed.hw {
            holding = holding.below(holding.end() - 1);
        }
        ReportedLog { holding, ..log.clone() }
    }

    /// Rule W7: whether electing `log` loses nothing of `other` that must be kept. That is so if
    /// `log` continues `other`, or if what only `other` has is known to be given up.
    fn spares(&self, log: &ReportedLog, other: &ReportedLog) -> bool {
        // `log` starts above the offset that deletions explain, and `other` has records in between.
        // The range is empty if it is unknown what may be deleted.
        let mut unexplained = self.deletable.unwrap_or(usize::MAX)..log.start;
        if unexplained.any(|offset| (other.start..other.holding.end()).contains(&offset)) {
            return false;
        }

        let last_epoch = log.holding.last_epoch();
        let other_epoch = other.holding.last_epoch();
        // A log that has deleted all its records has only its end to show, and that may date from
        // before the unclean election. Unless the controller knows which deleted offsets were
        // written again, such a log replaces none that has records.
        let is_reuse_unknown = self.reused.is_none() || self.deletable.is_none();
        if self.has_forked && is_reuse_unknown && last_epoch.is_none() && other_epoch.is_some() {
            return false;
        }

        // Whether the records that only `other` has are known to be given up. A log without records
        // has the epoch `None`, which is below every other.
        let is_superseded = match other_epoch {
            None => false,
            // Rule EP5: `other` is too old to be judged by the starts. A log with a later last
            // epoch has all that remains of the earlier epochs.
            Some(_) if is_outdated(other_epoch, self.horizon) && other_epoch < last_epoch => true,
            // An unclean election has given up the rest of `other`. If starts are recorded, `log`
            // must date from that election or later, and from a known start (rule EP3).
            Some(epoch) if epoch < self.unclean_epoch => {
                let is_current =
                    Some(self.unclean_epoch) <= last_epoch && self.first_started <= last_epoch;
                other_epoch < last_epoch && (self.reused.is_none() || is_current)
            }
            // A later epoch has committed records, and `log` has all that `other` knows to be
            // committed. The rest of `other` is an uncommitted tail.
            Some(_) => {
                other_epoch < log.committed().last_epoch()
                    && log.holding.continues(&other.committed())
            }
        };
        is_superseded || log.holding.continues(&other.holding)
    }

    /// Rules W6 and W7: elects the longest log that has the record in question, and that spares
    /// every other log. The deposed leader loses a tie, and otherwise the first log wins it.
    pub fn elects(&self, logs: &[ReportedLog]) -> Option<Node> {
        let mut logs: Vec<_> = logs.iter().map(|log| self.without_uncommitted(log, logs)).collect();
        let has_records = |log: &ReportedLog| log.holding.last_epoch().is_some();
        if logs.iter().any(has_records) {
            // Rule EP3: if offsets were deleted and then written again, a log without records that
            // ends among them may have had either set of records. It must not win by its length, so
            // it is left out. Without recorded starts, `reused` is `None` and every log stays.
            logs.retain(|log| has_records(log) || Some(log.holding.end()) > self.reused);
        }

        logs.iter()
            .filter(|log| !log.needs_operator)
            .filter(|log| self.lacks.is_none_or(|record| log.has(record)))
            .filter(|log| logs.iter().all(|other| self.spares(log, other)))
            .map(|log| &log.holding)
            .min_by_key(|log| (Reverse(log.end()), log.replica() == self.accused))
            .map(Holding::replica)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::recovery::Standing;

    #[test]
    fn only_a_log_that_the_starts_cover_replaces_one_from_before_an_unclean_election() {
        let log = |id, epoch, hw| {
            ReportedLog::new(Holding::new(id, Standing::Outside, vec![Some(epoch)]), 0, hw)
        };
        for (first_started, elected) in [(Some(1), Some(2)), (Some(4), None)] {
            let election = Election {
                unclean_epoch: 1,
                reused: Some(0),
                first_started,
                ..Election::default()
            };
            assert_eq!(election.elects(&[log(1, 0, 1), log(2, 1, 0)]), elected);
        }
    }
}
