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

/// The record that a lookup by timestamp has found.
#[derive(Clone, Copy)]
pub struct Found {
    pub timestamp_ms: i64,
    pub offset: Offset,
    /// The leader epoch of the record's batch.
    pub epoch: Epoch,
}

impl Found {
    /// Orders records by timestamp. Among equal timestamps, the lowest offset ranks highest.
    fn rank(self) -> (i64, Reverse<Offset>) {
        (self.timestamp_ms, Reverse(self.offset))
    }
}

impl Times {
    /// Indexes a batch. `segment` is the base offset of its segment. A batch without a timestamp
    /// gets `wall_ms`.
    pub fn append(&mut self, header: &BatchHeader, segment: Offset, wall_ms: i64) {
        let ms = if header.max_timestamp >= 0 { header.max_timestamp } else { wall_ms };
        let offsets = header.base_offset..header.next_offset();
        let bytes = header.bytes;
        // A complete batch has `last_offset_delta + 1` records.
        let is_thinned = header.records <= header.last_offset_delta;

        // The batch joins the last stretch, unless that is full or lies in an earlier segment.
        match self.0.last_mut() {
            Some(last) if last.bytes < STRETCH_BYTES && last.offsets.start >= segment => {
                last.offsets.end = offsets.end;
                last.bytes += bytes;
                last.latest_ms = last.latest_ms.max(ms);
                if is_thinned {
                    last.is_thinned = true;
                }
            }
            _ => self.0.push(Stretch { offsets, bytes, first_ms: ms, latest_ms: ms, is_thinned }),
        }
    }

    /// Trims the index to the log's remaining offsets.
    pub fn keep(&mut self, log: Range<Offset>) {
        self.0.retain_mut(|Stretch { offsets, .. }| {
            offsets.start = offsets.start.max(log.start);
            offsets.end = offsets.end.min(log.end);
            offsets.start < offsets.end
        });
    }

    /// Replaces the index below `end` with `front`, after a compaction.
    pub fn replace_front(&mut self, front: Self, end: Offset) {
        let replaced = self.0.partition_point(|stretch| stretch.offsets.start < end);
        self.0.splice(..replaced, front.0);
    }

    /// Whether the cleaner may have removed records from a batch in this range.
    pub fn is_thinned(&self, offsets: Range<Offset>) -> bool {
        self.stretches_from(offsets.start)
            .iter()
            .take_while(|stretch| stretch.offsets.start < offsets.end)
            .any(|stretch| stretch.is_thinned)
    }

    /// Returns an offset below which every record is older than `ms`, or `None` if all records are.
    pub fn older_than(&self, ms: i64) -> Option<Offset> {
        let first_recent = self.0.iter().find(|stretch| stretch.latest_ms >= ms)?;
        Some(first_recent.offsets.start)
    }

    /// Returns the timestamp of the first batch in the index entry that contains or follows
    /// `offset`.
    pub fn first_from(&self, offset: Offset) -> Option<i64> {
        self.stretches_from(offset).first().map(|stretch| stretch.first_ms)
    }

    /// Returns the stretches that contain or follow `offset`.
    fn stretches_from(&self, offset: Offset) -> &[Stretch] {
        let first = self.0.partition_point(|stretch| stretch.offsets.end <= offset);
        &self.0[first..]
    }

    /// Finds the first record below `hw` whose timestamp is at least `ms`.
    pub fn first_at<D: Disk>(
        &self,
        log: &Log<D>,
        hw: Offset,
        ms: i64,
    ) -> Result<Option<Found>, LogError> {
        let mut found = None;
        for stretch in self.0.iter().filter(|stretch| stretch.latest_ms >= ms) {
            stretch.read(log, hw, |record| {
                if found.is_none() && record.timestamp_ms >= ms {
                    found = Some(record);
                }
            })?;
            if found.is_some() {
                break;
            }
        }
        Ok(found)
    }

    /// Among the records below offset `hw`, finds the first with the largest timestamp (KIP-734).
    pub fn latest<D: Disk>(&self, log: &Log<D>, hw: Offset) -> Result<Option<Found>, LogError> {
        let mut stretches: Vec<_> = self.0.iter().collect();
        stretches.sort_by_key(|stretch| Reverse(stretch.latest_ms));

        // A stretch's `latest_ms` is only an upper bound, so several stretches may need a read.
        let mut best: Option<Found> = None;
        for stretch in stretches {
            let highest_possible_rank = (stretch.latest_ms, Reverse(stretch.offsets.start));
            // The stretches are sorted with the highest bound first, so no later one can do better
            // either.
            if best.is_some_and(|best| best.rank() > highest_possible_rank) {
                break;
            }
            stretch.read(log, hw, |record| {
                if best.is_none_or(|best| record.rank() >= best.rank()) {
                    best = Some(record);
                }
            })?;
        }

        // A negative timestamp means that the record has none.
        Ok(best.filter(|best| best.timestamp_ms >= 0))
    }
}

impl Stretch {
    /// Verifies the stretch's batches, and passes each of its records below `hw` to `each`.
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
                each(Found { timestamp_ms: record.timestamp, offset: record.offset, epoch });
            }
        })
    }
}
