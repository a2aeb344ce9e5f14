//! What a partition does not know about its producers.
//!
//! A producer is forgotten once it has been idle for `producer.id.expiration.ms`, and may then go
//! on at any sequence. Younger state is lost only in two ways: a partition has too many producers,
//! or a replica has neither the deleted front of its log nor a snapshot of it. That leaves a
//! `Doubt`, and a batch that may repeat a lost one is refused. Another replica can supply what is
//! `Missing`.
//!
//! A snapshot has this knowledge in *notes*: entries with a negative producer id and no batch,
//! whose timestamp field holds the value.

use std::collections::VecDeque;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Batch, Producers};
use crate::storage::log::batch::BatchHeader;
use crate::storage::log::snapshot::Entry;
use crate::types::Offset;

// The producer ids of the notes.
const COVERED_END: i64 = -1;
const HIGHEST_FORGOTTEN: i64 = -2;
const HIGHEST_DOUBTED: i64 = -3;
const LATEST_DOUBTED_MS: i64 = -4;
const HIGHEST_DOUBTED_EPOCH: i64 = -5;

/// Stands for a bound that [`Producers::bound_missing`] has yet to set.
const UNBOUNDED: i64 = i64::MAX;

/// The bounds of the batches that were forgotten too early. A retry has the producer id, the epoch
/// and the timestamps of its original, so a batch beyond any of these bounds is new.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Doubt {
    highest_id: i64,
    highest_epoch: i16,
    latest_ms: i64,
    /// The time since the last of those batches was forgotten.
    age_ms: i64,
}

impl Doubt {
    fn covers(self, header: &BatchHeader) -> bool {
        // The base timestamp is the producer's own, even in a topic with LogAppendTime.
        let timestamp = header.base_timestamp.min(header.max_timestamp);
        header.producer_id <= self.highest_id
            && header.producer_epoch <= self.highest_epoch
            && timestamp <= self.latest_ms
    }

    fn with(self, other: Option<Self>) -> Self {
        let other = other.unwrap_or(self);
        Self {
            highest_id: self.highest_id.max(other.highest_id),
            highest_epoch: self.highest_epoch.max(other.highest_epoch),
            latest_ms: self.latest_ms.max(other.latest_ms),
            age_ms: self.age_ms.min(other.age_ms),
        }
    }
}

/// The offsets of batches that were forgotten together, because there were too many producers.
///
/// The cleaner keeps their headers until they expire. Otherwise a replica that rebuilds its state
/// from the log would neither recognise their retries nor doubt them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Evicted {
    offsets: Range<Offset>,
    /// The time since they were forgotten.
    age_ms: i64,
}

/// Knowledge that this replica cannot derive from its log, and assumes the worst of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Missing {
    /// The log start when this was noticed.
    pub below: Offset,
    /// Whether the batches below that offset are missing. If not, the replica only does not know
    /// which producers have been forgotten.
    pub has_batches: bool,
    bounds: Doubt,
}

impl Missing {
    pub(super) fn new(below: Offset, has_batches: bool) -> Self {
        let bounds = Doubt {
            highest_id: UNBOUNDED,
            highest_epoch: i16::MAX,
            latest_ms: UNBOUNDED,
            age_ms: 0,
        };
        Self { below, has_batches, bounds }
    }
}

impl Producers {
    // ---- Forgetting ----

    /// Notes that producers up to `id` may have written records that are missing from this log.
    pub fn may_have_forgotten(&mut self, id: i64) {
        self.highest_forgotten = self.highest_forgotten.max(id);
    }

    /// Lets `elapsed_ms` pass, and forgets what has reached the age `expiration_ms`. An age counts
    /// from the first call after the event, and never depends on a record's timestamp.
    pub fn expire(&mut self, elapsed_ms: i64, expiration_ms: i64) {
        let idle_before = std::mem::take(&mut self.idle_ms);
        self.batches.retain(|producer, _| {
            let idle_ms = idle_before.get(producer).map_or(0, |idle_ms| idle_ms + elapsed_ms);
            if idle_ms >= expiration_ms {
                self.highest_forgotten = self.highest_forgotten.max(*producer);
                return false;
            }
            self.idle_ms.insert(*producer, idle_ms);
            true
        });

        // A doubt may have arisen just before its first call, which therefore does not count.
        let has_expired = |age_ms: &mut i64| {
            *age_ms += elapsed_ms;
            *age_ms - elapsed_ms >= expiration_ms
        };
        self.doubt.take_if(|doubt| has_expired(&mut doubt.age_ms));
        self.evicted.retain_mut(|evicted| !has_expired(&mut evicted.age_ms));
        let expired = self.missing.take_if(|missing| has_expired(&mut missing.bounds.age_ms));
        if let Some(missing) = expired {
            self.may_have_forgotten(missing.bounds.highest_id);
        }
    }

    /// Forgets the half of the producers whose last batches are the oldest, and doubts their
    /// retries.
    pub(super) fn forget_older_half(&mut self) {
        let last_base = |batches: &VecDeque<Batch>| batches.back().map(|batch| batch.offsets.start);
        let mut last_bases: Vec<_> = self.batches.values().map(last_base).collect();
        let middle = last_bases.len() / 2;
        let (_, &mut median, _) = last_bases.select_nth_unstable(middle);

        let mut offsets = Offset(u64::MAX)..Offset(0);
        self.batches.retain(|&producer, batches| {
            if last_base(batches) >= median {
                return true;
            }
            for batch in batches {
                let doubt = Doubt {
                    highest_id: producer,
                    highest_epoch: batch.epoch,
                    latest_ms: batch.timestamp,
                    age_ms: 0,
                };
                self.doubt = Some(doubt.with(self.doubt));
                offsets.start = offsets.start.min(batch.offsets.start);
                offsets.end = offsets.end.max(batch.offsets.end);
            }
            self.highest_forgotten = self.highest_forgotten.max(producer);
            false
        });
        self.evicted.push(Evicted { offsets, age_ms: 0 });
    }

    /// The ranges that hold the batches which were forgotten before their expiration.
    pub fn evicted_offsets(&self) -> Vec<Range<Offset>> {
        self.evicted.iter().map(|evicted| evicted.offsets.clone()).collect()
    }

    /// The highest id of a producer that may have written batches of which this state has no trace.
    pub(super) fn highest_possibly_forgotten(&self) -> i64 {
        let of_missing = self.missing.map_or(-1, |missing| missing.bounds.highest_id);
        self.highest_forgotten.max(of_missing)
    }

    // ---- Doubt ----

    fn whole_doubt(&self) -> Option<Doubt> {
        match self.missing {
            Some(Missing { has_batches: true, bounds, .. }) => Some(bounds.with(self.doubt)),
            _ => self.doubt,
        }
    }

    /// Whether a batch that this state has no trace of may be a retry.
    pub(super) fn doubts(&self, header: &BatchHeader) -> bool {
        self.whole_doubt().is_some_and(|doubt| doubt.covers(header))
    }

    // ---- What another replica may know ----

    pub fn missing(&self) -> Option<Missing> {
        self.missing
    }

    /// Notes that compaction has removed whole batches below `end`, from a log that starts at
    /// `start`. They may be the last ones of a producer that the cleaning replica had forgotten.
    pub fn note_gap(&mut self, start: Offset, end: Offset) {
        self.gap_end = end;
        self.missing.get_or_insert(Missing::new(start, false));
    }

    /// Limits what has just gone missing to the producers that exist, and to the past. Returns
    /// whether there was such a thing.
    pub fn bound_missing(&mut self, newest_producer: i64, wall_ms: i64) -> bool {
        let Some(Missing { bounds, .. }) = &mut self.missing else { return false };
        if bounds.highest_id != UNBOUNDED {
            return false;
        }
        *bounds = Doubt { highest_id: newest_producer, latest_ms: wall_ms, ..*bounds };
        true
    }

    /// The batches that end at or below `at`, with the notes.
    pub fn knowledge_below(&self, at: Offset) -> Vec<Entry> {
        let note = |id, value| [id, -1, -1, -1, -1, value, -1, -1];
        let mut entries = vec![
            note(COVERED_END, at.0 as i64),
            note(HIGHEST_FORGOTTEN, self.highest_possibly_forgotten()),
        ];
        if let Some(doubt) = self.whole_doubt() {
            entries.push(note(HIGHEST_DOUBTED, doubt.highest_id));
            entries.push(note(HIGHEST_DOUBTED_EPOCH, doubt.highest_epoch.into()));
            entries.push(note(LATEST_DOUBTED_MS, doubt.latest_ms));
        }
        entries.extend(self.snapshot(at));
        entries
    }

    /// The entries of a broker's snapshot. There are none while batches are missing, so that the
    /// next start misses them too.
    pub fn snapshot_with_notes(&self, at: Offset) -> Vec<Entry> {
        if self.missing.is_some_and(|missing| missing.has_batches) {
            return Vec::new();
        }
        self.knowledge_below(at)
    }

    /// Replaces what is missing with another replica's [`Self::knowledge_below`].
    pub fn learn(&mut self, entries: &[Entry]) {
        self.missing = None;
        self.read_notes(entries);
        for entry @ &[producer, ..] in entries.iter().rev() {
            let Some(batch) = Batch::from_entry(*entry) else { continue };
            let batches = self.batches.entry(producer).or_default();
            if batches.front().is_none_or(|oldest| batch.offsets.end <= oldest.offsets.start) {
                batches.push_front(batch);
            }
        }
    }

    /// Takes the notes of a broker's snapshot, after which the log is read from the offset `from`.
    /// Returns false if batches are missing in between, so that the entries may be outdated.
    pub(super) fn trust(&mut self, entries: &[Entry], from: Offset, start: Offset) -> bool {
        self.read_notes(entries);
        let has_all_batches = match note_in(entries, COVERED_END) {
            Some(covered_end) => covered_end >= from.0 as i64,
            None if from == Offset(0) => true,
            None if entries.is_empty() => false,
            // Kafka and klog 0.5 write no notes.
            None => {
                self.missing = Some(Missing::new(start, false));
                true
            }
        };
        if !has_all_batches {
            self.missing = Some(Missing::new(start, true));
        }
        has_all_batches
    }

    fn read_notes(&mut self, entries: &[Entry]) {
        self.may_have_forgotten(note_in(entries, HIGHEST_FORGOTTEN).unwrap_or(-1));
        if let Some(highest_id) = note_in(entries, HIGHEST_DOUBTED)
            && let Some(epoch) = note_in(entries, HIGHEST_DOUBTED_EPOCH)
            && let Some(latest_ms) = note_in(entries, LATEST_DOUBTED_MS)
        {
            let doubt = Doubt { highest_id, highest_epoch: epoch as i16, latest_ms, age_ms: 0 };
            self.doubt = Some(doubt.with(self.doubt));
        }
    }
}

fn note_in(entries: &[Entry], id: i64) -> Option<i64> {
    let [.., value, _, _] = entries.iter().find(|[producer, ..]| *producer == id)?;
    Some(*value)
}
