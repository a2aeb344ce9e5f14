//! The command line of the model checker ([`cli`]), and its page in the browser ([`explorer`]).

#![expect(missing_docs, reason = "an inner crate")]

pub mod cli;
pub mod explorer;

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
