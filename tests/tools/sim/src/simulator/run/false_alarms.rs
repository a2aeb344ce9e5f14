//! Checks that a healthy cluster raises no false alarm: every warning, election, fencing and file
//! must have a cause.
//!
//! This runs during an ordinary day. The operator sets the `Cause` while it does a job, such as a
//! restart.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use klog::server::metadata::Metadata;
use klog::storage::data::layout::{PARTITION_FILE, Purpose, QUORUM_DIRECTORY, parse_directory};
use serde_json::Value;

use super::cluster::{Cluster, TICK, id};
use crate::report::{Finding, Kind};
use crate::simulator::disk::Disk;
use crate::simulator::executor::MachineId;
use crate::simulator::lock;
use crate::simulator::plan::FOLDERS;
use crate::simulator::world::LogEntry;

/// The suffixes of the files that a finished operation does not leave.
const TEMPORARY: [&str; 6] = [".tmp", ".cleaned", ".swap", ".cut", ".unflushed", ".damaged"];

#[derive(Clone, Copy)]
pub enum Cause {
    Restart {
        broker: MachineId,
        was_controller: bool,
    },
    /// The disk of one broker is full, or all are.
    Full {
        only: Option<MachineId>,
    },
    /// Several brokers are stopped cleanly, and return.
    Outage,
}

/// Watches the brokers' logs and the metadata for whatever the current [`Cause`] does not explain.
pub struct FalseAlarms {
    cluster: Arc<Cluster>,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    cause: Option<Cause>,
    /// The number of log lines that have been read.
    lines: usize,
    /// The folders that their brokers have called full.
    full: BTreeSet<(MachineId, String)>,
}

impl Cause {
    fn affects(self, other: MachineId) -> bool {
        match self {
            Self::Restart { broker, .. } => broker == other,
            Self::Full { only } => only.is_none_or(|broker| broker == other),
            Self::Outage => true,
        }
    }
}

/// What a broker may log while it waits for other brokers, or for its name.
const EVENTS_OF_OUTAGE: [&str; 5] =
    ["active-controller", "broker-fenced", "no-quorum", "partition-waits", "cannot-start-yet"];

/// The words with which a broker asks the operator to accept a loss.
const WORDS_OF_LOSS: [&str; 3] = ["--accept-loss", "quorum recover", "for an operator"];

/// Returns the class of finding that a broker's log line is, unless it is harmless or has this
/// cause.
fn disturbance(speaker: MachineId, line: &Value, cause: Option<Cause>) -> Option<&'static str> {
    let message = line["message"].as_str().unwrap_or_default();
    if WORDS_OF_LOSS.iter().any(|words| message.contains(words)) {
        return Some("asks-for-a-loss");
    }
    // The first arm that matches decides, and `None` means that the line is allowed. So a restart
    // explains a new controller only if the old one restarts, and a fencing only of that broker.
    match (line["event"].as_str()?, cause) {
        (event, Some(Cause::Outage)) if EVENTS_OF_OUTAGE.contains(&event) => None,
        ("active-controller", Some(Cause::Restart { was_controller: true, .. })) => None,
        ("active-controller", _) => Some("needless-election"),
        ("broker-fenced", Some(Cause::Restart { broker, .. })) if line["fenced"] == broker => None,
        ("broker-fenced", _) => Some("needless-fencing"),
        // A simulated machine's memory is full when its disk is.
        ("disk-full" | "no-shared-memory", Some(cause @ Cause::Full { .. }))
            if cause.affects(speaker) =>
        {
            None
        }
        ("objection", _) => Some("false-objection"),
        _ if line["level"] == "warn" => Some("false-alarm"),
        _ => None,
    }
}

impl FalseAlarms {
    /// Begins to judge a cluster that has been founded.
    pub fn new(cluster: Arc<Cluster>) -> Self {
        let lines = lock(&cluster.world.journal).len();
        Self { cluster, seen: Mutex::new(Seen { lines, ..Seen::default() }) }
    }

    /// Changes the cause, after judging by the old one what has happened so far.
    pub fn set_cause(&self, cause: Option<Cause>) {
        self.look();
        lock(&self.seen).cause = cause;
    }

    pub fn is_full(&self) -> bool {
        !lock(&self.seen).full.is_empty()
    }

    pub async fn watch(&self) -> Infallible {
        loop {
            self.look();
            self.cluster.host.sleep(TICK).await;
        }
    }

    /// Judges the new log lines, and checks that the brokers that no cause affects are in sync.
    pub fn look(&self) {
        let cluster = &self.cluster;
        let mut seen = lock(&self.seen);
        let news = lock(&cluster.world.journal)[seen.lines..].to_vec();
        seen.lines += news.len();

        for LogEntry { machine_id, line, .. } in news {
            let line: Value = serde_json::from_str(&line).unwrap_or_default();
            if line["event"] == "disk-full" {
                seen.full.insert((machine_id, line["path"].to_string()));
            } else if line["event"] == "disk-has-room" {
                seen.full.remove(&(machine_id, line["path"].to_string()));
            }
            if let Some(class) = disturbance(machine_id, &line, seen.cause) {
                let message = line["message"].as_str().unwrap_or_default();
                self.report(class, &format!("b{machine_id}: {message}"));
            }
        }

        let is_unaffected =
            |broker: &MachineId| seen.cause.is_none_or(|cause| !cause.affects(*broker));
        let problem = cluster
            .brokers()
            .filter(is_unaffected)
            .find_map(|broker| cluster.state().why_unhealthy(broker));
        if let Some(problem) = problem {
            self.report("out-of-sync", &problem);
        }
    }

    /// Records the first finding of each class.
    pub fn report(&self, class: &str, text: &str) {
        let at = self.cluster.host.now().as_secs_f64();
        let mut state = self.cluster.state();
        let kind = if class.starts_with("not-") { Kind::Stalled } else { Kind::Anomaly };
        if !state.findings.iter().any(|finding| finding.text.starts_with(class)) {
            state.findings.push(Finding { kind, text: format!("{class}: at {at:.3} s, {text}") });
        }
    }
}

/// Names a file or a directory that nothing owns, if there is one.
pub fn leftover(cluster: &Cluster) -> Option<String> {
    let metadata = cluster.state().metadata();
    cluster.brokers().find_map(|broker| {
        let disk = cluster.world.disk(broker);
        let path = unowned_directory(broker, &disk, cluster.stage.has_quorum_disk, &metadata)
            .or_else(|| temporary_file(&disk))?;
        Some(format!("b{broker} has {}, which nothing owns", path.display()))
    })
}

/// Finds a directory in the data folders that is neither a replica nor the one quorum folder.
fn unowned_directory(
    broker: MachineId,
    disk: &Disk,
    has_quorum_disk: bool,
    metadata: &Metadata,
) -> Option<PathBuf> {
    let mut has_quorum_folder = has_quorum_disk;
    for folder in FOLDERS.map(Path::new) {
        for name in disk.names(folder) {
            let path = folder.join(name);
            let is_file = disk.content(&path).is_some();
            if is_file {
                continue;
            }

            if path.ends_with(QUORUM_DIRECTORY) {
                if has_quorum_folder {
                    return Some(path);
                }
                has_quorum_folder = true;
            } else if is_replica(broker, disk, &path, metadata) != Some(true) {
                return Some(path);
            }
        }
    }
    None
}

fn temporary_file(disk: &Disk) -> Option<PathBuf> {
    let is_temporary = |file: &str| TEMPORARY.iter().any(|suffix| file.ends_with(suffix));
    let mut files = disk.files_below(Path::new("/")).into_iter();
    files.find(|file| is_temporary(&file.to_string_lossy()))
}

/// Whether a directory is the current log of a partition that is assigned to this broker. Returns
/// `None` if the partition is unknown, or if the directory does not name one.
fn is_replica(broker: MachineId, disk: &Disk, path: &Path, metadata: &Metadata) -> Option<bool> {
    let ((name, index), purpose) = parse_directory(path.file_name()?.to_str()?)?;
    let topic = metadata.topic_named(&name)?;
    let stored = String::from_utf8_lossy(&disk.content(&path.join(PARTITION_FILE))?.bytes);
    let is_assigned = topic.partition(index)?.partition().replicas.contains(&id(broker));
    Some(purpose == Purpose::Current && is_assigned && stored.contains(&topic.id.to_string()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cause_explains_only_its_own_effects() {
        let restart = |broker, was_controller| Some(Cause::Restart { broker, was_controller });
        let full = |broker| Some(Cause::Full { only: Some(broker) });
        for (event, cause, near_miss) in [
            ("active-controller", restart(2, true), restart(2, false)),
            ("broker-fenced", restart(2, false), restart(3, false)),
            ("disk-full", full(1), full(2)),
            ("no-quorum", Some(Cause::Outage), restart(2, true)),
        ] {
            let line = json!({"event": event, "level": "warn", "fenced": 2});
            assert_eq!(disturbance(1, &line, cause), None, "{event}");
            assert!(disturbance(1, &line, near_miss).is_some(), "{event}");
            assert!(disturbance(1, &line, None).is_some(), "{event}");
            let other = json!({"event": "set-aside", "level": "warn"});
            assert_eq!(disturbance(1, &other, cause), Some("false-alarm"));
            let advice = json!({"event": event, "message": "run `klog quorum recover`"});
            assert_eq!(disturbance(1, &advice, cause), Some("asks-for-a-loss"));
        }
    }
}
