//! JUnit XML for Jenkins, GitLab and others: a test suite per run, with a test case per property
//! and one for the search itself.

use klog_search::report::{Outcome, Report, Row};
use klog_search::text;
use klog_terminal::ci::{Case, CaseResult, Suite, junit};
use klog_trace::property::{Kind, Property};
use klog_verify::Answer;
use klog_verify::verdict::{RowStatus, Verdict};

use super::{title, verdict};
use crate::counterexample::counterexample;
use crate::sentences::{sentences, shortfall};

/// The test case that does not pass if the search was incomplete or vacuous.
const SEARCH: &str = "search";

pub fn write(answer: &Answer) -> String {
    let suites: Vec<Suite> = answer.runs.iter().map(|run| suite(answer, run)).collect();
    junit("check", &suites)
}

fn suite(answer: &Answer, run: &Report) -> Suite {
    let case = |row: &Row| {
        let result = match answer.criterion.status(run, row) {
            RowStatus::Met => {
                why_untested(run, row).map_or(CaseResult::Passed, CaseResult::Skipped)
            }
            RowStatus::Open if !run.unreached.is_empty() => CaseResult::Skipped(shortfall(run)),
            RowStatus::Open => {
                CaseResult::Skipped(format!("{}; {}", verdict(row), text::verdict(run)))
            }
            RowStatus::Failed => CaseResult::Failed(verdict(row), counterexample(run, row)),
        };
        Case { name: row.id.into(), result }
    };

    let search = match answer.criterion.verdict_of_search(run) {
        Verdict::Error => {
            let message = run.panic.as_ref().map_or("two searches differ", |panic| &panic.message);
            CaseResult::Error(message.to_owned(), text::report(run))
        }
        Verdict::Passed => CaseResult::Passed,
        // The search was bounded or vacuous. That is a failure only if it decides the exit code, so
        // not if a violation was found as well.
        _ if answer.falls_short(run) => CaseResult::Inconclusive(shortfall(run)),
        _ => CaseResult::Skipped(text::verdict(run)),
    };

    let cases =
        run.properties.iter().map(case).chain([Case { name: SEARCH.into(), result: search }]);
    let output = format!("{}\n{}", text::brief(run), sentences(answer.criterion, run).join("\n"));
    Suite { title: title(run), seconds: run.seconds, output, cases: cases.collect() }
}

/// A witness of which nothing was expected cannot fail. It passes only if its result is good news.
fn why_untested(run: &Report, row: &Row) -> Option<String> {
    if row.kind != Kind::Witness || row.expected.is_some() {
        return None;
    }
    let is_loss = Property::by_id(row.id).is_some();
    match (is_loss, row.result) {
        (true, Outcome::Witnessed) => Some(format!("a record is lost: {}", verdict(row))),
        (false, Outcome::NotFound) => Some(format!("it cannot happen in {}", run.scenario)),
        _ => None,
    }
}
