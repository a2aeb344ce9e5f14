//! Covers every edge of a state graph with paths of minimum total length, and replays them.
//!
//! An edge is a pair of its source and its target node, and a path lists indices into the edges. A
//! min-cost flow says how often each edge must be taken, and an Euler circuit puts those steps in
//! order.

pub mod command;
mod flow;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use klog_conform::adapter::Storage;
use klog_conform::replay::{StaleCheck, replay_on};
use klog_search::system::System;
use klog_trace::Action;

use klog_conform::lockstep::Difference;
use klog_conform::script::{TraceBuilder, with_fingerprint};

/// Paths from the initial state that together take every edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cover {
    /// The paths, as edge indices.
    pub ways: Vec<Vec<u32>>,
    /// The minimum total length of any such set of paths.
    pub least: u64,
}

impl Cover {
    /// The total length of the paths.
    pub fn steps(&self) -> u64 {
        self.ways.iter().map(|path| path.len() as u64).sum()
    }
}

/// Covers every edge of a graph with the nodes `0..nodes`. Each path starts at node 0, from which
/// every edge must be reachable, and ends anywhere.
///
/// Paths longer than `longest`, which is at least 1, are split. Each piece needs a prefix that
/// leads to its split point, so the total then exceeds the minimum.
pub fn cover(nodes: usize, edges: &[(u32, u32)], longest: usize) -> Cover {
    // Each edge is taken once. `repeats` says how many more times, which is needed where several
    // paths must share an edge to reach those behind it.
    let mut times = flow::repeats(nodes, edges);
    for times in &mut times {
        *times += 1;
    }
    let paths = euler_paths(nodes, edges, &times);
    let least = times.iter().sum();
    let shortest = ShortestPaths::of(nodes, edges);
    let pieces = paths.iter().flat_map(|path| shortest.split(path, edges, longest));
    Cover { ways: pieces.collect(), least }
}

/// The index of a virtual edge back to node 0.
const RESTART: u32 = u32::MAX;

/// Returns paths from node 0 that take each edge `i` exactly `times[i]` times. `times` must be such
/// that the paths enter every node except node 0 at least as often as they leave it.
///
/// A path ends at a node with surplus incoming edges. A virtual edge from there to node 0 balances
/// the graph, so that it has an Euler circuit (Hierholzer 1873), which is split at these edges.
fn euler_paths(nodes: usize, edges: &[(u32, u32)], times: &[u64]) -> Vec<Vec<u32>> {
    let mut remaining = times.to_vec();
    // For each node, how many paths end there: its incoming steps less its outgoing ones.
    let mut restarts = vec![0_i64; nodes];
    let mut outgoing = vec![Vec::new(); nodes];
    for ((number, &(from, to)), times) in (0..).zip(edges).zip(times) {
        outgoing[from as usize].push(number);
        restarts[to as usize] += times.cast_signed();
        restarts[from as usize] -= times.cast_signed();
    }
    // Paths begin at node 0, so one that returns there can simply go on.
    restarts[0] = 0;

    // The stack holds the current walk, each node with the edge that led to it. When a node has no
    // edge left, that edge is final, so the circuit is built backwards.
    let mut stack = vec![(0, RESTART)];
    let mut circuit = Vec::new();
    // For each node, the position of its first outgoing edge that may not be used up.
    let mut next = vec![0; nodes];
    while let Some(&(node, via)) = stack.last() {
        let candidates = &outgoing[node as usize];
        let position = &mut next[node as usize];
        while candidates.get(*position).is_some_and(|edge| remaining[*edge as usize] == 0) {
            *position += 1;
        }

        if let Some(&edge) = candidates.get(*position) {
            remaining[edge as usize] -= 1;
            let (_, to) = edges[edge as usize];
            stack.push((to, edge));
        } else if restarts[node as usize] > 0 {
            restarts[node as usize] -= 1;
            stack.push((0, RESTART));
        } else {
            circuit.push(via);
            stack.pop();
        }
    }

    circuit.reverse();
    let paths = circuit.split(|edge| *edge == RESTART).filter(|path| !path.is_empty());
    paths.map(<[u32]>::to_vec).collect()
}

/// A shortest-path tree rooted at node 0.
struct ShortestPaths {
    /// The edge into each node; `None` for the root.
    last_edge: Vec<Option<u32>>,
    distance: Vec<usize>,
}

impl ShortestPaths {
    fn of(nodes: usize, edges: &[(u32, u32)]) -> Self {
        let mut out = vec![Vec::new(); nodes];
        for (number, &(from, to)) in (0..).zip(edges) {
            out[from as usize].push((number, to));
        }
        let mut last_edge = vec![None; nodes];
        let mut distance = vec![usize::MAX; nodes];
        distance[0] = 0;

        let mut queue = vec![0];
        let mut head = 0;
        while let Some(&node) = queue.get(head) {
            head += 1;
            for &(edge, to) in &out[node] {
                let to = to as usize;
                if distance[to] == usize::MAX {
                    last_edge[to] = Some(edge);
                    distance[to] = distance[node] + 1;
                    queue.push(to);
                }
            }
        }
        Self { last_edge, distance }
    }

    /// The edges of a shortest path from the root to this node.
    fn to(&self, node: u32, edges: &[(u32, u32)]) -> Vec<u32> {
        let before = |edge: &u32| {
            let (from, _) = edges[*edge as usize];
            self.last_edge[from as usize]
        };
        let mut path: Vec<u32> =
            std::iter::successors(self.last_edge[node as usize], before).collect();
        path.reverse();
        path
    }

    /// Splits a path into pieces of at most `longest` steps, each prefixed with a shortest path to
    /// its first node. Splits at nodes close to the root.
    fn split(&self, path: &[u32], edges: &[(u32, u32)], longest: usize) -> Vec<Vec<u32>> {
        let mut pieces = Vec::new();
        let mut remaining = path;
        while !remaining.is_empty() {
            let source_at = |position: usize| {
                let (from, _) = edges[remaining[position] as usize];
                from
            };
            let distance_at =
                |position: &usize| (self.distance[source_at(*position) as usize], *position);
            // Cut in the second half of the allowed length, where the next prefix is shortest.
            let end = match remaining.len() {
                few if few <= longest => few,
                _ => (longest.div_ceil(2)..=longest).min_by_key(distance_at).unwrap_or(longest),
            };
            let mut piece = self.to(source_at(0), edges);
            piece.extend(&remaining[..end]);
            pieces.push(piece);
            remaining = &remaining[end..];
        }
        pieces
    }
}

/// The result of [`replay_paths`].
#[derive(Debug, Default)]
pub struct CoverSummary {
    /// Steps executed on the implementation and compared.
    pub steps: u64,
    /// The number of distinct edges taken. An edge is a model state and an action.
    pub distinct: u64,
    /// Time spent in the implementation and the comparison, summed over all threads.
    pub took: Duration,
    /// The first path on which model and implementation differ.
    pub difference: Option<Difference>,
}

#[derive(Default)]
struct ChunkResult {
    steps: u64,
    taken: BTreeSet<(u64, Action)>,
    took: Duration,
    difference: Option<Difference>,
}

/// Replays each path as a trace. Each thread stops at its first difference.
pub fn replay_paths<D: Storage>(
    system: &System,
    scenario: &str,
    paths: &[Vec<Action>],
    threads: usize,
) -> CoverSummary {
    let size = paths.len().div_ceil(threads.max(1)).max(1);
    let chunks: Vec<ChunkResult> = thread::scope(|scope| {
        let spawn = |paths| {
            let system = system.for_thread();
            scope.spawn(move || replay_chunk::<D>(&system, scenario, paths))
        };
        let chunks: Vec<_> = paths.chunks(size).map(spawn).collect();
        chunks.into_iter().map(|chunk| chunk.join().expect("a worker panicked")).collect()
    });

    let mut summary = CoverSummary::default();
    let mut taken = BTreeSet::new();
    for chunk in chunks {
        summary.steps += chunk.steps;
        summary.took += chunk.took;
        summary.difference = summary.difference.or(chunk.difference);
        taken.extend(chunk.taken);
    }
    CoverSummary { distinct: taken.len() as u64, ..summary }
}

fn replay_chunk<D: Storage>(system: &System, scenario: &str, paths: &[Vec<Action>]) -> ChunkResult {
    let builder = TraceBuilder::new(system, scenario);
    let mut chunk = ChunkResult::default();
    for path in paths {
        let trace = builder.build(path.iter().copied(), |before, action, _| {
            chunk.taken.insert((system.space().fingerprint(&before.row()), action));
        });

        let began = Instant::now();
        let result = replay_on::<D>(&trace, StaleCheck::Once);
        chunk.took += began.elapsed();
        match result {
            Ok(result) => chunk.steps += result.steps as u64,
            Err(failure) => {
                chunk.difference = Some(Difference { trace: with_fingerprint(trace), failure });
                return chunk;
            }
        }
    }
    chunk
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, VecDeque};

    use super::{Cover, cover};

    /// Computes the minimum cover length by searching all pairs of a node and a set of covered
    /// edges. Starting a new path costs nothing.
    fn brute_force(edges: &[(u32, u32)]) -> u64 {
        let all = (1_u32 << edges.len()) - 1;
        let mut queue = VecDeque::from([(0, 0, 0)]);
        let mut visited = BTreeSet::new();
        while let Some((node, taken, steps)) = queue.pop_front() {
            if !visited.insert((node, taken)) {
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

    /// Checks that each path is connected, and that every edge is covered.
    fn check(edges: &[(u32, u32)], cover: &Cover) {
        let mut uncovered: BTreeSet<u32> = (0..).zip(edges).map(|(number, _)| number).collect();
        for path in &cover.ways {
            let mut node = 0;
            for edge in path {
                assert_eq!(edges[*edge as usize].0, node, "{edges:?}: {path:?}");
                node = edges[*edge as usize].1;
                uncovered.remove(edge);
            }
        }
        assert_eq!(uncovered, BTreeSet::new(), "{edges:?}");
    }

    fn reachable(edges: &[(u32, u32)]) -> Vec<(u32, u32)> {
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
    fn the_cover_is_minimal_on_every_graph_of_three_nodes_and_six_edges() {
        // Three nodes have nine possible edges, so a number of six digits in base 9 is a graph.
        // Only the sorted edge lists are taken, since the others repeat them.
        let pairs: Vec<(u32, u32)> = (0..9).map(|pair| (pair / 3, pair % 3)).collect();
        let mut graphs = 0;
        for number in 0..9_usize.pow(6) {
            let edge = |at: u32| pairs[number / 9_usize.pow(at) % 9];
            let edges: Vec<(u32, u32)> = (0..6).map(edge).collect();
            if !edges.is_sorted() || reachable(&edges).len() < edges.len() {
                continue;
            }
            let found = cover(3, &edges, usize::MAX);
            check(&edges, &found);
            assert_eq!(
                (found.least, found.steps()),
                (brute_force(&edges), found.least),
                "{edges:?}"
            );
            graphs += 1;
        }
        assert!(graphs > 1_000, "{graphs} graphs");
    }

    #[test]
    fn the_cover_is_minimal_on_larger_random_graphs() {
        let mut state = 1_u64;
        let mut below = |end: u64| {
            // A linear congruential generator (Knuth, MMIX).
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            ((state >> 33) % end) as u32
        };

        // Each graph has 7 nodes and up to 12 edges. `repeated` counts the covers that take an edge
        // twice, so that the test does not pass on easy graphs alone.
        let mut repeated = 0;
        for _ in 0..2_000 {
            let edges: Vec<(u32, u32)> = (0..12).map(|_| (below(7), below(7))).collect();
            let edges = reachable(&edges);
            let found = cover(7, &edges, usize::MAX);
            check(&edges, &found);
            assert_eq!(
                (found.least, found.steps()),
                (brute_force(&edges), found.least),
                "{edges:?}"
            );
            repeated += usize::from(found.least > edges.len() as u64);

            // Paths that are cut into pieces of four steps still cover every edge.
            let split = cover(7, &edges, 4);
            check(&edges, &split);
            assert_eq!(split.least, found.least);
        }
        assert!(repeated > 100, "only {repeated} take a step twice");
    }
}
