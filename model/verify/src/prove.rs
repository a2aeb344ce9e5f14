//! Runs the proof for a protocol: translates its faults into one-line rules, and finds the first
//! proof obligation that fails.
//!
//! A model is *tied* if each of its transitions is a step of the proved system.

#[cfg(test)]
mod census;
pub mod fixes;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_model::rules::Rules;
use klog_proof::obligation::Obligation;
use klog_proof::solver::{Answer, Solver};
use klog_proof::spec::Spec;
use klog_search::report::{Job, Report, Row, run};
use klog_search::scenario::by_name;
use klog_search::system::System;
use klog_search::{Checks, Files, Limits};
use klog_terminal::parallel::parallel_map;
use klog_trace::Elections;
use klog_trace::property::Property::{CommittedSurvives, OneCopySuffices};

use crate::account::cause::gap;
use crate::rule::forms::Form;
use crate::rule::{Line, with_implied};
use crate::run::sweep_through;
use crate::sweep::{Sweep, new_loss};
use crate::{Error, Listener, abort, names};

/// The proof specification of the rules that `klog serve` runs. [`PLAIN`] is a special case of it.
pub static KLOG: LazyLock<Spec> = LazyLock::new(|| {
    lines(&[]).and_then(|lines| Spec::new(&lines)).expect("the specification reads")
});

/// The proof specification of the plain ISR protocol, on which faults and custom rules are based.
pub static PLAIN: LazyLock<Spec> = LazyLock::new(|| spec(&[]).expect("the specification reads"));

/// Small scenarios that together exercise every step of [`PLAIN`].
pub const EVERY_STEP: [&str; 8] = [
    "both-lose-power",
    "old-controller",
    "checkpoint",
    "min-isr",
    "reassign",
    "retry",
    "deletion",
    "unclean",
];

/// Returns small models that together exercise every step of [`KLOG`], with their scenarios' names.
pub fn models_of_every_step() -> Vec<(&'static str, System)> {
    let scope = |name| by_name(name).expect("a scenario").scope();
    let plain = |name| (name, System::new(Protocol::plain(), scope(name)));

    let mut outage = scope("both-lose-power");
    outage.bounds.records = 1;
    let with_safeguards = ("both-lose-power", System::new(Protocol::klog(), outage));

    // A controller that keeps only one epoch start soon has to forget some.
    let mut failovers = scope("fast-failover").with_elections(Elections::USUAL.keeping(1));
    failovers.bounds.records = 2;
    failovers.bounds.moves = 2;
    let forgetful = ("fast-failover", System::new(Protocol::klog(), failovers));

    EVERY_STEP.into_iter().map(plain).chain([with_safeguards, forgetful]).collect()
}

/// The one step that no tied model takes. The proof may forget any committed start, while the model
/// forgets so few that only a wrong disk can make an elected log outdated.
pub const UNTIED_STEP: &str = "depose_outdated";

/// Whether these are the rules that `klog serve` runs, so that [`KLOG`] specifies them.
pub fn is_shipped(protocol: &Protocol) -> bool {
    protocol.rule_set().has_safeguards() && protocol.fault_names().is_empty()
}

/// Builds the specification of the plain ISR protocol, with the one-line rules in `changed`.
pub fn spec(changed: &[String]) -> Result<Spec, String> {
    Spec::plain(&lines(changed)?)
}

/// Parses the correct line of every rule, followed by the lines that override some of them.
fn lines(changed: &[String]) -> Result<Vec<klog_proof::line::Line>, String> {
    let texts = Rules::names().filter_map(correct_line).chain(changed.to_vec());
    texts.map(|text| Line::parse(&text).map(Line::for_proof)).collect()
}

fn correct_line(rule: &str) -> Option<String> {
    Form::of(rule).map(|form| format!("{rule}: {}", form.correct))
}

/// A fault or a user's rule.
pub struct Change {
    pub name: String,
    pub lines: Vec<String>,
    /// Whether the proof covers every rule that this change replaces.
    pub is_read: bool,
}

/// Lists how the protocol differs from klog. If several changes replace a rule, the last one wins.
pub fn changes(protocol: &Protocol) -> Vec<Change> {
    let mut found = Vec::new();
    // The changes are visited last to first, so a rule that is in this list is overridden.
    let mut replaced_later = Vec::new();
    for name in protocol.fault_names().into_iter().rev() {
        let (name, lines) = match (Fault::by_name(&name), names::line_of(&name)) {
            (Some(fault), _) => (label(fault), lines_of(fault)),
            // One rule also sets a second one, whose line `with_implied` adds.
            (None, Some(line)) => (format!("`{line}`"), with_implied(line)),
            // A rule in Rust has no line, so it fails to parse below.
            (None, None) => (name, vec![String::new()]),
        };

        let mut change = Change { name, lines: Vec::new(), is_read: true };
        for text in lines {
            let Ok(line) = Line::parse(&text) else {
                change.is_read = false;
                continue;
            };

            if replaced_later.contains(&line.rule()) {
                continue;
            }
            replaced_later.push(line.rule());
            // A line that restores the correct rule overrides earlier changes, and adds nothing
            // itself.
            if crate::rule::is_correct_line(&text) {
                continue;
            }

            // The proof knows only some rules, and only the variables that the correct rule reads.
            if PLAIN.rules.contains(line.rule()) && line.further_facts().next().is_none() {
                change.lines.push(text);
            } else {
                change.is_read = false;
            }
        }
        found.push(change);
    }

    found.reverse();
    found
}

/// Returns the fault's name, after its code if it is one of Kafka's gaps.
fn label(fault: Fault) -> String {
    let name = fault.info().name;
    match gap(fault) {
        Some(gap) => format!("{gap} ({name})"),
        None => name.to_owned(),
    }
}

/// Returns the rules that the fault replaces, each as `--rule` takes it.
fn lines_of(fault: Fault) -> Vec<String> {
    fault.info().lines.iter().map(|(rule, expression)| format!("{rule}: {expression}")).collect()
}

/// Builds the specification with all these changes applied.
pub fn spec_of(changes: &[Change]) -> Result<Spec, String> {
    let lines: Vec<_> = changes.iter().flat_map(|change| change.lines.clone()).collect();
    spec(&lines)
}

pub struct Prover<'a> {
    pub solver: Solver,
    pub threads: usize,
    /// Called with the number of finished obligations and their total.
    pub progress: &'a (dyn Fn(usize, usize) + Sync),
}

/// An obligation that is false, or on which the solver gave up.
pub type Failure<'a> = Option<(Obligation<'a>, Answer)>;

impl Prover<'_> {
    /// Checks every obligation, beginning with those that differ from the plain protocol's.
    pub fn prove<'a>(&self, spec: &'a Spec) -> Result<Failure<'a>, String> {
        let changed: Vec<_> =
            spec.obligations_beyond(&PLAIN).iter().map(Obligation::name).collect();
        let mut obligations = spec.obligations();
        obligations.sort_by_cached_key(|obligation| !changed.contains(&obligation.name()));
        self.first_failure(&obligations)
    }

    /// Returns the first obligation that fails. The result does not depend on the number of
    /// threads.
    pub fn first_failure<'a>(&self, obligations: &[Obligation<'a>]) -> Result<Failure<'a>, String> {
        let first_failed = AtomicUsize::new(usize::MAX);
        let finished = AtomicUsize::new(0);

        let order: Vec<usize> = (0..obligations.len()).collect();
        let failures = parallel_map(self.threads, "solver", &order, |index| {
            // Only an obligation before the first known failure can change the result.
            if index >= first_failed.load(Relaxed) {
                return None;
            }

            let obligation = obligations[index];
            let result = obligation.decide(&self.solver);
            (self.progress)(finished.fetch_add(1, Relaxed) + 1, obligations.len());
            if result == Ok(Answer::Holds) {
                return None;
            }

            first_failed.fetch_min(index, Relaxed);
            Some(result.map(|answer| (obligation, answer)))
        });
        failures.into_iter().next().transpose()
    }
}

/// Returns the result row that shows a record lost through the changed rules, if the run has one.
pub fn loss(run: &Report) -> Option<&Row> {
    let violated = |id| run.violated().find(|row| row.id == id);
    violated(CommittedSurvives.id()).or(violated(OneCopySuffices.id())).or(new_loss(run))
}

/// Looks for a loss in the scenarios of a sweep, since a failed proof does not show one.
pub fn search(
    protocol: &Protocol,
    threads: usize,
    listener: &dyn Listener,
) -> Result<Vec<Report>, Error> {
    let sweep =
        Sweep { protocol: protocol.clone(), only: None, checks: Checks::Safety, symmetry: true };
    let limits = Limits { states: Some(4_000_000), threads, ..Limits::default() };
    let stages = sweep.scenarios().into_iter().map(Into::into).collect();
    let search = |job: &Job, limits: &Limits| {
        abort::cut_short(job, limits, &|limits| run(job, limits, &Files::default()))
    };
    Ok(sweep_through(&sweep, stages, &limits, listener, &search)?.runs)
}
