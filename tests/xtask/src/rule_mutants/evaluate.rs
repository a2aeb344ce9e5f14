//! Evaluates a mutant: runs the suite's scenarios, smallest first, until one kills it.
//!
//! A *probe* is a search in which the mutant panics as soon as it differs from its rule. It shows
//! whether a scenario can tell the two apart at all.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use klog_model::Protocol;
use klog_model::mutants::{DIFFERS, Mode, Mutant};
use klog_model::rules::Rules;
use klog_trace::property::Property;
use klog_trace::witness::Witness;
use levelwise::Bound;

use super::survivors::reason;
use klog_search::scenario::{Scenario, by_name};
use klog_search::system::System;
use klog_search::{Checks, Files, Goal, Limits, SearchResult, search_with};

/// The standard scenarios without [`LEFT_OUT`], ordered by state count under the correct rules, and
/// then [`LARGE`]. The last three entries exercise rules that no other scenario does.
pub const SCENARIOS: [&str; 31] = [
    "timeout",
    "fast-failover",
    "round-behind",
    "lag",
    "fenced",
    "retry",
    "retry-power",
    "one-crash",
    "min-isr-of-two",
    "isr-race",
    "elr",
    "min-isr",
    "no-elr",
    "checkpoint",
    "power-loss",
    "exact-clock",
    "last-replica",
    "unclean",
    "three-records",
    "clock-jump",
    "under-min-isr",
    "three-lag",
    "shutdown",
    "reset",
    "re-elected",
    "zombie",
    "stale-fetch",
    "both-lose-power",
    "deletion",
    "deletion-power",
    LARGE,
];

/// A scenario of the deep suite. It is run only for mutants that behave like the correct rule in
/// all other scenarios.
pub const LARGE: &str = "deep-flush";

/// The standard scenarios that mutation testing skips. Three are too large. The others exercise
/// rules that the model's faults already test, such as those for reassignment.
pub const LEFT_OUT: [&str; 9] = [
    "reassign",
    "reassign-twice",
    "put-back",
    "old-controller",
    "three-old-controller",
    "three-reset",
    "three-under-min",
    "three-brokers",
    "three-power",
];

/// Another skipped scenario: `retry` and `deletion` already exercise all its rules.
pub(super) const ALSO_LEFT_OUT: &str = "retry-deletion";

/// The state limit per search, since a mutant may make the space infinite. Under the correct rules
/// only [`LARGE`] exceeds it.
pub const STATES: u64 = 500_000;

/// What kills a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kill {
    /// This safety or progress property is violated, by a shortest counterexample of this length.
    Broken(Goal, usize),
    /// A witness that the scenario must show is unreachable.
    Unseen(Witness),
    /// The model panics with this message, after this many steps.
    Panicked(String, usize),
}

/// The result of evaluating a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The mutant is killed, and this is the first scenario that kills it.
    Noticed(&'static str, Kill),
    /// Equivalent: it returns the same as the rule on every small input.
    Same,
    /// Not covered: no scenario calls the rule with an input on which the mutant differs.
    NeverAsked,
    /// The mutant differs from the rule, and nothing kills it.
    Survives {
        /// The first scenario in which the mutant differs from the correct rule, and the number of
        /// steps until it does.
        differs: (&'static str, usize),
        /// The scenarios whose search stopped at a limit.
        cut: Vec<&'static str>,
    },
}

/// A mutant, by its rule and name, with its outcome.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Verdict {
    pub rule: &'static str,
    pub name: String,
    pub fate: Outcome,
}

impl Verdict {
    /// Pairs a mutant of a rule with its outcome.
    pub fn new(rule: &'static str, name: &str, fate: Outcome) -> Self {
        Self { rule, name: name.to_owned(), fate }
    }

    /// Whether the outcome contradicts the list of survivors: an unlisted mutant survives, or a
    /// listed mutant is killed or equivalent.
    pub fn is_unexpected(&self) -> bool {
        let has_reason = reason(&self.name).is_some();
        match self.fate {
            Outcome::Survives { .. } => !has_reason,
            Outcome::NeverAsked => false,
            Outcome::Noticed(..) | Outcome::Same => has_reason,
        }
    }
}

impl fmt::Display for Kill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken(goal, steps) => {
                let (id, _) = goal.row();
                let verb = if matches!(goal, Goal::Lose(_)) { "lost" } else { "violated" };
                write!(f, "{verb}: {id} in {steps}")
            }
            Self::Unseen(witness) => write!(f, "not seen: {}", witness.id()),
            Self::Panicked(message, steps) => write!(f, "panic after step {steps}: {message}"),
        }
    }
}

/// Runs a mutant through these scenarios in order. The result does not depend on timing.
pub fn evaluate(mutant: &Mutant, scenarios: &[&'static str], limits: &Limits) -> Verdict {
    evaluate_by(mutant, scenarios, limits, |_| true)
}

/// Like [`evaluate`], but only the goals that pass `may_kill` count.
pub(crate) fn evaluate_by(
    mutant: &Mutant,
    scenarios: &[&'static str],
    limits: &Limits,
    may_kill: fn(Goal) -> bool,
) -> Verdict {
    if mutant.is_equivalent() {
        return Verdict::new(mutant.rule, &mutant.name, Outcome::Same);
    }
    Verdict::new(mutant.rule, &mutant.name, outcome(mutant, scenarios, limits, may_kill))
}

/// Tries the scenarios in order. Each is probed first, and checked only if the mutant makes a
/// difference there.
fn outcome(
    mutant: &Mutant,
    scenarios: &[&'static str],
    limits: &Limits,
    may_kill: fn(Goal) -> bool,
) -> Outcome {
    let mut differs = None;
    let mut bounded = Vec::new();
    for name in scenarios {
        // The large scenario is only for the mutants that no other one tells from their rule.
        if *name == LARGE && differs.is_some() {
            continue;
        }
        let scenario = by_name(name).expect("a scenario");
        let Some(steps) = first_difference(mutant, &scenario, limits) else {
            // The mutant never differs from the rule in this scenario.
            continue;
        };
        differs.get_or_insert((*name, steps));

        // If nothing kills the mutant here, or a limit ends the search, try the next scenario.
        match find_kill(&mutant.rules(), &scenario, limits) {
            Ok(Some(Kill::Broken(goal, _))) if !may_kill(goal) => {}
            Ok(Some(kill)) => return Outcome::Noticed(name, kill),
            Ok(None) => {}
            Err(_) => bounded.push(*name),
        }
    }

    match differs {
        Some(differs) => Outcome::Survives { differs, cut: bounded },
        None => Outcome::NeverAsked,
    }
}

/// Returns the number of steps after which the mutant first differs from its rule.
fn first_difference(mutant: &Mutant, scenario: &Scenario, limits: &Limits) -> Option<usize> {
    let probe = || explore(&mutant.with(Mode::Probe), scenario, Checks::Safety, limits);
    // In `Mode::Probe` the rule panics at the first difference, and the search catches that panic.
    // But building the system also calls a rule, before the search starts, so a panic at that point
    // must be caught here.
    match catch_unwind(AssertUnwindSafe(probe)) {
        Ok(found) => found.figures.panic.map(|panic| panic.path.len()),
        Err(_) => Some(0),
    }
}

fn explore(rules: &Rules, scenario: &Scenario, checks: Checks, limits: &Limits) -> SearchResult {
    let rules = rules.clone();
    let protocol = Protocol::plain().with_own("mutant", move |own| own.clone_from(&rules));
    let system = Arc::new(System::new(protocol, scenario.bounds.clone()));
    let found = search_with(&system, None, checks, limits, &Files::default());
    found.expect("a search without files always starts")
}

/// Checks the mutated rules in a scenario, and returns the first failure: safety first, then
/// witnesses, progress and the last copy. An error means that a limit ended the search before
/// anything was found.
fn find_kill(rules: &Rules, scenario: &Scenario, limits: &Limits) -> Result<Option<Kill>, Bound> {
    let found = explore(rules, scenario, Checks::Safety, limits);
    let is_invariant = |goal| matches!(goal, Goal::Violate(property) if property.is_invariant());
    if let Some(kill) = shortest_violation(&found, is_invariant) {
        return Ok(Some(kill));
    }
    if let Some(panic) = found.figures.panic {
        let message = panic.message.lines().next().unwrap_or_default().to_owned();
        assert!(message != DIFFERS, "only a probe panics with this message");
        return Ok(Some(Kill::Panicked(message, panic.path.len())));
    }
    if let Some(bound) = found.figures.bound {
        return Err(bound);
    }

    let seen = |witness: &&Witness| found.path(Goal::Witness(**witness)).is_some();
    if let Some(witness) = scenario.witnesses.iter().find(|witness| !seen(witness)) {
        return Ok(Some(Kill::Unseen(*witness)));
    }

    let found = explore(rules, scenario, Checks::Progress, limits);
    let stalls = shortest_violation(&found, |goal| matches!(goal, Goal::Lose(_)));
    let loses_last_copy = |goal| goal == Goal::Violate(Property::OneCopySuffices);
    Ok(stalls.or_else(|| shortest_violation(&found, loses_last_copy)))
}

/// The shortest counterexample among the selected goals.
fn shortest_violation(found: &SearchResult, selected: impl Fn(Goal) -> bool) -> Option<Kill> {
    let paths = found.paths.iter().filter(|(goal, _)| selected(*goal));
    let (goal, path) = paths.min_by_key(|(_, path)| path.len())?;
    Some(Kill::Broken(*goal, path.len()))
}
