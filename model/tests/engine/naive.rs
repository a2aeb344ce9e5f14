//! The oracle for the sample models: a naive breadth-first search that compares whole states.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use klog_model_tests::samples::grid::Grid;
use klog_model_tests::samples::slide::Slide;
use siphasher::sip::SipHasher13;
use stateright::{Checker, Expectation, Model, Property};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts {
    /// Distinct states.
    pub unique: usize,
    /// The number of initial states plus the number of steps that stay within the boundary,
    /// including steps to states that were already found.
    pub generated: usize,
    /// The number of states on the longest shortest path: 1 if there are only initial states.
    pub depth: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    pub counts: Counts,
    /// For each violated `always` and witnessed `sometimes` property, the number of states on a
    /// shortest path. `eventually` is ignored.
    pub firsts: BTreeMap<&'static str, usize>,
}

/// The distinct states, in the order in which they were found.
struct VisitedSet<S> {
    states: Vec<S>,
    /// For each hash, the indices of the states that have it. Those states are all distinct.
    by_hash: BTreeMap<u64, Vec<usize>>,
}

impl<S: PartialEq + Hash> VisitedSet<S> {
    fn insert(&mut self, state: S) {
        // The hash only selects a bucket, in which states are compared by value. So it does no harm
        // that stateright's sets can give distinct states the same hash.
        let mut hasher = SipHasher13::new();
        state.hash(&mut hasher);
        let bucket = self.by_hash.entry(hasher.finish()).or_default();
        if bucket.iter().all(|i| self.states[*i] != state) {
            bucket.push(self.states.len());
            self.states.push(state);
        }
    }
}

/// Explores every state up to `max_depth`, where initial states have depth 1. States at that depth
/// are counted and checked, but not expanded.
///
/// A duplicate initial state is expanded once; stateright expands it twice.
pub fn search<M: Model>(model: &M, max_depth: Option<usize>) -> Summary
where
    M::State: PartialEq + Hash,
{
    let inside = |state: &M::State| model.within_boundary(state);
    let mut seen = VisitedSet { states: Vec::new(), by_hash: BTreeMap::new() };
    let mut counts = Counts { unique: 0, generated: 0, depth: 0 };
    for state in model.init_states().into_iter().filter(inside) {
        counts.generated += 1;
        seen.insert(state);
    }

    // `seen.states` is also the queue: the states from `counts.unique` on form the next level.
    let mut firsts = BTreeMap::new();
    let mut actions = Vec::new();
    while counts.unique < seen.states.len() {
        let level = counts.unique..seen.states.len();
        counts.depth += 1;
        counts.unique = level.end;
        for index in level {
            check(model, &seen.states[index], counts.depth, &mut firsts);
            if max_depth == Some(counts.depth) {
                continue;
            }
            model.actions(&seen.states[index], &mut actions);
            for action in actions.drain(..) {
                let next = model.next_state(&seen.states[index], action);
                if let Some(next) = next.filter(inside) {
                    counts.generated += 1;
                    seen.insert(next);
                }
            }
        }
    }
    Summary { counts, firsts }
}

fn check<M: Model>(
    model: &M,
    state: &M::State,
    depth: usize,
    firsts: &mut BTreeMap<&'static str, usize>,
) {
    for property in model.properties() {
        let wanted = match property.expectation {
            Expectation::Always => false,
            Expectation::Sometimes => true,
            Expectation::Eventually => continue,
        };
        if (property.condition)(model, state) == wanted {
            firsts.entry(property.name).or_insert(depth);
        }
    }
}

/// Wraps a model with a single unreachable property, so that no discovery stops a search.
struct Endless<M>(M);

impl<M: Model> Model for Endless<M> {
    type State = M::State;
    type Action = M::Action;

    fn init_states(&self) -> Vec<M::State> {
        self.0.init_states()
    }

    fn actions(&self, state: &M::State, actions: &mut Vec<M::Action>) {
        self.0.actions(state, actions);
    }

    fn next_state(&self, last: &M::State, action: M::Action) -> Option<M::State> {
        self.0.next_state(last, action)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::sometimes("never", |_, _| false)]
    }

    fn within_boundary(&self, state: &M::State) -> bool {
        self.0.within_boundary(state)
    }
}

/// Returns the counts of stateright's single-threaded breadth-first search, up to `max_depth`.
pub fn stateright_counts<M>(model: M, max_depth: Option<usize>) -> Counts
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + PartialEq + Hash + Send + Sync,
    M::Action: Clone + PartialEq,
{
    let mut checker = Endless(model).checker().threads(1);
    if let Some(max_depth) = max_depth {
        checker = checker.target_max_depth(max_depth);
    }
    let checker = checker.spawn_bfs().join();
    Counts {
        unique: checker.unique_state_count(),
        generated: checker.state_count(),
        depth: checker.max_depth(),
    }
}

#[test]
fn the_naive_search_counts_what_formulas_say() {
    for (counters, top) in [(1, 1), (1, 9), (2, 4), (3, 3), (5, 2)] {
        let side = usize::from(top) + 1;
        let steps = counters * usize::from(top) * side.pow(counters as u32 - 1);
        let expected = Counts {
            unique: side.pow(counters as u32),
            generated: 1 + steps,
            depth: 1 + counters * usize::from(top),
        };
        let grid = Grid { counters, top, sum: u32::MAX };
        assert_eq!(search(&grid, None).counts, expected, "{grid:?}");
    }
    // In the sliding puzzle, half of all arrangements are reachable: 60 for each position of the
    // gap. The four corner positions allow two moves each, and the other two positions allow three.
    let expected = Counts { unique: 360, generated: 1 + 60 * (4 * 2 + 2 * 3), depth: 22 };
    assert_eq!(search(&Slide { width: 3, height: 2 }, None).counts, expected);
}

#[test]
fn a_depth_bound_stops_both_searches_at_the_same_state() {
    // With two counters, each level has one more state than the previous level, and each state has
    // two steps.
    let grid = Grid { counters: 2, top: 9, sum: u32::MAX };
    for depth in 1..=10 {
        let unique = depth * (depth + 1) / 2;
        let generated = 1 + (depth - 1) * depth;
        let summary = search(&grid, Some(depth));
        assert_eq!(summary.counts, Counts { unique, generated, depth });
        assert_eq!(stateright_counts(grid.clone(), Some(depth)), summary.counts);
        // Properties are also checked in the states at the depth limit.
        let at_end = summary.firsts.get("the first counter is not at its end");
        assert_eq!(at_end, (depth == 10).then_some(&10));
    }
}

/// A counter that may increment or stay. Its initial states are 0 (twice) and 9 (out of bounds).
struct Doubled;

impl Model for Doubled {
    type State = u8;
    type Action = u8;

    fn init_states(&self) -> Vec<u8> {
        vec![0, 0, 9]
    }

    fn actions(&self, _: &u8, actions: &mut Vec<u8>) {
        actions.extend([0, 1]);
    }

    fn next_state(&self, last: &u8, up: u8) -> Option<u8> {
        Some(last + up)
    }

    fn within_boundary(&self, state: &u8) -> bool {
        *state <= 2
    }
}

#[test]
fn a_duplicate_initial_state_is_expanded_once() {
    let counts = search(&Doubled, None).counts;
    // Two initial states are generated, and five steps: 0 → 0, 0 → 1, 1 → 1, 1 → 2 and 2 → 2.
    assert_eq!(counts, Counts { unique: 3, generated: 7, depth: 3 });
    // Stateright expands the duplicate initial state too, so it generates two more states.
    assert_eq!(stateright_counts(Doubled, None), Counts { generated: 9, ..counts });
}
