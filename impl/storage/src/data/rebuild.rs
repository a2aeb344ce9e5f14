//! Builds a sound log beside a damaged one, from its good batches and those of other replicas, and
//! then puts it in its place.
//!
//! The broker advances a cursor through the offsets. At each step it links the damaged log's
//! segment if that is whole, which takes no room, or else copies its good batches, which a
//! [`Salvage`] reads. A *hole* is a range of damaged or missing offsets before the next good batch,
//! and is filled from another replica. The damaged log is *believed* if it belongs to the topic and
//! its leader epochs can be read. Otherwise nothing is taken from it.
//!
//! The new log is built in a scratch directory. Once complete, it is renamed to one that ends in
//! `COMPLETE`. From then on a starting broker finishes the exchange. A damaged log that may still
//! matter is set aside.

use std::ops::Range;
use std::path::Path;

use klog_core::types::Offset;
use klog_host::DiskSpace;
use klog_wire::TopicId;

use super::directory_name;
use super::layout::{self, PARTITION_FILE, TopicPartition};
use super::stray::{self, Stray};
use crate::disk::{Disk as _, DiskError, DiskOp, FsDisk};
use crate::log::batch::{self, BatchHeader};
use crate::log::checkpoint::{self, Checkpoints};
use crate::log::salvage::{Hole, Salvage, Salvaged, epoch_at};
use crate::log::{
    EpochStart, Log, LogConfig, LogError, holds_records, is_segment, is_snapshot_in, split_name,
};

/// The suffix of a new log's directory once it is complete.
const COMPLETE: &str = "repaired-future";

/// The repair of one damaged log.
pub struct Rebuild {
    name: TopicPartition,
    damaged: FsDisk,
    /// The checkpoints of the damaged log.
    known: Checkpoints,
    /// The epochs of the damaged log, or `None` if it is not known to belong to the topic.
    epochs: Option<Vec<EpochStart>>,
    /// The new log.
    log: Log<FsDisk>,
    /// The log start that the new log gets when it is finished.
    start: Offset,
    /// Everything below this offset has been copied, or given up.
    cursor: Offset,
    /// Whether the new log lacks records that the damaged one may have.
    has_given_up: bool,
    /// The segment of the damaged log that was last tried for linking.
    current: Option<CurrentSegment>,
}

#[derive(Clone, Copy)]
struct CurrentSegment {
    base: Offset,
    /// Whether the segment was linked, or the disk has had room for a copy of it.
    fits: bool,
}

impl Rebuild {
    /// Begins an empty log. `outer` has the damaged log's entries in the data folder's checkpoints,
    /// and `deletable` is the offset below which the controller has allowed records to be deleted.
    ///
    /// The new log starts at the damaged log's start, or at `deletable` if that is lower, because
    /// nothing explains the absence of the records in between. If `deletable` is unknown, the
    /// checkpointed log start stands in for it.
    pub fn begin(
        (name, id): (&TopicPartition, TopicId),
        (mut damaged, outer): (FsDisk, Checkpoints),
        deletable: Option<Offset>,
        config: LogConfig,
    ) -> Result<Self, LogError> {
        // The scan at startup has stopped at the first damage, and other files may have more.
        // `Salvage::of` fails on a damaged checkpoint file, and `reset_damaged` replaces that file
        // with one that claims nothing. Repeat until the log opens, or the error is of another
        // kind.
        while let Err(error) = Salvage::of(&damaged).map(drop)
            && checkpoint::reset_damaged(&mut damaged, &error)?.is_some()
        {}

        // Small files in the log's own directory can override the data folder's checkpoints.
        let known = outer.as_amended_in(&damaged).unwrap_or_default();
        // The salvage is `None` if the damaged log is not believed, because it cannot be read or
        // has another topic id. Its log start is then unknown too, and 0 is assumed.
        let salvage = Salvage::of(&damaged).ok().filter(|_| layout::is_of_topic(&damaged, id));
        let damaged_start =
            salvage.as_ref().map_or(Offset(0), |salvage| salvage.first_base().max(known.start));
        let start = damaged_start.min(deletable.unwrap_or(known.start));

        // Create the new log in the scratch directory, empty and beginning at `start`.
        let mut disk = stray::begin_scratch(name, &damaged)?;
        disk.replace(PARTITION_FILE, layout::partition_file(id).as_bytes())?;
        let (mut log, _) = Log::open(disk, config)?;
        log.truncate_fully(start)?;

        let epochs = salvage.map(|salvage| salvage.epochs);
        let has_given_up = epochs.is_none();
        Ok(Self {
            name: name.clone(),
            damaged,
            known,
            epochs,
            log,
            start,
            cursor: start,
            has_given_up,
            current: None,
        })
    }

    /// Takes over the segment at the cursor if it is whole, and returns whether it has.
    pub fn link_own(&mut self) -> Result<bool, LogError> {
        let Some((base, _)) = self.segment_at_cursor()? else { return Ok(false) };
        if self.current.is_some_and(|current| current.base == base) {
            return Ok(false);
        }

        let is_linked = self.log.link_segment(&self.damaged, base)?;
        if is_linked {
            self.cursor = self.log.leo();
        }
        self.current = Some(CurrentSegment { base, fits: is_linked });
        Ok(is_linked)
    }

    /// Whether the disk has room for a copy of the segment at the cursor.
    pub fn has_room(&mut self) -> Result<bool, LogError> {
        if self.damaged.disk_space() < DiskSpace::Enough {
            return Ok(false);
        }

        let Some((_, bytes)) = self.segment_at_cursor()? else { return Ok(true) };
        let Some(current) = &mut self.current else { return Ok(true) };
        // Check only before the copy begins, because the copy itself uses up the room.
        if !current.fits {
            current.fits = match self.damaged.system().space(self.damaged.root()) {
                Ok([_, usable]) => usable > bytes,
                Err(_) => true,
            };
        }
        Ok(current.fits)
    }

    /// The base offset and size of the damaged log's segment that covers the cursor.
    fn segment_at_cursor(&self) -> Result<Option<(Offset, u64)>, LogError> {
        if !self.is_believed() {
            return Ok(None);
        }
        Ok(Salvage::of(&self.damaged)?.segment_at(self.cursor))
    }

    /// Copies some of the damaged log's good batches, or says why it cannot.
    pub fn copy_own(&mut self) -> Result<Salvaged, LogError> {
        if self.epochs.is_none() {
            // Nothing of such a log is believed, so all of it is a hole.
            let hole = Hole { start: self.cursor, end: Offset(u64::MAX), next_epoch: None };
            return Ok(Salvaged::Hole(hole));
        }

        let salvaged = Salvage::of(&self.damaged)?.read(self.cursor);
        match &salvaged {
            Salvaged::Batches(bytes) => self.append(bytes)?,
            Salvaged::End { is_damaged: true } => self.has_given_up = true,
            Salvaged::End { is_damaged: false } | Salvaged::Hole(_) => {}
        }
        Ok(salvaged)
    }

    /// Fills the front of a hole with another replica's good batches from there on. `their_epochs`
    /// are that replica's epochs. Returns false if its records are not the ones that this log had.
    pub fn fill(
        &mut self,
        hole: &Hole,
        (bytes, their_epochs): (&[u8], &[EpochStart]),
    ) -> Result<bool, LogError> {
        let Some(own_epochs) = &self.epochs else { return Ok(false) };
        // That replica may have lost its epoch checkpoint. Its batch headers then give the epochs.
        let their_epochs =
            &if their_epochs.is_empty() { epochs_in(bytes) } else { their_epochs.to_vec() };

        // The other replica may have diverged from this one, so its batches must be matched. Two
        // logs with the same epoch at an offset have the same records up to that offset. For
        // example, the hole is 10..20, and this log's good batch at 20 has epoch 3. If the other
        // replica also has epoch 3 at 20, all its batches in the hole are right. If not, a batch is
        // right only if both logs have the same epoch at its last offset.
        let agrees_after_hole =
            hole.next_epoch.is_some() && hole.next_epoch == epoch_at(their_epochs, hole.end);
        let has_same_records = |header: &BatchHeader| {
            let last = Offset(header.next_offset().0 - 1).min(hole.end);
            let epoch = epoch_at(their_epochs, last);
            epoch.is_some() && (agrees_after_hole || epoch == epoch_at(own_epochs, last))
        };

        // Take the matching batches that end within the hole. If a matching one reaches past it,
        // the other replica has nothing more for the hole, so the cursor moves to its end.
        let mut length = 0;
        let mut is_filled = false;
        while let Some(header) = batch::verify(&bytes[length..]).ok().filter(has_same_records) {
            if header.next_offset() > hole.end {
                is_filled = true;
                break;
            }
            length += header.bytes as usize;
        }

        self.append(&bytes[..length])?;
        if is_filled {
            self.cursor = hole.end;
        }
        Ok(self.cursor > hole.start)
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), LogError> {
        let Ok(first) = batch::verify(bytes) else { return Ok(()) };
        if self.is_empty() && first.base_offset < self.log.leo() {
            self.log.truncate_fully(first.base_offset)?;
        }

        match self.log.append_follower(bytes) {
            Err(LogError::EpochWentBack { .. }) => self.disbelieve(),
            Err(error) => Err(error),
            Ok(end) => {
                self.cursor = end;
                Ok(())
            }
        }
    }

    /// Begins again without the damaged log. It has lost its epoch checkpoint, so nothing tells
    /// which of two batches has the wrong epoch.
    fn disbelieve(&mut self) -> Result<(), LogError> {
        self.epochs = None;
        self.start_at(self.start)
    }

    /// Whether the damaged log is known to belong to the topic, and its epochs can be read.
    pub fn is_believed(&self) -> bool {
        self.epochs.is_some()
    }

    /// Whether the new log has no records yet.
    pub fn is_empty(&self) -> bool {
        self.log.start() == self.log.leo()
    }

    /// The base offset of the damaged log's first segment.
    pub fn first_base(&self) -> Offset {
        Salvage::of(&self.damaged).map_or(Offset(0), |salvage| salvage.first_base())
    }

    /// Whether this offset is missing because the damaged log has lost its first segments.
    pub fn lacks_front(&self, offset: Offset) -> bool {
        offset < self.first_base()
    }

    /// Where the new log ends so far.
    pub fn end(&self) -> Offset {
        self.cursor
    }

    /// Whether the damaged log had flushed or committed more than the new one has.
    pub fn lacks_tail(&self) -> bool {
        self.cursor < self.known.recovery_point.max(self.known.high_watermark)
    }

    /// Gives up the records below `start`.
    pub fn start_at(&mut self, start: Offset) -> Result<(), LogError> {
        self.start = start;
        self.cursor = start;
        self.has_given_up = true;
        self.log.truncate_fully(start).map(drop)
    }

    /// Gives up the records from the current hole on.
    pub fn end_here(&mut self) {
        self.has_given_up = true;
    }

    /// Deletes the new log, and leaves the damaged one as it is.
    pub fn abandon(self) -> Result<(), LogError> {
        Self::remove_leftovers(&self.name, &self.damaged)
    }

    /// Deletes what a failed rebuild has left beside the damaged log.
    pub fn remove_leftovers(name: &TopicPartition, damaged: &FsDisk) -> Result<(), LogError> {
        stray::remove_scratch(name, damaged)
    }

    /// Flushes the new log, which is the slow part of [`Self::finish`].
    pub fn flush(&mut self) -> Result<(), LogError> {
        self.log.flush().map(drop)
    }

    /// Puts the new log in the place of the damaged one. That one is set aside and returned if it
    /// may have records that the new log lacks, and is otherwise deleted.
    pub fn finish(mut self) -> Result<Option<Stray>, LogError> {
        let leo = self.log.leo();
        let Checkpoints { start, recovery_point, high_watermark, .. } = self.known;
        let is_believed = self.is_believed();
        self.log.flush_and_close()?;
        self.log.advance_start(self.start)?;
        self.log.store_start()?;

        // The producer snapshots carry over, as far as they can be read.
        let disk = self.log.disk_mut();
        for name in self.damaged.list()? {
            if is_snapshot_in(&name, self.start..=leo)
                && let Ok(Some(bytes)) = self.damaged.read_file(&name)
                && is_believed
            {
                disk.replace(&name, &bytes)?;
            }
        }

        // The data folder's checkpoints still describe the damaged log. If the new log is shorter,
        // the next start would take that for a loss. So the new log gets a file that keeps the
        // checkpoints from applying above `committed`, and a high watermark of its own. `committed`
        // is the old high watermark, as far as the new log has those records.
        let committed = if is_believed { high_watermark.min(leo) } else { Offset(0) };
        checkpoint::write_truncation(disk, committed)?;
        stray::note_committed(disk, &self.name, committed)?;

        // This rename commits the repair.
        let built = disk.root().to_owned();
        let root = stray::folder_of(&self.damaged);
        let [scratch, _] = stray::scratch_names(&self.name);
        let complete = root.path(&format!("{}{COMPLETE}", scratch.trim_end_matches("-delete")));
        rename(&root, &built, &complete)?;

        // The offsets of the damaged log are only known roughly, from its checkpoints.
        let damaged_offsets = start..recovery_point.max(high_watermark).max(leo);
        let keeps_damaged = self.has_given_up || self.lacks_tail();
        exchange(&root, &complete, &self.name, keeps_damaged.then_some(damaged_offsets))
    }
}

/// Removes the closed segments of a damaged log that lie below `deletable`. Returns whether there
/// were any.
pub fn remove_deleted(mut damaged: FsDisk, deletable: Offset) -> Result<bool, LogError> {
    let names = damaged.list()?;
    let segments = names.iter().filter(|name| is_segment(name));
    let bases = segments.filter_map(|name| split_name(name)).map(|(base, _)| base);
    let first_kept = bases.filter(|base| *base <= deletable).max();
    let is_deleted =
        |name: &&String| split_name(name).is_some_and(|(base, _)| Some(base) < first_kept);
    let deleted: Vec<_> = names.iter().filter(is_deleted).collect();

    // The segment of an unfinished swap may reach beyond the next base offset.
    if deleted.iter().any(|name| holds_records(name) && !is_segment(name)) {
        return Ok(false);
    }
    deleted.iter().try_for_each(|name| damaged.remove(name))?;
    Ok(!deleted.is_empty())
}

/// Deletes the unfinished copies in this data folder, and finishes each exchange that a crash has
/// interrupted. Returns a line for the operator about each exchange.
pub(super) fn finish_interrupted(root: &FsDisk) -> Result<Vec<String>, LogError> {
    let mut notes = Vec::new();
    for directory in root.directories()?.iter().filter(|name| stray::is_scratch(name)) {
        let removed = root.system().remove_directory(&root.path(directory));
        removed.map_err(|error| DiskError::new(DiskOp::Remove, root.path(directory), error))?;
    }

    for directory in root.directories()?.iter().filter(|name| name.ends_with(COMPLETE)) {
        let complete = FsDisk::existing_on(root.system(), root.path(directory));
        // The directory's name may have a shortened topic name, but this file has the full one.
        let named = checkpoint::read_offsets(&complete, checkpoint::HW_FILE).unwrap_or_default();
        let Some((name, committed)) = named.into_iter().next() else { continue };
        let stray = exchange(root, complete.root(), &name, Some(Offset(0)..committed))?;

        let kept = match stray {
            Some(stray) => format!("; the damaged log is kept in {}", stray.path.display()),
            None => String::new(),
        };
        notes.push(format!("{} is repaired{kept}", directory_name(&name)));
    }
    Ok(notes)
}

/// Replaces a partition's directory with `complete`. If `kept` gives the offsets of the former
/// directory, that is set aside instead of being deleted.
fn exchange(
    root: &FsDisk,
    complete: &Path,
    name: &TopicPartition,
    kept: Option<Range<Offset>>,
) -> Result<Option<Stray>, LogError> {
    let directory = directory_name(name);
    let mut stray = None;
    if let Some(offsets) = kept
        && root.system().exists(&root.path(&directory))
    {
        stray = Some(Stray { path: stray::rename(root, &directory, name)?, offsets });
    }

    let [_, discarded] = stray::scratch_names(name);
    root.remove_directory(&directory, &discarded)?;
    rename(root, complete, &root.path(&directory))?;
    Ok(stray)
}

fn rename(root: &FsDisk, from: &Path, to: &Path) -> Result<(), DiskError> {
    let renamed = root.system().rename(from, to);
    let renamed = renamed.and_then(|()| root.system().sync_directory(root.root()));
    renamed.map_err(|error| DiskError::new(DiskOp::Rename, from.to_owned(), error))
}

/// Returns the leader epoch of each valid batch at the front of these bytes.
fn epochs_in(mut bytes: &[u8]) -> Vec<EpochStart> {
    let mut epochs = Vec::new();
    while let Ok(header) = batch::verify(bytes) {
        let start = header.base_offset;
        epochs.extend(header.leader_epoch.map(|epoch| EpochStart { epoch, start }));
        bytes = &bytes[header.bytes as usize..];
    }
    epochs
}
