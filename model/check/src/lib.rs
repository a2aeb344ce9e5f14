//! The two front ends of the model checker: the command line ([`cli`]) and the page in the browser
//! ([`explorer`]). [`config`] combines searches into an answer about a topic's settings.
//!
//! Neither knows a protocol rule. Rules and searches are in `klog-model`; the descriptions and
//! drawings of states are in `klog-show`. Both read [`names`] and a one-line [`rule`] alike.

#![expect(missing_docs, reason = "an inner crate")]

pub mod cause;
pub mod cli;
pub mod config;
pub mod explorer;
pub mod help;
pub mod names;
mod parallel;
pub mod prove;
pub mod question;
pub mod refusal;
pub mod rule;
pub mod screen;
pub mod sweep;

// What a user of `klog_conform::explore::WithCode` has to name; these paths are stable.
pub use explorer::{library, models, serve};
