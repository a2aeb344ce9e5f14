//! Studies that use the model: the suites, the recorded traces, public bug reports, mutation
//! testing, benchmarks, and a port of Kafka's TLA+ modules.
//!
//! Plain `check` runs only the suites, but would wait for all of this to be optimised. The entry
//! points of the others are therefore `#[inline]`, so that the calling crate compiles them.

pub mod bench;
pub mod cases;
pub mod catalogue;
pub mod mutants;
pub mod scripts;
pub mod suite;
pub mod twin;
