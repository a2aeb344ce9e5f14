//! Walks that take each edge of a graph a given number of times, and no other step.
//!
//! Where more walks come in than go on, one ends, and the next begins at the start. With these ways
//! back as edges of their own, as many edges lead to each node as from it, so that one round takes
//! all of them (Hierholzer 1873); it is parted where it goes back.

/// In the place of an edge's number: back to the start.
const BACK: u32 = u32::MAX;

/// The walks, each as the numbers of its edges. Each begins in node 0, from which every edge can be
/// reached; elsewhere no more edges go out than come in, each counted as often as it is taken.
pub fn walks(nodes: usize, edges: &[(u32, u32)], times: &[u64]) -> Vec<Vec<u32>> {
    let (mut left, mut backs) = (times.to_vec(), vec![0_i64; nodes]);
    let mut out = vec![Vec::new(); nodes];
    for ((number, &(from, to)), times) in (0..).zip(edges).zip(times) {
        out[from as usize].push(number);
        backs[to as usize] += times.cast_signed();
        backs[from as usize] -= times.cast_signed();
    }
    backs[0] = 0;
    let (mut next, mut round, mut way) = (vec![0; nodes], Vec::new(), vec![(0, BACK)]);
    while let Some(&(node, by)) = way.last() {
        let from = &out[node as usize];
        let at = &mut next[node as usize];
        while from.get(*at).is_some_and(|edge| left[*edge as usize] == 0) {
            *at += 1;
        }
        if let Some(&edge) = from.get(*at) {
            left[edge as usize] -= 1;
            way.push((edges[edge as usize].1, edge));
        } else if backs[node as usize] > 0 {
            backs[node as usize] -= 1;
            way.push((0, BACK));
        } else {
            round.push(by);
            way.pop();
        }
    }
    round.reverse();
    let walks = round.split(|edge| *edge == BACK).filter(|walk| !walk.is_empty());
    walks.map(<[u32]>::to_vec).collect()
}
