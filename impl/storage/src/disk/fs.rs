//! A directory of a file system: the real one, or a simulated broker's.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog_host::os::{Kept, OsFiles, may_lend};
use klog_host::{DiskSpace, Entry, File, Files, Held, Open};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{Disk, DiskError, DiskOp};

/// See [`FsDisk::lock`].
#[derive(Clone, Debug)]
pub struct Lock(#[expect(dead_code, reason = "it is held")] Arc<Held>);

/// A lock has no state that could tell it from another.
impl PartialEq for Lock {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Lock {}

impl Hash for Lock {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// Lets this process open as many files as the system allows. Each connection needs a descriptor,
/// and the default limit on macOS is 256.
pub fn raise_file_limit() {
    /// The limit that macOS always grants. macOS reports no hard limit, but may reject an unlimited
    /// soft limit.
    const OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    if raise(maximum).is_err() && current.is_some_and(|limit| limit < OPEN_MAX) {
        raise(Some(OPEN_MAX)).ok();
    }
}

/// Returns the first of these paths that resolves to the same directory as an earlier one.
pub fn named_twice<'a>(files: &dyn Files, paths: &'a [PathBuf]) -> Option<&'a PathBuf> {
    let mut seen = std::collections::BTreeSet::new();
    paths.iter().find(|path| files.canonical(path).is_ok_and(|real| !seen.insert(real)))
}

/// The files of one directory of the file system. File contents are flushed with an `fsync` of the
/// file, and directory entries with an `fsync` of the directory. The latter works only on Unix.
#[derive(Debug)]
pub struct FsDisk {
    system: Arc<dyn Files>,
    root: PathBuf,
    /// The cached handles, by file name. The host closes one if it needs the descriptor for another
    /// file, and the file is then opened again.
    files: BTreeMap<String, Kept>,
    /// The sorted names of the files, if this is a [listed](Self::listed) view.
    listing: Option<Vec<String>>,
}

/// Which entries of a directory to list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    Files,
    Directories,
}

/// The clone shares the directory, but has its own file handles.
impl Clone for FsDisk {
    fn clone(&self) -> Self {
        Self::existing_on(&self.system, &self.root)
    }
}

/// Only the path is compared, and not the files.
impl PartialEq for FsDisk {
    fn eq(&self, other: &Self) -> bool {
        self.root.as_os_str() == other.root.as_os_str()
    }
}

impl Eq for FsDisk {}

impl Hash for FsDisk {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.root.as_os_str().hash(hasher);
    }
}

impl FsDisk {
    /// Opens `root`, creating it and its parents if needed. Fails if `root` is not writable. The
    /// parent of each new directory is synced, so that the new directory survives a power loss.
    pub fn open(root: impl Into<PathBuf>) -> Result<Self, DiskError> {
        Self::open_on(&OsFiles::shared(), root)
    }

    pub fn open_on(system: &Arc<dyn Files>, root: impl Into<PathBuf>) -> Result<Self, DiskError> {
        let root = root.into();
        let created = system.create_directory_durably(&root);
        created.map_err(|e| DiskError::new(DiskOp::OpenDirectory, root.clone(), e))?;
        Ok(Self::existing_on(system, root))
    }

    /// Opens `root` for reading. The directory is neither created nor checked, and may be
    /// read-only.
    pub fn existing(root: impl Into<PathBuf>) -> Self {
        Self::existing_on(&OsFiles::shared(), root)
    }

    pub fn existing_on(system: &Arc<dyn Files>, root: impl Into<PathBuf>) -> Self {
        Self { system: system.clone(), root: root.into(), files: BTreeMap::new(), listing: None }
    }

    /// Returns a view for reading only, which knows without a system call that a file is missing. A
    /// clone of it is an ordinary directory again.
    pub fn listed(&self) -> Result<Self, DiskError> {
        Ok(Self { listing: Some(self.list()?), ..self.clone() })
    }

    /// The file system that holds the directory.
    pub fn system(&self) -> &Arc<dyn Files> {
        &self.system
    }

    /// The subdirectory of this name, which need not exist.
    #[must_use]
    pub fn subdirectory(&self, name: &str) -> Self {
        Self::existing_on(&self.system, self.path(name))
    }

    /// How much may still be written to the directory.
    pub fn disk_space(&self) -> DiskSpace {
        self.system.disk_space(&self.root)
    }

    /// The sorted names of the subdirectories.
    pub fn directories(&self) -> Result<Vec<String>, DiskError> {
        self.names(Listed::Directories)
    }

    fn names(&self, listed: Listed) -> Result<Vec<String>, DiskError> {
        let of_directories = listed == Listed::Directories;
        let fail = |e| DiskError::new(DiskOp::List, self.root.clone(), e);
        let entries = self.system.list(&self.root).map_err(fail)?;
        let wanted =
            entries.into_iter().filter(|(_, is_directory)| *is_directory == of_directories);
        Ok(wanted.map(|(name, _)| name).collect())
    }

    /// Durably creates the directory `name` in this one, which must be durable itself.
    pub fn create_directory(&mut self, name: &str) -> Result<Self, DiskError> {
        let path = self.path(name);
        self.system.create_directory(&path).map_err(self.fail(DiskOp::OpenDirectory, name))?;
        self.sync_dir()?;
        Ok(Self::existing_on(&self.system, path))
    }

    /// Removes the directory `name`, if it exists. The directory is first durably renamed to
    /// `aside`, so that a crash cannot leave a partly deleted directory under `name`.
    pub fn remove_directory(&self, name: &str, aside: &str) -> Result<(), DiskError> {
        self.remove_directories([(name.to_owned(), aside.to_owned())])
    }

    /// Like [`Self::remove_directory`] for each pair, with one flush for all.
    pub(crate) fn remove_directories(
        &self,
        pairs: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), DiskError> {
        let exists = |name: &str| self.system.exists(&self.path(name));
        let remove = |name: &str| {
            self.system.remove_directory(&self.path(name)).map_err(self.fail(DiskOp::Remove, name))
        };
        let pairs: Vec<_> = pairs.into_iter().filter(|(name, _)| exists(name)).collect();
        if pairs.is_empty() {
            return Ok(());
        }

        for (name, aside) in &pairs {
            if exists(aside) {
                remove(aside)?;
            }
            self.system
                .rename(&self.path(name), &self.path(aside))
                .map_err(self.fail(DiskOp::Remove, name))?;
        }

        self.clone().sync_dir()?;
        pairs.iter().try_for_each(|(_, aside)| remove(aside))
    }

    /// Locks the file `name` until the result is dropped. The lock excludes other processes,
    /// including Kafka's JVM, and a second call in this process. Nothing else in this process may
    /// open the file meanwhile, because closing it would release the lock.
    pub fn lock(&self, name: &str) -> Result<Lock, DiskError> {
        let held = self.system.lock(&self.path(name)).map_err(self.fail(DiskOp::Open, name))?;
        Ok(Lock(Arc::new(held)))
    }

    /// Returns the user id of the directory's owner if this process creates files as root and
    /// another user owns the directory.
    pub fn owner_below_root(&self) -> Option<u32> {
        let ours = tempfile::tempfile_in(&self.root).and_then(|file| file.metadata()).ok()?;
        let owner = self.root.metadata().ok()?.uid();
        (ours.uid() == 0 && owner != 0).then_some(owner)
    }

    /// The directory's path, as it was given.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns a function that adds the operation and the file's path to an error.
    fn fail(&self, op: DiskOp, name: &str) -> impl FnOnce(io::Error) -> DiskError {
        move |e| DiskError::new(op, self.path(name), e)
    }

    /// Calls `work` with the file, opening it unless a handle is cached.
    fn with_file<T>(
        &mut self,
        op: DiskOp,
        name: &str,
        work: impl FnOnce(&Arc<dyn File>) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        let file = match self.cached(name) {
            Some(file) => Ok(file),
            None => self.open_and_cache(name, Open::Append),
        };
        file.and_then(|file| work(&file)).map_err(self.fail(op, name))
    }

    fn cached(&self, name: &str) -> Option<Arc<dyn File>> {
        self.files.get(name)?.get()
    }

    fn open_and_cache(&mut self, name: &str, how: Open) -> io::Result<Arc<dyn File>> {
        let file = self.system.open(&self.path(name), how)?;
        self.files.insert(name.to_owned(), Kept::new(file.clone()));
        Ok(file)
    }
}

impl Disk for FsDisk {
    fn create(&mut self, name: &str) -> Result<(), DiskError> {
        self.open_and_cache(name, Open::Create).map(drop).map_err(self.fail(DiskOp::Create, name))
    }

    fn open(&mut self, name: &str) -> Result<u64, DiskError> {
        self.with_file(DiskOp::Open, name, |file| file.len())
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.with_file(DiskOp::Append, name, |file| file.append(bytes))
    }

    fn read_at(&self, name: &str, pos: u64, len: u64) -> Result<Cow<'_, [u8]>, DiskError> {
        let read = || {
            let file = match self.cached(name) {
                Some(file) => file,
                None => self.system.open(&self.path(name), Open::Read)?,
            };

            // Never allocate more than the file's size, whatever `len` is.
            let file_length = file.len()?;
            if pos.checked_add(len).is_none_or(|end| end > file_length) {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let mut bytes = vec![0; len as usize];
            file.read_at(&mut bytes, pos).map(|()| Cow::Owned(bytes))
        };
        read().map_err(self.fail(DiskOp::Read, name))
    }

    fn len(&self, name: &str) -> Result<Option<u64>, DiskError> {
        if let Some(names) = &self.listing
            && names.binary_search_by(|listed| listed.as_str().cmp(name)).is_err()
        {
            return Ok(None);
        }

        let length = |entry| if let Entry::File(length) = entry { length } else { 0 };
        let found = match self.cached(name) {
            Some(file) => file.len().map(Some),
            None => self.system.entry(&self.path(name)).map(|entry| entry.map(length)),
        };
        found.map_err(self.fail(DiskOp::Read, name))
    }

    fn truncate(&mut self, name: &str, len: u64) -> Result<(), DiskError> {
        self.with_file(DiskOp::Truncate, name, |file| {
            if len > file.len()? {
                return Err(io::ErrorKind::InvalidInput.into());
            }
            file.truncate(len)
        })
    }

    fn sync_file(&mut self, name: &str) -> Result<(), DiskError> {
        self.with_file(DiskOp::SyncFile, name, |file| file.sync())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let renamed = self.system.rename(&self.path(from), &self.path(to));
        renamed.map_err(self.fail(DiskOp::Rename, from))?;
        self.files.remove(to);
        self.files.remove(from);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        self.system.remove(&self.path(name)).map_err(self.fail(DiskOp::Remove, name))?;
        self.files.remove(name);
        Ok(())
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        let synced = self.system.sync_directory(&self.root);
        synced.map_err(|e| DiskError::new(DiskOp::SyncDirectory, self.root.clone(), e))
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        match &self.listing {
            Some(names) => Ok(names.clone()),
            None => self.names(Listed::Files),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    fn directory(&self) -> Option<&FsDisk> {
        Some(self)
    }

    fn share(&mut self, name: &str) -> Result<Option<Arc<dyn File>>, DiskError> {
        self.with_file(DiskOp::Read, name, |file| Ok(may_lend(&**file).then(|| file.clone())))
    }
}

/// The sorted names of the files in a directory. Read-only.
pub fn files_in(root: &Path) -> Result<Vec<String>, DiskError> {
    FsDisk::existing(root).list()
}
