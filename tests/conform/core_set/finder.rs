//! Looks for ways through one graph that show much in few steps.

use std::collections::VecDeque;

use crate::graph::{Edge, Graph, OUTSIDE};

/// What a trace costs beside its steps, in steps: it has a header and a start.
const BEGIN: u64 = 3;

/// How many steps a way looks ahead for more.
const AHEAD: u64 = 12;

/// Looks for ways in one graph, whose edges are marked with classes by number.
pub struct Finder {
    graph: Graph<u32>,
    /// What a step costs.
    price: u64,
    /// How each state was reached in the present search.
    met: Vec<Met>,
    searches: u32,
}

/// How a state was reached.
#[derive(Clone, Copy, Default)]
struct Met {
    /// In which search.
    search: u32,
    /// After how many steps.
    steps: u32,
    /// By which edge.
    by: usize,
    /// What the steps show is worth.
    worth: u64,
}

impl Finder {
    /// In this graph, a step of which costs so much.
    pub fn new(graph: Graph<u32>, price: u64) -> Self {
        Self { met: vec![Met::default(); graph.states()], graph, price, searches: 0 }
    }

    /// What it costs to show each class by a way of its own, if that is less than so far.
    pub fn lower(&self, costs: &mut [u64]) {
        let mut steps = vec![u64::MAX; self.graph.states()];
        steps[0] = 1;
        // States are numbered breadth first, so that those of each are known when it comes.
        for state in 0..self.graph.states() {
            let here = steps[state];
            for edge in &self.graph.edges()[self.graph.span(state as u32)] {
                let cost = &mut costs[edge.mark as usize];
                *cost = (*cost).min(self.price * (here + BEGIN));
                if let Some(there) = steps.get_mut(edge.to as usize) {
                    *there = (*there).min(here + 1);
                }
            }
        }
    }

    /// A way whose steps are worth at least so many hundredths of what they cost. It goes on as
    /// long as that is cheaper than to show the same by others. What it shows is worth nothing any
    /// more.
    pub fn way(&mut self, worth: &mut [u64], least: u64) -> Option<Vec<Edge<u32>>> {
        let mut way = Vec::new();
        let mut more = self.best(0, u64::MAX, worth, least);
        while let Some(edges) = more {
            for at in edges {
                let edge = self.graph.edges()[at];
                worth[edge.mark as usize] = 0;
                way.push(edge);
            }
            let end = way.last().map_or(OUTSIDE, |edge| edge.to);
            more = if end == OUTSIDE { None } else { self.best(end, AHEAD, worth, 100) };
        }
        (!way.is_empty()).then_some(way)
    }

    /// The steps from a state that are worth most for what they cost, of the shortest ways to each
    /// state that is no further away than `ahead`.
    fn best(&mut self, from: u32, ahead: u64, worth: &[u64], least: u64) -> Option<Vec<usize>> {
        self.searches += 1;
        let search = self.searches;
        let begin = if from == 0 { BEGIN } else { 0 };
        let (mut queue, mut best) = (VecDeque::from([from]), None);
        let mut most = least;
        self.met[from as usize] = Met { search, steps: 0, by: usize::MAX, worth: 0 };
        while let Some(state) = queue.pop_front() {
            let here = self.met[state as usize];
            let steps = here.steps + 1;
            if u64::from(steps) > ahead {
                break;
            }
            for at in self.graph.span(state) {
                let Edge { to, mark, .. } = self.graph.edges()[at];
                let mut sum = here.worth;
                if worth[mark as usize] > 0 && !self.has_shown(state, mark) {
                    sum += worth[mark as usize];
                    let hundredths = sum * 100 / (self.price * (u64::from(steps) + begin));
                    if hundredths > most || best.is_none() && hundredths == most {
                        (most, best) = (hundredths, Some((state, at)));
                    }
                }
                let Some(there) = self.met.get_mut(to as usize) else { continue };
                if there.search != search {
                    queue.push_back(to);
                } else if there.steps != steps || there.worth >= sum {
                    continue;
                }
                *there = Met { search, steps, by: at, worth: sum };
            }
        }
        best.map(|(state, last)| self.way_to(state).into_iter().rev().chain([last]).collect())
    }

    /// The steps of the present search to a state, the last one first.
    fn way_to(&self, state: u32) -> Vec<usize> {
        let by = |state: u32| Some(self.met[state as usize].by).filter(|by| *by != usize::MAX);
        std::iter::successors(by(state), |at| by(self.graph.state_of(*at))).collect()
    }

    fn has_shown(&self, state: u32, mark: u32) -> bool {
        self.way_to(state).into_iter().any(|at| self.graph.edges()[at].mark == mark)
    }
}
