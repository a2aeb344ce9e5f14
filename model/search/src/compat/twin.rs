//! The former names of the TLA+ port's constants.

use crate::twin::{Log, Requests, State, async_isr};

impl Log {
    #[deprecated(note = "renamed to `CAPACITY`")]
    pub const ROOM: u8 = Self::CAPACITY;

    #[deprecated(note = "renamed to `MAX_RECORDS`")]
    pub const MOST_RECORDS: u8 = Self::MAX_RECORDS;
}

impl Requests {
    #[deprecated(note = "renamed to `CAPACITY`")]
    pub const ROOM: u8 = Self::CAPACITY;
}

impl State {
    #[deprecated(note = "renamed to `MAX_REPLICAS`")]
    pub const MOST_REPLICAS: u8 = Self::MAX_REPLICAS;
}

impl async_isr::State {
    #[deprecated(note = "renamed to `MAX_REPLICAS`")]
    pub const MOST_REPLICAS: u8 = Self::MAX_REPLICAS;

    #[deprecated(note = "renamed to `MAX_OFFSET`")]
    pub const MOST_OFFSET: u8 = Self::MAX_OFFSET;

    #[deprecated(note = "renamed to `MAX_VERSION`")]
    pub const MOST_VERSION: u8 = Self::MAX_VERSION;
}

impl async_isr::AsyncIsr {
    #[deprecated(note = "renamed to `BLOCKING_GUARD`")]
    pub const REFUSES: async_isr::Guard = Self::BLOCKING_GUARD;
}
