//! A Rust port (the *twin*) of the public TLA+ modules of hachikuji/kafka-specification, so that
//! state counts, depths and verdicts can be compared with TLC's.

pub mod run;

// The modules' steps are there, so that the default build optimises them.
#[doc(inline)]
pub use klog_search::twin::*;
