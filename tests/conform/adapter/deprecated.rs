//! The former names of renamed items, by the module that re-exports them.

#![allow(missing_docs, reason = "the deprecation note names the documented item")]

pub mod adapter {
    use klog::disk::MemDisk;
    use klog_trace::Action;
    use klog_trace::action::Node;

    use crate::adapter::{
        AdapterError, Cluster, CrashKind, FrameId, InFlightMessage, PollResult, Recovery,
        SnapshotDisk, StepOutput, Storage,
    };
    pub use crate::adapter::{
        AdapterError as Fault, CrashKind as End, FingerprintScope as Look, IdleSource as Idle,
    };

    #[deprecated(note = "renamed to `PollResult`")]
    pub type Fetched = PollResult;
    #[deprecated(note = "renamed to `InFlightMessage`")]
    pub type Flying<'a> = InFlightMessage<'a>;
    #[deprecated(note = "renamed to `FrameId`")]
    pub type Frame = FrameId;
    #[deprecated(note = "renamed to `SnapshotDisk`")]
    pub type Journal = SnapshotDisk;
    #[deprecated(note = "renamed to `Recovery`")]
    pub type Recovered = Recovery;
    #[deprecated(note = "renamed to `StepOutput`")]
    pub type Seen = StepOutput;

    impl<D: Storage> Cluster<D> {
        #[deprecated(note = "renamed to `step`")]
        pub fn take(
            &mut self,
            action: Action,
            is_idle: Option<bool>,
        ) -> Result<StepOutput, AdapterError> {
            self.step(action, is_idle)
        }

        #[deprecated(note = "renamed to `in_flight_messages`")]
        pub fn flying(&self) -> impl Iterator<Item = InFlightMessage<'_>> {
            self.in_flight_messages()
        }

        #[deprecated(note = "renamed to `drop_abandoned_fetches`")]
        pub fn give_up(&mut self, id: Node) -> Result<(), AdapterError> {
            self.drop_abandoned_fetches(id)
        }

        #[deprecated(note = "renamed to `is_running`")]
        pub fn runs(&self, id: Node) -> bool {
            self.is_running(id)
        }

        #[deprecated(note = "renamed to `recheck_stale`")]
        pub fn try_doomed_again(&self) -> Result<usize, AdapterError> {
            self.recheck_stale()
        }
    }

    impl Cluster<SnapshotDisk> {
        #[deprecated(note = "renamed to `take_snapshots`")]
        pub fn moments(&mut self, id: Node) -> Vec<MemDisk> {
            self.take_snapshots(id)
        }
    }

    impl SnapshotDisk {
        #[deprecated(note = "renamed to `take_snapshots`")]
        pub fn take_moments(&mut self) -> Vec<MemDisk> {
            self.take_snapshots()
        }
    }

    impl CrashKind {
        #[deprecated(note = "renamed to `apply`")]
        pub fn of(self, disk: &MemDisk) -> MemDisk {
            self.apply(disk)
        }
    }
}

pub mod class {
    use crate::class::{Class, uncovered_values};

    #[deprecated(note = "renamed to `uncovered_values`")]
    pub fn never<'a>(classes: impl Iterator<Item = &'a Class>) -> (Vec<String>, usize) {
        uncovered_values(classes)
    }
}

pub mod core_set {
    use crate::core_set::ClassifiedPath;

    #[deprecated(note = "renamed to `ClassifiedPath`")]
    pub type Way = ClassifiedPath;

    // TEMPORARY: crate-private names that `kafka` still uses. Delete to the end of the module.
    use klog_trace::Acks;
    use klog_trace::trace::{Bounds, Budget};

    #[deprecated(note = "renamed to `widened`")]
    pub(crate) fn wide(bounds: &Bounds) -> Bounds {
        crate::core_set::widened(bounds)
    }

    #[deprecated(note = "renamed to `with_budgets`")]
    pub(crate) fn within(
        bounds: &Bounds,
        records: u8,
        acks: Vec<Acks>,
        of: impl Fn(Budget) -> u8,
    ) -> Bounds {
        crate::core_set::with_budgets(bounds, records, acks, of)
    }
}

pub mod corrupt {
    use klog_trace::Trace;
    use serde_json::Value;

    pub use crate::corrupt::Detection as Noticed;
    use crate::corrupt::{
        Change, Corruption, Detection, LocatedChange, detect, step_corruptions, value_corruptions,
    };

    #[deprecated(note = "renamed to `LocatedChange`")]
    pub type Done = LocatedChange;
    #[deprecated(note = "renamed to `Corruption`")]
    pub type Off = Corruption;

    #[deprecated(note = "renamed to `value_corruptions`")]
    pub fn one_place_off(root: &Value) -> Vec<Corruption> {
        value_corruptions(root)
    }

    #[deprecated(note = "renamed to `step_corruptions`")]
    pub fn one_step_off(trace: &Trace) -> Vec<(Change, Trace)> {
        step_corruptions(trace)
    }

    #[deprecated(note = "renamed to `detect`")]
    pub fn judge(text: &str, original: &Trace) -> Option<Detection> {
        detect(text, original)
    }
}

pub mod cover {
    use klog_model::system::System;
    use klog_trace::Action;

    use crate::cover::{CoverSummary, replay_paths};

    #[deprecated(note = "renamed to `CoverSummary`")]
    pub type Driven = CoverSummary;

    #[deprecated(note = "renamed to `replay_paths`")]
    pub fn drive<D: crate::adapter::Storage>(
        system: &System,
        scenario: &str,
        paths: &[Vec<Action>],
        threads: usize,
    ) -> CoverSummary {
        replay_paths::<D>(system, scenario, paths, threads)
    }
}

pub mod crash_points {
    use klog_trace::Trace;

    pub use crate::crash_points::CrashPointError as Ended;
    use crate::crash_points::{BadRecovery, CrashPointCounts, CrashPointError, check};

    #[deprecated(note = "renamed to `CrashPointCounts`")]
    pub type Looked = CrashPointCounts;
    #[deprecated(note = "renamed to `BadRecovery`")]
    pub type Wrong = BadRecovery;

    #[deprecated(note = "renamed to `check`")]
    pub fn look(trace: &Trace) -> Result<CrashPointCounts, CrashPointError> {
        check(trace)
    }
}

pub mod exempt {
    pub use crate::exempt::Treatment as Fate;
}

pub mod lockstep {
    use crate::lockstep::WalkSummary;

    #[deprecated(note = "renamed to `WalkSummary`")]
    pub type Walked = WalkSummary;
}

pub mod nearest {
    use crate::nearest::NearestStep;

    #[deprecated(note = "renamed to `NearestStep`")]
    pub type Nearest = NearestStep;
}

pub mod own {
    use crate::own::{CheckReport, ConsumerOffsets, Diagnosis, KnownBug, Violation};

    #[deprecated(note = "renamed to `CheckReport`")]
    pub type Checked = CheckReport;
    #[deprecated(note = "renamed to `ConsumerOffsets`")]
    pub type Consumers = ConsumerOffsets;
    #[deprecated(note = "renamed to `Diagnosis`")]
    pub type Found = Diagnosis;
    #[deprecated(note = "renamed to `Violation`")]
    pub type Loss = Violation;
    #[deprecated(note = "renamed to `KnownBug`")]
    pub type Mistake = KnownBug;
}

pub mod replay {
    use crate::replay::{Failure, FollowSummary, ReplaySummary};
    pub use crate::replay::{FailureKind as Why, StaleCheck as Doomed};

    #[deprecated(note = "renamed to `FollowSummary`")]
    pub type Followed = FollowSummary;
    #[deprecated(note = "renamed to `ReplaySummary`")]
    pub type Replayed = ReplaySummary;

    impl Failure {
        #[deprecated(note = "renamed to `describe`")]
        pub fn told(&self, name: &str) -> String {
            self.describe(name)
        }
    }
}

pub mod script {
    use klog_model::row::Whole;
    use klog_model::system::Outcome;
    use klog_trace::{Action, Trace};

    use crate::script::{TraceBuilder, with_fingerprint};

    #[deprecated(note = "renamed to `TraceBuilder`")]
    pub type Scribe<'a> = TraceBuilder<'a>;

    #[deprecated(note = "renamed to `with_fingerprint`")]
    pub fn sign(trace: Trace) -> Trace {
        with_fingerprint(trace)
    }

    impl TraceBuilder<'_> {
        #[deprecated(note = "renamed to `build`")]
        pub fn write(
            &self,
            actions: impl IntoIterator<Item = Action>,
            visit: impl FnMut(&Whole<'_>, Action, &Outcome<'_>),
        ) -> Trace {
            self.build(actions, visit)
        }
    }
}
