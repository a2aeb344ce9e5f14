//! Decides whether a protocol is safe, and explains why it is not.
//!
//! [`verify`] takes a [`Question`] and returns an [`Answer`]. `examples/verify.rs` calls it. A
//! caller that chooses the engine, the limits or a display of progress runs a [`Plan`] instead.

#![expect(missing_docs, reason = "an inner crate")]

// What is asked, and what a user can name.
pub mod cases;
pub mod epochs;
pub mod foreign;
pub mod in_force;
pub mod invariants;
pub mod names;
pub mod protocol_file;
mod question;
pub mod rule;
pub mod scripts;
mod selection;
pub mod stories;
pub mod suite;
pub mod traces;

// Which searches it takes.
pub mod change;
mod large_bounds;
mod options;
mod plan;
pub mod prove;
mod run;
pub mod sweep;

// What they show.
pub mod abort;
mod answer;
pub mod vacuity;
pub mod verdict;

// Why.
pub mod account;
pub mod annotation;
pub mod counterexample;
pub mod paths;

use klog_search::Limits;
use klog_terminal::parallel::threads;

pub use answer::{Answer, Error};
pub use options::{Checkpoint, Engine, Listener, Options};
pub use plan::Plan;
pub use question::{Overrides, Question};
pub use verdict::Verdict;

/// Answers a question on all cores, as `check run` does by default.
pub fn verify(question: &Question) -> Result<Answer, Error> {
    let limits = Limits { threads: threads(None), ..Limits::default() };
    Plan::new(question, &Options::default())?.run(&limits, &())
}

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
