//! The tasks that keep a broker's logs: shards, their fetchers, and repairs.

pub mod disk_space;
pub mod first_records;
pub mod handshake;
pub mod link;
pub mod peers;
pub mod repair;
pub mod salvage;
pub mod worker;
