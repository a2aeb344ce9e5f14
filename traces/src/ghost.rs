//! Ghost state: history variables that record what clients were promised.
//!
//! Properties, witnesses and searches read the ghost state, but brokers and the controller never
//! do. The model and a replay use the same code to update it from the observable effects of each
//! step.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::open::action::{Acks, Action, Node};
use crate::open::bounds::{Elr, Unclean};
use crate::open::message::{ClientResponse, Image};
use crate::open::trace::CommittedRecord;
use crate::open::view::{BrokerView, Policy, ProcessState, Record, World};

/// The history that properties need, and flags for violations that show in a step, not in a state.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Ghost {
    /// For each offset, the first value that was committed there. A value is committed when it is
    /// acknowledged with acks=all, or is below the high watermark of a broker that believes it is
    /// the leader.
    pub committed: Vec<Option<u8>>,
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
    #[serde(default, skip_serializing_if = "crate::open::is_default")]
    pub sequences: Sequences,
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

impl Ghost {
    /// The initial state of a run that remembers which records were acknowledged.
    pub fn with_acknowledgements() -> Self {
        Self { acknowledged: Some(Vec::new()), ..Self::default() }
    }

    /// Whether this run has had more failures than replication claims to tolerate.
    ///
    /// *The claim* is the durability guarantee: a committed record is never lost, provided that
    ///
    /// 1. fewer than `min.insync.replicas` brokers lose their copy of it in power losses
    ///    (counted since the commit, against the setting at the time of the commit), and
    /// 2. no unclean leader election takes place. Only an election that the configuration permits
    ///    counts: one that breaks the rules is a bug, and excuses nothing.
    ///
    /// Once either assumption fails, the state and all its successors are *outside the guarantee*.
    /// Data loss is expected there. Such states are still explored and counted, but properties
    /// marked [`within_claim_only`](crate::open::property::Property::within_claim_only) are not
    /// checked in them.
    #[inline]
    pub fn outside_claim(&self) -> bool {
        self.unclean || self.lost_too_much()
    }

    /// Whether at least min ISR brokers have lost the same committed record.
    #[inline]
    pub fn lost_too_much(&self) -> bool {
        let gone = |(lost, floor): (&u8, &u8)| lost.count_ones() >= u32::from((*floor).max(1));
        self.lost.iter().zip(&self.floors).any(gone)
    }

    /// Returns the offset and value of each committed record, unless it was deleted on purpose or
    /// its last copy was destroyed.
    pub fn surviving(&self) -> impl Iterator<Item = CommittedRecord> {
        let slots = (0..=u8::MAX).zip(&self.surviving).skip(self.deleted.into());
        slots.filter_map(|(offset, value)| Some((offset, (*value)?)))
    }

    /// The records committed since `before`.
    pub fn committed_since(&self, before: &Self) -> Vec<CommittedRecord> {
        let at = |ghost: &Self, offset: usize| ghost.committed.get(offset).copied().flatten();
        let new = (0..self.committed.len()).filter(|offset| at(before, *offset).is_none());
        new.filter_map(|offset| Some((offset as u8, at(self, offset)?))).collect()
    }

    /// Whether a step can change the ghost state. The result does not depend on nodes that the step
    /// leaves unchanged.
    pub fn is_affected_by<W: World>(
        before: &W,
        after: &W,
        action: Action,
        responses: &[ClientResponse],
    ) -> bool {
        let (old, new) = (&before.controller().image, &after.controller().image);
        let affects = |n: Node| {
            let (old, new) = (before.broker(n), after.broker(n));
            !std::ptr::eq(old, new) && affects_ghost(old, new)
        };
        old.leader_epoch != new.leader_epoch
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
        let changed = |n: &Node| {
            let (old, new) = (before.broker(*n), after.broker(*n));
            !std::ptr::eq(old, new) && old != new
        };
        let (old, new) = (&before.controller().image, &after.controller().image);
        let (elects, shares) = (old.leader_epoch != new.leader_epoch, shares_epoch(old, new));
        let mut ghost = self.clone();
        if let Action::PowerLoss { broker, keep } = action {
            ghost.power_lost(before.broker(broker), broker, keep);
        }
        ghost.forget_destroyed(before, after, action);
        if let Action::DeleteRecords { broker, .. } = action {
            ghost.deleted = ghost.deleted.max(after.broker(broker).log_start);
        }
        if let Action::Send { broker, value } = action
            && after.log(broker).len() > before.log(broker).len()
        {
            let (it, old) = (&mut ghost.sequences, before.broker(broker));
            it.highest = it.highest.max(value);
            it.has_duplicate |= holds(old, value);
            it.has_gap |= value > 1 && !holds(old, value - 1);
        }
        ghost.epoch_shared |= shares;
        ghost.unclean |= match new.leader.filter(|_| elects) {
            Some(leader) if action == Action::ElectByLogs => {
                // A former leader that a reassignment has removed may still commit records, but the
                // controller does not see that broker's log. So the election also counts as unclean
                // if a removed replica still has records.
                let is_unheard = |n: Node| !new.is_replica(n) && !after.log(n).is_empty();
                !self.is_complete(after.log(leader)) || after.nodes().any(is_unheard)
            }
            Some(_) => is_unclean(old, new, unclean_registration(before, action), after.policy()),
            None => false,
        };
        ghost.record_responses(before, after, action, responses);
        for n in after.nodes().filter(changed) {
            ghost.observe(after, n, before.broker(n));
        }
        ghost.track_holders(after);
        (ghost != *self).then_some(ghost)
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
                (19 | 21, _) if !matches!(action, Action::Send { .. }) => {
                    let written = |n: Node| holds(after.broker(n), response.value);
                    self.refused_written |= (1..=after.brokers()).any(written);
                }
                _ => {}
            }
        }
    }

    /// Records a successful acks=all produce, which commits `value` at `offset`.
    fn acknowledge(&mut self, brokers: Node, acker: [&BrokerView; 2], offset: u8, value: u8) {
        let min_isr = acker.iter().find_map(|view| view.known_min_isr(brokers)).unwrap_or(1);
        self.commit(offset, value, min_isr);
        if let Some(acknowledged) = &mut self.acknowledged {
            first_value(acknowledged, offset, value);
        }
        let held = self.held.get(usize::from(value) - 1).copied().unwrap_or(0);
        let own = |view: &&BrokerView| {
            view.log.get(usize::from(offset)).is_some_and(|record| record.value == value)
        };
        let replicated = held.count_ones() >= u32::from(min_isr);
        // A deleted record is not in the log, so compare the response with the committed value.
        let is_deleted = offset < acker[0].log_start && !self.outside_claim();
        let is_other = is_deleted && self.committed[usize::from(offset)] != Some(value);
        self.dishonest |= !replicated || !acker.iter().any(own) || is_other;
    }

    /// Records that a power loss destroys all but the first `keep` records of the broker's log.
    fn power_lost(&mut self, view: &BrokerView, broker: Node, keep: u8) {
        for (offset, record) in view.log.iter().enumerate().skip(keep.max(view.log_start).into()) {
            if self.committed.get(offset).copied().flatten() == Some(record.value) {
                let offsets = self.lost.len().max(offset + 1);
                self.lost.resize(offsets, 0);
                self.lost[offset] |= 1 << (broker - 1);
            }
        }
    }

    /// Forgets each committed record whose last copy a power loss or a reassignment destroyed in
    /// this step. A reassignment is the cause if the copy was on a replica that has been removed or
    /// is still being added.
    fn forget_destroyed<W: World>(&mut self, before: &W, after: &W, action: Action) {
        let image = &after.controller().image;
        let is_excused =
            |n| matches!(action, Action::PowerLoss { .. }) || !image.is_settled_replica(n);
        for record in self.surviving().collect::<Vec<_>>() {
            if !after.nodes().any(|n| after.broker(n).has(record))
                && before.nodes().any(|n| before.broker(n).has(record) && is_excused(n))
            {
                self.surviving[usize::from(record.0)] = None;
            }
        }
    }

    /// Whether this log has every committed record that it has not deleted.
    fn is_complete(&self, log: &[Record]) -> bool {
        self.committed.iter().enumerate().all(|(offset, value)| {
            let fits = |it: &Record| Some(it.value) == *value || *it == Record::DELETED;
            value.is_none() || log.get(offset).is_some_and(fits)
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
        let claimed = !self.outside_claim();
        if leads.is_some() && leads == old.leads() && view.hw < old.hw {
            self.leader_hw_fell = true;
        }
        let upto = |end: u8| view.records().take_while(move |(offset, _)| *offset < end.into());
        if let Some(min_isr) = view.known_min_isr(world.brokers()) {
            for (offset, record) in upto(view.hw) {
                self.commit(offset as u8, record.value, min_isr);
                first_value(&mut self.surviving, offset as u8, record.value);
            }
        }
        for (offset, record) in upto(world.readable(broker)) {
            let first = first_value(&mut self.read, offset as u8, record.value);
            if claimed && first != record.value {
                self.read_differs = true;
            }
            if self.committed.get(offset).is_some_and(Option::is_some) {
                first_value(&mut self.surviving, offset as u8, record.value);
            }
        }
    }

    fn commit(&mut self, offset: u8, value: u8, min_isr: u8) {
        let at = usize::from(offset);
        if self.committed.get(at).copied().flatten().is_none() {
            first_value(&mut self.committed, offset, value);
            self.floors.resize(self.committed.len(), 0);
            self.floors[at] = min_isr;
        }
    }

    /// Tracks which brokers have held the record of each delayed produce. The idempotent producer's
    /// records stay tracked after their produce completes, because a retry may arrive at any time.
    fn track_holders<W: World>(&mut self, world: &W) {
        let brokers = || (1..=world.brokers()).map(|n| (n, world.broker(n)));
        let waiting = brokers().flat_map(|(_, view)| view.waiting.iter().map(|w| w.value));
        let waiting: u32 =
            waiting.chain(1..=self.sequences.highest).fold(0, |values, value| values | 1 << value);
        let mut held = Vec::new();
        for value in (1..32).take_while(|value| waiting >> value != 0) {
            let mut by = 0;
            if waiting & 1 << value != 0 {
                by = self.held.get(usize::from(value) - 1).copied().unwrap_or(0);
                let now = brokers().filter(|(_, view)| holds(view, value));
                by |= now.map(|(n, _)| 1u8 << (n - 1)).sum::<u8>();
            }
            held.push(by);
        }
        self.held = held;
    }
}

fn holds(view: &BrokerView, value: u8) -> bool {
    view.log.iter().any(|record| record.value == value)
}

/// Whether the step acknowledges an acks=all produce, or rejects one before the append (19
/// `NOT_ENOUGH_REPLICAS`, 21 `INVALID_REQUIRED_ACKS`).
fn acknowledges_or_rejects(action: Action, responses: &[ClientResponse]) -> bool {
    let acks_all = matches!(
        action,
        Action::Verdict { .. } | Action::Send { .. } | Action::Produce { acks: Acks::All, .. }
    );
    acks_all && responses.iter().any(|response| matches!(response.error, 0 | 19 | 21))
}

/// Whether the broker changed in a field that the ghost state depends on.
fn affects_ghost(old: &BrokerView, new: &BrokerView) -> bool {
    old.hw != new.hw
        || old.leads() != new.leads()
        || old.log != new.log
        || old.log_start != new.log_start
        || old.waiting != new.waiting
}

/// Whether the leader changed without a leader epoch bump.
fn shares_epoch(old: &Image, new: &Image) -> bool {
    let changes = old.leader != new.leader && old.leader_epoch == new.leader_epoch;
    changes && old.leader.or(old.last_leader).is_some_and(|l| new.leader.is_some_and(|n| n != l))
}

/// Returns the broker that registers in this step after an unclean shutdown. It may have lost the
/// tail of its log, so it does not count as a member of the ISR or ELR (rule B2).
fn unclean_registration<W: World>(before: &W, action: Action) -> Option<Node> {
    let Action::Restart { broker } = action else { return None };
    let BrokerView { life, broker_epoch, .. } = *before.broker(broker);
    let registered = before.controller().image.registered(broker).epoch;
    (life != ProcessState::Stopped || broker_epoch != registered).then_some(broker)
}

/// Whether the election was unclean and permitted: no remaining member of ISR or ELR could lead,
/// and the policy allows the choice (rules O2, O6).
fn is_unclean(old: &Image, new: &Image, gone: Option<Node>, policy: Policy) -> bool {
    let members = || old.isr.iter().chain(&old.elr).filter(|member| Some(**member) != gone);
    let Some(leader) = new.leader.filter(|leader| !members().any(|member| member == leader)) else {
        return false;
    };
    let is_active = |n: &Node| new.is_active(*n);
    if members().any(is_active) {
        return false;
    }
    let last = policy.elr == Elr::On && old.last_leader == Some(leader);
    policy.unclean == Unclean::Allowed || last && members().next().is_none()
}

/// Stores `value` at `offset` unless the slot is taken; returns the slot's value.
fn first_value(values: &mut Vec<Option<u8>>, offset: u8, value: u8) -> u8 {
    let at = usize::from(offset);
    if values.len() <= at {
        values.resize(at + 1, None);
    }
    *values[at].get_or_insert(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::open::fixture::{delete_first_record, healthy};
    use crate::open::view::{ClusterView, DelayedProduce};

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
        assert!(world.ghost.lost.is_empty());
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
        assert!(!respond(&waiting(0b01), &response(7, Some(1))).dishonest);
        assert!(respond(&waiting(0b11), &response(19, None)).refused_written);
        let held = healthy().ghost_after(&waiting(0), STEP, &[]).held;
        assert_eq!(held, [0, 0b11], "both hold the delayed record");
    }

    #[test]
    fn only_an_allowed_election_of_last_resort_ends_the_claim() {
        let mut before = healthy();
        let image = &mut before.controller.image;
        (image.leader, image.last_leader) = (None, Some(2));
        (image.isr, image.elr) = (Vec::new(), Vec::new());
        let elected = |before: &ClusterView, leader: Node| {
            let mut after = before.clone();
            let image = &mut after.controller.image;
            (image.leader, image.isr, image.leader_epoch) = (Some(leader), vec![leader], 2);
            before.ghost_after(&after, Action::Unfence { broker: leader }, &[]).unclean
        };
        assert!(elected(&before, 2), "the last known leader (O2)");
        assert!(!elected(&before, 1), "unclean elections are forbidden, so the claim stands");
        before.controller.image.elr = vec![1];
        assert!(!elected(&before, 1), "out of the ELR is clean");
        assert!(!elected(&before, 2), "b1 could have led, so the claim stands");
        let mut after = before.clone();
        let image = &mut after.controller.image;
        (image.leader, image.isr, image.elr, image.leader_epoch) =
            (Some(2), vec![2], Vec::new(), 2);
        let by = |before: &ClusterView| {
            before.ghost_after(&after, Action::Restart { broker: 1 }, &[]).unclean
        };
        assert!(by(&before), "b1 has just left the ELR (B2)");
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
