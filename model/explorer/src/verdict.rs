//! The verdict on a changed protocol, from the searches and walks of `check run`.
//!
//! It takes a moment if the change loses a record, and a minute if it does not. So a [`Judge`]
//! works in the background, while the page asks how far it has come.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use klog_model::Protocol;
use klog_search::report::{Outcome, Report, run, walks};
use klog_search::scenario::by_name;
use klog_search::system::scope::Scope;
use klog_search::text::thousands;
use klog_search::{Checks, Files, Limits, Observer};
use klog_terminal::parallel::threads;
use klog_terminal::screen::{counted, listed};
use klog_trace::property::Property::CommittedSurvives;
use klog_verify::account::Account;
use klog_verify::account::conclusion::{Conclusion, Violated};
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::ModelSide;
use klog_verify::paths::navigator::{CachingNavigator, Navigator as _};
use klog_verify::sweep::{self, Stage, Sweep};
use klog_verify::{abort, epochs, in_force, vacuity};
use levelwise::panic_message;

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

    let first_stage = first_stage.or_else(|| Some(by_name(epochs::SCENARIO)?.into()));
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
    let changes: Vec<_> = protocol.added().iter().map(|part| in_force::replaced_by(part)).collect();
    let why = match in_force::unasked(&changes, runs).first() {
        Some(rule) => format!("But no search has asked the rule `{rule}`."),
        None => in_force::needs_full_interleaving(protocol)?,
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
    let unchecked = match searches().next().map(vacuity::unchecked_invariants) {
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
    Verdict::Undecided(abort::sentence(message).unwrap_or_else(|| message.to_owned()))
}

/// The work on one verdict.
#[derive(Default)]
pub struct Trial {
    pub progress: Arc<Progress>,
    pub verdict: OnceLock<Verdict>,
}

impl Trial {
    /// Begins to [`judge`] a protocol in the background.
    pub fn begin(protocol: Protocol, first_stage: Option<Stage>) -> Arc<Self> {
        let trial = Arc::new(Self::default());
        let shared = Arc::clone(&trial);
        std::thread::spawn(move || {
            let verdict =
                catch_unwind(AssertUnwindSafe(|| judge(&protocol, first_stage, &shared.progress)));
            let verdict = verdict.unwrap_or_else(|panic| refused(&panic_message(panic.as_ref())));
            let _ = shared.verdict.set(verdict);
        });
        trial
    }

    fn cancel(&self) {
        self.progress.is_cancelled.store(true, Relaxed);
        let _ = self.verdict.set(Verdict::Cancelled);
    }
}

/// Works on each verdict that a browser's tab waits for, and remembers the last ones.
#[derive(Default)]
pub struct Judge(Mutex<Vec<Case>>);

struct Case {
    /// Names the protocol and the bounds.
    subject: String,
    trial: Arc<Trial>,
    /// The tabs that show this verdict.
    tabs: BTreeSet<String>,
}

impl Judge {
    /// Returns the trial of a subject, which `begin` starts if there is none. The tab no longer
    /// waits for any other.
    pub fn watch(
        &self,
        subject: &str,
        tab: &str,
        begin: impl FnOnce() -> Arc<Trial>,
    ) -> Arc<Trial> {
        let mut cases = self.cases();
        let mut case = match cases.iter().position(|case| case.subject == subject) {
            Some(index) => cases.remove(index),
            None => Case { subject: subject.to_owned(), trial: begin(), tabs: BTreeSet::new() },
        };
        release(&mut cases, tab);

        case.tabs.insert(tab.to_owned());
        let trial = Arc::clone(&case.trial);
        cases.insert(0, case);
        cases.truncate(MAX_TRIALS);
        trial
    }

    /// Notes that a tab no longer waits for any verdict.
    pub fn leave(&self, tab: &str) {
        release(&mut self.cases(), tab);
    }

    fn cases(&self) -> MutexGuard<'_, Vec<Case>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes a tab off every case. Stops and forgets the searches that nobody waits for any more.
fn release(cases: &mut Vec<Case>, tab: &str) {
    cases.retain_mut(|Case { trial, tabs, .. }| {
        tabs.remove(tab);
        let is_abandoned = tabs.is_empty() && trial.verdict.get().is_none();
        if is_abandoned {
            trial.cancel();
        }
        !is_abandoned
    });
}

#[cfg(test)]
mod tests {
    use klog_search::report::Job;

    use super::*;

    #[test]
    fn a_search_goes_on_for_as_long_as_a_tab_waits_for_it() {
        let judge = Judge::default();
        let watch = |subject, tab| judge.watch(subject, tab, Arc::default);
        let is_cancelled = |trial: &Trial| trial.progress.is_cancelled.load(Relaxed);

        let shared = watch("one", "left");
        assert!(Arc::ptr_eq(&watch("one", "right"), &shared));
        let other = watch("two", "left");
        assert!(!is_cancelled(&shared) && !is_cancelled(&other));

        judge.leave("right");
        assert!(is_cancelled(&shared) && !is_cancelled(&other));
        assert!(!is_cancelled(&watch("one", "left")) && is_cancelled(&other));
    }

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
