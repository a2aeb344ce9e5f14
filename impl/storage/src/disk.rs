//! Storage: the files of one directory, on a real file system or in memory.
//!
//! [`Disk`] distinguishes changes that are only written from changes that are *durable* (flushed).
//! All changes survive a process crash, but only durable ones are sure to survive a power loss.
//! [`FsDisk`] is a directory of any file system. [`MemDisk`] is a file system in memory, which can
//! fail at a chosen call and lose power.

mod faulty;
mod fs;
mod mem;
pub mod store;
#[cfg(test)]
pub mod tests;

use std::borrow::Cow;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

pub use faulty::{AfterFault, Fault, FaultOn};
pub use fs::named_twice;
pub use fs::{FsDisk, Lock, files_in, raise_file_limit};
pub use mem::{EntryFate, MemDisk, Survival, UnflushedFile};
pub use store::DataFate;

/// The suffix of the temporary file that [`Disk::replace`] renames into place. It is safe to remove
/// such a file after a crash.
pub const TMP_SUFFIX: &str = ".tmp";

/// The operation that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum DiskOp {
    OpenDirectory,
    Create,
    Open,
    Append,
    Read,
    Truncate,
    SyncFile,
    SyncDirectory,
    Rename,
    Remove,
    List,
}

impl fmt::Display for DiskOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OpenDirectory => "use as a directory to write in",
            Self::Create => "create",
            Self::Open => "open",
            Self::Append => "append to",
            Self::Read => "read",
            Self::Truncate => "truncate",
            Self::SyncFile => "flush",
            Self::SyncDirectory => "sync the directory",
            Self::Rename => "rename",
            Self::Remove => "remove",
            Self::List => "list",
        })
    }
}

/// A failed [`Disk`] call.
#[derive(Debug, thiserror::Error)]
#[error("cannot {op} {}: {source}", path.display())]
#[expect(missing_docs, reason = "the names say it")]
pub struct DiskError {
    pub op: DiskOp,
    pub path: PathBuf,
    pub source: io::Error,
}

impl DiskError {
    pub fn new(op: DiskOp, path: PathBuf, source: io::Error) -> Self {
        Self { op, path, source }
    }
}

/// Whether an error says that a disk or a quota has no room.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether an error comes from the disk, and so may pass. Any other one says that a path, its
/// permissions or its content are not what the settings suppose.
pub fn is_failure_of_disk(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;

    // The standard library gives no kind to EIO and its like, so the list has the other errors.
    let is_about_path = matches!(
        error.kind(),
        Kind::NotFound
            | Kind::AlreadyExists
            | Kind::NotADirectory
            | Kind::IsADirectory
            | Kind::InvalidFilename
            | Kind::PermissionDenied
            | Kind::ResourceBusy
    );
    let is_about_port = matches!(error.kind(), Kind::AddrInUse | Kind::AddrNotAvailable);
    let is_refusal = matches!(error.kind(), Kind::InvalidInput | Kind::InvalidData | Kind::Other);
    !(is_about_path || is_about_port || is_refusal)
}

/// The files of one flat directory.
///
/// A name is a plain file name, without a path. A file's bytes are durable only after
/// [`sync_file`](Self::sync_file). Creating, renaming or removing a file is durable only after
/// [`sync_dir`](Self::sync_dir). Every error includes the path.
pub trait Disk {
    /// Creates and opens an empty file. Fails if it exists.
    fn create(&mut self, name: &str) -> Result<(), DiskError>;

    /// Opens an existing file, keeps it open for later calls, and returns its length in bytes.
    fn open(&mut self, name: &str) -> Result<u64, DiskError>;

    /// Writes `bytes` at the end of the file. After an error any prefix of them may be there.
    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError>;

    /// Reads exactly `len` bytes at position `pos`. Fails if the file is too short.
    fn read_at(&self, name: &str, pos: u64, len: u64) -> Result<Cow<'_, [u8]>, DiskError>;

    /// Length in bytes, or `None` if there is no such file.
    fn len(&self, name: &str) -> Result<Option<u64>, DiskError>;

    /// Shortens the file to `len` bytes. Fails if it is already shorter.
    fn truncate(&mut self, name: &str, len: u64) -> Result<(), DiskError>;

    /// Makes the file's bytes and length durable (not its name).
    fn sync_file(&mut self, name: &str) -> Result<(), DiskError>;

    /// Renames `from` to `to`, replacing any file of that name.
    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Removes a file.
    fn remove(&mut self, name: &str) -> Result<(), DiskError>;

    /// Makes all directory entries durable (KAFKA-3968).
    fn sync_dir(&mut self) -> Result<(), DiskError>;

    /// Lists all file names in sorted order.
    fn list(&self) -> Result<Vec<String>, DiskError>;

    /// Returns the path of the file `name`, for use in messages.
    fn path(&self, name: &str) -> PathBuf;

    /// Returns a handle that stays valid after the file is removed, if the disk supports that.
    fn share(&mut self, _name: &str) -> Result<Option<Arc<dyn klog_host::File>>, DiskError> {
        Ok(None)
    }

    /// Returns this disk as an [`FsDisk`] if it is one. Only such a disk can have sibling
    /// directories.
    fn directory(&self) -> Option<&FsDisk> {
        None
    }

    /// The whole file, or `None` if there is no such file.
    fn read_file(&self, name: &str) -> Result<Option<Cow<'_, [u8]>>, DiskError> {
        match self.len(name)? {
            Some(len) => self.read_at(name, 0, len).map(Some),
            None => Ok(None),
        }
    }

    /// Replaces the content of `name` atomically and durably: a crash at any moment leaves the old
    /// file or the new one, and after `Ok` a power loss leaves the new one.
    fn replace(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.swap_in(name, bytes)?;
        self.sync_dir()
    }

    /// Like [`Self::replace`], but the new file is durable only after the next [`Self::sync_dir`].
    fn swap_in(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        let tmp = format!("{name}{TMP_SUFFIX}");
        if self.len(&tmp)?.is_some() {
            self.remove(&tmp)?;
        }
        self.create(&tmp)?;
        self.append(&tmp, bytes)?;
        self.sync_file(&tmp)?;
        self.rename(&tmp, name)
    }
}
