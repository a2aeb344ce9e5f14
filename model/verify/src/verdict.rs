//! Decides the verdict of searches, from what they explored and what they reached. The text, every
//! other format and the exit code follow from it.
//!
//! A witness does not count as missing if the search stopped at a limit.

use klog_search::report::{Audit, Cutoff, Outcome, Report, Row};
use klog_search::scenario;
use klog_terminal::exit;
use klog_trace::bounds::Bounds;
use klog_trace::property::Kind;
use schemars::JsonSchema;
use serde::Serialize;

/// What a command concludes. If several apply, the first of these is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The model panicked, or `--audit` found that two searches differ.
    Error,
    /// The user ended a search.
    Interrupted,
    /// An invariant is violated.
    Violated,
    /// A progress property is violated.
    Stalled,
    /// A record is lost outside the guarantee, and the scenario does not provoke that on purpose.
    Lost,
    /// A run of a suite does not show what is expected of it.
    Unexpected,
    /// No write succeeded, a requested failure never happened, or an expected witness is missing.
    Vacuous,
    /// A limit ended a search, or the answer depends on states beyond the bounds.
    Incomplete,
    /// None of the above.
    Passed,
}

impl Verdict {
    pub fn exit(self) -> u8 {
        match self {
            Self::Error => exit::INTERNAL,
            Self::Interrupted => exit::INTERRUPTED,
            Self::Violated => exit::VIOLATION,
            Self::Stalled => exit::NO_PROGRESS,
            Self::Lost => exit::LOSS,
            Self::Unexpected => exit::UNEXPECTED,
            Self::Vacuous => exit::NO_WITNESS,
            Self::Incomplete => exit::INCOMPLETE,
            Self::Passed => exit::OK,
        }
    }

    /// Judges only how far a search came, whatever it found. Properties may be said to hold only
    /// if this passes.
    pub fn of_search(run: &Report) -> Self {
        if run.panic.is_some() || run.audit == Some(Audit::Differs) {
            Self::Error
        } else if run.bounded_by == Some(Cutoff::Interruption) {
            Self::Interrupted
        } else if !run.unreached.is_empty() || run.properties.iter().any(|row| is_missing(run, row))
        {
            Self::Vacuous
        } else if !run.complete() || run.properties.iter().any(Row::is_open) {
            Self::Incomplete
        } else {
            Self::Passed
        }
    }
}

/// Decides which results count as failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Criterion {
    /// `check run`: any violation, even one that is expected of this protocol, and any loss within
    /// the user's own bounds.
    Properties,
    /// A [sweep](crate::sweep): any violation, and a loss that the unchanged rules do not have.
    Sweep,
    /// A suite: any deviation from the expected result. An expected violation passes.
    Expectations,
}

/// Whether a property or witness passed, as the exit code counts it. In a suite an expected
/// violation passes; in `check run` it fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename = "Judged", rename_all = "kebab-case")]
pub enum RowStatus {
    /// Passed.
    Met,
    /// Violated, missing or, in a suite, not as expected.
    Failed,
    /// Undecided: the search stopped early or was vacuous, or the answer depends on states beyond
    /// the bounds.
    Open,
}

impl Criterion {
    /// The verdict of a command. Without any search, it is vacuous.
    pub fn verdict(self, runs: &[Report]) -> Verdict {
        runs.iter().map(|run| self.verdict_of(run)).min().unwrap_or(Verdict::Vacuous)
    }

    pub fn verdict_of(self, run: &Report) -> Verdict {
        // The least verdict is the worst.
        let rows = run.properties.iter().filter_map(|row| self.failure(run, row));
        rows.fold(self.verdict_of_search(run), Verdict::min)
    }

    /// Like [`Verdict::of_search`]. A suite may plan a search that ends at some depth.
    pub fn verdict_of_search(self, run: &Report) -> Verdict {
        match (self, Verdict::of_search(run)) {
            (Self::Expectations, Verdict::Vacuous) => Verdict::Unexpected,
            (Self::Expectations, Verdict::Incomplete) if run.as_far_as_asked() => Verdict::Passed,
            (_, verdict) => verdict,
        }
    }

    /// Judges one result. Finding nothing decides nothing if the search is bounded or vacuous.
    pub fn status(self, run: &Report, row: &Row) -> RowStatus {
        if self.failure(run, row).is_some() {
            return RowStatus::Failed;
        }
        let found_nothing = matches!(row.result, Outcome::Holds | Outcome::NotFound);
        let is_conclusive = run.complete() && run.unreached.is_empty() && !row.is_open();
        if found_nothing && !is_conclusive { RowStatus::Open } else { RowStatus::Met }
    }

    /// Returns the verdict with which this row fails the command, if it does.
    fn failure(self, run: &Report, row: &Row) -> Option<Verdict> {
        let is_unreached = row.result == Outcome::NotFound && run.unreached.contains(&row.id);
        if self == Self::Expectations {
            // A bounded search may yet find what is expected, so only a violation or a complete
            // search can differ.
            let is_decided = row.result == Outcome::Violated || run.complete();
            let differs = is_unreached || is_decided && !row.as_expected();
            return differs.then_some(Verdict::Unexpected);
        }
        match row.result {
            Outcome::Violated if row.kind == Kind::Progress => Some(Verdict::Stalled),
            Outcome::Violated => Some(Verdict::Violated),
            Outcome::Witnessed => {
                // A loss fails the command if the user chose the bounds. So does one that only the
                // changed rules have, because its row is expected not to be found.
                let is_in_own_bounds = self == Self::Properties && is_loss_in_own_bounds(run, row);
                (is_in_own_bounds || !row.as_expected()).then_some(Verdict::Lost)
            }
            _ => (is_unreached || is_missing(run, row)).then_some(Verdict::Vacuous),
        }
    }
}

/// Whether this row is an expected witness that cannot be reached.
pub fn is_missing(run: &Report, row: &Row) -> bool {
    run.complete() && row.expected == Some(Outcome::Witnessed) && row.result == Outcome::NotFound
}

/// A named scenario may have more failures than replication can survive, on purpose.
fn is_loss_in_own_bounds(run: &Report, row: &Row) -> bool {
    run.loss().is_some_and(|loss| loss.id == row.id)
        && run.violated().next().is_none()
        && !is_named_scenario(run)
}

/// Whether the run has the bounds of the scenario whose name it has.
pub fn is_named_scenario(run: &Report) -> bool {
    // The interleaving changes how the scenario is searched, but not what may fail in it.
    let interleaving = run.bounds.interleaving;
    let named = scenario::by_name(&run.scenario);
    named.is_some_and(|named| Bounds { interleaving, ..named.bounds } == run.bounds)
}

#[cfg(test)]
mod tests {
    use klog_model::Protocol;
    use klog_search::report::{Expectation, Job, run};
    use klog_search::scenario;
    use klog_search::{Files, Limits};
    use klog_trace::witness::Witness;

    use super::*;
    use klog_terminal::exit::{INCOMPLETE, INTERRUPTED, NO_WITNESS, OK, UNEXPECTED};

    /// Searches a small scenario, with `witnesses` as the expected witnesses. The scenario never
    /// produces `NOT_ENOUGH_REPLICAS`.
    fn report(witnesses: &[Witness], limits: &Limits) -> Report {
        let scenario = scenario::by_name("fast-failover").expect("a scenario");
        let expected = Expectation { witnesses: witnesses.to_vec(), ..Expectation::default() };
        let job =
            Job::new(scenario.name, Protocol::klog(), scenario.bounds).expected(Some(expected));
        run(&job, limits, &Files::default()).expect("only files can fail")
    }

    /// Returns the exit codes that `check run` and a suite give for this report.
    fn codes(run: &Report) -> (u8, u8) {
        let runs = std::slice::from_ref(run);
        (Criterion::Properties.verdict(runs).exit(), Criterion::Expectations.verdict(runs).exit())
    }

    #[test]
    fn a_missing_witness_fails_the_run_and_the_suite() {
        let seen = report(&[Witness::Truncation], &Limits::default());
        assert_eq!(codes(&seen), (OK, OK));
        let missing = report(&[Witness::Truncation, Witness::Error19], &Limits::default());
        assert_eq!(codes(&missing), (NO_WITNESS, UNEXPECTED));
    }

    #[test]
    fn a_bounded_search_does_not_report_a_witness_as_missing() {
        let limits = Limits { states: Some(10), ..Limits::default() };
        let bounded = report(&[Witness::Error19], &limits);
        assert_eq!(codes(&bounded), (INCOMPLETE, INCOMPLETE));
    }

    #[test]
    fn an_interruption_wins() {
        let limits = Limits::default();
        limits.interrupted.store(true, std::sync::atomic::Ordering::Relaxed);
        let ended = report(&[Witness::Error19], &limits);
        assert_eq!(codes(&ended), (INTERRUPTED, INTERRUPTED));
    }
}
