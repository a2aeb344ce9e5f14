//! Conformance checking: klog, Apache Kafka or your own broker against the model.
//!
//! Import from [`open`], whose types can grow. The paths of the releases up to 0.2 still work, but
//! are not shown here. The code is in `tests/replay`, `tests/simulator` and `tests/conform`.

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
pub mod open {
    #[cfg(feature = "mutants")]
    #[doc(inline)]
    pub use klog_harness::mutants;
    #[doc(inline)]
    pub use klog_harness::{class, corrupt, explore, files, kafka, lockstep, nearest, own, script};
    #[doc(inline)]
    pub use klog_replay::{adapter, exempt, replay};
    #[doc(inline)]
    pub use klog_sim::{chaos, judge, rng, simulator};
}

pub use klog_harness::main;
