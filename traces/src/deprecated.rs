//! Former names, kept so that existing programs still compile.

#![allow(deprecated, missing_docs, reason = "each item points to its replacement")]

use crate::bounds::Budget;
use crate::progress::{Progress, Requirement};
use crate::property::{Property, Reason};
use crate::witness::{Transition, Witness};
use crate::{Acks, Action, ClientResponse, ClusterView, Message, World};

pub mod root {
    pub use super::message::ClientAnswer;
    pub use super::told::{self, Told};
    pub use super::view::Life;
}

pub mod told {
    pub use crate::trace::check_header;

    #[deprecated(note = "renamed to `ClusterView`")]
    pub type Told = crate::view::ClusterView;
}

pub mod message {
    #[deprecated(note = "renamed to `ClientResponse`")]
    pub type ClientAnswer = crate::message::ClientResponse;
}

pub mod progress {
    pub use crate::progress::Requirement as Asks;

    #[deprecated(note = "renamed to `is_recovered`")]
    pub fn is_mended<W: crate::World>(world: &W) -> bool {
        crate::progress::is_recovered(world)
    }
}

pub mod property {
    pub use super::witness::Seen;
    use super::{Reason, World};

    #[deprecated(note = "renamed to `violations`")]
    pub fn broken<W: World>(world: &W) -> impl Iterator<Item = (&'static str, Reason)> {
        crate::property::violations(world)
    }
}

pub mod trace {
    #[deprecated(note = "renamed to `CommittedRecord`")]
    pub type Committed = crate::trace::CommittedRecord;

    #[deprecated(note = "renamed to `DiscardedMessage`")]
    pub type Discarded = crate::trace::DiscardedMessage;
}

pub mod usage {
    #[deprecated(note = "renamed to `print_error`")]
    pub fn say(line: &str) {
        crate::usage::print_error(line);
    }
}

pub mod view {
    pub use crate::view::ProcessState as Life;

    #[deprecated(note = "renamed to `PendingFlush`")]
    pub type Flushing = crate::view::PendingFlush;

    #[deprecated(note = "renamed to `FetchRecency`")]
    pub type Heard = crate::view::FetchRecency;

    #[deprecated(note = "renamed to `FollowerState`")]
    pub type Progress = crate::view::FollowerState;

    #[deprecated(note = "renamed to `DelayedProduce`")]
    pub type Waiting = crate::view::DelayedProduce;
}

pub mod witness {
    #[deprecated(note = "renamed to `Transition`")]
    pub type Seen<'a, W> = crate::witness::Transition<'a, W>;
}

impl Acks {
    #[deprecated(note = "renamed to `as_str`")]
    pub fn word(&self) -> &'static str {
        self.as_str()
    }
}

impl Budget {
    #[deprecated(note = "renamed to `label`")]
    pub fn words(self) -> &'static str {
        self.label()
    }
}

impl ClusterView {
    #[deprecated(note = "renamed to `update_ghost`")]
    pub fn remember(&mut self, action: Action, before: &Self, answers: &[ClientResponse]) {
        self.update_ghost(action, before, answers);
    }
}

impl Message {
    #[deprecated(note = "renamed to `is_error`")]
    pub fn refuses(&self) -> bool {
        self.is_error()
    }
}

impl Progress {
    #[deprecated(note = "renamed to `requirement`")]
    pub fn asks(self) -> Requirement {
        self.requirement()
    }

    #[deprecated(note = "renamed to `action_kinds`")]
    pub fn by(self) -> &'static [&'static str] {
        self.action_kinds()
    }
}

impl Property {
    #[deprecated(note = "renamed to `check`")]
    pub fn judge<W: World>(self, world: &W) -> Option<Reason> {
        self.check(world)
    }
}

impl Witness {
    #[deprecated(note = "renamed to `occurs_in`")]
    pub fn seen<W: World>(self, step: &Transition<'_, W>) -> bool {
        self.occurs_in(step)
    }
}
