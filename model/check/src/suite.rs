//! Suites of runs: the standard one, the deep one, and `check suite FILE` with its file format.
//!
//! docs/suite.schema.json is generated from [`SuiteFile`], doc comments included.
//!
//! A row of a suite file becomes one job, or several if it asks for any N failures.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::Parser;
use klog_model::PLAIN;
use klog_search::failure::Failure;
use klog_search::job::Method;
use klog_search::report::{Job, Outcome, Report, run, run_twice};
use klog_search::system::scope::Scope;
use klog_search::{Files, Limits, memory, text};
use klog_settings::command_line::problem;
use klog_terminal::colour::colourize;
use klog_terminal::exit::{CommandResult, UsageError};
use klog_terminal::parallel::{parallel_map, threads};
use klog_trace::property::Kind;
use klog_trace::usage::{print_error, spelled};
use klog_verify::foreign::FileKind;
use klog_verify::in_force::{self, Replaced};
use klog_verify::invariants::{self, Invariants};
use klog_verify::names::CUSTOM;
use klog_verify::protocol_file::{parse_json, read_json};
use klog_verify::verdict::{Criterion, Verdict};
use klog_verify::{abort, suite, sweep, vacuity};
use schemars::JsonSchema;
use serde::de::IntoDeserializer as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::args::{self, SearchOptions, ShowProgress};
use super::model_args::{DEFAULT_PROTOCOL, ModelArgs, flag_named};
use super::overview;
use super::progress::{ProgressReporter, can_redraw};
use super::run::{evaluate, limits, validate_invariants};
use super::selection::Selection;

const SCHEMA: &str = "docs/suite.schema.json";

/// Runs the standard suite. The human format answers the main question first.
pub fn standard(options: &SearchOptions, interrupted: &Arc<AtomicBool>) -> (u8, String) {
    let limits = limits(options, interrupted);
    let mut options = options.clone();
    let mut of_question = Verdict::Passed;
    if options.format.is_human() {
        of_question = overview::question(&limits);
        if options.show_progress == ShowProgress::Auto && !can_redraw() {
            options.show_progress = ShowProgress::None;
        }
    }

    let jobs: Vec<_> = suite::standard().into_iter().map(|job| as_asked(job, &options)).collect();
    let sizes: Vec<u64> = jobs.iter().map(size).collect();
    let mut reports =
        run_all(&|index| (jobs[index].clone(), Invariants::default()), &sizes, &options, &limits);
    // A scenario does not pass if one of the failures that it allows never happened.
    reports.iter_mut().for_each(vacuity::require_all);

    if !options.format.is_human() {
        return evaluate(&reports, Criterion::Expectations, &options);
    }
    let verdict = Criterion::Expectations.verdict(&reports).min(of_question);
    (verdict.exit(), colourize(overview::rest(&reports, verdict, options.verbose)))
}

/// An audit and a named engine need single states.
fn as_asked(job: Job, options: &SearchOptions) -> Job {
    let is_free = options.engine == args::Engine::Auto && !options.audit;
    if is_free { job } else { job.method(Method::Explicit) }
}

/// Estimates the state count of a search in the standard suite. A search for a fault is smaller,
/// because it stops at the first counterexample. So is one up to symmetry.
fn size(job: &Job) -> u64 {
    if job.failures.is_some() {
        return sweep::Stage::from(job.scope()).size;
    }
    let whole = sweep::size(&job.scenario, &job.protocol.name);
    if job.only.is_some() && job.protocol.name == PLAIN || job.symmetry { whole / 4 } else { whole }
}

/// Runs the deep suite sequentially: a search may need all memory.
pub fn deep(options: &SearchOptions, interrupted: &Arc<AtomicBool>) -> (u8, String) {
    let limits = limits(options, interrupted);
    let run = if options.audit { run_twice } else { run };

    // The searches of any N failures come first, and replace the scenarios that they cover. Each
    // job is paired with the suite's limit on its depth, in levels, if it has one.
    let is_redundant = |job: &Job| {
        suite::DEEP_FAILURES.into_iter().any(|cluster| Scope::usual_covers(cluster, &job.bounds))
    };
    let named = suite::deep().into_iter().map(|row| (row.job(), row.levels));
    let any = suite::DEEP_FAILURES.into_iter().flat_map(suite::any_failures).map(|job| (job, None));
    let rows: Vec<_> = any.chain(named.filter(|(job, _)| !is_redundant(job))).collect();

    let reporter = ProgressReporter::of_searches(options.show_progress, &vec![1; rows.len()]);
    let mut reports = Vec::new();
    for (job, levels) in rows {
        let job = as_asked(job.method(Method::Automatic), options);
        let depth = [limits.depth, levels].into_iter().flatten().min();
        let task = reporter.start(&job.scenario, 1);
        let limits = Limits { depth, watch: task.watch(), ..limits.clone() };
        let report = run(&job, &limits, &Files::default()).expect("only files can fail");
        let mut report = vacuity::review(&job, report, &limits);
        vacuity::require_all(&mut report);
        report.levels = levels;

        reporter.clear_line();
        // The suite takes long, so report each result as it arrives.
        print_error(&format!("check: {}", text::brief(&report)));
        reports.push(report);
    }
    evaluate(&reports, Criterion::Expectations, options)
}

/// Runs the suite in a file, for `check suite`.
pub fn custom(command: &args::CustomSuite, interrupted: &Arc<AtomicBool>) -> CommandResult {
    let rows = read(&command.file)?;
    let questions = rows.iter().map(question);
    let questions = questions.collect::<Result<Vec<_>, _>>()?;

    let options = &command.options;
    let mut jobs = Vec::new();
    for Question { jobs: of_row, invariants, .. } in &questions {
        validate_invariants(invariants, options, false)?;
        jobs.extend(of_row.iter().map(|job| (job.clone(), invariants.clone())));
    }

    let sizes = vec![1; jobs.len()];
    let mut reports =
        run_all(&|index| jobs[index].clone(), &sizes, options, &limits(options, interrupted));

    // A row may have several jobs. Their reports are adjacent, and in the order of the rows.
    let mut unassigned = &mut reports[..];
    for ((number, row), question) in (1..).zip(&rows).zip(&questions) {
        let of_row =
            unassigned.split_off_mut(..question.jobs.len()).expect("each job has a report");
        for report in &mut *of_row {
            if let Some(sentence) = abort::take(report) {
                let file = command.file.display();
                print_error(&format!("check: {file}: row {number}: {sentence}"));
            }
        }
        vacuity::require(&question.requested, of_row);
        in_force::require_searched(&question.jobs[0].protocol, &question.changes, of_row);
        for report in of_row {
            row.set_expectations(report);
        }
    }
    Ok(evaluate(&reports, Criterion::Expectations, options))
}

/// Runs one single-threaded search per entry of `sizes`, in parallel. The largest searches are
/// started first, so that no long search runs alone at the end.
fn run_all(
    job: &(dyn Fn(usize) -> (Job, Invariants) + Sync),
    sizes: &[u64],
    options: &SearchOptions,
    limits: &Limits,
) -> Vec<Report> {
    let mut order: Vec<usize> = (0..sizes.len()).collect();
    order.sort_by_key(|index| Reverse(sizes[*index]));
    let run = if options.audit { run_twice } else { run };
    let reporter = ProgressReporter::of_searches(options.show_progress, sizes);
    let files = Files::default();
    let built_in = |job: &Job, limits: &Limits| {
        abort::cut_short(job, limits, &|limits| run(job, limits, &files))
    };
    let asked =
        invariants::SearchOptions { files: &files, audits: options.audit, ends_early: false };

    // The searches that run side by side share the address space.
    let share = memory::allowance().map(|all| all / limits.threads as u64);
    let memory = limits.memory.into_iter().chain(share).min();

    let run_one = |(job, invariants): &(Job, Invariants), size| {
        let task = reporter.start(&job.scenario, size);
        let limits = Limits { threads: 1, memory, watch: task.watch(), ..limits.clone() };
        let report = invariants.search(job, &limits, asked, &built_in);
        vacuity::review(job, report.expect("only files can fail"), &limits)
    };
    parallel_map(threads(options.threads), "suite", &order, |index| {
        Some(run_one(&job(index), sizes[index]))
    })
}

fn read(file: &Path) -> Result<Vec<SuiteRow>, UsageError> {
    let name = file.display();
    if !file.exists()
        && let Some(built_in) = spelled(&name.to_string(), ["ci", "deep"])
    {
        return Err(format!("{name}: this suite is built in; run `check --suite {built_in}`"));
    }

    let text = read_json(file, "suite", SCHEMA)?;
    let mut rows = SuiteFile::parse(&text).map_err(|error| format!("{name}: {error}"))?.rows;
    let lines = row_lines(&text).into_iter().chain(std::iter::repeat(1));
    let folder = file.parent().unwrap_or(Path::new(""));
    for (row, line) in rows.iter_mut().zip(lines) {
        let at_line = |error| format!("{name}: line {line}: {error}");
        folder.clone_into(&mut row.folder);
        question(row).map_err(at_line)?;
    }
    Ok(rows)
}

/// The searches of a row, the failures that must happen in them, and the rules that they must ask.
struct Question {
    jobs: Vec<Job>,
    invariants: Invariants,
    requested: Vec<Failure>,
    changes: Vec<Replaced>,
}

/// Parses the row like the flags of `check run`.
fn question(row: &SuiteRow) -> Result<Question, UsageError> {
    #[derive(Parser)]
    #[command(name = "check run")]
    struct Flags {
        #[command(flatten)]
        model: ModelArgs,
    }
    row.refuse_release_in_bounds()?;

    // Turn the row into a command line, and let clap parse it.
    let words: Vec<_> = ["run".to_owned()].into_iter().chain(row.flags()).map(Into::into).collect();
    let describe = |error| format!("{}; see `check run --help`", problem(&words, &error));
    let mut flags = Flags::try_parse_from(&words).map_err(describe)?;
    flags.model.folder.clone_from(&row.folder);
    // Further failures could shorten the path whose length the row expects.
    if row.steps.is_some() && !row.bounds.is_empty() {
        flags.model.scenario.get_or_insert_with(|| CUSTOM.to_owned());
    }

    let (scenario, protocol, bounds) = flags.model.resolve()?;
    let property = row.property.as_deref();
    let Selection { only: goal, invariants } =
        Selection::of(&flags.model, property, &row.invariants, bounds.brokers)?;
    row.validate(goal.map(|(_, kind)| kind))?;

    // Use symmetry reduction for custom rules, as `check run` does. Many of them have an infinite
    // state space without it.
    let is_about_progress = goal.is_some_and(|(_, kind)| kind == Kind::Progress);
    let is_sound = protocol.asymmetric_rule().is_none() && !is_about_progress;
    let symmetry = is_sound && (!protocol.own.is_empty() || flags.model.failures.is_some());

    // Any N failures take several searches, each with its own scope.
    let scopes = flags.model.scopes(bounds);
    if scopes.len() > 1 && matches!(row.expect, Expect::Violated | Expect::Witnessed) {
        let remedy = "select one with `clock`, and 0 for `sends` and `deletions`";
        return Err(format!("`failures` makes several searches, and a path is in one; {remedy}"));
    }

    let job = |scope: Scope| {
        let mut scope = scope.with_wrong_disks(scenario.scope().wrong_disks);
        invariants.unmerge(&protocol, &mut scope);
        let job = Job::new(scenario.name, protocol.clone(), scope);
        job.only(goal.map(|(id, _)| id)).symmetry(symmetry)
    };
    let jobs: Vec<Job> = scopes.into_iter().map(job).collect();
    if row.expect == Expect::LosesNothing && jobs[0].wrong_disks > Some(0) {
        return Err(
            "a search with a wrong disk does not look for every loss; expect `holds`".into()
        );
    }
    let requested = flags.model.requested(&jobs[0].scope());
    Ok(Question { jobs, invariants, requested, changes: flags.model.changes(&protocol) })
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
    /// `one-crash`.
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
    /// The folder of the suite.
    #[serde(skip)]
    folder: PathBuf,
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
        let applies = |kind| self.property.is_some() || kind != Kind::Witness;
        for row in report.properties.iter_mut().filter(|row| applies(row.kind)) {
            row.expected = Some(self.expect.into());
            row.expected_steps = self.steps;
        }
        if self.expect == Expect::LosesNothing {
            let lost = klog_trace::property::Property::DataLoss.id();
            for row in report.properties.iter_mut().filter(|row| row.id == lost) {
                row.expected = Some(Outcome::NotFound);
            }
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
