//! Voters whose flushes are slow.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use klog_host::{Files, Host, Listener, Socket, Task};

use crate::cluster::{Cluster, LONG, pause, until};
use crate::sessions::DEFAULT_TIMEOUT;

/// A host that delays each write by `flush`.
pub struct SlowDisk {
    pub host: Arc<dyn Host>,
    pub flush: Duration,
    pub files: Arc<dyn Files>,
}

impl Host for SlowDisk {
    // The quorum awaits this after each write.
    fn settle(&self) -> Task {
        Box::pin(klog_host::os::sleep_until(Instant::now() + self.flush))
    }

    fn now(&self) -> Duration {
        self.host.now()
    }

    fn wall_ms(&self) -> i64 {
        self.host.wall_ms()
    }

    fn sleep_until(&self, at: Duration) -> Task {
        self.host.sleep_until(at)
    }

    fn spawn(&self, name: &'static str, task: Task) -> io::Result<()> {
        self.host.spawn(name, task)
    }

    fn spawn_blocking(&self, name: &'static str, task: Task) -> io::Result<()> {
        self.host.spawn_blocking(name, task)
    }

    fn random(&self, bytes: &mut [u8]) -> io::Result<()> {
        self.host.random(bytes)
    }

    fn listen(&self, address: &str) -> io::Result<Arc<dyn Listener>> {
        self.host.listen(address)
    }

    fn connect(&self, address: &str) -> Task<io::Result<Arc<dyn Socket>>> {
        self.host.connect(address)
    }

    fn files(&self) -> Arc<dyn Files> {
        self.files.clone()
    }

    fn say(&self, line: &str) -> bool {
        self.host.say(line)
    }
}

/// Starts one voter for each flush time, which is in milliseconds.
fn started(flushes: &[u64], election_timeout: Duration) -> Cluster {
    let mut cluster = Cluster::new(flushes.len() as u64, election_timeout);
    for (id, &flush) in (1..).zip(flushes) {
        cluster.flushes.insert(id, Duration::from_millis(flush));
        cluster.start(id);
    }
    cluster
}

fn elects_and_fails_over(flushes: &[u64], election_timeout: Duration) {
    let mut cluster = started(flushes, election_timeout);
    let leader = cluster.leader();
    cluster.kill(leader);
    cluster.leader();
    for (voter, _) in cluster.running.values() {
        voter.heartbeat(LONG).unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn flushes_of_most_of_the_timeout_do_not_prevent_elections() {
    elects_and_fails_over(&[400; 3], DEFAULT_TIMEOUT);
    elects_and_fails_over(&[200; 5], DEFAULT_TIMEOUT);
}

#[test]
#[ignore = "slow"]
fn elections_back_off_until_flushes_of_several_timeouts_fit() {
    // A flush takes 800 ms, but the first backoff is capped at 600 ms, so the backoff must grow.
    started(&[800; 3], Duration::from_millis(150)).leader();
}

#[test]
fn a_slow_follower_of_a_busy_leader_keeps_its_session() {
    let mut cluster = started(&[0; 3], DEFAULT_TIMEOUT);
    let [leader, _, slow] = cluster.roles();
    cluster.kill(slow);
    // Each of its flushes takes longer than the election timeout of 500 ms.
    cluster.flushes.insert(slow, Duration::from_millis(550));
    cluster.start(slow);

    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            // The load also ends by itself, because a failure below does not set the flag.
            let began = Instant::now();
            while !is_done.load(SeqCst) && began.elapsed() < 2 * LONG {
                cluster.propose(leader, "a");
                pause(Duration::from_millis(100));
            }
        });

        // The follower always trails the leader now, but its heartbeat must still be accepted.
        until("some load", || (cluster.commands(leader).len() > 30).then_some(()));
        let heartbeat = cluster.voter(slow).heartbeat(10 * DEFAULT_TIMEOUT);
        is_done.store(true, SeqCst);
        heartbeat.unwrap();
    });
}
