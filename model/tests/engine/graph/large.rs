//! Graphs that span many blocks and rounds, very deep graphs, and graphs with many action kinds.

use std::collections::VecDeque;

use levelwise::graph::{Answer, Edge, Fairness, Graph};
use levelwise::{Options, RelabeledActions, explore_graph};

use super::oracle::{Action, ExplicitSpace, RED, Rng, State, Target};
use crate::planted::silence_planted_panics;

/// Builds a random space with two or three actions per state. Most states are *red*: they satisfy
/// the goal `RED`.
fn random(len: usize) -> ExplicitSpace {
    let mut rng = Rng(5);
    let action = |rng: &mut Rng| Action {
        kind: rng.below(3),
        to: Target::State(rng.below(len)),
        is_bad: false,
        refused: false,
    };
    let state = |_| {
        let red = !rng.one_in(4);
        let actions = (0..2 + rng.below(2)).map(|_| action(&mut rng)).collect();
        State { hits: u64::from(red) << RED, actions }
    };
    let states = (0..len).map(state).collect();
    ExplicitSpace { seed: 5, initial: vec![1, 0], states, kinds: 3, panics: None }
}

fn targets(space: &ExplicitSpace, state: usize) -> impl Iterator<Item = usize> {
    let to = |action: &Action| match action.to {
        Target::State(to) => Some(to),
        Target::Same | Target::Outside => None,
    };
    space.states[state].actions.iter().filter_map(to)
}

/// Returns the breadth-first number of each state, and the states in that order.
fn numbers(space: &ExplicitSpace) -> (Vec<Option<u32>>, Vec<usize>) {
    let mut numbers = vec![None; space.states.len()];
    let mut order = Vec::new();
    let mut queue = VecDeque::new();
    let mut add = |queue: &mut VecDeque<usize>, order: &mut Vec<usize>, state: usize| {
        if numbers[state].is_none() {
            numbers[state] = Some(order.len() as u32);
            order.push(state);
            queue.push_back(state);
        }
    };
    space.initial.iter().for_each(|state| add(&mut queue, &mut order, *state));
    while let Some(state) = queue.pop_front() {
        targets(space, state).for_each(|to| add(&mut queue, &mut order, to));
    }
    (numbers, order)
}

fn explore(space: &ExplicitSpace, threads: usize) -> Graph {
    let (outcome, graph) = explore_graph(space, &Options { threads, ..Options::default() });
    assert!(outcome.exhausted());
    graph
}

#[test]
fn numbering_is_breadth_first_for_any_number_of_threads() {
    let space = random(60_000);
    let (numbers, order) = numbers(&space);
    for threads in [1, 2, 4] {
        let graph = explore(&space, threads);
        assert_eq!(graph.len(), order.len());
        for (n, state) in (0..).zip(&order) {
            let to = graph.edges(n).map(|edge: Edge| edge.target);
            assert!(to.eq(targets(&space, *state).map(|to| numbers[to])));
        }
        let mut rows = Vec::new();
        graph.for_each_state(&space, |_, row| rows.push(row[0] as usize)).expect("all rows");
        assert_eq!(rows, order);
        let last = graph.len() as u32 - 1;
        let path = graph.path_to(last).replay(&space).expect("a path");
        assert_eq!(path.last()[0] as usize, order[last as usize]);
    }
}

/// The graph has the edges of exactly the states before the one that panics, although other threads
/// may have expanded later ones. A thread takes a *block* of consecutive states at a time.
#[test]
fn states_after_a_panic_stay_out_of_the_graph() {
    silence_planted_panics();
    let whole = random(60_000);
    let (_, order) = numbers(&whole);
    let whole_graph = explore(&whole, 1);
    // Plant a panic in the first, the middle and the last block of a large level.
    let level = whole_graph.levels().max_by_key(ExactSizeIterator::len).expect("levels");
    for number in [level.start, level.start + level.len() as u32 / 2, level.end - 1] {
        let mut space = whole.clone();
        // The state panics after its first action.
        space.panics = Some((order[number as usize], 1));
        for threads in [1, 2, 4] {
            let options = Options { threads, ..Options::default() };
            let (outcome, graph) = explore_graph(&space, &options);
            assert_eq!(outcome.panic.and_then(|panic| panic.at), graph.position(number));
            assert_eq!((graph.expanded(), graph.is_complete()), (number as usize, false));
            assert!((0..number).all(|n| graph.edges(n).eq(whole_graph.edges(n))));
            assert!(graph.len() as u64 <= outcome.unique);
        }
    }
}

/// Returns whether the non-red states contain a cycle. It decides this by repeatedly removing the
/// states that have no successor.
fn has_cycle(space: &ExplicitSpace, order: &[usize]) -> bool {
    let mut remains = vec![false; space.states.len()];
    for &state in order {
        remains[state] = space.states[state].hits & 1 << RED == 0;
    }
    loop {
        let has_no_successor =
            |n: &&usize| remains[**n] && !targets(space, **n).any(|to| remains[to]);
        let gone: Vec<usize> = order.iter().filter(has_no_successor).copied().collect();
        if gone.is_empty() {
            return remains.contains(&true);
        }
        for n in gone {
            remains[n] = false;
        }
    }
}

#[test]
fn cycles_are_found_where_peeling_leaves_some() {
    let mut with_cycle = 0;
    let mut without_cycle = 0;
    for len in [200, 1_000, 3_000, 10_000, 30_000] {
        for part in 0..4 {
            let mut space = random(len);
            // A higher `part` makes more states red, so a cycle without a red state is less likely.
            let mut rng = Rng(part);
            for state in &mut space.states {
                state.hits = u64::from(!rng.one_in(3 + part as usize)) << RED;
            }
            let graph = explore(&space, 1);
            let cycle = has_cycle(&space, &numbers(&space).1);
            let answer = graph.always_eventually(RED, &Fairness::none());
            assert_eq!(answer.violation().is_some(), cycle);
            assert_eq!(answer.holds(), !cycle);
            if cycle {
                with_cycle += 1;
            } else {
                without_cycle += 1;
            }
        }
    }
    assert!(with_cycle > 2 && without_cycle > 2, "{with_cycle} with, {without_cycle} without");
}

/// The kinds of action in a [`chain`]. Their names are "kind 0" and "kind 1".
const BACK: usize = 0;
const FORWARD: usize = 1;

/// A chain in which every state has an edge back to the start, and all but the last an edge
/// forward. Only the last state satisfies `RED`.
fn chain(len: usize) -> ExplicitSpace {
    let action = |kind, to| Action { kind, to: Target::State(to), is_bad: false, refused: false };
    let state = |n| {
        let on = (n + 1 < len).then(|| action(FORWARD, n + 1));
        let actions = std::iter::once(action(BACK, 0)).chain(on).collect();
        State { hits: u64::from(n + 1 == len) << RED, actions }
    };
    ExplicitSpace {
        seed: 0,
        initial: vec![0],
        states: (0..len).map(state).collect(),
        kinds: 2,
        panics: None,
    }
}

#[test]
fn a_graph_as_deep_as_it_has_states_needs_no_deep_stack() {
    let len = 200_000;
    let graph = explore(&chain(len), 1);
    assert_eq!(graph.path_to(len as u32 - 1).steps.len(), len - 1);
    assert_eq!(graph.can_reach(RED, None), Answer::Holds);

    // Without fairness, the counterexample loops in the first state. With fairness to the forward
    // edges, its cycle must include one of them.
    let answer = graph.eventually(RED, &Fairness::none());
    assert_eq!(answer.violation().expect("a violation").walk.states().collect::<Vec<_>>(), [0, 0]);
    let kinds = graph.kinds_named(&["kind 1"]);
    let answer = graph.eventually(RED, &Fairness::of(kinds));
    assert_eq!(answer.violation().expect("a violation").walk.steps.len(), 2);

    // Without the back edges, every run ends in the last state.
    let mut space = chain(len);
    for state in &mut space.states {
        state.actions.retain(|action| action.kind == FORWARD);
    }
    let graph = explore(&space, 1);
    assert_eq!(graph.eventually_always(RED, &Fairness::none()), Answer::Holds);
    assert_eq!(graph.deadlocks().collect::<Vec<_>>(), [len as u32 - 1]);
}

/// A ring of states, each of which also has an exit edge to one terminal state. From state n, the
/// edge along the ring has kind n, and the exit has kind 500 + n.
fn ring(len: usize) -> ExplicitSpace {
    let action = |kind, to| Action { kind, to: Target::State(to), is_bad: false, refused: false };
    let state =
        |n| State { hits: 0, actions: vec![action(n, (n + 1) % len), action(500 + n, len)] };
    let side = State { hits: 1 << RED, actions: Vec::new() };
    let states = (0..len).map(state).chain([side]).collect();
    ExplicitSpace { seed: 0, initial: vec![0], states, kinds: 1000, panics: None }
}

#[test]
fn a_run_can_be_fair_to_127_kinds_that_occur() {
    let graph = explore(&ring(127), 1);
    // Fairness is limited to 127 kinds of action, but only kinds that occur in the graph count. Of
    // the 500 kinds given here, only the 127 along the ring occur.
    let answer = graph.eventually(RED, &Fairness::of((0..500).collect()));
    let lasso = answer.violation().expect("it goes round for ever");
    assert_eq!((lasso.stem, lasso.cycle().len()), (0, 127));
}

#[test]
fn relabeling_changes_only_the_kinds() {
    for seed in 0..50 {
        let space = ExplicitSpace::random(seed, 30);
        let new_kind = |&(state, n): &(usize, usize)| (state + n) % 7;
        let names = (0..7).map(|n| format!("own {n}")).collect();
        let relabeled = RelabeledActions::new(&space, names, new_kind);
        let (outcome, graph) = explore_graph(&relabeled, &Options::default());

        // Each edge equals that of the original space but for its kind, and is counted under the
        // new kind.
        let plain = explore(&space, 1);
        let mut counts = vec![0; 7];
        let rows = plain.for_each_state(&space, |state, row| {
            for (mine, theirs) in graph.edges(state).zip(plain.edges(state)) {
                let kind = new_kind(&(row[0] as usize, theirs.ordinal.into()));
                assert_eq!(mine, Edge { kind, ..theirs });
                counts[kind] += 1;
            }
            assert_eq!(graph.edges(state).count(), plain.edges(state).count());
            assert_eq!(graph.marks(state), plain.marks(state));
        });
        rows.expect("all rows");
        assert_eq!(outcome.counts.kinds, counts);
    }
}
