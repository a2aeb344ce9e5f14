//! The commands of `conform`, and the checks that need more than a replay or the simulator: every
//! edge of a state graph, a user's broker, Apache Kafka, and the drills.
//!
//! This crate is internal, and its API can change in any release. Depend on `klog-conform` instead.

// Replaces the implementation with a copy whose mutants can be switched on at run time.
#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

pub mod budgets;
pub mod class;
#[expect(missing_docs, reason = "an inner module, which xtask shares")]
pub mod cli;
pub mod corrupt;
pub mod crash_points;
mod drill;
mod drivers;
pub mod explore;
pub mod files;
pub mod kafka;
pub mod lockstep;
pub mod logs_v1;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod nearest;
pub mod own;
mod pipe;
pub mod script;

pub use cli::main;
