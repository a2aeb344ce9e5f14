//! Checks that a healthy cluster is left in peace: every warning, election, fencing and file must
//! have a cause.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex};

use klog::server::metadata::Metadata;
use klog::storage::data::layout::{PARTITION_FILE, Purpose, QUORUM_DIRECTORY, parse_directory};
use serde_json::Value;

use super::cluster::{Cluster, TICK, id};
use crate::chaos::{Finding, Kind};
use crate::simulator::disk::Disk;
use crate::simulator::executor::Place;
use crate::simulator::lock;
use crate::simulator::plan::FOLDERS;
use crate::simulator::world::Said;

/// The suffixes of the files that a finished operation does not leave.
const TEMPORARY: [&str; 6] = [".tmp", ".cleaned", ".swap", ".cut", ".unflushed", ".damaged"];

#[derive(Clone, Copy)]
pub enum Cause {
    Restart {
        broker: Place,
        was_controller: bool,
    },
    /// The disk of one broker is full, or all are.
    Full {
        only: Option<Place>,
    },
    /// Several brokers are stopped cleanly, and return.
    Outage,
}

pub struct Peace {
    cluster: Arc<Cluster>,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    cause: Option<Cause>,
    /// The number of log lines that have been read.
    lines: usize,
    /// The folders that their brokers have called full.
    full: BTreeSet<(Place, String)>,
}

impl Cause {
    fn affects(self, other: Place) -> bool {
        match self {
            Self::Restart { broker, .. } => broker == other,
            Self::Full { only } => only.is_none_or(|broker| broker == other),
            Self::Outage => true,
        }
    }
}

/// What a broker may log while it waits for other brokers, or for its name.
const OF_OUTAGE: [&str; 5] =
    ["active-controller", "broker-fenced", "no-quorum", "partition-waits", "cannot-start-yet"];

/// The words with which a broker asks the operator to accept a loss.
const OF_LOSS: [&str; 3] = ["--accept-loss", "quorum recover", "for an operator"];

/// Returns the class of finding that a broker's log line is, unless it is harmless or has this
/// cause.
fn disturbance(speaker: Place, line: &Value, cause: Option<Cause>) -> Option<&'static str> {
    let message = line["message"].as_str().unwrap_or_default();
    if OF_LOSS.iter().any(|words| message.contains(words)) {
        return Some("asks-for-a-loss");
    }
    match (line["event"].as_str()?, cause) {
        (event, Some(Cause::Outage)) if OF_OUTAGE.contains(&event) => None,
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
        _ => (line["level"] == "warn").then_some("false-alarm"),
    }
}

impl Peace {
    /// Begins to judge a cluster that has been founded.
    pub fn new(cluster: Arc<Cluster>) -> Self {
        let lines = lock(&cluster.world.journal).len();
        Self { cluster, seen: Mutex::new(Seen { lines, ..Seen::default() }) }
    }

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

    pub fn look(&self) {
        let (cluster, mut seen) = (&self.cluster, lock(&self.seen));
        let news = lock(&cluster.world.journal)[seen.lines..].to_vec();
        seen.lines += news.len();
        for Said { place, line, .. } in news {
            let line: Value = serde_json::from_str(&line).unwrap_or_default();
            if line["event"] == "disk-full" {
                seen.full.insert((place, line["path"].to_string()));
            } else if line["event"] == "disk-has-room" {
                seen.full.remove(&(place, line["path"].to_string()));
            }
            if let Some(class) = disturbance(place, &line, seen.cause) {
                let message = line["message"].as_str().unwrap_or_default();
                self.report(class, &format!("b{place}: {message}"));
            }
        }
        let is_healthy = |broker: &Place| seen.cause.is_none_or(|cause| !cause.affects(*broker));
        let ailment =
            cluster.brokers().filter(is_healthy).find_map(|broker| cluster.state().ailment(broker));
        if let Some(ailment) = ailment {
            self.report("out-of-sync", &ailment);
        }
    }

    /// Records the first finding of each class.
    pub fn report(&self, class: &str, text: &str) {
        let (at, mut state) = (self.cluster.host.now().as_secs_f64(), self.cluster.state());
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
        let (disk, mut has_quorum) = (cluster.world.disk(broker), cluster.stage.has_quorum_disk);
        let within = |folder: &'static str| {
            disk.names(Path::new(folder)).into_iter().map(move |name| Path::new(folder).join(name))
        };
        let mut directories =
            FOLDERS.into_iter().flat_map(within).filter(|path| disk.content(path).is_none());
        let directory = directories.find(|path| {
            if path.ends_with(QUORUM_DIRECTORY) {
                return std::mem::replace(&mut has_quorum, true);
            }
            is_replica((broker, &disk), path, &metadata) != Some(true)
        });
        let mut files = disk.files_below(Path::new("/")).into_iter();
        let is_temporary = |file: &str| TEMPORARY.iter().any(|suffix| file.ends_with(suffix));
        let path =
            directory.or_else(|| files.find(|file| is_temporary(&file.to_string_lossy())))?;
        Some(format!("b{broker} has {}, which nothing owns", path.display()))
    })
}

fn is_replica((broker, disk): (Place, &Disk), path: &Path, metadata: &Metadata) -> Option<bool> {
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
