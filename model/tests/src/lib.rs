//! What the tests of the model and of the engine share with the benchmarks.

pub mod exact;
pub mod samples;
