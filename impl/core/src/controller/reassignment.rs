//! Partition reassignment (KIP-455): starting, cancelling and completing a move to other brokers.
//!
//! From metadata version 3 on, a replica is dropped only after the ISR members that remain have
//! flushed their logs. The reassignment *relies on* those members until then.

use super::{Controller, ControllerEffect, Election};
use crate::replica::Replica;
use crate::types::{BrokerId, PartitionEpoch};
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

/// A replica's promise that its log is durable, and stays so until it learns of a newer partition
/// epoch (rule J12).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct FlushReport {
    pub broker: BrokerId,
    pub partition_epoch: PartitionEpoch,
}

impl FlushReport {
    /// Builds the replica's report. Returns `None` unless a reassignment relies on it.
    pub fn of(replica: &Replica) -> Option<Self> {
        let partition = replica.registration().filter(|_| replica.is_relied_on())?;
        Some(Self { broker: replica.id(), partition_epoch: partition.partition_epoch })
    }
}

/// Why a reassignment request was rejected. A rejected request changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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

    /// Whether every target replica is in the ISR (rule J3).
    fn is_in_sync(&self, isr: &BTreeSet<BrokerId>) -> bool {
        let removing = &self.reassignment.removing;
        self.replicas.iter().all(|id| isr.contains(id) || removing.contains(id))
    }

    /// Ends the reassignment if its target is in sync.
    pub fn complete(&mut self, isr: &mut BTreeSet<BrokerId>) {
        if self.is_in_sync(isr) {
            self.end_without(&self.reassignment.removing.clone(), isr);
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
        let mut isr = self.partition.isr.clone();
        let version = self.partition.partition_epoch;
        let placement = match target {
            Some(target) if self.is_valid_target(target) => self.placement().towards(target),
            Some(_) => return Err(ReassignmentError::InvalidTarget),
            None if self.safeguards.is_some() => {
                // A cancellation drops replicas too, so the added ones must stay until the original
                // ones have flushed (rule J12). It therefore becomes a move back to the original
                // replicas. `reverted` only finds those, on a copy of the ISR.
                let original = self.placement().reverted(&mut isr.clone())?;
                self.placement().towards(&original.replicas)
            }
            // Without the safeguards, the added replicas are dropped at once.
            None => self.placement().reverted(&mut isr)?,
        };
        // No broker has lost records (`None`), and the leader stays unless it is dropped.
        self.apply_record(placement, isr, None, Election::Online);
        self.update_recovery();
        self.assert_invariants();
        // A request that changes nothing has written no record.
        if self.partition.partition_epoch != version {
            effects.push(ControllerEffect::Metadata(self.image()));
        }
        Ok(())
    }

    /// Handles a replica's report, and drops the replicas that are being removed once every
    /// remaining ISR member has reported (rule J12). Returns false if the report was ignored, in
    /// which case nothing has changed.
    pub fn confirm_flush(
        &mut self,
        report: FlushReport,
        effects: &mut Vec<ControllerEffect>,
    ) -> bool {
        let counts = self.needs_flush(report);
        let Some(safeguards) = self.safeguards.as_mut().filter(|_| counts) else { return false };
        safeguards.flushing.insert(report.broker, report.partition_epoch);
        if self.relied_on().iter().any(|id| self.awaits_flush_of(*id)) {
            return true;
        }

        if let Some(safeguards) = &mut self.safeguards {
            safeguards.flushing.clear();
        }
        let mut placement = self.placement();
        let mut isr = self.partition.isr.clone();
        placement.end_without(&self.reassignment.removing, &mut isr);
        self.apply_record(placement, isr, None, Election::Online);
        self.update_recovery();
        self.assert_invariants();
        effects.push(ControllerEffect::Metadata(self.image()));
        true
    }

    /// Returns the ISR members that remain, if the reassignment waits only for them to flush
    /// (rule J11). A cancellation does not wait for an original replica to catch up.
    pub fn relied_on(&self) -> BTreeSet<BrokerId> {
        let Reassignment { adding, removing } = &self.reassignment;
        if self.safeguards.is_none() || removing.is_empty() {
            return BTreeSet::new();
        }
        // A cancellation removes exactly the replicas that were being added.
        let is_cancelled = adding == removing;
        if !is_cancelled && !self.placement().is_in_sync(&self.partition.isr) {
            return BTreeSet::new();
        }
        &self.partition.isr - removing
    }

    /// Whether the controller still needs this report.
    pub fn needs_flush(&self, report: FlushReport) -> bool {
        report.partition_epoch == self.partition.partition_epoch
            && self.awaits_flush_of(report.broker)
    }

    /// Whether the reassignment relies on this replica, which has not reported for the current
    /// partition epoch.
    pub fn awaits_flush_of(&self, broker: BrokerId) -> bool {
        let Some(safeguards) = &self.safeguards else { return false };
        self.relied_on().contains(&broker)
            && safeguards.flushing.get(&broker) != Some(&self.partition.partition_epoch)
    }

    /// The reassignment in progress. Brokers need only the replicas, so images do not carry it.
    pub fn reassignment(&self) -> &Reassignment {
        &self.reassignment
    }

    fn is_valid_target(&self, target: &[BrokerId]) -> bool {
        // The count falls short if the target names an unknown broker, or one broker twice.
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
        self.partition.replicas = replicas;
        self.reassignment = reassignment;
        differs
    }
}
