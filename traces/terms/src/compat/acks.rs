//! The properties that the release kept apart from the invariants, and the tracking of losses.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. `Opened` presents a closed cluster state (a `World`) as an open one.
//!
//! An [`AcksGoal`] is something that a search can look for, such as the loss of a record, and that
//! depends on the producers' `acks` settings. `closed!` defines it with `to_open`, which returns
//! the open `Property` of the same name.

use super::property::Kind;
use super::view::Opened;
use super::{Acks, ClusterView, Released as _, Step, Trace, World, all_open};
use crate::acks as today;
pub use crate::acks::{Loss, weak_acks};
use crate::bounds::{Bounds, Elr};
use crate::property::{Checked, Property};
use crate::trace::verdict;

crate::closed! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum AcksGoal for Property {
        DataLoss,
        ReadDataLoss,
        LeaderKeeps,
        AtMostOnce,
        OneCopySuffices,
    }
}

impl AcksGoal {
    pub const ALL: &[Self] = &[
        Self::DataLoss,
        Self::ReadDataLoss,
        Self::LeaderKeeps,
        Self::AtMostOnce,
        Self::OneCopySuffices,
    ];

    pub fn id(self) -> &'static str {
        self.to_open().id()
    }

    pub fn by_id(id: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|goal| goal.id() == id)
    }

    pub fn kind(self) -> Kind {
        self.to_open().kind()
    }

    pub fn sentence(self) -> &'static str {
        self.to_open().sentence()
    }

    /// Whether a search checks this goal if its producers use these `acks` settings.
    pub fn applies_to(self, acks: &[Acks]) -> bool {
        // The open property decides by a search's bounds. The ELR is on in these, so that only the
        // `acks` settings matter.
        let bounds = Bounds { acks: acks.to_vec(), elr: Elr::On, ..Bounds::NOTHING };
        matches!(self.to_open().checked(), Checked::If(applies) if applies(&bounds))
    }

    /// Whether this state shows what the goal looks for. Leaders have appended `appended` records
    /// so far, for producers with these `acks` settings.
    pub fn is_hit<W: World>(self, world: &W, appended: u8, acks: &[Acks]) -> bool {
        let mut world = Opened::new(world);
        world.acks = acks;
        world.appended = appended;
        self.to_open().check(&world).is_some()
    }

    pub fn verdict(self, trace: &Trace) -> &'static str {
        verdict(&trace.to_open(), self.to_open())
    }
}

/// The offset and value of a committed record that the protocol has lost, although no failure
/// destroyed its last copy.
pub fn given_up<W: World>(world: &W) -> Option<(u8, u8)> {
    today::given_up(&Opened::new(world))
}

/// Tracks the records that are appended along a trace, and which of them a leader lacks.
#[derive(Clone, Debug, Default)]
pub struct Appended(today::Appended);

impl Appended {
    pub fn advance(&mut self, before: &ClusterView, step: &Step, after: &ClusterView) {
        self.0.advance(&before.to_open(), &step.to_open(), &after.to_open());
    }

    pub fn records(&self) -> &[Loss] {
        self.0.records()
    }

    pub fn losses(&self) -> impl Iterator<Item = Loss> {
        self.0.losses()
    }
}

pub fn losses(start: &ClusterView, steps: &[Step]) -> Vec<Loss> {
    today::losses(&start.to_open(), &all_open(steps))
}

pub fn losses_in(trace: &Trace) -> Vec<Loss> {
    today::losses_in(&trace.to_open())
}
