//! The text output of `conform replay`. It explains a few traces one by one, summarizes many, or
//! prints a table.

use std::fmt::Write as _;

use klog_check::screen::wrap;
use klog_terms::Expect;

use super::{Outcome, Replayed, Verdict, account};

/// Up to this many traces are explained one by one. More would not fit on a screen.
const ACCOUNTS: usize = 4;

/// The most failures that a summary lists.
const FAILURE_ROWS: usize = 10;

/// What to print on standard output, and the failure reports for standard error.
pub fn brief<'a>(all: &'a [Replayed], verdict: &Verdict) -> (String, Vec<&'a str>) {
    let mut failures: Vec<&Outcome> = all.iter().filter_map(Replayed::failure).collect();
    let headline = format!("{}: {}", verdict.word(), finding(all, failures.len()));
    if all.len() <= ACCOUNTS {
        let text = all.iter().map(account_of).collect::<String>() + &headline;
        return (text, failures.iter().map(|it| it.report.as_str()).collect());
    }
    failures.sort_by_key(|it| it.steps);
    let text = headline + &summary(all, &failures);
    (text, failures.iter().take(1).map(|failure| failure.report.as_str()).collect())
}

/// A row for each trace on each kind of disk, and the totals.
pub fn table(outcomes: &[&Outcome]) -> String {
    let mut text = String::new();
    for Outcome { trace, disk, steps, result, parted, .. } in outcomes {
        let diverges = parted.map(|step| format!("diverges as predicted in step {step}"));
        let result = diverges.as_deref().unwrap_or(result);
        let _ = writeln!(text, "{trace}  {disk}  {steps} steps  {result}");
    }
    let steps: usize = outcomes.iter().map(|it| it.steps).sum();
    let failed = outcomes.iter().filter(|it| it.exit != 0).count();
    text + &format!("{} replays, {steps} steps, {failed} failed\n", outcomes.len())
}

fn account_of(replayed: &Replayed) -> String {
    let Replayed { trace, outcomes } = replayed;
    let mut sentences = trace.as_ref().map_or_else(Vec::new, |it| account::origin(&it.header));
    match (replayed.failure(), trace.as_ref().zip(outcomes[0].parted)) {
        (Some(failure), _) if is_shared_violation(replayed) => sentences.push(format!(
            "The code agrees with the model, and both violate the property in step {}.",
            failure.steps
        )),
        (Some(failure), _) => sentences.push(format!("FAILED: {}.", what_failed(failure))),
        (None, Some((trace, step))) => sentences.extend(account::divergence(trace, step)),
        (None, None) => sentences.push(match outcomes[0].steps {
            1 => "replica.rs agrees with the model in its only step.".to_owned(),
            steps => format!("replica.rs agrees with the model in all {steps} steps."),
        }),
    }
    let lines: String = sentences.iter().map(|it| indented(it)).collect();
    format!("{}\n{lines}\n", outcomes[0].trace)
}

fn summary(all: &[Replayed], failures: &[&Outcome]) -> String {
    let passed = all.iter().filter(|it| it.failure().is_none()).map(|it| &it.outcomes[0]);
    let (diverging, agreeing): (Vec<_>, Vec<_>) = passed.partition(|it| it.parted.is_some());
    let steps: usize = agreeing.iter().map(|it| it.steps).sum();
    let mut text = String::new();
    let headers = all.iter().filter_map(|replayed| Some(&replayed.trace.as_ref()?.header));
    let plain = headers.filter(|header| !header.has_safeguards()).count();
    for (count, what) in [
        (agreeing.len(), format!("agree: the real code follows the model in all {steps} steps")),
        (
            diverging.len(),
            "diverge as predicted: recorded under a broken rule, which the code does not follow"
                .to_owned(),
        ),
        (
            plain,
            "of all traces are based on plain-isr, without epoch starts and objections".to_owned(),
        ),
        (failures.len(), "failed, the earliest step first:".to_owned()),
    ] {
        if count > 0 {
            let _ = writeln!(text, "{count:>6} {what}");
        }
    }
    for failure in failures.iter().take(FAILURE_ROWS) {
        text += &indented(&format!("{}: {}", what_failed(failure), failure.trace));
    }
    if failures.len() > FAILURE_ROWS {
        let _ = writeln!(text, "  and {} more", failures.len() - FAILURE_ROWS);
    }
    text + if failures.is_empty() {
        "Name a trace to have it explained; --verbose lists them all.\n"
    } else {
        "The first failure's report follows; --verbose prints every report.\n"
    }
}

/// Says in one line what the replays have found.
fn finding(all: &[Replayed], failed: usize) -> String {
    let traces =
        if all.len() == 1 { "1 trace".to_owned() } else { format!("{} traces", all.len()) };
    if failed > 0 && all.iter().filter(|replayed| is_shared_violation(replayed)).count() == failed {
        return format!(
            "the code agrees with the model, and both violate a property in {failed} of {traces}.\n"
        );
    }
    if failed > 0 {
        return format!("{failed} of {traces} did not replay as the model predicts.\n");
    }
    let disks = all.first().map_or(&[][..], |it| &it.outcomes).iter();
    let disks: Vec<_> =
        disks.map(|it| if it.disk == "files" { "on files" } else { "in memory" }).collect();
    format!(
        "the real code does what the model predicts in {traces}, with logs {}.\n",
        disks.join(" and ")
    )
}

/// Whether the code has violated a property in a step in which it equals the model. Any difference
/// that was not predicted would have ended the replay first.
fn is_shared_violation(replayed: &Replayed) -> bool {
    let (Some(failure), Some(trace)) = (replayed.failure(), &replayed.trace) else { return false };
    let Expect::Diverge(predicted) = &trace.header.expect else {
        return failure.result == "violates";
    };
    failure.result == "violates" && failure.steps < predicted.step
}

fn what_failed(failure: &Outcome) -> String {
    let at = match failure.steps {
        0 => "at the start".to_owned(),
        step => format!("in step {step}"),
    };
    match failure.result {
        "differs" => format!("the code differs {at}"),
        "violates" => format!("the code violates a property {at}"),
        "not-enabled" => format!("the code cannot take the action {at}"),
        "not-parted" => format!("the code follows the broken rule {at}"),
        "unreadable" => "this file cannot be read as a trace".to_owned(),
        "invalid" => "this is not a valid trace".to_owned(),
        _ => format!("the replay itself failed {at}"),
    }
}

/// Indents a sentence. Control characters, which the names in a trace may contain, become spaces.
fn indented(sentence: &str) -> String {
    wrap("  ", &sentence.replace(char::is_control, " "))
}
