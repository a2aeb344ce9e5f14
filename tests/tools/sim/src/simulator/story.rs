//! The story of a run: a timeline of its failures and broker log lines. Also saves a run's folder.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use serde_json::Value;

use super::run::Outcome;
use super::world::LogEntry;
use crate::judge::write_logs;
use crate::report::{Kind, PROCESS_LOGS, SCHEDULE_FILE};

/// The file in a run's folder that holds the complete timeline.
const STORY_FILE: &str = "story.txt";

/// The maximum number of timeline lines printed. At most `FAILURE_LINES` of them are about
/// failures.
const LINES: usize = 24;
const FAILURE_LINES: usize = 14;
const COLUMNS: usize = 100;

#[derive(Debug)]
pub struct Story {
    pub notes: Vec<Note>,
    /// Every line that a process has logged.
    pub journal: Vec<LogEntry>,
    /// When the clients started.
    pub began: Duration,
    pub rejection: Option<Rejection>,
}

/// A line of the timeline that is about a failure.
#[derive(Debug)]
pub struct Note {
    pub at: Duration,
    pub text: String,
}

/// The event that the model rejects.
#[derive(Debug)]
pub struct Rejection {
    pub at: Duration,
    /// The name of the event's partition, if it has one.
    pub partition: Option<String>,
}

struct Line {
    at: Duration,
    is_failure: bool,
    /// The partition that a broker's log line is about, if any.
    partition: Option<String>,
    text: String,
}

impl Line {
    fn of_log_entry(LogEntry { at, machine_id, line }: &LogEntry) -> Self {
        let fields: Value = serde_json::from_str(line).unwrap_or_default();
        let partition =
            fields["topic"].as_str().map(|topic| format!("{topic}-{}", fields["partition"]));
        let text = if *machine_id == 0 {
            format!("operator: {line}")
        } else {
            format!("b{machine_id}: {}", fields["message"].as_str().unwrap_or(line))
        };
        Self { at: *at, is_failure: false, partition, text }
    }

    fn of_note(Note { at, text }: &Note) -> Self {
        Self { at: *at, is_failure: true, partition: None, text: text.clone() }
    }

    fn show(&self) -> String {
        let mark = if self.is_failure { '*' } else { ' ' };
        format!("{:8.3} {mark} {}", self.at.as_secs_f64(), self.text)
    }
}

impl Story {
    /// Returns the whole timeline, in order.
    fn lines(&self) -> Vec<Line> {
        let mut lines: Vec<_> = self.notes.iter().map(Line::of_note).collect();
        lines.extend(self.journal.iter().map(Line::of_log_entry));
        lines.sort_by_key(|line| line.at);
        lines
    }
}

impl Outcome {
    fn heading(&self) -> String {
        let stage = &self.plan.stage;
        format!("{} brokers; {}\n", stage.brokers, stage.work)
    }

    /// Returns the rejected event, if it is the run's first finding.
    fn rejection(&self) -> Option<&Rejection> {
        let is_first = self.report.findings.first()?.kind == Kind::Unexplained;
        if is_first { self.story.rejection.as_ref() } else { None }
    }

    /// Returns the time of the first finding, or else the end of the run.
    pub(super) fn found_at(&self) -> Duration {
        if let Some(rejection) = self.rejection() {
            return rejection.at;
        }
        let first = self.report.findings.first();
        first.and_then(|finding| time_in(&finding.text)).unwrap_or(self.simulated)
    }

    /// Returns the partition that the first finding is about. Unless that is a rejected event, it
    /// is the first partition in `lines` whose name occurs in the finding.
    fn partition_of_finding(&self, lines: &[Line]) -> Option<String> {
        if let Some(Rejection { partition: Some(name), .. }) = self.rejection() {
            return Some(name.clone());
        }
        let finding = self.report.findings.first()?;
        let mut names = lines.iter().filter_map(|line| line.partition.clone());
        names.find(|name| finding.text.contains(name))
    }

    /// Returns one screen of the events that led to the first finding. A star marks each failure.
    pub fn story(&self) -> String {
        let end = self.found_at();
        let mut lines = self.story.lines();
        lines.retain(|line| line.at <= end);
        let partition = self.partition_of_finding(&lines);

        // Show the last few failures. Fill the screen with what was logged since the first of them,
        // without repeats and without the lines about other partitions.
        let (mut failures, mut logged): (Vec<_>, Vec<_>) =
            lines.iter().partition(|line| line.is_failure);
        failures.drain(..failures.len().saturating_sub(FAILURE_LINES));
        let begin = failures.first().map_or(self.story.began, |failure| failure.at);

        logged.retain(|line| {
            line.at >= begin && (line.partition.is_none() || line.partition == partition)
        });
        let mut seen = BTreeSet::new();
        logged.retain(|line| seen.insert(&line.text));

        // Prefer the lines about the partition, and then those soonest after a failure, which are
        // most likely to show its effects.
        logged.sort_by_key(|line| {
            let cause = failures.iter().rfind(|failure| failure.at <= line.at);
            let caused_at = cause.map_or(begin, |failure| failure.at);
            (line.partition.is_none(), line.at.saturating_sub(caused_at))
        });
        logged.truncate(LINES - failures.len());

        let mut shown = failures;
        shown.append(&mut logged);
        shown.sort_by_key(|line| line.at);
        let rows = [self.heading()].into_iter().chain(shown.into_iter().map(Line::show));
        rows.map(|row| clipped(row.trim_end()) + "\n").collect()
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

/// Parses the time of a finding, most of which begin with `class: at 1.234 s`. That time is
/// rounded, so the result is a millisecond later.
fn time_in(finding: &str) -> Option<Duration> {
    let (_, from_time) = finding.split_once(": at ")?;
    let (seconds, _) = from_time.split_once(" s")?;
    let ms: u64 = seconds.replace('.', "").parse().ok()?;
    Some(Duration::from_millis(ms + 1))
}

fn clipped(line: &str) -> String {
    if line.chars().count() <= COLUMNS {
        return line.to_owned();
    }
    line.chars().take(COLUMNS - 1).chain(['…']).collect()
}
