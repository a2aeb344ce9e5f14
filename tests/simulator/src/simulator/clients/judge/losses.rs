//! Makes the judge forget the tail of a log when failures have destroyed its last copy.
//!
//! The records before that tail are still checked, and so are all later responses.

use std::collections::BTreeSet;
use std::time::Duration;

use klog::storage::log::batch;

use super::super::Place;
use super::super::member::partition_of_name;
use super::{Judge, Ledger};
use crate::simulator::copies::Loss;

impl Judge {
    /// Forgets the lost records, so that they are not reported as missing. `losses` lists all
    /// losses so far. `offsets_partitions` is the partition count of `__consumer_offsets`.
    pub fn excuse(&mut self, losses: &[Loss], offsets_partitions: u8) {
        for loss in &losses[std::mem::replace(&mut self.losses, losses.len())..] {
            let mut topics = self.partitions.keys().map(|it| it.topic);
            let topic = topics.find(|it| Place::name(*it) == loss.topic).unwrap_or(Place::OFFSETS);
            let place = Place { topic, partition: loss.of.1 };
            self.lost_at.insert(place, loss.at);
            if topic == Place::OFFSETS {
                let is_hit = |it: &str| partition_of_name(it, offsets_partitions) == loss.of.1;
                self.groups.forget(is_hit, &commits_in(&loss.left));
            } else if let Some(incarnation) = self.identify(topic, loss.of.0) {
                self.ledger(place, incarnation).forget(loss);
            }
        }
    }

    /// Whether the response to a request sent at `sent` may refer to destroyed records.
    pub fn is_outdated(&self, place: Place, sent: Duration) -> bool {
        self.lost_at.get(&place).is_some_and(|at| sent <= *at)
    }
}

impl Ledger<'_> {
    fn forget(&mut self, loss: &Loss) {
        if loss.is_at_front {
            self.log.start = self.log.start.max(loss.start);
        }
        self.starts_at(None, loss.start, loss.at);
        self.check_history();
        let (log, end) = (&mut *self.log, loss.offsets.start);
        log.committed.retain(|_, it| it.end <= end);
        // An idempotent producer may send its batch again, and get another offset.
        log.bases.retain(|batch, base| *base < end || self.asked.batches[*batch].stamp.is_none());
        log.destroyed_front =
            if loss.is_at_front { loss.start } else { log.destroyed_front.min(end) };
        // A destroyed front can reach past the committed records.
        log.start = log.start.min(end).max(log.destroyed_front);
        log.high_watermarks.lower_to(end);
        // Forget the acknowledged deletions, because the surviving replica may have missed them.
        log.deleted.lower_to(0);
        log.losses.push((end, loss.at));
    }

    /// Returns the time of the last data loss that began above this offset.
    pub(super) fn lost_after(&self, offset: u64) -> Option<Duration> {
        self.log.losses.iter().rfind(|it| offset < it.0).map(|it| it.1)
    }
}

/// Returns the offsets committed in these batches of `__consumer_offsets`. A commit record's key
/// has type 1. Its value begins with a version, followed by the offset.
fn commits_in(batches: &[Vec<u8>]) -> BTreeSet<usize> {
    let records = batches.iter().flat_map(|it| batch::records(it)).flatten().flatten();
    let values = records.filter(|it| matches!(it.key, Some([0, 1, ..]))).filter_map(|it| it.value);
    values
        .filter_map(|it| Some(u64::from_be_bytes(*it.get(2..)?.first_chunk()?) as usize))
        .collect()
}
