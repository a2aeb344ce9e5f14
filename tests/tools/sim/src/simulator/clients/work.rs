//! The workload of a run. A seed switches each feature on or off, and chooses its rate.
//!
//! A *scripted* run drives real brokers through a fixed schedule of faults.

mod ordinary;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::rng::SplitMix64;
use crate::simulator::chance::Chance as _;

/// The topics and the clients of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Work {
    pub(super) topics: Vec<Topic>,
    pub(super) producers: Vec<Producer>,
    pub(super) consumers: Vec<Consumer>,
    pub(super) groups: Vec<Group>,
    /// The operator's recurring admin operations, each with its mean pause in milliseconds.
    pub(super) chores: Vec<(Chore, u32)>,
    pub(super) offsets_partitions: u8,
    /// How often retention and the cleaner look at a log.
    upkeep_ms: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Topic {
    pub partitions: u8,
    pub replicas: u8,
    pub min_isr: u8,
    pub segment_bytes: u32,
    pub segment_ms: Option<u32>,
    pub flush_messages: Option<u32>,
    pub retention: Retention,
    /// The number of record keys that producers keep overwriting. If set, the topic is compacted.
    pub keys: Option<u8>,
    /// `delete.retention.ms`. If it is `None`, no tombstone expires during the run.
    pub tombstone_ms: Option<u32>,
    /// Whether only the jobs of an ordinary day create and use the topic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_passing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Retention {
    Forever,
    Bytes(u32),
    Ms(u32),
}

/// A client's timing and retry behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Habits {
    /// The mean pause between two rounds of requests.
    pub pause_ms: u32,
    pub timeout_ms: u32,
    /// The mean number of failed requests before the client refreshes its metadata.
    pub stubbornness: u8,
    /// Whether the client alternates between bursts and idle periods.
    pub is_bursty: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Producer {
    pub habits: Habits,
    pub mode: Mode,
    /// The maximum number of requests in flight.
    pub pipeline: u8,
    /// The maximum number of records in a batch.
    pub records: u8,
    /// Values are smaller than `2^value_bits` bytes.
    pub value_bits: u8,
    pub compresses: bool,
    /// Whether it overwrites all its keys again and again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_fixed_keys: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Mode {
    /// Batches are sent with acks=all, and retried.
    Idempotent,
    /// Each batch is sent once, with acks=all.
    AcksAll,
    /// Each batch is sent once, with acks=all, 1 or 0.
    AnyAcks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Consumer {
    pub habits: Habits,
    /// Whether the consumer uses tiny fetch size limits, of about one batch, half of the time.
    pub is_tight: bool,
    /// Whether the consumer sometimes seeks, and so reads records again.
    pub seeks: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Group {
    pub habits: Habits,
    pub members: u8,
    /// Whether members leave or fall silent now and then.
    pub churns: bool,
}

/// An admin operation that the operator repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Chore {
    DeleteRecords,
    /// Deletes only a few of the oldest records.
    Trim,
    Reassign,
    /// Starts a reassignment, and cancels it soon after.
    Cancel,
    MoveLeader,
    ChangeMinIsr,
    /// Deletes a topic other than the first, and creates it again.
    Recreate,
}

impl Work {
    /// Generates a random workload for a cluster of at least two brokers.
    pub fn of_seed(rng: &mut SplitMix64, brokers: u8) -> Self {
        // In a quarter of the runs, every topic flushes each record. A value that `one_of` lists
        // twice is twice as likely.
        let flushes = rng.ratio(1, 4);
        let topic_count = rng.one_of(&[1, 1, 2, 2, 3]);
        let topics: Vec<_> =
            (0..topic_count).map(|_| Topic::random(rng, brokers, flushes)).collect();

        let producer_count = rng.between(2, 4) as u32;
        // All producers together send about this many requests each second.
        let rate = rng.between(20, 45) as u32;
        let request_ms = 1000 * producer_count / rate;
        let producers = (0..producer_count).map(|_| Producer::random(rng, request_ms)).collect();
        let consumers = (0..rng.between(1, 3)).map(|_| Consumer::random(rng)).collect();
        let groups = (0..rng.one_of(&[0, 0, 1, 1, 2])).map(|_| Group::random(rng)).collect();

        // Each chore has its probability in eighths, and the mean pauses to choose from.
        let mut chores = Vec::new();
        for (chore, eighths, pauses_ms) in [
            (Chore::DeleteRecords, 4, [150, 500, 2000]),
            (Chore::Reassign, 2, [700, 2000, 6000]),
            (Chore::Cancel, 1, [700, 2000, 6000]),
            (Chore::MoveLeader, 3, [400, 1500, 5000]),
            (Chore::ChangeMinIsr, 2, [700, 2000, 6000]),
            (Chore::Recreate, if topics.len() > 1 { 3 } else { 0 }, [2000, 5000, 12_000]),
        ] {
            if rng.ratio(eighths, 8) {
                chores.push((chore, rng.one_of(&pauses_ms)));
            }
        }

        Self {
            topics,
            producers,
            consumers,
            groups,
            chores,
            offsets_partitions: rng.one_of(&[1, 1, 2]),
            upkeep_ms: rng.one_of(&[200, 700, 2000]),
        }
    }

    /// Whether every topic has this many replicas throughout a run.
    #[cfg(test)]
    pub fn keeps_replicas(&self, count: u8) -> bool {
        let moves = self.does(Chore::Reassign) || self.does(Chore::Cancel);
        !moves && self.topics.iter().all(|topic| topic.replicas == count)
    }

    /// Returns a limit that the workload violates on a cluster of this size. A workload read from a
    /// file may be invalid.
    pub fn broken_bound(&self, brokers: u8) -> Option<&'static str> {
        let topics = |holds: &dyn Fn(&Topic) -> bool| self.topics.iter().all(holds);
        let producers = |holds: &dyn Fn(&Producer) -> bool| self.producers.iter().all(holds);

        // Each entry is a condition, and what to write if it does not hold.
        let bounds = [
            ((1..=100).contains(&self.topics.len()), "1 to 100 topics"),
            (!self.is_passing(0), "a first topic that is not passing"),
            (topics(&|topic| topic.partitions > 0), "partitions of at least 1"),
            (topics(&|topic| (2..=brokers).contains(&topic.replicas)), "2 to `brokers` replicas"),
            (topics(&|topic| (2..=3).contains(&topic.min_isr)), "a min_isr of 2 or 3"),
            (topics(&|topic| topic.segment_bytes >= 1024), "segment_bytes of at least 1024"),
            (topics(&|topic| topic.segment_ms != Some(0)), "segment_ms of at least 1, or null"),
            (
                topics(&|topic| topic.flush_messages != Some(0)),
                "flush_messages of at least 1, or null",
            ),
            (topics(&|topic| topic.keys != Some(0)), "keys of at least 1, or null"),
            (producers(&|producer| (1..=5).contains(&producer.pipeline)), "a pipeline of 1 to 5"),
            (producers(&|producer| producer.records > 0), "records of at least 1"),
            (producers(&|producer| producer.value_bits <= 16), "value_bits of at most 16"),
            (self.groups.len() <= 6, "at most 6 groups"),
            ((1..=3).contains(&self.offsets_partitions), "offsets_partitions of 1 to 3"),
            (self.upkeep_ms > 0, "upkeep_ms of at least 1"),
        ];
        bounds.into_iter().find(|(holds, _)| !holds).map(|(_, bound)| bound)
    }

    /// Returns simpler workloads to try when shrinking a failed run. Each omits one feature, and
    /// the largest simplifications come first.
    pub fn simpler(&self) -> Vec<Self> {
        let mut candidates = Vec::new();
        let mut add_variant = |change: &dyn Fn(&mut Self)| {
            let mut work = self.clone();
            change(&mut work);
            if work != *self && !work.topics.is_empty() && !candidates.contains(&work) {
                candidates.push(work);
            }
        };

        add_variant(&|work| work.groups.clear());
        add_variant(&|work| work.chores.clear());
        add_variant(&|work| work.consumers.clear());

        for index in (0..self.topics.len()).rev() {
            add_variant(&|work| _ = work.topics.remove(index));
        }
        for index in 0..self.chores.len() {
            add_variant(&|work| _ = work.chores.remove(index));
        }
        for index in (0..self.groups.len()).rev() {
            add_variant(&|work| _ = work.groups.remove(index));
        }
        for index in (0..self.consumers.len()).rev() {
            add_variant(&|work| _ = work.consumers.remove(index));
        }
        for index in (0..self.producers.len()).rev() {
            add_variant(&|work| _ = work.producers.remove(index));
        }

        for (index, &topic) in self.topics.iter().enumerate() {
            for simpler_topic in [
                Topic { partitions: 1, ..topic },
                Topic { keys: None, tombstone_ms: None, ..topic },
                Topic { retention: Retention::Forever, ..topic },
                Topic { segment_bytes: 1 << 20, segment_ms: None, ..topic },
            ] {
                add_variant(&|work| work.topics[index] = simpler_topic);
            }
        }

        add_variant(&|work| {
            work.producers.iter_mut().for_each(|producer| producer.compresses = false);
        });
        add_variant(&|work| work.producers.iter_mut().for_each(|producer| producer.records = 1));
        candidates
    }

    pub(super) fn does(&self, chore: Chore) -> bool {
        self.chores.iter().any(|(planned, _)| *planned == chore)
    }

    /// Returns the min ISR of `__consumer_offsets`, which is the lowest that any topic has.
    pub(super) fn offsets_min_isr(&self) -> u8 {
        self.topics.iter().map(|topic| topic.min_isr.min(topic.replicas)).min().unwrap_or(2)
    }

    /// Whether every record and offset is flushed before it is acknowledged.
    fn flushes(&self) -> bool {
        self.topics.iter().all(|topic| topic.flush_messages == Some(1))
    }

    /// Returns the broker settings that this workload needs.
    pub fn broker_settings(&self) -> Vec<(&'static str, String)> {
        let flush_messages = if self.flushes() { 1 } else { i64::MAX };
        vec![
            ("auto.create.topics.enable", false.to_string()),
            ("group.initial.rebalance.delay.ms", 100.to_string()),
            ("group.min.session.timeout.ms", 100.to_string()),
            ("log.cleaner.backoff.ms", self.upkeep_ms.to_string()),
            ("log.flush.interval.messages", flush_messages.to_string()),
            ("log.retention.check.interval.ms", self.upkeep_ms.to_string()),
            ("min.insync.replicas", self.offsets_min_isr().to_string()),
            ("offsets.topic.num.partitions", self.offsets_partitions.to_string()),
            ("offsets.topic.replication.factor", 3.to_string()),
            ("offsets.topic.segment.bytes", 4096.to_string()),
        ]
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = |count: usize, noun: &str| {
            let plural = if count == 1 { "" } else { "s" };
            format!("{count} {noun}{plural}")
        };
        let partitions = self.topics.iter().map(|topic| usize::from(topic.partitions)).sum();
        let mut parts = vec![counted(partitions, "partition")];
        for (count, noun) in [
            (self.producers.len(), "producer"),
            (self.consumers.len(), "consumer"),
            (self.groups.len(), "group"),
        ] {
            if count > 0 {
                parts.push(counted(count, noun));
            }
        }

        let any_topic = |holds: fn(&Topic) -> bool| self.topics.iter().any(holds);
        let features = [
            (any_topic(|topic| topic.keys.is_some()), "compaction"),
            (any_topic(|topic| topic.retention != Retention::Forever), "retention"),
            (self.does(Chore::DeleteRecords) || self.does(Chore::Trim), "DeleteRecords"),
            (self.does(Chore::Reassign) || self.does(Chore::Cancel), "reassignments"),
            (self.does(Chore::MoveLeader), "leader moves"),
            (self.does(Chore::ChangeMinIsr), "min ISR changes"),
            (self.does(Chore::Recreate), "topic deletions"),
        ];
        for (is_used, feature) in features {
            if is_used {
                parts.push(feature.to_owned());
            }
        }
        f.write_str(&parts.join(", "))
    }
}

impl Topic {
    /// If `flushes` is set, the topic flushes every record.
    fn random(rng: &mut SplitMix64, brokers: u8, flushes: bool) -> Self {
        let replicas = rng.one_of(&[2, 3, 3, 3, 3, 3, 4, 5]).min(brokers);
        let segment_bytes = rng.one_of(&[1 << 10, 1 << 12, 1 << 12, 1 << 14, 1 << 16, 1 << 20]);
        let keys = rng.ratio(1, 4).then(|| rng.one_of(&[2, 8, 40]));
        let retention = match rng.below(6) {
            0 => Retention::Bytes(rng.one_of(&[1 << 10, 1 << 12, 1 << 15])),
            1 => Retention::Ms(rng.one_of(&[500, 2000, 8000])),
            _ => Retention::Forever,
        };

        // Large segments may need to roll by time, because only closed segments are compacted or
        // deleted.
        let must_roll = segment_bytes > 1 << 14 && (keys.is_some() || rng.ratio(1, 2));
        let flush_messages = rng.one_of(&[None, None, None, Some(1), Some(7)]);

        Self {
            partitions: rng.one_of(&[1, 1, 2, 2, 3, 4]),
            replicas,
            min_isr: if replicas > 2 && rng.ratio(1, 6) { 3 } else { 2 },
            segment_bytes,
            segment_ms: must_roll.then(|| rng.one_of(&[1000, 4000])),
            flush_messages: if flushes { Some(1) } else { flush_messages },
            retention,
            keys,
            tombstone_ms: keys.and(rng.one_of(&[None, Some(3000), Some(8000)])),
            is_passing: false,
        }
    }

    /// Returns the topic's configuration, under Kafka's names.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        let (bytes, ms) = match self.retention {
            Retention::Forever => (-1, -1),
            Retention::Bytes(bytes) => (bytes.into(), -1),
            Retention::Ms(ms) => (-1, ms.into()),
        };
        let policy = match (self.keys, self.retention) {
            (None, _) => "delete",
            (Some(_), Retention::Forever) => "compact",
            (Some(_), _) => "compact,delete",
        };

        let or_never = |limit: Option<u32>| limit.map_or(i64::MAX, i64::from);
        let numbers = [
            ("delete.retention.ms", self.tombstone_ms.map_or(1 << 40, i64::from)),
            ("flush.messages", or_never(self.flush_messages)),
            ("min.insync.replicas", self.min_isr.into()),
            ("retention.bytes", bytes),
            ("retention.ms", ms),
            ("segment.bytes", self.segment_bytes.into()),
            ("segment.ms", or_never(self.segment_ms)),
        ];
        let texts = [("cleanup.policy", policy), ("min.cleanable.dirty.ratio", "0.2")];

        let numbers = numbers.map(|(name, value)| (name, value.to_string()));
        numbers.into_iter().chain(texts.map(|(name, value)| (name, value.to_owned()))).collect()
    }
}

impl Habits {
    /// The timing and retry behaviour of the operator and of the liveness probes.
    pub const PATIENT: Self =
        Self { pause_ms: 100, timeout_ms: 3000, stubbornness: 1, is_bursty: false };

    fn random(rng: &mut SplitMix64, pause_ms: u32) -> Self {
        Self {
            pause_ms,
            timeout_ms: rng.one_of(&[150, 400, 1000, 3000]),
            stubbornness: rng.one_of(&[1, 1, 3, 10]),
            is_bursty: rng.ratio(1, 3),
        }
    }
}

impl Producer {
    /// `request_ms` is the mean time from one request to the next.
    fn random(rng: &mut SplitMix64, request_ms: u32) -> Self {
        use Mode::{AcksAll, AnyAcks, Idempotent};
        let pipeline = rng.one_of(&[1, 2, 5, 5]);
        Self {
            habits: Habits::random(rng, request_ms * (u32::from(pipeline) + 1) / 2),
            mode: rng.one_of(&[Idempotent, Idempotent, Idempotent, AcksAll, AnyAcks]),
            pipeline,
            records: rng.one_of(&[1, 3, 8, 8, 30]),
            value_bits: rng.one_of(&[3, 6, 6, 9, 15]),
            compresses: rng.ratio(1, 5),
            has_fixed_keys: false,
        }
    }
}

impl Consumer {
    fn random(rng: &mut SplitMix64) -> Self {
        let pause_ms = rng.one_of(&[60, 150, 500]);
        let habits = Habits::random(rng, pause_ms);
        Self { habits, is_tight: rng.ratio(1, 2), seeks: rng.ratio(1, 2) }
    }
}

impl Group {
    fn random(rng: &mut SplitMix64) -> Self {
        let pause_ms = rng.one_of(&[250, 600]);
        let habits = Habits { is_bursty: false, ..Habits::random(rng, pause_ms) };
        Self { habits, members: rng.one_of(&[1, 2, 3]), churns: rng.ratio(1, 2) }
    }
}
