//! The minimum number of steps that cover every edge of a graph, as a min-cost flow.
//!
//! Paths start at one node and end anywhere. Every edge must carry at least one path, and each step
//! costs 1. A node with more outgoing than incoming edges demands extra paths. They are supplied by
//! the start node, without limit, or by nodes with surplus incoming edges.
//!
//! The method is primal-dual: distances from the source give each node a potential, and a maximum
//! flow is sent along the arcs with zero reduced cost. Costs are small, so few phases are needed.

use std::collections::VecDeque;

/// The super-source. Node `n` of the graph has the index `n + 1`.
const SOURCE: usize = 0;

/// An arc of the residual network.
#[derive(Clone, Copy, Debug)]
struct Arc {
    to: usize,
    /// The index of the reverse arc among the arcs of `to`.
    reverse: usize,
    cost: i64,
    /// Residual capacity; `u64::MAX` is infinite.
    capacity: u64,
}

/// How many extra times each edge is taken in a minimum cover.
///
/// The nodes are `0..nodes`. Paths start at node 0, from which every edge must be reachable.
pub fn repeats(nodes: usize, edges: &[(u32, u32)]) -> Vec<u64> {
    Network::new(nodes, edges).solve()
}

struct Network {
    /// Adjacency lists, the source first.
    arcs: Vec<Vec<Arc>>,
    /// How many more paths each node needs.
    demand: Vec<u64>,
    potential: Vec<i64>,
    /// For each edge of the graph, the node and index of its arc.
    edge_arcs: Vec<(usize, usize)>,
}

impl Network {
    fn new(nodes: usize, edges: &[(u32, u32)]) -> Self {
        let mut network = Self {
            arcs: vec![Vec::new(); nodes + 1],
            demand: vec![0; nodes + 1],
            potential: vec![0; nodes + 1],
            edge_arcs: Vec::with_capacity(edges.len()),
        };

        let mut surpluses = vec![0_i64; nodes];
        for &(from, to) in edges {
            surpluses[to as usize] += 1;
            surpluses[from as usize] -= 1;
            let position = network.add_arc(from as usize + 1, to as usize + 1, 1, u64::MAX);
            network.edge_arcs.push(position);
        }

        // Each edge is taken once anyway, so the flow has only the repeats. Any number of paths can
        // start at node 0, which has the index 1. A path that arrives at a node with a surplus can
        // go on from there, and a node with more outgoing edges needs further paths to arrive.
        network.add_arc(SOURCE, 1, 0, u64::MAX);
        for (node, surplus) in surpluses.into_iter().enumerate().skip(1) {
            if surplus > 0 {
                network.add_arc(SOURCE, node + 1, 0, surplus.unsigned_abs());
            } else {
                network.demand[node + 1] = surplus.unsigned_abs();
            }
        }
        network
    }

    /// Adds an arc and its reverse. Returns the node and index of the arc.
    fn add_arc(&mut self, from: usize, to: usize, cost: i64, capacity: u64) -> (usize, usize) {
        let forward = self.arcs[from].len();
        // Both arcs of a self-loop are in the same list.
        let backward = if from == to { forward + 1 } else { self.arcs[to].len() };
        self.arcs[from].push(Arc { to, reverse: backward, cost, capacity });
        self.arcs[to].push(Arc { to: from, reverse: forward, cost: -cost, capacity: 0 });
        (from, forward)
    }

    fn solve(mut self) -> Vec<u64> {
        while self.demand.iter().any(|demand| *demand > 0) {
            self.raise_potentials();
            while let Some(levels) = self.levels() {
                self.blocking_flow(&levels);
            }
        }

        // The flow along an arc is the capacity that its reverse has gained.
        let flow = |&(node, index): &(usize, usize)| {
            let Arc { to, reverse, .. } = self.arcs[node][index];
            self.arcs[to][reverse].capacity
        };
        self.edge_arcs.iter().map(flow).collect()
    }

    fn reduced_cost(&self, from: usize, arc: &Arc) -> usize {
        let cost = arc.cost + self.potential[from] - self.potential[arc.to];
        usize::try_from(cost).expect("reduced costs of residual arcs are non-negative")
    }

    /// Adds to each potential the node's distance from the source under reduced costs. The
    /// distances are small, so Dijkstra's algorithm uses a bucket queue.
    fn raise_potentials(&mut self) {
        let mut distance = vec![usize::MAX; self.arcs.len()];
        distance[SOURCE] = 0;
        let mut buckets = vec![vec![SOURCE]];
        let mut current = 0;
        while current < buckets.len() {
            while let Some(node) = buckets[current].pop() {
                if distance[node] != current {
                    continue;
                }
                for arc in self.arcs[node].iter().filter(|arc| arc.capacity > 0) {
                    let candidate = current + self.reduced_cost(node, arc);
                    if candidate < distance[arc.to] {
                        distance[arc.to] = candidate;
                        buckets.resize_with(buckets.len().max(candidate + 1), Vec::new);
                        buckets[candidate].push(arc.to);
                    }
                }
            }
            current += 1;
        }

        for (potential, distance) in self.potential.iter_mut().zip(distance) {
            // An unreachable node keeps its potential, which is never used because the node has no
            // edges.
            *potential += i64::try_from(distance).unwrap_or(0);
        }
    }

    /// Returns each node's depth from the source, using only arcs with zero reduced cost. Returns
    /// `None` if those arcs reach no node with demand.
    fn levels(&self) -> Option<Vec<u32>> {
        let mut levels = vec![u32::MAX; self.arcs.len()];
        levels[SOURCE] = 0;
        let mut queue = VecDeque::from([SOURCE]);
        let mut found = false;
        while let Some(node) = queue.pop_front() {
            if self.demand[node] > 0 {
                found = true;
            }
            for arc in &self.arcs[node] {
                if arc.capacity > 0
                    && levels[arc.to] == u32::MAX
                    && self.reduced_cost(node, arc) == 0
                {
                    levels[arc.to] = levels[node] + 1;
                    queue.push_back(arc.to);
                }
            }
        }
        found.then_some(levels)
    }

    /// Augments along the level graph until no path is left.
    fn blocking_flow(&mut self, levels: &[u32]) {
        // For each node, the index of its first arc that is not known to be a dead end.
        let mut next = vec![0; self.arcs.len()];
        // The nodes from the source up to, but without, the current one.
        let mut path: Vec<usize> = Vec::new();
        let mut node = SOURCE;
        loop {
            if self.demand[node] > 0 {
                self.augment(&path, &next, node);
                node = SOURCE;
                path.clear();
                continue;
            }

            let is_admissible = |arc: &Arc| {
                arc.capacity > 0
                    && levels[arc.to] == levels[node] + 1
                    && self.reduced_cost(node, arc) == 0
            };
            let first_untried = next[node];
            if let Some(skipped) = self.arcs[node][first_untried..].iter().position(is_admissible) {
                next[node] = first_untried + skipped;
                path.push(node);
                node = self.arcs[node][first_untried + skipped].to;
            } else {
                // This node is a dead end. Go back, and skip the arc that led here.
                next[node] = self.arcs[node].len();
                let Some(before) = path.pop() else { return };
                next[before] += 1;
                node = before;
            }
        }
    }

    /// Sends as much as capacity and demand allow along the `next` arc of each node of `path`.
    fn augment(&mut self, path: &[usize], next: &[usize], last: usize) {
        let capacities = path.iter().map(|node| self.arcs[*node][next[*node]].capacity);
        let amount = capacities.min().unwrap_or(0).min(self.demand[last]);
        self.demand[last] -= amount;
        for &node in path {
            let arc = &mut self.arcs[node][next[node]];
            let Arc { to, reverse, .. } = *arc;
            if arc.capacity != u64::MAX {
                arc.capacity -= amount;
            }
            let reverse = &mut self.arcs[to][reverse].capacity;
            *reverse = reverse.saturating_add(amount);
        }
    }
}
