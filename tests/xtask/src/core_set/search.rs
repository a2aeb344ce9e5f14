//! The two searches for paths to uncovered classes: a greedy walk on the model for classes that are
//! near, and a search in a scenario's graph for the rest.
//!
//! The *cost* of a path is its length times the number of brokers. The *value* of an uncovered
//! class is the cost of the cheapest trace that covers it, and a path's value is the sum over its
//! classes.
//!
//! In a graph, state 0 is the initial state, an edge's `mark` is the number of its class, and
//! `OUTSIDE` is the target of an edge that leaves the bounds.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow::{Break, Continue};

use klog_search::bfs::Bfs;
use klog_search::system::System;
use klog_search::system::state::State;
use klog_trace::Action;

use crate::graph::{Edge, Graph, OUTSIDE};
use klog_conform::class::Class;

/// A greedy walk stops at this length, so that its trace stays readable.
const MAX_LENGTH: usize = 100;

pub type ClassifiedStep = (Action, Class);

/// How a greedy walk looks for the next uncovered class.
#[derive(Clone, Copy)]
pub(crate) struct WalkOptions {
    /// Whether to avoid an action in a state. Such a step is taken only on a path that was found in
    /// a scenario's graph.
    pub avoids: fn(&State<'_>, Action) -> bool,
    /// How many edges to explore. More take longer, and give fewer paths.
    pub max_explored: usize,
}

/// Takes the steps of `prefix`, then repeatedly moves to the nearest step of an uncovered class.
/// Removes the classes that it covers from `uncovered`.
pub(crate) fn greedy_walk<T>(
    system: &System,
    prefix: &[Action],
    options: WalkOptions,
    uncovered: &mut BTreeMap<Class, T>,
) -> Vec<ClassifiedStep> {
    let mut path = Vec::new();
    let mut row = system.initial().row();
    let mut next = prefix.to_vec();
    let mut took_avoided_step = false;
    loop {
        for action in next {
            let before = system.state(&row);
            let outcome = system.step(&before, action);
            let class = Class::of_step(&before, action, &outcome);
            let is_new = uncovered.remove(&class).is_some();
            path.push((action, class));
            row = outcome.row.row();

            // Once the path has taken a step that should be avoided, end the path as soon as it
            // covers a new class. The remaining classes get paths of their own.
            if (options.avoids)(&before, action) {
                took_avoided_step = true;
            }
            if is_new && took_avoided_step {
                return path;
            }
        }

        if path.len() >= MAX_LENGTH {
            return path;
        }
        next = nearest_uncovered(system, &row, options, uncovered);
        if next.is_empty() {
            return path;
        }
    }
}

/// A shortest path that ends with a step of an uncovered class; empty if none is near.
fn nearest_uncovered<T>(
    system: &System,
    from: &[u32],
    options: WalkOptions,
    uncovered: &BTreeMap<Class, T>,
) -> Vec<Action> {
    let mut explored = 0;
    let mut actions = Vec::new();
    let start = (system.space().fingerprint(from), from.to_vec());
    let path = Bfs::default().explore(start, |row, visit| {
        if explored >= options.max_explored {
            return Break(Vec::new());
        }
        let before = system.state(&row);
        actions.clear();
        system.enabled(&before, &mut actions);
        actions.retain(|action| !(options.avoids)(&before, *action));

        for &action in &actions {
            explored += 1;
            let outcome = system.step(&before, action);
            if uncovered.contains_key(&Class::of_step(&before, action, &outcome)) {
                return Break(visit.path_with(action));
            }
            let row = outcome.row.row();
            if let Some(number) = visit.discover(action, system.space().fingerprint(&row)) {
                visit.enqueue(number, row);
            }
        }
        Continue(())
    });
    path.unwrap_or_default()
}

/// The cost of a trace's header and initial state, as a number of steps.
const TRACE_OVERHEAD: u64 = 3;

/// How many steps ahead to search for an extension of a path.
const LOOKAHEAD: u64 = 12;

/// Finds paths that cover many classes in few steps, in a graph whose edges are marked with class
/// numbers.
pub struct PathFinder {
    graph: Graph<u32>,
    step_cost: u64,
    /// How each state was reached, indexed by state. The vector is reused across searches.
    visits: Vec<Visit>,
    searches: u32,
}

/// How a state was reached.
#[derive(Clone, Copy, Default)]
struct Visit {
    /// The search for which this entry is valid.
    search: u32,
    steps: u32,
    /// The index of the incoming edge.
    via: usize,
    /// The replay work (steps times brokers) that it would take to cover the path's new classes
    /// with one trace each.
    value: u64,
}

impl PathFinder {
    pub fn new(graph: Graph<u32>, step_cost: u64) -> Self {
        Self { visits: vec![Visit::default(); graph.states()], graph, step_cost, searches: 0 }
    }

    /// Lowers `costs[class]` for each class that this graph can cover more cheaply. The cost of a
    /// trace is its replay work: steps times brokers.
    pub fn lower_costs(&self, costs: &mut [u64]) {
        let mut steps = vec![u64::MAX; self.graph.states()];
        // `steps[state]` is the length of a shortest path that ends with an edge from that state.
        steps[0] = 1;
        // States are numbered breadth first, so each depth is final when it is read.
        for state in 0..self.graph.states() {
            let here = steps[state];
            for edge in &self.graph.edges()[self.graph.span(state as u32)] {
                let cost = &mut costs[edge.mark as usize];
                *cost = (*cost).min(self.step_cost * (here + TRACE_OVERHEAD));
                if let Some(there) = steps.get_mut(edge.to as usize) {
                    *there = (*there).min(here + 1);
                }
            }
        }
    }

    /// Finds a path that covers new classes for little replay work (steps times brokers).
    ///
    /// `values[class]` is the work that a separate trace for that class would need. A path saves
    /// that work for each class that it covers. The savings must be at least `threshold` percent of
    /// the path's own work. The path is then extended while an extension saves at least as much
    /// work as it adds. Sets the values of the covered classes to 0.
    pub fn next_path(&mut self, values: &mut [u64], threshold: u64) -> Option<Vec<Edge<u32>>> {
        let mut path = Vec::new();
        let mut extension = self.best(0, u64::MAX, values, threshold);
        while let Some(edges) = extension {
            for edge_index in edges {
                let edge = self.graph.edges()[edge_index];
                values[edge.mark as usize] = 0;
                path.push(edge);
            }
            let end = path.last().map_or(OUTSIDE, |edge| edge.to);
            extension = if end == OUTSIDE { None } else { self.best(end, LOOKAHEAD, values, 100) };
        }
        (!path.is_empty()).then_some(path)
    }

    /// Searches breadth first from `from`, up to `max_depth` steps, for the path with the best
    /// ratio of value to cost. The value is the sum of `values` over the path's classes, and the
    /// cost is steps times brokers. Returns `None` if no ratio reaches `threshold` percent.
    fn best(
        &mut self,
        from: u32,
        max_depth: u64,
        values: &[u64],
        threshold: u64,
    ) -> Option<Vec<usize>> {
        self.searches += 1;
        let search = self.searches;
        // A path from the initial state begins a new trace.
        let overhead = if from == 0 { TRACE_OVERHEAD } else { 0 };
        let mut queue = VecDeque::from([from]);
        let mut best = None;
        let mut best_percent = threshold;
        self.visits[from as usize] = Visit { search, steps: 0, via: usize::MAX, value: 0 };

        while let Some(state) = queue.pop_front() {
            let here = self.visits[state as usize];
            let steps = here.steps + 1;
            if u64::from(steps) > max_depth {
                break;
            }
            for edge_index in self.graph.span(state) {
                let Edge { to, mark, .. } = self.graph.edges()[edge_index];
                // A class adds its value only once to a path. The best path so far is remembered by
                // its last edge, and the first one needs only to equal the threshold.
                let mut path_value = here.value;
                if values[mark as usize] > 0 && !self.path_covers(state, mark) {
                    path_value += values[mark as usize];
                    let percent =
                        path_value * 100 / (self.step_cost * (u64::from(steps) + overhead));
                    if percent > best_percent || (best.is_none() && percent == best_percent) {
                        best_percent = percent;
                        best = Some((state, edge_index));
                    }
                }

                // Of the shortest paths to a state, keep the most valuable. `OUTSIDE` has no entry,
                // and an entry of an earlier search means that this one has not been there yet.
                let Some(there) = self.visits.get_mut(to as usize) else { continue };
                if there.search != search {
                    queue.push_back(to);
                } else if there.steps != steps || there.value >= path_value {
                    continue;
                }
                *there = Visit { search, steps, via: edge_index, value: path_value };
            }
        }

        let (state, last_edge) = best?;
        let mut path = self.path_to(state);
        path.reverse();
        path.push(last_edge);
        Some(path)
    }

    /// The edges by which the current search reached a state, last edge first.
    fn path_to(&self, state: u32) -> Vec<usize> {
        let via =
            |state: u32| Some(self.visits[state as usize].via).filter(|via| *via != usize::MAX);
        std::iter::successors(via(state), |edge_index| via(self.graph.state_of(*edge_index)))
            .collect()
    }

    /// Whether the path by which the current search reached a state has an edge of this class.
    fn path_covers(&self, state: u32, mark: u32) -> bool {
        self.path_to(state)
            .into_iter()
            .any(|edge_index| self.graph.edges()[edge_index].mark == mark)
    }
}
