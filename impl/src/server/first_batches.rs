//! Remembers which producers have just sent their first batch to a partition.
//!
//! A partition that may have forgotten a producer accepts any sequence from it. If the first batch
//! was refused, the second would then overtake it, and every retry would fail (KAFKA-15591).
//!
//! The connections note every batch of an idempotent producer here, before a partition sees it. A
//! partition then rejects a later batch from a producer that it does not know, if the first one is
//! known to have arrived.

use std::collections::BTreeMap;

use crate::storage::log::batch::BatchHeader;
use crate::wire::TopicId;

/// A generation of entries ends after this time, or at this size.
const GENERATION_MS: i64 = 10_000;
const GENERATION_SIZE: usize = 20_000;

/// The batches that one producer sends to one partition.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Stream {
    producer_id: i64,
    producer_epoch: i16,
    /// The checksum of the topic's name.
    topic: u32,
    partition: i32,
}

/// The streams that have begun, each with the id that its topic had, if this broker knew of it.
type Generation = BTreeMap<Stream, Option<TopicId>>;

/// Entries expire a generation at a time, so none needs a timestamp of its own.
#[derive(Default)]
pub struct FirstBatches {
    newer: Generation,
    older: Generation,
    /// When the newer generation becomes the older one.
    ends_ms: i64,
}

impl FirstBatches {
    /// Notes a batch, and returns whether its producer's first one has recently arrived.
    pub fn follows_first(
        &mut self,
        batch: &BatchHeader,
        topic: &str,
        topic_id: Option<TopicId>,
        partition: i32,
        now_ms: i64,
    ) -> bool {
        self.expire(now_ms);

        let stream = Stream {
            producer_id: batch.producer_id,
            producer_epoch: batch.producer_epoch,
            topic: crc_fast::crc32_iscsi(topic.as_bytes()),
            partition,
        };
        // A producer's first batch has sequence 0.
        if batch.base_sequence == 0 {
            self.newer.insert(stream, topic_id);
            return false;
        }

        match self.newer.get(&stream).or(self.older.get(&stream)) {
            // A first batch does not count if it went to an earlier topic with the same name.
            Some(Some(id_then)) => Some(*id_then) == topic_id,
            // This broker did not know the topic yet, so it refused the first batch. That is the
            // very case in which the second must not overtake it.
            Some(None) => true,
            None => false,
        }
    }

    fn expire(&mut self, now_ms: i64) {
        // After a long silence, the newer generation is too old to keep as well.
        if now_ms >= self.ends_ms + GENERATION_MS {
            self.newer.clear();
        }
        if now_ms >= self.ends_ms || self.newer.len() >= GENERATION_SIZE {
            self.older = std::mem::take(&mut self.newer);
            self.ends_ms = now_ms + GENERATION_MS;
        }
    }
}
