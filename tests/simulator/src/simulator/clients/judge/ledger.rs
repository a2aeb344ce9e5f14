//! Tracks which batch is at which offset. A batch counts as committed once it is acknowledged with
//! acks=all or polled, and is remembered even after it is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::super::records::{Polled, Written};
use super::bounds::Marks;
use super::{Asked, At, Verdict};
use crate::chaos::Kind;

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
    pub deleted: Marks,
    pub high_watermarks: Marks,
    /// The log's end offset after each loss that was no broker's fault, and the time of that loss.
    pub losses: Vec<(u64, Duration)>,
    /// Failures have destroyed every copy of the records below this offset.
    pub destroyed_front: u64,
    /// The offsets whose acknowledged records have been counted as lost.
    lost: BTreeSet<u64>,
}

#[derive(Clone, Copy)]
pub struct Committed {
    pub batch: usize,
    pub base: u64,
    pub end: u64,
    /// When the batch was first acknowledged or polled.
    pub since: Duration,
    pub acknowledged: Option<Duration>,
}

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
        let below = self.committed.range(..offsets.end).rev().map(|it| *it.1);
        below.take_while(move |it| it.end > offsets.start && !offsets.is_empty())
    }
}

impl Committed {
    pub fn describe(&self) -> String {
        let (how, when) =
            self.acknowledged.map_or(("polled", self.since), |it| ("acknowledged", it));
        let Self { batch, base, end, .. } = self;
        format!("batch {batch}, {how} at offsets {base} to {} at {}", end - 1, At(when))
    }
}

impl Ledger<'_> {
    /// Records that a batch was acknowledged at `base` with acks=all.
    pub fn acknowledged(&mut self, batch: usize, base: u64) {
        let known = self.log.committed.get(&base).filter(|it| it.batch == batch);
        if known.is_some_and(|it| it.acknowledged.is_some()) {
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

    fn commit(&mut self, batch: usize, base: u64, acknowledged: Option<Duration>) {
        if let Some(known) = self.log.committed.get_mut(&base).filter(|it| it.batch == batch) {
            known.acknowledged = known.acknowledged.or(acknowledged);
            return;
        }
        self.appended(batch, base);
        let sent = &self.asked.batches[batch];
        let end = base + sent.records.len() as u64;
        let new = Committed { batch, base, end, since: self.verdict.now, acknowledged };
        let rivals: Vec<_> = self.log.within(base..end).collect();
        for old in &rivals {
            let text = format!("{}, takes the place of {}", new.describe(), old.describe());
            let loser = if old.acknowledged.is_some() { old } else { &new };
            self.lose("two-values", loser, loser.base..loser.end, &text);
        }
        let later = self.log.committed.range(end..).map(|it| *it.1);
        for old in later.filter(|it| it.since < sent.since).collect::<Vec<_>>() {
            let text = format!("{}, was sent after {}", new.describe(), old.describe());
            self.lose("log-went-back", &old, old.base..old.end, &text);
        }
        if rivals.is_empty() {
            self.log.committed.insert(base, new);
        }
    }

    /// Checks the records and the high watermark that a consumer fetched from offset `from`.
    pub fn polled(&mut self, from: u64, polled: &Polled, high_watermark: u64) {
        let Some(next) = polled.next else { return };
        let offsets = || polled.records.iter().map(|it| it.offset).chain([next]);
        if next <= from || !offsets().is_sorted_by(|one, other| one < other) {
            let offsets: Vec<_> = polled.records.iter().map(|it| it.offset).take(20).collect();
            return self.anomaly("poll-order", &format!("a fetch from {from} gets {offsets:?}"));
        }
        if next > high_watermark.min(self.asked.offsets) {
            let text = format!(
                "a consumer reads up to offset {next}; the high watermark is {high_watermark}, \
                 and {} records were sent",
                self.asked.offsets
            );
            return self.anomaly("read-uncommitted", &text);
        }
        let (mut expected, mut last) = (from, None);
        for seen in &polled.records {
            let written =
                self.asked.batches.get(seen.batch).and_then(|it| it.records.get(seen.index));
            let base = seen.offset.checked_sub(seen.index as u64);
            match base.filter(|_| written.is_some_and(|it| it.digest == seen.digest)) {
                Some(base) if last.replace((seen.batch, base)) == Some((seen.batch, base)) => {}
                Some(base) => self.commit(seen.batch, base, None),
                None => self.miss("changed", seen.offset..seen.offset + 1, "an unknown record is"),
            }
            if seen.offset >= from {
                self.verdict.counts.records_polled += 1;
                self.gap(expected..seen.offset);
                expected = seen.offset + 1;
            }
        }
        self.gap(expected..next);
    }

    fn gap(&mut self, offsets: Range<u64>) {
        if self.asked.topic.keys.is_some() {
            offsets.for_each(|it| _ = self.log.gaps.entry(it).or_insert(self.verdict.now));
        } else if !offsets.is_empty() {
            self.miss("skipped", offsets, "a consumer gets no record");
        }
    }

    /// Reports that the records at these offsets are missing or wrong.
    pub(super) fn miss(&mut self, class: &'static str, offsets: Range<u64>, what: &str) {
        let known: Vec<_> = self.log.within(offsets.clone()).collect();
        if known.is_empty() {
            self.anomaly(class, &format!("{what} at offset {}", offsets.start));
        }
        for it in known.iter().rev() {
            let gone = it.base.max(offsets.start)..it.end.min(offsets.end);
            let text = format!("{what} at offset {}, in {}", gone.start, it.describe());
            self.lose(class, it, gone, &text);
        }
    }

    /// Reports missing offsets of a committed batch: as a loss if the batch was acknowledged, and
    /// otherwise as an anomaly.
    pub(super) fn lose(
        &mut self,
        class: &'static str,
        of: &Committed,
        gone: Range<u64>,
        text: &str,
    ) {
        if of.acknowledged.is_none() {
            return self.anomaly(class, text);
        }
        self.verdict.counts.records_lost +=
            gone.filter(|it| self.log.lost.insert(*it)).count() as u64;
        self.report(Kind::Lost, class, text);
    }

    pub(super) fn anomaly(&mut self, class: &'static str, text: &str) {
        self.report(Kind::Anomaly, class, text);
    }

    fn report(&mut self, kind: Kind, class: &'static str, text: &str) {
        let again = match self.log.incarnation {
            0 => String::new(),
            earlier => format!(" (incarnation {})", earlier + 1),
        };
        self.verdict.report(kind, class, &format!("in {}{again}, {text}", self.asked.place));
    }

    /// The committed record at this offset, if it is known.
    pub(super) fn record_at(&self, offset: u64) -> Option<Written> {
        let known = self.log.within(offset..offset + 1).next()?;
        Some(self.asked.batches[known.batch].records[(offset - known.base) as usize])
    }

    pub(super) fn check_history(&mut self) {
        self.check_rejected();
        self.check_producers();
        self.check_gaps();
    }

    fn check_rejected(&mut self) {
        let mut all = self.log.committed.values();
        if let Some(it) = all.find(|it| self.asked.batches[it.batch].chances == 0) {
            let text = format!("{}, was rejected each time that it was sent", it.describe());
            self.anomaly("rejected-read", &text);
        }
    }
}
