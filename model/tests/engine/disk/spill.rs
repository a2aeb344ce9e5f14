//! Spilling does not change the outcome of a search.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use levelwise::{Bound, Limits, Options, Space, Spill, SpillThresholds, Until};

use super::{
    BAD_STEP, Grid, RandomGraph, STATE_INVARIANTS, THIRDS, THREADS, THRESHOLD_SETS, checkpoint,
    in_memory, spilling, summary, tight,
};

const MIB: u64 = 1 << 20;

/// Asserts that a search has the same results with every number of threads and every set of
/// thresholds, and that it leaves no file behind.
fn same_when_spilled<S: Space>(space: &S, options: &Options)
where
    S::Action: std::fmt::Debug + PartialEq,
{
    let expected = in_memory(space, options);
    let folder = tempfile::tempdir().expect("a folder");
    for threads in THREADS {
        for n in 0..THRESHOLD_SETS {
            let options = Options { threads, ..spilling(folder.path(), tight(n), options) };
            let outcome = levelwise::search(space, &options);
            assert_eq!(outcome.disk, None);
            // A tiny space may stay below the thresholds, and so may any under the roomy set 2.
            assert!(outcome.spilled > 0 || expected.unique <= 200 || n == 2, "nothing was spilled");
            assert_eq!(summary(space, &outcome), expected, "{threads} threads, tight {n}");
            drop(outcome);
            assert_eq!(folder.path().read_dir().expect("it is there").count(), 0);
        }
    }
}

#[test]
fn random_graphs_are_the_same() {
    for (seed, states, degree) in [(1, 3000, 4), (2, 5000, 3), (3, 400, 9), (4, 40, 2)] {
        same_when_spilled(&RandomGraph::new(seed, states, degree), &Options::default());
    }
    same_when_spilled(
        &RandomGraph { starts: 700, ..RandomGraph::new(5, 3000, 3) },
        &Options::default(),
    );
    same_when_spilled(
        &RandomGraph { starts: 0, ..RandomGraph::new(6, 3000, 3) },
        &Options::default(),
    );
}

#[test]
fn grids_are_the_same() {
    same_when_spilled(&Grid { axes: 3, top: 13, seed: 9 }, &Options::default());
    same_when_spilled(&Grid { axes: 2, top: 60, seed: 9 }, &Options::default());
}

#[test]
fn limits_stop_at_the_same_state() {
    let space = RandomGraph::new(7, 4000, 4);
    for states in [1, 2, 3, 50, 777, 1500, 2999, 4000] {
        let limits = Limits { states: Some(states), ..Limits::default() };
        same_when_spilled(&space, &Options { limits, ..Options::default() });
    }
    for depth in [1, 2, 3, 5, 8] {
        let limits = Limits { depth: Some(depth), ..Limits::default() };
        same_when_spilled(&space, &Options { limits, ..Options::default() });
    }
}

#[test]
fn ends_at_goals_are_the_same() {
    let space = RandomGraph::new(8, 4000, 4);
    // Goals 2 and 3 are two of the invariants of states. `THIRDS` is only counted.
    for goals in [1 << BAD_STEP, 1 << 2 | 1 << THIRDS, 1 << 2 | 1 << 3, STATE_INVARIANTS] {
        same_when_spilled(&space, &Options { goals, until: Until::AllHit, ..Options::default() });
    }
}

/// A search expands a level in *rounds* of at most 32,768 states, and checks its limits between
/// them. The levels here are larger, so a goal or a limit can stop the search within a level.
#[test]
fn levels_of_several_rounds_are_the_same() {
    let space = RandomGraph { starts: 42_000, ..RandomGraph::new(13, 150_000, 3) };
    let folder = tempfile::tempdir().expect("a folder");
    let thresholds =
        SpillThresholds { table: 30_000, kept: 5000, uncertain: 9000, step: 3000, ..tight(0) };
    let states = |states| Limits { states: Some(states), ..Limits::default() };

    // Search to the end, until the first four invariants are violated, and up to three limits.
    let all_hit = Options { goals: 0b1111 << 1, until: Until::AllHit, ..Options::default() };
    let mut cases = vec![Options::default(), all_hit];
    cases.extend(
        [60_000, 90_000, 130_000]
            .map(|limit| Options { limits: states(limit), ..Options::default() }),
    );

    for case in cases {
        let expected = in_memory(&space, &case);
        for threads in THREADS {
            let options = Options { threads, ..spilling(folder.path(), thresholds, &case) };
            let outcome = levelwise::search(&space, &options);
            assert!(outcome.spilled > 0);
            assert_eq!(summary(&space, &outcome), expected);
        }
    }
}

#[test]
fn panics_of_the_model_are_the_same() {
    for panics_at in [0, 5, 500, 2500] {
        let space = RandomGraph { panics_at: Some(panics_at), ..RandomGraph::new(11, 3000, 4) };
        let expected = in_memory(&space, &Options::default());
        assert!(expected.panic.is_some(), "{panics_at}");
        same_when_spilled(&space, &Options::default());
        for threads in THREADS {
            let options = Options { threads, ..Options::default() };
            assert_eq!(summary(&space, &levelwise::search(&space, &options)), expected);
        }
    }
}

#[test]
fn an_interrupted_search_reports_only_confirmed_states() {
    let folder = tempfile::tempdir().expect("a folder");
    let whole = in_memory(&RandomGraph::new(12, 3000, 4), &Options::default());
    // The visit of the state `at` sets the flag that interrupts the search.
    for at in [3, 300, 1500, 2900] {
        let flag = Arc::new(AtomicBool::new(false));
        let interrupts = Some((at, Arc::clone(&flag)));
        let space = RandomGraph { interrupts, ..RandomGraph::new(12, 3000, 4) };
        let limits = Limits { interrupted: Arc::clone(&flag), ..Limits::default() };
        let options = Options { limits, ..Options::default() };
        let outcome = levelwise::search(&space, &spilling(folder.path(), tight(0), &options));
        assert_eq!(outcome.bound(), Some(Bound::Interruption));
        assert!(outcome.unique <= whole.unique);
        assert_eq!(outcome.unique, outcome.levels().sum::<usize>() as u64);
        flag.store(false, Relaxed);
        // An in-memory search checks for interruption at the same points, so the results are equal.
        let again = in_memory(&space, &options);
        assert_eq!(summary(&space, &outcome), again);
    }
}

#[test]
fn memory_stays_within_its_limit() {
    // 2.2 million states, in levels that each fit in memory.
    let space = Grid { axes: 3, top: 130, seed: 3 };
    let unlimited = levelwise::search(&space, &Options::default());
    let folder = tempfile::tempdir().expect("a folder");
    for (threads, memory) in [(1, 16 * MIB), (4, 20 * MIB)] {
        let limits = Limits { memory: Some(memory), ..Limits::default() };
        let spill = Some(Spill::to(folder.path()));
        let options = Options { threads, limits, spill, ..Options::default() };
        options.check().expect("sensible options");
        let outcome = levelwise::search(&space, &options);
        assert_eq!(summary(&space, &outcome), summary(&space, &unlimited));
        assert!(outcome.bytes <= memory, "{} of {memory}", outcome.bytes);
        // At least as much is on disk as half of the fingerprints take, at 8 bytes each.
        assert!(outcome.spilled > 8 * outcome.unique / 2, "{}", outcome.spilled);
        assert!(unlimited.bytes > memory, "{} would have fit", unlimited.bytes);
    }
}

#[test]
fn memory_stays_within_its_limit_when_resuming() {
    let space = Grid { axes: 3, top: 120, seed: 3 };
    let unlimited = levelwise::search(&space, &Options::default());
    let folder = tempfile::tempdir().expect("a folder");
    let memory = 16 * MIB;
    let limits = Limits { memory: Some(memory), depth: Some(230), ..Limits::default() };
    let first = Options {
        limits,
        threads: 2,
        spill: Some(Spill::to(folder.path().join("spill"))),
        checkpoint: Some(checkpoint(&folder.path().join("kept"))),
        ..Options::default()
    };
    levelwise::search(&space, &first);
    let limits = Limits { depth: None, ..first.limits.clone() };
    let options = Options { limits, ..first };
    let outcome = levelwise::resume(&space, &options).expect("an intact checkpoint");
    assert_eq!(summary(&space, &outcome), summary(&space, &unlimited));
    assert!(outcome.bytes <= memory && outcome.spilled > 0, "{} of {memory}", outcome.bytes);
}

#[test]
fn memory_that_cannot_be_spilled_bounds_the_search() {
    /// A grid that claims to use more memory itself than the limit below allows.
    struct Fat(Grid);
    impl Space for Fat {
        type Action = usize;
        type Worker = Vec<u32>;
        fn worker(&self) -> Vec<u32> {
            Vec::new()
        }
        fn seed(&self) -> u64 {
            0
        }
        fn kinds(&self) -> Vec<String> {
            self.0.kinds()
        }
        fn goals(&self) -> Vec<levelwise::Goal> {
            self.0.goals()
        }
        fn initial(&self, worker: &mut Vec<u32>, sink: &mut impl levelwise::Sink<usize>) {
            self.0.initial(worker, sink);
        }
        fn visit(
            &self,
            worker: &mut Vec<u32>,
            row: &[u32],
            sink: &mut impl levelwise::Sink<usize>,
        ) {
            self.0.visit(worker, row, sink);
        }
        fn bytes(&self) -> u64 {
            17 * MIB
        }
    }

    let folder = tempfile::tempdir().expect("a folder");
    let limits = Limits { memory: Some(16 * MIB), ..Limits::default() };
    let spill = Some(Spill::to(folder.path()));
    let options = Options { limits, spill, ..Options::default() };
    let outcome = levelwise::search(&Fat(Grid { axes: 3, top: 20, seed: 3 }), &options);
    assert_eq!(outcome.bound(), Some(Bound::Memory));
}
