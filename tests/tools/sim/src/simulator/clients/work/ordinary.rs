//! The workload of an ordinary day. Its clients are as patient as Kafka's are by default.

use super::{Chore, Consumer, Group, Habits, Mode, Producer, Retention, Topic, Work};
use crate::rng::SplitMix64;
use crate::simulator::chance::Chance as _;
use crate::simulator::clients::Ending;

/// A topic that needs no upkeep: nothing in it rolls, expires or is compacted.
const PLAIN: Topic = Topic {
    partitions: 1,
    replicas: 3,
    min_isr: 2,
    segment_bytes: 1 << 30,
    segment_ms: None,
    flush_messages: None,
    retention: Retention::Forever,
    keys: None,
    tombstone_ms: None,
    is_passing: false,
};

impl Habits {
    pub const fn ordinary(pause_ms: u32) -> Self {
        Self { pause_ms, timeout_ms: 30_000, ..Self::PATIENT }
    }
}

impl Work {
    /// Generates the random workload of an ordinary day.
    ///
    /// The first topic needs no upkeep, so the time of its writes shows what the others cost it.
    pub fn of_day(rng: &mut SplitMix64) -> Self {
        let mut topics = vec![PLAIN];
        topics.extend((0..rng.between(1, 2)).map(|_| Topic::of_day(rng)));

        let has_fixed_keys = rng.ratio(3, 4);
        // Only the depth of the pipeline and the use of compression are left to `Producer::random`.
        let producer = |_| Producer {
            habits: Habits::ordinary(400),
            mode: Mode::Idempotent,
            records: 3,
            value_bits: 6,
            has_fixed_keys,
            ..Producer::random(rng, 0)
        };
        let producers = (0..2).map(producer).collect();
        let consumers = vec![Consumer { habits: Habits::ordinary(500), ..Consumer::random(rng) }];
        let group = Group { habits: Habits::ordinary(600), members: 1, churns: false };
        let groups = if rng.ratio(1, 3) { vec![group] } else { Vec::new() };

        // Half of the days have each of these chores. Every day has trims, which delete a few of
        // the oldest records.
        let mut chores = vec![
            (Chore::DeleteRecords, 10_000),
            (Chore::MoveLeader, 5000),
            (Chore::Recreate, 20_000),
        ];
        chores.retain(|_| rng.ratio(1, 2));
        chores.push((Chore::Trim, rng.one_of(&[1000, 3000])));

        Self {
            topics,
            producers,
            consumers,
            groups,
            chores,
            offsets_partitions: 1,
            upkeep_ms: rng.one_of(&[700, 2000]),
        }
    }

    /// Adds a topic whose records can end in this way, and returns its index.
    pub fn add_passing(&mut self, partitions: u8, replicas: u8, ending: Ending) -> usize {
        let keys = (ending == Ending::Compaction).then_some(1);
        self.topics.push(Topic { partitions, replicas, keys, is_passing: true, ..PLAIN });
        self.topics.len() - 1
    }

    pub fn is_passing(&self, topic: usize) -> bool {
        self.topics.get(topic).is_some_and(|topic| topic.is_passing)
    }

    /// Returns the topics that exist from the start.
    pub fn lasting(&self) -> impl Iterator<Item = usize> {
        (0..self.topics.len()).filter(|topic| !self.is_passing(*topic))
    }
}

impl Topic {
    fn of_day(rng: &mut SplitMix64) -> Self {
        let keys = rng.one_of(&[None, Some(2), Some(8)]);
        let retentions = [
            Retention::Forever,
            Retention::Bytes(1 << 12),
            Retention::Bytes(1 << 20),
            Retention::Ms(600_000),
            Retention::Ms(8000),
        ];
        Self {
            partitions: rng.one_of(&[1, 2, 3]),
            segment_bytes: 1 << 12,
            segment_ms: rng.one_of(&[None, Some(1000), Some(4000)]),
            retention: rng.one_of(&retentions),
            keys,
            tombstone_ms: keys.and(rng.one_of(&[None, Some(3000)])),
            ..PLAIN
        }
    }
}
