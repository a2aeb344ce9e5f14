//! The paths of the releases up to 0.2: their closed types, and the former names of items.
//!
//! A *closed* type cannot gain a field or a variant, so that programs written for those releases
//! still compile. It converts to the *open* type of the same name, which documents it and does the
//! work.
//!
//! This module uses the rest of the crate, and never the other way around. Its functions are
//! `#[inline]`, so that only a program that calls them waits for them to compile.

#![allow(deprecated, missing_docs, reason = "the open items have the documentation")]

/// Implements `Display` for closed types. For example, `display_as_open!(Finding)` makes a
/// `Finding` print as `finding.to_open()` does.
macro_rules! display_as_open {
    ($($closed:ty),*) => {$(
        impl std::fmt::Display for $closed {
            #[inline]
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(&klog_terms::compat::Released::to_open(self), f)
            }
        }
    )*};
}

pub mod anomalies;
pub mod back;
mod checks;
mod convert;
pub mod kafka;
pub mod log_validation;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod own;
mod paths;

pub use klog_sim::{chaos, judge, rng, simulator};

pub use crate::explore;
pub use checks::{corrupt, cover, crash_points, exempt, lockstep, nearest};
pub use klog_replay::compat::{adapter, replay};
pub use paths::{class, core_set, files, graph, script};

pub mod chance {
    pub use super::rng::{SplitMix64 as Dice, XorShift as Stream};
}
