//! The closed witnesses.
//!
//! A *witness* is a situation that a scenario must reach, so that it does not pass vacuously. A
//! *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. `closed_table!` defines such an enum, and a table of its variants with
//! their ids and descriptions. `Opened` presents a closed cluster state (a `World`) as an open one.

use super::convert::closed_table;
use super::view::Opened;
use super::{Action, ClientResponse, Envelope, Released as _, World};
use crate::witness as today;

/// One step, with the states before and after it, and what it sent to nodes and to producers.
pub struct Transition<'a, W> {
    pub before: &'a W,
    pub action: &'a Action,
    pub after: &'a W,
    pub sent: &'a [&'a Envelope],
    pub answers: &'a [ClientResponse],
}

#[deprecated(note = "renamed to `Transition`")]
pub type Seen<'a, W> = Transition<'a, W>;

closed_table! {
    Witness for today::Witness, WITNESSES;
    LagOfOneRound, Truncation, Error19, IsrShrunk, Diverging, Fenced, IsrExpanded, Error20,
    TimedOut, UnknownEpoch, BelowEpochStart, FrozenUnderMinIsr, TwoRounds, SameReElected, Coalesced,
    ElrElection, UncleanLeavesElr, RecordsLost, LastMemberStands, Acknowledged, ReadToTheEnd,
    AnsweredByAppend, RoundBehind, WaitedFor, BegunAnew, NotController, FlushCutShort, Reassigned,
    Error108, TargetAwaited,
}

impl Witness {
    pub fn occurs_in<W: World>(self, step: &Transition<'_, W>) -> bool {
        let states = [step.before, step.after].map(Opened::new);
        let action = step.action.to_open();
        let step = today::Transition::new(states.each_ref(), &action, step.sent, step.answers);
        self.to_open().occurs_in(&step)
    }

    /// Whether the witness depends only on the state after a step.
    pub const fn is_of_state(self) -> bool {
        // `to_open` is no `const fn`. The open table only grows at its end, so it has the open
        // witness at the same index.
        let (open, ..) = today::WITNESSES[self as usize];
        open.is_of_state()
    }

    pub fn holds_in<W: World>(self, state: &W) -> bool {
        self.to_open().holds_in(&Opened::new(state))
    }

    #[deprecated(note = "renamed to `occurs_in`")]
    pub fn seen<W: World>(self, step: &Transition<'_, W>) -> bool {
        self.occurs_in(step)
    }
}
