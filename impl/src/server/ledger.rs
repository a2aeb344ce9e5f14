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
}

impl Ledger {
    pub fn read(log: &Log<FsDisk>, hw: Offset) -> Result<Self, LogError> {
        let (producers, offsets) = (Producers::new(log.start()), log.start()..log.leo());
        let mut ledger = Self { producers, times: Times::default(), offsets, hw };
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
        if now.end < self.hw || now.start < before.start || now.start > before.end {
            // An unclean election, or the log has begun anew.
            *self = Self::read(log, hw)?;
            return Ok(());
        }
        self.hw = self.hw.max(hw);
        let mut bytes = if now.end > before.end { payload.bytes() } else { &[] };
        while let Ok(mut header) = BatchHeader::decode(bytes) {
            if matches!(payload, Payload::Produced { .. }) {
                header.base_offset = before.end;
            }
            if header.base_offset >= before.end && header.next_offset() <= now.end {
                self.note(log, &header);
            }
            bytes = bytes.get(header.bytes as usize..).unwrap_or_default();
        }
        if now.end < before.end {
            self.producers.truncate(now.end);
        }
        if now.end < before.end || now.start > before.start {
            self.times.keep(now);
        }
        Ok(())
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
