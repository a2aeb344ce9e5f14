//! The *ghost* state: history variables that record what clients were promised.
//!
//! Properties, witnesses and searches read the ghost state, but brokers and the controller never
//! do. The model and a replay use the same code to update it from the observable effects of each
//! step.

mod choice;
mod disks;
mod guarantee;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ActionKind;
use crate::action::{Acks, Action, Node};
use crate::bounds::{Elr, Unclean};
use crate::message::{ClientResponse, Image};
use crate::trace::CommittedRecord;
use crate::view::{BrokerView, Policy, ProcessState, Record, World};
pub use choice::Choice;
pub use disks::Disks;
use guarantee::Commit;
pub use guarantee::Exemption;

/// The history that properties need, and flags for violations that show in a step, not in a state.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Ghost {
    /// For each offset, the first value that was committed there. A value is committed when it is
    /// acknowledged with acks=all, or is below the high watermark of a broker that believes it is
    /// the leader.
    pub committed: Vec<Option<u8>>,
    /// For each offset, the committed record with its leader epoch. Unlike in `committed`, a later
    /// commit takes the place of a record that is [excused](Self::excused).
    #[serde(default)]
    pub latest: Vec<Option<Record>>,
    /// The offset and record of each committed record that the guarantee does not cover, ascending.
    #[serde(default)]
    pub excused: Vec<(u8, Record)>,
    /// The latest leader epoch that began with an [unclean](Self::unclean) election, or 0.
    #[serde(default)]
    pub unclean_epoch: u8,
    /// One bit for each [`Exemption`] that has applied in this run.
    #[serde(default)]
    pub exemptions: u8,
    /// For each offset, the leader's min ISR when the value was committed; 0 if none was committed.
    pub floors: Vec<u8>,
    /// For each offset, the first value that any live broker exposed to consumers (rule N3).
    pub read: Vec<Option<u8>>,
    /// For each committed offset, the value that was below a high watermark, until a power loss or
    /// a reassignment destroys its last copy.
    pub surviving: Vec<Option<u8>>,
    /// For each offset, the first value that was acknowledged there with acks=all. The list is kept
    /// only if the run starts [with it](Self::with_acknowledgements).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<Vec<Option<u8>>>,
    /// For each offset, a bit mask of the brokers that lost the committed record in a power loss.
    pub lost: Vec<u8>,
    /// Leaders have deleted the records below this offset.
    pub deleted: u8,
    /// For each value, starting at 1, a bit mask of the brokers that have held the record while its
    /// acks=all produce was delayed.
    pub held: Vec<u8>,
    /// A permitted unclean election took place, because no member of the ISR or ELR was available.
    /// An election that compares logs counts only if its leader may lack a committed record.
    pub unclean: bool,
    /// An offset showed two different values to readers.
    pub read_differs: bool,
    /// A leader's high watermark decreased within one leader epoch.
    pub leader_hw_fell: bool,
    /// An acks=all produce was acknowledged although fewer than min ISR brokers had ever held its
    /// record, or a different record was at its offset.
    pub dishonest: bool,
    /// A produce was rejected, but its record was appended.
    pub refused_written: bool,
    /// Two brokers were leaders of one epoch.
    pub epoch_shared: bool,
    /// The history of the idempotent producer's batches.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub sequences: Sequences,
    /// The history of wrong disks. It is kept only in runs with a budget of them.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub disks: Disks,
    /// What an operator chose in the latest unclean election, if that one was forced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub choice: Option<Choice>,
}

/// The history of an idempotent producer's batches, which reveals duplicates and gaps.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Sequences {
    /// The highest value that was appended. A retry may arrive at any time, so [`Ghost::held`] is
    /// kept for every value up to this one.
    pub highest: u8,
    /// A leader appended a value that its log had already.
    pub has_duplicate: bool,
    /// A leader appended a value although its log lacked the previous value.
    pub has_gap: bool,
}

impl Sequences {
    /// Notes that a leader appends `value`. `leader` is its state before the append.
    #[inline]
    fn note_append(&mut self, leader: &BrokerView, value: u8) {
        self.highest = self.highest.max(value);
        if holds(leader, value) {
            self.has_duplicate = true;
        }
        if value > 1 && !holds(leader, value - 1) {
            self.has_gap = true;
        }
    }
}

/// Kafka's error codes for a produce that the leader rejects without appending it.
const NOT_ENOUGH_REPLICAS: i16 = 19;
const INVALID_REQUIRED_ACKS: i16 = 21;

impl Ghost {
    /// The initial state of a run that remembers which records were acknowledged.
    pub fn with_acknowledgements() -> Self {
        Self { acknowledged: Some(Vec::new()), ..Self::default() }
    }

    /// Returns the offset and value of each committed record, unless it was deleted on purpose or
    /// its last copy was destroyed.
    #[inline]
    pub fn surviving(&self) -> impl Iterator<Item = CommittedRecord> {
        let slots = (0..=u8::MAX).zip(&self.surviving).skip(self.deleted.into());
        slots.filter_map(|(offset, value)| Some((offset, (*value)?)))
    }

    /// The records committed since `before`.
    #[inline]
    pub fn committed_since(&self, before: &Self) -> Vec<CommittedRecord> {
        let value_at = |ghost: &Self, offset: usize| ghost.committed.get(offset).copied().flatten();
        let new_offsets =
            (0..self.committed.len()).filter(|offset| value_at(before, *offset).is_none());
        new_offsets.filter_map(|offset| Some((offset as u8, value_at(self, offset)?))).collect()
    }

    /// Whether a step can change the ghost state. The result does not depend on nodes that the step
    /// leaves unchanged.
    pub fn is_affected_by<W: World>(
        before: &W,
        after: &W,
        action: Action,
        responses: &[ClientResponse],
    ) -> bool {
        let old = &before.controller().image;
        let new = &after.controller().image;
        let affects = |node: Node| {
            let old = before.broker(node);
            let new = after.broker(node);
            !std::ptr::eq(old, new) && affects_ghost(old, new)
        };

        old.leader_epoch != new.leader_epoch
            || always_affects_ghost(action)
            || shares_epoch(old, new)
            || acknowledges_or_rejects(action, responses)
            || after.nodes().any(affects)
    }

    /// Returns the ghost state after a step, or `None` if it is unchanged.
    ///
    /// Searches memoize the result, and the cache key has only part of the state of nodes that are
    /// not involved in the step. For such nodes, this function may read only a broker's log and
    /// delayed produces, and the controller's assignment.
    pub fn after<W: World>(
        &self,
        before: &W,
        after: &W,
        action: Action,
        responses: &[ClientResponse],
    ) -> Option<Self> {
        if !Self::is_affected_by(before, after, action, responses) {
            return None;
        }

        let old_image = &before.controller().image;
        let new_image = &after.controller().image;
        let mut ghost = self.clone();

        // What the action itself destroys, deletes or appends. A power loss counts towards the min
        // ISR copies whose loss excuses a record, unless the protocol never elects such a log
        // cleanly.
        if let Action::PowerLoss { broker, keep } = action
            && !after.elects_only_intact_logs()
        {
            ghost.power_lost(before.broker(broker), broker, keep);
        }
        ghost.forget_destroyed(before, after, action);
        if let Action::DeleteRecords { broker, .. } = action {
            ghost.delete(before.broker(broker), after.broker(broker).log_start);
        }
        if let Action::Send { broker, value } = action
            && after.log(broker).len() > before.log(broker).len()
        {
            ghost.sequences.note_append(before.broker(broker), value);
        }

        // What the controller has decided: a second leader in one epoch is a violation, and an
        // unclean election excuses the records of earlier epochs.
        if shares_epoch(old_image, new_image) {
            ghost.epoch_shared = true;
        }
        if self.elects_uncleanly(before, after, action) {
            ghost.note_unclean_election(after, action);
        }

        // What producers and consumers can now see. A broker that the step has not touched is often
        // the same object in both states.
        ghost.record_responses(before, after, action, responses);
        for node in after.nodes() {
            let old_view = before.broker(node);
            let new_view = after.broker(node);
            if !std::ptr::eq(old_view, new_view) && old_view != new_view {
                ghost.observe(after, node, old_view);
            }
        }
        ghost.track_holders(after);

        // Note the disks that lose records unnoticed, and whether the replicas keep their committed
        // records despite that. The metadata has a history in every run in which that can happen.
        if new_image.history.is_some() {
            ghost.follow_disks(before, after, action);
        }
        (ghost != *self).then_some(ghost)
    }

    /// Whether the step elects a leader in a way that may lose committed records.
    fn elects_uncleanly<W: World>(&self, before: &W, after: &W, action: Action) -> bool {
        let old = &before.controller().image;
        let new = &after.controller().image;
        let Some(leader) = new.leader else { return false };
        if old.leader_epoch == new.leader_epoch {
            return false;
        }

        match action {
            Action::ForceElection { .. } => true,
            // The election that ends a dispute is judged by `dispute-loses-nothing`.
            _ if before.controller().dispute.is_some() => false,
            Action::ElectByLogs => {
                // A former leader that a reassignment has removed may still commit records, but the
                // controller does not see that broker's log. Unless the remaining replicas have
                // flushed those records, the election may lose them.
                let is_unheard = |node: Node| !new.is_replica(node) && !after.log(node).is_empty();
                !self.is_complete(after.broker(leader))
                    || (!after.drops_after_flush() && after.nodes().any(is_unheard))
            }
            _ => is_unclean(old, new, unclean_registration(before, action), after.policy()),
        }
    }

    /// Excuses the records of earlier epochs, and remembers the log that an operator chose.
    fn note_unclean_election<W: World>(&mut self, after: &W, action: Action) {
        let image = &after.controller().image;
        self.unclean = true;
        self.excuse_before(image.leader_epoch);
        if action == Action::ElectByLogs {
            self.exempt(Exemption::ElectionByLogs);
            return;
        }

        self.exempt(Exemption::UncleanElection);
        self.choice = match (action, image.leader) {
            (Action::ForceElection { .. }, Some(leader)) => {
                Some(Choice::of(image.leader_epoch, after.broker(leader)))
            }
            _ => None,
        };
    }

    /// Records the responses to acks=all produces.
    fn record_responses<W: World>(
        &mut self,
        before: &W,
        after: &W,
        action: Action,
        responses: &[ClientResponse],
    ) {
        let (Action::Verdict { broker: acker }
        | Action::Send { broker: acker, .. }
        | Action::Produce { broker: acker, acks: Acks::All }) = action
        else {
            return;
        };
        for response in responses {
            match (response.error, response.offset) {
                (0, Some(offset)) => {
                    // Pass both states, because this step may itself have appended the record.
                    let views = [before.broker(acker), after.broker(acker)];
                    self.acknowledge(after.brokers(), views, offset, response.value);
                }
                // Skip idempotent batches: a retry may be rejected although its first attempt is in
                // the log.
                (NOT_ENOUGH_REPLICAS | INVALID_REQUIRED_ACKS, _)
                    if !matches!(action, Action::Send { .. }) =>
                {
                    let is_written = |node: Node| holds(after.broker(node), response.value);
                    if (1..=after.brokers()).any(is_written) {
                        self.refused_written = true;
                    }
                }
                _ => {}
            }
        }
    }

    /// Records a successful acks=all produce, which commits `value` at `offset`. `acker` is the
    /// acknowledging broker's state before and after the step.
    fn acknowledge(&mut self, brokers: Node, acker: [&BrokerView; 2], offset: u8, value: u8) {
        // The defaults apply to a broker that acknowledges without leading, which takes a fault.
        let min_isr = acker.iter().find_map(|view| view.known_min_isr(brokers)).unwrap_or(1);
        let epoch = acker.iter().find_map(|view| view.leads()).unwrap_or(0);
        let mut at_offset = acker.iter().filter_map(|view| view.log.get(usize::from(offset)));

        // If the record is not at its offset, the acknowledgement is flagged below, and still
        // counts.
        let in_log = at_offset.find(|record| record.value == value).copied();
        let record = in_log.unwrap_or(Record { epoch, value });
        let [acker_before, _] = acker;
        let is_deleted = offset < acker_before.log_start;

        // The placeholder of a deleted record commits nothing. `is_news` is for a high watermark
        // that passes the record, so an acknowledgement alone does not cover an excused record
        // again.
        if !is_deleted || self.committed_at(offset).is_none() {
            self.commit(offset, record, Commit { epoch, min_isr, is_news: false });
        }
        if let Some(mut acknowledged) = self.acknowledged.take() {
            self.show(&mut acknowledged, offset, record);
            self.acknowledged = Some(acknowledged);
        }

        // Nobody can copy a deleted record, so a min ISR that rose after its commit does not apply.
        let needed_copies = match self.floors.get(usize::from(offset)) {
            Some(&min_isr_at_commit) if is_deleted => min_isr.min(min_isr_at_commit),
            _ => min_isr,
        };
        // One bit for each broker that has held the record.
        let holders = self.held.get(usize::from(value) - 1).copied().unwrap_or(0);
        // A follower whose log start was altered vouches for offsets that it never had.
        let is_replicated =
            holders.count_ones() >= u32::from(needed_copies) || self.disks.is_altered;

        // A deleted record is not in the log, so compare the response with the committed value.
        let is_other_committed = is_deleted
            && self.covers((offset, value))
            && self.committed_at(offset).is_none_or(|committed| committed.value != value);
        if !is_replicated || in_log.is_none() || is_other_committed {
            self.dishonest = true;
        }
    }

    /// Forgets each committed record whose last copy this step destroyed, if that is exempt.
    fn forget_destroyed<W: World>(&mut self, before: &W, after: &W, action: Action) {
        for record in self.surviving().collect::<Vec<_>>() {
            let has_copy = |world: &W, node: Node| self.has_copy(world.broker(node), record);
            if after.nodes().any(|node| has_copy(after, node)) {
                continue;
            }

            let (offset, _) = record;
            let mut holders = before.nodes().filter(|node| has_copy(before, *node));
            // After a forced election, an older record may lose its last copy to a fetch response:
            // a leader from before the election has told the follower to truncate, and no rule can
            // stop a response that is on its way. The election excuses that.
            let is_response = matches!(action, Action::DeliverFetchAnswer { .. });
            let by_choice =
                (is_response && self.predates_choice(offset)).then_some(Exemption::UncleanElection);
            if let Some(reason) =
                holders.find_map(|holder| excuse(after, action, holder).or(by_choice))
            {
                self.surviving[usize::from(offset)] = None;
                self.exempt(reason);
            }
        }
    }

    /// Whether this broker has every committed record that it has not deleted.
    #[inline]
    fn is_complete(&self, broker: &BrokerView) -> bool {
        self.latest_values().all(|(offset, value)| {
            let is_deleted = broker.log.get(usize::from(offset)) == Some(&Record::DELETED);
            is_deleted || self.has_copy(broker, (offset, value))
        })
    }

    /// Records the values that are readable or committed on `broker` after a step. Flags a changed
    /// value, or a decrease of a leader's HW. `old` is the broker's state before the step.
    fn observe<W: World>(&mut self, world: &W, broker: Node, old: &BrokerView) {
        if !world.is_up(broker) {
            return;
        }

        let view = world.broker(broker);
        let leads = view.leads();
        if leads.is_some() && leads == old.leads() && view.hw < old.hw {
            self.leader_hw_fell = true;
        }

        let records_below =
            |end: u8| view.records().take_while(move |(offset, _)| *offset < end.into());
        if let Some((epoch, min_isr)) = leads.zip(view.known_min_isr(world.brokers())) {
            // An unclean election excuses all earlier records. Those with which a later leader
            // begins its epoch are covered again.
            if leads != old.leads() && epoch >= self.unclean_epoch {
                self.inherit(view);
            }
            // After a forced election, note how much of the chosen log is committed again.
            self.commit_choice(epoch, view);

            // Everything below a leader's high watermark is committed. `is_news` says that the high
            // watermark has passed the record in this step. Only then can an excused record be
            // covered again.
            for (offset, record) in records_below(view.hw) {
                let is_news = offset >= old.hw.into();
                self.commit(offset as u8, *record, Commit { epoch, min_isr, is_news });
                if world.policy().unclean == Unclean::Allowed || self.choice.is_some() {
                    self.forget_replaced(offset as u8);
                }
                self.note_copy(offset as u8, *record);
            }
        }

        // Consumers must never see two values at one offset, on whichever broker they read.
        let mut read = std::mem::take(&mut self.read);
        for (offset, record) in records_below(world.readable(broker)) {
            let is_consistent = self.show(&mut read, offset as u8, *record);
            if !is_consistent {
                self.read_differs = true;
            }
            self.note_copy(offset as u8, *record);
        }
        self.read = read;
    }

    /// Adds a record to the values that clients were `shown`. Returns false if they were shown
    /// another value at this offset, and neither is excused.
    #[inline]
    fn show(&self, shown: &mut Vec<Option<u8>>, offset: u8, record: Record) -> bool {
        let first = first_value(shown, offset, record.value);
        if first == record.value || self.is_excused(offset, record) {
            return true;
        }
        if self.covers((offset, first)) {
            return false;
        }
        shown[usize::from(offset)] = Some(record.value);
        true
    }

    /// Stops tracking the copies of a record that another has replaced, as an operator allowed.
    #[inline]
    fn forget_replaced(&mut self, offset: u8) {
        let latest = self.committed_at(offset).map(|record| record.value);
        if let Some(slot) = self.surviving.get_mut(usize::from(offset)).filter(|_| self.unclean) {
            slot.take_if(|value| Some(*value) != latest);
        }
    }

    /// Notes that a copy exists at a committed offset, unless another record has replaced this one.
    #[inline]
    fn note_copy(&mut self, offset: u8, record: Record) {
        let Some(committed) = self.committed_at(offset) else { return };
        if committed == record || !self.is_excused(offset, record) {
            first_value(&mut self.surviving, offset, record.value);
        }
    }

    /// Tracks which brokers have held the record of each delayed produce. The idempotent producer's
    /// records stay tracked after their produce completes, because a retry may arrive at any time.
    fn track_holders<W: World>(&mut self, world: &W) {
        let brokers = || (1..=world.brokers()).map(|node| (node, world.broker(node)));
        let delayed =
            brokers().flat_map(|(_, view)| view.waiting.iter().map(|produce| produce.value));
        let values = delayed.chain(1..=self.sequences.highest);
        // Bit `v` is set if value `v` is tracked.
        let tracked: u128 = values.fold(0, |set, value| set | (1 << value));

        // Entry `v - 1` is for value `v`. Its bit `n - 1` is set if broker `n` has held the value.
        let mut held = Vec::new();
        for value in (1..128).take_while(|value| tracked >> value != 0) {
            let mut holders = 0;
            if tracked & (1 << value) != 0 {
                holders = self.held.get(usize::from(value) - 1).copied().unwrap_or(0);
                for (node, _) in brokers().filter(|(_, view)| holds(view, value)) {
                    holders |= 1 << (node - 1);
                }
            }
            held.push(holders);
        }
        self.held = held;
    }
}

/// Whether the ghost state must note this action, even if it changes no log, epoch or response.
#[inline]
fn always_affects_ghost(action: Action) -> bool {
    match ActionKind::of(action) {
        ActionKind::RollBack => true,
        ActionKind::Produce
        | ActionKind::DeliverFetch
        | ActionKind::DeliverFetchAnswer
        | ActionKind::Verdict
        | ActionKind::ApplyMetadata
        | ActionKind::LagCheck
        | ActionKind::DeliverAlterPartition
        | ActionKind::DeliverAlterPartitionAnswer
        | ActionKind::Crash
        | ActionKind::PowerLoss
        | ActionKind::Restart
        | ActionKind::Fence
        | ActionKind::Unfence
        | ActionKind::Move
        | ActionKind::Checkpoint
        | ActionKind::FenceRunning
        | ActionKind::ShutDown
        | ActionKind::Stop
        | ActionKind::Reset
        | ActionKind::Resend
        | ActionKind::ChangeMinIsr
        | ActionKind::TimeOut
        | ActionKind::Truncate
        | ActionKind::Tick
        | ActionKind::ClockJump
        | ActionKind::ClockSetback
        | ActionKind::DeleteRecords
        | ActionKind::ControllerFailover
        | ActionKind::AskOldController
        | ActionKind::StepDown
        | ActionKind::Flush
        | ActionKind::Reassign
        | ActionKind::Send
        | ActionKind::ElectByLogs
        | ActionKind::ForceElection
        | ActionKind::CompleteReassignment
        | ActionKind::AlterDisk
        | ActionKind::Object
        | ActionKind::ReportRecords
        | ActionKind::BeginEpoch
        | ActionKind::Snapshot => false,
    }
}

/// Returns why `one-copy-suffices` leaves out a last copy that `holder` has lost in this step.
fn excuse<W: World>(world: &W, action: Action, holder: Node) -> Option<Exemption> {
    let is_moving = !world.controller().image.is_settled_replica(holder);
    match action {
        Action::PowerLoss { .. } => Some(Exemption::LastCopyLostPower),
        Action::RollBack { .. } => Some(Exemption::LastCopyOnWrongDisk),
        _ if is_moving && !flushes_outlast_a_drop(world) => Some(Exemption::LastCopyReassigned),
        Action::DeliverFetchAnswer { .. } if world.names_stale_truncation() => {
            Some(Exemption::StaleTruncation)
        }
        _ => None,
    }
}

/// Whether the replicas that remain after a reassignment have every committed record (rule J11).
pub(crate) fn flushes_outlast_a_drop<W: World>(world: &W) -> bool {
    world.drops_after_flush() && !world.ghost().disks.has_gone_back
}

#[inline]
fn holds(view: &BrokerView, value: u8) -> bool {
    view.log.iter().any(|record| record.value == value)
}

/// Whether the step acknowledges an acks=all produce, or rejects one before the append.
#[inline]
fn acknowledges_or_rejects(action: Action, responses: &[ClientResponse]) -> bool {
    let acks_all = matches!(
        action,
        Action::Verdict { .. } | Action::Send { .. } | Action::Produce { acks: Acks::All, .. }
    );
    acks_all
        && responses.iter().any(|response| {
            matches!(response.error, 0 | NOT_ENOUGH_REPLICAS | INVALID_REQUIRED_ACKS)
        })
}

/// Whether the broker changed in a field that the ghost state depends on.
#[inline]
fn affects_ghost(old: &BrokerView, new: &BrokerView) -> bool {
    old.hw != new.hw
        || old.leads() != new.leads()
        || old.log != new.log
        || old.log_start != new.log_start
        || old.waiting != new.waiting
}

/// Whether the leader changed without a leader epoch bump.
#[inline]
fn shares_epoch(old: &Image, new: &Image) -> bool {
    if old.leader == new.leader || old.leader_epoch != new.leader_epoch {
        return false;
    }
    match (old.leader.or(old.last_leader), new.leader) {
        (Some(former), Some(leader)) => former != leader,
        _ => false,
    }
}

/// Returns the broker that registers in this step after an unclean shutdown. It may have lost the
/// tail of its log, so it does not count as a member of the ISR or ELR (rule BR2).
fn unclean_registration<W: World>(before: &W, action: Action) -> Option<Node> {
    let Action::Restart { broker } = action else { return None };
    let BrokerView { life, broker_epoch, .. } = *before.broker(broker);
    let registered = before.controller().image.registered(broker).epoch;
    (life != ProcessState::Stopped || broker_epoch != registered).then_some(broker)
}

/// Whether the election was unclean and permitted: no remaining member of ISR or ELR could lead,
/// and the policy allows the choice (rules O2, O6).
#[inline]
fn is_unclean(old: &Image, new: &Image, unclean_broker: Option<Node>, policy: Policy) -> bool {
    let members =
        || old.isr.iter().chain(&old.elr).filter(|member| Some(**member) != unclean_broker);
    let Some(leader) = new.leader.filter(|leader| !members().any(|member| member == leader)) else {
        return false;
    };
    let is_active = |member: &Node| new.is_active(*member);
    if members().any(is_active) {
        return false;
    }

    let is_last_known_leader = policy.elr == Elr::On && old.last_leader == Some(leader);
    policy.unclean == Unclean::Allowed || (is_last_known_leader && members().next().is_none())
}

/// Stores `value` at `offset` unless the slot is taken; returns the slot's value.
#[inline]
fn first_value(values: &mut Vec<Option<u8>>, offset: u8, value: u8) -> u8 {
    let index = usize::from(offset);
    if values.len() <= index {
        values.resize(index + 1, None);
    }
    *values[index].get_or_insert(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{delete_first_record, healthy};
    use crate::view::Role;
    use crate::view::{ClusterView, DelayedProduce};

    // In `healthy()`, b1 (`brokers[0]`) leads b2 in epoch 1, with min ISR 2. Both have the
    // committed values 1 and 2. The high watermark is 2 on b1, and 1 on b2.

    /// An action that means nothing by itself, for tests of the change between two states.
    const STEP: Action = Action::Verdict { broker: 1 };

    #[test]
    fn a_deletion_is_recorded_and_exposes_no_value() {
        let (before, mut after) = (healthy(), healthy());
        delete_first_record(&mut after, 1);
        let ghost = before.ghost_after(&after, Action::DeleteRecords { broker: 1, to: 1 }, &[]);
        assert_eq!((ghost.deleted, &ghost.read), (1, &vec![None, Some(2)]));
        assert_eq!(ghost.committed, [Some(1), Some(2)]);
        assert_eq!(before.ghost_after(&after, STEP, &[]).deleted, 0, "only DeleteRecords counts");
    }

    #[test]
    fn the_first_value_at_an_offset_is_kept() {
        // b1's high watermark rises from 0 to 2, which commits both records.
        let mut start = healthy();
        start.ghost = Ghost::default();
        let mut before = start.clone();
        before.brokers[0].hw = 0;
        let mut world = start.clone();
        world.ghost = before.ghost_after(&start, STEP, &[]);
        assert_eq!(world.ghost.committed, [Some(1), Some(2)]);
        assert_eq!(
            (&world.ghost.read, &world.ghost.floors),
            (&vec![Some(1), Some(2)], &vec![2, 2])
        );

        let mut other = world.clone();
        other.brokers[1].log[0].value = 9;
        let ghost = world.ghost_after(&other, STEP, &[]);
        assert!(ghost.read_differs, "b2 shows another value at offset 0");
        assert_eq!(ghost.committed, [Some(1), Some(2)]);

        let mut fallen = world.clone();
        fallen.brokers[0].hw = 1;
        assert!(world.ghost_after(&fallen, STEP, &[]).leader_hw_fell);
        *fallen.leader().0 = 2;
        assert!(!world.ghost_after(&fallen, STEP, &[]).leader_hw_fell, "allowed across epochs");
    }

    fn lose_power(world: &mut ClusterView, broker: Node, keep: u8) {
        let mut after = world.clone();
        let view = &mut after.brokers[usize::from(broker) - 1];
        view.log.truncate(keep.into());
        (view.life, view.hw) = (ProcessState::PowerLost, 0);
        let ghost = world.ghost_after(&after, Action::PowerLoss { broker, keep }, &[]);
        world.ghost = ghost;
    }

    #[test]
    fn only_the_loss_of_a_committed_record_counts_against_the_claim() {
        let mut world = healthy();
        world.ghost.committed = vec![Some(1)];
        lose_power(&mut world, 1, 1);
        assert_eq!(world.ghost.lost, [0; 0]);
        lose_power(&mut world, 1, 0);
        lose_power(&mut world, 1, 0);
        assert_eq!(world.ghost.lost, [0b1]);
        assert!(!world.ghost.outside_claim());
        world.ghost.floors[0] = 1;
        assert!(world.ghost.outside_claim(), "the minimum was one when it was committed");
    }

    #[test]
    fn losses_are_counted_per_record() {
        let mut world = healthy();
        lose_power(&mut world, 2, 1);
        world.ghost.committed[1] = None;
        lose_power(&mut world, 1, 0);
        assert_eq!(world.ghost.lost, [0b1, 0b10]);
        assert!(!world.ghost.outside_claim());
        lose_power(&mut world, 2, 0);
        assert!(world.ghost.outside_claim());
    }

    /// b2 has lost its second record, and has begun to lead after an unclean election.
    fn after_an_unclean_election() -> ClusterView {
        let mut world = healthy();
        world.ghost = Ghost::default();
        let mut before = world.clone();
        before.brokers[0].hw = 0;
        world.ghost = before.ghost_after(&world, STEP, &[]);
        world.ghost.unclean = true;
        world.ghost.excuse_before(2);
        let mut after = world.clone();
        after.brokers[1] = world.brokers[0].clone();
        after.brokers[1].log.pop();
        after.brokers[1].hw = 1;
        let Role::Leader { epoch, .. } = &mut after.brokers[1].role else { panic!("b2 leads") };
        *epoch = 2;
        after.ghost = world.ghost_after(&after, STEP, &[]);
        after
    }

    #[test]
    fn an_unclean_election_excuses_only_what_its_leader_lacks() {
        let ghost = after_an_unclean_election().ghost;
        assert!(ghost.covers((0, 1)) && !ghost.covers((1, 2)));
        assert_eq!(ghost.covered_end(), 1);
    }

    #[test]
    fn a_record_that_replaces_a_lost_one_is_covered() {
        let before = after_an_unclean_election();
        let mut after = before.clone();
        after.brokers[1].log.push(Record { epoch: 2, value: 3 });
        after.brokers[1].hw = 2;
        after.ghost = before.ghost_after(&after, STEP, &[]);
        let ghost = &after.ghost;
        assert!(ghost.latest_values().eq([(0, 1), (1, 3)]));
        assert_eq!(ghost.read, [Some(1), Some(3)]);
        assert_eq!(ghost.committed, [Some(1), Some(2)], "the loss is still known");
        assert!(ghost.covers((1, 3)) && !ghost.covers((1, 2)) && !ghost.read_differs);
        let mut deposed = after.clone();
        deposed.brokers[0].log.push(Record { epoch: 1, value: 4 });
        deposed.brokers[0].hw = 3;
        let ghost = after.ghost_after(&deposed, STEP, &[]);
        assert!(ghost.latest_values().eq([(0, 1), (1, 3), (2, 4)]));
        assert!(ghost.covers((1, 3)) && !ghost.covers((2, 4)), "b1 was deposed uncleanly");
    }

    #[test]
    fn an_earlier_attempt_is_no_copy_of_a_retried_record() {
        let world = after_an_unclean_election();
        let mut other = world.brokers[0].clone();
        assert!(world.ghost.has_copy(&other, (1, 2)));
        other.log[1].epoch = 0;
        assert!(!world.ghost.has_copy(&other, (1, 2)));
    }

    #[test]
    fn a_destroyed_record_does_not_survive_but_stays_read() {
        let mut before = healthy();
        before.ghost.read = before.ghost.committed.clone();
        before.ghost.surviving = before.ghost.committed.clone();
        before.brokers[1].log.pop();
        let mut after = before.clone();
        after.brokers[0].log.pop();
        after.brokers[0].life = ProcessState::PowerLost;
        let ghost = before.ghost_after(&after, Action::PowerLoss { broker: 1, keep: 1 }, &[]);
        assert_eq!(ghost.surviving, [Some(1), None]);
        assert_eq!(ghost.read, [Some(1), Some(2)]);
    }

    #[test]
    fn an_acknowledgement_is_honest_if_enough_brokers_have_held_the_record() {
        const REQUEST_TIMED_OUT: i16 = 7;

        // The produce of value 2 is delayed, and `held` has a bit for each broker that has held it.
        let waiting = |held: u8| {
            let mut world = healthy();
            world.brokers[0].waiting = vec![DelayedProduce { offset: 1, value: 2, epoch: 1 }];
            world.ghost.held = vec![0, held];
            world
        };
        let response = |error, offset| [ClientResponse { value: 2, error, offset }];
        let respond = |world: &ClusterView, responses: &[ClientResponse]| {
            world.ghost_after(&healthy(), STEP, responses)
        };
        let honest = respond(&waiting(0b11), &response(0, Some(1)));
        assert!(!honest.dishonest && honest.held.is_empty(), "no produce is delayed");
        assert!(
            respond(&waiting(0b01), &response(0, Some(1))).dishonest,
            "one broker, and two are needed"
        );
        assert!(respond(&waiting(0b11), &response(0, Some(0))).dishonest, "not its own record");
        assert!(!respond(&waiting(0b01), &response(REQUEST_TIMED_OUT, Some(1))).dishonest);
        assert!(respond(&waiting(0b11), &response(NOT_ENOUGH_REPLICAS, None)).refused_written);
        let held = healthy().ghost_after(&waiting(0), STEP, &[]).held;
        assert_eq!(held, [0, 0b11], "both hold the delayed record");
    }

    #[test]
    fn only_an_alteration_excuses_a_missing_copy_and_none_excuses_another_record() {
        let is_honest = |disks: Disks, offset: u8| {
            let mut world = healthy();
            world.brokers[0].waiting = vec![DelayedProduce { offset: 1, value: 2, epoch: 1 }];
            (world.ghost.held, world.ghost.disks) = (vec![0, 0b01], disks);
            let response = ClientResponse { value: 2, error: 0, offset: Some(offset) };
            !world.ghost_after(&healthy(), STEP, &[response]).dishonest
        };
        let altered = || Disks { is_altered: true, ..Disks::default() };

        assert!(is_honest(altered(), 1));
        assert!(!is_honest(altered(), 0));
        assert!(!is_honest(Disks { has_gone_back: true, ..Disks::default() }, 1));
    }

    #[test]
    fn a_deleted_record_needs_only_the_copies_of_its_commit() {
        let is_honest = |world: &ClusterView, floor: u8| {
            let mut world = world.clone();
            world.brokers[0].waiting = vec![DelayedProduce { offset: 0, value: 1, epoch: 1 }];
            (world.ghost.held, world.ghost.floors[0]) = (vec![0b01], floor);
            let mut after = world.clone();
            after.brokers[0].waiting.clear();
            let response = ClientResponse { value: 1, error: 0, offset: Some(0) };
            !world.ghost_after(&after, STEP, &[response]).dishonest
        };
        let mut world = healthy();
        assert!(!is_honest(&world, 1), "the record could have been copied since");
        world.brokers[0].log_start = 1;
        assert!(is_honest(&world, 1));
        assert!(!is_honest(&world, 2));
    }

    #[test]
    fn only_an_allowed_election_of_last_resort_ends_the_claim() {
        // There is no leader and no candidate, and b2 was the last leader.
        let mut before = healthy();
        let image = &mut before.controller.image;
        (image.leader, image.last_leader) = (None, Some(2));
        (image.isr, image.elr) = (Vec::new(), Vec::new());

        // Whether the election of this broker counts as a permitted unclean one.
        let elected = |before: &ClusterView, leader: Node| {
            let mut after = before.clone();
            let image = &mut after.controller.image;
            (image.leader, image.isr, image.leader_epoch) = (Some(leader), vec![leader], 2);
            before.ghost_after(&after, Action::Unfence { broker: leader }, &[]).unclean
        };
        assert!(elected(&before, 2), "the last known leader (O2)");
        assert!(!elected(&before, 1), "unclean elections are forbidden, so the claim stands");

        // b1 is eligible.
        before.controller.image.elr = vec![1];
        assert!(!elected(&before, 1), "out of the ELR is clean");
        assert!(!elected(&before, 2), "b1 could have led, so the claim stands");

        // b2 is elected in the step in which b1 registers again.
        let mut after = before.clone();
        let image = &mut after.controller.image;
        (image.leader, image.isr, image.elr, image.leader_epoch) =
            (Some(2), vec![2], Vec::new(), 2);
        let by = |before: &ClusterView| {
            before.ghost_after(&after, Action::Restart { broker: 1 }, &[]).unclean
        };
        assert!(by(&before), "b1 has just left the ELR (BR2)");
        before.brokers[0].life = ProcessState::Stopped;
        assert!(!by(&before), "b1 was shut down cleanly, so the claim stands");
    }

    #[test]
    fn a_leader_change_without_an_epoch_bump_is_flagged() {
        let (before, mut after) = (healthy(), healthy());
        after.controller.image.leader = Some(2);
        assert!(before.ghost_after(&after, STEP, &[]).epoch_shared);
        after.controller.image.leader_epoch = 2;
        assert!(!before.ghost_after(&after, STEP, &[]).epoch_shared);
    }
}
