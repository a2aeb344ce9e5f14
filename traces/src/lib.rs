//! The terms in which the model and the implementation are compared. This has no protocol logic.
//!
//! These are what happened ([`Action`]), what was observed ([`ClusterView`], [`Message`]), and what
//! must hold ([`property::Property`]). A [`Trace`] file carries all three. Each property is written
//! once, and is checked on model states, replayed steps and recorded traces.
//!
//! Read `trace.rs` first, which has the file format. To add an action, add a variant to [`Action`]
//! in `action.rs`, and the compiler asks for its name in `action/kind.rs`. To add a property,
//! append an entry to `properties!` in `property.rs`.

#![cfg_attr(not(test), forbid(clippy::disallowed_methods))]

pub mod acks;
pub mod action;
pub mod assignment;
pub mod bounds;
pub mod checks;
pub mod diff;
mod elections;
#[cfg(test)]
mod fixture;
pub mod ghost;
pub mod json;
mod legacy;
pub mod message;
pub mod progress;
pub mod property;
pub mod searched;
mod shape;
pub mod trace;
pub mod usage;
mod version;
pub mod view;
pub mod witness;

pub use action::{Acks, Action, ActionKind, Connection};
pub use bounds::Bounds;
pub use elections::Elections;
pub use ghost::Ghost;
pub use message::{ClientResponse, Envelope, Image, Message};
pub use trace::{Divergence, Expect, Header, Step, Trace, TraceError, check_header};
pub use version::{FULL_KLOG, KLOG, MetadataVersion, PLAIN, RecordedRules, RuleSet, Safeguards};
pub use view::{
    BrokerView, ClusterView, ControllerView, EpochStart, ProcessState, Record, Role, World,
};

/// For `skip_serializing_if`: a trace omits optional fields that have their default value.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
