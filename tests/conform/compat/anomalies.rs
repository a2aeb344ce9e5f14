//! The clients of closed systems and traces.
//!
//! A *history* is what producers and consumers saw, and an *anomaly* is a defect in it, such as a
//! lost write. A *system* is the model within some bounds, and a *fault* is a broken rule of it.
//!
//! This file keeps the API of the releases up to 0.2. Their types are *closed*, which means that
//! they cannot gain a field or a variant, and today's types are *open*. `to_open` converts a closed
//! value, and `released` converts back. The macros read as follows:
//!
//! - `closed! { pub struct A for B { x: X as open, y: Y, } }` defines the closed type `A`, and its
//!   conversions to and from the open type `B`. They convert `x` and clone `y`.
//! - `delegate! { to T; fn f(x: &X as open_ref) -> Y as open; }` defines `pub fn f(x: &X) -> Y {
//!   released(&T::f(&x.to_open())) }`. What has no `as` is passed unchanged. `open`, `open_slice`
//!   and `open_system` convert an argument that is a value, a slice or a system.
//! - `renamed! { fn old => new(..) -> Y; }` defines the deprecated method `old`, which calls `new`.

pub mod checker {
    use std::collections::{BTreeMap, BTreeSet};

    pub use crate::anomalies::checker::*;

    impl History {
        klog_terms::renamed! {
            #[must_use]
            fn alone => only(self: &Self, consumer: Consumer) -> Self;
            fn places => offsets_by_value(self: &Self) -> BTreeMap<u8, BTreeSet<u8>>;
        }
    }
}

pub mod clients {
    use klog_studies::compat::system::{Outcome, System};
    use klog_terms::compat::action::Node;
    use klog_terms::compat::trace::Bounds;
    use klog_terms::compat::{Action, ClientResponse, Released as _, Trace, World, open_world};

    use super::checker::History;
    use crate::anomalies::clients as today;
    pub use crate::anomalies::clients::{
        Clients, ClusterClients, PollResponse, TraceAnomalies, TraceError,
    };
    use crate::compat::adapter::{AdapterError, Cluster, Storage};

    #[derive(Clone, Copy, Debug)]
    pub struct Step<'a> {
        pub action: Action,
        pub answers: &'a [ClientResponse],
        pub produced: u8,
    }

    impl Clients {
        /// Adds one step to the clients' history: [`Self::record_step`] for a closed step. `world`
        /// shows the cluster, and `poll` reads from a broker as a consumer would.
        pub fn after_step<E>(
            &mut self,
            step: Step<'_>,
            world: &impl World,
            poll: impl FnMut(Node, u8) -> Result<PollResponse, E>,
        ) -> Result<(), E> {
            let Step { action, answers, produced } = step;
            let step = today::Step { action: action.to_open(), answers, produced };
            self.record_step(step, &open_world(world), poll)
        }

        klog_terms::renamed! {
            fn is_over => is_outside_claim(self: &Self) -> bool;
            fn look => after_step<E>(
                self: &mut Self,
                step: Step<'_>,
                world: &impl World,
                poll: impl FnMut(Node, u8) -> Result<PollResponse, E>,
            ) -> Result<(), E>;
        }
    }

    impl ClusterClients {
        /// [`Self::for_cluster`] for a closed cluster.
        pub fn new<D: Storage>(
            cluster: &Cluster<D>,
            bounds: &Bounds,
        ) -> Result<Self, AdapterError> {
            Self::for_cluster(&cluster.0, bounds)
        }

        /// [`Self::record_step`] for a closed cluster.
        pub fn after_step<D: Storage>(
            &mut self,
            cluster: &mut Cluster<D>,
            action: Action,
            answers: &[ClientResponse],
        ) -> Result<(), AdapterError> {
            self.record_step(&mut cluster.0, action.to_open(), answers)
        }

        klog_terms::renamed! {
            fn looked => polled_steps(self: &Self) -> usize;
            fn look => after_step<D: Storage>(
                self: &mut Self,
                cluster: &mut Cluster<D>,
                action: Action,
                answers: &[ClientResponse],
            ) -> Result<(), AdapterError>;
        }
    }

    klog_terms::delegate! {
        to today;
        fn model_history(system: &System as open_system, actions: &[Action] as open_slice)
            -> Result<History, String>;
        fn code_history<D: Storage>(trace: &Trace as open_ref, on_ready: impl FnOnce())
            -> Result<History, String>;
        fn check_trace(trace: &Trace as open_ref) -> Result<TraceAnomalies, TraceError>;
    }

    #[inline]
    pub fn after_model_step(
        clients: &mut Clients,
        system: &System,
        action: Action,
        outcome: &Outcome<'_>,
    ) {
        let outcome = system.open_outcome(outcome);
        today::after_model_step(clients, system.as_open(), action.to_open(), &outcome);
    }

    #[inline]
    pub fn system_of(trace: &Trace) -> Result<System, String> {
        let system = System::of_open(&today::system_of(&trace.to_open())?);
        system.ok_or_else(|| "the trace has a newer fault; use the `open` module".to_owned())
    }
}

pub mod faults {
    use klog_studies::compat::fault::Fault;
    use klog_studies::compat::system::System;
    use klog_terms::compat::{Action, Released as _, Trace};

    use super::checker::Class;
    pub use crate::anomalies::faults::why_never;
    use crate::anomalies::faults::{self as today, FaultSearch as Open};

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct FaultSearch for Open {
            faults: Vec<Fault> as open,
            scenario: &'static str,
        }
    }

    impl FaultSearch {
        klog_terms::delegate! {
            to Open;
            fn of(fault: Fault as open) -> Self as open;
            fn shortest_traces(self: &Self as open_ref, wanted: &[Class], max_states: usize)
                -> Vec<(Class, Trace)> as open;
        }

        #[inline]
        pub fn system(&self) -> System {
            System::of_open(&self.to_open().system()).expect("only faults of the release")
        }

        klog_terms::renamed! {
            fn ways => shortest_traces(self: &Self, wanted: &[Class], max_states: usize)
                -> Vec<(Class, Trace)>;
        }
    }

    klog_terms::delegate! {
        to today;
        fn shortest(system: &System as open_system, wanted: &[Class], max_states: usize)
            -> Vec<(Class, Vec<Action>)> as open;
    }
}

// The remaining modules are former paths, with the former names of the items above.
pub mod broken {
    pub use super::faults::{FaultSearch as Broken, why_never};
}

pub mod code {
    pub use super::clients::{ClusterClients as Watch, code_history as history};
}

pub mod consumers {
    pub use super::clients::{Clients, PollResponse as Answer, Step};
}

pub mod history {
    pub use super::checker::{Consumer, History, Outcome};

    pub type Polled = super::checker::Record;
}

pub mod judge {
    pub use super::checker::{
        Anomaly, Class, Operation, check as judge, check_combined as together,
    };
}

#[cfg(feature = "mutants")]
pub mod mistaken {
    pub use crate::compat::mutants::bugs::{
        compare_histories as sees_the_same, count_anomalies as simulate,
    };
}

pub mod model {
    pub use super::clients::{after_model_step as look, model_history as history};
}

pub mod shortest {
    pub use super::faults::shortest;
}

pub mod traces {
    pub use super::clients::{
        TraceAnomalies as Seen, TraceError as Trouble, check_trace as see, system_of as system,
    };
}
