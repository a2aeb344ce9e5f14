//! The paths of the releases up to 0.2: those of `klog_search::compat`, and this crate's.
//!
//! A type here is *closed*: it has exactly the released fields or variants, so that old programs
//! still compile. It converts to today's *open* type of the same name, which does the work.

#![allow(deprecated, missing_docs, reason = "the open items have the documentation")]

pub mod mutants;
pub mod report;
mod studies;

pub use klog_search::compat::{
    bfs, broker, client, controller, fault, network, node, proposed, protocol, record, recovery,
    row, rules, scenario, state, system,
};
pub use report::text;
pub use studies::{bench, cases, catalogue, scripts, suite, twin};

pub mod search {
    pub use klog_search::compat::search::*;

    pub use super::{report, text};
}
