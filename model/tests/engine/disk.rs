//! Spaces and helpers for comparing spilled and resumed searches with searches in memory.

mod failures;
mod resume;
mod spill;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use levelwise::fingerprint::{mix, of_words};
use levelwise::{
    Checkpoint, Goal, MemoStats, Options, Outcome, Sink, Space, Spill, SpillThresholds,
};

/// The thread counts that the tests run with.
const THREADS: [usize; 3] = [1, 2, 4];

/// The results that must not depend on threads, spilling or resuming.
#[derive(Debug, PartialEq)]
struct Summary<A> {
    verdict: levelwise::Verdict,
    unique: u64,
    depth: u64,
    counts: levelwise::Counts,
    goals: Vec<(Goal, Option<levelwise::Hit>)>,
    panic: Option<levelwise::Panic>,
    levels: Vec<usize>,
    paths: Vec<levelwise::Path<A>>,
}

fn summary<S: Space>(space: &S, outcome: &Outcome) -> Summary<S::Action> {
    let hits = outcome.goals.iter().filter_map(|(_, hit)| *hit);
    let ends = hits.chain(outcome.panic.as_ref().and_then(|panic| panic.at));
    Summary {
        verdict: outcome.verdict,
        unique: outcome.unique,
        depth: outcome.depth,
        counts: outcome.counts.clone(),
        goals: outcome.goals.clone(),
        panic: outcome.panic.clone(),
        levels: outcome.levels().collect(),
        paths: ends.map(|hit| outcome.path(space, hit).expect("a path")).collect(),
    }
}

/// Returns the results of a single-threaded search in memory.
fn in_memory<S: Space>(space: &S, options: &Options) -> Summary<S::Action> {
    let options = Options { threads: 1, spill: None, checkpoint: None, ..options.clone() };
    summary(space, &levelwise::search(space, &options))
}

/// Returns the n-th set of thresholds, wrapping around. They make a small space spill many times.
///
/// A search spills when it has more than `table` fingerprints in memory, more than `kept` states
/// and predecessor links, or more than `uncertain` states that await a lookup on disk. It checks
/// that after every `step` states, and merges `runs` files of fingerprints at a time. A threshold
/// of 100,000 is out of a small space's reach, so that the others cause the spills.
fn tight(n: usize) -> SpillThresholds {
    let all = [
        SpillThresholds { table: 500, kept: 100, uncertain: 200, step: 64, runs: 2, quota: None },
        SpillThresholds { table: 64, kept: 0, uncertain: 0, step: 7, runs: 2, quota: None },
        SpillThresholds {
            table: 900,
            kept: 100_000,
            uncertain: 100_000,
            step: 300,
            runs: 3,
            quota: None,
        },
        SpillThresholds {
            table: 100_000,
            kept: 30,
            uncertain: 30,
            step: 4096,
            runs: 8,
            quota: None,
        },
        SpillThresholds { table: 200, kept: 50, uncertain: 100_000, step: 1, runs: 8, quota: None },
    ];
    all[n % all.len()]
}

/// The number of different sets that [`tight`] returns.
const THRESHOLD_SETS: usize = 5;

fn spilling(folder: &Path, tight: SpillThresholds, options: &Options) -> Options {
    let spill = Some(Spill { folder: folder.join("spill"), tight: Some(tight) });
    Options { spill, ..options.clone() }
}

/// Returns settings that write a checkpoint only when the search ends.
fn checkpoint(folder: &Path) -> Checkpoint {
    Checkpoint { time: None, ..Checkpoint::to(folder, "a space of the tests") }
}

/// Returns settings that write a checkpoint after each level, and when the search ends.
fn every_level(folder: &Path) -> Checkpoint {
    Checkpoint { levels: Some(1), ..checkpoint(folder) }
}

// The indices of a `RandomGraph`'s kinds of action, of its only guard, and of its goals.
const GOES: usize = 0;
const STAYS: usize = 1;
const LEAVES: usize = 2;
const EVEN_GUARD: usize = 0;
/// A goal that only counts states.
const THIRDS: usize = 0;
/// An invariant of steps.
const BAD_STEP: usize = 1;
/// Five invariants of states.
const BAD_STATES: std::ops::Range<usize> = 2..7;

/// The bit mask of [`BAD_STATES`], for `Options::goals`.
const STATE_INVARIANTS: u64 = 0b111_1100;

/// A pseudo-random graph with ordinary steps, no-ops and actions that leave the bounds.
#[derive(Clone, Debug, Default)]
struct RandomGraph {
    seed: u64,
    /// The states are the numbers below this one. Not all need be reachable.
    states: u64,
    /// How many initial states are drawn.
    starts: u64,
    /// The number of actions of each state.
    degree: u64,
    /// Visiting this state panics.
    panics_at: Option<u64>,
    /// A state, and an interruption flag that is set when the search visits that state.
    interrupts: Option<(u64, Arc<AtomicBool>)>,
    /// How many visits there were.
    visits: Arc<AtomicU64>,
    /// Simulates a changed model by giving this state different successors.
    changed_at: Option<u64>,
    /// Makes the space report that its fingerprints may differ between runs.
    ambiguous: Arc<AtomicBool>,
}

impl RandomGraph {
    fn new(seed: u64, states: u64, degree: u64) -> Self {
        Self { seed, states, starts: 3, degree, ..Self::default() }
    }

    /// Returns a state's fingerprint and row. Rows vary in length.
    fn row(&self, state: u64) -> (u64, Vec<u32>) {
        let mut row = vec![state as u32];
        row.extend((0..state % 7).map(|n| (state + n) as u32));
        (of_words(&row, self.seed), row)
    }

    fn random(&self, a: u64, b: u64) -> u64 {
        mix(mix(self.seed ^ a.wrapping_mul(0x9e37_79b9)).wrapping_add(b))
    }

    /// Returns the n-th successor of a state. Most successors are nearby, which keeps the graph
    /// deep.
    fn neighbour(&self, state: u64, n: u64) -> u64 {
        let random = self.random(state + 1, n);
        let far = random >> 8;
        let far = if random.is_multiple_of(97) { far } else { far % (self.states / 20) };
        (state + far) % self.states
    }
}

impl Space for RandomGraph {
    type Action = (u64, u64);
    type Worker = ();

    fn worker(&self) {}

    fn seed(&self) -> u64 {
        self.seed
    }

    fn kinds(&self) -> Vec<String> {
        ["goes", "stays", "leaves"].map(String::from).to_vec()
    }

    fn guards(&self) -> Vec<String> {
        vec!["even".to_owned()]
    }

    fn goals(&self) -> Vec<Goal> {
        let mut goals = vec![Goal::tally("thirds"), Goal::always("no step of\nthis sort")];
        goals.extend((1..6).map(|n| Goal::always(format!("not {n}"))));
        goals.push(Goal::sometimes("never"));
        goals
    }

    fn initial(&self, (): &mut (), sink: &mut impl Sink<(u64, u64)>) {
        for n in 0..self.starts {
            // Every second initial state is emitted twice.
            for _ in 0..=n % 2 {
                let (fingerprint, row) = self.row(self.random(0, n) % self.states);
                sink.start(fingerprint, &row);
            }
        }
    }

    fn visit(&self, (): &mut (), row: &[u32], sink: &mut impl Sink<(u64, u64)>) {
        let state = u64::from(row[0]);
        self.visits.fetch_add(1, Relaxed);
        if let Some((at, flag)) = &self.interrupts
            && *at == state
        {
            flag.store(true, Relaxed);
        }

        // Hit the counted goal "thirds", and rarely one of the five invariants "not n".
        if state % 3 == 0 {
            sink.hit(THIRDS);
        }
        for goal in BAD_STATES {
            if state % 1009 == self.random(7, goal as u64) % 1009 {
                sink.hit(goal);
            }
        }
        if !sink.expands() {
            return;
        }

        // The divisors are arbitrary, and only make each sort of action occur now and then.
        for n in 0..self.degree {
            // The panic comes in the middle of the visit, after two actions.
            assert!(n != 2 || self.panics_at != Some(state), "state {state} is too much");
            if (state + n) % 11 == 0 {
                sink.stays(STAYS, || (state, n));
            } else if (state + n) % 13 == 0 {
                sink.leaves(LEAVES, || (state, n));
            } else {
                let changed = u64::from(self.changed_at == Some(state));
                let (fingerprint, row) = self.row(self.neighbour(state, n) ^ changed);
                sink.step(GOES, fingerprint, &row, || (state, n));
                if fingerprint % 499 == 7 {
                    sink.hit_step(BAD_STEP);
                }
            }
            if (state ^ n) % 2 == 0 {
                sink.refused(EVEN_GUARD);
            }
        }
    }

    fn is_repeatable(&self) -> bool {
        !self.ambiguous.load(Relaxed)
    }

    fn memo(&self, (): &()) -> MemoStats {
        MemoStats::default()
    }
}

// The indices of a `Grid`'s kinds of action, and of its goals.
const UP: usize = 0;
const TURN: usize = 1;
const FAR_CORNER: usize = 0;
const TWO_AND_THREE: usize = 1;

/// Counters that go up to a limit: a wide space of many levels.
#[derive(Clone, Debug)]
struct Grid {
    /// The number of counters.
    axes: usize,
    /// The limit of each counter.
    top: u32,
    seed: u64,
}

impl Space for Grid {
    type Action = usize;
    type Worker = Vec<u32>;

    fn worker(&self) -> Vec<u32> {
        Vec::new()
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn kinds(&self) -> Vec<String> {
        vec!["up".to_owned(), "turn".to_owned()]
    }

    fn goals(&self) -> Vec<Goal> {
        vec![Goal::sometimes("the far corner"), Goal::always("never two and three")]
    }

    fn initial(&self, _: &mut Vec<u32>, sink: &mut impl Sink<usize>) {
        let row = vec![0; self.axes];
        sink.start(of_words(&row, self.seed), &row);
    }

    fn visit(&self, next: &mut Vec<u32>, row: &[u32], sink: &mut impl Sink<usize>) {
        if row.iter().all(|n| *n == self.top) {
            sink.hit(FAR_CORNER);
        }
        if row[..2] == [2, 3] {
            sink.hit(TWO_AND_THREE);
        }
        if !sink.expands() {
            return;
        }
        for axis in 0..self.axes {
            next.clear();
            next.extend_from_slice(row);
            if next[axis] == self.top {
                sink.leaves(UP, || axis);
            } else {
                next[axis] += 1;
                sink.step(UP, of_words(next, self.seed), next, || axis);
            }
        }

        // The action "turn" rotates the counters.
        next.clear();
        next.extend(row[1..].iter().chain(&row[..1]));
        sink.step(TURN, of_words(next, self.seed), next, || self.axes);
    }
}
