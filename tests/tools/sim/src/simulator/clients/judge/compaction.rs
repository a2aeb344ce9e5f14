//! Checks that the cleaner removes only superseded records and expiring tombstones.
//!
//! Here a record is *deleted* if the log start has passed it, by DeleteRecords or by retention.
//! `may_start_at(offset + 1, time)` says whether that may have happened to `offset` by then.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::super::records::{Seen, Written};
use super::{At, Ledger};

/// A record that is in the log, or may have been.
struct Candidate {
    /// `None` if no client has learned the offset.
    offset: Option<u64>,
    /// When the record's batch was built.
    since: Duration,
    is_tombstone: bool,
}

impl Candidate {
    fn may_follow(&self, offset: u64) -> bool {
        self.offset.is_none_or(|known| known > offset)
    }

    /// Whether this record may have superseded the one at `offset` by the time `by`.
    fn may_supersede(&self, offset: u64, by: Duration) -> bool {
        self.since <= by && self.may_follow(offset)
    }
}

/// The last record of a key among some offsets.
#[derive(Clone, Copy)]
struct LastRecord {
    offset: u64,
    is_tombstone: bool,
}

impl Ledger<'_> {
    /// Returns all records that may have been appended, grouped by key.
    fn candidates_by_key(&self) -> BTreeMap<Option<u8>, Vec<Candidate>> {
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        for (number, batch) in self.asked.batches.iter().enumerate() {
            if batch.possible_appends == 0 {
                continue;
            }

            // A batch that was retried after its deletion may have been appended again, so treat
            // its offset as unknown.
            let was_retried = batch.possible_appends > 1;
            let may_have_moved =
                |base: u64| was_retried && self.may_start_at(base + 1, self.verdict.now);
            let base = self.log.bases.get(&number).filter(|base| !may_have_moved(**base));

            for (index, &Written { key, is_tombstone, .. }) in (0..).zip(&batch.records) {
                let offset = base.map(|base| base + index);
                let candidate = Candidate { offset, since: batch.since, is_tombstone };
                by_key.entry(key).or_default().push(candidate);
            }
        }
        by_key
    }

    /// Returns the last known record of each key at these offsets, which must be ascending.
    fn last_records(&self, offsets: impl Iterator<Item = u64>) -> BTreeMap<Option<u8>, LastRecord> {
        let mut by_key = BTreeMap::new();
        for offset in offsets {
            if let Some(Written { key, is_tombstone, .. }) = self.record_at(offset) {
                by_key.insert(key, LastRecord { offset, is_tombstone });
            }
        }
        by_key
    }

    /// Checks the offset gaps that consumers saw. Compaction or deletion must explain each gap.
    pub(super) fn check_gaps(&mut self) {
        let candidates = self.candidates_by_key();
        let tombstones_expire = self.asked.topic.tombstone_ms.is_some();

        for (offset, when) in std::mem::take(&mut self.log.gaps) {
            let Some(record) = self.record_at(offset) else { continue };
            // The record may be missing for three reasons: a later record of its key had been built
            // when the gap was seen, it is a tombstone that expires, or the log start may have
            // passed it.
            let mut same_key = candidates.get(&record.key).into_iter().flatten();
            if same_key.any(|other| other.may_supersede(offset, when)) {
                self.verdict.note("records compacted");
            } else if record.is_tombstone && tombstones_expire {
                self.verdict.note("tombstones expired");
            } else if !self.may_start_at(offset + 1, when) {
                let what =
                    format!("a consumer found at {} that a key's last record is missing", At(when));
                self.report_missing("compacted-too-much", offset..offset + 1, &what);
            }
        }
    }

    /// Checks that a broker's records between two offsets include the last value of every key.
    pub fn check_last_values(&mut self, broker: u8, offsets: Range<u64>, records: &[Seen]) {
        let candidates = self.candidates_by_key();
        let tombstones_expire = self.asked.topic.tombstone_ms.is_some();
        let read_offsets = records.iter().map(|record| record.offset);
        let read = self.last_records(read_offsets.filter(|offset| *offset >= offsets.start));
        let expected = self.last_records(offsets);

        for (key, LastRecord { offset, is_tombstone }) in expected {
            let of_key = candidates.get(&key).map_or(&[][..], Vec::as_slice);
            let found = read.get(&key);
            if found.is_some_and(|found| found.offset == offset) {
                continue;
            }

            if self.may_have_lost_successor(offset, of_key) {
                self.verdict.note("keys not judged after a loss");
                continue;
            }
            if found.is_none() && self.may_have_returned_from_deletion(offset) {
                self.verdict.note("keys not judged after a lowered log start");
                continue;
            }

            // A key that ends in a tombstone may be gone entirely, once that tombstone has expired.
            let may_end_in_tombstone = is_tombstone
                || of_key.iter().any(|other| other.is_tombstone && other.may_follow(offset));
            let has_no_value = found.is_none_or(|found| found.is_tombstone);
            if has_no_value && may_end_in_tombstone && tombstones_expire {
                continue;
            }

            let (class, what) = match found {
                Some(LastRecord { offset: value_offset, is_tombstone: false }) if is_tombstone => (
                    "deleted-key-back",
                    format!("has a key's value at {value_offset}, but not its tombstone"),
                ),
                _ => ("last-value-missing", "does not have a key's last record".to_owned()),
            };
            self.report_missing(class, offset..offset + 1, &format!("broker {broker} {what}"));
        }
    }

    /// Whether a later record of the same key may have existed when failures destroyed the log's
    /// end above `offset`. The cleaner may then have removed the record at `offset` in its favour,
    /// so that neither is left. `of_key` has every record of that key.
    fn may_have_lost_successor(&self, offset: u64, of_key: &[Candidate]) -> bool {
        // This is the time of the last loss that took only records above `offset`.
        let Some(time_of_loss) = self.lost_after(offset) else { return false };
        of_key.iter().any(|other| other.may_supersede(offset, time_of_loss))
    }

    /// Whether DeleteRecords was asked to pass `offset`, and a loss may have lowered the log start
    /// again. The offset is then back in the log, but the cleaner may have removed its record.
    fn may_have_returned_from_deletion(&self, offset: u64) -> bool {
        let mut deleted_below = self.deletions().filter_map(|deletion| deletion.to);
        !self.log.losses.is_empty() && deleted_below.any(|below| offset < below)
    }
}
