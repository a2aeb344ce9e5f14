//! The checks of an implementation against closed traces and systems.

pub mod corrupt {
    use klog_trace::Trace;

    use crate::open::corrupt as open;
    pub use crate::open::corrupt::{
        Change, Corruption as Off, Corruption, Detection as Noticed, Detection,
        LocatedChange as Done, LocatedChange, Survey, reason, value_corruptions as one_place_off,
        value_corruptions,
    };
    pub use {detect as judge, step_corruptions as one_step_off};

    delegate! {
        to open;
        fn step_corruptions(trace: &Trace as open_ref) -> Vec<(Change, Trace)> as open;
        fn detect(text: &str, original: &Trace as open_ref) -> Option<Detection>;
        fn survey(trace: &Trace as open_ref) -> Survey;
    }
}

pub mod cover {
    use std::time::Duration;

    use klog_model::system::System;
    use klog_trace::Action;

    use super::lockstep::Difference;
    use crate::open::adapter::Storage;
    use crate::open::cover as open;
    pub use crate::open::cover::{Cover, cover};
    pub use {CoverSummary as Driven, replay_paths as drive};

    klog_trace::closed! {
        #[derive(Debug, Default)]
        pub struct CoverSummary for open::CoverSummary {
            steps: u64,
            distinct: u64,
            took: Duration,
            difference: Option<Difference> as open,
        }
    }

    delegate! {
        to open;
        fn replay_paths<D: Storage>(
            system: &System as open_system,
            scenario: &str,
            paths: &[Vec<Action>] as open_slice,
            threads: usize,
        ) -> CoverSummary as open;
    }
}

pub mod crash_points {
    use klog_trace::Trace;

    use crate::open::crash_points as open;
    pub use crate::open::crash_points::{
        BadRecovery as Wrong, BadRecovery, CrashPointCounts as Looked, CrashPointCounts,
        CrashPointError as Ended, CrashPointError,
    };
    pub use check as look;

    delegate! {
        to open;
        fn check(trace: &Trace as open_ref) -> Result<CrashPointCounts, CrashPointError>;
    }
}

pub mod exempt {
    pub use crate::open::exempt::{Treatment as Fate, *};
}

pub mod lockstep {
    use std::collections::BTreeMap;

    use klog_model::system::System;
    use klog_trace::Trace;

    use super::replay::Failure;
    use crate::compat::convert::recorded;
    use crate::open::adapter::AdapterError;
    use crate::open::lockstep as open;
    pub use WalkSummary as Walked;

    klog_trace::closed! {
        #[derive(Debug, Default)]
        pub struct WalkSummary for open::WalkSummary {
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

    klog_trace::closed! {
        #[derive(Debug)]
        pub struct Difference for open::Difference {
            trace: Trace as recorded,
            failure: Box<Failure> as open,
        }
    }

    delegate! {
        to open;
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
    use klog_trace::{Action, Trace};

    use crate::open::nearest as open;
    pub use NearestStep as Nearest;

    klog_trace::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct NearestStep for open::NearestStep {
            possible: Vec<Action> as open,
            action: Action as open,
            differs_in: usize,
        }
    }

    display_as_open!(NearestStep);

    delegate! {
        to open;
        fn nearest(trace: &Trace as open_ref, failing: usize) -> Option<NearestStep> as open;
    }
}

pub mod replay {
    use klog_trace::{Action, Trace};

    use crate::open::adapter::Storage;
    use crate::open::replay::{self as open, Failure as Open};
    pub use crate::open::replay::{
        FailureKind as Why, FailureKind, FollowSummary as Followed, FollowSummary, Mismatch,
        NodeDifference, ReplaySummary as Replayed, ReplaySummary, StaleCheck as Doomed, StaleCheck,
    };

    klog_trace::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct Failure for Open {
            step: usize,
            line: usize,
            action: Option<Action> as open,
            why: FailureKind,
        }
    }

    impl Failure {
        delegate! {
            to Open;
            fn exit_code(self: &Self as open_ref) -> u8;
            fn result(self: &Self as open_ref) -> &'static str;
            fn headline(self: &Self as open_ref) -> String;
            fn report(self: &Self as open_ref, path: &str, disk: &str) -> String;
            fn describe(self: &Self as open_ref, name: &str) -> String;
        }

        renamed! { fn told => describe(self: &Self, name: &str) -> String; }
    }

    delegate! {
        to open;
        fn replay<D: Storage>(trace: &Trace as open_ref, stale_check: StaleCheck)
            -> Result<ReplaySummary, Box<Failure>> as open_error;
        fn replay_with_differences<D: Storage>(trace: &Trace as open_ref, stale_check: StaleCheck)
            -> Result<(ReplaySummary, Vec<NodeDifference>), Box<Failure>> as open_error;
        fn follow<D: Storage>(trace: &Trace as open_ref, enable_bugs: impl FnOnce())
            -> Result<FollowSummary, Box<Failure>> as open_error;
    }
}
