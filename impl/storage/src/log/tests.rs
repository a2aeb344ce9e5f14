//! Helpers for the tests of the log.
//!
//! - `suite`: operations and file layout, in memory and in a real directory
//! - `histories`: every short history against an oracle, with crashes and power losses
//! - `recovery`: truncation and a flipped bit at every byte
//! - `faults`: a disk that fails at every call in turn
//! - `cleaner`: compaction, with a crash at each of its steps
//! - `files`: the checkpoint files
//! - `kafka`: logs as Kafka leaves them
//! - `roll`: the flushes that a broker leaves to the background
//! - `salvage`: the good batches of a damaged log

mod cleaner;
mod faults;
mod files;
mod histories;
mod kafka;
mod recovery;
mod roll;
mod salvage;
mod suite;

use klog_core::types::{Epoch, Offset};

use super::batch::{NewRecord, build};
use super::{BatchShape, EpochStart, Log, LogConfig, LogError, Recovery, is_segment};
use crate::disk::tests::contents;
use crate::disk::{Disk, FsDisk, MemDisk, Survival};

/// A disk that a test can be run on.
trait TestDisk: Disk + Sized + std::fmt::Debug {
    /// Keeps the temporary directory alive.
    type Guard;

    fn fresh() -> (Self, Self::Guard);

    fn flip(&mut self, name: &str, byte: u64, mask: u8);
}

impl TestDisk for MemDisk {
    type Guard = ();

    fn fresh() -> (Self, ()) {
        (Self::new(), ())
    }

    fn flip(&mut self, name: &str, byte: u64, mask: u8) {
        Self::flip(self, name, byte, mask);
    }
}

impl TestDisk for FsDisk {
    type Guard = tempfile::TempDir;

    fn fresh() -> (Self, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        (Self::open(dir.path()).unwrap(), dir)
    }

    fn flip(&mut self, name: &str, byte: u64, mask: u8) {
        let mut bytes = std::fs::read(self.path(name)).unwrap();
        bytes[byte as usize] ^= mask;
        std::fs::write(self.path(name), bytes).unwrap();
    }
}

impl Log<MemDisk> {
    /// Simulates a power loss that keeps the flushed data and the unflushed batches that end at or
    /// below `keep`. Returns the disk to reopen.
    fn power_loss(self, keep: Offset) -> Result<MemDisk, LogError> {
        let kept = self.bytes_below(keep)?;
        let mut disk = self.disk;
        disk.power_loss(|file| match kept.iter().find(|(name, _)| name == file.name) {
            Some((_, bytes)) => Survival::bytes(bytes.saturating_sub(file.durable)),
            None => Survival::bytes(0),
        });
        Ok(disk)
    }

    /// End of the batches that are actually durable on the disk. Never below `flushed`, which is
    /// what the log knows to be durable.
    fn durable(&self) -> Result<Offset, LogError> {
        let mut disk = self.disk.clone();
        disk.power_loss(|_| Survival::FLUSHED);
        let mut end = self.start();
        for batch in self.layout()? {
            if disk.len(&batch.file)? < Some(batch.position + batch.header.bytes) {
                break;
            }
            end = end.max(batch.header.next_offset());
        }
        Ok(end)
    }
}

/// Segments that hold two small batches, and an index entry for each batch but the first.
const SMALL: LogConfig =
    LogConfig { segment_bytes: 150, index_interval_bytes: 1, recovery_point: Offset(0) };

const FIRST_LOG: &str = "00000000000000000000.log";
const FIRST_INDEX: &str = "00000000000000000000.index";

/// A producer's batch with these values.
fn produced(values: &[u8]) -> Vec<u8> {
    let values: Vec<[u8; 1]> = values.iter().map(|value| [*value]).collect();
    let record = |value| NewRecord { value: Some(value), ..NewRecord::default() };
    let records: Vec<_> = values.iter().map(|v| record(v.as_slice())).collect();
    build(&records).unwrap()
}

/// A batch as a leader sends it.
fn replicated(base: u64, epoch: i32, values: &[u8]) -> Vec<u8> {
    let mut bytes = produced(values);
    super::batch::stamp(&mut bytes, Offset(base), Epoch(epoch));
    bytes
}

fn open<D: Disk>(disk: D, config: LogConfig) -> (Log<D>, Recovery) {
    Log::open(disk, config).unwrap()
}

/// Appends one batch as the leader of `epoch`. A segment that it fills up is flushed at once.
fn put<D: Disk>(log: &mut Log<D>, epoch: i32, values: &[u8]) -> Offset {
    let segments = log.segments.len();
    let leo = log.append_leader(&produced(values), log.leo(), Epoch(epoch)).unwrap();
    if log.segments.len() > segments {
        log.close_now().unwrap();
    }
    leo
}

/// Advances the log start, and makes it durable.
fn delete_below<D: Disk>(log: &mut Log<D>, start: u64) -> Result<(), LogError> {
    log.advance_start(Offset(start))?;
    log.store_start()
}

/// Epoch and value of each record from `from` on.
fn values<D: Disk>(log: &Log<D>, from: u64) -> Vec<(i32, u8)> {
    let mut all = Vec::new();
    let mut next = None;
    log.for_each_record(Offset(from), log.leo(), |epoch, record| {
        assert_eq!(record.offset, next.unwrap_or(record.offset), "no gap");
        next = Some(Offset(record.offset.0 + 1));
        all.push((epoch.0, record.value.expect("a value")[0]));
    })
    .unwrap();
    all
}

fn epochs(pairs: &[(i32, u64)]) -> Vec<EpochStart> {
    let entry = |&(epoch, start)| EpochStart { epoch: Epoch(epoch), start: Offset(start) };
    pairs.iter().map(entry).collect()
}

fn shape(base: u64, next: u64, epoch: i32) -> BatchShape {
    BatchShape { base: Offset(base), next: Offset(next), epoch: Epoch(epoch) }
}

/// Batches of one, two and three records over several segments, in epochs 0 and 2.
fn filled<D: TestDisk>() -> (Log<D>, D::Guard) {
    let (disk, guard) = D::fresh();
    let (mut log, _) = open(disk, SMALL);
    assert_eq!(put(&mut log, 0, &[1]), Offset(1));
    assert_eq!(put(&mut log, 0, &[2, 3]), Offset(3));
    assert_eq!(put(&mut log, 2, &[4, 5, 6]), Offset(6));
    assert_eq!(put(&mut log, 2, &[7]), Offset(7));
    assert_eq!(put(&mut log, 2, &[8]), Offset(8));
    (log, guard)
}

/// Where the batches of [`filled`] begin and end.
const BOUNDS: [u64; 6] = [0, 1, 3, 6, 7, 8];
