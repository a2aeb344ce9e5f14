//! Runs whole brokers in one thread, on a simulated clock, network and disk.
//!
//! A seed determines a run exactly. docs/contributing/simulator.md is the user's guide.
//!
//! | file | job |
//! |---|---|
//! | `plan.rs`, `swarm.rs` | describe a run, and generate that plan from a seed |
//! | `day.rs` | generates an ordinary day, on which nothing fails |
//! | `kinds.rs` | names the kind of each failure, for the report of what was tried |
//! | `run.rs` | starts the brokers, injects the failures, heals the cluster, and checks the run |
//! | `clients.rs` | runs the workload, and finds anomalies in the responses |
//! | `copies.rs` | tracks which committed records still have a copy after the failures |
//! | `shrink.rs`, `story.rs` | minimize a failed run, and print its timeline |
//! | `world.rs`, `machine.rs` | simulate the machines, and implement a broker's `Host` |
//! | `executor.rs`, `network.rs`, `disk.rs` | simulate tasks and time, connections, and files |
//!
//! CONTRIBUTING.md explains how to add a kind of failure.

mod chance;
pub(crate) mod clients;
mod copies;
mod day;
mod disk;
mod executor;
mod kinds;
mod machine;
mod names;
mod network;
mod plan;
mod run;
mod shrink;
mod story;
mod swarm;
#[cfg(test)]
mod tests;
mod world;

pub use copies::Survival;
pub use plan::Plan;
pub use run::{Outcome, run};
pub use shrink::shrink;
pub use swarm::EVERYTHING;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex even if it is poisoned, because a broker's panic must not end the simulation.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
