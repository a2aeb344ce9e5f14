//! The commands that exist from metadata version 3 on.
//!
//! Version 3 enables the controller's safeguards: replicas object to a leader that lacks committed
//! records, a deletion must be allowed first, and a reassignment waits for flushes.

use std::sync::Arc;

use klog_host::Limit;
use serde::{Deserialize, Serialize};

use super::deleted::Deleted;
use super::{Metadata, Purged};
use crate::controller::{CheckInput, FlushReport};
use crate::process_log::{PartitionId, Recorder};
use crate::types::PartitionEpoch;

/// What the replicas of one broker have to say to the controllers of their partitions.
pub type CheckInputs = Vec<(PartitionId, CheckInput)>;

/// A command of metadata version 3. A proposer may retry one whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum CommandV3 {
    /// Upgrades the cluster to metadata version 3.
    Begin,
    /// Reports the replicas that flush for a reassignment (rule J12). Each partition appears once,
    /// and stale reports are skipped.
    ConfirmFlushes(Vec<(PartitionId, FlushReport)>),
    /// Reports objections, planned deletions, first records and, from version 4 on, the log ends of
    /// elected brokers (rules W2 to W5, EP1). Each partition appears once, and stale inputs are
    /// skipped.
    Check(CheckInputs),
    /// Says how far every replica of some partitions had compacted its log in a partition epoch, so
    /// that the tombstones below that offset may be removed.
    AllowPurges(Vec<(PartitionId, PartitionEpoch, Purged)>),
    /// Says that this metadata may lack committed changes, because most voters were lost (rule W9).
    /// Every broker is fenced, the logs decide each partition's leader, and no epoch or id that the
    /// lost changes may have issued is issued again.
    DistrustHistory,
    /// Lets retention and compaction run again, which wait after [`Self::DistrustHistory`].
    ResumeRetention,
}

/// How many commands a lost history is assumed to have had at most.
const LOST_COMMANDS: u64 = 1 << 40;

impl Metadata {
    pub(super) fn apply_v3(&mut self, command: CommandV3, recorder: Option<&Recorder>) {
        match command {
            CommandV3::Begin if self.version < 3 => {
                self.version = 3;
                self.safeguard(self.partition_ids(), recorder);
            }
            CommandV3::Begin => {}
            CommandV3::ConfirmFlushes(reports) => {
                for (id, report) in reports {
                    self.confirm_flush(id, report, recorder);
                }
            }
            CommandV3::Check(inputs) => {
                for (id, input) in inputs {
                    self.check(id, input, recorder);
                }
            }
            CommandV3::AllowPurges(purges) => {
                for (id, epoch, prefix) in purges {
                    self.allow_purge(id, epoch, prefix);
                }
            }
            CommandV3::DistrustHistory => self.distrust_history(recorder),
            CommandV3::ResumeRetention => self.keeps_everything = false,
        }
    }

    /// Whether retention and compaction wait, because a lost change may have turned them off.
    pub(crate) fn keeps_everything(&self) -> bool {
        self.keeps_everything
    }

    /// Enables the safeguards of these partitions, if the cluster is at metadata version 3.
    pub(super) fn safeguard(
        &mut self,
        ids: impl IntoIterator<Item = PartitionId>,
        recorder: Option<&Recorder>,
    ) {
        if self.version < 3 {
            return;
        }

        let index = self.index;
        for id in ids {
            let controller = self.controller_mut(id).expect("it exists");
            *controller = controller.clone().with_safeguards();
            if let Some(recorder) = recorder {
                recorder.of(id).safeguarded(index);
            }
        }
    }

    /// Notes that no record of these new partitions has been deleted, if the cluster is at metadata
    /// version 3.
    pub(super) fn note_created(&mut self, ids: impl IntoIterator<Item = PartitionId>) {
        if self.version < 3 {
            return;
        }

        for id in ids {
            let controller = self.controller_mut(id).expect("it exists");
            *controller = controller.clone().with_nothing_deleted();
        }
    }

    pub(crate) fn deleted_records(&self, (topic, index): PartitionId) -> Option<&Deleted> {
        self.deleted_records.get(&topic)?.get(&index)
    }

    /// Whether this input is the current leader's request for a deletion that is not recorded. The
    /// controller has no use for one among offsets that were deleted before, and then used again.
    pub(crate) fn is_new_deletion(&self, id: PartitionId, input: CheckInput) -> bool {
        let CheckInput::AllowDeletion { leader_epoch, below } = input else { return false };
        let Some(controller) = self.controller(id) else { return false };
        let partition = controller.partition();
        let recorded = self.deleted_records(id).cloned().unwrap_or_default();
        partition.leader.is_some()
            && partition.leader_epoch == leader_epoch
            && !recorded.includes(leader_epoch, below)
    }

    /// Passes a replica's report to the partition's controller, which ignores a stale one.
    fn check(&mut self, id: PartitionId, input: CheckInput, recorder: Option<&Recorder>) {
        if let CheckInput::AllowDeletion { leader_epoch, below } = input
            && self.is_new_deletion(id, input)
        {
            let (topic, index) = id;
            let of_topic = Arc::make_mut(&mut self.deleted_records).entry(topic).or_default();
            of_topic.entry(index).or_default().add(leader_epoch, below);
        }

        let index = self.index;
        let Some(controller) = self.controller_mut(id) else { return };
        let mut effects = Vec::new();
        if !controller.check(input, &mut effects) {
            return;
        }

        // The simulator counts how often the limit on epoch starts is reached.
        if matches!(input, CheckInput::BeginEpoch { .. }) {
            Limit::KeptStarts.count_if(controller.has_outgrown_kept_starts());
        }
        if let Some(recorder) = recorder {
            recorder.of(id).checked(index, input, &effects, controller);
        }
    }

    /// Applies `DistrustHistory`. New ids derive from serial numbers, so those skip ahead.
    fn distrust_history(&mut self, recorder: Option<&Recorder>) {
        // A command's serial number is its index plus `skipped`. After this jump, no new topic or
        // producer gets an id that a lost command may have issued.
        self.skipped += LOST_COMMANDS;
        // A lost command may have lengthened a retention, so nothing is deleted or compacted for
        // now.
        self.keeps_everything = true;
        // The registry tracks the brokers, and fences them all. Each partition then has no leader
        // until its replicas' logs have been compared.
        self.registry.distrust_history();

        for id in self.partition_ids() {
            self.controller_mut(id).expect("it exists").distrust_history();
            if let Some(recorder) = recorder {
                recorder.of(id).distrusted(self.index);
            }
        }
    }

    fn confirm_flush(&mut self, id: PartitionId, report: FlushReport, recorder: Option<&Recorder>) {
        let index = self.index;
        let Some(controller) = self.controller_mut(id) else { return };
        let mut effects = Vec::new();
        if controller.confirm_flush(report, &mut effects)
            && let Some(recorder) = recorder
        {
            recorder.of(id).flush_confirmed(index, report, &effects, controller);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::metadata::{Command, Reply};

    #[test]
    fn no_id_of_a_lost_history_is_issued_again() {
        let mut lost = Metadata::default();
        let mut recovered = lost.clone();
        recovered.apply_v3(CommandV3::DistrustHistory, None);
        let producer = |metadata: &mut Metadata, index| {
            let Ok(Reply::Producer(id)) = metadata.apply(index, Command::NewProducer, None) else {
                panic!("it allocates an id")
            };
            id
        };
        assert!(producer(&mut lost, 1_000_000_000) < producer(&mut recovered, 1));
        assert!(lost.topic_id() < recovered.topic_id());
    }

    #[test]
    fn retention_waits_after_a_lost_history_even_across_a_snapshot() {
        let mut metadata = Metadata::default();
        metadata.apply_v3(CommandV3::DistrustHistory, None);
        metadata = serde_json::from_value(serde_json::json!(metadata)).unwrap();
        assert!(metadata.keeps_everything());
        metadata.apply_v3(CommandV3::ResumeRetention, None);
        assert!(!metadata.keeps_everything());
    }
}
