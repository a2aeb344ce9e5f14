//! Which of klog's rules a cluster, a protocol or a trace has.

use crate::trace::{LATEST_VERSION, RECOVERY_VERSION, SAFEGUARDS_VERSION, Trace, VERSION};

/// The name of the protocol that `klog serve` runs.
pub const KLOG: &str = "klog";

/// The name of that protocol without epoch starts and objections.
pub const PLAIN: &str = "plain-isr";

/// A metadata version of klog. This is not the format version of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum MetadataVersion {
    /// A partition recovers as in Kafka.
    V1,
    /// Adds the recovery rules: a crash is no power loss, and the controller compares logs.
    V2,
    /// Adds rules D8, J11, J12, T11, W1 to W7, Y9 and Z7.
    V3,
    /// Adds rules EP1 to EP3. Like W1 to W7, they are left out of `plain-isr`.
    V4,
}

impl MetadataVersion {
    /// The version at which to replay a trace. That is the newest, unless the trace depends on
    /// rules that it was recorded without.
    pub fn of(trace: &Trace) -> Self {
        if trace.header.version == VERSION && trace.needed_version() == RECOVERY_VERSION {
            return Self::V1;
        }
        if trace.lacks_latest_rules() {
            return Self::V2;
        }
        let is_older = trace.header.version < LATEST_VERSION;
        if is_older && trace.header.wrong_disks.is_some() { Self::V3 } else { Self::V4 }
    }

    /// The format version to ask for when recording; see [`Trace::needed_version`].
    pub fn trace_format(self) -> u32 {
        match self {
            Self::V1 | Self::V2 => VERSION,
            Self::V3 => SAFEGUARDS_VERSION,
            Self::V4 => LATEST_VERSION,
        }
    }
}
