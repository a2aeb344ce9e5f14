//! The closed progress properties. Each says that some goal state, such as a full ISR with equal
//! logs, can be reached or will be reached.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. `closed_table!` defines such an enum, and a table of its variants with
//! their ids and descriptions. `Opened` presents a closed cluster state (a `World`) as an open one.

use std::sync::LazyLock;

use super::convert::closed_table;
use super::view::Opened;
use super::{Action, Released as _, World};
use crate::progress as today;
pub use crate::progress::{Requirement, Requirement as Asks};

closed_table! {
    Progress for today::Progress, PROGRESS;
    CanSettle, Served, NoFairLivelock,
}

impl Progress {
    pub fn requirement(self) -> Requirement {
        self.to_open().requirement()
    }

    /// The kinds of action that may be used to reach a goal state. These are the open property's
    /// kinds, without those that the release did not have.
    pub fn action_kinds(self) -> &'static [&'static str] {
        // The released signature returns a static slice, so each property's list is kept here.
        static KINDS: LazyLock<[Vec<&str>; PROGRESS.len()]> = LazyLock::new(|| {
            PROGRESS.map(|(progress, ..)| {
                let mut kinds = progress.to_open().action_kinds().to_vec();
                kinds.retain(|kind| Action::KINDS.contains(kind));
                kinds
            })
        });
        &KINDS[self as usize]
    }

    pub fn is_done<W: World>(self, world: &W) -> bool {
        self.to_open().is_done(&Opened::new(world))
    }

    #[deprecated(note = "renamed to `requirement`")]
    pub fn asks(self) -> Requirement {
        self.requirement()
    }

    #[deprecated(note = "renamed to `action_kinds`")]
    pub fn by(self) -> &'static [&'static str] {
        self.action_kinds()
    }
}

pub fn is_recovered<W: World>(world: &W) -> bool {
    today::is_recovered(&Opened::new(world))
}

#[deprecated(note = "renamed to `is_recovered`")]
pub fn is_mended<W: World>(world: &W) -> bool {
    is_recovered(world)
}
