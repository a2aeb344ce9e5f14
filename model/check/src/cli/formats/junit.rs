//! JUnit XML for Jenkins, GitLab and others: a test suite per run, with a test case per property
//! and one for the search itself.

use klog_search::report::{Outcome, Report, Row};
use klog_search::text;
use klog_trace::property::{Kind, Property};
use maud::{Markup, PreEscaped, html};

use super::{Results, title, verdict};
use crate::cli::answer::{answer, shortfall};
use crate::cli::counterexample::counterexample;
use crate::cli::verdict::{RowStatus, Verdict};

/// The test case that does not pass if the search was incomplete or vacuous.
const SEARCH: &str = "search";

pub fn write(results: &Results<'_>) -> String {
    let suites: Vec<Suite<'_>> = results.runs.iter().map(|run| suite(results, run)).collect();
    let tests: usize = suites.iter().map(|suite| suite.cases.len()).sum();
    let failures: usize = suites.iter().map(Suite::failures).sum();
    let errors: usize = suites.iter().map(Suite::errors).sum();
    let seconds: f64 = results.runs.iter().map(|run| run.seconds).sum();
    let file = html! {
        (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
        testsuites name="check" tests=(tests) failures=(failures) errors=(errors)
            time=(time(seconds)) {
            @for suite in &suites { "\n" (suite.markup()) }
            "\n"
        }
    };
    file.into_string() + "\n"
}

/// Formats seconds as the schema's `SUREFIRE_TIME` type.
fn time(seconds: f64) -> String {
    format!("{seconds:.3}")
}

struct Suite<'a> {
    run: &'a Report,
    answer: String,
    cases: Vec<Case>,
}

struct Case {
    name: &'static str,
    result: CaseResult,
}

/// The result of a test case. `Failed` and `Error` hold a one-line message and the details.
enum CaseResult {
    Passed,
    Skipped(String),
    Failed(String, String),
    /// The search was incomplete or vacuous, and the command fails for that reason.
    Inconclusive(String),
    Error(String, String),
}

fn suite<'a>(results: &Results<'_>, run: &'a Report) -> Suite<'a> {
    let case = |row: &Row| {
        let result = match results.criterion.status(run, row) {
            RowStatus::Met => {
                why_untested(run, row).map_or(CaseResult::Passed, CaseResult::Skipped)
            }
            RowStatus::Open if !run.unreached.is_empty() => CaseResult::Skipped(shortfall(run)),
            RowStatus::Open => {
                CaseResult::Skipped(format!("{}; {}", verdict(row), text::verdict(run)))
            }
            RowStatus::Failed => CaseResult::Failed(verdict(row), counterexample(run, row)),
        };
        Case { name: row.id, result }
    };

    let search = match results.criterion.verdict_of_search(run) {
        Verdict::Error => {
            let message = run.panic.as_ref().map_or("two searches differ", |panic| &panic.message);
            CaseResult::Error(message.to_owned(), text::report(run))
        }
        Verdict::Passed => CaseResult::Passed,
        // The search was bounded or vacuous. That is a failure only if it decides the exit code, so
        // not if a violation was found as well.
        _ if results.falls_short(run) => CaseResult::Inconclusive(shortfall(run)),
        _ => CaseResult::Skipped(text::verdict(run)),
    };

    let cases = run.properties.iter().map(case).chain([Case { name: SEARCH, result: search }]);
    Suite { run, answer: answer(results.criterion, run).join("\n"), cases: cases.collect() }
}

/// A witness of which nothing was expected cannot fail. It passes only if its result is good news.
fn why_untested(run: &Report, row: &Row) -> Option<String> {
    if row.kind != Kind::Witness.name() || row.expected.is_some() {
        return None;
    }
    let is_loss = Property::by_id(row.id).is_some();
    match (is_loss, row.result) {
        (true, Outcome::Witnessed) => Some(format!("a record is lost: {}", verdict(row))),
        (false, Outcome::NotFound) => Some(format!("it cannot happen in {}", run.scenario)),
        _ => None,
    }
}

impl Suite<'_> {
    fn count(&self, predicate: impl Fn(&CaseResult) -> bool) -> usize {
        self.cases.iter().filter(|case| predicate(&case.result)).count()
    }

    fn failures(&self) -> usize {
        self.count(|result| matches!(result, CaseResult::Failed(..) | CaseResult::Inconclusive(_)))
    }

    fn errors(&self) -> usize {
        self.count(|result| matches!(result, CaseResult::Error(..)))
    }

    fn markup(&self) -> Markup {
        let skipped = self.count(|result| matches!(result, CaseResult::Skipped(_)));
        let title = title(self.run);
        html! {
            testsuite name=(title) tests=(self.cases.len()) failures=(self.failures())
                errors=(self.errors()) skipped=(skipped) time=(time(self.run.seconds)) {
                @for case in &self.cases {
                    "\n"
                    testcase name=(case.name) classname=(title) { (case.result.markup()) }
                }
                "\n"
                system-out { (text::brief(self.run)) "\n" (self.answer) }
                "\n"
            }
        }
    }
}

impl CaseResult {
    fn markup(&self) -> Markup {
        html! {
            @match self {
                Self::Passed => {},
                Self::Skipped(why) => { skipped message=(why) {} },
                Self::Failed(line, path) => { failure type="violation" message=(line) { (path) } },
                Self::Inconclusive(why) => { failure type="inconclusive" message=(why) {} },
                Self::Error(line, details) => { error type="error" message=(line) { (details) } },
            }
        }
    }
}
