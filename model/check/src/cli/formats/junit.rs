//! JUnit XML for Jenkins, GitLab and others: a test suite per run, with a test case per property
//! and one for the search itself.

use klog_model::open::search::report::{Report, Row};
use klog_model::open::search::text;
use maud::{Markup, PreEscaped, html};

use super::{Results, title, verdict};
use crate::cli::answer::answer;
use crate::cli::counterexample::counterexample;
use crate::cli::exit::{RowStatus, has_internal_error};

/// The test case that is skipped if the search was incomplete.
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
    Error(String, String),
}

fn suite<'a>(results: &Results<'_>, run: &'a Report) -> Suite<'a> {
    let case = |row: &Row| {
        let result = match results.criterion.status(run, row) {
            RowStatus::Met => CaseResult::Passed,
            RowStatus::Open => {
                CaseResult::Skipped(format!("{}; {}", verdict(row), text::verdict(run)))
            }
            RowStatus::Failed => CaseResult::Failed(verdict(row), counterexample(run, row)),
        };
        Case { name: row.id, result }
    };
    let search = if has_internal_error(run) {
        let message = run.panic.as_ref().map_or("two searches differ", |panic| &panic.message);
        CaseResult::Error(message.to_owned(), text::report(run))
    } else if run.as_far_as_asked() {
        CaseResult::Passed
    } else {
        CaseResult::Skipped(text::verdict(run))
    };
    let cases = run.properties.iter().map(case);
    Suite { run, cases: cases.chain([Case { name: SEARCH, result: search }]).collect() }
}

impl Suite<'_> {
    fn count(&self, predicate: impl Fn(&CaseResult) -> bool) -> usize {
        self.cases.iter().filter(|case| predicate(&case.result)).count()
    }

    fn failures(&self) -> usize {
        self.count(|result| matches!(result, CaseResult::Failed(..)))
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
                system-out { (text::brief(self.run)) "\n" (answer(self.run).join("\n")) }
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
                Self::Error(line, details) => { error type="error" message=(line) { (details) } },
            }
        }
    }
}
