//! What the world does in a step.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::Node;

/// What the world does in a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Action {
    /// The broker gets the metadata that is `behind` versions older than the newest.
    Metadata { broker: Node, behind: u8 },
    /// The message at this place of a link arrives. The first place is 0.
    Deliver { from: Node, to: Node, place: u8 },
    /// The broker sees that its connection to the peer has broken.
    Notice { broker: Node, peer: Node },
    /// The producer writes the next record to the broker.
    Produce { broker: Node },
    /// A timer fires. It is given by its index in the greeting.
    Timer { broker: Node, timer: u8 },
    /// It fires until the broker sends or shows something, but at most so often.
    Ticks { broker: Node, timer: u8, most: u16 },
    /// Time passes until some timer must fire.
    Wait,
    /// The broker gets a new read if `again` is 0, the newest read again if it is 1, and so on.
    Read { broker: Node, again: u8 },
    /// The broker gets an operator's action, which is given by its index in the sorted names.
    Operate { broker: Node, action: u8, peer: Option<Node> },
    /// The broker does a piece of pending work, which is given by its index in the greeting.
    Work { broker: Node, work: u8 },
    /// The controller accepts a proposal. Bit 0 of `isr` stands for broker 1.
    ChangeIsr { isr: u8 },
    /// The leader finds the follower too slow.
    CheckLag { leader: Node, follower: Node },
    /// The message at this place of a link arrives, and stays on the link too.
    Duplicate { from: Node, to: Node, place: u8 },
    /// The connection between two brokers breaks.
    Cut { one: Node, other: Node },
    /// The controller elects a leader, and may drop the old one from the ISR.
    Elect { leader: Node, drops_old: bool },
    /// The broker dies and starts again. If it was the controller's leader, there is an election.
    Restart { broker: Node, elects: Option<Node> },
    /// Like a restart, but the broker loses what it has not flushed, and its place in the ISR.
    PowerLoss { broker: Node, elects: Option<Node> },
    /// The broker will die in its next step with more than `kept` writes, after so many of them.
    Doom { broker: Node, kept: u8 },
    /// The broker goes down, or is cut off, for good.
    Isolate { broker: Node },
}

impl Action {
    /// Whether the step counts as a failure.
    #[inline]
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            Self::CheckLag { .. }
                | Self::Duplicate { .. }
                | Self::Cut { .. }
                | Self::Elect { .. }
                | Self::Restart { .. }
                | Self::PowerLoss { .. }
                | Self::Doom { .. }
                | Self::Isolate { .. }
        )
    }

    /// Whether the step counts as a timer.
    #[inline]
    pub fn is_timer(self) -> bool {
        matches!(self, Self::Timer { .. } | Self::Ticks { .. } | Self::Wait)
    }

    /// The broker whose code runs in the step.
    #[inline]
    pub fn broker(self) -> Option<Node> {
        match self {
            Self::Metadata { broker, .. }
            | Self::Deliver { to: broker, .. }
            | Self::Notice { broker, .. }
            | Self::Produce { broker }
            | Self::Timer { broker, .. }
            | Self::Ticks { broker, .. }
            | Self::Read { broker, .. }
            | Self::Operate { broker, .. }
            | Self::Work { broker, .. }
            | Self::CheckLag { leader: broker, .. }
            | Self::Duplicate { to: broker, .. }
            | Self::Restart { broker, .. }
            | Self::PowerLoss { broker, .. } => Some(broker),
            Self::ChangeIsr { .. }
            | Self::Cut { .. }
            | Self::Elect { .. }
            | Self::Wait
            | Self::Doom { .. }
            | Self::Isolate { .. } => None,
        }
    }

    /// Every broker that the action names.
    pub(super) fn brokers(self) -> Vec<Node> {
        let others = match self {
            Self::Deliver { from: other, .. }
            | Self::Duplicate { from: other, .. }
            | Self::Notice { peer: other, .. }
            | Self::CheckLag { follower: other, .. }
            | Self::Doom { broker: other, .. }
            | Self::Isolate { broker: other }
            | Self::Operate { peer: Some(other), .. }
            | Self::Elect { leader: other, .. } => vec![other],
            Self::Cut { one, other } => vec![one, other],
            Self::Restart { elects, .. } | Self::PowerLoss { elects, .. } => Vec::from_iter(elects),
            _ => Vec::new(),
        };
        others.into_iter().chain(self.broker()).collect()
    }
}
