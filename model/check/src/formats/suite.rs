//! A suite as plain text: a row for each search, fitted to the terminal.

use std::fmt::Write as _;

use klog_search::report::{Report, Row};
use klog_search::text::{self, align, thousands};
use klog_terminal::screen::{column, terminal_width, wrap};
use klog_trace::property::Property::CommittedSurvives;
use klog_verify::account::GUARANTEE;
use klog_verify::names;
use klog_verify::verdict::Verdict;

use super::title;
use crate::counterexample::{self, counterexample};
use crate::sentences::{causes, findings};

/// Formats the table of runs, the trace of one loss, and the totals.
pub fn text(runs: &[Report], verdict: Verdict) -> String {
    let mut text = table_with_expectations(runs);
    if let Some((run, row)) = loss_to_show(runs)
        && let Some(steps) = row.steps
    {
        let next = counterexample::next(run, row);
        let head = wrap("", &format!("The shortest loss of {}, in {steps} steps:", title(run)));
        let _ = write!(text, "\n{head}\n{}\n{next}", counterexample(run, row));
    }

    text.push('\n');
    if let Some(causes) = causes(runs) {
        let forbid = "In a suite file, \"expect\": \"loses-nothing\" forbids that.";
        text += &wrap(
            "",
            &format!("Some runs go outside the guarantee, and lose a record: {causes}. {forbid}"),
        );
        text += &wrap("", GUARANTEE);
    }

    let runs_of_klog = || {
        runs.iter().filter(|run| {
            run.protocol == klog_model::KLOG && run.faults.is_empty() && run.exhausted()
        })
    };
    if runs_of_klog().next().is_some() {
        let sum = |field: fn(&Report) -> u64| thousands(runs_of_klog().map(field).sum());
        let states = sum(|run| run.unique);
        let outside = sum(|run| run.outside_claim);
        let _ = writeln!(
            text,
            "klog: {states} states in exhausted searches, {outside} of them outside the guarantee."
        );
    }
    text + &wrap("", &conclusion(runs, verdict))
}

/// Picks an unexpected loss, or else a loss within the guarantee, or else the first loss.
fn loss_to_show(runs: &[Report]) -> Option<(&Report, &Row)> {
    let losses = || runs.iter().filter_map(|run| Some((run, run.loss()?)));
    let unexpected = losses().find(|(_, row)| !row.as_expected());
    let within_guarantee = runs.iter().find_map(|run| {
        let row = run.violated().find(|row| row.id == CommittedSurvives.id())?;
        Some((run, row))
    });
    unexpected.or(within_guarantee).or(losses().next())
}

/// Returns the closing sentence for a suite with this verdict.
pub fn conclusion(runs: &[Report], verdict: Verdict) -> String {
    let code = verdict.exit();
    let planned = runs.iter().filter(|run| !run.complete()).count();
    match (verdict, runs.iter().filter(|run| !run.as_far_as_asked()).count()) {
        (Verdict::Passed, _) if planned > 0 => {
            format!("Every result is as expected; {planned} searches end at a planned depth.")
        }
        (Verdict::Passed, _) => "Every result is as expected.".into(),
        (_, 0) => format!("NOT every result is as expected (exit {code})."),
        (_, cut) => format!("NOT complete: {cut} of the searches ended early (exit {code})."),
    }
}

/// Formats one row per run.
pub fn table(runs: &[Report]) -> String {
    table_with_prefix(runs, |_| String::new())
}

/// Like [`table`], and each row also says whether its result was expected.
pub fn table_with_expectations(runs: &[Report]) -> String {
    table_with_prefix(runs, |run| {
        let status = if run.unreached.is_empty() { text::status(run) } else { "NOT AS EXPECTED" };
        format!("{status}: ")
    })
}

/// `prefix` returns the text that precedes the result of a run.
fn table_with_prefix(runs: &[Report], prefix: fn(&Report) -> String) -> String {
    let header = ["search", "result", "states", "outside", "depth", "seconds"].map(String::from);
    let row = |run: &Report| {
        [
            format!("{} under {}", run.scenario, names::parts(&text::protocol(run)).join(" +")),
            format!("{}{}; {}", prefix(run), findings(run), text::verdict(run)),
            thousands(run.unique),
            thousands(run.outside_claim),
            if run.symbolic { "-".into() } else { run.depth.to_string() },
            format!("{:.1}", run.seconds),
        ]
    };
    let rows: Vec<[String; 6]> = [header].into_iter().chain(runs.iter().map(row)).collect();
    let width = terminal_width();
    let legend = "outside: states with more failures than the guarantee covers";
    format!("{}\n{}\n", fit(&rows, width), column(legend, width).join("\n"))
}

/// Breaks the first two cells of each row into lines, so that the table has this width.
fn fit(rows: &[[String; 6]], width: usize) -> String {
    /// The spaces between two columns.
    const GAP: usize = 2;
    /// The least width of the two columns of text together.
    const MIN_ROOM: usize = 24;
    /// The columns after the text, which are never broken and are aligned to the right.
    const NUMBERS: [usize; 4] = [2, 3, 4, 5];

    let widest =
        |index: usize| rows.iter().map(|row| row[index].chars().count()).max().unwrap_or(0);
    let width_of_numbers: usize = NUMBERS.into_iter().map(|index| widest(index) + GAP).sum();
    let room = width.saturating_sub(width_of_numbers + GAP).max(MIN_ROOM);
    // The first column gets up to three fifths of the room, or more if the second leaves more.
    let first_width = widest(0).min((room * 3 / 5).max(room.saturating_sub(widest(1))));

    let mut lines = Vec::new();
    for row in rows {
        let wrapped = [column(&row[0], first_width), clauses(&row[1], room - first_width)];
        for line in 0..wrapped[0].len().max(wrapped[1].len()) {
            // The numbers stand in the first line of their row.
            lines.push(std::array::from_fn::<_, 6, _>(|cell| match wrapped.get(cell) {
                Some(text) => text.get(line).cloned().unwrap_or_default(),
                None if line == 0 => row[cell].clone(),
                None => String::new(),
            }));
        }
    }
    align(&lines, &NUMBERS)
}

/// Like [`column()`], but breaks after a colon or semicolon where it can.
fn clauses(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for clause in text.split_inclusive([':', ';']) {
        match lines.last_mut() {
            Some(line) if line.len() + clause.len() <= width => *line += clause,
            _ => lines.extend(column(clause.trim_start(), width)),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::fit;

    #[test]
    fn a_table_fits_any_width_and_loses_no_character() {
        let search = "isr-race under plain-isr+reply-matched-by-nothing+slot-freed-by-metadata";
        let result = "VIOLATED candidates-complete in 7; ended at the goal; as expected";
        let rows = [[search, result, "2,317,637", "24,748", "35", "12.5"].map(String::from)];
        let sorted = |text: &str| {
            let mut characters: Vec<char> = text.split_whitespace().flat_map(str::chars).collect();
            characters.sort_unstable();
            characters
        };
        for width in 60..200 {
            let table = fit(&rows, width);
            assert!(table.lines().all(|line| line.len() <= width), "{width}:\n{table}");
            assert_eq!(sorted(&table), sorted(&rows[0].concat()));
        }
        assert_eq!(fit(&rows, 200).lines().count(), 1);
    }
}
