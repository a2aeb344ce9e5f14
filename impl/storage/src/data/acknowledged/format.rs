//! The format of what a broker has acknowledged: a header block, and one block for each log.
//!
//! A block has 16 big-endian 64-bit numbers: 14 *words* of content, an unused number, and a
//! checksum. It lies within one sector, so it reaches the disk whole or not at all.
//!
//! ```text
//! header: version, broker epoch, boot id (high half), boot id (low half)
//! entry:  topic name's CRC, partition, topic id's CRC, 0, 0, end offset, leader epoch, bytes
//! ```

use klog_core::types::{BrokerEpoch, Offset};

use crate::data::layout::{PARTITION_FILE, TopicPartition};
use crate::disk::{Disk as _, DiskError, FsDisk};
use crate::log::Log;

pub const BLOCK: usize = 128;
const VERSION: u64 = 1;

pub type Words = [u64; 14];

pub fn encode(words: Words) -> [u8; BLOCK] {
    let mut bytes = [0; BLOCK];
    let (chunks, _) = bytes.as_chunks_mut();
    for (chunk, word) in chunks.iter_mut().zip(words) {
        *chunk = word.to_be_bytes();
    }

    let (content, checksum) = bytes.split_at_mut(BLOCK - 4);
    checksum.copy_from_slice(&crc_fast::crc32_iscsi(content).to_be_bytes());
    bytes
}

/// Returns the content of a block, unless its checksum is wrong.
pub fn decode(bytes: &[u8; BLOCK]) -> Option<Words> {
    let (content, checksum) = bytes.split_at(BLOCK - 4);
    let (chunks, _) = content.as_chunks();
    let words = std::array::from_fn(|index| u64::from_be_bytes(chunks[index]));
    (checksum == crc_fast::crc32_iscsi(content).to_be_bytes()).then_some(words)
}

/// Fills up the given words with zeros.
fn padded(leading: &[u64]) -> Words {
    std::array::from_fn(|index| leading.get(index).copied().unwrap_or(0))
}

/// Block 0, which names the run of the broker that wrote the other blocks.
pub struct Header {
    pub epoch: BrokerEpoch,
    /// The id of the machine's boot, if the system has one. `None` is stored as 0.
    pub boot: Option<u128>,
}

impl Header {
    pub fn words(&self) -> Words {
        let boot = self.boot.unwrap_or(0);
        padded(&[VERSION, self.epoch.0 as u64, (boot >> 64) as u64, boot as u64])
    }

    pub fn from_words([version, epoch, high, low, ..]: Words) -> Option<Self> {
        let boot = Some(u128::from(high) << 64 | u128::from(low)).filter(|id| *id != 0);
        (version == VERSION).then_some(Self { epoch: BrokerEpoch(epoch as i64), boot })
    }
}

/// Identifies the directory of a log: the checksum of the topic's name, the partition index, and
/// the checksum of `partition.metadata`, which has the topic id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place([u64; 3]);

impl Place {
    pub fn of((topic, index): &TopicPartition, disk: &FsDisk) -> Result<Self, DiskError> {
        let topic = crc_fast::crc32_iscsi(topic.as_bytes());
        let id = crc_fast::crc32_iscsi(&disk.read_file(PARTITION_FILE)?.unwrap_or_default());
        Ok(Self([topic.into(), *index as u64, id.into()]))
    }
}

/// Describes how much of a log the replica may have acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(super) place: Place,
    pub(super) end: Offset,
    /// The leader epoch of the last record.
    epoch: u64,
    /// The total size of all segments, which reveals a missing segment before the last one.
    pub(super) bytes: u64,
}

impl Entry {
    pub(super) fn of(place: Place, log: &Log<FsDisk>) -> Self {
        let end = log.leo();
        let bytes = log.bytes();
        Self { place, end, epoch: epoch_below(log, end), bytes }
    }

    /// The entry for a log after a clean shutdown.
    pub fn whole(name: &TopicPartition, log: &Log<FsDisk>) -> Option<Self> {
        Some(Self::of(Place::of(name, log.disk()).ok()?, log))
    }

    /// Whether `log` contains all the records that this entry describes.
    pub fn is_in(&self, log: &Log<FsDisk>) -> bool {
        // Two logs with the same leader epoch at an offset have the same records up to there, so it
        // is enough to compare the last acknowledged record's epoch. If the log start has passed
        // that record, there is nothing left to compare.
        let has_same_epoch = self.end <= log.start() || epoch_below(log, self.end) == self.epoch;
        self.end <= log.leo() && self.bytes <= log.bytes() && has_same_epoch
    }

    pub(super) fn words(&self) -> Words {
        let Self { place: Place([topic, index, id]), end, epoch, bytes } = *self;
        // Release 0.4 keeps the mount in the two unused numbers.
        padded(&[topic, index, id, 0, 0, end.0, epoch, bytes])
    }

    pub(super) fn from_words(words: Words) -> Self {
        let [topic, index, id, _, _, end, epoch, bytes, ..] = words;
        Self { place: Place([topic, index, id]), end: Offset(end), epoch, bytes }
    }
}

/// The leader epoch of the last record below `end`, or 0 if there is none.
fn epoch_below(log: &Log<FsDisk>, end: Offset) -> u64 {
    let last = log.epochs().iter().rfind(|entry| entry.start < end);
    last.map_or(0, |entry| entry.epoch.0 as u64)
}
