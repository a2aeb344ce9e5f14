//! Finds the shortest counterexample in the open scenario, and answers the main question.

use std::sync::{Arc, OnceLock};

use klog_search::report::{Job, Report, run};
use klog_search::scenario::by_name;
use klog_search::system::System;
use klog_search::{Files, Goal, Limits, ModelPanic};
use klog_terminal::parallel::threads;
use klog_trace::Action;
use klog_trace::property::Property::CommittedSurvives;

use super::link::StepCode;
use super::search::{SearchResult, cancellation, with_cancellation};
use crate::{abort, epochs};

/// Limits the search to a few seconds.
const MAX_STATES: u64 = 3_000_000;

/// Returns a shortest counterexample. Prefers a loss that violates the durability guarantee, then
/// any other loss, then any violation. Fails if a custom rule aborts the search first.
pub fn shortest_counterexample(system: &System) -> Result<SearchResult, String> {
    let job = Job::new(String::new(), system.protocol.clone(), system.scope())
        .symmetry(system.protocol.asymmetric_rule().is_none());
    // Nothing is preferred to such a loss, so it ends the search at once.
    let job = Job { limits_after: vec![(Goal::Violate(CommittedSurvives), 0)], ..job };
    result_of(&run(&job, &limits(), &Files::default()).expect("only files can fail"))
}

/// Answers the main [`question`] without and with epochs, and caches the results. The second search
/// checks every invariant, so it counts the states that `check run` does. Among the invariants is
/// that committed records survive, and every acknowledged record counts as committed.
pub fn without_and_with_epochs() -> Result<&'static [SearchResult; 2], String> {
    static RESULTS: OnceLock<Result<[SearchResult; 2], String>> = OnceLock::new();
    let search = |protocol, only| {
        let bounds = by_name(epochs::SCENARIO).expect("a scenario").bounds;
        let job = Job::new(epochs::SCENARIO, protocol, bounds).only(only).symmetry(true);
        result_of(&run(&job, &limits(), &Files::default()).expect("only files can fail"))
    };
    let both = || {
        let without = search(epochs::without_epochs(), Some(epochs::PROPERTY.id()))?;
        Ok([without, search(epochs::with_epochs(), None)?])
    };
    // A client that disconnects must not cancel a search whose result is cached.
    RESULTS.get_or_init(|| with_cancellation(Arc::default(), both)).as_ref().map_err(String::clone)
}

fn result_of(report: &Report) -> Result<SearchResult, String> {
    let states = report.unique as usize;
    match (path(report), &report.panic) {
        (Some(path), _) => Ok(SearchResult::Path(path.iter().copied().map(StepCode::of).collect())),
        (None, Some(panic)) => Err(refused(panic)),
        (None, None) if report.exhausted() => Ok(SearchResult::Exhausted(states)),
        (None, None) => Ok(SearchResult::Bounded(states)),
    }
}

fn limits() -> Limits {
    Limits {
        states: Some(MAX_STATES),
        interrupted: cancellation(),
        threads: threads(None),
        ..Limits::default()
    }
}

fn refused(panic: &ModelPanic) -> String {
    abort::sentence(&panic.message).unwrap_or_else(|| panic.message.clone())
}

fn path(report: &Report) -> Option<&Vec<Action>> {
    let within_guarantee = report.violated().find(|row| row.id == CommittedSurvives.id());
    let shortest_violation = || report.violated().min_by_key(|row| row.steps);
    // `loss` is the row of a loss that violates nothing, because it is outside the guarantee.
    within_guarantee.or(report.loss()).or_else(shortest_violation)?.path.as_ref()
}

#[cfg(test)]
mod tests {
    use klog_model::fault::Fault;

    use super::*;
    use crate::account::blame::Blame;
    use crate::account::cause::Cause;
    use crate::paths::model::ModelSide;
    use crate::paths::navigator::{CachingNavigator, Navigator};

    /// A limit that no search in these tests reaches.
    const ALL_STATES: usize = 1 << 20;

    fn open(rules: &str, scenario: &str) -> impl Navigator {
        let bounds = by_name(scenario).expect("a scenario").bounds;
        CachingNavigator::new(ModelSide::new(rules, scenario, bounds).expect("rules"))
    }

    fn blame(navigator: &impl Navigator, path: &[StepCode]) -> Blame {
        let (_, worst) = navigator.follow(path, 0).scene.history.incidents()[0];
        navigator.blame(path, worst)
    }

    /// Compares the engine's counterexample with one from the Explorer's own breadth-first search,
    /// which shares no code with the engine.
    #[test]
    fn the_loss_is_a_shortest_one_and_blames_its_own_fault() {
        let line = "joins: leo + 1 >= hw and eligible";
        // `faults` and `lines` are what must get the blame. The second protocol also has a fault
        // that its loss does not need.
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
            let SearchResult::Path(other) = navigator.find(&[], ALL_STATES, &lost) else {
                panic!()
            };
            assert!(lost(&navigator.follow(&path, 0).scene.view) && path.len() == other.len());

            let Blame::Rules(culprits) = blame(&navigator, &path) else { panic!("{rules}") };
            assert_eq!([culprits.faults, culprits.enablers].concat(), faults);
            let own: Vec<String> = lines.iter().map(|line| format!("own:({line})")).collect();
            assert_eq!(culprits.lines, own);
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
