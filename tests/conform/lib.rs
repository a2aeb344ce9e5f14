//! The command `conform`, and what only it needs: the drills, their drivers, and the harness for
//! Apache Kafka.

// Replaces the implementation with a copy whose mutants can be switched on at run time.
#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

pub mod budgets;
#[expect(missing_docs, reason = "an inner module, which xtask shares")]
pub mod cli;
pub mod corrupt;
mod drill;
mod drivers;
pub mod explore;
pub mod files;
pub mod kafka;
pub mod logs_v1;
#[cfg(feature = "mutants")]
pub mod mutants;

pub use cli::main;
