//! The replay of a closed trace. A replay drives the real code through one run of the model, and
//! compares the two after each step.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. `delegate!` defines functions that call the open ones. A mark such as `as
//! open` converts an argument or a result: `as open_ref` converts an argument to its open type, and
//! `as open_error` converts the error of a result to its closed type. So `replay` has the body
//! `today::replay::<D>(&trace.to_open(), stale_check).map_err(|error| released(&error))`.
//!
//! `closed!` defines a type together with those conversions. `renamed!` defines deprecated names:
//! `fn old => new` calls `new`.

use klog_terms::compat::{Action, Trace};

use crate::adapter::Storage;
use crate::replay::{self as today, Failure as Open};
pub use crate::replay::{
    FailureKind as Why, FailureKind, FollowSummary as Followed, FollowSummary, Mismatch,
    NodeDifference, ReplaySummary as Replayed, ReplaySummary, StaleCheck as Doomed, StaleCheck,
};

klog_terms::closed! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Failure for Open {
        step: usize,
        line: usize,
        action: Option<Action> as open,
        why: FailureKind,
    }
}

impl Failure {
    klog_terms::delegate! {
        to Open;
        fn exit_code(self: &Self as open_ref) -> u8;
        fn result(self: &Self as open_ref) -> &'static str;
        fn headline(self: &Self as open_ref) -> String;
        fn report(self: &Self as open_ref, path: &str, disk: &str) -> String;
        fn describe(self: &Self as open_ref, name: &str) -> String;
    }

    klog_terms::renamed! { fn told => describe(self: &Self, name: &str) -> String; }
}

klog_terms::delegate! {
    to today;
    fn replay<D: Storage>(trace: &Trace as open_ref, stale_check: StaleCheck)
        -> Result<ReplaySummary, Box<Failure>> as open_error;
    fn replay_with_differences<D: Storage>(trace: &Trace as open_ref, stale_check: StaleCheck)
        -> Result<(ReplaySummary, Vec<NodeDifference>), Box<Failure>> as open_error;
    fn follow<D: Storage>(trace: &Trace as open_ref, enable_bugs: impl FnOnce())
        -> Result<FollowSummary, Box<Failure>> as open_error;
}
