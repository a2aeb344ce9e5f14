//! Formats what a change adds to the violations of `kafka-4.x`, and what it removes.

use std::collections::BTreeSet;

use klog_model::KAFKA;
use klog_search::report::Report;
use klog_search::text::{self, counted};
use klog_terminal::screen::{paragraphs, wrap};
use klog_verify::Answer;
use klog_verify::change::{Change, Finding};
use klog_verify::counterexample::Counterexample;

use super::run::{only_walked, recorded, steps};
use super::suite::table;
use crate::counterexample;
use crate::sentences::{Detail, sentences_among, shortfall, simplified};

/// The most scenarios that a sentence names without `--verbose`.
const MAX_NAMED: usize = 3;

pub fn text(change: &Change, answer: &Answer, verbose: bool) -> String {
    let runs = &answer.runs;
    let mut parts = vec![paragraphs(summary(change, answer, verbose))];

    if let Some(Counterexample { run, row }) = answer.counterexample() {
        let mut title = super::title(run) + "\n" + &wrap("within ", &text::bounds_text(run));
        // This search ran with some of Kafka's gaps fixed by further rules, which the title lists
        // after the user's.
        if run.added != runs[0].added {
            title += "The rules after yours close the gaps that would hide these steps.\n";
        }

        // The run may have other violations, which Kafka has without the change too.
        let mut with_one_row = run.clone();
        with_one_row.properties.retain(|other| other.id == row.id);
        let alone = std::slice::from_ref(&with_one_row);
        let verdict = sentences_among(answer.criterion, &with_one_row, alone, Detail::of(verbose));
        parts.extend([title, steps(run, row, runs, verbose)]);
        parts.push(paragraphs(verdict) + &counterexample::next(run, row));
    }

    parts.push(recorded(runs));
    if verbose {
        parts.push(table(runs));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

/// Returns the verdict in sentences.
pub fn summary(change: &Change, answer: &Answer, verbose: bool) -> Vec<String> {
    let runs = &answer.runs;
    let mut sentences = vec![match properties(&change.adds, runs) {
        Some(added) => format!("Your change ADDS violations to {KAFKA}: {added}."),
        None => format!("Your change adds no violation to {KAFKA} in the states searched."),
    }];
    let vacuous = runs.iter().find(|run| !run.unreached.is_empty());
    sentences.extend(vacuous.map(|run| format!("In {}: {}", run.scenario, shortfall(run))));

    sentences.extend(change.effects(runs));
    if !change.keeps.is_empty() && change.adds.is_empty() {
        sentences.push("Those still fail the run; docs/findings.md describes the gaps.".into());
    }

    sentences.extend(coverage(change, answer, verbose));
    sentences.extend(only_walked(answer, verbose));
    sentences.extend(runs.first().and_then(simplified));
    sentences
}

fn coverage(change: &Change, answer: &Answer, verbose: bool) -> Vec<String> {
    let tried = counted(change.tried as u64, "scenarios");
    let exhausted = change.tried - change.bounded.len();
    let mut sentences =
        vec![format!("Compared {tried} with and without the change, and exhausted {exhausted}.")];
    for (label, scenarios) in [
        ("Bounded (see --max-states)", &change.bounded[..]),
        ("A violation that is kept could hide a new one in", &change.masked),
        ("NOT tried, because the run ended", &change.untried),
        ("NOT tried with your sizes and settings", &answer.left_out),
    ] {
        if scenarios.len() > MAX_NAMED && !verbose {
            let count = scenarios.len();
            sentences.push(format!("{label}: {count} scenarios (--verbose names them)."));
        } else if !scenarios.is_empty() {
            sentences.push(format!("{label}: {}.", scenarios.join(", ")));
        }
    }
    sentences
}

/// Lists each property once, with the first scenario that shows it.
fn properties(findings: &[Finding], runs: &[Report]) -> Option<String> {
    let mut seen = BTreeSet::new();
    let first = findings.iter().filter(|finding| seen.insert(finding.property));
    let phrases = first.map(|Finding { property, run, gaps }| {
        let with = if gaps.is_empty() { "" } else { ", together with " };
        format!("{property} (in {}{with}{})", runs[*run].scenario, gaps.join(" and "))
    });
    phrases.reduce(|list, phrase| format!("{list}, {phrase}"))
}
