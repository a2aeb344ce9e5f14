//! The replica assignment of the partition, and its reassignment by an operator (KIP-455).
//!
//! A [`BrokerSet`] is a bit mask, in which broker `n` has bit `n - 1`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::Node;

/// The replicas of the partition, and the reassignment in progress, if any.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Assignment {
    /// Every replica, in the order in which elections prefer them.
    pub replicas: Vec<Node>,
    /// The replicas being added, in ascending order. Cancelling the reassignment drops them.
    pub adding: Vec<Node>,
    /// The replicas being removed, in ascending order. Completing the reassignment drops them.
    pub removing: Vec<Node>,
}

impl Assignment {
    /// Creates an assignment of these replicas, with no reassignment in progress.
    #[inline]
    pub fn of(replicas: Vec<Node>) -> Self {
        Self { replicas, adding: Vec::new(), removing: Vec::new() }
    }

    /// Whether a reassignment is in progress.
    #[inline]
    pub fn is_changing(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas that are not being removed.
    #[inline]
    pub fn target(&self) -> Vec<Node> {
        self.replicas.iter().copied().filter(|replica| !self.removing.contains(replica)).collect()
    }

    /// Returns the form that a metadata image stores: `None` if the replicas are brokers 1 to
    /// `brokers` in that order, and no reassignment is in progress.
    #[inline]
    pub fn unless_all(self, brokers: Node) -> Option<Self> {
        (self.is_changing() || !self.replicas.iter().copied().eq(1..=brokers)).then_some(self)
    }
}

/// Formats the assignment like `b2 b3 b1, adding b3, removing b1`.
impl fmt::Display for Assignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&names(&self.replicas))?;
        for (what, nodes) in [("adding", &self.adding), ("removing", &self.removing)] {
            if !nodes.is_empty() {
                write!(f, ", {what} {}", names(nodes))?;
            }
        }
        Ok(())
    }
}

/// A subset of the brokers 1 to 8, serialized as an ascending list.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "Vec<Node>", into = "Vec<Node>")]
pub struct BrokerSet(u8);

/// Panics if a broker id is not between 1 and 8.
impl FromIterator<Node> for BrokerSet {
    fn from_iter<T: IntoIterator<Item = Node>>(nodes: T) -> Self {
        let bit = |n: Node| 1_u8.checked_shl(u32::from(n).wrapping_sub(1)).expect("1 to 8");
        Self(nodes.into_iter().fold(0, |bits, n| bits | bit(n)))
    }
}

impl BrokerSet {
    /// The empty set.
    pub const EMPTY: Self = Self(0);

    /// Every non-empty set of the brokers 1 to `brokers`.
    #[inline]
    pub fn subsets(brokers: Node) -> impl Iterator<Item = Self> {
        (1..1_u16 << brokers.min(8)).map(|bits| Self(bits as u8))
    }

    /// The members, ascending.
    #[inline]
    pub fn nodes(self) -> impl Iterator<Item = Node> {
        (1..=8).filter(move |n| self.0 >> (n - 1) & 1 == 1)
    }
}

impl TryFrom<Vec<Node>> for BrokerSet {
    type Error = &'static str;

    fn try_from(nodes: Vec<Node>) -> Result<Self, Self::Error> {
        if !nodes.is_sorted_by(|a, b| a < b) || nodes.iter().any(|n| !(1..=8).contains(n)) {
            return Err("expected brokers from 1 to 8, ascending and each once");
        }
        Ok(Self(nodes.iter().map(|n| 1 << (n - 1)).sum()))
    }
}

impl From<BrokerSet> for Vec<Node> {
    fn from(set: BrokerSet) -> Self {
        set.nodes().collect()
    }
}

/// Formats the set like `b1 b3`.
impl fmt::Display for BrokerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&names(&Vec::from(*self)))
    }
}

fn names(nodes: &[Node]) -> String {
    nodes.iter().map(|n| format!("b{n}")).collect::<Vec<_>>().join(" ")
}
