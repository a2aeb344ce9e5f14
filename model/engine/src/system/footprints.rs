//! Declarations of what a system's steps depend on, so that visits can be memoized.
//!
//! The search caches a step's changes under a hash of its [`Footprint`], and reuses them in every
//! state that agrees on that part. A [`Summary`] lets a step depend on less than a whole actor.
//!
//! For example, take the delivery of the oldest message of queue `q` to actor 2, which reads
//! nothing else. Its footprint has `actors: 1 << 2` and `consumes: Some((q, 1))`. The step is then
//! executed once for each pair of that actor's state and that message, whatever the rest of the
//! state is.

use super::System;

/// The part of a state that one choice depends on.
///
/// The step's successor, the bounds check, the guards and the goals that are evaluated on steps
/// must depend only on this part. A step may send to any queue. Any other *write* outside the
/// footprint is detected, and the step is then not memoized. A *read* outside the footprint makes
/// the search wrong, so check the results against a search without footprints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// Identifies the choice. Footprints with the same id must agree in all other fields.
    pub choice: u64,
    /// Bit mask of the actors whose whole state is included.
    pub actors: u64,
    /// Bit mask of the actors for which only [`Summary::exposed`] is included.
    pub peers: u64,
    /// Whether every other actor's [`Summary::narrow`] is included.
    pub others: bool,
    /// Bit mask of the included queues, as grouped by [`System::queue_group`].
    pub queues: u64,
    /// Like `queues`, but the step reads only the newest message of each queue.
    pub tails: u64,
    /// A queue and a count n. The step removes the queue's first n messages, reads only the n-th,
    /// and sends nothing to that queue.
    pub consumes: Option<(u64, usize)>,
    /// Whether the state's plain integers ([`System::words`]) are included.
    pub words: bool,
}

/// The parts of an actor's state that serve as memoization keys, each as a number or a hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The part that [`System::choices`] reads.
    pub enabling: u64,
    /// The part that is read by [`System::discards`], and by steps that set [`Footprint::others`].
    pub narrow: u64,
    /// The part that can affect the next [`System::World`] if the step leaves this actor unchanged.
    pub wide: u64,
    /// The part that, together with `wide`, can affect the next [`System::World`] if the step
    /// changes this actor. The cache key includes its values before and after the step.
    pub exposed: u64,
}

/// An interned part of a state.
#[derive(Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Component<'a, S: System> {
    Local(usize, &'a S::Local),
    World(&'a S::World),
    Message(&'a S::Message),
}

/// The predicted effect of [`System::canonicalize`] on a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CanonicalForm {
    /// The state is already canonical.
    Same,
    /// Canonicalization renames each actor's state and each message, and keeps their positions. The
    /// number identifies the renaming: each new value depends only on it and the old value.
    Renamed(u8),
    /// The effect is not known, so `canonicalize` must be called.
    Unknown,
}
