//! The model judges the process logs of real brokers: format `klog-process`, versions 2 and 3.
//!
//! The judge keeps the model's state of every replica and controller in real numbers. For each
//! event it maps the few numbers that matter to the model's small ones (`window.rs`), runs the
//! model's own actor under the correct rules, and maps the result back. The logged effects and
//! state must equal that. It never calls the implementation's core.
//!
//! | file | job |
//! |---|---|
//! | `files.rs`, `memory.rs` | a log as a file, and without one |
//! | `survey.rs` | whether the logs are of one run, and all there |
//! | `merge.rs` | a causal order of all events |
//! | `partition.rs`, `network.rs`, `images.rs` | an event takes only what was sent or published |
//! | `replica.rs`, `steps.rs`, `state.rs`, `controller.rs` | the model takes the same step |
//! | `recovery.rs` | a restored replica has what the model keeps |
//! | `records.rs` | what is read was produced; what was acknowledged stays |
//!
//! # Where it allows more than the model
//!
//! - No step is ever demanded, so a missing event that had no effect passes.
//! - A response may hold any prefix of the model's records, even none, and a follower may get
//!   any prefix of what the leader has read for it.
//! - An empty log that begins within a fetched batch begins anew at that batch.
//! - A parked fetch is evaluated again, without progress and without the check of its broker epoch
//!   (U1). A follower takes at most one of the responses.
//! - A consumer is answered like such a fetch, up to the rule `readable`, and is not fenced if it
//!   names no epoch. What it asks, and what a producer sends, is taken from the log.
//! - Each end of a connection notices its loss in its own time. Any message may be lost, and
//!   requests may be handled in any order. A fetch that a broker rejects without a replica, or
//!   because its disk has failed, counts as lost.
//! - A time-out ends only the produces that are past their deadline.
//! - After a failed write a replica may still reject requests.
//! - The writes of each partition's last step before a crash may be missing, wholly or in part. The
//!   checkpoint may be any high watermark up to the replica's highest. A flush is believed.
//! - A fenced broker may stop, like one that is shutting down. One that was killed in either state
//!   may have a marker, and must then recover as after a stop. Any broker may lack its marker; that
//!   of a process without a replica is believed.
//! - A broker may be fenced at any time, also by its successor. It may be unfenced, or begin to
//!   shut down, after its death, and be unfenced before each replica has metadata.
//! - Brokers may join. A partition begins at any time with its active replicas as the ISR, in a
//!   registry that is believed, and may be deleted. Unclean elections may be switched on and off.
//! - A registration or a move that the model has no step for is rejected without a change.
//! - A broker may skip steps of a controller that another broker has logged.
//! - A reassignment's target has an order, which the judge gives to the model by numbering the
//!   brokers in it. One that changes nothing publishes nothing; one that is rejected is in no log.
//! - A broker may delete its log for any image without it that is not older than its last one,
//!   without a step and also for an image from while it was down. A crash may undo the deletion.
//!   The broker may then host the partition again with an empty log, and the new replica ignores
//!   the responses to the old one's requests.
//! - In a topic that is compacted, or has been, a replica may clean its log up to its high
//!   watermark. Below that offset a batch that it reads may have another checksum, and may be
//!   missing unless it is the first of a leader epoch that begins after the log start. The same
//!   goes for a follower, up to the last such batch or gap that it has copied. To the model a gap
//!   is records of the epoch before it. Which records a cleaner keeps is in no log.
//! - In such a topic a replica that is being added may delete its log, if it is in neither ISR nor
//!   ELR and the partition has a leader, in whose epoch this replica has not acted.
//! - A broker may come back with an empty disk, if its last log says so. That is a loss of records.
//!
//! What the shell does after the core, such as the bytes that a client gets, is in no log.

mod controller;
mod election;
mod files;
mod images;
mod memory;
mod merge;
mod network;
mod partition;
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

/// A run that the model allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Allowed {
    /// All lines but the headers. A controller's step counts in each log that has it.
    pub events: u64,
    /// One for each log.
    pub processes: u64,
    /// Those that ended in a crash or a power loss.
    pub killed: u64,
    /// Deleted ones too.
    pub partitions: u64,
    /// New leaders, without each partition's first.
    pub elections: u64,
    /// Records that a leader acknowledged with acks=all.
    pub acknowledged: u64,
    /// Those of them that a later leader lacks. That is allowed only after an election from outside
    /// ISR and ELR, or if min ISR brokers have lost records with their power or disks.
    pub lost: u64,
}

/// Why a run is not allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JudgeError {
    /// The model does not allow this event.
    Refused(Finding),
    /// A log is damaged, cut, missing or of another run.
    Unreadable(Finding),
}

/// A place in a log, and what is wrong there.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Finding {
    pub file: PathBuf,
    /// From 1; 0 for the whole file.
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
    let mut logs: Vec<_> =
        entries.map_err(|it| unreadable(&it))?.iter().map(DirEntry::path).collect();
    logs.retain(|path| path.extension().is_some_and(|suffix| suffix == "jsonl"));
    logs.sort();
    if logs.is_empty() { Err(unreadable(&"no logs (*.jsonl)")) } else { judge_files(&logs) }
}

/// Judges the run with these logs.
pub fn judge_files(logs: &[PathBuf]) -> Result<Allowed, JudgeError> {
    merge::judge(Survey::of_files(logs).map_err(JudgeError::Unreadable)?)
}

/// Judges the run with these logs, in any order. A finding names the file and the line that
/// [`write_logs`] gives its event.
pub fn judge_in_memory(logs: &[ProcessLog]) -> Result<Allowed, JudgeError> {
    merge::judge(Survey::of_memory(logs).map_err(JudgeError::Unreadable)?)
}

/// A line of one of the survey's logs.
#[derive(Default, Clone, Copy)]
struct Place {
    log: usize,
    line: u64,
}

/// Why an event cannot be next.
enum Objection {
    /// It needs an event of another broker first.
    NotYet(&'static str),
    Never(String),
}

impl From<String> for Objection {
    fn from(what: String) -> Self {
        Self::Never(what)
    }
}

/// Compares what a log says with the model.
fn same<T: PartialEq + Serialize>(what: &str, logged: &T, model: &T) -> Result<(), String> {
    if logged == model {
        return Ok(());
    }
    Err(format!("it {what} {}, and the model {}", json(logged), json(model)))
}

/// As in a log.
fn json(value: &impl Serialize) -> String {
    match serde_json::to_string(value).expect("plain data").as_str() {
        "null" => "nothing".to_owned(),
        text => short(text),
    }
}

/// At most a screenful, on one line.
fn short(text: &str) -> String {
    const MOST: usize = 700;
    let front = text.chars().take(MOST).map(|it| if it.is_control() { ' ' } else { it });
    front.chain(text.chars().nth(MOST).map(|_| '…')).collect()
}
