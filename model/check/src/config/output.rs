//! Formats the result of `check config` for a terminal or as JSON.

use std::collections::BTreeSet;

use klog_config::answer::{Answer, Line};
use klog_config::changes::Change;
use klog_config::evidence::Evidence;
use klog_config::gate::{Outcome, Verdict};
use klog_config::groups::PROTOCOL;
use klog_config::overview::{self, CAVEAT, HEADER, Judged};
use klog_config::settings::Key;
use klog_config::text;
use klog_terminal::screen::{LINES, WIDTH, column, counted, wrap};
use serde_json::{Value, json};

/// Screen lines reserved for the prompt and the count of omitted rows.
const MARGIN: usize = 3;

const MAX_WARNINGS: usize = 8;

/// The number of lines allowed for the table of one topic's partition groups. Other tables are
/// allowed at least as many.
const GROUP_LINES: usize = 8;

pub struct Output<'a> {
    /// The groups of partitions, least safe first.
    pub groups: &'a [Judged],
    pub evidence: &'a Evidence,
    pub failures: usize,
    /// The verdict of the gate, if one was asked for.
    pub verdict: Option<Verdict>,
    pub warnings: BTreeSet<String>,
    pub all: bool,
    pub verbose: bool,
    pub paths: bool,
}

impl Output<'_> {
    pub fn human(&self) -> String {
        let answer = self.answer();
        let paragraph = |lines: &Vec<Line>| -> String {
            lines.iter().map(|line| wrap(&line.label, &line.text)).collect()
        };
        let paragraphs = |show| answer.paragraphs(show).iter().map(paragraph).collect::<Vec<_>>();

        let verdict = self.verdict.iter().map(|verdict| wrap("", &verdict.sentence));
        let warnings = self.warning_lines().into_iter().map(|line| wrap("WARNING: ", &line));
        let assumed = answer.assumptions.iter().map(|line| wrap("", line));
        let beside: String = verdict.chain(warnings).chain(assumed).collect();

        let mut parts = paragraphs(Change::to_string);
        if !self.verbose && height(&parts) + beside.lines().count() + MARGIN > LINES {
            parts = paragraphs(Change::briefly);
        }
        parts.push(beside);

        // The answer and the warnings come first. A table gets the lines that they leave on the
        // screen.
        let room = LINES.saturating_sub(MARGIN + height(&parts));
        let is_one_topic = overview::topics(self.groups) < 2;
        if !self.evidence.is_void() {
            let details = if is_one_topic { self.one_topic(room) } else { self.many_topics(room) };
            if self.verbose || height(&details) <= room + MARGIN {
                parts.extend(details);
            } else {
                parts.push("--verbose shows every reason, the settings and the losses.".to_owned());
            }
        }
        if self.paths {
            parts.extend(self.stories());
        }
        if self.all && is_one_topic {
            parts.push(text::legend());
        }

        let nonempty = parts.iter().filter(|part| !part.is_empty());
        let paragraphs: Vec<&str> = nonempty.map(|part| part.trim_end()).collect();
        paragraphs.join("\n\n") + "\n"
    }

    /// Returns the paragraphs that `--paths` adds. If there are several groups, each has a heading.
    fn stories(&self) -> Vec<String> {
        let mut parts = Vec::new();
        for judged in self.groups {
            let stories = judged.analysis.as_ref().map_or_default(text::stories);
            if self.groups.len() > 1 && !stories.is_empty() {
                parts.push(wrap("", &format!("With {}:", judged.group.settings)));
            }
            parts.push(stories);
        }
        parts
    }

    pub fn warning_lines(&self) -> Vec<String> {
        let limit = if self.all { usize::MAX } else { MAX_WARNINGS };
        let mut lines: Vec<String> = self.warnings.iter().take(limit).cloned().collect();

        let omitted = self.warnings.len() - lines.len();
        if omitted > 0 {
            lines.push(format!("and {omitted} more (--all)"));
        }
        lines
    }

    fn answer(&self) -> Answer<'_> {
        let passes =
            self.verdict.as_ref().is_some_and(|verdict| verdict.outcome == Outcome::Passes);
        Answer::of(self.groups, self.evidence, passes)
    }

    /// Returns the paragraphs about a single topic. `room` is the number of screen lines left.
    fn one_topic(&self, room: usize) -> Vec<String> {
        let worst = overview::least_safe(self.groups);
        let places = worst.places(self.evidence);
        let width = places.iter().map(|[setting, _]| setting.len()).max().unwrap_or(0);
        let places =
            places.iter().map(|[setting, place]| wrap(&format!("  {setting:width$}  "), place));
        let mut parts = vec![format!("Settings:\n{}", places.collect::<String>())];
        if self.groups.len() > 1 {
            let groups = self.group_table(GROUP_LINES);
            parts.push(format!("The partitions differ. This report is for the worst:\n{groups}"));
        }

        let (Some(analysis), Some(summary)) = (&worst.analysis, &worst.summary) else {
            return parts;
        };
        if !self.verbose {
            let hint = "--verbose lists the losses and what was not tried; --paths explains each.";
            parts.push(hint.to_owned());
            return parts;
        }

        let notes =
            [self.scope(), summary.survives.clone()].into_iter().chain(summary.notes.clone());
        parts.push(wrap("", &notes.collect::<Vec<_>>().join(" ")));

        let table = text::table(analysis, self.all);
        let rows = table.split_inclusive('\n').map(str::to_owned).collect::<Vec<_>>();
        // The table is printed first, but built last, because it gets the room that is left.
        parts.insert(0, self.cut(&rows, room.saturating_sub(height(&parts))));
        if self.all {
            parts.insert(1, text::alternatives(analysis));
        }
        parts
    }

    fn scope(&self) -> String {
        let most = counted(self.failures, "failure");
        let model = &self.groups[0].protocol.name;
        format!("The search has one record and up to {most}, under the rules of {model}.")
    }

    fn many_topics(&self, room: usize) -> Vec<String> {
        let first = &self.groups[0];
        let release = format!("The release is {}. ", first.group.release);
        let is_shown = !first.assumes_release() || !self.evidence.is_from_files;
        let mut notes = vec![format!("{}{CAVEAT}", if is_shown { &release } else { "" })];
        if self.verbose {
            notes.push(self.scope());
        }
        notes.extend(overview::assumptions(self.groups));
        let hint = "--topic NAME checks one topic; --format json lists the topics of each row.";
        notes.push(hint.to_owned());

        let mut parts = vec![
            wrap("", &overview::answer(self.groups, self.evidence)),
            notes.iter().map(|note| wrap("", note)).collect(),
        ];
        parts.insert(1, self.group_table(room.saturating_sub(height(&parts))));
        parts
    }

    /// Formats one row per group. Wraps the widest columns until the table fits the screen.
    fn group_table(&self, room: usize) -> String {
        let mut rows = vec![HEADER.map(String::from)];
        rows.extend(self.groups.iter().map(Judged::cells));

        let widest =
            |index: usize| rows.iter().map(|row| row[index].chars().count()).max().unwrap_or(0);
        let mut widths = [0, 1, 2, 3].map(widest);
        let gaps = 2 * (widths.len() - 1);
        while widths.iter().sum::<usize>() + gaps > WIDTH {
            *widths.iter_mut().max().expect("four columns") -= 1;
        }

        let rows: Vec<String> = rows.iter().map(|row| format_row(row, widths)).collect();
        self.cut(&rows, room)
    }

    /// Keeps the rows that fit into `room` lines and counts the rest, unless `--all` is set.
    fn cut(&self, rows: &[String], room: usize) -> String {
        let mut used = 0;
        let overflows = |row: &String| {
            used += row.lines().count();
            used > room.max(GROUP_LINES) && !self.all
        };
        match rows.iter().position(overflows) {
            Some(fitting) => format!(
                "{}and {} (--all)\n",
                rows[..fitting].concat(),
                counted(rows.len() - fitting, "more row")
            ),
            None => rows.concat(),
        }
    }

    /// Builds the JSON document. The top-level `analysis` and `assumed` describe the worst group
    /// that was searched.
    pub fn json(&self) -> Value {
        let assumed = |judged: &Judged| {
            let mut names: Vec<_> = judged.group.unplaced().map(Key::name).collect();
            if judged.assumes_release() {
                names.push(PROTOCOL);
            }
            names
        };
        let group = |judged: &Judged| {
            let losses: Vec<_> = judged.smallest_losses().map(|row| &row.failures).collect();
            json!({
                "answer": judged.answer(self.evidence),
                "analysis": judged.analysis,
                "assumed": assumed(judged),
                "unknown": judged.group.unknown.iter().map(|key| key.name()).collect::<Vec<_>>(),
                "condition": judged.group.condition,
                "settings": judged.group.settings,
                "places": judged.group.places,
                "topics": judged.group.topics,
                "smallest_losses": losses,
                "summary": judged.summary,
                "need": judged.need(),
            })
        };

        let worst_searched = self.groups.iter().find(|judged| judged.analysis.is_some());
        let worst = worst_searched.unwrap_or(&self.groups[0]);
        let answer = self.answer();
        json!({
            "schema": "klog-config/1",
            "answer": overview::answer(self.groups, self.evidence),
            "analysis": worst.analysis,
            "assumed": assumed(worst),
            "summary": worst.summary,
            "warnings": self.warnings,
            "gate": self.verdict,
            "depends_on": answer.assumptions,
            "outages": answer.outages,
            "verdict": answer.verdict,
            "sentence": answer.sentence,
            "changes": answer.changes,
            "effect": answer.effect,
            "cautions": answer.cautions,
            "limits": answer.limits,
            "doubts": answer.doubts,
            "release": worst.group.release,
            "groups": self.groups.iter().map(group).collect::<Vec<_>>(),
        })
    }
}

/// Formats a row of the table of groups. It takes as many lines as its tallest wrapped cell.
fn format_row(row: &[String; 4], widths: [usize; 4]) -> String {
    let cells = [0, 1, 2, 3].map(|index| column(&row[index], widths[index]));
    let height = cells.iter().map(Vec::len).max().unwrap_or(0);
    let [first, second, third, _] = widths;

    let mut text = String::new();
    for number in 0..height {
        let [verdict, settings, topics, example] =
            cells.each_ref().map(|cell| cell.get(number).map_or("", String::as_str));
        let line = format!("{verdict:first$}  {settings:second$}  {topics:>third$}  {example}");
        text += line.trim_end();
        text.push('\n');
    }
    text
}

/// Counts the lines of these paragraphs, including a blank line after each.
fn height(parts: &[String]) -> usize {
    parts.iter().map(|part| part.lines().count() + 1).sum()
}
