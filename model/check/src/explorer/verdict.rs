//! The verdict on a changed protocol, from the searches and walks of `check run`.
//!
//! It takes a moment if the change loses a record, and a minute if it does not. So a [`Judge`]
//! works in the background, while the page asks how far it has come.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use klog_model::Protocol;
use klog_search::report::walks;
use klog_search::report::{Outcome, Report, run};
use klog_search::scenario::by_name;
use klog_search::system::scope::Scope;
use klog_search::text::thousands;
use klog_search::{Checks, Files, Limits, Observer};
use klog_trace::property::Property::CommittedSurvives;
use levelwise::panic_message;

use super::link::StepCode;
use super::models::ModelSide;
use super::navigator::{CachingNavigator, Navigator as _};
use crate::account::Account;
use crate::account::conclusion::{Conclusion, Violated};
use crate::parallel::threads;
use crate::screen::{counted, listed};
use crate::sweep::{self, Stage, Sweep};
use crate::{given, question, refusal, subject};

/// The limit of a search that looks only for a loss, where one is likely.
const QUICK_STATES: u64 = 150_000;

/// The limit of every other search.
const MAX_STATES: u64 = 3_000_000;

/// The number of verdicts that are remembered.
const MAX_TRIALS: usize = 64;

pub enum Verdict {
    Fails(Box<Counterexample>),
    /// Says what was searched.
    Passes(String),
    /// Says why the searches show nothing either way.
    Undecided(String),
    Cancelled,
}

pub struct Counterexample {
    pub scenario: String,
    pub scope: Scope,
    pub path: Vec<StepCode>,
    pub account: Option<Account>,
    /// The property that the search has found the path for.
    pub property: &'static str,
    /// The same property, unless the path only loses a record outside the guarantee.
    pub violated: Option<String>,
}

/// How far the searches have come.
#[derive(Default)]
pub struct Progress {
    pub states: AtomicU64,
    pub expected_states: AtomicU64,
    pub is_cancelled: Arc<AtomicBool>,
}

/// Judges a protocol. It begins with `first_stage`, the cluster of the page, or else with the main
/// story's.
pub fn judge(protocol: &Protocol, first_stage: Option<Stage>, progress: &Arc<Progress>) -> Verdict {
    let sweep =
        Sweep { protocol: protocol.clone(), only: None, checks: Checks::Progress, symmetry: true };
    let for_loss = Sweep { only: Some(CommittedSurvives.id()), ..sweep.clone() };

    let first_stage = first_stage.or_else(|| Some(by_name(question::SCENARIO)?.into()));
    // `likely_stages` are the scenarios that expose known bugs in the changed rules, and the walks.
    let likely: Vec<Stage> = first_stage.into_iter().chain(for_loss.likely_stages()).collect();
    // The stages keep their usual sizes. The large ones, of any two failures, are left to `check
    // run`.
    let mut stages = sweep.stages(&|bounds| bounds, None);
    stages.retain(|stage| !stage.is_large());
    progress.expected_states.store(stages.iter().map(|stage| stage.size).sum(), Relaxed);

    // First look briefly for a loss where one is likely, and only then check everything.
    let mut runs = search(&for_loss, likely, QUICK_STATES, progress);
    if !runs.iter().any(|run| sweep::hits(run, CommittedSurvives.id())) {
        progress.states.store(0, Relaxed);
        runs = search(&sweep, stages, MAX_STATES, progress);
    }

    // `decisive` returns the run with the worst finding.
    let found = sweep::decisive(&runs).and_then(|report| counterexample(protocol, report));
    match found {
        Some(found) => Verdict::Fails(Box::new(found)),
        None if progress.is_cancelled.load(Relaxed) => Verdict::Cancelled,
        None => match without_counterexample(&runs) {
            Verdict::Passes(claim) => {
                gap_in_pass(protocol, &runs).map_or(Verdict::Passes(claim), Verdict::Undecided)
            }
            verdict => verdict,
        },
    }
}

/// Says why searches without a violation show too little about the changes, if they do.
fn gap_in_pass(protocol: &Protocol, runs: &[Report]) -> Option<String> {
    let changes: Vec<_> = protocol.added().iter().map(|part| given::replaced_by(part)).collect();
    let why = match given::unasked(&changes, runs).first() {
        Some(rule) => format!("But no search has asked the rule `{rule}`."),
        None => given::needs_full_interleaving(protocol)?,
    };
    Some(format!("No violation was found. {why}"))
}

fn search(sweep: &Sweep, stages: Vec<Stage>, limit: u64, progress: &Arc<Progress>) -> Vec<Report> {
    let limits = Limits {
        states: Some(limit),
        interrupted: Arc::clone(&progress.is_cancelled),
        threads: threads(None),
        ..Limits::default()
    };

    let runs = sweep.run_in(stages, &limits, &mut |job, limits| {
        let earlier = progress.states.load(Relaxed);
        let shared = Arc::clone(progress);
        let watch = Observer::by(move |now| shared.states.store(earlier + now.unique, Relaxed));

        let report = run(job, &Limits { watch, ..limits.clone() }, &Files::default())?;
        progress.states.store(earlier + report.unique, Relaxed);
        Ok(report)
    });
    runs.expect("only files can fail")
}

fn counterexample(protocol: &Protocol, report: &Report) -> Option<Counterexample> {
    let loss = report.violated().find(|row| row.id == CommittedSurvives.id());
    let violation = loss.or_else(|| report.violated().min_by_key(|row| row.steps));
    let row = violation.or(sweep::new_loss(report))?;
    let actions = row.path.as_ref()?;

    let scope = report.scope();
    let navigator =
        CachingNavigator::new(ModelSide::of(protocol.clone(), &report.scenario, scope.clone()));
    let path: Vec<StepCode> = actions.iter().copied().map(StepCode::of).collect();
    let violated = (row.result == Outcome::Violated)
        .then(|| Violated { property: row.id.to_owned(), rules: navigator.name().to_owned() });
    let ending = Conclusion::of(&navigator, &path, violated.as_ref()).ending;

    Some(Counterexample {
        scenario: report.scenario.clone(),
        scope,
        path,
        account: ending.account().cloned(),
        violated: violated.map(|violated| violated.property),
        property: row.id,
    })
}

fn without_counterexample(runs: &[Report]) -> Verdict {
    if let Some(panic) = runs.iter().rev().find_map(|run| run.panic.as_ref()) {
        return refused(&panic.message);
    }
    if let Some(run) = sweep::decisive(runs) {
        let scenario = &run.scenario;
        return Verdict::Undecided(format!(
            "Nothing is lost, but in the scenario {scenario} these rules prevent what should be \
             possible, such as a successful write. `check run` says what."
        ));
    }

    let searches = || runs.iter().filter(|run| run.scenario != walks::SCENARIO);
    let count = counted(searches().count(), "scenario");
    let states = thousands(searches().map(|run| run.unique).sum());
    let unchecked = match searches().next().map(subject::unchecked_invariants) {
        Some(names) if !names.is_empty() => format!(" That leaves out {}.", listed(&names)),
        _ => String::new(),
    };
    let bounded = searches().filter(|run| !run.exhausted());
    match bounded.map(|run| run.scenario.as_str()).collect::<Vec<_>>().join(", ") {
        names if names.is_empty() => Verdict::Passes(format!(
            "No property is violated in {count} with {states} states, all exhausted, or in random \
             walks through larger clusters.{unchecked} `check run` also tries any two failures."
        )),
        names => Verdict::Undecided(format!(
            "No violation was found in {count}, but the search of {names} was bounded. \
             `check run` searches further."
        )),
    }
}

fn refused(message: &str) -> Verdict {
    Verdict::Undecided(refusal::sentence(message).unwrap_or_else(|| message.to_owned()))
}

/// The work on one verdict.
#[derive(Default)]
pub struct Trial {
    pub progress: Arc<Progress>,
    pub verdict: OnceLock<Verdict>,
}

impl Trial {
    pub fn cancel(&self) {
        self.progress.is_cancelled.store(true, Relaxed);
        let _ = self.verdict.set(Verdict::Cancelled);
    }

    fn is_cancelled(&self) -> bool {
        matches!(self.verdict.get(), Some(Verdict::Cancelled))
    }
}

/// Works on one verdict at a time, and remembers the last ones by the spelling of their protocol.
#[derive(Default)]
pub struct Judge(Mutex<Vec<(String, Arc<Trial>)>>);

impl Judge {
    /// Returns the trial of a protocol, if one has begun.
    pub fn known(&self, spelling: &str) -> Option<Arc<Trial>> {
        let trials = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        trials.iter().find(|(known, _)| known == spelling).map(|(_, trial)| Arc::clone(trial))
    }

    /// Begins a trial, unless one is running or has a verdict. Cancels any other that is running.
    pub fn start(
        &self,
        spelling: &str,
        protocol: Protocol,
        first_stage: Option<Stage>,
    ) -> Arc<Trial> {
        let mut trials = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        trials.retain(|(known, trial)| known != spelling || !trial.is_cancelled());
        if let Some((_, trial)) = trials.iter().find(|(known, _)| known == spelling) {
            return Arc::clone(trial);
        }

        for (_, other) in trials.iter() {
            other.cancel();
        }
        let trial = Arc::new(Trial::default());
        trials.insert(0, (spelling.to_owned(), Arc::clone(&trial)));
        trials.truncate(MAX_TRIALS);

        let shared = Arc::clone(&trial);
        std::thread::spawn(move || {
            let verdict =
                catch_unwind(AssertUnwindSafe(|| judge(&protocol, first_stage, &shared.progress)));
            let verdict = verdict.unwrap_or_else(|panic| refused(&panic_message(panic.as_ref())));
            let _ = shared.verdict.set(verdict);
        });
        trial
    }
}

#[cfg(test)]
mod tests {
    use klog_search::report::Job;

    use super::*;

    /// A whole sweep without a violation takes too long for a test, so this test builds the verdict
    /// from a few small searches.
    #[test]
    fn a_verdict_without_a_violation_claims_no_more_than_it_has_searched() {
        let bounds = by_name("fast-failover").expect("a scenario").bounds;
        let job = Job::new("fast-failover", Protocol::plain(), bounds).asked(Checks::Safety);
        // The first two searches are exhausted, and the third stops after ten states.
        let runs = [MAX_STATES, MAX_STATES, 10].map(|states| {
            let limits = Limits { states: Some(states), ..Limits::default() };
            run(&job, &limits, &Files::default()).expect("it starts")
        });

        let Verdict::Passes(exhausted) = without_counterexample(&runs[..2]) else { panic!() };
        assert!(exhausted.contains("in 2 scenarios"), "{exhausted}");
        let Verdict::Undecided(bounded) = without_counterexample(&runs) else { panic!() };
        assert!(bounded.contains("the search of fast-failover was bounded"), "{bounded}");
    }
}
