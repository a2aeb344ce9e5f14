//! The file in which a running broker records how far it has acknowledged each log. The next
//! startup uses it to decide which logs are intact, meaning that they still have every acknowledged
//! record.
//!
//! A log's entry is updated before the acknowledgement is sent. Normally neither the entry nor the
//! records are flushed, but both survive a process crash. An entry can also promise that the log is
//! flushed before every acknowledgement. The file is flushed when that promise is made or
//! withdrawn.
//!
//! This module writes the file, `acknowledged/former.rs` evaluates it at startup, and
//! `acknowledged/format.rs` defines the format.

mod format;
mod former;

pub(super) use format::Entry;
pub(super) use former::{CHANGED, Former};

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use klog_host::{File, Open};

use super::layout::{ACKNOWLEDGED_FILE, TopicPartition};
use crate::storage::disk::{Disk as _, DiskError, DiskOp, FsDisk};
use crate::storage::log::{Log, LogError};
use crate::types::BrokerEpoch;
use format::{BLOCK, Header, Place, Words};

/// A write that takes longer than this is repeated, so that the time stored in a block stays close
/// to the file's change time.
const WRITE_TIME: Duration = Duration::from_millis(5);

/// The open file, which all shards write to.
#[derive(Debug)]
pub struct Acknowledged {
    root: FsDisk,
    file: Arc<dyn File>,
    blocks: Mutex<Blocks>,
}

/// Allocates the blocks for entries. They are numbered from 1, because block 0 is the header.
#[derive(Debug, Default)]
struct Blocks {
    last: u64,
    free: Vec<u64>,
    /// The entries written at startup for logs that do not have a `Slot` yet.
    inherited: BTreeMap<TopicPartition, (u64, Entry)>,
}

/// A handle to the block that holds one log's entry.
#[derive(Debug)]
pub struct Slot {
    of: Arc<Acknowledged>,
    block: u64,
    place: Place,
    written: Option<Entry>,
    /// Whether this process has flushed the changes that an earlier process may have left
    /// unflushed.
    is_settled: bool,
}

impl Acknowledged {
    /// Creates the file. `intact` has an entry for each log that still has every record that the
    /// `former` incarnation acknowledged. These entries are written at once, so that the next
    /// startup can use them if the broker stops before it has registered.
    pub(super) fn create(
        root: &FsDisk,
        former: Option<BrokerEpoch>,
        intact: BTreeMap<TopicPartition, Entry>,
    ) -> Result<Arc<Self>, DiskError> {
        let (system, path) = (root.system(), root.path(ACKNOWLEDGED_FILE));
        let file = system.open(&path, Open::Create).and_then(|_| system.open(&path, Open::InPlace));
        let file = file.map_err(|error| DiskError::new(DiskOp::Create, path, error))?;
        let this = Self { root: root.clone(), file, blocks: Mutex::default() };
        root.clone().sync_dir()?;
        for (block, (name, entry)) in (1..).zip(intact) {
            this.write(block, entry.words())?;
            let mut blocks = this.blocks();
            blocks.last = block;
            blocks.inherited.insert(name, (block, entry));
        }
        former.map_or(Ok(()), |epoch| this.begin(epoch)).inspect_err(|_| this.revoke())?;
        Ok(Arc::new(this))
    }

    /// Writes the header, which attributes all entries to the incarnation `epoch`.
    pub fn begin(&self, epoch: BrokerEpoch) -> Result<(), DiskError> {
        let boot = self.root.system().boot().map(|it| it.id);
        self.write(0, Header { epoch, boot }.words())?;
        self.flush()
    }

    pub fn slot(
        self: &Arc<Self>,
        name: &TopicPartition,
        log: &Log<FsDisk>,
    ) -> Result<Slot, DiskError> {
        let (place, mut blocks) = (Place::of(name, log.disk())?, self.blocks());
        let (block, written) = blocks.inherited.remove(name).unzip();
        let block = block.or_else(|| blocks.free.pop()).unwrap_or(blocks.last + 1);
        blocks.last = blocks.last.max(block);
        Ok(Slot { of: self.clone(), block, place, written, is_settled: false })
    }

    pub fn flush(&self) -> Result<(), DiskError> {
        self.file.sync().map_err(|error| DiskError::new(DiskOp::SyncFile, self.path(), error))
    }

    /// Invalidates the file, so that the next startup assumes that every log may have lost records.
    /// After a failed write or flush, the page cache may hold data that will never reach the disk.
    /// The header is zeroed and the file is removed: a failing disk may reject either step, and one
    /// is enough.
    pub fn revoke(&self) {
        self.file.write_at(&[0; BLOCK], 0).and_then(|()| self.file.sync()).ok();
        let system = self.root.system();
        system.remove(&self.path()).and_then(|()| system.sync_directory(self.root.root())).ok();
    }

    /// Writes a block with the current time. A slow write is repeated, up to three attempts in all,
    /// because the stored time must be close to the file's change time. If every attempt is slow
    /// and the broker crashes before its next write, startup mistakes the folder for a restored
    /// backup.
    fn write(&self, block: u64, words: Words) -> Result<(), DiskError> {
        let system = self.root.system();
        for _ in 0..3 {
            let time = system.time();
            let written = self.file.write_at(&format::encode(words, time), block * BLOCK as u64);
            written.map_err(|error| DiskError::new(DiskOp::Append, self.path(), error))?;
            if system.time() <= time + WRITE_TIME {
                break;
            }
        }
        Ok(())
    }

    fn path(&self) -> PathBuf {
        self.root.path(ACKNOWLEDGED_FILE)
    }

    fn blocks(&self) -> MutexGuard<'_, Blocks> {
        self.blocks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slot {
    /// Whether the entry promises that the log is flushed before every acknowledgement. Such a log
    /// is trusted to have all acknowledged records even after a power loss.
    pub fn promises_flushes(&self) -> bool {
        self.written.is_some_and(|it| it.is_flushed)
    }

    /// Records the log's current state. Returns whether the file must be flushed before any record
    /// of this log is acknowledged.
    pub fn note(&mut self, log: &mut Log<FsDisk>, always_flushes: bool) -> Result<bool, LogError> {
        let entry = Entry::of(self.place, log, always_flushes && log.flushed() == log.leo());
        if entry.is_flushed && !std::mem::replace(&mut self.is_settled, true) {
            log.flush_inherited()?;
        }
        if self.written == Some(entry) {
            return Ok(false);
        }
        let was_promised = self.promises_flushes();
        self.of.write(self.block, entry.words())?;
        // An entry that promises flushes is trusted after a power loss. If the log has shrunk, such
        // an entry must be replaced durably, or it would make truncated or expired records look
        // lost.
        let has_shrunk = self.written.replace(entry).is_some_and(|it| !it.is_in(log));
        Ok(entry.is_flushed != was_promised || was_promised && has_shrunk)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.of.blocks().free.push(self.block);
    }
}
