//! The graph of a scenario: every state by its number, and every step with its action.
//!
//! States are numbered as they are found breadth first, the initial one is 0. The numbers are the
//! same for any number of threads.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use klog_model::bfs::Bfs;
use klog_model::row::Whole;
use klog_model::system::{Outcome, System};
use klog_trace::Action;

/// In the place of a state: outside of the bounds.
pub const OUTSIDE: u32 = u32::MAX;

/// A step of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edge<M> {
    /// What is done.
    pub action: Action,
    /// The state it leads to, or [`OUTSIDE`].
    pub to: u32,
    /// What is kept of what was noted of it.
    pub mark: M,
}

/// Every state within a system's bounds, and every step that is possible there.
#[derive(Clone, Debug)]
pub struct Graph<M> {
    edges: Vec<Edge<M>>,
    /// Where the steps of each state end.
    ends: Vec<usize>,
}

/// A step as a thread took it.
struct Successor<N> {
    action: Action,
    fingerprint: u64,
    note: N,
    /// The state, if it is within the bounds and may be new.
    row: Option<Vec<u32>>,
}

impl<M> Graph<M> {
    /// Looks at every state on this many threads, and notes something of every step. Of the notes,
    /// which come in the order of the steps, something is kept.
    pub fn explore<N: Send>(
        system: &System,
        threads: usize,
        note: impl Fn(&Whole<'_>, Action, &Outcome<'_>) -> N + Sync,
        mut keep: impl FnMut(N) -> M,
    ) -> Self {
        let row = system.initial().row();
        let start = (system.space().fingerprint(&row), row);
        let (mut edges, mut ends) = (Vec::new(), Vec::new());
        let expand = |found: &_, rows: Vec<_>| expand(&system.beside(), found, &rows, &note);
        Bfs::default().explore_on_threads(start, threads, expand, |successors, at| {
            for Successor { action, fingerprint, note, row } in successors {
                if let Some(row) = row
                    && let Some(number) = at.discover((), fingerprint)
                {
                    at.enqueue(number, row);
                }
                let to = at.found().number_of(&fingerprint).map_or(OUTSIDE, |to| to as u32);
                edges.push(Edge { action, to, mark: keep(note) });
            }
            ends.push(edges.len());
            ControlFlow::<()>::Continue(())
        });
        Self { edges, ends }
    }

    /// How many states there are.
    pub fn states(&self) -> usize {
        self.ends.len()
    }

    /// Every step of every state, by state.
    pub fn edges(&self) -> &[Edge<M>] {
        &self.edges
    }

    /// Where the steps of a state stand among all.
    pub fn span(&self, state: u32) -> std::ops::Range<usize> {
        let state = state as usize;
        let start = state.checked_sub(1).map_or(0, |before| self.ends[before]);
        start..self.ends[state]
    }
    /// The state of a step.
    pub fn state_of(&self, edge: usize) -> u32 {
        self.ends.partition_point(|end| *end <= edge) as u32
    }
}

/// Takes every step from these states.
fn expand<N>(
    system: &System,
    found: &Bfs<u64, ()>,
    rows: &[Vec<u32>],
    note: impl Fn(&Whole<'_>, Action, &Outcome<'_>) -> N,
) -> Vec<Vec<Successor<N>>> {
    let (mut actions, mut here) = (Vec::new(), BTreeSet::new());
    let successors = |row: &Vec<u32>| {
        let before = system.state(row);
        actions.clear();
        system.enabled(&before, &mut actions);
        let take = |&action: &Action| {
            let outcome = system.step(&before, action);
            let row = outcome.row.row();
            let fingerprint = system.space().fingerprint(&row);
            let is_new = found.number_of(&fingerprint).is_none()
                && system.admits(&row)
                && here.insert(fingerprint);
            let note = note(&before, action, &outcome);
            Successor { action, fingerprint, note, row: is_new.then_some(row) }
        };
        actions.iter().map(take).collect()
    };
    rows.iter().map(successors).collect()
}
