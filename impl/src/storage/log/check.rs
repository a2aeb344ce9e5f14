//! Detects corruption in an open log. The checks are no stricter than those at startup, so a
//! restart finds the same corruption.

use std::ops::Range;

use super::batch::{self, BatchHeader};
use super::segment::SegmentReader;
use super::{Extent, Log, LogError, first_byte};
use crate::storage::disk::Disk;
use crate::types::{Epoch, Offset};

impl<D: Disk> Log<D> {
    /// Validates the batches that were read for these offsets. The checksum does not cover the base
    /// offset, so a corrupt base offset looks like a gap left by compaction. If there is a gap, the
    /// neighbouring batches are checked too, to tell the two cases apart.
    pub(crate) fn check_read(
        &self,
        mut bytes: &[u8],
        offsets: Range<Offset>,
    ) -> Result<(), LogError> {
        let mut next = offsets.start;
        while !bytes.is_empty()
            && let Ok(header) = batch::verify(bytes)
            && header.base_offset == next
            && self.other_epoch(&header, bytes).is_none()
        {
            (next, bytes) = (header.next_offset(), &bytes[header.bytes as usize..]);
        }
        if bytes.is_empty() && next == offsets.end {
            return Ok(());
        }
        // `offsets.end` also came from a batch header, so it may be corrupt too.
        self.check(offsets.start..offsets.end.max(next))
    }

    /// Like [`Self::check_read`], for the batches from `from` that are sent straight from the file.
    pub(crate) fn check_extent(&self, from: Offset, extent: &Extent) -> Result<(), LogError> {
        let mut reader = SegmentReader::checking(&self.disk, &extent.file, extent.bytes.end);
        let (mut position, mut next) = (extent.bytes.start, from);
        while position < extent.bytes.end
            && let Ok(header) = reader.verified(position)?
            && header.base_offset == next
            && self.other_epoch(&header, reader.bytes(position, header.bytes)?).is_none()
        {
            (position, next) = (position + header.bytes, header.next_offset());
        }
        if position == extent.bytes.end && next == extent.next {
            return Ok(());
        }
        self.check(from..extent.next.max(next))
    }

    /// Checks the checksums, offsets and epochs of the batches in and around these offsets.
    pub(crate) fn check(&self, offsets: Range<Offset>) -> Result<(), LogError> {
        // Continue to the second batch past the range. A batch inside the range can appear to be
        // past it if its base offset is corrupt, and only the next batch reveals that.
        let mut beyond = 0;
        for (number, segment) in
            self.segments.iter().enumerate().skip(self.segment_of(offsets.start))
        {
            let end = self.segments.get(number + 1).map_or(self.leo, |it| it.base);
            let mut reader = SegmentReader::new(&self.disk, &segment.log_name, segment.bytes);
            let (mut at, mut next) =
                (first_byte(&mut reader, segment, offsets.start)?, segment.base);
            while at < segment.bytes {
                let corrupt = |expected, found| segment.corrupt(&self.disk, at, (expected, found));
                let header =
                    reader.verified(at)?.map_err(|it| segment.invalid(&self.disk, at, &it))?;
                let base = header.base_offset;
                if base < next || header.next_offset() > end {
                    let expected = format!("a batch between offsets {next} and {end}");
                    return Err(corrupt(expected, format!("offset {base}")));
                }
                if let Some(epoch) = self.other_epoch(&header, reader.bytes(at, header.bytes)?) {
                    return Err(corrupt(format!("leader epoch {epoch}"), "another".to_owned()));
                }
                beyond += u8::from(base >= offsets.end);
                if beyond == 2 {
                    return Ok(());
                }
                (at, next) = (at + header.bytes, header.next_offset());
            }
        }
        Ok(())
    }

    /// Returns the epoch that the batch should have, if its header has a different one.
    fn other_epoch(&self, header: &BatchHeader, bytes: &[u8]) -> Option<Epoch> {
        let after = self.epochs.partition_point(|it| it.start <= header.base_offset);
        let known = self.epochs[after.checked_sub(1)?].epoch;
        (header.leader_epoch != Some(known) && !batch::is_legacy(bytes)).then_some(known)
    }
}
