//! Conformance checking: the only crate that depends on both the model and the implementation.
//!
//! From the model to the implementation:
//!
//! - [`adapter::Cluster`] drives real brokers and a real controller through the model's steps,
//!   using the frames they send themselves.
//! - [`replay`] follows a trace and compares everything observable after each step. [`exempt`]
//!   accounts for every field of the replica, so that none escapes the comparison by accident.
//! - [`lockstep`] does the same on every edge of a state graph, [`cover`] in the fewest steps.
//! - [`core_set`] finds traces that cover every class of step; [`corrupt`] checks that altered
//!   traces are rejected.
//! - [`explore`] shows the implementation in the browser.
//! - [`own`] runs a third-party broker instead of `klog`; [`kafka`] runs Apache Kafka.
//!
//! From the implementation to the model, [`log_validation`] checks that the model allows what a
//! simulated cluster did, and [`judge`] what real processes did. [`anomalies`] checks the client
//! histories of both directions.

// Replaces the implementation with a copy whose mutants can be switched on at run time.
#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

pub mod adapter;
pub mod anomalies;
pub mod chaos;
pub mod class;
mod cli;
pub mod core_set;
pub mod corrupt;
pub mod cover;
pub mod crash_points;
mod deprecated;
pub mod exempt;
pub mod explore;
pub mod files;
pub mod graph;
pub mod judge;
pub mod kafka;
pub mod lockstep;
pub mod log_validation;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod nearest;
pub mod own;
pub mod replay;
pub mod rng;
pub mod script;
pub mod simulator;

#[doc(hidden)]
pub use crate::cli::main;
pub use crate::deprecated::root::*;
