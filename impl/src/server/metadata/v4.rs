//! Metadata version 4, in which the controller records where each leader epoch starts.
//!
//! An elected broker reports its log, and leads once the start is recorded.

use serde::{Deserialize, Serialize};

use super::Metadata;
use crate::process_log::{PartitionId, Recorder};

/// A command of metadata version 4. A proposer may retry one whose outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CommandV4 {
    /// Upgrades the cluster to metadata version 4.
    Begin,
}

impl Metadata {
    /// Applies the only command, `Begin`. A repeat of it changes nothing.
    pub(super) fn apply_v4(&mut self, CommandV4::Begin: CommandV4, recorder: Option<&Recorder>) {
        if self.version < 4 {
            self.version = 4;
            self.record_starts(self.partition_ids(), recorder);
        }
    }

    /// Makes the controllers of these partitions record epoch starts (rules EP1 to EP3), if the
    /// cluster is at metadata version 4.
    pub(super) fn record_starts(&mut self, ids: Vec<PartitionId>, recorder: Option<&Recorder>) {
        if self.version < 4 {
            return;
        }

        let index = self.index;
        for id in ids {
            let controller = self.controller_mut(id).expect("it exists");
            *controller = controller.clone().with_epoch_starts();

            // Not every controller can keep a list of starts, and the process log gets an event
            // only for one that now does.
            if let Some(recorder) = recorder
                && controller.epoch_starts().is_some()
            {
                recorder.of(id).records_starts(index);
            }
        }
    }
}
