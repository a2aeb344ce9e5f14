//! A replica of one Kafka partition: protocol core, log, wire codecs and the I/O code (the shell)
//! around them.
//!
//! `klog-core` ([`replica`], [`controller`]) decides, and touches no clock, file or socket.
//! [`storage`] keeps the records, and [`wire`] encodes Kafka's messages. [`server`] is the broker
//! around them, and [`node`] is the same broker reduced to one partition. [`cli`] has the
//! subcommands of `klog`.
//!
//! Comments cite rules, such as rule F5, from `docs/protocol.md`. They cite gaps in Kafka, such as
//! gap X1, from `docs/findings.md`, and public bug reports, such as bug B07, from
//! `check list cases`.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod cli;
pub mod client;
mod groups;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
pub mod node;
mod partition;
pub mod process_log;
mod properties;
pub mod security;
pub mod server;

#[doc(inline)]
pub use klog_core::{controller, replica, types};
pub use {klog_storage as storage, klog_wire as wire};
