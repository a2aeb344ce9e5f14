//! The election by logs, for a partition of which no replica is known to be complete (Y2 to Y8).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Controller, ControllerEffect, Election, Elr, UncleanElection};
use crate::replica::{Replica, Role};
use crate::types::{BrokerEpoch, BrokerId, Epoch, Offset};

/// What a replica holds. That stays so while it runs and this leader epoch lasts.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct LogReport {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    /// The epoch without a leader.
    pub leader_epoch: Epoch,
    pub leo: Offset,
    /// Where each epoch that has records begins. Nothing is known below the first.
    pub epochs: Vec<(Epoch, Offset)>,
}

/// What can give a partition without a leader one, beside the return of an eligible replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RecoveryInput {
    /// A replica says what it holds (Y4).
    Report(LogReport),
    /// An operator accepts the loss of what the reported logs lack (Y8).
    ElectAnyway,
}

/// What a partition without a leader waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// Any one of these eligible replicas.
    AnyOf(Vec<BrokerId>),
    /// The logs of all these.
    AllOf(Vec<BrokerId>),
    /// The logs do not tell which is committed (Y7).
    Operator,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Recovery {
    /// Y2: whoever has been in the ISR since that last had its minimum size.
    members: BTreeSet<BrokerId>,
    reports: BTreeMap<BrokerId, LogReport>,
    /// Y6: since an unclean election, some replica has not been in sync. Its log may start past
    /// records that were committed afterwards.
    has_forked: bool,
}

impl LogReport {
    /// `None` unless this replica knows that nobody leads.
    pub fn of(replica: &Replica) -> Option<Self> {
        let partition = replica.registration().filter(|it| it.leader.is_none())?;
        let (log, broker_epoch) = (replica.log(), replica.config().broker_epoch);
        let epochs = log.epochs.entries().iter().copied().filter(|it| it.1 < log.leo).collect();
        let (broker, leader_epoch, leo) = (replica.id(), partition.leader_epoch, log.leo);
        (*replica.role() != Role::Failed).then_some(Self {
            broker,
            broker_epoch,
            leader_epoch,
            leo,
            epochs,
        })
    }

    /// Without the epochs below the log's first batch. A follower counts a gap of compaction at its
    /// log start to the next epoch (T1), so a log that ends in that gap would seem to diverge.
    pub(crate) fn since(mut self, base: Offset) -> Self {
        if let Some(covering) = self.epochs.iter().rposition(|it| it.1 <= base) {
            self.epochs.drain(..covering);
            self.epochs[0].1 = base;
        }
        self
    }

    fn last_epoch(&self) -> Option<Epoch> {
        self.epochs.last().map(|it| it.0)
    }

    /// Logs that have a record of the same epoch at an offset are equal up to there. If this one
    /// has deleted the other's last record, only the order of the epochs can tell them apart.
    fn continues(&self, other: &Self) -> bool {
        let before = self.epochs.iter().rfind(|it| it.1 < other.leo);
        self.leo >= other.leo
            && other.last_epoch().is_none_or(|last| match before {
                Some(&(epoch, _)) => epoch == last,
                None => self.epochs.first().is_none_or(|it| it.0 >= last),
            })
    }
}

impl Controller {
    /// Y3: from now on the replicas' logs decide where ISR and ELR are empty, and not who led last.
    /// The shell must then pass on their reports. It changes nothing without an ELR.
    #[must_use]
    pub fn with_recovery_by_logs(mut self) -> Self {
        if self.elr == Elr::On {
            self.recovery.get_or_insert_default();
            self.update_recovery();
        }
        self
    }

    /// Returns whether the input counts. If not, it has changed nothing.
    pub fn recover(&mut self, input: RecoveryInput, effects: &mut Vec<ControllerEffect>) -> bool {
        let election = match input {
            RecoveryInput::Report(report) => {
                let counts = self.needs(&report);
                let Some(recovery) = self.recovery.as_mut().filter(|_| counts) else {
                    return false;
                };
                recovery.reports.insert(report.broker, report);
                let has_all = self.partition.elr.is_empty() && self.unreported().is_empty();
                self.best_log()
                    .filter(|&(_, is_sure)| has_all && is_sure)
                    .map(|it| Election::To(it.0))
            }
            RecoveryInput::ElectAnyway => {
                let Some((leader, _)) = self.best_log() else { return false };
                Some(Election::Anyway(leader))
            }
        };
        if let Some(election) = election {
            self.apply_change(BTreeSet::new(), None, election);
            self.update_recovery();
            self.assert_invariants();
            effects.push(ControllerEffect::Metadata(self.image()));
        }
        true
    }

    /// Y4: whether this is news, from an active replica's present process, in the present epoch.
    pub(crate) fn needs(&self, report: &LogReport) -> bool {
        self.needs_report_of(report.broker)
            && self.is_current_epoch(report.broker, report.broker_epoch)
            && report.leader_epoch == self.partition.leader_epoch
    }

    pub(crate) fn needs_report_of(&self, broker: BrokerId) -> bool {
        self.partition.leader.is_none()
            && self.is_active(broker)
            && self.unreported().contains(&broker)
    }

    fn unreported(&self) -> Vec<BrokerId> {
        let Some(Recovery { reports, .. }) = &self.recovery else { return Vec::new() };
        self.partition.replicas.iter().copied().filter(|id| !reports.contains_key(id)).collect()
    }

    /// Y5 to Y7: the best of the reported logs, and whether it has every committed record of
    /// theirs.
    fn best_log(&self) -> Option<(BrokerId, bool)> {
        let Recovery { members, reports, has_forked } = self.recovery.as_ref()?;
        let logs = self.partition.replicas.iter().filter_map(|id| reports.get(id));
        let last_leader = self.partition.last_leader.and_then(|id| reports.get(&id));
        let (known, mut longer): (Vec<_>, Vec<_>) =
            logs.partition(|it| members.contains(&it.broker));
        let known =
            known.into_iter().filter(|it| last_leader.is_none_or(|last| it.continues(last)));
        let base = last_leader.into_iter().chain(known).min_by_key(|it| Reverse(it.leo));
        if let Some(base) = base {
            let is_unknown = |it: &LogReport| *has_forked && it.epochs.is_empty();
            longer.retain(|it| it.leo > base.leo && it.continues(base) && !is_unknown(it));
        }
        let best = longer.iter().copied().min_by_key(|it| Reverse(it.leo)).or(base)?;
        if longer.iter().all(|it| best.continues(it)) {
            // A log that has deleted all its records no longer says of which epoch they were.
            let emptied = base.filter(|it| it.epochs.is_empty());
            let overlaps =
                emptied.zip(best.epochs.first()).is_some_and(|(base, it)| it.1 < base.leo);
            return Some((best.broker, !overlaps));
        }
        let newest = longer.iter().min_by_key(|it| Reverse((it.last_epoch(), it.leo)))?;
        Some((newest.broker, false))
    }

    /// Whether the last known leader has lost its claim (Y3).
    pub(super) fn waits_for_logs(&self) -> bool {
        self.recovery.is_some() && self.unclean == UncleanElection::Forbidden
    }

    /// Y2, Y4, after each change. A report ends with its sender's session, or with an election.
    pub(super) fn update_recovery(&mut self) {
        let Some(mut recovery) = self.recovery.take() else { return };
        let partition = &self.partition;
        if partition.isr.len() >= self.min_isr() {
            recovery.members.clear();
        }
        recovery.members.extend(partition.isr.iter().chain(&partition.elr));
        recovery.members.retain(|id| partition.replicas.contains(id));
        recovery.has_forked &= partition.isr.len() < partition.replicas.len();
        recovery.reports.retain(|id, _| partition.leader.is_none() && self.is_active(*id));
        self.recovery = Some(recovery);
    }

    /// Y2: the former members may diverge from a leader that was elected uncleanly.
    pub(super) fn forget_members(&mut self) {
        if let Some(it) = &mut self.recovery {
            (it.members, it.has_forked) = (BTreeSet::new(), true);
        }
    }

    /// `None` if it has a leader.
    pub(crate) fn awaited(&self) -> Option<Awaited> {
        let (partition, unreported) = (&self.partition, self.unreported());
        partition.leader.is_none().then(|| match () {
            () if !partition.elr.is_empty() => {
                Awaited::AnyOf(partition.elr.iter().copied().collect())
            }
            () if self.recovery.is_none() => Awaited::AnyOf(Vec::from_iter(partition.last_leader)),
            () if unreported.is_empty() => Awaited::Operator,
            () => Awaited::AllOf(unreported),
        })
    }
}

/// It follows "waits for".
impl std::fmt::Display for Awaited {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let list = |ids: &[BrokerId], word| {
            ids.iter().map(|id| format!("broker {id}")).collect::<Vec<_>>().join(word)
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
            Self::Operator => f.write_str(
                "an operator, since the logs do not tell which of them is the committed one",
            ),
        }
    }
}
