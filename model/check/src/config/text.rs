//! Formats an analysis as text: the summary, the table, and the steps to each loss.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt::Write as _;

use klog_model::open::search::text::{align, thousands};
use klog_trace::open::Acks;

use super::failures::{FAILURES, Failures};
use super::finding::Finding;
use super::orderly::Producers;
use super::{Alternative, Analysis, Row, has_elr, is_race};
use crate::names;
use crate::screen::wrap;

/// Describes the steps to each loss, starting with the smallest sets of failures.
pub fn stories(analysis: &Analysis) -> String {
    let mut text = String::new();
    for row in &analysis.rows {
        let mut paths: Vec<_> = row.lost.path.iter().chain(&row.vanishes.path).collect();
        paths.dedup_by_key(|path| path.actions.clone());
        for path in paths {
            let Some((loss, steps)) = path.sentences.split_last() else { continue };
            let story = wrap("    ", &format!("{}. So {loss}.", steps.join("; ")));
            let _ = writeln!(text, "{}, {} steps:\n{story}", row.failures, steps.len());
        }
    }
    text
}

/// Returns the terms used in the table, with their definitions.
pub fn words() -> impl Iterator<Item = (&'static str, &'static str)> {
    let more = [
        ("seen", "a record that consumers could read"),
        ("proved", "`check prove` covers it, for any number of records"),
        ("exhausted", "every interleaving was searched; the number counts the states"),
        ("bounded", "not every interleaving was searched, so a race may be missed"),
        ("orderly runs", "only runs without races were searched"),
        ("producers", "whether writes continue, in orderly runs where a lag affects one follower"),
        ("STUCK", "no leader although every broker is back; an operator must elect one"),
        ("X1, X2, X3", "narrow races in Kafka that the loss depends on (docs/findings.md)"),
    ];
    FAILURES.iter().map(|row| (row.1, row.3)).chain(more)
}

pub fn legend() -> String {
    align(&words().map(|(word, what)| [word, what].map(String::from)).collect::<Vec<_>>(), &[])
}

pub fn table(analysis: &Analysis, all: bool) -> String {
    let (shown, others) = shown(analysis, all);
    let mut lines = vec![header(analysis).map(String::from)];
    lines.extend(shown.into_iter().map(cells));
    align(&lines, &[]) + &others.map(|others| format!("{others} (--all)\n")).unwrap_or_default()
}

/// Selects the table's rows. Without `all`, omits the sets of failures that show nothing new, and
/// returns a phrase that counts them.
pub fn shown(analysis: &Analysis, all: bool) -> (Vec<&Row>, Option<String>) {
    let stalls_first = |row: &Row| {
        let subsets = analysis.rows.iter().filter(|it| it.failures.is_proper_subset(&row.failures));
        subsets.map(|it| it.producers).max() < Some(row.producers)
    };
    let is_shown = |row: &&Row| {
        all || row.loss().is_some() || row.failures.is_power_alone() || stalls_first(row)
    };
    let (mut shown, others): (Vec<&Row>, Vec<&Row>) = analysis.rows.iter().partition(is_shown);
    if !all {
        shown.sort_by_key(|row| (row.loss().is_none(), row.failures.size(), row.needs_race()));
    }
    let count = |is: fn(&Finding) -> bool| others.iter().filter(|row| is(&row.lost)).count();
    let (all, safe, proved) = (others.len(), count(Finding::is_safe), count(|it| it.proved));
    let counts = [(proved, "proved"), (safe - proved, "exhausted"), (all - safe, "bounded")];
    let counts = counts.iter().filter(|it| it.0 > 0).map(|(count, how)| format!("{count} {how}"));
    let counts = counts.collect::<Vec<_>>().join(", ");
    let others = format!("further sets of failures with no loss found: {counts}");
    (shown, Some(others).filter(|_| all > 0))
}

pub fn header(analysis: &Analysis) -> [&'static str; 6] {
    let record = if analysis.settings.acks == Acks::None { "appended" } else { "acknowledged" };
    ["failures", record, "seen", "producers", "under klog", "search"]
}

pub fn cells(row: &Row) -> [String; 6] {
    let cell = |finding: &Finding, harm: &str| match finding.path {
        Some(_) => harm.to_owned(),
        None if finding.complete => "kept".to_owned(),
        None => "none found".to_owned(),
    };
    let gaps: Vec<&str> = row.causes.iter().copied().filter(|it| is_race(it)).collect();
    let lost =
        if gaps.is_empty() { "LOST".to_owned() } else { format!("LOST by {}", gaps.join(", ")) };
    let producers = match row.producers {
        Producers::GoOn => "continue",
        Producers::StandStill => "blocked",
        Producers::Stuck => "STUCK",
    };
    let search = match &row.lost {
        Finding { proved: true, .. } => "proved".to_owned(),
        Finding { complete: true, path: Some(_), .. } => "shortest path".to_owned(),
        Finding { path: Some(_), .. } => "path found".to_owned(),
        Finding { complete: true, states, .. } => format!("exhausted, {}", thousands(*states)),
        Finding { states: 0, .. } => "orderly runs".to_owned(),
        Finding { states, .. } => format!("bounded, {}", thousands(*states)),
    };
    let klog = row.klog.as_ref().map(|it| cell(it, "lost too")).unwrap_or_default();
    let (lost, vanishes) = (cell(&row.lost, &lost), cell(&row.vanishes, "LOST"));
    [row.failures.to_string(), lost, vanishes, producers.to_owned(), klog, search]
}

/// Tabulates, for each stricter setting, how many sets of failures stop losing a record.
pub fn alternatives(analysis: &Analysis) -> String {
    let header = ["survives", "none found", "still loses", "of the losing sets, with"];
    let cells = |it: &Alternative| {
        let [survives, bounded, loses] =
            [&it.survives, &it.bounded, &it.loses].map(|sets| sets.len().to_string());
        [survives, bounded, loses, it.change.clone()]
    };
    let mut lines = vec![header.map(String::from)];
    lines.extend(analysis.alternatives.iter().map(cells));
    let has_loss = analysis.rows.iter().any(|row| row.loss().is_some());
    if has_loss && lines.len() > 1 { align(&lines, &[0, 1, 2]) + "\n" } else { String::new() }
}

/// Names the first few sets and counts the rest. If each set has only one failure, the names are
/// short, so all of them are listed.
fn listed<'a>(sets: impl IntoIterator<Item = &'a Failures>) -> String {
    let sets: Vec<&Failures> = sets.into_iter().collect();
    let names: Vec<String> = sets.iter().map(ToString::to_string).collect();
    match names.len() {
        all @ 2.. if sets.iter().all(|set| set.size() == 1) => {
            format!("{}, or {}", names[..all - 1].join(", "), names[all - 1])
        }
        ..=4 => names.join(", or "),
        all => format!("{}, or {} other sets", names[..3].join(", or "), all - 3),
    }
}

/// Summarizes which failures lose a record, which are safe, which setting would help, and what was
/// not checked.
pub fn answer(analysis: &Analysis) -> String {
    let rows = || analysis.rows.iter();
    let stands_still =
        rows().any(|row| row.failures.size() == 1 && row.producers != Producers::GoOn);
    let stuck = rows().find(|row| row.producers == Producers::Stuck).map(|row| {
        format!("After {} there may be no leader until an operator elects one", row.failures)
    });
    let advice = rows().any(|row| row.loss().is_some()).then(|| advice(analysis, stands_still));
    let mut sentences = losses(analysis);
    sentences.extend(survival(analysis));
    sentences.extend(advice);
    sentences.extend(upgrade(analysis));
    sentences.extend(availability(analysis, stands_still));
    sentences.extend(stuck);
    sentences.extend(left_open(analysis));
    sentences.join(". ") + "."
}

/// Describes the minimal sets of failures that lose a record, in up to three sentences: losses that
/// klog also has, losses specific to this protocol, and losses that need a race. The sentence with
/// the smallest set comes first.
fn losses(analysis: &Analysis) -> Vec<String> {
    let sort = |row: &Row| match row.klog.as_ref().and_then(|it| it.path.as_ref()) {
        _ if row.needs_race() => 2,
        None => 1,
        Some(_) => 0,
    };
    let losing = || analysis.rows.iter().filter(|row| row.loss().is_some());
    let is_smallest = |row: &&Row| {
        !losing().any(|it| sort(it) <= sort(row) && it.failures.is_proper_subset(&row.failures))
    };
    let sentence = |of| {
        let rows = || losing().filter(move |row| sort(row) == of).filter(is_smallest);
        let sets = listed(rows().map(|row| &row.failures));
        let causes: BTreeSet<&str> = rows().flat_map(|row| row.causes.clone()).collect();
        let causes = Vec::from_iter(causes).join(", ");
        let start = match of {
            0 => "A record".to_owned(),
            1 => format!("Under the rules of {} ({causes}), a record", analysis.protocol),
            _ => format!("Through a narrow race in Kafka ({causes} in docs/findings.md), a record"),
        };
        Some((rows().next()?.failures.size(), format!("{start} CAN BE LOST with {sets}")))
    };
    let mut sentences: Vec<_> = (0..3).filter_map(sentence).collect();
    sentences.sort_by_key(|it| it.0);
    if sentences.is_empty() {
        let is_complete = analysis.rows.iter().all(|row| row.lost.is_safe());
        let how =
            if is_complete { "among the failures that were tried" } else { "by a bounded search" };
        return vec![format!("No loss was found {how}")];
    }
    sentences.into_iter().map(|it| it.1).collect()
}

fn survival(analysis: &Analysis) -> Option<String> {
    let rows = || analysis.rows.iter();
    let first_open = rows().find(|row| !row.lost.is_safe()).map(|row| row.failures.size() - 1);
    let any = first_open.unwrap_or(usize::MAX).min(analysis.failures);
    let safe = || rows().filter(|row| row.lost.is_safe());
    let sets = || safe().map(|row| &row.failures);
    let singles = listed(sets().filter(|set| set.size() == 1));
    let mut text = match any {
        0 if singles.is_empty() => return None,
        0 => format!("Survives one failure of these kinds: {singles}"),
        1 => "Survives any one failure".to_owned(),
        _ => format!("Survives any {any} failures"),
    };
    let power = sets().rfind(|set| set.is_power_alone() && set.size() > any.max(1));
    if let Some(set) = power {
        let _ = write!(text, ", and {set}");
    }
    let named =
        || safe().filter(|it| it.failures.size() <= any.max(1) || Some(&it.failures) == power);
    let how = match [true, false].map(|proved| named().any(|row| row.lost.proved == proved)) {
        [true, true] => "proved or exhausted",
        [true, false] => "proved",
        _ => "exhausted",
    };
    Some(format!("{text} ({how})"))
}

fn availability(Analysis { settings, .. }: &Analysis, stands_still: bool) -> Vec<String> {
    let (in_sync, all) = (settings.in_sync(), settings.replicas);
    let degraded = format!("The ISR has only {in_sync} of {all} replicas now");
    if in_sync < settings.min_isr {
        return vec![format!("{degraded}, so producers with acks=all are blocked")];
    }
    let stalls = stands_still.then(|| "One failure can block producers".to_owned());
    (in_sync < all).then_some(degraded).into_iter().chain(stalls).collect()
}

fn left_open(Analysis { settings, rows, failures, .. }: &Analysis) -> Vec<String> {
    let mut sentences = Vec::new();
    let equivalences = [
        (!settings.flushes, "a lost disk counts as a power loss"),
        (settings.flushes, "a power loss is no worse than a crash"),
        (settings.racks[0] > 0 && settings.largest_zone() == 1, "a zone is one broker"),
    ];
    sentences.push(format!("Here {}", chosen(&equivalences, ", and ")));
    let bounded = || rows.iter().filter(|row| !row.lost.complete && row.loss().is_none());
    if let Some(first) = bounded().next() {
        let others = match bounded().count() - 1 {
            0 => String::new(),
            1 => " and one other set".to_owned(),
            count => format!(" and {count} other sets"),
        };
        sentences.push(format!("Bounded searches may miss a race with {}{others}", first.failures));
    }
    let larger = format!("most sets of {} or more failures", failures + 1);
    let untried = [
        (true, &*larger),
        (settings.racks[0] == 0 && settings.replicas > 1, "whole zones (--racks)"),
        (settings.out_of_sync != 0, "replicas that catch up"),
        (true, "reassignments, deletions and connection resets"),
    ];
    sentences.push(format!("Not tried: {}", chosen(&untried, ", ")));
    sentences
}

fn chosen(parts: &[(bool, &str)], separator: &str) -> String {
    parts.iter().filter(|it| it.0).map(|it| it.1).collect::<Vec<_>>().join(separator)
}

/// Suggests a comparison with Kafka 4 if a record is lost under a release that has no ELR.
fn upgrade(analysis: &Analysis) -> Option<String> {
    let lacks_elr = names::protocol(&analysis.protocol).is_ok_and(|it| !has_elr(&it));
    (lacks_elr && analysis.rows.iter().any(|row| row.loss().is_some()))
        .then(|| "This release has no ELR (KIP-966); compare it with --protocol 4.4".to_owned())
}

/// Recommends the settings that were shown to survive the most sets of failures. Prefers changing a
/// single setting.
fn advice(analysis: &Analysis, stands_still: bool) -> String {
    let best = analysis.alternatives.iter().min_by_key(|it| {
        let is_combined = it.change.contains(' ');
        (it.survives.is_empty(), is_combined, Reverse(it.survives.len()), it.loses.len())
    });
    let Some(best) = best.filter(|it| it.survives.len() + it.bounded.len() > 0) else {
        return "No stricter setting that was tried does better".to_owned();
    };
    let Alternative { change, survives, bounded, .. } = best;
    let costs = best.stands_still && !stands_still;
    let price = if costs { ", but then one failure blocks producers" } else { "" };
    if survives.is_empty() {
        format!(
            "Unproven (bounded): {change} avoids the paths found for {}{price}",
            listed(bounded)
        )
    } else {
        format!("{change} would survive {}{price}", listed(survives))
    }
}
