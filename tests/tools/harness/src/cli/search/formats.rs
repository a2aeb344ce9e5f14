//! The result of `conform search` in each of the formats that `check run` has.

use std::path::Path;
use std::time::Duration;

use klog_blackbox::{Finding, Goal, Report, told};
use klog_terminal::ci::{Case, CaseResult};
use klog_terminal::colour::colourize;
use klog_terminal::screen::{WIDTH, next_command, table_width};
use serde_json::json;

use crate::cli::results::{Format, Results};
use crate::cli::verdict::Verdict;

const TITLE: &str = "conform search";
const SCHEMA: &str = "klog-conform-search/2";

/// Prints an error, and returns the exit code.
pub fn print_error(format: Format, error: &str) -> u8 {
    Results::print_error(TITLE, SCHEMA, format, error)
}

/// Prints the report, and returns the exit code. `saved` is the recorded trace.
pub fn print_report(
    format: Format,
    report: &Report,
    verdict: &Verdict,
    command: &str,
    saved: Option<&Path>,
    took: Duration,
) -> u8 {
    let mut document = json!(report);
    document["schema"] = json!(SCHEMA);
    document["answer"] = json!(report.headline());
    document["trace"] = json!(saved.map(Path::to_string_lossy));

    let results = Results {
        title: TITLE,
        text: colourize(report.text(table_width())) + &next(report, command, saved),
        cases: cases(report, verdict),
        seconds: took.as_secs_f64(),
        document,
    };
    results.print(format, verdict)
}

fn next(report: &Report, command: &str, saved: Option<&Path>) -> String {
    let quoted = |text: &str| shlex::try_quote(text).unwrap_or_default().into_owned();
    match saved {
        Some(path) => {
            let path = quoted(&path.to_string_lossy());
            format!(
                "\n{}",
                next_command(&format!("conform replay {path} --exec {}", quoted(command)))
            )
        }
        None if report.finding.is_some() => {
            "\nAdd --record FOLDER to keep the trace, for a regression test or the Explorer.\n"
                .into()
        }
        None => String::new(),
    }
}

/// One case for each property, and one that does not pass if the search fell short.
fn cases(report: &Report, verdict: &Verdict) -> Vec<Case> {
    let applies = |name: &&str| match *name {
        "reads-are-fresh" | "serves-again" => report.wants.reads,
        "outlives-a-minority" | "catches-up" => !report.wants.controller,
        _ => true,
    };
    let properties = Finding::PROPERTIES.into_iter().chain(Goal::PROPERTIES).filter(applies);
    let properties = properties.chain(report.invariants.iter().map(String::as_str));
    let failed = report.finding.as_ref().map(|trace| &trace.header.finding).map(Finding::property);

    let case = |name: &str| {
        let result = match &report.finding {
            Some(trace) if failed == Some(name) && verdict.reason().is_none() => {
                CaseResult::Failed(report.headline(), told(trace, WIDTH))
            }
            _ if report.accepted.iter().any(|known| known == name) => {
                CaseResult::Skipped("it is accepted".into())
            }
            _ if *verdict == Verdict::Passed => CaseResult::Passed,
            _ => CaseResult::Skipped("the search has ended before it could pass".into()),
        };
        Case { name: name.to_owned(), result }
    };
    let search = match verdict.reason() {
        Some(_) => CaseResult::Inconclusive(report.headline()),
        None => CaseResult::Passed,
    };
    properties.map(case).chain([Case { name: "search".into(), result: search }]).collect()
}
