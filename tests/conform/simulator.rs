//! Whole brokers in one thread, on a simulated clock, network and disk. A seed decides every byte.
//!
//! | file | job |
//! |---|---|
//! | `plan.rs`, `swarm.rs` | what happens in a run, and how a seed chooses it |
//! | `run.rs` | starts the brokers, brings the failures about, heals, and asks the judges |
//! | `clients.rs` | the work, and the anomalies in what clients were told |
//! | `copies.rs` | which committed records the failures have left a copy of |
//! | `shrink.rs`, `story.rs` | a failed run, made small and put into words |
//! | `world.rs`, `machine.rs` | the machines, and one of them as a broker's `Host` |
//! | `executor.rs`, `network.rs`, `disk.rs` | tasks and time, connections, and files |

mod chance;
mod clients;
mod copies;
mod disk;
mod executor;
mod machine;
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

use std::sync::{Mutex, MutexGuard, PoisonError};

/// A broker's panic must not end the simulation.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
