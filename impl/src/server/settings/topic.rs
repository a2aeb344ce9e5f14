//! A topic's settings.

use serde::{Deserialize, Serialize};

use super::{INT, NEVER, WEEK_MS, boolean, complaint, limit, list, number, only_value};
use crate::controller::UncleanElection;
use crate::partition::records::MAX_BATCH_BYTES;

/// The settings of a topic. Those that it is not given are the creating broker's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicConfig {
    /// `min.insync.replicas`.
    pub min_isr: u32,
    /// `unclean.leader.election.enable`.
    pub unclean: UncleanElection,
    /// `flush.messages`: with this many records unflushed, a replica flushes before it responds.
    pub flush_messages: u64,
    /// `flush.ms`: how long a record may stay unflushed.
    pub flush_ms: u64,
    /// `retention.ms`: a segment goes once its latest record is this old.
    pub retention_ms: Option<u64>,
    /// `retention.bytes`: a segment goes once the later ones have this many bytes.
    pub retention_bytes: Option<u64>,
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment ends once its first batch is this old.
    pub segment_ms: u64,
    /// `max.message.bytes`: the largest batch of a producer.
    pub max_batch_bytes: u32,
    /// `cleanup.policy`.
    pub cleanup: Cleanup,
    /// `delete.retention.ms`: how long a tombstone stays after the cleaner has first seen it.
    pub tombstone_ms: u64,
    /// `min.compaction.lag.ms`: no younger record is compacted.
    pub min_compaction_lag_ms: u64,
    /// `max.compaction.lag.ms`: a record of this age is reason enough to roll and to clean.
    pub max_compaction_lag_ms: u64,
    /// `min.cleanable.dirty.ratio`, in [`PER_MILLION`].
    pub dirty_ratio: u32,
}

/// `cleanup.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Cleanup {
    /// Segments go by age and size.
    Delete,
    /// A record goes when its key has a later one.
    Compact,
    /// Both.
    CompactAndDelete,
}

/// The ratios of [`TopicConfig`] count in these.
pub const PER_MILLION: u32 = 1_000_000;

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            min_isr: 1,
            unclean: UncleanElection::Forbidden,
            flush_messages: NEVER,
            flush_ms: NEVER,
            retention_ms: Some(WEEK_MS),
            retention_bytes: None,
            segment_bytes: 1 << 30,
            segment_ms: WEEK_MS,
            max_batch_bytes: MAX_BATCH_BYTES,
            cleanup: Cleanup::Delete,
            tombstone_ms: WEEK_MS / 7,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: NEVER,
            dirty_ratio: PER_MILLION / 2,
        }
    }
}

impl TopicConfig {
    /// Settings of Kafka's that have only one value here.
    const FIXED: [(&str, &str); 2] =
        [("compression.type", "producer"), ("message.timestamp.type", "CreateTime")];

    /// Each setting under the name by which a broker gives it to the topics that it creates.
    pub(crate) const INHERITED: [(&str, &str); 14] = [
        ("log.cleaner.delete.retention.ms", "delete.retention.ms"),
        ("log.cleaner.max.compaction.lag.ms", "max.compaction.lag.ms"),
        ("log.cleaner.min.cleanable.ratio", "min.cleanable.dirty.ratio"),
        ("log.cleaner.min.compaction.lag.ms", "min.compaction.lag.ms"),
        ("log.cleanup.policy", "cleanup.policy"),
        ("log.flush.interval.messages", "flush.messages"),
        ("log.flush.interval.ms", "flush.ms"),
        ("log.retention.bytes", "retention.bytes"),
        ("log.retention.ms", "retention.ms"),
        ("log.roll.ms", "segment.ms"),
        ("log.segment.bytes", "segment.bytes"),
        ("message.max.bytes", "max.message.bytes"),
        ("min.insync.replicas", "min.insync.replicas"),
        ("unclean.leader.election.enable", "unclean.leader.election.enable"),
    ];

    /// The topic's name for this setting of a broker.
    pub(crate) fn inherited(name: &str) -> Option<&'static str> {
        Self::INHERITED.iter().find(|it| it.0 == name).map(|it| it.1)
    }

    /// Every setting with its value, by name.
    pub fn entries(&self) -> Vec<(&'static str, String)> {
        let is_unclean = self.unclean == UncleanElection::Allowed;
        let show = |limit: Option<u64>| limit.map_or(-1, u64::cast_signed).to_string();
        let cleanup = match self.cleanup {
            Cleanup::Delete => "delete",
            Cleanup::Compact => "compact",
            Cleanup::CompactAndDelete => "compact,delete",
        };
        let dirty_ratio = f64::from(self.dirty_ratio) / f64::from(PER_MILLION);
        let mut entries = vec![
            ("cleanup.policy", cleanup.to_owned()),
            ("delete.retention.ms", self.tombstone_ms.to_string()),
            ("max.compaction.lag.ms", self.max_compaction_lag_ms.to_string()),
            ("max.message.bytes", self.max_batch_bytes.to_string()),
            ("min.cleanable.dirty.ratio", dirty_ratio.to_string()),
            ("min.compaction.lag.ms", self.min_compaction_lag_ms.to_string()),
            ("flush.messages", self.flush_messages.to_string()),
            ("flush.ms", self.flush_ms.to_string()),
            ("min.insync.replicas", self.min_isr.to_string()),
            ("retention.bytes", show(self.retention_bytes)),
            ("retention.ms", show(self.retention_ms)),
            ("segment.bytes", self.segment_bytes.to_string()),
            ("segment.ms", self.segment_ms.to_string()),
            ("unclean.leader.election.enable", is_unclean.to_string()),
        ];
        entries.extend(Self::FIXED.map(|(name, value)| (name, value.to_owned())));
        entries.sort();
        entries
    }

    /// Changes one setting, or says in one line why not.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        self.set_value(name, value.trim()).map_err(|why| complaint(name, value, &why))
    }

    pub(super) fn set_value(&mut self, name: &str, value: &str) -> Result<(), String> {
        match name {
            "cleanup.policy" => {
                self.cleanup = match list(value).collect::<Vec<_>>()[..] {
                    ["delete"] => Cleanup::Delete,
                    ["compact"] => Cleanup::Compact,
                    ["compact", "delete"] | ["delete", "compact"] => Cleanup::CompactAndDelete,
                    _ => return Err("write delete, compact, or compact,delete".to_owned()),
                }
            }
            "delete.retention.ms" => self.tombstone_ms = number(value, 0..=NEVER)?,
            "max.compaction.lag.ms" => self.max_compaction_lag_ms = number(value, 1..=NEVER)?,
            "max.message.bytes" => self.max_batch_bytes = number(value, 0..=32 << 20)? as u32,
            "min.cleanable.dirty.ratio" => {
                let ratio = value.parse::<f64>().ok().filter(|it| (0.0..=1.0).contains(it));
                let ratio = ratio.ok_or("write a number from 0 to 1")?;
                self.dirty_ratio = (ratio * f64::from(PER_MILLION)).round() as u32;
            }
            "min.compaction.lag.ms" => self.min_compaction_lag_ms = number(value, 0..=NEVER)?,
            "flush.messages" => self.flush_messages = number(value, 1..=NEVER)?,
            "flush.ms" => self.flush_ms = number(value, 0..=NEVER)?,
            "min.insync.replicas" => self.min_isr = number(value, 1..=100)? as u32,
            "retention.bytes" => self.retention_bytes = limit(value)?,
            "retention.ms" => self.retention_ms = limit(value)?,
            "segment.bytes" => self.segment_bytes = number(value, 1024..=INT)? as u32,
            "segment.ms" => self.segment_ms = number(value, 1..=NEVER)?,
            "unclean.leader.election.enable" if boolean(value)? => {
                self.unclean = UncleanElection::Allowed;
            }
            "unclean.leader.election.enable" => self.unclean = UncleanElection::Forbidden,
            _ => match Self::FIXED.iter().find(|fixed| fixed.0 == name) {
                Some((_, only)) => only_value(value, only)?,
                None => return Err("klog has no such setting; leave it out".to_owned()),
            },
        }
        Ok(())
    }
}
