//! A disk that keeps every state that a crash could find it in.

use std::borrow::Cow;
use std::path::PathBuf;

use klog::disk::{Disk, DiskError, MemDisk};
use klog_trace::action::Node as Id;

use super::fault::Fault;
use super::storage::Storage;

/// Where an append can be torn: in the first field of a batch, behind its base offset, its length,
/// its leader epoch and its checksum, behind its header, in the middle, and before the last byte.
fn tears(bytes: usize) -> impl Iterator<Item = usize> {
    let mut at = vec![1, 8, 12, 16, 21, 61, bytes / 2, bytes.saturating_sub(1)];
    at.retain(|&at| (1..bytes).contains(&at));
    at.sort_unstable();
    at.dedup();
    at.into_iter()
}

/// A disk in memory, and how it stood before, between and within the calls that changed it since
/// it was asked last.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    disk: MemDisk,
    moments: Vec<MemDisk>,
}

impl Journal {
    /// A disk that stands like this one.
    pub fn over(disk: MemDisk) -> Self {
        Self { disk, moments: Vec::new() }
    }

    /// Every state since this was asked last, the present one included; each differs from the one
    /// before.
    pub fn take_moments(&mut self) -> Vec<MemDisk> {
        self.keep(self.disk.clone());
        std::mem::take(&mut self.moments)
    }

    fn keep(&mut self, moment: MemDisk) {
        if self.moments.last() != Some(&moment) {
            self.moments.push(moment);
        }
    }

    /// Changes the disk, and keeps how it stood before.
    fn change<T>(&mut self, by: impl FnOnce(&mut MemDisk) -> T) -> T {
        self.keep(self.disk.clone());
        by(&mut self.disk)
    }
}

impl Disk for Journal {
    fn create(&mut self, name: &str) -> Result<(), DiskError> {
        self.change(|disk| disk.create(name))
    }

    fn open(&mut self, name: &str) -> Result<u64, DiskError> {
        self.disk.open(name)
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.keep(self.disk.clone());
        for upto in tears(bytes.len()) {
            let mut torn = self.disk.clone();
            torn.append(name, &bytes[..upto])?;
            self.keep(torn);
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

impl Storage for Journal {
    const NAME: &'static str = "memory with every moment";

    type Home = ();

    fn home() -> Result<(), Fault> {
        Ok(())
    }

    fn fresh((): &(), _broker: Id) -> Result<Self, Fault> {
        Ok(Self::default())
    }

    fn reopened(self) -> Result<Self, Fault> {
        Ok(self)
    }

    fn with_copy<T>(&self, look: impl FnOnce(Self) -> Result<T, Fault>) -> Result<T, Fault> {
        look(Self::over(self.disk.clone()))
    }

    fn lose_power(&mut self, kept: &[(String, u64)]) -> Result<(), Fault> {
        self.change(|disk| disk.lose_power(kept))
    }

    fn in_memory(&self) -> Result<MemDisk, Fault> {
        Ok(self.disk.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_moment_is_there_once() {
        let mut disk = Journal::default();
        disk.create("log").expect("a new name");
        disk.append("log", &[7; 10]).expect("it exists");
        disk.sync_file("log").expect("it exists");
        disk.sync_file("log").expect("and a second flush changes nothing");
        let lengths = |disk: &mut Journal| {
            let moments = disk.take_moments();
            let length = |disk: &MemDisk| disk.len("log").expect("memory does not fail");
            moments.iter().map(length).collect::<Vec<_>>()
        };
        // The whole append is there twice: written, and flushed.
        let written = [0, 1, 5, 8, 9, 10, 10].map(Some);
        assert_eq!(lengths(&mut disk), [&[None], &written[..]].concat());
        assert_eq!(lengths(&mut disk), [Some(10)], "it was asked, and nothing happened since");
    }
}
