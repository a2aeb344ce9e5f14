//! An exclusive file lock that is compatible with Java's.
//!
//! Like Java's `FileLock`, it uses `fcntl` and not `flock`. (On Linux the two kinds of lock ignore
//! each other, and on macOS they conflict even within one process.) An `fcntl` lock belongs to the
//! whole process, which causes two problems. The process can acquire the lock twice, and closing
//! any descriptor of the file releases the lock. This module therefore lists the locked files in
//! [`HELD`], and never opens one of them again.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::PRIVATE_FILE;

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
    /// Locks the file, creating it if needed. Fails with `WouldBlock` if it is already locked.
    pub(super) fn take(path: &Path) -> io::Result<Self> {
        let mut held = held();
        // Look the file up without opening it, because closing a second descriptor would release
        // the lock.
        if path.metadata().is_ok_and(|metadata| held.contains_key(&id_of(&metadata))) {
            return Err(io::ErrorKind::WouldBlock.into());
        }

        let file = File::options().create(true).append(true).mode(PRIVATE_FILE).open(path)?;
        let id = id_of(&file.metadata()?);
        match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            // POSIX allows either error code.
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
        // Close the file under the mutex. Otherwise another thread could lock the file first, and
        // closing this descriptor would release that thread's lock.
        drop(held.remove(&self.0));
    }
}
