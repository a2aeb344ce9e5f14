//! The tools of the `klog` binary. [`operator`] has those for a running cluster.

pub mod compare;
pub mod demo;
pub mod dump;
pub mod operator;
