//! The contents of a simulated disk: which data is durable, and which survives a power loss.
//!
//! A failure may flip flushed bits, which is called *rot*, or drop the pages of a failed flush. The
//! store remembers both, so that the simulator can count which records still have a good copy.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;

use crate::rng::SplitMix64;
use crate::simulator::chance::{Chance as _, Nanos};

/// The unit of atomic writes, in bytes.
const SECTOR: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    File(usize),
    Directory(usize),
}

#[derive(Clone, Debug, Default)]
pub struct Content {
    pub bytes: Vec<u8>,
    /// The length of the durable prefix of `bytes`.
    durable_length: usize,
    /// The bytes after `durable_length` that are still on disk, because their truncation was not
    /// flushed.
    truncated: Vec<u8>,
    /// The durable content of each sector that has been overwritten, by its position.
    overwritten: BTreeMap<usize, Vec<u8>>,
    /// When the file was last written.
    pub changed: Nanos,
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

    pub fn is_rotten(&self, span: &Range<usize>) -> bool {
        self.rot.range(span.clone()).any(|(_, mask)| *mask != 0)
    }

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
    pub fn restored(mut self, copied_at: Option<Nanos>) -> Self {
        self.evict();
        self.flush();
        Self { changed: copied_at.unwrap_or(self.changed), ..self }
    }

    /// Fails a flush as Linux does: the pages count as clean, although some were never written.
    pub fn drop_pages(&mut self, rng: &mut SplitMix64) {
        let unflushed = self.durable_length..self.bytes.len();
        let drops_all = rng.ratio(1, 2);
        for sector in sectors_of(unflushed.clone()) {
            let span = sector.max(unflushed.start)..unflushed.end.min(sector + SECTOR);
            if !span.is_empty() && (drops_all || rng.ratio(1, 2)) {
                self.dropped.push(Dropped { span, is_counted: false });
            }
        }
        self.flush();
    }

    pub fn has_uncounted_drop(&self) -> bool {
        self.dropped.iter().any(|dropped| !dropped.is_counted)
    }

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

    pub fn flush(&mut self) {
        self.durable_length = self.bytes.len();
        self.truncated = Vec::new();
        self.overwritten.clear();
    }

    /// Keeps a random part of the changes that were not flushed.
    fn lose_power(&mut self, rng: &mut SplitMix64, makes_holes: bool) {
        self.evict();
        // Each sector that was overwritten in place goes back to its old content in two cases of
        // three.
        for (sector, old_sector) in std::mem::take(&mut self.overwritten) {
            if rng.ratio(2, 3) {
                for (byte, old) in self.bytes.iter_mut().skip(sector).zip(old_sector) {
                    *byte = old;
                }
            }
        }
        if self.durable_length == self.bytes.len() && self.truncated.is_empty() {
            return;
        }

        let unflushed = self.bytes.split_off(self.durable_length);
        // Losing a few bytes is likelier than losing many, because the OS writes back older data in
        // the background.
        let drawn = rng.spread(1, unflushed.len().max(1) as u64) as usize;
        let lost = drawn.min(unflushed.len());
        let kept = &unflushed[..unflushed.len() - lost];

        let cases = if makes_holes { 10 } else { 6 };
        match rng.below(cases) {
            // Everything has reached the disk.
            0 => self.bytes.extend(&unflushed),
            // Nothing has, not even a truncation.
            1 | 2 => self.bytes.append(&mut self.truncated),
            // A prefix has.
            3 | 4 => self.bytes.extend(kept),
            // A prefix has, and so has the file's new length.
            5 => self.bytes.extend(kept.iter().chain(&vec![0; lost])),
            // Some sectors have, in any order.
            _ => self.append_with_holes(&unflushed, rng),
        }
        self.flush();
    }

    /// Appends some sectors of `unflushed`. The others keep their truncated bytes, or have zeros.
    fn append_with_holes(&mut self, unflushed: &[u8], rng: &mut SplitMix64) {
        let mut is_written = rng.ratio(1, 2);
        for (index, &new) in unflushed.iter().enumerate() {
            if self.bytes.len().is_multiple_of(SECTOR) {
                is_written = rng.ratio(2, 3);
            }
            let old = self.truncated.get(index).copied().unwrap_or(0);
            self.bytes.push(if is_written { new } else { old });
        }
    }
}

/// Returns the start of each sector, from the one that has `span.start` up to `span.end`.
fn sectors_of(span: Range<usize>) -> impl Iterator<Item = usize> {
    let first = span.start / SECTOR * SECTOR;
    (first..span.end).step_by(SECTOR)
}

/// An atomic change to a directory, which links or unlinks each of these names.
type Change = Vec<(String, Option<Node>)>;

#[derive(Debug, Default)]
pub struct Directory {
    pub names: BTreeMap<String, Node>,
    durable: BTreeMap<String, Node>,
    unflushed: Vec<Change>,
}

impl Directory {
    pub fn change(&mut self, change: Change) {
        apply(&mut self.names, &change);
        self.unflushed.push(change);
    }

    pub fn flush(&mut self) {
        for change in self.unflushed.drain(..) {
            apply(&mut self.durable, &change);
        }
    }

    /// Keeps a random prefix of the unflushed changes, as a journaling file system does.
    fn lose_power(&mut self, rng: &mut SplitMix64) {
        self.unflushed.truncate(rng.below(self.unflushed.len() + 1));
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

/// All files and directories by number, including unlinked ones.
#[derive(Debug)]
pub struct Store {
    pub files: Vec<Content>,
    /// Directory 0 is the root.
    pub directories: Vec<Directory>,
}

impl Default for Store {
    fn default() -> Self {
        Self { files: Vec::new(), directories: vec![Directory::default()] }
    }
}

impl Store {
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

    pub fn file(&self, path: &Path) -> io::Result<usize> {
        match self.find(path).ok_or(ErrorKind::NotFound)? {
            Node::File(file) => Ok(file),
            Node::Directory(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    pub fn directory(&mut self, path: &Path) -> io::Result<&mut Directory> {
        match self.find(path).ok_or(ErrorKind::NotFound)? {
            Node::Directory(directory) => Ok(&mut self.directories[directory]),
            Node::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// Links the path to a node, or unlinks it if `node` is `None`.
    pub fn set(&mut self, path: &Path, node: Option<Node>) -> io::Result<()> {
        let (parent, name) = split(path)?;
        self.directory(parent)?.change(vec![(name, node)]);
        Ok(())
    }

    pub fn create_file(&mut self, path: &Path) -> io::Result<usize> {
        if self.find(path).is_some() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        self.set(path, Some(Node::File(self.files.len())))?;
        self.files.push(Content::default());
        Ok(self.files.len() - 1)
    }

    pub fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        if self.find(path).is_none() {
            let (parent, _) = split(path)?;
            self.create_directory(parent)?;
            self.set(path, Some(Node::Directory(self.directories.len())))?;
            self.directories.push(Directory::default());
        }
        self.directory(path).map(drop)
    }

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

    pub fn lose_power(&mut self, rng: &mut SplitMix64, makes_holes: bool) {
        for directory in &mut self.directories {
            directory.lose_power(rng);
        }
        for file in &mut self.files {
            file.lose_power(rng, makes_holes);
        }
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
