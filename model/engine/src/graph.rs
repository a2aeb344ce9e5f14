//! The state graph, for reachability and liveness checks.
//!
//! A plain search keeps only one predecessor per state, which is not enough to find cycles or to
//! decide what is reachable from every state. The graph keeps the kind and target of every action.
//! It also records which states hit each tally, so that the checks can refer to those. The states
//! themselves are regenerated on demand ([`Graph::for_each_state`], [`Walk::replay`]).
//!
//! The graph takes 12 bytes per state, 6 per action, and one bit per state and tally, plus 16 to 24
//! bytes per state while it is recorded.
//!
//! | check | formula | counterexample |
//! |---|---|---|
//! | [`Graph::deadlock_free`] | | a state without enabled actions |
//! | [`Graph::can_reach`] | AG EF goal | a state that cannot reach the goal |
//! | [`Graph::eventually`] | ◇goal | a [`Lasso`] |
//! | [`Graph::always_eventually`] | □◇goal | a lasso |
//! | [`Graph::eventually_always`] | ◇□goal | a lasso |
//! | [`Graph::leads_to`] | □(cause → ◇effect) | a lasso |
//! | [`Graph::check_eventually`] | ◇goal for every tally, as in stateright | a lasso |

mod check;
pub(crate) mod record;

use std::ops::Range;

use crate::options::Options;
use crate::outcome::{Hit, Outcome};
use crate::replay::{Path, ReplayError, replay};
use crate::search::erased::Erased;
use crate::search::{Progress, run};
use crate::space::{Goal, GoalKind, Sink, Space};
use record::Recorder;

pub use check::{Answer, Fairness, Lasso, Run, StuckStates, Unexplored};

/// The target of an action that leads out of the model's bounds.
const OUTSIDE: u32 = u32::MAX;

/// The bit in an action's kind that marks the action as a no-op.
const STAYS: u16 = 1 << 15;

/// Searches a space and records its graph. The graph is held in memory, so the options for spilling
/// and checkpoints are ignored.
pub fn explore_graph<S: Space>(space: &S, options: &Options) -> (Outcome, Graph) {
    explore_graph_with_progress(space, options, &mut |_| {})
}

/// Like [`explore_graph`], and reports progress after every round.
///
/// # Panics
///
/// If there are more than 32,768 action kinds. A graph holds at most 4,294,967,294 states; beyond
/// that it is incomplete.
pub fn explore_graph_with_progress<S: Space>(
    space: &S,
    options: &Options,
    watch: &mut dyn FnMut(&Progress),
) -> (Outcome, Graph) {
    let kinds = space.kinds().len();
    assert!(kinds <= usize::from(STAYS), "a graph has at most 32,768 kinds of action");

    // Record the state predicates that the options select. Bit n stands for the n-th goal.
    let mut counted = 0;
    for (n, goal) in space.goals().iter().enumerate() {
        if goal.sort == GoalKind::Tally {
            counted |= 1 << n;
        }
    }
    let tallied = options.goals & counted;

    let mut recorder = Recorder::new(space, tallied);
    // This is the ordinary search, which also passes every edge to the recorder. `Erased` hides the
    // space's type behind a trait object.
    let outcome = run(&Erased(space), options, Some(&mut recorder), watch);
    let graph = recorder.finish(outcome.exhausted());
    (outcome, graph)
}

/// States and their actions. States are numbered in breadth-first order, initial states first.
///
/// The numbering is deterministic for any number of threads. A bounded search leaves the graph
/// incomplete: the first [`Self::expanded`] states have all their actions, the others have none,
/// and no check returns [`Answer::Holds`].
#[derive(Clone, Debug)]
pub struct Graph {
    kinds: Vec<String>,
    goals: Vec<Goal>,
    /// Bit mask of the goals whose hits are recorded in `marks`.
    tallied: u64,
    /// The index of each initial state among those that the space emits.
    starts: Vec<u16>,
    /// For each expanded state, the index in `kinds_of` and `targets` at which its actions end.
    ends: Vec<u64>,
    /// For each expanded state, how many states had been discovered after its expansion. State n
    /// therefore discovered the states from `known[n - 1]` up to, but excluding, `known[n]`.
    known: Vec<u32>,
    /// The kind of each action. A no-op also has the bit [`STAYS`].
    kinds_of: Vec<u16>,
    /// The number of the state to which each action leads, or [`OUTSIDE`].
    targets: Vec<u32>,
    /// The states that hit each goal.
    marks: Vec<BitSet>,
    complete: bool,
    scope: Scope,
}

/// Which actions the checks ignore.
#[derive(Clone, Copy, Debug, Default)]
struct Scope {
    /// Ignore actions that leave the bounds.
    closed: bool,
    /// Ignore no-ops.
    skip_no_ops: bool,
}

/// An action of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edge {
    /// An index into [`Graph::kinds`].
    pub kind: usize,
    /// The action's position among the state's actions, in emission order.
    pub ordinal: u16,
    /// The successor state; `None` if the action leaves the model's bounds.
    pub target: Option<u32>,
    /// Whether the space reported the action as a no-op ([`Sink::stays`]). A step that merely leads
    /// back to the same state is not a no-op.
    pub stays: bool,
}

impl Graph {
    fn new(kinds: Vec<String>, goals: Vec<Goal>, tallied: u64) -> Self {
        Self {
            kinds,
            marks: vec![BitSet::default(); goals.len()],
            goals,
            tallied,
            starts: Vec::new(),
            ends: Vec::new(),
            known: Vec::new(),
            kinds_of: Vec::new(),
            targets: Vec::new(),
            complete: false,
            scope: Scope::default(),
        }
    }

    /// Records that a state hits the goals in the bit mask `marks`.
    fn mark(&mut self, state: usize, mut marks: u64) {
        while marks != 0 {
            self.marks[marks.trailing_zeros() as usize].insert(state);
            marks &= marks - 1;
        }
    }

    /// Ends the current state's list of actions. `known` states have been discovered so far.
    fn close(&mut self, known: u32) {
        self.ends.push(self.targets.len() as u64);
        self.known.push(known);
    }

    fn finish(&mut self, complete: bool) {
        self.complete = complete;
        self.ends.shrink_to_fit();
        self.known.shrink_to_fit();
        self.kinds_of.shrink_to_fit();
        self.targets.shrink_to_fit();
    }

    /// Disables the actions that leave the model's bounds. Without this call, a check returns
    /// [`Answer::Open`] if its result depends on states beyond the bounds.
    #[must_use]
    pub fn with_closed_bounds(self) -> Self {
        let scope = Scope { closed: true, ..self.scope };
        Self { scope, ..self }
    }

    /// Drops no-op actions, as stateright does. They then form no cycle, and a state that has only
    /// no-ops is a deadlock.
    #[must_use]
    pub fn without_idle_actions(self) -> Self {
        let scope = Scope { skip_no_ops: true, ..self.scope };
        Self { scope, ..self }
    }

    /// The number of states in the graph. The search may have discovered more if the model panicked
    /// or memory ran out.
    pub fn len(&self) -> usize {
        self.known.last().map_or(self.starts.len(), |known| *known as usize)
    }

    /// Whether the graph has no state.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the graph has all reachable states, with all their actions.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// The number of expanded states. They have the lowest numbers.
    pub fn expanded(&self) -> usize {
        self.ends.len()
    }

    /// The number of initial states. They have the lowest numbers.
    pub fn initial(&self) -> usize {
        self.starts.len()
    }

    /// The names of the kinds of action.
    pub fn kinds(&self) -> &[String] {
        &self.kinds
    }

    /// The kinds with these names.
    ///
    /// # Panics
    ///
    /// If there is no kind with one of the names.
    pub fn kinds_named(&self, names: &[&str]) -> Kinds {
        let index_of = |name: &&str| {
            let index = self.kinds.iter().position(|kind| kind == name);
            index.unwrap_or_else(|| panic!("no kind is named {name}"))
        };
        names.iter().map(index_of).collect()
    }

    /// The kinds that label at least one edge.
    fn kinds_that_occur(&self) -> Kinds {
        let mut occurs = vec![false; self.kinds.len()];
        for kind in &self.kinds_of {
            occurs[usize::from(kind & !STAYS)] = true;
        }
        (0..occurs.len()).filter(|kind| occurs[*kind]).collect()
    }

    /// Looks up a recorded state predicate (tally) by name, and returns its index among the goals.
    pub fn tally(&self, name: &str) -> Option<usize> {
        let all = self.goals.iter().enumerate();
        let mut named = all.filter(|(n, goal)| goal.name == name && self.tallied & 1 << n != 0);
        named.next().map(|(n, _)| n)
    }

    /// Returns a bit mask of the recorded state predicates (tallies) that a state satisfies.
    pub fn marks(&self, state: u32) -> u64 {
        let mut mask = 0;
        for (goal, states) in self.marks.iter().enumerate() {
            if states.contains(state as usize) {
                mask |= 1 << goal;
            }
        }
        mask
    }

    /// Returns the states that satisfy `goal`. Panics if the graph does not record that goal.
    fn marked(&self, goal: usize) -> &BitSet {
        assert!(
            goal < 64 && self.tallied & 1 << goal != 0,
            "goal {goal} is not a tally of the graph"
        );
        &self.marks[goal]
    }

    /// The range of a state's actions; empty if it was not expanded.
    #[inline]
    fn span(&self, state: u32) -> Range<usize> {
        let state = state as usize;
        let Some(&end) = self.ends.get(state) else { return 0..0 };
        let start = if state == 0 { 0 } else { self.ends[state - 1] };
        start as usize..end as usize
    }

    /// The actions of a state, in emission order.
    pub fn edges(&self, state: u32) -> impl Iterator<Item = Edge> {
        (0..).zip(self.span(state)).map(|(ordinal, action)| Edge {
            kind: (self.kinds_of[action] & !STAYS).into(),
            ordinal,
            stays: self.kinds_of[action] & STAYS != 0,
            target: Some(self.targets[action]).filter(|target| *target != OUTSIDE),
        })
    }

    /// The actions of a state that `scope` does not ignore.
    fn enabled_edges(&self, state: u32, scope: Scope) -> impl Iterator<Item = Edge> {
        let ignored = move |edge: &Edge| {
            (scope.closed && edge.target.is_none()) || (scope.skip_no_ops && edge.stays)
        };
        self.edges(state).filter(move |edge| !ignored(edge))
    }

    /// Whether a state was expanded and has no enabled action.
    fn is_terminal(&self, state: u32, scope: Scope) -> bool {
        (state as usize) < self.expanded() && self.enabled_edges(state, scope).next().is_none()
    }

    /// Whether an action of the state leaves the model's bounds.
    fn is_leaving(&self, state: u32) -> bool {
        self.targets[self.span(state)].contains(&OUTSIDE)
    }

    /// The state numbers of each level. The last level may be partial.
    pub fn levels(&self) -> impl Iterator<Item = Range<u32>> {
        let mut next = 0..self.starts.len() as u32;
        std::iter::from_fn(move || {
            let level = next.clone();
            // The next level has the states that were discovered while this one was expanded.
            let expanded = (level.end as usize).min(self.expanded());
            let known = if expanded == 0 { 0 } else { self.known[expanded - 1] };
            next = level.end..known.max(level.end);
            (!level.is_empty()).then_some(level)
        })
    }

    /// The level and index of a state, for [`Outcome::path`] of the same search.
    pub fn position(&self, state: u32) -> Option<Hit> {
        let (level, states) = (0..).zip(self.levels()).find(|(_, all)| all.contains(&state))?;
        Some(Hit { level, index: state - states.start, ordinal: None })
    }

    /// Memory in use, in bytes.
    pub fn bytes(&self) -> u64 {
        let vectors = self.ends.capacity() * size_of::<u64>()
            + self.known.capacity() * size_of::<u32>()
            + self.kinds_of.capacity() * size_of::<u16>()
            + self.targets.capacity() * size_of::<u32>();
        vectors as u64 + self.marks.iter().map(BitSet::bytes).sum::<u64>()
    }

    /// The shortest walk to a state: the one on which the search found it.
    ///
    /// # Panics
    ///
    /// If there is no such state.
    pub fn path_to(&self, state: u32) -> Walk {
        assert!((state as usize) < self.len(), "there is no state {state}");
        let mut steps = Vec::new();
        let mut current = state;
        while current as usize >= self.starts.len() {
            // `known` ascends, so the state that discovered `current` is the first after whose
            // expansion more than `current` states were known.
            let from = self.known.partition_point(|known| *known <= current) as u32;
            let step = self.steps(from).find(|step| step.to == current);
            steps.push(step.expect("a state is found from another one"));
            current = from;
        }
        steps.reverse();
        Walk { start: self.starts[current as usize], first: current, steps }
    }

    /// The actions of a state that stay within the bounds.
    fn steps(&self, from: u32) -> impl Iterator<Item = Step> {
        self.edges(from).filter_map(move |edge| Step::of(from, edge))
    }

    /// Calls `each` with the number and row of every state, in order. States are expanded again,
    /// which takes the time of a single-threaded search and the memory of two levels.
    ///
    /// # Errors
    ///
    /// If the space behaves differently than when the graph was recorded. The error's `step` field
    /// holds the level at which the difference was found.
    pub fn for_each_state<S: Space>(
        &self,
        space: &S,
        mut each: impl FnMut(u32, &[u32]),
    ) -> Result<(), ReplayError> {
        // The first level has the distinct initial states. The space has `diverged` from the graph
        // if it emits fewer of the wanted states than the graph has.
        let mut worker = space.worker();
        let mut level = Rows::default();
        let starts: Vec<usize> = self.starts.iter().map(|n| usize::from(*n)).collect();
        let mut collector =
            RowCollector { wanted: &starts, emitted: 0, collected: 0, rows: &mut level };
        space.initial(&mut worker, &mut collector);
        let mut diverged = collector.collected != starts.len();

        // Of each state's successors, keep only those that the search first found through it. The
        // rows of the next level then come in the order of their state numbers.
        let mut state = 0;
        let mut wanted = Vec::new();
        for depth in 0.. {
            if diverged {
                return Err(ReplayError { step: depth });
            }
            let mut next = Rows::default();
            for row in level.iter() {
                each(state, row);
                // A state that discovered nothing need not be expanded again.
                self.discovering_actions(state, &mut wanted);
                if !wanted.is_empty() {
                    let rows = &mut next;
                    let mut collector =
                        RowCollector { wanted: &wanted, emitted: 0, collected: 0, rows };
                    space.visit(&mut worker, row, &mut collector);
                    if collector.collected != wanted.len() {
                        diverged = true;
                    }
                }
                state += 1;
            }
            level = next;
            if level.ends.is_empty() && !diverged {
                break;
            }
        }
        Ok(())
    }

    /// Collects the indices of the state's actions that discovered new states.
    fn discovering_actions(&self, state: u32, ordinals: &mut Vec<usize>) {
        ordinals.clear();
        // The number that the next new state gets.
        let mut next_new_state = if state == 0 {
            self.starts.len() as u32
        } else {
            let Some(&known) = self.known.get(state as usize - 1) else { return };
            known
        };
        // New states are numbered in the order of the actions, so an action discovered its target
        // if that has the next number.
        for (ordinal, action) in self.span(state).enumerate() {
            if self.targets[action] == next_new_state {
                ordinals.push(ordinal);
                next_new_state += 1;
            }
        }
    }
}

/// An edge between two states of the graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The number of the source state.
    pub from: u32,
    /// An index into [`Graph::kinds`].
    pub kind: usize,
    /// The action's position among the source's actions, in emission order.
    pub ordinal: u16,
    /// The number of the target state.
    pub to: u32,
}

impl Step {
    /// Converts an edge to a step, unless the edge leaves the bounds.
    fn of(from: u32, edge: Edge) -> Option<Self> {
        let Edge { kind, ordinal, .. } = edge;
        edge.target.map(|to| Self { from, kind, ordinal, to })
    }
}

/// A path through the graph from an initial state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Walk {
    /// The index of the initial state among those that the space emits.
    pub start: u16,
    /// The initial state's number in the graph.
    pub first: u32,
    /// Each step starts where the previous one ends.
    pub steps: Vec<Step>,
}

impl Walk {
    /// The last state of the walk.
    pub fn last(&self) -> u32 {
        self.steps.last().map_or(self.first, |step| step.to)
    }

    /// All states of the walk, including the first and the last.
    pub fn states(&self) -> impl Iterator<Item = u32> {
        std::iter::once(self.first).chain(self.steps.iter().map(|step| step.to))
    }

    /// Replays the walk on the space, to get its actions and rows.
    pub fn replay<S: Space>(&self, space: &S) -> Result<Path<S::Action>, ReplayError> {
        replay(space, &self.ordinals())
    }

    fn ordinals(&self) -> Vec<u16> {
        let steps = self.steps.iter().map(|step| step.ordinal);
        std::iter::once(self.start).chain(steps).collect()
    }
}

/// A set of states.
#[derive(Clone, Debug, Default)]
struct BitSet(Vec<u64>);

impl BitSet {
    /// Returns whether `n` was new.
    fn insert(&mut self, n: usize) -> bool {
        if self.0.len() <= n / 64 {
            self.0.resize(n / 64 + 1, 0);
        }
        let word = &mut self.0[n / 64];
        let bit = 1 << (n % 64);
        let new = *word & bit == 0;
        *word |= bit;
        new
    }

    #[inline]
    fn contains(&self, n: usize) -> bool {
        self.0.get(n / 64).is_some_and(|word| word & 1 << (n % 64) != 0)
    }

    fn bytes(&self) -> u64 {
        (self.0.capacity() * size_of::<u64>()) as u64
    }
}

/// A set of action kinds, as indices into [`Space::kinds`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kinds(Vec<bool>);

impl Kinds {
    /// The empty set.
    pub fn none() -> Self {
        Self::default()
    }

    /// Whether the set contains `kind`.
    #[inline]
    pub fn contains(&self, kind: usize) -> bool {
        self.0.get(kind).copied().unwrap_or(false)
    }

    /// The kinds in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = usize> {
        self.0.iter().enumerate().filter(|(_, present)| **present).map(|(kind, _)| kind)
    }

    /// The complement within `0..kinds`.
    #[must_use]
    pub fn others(&self, kinds: usize) -> Self {
        (0..kinds).filter(|kind| !self.contains(*kind)).collect()
    }
}

impl FromIterator<usize> for Kinds {
    fn from_iter<I: IntoIterator<Item = usize>>(kinds: I) -> Self {
        let mut set = Self::default();
        for kind in kinds {
            if set.0.len() <= kind {
                set.0.resize(kind + 1, false);
            }
            set.0[kind] = true;
        }
        set
    }
}

/// Rows of consecutive states.
#[derive(Debug, Default)]
struct Rows {
    words: Vec<u32>,
    ends: Vec<usize>,
}

impl Rows {
    fn push(&mut self, row: &[u32]) {
        self.words.extend_from_slice(row);
        self.ends.push(self.words.len());
    }

    fn iter(&self) -> impl Iterator<Item = &[u32]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, &end)| &self.words[start..end])
    }
}

/// A sink that collects the states whose positions in emission order are listed in `wanted`.
struct RowCollector<'a> {
    wanted: &'a [usize],
    emitted: usize,
    collected: usize,
    rows: &'a mut Rows,
}

impl RowCollector<'_> {
    fn emitted(&mut self, row: Option<&[u32]>) {
        if self.wanted.get(self.collected) == Some(&self.emitted)
            && let Some(row) = row
        {
            self.rows.push(row);
            self.collected += 1;
        }
        self.emitted += 1;
    }
}

impl<A> Sink<A> for RowCollector<'_> {
    fn start(&mut self, _: u64, row: &[u32]) {
        self.emitted(Some(row));
    }

    fn step(&mut self, _: usize, _: u64, row: &[u32], _: impl FnOnce() -> A) {
        self.emitted(Some(row));
    }

    fn stays(&mut self, _: usize, _: impl FnOnce() -> A) {
        self.emitted(None);
    }

    fn leaves(&mut self, _: usize, _: impl FnOnce() -> A) {
        self.emitted(None);
    }
}
