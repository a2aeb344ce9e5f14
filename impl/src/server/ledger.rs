//! What a broker notes of each batch in a log: its [producer](Producers) and its [time](Times).
//!
//! Both are read from the log at the start, and then follow its appends and truncations.

use std::ops::Range;

use super::producers::Producers;
use super::settings::TopicConfig;
use super::shared::Shared;
use super::times::Times;
use crate::disk::FsDisk;
use crate::log::batch::BatchHeader;
use crate::log::{Log, LogError};
use crate::partition::Payload;
use crate::types::Offset;

pub struct Ledger {
    pub producers: Producers,
    pub times: Times,
    /// The log that it is of.
    offsets: Range<Offset>,
    /// The highest that it was told.
    hw: Offset,
    /// Producers up to this id may have written to a deleted topic of this name.
    inherited: i64,
}

impl Ledger {
    pub fn read(log: &Log<FsDisk>, hw: Offset, inherited: i64) -> Result<Self, LogError> {
        // What was below the log start may have been anybody's.
        let producers = Producers::new(if log.start().0 > 0 { i64::MAX } else { inherited });
        let offsets = log.start()..log.leo();
        let mut ledger = Self { producers, times: Times::default(), offsets, hw, inherited };
        log.for_each_header(|header| ledger.note(log, header))?;
        ledger.times.keep(ledger.offsets.clone());
        Ok(ledger)
    }

    fn note(&mut self, log: &Log<FsDisk>, header: &BatchHeader) {
        self.producers.append(header, self.hw);
        let segment = log.segment_base(header.base_offset);
        self.times.append(header, segment, || Shared::wall_ms().unwrap_or(0));
    }

    /// After each step, with the batches that came with it.
    pub fn follow(
        &mut self,
        log: &Log<FsDisk>,
        hw: Offset,
        payload: Payload<'_>,
    ) -> Result<(), LogError> {
        let now = log.start()..log.leo();
        let before = std::mem::replace(&mut self.offsets, now.clone());
        let goes_on = now.end >= self.hw && (before.start..=before.end).contains(&now.start);
        self.hw = self.hw.max(hw);
        if !goes_on || self.note_appended(log, before.end, payload) < now.end {
            // An unclean election, or the log has begun anew, perhaps within a batch.
            *self = Self::read(log, hw, self.inherited)?;
        } else if now.end < before.end {
            self.producers.truncate(now.end);
        }
        if now.end < before.end || now.start > before.start {
            self.times.keep(now);
        }
        Ok(())
    }

    /// Notes the batches that go on from `end` without a gap, and returns where they end.
    fn note_appended(
        &mut self,
        log: &Log<FsDisk>,
        mut end: Offset,
        payload: Payload<'_>,
    ) -> Offset {
        let mut bytes = payload.bytes();
        while end < log.leo()
            && let Ok(mut header) = BatchHeader::decode(bytes)
        {
            if matches!(payload, Payload::Produced { .. }) {
                header.base_offset = end;
            }
            if header.base_offset != end {
                break;
            }
            self.note(log, &header);
            (end, bytes) = (header.next_offset(), &bytes[header.bytes as usize..]);
        }
        end
    }

    /// Where retention lets the log begin: at a segment, or at its end, and never past `hw`.
    pub fn retained(
        &self,
        log: &Log<FsDisk>,
        hw: Offset,
        config: TopicConfig,
        wall_ms: i64,
    ) -> Offset {
        let by_time = config.retention_ms.map(|ms| {
            self.times.older_than(wall_ms.saturating_sub_unsigned(ms)).unwrap_or(log.leo())
        });
        let by_size = config.retention_bytes.map(|bytes| log.last_segments(bytes));
        let to = by_time.max(by_size).unwrap_or_default().min(hw);
        if to == log.leo() { to } else { log.segment_base(to) }
    }

    /// Whether the active segment has taken records for `segment.ms`, so that none would expire.
    pub fn must_roll(&self, log: &Log<FsDisk>, config: TopicConfig, wall_ms: i64) -> bool {
        let first = self.times.first_from(log.segment_base(log.leo()));
        first.is_some_and(|ms| ms < wall_ms.saturating_sub_unsigned(config.segment_ms))
    }
}
