//! The small files next to the segments, each replaced atomically and durably.
//!
//! They hold the leader epochs, the high watermark, the log start, a truncation in progress and the
//! clean shutdown marker. All but the last use Kafka's checkpoint format (`checkpoint/text.rs`).

mod text;

use std::collections::BTreeMap;

use klog_core::types::{BrokerEpoch, Epoch, Offset};
use serde::{Deserialize, Serialize};

use super::LogError;
use crate::disk::Disk;
pub use text::{of as text_of, read as read_lines, write};
use text::{parse_number, read};

// ---- Leader epochs ----

/// Kafka's checkpoint of each leader epoch's start offset (rule G2).
pub const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

const EPOCHS_REMEDY: &str = "nothing was changed; if the segments are intact, remove this file \
     and the epochs are read from the batches at the next start";

/// Where a leader epoch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct EpochStart {
    pub epoch: Epoch,
    /// Offset of its first record.
    pub start: Offset,
}

/// Reads [`EPOCHS_FILE`]; a missing file is empty. Fails, naming the line, unless epochs and
/// offsets are strictly increasing.
pub fn read_epochs<D: Disk>(disk: &D) -> Result<Vec<EpochStart>, LogError> {
    let mut last: Option<EpochStart> = None;
    read(disk, EPOCHS_FILE, EPOCHS_REMEDY, |words| {
        let entry = match words {
            [epoch, start] => parse_number(epoch).zip(parse_number(start)),
            _ => None,
        };
        let (epoch, start) = entry.ok_or("an epoch and an offset")?;
        let entry = EpochStart { epoch: Epoch(epoch), start: Offset(start) };

        if last.is_some_and(|last| entry.epoch <= last.epoch || entry.start <= last.start) {
            return Err("an epoch and an offset greater than in the line before");
        }
        last = Some(entry);
        Ok(entry)
    })
}

/// Replaces [`EPOCHS_FILE`] atomically and durably (bug B23).
pub fn write_epochs<D: Disk>(disk: &mut D, entries: &[EpochStart]) -> Result<(), LogError> {
    let lines: Vec<_> =
        entries.iter().map(|entry| format!("{} {}", entry.epoch, entry.start)).collect();
    write(disk, EPOCHS_FILE, &lines)
}

// ---- High watermarks and recovery points ----

/// Kafka's checkpoint of each partition's high watermark. Its offsets are only hints (rule D1).
pub const HW_FILE: &str = "replication-offset-checkpoint";
/// Kafka's checkpoint of each partition's recovery point. It has the same layout as the high
/// watermark checkpoint, and its offsets are also only hints.
pub const RECOVERY_POINT_FILE: &str = "recovery-point-offset-checkpoint";

/// Kafka's checkpoint of each partition's log start offset. It has the same layout as the high
/// watermark checkpoint.
pub const LOG_START_FILE: &str = "log-start-offset-checkpoint";
/// Kafka's checkpoint of the log cleaner's progress in each partition. It has the same layout as
/// the high watermark checkpoint. klog never writes it.
pub const CLEANER_FILE: &str = "cleaner-offset-checkpoint";

const OFFSETS_REMEDY: &str = "nothing was changed; correct this line, and remove the blanks at \
     the end of the file. If you remove the file, a loss of committed records can pass for a torn \
     tail";

/// An offset for each partition, by topic name and partition number.
pub type Offsets = BTreeMap<(String, i32), Offset>;

/// Reads `name` ([`HW_FILE`] or [`RECOVERY_POINT_FILE`]). A missing file is empty; an error names
/// the line.
pub fn read_offsets<D: Disk>(disk: &D, name: &str) -> Result<Offsets, LogError> {
    let mut offsets = Offsets::new();
    let remedy = if name == LOG_START_FILE { START_REMEDY } else { OFFSETS_REMEDY };
    read(disk, name, remedy, |words| {
        const EXPECTED: &str = "a topic, a partition and an offset";
        let &[topic, partition, offset] = words else { return Err(EXPECTED) };
        if topic.is_empty() {
            return Err(EXPECTED);
        }
        let partition = parse_number(partition).ok_or(EXPECTED)?;
        let offset = parse_number(offset).ok_or(EXPECTED)?;

        match offsets.insert((topic.to_owned(), partition), Offset(offset)) {
            None => Ok(()),
            Some(_) => Err("each partition once"),
        }
    })?;
    Ok(offsets)
}

/// Replaces `name` atomically and durably. Fails if a topic name is empty or contains a space or a
/// line break.
pub fn write_offsets<D: Disk>(disk: &mut D, name: &str, offsets: &Offsets) -> Result<(), LogError> {
    write(disk, name, &lines_of(offsets)?)
}

/// Like [`write_offsets`], but saves the flushes if the file has exactly that content already.
pub(crate) fn update_offsets<D: Disk>(
    disk: &mut D,
    name: &str,
    offsets: &Offsets,
) -> Result<(), LogError> {
    let text = text::of(&lines_of(offsets)?);
    if disk.read_file(name).is_ok_and(|stored| stored.as_deref() == Some(text.as_bytes())) {
        return Ok(());
    }
    Ok(disk.replace(name, text.as_bytes())?)
}

fn lines_of(offsets: &Offsets) -> Result<Vec<String>, LogError> {
    if let Some((topic, _)) = offsets.keys().find(|(topic, _)| !writable(topic)) {
        return Err(LogError::TopicName(topic.clone()));
    }
    let line = |((topic, partition), offset): (&(String, i32), &Offset)| {
        format!("{topic} {partition} {offset}")
    };
    Ok(offsets.iter().map(line).collect())
}

fn writable(topic: &str) -> bool {
    !topic.is_empty() && !topic.contains([' ', '\n', '\r'])
}

// ---- A log's checkpoint entries, and the marker files that override them ----

/// One partition's entries in the checkpoints of its data folder; 0 where there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Checkpoints {
    /// The log start offset, from [`LOG_START_FILE`].
    pub start: Offset,
    /// From [`RECOVERY_POINT_FILE`]: everything below was flushed.
    pub recovery_point: Offset,
    /// From [`HW_FILE`]: everything below was committed.
    pub high_watermark: Offset,
    /// The offset up to which the log was compacted, from [`CLEANER_FILE`].
    pub cleaned: Option<Offset>,
}

impl Checkpoints {
    /// Returns these offsets as overridden by the marker files in the log's directory. Marker files
    /// hold the changes that cannot wait for the data folder's next periodic checkpoint.
    pub fn as_amended_in<D: Disk>(self, disk: &D) -> Result<Self, LogError> {
        // Suppose that the checkpointed high watermark is 100, and the log was then truncated to
        // 80. The offsets from 80 on are missing or hold other records, so the checkpoint counts
        // only up to 80. An unfinished truncation counts too, because recovery will finish it.
        let mut truncated_to = read_truncation(disk)?;
        if let Some(Intent::To(offset)) = read_intent(disk)? {
            truncated_to = truncated_to.min(offset);
        }

        // An empty `compacted` file says that the log may have been compacted at any offset.
        let allows_any_gap = disk.len(COMPACTED_FILE)? == Some(0);
        Ok(Self {
            start: read_offset(disk, START_FILE, START_REMEDY)?.unwrap_or(self.start),
            recovery_point: self.recovery_point.min(truncated_to),
            high_watermark: self.high_watermark.min(truncated_to),
            cleaned: if allows_any_gap { Some(Offset(u64::MAX)) } else { self.cleaned },
        })
    }
}

/// The offset in [`TRUNCATED_FILE`]. Without that file it is `u64::MAX`, which limits nothing.
pub(super) fn read_truncation<D: Disk>(disk: &D) -> Result<Offset, LogError> {
    Ok(read_offset(disk, TRUNCATED_FILE, OFFSETS_REMEDY)?.unwrap_or(Offset(u64::MAX)))
}

/// Reads the checkpoints in a partition's own directory. A repaired log and a stray one have them
/// there, and so does a log that the library of klog 0.6 or older wrote without a data folder.
pub fn read_own<D: Disk>(disk: &D) -> Result<Checkpoints, LogError> {
    let highest_in = |name| {
        read_offsets(disk, name).map(|offsets| offsets.into_values().max().unwrap_or_default())
    };
    let recovery_point = highest_in(RECOVERY_POINT_FILE)?;
    let high_watermark = highest_in(HW_FILE)?;
    Ok(Checkpoints { recovery_point, high_watermark, ..Checkpoints::default() })
}

const COMPACTED_REMEDY: &str = "nothing was changed; empty this file";

/// Holds the offset of a truncation that went below the checkpointed recovery point or high
/// watermark.
pub const TRUNCATED_FILE: &str = "truncated-to";

/// Holds an offset below which gaps within a segment are due to compaction. The cleaner raises the
/// offset before it creates a gap, and a follower raises it before it appends batches with a gap.
/// If the file is empty, every gap is attributed to compaction, even a gap between segments.
pub(super) const COMPACTED_FILE: &str = "compacted";

/// What replaces a damaged [`COMPACTED_FILE`]. It explains any gap but one before the log's last
/// batch, whose base offset no other batch limits.
pub(super) const COMPACTED_ANYWHERE: Offset = Offset(i64::MAX as u64);

/// Holds a new log start offset until the next write of [`LOG_START_FILE`] (rules G5, D5). This
/// keeps deleted records from reappearing after a crash, as they can in Kafka.
pub(super) const START_FILE: &str = "log-start";

const START_REMEDY: &str =
    "nothing was changed; remove this file, which can make deleted records readable again";

fn read_offset<D: Disk>(
    disk: &D,
    name: &str,
    remedy: &'static str,
) -> Result<Option<Offset>, LogError> {
    let entries = read(disk, name, remedy, |words| match words {
        [start] => parse_number(start).map(Offset).ok_or("an offset"),
        _ => Err("an offset"),
    })?;
    Ok(entries.into_iter().next_back())
}

/// Replaces a file that holds a single offset.
pub(super) fn write_offset<D: Disk>(
    disk: &mut D,
    name: &str,
    offset: Offset,
) -> Result<(), LogError> {
    write(disk, name, &[offset.to_string()])
}

/// Keeps the data folder's recovery point and high watermark from applying above `end`.
pub(crate) fn write_truncation<D: Disk>(disk: &mut D, end: Offset) -> Result<(), LogError> {
    write_offset(disk, TRUNCATED_FILE, end)
}

/// The offset in [`COMPACTED_FILE`].
pub(super) fn read_compacted<D: Disk>(disk: &D) -> Result<Option<Offset>, LogError> {
    read_offset(disk, COMPACTED_FILE, COMPACTED_REMEDY)
}

/// Raises the offset in [`COMPACTED_FILE`] to `end`, the end of a compaction gap within a segment.
/// If the file is damaged, any part of the log up to `leo` may have gaps.
pub(super) fn note_gap<D: Disk>(disk: &mut D, end: Offset, leo: Offset) -> Result<(), LogError> {
    match raised_gap(disk, end, leo)? {
        Some(raised) => write_offset(disk, COMPACTED_FILE, raised),
        None => Ok(()),
    }
}

/// Returns the offset that [`note_gap`] would write, or `None` if the file allows the gap already.
pub(super) fn raised_gap<D: Disk>(
    disk: &D,
    end: Offset,
    leo: Offset,
) -> Result<Option<Offset>, LogError> {
    // An empty file allows every gap already.
    if disk.len(COMPACTED_FILE)? == Some(0) {
        return Ok(None);
    }
    match read_compacted(disk) {
        Ok(noted) => Ok((noted < Some(end)).then_some(end)),
        Err(LogError::CorruptText { .. }) => Ok(Some(end.max(leo))),
        Err(error) => Err(error),
    }
}

/// Removes the file if it exists, and returns whether it did. The caller syncs the directory.
pub(crate) fn remove_if_there<D: Disk>(disk: &mut D, name: &str) -> Result<bool, LogError> {
    let is_there = disk.len(name)?.is_some();
    if is_there {
        disk.remove(name)?;
    }
    Ok(is_there)
}

// ---- Truncation intent ----

/// Exists only while a truncation is in progress.
pub(super) const INTENT_FILE: &str = "truncation-in-progress";

const INTENT_REMEDY: &str = "nothing was changed; an interrupted truncation cannot be finished: \
     move this directory away and let the replica copy the log from its leader";

/// A write-ahead record that makes a truncation of several files atomic (bug B77).
///
/// It is made durable before the files change and removed afterwards. Recovery finishes an
/// interrupted truncation, so the log is in its old or its new state and never has a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Intent {
    /// Remove everything at or after this offset (rule T6).
    To(Offset),
    /// Drop everything and start, empty, at this offset (rule T7).
    StartAt(Offset),
}

pub(super) fn read_intent<D: Disk>(disk: &D) -> Result<Option<Intent>, LogError> {
    let entries = read(disk, INTENT_FILE, INTENT_REMEDY, |words| {
        let intent = match words {
            ["to", offset] => parse_number(offset).map(Offset).map(Intent::To),
            ["start-at", offset] => parse_number(offset).map(Offset).map(Intent::StartAt),
            _ => None,
        };
        intent.ok_or("\"to\" or \"start-at\" and an offset")
    })?;
    Ok(entries.into_iter().next_back())
}

pub(super) fn write_intent<D: Disk>(disk: &mut D, intent: Intent) -> Result<(), LogError> {
    let line = match intent {
        Intent::To(offset) => format!("to {offset}"),
        Intent::StartAt(offset) => format!("start-at {offset}"),
    };
    write(disk, INTENT_FILE, &[line])
}

pub(super) fn remove_intent<D: Disk>(disk: &mut D) -> Result<(), LogError> {
    disk.remove(INTENT_FILE)?;
    Ok(disk.sync_dir()?)
}

// ---- Clean shutdown ----

/// Kafka's clean shutdown marker, which holds the broker epoch (rule D3).
///
/// It asserts that everything this incarnation wrote is durable. It is therefore written last at
/// shutdown and removed first at startup (KAFKA-10471), so that any failure in between leaves no
/// marker, which means unclean.
pub const SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";

const SHUTDOWN_VERSION: u32 = 0;

/// The LEO and the last epoch of each log in a data folder, by the name of its directory.
pub(crate) type LogEnds = BTreeMap<String, (Offset, Option<Epoch>)>;

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct CleanShutdown {
    version: u32,
    broker_epoch: i64,
    /// Kafka ignores this field. A backup that is copied over the folder leaves the marker in
    /// place, so the marker must say which logs it describes.
    #[serde(default, skip_serializing_if = "LogEnds::is_empty")]
    log_ends: LogEnds,
}

/// Writes [`SHUTDOWN_FILE`] atomically and durably (rule D3).
pub fn write_clean_shutdown<D: Disk>(disk: &mut D, epoch: BrokerEpoch) -> Result<(), LogError> {
    write_clean_shutdown_at(disk, epoch, LogEnds::new())
}

/// Like [`write_clean_shutdown`], for a data folder whose logs have these ends.
pub(crate) fn write_clean_shutdown_at<D: Disk>(
    disk: &mut D,
    epoch: BrokerEpoch,
    log_ends: LogEnds,
) -> Result<(), LogError> {
    let marker = CleanShutdown { version: SHUTDOWN_VERSION, broker_epoch: epoch.0, log_ends };
    let text = serde_json::to_vec(&marker).expect("its keys are strings");
    Ok(disk.replace(SHUTDOWN_FILE, &text)?)
}

/// Returns the broker epoch in [`SHUTDOWN_FILE`], and durably removes the file (rule D3). A missing
/// or corrupt file gives `None`, which means an unclean shutdown.
pub fn take_clean_shutdown<D: Disk>(disk: &mut D) -> Result<Option<BrokerEpoch>, LogError> {
    let epoch = read_clean_shutdown(disk)?;
    if remove_if_there(disk, SHUTDOWN_FILE)? {
        disk.sync_dir()?;
    }
    Ok(epoch)
}

/// The broker epoch in [`SHUTDOWN_FILE`]; `None` if it is missing or corrupt.
pub fn read_clean_shutdown<D: Disk>(disk: &D) -> Result<Option<BrokerEpoch>, LogError> {
    Ok(read_clean_shutdown_at(disk)?.map(|(epoch, _)| epoch))
}

/// Like [`read_clean_shutdown`], with the log ends that the marker lists.
pub(crate) fn read_clean_shutdown_at<D: Disk>(
    disk: &D,
) -> Result<Option<(BrokerEpoch, LogEnds)>, LogError> {
    let marker =
        disk.read_file(SHUTDOWN_FILE)?.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let Some(CleanShutdown { version: SHUTDOWN_VERSION, broker_epoch, log_ends }) = marker else {
        return Ok(None);
    };
    Ok((broker_epoch >= 0).then_some((BrokerEpoch(broker_epoch), log_ends)))
}

// ---- Damaged files ----

/// Replaces a damaged checkpoint or marker file with one that claims nothing. `error` must come
/// from reading the directory on `disk`. Returns a line for the operator, or `None` if the error is
/// about something else.
pub(crate) fn reset_damaged<D: Disk>(
    disk: &mut D,
    error: &LogError,
) -> Result<Option<String>, LogError> {
    let LogError::CorruptText { file, line, expected, found, .. } = error else { return Ok(None) };
    let is_damaged_file = |name: &&str| disk.path(name).display().to_string() == *file;
    let removable =
        [HW_FILE, RECOVERY_POINT_FILE, LOG_START_FILE, CLEANER_FILE, EPOCHS_FILE, INTENT_FILE];

    // A file that overrides a checkpoint cannot simply go, because the checkpoint would then apply
    // again. It gets the offset 0 instead. As a log start, that hides no record, and as a
    // truncation it says that nothing is known to be flushed or committed.
    if let Some(name) = removable.into_iter().find(is_damaged_file) {
        disk.remove(name)?;
        disk.sync_dir()?;
    } else if let Some(name) = [START_FILE, TRUNCATED_FILE].into_iter().find(is_damaged_file) {
        write_offset(disk, name, Offset(0))?;
    } else if is_damaged_file(&COMPACTED_FILE) {
        write_offset(disk, COMPACTED_FILE, COMPACTED_ANYWHERE)?;
    } else {
        return Ok(None);
    }

    Ok(Some(format!(
        "{file} is damaged, and is not believed: in line {line} expected {expected}, found {found}"
    )))
}
