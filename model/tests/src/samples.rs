//! Sample models for tests, benchmarks and examples.
//!
//! | module | models | exercises |
//! |---|---|---|
//! | [`beacons`] | stations that poll a beacon | timers: set, renewed, cancelled, fired |
//! | [`tickets`] | machines that issue numbers | crashes, recovery, stable storage |
//! | [`parcels`] | a depot that sends to doors | each network, lossy or not, equal messages |
//! | [`relay`] | teams that pass a baton | a history of sent and received messages |
//! | [`dice`] | players that throw dice | random choices: made, repeated, withdrawn |
//! | [`tides`] | neighbours that outbid each other | a boundary |
//! | [`election`] | servers that elect a leader | a larger protocol, in any size |
//! | [`grid`] | counters | closed formulas for every count |
//! | [`jugs`] | two jugs and a tap | no-op actions |
//! | [`slide`] | a sliding puzzle | known counts, up to 181,440 |
//! | [`mutex`] | Peterson's algorithm | several initial states |
//!
//! The last four are plain [`Model`](stateright::Model)s, the others actor models.
//!
//! # Fingerprint collisions in stateright
//!
//! Stateright identifies a state by its hash alone, and its sets and maps
//! ([`HashableHashSet`](stateright::util::HashableHashSet)) do not hash their length. With two
//! adjacent sets, such as the timers or random choices of neighbouring actors, the hash does not
//! show which one holds an element, so distinct states can collide. Each actor model documents
//! whether it is affected.

pub mod beacons;
pub mod dice;
pub mod election;
pub mod grid;
pub mod jugs;
pub mod mutex;
pub mod parcels;
pub mod relay;
pub mod slide;
pub mod tickets;
pub mod tides;

use std::hash::Hash;

use stateright::actor::{LossyNetwork, Network};

/// The delivery semantics of a sample model's network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Wire {
    /// Messages are delivered in any order, any number of times.
    Duplicating,
    /// Messages are delivered in any order, without duplicates.
    NonDuplicating,
    /// Messages between each sender and receiver are delivered in order, without duplicates.
    Ordered,
}

impl Wire {
    /// Every variant.
    pub const ALL: [Self; 3] = [Self::Duplicating, Self::NonDuplicating, Self::Ordered];

    /// An empty network with these semantics.
    pub fn network<M: Eq + Hash>(self) -> Network<M> {
        match self {
            Self::Duplicating => Network::new_unordered_duplicating([]),
            Self::NonDuplicating => Network::new_unordered_nonduplicating([]),
            Self::Ordered => Network::new_ordered([]),
        }
    }
}

fn lossy(yes: bool) -> LossyNetwork {
    if yes { LossyNetwork::Yes } else { LossyNetwork::No }
}
