//! A job: a protocol, its bounds and its goals, and the choice of reductions for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use klog_protocol::Protocol;
use klog_terms::acks::weak_acks;
use klog_terms::bounds::Bounds;
use klog_terms::property::{Kind, Property};
use klog_terms::witness::Witness;
use levelwise::{Bound, ResumeError};
use schemars::JsonSchema;
use serde::Serialize;

use crate::system::System;
use crate::system::scope::Scope;
use crate::{
    Checks, Engine, Files, Goal, Identity, Limits, Reductions, SearchResult, Target, search_for,
};

/// What to run.
#[derive(Clone, Debug)]
#[non_exhaustive]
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
}

impl Job {
    /// A search for every safety property and witness, without reductions or expectations.
    pub fn new(scenario: impl Into<String>, protocol: Protocol, scope: impl Into<Scope>) -> Self {
        let Scope { bounds, failures, wrong_disks } = scope.into();
        Self {
            scenario: scenario.into(),
            protocol: protocol.facing(wrong_disks),
            bounds,
            failures,
            wrong_disks,
            only: None,
            asked: Checks::Safety,
            symmetry: false,
            expected: None,
            limits_after: Vec::new(),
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

    /// What the search covers.
    pub fn scope(&self) -> Scope {
        Scope::new(self.bounds.clone(), self.failures).with_wrong_disks(self.wrong_disks)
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

    /// The reductions are not known to be sound with wrong disks.
    fn reductions(&self, target: Target) -> Option<Reductions> {
        Reductions::of(&self.protocol, &self.bounds, target).filter(|_| self.wrong_disks.is_none())
    }

    /// Identifies the search, so that checkpoints and peers of a different one are rejected.
    pub fn identity(&self) -> Identity {
        let wrong_disks = self.scope().under(&self.protocol).wrong_disks;
        Identity::of(&Subject { wrong_disks, ..subject(self) }, self.only, self.symmetry)
    }
}

/// What a run must show. By default, every property holds.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Expectation {
    /// The properties that must be violated, each with the length of its shortest counterexample.
    pub violated: Vec<(Goal, usize)>,
    /// The run's only goal, if it has one. Nothing is then expected of other properties.
    pub only: Option<Goal>,
    /// Witnesses that must be found.
    pub witnesses: Vec<Witness>,
}

/// The bounds of a run.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "Within")]
pub enum RunBounds {
    /// The bounds of a scenario.
    Scenario(Bounds),
    /// The constants of a ported TLA+ module, by name.
    Twin(BTreeMap<&'static str, u8>),
}

/// What a run checks.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Subject {
    pub scenario: String,
    pub protocol: String,
    /// The names of the faults, then those of custom rules as `own:NAME`.
    pub faults: Vec<String>,
    /// Those of `faults` that the protocol's name does not stand for.
    pub added: Vec<String>,
    pub bounds: RunBounds,
    pub failures: Option<u8>,
    pub wrong_disks: Option<u8>,
}

/// What a job checks.
pub fn subject(job: &Job) -> Subject {
    Subject {
        scenario: job.scenario.clone(),
        protocol: job.protocol.name.clone(),
        faults: job.protocol.fault_names(),
        added: job.protocol.added(),
        bounds: RunBounds::Scenario(job.bounds.clone()),
        failures: job.failures,
        wrong_disks: job.wrong_disks,
    }
}

/// What a search of a ported TLA+ module checks.
pub fn twin_subject(
    module: &str,
    faults: Vec<String>,
    constants: BTreeMap<&'static str, u8>,
) -> Subject {
    Subject {
        scenario: "twin".to_owned(),
        protocol: module.to_owned(),
        added: faults.clone(),
        faults,
        bounds: RunBounds::Twin(constants),
        failures: None,
        wrong_disks: None,
    }
}

/// Runs a job, and returns the goals to report with what was found. An audit uses another
/// fingerprint seed, and does not memoize steps.
pub fn search(
    job: &Job,
    limits: &Limits,
    files: &Files,
    is_audit: bool,
) -> Result<(Vec<Goal>, SearchResult), ResumeError> {
    let is_erased = job.protocol.asymmetric_rule().is_none() || !job.can_rename_brokers();
    let make = if job.symmetry && is_erased { System::up_to_symmetry } else { System::with_seed };
    let system = make(job.protocol.clone(), job.scope(), is_audit.into());
    let target = job.target();
    let keeps_produces = job.symmetry && !target.reads_completed_produces();
    let system = if keeps_produces { system.keeping_produces() } else { system };
    let checks_all = job.symmetry && job.only.is_none();
    let system = if checks_all { system.skipping_idle_reports() } else { system };
    // Asked for alone, `one-copy-suffices` includes the stale truncation.
    let is_alone = matches!(target, Target::One(Goal::Violate(Property::OneCopySuffices)));
    let system = if is_alone { system } else { system.naming_stale_truncation() };
    let system = system.with_limits_after(&job.limits_after);
    let system = Arc::new(if is_audit { system.without_step_memo() } else { system });
    let mut goals = target.goals(&system);
    let reduces = job.symmetry && limits.engine == Engine::Levelwise && files.kept.is_none();
    let search = |target, files: &Files| {
        let reductions = job.reductions(target).filter(|_| reduces);
        search_for(&system, (target, reductions), limits, files)
    };
    let mut found = search(target, files)?;
    // A lost record must be reported even if the one requested property holds. Look for the loss in
    // a second search, because a combined search would continue after finding a violation.
    let may_lose = found.outside_claim > 0 || weak_acks(&job.bounds.acks).is_some();
    if may_hide_a_loss(target) && may_lose && found.figures.bound.is_none() {
        let files = Files { kept: None, ..files.clone() };
        let second = search(Target::One(DATA_LOSS), &files)?;
        if second.length(DATA_LOSS).is_some() {
            goals.push(DATA_LOSS);
        }
        found.figures.bound = second.figures.bound.filter(|bound| *bound != Bound::Goal);
        found.paths.extend(second.paths);
        found.unled.extend(second.unled);
    }
    Ok((goals, found))
}

const DATA_LOSS: Goal = Goal::Violate(Property::DataLoss);

/// Whether the target is a single property that can hold although a record is lost.
fn may_hide_a_loss(target: Target) -> bool {
    let Target::One(Goal::Violate(property)) = target else { return false };
    property.kind() == Kind::Always && property != Property::OneCopySuffices
}
