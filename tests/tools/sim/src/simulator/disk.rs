//! A simulated disk. Its calls take time, can fail, and can crash the calling process.

mod tamper;

pub use tamper::{Backup, Snapshot};

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use klog::storage::disk::store::{DataFate, Directory, Node, Store};
use klog_host::{Boot, Entry, File, Files, Held, Open, Stamp};

use super::chance::{Chance as _, MS, Nanos};
use super::executor::{Executor, Life, Termination};
use super::lock;
use crate::rng::SplitMix64;

/// The size of a disk, which also sets the size of a broker's reserve. Only a failure fills it.
const SIZE: u64 = 16 << 20;
/// The directory that stands for the machine's memory.
pub const MEMORY: &str = "/memory";
/// The error message of a failed flush.
pub const FAILED_FLUSH: &str = "the disk has failed to flush";
/// The error message of a write to a full disk.
pub const NO_SPACE: &str = "the disk is full";

/// A countdown that crashes the process in the middle of a later disk call.
#[derive(Clone, Debug)]
pub struct Fuse {
    /// The number of modifying calls that succeed before the crash.
    pub calls: u32,
    /// Whether to count only flushes, truncations and directory changes, which are rarer than
    /// appends.
    pub skips_appends: bool,
    pub termination: Termination,
}

/// A period in which flushes are slow.
#[derive(Debug)]
pub struct Slowdown {
    /// The longest duration of a flush.
    pub flush: Nanos,
    /// The earliest time at which the slowdown can end.
    pub until: Nanos,
}

/// Calls that do not return until the hang ends. Their changes take effect at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hang {
    /// The folders in which calls hang.
    pub folders: Vec<PathBuf>,
    /// Whether only flushes hang, while the page cache takes the writes.
    pub is_of_flushes: bool,
}

/// A lock on a file. It ends when its holder drops it, or when the holder's process ends.
#[derive(Debug)]
struct FileLock {
    owner: Arc<Life>,
    handle: Weak<()>,
}

impl FileLock {
    fn is_held(&self) -> bool {
        !self.owner.is_over() && self.handle.strong_count() > 0
    }
}

/// The kinds of call that change a disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Call {
    Append,
    Change,
    Flush,
}

#[derive(Debug)]
pub struct Disk {
    store: Store,
    /// Each power loss increments this.
    boot_id: u128,
    /// When a process first read the current boot id. It serves as the boot time.
    booted_at: Option<Nanos>,
    locks: BTreeMap<PathBuf, FileLock>,
    rng: SplitMix64,
    /// The least and the greatest duration of a flush while no slowdown is active.
    pub usual_flush: [Nanos; 2],
    /// The active slowdowns. A flush takes 75 to 100 % of the longest of their durations.
    pub slow_flushes: Vec<Slowdown>,
    pub hangs: Vec<Hang>,
    pub fuse: Option<Fuse>,
    /// The number of flushes that succeed before one fails.
    pub good_flushes: Option<u32>,
    /// Whether that failure drops the file's unflushed pages.
    pub drops_pages: bool,
    /// Whether the disk confirms the flushes of segments without doing them, until it loses power.
    pub fakes_flushes: bool,
    /// The quorum's log, if the disk does the same to it.
    pub faked_quorum_log: Option<PathBuf>,
    /// The numbers of the files that were opened as segments.
    segments: BTreeSet<usize>,
    /// The free space in bytes, if it is limited.
    pub room: Option<u64>,
    /// Whether the next power loss may keep later pages of a file without earlier ones.
    pub makes_holes: bool,
    /// The kinds of failure that have struck, of those that may wait for a disk call in vain.
    pub suffered: BTreeSet<&'static str>,
}

impl Disk {
    pub fn new(mut rng: SplitMix64) -> Self {
        let longest_flush = rng.one_of(&[MS / 10, MS / 2, 2 * MS]);
        Self {
            store: Store::default(),
            boot_id: 1,
            booted_at: None,
            locks: BTreeMap::new(),
            usual_flush: [longest_flush / 4, longest_flush],
            rng,
            slow_flushes: Vec::new(),
            hangs: Vec::new(),
            fuse: None,
            good_flushes: None,
            drops_pages: false,
            fakes_flushes: false,
            faked_quorum_log: None,
            segments: BTreeSet::new(),
            room: None,
            makes_holes: false,
            suffered: BTreeSet::new(),
        }
    }

    pub fn lose_power(&mut self) {
        self.boot_id += 1;
        self.booted_at = None;
        self.fakes_flushes = false;
        self.faked_quorum_log = None;

        let makes_holes = std::mem::take(&mut self.makes_holes);
        self.suffered.insert(if makes_holes { "holes" } else { "power-loss" });
        self.keep_random_changes(makes_holes);
    }

    /// Keeps a random part of the changes that were not flushed.
    fn keep_random_changes(&mut self, makes_holes: bool) {
        let Self { store, rng, .. } = self;
        // A directory keeps a prefix of its changes, as in a journaling file system.
        for directory in &mut store.directories {
            let kept = rng.below(directory.unflushed() + 1);
            directory.lose_power(|number, _| number < kept);
        }

        for file in &mut store.files {
            file.undo_overwrites(|| rng.ratio(2, 3));
            let Some(unflushed) = file.unflushed() else { continue };
            // Losing a few bytes is likelier than losing many, because the OS writes back older
            // data in the background.
            let kept = unflushed.saturating_sub(rng.spread(1, unflushed.max(1)));
            match rng.below(if makes_holes { 10 } else { 6 }) {
                0 => file.lose_power(DataFate::Written(unflushed)),
                1 | 2 => file.lose_power(DataFate::AsFlushed),
                3 | 4 => file.lose_power(DataFate::Written(kept)),
                5 => file.lose_power(DataFate::ZeroFilled(kept)),
                _ => file.lose_sectors(rng.ratio(1, 2), || rng.ratio(2, 3)),
            }
        }
    }

    fn fakes_flush_of(&self, file: usize) -> bool {
        let quorum_log = self.faked_quorum_log.as_ref().and_then(|path| self.store.find(path));
        let is_faked_segment = self.fakes_flushes && self.segments.contains(&file);
        is_faked_segment || quorum_log == Some(Node::File(file))
    }

    fn require_room(&mut self, bytes: u64) -> io::Result<()> {
        if self.room.is_none_or(|room| room >= bytes) {
            return Ok(());
        }
        self.suffered.insert("full-disk");
        Err(no_space())
    }

    /// Uses up room that [`Self::require_room`] has found to be there.
    fn take_room(&mut self, bytes: u64) {
        if let Some(room) = &mut self.room {
            *room -= bytes;
        }
    }

    /// Gives back the room of a file that is about to be removed or replaced.
    fn free(&mut self, path: &Path) {
        let Ok(file) = self.store.file(path) else { return };
        let content = &mut self.store.files[file];
        if content.more_names > 0 {
            content.more_names -= 1;
            return;
        }

        if let Some(room) = &mut self.room {
            *room += content.bytes.len() as u64 + content.allocated;
        }
    }

    /// Ends a slowdown with this duration of a flush. Of several, it is the one that is due first.
    pub fn speed_up(&mut self, flush: Nanos) {
        let slowdowns = self.slow_flushes.iter().enumerate();
        let matching = slowdowns.filter(|(_, slowdown)| slowdown.flush == flush);
        if let Some((position, _)) = matching.min_by_key(|(_, slowdown)| slowdown.until) {
            self.slow_flushes.remove(position);
        }
    }

    /// Picks the duration of a flush that begins at `begins`, which may be later than `now`. A
    /// slowdown that is still listed lasts at least until `now`.
    fn flush_duration(&mut self, now: Nanos, begins: Nanos) -> Nanos {
        let active = self.slow_flushes.iter().filter(|slowdown| begins <= slowdown.until.max(now));
        if let Some(slowest) = active.map(|slowdown| slowdown.flush).max() {
            return self.rng.between(slowest / 4 * 3, slowest);
        }

        let [least, greatest] = self.usual_flush;
        self.rng.between(least, greatest)
    }
}

/// A disk, and the process that uses it.
#[derive(Clone)]
pub struct Mount {
    pub disk: Arc<Mutex<Disk>>,
    pub life: Arc<Life>,
    pub executor: Arc<Executor>,
}

impl fmt::Debug for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the disk of machine {}", self.life.machine_id)
    }
}

impl Mount {
    fn disk(&self) -> io::Result<MutexGuard<'_, Disk>> {
        if self.life.is_over() { Err(ended()) } else { Ok(lock(&self.disk)) }
    }

    /// Blocks the calling task if this call hangs. The simulator's own tools are spared.
    fn suffer_hang(&self, disk: &Disk, call: Call, path: &Path) {
        let applies = |hang: &Hang| {
            (call == Call::Flush || !hang.is_of_flushes)
                && hang.folders.iter().any(|folder| path.starts_with(folder))
        };
        if self.life.machine_id != 0 && disk.hangs.iter().any(applies) {
            self.executor.hang();
        }
    }

    /// Makes a call that changes the disk at `path`. If the process crashes during the call, the
    /// change may not take effect.
    fn call<T>(
        &self,
        call: Call,
        path: &Path,
        work: impl FnOnce(&mut Disk) -> io::Result<T>,
    ) -> io::Result<T> {
        let disk = &mut *self.disk()?;
        self.suffer_hang(disk, call, path);
        let Some(fuse) = &mut disk.fuse else { return work(disk) };
        if call == Call::Append && fuse.skips_appends {
            return work(disk);
        }
        if fuse.calls > 0 {
            fuse.calls -= 1;
            return work(disk);
        }

        // The countdown has run out, so the process ends during this call.
        self.life.end(fuse.termination.clone());
        if fuse.termination == Termination::Crash {
            disk.suffered.insert("crash-at-write");
        }
        disk.fuse = None;

        // A write sees that the process has ended, and decides itself how much of it takes effect.
        // Any other call takes effect in half of the cases.
        if call == Call::Append || disk.rng.ratio(1, 2) {
            drop(work(disk));
        }
        Err(ended())
    }

    fn flush_file(&self, file: usize, path: &Path) -> io::Result<()> {
        if self.disk().is_ok_and(|disk| disk.fakes_flush_of(file)) {
            return Ok(());
        }

        let flushed = self.flush_by(path, |store| {
            store.files[file].flush();
            Ok(())
        });
        let disk = &mut *self.disk()?;
        if flushed.is_err() && disk.drops_pages {
            let drops_all = disk.rng.ratio(1, 2);
            disk.store.files[file].drop_pages(|| drops_all || disk.rng.ratio(1, 2));
        }
        flushed
    }

    /// Charges the time of a flush, and then lets `work` make data durable unless the flush fails.
    fn flush_by(
        &self,
        path: &Path,
        work: impl FnOnce(&mut Store) -> io::Result<()>,
    ) -> io::Result<()> {
        self.call(Call::Flush, path, |disk| {
            // The simulated clock stands still while a task runs, so add the time of the task's
            // earlier disk calls.
            let begins = self.executor.task_time();
            self.executor.charge(disk.flush_duration(self.executor.now(), begins));

            let fails = disk.good_flushes == Some(0);
            disk.good_flushes = disk.good_flushes.and_then(|count| count.checked_sub(1));
            if !fails {
                return work(&mut disk.store);
            }
            disk.suffered.insert(if disk.drops_pages { "dropped-pages" } else { "failed-flush" });
            Err(io::Error::other(FAILED_FLUSH))
        })
    }
}

fn no_space() -> io::Error {
    io::Error::new(ErrorKind::StorageFull, NO_SPACE)
}

fn ended() -> io::Error {
    io::Error::other("the process has ended")
}

impl Files for Mount {
    fn open(&self, path: &Path, mode: Open) -> io::Result<Arc<dyn File>> {
        let file = match mode {
            Open::Create => self.call(Call::Change, path, |disk| {
                disk.require_room(1)?;
                disk.store.create_file(path)
            })?,
            Open::Read | Open::Append | Open::InPlace => self.disk()?.store.file(path)?,
        };
        if path.extension().is_some_and(|extension| extension == "log") {
            self.disk()?.segments.insert(file);
        }
        Ok(Arc::new(Handle { mount: self.clone(), file, path: path.to_owned(), mode }))
    }

    fn entry(&self, path: &Path) -> io::Result<Option<Entry>> {
        Ok(self.disk()?.store.entry(path))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<(String, bool)>> {
        self.disk()?.store.list(directory)
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        self.disk()?.store.canonical(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.call(Call::Change, path, |disk| disk.store.create_directory(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(Call::Change, to, |disk| {
            disk.free(to);
            disk.store.rename(from, to)
        })
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(Call::Change, to, |disk| {
            let file = disk.store.file(from)?;
            disk.store.files[file].more_names += 1;
            disk.store.set(to, Some(Node::File(file)))
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.call(Call::Change, path, |disk| {
            disk.free(path);
            disk.store.file(path)?;
            disk.store.set(path, None)
        })
    }

    /// Removes the entries one by one, so that a crash can leave some of them.
    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        for (name, is_directory) in self.list(path)? {
            let inner = path.join(name);
            if is_directory {
                self.remove_directory(&inner)?;
            } else {
                self.remove(&inner)?;
            }
        }
        self.call(Call::Change, path, |disk| disk.store.set(path, None))
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.flush_by(path, |store| store.directory(path).map(Directory::flush))
    }

    fn flush(&self, path: &Path) -> io::Result<()> {
        let file = self.disk()?.store.file(path)?;
        self.flush_file(file, path)
    }

    fn flush_all(&self, directory: &Path) -> io::Result<()> {
        self.flush_by(directory, |store| {
            store.flush_all();
            Ok(())
        })
    }

    fn evict(&self, path: &Path) -> io::Result<()> {
        let store = &mut self.disk()?.store;
        let file = store.file(path)?;
        store.files[file].evict();
        Ok(())
    }

    /// Takes as long as a flush. It changes nothing, so no other failure waits for it.
    fn probe(&self, directory: &Path) -> io::Result<()> {
        let disk = &mut *self.disk()?;
        self.suffer_hang(disk, Call::Flush, directory);
        self.executor.charge(disk.flush_duration(self.executor.now(), self.executor.task_time()));
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Held> {
        let mut disk = self.disk()?;
        if disk.store.find(path).is_none() {
            disk.store.create_file(path)?;
        }
        if disk.locks.get(path).is_some_and(FileLock::is_held) {
            return Err(ErrorKind::WouldBlock.into());
        }

        let held = Arc::new(());
        let lock = FileLock { owner: self.life.clone(), handle: Arc::downgrade(&held) };
        disk.locks.insert(path.to_owned(), lock);
        Ok(Box::new(held))
    }

    fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        self.disk()?.store.stamp(path)
    }

    fn time(&self) -> Duration {
        Duration::from_nanos(self.executor.now())
    }

    fn boot(&self) -> Option<Boot> {
        let mut disk = self.disk().ok()?;
        let began = *disk.booted_at.get_or_insert(self.executor.now());
        Some(Boot { id: disk.boot_id, began: Duration::from_nanos(began) })
    }

    /// No tampering touches this directory. The boot id shows when its files are from another boot.
    fn memory(&self) -> Option<PathBuf> {
        let path = PathBuf::from(MEMORY);
        self.disk().ok()?.store.create_directory(&path).ok();
        Some(path)
    }

    fn space(&self, _directory: &Path) -> io::Result<[u64; 2]> {
        Ok([SIZE, self.disk()?.room.unwrap_or(SIZE)])
    }
}

#[derive(Debug)]
struct Handle {
    mount: Mount,
    file: usize,
    /// The path at which the file was opened.
    path: PathBuf,
    mode: Open,
}

impl Handle {
    fn writable(&self) -> io::Result<&Mount> {
        if self.mode == Open::Read {
            Err(ErrorKind::PermissionDenied.into())
        } else {
            Ok(&self.mount)
        }
    }
}

impl File for Handle {
    fn len(&self) -> io::Result<u64> {
        Ok(self.mount.disk()?.store.files[self.file].bytes.len() as u64)
    }

    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<()> {
        self.mount.disk()?.store.files[self.file].read_at(bytes, position)
    }

    fn append_some(&self, bytes: &[u8]) -> io::Result<usize> {
        self.writable()?.call(Call::Append, &self.path, |disk| {
            disk.require_room(1)?;
            let mut count = disk.room.unwrap_or(u64::MAX).min(bytes.len() as u64);
            // If the process dies in this call, it writes nothing, a part or all.
            if self.mount.life.is_over() {
                let torn = disk.rng.between(0, count);
                count = disk.rng.one_of(&[0, torn, count]);
            }

            disk.take_room(count);
            let written = &bytes[..count as usize];
            self.mount.executor.add_to_digest(written);
            disk.store.files[self.file].bytes.extend_from_slice(written);
            disk.store.files[self.file].changed = self.mount.executor.now();
            Ok(written.len())
        })
    }

    /// Stores one byte, and counts the others as taken.
    fn allocate(&self, length: u64) -> io::Result<()> {
        self.writable()?.call(Call::Append, &self.path, |disk| {
            disk.require_room(length)?;
            disk.take_room(length);
            let content = &mut disk.store.files[self.file];
            content.bytes = vec![0];
            content.allocated = length - 1;
            Ok(())
        })
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.writable()?.call(Call::Append, &self.path, |disk| {
            let length = disk.store.files[self.file].bytes.len() as u64;
            let growth = (position + bytes.len() as u64).saturating_sub(length);
            disk.require_room(growth)?;

            // If the process dies in this call, it writes all or nothing.
            if !self.mount.life.is_over() || disk.rng.ratio(1, 2) {
                disk.take_room(growth);
                self.mount.executor.add_to_digest(bytes);
                let content = &mut disk.store.files[self.file];
                content.write_at(bytes, position as usize);
                content.changed = self.mount.executor.now();
            }
            Ok(())
        })
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.writable()?.call(Call::Change, &self.path, |disk| {
            disk.store.files[self.file].truncate(length as usize);
            disk.store.files[self.file].changed = self.mount.executor.now();
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.mount.flush_file(self.file, &self.path)
    }
}
