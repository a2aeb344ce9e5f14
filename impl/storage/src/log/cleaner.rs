//! Log compaction, which keeps only the latest record of each key, at its original offset. One run
//! of it is a *cleaning*.
//!
//! [`Log::plan_cleaning`] selects closed segments. [`Cleaning::run`] writes their replacements, and
//! can run on any thread. [`Log::swap_in`] installs the replacements oldest first, so a value is
//! always removed before its tombstone. Startup finishes a swap that a crash interrupted
//! (`files.rs`).
//!
//! Three kinds of batch keep their header even when all their records are removed. The last batch
//! of a segment stays, so that there are no gaps between segments. The first and the last batch
//! of a leader epoch stay, so that a follower gets the same epochs wherever the log starts. A batch
//! that a producer may still retry also stays. Consumer fetches skip ahead over such empty batches.
//!
//! As in Kafka, the *dirty* offsets are those that no cleaning has covered yet. A tombstone's
//! *delete horizon* is the time from which it may be removed (KIP-534).

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klog_core::types::Offset;
use klog_host::Limit;

use super::batch::{self, BatchError, BatchHeader, Record};
use super::check::read_checked;
use super::files::CLEANED;
use super::segment::{Segment, SegmentReader};
use super::{EpochStart, Log, LogConfig, LogError, checkpoint};
use crate::disk::{Disk, DiskError, DiskOp};

/// The memory that a map entry needs in addition to the key's bytes.
const KEY_OVERHEAD: usize = 64;

/// The latest offset of each key.
type Latest = BTreeMap<Vec<u8>, Offset>;

/// The parameters that decide what a cleaning may remove.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// The delete horizon that a tombstone gets when it is first cleaned.
    pub horizon_ms: i64,
    /// A tombstone is removed only if its delete horizon is at or before this time.
    pub expires_ms: i64,
    /// Every replica has compacted its log up to this offset. Only tombstones below it are removed.
    pub clean_everywhere: Offset,
    /// The base offsets of the batches that keep their header even if all their records are
    /// removed.
    pub pinned: BTreeSet<Offset>,
    /// The ranges in which every batch of an idempotent producer keeps its header too.
    pub evicted: Vec<Range<Offset>>,
    /// The memory limit of the key map. Once it is reached, the rest of the log is left for the
    /// next cleaning.
    pub map_bytes: usize,
    /// The cleaning fails as on a full disk if it would write more than this.
    pub room: Option<u64>,
    /// Setting this flag aborts the cleaning with an error.
    pub is_cancelled: Arc<AtomicBool>,
}

/// A planned cleaning of the closed segments at the front of a log.
#[derive(Debug)]
pub struct Cleaning {
    segments: Vec<Segment>,
    start: Offset,
    /// The offsets that have not been cleaned yet, up to the end of the last selected segment.
    pub dirty: Range<Offset>,
    /// The size of the segments with dirty offsets, and the size of all selected segments.
    pub bytes: (u64, u64),
    epochs: Vec<EpochStart>,
    config: LogConfig,
}

/// A run of adjacent segments that the cleaner merges into one.
#[derive(Debug)]
pub(super) struct Group {
    pub old: Vec<Segment>,
    /// The replacement, or `None` if nothing changed.
    pub new: Option<Segment>,
}

/// The result of a cleaning: replacement segments that are written and flushed.
#[derive(Debug)]
pub struct Cleaned {
    pub(super) groups: Vec<Group>,
    /// Below this offset no key occurs twice.
    pub clean: Offset,
    /// The end offset of the last replacement segment.
    pub end: Offset,
    /// The earliest delete horizon of the tombstones that are left, and where that batch ends.
    pub next_expiry: Option<(i64, Offset)>,
}

impl Cleaning {
    /// Writes the replacement segments. It reads the old ones through `from`, and writes through
    /// `to`. `kept` is called with the header of each surviving batch and the base offset of its
    /// new segment. An error leaves the log's segments unchanged.
    pub fn run<D: Disk>(
        &self,
        (from, to): (&D, &mut D),
        policy: &Policy,
        mut kept: impl FnMut(&BatchHeader, Offset),
    ) -> Result<Cleaned, LogError> {
        // The first pass finds the latest offset of each key, up to the offset `clean`. The second
        // passes each batch through the sieve, which removes the records that have a later one.
        let (latest, clean) = self.map_keys(from, policy)?;
        let epoch_starts = self.epoch_starts(from, policy)?;
        let mut sieve =
            Sieve { start: self.start, epoch_starts, policy, latest, clean, next_expiry: None };

        // Only the segments whose keys are in the map are cleaned. Adjacent ones that fit into one
        // segment form a group, and each group gets one replacement.
        let mapped_count = self.segments.partition_point(|segment| segment.base < clean);
        let mut remaining = &self.segments[..mapped_count];
        let mut groups = Vec::new();
        let mut end = self.start;
        let mut room = policy.room.unwrap_or(u64::MAX);
        while !remaining.is_empty() {
            let first_index = segment_count(&groups);
            let (group, later) = remaining.split_at(self.group_size(remaining, first_index));
            let group_end = self.end_of(first_index + group.len() - 1);

            // Copy what remains of each of the group's batches into one new file. `sift` returns
            // the batch without its obsolete records, or `None` if the whole batch can go.
            let mut replacement = Replacement::create(to, group[0].base, self.config)?;
            for segment in group {
                self.each_batch(from, segment, policy, |header, bytes| {
                    end = header.next_offset();
                    let is_last = end == group_end;
                    let sifted =
                        sieve.sift(header, bytes, is_last).map_err(unreadable(from, segment))?;
                    if sifted.as_deref() != Some(bytes) {
                        replacement.is_changed = true;
                    }
                    // A dropped batch is not copied. `true` asks for the next batch.
                    let Some(bytes) = sifted else { return Ok(true) };

                    let header = batch::verify(&bytes).map_err(unreadable(from, segment))?;
                    kept(&header, group[0].base);
                    if replacement.segment.bytes + header.bytes > room {
                        let path = to.path(&replacement.name);
                        let full = ErrorKind::StorageFull.into();
                        return Err(DiskError::new(DiskOp::Append, path, full).into());
                    }
                    replacement.append(to, &header, &bytes)?;
                    Ok(true)
                })?;
            }

            // A merge of segments is a change, even if every batch stays as it is.
            if group.len() > 1 {
                replacement.is_changed = true;
            }
            // An unchanged copy is removed at once, so it takes no room.
            if replacement.is_changed {
                room -= replacement.segment.bytes;
            }
            groups.push(Group { old: group.to_vec(), new: replacement.finish(to)? });
            remaining = later;
        }
        Ok(Cleaned { groups, clean, end, next_expiry: sieve.next_expiry })
    }

    /// Maps each key in the dirty range to its latest offset. Also returns the offset up to which
    /// the map is complete.
    fn map_keys<D: Disk>(&self, disk: &D, policy: &Policy) -> Result<(Latest, Offset), LogError> {
        let mut latest = Latest::new();
        let mut map_bytes = 0;
        let mut clean = self.dirty.end;
        for (number, segment) in self.segments.iter().enumerate() {
            let is_map_full = clean < self.dirty.end;
            if self.end_of(number) <= self.dirty.start || is_map_full {
                continue;
            }

            self.each_batch(disk, segment, policy, |header, batch| {
                // A full map ends the pass before this batch. `count_if` returns its argument, and
                // only counts the event for the simulator.
                if Limit::CleanerMapBytes.count_if(map_bytes > policy.map_bytes) {
                    clean = header.base_offset;
                    return Ok(false);
                }
                if header.next_offset() <= self.dirty.start || header.is_control() {
                    return Ok(true);
                }

                let unpacked = batch::unpack(batch, *header).map_err(unreadable(disk, segment))?;
                for record in unpacked.records() {
                    let Record { key, offset, .. } = record.map_err(unreadable(disk, segment))?;
                    let Some(key) = key else { continue };
                    if let Some(known) = latest.get_mut(key) {
                        *known = offset;
                    } else {
                        map_bytes += key.len() + KEY_OVERHEAD;
                        latest.insert(key.to_vec(), offset);
                    }
                }
                Ok(true)
            })?;
        }
        Ok((latest, clean))
    }

    /// Returns where each leader epoch starts, even among the deleted batches. If the stored log
    /// start is lost, recovery takes the epochs of those offsets from the batches that are left.
    fn epoch_starts<D: Disk>(
        &self,
        disk: &D,
        policy: &Policy,
    ) -> Result<BTreeSet<Offset>, LogError> {
        let mut starts: BTreeSet<_> = self.epochs.iter().map(|entry| entry.start).collect();
        let mut epoch = None;
        self.each_batch(disk, &self.segments[0], policy, |header, _| {
            let is_deleted = header.base_offset < self.start;
            if is_deleted && header.leader_epoch != epoch {
                starts.insert(header.base_offset);
            }
            epoch = header.leader_epoch;
            Ok(is_deleted)
        })?;
        Ok(starts)
    }

    /// Calls `each` with the checked batches of a segment, while it returns true. A damaged batch
    /// that was copied would get a new checksum, or remove the records that it seems to replace.
    fn each_batch<D: Disk>(
        &self,
        disk: &D,
        segment: &Segment,
        policy: &Policy,
        mut each: impl FnMut(&BatchHeader, &[u8]) -> Result<bool, LogError>,
    ) -> Result<(), LogError> {
        let end = self.end_of(self.segments.partition_point(|other| other.base < segment.base));
        let mut reader = SegmentReader::sequential(disk, segment);

        let mut position = 0;
        let mut next = segment.base;
        while position < segment.bytes {
            if policy.is_cancelled.load(Ordering::Relaxed) {
                return Err(LogError::Fenced);
            }
            let header =
                read_checked(disk, segment, &mut reader, position, next..end, &self.epochs)?;
            if !each(&header, reader.bytes(position, header.bytes)?)? {
                break;
            }
            position += header.bytes;
            next = header.next_offset();
        }
        Ok(())
    }

    /// The offset at which the selected segment with this index ends.
    fn end_of(&self, segment: usize) -> Offset {
        self.segments.get(segment + 1).map_or(self.dirty.end, |next| next.base)
    }

    /// How many leading segments of `remaining` fit into one segment. `first` is the index of
    /// `remaining[0]`.
    fn group_size(&self, remaining: &[Segment], first: usize) -> usize {
        let mut bytes = 0;
        let fits = |(index, segment): &(usize, &Segment)| {
            bytes += segment.bytes;
            let offsets = self.end_of(first + index).0 - remaining[0].base.0;
            bytes <= self.config.segment_bytes.into() && i32::try_from(offsets).is_ok()
        };
        remaining.iter().enumerate().take_while(fits).count().max(1)
    }
}

/// The number of old segments in these groups.
pub(super) fn segment_count(groups: &[Group]) -> usize {
    groups.iter().map(|group| group.old.len()).sum()
}

/// Returns a function that reports a batch of this segment whose records cannot be decoded.
fn unreadable<D: Disk>(disk: &D, segment: &Segment) -> impl Fn(BatchError) -> LogError {
    |error| segment.corrupt(disk, 0, "records that can be read".to_owned(), error.to_string())
}

/// Decides which records of each batch to keep.
struct Sieve<'a> {
    /// The log start.
    start: Offset,
    epoch_starts: BTreeSet<Offset>,
    policy: &'a Policy,
    latest: Latest,
    /// The offset up to which `latest` is complete. Later batches stay as they are.
    clean: Offset,
    /// The earliest delete horizon of the tombstones kept so far, and where that batch ends.
    next_expiry: Option<(i64, Offset)>,
}

impl Sieve<'_> {
    /// Returns the cleaned batch, or `None` to drop it. Records without a key, control batches and
    /// batches with magic 0 or 1 are kept. `is_last` says whether the batch ends its new segment.
    fn sift(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        is_last: bool,
    ) -> Result<Option<Vec<u8>>, BatchError> {
        if header.base_offset >= self.clean || header.is_control() || batch::is_legacy(bytes) {
            return Ok(Some(bytes.to_vec()));
        }

        let policy = self.policy;
        let unpacked = batch::unpack(bytes, *header)?;

        // A tombstone goes only once its delete horizon has passed and every replica has compacted
        // past it. A replica that missed the tombstone would otherwise keep the key's old value for
        // ever.
        let has_expired =
            header.delete_horizon().is_some_and(|horizon| horizon <= policy.expires_ms)
                && header.next_offset() <= policy.clean_everywhere;
        let is_tombstone = |record: &Record<'_>| record.key.is_some() && record.value.is_none();
        let mut records = unpacked.records().collect::<Result<Vec<_>, _>>()?;
        records.retain(|record| {
            let latest = record.key.and_then(|key| self.latest.get(key));
            let is_replaced = latest.is_some_and(|latest| *latest > record.offset);
            let is_expired_tombstone = has_expired && is_tombstone(record);
            let is_deleted = record.offset < self.start;
            !(is_replaced || is_expired_tombstone || is_deleted)
        });

        // An emptied batch keeps its header if a producer may still retry it (`pinned`, `evicted`),
        // or if it is the first or the last batch of a leader epoch. Followers learn the epochs
        // from the batches, so without those they would disagree on where an epoch begins.
        let offsets = header.base_offset..header.next_offset();
        let is_evicted = header.producer_id >= 0
            && policy.evicted.iter().any(|evicted| evicted.contains(&offsets.start));
        let is_pinned = policy.pinned.range(offsets.clone()).next().is_some()
            || is_evicted
            || self.epoch_starts.range(offsets.clone()).next().is_some()
            || self.epoch_starts.contains(&offsets.end);
        if records.is_empty() && !is_last && !is_pinned {
            return Ok(None);
        }

        // A batch gets its delete horizon when its tombstones are first cleaned, and then keeps it.
        let horizon = if records.iter().any(is_tombstone) {
            Some(header.delete_horizon().unwrap_or(policy.horizon_ms))
        } else {
            None
        };
        if let Some(horizon) = horizon {
            let expiry = (horizon, header.next_offset());
            if self.next_expiry.is_none_or(|earliest| expiry < earliest) {
                self.next_expiry = Some(expiry);
            }
        }

        if records.len() == header.records as usize && horizon == header.delete_horizon() {
            return Ok(Some(bytes.to_vec()));
        }
        batch::thinned(bytes, header, &records, horizon).map(Some)
    }
}

/// A replacement segment that is being written to a `.cleaned` file.
struct Replacement {
    segment: Segment,
    name: String,
    unwritten: Vec<u8>,
    index_interval: u32,
    is_changed: bool,
}

impl Replacement {
    fn create<D: Disk>(disk: &mut D, base: Offset, config: LogConfig) -> Result<Self, LogError> {
        let segment = Segment::at(base);
        let name = format!("{}{CLEANED}", segment.log_name);
        checkpoint::remove_if_there(disk, &name)?;
        disk.create(&name)?;
        let index_interval = config.index_interval_bytes;
        Ok(Self { segment, name, unwritten: Vec::new(), index_interval, is_changed: false })
    }

    fn append<D: Disk>(
        &mut self,
        disk: &mut D,
        header: &BatchHeader,
        bytes: &[u8],
    ) -> Result<(), LogError> {
        let segment = &mut self.segment;
        let entry = segment.entry_for(segment.bytes, header.next_offset(), self.index_interval);
        segment.index.extend(entry);
        segment.bytes += header.bytes;

        self.unwritten.extend_from_slice(bytes);
        if Limit::BufferBytes.is_exceeded_by(self.unwritten.len()) {
            disk.append(&self.name, &std::mem::take(&mut self.unwritten))?;
        }
        Ok(())
    }

    /// Flushes the file and returns its segment, or removes the file if it equals the old one.
    fn finish<D: Disk>(self, disk: &mut D) -> Result<Option<Segment>, LogError> {
        if !self.is_changed {
            disk.remove(&self.name)?;
            return Ok(None);
        }
        disk.append(&self.name, &self.unwritten)?;
        disk.sync_file(&self.name)?;
        Ok(Some(self.segment))
    }
}

impl<D: Disk> Log<D> {
    /// Selects the closed segments that end at or below `upto`, which must be committed. Only
    /// flushed segments count, so a power loss cannot lose a key's new value after its old value
    /// was removed. The log is known to be clean below `clean`. Returns `None` if there is nothing
    /// to select, or if a deletion or an earlier cleaning is unfinished.
    pub fn plan_cleaning(&self, clean: Offset, upto: Offset) -> Option<Cleaning> {
        let count = self.segment_of(upto.min(self.closed_end()));
        let segments = self.segments[..count].to_vec();
        let end = self.segments[count].base;
        let dirty = clean.max(self.start).min(end)..end;

        let bytes_from = |first: usize| segments[first..].iter().map(|segment| segment.bytes).sum();
        let dirty_bytes = bytes_from(self.segment_of(dirty.start));
        let all_bytes = bytes_from(0);

        // Deleted segments must go first, or they would go while the cleaner reads them.
        let is_settled = self.segment_of(self.start) == 0 && !self.is_swapping();
        if !is_settled || end <= self.start {
            return None;
        }
        Some(Cleaning {
            segments,
            start: self.start,
            dirty,
            bytes: (dirty_bytes, all_bytes),
            epochs: self.epochs.clone(),
            config: self.config,
        })
    }

    /// Returns the offset from which to serve a consumer that fetches at `from`. The result lies in
    /// the first batch that has a record at or above `from`. If there is no such batch below
    /// `upto`, the result lies in the last batch, so that the consumer still advances to the end.
    pub fn next_records(&self, from: Offset, upto: Offset) -> Result<Offset, LogError> {
        let mut found = from;
        self.visit(from, upto, |header, bytes| {
            found = header.base_offset.max(from);
            if has_record_from(header, bytes, from) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;

        // Damage can make a batch look empty, or look as if it came after a gap.
        if found > from {
            self.check(from..found)?;
        }
        Ok(found)
    }

    /// Removes the `.cleaned` files of a cleaning that was not swapped in.
    pub fn discard_cleaned(&mut self) -> Result<(), LogError> {
        for name in self.disk.list()? {
            if name.ends_with(CLEANED) {
                self.disk.remove(&name)?;
            }
        }
        Ok(())
    }
}

/// Whether a batch has a record at or above `from`. What cannot be decoded counts as one.
fn has_record_from(header: &BatchHeader, bytes: &[u8], from: Offset) -> bool {
    if header.records == 0 {
        return false;
    }
    if header.base_offset >= from {
        return true;
    }
    let Ok(unpacked) = batch::unpack(bytes, *header) else { return true };
    unpacked.records().any(|record| match record {
        Ok(record) => record.offset >= from,
        Err(_) => true,
    })
}
