//! Waiting in real time, for the tests that run brokers.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// The timeout of a wait. It is long enough for a slow machine, so only a failing test reaches it.
pub const PATIENCE: Duration = Duration::from_secs(60);

pub fn pause(time: Duration) {
    std::thread::sleep(time);
}

/// Repeats `attempt` until it succeeds. Panics with its last error after [`PATIENCE`].
#[track_caller]
pub fn retry<T, E: Display>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(result) => return result,
            Err(error) => assert!(began.elapsed() < PATIENCE, "timed out waiting: {error}"),
        }
        pause(Duration::from_millis(10));
    }
}
