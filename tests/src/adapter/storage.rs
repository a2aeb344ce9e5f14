//! The disks that a cluster runs on: memory, real files, and memory that records crash points.

use std::borrow::Cow;
use std::fs;
use std::path::PathBuf;

use klog::node::take_clean_shutdown;
use klog::replica::Config;
use klog::storage::disk::{
    DataFate, Disk, DiskError, EntryFate, FsDisk, MemDisk, Survival, UnflushedFile, copy_in_memory,
};
use klog::types::BrokerEpoch;
use klog_trace::BrokerView;
use klog_trace::action::Node as Id;
use tempfile::TempDir;

use super::broker::Process;
use super::{AdapterError, Cluster, config, observe};

/// A disk that a cluster can run on, that can lose power, and that can be copied for inspection.
pub trait Storage: Disk + Clone {
    /// Name on the command line.
    const NAME: &'static str;

    /// The storage root that holds the disks of one cluster. Dropping it deletes them.
    type Home;

    /// Creates an empty storage root.
    fn home() -> Result<Self::Home, AdapterError>;

    /// An empty disk for this broker.
    fn fresh(home: &Self::Home, broker: Id) -> Result<Self, AdapterError>;

    /// The disk as a new process finds it.
    fn reopened(self) -> Result<Self, AdapterError>;

    /// Calls `inspect` with a throwaway copy of the disk.
    fn with_copy<T>(
        &self,
        inspect: impl FnOnce(Self) -> Result<T, AdapterError>,
    ) -> Result<T, AdapterError>;

    /// Simulates a power loss. Each file in `kept` keeps that many bytes; all others keep what was
    /// flushed.
    ///
    /// A file in `kept` is truncated even if more of it was flushed. The real log sometimes flushes
    /// more than the model does, and the trace decides what is lost.
    fn lose_power(&mut self, kept: &[(String, u64)]) -> Result<(), AdapterError>;

    /// A copy of the disk in memory.
    fn in_memory(&self) -> Result<MemDisk, AdapterError>;
}

impl Storage for MemDisk {
    const NAME: &'static str = "memory";

    type Home = ();

    fn home() -> Result<(), AdapterError> {
        Ok(())
    }

    fn fresh((): &(), _broker: Id) -> Result<Self, AdapterError> {
        Ok(Self::new())
    }

    fn reopened(self) -> Result<Self, AdapterError> {
        Ok(self)
    }

    fn with_copy<T>(
        &self,
        inspect: impl FnOnce(Self) -> Result<T, AdapterError>,
    ) -> Result<T, AdapterError> {
        inspect(self.clone())
    }

    fn lose_power(&mut self, kept: &[(String, u64)]) -> Result<(), AdapterError> {
        self.power_loss(|file| {
            // A survival counts the bytes after those that were flushed.
            match kept.iter().find(|(name, _)| name == file.name) {
                Some((_, bytes)) => Survival::bytes(bytes.saturating_sub(file.durable)),
                None => Survival::FLUSHED,
            }
        });
        // The power loss has spared what was flushed, which may be more than the trace keeps.
        truncate_all(self, kept)
    }

    fn in_memory(&self) -> Result<MemDisk, AdapterError> {
        Ok(self.clone())
    }
}

impl Storage for FsDisk {
    const NAME: &'static str = "files";

    type Home = TempDir;

    fn home() -> Result<TempDir, AdapterError> {
        tempfile::tempdir()
            .map_err(|e| AdapterError::Internal(format!("no temporary directory: {e}")))
    }

    fn fresh(home: &TempDir, broker: Id) -> Result<Self, AdapterError> {
        Ok(Self::open(home.path().join(format!("broker-{broker}")))?)
    }

    fn reopened(self) -> Result<Self, AdapterError> {
        let root = self.root().to_owned();
        drop(self);
        Ok(Self::open(root)?)
    }

    fn with_copy<T>(
        &self,
        inspect: impl FnOnce(Self) -> Result<T, AdapterError>,
    ) -> Result<T, AdapterError> {
        let copy = Self::home()?;
        for name in self.list()? {
            let copied = fs::copy(self.path(&name), copy.path().join(&name));
            copied.map_err(|e| AdapterError::Internal(format!("cannot copy {name}: {e}")))?;
        }
        inspect(Self::open(copy.path())?)
    }

    /// A real file system cannot be made to drop unflushed data, so this only truncates.
    fn lose_power(&mut self, kept: &[(String, u64)]) -> Result<(), AdapterError> {
        truncate_all(self, kept)
    }

    fn in_memory(&self) -> Result<MemDisk, AdapterError> {
        Ok(copy_in_memory(self.root(), &self.list()?)?)
    }
}

fn truncate_all<D: Disk>(disk: &mut D, kept: &[(String, u64)]) -> Result<(), AdapterError> {
    for (name, bytes) in kept {
        if disk.len(name)?.is_some_and(|length| length > *bytes) {
            disk.truncate(name, *bytes)?;
            disk.sync_file(name)?;
        }
    }
    Ok(())
}

/// An in-memory disk that records every state in which a crash could leave it: before, between and
/// within the calls that modify it.
#[derive(Clone, Debug, Default)]
pub struct SnapshotDisk {
    disk: MemDisk,
    snapshots: Vec<MemDisk>,
}

impl SnapshotDisk {
    /// Starts recording from this state.
    pub fn over(disk: MemDisk) -> Self {
        Self { disk, snapshots: Vec::new() }
    }

    /// Returns every disk state since the last call, including the current one. Consecutive states
    /// differ.
    pub fn take_snapshots(&mut self) -> Vec<MemDisk> {
        self.record(self.disk.clone());
        std::mem::take(&mut self.snapshots)
    }

    fn record(&mut self, snapshot: MemDisk) {
        if self.snapshots.last() != Some(&snapshot) {
            self.snapshots.push(snapshot);
        }
    }

    /// Records the current state, then modifies the disk.
    fn change<T>(&mut self, operation: impl FnOnce(&mut MemDisk) -> T) -> T {
        self.record(self.disk.clone());
        operation(&mut self.disk)
    }
}

impl Disk for SnapshotDisk {
    fn create(&mut self, name: &str) -> Result<(), DiskError> {
        self.change(|disk| disk.create(name))
    }

    fn open(&mut self, name: &str) -> Result<u64, DiskError> {
        self.disk.open(name)
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.record(self.disk.clone());
        for upto in torn_lengths(bytes.len()) {
            let mut torn = self.disk.clone();
            torn.append(name, &bytes[..upto])?;
            self.record(torn);
        }
        self.disk.append(name, bytes)
    }

    fn read_at(&self, name: &str, pos: u64, len: u64) -> Result<Cow<'_, [u8]>, DiskError> {
        self.disk.read_at(name, pos, len)
    }

    fn len(&self, name: &str) -> Result<Option<u64>, DiskError> {
        self.disk.len(name)
    }

    fn truncate(&mut self, name: &str, len: u64) -> Result<(), DiskError> {
        self.change(|disk| disk.truncate(name, len))
    }

    fn sync_file(&mut self, name: &str) -> Result<(), DiskError> {
        self.change(|disk| disk.sync_file(name))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        self.change(|disk| disk.rename(from, to))
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        self.change(|disk| disk.remove(name))
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        self.change(Disk::sync_dir)
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.disk.list()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.disk.path(name)
    }
}

/// Returns the lengths at which to tear an append. They cover the first byte, several field
/// boundaries in the batch header, half of the data, and all but the last byte.
fn torn_lengths(bytes: usize) -> impl Iterator<Item = usize> {
    // The base offset ends at byte 8, the length at 12, the leader epoch at 16, the checksum at 21,
    // and the header at 61.
    let mut lengths = vec![1, 8, 12, 16, 21, 61, bytes / 2, bytes.saturating_sub(1)];
    lengths.retain(|length| (1..bytes).contains(length));
    lengths.sort_unstable();
    lengths.dedup();
    lengths.into_iter()
}

impl Storage for SnapshotDisk {
    const NAME: &'static str = "memory with every moment";

    type Home = ();

    fn home() -> Result<(), AdapterError> {
        Ok(())
    }

    fn fresh((): &(), _broker: Id) -> Result<Self, AdapterError> {
        Ok(Self::default())
    }

    fn reopened(self) -> Result<Self, AdapterError> {
        Ok(self)
    }

    fn with_copy<T>(
        &self,
        inspect: impl FnOnce(Self) -> Result<T, AdapterError>,
    ) -> Result<T, AdapterError> {
        inspect(Self::over(self.disk.clone()))
    }

    fn lose_power(&mut self, kept: &[(String, u64)]) -> Result<(), AdapterError> {
        self.change(|disk| disk.lose_power(kept))
    }

    fn in_memory(&self) -> Result<MemDisk, AdapterError> {
        Ok(self.disk.clone())
    }
}

impl Cluster<SnapshotDisk> {
    /// Returns every state of this broker's disk since the last call.
    pub fn take_snapshots(&mut self, id: Id) -> Vec<MemDisk> {
        match &mut self.broker(id).process {
            Some(Process::Up(node)) => node.disk_mut().take_snapshots(),
            Some(Process::Down(disk, _)) => disk.take_snapshots(),
            None => Vec::new(),
        }
    }

    /// The broker's flushed offset; `None` if it is down.
    pub fn flushed(&self, id: Id) -> Option<u64> {
        match &self.brokers[usize::from(id) - 1].process {
            Some(Process::Up(node)) => Some(node.log().flushed().0),
            _ => None,
        }
    }
}

/// How a broker dies, which decides how much unflushed data survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// The process crashes: everything written survives.
    Process,
    /// The machine loses power. The fields say what survives of each file's unflushed bytes and of
    /// unflushed directory entries.
    Power(SurvivingBytes, EntryFate),
}

/// How much of a file's unflushed data survives a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SurvivingBytes {
    /// The file as last flushed; later truncations are undone too.
    Flushed,
    /// Truncations survive, appended bytes do not.
    Nothing,
    /// The first half of the unflushed bytes survives.
    Half,
    /// Every byte except the last survives.
    NotTheLast,
    /// The first half of the unflushed bytes survives, and the rest become zeros.
    HalfAndZeros,
}

impl CrashKind {
    /// A process crash and every kind of power loss.
    pub const ALL: [Self; 11] = {
        use EntryFate::{AsFlushed, Changed};
        use SurvivingBytes::{Flushed, Half, HalfAndZeros, NotTheLast, Nothing};
        [
            Self::Process,
            Self::Power(Flushed, AsFlushed),
            Self::Power(Flushed, Changed),
            Self::Power(Nothing, AsFlushed),
            Self::Power(Nothing, Changed),
            Self::Power(Half, AsFlushed),
            Self::Power(Half, Changed),
            Self::Power(NotTheLast, AsFlushed),
            Self::Power(NotTheLast, Changed),
            Self::Power(HalfAndZeros, AsFlushed),
            Self::Power(HalfAndZeros, Changed),
        ]
    };

    /// The disk as the next process finds it.
    pub fn apply(self, disk: &MemDisk) -> MemDisk {
        let mut after_crash = disk.clone();
        let Self::Power(kept, entry) = self else { return after_crash };
        let data = |file: &UnflushedFile<'_>| match kept {
            SurvivingBytes::Flushed => DataFate::AsFlushed,
            SurvivingBytes::Nothing => DataFate::Written(0),
            SurvivingBytes::Half => DataFate::Written(file.written / 2),
            SurvivingBytes::NotTheLast => DataFate::Written(file.written.saturating_sub(1)),
            SurvivingBytes::HalfAndZeros => DataFate::ZeroFilled(file.written / 2),
        };
        // Every file is treated in the same way. `file.written` counts only its unflushed bytes.
        after_crash.power_loss(|file| Survival { data: data(file), entry });
        after_crash
    }
}

/// What a new process finds on a disk.
#[derive(Debug)]
pub struct Recovery {
    /// The recovered log, epoch cache and checkpoints.
    pub view: BrokerView,
    /// Whether the disk had a clean-shutdown marker.
    pub clean: bool,
    /// Snapshots of the disk during recovery, each a possible second crash point.
    pub moments: Vec<MemDisk>,
}

/// Runs log recovery on this disk (rules D3 to D5).
pub fn recover(disk: MemDisk, id: Id) -> Result<Recovery, AdapterError> {
    let mut disk = SnapshotDisk::over(disk);
    let clean = take_clean_shutdown(&mut disk)?.is_some();
    let (node, view) = observe::recover(disk, config(id, Config::new(BrokerEpoch(1))))?;
    Ok(Recovery { view, clean, moments: node.into_disk().take_snapshots() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_disk_state_is_recorded_once() {
        let mut disk = SnapshotDisk::default();
        disk.create("log").expect("a new name");
        disk.append("log", &[7; 10]).expect("it exists");
        disk.sync_file("log").expect("it exists");
        disk.sync_file("log").expect("and a second flush changes nothing");
        let lengths = |disk: &mut SnapshotDisk| {
            let snapshots = disk.take_snapshots();
            let length = |disk: &MemDisk| disk.len("log").expect("memory does not fail");
            snapshots.iter().map(length).collect::<Vec<_>>()
        };
        // The full length of 10 appears twice: once after the write, and once after the flush.
        let written = [0, 1, 5, 8, 9, 10, 10].map(Some);
        assert_eq!(lengths(&mut disk), [&[None], &written[..]].concat());
        assert_eq!(lengths(&mut disk), [Some(10)], "nothing changed since the last call");
    }
}
