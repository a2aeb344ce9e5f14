//! The only place where the two worlds meet.
//!
//! A trace is what the model says. [`adapter::Cluster`] drives the real brokers and the real
//! controller through the same steps, on the frames that they send themselves, and
//! [`replay`] compares everything that can be seen after every step. [`exempt`] lists each field of
//! the real replica with what became of it in the comparison, so that nothing is left out by
//! accident. [`lockstep`] does the same on every edge of a scenario's graph, [`cover`] along few
//! steps. [`core_set`] finds traces that show every class of step, and [`corrupt`] changes them.
//! [`explore`] shows the real code in the browser. [`own`] takes the brokers of somebody else in
//! the place of the real ones. [`kafka`] takes the same steps to Apache Kafka.

#[cfg(all(feature = "mutants", not(debug_assertions)))]
compile_error!("the feature `mutants` makes mistakes on purpose: build it without --release");

// The real code with known mistakes in the place of the real code.
#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

pub mod adapter;
pub mod anomalies;
pub mod back;
pub mod chance;
pub mod class;
pub mod core_set;
pub mod corrupt;
pub mod cover;
pub mod crash_points;
pub mod exempt;
pub mod explore;
pub mod files;
pub mod graph;
pub mod kafka;
pub mod lockstep;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod nearest;
pub mod own;
pub mod replay;
pub mod script;
