//! The controller of one partition: broker registration, ISR changes and leader election.
//!
//! Like the replica, the controller is a pure step function that uses no clock, file or socket. It
//! keeps no metadata log. Instead it publishes an image, a snapshot of the metadata, after each
//! change. The partition epoch counts the change records (rule K1). The controller learns of
//! possible data loss only from what a broker reports when it registers (rules BR1, BR2). If every
//! replica may have lost data, `controller/election.rs` elects a leader by comparing their logs.
//! It also learns of a loss from a replica that objects to its leader (`controller/checks.rs`).
//!
//! From metadata version 3 on, replicas check their leader, and a reassignment drops a replica only
//! after the others have flushed.

mod checks;
mod dispute;
mod election;
mod former;
mod reassignment;
mod recovery;
mod registry;
mod starts;
mod whole;

pub use checks::{CheckInput, Objection};
pub use dispute::{DeposedLeader, Dispute, MissingRecord};
pub use dispute::{DeposedLeader as Accused, MissingRecord as Accusation};
pub use reassignment::{FlushReport, Reassignment, ReassignmentError};
pub use recovery::Awaited;
pub use recovery::{LogReport, RecoveryInput};
pub use starts::{EpochStarts, Horizon};
pub use starts::{KEPT_STARTS, LogEnd};
pub use whole::WholeController;

use crate::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerImage, BrokerState, MetadataImage, Notice,
    PartitionImage,
};
use crate::replica::isr::effective_min_isr;
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, PartitionEpoch};
use checks::History;
use reassignment::Placement;
use recovery::Recovery;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Whether eligible leader replicas are enabled (KIP-966).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Elr {
    /// A replica that leaves the ISR stays eligible to lead if the remaining ISR is under min ISR
    /// (rules Z1, Z2).
    On,
    /// There is no ELR. Instead, the last member of an ISR is never removed (rule BR7), and leads
    /// again whatever it has lost. Elections by logs, objections and epoch starts need the ELR, so
    /// no metadata version has them without it.
    Off,
}

/// `unclean.leader.election.enable`: whether the controller, as a last resort, elects a replica
/// that may lack committed records (rules O2, O6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum UncleanElection {
    /// The partition becomes available again, even if records are lost.
    Allowed,
    /// The partition waits for a replica that has all committed records.
    Forbidden,
}

/// An input to the controller. All `now_ms` values come from one clock. An input whose `epoch` is
/// not the broker's registered epoch is ignored.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum ControllerInput {
    /// A new incarnation (process) of a broker registers (rules BR1, BR2). The request is rejected
    /// while the previous incarnation has a session.
    Register {
        broker: BrokerId,
        /// The broker epoch in the broker's clean shutdown file, if any (rule D3). The shutdown
        /// counts as clean only if this is the registered epoch.
        clean_shutdown: Option<BrokerEpoch>,
    },
    /// A broker's session has expired (rule BR3).
    SessionExpired { broker: BrokerId },
    /// A fenced broker has caught up with the metadata (rule BR4).
    Unfence { broker: BrokerId, epoch: BrokerEpoch },
    /// A broker requests a controlled shutdown (rule BR5).
    ShutDown { broker: BrokerId, epoch: BrokerEpoch },
    /// A broker renews its session.
    Heartbeat { now_ms: i64, broker: BrokerId, epoch: BrokerEpoch },
    /// Timer: expire sessions.
    Tick { now_ms: i64 },
    /// A leader proposes an ISR change.
    AlterPartition { from: BrokerId, request: AlterPartitionRequest },
    /// An operator moves the leadership.
    MoveLeader { to: BrokerId },
    /// An operator changes `min.insync.replicas`. Zero is ignored.
    ChangeMinIsr { min_isr: u32 },
}

/// The result of a [`ControllerInput::MoveLeader`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum MoveOutcome {
    Moved,
    /// The broker is already the leader.
    NotNeeded,
    /// The broker is not in the ISR, or not active.
    NotAvailable,
}

/// An action for the caller to execute. The effects of a step must be executed in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum ControllerEffect {
    /// Publish this image to every broker.
    Metadata(MetadataImage),
    /// Send an AlterPartition response.
    AnswerAlterPartition {
        to: BrokerId,
        /// The original request.
        proposal: AlterPartitionRequest,
        answer: AlterPartitionResponse,
    },
    /// Accept a registration.
    Registered {
        broker: BrokerId,
        /// The new broker epoch, which is larger than any assigned before.
        epoch: BrokerEpoch,
    },
    /// Reject a registration (rule BR1).
    RegistrationRefused {
        broker: BrokerId,
        /// DUPLICATE_BROKER_REGISTRATION: the previous incarnation still has a session.
        error: ErrorCode,
    },
    /// Respond to an operator's request to move the leadership.
    AnswerMoveLeader {
        /// The requested leader.
        to: BrokerId,
        outcome: MoveOutcome,
    },
}

/// The controller of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Controller {
    elr: Elr,
    unclean: UncleanElection,
    session_timeout_ms: i64,
    partition: PartitionImage,
    reassignment: Reassignment,
    brokers: BTreeMap<BrokerId, BrokerImage>,
    /// The time of each unfenced broker's last heartbeat.
    sessions: BTreeMap<BrokerId, i64>,
    last_epoch: BrokerEpoch,
    /// The state for elections by log comparison. It is `None` at klog's metadata version 1, where
    /// klog follows Kafka's rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recovery: Option<Recovery>,
    /// It is `None` below metadata version 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    safeguards: Option<Safeguards>,
}

/// The state of rules J12, T11 and W1 to W10.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Safeguards {
    /// The replicas that flush for the reassignment, with the partition epoch of their reports.
    flushing: BTreeMap<BrokerId, PartitionEpoch>,
    had_unclean_election: bool,
    #[serde(default)]
    history: History,
}

/// How a broker's process exited (rule D3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    /// Everything that the broker wrote is durable.
    Clean,
    /// The broker may have lost unflushed records.
    Unclean,
}

/// How a change record chooses the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Election {
    /// Keep the leader, unless the change removes a replica from the assignment (rule J5).
    Keep,
    /// Keep the leader if it is still eligible, otherwise elect another if possible (rule O2).
    Online,
    /// Elect this active broker, which is in the ISR or was chosen by comparing the logs.
    To(BrokerId),
    /// Elect this broker, although it may lack committed records (rule Y8).
    Anyway(BrokerId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ElectionResult {
    NoLeader,
    /// The leader has every committed record.
    Clean(BrokerId),
    /// The leader may lack committed records (rule O5).
    Unclean(BrokerId),
}

impl Controller {
    /// Creates the controller of a new partition. The replicas get broker epochs 1, 2, ..., and are
    /// all active and in the ISR. The first replica leads epoch 0.
    ///
    /// With [`Elr::On`] it has the rules of `klog serve`. The caller must give each replica its
    /// [`Self::notice`], and pass the replicas' reports to [`Self::check`], [`Self::recover`] and
    /// [`Self::confirm_flush`], as `examples/failover.rs` does.
    ///
    /// # Panics
    /// If `replicas` is empty or has duplicates, or `min_isr` is 0.
    pub fn new(replicas: Vec<BrokerId>, min_isr: u32, elr: Elr) -> Self {
        Self::at_version_1(replicas, min_isr, elr)
            .with_kept_starts(KEPT_STARTS)
            .with_nothing_deleted()
    }

    /// Like [`Self::new`], but with the rules of metadata version 1, for replaying an old history.
    /// They need no reports, and can lose a committed record of which a copy survives.
    ///
    /// [`Self::with_recovery_by_logs`], [`Self::with_safeguards`], [`Self::with_epoch_starts`] and
    /// [`Self::with_kept_starts`] upgrade it to versions 2 to 5. Each includes the versions before
    /// it and none goes back, so the order of the calls does not matter.
    ///
    /// # Panics
    /// If `replicas` is empty or has duplicates, or `min_isr` is 0.
    pub fn at_version_1(replicas: Vec<BrokerId>, min_isr: u32, elr: Elr) -> Self {
        assert!(min_isr >= 1, "min ISR must be at least 1");
        let isr: BTreeSet<BrokerId> = replicas.iter().copied().collect();
        assert_eq!(isr.len(), replicas.len(), "duplicate replica in {replicas:?}");
        let active = |epoch| BrokerImage { epoch: BrokerEpoch(epoch), state: BrokerState::Active };
        let brokers = replicas.iter().copied().zip((1..).map(active)).collect();
        let last_epoch = BrokerEpoch(replicas.len() as i64);
        let partition = PartitionImage {
            leader: Some(replicas[0]),
            leader_epoch: Epoch(0),
            partition_epoch: PartitionEpoch(0),
            replicas,
            isr,
            elr: BTreeSet::new(),
            last_leader: None,
            min_isr,
        };
        let unclean = UncleanElection::Forbidden;
        let sessions = BTreeMap::new();
        let session_timeout_ms = 9_000;
        Self {
            elr,
            unclean,
            session_timeout_ms,
            partition,
            reassignment: Reassignment::default(),
            brokers,
            sessions,
            last_epoch,
            recovery: None,
            safeguards: None,
        }
    }

    /// Sets `unclean.leader.election.enable`, which is off by default, as in Kafka (rule O6).
    #[must_use]
    pub fn with_unclean_election(mut self, unclean: UncleanElection) -> Self {
        self.unclean = unclean;
        self
    }

    /// Enables the rules up to metadata version 3: a replica is dropped only after the others
    /// have flushed (rules J11, J12), replicas learn of unclean elections (rule T11), an
    /// election doubts emptied logs (rule Y9), and replicas check each other (rules W1 to W8). The
    /// caller must give each replica its [`Self::notice`], and pass its reports to
    /// [`Self::confirm_flush`] and [`Self::check`].
    #[must_use]
    pub fn with_safeguards(mut self) -> Self {
        self = self.with_recovery_by_logs();

        // Any earlier election may have been unclean.
        let history = History { unclean_epoch: self.partition.leader_epoch, ..History::default() };
        self.safeguards.get_or_insert(Safeguards { history, ..Safeguards::default() });
        self
    }

    /// Sets `broker.session.timeout.ms`, which is 9 s by default, as in Kafka.
    #[must_use]
    pub fn with_session_timeout_ms(mut self, timeout_ms: i64) -> Self {
        self.session_timeout_ms = timeout_ms;
        self
    }

    /// Handles one input and appends the resulting effects.
    pub fn step(&mut self, input: ControllerInput, effects: &mut Vec<ControllerEffect>) {
        let before = (self.partition.clone(), self.brokers.clone());
        let mut responses = Vec::new();
        self.dispatch(input, &mut responses);
        // Note which replicas have been in the ISR, in case an election must later compare logs.
        self.update_recovery();
        self.assert_invariants();

        // A broker must learn its new broker epoch before it receives metadata with that epoch.
        // Registration responses therefore precede the metadata update, and all others follow it.
        let is_registration =
            |e: &ControllerEffect| matches!(e, ControllerEffect::Registered { .. });
        let (registrations, responses): (Vec<_>, Vec<_>) =
            responses.into_iter().partition(is_registration);
        effects.extend(registrations);
        if (&before.0, &before.1) != (&self.partition, &self.brokers) {
            effects.push(ControllerEffect::Metadata(self.image()));
        }
        effects.extend(responses);
    }

    fn dispatch(&mut self, input: ControllerInput, responses: &mut Vec<ControllerEffect>) {
        match input {
            ControllerInput::Register { broker, clean_shutdown } => {
                responses.push(match self.register(broker, clean_shutdown) {
                    Ok(epoch) => ControllerEffect::Registered { broker, epoch },
                    Err(error) => ControllerEffect::RegistrationRefused { broker, error },
                });
            }
            ControllerInput::SessionExpired { broker } => self.fence(broker),
            ControllerInput::Unfence { broker, epoch } if self.is_current_epoch(broker, epoch) => {
                self.unfence(broker);
            }
            ControllerInput::ShutDown { broker, epoch } if self.is_current_epoch(broker, epoch) => {
                self.shut_down(broker);
            }
            ControllerInput::Heartbeat { now_ms, broker, epoch }
                if self.is_current_epoch(broker, epoch) =>
            {
                self.sessions.insert(broker, now_ms);
            }
            ControllerInput::Unfence { .. }
            | ControllerInput::ShutDown { .. }
            | ControllerInput::Heartbeat { .. } => {}
            ControllerInput::Tick { now_ms } => self.expire_sessions(now_ms),
            ControllerInput::AlterPartition { from, request } => {
                let answer = self.alter_partition(&request);
                let proposal = request;
                let to = from;
                responses.push(ControllerEffect::AnswerAlterPartition { to, proposal, answer });
            }
            ControllerInput::MoveLeader { to } => {
                let outcome = self.move_leader(to);
                responses.push(ControllerEffect::AnswerMoveLeader { to, outcome });
            }
            ControllerInput::ChangeMinIsr { min_isr } => self.change_min_isr(min_isr),
        }
    }

    // ---- Broker registration and sessions (rules BR1 to BR7) ----

    /// Registers a new incarnation, which starts fenced (rule BR1). While the previous incarnation
    /// has a session, the request is a duplicate or premature, and changes nothing. Otherwise the
    /// previous incarnation is removed first, so that the new one never inherits its ISR
    /// membership.
    fn register(
        &mut self,
        broker: BrokerId,
        clean_shutdown: Option<BrokerEpoch>,
    ) -> Result<BrokerEpoch, ErrorCode> {
        if let Some(old) = self.brokers.get(&broker).copied() {
            if old.state != BrokerState::Fenced {
                return Err(ErrorCode::DuplicateBrokerRegistration);
            }
            let clean = clean_shutdown == Some(old.epoch);
            self.end_incarnation(broker, if clean { Shutdown::Clean } else { Shutdown::Unclean });
        }
        let epoch = BrokerEpoch(self.last_epoch.0 + 1);
        self.last_epoch = epoch;
        self.brokers.insert(broker, BrokerImage { epoch, state: BrokerState::Fenced });
        self.sessions.remove(&broker);
        Ok(epoch)
    }

    /// A broker that may have lost records leaves the ISR and the ELR (rule BR2). With the ELR
    /// disabled, clean and unclean shutdowns are treated the same (rule BR7).
    fn end_incarnation(&mut self, broker: BrokerId, shutdown: Shutdown) {
        let lost = (shutdown == Shutdown::Unclean && self.elr == Elr::On).then_some(broker);
        self.apply_change(self.isr_without(broker), lost, Election::Online);
    }

    /// A broker without a session leaves the ISR and loses the leadership (rule BR3).
    fn fence(&mut self, broker: BrokerId) {
        self.deactivate(broker, BrokerState::Fenced);
    }

    /// A broker in controlled shutdown leaves the ISR and loses the leadership (rule BR5).
    fn shut_down(&mut self, broker: BrokerId) {
        if self.is_active(broker) {
            self.deactivate(broker, BrokerState::ShuttingDown);
        }
    }

    fn deactivate(&mut self, broker: BrokerId, state: BrokerState) {
        self.sessions.remove(&broker);
        let Some(image) = self.brokers.get_mut(&broker) else {
            return;
        };
        image.state = state;
        self.apply_change(self.isr_without(broker), None, Election::Online);
    }

    /// The broker becomes active, and may be elected if there is no leader (rule BR4).
    fn unfence(&mut self, broker: BrokerId) {
        let Some(image) = self.brokers.get_mut(&broker) else {
            return;
        };
        if image.state != BrokerState::Fenced {
            return;
        }
        image.state = BrokerState::Active;
        if self.partition.leader.is_none() {
            self.apply_change(self.partition.isr.clone(), None, Election::Online);
        }
    }

    /// Expires sessions one broker at a time (KAFKA-13173). A broker that has sent no heartbeat yet
    /// is treated as if it sent one now. So is a broker whose last heartbeat lies in the future,
    /// which happens when the clock goes back.
    fn expire_sessions(&mut self, now_ms: i64) {
        let unfenced =
            |(id, b): (&BrokerId, &BrokerImage)| (b.state != BrokerState::Fenced).then_some(*id);
        let unfenced: Vec<BrokerId> = self.brokers.iter().filter_map(unfenced).collect();
        for broker in unfenced {
            let last_heartbeat = self.sessions.entry(broker).or_insert(now_ms);
            *last_heartbeat = now_ms.min(*last_heartbeat);
            if now_ms.saturating_sub(*last_heartbeat) > self.session_timeout_ms {
                self.fence(broker);
            }
        }
    }

    fn isr_without(&self, broker: BrokerId) -> BTreeSet<BrokerId> {
        self.partition.isr.iter().copied().filter(|&id| id != broker).collect()
    }

    // ---- AlterPartition ----

    /// Validates and applies a proposed ISR change. A no-op is accepted without a change record. A
    /// rejection for an ineligible member still bumps the partition epoch, which invalidates every
    /// other request based on the old epoch.
    fn alter_partition(&mut self, request: &AlterPartitionRequest) -> AlterPartitionResponse {
        let isr = request.isr.iter().map(|&(member, _)| member).collect();
        if let Some(error) = self.check_proposal(request, &isr) {
            if error == ErrorCode::IneligibleReplica {
                // Invalidate any copy of this request that is still in flight. The leader treats
                // the error as final (rule R2), so no copy may be accepted later (gap X6).
                self.bump_partition_epoch();
            }
            return AlterPartitionResponse::Refused(error);
        }
        self.apply_change(isr, None, Election::Keep);
        if self.partition.leader != Some(request.broker) {
            // The change was applied, but it removed the sender from the assignment (rule J7).
            return AlterPartitionResponse::Refused(ErrorCode::NewLeaderElected);
        }
        AlterPartitionResponse::Accepted {
            leader: self.partition.leader,
            leader_epoch: self.partition.leader_epoch,
            partition_epoch: self.partition.partition_epoch,
            isr: self.partition.isr.clone(),
        }
    }

    /// Validates a proposal, and returns the error of the first check that fails.
    fn check_proposal(
        &self,
        request: &AlterPartitionRequest,
        isr: &BTreeSet<BrokerId>,
    ) -> Option<ErrorCode> {
        let current = &self.partition;
        let assigned = |id: &BrokerId| current.replicas.contains(id);
        let member_may_join = |&(id, epoch): &(BrokerId, Option<BrokerEpoch>)| {
            let may = |b: &BrokerImage| {
                b.state == BrokerState::Active && epoch.is_none_or(|epoch| epoch == b.epoch)
            };
            self.brokers.get(&id).is_some_and(may)
        };

        let checks = [
            (
                self.is_current_epoch(request.broker, request.broker_epoch),
                ErrorCode::StaleBrokerEpoch,
            ),
            // An epoch that this controller does not know shows that there is a newer controller.
            (request.leader_epoch <= current.leader_epoch, ErrorCode::NotController),
            (request.partition_epoch <= current.partition_epoch, ErrorCode::NotController),
            (request.leader_epoch >= current.leader_epoch, ErrorCode::FencedLeaderEpoch),
            (current.leader == Some(request.broker), ErrorCode::InvalidRequest),
            (request.partition_epoch >= current.partition_epoch, ErrorCode::InvalidUpdateVersion),
            (isr.len() == request.isr.len(), ErrorCode::InvalidRequest),
            (isr.iter().all(assigned), ErrorCode::InvalidRequest),
            (isr.contains(&request.broker), ErrorCode::InvalidRequest),
            (request.isr.iter().all(member_may_join), ErrorCode::IneligibleReplica),
        ];
        checks.into_iter().find(|(passed, _)| !passed).map(|(_, error)| error)
    }

    // ---- Operator requests ----

    /// Moves the leadership to an active member of the ISR.
    fn move_leader(&mut self, to: BrokerId) -> MoveOutcome {
        if self.partition.leader == Some(to) {
            return MoveOutcome::NotNeeded;
        }
        if !self.partition.isr.contains(&to) || !self.is_active(to) {
            return MoveOutcome::NotAvailable;
        }
        self.apply_change(self.partition.isr.clone(), None, Election::To(to));
        MoveOutcome::Moved
    }

    /// Changes min ISR (rule Z4, gap X3). The same record clears the ELR (KAFKA-16540). It also
    /// bumps the partition epoch, which invalidates the proposals made under the old value. The
    /// last known leader does not depend on min ISR and is kept. So is the ELR of a partition
    /// without a leader, in which nothing can be committed under the new value (rule Z7).
    fn change_min_isr(&mut self, min_isr: u32) {
        if min_isr == 0 || min_isr == self.partition.min_isr {
            return;
        }
        self.partition.min_isr = min_isr;
        if self.partition.leader.is_some() || self.safeguards.is_none() {
            self.partition.elr.clear();
        }
        self.bump_partition_epoch();
    }

    // ---- Change records, elections and the ELR (rules K1, O1 to O6, Z1 to Z4) ----

    /// Applies an ISR change, an election and the ELR update as one change record (rule K1), unless
    /// nothing changes. `lost` is a broker that may have lost records, and is kept out of the ELR.
    fn apply_change(
        &mut self,
        target: BTreeSet<BrokerId>,
        lost: Option<BrokerId>,
        election: Election,
    ) {
        self.apply_record(self.placement(), target, lost, election);
    }

    /// Like `apply_change`, but also sets the assignment, which is the `placement` with its adding
    /// and removing replicas. The record may complete a reassignment (rules J3, J5, J6).
    fn apply_record(
        &mut self,
        mut placement: Placement,
        mut isr: BTreeSet<BrokerId>,
        lost: Option<BrokerId>,
        election: Election,
    ) {
        // With the safeguards, a reassignment that removes replicas is completed by
        // `confirm_flush`. Any other one ends here if its target is in the ISR, and the replicas
        // that it drops then leave `isr`.
        if self.safeguards.is_none() || placement.reassignment.removing.is_empty() {
            placement.complete(&mut isr);
        }

        // Store the assignment. `moved` says whether it has changed. A dropped replica may be the
        // leader, so a drop always checks whether another must be elected (rule J5).
        let drops = self.partition.replicas.iter().any(|id| !placement.replicas.contains(id));
        let election = if drops { Election::Online } else { election };
        let moved = self.place(placement);

        // Choose the leader, and then fit the ISR and the ELR to that choice.
        let mut elr = self.target_elr(&isr, lost);
        elr.retain(|id| self.partition.replicas.contains(id));
        let old = self.partition.leader;
        let elected = match election {
            Election::Keep => old.map_or(ElectionResult::NoLeader, ElectionResult::Clean),
            Election::To(broker) => ElectionResult::Clean(broker),
            Election::Anyway(broker) => ElectionResult::Unclean(broker),
            Election::Online => self.elect(&isr, &elr),
        };

        let leader = match elected {
            ElectionResult::NoLeader => None,
            ElectionResult::Clean(leader) => {
                if !isr.contains(&leader) {
                    // The leader was elected from the ELR, or by log comparison (rule O4).
                    isr = BTreeSet::from([leader]);
                    elr.remove(&leader);
                    if isr.len() >= self.min_isr() {
                        elr.clear();
                    }
                }
                Some(leader)
            }
            ElectionResult::Unclean(leader) => {
                // No other replica is known to match this leader's log (rule O5).
                isr = BTreeSet::from([leader]);
                elr.clear();
                // Having been in the ISR earlier no longer says anything about a replica's log.
                self.forget_members();

                // Tell the replicas that records before the new leader epoch may be gone, and that
                // even an empty log is legitimate. Otherwise they would object to this leader
                // (rules W1, W3).
                if let Some(safeguards) = &mut self.safeguards {
                    safeguards.had_unclean_election = true;
                    safeguards.history.unclean_epoch = Epoch(self.partition.leader_epoch.0 + 1);
                    safeguards.history.had_records = false;
                }
                Some(leader)
            }
        };

        // Without an ELR, the last member stays in the ISR, because only it may be elected later.
        if isr.is_empty() && self.elr == Elr::Off {
            isr.clone_from(&self.partition.isr); // Rule BR7
        }
        if !moved && leader == old && isr == self.partition.isr && elr == self.partition.elr {
            return;
        }

        // Something has changed, so the record is written.
        self.partition.last_leader = self.last_known_leader(leader);
        self.partition.leader = leader;
        self.partition.isr = isr;
        self.partition.elr = elr;
        self.bump_partition_epoch();

        // A drop also begins a leader epoch, which fences the fetches that the dropped replica sent
        // before it deleted its log (rule J6).
        if leader != old || drops {
            self.partition.leader_epoch = Epoch(self.partition.leader_epoch.0 + 1);
        }
    }

    /// Returns the last known leader, which is remembered for as long as the partition has no
    /// leader (rule Z3).
    fn last_known_leader(&self, next: Option<BrokerId>) -> Option<BrokerId> {
        if self.elr == Elr::Off || next.is_some() {
            return None;
        }
        self.partition.last_leader.or(self.partition.leader)
    }

    fn bump_partition_epoch(&mut self) {
        self.partition.partition_epoch = PartitionEpoch(self.partition.partition_epoch.0 + 1);
    }

    /// Returns the new ELR (rules Z1, Z2). The high watermark cannot advance while the ISR is under
    /// min ISR, so a replica that leaves such an ISR still has all committed records. That replica
    /// joins the ELR, unless it is `lost`, a broker that may have lost records.
    fn target_elr(&self, isr: &BTreeSet<BrokerId>, lost: Option<BrokerId>) -> BTreeSet<BrokerId> {
        if self.elr == Elr::Off || isr.len() >= self.min_isr() {
            return BTreeSet::new();
        }
        let current = self.partition.isr.union(&self.partition.elr);
        current.copied().filter(|id| !isr.contains(id) && Some(*id) != lost).collect()
    }

    /// Elects the current leader if it is eligible, or else the first eligible replica (rules O1,
    /// O2). If the ISR and the ELR are both empty, elects the last known leader, unless the
    /// controller waits to compare logs. As a last resort, elects the first active replica if
    /// unclean elections are allowed (rule O6).
    fn elect(&self, isr: &BTreeSet<BrokerId>, elr: &BTreeSet<BrokerId>) -> ElectionResult {
        let current = &self.partition;
        let candidates = if isr.is_empty() { elr } else { isr };
        let is_active = |id: &BrokerId| self.is_active(*id);
        let may_lead = |id: &BrokerId| candidates.contains(id) && is_active(id);
        let present = current.leader.filter(may_lead);
        if let Some(leader) = present.or_else(|| current.replicas.iter().copied().find(may_lead)) {
            return ElectionResult::Clean(leader);
        }

        let no_candidates = self.elr == Elr::On && candidates.is_empty() && !self.waits_for_logs();
        let last_known = current.last_leader.filter(|id| no_candidates && is_active(id));
        // In a dispute the logs decide, so not even an unclean election takes just any replica.
        let any = || match self.unclean {
            UncleanElection::Allowed if !self.is_disputed() => {
                current.replicas.iter().copied().find(is_active)
            }
            UncleanElection::Allowed | UncleanElection::Forbidden => None,
        };
        last_known.or_else(any).map_or(ElectionResult::NoLeader, ElectionResult::Unclean)
    }

    // ---- Accessors and invariants ----

    /// The current metadata.
    pub fn image(&self) -> MetadataImage {
        MetadataImage { partition: self.partition.clone(), brokers: self.brokers.clone() }
    }

    /// What this broker's replica must be told with the current image.
    pub fn notice(&self, broker: BrokerId) -> Notice {
        let Some(safeguards) = &self.safeguards else { return Notice::NONE };
        Notice {
            is_relied_on: self.relied_on().contains(&broker),
            had_unclean_election: safeguards.had_unclean_election,
            checks: self.checks_of(broker),
        }
    }

    /// The partition's replicas, leader, ISR, ELR and epochs.
    pub fn partition(&self) -> &PartitionImage {
        &self.partition
    }

    /// The registered brokers.
    pub fn brokers(&self) -> &BTreeMap<BrokerId, BrokerImage> {
        &self.brokers
    }

    /// The largest broker epoch assigned so far.
    pub fn last_broker_epoch(&self) -> BrokerEpoch {
        self.last_epoch
    }

    fn is_current_epoch(&self, broker: BrokerId, epoch: BrokerEpoch) -> bool {
        self.brokers.get(&broker).is_some_and(|b| b.epoch == epoch)
    }

    fn is_active(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|b| b.state == BrokerState::Active)
    }

    fn min_isr(&self) -> usize {
        effective_min_isr(self.partition.min_isr, self.partition.replicas.len()) as usize
    }

    /// Panics if an invariant is violated. It runs after every step, also in release builds.
    fn assert_invariants(&self) {
        let PartitionImage { leader, replicas, isr, elr, last_leader, .. } = &self.partition;
        assert!(leader.is_none_or(|l| isr.contains(&l)), "leader outside the ISR");
        assert!(leader.is_none_or(|l| self.is_active(l)), "leader not active");
        assert!(isr.union(elr).all(|id| replicas.contains(id)), "member outside the assignment");
        assert!(isr.is_disjoint(elr), "in ISR and ELR at once");
        assert!(isr.len() < self.min_isr() || elr.is_empty(), "ELR despite min ISR (Z1)");
        assert!(self.elr == Elr::On || elr.is_empty(), "ELR is off");
        assert!(!self.is_disputed() || leader.is_none(), "a leader despite a dispute (W5)");
        let inactive = isr.iter().any(|&id| !self.is_active(id));
        match self.elr {
            _ if replicas.is_empty() => {}
            Elr::On => {
                assert!(!inactive, "inactive member (BR3)");
                assert_eq!(leader.is_none(), isr.is_empty(), "members without a leader (O2)");
                let remembered = last_leader.is_some();
                assert_eq!(remembered, leader.is_none(), "wrong last known leader (Z3)");
                assert!(last_leader.is_none_or(|l| replicas.contains(&l)), "an unknown leader");
            }
            Elr::Off => {
                let waits = isr.len() == 1 && leader.is_none();
                assert!(!inactive || waits, "inactive member, and not the last (BR7)");
                assert_eq!(leader.is_none(), inactive, "members without a leader (O2)");
                assert!(!isr.is_empty(), "ISR emptied (BR7)");
                assert_eq!(*last_leader, None, "last known leader without an ELR (Z3)");
            }
        }
    }
}

#[cfg(test)]
mod tests;
