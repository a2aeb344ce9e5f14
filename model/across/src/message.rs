//! The messages that workers exchange.
//!
//! In each level, a worker sends the successors that it generates to their owners, and then a
//! report to everyone. When the search is over, the workers follow the predecessors of each hit
//! back to an initial state, one [`PathStep`] at a time.

use serde::{Deserialize, Serialize};

/// A message from one worker to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Envelope {
    pub to: u32,
    pub from: u32,
    /// The sender's sequence number. States are unpacked in this order.
    pub sequence: u64,
    pub message: Message,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Message {
    States(Batch),
    LevelReport(LevelReport),
    PathStep(PathStep),
}

/// Successor states, sent to the worker that owns them. That worker checks whether they are new.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Batch {
    pub headers: Vec<StateHeader>,
    /// Concatenated rows, if sender and receiver are in one process.
    pub words: Vec<u32>,
    /// Concatenated packed rows, if sender and receiver are in different processes.
    pub bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct StateHeader {
    pub fingerprint: u64,
    /// The fingerprint of the state's predecessor.
    pub parent: u64,
    /// The index of the predecessor's action that leads to the state.
    pub ordinal: u16,
    /// The length of the state's row in the batch, in words or bytes.
    pub len: u32,
}

/// One worker's results for one level, broadcast to all workers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LevelReport {
    /// The number of new states.
    pub new: u64,
    /// The number of new states that were not expanded.
    pub left: u64,
    pub counts: WireCounts,
    /// For each goal, the hit with the smallest fingerprint.
    pub hits: Vec<Option<HitLocation>>,
    pub stop: Option<StopReason>,
    /// Memory used for states.
    pub bytes: u64,
    /// The number of lookups and misses in the memoization cache since the search started.
    pub memo: (u64, u64),
}

/// The state or action that hits a goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HitLocation {
    pub fingerprint: u64,
    /// The action that hits the goal; `None` if the state does.
    pub ordinal: Option<u16>,
}

/// A serializable `levelwise::Counts`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WireCounts {
    generated: u64,
    left_bounds: u64,
    kinds: Vec<u64>,
    refused: Vec<u64>,
    tallies: Vec<u64>,
}

impl From<levelwise::Counts> for WireCounts {
    fn from(counts: levelwise::Counts) -> Self {
        let levelwise::Counts { generated, left_bounds, kinds, refused, tallies } = counts;
        Self { generated, left_bounds, kinds, refused, tallies }
    }
}

impl From<WireCounts> for levelwise::Counts {
    fn from(sums: WireCounts) -> Self {
        let WireCounts { generated, left_bounds, kinds, refused, tallies } = sums;
        Self { generated, left_bounds, kinds, refused, tallies }
    }
}

/// Why a worker did not finish its share of a level. If workers have different reasons, the
/// earliest variant of this enum is reported.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StopReason {
    /// A received state could not be unpacked.
    Unpack,
    /// Different processes could compute different fingerprints for the same state.
    Unrepeatable,
    /// The model panicked in the state with this fingerprint. `None` means that it panicked while
    /// listing the initial states.
    Panic(Option<u64>, String),
    Interruption,
    Memory,
    Time,
    /// The limit that applies after a goal was hit.
    Goal,
}

/// One step backwards along the path to a hit.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct PathStep {
    /// The index of the partly reconstructed path that this step extends.
    pub backtrace: u32,
    /// The predecessor; `None` for an initial state.
    pub parent: Option<u64>,
    /// The index of the predecessor's action, or of the initial state.
    pub ordinal: u16,
}
