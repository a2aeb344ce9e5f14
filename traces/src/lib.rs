//! Types that describe and check the behaviour of a cluster. This crate has no protocol logic.
//!
//! New code imports from [`open`], whose types can grow. Every other path of this crate belongs to
//! a release whose types cannot, and converts to the open ones.

/// The terms in which the model and the implementation are compared.
///
/// These are what happened ([`Action`](open::Action)), what was observed
/// ([`ClusterView`](open::ClusterView), [`Message`]), and what must hold
/// ([`Property`](open::property::Property)). A [`Trace`](open::Trace) file carries all three. Each
/// property is written once, and is checked on model states, replayed steps and recorded traces.
#[path = ""]
pub mod open {
    pub mod acks;
    pub mod action;
    pub mod assignment;
    pub mod bounds;
    pub mod checks;
    pub mod diff;
    #[cfg(test)]
    mod fixture;
    pub mod ghost;
    pub mod message;
    pub mod progress;
    pub mod property;
    pub mod trace;
    pub mod usage;
    pub mod view;
    pub mod witness;

    pub use action::{Acks, Action, Connection};
    pub use ghost::Ghost;
    pub use message::{ClientResponse, Envelope, Image, Message};
    pub use trace::{Divergence, Expect, Header, Step, Trace, TraceError, check_header};
    pub use view::{
        BrokerView, ClusterView, ControllerView, EpochStart, ProcessState, Record, Role, World,
    };

    /// For `skip_serializing_if`: a trace omits optional fields that have their default value.
    pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
        *value == T::default()
    }
}

mod compat;

pub use compat::*;
