//! The summary file caches the state that a broker derives from a log's batches, to speed up the
//! next startup.
//!
//! The file is never flushed. It identifies the batches that it summarises, and is valid only while
//! the log begins with exactly those batches. Without the file, startup validates every batch.

use klog_core::types::{Epoch, Offset};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Log, LogError, checkpoint};
use crate::disk::Disk;

/// The file holds a CRC-32C, followed by the JSON that the checksum covers.
pub const SUMMARY_FILE: &str = "klog-summary";

/// Describes the prefix of the log that a summary covers, so that a stale summary can be detected.
#[derive(Serialize, Deserialize)]
struct Prefix {
    start: Offset,
    end: Offset,
    /// The epoch of the last record. Two logs with a record of the same epoch at the same offset
    /// are equal up to that offset, except for compaction.
    epoch: Epoch,
    /// The base offset and size of each segment. These change when compaction removes records.
    segments: Vec<(Offset, u64)>,
}

impl<D: Disk> Log<D> {
    /// Identifies the log up to `end`. Returns `None` if that prefix is empty or extends past the
    /// LEO.
    fn prefix(&self, end: Offset) -> Option<Prefix> {
        if end <= self.start || end > self.leo {
            return None;
        }
        let epoch = self.epochs.iter().rfind(|entry| entry.start < end)?.epoch;

        // List the segments that have records from the log start up to `end`. The last one counts
        // only with its bytes below `end`, so that later appends do not invalidate the summary.
        // `boundary` gives the byte position at which the batches from `end` on begin.
        let last = self.segment_of(Offset(end.0 - 1));
        let mut segments: Vec<_> =
            self.segments[..=last].iter().map(|segment| (segment.base, segment.bytes)).collect();
        if end < self.leo {
            let (_, last_bytes) = &mut segments[last];
            *last_bytes = self.boundary(last, end).ok()?.position;
        }
        segments.drain(..self.segment_of(self.start));
        Some(Prefix { start: self.start, end, epoch, segments })
    }

    /// Saves `summary` for the next startup, and returns the size of the saved JSON in bytes. The
    /// summary must cover all batches up to the LEO.
    pub fn store_summary(&mut self, summary: &impl Serialize) -> Result<u64, LogError> {
        self.remove_summary()?;
        let Some(prefix) = self.prefix(self.leo) else { return Ok(0) };
        let json = serde_json::to_vec(&(prefix, summary)).expect("plain data");
        let checksum = crc_fast::crc32_iscsi(&json).to_be_bytes();

        self.disk.create(SUMMARY_FILE)?;
        self.disk.append(SUMMARY_FILE, &[&checksum, &json[..]].concat())?;
        Ok(json.len() as u64)
    }

    pub fn remove_summary(&mut self) -> Result<bool, LogError> {
        checkpoint::remove_if_there(&mut self.disk, SUMMARY_FILE)
    }

    /// Returns the offset up to which the summary file covers the log, and the state saved in that
    /// file. Returns `None` if the file is missing, is corrupt or does not match the log.
    pub fn summary<T: DeserializeOwned>(&self) -> Option<(Offset, T)> {
        let bytes = self.disk.read_file(SUMMARY_FILE).ok()??;
        let (crc, json) = bytes.split_first_chunk()?;
        if *crc != crc_fast::crc32_iscsi(json).to_be_bytes() {
            return None;
        }

        let (stored, summary): (Prefix, T) = serde_json::from_slice(json).ok()?;
        let current = self.prefix(stored.end)?;
        // Deleting segments from the front keeps the summary valid, so the log's list need only
        // match the end of the stored one. A truncation with new records in their place changes the
        // epoch, and compaction changes a size.
        let is_valid = stored.epoch == current.epoch
            && stored.segments.ends_with(&current.segments)
            && stored.start <= current.start;
        is_valid.then_some((stored.end, summary))
    }
}
