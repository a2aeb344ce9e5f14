//! Searches a ported TLA+ module, and builds the same report as for any other run.
//!
//! The *twin* is the Rust port of a public TLA+ module. A search runs on one of two engines,
//! `levelwise` or its distributed variant on timely, and with or without symmetry reduction. The
//! distributed engine gives a path as *ordinals*: the index of each step's action among the enabled
//! ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use klog_terms::property::Kind;
use levelwise::{Hit, Outcome, PackedSpace, ReducedSpace, ResumeError, Symmetric, Until, replay};

use super::async_isr::AsyncIsr;
use super::{Action, OutOfRange, Twin, async_isr};
use crate::report::{self, Report, Row, Subject};
use klog_search::{Engine, Files, Identity, Limits, Statistics, across};

/// A TLA+ module with its constants, optionally with one guard removed.
#[derive(Clone, Copy, Debug)]
pub enum Spec {
    /// One of [`super::MODULES`].
    Ladder(Twin),
    /// The AsyncIsr module, which has its own variables and actions.
    AsyncIsr(AsyncIsr),
}

/// What to run.
#[derive(Clone, Debug)]
pub struct Job {
    /// The specification to search.
    pub module: Spec,
    /// Check only this property and stop at its first violation. With `None`, check every property
    /// that the module is expected to satisfy, in all states.
    pub only: Option<&'static str>,
    /// Whether to apply symmetry reduction over replica ids.
    pub symmetry: bool,
}

impl Spec {
    /// The name of AsyncIsr on the command line.
    pub const ASYNC_ISR: &'static str = "async-isr";

    /// Checks that the constants fit the state representation.
    pub fn check(&self) -> Result<(), OutOfRange> {
        match self {
            Self::Ladder(twin) => twin.constants.check(),
            Self::AsyncIsr(twin) => twin.check(),
        }
    }

    /// The module's name on the command line.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Ladder(twin) => twin.module.name,
            Self::AsyncIsr(_) => Self::ASYNC_ISR,
        }
    }

    /// The invariants expected to hold when no guard is removed.
    fn holds(&self) -> Vec<&'static str> {
        match self {
            Self::Ladder(twin) => {
                twin.module.holds.iter().map(|property| property.name()).collect()
            }
            Self::AsyncIsr(_) => AsyncIsr::HOLDS.iter().map(|property| property.name()).collect(),
        }
    }

    fn without(&self) -> Option<&'static str> {
        match self {
            Self::Ladder(twin) => twin.without.map(super::Guard::name),
            Self::AsyncIsr(twin) => twin.without.map(async_isr::Guard::name),
        }
    }

    fn constants(&self) -> BTreeMap<&'static str, u8> {
        match self {
            Self::Ladder(twin) => BTreeMap::from([
                ("replicas", twin.constants.replicas),
                ("log_size", twin.constants.log_size),
                ("max_records", twin.constants.max_records),
                ("max_leader_epoch", twin.constants.max_leader_epoch),
            ]),
            Self::AsyncIsr(twin) => BTreeMap::from([
                ("replicas", twin.replicas),
                ("max_offset", twin.max_offset),
                ("max_version", twin.max_version),
            ]),
        }
    }

    fn subject(&self) -> Subject {
        let faults = Vec::from_iter(self.without().map(|guard| format!("without-{guard}")));
        klog_search::job::twin_subject(self.name(), faults, self.constants())
    }
}

impl Job {
    /// Identifies the search, so that checkpoints and peers of a different one are rejected.
    pub fn identity(&self) -> Identity {
        Identity::of(&self.module.subject(), self.only, self.symmetry)
    }
}

/// Runs a module. Fails if the search cannot start.
pub fn run(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
    run_with_seed(job, limits, files, 0)
}

/// Runs a module twice with different fingerprint seeds, and reports whether the results agree.
pub fn run_twice(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
    let first = run(job, limits, files)?;
    Ok(first.audited_by(&run_with_seed(job, limits, files, 1)?))
}

fn run_with_seed(
    job: &Job,
    limits: &Limits,
    files: &Files,
    seed: u64,
) -> Result<Report, ResumeError> {
    match job.module {
        Spec::Ladder(twin) => {
            let guards: Vec<_> = twin.module.guards.iter().map(|guard| guard.name()).collect();
            let names = Names { kinds: Action::KINDS, guards: &guards };
            run_model(job, twin, names, limits, files, seed)
        }
        Spec::AsyncIsr(twin) => {
            let guards = [AsyncIsr::BLOCKING_GUARD.name()];
            let names = Names { kinds: async_isr::Action::KINDS, guards: &guards };
            run_model(job, twin, names, limits, files, seed)
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "it measures how long a run takes")]
fn run_model<M>(
    job: &Job,
    model: M,
    names: Names<'_>,
    limits: &Limits,
    files: &Files,
    seed: u64,
) -> Result<Report, ResumeError>
where
    M: Symmetric + Send + Sync + Clone + 'static,
    M::Renaming: 'static,
    M::Action: Clone + std::fmt::Display,
{
    let started = Instant::now();
    let checked = match job.only {
        Some(only) => vec![only],
        None => job.module.holds(),
    };
    // The engine takes the properties to check as a bit mask.
    let properties = model.properties();
    let goal_bit = |(n, property): (usize, &stateright::Property<M>)| {
        if checked.contains(&property.name) { 1 << n } else { 0 }
    };
    let goals: u64 = properties.iter().enumerate().map(goal_bit).sum();
    // A search for one property stops at its first violation.
    let until = if job.only.is_some() { Until::AllHit } else { Until::Exhausted };
    let options = limits.options(goals, until);

    let labels = |path: Vec<M::Action>| path.iter().map(ToString::to_string).collect::<Vec<_>>();
    let builder = ReportBuilder { job, checked, names, started };

    // Each combination has its own type of state space, and its own way to recover a path.
    if limits.engine == Engine::Timely && job.symmetry {
        let space = Arc::new(ReducedSpace::new(model, seed));
        let outcome = across::of_space(&space, goals, until, limits);
        let path = |ordinals: &[u16]| space.path_along(ordinals);
        let describe = |ordinals: &[u16]| labels(path(ordinals).expect(DETERMINISTIC));
        Ok(builder.across(&outcome, describe))
    } else if limits.engine == Engine::Timely {
        let space = Arc::new(PackedSpace::new(model).with_seed(seed));
        let outcome = across::of_space(&space, goals, until, limits);
        let path = |ordinals: &[u16]| replay(&*space, ordinals).expect(DETERMINISTIC);
        Ok(builder.across(&outcome, |ordinals| labels(path(ordinals).into_actions())))
    } else if job.symmetry {
        let space = ReducedSpace::new(model, seed);
        let outcome = files.search(&space, options, &limits.watch)?;
        let describe = |hit| labels(space.path(&outcome, hit).expect(DETERMINISTIC));
        Ok(builder.report(&outcome, describe))
    } else {
        let space = PackedSpace::new(model).with_seed(seed);
        let outcome = files.search(&space, options, &limits.watch)?;
        let path = |hit| outcome.path(&space, hit).expect(DETERMINISTIC);
        Ok(builder.report(&outcome, |hit| labels(path(hit).into_actions())))
    }
}

const DETERMINISTIC: &str = "the model is deterministic";

/// The names of a module's kinds of action and of its guards, in the order of the engine's counts.
#[derive(Clone, Copy)]
struct Names<'a> {
    kinds: &'a [&'static str],
    guards: &'a [&'static str],
}

/// The counterexample to a property.
struct Counterexample {
    steps: usize,
    /// One sentence for each step, if the path is known.
    sentences: Option<Vec<String>>,
}

/// What a report needs apart from the search outcome.
struct ReportBuilder<'a> {
    job: &'a Job,
    checked: Vec<&'static str>,
    names: Names<'a>,
    started: Instant,
}

impl ReportBuilder<'_> {
    /// Builds the report of a search by `levelwise`.
    fn report(&self, outcome: &Outcome, describe: impl Fn(Hit) -> Vec<String>) -> Report {
        let hit = |id: &str| {
            let hit = outcome.hit(id)?;
            Some(Counterexample { steps: hit.steps(), sentences: Some(describe(hit)) })
        };
        self.assemble(Statistics::of(outcome, &describe), hit)
    }

    /// Builds the report of a distributed search by `levelwise-timely`.
    fn across(
        &self,
        outcome: &levelwise_timely::Outcome,
        describe: impl Fn(&[u16]) -> Vec<String>,
    ) -> Report {
        let hit = |id: &str| {
            let hit = outcome.hit(id)?;
            let sentences = hit.ordinals.as_deref().map(&describe);
            Some(Counterexample { steps: hit.steps, sentences })
        };
        self.assemble(Statistics::across(outcome, &describe), hit)
    }

    /// Builds the report. For a violated property, `hit` returns the counterexample.
    fn assemble(
        &self,
        figures: Statistics,
        hit: impl Fn(&str) -> Option<Counterexample>,
    ) -> Report {
        let has_every_guard = self.job.module.without().is_none();
        let holds = self.job.module.holds();
        let row = |&id: &&'static str| {
            let hit = hit(id);
            let expected = has_every_guard && holds.contains(&id);
            Row {
                id,
                kind: Kind::Always.name(),
                result: report::Outcome::of(Kind::Always, hit.is_some(), figures.bound.is_none()),
                expected: expected.then_some(report::Outcome::Holds),
                expected_steps: None,
                steps: hit.as_ref().map(|hit| hit.steps),
                round_from: None,
                trace: None,
                path: None,
                told: hit.and_then(|hit| hit.sentences),
            }
        };

        let rows = self.checked.iter().map(row).collect();
        let subject = self.job.module.subject();
        let Names { kinds, guards } = self.names;
        let report = Report::new(subject, figures, (kinds, guards), rows, self.started);
        Report { symmetry: self.job.symmetry, ..report }
    }
}
