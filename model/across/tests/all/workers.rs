//! For any number of workers, the counts, verdicts and path lengths equal those of `levelwise`.
//!
//! `SearchOptions::goals` selects among the four properties of `Stairs` by a bit mask. Bit 0 is the
//! invariant "never two twos". Bit 3 is an `eventually` property, which a search only counts.

use std::sync::Arc;

use levelwise::{Bound, Counts, Limits, Options, PackedSpace, Until, Verdict};
use levelwise_timely::{Cluster, Outcome, SearchOptions, search};

use crate::stairs::Stairs;

/// The goal masks of the invariant "never two twos", and of the property that is only counted.
pub const INVARIANT: u64 = 1 << 0;
const COUNTED_ONLY: u64 = 1 << 3;

/// What must be equal in both searches. `steps` is the length of the path to each goal.
#[derive(Debug, PartialEq)]
pub struct Summary {
    verdict: Verdict,
    unique: u64,
    depth: u64,
    counts: Counts,
    steps: Vec<Option<usize>>,
}

pub fn summary(outcome: &Outcome) -> Summary {
    let steps = outcome.goals.iter().map(|(_, hit)| hit.as_ref().map(|hit| hit.steps));
    Summary {
        verdict: outcome.verdict,
        unique: outcome.unique,
        depth: outcome.depth,
        counts: outcome.counts.clone(),
        steps: steps.collect(),
    }
}

pub fn engine_summary(space: &PackedSpace<Stairs>, options: &SearchOptions) -> Summary {
    let SearchOptions { goals, until, limits } = options.clone();
    let options = Options { goals, until, limits, ..Options::default() };
    let outcome = levelwise::search(space, &options);
    let steps = outcome.goals.iter().map(|(_, hit)| hit.map(levelwise::Hit::steps));
    Summary {
        verdict: outcome.verdict,
        unique: outcome.unique,
        depth: outcome.depth,
        counts: outcome.counts.clone(),
        steps: steps.collect(),
    }
}

/// Searches with one, two and three workers. Asserts that each outcome equals that of `levelwise`,
/// and returns the outcomes.
fn for_each_worker_count(options: &SearchOptions) -> Vec<Outcome> {
    let expected = engine_summary(&Stairs::small().space(), options);
    let search_with_workers = |workers| {
        let space = Arc::new(Stairs::small().space());
        let outcome = search(&space, Cluster::local(workers), options);
        assert_eq!(summary(&outcome), expected, "{workers} workers");
        outcome.verify(&*space).expect("each path leads to its goal");
        outcome
    };
    [1, 2, 3].map(search_with_workers).to_vec()
}

#[test]
fn an_exhausted_search_matches_the_engine() {
    let all = for_each_worker_count(&SearchOptions::default());
    assert!(all.iter().all(Outcome::exhausted));

    // One initial state has a counter at 2, so two steps violate the invariant. Every number of
    // workers finds the same path.
    let hit = |outcome: &Outcome| outcome.hit("never two twos").cloned();
    let first = hit(&all[0]).expect("it is violated");
    assert_eq!((first.steps, first.ordinals.as_ref().map(Vec::len)), (2, Some(3)));
    assert!(all.iter().all(|outcome| hit(outcome) == Some(first.clone())), "another path");
    assert_eq!(all[0].hit("never seen"), None);
}

#[test]
fn a_search_ends_with_the_level_of_its_goal() {
    let options =
        SearchOptions { goals: INVARIANT, until: Until::AllHit, ..SearchOptions::default() };
    let all = for_each_worker_count(&options);
    assert!(all.iter().all(|outcome| outcome.bound() == Some(Bound::Goal)));
    // With no goal to find, the search ends immediately.
    for_each_worker_count(&SearchOptions { goals: COUNTED_ONLY, ..options });
}

#[test]
fn a_depth_limit_gives_a_bounded_verdict() {
    // The counters add up to at most 13, so there are at most 14 levels. States at the limit are
    // not expanded, so even a limit of 14 leaves the search incomplete.
    for depth in 1..=14 {
        let limits = Limits { depth: Some(depth), ..Limits::default() };
        let all = for_each_worker_count(&SearchOptions { limits, ..SearchOptions::default() });
        assert!(all.iter().all(|outcome| outcome.bound() == Some(Bound::Depth)));
    }
}

#[test]
fn a_bound_on_states_ends_between_levels() {
    // The search finishes its level, so it overshoots the limit, but by the same for any workers.
    let limits = Limits { states: Some(50), ..Limits::default() };
    let options = SearchOptions { limits, ..SearchOptions::default() };
    let space = Arc::new(Stairs::small().space());
    let [one, three] = [1, 3].map(|workers| search(&space, Cluster::local(workers), &options));
    assert_eq!(summary(&one), summary(&three));
    assert_eq!(one.bound(), Some(Bound::States));
    assert!((50..300).contains(&one.unique), "{}", one.unique);

    // A limit equal to the number of states still lets the search reach every state.
    let whole = search(&space, Cluster::local(1), &SearchOptions::default());
    let limits = Limits { states: Some(whole.unique), ..Limits::default() };
    let enough =
        search(&space, Cluster::local(2), &SearchOptions { limits, ..SearchOptions::default() });
    assert_eq!(summary(&enough), summary(&whole));
    assert!(enough.exhausted());
}

#[test]
fn an_interruption_and_too_little_memory_bound_it() {
    let space = Arc::new(Stairs::small().space());
    let ended = |limits| {
        search(&space, Cluster::local(2), &SearchOptions { limits, ..SearchOptions::default() })
            .bound()
    };
    let limits = Limits::default();
    limits.interrupted.store(true, std::sync::atomic::Ordering::Relaxed);
    assert_eq!(ended(limits), Some(Bound::Interruption));
    let limits = Limits { memory: Some(64), ..Limits::default() };
    assert_eq!(ended(limits), Some(Bound::Memory));
}

#[test]
fn a_model_panic_is_reported_with_its_path() {
    let trap = Stairs { trap: Some(vec![1, 1, 0, 1]), ..Stairs::small() };
    let space = Arc::new(trap.space());
    for workers in [1, 3] {
        let outcome = search(&space, Cluster::local(workers), &SearchOptions::default());
        assert_eq!((outcome.bound(), outcome.trouble.clone()), (Some(Bound::Panic), None));
        let panic = outcome.panic.expect("a panic");
        assert!(panic.message.contains("it is a trap"), "{}", panic.message);
        // The path has the initial state and three increments.
        assert_eq!(panic.ordinals.map(|ordinals| ordinals.len()), Some(4));
    }
}
