//! The file system interface. As in POSIX, nothing is durable until it is flushed.

use std::fmt::Debug;
use std::io;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and appending.
    Append,
    /// Creates a file for reading and appending. Fails if the file exists.
    Create,
    /// Opens an existing file for reading and for [`File::write_at`].
    InPlace,
}

/// The kind of object at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// A file, with its length in bytes.
    File(u64),
    /// A directory.
    Directory,
}

/// The attributes that distinguish a file from a copy of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The inode number.
    pub inode: u64,
    /// The file's ctime, on the clock of [`Files::time`]. No program can set it.
    pub changed: Duration,
    /// Whether the last change was a write, and not a change of timestamps, name or owner.
    pub is_written: bool,
    /// The device id and the mount id. The mount id is 0 if the system may reuse mount ids within a
    /// boot.
    pub mount: Option<[u64; 2]>,
}

/// One run of the operating system, from boot to shutdown or crash. Unflushed writes may be lost
/// when the run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boot {
    /// A unique id, never 0.
    pub id: u128,
    /// The boot time, on the clock of [`Files::time`].
    pub began: Duration,
}

/// How much may still be written to a disk.
///
/// A disk's *reserve* is some files that only take up space, and that can be deleted to complete a
/// write. The variants are ordered from the least room to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskSpace {
    /// Only what keeps the broker running.
    None,
    /// The disk is full, but small writes can draw on a reserve.
    Reserve,
    /// The disk is not known to be full.
    Enough,
}

/// A file lock that is released on drop.
pub type Held = Box<dyn Debug + Send + Sync + UnwindSafe + RefUnwindSafe>;

/// An open file. It stays valid when its name is removed.
#[expect(clippy::len_without_is_empty, reason = "it is asked of the disk")]
pub trait File: Debug + Send + Sync + UnwindSafe + RefUnwindSafe {
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Fills `bytes`, starting at `position`. Fails if the file is too short.
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<()>;

    /// Appends a prefix of `bytes` that is not empty, and returns its length.
    fn append_some(&self, bytes: &[u8]) -> io::Result<usize>;

    /// Appends `bytes`. After an error, any prefix of them may have been written.
    fn append(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            bytes = &bytes[self.append_some(bytes)?..];
        }
        Ok(())
    }

    /// Makes an empty file take up `length` bytes of the disk. Its content is unspecified.
    fn allocate(&self, length: u64) -> io::Result<()>;

    /// Writes at this position of a file that was opened with [`Open::InPlace`].
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;

    /// Truncates the file to `length` bytes.
    fn truncate(&self, length: u64) -> io::Result<()>;

    /// Makes the file's contents and length durable, but not its directory entry.
    fn sync(&self) -> io::Result<()>;

    /// Returns when the file was created, if its file system says. Unlike the other times, a copy
    /// does not keep this one, and a change of owner does not alter it.
    fn created(&self) -> Option<Duration> {
        self.of_os()?.metadata().ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()
    }

    /// Returns the operating system's handle, or `None` for a simulated file.
    fn of_os(&self) -> Option<&std::fs::File> {
        None
    }
}

/// The files of a machine. Every call blocks its thread.
pub trait Files: Debug + Send + Sync + UnwindSafe + RefUnwindSafe {
    /// Opens or creates a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>>;

    /// Returns the kind of object at `path`, or `None` if the path does not exist.
    fn entry(&self, path: &Path) -> io::Result<Option<Entry>>;

    /// Returns the sorted names in a directory, and whether each is a directory.
    fn list(&self, directory: &Path) -> io::Result<Vec<(String, bool)>>;

    /// Returns the absolute path, with symbolic links resolved.
    fn canonical(&self, path: &Path) -> io::Result<PathBuf>;

    /// Creates a directory with its parents, unless it exists. Fails if it cannot be written to.
    fn create_directory(&self, path: &Path) -> io::Result<()>;

    /// Renames a file or a directory. A file replaces an existing file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Gives a file a second name. Some file systems cannot.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory recursively.
    fn remove_directory(&self, path: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;

    /// Makes the bytes and the length of the file at this path durable.
    fn flush(&self, path: &Path) -> io::Result<()>;

    /// Makes every earlier write to the file system that holds `directory` durable.
    fn flush_all(&self, directory: &Path) -> io::Result<()>;

    /// Drops a file's flushed pages from the page cache, so that the next read shows what the disk
    /// holds. After a failed flush the cache can hold pages that will never reach the disk.
    fn evict(&self, path: &Path) -> io::Result<()>;

    /// Writes a byte to a nameless file in `directory`, and flushes it. That shows whether the disk
    /// responds, and leaves nothing behind.
    fn probe(&self, directory: &Path) -> io::Result<()>;

    /// Locks a file, creating it if needed. Fails with `WouldBlock` if it is already locked.
    fn lock(&self, path: &Path) -> io::Result<Held>;

    /// Returns the [`Stamp`] of a file or a directory.
    fn stamp(&self, path: &Path) -> io::Result<Stamp>;

    /// Returns the current time on the clock used for file timestamps.
    fn time(&self) -> Duration;

    /// Returns the current boot, or `None` if the system does not report it.
    fn boot(&self) -> Option<Boot>;

    /// Returns a private directory in memory, whose files outlive the process but not the boot.
    fn memory(&self) -> Option<PathBuf> {
        None
    }

    /// Returns the total and the usable bytes of the disk that holds `directory`.
    fn space(&self, directory: &Path) -> io::Result<[u64; 2]>;

    /// Returns what earlier writes have shown of the disk that holds `directory`. It never blocks.
    fn disk_space(&self, _directory: &Path) -> DiskSpace {
        DiskSpace::Enough
    }

    /// Returns whether this many bytes fit into `directory`, after freeing what may be freed.
    fn make_room(&self, directory: &Path, bytes: u64) -> bool {
        self.space(directory).ok().is_none_or(|[_, usable]| usable >= bytes)
    }
}

impl dyn Files + '_ {
    /// Whether `path` exists. An I/O error counts as false.
    pub fn exists(&self, path: &Path) -> bool {
        matches!(self.entry(path), Ok(Some(_)))
    }

    /// Whether `path` is a directory. An I/O error counts as false.
    pub fn is_directory(&self, path: &Path) -> bool {
        matches!(self.entry(path), Ok(Some(Entry::Directory)))
    }

    /// Like [`Files::create_directory`], but flushes the parent of each new directory. A power loss
    /// could otherwise remove the directory with all its flushed files.
    ///
    /// An earlier process may have crashed after creating a directory and before flushing its
    /// parent. Directories are created one at a time, so this can affect only the innermost
    /// directory that already exists. That directory's parent is therefore flushed too.
    pub fn create_directory_durably(&self, path: &Path) -> io::Result<()> {
        let mut ancestors = path.ancestors().filter(|ancestor| !ancestor.as_os_str().is_empty());
        let missing: Vec<&Path> =
            ancestors.clone().take_while(|ancestor| !self.exists(ancestor)).collect();

        // Flush the parent of the innermost directory that exists.
        if let Some(innermost_existing) = ancestors.nth(missing.len())
            && let Err(error) = self.sync_parent(innermost_existing)
            && !is_not_ours_to_flush(&error)
        {
            return Err(error);
        }
        if missing.is_empty() {
            // The directory exists, but this also checks that it can be written to.
            return self.create_directory(path);
        }

        for directory in missing.iter().rev() {
            self.create_directory(directory)?;
            self.sync_parent(directory)?;
        }
        Ok(())
    }

    fn sync_parent(&self, path: &Path) -> io::Result<()> {
        match path.parent() {
            // The parent of a bare name is the empty path, which means the current directory.
            Some(parent) if parent.as_os_str().is_empty() => self.sync_directory(Path::new(".")),
            Some(parent) => self.sync_directory(parent),
            None => Ok(()),
        }
    }
}

/// Whether a flush failed because this process has no access to the directory, or because the file
/// system is read-only or cannot flush directories. That is common for the parent directory of a
/// mount point.
fn is_not_ours_to_flush(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | InvalidInput)
}
