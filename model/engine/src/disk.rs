//! File I/O for spilling and checkpoints.
//!
//! Spill files are anonymous, so the operating system reclaims them however the search ends.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// An I/O failure, displayed as one line with a remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: can't {doing}: {cause}; {remedy}", file.display())]
pub struct DiskError {
    /// The file, or the folder of an anonymous file.
    pub file: PathBuf,
    /// The operation that failed, such as "write links".
    pub doing: String,
    /// The text of the underlying error.
    pub cause: String,
    /// What the user can do.
    pub remedy: &'static str,
}

impl DiskError {
    pub(crate) fn new(file: &Path, doing: &str, cause: &io::Error) -> Self {
        let remedy = match cause.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                "free space there, or name a folder on another disk"
            }
            io::ErrorKind::FileTooLarge => {
                "raise the limit on the size of a file, or name a folder on another disk"
            }
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                "name a writable folder"
            }
            io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => "name another folder",
            _ => "check the disk, or name another folder",
        };
        Self { file: file.to_owned(), doing: doing.to_owned(), cause: cause.to_string(), remedy }
    }
}

/// Counts written bytes against an optional limit. Tests set the limit to simulate a full disk.
#[derive(Clone, Debug, Default)]
pub struct Quota {
    written: Arc<AtomicU64>,
    limit: Option<u64>,
}

impl Quota {
    pub fn new(bytes: Option<u64>) -> Self {
        Self { written: Arc::default(), limit: bytes }
    }

    fn take(&self, bytes: usize) -> io::Result<()> {
        let written = self.written.load(Relaxed) + bytes as u64;
        if self.limit.is_some_and(|limit| written > limit) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.written.store(written, Relaxed);
        Ok(())
    }
}

/// A folder for anonymous files.
#[derive(Debug)]
pub struct SpillDir {
    folder: PathBuf,
    /// The folders that had to be created, innermost first. They are removed on drop.
    created: Vec<PathBuf>,
    quota: Quota,
}

impl SpillDir {
    /// Creates the folder if it is missing, and checks that it is writable.
    pub fn open(folder: &Path, quota: Quota) -> Result<Self, DiskError> {
        let missing = folder.ancestors().take_while(|path| !path.exists());
        let created =
            missing.filter(|path| path.file_name().is_some()).map(Path::to_owned).collect();
        let dir = Self { folder: folder.to_owned(), created, quota };

        fs::create_dir_all(folder).map_err(|e| DiskError::new(folder, "create the folder", &e))?;
        dir.create_file("a test file").map(drop)?;
        Ok(dir)
    }

    pub fn written(&self) -> u64 {
        self.quota.written.load(Relaxed)
    }

    /// Creates an anonymous file. `what` names its content in error messages.
    pub fn create_file(&self, what: &'static str) -> Result<AppendFile, DiskError> {
        let file = tempfile::tempfile_in(&self.folder);
        let file = file.map_err(|e| DiskError::new(&self.folder, &format!("create {what}"), &e))?;
        Ok(AppendFile::new(file, 0, self.folder.clone(), what, self.quota.clone()))
    }
}

impl Drop for SpillDir {
    fn drop(&mut self) {
        // Removal fails if the folder is not empty, which protects other people's files.
        for path in &self.created {
            drop(fs::remove_dir(path));
        }
    }
}

const BUFFER: usize = 64 * 1024;

/// A buffered append-only file with random reads.
#[derive(Debug)]
pub struct AppendFile {
    file: File,
    /// The length of the file without the buffer.
    written: u64,
    buffer: Vec<u8>,
    path: PathBuf,
    what: &'static str,
    quota: Quota,
}

impl AppendFile {
    /// Wraps `file`. Appends start at byte offset `from`.
    pub fn new(file: File, from: u64, path: PathBuf, what: &'static str, quota: Quota) -> Self {
        Self { file, written: from, buffer: Vec::new(), path, what, quota }
    }

    pub fn len(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    pub fn append(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        if self.buffer.len() + bytes.len() > BUFFER {
            self.flush()?;
        }
        // Bytes that would fill the buffer on their own bypass it. The buffer is allocated on first
        // use, and never grows, because it counts towards the search's memory limit.
        if bytes.len() < BUFFER {
            if self.buffer.capacity() == 0 {
                self.buffer.reserve_exact(BUFFER);
            }
            self.buffer.extend_from_slice(bytes);
            return Ok(());
        }
        self.write(bytes)
    }

    /// Writes the buffer out. May be retried after a failure.
    pub fn flush(&mut self) -> Result<(), DiskError> {
        let buffer = std::mem::take(&mut self.buffer);
        let written = self.write(&buffer);
        self.buffer = buffer;
        written?;
        self.buffer.clear();
        Ok(())
    }

    /// Flushes, and frees the buffer.
    pub fn close(&mut self) -> Result<(), DiskError> {
        self.flush()?;
        self.buffer = Vec::new();
        Ok(())
    }

    /// Flushes, and waits until the data is durable.
    pub fn sync(&mut self) -> Result<(), DiskError> {
        self.flush()?;
        self.file.sync_data().map_err(|e| self.failed("sync", &e))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        let written = self.quota.take(bytes.len());
        let written = written.and_then(|()| write_at(&self.file, bytes, self.written));
        written.map_err(|e| self.failed("write", &e))?;
        self.written += bytes.len() as u64;
        Ok(())
    }

    /// Fills `out` with the bytes from `offset` on, which may still be in the buffer.
    pub fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), DiskError> {
        // The front of the range may be in the file, and the rest in the buffer.
        let in_file = self.written.saturating_sub(offset).min(out.len() as u64) as usize;
        let (written, buffered) = out.split_at_mut(in_file);
        read_at(&self.file, written, offset).map_err(|e| self.failed("read", &e))?;
        if !buffered.is_empty() {
            let from = (offset + in_file as u64 - self.written) as usize;
            buffered.copy_from_slice(&self.buffer[from..from + buffered.len()]);
        }
        Ok(())
    }

    /// The error for a checksum mismatch.
    pub fn corrupted(&self) -> DiskError {
        let cause = io::Error::other("checksum mismatch");
        self.failed("verify", &cause)
    }

    fn failed(&self, verb: &str, cause: &io::Error) -> DiskError {
        DiskError::new(&self.path, &format!("{verb} {}", self.what), cause)
    }

    pub fn bytes(&self) -> u64 {
        self.buffer.capacity() as u64
    }
}

#[cfg(unix)]
fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, offset)
}

#[cfg(unix)]
fn read_at(file: &File, out: &mut [u8], offset: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::read_exact_at(file, out, offset)
}

#[cfg(windows)]
fn write_at(file: &File, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        let n = std::os::windows::fs::FileExt::seek_write(file, bytes, offset)?;
        bytes = &bytes[n..];
        offset += n as u64;
    }
    Ok(())
}

#[cfg(windows)]
fn read_at(file: &File, mut out: &mut [u8], mut offset: u64) -> io::Result<()> {
    while !out.is_empty() {
        let n = std::os::windows::fs::FileExt::seek_read(file, out, offset)?;
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        out = &mut out[n..];
        offset += n as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use super::*;

    fn dir(quota: Option<u64>) -> (tempfile::TempDir, SpillDir) {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = SpillDir::open(folder.path(), Quota::new(quota)).expect("a scratch folder");
        (folder, dir)
    }

    #[test]
    fn reads_span_the_file_and_the_buffer() {
        let (_folder, dir) = dir(None);
        let mut file = dir.create_file("numbers").expect("a file");
        let all: Vec<u8> = (0..3 * BUFFER).map(|n| (n % 251) as u8).collect();
        let pieces = all.chunks(40_000).chain(std::iter::once(&all[..]));
        pieces.for_each(|piece| file.append(piece).expect("disk space"));
        let twice = [&all[..], &all[..]].concat();
        let check = |file: &AppendFile| {
            for from in (0..twice.len() - 5000).step_by(4999) {
                let mut out = vec![0; 5000];
                file.read(from as u64, &mut out).expect("it is there");
                assert_eq!(out, twice[from..from + 5000]);
            }
        };
        check(&file);
        file.close().expect("disk space");
        check(&file);
        assert_eq!((file.len(), file.bytes()), (twice.len() as u64, 0));
    }

    #[test]
    fn a_full_disk_is_reported_with_file_and_remedy() {
        let (folder, dir) = dir(Some(1000));
        let mut file = dir.create_file("numbers").expect("a file");
        file.append(&[7; 1000]).expect("it is buffered");
        file.flush().expect("it just fits");
        file.append(&[7; 1]).expect("it is buffered");
        let error = file.flush().expect_err("the quota is used up").to_string();
        let expected = format!("{}: can't write numbers: ", folder.path().display());
        assert!(error.starts_with(&expected), "{error}");
        assert!(error.ends_with("free space there, or name a folder on another disk"), "{error}");
        assert!(!error.contains('\n'));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_device_that_is_full_is_a_full_disk() {
        let path = Path::new("/dev/full");
        let device = File::options().write(true).open(path).expect("the device");
        let mut file = AppendFile::new(device, 0, path.to_owned(), "numbers", Quota::default());
        file.append(&[7; 1000]).expect("it is buffered");
        let error = file.sync().expect_err("the device is full").to_string();
        assert!(error.starts_with("/dev/full: can't write numbers: No space left"), "{error}");
    }

    #[test]
    fn created_folders_are_removed_if_empty() {
        let outer = tempfile::tempdir().expect("a folder");
        let folder = outer.path().join("a").join("b");
        drop(SpillDir::open(&folder, Quota::default()).expect("a scratch folder"));
        assert!(!outer.path().join("a").exists());
        let kept = SpillDir::open(&folder, Quota::default()).expect("a scratch folder");
        fs::write(folder.join("theirs"), "x").expect("a file of someone else's");
        drop(kept);
        assert!(folder.join("theirs").exists());
        let under_a_file = folder.join("theirs").join("c");
        let error = SpillDir::open(&under_a_file, Quota::default()).expect_err("a file, no folder");
        assert!(error.to_string().contains("can't create the folder"), "{error}");
    }
}
