//! Finds each *distinct step* of a system: an action, the states of the nodes that take part, and
//! the message that it delivers. A node sees nothing else, so all transitions of one distinct step
//! are the same to it. There are far fewer of these than transitions.
//!
//! The search treats a distinct step as one more state, without successors. So the engine finds the
//! first path to each, whatever the number of threads.
//!
//! A row here consists of the system's own row, the index of each action on the path to it, and the
//! length of that path. The engine tells states apart by their fingerprints, which do not cover the
//! path.

use std::sync::Mutex;

use klog_trace::Action;
use klog_trace::ActionKind;
use levelwise::system::Actors;
use levelwise::{Edits, Goal, Sink, Space, Until};

use super::{Limits, Statistics};
use crate::system::state::State;
use crate::system::{Partition, System};

/// A path that gives each action by its index in [`System::enabled`].
pub type Indices = Box<[u16]>;

/// The result of [`distinct_steps`].
#[derive(Clone, Debug)]
pub struct DistinctSteps {
    /// The states and transitions of the system, and why the search ended.
    pub figures: Statistics,
    /// A shortest path that ends with each distinct step, in lexicographic order.
    pub paths: Vec<Indices>,
}

/// Searches all states for their distinct steps.
pub fn distinct_steps(system: &System, limits: &Limits) -> DistinctSteps {
    system.space().size_caches_for(limits.memory.unwrap_or(u64::MAX));
    let space = WithSteps { states: system.space(), paths: Mutex::default() };
    let options = limits.options(0, Until::Exhausted);
    let outcome = levelwise::search_with_progress(&space, &options, &mut limits.watch.each());

    let path = |hit| outcome.path(&space, hit).expect("a step is a function").into_actions();
    let describe = |hit| path(hit).iter().map(ToString::to_string).collect();
    let mut figures = Statistics::of(&outcome, describe);

    // The engine has counted the distinct steps as states, and the edges to them as actions.
    let mut paths = space.paths.into_inner().expect("not poisoned");
    paths.sort_unstable();
    figures.unique -= paths.len() as u64;
    figures.actions.truncate(TO_STEP);
    DistinctSteps { figures, paths }
}

/// The kind of the edges that lead to distinct steps.
const TO_STEP: usize = ActionKind::ALL.len();

/// Splits a row into the system's row and the path. A distinct step has only the path.
fn split(row: &[u32]) -> (&[u32], &[u32]) {
    let (length, without_length) =
        row.split_last().expect("a row ends with the length of its path");
    without_length.split_at(without_length.len() - *length as usize)
}

/// A system's state space, with one more state for each distinct step.
struct WithSteps<'a> {
    states: &'a Actors<Partition>,
    /// The paths of the distinct steps that were visited.
    paths: Mutex<Vec<Indices>>,
}

struct Worker {
    states: levelwise::system::Worker<Partition>,
    row: Vec<u32>,
}

impl Space for WithSteps<'_> {
    type Action = Action;
    type Worker = Worker;

    fn initial(&self, _: &mut Worker, sink: &mut impl Sink<Action>) {
        let row = self.states.start().row();
        let with_empty_path = [&row[..], &[0]].concat();
        sink.start(self.states.fingerprint(&row), &with_empty_path);
    }

    fn visit(&self, worker: &mut Worker, row_with_path: &[u32], sink: &mut impl Sink<Action>) {
        let (row, path) = split(row_with_path);
        // This is a distinct step, which the engine visits once, by a shortest path to it.
        if row.is_empty() {
            let path = path.iter().map(|index| *index as u16).collect();
            return self.paths.lock().expect("not poisoned").push(path);
        }

        let partition = self.states.system();
        let state = self.states.state(row);
        let next = &mut worker.row;
        let mut relay = Relay { sink, partition, state, row_with_path, path, next, index: 0 };
        self.states.visit(&mut worker.states, row, &mut relay);
    }

    fn announce(&self, worker: &mut Worker, row_with_path: &[u32]) {
        let (row, _) = split(row_with_path);
        if !row.is_empty() {
            self.states.announce(&mut worker.states, row);
        }
    }

    fn worker(&self) -> Worker {
        Worker { states: self.states.worker(), row: Vec::new() }
    }

    fn seed(&self) -> u64 {
        self.states.seed()
    }

    fn kinds(&self) -> Vec<String> {
        [self.states.kinds(), vec!["to-step".to_owned()]].concat()
    }

    fn goals(&self) -> Vec<Goal> {
        Vec::new()
    }
}

/// A sink that adds the path to each successor, and emits each action's distinct step too.
struct Relay<'a, K> {
    sink: &'a mut K,
    partition: &'a Partition,
    state: State<'a>,
    /// The visited row, and the path that it ends with.
    row_with_path: &'a [u32],
    path: &'a [u32],
    next: &'a mut Vec<u32>,
    /// The index of the action that is emitted next.
    index: u32,
}

impl<K: Sink<Action>> Relay<'_, K> {
    /// Emits `row`, followed by the path that includes the current action, and that path's length.
    fn emit(&mut self, kind: usize, fingerprint: u64, row: &[u32], action: Action) {
        row.clone_into(self.next);
        self.next.extend_from_slice(self.path);
        self.next.extend([self.index, self.path.len() as u32 + 1]);
        self.sink.step(kind, fingerprint, self.next, || action);
    }

    /// Emits the action's distinct step, and moves on to the next action.
    fn end_action(&mut self, action: Action) {
        // This hash of the action, its nodes and its message serves as the fingerprint. So the
        // engine's own set of seen states drops every repetition of the step.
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
        let action = action();
        // The successor comes as edits to the visited row. Two more edits extend its path.
        let length_at = self.row_with_path.len() - 1;
        let with_path = |edits: &mut Edits<'_>| {
            edits.set(length_at, self.path.len() as u32 + 1);
            edits.insert(length_at, self.index);
            edit(edits);
        };
        self.sink.edited(kind, fingerprint, (self.row_with_path, with_path), || action);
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

    use klog_model::Protocol;
    use levelwise::fingerprint::of_value;

    use super::*;
    use crate::bfs::Bfs;
    use crate::system::scope::Scope;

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
        // Take the first of the searches for any one failure, with two brokers and one record.
        let system = System::new(Protocol::klog(), Scope::usual(2, 1, 1).swap_remove(0));

        // The reference is a plain search, which notes what every transition changes.
        let mut all_changes = BTreeSet::new();
        let mut transitions = 0;
        let mut bfs = Bfs::default();
        let start = system.initial().row();
        bfs.explore::<_, ()>((start.clone(), start), |row, visit| {
            let state = system.state(&row);
            for action in enabled(&system, &state) {
                transitions += 1;
                all_changes.insert(changes(&system, &state, action));
                let next = system.step(&state, action).row.row();
                if let Some(number) = visit.discover(action, next.clone()) {
                    visit.enqueue(number, next);
                }
            }
            Continue(())
        });

        // The last steps of the paths must make exactly the same changes.
        let search_on = |threads| distinct_steps(&system, &Limits { threads, ..Limits::default() });
        let DistinctSteps { figures, paths } = search_on(1);
        let last_changes = |path: &Indices| {
            let mut state = system.initial();
            let mut last = 0;
            for index in path {
                let action = enabled(&system, &state)[usize::from(*index)];
                last = changes(&system, &state, action);
                state = system.step(&state, action).row;
            }
            last
        };
        assert_eq!(paths.iter().map(last_changes).collect::<BTreeSet<_>>(), all_changes);

        // The figures count only the system's own states and transitions.
        assert_eq!(
            (figures.unique, figures.actions.iter().sum()),
            (bfs.states() as u64, transitions)
        );

        // There are fewer than half as many distinct steps, and threads do not affect them.
        assert!(paths.len() as u64 * 2 < transitions, "{} of {transitions}", paths.len());
        assert_eq!(search_on(3).paths, paths);
    }
}
