//! Deletes the *front* of a log, which is its oldest records.
//!
//! A standalone log makes each step durable by itself, and stores its start in its own `log-start`
//! file. A broker stores the starts of all logs of a data folder in one file,
//! `log-start-offset-checkpoint`. It removes the segments later, in a *sweep*, once a background
//! flush has made their producer snapshot durable. Until then, a restart reads the producer state
//! from those segments.

use klog_host::Room;

use super::checkpoint::{START_FILE, write_offset};
use super::files::SNAPSHOT;
use super::{Log, LogError, snapshot, split_name};
use crate::storage::disk::Disk;
use crate::types::Offset;

impl<D: Disk> Log<D> {
    /// Advances the log start: records below it are never read again (rule G5), although their
    /// bytes stay on disk.
    ///
    /// The new start is durable on return, unless `has_unstored_start` is then true. In that case
    /// the broker must still write it to `log-start-offset-checkpoint`.
    ///
    /// # Panics
    /// If `start` is outside the log.
    pub fn advance_start(&mut self, start: Offset) -> Result<(), LogError> {
        self.check_writable()?;
        assert!(self.start <= start && start <= self.leo, "{start} is outside the log");

        // A broker's log leaves the write to the broker. But an existing `log-start` file would
        // override the start that the broker stores, so that file must be kept up to date.
        let is_left_to_broker = self.defers_flushes() && self.disk.len(START_FILE)?.is_none();
        if is_left_to_broker {
            self.has_unstored_start = true;
        } else {
            let stored = write_offset(&mut self.disk, START_FILE, start);
            self.fence_on_error(stored)?;
        }
        self.start = start;
        Ok(())
    }

    /// Whether this log leaves the flushes of rolls and deletions to a broker. A standalone log
    /// does them itself, at once.
    pub(crate) fn defers_flushes(&self) -> bool {
        // Only a broker's log is swept, so only it has an offset up to which that was done.
        self.swept.is_some()
    }

    /// Whether the broker must store the log start before this replica takes another step.
    pub(crate) fn has_unstored_start(&self) -> bool {
        self.has_unstored_start
    }

    /// Whether a broker should now remove the segments and snapshots below the log start.
    pub(super) fn needs_sweep(&self) -> bool {
        let is_behind_start = self.swept.is_some_and(|swept_to| swept_to < self.start);
        if !is_behind_start || self.is_swapping() {
            return false;
        }

        // The sweep writes a snapshot. On a full disk, that is worthwhile only if a segment goes:
        // the log start has passed the first segment, or every record. A disk in memory has no
        // `directory`, and is never full.
        let frees_a_segment = self.segment_of(self.start) > 0 || self.start == self.leo;
        frees_a_segment
            || self.disk.directory().is_none_or(|directory| directory.room() == Room::Enough)
    }

    /// Makes another sweep due, because there is now a producer snapshot to write.
    pub(crate) fn sweep_again(&mut self) {
        self.swept = self.swept.and(Some(Offset(0)));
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
        self.swept = Some(swept);
        self.remove_below(swept)
    }

    /// Removes the segments that lie wholly below the log start, rolling first if that includes the
    /// active one. If a crash leaves some behind, the durable log start hides them.
    pub(crate) fn delete_segments(&mut self) -> Result<(), LogError> {
        self.check_writable()?;
        let deleted = self.begin_sweep(&[]).and_then(|_| self.remove_below(self.start));
        self.fence_on_error(deleted)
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
