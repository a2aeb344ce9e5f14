//! Apache Kafka as a witness of what the model says about it.
//!
//! [`java`] builds the project in `tests/conform/java/`. A [`witness`] takes the steps of a trace on
//! Kafka's own classes, and is never told what to expect. [`compare`] finds where that is not what
//! the trace says, and [`verdict`] why: a fault of the rung `kafka-4.x`, one of the [`limits`], or
//! nobody knows. [`walks`] makes traces of that rung, and [`findings`] judges Kafka's state along
//! them and names the cause, among the [`gaps`] or beyond.

pub mod compare;
pub mod findings;
pub mod gaps;
pub mod java;
pub mod limits;
pub mod verdict;
pub mod walks;
pub mod witness;
