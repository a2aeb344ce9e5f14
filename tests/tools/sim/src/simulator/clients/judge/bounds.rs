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
pub struct Peaks {
    by_epoch: BTreeMap<i32, Vec<Peak>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Peak {
    offset: u64,
    seen_at: Duration,
}

impl Peaks {
    fn raise(&mut self, epoch: i32, offset: u64, now: Duration) {
        let peaks = self.by_epoch.entry(epoch).or_default();
        if peaks.last().is_none_or(|highest| highest.offset < offset) {
            peaks.push(Peak { offset, seen_at: now });
        }
    }

    pub(super) fn lower_to(&mut self, offset: u64) {
        for peak in self.by_epoch.values_mut().flatten() {
            peak.offset = peak.offset.min(offset);
        }
    }

    /// Returns the highest offset seen before `sent`, in this or an earlier epoch.
    fn highest_before(&self, epoch: i32, sent: Duration) -> Option<Peak> {
        self.by_epoch
            .range(..=epoch)
            .filter_map(|(_, peaks)| peaks.iter().rfind(|peak| peak.seen_at < sent).copied())
            .max()
    }
}

impl Ledger<'_> {
    pub fn record_high_watermark(&mut self, epoch: i32, offset: u64) {
        self.log.high_watermarks.raise(epoch, offset, self.verdict.now);
    }

    /// Checks the latest offset returned for a ListOffsets request sent at `sent` (KIP-207).
    pub fn check_latest_offset(&mut self, epoch: i32, offset: u64, sent: Duration) {
        if let Some(peak) = self.log.high_watermarks.highest_before(epoch, sent)
            && offset < peak.offset
        {
            let text = format!(
                "the latest offset is {offset}, but was {} at {}",
                peak.offset,
                At(peak.seen_at)
            );
            self.anomaly("latest-fell", &text);
        }
        self.record_high_watermark(epoch, offset);
    }

    /// Checks the response to an OffsetForLeaderEpoch request sent at `sent`. The epoch must not
    /// end below a high watermark that it had reached, or a consumer would see truncation
    /// (KIP-320).
    pub fn check_epoch_end(&mut self, epoch: i32, end: u64, sent: Duration) {
        if let Some(peak) = self.log.high_watermarks.highest_before(epoch, sent)
            && end < peak.offset
        {
            let text = format!(
                "epoch {epoch} ends at {end}, but had reached {} at {}",
                peak.offset,
                At(peak.seen_at)
            );
            self.anomaly("epoch-cut", &text);
        }
    }

    /// Records a DeleteRecords that was acknowledged.
    pub fn record_deletion(&mut self, epoch: i32, start: u64) {
        self.log.deleted.raise(epoch, start, self.verdict.now);
    }

    /// Checks the log start offset returned for a request sent at `sent`. `epoch` is `None` if the
    /// leader epoch is unknown. The broker may then be a deposed leader, so a low start is allowed.
    pub fn check_log_start(&mut self, epoch: Option<i32>, start: u64, sent: Duration) {
        if let Some(epoch) = epoch
            && let Some(deleted) = self.log.deleted.highest_before(epoch, sent)
            && start < deleted.offset
        {
            let text = format!(
                "the log starts at {start}, though DeleteRecords acknowledged {} at {}",
                deleted.offset,
                At(deleted.seen_at)
            );
            self.anomaly("start-fell", &text);
        }

        if start > self.log.start {
            self.verdict.note("log starts moved");
            self.check_start_advance(start);
            self.log.start = start;
        }
    }

    /// Checks that DeleteRecords or retention explains why the log start has risen to `start`.
    fn check_start_advance(&mut self, start: u64) {
        // An explicit offset of a DeleteRecords explains everything below it. Retention by size
        // explains any start that leaves at least `retention.bytes`.
        let requested = self.deletions().filter_map(|deletion| deletion.to).max().unwrap_or(0);
        let unexplained = requested.max(self.log.start)..start;
        let retention = self.asked.topic.retention;
        let is_over_size =
            matches!(retention, Retention::Bytes(limit) if self.bytes_from(start) >= limit);
        if unexplained.is_empty() || is_over_size {
            return;
        }

        // A request whose `to` is `None` asked for the high watermark, and failed or got no
        // response, so it is unknown how much it deleted. It cannot have deleted a batch that was
        // sent after its response, so find the time of the last such response. A missing response
        // counts as infinitely late. `emptied_until` is `None` if there was no such request.
        let open_ended = self.deletions().filter(|deletion| deletion.to.is_none());
        let emptied_until = open_ended.map(|deletion| deletion.until).max();
        let what = format!("the log starts at {start}, beyond any deletion: a record is missing");
        if emptied_until.is_none() && retention == Retention::Forever {
            return self.report_missing("start-too-high", unexplained, &what);
        }

        let mut removed: Vec<_> = self.log.within(unexplained.clone()).collect();
        // A record that compaction has removed does not keep its segment from expiring. For
        // example, the cleaner removes a segment's only recent record, and retention then deletes
        // the segment. So in a compacted topic, a recent timestamp does not prove that a batch had
        // to be retained. Only a batch that ends exactly at the new log start is judged there.
        let is_compacted = self.asked.topic.keys.is_some();
        if is_compacted && matches!(retention, Retention::Ms(_)) {
            removed.retain(|batch| batch.end == start);
        }

        // A batch is wrongly gone if it was built too late for such a request, and is too young to
        // expire. Any time is later than `None`.
        for batch in removed {
            let was_built_later = Some(self.asked.batches[batch.batch].since) > emptied_until;
            if was_built_later && !self.may_have_expired(&batch) {
                let missing = batch.base.max(unexplained.start)..batch.end.min(start);
                self.report_missing("start-too-high", missing, &what);
            }
        }
    }

    /// Whether all records of a batch are older than `retention.ms`, by the clock of any broker.
    fn may_have_expired(&self, batch: &Committed) -> bool {
        let Retention::Ms(retention_ms) = self.asked.topic.retention else { return false };
        let latest_clock_ms = self.verdict.wall_ms + self.verdict.clock_lead.as_millis() as i64;
        let cutoff_ms = latest_clock_ms - i64::from(retention_ms);
        self.asked.batches[batch.batch].records.iter().all(|record| record.timestamp <= cutoff_ms)
    }

    /// Returns an upper bound on the bytes that any replica has from this offset on.
    fn bytes_from(&self, start: u64) -> u32 {
        // Compaction can grow a batch: the delete horizon lengthens the timestamp deltas, and the
        // cleaner recompresses the records.
        let growth = if self.asked.topic.keys.is_some() { 2 } else { 1 };

        let mut total: u32 = 0;
        for (number, batch) in self.asked.batches.iter().enumerate() {
            // Count the batch once for each time that it may have been appended: a broker that
            // forgot a producer may have appended a duplicate that no client has seen yet.
            let mut copies = batch.possible_appends;
            let has_copy_below = self.log.bases.get(&number).is_some_and(|base| *base < start);
            if has_copy_below {
                copies = copies.saturating_sub(1);
            }
            total = total.saturating_add(batch.bytes as u32 * growth * copies);
        }
        total
    }

    /// Returns the DeleteRecords requests that may have reached this log, even if they were sent
    /// before its topic was recreated.
    pub(super) fn deletions(&self) -> impl Iterator<Item = &Deletion> {
        self.asked.deletions.iter().filter(|deletion| deletion.until >= self.log.since)
    }

    /// Whether a replica's log start offset may have reached `offset` by the time `by`. Either a
    /// DeleteRecords that was sent by then can reach that far, or the topic has retention and
    /// clients have seen such a log start at any time.
    pub(super) fn may_start_at(&self, offset: u64, by: Duration) -> bool {
        let by_request = self
            .deletions()
            .any(|deletion| deletion.since <= by && deletion.to.is_none_or(|to| to >= offset));
        let by_retention =
            self.asked.topic.retention != Retention::Forever && self.log.start >= offset;
        by_request || by_retention
    }

    /// Checks that ListOffsets returned the first record with a timestamp of at least `wanted_ms`.
    pub fn check_timestamp_lookup(&mut self, wanted_ms: i64, offset: u64, timestamp: i64) {
        let is_other_record =
            self.record_at(offset).is_some_and(|record| record.timestamp != timestamp);

        // An earlier match was wrongly skipped only if it must still be in the log. Compaction or
        // retention may have removed it, and so may a DeleteRecords past its offset.
        let topic = self.asked.topic;
        let keeps_all = topic.keys.is_none() && topic.retention == Retention::Forever;
        let skips_record = keeps_all
            && self
                .match_below(offset, wanted_ms)
                .is_some_and(|skipped| !self.may_start_at(skipped + 1, self.verdict.now));

        if timestamp < wanted_ms || is_other_record || skips_record {
            let text = format!("the first record from {wanted_ms} on is not the one at {offset}");
            self.anomaly("wrong-time", &format!("{text}, with the timestamp {timestamp}"));
        }
    }

    /// Returns the offset of a record below `end` whose timestamp is at least `wanted_ms`. It is
    /// the first such record of the highest batch that has one.
    fn match_below(&self, end: u64, wanted_ms: i64) -> Option<u64> {
        for batch in self.log.within(0..end) {
            let records = &self.asked.batches[batch.batch].records;
            for (offset, record) in (batch.base..end).zip(records) {
                if record.timestamp >= wanted_ms {
                    return Some(offset);
                }
            }
        }
        None
    }
}
