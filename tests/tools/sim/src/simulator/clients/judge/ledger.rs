//! Tracks which batch is at which offset. A batch counts as committed once it is acknowledged with
//! acks=all or polled, and is remembered even after it is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::super::records::{Polled, Seen, Written};
use super::bounds::Peaks;
use super::{Asked, At, Verdict};
use crate::report::Kind;

/// What the clients know of a partition's log. A recreated topic gets a new `Log`.
#[derive(Default)]
pub struct Log {
    pub incarnation: usize,
    /// The earliest time at which this log can have existed.
    pub since: Duration,
    /// The committed batches by base offset. No two overlap.
    pub committed: BTreeMap<u64, Committed>,
    /// The highest base offset returned for each batch, including acks=1 batches.
    pub bases: BTreeMap<usize, u64>,
    /// The offsets at which a compacted log had no record, and when that was first seen.
    pub gaps: BTreeMap<u64, Duration>,
    /// The highest log start offset that a broker has returned.
    pub start: u64,
    /// The log start offsets that DeleteRecords responses have acknowledged.
    pub deleted: Peaks,
    pub high_watermarks: Peaks,
    pub losses: Vec<ExcusedLoss>,
    /// Failures have destroyed every copy of the records below this offset.
    pub destroyed_front: u64,
    /// The log starts below which failures have taken the producer state from a leader.
    pub lost_producers: BTreeSet<u64>,
    /// The offsets whose acknowledged records have been counted as lost.
    lost: BTreeSet<u64>,
}

/// A loss of records that was no broker's fault.
pub struct ExcusedLoss {
    /// The log's end offset after the loss.
    pub log_end: u64,
    pub at: Duration,
}

/// A batch that clients know to be committed at the offsets `base..end`.
#[derive(Clone, Copy)]
pub struct Committed {
    /// The batch's number within its partition.
    pub batch: usize,
    pub base: u64,
    pub end: u64,
    /// When the batch was first acknowledged or polled.
    pub since: Duration,
    pub acknowledged: Option<Duration>,
}

/// All that the checks of one log need. Its methods record responses and report what is wrong.
pub struct Ledger<'a> {
    pub(super) asked: &'a Asked,
    pub(super) log: &'a mut Log,
    pub(super) verdict: &'a mut Verdict,
}

impl Log {
    pub fn new(incarnation: usize, since: Duration) -> Self {
        Self { incarnation, since, ..Self::default() }
    }

    /// Returns the batches that overlap these offsets, in descending order.
    pub fn within(&self, offsets: Range<u64>) -> impl Iterator<Item = Committed> {
        let below = self.committed.range(..offsets.end).rev().map(|(_, batch)| *batch);
        below.take_while(move |batch| batch.end > offsets.start && !offsets.is_empty())
    }
}

impl Committed {
    pub fn describe(&self) -> String {
        let (how, when) = match self.acknowledged {
            Some(acknowledged_at) => ("acknowledged", acknowledged_at),
            None => ("polled", self.since),
        };
        let Self { batch, base, end, .. } = self;
        format!("batch {batch}, {how} at offsets {base} to {} at {}", end - 1, At(when))
    }
}

impl Ledger<'_> {
    /// Records that a batch was acknowledged at `base` with acks=all.
    pub fn acknowledged(&mut self, batch: usize, base: u64) {
        let known = self.log.committed.get(&base).filter(|known| known.batch == batch);
        if known.is_some_and(|known| known.acknowledged.is_some()) {
            self.verdict.counts.retries += 1;
        } else {
            let records = self.asked.batches[batch].records.len() as u64;
            self.verdict.counts.records_acknowledged += records;
            self.commit(batch, base, Some(self.verdict.now));
        }
    }

    /// Records that a batch was appended at `base`. Only an idempotent producer sends a batch
    /// twice.
    pub fn appended(&mut self, batch: usize, base: u64) {
        let other = *self.log.bases.entry(batch).or_insert(base);
        self.log.bases.insert(batch, base.max(other));
        if other != base && self.asked.batches[batch].stamp.is_none() {
            let text = format!("batch {batch} was sent once, and is at offsets {other} and {base}");
            self.anomaly("duplicate", &text);
        }
    }

    /// Records that a batch is committed at `base`, and checks that against the other batches.
    fn commit(&mut self, batch: usize, base: u64, acknowledged: Option<Duration>) {
        if let Some(known) = self.log.committed.get_mut(&base)
            && known.batch == batch
        {
            known.acknowledged = known.acknowledged.or(acknowledged);
            return;
        }

        self.appended(batch, base);
        let sent = &self.asked.batches[batch];
        let end = base + sent.records.len() as u64;
        let new = Committed { batch, base, end, since: self.verdict.now, acknowledged };

        // No offset may hold two records.
        let overlapping: Vec<_> = self.log.within(base..end).collect();
        for old in &overlapping {
            let text = format!("{}, takes the place of {}", new.describe(), old.describe());
            // Name an acknowledged batch as the lost one if there is any, since that is more
            // serious.
            let lost = if old.acknowledged.is_some() { old } else { &new };
            self.report_lost("two-values", lost, lost.base..lost.end, &text);
        }

        // A batch must be above all batches that were committed before it was built. Otherwise the
        // log must have lost its end in between.
        let above = self.log.committed.range(end..).map(|(_, old)| *old);
        let older_above: Vec<_> = above.filter(|old| old.since < sent.since).collect();
        for old in older_above {
            let text = format!("{}, was sent after {}", new.describe(), old.describe());
            self.report_lost("log-went-back", &old, old.base..old.end, &text);
        }

        if overlapping.is_empty() {
            self.log.committed.insert(base, new);
        }
    }

    /// Checks the records and the high watermark that a consumer fetched from offset `from`.
    pub fn polled(&mut self, from: u64, polled: &Polled, high_watermark: u64) {
        // `next` is the offset after the last batch, and `None` if the response has no batch.
        let Some(next) = polled.next else { return };

        let offsets = || polled.records.iter().map(|record| record.offset);
        let is_ascending = offsets().chain([next]).is_sorted_by(|earlier, later| earlier < later);
        if next <= from || !is_ascending {
            let offsets: Vec<_> = offsets().take(20).collect();
            return self.anomaly("poll-order", &format!("a fetch from {from} gets {offsets:?}"));
        }
        // No log can be longer than the number of records that were sent to it, retries included.
        if next > high_watermark.min(self.asked.records_sent) {
            let text = format!(
                "a consumer reads up to offset {next}; the high watermark is {high_watermark}, \
                 and {} records were sent",
                self.asked.records_sent
            );
            return self.anomaly("read-uncommitted", &text);
        }

        // A polled record shows that its batch is committed. That is noted once for each batch.
        let mut expected_offset = from;
        let mut last_committed = None;
        for seen in &polled.records {
            match self.base_if_unchanged(seen) {
                Some(base) if last_committed == Some((seen.batch, base)) => {}
                Some(base) => {
                    last_committed = Some((seen.batch, base));
                    self.commit(seen.batch, base, None);
                }
                None => {
                    let offsets = seen.offset..seen.offset + 1;
                    self.report_missing("changed", offsets, "an unknown record is");
                }
            }

            // A response holds whole batches, so it can begin below the fetch offset.
            if seen.offset >= from {
                self.verdict.counts.records_polled += 1;
                self.record_gap(expected_offset..seen.offset);
                expected_offset = seen.offset + 1;
            }
        }
        self.record_gap(expected_offset..next);
    }

    /// Returns the base offset of a record's batch, or `None` if no producer wrote that record.
    fn base_if_unchanged(&self, seen: &Seen) -> Option<u64> {
        let written = self.asked.batches.get(seen.batch)?.records.get(seen.index)?;
        if written.digest != seen.digest {
            return None;
        }
        seen.offset.checked_sub(seen.index as u64)
    }

    /// Records offsets that a fetch skipped. Only a compacted topic may have such gaps, and
    /// `check_gaps` judges those later.
    fn record_gap(&mut self, offsets: Range<u64>) {
        let is_compacted = self.asked.topic.keys.is_some();
        if is_compacted {
            for offset in offsets {
                self.log.gaps.entry(offset).or_insert(self.verdict.now);
            }
        } else if !offsets.is_empty() {
            self.report_missing("skipped", offsets, "a consumer gets no record");
        }
    }

    /// Reports that the records at these offsets are missing or wrong.
    pub(super) fn report_missing(&mut self, class: &'static str, offsets: Range<u64>, what: &str) {
        let known: Vec<_> = self.log.within(offsets.clone()).collect();
        if known.is_empty() {
            self.anomaly(class, &format!("{what} at offset {}", offsets.start));
        }

        for batch in known.iter().rev() {
            let gone = batch.base.max(offsets.start)..batch.end.min(offsets.end);
            let text = format!("{what} at offset {}, in {}", gone.start, batch.describe());
            self.report_lost(class, batch, gone, &text);
        }
    }

    /// Reports missing offsets of a committed batch: as a loss if the batch was acknowledged, and
    /// otherwise as an anomaly.
    pub(super) fn report_lost(
        &mut self,
        class: &'static str,
        batch: &Committed,
        gone: Range<u64>,
        text: &str,
    ) {
        if batch.acknowledged.is_none() {
            return self.anomaly(class, text);
        }

        for offset in gone {
            let is_newly_lost = self.log.lost.insert(offset);
            if is_newly_lost {
                self.verdict.counts.records_lost += 1;
            }
        }
        self.report(Kind::Lost, class, text);
    }

    pub(super) fn anomaly(&mut self, class: &'static str, text: &str) {
        self.report(Kind::Anomaly, class, text);
    }

    fn report(&mut self, kind: Kind, class: &'static str, text: &str) {
        let incarnation = match self.log.incarnation {
            0 => String::new(),
            earlier => format!(" (incarnation {})", earlier + 1),
        };
        self.verdict.report(kind, class, &format!("in {}{incarnation}, {text}", self.asked.place));
    }

    /// The committed record at this offset, if it is known.
    pub(super) fn record_at(&self, offset: u64) -> Option<Written> {
        let known = self.log.within(offset..offset + 1).next()?;
        Some(self.asked.batches[known.batch].records[(offset - known.base) as usize])
    }

    /// Runs the checks that a single response cannot decide.
    pub(super) fn check_history(&mut self) {
        self.check_rejected();
        // Idempotent producers' batches must be in sequence, and compaction or deletion must
        // explain each offset that a consumer found empty.
        self.check_producers();
        self.check_gaps();
    }

    /// Checks that no committed batch was rejected on every attempt.
    fn check_rejected(&mut self) {
        let was_rejected =
            |committed: &&Committed| self.asked.batches[committed.batch].possible_appends == 0;
        if let Some(batch) = self.log.committed.values().find(was_rejected) {
            let text = format!("{}, was rejected each time that it was sent", batch.describe());
            self.anomaly("rejected-read", &text);
        }
    }
}
