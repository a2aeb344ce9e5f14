//! What can be wrong at the end of a trace.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::Node;
use crate::is_default;

/// What is wrong at the end of a trace.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Finding {
    /// The leader of the newest epoch lacks a record that was acknowledged at this offset.
    Loss { leader: Node, record: u8, offset: u64 },
    /// Some broker has held the entry at this offset to be committed. This one lacks it, although
    /// it leads the newest epoch, or holds that offset to be committed too.
    LostCommit { broker: Node, offset: u64 },
    /// Two logs differ at an offset below both their high watermarks.
    Divergence { one: Node, other: Node, offset: u64 },
    /// Two brokers have led one epoch.
    TwoLeaders { one: Node, other: Node, epoch: u64 },
    /// A broker holds or acknowledges a record that nobody has written.
    Invention { broker: Node, record: u8 },
    /// One write is committed or acknowledged at two offsets.
    Repetition { record: u8, first: u64, second: u64 },
    /// A leader's high watermark has fallen within its reign.
    FallingHw { leader: Node, from: u64, to: u64 },
    /// A read misses the entry at this offset, which was acknowledged or read before.
    StaleRead { broker: Node, read: u8, offset: u64 },
    /// A snapshot covers this offset, which no broker has held to be committed.
    EarlySnapshot { broker: Node, offset: u64 },
    /// After this many entries, the broker's state machine differs from an earlier one.
    WrongState { broker: Node, end: u64 },
    /// The program has died in a step of this broker.
    Death { broker: Node, how: String },
    /// One of the user's invariants is violated.
    Invariant { name: String, expression: String },
    /// The goal is not reached after this many steps, whatever timers fire. The further steps are
    /// one attempt.
    Stall {
        after: usize,
        #[serde(default, skip_serializing_if = "is_default")]
        goal: Goal,
    },
    /// No attempt has reached the goal after this many steps, but a longer one might.
    Undecided {
        after: usize,
        #[serde(default, skip_serializing_if = "is_default")]
        goal: Goal,
    },
}

/// What a cluster must be able to do once the failures have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Goal {
    /// It acknowledges a new write.
    #[default]
    Acknowledgement,
    /// It does so while these brokers stay down. Bit 0 stands for broker 1.
    Without(u8),
    /// Every member gets all that is committed, without a further write.
    CatchUp,
    /// It serves a new read.
    Read,
}

impl Goal {
    /// The properties that a user can do without.
    pub const PROPERTIES: [&str; 4] =
        ["acknowledges-again", "outlives-a-minority", "catches-up", "serves-again"];

    /// The name of its property.
    pub fn property(self) -> &'static str {
        match self {
            Self::Acknowledgement => "acknowledges-again",
            Self::Without(_) => "outlives-a-minority",
            Self::CatchUp => "catches-up",
            Self::Read => "serves-again",
        }
    }
}

impl Finding {
    /// The properties of single states and steps. Those of stalls are [`Goal::PROPERTIES`].
    pub const PROPERTIES: [&str; 11] = [
        "acknowledged-survives",
        "committed-survives",
        "logs-agree",
        "one-leader-an-epoch",
        "only-written-records",
        "one-offset-a-write",
        "hw-never-falls",
        "reads-are-fresh",
        "snapshots-are-committed",
        "states-agree",
        "keeps-running",
    ];

    /// For a stall, decided or not: the number of steps to it, and the goal that is missed.
    pub fn stall(&self) -> Option<(usize, Goal)> {
        match *self {
            Self::Stall { after, goal } | Self::Undecided { after, goal } => Some((after, goal)),
            _ => None,
        }
    }

    /// The name of the property that fails.
    pub fn property(&self) -> &str {
        match self {
            Self::Loss { .. } => "acknowledged-survives",
            Self::LostCommit { .. } => "committed-survives",
            Self::Divergence { .. } => "logs-agree",
            Self::TwoLeaders { .. } => "one-leader-an-epoch",
            Self::Invention { .. } => "only-written-records",
            Self::Repetition { .. } => "one-offset-a-write",
            Self::FallingHw { .. } => "hw-never-falls",
            Self::StaleRead { .. } => "reads-are-fresh",
            Self::EarlySnapshot { .. } => "snapshots-are-committed",
            Self::WrongState { .. } => "states-agree",
            Self::Death { .. } => "keeps-running",
            Self::Invariant { name, .. } => name,
            Self::Stall { goal, .. } | Self::Undecided { goal, .. } => goal.property(),
        }
    }
}
