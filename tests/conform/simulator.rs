//! Whole brokers in one thread, on a simulated clock, network and disk. A seed determines every byte.
#![allow(dead_code, reason = "the run that uses the machine comes next")]

mod chance;
mod clients;
mod disk;
mod executor;
mod machine;
mod network;
mod world;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// A broker's panic must not end the simulation.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
