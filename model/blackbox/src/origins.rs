//! Finds the inputs that rebuild a state, for a replica that cannot copy or write out its own.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::program::{Given, Print, UNBORN};

/// How many states the search for a way from a live broker may visit.
const DETOUR: usize = 48;

/// How each state was reached.
#[derive(Default)]
pub struct Origins(FxHashMap<Print, Origin>);

struct Origin {
    digest: Option<Print>,
    /// The number of inputs on the shortest known way from the start.
    distance: usize,
    /// The steps that lead to the state. The first is on that way.
    steps: SmallVec<(Print, Given), 1>,
}

/// An input, with the states before and after it.
pub struct Step {
    pub before: Print,
    pub input: Given,
    pub after: Option<Print>,
}

impl Origins {
    /// The digest of a state, if it has one.
    pub fn digest(&self, state: Print) -> Option<Print> {
        self.0.get(&state)?.digest
    }

    pub fn note(&mut self, step: &Step, after: Print, digest: Option<Print>) {
        let distance = self.0.get(&step.before).map_or(0, |origin| origin.distance) + 1;
        let new = || Origin { digest, distance, steps: SmallVec::new() };
        let origin = self.0.entry(after).or_insert_with(new);

        let is_known = origin.steps.iter().any(|(before, _)| *before == step.before);
        if distance < origin.distance {
            origin.distance = distance;
            origin.steps.insert(0, (step.before, step.input.clone()));
        } else if !is_known && step.before != after {
            origin.steps.push((step.before, step.input.clone()));
        }
    }

    /// The steps that bring a live broker into a state: from where it is if that is near, and
    /// otherwise from the start.
    pub fn way(&self, live: Print, goal: Print) -> Vec<Step> {
        if goal == live || goal == UNBORN {
            return Vec::new();
        }
        self.way_between(live, goal).unwrap_or_else(|| {
            let mut way = Vec::new();
            let mut reached = goal;
            while reached != UNBORN {
                let (before, input) = self.0[&reached].steps[0].clone();
                way.push(Step { before, input, after: Some(reached) });
                reached = before;
                if reached == live {
                    break;
                }
            }
            way.reverse();
            way
        })
    }

    /// Searches backwards, breadth first.
    fn way_between(&self, live: Print, goal: Print) -> Option<Vec<Step>> {
        let mut onward: FxHashMap<Print, (&Given, Print)> = FxHashMap::default();
        let mut queue = VecDeque::from([goal]);
        while !onward.contains_key(&live) {
            let after =
                queue.pop_front().filter(|after| *after != UNBORN && onward.len() < DETOUR)?;
            for (before, input) in self.0[&after].steps.iter().rev().take(DETOUR) {
                if *before != goal && !onward.contains_key(before) {
                    onward.insert(*before, (input, after));
                    queue.push_back(*before);
                }
            }
        }

        let mut way = Vec::new();
        let mut before = live;
        while let Some(&(input, after)) = onward.get(&before) {
            way.push(Step { before, input: input.clone(), after: Some(after) });
            before = after;
        }
        Some(way)
    }
}
