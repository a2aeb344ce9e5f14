//! The result of a search: its verdict, its counts, and where it found violations and witnesses.

use std::any::Any;

use crate::disk::DiskError;
use crate::predecessors::Predecessors;
use crate::space::{Goal, GoalKind, MemoStats};

/// Coverage counters. They do not depend on the number of threads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// States generated, initial ones included.
    pub generated: u64,
    /// Steps that lead out of the model's bounds.
    pub left_bounds: u64,
    /// How often each action kind was taken, including no-ops.
    pub kinds: Vec<u64>,
    /// How often each guard rejected an action.
    pub refused: Vec<u64>,
    /// For each [`GoalKind::Tally`] goal, the number of states that satisfy it; 0 for other goals.
    pub tallies: Vec<u64>,
}

impl Counts {
    /// Zeroes all counters and resizes them.
    pub fn reset(&mut self, kinds: usize, guards: usize, goals: usize) {
        self.generated = 0;
        self.left_bounds = 0;
        let lists =
            [(&mut self.kinds, kinds), (&mut self.refused, guards), (&mut self.tallies, goals)];
        for (counters, len) in lists {
            counters.clear();
            counters.resize(len, 0);
        }
    }

    /// Adds `other` element by element.
    pub fn add(&mut self, other: &Self) {
        self.generated += other.generated;
        self.left_bounds += other.left_bounds;
        for (mine, theirs) in [
            (&mut self.kinds, &other.kinds),
            (&mut self.refused, &other.refused),
            (&mut self.tallies, &other.tallies),
        ] {
            for (mine, theirs) in mine.iter_mut().zip(theirs) {
                *mine += theirs;
            }
        }
    }
}

/// The state or step at which a goal was hit, that is, a violation or a witness was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hit {
    /// The level of the state; initial states are level 0.
    pub level: u32,
    /// The index of the state within its level.
    pub index: u32,
    /// The action's index among the state's actions, if a step rather than the state hit the goal.
    pub ordinal: Option<u16>,
}

impl Hit {
    /// The length of the path, in steps.
    pub fn steps(self) -> usize {
        self.level as usize + usize::from(self.ordinal.is_some())
    }
}

/// A panic of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Panic {
    /// The payload, as [`panic_message`] extracts it.
    pub message: String,
    /// The state being visited; `None` while generating the initial states.
    pub at: Option<Hit>,
}

impl Panic {
    pub(crate) fn new(payload: &(dyn Any + Send), level: u32, index: u32) -> Self {
        Self { at: Some(Hit { level, index, ordinal: None }), ..Self::at_start(payload) }
    }

    pub(crate) fn at_start(payload: &(dyn Any + Send)) -> Self {
        Self { message: panic_message(payload), at: None }
    }
}

/// Extracts the message from the payload of a caught panic.
pub fn panic_message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let message = text.or_else(|| payload.downcast_ref::<String>().cloned());
    message.unwrap_or_else(|| "no message".to_owned())
}

/// The reason why a search stopped before it had explored every state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// The limit on depth.
    Depth,
    /// The limit on distinct states.
    States,
    /// The limit on time.
    Time,
    /// The memory limit was reached, an allocation failed, or a level grew to 2³² states.
    Memory,
    /// [`crate::Limits::interrupted`] was set.
    Interruption,
    /// All goals were hit, under [`crate::Until::AllHit`], or one with a
    /// [limit](crate::Space::limit_after) that is reached.
    Goal,
    /// The model panicked.
    Panic,
    /// An I/O error; see [`Outcome::disk`].
    Disk,
    /// A worker of a distributed search was lost or failed.
    Worker,
}

impl Bound {
    /// The bound's name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Depth => "depth",
            Self::States => "states",
            Self::Time => "time",
            Self::Memory => "memory",
            Self::Interruption => "interruption",
            Self::Goal => "goal",
            Self::Panic => "panic",
            Self::Disk => "disk",
            Self::Worker => "worker",
        }
    }
}

/// Whether a search was complete. Only an exhausted search shows that a goal is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every reachable state was explored.
    Exhausted,
    /// The search stopped early.
    Bounded {
        /// The reason for stopping.
        by: Bound,
        /// States discovered but not expanded.
        left: u64,
    },
}

impl Verdict {
    /// The reason for stopping early, if any.
    pub fn bound(self) -> Option<Bound> {
        match self {
            Self::Exhausted => None,
            Self::Bounded { by, .. } => Some(by),
        }
    }

    /// States discovered but not expanded.
    pub fn left(self) -> u64 {
        match self {
            Self::Exhausted => 0,
            Self::Bounded { left, .. } => left,
        }
    }
}

/// The result of a search.
///
/// Threads, spilling and resuming affect only `bytes`, `spilled`, `resumed` and `memo`. Other
/// fields can vary if a time or memory limit, a disk error or the user stopped the search.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Whether the search explored every state or stopped early.
    pub verdict: Verdict,
    /// The number of distinct states.
    pub unique: u64,
    /// The number of levels, including the level of the initial states.
    pub depth: u64,
    /// Generated states and coverage.
    pub counts: Counts,
    /// Each goal with its first violation or witness, which has a shortest path. A
    /// [`GoalKind::Tally`] goal always has `None`, because its matches are only counted.
    pub goals: Vec<(Goal, Option<Hit>)>,
    /// The panic in the model that stopped the search. The counts are those that a single thread
    /// would have reached by then.
    pub panic: Option<Panic>,
    /// An I/O error. If the search ended with [`Bound::Disk`], this error stopped it. Otherwise the
    /// error only means that the checkpoint is missing or out of date.
    pub disk: Option<DiskError>,
    /// The seed of the search's fingerprints.
    pub seed: u64,
    /// Peak memory for states, by the search's own accounting.
    pub bytes: u64,
    /// Bytes written to spill files.
    pub spilled: u64,
    /// The number of levels loaded from a checkpoint: at least one if the search was resumed.
    pub resumed: u64,
    /// Memoization statistics, summed over all workers.
    pub memo: MemoStats,
    pub(crate) levels: Predecessors,
}

impl Outcome {
    /// The first hit of the goal with this name.
    pub fn hit(&self, name: &str) -> Option<Hit> {
        let (_, hit) = self.goals.iter().find(|(goal, _)| goal.name == name)?;
        *hit
    }

    /// Whether every reachable state was explored.
    pub fn exhausted(&self) -> bool {
        self.verdict == Verdict::Exhausted
    }

    /// The reason for stopping early, if any.
    pub fn bound(&self) -> Option<Bound> {
        self.verdict.bound()
    }

    /// How many states each level has.
    pub fn levels(&self) -> impl Iterator<Item = usize> {
        self.levels.sizes()
    }

    /// Whether a goal of this kind was hit.
    pub fn any_hit(&self, sort: GoalKind) -> bool {
        self.goals.iter().any(|(goal, hit)| goal.sort == sort && hit.is_some())
    }
}
