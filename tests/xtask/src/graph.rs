//! The state graph of a scenario, with numbered states and labeled edges.
//!
//! States are numbered in breadth-first order from the initial state, 0. The numbering does not
//! depend on the number of threads.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use klog_search::bfs::Bfs;
use klog_search::system::state::State;
use klog_search::system::{Outcome, System};
use klog_trace::Action;

/// The target of an edge that leaves the bounds.
pub const OUTSIDE: u32 = u32::MAX;

/// A transition of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edge<M> {
    /// The action, enabled in the source state.
    pub action: Action,
    /// The state it leads to, or [`OUTSIDE`].
    pub to: u32,
    /// The caller's data; see [`Graph::explore`].
    pub mark: M,
}

/// Every state within a system's bounds, with every enabled step.
#[derive(Clone, Debug)]
pub struct Graph<M> {
    edges: Vec<Edge<M>>,
    /// For each state, the end of its range in `edges`.
    ends: Vec<usize>,
}

/// An edge as a worker computes it, before its target has a number.
struct Successor<L> {
    action: Action,
    fingerprint: u64,
    label: L,
    /// The state, if it is within the bounds and may be new.
    row: Option<Vec<u32>>,
}

impl<M> Graph<M> {
    /// Explores every state. `label` is called for each edge on the worker threads; `to_mark` then
    /// converts the labels one by one, in edge order, into what is stored.
    pub fn explore<L: Send>(
        system: &System,
        threads: usize,
        label: impl Fn(&State<'_>, Action, &Outcome<'_>) -> L + Sync,
        mut to_mark: impl FnMut(L) -> M,
    ) -> Self {
        let row = system.initial().row();
        let start = (system.space().fingerprint(&row), row);
        let mut edges = Vec::new();
        let mut ends = Vec::new();

        // The threads `expand` their shares of one level. The closure below then gets the
        // successors of each state in order, on one thread, which is why the numbering is always
        // the same. `discover` gives a state its number, or returns `None` if it has one already.
        let expand = |found: &_, rows: Vec<_>| expand(&system.for_thread(), found, &rows, &label);
        Bfs::default().explore_on_threads(start, threads, expand, |successors, visit| {
            for Successor { action, fingerprint, label, row } in successors {
                if let Some(row) = row
                    && let Some(number) = visit.discover((), fingerprint)
                {
                    visit.enqueue(number, row);
                }
                // A target beyond the bounds was never given a number.
                let to = visit.found().number_of(&fingerprint).map_or(OUTSIDE, |to| to as u32);
                edges.push(Edge { action, to, mark: to_mark(label) });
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

    /// Every edge, grouped by source state.
    pub fn edges(&self) -> &[Edge<M>] {
        &self.edges
    }

    /// The range of a state's outgoing edges in [`Self::edges`].
    pub fn span(&self, state: u32) -> std::ops::Range<usize> {
        let state = state as usize;
        let start = if state == 0 { 0 } else { self.ends[state - 1] };
        start..self.ends[state]
    }

    /// The source state of the edge with this index.
    pub fn state_of(&self, edge: usize) -> u32 {
        self.ends.partition_point(|end| *end <= edge) as u32
    }
}

/// Computes the successors of each of these states.
fn expand<L>(
    system: &System,
    found: &Bfs<u64, ()>,
    rows: &[Vec<u32>],
    label: impl Fn(&State<'_>, Action, &Outcome<'_>) -> L,
) -> Vec<Vec<Successor<L>>> {
    let mut actions = Vec::new();
    let mut queued = BTreeSet::new();
    let successors_of = |row: &Vec<u32>| {
        let before = system.state(row);
        actions.clear();
        system.enabled(&before, &mut actions);
        let successor_by = |&action: &Action| {
            let outcome = system.step(&before, action);
            let row = outcome.row.row();
            let fingerprint = system.space().fingerprint(&row);
            // Keep the state only if it may have to be queued: no earlier level has it, it is
            // within the bounds (`admits`), and this call has not returned it yet.
            let is_new = found.number_of(&fingerprint).is_none()
                && system.admits(&row)
                && queued.insert(fingerprint);
            let label = label(&before, action, &outcome);
            Successor { action, fingerprint, label, row: is_new.then_some(row) }
        };
        actions.iter().map(successor_by).collect()
    };
    rows.iter().map(successors_of).collect()
}
