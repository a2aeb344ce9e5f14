//! The text output of `conform replay`. It explains a few traces one by one, summarizes many, or
//! prints a table.

use std::fmt::Write as _;

use klog_terminal::screen::wrap;
use klog_trace::Expect;

use super::{Outcome, Replayed, Verdict, account};

/// Up to this many traces are explained one by one. More would not fit on a screen.
const MAX_EXPLAINED_TRACES: usize = 4;

/// The most failures that a summary lists.
const MAX_LISTED_FAILURES: usize = 10;

/// What to print on standard output, and the failure reports for standard error.
pub fn brief<'a>(replays: &'a [Replayed], verdict: &Verdict) -> (String, Vec<&'a str>) {
    let mut failures: Vec<&Outcome> = replays.iter().filter_map(Replayed::failure).collect();

    // Without a trace there was no replay, and the report of each file gives the reason.
    if replays.len() <= MAX_EXPLAINED_TRACES && replays.iter().all(is_unreadable) {
        return (String::new(), failures.iter().map(|failure| failure.report.as_str()).collect());
    }

    let headline = format!("{}: {}", verdict.word(), finding(replays, failures.len()));

    if replays.len() <= MAX_EXPLAINED_TRACES {
        let accounts: String = replays.iter().map(account_of).collect();
        let reports = failures.iter().map(|failure| failure.report.as_str()).collect();
        return (accounts + &headline, reports);
    }

    failures.sort_by_key(|failure| failure.steps);
    let text = headline + &summary(replays, &failures);
    let earliest_report = failures.iter().take(1).map(|failure| failure.report.as_str()).collect();
    (text, earliest_report)
}

/// A row for each trace on each kind of disk, and the totals.
pub fn table(outcomes: &[&Outcome]) -> String {
    let mut text = String::new();
    for Outcome { trace, disk, steps, result, parted, .. } in outcomes {
        let diverges = parted.map(|step| format!("diverges as predicted in step {step}"));
        let result = diverges.as_deref().unwrap_or(result);
        let _ = writeln!(text, "{trace}  {disk}  {steps} steps  {result}");
    }

    let steps: usize = outcomes.iter().map(|outcome| outcome.steps).sum();
    let failed = outcomes.iter().filter(|outcome| outcome.has_failed()).count();
    text + &format!("{} replays, {steps} steps, {failed} failed\n", outcomes.len())
}

/// Explains one trace: how it was recorded, and what the code did with it.
fn account_of(replayed: &Replayed) -> String {
    let trace = replayed.trace.as_ref();
    let first_outcome = &replayed.outcomes[0];
    let mut sentences = match trace {
        Some(trace) => account::origin(&trace.header),
        None => Vec::new(),
    };

    if let Some(failure) = replayed.failure() {
        if is_shared_violation(replayed) {
            sentences.push(format!(
                "The code agrees with the model, and both violate the property in step {}.",
                failure.steps
            ));
        } else {
            sentences.push(format!("FAILED: {}.", what_failed(failure)));
        }
    } else if let Some(trace) = trace
        && let Some(step) = first_outcome.parted
    {
        sentences.extend(account::divergence(trace, step));
    } else {
        sentences.push(match first_outcome.steps {
            1 => "replica.rs agrees with the model in its only step.".to_owned(),
            steps => format!("replica.rs agrees with the model in all {steps} steps."),
        });
    }

    let lines: String = sentences.iter().map(|sentence| indented(sentence)).collect();
    format!("{}\n{lines}\n", first_outcome.trace)
}

/// Counts the traces by their result, and lists the first of `failures`.
fn summary(replays: &[Replayed], failures: &[&Outcome]) -> String {
    // A trace that has passed has the same outcome on each kind of disk, so its first one will do.
    let passed = replays.iter().filter(|replayed| replayed.failure().is_none());
    let first_outcomes = passed.map(|replayed| &replayed.outcomes[0]);
    let (diverging, agreeing): (Vec<_>, Vec<_>) =
        first_outcomes.partition(|outcome| outcome.parted.is_some());
    let steps: usize = agreeing.iter().map(|outcome| outcome.steps).sum();
    let traces = replays.iter().filter_map(|replayed| replayed.trace.as_ref());
    // The safeguards are the rules that `klog serve` adds to `plain-isr`. The summary says how many
    // traces do not test them. Those are also counted in the other rows.
    let without_safeguards = traces.filter(|trace| !trace.header.has_safeguards()).count();

    let mut text = String::new();
    let mut add_row = |count: usize, what: &str| {
        if count > 0 {
            let _ = writeln!(text, "{count:>6} {what}");
        }
    };
    add_row(
        agreeing.len(),
        &format!("agree: the real code follows the model in all {steps} steps"),
    );
    add_row(
        diverging.len(),
        "diverge as predicted: recorded under a broken rule, which the code does not follow",
    );
    add_row(
        without_safeguards,
        "of all traces are based on plain-isr, without epoch starts and objections",
    );
    add_row(failures.len(), "failed, the earliest step first:");

    for failure in failures.iter().take(MAX_LISTED_FAILURES) {
        text += &indented(&format!("{}: {}", what_failed(failure), failure.trace));
    }
    if failures.len() > MAX_LISTED_FAILURES {
        let _ = writeln!(text, "  and {} more", failures.len() - MAX_LISTED_FAILURES);
    }

    let hint = if failures.is_empty() {
        "Name a trace to have it explained; --verbose lists them all.\n"
    } else {
        "The first failure's report follows; --verbose prints every report.\n"
    };
    text + hint
}

/// Says in one line what the replays have found.
fn finding(replays: &[Replayed], failed: usize) -> String {
    let traces = match replays.len() {
        1 => "1 trace".to_owned(),
        count => format!("{count} traces"),
    };

    if failed > 0 {
        let shared_violations =
            replays.iter().filter(|replayed| is_shared_violation(replayed)).count();
        if shared_violations == failed {
            return format!(
                "the code agrees with the model, and both violate a property in {failed} of \
                 {traces}.\n"
            );
        }
        return format!("{failed} of {traces} did not replay as the model predicts.\n");
    }

    // Every trace was replayed on the same kinds of disk, so the first one stands for all.
    let mut disks = Vec::new();
    if let Some(first) = replays.first() {
        for outcome in &first.outcomes {
            disks.push(if outcome.disk == "files" { "on files" } else { "in memory" });
        }
    }
    format!(
        "the real code does what the model predicts in {traces}, with logs {}.\n",
        disks.join(" and ")
    )
}

fn is_unreadable(replayed: &Replayed) -> bool {
    replayed.trace.is_none()
}

/// Whether the code has violated a property in a step in which it equals the model. Any difference
/// that was not predicted would have ended the replay first.
fn is_shared_violation(replayed: &Replayed) -> bool {
    let Some(failure) = replayed.failure() else { return false };
    let Some(trace) = &replayed.trace else { return false };
    if failure.result != "violates" {
        return false;
    }
    let Expect::Diverge(predicted) = &trace.header.expect else { return true };
    failure.steps < predicted.step
}

fn what_failed(failure: &Outcome) -> String {
    let when = match failure.steps {
        0 => "at the start".to_owned(),
        step => format!("in step {step}"),
    };
    match failure.result {
        "differs" => format!("the code differs {when}"),
        "violates" => format!("the code violates a property {when}"),
        "not-enabled" => format!("the code cannot take the action {when}"),
        "not-parted" => format!("the code follows the broken rule {when}"),
        "unreadable" => "this file cannot be read as a trace".to_owned(),
        "invalid" => "this is not a valid trace".to_owned(),
        _ => format!("the replay itself failed {when}"),
    }
}

/// Indents a sentence. Control characters, which the names in a trace may contain, become spaces.
fn indented(sentence: &str) -> String {
    wrap("  ", &sentence.replace(char::is_control, " "))
}
