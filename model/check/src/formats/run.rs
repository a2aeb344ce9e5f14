//! Formats the result of `check run` as plain text: the trace, the verdict, and the next command.

use std::fmt::Write as _;

use klog_model::fault::{Detection, Fault};
use klog_search::report::{Cutoff, Outcome, Report, Row, walks};
use klog_search::text::{self, counted};
use klog_terminal::screen::{next_command, paragraphs, wrap};
use klog_trace::bounds::Elr;
use klog_trace::property::Kind;
use klog_trace::property::Property::{AcknowledgedHonestly, CommittedSurvives, OneCopySuffices};
use klog_verify::account::GUARANTEE;
use klog_verify::counterexample::{blame, shown_row};
use klog_verify::sweep::{hits, new_loss};
use klog_verify::vacuity::{unasked_rules, with_failures};
use klog_verify::verdict::{Criterion, Verdict};
use klog_verify::{Answer, suite};

use super::suite::table;
use crate::counterexample::{self, counterexample, follow_up_commands, in_model_terms};
use crate::invocation::Invocation;
use crate::model_args::protocol_flags;
use crate::sentences::{
    Detail, activity, adds_no_loss, asks_for_one_property, causes, exempt, guarantee_holds,
    invariants_that_hold, known_losses, left_out, needs_full_interleaving, sentences_among,
    simplified, unchecked, violated,
};

const WITHOUT_ELR: &str = "Without the ELR a power loss can lose a record under any rules. So \
    power losses were NOT tried where the unchanged rules fail in the same steps.";

/// Formats one search, or all searches of a sweep.
pub fn text(answer: &Answer, verbose: bool) -> String {
    match answer.deciding_run() {
        Some(run) => of_run(run, answer, verbose),
        None => of_clean_sweep(answer, verbose),
    }
}

/// Formats `run` in detail, and summarizes the other runs.
fn of_run(run: &Report, answer: &Answer, verbose: bool) -> String {
    let runs = &answer.runs;
    let criterion = answer.criterion;
    // Some scenarios lose a record on purpose. If the user's change adds nothing to that, the trace
    // would seem to blame the change, so it is shown only with `--verbose`.
    let shown = shown_row(run).filter(|_| verbose || !adds_no_loss(criterion, run));
    // A counterexample speaks for itself, but any other verdict holds only as far as was searched.
    let has_counters = verbose || shown.is_none();

    // The heading says what was searched, and how far.
    let mut head = format!("{} under {}\n", run.scenario, text::protocol(run));
    // Walks through many clusters have no one set of bounds, until they find something.
    if shown.is_some() || run.scenario != walks::SCENARIO {
        head += &wrap("within ", &text::bounds_text(run));
    }
    if !verbose {
        head += &text::notes(run);
        if has_counters {
            head += &text::extent(run);
            head.push('\n');
        }
    }

    // The trace follows, and with `--verbose` the figures.
    let mut parts = vec![head];
    parts.extend(shown.map(|row| steps(run, row, runs, verbose)));
    parts.push(recorded(std::slice::from_ref(run)));
    if verbose {
        if runs.len() > 1 {
            parts.push(table(runs));
        }
        parts.push(text::details(run));
    }

    // The verdict follows a summary of the other searches.
    let mut sentences = Vec::new();
    if runs.len() > 1 && (has_counters || shows_less_than_sought(run, runs)) {
        sentences.push(tried(run, runs));
    }
    if has_counters {
        sentences.extend(elsewhere(run, runs));
    }
    // Say in how many states a property left out a record that was outside the guarantee.
    if verbose && run.violated().next().is_none() {
        sentences.extend(exempt(std::slice::from_ref(run)));
    }
    sentences.extend(sentences_among(
        criterion,
        run,
        std::slice::from_ref(run),
        Detail::of(verbose),
    ));
    if new_loss(run).is_some() && run.violated().next().is_none() {
        sentences.push(format!("Unchanged, {} has no such loss here.", run.protocol));
    }

    // The output ends with a command: another search to try, or else one that opens the trace.
    let other_search = untried(run).filter(|_| criterion != Criterion::Sweep);
    if other_search.is_some() && !run.added.is_empty() {
        sentences.push("Other failures may catch the changed rules.".to_owned());
    }
    let next = other_search.or(shown.map(|row| counterexample::next(run, row)));
    parts.push(paragraphs(sentences) + &next.unwrap_or_default());

    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

/// Formats a row's path as a table. `runs` are all searches of the question.
pub fn steps(run: &Report, row: &Row, runs: &[Report], verbose: bool) -> String {
    let is_violated = row.result == Outcome::Violated;
    let is_named = asks_for_one_property(run) && !verbose;

    let heading = if is_violated && is_named {
        format!("{}:\n", violated(row))
    } else if run.walks.is_some() {
        "A random walk found these steps, so there may be a shorter way:\n".to_owned()
    } else if guarantee_holds(runs) {
        "The search is exhausted. Its shortest loss, like every other, is outside the guarantee:\n"
            .to_owned()
    } else {
        String::new()
    };

    let mut parts = vec![heading + &counterexample(run, row)];
    if verbose {
        parts.extend(in_model_terms(run, row));
        parts.push(follow_up_commands(run, row));
    }
    parts.join("\n")
}

/// Names the first files that `--record` has written, and counts the others.
pub fn recorded(runs: &[Report]) -> String {
    const MOST_NAMED: usize = 3;

    let files = runs.iter().flat_map(|run| &run.properties).flat_map(|row| &row.trace);
    let mut lines: Vec<String> = files.map(|file| format!("recorded to {file}\n")).collect();
    if lines.len() > MOST_NAMED + 1 {
        let others = lines.len() - MOST_NAMED;
        lines.truncate(MOST_NAMED);
        lines.push(format!("and {others} more traces to that folder\n"));
    }
    lines.concat()
}

/// Suggests another search if the protocol has faults that this search did not expose.
pub fn untried(run: &Report) -> Option<String> {
    let loss_blame = run.loss().and_then(|row| blame(run, row));
    // A fault is exposed by a violation, or by a loss whose steps need some fault.
    let is_caught = run.violated().next().is_some()
        || loss_blame.is_some_and(|blame| !blame.needed().is_empty());
    // Other failures may reach a rule that these never ask, but cure no other kind of vacuity.
    let is_vacuous = run.unreached.len() > unasked_rules(run).count();
    if run.faults.is_empty()
        || run.scenario == walks::SCENARIO
        || is_caught
        || is_vacuous
        || run.bounded_by == Some(Cutoff::MergedSteps)
        || cut_short(run).is_some()
    {
        return None;
    }

    // An unchanged release has a scenario in the suite that shows its faults. Changed rules get a
    // sweep, for which no scenario is named.
    let scenario = if run.added.is_empty() {
        if run.loss().is_some() {
            return None;
        }
        let failing =
            suite::suite().into_iter().find(|known| known.protocol.name == run.protocol)?;
        format!(" --scenario {}", failing.scenario)
    } else {
        String::new()
    };
    let flags = protocol_flags(&text::protocol(run));
    Some(next_command(&format!("{} run{scenario}{flags}", Invocation::current().check)))
}

/// Whether a sweep has looked for a lost record, and has found only a lesser violation.
fn shows_less_than_sought(shown: &Report, runs: &[Report]) -> bool {
    let sought_loss = runs[0].properties.iter().any(|row| row.id == CommittedSurvives.id());
    sought_loss && !hits(shown, CommittedSurvives.id())
}

/// Summarizes the scenarios that a sweep searched to find `shown`.
fn tried(shown: &Report, runs: &[Report]) -> String {
    if !shows_less_than_sought(shown, runs) {
        let count = counted_searches(runs);
        let last = if shown.walks.is_some() { "then random walks" } else { "stopped at this one" };
        return format!("Tried {count}, cheapest first, and {last}.");
    }
    // These lose a record too: one that was never committed, or one that had a last copy.
    if hits(shown, AcknowledgedHonestly.id()) || hits(shown, OneCopySuffices.id()) {
        return coverage(runs);
    }
    format!("{} None lost a record that the guarantee covers.", coverage(runs))
}

/// Counts the scenarios of a sweep, and says up to how many failures it tried every combination.
fn counted_searches(runs: &[Report]) -> String {
    let searches = || runs.iter().filter(|run| run.scenario != walks::SCENARIO);
    let named = searches().filter(|run| run.failures.is_none()).count() as u64;
    match searches().filter_map(|run| run.failures).max() {
        None => counted(named, "scenarios"),
        Some(most) if named == 0 => text::any_failures(most),
        Some(most) => format!("{} and {}", text::any_failures(most), counted(named, "scenarios")),
    }
}

/// Reports how many scenarios a sweep finished, and why it skipped any others.
fn coverage(runs: &[Report]) -> String {
    let count = counted_searches(runs);
    let searches = || runs.iter().filter(|run| run.scenario != walks::SCENARIO);
    let ends = match searches().filter(|run| !run.complete()).count() {
        0 if searches().all(Report::exhausted) => ", all exhausted".to_owned(),
        0 => String::new(),
        bounded => format!(", but {} only in part", counted(bounded as u64, "searches")),
    };
    match runs.iter().find_map(cut_short) {
        Some(by) => format!("Tried {count}{ends}; the rest were NOT tried ({by})."),
        None => format!("Tried {count}{ends}."),
    }
}

/// Returns the reason if this run aborted the whole command.
fn cut_short(run: &Report) -> Option<String> {
    run.bounded_by.is_some_and(Cutoff::ends_every_search).then(|| text::verdict(run))
}

fn failures(run: &Report) -> impl Iterator<Item = &Row> {
    run.violated().chain(new_loss(run))
}

/// Lists the failures that were found only in runs other than `shown`, and names one scenario for
/// each. A failure is a violation, or a loss that occurs only with the changed rules.
fn elsewhere(shown: &Report, runs: &[Report]) -> Option<String> {
    let mut seen: Vec<&str> = failures(shown).map(|row| row.id).collect();
    let mut others = Vec::new();
    for (run, row) in runs.iter().flat_map(|run| failures(run).map(move |row| (run, row))) {
        if !seen.contains(&row.id) {
            seen.push(row.id);
            others.push(format!("{} ({})", row.id, run.scenario));
        }
    }
    (!others.is_empty()).then(|| format!("Found in other scenarios: {}.", others.join(", ")))
}

/// Formats a sweep in which the changed rules caused no violation and no loss.
fn of_clean_sweep(answer: &Answer, verbose: bool) -> String {
    let Answer { runs, left_out, .. } = answer;
    let mut text = format!("{} in each scenario\n\n", text::protocol(&runs[0]));
    if verbose {
        text += &(table(runs) + "\n");
    }

    let bounded: Vec<&Report> = runs.iter().filter(|run| !run.complete()).collect();
    let states = text::thousands(runs.iter().map(|run| run.unique).sum());
    let seconds: f64 = runs.iter().chain(&answer.walked).map(|run| run.seconds).sum();
    text += &wrap("", &format!("{} That took {states} states and {seconds:.1} s.", coverage(runs)));

    let mut sentences = Vec::from_iter(known_losses(&runs[0]));
    sentences.extend(runs[0].added.iter().filter_map(|name| known(name, runs)));
    if verbose && let Some(causes) = causes(runs) {
        let some = if bounded.is_empty() { "With or without the change, some" } else { "Some" };
        sentences.push(format!(
            "{some} scenarios go outside the guarantee and lose a record: {causes}."
        ));
        sentences.push(GUARANTEE.to_owned());
    }
    if verbose {
        sentences.extend(exempt(runs));
    }

    if bounded.is_empty() {
        sentences.push(all_hold(runs));
        sentences.extend(invariants_that_hold(runs));
        sentences.extend(unchecked(&runs[0]));
    } else {
        sentences.push(unfinished(&bounded));
    }
    if runs.iter().map(Report::scope).all(|scope| scope.bounds.elr == Elr::Off) {
        sentences.push(WITHOUT_ELR.to_owned());
    }
    sentences.extend(only_walked(answer, verbose));
    sentences.extend(simplified(&runs[0]));
    if !left_out.is_empty() {
        let count = counted(left_out.len() as u64, "scenarios");
        let is_named = verbose || left_out.len() <= 3;
        let names = if is_named { left_out.join(", ") } else { "--verbose names them".into() };
        sentences.push(format!("NOT tried with your sizes and settings: {count} ({names})."));
    }
    if answer.verdict() == Verdict::Passed {
        sentences.push("The change PASSES within these bounds.".to_owned());
    }
    text + &sentences.iter().map(|sentence| wrap("", sentence)).collect::<String>()
}

/// Names the sizes that a sweep has only taken walks in, and says how often the change acted.
pub fn only_walked(answer: &Answer, verbose: bool) -> Option<String> {
    let figures = answer.walked.as_ref()?.walks.as_ref()?;
    let sentence = format!("Only walked: {} found no violation.", text::walked(figures));
    let mut sentences = vec![sentence, activity(figures)];
    sentences.extend(left_out(figures, Detail::of(verbose)));
    if answer.runs[0].properties.iter().any(|row| row.expression.is_some()) {
        sentences.push("The walks did NOT check your invariants.".to_owned());
    }
    Some(sentences.join(" "))
}

/// Explains why no search detected a known fault, if the fault catalogue gives a reason.
fn known(name: &str, runs: &[Report]) -> Option<String> {
    let is_injected = |fault: Fault| runs[0].faults.iter().any(|name| name == fault.info().name);
    match Fault::by_name(name)?.info().caught {
        Detection::Never(_, why) => Some(format!("{name} is known to pass these searches: {why}.")),
        Detection::With(other, ..) if !is_injected(other) => {
            Some(format!("{name} is caught together with --fault {}.", other.info().name))
        }
        _ => None,
    }
}

/// Gives the verdict of a sweep in which no search was bounded.
fn all_hold(runs: &[Report]) -> String {
    let rows = &runs[0].properties;
    let checked: Vec<_> = rows.iter().filter(|row| row.kind != Kind::Witness).collect();
    // A row is open if its answer depends on states beyond the bounds.
    let open = runs.iter().filter(|run| run.properties.iter().any(Row::is_open)).count();
    let what = match checked[..] {
        _ if open > 0 => return format!("No violation found; {open} runs exceed their bounds."),
        [] if runs.iter().any(|run| run.loss().is_some()) => {
            return format!("{} occurs only where it also occurs without the change.", rows[0].id);
        }
        [] => format!("{} cannot happen", rows[0].id),
        [row] => format!("{} holds", row.id),
        _ if checked.iter().any(|row| row.kind == Kind::Progress) => {
            "every invariant and progress property holds".into()
        }
        _ => "progress was not checked, and every invariant holds".into(),
    };

    let named = runs.iter().filter(|run| run.failures.is_none()).count();
    let most = runs.iter().filter_map(|run| run.failures).max().unwrap_or(0);
    let widest: Vec<Report> =
        runs.iter().filter(|run| run.failures == Some(most)).cloned().collect();
    let mut searched = vec![counted(named as u64, "scenarios")];
    if most > 1 {
        searched.extend(largest_cluster(runs));
    }
    if let Some(scope) = widest.first().map(Report::scope) {
        let brokers = counted(scope.bounds.brokers.into(), "brokers");
        let records = counted(scope.bounds.records.into(), "records");
        searched.push(format!("{brokers} and {records} {}", with_failures(&widest)));
    }

    let mut verdict = format!("Exhausted: {}. Within their bounds {what}.", searched.join("; "));
    let has_progress = |run: &Report| run.properties.iter().any(|row| row.kind == Kind::Progress);
    if has_progress(&runs[0]) && !widest.iter().all(has_progress) {
        let _ = write!(verdict, " With {}, progress was not checked.", text::any_failures(most));
    }
    verdict
}

/// Names the largest cluster in which any one failure was searched.
fn largest_cluster(runs: &[Report]) -> Option<String> {
    let scopes = runs.iter().filter(|run| run.failures == Some(1)).map(Report::scope);
    let sizes = scopes.map(|scope| (scope.bounds.brokers, scope.bounds.effective_min_isr()));
    let (brokers, min_isr) = sizes.max()?;
    let brokers = counted(brokers.into(), "brokers");
    Some(format!("up to {brokers} and min ISR {min_isr} with {}", text::any_failures(1)))
}

/// Gives the verdict of a sweep in which these searches were bounded.
fn unfinished(bounded: &[&Report]) -> String {
    if bounded[0].bounded_by == Some(Cutoff::MergedSteps) {
        return needs_full_interleaving(bounded[0]);
    }

    let descriptions =
        bounded.iter().map(|run| format!("{} ({})", run.scenario, text::verdict(run)));
    let mut list: Vec<String> = descriptions.collect();
    if list.len() > 3 {
        let more = list.split_off(3).len();
        list.push(format!("{more} more"));
    }

    let is_limited = bounded.iter().any(|run| run.bounded_by == Some(Cutoff::States));
    let remedy = if is_limited { " Raise --max-states, or name the failures to try." } else { "" };
    format!("No violation found so far. Not exhausted: {}.{remedy}", list.join(", "))
}
