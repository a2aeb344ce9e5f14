//! The commands of maintainers. `cargo xtask help` lists them.

#![expect(missing_docs, reason = "an inner crate")]

// Generated files.
pub mod core_set;
pub mod kafka_traces;
pub mod record;

// Checks of the real code, and of those checks.
pub mod graph;

// Checks of the model and its search.
pub mod cross_check;
pub mod rule_mutants;
pub mod thresholds;

// Measurements.
pub mod bench;
pub mod walks;
