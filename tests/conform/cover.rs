//! Ways through a graph that take each of its edges, with as few steps as can be.

mod drive;
mod flow;
mod tour;

pub use drive::{Driven, drive};

/// Ways from the start that take every edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cover {
    /// Each way as the numbers of its edges.
    pub ways: Vec<Vec<u32>>,
    /// No set of ways takes every edge in fewer steps.
    pub least: u64,
}

impl Cover {
    /// How many steps the ways have.
    pub fn steps(&self) -> u64 {
        self.ways.iter().map(|way| way.len() as u64).sum()
    }
}

/// Ways that take every edge of a graph. Its nodes are 0 to `nodes`, exclusive; each way begins in
/// node 0, from which every edge can be reached, and ends anywhere.
///
/// Ways of more than `longest` steps are parted, which is at least 1. That costs the steps that
/// lead back to where one was parted, so that there are more than the least number then.
pub fn cover(nodes: usize, edges: &[(u32, u32)], longest: usize) -> Cover {
    let mut times = flow::repeats(nodes, edges);
    for times in &mut times {
        *times += 1;
    }
    let ways = tour::walks(nodes, edges, &times);
    let least = times.iter().sum();
    let first = Firsts::of(nodes, edges);
    Cover { ways: ways.iter().flat_map(|way| first.part(way, edges, longest)).collect(), least }
}

/// The shortest way to each node.
struct Firsts {
    /// The edge by which it was found; none leads to the start.
    by: Vec<Option<u32>>,
    length: Vec<usize>,
}

impl Firsts {
    fn of(nodes: usize, edges: &[(u32, u32)]) -> Self {
        let mut out = vec![Vec::new(); nodes];
        for (number, &(from, to)) in (0..).zip(edges) {
            out[from as usize].push((number, to));
        }
        let (mut by, mut length) = (vec![None; nodes], vec![usize::MAX; nodes]);
        length[0] = 0;
        let mut found = vec![0];
        let mut at = 0;
        while let Some(&node) = found.get(at) {
            at += 1;
            for &(edge, to) in &out[node] {
                let to = to as usize;
                if length[to] == usize::MAX {
                    (by[to], length[to]) = (Some(edge), length[node] + 1);
                    found.push(to);
                }
            }
        }
        Self { by, length }
    }

    fn to(&self, node: u32, edges: &[(u32, u32)]) -> Vec<u32> {
        let before = |edge: &u32| self.by[edges[*edge as usize].0 as usize];
        let mut way: Vec<u32> = std::iter::successors(self.by[node as usize], before).collect();
        way.reverse();
        way
    }

    /// The way in parts, each with at most so many steps of it, behind those that lead to where it
    /// goes on. It is parted where the start is near.
    fn part(&self, way: &[u32], edges: &[(u32, u32)], longest: usize) -> Vec<Vec<u32>> {
        let (mut parts, mut left) = (Vec::new(), way);
        while !left.is_empty() {
            let node = |at: usize| edges[left[at] as usize].0;
            let near = |at: &usize| (self.length[node(*at) as usize], *at);
            let end = match left.len() {
                few if few <= longest => few,
                _ => (longest.div_ceil(2)..=longest).min_by_key(near).unwrap_or(longest),
            };
            let mut part = self.to(node(0), edges);
            part.extend(&left[..end]);
            parts.push(part);
            left = &left[end..];
        }
        parts
    }
}

#[cfg(test)]
#[path = "cover/tests.rs"]
mod tests;
