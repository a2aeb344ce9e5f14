//! File utilities that read folders without using klog.

#![expect(clippy::disallowed_types, reason = "a file has a modification time")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

pub fn emptied(folder: PathBuf) -> PathBuf {
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Returns the names in a folder, in order.
pub fn names(folder: &Path) -> Vec<String> {
    let name = |entry: fs::DirEntry| entry.file_name().into_string().unwrap();
    let mut names =
        fs::read_dir(folder).unwrap().map(|entry| name(entry.unwrap())).collect::<Vec<_>>();
    names.sort();
    names
}

/// Returns the names in a folder that have this extension, in order.
pub fn with_extension(folder: &Path, extension: &str) -> Vec<String> {
    let has_extension =
        |name: &String| Path::new(name).extension().is_some_and(|found| found == extension);
    names(folder).into_iter().filter(has_extension).collect()
}

pub fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        fs::create_dir(to).unwrap();
        for name in names(from) {
            copy(&from.join(&name), &to.join(&name));
        }
    } else {
        fs::copy(from, to).unwrap();
    }
}

/// Replaces the files of partition `to` with those of `from`, except for the topic id.
pub fn adopt(from: &Path, to: &Path) {
    let movable = |folder| names(folder).into_iter().filter(|name| name != "partition.metadata");
    movable(to).for_each(|name| fs::remove_file(to.join(name)).unwrap());
    movable(from).for_each(|name| copy(&from.join(&name), &to.join(name)));
}

/// Returns every file and folder at or below `path`, with the time of its last change and its
/// bytes.
pub fn state(path: &Path) -> BTreeMap<PathBuf, (SystemTime, Vec<u8>)> {
    let changed = fs::metadata(path).unwrap().modified().unwrap();
    if !path.is_dir() {
        return BTreeMap::from([(path.to_owned(), (changed, fs::read(path).unwrap()))]);
    }
    let below = names(path).into_iter().flat_map(|name| state(&path.join(name)));
    below.chain([(path.to_owned(), (changed, Vec::new()))]).collect()
}

/// Returns the bytes of each batch in a partition's segments, by its last offset. For magic 2 only.
pub fn batches(partition: &Path) -> Vec<(u64, Vec<u8>)> {
    let mut batches = Vec::new();
    for name in with_extension(partition, "log") {
        let segment = fs::read(partition.join(name)).unwrap();
        let mut rest = &segment[..];
        while !rest.is_empty() {
            let number = |at: usize, bytes: usize| {
                rest[at..at + bytes].iter().fold(0, |sum, &byte| sum << 8 | u64::from(byte))
            };
            let base = number(0, 8);
            let length = number(8, 4);
            let last_delta = number(23, 4);

            // The length does not count the 12 bytes of the base offset and of itself.
            let (batch, after) = rest.split_at(12 + length as usize);
            batches.push((base + last_delta, batch.to_vec()));
            rest = after;
        }
    }
    batches
}
