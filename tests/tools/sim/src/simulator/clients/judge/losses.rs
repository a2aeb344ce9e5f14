//! Makes the judge forget the tail of a log when failures have destroyed its last copy.
//!
//! The records before that tail are still checked, and so are all later responses.

use std::collections::BTreeSet;
use std::time::Duration;

use klog::storage::log::batch;

use super::super::Place;
use super::super::member::partition_of_name;
use super::ledger::ExcusedLoss;
use super::{Judge, Ledger};
use crate::simulator::copies::Loss;

impl Judge {
    /// Forgets the lost records, so that they are not reported as missing. `losses` lists all
    /// losses so far. `offsets_partitions` is the partition count of `__consumer_offsets`.
    pub fn excuse(&mut self, losses: &[Loss], offsets_partitions: u8) {
        let new_losses = &losses[self.losses_applied..];
        self.losses_applied = losses.len();

        for loss in new_losses {
            let (topic_id, partition) = loss.partition_id;
            // The only topic outside the workload is `__consumer_offsets`.
            let mut topics = self.partitions.keys().map(|place| place.topic);
            let topic =
                topics.find(|topic| Place::name(*topic) == loss.topic).unwrap_or(Place::OFFSETS);
            let place = Place { topic, partition };
            if loss.is_of_producers {
                if topic != Place::OFFSETS
                    && let Some(incarnation) = self.identify(topic, topic_id)
                {
                    self.ledger(place, incarnation).log.lost_producers.insert(loss.start);
                }
                continue;
            }
            self.lost_at.insert(place, loss.at);

            if topic == Place::OFFSETS {
                // The groups that this partition stores may have lost any commit that is not left.
                let is_affected =
                    |group: &str| partition_of_name(group, offsets_partitions) == partition;
                self.groups.forget(is_affected, &commits_in(&loss.left));
            } else if let Some(incarnation) = self.identify(topic, topic_id) {
                // The topic may have been recreated since, so its id decides which log has lost
                // them.
                self.ledger(place, incarnation).forget(loss);
            }
        }
    }

    /// Whether the response to a request sent at `sent` may refer to destroyed records.
    pub fn is_outdated(&self, place: Place, sent: Duration) -> bool {
        self.lost_at.get(&place).is_some_and(|lost_at| sent <= *lost_at)
    }
}

impl Ledger<'_> {
    /// Judges the history up to a loss, and then removes all knowledge of the lost offsets.
    fn forget(&mut self, loss: &Loss) {
        // A destroyed front explains its own log start. Any other start must be explained by
        // DeleteRecords or retention, which is checked while the batches are still known.
        if loss.is_at_front {
            self.log.start = self.log.start.max(loss.start);
        }
        self.check_log_start(None, loss.start, loss.at);
        self.check_history();

        // The log now ends at `end`, and the offsets from there on may be given to other records.
        let log = &mut *self.log;
        let end = loss.offsets.start;
        log.committed.retain(|_, batch| batch.end <= end);
        // An idempotent producer may send its batch again, and get another offset.
        log.bases.retain(|batch, base| *base < end || self.asked.batches[*batch].stamp.is_none());

        log.destroyed_front =
            if loss.is_at_front { loss.start } else { log.destroyed_front.min(end) };
        // The log start falls to the new end if it was above. But a destroyed front can reach past
        // the committed records: if those end at 1 and all below 3 is destroyed, the log may start
        // at 3.
        log.start = log.start.min(end).max(log.destroyed_front);

        // A latest offset that has fallen to the new end is no anomaly.
        log.high_watermarks.lower_to(end);
        // The surviving records stay deleted, but new ones may get the deleted offsets above them.
        log.deleted.lower_to(if loss.undoes_deletions { 0 } else { end });
        log.losses.push(ExcusedLoss { log_end: end, at: loss.at });
    }

    /// Returns the time of the last data loss that began above this offset.
    pub(super) fn lost_after(&self, offset: u64) -> Option<Duration> {
        self.log.losses.iter().rfind(|loss| offset < loss.log_end).map(|loss| loss.at)
    }
}

/// Returns the offsets committed in these batches of `__consumer_offsets`. A commit record's key
/// has type 1. Its value begins with a version, followed by the offset.
fn commits_in(batches: &[Vec<u8>]) -> BTreeSet<usize> {
    let readable_batches = batches.iter().flat_map(|bytes| batch::records(bytes));
    let readable_records = readable_batches.flatten().flatten();
    let commits = readable_records.filter(|record| matches!(record.key, Some([0, 1, ..])));
    commits
        .filter_map(|commit| {
            let after_version = commit.value?.get(2..)?;
            Some(u64::from_be_bytes(*after_version.first_chunk()?) as usize)
        })
        .collect()
}
