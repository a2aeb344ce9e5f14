//! The file in which a broker keeps what it has learnt from a log's batches, for its next start.
//!
//! It is only a cache, and never flushed. It names the batches that it is about, and counts only
//! while the log begins with exactly these. Without the file a start checks every batch.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Log, LogError, checkpoint};
use crate::disk::Disk;
use crate::types::{Epoch, Offset};

/// A CRC-32C of the rest, and JSON.
pub const SUMMARY_FILE: &str = "klog-summary";

/// The batches up to some offset.
#[derive(Serialize, Deserialize)]
struct Prefix {
    start: Offset,
    end: Offset,
    /// Of the last record. Two logs with a record of one epoch and offset are equal up to there,
    epoch: Epoch,
    /// but for compaction, which shows in the bases and sizes of their segments.
    segments: Vec<(Offset, u64)>,
}

impl<D: Disk> Log<D> {
    /// `None` if it has no record.
    fn prefix(&self, end: Offset) -> Option<Prefix> {
        (self.start < end && end <= self.leo).then_some(())?;
        let epoch = self.epochs.iter().rfind(|it| it.start < end)?.epoch;
        let last = self.segment_of(Offset(end.0 - 1));
        let mut segments: Vec<_> =
            self.segments[..=last].iter().map(|it| (it.base, it.bytes)).collect();
        if end < self.leo {
            segments[last].1 = self.boundary(last, end).ok()?.0;
        }
        segments.drain(..self.segment_of(self.start));
        Some(Prefix { start: self.start, end, epoch, segments })
    }

    /// Of all batches so far. Returns its size.
    pub(crate) fn store_summary(&mut self, summary: &impl Serialize) -> Result<u64, LogError> {
        self.remove_summary()?;
        let Some(prefix) = self.prefix(self.leo) else { return Ok(0) };
        let json = serde_json::to_vec(&(prefix, summary)).expect("plain data");
        self.disk.create(SUMMARY_FILE)?;
        self.disk.append(
            SUMMARY_FILE,
            &[&crc_fast::crc32_iscsi(&json).to_be_bytes(), &json[..]].concat(),
        )?;
        Ok(json.len() as u64)
    }

    pub(crate) fn remove_summary(&mut self) -> Result<bool, LogError> {
        checkpoint::remove_if_there(&mut self.disk, SUMMARY_FILE)
    }

    /// With the offset at which it ends. `None` unless there is one that counts.
    pub(crate) fn summary<T: DeserializeOwned>(&self) -> Option<(Offset, T)> {
        let bytes = self.disk.read_file(SUMMARY_FILE).ok()??;
        let (crc, json) = bytes.split_first_chunk()?;
        (*crc == crc_fast::crc32_iscsi(json).to_be_bytes()).then_some(())?;
        let (then, summary): (Prefix, T) = serde_json::from_slice(json).ok()?;
        let now = self.prefix(then.end)?;
        let is_same = then.epoch == now.epoch && then.segments.ends_with(&now.segments);
        (is_same && then.start <= now.start).then_some((then.end, summary))
    }
}
