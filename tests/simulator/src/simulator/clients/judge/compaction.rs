//! Checks that the cleaner removes only superseded records and expiring tombstones.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::records::{Seen, Written};
use super::{At, Ledger};

/// A record that is in the log, or may have been.
struct Candidate {
    /// `None` if no client has learned the offset.
    offset: Option<u64>,
    since: Duration,
    is_tombstone: bool,
}

impl Candidate {
    fn may_follow(&self, offset: u64) -> bool {
        self.offset.is_none_or(|it| it > offset)
    }
}

impl Ledger<'_> {
    fn by_key(&self) -> BTreeMap<Option<u8>, Vec<Candidate>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (number, batch) in self.asked.batches.iter().enumerate().filter(|it| it.1.chances > 0) {
            let base = self.log.bases.get(&number);
            // A batch that was retried after its deletion may have been appended again, so treat
            // its offset as unknown.
            let is_gone = |base: &&u64| self.may_start_at(**base + 1, self.verdict.now);
            let base = base.filter(|base| batch.chances == 1 || !is_gone(base));
            for (index, &Written { key, is_tombstone, .. }) in (0..).zip(&batch.records) {
                let (offset, since) = (base.map(|base| base + index), batch.since);
                all.entry(key).or_default().push(Candidate { offset, since, is_tombstone });
            }
        }
        all
    }

    /// Checks the offset gaps that consumers saw. Compaction or deletion must explain each gap.
    pub(super) fn check_gaps(&mut self) {
        let (by_key, expires) = (self.by_key(), self.asked.topic.tombstone_ms.is_some());
        for (offset, when) in std::mem::take(&mut self.log.gaps) {
            let Some(record) = self.record_at(offset) else { continue };
            let mut others = by_key.get(&record.key).into_iter().flatten();
            if others.any(|it| it.since <= when && it.may_follow(offset)) {
                self.verdict.note("records compacted");
            } else if record.is_tombstone && expires {
                self.verdict.note("tombstones expired");
            } else if !self.may_start_at(offset + 1, when) {
                let what =
                    format!("a consumer found at {} that a key's last record is missing", At(when));
                self.miss("compacted-too-much", offset..offset + 1, &what);
            }
        }
    }

    /// Checks that a broker's records between two offsets include the last value of every key.
    pub fn whole(&mut self, broker: u8, (start, end): (u64, u64), records: &[Seen]) {
        let (by_key, expires) = (self.by_key(), self.asked.topic.tombstone_ms.is_some());
        let keyed = |offset| self.record_at(offset).map(|it| (it.key, (offset, it.is_tombstone)));
        let read = records.iter().map(|it| it.offset).filter(|it| *it >= start);
        let read: BTreeMap<_, _> = read.filter_map(keyed).collect();
        let lasts: BTreeMap<_, _> = (start..end).filter_map(keyed).collect();
        for (key, (offset, is_tombstone)) in lasts {
            let mut others = by_key.get(&key).into_iter().flatten();
            let may_be_deleted =
                is_tombstone || others.any(|it| it.is_tombstone && it.may_follow(offset));
            // A failure may have destroyed the record that superseded this one.
            let is_excused = self.lost_after(offset).is_some_and(|at| {
                by_key
                    .get(&key)
                    .into_iter()
                    .flatten()
                    .any(|it| it.since <= at && it.may_follow(offset))
            });
            // A log start that falls again shows only those deleted records that were not cleaned.
            let is_deleted = !self.log.losses.is_empty()
                && self.deletions().any(|deletion| deletion.to > Some(offset));
            let (class, what) = match read.get(&key) {
                Some(&(at, _)) if at == offset => continue,
                _ if is_excused => {
                    self.verdict.note("keys not judged after a loss");
                    continue;
                }
                None if is_deleted => {
                    self.verdict.note("keys not judged after a lowered log start");
                    continue;
                }
                None | Some((_, true)) if may_be_deleted && expires => continue,
                Some((at, false)) if is_tombstone => (
                    "deleted-key-back",
                    format!("has a key's value at {at}, but not its tombstone"),
                ),
                _ => ("last-value-missing", "does not have a key's last record".to_owned()),
            };
            self.miss(class, offset..offset + 1, &format!("broker {broker} {what}"));
        }
    }
}
