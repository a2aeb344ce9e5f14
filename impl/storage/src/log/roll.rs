//! Starts a new segment.
//!
//! A broker cannot wait for a flush of the previous segment, and does that in the background. Until
//! then a marker file says that the segment may be incomplete, so that recovery can tell a power
//! loss from damage.
//!
//! That background flush is called *closing*. It also serves the sweep of deleted segments
//! (`deletion.rs`).

use std::io::{self, ErrorKind};
use std::path::PathBuf;

use klog_core::types::Offset;
use klog_host::Files;

use super::files::UNFLUSHED;
use super::segment::Segment;
use super::{Log, LogError, checkpoint, snapshot};
use crate::disk::{Disk, DiskError, DiskOp};

/// A closed segment that has a marker file.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Rolled {
    pub base: Offset,
    /// Tells this roll from an earlier one of the same segment, which a truncation has undone.
    pub number: u64,
}

/// A background flush of closed segments and of a producer snapshot.
#[derive(Clone, Debug, Hash)]
pub struct Closing {
    pub flushes: Flushes,
    /// The rolls with a number up to this one are covered.
    number: u64,
    sweep: Option<Sweep>,
}

/// A planned removal of the segments and snapshots below the log start.
#[derive(Clone, Copy, Debug, Hash)]
struct Sweep {
    /// How far the log was swept when the flush began.
    from: Offset,
    /// How far it may be swept afterwards.
    to: Offset,
}

/// Files of one log that another thread can flush.
#[derive(Clone, Debug, Hash)]
pub struct Flushes {
    files: Vec<PathBuf>,
    directory: PathBuf,
}

impl Flushes {
    pub(super) fn of(disk: &impl Disk, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let files = names.into_iter().map(|name| disk.path(name.as_ref())).collect();
        Self { files, directory: disk.path("") }
    }

    /// Flushes the files, and then their directory. They may have been removed meanwhile.
    pub fn flush(&self, system: &dyn Files) -> Result<(), DiskError> {
        let unless_removed = |op, path: &PathBuf, flushed: io::Result<()>| match flushed {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(DiskError::new(op, path.clone(), error))
            }
            _ => Ok(()),
        };

        for path in &self.files {
            unless_removed(DiskOp::SyncFile, path, system.flush(path))?;
        }
        let synced = system.sync_directory(&self.directory);
        unless_removed(DiskOp::SyncDirectory, &self.directory, synced)
    }
}

fn marker(base: Offset) -> String {
    format!("{:020}{UNFLUSHED}", base.0)
}

impl<D: Disk> Log<D> {
    /// Rolls the active segment, unless it is empty.
    pub fn roll_now(&mut self) -> Result<(), LogError> {
        self.check_writable()?;
        let rolled = if self.active().bytes > 0 { self.roll(self.leo) } else { Ok(()) };
        self.fence_on_error(rolled)
    }

    /// Starts a new segment at `base`, the new LEO.
    pub(super) fn roll(&mut self, base: Offset) -> Result<(), LogError> {
        // A roll across an offset gap is never left to the background.
        if base > self.leo {
            return self.roll_across_gap(base);
        }

        let closed = self.active().base;
        self.disk.create(&marker(closed))?;
        self.segments.push(Segment::create(&mut self.disk, base)?);
        self.flush_count += 1;
        self.rolled.push(Rolled { base: closed, number: self.flush_count });
        Ok(())
    }

    /// The directory is synced before anything is written to the new segment (bug B76).
    fn roll_across_gap(&mut self, base: Offset) -> Result<(), LogError> {
        self.close_now()?;
        // Only an empty `compacted` file allows a gap between segments.
        self.disk.replace(checkpoint::COMPACTED_FILE, &[])?;

        let Self { disk, segments, .. } = self;
        let full = segments.last().expect("a log has a segment");
        disk.sync_file(&full.log_name)?;
        disk.sync_file(&full.index_name)?;
        self.flushed = self.leo;

        let segment = Segment::create(&mut self.disk, base)?;
        self.disk.sync_dir()?;
        self.segments.push(segment);
        self.leo = base;
        self.flushed = base;
        Ok(())
    }

    /// The offset below which every closed segment is known to be complete.
    pub(super) fn closed_end(&self) -> Offset {
        self.rolled.first().map_or(self.leo, |rolled| rolled.base)
    }

    /// Returns the flushes after which a power loss cannot leave this log empty.
    pub fn flushes_of_front(&self) -> Flushes {
        Flushes::of(&self.disk, [&self.segments[0].log_name])
    }

    pub fn needs_closing(&self) -> bool {
        !self.rolled.is_empty() || self.needs_sweep()
    }

    /// Returns the flushes that rolls and deletions need. The caller performs them, and then calls
    /// [`Self::finish_closing`]. `producers` is the producer state at the log start.
    pub fn begin_closing(&mut self, producers: &[snapshot::Entry]) -> Result<Closing, LogError> {
        // `swept` is the offset below which segments have been removed. A sweep is due if the log
        // start has moved beyond it. `begin_sweep` then writes the producer snapshot at the log
        // start, which must be durable before the batches that it describes are removed.
        let sweep = self.needs_sweep().then_some(Sweep { from: self.swept, to: self.start });
        let snapshot = if sweep.is_some() { self.begin_sweep(producers) } else { Ok(None) };
        let snapshot = self.fence_on_error(snapshot)?;

        let segments = self.rolled.iter().map(|rolled| Segment::at(rolled.base));
        let names = segments.flat_map(|segment| [segment.log_name, segment.index_name]);
        let flushes = Flushes::of(&self.disk, names.chain(snapshot.map(Into::into)));
        Ok(Closing { flushes, number: self.flush_count, sweep })
    }

    /// Removes the markers, segments and snapshots that these flushes have made needless. Segments
    /// that were closed after the flushes began keep their markers.
    pub fn finish_closing(&mut self, closing: &Closing) -> Result<(), LogError> {
        self.check_writable()?;

        // `rolled` is in the order of its numbers, so the first `covered` segments were closed
        // before the flushes began. The log is now durable up to the segment that follows them.
        let covered = self.rolled.partition_point(|rolled| rolled.number <= closing.number);
        if covered > 0 {
            let end = self.rolled.get(covered).map_or(self.active().base, |rolled| rolled.base);
            self.flushed = self.flushed.max(end);
        }
        let unmarked = self.unmark(covered);
        self.fence_on_error(unmarked)?;

        let Some(Sweep { from, to }) = closing.sweep else { return Ok(()) };
        // Meanwhile the log may have been emptied, or may have begun to swap in compacted segments.
        if self.swept != from || to > self.start || self.is_swapping() {
            return Ok(());
        }
        let swept = self.finish_sweep(to);
        self.fence_on_error(swept)
    }

    /// Makes the closed segments and the name of the active one durable. The markers stay.
    pub(super) fn flush_rolled(&mut self) -> Result<(), LogError> {
        let active = self.active().base;
        if self.rolled.is_empty() || self.flushed > active {
            return Ok(());
        }

        for number in self.segment_of(self.flushed)..self.segments.len() - 1 {
            self.disk.sync_file(&self.segments[number].log_name)?;
        }
        self.disk.sync_dir()?;
        self.flushed = active;
        Ok(())
    }

    /// Flushes the log, and removes the markers of its closed segments.
    pub(crate) fn flush_and_close(&mut self) -> Result<(), LogError> {
        self.flush()?;
        let closed = self.close_now();
        self.fence_on_error(closed)
    }

    /// Does the work of a background flush at once.
    pub(super) fn close_now(&mut self) -> Result<(), LogError> {
        if self.rolled.is_empty() {
            return Ok(());
        }
        self.flush_rolled()?;
        self.unmark(self.rolled.len())?;
        Ok(self.disk.sync_dir()?)
    }

    /// Removes the first `count` markers.
    pub(super) fn unmark(&mut self, count: usize) -> Result<(), LogError> {
        for rolled in self.rolled.drain(..count) {
            checkpoint::remove_if_there(&mut self.disk, &marker(rolled.base))?;
        }
        Ok(())
    }
}
