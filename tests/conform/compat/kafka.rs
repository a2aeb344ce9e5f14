//! The replay of closed traces on Kafka.
//!
//! A *driver* takes the steps of a trace on Kafka's own classes. It returns a *run*, which has what
//! it observed along the way. A *fault* is a broken rule of the model.
//!
//! This file keeps the API of the releases up to 0.2. Their types are *closed*, which means that
//! they cannot gain a field or a variant, and today's types are *open*. `to_open` converts a closed
//! value, and `released` converts back. The macros read as follows:
//!
//! - `closed! { pub struct A for B { x: X as open, y: Y, } }` defines the closed type `A`, and its
//!   conversions to and from the open type `B`. They convert `x` and clone `y`. `as recorded` also
//!   drops the faults that the release did not list in a trace's header. `as known_faults` drops
//!   the faults that the release did not have.
//! - `delegate! { to T; fn f(x: &X as open_ref) -> Y as open; }` defines `pub fn f(x: &X) -> Y {
//!   released(&T::f(&x.to_open())) }`. What has no `as` is passed unchanged. `open`, `open_slice`
//!   and `open_system` convert an argument that is a value, a slice or a system.
//! - `display_as_open!(A)` prints an `A` as its open type does.

pub mod driver {
    use klog_terms::compat::trace::CommittedRecord;
    use klog_terms::compat::{
        BrokerView, ClientResponse, ClusterView, ControllerView, Envelope, Released as _, Step,
        Trace, released,
    };
    use serde::Deserialize;
    use serde_json::{Value, json};

    use crate::kafka::driver::{self as today, Observation as OpenObservation, Run as OpenRun};
    pub use crate::kafka::driver::{Kafka, checkout, java_command};

    klog_terms::closed! {
        #[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct Observation for OpenObservation {
            brokers: Vec<BrokerView> as open,
            controller: ControllerView as open,
            sent: Vec<Envelope>,
            discarded: Vec<Envelope>,
            answers: Vec<ClientResponse>,
            #[serde(skip)]
            committed: Vec<CommittedRecord>,
        }
    }

    impl Observation {
        klog_terms::delegate! {
            to OpenObservation;
            #[must_use]
            fn after(self: &Self as open_ref, step: &Step as open_ref) -> Self as open;
        }
    }

    klog_terms::closed! {
        #[derive(Clone, Debug, Deserialize)]
        pub struct Run for OpenRun {
            #[serde(rename = "seen")]
            observed: Vec<Observation> as open,
            refused: Option<String>,
        }
    }

    impl Run {
        klog_terms::delegate! {
            to OpenRun;
            fn of(trace: &Trace as open_ref) -> Self as open;
            fn states(self: &Self as open_ref, trace: &Trace as open_ref)
                -> Vec<ClusterView> as open;
        }
    }

    #[inline]
    pub fn observations(trace: &Trace) -> impl Iterator<Item = Observation> {
        Run::of(trace).observed.into_iter()
    }

    /// Returns what the driver is told for a step, with the action spelled as the release did.
    #[inline]
    pub fn instruction(step: &Step) -> Value {
        let mut instruction = today::instruction(&step.to_open());
        instruction["action"] = json!(step.action);
        instruction
    }

    klog_terms::delegate! {
        to today;
        fn obstacle(trace: &Trace as open_ref) -> Option<String>;
        fn check_size(trace: &Trace as open_ref) -> Result<(), String>;
    }

    pub trait Driver {
        fn run(&mut self, trace: &Trace) -> Result<Run, String>;
    }

    impl Driver for Kafka {
        #[inline]
        fn run(&mut self, trace: &Trace) -> Result<Run, String> {
            released(&today::Driver::run(self, &trace.to_open()))
        }
    }
}

pub mod findings {
    use std::collections::BTreeMap;

    use klog_studies::compat::fault::Fault;
    use klog_terms::compat::property::Property;
    use klog_terms::compat::{Released as _, Trace, released};

    use super::driver::Run;
    use crate::compat::convert::{known_faults, recorded};
    use crate::kafka::findings as today;

    klog_terms::closed! {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Finding for today::Finding {
            Violated(property: Property as open),
            Stalled,
            Leaderless,
        }
    }

    display_as_open!(Finding);

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct Cause for today::Cause {
            trace: Trace as recorded,
            faults: Vec<Fault> as known_faults,
        }
    }

    /// Returns what went wrong in a run, each with its step. A violation is left out if the release
    /// did not have the property, because the closed `Finding` cannot name it.
    #[inline]
    pub fn findings(trace: &Trace, run: &Run) -> BTreeMap<Finding, usize> {
        let mut found = today::findings(&trace.to_open(), &run.to_open());
        found.retain(|finding, _| match finding {
            today::Finding::Violated(property) => Property::by_id(property.id()).is_some(),
            today::Finding::Stalled | today::Finding::Leaderless => true,
        });
        found.iter().map(|(finding, step)| (released(finding), *step)).collect()
    }

    klog_terms::delegate! {
        to today;
        fn cause(finding: Finding as open, trace: &Trace as open_ref) -> Option<Cause> as open;
        fn gap_of(fault: Fault as open) -> Option<&'static str>;
    }
}

pub mod limits {
    use klog_studies::compat::state::State;
    use klog_terms::compat::{Action, Released as _, Trace};

    use super::driver::Run;
    use super::replay::Mismatch;
    use crate::compat::class::Opened;
    use crate::kafka::limits as today;
    pub use crate::kafka::limits::{LIMITS, Limit};

    klog_terms::delegate! {
        to today;
        fn of(trace: &Trace as open_ref, run: &Run as open_ref, mismatch: &Mismatch)
            -> Option<&'static Limit>;
    }

    #[inline]
    pub fn is_skipped(state: &State<'_>, action: Action) -> bool {
        today::is_skipped_in(&Opened::new(state), action.to_open())
    }

    #[inline]
    pub fn may_reach_limit(state: &State<'_>, action: Action) -> bool {
        today::may_reach_limit_in(&Opened::new(state), action.to_open())
    }
}

pub mod replay {
    use klog_studies::compat::fault::Fault;
    use klog_terms::compat::{Action, Released, Trace, released};

    use super::driver::{Driver, Run};
    use super::limits::Limit;
    use crate::compat::convert::{known_faults, recorded};
    use crate::kafka::driver;
    pub use crate::kafka::replay::Mismatch;
    use crate::kafka::replay::{self as today, Replay as Open};

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub enum Verdict for today::Verdict {
            Agrees,
            Differs(mismatch: Mismatch, faults: Vec<Fault> as known_faults),
            NotApplicable(mismatch: Mismatch, limit: &'static Limit),
            Unexplained(mismatch: Mismatch),
        }
    }

    impl Verdict {
        pub fn mismatch(&self) -> Option<&Mismatch> {
            match self {
                Self::Agrees => None,
                Self::Differs(mismatch, _)
                | Self::NotApplicable(mismatch, _)
                | Self::Unexplained(mismatch) => Some(mismatch),
            }
        }
    }

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct Replay for Open {
            trace: Trace as recorded,
            run: Run as open,
            verdict: Verdict as open,
            under_kafka: Option<Box<Replay>> as open,
        }
    }

    impl Replay {
        klog_terms::delegate! {
            to Open;
            fn agreed(self: &Self as open_ref) -> usize;
            fn is_unexplained(self: &Self as open_ref) -> bool;
        }
    }

    /// A closed driver as an open one.
    struct Opened<'a>(&'a mut dyn Driver);

    impl driver::Driver for Opened<'_> {
        #[inline]
        fn run(&mut self, trace: &<Trace as Released>::Open) -> Result<driver::Run, String> {
            self.0.run(&recorded::from_open(trace)).to_open()
        }
    }

    /// Replays a trace with a closed driver. The result has the caller's own trace, rather than one
    /// that was converted there and back.
    pub fn replay(trace: Trace, driver: &mut impl Driver) -> Result<Replay, String> {
        // Today's replay calls the driver with open traces, so `Opened` converts in both
        // directions.
        let replay = today::replay(trace.to_open(), &mut Opened(driver))?;
        Ok(Replay { trace, ..released(&replay) })
    }

    klog_terms::delegate! {
        to today;
        fn compare(trace: &Trace as open_ref, run: &Run as open_ref) -> Option<Mismatch>;
        fn action_of(trace: &Trace as open_ref, step: usize) -> Option<Action> as open;
        fn rules_of(action: Action as open) -> &'static str;
        fn corrupt(trace: &Trace as open_ref, run: &Run as open_ref) -> (usize, usize);
    }
}

pub mod traces {
    use std::collections::BTreeMap;

    use klog_studies::compat::system::System;
    use klog_terms::compat::trace::Bounds;
    use klog_terms::compat::{Action, Trace};

    use crate::class::Class;
    use crate::compat::convert::recorded;
    use crate::kafka::traces as today;

    klog_terms::delegate! {
        to today;
        fn follow(system: &System as open_system, actions: &[Action] as open_slice)
            -> Trace as recorded;
        fn actions(trace: &Trace as open_ref) -> Vec<Action> as open;
        fn stored(scenario: &str, bounds: &Bounds, actions: &[Action] as open_slice)
            -> Trace as recorded;
        fn classes(trace: &Trace as open_ref) -> Vec<Class>;
        fn walk(seed: u64) -> Trace as recorded;
    }

    #[inline]
    pub fn core_set(threads: usize) -> (BTreeMap<Class, u64>, Vec<Trace>) {
        let (classes, traces) = today::core_set(threads);
        (classes, traces.iter().map(recorded::from_open).collect())
    }

    #[inline]
    pub fn scripted() -> Vec<(&'static str, Trace)> {
        today::scripted().iter().map(|(name, trace)| (*name, recorded::from_open(trace))).collect()
    }
}
