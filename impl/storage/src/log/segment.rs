//! A log segment, its sparse offset index, and a buffered reader of its batches.

use std::borrow::Cow;
use std::sync::Arc;

use klog_core::types::Offset;
use klog_host::Limit;

use super::LogError;
use super::batch::{self, BatchError, BatchHeader, HEADER_BYTES};
use crate::disk::{Disk, DiskError};

/// Bytes of one entry of the index file.
pub(super) const ENTRY_BYTES: usize = 8;
/// Bytes of one entry of Kafka's time index: a timestamp, and then a relative offset.
const TIME_ENTRY_BYTES: usize = 12;
const LOG_SUFFIX: &str = ".log";
const INDEX_SUFFIX: &str = ".index";

const CORRUPT_REMEDY: &str = "nothing was changed; previously valid data is corrupt: move this \
     directory away and let the replica copy the log from its leader, or restore the file from a \
     backup";

/// An index entry in Kafka's format: a batch, keyed by the offset of its last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct IndexEntry {
    /// Offset of the batch's last record, relative to the segment's base.
    pub last: u32,
    /// Byte at which the batch begins.
    pub position: u32,
}

/// A contiguous range of the log in one file.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Segment {
    /// First offset; the file is named by it.
    pub base: Offset,
    /// The total size of the complete batches. The file is longer only after a disk error.
    pub bytes: u64,
    /// The offset index. Its entries increase strictly in both fields.
    pub index: Vec<IndexEntry>,
    pub log_name: Arc<str>,
    pub index_name: Arc<str>,
}

impl IndexEntry {
    pub(super) fn encode(self) -> [u8; ENTRY_BYTES] {
        (u64::from(self.last) << 32 | u64::from(self.position)).to_be_bytes()
    }

    fn decode(bytes: [u8; ENTRY_BYTES]) -> Self {
        let both = u64::from_be_bytes(bytes);
        Self { last: (both >> 32) as u32, position: both as u32 }
    }
}

impl Segment {
    /// Returns an empty segment without creating its files.
    pub(super) fn at(base: Offset) -> Self {
        let log_name = file_name(base, LOG_SUFFIX).into();
        let index_name = file_name(base, INDEX_SUFFIX).into();
        Self { base, bytes: 0, index: Vec::new(), log_name, index_name }
    }

    /// Describes an existing segment whose file names end in the extra `suffix`.
    pub(super) fn found<D: Disk>(disk: &D, base: Offset, suffix: &str) -> Result<Self, LogError> {
        let name = |kind| Arc::from(file_name(base, kind) + suffix);
        Ok(Self { index_name: name(INDEX_SUFFIX), ..Self::named(disk, base, name(LOG_SUFFIX))? })
    }

    fn named<D: Disk>(disk: &D, base: Offset, log_name: Arc<str>) -> Result<Self, LogError> {
        let bytes = if let Some(bytes) = disk.len(&log_name)? {
            bytes
        } else {
            // A dangling symlink has no length. Attempt a read, to get an error to return.
            disk.read_at(&log_name, 0, 0)?;
            0
        };
        Ok(Self { bytes, log_name, ..Self::at(base) })
    }

    /// Whether the segment's offset index or Kafka's time index has an entry at or above this
    /// offset.
    pub(super) fn is_indexed_from<D: Disk>(
        &self,
        disk: &D,
        offset: Offset,
    ) -> Result<bool, LogError> {
        let time_index = self.index_name.replace(INDEX_SUFFIX, super::files::TIME_INDEX);
        // Each index is given with the size of an entry, and the position of the offset within it.
        let indexes = [(&*self.index_name, ENTRY_BYTES, 0), (&time_index, TIME_ENTRY_BYTES, 8)];
        for (name, entry_bytes, offset_at) in indexes {
            let bytes = disk.read_file(name)?.unwrap_or_default();
            // Kafka preallocates an index with zeros.
            let is_used = |entry: &&[u8]| entry.iter().any(|byte| *byte != 0);
            let Some(last_entry) = bytes.chunks_exact(entry_bytes).rfind(is_used) else { continue };

            let relative = last_entry[offset_at..].first_chunk().copied().map(u32::from_be_bytes);
            if relative.is_some_and(|relative| self.base.0 + u64::from(relative) >= offset.0) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Creates the two empty files. The caller syncs the directory.
    pub(super) fn create<D: Disk>(disk: &mut D, base: Offset) -> Result<Self, LogError> {
        let segment = Self::at(base);
        disk.create(&segment.log_name)?;
        disk.create(&segment.index_name)?;
        Ok(segment)
    }

    /// Removes the log file and then the index. If a crash leaves the index behind, recovery
    /// removes it.
    pub(super) fn remove<D: Disk>(&self, disk: &mut D) -> Result<(), LogError> {
        disk.remove(&self.log_name)?;
        if disk.len(&self.index_name)?.is_some() {
            disk.remove(&self.index_name)?;
        }
        Ok(())
    }

    /// The index entry of a batch at or before the one that holds `offset`, or `None` if the search
    /// must start at byte 0.
    pub(super) fn floor(&self, offset: Offset) -> Option<IndexEntry> {
        let relative = offset.0.saturating_sub(self.base.0);
        let above = self.index.partition_point(|entry| u64::from(entry.last) <= relative);
        Some(self.index[above.checked_sub(1)?])
    }

    /// Returns an index entry for the batch at `position`, if the batch lies more than `interval`
    /// bytes after the last entry.
    pub(super) fn entry_for(
        &self,
        position: u64,
        next: Offset,
        interval: u32,
    ) -> Option<IndexEntry> {
        let since = position - self.index.last().map_or(0, |entry| u64::from(entry.position));
        let last = u32::try_from(next.0 - self.base.0 - 1).ok()?;
        let position = u32::try_from(position).ok()?;
        (since > u64::from(interval)).then_some(IndexEntry { last, position })
    }

    /// Reads the index file. `None` if it is missing or cannot be right for the segment.
    pub(super) fn read_index<D: Disk>(
        &self,
        disk: &D,
    ) -> Result<Option<Vec<IndexEntry>>, LogError> {
        let Some(bytes) = disk.read_file(&self.index_name)? else {
            return Ok(None);
        };
        let (entries, rest) = bytes.as_chunks::<ENTRY_BYTES>();
        let entries: Vec<_> = entries.iter().map(|bytes| IndexEntry::decode(*bytes)).collect();

        let grows = entries.is_sorted_by(|a, b| a.last < b.last && a.position < b.position);
        let inside = entries.last().is_none_or(|entry| u64::from(entry.position) < self.bytes);
        Ok((rest.is_empty() && grows && inside).then_some(entries))
    }

    /// The error for corruption at `position`.
    pub(super) fn corrupt<D: Disk>(
        &self,
        disk: &D,
        position: u64,
        expected: String,
        found: String,
    ) -> LogError {
        let file = disk.path(&self.log_name).display().to_string();
        LogError::Corrupt { file, position, expected, found, remedy: CORRUPT_REMEDY }
    }

    /// The error for an invalid batch at `position`.
    pub(super) fn invalid<D: Disk>(&self, disk: &D, position: u64, error: &BatchError) -> LogError {
        self.corrupt(disk, position, BATCH.to_owned(), format!("none (expected {error})"))
    }
}

/// How the `expected` text of an error about a damaged batch begins.
pub(super) const BATCH: &str = "a batch";

fn file_name(base: Offset, suffix: &str) -> String {
    format!("{:020}{suffix}", base.0)
}

/// The base offset in the name of a segment's log file.
pub(super) fn base_of_log(name: &str) -> Option<Offset> {
    base_of(name, LOG_SUFFIX)
}

/// The base offset in the name of a segment's index file.
pub(super) fn base_of_index(name: &str) -> Option<Offset> {
    base_of(name, INDEX_SUFFIX)
}

fn base_of(name: &str, suffix: &str) -> Option<Offset> {
    let (base, rest) = split_name(name.strip_suffix(suffix)?)?;
    rest.is_empty().then_some(base)
}

/// The offset at the front of a file's name, and the rest of the name.
pub fn split_name(name: &str) -> Option<(Offset, &str)> {
    let (digits, rest) = name.split_at_checked(20)?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    // Parse the digits as an `i64`, because Kafka's offsets are signed.
    let base: i64 = digits.parse().ok()?;
    Some((Offset(base.cast_unsigned()), rest))
}

/// A valid batch, and where it is stored.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct StoredBatch<'a> {
    pub file: &'a str,
    pub position: u64,
    pub header: BatchHeader,
    pub bytes: &'a [u8],
}

/// Reads the batches of some segments, one at a time. After an invalid batch, it skips to the next
/// segment.
pub struct Batches<'a, D> {
    disk: &'a D,
    segments: std::vec::IntoIter<Segment>,
    reader: Option<SegmentReader<'a, D>>,
    position: u64,
    /// The first invalid batch so far: its position, and what is wrong with it.
    pub invalid: Option<(u64, BatchError)>,
}

impl<'a, D: Disk> Batches<'a, D> {
    pub(super) fn of(disk: &'a D, segments: Vec<Segment>) -> Self {
        Self { disk, segments: segments.into_iter(), reader: None, position: 0, invalid: None }
    }

    /// Reads the batches of one file, whatever its name.
    pub fn in_file(disk: &'a D, name: &str) -> Result<Self, LogError> {
        Ok(Self::of(disk, vec![Segment::named(disk, Offset(0), name.into())?]))
    }

    /// Reads the batches of a partition's directory, without the checks of a
    /// [`Survey`](super::Survey).
    pub fn in_directory(disk: &'a D) -> Result<Self, LogError> {
        Ok(Self::of(disk, super::files::Files::list(disk, None)?.segments))
    }

    /// Returns the next valid batch, or `None` at the end.
    pub fn next_batch(&mut self) -> Result<Option<StoredBatch<'_>>, LogError> {
        let header = loop {
            if let Some(reader) = &mut self.reader
                && self.position < reader.end
            {
                match reader.verified(self.position)? {
                    Ok(header) => break header,
                    // Zeros up to the end are preallocated space.
                    Err(_) if reader.is_zero_from(self.position)? => {}
                    Err(error) => self.invalid = self.invalid.or(Some((self.position, error))),
                }
            }

            let Some(segment) = self.segments.next() else {
                self.reader = None;
                return Ok(None);
            };
            self.reader = Some(SegmentReader::sequential(self.disk, &segment));
            self.position = 0;
        };

        let reader = self.reader.as_mut().expect("it read the header");
        let position = self.position;
        self.position += header.bytes;
        reader.bytes(position, header.bytes)?;
        let bytes = reader.loaded(position, header.bytes);
        Ok(Some(StoredBatch { file: &reader.name, position, header, bytes }))
    }
}

/// How many bytes are read from the disk at a time.
fn window() -> u64 {
    Limit::WindowBytes.value() as u64
}

/// The read size after an index lookup: slightly more than the default `index.interval.bytes`.
const SEEKING_WINDOW: u64 = 4608;

/// A buffered reader over the first `end` bytes of a segment file.
pub(super) struct SegmentReader<'a, D> {
    disk: &'a D,
    name: Arc<str>,
    end: u64,
    /// The bytes that were read last.
    window: Cow<'a, [u8]>,
    /// The position of `window` in the file.
    window_at: u64,
    /// The size of the next read, unless more is needed or less is left.
    window_bytes: u64,
}

impl<'a, D: Disk> SegmentReader<'a, D> {
    pub(super) fn new(disk: &'a D, name: &Arc<str>, end: u64) -> Self {
        Limit::WindowBytes.count_if(end > window());
        Self {
            disk,
            name: Arc::clone(name),
            end,
            window: Cow::Borrowed(&[]),
            window_at: 0,
            window_bytes: window(),
        }
    }

    /// Creates a reader with a small buffer, for the few headers after an index entry.
    pub(super) fn seeking(disk: &'a D, segment: &Segment) -> Self {
        Self { window_bytes: SEEKING_WINDOW, ..Self::new(disk, &segment.log_name, segment.bytes) }
    }

    /// Creates a reader whose buffer fits in the processor's cache.
    pub(super) fn checking(disk: &'a D, name: &Arc<str>, end: u64) -> Self {
        Self { window_bytes: 4 * window(), ..Self::new(disk, name, end) }
    }

    /// Creates a reader with a large buffer, for a scan of the whole segment.
    pub(super) fn sequential(disk: &'a D, segment: &Segment) -> Self {
        Self { window_bytes: 8 * window(), ..Self::new(disk, &segment.log_name, segment.bytes) }
    }

    /// Returns the number of bytes from this header to the next. Also shrinks the next read if the
    /// batch is large, because a large read would then return mostly records, not headers.
    pub(super) fn skip(&mut self, header: &BatchHeader) -> u64 {
        self.window_bytes = if header.bytes < SEEKING_WINDOW { window() } else { 256 };
        header.bytes
    }

    /// Returns exactly `len` bytes at `pos`. The caller must not read past `self.end`.
    pub(super) fn bytes(&mut self, pos: u64, len: u64) -> Result<&[u8], DiskError> {
        let is_loaded =
            pos >= self.window_at && pos + len <= self.window_at + self.window.len() as u64;
        if !is_loaded {
            let read_size = len.max(self.window_bytes).min(self.end - pos);
            // Free the old buffer first, so that the allocator can reuse its memory.
            self.window = Cow::Borrowed(&[]);
            self.window = match self.disk.read_at(&self.name, pos, read_size) {
                // A bad sector after the wanted bytes must not make them unreadable.
                Err(_) if read_size > len => self.disk.read_at(&self.name, pos, len)?,
                read => read?,
            };
            self.window_at = pos;
        }
        Ok(self.loaded(pos, len))
    }

    /// Borrows again the bytes that [`Self::bytes`] has just loaded.
    fn loaded(&self, pos: u64, len: u64) -> &[u8] {
        &self.window[(pos - self.window_at) as usize..][..len as usize]
    }

    /// Calls `each` with the bytes in `from..upto`, piece by piece, as long as it returns true.
    fn all_pieces(
        &mut self,
        from: u64,
        upto: u64,
        mut each: impl FnMut(&[u8]) -> bool,
    ) -> Result<bool, DiskError> {
        for pos in (from..upto).step_by(self.window_bytes as usize) {
            if !each(self.bytes(pos, self.window_bytes.min(upto - pos))?) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn is_zero_from(&mut self, pos: u64) -> Result<bool, DiskError> {
        self.all_pieces(pos, self.end, |bytes| bytes.iter().fold(0, |sum, byte| sum | byte) == 0)
    }

    /// Whether a disk sector in the byte range `invalid_at..upto` is all zeros, as if it was never
    /// written. `invalid_at` is the position of an invalid batch, and earlier bytes of its sector
    /// are ignored. `expected` is the base offset that the batch should have.
    pub(super) fn has_unwritten_sector(
        &mut self,
        invalid_at: u64,
        upto: u64,
        expected: Offset,
    ) -> Result<bool, DiskError> {
        const SECTOR: u64 = 512;
        // A valid batch also starts with zeros: the high bytes of its base offset. If only those
        // bytes lie in the first sector, their being zero proves nothing, so that sector is
        // skipped.
        let leading_zeros = u64::from(expected.0.leading_zeros() / 8);
        let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);

        for sector in invalid_at / SECTOR..upto.div_ceil(SECTOR) {
            let from = invalid_at.max(sector * SECTOR);
            let end = self.end.min((sector + 1) * SECTOR);
            if end > invalid_at + leading_zeros && self.all_pieces(from, end, is_zero)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a power loss explains the defect at byte `invalid_at`: no valid batch follows it, or
    /// a sector before the next valid batch was never written.
    pub(super) fn ends_as_after_power_loss(
        &mut self,
        invalid_at: u64,
        expected: Offset,
    ) -> Result<bool, DiskError> {
        match self.valid_batch_after(invalid_at, expected)? {
            Some(valid) => self.has_unwritten_sector(invalid_at, valid, expected),
            None => Ok(true),
        }
    }

    /// Searches for a valid batch after the invalid batch at byte `invalid_at`. Finding one means
    /// corruption rather than a torn tail. `expected` is the base offset that belongs at
    /// `invalid_at`.
    pub(super) fn valid_batch_after(
        &mut self,
        invalid_at: u64,
        expected: Offset,
    ) -> Result<Option<u64>, DiskError> {
        let mut pos = invalid_at + 1;
        while pos < self.end {
            // Skip runs of zeros, such as a preallocated tail. A batch cannot start with 12 zero
            // bytes, because those bytes include its length. It can start with up to 11, so the
            // search goes on that far before the end of the run.
            let ahead = self.bytes(pos, (self.end - pos).min(256))?;
            let zeros = ahead.iter().take_while(|byte| **byte == 0).count() as u64;
            if zeros >= 12 {
                pos += zeros - 11;
                continue;
            }

            // Record data can look like a header. To avoid computing a checksum at every position,
            // require a plausible base offset: above `expected`, and less than 2^31 from it, which
            // is the most that one segment can span.
            let is_near = |header: BatchHeader| {
                let distance = header.base_offset.0.wrapping_sub(expected.0);
                (1..1 << 31).contains(&distance)
            };
            if BatchHeader::decode(ahead).is_ok_and(is_near) && self.verified(pos)?.is_ok() {
                return Ok(Some(pos));
            }
            pos += 1;
        }
        Ok(None)
    }

    /// The header of the batch at `pos`, provided that the whole batch lies before `end`.
    pub(super) fn header(
        &mut self,
        pos: u64,
    ) -> Result<Result<BatchHeader, BatchError>, DiskError> {
        let (header, is_legacy) = match self.head(pos)? {
            Ok(head) => head,
            Err(error) => return Ok(Err(error)),
        };
        // The base offset of a compressed legacy batch is known only after decompressing it.
        if is_legacy && header.compression() != 0 {
            return self.verified(pos);
        }
        Ok(Ok(header))
    }

    /// Decodes the header without reading the records. Also returns whether the magic is 0 or 1.
    fn head(&mut self, pos: u64) -> Result<Result<(BatchHeader, bool), BatchError>, DiskError> {
        let bytes_left = self.end - pos;
        let head = self.bytes(pos, bytes_left.min(HEADER_BYTES as u64))?;
        Ok(BatchHeader::decode(head).and_then(|header| {
            if header.bytes <= bytes_left {
                Ok((header, batch::is_legacy(head)))
            } else {
                Err(BatchError::Short { have: bytes_left, need: header.bytes })
            }
        }))
    }

    /// Like [`Self::header`], but also verifies the checksum.
    pub(super) fn verified(
        &mut self,
        pos: u64,
    ) -> Result<Result<BatchHeader, BatchError>, DiskError> {
        let (header, is_legacy) = match self.head(pos)? {
            Ok(head) => head,
            Err(error) => return Ok(Err(error)),
        };

        // The length field may be corrupt, so a large batch is checked in pieces before it is
        // loaded whole.
        if Limit::TrustedBatchBytes.is_exceeded_by(header.bytes as usize) {
            let mut digest = batch::Digest::new(is_legacy);
            self.all_pieces(pos + digest.from, pos + header.bytes, |bytes| {
                digest.update(bytes);
                true
            })?;
            if let Some(error) = digest.mismatch(header.crc) {
                return Ok(Err(error));
            }
        }
        Ok(batch::verify(self.bytes(pos, header.bytes)?))
    }
}

#[cfg(test)]
mod tests {
    use super::{IndexEntry, Segment, base_of_index, base_of_log};
    use klog_core::types::Offset;

    #[test]
    fn file_names_round_trip_and_other_names_are_rejected() {
        for base in [0, 7, 1_000_000, i64::MAX as u64] {
            let segment = Segment::at(Offset(base));
            assert_eq!(base_of_log(&segment.log_name), Some(Offset(base)));
            assert_eq!(base_of_index(&segment.index_name), Some(Offset(base)));
            assert_eq!(base_of_log(&segment.index_name), None);
        }
        assert_eq!(&*Segment::at(Offset(42)).log_name, "00000000000000000042.log");
        for name in ["42.log", "+0000000000000000042.log", "00000000000000000042.log.tmp", ".log"] {
            assert_eq!(base_of_log(name), None, "{name}");
        }
        assert_eq!(base_of_log("18446744073709551615.log"), None, "more than 63 bits");
    }

    #[test]
    fn the_floor_is_the_last_entry_not_above() {
        let mut segment = Segment::at(Offset(100));
        segment.index = [(3, 40), (7, 90), (8, 95)]
            .map(|(last, position)| IndexEntry { last, position })
            .to_vec();
        for offset in 95..120_u64 {
            let naive = segment.index.iter().filter(|e| u64::from(e.last) + 100 <= offset);
            assert_eq!(segment.floor(Offset(offset)), naive.max().copied(), "{offset}");
        }
    }

    #[test]
    fn an_entry_is_two_big_endian_numbers() {
        let entry = IndexEntry { last: 0x0102_0304, position: 0x0506_0708 };
        assert_eq!(entry.encode(), [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(IndexEntry::decode(entry.encode()), entry);
    }
}
