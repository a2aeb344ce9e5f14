//! The logs that a replica has had, any of which an altered disk may bring back.

use klog::types::{Epoch, Offset};
use klog::witness::line::Offsets;

use super::records::Records;
use super::state::Log;

/// Every log that a replica has had is a part of one of these, or of its present log with its
/// front.
#[derive(Default)]
pub struct Past {
    truncated: Vec<Log>,
    /// The epochs of the records that were deleted from the front of the present log.
    front: Vec<(Epoch, Offset)>,
}

impl Past {
    /// Notes that the log has changed from `before` to `after`.
    pub fn follow(&mut self, before: &Log, after: &Log) {
        let (old, new) = (before.offsets, after.offsets);
        let is_replaced = new.start < old.start || new.start > old.leo;
        if new.leo < old.leo || is_replaced {
            self.truncated.push(self.whole(before));
        }
        if is_replaced {
            self.front.clear();
        } else if new.start > old.start {
            self.front = self.whole(before).epochs.to_vec();
            self.front.retain(|entry| entry.1 < new.start);
        }
    }

    /// Returns the log with the records that were deleted from its front.
    fn whole(&self, log: &Log) -> Log {
        let mut epochs = [&self.front, &log.epochs[..]].concat();
        epochs.dedup_by_key(|entry| entry.0);
        let start = self.front.first().map_or(log.offsets.start, |entry| entry.1);
        Log { offsets: Offsets { start, ..log.offsets }, epochs: epochs.into(), ..log.clone() }
    }

    /// Returns each log from `start` to `leo` that the replica has had. `last` is its present log.
    /// The flag marks a regained front, and such logs come last.
    pub fn cut_to(
        &self,
        last: &Log,
        start: Offset,
        leo: Offset,
        records: &Records,
    ) -> Vec<(Log, bool)> {
        let offsets = Offsets { start, leo, hw: start, flushed: start };
        if start == leo {
            return vec![(Log { offsets, ..Log::default() }, false)];
        }
        let cut = |log: &Log| {
            // A log may have begun within a batch, whose first records are on the disk too.
            let &(epoch, began) = log.epochs.first()?;
            let regains_front = start < began;
            if regains_front && start < records.produced(epoch, began)?.base {
                return None;
            }
            let first = log.epochs.iter().rposition(|entry| entry.1 <= start).unwrap_or(0);
            let mut epochs = log.epochs[first..].to_vec();
            epochs[0].1 = start;
            epochs.retain(|entry| entry.1 < leo);
            let cleaned = log.cleaned.min(leo);
            (leo <= log.offsets.leo)
                .then(|| (Log { offsets, epochs: epochs.into(), cleaned }, regains_front))
        };
        let mut logs: Vec<_> =
            [self.whole(last)].iter().chain(self.truncated.iter().rev()).filter_map(cut).collect();
        logs.sort_by_key(|(_, regains_front)| *regains_front);
        logs
    }
}
