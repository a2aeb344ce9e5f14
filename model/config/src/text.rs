//! Formats the rows of an analysis: the table, and the steps to each loss.

use std::fmt::Write as _;

use klog_search::record::{Purpose, record};
use klog_search::text::{align, thousands};
use klog_show::narrator::Narration;
use klog_terminal::screen::table_width;
use klog_trace::Acks;
use klog_verify::account;

use super::failures::{FAILURES, Failure};
use super::finding::{Finding, SCENARIO, is_race};
use super::orderly::Producers;
use super::{Alternative, Analysis, Row};

/// Gives the steps and the account of each loss, starting with the smallest sets of failures.
pub fn stories(analysis: &Analysis) -> String {
    let mut text = String::new();
    for row in &analysis.rows {
        let mut paths: Vec<_> = row.lost.path.iter().chain(&row.vanishes.path).collect();
        paths.dedup_by_key(|path| path.actions.clone());
        let loses_disk = row.failures.as_modelled(analysis.settings).count(Failure::LostDisk) > 0;
        let note = if loses_disk { " (the model plays a lost disk as a power loss)" } else { "" };

        for path in paths {
            let system = analysis.system(row);
            let purpose = Purpose { scenario: SCENARIO, property: "", verdict: "witnessed" };
            let narration = Narration::of(&record(&system, &path.actions, &purpose));
            let steps = klog_show::table::table(&narration, table_width());

            let account = account::of_path(&system, &path.actions);
            let account = account.as_ref().map_or_default(account::text);
            let count = path.actions.len();
            let _ = writeln!(text, "{}, {count} steps{note}:\n{steps}{account}", row.failures);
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
        ("X1, X2, X3", "gaps in Kafka: a skipped epoch, a cancelled proposal, a raised min ISR"),
    ];
    FAILURES.iter().map(|&(_, name, _, definition)| (name, definition)).chain(more)
}

pub fn legend() -> String {
    let lines: Vec<_> = words().map(|(word, meaning)| [word, meaning].map(String::from)).collect();
    align(&lines, &[])
}

pub fn table(analysis: &Analysis, shows_all: bool) -> String {
    let (shown, omitted) = shown(analysis, shows_all);
    let mut lines = vec![header(analysis).map(String::from)];
    lines.extend(shown.into_iter().map(cells));

    let mut text = align(&lines, &[]);
    if let Some(omitted) = omitted {
        let _ = writeln!(text, "{omitted} (--all)");
    }
    text
}

/// Selects the table's rows. Unless `shows_all` is set, omits the sets of failures that show
/// nothing new, and returns a phrase that counts them.
pub fn shown(analysis: &Analysis, shows_all: bool) -> (Vec<&Row>, Option<String>) {
    // Whether producers fare worse under these failures than under every subset of them.
    let stalls_first = |row: &Row| {
        let subsets =
            analysis.rows.iter().filter(|other| other.failures.is_proper_subset(&row.failures));
        // A worse outcome is greater. A single failure has no subset, and `None` is less than any
        // outcome, so its row is always shown.
        subsets.map(|subset| subset.producers).max() < Some(row.producers)
    };
    let is_shown = |row: &&Row| {
        shows_all || row.loss().is_some() || row.failures.is_power_alone() || stalls_first(row)
    };

    let (mut shown, omitted): (Vec<&Row>, Vec<&Row>) = analysis.rows.iter().partition(is_shown);
    if !shows_all {
        shown.sort_by_key(|row| (row.loss().is_none(), row.failures.size(), row.needs_race()));
    }
    (shown, count_omitted(&omitted))
}

/// Counts the omitted rows by how thoroughly a loss was ruled out. Returns `None` without any.
fn count_omitted(omitted: &[&Row]) -> Option<String> {
    if omitted.is_empty() {
        return None;
    }
    let safe = omitted.iter().filter(|row| row.lost.is_safe()).count();
    let proved = omitted.iter().filter(|row| row.lost.proved).count();
    let exhausted = safe - proved;
    let bounded = omitted.len() - safe;

    let mut counts = Vec::new();
    for (count, how) in [(proved, "proved"), (exhausted, "exhausted"), (bounded, "bounded")] {
        if count > 0 {
            counts.push(format!("{count} {how}"));
        }
    }
    Some(format!("further sets of failures with no loss found: {}", counts.join(", ")))
}

pub fn header(analysis: &Analysis) -> [&'static str; 6] {
    let record = if analysis.settings.acks == Acks::None { "appended" } else { "acknowledged" };
    ["failures", record, "seen", "producers", "plain-isr", "search"]
}

/// Formats a row, in the order of [`header`].
pub fn cells(row: &Row) -> [String; 6] {
    let cell = |finding: &Finding, if_found: &str| match finding.path {
        Some(_) => if_found.to_owned(),
        None if finding.complete => "kept".to_owned(),
        None => "none found".to_owned(),
    };

    let gaps: Vec<&str> = row.causes.iter().copied().filter(|cause| is_race(cause)).collect();
    let loss_label =
        if gaps.is_empty() { "LOST".to_owned() } else { format!("LOST by {}", gaps.join(", ")) };

    let producers = match row.producers {
        Producers::GoOn => "continue",
        Producers::StandStill => "blocked",
        Producers::Stuck => "STUCK",
    };
    // `complete` says that the path is a shortest one, or that there is none. No states are counted
    // if only orderly runs were tried.
    let search = match &row.lost {
        Finding { proved: true, .. } => "proved".to_owned(),
        Finding { complete: true, path: Some(_), .. } => "shortest path".to_owned(),
        Finding { path: Some(_), .. } => "path found".to_owned(),
        Finding { complete: true, states, .. } => format!("exhausted, {}", thousands(*states)),
        Finding { states: 0, .. } => "orderly runs".to_owned(),
        Finding { states, .. } => format!("bounded, {}", thousands(*states)),
    };

    let klog = row.klog.as_ref().map_or_default(|finding| cell(finding, "lost too"));
    let lost = cell(&row.lost, &loss_label);
    let vanishes = cell(&row.vanishes, "LOST");
    [row.failures.to_string(), lost, vanishes, producers.to_owned(), klog, search]
}

/// Tabulates, for each stricter setting, how many sets of failures stop losing a record.
pub fn alternatives(analysis: &Analysis) -> String {
    let has_loss = analysis.rows.iter().any(|row| row.loss().is_some());
    if !has_loss || analysis.alternatives.is_empty() {
        return String::new();
    }

    let header = ["survives", "none found", "still loses", "of the losing sets, with"];
    let mut lines = vec![header.map(String::from)];
    for Alternative { survives, bounded, loses, change, .. } in &analysis.alternatives {
        let [survives, bounded, loses] =
            [survives, bounded, loses].map(|sets| sets.len().to_string());
        lines.push([survives, bounded, loses, change.clone()]);
    }
    align(&lines, &[0, 1, 2]) + "\n"
}
