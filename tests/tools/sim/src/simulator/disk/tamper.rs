//! Changes to a disk that no broker has made, and a view of the disk that does not disturb it.
//!
//! A rollback to a `Snapshot` keeps the numbers, while restoring a `Backup` creates new files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog::storage::disk::store::{Content, Directory, Node};

use super::Disk;
use crate::simulator::chance::Nanos;

/// A copy of a file or a directory.
#[derive(Clone)]
pub enum Backup {
    File(Content),
    Directory(BTreeMap<String, Backup>),
}

/// Files and directories by their numbers, which a rollback keeps.
#[derive(Default)]
pub struct Snapshot {
    folders: Vec<(PathBuf, Option<Node>)>,
    files: Vec<(usize, Content)>,
    directories: Vec<(usize, BTreeMap<String, Node>)>,
}

impl Disk {
    /// Takes a snapshot of these folders, apart from what is at `spared`.
    pub fn snapshot(&self, folders: &[PathBuf], spared: Option<&Path>) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for folder in folders {
            snapshot.folders.push((folder.clone(), self.store.find(folder)));
            self.add_to_snapshot(folder, spared, &mut snapshot);
        }
        snapshot
    }

    /// Whether no folder was replaced since the snapshot.
    pub fn has_folders_of(&self, snapshot: &Snapshot) -> bool {
        snapshot.folders.iter().all(|(path, node)| self.store.find(path) == *node)
    }

    fn add_to_snapshot(&self, path: &Path, spared: Option<&Path>, snapshot: &mut Snapshot) {
        if Some(path) == spared {
            return;
        }
        match self.store.find(path) {
            Some(Node::File(file)) => {
                snapshot.files.push((file, Content::clone(&self.store.files[file])));
            }
            Some(Node::Directory(directory)) => {
                let names = self.store.directories[directory].names.clone();
                for name in names.keys() {
                    self.add_to_snapshot(&path.join(name), spared, snapshot);
                }
                snapshot.directories.push((directory, names));
            }
            None => {}
        }
    }

    /// Goes back to a snapshot, with the same inodes and change times. No process may be running.
    pub fn roll_back(&mut self, snapshot: Snapshot, spared: Option<&Path>) {
        let kept = spared.map(|path| (path, self.store.find(path)));

        for (file, content) in snapshot.files {
            self.store.files[file] = content.restored(None).into();
        }
        for (number, names) in snapshot.directories {
            let directory = &mut *self.store.directories[number];
            *directory = Directory::default();
            directory.change(names.into_iter().map(|(name, node)| (name, Some(node))).collect());
            directory.flush();
        }

        // The snapshot of its parent may name an older node there.
        if let Some((path, node)) = kept {
            self.link(path, node);
        }
    }

    /// Returns the sorted names in a directory, or none if it does not exist.
    pub fn names(&self, directory: &Path) -> Vec<String> {
        let Some(Node::Directory(number)) = self.store.find(directory) else { return Vec::new() };
        self.store.directories[number].names.keys().cloned().collect()
    }

    /// Returns the path of every file below `directory`.
    pub fn files_below(&self, directory: &Path) -> Vec<PathBuf> {
        let mut files = Vec::new();
        for name in self.names(directory) {
            let path = directory.join(name);
            match self.store.find(&path) {
                Some(Node::File(_)) => files.push(path),
                _ => files.extend(self.files_below(&path)),
            }
        }
        files
    }

    pub fn content(&self, file: &Path) -> Option<&Content> {
        Some(&self.store.files[self.store.file(file).ok()?])
    }

    /// Flips a flushed bit, and leaves the file's change time as it is. `bit` counts modulo the
    /// number of flushed bits. Returns the position of the byte.
    pub fn flip(&mut self, file: &Path, bit: u32) -> Option<usize> {
        let number = self.store.file(file).ok()?;
        self.store.files[number].flip(bit as usize)
    }

    /// Sets a file's change time, as `touch` does.
    pub fn touch(&mut self, file: &Path, now: Nanos) {
        if let Ok(number) = self.store.file(file) {
            self.store.files[number].changed = now;
        }
    }

    /// Durably removes a file or a directory, if it exists. No process may be running.
    pub fn remove(&mut self, path: &Path) {
        self.link(path, None);
    }

    /// Durably moves a directory, and replaces whatever is at `to`. No process may be running.
    pub fn relocate(&mut self, from: &Path, to: &Path) {
        self.link(to, self.store.find(from));
        self.remove(from);
    }

    /// Copies a file or a directory, all at one moment.
    pub fn back_up(&self, path: &Path) -> Option<Backup> {
        match self.store.find(path)? {
            Node::File(number) => Some(Backup::File(Content::clone(&self.store.files[number]))),
            Node::Directory(_) => {
                let mut entries = BTreeMap::new();
                for name in self.names(path) {
                    if let Some(backup) = self.back_up(&path.join(&name)) {
                        entries.insert(name, backup);
                    }
                }
                Some(Backup::Directory(entries))
            }
        }
    }

    /// Replaces `path` with a backup. The files keep their change times unless `copied_at` is
    /// given. No process may be running.
    pub fn restore(&mut self, path: &Path, backup: Backup, copied_at: Option<Nanos>) {
        let node = self.unpack(backup, copied_at);
        self.link(path, Some(node));
    }

    /// Creates new files and directories from a backup, and returns the topmost.
    fn unpack(&mut self, backup: Backup, copied_at: Option<Nanos>) -> Node {
        match backup {
            Backup::File(content) => {
                self.store.files.push(content.restored(copied_at).into());
                Node::File(self.store.files.len() - 1)
            }
            Backup::Directory(entries) => {
                let unpack = |(name, inner)| (name, Some(self.unpack(inner, copied_at)));
                let mut directory = Directory::default();
                directory.change(entries.into_iter().map(unpack).collect());
                directory.flush();
                self.store.directories.push(directory.into());
                Node::Directory(self.store.directories.len() - 1)
            }
        }
    }

    /// Durably links the path to a node, or unlinks it. Does nothing if its parent is missing.
    fn link(&mut self, path: &Path, node: Option<Node>) {
        if self.store.set(path, node).is_ok()
            && let Some(Ok(parent)) = path.parent().map(|parent| self.store.directory(parent))
        {
            parent.flush();
        }
    }

    /// Whether a failed flush has dropped pages since the last call of [`Self::count_dropped`].
    pub fn has_dropped_pages(&self) -> bool {
        self.store.files.iter().any(|file| file.has_uncounted_drop())
    }

    /// Makes [`Content::written`] show the dropped pages as lost.
    pub fn count_dropped(&mut self) {
        self.store.files.iter_mut().for_each(|file| file.count_dropped());
    }
}
