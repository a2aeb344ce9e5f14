//! What uses the search: its reports, the suites, the recorded traces, public bug reports, mutation
//! testing, benchmarks, and a port of Kafka's TLA+ modules.
//!
//! A search spends no time here, so the default build does not optimise this crate.
//!
//! This crate is internal, and its API can change in any release. Depend on `klog-model` instead.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod cases;
pub mod memory;
pub mod report;
pub mod scripts;
pub mod suite;
pub mod text;
pub mod walks;
