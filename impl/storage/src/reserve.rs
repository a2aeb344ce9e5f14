//! Keeps a broker running on a full disk.
//!
//! Each data folder has some files that only take up space. A write that finds the disk full
//! deletes one of them and continues, so no write is left half done. The folder then counts as
//! full, and the broker appends no more records there until it has been able to create that file
//! again.
//!
//! These files are the folder's *reserve*, and each is a *piece* of it. `Protected` wraps a file
//! system, so that the rest of the broker need not know of them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use klog_host::{Boot, DiskSpace, Entry, File, Files, Held, Open, Stamp};

use super::disk::is_full;
use super::log::SUMMARY_FILE;

/// The number of files in a reserve. There are several, so that they also hold inodes, and so that
/// another program cannot take the whole reserve at once.
const PIECES: u32 = 16;

/// Copies and compaction may use up this many. The rest are for the metadata and the checkpoints.
const LENDABLE_PIECES: u32 = 12;
/// The size of each file, unless the reserve would then take more than a sixteenth of the disk.
const PIECE_BYTES: u64 = 2 << 20;

/// The reserves of a broker's folders.
#[derive(Debug)]
pub struct Reserves {
    files: Arc<dyn Files>,
    folders: Vec<Reserve>,
}

#[derive(Debug)]
struct Reserve {
    folder: PathBuf,
    /// The number of pieces that are missing.
    used: AtomicU32,
}

impl Reserve {
    fn piece(&self, number: u32) -> PathBuf {
        self.folder.join(format!(".klog_reserve{number:02}"))
    }
}

impl Reserves {
    pub fn new(files: Arc<dyn Files>, folders: impl IntoIterator<Item = PathBuf>) -> Arc<Self> {
        let mut folders: Vec<_> = folders.into_iter().collect();
        // A folder may lie within another, so the longer path must match first.
        folders.sort_by(|one, other| other.cmp(one));
        folders.dedup();
        let reserve = |folder| Reserve { folder, used: AtomicU32::new(0) };
        Arc::new(Self { files, folders: folders.into_iter().map(reserve).collect() })
    }

    /// Returns `files`, but with writes that draw on the reserves.
    pub fn protect(self: &Arc<Self>, files: Arc<dyn Files>) -> Arc<dyn Files> {
        Arc::new(Protected { inner: files, reserves: self.clone() })
    }

    /// Returns the folders that count as full.
    pub fn full(&self) -> Vec<&Path> {
        let full = self.folders.iter().filter(|reserve| reserve.used.load(Ordering::SeqCst) > 0);
        full.map(|reserve| reserve.folder.as_path()).collect()
    }

    /// Creates as many of the missing pieces as leave some room to spare.
    pub fn refill(&self) {
        for reserve in &self.folders {
            let used = reserve.used.load(Ordering::SeqCst);
            let missing = self.refill_one(reserve);
            // A write may have used another piece meanwhile. The next refill then counts again.
            reserve.used.compare_exchange(used, missing, Ordering::SeqCst, Ordering::SeqCst).ok();
        }
    }

    /// Returns the number of pieces that are still missing.
    fn refill_one(&self, reserve: &Reserve) -> u32 {
        // A folder whose free space cannot be read does not count as full.
        let Ok([total, usable]) = self.files.space(&reserve.folder) else { return 0 };
        let bytes = piece_bytes(total);

        // An empty file takes no room, so it counts as missing.
        let is_missing =
            |path: &PathBuf| !matches!(self.files.entry(path), Ok(Some(Entry::File(1..))));
        let missing: Vec<_> =
            (0..PIECES).map(|number| reserve.piece(number)).filter(is_missing).collect();

        // Create only as many pieces as leave the room of two more free for the logs.
        let fitting = (usable / bytes.max(1)).saturating_sub(2).min(missing.len() as u64);
        let mut still_missing = missing.len() as u32;
        for path in &missing[..fitting as usize] {
            if self.create_piece(path, bytes).is_ok() {
                still_missing -= 1;
            }
        }
        still_missing
    }

    fn create_piece(&self, path: &Path, bytes: u64) -> io::Result<()> {
        let how = if self.files.exists(path) { Open::Append } else { Open::Create };
        self.files.open(path, how)?.allocate(bytes)
    }

    /// The reserve of the folder that contains `path`.
    fn containing(&self, path: &Path) -> Option<&Reserve> {
        self.folders.iter().find(|reserve| path.starts_with(&reserve.folder))
    }

    /// Repeats a write to `path` for as long as it finds the disk full and a piece can be deleted.
    fn retry<T>(&self, path: &Path, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match write() {
                Err(error) if is_full(&error) && self.may_draw(path) && self.release(path) => {}
                done => return done,
            }
        }
    }

    /// Whether a write to `path` may use up a piece. A log's summary file never does, because it is
    /// only a cache. A copy, such as the cleaner's output, must not be what fills the disk, so it
    /// gets no first piece. Once the folder is full anyway, a copy may use the lendable pieces,
    /// because finishing it may free the disk. Every other write may use them all.
    fn may_draw(&self, path: &Path) -> bool {
        let used = self.containing(path).map_or(0, |reserve| reserve.used.load(Ordering::SeqCst));
        if path.ends_with(SUMMARY_FILE) {
            return false;
        }
        !is_copy(path) || (1..LENDABLE_PIECES).contains(&used)
    }

    /// Deletes one piece of the reserve on the disk of `path`. Returns false if none is left.
    fn release(&self, path: &Path) -> bool {
        let Some(reserve) = self.containing(path) else { return false };
        reserve.used.fetch_add(1, Ordering::SeqCst);
        (0..PIECES).any(|number| self.files.remove(&reserve.piece(number)).is_ok())
    }
}

fn piece_bytes(disk_bytes: u64) -> u64 {
    PIECE_BYTES.min(disk_bytes / u64::from(16 * PIECES))
}

/// Whether this file is a cleaned segment, or belongs to an unfinished copy of a log.
fn is_copy(path: &Path) -> bool {
    let is_scratch = |path: &Path| path.to_string_lossy().ends_with("-delete");
    let is_cleaned = path.extension().is_some_and(|extension| extension == "cleaned");
    is_cleaned || path.parent().is_some_and(is_scratch)
}

/// A file system whose writes draw on the reserves when the disk is full.
#[derive(Debug)]
struct Protected {
    inner: Arc<dyn Files>,
    reserves: Arc<Reserves>,
}

impl Files for Protected {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let inner = self.reserves.retry(path, || self.inner.open(path, how))?;
        if how == Open::Read {
            return Ok(inner);
        }
        Ok(Arc::new(ProtectedFile { inner, path: path.into(), reserves: self.reserves.clone() }))
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.reserves.retry(path, || self.inner.create_directory(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.reserves.retry(to, || self.inner.rename(from, to))
    }

    fn lock(&self, path: &Path) -> io::Result<Held> {
        self.reserves.retry(path, || self.inner.lock(path))
    }

    /// Deletes as many pieces as it takes for `bytes` to fit, and returns whether they do. It
    /// deletes none if that would use up all the pieces that may be lent.
    fn make_room(&self, directory: &Path, bytes: u64) -> bool {
        let Ok([total, usable]) = self.inner.space(directory) else { return true };
        let needed_pieces = bytes.saturating_sub(usable).div_ceil(piece_bytes(total).max(1));
        let spare_pieces = match self.reserves.containing(directory) {
            Some(reserve) => LENDABLE_PIECES.saturating_sub(reserve.used.load(Ordering::SeqCst)),
            None => 0,
        };
        if needed_pieces >= spare_pieces.into() {
            return false;
        }

        for _ in 0..needed_pieces {
            if !self.reserves.release(directory) {
                return false;
            }
        }
        self.inner.make_room(directory, bytes)
    }

    /// A folder has enough room while its reserve is complete, and none once half of that is gone.
    fn disk_space(&self, directory: &Path) -> DiskSpace {
        let used = |reserve: &Reserve| reserve.used.load(Ordering::Relaxed);
        if self.reserves.folders.iter().all(|reserve| used(reserve) == 0) {
            return DiskSpace::Enough;
        }
        match self.reserves.containing(directory).map_or(0, used) {
            0 => DiskSpace::Enough,
            used if used < PIECES / 2 => DiskSpace::Reserve,
            _ => DiskSpace::None,
        }
    }

    fn entry(&self, path: &Path) -> io::Result<Option<Entry>> {
        self.inner.entry(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<(String, bool)>> {
        self.inner.list(directory)
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        self.inner.canonical(path)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_directory(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_directory(path)
    }

    fn flush(&self, path: &Path) -> io::Result<()> {
        self.inner.flush(path)
    }

    fn flush_all(&self, directory: &Path) -> io::Result<()> {
        self.inner.flush_all(directory)
    }

    fn evict(&self, path: &Path) -> io::Result<()> {
        self.inner.evict(path)
    }

    fn probe(&self, directory: &Path) -> io::Result<()> {
        self.inner.probe(directory)
    }

    fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        self.inner.stamp(path)
    }

    fn time(&self) -> Duration {
        self.inner.time()
    }

    fn boot(&self) -> Option<Boot> {
        self.inner.boot()
    }

    fn memory(&self) -> Option<PathBuf> {
        self.inner.memory()
    }

    fn space(&self, directory: &Path) -> io::Result<[u64; 2]> {
        self.inner.space(directory)
    }
}

#[derive(Debug)]
struct ProtectedFile {
    inner: Arc<dyn File>,
    path: PathBuf,
    reserves: Arc<Reserves>,
}

impl File for ProtectedFile {
    fn append_some(&self, bytes: &[u8]) -> io::Result<usize> {
        self.reserves.retry(&self.path, || self.inner.append_some(bytes))
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.reserves.retry(&self.path, || self.inner.write_at(bytes, position))
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<()> {
        self.inner.read_at(bytes, position)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.inner.truncate(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.inner.allocate(length)
    }

    /// A failed flush is never repeated, because a second one can succeed without writing anything.
    fn sync(&self) -> io::Result<()> {
        self.inner.sync()
    }

    fn of_os(&self) -> Option<&std::fs::File> {
        self.inner.of_os()
    }
}

#[cfg(test)]
mod tests {
    use klog_host::os::OsFiles;

    use super::*;
    use crate::data::rebuild::remove_deleted;
    use crate::disk::{Disk as _, FsDisk};
    use crate::log::batch::{self, NewRecord};
    use crate::log::{Log, LogConfig, is_segment};
    use klog_core::types::{Epoch, Offset};

    /// Returns a log with segments at offsets 0, 2 and 4, in a folder that counts as full.
    fn full_log(folder: &Path) -> (Log<FsDisk>, Arc<Reserves>) {
        let reserves = Reserves::new(OsFiles::shared(), [folder.to_owned()]);
        let disk = FsDisk::open_on(&reserves.protect(OsFiles::shared()), folder).unwrap();
        let mut log = Log::open(disk, LogConfig::default()).unwrap().0;
        let batch = batch::build(&[NewRecord::default()]).unwrap();
        for offset in 0..5 {
            log.append_leader(&batch, Offset(offset), Epoch(0)).unwrap();
            if offset % 2 == 1 {
                log.roll_now().and_then(|()| log.flush_and_close()).unwrap();
            }
        }
        reserves.release(folder);
        (log, reserves)
    }

    #[test]
    fn a_deletion_on_a_full_disk_writes_a_snapshot_only_if_it_frees_a_segment() {
        // A log start of 1 lies within the first segment, while 2 frees it. `needs_closing` says
        // whether the log asks for the background step that writes the snapshot.
        for (start, is_full, is_due) in [(1, true, false), (2, true, true), (1, false, true)] {
            let folder = tempfile::tempdir().unwrap();
            let (mut log, reserves) = full_log(folder.path());
            reserves.folders[0].used.store(is_full.into(), Ordering::SeqCst);
            log.advance_start(Offset(start)).unwrap();
            assert_eq!(log.needs_closing(), is_due, "{start}, {is_full}");
        }
    }

    #[test]
    fn retention_takes_only_wholly_deleted_segments_from_a_damaged_log() {
        let folder = tempfile::tempdir().unwrap();
        let disk = full_log(folder.path()).0.disk().clone();
        std::fs::write(folder.path().join(format!("{:020}.log", 2)), "damage").unwrap();
        // Each step allows deletion below an offset. It gives whether a segment goes, and how many
        // are left. The last segment always stays.
        for (deletable, frees, left) in [(1, false, 3), (3, true, 2), (3, false, 2), (9, true, 1)] {
            assert_eq!(remove_deleted(disk.clone(), Offset(deletable)).unwrap(), frees);
            assert_eq!(disk.list().unwrap().iter().filter(|name| is_segment(name)).count(), left);
        }
    }
}
