//! Finds each *distinct step* of a system: an action, the states of the nodes that take part, and
//! the message that it delivers. A node sees nothing else, so all transitions of one distinct step
//! are the same to it. There are far fewer of these than transitions.
//!
//! The search treats a distinct step as one more state, without successors. So the engine finds the
//! first path to each, whatever the number of threads. Every row ends with its own path.

use std::sync::Arc;

use klog_trace::open::Action;
use levelwise::system::Actors;
use levelwise::{Edits, Goal, Sink, Space, Until};

use super::{Limits, Statistics};
use crate::open::system::state::State;
use crate::open::system::{Partition, System};

/// Accepts or rejects a path, which gives each action by its index in [`System::enabled`].
/// Consecutive paths tend to begin alike.
pub type PathCheck<'a> = Box<dyn FnMut(&[u32]) -> bool + Send + 'a>;

/// The result of [`check_distinct_steps`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DistinctSteps {
    /// The states and transitions of the system, and why the search ended.
    pub figures: Statistics,
    /// How many distinct steps were checked.
    pub steps: u64,
    /// A shortest path that the check rejected.
    pub rejected: Option<Vec<Action>>,
}

/// Searches all states, and checks a shortest path to each distinct step. `new_check` is called
/// once for each thread.
pub fn check_distinct_steps<'a>(
    system: &'a Arc<System>,
    limits: &Limits,
    new_check: &'a (dyn Fn() -> PathCheck<'a> + Sync),
) -> DistinctSteps {
    system.space().size_caches_for(limits.memory.unwrap_or(u64::MAX));
    let space = WithSteps { states: system.space(), new_check };
    let options = limits.options(u64::MAX, Until::AllHit);
    let outcome = levelwise::search_with_progress(&space, &options, &mut limits.watch.each());
    let path = |hit| outcome.path(&space, hit).expect("a step is a function").into_actions();
    let describe = |hit| path(hit).iter().map(ToString::to_string).collect();
    let mut figures = Statistics::of(&outcome, describe);
    let steps = outcome.counts.tallies[CHECKED];
    figures.unique -= steps;
    figures.actions.truncate(TO_STEP);
    DistinctSteps { figures, steps, rejected: outcome.goals[REJECTED].1.map(path) }
}

/// The numbers of the two goals.
const REJECTED: usize = 0;
const CHECKED: usize = 1;
/// The kind of the edges that lead to distinct steps.
const TO_STEP: usize = Action::KINDS.len();

/// Splits a row into the system's row and the path. A distinct step has only the path.
fn split(row: &[u32]) -> (&[u32], &[u32]) {
    let (length, rest) = row.split_last().expect("a row ends with the length of its path");
    rest.split_at(rest.len() - *length as usize)
}

struct WithSteps<'a> {
    states: &'a Actors<Partition>,
    new_check: &'a (dyn Fn() -> PathCheck<'a> + Sync),
}

struct Worker<'a> {
    states: levelwise::system::Worker<Partition>,
    check: PathCheck<'a>,
    row: Vec<u32>,
}

impl<'a> Space for WithSteps<'a> {
    type Action = Action;
    type Worker = Worker<'a>;

    fn initial(&self, _: &mut Worker<'a>, sink: &mut impl Sink<Action>) {
        let row = self.states.start().row();
        sink.start(self.states.fingerprint(&row), &[&row[..], &[0]].concat());
    }

    fn visit(&self, worker: &mut Worker<'a>, whole: &[u32], sink: &mut impl Sink<Action>) {
        let (row, path) = split(whole);
        if row.is_empty() {
            sink.hit(CHECKED);
            if !(worker.check)(path) {
                sink.hit(REJECTED);
            }
            return;
        }
        let (partition, state) = (self.states.system(), self.states.state(row));
        let next = &mut worker.row;
        let mut relay = Relay { sink, partition, state, whole, path, next, index: 0 };
        self.states.visit(&mut worker.states, row, &mut relay);
    }

    fn announce(&self, worker: &mut Worker<'a>, whole: &[u32]) {
        let (row, _) = split(whole);
        if !row.is_empty() {
            self.states.announce(&mut worker.states, row);
        }
    }

    fn worker(&self) -> Worker<'a> {
        Worker { states: self.states.worker(), check: (self.new_check)(), row: Vec::new() }
    }

    fn seed(&self) -> u64 {
        self.states.seed()
    }

    fn kinds(&self) -> Vec<String> {
        [self.states.kinds(), vec!["to-step".to_owned()]].concat()
    }

    fn goals(&self) -> Vec<Goal> {
        vec![Goal::always("accepted"), Goal::tally("checked")]
    }
}

/// A sink that adds the path to each successor, and emits each action's distinct step too.
struct Relay<'a, K> {
    sink: &'a mut K,
    partition: &'a Partition,
    state: State<'a>,
    /// The visited row, and the path that it ends with.
    whole: &'a [u32],
    path: &'a [u32],
    next: &'a mut Vec<u32>,
    /// The index of the action that is emitted next.
    index: u32,
}

impl<K: Sink<Action>> Relay<'_, K> {
    fn emit(&mut self, kind: usize, fingerprint: u64, row: &[u32], action: Action) {
        row.clone_into(self.next);
        self.next.extend_from_slice(self.path);
        self.next.extend([self.index, self.path.len() as u32 + 1]);
        self.sink.step(kind, fingerprint, self.next, || action);
    }

    fn end_action(&mut self, action: Action) {
        let step = self.partition.distinct_step(&self.state, action);
        self.emit(TO_STEP, step, &[], action);
        self.index += 1;
    }
}

impl<K: Sink<Action>> Sink<Action> for Relay<'_, K> {
    fn step(
        &mut self,
        kind: usize,
        fingerprint: u64,
        row: &[u32],
        action: impl FnOnce() -> Action,
    ) {
        let action = action();
        self.emit(kind, fingerprint, row, action);
        self.end_action(action);
    }

    fn edited(
        &mut self,
        kind: usize,
        fingerprint: u64,
        (_, edit): (&[u32], impl FnOnce(&mut Edits<'_>)),
        action: impl FnOnce() -> Action,
    ) {
        let (action, last) = (action(), self.whole.len() - 1);
        let with_path = |edits: &mut Edits<'_>| {
            edits.set(last, self.path.len() as u32 + 1);
            edits.insert(last, self.index);
            edit(edits);
        };
        self.sink.edited(kind, fingerprint, (self.whole, with_path), || action);
        self.end_action(action);
    }

    fn stays(&mut self, kind: usize, action: impl FnOnce() -> Action) {
        let action = action();
        self.sink.stays(kind, || action);
        self.end_action(action);
    }

    fn leaves(&mut self, kind: usize, action: impl FnOnce() -> Action) {
        let action = action();
        self.sink.leaves(kind, || action);
        self.end_action(action);
    }

    fn start(&mut self, _: u64, _: &[u32]) {
        unreachable!("a visit emits no initial state");
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::ControlFlow::Continue;
    use std::sync::Mutex;

    use levelwise::fingerprint::of_value;

    use super::*;
    use crate::open::protocol::Protocol;
    use crate::open::search::bfs::Bfs;
    use crate::open::system::scope::Scope;

    fn any_one_failure() -> Arc<System> {
        let scope = Scope::usual(2, 1, 1).swap_remove(0);
        Arc::new(System::new(Protocol::klog(), scope))
    }

    fn enabled(system: &System, state: &State<'_>) -> Vec<Action> {
        let mut actions = Vec::new();
        system.enabled(state, &mut actions);
        actions
    }

    /// Hashes what a step does to each node, which does not rely on what it declares to read.
    fn changes(system: &System, state: &State<'_>, action: Action) -> u64 {
        let outcome = system.step(state, action);
        let nodes = (0..state.actors()).map(|node| (state.local(node), outcome.row.local(node)));
        let changed: Vec<_> = nodes.filter(|(old, new)| old != new).collect();
        of_value(&(action, changed, outcome.sent, outcome.answers), 0)
    }

    #[test]
    fn the_distinct_steps_do_all_that_the_transitions_do() {
        let system = any_one_failure();
        let (mut all, mut transitions, mut bfs) = (BTreeSet::new(), 0, Bfs::default());
        let start = system.initial().row();
        bfs.explore::<_, ()>((start.clone(), start), |row, at| {
            let state = system.state(&row);
            for action in enabled(&system, &state) {
                transitions += 1;
                all.insert(changes(&system, &state, action));
                let next = system.step(&state, action).row.row();
                if let Some(number) = at.discover(action, next.clone()) {
                    at.enqueue(number, next);
                }
            }
            Continue(())
        });
        let paths_on = |threads| {
            let (paths, seen) = (Mutex::new(BTreeSet::new()), Mutex::new(BTreeSet::new()));
            let check = |path: &[u32]| {
                let (mut state, mut last) = (system.initial(), 0);
                for index in path {
                    let action = enabled(&system, &state)[*index as usize];
                    last = changes(&system, &state, action);
                    state = system.step(&state, action).row;
                }
                seen.lock().unwrap().insert(last);
                paths.lock().unwrap().insert(path.to_vec())
            };
            let limits = Limits { threads, ..Limits::default() };
            let found = check_distinct_steps(&system, &limits, &|| Box::new(check));
            assert_eq!(found.rejected, None);
            assert_eq!(found.figures.unique, bfs.states() as u64);
            assert_eq!(found.figures.actions.iter().sum::<u64>(), transitions);
            assert!(found.steps < transitions / 2, "{} of {transitions}", found.steps);
            assert!(*seen.lock().unwrap() == all);
            paths.lock().unwrap().clone()
        };
        assert!(paths_on(1) == paths_on(3));
    }

    #[test]
    fn the_first_path_that_the_check_rejects_is_returned() {
        let system = any_one_failure();
        let is_short = |path: &[u32]| path.len() < 4;
        let found = check_distinct_steps(&system, &Limits::default(), &|| Box::new(is_short));
        assert_eq!(found.rejected.map(|path| path.len()), Some(4));
    }
}
