//! Validates real brokers' process logs (`klog-process`, versions 2 to 5) against the model.
//!
//! The judge keeps the model's state of every replica and controller, with real offsets and epochs.
//! For each event it maps the relevant numbers to the model's small ones (`window.rs`), runs the
//! model's own actor under the correct rules, and maps the result back. The logged effects and
//! state must equal that result. The judge never calls the implementation's replica or controller.
//!
//! | file | job |
//! |---|---|
//! | `files.rs`, `memory.rs` | read a log from a file or from memory |
//! | `survey.rs` | checks that the logs are complete and from one run |
//! | `merge.rs` | finds a causal order of all events |
//! | `partition.rs`, `network.rs`, `images.rs` | check that each input was sent or published |
//! | `replica.rs`, `steps.rs`, `state.rs` | check a replica's step against the model |
//! | `controller.rs`, `election.rs`, `history.rs` | check a controller's step against the model |
//! | `recovery.rs`, `past.rs` | check the log that a replica recovers from disk |
//! | `records.rs` | checks that fetched records were produced, and acknowledged ones survive |
//!
//! # Where the judge allows more than the model
//!
//! Requests and responses:
//!
//! - No step is ever required, so a missing event that had no effect goes unnoticed.
//! - A response may hold any prefix of the model's records, even none. A follower may receive any
//!   prefix of the records that the leader has read for it.
//! - An empty log that starts inside a fetched batch restarts at that batch's base offset.
//! - A parked fetch may be evaluated again. That does not update the follower's progress, and skips
//!   the broker epoch check (rule U1). The follower receives at most one of the responses.
//! - A consumer's fetch is handled like a parked one, but limited by the rule `readable`. It is not
//!   fenced if it names no epoch. The logged requests of consumers and producers are trusted.
//! - The two ends of a connection notice its loss independently. Any message may be lost, and
//!   requests may be handled in any order. A fetch counts as lost if the broker rejects it because
//!   it has no replica, its disk has failed, or the batch is damaged.
//! - A timeout fails only the produces that are past their deadline.
//!
//! Crashes and restarts:
//!
//! - After a failed write a replica may still reject requests.
//! - The writes of each partition's last step before a crash may be missing, wholly or in part. The
//!   checkpoint may hold any offset up to the highest high watermark that the replica has had. A
//!   logged flush is trusted.
//! - A fenced broker may stop cleanly, like one that is shutting down. A broker killed in either
//!   state may have a clean-shutdown marker, and must then recover as after a clean shutdown. Any
//!   broker may lack its marker. The marker of a process without replicas is trusted.
//! - A broker may restart with an empty disk if its last process log says so. That counts as a loss
//!   of its records.
//! - After a process log says that the disk was altered, each replica of that broker may once
//!   recover an empty log at any offset, or any part of a log that it has ever had, deleted records
//!   included. Its high watermark may be any up to the highest that it has had. That may happen in
//!   any later process, and counts as a loss of records even if the broker has registered as
//!   intact.
//! - If that log began within a batch, it may start at that batch's base (a "regained front"). It
//!   may be compacted as far as any replica compacts during the run (an "inherited compaction").
//! - Such a replica may lead without acknowledged records, if a later leader follows and no other
//!   replica's log continues what it has appended.
//!
//! The controller:
//!
//! - A broker may be fenced at any time, even by its next incarnation. It may be unfenced or begin
//!   to shut down after it has died. It may be unfenced before all its replicas have metadata.
//! - Brokers may join. A partition may be created at any time, with its active replicas as the ISR,
//!   and the broker registrations logged with it are trusted. A partition may be deleted. Unclean
//!   elections may be switched on and off.
//! - If the model has no step for a registration or leader move, the controller rejects it and
//!   changes nothing.
//! - A broker may skip controller steps that another broker has logged.
//! - A reassignment's target is ordered, so the judge numbers the model's brokers in that order. A
//!   reassignment that changes nothing publishes nothing, and a rejected one is not logged.
//!
//! Objections:
//!
//! - The controller may allow a deletion long before it happens, or although it never does. It may
//!   allow any offset up to the highest high watermark of any replica, also while it does not know
//!   what may be deleted. An objection may arrive after its sender has withdrawn it or died.
//! - A partition that is older than metadata version 3 treats the leader epoch of the upgrade as
//!   that of an unclean election.
//! - A deposed leader is elected again at once if its own process reports the record that it is
//!   said to lack, and the objector then obeys it for one leader epoch (rule W8).
//! - The judge refuses a run whose metadata was rolled back (rules W4 and W9).
//!
//! Deletion and compaction:
//!
//! - A broker may delete its log, without a replica step, if a metadata image removes it from the
//!   assignment. That image must not be older than the broker's last image, and may have been
//!   published while the broker was down. A crash may undo the deletion. The broker may later host
//!   the partition again with an empty log, and the new replica ignores responses to the old one's
//!   requests.
//! - In a topic that is or ever was compacted, a replica may compact its log up to its high
//!   watermark. A batch below that offset may have a different checksum. It may also be missing,
//!   unless it is the first batch of a leader epoch that begins after the log start. The same holds
//!   for a follower, up to the last rewritten batch or gap that it has copied. The model sees a gap
//!   as records of the preceding epoch. Process logs do not say which records the cleaner keeps.
//! - In such a topic, a replica may delete its log if it is being added, or if it reports that
//!   log as damaged, as it does for one that may have missed tombstones. It must be outside the ISR
//!   and ELR, and the partition must have a leader in whose epoch this replica has not acted.
//!
//! Process logs do not show what the server does after a step, such as the bytes sent to a client.

mod controller;
mod election;
mod files;
mod history;
mod images;
mod memory;
mod merge;
mod network;
mod partition;
mod past;
mod records;
mod recovery;
mod replica;
mod state;
mod steps;
mod survey;
mod window;

use std::fmt;
use std::fs::DirEntry;
use std::path::{Path, PathBuf};

use serde::Serialize;

pub use files::{is_brokers_log, is_version_2};
pub use memory::{ProcessLog, write_logs};
use survey::Survey;

/// The statistics of a run that the model allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Allowed {
    /// The number of log lines, excluding headers. Every logged copy of a controller step counts.
    pub events: u64,
    /// The number of processes. Each has one log.
    pub processes: u64,
    /// The number of processes that ended in a crash or a power loss.
    pub killed: u64,
    /// The number of partitions, including deleted ones.
    pub partitions: u64,
    /// The number of leader changes. A partition's first leader does not count.
    pub elections: u64,
    /// Records that a leader acknowledged with acks=all.
    pub acknowledged: u64,
    /// Acknowledged records that a later leader lacks. Such a loss is allowed only if an election
    /// from outside the ISR and ELR came after the acknowledgement, or if at least min ISR brokers
    /// have lost records to power losses or disk failures.
    pub lost: u64,
    /// The altered logs that were allowed the gaps of another compacted log.
    #[serde(skip)]
    pub(crate) inherited_compactions: u64,
    /// The altered logs that regained the front of their first batch.
    #[serde(skip)]
    pub(crate) regained_fronts: u64,
}

/// Why a run is not allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JudgeError {
    /// The model does not allow this event.
    Refused(Finding),
    /// A log is corrupt, truncated, missing or from another run.
    Unreadable(Finding),
}

/// A place in a log, and what is wrong there.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Finding {
    pub file: PathBuf,
    /// The line number, counted from 1, or 0 for the whole file.
    pub line: u64,
    pub what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.file.display(), self.what),
            line => write!(f, "{}: line {line}: {}", self.file.display(), self.what),
        }
    }
}

impl fmt::Display for JudgeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(finding) | Self::Unreadable(finding)) = self;
        finding.fmt(f)
    }
}

impl std::error::Error for JudgeError {}

/// Judges the run whose logs are the `*.jsonl` files of this folder.
pub fn judge(folder: &Path) -> Result<Allowed, JudgeError> {
    let unreadable = |what: &dyn fmt::Display| {
        let what = format!("{what}; name the folder of klog.process.log.dir");
        JudgeError::Unreadable(Finding { file: folder.to_owned(), line: 0, what })
    };
    let entries = folder.read_dir().and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(|error| unreadable(&error))?;

    let mut logs: Vec<_> = entries.iter().map(DirEntry::path).collect();
    logs.retain(|path| path.extension().is_some_and(|suffix| suffix == "jsonl"));
    if logs.is_empty() {
        return Err(unreadable(&"no logs (*.jsonl)"));
    }

    logs.sort();
    judge_files(&logs)
}

/// Judges the run with these logs.
pub fn judge_files(logs: &[PathBuf]) -> Result<Allowed, JudgeError> {
    merge::judge(Survey::of_files(logs).map_err(JudgeError::Unreadable)?)
}

/// Judges in-memory logs, which may be given in any order. A finding names the file and line at
/// which [`write_logs`] would put the event.
pub fn judge_in_memory(logs: &[ProcessLog]) -> Result<Allowed, JudgeError> {
    merge::judge(Survey::of_memory(logs).map_err(JudgeError::Unreadable)?)
}

/// A line in one of the run's logs.
#[derive(Default, Clone, Copy)]
struct Location {
    /// The index of the log in [`Survey::logs`].
    log: usize,
    line: u64,
}

/// Why an event cannot be accepted as the next step of the run.
enum Obstacle {
    /// The event depends on another broker's event that has not been processed yet.
    NotYet(&'static str),
    /// The model does not allow the event, whatever the other brokers do.
    Never(String),
}

impl From<String> for Obstacle {
    fn from(what: String) -> Self {
        Self::Never(what)
    }
}

/// Fails with a message if the logged value differs from the model's.
fn expect_same<T: PartialEq + Serialize>(what: &str, logged: &T, model: &T) -> Result<(), String> {
    if logged == model {
        return Ok(());
    }
    Err(format!("it {what} {}, but the model expects {}", json(logged), json(model)))
}

/// Formats a value for a message, in the JSON that logs use.
fn json(value: &impl Serialize) -> String {
    match serde_json::to_string(value).expect("plain data").as_str() {
        "null" => "nothing".to_owned(),
        text => short(text),
    }
}

/// Shortens text to at most a screenful, on one line.
fn short(text: &str) -> String {
    const MAX_CHARS: usize = 700;
    let printable = |char: char| if char.is_control() { ' ' } else { char };
    let mut shortened: String = text.chars().take(MAX_CHARS).map(printable).collect();
    if text.chars().nth(MAX_CHARS).is_some() {
        shortened.push('…');
    }
    shortened
}
