//! The commands that exist from metadata version 3 on.

use serde::{Deserialize, Serialize};

use super::Metadata;
use crate::controller::FlushReport;
use crate::witness::{PartitionId, Witness};

/// A command of metadata version 3. A proposer may retry one whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum CommandV3 {
    /// Upgrades the cluster to metadata version 3.
    Begin,
    /// Reports the replicas that flush for a reassignment (rule J12). Each partition appears once,
    /// and stale reports are skipped.
    ConfirmFlushes(Vec<(PartitionId, FlushReport)>),
}

impl Metadata {
    pub(super) fn apply_v3(&mut self, command: CommandV3, witness: Option<&Witness>) {
        match command {
            CommandV3::Begin if self.version < 3 => {
                self.version = 3;
                self.safeguard(self.partition_ids(), witness);
            }
            CommandV3::Begin => {}
            CommandV3::ConfirmFlushes(reports) => {
                for (id, report) in reports {
                    self.confirm_flush(id, report, witness);
                }
            }
        }
    }

    /// Enables the safeguards of these partitions, if the cluster is at metadata version 3.
    pub(super) fn safeguard(
        &mut self,
        ids: impl IntoIterator<Item = PartitionId>,
        witness: Option<&Witness>,
    ) {
        let (index, version) = (self.index, self.version);
        for id in ids.into_iter().filter(|_| version >= 3) {
            let controller = self.controller(id).expect("it exists");
            *controller = controller.clone().with_safeguards();
            if let Some(witness) = witness {
                witness.of(id).safeguarded(index);
            }
        }
    }

    fn confirm_flush(&mut self, id: PartitionId, report: FlushReport, witness: Option<&Witness>) {
        let (index, mut effects) = (self.index, Vec::new());
        let Some(controller) = self.controller(id) else { return };
        if controller.confirm_flush(report, &mut effects)
            && let Some(witness) = witness
        {
            witness.of(id).flush_confirmed(index, report, &effects, controller);
        }
    }
}
