//! Remembers which producers have just sent their first batch to a partition.
//!
//! A partition that may have forgotten a producer accepts any sequence from it. If the first batch
//! was refused, the second would then overtake it, and every retry would fail (KAFKA-15591).

use std::collections::BTreeMap;

use crate::storage::log::batch::BatchHeader;
use crate::wire::TopicId;

/// A generation of entries ends after this time, or at this size.
const GENERATION_MS: i64 = 10_000;
const GENERATION_SIZE: usize = 20_000;

/// A producer's id and epoch, the checksum of a topic's name, and a partition.
type Stream = (i64, i16, u32, i32);

#[derive(Default)]
pub struct FirstBatches {
    /// The id that the topic had, if this broker knew of it. The newer generation comes first.
    generations: [BTreeMap<Stream, Option<TopicId>>; 2],
    ends_ms: i64,
}

impl FirstBatches {
    /// Notes a batch, and returns whether its producer's first one has recently arrived.
    pub fn precede(
        &mut self,
        batch: &BatchHeader,
        (name, id, index): (&str, Option<TopicId>, i32),
        now_ms: i64,
    ) -> bool {
        let [newer, older] = &mut self.generations;
        if now_ms >= self.ends_ms + GENERATION_MS {
            newer.clear();
        }
        if now_ms >= self.ends_ms || newer.len() >= GENERATION_SIZE {
            (*older, self.ends_ms) = (std::mem::take(newer), now_ms + GENERATION_MS);
        }
        let name = crc_fast::crc32_iscsi(name.as_bytes());
        let stream = (batch.producer_id, batch.producer_epoch, name, index);
        if batch.base_sequence == 0 {
            newer.insert(stream, id);
            return false;
        }
        let then = newer.get(&stream).or(older.get(&stream));
        then.is_some_and(|then| then.is_none() || *then == id)
    }
}
