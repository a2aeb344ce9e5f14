//! Detects corruption in an open log. The checks are no stricter than those at startup, so a
//! restart finds the same corruption.
//!
//! A batch's checksum covers neither its base offset nor its leader epoch. So the offset is checked
//! against the neighbouring batches, and the epoch against the log's epoch checkpoint.

use std::ops::Range;

use klog_core::types::{Epoch, Offset};

use super::batch::{self, BatchHeader};
use super::segment::{BATCH, Segment, SegmentReader};
use super::{EpochStart, Extent, Log, LogError, first_byte};
use crate::disk::Disk;

impl<D: Disk> Log<D> {
    /// Validates the batches that were read for these offsets. The checksum does not cover the base
    /// offset, so a corrupt base offset looks like a gap left by compaction. If there is a gap, the
    /// neighbouring batches are checked too, to tell the two cases apart.
    pub fn check_read(&self, mut bytes: &[u8], offsets: Range<Offset>) -> Result<(), LogError> {
        // The quick check needs no disk access: each batch is intact, begins where the one before
        // ended, and has the right epoch. If anything else is found, `check` reads the files.
        let mut next = offsets.start;
        while !bytes.is_empty()
            && let Ok(header) = batch::verify(bytes)
            && header.base_offset == next
            && expected_epoch_if_wrong(&self.epochs, &header, bytes).is_none()
        {
            next = header.next_offset();
            bytes = &bytes[header.bytes as usize..];
        }

        if bytes.is_empty() && next == offsets.end {
            return Ok(());
        }
        // `offsets.end` also came from a batch header, so it may be corrupt too.
        self.check(offsets.start..offsets.end.max(next))
    }

    /// Like [`Self::check_read`], for the batches from `from` that are sent straight from the file.
    pub fn check_extent(&self, from: Offset, extent: &Extent) -> Result<(), LogError> {
        let mut reader = SegmentReader::checking(&self.disk, &extent.file, extent.bytes.end);
        let mut position = extent.bytes.start;
        let mut next = from;
        while position < extent.bytes.end
            && let Ok(header) = reader.verified(position)?
            && header.base_offset == next
            && expected_epoch_if_wrong(&self.epochs, &header, reader.bytes(position, header.bytes)?)
                .is_none()
        {
            position += header.bytes;
            next = header.next_offset();
        }

        if position == extent.bytes.end && next == extent.next {
            return Ok(());
        }
        self.check(from..extent.next.max(next))
    }

    /// Checks the first batches of these offsets, up to about `max_bytes`. Returns the offsets that
    /// are still in the log, and remain to be checked.
    pub fn check_front_of(
        &self,
        offsets: Range<Offset>,
        max_bytes: u64,
    ) -> Result<Range<Offset>, LogError> {
        let from = offsets.start.max(self.start);
        let end = offsets.end.min(self.leo);
        if from >= end {
            return Ok(end..end);
        }

        let extent = self.extent(from, end, max_bytes, true)?;
        self.check_extent(from, &extent)?;
        Ok(extent.next.max(Offset(from.0 + 1))..end)
    }

    /// Checks the checksums, offsets and epochs of the batches in and around these offsets.
    pub fn check(&self, offsets: Range<Offset>) -> Result<(), LogError> {
        // Continue to the second batch past the range. For example, the range is 0..10, and a
        // flipped bit turns the base offset 8 into 24. That batch looks like the first one past the
        // range, after a gap. Only the next batch, which begins at 10, shows that it is out of
        // place.
        let mut batches_beyond = 0;
        for number in self.segment_of(offsets.start)..self.segments.len() {
            let segment = &self.segments[number];
            let end = self.segment_end(number);
            let mut reader = SegmentReader::new(&self.disk, &segment.log_name, segment.bytes);

            let mut position = first_byte(&mut reader, segment, offsets.start)?;
            let mut next = segment.base;
            while position < segment.bytes {
                let header = read_checked(
                    &self.disk,
                    segment,
                    &mut reader,
                    position,
                    next..end,
                    &self.epochs,
                )?;
                if header.base_offset >= offsets.end {
                    batches_beyond += 1;
                }
                if batches_beyond == 2 {
                    return Ok(());
                }
                position += header.bytes;
                next = header.next_offset();
            }
        }
        Ok(())
    }
}

/// Reads the batch at byte `position`, and checks its checksum and the two fields that the checksum
/// does not cover: it must lie within `offsets`, and have the leader epoch that `epochs` gives it.
pub(super) fn read_checked<D: Disk>(
    disk: &D,
    segment: &Segment,
    reader: &mut SegmentReader<'_, D>,
    position: u64,
    offsets: Range<Offset>,
    epochs: &[EpochStart],
) -> Result<BatchHeader, LogError> {
    let header =
        reader.verified(position)?.map_err(|error| segment.invalid(disk, position, &error))?;

    let base = header.base_offset;
    let Range { start, end } = offsets;
    if base < start || header.next_offset() > end {
        let expected = format!("{BATCH} between offsets {start} and {end}");
        return Err(segment.corrupt(disk, position, expected, format!("offset {base}")));
    }

    if let Some(epoch) =
        expected_epoch_if_wrong(epochs, &header, reader.bytes(position, header.bytes)?)
    {
        let expected = format!("{BATCH} of leader epoch {epoch}");
        return Err(segment.corrupt(disk, position, expected, "another".to_owned()));
    }
    Ok(header)
}

/// Returns the epoch that the batch should have, if its header has a different one.
fn expected_epoch_if_wrong(
    epochs: &[EpochStart],
    header: &BatchHeader,
    bytes: &[u8],
) -> Option<Epoch> {
    let after = epochs.partition_point(|entry| entry.start <= header.base_offset);
    let known = epochs[after.checked_sub(1)?].epoch;
    (header.leader_epoch != Some(known) && !batch::is_legacy(bytes)).then_some(known)
}
