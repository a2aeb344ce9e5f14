//! Remembers the earliest batch that each producer has just sent to a partition.
//!
//! A partition that may have forgotten a producer accepts any sequence from it. If the first batch
//! was refused, the second would then overtake it, and every retry would fail (KAFKA-15591).
//!
//! The connections note every batch of an idempotent producer here, before a partition sees it. A
//! partition then rejects a later batch from a producer that it does not know, if the first one is
//! known to have arrived.
//!
//! A compacted partition may also let a producer that it knows skip sequences, because the cleaner
//! may have removed that producer's last batches. It rejects the skip if any earlier batch has just
//! arrived, since that one was then either refused or is remembered.

use std::collections::BTreeMap;

use crate::server::steps::parts::Forerunner;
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

/// A batch that has come to this broker.
struct Arrival {
    sequence: i32,
    /// The id that its topic had, if this broker knew of it.
    topic_id: Option<TopicId>,
}

impl Arrival {
    /// A batch does not count if it went to an earlier topic with the same name. It does if this
    /// broker did not know the topic yet, and so refused it. That is the very case in which the
    /// next batch must not overtake it.
    fn is_for(&self, topic_id: Option<TopicId>) -> bool {
        self.topic_id.is_none() || self.topic_id == topic_id
    }
}

/// Each stream's batch with the lowest sequence.
type Generation = BTreeMap<Stream, Arrival>;

/// Entries expire a generation at a time, so none needs a timestamp of its own.
#[derive(Default)]
pub struct FirstBatches {
    newer: Generation,
    older: Generation,
    /// When the newer generation becomes the older one.
    ends_ms: i64,
}

impl FirstBatches {
    /// Notes a batch, and returns which earlier one of its producer has recently arrived.
    pub fn forerunner(
        &mut self,
        batch: &BatchHeader,
        topic: &str,
        topic_id: Option<TopicId>,
        partition: i32,
        now_ms: i64,
    ) -> Option<Forerunner> {
        self.expire(now_ms);

        let stream = Stream {
            producer_id: batch.producer_id,
            producer_epoch: batch.producer_epoch,
            topic: crc_fast::crc32_iscsi(topic.as_bytes()),
            partition,
        };
        let sequence = batch.base_sequence;
        let earlier_in = |generation: &Generation| {
            let arrival = generation.get(&stream).filter(|arrival| arrival.is_for(topic_id))?;
            (arrival.sequence < sequence).then_some(arrival.sequence)
        };
        let in_newer = earlier_in(&self.newer);
        let in_older = earlier_in(&self.older);
        if in_newer.is_none() {
            self.newer.insert(stream, Arrival { sequence, topic_id });
        }

        // A producer's first batch has sequence 0.
        let lowest = in_newer.into_iter().chain(in_older).min()?;
        Some(if lowest == 0 { Forerunner::First } else { Forerunner::Later })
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
