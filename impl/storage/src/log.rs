//! The log of one partition: segments of record batches, indexed by offset and crash-safe.
//!
//! [`Log`] is generic over its [`Disk`]. An append is written when the call returns and durable
//! after [`Log::flush`]; a truncation is durable when the call returns. Leader epochs are
//! checkpointed before the records that carry them (rule G2), so recovery never misses one.
//!
//! This file has append, flush, read and truncate. Startup finds the segments (`files.rs`), reads
//! them (`survey.rs`) and repairs them (`recovery.rs`); the formats are in [`batch`], `segment.rs`,
//! [`checkpoint`] and `snapshot.rs`. Rolls are in `roll.rs`, deletion in `deletion.rs`, and
//! compaction in `cleaner.rs` and `swap.rs`. `salvage.rs` reads a log that is too damaged to open.
//!
//! A log leaves the flushes of rolls and deletions to its broker, which does them in the
//! background. A broker also checkpoints the offsets of all logs of a data folder together, from
//! time to time. A change that cannot wait for that checkpoint is written to a small file in the
//! log's directory, which overrides it.

pub mod batch;
mod check;
pub mod checkpoint;
pub mod cleaner;
mod copy;
mod deletion;
mod files;
mod recovery;
mod roll;
pub mod salvage;
mod segment;
pub mod snapshot;
mod summary;
mod survey;
mod swap;
#[cfg(test)]
mod tests;

pub use checkpoint::{Checkpoints, EpochStart, Intent};
pub use files::aborted;
pub use recovery::{Recovery, TornTail};
pub use roll::Closing;
pub use roll::Flushes;
pub use segment::split_name;
pub use segment::{Batches, StoredBatch};
pub(crate) use summary::SUMMARY_FILE;
pub use survey::{Survey, Visitor};

use std::ops::{ControlFlow, Range, RangeInclusive};
use std::sync::Arc;

use klog_core::types::{Epoch, Offset};

use crate::disk::{Disk, DiskError};
use batch::{BatchError, BatchHeader, Record};
use roll::Rolled;
use segment::{ENTRY_BYTES, Segment, SegmentReader};

/// The log of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Log<D> {
    disk: D,
    config: LogConfig,
    /// The segments in offset order. There is at least one, and the last is the active segment.
    /// Offsets have gaps only where the log was compacted.
    segments: Vec<Segment>,
    /// The log start offset, which is at or above the base of the first segment.
    start: Offset,
    leo: Offset,
    flushed: Offset,
    /// The background flushes in progress, oldest first: the sequence number of each, and the
    /// offset that it will make durable.
    flushes: Vec<(u64, Offset)>,
    /// The last sequence number that a background flush or a roll was given.
    flush_count: u64,
    /// The offset below which the segments have been removed.
    swept: Offset,
    /// Whether the log start waits for the data folder's checkpoint.
    has_unstored_start: bool,
    /// The steps that remain to put compacted segments in place of the old ones, with the next step
    /// last.
    swap: Vec<swap::Step>,
    /// The closed segments that may be incomplete after a power loss, oldest first.
    rolled: Vec<Rolled>,
    epochs: Vec<EpochStart>,
    /// Whether `epochs` differs from the epoch checkpoint file, in entries that have no records.
    has_unstored_epochs: bool,
    /// Upper bounds on this log's checkpointed offsets. `checkpointed_start` bounds the log start,
    /// and `checkpointed_end` bounds the recovery point and high watermark. Before the log moves
    /// below a bound, it writes a marker file that overrides the checkpoint.
    checkpointed_start: Offset,
    checkpointed_end: Offset,
    /// Producer snapshots, and the time indexes and transaction indexes that Kafka left.
    companions: Vec<String>,
    health: Health,
}

/// A background flush in progress; see [`Log::start_flush`].
#[derive(Debug, PartialEq, Eq)]
#[must_use = "pass it to `finish_flush`"]
pub struct Flush {
    /// The file to sync.
    pub file: Arc<str>,
    number: u64,
}

/// Whether the log still accepts writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Health {
    Healthy,
    /// A write failed partway; the file's content after the last valid batch is unknown (rule D6).
    Fenced,
}

/// Settings of a log, with Kafka's defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogConfig {
    /// `segment.bytes`: the log rolls before a segment would exceed this. A larger batch gets a
    /// segment of its own.
    pub segment_bytes: u32,
    /// `index.interval.bytes`: bytes between two entries of the offset index.
    pub index_interval_bytes: u32,
    /// Everything below this offset is known to be flushed and valid. Recovery does not rescan that
    /// part, and never treats corruption there as a torn tail. 0 is always safe. A caller that
    /// stores the recovery point must lower the stored value before truncating (rules D4, T6).
    pub recovery_point: Offset,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { segment_bytes: 1 << 30, index_interval_bytes: 4096, recovery_point: Offset(0) }
    }
}

/// The offsets and epoch of a batch, without its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchShape {
    /// Offset of the first record.
    pub base: Offset,
    /// Offset after the last record.
    pub next: Offset,
    /// Leader epoch.
    pub epoch: Epoch,
}

/// A batch's header and its location on disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct BatchLocation {
    /// Name of the segment's file.
    pub file: Arc<str>,
    /// The batch's byte position in the file.
    pub position: u64,
    pub header: BatchHeader,
}

/// A range of whole batches within one segment.
pub struct Extent {
    pub file: Arc<str>,
    pub bytes: Range<u64>,
    /// The offset after the last batch.
    pub next: Offset,
}

/// A place in a segment where one batch ends and the next, if there is one, begins.
#[derive(Clone, Copy)]
struct Boundary {
    /// The byte position in the segment's file.
    position: u64,
    /// The base offset of the batch at that position, or the segment's end offset if there is none.
    offset: Offset,
}

/// A validated batch that is about to be written.
struct PendingBatch {
    shape: BatchShape,
    bytes: usize,
}

/// A log error. Corruption is reported with file, position, expected and found values, and remedy.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the names say it")]
pub enum LogError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A segment is corrupt in a way that no crash explains (bugs B80, B89).
    #[error("{file}: at byte {position} expected {expected}, found {found}; {remedy}")]
    Corrupt {
        file: String,
        /// The byte position in the file.
        position: u64,
        expected: String,
        found: String,
        remedy: &'static str,
    },
    /// A checkpoint file is corrupt.
    #[error("{file}: in line {line} expected {expected}, found {found}; {remedy}")]
    CorruptText {
        file: String,
        /// The line number, counted from 1.
        line: u64,
        expected: &'static str,
        found: String,
        remedy: &'static str,
    },
    /// The bytes to append are not a valid batch; nothing was written (rule G1, bug B111).
    #[error("batch rejected at byte {position}: expected {error}")]
    BadBatch {
        /// Byte position in the input.
        position: u64,
        error: BatchError,
    },
    /// A batch starts below the LEO, or a leader's append starts above it. Nothing was written
    /// (rule G1).
    #[error("batch rejected: the log ends at offset {expected}, the batch begins at {found}")]
    NotNext {
        /// LEO.
        expected: Offset,
        /// Base offset of the batch.
        found: Offset,
    },
    /// A batch to append has no leader epoch, or an older one than the record before it; nothing
    /// was written.
    #[error("batch rejected: its leader epoch is {found:?}, the record before it has {last:?}")]
    EpochWentBack {
        /// Epoch of the last record.
        last: Option<Epoch>,
        /// Epoch of the batch.
        found: Option<Epoch>,
    },
    /// An offset outside the log.
    #[error("offset {offset} is outside the log, which holds {start} up to {leo}")]
    OutOfRange { offset: Offset, start: Offset, leo: Offset },
    /// An earlier write failed; the log is read-only until it is reopened (rule D6, bug B83).
    #[error("the log is read-only after a disk error; reopen it")]
    Fenced,
    /// A topic name cannot be written to a checkpoint.
    #[error("topic name {0:?} is empty or has white space in it")]
    TopicName(String),
}

impl LogError {
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Disk(error) if super::disk::is_full(&error.source))
    }

    /// Whether the error is about a malformed or misplaced batch in a segment.
    pub fn is_invalid_batch(&self) -> bool {
        matches!(self, Self::Corrupt { expected, .. } if expected.starts_with(segment::BATCH))
    }
}

impl<D: Disk> Log<D> {
    /// Log start offset: the first one that can be read.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Log end offset: the offset of the next record.
    pub fn leo(&self) -> Offset {
        self.leo
    }

    /// The offsets from the log start up to the log end offset.
    pub fn offsets(&self) -> Range<Offset> {
        self.start..self.leo
    }

    /// The offset below which records are known to survive a power loss. [`flush`](Self::flush) and
    /// [`end_flush`](Self::end_flush) advance it. A segment roll or a truncation also flushes.
    pub fn flushed(&self) -> Offset {
        self.flushed
    }

    /// Where each leader epoch begins, as stored.
    pub fn epochs(&self) -> &[EpochStart] {
        &self.epochs
    }

    /// The log's settings.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// The directory that holds the log's files.
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Gives mutable access to the disk, for other files in the directory, such as checkpoints, and
    /// for tests that inject faults. Changing the log's own files corrupts the log.
    pub fn disk_mut(&mut self) -> &mut D {
        &mut self.disk
    }

    /// A copy of this log on another disk, which must hold the same bytes.
    pub fn over<E: Disk>(&self, disk: E) -> Log<E> {
        Log {
            disk,
            config: self.config,
            segments: self.segments.clone(),
            start: self.start,
            leo: self.leo,
            flushed: self.flushed,
            flushes: self.flushes.clone(),
            flush_count: self.flush_count,
            swept: self.swept,
            has_unstored_start: self.has_unstored_start,
            swap: self.swap.clone(),
            rolled: self.rolled.clone(),
            epochs: self.epochs.clone(),
            has_unstored_epochs: self.has_unstored_epochs,
            checkpointed_start: self.checkpointed_start,
            checkpointed_end: self.checkpointed_end,
            companions: self.companions.clone(),
            health: self.health,
        }
    }

    /// Closes the log without a flush, as a crash of the process does.
    pub fn into_disk(self) -> D {
        self.disk
    }

    fn active(&self) -> &Segment {
        self.segments.last().expect("a log has a segment")
    }

    fn check_writable(&self) -> Result<(), LogError> {
        match self.health {
            Health::Healthy => Ok(()),
            Health::Fenced => Err(LogError::Fenced),
        }
    }

    /// After a failed write the log rejects all further writes until it is reopened (bug B83).
    fn fence_on_error<T>(&mut self, result: Result<T, LogError>) -> Result<T, LogError> {
        if result.is_err() {
            self.health = Health::Fenced;
        }
        result
    }

    // ---- Append ----

    /// Appends a producer's batch as the leader: validates it, stamps it with `base` and `epoch`,
    /// and writes it (rules A4, G1, G2). Returns the new LEO. `base` must be the LEO. The batch
    /// must have a well-formed record for each offset. A rejected batch writes nothing.
    pub fn append_leader(
        &mut self,
        batch: &[u8],
        base: Offset,
        epoch: Epoch,
    ) -> Result<Offset, LogError> {
        self.check_writable()?;
        if base != self.leo {
            return Err(LogError::NotNext { expected: self.leo, found: base });
        }
        let (header, _) = batch::verify_produced(batch)
            .map_err(|error| LogError::BadBatch { position: 0, error })?;
        self.append_verified(batch, header.records, epoch)
    }

    /// Like [`Self::append_leader`] at the LEO, for a batch that passed [`batch::verify_produced`].
    pub fn append_verified(
        &mut self,
        batch: &[u8],
        records: u32,
        epoch: Epoch,
    ) -> Result<Offset, LogError> {
        self.check_writable()?;
        let base = self.leo;
        let next = Offset(base.0 + u64::from(records));
        if next.0 > i64::MAX as u64 {
            let error = BatchError::Offsets { base: base.0 as i64, last_delta: records as i32 - 1 };
            return Err(LogError::BadBatch { position: 0, error });
        }
        check_epoch(Some(epoch), self.last_epoch())?;

        let mut stamped = batch.to_vec();
        batch::stamp(&mut stamped, base, epoch);
        let shape = BatchShape { base, next, epoch };
        self.write(&stamped, &[PendingBatch { shape, bytes: batch.len() }])
    }

    /// Appends the leader's batches unchanged, as a follower, and returns the new LEO. Checksums,
    /// offsets and epochs are validated first (rules G1, G2, bug B111); if any batch is rejected,
    /// nothing is written. `bytes` may be empty. Offsets may have gaps where the leader's log is
    /// compacted. A batch with magic 0 or 1 belongs to the preceding epoch.
    pub fn append_follower(&mut self, bytes: &[u8]) -> Result<Offset, LogError> {
        self.append_batches(bytes, batch::verify)
    }

    /// Like [`Self::append_follower`], for batches that passed [`batch::verify`].
    pub fn append_fetched(&mut self, bytes: &[u8]) -> Result<Offset, LogError> {
        // With magic 0 or 1, finding the offsets may require decompressing the messages.
        let header_of = |bytes: &[u8]| {
            if batch::is_legacy(bytes) { batch::verify(bytes) } else { BatchHeader::decode(bytes) }
        };
        self.append_batches(bytes, header_of)
    }

    fn append_batches(
        &mut self,
        bytes: &[u8],
        header_of: fn(&[u8]) -> Result<BatchHeader, BatchError>,
    ) -> Result<Offset, LogError> {
        let batches = self.admit(bytes, header_of)?;
        self.write(bytes, &batches)
    }

    /// Checks that these batches continue the log, and returns their offsets, epochs and sizes. If
    /// compaction has left a gap before one of them, that is recorded on disk first, so that
    /// recovery does not mistake it for a loss.
    fn admit(
        &mut self,
        bytes: &[u8],
        header_of: fn(&[u8]) -> Result<BatchHeader, BatchError>,
    ) -> Result<Vec<PendingBatch>, LogError> {
        self.check_writable()?;

        let mut batches = Vec::new();
        let mut gap_end = None;
        let mut next_offset = self.leo;
        let mut last_epoch = self.last_epoch();
        let mut consumed = 0;
        while consumed < bytes.len() {
            let position = consumed as u64;
            let header = header_of(&bytes[consumed..])
                .map_err(|error| LogError::BadBatch { position, error })?;
            let base = header.base_offset;
            if base < next_offset {
                return Err(LogError::NotNext { expected: next_offset, found: base });
            }
            if base > next_offset {
                gap_end = Some(base);
            }

            let epoch = if batch::is_legacy(&bytes[consumed..]) {
                // A batch with magic 0 or 1 stores no epoch. It gets the one that the epoch
                // checkpoint has for its offset, or that of the preceding batch if that is newer.
                let covering = self.epochs.iter().rfind(|entry| entry.start <= base);
                covering.map(|entry| entry.epoch).max(last_epoch).unwrap_or_default()
            } else {
                check_epoch(header.leader_epoch, last_epoch)?
            };

            let shape = BatchShape { base, next: header.next_offset(), epoch };
            batches.push(PendingBatch { shape, bytes: header.bytes as usize });
            consumed += header.bytes as usize;
            next_offset = shape.next;
            last_epoch = Some(epoch);
        }

        // `note_gap` durably raises the offset in the file `compacted`, below which recovery
        // accepts gaps within a segment. One write for the last gap covers all the earlier ones.
        if let Some(end) = gap_end {
            let marked = checkpoint::note_gap(&mut self.disk, end, self.leo);
            self.fence_on_error(marked)?;
        }
        Ok(batches)
    }

    /// Durably records the start of a leader epoch, as a new leader does before its first append
    /// (rule L3). Does nothing if `epoch` is already the latest and starts at or below `start`.
    /// Otherwise the new entry replaces those whose epoch or offset is not smaller (rule G2).
    pub fn assign_epoch(&mut self, epoch: Epoch, start: Offset) -> Result<(), LogError> {
        self.check_writable()?;
        let mut epochs = self.epochs.clone();
        if assign(&mut epochs, EpochStart { epoch, start }) {
            self.store_epochs(&epochs)?;
        }
        Ok(())
    }

    /// Durably replaces the epoch checkpoint. Epochs and offsets must be strictly increasing.
    pub fn store_epochs(&mut self, epochs: &[EpochStart]) -> Result<(), LogError> {
        self.check_writable()?;
        assert!(
            epochs.is_sorted_by(|a, b| a.epoch < b.epoch && a.start < b.start),
            "epochs and their starts grow: {epochs:?}"
        );
        if epochs != self.epochs || self.has_unstored_epochs {
            let written = checkpoint::write_epochs(&mut self.disk, epochs);
            self.fence_on_error(written)?;
            self.epochs = epochs.to_vec();
            self.has_unstored_epochs = false;
        }
        Ok(())
    }

    /// Like [`Self::store_epochs`], but an epoch without records is stored only before its first
    /// record. Recovery would drop its entry anyway, so a change of leader needs no flush.
    pub fn set_epochs(&mut self, epochs: &[EpochStart]) -> Result<(), LogError> {
        self.check_writable()?;
        if self.is_trimmed_to(epochs) {
            self.epochs = epochs.to_vec();
            return Ok(());
        }

        let count_with_records =
            |entries: &[EpochStart]| entries.partition_point(|entry| entry.start < self.leo);
        if epochs[..count_with_records(epochs)] != self.epochs[..count_with_records(&self.epochs)] {
            return self.store_epochs(epochs);
        }

        if epochs != self.epochs {
            self.has_unstored_epochs = true;
        }
        self.epochs = epochs.to_vec();
        Ok(())
    }

    /// Whether `epochs` is what remains of the log's epochs without the offsets below its start.
    /// Recovery trims the stored ones in the same way, so such a change need not be stored.
    fn is_trimmed_to(&self, epochs: &[EpochStart]) -> bool {
        // For example, with epoch 1 from offset 0, epoch 2 from 5 and epoch 3 from 9, a log start
        // of 7 leaves epoch 2 from 7 and epoch 3 from 9.
        let above_start = self.epochs.partition_point(|entry| entry.start <= self.start);
        let (below, above) = self.epochs.split_at(above_start);
        let first = below.last().map(|entry| EpochStart { start: self.start, ..*entry });
        first.iter().chain(above).eq(epochs)
    }

    /// Epoch of the last record, if there is one.
    fn last_epoch(&self) -> Option<Epoch> {
        self.epochs.iter().rev().find(|entry| entry.start < self.leo).map(|entry| entry.epoch)
    }

    fn write(&mut self, bytes: &[u8], batches: &[PendingBatch]) -> Result<Offset, LogError> {
        self.assign_epochs_of(batches)?;
        let written = self.write_runs(bytes, batches);
        self.fence_on_error(written)?;
        Ok(self.leo)
    }

    /// Writes the batches' leader epochs to the epoch checkpoint, before the records are written. A
    /// crash thus never leaves an entry missing (bugs B21, B23). Recovery removes surplus entries.
    ///
    /// The replica state machine may already have stored the epochs of the whole fetch response. An
    /// epoch that is already stored is skipped, because assigning it again could remove the entries
    /// of later epochs.
    fn assign_epochs_of(&mut self, batches: &[PendingBatch]) -> Result<(), LogError> {
        let is_covered = batches.iter().all(|batch| covers(&self.epochs, batch.shape));
        if batches.is_empty() || (is_covered && !self.has_unstored_epochs) {
            return Ok(());
        }

        let mut epochs = self.epochs.clone();
        for &PendingBatch { shape, .. } in batches {
            if !covers(&epochs, shape) {
                assign(&mut epochs, EpochStart { epoch: shape.epoch, start: shape.base });
            }
        }
        self.store_epochs(&epochs)
    }

    /// Writes the batches in runs. A *run* is as many batches as fit in the active segment, and
    /// takes one write.
    fn write_runs(
        &mut self,
        mut bytes: &[u8],
        mut batches: &[PendingBatch],
    ) -> Result<(), LogError> {
        while let Some(first) = batches.first() {
            if self.start == self.leo {
                // If the log start has passed every record, begin a new segment. The old one can
                // then be removed, which it could not if it held new records too.
                self.roll_now()?;
            }
            if !self.fits(self.active().bytes, first) {
                // If the batch follows an offset gap, start the new segment before the gap, because
                // a gap between segments could be mistaken for a lost file. That needs the batch's
                // last offset to be within 31 bits of the segment's base.
                let fits_index = i32::try_from(first.shape.next.0 - self.leo.0 - 1).is_ok();
                let new_base = if fits_index { self.leo } else { first.shape.base };
                self.roll(new_base)?;
            }
            self.drop_time_index()?;

            let (run, later_batches) = batches.split_at(self.run_length(batches));
            let run_size = run.iter().map(|batch| batch.bytes).sum();
            let (run_bytes, later_bytes) = bytes.split_at(run_size);
            self.write_run(run_bytes, run)?;
            bytes = later_bytes;
            batches = later_batches;
        }
        Ok(())
    }

    /// How many leading batches fit in the active segment. The first is assumed to fit.
    fn run_length(&self, batches: &[PendingBatch]) -> usize {
        let mut end = self.active().bytes + batches[0].bytes as u64;
        let mut count = 1;
        while count < batches.len() && self.fits(end, &batches[count]) {
            end += batches[count].bytes as u64;
            count += 1;
        }
        count
    }

    /// Whether the batch fits at byte `position` of the active segment. Any batch at the segment's
    /// base fits, since rolling would create another segment with the same base (bug B87).
    fn fits(&self, position: u64, batch: &PendingBatch) -> bool {
        let base = self.active().base;
        if batch.shape.base == base {
            return true;
        }

        // The offset index stores positions and relative offsets in 32 bits.
        let limit = self.config.segment_bytes.min(i32::MAX as u32);
        let has_room = position == 0 || position + batch.bytes as u64 <= u64::from(limit);
        has_room && i32::try_from(batch.shape.next.0 - base.0 - 1).is_ok()
    }

    fn write_run(&mut self, bytes: &[u8], run: &[PendingBatch]) -> Result<(), LogError> {
        let segment = self.segments.last().expect("a log has a segment");
        self.disk.append(&segment.log_name, bytes)?;
        self.index_run(run)
    }

    /// Extends the log by batches that are in the active segment's file.
    fn index_run(&mut self, run: &[PendingBatch]) -> Result<(), LogError> {
        let interval = self.config.index_interval_bytes;
        let segment = self.segments.last_mut().expect("a log has a segment");
        for PendingBatch { shape, bytes } in run {
            let entry = segment.entry_for(segment.bytes, shape.next, interval);
            segment.bytes += *bytes as u64;
            self.leo = shape.next;
            if let Some(entry) = entry {
                self.disk.append(&segment.index_name, &entry.encode())?;
                segment.index.push(entry);
            }
        }
        Ok(())
    }

    /// Whether appending `bytes` bytes would start a new segment.
    pub fn would_roll(&self, bytes: u64) -> bool {
        self.active().bytes + bytes > self.config.segment_bytes.into()
    }

    pub fn set_segment_bytes(&mut self, bytes: u32) {
        self.config.segment_bytes = bytes;
    }

    // ---- Flush ----

    /// Makes everything written durable and returns the flushed offset, which is the LEO then.
    pub fn flush(&mut self) -> Result<Offset, LogError> {
        self.check_writable()?;
        if self.flushed < self.leo {
            let name = self.active().log_name.clone();
            let synced = self.flush_rolled().and_then(|()| Ok(self.disk.sync_file(&name)?));
            self.fence_on_error(synced)?;
            self.flushed = self.leo;
        }
        Ok(self.flushed)
    }

    /// Syncs the active segment and the directory, in case the previous process crashed just after
    /// a truncation or a directory change.
    pub(crate) fn flush_inherited(&mut self) -> Result<(), LogError> {
        let name = self.active().log_name.clone();
        let synced = self.disk.sync_file(&name).and_then(|()| self.disk.sync_dir());
        self.fence_on_error(synced.map_err(LogError::from))
    }

    /// Begins a background flush. The log stays writable, and several flushes may be in progress.
    /// The caller syncs the returned file, and then calls [`finish_flush`](Self::finish_flush).
    pub fn start_flush(&mut self) -> Result<Flush, LogError> {
        self.check_writable()?;
        let flushed = self.flush_rolled();
        self.fence_on_error(flushed)?;

        self.flush_count += 1;
        self.flushes.push((self.flush_count, self.leo));
        Ok(Flush { file: self.active().log_name.clone(), number: self.flush_count })
    }

    /// Completes this flush, and returns the flushed offset. The records that were written before
    /// the flush began are now durable, unless they have been truncated.
    #[expect(clippy::needless_pass_by_value, reason = "a flush ends once")]
    pub fn finish_flush(&mut self, flush: Flush) -> Offset {
        if let Some(index) = self.flushes.iter().position(|&(number, _)| number == flush.number) {
            let (_, durable_end) = self.flushes.remove(index);
            self.flushed = self.flushed.max(durable_end);
        }
        self.flushed
    }

    /// Like [`start_flush`](Self::start_flush), but returns only the file's name.
    pub fn begin_flush(&mut self) -> Result<Arc<str>, LogError> {
        Ok(self.start_flush()?.file)
    }

    /// Completes the oldest flush in progress, if any. This is safe even if it was a newer flush
    /// that finished, because a newer flush covers all the records of the oldest.
    pub fn end_flush(&mut self) -> Offset {
        let Some(&(number, _)) = self.flushes.first() else { return self.flushed };
        self.finish_flush(Flush { file: self.active().log_name.clone(), number })
    }

    /// Returns the offset up to which the newest pending flush will make the log durable.
    pub fn flushing(&self) -> Option<Offset> {
        self.flushes.last().map(|&(_, durable_end)| durable_end)
    }

    // ---- Read ----

    /// Reads whole batches, across segments, starting with the one that contains `from`. Returns at
    /// most `max_bytes`, but at least one batch if there is one, and never a batch with a record at
    /// or above `upto` (rule F7, bugs B67, B68).
    ///
    /// Fails if `from` is below the log start or above the LEO.
    pub fn read(&self, from: Offset, upto: Offset, max_bytes: u32) -> Result<Vec<u8>, LogError> {
        let mut out = Vec::new();
        self.visit(from, upto, |_, batch| {
            if !out.is_empty() && out.len() + batch.len() > max_bytes as usize {
                return ControlFlow::Break(());
            }
            out.extend_from_slice(batch);
            if out.len() < max_bytes as usize {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(out)
    }

    /// Locates the batches that [`read`](Self::read) would return, limited to one segment. The
    /// first batch may exceed `max_bytes` only if `at_least_one` is set.
    pub fn extent(
        &self,
        from: Offset,
        upto: Offset,
        max_bytes: u64,
        at_least_one: bool,
    ) -> Result<Extent, LogError> {
        let empty_extent =
            |next| Ok(Extent { file: self.active().log_name.clone(), bytes: 0..0, next });
        for number in self.segment_of(from)..self.segments.len() {
            let segment = &self.segments[number];

            // `start` is the byte position of the first batch that ends above `from`.
            let (start, first) = self.locate(number, from)?;
            // Compaction can leave a segment without a batch that ends above `from`.
            let Some(first) = first else { continue };
            if first.next_offset() > upto {
                break;
            }
            if first.bytes > max_bytes && !at_least_one {
                return empty_extent(from);
            }

            // The extent ends at `upto` or with the segment, unless the size limit comes first.
            let is_last = number + 1 == self.segments.len();
            let mut end = if upto < self.leo || !is_last {
                self.boundary(number, upto)?
            } else {
                Boundary { position: segment.bytes, offset: self.leo }
            };

            // The size limit never cuts off the first batch, and otherwise drops the batch that
            // would cross it.
            let limit = start + first.bytes.max(max_bytes);
            if end.position > limit {
                end = self.boundary_at_or_before(segment, start, limit)?;
            }

            let file = segment.log_name.clone();
            return Ok(Extent { file, bytes: start..end.position, next: end.offset });
        }
        empty_extent(upto)
    }

    /// Finds the beginning of the batch that contains byte `limit`. `start` must be the position of
    /// a batch at or before that one.
    fn boundary_at_or_before(
        &self,
        segment: &Segment,
        start: u64,
        limit: u64,
    ) -> Result<Boundary, LogError> {
        let mut reader = SegmentReader::seeking(&self.disk, segment);
        let entries = segment.index.partition_point(|entry| u64::from(entry.position) <= limit);
        let indexed_offset = match segment.index[..entries].last() {
            Some(entry) => Offset(segment.base.0 + u64::from(entry.last)),
            None => segment.base,
        };

        let mut pos = first_byte(&mut reader, segment, indexed_offset)?.max(start);
        loop {
            let header = self.header(&mut reader, segment, pos)?;
            if pos + header.bytes > limit {
                return Ok(Boundary { position: pos, offset: header.base_offset });
            }
            pos += header.bytes;
        }
    }

    /// Returns the offsets and epoch of each batch that [`read`](Self::read) would return without a
    /// size limit.
    pub fn batches(&self, from: Offset, upto: Offset) -> Result<Vec<BatchShape>, LogError> {
        let mut shapes = Vec::new();
        self.visit(from, upto, |header, _| {
            shapes.push(BatchShape {
                base: header.base_offset,
                next: header.next_offset(),
                epoch: header.leader_epoch.unwrap_or_default(),
            });
            ControlFlow::Continue(())
        })?;
        Ok(shapes)
    }

    /// Every batch with the file and the byte at which it begins, in order.
    pub fn layout(&self) -> Result<Vec<BatchLocation>, LogError> {
        let mut locations = Vec::new();
        for segment in &self.segments {
            let mut reader = SegmentReader::new(&self.disk, &segment.log_name, segment.bytes);
            let mut position = 0;
            while position < segment.bytes {
                let header = self.header(&mut reader, segment, position)?;
                locations.push(BatchLocation {
                    file: Arc::clone(&segment.log_name),
                    position,
                    header,
                });
                position += header.bytes;
            }
        }
        Ok(locations)
    }

    /// Calls `each` with the header of every batch that ends above `from`.
    pub fn for_each_header(
        &self,
        from: Offset,
        mut each: impl FnMut(&BatchHeader),
    ) -> Result<(), LogError> {
        if from >= self.leo {
            return Ok(());
        }

        for segment in &self.segments[self.segment_of(from)..] {
            let mut reader = SegmentReader::seeking(&self.disk, segment);
            let mut pos = first_byte(&mut reader, segment, from)?;
            while pos < segment.bytes {
                let header = self.header(&mut reader, segment, pos)?;
                if header.next_offset() > from {
                    each(&header);
                }
                pos += reader.skip(&header);
            }
        }
        Ok(())
    }

    /// The base offset of the first batch that ends above the log start.
    pub fn first_base(&self) -> Result<Option<Offset>, LogError> {
        for (number, segment) in self.segments.iter().enumerate() {
            if let (_, Some(header)) = self.locate(number, self.start().max(segment.base))? {
                // A corrupt base offset looks like a gap that compaction has left.
                if header.base_offset > self.start() {
                    self.check(self.start()..header.next_offset())?;
                }
                return Ok(Some(header.base_offset));
            }
        }
        Ok(None)
    }

    /// The base offset of the segment that covers `offset`.
    pub fn segment_base(&self, offset: Offset) -> Offset {
        self.segments[self.segment_of(offset)].base
    }

    /// The total size of all segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// Whether a transaction index written by Kafka lists an aborted transaction.
    pub fn has_aborted(&self) -> Result<bool, LogError> {
        for name in self.companions.iter().filter(|name| name.ends_with(files::TRANSACTION_INDEX)) {
            if self.disk.len(name)? > Some(0) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Counts segments backwards from the end of the log until they hold at least `bytes` bytes or
    /// none is left. Returns the base offset of the oldest segment counted.
    pub fn last_segments(&self, bytes: u64) -> Offset {
        let mut base = self.leo;
        let mut sum = 0;
        for segment in self.segments.iter().rev() {
            if sum >= bytes {
                break;
            }
            base = segment.base;
            sum += segment.bytes;
        }
        base
    }

    /// Returns each segment's file name, and how many of its bytes belong to batches that end at or
    /// below `offset`.
    pub fn bytes_below(&self, offset: Offset) -> Result<Vec<(String, u64)>, LogError> {
        let mut sizes = Vec::new();
        for (number, segment) in self.segments.iter().enumerate() {
            let bytes =
                if segment.base >= offset { 0 } else { self.boundary(number, offset)?.position };
            sizes.push((String::from(&*segment.log_name), bytes));
        }
        Ok(sizes)
    }

    /// Calls `visit` with each record of the batches that [`batches`](Self::batches) lists, and its
    /// leader epoch. Only compressed records are copied.
    pub fn for_each_record(
        &self,
        from: Offset,
        upto: Offset,
        mut visit: impl FnMut(Epoch, &Record<'_>),
    ) -> Result<(), LogError> {
        let mut visit_batch = |header: &BatchHeader, bytes: &[u8]| -> Result<(), BatchError> {
            let epoch = header.leader_epoch.unwrap_or_default();
            for record in batch::unpack(bytes, *header)?.records() {
                visit(epoch, &record?);
            }
            Ok(())
        };

        let mut result = Ok(());
        self.visit(from, upto, |header, bytes| match visit_batch(header, bytes) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                result = Err(LogError::BadBatch { position: 0, error });
                ControlFlow::Break(())
            }
        })?;
        result
    }

    /// Calls `each` with every batch that ends above `from` and at or below `upto`, until `each`
    /// breaks.
    fn visit(
        &self,
        from: Offset,
        upto: Offset,
        mut each: impl FnMut(&BatchHeader, &[u8]) -> ControlFlow<()>,
    ) -> Result<(), LogError> {
        let start = self.start();
        let leo = self.leo;
        if from < start || from > leo {
            return Err(LogError::OutOfRange { offset: from, start, leo });
        }
        let upto = upto.min(leo);
        if from >= upto {
            return Ok(());
        }

        for segment in &self.segments[self.segment_of(from)..] {
            let mut reader = SegmentReader::new(&self.disk, &segment.log_name, segment.bytes);
            let mut pos = first_byte(&mut reader, segment, from)?;
            while pos < segment.bytes {
                let header = self.header(&mut reader, segment, pos)?;
                if header.next_offset() > upto {
                    return Ok(());
                }
                if header.next_offset() > from
                    && each(&header, reader.bytes(pos, header.bytes)?).is_break()
                {
                    return Ok(());
                }
                pos += header.bytes;
            }
        }
        Ok(())
    }

    /// The index of the segment that covers `offset`.
    fn segment_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    /// Finds the beginning of this segment's first batch that ends above `offset`, or the end of
    /// the segment if there is no such batch.
    fn boundary(&self, segment: usize, offset: Offset) -> Result<Boundary, LogError> {
        let (position, header) = self.locate(segment, offset)?;
        let offset = match header {
            Some(header) => header.base_offset,
            None => self.segment_end(segment),
        };
        Ok(Boundary { position, offset })
    }

    /// The offset at which the segment with this index ends.
    fn segment_end(&self, segment: usize) -> Offset {
        self.segments.get(segment + 1).map_or(self.leo, |next| next.base)
    }

    /// Returns the position and header of this segment's first batch that ends above `offset`. If
    /// there is no such batch, the position is the segment's size.
    fn locate(
        &self,
        segment: usize,
        offset: Offset,
    ) -> Result<(u64, Option<BatchHeader>), LogError> {
        let segment = &self.segments[segment];
        let mut reader = SegmentReader::seeking(&self.disk, segment);
        let mut pos = first_byte(&mut reader, segment, offset)?;
        while pos < segment.bytes {
            let header = self.header(&mut reader, segment, pos)?;
            if header.next_offset() > offset {
                return Ok((pos, Some(header)));
            }
            pos += header.bytes;
        }
        Ok((pos, None))
    }

    fn header(
        &self,
        reader: &mut SegmentReader<'_, D>,
        segment: &Segment,
        pos: u64,
    ) -> Result<BatchHeader, LogError> {
        reader.header(pos)?.map_err(|error| {
            segment.corrupt(&self.disk, pos, "a batch header".to_owned(), error.to_string())
        })
    }

    // ---- Truncate ----

    /// Removes everything at or after `offset` and returns the new LEO (rule T6). A batch that
    /// straddles `offset` is removed entirely. If `offset` is at or above the LEO, only the entries
    /// of epochs without records are removed (KAFKA-10706). If it is below the log start, the log
    /// restarts at `offset` (rule T7).
    ///
    /// The truncation is durable when this returns, before anything can be appended (bug B77).
    /// After a crash or an error, the log is in either its old or its new state. An error also
    /// fences the log until it is reopened.
    pub fn truncate_to(&mut self, offset: Offset) -> Result<Offset, LogError> {
        self.check_writable()?;
        if offset < self.start() {
            return self.truncate_fully(offset);
        }

        let truncated = self.truncate_segments(offset);
        self.fence_on_error(truncated)?;

        let kept = self.epochs.partition_point(|entry| entry.start < self.leo);
        let epochs: Vec<EpochStart> = self.epochs[..kept].to_vec();
        self.store_epochs(&epochs)?;
        Ok(self.leo)
    }

    /// Like [`truncate_to`](Self::truncate_to), but the log ends exactly at `offset`. A batch that
    /// straddles `offset` is removed whole, and an empty one takes its place (rule T12).
    pub fn end_at(&mut self, offset: Offset) -> Result<(), LogError> {
        if offset == self.start && self.boundary(self.segment_of(offset), offset)?.offset < offset {
            // The batch straddles the log start too, so no record is left.
            return self.truncate_fully(offset).map(drop);
        }

        let kept = self.epochs.partition_point(|entry| entry.start < offset);
        let epochs = self.epochs[..kept].to_vec();
        if self.truncate_to(offset)? < offset {
            self.store_epochs(&epochs)?;
            self.fill_up_to(offset)?;
        }
        self.store_epochs(&epochs)
    }

    /// Appends an empty batch that ends at `end`. A follower advances only to the end of a batch,
    /// so it could never catch up with a log that ends in a gap.
    fn fill_up_to(&mut self, end: Offset) -> Result<(), LogError> {
        let last = self.epochs.last().copied();
        // A batch stores the distance to its last offset in an `i32`.
        let lowest_base = Offset(end.0.saturating_sub(i32::MAX as u64));
        let epoch_start = last.map_or(self.leo, |entry| entry.start);
        let base = epoch_start.max(self.leo).max(lowest_base);
        let epoch = last.map_or(Epoch(0), |entry| entry.epoch);

        self.append_fetched(&batch::without_records(base..end, epoch))?;
        self.flush().map(drop)
    }

    /// Removes all records and epochs and restarts the log at `start_at`, which it returns
    /// (rule T7). Durable like [`truncate_to`](Self::truncate_to).
    pub fn truncate_fully(&mut self, start_at: Offset) -> Result<Offset, LogError> {
        self.check_writable()?;
        let restarted = self.restart(start_at);
        self.fence_on_error(restarted)?;
        self.clamp_background_flush();
        self.store_epochs(&[])?;

        let done = checkpoint::remove_intent(&mut self.disk);
        self.fence_on_error(done)?;
        Ok(self.leo)
    }

    /// Replaces the segments with one empty segment. The intent file lets recovery finish the job,
    /// and the caller removes it.
    fn restart(&mut self, start_at: Offset) -> Result<(), LogError> {
        self.finish_swap()?;
        checkpoint::write_intent(&mut self.disk, Intent::StartAt(start_at))?;
        self.swept = start_at;
        // No closed segment will be left, so none needs its `.unflushed` marker.
        self.unmark(self.rolled.len())?;
        self.note_truncation(start_at)?;
        self.note_restart(start_at)?;

        for name in std::mem::take(&mut self.companions) {
            self.disk.remove(&name)?;
        }
        remove_all(&mut self.disk, self.segments.iter())?;
        self.segments = vec![Segment::create(&mut self.disk, start_at)?];
        self.start = start_at;
        self.leo = start_at;
        self.flushed = start_at;
        Ok(self.disk.sync_dir()?)
    }

    /// Limits the flushes in progress to the new LEO, because they do not cover records that are
    /// appended after a truncation.
    fn clamp_background_flush(&mut self) {
        self.flushes.iter_mut().for_each(|flush| flush.1 = flush.1.min(self.leo));
    }

    /// Removes the batches that end above `offset`, which must not be below the log start.
    fn truncate_segments(&mut self, offset: Offset) -> Result<(), LogError> {
        if offset >= self.leo {
            return Ok(());
        }

        // Complete the work that a broker has left to the background, because it concerns segments
        // that may be removed now. `finish_swap` gives compacted segments their final names, and
        // `close_now` flushes the closed segments.
        self.finish_swap()?;
        self.close_now()?;

        // The segment with this index becomes the last one.
        let keep = self.segment_of(offset);
        // The new LEO is where the first removed batch begins, but at most `offset`. Truncating to
        // 7 removes a batch 5..10 whole, and the LEO becomes 5. If compaction has left nothing from
        // 5 to 8, the first removed batch begins at 9, and the LEO becomes 7.
        let Boundary { position, offset: first_removed } = self.boundary(keep, offset)?;
        let leo = first_removed.min(offset);
        self.note_truncation(leo)?;

        // Changing several segments is not atomic. The intent file lets recovery finish the job.
        let several = keep + 1 < self.segments.len();
        if several {
            checkpoint::write_intent(&mut self.disk, Intent::To(leo))?;
            remove_all(&mut self.disk, self.segments[keep + 1..].iter())?;
            self.segments.truncate(keep + 1);
        }

        // Shorten the new last segment and its index.
        let Self { disk, segments, .. } = self;
        let segment = &mut segments[keep];
        disk.truncate(&segment.log_name, position)?;
        disk.sync_file(&segment.log_name)?;
        let entries = segment.index.partition_point(|entry| u64::from(entry.position) < position);
        disk.truncate(&segment.index_name, (entries * ENTRY_BYTES) as u64)?;
        segment.index.truncate(entries);
        segment.bytes = position;

        // Earlier segments were flushed when they were closed; this one was flushed just now.
        self.leo = leo;
        self.flushed = leo;
        self.clamp_background_flush();
        self.truncate_companions()?;
        if several {
            checkpoint::remove_intent(&mut self.disk)?;
        }

        // If the new LEO lies in an offset gap, the last batch ends below it. Start an empty
        // segment at the LEO, so that recovery finds the LEO in that segment's base offset.
        self.leo = self.end_of_batches()?;
        if self.leo < leo {
            self.roll(leo)?;
        }
        Ok(())
    }

    /// The offset after the active segment's last batch, or the segment's base offset if it is
    /// empty.
    fn end_of_batches(&self) -> Result<Offset, LogError> {
        let segment = self.active();
        let mut reader = SegmentReader::new(&self.disk, &segment.log_name, segment.bytes);
        let mut pos = first_byte(&mut reader, segment, self.leo)?;
        let mut end = segment.base;
        while pos < segment.bytes {
            let header = self.header(&mut reader, segment, pos)?;
            pos += header.bytes;
            end = header.next_offset();
        }
        Ok(end)
    }

    // ---- The data folder's checkpoints ----

    /// Returns the log start. Call it before that is written, as a start and as a high watermark.
    pub(crate) fn before_storing_start(&mut self) -> Offset {
        self.checkpointed_start = self.checkpointed_start.max(self.start);
        self.checkpointed_end = self.checkpointed_end.max(self.start);
        self.has_unstored_start = false;
        self.start
    }

    /// Returns this log's checkpoint entries. Call it before the checkpoints are written.
    pub fn before_checkpoint(&mut self, high_watermark: Offset) -> Checkpoints {
        self.checkpointed_end = self.checkpointed_end.max(self.flushed).max(high_watermark);
        Checkpoints {
            start: self.before_storing_start(),
            recovery_point: self.flushed,
            high_watermark,
            cleaned: None,
        }
    }

    /// Removes the `log-start` and `truncated-to` files, which are redundant once the checkpoints
    /// are durable.
    pub(crate) fn after_checkpoint(&mut self) -> Result<(), LogError> {
        self.checkpointed_start = self.start;
        // Keep the `log-start` file until the flushed offset reaches the log start offset. A power
        // loss could leave the LEO below the log start, which recovery accepts only with that file
        // (rule D5).
        let had_start = self.start <= self.flushed
            && checkpoint::remove_if_there(&mut self.disk, checkpoint::START_FILE)?;
        let had_truncation =
            checkpoint::remove_if_there(&mut self.disk, checkpoint::TRUNCATED_FILE)?;
        if had_start || had_truncation {
            self.disk.sync_dir()?;
        }
        Ok(())
    }

    /// Records the truncation, so that the next startup neither mistakes it for data loss nor
    /// applies the checkpoint to other records (rules D4, D8, T6).
    fn note_truncation(&mut self, to: Offset) -> Result<(), LogError> {
        if to < self.checkpointed_end {
            checkpoint::write_offset(&mut self.disk, checkpoint::TRUNCATED_FILE, to)?;
            self.checkpointed_end = to;
        }
        Ok(())
    }

    /// Keeps the next startup from using the old log start after a full truncation.
    fn note_restart(&mut self, start: Offset) -> Result<(), LogError> {
        if start < self.checkpointed_start {
            return checkpoint::write_offset(&mut self.disk, checkpoint::START_FILE, start);
        }
        checkpoint::remove_if_there(&mut self.disk, checkpoint::START_FILE).map(drop)
    }

    // ---- Kafka's indexes and snapshots, kept valid in case Kafka opens this log again ----

    /// Removes the active segment's time index. klog does not update it, and a stale index would
    /// mislead Kafka.
    fn drop_time_index(&mut self) -> Result<(), LogError> {
        let stale = Some((self.active().base, files::TIME_INDEX));
        if let Some(index) = self.companions.iter().position(|name| split_name(name) == stale) {
            self.disk.remove(&self.companions.remove(index))?;
        }
        Ok(())
    }

    /// Removes the index entries and snapshots that describe truncated records.
    fn truncate_companions(&mut self) -> Result<(), LogError> {
        self.drop_time_index()?;

        let active = self.active().base;
        let leo = self.leo;
        for name in std::mem::take(&mut self.companions) {
            match split_name(&name) {
                Some((offset, files::SNAPSHOT)) if offset <= leo => {}
                Some((base, files::TRANSACTION_INDEX)) if base == active => {
                    let bytes = self.disk.read_file(&name)?.unwrap_or_default();
                    let kept = aborted(&bytes)
                        .take_while(|&[_, _, last_offset, _]| last_offset < leo.0 as i64)
                        .count();
                    self.disk.truncate(&name, (kept * files::ABORTED_BYTES) as u64)?;
                }
                Some((base, suffix)) if base > active || suffix == files::SNAPSHOT => {
                    self.disk.remove(&name)?;
                    continue;
                }
                _ => {}
            }
            self.companions.push(name);
        }
        Ok(())
    }
}

/// Whether this file is a segment, including one that Kafka's cleaner is swapping in.
pub fn holds_records(name: &str) -> bool {
    is_segment(name.strip_suffix(files::SWAP).unwrap_or(name))
}

/// Whether a file of this name is a producer snapshot at one of these offsets.
pub(crate) fn is_snapshot_in(name: &str, offsets: RangeInclusive<Offset>) -> bool {
    split_name(name)
        .is_some_and(|(offset, suffix)| suffix == files::SNAPSHOT && offsets.contains(&offset))
}

/// Whether a file of this name is a segment of a log.
pub fn is_segment(name: &str) -> bool {
    segment::base_of_log(name).is_some()
}

/// Whether `name` is one of a log's files, such as a segment, an index or a checkpoint.
pub fn is_own_file(name: &str) -> bool {
    let others = [
        checkpoint::EPOCHS_FILE,
        checkpoint::HW_FILE,
        checkpoint::INTENT_FILE,
        checkpoint::START_FILE,
        checkpoint::TRUNCATED_FILE,
        checkpoint::COMPACTED_FILE,
        SUMMARY_FILE,
    ];
    let is_marker = split_name(name).is_some_and(|(_, suffix)| suffix == files::UNFLUSHED);
    is_segment(name)
        || segment::base_of_index(name).is_some()
        || is_marker
        || others.contains(&name)
}

/// Whether the epoch entry that covers the batch's base offset has the batch's epoch.
fn covers(epochs: &[EpochStart], batch: BatchShape) -> bool {
    let above = epochs.partition_point(|entry| entry.start <= batch.base);
    above.checked_sub(1).is_some_and(|index| epochs[index].epoch == batch.epoch)
}

/// Adds a leader epoch entry and removes those that conflict with it (rule G2). Returns false if
/// nothing changed.
fn assign(epochs: &mut Vec<EpochStart>, new: EpochStart) -> bool {
    if epochs.last().is_some_and(|last| last.epoch == new.epoch && new.start >= last.start) {
        return false;
    }
    while epochs.last().is_some_and(|last| last.epoch >= new.epoch || last.start >= new.start) {
        epochs.pop();
    }
    epochs.push(new);
    true
}

/// Fails if a batch's leader epoch is missing, or is older than the previous batch's.
fn check_epoch(found: Option<Epoch>, last: Option<Epoch>) -> Result<Epoch, LogError> {
    match found {
        Some(epoch) if epoch.0 >= 0 && last.is_none_or(|last| last <= epoch) => Ok(epoch),
        _ => Err(LogError::EpochWentBack { last, found }),
    }
}

/// Returns the byte position from which to scan the segment for `offset`. The offset index is only
/// a hint: if its entry does not match the batch, the scan starts at 0.
fn first_byte<D: Disk>(
    reader: &mut SegmentReader<'_, D>,
    segment: &Segment,
    offset: Offset,
) -> Result<u64, DiskError> {
    let Some(entry) = segment.floor(offset) else {
        return Ok(0);
    };
    let position = u64::from(entry.position);
    let relative_end = u64::from(entry.last) + 1;
    match reader.header(position)? {
        Ok(header) if header.next_offset().0 == segment.base.0 + relative_end => Ok(position),
        _ => Ok(0),
    }
}

/// Removes these segments and syncs the directory.
fn remove_all<'a, D: Disk>(
    disk: &mut D,
    segments: impl Iterator<Item = &'a Segment>,
) -> Result<(), LogError> {
    for segment in segments {
        segment.remove(disk)?;
    }
    Ok(disk.sync_dir()?)
}
