//! The graph of a scenario: every state by its number, and every step with its action.
//!
//! States are numbered as they are found breadth first, the initial one is 0. The numbers are the
//! same for any number of threads.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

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

/// What a thread found on its part of a level.
struct Part<N> {
    /// The action of each step, the state it leads to by its fingerprint, and what is noted.
    edges: Vec<(Action, u64, N)>,
    /// How many steps each state has.
    counts: Vec<usize>,
    /// States that were not known before this level, in the order in which they were found.
    new: Vec<(u64, Vec<u32>)>,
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
        let mut known = BTreeMap::from([(system.space().fingerprint(&row), 0)]);
        let (mut edges, mut ends, mut level) = (Vec::new(), Vec::new(), vec![row]);
        while !level.is_empty() {
            let size = level.len().div_ceil(threads.max(1));
            let parts: Vec<Part<N>> = thread::scope(|scope| {
                let part = |rows| {
                    let (system, known, note) = (system.beside(), &known, &note);
                    scope.spawn(move || look_at(&system, known, rows, note))
                };
                let parts: Vec<_> = level.chunks(size).map(part).collect();
                parts.into_iter().map(|part| part.join().expect("a panic ends it all")).collect()
            });
            level = Vec::new();
            let mut found = Vec::new();
            for part in parts {
                for (state, row) in part.new {
                    let next = known.len() as u32;
                    known.entry(state).or_insert_with(|| {
                        level.push(row);
                        next
                    });
                }
                found.push((part.edges, part.counts));
            }
            for (steps, counts) in found {
                edges.extend(steps.into_iter().map(|(action, state, note)| {
                    let to = known.get(&state).copied().unwrap_or(OUTSIDE);
                    Edge { action, to, mark: keep(note) }
                }));
                for count in counts {
                    ends.push(ends.last().copied().unwrap_or(0) + count);
                }
            }
        }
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
fn look_at<N>(
    system: &System,
    known: &BTreeMap<u64, u32>,
    rows: &[Vec<u32>],
    note: impl Fn(&Whole<'_>, Action, &Outcome<'_>) -> N,
) -> Part<N> {
    let mut part = Part { edges: Vec::new(), counts: Vec::new(), new: Vec::new() };
    let (mut actions, mut here) = (Vec::new(), BTreeSet::new());
    for row in rows {
        let before = system.state(row);
        actions.clear();
        system.enabled(&before, &mut actions);
        for &action in &actions {
            let outcome = system.step(&before, action);
            let row = outcome.row.row();
            let state = system.space().fingerprint(&row);
            part.edges.push((action, state, note(&before, action, &outcome)));
            if !known.contains_key(&state) && system.admits(&row) && here.insert(state) {
                part.new.push((state, row));
            }
        }
        part.counts.push(actions.len());
    }
    part
}
