//! Reads the good batches of a damaged log, from its files alone.
//!
//! A batch's checksum covers neither its base offset nor its leader epoch. So a batch is good only
//! if the epoch checkpoint confirms its epoch, and its neighbours confirm its offset.

use klog_core::types::{Epoch, Offset};
use klog_host::Limit;

use super::batch::{self, BatchHeader};
use super::checkpoint::{self, Checkpoints, EpochStart};
use super::files::Files;
use super::segment::{Segment, SegmentReader};
use super::{LogError, first_byte};
use crate::disk::{Disk, DiskError};

/// What a log has from some offset on.
#[derive(Debug, PartialEq, Eq)]
pub enum Salvaged {
    /// Good batches of one segment. None is missing between the offset and the last of them.
    Batches(Vec<u8>),
    Hole(Hole),
    /// No good batch follows, though damaged bytes may.
    End {
        is_damaged: bool,
    },
}

/// Offsets that are damaged or missing, and that a good batch follows.
#[derive(Debug, PartialEq, Eq)]
pub struct Hole {
    pub start: Offset,
    pub end: Offset,
    /// The leader epoch of that batch.
    pub next_epoch: Option<Epoch>,
}

/// A reader of a damaged log.
pub struct Salvage<'a, D> {
    disk: &'a D,
    segments: Vec<Segment>,
    pub epochs: Vec<EpochStart>,
    /// Compaction explains the gaps within a segment below this offset.
    compacted: Offset,
    /// Whether compaction also explains the gaps between segments.
    has_any_gap: bool,
}

/// The state of one read.
struct ReadState {
    /// The offset that was asked for.
    from: Offset,
    /// The good batches so far.
    bytes: Vec<u8>,
    /// The end of the last good batch.
    next: Offset,
    /// Whether records may be missing since `next`.
    is_broken: bool,
    /// Whether the previous batch overlaps the one that is read next. Either of them may have the
    /// wrong offset.
    is_overlapped: bool,
    /// Where the segment's batches so far would end if they had no gaps, going by the number of
    /// offsets in each. The checksums cover those numbers, so this is known until one fails.
    counted_end: Option<Offset>,
}

impl<'a, D: Disk> Salvage<'a, D> {
    pub fn of(disk: &'a D) -> Result<Self, LogError> {
        let intent = checkpoint::read_intent(disk)?;
        Ok(Self {
            disk,
            segments: Files::list(disk, intent)?.segments,
            epochs: checkpoint::read_epochs(disk)?,
            compacted: checkpoint::read_compacted(disk)?.unwrap_or_default(),
            has_any_gap: Checkpoints::default().as_amended_in(disk)?.cleaned.is_some(),
        })
    }

    /// The base offset of the first segment.
    pub fn first_base(&self) -> Offset {
        self.segments.first().map_or(Offset(0), |segment| segment.base)
    }

    /// Returns the base offset and the size of the segment that covers an offset.
    pub fn segment_at(&self, offset: Offset) -> Option<(Offset, u64)> {
        self.segments
            .iter()
            .rfind(|segment| segment.base <= offset)
            .map(|segment| (segment.base, segment.bytes))
    }

    /// Returns the end offset of the segment at `base`, if it has only good batches, and their
    /// epochs rise from `epoch` on.
    pub(super) fn end_if_whole(&self, base: Offset, mut epoch: Option<Epoch>) -> Option<Offset> {
        let (_, mut bytes_left) = self.segment_at(base)?;
        let mut next = base;
        while bytes_left > 0 {
            let Salvaged::Batches(bytes) = self.read(next) else { return None };
            bytes_left = bytes_left.checked_sub(bytes.len() as u64)?;

            let mut unread = &bytes[..];
            while !unread.is_empty() {
                let header = BatchHeader::decode(unread).ok()?;
                let batch_epoch = header.leader_epoch?;
                let (segment_base, _) = self.segment_at(header.base_offset)?;
                if batch::is_legacy(unread) || segment_base != base || Some(batch_epoch) < epoch {
                    return None;
                }
                epoch = Some(batch_epoch);
                next = header.next_offset();
                unread = &unread[header.bytes as usize..];
            }
        }
        Some(next)
    }

    /// Reads from the batch that contains `from`, or from the one after a gap that contains it.
    pub fn read(&self, from: Offset) -> Salvaged {
        let first = self.segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        let next = from.min(self.segments.get(first).map_or(from, |segment| segment.base));
        let mut state = ReadState {
            from,
            bytes: Vec::new(),
            next,
            is_broken: false,
            is_overlapped: false,
            counted_end: None,
        };

        for number in first..self.segments.len() {
            if !state.bytes.is_empty() {
                break;
            }
            let base = self.segments[number].base;
            // The first segment may begin above `from`, and a later one may not begin where its
            // predecessor ends. Only the latter can be due to compaction.
            if base != state.next && (number == first || !self.has_any_gap) {
                state.is_broken = true;
            }
            state.next = base;
            match self.read_segment(number, &mut state) {
                Ok(Some(found)) => return found,
                Ok(None) => {}
                // An unreadable sector takes the rest of its segment with it.
                Err(_) => state.is_broken = true,
            }
        }

        if state.bytes.is_empty() {
            Salvaged::End { is_damaged: state.is_broken }
        } else {
            Salvaged::Batches(state.bytes)
        }
    }

    /// Continues a read in this segment. Returns the result if the read ends there.
    fn read_segment(
        &self,
        number: usize,
        state: &mut ReadState,
    ) -> Result<Option<Salvaged>, DiskError> {
        let mut segment = self.segments[number].clone();
        if segment.base <= state.from {
            segment.index = segment.read_index(self.disk).ok().flatten().unwrap_or_default();
        }
        let mut reader = SegmentReader::sequential(self.disk, &segment);

        // `first_byte` looks up in the offset index where to begin reading. Begin below `from`,
        // because an index entry confirms only the end of its batch.
        let mut position =
            first_byte(&mut reader, &segment, Offset(state.from.0.saturating_sub(1)))?;
        if position > 0
            && let Ok(indexed) = reader.header(position)?
        {
            state.next = indexed.base_offset.min(state.from);
        }
        state.counted_end = Some(state.next);

        while position < segment.bytes {
            let good = self.good_batch(&mut reader, number, position, state)?;
            let Some(header) = good else {
                state.is_broken = true;
                position = self.position_after_damage(&mut reader, number, position, state.next)?;
                continue;
            };

            let base = header.base_offset;
            let next = header.next_offset();
            // A batch that ends by `from` is not wanted, and only confirms the next one's offset. A
            // result never spans damage: the batches collected before the damage are returned
            // first. If there are none, the offsets from `from` up to this good batch are a hole.
            if next > state.from {
                let is_full = Limit::BufferBytes.is_exceeded_by(state.bytes.len());
                if (state.is_broken && !state.bytes.is_empty()) || is_full {
                    return Ok(Some(Salvaged::Batches(std::mem::take(&mut state.bytes))));
                }
                if state.is_broken && base > state.from {
                    let hole =
                        Hole { start: state.from, end: base, next_epoch: header.leader_epoch };
                    return Ok(Some(Salvaged::Hole(hole)));
                }
                state.bytes.extend_from_slice(reader.bytes(position, header.bytes)?);
            }

            position += header.bytes;
            state.next = next;
            state.is_broken = false;
            state.counted_end = Some(next);
        }
        Ok(None)
    }

    fn is_compacted_below(&self, offset: Offset) -> bool {
        self.has_any_gap || offset <= self.compacted
    }

    /// Returns the header of the batch at a position of the segment with index `number`, if that
    /// batch is good.
    fn good_batch(
        &self,
        reader: &mut SegmentReader<'_, D>,
        number: usize,
        position: u64,
        state: &mut ReadState,
    ) -> Result<Option<BatchHeader>, DiskError> {
        // Both values describe the batch at this position, and hold for no later one. If the
        // checksum is right, the count goes on with this batch's number of offsets.
        let is_overlapped = std::mem::take(&mut state.is_overlapped);
        let counted_base = state.counted_end.take();
        let Ok(header) = reader.verified(position)? else { return Ok(None) };
        let base = header.base_offset;
        let next = header.next_offset();
        state.counted_end = counted_base.map(|counted| Offset(counted.0 + (next.0 - base.0)));

        // A batch is bad if it overlaps the last good one or has the wrong epoch, and good if it
        // directly follows that one. A batch with magic 0 or 1 has no epoch to check.
        let is_legacy = batch::is_legacy(reader.bytes(position, header.bytes)?);
        let epoch = epoch_at(&self.epochs, Offset(next.0 - 1));
        let has_wrong_epoch = !is_legacy && epoch.is_some() && epoch != header.leader_epoch;
        if base < state.next || has_wrong_epoch {
            return Ok(None);
        }
        if base == state.next && !is_overlapped {
            return Ok(Some(header));
        }

        // The batch follows a gap or an overlap, so its base offset may be corrupt, and the batch
        // after it must confirm it. For example, the last good batch ends at 10, and this one
        // claims 14..16. If the following one begins at 16, the gap is real. If it begins at 12,
        // this batch belongs at 10..12. `following` is `None` if nothing readable follows.
        let is_last_in_segment = position + header.bytes >= self.segments[number].bytes;
        let following = if is_last_in_segment {
            self.segments.get(number + 1).map(|segment| segment.base)
        } else {
            reader.header(position + header.bytes)?.ok().map(|header| header.base_offset)
        };

        // A confirmed gap without damaged bytes is compaction's, even if the file that says so is
        // lost. The scan at startup has the same rule.
        if following == Some(next) {
            return Ok(Some(header));
        }
        if following.is_some_and(|following| following < next) {
            // This batch overlaps the next, so it is not good. If damage or compaction explains the
            // gap before it, the next one may be the wrong one instead, and is suspect too.
            let may_be_right = state.is_broken || self.is_compacted_below(base);
            state.is_overlapped = may_be_right && !is_last_in_segment;
            return Ok(None);
        }

        // Nothing confirms or contradicts the offset, so it is enough that the gap has a reason.
        // One reason is a bad batch before this one. But if that batch's checksum was right, its
        // number of offsets is known, and this batch must begin where the count ends
        // (`counted_base`). The other reason is compaction. A `compacted` file that was found
        // damaged allows any gap, so it is no evidence for a batch that nothing follows.
        let is_unbounded = following.is_none() && self.compacted == checkpoint::COMPACTED_ANYWHERE;
        let is_miscounted = counted_base
            .is_some_and(|counted| counted != base && !self.is_compacted_below(counted));
        let is_due_to_damage = state.is_broken && !is_miscounted;
        let is_due_to_compaction = self.is_compacted_below(base) && !is_unbounded;
        let is_good = (is_due_to_damage || is_due_to_compaction) && !is_overlapped;
        Ok(is_good.then_some(header))
    }

    /// Returns the position of the next valid batch, or the segment's size. The damaged batch's own
    /// length is tried first, because its records may contain something that looks like a batch.
    fn position_after_damage(
        &self,
        reader: &mut SegmentReader<'_, D>,
        number: usize,
        position: u64,
        next: Offset,
    ) -> Result<u64, DiskError> {
        let size = self.segments[number].bytes;
        if let Ok(damaged) = reader.header(position)? {
            let after = position + damaged.bytes;
            if after == size || reader.verified(after)?.is_ok() {
                return Ok(after);
            }
        }
        Ok(reader.valid_batch_after(position, next)?.unwrap_or(size))
    }
}

/// Returns the leader epoch at an offset, or `None` below the first entry.
pub fn epoch_at(epochs: &[EpochStart], offset: Offset) -> Option<Epoch> {
    epochs.iter().rfind(|entry| entry.start <= offset).map(|entry| entry.epoch)
}
