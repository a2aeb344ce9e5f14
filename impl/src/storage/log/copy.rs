//! Copies the tail of a log byte for byte, so that the copy can be read as a log of its own.

use super::segment::Segment;
use super::{Log, LogError, checkpoint};
use crate::storage::disk::Disk;
use crate::types::Offset;

/// The number of bytes copied at a time.
const PIECE: u64 = 1 << 20;

impl<D: Disk> Log<D> {
    /// Copies the log to an empty directory, starting at the batch that contains `from`. Copies the
    /// leader epochs too, but no indexes. Batches are not validated, so damaged ones are copied.
    pub(crate) fn copy_from(&self, from: Offset, to: &mut D) -> Result<(), LogError> {
        let first = self.segment_of(from);
        for (number, segment) in self.segments.iter().enumerate().skip(first) {
            let (start, base) =
                if number == first { self.boundary(first, from)? } else { (0, segment.base) };
            if start == segment.bytes && number == first {
                continue;
            }
            let name = Segment::at(base).log_name;
            to.create(&name)?;
            for at in (start..segment.bytes).step_by(PIECE as usize) {
                let length = PIECE.min(segment.bytes - at);
                to.append(&name, &self.disk.read_at(&segment.log_name, at, length)?)?;
            }
            to.sync_file(&name)?;
        }
        // Any gaps were already accepted in the source log, so mark the copy as compacted.
        to.replace(checkpoint::COMPACTED_FILE, &[])?;
        checkpoint::write_offset(to, checkpoint::START_FILE, from)?;
        checkpoint::write_epochs(to, &self.epochs)
    }
}
