//! A reference search for tests: breadth first, comparing whole states instead of fingerprints.

use std::collections::{BTreeSet, VecDeque};

/// What a search has visited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts {
    /// Distinct states.
    pub unique: usize,
    /// States generated, the initial one included.
    pub generated: usize,
    /// Depth of the last visited state; the initial state has depth 1.
    pub depth: usize,
}

/// Visits every state reachable from `start`, with its depth, until `visit` returns false. States
/// with equal keys are the same state.
pub fn search<S, K: Ord>(
    start: S,
    key: impl Fn(&S) -> K,
    mut successors: impl FnMut(&S, &mut dyn FnMut(S)),
    mut visit: impl FnMut(&S, usize) -> bool,
) -> Counts {
    let mut seen = BTreeSet::from([key(&start)]);
    let mut queue = VecDeque::from([(start, 1)]);
    let mut counts = Counts { unique: 0, generated: 1, depth: 0 };
    while let Some((state, depth)) = queue.pop_front() {
        counts.depth = depth;
        if !visit(&state, depth) {
            break;
        }
        successors(&state, &mut |next| {
            counts.generated += 1;
            if seen.insert(key(&next)) {
                queue.push_back((next, depth + 1));
            }
        });
    }
    counts.unique = seen.len();
    counts
}
