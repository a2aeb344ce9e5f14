//! The two front ends of the model checker: the command line ([`cli`]) and the page in the browser
//! ([`explorer`]).
//!
//! Neither knows a protocol rule. Rules and searches are in `klog-model`; the descriptions and
//! drawings of states are in `klog-show`.

#![expect(missing_docs, reason = "an inner crate")]

pub mod cli;
pub mod explorer;

// What a user of `klog_conform::explore::WithCode` has to name; these paths are stable.
pub use explorer::{library, models, serve};
