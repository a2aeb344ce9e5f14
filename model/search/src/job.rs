//! A job: a protocol, its bounds and its goals, and the choice of reductions for them.
//!
//! A *reduction* lets a search visit fewer states without changing its verdicts.

use std::sync::Arc;

use klog_model::Protocol;
use klog_model::rules::{Asked, Knowledge};
use klog_trace::Elections;
use klog_trace::acks::weak_acks;
use klog_trace::bounds::Bounds;
use klog_trace::property::{Kind, Property};
use klog_trace::witness::Witness;
use levelwise::{Bound, ResumeError};

use crate::system::System;
use crate::system::scope::Scope;
use crate::{
    Checks, Engine, Files, Goal, Identity, Limits, Reductions, SearchResult, Target, search_for,
    symbolic,
};

/// What to run.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Job {
    /// The scenario's name, for the report.
    pub scenario: String,
    pub protocol: Protocol,
    pub bounds: Bounds,
    /// See [`Scope::failures`].
    pub failures: Option<u8>,
    /// See [`Scope::wrong_disks`].
    pub wrong_disks: Option<u8>,
    /// See [`Scope::elections`].
    pub elections: Elections,
    /// Search only for the goal with this id, and stop at it; `None` checks all goals everywhere.
    pub only: Option<&'static str>,
    /// Whether to check progress too; ignored if `only` is set.
    pub asked: Checks,
    /// Whether to apply symmetry reduction.
    pub symmetry: bool,
    /// The expected results, if there are any.
    pub expected: Option<Expectation>,
    /// For some invariants, the number of states at which the search ends once that invariant is
    /// violated. Such a search is bounded by `violation`.
    pub limits_after: Vec<(Goal, u64)>,
    pub method: Method,
}

/// Whether a search stores each state, or sets of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Each state, with the [`Engine`] of the limits.
    Explicit,
    /// Sets, unless there is an [obstacle](Job::obstacle_to_sets).
    Symbolic,
    /// Like `Symbolic`, but only if the search turns out to be large.
    Automatic,
}

/// An automatic search becomes symbolic at this many states.
const LARGE: u64 = 2_000_000;

/// The fingerprint seed of an audit. Any other search has seed 0.
pub(crate) const AUDIT_SEED: u64 = 1;

impl Job {
    /// A search for every safety property and witness, without reductions or expectations.
    pub fn new(scenario: impl Into<String>, protocol: Protocol, scope: impl Into<Scope>) -> Self {
        let Scope { bounds, failures, wrong_disks, elections } = scope.into();
        Self {
            scenario: scenario.into(),
            protocol: protocol.facing(wrong_disks),
            bounds,
            failures,
            wrong_disks,
            elections,
            only: None,
            asked: Checks::Safety,
            symmetry: false,
            expected: None,
            limits_after: Vec::new(),
            method: Method::Explicit,
        }
    }

    /// Sets the only goal.
    #[must_use]
    pub fn only(self, only: Option<&'static str>) -> Self {
        Self { only, ..self }
    }

    /// Sets whether progress is checked.
    #[must_use]
    pub fn asked(self, asked: Checks) -> Self {
        Self { asked, ..self }
    }

    /// Sets whether symmetry reduction applies.
    #[must_use]
    pub fn symmetry(self, symmetry: bool) -> Self {
        Self { symmetry, ..self }
    }

    /// Sets the expected results.
    #[must_use]
    pub fn expected(self, expected: Option<Expectation>) -> Self {
        Self { expected, ..self }
    }

    /// Sets how states are stored.
    #[must_use]
    pub fn method(self, method: Method) -> Self {
        Self { method, ..self }
    }

    /// Names what this search needs, and a symbolic one cannot do.
    pub fn obstacle_to_sets(&self, limits: &Limits, files: &Files) -> Option<&'static str> {
        let is_unbounded = self.protocol.faults.iter().any(|fault| fault.info().is_unbounded);
        let obstacles = [
            (self.target().needs_graph(), "check progress"),
            (matches!(self.target(), Target::One(Goal::Witness(_))), "find the path to a witness"),
            (limits.states.is_some() || limits.depth.is_some(), "stop at a state or a depth"),
            (files.spill.is_some() || files.kept.is_some(), "keep states in files"),
            (limits.engine != Engine::Levelwise, "run on several machines"),
            (is_unbounded, "search a fault that has infinitely many states"),
            (self.protocol.rules().reads(Knowledge::Logs), "compare log ends in an election"),
        ];
        obstacles.into_iter().find_map(|(applies, obstacle)| applies.then_some(obstacle))
    }

    /// Whether the search is symbolic, at least if it is large. It then uses one thread.
    pub fn may_use_sets(&self, limits: &Limits, files: &Files) -> bool {
        // These reductions serve only the explicit engine.
        let is_reduced =
            (self.symmetry && self.can_rename_brokers()) || self.target().goal() == Some(ONE_COPY);
        let wants_sets =
            self.method == Method::Symbolic || (self.method == Method::Automatic && !is_reduced);
        wants_sets && self.obstacle_to_sets(limits, files).is_none()
    }

    /// Builds the system to search, with each reduction that is sound for this job. An audit uses
    /// another fingerprint seed, and does not memoize steps.
    ///
    /// Each of the methods that it calls on the system asks for one reduction, which takes effect
    /// only if the protocol and the bounds allow it. Renaming brokers is a separate reduction,
    /// which [`search`] applies.
    pub(crate) fn system(&self, is_audit: bool) -> System {
        // Symmetry reduction erases values that a changed rule may read. With such a rule, a search
        // that renames brokers does only that.
        let may_erase_values =
            self.protocol.asymmetric_rule().is_none() || !self.can_rename_brokers();
        let new_system = if self.symmetry && may_erase_values {
            System::up_to_symmetry
        } else {
            System::with_seed
        };
        let seed = if is_audit { AUDIT_SEED } else { 0 };
        let mut system = new_system(self.protocol.clone(), self.scope(), seed);

        let target = self.target();
        // Let a leader respond to a delayed produce without forgetting it. That step then changes
        // no state, so the order of the responses adds no states.
        if self.symmetry && !target.reads_completed_produces() {
            system = system.keeping_produces();
        }
        // Leave out a leader's report of its first records, once that report cannot matter.
        if self.symmetry && self.only.is_none() {
            system = system.skipping_idle_reports();
        }

        // `one-copy-suffices` says that a committed record is not lost while some broker has a
        // copy. In a *stale truncation*, a late fetch response removes that last copy. This is
        // reported under a property of its own, unless `one-copy-suffices` is asked for alone.
        let is_one_copy_alone = target.goal() == Some(ONE_COPY);
        if !is_one_copy_alone {
            system = system.naming_stale_truncation();
        }

        // Erase the queued metadata records that no rule reads, unless something else needs them.
        // The reductions for `one-copy-suffices`, for a loss and for renaming brokers read them. A
        // check of progress, which needs the state graph, counts their steps for fairness.
        let reduces_loss =
            may_hide_a_loss(target) && self.reductions(Target::One(DATA_LOSS)).is_some();
        let keeps_records =
            is_one_copy_alone || reduces_loss || self.can_rename_brokers() || target.needs_graph();
        if !keeps_records {
            system = system.erasing_unread();
        }

        let system = system.with_limits_after(&self.limits_after);
        if is_audit { system.without_step_memo() } else { system }
    }

    /// What the search covers.
    pub fn scope(&self) -> Scope {
        Scope::new(self.bounds.clone(), self.failures)
            .with_wrong_disks(self.wrong_disks)
            .with_elections(self.elections)
    }

    fn target(&self) -> Target {
        self.only.and_then(Goal::of).map_or(Target::All(self.asked), Target::One)
    }

    /// Whether [`Self::symmetry`] would treat the followers as interchangeable, in a search by
    /// [`Engine::Levelwise`] without a checkpoint. If so, the reduction is sound even with a
    /// [`Protocol::asymmetric_rule`].
    pub fn can_rename_brokers(&self) -> bool {
        self.reductions(self.target()).is_some()
    }

    fn reductions(&self, target: Target) -> Option<Reductions> {
        // Both fields are public, so a caller may have set them since the job was made.
        let protocol = self.protocol.clone().facing(self.wrong_disks);
        Reductions::of(&protocol, &self.bounds, target)
    }

    /// Identifies the search, so that checkpoints and peers of a different one are rejected.
    pub fn identity(&self) -> Identity {
        let wrong_disks = self.scope().under(&self.protocol).wrong_disks;
        Identity::of(&Subject { wrong_disks, ..subject(self) }, self.only, self.symmetry)
    }
}

/// What a run must show. By default, every property holds.
#[derive(Clone, Debug, Default)]
pub struct Expectation {
    /// The properties that must be violated, each with the length of its shortest counterexample.
    pub violated: Vec<(Goal, usize)>,
    /// The run's only goal, if it has one. Nothing is then expected of other properties.
    pub only: Option<Goal>,
    /// Witnesses that must be found.
    pub witnesses: Vec<Witness>,
}

/// What a run checks.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Subject {
    pub scenario: String,
    pub protocol: String,
    /// The names of the faults, then those of custom rules as `own:NAME`.
    pub faults: Vec<String>,
    /// Those of `faults` that the protocol's name does not stand for.
    pub added: Vec<String>,
    pub bounds: Bounds,
    pub failures: Option<u8>,
    pub wrong_disks: Option<u8>,
    pub elections: Elections,
}

/// What a job checks.
pub fn subject(job: &Job) -> Subject {
    Subject {
        scenario: job.scenario.clone(),
        protocol: job.protocol.name.clone(),
        faults: job.protocol.fault_names(),
        added: job.protocol.added(),
        bounds: job.bounds.clone(),
        failures: job.failures,
        wrong_disks: job.wrong_disks,
        elections: job.elections,
    }
}

/// What the search of a job has found.
#[derive(Clone, Debug)]
pub struct Findings {
    /// The goals to report.
    pub goals: Vec<Goal>,
    /// The paths to those that were hit, and the figures.
    pub found: SearchResult,
    /// The rules that the search has asked. They are noted only if the job has changed one.
    pub asked: Vec<&'static str>,
}

/// Runs a job. An audit uses another fingerprint seed, and does not memoize steps.
pub fn search(
    job: &Job,
    limits: &Limits,
    files: &Files,
    is_audit: bool,
) -> Result<Findings, ResumeError> {
    let asked = Arc::new(Asked::default());
    let mut job = job.clone();
    if !job.protocol.added().is_empty() {
        job.protocol = job.protocol.noting(&asked);
    }
    let system = Arc::new(job.system(is_audit));
    // Setting up the system asks some rules, which is no part of the search.
    asked.clear();

    let target = job.target();
    let mut goals = target.goals(&system);

    // Brokers are renamed only by the default engine, and only without a checkpoint.
    let reduces = job.symmetry && limits.engine == Engine::Levelwise && files.kept.is_none();
    let uses_sets = job.may_use_sets(limits, files);
    let search = |target, files: &Files| {
        if uses_sets {
            // A symbolic search begins explicitly, and changes to sets after this many states.
            let explicit_states = if job.method == Method::Symbolic { 1 } else { LARGE };
            return Ok(symbolic::search(&system, target, limits, explicit_states));
        }
        let reductions = job.reductions(target).filter(|_| reduces);
        search_for(&system, (target, reductions), limits, files)
    };
    let mut found = search(target, files)?;

    // A lost record must be reported even if the one requested property holds. Look for the loss in
    // a second search, because a combined search would continue after finding a violation.
    //
    // Such a loss needs acks below `all`, or more failures than replication tolerates, such as an
    // unclean election. `outside_claim` counts the states that follow such failures.
    let has_untolerated_failures = found.outside_claim > 0;
    let may_lose = has_untolerated_failures || weak_acks(&job.bounds.acks).is_some();
    let is_exhausted = found.figures.bound.is_none();
    if may_hide_a_loss(target) && may_lose && is_exhausted {
        // The checkpoint, `kept`, belongs to the first search.
        let files = Files { kept: None, ..files.clone() };
        let second = search(Target::One(DATA_LOSS), &files)?;
        if second.has_hit(DATA_LOSS) {
            goals.push(DATA_LOSS);
        }
        // `bound` says why a search ended early. Finding the loss leaves nothing undecided, so only
        // a real limit counts.
        found.figures.bound = second.figures.bound.filter(|bound| *bound != Bound::Goal);
        // A hit is listed with its path, or else without one: in `reached` by a symbolic search,
        // and in `unled` by a distributed one that has lost a worker.
        found.paths.extend(second.paths);
        found.reached.extend(second.reached);
        found.unled.extend(second.unled);
    }

    // A path must also be valid in a system that erases no metadata records.
    for (_, path) in &mut found.paths {
        system.restore_records(path);
    }
    Ok(Findings { goals, found, asked: asked.names() })
}

const ONE_COPY: Goal = Goal::Violate(Property::OneCopySuffices);
const DATA_LOSS: Goal = Goal::Violate(Property::DataLoss);

/// Whether the target is a single property that can hold although a record is lost.
fn may_hide_a_loss(target: Target) -> bool {
    let Target::One(Goal::Violate(property)) = target else { return false };
    property.kind() == Kind::Always && property != Property::OneCopySuffices
}
