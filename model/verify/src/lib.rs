//! Decides whether a protocol is safe, and explains why it is not.

#![expect(missing_docs, reason = "an inner crate")]

// What a user can name.
pub mod cases;
pub mod epochs;
pub mod foreign;
pub mod in_force;
pub mod invariants;
pub mod names;
pub mod protocol_file;
pub mod rule;
pub mod scripts;
pub mod stories;
pub mod suite;
pub mod traces;

// Which searches it takes.
pub mod change;
pub mod large_bounds;
pub mod prove;
pub mod sweep;

// What they show.
pub mod abort;
pub mod vacuity;
pub mod verdict;

// Why.
pub mod account;
pub mod annotation;
pub mod paths;

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
