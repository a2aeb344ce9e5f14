//! Which records of a partition were deleted, so that no later leader serves them.
//!
//! An offset alone does not say that. After a loss, a new leader may write other records at deleted
//! offsets, and those must stay. They have a later leader epoch than the deletion.

use serde::{Deserialize, Serialize};

use crate::storage::disk::Disk;
use crate::storage::log::Log;
use crate::types::{Epoch, Offset};

/// The deletions of a partition that no other includes. Each has removed the records that are below
/// its offset, and of its leader epoch or an earlier one. Without a loss there is at most one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Deleted(Vec<(Epoch, Offset)>);

impl Deleted {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the leader of `epoch` would delete nothing new below this offset.
    pub fn includes(&self, epoch: Epoch, below: Offset) -> bool {
        let is_larger = |&(later, higher): &(Epoch, Offset)| epoch <= later && below <= higher;
        below == Offset(0) || self.0.iter().any(is_larger)
    }

    pub fn add(&mut self, epoch: Epoch, below: Offset) {
        if !self.includes(epoch, below) {
            self.0.retain(|&(other, offset)| other > epoch || offset > below);
            self.0.push((epoch, below));
        }
    }

    /// Whether every record of this log is deleted. Its last one decides that.
    pub fn covers<D: Disk>(&self, log: &Log<D>) -> bool {
        log.epochs().last().is_some_and(|last| self.includes(last.epoch, log.leo()))
    }

    /// Returns where the deleted records end in a log with these epoch starts and this LEO.
    pub fn end_in(&self, epochs: &[(Epoch, Offset)], leo: Offset) -> Offset {
        let end_of = |&(epoch, below): &(Epoch, Offset)| {
            let next = epochs.partition_point(|(earlier, _)| *earlier <= epoch);
            below.min(epochs.get(next).map_or(leo, |(_, start)| *start))
        };
        self.0.iter().map(end_of).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_spares_the_later_records_at_its_offsets() {
        let end_in = |deleted: &Deleted, epochs: &[(i32, u64)], leo| {
            let epochs: Vec<_> =
                epochs.iter().map(|&(epoch, start)| (Epoch(epoch), Offset(start))).collect();
            deleted.end_in(&epochs, Offset(leo)).0
        };
        let mut deleted = Deleted::default();
        deleted.add(Epoch(1), Offset(20));
        deleted.add(Epoch(2), Offset(50));
        assert_eq!(deleted.0, [(Epoch(2), Offset(50))]);
        assert_eq!(end_in(&deleted, &[(0, 0), (3, 100)], 100), 50);

        // The leader of epoch 3 had only 30 records, and has written 30 more.
        let reused = [(0, 0), (3, 30)];
        assert_eq!(end_in(&deleted, &reused, 60), 30);

        // Its own deletion counts although it is lower, and the first still counts for other logs.
        assert!(!deleted.includes(Epoch(3), Offset(40)));
        deleted.add(Epoch(3), Offset(40));
        assert_eq!(end_in(&deleted, &reused, 60), 40);
        assert_eq!(end_in(&deleted, &[(0, 0), (4, 100)], 100), 50);
    }
}
