//! Decides when segments are deleted by age or size, and when a log is compacted.
//!
//! The work happens elsewhere. The leader deletes by advancing the log start in the core, and its
//! followers adopt that offset. Each replica compacts its own log
//! ([`crate::storage::log::cleaner`]).

use serde::{Deserialize, Serialize};

use super::times::Times;
use crate::partition::Payload;
use crate::process_log::Watch;
use crate::server::settings::{Cleanup, PER_MILLION, TopicConfig};
use crate::storage::disk::Disk;
use crate::storage::log::batch::{self, BatchHeader};
use crate::storage::log::cleaner::{Cleaned, Cleaning, Policy};
use crate::storage::log::{Log, LogError};
use crate::types::Offset;

/// A self-contained cleaner job, which can run outside the shard's task.
pub struct CleaningJob<D> {
    pub cleaning: Cleaning,
    pub policy: Policy,
    pub disk: D,
    /// The base offset of the first segment.
    pub base: Offset,
    pub wall_ms: i64,
}

/// The result of a cleaning: the new segments and their time index, or else the error together with
/// the job's [`CleaningJob::base`].
pub type CleaningResult = Result<(Cleaned, Times), (LogError, Offset)>;

impl<D: Disk + Clone> CleaningJob<D> {
    /// Writes the new segments beside the old ones.
    pub fn run(self) -> CleaningResult {
        let Self { cleaning, policy, disk, base, wall_ms } = self;
        let mut times = Times::default();
        let index_batch = |header: &_, segment| times.append(header, segment, wall_ms);
        match cleaning.run((&disk, &mut disk.clone()), &policy, index_batch) {
            Ok(cleaned) => Ok((cleaned, times)),
            Err(error) => Err((error, base)),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Retention {
    pub times: Times,
    /// No key occurs twice below this offset.
    clean: Offset,
    /// The value of `clean` before the last cleaning. A crash undoes that cleaning until its swap
    /// is complete.
    #[serde(skip)]
    clean_before: Offset,
    /// Every replica has compacted its log up to this offset. Only tombstones below it are removed.
    #[serde(skip)]
    pub clean_everywhere: Offset,
    /// When the next tombstone expires, and where its batch ends.
    next_expiry: Option<(i64, Offset)>,
    /// The end offset of the running cleaning. A truncation below it resets this to `None`.
    #[serde(skip)]
    cleaning: Option<Offset>,
    /// Whether compaction has failed for this log. If so, it is not retried until the broker
    /// restarts.
    #[serde(skip)]
    pub is_uncleanable: bool,
    /// The base of the active segment, and when it was first seen with records.
    active: Option<(Offset, i64)>,
}

impl Retention {
    /// Updates the time index and the compaction state after a step. `payload` has the step's
    /// batches.
    pub fn follow(
        &mut self,
        log: &Log<impl Disk>,
        start_before: Offset,
        leo_before: Offset,
        payload: Payload<'_>,
        wall_ms: i64,
    ) {
        let was_truncated = log.leo() < leo_before;
        // Other records will take the truncated offsets, so those no longer count as compacted. A
        // running cleaning that covers them must be discarded.
        if was_truncated {
            self.clean = self.clean.min(log.leo());
            self.clean_everywhere = self.clean_everywhere.min(log.leo());
            self.cleaning = self.cleaning.filter(|end| *end <= log.leo());
        }

        if log.leo() > leo_before {
            // A produced batch has no offsets in the payload, because the append assigned them.
            let is_produced = matches!(payload, Payload::Produced { .. });
            for header in batch::headers(payload.bytes()) {
                let base_offset = if is_produced { leo_before } else { header.base_offset };
                let header = BatchHeader { base_offset, ..header };
                if header.next_offset() <= log.leo() {
                    self.times.append(&header, log.segment_base(base_offset), wall_ms);
                }
            }
        }

        // Trim the time index if the log has shrunk or was empty. A follower with an empty log may
        // have fetched a batch that begins below its log start offset.
        let was_empty = leo_before == start_before;
        if was_truncated || log.start() != start_before || was_empty {
            self.times.keep(log.start()..log.leo());
        }
    }

    /// Whether a record with timestamp `ms` belongs in a new segment. As in Kafka, it is compared
    /// with the active segment's first timestamp.
    pub fn is_too_late(&self, log: &Log<impl Disk>, config: TopicConfig, ms: i64) -> bool {
        let first = self.times.first_from(log.segment_base(log.leo()));
        first.is_some_and(|first| first < ms.saturating_sub_unsigned(segment_age(config)))
    }

    /// Whether the active segment is old enough to roll. Without this roll, an idle log would never
    /// be compacted. Newly appended records with old timestamps do not force a roll.
    pub fn must_roll(&mut self, log: &Log<impl Disk>, config: TopicConfig, wall_ms: i64) -> bool {
        let base = log.segment_base(log.leo());
        if self.active.is_none_or(|(known_base, _)| known_base != base) {
            let has_records = base < log.leo();
            self.active = has_records.then_some((base, wall_ms));
        }

        let Some((_, first_seen_ms)) = self.active else { return false };
        let is_old = first_seen_ms < wall_ms.saturating_sub_unsigned(segment_age(config));
        is_old && self.is_too_late(log, config, wall_ms)
    }

    /// Returns the log start that retention allows: a segment's base, or `hw` if all has expired.
    pub fn retained(
        &self,
        log: &Log<impl Disk>,
        hw: Offset,
        config: TopicConfig,
        wall_ms: i64,
    ) -> Offset {
        if config.cleanup == Cleanup::Compact {
            return log.start();
        }

        // Each limit gives an offset below which the records may go, and the higher one counts. A
        // limit that is not set gives `None`, which is below any offset.
        let by_time = config.retention_ms.map(|ms| self.older_than(log, ms, wall_ms));
        let by_size = config.retention_bytes.map(|bytes| log.last_segments(bytes));
        let expired = by_time.max(by_size).unwrap_or_default();

        // Only committed records are deleted, and normally only whole segments. If everything has
        // expired, the log start goes right up to the high watermark, because followers with full
        // disks cannot copy an uncommitted tail until they have deleted the rest.
        if expired == log.leo() { hw } else { log.segment_base(expired.min(hw)) }
    }

    /// Returns an offset below which every record is older than `age_ms`.
    fn older_than(&self, log: &Log<impl Disk>, age_ms: u64, wall_ms: i64) -> Offset {
        self.times.older_than(wall_ms.saturating_sub_unsigned(age_ms)).unwrap_or(log.leo())
    }

    /// Returns the offset below which no key occurs twice.
    pub fn clean(&self, log: &Log<impl Disk>) -> Offset {
        let clean = if log.is_swapping() { self.clean_before } else { self.clean };
        clean.max(log.start())
    }

    /// Returns the end offset of a batch with expired tombstones, if there is one.
    pub fn expired(&self, wall_ms: i64) -> Option<Offset> {
        let (expiry_ms, batch_end) = self.next_expiry?;
        (expiry_ms <= wall_ms).then_some(batch_end)
    }

    /// Returns the cleaning that is due, if any.
    pub fn plan(
        &mut self,
        log: &Log<impl Disk>,
        hw: Offset,
        config: TopicConfig,
        wall_ms: i64,
    ) -> Option<Cleaning> {
        if config.cleanup == Cleanup::Delete || self.is_uncleanable {
            return None;
        }

        // Only committed records that are old enough may be compacted.
        let upto = match config.min_compaction_lag_ms {
            0 => hw,
            lag_ms => self.older_than(log, lag_ms, wall_ms).min(hw),
        };
        // This selects the closed and flushed segments below `upto`. It gives `None` if there are
        // none, or if a deletion or a swap is unfinished.
        let cleaning = log.plan_cleaning(self.clean, upto)?;

        // A cleaning is due if the dirty part has reached `min.cleanable.dirty.ratio`, if it is
        // older than `max.compaction.lag.ms`, or if every replica has compacted past an expired
        // tombstone.
        let (dirty_bytes, total_bytes) = cleaning.bytes;
        let is_dirty_enough = u128::from(dirty_bytes) * u128::from(PER_MILLION)
            >= u128::from(total_bytes) * u128::from(config.dirty_ratio);
        let oldest_dirty_ms = self.times.first_from(cleaning.dirty.start).unwrap_or(wall_ms);
        let is_overdue =
            oldest_dirty_ms < wall_ms.saturating_sub_unsigned(config.max_compaction_lag_ms);
        let can_remove_tombstones =
            self.expired(wall_ms).is_some_and(|end| end <= self.clean_everywhere);

        let is_due = can_remove_tombstones
            || (!cleaning.dirty.is_empty() && (is_dirty_enough || is_overdue));
        if !is_due {
            self.cleaning = None;
            return None;
        }
        self.cleaning = Some(cleaning.dirty.end);
        Some(cleaning)
    }

    /// Swaps in the cleaned segments and their time index. Discards them and returns false if the
    /// segments that they replace have changed meanwhile.
    pub fn finish(
        &mut self,
        log: &mut Log<impl Disk>,
        (cleaned, times): (Cleaned, Times),
        watch: Option<Watch<'_>>,
    ) -> Result<bool, LogError> {
        let Cleaned { clean, end, next_expiry, .. } = cleaned;
        // A truncation into the cleaned range has reset `cleaning`. The process log hears of the
        // compaction before the swap, because recovery may complete a swap that a crash interrupts.
        let is_current = self.cleaning.take().is_some();
        if is_current && let Some(watch) = watch {
            watch.compacted(clean);
        }
        if !is_current || !log.swap_in(cleaned)? {
            log.discard_cleaned()?;
            return Ok(false);
        }

        self.clean_before = self.clean;
        self.clean = clean;
        self.next_expiry = next_expiry;
        self.times.replace_front(times, end);
        self.times.keep(log.start()..log.leo());
        Ok(true)
    }

    /// Records a failed cleaning, and returns whether the log is now uncleanable. The failure is
    /// ignored if the disk was full, or if the segments were deleted or truncated meanwhile. `base`
    /// is the base offset that the first segment had when the cleaning began.
    pub fn fail(&mut self, log: &Log<impl Disk>, base: Offset, error: &LogError) -> bool {
        let is_current = self.cleaning.take().is_some() && log.segment_base(log.start()) == base;
        self.is_uncleanable = is_current && !error.is_disk_full();
        self.is_uncleanable
    }
}

/// Returns the age in milliseconds at which a segment rolls. The active segment is never compacted,
/// so `max.compaction.lag.ms` limits that age too.
fn segment_age(config: TopicConfig) -> u64 {
    if config.cleanup == Cleanup::Delete {
        config.segment_ms
    } else {
        config.segment_ms.min(config.max_compaction_lag_ms)
    }
}
