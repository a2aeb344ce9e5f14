//! The state by which replicas check each other (rules W1 to W7). The protocol `plain-isr` and
//! Kafka's releases do not keep it.
//!
//! A leader's disk may be wrong without the leader knowing it. A replica that sees signs of this
//! objects, and the controller then deposes the leader, which opens a [`Dispute`]. The [`History`]
//! in the metadata says which missing records are legitimate.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::Node;
use crate::view::{BrokerView, EpochStart, Record};

/// What the metadata says of the partition's past.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct History {
    /// The latest leader epoch that began with an unclean election, or 0.
    pub unclean_epoch: u8,
    /// Whether some replica has been outside the ISR ever since that election, or may have been.
    pub has_forked: bool,
    /// The offset below which records may be deleted; none if it is unknown.
    pub deletable: Option<u8>,
    /// Whether a leader has reported committed records since the last unclean election.
    pub had_records: bool,
    /// Whether the elected broker has yet to say where its log ends (rule EP1).
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub awaits_start: bool,
    /// The offsets below this one were deleted, and then written again after a loss (rule EP3).
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub reused: u8,
    /// How far back the epoch starts reach.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub horizon: Horizon<u8>,
    /// Whether an unclean or forced election has chosen a leader whose epoch has no start yet
    /// (rule EP6).
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub is_choice_pending: bool,
}

/// How far back the controller's epoch starts reach, in epochs of type `E` (rules EP4, EP5).
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Horizon")]
pub struct Horizon<E> {
    /// A log whose last record has an earlier epoch than this is *outdated*.
    pub oldest: E,
    /// The exception: the last epoch of the log with which an unclean election reset the starts.
    pub chosen: Option<E>,
    /// The starts up to this epoch's are forgotten once every replica is in the ISR.
    pub forgettable: Option<E>,
}

/// What a broker has learned of the [`History`].
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Checks {
    /// The broker keeps its committed records if the last of them has at least this leader epoch;
    /// none if it must obey its leader.
    pub defends_from: Option<u8>,
    /// The offset below which records may be deleted; none if it is unknown.
    pub deletable: Option<u8>,
    /// Whether the partition has had committed records.
    pub had_records: bool,
    /// Whether the broker is elected, and waits for the start of its epoch (rule EP1).
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub awaits_start: bool,
    /// The recorded start of the epoch that the broker leads (rule EP2).
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub epoch_start: Option<u8>,
}

/// Why a replica refuses to follow, or to lead.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Grounds {
    /// The leader lacks the replica's last committed record. The fields are that record's epoch and
    /// the replica's high watermark (rule W1).
    Committed(EpochStart),
    /// The leader's log starts at this offset, which no deletion explains (rule W2).
    LogStart(u8),
    /// The replica is elected with an empty log, although the partition has had records (rule W3).
    EmptyLog,
}

/// What a broker tells the controller. It counts only in the leader epoch that it names.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename = "BrokerReport", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each variant's doc covers its fields")]
pub enum Report {
    /// The replica refuses to follow, or to lead (rule W5).
    Objection { epoch: u8, grounds: Grounds },
    /// The elected broker's log ends like this (rule EP1).
    LogEnd { epoch: u8, last_epoch: Option<u8>, leo: u8, hw: u8 },
    /// The leader has committed records (rule W3).
    Records { epoch: u8 },
    /// The replica knows of no leader. `log` has the epoch of each record, or none below the log
    /// start (rule Y4).
    Log { epoch: u8, log: Vec<Option<u8>>, hw: u8 },
}

/// An objection that the controller has accepted, and that no election has settled yet (rule W5).
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Dispute {
    /// The leader that has lost its claim.
    pub accused: Node,
    /// The leader epoch in which it led.
    pub epoch: u8,
    /// Whether it has registered again, so that its high watermark may have fallen.
    pub has_restarted: bool,
    /// The epoch and the end offset of the committed record that it is said to lack, if any.
    pub lacks: Option<EpochStart>,
}

impl Dispute {
    /// A dispute that has just begun.
    #[inline]
    pub fn new(accused: Node, epoch: u8, lacks: Option<EpochStart>) -> Self {
        Self { accused, epoch, has_restarted: false, lacks }
    }
}

/// An earlier state of a broker's disk. The fields are those of the broker.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Snapshot {
    /// The log, indexed by offset.
    pub log: Vec<Record>,
    /// The log start offset.
    pub log_start: u8,
    /// The checkpointed high watermark.
    pub hw_checkpoint: u8,
}

impl Snapshot {
    /// The present state of this broker's disk.
    pub fn of(broker: &BrokerView) -> Self {
        let BrokerView { ref log, log_start, hw_checkpoint, .. } = *broker;
        Self { log: log.clone(), log_start, hw_checkpoint }
    }
}
