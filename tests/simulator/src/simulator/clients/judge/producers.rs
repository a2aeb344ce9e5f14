//! Checks that an idempotent producer's batches are in the log once each, in order, without gaps.
//!
//! There is one exception, as in Kafka: a replica that does not know a producer accepts any
//! sequence from it. That happens if the replica's log began after all of the producer's batches,
//! if failures have destroyed them all, or if the partition has had too many producers to remember.

use std::collections::{BTreeMap, BTreeSet};

use klog_host::Limit;

use super::ledger::Committed;
use super::{Ledger, Stamp};

impl Ledger<'_> {
    pub(super) fn check_producers(&mut self) {
        // For each producer: its last batch, and the epoch and sequence expected next.
        let mut lasts = BTreeMap::<i64, (Committed, (i16, i32))>::new();
        // Clients have seen every batch at or above the offset `known_from`.
        let (mut known_from, mut end) = (0, 0);
        for it in self.log.committed.values().copied().collect::<Vec<_>>() {
            if std::mem::replace(&mut end, it.end) < it.base {
                known_from = it.base;
            }
            let Some(Stamp { producer, epoch, sequence }) = self.asked.batches[it.batch].stamp
            else {
                continue;
            };
            let last = lasts.insert(producer, (it, (epoch, sequence + (it.end - it.base) as i32)));
            let (after, expected) = last.map_or((0, (-1, 0)), |(last, next)| (last.end, next));
            let is_back = (epoch, sequence) < expected;
            let is_next = (epoch, sequence) == expected || epoch > expected.0 && sequence == 0;
            if is_next || !is_back && after < known_from {
                continue;
            }
            let is_heir = last.is_none() && self.log.incarnation > 0;
            // Compaction may have removed the producer's last batch, and a failure may then have
            // destroyed the batch that superseded it.
            let may_be_gone = last.is_none() || self.asked.topic.keys.is_some();
            let is_orphan = may_be_gone
                && self.log.losses.iter().any(|loss| (after..=it.base).contains(&loss.0));
            let is_destroyed = (after.max(1)..=it.base).contains(&self.log.destroyed_front);
            if is_heir || is_orphan || is_destroyed || self.may_start_at(after.max(1), it.since) {
                self.verdict.note("producers forgotten");
                continue;
            }
            let producers =
                self.asked.batches.iter().filter_map(|batch| Some(batch.stamp?.producer));
            if producers.collect::<BTreeSet<_>>().len() > Limit::Producers.value() {
                self.verdict.note("producers beyond the limit");
                continue;
            }
            let is_copy = self.log.within(0..it.base).any(|other| other.batch == it.batch);
            let class = match (is_copy, is_back) {
                (true, _) => "duplicate",
                (_, true) => "reordered",
                _ => "sequence-gap",
            };
            let before = last.map_or("is its first".to_owned(), |(last, (epoch, next))| {
                format!("follows its {}, with epoch {epoch} up to {}", last.describe(), next - 1)
            });
            let text = format!("of producer {producer} with epoch {epoch} and sequence {sequence}");
            self.anomaly(class, &format!("{}, {text}, {before}", it.describe()));
        }
    }
}
