//! Starts a new segment.
//!
//! By default the previous segment is flushed first, so only the last segment can have a torn tail.
//! A broker cannot wait for that, and flushes it in the background. Until then a marker file says
//! that the segment may be incomplete, so that recovery can tell a power loss from damage.

use std::io::{self, ErrorKind};
use std::path::PathBuf;

use klog_host::Files;

use super::files::UNFLUSHED;
use super::segment::Segment;
use super::{Log, LogError, checkpoint};
use crate::storage::disk::{Disk, DiskError, DiskOp};
use crate::types::Offset;

/// A closed segment that has a marker file.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Rolled {
    pub base: Offset,
    /// Tells this roll from an earlier one of the same segment, which a truncation has undone.
    pub number: u64,
}

/// A background flush of closed segments; see [`Log::begin_closing`].
#[derive(Debug)]
pub(crate) struct Closing {
    files: Vec<PathBuf>,
    directory: PathBuf,
    number: u64,
}

impl Closing {
    /// Flushes the segments, and then their directory. Retention may have removed them meanwhile.
    pub fn flush(&self, system: &dyn Files) -> Result<(), DiskError> {
        let unless_removed = |(op, path): (_, &PathBuf), flushed: io::Result<()>| match flushed {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(DiskError::new(op, path.clone(), error))
            }
            _ => Ok(()),
        };
        for path in &self.files {
            unless_removed((DiskOp::SyncFile, path), system.flush(path))?;
        }
        unless_removed(
            (DiskOp::SyncDirectory, &self.directory),
            system.sync_directory(&self.directory),
        )
    }
}

fn marker(base: Offset) -> String {
    format!("{:020}{UNFLUSHED}", base.0)
}

impl<D: Disk> Log<D> {
    /// Lets rolls leave the flush of the previous segment to [`Self::begin_closing`].
    pub(crate) fn roll_without_flushes(&mut self) {
        self.rolls_without_flushes = true;
    }

    /// Rolls the active segment, unless it is empty.
    pub(crate) fn roll_now(&mut self) -> Result<(), LogError> {
        self.check_writable()?;
        let rolled = if self.active().bytes > 0 { self.roll(self.leo) } else { Ok(()) };
        self.fence_on_error(rolled)
    }

    /// Starts a new segment at `base`, the new LEO.
    pub(super) fn roll(&mut self, base: Offset) -> Result<(), LogError> {
        if base > self.leo || !self.rolls_without_flushes {
            return self.flush_and_roll(base);
        }
        let closed = self.active().base;
        self.disk.create(&marker(closed))?;
        self.segments.push(Segment::create(&mut self.disk, base)?);
        self.flush_count += 1;
        self.rolled.push(Rolled { base: closed, number: self.flush_count });
        Ok(())
    }

    /// The directory is synced before anything is written to the new segment (bug B76).
    fn flush_and_roll(&mut self, base: Offset) -> Result<(), LogError> {
        self.close_now()?;
        if base > self.leo {
            self.disk.replace(checkpoint::COMPACTED_FILE, &[])?;
        }
        let Self { disk, segments, .. } = self;
        let full = segments.last().expect("a log has a segment");
        disk.sync_file(&full.log_name)?;
        disk.sync_file(&full.index_name)?;
        self.flushed = self.leo;
        let segment = Segment::create(&mut self.disk, base)?;
        self.disk.sync_dir()?;
        self.segments.push(segment);
        (self.leo, self.flushed) = (base, base);
        Ok(())
    }

    /// The offset below which every closed segment is known to be complete.
    pub(super) fn closed_end(&self) -> Offset {
        self.rolled.first().map_or(self.leo, |rolled| rolled.base)
    }

    pub(crate) fn needs_closing(&self) -> bool {
        !self.rolled.is_empty()
    }

    /// Returns the flushes that the closed segments need, if any. The caller performs them, and
    /// then calls [`Self::finish_closing`].
    pub(crate) fn begin_closing(&self) -> Option<Closing> {
        let number = self.rolled.last()?.number;
        let segments = self.rolled.iter().map(|rolled| Segment::at(rolled.base));
        let names = segments.flat_map(|segment| [segment.log_name, segment.index_name]);
        let files = names.map(|name| self.disk.path(&name)).collect();
        Some(Closing { files, directory: self.disk.path(""), number })
    }

    pub(crate) fn finish_closing(&mut self, closing: &Closing) -> Result<(), LogError> {
        self.check_writable()?;
        let count = self.rolled.partition_point(|rolled| rolled.number <= closing.number);
        if count > 0 {
            let end = self.rolled.get(count).map_or(self.active().base, |rolled| rolled.base);
            self.flushed = self.flushed.max(end);
        }
        let unmarked = self.unmark(count);
        self.fence_on_error(unmarked)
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
        let mut rolled = self.rolled.drain(..count);
        rolled.try_for_each(|rolled| {
            checkpoint::remove_if_there(&mut self.disk, &marker(rolled.base)).map(drop)
        })
    }
}
