//! Runs whole brokers under failures, and judges what they did.
//!
//! [`simulator`] runs them on a simulated clock, network and disk.
//! [`judge`] checks that the model allows every step in their logs.

pub mod judge;
#[expect(missing_docs, reason = "the names say it")]
pub mod reach;
pub mod report;
pub mod rng;
pub mod simulator;
