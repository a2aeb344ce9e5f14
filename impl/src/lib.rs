//! A replica of one Kafka partition: protocol core, log, wire codecs and the shell around them.
//!
//! The core ([`replica`], [`controller`]) makes the decisions and touches no clock, file or socket.
//! [`log`] stores records on a [`disk`], [`wire`] encodes Kafka's messages, and [`node`] connects
//! them. [`data`] is a broker's data folder, and [`server`] the broker. [`demo`], [`dump`] and
//! [`compare`] are commands of the `klog` binary, and [`operator`] has those for a running cluster.
//!
//! Labels such as F5 or E1 name the rules in `docs/protocol.md`.

pub mod client;
pub mod compare;
pub mod controller;
pub mod data;
pub mod demo;
mod deprecated;
pub mod disk;
pub mod dump;
mod groups;
pub mod log;
pub mod node;
pub mod operator;
mod partition;
mod properties;
pub mod replica;
pub mod security;
pub mod server;
pub mod types;
pub mod wire;
pub mod witness;
