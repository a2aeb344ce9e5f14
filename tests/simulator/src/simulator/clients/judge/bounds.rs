//! Checks the latest offsets and log start offsets that brokers return. The latest offset must not
//! decrease. The log start offset must not fall below an offset that DeleteRecords acknowledged,
//! and may advance only as far as DeleteRecords and retention allow.
//!
//! A leader that does not know it was deposed returns stale offsets. So an offset is compared only
//! with offsets from the same or an earlier leader epoch.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::work::Retention;
use super::asked::Deletion;
use super::ledger::Committed;
use super::{At, Ledger};

/// For each leader epoch, every new highest offset that a broker returned, and when it was seen.
#[derive(Default)]
pub struct Marks(BTreeMap<i32, Vec<(u64, Duration)>>);

impl Marks {
    fn raise(&mut self, epoch: i32, offset: u64, now: Duration) {
        let marks = self.0.entry(epoch).or_default();
        if marks.last().is_none_or(|it| it.0 < offset) {
            marks.push((offset, now));
        }
    }

    pub(super) fn lower_to(&mut self, offset: u64) {
        self.0.values_mut().flatten().for_each(|it| it.0 = it.0.min(offset));
    }

    /// Returns the highest offset seen before `sent`, in this or an earlier epoch.
    fn floor(&self, epoch: i32, sent: Duration) -> Option<(u64, Duration)> {
        let epochs = self.0.range(..=epoch).map(|it| it.1);
        epochs.filter_map(|marks| marks.iter().rfind(|it| it.1 < sent).copied()).max()
    }
}

impl Ledger<'_> {
    pub fn high_watermark(&mut self, epoch: i32, offset: u64) {
        self.log.high_watermarks.raise(epoch, offset, self.verdict.now);
    }

    /// Checks the latest offset returned for a ListOffsets request sent at `sent` (KIP-207).
    pub fn latest(&mut self, epoch: i32, offset: u64, sent: Duration) {
        if let Some((high, when)) = self.log.high_watermarks.floor(epoch, sent)
            && offset < high
        {
            let text = format!("the latest offset is {offset}, but was {high} at {}", At(when));
            self.anomaly("latest-fell", &text);
        }
        self.high_watermark(epoch, offset);
    }

    /// Checks the response to an OffsetForLeaderEpoch request sent at `sent`. The epoch must not
    /// end below a high watermark that it had reached, or a consumer would see truncation
    /// (KIP-320).
    pub fn epoch_ends(&mut self, epoch: i32, end: u64, sent: Duration) {
        if let Some((high, when)) = self.log.high_watermarks.floor(epoch, sent)
            && end < high
        {
            let text =
                format!("epoch {epoch} ends at {end}, but had reached {high} at {}", At(when));
            self.anomaly("epoch-cut", &text);
        }
    }

    /// Records a DeleteRecords that was acknowledged while no broker outside the ISR could lead.
    pub fn deleted(&mut self, epoch: i32, start: u64) {
        self.log.deleted.raise(epoch, start, self.verdict.now);
    }

    /// Checks the log start offset returned for a request sent at `sent`.
    pub fn starts_at(&mut self, epoch: Option<i32>, start: u64, sent: Duration) {
        if let Some((deleted, when)) = epoch.and_then(|it| self.log.deleted.floor(it, sent))
            && start < deleted
        {
            let text = format!(
                "the log starts at {start}, though DeleteRecords acknowledged {deleted} at {}",
                At(when)
            );
            self.anomaly("start-fell", &text);
        }
        if start > self.log.start {
            self.verdict.note("log starts moved");
            self.check_start(start);
            self.log.start = start;
        }
    }

    fn check_start(&mut self, start: u64) {
        let asked = self.deletions().filter_map(|it| it.to).max().unwrap_or(0);
        let offsets = asked.max(self.log.start)..start;
        // If a request to delete up to the high watermark failed or got no response, it is unknown
        // how much it deleted. It cannot have deleted a batch that was sent after its response, so
        // find the time of the last such response. A missing response counts as infinitely late.
        let emptied = self.deletions().filter(|it| it.to.is_none()).map(|it| it.until).max();
        let retention = self.asked.topic.retention;
        let is_over_size =
            matches!(retention, Retention::Bytes(it) if self.bytes_from(start) >= it);
        if offsets.is_empty() || is_over_size {
            return;
        }
        let what = format!("the log starts at {start}, beyond any deletion: a record is missing");
        if emptied.is_none() && retention == Retention::Forever {
            return self.miss("start-too-high", offsets, &what);
        }
        let latest_ms = self.verdict.wall_ms + self.verdict.clock_lead.as_millis() as i64;
        let must_stay = |it: &Committed| {
            let batch = &self.asked.batches[it.batch];
            let is_old =
                |ms: u32| batch.records.iter().all(|it| it.timestamp <= latest_ms - i64::from(ms));
            Some(batch.since) > emptied && !matches!(retention, Retention::Ms(ms) if is_old(ms))
        };
        // A record that compaction has removed does not keep its segment from expiring. So in a
        // compacted topic, a recent timestamp does not prove that a batch had to be retained.
        let is_unsure = self.asked.topic.keys.is_some() && matches!(retention, Retention::Ms(_));
        let known = self.log.within(offsets.clone()).take(if is_unsure { 1 } else { usize::MAX });
        let known = known.filter(|it| !is_unsure || it.end == start);
        for it in known.filter(must_stay).collect::<Vec<_>>() {
            self.miss("start-too-high", it.base.max(offsets.start)..it.end.min(start), &what);
        }
    }

    /// Returns an upper bound on the bytes that any replica has from this offset on.
    fn bytes_from(&self, start: u64) -> u32 {
        // Compaction can grow a batch: the delete horizon lengthens the timestamp deltas, and the
        // cleaner recompresses the records.
        let growth = if self.asked.topic.keys.is_some() { 2 } else { 1 };
        let batches = self.asked.batches.iter().enumerate().map(|(number, it)| {
            let is_below = self.log.bases.get(&number).is_some_and(|base| *base < start);
            // Count the batch once for each time that it may have been appended: a broker that
            // forgot a producer may have appended a duplicate that no client has seen yet.
            it.bytes as u32 * growth * it.chances.saturating_sub(is_below.into())
        });
        batches.fold(0, u32::saturating_add)
    }

    /// Returns the DeleteRecords requests that may have reached this log, even if they were sent
    /// before its topic was recreated.
    pub(super) fn deletions(&self) -> impl Iterator<Item = &Deletion> {
        self.asked.deletions.iter().filter(|it| it.until >= self.log.since)
    }

    /// Whether a replica's log start offset may have reached `offset` by the time `by`.
    pub(super) fn may_start_at(&self, offset: u64, by: Duration) -> bool {
        self.deletions().any(|it| it.since <= by && it.to.is_none_or(|to| to >= offset))
            || self.asked.topic.retention != Retention::Forever && self.log.start >= offset
    }

    /// Checks that ListOffsets returned the first record with a timestamp of at least `wanted_ms`.
    pub fn found(&mut self, wanted_ms: i64, (offset, timestamp): (u64, i64)) {
        let is_other = self.record_at(offset).is_some_and(|it| it.timestamp != timestamp);
        let topic = self.asked.topic;
        let keeps_all = topic.keys.is_none() && topic.retention == Retention::Forever;
        let mut earlier = self.log.within(0..offset).flat_map(|it| {
            let records = self.asked.batches[it.batch].records.iter();
            (it.base..offset).zip(records).filter(|it| it.1.timestamp >= wanted_ms).map(|it| it.0)
        });
        let is_late = keeps_all
            && earlier.next().is_some_and(|it| !self.may_start_at(it + 1, self.verdict.now));
        drop(earlier);
        if timestamp < wanted_ms || is_other || is_late {
            let text = format!("the first record from {wanted_ms} on is not the one at {offset}");
            self.anomaly("wrong-time", &format!("{text}, with the timestamp {timestamp}"));
        }
    }
}
