//! The system and its walks as the releases up to 0.2 had them.
//!
//! Their types are *closed*: they have exactly the released fields and variants. Each wraps today's
//! *open* type of the same name, which has the documentation. `to_open` and `opened` convert to the
//! open types, and `released` and `closed_parts` convert back. Searches run in the open system, and
//! only single steps convert their states. A *row* is an encoded state.
//!
//! A *system* is a protocol within bounds, as a transition system. A *walk* is one behaviour of it,
//! with the caller choosing each step.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, OnceLock};

use klog_terms::compat::acks::AcksGoal;
use klog_terms::compat::action::Node;
use klog_terms::compat::bounds::Bounds;
use klog_terms::compat::{
    Action, BrokerView, ClientResponse, ControllerView, Envelope, Released as _, released,
};
use levelwise::Space as _;
use levelwise::system::{Actors, System as _};
use smallvec::SmallVec;

use super::network::InFlight;
pub use super::partition::{LocalEvent, Partition};
use super::protocol::Protocol;
use super::recovery::RecoveryFault;
use super::state::{State, StateExt as _, StateView, closed_parts, opened};
pub use super::{network, state};
use crate::system as today;
pub use crate::system::StepOutput;
pub use {LocalEvent as Letter, StepOutput as Told, WalkOutput as Shown};

pub struct System {
    pub protocol: Protocol,
    pub bounds: Bounds,
    /// The open system, which takes every step.
    pub(super) open: Arc<today::System>,
    /// Interns the closed states, so a closed row is valid only here.
    space: Arc<Actors<Partition>>,
    /// The result of `with_former_recovery`, which is built on first use.
    former: OnceLock<Box<Self>>,
}

/// The next state and the observable output of one step.
pub struct Outcome<'a> {
    /// The state after the step. Despite its name, it is not encoded.
    pub row: State<'a>,
    pub sent: Vec<Envelope>,
    /// The produce responses to clients.
    pub answers: Vec<ClientResponse>,
    /// The messages that were dropped, because no node would act on them.
    pub discarded: Vec<InFlight>,
    /// The follower whose fetch response was delivered within this step, because it caused nothing
    /// but the next fetch.
    pub idle: Option<Node>,
    /// The brokers for which a new metadata record was queued.
    pub published_to: Vec<Node>,
}

impl System {
    #[inline]
    pub fn new(protocol: Protocol, bounds: Bounds) -> Self {
        Self::with_seed(protocol, bounds, 0)
    }

    #[inline]
    pub fn with_seed(protocol: Protocol, bounds: Bounds, seed: u64) -> Self {
        let system = today::System::with_seed(protocol.to_open(), bounds, seed);
        Self::of(protocol, system)
    }

    #[inline]
    pub fn up_to_symmetry(protocol: Protocol, bounds: Bounds, seed: u64) -> Self {
        let system = today::System::up_to_symmetry(protocol.to_open(), bounds, seed);
        Self::of(protocol, system)
    }

    #[must_use]
    #[inline]
    pub fn without_step_memo(self) -> Self {
        Self::of(self.protocol, self.open.for_thread().without_step_memo())
    }

    /// Wraps an open system, which must be that of this closed protocol.
    #[inline]
    fn of(protocol: Protocol, system: today::System) -> Self {
        let open = Arc::new(system);
        let space = Arc::new(Actors::new(Partition::of(Arc::clone(&open)), open.space().seed()));
        Self { protocol, bounds: open.bounds.clone(), open, space, former: OnceLock::new() }
    }

    #[must_use]
    #[inline]
    pub fn for_thread(&self) -> Self {
        Self {
            protocol: self.protocol.clone(),
            bounds: self.bounds.clone(),
            open: Arc::new(self.open.for_thread()),
            space: self.shared_space(),
            former: OnceLock::new(),
        }
    }

    #[deprecated(note = "renamed to `for_thread`")]
    #[must_use]
    #[inline]
    pub fn beside(&self) -> Self {
        self.for_thread()
    }

    /// Returns the same system with Kafka's recovery rules, which klog had at first.
    #[inline]
    pub fn with_former_recovery(&self) -> &Self {
        let protocol = || self.protocol.clone().with_recovery_faults(&RecoveryFault::OF_KAFKA);
        self.former.get_or_init(|| Box::new(Self::new(protocol(), self.bounds.clone())))
    }

    #[inline]
    pub fn space(&self) -> &Actors<Partition> {
        &self.space
    }

    #[inline]
    pub fn shared_space(&self) -> Arc<Actors<Partition>> {
        Arc::clone(&self.space)
    }

    #[inline]
    pub fn view<'b, 'a>(&'b self, state: &'b State<'a>) -> StateView<'b, 'a> {
        self.space.system().view(state)
    }

    #[inline]
    pub fn checks(&self, goal: AcksGoal) -> bool {
        self.open.checks(goal.to_open())
    }

    #[inline]
    pub fn initial(&self) -> State<'_> {
        self.space.start()
    }

    #[inline]
    pub fn state(&self, row: &[u32]) -> State<'_> {
        self.space.state(row)
    }

    #[inline]
    pub fn enabled(&self, state: &State<'_>, actions: &mut Vec<Action>) {
        self.space.system().choices(state, &mut |action| actions.push(action));
    }

    #[inline]
    pub fn admits(&self, row: &[u32]) -> bool {
        self.space.system().admits(&mut (), &self.state(row))
    }

    #[inline]
    pub fn step(&self, before: &State<'_>, action: Action) -> Outcome<'_> {
        self.closed_outcome(&self.open.step(&self.open_state(before), action.to_open()))
    }

    /// The closed system that stands for an open one, if the release had all of its faults.
    #[inline]
    pub fn of_open(open: &today::System) -> Option<Self> {
        Some(Self::of(Protocol::of_open(&open.protocol)?, open.for_thread()))
    }

    /// The open system that this one stands for.
    #[inline]
    pub fn as_open(&self) -> &Arc<today::System> {
        &self.open
    }

    /// Converts a state to one of [`Self::as_open`].
    #[inline]
    pub fn open_state(&self, state: &State<'_>) -> today::state::State<'_> {
        opened(&self.open, state)
    }

    /// The inverse of [`Self::open_state`].
    #[inline]
    pub fn closed_state(&self, state: &today::state::State<'_>) -> State<'_> {
        self.space.assemble(closed_parts(state))
    }

    /// Converts the outcome of a step to one of [`Self::as_open`].
    #[inline]
    pub fn open_outcome(&self, outcome: &Outcome<'_>) -> today::Outcome<'_> {
        today::Outcome {
            row: self.open_state(&outcome.row),
            sent: outcome.sent.clone(),
            answers: outcome.answers.clone(),
            discarded: outcome.discarded.clone(),
            idle: outcome.idle,
            published_to: outcome.published_to.clone(),
        }
    }

    /// The inverse of [`Self::open_outcome`].
    #[inline]
    pub fn closed_outcome(&self, outcome: &today::Outcome<'_>) -> Outcome<'_> {
        Outcome {
            row: self.closed_state(&outcome.row),
            sent: outcome.sent.clone(),
            answers: outcome.answers.clone(),
            discarded: outcome.discarded.clone(),
            idle: outcome.idle,
            published_to: outcome.published_to.clone(),
        }
    }
}

pub struct Walk<'a> {
    system: &'a System,
    /// The open walk, which takes every step. The next two fields are closed copies of its states.
    open: today::Walk<'a>,
    /// The current state.
    here: State<'a>,
    /// The result of the last `try_step`.
    next: State<'a>,
}

// The release had these traits.
impl UnwindSafe for Walk<'_> {}
impl RefUnwindSafe for Walk<'_> {}

#[derive(Debug)]
pub struct WalkOutput<'a> {
    pub sent: SmallVec<[&'a Envelope; 4]>,
    pub answers: Vec<ClientResponse>,
}

impl<'a> Walk<'a> {
    #[inline]
    pub fn new(system: &'a System) -> Self {
        let open = today::Walk::new(&system.open);
        Self { system, open, here: system.initial(), next: system.initial() }
    }

    #[inline]
    pub fn row(&self) -> Vec<u32> {
        self.here.row()
    }

    #[inline]
    pub fn go_to(&mut self, row: &[u32]) {
        self.here = self.system.state(row);
        self.next = self.here.clone();
        self.open.go_to(&self.system.open_state(&self.here).row());
    }

    #[inline]
    pub fn is_enabled(&self, action: Action) -> bool {
        self.open.is_enabled(action.to_open())
    }

    #[inline]
    pub fn enabled(&self) -> Vec<Action> {
        released(&self.open.enabled())
    }

    /// Computes the next state, without moving there. `go` then moves.
    #[inline]
    pub fn try_step(&mut self, action: Action) -> WalkOutput<'a> {
        let output = self.open.try_step(action.to_open());
        self.next = self.system.closed_state(&self.open.outcome(&output).row);
        WalkOutput { sent: output.sent, answers: output.answers }
    }

    #[inline]
    pub fn here(&self) -> &State<'a> {
        &self.here
    }

    /// The last tried step, in the form that `System::step` returns. A walk neither drops messages
    /// nor merges steps, and does not report who got metadata, so the last three fields are empty.
    #[inline]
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

    #[inline]
    pub fn go(&mut self) {
        self.open.go();
        std::mem::swap(&mut self.here, &mut self.next);
    }

    #[inline]
    pub fn next_broker(&self, n: Node) -> &'a BrokerView {
        self.next.broker(n)
    }

    #[inline]
    pub fn next_controller(&self) -> &'a ControllerView {
        self.next.controller()
    }

    #[inline]
    pub fn next_number(&self, node: Node) -> u32 {
        self.next.local_number(node.into())
    }

    #[inline]
    pub fn changes(&self, node: Node) -> bool {
        self.next_number(node) != self.here.local_number(node.into())
    }

    #[inline]
    pub fn in_flight(&self) -> impl Iterator<Item = &'a InFlight> {
        network::messages(&self.here)
    }

    #[inline]
    pub fn unread(&self, broker: Node) -> usize {
        self.open.unread(broker)
    }

    #[inline]
    pub fn is_up(&self, node: Node) -> bool {
        self.open.is_up(node)
    }
}
