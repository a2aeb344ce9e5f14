//! The commands of maintainers. `cargo xtask help` lists them.

#![expect(missing_docs, reason = "an inner crate")]

// Replaces the implementation with a copy whose mutants can be switched on at run time.
#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;
#[cfg(feature = "mutants")]
extern crate klog_mutated as klog_core;

// Generated files.
pub mod core_set;
pub mod kafka_traces;
pub mod record;

// Checks of the real code, and of those checks.
pub mod graph;
#[cfg(feature = "mutants")]
pub mod mutants;

// Checks of the model and its search.
pub mod cross_check;
pub mod rule_mutants;
pub mod thresholds;

// Measurements.
pub mod bench;
pub mod walks;
