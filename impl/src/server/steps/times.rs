//! A log's in-memory time index, for lookups by timestamp and for retention.
//!
//! Each index entry covers consecutive batches of one segment, called a *stretch*. Timestamps need
//! not increase, so each entry stores the maximum of its own batches.

use std::cmp::Reverse;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::storage::disk::Disk;
use crate::storage::log::batch::BatchHeader;
use crate::storage::log::{Log, LogError};
use crate::types::{Epoch, Offset};

/// The size at which an entry of the time index is full. Each entry covers consecutive batches, and
/// a lookup reads all the batches of an entry.
const STRETCH_BYTES: u64 = 256 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Times(Vec<Stretch>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Stretch {
    offsets: Range<Offset>,
    bytes: u64,
    /// The timestamp of the first batch.
    first_ms: i64,
    /// An upper bound on the timestamps. After a truncation it may be too high.
    latest_ms: i64,
    /// Whether the cleaner has removed records from one of the batches.
    is_thinned: bool,
}

/// A record's timestamp, offset and leader epoch.
pub type Found = (i64, Offset, Epoch);

impl Times {
    /// Indexes a batch. `segment` is the base offset of its segment. A batch without a timestamp
    /// gets `wall_ms`.
    pub fn append(&mut self, header: &BatchHeader, segment: Offset, wall_ms: i64) {
        let ms = Some(header.max_timestamp).filter(|it| *it >= 0).unwrap_or(wall_ms);
        let (offsets, bytes) = (header.base_offset..header.next_offset(), header.bytes);
        let is_thinned = header.records <= header.last_offset_delta;
        match self.0.last_mut() {
            Some(last) if last.bytes < STRETCH_BYTES && last.offsets.start >= segment => {
                (last.offsets.end, last.bytes) = (offsets.end, last.bytes + bytes);
                last.latest_ms = last.latest_ms.max(ms);
                last.is_thinned |= is_thinned;
            }
            _ => self.0.push(Stretch { offsets, bytes, first_ms: ms, latest_ms: ms, is_thinned }),
        }
    }

    /// Trims the index to the log's remaining offsets.
    pub fn keep(&mut self, log: Range<Offset>) {
        self.0.retain_mut(|it| {
            it.offsets = it.offsets.start.max(log.start)..it.offsets.end.min(log.end);
            !it.offsets.is_empty()
        });
    }

    /// Replaces the index below `end` with `front`, after a compaction.
    pub fn replace_front(&mut self, front: Self, end: Offset) {
        self.0.splice(..self.0.partition_point(|it| it.offsets.start < end), front.0);
    }

    /// Whether the cleaner may have removed records from a batch in this range.
    pub fn is_thinned(&self, offsets: Range<Offset>) -> bool {
        let later = &self.0[self.0.partition_point(|it| it.offsets.end <= offsets.start)..];
        later.iter().take_while(|it| it.offsets.start < offsets.end).any(|it| it.is_thinned)
    }

    /// Returns an offset below which every record is older than `ms`, or `None` if all records are.
    pub fn older_than(&self, ms: i64) -> Option<Offset> {
        self.0.iter().find(|it| it.latest_ms >= ms).map(|it| it.offsets.start)
    }

    /// Returns the timestamp of the first batch in the index entry that contains or follows
    /// `offset`.
    pub fn first_from(&self, offset: Offset) -> Option<i64> {
        self.0.get(self.0.partition_point(|it| it.offsets.end <= offset)).map(|it| it.first_ms)
    }

    /// Finds the first record below `hw` whose timestamp is at least `ms`.
    pub fn first_at<D: Disk>(
        &self,
        log: &Log<D>,
        hw: Offset,
        ms: i64,
    ) -> Result<Option<Found>, LogError> {
        let mut found = None;
        for stretch in self.0.iter().filter(|it| it.latest_ms >= ms) {
            stretch.read(log, hw, |it| found = found.or((it.0 >= ms).then_some(it)))?;
            if found.is_some() {
                break;
            }
        }
        Ok(found)
    }

    /// Among the records below offset `hw`, finds the first with the largest timestamp (KIP-734).
    pub fn latest<D: Disk>(&self, log: &Log<D>, hw: Offset) -> Result<Option<Found>, LogError> {
        let mut stretches: Vec<_> = self.0.iter().collect();
        stretches.sort_by_key(|it| Reverse(it.latest_ms));
        let (mut best, rank) = (None, |it: Found| (it.0, Reverse(it.1)));
        for it in stretches {
            if best.map(rank) > Some((it.latest_ms, Reverse(it.offsets.start))) {
                break;
            }
            it.read(log, hw, |it| best = best.into_iter().chain([it]).max_by_key(|it| rank(*it)))?;
        }
        Ok(best.filter(|it| it.0 >= 0))
    }
}

impl Stretch {
    fn read<D: Disk>(
        &self,
        log: &Log<D>,
        hw: Offset,
        mut each: impl FnMut(Found),
    ) -> Result<(), LogError> {
        log.check(self.offsets.clone())?;
        log.for_each_record(self.offsets.start, self.offsets.end.min(hw), |epoch, record| {
            // The log may begin within a batch.
            if record.offset >= self.offsets.start {
                each((record.timestamp, record.offset, epoch));
            }
        })
    }
}
