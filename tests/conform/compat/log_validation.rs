//! The simulation and the validation of logs, in closed actions.
//!
//! A simulation runs the real code, and each process logs its events. A *run* is the set of those
//! logs. The *validator* looks for steps of the model that explain it.
//!
//! This file keeps the API of the releases up to 0.2. Their types are *closed*, which means that
//! they cannot gain a field or a variant, and today's types are *open*. `to_open` converts a closed
//! value, and `released` converts back. The macros read as follows:
//!
//! - `closed! { pub struct A for B { x: X as open, y: Y, } }` defines the closed type `A`, and its
//!   conversions to and from the open type `B`. They convert `x` and clone `y`.
//! - `delegate! { to T; fn f(x: &X as open_ref) -> Y as open; }` defines `pub fn f(x: &X) -> Y {
//!   released(&T::f(&x.to_open())) }`. What has no `as` is passed unchanged. `open`, `open_slice`
//!   and `open_system` convert an argument that is a value, a slice or a system. The marks that
//!   begin with `inner` pass the open value that a wrapper holds in its field `0`. `wrapped` puts a
//!   successful result into such a wrapper.
//! - `renamed! { fn old => new(..) -> Y; }` defines the deprecated method `old`, which calls `new`.

pub use crate::log_validation::{bounds, coverage};

pub mod batch {
    use std::time::Duration;

    pub use crate::log_validation::batch::*;

    impl CpuTimer {
        klog_terms::renamed! {
            fn begin => start() -> Self;
            fn done => elapsed(self: &Self) -> Duration;
        }
    }
}

pub mod corrupt {
    use serde_json::Value;

    use super::logs::Logs;
    use super::validator::Validator;
    use crate::log_validation::corrupt as today;
    pub use crate::log_validation::corrupt::{Change, Controls, EditableLogs, UNEXPLAINED};

    klog_terms::delegate! {
        to today;
        fn control(validator: &mut Validator<'_> as inner_mut, logs: &Logs) -> Controls;
    }

    impl EditableLogs {
        klog_terms::renamed! {
            fn apart => parse(logs: &Logs) -> Self;
            fn retold => rewritten(self: &Self, edit: impl FnMut(&mut Value)) -> Logs;
        }
    }
}

pub mod logs {
    use klog_terms::compat::action::Node;
    use klog_terms::compat::released;

    use super::validator::Rejection;
    pub use crate::log_validation::logs::*;

    impl EventKind {
        klog_terms::renamed! {
            fn is_meeting => is_shared(self: Self) -> bool;
            fn names => named_processes(self: Self) -> Option<[Node; 2]>;
            fn needs => requires(self: Self, process: Node, brokers: Node) -> bool;
        }
    }

    impl Log {
        klog_terms::renamed! { fn shows => state(self: &Self, event: usize) -> &str; }
    }

    impl Run {
        /// [`Self::cross_check`] with a closed rejection.
        #[inline]
        pub fn check(&self) -> Result<(), Rejection> {
            self.cross_check().map_err(|rejection| released(&rejection))
        }

        klog_terms::renamed! {
            fn met => participants(self: &Self, took: EventKind) -> &[(Node, usize)];
        }
    }
}

pub mod simulator {
    use klog_terms::compat::Action;
    use klog_terms::compat::trace::Bounds;

    use super::logs::Logs;
    use crate::anomalies::clients::ClusterClients;
    use crate::compat::adapter::{AdapterError, Cluster, Storage};
    use crate::log_validation::simulator::Simulation as Open;
    pub use crate::log_validation::simulator::{Outputs, Recorder};
    use klog_sim::rng::SplitMix64;

    #[derive(Clone)]
    pub struct Simulation(Open);

    impl Simulation {
        klog_terms::delegate! {
            to Open;
            fn new(run: &str, bounds: &Bounds) -> Result<Self, AdapterError> as wrapped;
            fn unlogged(bounds: &Bounds) -> Result<Self, AdapterError> as wrapped;
            fn with_clients(self: Self as inner) -> Result<Self, AdapterError> as wrapped;
            fn clients(self: &Self as inner_ref) -> Option<&ClusterClients>;
            fn run(self: &mut Self as inner_mut, rng: &mut SplitMix64, steps: usize)
                -> Result<usize, AdapterError>;
            fn can_afford(self: &Self as inner_ref, action: Action as open) -> bool;
            fn finish(self: Self as inner) -> Logs;
            fn events(self: &Self as inner_ref) -> usize;
            fn is_at_epoch_limit(self: &Self as inner_ref) -> bool;
            fn enabled(self: &Self as inner_ref) -> Vec<Action> as open;
            fn choose(
                self: &Self as inner_ref,
                actions: &[Action] as open_slice,
                rng: &mut SplitMix64,
                steps: usize,
            ) -> Option<Action> as open;
            fn take(self: &mut Self as inner_mut, action: Action as open)
                -> Result<bool, AdapterError>;
        }

        klog_terms::renamed! {
            fn quiet => unlogged(bounds: &Bounds) -> Result<Self, AdapterError>;
            fn watched => with_clients(self: Self) -> Result<Self, AdapterError>;
            fn watch => clients(self: &Self) -> Option<&ClusterClients>;
            fn is_at_its_end => is_at_epoch_limit(self: &Self) -> bool;
            fn at_hand => enabled(self: &Self) -> Vec<Action>;
        }
    }

    impl Recorder {
        /// [`Self::for_cluster`] for a closed cluster.
        pub fn new<D: Storage>(
            cluster: &Cluster<D>,
            run: Option<&str>,
            bounds: &Bounds,
        ) -> Result<Self, AdapterError> {
            Self::for_cluster(&cluster.0, run, bounds)
        }
    }
}

pub mod validator {
    use std::panic::{RefUnwindSafe, UnwindSafe};

    use klog_studies::compat::system::{System, Walk, WalkOutput};
    use klog_terms::compat::action::Node;
    use klog_terms::compat::trace::Bounds;
    use klog_terms::compat::{Action, released};

    use super::logs::Run;
    use crate::log_validation::validator::{
        self as today, Rejection as OpenRejection, Validator as OpenValidator,
    };
    pub use crate::log_validation::validator::{MAX_REORDER_STATES, Reason};

    klog_terms::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Verdict for today::Verdict {
            Allowed { events: usize, searched: usize },
            Refused(rejection: Box<Rejection> as open),
            Unreadable(what: String),
        }
    }

    klog_terms::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct Rejection for OpenRejection {
            process: Node,
            event: usize,
            why: Reason,
            action: Option<Action> as open,
            before: Vec<(Node, usize)>,
            enabled: Vec<Action> as open,
            allowed: usize,
        }
    }

    impl Rejection {
        klog_terms::delegate! {
            to OpenRejection;
            fn new(process: Node, event: usize, why: Reason) -> Self as open;
            fn headline(self: &Self as open_ref, run: &Run) -> String;
            fn report(self: &Self as open_ref, run: &Run) -> String;
        }
    }

    /// Sees each step that the validator takes: the *walk*, which is a cursor in the model's
    /// states, then the action, and what the action sent and answered.
    pub type StepVisitor<'s, 'a> = dyn FnMut(&Walk<'a>, Action, &WalkOutput<'a>) + 's;

    /// The open validator, and the closed system in whose terms the visitor sees each step.
    pub struct Validator<'a>(pub(super) OpenValidator<'a>, &'a System);

    // The release had these traits.
    impl UnwindSafe for Validator<'_> {}
    impl RefUnwindSafe for Validator<'_> {}

    impl<'a> Validator<'a> {
        #[inline]
        pub fn new(system: &'a System) -> Self {
            Self(OpenValidator::new(system.as_open()), system)
        }

        klog_terms::delegate! {
            to OpenValidator;
            fn bounds(self: &Self as inner_ref) -> &'a Bounds;
            fn cached_states(self: &Self as inner_ref) -> usize;
        }

        /// Decides whether the model allows a run, and passes each step to `visit`.
        #[inline]
        pub fn validate(&mut self, run: &Run, visit: &mut StepVisitor<'_, 'a>) -> Verdict {
            // The release recovered from crashes by Kafka's rules, so its visitor expects those.
            let system = self.1.with_former_recovery();

            // The open validator shows its steps on an open walk, but the visitor reads a closed
            // one. So put a closed walk into the same state, and repeat the step on it.
            let mut walk = Walk::new(system);
            let verdict = self.0.validate(run, &mut |open_walk, action, _| {
                let action = released(&action);
                walk.go_to(&system.closed_state(open_walk.here()).row());
                let output = walk.try_step(action);
                visit(&walk, action, &output);
            });
            released(&verdict)
        }

        klog_terms::renamed! {
            fn remembers => cached_states(self: &Self) -> usize;
            fn follow => validate(self: &mut Self, run: &Run, visit: &mut StepVisitor<'_, 'a>)
                -> Verdict;
        }
    }
}
