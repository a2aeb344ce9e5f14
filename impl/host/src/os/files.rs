//! The real file system. It needs Unix, where a directory can be flushed.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::FallocateFlags;

use super::boot;
use super::descriptors::{OPEN, patiently};
use super::lock::Lock;
use crate::pulse::watched;
use crate::{Boot, Entry, File, Files, Held, Open, Stamp};

/// The mode of each new file. Other users of the machine get nothing.
pub const PRIVATE_FILE: u32 = 0o600;

/// The mode of each new directory.
pub const PRIVATE_DIRECTORY: u32 = 0o700;

/// Flushes the bytes and the length of a file.
pub fn sync_file(path: &Path) -> io::Result<()> {
    patiently(|| fs::File::open(path))?.sync_data()
}

/// The files of this machine.
#[derive(Debug)]
pub struct OsFiles {
    flush: fn(&Path) -> io::Result<()>,
}

impl OsFiles {
    /// Returns the real file system.
    pub fn shared() -> Arc<dyn Files> {
        Self::flushed_by(sync_file)
    }

    /// Returns the real file system, with `flush` in place of [`Files::flush`].
    pub fn flushed_by(flush: fn(&Path) -> io::Result<()>) -> Arc<dyn Files> {
        Arc::new(Self { flush })
    }
}

impl Files for OsFiles {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let mut options = fs::File::options();
        options.read(true).write(how == Open::InPlace).create_new(how == Open::Create);
        options.append(matches!(how, Open::Append | Open::Create));
        options.mode(PRIVATE_FILE);
        let file = watched(path, || patiently(|| options.open(path)))?;
        OPEN.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(OsFile { file, path: path.to_owned() }))
    }

    fn entry(&self, path: &Path) -> io::Result<Option<Entry>> {
        match watched(path, || path.metadata()) {
            Ok(metadata) if metadata.is_dir() => Ok(Some(Entry::Directory)),
            Ok(metadata) => Ok(Some(Entry::File(metadata.len()))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Follows links, and lists a dangling one as a file, so that reading it fails. Skips special
    /// files, and names that are not UTF-8.
    fn list(&self, directory: &Path) -> io::Result<Vec<(String, bool)>> {
        let mut names = Vec::new();
        for entry in watched(directory, || patiently(|| fs::read_dir(directory)))? {
            let entry = entry?;
            let kind = entry.file_type()?;
            let is_directory = kind.is_dir() || (kind.is_symlink() && entry.path().is_dir());
            let is_special = !(is_directory || kind.is_file() || kind.is_symlink());
            if !is_special && let Ok(name) = entry.file_name().into_string() {
                names.push((name, is_directory));
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        watched(path, || path.canonicalize())
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        watched(path, || {
            if path.is_dir() {
                // A temporary file shows that the directory can be written to.
                return patiently(|| tempfile::tempfile_in(path)).map(drop);
            }
            fs::DirBuilder::new().recursive(true).mode(PRIVATE_DIRECTORY).create(path)
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        watched(to, || fs::rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        watched(to, || fs::hard_link(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        watched(path, || fs::remove_file(path))
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        watched(path, || patiently(|| fs::remove_dir_all(path)))
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        watched(path, || patiently(|| fs::File::open(path))?.sync_all())
    }

    fn flush(&self, path: &Path) -> io::Result<()> {
        watched(path, || (self.flush)(path))
    }

    #[cfg(target_os = "linux")]
    fn flush_all(&self, directory: &Path) -> io::Result<()> {
        watched(directory, || Ok(rustix::fs::syncfs(patiently(|| fs::File::open(directory))?)?))
    }

    /// Other systems have no call that waits for a whole file system, so each file is flushed.
    #[cfg(not(target_os = "linux"))]
    fn flush_all(&self, directory: &Path) -> io::Result<()> {
        for (name, is_directory) in self.list(directory)? {
            let path = directory.join(&name);
            if is_directory {
                self.flush_all(&path)?;
            } else if !name.ends_with("lock") {
                // Closing a lock file would release its lock.
                sync_file(&path)?;
            }
        }
        self.sync_directory(directory)
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, path: &Path) -> io::Result<()> {
        let file = patiently(|| fs::File::open(path))?;
        Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?)
    }

    /// macOS drops the pages of a failed flush by itself.
    #[cfg(not(target_os = "linux"))]
    fn evict(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn probe(&self, directory: &Path) -> io::Result<()> {
        let mut file = watched(directory, || tempfile::tempfile_in(directory))?;
        watched(directory, || file.write_all(&[0]))?;
        watched(directory, || file.sync_data())
    }

    fn lock(&self, path: &Path) -> io::Result<Held> {
        Ok(Box::new(Lock::take(path)?))
    }

    fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        let metadata = watched(path, || path.metadata())?;
        let modified = (metadata.mtime(), metadata.mtime_nsec());
        let changed = (metadata.ctime(), metadata.ctime_nsec());
        Ok(Stamp {
            inode: metadata.ino(),
            changed: Duration::new(metadata.ctime().max(0) as u64, metadata.ctime_nsec() as u32),
            // A write sets both times to the same value. Any other change sets only the ctime to
            // the present.
            is_written: modified == changed,
            mount: Some([metadata.dev(), boot::mount_of(path).unwrap_or(0)]),
        })
    }

    fn time(&self) -> Duration {
        UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    fn boot(&self) -> Option<Boot> {
        boot::current()
    }

    fn memory(&self) -> Option<PathBuf> {
        boot::memory()
    }

    fn space(&self, directory: &Path) -> io::Result<[u64; 2]> {
        let system = watched(directory, || rustix::fs::statvfs(directory))?;
        if system.f_blocks == 0 {
            // The file system has no size, as tmpfs without a limit.
            return Err(ErrorKind::Unsupported.into());
        }
        Ok([system.f_blocks, system.f_bavail].map(|blocks| blocks * system.f_frsize))
    }
}

#[derive(Debug)]
struct OsFile {
    file: fs::File,
    path: PathBuf,
}

impl Drop for OsFile {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, Ordering::Relaxed);
    }
}

impl File for OsFile {
    fn len(&self) -> io::Result<u64> {
        Ok(watched(&self.path, || self.file.metadata())?.len())
    }

    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<()> {
        watched(&self.path, || self.file.read_exact_at(bytes, position))
    }

    fn append_some(&self, bytes: &[u8]) -> io::Result<usize> {
        match watched(&self.path, || (&self.file).write(bytes)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => self.append_some(bytes),
            Ok(0) => Err(ErrorKind::WriteZero.into()),
            written => written,
        }
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        let allocated = watched(&self.path, || {
            rustix::fs::fallocate(&self.file, FallocateFlags::empty(), 0, length)
        });
        if allocated.is_ok() {
            return Ok(());
        }

        // Some file systems cannot allocate. They might compress zeros, so write a pattern.
        let pattern = (0..length).map(|position| {
            (position.wrapping_mul(position).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56) as u8
        });
        let appended = self.append(&pattern.collect::<Vec<_>>());
        if appended.is_err() {
            let _ = self.truncate(0);
        }
        appended
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        watched(&self.path, || self.file.write_all_at(bytes, position))
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        watched(&self.path, || self.file.set_len(length))
    }

    fn sync(&self) -> io::Result<()> {
        watched(&self.path, || self.file.sync_all())
    }

    fn of_os(&self) -> Option<&fs::File> {
        Some(&self.file)
    }
}
