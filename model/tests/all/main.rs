//! The tests of the model's public API, in one binary so that it links once.

mod across;
mod failures;
mod own_rules;
mod reductions;
mod search;
mod trace_format;

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
