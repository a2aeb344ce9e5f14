//! Provisional copies of truncated records.
//!
//! Before a follower truncates its log after an ordinary leader change, it copies the records to a
//! stray directory. A marker file makes that copy *provisional*. It then belongs to its partition's
//! log, and the broker deletes it without telling anyone once it is obsolete. Removing the marker
//! hands it over to the operator.

use klog_core::types::{Epoch, Offset};

use super::LogDirs;
use super::layout::TopicPartition;
use super::stray::Stray;
use crate::disk::{Disk as _, FsDisk};
use crate::log::{LogError, checkpoint};

/// Has one line: the topic, the partition, the first and the end offset, and the two epochs or −1.
const MARKER: &str = "klog-provisional";

/// A copy that is needed only if the truncation was stale, and every other copy is lost.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Provisional {
    /// The copy's directory, and the offsets of its records.
    pub stray: Stray,
    /// The leader epoch of the first truncated record.
    pub first_epoch: Option<Epoch>,
    /// The partition's leader epoch at the time of the truncation.
    pub truncated_in: Option<Epoch>,
}

impl Provisional {
    /// Returns the copies that a data folder has of these partitions, with their directory names.
    pub(super) fn list(
        root: &FsDisk,
        partitions: &[TopicPartition],
    ) -> Result<Vec<(String, Self)>, LogError> {
        let copies = root.directories()?.into_iter().filter_map(|name| {
            let (partition, copy) = Self::read(root, &name)?;
            partitions.contains(&partition).then_some((name, copy))
        });
        Ok(copies.collect())
    }

    /// Writes the marker into a copy that is being made. `epochs` are `first_epoch` and
    /// `truncated_in`.
    pub fn mark(
        copy: &mut FsDisk,
        (topic, index): &TopicPartition,
        [start, end]: [Offset; 2],
        epochs: [Option<Epoch>; 2],
    ) -> Result<(), LogError> {
        let [first_epoch, truncated_in] = epochs.map(|epoch| epoch.map_or(-1, |epoch| epoch.0));
        let line = format!("{topic} {index} {start} {end} {first_epoch} {truncated_in}");
        checkpoint::write(copy, MARKER, &[line])
    }

    /// Returns `None` unless this directory of a data folder has a valid marker.
    pub(super) fn read(root: &FsDisk, directory: &str) -> Option<(TopicPartition, Self)> {
        if !directory.ends_with("-stray") {
            return None;
        }

        let disk = FsDisk::existing_on(root.system(), root.path(directory));

        // The marker is a checkpoint file with a single entry. An epoch of −1 becomes `None`.
        let parse_epoch = |word: &str| word.parse().ok().filter(|epoch| *epoch >= 0).map(Epoch);
        let parse_line = |words: &[&str]| {
            let [topic, index, start, end, first_epoch, truncated_in] = *words else { return None };
            let offsets = Offset(start.parse().ok()?)..Offset(end.parse().ok()?);
            let stray = Stray { path: disk.root().to_owned(), offsets };
            let copy = Self {
                stray,
                first_epoch: parse_epoch(first_epoch),
                truncated_in: parse_epoch(truncated_in),
            };
            Some(((topic.to_owned(), index.parse().ok()?), copy))
        };

        // No error is shown, so the remedy and the expected text are empty.
        let entries =
            checkpoint::read_lines(&disk, MARKER, "", |words| parse_line(words).ok_or(""));
        entries.ok()?.pop()
    }

    /// Keeps the copy for good. `beside` is any directory of the same file system.
    pub fn hand_over(self, beside: &FsDisk) -> Result<Stray, LogError> {
        let mut disk = FsDisk::existing_on(beside.system(), &self.stray.path);
        if checkpoint::remove_if_there(&mut disk, MARKER)? {
            disk.sync_dir()?;
        }
        Ok(self.stray)
    }
}

impl LogDirs {
    /// Takes the copies of a log that were found at startup.
    pub fn take_copies(&mut self, partition: &TopicPartition) -> Vec<Provisional> {
        self.folders
            .iter_mut()
            .filter_map(|folder| folder.copies.remove(partition))
            .flatten()
            .collect()
    }
}
