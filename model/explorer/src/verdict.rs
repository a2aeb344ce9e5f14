//! The verdict on a changed protocol, which is the answer that `check run` gets.
//!
//! It takes a moment if the change loses a record, and minutes if it does not. So a [`Judge`] works
//! in the background, while the page asks how far it has come.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use klog_search::report::{Cutoff, Outcome, Report};
use klog_search::system::scope::Scope;
use klog_search::text::thousands;
use klog_search::{Limits, Observer, memory};
use klog_terminal::parallel::threads;
use klog_terminal::screen::{counted, listed};
use klog_verify::account::Account;
use klog_verify::paths::link::StepCode;
use klog_verify::{Answer, Listener, Options, Plan, Question, abort, counterexample, vacuity};
use levelwise::panic_message;

/// The limit of each search, so that a rule with a huge state space does not end the server.
const MAX_MEMORY: u64 = 4 << 30;

/// The number of verdicts that are remembered.
const MAX_TRIALS: usize = 64;

/// An answer in the words of the page.
pub enum Verdict {
    Fails(Box<Counterexample>),
    /// Says what was searched.
    Passes(String),
    /// A change to Kafka adds no violation, but some of Kafka's own remain. Says which.
    KeepsGaps(String),
    /// Says why the searches show nothing either way.
    Undecided(String),
    Cancelled,
}

pub struct Counterexample {
    pub scenario: String,
    /// The protocol that was searched. It may close gaps of Kafka that would hide these steps.
    pub rules: String,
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

struct Counting<'a>(&'a Arc<Progress>);

impl Listener for Counting<'_> {
    fn planned(&self, sizes: &[u64]) {
        self.0.expected_states.store(sizes.iter().sum(), Relaxed);
    }

    fn begins(&self, _: &str, _: u64) -> Observer {
        let progress = Arc::clone(self.0);
        let counted = AtomicU64::new(0);
        Observer::by(move |now| {
            let further = now.unique.saturating_sub(counted.fetch_max(now.unique, Relaxed));
            progress.states.fetch_add(further, Relaxed);
        })
    }
}

/// Judges the protocol of a link. A loss is first sought in the cluster of the page.
pub fn judge(rules: &str, cluster: Option<Scope>, progress: &Arc<Progress>) -> Verdict {
    let question = Question {
        protocol: rules.to_owned(),
        tries_every_scenario: true,
        first_look: cluster,
        ..Question::default()
    };
    let limits = Limits {
        memory: memory::capped(Some(MAX_MEMORY)),
        interrupted: Arc::clone(&progress.is_cancelled),
        threads: threads(None),
        ..Limits::default()
    };

    let answer = || Plan::new(&question, &Options::default())?.run(&limits, &Counting(progress));
    answer()
        .map_or_else(|error| Verdict::Undecided(error.to_string()), |answer| Verdict::of(&answer))
}

impl Verdict {
    pub fn of(answer: &Answer) -> Self {
        if let Some(found) = answer.counterexample().and_then(Counterexample::of) {
            return Self::Fails(Box::new(found));
        }

        let verdict = answer.verdict();
        match &answer.change {
            _ if verdict == klog_verify::Verdict::Interrupted => Self::Cancelled,
            _ if verdict == klog_verify::Verdict::Passed => Self::Passes(what_holds(&answer.runs)),
            Some(change) if !change.keeps.is_empty() && change.untried.is_empty() => {
                let exhausted = change.tried - change.bounded.len();
                let tried = counted(change.tried, "scenario");
                Self::KeepsGaps(format!(
                    "{} Of {tried}, {exhausted} were exhausted with and without the change.",
                    change.effects(&answer.runs).join(" ")
                ))
            }
            _ => Self::Undecided(shortfall(&answer.runs)),
        }
    }
}

impl Counterexample {
    fn of(found: counterexample::Counterexample<'_>) -> Option<Self> {
        let counterexample::Counterexample { run, row } = found;
        Some(Self {
            scenario: run.scenario.clone(),
            rules: klog_search::text::protocol(run),
            scope: run.scope(),
            path: row.path.as_ref()?.iter().copied().map(StepCode::of).collect(),
            account: found.account(),
            property: row.id,
            violated: (row.result == Outcome::Violated).then(|| row.id.to_owned()),
        })
    }
}

fn what_holds(runs: &[Report]) -> String {
    let count = counted(runs.len(), "scenario");
    let states = thousands(runs.iter().map(|run| run.unique).sum());
    let unchecked = match &vacuity::unchecked_invariants(&runs[0])[..] {
        [] => String::new(),
        names => format!(" That leaves out {}.", listed(names)),
    };
    format!(
        "No property is violated in {count} with {states} states, all exhausted, or in random \
         walks through larger clusters.{unchecked}"
    )
}

/// Says why searches without a counterexample are no pass.
fn shortfall(runs: &[Report]) -> String {
    if let Some(panic) = runs.iter().find_map(|run| run.panic.as_ref()) {
        return panic.message.clone();
    }
    if let Some(row) = runs.iter().flat_map(Report::violated).next() {
        return format!("The property {} is violated. `check run` says how.", row.id);
    }
    if let Some(reason) = runs.iter().find_map(vacuity::vacuity) {
        return format!("No violation was found, but that is vacuous: {reason}.");
    }
    if runs.iter().any(|run| run.bounded_by == Some(Cutoff::MergedSteps)) {
        let reason = "the search drops a message on which the changed rule may act";
        return format!(
            "No violation was found, but {reason}. `check run --interleaving full` keeps it."
        );
    }

    let undecided = runs
        .iter()
        .filter(|run| klog_verify::Verdict::of_search(run) != klog_verify::Verdict::Passed);
    let names: Vec<&str> = undecided.map(|run| run.scenario.as_str()).collect();
    format!(
        "No violation was found in {}, but the search of {} was bounded. `check run` says why.",
        counted(runs.len(), "scenario"),
        names.join(", ")
    )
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
    pub fn begin(rules: String, cluster: Option<Scope>) -> Arc<Self> {
        let trial = Arc::new(Self::default());
        let shared = Arc::clone(&trial);
        std::thread::spawn(move || {
            let verdict =
                catch_unwind(AssertUnwindSafe(|| judge(&rules, cluster, &shared.progress)));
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
    use klog_model::Protocol;
    use klog_search::report::{Job, run};
    use klog_search::scenario::by_name;
    use klog_search::{Checks, Files};
    use klog_verify::verdict::Criterion;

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
        let runs = [u64::MAX, u64::MAX, 10].map(|states| {
            let limits = Limits { states: Some(states), ..Limits::default() };
            run(&job, &limits, &Files::default()).expect("it starts")
        });

        let verdict = |runs: &[Report]| Verdict::of(&Answer::of(Criterion::Sweep, runs.to_vec()));
        let Verdict::Passes(exhausted) = verdict(&runs[..2]) else { panic!() };
        assert!(exhausted.contains("in 2 scenarios"), "{exhausted}");
        let Verdict::Undecided(bounded) = verdict(&runs) else { panic!() };
        assert!(bounded.contains("the search of fast-failover was bounded"), "{bounded}");
    }
}
