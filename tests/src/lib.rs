//! Replays the model's traces on the real replica and controller.
//!
//! [`replay`] follows a trace, and compares everything observable after each step. [`adapter`]
//! drives real brokers through those steps, with the frames that they send themselves. [`exempt`]
//! accounts for the replica's fields, so that none escapes the comparison by accident.
//!
//! This crate is internal, and its API can change in any release. Depend on `klog-conform` instead.

// Replaces the implementation with a copy whose mutants can be switched on at run time.
#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

pub mod adapter;
pub mod exempt;
pub mod replay;
