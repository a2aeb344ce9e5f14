//! Finds shortest paths: forwards through sets, level by level, and then back from one state.
//!
//! A *layer* is the set of the states at one distance from the start. In the end the explicit
//! system replays the states, which yields the actions and checks that both engines agree.

use klog_trace::Action;
use levelwise::system::System as _;

use super::DISAGREEMENT;
use super::parts::Parts;
use super::phases::{Collector, end_steps};
use super::views::{Ghosts, Judge};
use crate::diagram::{EMPTY, Explorer, Set, Value};
use crate::system::System;
use crate::{Goal, Limits};

type Sets<'a> = Explorer<Parts<'a>>;

/// Returns a shortest path to each of these reachable goals, as far as the limits allow. If
/// `doomed` is given, a run without further failures is followed only while it has one of those
/// ghost states.
pub fn paths(
    system: &System,
    mut open_goals: Vec<Goal>,
    doomed: Option<Ghosts>,
    limits: &Limits,
) -> Vec<(Goal, Vec<Action>)> {
    // Saturation does not tell how far a state is from the start, so take one step at a time.
    let mut sets = Explorer::stepwise(Parts::new(system, limits));
    // The doomed values of the history variables are those from which a record can be lost without
    // a further failure.
    sets.operations.doomed = doomed;
    let start = sets.operations.split(&system.initial());
    let mut reached = sets.forest.single(&start);

    // Layer n has the states whose shortest path takes n steps.
    let mut layers = vec![reached];
    let mut paths = Vec::new();
    let mut judge = Judge::default();
    let mut collector = Collector::default();
    loop {
        let frontier = layers[layers.len() - 1];
        for goal in judge.hits(&mut sets, frontier, &open_goals) {
            open_goals.retain(|other| *other != goal);
            // Going back fails only if a limit has stopped the search meanwhile.
            if let Some(states) = states_to(&mut sets, &layers, goal) {
                paths.push((goal, replay(system, &mut sets.operations, &states, goal)));
            }
        }
        if open_goals.is_empty() || sets.has_stopped {
            return paths;
        }

        // The caller has reached every goal, so the layers cannot run out before they do.
        assert!(frontier != EMPTY, "{DISAGREEMENT}: only saturation reaches {open_goals:?}");
        let next = successors(&mut sets, frontier);
        layers.push(sets.forest.minus(next, reached));
        reached = sets.forest.union(reached, next);

        // Free the diagram's nodes that none of these sets needs.
        collector
            .run_if_due(&mut sets, layers.iter_mut().chain(&mut judge.seen).chain([&mut reached]));
    }
}

/// Returns the states that one step leads to from a set.
pub fn successors(sets: &mut Sets<'_>, set: Set) -> Set {
    let mut next_edges = Vec::new();
    for (top, below) in sets.forest.edges(set).to_vec() {
        let edges = sets.successors((top, below));
        next_edges.extend(end_steps(sets, top, edges));
    }
    sets.forest.of_edges(next_edges)
}

/// Returns one state of each layer, each of which leads to the next. The last hits the goal.
fn states_to(sets: &mut Sets<'_>, layers: &[Set], goal: Goal) -> Option<Vec<Vec<Value>>> {
    let (last, earlier) = layers.split_last()?;
    let hits = |sets: &mut Sets<'_>, set| !Judge::default().hits(sets, set, &[goal]).is_empty();
    let mut states = vec![find(sets, *last, &[], hits)?];
    for layer in earlier.iter().rev() {
        let leads_there = |sets: &mut Sets<'_>, set| {
            let next = successors(sets, set);
            sets.forest.contains(next, &states[0])
        };
        let state = find(sets, *layer, &states[0], leads_there)?;
        states.insert(0, state);
    }
    Some(states)
}

/// Narrows a set down to one state, given a test of whether a subset has a suitable one. A step
/// changes few parts, so the values of the state `near` it are tried first.
fn find<'a>(
    sets: &mut Sets<'a>,
    mut set: Set,
    near: &[Value],
    has_one: impl Fn(&mut Sets<'a>, Set) -> bool,
) -> Option<Vec<Value>> {
    let mut state = Vec::new();
    for level in 0..sets.operations.order.len() {
        let mut edges = sets.forest.edges(set).to_vec();
        edges.sort_by_key(|(value, _)| near.get(level) != Some(value));
        let (value, child) = edges.into_iter().find(|&(value, child)| {
            let prefix = [&state[..], &[value]].concat();
            let subset = sets.forest.prefixed(&prefix, child);
            has_one(sets, subset)
        })?;
        state.push(value);
        set = child;
    }
    Some(state)
}

/// Finds the actions with which the system itself passes through these states.
fn replay(
    system: &System,
    parts: &mut Parts<'_>,
    states: &[Vec<Value>],
    goal: Goal,
) -> Vec<Action> {
    let mut state = system.initial();
    let mut path = Vec::new();
    for wanted in &states[1..] {
        let mut enabled = Vec::new();
        system.enabled(&state, &mut enabled);
        let after = |action| system.successor(&state, action);
        let action = enabled.into_iter().find(|action| parts.split(&after(*action)) == *wanted);
        let Some(action) = action else {
            panic!("{DISAGREEMENT}: only the symbolic one has a step after {path:?}");
        };
        path.push(action);
        state = after(action);
    }

    let bit = 1 << crate::number(system, goal);
    let is_hit = parts.partition.judge(&mut (), &state, bit) == bit;
    assert!(is_hit, "{DISAGREEMENT}: only a view of the symbolic one hits {goal:?}");
    path
}
