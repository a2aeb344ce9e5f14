//! Checks of the state graph: deadlock, reachability, and liveness under weak fairness.
//!
//! A liveness property has a fair violation if and only if it has one that is a [`Lasso`]. The
//! check computes the [`Region`] in which a violating run can stay, finds its strongly connected
//! components (SCCs), and picks the nearest one that meets the [`Acceptance`] condition.
//!
//! A goal is here the index of a tally. An action that leaves the bounds of the model has no
//! target.

use std::collections::{BTreeMap, VecDeque};

use super::{BitSet, Edge, Graph, Kinds, OUTSIDE, Scope, Step, Walk};
use crate::replay::{Path, ReplayError, replay_with_fingerprints};
use crate::space::{GoalKind, Sink, Space};

/// The result of a check of the graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer<T> {
    /// The property holds. Requires a complete graph.
    Holds,
    /// The property is violated. The counterexample uses only expanded states, so it is valid even
    /// if the graph is incomplete.
    Violated(T),
    /// Inconclusive: no violation was found, but part of the state space is unexplored.
    Open(Unexplored),
}

/// Why a check is inconclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unexplored {
    /// Known states that were not expanded.
    pub unexpanded: u64,
    /// States with an action that leaves the model's bounds; 0 after [`Graph::with_closed_bounds`].
    pub leaving: u64,
}

impl<T> Answer<T> {
    /// Whether this is [`Self::Holds`].
    pub fn holds(&self) -> bool {
        matches!(self, Self::Holds)
    }

    /// Converts the counterexample.
    pub fn map<U>(self, f: impl FnOnce(T) -> U) -> Answer<U> {
        match self {
            Self::Holds => Answer::Holds,
            Self::Violated(example) => Answer::Violated(f(example)),
            Self::Open(open) => Answer::Open(open),
        }
    }

    /// The counterexample, if the property is violated.
    pub fn violation(&self) -> Option<&T> {
        match self {
            Self::Violated(counterexample) => Some(counterexample),
            Self::Holds | Self::Open(_) => None,
        }
    }
}

/// States that are deadlocked, or that cannot reach a goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StuckStates {
    /// The first such state in breadth-first order, so no other has a shorter path.
    pub first: u32,
    /// The number of such states; a lower bound if the graph is incomplete.
    pub count: u64,
}

/// An infinite run: a shortest path to a cycle (the *stem*), followed by that cycle forever. The
/// cycle need not be a shortest one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lasso {
    /// The stem, and one pass around the cycle.
    pub walk: Walk,
    /// The number of steps before the cycle. If it equals the length of the walk, there is no cycle
    /// and the walk ends in a terminal state.
    pub stem: usize,
}

impl Lasso {
    /// The steps before the cycle.
    pub fn stem(&self) -> &[Step] {
        &self.walk.steps[..self.stem]
    }

    /// The repeated steps; empty if the run ends in a terminal state.
    pub fn cycle(&self) -> &[Step] {
        &self.walk.steps[self.stem..]
    }

    /// The state in which the cycle begins and ends.
    pub fn entry(&self) -> u32 {
        self.walk.last()
    }

    /// Replays the lasso on the space.
    ///
    /// # Errors
    ///
    /// If a step cannot be repeated, the cycle does not close, or the terminal state has a
    /// successor.
    pub fn replay<S: Space>(&self, space: &S) -> Result<Run<S::Action>, ReplayError> {
        let (path, fingerprints) = replay_with_fingerprints(space, &self.walk.ordinals())?;
        let mut end = SuccessorProbe::default();
        if self.cycle().is_empty() {
            space.visit(&mut space.worker(), path.last(), &mut end);
        }

        // Fingerprints are compared, because equal states may be packed into different rows.
        let is_closed = fingerprints[self.stem] == fingerprints[path.steps.len()];
        if !is_closed || end.has_successor {
            return Err(ReplayError { step: self.walk.steps.len() });
        }
        Ok(Run { path, stem: self.stem })
    }
}

/// A replayed [`Lasso`], with its actions and packed states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run<A> {
    /// The stem, and one pass around the cycle.
    pub path: Path<A>,
    /// The number of steps before the cycle.
    pub stem: usize,
}

/// A sink that detects whether a state has a successor within the bounds.
#[derive(Default)]
struct SuccessorProbe {
    has_successor: bool,
}

impl<A> Sink<A> for SuccessorProbe {
    fn start(&mut self, _: u64, _: &[u32]) {}

    fn step(&mut self, _: usize, _: u64, _: &[u32], _: impl FnOnce() -> A) {
        self.has_successor = true;
    }

    fn stays(&mut self, _: usize, _: impl FnOnce() -> A) {}

    fn leaves(&mut self, _: usize, _: impl FnOnce() -> A) {}
}

/// The kinds of action for which weak fairness is assumed.
///
/// A *run* starts in an initial state and either goes on forever or stutters in a terminal state.
/// Repeating a no-op forever is a run like any other.
///
/// A run is *weakly fair* to a kind if ◇□enabled → □◇taken. All actions of one kind count as one
/// action; [`crate::RelabeledActions`] can give each action its own kind. An action that leaves the
/// bounds counts as enabled, but is never taken. So every counterexample is also fair in the
/// unbounded model, unless [`Graph::with_closed_bounds`] has disabled those actions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fairness {
    kinds: Kinds,
    changing: bool,
}

impl Fairness {
    /// No fairness: every run counts.
    pub fn none() -> Self {
        Self::default()
    }

    /// Assumes weak fairness for each of these kinds of action. A no-op counts as enabled and as
    /// taken. So a fair run can repeat a no-op and starve the other actions of the same kind.
    ///
    /// A check panics if more than 127 of the kinds occur.
    pub fn of(kinds: Kinds) -> Self {
        Self { kinds, changing: false }
    }

    /// Assumes weak fairness for each of these kinds of action, like TLA+'s `WF_vars`. An action
    /// that changes nothing counts as neither enabled nor taken.
    ///
    /// A check panics if more than 127 of the kinds occur.
    pub fn changing(kinds: Kinds) -> Self {
        Self { kinds, changing: true }
    }
}

impl Graph {
    /// The states without enabled actions. A no-op counts as enabled, except after
    /// [`Self::without_idle_actions`].
    pub fn deadlocks(&self) -> impl Iterator<Item = u32> {
        (0..self.expanded() as u32).filter(|state| self.is_terminal(*state, self.scope))
    }

    /// Checks that every state has an enabled action. An action that leaves the bounds counts as
    /// enabled, except after [`Self::with_closed_bounds`].
    pub fn deadlock_free(&self) -> Answer<StuckStates> {
        let mut all = self.deadlocks();
        match all.next() {
            Some(first) => Answer::Violated(StuckStates { first, count: 1 + all.count() as u64 }),
            None if self.complete => Answer::Holds,
            None => Answer::Open(Unexplored { unexpanded: self.unexpanded(), leaving: 0 }),
        }
    }

    /// AG EF goal: whether every reachable state can reach a state that satisfies `goal`.
    ///
    /// `by` restricts the path to the goal to these action kinds. Such a path must still exist from
    /// every reachable state. For example, passing the repair actions checks that repairs alone can
    /// recover from any failure.
    ///
    /// # Panics
    ///
    /// If `goal` is not a tally of this graph.
    pub fn can_reach(&self, goal: usize, by: Option<&Kinds>) -> Answer<StuckStates> {
        let allowed = |kind: usize| by.is_none_or(|by| by.contains(kind));
        let states = 0..self.len() as u32;

        // `seen` has the states that are known to reach the goal.
        let mut seen = self.marked(goal).clone();
        let undecided = self.mark_from_the_end(&mut seen, allowed);
        if self.complete && undecided.is_empty() {
            return Answer::Holds;
        }

        // Search backwards among the others. `reaching` counts the states in `seen`.
        let reverse = ReverseGraph::new(self, &undecided, allowed);
        let known: Vec<u32> =
            undecided.iter().copied().filter(|state| self.enters(*state, &seen, allowed)).collect();
        let mut reaching = self.len() - undecided.len();
        reaching += reverse.mark_ancestors(&mut seen, known.into_iter());
        if self.complete && reaching == self.len() {
            return Answer::Holds;
        }

        // States that are unexpanded or can leave the bounds might reach the goal.
        let can_leave = |state| {
            let mut edges = self.edges(state);
            !self.scope.closed && edges.any(|edge| edge.target.is_none() && allowed(edge.kind))
        };
        let might_reach_goal =
            |state: &u32| *state as usize >= self.expanded() || can_leave(*state);
        reaching += reverse.mark_ancestors(&mut seen, states.clone().filter(might_reach_goal));
        // From a state that is still not in `seen`, every path is known, and none reaches the goal.
        if let Some(first) = states.clone().find(|state| !seen.contains(*state as usize)) {
            return Answer::Violated(StuckStates { first, count: (self.len() - reaching) as u64 });
        }

        // No state is stuck for certain, but the answer depends on states that the graph lacks.
        let leaving = states.filter(|state| can_leave(*state)).count() as u64;
        Answer::Open(Unexplored { unexpanded: self.unexpanded(), leaving })
    }

    /// Adds most ancestors of these states to them, and returns the remaining states.
    ///
    /// Most steps lead to a later state, so a few passes from the last state to the first suffice.
    /// They read the graph in order, which is far cheaper than reversing it.
    fn mark_from_the_end(&self, seen: &mut BitSet, allowed: impl Fn(usize) -> bool) -> Vec<u32> {
        let states = (0..self.len() as u32).rev();
        let mut remaining: Vec<u32> =
            states.filter(|state| !seen.contains(*state as usize)).collect();
        loop {
            let before = remaining.len();
            remaining.retain(|&state| {
                !(self.enters(state, seen, &allowed) && seen.insert(state as usize))
            });
            let has_gained_little = remaining.len() * 8 >= before * 7;
            if has_gained_little {
                return remaining;
            }
        }
    }

    /// Whether an allowed step leads from a state into a set.
    fn enters(&self, state: u32, set: &BitSet, allowed: impl Fn(usize) -> bool) -> bool {
        self.steps(state).any(|step| set.contains(step.to as usize) && allowed(step.kind))
    }

    /// Known states that were not expanded.
    fn unexpanded(&self) -> u64 {
        (self.len() - self.expanded()) as u64
    }

    /// ◇goal: whether every fair run reaches a state that satisfies `goal`.
    ///
    /// # Panics
    ///
    /// If `goal` is not a recorded state predicate (tally). The same applies to the other checks.
    pub fn eventually(&self, goal: usize, fair: &Fairness) -> Answer<Lasso> {
        let avoids = Some(self.marked(goal));
        self.find_lasso(&Query {
            from: SuffixStart::Initial,
            avoids,
            keeps_leaving: None,
            fair,
            scope: self.scope,
        })
    }

    /// □◇goal: whether `goal` holds infinitely often in every fair run.
    ///
    /// In a counterexample, `goal` may hold before the cycle, but not within the cycle.
    pub fn always_eventually(&self, goal: usize, fair: &Fairness) -> Answer<Lasso> {
        let avoids = Some(self.marked(goal));
        self.find_lasso(&Query {
            from: SuffixStart::Anywhere,
            avoids,
            keeps_leaving: None,
            fair,
            scope: self.scope,
        })
    }

    /// ◇□goal: whether in every fair run `goal` eventually holds forever.
    ///
    /// The cycle of a counterexample has a state in which `goal` is false.
    pub fn eventually_always(&self, goal: usize, fair: &Fairness) -> Answer<Lasso> {
        let keeps_leaving = Some(self.marked(goal));
        self.find_lasso(&Query {
            from: SuffixStart::Initial,
            avoids: None,
            keeps_leaving,
            fair,
            scope: self.scope,
        })
    }

    /// □(cause → ◇effect): checks that in every fair run, whenever `cause` holds, `effect` holds in
    /// the same state or a later one.
    pub fn leads_to(&self, cause: usize, effect: usize, fair: &Fairness) -> Answer<Lasso> {
        let avoids = Some(self.marked(effect));
        self.find_lasso(&Query {
            from: SuffixStart::Marked(cause),
            avoids,
            keeps_leaving: None,
            fair,
            scope: self.scope,
        })
    }

    /// Checks each recorded state predicate (tally) as one of stateright's `eventually` properties,
    /// and returns the results by name. As in stateright, no fairness is assumed. No-ops and
    /// actions that leave the bounds are ignored.
    ///
    /// This check can find violations that stateright misses, because stateright examines only
    /// terminal states, and not all paths to them.
    pub fn check_eventually(&self) -> Vec<(String, Answer<Lasso>)> {
        let tallies =
            self.goals.iter().enumerate().filter(|(_, goal)| goal.sort == GoalKind::Tally);
        let selected = tallies.filter(|(n, _)| self.tallied & 1 << n != 0);
        let fair = Fairness::none();
        let scope = Scope { closed: true, skip_no_ops: true };
        let answer = |n| {
            let avoids = Some(self.marked(n));
            let from = SuffixStart::Initial;
            self.find_lasso(&Query { from, avoids, keeps_leaving: None, fair: &fair, scope })
        };
        selected.map(|(n, goal)| (goal.name.clone(), answer(n))).collect()
    }

    /// Looks for the nearest terminal state or cycle in which a run violates the property. A cycle
    /// or terminal state violates it if it lies in the region and meets every acceptance condition.
    /// There is one condition for each fair kind of action, and for ◇□goal one more, that the goal
    /// is false somewhere.
    fn find_lasso(&self, query: &Query<'_>) -> Answer<Lasso> {
        // For ◇goal, say, the region has the states that a run can reach without passing the goal.
        let region = self.region(query);
        let acceptance = Acceptance::new(self, query);

        // A run stutters forever in a terminal state, so that state alone must meet all conditions.
        // Of two states, the one with the lower rank in the region has the shorter path.
        let is_violating_terminal = |state: &u32| {
            self.is_terminal(*state, query.scope) && acceptance.met_in(*state) == acceptance.all
        };
        let terminal_rank = region
            .states
            .iter()
            .copied()
            .find(is_violating_terminal)
            .map(|state| region.rank(state));

        // Find the nearest state of any SCC that has a fair, violating cycle.
        let mut cycle_rank = None;
        let components = Components::new(self, &region, |components, states| {
            if acceptance.accepts(components, states) {
                let first = states.iter().map(|state| region.rank(*state)).min();
                cycle_rank = min_present(cycle_rank, first);
            }
        });

        // The stem leads to the nearer of the two. A terminal state needs no cycle, and wins a tie.
        let nearest = min_present(terminal_rank, cycle_rank);
        let Some(rank) = nearest else { return self.not_violated(query, &region) };
        let entry = region.states[rank as usize];
        let mut walk = region.path_to(entry);
        let stem = walk.steps.len();
        if nearest != terminal_rank {
            walk.steps.extend(acceptance.cycle(&components, entry));
        }
        Answer::Violated(Lasso { walk, stem })
    }

    fn region(&self, query: &Query<'_>) -> Region<'_> {
        let begins = |state: u32| match query.from {
            SuffixStart::Initial => (state as usize) < self.starts.len(),
            SuffixStart::Anywhere => true,
            SuffixStart::Marked(goal) => self.marked(goal).contains(state as usize),
        };
        Region::new(self, query.avoids, begins)
    }

    /// The answer if no lasso was found. It is open if a run could go on where the graph ends.
    fn not_violated(&self, query: &Query<'_>, region: &Region<'_>) -> Answer<Lasso> {
        // Once a run has satisfied ◇goal, it does not matter whether it leaves the bounds.
        let concerns = |state: &u32| match query.from {
            SuffixStart::Initial => region.contains(*state),
            SuffixStart::Anywhere | SuffixStart::Marked(_) => true,
        };
        let leaves = |state: &u32| !query.scope.closed && self.is_leaving(*state);
        let states = 0..self.expanded() as u32;
        let leaving = states.filter(|state| concerns(state) && leaves(state)).count() as u64;
        if self.complete && leaving == 0 {
            Answer::Holds
        } else {
            Answer::Open(Unexplored { unexpanded: self.unexpanded(), leaving })
        }
    }
}

/// The lower of two ranks, either of which may be missing.
fn min_present(one: Option<u32>, other: Option<u32>) -> Option<u32> {
    [one, other].into_iter().flatten().min()
}

/// The predecessors that every state has among some states, in compressed sparse row form.
struct ReverseGraph {
    /// The offset of each state's predecessors in `sources`, followed by the total length.
    starts: Vec<u64>,
    sources: Vec<u32>,
}

impl ReverseGraph {
    fn new(graph: &Graph, among: &[u32], allowed: impl Fn(usize) -> bool) -> Self {
        let states = || among.iter().copied();
        let steps = |from| graph.steps(from).filter(|step| allowed(step.kind));
        let mut starts = vec![0; graph.len() + 1];

        for step in states().flat_map(steps) {
            starts[step.to as usize] += 1;
        }
        let mut sum = 0;
        for start in &mut starts {
            sum += *start;
            *start = sum;
        }

        // At this point, `starts` holds the end offset of each list. Filling the lists backwards
        // moves each offset to the start of its list.
        let mut sources = vec![0; sum as usize];
        for step in states().flat_map(steps) {
            let at = &mut starts[step.to as usize];
            *at -= 1;
            sources[*at as usize] = step.from;
        }
        Self { starts, sources }
    }

    fn predecessors(&self, state: u32) -> &[u32] {
        let state = state as usize;
        &self.sources[self.starts[state] as usize..self.starts[state + 1] as usize]
    }

    /// Adds these states and their ancestors to `seen`. Returns how many were new.
    fn mark_ancestors(&self, seen: &mut BitSet, states: impl Iterator<Item = u32>) -> usize {
        let mut stack = Vec::new();
        let mut new = 0;
        for state in states {
            stack.push(state);
            while let Some(state) = stack.pop() {
                if seen.insert(state as usize) {
                    new += 1;
                    stack.extend_from_slice(self.predecessors(state));
                }
            }
        }
        new
    }
}

/// Where the violating suffix of a run may start.
#[derive(Clone, Copy, Debug)]
enum SuffixStart {
    Initial,
    Anywhere,
    Marked(usize),
}

/// Describes the fair runs that violate a liveness property. If `avoids` is given, such a run stays
/// outside that set from some point on. If `keeps_leaving` is given, the run visits states outside
/// that set infinitely often.
struct Query<'a> {
    from: SuffixStart,
    avoids: Option<&'a BitSet>,
    keeps_leaving: Option<&'a BitSet>,
    fair: &'a Fairness,
    scope: Scope,
}

/// Marks the absence of a state.
const NONE: u32 = u32::MAX;

/// The subgraph in which to look for a liveness violation. A counterexample eventually stays in it.
struct Region<'a> {
    graph: &'a Graph,
    /// The region's states, ordered by the length of their shortest path.
    states: Vec<u32>,
    /// The *rank* of each state, which is its index in `states`, or `NONE` outside the region.
    ranks: Vec<u32>,
    /// The predecessor of each state, or `NONE` if a violating suffix starts at that state.
    parents: Vec<u32>,
}

impl<'a> Region<'a> {
    /// Collects the states that satisfy `begins`, and all states reachable from them. States in
    /// `avoided` are neither collected nor traversed.
    fn new(graph: &'a Graph, avoided: Option<&BitSet>, begins: impl Fn(u32) -> bool) -> Self {
        let none = vec![NONE; graph.len()];
        let mut region = Self { graph, states: Vec::new(), ranks: none.clone(), parents: none };
        let allowed = |state: u32| avoided.is_none_or(|avoided| !avoided.contains(state as usize));

        let mut levels = graph.levels();
        let mut first_unexpanded = 0;
        loop {
            // Add the states that satisfy `begins` level by level, so that `states` stays ordered
            // by distance from the initial states.
            let level = levels.next();
            let is_finished = level.is_none() && first_unexpanded == region.states.len();
            for state in
                level.into_iter().flatten().filter(|&state| allowed(state) && begins(state))
            {
                region.add(state, NONE);
            }
            if is_finished {
                return region;
            }

            // Expand the states at this distance. Their successors join the next level's.
            let end_of_level = region.states.len();
            for n in first_unexpanded..end_of_level {
                let state = region.states[n];
                for step in graph.steps(state).filter(|step| allowed(step.to)) {
                    region.add(step.to, state);
                }
            }
            first_unexpanded = end_of_level;
        }
    }

    fn add(&mut self, state: u32, parent: u32) {
        let rank = &mut self.ranks[state as usize];
        if *rank == NONE {
            *rank = self.states.len() as u32;
            self.states.push(state);
            self.parents[state as usize] = parent;
        }
    }

    #[inline]
    fn contains(&self, state: u32) -> bool {
        self.ranks[state as usize] != NONE
    }

    #[inline]
    fn rank(&self, state: u32) -> u32 {
        self.ranks[state as usize]
    }

    /// Returns the shortest walk to `state` that enters the region and then stays inside.
    fn path_to(&self, state: u32) -> Walk {
        let mut steps = Vec::new();
        let mut current = state;
        while self.parents[current as usize] != NONE {
            let parent = self.parents[current as usize];
            let step = self.graph.steps(parent).find(|step| step.to == current);
            steps.push(step.expect("a state was reached by an action"));
            current = parent;
        }
        let mut walk = self.graph.path_to(current);
        walk.steps.extend(steps.into_iter().rev());
        walk
    }
}

/// Marks a state whose component is complete.
const DONE: u32 = u32::MAX;

/// The SCCs of a region, by an iterative version of Tarjan's algorithm.
struct Components<'a> {
    graph: &'a Graph,
    region: &'a Region<'a>,
    /// The depth-first index of each state, from 1; 0 if unvisited, [`DONE`] once in an SCC.
    index: Vec<u32>,
    /// Each state's lowlink in Tarjan's algorithm. Once the state's SCC is complete, the entry
    /// holds the number of that SCC instead.
    low: Vec<u32>,
    /// Visited states that are not yet in a complete SCC.
    stack: Vec<u32>,
    /// The depth-first path: each state with its next edge.
    path: Vec<(u32, usize)>,
    /// How many states have been visited.
    visited: u32,
    /// How many SCCs are complete.
    completed: u32,
}

impl<'a> Components<'a> {
    /// Calls `each` with the states of every SCC as soon as it is complete.
    fn new(graph: &'a Graph, region: &'a Region<'a>, mut each: impl FnMut(&Self, &[u32])) -> Self {
        let mut components = Self {
            graph,
            region,
            index: vec![0; graph.len()],
            low: vec![0; graph.len()],
            stack: Vec::new(),
            path: Vec::new(),
            visited: 0,
            completed: 0,
        };
        for &root in &region.states {
            if components.index[root as usize] == 0 {
                components.discover(root);
                components.walk(&mut each);
            }
        }
        components
    }

    /// Whether two states are in the same complete component.
    fn same(&self, one: u32, other: u32) -> bool {
        let number = |n: u32| (self.index[n as usize] == DONE).then_some(self.low[n as usize]);
        number(one).is_some() && number(one) == number(other)
    }

    fn discover(&mut self, state: u32) {
        self.visited += 1;
        self.index[state as usize] = self.visited;
        self.low[state as usize] = self.visited;
        self.stack.push(state);
        self.path.push((state, self.graph.span(state).start));
    }

    /// Goes on depth first until `path` is empty.
    fn walk(&mut self, each: &mut impl FnMut(&Self, &[u32])) {
        while let Some((state, next_edge)) = self.path.last_mut() {
            let state = *state;
            // `span` is the range of the state's edges in `targets`, and `OUTSIDE` is the target of
            // an edge that leaves the bounds.
            if *next_edge < self.graph.span(state).end {
                let target = self.graph.targets[*next_edge];
                *next_edge += 1;
                if target != OUTSIDE && self.region.contains(target) {
                    match self.index[target as usize] {
                        0 => self.discover(target),
                        DONE => {}
                        index => self.lower(state, index),
                    }
                }
            } else {
                self.path.pop();
                if let Some(&(parent, _)) = self.path.last() {
                    self.lower(parent, self.low[state as usize]);
                }
                if self.low[state as usize] == self.index[state as usize] {
                    self.complete(state, each);
                }
            }
        }
    }

    fn lower(&mut self, state: u32, index: u32) {
        let low = &mut self.low[state as usize];
        *low = index.min(*low);
    }

    /// Takes the SCC with this root from the stack, and passes it to `each`.
    fn complete(&mut self, root: u32, each: &mut impl FnMut(&Self, &[u32])) {
        let from =
            self.stack.iter().rposition(|state| *state == root).expect("the root is on the stack");
        self.completed += 1;
        for n in from..self.stack.len() {
            let state = self.stack[n] as usize;
            self.index[state] = DONE;
            self.low[state] = self.completed;
        }
        each(self, &self.stack[from..]);
        self.stack.truncate(from);
    }
}

/// The conditions that a cycle must meet to be fair and to violate the property (generalized Büchi
/// acceptance). Each condition is one bit of a mask.
struct Acceptance<'a> {
    graph: &'a Graph,
    /// For each kind of action, the bit of its fairness condition, or 0 if no fairness is assumed.
    bits: Vec<u128>,
    /// The union of all entries of `bits`.
    kinds: u128,
    /// The cycle must visit a state outside this set. The `u128` is the bit for that condition.
    keeps_leaving: Option<(u128, &'a BitSet)>,
    changing: bool,
    scope: Scope,
    /// The mask of all conditions.
    all: u128,
}

impl<'a> Acceptance<'a> {
    fn new(graph: &'a Graph, query: &Query<'a>) -> Self {
        let mut bits = vec![0; graph.kinds.len()];
        let mut next = 1_u128;
        // A kind of action that never occurs needs no condition, because fairness holds trivially.
        let occurs = graph.kinds_that_occur();
        for kind in query.fair.kinds.iter().filter(|kind| occurs.contains(*kind)) {
            bits[kind] = next;
            next = next.checked_shl(1).filter(|next| *next != 0).expect("at most 127 fair kinds");
        }

        // The `keeps_leaving` condition takes the bit above those of the kinds.
        let kinds = next - 1;
        let keeps_leaving = query.keeps_leaving.map(|marks| (next, marks));
        let all = kinds | keeps_leaving.map_or(0, |(bit, _)| bit);
        Self {
            graph,
            bits,
            kinds,
            keeps_leaving,
            changing: query.fair.changing,
            scope: query.scope,
            all,
        }
    }

    /// Returns the conditions that a cycle meets by visiting `state`. A fairness condition is met
    /// if its kind of action is disabled there. The `keeps_leaving` condition is met if `state` is
    /// not in that set.
    ///
    /// An action that leaves the model's bounds counts as enabled, unless `scope` ignores it.
    fn met_in(&self, state: u32) -> u128 {
        // With `changing`, as in `WF_vars`, an action that leads back to `state` is not enabled.
        let counts = |edge: &Edge| !self.changing || edge.target != Some(state);
        let edges = self.graph.enabled_edges(state, self.scope).filter(counts);
        let enabled = edges.fold(0, |all, edge| all | self.bits[edge.kind]);
        let disabled = self.kinds & !enabled;
        match self.keeps_leaving {
            Some((bit, marks)) if !marks.contains(state as usize) => disabled | bit,
            _ => disabled,
        }
    }

    /// Returns the acceptance conditions that a cycle meets by taking this step and visiting its
    /// target.
    fn met_by(&self, step: &Step) -> u128 {
        let counts = !self.changing || step.from != step.to;
        let taken = if counts { self.bits[step.kind] } else { 0 };
        taken | self.met_in(step.to)
    }

    /// The steps from a state that stay within its SCC.
    fn inside(&self, components: &Components<'_>, from: u32) -> impl Iterator<Item = Step> {
        let edges = self.graph.enabled_edges(from, self.scope);
        let steps = edges.filter_map(move |edge| Step::of(from, edge));
        steps.filter(move |step| components.same(from, step.to))
    }

    /// Whether an SCC has a fair cycle that violates the property. It suffices to test a cycle
    /// through all edges of the SCC, because more edges can only meet more conditions.
    fn accepts(&self, components: &Components<'_>, states: &[u32]) -> bool {
        let mut met = 0;
        let mut has_successor = false;
        for &state in states {
            for step in self.inside(components, state) {
                met |= self.met_by(&step);
                has_successor = true;
            }
            if has_successor && met == self.all {
                return true;
            }
        }
        false
    }

    /// Returns an accepting cycle through `entry`, not necessarily a shortest one. The cycle
    /// repeatedly goes to the nearest step that meets a missing condition, and then returns to
    /// `entry`.
    fn cycle(&self, components: &Components<'_>, entry: u32) -> Vec<Step> {
        let inside = |from| self.inside(components, from);
        let mut missing = self.all & !self.met_in(entry);
        let mut steps = Vec::new();
        let mut current = entry;
        while missing != 0 || current != entry || steps.is_empty() {
            let path = shortest_path(current, inside, |step| {
                if missing == 0 { step.to == entry } else { self.met_by(step) & missing != 0 }
            });
            for step in path {
                missing &= !self.met_by(&step);
                current = step.to;
                steps.push(step);
            }
        }
        steps
    }
}

/// Returns a shortest path that ends with a step that satisfies `is_wanted`. Such a path must
/// exist.
fn shortest_path<I: Iterator<Item = Step>>(
    from: u32,
    steps_from: impl Fn(u32) -> I,
    is_wanted: impl Fn(&Step) -> bool,
) -> Vec<Step> {
    let mut found_by = BTreeMap::new();
    let mut queue = VecDeque::from([from]);
    while let Some(state) = queue.pop_front() {
        for step in steps_from(state) {
            if is_wanted(&step) {
                let mut path = vec![step];
                let mut current = step.from;
                while current != from {
                    let earlier: Step = found_by[&current];
                    path.push(earlier);
                    current = earlier.from;
                }
                path.reverse();
                return path;
            }
            if step.to != from && !found_by.contains_key(&step.to) {
                found_by.insert(step.to, step);
                queue.push_back(step.to);
            }
        }
    }
    unreachable!("a component is strongly connected");
}
