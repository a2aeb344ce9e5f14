//! A reduced state space: followers are interchangeable, and a search for a loss skips the states
//! that cannot lead to one. Verdicts and the lengths of shortest traces are preserved, as
//! docs/contributing/reductions.md explains.
//!
//! A reduced state is a state of the system plus a [`Tag`] with the election [`Orders`] that are
//! consistent with the elections so far. An election has one successor for each broker that wins
//! under one of these orders. Brokers are not renamed during the search. Instead, all states of a
//! symmetry class have the same fingerprint, and the first one found represents the class.

mod class;
pub mod confined;
mod lazy;
mod safe;
mod traits;

use std::collections::BTreeMap;

use klog_model::fault::Fault;
use klog_model::order::{MAX_BROKERS, NODES, ORDERS, Orders};
use klog_model::{FORMER_RULES, KAFKA, KAFKA_RECOVERY, Protocol, releases};
use klog_trace::Action;
use klog_trace::RuleSet;
use klog_trace::acks::weak_acks;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::bounds::{Bounds, Budget, Clock, Elr, Unclean};
use klog_trace::property::Property;
use levelwise::system::{Actors, System as _};
use levelwise::{Edits, Goal, Hit, MemoStats, Outcome, Sink, Space, apply_edits};

use super::{Goal::Violate, Target};
use crate::system::state::{State, StateExt as _};
use crate::system::{Partition, System};
use class::Classes;
use safe::Promise;
use traits::Detail;

/// The kinds of failure for which the reductions in [`safe`] and [`lazy`] are known to be sound.
const FAILURES: [Budget; 7] = [
    Budget::Moves,
    Budget::Crashes,
    Budget::PowerLosses,
    Budget::Fences,
    Budget::Shutdowns,
    Budget::LagChecks,
    Budget::MinIsrChanges,
];

/// In older releases a leader counts fetches of other epochs, or leads on after a restart.
const OLDEST_WITH_SAFE_STATES: &str = "kafka-2.2";

/// The faults under which a follower's step must not be postponed, because its effect depends on
/// when it is taken or is not complete.
const AGAINST_LAZY_FOLLOWERS: [Fault; 4] = [
    Fault::UnfencedFetchReply,
    Fault::AnswerReadAtSend,
    Fault::TruncationBeforeFetch,
    Fault::HwBeforeTruncation,
];

/// The reductions that a search uses in addition to renaming brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reductions {
    /// Set if the search looks for the loss of the scenario's only record. It can then skip the
    /// states from which no loss is reachable; see [`safe`].
    ///
    /// The promise is the event after which the record must not be lost: its append, or its commit.
    loss: Option<Promise>,
    /// Whether followers postpone their steps; see [`lazy`].
    is_lazy: bool,
    /// Whether a commit needs every broker, and elections are clean; see [`safe::full_isr`].
    needs_full_isr: bool,
}

impl Reductions {
    /// Chooses the reductions for a search. Returns `None` if treating the followers as
    /// interchangeable is not known to be sound, or would cost more than it saves.
    pub fn of(protocol: &Protocol, bounds: &Bounds, target: Target) -> Option<Self> {
        let reductions = Self::sound_for(protocol, bounds, target)?;
        let pays_from_brokers = if reductions.loss.is_some() { 3 } else { 4 };
        (bounds.brokers >= pays_from_brokers).then_some(reductions)
    }

    /// Returns every reduction that is known to be sound for this search, or `None` if even
    /// renaming is not.
    fn sound_for(protocol: &Protocol, bounds: &Bounds, target: Target) -> Option<Self> {
        // With the safeguards, the reductions are known to be sound only for the rules that the
        // broker runs.
        let rule_set = protocol.rule_set();
        let is_shipped = rule_set == RuleSet::KLOG && protocol.is_correct();
        if rule_set.has_safeguards() && !is_shipped {
            return None;
        }

        // Decide whether safe states can be skipped. That assumes that only a failure deposes a
        // leader. Under one fault a fenced broker can be elected, and then deposed without any
        // failure. Another broker can succeed it only in an unclean election, so the assumption
        // fails only if that fault and unclean elections come together.
        let elects_fenced =
            bounds.elr == Elr::On && protocol.faults.contains(&Fault::ElectInactiveLastLeader);
        let has_safe_states = !rule_set.within(bounds).has_safeguards()
            && has_one_record_and_only_failures(bounds)
            && has_only_faults_since(protocol, OLDEST_WITH_SAFE_STATES)
            && !(elects_fenced && bounds.unclean == Unclean::Allowed);
        let loss = if has_safe_states { promise_of(protocol, bounds, target) } else { None };

        // The other two reductions build on the safe states.
        let forbids_postponing =
            AGAINST_LAZY_FOLLOWERS.iter().any(|fault| protocol.faults.contains(fault));
        let is_lazy = loss.is_some() && !forbids_postponing && !elects_fenced;
        // If the min ISR equals the number of brokers, every broker must acknowledge the record,
        // which makes more states safe.
        let needs_full_isr = loss == Some(Promise::Commit { min_isr: bounds.brokers })
            && bounds.elr == Elr::On
            && bounds.unclean == Unclean::Forbidden
            && has_only_faults_since(protocol, KAFKA);

        // If even the renaming of brokers may be unsound, no reduction is used.
        let oldest_release = releases::all()[0].name;
        let may_rename = bounds.brokers <= MAX_BROKERS
            && bounds.has_fixed_replicas()
            && has_only_faults_since(protocol, oldest_release)
            && !target.needs_graph();
        may_rename.then_some(Self { loss, is_lazy, needs_full_isr })
    }
}

/// Whether the protocol has no rules of its own, and only faults that this release of Kafka or a
/// later one has. The former rules and Kafka's recovery are allowed too.
fn has_only_faults_since(protocol: &Protocol, oldest: &str) -> bool {
    let releases = releases::all().iter().skip_while(|release| release.name != oldest);
    let mut allowed: Vec<Fault> = releases.flat_map(|release| release.faults()).collect();
    allowed.extend(FORMER_RULES);

    // The reductions are known to be sound if the partition recovers as klog or as Kafka does.
    let recovers_as_kafka = KAFKA_RECOVERY.iter().all(|fault| protocol.faults.contains(fault));
    if recovers_as_kafka {
        allowed.extend(KAFKA_RECOVERY.iter());
    }
    protocol.own.is_empty() && protocol.faults.iter().all(|fault| allowed.contains(fault))
}

/// Whether the bounds have one record, a slow clock, and no budget outside [`FAILURES`].
fn has_one_record_and_only_failures(bounds: &Bounds) -> bool {
    bounds.records == 1
        && bounds.clock == Clock::Slow
        && Budget::ALL.iter().all(|budget| FAILURES.contains(budget) || bounds.budget(*budget) == 0)
}

/// Returns the event after which the record must not be lost, or `None` if the search is not for a
/// loss.
fn promise_of(protocol: &Protocol, bounds: &Bounds, target: Target) -> Option<Promise> {
    match target {
        Target::One(Violate(Property::DataLoss)) if weak_acks(&bounds.acks).is_some() => {
            Some(Promise::Append)
        }
        Target::One(Violate(Property::DataLoss | Property::ReadDataLoss)) => {
            let is_enforced =
                bounds.min_isr_changes == 0 && !protocol.faults.contains(&Fault::HwUnderMinIsr);
            let min_isr = if is_enforced { bounds.min_isr.min(bounds.brokers) } else { 0 };
            Some(Promise::Commit { min_isr })
        }
        _ => None,
    }
}

/// The data that a reduced state adds to the system's state, stored in its last `u32`.
#[derive(Clone, Copy, Debug)]
struct Tag {
    orders: Orders,
    /// The follower that must take part in the next step; see [`lazy`].
    turn: Option<Node>,
}

impl Tag {
    /// Splits a reduced state into the system's state and the tag.
    fn split(row: &[u32]) -> (&[u32], Self) {
        let (word, row) = row.split_last().expect("a row has a tag");
        let turn = Some(*word as Node).filter(|n| *n != CONTROLLER);
        (row, Self { orders: Orders(word >> 8), turn })
    }

    /// Packs the orders into the upper three bytes, and the follower into the lowest. The
    /// controller's id stands for no follower.
    fn word(self) -> u32 {
        self.orders.0 << 8 | u32::from(self.turn.unwrap_or(CONTROLLER))
    }
}

pub(super) struct Reduced<'a> {
    space: &'a Actors<Partition>,
    reductions: Reductions,
}

pub(super) struct Worker {
    steps: levelwise::system::Worker<Partition>,
    classes: Classes,
    /// Caches the results of [`Reduced::winners`] by controller state and action.
    elections: BTreeMap<(u32, Action), [u32; NODES]>,
    /// The actions of the visited state that remain to be executed.
    actions: Vec<Action>,
    edits: Vec<u32>,
    row: Vec<u32>,
}

/// Whether the action can trigger an election with several candidates. That requires fencing or
/// shutting down the leader, or comparing logs. Before any other election, no active broker is
/// eligible, so the only candidate is the broker that has just become eligible.
fn has_choice(leader: Option<Node>, action: Action) -> bool {
    match action {
        Action::Fence { broker }
        | Action::FenceRunning { broker }
        | Action::ShutDown { broker } => leader == Some(broker),
        Action::ElectByLogs => true,
        Action::Produce { .. }
        | Action::DeliverFetch { .. }
        | Action::DeliverFetchAnswer { .. }
        | Action::Verdict { .. }
        | Action::ApplyMetadata { .. }
        | Action::LagCheck { .. }
        | Action::DeliverAlterPartition { .. }
        | Action::DeliverAlterPartitionAnswer { .. }
        | Action::Crash { .. }
        | Action::PowerLoss { .. }
        | Action::Restart { .. }
        | Action::Unfence { .. }
        | Action::Move { .. }
        | Action::Checkpoint { .. }
        | Action::Stop { .. }
        | Action::Reset { .. }
        | Action::Resend { .. }
        | Action::ChangeMinIsr { .. }
        | Action::TimeOut { .. }
        | Action::Truncate { .. }
        | Action::Tick { .. }
        | Action::ClockJump
        | Action::ClockSetback
        | Action::DeleteRecords { .. }
        | Action::ControllerFailover
        | Action::AskOldController { .. }
        | Action::StepDown
        | Action::Flush { .. }
        | Action::Reassign { .. }
        | Action::Send { .. }
        | Action::CompleteReassignment
        | Action::ForceElection { .. }
        | Action::AlterDisk { .. }
        | Action::Object { .. }
        | Action::ReportRecords { .. }
        | Action::BeginEpoch { .. }
        | Action::Snapshot { .. }
        | Action::RollBack { .. } => false,
    }
}

impl<'a> Reduced<'a> {
    pub fn new(system: &'a System, reductions: Reductions) -> Self {
        Self { space: system.space(), reductions }
    }

    /// Returns the path to a goal that was found. The brokers are renamed so that the path is valid
    /// in the unreduced system.
    pub fn path(&self, outcome: &Outcome, hit: Hit) -> Vec<Action> {
        let path = outcome.path(self, hit).expect("a step is a function of state and action");
        let (_, tag) = Tag::split(path.last());
        let order = tag.orders.iter().next().expect("some order explains the elections");
        path.steps.iter().map(|(action, _)| order.rename(*action)).collect()
    }

    /// Runs the action's election under every order of preference among brokers. Entry `n` of the
    /// result is the set of orders under which broker `n` wins. Entry 0 stands for no winner.
    fn winners(&self, worker: &mut Worker, before: &State<'a>, action: Action) -> [u32; NODES] {
        let mut elect = || {
            let mut winners = [0; NODES];
            let mut after = before.clone();
            for order in Orders::all(self.space.system().bounds.brokers).iter() {
                let mut step = self.space.step(&mut worker.steps, before, &mut after);
                self.space.system().take_in_order(&mut step, action, order);
                let winner = after.controller().image.leader.unwrap_or(CONTROLLER);
                winners[usize::from(winner)] |= 1 << order.0;
            }
            winners
        };

        // An election that compares logs also depends on the brokers' states, so it cannot be
        // cached.
        if action == Action::ElectByLogs {
            return elect();
        }
        let key = (before.local_number(CONTROLLER.into()), action);
        *worker.elections.entry(key).or_insert_with(elect)
    }

    /// Reports the goals that the state hits, and stores the actions to explore in `worker`.
    fn judge_and_choose(
        &self,
        worker: &mut Worker,
        state: &State<'a>,
        tag: Tag,
        sink: &mut impl Sink<Action>,
    ) {
        let partition = self.space.system();
        let hit_goals = partition.judge(&mut (), state, sink.open());
        for goal in bits(hit_goals) {
            sink.hit(goal);
        }

        worker.actions.clear();
        if sink.expands() {
            partition.choices(state, &mut |action| worker.actions.push(action));
        }
        if let Some(promise) = self.reductions.loss {
            safe::drop_harmless_failures(&mut worker.actions, state, promise);
        }
        if self.reductions.is_lazy {
            lazy::retain_needed(&mut worker.actions, state, tag.turn);
        }
    }

    /// Takes an action once for each broker that it can elect. `orders` holds the orders in which
    /// an election may prefer the brokers.
    fn execute_each(
        &self,
        worker: &mut Worker,
        before: &State<'a>,
        after: &mut State<'a>,
        action: Action,
        orders: Orders,
        sink: &mut impl Sink<Action>,
    ) {
        if !has_choice(before.controller().image.leader, action) {
            return self.execute(worker, before, after, action, orders, sink);
        }
        for same_winner in self.winners(worker, before, action) {
            let orders = Orders(same_winner & orders.0);
            self.execute(worker, before, after, action, orders, sink);
        }
    }

    /// Takes an action once, using the first election order in `orders`. Every order in that set
    /// must give the same result.
    fn execute(
        &self,
        worker: &mut Worker,
        before: &State<'a>,
        after: &mut State<'a>,
        action: Action,
        orders: Orders,
        sink: &mut impl Sink<Action>,
    ) {
        let partition = self.space.system();
        let kind = action.kind_index();
        // The set is empty if no remaining order elects this winner.
        let Some(order) = orders.iter().next() else { return };

        let mut step = self.space.step(&mut worker.steps, before, after);
        partition.take_in_order(&mut step, action, order);
        // Count the requests that this step has rejected, for the report.
        partition.refusals(&step, &mut |guard| sink.refused(guard));
        // No loss can follow a safe state, so it is not explored.
        if self.reductions.loss.is_some_and(|promise| safe::is_safe(step.state, promise)) {
            return sink.leaves(kind, || action);
        }

        // Bring the successor into its canonical form, and emit it under its class's fingerprint.
        partition.finish(&mut step);
        let after = &*step.state;
        if after == before {
            sink.stays(kind, || action);
        } else if !partition.admits(&mut (), after) {
            sink.leaves(kind, || action);
        } else {
            // A follower that has just read a response or metadata must take part in the next step
            // too. Otherwise it could have put the reading off.
            let turn = lazy::turn_after(action, after).filter(|_| self.reductions.is_lazy);
            after.view(&mut worker.row);
            worker.row.push(Tag { orders, turn }.word());
            let class = worker.classes.of(self.space, &worker.row);
            sink.step(kind, class, &worker.row, || action);
        }

        // Some witnesses are shown by a step, and not by a state.
        let open_step_goals = sink.open() & partition.step_goals();
        if open_step_goals != 0 {
            let hit_goals = partition.judge_step(&mut (), action, &step, open_step_goals);
            for goal in bits(hit_goals) {
                sink.hit_step(goal);
            }
        }
    }
}

/// Returns the positions of the bits that are set.
fn bits(mask: u64) -> impl Iterator<Item = usize> {
    (0..64 - mask.leading_zeros() as usize).filter(move |n| mask >> n & 1 != 0)
}

impl Space for Reduced<'_> {
    type Action = Action;
    type Worker = Worker;

    fn initial(&self, worker: &mut Worker, sink: &mut impl Sink<Action>) {
        const { assert!(ORDERS <= 24, "a tag has three bytes for them") };
        let orders = Orders::all(self.space.system().bounds.brokers);
        let mut row = self.space.start().row();
        row.push(Tag { orders, turn: None }.word());
        sink.start(worker.classes.of(self.space, &row), &row);
    }

    fn visit(&self, worker: &mut Worker, row: &[u32], sink: &mut impl Sink<Action>) {
        let (row, tag) = Tag::split(row);
        let before = self.space.state(row);
        let leader = before.controller().image.leader;
        // Both branches leave in `worker.actions` what the loop below has to execute. In a search
        // for a loss that is every action that the reductions keep.
        if self.reductions.loss.is_some() {
            self.judge_and_choose(worker, &before, tag, sink);
        } else {
            // The unreduced space takes the steps, except for the elections that have a choice.
            worker.actions.clear();
            let Worker { steps, classes, actions: elections, edits, row: next, .. } = worker;
            let mut relay = Relay {
                sink,
                space: self.space,
                classes,
                tag,
                leader,
                elections,
                is_held: false,
                edits,
                next,
            };
            self.space.visit(steps, row, &mut relay);
        }

        let mut after = before.clone();
        for index in 0..worker.actions.len() {
            let action = worker.actions[index];
            self.execute_each(worker, &before, &mut after, action, tag.orders, sink);
        }
    }

    fn announce(&self, worker: &mut Worker, row: &[u32]) {
        if self.reductions.loss.is_none() {
            let (row, _) = Tag::split(row);
            self.space.announce(&mut worker.steps, row);
        }
    }

    fn worker(&self) -> Worker {
        let detail = if self.reductions.loss.is_some() { Detail::Loss } else { Detail::All };
        let classes = Classes::new(self.space, detail);
        Worker {
            steps: self.space.worker(),
            classes,
            elections: BTreeMap::new(),
            actions: Vec::new(),
            edits: Vec::new(),
            row: Vec::new(),
        }
    }

    fn seed(&self) -> u64 {
        self.space.seed()
    }

    fn kinds(&self) -> Vec<String> {
        self.space.kinds()
    }

    fn guards(&self) -> Vec<String> {
        self.space.guards()
    }

    fn goals(&self) -> Vec<Goal> {
        self.space.goals()
    }

    fn limit_after(&self, goal: usize) -> Option<u64> {
        self.space.limit_after(goal)
    }

    fn bytes(&self) -> u64 {
        self.space.bytes()
    }

    fn memo(&self, worker: &Worker) -> MemoStats {
        self.space.memo(&worker.steps)
    }
}

/// A sink that forwards each successor with the fingerprint of its symmetry class. Elections are
/// collected in `elections` instead, to be executed later once for each possible winner.
struct Relay<'a, K> {
    sink: &'a mut K,
    space: &'a Actors<Partition>,
    classes: &'a mut Classes,
    tag: Tag,
    leader: Option<Node>,
    elections: &'a mut Vec<Action>,
    /// Whether the last action was put into `elections` instead of being forwarded.
    is_held: bool,
    edits: &'a mut Vec<u32>,
    next: &'a mut Vec<u32>,
}

impl<K: Sink<Action>> Relay<'_, K> {
    /// Returns the action if it is to be forwarded. Holds it back if it is an election.
    fn hold_if_election(&mut self, action: Action) -> Option<Action> {
        self.is_held = has_choice(self.leader, action);
        if self.is_held {
            self.elections.push(action);
            return None;
        }
        Some(action)
    }

    fn emit_next(&mut self, kind: usize, action: Action) {
        if let Some(action) = self.hold_if_election(action) {
            self.next.push(self.tag.word());
            let class = self.classes.of(self.space, self.next);
            self.sink.step(kind, class, self.next, || action);
        }
    }
}

impl<K: Sink<Action>> Sink<Action> for Relay<'_, K> {
    fn step(&mut self, kind: usize, _: u64, row: &[u32], action: impl FnOnce() -> Action) {
        row.clone_into(self.next);
        self.emit_next(kind, action());
    }

    fn edited(
        &mut self,
        kind: usize,
        _: u64,
        (before, edit): (&[u32], impl FnOnce(&mut Edits<'_>)),
        action: impl FnOnce() -> Action,
    ) {
        self.edits.clear();
        self.next.clear();
        edit(&mut Edits::new(self.edits));
        apply_edits(self.edits, before, self.next);
        self.emit_next(kind, action());
    }

    fn stays(&mut self, kind: usize, action: impl FnOnce() -> Action) {
        if let Some(action) = self.hold_if_election(action()) {
            self.sink.stays(kind, || action);
        }
    }

    fn leaves(&mut self, kind: usize, action: impl FnOnce() -> Action) {
        if let Some(action) = self.hold_if_election(action()) {
            self.sink.leaves(kind, || action);
        }
    }

    fn hit_step(&mut self, goal: usize) {
        if !self.is_held {
            self.sink.hit_step(goal);
        }
    }

    fn open(&self) -> u64 {
        self.sink.open()
    }

    fn expands(&self) -> bool {
        self.sink.expands()
    }

    fn hit(&mut self, goal: usize) {
        self.sink.hit(goal);
    }

    fn refused(&mut self, guard: usize) {
        self.sink.refused(guard);
    }

    fn start(&mut self, _: u64, _: &[u32]) {
        unreachable!("a visit emits no initial state");
    }
}

#[cfg(test)]
mod tests;
