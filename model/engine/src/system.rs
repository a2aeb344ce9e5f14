//! Actor systems with interned states and memoized reactions.
//!
//! A state's row is a short list of numbers: each actor's interned local state, the interned
//! *world* (shared or ghost state), a few *plain words* (integers that are stored directly, such as
//! fault budgets), and the interned messages in flight. A *choice* is an action that is enabled in
//! a state. An actor's reaction to a message or event in a given local state is computed once per
//! thread.
//!
//! [`Actors`] turns a [`System`] into a [`Space`] that the search can explore. Sets of goals are
//! bit masks, and a goal is *open* while the search still needs it evaluated. A system can opt in
//! to a faster kind of visit, which memoizes whole steps: see [`System::has_footprints`].

mod cache;
mod footprints;
mod memo;
mod shared;
mod state;
mod step;

use std::cell::OnceCell;
use std::hash::Hash;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

use crate::space::{Goal, MemoStats, Sink, Space};
use memo::{SharedMemo, StepMemo, Tools};
use step::MemoTables;

pub use footprints::{CanonicalForm, Component, Footprint, Summary};
pub use state::{MessageRef, RowView, State, Store};
pub use step::{Effect, Reaction, Step, Stimulus};

/// A system of actors and its environment.
///
/// All methods must be pure functions of their arguments, because results are memoized.
pub trait System: Sync + Sized {
    /// An actor's local state.
    type Local: Hash + PartialEq + Send + Sync;
    /// An input to an actor other than a message.
    type Event: Hash + Eq + Clone + Send;
    /// A message, including its sender and receiver.
    type Message: Hash + PartialEq + Send + Sync;
    /// State outside the actors and the network, such as a history or ghost variables.
    type World: Hash + PartialEq + Send + Sync;
    /// A compact handle for an action that is enabled in a state.
    type Choice: Copy + Send;
    /// An action as it appears in paths.
    type Action;
    /// The observable output of a step, which is not part of the successor state.
    type Told: Default;
    /// Per-thread scratch space for evaluating goals and bounds.
    type Scratch: Send;

    /// How many actors there are.
    fn actors(&self) -> usize;

    /// The number of plain words in a state: integers that are not interned, such as fault budgets.
    fn words(&self) -> usize {
        0
    }

    /// The initial state.
    fn start(&self) -> Start<Self>;

    /// The FIFO queue that a message belongs to; `None` if it is unordered.
    fn queue(&self, message: &Self::Message) -> Option<u64>;

    /// Computes an actor's reaction: returns its new state, and pushes its effects.
    fn react(
        &self,
        actor: usize,
        local: &Self::Local,
        stimulus: Stimulus<'_, Self>,
        effects: &mut Vec<Effect<Self::Message, Self::Event>>,
    ) -> LocalUpdate<Self::Local>;

    /// Enumerates the enabled choices, in an order that depends only on the state.
    fn choices(&self, state: &State<'_, Self>, each: &mut impl FnMut(Self::Choice));

    /// Applies a choice to `step.state`.
    fn take(&self, step: &mut Step<'_, '_, Self>, choice: Self::Choice) -> StepOutcome;

    /// Opts in to memoizing whole steps by their [`Footprint`]. This applies only to a system that
    /// has at most 8 actors. [`Self::judge`] must then read only the actors and the world. A step
    /// that leaves the state unchanged is reported as a no-op.
    fn has_footprints(&self) -> bool {
        false
    }

    /// Returns the part of a state that a choice depends on, or `None` if the choice must be
    /// executed every time.
    fn footprint(&self, choice: Self::Choice) -> Option<Footprint> {
        let _ = choice;
        None
    }

    /// Maps a [`MessageRef::key`] to the single bit that represents it in [`Footprint::queues`].
    fn queue_group(&self, key: u64) -> u64 {
        let _ = key;
        1
    }

    /// Extracts the parts of an actor's state that serve as memoization keys.
    fn summary(&self, local: &Self::Local) -> Summary {
        let _ = local;
        Summary::default()
    }

    /// See [`Space::limit_after`].
    fn limit_after(&self, goal: usize) -> Option<u64> {
        let _ = goal;
        None
    }

    /// Bit mask of the goals that read no more of an actor's state than [`Self::goal_summary`].
    fn summarized_goals(&self) -> u64 {
        0
    }

    /// Hashes the part of an actor's state that the [`Self::summarized_goals`] read. Those goals
    /// are evaluated only once for states that have the same hashes and the same world.
    fn goal_summary(&self, local: &Self::Local) -> u64 {
        let _ = local;
        0
    }

    /// Whether a message is dropped after a step that called [`Step::defer_discards`]. The result
    /// must depend only on the message and each actor's [`Summary::narrow`], and must be false for
    /// the messages that the step sent.
    fn discards(&self, state: &State<'_, Self>, message: &Self::Message) -> bool {
        let _ = (state, message);
        false
    }

    /// Whether [`Self::discards`] can be true for any message with this [`MessageRef::key`].
    fn may_discard(&self, key: u64) -> bool {
        let _ = key;
        true
    }

    /// Whether to call [`Self::canonicalize`] after each [memoized](Step::is_memoized) step.
    fn canonicalizes(&self) -> bool {
        false
    }

    /// Returns the flags that a component contributes to [`Self::canonical_form`].
    fn flags(&self, component: Component<'_, Self>) -> u64 {
        let _ = component;
        0
    }

    /// Whether [`Self::canonicalize`] may drop messages from a state with these combined flags and
    /// plain words.
    fn may_drop(&self, flags: u64, words: &[u32]) -> bool {
        let _ = (flags, words);
        false
    }

    /// Returns a bit mask of the messages that [`Self::canonicalize`] drops, if it
    /// [may](Self::may_drop). They are removed before [`Self::canonical_form`] is asked.
    fn dropped(&self, state: &RowView<'_, Self>) -> u64 {
        let _ = state;
        0
    }

    /// Predicts the effect of [`Self::canonicalize`] on a state, from its plain words and the
    /// combined [`Self::flags`] of its components.
    fn canonical_form(&self, flags: u64, words: &[u32]) -> CanonicalForm {
        let _ = (flags, words);
        CanonicalForm::Unknown
    }

    /// Replaces `step.state` with the representative of its equivalence class. This method may read
    /// the whole state.
    fn canonicalize(&self, step: &mut Step<'_, '_, Self>) {
        let _ = step;
    }

    /// Returns the result of [`Self::action`] if it does not depend on the state. This saves
    /// decoding the state.
    fn plain_action(&self, choice: Self::Choice) -> Option<Self::Action> {
        let _ = choice;
        None
    }

    /// Converts a choice to the action that is shown in paths.
    fn action(&self, state: &State<'_, Self>, choice: Self::Choice) -> Self::Action;

    /// The names of the kinds of choice.
    fn kinds(&self) -> Vec<String>;

    /// The kind of a choice, as an index into [`Self::kinds`].
    fn kind(&self, choice: Self::Choice) -> usize;

    /// The names of the guards that [`Self::refusals`] reports.
    fn guards(&self) -> Vec<String> {
        Vec::new()
    }

    /// Reports the guards that rejected something in a step.
    fn refusals(&self, step: &Step<'_, '_, Self>, each: &mut impl FnMut(usize)) {
        let _ = (step, each);
    }

    /// The goals, as in [`Space::goals`].
    fn goals(&self) -> Vec<Goal>;

    /// Bit mask of the goals that are evaluated on steps rather than on states.
    fn step_goals(&self) -> u64 {
        0
    }

    /// Creates one thread's scratch space.
    fn scratch(&self) -> Self::Scratch;

    /// Whether a state is within the model's bounds.
    fn admits(&self, scratch: &mut Self::Scratch, state: &State<'_, Self>) -> bool {
        let _ = (scratch, state);
        true
    }

    /// Evaluates the goals in the bit mask `open` on a state, and returns those that it hits.
    fn judge(&self, scratch: &mut Self::Scratch, state: &State<'_, Self>, open: u64) -> u64;

    /// Evaluates the goals in the bit mask `open` on a step, and returns those that it hits.
    fn judge_step(
        &self,
        scratch: &mut Self::Scratch,
        choice: Self::Choice,
        step: &Step<'_, '_, Self>,
        open: u64,
    ) -> u64 {
        let _ = (scratch, choice, step, open);
        0
    }
}

/// The single initial state of a system.
#[derive(Clone, Debug)]
pub struct Start<S: System> {
    /// Each actor's state.
    pub locals: Vec<S::Local>,
    /// The shared or ghost state.
    pub world: S::World,
    /// The integers that are stored directly in the state. There must be [`System::words`] of them.
    pub words: Vec<u32>,
    /// The messages in flight, in the order in which they were sent.
    pub messages: Vec<S::Message>,
}

/// The result of [`System::react`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalUpdate<L> {
    /// The actor's new state; `None` if it is unchanged.
    pub local: Option<L>,
    /// A word for the system's own use, returned as [`Reaction::mark`].
    pub mark: u32,
}

/// The result of [`System::take`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// The step has a successor.
    Leads,
    /// The step is a no-op.
    Stays,
}

/// The space of a system.
#[derive(Debug)]
pub struct Actors<S: System> {
    system: S,
    store: Store<S>,
    /// The memoized steps that workers share. They are freed with the last worker that uses them.
    memo: Mutex<Weak<SharedMemo>>,
    /// The factor on the sizes of the caches; a power of two.
    cache_scale: AtomicUsize,
}

/// Per-thread state of [`Actors`]: memoization tables and buffers.
pub struct Worker<S: System> {
    memos: MemoTables<S>,
    steps: Option<Box<StepMemo<S>>>,
    scratch: S::Scratch,
    choices: Vec<S::Choice>,
    row: Vec<u32>,
}

impl<S: System> Actors<S> {
    /// The space of `system`, fingerprinted with `seed`.
    pub fn new(system: S, seed: u64) -> Self {
        let store = Store::new(system.actors(), seed);
        Self { system, store, memo: Mutex::default(), cache_scale: AtomicUsize::new(1) }
    }

    /// Lets the caches of later searches grow to about a twentieth of this much memory. They may
    /// always take 52 MiB, and never take more than 16 times that.
    pub fn size_caches_for(&self, memory: u64) {
        let gibibytes = (memory >> 30).clamp(1, 16);
        self.cache_scale.store(1 << gibibytes.ilog2(), Relaxed);
    }

    #[cold]
    fn step_memo(&self) -> Box<StepMemo<S>> {
        let mut memo = self.memo.lock().expect("not poisoned");
        let new = || Arc::new(SharedMemo::new(self.cache_scale.load(Relaxed)));
        let shared = memo.upgrade().unwrap_or_else(new);
        *memo = Arc::downgrade(&shared);
        Box::new(StepMemo::new(self.system.actors(), shared))
    }

    /// The system that this space was built from.
    pub fn system(&self) -> &S {
        &self.system
    }

    /// The initial state.
    pub fn start(&self) -> State<'_, S> {
        State::start(&self.system, &self.store)
    }

    /// Builds the state that has these components.
    pub fn assemble(&self, parts: Start<S>) -> State<'_, S> {
        State::from_components(&self.system, &self.store, parts)
    }

    /// Decodes a row.
    pub fn state(&self, row: &[u32]) -> State<'_, S> {
        State::from_row(&self.system, &self.store, row)
    }

    /// Imports a state from another space of the same system.
    pub fn copy_of(&self, state: &State<'_, S>) -> State<'_, S>
    where
        S::Local: Clone,
        S::World: Clone,
        S::Message: Clone,
    {
        self.assemble(state.components())
    }

    /// The fingerprint of a row's state.
    pub fn fingerprint(&self, row: &[u32]) -> u64 {
        self.state(row).fingerprint()
    }

    /// Interns an actor's local state, and returns the number that represents it in a row.
    pub fn intern_local(&self, actor: usize, local: S::Local) -> u32 {
        self.store.locals[actor].intern(Box::new(local))
    }

    /// Interns a world, and returns the number that represents it in a row.
    pub fn intern_world(&self, world: S::World) -> u32 {
        self.store.worlds.intern(world)
    }

    /// Interns a message, and returns the number that represents it in a row.
    pub fn intern_message(&self, message: S::Message) -> u32 {
        self.store.intern_message(&self.system, message)
    }

    /// Starts a step outside a search. `after` must be a copy of `before`, and becomes the
    /// successor.
    pub fn step<'b, 'a>(
        &'a self,
        worker: &'b mut Worker<S>,
        before: &'b State<'a, S>,
        after: &'b mut State<'a, S>,
    ) -> Step<'b, 'a, S> {
        Step::new(&self.system, &mut worker.memos, before, after)
    }
}

impl<S: System> Space for Actors<S> {
    type Action = S::Action;
    type Worker = Worker<S>;

    fn worker(&self) -> Worker<S> {
        Worker {
            memos: MemoTables::new(self.system.actors()),
            steps: None,
            scratch: self.system.scratch(),
            choices: Vec::new(),
            row: Vec::new(),
        }
    }

    fn seed(&self) -> u64 {
        self.store.seed()
    }

    fn kinds(&self) -> Vec<String> {
        self.system.kinds()
    }

    fn guards(&self) -> Vec<String> {
        self.system.guards()
    }

    fn goals(&self) -> Vec<Goal> {
        self.system.goals()
    }

    fn initial(&self, worker: &mut Worker<S>, sink: &mut impl Sink<S::Action>) {
        let start = self.start();
        if self.system.admits(&mut worker.scratch, &start) {
            start.write(&mut worker.row);
            sink.start(start.fingerprint(), &worker.row);
        }
    }

    fn visit(&self, worker: &mut Worker<S>, row: &[u32], sink: &mut impl Sink<S::Action>) {
        let Worker { memos, steps, scratch, choices, row: successor_row } = worker;
        let system = &self.system;
        let store = &self.store;

        // A system that declares what each choice reads gets its successors from cached steps. A
        // state `fits` unless it has too many actors or messages for that cache's bit masks.
        let visit = memo::Visit { system, store, row, state: OnceCell::new() };
        if system.has_footprints() && visit.fits() {
            let steps = steps.get_or_insert_with(|| self.step_memo());
            return steps.visit(&visit, &mut Tools { memos, scratch }, sink);
        }

        // Otherwise decode the state, evaluate its goals, and execute each of its choices.
        let before = self.state(row);
        // Some goals are about a step rather than a state, and are evaluated after each choice.
        let step_goals = system.step_goals();
        let open = sink.open() & !step_goals;
        if open != 0 {
            each_bit(system.judge(scratch, &before, open), |goal| sink.hit(goal));
        }
        if !sink.expands() {
            return;
        }

        choices.clear();
        system.choices(&before, &mut |choice| choices.push(choice));
        // All choices reuse one copy of the state, which `Step::new` resets.
        let mut after = before.clone();
        for &choice in choices.iter() {
            let kind = system.kind(choice);
            let action = || system.action(&before, choice);
            let mut step = Step::new(system, memos, &before, &mut after);
            match system.take(&mut step, choice) {
                // The successor is outside the model's bounds, and is not explored.
                StepOutcome::Leads if !system.admits(scratch, step.state) => {
                    sink.leaves(kind, action);
                }
                StepOutcome::Leads => {
                    step.state.write(successor_row);
                    sink.step(kind, step.state.fingerprint(), successor_row, action);
                }
                StepOutcome::Stays => sink.stays(kind, action),
            }

            // For coverage, count each guard of the model that rejected something in this step.
            system.refusals(&step, &mut |guard| sink.refused(guard));
            let open = sink.open() & step_goals;
            if open != 0 {
                let hits = system.judge_step(scratch, choice, &step, open);
                each_bit(hits, |goal| sink.hit_step(goal));
            }
        }
    }

    fn announce(&self, worker: &mut Worker<S>, row: &[u32]) {
        let system = &self.system;
        let visit = memo::Visit { system, store: &self.store, row, state: OnceCell::new() };
        if system.has_footprints() && visit.fits() {
            worker.steps.get_or_insert_with(|| self.step_memo()).announce(&visit);
        }
    }

    fn bytes(&self) -> u64 {
        self.store.bytes()
    }

    fn limit_after(&self, goal: usize) -> Option<u64> {
        self.system().limit_after(goal)
    }

    fn is_repeatable(&self) -> bool {
        !self.store.is_ambiguous()
    }

    fn memo(&self, worker: &Worker<S>) -> MemoStats {
        let steps = worker.steps.as_ref().map_or_default(|steps| steps.stats());
        worker.memos.stats().plus(steps)
    }
}

/// Calls `each` with the index of every set bit, lowest first.
#[inline]
fn each_bit(mut bits: u64, mut each: impl FnMut(usize)) {
    while bits != 0 {
        each(bits.trailing_zeros() as usize);
        bits &= bits - 1;
    }
}
