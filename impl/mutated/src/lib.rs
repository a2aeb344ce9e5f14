//! `klog` with mutants that can be enabled at run time.
//!
//! The build script weaves the mutants of `build/table.rs` into the sources of `klog`. Only the
//! conformance tests depend on this crate, behind a feature that release builds reject.

// The unit tests in these sources belong to `klog`. `test = false` is not enough to skip them:
// `cargo test --lib` and `cargo test NAME` override it.
#![cfg(not(test))]
#![allow(
    clippy::all,
    clippy::pedantic,
    missing_docs,
    unused,
    unused_comparisons,
    reason = "generated from the sources of `klog`, which are linted there"
)]

// Only the build script needs this dependency, for the path of its sources.
use klog as _;

pub mod mutant;

mod klog_core {
    use crate::mutant;

    include!(concat!(env!("OUT_DIR"), "/klog_core/lib.rs"));
}

mod klog_quorum {
    use crate::mutant;

    include!(concat!(env!("OUT_DIR"), "/klog_quorum/lib.rs"));
}

include!(concat!(env!("OUT_DIR"), "/klog/lib.rs"));
