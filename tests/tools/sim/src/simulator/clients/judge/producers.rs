//! Checks that an idempotent producer's batches are in the log once each, in order, without gaps.
//!
//! There are two exceptions. A producer whose batches failures have all destroyed may go on at any
//! sequence. And one that the partition has forgotten, because it has had too many or has lost
//! the state of deleted records, may skip sequences but never repeat one.

use std::collections::{BTreeMap, BTreeSet};

use klog_host::Limit;

use super::ledger::Committed;
use super::{Ledger, Stamp};

/// A committed batch of an idempotent producer.
#[derive(Clone, Copy)]
struct Stamped {
    batch: Committed,
    stamp: Stamp,
}

impl Stamped {
    /// Returns the sequence that the producer's next batch in the same epoch must have.
    fn next_sequence(&self) -> i32 {
        self.stamp.sequence + (self.batch.end - self.batch.base) as i32
    }
}

impl Ledger<'_> {
    /// Checks each committed batch against the previous one of the same producer.
    pub(super) fn check_producers(&mut self) {
        let mut last_by_producer = BTreeMap::new();
        // Clients have seen every batch from the offset `known_from` up to `previous_end`.
        let mut known_from = 0;
        let mut previous_end = 0;

        let batches: Vec<_> = self.log.committed.values().copied().collect();
        for batch in batches {
            if previous_end < batch.base {
                known_from = batch.base;
            }
            previous_end = batch.end;

            let Some(stamp) = self.asked.batches[batch.batch].stamp else { continue };
            let current = Stamped { batch, stamp };
            let last = last_by_producer.insert(stamp.producer, current);
            self.check_sequence(current, last, known_from);
        }
    }

    /// Checks that `current` may follow `last`, the same producer's previous batch. Clients have
    /// seen every batch between the offset `known_from` and `current`.
    fn check_sequence(&mut self, current: Stamped, last: Option<Stamped>, known_from: u64) {
        let Stamp { producer, epoch, sequence } = current.stamp;
        let last_end = last.map_or(0, |last| last.batch.end);
        // Without a previous batch, the epoch -1 makes any batch with sequence 0 begin an epoch.
        let (last_epoch, next_sequence) = match last {
            Some(last) => (last.stamp.epoch, last.next_sequence()),
            None => (-1, 0),
        };

        let continues_epoch = epoch == last_epoch && sequence == next_sequence;
        let begins_epoch = epoch > last_epoch && sequence == 0;
        let goes_back = (epoch, sequence) < (last_epoch, next_sequence);
        // The skipped batches may be at offsets that no client has seen. For example, sequence 0 is
        // at offset 0 and sequence 2 at offset 2, and nobody has read offset 1.
        let may_follow_unseen = !goes_back && last_end < known_from;
        if continues_epoch || begins_epoch || may_follow_unseen {
            return;
        }

        if self.may_have_forgotten_producer(current.batch, last) {
            self.verdict.note("producers forgotten");
            return;
        }
        // A partition remembers only this many producers, so it may have dropped this one.
        if !goes_back && self.producer_count() > Limit::Producers.value() {
            self.verdict.note("producers beyond the limit");
            return;
        }

        let Committed { batch: number, base, .. } = current.batch;
        // A leader has lost the state of all of this producer's earlier batches.
        let mut lost_below = self.log.lost_producers.iter();
        if !goes_back && lost_below.any(|start| (last_end..=base).contains(start)) {
            self.verdict.note("producers lost with deleted records");
            return;
        }

        let is_duplicate = self.log.within(0..base).any(|earlier| earlier.batch == number);
        let class = if is_duplicate {
            "duplicate"
        } else if goes_back {
            "reordered"
        } else {
            "sequence-gap"
        };
        let position = match last {
            Some(last) => format!(
                "follows its {}, with epoch {last_epoch} up to {}",
                last.batch.describe(),
                next_sequence - 1
            ),
            None => "is its first".to_owned(),
        };
        let stamp = format!("of producer {producer} with epoch {epoch} and sequence {sequence}");
        self.anomaly(class, &format!("{}, {stamp}, {position}", current.batch.describe()));
    }

    /// Whether the replica that appended `batch` may have had no earlier batch of its producer.
    /// `last` is the producer's previous batch, as far as clients know.
    fn may_have_forgotten_producer(&self, batch: Committed, last: Option<Stamped>) -> bool {
        let last_end = last.map_or(0, |last| last.batch.end);
        // A producer does not notice that its topic was recreated. It may go on with sequence 5,
        // which is then its first batch in the new log.
        let topic_was_recreated = last.is_none() && self.log.incarnation > 0;

        // A failure may have destroyed all of the producer's batches, which the judge then forgets
        // too. If one has survived, the replica still knows the producer, unless the topic is
        // compacted: the cleaner may have removed that batch in favour of a later one, which was
        // then destroyed. Either way, a loss must have cut the log between `last` and `batch`.
        let may_be_gone = last.is_none() || self.asked.topic.keys.is_some();
        let last_batch_was_lost = may_be_gone
            && self.log.losses.iter().any(|loss| (last_end..=batch.base).contains(&loss.log_end));

        // A log that starts here or later has none of the producer's earlier batches. One that
        // starts at 0 has dropped nothing, hence the 1.
        let forgetting_start = last_end.max(1);
        let front_was_destroyed =
            (forgetting_start..=batch.base).contains(&self.log.destroyed_front);

        topic_was_recreated || last_batch_was_lost || front_was_destroyed
    }

    /// Counts the idempotent producers that have built a batch for this partition.
    fn producer_count(&self) -> usize {
        let stamps = self.asked.batches.iter().filter_map(|batch| batch.stamp);
        let producers: BTreeSet<_> = stamps.map(|stamp| stamp.producer).collect();
        producers.len()
    }
}
