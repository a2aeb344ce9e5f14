//! Notices the tasks that hang, and tells the operator.
//!
//! It watches the pulses of the shards and of the voter's writes. Each folder also has a *probe*, a
//! task that keeps making a small write, so that a hang shows even on an idle disk. A slow disk
//! completes its calls, and each of them is a step.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use klog_host::Pulse;
use serde_json::json;

use crate::server::error::ServerError;
use crate::server::shared::Shared;
use crate::server::shared::health::Hangs;

/// A task hangs once it has completed no step for this long.
const HANG: Duration = Duration::from_secs(5);

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// By this time after a disk has stopped responding, its broker knows.
pub const DETECTION: Duration = Duration::from_secs(8);

/// An observer's view of one task.
struct Watch {
    pulse: Arc<Pulse>,
    last_count: Option<u64>,
    /// For how long the task has been at work with that count.
    silence: Duration,
}

impl Watch {
    fn new(pulse: Arc<Pulse>) -> Self {
        Self { pulse, last_count: None, silence: Duration::ZERO }
    }

    /// Returns the time since the task's last step, if it hangs. `elapsed` is the time since the
    /// last check.
    fn check(&mut self, elapsed: Duration) -> Option<Duration> {
        let count = self.pulse.count();
        if count.is_some() && count == self.last_count {
            // If the whole process was paused, the task has had no chance to run either.
            self.silence += elapsed.min(CHECK_INTERVAL * 4);
        } else {
            self.silence = Duration::ZERO;
        }

        self.last_count = count;
        (self.silence >= HANG).then_some(self.silence)
    }
}

struct Watchdog {
    shared: Arc<Shared>,
    shards: Vec<Watch>,
    voter: Watch,
    /// Each folder, with the watch of its probe.
    probes: Vec<(PathBuf, Watch)>,
}

/// Starts the probes, and the task that watches them and the broker's other tasks.
pub fn start(shared: &Arc<Shared>) -> Result<(), ServerError> {
    let data_folders = shared.settings.log_dirs.iter().map(PathBuf::as_path);
    let folders: BTreeSet<_> = data_folders.chain([metadata_folder(shared)]).collect();

    let mut probes = Vec::new();
    for folder in folders {
        let pulse = Arc::<Pulse>::default();
        shared.spawn("probe", probe(shared.clone(), folder.to_owned(), pulse.clone()))?;
        probes.push((folder.to_owned(), Watch::new(pulse)));
    }

    let shards = shared.health.pulses.iter().cloned().map(Watch::new).collect();
    let voter = Watch::new(shared.quorum.pulse());
    shared.spawn("watchdog", Watchdog { shared: shared.clone(), shards, voter, probes }.run())
}

/// Returns the folder that has the quorum's directory.
fn metadata_folder(shared: &Shared) -> &Path {
    let directory = &shared.settings.quorum_dir;
    directory.parent().unwrap_or(directory)
}

async fn probe(shared: Arc<Shared>, folder: PathBuf, pulse: Arc<Pulse>) -> Result<(), ServerError> {
    shared.host.attach(&pulse);
    while shared.runs_after(PROBE_INTERVAL).await {
        let _at_work = pulse.begin_work();
        // An error is a response too. The tasks that need the disk deal with a full or broken one.
        shared.host.files().probe(&folder).ok();
        shared.host.settle().await;
    }
    Ok(())
}

impl Watchdog {
    async fn run(mut self) -> Result<(), ServerError> {
        let shared = self.shared.clone();
        let mut checked_at = shared.host.now();
        while shared.runs_after(CHECK_INTERVAL).await {
            let now = shared.host.now();
            let hangs = self.check(now.saturating_sub(checked_at));
            checked_at = now;

            report(&shared, &shared.health.hangs(), &hangs);
            shared.health.set_hangs(hangs);
        }
        Ok(())
    }

    fn check(&mut self, elapsed: Duration) -> Hangs {
        let metadata_folder = metadata_folder(&self.shared);
        let mut hangs = Hangs { voter: self.voter.check(elapsed), ..Hangs::default() };
        if hangs.voter.is_some() {
            hangs.folders.insert(metadata_folder.to_owned());
        }

        for (folder, probe) in &mut self.probes {
            let Some(silence) = probe.check(elapsed) else { continue };
            hangs.folders.insert(folder.clone());
            // The voter's next write would hang too.
            if folder == metadata_folder {
                hangs.voter = hangs.voter.max(Some(silence));
            }
        }

        // A shard may hang where no probe does: in a read, or in a single file.
        for (number, shard) in self.shards.iter_mut().enumerate() {
            let Some(silence) = shard.check(elapsed) else { continue };
            hangs.shards.insert(number, silence);
            if let Some(path) = shard.pulse.awaited_path() {
                // A folder may lie within another, which then comes first.
                let mut folders = self.probes.iter().map(|(folder, _)| folder);
                hangs.folders.extend(folders.rfind(|folder| path.starts_with(folder)).cloned());
            }
        }
        hangs
    }
}

/// Logs the hangs that have begun or ended, and updates the metrics.
fn report(shared: &Shared, before: &Hangs, now: &Hangs) {
    let seconds = HANG.as_secs();
    for folder in now.folders.difference(&before.folders) {
        let path = folder.display().to_string();
        let message = format!("the disk of {path} has not responded for {seconds} s; check it");
        shared.warn("disk-hangs", json!({"path": path}), &message);
    }
    for folder in before.folders.difference(&now.folders) {
        let path = folder.display().to_string();
        let message = format!("the disk of {path} responds again");
        shared.info("disk-responds", json!({"path": path}), &message);
    }

    if before.shards.is_empty() && !now.shards.is_empty() {
        let message = format!("some of its partitions have made no progress for {seconds} s");
        shared.warn("partitions-stuck", json!({}), &message);
    }
    if now.shards.is_empty() && !before.shards.is_empty() {
        shared.info("partitions-resume", json!({}), "its partitions make progress again");
    }

    shared.metrics.hung_folders.set(now.folders.len() as i64);
    shared.metrics.stuck.set((!now.is_empty()).into());
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks for `time`, and calls `between` before each check. Returns whether it saw a hang.
    fn hangs_within(watch: &mut Watch, time: Duration, between: impl Fn(u128)) -> bool {
        (0..time.as_millis() / CHECK_INTERVAL.as_millis()).any(|number| {
            between(number);
            watch.check(CHECK_INTERVAL).is_some()
        })
    }

    #[test]
    fn a_task_hangs_only_if_it_has_work_and_completes_no_step() {
        let pulse = Arc::<Pulse>::default();
        let mut watch = Watch::new(pulse.clone());
        assert!(!hangs_within(&mut watch, HANG * 9, |_| {}));

        // Each step takes almost as long as a hang.
        let _at_work = pulse.begin_work();
        let checks_per_step = HANG.as_millis() / CHECK_INTERVAL.as_millis();
        let step_slowly = |number| {
            if number % checks_per_step == 0 {
                pulse.beat();
            }
        };
        assert!(!hangs_within(&mut watch, HANG * 9, step_slowly));

        pulse.beat();
        assert!(hangs_within(&mut watch, HANG + CHECK_INTERVAL, |_| {}));
        pulse.beat();
        assert_eq!(watch.check(CHECK_INTERVAL), None);
    }

    #[test]
    fn a_pause_of_the_whole_process_is_no_hang() {
        let pulse = Arc::<Pulse>::default();
        let _at_work = pulse.begin_work();
        let mut watch = Watch::new(pulse);
        assert_eq!([CHECK_INTERVAL, HANG * 9].map(|elapsed| watch.check(elapsed)), [None, None]);
    }

    #[test]
    fn an_idle_disk_that_hangs_is_noticed_within_the_time_of_detection() {
        assert!(PROBE_INTERVAL + HANG + CHECK_INTERVAL * 2 <= DETECTION);
    }
}
