//! The story of a run: a timeline of its failures and broker log lines. Also saves a run's folder.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use serde_json::Value;

use super::run::Outcome;
use super::world::Said;
use crate::chaos::{Kind, PROCESS_LOGS, SCHEDULE_FILE};
use crate::judge::write_logs;

/// The file in a run's folder that holds the complete timeline.
const STORY_FILE: &str = "story.txt";

/// The maximum number of timeline lines printed. At most `FAILURE_LINES` of them are about
/// failures.
const LINES: usize = 24;
const FAILURE_LINES: usize = 14;
const COLUMNS: usize = 100;

#[derive(Debug)]
pub struct Story {
    /// The lines about failures, with their times.
    pub notes: Vec<(Duration, String)>,
    pub journal: Vec<Said>,
    /// When the clients started.
    pub began: Duration,
    /// The time and the partition of the event that the model rejects.
    pub refusal: Option<(Duration, Option<String>)>,
}

struct Line {
    at: Duration,
    is_failure: bool,
    /// The partition that a broker's log line is about, if any.
    partition: Option<String>,
    text: String,
}

impl Line {
    fn of(Said { at, place, line }: &Said) -> Self {
        let facts: Value = serde_json::from_str(line).unwrap_or_default();
        let partition = facts["topic"].as_str().map(|it| format!("{it}-{}", facts["partition"]));
        let text = match (place, facts["message"].as_str()) {
            (0, _) => format!("operator: {line}"),
            (_, message) => format!("b{place}: {}", message.unwrap_or(line)),
        };
        Self { at: *at, is_failure: false, partition, text }
    }

    fn show(&self) -> String {
        let mark = if self.is_failure { '*' } else { ' ' };
        format!("{:8.3} {mark} {}", self.at.as_secs_f64(), self.text)
    }
}

impl Story {
    fn lines(&self) -> Vec<Line> {
        let note = |(at, text): &(_, String)| Line {
            at: *at,
            is_failure: true,
            partition: None,
            text: text.clone(),
        };
        let mut lines: Vec<_> = self.notes.iter().map(note).collect();
        lines.extend(self.journal.iter().map(Line::of));
        lines.sort_by_key(|it| it.at);
        lines
    }
}

impl Outcome {
    fn heading(&self) -> String {
        let stage = &self.plan.stage;
        format!("{} brokers; {}\n", stage.brokers, stage.work)
    }

    /// Returns the time and partition of the rejected event, if it is the run's first finding.
    fn refusal(&self) -> Option<&(Duration, Option<String>)> {
        let is_first = self.report.findings.first()?.kind == Kind::Unexplained;
        self.story.refusal.as_ref().filter(|_| is_first)
    }

    /// Returns the time of the first finding, or else the end of the run. Most findings begin with
    /// `class: at 1.234 s`.
    pub(super) fn found_at(&self) -> Duration {
        let told = self.report.findings.first().and_then(|it| {
            let ms = it.text.split_once(": at ")?.1.split_once(" s")?.0.replace('.', "");
            Some(Duration::from_millis(ms.parse::<u64>().ok()? + 1))
        });
        self.refusal().map(|it| it.0).or(told).unwrap_or(self.simulated)
    }

    /// Returns one screen of the events that led to the first finding. A star marks each failure.
    pub fn story(&self) -> String {
        let first = self.report.findings.first();
        let (mut lines, end) = (self.story.lines(), self.found_at());
        lines.retain(|it| it.at <= end);
        let mut partitions = lines.iter().filter_map(|it| it.partition.clone());
        let named = partitions.find(|name| first.is_some_and(|it| it.text.contains(name)));
        let partition = self.refusal().and_then(|it| it.1.clone()).or(named);
        let (mut failures, mut others): (Vec<_>, Vec<_>) =
            lines.iter().partition(|it| it.is_failure);
        failures.drain(..failures.len().saturating_sub(FAILURE_LINES));
        let from = failures.first().map_or(self.story.began, |it| it.at);
        others.retain(|it| it.at >= from && (it.partition.is_none() || it.partition == partition));
        let mut told = BTreeSet::new();
        others.retain(|it| told.insert(&it.text));
        // Prefer the lines soonest after a failure, which are most likely to show its effects.
        others.sort_by_key(|line| {
            let cause = failures.iter().rev().find(|it| it.at <= line.at).map_or(from, |it| it.at);
            (line.partition.is_none(), line.at.saturating_sub(cause))
        });
        others.truncate(LINES - failures.len());
        failures.append(&mut others);
        failures.sort_by_key(|it| it.at);
        let lines = [self.heading()].into_iter().chain(failures.into_iter().map(Line::show));
        lines.map(|line| clipped(line.trim_end()) + "\n").collect()
    }

    /// Saves the plan, the complete timeline and the process logs for `conform accept` in a folder.
    pub fn keep(&self, folder: &Path) -> io::Result<()> {
        write_logs(&folder.join(PROCESS_LOGS), &self.logs)?;
        fs::write(folder.join(SCHEDULE_FILE), self.plan.to_text())?;
        let mut text = self.heading();
        for line in self.story.lines() {
            let _ = writeln!(text, "{}", line.show());
        }
        for finding in &self.report.findings {
            let _ = writeln!(text, "found: {}", finding.text);
        }
        fs::write(folder.join(STORY_FILE), text)
    }
}

fn clipped(line: &str) -> String {
    if line.chars().count() <= COLUMNS {
        return line.to_owned();
    }
    line.chars().take(COLUMNS - 1).chain(['…']).collect()
}
