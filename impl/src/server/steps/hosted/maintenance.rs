//! A replica's log maintenance: flushes, rolls and compaction.
//!
//! A cleaning is planned here and runs in another task. A tombstone is removed only below
//! `clean_everywhere`, the offset up to which every replica has compacted.

use klog_host::Files;

use super::Hosted;
use crate::partition::Partition;
use crate::replica::io::ReplicaInput;
use crate::server::settings::TopicConfig;
use crate::server::steps::parts::{Event, Output, Round};
use crate::server::steps::retention::{CleaningJob, CleaningResult};
use crate::storage::disk::Disk;
use crate::storage::log::batch::headers;
use crate::storage::log::cleaner::Policy;
use crate::storage::log::{Closing, Flush, LogError};
use crate::types::Offset;

/// How long a replica flushes every write after it learns that another replica is about to be
/// removed. This is the only protection below metadata version 3, where rule J11 does not apply.
const REMOVAL_MS: i64 = 10_000;

impl<D: Disk> Hosted<D> {
    // ---- Flush ----

    /// Whether the topic's settings require a flush after every write.
    pub fn always_flushes(&self) -> bool {
        self.config.flush_messages <= 1 || self.config.flush_ms == 0
    }

    /// Flushes every write for a while, because a reassignment is about to remove another replica.
    pub(super) fn expect_removal(&mut self, now_ms: i64) {
        self.relied_on_until_ms = Some(now_ms + REMOVAL_MS);
    }

    /// Whether a flush is due. A replica that replaces another in a reassignment flushes everything
    /// it acknowledges. Otherwise, after a power loss, the only copy of a record could be on the
    /// replica that is being removed.
    pub(super) fn must_flush(&mut self, now_ms: i64) -> bool {
        let unflushed = self.log().leo().0 - self.log().flushed().0;

        // Remember since when the log has had unflushed records, for `flush.ms`.
        let since_ms = self.unflushed_since_ms.unwrap_or(now_ms);
        self.unflushed_since_ms = (unflushed > 0).then_some(since_ms);

        let is_old = unflushed > 0 && (now_ms - since_ms) as u64 >= self.config.flush_ms;
        // Either a broker has just announced the removal of another replica, or the metadata shows
        // that one may be removed as soon as this replica is in sync.
        let is_relied_on = self.relied_on_until_ms.is_some_and(|until_ms| now_ms < until_ms)
            || self.set_aside_policy.is_some_and(|policy| policy.takes_over);
        is_old || (is_relied_on && unflushed > 0) || unflushed >= self.config.flush_messages
    }

    /// Starts one flush for all of the round's writes (group commit), if a flush is due.
    pub fn begin_flush(&mut self, now_ms: i64) -> Option<Flush> {
        if self.partition.failure.is_some() || !self.must_flush(now_ms) {
            return None;
        }
        self.unflushed_since_ms = None;
        let begun = self.partition.log.start_flush();
        self.or_note_failure(begun)
    }

    /// Reports a flush to the replica state machine. A failed flush counts as a failed write
    /// (rule D6).
    pub fn flushed(&mut self, result: Result<Offset, String>, round: &Round<'_>) {
        let input = match result {
            Ok(upto) => ReplicaInput::flushed(upto),
            Err(why) => {
                self.partition.failure.get_or_insert(why);
                ReplicaInput::append_failed()
            }
        };
        self.step(input, round);
    }

    // ---- Segments ----

    /// Prepares for a step that may append these batches. Rolls the segment if it is too old, and
    /// writes the log's summary file if one is due.
    pub(super) fn prepare_append(&mut self, bytes: &[u8]) {
        let timestamps = headers(bytes).map(|header| header.max_timestamp);
        let Some(latest_ms) = timestamps.max() else { return };
        if self.retention.is_too_late(self.log(), self.config, latest_ms) {
            let rolled = self.partition.log.roll_now();
            self.or_note_failure(rolled);
        }
        self.summarize_if_due(bytes.len() as u64);
    }

    /// Rolls the active segment if it is old enough, and the disk has room.
    pub(super) fn roll_if_due(&mut self, wall_ms: i64) {
        if self.retention.must_roll(&self.partition.log, self.config, wall_ms)
            && self.has_room_for_upkeep()
        {
            let rolled = self.partition.log.roll_now();
            self.or_note_failure(rolled);
        }
    }

    /// Returns the flushes that rolls and deletions need, if any. The caller performs them, and
    /// then calls [`Self::finish_closing`].
    pub fn begin_closing(&mut self) -> Result<Option<Closing>, LogError> {
        let Partition { log, producers, .. } = &mut self.partition;
        if !log.needs_closing() {
            return Ok(None);
        }
        // The producer state at the log start is saved too, because the segments from which it
        // could be rebuilt may be deleted after this flush.
        log.begin_closing(&producers.snapshot_with_notes(log.start())).map(Some)
    }

    /// Lets the log know that its closed segments are flushed.
    pub fn finish_closing(&mut self, closing: &Closing) {
        let finished = self.partition.log.finish_closing(closing);
        self.or_note_failure(finished);
    }

    /// Completes the swap, the rolls and the deletions of a replica that stops.
    pub fn finish_chores(&mut self, files: &dyn Files) -> Result<(), LogError> {
        self.partition.log.finish_swap()?;
        let Some(closing) = self.begin_closing()? else { return Ok(()) };
        closing.flushes.flush(files)?;
        self.partition.log.finish_closing(&closing)
    }

    // ---- Compaction ----

    /// Decides whether to ask the other replicas how far they have compacted. If an expired
    /// tombstone is waiting for their responses, returns how far this log is compacted.
    pub fn inquiry(&self, wall_ms: i64) -> Option<Offset> {
        // This is the end offset of a batch with an expired tombstone.
        let end = self.retention.expired(wall_ms)?;
        let waits = self.retention.clean_everywhere < end && end <= self.tombstones_end();
        waits.then(|| self.retention.clean(self.log()))
    }

    /// Returns the offset below which tombstones may be removed. The last committed batch keeps its
    /// tombstones, because kafka-go rereads a log that ends in an empty batch. That batch is not
    /// spared if the topic's `delete.retention.ms` or `max.compaction.lag.ms` is below the default.
    fn tombstones_end(&self) -> Offset {
        let default = TopicConfig::default();
        let is_urgent = self.config.tombstone_ms < default.tombstone_ms
            || self.config.max_compaction_lag_ms < default.max_compaction_lag_ms;
        if is_urgent { Offset(u64::MAX) } else { Offset(self.replica().hw().0.saturating_sub(1)) }
    }

    /// Records that every replica has compacted its log up to `upto`.
    pub fn compacted_everywhere(&mut self, upto: Offset) {
        self.retention.clean_everywhere =
            upto.min(self.retention.clean(self.log())).min(self.tombstones_end());
    }

    /// Returns a job for the cleaner, if a cleaning is due. `map_bytes` limits its map of keys.
    pub fn plan_cleaning(&mut self, wall_ms: i64, map_bytes: usize) -> Option<CleaningJob<D>>
    where
        D: Clone,
    {
        if !self.has_room_for_upkeep() {
            return None;
        }
        self.roll_if_due(wall_ms);

        let Partition { log, producers, replica, .. } = &self.partition;
        // This selects the segments, and gives `None` if too little is dirty and nothing is
        // overdue.
        let cleaning = self.retention.plan(log, replica.hw(), self.config, wall_ms)?;
        let policy = Policy {
            // A tombstone that is cleaned for the first time gets this expiry time. One whose
            // expiry time has passed `expires_ms` may be removed.
            horizon_ms: wall_ms.saturating_add_unsigned(self.config.tombstone_ms),
            expires_ms: wall_ms,
            clean_everywhere: self.retention.clean_everywhere,
            // The producer state is rebuilt from these batches, so their headers must stay.
            pinned: producers.bases().collect(),
            evicted: producers.evicted_offsets(),
            map_bytes,
            room: self.room_for_cleaning(),
            ..Policy::default()
        };
        // If the job fails, this offset shows whether segments were deleted under it meanwhile.
        let base = log.segment_base(log.start());
        Some(CleaningJob { cleaning, policy, disk: log.disk().clone(), base, wall_ms })
    }

    /// Applies the cleaner's result. A failed cleaning changes nothing, so the broker keeps
    /// running.
    pub fn cleaned(&mut self, outcome: CleaningResult, round: &mut Round<'_>) {
        let name = self.name.clone();
        let bytes_before = self.log().bytes();

        let log = &mut self.partition.log;

        // Swap the new segments in, or discard them. The result says whether they were swapped in,
        // and an error in it is a disk failure.
        let swapped = match outcome {
            Ok(cleaned) => {
                let watch = round.recorder.map(|recorder| recorder.of(self.id));
                // This discards the new segments if the old ones have changed meanwhile. `watch`
                // records the compaction in the process log, for checking against the model.
                self.retention.finish(log, cleaned, watch)
            }
            Err((error, base)) => {
                let has_swapped = false;
                let discarded = log.discard_cleaned().map(|()| has_swapped);

                // The failure does not count if the disk was full, or the log has changed.
                // Otherwise this log is not compacted again until the broker restarts.
                let is_uncleanable = self.retention.fail(log, base, &error);
                if is_uncleanable {
                    if error.is_invalid_batch() {
                        self.note_damage(&error);
                    }
                    let event = Event::Uncleanable { name: name.clone(), error: error.to_string() };
                    round.out.push(Output::Event(event));
                }
                discarded
            }
        };

        // The stored summary of the log, with its time index, must match the new segments.
        if self.or_note_failure(swapped) == Some(true) {
            self.summarize();
            let bytes = self.log().bytes();
            round.out.push(Output::Event(Event::Compacted { name, bytes_before, bytes }));
        }
    }
}
