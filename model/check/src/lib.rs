//! The command line of the model checker ([`cli`]), its page in the browser ([`explorer`]), and the
//! verdict on a topic's settings ([`config`]).

#![expect(missing_docs, reason = "an inner crate")]

pub mod cli;
pub mod config;
pub mod explorer;

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
