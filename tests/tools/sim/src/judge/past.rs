//! The logs that a replica has had, any of which an altered disk may bring back.
//!
//! A disk is *altered* if its files were changed from outside, for example by restoring a backup.
//! The judge then checks that the log which the replica recovers is a part of one that it once had.

use klog::process_log::line::Offsets;
use klog::types::{Epoch, Offset};

use super::records::Records;
use super::state::Log;

/// Every log that a replica has had is a part of one of these, or of its present log with its
/// front.
#[derive(Default)]
pub struct Past {
    /// The log as it was before each truncation or replacement, oldest first.
    truncated: Vec<Log>,
    /// The epochs of the records that were deleted from the front of the present log.
    front: Vec<(Epoch, Offset)>,
}

/// A log that an altered disk may have brought back.
pub struct FormerLog {
    pub log: Log,
    /// Whether it starts below the offset at which the replica's log began, within the same batch.
    pub regains_front: bool,
}

impl Past {
    /// Notes that the log has changed from `before` to `after`.
    pub fn follow(&mut self, before: &Log, after: &Log) {
        let old = before.offsets;
        let new = after.offsets;
        // A log start that falls, or jumps past the old end, means that the log was emptied and
        // began again elsewhere.
        let is_replaced = new.start < old.start || new.start > old.leo;
        if new.leo < old.leo || is_replaced {
            self.truncated.push(self.with_front(before));
        }

        if is_replaced {
            self.front.clear();
        } else if new.start > old.start {
            self.front = self.with_front(before).epochs.to_vec();
            self.front.retain(|(_, start)| *start < new.start);
        }
    }

    /// Returns the log with the records that were deleted from its front.
    fn with_front(&self, log: &Log) -> Log {
        let mut epochs = [&self.front, &log.epochs[..]].concat();
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        let start = self.front.first().map_or(log.offsets.start, |(_, start)| *start);
        Log { offsets: Offsets { start, ..log.offsets }, epochs: epochs.into(), ..log.clone() }
    }

    /// Returns each log from `start` to `leo` that the replica has had.
    /// The logs that regain a front come last.
    pub fn cut_to(
        &self,
        present_log: &Log,
        start: Offset,
        leo: Offset,
        records: &Records,
    ) -> Vec<FormerLog> {
        let offsets = Offsets { start, leo, hw: start, flushed: start };
        if start == leo {
            let log = Log { offsets, ..Log::default() };
            return vec![FormerLog { log, regains_front: false }];
        }

        let present = self.with_front(present_log);
        let newest_first = [&present].into_iter().chain(self.truncated.iter().rev());
        let mut logs: Vec<_> = newest_first.filter_map(|log| cut(log, offsets, records)).collect();
        logs.sort_by_key(|former| former.regains_front);
        logs
    }
}

/// Returns the part of `log` that has these offsets, or `None` if it did not have them all.
fn cut(log: &Log, offsets: Offsets, records: &Records) -> Option<FormerLog> {
    let Offsets { start, leo, .. } = offsets;
    if leo > log.offsets.leo {
        return None;
    }

    // A log may have begun within a batch, whose first records are on the disk too. `produced`
    // returns that batch. If it has the offsets 3 to 5, a log that began at 4 may come back from
    // offset 3, but from no lower one.
    let &(first_epoch, began) = log.epochs.first()?;
    let regains_front = start < began;
    if regains_front && start < records.produced(first_epoch, began)?.base {
        return None;
    }

    // Keep the epochs that overlap the offsets, and make the first of them begin at `start`.
    let first = log.epochs.iter().rposition(|(_, epoch_start)| *epoch_start <= start).unwrap_or(0);
    let mut epochs = log.epochs[first..].to_vec();
    let (_, first_start) = &mut epochs[0];
    *first_start = start;
    epochs.retain(|(_, epoch_start)| *epoch_start < leo);

    let log = Log { offsets, epochs: epochs.into(), cleaned: log.cleaned.min(leo) };
    Some(FormerLog { log, regains_front })
}
