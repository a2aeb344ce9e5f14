//! The output formats of a search: plain text, JSON, JUnit XML and GitHub annotations.
//!
//! docs/check.schema.json is generated from [`Document`] and [`Line`], doc comments included.

mod change;
mod failures;
mod junit;
mod run;
pub(super) mod suite;

use std::fmt;

use klog_search::report::{Cutoff, Outcome, Report, Row};
use klog_search::text;
use klog_terminal::ci::workflow_command;
use klog_terminal::colour::colourize;
use klog_trace::usage::print_error;
use klog_verify::Answer;
use klog_verify::change::Change;
use klog_verify::verdict::{Criterion, RowStatus, Verdict};
use schemars::JsonSchema;
use serde::Serialize;

use super::counterexample::counterexample;
use crate::args::SearchOptions;
use crate::sentences::{sentences, shortfall};

/// Prints the notes of an answer, and returns its exit code and its text.
pub fn render(answer: &Answer, options: &SearchOptions) -> (u8, String) {
    for note in &answer.notes {
        print_error(&format!("check: {note}"));
    }

    let text = options.format.write(answer, options.verbose);
    (answer.verdict().exit(), if options.format.is_human() { colourize(text) } else { text })
}

/// A value of `--format`.
#[derive(Clone, Copy)]
pub struct Format {
    pub name: &'static str,
    pub description: &'static str,
    /// The flag says whether to list every property and counter.
    write: fn(&Answer, bool) -> String,
}

/// Every format; the first is the default.
pub const FORMATS: [Format; 5] = [
    Format { name: "human", description: "Plain text", write: human },
    Format { name: "json", description: "One JSON document", write: |answer, _| json(answer) },
    Format {
        name: "jsonl",
        description: "JSON Lines: one object per property and one per run",
        write: |answer, _| json_lines(answer),
    },
    Format {
        name: "junit",
        description: "JUnit XML for CI systems: one test case per property",
        write: |answer, _| junit::write(answer),
    },
    Format {
        name: "github",
        description: "GitHub Actions workflow commands, shown as annotations",
        write: github,
    },
];

impl Format {
    pub fn by_name(name: &str) -> Option<Self> {
        FORMATS.into_iter().find(|format| format.name == name)
    }

    pub fn is_human(self) -> bool {
        self.name == FORMATS[0].name
    }

    pub fn write(self, answer: &Answer, verbose: bool) -> String {
        (self.write)(answer, verbose)
    }
}

impl fmt::Debug for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

fn human(answer: &Answer, verbose: bool) -> String {
    match &answer.change {
        Some(change) => change::text(change, answer, verbose),
        None if answer.criterion == Criterion::Expectations => {
            suite::text(&answer.runs, answer.verdict())
        }
        None if answer.is_of_any_failures() => failures::text(answer, verbose),
        None => run::text(answer, verbose),
    }
}

/// The output of `--format json`: one document for any number of runs.
///
/// It is deterministic except for `seconds`, `peak_rss_bytes`, `memo_hit_rate`, `spilled_bytes` and
/// `resumed_levels`, unless a time or memory limit, an interruption or a disk error ended a search.
#[derive(Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Document<'a> {
    /// The version of this format: `klog-check/1`.
    pub schema: &'static str,
    /// The runs, in the order of the plain-text table.
    pub runs: &'a [Report],
    /// The verdict of each run, in sentences. A loss appears in its run as the witness `data-loss`.
    pub answers: Vec<String>,
    /// The verdict of the command. A run's `unreached` may also name its only property, if the
    /// bounds give that nothing to check.
    pub result: Verdict,
    /// The exit code of the command; see docs/checking.md.
    pub exit: u8,
    /// The random walks that a changed rule was given, if they have found nothing. They do not
    /// affect `result`. Walks that find something are among `runs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub walked: Option<&'a Report>,
    /// For a change to `kafka-4.x`, how it affects the violations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<&'a Change>,
}

/// One line of `--format jsonl`. Each run has one line per property and witness, followed by one
/// line for the run itself.
#[derive(Serialize, JsonSchema)]
#[serde(tag = "line", rename_all = "kebab-case")]
#[schemars(deny_unknown_fields)]
pub enum Line<'a> {
    /// The result for one property or witness.
    Property {
        /// The number of its run, from 1.
        run: usize,
        /// The scenario (`check list scenarios`).
        scenario: &'a str,
        /// The protocol with any added faults: `kafka-0.10`, or `klog+FAULT`.
        protocol: String,
        /// Whether the property or witness passed.
        judged: RowStatus,
        /// The result, as in `properties` of `--format json`.
        row: &'a Row,
        /// The shortest counterexample or witness, one sentence per step; null if there is none.
        path: Option<&'a [String]>,
    },
    /// The summary of one run.
    Run {
        /// The number of the run, from 1.
        run: usize,
        /// The scenario (`check list scenarios`).
        scenario: &'a str,
        /// The protocol with any added faults: `kafka-0.10`, or `klog+FAULT`.
        protocol: String,
        /// `exhausted` if every state within the budgets was explored, otherwise `bounded`.
        verdict: &'static str,
        /// What ended a bounded search: `depth`, `states`, `time`, `memory`, `interruption`,
        /// `goal`, `violation`, `walks`, `merged steps`, `panic`, `rules`, `disk` or `worker`. Null
        /// if it was exhausted.
        #[schemars(with = "Option<String>")]
        bounded_by: Option<Cutoff>,
        /// The verdict of this run.
        result: Verdict,
        /// The verdict in sentences.
        answer: String,
        /// The number of properties and witnesses that failed.
        failed: usize,
        /// Distinct states.
        unique: u64,
        /// If true, `generated` and `depth` are lower bounds.
        symbolic: bool,
        /// Generated states, the initial one included.
        generated: u64,
        /// The number of breadth-first levels. The initial state is level 1.
        depth: u64,
        /// Wall-clock time of this run.
        seconds: f64,
    },
}

fn json(answer: &Answer) -> String {
    let runs = &answer.runs;
    let criterion = answer.criterion;
    let answers = runs.iter().map(|run| sentences(criterion, run).join("\n")).collect();
    let result = answer.verdict();
    let document = Document {
        schema: "klog-check/1",
        runs,
        answers,
        result,
        exit: result.exit(),
        walked: answer.walked.as_ref(),
        change: answer.change.as_ref(),
    };
    serde_json::to_string_pretty(&document).expect("a report is plain data") + "\n"
}

fn json_lines(answer: &Answer) -> String {
    let lines = (1..).zip(&answer.runs).flat_map(|(number, run)| lines_of(answer, number, run));
    let text = |line: Line<'_>| serde_json::to_string(&line).expect("a report is plain data");
    lines.map(|line| text(line) + "\n").collect()
}

fn lines_of<'a>(answer: &Answer, number: usize, run: &'a Report) -> Vec<Line<'a>> {
    let scenario = run.scenario.as_str();
    let criterion = answer.criterion;

    let mut lines = Vec::new();
    let mut failed = 0;
    for row in &run.properties {
        let judged = criterion.status(run, row);
        if judged == RowStatus::Failed {
            failed += 1;
        }
        let protocol = text::protocol(run);
        let path = row.told.as_deref();
        lines.push(Line::Property { run: number, scenario, protocol, judged, row, path });
    }

    lines.push(Line::Run {
        run: number,
        scenario,
        protocol: text::protocol(run),
        verdict: run.verdict,
        bounded_by: run.bounded_by,
        result: criterion.verdict_of(run),
        answer: sentences(criterion, run).join("\n"),
        failed,
        unique: run.unique,
        symbolic: run.symbolic,
        generated: run.generated,
        depth: run.depth,
        seconds: run.seconds,
    });
    lines
}

/// Emits an error for each property or search that fails the command, a warning for each other loss
/// or bounded search, and a summary.
fn github(answer: &Answer, verbose: bool) -> String {
    let mut commands = String::new();
    for run in &answer.runs {
        for row in &run.properties {
            if answer.criterion.status(run, row) == RowStatus::Failed {
                let title = format!("{}: {}", title(run), row.id);
                let message = format!("{}\n{}", verdict(row), counterexample(run, row));
                commands += &workflow_command("error", &title, &message);
            }
        }

        if run.loss().is_some() && run.violated().next().is_none() {
            let message = sentences(answer.criterion, run).join("\n");
            commands += &workflow_command("warning", &title(run), &message);
        }

        if Verdict::of_search(run) == Verdict::Error {
            commands += &workflow_command("error", &title(run), &text::report(run));
        } else if answer.falls_short(run) {
            commands += &workflow_command("error", &title(run), &shortfall(run));
        } else if !run.as_far_as_asked() {
            commands += &workflow_command("warning", &title(run), &text::brief(run));
        }
    }
    if let Some(change) = &answer.change {
        let summary = change::summary(change, answer, verbose).join("\n");
        commands += &workflow_command("notice", "your change", &summary);
    }

    let summary = match (&answer.runs[..], answer.verdict()) {
        ([run], _) if !run.unreached.is_empty() => shortfall(run),
        ([run], _) => text::brief(run),
        (runs, Verdict::Passed) => format!("{} runs, all as expected", runs.len()),
        (runs, _) => format!("{} runs, not all as expected and complete", runs.len()),
    };
    let title = format!("check (exit {})", answer.verdict().exit());
    commands + &workflow_command("notice", &title, &summary)
}

/// Names a run, as in `one-crash under kafka-0.10`.
pub(super) fn title(run: &Report) -> String {
    format!("{} under {}", run.scenario, text::protocol(run))
}

/// Formats the result of a row, and the expected result if it differs.
pub(super) fn verdict(row: &Row) -> String {
    let describe = |outcome: Outcome, steps: Option<usize>| {
        let word = match outcome {
            Outcome::Holds => "holds",
            Outcome::Violated => "violated",
            Outcome::Witnessed => "witnessed",
            Outcome::NotFound => "not found",
        };
        match steps {
            Some(steps) => format!("{word} at step {steps}"),
            None => word.to_owned(),
        }
    };

    let found = describe(row.result, row.steps);
    match row.expected {
        Some(expected) if !row.as_expected() => {
            format!("{found}; expected: {}", describe(expected, row.expected_steps))
        }
        _ => found,
    }
}

#[cfg(test)]
mod tests {
    use klog_search::report::{Job, run};
    use klog_search::scenario;
    use klog_search::{Files, Limits};

    use super::*;

    fn loss() -> Report {
        let scenario = scenario::by_name("one-crash").expect("a scenario");
        let job = Job::new(
            scenario.name,
            klog_model::Protocol::by_name("kafka-0.10").expect("a protocol"),
            scenario.bounds,
        )
        .only(Some("committed-survives"));
        run(&job, &Limits::default(), &Files::default()).expect("only files can fail")
    }

    #[test]
    fn a_github_command_is_escaped_into_one_line() {
        let mut run = loss();
        run.scenario = "100 %, a:b\r\n::error::".to_owned();
        let answer = Answer::of(Criterion::Properties, vec![run]);
        let text = Format::by_name("github").expect("a format").write(&answer, false);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2, "{text}");
        let title = "::error title=100 %25%2C a%3Ab%0D%0A%3A%3Aerror%3A%3A under kafka-0.10%3A \
                 committed-survives::violated at step ";
        assert!(lines[0].starts_with(title) && lines[0].contains("%0A   1  "), "{text}");
        assert!(lines[1].starts_with("::notice title=check (exit 12)::"), "{text}");
    }

    #[test]
    fn an_interrupted_search_does_not_deny_its_violation() {
        let mut run = loss();
        run.bounded_by = Some(Cutoff::Interruption);
        assert_eq!(shortfall(&run), "The search is bounded by interruption.");
    }

    #[test]
    fn format_names_are_unique() {
        for format in FORMATS {
            assert_eq!(
                Format::by_name(format.name).map(|found| found.description),
                Some(format.description)
            );
        }
    }
}
