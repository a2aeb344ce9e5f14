//! `klog dump-log`: the content of a partition's directory, as the next startup would find it.
//!
//! The command uses [`Printer`], which prints while it reads. [`read`] returns a whole [`Dump`].
//! Neither changes any file.
//!
//! Both rest on the read-only scan that a starting broker makes too.

mod entries;
pub(crate) mod rows;
mod stream;
pub(crate) mod transactions;

pub use stream::Printer;

use std::fmt::Write as _;
use std::ops::ControlFlow;
use std::path::Path;

use serde::Serialize;

use crate::storage::data::layout::{Directory, QUORUM_DIRECTORY};
use crate::storage::disk::{DiskError, files_in};
use crate::storage::log::{LogConfig, LogError, Survey, Visitor, holds_records};
use crate::types::Offset;

/// Why a directory cannot be shown.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// An I/O error.
    #[error("{0}; name the directory of a partition that can be read")]
    Unreadable(#[from] DiskError),
    /// The log is corrupt.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The directory holds no log.
    #[error("{}", without_segment(.0))]
    NoSegment(String),
}

fn without_segment(path: &str) -> String {
    let remedy = "name the directory of a partition, such as broker-1/orders-0";
    if Path::new(path).ends_with(QUORUM_DIRECTORY) {
        return format!("{path}: it holds klog's metadata, which is not a Kafka log; {remedy}");
    }
    format!(
        "{path}: there is no segment (*.log) in it; {remedy}. If this is a partition's directory, \
         its records are gone"
    )
}

/// What a log directory holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Dump {
    /// First offset.
    pub start: u64,
    /// Log end offset.
    pub leo: u64,
    /// Whole batches, in order.
    pub batches: Vec<Batch>,
    /// Leader epochs with the offsets at which they start.
    pub epochs: Vec<(i32, u64)>,
    /// Checkpoints of high watermarks: topic, partition, offset.
    pub high_watermarks: Vec<(String, i32, u64)>,
    /// The torn tail that recovery will truncate.
    pub torn: Option<TornTail>,
}

/// One batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Batch {
    /// Offset of the first record.
    pub base: u64,
    /// Offset of the last record.
    pub last: u64,
    /// Leader epoch; −1 if it has none.
    pub epoch: i32,
    /// Number of records.
    pub records: u32,
    /// Name of the segment's file.
    pub file: String,
    /// The batch's byte position in the file.
    pub position: u64,
    /// The batch's length in bytes.
    pub bytes: u64,
}

/// An incomplete write at the end of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TornTail {
    /// Path of the file.
    pub file: String,
    /// Byte at which the last complete batch ends.
    pub position: u64,
    /// Length of the tail.
    pub bytes: u64,
    /// Why the tail is not a valid batch.
    pub reason: String,
}

/// Reads the directory of a partition.
pub fn read(root: &Path) -> Result<Dump, DumpError> {
    let directory = directory(root)?;
    let mut batches = Vec::new();
    let survey = survey(&directory, &mut |stored| {
        batches.push(Batch::of(stored));
        ControlFlow::Continue(())
    })?;
    Ok(Dump::of(&directory, &survey, batches))
}

/// Opens a partition directory. Fails if it has no segment.
pub(crate) fn directory(root: &Path) -> Result<Directory, DumpError> {
    if !files_in(root)?.iter().any(|name| holds_records(name)) {
        return Err(DumpError::NoSegment(root.display().to_string()));
    }
    Ok(Directory::find(root)?)
}

/// Scans the log. Corruption is an error unless it is at the very end of the log, where [`notes`]
/// reports it.
pub(crate) fn survey(directory: &Directory, visit: &mut Visitor<'_>) -> Result<Survey, DumpError> {
    // Build no offset index, since its memory use would grow with the log.
    let config = LogConfig { index_interval_bytes: u32::MAX, ..LogConfig::default() };
    let mut survey = Survey::of(&directory.disk, &config, directory.checkpoints, visit)?;

    // A torn tail also counts as damage if it lies below the checkpointed recovery point or high
    // watermark. The batches before it are all valid, so such a log can still be shown.
    if survey.torn.is_none()
        && let Some(damage) = survey.damage.take()
    {
        return Err(damage.into());
    }
    Ok(survey)
}

/// Returns one line for each change that the next startup would make, and for each loss of records.
pub(crate) fn notes(directory: &Directory, survey: &Survey) -> Vec<String> {
    let path = directory.disk.root().display();
    let mut notes = Vec::new();

    // A chore is a swap of the log cleaner that a crash interrupted, and that recovery will finish
    // or drop.
    for chore in survey.chores() {
        notes.push(format!("{path}: at the next start, {chore}"));
    }

    if let Some(damage) = &survey.damage {
        notes.push(damage.to_string());
    } else if let Some(torn) = TornTail::of(survey) {
        notes.push(torn.line());
    }

    // The data folder's checkpoints could not be read, so the high watermark is unknown.
    if let Some(error) = &directory.unknown {
        notes.push(format!("cannot tell whether committed records are gone: {error}"));
    }
    notes.extend(survey.losses.iter().cloned());
    notes
}

impl Dump {
    fn of(directory: &Directory, survey: &Survey, batches: Vec<Batch>) -> Self {
        let flatten = |((topic, partition), Offset(offset))| (topic, partition, offset);
        let epochs = survey.all_epochs().into_iter().filter(|entry| entry.start < survey.leo);
        Self {
            start: survey.start.0,
            leo: survey.leo.max(survey.start).0,
            batches,
            epochs: epochs.map(|entry| (entry.epoch.0, entry.start.0)).collect(),
            high_watermarks: directory.high_watermarks.clone().into_iter().map(flatten).collect(),
            torn: TornTail::of(survey),
        }
    }

    /// One-line warnings about a torn tail and about missing committed records. It reads the
    /// directory again.
    pub fn notes(&self, root: &Path) -> Vec<String> {
        let read = || {
            let directory = directory(root)?;
            let survey = survey(&directory, &mut |_| ControlFlow::Continue(()))?;
            Ok(notes(&directory, &survey))
        };
        read().unwrap_or_else(|error: DumpError| vec![error.to_string()])
    }

    /// Formats the lines that follow the table of batches.
    fn summary(&self) -> String {
        let epochs = self.epochs.iter().map(|(epoch, start)| format!("{epoch} from {start}"));
        let high_watermarks = self
            .high_watermarks
            .iter()
            .map(|(topic, partition, hw)| format!("{}-{partition} at {hw}", topic.escape_debug()));
        format!(
            "log start {}, LEO {}\nleader epochs: {}\nhigh watermark as checkpointed: {}\n",
            self.start,
            self.leo,
            join_or_none(&epochs.collect::<Vec<_>>()),
            join_or_none(&high_watermarks.collect::<Vec<_>>())
        )
    }
}

impl TornTail {
    /// The log's torn tail, if any. The zeros of a preallocated segment do not count, unless a
    /// checkpoint shows that records should be there.
    fn of(survey: &Survey) -> Option<Self> {
        if survey.is_preallocated && survey.damage.is_none() {
            return None;
        }
        let cut = survey.torn.clone()?;
        Some(Self { file: cut.file, position: cut.position, bytes: cut.bytes, reason: cut.reason })
    }

    fn line(&self) -> String {
        let Self { file, position, bytes, reason } = self;
        format!(
            "{file}: from byte {position} on, {bytes} bytes are a torn tail ({reason}); nothing \
             was changed, the next start truncates them"
        )
    }
}

/// The dump as a table.
pub fn human(dump: &Dump) -> String {
    let mut text = Batch::heading() + "\n";
    for batch in &dump.batches {
        let _ = writeln!(text, "{}", batch.columns());
    }
    text + &dump.summary()
}

pub(crate) fn join_or_none(parts: &[String]) -> String {
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}

/// The dump as one line of JSON.
pub fn json(dump: &Dump) -> String {
    serde_json::to_string(dump).expect("a dump is plain data") + "\n"
}
