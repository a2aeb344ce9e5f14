//! What can end a search before it has seen every state.

use levelwise::Bound;
use serde::{Serialize, Serializer};

/// Why a search is bounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cutoff {
    /// The limit on the depth.
    Depth,
    /// The limit on states.
    States,
    /// The deadline.
    Time,
    /// The limit on memory.
    Memory,
    /// The user has ended it.
    Interruption,
    /// It has found its only goal.
    Goal,
    /// It has found a violation, and has not looked for every other.
    Violation,
    /// It consists of random walks, which were all taken.
    Walks,
    /// Merged steps hide something from a changed rule.
    MergedSteps,
    /// The model panicked.
    Panic,
    /// A rule of the user's gave a result with which the model cannot go on.
    Rules,
    /// A spill file or a checkpoint could not be written.
    Disk,
    /// A worker of a distributed search was lost.
    Worker,
}

impl Cutoff {
    /// The name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Depth => "depth",
            Self::States => "states",
            Self::Time => "time",
            Self::Memory => "memory",
            Self::Interruption => "interruption",
            Self::Goal => "goal",
            Self::Violation => "violation",
            Self::Walks => "walks",
            Self::MergedSteps => "merged steps",
            Self::Panic => "panic",
            Self::Rules => "rules",
            Self::Disk => "disk",
            Self::Worker => "worker",
        }
    }

    /// Whether the searches that would follow this one cannot run either.
    pub fn ends_every_search(self) -> bool {
        matches!(self, Self::Interruption | Self::Time | Self::Disk)
    }
}

impl From<Bound> for Cutoff {
    fn from(bound: Bound) -> Self {
        match bound {
            Bound::Depth => Self::Depth,
            Bound::States => Self::States,
            Bound::Time => Self::Time,
            Bound::Memory => Self::Memory,
            Bound::Interruption => Self::Interruption,
            Bound::Goal => Self::Goal,
            Bound::Panic => Self::Panic,
            Bound::Disk => Self::Disk,
            Bound::Worker => Self::Worker,
        }
    }
}

impl Serialize for Cutoff {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}
