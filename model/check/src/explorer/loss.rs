//! Searches what is open for its shortest counterexample, and finds the rules that a loss needs.

use klog_model::fault::Fault;
use klog_model::report::{Job, Report, run};
use klog_model::search::{Checks, Files, Limits};
use klog_model::system::System;
use klog_trace::Action;
use klog_trace::property::Property::CommittedSurvives;

use super::link::StepCode;
use super::search::{SearchResult, cancellation};
use crate::cli::parallel::threads;
use crate::config::finding::needed;
use crate::{names, refusal};

/// Limits the search to a few seconds.
const MAX_STATES: u64 = 3_000_000;

/// A shortest path to a loss within the claim; else to one outside it; else to any violation.
/// Fails if a rule of the user's own ends the search first.
pub fn shortest_counterexample(system: &System) -> Result<SearchResult, String> {
    let search = |only, states| {
        let job = Job {
            scenario: String::new(),
            protocol: system.protocol.clone(),
            bounds: system.bounds.clone(),
            only,
            asked: Checks::Safety,
            symmetry: system.protocol.asymmetric_rule().is_none(),
            expected: None,
        };
        let (interrupted, threads) = (cancellation(), threads(None));
        let limits = Limits { states: Some(states), interrupted, threads, ..Limits::default() };
        run(&job, &limits, &Files::default()).expect("only files can fail")
    };
    // Most losses are near, and a search for one property ends as soon as it has it.
    let mut report = search(Some(CommittedSurvives.id()), MAX_STATES / 8);
    if path(&report).is_none() {
        report = search(None, MAX_STATES);
    }
    let states = report.unique as usize;
    match (path(&report), &report.panic) {
        (Some(path), _) => Ok(SearchResult::Path(path.iter().copied().map(StepCode::of).collect())),
        (None, Some(panic)) => {
            Err(refusal::sentence(&panic.message).unwrap_or_else(|| panic.message.clone()))
        }
        (None, None) if report.exhausted() => Ok(SearchResult::Exhausted(states)),
        (None, None) => Ok(SearchResult::Bounded(states)),
    }
}

fn path(report: &Report) -> Option<&Vec<Action>> {
    let within = report.violated().find(|row| row.id == CommittedSurvives.id());
    let other = || report.violated().min_by_key(|row| row.steps);
    within.or(report.loss()).or_else(other)?.path.as_ref()
}

/// What a loss needs of its protocol: without any one of these, its steps lose nothing. Empty if
/// they lose the record under `klog` too.
#[derive(Clone, Debug, Default)]
pub struct Culprits {
    pub faults: Vec<Fault>,
    /// The user's own rules.
    pub lines: Vec<String>,
    /// The rules that the first of them replaces, an own rule before a fault.
    pub rules: Vec<&'static str>,
}

impl Culprits {
    /// `actions` must end in a loss.
    pub fn of(system: &System, actions: &[Action]) -> Self {
        let protocol = needed(system, actions);
        let names = protocol.fault_names();
        let lines = names.iter().filter_map(|it| names::line_of(it)).map(str::to_owned).collect();
        let mut first = protocol.clone();
        first.own.truncate(1);
        first.faults.truncate(1 - first.own.len());
        Self { rules: first.replaced_rules(), faults: protocol.faults, lines }
    }
}

#[cfg(test)]
mod tests {
    use klog_model::scenario::by_name;

    use super::*;
    use crate::explorer::models::ModelSide;
    use crate::explorer::navigator::{CachingNavigator, Navigator};

    fn open(rules: &str, scenario: &str) -> impl Navigator {
        let bounds = by_name(scenario).expect("a scenario").bounds;
        CachingNavigator::new(ModelSide::new(rules, scenario, bounds).expect("rules"))
    }

    /// The page's own breadth-first search shares no code with the engine.
    #[test]
    fn the_loss_is_a_shortest_one_and_blames_its_own_fault() {
        let line = "joins: leo + 1 >= hw and eligible";
        for (rules, scenario, faults, lines) in [
            (
                "kafka-0.10",
                "one-crash",
                &[Fault::TruncateToHw, Fault::ResumeEpochAfterRestart][..],
                &[][..],
            ),
            (&format!("klog+no-hw-after-revert+({line})"), "isr-race", &[], &[line]),
        ] {
            let navigator = open(rules, scenario);
            let Ok(SearchResult::Path(path)) = navigator.counterexample() else {
                panic!("{rules}")
            };
            let lost = |view: &_| CommittedSurvives.check(view).is_some();
            let SearchResult::Path(other) = navigator.find(&[], 1 << 20, &lost) else { panic!() };
            assert!(lost(&navigator.follow(&path, 0).scene.view) && path.len() == other.len());
            let culprits = navigator.culprits(&path);
            assert_eq!(culprits.faults, faults);
            assert_eq!(culprits.lines, lines);
        }
    }

    #[test]
    fn a_loss_that_klog_has_too_blames_no_rule() {
        let navigator = open("klog+no-hw-after-revert", "unclean");
        let Ok(SearchResult::Path(path)) = navigator.counterexample() else { panic!("no loss") };
        assert!(navigator.follow(&path, 0).scene.view.ghost.outside_claim());
        assert_eq!(navigator.culprits(&path).rules, [""; 0]);
    }

    #[test]
    fn without_a_counterexample_the_search_is_exhausted() {
        let found = open("klog", "fast-failover").counterexample();
        assert!(matches!(found, Ok(SearchResult::Exhausted(states)) if states > 100), "{found:?}");
    }
}
