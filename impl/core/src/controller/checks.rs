//! What the controller keeps so that replicas can check each other, and how it handles their
//! objections (rules W1 to W5, W9, W10). `election.rs` has the election that follows one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::dispute::{Dispute, MissingRecord};
use super::{Controller, ControllerEffect, EpochStarts, Horizon, LogEnd};
use crate::replica::io::{BrokerState, Checks};
use crate::replica::{Grounds, Replica};
use crate::types::{BrokerEpoch, BrokerId, Epoch, Offset};

/// How many leader epochs and partition epochs a lost history is assumed to have issued at most.
const LOST_EPOCHS: i32 = 1 << 20;

/// The same for broker epochs.
const LOST_BROKER_EPOCHS: i64 = 1 << 32;

/// No epoch skips past this one, so that it cannot overflow.
const LAST_SKIPPED_EPOCH: i32 = i32::MAX - (1 << 28);

/// A replica's refusal to follow its leader or the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Objection {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    /// The leader epoch of the replica's metadata.
    pub leader_epoch: Epoch,
    pub grounds: Grounds,
}

/// What a replica tells the controller, so that replicas can check each other. An input counts only
/// in the epoch that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub enum CheckInput {
    /// A replica objects (rule W5).
    Object(Objection),
    /// The leader asks that the records below an offset may be deleted (rule W2).
    AllowDeletion { leader_epoch: Epoch, below: Offset },
    /// The leader has committed records (rule W3).
    HasRecords { leader_epoch: Epoch },
    /// A broker has found its log restored from a backup (rule W10).
    Restored { broker: BrokerId, broker_epoch: BrokerEpoch },
    /// The elected broker asks where its epoch starts (rule EP1).
    BeginEpoch { leader_epoch: Epoch, log: LogEnd },
}

/// What the controller knows of the partition's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct History {
    /// Records of earlier leader epochs may have been given up by an unclean election.
    pub unclean_epoch: Epoch,
    /// The offset below which records may be deleted, or `None` if it is unknown.
    pub deletable: Option<Offset>,
    /// Whether records were committed since the last unclean election.
    pub had_records: bool,
    pub dispute: Option<Dispute>,
    /// A replica whose objection was a false alarm, and the leader epoch in which it must follow.
    #[serde(rename = "overruled")]
    pub must_follow: Option<(BrokerId, Epoch)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts: Option<EpochStarts>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub horizon: Option<Horizon>,
}

impl CheckInput {
    /// What this replica has to tell the controller, apart from a deletion that it plans.
    pub fn of(replica: &Replica) -> Option<Self> {
        // `checks` is what the metadata says of the `History`. Without it, nothing is reported. A
        // replica reports one thing at a time, and repeats it until the metadata shows its effect.
        let checks = replica.checks()?;
        if let Some((leader_epoch, grounds)) = replica.objection() {
            let broker = replica.id();
            let broker_epoch = replica.config().broker_epoch;
            return Some(Self::Object(Objection { broker, broker_epoch, leader_epoch, grounds }));
        }
        // The replica is elected, and may not lead until the start of its epoch is recorded.
        if let Some(partition) = replica.elected().filter(|_| checks.awaits_start) {
            let log = LogEnd::of(replica);
            return Some(Self::BeginEpoch { leader_epoch: partition.leader_epoch, log });
        }

        let (leader, partition) = replica.leader().zip(replica.registration())?;
        let leader_epoch = partition.leader_epoch;
        // Once the controller knows of committed records, it no longer elects an empty log.
        if !checks.had_records && replica.hw() > Offset(0) {
            return Some(Self::HasRecords { leader_epoch });
        }

        // If the controller does not know what was deleted, the leader tells it its log start. It
        // waits for a full ISR, because a replica outside it may have deleted more.
        let is_isr_full = leader.isr.membership.committed().len() == partition.replicas.len();
        let below = replica.log().start;
        (checks.deletable.is_none() && is_isr_full)
            .then_some(Self::AllowDeletion { leader_epoch, below })
    }
}

impl Controller {
    /// Declares that no record of the partition has been deleted, as is true of a new one. Only the
    /// safeguards keep track of deletions, so this includes [`Self::with_safeguards`].
    #[must_use]
    pub fn with_nothing_deleted(mut self) -> Self {
        self = self.with_safeguards();
        if let Some(history) = self.history_mut() {
            history.deletable = Some(Offset(0));
        }
        self
    }

    /// The offset below which records may be deleted, or `None` if it is unknown (rule W2).
    pub fn deletable(&self) -> Option<Offset> {
        self.history()?.deletable
    }

    /// The leader epoch before which an unclean election may have given up records (rule W1).
    pub fn unclean_epoch(&self) -> Epoch {
        self.history().map_or(Epoch(0), |history| history.unclean_epoch)
    }

    /// Whether the partition is known to have had committed records (rule W3).
    pub fn had_records(&self) -> bool {
        self.history().is_some_and(|history| history.had_records)
    }

    /// Whether the controller trusts no replica until it has compared the logs (rule W5).
    pub fn is_disputed(&self) -> bool {
        self.dispute().is_some()
    }

    /// Handles a replica's input. Returns false if the input was ignored, in which case nothing has
    /// changed. An input changes the image only if it deposes the leader, and otherwise changes
    /// [`Self::notice`].
    pub fn check(&mut self, input: CheckInput, effects: &mut Vec<ControllerEffect>) -> bool {
        let counts = self.needs_check(input);
        let partition_epoch = self.partition.partition_epoch;
        let Some(history) = self.history_mut().filter(|_| counts) else { return false };
        match input {
            CheckInput::AllowDeletion { below, .. } => history.deletable = Some(below),
            CheckInput::HasRecords { .. } => history.had_records = true,
            // An election by logs no longer relies on this replica's log.
            CheckInput::Restored { broker, .. } => self.note_restored(broker),
            // This lets the elected broker lead, or deposes it if its log is too old to be judged.
            CheckInput::BeginEpoch { log, .. } => self.begin_epoch(log),
            CheckInput::Object(objection) => self.on_objection(objection),
        }

        self.forget_needless_starts();
        // The leader was deposed, or the epochs have skipped ahead.
        if self.partition.partition_epoch != partition_epoch {
            self.update_recovery();
            self.assert_invariants();
            effects.push(ControllerEffect::Metadata(self.image()));
        }
        true
    }

    /// Whether [`Self::check`] would accept this input.
    pub fn needs_check(&self, input: CheckInput) -> bool {
        let Some(history) = self.history() else { return false };
        match input {
            CheckInput::AllowDeletion { leader_epoch, below } => {
                // The offset only rises, and any offset is news while it is unknown (`None`).
                self.is_led_in(leader_epoch) && history.deletable < Some(below)
            }
            CheckInput::HasRecords { leader_epoch } => {
                self.is_led_in(leader_epoch) && !history.had_records
            }
            CheckInput::Restored { broker, broker_epoch } => {
                // A backup matters only if an election would otherwise trust this replica's log.
                self.is_current_epoch(broker, broker_epoch) && self.may_be_base(broker)
            }
            CheckInput::BeginEpoch { leader_epoch, .. } => {
                self.is_led_in(leader_epoch) && self.awaits_start()
            }
            CheckInput::Object(objection) => self.is_valid(objection),
        }
    }

    fn is_led_in(&self, epoch: Epoch) -> bool {
        self.partition.leader.is_some() && self.partition.leader_epoch == epoch
    }

    /// Whether an objection is current, and the controller's own metadata does not explain it.
    fn is_valid(&self, objection: Objection) -> bool {
        let Objection { broker, broker_epoch, leader_epoch, grounds } = objection;
        if !self.is_current_epoch(broker, broker_epoch) {
            return false;
        }
        if !self.partition.replicas.contains(&broker) {
            return false;
        }
        match grounds {
            Grounds::Committed { .. } | Grounds::EmptyLog => self.is_led_in(leader_epoch),
            // The objector's metadata may be behind, and lack a deletion that was allowed since.
            Grounds::LogStart(start) => {
                self.is_led_in(leader_epoch) && self.deletable().is_some_and(|below| below < start)
            }
            // The objector's log has this epoch, so the metadata has lost the change that issued
            // it. If the metadata has passed that epoch by now, nothing is left to do.
            Grounds::NewerEpoch(epoch) => {
                (self.partition.leader_epoch.0..LAST_SKIPPED_EPOCH).contains(&epoch.0)
            }
        }
    }

    /// Acts on a valid objection (rules W4, W5).
    fn on_objection(&mut self, objection: Objection) {
        let missing = match objection.grounds {
            Grounds::NewerEpoch(epoch) => return self.skip_epochs(epoch),
            Grounds::Committed { epoch, hw } => {
                Some(MissingRecord { objector: objection.broker, epoch, hw })
            }
            Grounds::LogStart(_) | Grounds::EmptyLog => None,
        };
        self.depose_leader(missing);
        self.distrust_starts();
    }

    pub(super) fn depose_leader(&mut self, missing: Option<MissingRecord>) {
        let leader = self.partition.leader.expect("an input of its epoch counts");
        self.open_dispute(Dispute::against(self, leader, missing));
    }

    /// Takes the claim of every replica, the leader included, to have all committed records.
    fn open_dispute(&mut self, dispute: Dispute) {
        let Some(history) = self.history_mut() else { return };
        history.dispute = Some(dispute);
        self.forget_logs();
        let partition = &mut self.partition;
        partition.last_leader = partition.leader.take().or(partition.last_leader);
        partition.isr = BTreeSet::new();
        partition.elr = BTreeSet::new();
        partition.leader_epoch.0 += 1;
        self.bump_partition_epoch();
    }

    /// Begins a leader epoch above any that a history which has issued `known` may have issued.
    fn skip_epochs(&mut self, known: Epoch) {
        let skip = |epoch: i32| {
            let room = (LAST_SKIPPED_EPOCH - epoch).clamp(1, LOST_EPOCHS);
            epoch + room
        };
        self.partition.leader_epoch.0 = skip(known.0);
        self.partition.partition_epoch.0 = skip(self.partition.partition_epoch.0);
        self.forget_reports();
        self.distrust_starts();
    }

    /// Stops trusting this metadata, which may lack the latest changes (rule W9). Every broker is
    /// fenced, the logs decide the next leader, and no epoch of the lost changes is issued again.
    pub fn distrust_history(&mut self) {
        self.sessions.clear();
        for broker in self.brokers.values_mut() {
            broker.state = BrokerState::Fenced;
        }
        self.last_epoch.0 += LOST_BROKER_EPOCHS;
        let Some(safeguards) = &mut self.safeguards else { return };
        // The lost changes may include an unclean election and deletions.
        safeguards.had_unclean_election = true;
        safeguards.history.deletable = None;
        self.forget_members();
        self.open_dispute(Dispute::default());
        self.skip_epochs(self.partition.leader_epoch);
        self.assert_invariants();
    }

    /// What this broker's replica may check.
    pub(super) fn checks_of(&self, broker: BrokerId) -> Option<Checks> {
        let history = self.history()?;
        // A replica in the ISR or the ELR has already given up what an unclean election lost.
        let is_eligible =
            self.partition.isr.contains(&broker) || self.partition.elr.contains(&broker);
        let from = if is_eligible { Epoch(0) } else { history.unclean_epoch };
        let must_follow = history.must_follow == Some((broker, self.partition.leader_epoch));
        let is_leader = self.partition.leader == Some(broker);
        let starts = history.starts.as_ref().filter(|_| is_leader);
        Some(Checks {
            defends_from: (!must_follow).then_some(from),
            deletable: history.deletable,
            had_records: history.had_records,
            awaits_start: is_leader && self.awaits_start(),
            epoch_start: starts.and_then(|starts| starts.start_of(self.partition.leader_epoch)),
        })
    }

    /// The history, if replicas check each other. They do so only if logs can be compared.
    pub(super) fn history(&self) -> Option<&History> {
        self.recovery.as_ref()?;
        Some(&self.safeguards.as_ref()?.history)
    }

    pub(super) fn history_mut(&mut self) -> Option<&mut History> {
        self.recovery.as_ref()?;
        Some(&mut self.safeguards.as_mut()?.history)
    }
}

#[cfg(test)]
mod tests;
