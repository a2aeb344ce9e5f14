//! Deletes the *front* of a log, which is its oldest records.
//!
//! A broker stores the starts of all logs of a data folder in one file,
//! `log-start-offset-checkpoint`. It removes the segments later, in a *sweep*, once a background
//! flush has made their producer snapshot durable. Until then, a restart reads the producer state
//! from those segments.

use klog_core::types::Offset;
use klog_host::DiskSpace;

use super::checkpoint::{START_FILE, write_offset};
use super::files::SNAPSHOT;
use super::{Log, LogError, snapshot, split_name};
use crate::disk::Disk;

impl<D: Disk> Log<D> {
    /// Advances the log start: records below it are never read again (rule G5), although their
    /// bytes stay on disk.
    ///
    /// The new start is durable after the data folder's next checkpoint, or after
    /// [`Self::store_start`].
    ///
    /// # Panics
    /// If `start` is outside the log.
    pub fn advance_start(&mut self, start: Offset) -> Result<(), LogError> {
        self.check_writable()?;
        assert!(self.start <= start && start <= self.leo, "{start} is outside the log");

        // An existing `log-start` file would override the data folder's checkpoint, so that file
        // must be kept up to date.
        if self.disk.len(START_FILE)?.is_some() {
            return self.write_start(start);
        }
        self.start = start;
        self.has_unstored_start = true;
        Ok(())
    }

    /// Makes the log start durable in the log's own directory, for a log that is not in a data
    /// folder's checkpoints.
    pub fn store_start(&mut self) -> Result<(), LogError> {
        self.check_writable()?;
        self.write_start(self.start)
    }

    fn write_start(&mut self, start: Offset) -> Result<(), LogError> {
        let stored = write_offset(&mut self.disk, START_FILE, start);
        self.fence_on_error(stored)?;
        self.start = start;
        self.has_unstored_start = false;
        Ok(())
    }

    /// Whether the broker must store the log start before this replica takes another step.
    pub fn has_unstored_start(&self) -> bool {
        self.has_unstored_start
    }

    /// Whether a broker should now remove the segments and snapshots below the log start.
    pub(super) fn needs_sweep(&self) -> bool {
        if self.swept >= self.start || self.is_swapping() {
            return false;
        }

        // The sweep writes a snapshot. On a full disk, that is worthwhile only if a segment goes:
        // the log start has passed the first segment, or every record. A disk in memory has no
        // `directory`, and is never full.
        let frees_a_segment = self.segment_of(self.start) > 0 || self.start == self.leo;
        frees_a_segment
            || self
                .disk
                .directory()
                .is_none_or(|directory| directory.disk_space() == DiskSpace::Enough)
    }

    /// The offset up to which deleted records are removed, and have a durable producer snapshot.
    pub fn swept(&self) -> Offset {
        self.swept
    }

    /// Makes another sweep due, because there is now a producer snapshot to write.
    pub fn sweep_again(&mut self) {
        self.swept = Offset(0);
    }

    /// Writes the producer snapshot at the log start. Returns its name, unless none is needed.
    pub(super) fn begin_sweep(
        &mut self,
        producers: &[snapshot::Entry],
    ) -> Result<Option<String>, LogError> {
        // If every record is deleted, the active segment can go too, once a new one replaces it.
        if self.start == self.leo {
            self.roll_now()?;
        }
        if producers.is_empty() {
            return Ok(None);
        }
        self.write_snapshot(self.start, producers).map(Some)
    }

    /// Removes what the durable snapshot at `start` has made needless.
    pub(super) fn finish_sweep(&mut self, start: Offset) -> Result<(), LogError> {
        self.remove_snapshots_below(start)?;
        // `closed_end` is the base of the first closed segment that is not flushed yet, or else the
        // LEO. Such a segment was closed during this flush, and waits for the next one.
        let swept = start.min(self.closed_end());
        self.swept = swept;
        self.remove_below(swept)
    }

    /// Removes the segments that lie wholly below `start`, and their indexes. Snapshots stay.
    pub(super) fn remove_below(&mut self, start: Offset) -> Result<(), LogError> {
        let first_kept = self.segment_of(start);
        let base = self.segments[first_kept].base;
        // The companions are the names of the producer snapshots and of Kafka's further indexes.
        let is_below = |name: &mut String| {
            split_name(name).is_some_and(|(offset, kind)| offset < base && kind != SNAPSHOT)
        };
        for name in self.companions.extract_if(.., is_below) {
            self.disk.remove(&name)?;
        }
        self.segments.drain(..first_kept).try_for_each(|segment| segment.remove(&mut self.disk))
    }
}
