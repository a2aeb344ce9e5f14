//! An exclusive lock on a file, of the kind that Java takes.
//!
//! Java's `FileLock` is an `fcntl` lock. Linux keeps those apart from `flock`, and on macOS the two
//! conflict even within one process, so only `fcntl` is used. Such a lock belongs to the process:
//! it does not exclude a second one here, and closing any descriptor of the file releases it.
//! [`HELD`] makes up for both, by refusing a locked file before it is opened again.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

/// Device and inode, which are the same under every path of a file.
type FileId = (u64, u64);

/// The files that this process has locked.
static HELD: Mutex<BTreeMap<FileId, File>> = Mutex::new(BTreeMap::new());

fn held() -> MutexGuard<'static, BTreeMap<FileId, File>> {
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

fn id_of(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

#[derive(Debug)]
pub struct Lock(FileId);

impl Lock {
    /// Creates the file if needed. Fails with `WouldBlock` if anybody has it locked.
    pub(super) fn take(path: &Path) -> io::Result<Self> {
        let mut held = held();
        if path.metadata().is_ok_and(|it| held.contains_key(&id_of(&it))) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let file = File::options().create(true).append(true).open(path)?;
        let id = id_of(&file.metadata()?);
        match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            // POSIX allows either.
            Err(Errno::AGAIN | Errno::ACCESS) => return Err(io::ErrorKind::WouldBlock.into()),
            result => result?,
        }
        held.insert(id, file);
        Ok(Self(id))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        let mut held = held();
        // Closed under the mutex, or that could release the lock of the next holder.
        drop(held.remove(&self.0));
    }
}
