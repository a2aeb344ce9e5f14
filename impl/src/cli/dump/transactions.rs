//! Finds the outcome of a batch's transaction from the transaction markers in the log.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::storage::disk::FsDisk;
use crate::storage::log::batch::{self, BatchHeader};
use crate::storage::log::{Batches, LogError};
use crate::types::Offset;

/// Looks up transaction outcomes. A marker follows its batches, so the first lookup scans the whole
/// log. The scan keeps one entry per producer and one per aborted transaction.
pub struct Transactions<'a> {
    unread: Option<Batches<'a, FsDisk>>,
    producers: BTreeMap<i64, Producer>,
}

#[derive(Default)]
struct Producer {
    /// The offset after the producer's last marker.
    decided: Offset,
    /// The offsets of each aborted transaction, from just after the previous marker to the abort
    /// marker.
    aborted: Vec<RangeInclusive<Offset>>,
}

impl<'a> Transactions<'a> {
    pub fn in_batches(batches: Batches<'a, FsDisk>) -> Self {
        Self { unread: Some(batches), producers: BTreeMap::new() }
    }

    /// Returns `committed`, `aborted` or `open`, or `None` if the batch is not transactional. A
    /// marker that the log cleaner has emptied counts as a commit. Had the transaction been
    /// aborted, the cleaner would have removed its records before emptying the marker.
    pub fn outcome(&mut self, header: &BatchHeader) -> Result<Option<&'static str>, LogError> {
        if !header.is_transactional() {
            return Ok(None);
        }
        if let Some(batches) = self.unread.take() {
            self.read(batches)?;
        }

        // A producer has one transaction at a time, so a batch belongs to the one that its
        // producer's next marker ends. If no marker follows, the transaction is still open.
        let offset = header.base_offset;
        let producer = match self.producers.get(&header.producer_id) {
            Some(producer) if offset < producer.decided => producer,
            _ => return Ok(Some("open")),
        };

        // The aborted transactions are in offset order. Only the first that ends at or after this
        // batch can contain it.
        let earlier = producer.aborted.partition_point(|offsets| *offsets.end() < offset);
        match producer.aborted.get(earlier) {
            Some(offsets) if offsets.contains(&offset) => Ok(Some("aborted")),
            _ => Ok(Some("committed")),
        }
    }

    fn read(&mut self, mut batches: Batches<'_, FsDisk>) -> Result<(), LogError> {
        while let Some(stored) = batches.next_batch()? {
            let header = stored.header;
            if !(header.is_control() && header.is_transactional()) {
                continue;
            }

            let unpacked = batch::unpack(stored.bytes, header).ok();
            let kind = unpacked.and_then(|marker| marker.records().next()?.ok()?.control_type());
            let producer = self.producers.entry(header.producer_id).or_default();
            if kind == Some(batch::ABORT) {
                producer.aborted.push(producer.decided..=header.base_offset);
            }
            producer.decided = header.next_offset();
        }
        Ok(())
    }
}
