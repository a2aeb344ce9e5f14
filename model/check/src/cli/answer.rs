//! Puts the verdict of a run into sentences: which properties hold, and why any violation or loss
//! occurs.
//!
//! A loss outside the guarantee follows the verdict on the guarantee, with its cause. A sentence
//! that says that something holds names the failures that were tried.

use std::collections::BTreeMap;

use klog_protocol::PLAIN;
use klog_search::system::System;
use klog_studies::report::{Outcome, Report, Row, RunBounds, WalkFigures};
use klog_studies::text::{self, counted};
use klog_terms::acks::{Loss, weak_acks};
use klog_terms::ghost::Exemption;
use klog_terms::progress::PROGRESS;
use klog_terms::property::Property::CommittedSurvives;
use klog_terms::property::{Kind, Property};
use klog_terms::{Acks, Action};

use super::verdict::{Criterion, Verdict, is_missing};
use crate::account::CAUSE;
use crate::account::blame::Blame;
use crate::account::cause::{Cause, ending, violation_after};
use crate::names;
use crate::rule::simplification;
use crate::screen::listed;
use crate::subject::{is_about_metadata, vacuity, with_failures};
use crate::sweep::new_loss;

/// The failures that replication promises to survive.
pub const GUARANTEE: &str = "The guarantee covers acks=all through lag, crashes and leader \
    changes, as long as every later election is clean and fewer than min ISR copies of a record \
    lose power.";

const NO_TRACE: &str = "The search for a trace ran out of time or memory; allow more, or try \
    --engine levelwise.";

pub const NOT_SHORTEST: &str = "A random walk found this trace, so it need not be the shortest.";

const ONLY_WITHIN: &str = "Losses outside the guarantee, as with acks=1 or an unclean election, \
    were not looked for; to find those, name failures, as in --failures 2.";

const WITHOUT_EPOCH_STARTS: &str =
    "plain-isr leaves out the epoch starts, with which klog prevents this.";

/// Returns the verdict of one search as paragraphs of one or two sentences.
pub fn answer(criterion: Criterion, run: &Report) -> Vec<String> {
    answer_among(criterion, run, std::slice::from_ref(run))
}

/// Like [`answer`], for a question that takes several searches. `run` is the one that is shown.
pub fn answer_among(criterion: Criterion, run: &Report, runs: &[Report]) -> Vec<String> {
    let mut lines = outcome(criterion, run, runs);
    if let Some(figures) = &run.walks {
        let has_trace = run.properties.iter().any(|row| row.path.is_some());
        lines.extend(has_trace.then(|| NOT_SHORTEST.into()));
        lines.extend(ignores_other_losses(run).then(|| ONLY_WITHIN.into()));
        lines.extend(left_out(figures));
    }
    lines.extend(simplified(run));
    lines
}

/// Whether walks have looked for every violation in vain, but for no other loss.
fn ignores_other_losses(run: &Report) -> bool {
    let is_unbroken = |row: &Row| row.kind == Kind::Always.name() && row.path.is_none();
    run.properties.len() > 1 && run.properties.iter().all(is_unbroken)
}

/// Says what walks have stopped checking, and what they have excused.
pub fn left_out(figures: &WalkFigures) -> Vec<String> {
    let mut sentences = Vec::new();
    if !figures.shared.is_empty() {
        let names = listed(&figures.shared);
        sentences.push(format!(
            "The unchanged rules violate {names} too, so the later walks did NOT check that."
        ));
    }
    if figures.excused > 0 {
        sentences.push(format!(
            "In {} of the walks a follower truncated a last copy. That was excused, because it can \
             happen under any rules without epoch starts.",
            text::thousands(figures.excused)
        ));
    }
    sentences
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

fn outcome(criterion: Criterion, run: &Report, runs: &[Report]) -> Vec<String> {
    if let Some(row) = worst_violation(run) {
        let mut lines = violation(run, row);
        if run.protocol == PLAIN && !has_unknown_violation(run) {
            lines.push(WITHOUT_EPOCH_STARTS.into());
        }
        return lines;
    }
    let Some(row) = new_loss(run).or(run.loss()) else { return Vec::from_iter(result(runs)) };
    let mut lines = loss(run, row);
    let at = if guarantee_holds(runs) { 0 } else { lines.len() };
    // Walks can add no result to a loss, since they show that nothing holds.
    lines.splice(at..at, result(runs).filter(|_| run.walks.is_none()));
    if criterion != Criterion::Properties || new_loss(run).is_some() {
        return lines;
    }
    match criterion.verdict(runs) {
        Verdict::Passed => lines.push(why_it_passes(run, row).into()),
        Verdict::Lost => lines.push("Your bounds allow this loss, so the run fails.".into()),
        _ => {}
    }
    lines
}

/// Whether the searches show that the guarantee holds, and that no changed rule adds a loss.
pub fn guarantee_holds(runs: &[Report]) -> bool {
    let survives = |row: &Row| row.id == CommittedSurvives.id() && row.result == Outcome::Holds;
    Criterion::Sweep.verdict(runs) == Verdict::Passed
        && runs.iter().all(|run| run.properties.iter().any(survives))
}

fn why_it_passes(run: &Report, loss: &Row) -> &'static str {
    if blame(run, loss).is_some_and(|blame| !blame.needed().is_empty()) {
        return "In a named scenario, a loss that violates no checked property is a pass.";
    }
    "The scenario provokes this loss on purpose, so the run passes."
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

/// Picks the violation to show. A lost record comes first, then the shortest invariant violation,
/// then the shortest progress violation.
pub fn worst_violation(run: &Report) -> Option<&Row> {
    let rank = |row: &&Row| {
        (row.id != CommittedSurvives.id(), row.kind != Kind::Always.name(), row.steps.unwrap_or(!0))
    };
    run.violated().min_by_key(rank)
}

/// Whether the run has a violation other than the stale truncation, which needs rule EP1.
pub fn has_unknown_violation(run: &Report) -> bool {
    run.violated().any(|row| row.id != Property::NoStaleTruncation.id())
}

/// Lists the causes of losses that violate no property, with the number of runs for each cause.
pub fn causes<'a>(runs: impl IntoIterator<Item = &'a Report>) -> Option<String> {
    let mut counts: BTreeMap<Cause, u64> = BTreeMap::new();
    for (cause, _) in runs.into_iter().filter_map(loss_cause) {
        *counts.entry(cause).or_default() += 1;
    }
    let each = counts.iter().map(|(cause, runs)| format!("{} ({runs})", cause.name()));
    Some(each.collect::<Vec<_>>().join(", ")).filter(|list| !list.is_empty())
}

/// Counts the states in which a property left out some record, by reason.
pub fn exempt(runs: &[Report]) -> Option<String> {
    let states = |reason: &Exemption| {
        let each = runs.iter().filter_map(|run| run.exempt.get(reason.id()));
        let states: u64 = each.sum();
        (states > 0).then(|| format!("{} after {}", counted(states, "states"), reason.cause()))
    };
    let each: Vec<String> = Exemption::ALL.iter().filter_map(states).collect();
    (!each.is_empty())
        .then(|| format!("Some record was outside the guarantee in {}.", each.join("; in ")))
}

/// Returns the faults and custom rules that were added to a Kafka release or to `klog`.
pub fn changes(run: &Report) -> &[String] {
    &run.added
}

/// The length of a row's trace as a suffix, if it is known.
fn length(row: &Row) -> String {
    row.steps.map(|steps| format!(" in {}", counted(steps as u64, "steps"))).unwrap_or_default()
}

fn violation(run: &Report, row: &Row) -> Vec<String> {
    let mut lines = vec![format!("VIOLATED {}{}{}.", row.id, length(row), meaning(run, row))];
    let blame = blame(run, row);
    let is_of_record = [CommittedSurvives, Property::OneCopySuffices, Property::NoStaleTruncation]
        .map(Property::id)
        .contains(&row.id);
    lines.extend(blame.as_ref().filter(|blame| is_of_record || **blame != Blame::Klog).map(cause));
    let culprits = blame.map(|blame| blame.needed()).unwrap_or_default();
    let changed = changes(run);
    if !changed.is_empty()
        && !culprits.is_empty()
        && !changed.iter().any(|it| culprits.contains(it))
    {
        let release = &run.protocol;
        lines.push(format!("{release} fails without your change too; try the change on klog."));
    }
    let others = run.violated().filter(|other| other.id != row.id);
    let others: Vec<String> =
        others.map(|other| format!("{}{}", other.id, length(other))).collect();
    if !others.is_empty() {
        lines.push(format!("Also violated: {}; see --property NAME.", others.join(", ")));
    }
    if run.symbolic && run.violated().any(|row| row.steps.is_none()) {
        lines.push(NO_TRACE.into());
    }
    if run.bounded_by == Some("violation") && run.walks.is_none() {
        lines
            .push("The search ended soon after the violation; --verbose searches the rest.".into());
    }
    lines
}

/// Explains a violation, as a suffix for its headline. Returns an empty string for a TLA+ module.
fn meaning(run: &Report, row: &Row) -> String {
    if row.id == CommittedSurvives.id() {
        return ": a committed record is lost".into();
    }
    if row.id == Property::OneCopySuffices.id() {
        return ": a committed record is given up, although a copy survived".into();
    }
    let reason = || {
        let property = Property::by_id(row.id)?;
        Some(format!(": {}", violation_after(&system(run)?, row.path.as_ref()?, property)?))
    };
    let of_progress = PROGRESS.iter().find(|it| it.1 == row.id).map(|it| it.2);
    let demand = of_progress.or(Property::by_id(row.id).map(Property::sentence));
    reason().or(demand.map(|demand| format!(". It requires that {demand}"))).unwrap_or_default()
}

/// Finds the cause of this row's violation or loss.
pub fn blame(run: &Report, row: &Row) -> Option<Blame> {
    let (system, path) = (system(run)?, row.path.as_ref()?);
    match (Property::by_id(row.id), row.result) {
        (Some(property), Outcome::Violated) => Some(Blame::of_violation(&system, path, property)),
        (_, Outcome::Witnessed) => {
            let &(_, harm) = ending(&system, path).1.harms().first()?;
            Some(Blame::of(&system, path, harm))
        }
        // A replay cannot show a progress violation, so assign blame only if the run has exactly
        // one fault or custom rule.
        _ => (run.faults.len() == 1).then(|| Blame::of_protocol(&system.protocol)),
    }
}

/// Names the cause. If it is a failure and not a rule, also names the setting that guards against
/// it.
fn cause(blame: &Blame) -> String {
    match blame {
        Blame::Beyond(_) => format!("{CAUSE}: {} {}", blame.why(), blame.fix()),
        _ => format!("{CAUSE}: {}", blame.why()),
    }
}

/// Describes a loss that violates none of the checked properties.
fn loss(run: &Report, row: &Row) -> Vec<String> {
    let RunBounds::Scenario(bounds) = &run.bounds else { return Vec::new() };
    let Some(steps) = row.steps else {
        return vec!["A record is LOST.".into(), NO_TRACE.into()];
    };
    let weak = weak_acks(&bounds.acks).filter(|_| row.id == Property::DataLoss.id());
    let record = match weak {
        Some(Acks::Leader) => "An acknowledged record",
        Some(_) => "An appended record",
        None => "A committed record",
    };
    let cause = cause_of(run, row);
    let outside = if cause.is_some() { ", outside the guarantee" } else { "" };
    let mut lines =
        vec![format!("{record} is LOST in {}{outside}.", counted(steps as u64, "steps"))];
    lines.extend(blame(run, row).as_ref().map(self::cause));
    let mut path = row.path.iter().flatten();
    if cause.is_some() && path.any(|action| matches!(action, Action::Reassign { .. })) {
        lines.push("A reassignment can leave fewer replicas than the configured min ISR.".into());
    }
    let read = run.properties.iter().find(|it| it.id == Property::ReadDataLoss.id());
    if let Some(read) = weak.and(read).filter(|read| read.result == Outcome::Witnessed) {
        let by = cause_of(run, read).map(|it| format!(" ({})", it.name())).unwrap_or_default();
        lines.push(format!("A record that consumers could read is LOST{}{by}.", length(read)));
        lines.extend(read.steps.is_none().then(|| NO_TRACE.into()));
    }
    lines.extend(cause.map(|_| GUARANTEE.to_owned()));
    let keeps = |it: &Row| it.id == Property::OneCopySuffices.id() && it.result == Outcome::Holds;
    let none_was_removed = run.exempt.get(Exemption::LastCopyReassigned.id()) == Some(&0);
    if cause == Some(Cause::EveryCopyLostPower)
        && none_was_removed
        && run.properties.iter().any(keeps)
        && run.failures.is_none()
    {
        lines.push("Even outside the guarantee, one surviving copy was always enough.".into());
    }
    lines
}

/// States what the searches of one question show, if none has a violation.
fn result(runs: &[Report]) -> Option<String> {
    let weakest = runs.iter().min_by_key(|run| Verdict::of_search(run))?;
    match Verdict::of_search(weakest) {
        Verdict::Passed => what_holds(runs),
        _ => Some(shortfall(weakest)),
    }
}

/// Says why a search does not [pass](Verdict::of_search).
pub fn shortfall(run: &Report) -> String {
    if let Some(reason) = vacuity(run) {
        return format!("No violation was found, but that is VACUOUS: {reason}.");
    }
    let is_in_vain = !run.complete() && run.violated().next().is_none() && run.panic.is_none();
    if let Some(figures) = run.walks.as_ref().filter(|_| is_in_vain) {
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
        _ if !run.complete() => format!("No violation found so far: {}.", text::verdict(run)),
        Verdict::Error => "The audit FAILED, so this result cannot be trusted.".into(),
        _ => "No violation found, but some steps exceed the bounds.".into(),
    }
}

fn what_holds(runs: &[Report]) -> Option<String> {
    // A search for a witness ends the question when it finds one.
    let run = runs.last()?;
    let has_loss = runs.iter().any(|run| run.loss().is_some());
    // A TLA+ module has no budgets of failures.
    let failures = run.scope().map(|_| format!(" {}", with_failures(runs))).unwrap_or_default();
    let is_property = |row: &&Row| row.kind != Kind::Witness.name();
    let properties: Vec<&Row> = run.properties.iter().filter(is_property).collect();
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
             others were not checked, since they allow only for power losses.",
            properties.len()
        ));
    }
    if is_about_metadata(run) {
        return Some(format!(
            "Within these bounds {holds}{failures}. This scenario checks only the metadata; add \
             --records 1 to look for a loss."
        ));
    }
    let sought_loss = run.properties.iter().any(|row| row.id == Property::DataLoss.id());
    Some(match (has_loss, sought_loss) {
        (true, _) if guarantee_holds(runs) => format!(
            "The guarantee holds{failures}. For the records that it covers, {holds} within these \
             bounds."
        ),
        (true, _) => {
            format!("For records that the guarantee covers, {holds} within these bounds{failures}.")
        }
        (_, true) => format!("Within these bounds {holds}, and no record can be lost{failures}."),
        (_, false) => format!("Within these bounds {holds}{failures}."),
    })
}

/// Returns the cause and trace length of a loss, if the run has a loss but no violation.
fn loss_cause(run: &Report) -> Option<(Cause, usize)> {
    let row = run.loss().filter(|_| run.violated().next().is_none())?;
    cause_of(run, row).zip(row.steps)
}

fn cause_of(run: &Report, row: &Row) -> Option<Cause> {
    let (view, history) = ending(&system(run)?, row.path.as_ref()?);
    let mut losses = history.losses();
    let is_meant = |it: &(Loss, _)| row.id == Property::DataLoss.id() || it.0.readable;
    losses.find(is_meant).and_then(|(loss, fate)| Cause::of(loss, fate, &view))
}

/// Rebuilds the run's model. Returns `None` for a TLA+ module and for rules written in Rust.
fn system(run: &Report) -> Option<System> {
    let searched = run.scope()?;
    let scope = searched.rebounded(searched.bounds.clone());
    Some(System::new(names::protocol(&text::protocol(run)).ok()?, scope))
}
