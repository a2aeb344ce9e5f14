//! For each compacted partition, the offset below which a replica may have removed tombstones.
//!
//! A log that does not reach that offset may have values whose tombstones it can never get. That is
//! possible only if the log has gone back, as a restored backup does.

use std::sync::Arc;

use super::Metadata;
use crate::types::{Offset, PartitionEpoch};
use crate::witness::PartitionId;

impl Metadata {
    pub(crate) fn purged_below(&self, (topic, index): PartitionId) -> Offset {
        let offset = self.purged.get(&topic).and_then(|partitions| partitions.get(&index));
        offset.copied().unwrap_or_default()
    }

    /// Whether every replica is in the ISR in this partition epoch. None can then have restarted
    /// since the epoch began.
    pub(crate) fn is_settled_in(&self, (topic, index): PartitionId, epoch: PartitionEpoch) -> bool {
        let partition =
            self.topic(topic).and_then(|topic| Some(topic.partition(index)?.partition()));
        partition
            .is_some_and(|now| now.partition_epoch == epoch && now.isr.len() == now.replicas.len())
    }

    /// Records that every replica had compacted its log up to `below` in this partition epoch.
    pub(super) fn allow_purge(&mut self, id: PartitionId, epoch: PartitionEpoch, below: Offset) {
        if self.is_settled_in(id, epoch) && self.purged_below(id) < below {
            Arc::make_mut(&mut self.purged).entry(id.0).or_default().insert(id.1, below);
        }
    }
}
