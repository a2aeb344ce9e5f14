//! A directory of the file system.

mod lock;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{Disk, DiskError, DiskOp, MemDisk};
pub use lock::Lock;

/// Lets this process open as many files as the system allows. Each segment and each connection
/// takes one, and macOS starts a process with 256.
pub fn raise_file_limit() {
    /// What macOS always grants. It reports no hard limit, but may refuse an unlimited soft one.
    const OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    if raise(maximum).is_err() && current.is_some_and(|it| it < OPEN_MAX) {
        raise(Some(OPEN_MAX)).ok();
    }
}

/// The first of these paths that leads to the same place as an earlier one.
pub(crate) fn named_twice(paths: &[PathBuf]) -> Option<&PathBuf> {
    let mut seen = std::collections::BTreeSet::new();
    paths.iter().find(|path| path.canonicalize().is_ok_and(|real| !seen.insert(real)))
}

/// The files of one directory of the file system. Flushes are real: `fsync` of the file, and of
/// the directory for names. Unix only, because a directory must be flushed.
#[derive(Debug)]
pub struct FsDisk {
    root: PathBuf,
    files: BTreeMap<String, Arc<File>>,
}

/// The clone shares the directory, but has its own file handles.
impl Clone for FsDisk {
    fn clone(&self) -> Self {
        Self { root: self.root.clone(), files: BTreeMap::new() }
    }
}

impl FsDisk {
    /// Opens `root`, creating it and its parents if needed. A new directory's parent is synced, or
    /// a power loss could remove it with all its flushed files. Fails now, rather than at the first
    /// append, if the directory is not writable.
    pub fn open(root: impl Into<PathBuf>) -> Result<Self, DiskError> {
        let root = root.into();
        let created = create_dir_durably(&root).and_then(|()| tempfile::tempfile_in(&root));
        created.map_err(|e| DiskError::new(DiskOp::OpenDirectory, root.clone(), e))?;
        Ok(Self { root, files: BTreeMap::new() })
    }

    /// For reading `root`, which is neither created nor checked, and may be read-only.
    pub fn existing(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into(), files: BTreeMap::new() }
    }

    /// The sorted names of its directories.
    pub fn directories(&self) -> Result<Vec<String>, DiskError> {
        names_in(&self.root, |entry| Ok(entry.path().is_dir()))
    }

    /// Removes a directory if it is there. It is first renamed to `aside`, durably, so that a crash
    /// leaves no part of it under its name.
    pub fn remove_directory(&self, name: &str, aside: &str) -> Result<(), DiskError> {
        let (path, aside) = (self.path(name), self.path(aside));
        let remove = || {
            if aside.exists() {
                fs::remove_dir_all(&aside)?;
            }
            fs::rename(&path, &aside)?;
            File::open(&self.root)?.sync_all()?;
            fs::remove_dir_all(&aside)
        };
        if path.exists() { remove().map_err(self.fail(DiskOp::Remove, name)) } else { Ok(()) }
    }

    /// Locks the file `name` until the result is dropped: against other processes, Java's among
    /// them, and against a second call in this one. Nothing else in this process may open the file
    /// meanwhile, because closing it would release the lock.
    pub fn lock(&self, name: &str) -> Result<Lock, DiskError> {
        Lock::take(&self.path(name)).map_err(self.fail(DiskOp::Open, name))
    }

    /// The owner's user id, if that is not root and new files in it would be root's.
    pub fn owner_below_root(&self) -> Option<u32> {
        let ours = tempfile::tempfile_in(&self.root).and_then(|file| file.metadata()).ok()?;
        Some(self.root.metadata().ok()?.uid()).filter(|owner| ours.uid() == 0 && *owner != 0)
    }

    /// The path it was opened with.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// A handle that stays valid when the file is removed.
    pub(crate) fn share(&mut self, name: &str) -> Result<Arc<File>, DiskError> {
        self.file(DiskOp::Read, name).cloned()
    }

    fn fail(&self, op: DiskOp, name: &str) -> impl FnOnce(io::Error) -> DiskError {
        let path = self.path(name);
        move |e| DiskError::new(op, path, e)
    }

    /// The cached handle, opened on first use.
    fn file(&mut self, op: DiskOp, name: &str) -> Result<&mut Arc<File>, DiskError> {
        if !self.files.contains_key(name) {
            let opened = OpenOptions::new().read(true).append(true).open(self.path(name));
            let file = opened.map_err(self.fail(op, name))?;
            self.files.insert(name.to_owned(), Arc::new(file));
        }
        Ok(self.files.get_mut(name).expect("opened above"))
    }
}

impl Disk for FsDisk {
    fn create(&mut self, name: &str) -> Result<(), DiskError> {
        let created =
            OpenOptions::new().read(true).append(true).create_new(true).open(self.path(name));
        let file = created.map_err(self.fail(DiskOp::Create, name))?;
        self.files.insert(name.to_owned(), Arc::new(file));
        Ok(())
    }

    fn open(&mut self, name: &str) -> Result<u64, DiskError> {
        let meta = self.file(DiskOp::Open, name)?.metadata();
        meta.map(|m| m.len()).map_err(self.fail(DiskOp::Open, name))
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        let written = self.file(DiskOp::Append, name)?.write_all(bytes);
        written.map_err(self.fail(DiskOp::Append, name))
    }

    fn read_at(&self, name: &str, pos: u64, len: u64) -> Result<Cow<'_, [u8]>, DiskError> {
        let fail = |e| DiskError::new(DiskOp::Read, self.path(name), e);
        let opened;
        let file = if let Some(file) = self.files.get(name) {
            file
        } else {
            opened = File::open(self.path(name)).map_err(fail)?;
            &opened
        };
        // Never allocate more than the file's size, whatever `len` is.
        let have = file.metadata().map_err(fail)?.len();
        if pos.checked_add(len).is_none_or(|end| end > have) {
            return Err(fail(io::ErrorKind::UnexpectedEof.into()));
        }
        let mut bytes = vec![0; len as usize];
        file.read_exact_at(&mut bytes, pos).map_err(fail)?;
        Ok(Cow::Owned(bytes))
    }

    fn len(&self, name: &str) -> Result<Option<u64>, DiskError> {
        let meta = match self.files.get(name) {
            Some(file) => file.metadata(),
            None => fs::metadata(self.path(name)),
        };
        match meta {
            Ok(meta) => Ok(Some(meta.len())),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(self.fail(DiskOp::Read, name)(e)),
        }
    }

    fn truncate(&mut self, name: &str, len: u64) -> Result<(), DiskError> {
        let file = self.file(DiskOp::Truncate, name)?;
        let done = file.metadata().and_then(|meta| {
            if len > meta.len() {
                return Err(io::ErrorKind::InvalidInput.into());
            }
            file.set_len(len)
        });
        done.map_err(self.fail(DiskOp::Truncate, name))
    }

    fn sync_file(&mut self, name: &str) -> Result<(), DiskError> {
        let synced = self.file(DiskOp::SyncFile, name)?.sync_all();
        synced.map_err(self.fail(DiskOp::SyncFile, name))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let renamed = fs::rename(self.path(from), self.path(to));
        renamed.map_err(self.fail(DiskOp::Rename, from))?;
        self.files.remove(to);
        if let Some(file) = self.files.remove(from) {
            self.files.insert(to.to_owned(), file);
        }
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        fs::remove_file(self.path(name)).map_err(self.fail(DiskOp::Remove, name))?;
        self.files.remove(name);
        Ok(())
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        let synced = File::open(&self.root).and_then(|dir| dir.sync_all());
        synced.map_err(|e| DiskError::new(DiskOp::SyncDirectory, self.root.clone(), e))
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        files_in(&self.root)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }
}

/// The sorted names of the files in a directory. Read-only.
pub fn files_in(root: &Path) -> Result<Vec<String>, DiskError> {
    names_in(root, |entry| {
        let kind = entry.file_type()?;
        // Follow symlinks, and list dangling ones so that reading them fails.
        Ok(kind.is_file() || kind.is_symlink() && !entry.path().is_dir())
    })
}

/// Skips names that are not UTF-8.
fn names_in(
    root: &Path,
    is_wanted: impl Fn(&fs::DirEntry) -> io::Result<bool>,
) -> Result<Vec<String>, DiskError> {
    let fail = |e| DiskError::new(DiskOp::List, root.to_owned(), e);
    let mut names = Vec::new();
    for entry in fs::read_dir(root).map_err(fail)? {
        let entry = entry.map_err(fail)?;
        if is_wanted(&entry).map_err(fail)? {
            names.extend(entry.file_name().into_string());
        }
    }
    names.sort_unstable();
    Ok(names)
}

/// Copies these files into a [`MemDisk`], all durable. Its errors name `root`, which is never
/// modified.
pub fn copy_in_memory(root: &Path, names: &[String]) -> Result<MemDisk, DiskError> {
    let mut copy = MemDisk::rooted(root);
    for name in names {
        let path = root.join(name);
        let bytes = fs::read(&path).map_err(|e| DiskError::new(DiskOp::Read, path, e))?;
        copy.create(name)?;
        copy.append(name, &bytes)?;
        copy.sync_file(name)?;
    }
    copy.sync_dir()?;
    Ok(copy)
}

/// Like `create_dir_all`, but syncs the parent of each new directory.
fn create_dir_durably(root: &Path) -> io::Result<()> {
    // The parent of a bare name is the empty path, which means the current directory.
    let parent = |dir: &Path| match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Some(PathBuf::from(".")),
        parent => parent.map(Path::to_owned),
    };
    let missing = root.ancestors().take_while(|dir| !dir.exists());
    let parents: Vec<PathBuf> = missing.filter_map(parent).collect();
    fs::create_dir_all(root)?;
    parents.iter().try_for_each(|dir| File::open(dir)?.sync_all())
}
