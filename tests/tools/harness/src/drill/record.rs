//! What happened in an attempt, and its result.
//!
//! An *attempt* is one run of a drill's steps on a new cluster. The records in the cluster's log
//! appear here as their values, such as `r3`.

use std::collections::BTreeSet;

use klog_drill::line::Line;
use serde::Serialize;

/// The result of an attempt. Of several attempts, the first in this order decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Lost,
    DidNotRecover,
    Kept,
    KeptOffCourse,
    /// The driver declined a step, or the new cluster took no write.
    #[default]
    NotSetUp,
}

impl Outcome {
    pub fn words(self) -> &'static str {
        match self {
            Self::Lost => "LOST",
            Self::DidNotRecover => "did not recover",
            Self::Kept => "kept",
            Self::KeptOffCourse => "kept, but off course",
            Self::NotSetUp => "could not be set up",
        }
    }

    /// Whether this is evidence for or against a loss by the drill's steps.
    pub fn is_conclusive(self) -> bool {
        matches!(self, Self::Lost | Self::Kept)
    }

    /// The value of the JSON field `result`, which has only three.
    pub fn coarse(self) -> Self {
        if self.is_conclusive() { self } else { Self::NotSetUp }
    }
}

/// Something that was done or seen.
#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// The time since the cluster was up.
    pub seconds: f64,
    /// What was done.
    pub step: String,
    /// What was seen afterwards.
    pub then: String,
}

/// The account of one attempt.
#[derive(Clone, Debug, Default, Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about an attempt")]
pub struct Record {
    pub outcome: Outcome,
    pub pace_ms: u64,
    pub session_ms: u64,
    /// The steps that were taken, as one would type them.
    pub steps: Line,
    pub events: Vec<Event>,
    pub acknowledged: BTreeSet<String>,
    /// The values that a consumer read during the drill.
    pub read: BTreeSet<String>,
    /// The values that a consumer read at the end, if the cluster recovered.
    pub log: Option<Vec<String>>,
    /// The values that were acknowledged or read, and that two reads at the end have missed.
    pub lost: Vec<String>,
    /// The kinds of failure that the driver has caused.
    pub failures_tried: BTreeSet<&'static str>,
    /// Why the drill did not reach its end, or else where it left its course.
    pub missed: Option<String>,
    #[serde(skip)]
    pub is_declined: bool,
    /// Whether the driver has failed to create the cluster.
    #[serde(skip)]
    pub lacks_cluster: bool,
    /// Whether a step without an effect is what has taken the drill off its course.
    #[serde(skip)]
    pub has_idle_step: bool,
    /// Whether the driver has failed to take a step, which may work on a new cluster.
    #[serde(skip)]
    pub has_error: bool,
    /// Whether the first election has chosen the other follower than in the model.
    #[serde(skip)]
    pub elected_another: bool,
    /// A record that was acknowledged sooner than in the model, as in a system that commits by
    /// majority.
    #[serde(skip)]
    pub early: Option<u8>,
}

/// The value of a record, or of a later try to write it: `r3`, and then `r3-2`.
pub fn value(record: u8, tries: u32) -> String {
    if tries == 1 { format!("r{record}") } else { format!("r{record}-{tries}") }
}

/// The record that a [`value`] belongs to.
pub fn number(value: &str) -> Option<u8> {
    value.strip_prefix('r')?.split('-').next()?.parse().ok()
}
