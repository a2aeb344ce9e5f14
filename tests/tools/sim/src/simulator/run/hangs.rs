//! Makes disks hang, and judges what the brokers do about it.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::Run;
use super::cluster::Cluster;
use super::failures::{Focus, names};
use crate::report::{Finding, Kind};
use crate::simulator::chance::{MS, Nanos};
use crate::simulator::clients::Clients;
use crate::simulator::disk::{Hang, Slowdown};
use crate::simulator::executor::MachineId;
use crate::simulator::lock;
use crate::simulator::plan::{HungDisks, HungFolders, LastingHang};
use crate::simulator::world::LogEntry;

/// How long the partitions of a broker whose disk hangs may wait, if sessions are no longer than by
/// default.
const FAILOVER: Duration = Duration::from_secs(30);
const DEFAULT_SESSION: Duration = Duration::from_secs(9);

/// A broker must never step aside for flushes that take up to this long. That is well below the
/// five seconds after which a call counts as hung.
const STEADY_FLUSH_MS: u32 = 2000;

/// A broker may still step aside for this long after its disk has recovered: a last flush has to
/// return, and then its inquiry among the other brokers.
const AFTERMATH: Duration = Duration::from_secs(5);

/// The times at which a broker has cause to step aside.
#[derive(Default)]
pub struct Excuses {
    /// The number of hangs and of very slow flushes that affect the broker now.
    causes: u32,
    /// When the first of those began.
    since: Duration,
    ended: Vec<Range<Duration>>,
}

impl Excuses {
    fn begin(&mut self, now: Duration) {
        if self.causes == 0 {
            self.since = now;
        }
        self.causes += 1;
    }

    fn end(&mut self, now: Duration) {
        self.causes -= 1;
        self.ended.push(self.since..now + AFTERMATH);
    }

    /// A process that is paused while it is stuck acts on that only when it continues.
    pub fn postpone(&mut self, pause: Range<Duration>) {
        if self.cover(pause.start) {
            self.ended.push(pause.start..pause.end + AFTERMATH);
        }
    }

    fn cover(&self, time: Duration) -> bool {
        let is_ongoing = self.causes > 0 && time >= self.since;
        is_ongoing || self.ended.iter().any(|times| times.contains(&time))
    }
}

impl HungDisks {
    /// Describes the hang for the run's timeline.
    pub fn words(self) -> String {
        let calls = if self.is_of_flushes { "flushes" } else { "writes and flushes" };
        let folders = match self.folders {
            HungFolders::All => "every folder",
            HungFolders::Data => "the data folders",
            HungFolders::LastData => "the last data folder",
            HungFolders::Metadata => "the metadata's folder",
        };
        format!("{calls} hang in {folders}")
    }
}

impl Cluster {
    pub fn begin_hang(&self, broker: MachineId, disks: HungDisks) {
        let data = self.state().slot(broker).folders.clone();
        let metadata = self.stage.quorum_folder(&data).parent().map(Path::to_owned);
        let folders: Vec<PathBuf> = match disks.folders {
            HungFolders::All => data.into_iter().chain(metadata).collect(),
            HungFolders::Data => data,
            HungFolders::LastData => data.last().cloned().into_iter().collect(),
            HungFolders::Metadata => metadata.into_iter().collect(),
        };

        self.state().slot(broker).excuses.begin(self.world.now());
        self.world.disk(broker).hangs.push(Hang { folders, is_of_flushes: disks.is_of_flushes });
    }

    /// Ends the broker's oldest hang. Its blocked calls return once the last has ended.
    pub fn end_hang(&self, broker: MachineId) {
        self.state().slot(broker).excuses.end(self.world.now());

        let mut disk = self.world.disk(broker);
        disk.hangs.remove(0);
        if disk.hangs.is_empty() {
            self.world.executor.end_hang(broker);
        }
    }

    /// Makes a broker's flushes take up to `flush_ms`, at least until that time.
    pub fn begin_slow_flushes(&self, broker: MachineId, flush_ms: u32, until: Nanos) {
        let flush = MS * u64::from(flush_ms);
        self.world.disk(broker).slow_flushes.push(Slowdown { flush, until });
        if flush_ms > STEADY_FLUSH_MS {
            self.state().slot(broker).excuses.begin(self.world.now());
        }
    }

    pub fn end_slow_flushes(&self, broker: MachineId, flush_ms: u32) {
        self.world.disk(broker).speed_up(MS * u64::from(flush_ms));
        if flush_ms > STEADY_FLUSH_MS {
            self.state().slot(broker).excuses.end(self.world.now());
        }
    }

    /// Counts the times that a broker has stepped aside. Each is a finding if its disks were at
    /// most steadily slow then.
    pub fn judge_flapping(&self) {
        let steps = self.steps_aside_since(Duration::ZERO);
        let mut state = self.state();
        state.counts.steps_aside = steps.len() as u64;

        for LogEntry { at, machine_id: broker, .. } in steps {
            if !state.slot(broker).excuses.cover(at) {
                let at = at.as_secs_f64();
                let text =
                    format!("flapping: at {at:.3} s, b{broker} steps aside, but no disk hangs");
                state.findings.push(Finding { kind: Kind::Stalled, text });
            }
        }
    }

    fn steps_aside_since(&self, since: Duration) -> Vec<LogEntry> {
        let is_step =
            |entry: &&LogEntry| entry.at >= since && entry.line.contains("\"steps-aside\"");
        lock(&self.world.journal).iter().filter(is_step).cloned().collect()
    }
}

impl Run {
    /// Lets disks hang in a healthy cluster. Returns whether it recovers afterwards.
    pub(super) async fn check_lasting_hang(&self, clients: &Clients, hang: LastingHang) -> bool {
        let cluster = &self.cluster;
        let victims = cluster.resolve(hang.who, Focus::default());
        let healthy: Vec<_> =
            cluster.brokers().filter(|broker| !victims.contains(broker)).collect();
        cluster.note(format!("{}: {} from now on", names(&victims), hang.disks.words()));
        cluster.note_tried("lasting-hang");
        for broker in &victims {
            cluster.begin_hang(*broker, hang.disks);
        }

        // A broker waits for one session before it steps aside, and is fenced after another.
        let failover = FAILOVER + self.session.saturating_sub(DEFAULT_SESSION) * 2;
        if healthy.is_empty() {
            self.check_that_all_stay(failover).await;
        } else {
            // A partition may move to another broker that hangs, and then needs a second failover.
            // The result can be dropped, because the clients record their findings.
            drop(clients.serves(&healthy, &[], failover * victims.len() as u32).await);
        }

        for broker in &victims {
            cluster.end_hang(*broker);
        }
        cluster.note("the disks respond again".to_owned());
        self.recovers("not-returned").await
    }

    /// Checks that no broker steps aside within `time`, because no other could take over.
    async fn check_that_all_stay(&self, time: Duration) {
        let cluster = &self.cluster;
        let began = cluster.world.now();
        cluster.host.sleep(time).await;

        if let Some(LogEntry { at, machine_id, .. }) = cluster.steps_aside_since(began).first() {
            let at = at.as_secs_f64();
            let text = format!("deserted: at {at:.3} s, b{machine_id} steps aside, but all hang");
            cluster.state().findings.push(Finding { kind: Kind::Stalled, text });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn covered_seconds(excuses: &Excuses) -> Vec<u32> {
        (0..60).filter(|second| excuses.cover(SECOND * *second)).collect()
    }

    #[test]
    fn a_hang_excuses_neither_what_came_before_it_nor_what_comes_well_after() {
        let mut excuses = Excuses::default();
        excuses.begin(SECOND * 10);
        excuses.begin(SECOND * 12);
        excuses.end(SECOND * 13);
        assert_eq!(covered_seconds(&excuses), Vec::from_iter(10..60));

        excuses.end(SECOND * 20);
        assert_eq!(covered_seconds(&excuses), Vec::from_iter(10..25));
    }

    #[test]
    fn a_pause_is_an_excuse_only_for_a_broker_that_had_one_when_it_began() {
        let mut excuses = Excuses::default();
        excuses.begin(SECOND * 10);
        excuses.postpone(SECOND * 11..SECOND * 30);
        excuses.end(SECOND * 12);
        excuses.postpone(SECOND * 40..SECOND * 50);
        assert_eq!(covered_seconds(&excuses), Vec::from_iter(10..35));
    }
}
