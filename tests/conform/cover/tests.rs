//! The least number of steps beside a search that tries everything.

use std::collections::{BTreeSet, VecDeque};

use super::{Cover, cover};

/// The least number of steps that take every edge, by looking at every set of edges that were taken
/// and every node to stand in. To begin anew costs nothing.
fn tried(edges: &[(u32, u32)]) -> u64 {
    let all = (1_u32 << edges.len()) - 1;
    let (mut queue, mut known) = (VecDeque::from([(0, 0, 0)]), BTreeSet::new());
    while let Some((node, taken, steps)) = queue.pop_front() {
        if !known.insert((node, taken)) {
            continue;
        }
        if taken == all {
            return steps;
        }
        queue.push_front((0, taken, steps));
        for (number, &(from, to)) in edges.iter().enumerate() {
            if from == node {
                queue.push_back((to, taken | 1 << number, steps + 1));
            }
        }
    }
    unreachable!("every edge can be reached")
}

/// Checks that each way leads on from step to step, and that every edge is taken.
fn check(edges: &[(u32, u32)], cover: &Cover) {
    let mut left: BTreeSet<u32> = (0..).zip(edges).map(|(number, _)| number).collect();
    for way in &cover.ways {
        let mut node = 0;
        for edge in way {
            assert_eq!(edges[*edge as usize].0, node, "{edges:?}: {way:?}");
            node = edges[*edge as usize].1;
            left.remove(edge);
        }
    }
    assert_eq!(left, BTreeSet::new(), "{edges:?}");
}

/// The edges that can be reached.
fn reached(edges: &[(u32, u32)]) -> Vec<(u32, u32)> {
    let mut nodes = BTreeSet::from([0]);
    loop {
        let more = edges.iter().filter(|(from, _)| nodes.contains(from)).map(|edge| edge.1);
        let more: Vec<u32> = more.filter(|to| !nodes.contains(to)).collect();
        if more.is_empty() {
            return edges.iter().copied().filter(|(from, _)| nodes.contains(from)).collect();
        }
        nodes.extend(more);
    }
}

#[test]
fn no_set_of_ways_has_fewer_steps_on_any_graph_of_three_nodes_and_six_edges() {
    let pairs: Vec<(u32, u32)> = (0..9).map(|pair| (pair / 3, pair % 3)).collect();
    let mut graphs = 0;
    for number in 0..9_usize.pow(6) {
        let edge = |at: u32| pairs[number / 9_usize.pow(at) % 9];
        let edges: Vec<(u32, u32)> = (0..6).map(edge).collect();
        if !edges.is_sorted() || reached(&edges).len() < edges.len() {
            continue;
        }
        let found = cover(3, &edges, usize::MAX);
        check(&edges, &found);
        assert_eq!((found.least, found.steps()), (tried(&edges), found.least), "{edges:?}");
        graphs += 1;
    }
    assert!(graphs > 1_000, "{graphs} graphs");
}

#[test]
fn nor_on_larger_ones() {
    let mut state = 1_u64;
    let mut below = |end: u64| {
        // The numbers of a linear generator (Knuth, MMIX).
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((state >> 33) % end) as u32
    };
    let mut repeated = 0;
    for _ in 0..2_000 {
        let edges: Vec<(u32, u32)> = (0..12).map(|_| (below(7), below(7))).collect();
        let edges = reached(&edges);
        let found = cover(7, &edges, usize::MAX);
        check(&edges, &found);
        assert_eq!((found.least, found.steps()), (tried(&edges), found.least), "{edges:?}");
        repeated += usize::from(found.least > edges.len() as u64);
        let parted = cover(7, &edges, 4);
        check(&edges, &parted);
        assert_eq!(parted.least, found.least);
    }
    assert!(repeated > 100, "only {repeated} take a step twice");
}
