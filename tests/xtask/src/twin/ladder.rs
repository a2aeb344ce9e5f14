//! The ported TLA+ modules, and the actions and guards of each.
//!
//! A *presumed leader* is a replica that believes it leads. It is the *true leader* if the
//! controller's state has the same leader and epoch.

use std::fmt;

use super::{Id, Permutation, Property};

/// A ported TLA+ module.
#[derive(Debug)]
pub struct Module {
    /// The module's name on the command line.
    pub name: &'static str,
    /// The name of the published module.
    pub published: &'static str,
    /// The module's actions, in the order of its next-state relation.
    pub actions: &'static [ActionName],
    /// The guards that can be removed.
    pub guards: &'static [Guard],
    /// The invariants expected to hold for all constants.
    ///
    /// Only Kip320 is published with theorems (LeaderInIsr, WeakIsr, StrongIsr). Kip320FirstTry is
    /// published with the remark that StrongIsr fails. The other expectations come from exhaustive
    /// searches of TLC's configurations, and of up to four replicas, three records or four leader
    /// epochs. A property is listed if it holds in all those searches. For each property that is
    /// not listed, the tests have a shortest counterexample.
    pub holds: &'static [Property],
}

impl Module {
    /// The module with this name.
    pub fn by_name(name: &str) -> Option<&'static Self> {
        static LADDER: &[Module] = &MODULES;
        LADDER.iter().find(|module| module.name == name)
    }
}

/// The invariants that no module violates.
const EVERYWHERE: &[Property] = &[Property::LeaderInIsr, Property::HwWithinLog];

/// Every module, oldest first.
pub const MODULES: [Module; 5] = [
    Module {
        name: "hw",
        published: "KafkaTruncateToHighWatermark",
        actions: &[
            ActionName::ControllerElectLeader,
            ActionName::ControllerShrinkIsr,
            ActionName::BecomeLeader,
            ActionName::LeaderExpandIsr,
            ActionName::LeaderShrinkIsr,
            ActionName::LeaderWrite,
            ActionName::LeaderIncHighWatermark,
            ActionName::BecomeFollowerTruncateToHighWatermark,
            ActionName::FollowerReplicate,
        ],
        guards: &[Guard::FenceIsrWrite],
        holds: EVERYWHERE,
    },
    Module {
        name: "kip101",
        published: "Kip101",
        actions: &[
            ActionName::ControllerElectLeader,
            ActionName::ControllerShrinkIsr,
            ActionName::BecomeLeader,
            ActionName::LeaderExpandIsr,
            ActionName::LeaderShrinkIsr,
            ActionName::LeaderWrite,
            ActionName::LeaderIncHighWatermark,
            ActionName::BecomeFollowerTruncateKip101,
            ActionName::FollowerReplicate,
        ],
        guards: &[Guard::FenceIsrWrite],
        holds: EVERYWHERE,
    },
    Module {
        name: "kip279",
        published: "Kip279",
        actions: &[
            ActionName::ControllerElectLeader,
            ActionName::ControllerShrinkIsr,
            ActionName::BecomeLeader,
            ActionName::LeaderExpandIsr,
            ActionName::LeaderShrinkIsr,
            ActionName::LeaderWrite,
            ActionName::LeaderIncHighWatermark,
            ActionName::BecomeFollowerTruncateKip279,
            ActionName::FollowerReplicate,
        ],
        guards: &[Guard::FenceIsrWrite],
        holds: EVERYWHERE,
    },
    Module {
        name: "kip320-first-try",
        published: "Kip320FirstTry",
        actions: &[
            ActionName::ControllerElectLeader,
            ActionName::ControllerShrinkIsr,
            ActionName::BecomeLeader,
            ActionName::LeaderExpandIsrBetterFencing,
            ActionName::LeaderShrinkIsrBetterFencing,
            ActionName::LeaderWrite,
            ActionName::ImprovedLeaderIncHighWatermark,
            ActionName::BecomeFollower,
            ActionName::FollowerFetch,
            ActionName::FollowerTruncate,
        ],
        guards: &[Guard::EpochHw, Guard::FenceIsrWrite],
        holds: &[Property::LeaderInIsr, Property::LogMatching, Property::HwWithinLog],
    },
    Module {
        name: "kip320",
        published: "Kip320",
        actions: &[
            ActionName::ControllerElectLeader,
            ActionName::ControllerShrinkIsr,
            ActionName::BecomeLeader,
            ActionName::FencedLeaderExpandIsr,
            ActionName::FencedLeaderShrinkIsr,
            ActionName::LeaderWrite,
            ActionName::FencedLeaderIncHighWatermark,
            ActionName::FencedBecomeFollowerAndTruncate,
            ActionName::FencedFollowerFetch,
        ],
        guards: &[
            Guard::FenceTruncate,
            Guard::FenceFetch,
            Guard::FenceHw,
            Guard::FenceExpand,
            Guard::EpochHw,
            Guard::ExpandHw,
            Guard::FenceIsrWrite,
        ],
        holds: &Property::ALL,
    },
];

/// A guard that can be removed from a module, to see what it protects against.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Guard {
    /// A follower must be in the leader's epoch to request its truncation offset.
    FenceTruncate,
    /// A follower must be in the leader's epoch to fetch.
    FenceFetch,
    /// Members of the ISR are in the leader's epoch when the high watermark moves.
    FenceHw,
    /// A replica must be in the leader's epoch to join the ISR.
    FenceExpand,
    /// No replica joins the ISR until the high watermark reaches the start of the leader's epoch.
    EpochHw,
    /// A replica must have reached the high watermark to join the ISR.
    ExpandHw,
    /// A leader may change the ISR only if it is the true leader: it leads in the latest epoch.
    FenceIsrWrite,
}

impl Guard {
    /// The guard's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::FenceTruncate => "fence-truncate",
            Self::FenceFetch => "fence-fetch",
            Self::FenceHw => "fence-hw",
            Self::FenceExpand => "fence-expand",
            Self::EpochHw => "epoch-hw",
            Self::ExpandHw => "expand-hw",
            Self::FenceIsrWrite => "fence-isr-write",
        }
    }
}

/// The name of an action in the TLA+ modules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ActionName {
    /// KafkaReplication: the controller makes another member of the ISR the leader.
    ControllerElectLeader,
    /// KafkaReplication: the controller removes a failed broker from the ISR.
    ControllerShrinkIsr,
    /// KafkaReplication: a replica applies a request that makes it the leader.
    BecomeLeader,
    /// KafkaReplication: a presumed leader (a replica that believes it leads) appends a new record.
    LeaderWrite,
    /// KafkaReplication: the true leader adds a replica to the ISR.
    LeaderExpandIsr,
    /// KafkaReplication: the true leader removes a replica from the ISR.
    LeaderShrinkIsr,
    /// KafkaReplication: a presumed leader moves its high watermark by one.
    LeaderIncHighWatermark,
    /// KafkaReplication: a follower copies the next record of a presumed leader.
    FollowerReplicate,
    /// KafkaTruncateToHighWatermark: a new follower truncates to its high watermark.
    BecomeFollowerTruncateToHighWatermark,
    /// Kip101: a new follower truncates by the epoch of its last record.
    BecomeFollowerTruncateKip101,
    /// Kip279: a new follower truncates to where its log diverges from the leader's.
    BecomeFollowerTruncateKip279,
    /// Kip320FirstTry: like `LeaderExpandIsr`, but also compares the epochs of records, and has the
    /// guard `EpochHw`.
    LeaderExpandIsrBetterFencing,
    /// Kip320FirstTry: like `LeaderShrinkIsr`, but also compares the epochs of records.
    LeaderShrinkIsrBetterFencing,
    /// Kip320FirstTry: like `LeaderIncHighWatermark`, but also compares the epochs of records.
    ImprovedLeaderIncHighWatermark,
    /// Kip320FirstTry: a replica becomes a follower without truncating.
    BecomeFollower,
    /// Kip320FirstTry: like `FollowerReplicate`, but the record before the fetch offset must have
    /// the same epoch in both logs.
    FollowerFetch,
    /// Kip320FirstTry: a follower truncates to where its log diverges from the leader's.
    FollowerTruncate,
    /// Kip320: like `LeaderExpandIsr`, with the additional guards `FenceExpand` and `EpochHw`.
    FencedLeaderExpandIsr,
    /// Kip320: as `LeaderShrinkIsr`, and also removes a follower in another leader epoch.
    FencedLeaderShrinkIsr,
    /// Kip320: like `LeaderIncHighWatermark`, but every ISR member must be in the leader's epoch.
    FencedLeaderIncHighWatermark,
    /// Kip320: like `BecomeFollowerTruncateKip279`, but the leader must be in the request's epoch.
    FencedBecomeFollowerAndTruncate,
    /// Kip320: like `FollowerReplicate`, but the follower must be in the leader's epoch.
    FencedFollowerFetch,
}

impl ActionName {
    /// The index of the action's kind in [`Action::KINDS`]. No two actions of a module share a
    /// kind.
    pub fn kind_index(self) -> usize {
        match self {
            Self::ControllerElectLeader => 0,
            Self::ControllerShrinkIsr => 1,
            Self::BecomeLeader => 2,
            Self::LeaderWrite => 3,
            Self::LeaderExpandIsr
            | Self::LeaderExpandIsrBetterFencing
            | Self::FencedLeaderExpandIsr => 4,
            Self::LeaderShrinkIsr
            | Self::LeaderShrinkIsrBetterFencing
            | Self::FencedLeaderShrinkIsr => 5,
            Self::LeaderIncHighWatermark
            | Self::ImprovedLeaderIncHighWatermark
            | Self::FencedLeaderIncHighWatermark => 6,
            Self::BecomeFollowerTruncateToHighWatermark
            | Self::BecomeFollowerTruncateKip101
            | Self::BecomeFollowerTruncateKip279
            | Self::BecomeFollower
            | Self::FencedBecomeFollowerAndTruncate => 7,
            Self::FollowerReplicate | Self::FollowerFetch | Self::FencedFollowerFetch => 8,
            Self::FollowerTruncate => 9,
        }
    }
}

/// The arguments of an action: replicas and leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Arguments {
    /// One replica.
    One(Id),
    /// A replica, and the epoch of the request that it applies.
    InEpoch(Id, u8),
    /// A leader, and the replica that it adds to or removes from the ISR.
    Member(Id, Id),
    /// A follower and its leader.
    Follower(Id, Id),
    /// A follower, its new leader, and the epoch of the request that it applies.
    FollowerInEpoch(Id, Id, u8),
}

/// An action (`by`) with its arguments (`who`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Action {
    pub by: ActionName,
    pub who: Arguments,
}

impl Action {
    /// The kinds of action. Every module has one action of each kind, except that only
    /// kip320-first-try has the last.
    pub const KINDS: &[&str] = &[
        "controller-elects",
        "controller-shrinks",
        "becomes-leader",
        "leader-writes",
        "expands-isr",
        "shrinks-isr",
        "moves-hw",
        "becomes-follower",
        "fetches",
        "truncates",
    ];

    /// The index of the action's kind in [`Action::KINDS`].
    pub fn kind_index(self) -> usize {
        self.by.kind_index()
    }

    /// The action with its replica ids permuted.
    #[must_use]
    pub fn permute(self, permutation: &Permutation) -> Self {
        let to = |id| permutation.of(id);
        let who = match self.who {
            Arguments::One(id) => Arguments::One(to(id)),
            Arguments::InEpoch(id, epoch) => Arguments::InEpoch(to(id), epoch),
            Arguments::Member(leader, id) => Arguments::Member(to(leader), to(id)),
            Arguments::Follower(id, leader) => Arguments::Follower(to(id), to(leader)),
            Arguments::FollowerInEpoch(id, leader, epoch) => {
                Arguments::FollowerInEpoch(to(id), to(leader), epoch)
            }
        };
        Self { who, ..self }
    }
}

/// The published name, then the replicas: `FencedFollowerFetch(r2 from r1)`.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({})", self.by, self.who)
    }
}

impl fmt::Display for Arguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::One(id) => write!(f, "r{}", id + 1),
            Self::InEpoch(id, epoch) => write!(f, "r{}, epoch {epoch}", id + 1),
            Self::Member(leader, id) => write!(f, "r{}, member r{}", leader + 1, id + 1),
            Self::Follower(id, leader) => write!(f, "r{} from r{}", id + 1, leader + 1),
            Self::FollowerInEpoch(id, leader, epoch) => {
                write!(f, "r{} of r{}, epoch {epoch}", id + 1, leader + 1)
            }
        }
    }
}
