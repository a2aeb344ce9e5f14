//! Suites of runs: the standard one, the deep one, and `check suite FILE` with its file format.
//!
//! docs/suite.schema.json is generated from [`SuiteFile`], doc comments included.
//!
//! A row of a suite file is a question, as `check run` would ask it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::Parser;
use klog_search::report::{Outcome, Report};
use klog_search::{Limits, Observer, text};
use klog_settings::command_line::problem;
use klog_terminal::colour::colourize;
use klog_terminal::exit::{CommandResult, UsageError};
use klog_terminal::parallel::parallel_map;
use klog_trace::property::Kind;
use klog_trace::property::Property::DataLoss;
use klog_trace::usage::{print_error, spelled};
use klog_verify::foreign::FileKind;
use klog_verify::names::CUSTOM;
use klog_verify::protocol_file::{parse_json, read_json};
use klog_verify::sweep::{DEFAULT_SCENARIO, hits};
use klog_verify::verdict::{Criterion, Verdict};
use klog_verify::{Answer, Engine, Error, Listener, Options, Plan, Question, suite};
use schemars::JsonSchema;
use serde::de::IntoDeserializer as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::args::{CustomSuite, SearchOptions, ShowProgress};
use crate::formats::render;
use crate::model_args::{DEFAULT_PROTOCOL, ModelArgs, flag_named};
use crate::overview;
use crate::progress::{StatusLine, can_redraw};
use crate::run::limits;

const SCHEMA: &str = "docs/suite.schema.json";

/// Runs the standard suite. The human format answers the main question first.
pub fn standard(flags: &SearchOptions, interrupted: &Arc<AtomicBool>) -> (u8, String) {
    let limits = limits(flags, interrupted);
    let search = |mode| suite::run::standard(&options(flags), &limits, &StatusLine::new(mode));
    if !flags.format.is_human() {
        return render(&search(flags.show_progress), flags);
    }

    let of_question = overview::question(&limits);
    let answer = search(match flags.show_progress {
        ShowProgress::Auto if !can_redraw() => ShowProgress::None,
        mode => mode,
    });
    let verdict = answer.verdict().min(of_question);
    (verdict.exit(), colourize(overview::rest(&answer.runs, verdict, flags.verbose)))
}

pub fn deep(flags: &SearchOptions, interrupted: &Arc<AtomicBool>) -> (u8, String) {
    let status = EachResult(StatusLine::new(flags.show_progress));
    let answer = suite::run::deep(&options(flags), &limits(flags, interrupted), &status);
    render(&answer, flags)
}

/// Prints each result as it arrives, for a suite that takes long.
struct EachResult(StatusLine);

impl Listener for EachResult {
    fn planned(&self, sizes: &[u64]) {
        self.0.planned(sizes);
    }

    fn begins(&self, name: &str, size: u64) -> Observer {
        self.0.begins(name, size)
    }

    fn ended(&self, run: &Report) {
        self.0.clear();
        print_error(&format!("check: {}", text::brief(run)));
    }
}

fn options(flags: &SearchOptions) -> Options {
    Options {
        engine: flags.engine.into(),
        audits: flags.audit,
        finds_every_violation: true,
        ..Options::default()
    }
}

/// Runs the rows of a file side by side, for `check suite`.
pub fn custom(command: &CustomSuite, interrupted: &Arc<AtomicBool>) -> CommandResult {
    let flags = &command.options;
    let rows = read(&command.file, flags)?;
    let limits = limits(flags, interrupted);
    let of_one = suite::run::share(&limits, rows.len().min(limits.threads));

    let status = StatusLine::new(flags.show_progress);
    status.planned(&vec![1; rows.len()]);
    let order: Vec<usize> = (0..rows.len()).collect();
    let answers = parallel_map(limits.threads, "suite", &order, |index| {
        let watch = status.begins(&format!("row {}", index + 1), 1);
        Some(rows[index].answer(&of_one, &OneObserver(watch)))
    });
    drop(status);

    let mut all = Answer::of(Criterion::Expectations, Vec::new());
    for (number, answer) in (1..).zip(answers) {
        let at_row = |text| format!("{}: row {number}: {text}", command.file.display());
        let answer = answer.map_err(at_row)?;
        all.notes.extend(answer.notes.into_iter().map(at_row));
        all.runs.extend(answer.runs);
    }
    Ok(render(&all, flags))
}

/// Shows all searches of a row as one.
struct OneObserver(Observer);

impl Listener for OneObserver {
    fn begins(&self, _: &str, _: u64) -> Observer {
        self.0.clone()
    }
}

fn read(file: &Path, flags: &SearchOptions) -> Result<Vec<Expected>, UsageError> {
    let name = file.display();
    if !file.exists()
        && let Some(built_in) = spelled(&name.to_string(), ["ci", "deep"])
    {
        return Err(format!("{name}: this suite is built in; run `check --suite {built_in}`"));
    }

    let text = read_json(file, "suite", SCHEMA)?;
    let rows = SuiteFile::parse(&text).map_err(|error| format!("{name}: {error}"))?.rows;
    let lines = row_lines(&text).into_iter().chain(std::iter::repeat(1));
    let folder = file.parent().unwrap_or(Path::new(""));
    let expected = rows.into_iter().zip(lines).map(|(row, line)| {
        Expected::of(row, folder, flags).map_err(|error| format!("{name}: line {line}: {error}"))
    });
    expected.collect()
}

/// A row with its question.
struct Expected {
    row: SuiteRow,
    question: Question,
    options: Options,
}

impl Expected {
    fn of(row: SuiteRow, folder: &Path, flags: &SearchOptions) -> Result<Self, UsageError> {
        let mut question = row.question(folder)?;
        let mut options = options(flags);

        // Some scenario of a sweep loses a record under any rules, and shows nearly any witness.
        let is_about_properties = matches!(row.expect, Expect::Holds | Expect::Violated);
        if !is_about_properties && Plan::new(&question, &options)?.is_sweep() {
            question.scenario = Some(DEFAULT_SCENARIO.to_owned());
        }

        let plan = Plan::new(&question, &options)?;
        row.validate(plan.only().map(|(_, kind)| kind))?;

        if plan.jobs.len() > 1 && row.expects_path() {
            let remedy = "select one with `clock`, and 0 for `sends` and `deletions`";
            return Err(format!(
                "`failures` makes several searches, and a path is in one; {remedy}"
            ));
        }
        if row.expect == Expect::LosesNothing && plan.jobs[0].wrong_disks > Some(0) {
            let reason = "a search with a wrong disk does not look for every loss";
            return Err(format!("{reason}; expect `holds`"));
        }

        // A row with bounds gets shortest paths and every state. Many rules of a user's have an
        // infinite state space without symmetry reduction, and any N failures are too many.
        if !plan.is_sweep() {
            let needs_symmetry = !plan.protocol.own.is_empty() || question.failures.is_some();
            options.symmetry = (!needs_symmetry).then_some(false);
            if options.engine == Engine::Auto {
                options.engine = Engine::Levelwise;
            }
        }
        Ok(Self { row, question, options })
    }

    /// Returns the row's searches, with what is expected of each property.
    fn answer(&self, limits: &Limits, listener: &dyn Listener) -> Result<Answer, UsageError> {
        let plan = Plan::new(&self.question, &self.options)?;
        let mut answer = match plan.run(limits, listener) {
            Ok(answer) => answer,
            // The other rows still get their results, and this one is bounded.
            Err(Error::Aborted { reason, runs }) => {
                Answer { notes: vec![reason], ..Answer::of(Criterion::Expectations, runs) }
            }
            Err(error) => return Err(error.to_string()),
        };

        if !plan.is_sweep() {
            answer.runs.iter_mut().for_each(|run| self.row.set_expectations(run));
            return Ok(answer);
        }

        // A sweep is judged by the search that has found something, and by one that broke it off.
        let only = plan.only().map(|(id, _)| id);
        let with_goal = answer.runs.iter().find(|run| only.is_some_and(|id| hits(run, id)));
        if let Some(run) = with_goal.or(answer.deciding_run()) {
            let ended = answer.runs.last().filter(|last| {
                !std::ptr::eq(*last, run) && Verdict::of_search(last) <= Verdict::Interrupted
            });
            answer.runs = [run].into_iter().chain(ended).cloned().collect();
        }

        // The sweep has already marked each loss that the unchanged rules do not have.
        let rows = answer.runs.iter_mut().flat_map(|run| &mut run.properties);
        for row in rows.filter(|row| row.kind != Kind::Witness) {
            row.expected = Some(self.row.expect.into());
        }
        Ok(answer)
    }
}

/// The input of `check suite FILE`: runs and their expected results. An expected violation passes;
/// any other result than the expected one gives exit code 16.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SuiteFile {
    /// The location of this schema, for editors. `check` ignores it.
    #[serde(rename = "$schema", default)]
    pub schema: Option<String>,
    /// The runs; at least one.
    pub rows: Vec<SuiteRow>,
}

/// One run and its expected result.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Wanted")]
pub struct SuiteRow {
    /// The scenario (`check list scenarios`). If omitted, `bounds` start from no failures. But if
    /// the rules are changed and the row has no failure and no `steps`, they start from
    /// `one-crash`. If such a row expects `holds` or `violated`, it gets all searches and walks of
    /// `check run`, and a loss fails it if the unchanged rules do not have that loss.
    #[serde(default)]
    pub scenario: Option<String>,
    /// The protocol (`check list protocols`), optionally with faults (`check list faults`):
    /// `klog+truncate-to-hw`. The path of a protocol file starts at the folder of the suite.
    #[serde(default = "default_protocol")]
    pub protocol: String,
    /// Rules to replace (`check list rules`): `["joins: leo >= hw and eligible"]`.
    #[serde(default)]
    pub rules: Vec<String>,
    /// Invariants of your own, beside those of a protocol file:
    /// `["in-log: all broker: hw <= leo"]`.
    #[serde(default)]
    pub invariants: Vec<String>,
    /// Overrides of the scenario's bounds, named like the flags of `check run` without the leading
    /// dashes: `{"crashes": 0, "min-isr": 2}`.
    #[serde(default)]
    pub bounds: BTreeMap<String, Flag>,
    /// The one property or witness to check (`check list properties`), or the name or the
    /// expression of an invariant. If omitted, the run explores all states and `expect` must be
    /// `loses-nothing`, or `holds` for the invariants and the properties that `check run` checks by
    /// default.
    #[serde(default)]
    pub property: Option<String>,
    /// The expected result.
    #[serde(deserialize_with = "expectation")]
    pub expect: Expect,
    /// The expected length of the shortest counterexample or witness, in steps. If omitted, any
    /// length passes. Only with `violated` and `witnessed`.
    #[serde(default)]
    pub steps: Option<usize>,
}

fn default_protocol() -> String {
    DEFAULT_PROTOCOL.to_owned()
}

fn expectation<'de, D: Deserializer<'de>>(from: D) -> Result<Expect, D::Error> {
    let typed = String::deserialize(from)?;
    let name = spelled(&typed, ["holds", "loses-nothing", "violated", "witnessed", "not-found"]);
    Expect::deserialize(name.unwrap_or(&typed).into_deserializer())
}

/// The value of a flag.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum Flag {
    /// A count or budget: `"crashes": 2`.
    Number(i16),
    /// A choice: `"clock": "exact"`.
    Word(String),
    /// The values of a repeatable flag: `"acks": ["1", "all"]`.
    Words(Vec<String>),
}

/// Takes any value, such as `true`, `2.0` or `[1, -1]`, because the flag knows best what it
/// accepts.
impl<'de> Deserialize<'de> for Flag {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let word = |value: &Value| match value {
            Value::String(word) => word.clone(),
            other => other.to_string().trim_end_matches(".0").to_owned(),
        };

        Ok(match Value::deserialize(from)? {
            Value::Array(values) => Self::Words(values.iter().map(word).collect()),
            value => match value.as_i64().map(i16::try_from) {
                Some(Ok(number)) => Self::Number(number),
                _ => Self::Word(word(&value)),
            },
        })
    }
}

/// An expected result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Expect {
    /// The property has no counterexample.
    Holds,
    /// The property has a counterexample.
    Violated,
    /// The witness is reachable.
    Witnessed,
    /// The witness is unreachable.
    NotFound,
    /// Every safety property holds, and no record can be lost, even by failures that the guarantee
    /// does not cover. Valid only without `property`.
    LosesNothing,
}

impl From<Expect> for Outcome {
    fn from(expect: Expect) -> Self {
        match expect {
            Expect::Holds | Expect::LosesNothing => Self::Holds,
            Expect::Violated => Self::Violated,
            Expect::Witnessed => Self::Witnessed,
            Expect::NotFound => Self::NotFound,
        }
    }
}

impl SuiteFile {
    fn parse(text: &str) -> Result<Self, String> {
        let file: Self = parse_json(text, FileKind::SUITE, SCHEMA)?;
        if file.rows.is_empty() {
            return Err("line 1: there is nothing to run; add a row".to_owned());
        }
        Ok(file)
    }
}

/// Returns the line on which each row begins, from 1. `text` must be a valid suite file.
fn row_lines(text: &str) -> Vec<usize> {
    let mut lines = Vec::new();
    let mut line = 1;
    let mut depth = 0;
    let mut quoted = false;
    let mut escaped = false;

    for byte in text.bytes() {
        match byte {
            b'\n' => line += 1,
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => quoted = !quoted,
            _ if quoted => {}
            b'{' | b'[' => {
                depth += 1;
                // Depth 1 is the file's object, and depth 2 is `rows`.
                if byte == b'{' && depth == 3 {
                    lines.push(line);
                }
            }
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    lines
}

impl SuiteRow {
    /// Parses the row like the flags of `check run`.
    fn question(&self, folder: &Path) -> Result<Question, UsageError> {
        #[derive(Parser)]
        #[command(name = "check run")]
        struct Flags {
            #[command(flatten)]
            model: ModelArgs,
        }

        self.refuse_release_in_bounds()?;
        let words: Vec<_> =
            ["run".to_owned()].into_iter().chain(self.flags()).map(Into::into).collect();
        let describe = |error| format!("{}; see `check run --help`", problem(&words, &error));
        let mut question = Flags::try_parse_from(&words).map_err(describe)?.model.question();

        // Further failures could shorten the path whose length the row expects.
        if self.steps.is_some() {
            let scenario = if self.bounds.is_empty() { DEFAULT_SCENARIO } else { CUSTOM };
            question.scenario.get_or_insert_with(|| scenario.to_owned());
        }

        Ok(Question {
            folder: Some(folder.to_owned()),
            property: self.property.clone(),
            invariants: self.invariants.clone(),
            ..question
        })
    }

    fn expects_path(&self) -> bool {
        matches!(self.expect, Expect::Violated | Expect::Witnessed)
    }

    /// Returns the equivalent flags of `check run`.
    fn flags(&self) -> Vec<String> {
        let mut flags = vec![format!("--protocol={}", self.protocol)];
        flags.extend(self.scenario.iter().map(|name| format!("--scenario={name}")));
        flags.extend(self.rules.iter().map(|line| format!("--rule={line}")));
        for (name, value) in &self.bounds {
            let values = match value {
                Flag::Number(number) => vec![number.to_string()],
                Flag::Word(word) => vec![word.clone()],
                Flag::Words(words) => words.clone(),
            };
            let name = name.trim_start_matches('-');
            let name = flag_named(name).unwrap_or_else(|| name.to_owned());
            for value in values {
                flags.push(format!("--{name}={}", value.to_lowercase().replace(['_', ' '], "-")));
            }
        }
        flags
    }

    /// A release is no bound. As a number it would be ambiguous, because 2.10 equals 2.1.
    fn refuse_release_in_bounds(&self) -> Result<(), UsageError> {
        let names = ["protocol", "version", "release", "kafka", "kafka-version"];
        match self.bounds.keys().find_map(|name| spelled(name, names)) {
            Some(name) => Err(format!(
                "`{name}` is no bound; write the release beside `bounds` and in quotes, as in \
                 \"protocol\": \"2.0\""
            )),
            None => Ok(()),
        }
    }

    /// Rejects an expectation that does not fit the `kind` of the row's property.
    fn validate(&self, kind: Option<Kind>) -> Result<(), &'static str> {
        let witness = kind == Some(Kind::Witness);
        match self.expect {
            Expect::LosesNothing if kind.is_some() || self.steps.is_some() => {
                Err("`loses-nothing` is about the whole run; remove `property` and `steps`")
            }
            Expect::Violated if kind.is_none() => Err("say which `property` is violated"),
            Expect::Violated | Expect::Holds if witness => {
                Err("a witness is `witnessed` or `not-found`")
            }
            Expect::Witnessed | Expect::NotFound if !witness => {
                Err("a property `holds` or is `violated`; name a witness, or expect one of these")
            }
            Expect::Holds | Expect::NotFound if self.steps.is_some() => {
                Err("only `violated` and `witnessed` have a path; remove `steps`")
            }
            _ => Ok(()),
        }
    }

    fn set_expectations(&self, report: &mut Report) {
        for row in &mut report.properties {
            let applies = self.property.is_some() || row.kind != Kind::Witness;
            let is_forbidden = self.expect == Expect::LosesNothing && row.id == DataLoss.id();
            let expected = if is_forbidden { Outcome::NotFound } else { self.expect.into() };
            row.expected = (applies || is_forbidden).then_some(expected);
            row.expected_steps = self.steps.filter(|_| applies);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_of_a_row_is_that_of_its_brace() {
        let text = "{\"$schema\": \"a{[\\\"{\",\n\"rows\": [{\"a\": {}}, {\n}\n,\n{\"b\": [{}]}]}";
        assert_eq!(row_lines(text), [2, 2, 5]);
    }
}
