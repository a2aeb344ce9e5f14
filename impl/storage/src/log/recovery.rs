//! Log recovery after a clean shutdown, a crash or a power loss (rules D1 to D6).
//!
//! A [`Survey`] validates everything first, so damage is an error that leaves the files untouched.
//! This file makes the repairs that the survey calls for.
//!
//! The survey's `outer` offsets are the log's entries in the checkpoints of its data folder, and
//! are all 0 if it has none. Its `checkpoints` are the same offsets, corrected for later
//! truncations and deletions.

use std::ops::ControlFlow;

use klog_core::types::Offset;
use klog_host::Limit;

use super::checkpoint::{self, Checkpoints, EpochStart, Intent};
use super::files::{Rename, SNAPSHOT, SWAP};
use super::roll::Rolled;
use super::segment::{Segment, StoredBatch, split_name};
use super::survey::Survey;
use super::{Health, Log, LogConfig, LogError};
use crate::disk::Disk;

/// The suffix of files that preserve the bytes which recovery truncated from a damaged log.
const CUT_SUFFIX: &str = ".cut";

/// An incomplete write at the end of the log, which recovery truncated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TornTail {
    /// Path of the file.
    pub file: String,
    /// Offset of the first incomplete record: the new LEO.
    pub offset: Offset,
    /// The length of the file after the truncation.
    pub position: u64,
    /// Number of bytes removed.
    pub bytes: u64,
    /// What was wrong with the removed bytes.
    pub reason: String,
}

/// The repairs that were made while opening a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Recovery {
    /// The torn tail that was durably truncated.
    pub cut: Option<TornTail>,
    /// The interrupted truncation that recovery completed, if any.
    pub finished: Option<Intent>,
    /// Base offsets of the segments whose index was missing or wrong and was rebuilt.
    pub indexes: Vec<Offset>,
    /// Epoch entries that recovery dropped or moved, because they began at or after the LEO, or
    /// before the log start (bug B23).
    pub stale_epochs: Vec<EpochStart>,
    /// Epoch entries rebuilt from the batches because they were not stored (bug B21).
    pub found_epochs: Vec<EpochStart>,
    /// Left-over files that were removed.
    pub removed: Vec<String>,
}

impl<D: Disk> Log<D> {
    /// Opens the log in this directory, or creates an empty one at offset 0.
    ///
    /// Batches above the recovery point are validated. Invalid bytes at the end of the last segment
    /// with no valid batch after them are a torn tail, and are durably truncated. So is what a
    /// power loss has left of a closed segment that was not flushed yet. Any other damage is
    /// [`LogError::Corrupt`] and changes no file. Recovery does not mark data as flushed merely
    /// because it could read it (KAFKA-10101).
    ///
    /// This function does not read the checkpoints of a data folder;
    /// [`crate::data::LogDirs`] does.
    pub fn open(disk: D, config: LogConfig) -> Result<(Self, Recovery), LogError> {
        let no_visitor = &mut |_: &StoredBatch<'_>| ControlFlow::Continue(());
        let mut survey = Survey::of(&disk, &config, Checkpoints::default(), no_visitor)?;
        let is_unflushed_roll = survey.is_hole && !survey.files.unflushed.is_empty();
        match survey.damage.take_if(|_| !is_unflushed_roll) {
            Some(damage) => Err(damage),
            None => Self::recover(disk, config, survey),
        }
    }

    /// Opens the log that `survey` found on this disk. As in Kafka, the log is truncated at the
    /// first damage. The removed bytes are kept in files that end in `.cut`.
    pub fn recover(
        mut disk: D,
        config: LogConfig,
        mut survey: Survey,
    ) -> Result<(Self, Recovery), LogError> {
        // Repair the files: remove leftovers, cut the segments to their valid batches, and rebuild
        // wrong indexes.
        let mut recovery =
            Recovery { cut: survey.torn.clone(), finished: survey.intent, ..Recovery::default() };
        tidy(&mut disk, &mut survey, &mut recovery)?;
        let is_truncated =
            survey.damage.is_some() || survey.intent.is_some() || survey.torn.is_some();
        let segments = repair(&mut disk, &mut survey, &mut recovery)?;

        let Survey { start, leo, checkpoints, .. } = survey;
        let active_base = segments.last().expect("a log has a segment").base;
        // A broker flushes a closed segment in the background, and an `.unflushed` marker exists
        // until it has. So everything below the first marked segment is durable, or everything
        // below the active segment if none is marked. A marker can outlive its segment, which is
        // why its offset is clamped to the log.
        let unflushed_bases = std::mem::take(&mut survey.files.unflushed);
        let first_unflushed = match unflushed_bases.first() {
            Some(&base) => base.min(active_base).max(segments[0].base),
            None => active_base,
        };

        // The log must know how far its stored recovery point and high watermark reach, so that it
        // can override them if it is truncated below that.
        let checkpointed_end = if survey.outer == Checkpoints::default() {
            Offset(0)
        } else {
            checkpoints.recovery_point.max(checkpoints.high_watermark)
        };

        // `rolled` lists the closed segments that have a marker. `flushed` counts only what is
        // known to be durable, because a record that could be read may be just in the page cache.
        let mut log = Self {
            disk,
            config,
            segments,
            start,
            leo,
            flushed: first_unflushed.max(checkpoints.recovery_point.min(leo)),
            flushes: Vec::new(),
            flush_count: 0,
            swept: Offset(0),
            has_unstored_start: false,
            swap: Vec::new(),
            rolled: unflushed_bases.into_iter().map(|base| Rolled { base, number: 0 }).collect(),
            epochs: survey.epochs.clone(),
            has_unstored_epochs: false,
            checkpointed_start: survey.outer.start,
            checkpointed_end,
            companions: std::mem::take(&mut survey.files.companions),
            health: Health::Healthy,
        };

        // Flush the closed segments and remove their markers, if the log has become shorter or a
        // marker no longer belongs to a closed segment.
        let has_stale_marker = log.rolled.last().is_some_and(|rolled| rolled.base >= active_base);
        if is_truncated || has_stale_marker {
            log.close_now()?;
        }

        // `repair` has flushed the segment that now ends the log.
        if is_truncated {
            log.flushed = leo;
        }
        if survey.intent.is_some() {
            // The checkpointed offsets may lie above the new LEO. A small file records the
            // truncation, so that the next start does not take that for a loss. `checkpoints` do
            // not show this, because they already allow for the intent.
            let stored_end = survey.outer.recovery_point.max(survey.outer.high_watermark);
            log.checkpointed_end = stored_end.min(checkpoint::read_truncation(&log.disk)?);
            log.note_truncation(leo)?;
        }

        // A power loss can leave a log that ends below its start. For example, DeleteRecords has
        // durably moved the start to 100 while only the records below 90 were flushed.
        if leo < start {
            log.resume_at_start()?;
        }
        if is_truncated {
            // Kafka's further indexes and the producer snapshots may describe removed records.
            log.truncate_companions()?;
        }
        if let Some(Intent::StartAt(_)) = survey.intent {
            // A full truncation can lower the log start, so override the stored one.
            log.note_restart(start)?;
        }

        // The intent is removed last, so that a crash during recovery repeats the truncation.
        log.repair_epochs(&survey, &mut recovery)?;
        if survey.intent.is_some()
            && checkpoint::remove_if_there(&mut log.disk, checkpoint::INTENT_FILE)?
        {
            log.disk.sync_dir()?;
        }
        log.swept = log.segments[0].base;
        Ok((log, recovery))
    }

    /// Replaces the segments with an empty one at the log start, because every surviving record is
    /// below it (rule D5).
    ///
    /// Unlike a full truncation, this keeps the producer snapshot at the log start, even if it is
    /// interrupted. That snapshot is still valid: it describes only committed batches (rule G4).
    fn resume_at_start(&mut self) -> Result<(), LogError> {
        let start = self.start;
        self.note_truncation(start)?;
        let is_outdated = |name: &mut String| split_name(name) != Some((start, SNAPSHOT));
        for name in self.companions.extract_if(.., is_outdated) {
            self.disk.remove(&name)?;
        }

        // At most that snapshot is left, and it will be all that remains of the old segments.
        for snapshot in &self.companions {
            self.disk.sync_file(snapshot)?;
        }

        // Once another segment follows, a torn tail would count as damage.
        self.close_now()?;
        self.flush_inherited()?;
        // The truncation of an intent is complete by now. The next recovery would apply it to the
        // new segment too.
        if checkpoint::remove_if_there(&mut self.disk, checkpoint::INTENT_FILE)? {
            self.disk.sync_dir()?;
        }

        self.segments.push(Segment::create(&mut self.disk, start)?);
        self.disk.sync_dir()?;
        self.leo = start;
        self.flushed = start;

        // If a crash leaves some of the old segments behind, the log start hides them. So its file
        // may go only once they are gone for good.
        self.remove_below(start)?;
        self.disk.sync_dir()?;
        self.store_epochs(&[])?;
        self.note_restart(start)?;
        Ok(self.disk.sync_dir()?)
    }

    /// Drops epoch entries that cover no record, and adds the epochs that were found only in batch
    /// headers.
    fn repair_epochs(&mut self, survey: &Survey, recovery: &mut Recovery) -> Result<(), LogError> {
        let mut kept = survey.all_epochs();
        kept.retain(|entry| entry.start < self.leo);

        let is_stored =
            |entry: &&EpochStart| survey.epochs.iter().any(|stored| stored.epoch == entry.epoch);
        recovery.found_epochs = kept.iter().filter(|entry| !is_stored(entry)).copied().collect();
        recovery.stale_epochs =
            self.epochs.iter().filter(|entry| !kept.contains(entry)).copied().collect();

        if let Some(Intent::StartAt(_)) = survey.intent {
            // After an interrupted full truncation the scan of the log ignores the epoch file. The
            // file may still hold old entries, so overwrite it unconditionally.
            return checkpoint::write_epochs(&mut self.disk, &[]);
        }
        if survey.outer.start > Offset(0) && self.is_trimmed_to(&kept) {
            // A broker leaves the entries of deleted records in the file.
            self.epochs = kept;
            return Ok(());
        }
        self.store_epochs(&kept)
    }
}

/// Removes obsolete files, and finishes the cleaner's swaps.
fn tidy<D: Disk>(
    disk: &mut D,
    survey: &mut Survey,
    recovery: &mut Recovery,
) -> Result<(), LogError> {
    let files = &mut survey.files;
    for name in &files.obsolete {
        disk.remove(name)?;
        // Make the removal of a `.swap` file durable before removing any `.cleaned` file. After
        // another crash, a `.swap` file on its own would be mistaken for a complete one.
        if name.ends_with(SWAP) {
            disk.sync_dir()?;
        }
    }

    if !files.swaps.is_empty() || survey.intent.is_some() {
        disk.sync_dir()?;
    }
    for Rename { from, to } in &files.swaps {
        disk.rename(from, to)?;
        disk.sync_dir()?;
    }
    recovery.removed = std::mem::take(&mut files.obsolete);
    Ok(())
}

/// Truncates invalid data, rebuilds wrong indexes, and creates a new log's first segment.
fn repair<D: Disk>(
    disk: &mut D,
    survey: &mut Survey,
    recovery: &mut Recovery,
) -> Result<Vec<Segment>, LogError> {
    let found = &survey.files.segments;
    let scans = std::mem::take(&mut survey.scans);

    // Set aside the segments after the damage, newest first, so that a crash leaves no gap in the
    // log.
    for later in found[scans.len()..].iter().rev().map(|segment| Segment::at(segment.base)) {
        checkpoint::remove_if_there(disk, &later.index_name)?;
        disk.rename(&later.log_name, &unused_name(disk, &later.log_name)?)?;
        disk.sync_dir()?;
    }

    let kept_count = scans.len();
    let mut segments = Vec::new();
    for (found, scan) in found.iter().zip(scans) {
        let mut segment = Segment { bytes: scan.bytes, ..Segment::at(found.base) };
        disk.open(&segment.log_name)?;

        let has_invalid_tail = scan.bytes < found.bytes;
        if has_invalid_tail {
            if survey.damage.is_some() {
                keep_tail(disk, &segment, found.bytes)?;
            }
            disk.truncate(&segment.log_name, scan.bytes)?;
        }

        // Flush a segment that was shortened, and the one at which a truncation ends the log.
        let is_last = segments.len() + 1 == survey.files.segments.len();
        let has_become_last = segments.len() + 1 == kept_count && !is_last;
        if has_invalid_tail || has_become_last || (is_last && survey.intent.is_some()) {
            disk.sync_file(&segment.log_name)?;
        }

        if segment.read_index(disk)?.as_ref() != Some(&scan.index) {
            let bytes: Vec<u8> = scan.index.iter().flat_map(|entry| entry.encode()).collect();
            disk.replace(&segment.index_name, &bytes)?;
            recovery.indexes.push(segment.base);
        }
        segment.index = scan.index;
        segments.push(segment);
    }

    if segments.is_empty() {
        segments.push(Segment::create(disk, survey.leo)?);
        disk.sync_dir()?;
    }
    Ok(segments)
}

/// Copies what follows the segment's valid bytes into a file of its own.
fn keep_tail<D: Disk>(disk: &mut D, segment: &Segment, end: u64) -> Result<(), LogError> {
    let piece_bytes = Limit::BufferBytes.value();
    let name = unused_name(disk, &segment.log_name)?;
    disk.create(&name)?;
    for pos in (segment.bytes..end).step_by(piece_bytes) {
        let length = (piece_bytes as u64).min(end - pos);
        let piece = disk.read_at(&segment.log_name, pos, length)?.into_owned();
        disk.append(&name, &piece)?;
    }
    disk.sync_file(&name)?;
    Ok(disk.sync_dir()?)
}

/// Appends `.cut` to a segment's name, as often as it takes to get a name that no file has.
fn unused_name<D: Disk>(disk: &D, segment: &str) -> Result<String, LogError> {
    let mut name = format!("{segment}{CUT_SUFFIX}");
    while disk.len(&name)?.is_some() {
        name += CUT_SUFFIX;
    }
    Ok(name)
}
