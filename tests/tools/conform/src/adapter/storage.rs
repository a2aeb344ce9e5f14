//! The disks that a cluster runs on: memory, or real files. Each holds one data folder.

use klog::storage::disk::{Disk as _, FsDisk, MemDisk, Survival};
use klog_trace::action::Node as Id;
use tempfile::TempDir;

use super::AdapterError;

/// A disk that a cluster can run on.
pub trait Storage: Clone {
    /// Name on the command line.
    const NAME: &'static str;

    /// The storage root that holds the disks of one cluster. Dropping it deletes them.
    type Home;

    /// Creates an empty storage root.
    fn home() -> Result<Self::Home, AdapterError>;

    /// An empty disk for this broker.
    fn fresh(home: &Self::Home, broker: Id) -> Result<Self, AdapterError>;

    /// The broker's data folder.
    fn folder(&self) -> &FsDisk;

    /// This disk, if it is in memory.
    fn memory(&self) -> Option<&MemDisk>;

    /// Drops what was not flushed, as far as the disk can.
    fn lose_power(&mut self);

    /// A copy of the disk in memory.
    fn in_memory(&self) -> Result<MemDisk, AdapterError> {
        if let Some(disk) = self.memory() {
            return Ok(disk.plain_copy());
        }
        let copy = MemDisk::new();
        overwrite(&copy, self.folder())?;
        Ok(copy)
    }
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

    fn folder(&self) -> &FsDisk {
        self
    }

    fn memory(&self) -> Option<&MemDisk> {
        Some(self)
    }

    fn lose_power(&mut self) {
        self.power_loss(|_| Survival::FLUSHED);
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

    fn folder(&self) -> &FsDisk {
        self
    }

    fn memory(&self) -> Option<&MemDisk> {
        None
    }

    /// A real file system cannot be made to drop unflushed data.
    fn lose_power(&mut self) {}
}

/// Durably replaces all that is in `target` with a copy of `source`.
pub(super) fn overwrite(target: &FsDisk, source: &FsDisk) -> Result<(), AdapterError> {
    let mut target = target.clone();
    for name in target.list()? {
        target.remove(&name)?;
    }
    for name in target.directories()? {
        target.remove_directory(&name, "overwritten")?;
    }

    // Reading the lock file would release its lock.
    for name in source.list()?.iter().filter(|name| *name != ".lock") {
        target.replace(name, &source.read_file(name)?.unwrap_or_default())?;
    }
    for name in source.directories()? {
        overwrite(&target.create_directory(&name)?, &source.subdirectory(&name))?;
    }
    Ok(())
}
