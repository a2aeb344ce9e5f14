//! Decides which records a replica must copy to a stray directory before it truncates them.
//!
//! The high watermark can understate what is committed: it lags on a follower, and falls back to
//! the last checkpoint after a crash. The decision therefore also considers unclean elections.

use crate::replica::Replica;
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::stray::{self, Stray};
use crate::storage::disk::Disk;
use crate::storage::log::{Log, LogError};
use crate::types::{Epoch, Offset};

/// The metadata that tells a replica whether it may have the last copy of a committed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Keeping {
    /// The last epoch whose leader may have lacked committed records that this replica has.
    pub unclean: Option<Epoch>,
    pub has_leader: bool,
    pub is_assigned: bool,
    /// Whether a reassignment may remove another replica as soon as this one is in sync.
    pub takes_over: bool,
}

impl Keeping {
    /// Whether this log may have committed records that no leader has.
    pub fn may_be_last_copy<D: Disk>(self, log: &Log<D>) -> bool {
        let is_older = log.epochs().last().map(|it| it.epoch) < self.unclean;
        log.start() < log.leo() && (is_older || !self.has_leader)
    }

    /// Saves the records that a step is about to truncate, which start at `from`. They are copied
    /// to a stray directory if this log may be the last copy of committed records, or if an
    /// assigned replica truncates below its high watermark. `hw` is the high watermark before the
    /// step, and `after` is the replica's state after the step.
    pub(super) fn keep<D: Disk>(
        self,
        (name, hw): (&TopicPartition, Offset),
        after: &Replica,
        log: &Log<D>,
        from: Offset,
    ) -> Result<Option<Stray>, LogError> {
        if from > log.start() {
            // Validate the batches around `from`, because a corrupt base offset would shift the
            // truncation point and drop committed records.
            log.check(from..from)?;
        }
        let is_committed = self.is_assigned && after.leo() < hw;
        let is_due = from < log.leo() && (is_committed || self.may_be_last_copy(log));
        let directory = log.disk().directory().filter(|_| is_due);
        directory.map(|it| stray::copy(name, &log.over(it.clone()), from, hw)).transpose()
    }
}
