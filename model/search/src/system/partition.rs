//! One partition as the search engine sees it: actors, initial state, goals and guards.
//!
//! [`Partition`] implements the engine's trait for actor systems. The actors are the controller
//! (0), the brokers (from 1) and the client. The engine's *world* is the ghost state, which holds
//! the history variables, and its *words* hold the budgets of failures. A step's `told` is its
//! observable output.

use std::borrow::Cow;
use std::sync::Arc;

use klog_model::Protocol;
use klog_model::goal::Goal;
use klog_model::node::{Event, NodeActor, NodeState, Outbox, id, node};
use klog_model::order::Order;
use klog_model::rules::{Knowledge, LogEnd};
use klog_trace::ActionKind;
use klog_trace::Elections;
use klog_trace::action::{Acks, CONTROLLER, Node};
use klog_trace::bounds::{Bounds, Elr, Interleaving, Metadata};
use klog_trace::ghost::Exemption;
use klog_trace::property::{Checked, Kind, Property};
use klog_trace::view::Policy;
use klog_trace::witness::{Transition, Witness};
use klog_trace::{Action, ClientResponse, Envelope, Ghost, Message, MetadataVersion, RuleSet};
use levelwise::system::{
    CanonicalForm, Component, Effect, Footprint, LocalUpdate, RowView, Start, Step, StepOutcome,
    Stimulus, Summary, System,
};
use smallvec::SmallVec;
use stateright::actor::{Actor, Command, Out};

use super::deviation::Reference;
use super::scope::Scope;
use super::symmetry::{self, Renaming};
use super::{footprint, unread};
use crate::invariant::Invariant;
use crate::system::budgets::Budgets;
use crate::system::network::{self, InFlight, Networked, QueueItem, Queued as _};
use crate::system::state::{State, StateExt as _, StateView};
use crate::walks::aim::Sighting;

/// A partition's brokers, controller and clients under the rules of a protocol.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Partition {
    pub(crate) bounds: Bounds,
    /// See [`Scope::failures`].
    pub(super) failures: Option<u8>,
    /// See [`Scope::wrong_disks`].
    pub(crate) wrong_disks: u8,
    /// See [`Scope::elections`]. They are the usual ones unless epoch starts are in force.
    pub(crate) elections: Elections,
    /// The rules that are in force within the bounds.
    pub(crate) rule_set: RuleSet,
    pub(crate) actor: NodeActor,
    /// The actor of each broker, if a rule reads the id.
    pub(super) actors_by_id: Vec<NodeActor>,
    /// See [`super::System::noting_deviations`].
    pub(super) reference: Option<Box<Reference>>,
    /// See [`super::System::starting_after`].
    pub(super) later_start: Option<Start<Self>>,
    /// See [`super::System::starting_after`].
    pub(super) settled_records: u8,
    /// See [`Protocol::policy`].
    pub(super) policy: Policy,
    /// See [`World::always_recovers`](klog_trace::World::always_recovers).
    pub(crate) always_recovers: bool,
    /// See [`World::elects_only_intact_logs`](klog_trace::World::elects_only_intact_logs).
    pub(super) elects_only_intact_logs: bool,
    /// Whether no rule is changed.
    pub(crate) is_correct: bool,
    /// See [`World::drops_after_flush`](klog_trace::World::drops_after_flush).
    pub(crate) drops_after_flush: bool,
    /// See [`World::names_stale_truncation`](klog_trace::World::names_stale_truncation).
    pub(super) names_stale_truncation: bool,
    /// Whether a fetch that is rejected for its leader epoch may be dropped.
    pub(super) drops_fenced_fetches: bool,
    /// Whether a proposal with a stale partition epoch may be dropped.
    pub(super) drops_outdated_proposals: bool,
    /// Whether each step canonicalizes its result.
    pub(crate) up_to_symmetry: bool,
    pub(super) memoizes_steps: bool,
    /// See [`Self::keeping_produces`].
    keeps_produces: bool,
    /// See [`Self::erasing_unread`].
    pub(super) erases_unread: bool,
    /// See [`Self::skipping_idle_reports`].
    pub(super) skips_idle_reports: bool,
    /// Whether a follower reads that the partition has had records in a step of its own, as in
    /// traces of format 4. Only an elected broker acts on it.
    pub(super) tells_followers_of_records: bool,
    /// The goals that a search can look for. The engine numbers them after the tallies.
    goals: Vec<Goal>,
    /// A user's invariants, which then take the place of the goals.
    invariants: Vec<Arc<dyn Invariant>>,
    /// For some goals, the number of states at which a search ends once that goal is hit.
    pub(crate) limits_after: Vec<(Goal, u64)>,
    /// The goals that are checked on steps rather than states, one bit each.
    step_goals: u64,
    /// The progress properties, one bit each.
    pub(crate) progress_goals: u64,
}

/// An input that reaches a node at once, without passing through the network.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LocalEvent {
    /// An event for the node's actor, or from it.
    Protocol {
        /// The sender of an incoming event, or the receiver of an outgoing one.
        peer: Node,
        /// The event.
        event: Event,
        /// The order in which an election prefers the brokers.
        order: Order,
        /// The logs that an election compares, if a rule reads them.
        logs: Vec<LogEnd>,
    },
    /// Symmetry reduction canonicalizes the node's state.
    Rename(Renaming),
}

impl LocalEvent {
    pub(crate) fn new(peer: Node, event: Event) -> Self {
        Self::Protocol { peer, event, order: Order::default(), logs: Vec::new() }
    }
}

/// The observable output of a step, with messages as interned numbers.
#[derive(Clone, Debug, Default)]
pub struct StepOutput {
    /// Messages newly sent, in order.
    pub sent: SmallVec<u32, 4>,
    /// Produce responses to clients.
    pub answers: Vec<ClientResponse>,
    /// Stale messages that were dropped, since no node would act on them.
    pub discarded: SmallVec<u32, 4>,
    /// The follower whose fetch response was delivered within this step, because the response
    /// caused nothing but the next fetch.
    pub idle: Option<Node>,
    /// The brokers for which the published metadata record was queued.
    pub published_to: SmallVec<Node, 4>,
    /// The delivered request came over a broken connection.
    pub(super) response_lost: bool,
    /// What the actors' reactions have shown of the changed rules.
    pub(super) sighting: Sighting,
    /// The order in which an election in this step prefers the brokers.
    pub(super) order: Order,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Fetch,
    Proposal,
    Produce,
}

/// An error that can reject a request. A search counts how often each guard fires.
struct Guard {
    request: Request,
    /// Kafka's error code.
    code: i16,
    name: &'static str,
}

const GUARDS: [Guard; 16] = [
    Guard { request: Request::Fetch, code: 1, name: "fetch-1" },
    Guard { request: Request::Fetch, code: 6, name: "fetch-6" },
    Guard { request: Request::Fetch, code: 74, name: "fetch-74" },
    Guard { request: Request::Fetch, code: 75, name: "fetch-75" },
    Guard { request: Request::Proposal, code: 41, name: "proposal-41" },
    Guard { request: Request::Proposal, code: 42, name: "proposal-42" },
    Guard { request: Request::Proposal, code: 74, name: "proposal-74" },
    Guard { request: Request::Proposal, code: 77, name: "proposal-77" },
    Guard { request: Request::Proposal, code: 95, name: "proposal-95" },
    Guard { request: Request::Proposal, code: 107, name: "proposal-107" },
    Guard { request: Request::Produce, code: 6, name: "produce-6" },
    Guard { request: Request::Produce, code: 7, name: "produce-7" },
    Guard { request: Request::Produce, code: 19, name: "produce-19" },
    Guard { request: Request::Produce, code: 20, name: "produce-20" },
    Guard { request: Request::Proposal, code: 108, name: "proposal-108" },
    Guard { request: Request::Produce, code: 45, name: "produce-45" },
];

impl Partition {
    /// Creates a protocol's actors for these bounds.
    pub fn new(protocol: &Protocol, bounds: &Bounds) -> Self {
        Self::within(protocol, &bounds.clone().into())
    }

    /// Like [`Self::new`], with the scope's total and its wrong disks.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn within(protocol: &Protocol, scope: &Scope) -> Self {
        let Scope { ref bounds, failures, .. } = *scope;
        let &Bounds { brokers, min_isr, .. } = bounds;
        let wrong_disks = scope.wrong_disks.unwrap_or(0);
        // The rule set says which metadata version and which safeguards are in force. That depends
        // on the bounds too, because klog has its safeguards only while the ELR is on.
        let rule_set = protocol.rule_set().within(bounds);

        // Configure the actor, which holds the rules of every node.
        let mut actor = NodeActor::new(protocol.rules(), bounds);
        actor.keeps_history = rule_set.has_safeguards();
        // Kept starts and forced elections mean nothing without epoch starts.
        let elections =
            if rule_set.has_epoch_starts() { scope.elections } else { Elections::USUAL };
        actor.kept_starts = elections.kept_starts;
        // Only full interleaving lets a report arrive after its sender has died.
        actor.delays_reports =
            rule_set.has_epoch_starts() && bounds.interleaving == Interleaving::Full;

        // Epoch starts are recorded only from metadata version 4 on.
        let has_old_metadata = rule_set.metadata < MetadataVersion::V4;
        if has_old_metadata {
            actor.rules.records_epoch_starts = Arc::new(|| false);
        }

        // Find out whether an election by logs may be unable to choose, so that the partition need
        // not recover. With the safeguards, that takes a wrong disk or unrecorded epoch starts.
        //
        // Without them (rule Y7), it takes two replicas outside the last known ELR, or one if
        // records can be deleted. For example, b1 and b2 each write a record and leave the ISR. b3
        // commits one of the two alone and loses it, and no log shows which one that was. If the
        // min ISR or the replicas can change, the count assumes the worst: a min ISR of 1.
        let is_fixed = bounds.min_isr_changes == 0 && bounds.has_fixed_replicas();
        let outside_elr = brokers.saturating_sub(if is_fixed { min_isr } else { 1 });
        let may_be_undecided = if rule_set.has_safeguards() {
            wrong_disks > 0 || !actor.rules.records_epoch_starts()
        } else {
            let needed_outside = if bounds.deletions == 0 { 2 } else { 1 };
            outside_elr >= needed_outside
        };

        let elects_by_logs = actor.elects_by_logs();
        // Each broker needs an actor of its own only if a rule reads the broker's id.
        let ids = (1..=brokers).filter(|_| actor.rules.reads(Knowledge::Id));
        // No footprint says that a step of the controller reads logs, so such a rule turns the memo
        // off.
        let reads_logs = actor.rules.reads(Knowledge::Logs);
        // Full interleaving keeps the stale messages that a changed rule may act on.
        let changed = protocol.changed_rules();
        let keeps_for = |readers: &[&str]| {
            bounds.interleaving == Interleaving::Full
                && readers.iter().any(|rule| changed.contains(rule))
        };
        let partition = Self {
            drops_fenced_fetches: !keeps_for(&["counts_as_progress", "after_failed_fetch"]),
            drops_outdated_proposals: !keeps_for(&[
                "version_is_current",
                "validate_proposal",
                "rejection_bumps_epoch",
            ]),
            actors_by_id: ids.map(|n| actor.at_broker(n).into_owned()).collect(),
            reference: None,
            later_start: None,
            settled_records: 0,
            bounds: bounds.clone(),
            failures,
            wrong_disks,
            elections,
            rule_set,
            drops_after_flush: actor.rules.drops_after_flush(),
            names_stale_truncation: false,
            actor,
            policy: protocol.policy(bounds),
            always_recovers: elects_by_logs && !may_be_undecided && protocol.is_correct(),
            elects_only_intact_logs: false,
            is_correct: protocol.is_correct(),
            up_to_symmetry: false,
            memoizes_steps: brokers <= footprint::MAX_BROKERS && !reads_logs,
            keeps_produces: false,
            erases_unread: false,
            skips_idle_reports: false,
            tells_followers_of_records: has_old_metadata,
            goals: Vec::new(),
            invariants: Vec::new(),
            limits_after: Vec::new(),
            step_goals: 0,
            progress_goals: 0,
        };

        let goals = partition.usual_goals(!changed.is_empty());
        goals.into_iter().fold(partition, Self::with_goal)
    }

    /// Returns the goals of a search for all properties. Any other is added on request.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn usual_goals(&self, is_changed: bool) -> Vec<Goal> {
        let is_usual = |goal: &Goal| match goal {
            Goal::Violate(property) => {
                let is_on_request = matches!(property.checked(), Checked::OnRequest);
                // `applies` returns `None` unless the safeguards and their budgets decide.
                self.applies(*property).unwrap_or(!is_on_request)
            }
            // Forced elections add a property, and the engine has only 64 goals. This witness makes
            // room: it needs the ELR off, and a forced election needs it on.
            Goal::Witness(Witness::LastMemberStands) => self.elections.forced == 0,
            Goal::Witness(_) | Goal::Lose(_) => true,
        };
        let mut goals: Vec<Goal> = Goal::all().filter(is_usual).collect();

        // Under the correct rules consumers read only what is committed, but a change can end that.
        // A property of producers that these bounds lack makes room.
        if is_changed && self.wrong_disks == 0 {
            if !self.bounds.acks.contains(&Acks::None) {
                goals.retain(|goal| *goal != Goal::Violate(Property::AtMostOnce));
            }
            if Self::TALLIES + goals.len() < u64::BITS as usize {
                goals.push(Goal::Violate(Property::SeenSurvives));
            }
        }
        goals
    }

    /// The actor whose rules decide for this broker.
    #[inline]
    pub(crate) fn actor_of(&self, broker: Node) -> &NodeActor {
        self.actors_by_id.get(usize::from(broker) - 1).unwrap_or(&self.actor)
    }

    /// Whether the property applies, if the safeguards and their budgets decide that.
    pub(super) fn applies(&self, property: Property) -> Option<bool> {
        if property == Property::ForcedChoiceStands {
            return (self.elections.forced > 0).then_some(true);
        }
        property.applies_with(self.wrong_disks).filter(|_| self.rule_set.has_safeguards())
    }

    pub(super) fn scope(&self) -> Scope {
        let wrong_disks = (self.wrong_disks > 0).then_some(self.wrong_disks);
        Scope::new(self.bounds.clone(), self.failures)
            .with_wrong_disks(wrong_disks)
            .with_elections(self.elections)
    }

    /// Adds a goal that is searched for alone. If the engine has no bit left, it takes that of the
    /// last property.
    #[must_use]
    pub(super) fn with_single_goal(mut self, goal: Goal) -> Self {
        if Self::TALLIES + self.goals.len() == u64::BITS as usize {
            let last = self.goals.pop();
            assert!(matches!(last, Some(Goal::Violate(_))), "no mask has its bit");
        }

        let is_stale_truncation = goal == Goal::Violate(Property::NoStaleTruncation);
        if is_stale_truncation && self.is_correct {
            self.names_stale_truncation = true;
        }
        self.with_goal(goal)
    }

    /// Adds a goal that a search can look for.
    #[must_use]
    #[deny(clippy::wildcard_enum_match_arm)]
    fn with_goal(mut self, goal: Goal) -> Self {
        self.goals.push(goal);
        let number = Self::TALLIES + self.goals.len() - 1;
        assert!(number < 64, "the engine has one bit of a u64 for each goal");
        let bit = 1 << number;
        match goal {
            Goal::Witness(witness) if !witness.is_of_state() => self.step_goals |= bit,
            Goal::Lose(_) => self.progress_goals |= bit,
            Goal::Violate(_) | Goal::Witness(_) => {}
        }
        self
    }

    /// Replaces the goals with a user's invariants.
    #[must_use]
    pub(super) fn checking(mut self, invariants: &[Arc<dyn Invariant>]) -> Self {
        let numbered = (Self::TALLIES..).zip(invariants);
        let of_steps = numbered.filter(|(_, invariant)| invariant.reads_previous());
        self.step_goals = of_steps.map(|(number, _)| 1 << number).sum();
        // A memoized step is judged once for its footprint, but an invariant may read any node.
        self.memoizes_steps &= self.step_goals == 0;

        Self { goals: Vec::new(), progress_goals: 0, invariants: invariants.to_vec(), ..self }
    }

    /// Returns the bits of `open` whose invariants are violated.
    #[inline(never)]
    fn violations<'b, 'a>(
        &self,
        open: u64,
        before: Option<&StateView<'b, 'a>>,
        now: &StateView<'b, 'a>,
    ) -> u64 {
        let mut violations = 0;
        for (number, invariant) in (Self::TALLIES..).zip(&self.invariants) {
            if open >> number & 1 != 0 && !invariant.holds(before, now) {
                violations |= 1 << number;
            }
        }
        violations
    }

    /// Judges a step, and the step that may follow it and change nothing.
    #[inline(never)]
    fn violations_in_step(&self, open: u64, step: &Step<'_, '_, Self>) -> u64 {
        let before = self.view(step.before);
        let after = self.view(step.state);

        let mut actors = 0..self.actors();
        let is_unchanged = before.row.world() == after.row.world()
            && actors.all(|actor| before.row.local_number(actor) == after.row.local_number(actor));
        // The step that led to the earlier state has judged this case.
        if is_unchanged {
            return 0;
        }
        self.violations(open, Some(&before), &after) | self.violations(open, None, &after)
    }

    /// The engine's number of a goal, if a search can look for it.
    pub fn number(&self, goal: Goal) -> Option<usize> {
        self.numbered_goals().find(|(_, known)| *known == goal).map(|(number, _)| number)
    }

    pub(crate) fn numbered_goals(&self) -> impl Iterator<Item = (usize, Goal)> {
        (Self::TALLIES..).zip(self.goals.iter().copied())
    }

    /// Returns the bits of `open` whose goals are hit.
    #[inline]
    fn hits(&self, open: u64, is_hit: impl Fn(Goal) -> bool) -> u64 {
        // Bit n of the shifted mask stands for `self.goals[n]`.
        let all_goals = (1 << self.goals.len()) - 1;
        let mut open = (open >> Self::TALLIES) & all_goals;

        // Each round visits the lowest set bit and clears it, so closed goals cost nothing.
        let mut hits = 0;
        while open != 0 {
            let index = open.trailing_zeros();
            hits |= u64::from(is_hit(self.goals[index as usize])) << index;
            open &= open - 1;
        }
        hits << Self::TALLIES
    }

    #[must_use]
    pub(super) fn up_to_symmetry(self) -> Self {
        // This stronger claim also saves states, because no power loss needs to be remembered.
        let elects_only_intact_logs = self.is_correct && self.bounds.elr == Elr::On;
        Self { up_to_symmetry: true, elects_only_intact_logs, ..self }
    }

    /// Lets a leader complete its delayed produces without forgetting them, if that is sound.
    ///
    /// The step then changes no state, unless its response violates a property. It stays enabled,
    /// so every moment at which the leader could respond is still checked. Under the correct rules
    /// only a deletion waits for a produce to complete. A progress property does too, and so does
    /// the history of acknowledgements, so the search must need neither.
    #[must_use]
    pub(super) fn keeping_produces(self) -> Self {
        Self { keeps_produces: self.is_correct && self.bounds.deletions == 0, ..self }
    }

    /// Lets no leader report its first records once no power loss is left, if that is sound.
    ///
    /// The report only keeps an empty log from leading (rule W3). Nothing can destroy the reporting
    /// leader's copy any more, so the election of such a log would violate `one-copy-suffices`.
    #[must_use]
    pub(super) fn skipping_idle_reports(self) -> Self {
        let is_klog =
            self.is_correct && self.rule_set.has_safeguards() && self.actor.elects_by_logs();
        Self { skips_idle_reports: is_klog && self.wrong_disks == 0, ..self }
    }

    /// Turns on the reductions of `unread.rs`, if they are sound. Dropping a record keeps the
    /// lengths of paths only if a broker can apply several at once.
    #[must_use]
    pub(super) fn erasing_unread(self) -> Self {
        let merges_steps = self.bounds.interleaving == Interleaving::Merged
            && self.bounds.metadata == Metadata::Coalesced;
        Self { erases_unread: self.up_to_symmetry && self.is_correct && merges_steps, ..self }
    }

    /// Tells the stale truncation apart from other violations of `one-copy-suffices`, if klog's
    /// rules are in force without epoch starts. Under those, any other leader that lacks a
    /// surviving record violates `one-copy-suffices` before it can respond to a fetch.
    #[must_use]
    pub(super) fn naming_stale_truncation(self) -> Self {
        let is_klog = self.is_correct && self.drops_after_flush && self.actor.elects_by_logs();
        Self { names_stale_truncation: is_klog && !self.rule_set.has_safeguards(), ..self }
    }

    /// Returns the view of a state on which properties are evaluated.
    pub fn view<'b, 'a>(&'b self, state: &'b State<'a>) -> StateView<'b, 'a> {
        let names_stale_truncation = self.names_stale_truncation;
        StateView { row: state, partition: self, names_stale_truncation }
    }

    /// The number of the tally of states that are [outside the guarantee](Ghost::outside_claim).
    pub const OUTSIDE_CLAIM: usize = 0;
    /// How many of the engine's goals only count states: that one, and the [`Self::exemptions`].
    pub const TALLIES: usize = 1 + Exemption::ALL.len();

    /// The number of the tally of each reason for which a property leaves out a record.
    pub fn exemptions() -> impl Iterator<Item = (usize, Exemption)> {
        (Self::OUTSIDE_CLAIM + 1..).zip(Exemption::ALL.iter().copied())
    }

    /// Returns the bits of the tallies that count a state with this history.
    #[inline]
    pub(crate) fn tallies(ghost: &Ghost) -> u64 {
        let exempt = Self::exemptions().filter(|(_, reason)| ghost.has_exempted(*reason));
        let exempt: u64 = exempt.map(|(number, _)| 1 << number).sum();
        exempt | u64::from(ghost.outside_claim()) << Self::OUTSIDE_CLAIM
    }

    /// Runs one actor on one input.
    pub(super) fn reaction(
        &self,
        actor_index: usize,
        local: &NodeState,
        stimulus: &Stimulus<'_, Self>,
        effects: &mut Vec<Effect<QueueItem, LocalEvent>>,
    ) -> LocalUpdate<NodeState> {
        let me = actor_index as Node;
        let mut actor = Cow::Borrowed(&self.actor);
        let (sender, event) = match stimulus {
            Stimulus::Message(QueueItem::Message(InFlight { envelope, .. })) => {
                (envelope.from, Event::Peer(envelope.message.clone()))
            }
            Stimulus::Message(QueueItem::Record(_, image)) => {
                (CONTROLLER, Event::Metadata(image.clone()))
            }
            Stimulus::Message(QueueItem::Applied(..)) => unreachable!("it is never delivered"),
            Stimulus::Event(LocalEvent::Protocol { peer, event, order, logs }) => {
                // What an election needs besides the controller's state travels with the event, so
                // that the engine's memo of reactions depends on it too.
                if !logs.is_empty() {
                    actor.to_mut().logs.clone_from(logs);
                }
                if *order != actor.preference {
                    actor.to_mut().preference = *order;
                }
                (*peer, event.clone())
            }
            Stimulus::Event(LocalEvent::Rename(by)) => {
                return LocalUpdate { local: Some(by.node(me, local)), mark: 0 };
            }
        };

        // See `keeping_produces`: the leader responds to its delayed produces, and keeps them.
        let keeps_old_state = self.keeps_produces && event == Event::Verdict;
        let mut state = Cow::Borrowed(local);
        let mut out = Out::new();
        actor.on_msg(id(me), &mut state, id(sender), event, &mut out);
        self.push_effects(me, out, effects);

        // A reduction: clear a leader's notes on its followers that no rule will read again.
        if self.erases_unread
            && let Cow::Owned(NodeState::Broker(broker)) = &mut state
        {
            unread::forget_fetches(broker);
        }
        // `None` tells the engine that the node's state is unchanged.
        let local = match state {
            Cow::Owned(state) if !keeps_old_state => Some(state),
            _ => None,
        };
        LocalUpdate { local, mark: 0 }
    }

    /// Converts an actor's output into effects: a message, one metadata record per broker, or an
    /// immediate event. Client traffic and broker registrations are immediate; see docs/limits.md.
    fn push_effects(
        &self,
        from: Node,
        sends: Outbox,
        effects: &mut Vec<Effect<QueueItem, LocalEvent>>,
    ) {
        for command in sends {
            let Command::Send(to, event) = command else { continue };
            match event {
                Event::Peer(message) => {
                    let message = InFlight::open(from, node(to), message);
                    effects.push(Effect::Send(QueueItem::Message(message)));
                }
                Event::Metadata(image) => {
                    let brokers = 1..=self.bounds.brokers;
                    let records = brokers.map(|n| QueueItem::Record(n, image.clone()));
                    effects.extend(records.map(Effect::Send));
                }
                event => effects.push(Effect::Event(LocalEvent::new(node(to), event))),
            }
        }
    }

    /// Takes an action, with elections preferring the brokers in `order`. The caller must then call
    /// [`Self::finish`].
    pub(crate) fn take_in_order(
        &self,
        step: &mut Step<'_, '_, Self>,
        action: Action,
        order: Order,
    ) {
        step.told.order = order;
        self.take_step(step, action);
    }

    /// Ends a step with the symmetry reduction, if there is one.
    pub(crate) fn finish(&self, step: &mut Step<'_, '_, Self>) {
        if self.up_to_symmetry {
            self.clear_dead_values(step);
            // Renumbering reads the whole state, which a memoized step must not depend on. For such
            // a step, the engine does it afterwards.
            if !step.is_memoized() {
                self.canonicalize(step);
            }
        }
    }

    /// The names of the guards, in their order.
    pub fn guard_names() -> Vec<&'static str> {
        GUARDS.iter().map(|guard| guard.name).collect()
    }

    /// Reports each guard that fired in a step.
    pub(crate) fn fired_guards<S: Networked<Told = StepOutput>>(
        step: &Step<'_, '_, S>,
        each: &mut impl FnMut(usize),
    ) {
        let mut count = |request, code| {
            let guard =
                GUARDS.iter().position(|guard| guard.request == request && guard.code == code);
            each(guard.expect("an error that the rules know"));
        };

        for number in &step.told.sent {
            let message = step.message(*number).message().expect("what is sent is a message");
            match *message.envelope.message {
                // Rule F1: a broker without metadata returns UNKNOWN_TOPIC_OR_PARTITION (3). Count
                // that error as UNKNOWN_LEADER_EPOCH (75).
                Message::FetchAnswer { error: 3, .. }
                | Message::EpochEndAnswer { error: 3, .. } => {
                    count(Request::Fetch, 75);
                }
                // OffsetForLeaderEpoch shares the guards of a fetch (rules F1, F2).
                Message::FetchAnswer { error, .. } | Message::EpochEndAnswer { error, .. }
                    if error != 0 =>
                {
                    count(Request::Fetch, error);
                }
                Message::AlterPartitionAnswer { error, .. } if error != 0 => {
                    count(Request::Proposal, error);
                }
                _ => {}
            }
        }

        for ClientResponse { error, .. } in &step.told.answers {
            if *error != 0 {
                count(Request::Produce, *error);
            }
        }
    }
}

impl System for Partition {
    type Local = NodeState;
    type Event = LocalEvent;
    type Message = QueueItem;
    type World = Ghost;
    type Choice = Action;
    type Action = Action;
    type Told = StepOutput;
    type Scratch = ();

    #[inline]
    fn actors(&self) -> usize {
        usize::from(self.bounds.brokers) + 2
    }

    #[inline]
    fn words(&self) -> usize {
        if self.wrong_disks > 0 || self.elections.forced > 0 {
            return Budgets::WORDS;
        }
        // The last word holds only those two budgets. The one before it holds only the budget of
        // sends, and the total.
        if self.bounds.sends == 0 && self.failures.is_none() {
            Budgets::WORDS - 2
        } else {
            Budgets::WORDS - 1
        }
    }

    fn start(&self) -> Start<Self> {
        if let Some(start) = &self.later_start {
            return start.clone();
        }

        let mut locals = Vec::new();
        let mut effects = Vec::new();
        for me in 0..self.actors() as Node {
            let mut out = Out::new();
            locals.push(self.actor.on_start(id(me), &None, &mut out));
            self.push_effects(me, out, &mut effects);
        }

        let messages = effects.into_iter().filter_map(|effect| match effect {
            Effect::Send(item @ QueueItem::Message(_)) => Some(item),
            _ => None,
        });
        let words = Budgets::within(&self.scope()).words()[..self.words()].to_vec();
        let checks_acknowledged =
            self.goals.contains(&Goal::Violate(Property::AcknowledgedSurvives))
                || self.invariants.iter().any(|invariant| invariant.reads_acknowledged());
        let world =
            if checks_acknowledged { Ghost::with_acknowledgements() } else { Ghost::default() };
        self.canonical_start(Start { locals, world, words, messages: messages.collect() })
    }

    fn queue(&self, item: &QueueItem) -> Option<u64> {
        Some(item.queue())
    }

    fn react(
        &self,
        actor: usize,
        local: &NodeState,
        stimulus: Stimulus<'_, Self>,
        effects: &mut Vec<Effect<QueueItem, LocalEvent>>,
    ) -> LocalUpdate<NodeState> {
        match &self.reference {
            Some(reference) => reference.compare(self, actor, local, &stimulus, effects),
            None => self.reaction(actor, local, &stimulus, effects),
        }
    }

    fn choices(&self, state: &State<'_>, each: &mut impl FnMut(Action)) {
        self.enabled(state, each);
    }

    fn take(&self, step: &mut Step<'_, '_, Self>, action: Action) -> StepOutcome {
        self.take_step(step, action);
        self.finish(step);
        // A stuttering step has no successor.
        if *step.state == *step.before { StepOutcome::Stays } else { StepOutcome::Leads }
    }

    fn has_footprints(&self) -> bool {
        self.memoizes_steps
    }

    #[inline]
    fn footprint(&self, action: Action) -> Option<Footprint> {
        self.footprint_of(action)
    }

    #[inline]
    fn queue_group(&self, queue: u64) -> u64 {
        let (from, to) = network::ends(queue);
        footprint::link(from, to)
    }

    #[inline]
    fn discards(&self, state: &State<'_>, item: &QueueItem) -> bool {
        item.message().is_some_and(|message| self.is_stale(state, message))
    }

    fn summary(&self, node: &NodeState) -> Summary {
        self.summary_of(node)
    }

    #[inline]
    fn summarized_goals(&self) -> u64 {
        if self.invariants.is_empty() { !self.progress_goals } else { 0 }
    }

    fn goal_summary(&self, node: &NodeState) -> u64 {
        footprint::judged(node.clone())
    }

    #[inline]
    fn may_discard(&self, queue: u64) -> bool {
        // The queues of messages sort before those of metadata records.
        queue < network::records_of(0)
    }

    #[inline]
    fn canonicalizes(&self) -> bool {
        self.up_to_symmetry
    }

    fn flags(&self, component: Component<'_, Self>) -> u64 {
        if self.up_to_symmetry { self.flags_of(&component) } else { 0 }
    }

    #[inline]
    fn may_drop(&self, flags: u64, words: &[u32]) -> bool {
        symmetry::may_ignore_fetches(flags, words)
    }

    fn dropped(&self, state: &RowView<'_, Self>) -> u64 {
        symmetry::ignored_fetches(state)
    }

    #[inline]
    fn canonical_form(&self, flags: u64, words: &[u32]) -> CanonicalForm {
        self.history(flags, Budgets::in_state(words))
    }

    fn canonicalize(&self, step: &mut Step<'_, '_, Self>) {
        self.drop_history(step);
    }

    #[inline]
    fn plain_action(&self, action: Action) -> Option<Action> {
        Some(action)
    }

    fn action(&self, _: &State<'_>, action: Action) -> Action {
        action
    }

    fn kinds(&self) -> Vec<String> {
        ActionKind::NAMES.iter().map(ToString::to_string).collect()
    }

    #[inline]
    fn kind(&self, action: Action) -> usize {
        action.kind_index()
    }

    fn guards(&self) -> Vec<String> {
        Self::guard_names().into_iter().map(String::from).collect()
    }

    fn refusals(&self, step: &Step<'_, '_, Self>, each: &mut impl FnMut(usize)) {
        Self::fired_guards(step, each);
    }

    /// The goal of a progress property counts the states that satisfy its target condition.
    fn goals(&self) -> Vec<levelwise::Goal> {
        let goals = self.goals.iter().map(|goal| match goal.row() {
            (id, Kind::Always) => levelwise::Goal::always(id),
            (id, Kind::Witness) => levelwise::Goal::sometimes(id),
            (id, Kind::Progress) => levelwise::Goal::tally(id),
        });
        let tallies =
            ["outside-claim"].into_iter().chain(Exemption::ALL.iter().map(|reason| reason.id()));
        let stated = self.invariants.iter().map(|stated| levelwise::Goal::always(stated.id()));
        tallies.map(levelwise::Goal::tally).chain(goals).chain(stated).collect()
    }

    fn limit_after(&self, number: usize) -> Option<u64> {
        let hit = self.goals.get(number.checked_sub(Self::TALLIES)?)?;
        self.limits_after.iter().find(|(goal, _)| goal == hit).map(|(_, states)| *states)
    }

    fn step_goals(&self) -> u64 {
        self.step_goals
    }

    fn scratch(&self) {}

    fn admits(&self, (): &mut (), state: &State<'_>) -> bool {
        let limit = self.bounds.leader_epochs;
        limit == 0 || state.controller().image.leader_epoch < limit
    }

    #[inline]
    #[deny(clippy::wildcard_enum_match_arm)]
    fn judge(&self, (): &mut (), state: &State<'_>, open: u64) -> u64 {
        let view = self.view(state);
        if !self.invariants.is_empty() {
            return self.violations(open, None, &view) | (Self::tallies(state.world()) & open);
        }
        let hits = self.hits(open, |goal| match goal {
            Goal::Violate(property) => property.check(&view).is_some(),
            Goal::Witness(witness) => witness.holds_in(&view),
            Goal::Lose(progress) => progress.is_done(&view),
        });
        hits | (Self::tallies(state.world()) & open)
    }

    fn judge_step(&self, (): &mut (), action: Action, step: &Step<'_, '_, Self>, open: u64) -> u64 {
        if !self.invariants.is_empty() {
            return self.violations_in_step(open, step);
        }
        let envelope = |number: &u32| &step.message(*number).message().expect("sent").envelope;
        let sent: SmallVec<&Envelope, 4> = step.told.sent.iter().map(envelope).collect();
        let views = [&self.view(step.before), &self.view(step.state)];
        let seen = Transition::new(views, &action, &sent, &step.told.answers);
        self.hits(open, |goal| matches!(goal, Goal::Witness(witness) if witness.occurs_in(&seen)))
    }
}
