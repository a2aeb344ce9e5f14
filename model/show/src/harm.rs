//! What a path has done wrong, as far as records are concerned.

use std::fmt;

use klog_trace::action::Node;
use klog_trace::{ClusterView, World as _};

/// Something that a page or a comparison has to account for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// Two logs have different records at an offset that both took for committed.
    Diverged { one: Node, other: Node, offset: u8 },
    /// The current leader lacks a record.
    Lost { value: u8, is_committed: bool },
    /// A record is not committed although it could be. No single state shows that, so only a story
    /// can tell it.
    Stalled { value: u8 },
}

impl Harm {
    /// Whether it is a divergence whose logs differ in this state, whatever the high watermarks.
    pub fn logs_differ(self, view: &ClusterView) -> bool {
        let Self::Diverged { one, other, offset } = self else { return false };
        let at = |node| view.broker(node).records().find(|it| it.0 == usize::from(offset));
        at(one).zip(at(other)).is_some_and(|(one, other)| one != other)
    }
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Diverged { one, other, offset } => {
                write!(f, "the logs of b{one} and b{other} diverge at offset {offset}")
            }
            Self::Lost { value, is_committed: true } => {
                write!(f, "committed value {value} is lost")
            }
            Self::Lost { value, is_committed: false } => write!(f, "value {value} is lost"),
            Self::Stalled { value } => write!(f, "value {value} is still not committed"),
        }
    }
}
