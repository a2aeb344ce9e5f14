//! A protocol within bounds, as a transition system that can be stepped.
//!
//! [`Partition`] defines states and steps for the search engine. [`System`] takes the same steps
//! one at a time, dropping stale messages and merging steps as a search does. [`Walk`] does
//! neither. A step passes through these files in order:
//!
//! | file | job |
//! |---|---|
//! | `enabled.rs` | lists the actions that are enabled, and that the [`budgets`] allow |
//! | `step.rs` | turns an action into an event for an actor |
//! | `transport.rs` | delivers it, and puts the actor's output into the [`network`] |
//! | `reduce.rs`, `symmetry.rs`, `unread.rs` | drop what cannot matter |

pub mod budgets;
pub(crate) mod cursor;
mod deviation;
pub(crate) mod enabled;
mod footprint;
pub mod network;
mod partition;
mod reduce;
pub mod scope;
pub mod state;
pub(crate) mod step;
pub(crate) mod symmetry;
#[cfg(test)]
mod tests;
mod transport;
pub(crate) mod unread;

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use klog_model::goal::Goal;
use klog_model::{KAFKA_RECOVERY, Protocol};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::bounds::Bounds;
use klog_trace::property::{Checked, Property};
use klog_trace::{Action, BrokerView, ClientResponse, ControllerView, Envelope, RuleSet};
use levelwise::Space as _;
use levelwise::system::{Actors, System as _, Worker};
use smallvec::SmallVec;

use crate::invariant::Invariant;
use crate::system::budgets::Budgets;
use crate::system::deviation::Reference;
use crate::system::network::InFlight;
use crate::system::scope::Scope;
use crate::system::state::{State, StateExt as _, StateView};
use crate::walks::aim::{Aim, Gauge};

pub use partition::{LocalEvent, Partition, StepOutput};
pub use symmetry::Renaming;

type PartitionStep<'b, 'a> = levelwise::system::Step<'b, 'a, Partition>;

/// A protocol together with the bounds within which it is checked.
#[expect(missing_docs, reason = "the names say it")]
pub struct System {
    pub protocol: Protocol,
    pub bounds: Bounds,
    space: Arc<Actors<Partition>>,
    /// Memoizes the actors' reactions.
    worker: Mutex<Worker<Partition>>,
    /// See [`Self::with_former_recovery`].
    former: OnceLock<Box<Self>>,
}

/// The next state and the observable output of one step.
pub struct Outcome<'a> {
    /// The state after the step.
    pub row: State<'a>,
    /// Messages newly sent, in order.
    pub sent: Vec<Envelope>,
    /// Produce responses to clients.
    pub answers: Vec<ClientResponse>,
    /// Stale messages that were dropped, since no node would act on them.
    pub discarded: Vec<InFlight>,
    /// The follower whose fetch response was delivered within this step, because the response
    /// caused nothing but the next fetch.
    pub idle: Option<Node>,
    /// The brokers for which the published metadata record was queued.
    pub published_to: Vec<Node>,
}

impl System {
    /// Creates a system with fingerprint seed 0 and no symmetry reduction.
    pub fn new(protocol: Protocol, scope: impl Into<Scope>) -> Self {
        Self::with_seed(protocol, scope, 0)
    }

    /// Like [`Self::new`], with this fingerprint seed.
    pub fn with_seed(protocol: Protocol, scope: impl Into<Scope>, seed: u64) -> Self {
        let scope = scope.into();
        // A budget of wrong disks, even one of 0, turns on the *safeguards*: klog's defences
        // against a disk that is rolled back or altered unnoticed.
        let protocol = protocol.facing(scope.wrong_disks);
        let partition = Partition::within(&protocol, &scope);
        Self::of(protocol, partition, seed)
    }

    /// Creates a system with symmetry reduction, which is sound unless
    /// [`Protocol::asymmetric_rule`] names a rule.
    pub fn up_to_symmetry(protocol: Protocol, scope: impl Into<Scope>, seed: u64) -> Self {
        let whole = Self::with_seed(protocol, scope, seed);
        let partition = whole.space.system().clone().up_to_symmetry();
        Self::of(whole.protocol, partition, seed)
    }

    /// Returns a system with the same bounds and safeguards, and this protocol's other rules.
    #[must_use]
    pub fn under(&self, protocol: Protocol) -> Self {
        let protocol = protocol.with_safeguards(self.rule_set().safeguards);
        Self::new(protocol, self.space.system().scope())
    }

    /// The rules that are in force.
    pub fn rule_set(&self) -> RuleSet {
        self.space.system().rule_set
    }

    /// The bounds, with the limit on all failures together. As in a trace's header, there is a
    /// budget of wrong disks whenever the safeguards are in force.
    pub fn scope(&self) -> Scope {
        self.space.system().scope().under(&self.protocol)
    }

    /// Turns off the memoization of steps. Searches become slower, but do not rely on each action's
    /// declaration of what it reads and writes.
    #[must_use]
    pub fn without_step_memo(self) -> Self {
        let mut partition = self.space.system().clone();
        partition.memoizes_steps = false;
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// See [`Partition::keeping_produces`].
    #[must_use]
    pub(crate) fn keeping_produces(self) -> Self {
        let partition = self.space.system().clone().keeping_produces();
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// See [`Partition::skipping_idle_reports`].
    #[must_use]
    pub(crate) fn skipping_idle_reports(self) -> Self {
        let partition = self.space.system().clone().skipping_idle_reports();
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// See [`Partition::erasing_unread`].
    #[must_use]
    pub(crate) fn erasing_unread(self) -> Self {
        let partition = self.space.system().clone().erasing_unread();
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// See [`Partition::naming_stale_truncation`].
    #[must_use]
    pub(crate) fn naming_stale_truncation(self) -> Self {
        let partition = self.space.system().clone().naming_stale_truncation();
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// Keeps the stale truncation out of `one-copy-suffices` under any rules without epoch starts.
    /// Only [`Self::noting_deviations`] tells it from a truncation that a change is to blame for.
    #[must_use]
    pub(crate) fn excusing_stale_truncation(self) -> Self {
        let mut partition = self.space.system().clone();
        partition.names_stale_truncation = !partition.rule_set.has_safeguards();
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// Lets each step tell whether an actor would have reacted differently under the correct rules.
    #[must_use]
    pub(crate) fn noting_deviations(self) -> Self {
        if self.protocol.is_correct() {
            return self;
        }
        let correct = self.under(self.protocol.corrected());
        let mut partition = self.space.system().clone();
        let gauge = Arc::new(Gauge::new(&Aim::default(), None));
        let correct = correct.space.system().clone();
        partition.reference = Some(Box::new(Reference { correct, gauge }));
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// Lets the changed rules report their answers to a gauge, if deviations are noted.
    #[must_use]
    pub(crate) fn gauged(self, aim: &Aim, gauge: &Arc<Gauge>) -> Self {
        let mut partition = self.space.system().clone();
        let (Some(reference), Some(watch)) = (&mut partition.reference, &aim.watch) else {
            return self;
        };

        reference.gauge = Arc::clone(gauge);
        for actor in partition.actors_by_id.iter_mut().chain([&mut partition.actor]) {
            watch(&mut actor.rules, gauge);
        }
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// Returns a system whose initial state is the end of this path. It neither retries the first
    /// `settled_records`, nor deletes only some of them.
    pub(crate) fn starting_after(&self, path: &[Action], settled_records: u8) -> Self {
        let end = path.iter().fold(self.initial(), |state, action| self.successor(&state, *action));
        let mut partition = self.space.system().clone();
        partition.later_start = Some(end.components());
        partition.settled_records = settled_records;

        // A memoized step notes no deviations. A search needs them only to blame the change for
        // truncating a last copy, and without a power loss `committed-survives` sees that too.
        if partition.names_stale_truncation && self.bounds.power_losses > 0 {
            partition.memoizes_steps = false;
        } else {
            partition.reference = None;
        }
        Self::of(self.protocol.clone(), partition, self.space.seed())
    }

    /// Returns a system with the same rules and exemptions, and these bounds.
    pub(crate) fn within(&self, scope: &Scope) -> Self {
        let mut partition = Partition::within(&self.protocol, scope);
        partition.names_stale_truncation = self.space.system().names_stale_truncation;
        Self::of(self.protocol.clone(), partition, self.space.seed())
    }

    /// Like [`Self::with_goal`], if there is a goal.
    #[must_use]
    pub(crate) fn seeking(self, goal: Option<Goal>) -> Self {
        let partition = self.space.system();
        let Some(goal) = goal.filter(|goal| partition.number(*goal).is_none()) else { return self };
        Self::of(self.protocol, partition.clone().with_single_goal(goal), self.space.seed())
    }

    /// See [`Partition::checking`].
    #[must_use]
    pub(crate) fn checking(self, invariants: &[Arc<dyn Invariant>]) -> Self {
        let partition = self.space.system().clone().checking(invariants);
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// See [`Partition::limits_after`].
    #[must_use]
    pub(crate) fn with_limits_after(self, limits: &[(Goal, u64)]) -> Self {
        if limits.is_empty() {
            return self;
        }
        let mut partition = self.space.system().clone();
        partition.limits_after = limits.to_vec();
        Self::of(self.protocol, partition, self.space.seed())
    }

    /// Returns a system in which a search can look for this goal. That is this one, unless the goal
    /// is checked only on request. A path is valid in both.
    pub fn with_goal(self: &Arc<Self>, goal: Goal) -> Arc<Self> {
        if self.space.system().number(goal).is_some() {
            return Arc::clone(self);
        }
        let partition = self.space.system().clone().with_single_goal(goal);
        Arc::new(Self::of(self.protocol.clone(), partition, self.space.seed()))
    }

    fn of(protocol: Protocol, partition: Partition, seed: u64) -> Self {
        let bounds = partition.bounds.clone();
        let space = Arc::new(Actors::new(partition, seed));
        let worker = Mutex::new(space.worker());
        Self { protocol, bounds, space, worker, former: OnceLock::new() }
    }

    /// Returns the same system with nothing interned, so that its numbers do not depend on what was
    /// searched before.
    pub(crate) fn afresh(&self) -> Self {
        Self::of(self.protocol.clone(), self.space.system().clone(), self.space.seed())
    }

    /// Returns a handle for another thread. Handles share their interned values, so an encoded
    /// state is valid in all of them.
    #[must_use]
    pub fn for_thread(&self) -> Self {
        Self {
            protocol: self.protocol.clone(),
            bounds: self.bounds.clone(),
            space: self.shared_space(),
            worker: Mutex::new(self.space.worker()),
            former: OnceLock::new(),
        }
    }

    /// Returns the same system with the recovery rules of metadata version 1, which are Kafka's.
    pub fn with_former_recovery(&self) -> &Self {
        let protocol = || self.protocol.clone().with_faults(KAFKA_RECOVERY).with_former_rules();
        self.former.get_or_init(|| Box::new(self.under(protocol())))
    }

    /// The state space, for the search engine.
    pub fn space(&self) -> &Actors<Partition> {
        &self.space
    }

    /// The state space, for threads that outlive this system.
    pub fn shared_space(&self) -> Arc<Actors<Partition>> {
        Arc::clone(&self.space)
    }

    /// Returns the view of a state on which properties are evaluated.
    pub fn view<'b, 'a>(&'b self, state: &'b State<'a>) -> StateView<'b, 'a> {
        self.space.system().view(state)
    }

    /// Whether a search for all properties includes this one.
    pub fn checks(&self, property: Property) -> bool {
        // For a few properties, the budgets of wrong disks and forced elections decide alone.
        if let Some(applies) = self.space.system().applies(property) {
            return applies;
        }
        // A version that elects its last known leader, whatever that one has lost, never promised
        // that one surviving copy is enough.
        if property == Property::OneCopySuffices && !self.protocol.promises_one_copy() {
            return false;
        }
        // This one is about a late fetch response that truncates a last copy. Unless the system
        // tells that case apart, it counts as a violation of `one-copy-suffices`.
        if property == Property::NoStaleTruncation {
            return self.space.system().names_stale_truncation;
        }
        if property == Property::SeenSurvives {
            return self.space.system().number(Goal::Violate(property)).is_some();
        }
        match property.checked() {
            Checked::Everywhere => true,
            Checked::If(applies) => applies(&self.bounds),
            Checked::OnRequest => false,
        }
    }

    /// The one initial state.
    pub fn initial(&self) -> State<'_> {
        self.space.start()
    }

    /// Unpacks a row, the engine's encoding of a state.
    pub fn state(&self, row: &[u32]) -> State<'_> {
        self.space.state(row)
    }

    /// Appends every enabled action, in a fixed order.
    pub fn enabled(&self, state: &State<'_>, actions: &mut Vec<Action>) {
        self.space.system().choices(state, &mut |action| actions.push(action));
    }

    /// The state constraint: whether an encoded state is within the leader epoch bound, if any.
    pub fn admits(&self, row: &[u32]) -> bool {
        self.bounds.leader_epochs == 0 || self.space.system().admits(&mut (), &self.state(row))
    }

    /// Takes an enabled action, then drops stale messages.
    pub fn step(&self, before: &State<'_>, action: Action) -> Outcome<'_> {
        self.step_by(before, |partition, step| partition.take_step(step, action))
    }

    /// Takes an enabled action, then drops exactly the given messages.
    pub(crate) fn step_discarding(
        &self,
        before: &State<'_>,
        action: Action,
        discarded: &[InFlight],
    ) -> Outcome<'_> {
        self.step_by(before, |partition, step| {
            partition.step_keeping_stale(step, action);
            step.retain(|flight| {
                flight.message().message().is_none_or(|message| !discarded.contains(message))
            });
        })
    }

    /// The state after a step, and the witnesses that the step shows, with one bit for
    /// each [number](Partition::number).
    pub(crate) fn step_with_witnesses(
        &self,
        before: &State<'_>,
        action: Action,
    ) -> (State<'_>, u64) {
        let mut worker = self.worker.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.space.state(&before.row());
        let mut after = before.clone();
        let mut step = self.space.step(&mut worker, &before, &mut after);

        let partition = self.space.system();
        partition.take(&mut step, action);
        let witnessed = partition.judge_step(&mut (), action, &step, u64::MAX);
        (self.space.state(&step.state.row()), witnessed)
    }

    /// The state after a step, in its canonical form if the system has symmetry reduction.
    pub(crate) fn successor(&self, before: &State<'_>, action: Action) -> State<'_> {
        let (after, _) = self.step_with_witnesses(before, action);
        after
    }

    /// Lets `take` carry out a step from this state, and collects the output.
    fn step_by(
        &self,
        before: &State<'_>,
        take: impl FnOnce(&Partition, &mut PartitionStep<'_, '_>),
    ) -> Outcome<'_> {
        // Poisoning is harmless: a rule that panics leaves no partial memo entry.
        let mut worker = self.worker.lock().unwrap_or_else(PoisonError::into_inner);
        // `take` turns a copy of the state into the successor.
        let before = self.space.state(&before.row());
        let mut after = before.clone();
        let mut step = self.space.step(&mut worker, &before, &mut after);
        take(self.space.system(), &mut step);

        let output = std::mem::take(&mut step.told);
        let message = |number: &u32| step.message(*number).message().expect("a message").clone();
        Outcome {
            sent: output.sent.iter().map(|number| message(number).envelope).collect(),
            answers: output.answers,
            discarded: output.discarded.iter().map(message).collect(),
            idle: output.idle,
            published_to: output.published_to.to_vec(),
            row: self.space.state(&step.state.row()),
        }
    }
}

/// One behaviour of a system, with the caller choosing each step.
///
/// Unlike a search, a walk does not merge steps or drop stale messages, so it can follow a real
/// execution. There is one exception: a fetch to a dead leader is dropped once the follower is in a
/// newer epoch.
pub struct Walk<'a> {
    space: &'a Actors<Partition>,
    worker: Worker<Partition>,
    here: State<'a>,
    /// The result of the last `try_step`.
    next: State<'a>,
    budgets: Budgets,
}

/// What a step of a [`Walk`] sent.
#[derive(Debug, Default)]
pub struct WalkOutput<'a> {
    /// Messages newly sent, in order, including those that will never be delivered.
    pub sent: SmallVec<&'a Envelope, 4>,
    /// Produce responses to clients.
    pub answers: Vec<ClientResponse>,
}

impl<'a> Walk<'a> {
    /// Starts in the initial state.
    pub fn new(system: &'a System) -> Self {
        let space = system.space();
        let here = space.start();
        let budgets = Budgets::without_total(&system.scope());
        Self { space, worker: space.worker(), next: here.clone(), here, budgets }
    }

    /// The current state, encoded for [`Self::go_to`].
    pub fn row(&self) -> Vec<u32> {
        self.here.row()
    }

    /// Jumps to a state that any walk of this system has visited.
    pub fn go_to(&mut self, row: &[u32]) {
        self.here = self.space.state(row);
        self.next = self.here.clone();
    }

    /// Whether the action is enabled. A walk never spends budgets, which only bound searches.
    pub fn is_enabled(&self, action: Action) -> bool {
        match action {
            Action::DeliverFetch { .. }
            | Action::DeliverFetchAnswer { .. }
            | Action::DeliverAlterPartition { .. }
            | Action::DeliverAlterPartitionAnswer { .. } => {
                enabled::deliveries(&self.here).any(|delivery| delivery == action)
            }
            _ => {
                let mut found = false;
                self.space.system().enabled(&self.here, &mut |enabled| {
                    if enabled == action {
                        found = true;
                    }
                });
                found
            }
        }
    }

    /// Every enabled action, in a fixed order.
    pub fn enabled(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        self.space.system().enabled(&self.here, &mut |action| actions.push(action));
        actions
    }

    /// Computes the next state for an enabled action, without moving there; see [`Self::go`].
    pub fn try_step(&mut self, action: Action) -> WalkOutput<'a> {
        self.next.clone_from(&self.here);
        let mut step = self.space.step(&mut self.worker, &self.here, &mut self.next);
        // `act` only runs the actors. Unlike a step of a search, it merges no steps, drops no
        // messages and leaves the history variables as they are.
        self.space.system().act(&mut step, action);

        // A fetch is abandoned if its leader is dead and its follower is in a newer epoch, because
        // the follower then stops retrying it. Only these actions can bring that about.
        let may_abandon_fetches = matches!(
            action,
            Action::ApplyMetadata { .. }
                | Action::Crash { .. }
                | Action::PowerLoss { .. }
                | Action::Stop { .. }
        );
        if may_abandon_fetches {
            network::take_all(&mut step, |state, flight| {
                let message = flight.message().message();
                message.is_some_and(|message| reduce::is_abandoned(state, message))
            });
        }

        // A walk spends no budgets, so undo what the action was charged.
        self.budgets.store(&mut step);

        let output = std::mem::take(&mut step.told);
        let envelope = |number: &u32| {
            let message = self.here.message_of(*number).message();
            &message.expect("what is sent is a message").envelope
        };
        WalkOutput { sent: output.sent.iter().map(envelope).collect(), answers: output.answers }
    }

    /// The current state.
    pub fn here(&self) -> &State<'a> {
        &self.here
    }

    /// The last tried step, in the form that [`System::step`] returns.
    pub fn outcome(&self, output: &WalkOutput<'a>) -> Outcome<'a> {
        Outcome {
            row: self.next.clone(),
            sent: output.sent.iter().copied().cloned().collect(),
            answers: output.answers.clone(),
            discarded: Vec::new(),
            idle: None,
            published_to: Vec::new(),
        }
    }

    /// Moves to the state that the last [`Self::try_step`] computed.
    pub fn go(&mut self) {
        std::mem::swap(&mut self.here, &mut self.next);
    }

    /// A broker's state after the last tried step.
    pub fn next_broker(&self, n: Node) -> &'a BrokerView {
        self.next.broker(n)
    }

    /// The controller's state after the last tried step.
    pub fn next_controller(&self) -> &'a ControllerView {
        self.next.controller()
    }

    /// The interned number of a node's state after the last tried step: equal states of one node
    /// have equal numbers.
    pub fn next_number(&self, node: Node) -> u32 {
        self.next.local_number(node.into())
    }

    /// Whether the last tried step changes this node.
    pub fn changes(&self, node: Node) -> bool {
        self.next.local_number(node.into()) != self.here.local_number(node.into())
    }

    /// The messages in flight, ordered by connection, then oldest first.
    pub fn in_flight(&self) -> impl Iterator<Item = &'a InFlight> {
        network::messages(&self.here)
    }

    /// How many metadata records this broker has not applied.
    pub fn unread(&self, broker: Node) -> usize {
        network::unread(&self.here, broker).count()
    }

    /// Whether a node's process is running.
    pub fn is_up(&self, node: Node) -> bool {
        node == CONTROLLER || self.here.is_reachable(node)
    }
}
