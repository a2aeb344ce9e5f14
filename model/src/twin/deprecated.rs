//! Former names in `twin` and `bench`, kept so that existing programs still compile.

#![allow(missing_docs, reason = "each item points to its replacement")]

pub mod bench {
    #[deprecated(note = "renamed to `Measurement`")]
    pub type Measured = crate::bench::Measurement;
}

pub mod twin {
    pub use crate::twin::{ActionName as Published, Arguments as Who};

    #[deprecated(note = "renamed to `Permutation`")]
    pub type Order = crate::twin::Permutation;

    #[deprecated(note = "renamed to `LeaderAndIsr`")]
    pub type Said = crate::twin::LeaderAndIsr;
}

pub mod async_isr {
    #[deprecated(note = "renamed to `VersionedIsr`")]
    pub type Versioned = crate::twin::async_isr::VersionedIsr;
}

pub mod run {
    pub use crate::twin::run::Spec as Published;
}

impl crate::twin::Log {
    #[deprecated(note = "renamed to `CAPACITY`")]
    pub const ROOM: u8 = Self::CAPACITY;

    #[deprecated(note = "renamed to `MAX_RECORDS`")]
    pub const MOST_RECORDS: u8 = Self::MAX_RECORDS;
}

impl crate::twin::Requests {
    #[deprecated(note = "renamed to `CAPACITY`")]
    pub const ROOM: u8 = Self::CAPACITY;
}

impl crate::twin::State {
    #[deprecated(note = "renamed to `MAX_REPLICAS`")]
    pub const MOST_REPLICAS: u8 = Self::MAX_REPLICAS;
}

impl crate::twin::async_isr::State {
    #[deprecated(note = "renamed to `MAX_REPLICAS`")]
    pub const MOST_REPLICAS: u8 = Self::MAX_REPLICAS;

    #[deprecated(note = "renamed to `MAX_OFFSET`")]
    pub const MOST_OFFSET: u8 = Self::MAX_OFFSET;

    #[deprecated(note = "renamed to `MAX_VERSION`")]
    pub const MOST_VERSION: u8 = Self::MAX_VERSION;
}

impl crate::twin::async_isr::AsyncIsr {
    #[deprecated(note = "renamed to `BLOCKING_GUARD`")]
    pub const REFUSES: crate::twin::async_isr::Guard = Self::BLOCKING_GUARD;
}
