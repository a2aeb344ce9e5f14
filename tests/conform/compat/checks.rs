//! The checks of an implementation against closed traces and systems.
//!
//! This file keeps the API of the releases up to 0.2. Their types are *closed*, which means that
//! they cannot gain a field or a variant, and today's types are *open*. `to_open` converts a closed
//! value, and `released` converts back. The macros read as follows:
//!
//! - `closed! { pub struct A for B { x: X as open, y: Y, } }` defines the closed type `A`, and its
//!   conversions to and from the open type `B`. They convert `x` and clone `y`. `as recorded` also
//!   drops the faults that the release did not list in a trace's header.
//! - `delegate! { to T; fn f(x: &X as open_ref) -> Y as open; }` defines `pub fn f(x: &X) -> Y {
//!   released(&T::f(&x.to_open())) }`. What has no `as` is passed unchanged. `open`, `open_slice`
//!   and `open_system` convert an argument that is a value, a slice or a system.
//! - `display_as_open!(A)` prints an `A` as its open type does.

pub mod corrupt {
    use klog_terms::compat::Trace;

    use crate::corrupt as today;
    pub use crate::corrupt::{
        Change, Corruption as Off, Corruption, Detection as Noticed, Detection,
        LocatedChange as Done, LocatedChange, Survey, reason, value_corruptions as one_place_off,
        value_corruptions,
    };
    pub use {detect as judge, step_corruptions as one_step_off};

    klog_terms::delegate! {
        to today;
        fn step_corruptions(trace: &Trace as open_ref) -> Vec<(Change, Trace)> as open;
        fn detect(text: &str, original: &Trace as open_ref) -> Option<Detection>;
        fn survey(trace: &Trace as open_ref) -> Survey;
    }
}

pub mod cover {
    use std::time::Duration;

    use klog_studies::compat::system::System;
    use klog_terms::compat::Action;

    use super::lockstep::Difference;
    use crate::cover as today;
    pub use crate::cover::{Cover, cover};
    use klog_replay::adapter::Storage;
    pub use {CoverSummary as Driven, replay_paths as drive};

    klog_terms::closed! {
        #[derive(Debug, Default)]
        pub struct CoverSummary for today::CoverSummary {
            steps: u64,
            distinct: u64,
            took: Duration,
            difference: Option<Difference> as open,
        }
    }

    klog_terms::delegate! {
        to today;
        fn replay_paths<D: Storage>(
            system: &System as open_system,
            scenario: &str,
            paths: &[Vec<Action>] as open_slice,
            threads: usize,
        ) -> CoverSummary as open;
    }
}

pub mod crash_points {
    use klog_terms::compat::Trace;

    use crate::crash_points as today;
    pub use crate::crash_points::{
        BadRecovery as Wrong, BadRecovery, CrashPointCounts as Looked, CrashPointCounts,
        CrashPointError as Ended, CrashPointError,
    };
    pub use check as look;

    klog_terms::delegate! {
        to today;
        fn check(trace: &Trace as open_ref) -> Result<CrashPointCounts, CrashPointError>;
    }
}

pub mod exempt {
    pub use klog_replay::exempt::{Treatment as Fate, *};
}

pub mod lockstep {
    use std::collections::BTreeMap;

    use klog_studies::compat::system::System;
    use klog_terms::compat::Trace;

    use crate::compat::convert::recorded;
    use crate::compat::replay::Failure;
    use crate::lockstep as today;
    pub use WalkSummary as Walked;
    use klog_replay::adapter::AdapterError;

    klog_terms::closed! {
        #[derive(Debug, Default)]
        pub struct WalkSummary for today::WalkSummary {
            edges: u64,
            steps: u64,
            executions: u64,
            states: u64,
            cores: u64,
            products: u64,
            not_supported: BTreeMap<&'static str, u64>,
            difference: Option<Difference> as open,
        }
    }

    klog_terms::closed! {
        #[derive(Debug)]
        pub struct Difference for today::Difference {
            trace: Trace as recorded,
            failure: Box<Failure> as open,
        }
    }

    klog_terms::delegate! {
        to today;
        fn walk(system: &System as open_system, threads: usize)
            -> Result<WalkSummary, AdapterError> as open;
        fn walk_with_memo(system: &System as open_system, threads: usize)
            -> Result<WalkSummary, AdapterError> as open;
        fn walk_with_progress(
            system: &System as open_system,
            threads: usize,
            with_memo: bool,
            progress: &mut dyn FnMut(u64),
        ) -> Result<WalkSummary, AdapterError> as open;
    }
}

pub mod nearest {
    use klog_terms::compat::{Action, Trace};

    use crate::nearest as today;
    pub use NearestStep as Nearest;

    klog_terms::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct NearestStep for today::NearestStep {
            possible: Vec<Action> as open,
            action: Action as open,
            differs_in: usize,
        }
    }

    display_as_open!(NearestStep);

    klog_terms::delegate! {
        to today;
        fn nearest(trace: &Trace as open_ref, failing: usize) -> Option<NearestStep> as open;
    }
}
