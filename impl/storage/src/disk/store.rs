//! The contents of a disk in memory: which data is durable, and what a power loss can leave.
//!
//! Unit tests, replays and the simulator all keep their files here. The caller decides what each
//! failure destroys.
//!
//! A failure may flip flushed bits, which is called *rot*, or drop the pages of a failed flush. The
//! store remembers both, so that the simulator can count which records still have a good copy.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::{Deref, DerefMut, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use klog_host::{Entry, Stamp};

/// The unit of atomic writes, in bytes.
const SECTOR: usize = 512;

/// A file or a directory, by its number in the [`Store`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Node {
    File(usize),
    Directory(usize),
}

/// What a power loss leaves of one file's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DataFate {
    /// The file as last flushed: later appends and truncations are undone.
    AsFlushed,
    /// All truncations survive, and up to this many of the unflushed bytes.
    Written(u64),
    /// Like `Written`, but the file keeps its full length and the lost bytes read as zeros.
    ZeroFilled(u64),
}

/// The bytes of a file.
#[derive(Clone, Debug, Default)]
pub struct Content {
    /// What a running process reads.
    pub bytes: Vec<u8>,
    /// The length of the durable prefix of `bytes`.
    durable_length: usize,
    /// The bytes after `durable_length` that are still on disk, because their truncation was not
    /// flushed.
    truncated: Vec<u8>,
    /// The durable content of each sector that has been overwritten, by its position.
    overwritten: BTreeMap<usize, Vec<u8>>,
    /// When the file was last written, in nanoseconds.
    pub changed: u64,
    /// The room that the file takes beyond its bytes.
    pub allocated: u64,
    /// The number of hard links to the file, apart from the first.
    pub more_names: u32,
    /// The bits that have flipped, as a mask for each byte position.
    rot: BTreeMap<usize, u8>,
    dropped: Vec<Dropped>,
}

/// Bytes that are only in the page cache, because their flush failed. The disk has zeros there.
#[derive(Clone, Debug)]
struct Dropped {
    span: Range<usize>,
    /// Whether the count of copies knows of their loss.
    is_counted: bool,
}

impl Content {
    /// Returns the length of the durable prefix.
    pub fn flushed(&self) -> usize {
        self.durable_length
    }

    /// Returns the number of bytes after the durable prefix, or `None` if the last append and the
    /// last truncation are flushed.
    pub fn unflushed(&self) -> Option<u64> {
        let written = self.bytes.len() - self.durable_length;
        (written > 0 || !self.truncated.is_empty()).then_some(written as u64)
    }

    fn is_flushed(&self) -> bool {
        self.unflushed().is_none() && self.overwritten.is_empty()
    }

    /// Fills `bytes`, starting at `position`.
    pub fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<()> {
        let from_position = self.bytes.get(position as usize..).unwrap_or_default();
        bytes.copy_from_slice(from_position.get(..bytes.len()).ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    /// Returns the bytes without their flipped bits, and without the pages that count as dropped.
    pub fn written(&self) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        for (&position, mask) in &self.rot {
            bytes[position] ^= mask;
        }
        for dropped in self.dropped.iter().filter(|dropped| dropped.is_counted) {
            bytes[dropped.span.clone()].fill(0);
        }
        bytes
    }

    /// Whether a bit of these bytes has flipped.
    pub fn is_rotten(&self, span: &Range<usize>) -> bool {
        self.rot.range(span.clone()).any(|(_, mask)| *mask != 0)
    }

    /// The number of bytes with a flipped bit.
    pub fn rotten_bytes(&self) -> usize {
        self.rot.values().filter(|mask| **mask != 0).count()
    }

    /// Flips a flushed bit, and returns the position of its byte. `bit` counts modulo the number of
    /// flushed bits. Returns `None` if there are none.
    pub fn flip(&mut self, bit: usize) -> Option<usize> {
        let position = (bit / 8).checked_rem(self.durable_length)?;
        let mask = 1 << (bit % 8);
        self.bytes[position] ^= mask;
        *self.rot.entry(position).or_default() ^= mask;
        Some(position)
    }

    /// Returns the content as a backup restores it.
    #[must_use]
    pub fn restored(mut self, copied_at: Option<u64>) -> Self {
        self.evict();
        self.flush();
        Self { changed: copied_at.unwrap_or(self.changed), ..self }
    }

    /// Fails a flush as Linux does: the pages count as clean, although some were never written.
    /// `is_dropped` decides that for each unflushed sector in turn.
    pub fn drop_pages(&mut self, mut is_dropped: impl FnMut() -> bool) {
        let unflushed = self.durable_length..self.bytes.len();
        for sector in sectors_of(unflushed.clone()) {
            let span = sector.max(unflushed.start)..unflushed.end.min(sector + SECTOR);
            if !span.is_empty() && is_dropped() {
                self.dropped.push(Dropped { span, is_counted: false });
            }
        }
        self.flush();
    }

    /// Whether pages were dropped since the last call of [`Self::count_dropped`].
    pub fn has_uncounted_drop(&self) -> bool {
        self.dropped.iter().any(|dropped| !dropped.is_counted)
    }

    /// Makes [`Self::written`] show the dropped pages as lost.
    pub fn count_dropped(&mut self) {
        for dropped in &mut self.dropped {
            dropped.is_counted = true;
        }
    }

    /// Replaces the cached pages with what the disk holds.
    pub fn evict(&mut self) {
        for Dropped { span, .. } in std::mem::take(&mut self.dropped) {
            self.rot.retain(|position, _| !span.contains(position));
            self.bytes[span].fill(0);
        }
    }

    /// Writes in place, and extends the file if needed.
    pub fn write_at(&mut self, bytes: &[u8], position: usize) {
        let end = position + bytes.len();

        // A power loss can bring back the durable content of these sectors.
        for sector in sectors_of(position..end.min(self.durable_length)) {
            let old = &self.bytes[sector..self.durable_length.min(sector + SECTOR)];
            self.overwritten.entry(sector).or_insert_with(|| old.to_vec());
        }

        self.bytes.resize(end.max(self.bytes.len()), 0);
        self.bytes[position..end].copy_from_slice(bytes);
        self.rot.retain(|rotten, _| !(position..end).contains(rotten));
    }

    /// Sets the length of the file.
    pub fn truncate(&mut self, length: usize) {
        if length < self.durable_length {
            self.truncated.splice(..0, self.bytes[length..self.durable_length].iter().copied());
            self.durable_length = length;
        }

        self.bytes.resize(length, 0);
        self.rot.split_off(&length);
        self.dropped.retain_mut(|Dropped { span, .. }| {
            span.end = span.end.min(length);
            span.start < span.end
        });
    }

    /// Makes the bytes and the length durable.
    pub fn flush(&mut self) {
        self.durable_length = self.bytes.len();
        self.truncated = Vec::new();
        self.overwritten.clear();
    }

    /// Begins a power loss: empties the page cache, and gives the sectors that were overwritten in
    /// place their old content. `is_undone` decides that for each in turn.
    pub fn undo_overwrites(&mut self, mut is_undone: impl FnMut() -> bool) {
        self.evict();
        for (sector, old_sector) in std::mem::take(&mut self.overwritten) {
            if is_undone() {
                for (byte, old) in self.bytes.iter_mut().skip(sector).zip(old_sector) {
                    *byte = old;
                }
            }
        }
    }

    /// Loses a suffix of the unflushed bytes. What is left is durable.
    pub fn lose_power(&mut self, fate: DataFate) {
        let length = self.bytes.len();
        let end = |kept: u64| length.min(self.durable_length.saturating_add(kept as usize));
        match fate {
            DataFate::AsFlushed => {
                self.bytes.truncate(self.durable_length);
                self.bytes.append(&mut self.truncated);
            }
            DataFate::Written(kept) => self.bytes.truncate(end(kept)),
            DataFate::ZeroFilled(kept) => self.bytes[end(kept)..].fill(0),
        }
        self.flush();
    }

    /// Loses any of the unflushed sectors, which then have their truncated bytes, or zeros.
    /// `is_written` says whether a first sector that is partly durable survives, and `is_next`
    /// decides for each other one.
    pub fn lose_sectors(&mut self, mut is_written: bool, mut is_next: impl FnMut() -> bool) {
        for (index, position) in (self.durable_length..self.bytes.len()).enumerate() {
            if position.is_multiple_of(SECTOR) {
                is_written = is_next();
            }
            if !is_written {
                self.bytes[position] = self.truncated.get(index).copied().unwrap_or(0);
            }
        }
        self.flush();
    }
}

/// Returns the start of each sector, from the one that has `span.start` up to `span.end`.
fn sectors_of(span: Range<usize>) -> impl Iterator<Item = usize> {
    let first = span.start / SECTOR * SECTOR;
    (first..span.end).step_by(SECTOR)
}

/// An atomic change to a directory, which links or unlinks each of these names.
type Change = Vec<(String, Option<Node>)>;

/// The entries of a directory.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    /// What a running process sees.
    pub names: BTreeMap<String, Node>,
    durable: BTreeMap<String, Node>,
    unflushed: Vec<Change>,
}

impl Directory {
    /// Links or unlinks these names, without a flush.
    pub fn change(&mut self, change: Change) {
        apply(&mut self.names, &change);
        self.unflushed.push(change);
    }

    /// The number of changes since the last flush.
    pub fn unflushed(&self) -> usize {
        self.unflushed.len()
    }

    /// Makes the entries durable.
    pub fn flush(&mut self) {
        for change in self.unflushed.drain(..) {
            apply(&mut self.durable, &change);
        }
    }

    /// Undoes unflushed changes. `keeps` gets the number of a change and one of its names.
    pub fn lose_power(&mut self, mut keeps: impl FnMut(usize, &str) -> bool) {
        for (number, change) in self.unflushed.iter_mut().enumerate() {
            change.retain(|(name, _)| keeps(number, name));
        }
        self.flush();
        self.names.clone_from(&self.durable);
    }
}

fn apply(names: &mut BTreeMap<String, Node>, change: &Change) {
    for (name, node) in change {
        match node {
            Some(node) => names.insert(name.clone(), *node),
            None => names.remove(name),
        };
    }
}

/// A value that clones of a [`Store`] share until one of them changes it.
#[derive(Clone, Debug, Default)]
pub struct CopyOnWrite<T>(Arc<T>);

impl<T> From<T> for CopyOnWrite<T> {
    fn from(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Deref for CopyOnWrite<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for CopyOnWrite<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

/// All files and directories by number, including unlinked ones.
#[derive(Clone, Debug)]
pub struct Store {
    /// A number is never reused.
    pub files: Vec<CopyOnWrite<Content>>,
    /// Directory 0 is the root.
    pub directories: Vec<CopyOnWrite<Directory>>,
}

impl Default for Store {
    fn default() -> Self {
        Self { files: Vec::new(), directories: vec![CopyOnWrite::default()] }
    }
}

impl Store {
    /// Looks up a path. A relative one begins at the root too.
    pub fn find(&self, path: &Path) -> Option<Node> {
        let mut node = Node::Directory(0);
        for name in path.to_str()?.split('/') {
            if matches!(name, "" | ".") {
                continue;
            }
            let Node::Directory(directory) = node else { return None };
            node = *self.directories[directory].names.get(name)?;
        }
        Some(node)
    }

    /// Returns the number of the file at this path.
    pub fn file(&self, path: &Path) -> io::Result<usize> {
        match self.find(path).ok_or(ErrorKind::NotFound)? {
            Node::File(file) => Ok(file),
            Node::Directory(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    fn directory_number(&self, path: &Path) -> io::Result<usize> {
        match self.find(path).ok_or(ErrorKind::NotFound)? {
            Node::Directory(directory) => Ok(directory),
            Node::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// Returns the directory at this path.
    pub fn directory(&mut self, path: &Path) -> io::Result<&mut Directory> {
        let number = self.directory_number(path)?;
        Ok(&mut self.directories[number])
    }

    /// See [`klog_host::Files::entry`].
    pub fn entry(&self, path: &Path) -> Option<Entry> {
        Some(match self.find(path)? {
            Node::File(file) => Entry::File(self.files[file].bytes.len() as u64),
            Node::Directory(_) => Entry::Directory,
        })
    }

    /// See [`klog_host::Files::list`].
    pub fn list(&self, directory: &Path) -> io::Result<Vec<(String, bool)>> {
        let names = self.directories[self.directory_number(directory)?].names.iter();
        Ok(names.map(|(name, node)| (name.clone(), matches!(node, Node::Directory(_)))).collect())
    }

    /// See [`klog_host::Files::canonical`].
    pub fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        self.find(path).ok_or(ErrorKind::NotFound)?;
        Ok(Path::new("/").join(path).components().collect())
    }

    /// Returns the inode number and change time. A directory's change time is 0. `is_written` is
    /// always true, as after `cp` without `-p`.
    pub fn stamp(&self, path: &Path) -> io::Result<Stamp> {
        // Files and directories are numbered separately, so they take even and odd inode numbers.
        let (inode, changed) = match self.find(path).ok_or(ErrorKind::NotFound)? {
            Node::File(file) => (2 * file, self.files[file].changed),
            Node::Directory(directory) => (2 * directory + 1, 0),
        };
        Ok(Stamp {
            inode: inode as u64,
            changed: Duration::from_nanos(changed),
            is_written: true,
            mount: Some([1; 2]),
        })
    }

    /// Links the path to a node, or unlinks it if `node` is `None`.
    pub fn set(&mut self, path: &Path, node: Option<Node>) -> io::Result<()> {
        let (parent, name) = split(path)?;
        self.directory(parent)?.change(vec![(name, node)]);
        Ok(())
    }

    /// Creates an empty file, and returns its number.
    pub fn create_file(&mut self, path: &Path) -> io::Result<usize> {
        if self.find(path).is_some() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        self.set(path, Some(Node::File(self.files.len())))?;
        self.files.push(CopyOnWrite::default());
        Ok(self.files.len() - 1)
    }

    /// Creates a directory with its parents, unless it exists.
    pub fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        if self.find(path).is_none() {
            let (parent, _) = split(path)?;
            self.create_directory(parent)?;
            self.set(path, Some(Node::Directory(self.directories.len())))?;
            self.directories.push(CopyOnWrite::default());
        }
        self.directory_number(path).map(drop)
    }

    /// Renames a file or a directory. It replaces a file or an empty directory.
    pub fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let node = self.find(from).ok_or(ErrorKind::NotFound)?;
        if self.directory(to).is_ok_and(|existing| !existing.names.is_empty()) {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }

        // Only a rename within one directory is a single change, which a power loss cannot split.
        let (source, old) = split(from)?;
        let (target, new) = split(to)?;
        if source == target {
            self.directory(source)?.change(vec![(old, None), (new, Some(node))]);
            return Ok(());
        }
        self.set(to, Some(node))?;
        self.set(from, None)
    }

    /// Whether a power loss would change nothing.
    pub fn is_flushed(&self) -> bool {
        self.directories.iter().all(|directory| directory.unflushed.is_empty())
            && self.files.iter().all(|file| file.is_flushed())
    }

    /// Makes everything durable.
    pub fn flush_all(&mut self) {
        for directory in self.directories.iter_mut().filter(|it| it.unflushed() > 0) {
            directory.flush();
        }
        self.files.iter_mut().filter(|file| !file.is_flushed()).for_each(|file| file.flush());
    }

    /// Encodes the names and the bytes, both as written and as flushed. The numbers of the files
    /// are left out, so that equal disks have equal descriptions however they came about.
    pub fn describe(&self) -> Vec<u8> {
        let mut description = Vec::new();
        self.describe_node(Node::Directory(0), &mut description);
        description
    }

    fn describe_node(&self, node: Node, out: &mut Vec<u8>) {
        let add = |out: &mut Vec<u8>, tag: u8, bytes: &[u8]| {
            out.push(tag);
            out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
            out.extend_from_slice(bytes);
        };
        let directory = match node {
            Node::Directory(directory) => &self.directories[directory],
            Node::File(file) => {
                let Content { bytes, durable_length, truncated, .. } = &*self.files[file];
                add(out, b'f', &bytes[..*durable_length]);
                add(out, b'w', &bytes[*durable_length..]);
                return add(out, b't', truncated);
            }
        };

        // An entry is durable, or is new since the last flush, or is gone since then.
        let is_flushed = directory.unflushed.is_empty();
        for (name, node) in &directory.names {
            let is_durable = is_flushed || directory.durable.get(name) == Some(node);
            add(out, if is_durable { b'=' } else { b'+' }, name.as_bytes());
            self.describe_node(*node, out);
        }
        for (name, node) in directory.durable.iter().take_while(|_| !is_flushed) {
            if directory.names.get(name) != Some(node) {
                add(out, b'-', name.as_bytes());
                self.describe_node(*node, out);
            }
        }
        out.push(b'.');
    }
}

/// Splits a path into its directory and its last name.
fn split(path: &Path) -> io::Result<(&Path, String)> {
    let name = path.file_name().and_then(|name| name.to_str());
    match (path.parent(), name) {
        (Some(parent), Some(name)) => Ok((parent, name.to_owned())),
        _ => Err(ErrorKind::InvalidInput.into()),
    }
}
