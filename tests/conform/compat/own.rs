//! A user's broker that has the closed state, and its check against the rules of the release.
//!
//! This file keeps the API of the releases up to 0.2. Their types are *closed*, which means that
//! they cannot gain a field or a variant, and today's types are *open*. `to_open` converts a closed
//! value, and `released` converts back. The macros read as follows:
//!
//! - `closed! { pub struct A for B { x: X as open, y: Y, } }` defines the closed type `A`, and its
//!   conversions to and from the open type `B`. They convert `x` and clone `y`.
//! - `delegate! { to T; fn f(x: &X as open_ref) -> Y as open; }` defines `pub fn f(x: &X) -> Y {
//!   released(&T::f(&x.to_open())) }`. What has no `as` is passed unchanged.
//! - `display_as_open!(A)` prints an `A` as its open type does.

use klog_protocol::Protocol;
use klog_terms::compat::action::Node;
use klog_terms::compat::property::{Property, Reason};
use klog_terms::compat::trace::Bounds;
use klog_terms::compat::{Acks, Action, BrokerView, Image, Message, Released as _, released};

use super::lockstep::{Difference, WalkSummary};
use super::nearest::NearestStep;
use crate::own::{self as today, CheckReport as Open};
pub use crate::own::{ConsumerOffsets as Consumers, ConsumerOffsets, NotSupported, Output};
pub use {CheckReport as Checked, Diagnosis as Found, KnownBug as Mistake, Violation as Loss};

pub trait Broker: Clone + std::hash::Hash + Send + Sync {
    const NOT_KEPT: &'static [&'static str] = &[];

    fn take(&mut self, input: Input<'_>, output: &mut Output) -> Result<(), NotSupported>;
    fn view(&self) -> BrokerView;
    fn consumers(&self) -> Option<ConsumerOffsets> {
        None
    }
}

/// A closed broker as an open one.
#[derive(Clone, Hash)]
struct Opened<B>(B);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input<'a> {
    Metadata(&'a Image),
    Message(Node, &'a Message),
    Produce { value: u8, acks: Acks },
    AnswerProduces,
    TimeOut,
    CheckLag,
    Resend,
    Disconnected { from: Node },
    DeleteRecords { to: u8 },
    Checkpoint,
    Flush,
    ClockJump,
    ClockSetback,
    Crash,
    PowerLoss { keep: u8 },
    Stop,
    Restart { broker_epoch: u8 },
}

impl<B: Broker> today::Broker for Opened<B> {
    const NOT_KEPT: &'static [&'static str] = B::NOT_KEPT;

    fn take(&mut self, input: today::Input<'_>, output: &mut Output) -> Result<(), NotSupported> {
        // Only the metadata has different types in the open and the closed input.
        let input = match input {
            today::Input::Metadata(image) => Input::Metadata(&released(image)),
            today::Input::Message(from, message) => Input::Message(from, message),
            today::Input::Produce { value, acks } => Input::Produce { value, acks },
            today::Input::AnswerProduces => Input::AnswerProduces,
            today::Input::TimeOut => Input::TimeOut,
            today::Input::CheckLag => Input::CheckLag,
            today::Input::Resend => Input::Resend,
            today::Input::Disconnected { from } => Input::Disconnected { from },
            today::Input::DeleteRecords { to } => Input::DeleteRecords { to },
            today::Input::Checkpoint => Input::Checkpoint,
            today::Input::Flush => Input::Flush,
            today::Input::ClockJump => Input::ClockJump,
            today::Input::ClockSetback => Input::ClockSetback,
            today::Input::Crash => Input::Crash,
            today::Input::PowerLoss { keep } => Input::PowerLoss { keep },
            today::Input::Stop => Input::Stop,
            today::Input::Restart { broker_epoch } => Input::Restart { broker_epoch },
        };
        self.0.take(input, output)
    }

    fn view(&self) -> klog_terms::BrokerView {
        self.0.view().to_open()
    }

    fn consumers(&self) -> Option<ConsumerOffsets> {
        self.0.consumers()
    }
}

#[inline]
pub fn new_view(me: Node) -> BrokerView {
    released(&today::new_view(me))
}

klog_terms::closed! {
    #[derive(Debug)]
    pub struct CheckReport for Open {
        walked: WalkSummary as open,
        total: u64,
        not_kept: Vec<(&'static str, u64)>,
        consumers_unknown: u64,
        found: Option<Diagnosis> as open,
    }
}

klog_terms::closed! {
    #[derive(Debug)]
    pub struct Diagnosis for today::Diagnosis {
        nearest: Option<NearestStep> as open,
        mistake: Option<KnownBug> as open,
        violation: Option<Violation> as open,
        free_runs: usize,
    }
}

klog_terms::closed! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct KnownBug for today::KnownBug {
        name: &'static str,
        what: String,
        everywhere: bool,
        loss: Option<Violation> as open,
    }
}

klog_terms::closed! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Violation for today::Violation {
        property: Property as open,
        reason: Reason as open,
        way: Vec<Action> as open,
    }
}

display_as_open!(CheckReport, Diagnosis, KnownBug, Violation);

impl CheckReport {
    klog_terms::delegate! {
        to Open;
        fn agrees(self: &Self as open_ref) -> bool;
    }

    pub fn difference(&self) -> Option<&Difference> {
        self.walked.difference.as_ref()
    }
}

/// Compares the brokers that `make` creates with the model, on every step within `bounds`.
pub fn check<B: Broker>(bounds: &Bounds, threads: usize, make: impl Fn(Node) -> B) -> CheckReport {
    // The model must behave as the release's did. `plain` leaves out klog's safeguards against
    // wrong disks, and the former rules undo the fixes of its later metadata versions.
    let protocol = Protocol::plain().with_former_rules();
    let mut report = today::check_under(protocol, bounds, threads, |id| Opened(make(id)));

    // A difference may be diagnosed as a known bug, with a property that the bug violates. The
    // release cannot name a property that was added later, so leave such a violation out.
    if let Some(bug) = report.found.as_mut().and_then(|diagnosis| diagnosis.mistake.as_mut()) {
        bug.loss.take_if(|violation| Property::by_id(violation.property.id()).is_none());
    }
    released(&report)
}
