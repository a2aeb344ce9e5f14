//! The least number of steps that take every edge of a graph, as a flow of least cost.
//!
//! Walks begin in one node and end anywhere. Every edge must carry at least one of them, and each
//! step costs 1. A walk may end where more edges come in than go out; where more go out, further
//! walks must come by. Which way they come is what is looked for: from the start, of which there is
//! any number, or from where others would have ended.
//!
//! The method is primal-dual: the distances from all that is left over give each node a potential,
//! and as much as can flow is sent on the edges that are tight under it. Costs are small, so that
//! few phases do.

use std::collections::VecDeque;

/// A node that everything to spare comes from.
const SOURCE: usize = 0;

/// An edge in one of its two directions.
#[derive(Clone, Copy, Debug)]
struct Arc {
    to: usize,
    /// Its place among the arcs of the other end.
    back: usize,
    cost: i64,
    /// How much more it can carry.
    room: u64,
}

/// How often each edge is taken more than once, for the least number of steps in all.
///
/// The nodes are 0 to `nodes`, exclusive, and walks begin in node 0, from which every edge can be
/// reached.
pub fn repeats(nodes: usize, edges: &[(u32, u32)]) -> Vec<u64> {
    Network::new(nodes, edges).solve()
}

struct Network {
    /// Of each node, the source first.
    arcs: Vec<Vec<Arc>>,
    /// How many more walks must come to each node.
    wanted: Vec<u64>,
    potential: Vec<i64>,
    /// The arc of each edge: its node and its place there.
    places: Vec<(usize, usize)>,
}

impl Network {
    fn new(nodes: usize, edges: &[(u32, u32)]) -> Self {
        let mut network = Self {
            arcs: vec![Vec::new(); nodes + 1],
            wanted: vec![0; nodes + 1],
            potential: vec![0; nodes + 1],
            places: Vec::with_capacity(edges.len()),
        };
        let mut more_in = vec![0_i64; nodes];
        for &(from, to) in edges {
            more_in[to as usize] += 1;
            more_in[from as usize] -= 1;
            let place = network.join(from as usize + 1, to as usize + 1, 1, u64::MAX);
            network.places.push(place);
        }
        network.join(SOURCE, 1, 0, u64::MAX);
        for (node, more) in more_in.into_iter().enumerate().skip(1) {
            if more > 0 {
                network.join(SOURCE, node + 1, 0, more.unsigned_abs());
            } else {
                network.wanted[node + 1] = more.unsigned_abs();
            }
        }
        network
    }

    fn join(&mut self, from: usize, to: usize, cost: i64, room: u64) -> (usize, usize) {
        let (here, there) = (self.arcs[from].len(), self.arcs[to].len());
        // Of a loop both arcs stand in one list.
        let there = there + usize::from(from == to);
        self.arcs[from].push(Arc { to, back: there, cost, room });
        self.arcs[to].push(Arc { to: from, back: here, cost: -cost, room: 0 });
        (from, here)
    }

    fn solve(mut self) -> Vec<u64> {
        while self.wanted.iter().any(|wanted| *wanted > 0) {
            self.raise_potentials();
            while let Some(levels) = self.levels() {
                self.send_all(&levels);
            }
        }
        let back = |&(node, at): &(usize, usize)| {
            let Arc { to, back, .. } = self.arcs[node][at];
            self.arcs[to][back].room
        };
        self.places.iter().map(back).collect()
    }

    fn reduced(&self, from: usize, arc: &Arc) -> usize {
        let cost = arc.cost + self.potential[from] - self.potential[arc.to];
        usize::try_from(cost).expect("no arc with room is cheaper than its potentials say")
    }

    /// Adds to each potential the distance from the source, by costs that are reduced by the
    /// potentials so far: small numbers, so that nodes wait in a list for each distance.
    fn raise_potentials(&mut self) {
        let mut distance = vec![usize::MAX; self.arcs.len()];
        distance[SOURCE] = 0;
        let mut waiting = vec![vec![SOURCE]];
        let mut now = 0;
        while now < waiting.len() {
            while let Some(node) = waiting[now].pop() {
                if distance[node] != now {
                    continue;
                }
                for arc in self.arcs[node].iter().filter(|arc| arc.room > 0) {
                    let then = now + self.reduced(node, arc);
                    if then < distance[arc.to] {
                        distance[arc.to] = then;
                        waiting.resize_with(waiting.len().max(then + 1), Vec::new);
                        waiting[then].push(arc.to);
                    }
                }
            }
            now += 1;
        }
        for (potential, distance) in self.potential.iter_mut().zip(distance) {
            // No edge leads to a node without a distance, and none from it.
            *potential += i64::try_from(distance).unwrap_or(0);
        }
    }

    /// How many tight arcs lie between the source and each node; nothing if none leads to a node
    /// that wants something.
    fn levels(&self) -> Option<Vec<u32>> {
        let mut levels = vec![u32::MAX; self.arcs.len()];
        levels[SOURCE] = 0;
        let (mut queue, mut found) = (VecDeque::from([SOURCE]), false);
        while let Some(node) = queue.pop_front() {
            found |= self.wanted[node] > 0;
            for arc in &self.arcs[node] {
                if arc.room > 0 && levels[arc.to] == u32::MAX && self.reduced(node, arc) == 0 {
                    levels[arc.to] = levels[node] + 1;
                    queue.push_back(arc.to);
                }
            }
        }
        found.then_some(levels)
    }

    /// Sends on tight arcs, each from one level to the next, until no such way is left.
    fn send_all(&mut self, levels: &[u32]) {
        let mut next = vec![0; self.arcs.len()];
        let mut way: Vec<usize> = Vec::new();
        let mut node = SOURCE;
        loop {
            if self.wanted[node] > 0 {
                self.send(&way, &next, node);
                (node, way) = (SOURCE, Vec::new());
                continue;
            }
            let leads = |arc: &Arc| {
                arc.room > 0 && levels[arc.to] == levels[node] + 1 && self.reduced(node, arc) == 0
            };
            let from = next[node];
            if let Some(at) = self.arcs[node][from..].iter().position(leads) {
                next[node] = from + at;
                way.push(node);
                node = self.arcs[node][from + at].to;
            } else {
                next[node] = self.arcs[node].len();
                let Some(before) = way.pop() else { return };
                next[before] += 1;
                node = before;
            }
        }
    }

    /// Sends as much as there is room for and as is wanted, by the next arc of each of these nodes.
    fn send(&mut self, way: &[usize], next: &[usize], last: usize) {
        let rooms = way.iter().map(|node| self.arcs[*node][next[*node]].room);
        let much = rooms.min().unwrap_or(0).min(self.wanted[last]);
        self.wanted[last] -= much;
        for &node in way {
            let arc = &mut self.arcs[node][next[node]];
            let (to, back) = (arc.to, arc.back);
            // What has no end stays without.
            if arc.room != u64::MAX {
                arc.room -= much;
            }
            let back = &mut self.arcs[to][back].room;
            *back = back.saturating_add(much);
        }
    }
}
