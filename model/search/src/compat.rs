//! The paths of the releases up to 0.2: their closed types, and the former names of items.
//!
//! A closed type converts to the open type of the same name, which documents it and does the work.
//! This module uses the rest of the crate, and never the other way around. Its functions are
//! `#[inline]`, so that only a program that calls them waits for them to compile.
//!
//! A type is *closed* if it has exactly the fields or variants that were released, so that old
//! programs still compile. Its *open* counterpart is today's type, which may grow.

#![allow(deprecated, missing_docs, reason = "the open items have the documentation")]

pub(crate) mod former;
pub mod job;
pub mod network;
mod partition;
pub mod search;
pub mod state;
pub mod system;
mod twin;

pub use klog_protocol::compat::{broker, controller, fault, node, protocol, recovery, rules};
pub use search::{record, scenario};

pub use crate::bfs;
pub use klog_protocol::proposed;

pub mod client {
    pub use super::node::Client;
}

pub mod row {
    pub use super::state::{Budgets, State as Whole, StateExt as Row, StateView as RowView};
}
