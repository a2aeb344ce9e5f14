//! An in-memory disk that tracks what was flushed, so that it can simulate a power loss.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Disk, DiskError, DiskOp};

/// A deterministic in-memory disk that can be cloned, compared and hashed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MemDisk {
    /// The files that a running process sees, by name.
    files: BTreeMap<Arc<str>, MemFile>,
    /// Files that were removed or replaced, but whose directory entries are still durable.
    unlinked: BTreeMap<Arc<str>, MemFile>,
    /// The path shown in errors.
    root: Option<Arc<Path>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct MemFile {
    data: Vec<u8>,
    /// `data[..synced]` is durable.
    synced: usize,
    /// Durable bytes after `data[..synced]` that were truncated without a flush.
    truncated: Vec<u8>,
    /// Whether the name of this file is durable.
    entry: Entry,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Entry {
    #[default]
    New,
    Durable,
}

/// A file's unflushed changes, which a power loss may keep or drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct UnflushedFile<'a> {
    pub name: &'a str,
    /// Length of the prefix that survives any power loss.
    pub durable: u64,
    /// The number of unflushed bytes after the durable prefix.
    pub written: u64,
    /// Durable bytes that were truncated without a flush.
    pub cut: u64,
    /// What happened to the name since the directory was flushed.
    pub entry: EntryChange,
}

/// What happened to a name since the directory was last flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum EntryChange {
    None,
    /// The file was created or renamed to this name.
    Given,
    /// The file was removed, renamed or replaced.
    Taken,
}

/// What a power loss leaves of one file's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DataFate {
    /// The file as last flushed: later appends and truncations are undone.
    AsFlushed,
    /// All truncations survive, and up to this many of the unflushed bytes.
    Written(u64),
    /// Like `Written`, but the file keeps its full length and the lost bytes read as zeros.
    ZeroFilled(u64),
}

/// Whether the changes to one directory entry survive a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntryFate {
    /// The directory entry reverts to its state at the directory's last flush.
    AsFlushed,
    /// The directory entry keeps its unflushed changes.
    Changed,
}

/// What a power loss leaves of one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Survival {
    pub data: DataFate,
    pub entry: EntryFate,
}

impl Survival {
    /// Only flushed changes survive.
    pub const FLUSHED: Self = Self { data: DataFate::AsFlushed, entry: EntryFate::AsFlushed };
    /// Everything survives, as in a process crash.
    pub const ALL: Self = Self { data: DataFate::Written(u64::MAX), entry: EntryFate::Changed };

    /// All directory changes and truncations survive, as do the first `written` unflushed bytes.
    pub const fn bytes(written: u64) -> Self {
        Self { data: DataFate::Written(written), entry: EntryFate::Changed }
    }
}

impl MemFile {
    fn unflushed<'a>(&self, name: &'a str, entry: EntryChange) -> UnflushedFile<'a> {
        UnflushedFile {
            name,
            durable: self.synced as u64,
            written: (self.data.len() - self.synced) as u64,
            cut: self.truncated.len() as u64,
            entry,
        }
    }

    fn sync(&mut self) {
        self.synced = self.data.len();
        self.truncated.clear();
    }

    /// The file after a power loss.
    fn after_power_loss(mut self, outcome: DataFate) -> Self {
        let full = self.data.len();
        let keep = |written: u64| full.min(self.synced.saturating_add(written as usize));
        match outcome {
            DataFate::AsFlushed => {
                self.data.truncate(self.synced);
                self.data.append(&mut self.truncated);
            }
            DataFate::Written(bytes) => self.data.truncate(keep(bytes)),
            DataFate::ZeroFilled(bytes) => {
                let kept = keep(bytes);
                self.data[kept..].fill(0);
            }
        }

        self.sync();
        self.entry = Entry::Durable;
        self
    }
}

impl MemDisk {
    /// An empty directory.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty directory whose errors show this path.
    pub fn rooted(root: &Path) -> Self {
        Self { root: Some(root.into()), ..Self::default() }
    }

    /// Simulates a power loss. `keep` decides which unflushed changes survive, and is called once
    /// for each file with a current or a durable directory entry. If a file has replaced another of
    /// the same name, the new file is kept only if its directory entry survives.
    pub fn power_loss(&mut self, mut keep: impl FnMut(&UnflushedFile<'_>) -> Survival) {
        let mut survivors = BTreeMap::new();
        // A removed file comes back if the removal of its name is lost.
        for (name, file) in std::mem::take(&mut self.unlinked) {
            let survival = keep(&file.unflushed(&name, EntryChange::Taken));
            if survival.entry == EntryFate::AsFlushed {
                survivors.insert(name, file.after_power_loss(survival.data));
            }
        }

        // A current file stays if its name was durable, or if the new name survives.
        for (name, file) in std::mem::take(&mut self.files) {
            let change = match file.entry {
                Entry::New => EntryChange::Given,
                Entry::Durable => EntryChange::None,
            };
            let survival = keep(&file.unflushed(&name, change));
            if change == EntryChange::None || survival.entry == EntryFate::Changed {
                survivors.insert(name, file.after_power_loss(survival.data));
            }
        }
        self.files = survivors;
    }

    /// Simulates a process crash, which keeps everything written. A no-op that documents intent.
    pub fn process_crash(&mut self) {}

    /// This file's unflushed changes; `None` if there is no such file.
    pub fn unflushed(&self, name: &str) -> Option<UnflushedFile<'_>> {
        let (name, file) = self.files.get_key_value(name)?;
        let change = match file.entry {
            Entry::New => EntryChange::Given,
            Entry::Durable => EntryChange::None,
        };
        Some(file.unflushed(name, change))
    }

    /// Flips the bits of `mask` in one byte, like a failing medium. Panics if there is no such
    /// byte.
    pub fn flip(&mut self, name: &str, pos: u64, mask: u8) {
        self.files.get_mut(name).expect("the file exists").data[pos as usize] ^= mask;
    }

    fn fail(&self, op: DiskOp, name: &str, kind: io::ErrorKind) -> DiskError {
        DiskError::new(op, self.path(name), kind.into())
    }

    fn file(&mut self, op: DiskOp, name: &str) -> Result<&mut MemFile, DiskError> {
        if !self.files.contains_key(name) {
            return Err(self.fail(op, name, io::ErrorKind::NotFound));
        }
        Ok(self.files.get_mut(name).expect("checked above"))
    }

    /// Removes a directory entry. A durable one is remembered until the directory is synced.
    fn unlink(&mut self, name: &str) -> Option<MemFile> {
        let (key, file) = self.files.remove_entry(name)?;
        if file.entry == Entry::Durable {
            self.unlinked.insert(key, file.clone());
        }
        Some(file)
    }
}

impl Disk for MemDisk {
    fn create(&mut self, name: &str) -> Result<(), DiskError> {
        if self.files.contains_key(name) {
            return Err(self.fail(DiskOp::Create, name, io::ErrorKind::AlreadyExists));
        }
        self.files.insert(name.into(), MemFile::default());
        Ok(())
    }

    fn open(&mut self, name: &str) -> Result<u64, DiskError> {
        Ok(self.file(DiskOp::Open, name)?.data.len() as u64)
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.file(DiskOp::Append, name)?.data.extend_from_slice(bytes);
        Ok(())
    }

    fn read_at(&self, name: &str, pos: u64, len: u64) -> Result<Cow<'_, [u8]>, DiskError> {
        let missing = || self.fail(DiskOp::Read, name, io::ErrorKind::NotFound);
        let file = self.files.get(name).ok_or_else(missing)?;

        let range = pos.checked_add(len).map(|end| pos as usize..end as usize);
        let bytes = range.and_then(|range| file.data.get(range));
        let short = || self.fail(DiskOp::Read, name, io::ErrorKind::UnexpectedEof);
        bytes.map(Cow::Borrowed).ok_or_else(short)
    }

    fn len(&self, name: &str) -> Result<Option<u64>, DiskError> {
        Ok(self.files.get(name).map(|file| file.data.len() as u64))
    }

    fn truncate(&mut self, name: &str, len: u64) -> Result<(), DiskError> {
        if len > self.file(DiskOp::Truncate, name)?.data.len() as u64 {
            return Err(self.fail(DiskOp::Truncate, name, io::ErrorKind::InvalidInput));
        }

        let file = self.file(DiskOp::Truncate, name)?;
        let len = len as usize;
        if len < file.synced {
            // Keep the durable bytes, because a power loss can undo the truncation.
            let mut tail = file.data[len..file.synced].to_vec();
            tail.append(&mut file.truncated);
            file.truncated = tail;
            file.synced = len;
        }
        file.data.truncate(len);
        Ok(())
    }

    fn sync_file(&mut self, name: &str) -> Result<(), DiskError> {
        self.file(DiskOp::SyncFile, name)?.sync();
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let Some(mut file) = self.unlink(from) else {
            return Err(self.fail(DiskOp::Rename, from, io::ErrorKind::NotFound));
        };
        self.unlink(to);
        file.entry = Entry::New;
        self.files.insert(to.into(), file);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        match self.unlink(name) {
            Some(_) => Ok(()),
            None => Err(self.fail(DiskOp::Remove, name, io::ErrorKind::NotFound)),
        }
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        self.unlinked.clear();
        for file in self.files.values_mut() {
            file.entry = Entry::Durable;
        }
        Ok(())
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        Ok(self.files.keys().map(|name| String::from(&**name)).collect())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.as_deref().unwrap_or(Path::new("memory")).join(name)
    }
}
