//! What a broker knows of its own hangs, and what it has decided to do about them.
//!
//! A task *hangs* if it has work, but has completed no step for a while. A broker is *stuck* while
//! any of its tasks hangs. `watchdog.rs` finds that out, and `stepping_down.rs` acts on it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::Pulse;

use super::frames::lock;

/// The tasks that hang, each with the time since its last step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hangs {
    /// The shards, by number.
    pub shards: BTreeMap<usize, Duration>,
    /// The writes to the quorum's folder.
    pub voter: Option<Duration>,
    /// The folders in which a call hangs.
    pub folders: BTreeSet<PathBuf>,
}

impl Hangs {
    pub fn is_empty(&self) -> bool {
        self.shards.is_empty() && self.voter.is_none() && self.folders.is_empty()
    }
}

pub struct Health {
    /// The pulse of each shard.
    pub pulses: Vec<Arc<Pulse>>,
    hangs: Mutex<Hangs>,
    /// Whether the broker sends no heartbeats, so that its partitions move to other brokers.
    pub steps_aside: AtomicBool,
    /// Whether the broker is stuck and has made way, and so sends its clients to other brokers.
    pub turns_clients_away: AtomicBool,
}

impl Health {
    pub fn new(shards: usize) -> Self {
        Self {
            pulses: (0..shards).map(|_| Arc::default()).collect(),
            hangs: Mutex::default(),
            steps_aside: AtomicBool::new(false),
            turns_clients_away: AtomicBool::new(false),
        }
    }

    pub fn hangs(&self) -> Hangs {
        lock(&self.hangs).clone()
    }

    pub fn set_hangs(&self, hangs: Hangs) {
        *lock(&self.hangs) = hangs;
    }

    pub fn shard_hangs(&self, shard: usize) -> bool {
        lock(&self.hangs).shards.contains_key(&shard)
    }

    pub fn may_send_heartbeats(&self) -> bool {
        !self.steps_aside.load(Ordering::SeqCst)
    }
}
