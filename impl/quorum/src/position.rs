//! How far a member has come.

use crate::messages::EntryId;

/// A voter's term and last log entry.
#[derive(Clone, Copy, Default)]
pub struct Position {
    pub term: u64,
    pub last: Option<EntryId>,
}

impl Position {
    /// Returns the higher term and the higher last entry.
    pub fn join(self, other: Self) -> Self {
        Self { term: self.term.max(other.term), last: self.last.max(other.last) }
    }

    pub fn has_reached(self, other: Self) -> bool {
        self.term >= other.term && self.last >= other.last
    }

    /// Counts the entries, including those that a snapshot has replaced.
    pub fn entries(self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }
}
