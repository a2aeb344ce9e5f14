//! For each compacted partition, the prefix of the log in which a replica may have removed
//! tombstones.
//!
//! A log without that prefix may have values whose tombstones it can never get. That is
//! possible only if the log has gone back, as a restored backup does.
//!
//! A replica removes tombstones only after the metadata has recorded such a prefix. A partition is
//! *settled* in a partition epoch if that epoch is current, and every replica is in the ISR.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Metadata;
use crate::process_log::PartitionId;
use crate::types::{Epoch, Offset, PartitionEpoch};

/// The prefix of a partition's log in which tombstones may be removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purged {
    pub below: Offset,
    /// The leader epoch of its last record.
    pub epoch: Epoch,
}

impl Metadata {
    pub(crate) fn purged(&self, (topic, index): PartitionId) -> Purged {
        let purged = self.purged.get(&topic).and_then(|partitions| partitions.get(&index));
        purged.copied().unwrap_or_default()
    }

    /// Whether every replica is in the ISR in this partition epoch. None can then have restarted
    /// since the epoch began.
    pub(crate) fn is_settled_in(&self, id: PartitionId, epoch: PartitionEpoch) -> bool {
        let Some(controller) = self.controller(id) else { return false };
        let partition = controller.partition();
        partition.partition_epoch == epoch && partition.isr.len() == partition.replicas.len()
    }

    /// Records that every replica had compacted this prefix of its log in this partition epoch.
    pub(super) fn allow_purge(&mut self, id: PartitionId, epoch: PartitionEpoch, prefix: Purged) {
        // The replicas were asked in `epoch`. If the partition has changed since, one of them may
        // have restarted with another log, so the answers no longer count. The prefix only ever
        // grows.
        if self.is_settled_in(id, epoch) && self.purged(id).below < prefix.below {
            let (topic, index) = id;
            Arc::make_mut(&mut self.purged).entry(topic).or_default().insert(index, prefix);
        }
    }
}
