//! Searches what is open for its shortest counterexample.

use klog_model::report::{Job, Report, run};
use klog_model::search::{Checks, Files, Limits};
use klog_model::system::System;
use klog_trace::Action;
use klog_trace::property::Property::CommittedSurvives;

use super::link::StepCode;
use super::search::{SearchResult, cancellation};
use crate::cli::parallel::threads;
use crate::refusal;

/// Limits the search to a few seconds.
const MAX_STATES: u64 = 3_000_000;

/// A shortest path to a loss within the claim; else to one outside it; else to any violation.
/// Fails if a rule of the user's own ends the search first.
pub fn shortest_counterexample(system: &System, symmetry: bool) -> Result<SearchResult, String> {
    let search = |only, states| {
        let job = Job {
            scenario: String::new(),
            protocol: system.protocol.clone(),
            bounds: system.bounds.clone(),
            only,
            asked: Checks::Safety,
            symmetry: symmetry && system.protocol.asymmetric_rule().is_none(),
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

#[cfg(test)]
mod tests {
    use klog_model::fault::Fault;
    use klog_model::scenario::by_name;

    use super::*;
    use crate::cause::Cause;
    use crate::explorer::blame::Blame;
    use crate::explorer::models::ModelSide;
    use crate::explorer::navigator::{CachingNavigator, Navigator};

    fn open(rules: &str, scenario: &str) -> impl Navigator {
        let bounds = by_name(scenario).expect("a scenario").bounds;
        CachingNavigator::new(ModelSide::new(rules, scenario, bounds).expect("rules"))
    }

    fn blame(navigator: &impl Navigator, path: &[StepCode]) -> Blame {
        navigator.blame(path, navigator.follow(path, 0).scene.history.harms()[0].1)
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
            let Blame::Rules(culprits) = blame(&navigator, &path) else { panic!("{rules}") };
            assert_eq!([culprits.faults, culprits.enablers].concat(), faults);
            assert_eq!(culprits.lines, lines);
        }
    }

    #[test]
    fn a_loss_that_klog_has_too_blames_no_rule() {
        let navigator = open("klog+no-hw-after-revert", "unclean");
        let Ok(SearchResult::Path(path)) = navigator.counterexample() else { panic!("no loss") };
        assert!(navigator.follow(&path, 0).scene.view.ghost.outside_claim());
        assert_eq!(blame(&navigator, &path), Blame::Beyond(Cause::UncleanElection));
    }

    #[test]
    fn without_a_counterexample_the_search_is_exhausted() {
        let found = open("klog", "fast-failover").counterexample();
        assert!(matches!(found, Ok(SearchResult::Exhausted(states)) if states > 100), "{found:?}");
    }
}
