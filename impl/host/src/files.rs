//! A file system, as POSIX has it: nothing is durable until it is flushed.

use std::fmt::Debug;
use std::io;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// It exists, and is only read.
    Read,
    /// It exists, and is read and appended to.
    Append,
    /// The same for a new file. It must not exist.
    Create,
    /// It exists, and is written by [`File::write_at`].
    InPlace,
}

/// What a path leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// With its length.
    File(u64),
    /// A directory.
    Directory,
}

/// What tells a file from a copy of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// Its number in its file system.
    pub inode: u64,
    /// When it was last changed in any way, by [`Files::time`]. No program can set this.
    pub changed: Duration,
    /// Whether that change was a write, and not one of its times, its name or its owner.
    pub is_written: bool,
    /// Its device and its mount, if the system gives no other mount of this boot the same number.
    pub mount: Option<[u64; 2]>,
}

/// One run of the operating system. What was not flushed may end with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boot {
    /// No other has it, and it is not 0.
    pub id: u128,
    /// By [`Files::time`].
    pub began: Duration,
}

/// A lock, until it is dropped.
pub type Held = Box<dyn Debug + Send + Sync + UnwindSafe + RefUnwindSafe>;

/// An open file. It stays valid when its name is removed.
#[expect(clippy::len_without_is_empty, reason = "it is asked of the disk")]
pub trait File: Debug + Send + Sync + UnwindSafe + RefUnwindSafe {
    /// Its length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Fills `bytes` from this position on. It fails if the file ends before.
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<()>;

    /// Writes at the end. After an error any prefix of the bytes may be there.
    fn append(&self, bytes: &[u8]) -> io::Result<()>;

    /// Writes at this position of a file that was opened with [`Open::InPlace`].
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;

    /// Shortens it.
    fn truncate(&self, length: u64) -> io::Result<()>;

    /// Makes its bytes and its length durable, but not its name.
    fn sync(&self) -> io::Result<()>;

    /// The operating system's file, if it is one.
    fn of_os(&self) -> Option<&std::fs::File> {
        None
    }
}

/// The files of a machine. Every call blocks its thread.
pub trait Files: Debug + Send + Sync + UnwindSafe + RefUnwindSafe {
    /// Opens or creates a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>>;

    /// `None` if there is nothing at this path.
    fn entry(&self, path: &Path) -> io::Result<Option<Entry>>;

    /// The names in a directory, in order, and whether each is a directory.
    fn list(&self, directory: &Path) -> io::Result<Vec<(String, bool)>>;

    /// The one name of what this path leads to.
    fn canonical(&self, path: &Path) -> io::Result<PathBuf>;

    /// Creates a directory with its parents, unless it exists. Fails if it cannot be written to.
    fn create_directory(&self, path: &Path) -> io::Result<()>;

    /// Renames a file or a directory. A file replaces one of that name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory with all that is in it.
    fn remove_directory(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;

    /// Makes the bytes and the length of the file at this path durable.
    fn flush(&self, path: &Path) -> io::Result<()>;

    /// Locks a file, which is created if needed. Fails with `WouldBlock` if anybody has it locked.
    fn lock(&self, path: &Path) -> io::Result<Held>;

    /// The identity of a file or a directory.
    fn stamp(&self, path: &Path) -> io::Result<Stamp>;

    /// The time on the clock that stamps files.
    fn time(&self) -> Duration;

    /// `None` if the system does not tell.
    fn boot(&self) -> Option<Boot>;

    /// The total and the usable bytes of the disk that has this directory.
    fn space(&self, directory: &Path) -> io::Result<[u64; 2]>;
}

impl dyn Files + '_ {
    /// Whether anything is known to be at this path.
    pub fn exists(&self, path: &Path) -> bool {
        matches!(self.entry(path), Ok(Some(_)))
    }

    /// Whether this is known to be a directory.
    pub fn is_directory(&self, path: &Path) -> bool {
        matches!(self.entry(path), Ok(Some(Entry::Directory)))
    }

    /// Like [`Files::create_directory`], but flushes the parent of each new directory. A power loss
    /// could otherwise remove it with all its flushed files.
    ///
    /// A process may have died between the two. Since directories are made one at a time, that can
    /// only concern the innermost one that exists, so its parent is flushed too.
    pub fn create_directory_durably(&self, path: &Path) -> io::Result<()> {
        let mut named = path.ancestors().filter(|it| !it.as_os_str().is_empty());
        let missing: Vec<&Path> = named.clone().take_while(|it| !self.exists(it)).collect();
        match named.nth(missing.len()).map_or(Ok(()), |innermost| self.sync_parent(innermost)) {
            Err(error) if !is_foreign(&error) => return Err(error),
            _ if missing.is_empty() => return self.create_directory(path),
            _ => {}
        }
        let create = |it: &&Path| self.create_directory(it).and_then(|()| self.sync_parent(it));
        missing.iter().rev().try_for_each(create)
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

/// Whether a directory cannot be flushed because it is not ours to write, as above a mount point.
fn is_foreign(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | InvalidInput)
}
