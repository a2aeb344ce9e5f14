//! The kinds of incident to which a path can lead: divergence, loss and stall.

use std::fmt;

use klog_trace::action::Node;
use klog_trace::{ClusterView, World as _};

/// A bad outcome that the Explorer and `check compare` explain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incident {
    /// Two logs have different records at an offset that both brokers considered committed.
    Diverged { one: Node, other: Node, offset: u8 },
    /// The current leader lacks a record.
    Lost { value: u8, is_committed: bool },
    /// A record could be committed but is not. No single state shows that, so it is reported only
    /// at the end of a path, and only if a gap in Kafka is the cause.
    Stalled { value: u8 },
}

impl Incident {
    /// Whether this incident is a divergence and the two logs differ in `view`, regardless of their
    /// high watermarks.
    pub fn logs_differ(self, view: &ClusterView) -> bool {
        let Self::Diverged { one, other, offset } = self else { return false };
        let record_of =
            |node| view.broker(node).records().find(|(at, _)| *at == usize::from(offset));
        match (record_of(one), record_of(other)) {
            (Some(ours), Some(theirs)) => ours != theirs,
            _ => false,
        }
    }
}

impl fmt::Display for Incident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Diverged { one, other, offset } => {
                write!(f, "the logs of b{one} and b{other} diverge at offset {offset}")
            }
            Self::Lost { value, is_committed: true } => {
                write!(f, "the committed v{value} is lost")
            }
            Self::Lost { value, is_committed: false } => write!(f, "v{value} is lost"),
            Self::Stalled { value } => write!(f, "v{value} is still not committed"),
        }
    }
}
