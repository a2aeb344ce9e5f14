//! The replica state machine's view of the log: offsets and the leader epoch cache, but no record
//! bytes.

use super::io::{BatchShape, LogShape, ReplicaEffect, RequestId, StoreWhen};
use crate::types::{Epoch, Offset};

/// The largest offset the wire can carry.
pub(super) const MAX_OFFSET: u64 = i64::MAX as u64;

/// Log start, LEO, high watermark and epoch cache of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LogState {
    /// Log start offset.
    pub start: Offset,
    /// Offset of the next record.
    pub leo: Offset,
    /// High watermark (exclusive): everything below is known to be committed.
    pub hw: Offset,
    /// Where each epoch begins.
    pub epochs: EpochCache,
    /// The offset below which the log is durable. It only saves a flush that has nothing to do
    /// (rules D2, J11).
    pub flushed: Offset,
}

impl LogState {
    /// The state after recovery. The checkpoint is only a hint (rule D1): it is clamped to the log,
    /// and defaults to the log start.
    pub(super) fn restore(shape: LogShape, hw_checkpoint: Option<Offset>) -> Self {
        let LogShape { start, leo, epochs } = shape;
        assert!(start <= leo, "log start {start} above LEO {leo}");
        let hw = hw_checkpoint.unwrap_or(start).clamp(start, leo);
        Self { start, leo, hw, epochs: EpochCache::new(epochs), flushed: start }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.start == self.leo
    }

    /// Whether another `records` records fit below the largest offset the wire can carry.
    pub(super) fn has_room_for(&self, records: u32) -> bool {
        self.leo.0 + u64::from(records) <= MAX_OFFSET
    }

    /// Appends as the leader (rule A4). `begin_epoch` has already added the epoch to the cache.
    pub(super) fn append(
        &mut self,
        request: RequestId,
        records: u32,
        epoch: Epoch,
        effects: &mut Vec<ReplicaEffect>,
    ) -> Offset {
        let base = self.leo;
        self.leo = Offset(base.0 + u64::from(records));
        effects.push(ReplicaEffect::Append { request, base, epoch });
        base
    }

    /// Starts an epoch at the LEO, before it has any record (rule L3, KAFKA-7415).
    pub(super) fn begin_epoch(&mut self, epoch: Epoch, effects: &mut Vec<ReplicaEffect>) {
        if self.epochs.assign(epoch, self.leo) == CacheChange::Changed {
            self.store_epochs(StoreWhen::BeforeNext, effects);
        }
    }

    /// Appends as a follower (rule G2). New epochs are checkpointed before their records.
    pub(super) fn append_replicated(
        &mut self,
        batches: Vec<BatchShape>,
        effects: &mut Vec<ReplicaEffect>,
    ) {
        let mut change = CacheChange::Unchanged;
        for batch in &batches {
            // The cache's first epoch begins at the log start, even if compaction has left a gap
            // before the first batch (rule T1).
            let start = if self.epochs.latest().is_some() { batch.base } else { self.start };
            if self.epochs.assign(batch.epoch, start) == CacheChange::Changed {
                change = CacheChange::Changed;
            }
            self.leo = batch.next;
        }
        if change == CacheChange::Changed {
            self.store_epochs(StoreWhen::BeforeNext, effects);
        }
        if !batches.is_empty() {
            effects.push(ReplicaEffect::AppendReplicated { batches });
        }
    }

    /// Truncates the log to `to` (rules T6, T7). If `to` is below the log start, the log is
    /// emptied. A last epoch without records is removed even if no record is truncated
    /// (KAFKA-10706).
    pub(super) fn truncate(&mut self, to: Offset, effects: &mut Vec<ReplicaEffect>) {
        if to < self.start {
            self.truncate_fully(to, effects);
            return;
        }
        if to < self.leo {
            self.leo = to;
            self.hw = self.hw.min(to);
            self.flushed = self.flushed.min(to);
            effects.push(ReplicaEffect::Truncate { to });
        }
        if self.epochs.truncate_from_end(self.leo) == CacheChange::Changed {
            self.store_epochs(StoreWhen::Lazily, effects);
        }
    }

    /// Empties the log, and moves the log start, LEO and high watermark to `start_at` (rule T7,
    /// KAFKA-9491).
    pub(super) fn truncate_fully(&mut self, start_at: Offset, effects: &mut Vec<ReplicaEffect>) {
        self.start = start_at;
        self.leo = start_at;
        self.hw = start_at;
        self.flushed = start_at;
        self.epochs.clear();
        effects.push(ReplicaEffect::TruncateFully { start_at });
        self.store_epochs(StoreWhen::BeforeNext, effects);
    }

    /// Deletes every record, along with the producer state derived from them (rule T9). The last
    /// epoch stays in the cache, as it does after any deletion.
    pub(super) fn discard(&mut self, effects: &mut Vec<ReplicaEffect>) {
        let last = self.epochs.latest();
        self.truncate_fully(self.leo, effects);
        if let Some(epoch) = last {
            self.begin_epoch(epoch, effects);
        }
    }

    /// Deletes the records below `to`, provided that all of them are committed (rule G5).
    pub(super) fn advance_start(&mut self, to: Offset, effects: &mut Vec<ReplicaEffect>) {
        if to <= self.start || to > self.hw {
            return;
        }
        self.start = to;
        effects.push(ReplicaEffect::AdvanceLogStart { to });
        if self.epochs.truncate_from_start(to) == CacheChange::Changed {
            self.store_epochs(StoreWhen::Lazily, effects);
        }
    }

    /// Makes every record durable before the next effect.
    pub(super) fn flush(&mut self, effects: &mut Vec<ReplicaEffect>) {
        if self.flushed < self.leo {
            self.flushed = self.leo;
            effects.push(ReplicaEffect::Flush);
        }
    }

    /// Records a completed flush (rule D2).
    pub(super) fn flushed(&mut self, upto: Offset) {
        self.flushed = self.flushed.max(upto.min(self.leo));
    }

    fn store_epochs(&self, when: StoreWhen, effects: &mut Vec<ReplicaEffect>) {
        effects.push(ReplicaEffect::StoreEpochs { entries: self.epochs.entries().to_vec(), when });
    }
}

/// The leader epoch cache: each epoch with its start offset, strictly increasing in both (KIP-101,
/// KIP-279, rule G2). An epoch without records has an entry too, at the LEO where it began
/// (KAFKA-7415).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct EpochCache {
    entries: Vec<(Epoch, Offset)>,
}

impl EpochCache {
    /// A cache with these entries. Panics unless they are strictly increasing.
    pub fn new(entries: Vec<(Epoch, Offset)>) -> Self {
        let cache = Self { entries };
        assert!(cache.is_ordered(), "epoch cache out of order: {:?}", cache.entries);
        cache
    }

    /// All entries, oldest first.
    pub fn entries(&self) -> &[(Epoch, Offset)] {
        &self.entries
    }

    /// The newest epoch, `None` when the cache is empty.
    pub fn latest(&self) -> Option<Epoch> {
        self.entries.last().map(|&(epoch, _)| epoch)
    }

    /// Whether epochs and starts both strictly increase and no epoch is negative.
    pub(super) fn is_ordered(&self) -> bool {
        let has_negative_epoch = self.entries.first().is_some_and(|&(epoch, _)| epoch < Epoch(0));
        let is_rising = self.entries.is_sorted_by(|(epoch, start), (next_epoch, next_start)| {
            epoch < next_epoch && start < next_start
        });
        is_rising && !has_negative_epoch
    }

    /// Records that `epoch` starts at `start`, after removing trailing entries that conflict. Does
    /// nothing if `epoch` is already the latest and starts at or below `start`.
    pub fn assign(&mut self, epoch: Epoch, start: Offset) -> CacheChange {
        assert!(epoch >= Epoch(0), "epoch {epoch} assigned");
        if let Some(&(last_epoch, last_start)) = self.entries.last()
            && last_epoch == epoch
            && last_start <= start
        {
            return CacheChange::Unchanged;
        }
        let kept = self
            .entries
            .partition_point(|&(old_epoch, old_start)| old_epoch < epoch && old_start < start);
        self.entries.truncate(kept);
        self.entries.push((epoch, start));
        CacheChange::Changed
    }

    /// Removes the entries that start at or above `end`, including one without records (rule T6,
    /// KAFKA-10706).
    pub fn truncate_from_end(&mut self, end: Offset) -> CacheChange {
        let kept = self.entries.partition_point(|&(_, start)| start < end);
        let change = CacheChange::of(kept != self.entries.len());
        self.entries.truncate(kept);
        change
    }

    /// Makes the entry that covers `start` begin at `start`, and removes older entries.
    pub fn truncate_from_start(&mut self, start: Offset) -> CacheChange {
        let covered = self.entries.partition_point(|&(_, entry_start)| entry_start <= start);
        let before = self.entries.clone();
        if covered > 0 {
            self.entries.drain(..covered - 1);
            self.entries[0].1 = start;
        }
        CacheChange::of(before != self.entries)
    }

    fn clear(&mut self) {
        self.entries.clear();
    }

    /// Epoch of the record at `offset`, `None` below the first entry.
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<Epoch> {
        let upto = self.entries.partition_point(|&(_, start)| start <= offset);
        let &(epoch, _) = self.entries[..upto].last()?;
        Some(epoch)
    }

    /// Returns the largest known epoch not above `epoch`, and its end offset, which is the next
    /// entry's start or `leo` (KIP-279). Returns `None` below the first entry.
    ///
    /// Responses use [`Self::end_offset_for_peer`], which differs for epochs outside the cached
    /// range.
    pub fn end_offset_for_epoch(&self, epoch: Epoch, leo: Offset) -> Option<(Epoch, Offset)> {
        let upto = self.entries.partition_point(|&(entry_epoch, _)| entry_epoch <= epoch);
        let &(found, _) = self.entries[..upto].last()?;
        let end = self.entries.get(upto).map_or(leo, |&(_, start)| start);
        Some((found, end))
    }

    /// Returns the end of `epoch` as reported to a peer. It differs from
    /// [`Self::end_offset_for_epoch`] in two cases. An epoch above the latest gives `None`, which
    /// is (−1, −1) on the wire. An epoch below the first is returned unchanged, with the first
    /// entry's start offset (KAFKA-7415).
    pub fn end_offset_for_peer(&self, epoch: Epoch, leo: Offset) -> Option<(Epoch, Offset)> {
        let &(_, first_start) = self.entries.first()?;
        let newest = self.latest()?;
        if epoch < Epoch(0) || epoch > newest {
            return None;
        }
        self.end_offset_for_epoch(epoch, leo).or(Some((epoch, first_start)))
    }
}

/// Whether an operation changed the cache, which must then be checkpointed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum CacheChange {
    Unchanged,
    Changed,
}

impl CacheChange {
    fn of(changed: bool) -> Self {
        if changed { Self::Changed } else { Self::Unchanged }
    }
}
