//! Which of klog's rules a cluster, a protocol or a trace has: its [`RuleSet`].

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::bounds::{Bounds, Elr};

/// The name of the protocol that `klog serve` runs.
pub const KLOG: &str = "klog";

/// The name of the same protocol if it keeps its safeguards under a fault or a custom rule.
pub const FULL_KLOG: &str = "full-klog";

/// The name of that protocol without its safeguards.
pub const PLAIN: &str = "plain-isr";

/// The rules of klog that a protocol is based on, before any fault or custom rule changes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleSet {
    /// How a partition recovers.
    pub metadata: MetadataVersion,
    /// When epoch starts and objections are in force.
    pub safeguards: Safeguards,
}

/// A metadata version of klog. This is not the format version of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "u8", try_from = "u8")]
pub enum MetadataVersion {
    /// A partition recovers as in Kafka.
    V1 = 1,
    /// Adds the recovery rules: a crash is no power loss, and the controller compares logs.
    V2,
    /// Adds rules D8, J11, J12, T11, Y9 and Z7, and to the safeguards rules W1 to W7.
    V3,
    /// Adds rules EP1 to EP3 to the safeguards.
    V4,
    /// Adds rules EP4 to EP6 to the safeguards.
    V5,
}

/// When klog's two *safeguards* are in force: epoch starts (rules EP1 to EP6) and objections (rules
/// W1 to W7). No other system has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguards {
    /// Never, as in `plain-isr`.
    Off,
    /// If the ELR is on, as in the broker.
    WithElr,
    /// Whatever the bounds say.
    Always,
}

impl RuleSet {
    /// The rules that `klog serve` runs.
    pub const KLOG: Self = Self { metadata: MetadataVersion::V5, safeguards: Safeguards::WithElr };

    /// The rules of `plain-isr`.
    pub const PLAIN: Self = Self::plain_at(MetadataVersion::V5);

    /// The rules of a metadata version, without the safeguards.
    pub const fn plain_at(metadata: MetadataVersion) -> Self {
        Self { metadata, safeguards: Safeguards::Off }
    }

    /// The safeguards defend against wrong disks, so any budget of those turns them on.
    #[must_use]
    pub fn facing(self, wrong_disks: Option<u8>) -> Self {
        match wrong_disks {
            Some(_) => Self { safeguards: Safeguards::Always, ..self },
            None => self,
        }
    }

    /// Returns the rules that are in force within these bounds.
    #[must_use]
    pub fn within(self, bounds: &Bounds) -> Self {
        let safeguards = match (self.safeguards, bounds.elr) {
            (Safeguards::WithElr, Elr::On) => Safeguards::Always,
            (Safeguards::WithElr, Elr::Off) => Safeguards::Off,
            (decided, _) => decided,
        };
        Self { safeguards, ..self }
    }

    /// Whether the safeguards can be in force. Ask [`Self::within`] first to learn if they are.
    #[inline]
    pub fn has_safeguards(self) -> bool {
        !matches!(self.safeguards, Safeguards::Off)
    }

    /// Whether those include epoch starts.
    pub fn has_epoch_starts(self) -> bool {
        self.has_safeguards() && self.metadata >= MetadataVersion::V4
    }
}

/// A [`RuleSet`] as the header of a trace states it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordedRules {
    /// The metadata version of klog whose rules apply.
    #[schemars(with = "u8", range(min = 1, max = 5))]
    pub metadata_version: MetadataVersion,
    /// Whether epoch starts and objections are in force. If so, the trace shows their state.
    pub safeguards: bool,
}

impl From<RuleSet> for RecordedRules {
    fn from(rule_set: RuleSet) -> Self {
        Self { metadata_version: rule_set.metadata, safeguards: rule_set.has_safeguards() }
    }
}

impl From<RecordedRules> for RuleSet {
    fn from(rules: RecordedRules) -> Self {
        let safeguards = if rules.safeguards { Safeguards::Always } else { Safeguards::Off };
        Self { metadata: rules.metadata_version, safeguards }
    }
}

impl From<MetadataVersion> for u8 {
    fn from(version: MetadataVersion) -> Self {
        version as Self
    }
}

impl TryFrom<u8> for MetadataVersion {
    type Error = String;

    fn try_from(number: u8) -> Result<Self, String> {
        let known = [Self::V1, Self::V2, Self::V3, Self::V4, Self::V5];
        let found = known.into_iter().find(|version| u8::from(*version) == number);
        found.ok_or_else(|| format!("metadata version {number}, this program knows 1 to 5"))
    }
}
