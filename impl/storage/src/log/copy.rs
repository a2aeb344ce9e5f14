//! Gives one log the bytes of another: a copy of its tail, or a link to a whole segment.
//!
//! The copy preserves records that are about to be truncated. The link serves the repair of a
//! damaged log, which builds a new log beside it.
//!
//! A copy gets two small files that recovery reads: an empty `compacted` file, which allows any gap
//! in the offsets, and `log-start`, which hides the records below an offset.

use klog_core::types::Offset;
use klog_host::Limit;

use super::batch::BatchHeader;
use super::salvage::{Salvage, Salvaged};
use super::segment::Segment;
use super::{Boundary, Log, LogError, checkpoint};
use crate::disk::{Disk, FsDisk};

impl<D: Disk> Log<D> {
    /// Copies the log to an empty directory, starting at the batch that contains `from`. Copies the
    /// leader epochs too, but no indexes. Batches are not validated, so damaged ones are copied.
    pub(crate) fn copy_from(&self, from: Offset, to: &mut D) -> Result<(), LogError> {
        let first = self.segment_of(from);
        for (number, segment) in self.segments.iter().enumerate().skip(first) {
            let Boundary { position: start, offset: base } = if number == first {
                self.boundary(first, from)?
            } else {
                Boundary { position: 0, offset: segment.base }
            };
            if start == segment.bytes && number == first {
                continue;
            }

            let name = Segment::at(base).log_name;
            to.create(&name)?;
            let piece_bytes = Limit::BufferBytes.value();
            for position in (start..segment.bytes).step_by(piece_bytes) {
                let length = (piece_bytes as u64).min(segment.bytes - position);
                to.append(&name, &self.disk.read_at(&segment.log_name, position, length)?)?;
            }
            to.sync_file(&name)?;
        }

        // Any gaps were already accepted in the source log, so mark the copy as compacted.
        to.replace(checkpoint::COMPACTED_FILE, &[])?;
        checkpoint::write_offset(to, checkpoint::START_FILE, from)?;
        checkpoint::write_epochs(to, &self.epochs)
    }
}

impl Log<FsDisk> {
    /// Continues this log with the segment at `base` of a damaged log, without taking any room.
    /// Returns false unless that segment is whole, has the next records, and can be linked.
    pub(crate) fn link_segment(
        &mut self,
        damaged: &FsDisk,
        base: Offset,
    ) -> Result<bool, LogError> {
        const LINK: &str = "link.tmp";

        // The segment must begin at the LEO. Only an empty log can begin again at another offset.
        if base != self.leo && self.start < self.leo {
            return Ok(false);
        }

        let salvage = Salvage::of(damaged)?;
        let name = Segment::at(base).log_name;
        // If compaction was about to replace the segment, the good batches are in another file.
        let is_swapped = damaged.len(&format!("{name}{}", super::files::SWAP))?.is_some();

        // `end_if_whole` reads the segment, and returns its end offset if every batch is good and
        // no epoch is older than this log's last one.
        let Some(end) = salvage.end_if_whole(base, self.last_epoch()) else { return Ok(false) };
        if end <= self.leo || is_swapped {
            return Ok(false);
        }

        // A hard link shares the file's bytes. If it cannot be made, the caller copies instead.
        if damaged.system().link(&damaged.path(&name), &self.disk.path(LINK)).is_err() {
            return Ok(false);
        }

        // The link takes the place of the file of a new, empty segment at `base`. An empty log
        // restarts there, and any other starts a new segment at its LEO.
        if base != self.leo {
            self.truncate_fully(base)?;
        }
        self.roll_now()?;
        self.disk.rename(LINK, &name)?;

        // The batches are in the file already, so only their epochs and index entries are added.
        while self.leo < end {
            let Salvaged::Batches(bytes) = salvage.read(self.leo) else {
                let expected = "the batches that were just read".to_owned();
                let active = self.active();
                return Err(active.corrupt(damaged, active.bytes, expected, "others".to_owned()));
            };
            // These are the steps of an append, without the write: validate, store epochs, index.
            let batches = self.admit(&bytes, BatchHeader::decode)?;
            self.assign_epochs_of(&batches)?;
            self.index_run(&batches)?;
        }

        // Nothing may be appended to a file that the damaged log has too.
        self.roll_now().map(|()| true)
    }
}
