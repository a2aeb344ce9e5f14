//! What the judge forgets when failures have destroyed the last copy of the end of a log.
//!
//! All that is known below that end still binds the brokers, and so does all that they tell later.

use std::collections::BTreeSet;
use std::time::Duration;

use klog::log::batch;

use super::super::Place;
use super::super::member::partition_of_name;
use super::{Judge, Ledger};
use crate::simulator::copies::Loss;

impl Judge {
    /// Takes all losses so far, with the number of partitions of `__consumer_offsets`.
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

    /// Whether the response to a request of this time may be about records that are destroyed.
    pub fn is_outdated(&self, place: Place, sent: Duration) -> bool {
        self.lost_at.get(&place).is_some_and(|at| sent <= *at)
    }
}

impl Ledger<'_> {
    fn forget(&mut self, loss: &Loss) {
        self.starts_at(None, loss.start, loss.at);
        self.check_history();
        let (log, end) = (&mut *self.log, loss.offsets.start);
        log.committed.retain(|_, it| it.end <= end);
        // An idempotent producer may send its batch again, and get another offset.
        log.bases.retain(|batch, base| *base < end || self.asked.batches[*batch].stamp.is_none());
        log.start = log.start.min(end);
        log.high_watermarks.lower_to(end);
        // The replica that is left may not have heard of a deletion.
        log.deleted.lower_to(0);
        log.losses.push((end, loss.at));
    }

    /// When the last loss was that left this offset.
    pub(super) fn lost_after(&self, offset: u64) -> Option<Duration> {
        self.log.losses.iter().rfind(|it| offset < it.0).map(|it| it.1)
    }
}

/// The offsets that these batches of `__consumer_offsets` commit. Such a record's key is of type 1,
/// and its value has the offset after the version.
fn commits_in(batches: &[Vec<u8>]) -> BTreeSet<usize> {
    let records = batches.iter().flat_map(|it| batch::records(it)).flatten().flatten();
    let values = records.filter(|it| matches!(it.key, Some([0, 1, ..]))).filter_map(|it| it.value);
    values
        .filter_map(|it| Some(u64::from_be_bytes(*it.get(2..)?.first_chunk()?) as usize))
        .collect()
}
