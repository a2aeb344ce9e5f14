//! The two front ends of the model checker: the command line ([`cli`]) and the page in the browser
//! ([`explorer`]). Both use the same parsers for [`names`] and for a one-line [`rule`]. [`config`]
//! combines searches into a verdict on a topic's settings, and [`account`] narrates a loss for
//! all of them.
//!
//! The protocol's rules are in `klog-model`, and the searches in `klog-search`. The descriptions
//! and drawings of states are in `klog-show`.

#![expect(missing_docs, reason = "an inner crate")]

pub mod account;
pub mod cases;
pub mod change;
pub mod cli;
pub mod config;
pub mod explorer;
pub mod given;
mod invariants;
mod large;
pub mod names;
pub mod protocol_file;
pub mod prove;
pub mod question;
pub mod refusal;
pub mod report;
pub mod rule;
pub mod scripts;
pub mod stories;
pub mod subject;
pub mod suite;
pub mod sweep;

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
