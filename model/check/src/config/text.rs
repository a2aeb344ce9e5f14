//! An analysis in words: the losses, the table, and last the answer.

use std::cmp::Reverse;
use std::fmt::Write as _;

use klog_model::text::{align, thousands};
use klog_trace::Acks;

use super::failures::{FAILURES, Failures};
use super::finding::Finding;
use super::orderly::Producers;
use super::{Alternative, Analysis, Row};
use crate::screen::wrap;

/// The steps to each loss. The smallest sets come last, next to the table.
pub fn stories(analysis: &Analysis) -> String {
    let mut text = String::new();
    for row in analysis.rows.iter().rev() {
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

/// What the words of the table mean.
pub fn words() -> impl Iterator<Item = (&'static str, &'static str)> {
    let more = [
        ("bounded", "not every interleaving was searched: there may be a loss, or a shorter one"),
        ("orderly runs", "without races; `producers` is from these, with one follower for a lag"),
        ("STUCK", "no leader although every broker is back; it takes an operator"),
        ("X1, X2, X3", "narrow races of Kafka that the path needs (docs/findings.md)"),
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

/// The table's rows. Unless `all`, a phrase counts the larger sets in which nothing new happens.
pub fn shown(analysis: &Analysis, all: bool) -> (Vec<&Row>, Option<String>) {
    let stalls_first = |row: &Row| {
        let subsets = analysis.rows.iter().filter(|it| it.failures.is_proper_subset(&row.failures));
        subsets.map(|it| it.producers).max() < Some(row.producers)
    };
    let is_shown = |row: &&Row| {
        all || row.loss().is_some() || row.failures.is_power_alone() || stalls_first(row)
    };
    let (shown, others): (Vec<&Row>, Vec<&Row>) = analysis.rows.iter().partition(is_shown);
    let exhausted = others.iter().filter(|row| row.lost.is_safe()).count();
    let (all, bounded) = (others.len(), others.len() - exhausted);
    let others =
        format!("no loss found in {all} more sets: {exhausted} exhausted, {bounded} bounded");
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
    let gaps: Vec<&str> = row.causes.iter().copied().filter(|it| it.starts_with('X')).collect();
    let lost =
        if gaps.is_empty() { "LOST".to_owned() } else { format!("LOST by {}", gaps.join(", ")) };
    let producers = match row.producers {
        Producers::GoOn => "go on",
        Producers::StandStill => "stand still",
        Producers::Stuck => "STUCK",
    };
    let search = match &row.lost {
        Finding { complete: true, path: Some(_), .. } => "ended at the shortest".to_owned(),
        Finding { complete: true, states, .. } => format!("exhausted, {}", thousands(*states)),
        Finding { states: 0, .. } => "bounded, orderly runs".to_owned(),
        Finding { states, .. } => format!("bounded, {}", thousands(*states)),
    };
    let klog = row.klog.as_ref().map(|it| cell(it, "lost too")).unwrap_or_default();
    let (lost, vanishes) = (cell(&row.lost, &lost), cell(&row.vanishes, "VANISHES"));
    [row.failures.to_string(), lost, vanishes, producers.to_owned(), klog, search]
}

/// What each stricter setting makes of the sets that lose.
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

/// The first few sets.
fn listed<'a>(sets: impl IntoIterator<Item = &'a Failures>) -> String {
    let names: Vec<String> = sets.into_iter().map(ToString::to_string).collect();
    match names.len() {
        ..=4 => names.join(", or "),
        all => format!("{}, or {} other sets", names[..3].join(", or "), all - 3),
    }
}

/// One line: what the setting survives, what it does not, and which would survive more.
pub fn answer(analysis: &Analysis) -> String {
    let rows = || analysis.rows.iter();
    let first_open = rows().find(|row| !row.lost.is_safe()).map(|row| row.failures.size() - 1);
    let any = first_open.unwrap_or(usize::MAX).min(analysis.failures);
    let safe = || rows().filter(|row| row.lost.is_safe()).map(|row| &row.failures);
    let singles = listed(safe().filter(|set| set.size() == 1));
    let mut text = match any {
        0 if singles.is_empty() => "No failure was shown to be harmless".to_owned(),
        0 => format!("Survives one {singles}"),
        1 => "Survives any one failure".to_owned(),
        _ => format!("Survives any {any} failures"),
    };
    if let Some(set) = safe().rfind(|set| set.is_power_alone() && set.size() > any.max(1)) {
        let _ = write!(text, ", and {set}");
    }
    let losing = rows().filter(|row| row.loss().is_some());
    let (by_design, by_fault): (Vec<&Row>, Vec<&Row>) =
        losing.partition(|row| row.klog.as_ref().is_some_and(|it| it.path.is_some()));
    let sets = |rows: &[&Row]| listed(rows.iter().map(|row| &row.failures));
    if !by_design.is_empty() {
        let _ = write!(text, ". A record CAN BE LOST with {}", sets(&by_design));
    }
    if !by_fault.is_empty() {
        let mut causes: Vec<&str> = by_fault.iter().flat_map(|row| row.causes.clone()).collect();
        causes.sort_unstable();
        causes.dedup();
        let (causes, sets) = (causes.join(", "), sets(&by_fault));
        let _ = write!(text, ". By a gap in Kafka ({causes}), a record CAN BE LOST with {sets}");
    }
    let stands_still =
        rows().any(|row| row.failures.size() == 1 && row.producers != Producers::GoOn);
    if stands_still {
        text += ". One failure can make producers stand still";
    }
    if let Some(row) = rows().find(|row| row.producers == Producers::Stuck) {
        let _ = write!(text, ". No leader may return after {}", row.failures);
    }
    if by_design.is_empty() && by_fault.is_empty() {
        return text + ". No loss was found.";
    }
    format!("{text}. {}.", advice(analysis, stands_still))
}

/// The change that is proven to survive the most sets; a single one if that helps.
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
    let price = if costs { ", but then one failure stops producers" } else { "" };
    if survives.is_empty() {
        format!(
            "Unproven (bounded): {change} avoids the paths found for {}{price}",
            listed(bounded)
        )
    } else {
        format!("{change} would survive {}{price}", listed(survives))
    }
}
