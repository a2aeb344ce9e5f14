//! The closed invariants. The other properties of the release are in [`super::acks`].
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. `closed_table!` defines such an enum, and a table of its variants with
//! their ids and descriptions. `Opened` presents a closed cluster state (a `World`) as an open one.
//! A run is outside the *claim* once it has had more failures than min ISR tolerates.

use std::fmt;

use super::action::Node;
use super::convert::closed_table;
use super::view::Opened;
pub use super::witness::{Seen, Transition, WITNESSES, Witness};
use super::{Released as _, World, released};
use crate::property as today;
pub use crate::property::Kind;

closed_table! {
    Property for today::Property, PROPERTIES;
    CommittedSurvives, LogsMatch, ConsistentRead, LeaderHwMonotone, HwInLog, EpochsOrdered,
    CandidatesComplete, AcknowledgedHonestly, OneLeaderPerEpoch, IsrSound, RefusedWritesNothing,
    EndOffsetKept, OffsetCommitsKept, NoDuplicates, NoGaps,
}

crate::closed! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Reason for today::Reason {
        Missing { leader: Node, offset: u8, value: u8 },
        Differ { one: Node, other: Node, offset: u8 },
        ReadDiffers,
        HwFell,
        HwBeyondLog { broker: Node, hw: u8, leo: u8 },
        HwBelowStart { broker: Node, hw: u8, start: u8 },
        EpochsDisorder { broker: Node },
        Incomplete { member: Node, offset: u8, value: u8 },
        Dishonest,
        TwoLeaders,
        LeaderOutside { leader: Node },
        InactiveMember { member: Node },
        EmptyIsr,
        ElrBesideIsr,
        NotMaximal { leader: Node, member: Node },
        NotReplica { member: Node },
        RefusedWritten,
        WrongEnd { leader: Node, told: u8, committed: u8, readable: u8 },
        WrongLoad { leader: Node, loaded: u8, committed: u8 },
        Duplicate,
        Gap,
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_open().fmt(f)
    }
}

impl Property {
    pub fn within_claim_only(self) -> bool {
        self.to_open().within_claim_only()
    }

    pub fn check<W: World>(self, world: &W) -> Option<Reason> {
        self.check_opened(&Opened::new(world))
    }

    /// Returns why the property is violated, or `None` if it holds.
    ///
    /// Some properties are promised only within the claim. The release stopped checking those once
    /// a run was outside it, whereas an open property leaves out only the affected records.
    fn check_opened(self, world: &impl crate::World) -> Option<Reason> {
        if self.within_claim_only() && world.ghost().outside_claim() {
            return None;
        }
        released(&self.to_open().check(world))
    }

    #[deprecated(note = "renamed to `check`")]
    pub fn judge<W: World>(self, world: &W) -> Option<Reason> {
        self.check(world)
    }
}

pub fn violations<W: World>(world: &W) -> impl Iterator<Item = (&'static str, Reason)> {
    let world = Opened::new(world);
    PROPERTIES
        .iter()
        .filter_map(move |(property, id, _)| Some((*id, property.check_opened(&world)?)))
}

#[deprecated(note = "renamed to `violations`")]
pub fn broken<W: World>(world: &W) -> impl Iterator<Item = (&'static str, Reason)> {
    violations(world)
}
