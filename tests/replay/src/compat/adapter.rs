//! The cluster that takes closed actions. A cluster is a set of real brokers and a real controller,
//! which are driven through the steps of one of the model's traces.
//!
//! A *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. `delegate!` defines functions that call the open ones. A mark such as `as
//! open` converts an argument or a result, and `as inner_ref` unwraps `self`. For example, the
//! entry `fn observe(self: &Self as inner_ref, id: Node) -> R as open;` has the body
//! `released(&Open::observe(&self.0, id))`. `renamed!` defines deprecated names: `fn old => new`
//! calls `new`.

use std::sync::Arc;

use klog::disk::MemDisk;
use klog_terms::compat::action::Node;
use klog_terms::compat::trace::{Bounds, DiscardedMessage};
use klog_terms::compat::{
    Action, BrokerView, ControllerView, Envelope, Step, Trace, World, open_world,
};
use klog_terms::{MetadataVersion, RuleSet};

use crate::adapter::{self as today, Cluster as Open};
pub use crate::adapter::{
    AdapterError, CrashKind, FingerprintScope, FrameId, IdleSource, InFlightMessage, Memo,
    PollResult, SnapshotDisk, StepOutput, Storage,
};
pub use {
    AdapterError as Fault, CrashKind as End, FingerprintScope as Look, FrameId as Frame,
    IdleSource as Idle, InFlightMessage as Flying, PollResult as Fetched, Recovery as Recovered,
    SnapshotDisk as Journal, StepOutput as Seen,
};

klog_terms::closed! {
    #[derive(Debug)]
    pub struct Recovery for today::Recovery {
        view: BrokerView as open,
        clean: bool,
        moments: Vec<MemDisk>,
    }
}

klog_terms::delegate! {
    to today;
    fn recover(disk: MemDisk, id: Node) -> Result<Recovery, AdapterError> as open;
}

#[non_exhaustive]
pub struct Cluster<D: Storage>(#[doc(hidden)] pub Open<D>);

impl<D: Storage> Clone for Cluster<D>
where
    D::Home: Clone,
{
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<D: Storage> Cluster<D> {
    /// Creates a cluster with the rules of the release, which are those of klog's second metadata
    /// version. Later rules complete a reassignment in a step for which there is no closed action.
    pub fn new(bounds: &Bounds) -> Result<Self, AdapterError> {
        let wrong_disks = 0;
        Open::under(RuleSet::plain_at(MetadataVersion::V2), bounds, wrong_disks).map(Self)
    }

    klog_terms::delegate! {
        to Open;
        fn for_trace(trace: &Trace as open_ref) -> Result<Self, AdapterError> as wrapped;
        fn apply(self: &mut Self as inner_mut, step: &Step as open_ref, idle: IdleSource)
            -> Result<StepOutput, AdapterError>;
        fn step(self: &mut Self as inner_mut, action: Action as open, is_idle: Option<bool>)
            -> Result<StepOutput, AdapterError>;
        fn brokers(self: &Self as inner_ref) -> Node;
        fn produced(self: &Self as inner_ref) -> u16;
        fn may_have_changed(self: &Self as inner_ref, id: Node) -> bool;
        fn is_running(self: &Self as inner_ref, id: Node) -> bool;
        fn unread(self: &Self as inner_ref, id: Node) -> usize;
        fn has_metadata(self: &Self as inner_ref, id: Node) -> bool;
        fn poll(self: &mut Self as inner_mut, broker: Node, position: u8)
            -> Result<PollResult, AdapterError>;
        fn in_flight(self: &Self as inner_ref) -> impl Iterator<Item = &Envelope>;
        fn in_flight_messages(self: &Self as inner_ref)
            -> impl Iterator<Item = InFlightMessage<'_>>;
        fn drop_abandoned_fetches(self: &mut Self as inner_mut, id: Node)
            -> Result<(), AdapterError>;
        fn observe(self: &Self as inner_ref, id: Node) -> Result<BrokerView, AdapterError> as open;
        fn observe_controller(self: &Self as inner_ref)
            -> Result<ControllerView, AdapterError> as open;
        fn discard(self: &mut Self as inner_mut, discarded: &[DiscardedMessage])
            -> Result<(), AdapterError>;
        fn recheck_stale(self: &Self as inner_ref) -> Result<usize, AdapterError>;
    }

    #[must_use]
    pub fn with_memo(self, memo: Arc<Memo<D>>) -> Self {
        Self(self.0.with_memo(memo))
    }

    pub fn check_consumers(&self, model: &impl World) -> Result<(), AdapterError> {
        self.0.check_consumers(&open_world(model))
    }

    klog_terms::renamed! {
        fn take => step(self: &mut Self, action: Action, is_idle: Option<bool>)
            -> Result<StepOutput, AdapterError>;
        fn flying => in_flight_messages(self: &Self) -> impl Iterator<Item = InFlightMessage<'_>>;
        fn give_up => drop_abandoned_fetches(self: &mut Self, id: Node) -> Result<(), AdapterError>;
        fn runs => is_running(self: &Self, id: Node) -> bool;
        fn try_doomed_again => recheck_stale(self: &Self) -> Result<usize, AdapterError>;
    }
}

impl Cluster<MemDisk> {
    klog_terms::delegate! {
        to Open;
        fn fingerprint(self: &Self as inner_ref, scope: FingerprintScope) -> u64;
    }
}

impl Cluster<SnapshotDisk> {
    klog_terms::delegate! {
        to Open;
        fn take_snapshots(self: &mut Self as inner_mut, id: Node) -> Vec<MemDisk>;
        fn flushed(self: &Self as inner_ref, id: Node) -> Option<u64>;
    }

    klog_terms::renamed! {
        fn moments => take_snapshots(self: &mut Self, id: Node) -> Vec<MemDisk>;
    }
}

impl SnapshotDisk {
    klog_terms::renamed! { fn take_moments => take_snapshots(self: &mut Self) -> Vec<MemDisk>; }
}

impl CrashKind {
    klog_terms::renamed! { fn of => apply(self: Self, disk: &MemDisk) -> MemDisk; }
}

impl<D: Storage> Open<D> {
    /// Like [`Self::under`]. `wrong_disks` says how many disks may lose records unnoticed. Any
    /// number, even 0, also turns on klog's *safeguards* against such disks.
    #[doc(hidden)]
    pub fn within(
        bounds: &Bounds,
        wrong_disks: Option<u8>,
        metadata_version: MetadataVersion,
    ) -> Result<Self, AdapterError> {
        let rule_set = RuleSet::plain_at(metadata_version).facing(wrong_disks);
        Self::under(rule_set, bounds, wrong_disks.unwrap_or(0))
    }
}
