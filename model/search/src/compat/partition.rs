//! The partition as the releases up to 0.2 had it, for the search engine.
//!
//! Its types are *closed*: they have exactly the released fields and variants. It takes each step
//! in today's *open* partition, and converts the state both ways. `to_open` and `opened` convert to
//! the open types, and `released` and `closed_parts` convert back. A set of goals is a bit mask,
//! and the two partitions number their goals differently.
//!
//! The engine's trait `System` describes a set of *actors*, which here are the controller, the
//! brokers and the client. A *goal* is a property to violate, or a *witness*: a situation that some
//! step should show. A `Step` is a successor under construction: `step.before` is the old state,
//! `step.state` the new one, and `step.told` the observable output. Messages are interned, and
//! passed by number.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Mutex, PoisonError};

use klog_terms::compat::acks::AcksGoal;
use klog_terms::compat::action::Node;
use klog_terms::compat::bounds::Bounds;
use klog_terms::compat::property::PROPERTIES;
use klog_terms::compat::witness::{Transition, WITNESSES};
use klog_terms::compat::{Action, Ghost, Released as _, released};
use levelwise::Space as _;
use levelwise::system::{Effect, LocalUpdate, Start, Step, StepOutcome, Stimulus, System, Worker};

use super::network::QueueItem;
use super::node::{Event, NodeState};
use super::protocol::Protocol;
use super::search::Goal;
use super::state::{Budgets, State, StateView, closed_parts, opened};
use crate::system::{self as today, StepOutput};
use klog_protocol::goal::Goal as OpenGoal;

#[derive(Clone)]
pub struct Partition {
    /// The open system, which takes every step.
    system: Arc<today::System>,
    /// The caches that the open system needs to take a step.
    worker: Arc<Mutex<Worker<today::Partition>>>,
    /// The open number of each goal, by its closed number.
    numbers: Vec<usize>,
}

// The release had these traits.
impl UnwindSafe for Partition {}
impl RefUnwindSafe for Partition {}

impl fmt::Debug for Partition {
    #[inline]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.open().fmt(f)
    }
}

/// An input that reaches an actor at once, without passing through the network.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LocalEvent {
    /// The sender of an incoming event, or the receiver of an outgoing one.
    pub peer: Node,
    pub event: Event,
}

impl Partition {
    /// The number of the goal that only counts the states with more failures than the protocol
    /// claims to survive.
    pub const OUTSIDE_CLAIM: usize = PROPERTIES.len();
    pub const FIRST_WITNESS: usize = PROPERTIES.len() + 1;
    pub const FIRST_PROGRESS: usize = Self::FIRST_WITNESS + WITNESSES.len();

    #[inline]
    pub fn new(protocol: &Protocol, bounds: &Bounds) -> Self {
        Self::of(Arc::new(today::System::new(protocol.to_open(), bounds.clone())))
    }

    /// Wraps an open system. The closed numbers go to the properties, the count of states outside
    /// the guarantee, the witnesses, the progress properties and the goals about acks, in this
    /// order.
    #[inline]
    pub(super) fn of(system: Arc<today::System>) -> Self {
        // `every_row` yields the properties, and then the witnesses.
        let goals = Goal::every_row().chain(Goal::every_progress()).map(|goal| goal.to_open());
        let of_acks = AcksGoal::ALL.iter().map(|goal| OpenGoal::Violate(goal.to_open()));
        let number = |goal| system.space().system().number(goal).expect("a goal of every search");
        let mut numbers: Vec<_> = goals.chain(of_acks).map(number).collect();
        numbers.insert(Self::OUTSIDE_CLAIM, today::Partition::OUTSIDE_CLAIM);

        let worker = Arc::new(Mutex::new(system.space().worker()));
        Self { system, worker, numbers }
    }

    #[inline]
    pub(super) fn open(&self) -> &today::Partition {
        self.system.space().system()
    }

    #[inline]
    pub fn view<'b, 'a>(&'b self, state: &'b State<'a>) -> StateView<'b, 'a> {
        StateView { row: state, partition: self }
    }

    #[inline]
    pub fn guard_names() -> Vec<&'static str> {
        today::Partition::guard_names()
    }

    /// Converts a bit mask of goals from today's numbers to the released ones.
    #[inline]
    fn closed_goals(&self, mask: u64) -> u64 {
        let numbers = self.numbers.iter().enumerate();
        numbers.map(|(closed, number)| (mask >> number & 1) << closed).sum()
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
        self.open().actors()
    }

    #[inline]
    fn words(&self) -> usize {
        Budgets::WORDS
    }

    #[inline]
    fn start(&self) -> Start<Self> {
        closed_parts(&self.system.initial())
    }

    #[inline]
    fn queue(&self, item: &QueueItem) -> Option<u64> {
        Some(item.queue())
    }

    /// Runs one actor on one input. It converts the input, lets the open actor react, and converts
    /// the effects and the actor's new state back.
    #[inline]
    fn react(
        &self,
        actor: usize,
        local: &NodeState,
        stimulus: Stimulus<'_, Self>,
        effects: &mut Vec<Effect<QueueItem, LocalEvent>>,
    ) -> LocalUpdate<NodeState> {
        let stimulus = match stimulus {
            Stimulus::Message(item) => Stimulus::Message(&item.to_open()),
            // The release had an event for rebasing the partition epochs. Today that is a renaming.
            Stimulus::Event(&LocalEvent { event: Event::CountFrom { oldest }, .. }) => {
                Stimulus::Event(&today::LocalEvent::Rename(today::symmetry::Renaming::from_epoch(
                    oldest,
                )))
            }
            Stimulus::Event(LocalEvent { peer, event }) => {
                Stimulus::Event(&today::LocalEvent::new(*peer, event.to_open()))
            }
        };

        let mut open_effects = Vec::new();
        let update = self.open().react(actor, &local.to_open(), stimulus, &mut open_effects);
        effects.extend(open_effects.into_iter().map(|effect| match effect {
            Effect::Send(item) => Effect::Send(released(&item)),
            Effect::Event(today::LocalEvent::Protocol { peer, event, .. }) => {
                Effect::Event(LocalEvent { peer, event: released(&event) })
            }
            Effect::Event(other) => unreachable!("no actor sends {other:?}"),
        }));
        LocalUpdate { local: released(&update.local), flag: update.flag }
    }

    #[inline]
    fn choices(&self, state: &State<'_>, each: &mut impl FnMut(Action)) {
        self.open().choices(&opened(&self.system, state), &mut |action| each(released(&action)));
    }

    /// Takes the action in the open system, and copies the result into `step`.
    #[inline]
    fn take(&self, step: &mut Step<'_, '_, Self>, action: Action) -> StepOutcome {
        let mut worker = self.worker.lock().unwrap_or_else(PoisonError::into_inner);
        let before = opened(&self.system, step.state);
        let mut after = before.clone();
        let mut open_step = self.system.space().step(&mut worker, &before, &mut after);
        self.open().take(&mut open_step, action.to_open());

        // The step's output names messages by their interned numbers, which differ between the two.
        let mut told = std::mem::take(&mut open_step.told);
        for number in told.sent.iter_mut().chain(&mut told.discarded) {
            *number = step.intern_message(released(open_step.message(*number)));
        }
        step.told = told;

        // A step that changes nothing `Stays`, and has no successor.
        step.assign(closed_parts(open_step.state));
        if *step.state == *step.before { StepOutcome::Stays } else { StepOutcome::Leads }
    }

    #[inline]
    fn plain_action(&self, action: Action) -> Option<Action> {
        Some(action)
    }

    #[inline]
    fn action(&self, _: &State<'_>, action: Action) -> Action {
        action
    }

    #[inline]
    fn kinds(&self) -> Vec<String> {
        Action::KINDS.map(String::from).into()
    }

    #[inline]
    fn kind(&self, action: Action) -> usize {
        action.kind_index()
    }

    #[inline]
    fn guards(&self) -> Vec<String> {
        self.open().guards()
    }

    #[inline]
    fn refusals(&self, step: &Step<'_, '_, Self>, each: &mut impl FnMut(usize)) {
        today::Partition::fired_guards(step, each);
    }

    #[inline]
    fn goals(&self) -> Vec<levelwise::Goal> {
        let goals = self.open().goals();
        self.numbers.iter().map(|number| goals[*number].clone()).collect()
    }

    #[inline]
    fn step_goals(&self) -> u64 {
        self.closed_goals(self.open().step_goals())
    }

    #[inline]
    fn scratch(&self) {}

    /// Whether the state is within the limit on leader epochs. A limit of 0 means that there is
    /// none.
    #[inline]
    fn admits(&self, (): &mut (), state: &State<'_>) -> bool {
        self.open().bounds.leader_epochs == 0
            || self.open().admits(&mut (), &opened(&self.system, state))
    }

    /// Returns those of the `sought` goals that the state hits.
    #[inline]
    fn judge(&self, (): &mut (), state: &State<'_>, sought: u64) -> u64 {
        let hits = self.open().judge(&mut (), &opened(&self.system, state), u64::MAX);
        self.closed_goals(hits) & sought
    }

    /// Returns those of the `sought` witnesses that the step shows.
    #[inline]
    fn judge_step(
        &self,
        (): &mut (),
        action: Action,
        step: &Step<'_, '_, Self>,
        sought: u64,
    ) -> u64 {
        let envelope = |number: &u32| &step.message(*number).message().expect("sent").envelope;
        let transition = Transition {
            before: &self.view(step.before),
            action: &action,
            after: &self.view(step.state),
            sent: &step.told.sent.iter().map(envelope).collect::<Vec<_>>(),
            answers: &step.told.answers,
        };

        let mut shown = 0;
        for (number, (witness, ..)) in (Self::FIRST_WITNESS..).zip(WITNESSES) {
            let bit = 1 << number;
            if sought & bit != 0 && witness.occurs_in(&transition) {
                shown |= bit;
            }
        }
        shown
    }
}
