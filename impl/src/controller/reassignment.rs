//! Partition reassignment (KIP-455): starting, cancelling and completing a move to other brokers.

use super::{Controller, ControllerEffect, Election};
use crate::types::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The reassignment in progress; both sets are empty if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reassignment {
    /// The replicas that the partition did not have when the reassignment began.
    pub adding: BTreeSet<BrokerId>,
    /// The replicas that will be dropped when the reassignment completes.
    pub removing: BTreeSet<BrokerId>,
}

/// Why a reassignment request was rejected. A rejected request changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say it")]
pub enum ReassignmentError {
    #[error("the target must name at least one broker, each registered and each once")]
    InvalidTarget,
    #[error("no reassignment is in progress")]
    NotInProgress,
    #[error("no original replica is in the ISR; cancel when one has caught up")]
    NoOriginalInSync,
    #[error("this controller was replaced; ask the active one")]
    NotController,
}

/// The assignment in a change record.
pub(super) struct Placement {
    pub replicas: Vec<BrokerId>,
    pub reassignment: Reassignment,
}

impl Placement {
    /// Starts a move to `target` (rules J1, J2). Every current replica stays until the target is in
    /// sync.
    fn towards(self, target: &[BrokerId]) -> Self {
        let Self { replicas: present, reassignment: Reassignment { mut adding, .. } } = self;
        adding.extend(target.iter().filter(|id| !present.contains(id)));
        let removing: BTreeSet<_> = present.into_iter().filter(|id| !target.contains(id)).collect();
        let replicas = target.iter().chain(&removing).copied().collect();
        Self { replicas, reassignment: Reassignment { adding, removing } }
    }

    /// Ends the reassignment if every target replica is in the ISR (rule J3).
    pub fn complete(&mut self, isr: &mut BTreeSet<BrokerId>) {
        let removing = &self.reassignment.removing;
        if self.replicas.iter().all(|id| isr.contains(id) || removing.contains(id)) {
            self.end_without(&removing.clone(), isr);
        }
    }

    /// Cancels the reassignment and returns to the original replicas (rule J4).
    fn reverted(mut self, isr: &mut BTreeSet<BrokerId>) -> Result<Self, ReassignmentError> {
        if self.reassignment == Reassignment::default() {
            return Err(ReassignmentError::NotInProgress);
        }
        self.end_without(&self.reassignment.adding.clone(), isr);
        if isr.is_empty() { Err(ReassignmentError::NoOriginalInSync) } else { Ok(self) }
    }

    fn end_without(&mut self, dropped: &BTreeSet<BrokerId>, isr: &mut BTreeSet<BrokerId>) {
        self.replicas.retain(|id| !dropped.contains(id));
        isr.retain(|id| !dropped.contains(id));
        self.reassignment = Reassignment::default();
    }
}

impl Controller {
    /// Reassigns the partition to `target`, which lists the preferred leader first. This replaces
    /// any reassignment in progress. `None` cancels the reassignment in progress, as in Kafka's
    /// AlterPartitionReassignments.
    pub fn reassign(
        &mut self,
        target: Option<&[BrokerId]>,
        effects: &mut Vec<ControllerEffect>,
    ) -> Result<(), ReassignmentError> {
        let (mut isr, version) = (self.partition.isr.clone(), self.partition.partition_epoch);
        let placement = match target {
            Some(target) if self.is_valid_target(target) => self.placement().towards(target),
            Some(_) => return Err(ReassignmentError::InvalidTarget),
            None => self.placement().reverted(&mut isr)?,
        };
        self.apply_record(placement, isr, None, Election::Online);
        self.update_recovery();
        self.assert_invariants();
        if self.partition.partition_epoch != version {
            effects.push(ControllerEffect::Metadata(self.image()));
        }
        Ok(())
    }

    /// The reassignment in progress. Brokers need only the replicas, so images do not carry it.
    pub fn reassignment(&self) -> &Reassignment {
        &self.reassignment
    }

    fn is_valid_target(&self, target: &[BrokerId]) -> bool {
        let registered = self.brokers.keys().filter(|id| target.contains(id)).count();
        registered > 0 && registered == target.len()
    }

    pub(super) fn placement(&self) -> Placement {
        Placement {
            replicas: self.partition.replicas.clone(),
            reassignment: self.reassignment.clone(),
        }
    }

    /// Stores the assignment. Returns whether it differs from the previous one.
    pub(super) fn place(&mut self, Placement { replicas, reassignment }: Placement) -> bool {
        let differs = replicas != self.partition.replicas || reassignment != self.reassignment;
        (self.partition.replicas, self.reassignment) = (replicas, reassignment);
        differs
    }
}
