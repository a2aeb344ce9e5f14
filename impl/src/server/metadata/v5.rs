//! Metadata version 5, in which the controller forgets no epoch start that a replica needs.

use std::num::NonZero;

use serde::{Deserialize, Serialize};

use super::Metadata;
use crate::witness::{PartitionId, Witness};

/// A command of metadata version 5. A proposer may retry one whose outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CommandV5 {
    /// Upgrades the cluster to metadata version 5. The command carries the number of starts that
    /// each partition keeps, because every broker must compute the same metadata.
    Begin { kept_starts: NonZero<u8> },
}

impl Metadata {
    pub(super) fn apply_v5(&mut self, command: CommandV5, witness: Option<&Witness>) {
        let CommandV5::Begin { kept_starts } = command;
        if self.version < 5 {
            self.version = 5;
            self.kept_starts = Some(kept_starts);
            self.keep_starts(self.partition_ids(), witness);
        }
    }

    /// Enables rules EP4 to EP6 for these partitions, if the cluster is at metadata version 5.
    pub(super) fn keep_starts(&mut self, ids: Vec<PartitionId>, witness: Option<&Witness>) {
        let Some(kept) = self.kept_starts else { return };
        let index = self.index;
        for id in ids {
            let controller = self.controller(id).expect("it exists");
            *controller = controller.clone().with_kept_starts(kept);
            if let Some(witness) = witness.filter(|_| controller.epoch_starts().is_some()) {
                witness.of(id).keeps_starts(index, kept);
            }
        }
    }
}
