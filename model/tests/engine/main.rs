//! The integration tests of the engine, in one binary so that they link once.

mod checker;
mod differences;
mod disk;
mod graph;
mod interner;
mod kip320;
mod naive;
mod planted;
mod samples;
