//! If a broker has several folders, each one names all of them. A start thus notices a disk that is
//! not mounted, or that was taken out of the settings.
//!
//! Each folder gets a number, and has a file `klog-folders` with its own number and the numbers and
//! paths of all folders. A folder's *list* is the content of that file.

use std::collections::{BTreeMap, BTreeSet};

use super::DataError;
use super::layout::{META_FILE, QUORUM_DIRECTORY};
use crate::disk::{Disk as _, FsDisk};
use crate::log::{LogError, checkpoint};

/// Has a line `self NUMBER`, a line `next NUMBER`, and a line `folder NUMBER PATH` for each folder.
pub const FOLDERS_FILE: &str = "klog-folders";

/// The content of one folder's file. A number identifies a folder wherever it is mounted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct FolderList {
    /// The number of this folder, or `None` if it has no valid file.
    own_number: Option<u32>,
    /// No number from here on has been given out.
    next: u32,
    /// The paths of all folders, by number.
    paths: BTreeMap<u32, String>,
}

struct Folder {
    root: FsDisk,
    list: FolderList,
}

impl Folder {
    /// Whether this is the folder that another one lists with this number and path.
    fn is(&self, number: u32, path: &str) -> bool {
        if let Some(own_number) = self.list.own_number {
            return own_number == number;
        }
        // A folder that has lost only its list of folders is recognised by its path.
        let has = |name| self.root.system().exists(&self.root.path(name));
        path_text(&self.root) == path && (has(META_FILE) || has(QUORUM_DIRECTORY))
    }

    /// Whether this folder is at `path`, but has another number than the one that belongs there.
    fn has_replaced(&self, number: u32, path: &str) -> bool {
        self.list.own_number.is_some_and(|own_number| own_number != number)
            && path_text(&self.root) == path
    }
}

/// The folders of `log.dirs` in order, and `metadata.log.dir` if that is another one.
pub struct Folders(Vec<Folder>);

impl Folders {
    /// Fails if a folder names one that is missing, unless the number of that one is in `lost`.
    /// Changes nothing.
    pub fn check(roots: Vec<FsDisk>, lost: &BTreeSet<u32>) -> Result<Self, DataError> {
        // For example, a broker has /a and /b, and the disk of /b is not mounted. /b then looks
        // like a new, empty folder, and only the list in /a shows that logs are missing. `lost`
        // comes from the setting `klog.lost.folders`, by which the operator gives a folder up.
        let folders: Vec<_> =
            roots.into_iter().map(|root| Folder { list: read(&root), root }).collect();
        for Folder { root, list } in &folders {
            for (number, path) in &list.paths {
                let is_there = folders.iter().any(|folder| folder.is(*number, path));
                if is_there || lost.contains(number) {
                    continue;
                }

                let what = if folders.iter().any(|folder| folder.has_replaced(*number, path)) {
                    "now holds another disk"
                } else {
                    "is empty or not in the settings"
                };
                return Err(DataError::Mismatch(format!(
                    "{path} {what}, but {} names it as one of this broker's folders; mount it, or \
                     if it is lost for good, start with klog.lost.folders={}",
                    root.path(FOLDERS_FILE).display(),
                    lost.iter().chain([number]).map(u32::to_string).collect::<Vec<_>>().join(",")
                )));
            }
        }
        Ok(Self(folders))
    }

    /// Makes every folder name all present folders, and no others. A single folder needs no file.
    pub fn record(self) -> Result<(), LogError> {
        let Self(mut folders) = self;
        if matches!(&folders[..], [only] if only.list.own_number.is_none()) {
            return Ok(());
        }

        // First, each new folder gets the next unused number, counted from 1, and is created if it
        // is missing. It stores that number before any other folder names it, in case of a crash.
        let mut next = folders.iter().map(|folder| folder.list.next).max().unwrap_or(0).max(1);
        for Folder { root, list } in
            folders.iter_mut().filter(|folder| folder.list.own_number.is_none())
        {
            *list = FolderList { own_number: Some(next), next: next + 1, paths: BTreeMap::new() };
            next += 1;
            *root = FsDisk::open_on(root.system(), root.root().to_owned())?;
            write(root, list)?;
        }

        // Then every folder gets the full list, unless it has that already.
        let numbered = |folder: &Folder| Some((folder.list.own_number?, path_text(&folder.root)));
        let paths: BTreeMap<_, _> = folders.iter().filter_map(numbered).collect();
        for Folder { root, list } in &mut folders {
            let current = FolderList { own_number: list.own_number, next, paths: paths.clone() };
            if *list != current {
                write(root, &current)?;
            }
        }
        Ok(())
    }
}

/// Returns a folder's path as one line, whose words are separated by single spaces.
fn path_text(root: &FsDisk) -> String {
    root.root().to_string_lossy().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A damaged file counts as missing. The other folders have the same list.
fn read(root: &FsDisk) -> FolderList {
    let mut list = FolderList::default();
    let read = checkpoint::read_lines(root, FOLDERS_FILE, "", |words| {
        let number = words.get(1).and_then(|word| word.parse().ok()).ok_or("a number")?;
        match words {
            ["self", _] => list.own_number = Some(number),
            ["next", _] => list.next = number,
            ["folder", _, path @ ..] => _ = list.paths.insert(number, path.join(" ")),
            _ => return Err("self, next or folder"),
        }
        Ok(())
    });
    if read.is_ok() { list } else { FolderList::default() }
}

fn write(
    root: &mut FsDisk,
    FolderList { own_number, next, paths }: &FolderList,
) -> Result<(), LogError> {
    let mut lines =
        vec![format!("self {}", own_number.unwrap_or_default()), format!("next {next}")];
    lines.extend(paths.iter().map(|(number, path)| format!("folder {number} {path}")));
    checkpoint::write(root, FOLDERS_FILE, &lines)
}
