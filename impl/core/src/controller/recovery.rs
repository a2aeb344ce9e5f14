//! Collects the replicas' logs when none is known to have all committed records (rules Y2 to Y4,
//! Y8). `election.rs` chooses among them.
//!
//! The objection is a *false alarm* if the deposed leader's report shows that it has the record in
//! question. A *choice* is *pending* while the winner of an unclean or forced election has not yet
//! had the start of its epoch recorded.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Controller, ControllerEffect, Election, Elr, LogEnd, UncleanElection};
use crate::replica::{Replica, Role};
use crate::types::{BrokerEpoch, BrokerId, Epoch, Offset};

/// A replica's description of its log. It stays accurate until the broker restarts or the leader
/// epoch changes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct LogReport {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    /// The current leader epoch, in which the partition has no leader.
    pub leader_epoch: Epoch,
    pub leo: Offset,
    /// The start offset of each epoch that has records. Nothing is known about offsets below the
    /// first entry.
    pub epochs: Vec<(Epoch, Offset)>,
    /// The log start and the high watermark. Only a replica that checks its leader reports them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed: Option<(Offset, Offset)>,
}

/// An event that can give a leaderless partition a leader when no eligible replica returns.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RecoveryInput {
    /// A replica reports its log (rule Y4).
    Report(LogReport),
    /// An operator forces an election, and accepts losing any records that the reported logs lack
    /// (rule Y8).
    ElectAnyway,
}

/// What a partition without a leader waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// Any one of these eligible replicas.
    AnyOf(Vec<BrokerId>),
    /// A log report from each of these replicas.
    AllOf(Vec<BrokerId>),
    /// An operator's decision, because the reports do not show which log is the committed one
    /// (rules Y7, W7, EP5), or because all of them are empty (rule W3).
    Operator,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Recovery {
    /// Every replica that has been in the ISR since the ISR last had min ISR members (rule Y2).
    pub members: BTreeSet<BrokerId>,
    pub reports: BTreeMap<BrokerId, LogReport>,
    /// Set by an unclean election, and cleared once all replicas are in the ISR (rule Y6). While it
    /// is set, an empty log of a replica outside `members` does not count as longer than the
    /// members' logs, because its LEO may date from before the election.
    pub has_forked: bool,
    /// The replicas whose logs are backups, until they are in the ISR again (rule W10). Such a log
    /// may end in records that its replica had truncated.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub restored: BTreeSet<BrokerId>,
}

impl LogReport {
    /// Builds the replica's report. Returns `None` if the replica has failed, or does not know that
    /// the partition is leaderless.
    pub fn of(replica: &Replica) -> Option<Self> {
        let partition = replica.registration().filter(|partition| partition.leader.is_none())?;
        let has_failed = *replica.role() == Role::Failed;

        let log = replica.log();
        let epochs = log.epochs.entries().iter().copied();
        let report = Self {
            broker: replica.id(),
            broker_epoch: replica.config().broker_epoch,
            leader_epoch: partition.leader_epoch,
            leo: log.leo,
            epochs: epochs.filter(|&(_, start)| start < log.leo).collect(),
            committed: replica.checks().map(|_| (log.start, log.hw)),
        };
        (!has_failed).then_some(report)
    }

    /// Drops the epoch information below `base`, the offset of the log's first batch. That
    /// information may be wrong: if compaction left a gap before the batch, a follower assigns the
    /// gap to the batch's epoch (rule T1). Another log that ends in the gap would seem to diverge.
    #[must_use]
    pub fn since(mut self, base: Offset) -> Self {
        if let Some(covering) = self.epochs.iter().rposition(|&(_, start)| start <= base) {
            self.epochs.drain(..covering);
            let (_, first_start) = &mut self.epochs[0];
            *first_start = base;
        }
        self
    }

    pub(super) fn last_epoch(&self) -> Option<Epoch> {
        self.epochs.last().map(|&(epoch, _)| epoch)
    }

    pub(super) fn end(&self) -> LogEnd {
        LogEnd { last_epoch: self.last_epoch(), leo: self.leo, hw: self.high_watermark() }
    }

    pub(super) fn log_start(&self) -> Offset {
        self.committed.map_or(Offset(0), |(start, _)| start)
    }

    pub(super) fn high_watermark(&self) -> Offset {
        self.committed.map_or(Offset(0), |(_, hw)| hw)
    }

    /// The part of this log that ends at `end`.
    pub(super) fn below(&self, end: Offset) -> Self {
        let leo = self.leo.min(end.max(self.log_start()));
        let epochs = self.epochs.iter().copied().filter(|&(_, start)| start < leo).collect();
        Self { leo, epochs, ..self.clone() }
    }

    /// The part of this log that its replica knows to be committed.
    pub(super) fn committed(&self) -> Self {
        self.below(self.high_watermark())
    }

    /// Whether `other` is a prefix of this log. It is enough to compare the two logs' epochs at the
    /// last offset of `other`. If this log has deleted that offset, its first epoch must be at
    /// least the last epoch of `other`.
    pub(super) fn continues(&self, other: &Self) -> bool {
        self.reaches(other.leo, other.last_epoch())
    }

    /// Whether this log continues one that ends at `end`, with a record of `last_epoch`.
    pub(super) fn reaches(&self, end: Offset, last_epoch: Option<Epoch>) -> bool {
        if self.leo < end {
            return false;
        }

        let epoch_before_end = self.epochs.iter().rfind(|&&(_, start)| start < end);
        last_epoch.is_none_or(|last| match epoch_before_end {
            Some(&(epoch, _)) => epoch == last,
            // This log knows no epoch below `end`, so only its first epoch can contradict.
            None => self.epochs.first().is_none_or(|&(first, _)| first >= last),
        })
    }
}

impl Controller {
    /// Enables elections by log comparison (rule Y3). Unless unclean elections are allowed, they
    /// replace the election of the last known leader when the ISR and the ELR are empty. The caller
    /// must pass the replicas' log reports to [`Self::recover`]. This has no effect if the ELR is
    /// disabled.
    #[must_use]
    pub fn with_recovery_by_logs(mut self) -> Self {
        if self.elr == Elr::On {
            self.recovery.get_or_insert_default();
            self.update_recovery();
        }
        self
    }

    /// The replicas that have left both the ISR and the ELR since the ISR last had min ISR members
    /// (rule Y2). Returns `None` unless the controller elects by logs.
    pub fn last_known_elr(&self) -> Option<impl Iterator<Item = BrokerId>> {
        let recovery = self.recovery.as_ref().filter(|_| self.waits_for_logs())?;
        let has_left =
            |id: &BrokerId| !self.partition.isr.contains(id) && !self.partition.elr.contains(id);
        Some(recovery.members.iter().copied().filter(has_left))
    }

    /// Handles a log report or a forced election. Returns false if the input was ignored, in which
    /// case nothing has changed.
    pub fn recover(&mut self, input: RecoveryInput, effects: &mut Vec<ControllerEffect>) -> bool {
        let election = match input {
            RecoveryInput::Report(report) => {
                let is_needed = self.needs(&report);
                let Some(recovery) = self.recovery.as_mut().filter(|_| is_needed) else {
                    return false;
                };
                recovery.reports.insert(report.broker, report);
                self.sure_leader().map(Election::To)
            }
            RecoveryInput::ElectAnyway => {
                // The operator takes the best log so far, whether or not it is sure to be complete.
                let Some((leader, _)) = self.choice() else { return false };
                Some(Election::Anyway(leader))
            }
        };

        // The winner becomes the only member of the ISR, which is empty so far. `Election::To` is a
        // clean election, and `Anyway` an unclean one. Without a winner, the report is only stored.
        if let Some(election @ (Election::To(leader) | Election::Anyway(leader))) = election {
            self.settle_on(leader);
            self.apply_change(BTreeSet::new(), None, election);
            self.update_recovery();
            self.assert_invariants();
            effects.push(ControllerEffect::Metadata(self.image()));
        }
        true
    }

    /// Returns the replica that the reports so far show to have every surviving committed record.
    fn sure_leader(&self) -> Option<BrokerId> {
        // The deposed leader has the record after all, and is elected again at once (rule W8).
        if let Some((leader, _)) = self.false_alarm() {
            return Some(leader);
        }

        // A member of the ELR has every committed record, so it is elected when it returns. And a
        // replica that has not reported may have the last copy of a record (rule Y4).
        let awaits_replica = !self.partition.elr.is_empty() || !self.unreported().is_empty();
        if awaits_replica || self.is_choice_pending() {
            return None;
        }

        let (leader, is_sure) = self.choice()?;

        // If even the best log is empty although records were committed, an operator must accept
        // that loss. Records that a later leader has lacked do not count.
        let is_empty = self.valid_part(self.report_of(leader)?).leo == Offset(0);
        let has_lost_all = is_empty && self.had_records(); // Rule W3
        (is_sure && !has_lost_all).then_some(leader)
    }

    /// The replica with the best of the reported logs, and whether that log is sure to have every
    /// surviving committed record.
    fn choice(&self) -> Option<(BrokerId, bool)> {
        // Below metadata version 4 no epoch starts are recorded, and the former election applies,
        // which trusts the logs of former ISR members. A dispute trusts no log in any version.
        if self.epoch_starts().is_none() && !self.is_disputed() {
            return self.best_log();
        }
        self.elect_by_logs()
    }

    /// Ends the dispute, if there is one, in favour of this replica. What lies below its log start
    /// is gone, or given up by the operator.
    fn settle_on(&mut self, leader: BrokerId) {
        let start = self.report_of(leader).map_or(Offset(0), LogReport::log_start);
        let next_epoch = Epoch(self.partition.leader_epoch.0 + 1);
        let must_follow = self.false_alarm().map(|(_, objector)| (objector, next_epoch));
        let is_refuted = must_follow.is_some();

        let Some(history) = self.history_mut() else { return };
        if history.dispute.take().is_none() {
            return;
        }
        // After a false alarm, the objector must obey in the next epoch, or it would object again.
        history.must_follow = must_follow;
        if !is_refuted {
            history.deletable = history.deletable.map(|deletable| deletable.max(start));
        }
    }

    /// Whether `unclean.leader.election.enable` asks for a forced election. That is so in a dispute
    /// that the logs of all active replicas have not settled.
    pub fn awaits_forced_election(&self) -> bool {
        self.is_disputed()
            && self.unclean == UncleanElection::Allowed
            && self.reported().next().is_some()
            && !self.unreported().into_iter().any(|id| self.is_active(id))
    }

    /// The reports so far, in the order of the assignment.
    pub(super) fn reported(&self) -> impl Iterator<Item = &LogReport> {
        self.partition.replicas.iter().filter_map(|id| self.report_of(*id))
    }

    /// Whether the ISR has not been full since the last unclean election (rule Y6).
    pub fn has_forked(&self) -> bool {
        self.recovery.as_ref().is_some_and(|recovery| recovery.has_forked)
    }

    pub(super) fn report_of(&self, broker: BrokerId) -> Option<&LogReport> {
        self.recovery.as_ref()?.reports.get(&broker)
    }

    /// Whether the controller still needs this report. The report must come from the current
    /// incarnation of an active replica, and belong to the current leader epoch (rule Y4).
    pub fn needs(&self, report: &LogReport) -> bool {
        self.needs_report_of(report.broker)
            && self.is_current_epoch(report.broker, report.broker_epoch)
            && report.leader_epoch == self.partition.leader_epoch
    }

    /// Whether the controller waits for a report of this broker's log.
    pub fn needs_report_of(&self, broker: BrokerId) -> bool {
        self.partition.leader.is_none()
            && self.is_active(broker)
            && self.unreported().contains(&broker)
    }

    /// The replicas whose reports are missing. There are none unless the controller elects by logs.
    fn unreported(&self) -> Vec<BrokerId> {
        let Some(Recovery { reports, .. }) = &self.recovery else { return Vec::new() };
        self.partition.replicas.iter().copied().filter(|id| !reports.contains_key(id)).collect()
    }

    /// Whether the controller waits for log reports instead of electing the last known leader
    /// (rules Y3, W5).
    pub(super) fn waits_for_logs(&self) -> bool {
        self.is_disputed()
            || (self.recovery.is_some() && self.unclean == UncleanElection::Forbidden)
    }

    /// Updates the recovery state after each change (rules Y2, Y4). A report is dropped when its
    /// sender stops being active or a leader is elected.
    pub(super) fn update_recovery(&mut self) {
        let Some(mut recovery) = self.recovery.take() else { return };
        let partition = &self.partition;

        if partition.isr.len() >= self.min_isr() {
            recovery.members.clear();
        }
        recovery.members.extend(partition.isr.iter().chain(&partition.elr));
        recovery.members.retain(|id| partition.replicas.contains(id));

        recovery.restored.retain(|id| !partition.isr.contains(id));
        if partition.isr.len() >= partition.replicas.len() {
            recovery.has_forked = false;
        }
        recovery.reports.retain(|id, _| partition.leader.is_none() && self.is_active(*id));

        self.recovery = Some(recovery);
        self.forget_needless_starts();
    }

    /// Forgets the former ISR members, whose logs may diverge from an uncleanly elected leader's
    /// (rule Y2).
    pub(super) fn forget_members(&mut self) {
        if let Some(recovery) = &mut self.recovery {
            recovery.members.clear();
            recovery.has_forked = true;
        }
    }

    /// Forgets the reports, and which replicas had every committed record (rule W5).
    pub(super) fn forget_logs(&mut self) {
        if let Some(recovery) = &mut self.recovery {
            recovery.members.clear();
        }
        self.forget_reports();
    }

    pub(super) fn forget_reports(&mut self) {
        if let Some(recovery) = &mut self.recovery {
            recovery.reports.clear();
        }
    }

    /// What the partition waits for, or `None` if it has a leader.
    pub fn awaited(&self) -> Option<Awaited> {
        let partition = &self.partition;
        let unreported = self.unreported();
        partition.leader.is_none().then(|| {
            if !partition.elr.is_empty() {
                Awaited::AnyOf(partition.elr.iter().copied().collect())
            } else if self.recovery.is_none() {
                Awaited::AnyOf(Vec::from_iter(partition.last_leader))
            } else if unreported.is_empty() {
                Awaited::Operator
            } else {
                Awaited::AllOf(unreported)
            }
        })
    }
}

/// The text completes a sentence such as "the partition waits for ...".
impl std::fmt::Display for Awaited {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let list = |ids: &[BrokerId], separator| {
            let names: Vec<_> = ids.iter().map(|id| format!("broker {id}")).collect();
            names.join(separator)
        };
        match self {
            Self::AnyOf(ids) => {
                write!(f, "{}, which had every committed record", list(ids, " or "))
            }
            Self::AllOf(ids) => {
                write!(
                    f,
                    "the log of {}, which may have the last copy of a record",
                    list(ids, " and of ")
                )
            }
            Self::Operator => {
                f.write_str("an operator, since no log is known to have all committed records")
            }
        }
    }
}
