//! A file system in memory, which can be cloned and compared, can fail at a chosen call, and can
//! lose power.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::io::{self, ErrorKind};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use klog_host::{Boot, Entry, File, Files, Held, Open, Stamp};

use super::faulty::{Fault, FaultOn, Faults};
use super::store::{Content, DataFate, Directory, Node, Store};
use super::{FsDisk, TMP_SUFFIX};

/// The path of the disk's top directory.
const TOP: &str = "memory";

/// A disk in memory. It dereferences to its top directory.
///
/// A clone is an independent disk, and shares the files that neither has changed. Two disks are
/// equal if a process would find the same files on them, now and after any power loss.
pub struct MemDisk {
    mount: Mount,
    top: FsDisk,
}

#[derive(Clone, Debug, Default)]
struct State {
    current: Arc<Version>,
    /// The number of calls that may have changed the files.
    changes: u64,
    faults: Faults,
    /// Each state that the files have been in, while those are recorded.
    moments: Option<Vec<Arc<Version>>>,
}

/// One state of the files.
#[derive(Debug, Default)]
struct Version {
    store: Store,
    /// The result of [`Store::describe`].
    description: OnceLock<Vec<u8>>,
}

/// Only a version that is about to change is cloned, so the description is not.
impl Clone for Version {
    fn clone(&self) -> Self {
        Self { store: self.store.clone(), description: OnceLock::new() }
    }
}

impl Version {
    fn description(&self) -> &[u8] {
        self.description.get_or_init(|| self.store.describe())
    }
}

/// Whether the unflushed changes to one directory entry survive a power loss.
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
    pub const ALL: Self = Self::bytes(u64::MAX);

    /// All directory changes and truncations survive, as do the first `written` unflushed bytes.
    pub const fn bytes(written: u64) -> Self {
        Self { data: DataFate::Written(written), entry: EntryFate::Changed }
    }
}

/// A file whose bytes or name have unflushed changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnflushedFile<'a> {
    /// Its name within its directory.
    pub name: &'a str,
    /// Length of the prefix that survives any power loss.
    pub durable: u64,
    /// The number of unflushed bytes after the durable prefix.
    pub written: u64,
}

impl MemDisk {
    /// An empty disk.
    pub fn new() -> Self {
        let mut state = State::default();
        state.store_mut().create_directory(Path::new(TOP)).expect("it is a plain name");
        state.store_mut().flush_all();
        Self::with(state)
    }

    fn with(state: State) -> Self {
        let mount = Mount(Arc::new(Mutex::new(state)));
        let files: Arc<dyn Files> = Arc::new(mount.clone());
        Self { top: FsDisk::existing_on(&files, TOP), mount }
    }

    /// A number that differs from its last value if the files have changed.
    pub fn changes(&self) -> u64 {
        self.mount.state().changes
    }

    /// Simulates a power loss, in which `keep` decides what survives of each unflushed change.
    pub fn power_loss(&mut self, mut keep: impl FnMut(&UnflushedFile<'_>) -> Survival) {
        self.top = self.top.clone();
        let mut state = self.mount.state();
        if state.current.store.is_flushed() {
            return;
        }

        let store = state.store_mut();
        for directory in store.directories.iter_mut().filter(|it| it.unflushed() > 0) {
            directory.lose_power(|_, name| {
                keep(&UnflushedFile { name, durable: 0, written: 0 }).entry == EntryFate::Changed
            });
        }
        for (name, node) in store.directories.iter().flat_map(|directory| &directory.names) {
            if let Node::File(file) = *node
                && let Some(written) = store.files[file].unflushed()
            {
                let durable = store.files[file].flushed() as u64;
                store.files[file].lose_power(keep(&UnflushedFile { name, durable, written }).data);
            }
        }
        // The files that have lost their names are still in the store.
        store.flush_all();
    }

    /// Flips the bits of `mask` in one byte, like a failing medium. Panics if there is no such
    /// byte.
    pub fn flip(&mut self, name: &str, position: u64, mask: u8) {
        let mut state = self.mount.state();
        let store = state.store_mut();
        let file = store.file(&self.top.root().join(name)).expect("the file exists");
        store.files[file].bytes[position as usize] ^= mask;
    }

    // ---- Failures ----

    /// Schedules a fault; counting starts now.
    pub fn arm(&mut self, fault: Fault) {
        self.mount.state().faults = Faults::Armed(fault);
    }

    /// Clears any armed or permanent fault.
    pub fn heal(&mut self) {
        self.mount.state().faults = Faults::None;
    }

    // ---- Crash points ----

    /// Starts to record every state in which a crash could leave the disk: before, between and
    /// within the calls that change it.
    pub fn record(&mut self) {
        self.mount.state().moments = Some(Vec::new());
    }

    /// Whether [`Self::record`] was called.
    pub fn is_recorded(&self) -> bool {
        self.mount.state().moments.is_some()
    }

    /// Returns the recorded states since the last call, including the current one. Consecutive
    /// states differ.
    pub fn take_moments(&mut self) -> Vec<Self> {
        let mut state = self.mount.state();
        let mut moments = state.moments.as_mut().map_or_default(std::mem::take);
        moments.push(state.current.clone());
        moments.dedup_by(|one, other| one.description() == other.description());
        let disk = |current| Self::with(State { current, ..State::default() });
        moments.into_iter().map(disk).collect()
    }

    /// Returns a disk with the same files, but without a fault or a recording.
    #[must_use]
    pub fn plain_copy(&self) -> Self {
        Self::with(State { current: self.version(), ..State::default() })
    }

    fn version(&self) -> Arc<Version> {
        self.mount.state().current.clone()
    }
}

impl Default for MemDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl Clone for MemDisk {
    fn clone(&self) -> Self {
        Self::with(self.mount.state().clone())
    }
}

impl PartialEq for MemDisk {
    fn eq(&self, other: &Self) -> bool {
        self.version().description() == other.version().description()
    }
}

impl Eq for MemDisk {}

impl Hash for MemDisk {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.version().description().hash(hasher);
    }
}

impl fmt::Debug for MemDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.version().store.fmt(f)
    }
}

impl Deref for MemDisk {
    type Target = FsDisk;

    fn deref(&self) -> &FsDisk {
        &self.top
    }
}

impl DerefMut for MemDisk {
    fn deref_mut(&mut self) -> &mut FsDisk {
        &mut self.top
    }
}

impl State {
    /// Records the current state, and returns the store for a change.
    fn store_mut(&mut self) -> &mut Store {
        self.changes += 1;
        if let Some(moments) = &mut self.moments {
            moments.push(self.current.clone());
        }
        let version = Arc::make_mut(&mut self.current);
        version.description.take();
        &mut version.store
    }
}

/// The disk as a process uses it. It has no clock and no locks, and never runs out of room.
#[derive(Clone)]
struct Mount(Arc<Mutex<State>>);

impl fmt::Debug for Mount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a disk in memory")
    }
}

impl Mount {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read<T>(&self, work: impl FnOnce(&Store) -> T) -> T {
        work(&self.state().current.store)
    }

    /// Makes a call other than an append, unless a fault strikes it.
    fn change<T>(
        &self,
        call: FaultOn,
        work: impl FnOnce(&mut Store) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.state();
        state.faults.count(call).map_err(|_| ErrorKind::Other)?;
        work(state.store_mut())
    }

    fn change_file(
        &self,
        call: FaultOn,
        file: usize,
        work: impl FnOnce(&mut Content),
    ) -> io::Result<()> {
        self.change(call, |store| {
            work(&mut store.files[file]);
            Ok(())
        })
    }
}

impl Files for Mount {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let file = match how {
            Open::Create => self.change(FaultOn::Change, |store| store.create_file(path))?,
            Open::Read | Open::Append | Open::InPlace => self.read(|store| store.file(path))?,
        };
        let is_temporary = path.as_os_str().as_encoded_bytes().ends_with(TMP_SUFFIX.as_bytes());
        Ok(Arc::new(Handle { mount: self.clone(), file, is_temporary }))
    }

    fn entry(&self, path: &Path) -> io::Result<Option<Entry>> {
        Ok(self.read(|store| store.entry(path)))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<(String, bool)>> {
        self.read(|store| store.list(directory))
    }

    fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        self.read(|store| store.canonical(path))
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.change(FaultOn::Change, |store| store.create_directory(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(FaultOn::Change, |store| store.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.change(FaultOn::Change, |store| store.file(path).and_then(|_| store.set(path, None)))
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.change(FaultOn::Change, |store| store.set(path, None))
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.change(FaultOn::Sync, |store| store.directory(path).map(Directory::flush))
    }

    fn flush(&self, path: &Path) -> io::Result<()> {
        self.change_file(FaultOn::Sync, self.read(|store| store.file(path))?, Content::flush)
    }

    fn flush_all(&self, _directory: &Path) -> io::Result<()> {
        self.change(FaultOn::Sync, |store| {
            store.flush_all();
            Ok(())
        })
    }

    fn evict(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn probe(&self, _directory: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, _path: &Path) -> io::Result<Held> {
        Ok(Box::new(()))
    }

    fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        self.read(|store| store.stamp(path))
    }

    fn time(&self) -> Duration {
        Duration::ZERO
    }

    fn boot(&self) -> Option<Boot> {
        None
    }

    fn space(&self, _directory: &Path) -> io::Result<[u64; 2]> {
        Ok([u64::MAX; 2])
    }
}

#[derive(Debug)]
struct Handle {
    mount: Mount,
    file: usize,
    /// Whether the file is to be renamed into place. Nothing reads it before, so its torn writes
    /// are not recorded.
    is_temporary: bool,
}

impl File for Handle {
    fn len(&self) -> io::Result<u64> {
        Ok(self.mount.read(|store| store.files[self.file].bytes.len() as u64))
    }

    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<()> {
        self.mount.read(|store| store.files[self.file].read_at(bytes, position))
    }

    fn append_some(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.mount.state();
        let counted = state.faults.count(FaultOn::Write);
        let length = counted.err().map_or(bytes.len(), |tear| bytes.len().min(tear as usize));

        // A recorded append is made in pieces, so that each torn state is recorded too. In a batch,
        // the base offset ends at byte 8, the length at 12, the leader epoch at 16, the checksum at
        // 21, and the header at 61.
        let mut ends = vec![length];
        if state.moments.is_some() && !self.is_temporary {
            ends.extend([1, 8, 12, 16, 21, 61, length / 2, length.saturating_sub(1)]);
            ends.sort_unstable();
        }
        let mut written = 0;
        for end in ends.into_iter().filter(|end| *end <= length) {
            state.store_mut().files[self.file].bytes.extend_from_slice(&bytes[written..end]);
            written = end;
        }
        counted.map(|()| length).map_err(|_| ErrorKind::StorageFull.into())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.truncate(length)
    }

    fn write_at(&self, _bytes: &[u8], _position: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.mount.change_file(FaultOn::Change, self.file, |file| file.truncate(length as usize))
    }

    fn sync(&self) -> io::Result<()> {
        self.mount.change_file(FaultOn::Sync, self.file, Content::flush)
    }
}
