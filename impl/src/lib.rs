//! A replica of one Kafka partition: protocol core, log, wire codecs and the shell around them.
//!
//! The core ([`replica`], [`controller`]) makes the decisions and touches no clock, file or socket.
//! [`storage`] keeps the records, and [`wire`] encodes Kafka's messages. [`server`] is the broker
//! around them, and [`node`] that broker with one partition. [`cli`] has the tools of the binary.
//!
//! Labels such as F5 or E1 name the rules in `docs/protocol.md`.

pub mod cli;
pub mod client;
pub mod controller;
mod deprecated;
mod groups;
pub mod node;
mod partition;
mod properties;
pub mod replica;
pub mod security;
pub mod server;
pub mod storage;
pub mod types;
pub mod wire;
pub mod witness;

pub use cli::{compare, demo, dump, operator};
pub use storage::{data, disk, log};
