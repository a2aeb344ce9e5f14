//! Puts the verdict of a run into sentences: which properties hold, and why any violation or loss
//! occurs.
//!
//! A verdict says one thing: that a record is lost, that the rules are not at fault for a loss, or
//! what holds. A sentence that says that something holds names the failures that were tried.

use std::collections::BTreeMap;

use klog_model::PLAIN;
use klog_search::report::{Cutoff, Outcome, Report, Row, WalkFigures};
use klog_search::text::{self, counted};
use klog_search::walks::Searches;
use klog_terminal::screen::listed;
use klog_trace::acks::weak_acks;
use klog_trace::ghost::Exemption;
use klog_trace::property::Kind;
use klog_trace::property::Property::{self, CommittedSurvives};
use klog_verify::account::cause::Cause;
use klog_verify::counterexample::{
    Counterexample, account_of_violation, blame, cause_of, has_unknown_violation, loss_cause,
    worst_violation,
};
use klog_verify::rule::simplification;
use klog_verify::sweep::new_loss;
use klog_verify::vacuity::{
    is_about_metadata, unchecked_invariants, vacuity, with_failures, would_act,
};
use klog_verify::verdict::{Criterion, Verdict, is_missing, is_named_scenario};
use klog_verify::{account, in_force, invariants, names};

/// How much a verdict says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    Brief,
    /// With the names of the properties, for `--verbose` and for other programs.
    Full,
}

impl Detail {
    pub fn of(is_verbose: bool) -> Self {
        if is_verbose { Self::Full } else { Self::Brief }
    }
}

const NO_TRACE: &str = "The search for a trace ran out of time or memory; allow more, or try \
    --engine levelwise.";

pub const NOT_SHORTEST: &str = "A random walk found this trace, so it need not be the shortest.";

const ONLY_WITHIN: &str = "Losses outside the guarantee, as with acks=1 or an unclean election, \
    were not looked for; to find those, name failures, as in --failures 2.";

const WITHOUT_EPOCH_STARTS: &str =
    "klog prevents this with its epoch starts, which plain-isr leaves out.";

/// Returns the full verdict of one search as paragraphs of one or two sentences.
pub fn sentences(criterion: Criterion, run: &Report) -> Vec<String> {
    sentences_among(criterion, run, std::slice::from_ref(run), Detail::Full)
}

/// Like [`sentences`], for a question that takes several searches. `run` is the one that is shown.
pub fn sentences_among(
    criterion: Criterion,
    run: &Report,
    runs: &[Report],
    detail: Detail,
) -> Vec<String> {
    // A violation comes first. Among losses that violate nothing, prefer a `new_loss`, which occurs
    // only with the user's change.
    let mut lines = match (worst_violation(run), new_loss(run).or(run.loss())) {
        (Some(row), _) => violation(run, row, detail),
        (None, Some(_)) if adds_no_loss(criterion, run) => no_new_loss(runs),
        (None, Some(row)) => loss(criterion, run, runs, row, detail),
        (None, None) => known_losses(run).into_iter().chain(result(runs)).collect(),
    };

    lines.extend(invariants_that_hold(runs));

    if let Some(figures) = &run.walks {
        // Walks that found nothing must always say what they did not check. With a trace, that is a
        // detail.
        let has_trace = run.properties.iter().any(|row| row.path.is_some());
        if detail == Detail::Full || !has_trace {
            if has_trace {
                lines.push(NOT_SHORTEST.into());
            }
            if !has_trace && !run.added.is_empty() && run.unreached.is_empty() {
                lines.push(activity(figures));
            }
            if ignores_other_losses(run) && run.unreached.is_empty() {
                lines.push(ONLY_WITHIN.into());
            }
            lines.extend(left_out(figures, detail));
        }
    }
    lines.extend(simplified(run));
    lines
}

/// Names the user's invariants that hold in all these searches, if they were checked among others.
pub fn invariants_that_hold(runs: &[Report]) -> Option<String> {
    let holds_in = |run: &Report, id| {
        let holds = |row: &Row| row.id == id && row.result == Outcome::Holds;
        run.unreached.is_empty() && run.properties.iter().any(holds)
    };
    let first = runs.first().filter(|run| !asks_for_one_property(run))?;
    // A violation ends the searches of any N failures, so some of them may be missing.
    if first.failures.is_some() && runs.iter().any(has_unknown_violation) {
        return None;
    }

    let stated = first.properties.iter().filter(|row| row.expression.is_some());
    let held = stated.map(|row| row.id).filter(|id| runs.iter().all(|run| holds_in(run, *id)));

    match held.collect::<Vec<_>>()[..] {
        [] => None,
        [id] => Some(format!("{} holds within these bounds.", invariants::yours(id))),
        ref ids => Some(format!("Your invariants {} hold within these bounds.", listed(ids))),
    }
}

/// Warns that finding nothing does not clear a release of Kafka, or another faulty protocol.
pub fn known_losses(run: &Report) -> Option<String> {
    // `run.faults` also lists what the user has added.
    let has_known_faults = run.faults.len() > run.added.len();
    (has_known_faults && run.panic.is_none())
        .then(|| format!("{} has known losses beyond these bounds.", run.protocol))
}

/// Whether the user has changed a rule in a scenario that loses a record even without the change.
pub fn adds_no_loss(criterion: Criterion, run: &Report) -> bool {
    criterion == Criterion::Properties
        && !run.added.is_empty()
        && is_named_scenario(run)
        && run.loss().is_some()
        && !asks_for_one_property(run)
        && criterion.verdict_of(run) == Verdict::Passed
}

fn no_new_loss(runs: &[Report]) -> Vec<String> {
    let mut sentences = vec![
        format!("Your change adds no loss, and breaks no property {}.", with_failures(runs)),
        "Those failures go beyond the guarantee even without it; --verbose shows how.".to_owned(),
    ];
    sentences.extend(left_unchecked(&runs[0]));
    sentences
}

/// Whether the user has named a property. A search for one still reports the losses that it meets.
pub fn asks_for_one_property(run: &Report) -> bool {
    // The rows of losses are the witnesses that also have an entry among the properties.
    let is_loss = |row: &&Row| row.kind == Kind::Witness && Property::by_id(row.id).is_some();
    run.properties.iter().filter(|row| !is_loss(row)).count() <= 1
}

/// Whether walks have looked for every violation in vain, but for no other loss.
fn ignores_other_losses(run: &Report) -> bool {
    let is_unbroken = |row: &Row| row.kind != Kind::Witness && row.path.is_none();
    run.properties.len() > 1 && run.properties.iter().all(is_unbroken)
}

/// Says what walks have stopped checking and, in full detail, what they have left out.
pub fn left_out(figures: &WalkFigures, detail: Detail) -> Vec<String> {
    let mut sentences = Vec::new();
    if !figures.shared.is_empty() {
        let names = listed(&figures.shared);
        sentences.push(format!(
            "The unchanged rules violate {names} too, so the later walks did NOT check that."
        ));
    }
    if figures.excused > 0 && detail == Detail::Full {
        sentences.push(format!(
            "In {} of the walks a deposed leader's response truncated a last copy, exactly as it \
             does without the change. klog's epoch starts prevent that.",
            text::thousands(figures.excused)
        ));
    }
    sentences
}

/// Says how often the change acted in walks that found nothing, and where else it would.
pub fn activity(figures: &WalkFigures) -> String {
    let Some(steps) = figures.acted else {
        return "The change never acts, because it equals the unchanged rule for all facts that can \
                occur."
            .to_owned();
    };

    let mut sentences =
        vec![format!("The change acted in {} of the walks.", counted(steps, "steps"))];
    if let Some(unmet) = figures.unmet.first() {
        sentences.push(would_act(unmet) + ".");
    }
    sentences.extend(searched_beyond(figures.searches));
    sentences.join(" ")
}

/// Says how far the searches after the walks got, if there were any.
fn searched_beyond(Searches { states, exhausted, cut_off, skipped }: Searches) -> Option<String> {
    let outcomes = [(exhausted, "exhausted"), (cut_off, "cut off"), (skipped, "skipped")];
    let occurred = outcomes.into_iter().filter(|(count, _)| *count > 0);
    let counts: Vec<String> = occurred.map(|(count, how)| format!("{count} {how}")).collect();
    (!counts.is_empty()).then(|| {
        let result = match states {
            0 => "did not run".to_owned(),
            _ => format!("found no violation in {}", counted(states, "states")),
        };
        format!("Searches from there {result} ({}).", counts.join(", "))
    })
}

/// Says what walks have reached without a violation.
fn walked_in_vain(run: &Report, figures: &WalkFigures) -> String {
    let taken = run.actions.values().filter(|count| **count > 0).count();
    format!(
        "No violation found in {}. Of those, {} committed a record. They reached leader epoch {}, \
         and took {taken} of the {} kinds of step. Walks prove nothing, so the result is bounded; \
         --walks takes more, and --seed others.",
        text::walked(figures),
        text::thousands(figures.committing),
        figures.leader_epoch,
        run.actions.len(),
    )
}

/// Says how the model simplifies what the run's rules read, if it does.
pub fn simplified(run: &Report) -> Option<String> {
    simplification(&names::protocol(&text::protocol(run)).ok()?).map(str::to_owned)
}

/// Whether the searches show that the guarantee holds, and that no changed rule adds a loss.
pub fn guarantee_holds(runs: &[Report]) -> bool {
    let survives = |row: &Row| row.id == CommittedSurvives.id() && row.result == Outcome::Holds;
    Criterion::Sweep.verdict(runs) == Verdict::Passed
        && runs.iter().all(|run| run.properties.iter().any(survives))
}

/// Summarizes the result of a run for a table cell.
pub fn findings(run: &Report) -> String {
    if let Some(reason) = vacuity(run) {
        return format!("VACUOUS: {reason}");
    }
    match loss_cause(run) {
        Some((cause, steps)) => format!("LOST in {steps} ({}); no violation", cause.name()),
        None if run.exhausted() && run.violated().next().is_none() && run.loss().is_none() => {
            format!("{} {}", text::findings(run), with_failures(std::slice::from_ref(run)))
        }
        None => text::findings(run),
    }
}

/// Lists the causes of losses that violate no property, with the number of runs for each cause.
pub fn causes<'a>(runs: impl IntoIterator<Item = &'a Report>) -> Option<String> {
    let mut counts: BTreeMap<Cause, u64> = BTreeMap::new();
    for (cause, _) in runs.into_iter().filter_map(loss_cause) {
        *counts.entry(cause).or_default() += 1;
    }
    if counts.is_empty() {
        return None;
    }

    let phrases = counts.iter().map(|(cause, runs)| format!("{} ({runs})", cause.name()));
    Some(phrases.collect::<Vec<_>>().join(", "))
}

/// Counts the states in which a property left out some record, by reason.
pub fn exempt(runs: &[Report]) -> Option<String> {
    let phrase = |reason: &Exemption| {
        let states: u64 = runs.iter().filter_map(|run| run.exempt.get(reason.id())).sum();
        (states > 0).then(|| format!("{} after {}", counted(states, "states"), reason.cause()))
    };
    let phrases: Vec<String> = Exemption::ALL.iter().filter_map(phrase).collect();
    if phrases.is_empty() {
        return None;
    }
    Some(format!("Some record was outside the guarantee in {}.", phrases.join("; in ")))
}

/// The length of a row's trace as a suffix, if it is known.
fn length(row: &Row) -> String {
    match row.steps {
        Some(steps) => format!(" in {}", counted(steps as u64, "steps")),
        None => String::new(),
    }
}

/// Names a violated property, as in `VIOLATED logs-match in 9 steps`.
pub fn violated(row: &Row) -> String {
    format!("VIOLATED {}{}", row.id, length(row))
}

/// Explains a violation: what happened, its cause and its fix.
fn violation(run: &Report, row: &Row, detail: Detail) -> Vec<String> {
    let blame = blame(run, row);
    let account = account_of_violation(run, row, blame.as_ref());

    let mut lines = Vec::new();
    if detail == Detail::Full || account.is_none() {
        let demand = match Property::by_id(row.id) {
            Some(property) if account.is_none() => {
                format!(" It requires that {}.", property.sentence())
            }
            _ => String::new(),
        };
        lines.push(format!("{}.{demand}", violated(row)));
    }
    lines.extend(account.iter().flat_map(account::verdict));

    // The only violation is the stale truncation. Its fix is known, and replaces the account's.
    if run.protocol == PLAIN && !has_unknown_violation(run) {
        lines.retain(|line| !line.starts_with(account::FIX));
        lines.push(format!("{}: {WITHOUT_EPOCH_STARTS}", account::FIX));
    }

    // `run.added` names the faults and rules that the user has added to the protocol.
    let culprits = blame.map_or_default(|blame| blame.needed());
    let is_by_change = run.added.iter().any(|name| culprits.contains(name));
    if !run.added.is_empty() && !culprits.is_empty() && !is_by_change {
        let release = &run.protocol;
        lines.push(format!("{release} fails without your change too; try the change on klog."));
    }
    if run.symbolic && row.steps.is_none() {
        lines.push(NO_TRACE.into());
    }

    // The user has asked about the stated invariants, so even a brief verdict names them.
    let is_named = |other: &&Row| detail == Detail::Full || other.expression.is_some();
    let others = run.violated().filter(|other| other.id != row.id).filter(is_named);
    let others: Vec<String> =
        others.map(|other| format!("{}{}", other.id, length(other))).collect();
    if !others.is_empty() {
        lines.push(format!("Also violated: {}; see --property NAME.", others.join(", ")));
    }
    lines
}

/// Describes a loss that violates none of the checked properties.
fn loss(
    criterion: Criterion,
    run: &Report,
    runs: &[Report],
    row: &Row,
    detail: Detail,
) -> Vec<String> {
    let mut lines = match (Counterexample { run, row }).account() {
        Some(account) => account::verdict(&account),
        None if row.steps.is_some() => vec![format!("A record is LOST{}.", length(row))],
        None => vec!["A record is LOST.".into(), NO_TRACE.into()],
    };
    lines.extend(readable_loss(run, row));

    // Walks can add no result to a loss, since they show that nothing holds.
    let falls_short = runs.iter().any(|run| Verdict::of_search(run) != Verdict::Passed);
    let is_wanted = falls_short || detail == Detail::Full || asks_for_one_property(run);
    if is_wanted && run.walks.is_none() {
        lines.extend(result(runs));
    }

    if detail == Detail::Full && criterion == Criterion::Properties && new_loss(run).is_none() {
        let why = match criterion.verdict(runs) {
            Verdict::Passed => Some("0, because the scenario provokes this loss on purpose"),
            Verdict::Lost => Some("14, because your own bounds allow this loss"),
            _ => None,
        };
        lines.extend(why.map(|why| format!("The exit code is {why}.")));
    }
    lines
}

/// With acks=0 or acks=1, the shortest loss may hide one of a committed record.
fn readable_loss(run: &Report, shown: &Row) -> Option<String> {
    let bounds = &run.bounds;
    if weak_acks(&bounds.acks).is_none() || shown.id != Property::DataLoss.id() {
        return None;
    }

    let read = run.properties.iter().find(|row| row.id == Property::ReadDataLoss.id())?;
    let cause = match cause_of(run, read) {
        Some(cause) => format!(" ({})", cause.name()),
        None => String::new(),
    };
    if read.result != Outcome::Witnessed {
        return None;
    }

    let why_no_trace = if read.steps.is_none() { NO_TRACE } else { "" };
    let sentence = format!("A record that consumers could read is LOST{}{cause}.", length(read));
    Some(format!("Also: {sentence} {why_no_trace}"))
}

/// States what the searches of one question show, if none has a violation.
fn result(runs: &[Report]) -> Option<String> {
    let weakest = runs.iter().min_by_key(|run| Verdict::of_search(run))?;
    match Verdict::of_search(weakest) {
        Verdict::Passed => {
            let sentences = [what_holds(runs)?].into_iter().chain(left_unchecked(weakest));
            Some(sentences.collect::<Vec<_>>().join(" "))
        }
        _ => Some(shortfall(weakest)),
    }
}

/// Says which properties a pass does not cover.
fn left_unchecked(run: &Report) -> impl Iterator<Item = String> {
    unchecked(run).into_iter().chain(unchecked_progress(run))
}

/// Says why a search does not [pass](Verdict::of_search).
pub fn shortfall(run: &Report) -> String {
    if let Some(reason) = vacuity(run) {
        return format!("No violation was found, but that is VACUOUS: {reason}.");
    }

    let is_in_vain = !run.complete() && run.violated().next().is_none() && run.panic.is_none();
    if is_in_vain && let Some(figures) = &run.walks {
        return walked_in_vain(run, figures);
    }

    match Verdict::of_search(run) {
        Verdict::Vacuous => {
            let missing = run.properties.iter().filter(|row| is_missing(run, row));
            let ids: Vec<&str> = missing.map(|row| row.id).collect();
            format!("NOT AS EXPECTED: the search does not show {}.", ids.join(", "))
        }
        _ if !run.complete() && run.violated().next().is_some() => {
            format!("The search is {}.", text::verdict(run))
        }
        _ if run.bounded_by == Some(Cutoff::MergedSteps) => needs_full_interleaving(run),
        _ if !run.complete() => format!("No violation found so far: {}.", text::verdict(run)),
        Verdict::Error => "The audit FAILED, so this result cannot be trusted.".into(),
        // The search is complete, but a property depends on states beyond the bounds.
        _ => "No violation found, but some steps exceed the bounds.".into(),
    }
}

/// Gives the verdict of a search that is bounded by its merged steps.
pub fn needs_full_interleaving(run: &Report) -> String {
    let protocol = names::protocol(&text::protocol(run)).ok();
    let why = protocol.as_ref().and_then(in_force::needs_full_interleaving).unwrap_or_default();
    format!("No violation found so far. {why}")
}

/// Names the invariants that a search for all of them has left out.
pub fn unchecked(run: &Report) -> Option<String> {
    let names = unchecked_invariants(run);
    let flag = if names.len() == 1 { "--property checks it" } else { "--property checks each" };
    let is_said = !names.is_empty() && !asks_for_one_property(run);
    is_said.then(|| format!("That leaves out {}; {flag}.", listed(&names)))
}

/// Says that a search for all invariants has not checked progress, if that is so.
fn unchecked_progress(run: &Report) -> Option<String> {
    let has_progress = run.properties.iter().any(|row| row.kind == Kind::Progress);
    let is_said = !has_progress && !asks_for_one_property(run);
    is_said.then(|| "Progress was not checked; --progress adds it.".to_owned())
}

/// Says what holds in searches that have passed, and under which failures.
fn what_holds(runs: &[Report]) -> Option<String> {
    // A search for a witness ends the question when it finds one.
    let run = runs.last()?;
    let has_loss = runs.iter().any(|run| run.loss().is_some());
    let failures = format!(" {}", with_failures(runs));

    let is_property = |row: &&Row| row.kind != Kind::Witness;
    let properties: Vec<&Row> = run.properties.iter().filter(is_property).collect();
    // Without a property, the search was for one witness, which is its first row.
    let holds = match (&properties[..], run.properties.first()) {
        ([], _) if has_loss => return None,
        ([], Some(Row { id, steps: Some(steps), .. })) => {
            return Some(format!("{id} is witnessed in {steps} steps; no property was checked."));
        }
        ([], Some(row)) => {
            return Some(format!("{} cannot happen within these bounds{failures}.", row.id));
        }
        ([row], _) => format!("{} holds", row.id),
        _ => "every property holds".to_owned(),
    };

    if run.wrong_disks > Some(0) && properties.len() > 1 {
        return Some(format!(
            "Within these bounds the {} properties that apply to a wrong disk hold{failures}. The \
             others allow only for power losses.",
            properties.len()
        ));
    }
    if is_about_metadata(run) {
        return Some(format!(
            "Within these bounds {holds}{failures}. This scenario checks only the metadata; add \
             --records 1 to look for a loss."
        ));
    }

    // Only a search that looked for every loss, even outside the guarantee, can say there is none.
    let sought_loss = run.properties.iter().any(|row| row.id == Property::DataLoss.id());
    let sentence = if has_loss {
        format!("For records that the guarantee covers, {holds} within these bounds{failures}.")
    } else if sought_loss {
        format!("Within these bounds {holds}, and no record can be lost{failures}.")
    } else {
        format!("Within these bounds {holds}{failures}.")
    };
    Some(sentence)
}
