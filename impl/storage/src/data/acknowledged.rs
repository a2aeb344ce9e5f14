//! How far a running broker has acknowledged each log. The next startup uses this to decide which
//! logs are intact (rule Y1).
//!
//! There are two files. The *entries file* is in a directory in memory, so it survives a crash of
//! the process, and is not affected if the disk is restored to an older state. It consists of
//! blocks of a fixed size: a header that names the broker's run, and one *entry* for each log, with
//! the log's end offset, last epoch and size. An entry is updated before the acknowledgement is
//! sent. The file `.klog_acknowledged` on the disk only has the same header, which ties the folder
//! to the entries.
//!
//! This module writes the files, `acknowledged/former.rs` evaluates them at startup, and
//! `acknowledged/format.rs` defines the format.

mod format;
mod former;

pub(super) use format::Entry;
pub(super) use former::Former;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use klog_core::types::BrokerEpoch;
use klog_host::{File, Open};

use super::layout::{ACKNOWLEDGED_FILE, TopicPartition};
use crate::disk::{Disk as _, DiskError, DiskOp, FsDisk};
use crate::log::{Log, LogError};
use format::{BLOCK, Header, Place, Words};

/// The open files. All of the broker's threads that host partitions write to them.
#[derive(Debug)]
pub struct Acknowledged {
    root: FsDisk,
    /// The file on the disk, which exists once it has a header.
    file: OnceLock<Arc<dyn File>>,
    /// The entries file, if it could be created. Without it, no log is intact after a crash.
    entries: Option<Arc<dyn File>>,
    blocks: Mutex<Blocks>,
}

/// Allocates the blocks for entries. They are numbered from 1, because block 0 is the header.
#[derive(Debug, Default)]
struct Blocks {
    /// The highest block that has been given out.
    last: u64,
    /// The blocks of removed logs, by the `Place` that identifies the log: its topic, partition and
    /// topic id. A log that returns gets its old block, so that it has only one entry.
    free: BTreeMap<Place, u64>,
    /// The entries written at startup for logs that do not have a `Slot` yet.
    inherited: BTreeMap<TopicPartition, (u64, Entry)>,
}

/// A handle to the block that holds one log's entry.
#[derive(Debug)]
pub struct Slot {
    file: Arc<Acknowledged>,
    block: u64,
    place: Place,
    /// What the block holds, which saves writing the same entry again.
    written: Option<Entry>,
    /// Whether this process has flushed the changes that an earlier process may have left
    /// unflushed.
    is_settled: bool,
}

/// The path of this folder's entries file. Its name has the folder's device and inode.
pub(super) fn entries_path(root: &FsDisk) -> Option<PathBuf> {
    let folder = root.system().stamp(root.root()).ok()?;
    let [device, _] = folder.mount?;
    Some(root.system().memory()?.join(format!("acknowledged-{device}-{}", folder.inode)))
}

fn create_file(root: &FsDisk, path: &Path) -> io::Result<Arc<dyn File>> {
    root.system().open(path, Open::Create)?;
    root.system().open(path, Open::InPlace)
}

impl Acknowledged {
    /// Creates the entries. `intact` has one for each log that still has every record that the
    /// former incarnation acknowledged.
    pub(super) fn create(
        root: &FsDisk,
        intact: BTreeMap<TopicPartition, Entry>,
    ) -> Result<Arc<Self>, DiskError> {
        let entries = entries_path(root).and_then(|path| create_file(root, &path).ok());
        let acknowledged =
            Self { root: root.clone(), file: OnceLock::new(), entries, blocks: Mutex::default() };

        for (block, (name, entry)) in (1..).zip(intact) {
            acknowledged.write(block, entry.words())?;
            let mut blocks = acknowledged.blocks();
            blocks.last = block;
            blocks.inherited.insert(name, (block, entry));
        }
        Ok(Arc::new(acknowledged))
    }

    /// Writes the header, which attributes all entries to the incarnation `epoch`.
    pub fn begin(&self, epoch: BrokerEpoch) -> Result<(), DiskError> {
        let boot = self.root.system().boot().map(|boot| boot.id);

        // The header goes into block 0 of the entries in memory, and then into the file on the
        // disk. The next startup believes the entries only if the two are equal. A disk that was
        // restored from an earlier run has an older broker epoch, and so does not match.
        let header = Header { epoch, boot }.words();
        self.write(0, header)?;

        let failed = |op| move |error| DiskError::new(op, self.path(), error);
        if self.file.get().is_none() {
            let file = create_file(&self.root, &self.path()).map_err(failed(DiskOp::Create))?;
            self.file.get_or_init(|| file);
            self.root.clone().sync_dir()?;
        }

        let file = self.file.get().expect("it was created");
        file.write_at(&format::encode(header), 0).map_err(failed(DiskOp::Append))?;
        file.sync().map_err(failed(DiskOp::SyncFile))
    }

    /// Says why the entries will not survive a crash, if they will not. Call it after `begin`.
    pub fn trouble(&self) -> Option<&'static str> {
        let Some(path) = entries_path(&self.root) else {
            return Some(
                "has no directory klog-UID that is in memory and writable only by this user",
            );
        };
        let Some(entries) = &self.entries else { return Some("cannot be written") };
        if !self.root.system().exists(&path) {
            return Some("has been cleaned");
        }

        let mut header = [0; BLOCK];
        let has_header =
            entries.read_at(&mut header, 0).is_ok() && format::decode(&header).is_some();
        (!has_header).then_some("is full, or its files have been emptied")
    }

    /// Gives a log the block for its entry.
    pub fn slot(
        self: &Arc<Self>,
        name: &TopicPartition,
        log: &Log<FsDisk>,
    ) -> Result<Slot, DiskError> {
        let place = Place::of(name, log.disk())?;
        let mut blocks = self.blocks();

        // A log must never have two entries, or the next startup rejects the whole file. So it gets
        // the block that it had before, if there is one. Failing that, it reuses the block of a
        // removed log, and only then does the file grow.
        let (block, written) = if let Some((block, entry)) = blocks.inherited.remove(name) {
            // The log was intact at startup, so its entry is written already.
            (block, Some(entry))
        } else if let Some(former_block) = blocks.free.remove(&place) {
            (former_block, None)
        } else if let Some((_, block_of_removed_log)) = blocks.free.pop_last() {
            (block_of_removed_log, None)
        } else {
            (blocks.last + 1, None)
        };

        blocks.last = blocks.last.max(block);
        Ok(Slot { file: self.clone(), block, place, written, is_settled: false })
    }

    /// Invalidates the file, so that the next startup assumes that every log may have lost records.
    /// After a failed write or flush, the page cache may hold data that will never reach the disk.
    /// It empties the entries, zeroes the header on the disk, and removes that file. Any one of
    /// these is enough, so errors are ignored.
    pub fn revoke(&self) {
        if let Some(entries) = &self.entries {
            entries.truncate(0).ok();
        }
        if let Some(file) = self.file.get() {
            file.write_at(&[0; BLOCK], 0).and_then(|()| file.sync()).ok();
        }
        let system = self.root.system();
        system.remove(&self.path()).and_then(|()| system.sync_directory(self.root.root())).ok();
    }

    /// Writes a block in memory. If there is no room, it drops the header, and so all entries.
    fn write(&self, block: u64, words: Words) -> Result<(), DiskError> {
        let Some(entries) = &self.entries else { return Ok(()) };
        entries
            .write_at(&format::encode(words), block * BLOCK as u64)
            .or_else(|_| entries.truncate(0))
            .map_err(|error| DiskError::new(DiskOp::Append, self.path(), error))
    }

    fn path(&self) -> PathBuf {
        self.root.path(ACKNOWLEDGED_FILE)
    }

    fn blocks(&self) -> MutexGuard<'_, Blocks> {
        self.blocks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    /// Records the log's current state. `always_flushes` says whether the topic's settings require
    /// a flush after every write.
    pub fn note(&mut self, log: &mut Log<FsDisk>, always_flushes: bool) -> Result<(), LogError> {
        if always_flushes && !self.is_settled {
            self.is_settled = true;
            log.flush_inherited()?;
        }

        let entry = Entry::of(self.place, log);
        if self.written != Some(entry) {
            self.written = Some(entry);
            self.file.write(self.block, entry.words())?;
        }
        Ok(())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.file.blocks().free.insert(self.place, self.block);
    }
}
