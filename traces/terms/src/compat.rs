//! The paths of the releases up to 0.2: their closed types, and the former names of items.
//!
//! A *closed* type is frozen as release 0.2 had it. It converts to the *open* type of the same
//! name, which can grow, and which documents it and does the work.
//!
//! This module uses the rest of the crate, and never the other way around.

#![allow(deprecated, missing_docs, reason = "the open items have the documentation")]

pub mod acks;
pub mod action;
mod convert;
mod delegate;
pub mod ghost;
pub mod message;
pub mod progress;
pub mod property;
pub mod trace;
pub mod view;
pub mod witness;

pub use crate::{assignment, bounds, diff};
pub use action::{Acks, Action, Connection};
pub use convert::{Released, all_open, released};
pub use ghost::Ghost;
pub use message::{ClientAnswer, ClientResponse, Envelope, Image, Message};
pub use told::Told;
pub use trace::{Divergence, Expect, Header, Step, Trace, TraceError, check_header};
pub use view::{
    BrokerView, ClusterView, ControllerView, EpochStart, Life, ProcessState, Record, Role, World,
    open_world,
};

pub mod told {
    pub use super::check_header;

    #[deprecated(note = "renamed to `ClusterView`")]
    pub type Told = super::ClusterView;
}

pub mod usage {
    pub use crate::usage::*;

    #[deprecated(note = "renamed to `print_error`")]
    pub fn say(line: &str) {
        print_error(line);
    }
}
