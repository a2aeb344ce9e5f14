//! Formats the searches of `check run --failures` as plain text.
//!
//! `plain-isr` has one *known* violation, the stale truncation. Every other violation is *unknown*.

use klog_search::report::{Cutoff, Outcome, Report, Row};
use klog_search::system::scope::Scope;
use klog_search::text::{self, thousands};
use klog_terminal::screen::{paragraphs, wrap};
use klog_trace::bounds::{Budget, Clock};
use klog_verify::Answer;
use klog_verify::counterexample::{has_unknown_violation, shown_row};
use klog_verify::verdict::Criterion;

use super::run::{recorded, steps, untried};
use crate::counterexample;
use crate::sentences::{Detail, exempt, sentences_among};

/// Formats the searches, which all have the same total and the same cluster.
pub fn text(answer: &Answer, verbose: bool) -> String {
    let runs = &answer.runs;
    let scopes: Vec<Scope> = runs.iter().map(Report::scope).collect();
    let unfinished = runs.iter().find(|run| !run.exhausted());
    let failed = runs.iter().find(|run| has_unknown_violation(run));
    let run = answer.deciding_run().expect("any N failures always have one");
    let shown = shown_row(run);
    // A counterexample speaks for itself, but any other verdict holds only as far as was searched.
    let has_counters = verbose || shown.is_none();

    let total = text::any_failures(run.failures.unwrap_or(0));
    let title = format!("{total} under {}", text::protocol(run));
    let mut parts = vec![format!("{title}\n{}", wrap("within ", &text::bounds_text(&runs[0])))];
    parts.extend(shown.map(|row| steps(run, row, runs, verbose)));
    parts.push(recorded(runs));
    if verbose {
        parts.extend(runs.iter().map(text::details));
    }
    if has_counters {
        parts.push(table(runs, &scopes));
    }

    let mut notes = String::new();
    if !verbose {
        notes.extend(runs.iter().map(text::notes));
    }
    // Say what was not checked, unless a violation or the one requested goal has settled the
    // question.
    if has_counters && failed.is_none() && run.bounded_by != Some(Cutoff::Goal) {
        notes += &paragraphs(left_out(runs, &scopes));
    }
    parts.push(notes);

    let mut sentences = sentences_among(Criterion::Properties, run, runs, Detail::of(verbose));
    if run.violated().next().is_some() && failed.is_none() {
        sentences.extend(beyond_known_violation(unfinished));
    }
    if verbose {
        sentences.extend(shown.and_then(|row| combination(run, row)));
    }
    if verbose && failed.is_some() && run.properties.len() > 1 {
        let beginning = "The command ends with this search. Runs that it did not reach";
        sentences.push(format!("{beginning} may violate other properties."));
    }
    // End with a command that opens the trace, or else with another search that may find one.
    let next = shown.map(|row| counterexample::next(run, row)).or_else(|| untried(run));
    parts.push(paragraphs(sentences) + &next.unwrap_or_default());

    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

/// The searches go on after the one violation that `plain-isr` is known to have.
fn beyond_known_violation(unfinished: Option<&Report>) -> Option<String> {
    match unfinished {
        None => Some("Every search is exhausted, and no other property is violated.".into()),
        Some(cut) if cut.complete() => None,
        Some(cut) => {
            Some(format!("That is not the whole verdict: a search is {}.", text::verdict(cut)))
        }
    }
}

/// Says what the searches did not check.
fn left_out(runs: &[Report], scopes: &[Scope]) -> Vec<String> {
    let mut sentences: Vec<String> = text::excluded(scopes).into_iter().collect();
    if scopes.iter().any(|scope| scope.wrong_disks > Some(0) && scope.bounds.sends > 0) {
        sentences.push("No log is altered undetectably in the searches with a retry.".into());
    }
    sentences.extend(exempt(runs));
    sentences
}

/// Lists the failures in a row's path.
fn combination(run: &Report, row: &Row) -> Option<String> {
    let bounds = run.scope().bounds_for(row.path.as_ref()?);
    let kinds = Budget::ALL.into_iter().filter(|kind| bounds.budget(*kind) > 0);
    let counts = kinds.map(|kind| text::counted(bounds.budget(kind).into(), kind.label()));
    let counts = counts.collect::<Vec<_>>().join(", ");
    (!counts.is_empty()).then(|| format!("These steps need: {counts}."))
}

fn table(runs: &[Report], scopes: &[Scope]) -> String {
    let mut rows =
        vec![["clock", "among them", "search", "states", "seconds", "engine"].map(String::from)];
    for (run, scope) in runs.iter().zip(scopes) {
        let clock = if scope.bounds.clock == Clock::Slow { "slow" } else { "exact" };
        let required = text::required(scope).unwrap_or("no retry or deletion".into());
        let is_violated = run.properties.iter().any(|row| row.result == Outcome::Violated);
        let ending = match (is_violated, run.complete()) {
            (true, true) => "VIOLATED".into(),
            (true, false) => format!("VIOLATED, {}", text::ending(run)),
            (false, _) => text::ending(run),
        };
        let seconds = format!("{:.1}", run.seconds);
        let engine = match (&run.walks, run.symbolic) {
            (Some(_), _) => "walks",
            (None, true) => "symbolic",
            (None, false) => "explicit",
        };
        rows.push([clock.into(), required, ending, thousands(run.unique), seconds, engine.into()]);
    }

    let states = thousands(runs.iter().map(|run| run.unique).sum());
    let symmetry = if runs.iter().any(|run| run.symmetry) { " up to symmetry" } else { "" };
    let seconds: f64 = runs.iter().map(|run| run.seconds).sum();
    let memory = runs.iter().map(|run| run.peak_rss_bytes >> 20).max().unwrap_or(0);
    let memory = if memory > 0 { format!(", {memory} MiB") } else { String::new() };
    format!(
        "{}in all: {states} states{symmetry}, {seconds:.1} s{memory}\n",
        text::align(&rows, &[3, 4])
    )
}
