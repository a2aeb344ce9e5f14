//! Reaches every state by saturation. No step leads to an earlier [phase](Parts::phase), so the
//! states of a finished one are counted, checked and freed.
//!
//! A *phase* is a function of the top level's value: the failures so far, the leader epoch, and how
//! far the cluster has recovered.

use std::collections::BTreeMap;
use std::time::Instant;

use klog_trace::Action;
use levelwise::{Bound, Progress};

use super::parts::{Part, Parts};
use super::shortest;
use super::views::{Judge, View, is_loss};
use crate::diagram::{EMPTY, Edge, Explorer, Operations as _, Set, Value};
use crate::system::{Partition, System};
use crate::{Goal, Limits};

/// With enough memory, the nodes may grow by at least this many bytes between collections.
const MIN_GARBAGE: u64 = 512 << 20;

/// What the search has found.
#[derive(Default)]
pub struct Reached {
    pub states: u64,
    pub goals: Vec<Goal>,
    /// A shortest path to each violation and loss, as far as the limits allow.
    pub paths: Vec<(Goal, Vec<Action>)>,
    pub tallies: [u64; Partition::TALLIES],
    /// One bit for each kind of action that was taken.
    pub kinds: u64,
    pub bound: Option<Bound>,
}

/// The value of a top part, sorted by when its states are explored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Priority {
    phase: u32,
    rank: u32,
    top: Value,
}

struct Search<'a> {
    explorer: Explorer<Parts<'a>>,
    /// The states to explore, by their top part.
    waiting: BTreeMap<Priority, Set>,
    /// The states of the present phase, by the value of their top part.
    present: BTreeMap<Value, Set>,
    judge: Judge,
    collector: Collector,
    open: Vec<Goal>,
    reached: Reached,
}

/// Looks for these goals, until `is_enough` accepts those that are hit and the number of states.
#[expect(clippy::disallowed_methods, reason = "the progress report has the seconds")]
pub fn reach(
    system: &System,
    open: Vec<Goal>,
    limits: &Limits,
    is_enough: &dyn Fn(&[Goal], u64) -> bool,
) -> Reached {
    let started = Instant::now();
    let mut watch = limits.watch.each();
    let mut search = Search::new(system, open, limits);
    while let Some(phase) = search.next_phase().filter(|_| search.reached.bound.is_none()) {
        while search.next_phase() == Some(phase) && !search.explorer.has_stopped {
            search.explore_next();
            watch(&search.progress(started));
        }

        // Check the phase's states, and find the paths to the violated invariants at once, because
        // a limit may leave no time later. The losses that the configuration may allow are left for
        // the end, when their paths are cheaper to find.
        let mut hits = search.finish_phase();
        hits.retain(|goal| matches!(goal, Goal::Violate(_)) && !is_loss(*goal));
        if !hits.is_empty() {
            search.find_paths(system, hits, limits);
        }

        // Stop if a limit is reached, or if the caller has seen enough while states remain.
        let reached = &mut search.reached;
        let ends_early = !search.waiting.is_empty() && is_enough(&reached.goals, reached.states);
        // `bound` says why the search ends early: time, memory, an interruption, or a goal.
        reached.bound = search.explorer.operations.bound.or(ends_early.then_some(Bound::Goal));
    }

    // The paths to losses come last. An exhausted search knows the `doomed` ghost states, from
    // which a record can be lost without a further failure. That rules out most runs.
    let Search { explorer, judge, mut reached, .. } = search;
    let sightings = &explorer.operations.sightings;
    let doomed = reached.bound.is_none().then(|| sightings.leading_to(judge.losing));
    drop(explorer);
    let losses = reached.goals.iter().copied().filter(|goal| is_loss(*goal)).collect();
    reached.paths.extend(shortest::paths(system, losses, doomed, limits));
    reached
}

impl<'a> Search<'a> {
    fn new(system: &'a System, open: Vec<Goal>, limits: &'a Limits) -> Self {
        let mut parts = Parts::new(system, limits);
        for goal in open.iter().filter(|goal| View::of(**goal).is_none()) {
            let Goal::Witness(witness) = goal else { unreachable!("a property has a view") };
            parts.sightings.open.push(*witness);
        }

        let start = parts.split(&system.initial());
        let mut explorer = Explorer::saturating(parts);
        explorer.operations.memory = explorer.forest.reserve(explorer.operations.memory);
        let first = (start[0], explorer.forest.single(&start[1..]));

        let mut search = Self {
            explorer,
            waiting: BTreeMap::new(),
            present: BTreeMap::new(),
            judge: Judge::default(),
            collector: Collector::default(),
            open,
            reached: Reached::default(),
        };
        search.add(first);
        search
    }

    fn next_phase(&self) -> Option<u32> {
        self.waiting.keys().next().map(|priority| priority.phase)
    }

    fn add(&mut self, (top, set): Edge) {
        let parts = &self.explorer.operations;
        let priority = Priority { phase: parts.phase(top), rank: parts.rank(0, top), top };
        let waiting = self.waiting.entry(priority).or_default();
        *waiting = self.explorer.forest.union(*waiting, set);
    }

    /// Explores the waiting states of the first top value, and queues those that they lead to.
    fn explore_next(&mut self) {
        let (Priority { phase, top, .. }, set) =
            self.waiting.pop_first().expect("the phase has states");
        let edges = self.explorer.absorb((top, set), self.present.entry(top).or_default());
        for (next_top, next_set) in end_steps(&mut self.explorer, top, edges) {
            assert!(self.explorer.operations.phase(next_top) >= phase, "a step has gone back");
            self.add((next_top, next_set));
        }

        let sets = self.waiting.values_mut().chain(self.present.values_mut());
        self.collector.run_if_due(&mut self.explorer, sets.chain(&mut self.judge.seen));
    }

    /// Checks and counts the states of the present phase, and forgets them. Returns the goals that
    /// their views hit.
    fn finish_phase(&mut self) -> Vec<Goal> {
        let set = self.explorer.forest.of_edges(std::mem::take(&mut self.present));
        // A loss that was found stays a goal, so that the judge collects every ghost state with
        // one.
        let losses = self.reached.goals.iter().filter(|goal| is_loss(**goal));
        let goals: Vec<Goal> = self.open.iter().chain(losses).copied().collect();
        let hits = self.judge.hits(&mut self.explorer, set, &goals);

        let parts = &self.explorer.operations;
        let reached = &mut self.reached;
        reached.kinds = parts.sightings.kinds;
        // A witness without a view has occurred if the steps have struck it off their list.
        let is_hit = |goal: &mut Goal| match (*goal, View::of(*goal)) {
            (Goal::Witness(witness), None) => !parts.sightings.open.contains(&witness),
            _ => hits.contains(goal),
        };
        reached.goals.extend(self.open.extract_if(.., is_hit));

        // Only states that were checked are counted.
        if self.explorer.has_stopped {
            return hits;
        }
        for (history, states) in self.explorer.forest.count_by(set, parts.level(Part::History)) {
            reached.states += states;
            // A tally counts the states with a certain history, such as too many failures.
            let tallies = Partition::tallies(parts.ghost(history));
            for (number, tally) in reached.tallies.iter_mut().enumerate() {
                if tallies >> number & 1 == 1 {
                    *tally += states;
                }
            }
        }
        hits
    }

    /// A violation is not left to the end, because a limit may leave no time then.
    fn find_paths(&mut self, system: &System, goals: Vec<Goal>, limits: &Limits) {
        let memory = limits.memory.map(|all| all.saturating_sub(self.explorer.bytes()));
        let limits = Limits { memory, ..limits.clone() };
        self.reached.paths.extend(shortest::paths(system, goals, None, &limits));
    }

    /// There are no levels, and the queue holds sets.
    #[expect(clippy::disallowed_methods, reason = "the progress report has the seconds")]
    fn progress(&self, started: Instant) -> Progress {
        Progress {
            depth: 0,
            unique: self.reached.states,
            generated: self.reached.states,
            queue: self.waiting.len() as u64,
            bytes: self.explorer.bytes(),
            seconds: started.elapsed().as_secs_f64(),
        }
    }
}

/// [Ends](Parts::ending) the steps that have led from this value of the top part to these edges.
pub fn end_steps(explorer: &mut Explorer<Parts<'_>>, from: Value, edges: Vec<Edge>) -> Vec<Edge> {
    let end = |(top, set)| {
        let ops = explorer.operations.ending(from, top)?;
        let calls = explorer.operations.calls(ops);
        let ended = explorer.map(1, set, calls);
        (ended != EMPTY).then_some((top, ended))
    };
    edges.into_iter().filter_map(end).collect()
}

/// Decides when to free nodes. That also forgets the cached results, so it is put off.
#[derive(Default)]
pub struct Collector {
    live_bytes: u64,
}

impl Collector {
    pub fn run_if_due<'s>(
        &mut self,
        explorer: &mut Explorer<Parts<'_>>,
        sets: impl Iterator<Item = &'s mut Set>,
    ) {
        let memory = explorer.operations.memory;
        let forest = &mut explorer.forest;
        let garbage = (3 * self.live_bytes).max(MIN_GARBAGE).min(memory / 4);
        if forest.bytes_of_nodes() > self.live_bytes + garbage {
            forest.collect(sets);
            self.live_bytes = forest.bytes_of_nodes();
        }
    }
}
