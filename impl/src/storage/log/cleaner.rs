//! Compaction: of each key only the latest record stays, at its offset.
//!
//! [`Log::plan_cleaning`] names closed segments. [`Cleaning::run`] writes their successors beside
//! them, on any thread. [`Log::swap_in`] puts these in their place, oldest first, so a value goes
//! before its tombstone does. A start finishes a swap that a crash has interrupted (`files.rs`).
//!
//! Some batches stay even without records, as their header: the last of each segment, so that
//! only segments have gaps; the first of each leader epoch, so that a follower that copies the log
//! gets the same epochs; and those whose retry a producer may yet send. Consumers are spared them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::batch::{self, BatchError, BatchHeader, Record};
use super::files::{CLEANED, SNAPSHOT, SWAP};
use super::segment::{Segment, SegmentReader};
use super::{Log, LogConfig, LogError, checkpoint, split_name};
use crate::disk::Disk;
use crate::types::Offset;

/// What a key takes in the map, beside its bytes.
const KEY_OVERHEAD: usize = 64;

/// So much is written at once.
const WRITE_BYTES: usize = 1 << 20;

/// The latest offset of each key.
type Latest = BTreeMap<Vec<u8>, Offset>;

/// What may go.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// The delete horizon that a tombstone gets when it is first cleaned.
    pub horizon_ms: i64,
    /// Tombstones go if their horizon is not after this,
    pub expires_ms: i64,
    /// and if they are below this, up to which every replica has compacted its log.
    pub clean_everywhere: Offset,
    /// The base offsets of the batches whose headers stay.
    pub pinned: BTreeSet<Offset>,
    /// The memory for keys. If they need more, a part of the log is left for the next cleaning.
    pub map_bytes: usize,
    /// Once it is set, the cleaning fails.
    pub is_cancelled: Arc<AtomicBool>,
}

/// Closed segments at the front of a log.
#[derive(Debug)]
pub struct Cleaning {
    segments: Vec<Segment>,
    start: Offset,
    /// What no cleaning has seen yet. It ends with the last segment.
    pub dirty: Range<Offset>,
    /// The bytes of the segments that have any of that, and of all.
    pub bytes: (u64, u64),
    epoch_starts: BTreeSet<Offset>,
    config: LogConfig,
}

/// Their successors, written and flushed.
#[derive(Debug)]
pub struct Cleaned {
    /// Neighbours, and the segment to replace them with unless it would be the same.
    groups: Vec<(Vec<Segment>, Option<Segment>)>,
    /// Below this offset no key is there twice.
    pub clean: Offset,
    /// Where the last successor ends.
    pub end: Offset,
    /// The earliest delete horizon of the tombstones that are left, and where that batch ends.
    pub next_expiry: Option<(i64, Offset)>,
}

impl Cleaning {
    /// `kept` gets each header that stays, with the base of its new segment. An error changes no
    /// segment.
    pub fn run<D: Disk>(
        &self,
        (from, to): (&D, &mut D),
        policy: &Policy,
        mut kept: impl FnMut(&BatchHeader, Offset),
    ) -> Result<Cleaned, LogError> {
        let (latest, clean) = self.map(from, policy)?;
        let mut sieve = Sieve { cleaning: self, policy, latest, clean, next_expiry: None };
        let mut rest = &self.segments[..self.segments.partition_point(|it| it.base < clean)];
        let (mut groups, mut end) = (Vec::new(), self.start);
        while !rest.is_empty() {
            let (group, later) = rest.split_at(self.group_size(rest, groups_len(&groups)));
            let mut successor = Successor::create(to, group[0].base, self.config)?;
            for segment in group {
                each_batch(from, segment, policy, |header, bytes| {
                    end = header.next_offset();
                    let is_last = end == self.end_of(groups_len(&groups) + group.len() - 1);
                    let sifted = sieve.sift(header, bytes, is_last).map_err(bad(from, segment))?;
                    successor.is_changed |= sifted.as_deref() != Some(bytes);
                    if let Some(bytes) = sifted {
                        let header = batch::verify(&bytes).map_err(bad(from, segment))?;
                        kept(&header, group[0].base);
                        successor.append(to, &header, &bytes)?;
                    }
                    Ok(true)
                })?;
            }
            successor.is_changed |= group.len() > 1;
            groups.push((group.to_vec(), successor.finish(to)?));
            rest = later;
        }
        Ok(Cleaned { groups, clean, end, next_expiry: sieve.next_expiry })
    }

    /// The keys of the dirty part, and how far they reach.
    fn map<D: Disk>(&self, disk: &D, policy: &Policy) -> Result<(Latest, Offset), LogError> {
        let (mut latest, mut bytes, mut clean) = (Latest::new(), 0, self.dirty.end);
        for (number, segment) in self.segments.iter().enumerate() {
            if self.end_of(number) <= self.dirty.start || clean < self.dirty.end {
                continue;
            }
            each_batch(disk, segment, policy, |header, batch| {
                if bytes > policy.map_bytes {
                    clean = header.base_offset;
                    return Ok(false);
                }
                if header.next_offset() > self.dirty.start && !header.is_control() {
                    let unpacked = batch::unpack(batch, *header).map_err(bad(disk, segment))?;
                    for record in unpacked.records() {
                        let Record { key, offset, .. } = record.map_err(bad(disk, segment))?;
                        let Some(key) = key else { continue };
                        if let Some(known) = latest.get_mut(key) {
                            *known = offset;
                        } else {
                            bytes += key.len() + KEY_OVERHEAD;
                            latest.insert(key.to_vec(), offset);
                        }
                    }
                }
                Ok(true)
            })?;
        }
        Ok((latest, clean))
    }

    fn end_of(&self, segment: usize) -> Offset {
        self.segments.get(segment + 1).map_or(self.dirty.end, |next| next.base)
    }

    /// How many of `rest`, which begins with segment number `first`, fit into one.
    fn group_size(&self, rest: &[Segment], first: usize) -> usize {
        let mut bytes = 0;
        let fits = |(nth, segment): &(usize, &Segment)| {
            bytes += segment.bytes;
            let offsets = self.end_of(first + nth).0 - rest[0].base.0;
            bytes <= self.config.segment_bytes.into() && i32::try_from(offsets).is_ok()
        };
        rest.iter().enumerate().take_while(fits).count().max(1)
    }
}

fn groups_len(groups: &[(Vec<Segment>, Option<Segment>)]) -> usize {
    groups.iter().map(|group| group.0.len()).sum()
}

/// Calls `each` with the verified batches of a segment, while it returns true.
fn each_batch<D: Disk>(
    disk: &D,
    segment: &Segment,
    policy: &Policy,
    mut each: impl FnMut(&BatchHeader, &[u8]) -> Result<bool, LogError>,
) -> Result<(), LogError> {
    let (mut reader, mut position) = (SegmentReader::sequential(disk, segment), 0);
    while position < segment.bytes {
        if policy.is_cancelled.load(Ordering::Relaxed) {
            return Err(LogError::Fenced);
        }
        let header =
            reader.verified(position)?.map_err(|error| segment.invalid(disk, position, &error))?;
        if !each(&header, reader.bytes(position, header.bytes)?)? {
            break;
        }
        position += header.bytes;
    }
    Ok(())
}

fn bad<D: Disk>(disk: &D, segment: &Segment) -> impl Fn(BatchError) -> LogError {
    |error| segment.corrupt(disk, 0, ("records that can be read".to_owned(), error.to_string()))
}

/// Decides on each batch.
struct Sieve<'a> {
    cleaning: &'a Cleaning,
    policy: &'a Policy,
    latest: Latest,
    clean: Offset,
    next_expiry: Option<(i64, Offset)>,
}

impl Sieve<'_> {
    /// What stays of it. A record without a key does, and so does what klog would not write.
    fn sift(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        is_last: bool,
    ) -> Result<Option<Vec<u8>>, BatchError> {
        if header.base_offset >= self.clean || header.is_control() || batch::is_legacy(bytes) {
            return Ok(Some(bytes.to_vec()));
        }
        let (unpacked, policy) = (batch::unpack(bytes, *header)?, self.policy);
        let has_expired = header.delete_horizon().is_some_and(|it| it <= policy.expires_ms)
            && header.next_offset() <= policy.clean_everywhere;
        let is_tombstone = |it: &Record<'_>| it.key.is_some() && it.value.is_none();
        let mut records = unpacked.records().collect::<Result<Vec<_>, _>>()?;
        records.retain(|it| {
            let is_replaced = it.key.and_then(|key| self.latest.get(key)) > Some(&it.offset);
            !(is_replaced || has_expired && is_tombstone(it) || it.offset < self.cleaning.start)
        });
        let pins = [&policy.pinned, &self.cleaning.epoch_starts];
        let offsets = header.base_offset..header.next_offset();
        if records.is_empty()
            && !is_last
            && pins.iter().all(|it| it.range(offsets.clone()).count() == 0)
        {
            return Ok(None);
        }
        let horizon = header.delete_horizon().unwrap_or(policy.horizon_ms);
        let horizon = records.iter().any(is_tombstone).then_some(horizon);
        let expiry = horizon.map(|it| (it, header.next_offset()));
        self.next_expiry = self.next_expiry.into_iter().chain(expiry).min();
        if records.len() == header.records as usize && horizon == header.delete_horizon() {
            return Ok(Some(bytes.to_vec()));
        }
        batch::thinned(bytes, header, &records, horizon).map(Some)
    }
}

/// A segment that is being written, under the name that says so.
struct Successor {
    segment: Segment,
    name: String,
    unwritten: Vec<u8>,
    index_interval: u32,
    is_changed: bool,
}

impl Successor {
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
        if self.unwritten.len() >= WRITE_BYTES {
            disk.append(&self.name, &std::mem::take(&mut self.unwritten))?;
        }
        Ok(())
    }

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
    /// The closed segments that end at or below `upto`, which must be committed. They are flushed,
    /// so no power loss takes a key's new value once its old one is gone.
    pub(crate) fn plan_cleaning(&self, clean: Offset, upto: Offset) -> Option<Cleaning> {
        let count = self.segment_of(upto);
        let (segments, end) = (self.segments[..count].to_vec(), self.segments[count].base);
        let dirty = clean.max(self.start).min(end)..end;
        let bytes = |from: usize| segments[from..].iter().map(|it| it.bytes).sum();
        let bytes = (bytes(self.segment_of(dirty.start)), bytes(0));
        let epoch_starts = self.epochs.iter().map(|it| it.start).collect();
        let (start, config) = (self.start, self.config);
        (end > start).then_some(Cleaning { segments, start, dirty, bytes, epoch_starts, config })
    }

    /// Returns false, and changes nothing, if a segment has been deleted meanwhile. The caller
    /// knows whether the log was truncated.
    pub(crate) fn swap_in(&mut self, cleaned: Cleaned) -> Result<bool, LogError> {
        self.check_writable()?;
        let planned = cleaned.groups.iter().flat_map(|group| &group.0);
        if !planned.eq(self.segments.iter().take(groups_len(&cleaned.groups))) {
            return Ok(false);
        }
        let swapped = self.swap_all(cleaned);
        self.fence_on_error(swapped).map(|()| true)
    }

    fn swap_all(&mut self, cleaned: Cleaned) -> Result<(), LogError> {
        checkpoint::note_gap(&mut self.disk, cleaned.end)?;
        for (at, (old, new)) in cleaned.groups.into_iter().enumerate() {
            let Some(new) = new else { continue };
            let name = |suffix| format!("{}{suffix}", new.log_name);
            // From here on a start takes the new segment, and removes all that it covers.
            self.disk.rename(&name(CLEANED), &name(SWAP))?;
            self.disk.sync_dir()?;
            let is_stale = |name: &mut String| {
                let is_of = |base| old.iter().any(|segment| segment.base == base);
                split_name(name).is_some_and(|(base, kind)| is_of(base) && kind != SNAPSHOT)
            };
            self.companions.extract_if(.., is_stale).try_for_each(|it| self.disk.remove(&it))?;
            // The first too, or its log would lie beside the new index for a moment.
            old.iter().try_for_each(|segment| segment.remove(&mut self.disk))?;
            let index: Vec<u8> = new.index.iter().flat_map(|entry| entry.encode()).collect();
            // This syncs the directory, so the old segments are gone before the `.swap` is.
            self.disk.replace(&new.index_name, &index)?;
            self.disk.rename(&name(SWAP), &new.log_name)?;
            self.disk.sync_dir()?;
            self.disk.open(&new.log_name)?;
            self.segments.splice(at..at + old.len(), [new]);
        }
        Ok(())
    }

    /// Where a consumer at `from` goes on: in the first batch that has a record for it. If none
    /// below `upto` has, in the last one, which takes it to the end.
    pub(crate) fn next_records(&self, from: Offset, upto: Offset) -> Result<Offset, LogError> {
        let mut found = from;
        self.visit(from, upto, |header, bytes| {
            found = header.base_offset.max(from);
            let is_ahead = |it: Result<Record<'_>, _>| it.map_or(true, |it| it.offset >= from);
            let has_one = header.records > 0
                && (header.base_offset >= from
                    || batch::unpack(bytes, *header).map_or(true, |it| it.records().any(is_ahead)));
            if has_one { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(found)
    }

    /// Removes what a cleaning has left that was not swapped in.
    pub(crate) fn discard_cleaned(&mut self) -> Result<(), LogError> {
        let names = self.disk.list()?.into_iter().filter(|name| name.ends_with(CLEANED));
        Ok(names.into_iter().try_for_each(|name| self.disk.remove(&name))?)
    }
}
