//! Producer snapshots in Kafka's format. Each holds the producer state as of the offset in its file
//! name.
//!
//! Kafka writes one entry per producer. klog writes one entry for each batch that it remembers for
//! deduplication, oldest first. Kafka can read such a file, and uses each producer's last entry.

use klog_core::types::Offset;

use super::files::SNAPSHOT;
use super::{Log, LogError, checkpoint, split_name};
use crate::disk::Disk;

const VERSION: [u8; 2] = [0, 1];

/// The width in bytes of each field of an [`Entry`].
const WIDTHS: [usize; 8] = [8, 2, 4, 8, 4, 8, 4, 8];

/// A snapshot entry. It starts with the producer id and epoch, followed by the batch's last
/// sequence, last offset, last offset delta and timestamp. It ends with the coordinator epoch and
/// the first offset of the open transaction, which is −1 if there is none.
pub type Entry = [i64; 8];

/// Decodes a snapshot: a version, a CRC-32C of the rest, a count, and the entries. The error
/// describes what was expected.
pub fn decode(bytes: &[u8]) -> Result<Vec<Entry>, &'static str> {
    // The version has 2 bytes, and the checksum and the count have 4 each.
    let (head, entries) = bytes.split_at_checked(10).ok_or("a header of 10 bytes")?;
    let (version, checksum) = head[..6].split_at(VERSION.len());
    if version != VERSION || checksum != crc_fast::crc32_iscsi(&bytes[6..]).to_be_bytes() {
        return Err("version 1 and a matching checksum");
    }

    let entries = entries.chunks_exact(WIDTHS.iter().sum());
    if !entries.remainder().is_empty() {
        return Err("whole entries");
    }
    let decode_entry = |mut rest: &[u8]| WIDTHS.map(|width| take_number(&mut rest, width));
    Ok(entries.map(decode_entry).collect())
}

/// Consumes a signed big-endian number of `width` bytes. Panics if `bytes` is shorter.
pub fn take_number(bytes: &mut &[u8], width: usize) -> i64 {
    let field = bytes.split_off(..width).expect("an entry has all its fields");
    // Starting with all ones for a negative number extends its sign.
    let sign = i64::from(field[0] as i8) >> 8;
    field.iter().fold(sign, |number, byte| number << 8 | i64::from(*byte))
}

fn encode(entries: &[Entry]) -> Vec<u8> {
    let mut checksummed = (entries.len() as i32).to_be_bytes().to_vec();
    for (value, width) in entries.iter().flat_map(|entry| entry.iter().zip(WIDTHS)) {
        checksummed.extend_from_slice(&value.to_be_bytes()[8 - width..]);
    }
    [&VERSION[..], &crc_fast::crc32_iscsi(&checksummed).to_be_bytes(), &checksummed].concat()
}

fn offset_of(name: &str) -> Option<Offset> {
    let (offset, suffix) = split_name(name)?;
    (suffix == SNAPSHOT).then_some(offset)
}

impl<D: Disk> Log<D> {
    /// Returns the offset from which to replay the log, and the producer state to start from. Uses
    /// the oldest snapshot at or above the log start, or else the newest one below it. As in Kafka,
    /// a corrupt snapshot is skipped.
    pub fn snapshot(&self) -> Result<(Offset, Vec<Entry>), LogError> {
        let snapshots = self.companions.iter().filter_map(|name| Some((offset_of(name)?, name)));
        let mut snapshots: Vec<_> = snapshots.filter(|(offset, _)| *offset <= self.leo).collect();

        // A broker removes the segments below the log start only once a snapshot at that offset is
        // durable. Until then, the replay can begin in them. The loop goes through those segments.
        let mut replay_from = self.segments[0].base;
        for number in 0..self.segment_of(self.start) {
            // A complete segment has a batch that reaches up to the next segment. `locate` finds
            // the batch with the last offset before that one, if there is any.
            let successor = &self.segments[number + 1];
            let (_, last_batch) = self.locate(number, Offset(successor.base.0 - 1))?;
            // Without it, a power loss has shortened this segment. A replay from further back would
            // miss the lost batches, and leave some producer with an outdated sequence number. So
            // the replay begins after this segment, and the snapshots before that are useless.
            if last_batch.is_none() {
                replay_from = successor.base;
                snapshots.retain(|(offset, _)| *offset >= replay_from);
            }
        }

        // Those at or above the log start come first, and within each kind the nearest.
        snapshots.sort_by_key(|(offset, _)| {
            let is_below_start = *offset < self.start;
            (is_below_start, offset.0.abs_diff(self.start.0))
        });
        for (offset, name) in snapshots {
            if let Ok(entries) = decode(&self.disk.read_file(name)?.unwrap_or_default()) {
                return Ok((offset.max(replay_from), entries));
            }
        }
        Ok((replay_from, Vec::new()))
    }

    /// The entries of the snapshot at this offset, if there is a valid one.
    fn snapshot_at(&self, offset: Offset) -> Result<Option<Vec<Entry>>, LogError> {
        let Some(name) = self.companions.iter().find(|name| offset_of(name) == Some(offset)) else {
            return Ok(None);
        };
        Ok(decode(&self.disk.read_file(name)?.unwrap_or_default()).ok())
    }

    /// The entries of the last snapshot, which Kafka writes when it shuts down.
    pub fn newest_snapshot(&self) -> Result<Vec<Entry>, LogError> {
        let Some(name) = self.companions.iter().max_by_key(|name| offset_of(name)) else {
            return Ok(Vec::new());
        };
        Ok(decode(&self.disk.read_file(name)?.unwrap_or_default()).unwrap_or_default())
    }

    /// Writes a snapshot without a flush, unless there is a valid one. Returns its name.
    pub(super) fn write_snapshot(
        &mut self,
        offset: Offset,
        entries: &[Entry],
    ) -> Result<String, LogError> {
        let name = format!("{:020}{SNAPSHOT}", offset.0);
        if self.snapshot_at(offset)?.is_none() {
            checkpoint::remove_if_there(&mut self.disk, &name)?;
            self.disk.create(&name)?;
            self.disk.append(&name, &encode(entries))?;
            self.companions.retain(|other| *other != name);
            self.companions.push(name.clone());
        }
        Ok(name)
    }

    pub(super) fn remove_snapshots_below(&mut self, offset: Offset) -> Result<(), LogError> {
        let is_older = |name: &mut String| offset_of(name).is_some_and(|other| other < offset);
        for name in self.companions.extract_if(.., is_older) {
            self.disk.remove(&name)?;
        }
        Ok(())
    }
}
