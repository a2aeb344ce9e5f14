//! A topic's settings.
//!
//! Settings are stored as validated text, by name. `resolve` turns layers of them, such as a
//! topic's overrides and the defaults, into the structs that the broker uses.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::WEEK_MS;
use super::table::{COMPRESSIONS, TopicSetting};
use super::values::{NEVER, complaint, nearest, unknown};
use crate::controller::UncleanElection;
use crate::partition::records::MAX_BATCH_BYTES;

/// The settings that are in effect for a topic.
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
    /// `retention.ms`: a segment is deleted once its latest record is this old.
    pub retention_ms: Option<u64>,
    /// `retention.bytes`: a segment is deleted once the later segments have this many bytes.
    pub retention_bytes: Option<u64>,
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment is rolled once its first batch is this old.
    pub segment_ms: u64,
    /// `max.message.bytes`: the largest batch that a producer may send.
    pub max_batch_bytes: u32,
    /// `cleanup.policy`.
    pub cleanup: Cleanup,
    /// `delete.retention.ms`: how long a tombstone stays after the cleaner has first seen it.
    pub tombstone_ms: u64,
    /// `min.compaction.lag.ms`: the minimum age at which a record is compacted.
    pub min_compaction_lag_ms: u64,
    /// `max.compaction.lag.ms`: an uncompacted record of this age forces a roll and a compaction.
    pub max_compaction_lag_ms: u64,
    /// `min.cleanable.dirty.ratio`, multiplied by [`PER_MILLION`].
    pub dirty_ratio: u32,
}

/// `cleanup.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Cleanup {
    /// Segments are deleted by age and size.
    Delete,
    /// A record is deleted when a later record has the same key.
    Compact,
    /// Both policies apply.
    CompactAndDelete,
}

/// The denominator of the ratios in [`TopicConfig`].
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
    /// Returns the topic settings of metadata version 1 with their values, sorted by name.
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
            ("compression.type", "producer".to_owned()),
            ("message.timestamp.type", "CreateTime".to_owned()),
        ];
        entries.sort();
        entries
    }

    /// Changes one setting, or returns a one-line error.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let value = checked(name, value)?;
        let mut intake = Intake::default();
        assign(self, &mut intake, name, &value);

        // A `TopicConfig` can express neither the settings of `Intake` nor an empty policy.
        let is_empty_policy = name == "cleanup.policy" && value.is_empty();
        if intake != Intake::default() || is_empty_policy {
            let why = "it needs metadata version 2; upgrade all brokers";
            return Err(complaint(name, &value, why));
        }
        Ok(())
    }

    pub(crate) fn values(&self) -> Values {
        self.entries().into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

/// The validated values of a topic's settings, by name.
pub type Values = BTreeMap<String, String>;

/// The settings for validating and converting produced batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Intake {
    /// The codec of `compression.type`, or `None` for `producer`.
    pub codec: Option<u8>,
    pub gzip_level: i32,
    pub zstd_level: i32,
    /// `message.timestamp.type=LogAppendTime`.
    pub has_append_time: bool,
    /// How far a timestamp may be from the leader's clock.
    pub max_before_ms: i64,
    pub max_after_ms: i64,
    /// `max.decompressed.message.bytes`, which applies to each record.
    pub max_record_bytes: usize,
}

impl Default for Intake {
    fn default() -> Self {
        Self {
            codec: None,
            gzip_level: -1,
            zstd_level: 3,
            has_append_time: false,
            max_before_ms: i64::MAX,
            max_after_ms: 3_600_000,
            max_record_bytes: 2_147_483_639,
        }
    }
}

/// Validates a topic setting. Returns the normalised value, or a one-line error.
pub fn checked(name: &str, value: &str) -> Result<String, String> {
    let Some(setting) = TopicSetting::named(name) else {
        // The name may be that of the broker setting, or be misspelled.
        let known = TopicSetting::all().map(|(setting, _)| setting.name);
        let suggestion = TopicSetting::name_for(name).or_else(|| nearest(name, known));
        return Err(unknown(name, suggestion));
    };
    setting.kind.check(value).map_err(|why| complaint(name, value, &why))
}

/// Returns the effective settings. The first layer that has a setting wins.
pub fn resolve(layers: &[&Values]) -> (TopicConfig, Intake) {
    let mut values = BTreeMap::new();
    for (name, value) in layers.iter().copied().flatten() {
        values.entry(name.as_str()).or_insert(value.as_str());
    }

    let mut config = TopicConfig::default();
    let mut intake = Intake::default();
    for (name, value) in &values {
        assign(&mut config, &mut intake, name, value);
    }

    // As in Kafka, a topic with an empty `cleanup.policy` keeps all its records.
    if values.get("cleanup.policy") == Some(&"") {
        config.retention_ms = None;
        config.retention_bytes = None;
    }
    (config, intake)
}

/// Stores a value that has already been validated.
fn assign(config: &mut TopicConfig, intake: &mut Intake, name: &str, value: &str) {
    // Only the numeric settings use this.
    let number = value.parse().unwrap_or(i64::MAX);
    match name {
        "cleanup.policy" => {
            config.cleanup = match (value.contains("compact"), value.contains("delete")) {
                (true, true) => Cleanup::CompactAndDelete,
                (true, false) => Cleanup::Compact,
                (false, _) => Cleanup::Delete,
            }
        }
        "compression.gzip.level" => intake.gzip_level = number as i32,
        "compression.type" => {
            // The sixth value, `producer`, is not a codec.
            intake.codec = (0..5).find(|codec| COMPRESSIONS[usize::from(*codec)] == value);
        }
        "compression.zstd.level" => intake.zstd_level = number as i32,
        "delete.retention.ms" => config.tombstone_ms = number as u64,
        "flush.messages" => config.flush_messages = number as u64,
        "flush.ms" => config.flush_ms = number as u64,
        "max.compaction.lag.ms" => config.max_compaction_lag_ms = number as u64,
        "max.decompressed.message.bytes" => intake.max_record_bytes = number as usize,
        "max.message.bytes" => config.max_batch_bytes = number as u32,
        "message.timestamp.after.max.ms" => intake.max_after_ms = number,
        "message.timestamp.before.max.ms" => intake.max_before_ms = number,
        "message.timestamp.type" => intake.has_append_time = value == "LogAppendTime",
        "min.cleanable.dirty.ratio" => {
            let ratio: f64 = value.parse().unwrap_or_default();
            config.dirty_ratio = (ratio * f64::from(PER_MILLION)).round() as u32;
        }
        "min.compaction.lag.ms" => config.min_compaction_lag_ms = number as u64,
        "min.insync.replicas" => config.min_isr = number as u32,
        // A negative retention does not convert, and so becomes `None`, which means no limit.
        "retention.bytes" => config.retention_bytes = number.try_into().ok(),
        "retention.ms" => config.retention_ms = number.try_into().ok(),
        "segment.bytes" => config.segment_bytes = number as u32,
        "segment.ms" => config.segment_ms = number as u64,
        "unclean.leader.election.enable" if value == "true" => {
            config.unclean = UncleanElection::Allowed;
        }
        "unclean.leader.election.enable" => config.unclean = UncleanElection::Forbidden,
        // klog only stores and describes the other settings.
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::super::Kind;
    use super::*;

    #[test]
    fn the_table_tells_the_truth_about_each_default_and_effect() {
        for (setting, _) in TopicSetting::all() {
            let name = setting.name;
            let resolved_with = |value| {
                let values = Values::from([(name.to_owned(), checked(name, value).unwrap())]);
                resolve(&[&values])
            };
            let other = match setting.kind {
                Kind::Boolean => "true",
                Kind::Ratio => "1",
                Kind::Choice(all) => all[1],
                Kind::List(_) => "compact",
                Kind::Int(1024, _) => "2000",
                _ => "7",
            };

            assert_eq!(resolved_with(setting.default), resolve(&[]), "{name}");
            assert_eq!(resolved_with(other) != resolve(&[]), setting.has_effect, "{name}");
        }
    }

    #[test]
    fn a_setting_that_a_stored_snapshot_lacks_has_its_default() {
        let stored: Intake = serde_json::from_str(r#"{"gzip_level": 9}"#).unwrap();
        assert_eq!(stored, Intake { gzip_level: 9, ..Intake::default() });
    }
}
