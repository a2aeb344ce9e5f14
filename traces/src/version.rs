//! Which of klog's rules a cluster, a protocol or a trace has: its [`RuleSet`].
//!
//! A header has no field for that. Its format implies the metadata version, and a budget of wrong
//! disks, even of 0, stands for the safeguards. Only this file reads a header in that way.
//!
//! Two numberings meet here. Each [`MetadataVersion`] of klog has added rules. A trace's *format
//! version* says which of them it was recorded with: formats 2 and 3 have those of `V2`, and
//! formats 4, 5 and 6 those of `V3`, `V4` and `V5`. A trace is written in the oldest format whose
//! rules explain its steps, so an old format means an old version only if the later rules could
//! have made a difference.

use crate::bounds::{Bounds, Elr};
use crate::trace::{
    Header, LATEST_VERSION, RECOVERY_VERSION, SAFEGUARDS_VERSION, STARTS_VERSION, Trace, VERSION,
};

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MetadataVersion {
    /// A partition recovers as in Kafka.
    V1,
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

    /// The rules under which to replay a trace.
    pub fn of(trace: &Trace) -> Self {
        Self::plain_at(MetadataVersion::of(trace)).facing(trace.header.wrong_disks)
    }

    /// Translates the released spelling of the safeguards, which defend against wrong disks: any
    /// budget of those turns them on.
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

impl MetadataVersion {
    /// The version at which to replay a trace. That is the newest, unless the trace depends on
    /// rules that it was recorded without.
    pub fn of(trace: &Trace) -> Self {
        // `VERSION` is format 1, which lacks the recovery rules. They would have made a difference
        // if the ISR and the ELR are ever both empty, or if a member of the ELR restarts after a
        // crash.
        if trace.header.version == VERSION && trace.needed_version() == RECOVERY_VERSION {
            return Self::V1;
        }
        // The format is older than 4, whose rules would have made a difference, for example to a
        // reassignment or an unclean election.
        if trace.lacks_latest_rules() {
            return Self::V2;
        }
        // Before format 5, the safeguards had no epoch starts.
        if trace.header.version < STARTS_VERSION && trace.header.has_safeguards() {
            return Self::V3;
        }
        // `V5` changes which epoch starts the controller may forget. That makes a difference only
        // if it forgets one or has more than it must keep, or after an unclean election.
        let is_older = trace.header.version < LATEST_VERSION;
        if is_older && trace.meets_the_horizon() { Self::V4 } else { Self::V5 }
    }

    /// The format version to ask for when recording; see [`Trace::needed_version`].
    pub fn trace_format(self) -> u32 {
        match self {
            Self::V1 | Self::V2 => VERSION,
            Self::V3 => SAFEGUARDS_VERSION,
            Self::V4 => STARTS_VERSION,
            Self::V5 => LATEST_VERSION,
        }
    }
}

impl Header {
    /// Whether the trace was recorded with epoch starts or objections.
    pub fn has_safeguards(&self) -> bool {
        RuleSet::PLAIN.facing(self.wrong_disks).has_safeguards()
    }

    /// The name that `check list protocols` has for the trace's protocol.
    pub fn protocol_name(&self) -> &str {
        if self.protocol == KLOG && !self.has_safeguards() { PLAIN } else { &self.protocol }
    }
}
