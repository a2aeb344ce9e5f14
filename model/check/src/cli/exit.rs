//! Exit codes, and how results map to them.
//!
//! If several codes apply, the first of 70, 130, 12, 13, 14, 16, 15, 3 wins. A *witness* is a
//! situation that the search is expected to reach. It does not count as missing if the search
//! stopped at a limit.

use crate::sweep::is_stage;
use klog_model::open::search::report::{Audit, Outcome, Report, Row, RunBounds};
use klog_model::open::search::scenario;
use klog_trace::open::property::Kind;
use schemars::JsonSchema;
use serde::Serialize;

/// One line that says what is wrong and what to do.
pub type UsageError = String;

/// The exit code and the text for standard output.
pub type CommandResult = Result<(u8, String), UsageError>;

/// Every result is as expected, and every search is complete.
pub const OK: u8 = 0;
/// Bad usage or unreadable input.
pub const USAGE: u8 = 2;
/// A limit ended the search and nothing was violated.
pub const INCOMPLETE: u8 = 3;
/// A safety property is violated.
pub const VIOLATION: u8 = 12;
/// A progress property is violated.
pub const NO_PROGRESS: u8 = 13;
/// No property is violated, but a record can be lost: either within custom bounds, or because of a
/// changed rule in a scenario that otherwise loses nothing.
pub const LOSS: u8 = 14;
/// A witness was not found.
pub const NO_WITNESS: u8 = 15;
/// A verdict differs from the expected one.
pub const UNEXPECTED: u8 = 16;
/// `check prove` found neither a proof nor a loss.
pub const NOT_PROVED: u8 = 19;
/// Internal error.
pub const INTERNAL: u8 = 70;
/// Interrupted by the user.
pub const INTERRUPTED: u8 = 130;

/// Decides which results count as failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Criterion {
    /// `check run`: any violation, even one that is expected of this protocol.
    Properties,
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
    /// Undecided: the search stopped early, or the answer depends on states beyond the bounds.
    Open,
}

impl Criterion {
    /// Judges one result. A witness that a bounded search did not find is undecided, not failed.
    pub fn status(self, run: &Report, row: &Row) -> RowStatus {
        let violated = row.result == Outcome::Violated;
        let failed = match self {
            Self::Properties => {
                let missing = row.expected == Some(Outcome::Witnessed);
                violated
                    || is_failing_loss(run, row)
                    || row.result == Outcome::Witnessed && !row.as_expected()
                    || missing && row.result == Outcome::NotFound && run.complete()
            }
            Self::Expectations => !row.as_expected() && (violated || run.complete()),
        };
        if failed {
            RowStatus::Failed
        } else if row.is_open() || row.result == Outcome::NotFound && !run.complete() {
            RowStatus::Open
        } else {
            RowStatus::Met
        }
    }

    pub fn exit(self, runs: &[Report]) -> u8 {
        let failed: Vec<&Row> = runs
            .iter()
            .flat_map(|run| run.properties.iter().map(move |row| (run, row)))
            .filter(|(run, row)| self.status(run, row) == RowStatus::Failed)
            .map(|(_, row)| row)
            .collect();
        let open = |run: &Report| match self {
            Self::Properties => !run.complete() || run.properties.iter().any(Row::is_open),
            Self::Expectations => !run.as_far_as_asked(),
        };
        if runs.iter().any(has_internal_error) {
            INTERNAL
        } else if interrupted(runs) {
            INTERRUPTED
        } else if let Some(code) = failed.iter().map(|row| self.failure_code(row)).min() {
            code
        } else if runs.iter().any(open) {
            INCOMPLETE
        } else {
            OK
        }
    }

    /// Returns the exit code for a failed row. If several rows fail, the smallest code is used.
    fn failure_code(self, row: &Row) -> u8 {
        match (self, row.result) {
            (Self::Expectations, _) => UNEXPECTED,
            (Self::Properties, Outcome::Violated) if row.kind == Kind::Progress.name() => {
                NO_PROGRESS
            }
            (Self::Properties, Outcome::Violated) => VIOLATION,
            (Self::Properties, Outcome::Witnessed) => LOSS,
            (Self::Properties, _) => NO_WITNESS,
        }
    }
}

/// Whether this row is a loss that fails the run. Only a loss within custom bounds counts, because
/// a sweep deliberately has more failures than replication can survive.
fn is_failing_loss(run: &Report, row: &Row) -> bool {
    let RunBounds::Scenario(bounds) = &run.bounds else { return false };
    run.loss().is_some_and(|loss| loss.id == row.id)
        && run.violated().next().is_none()
        && !is_stage(run)
        && scenario::by_name(&run.scenario).is_none_or(|named| named.bounds != *bounds)
}

fn interrupted(runs: &[Report]) -> bool {
    runs.iter().any(|run| run.bounded_by == Some("interruption"))
}

/// Whether the model panicked, or `--audit` found that two searches differ.
pub fn has_internal_error(run: &Report) -> bool {
    run.panic.is_some() || run.audit == Some(Audit::Differs)
}

#[cfg(test)]
mod tests {
    use klog_model::open::protocol::Protocol;
    use klog_model::open::search::report::{Expectation, Job, run};
    use klog_model::open::search::scenario;
    use klog_model::open::search::{Files, Limits};
    use klog_trace::open::witness::Witness;

    use super::*;

    /// Searches a small scenario, with `witnesses` as the expected witnesses. The scenario never
    /// produces `NOT_ENOUGH_REPLICAS`.
    fn report(witnesses: &[Witness], limits: &Limits) -> Report {
        let scenario = scenario::by_name("fast-failover").expect("a scenario");
        let mut expected = Expectation::default();
        expected.witnesses = witnesses.to_vec();
        let job =
            Job::new(scenario.name, Protocol::klog(), scenario.bounds).expected(Some(expected));
        run(&job, limits, &Files::default()).expect("only files can fail")
    }

    /// Returns the exit codes that `check run` and a suite give for this report.
    fn codes(run: &Report) -> (u8, u8) {
        let runs = std::slice::from_ref(run);
        (Criterion::Properties.exit(runs), Criterion::Expectations.exit(runs))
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
