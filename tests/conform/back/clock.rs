//! How long a thread has worked. Others use the machine too, so the time on the wall says little.

use std::fs;
use std::time::{Duration, Instant};

/// A measurement under way.
#[derive(Debug)]
pub struct Work {
    on_wall: Instant,
    on_core: Option<Duration>,
}

impl Work {
    /// Begins now, for the thread that asks.
    pub fn begin() -> Self {
        Self { on_wall: Instant::now(), on_core: on_core() }
    }

    /// The time that the thread was on a core since; where the system does not tell, all time.
    pub fn done(&self) -> Duration {
        match (self.on_core, on_core()) {
            (Some(then), Some(now)) => now.saturating_sub(then),
            _ => self.on_wall.elapsed(),
        }
    }
}

/// Linux counts it in nanoseconds.
fn on_core() -> Option<Duration> {
    let told = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    told.split_whitespace().next()?.parse().ok().map(Duration::from_nanos)
}
