//! Conformance checking: the only crate that depends on both the model and the implementation.
//!
//! New code imports from [`open`], whose types can grow. Every other path of this crate belongs to
//! a release whose types cannot, and converts to the open ones.

// Replaces the implementation with a copy whose mutants can be switched on at run time.
#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

/// The checks, in both directions.
///
/// From the model to the implementation:
///
/// - [`adapter::Cluster`](open::adapter::Cluster) drives real brokers and a real controller through
///   the model's steps, using the frames they send themselves.
/// - [`replay`](open::replay) follows a trace and compares everything observable after each step.
///   [`exempt`](open::exempt) accounts for every field of the replica, so that none escapes the
///   comparison by accident.
/// - [`lockstep`](open::lockstep) does the same on every edge of a state graph,
///   [`cover`](open::cover) in the fewest steps.
/// - [`core_set`](open::core_set) finds traces that cover every class of step;
///   [`corrupt`](open::corrupt) checks that altered traces are rejected.
/// - [`explore`] shows the implementation in the browser.
/// - [`own`](open::own) runs a third-party broker instead of `klog`; [`kafka`](open::kafka) runs
///   Apache Kafka.
///
/// From the implementation to the model, [`log_validation`](open::log_validation) checks that the
/// model allows what a simulated cluster did, and [`judge`] what real processes did.
/// [`anomalies`](open::anomalies) checks the client histories of both directions.
#[path = ""]
pub mod open {
    pub mod adapter;
    pub mod anomalies;
    pub mod chaos;
    pub mod class;
    pub(crate) mod cli;
    pub mod core_set;
    pub mod corrupt;
    pub mod cover;
    pub mod crash_points;
    pub(crate) mod drill;
    pub(crate) mod drivers;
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
    pub(crate) mod pipe;
    pub(crate) mod reach;
    pub mod replay;
    pub mod rng;
    pub mod script;
    pub mod simulator;
}

mod compat;

pub use crate::compat::*;
#[doc(hidden)]
pub use crate::open::cli::main;
