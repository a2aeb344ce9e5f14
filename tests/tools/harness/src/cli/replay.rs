//! `conform replay`: replays traces on the implementation and reports each result.
//!
//! Each trace runs in memory and on files.

mod account;
mod exec;
mod searched;
mod text;

use std::path::{Path, PathBuf};

use klog::storage::disk::{FsDisk, MemDisk};
use klog_conform::adapter::Storage;
use klog_conform::replay::{
    Failure, FailureKind, NodeDifference, ReplaySummary, StaleCheck, replay_on,
};
use klog_terminal::ci::{Case, CaseResult};
use klog_terminal::ticker;
use klog_trace::usage::print_error;
use klog_trace::{Trace, check_header};
use serde::Serialize;
use serde_json::json;

use super::results::{Format, Results};
use super::shared::{DIFFERS, DiskKind, INTERNAL, NO_REPLAY, USAGE, complain, find_traces};
use super::verdict::Verdict;
use crate::files;
use klog_conform::nearest::nearest;

/// When replays fail in different ways, the first of these exit codes wins.
const PRIORITY: [u8; 4] = [INTERNAL, DIFFERS, NO_REPLAY, USAGE];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Trace files or folders [default: every committed trace, or the embedded ones].
    traces: Vec<PathBuf>,
    /// Replay on the replica that this shell command starts, not on klog; see docs/replicas.md,
    /// or docs/searching.md for a trace of `conform search`. It has no --disk or --verbose.
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["disk", "verbose"])]
    exec: Option<String>,
    /// The rules that the replica of --exec follows: a protocol file, or a name with any changes,
    /// such as klog+answer-hw-before-progress [default: plain-isr].
    #[arg(long, requires = "exec", conflicts_with_all = ["disk", "verbose"])]
    protocol: Option<String>,
    /// Replay only on this kind of disk [default: both].
    #[arg(long)]
    disk: Option<DiskKind>,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
    /// Print a row for each trace on each kind of disk, and the report of every failure.
    #[arg(long, short)]
    verbose: bool,
}

/// A trace with its outcomes, of which there is at least one.
struct Replayed {
    /// `None` if the trace file is unreadable.
    trace: Option<Trace>,
    outcomes: Vec<Outcome>,
}

impl Replayed {
    /// Returns the failed outcome that determines the exit code, if any.
    fn failure(&self) -> Option<&Outcome> {
        worst(self.outcomes.iter())
    }
}

/// The result of one trace on one kind of disk.
#[derive(Debug, Serialize)]
struct Outcome {
    trace: String,
    disk: &'static str,
    /// Steps executed on the implementation.
    steps: usize,
    result: &'static str,
    /// The step at which the implementation diverged, as predicted.
    #[serde(skip_serializing_if = "Option::is_none")]
    parted: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<FailureSummary>,
    exit: u8,
    /// The failure report for stderr.
    #[serde(skip)]
    report: String,
}

impl Outcome {
    fn has_failed(&self) -> bool {
        self.exit != 0
    }

    fn case(&self) -> Case {
        let result = match &self.failure {
            Some(failure) => CaseResult::Failed(failure.what.clone(), self.report.clone()),
            None => CaseResult::Passed,
        };
        Case { name: format!("{} ({})", self.trace, self.disk), result }
    }
}

#[derive(Debug, Serialize)]
struct FailureSummary {
    step: usize,
    line: usize,
    what: String,
    differences: Vec<FieldDifference>,
}

#[derive(Debug, Serialize)]
struct FieldDifference {
    node: u8,
    field: String,
    trace: String,
    code: String,
}

#[derive(Debug, Serialize)]
struct Document<'a> {
    schema: &'static str,
    replays: &'a [&'a Outcome],
    steps: usize,
    failed: usize,
}

pub fn run(args: &Args) -> u8 {
    let found = match find_traces(&args.traces) {
        Ok(found) => found,
        Err(what) => return complain(&what),
    };
    if let Some(path) = found.iter().find(|path| searched::is_searched(path)) {
        let replayed = match (&args.exec, &args.protocol) {
            (Some(command), None) => searched::run(command, &found, args.format),
            _ => Err(format!(
                "{} is from `conform search`; name its replica with --exec, and no --protocol",
                path.display()
            )),
        };
        return replayed.unwrap_or_else(|error| complain(&format!("conform: {error}")));
    }
    if let Some(command) = &args.exec {
        // The user's own replica takes the place of klog's code.
        return exec::run(command, args.protocol.as_deref(), &found, args.format);
    }

    let paths = ticker::counted("trace", found);
    let replays: Vec<Replayed> = paths.map(|path| replay_file(&path, args.disk)).collect();
    let outcomes: Vec<&Outcome> = replays.iter().flat_map(|replayed| &replayed.outcomes).collect();

    // A replay cannot be vacuous, because a folder without traces and a trace without steps fail.
    let verdict = Verdict::of(worst(outcomes.iter().copied()).map(|outcome| outcome.exit));
    let failures = outcomes.iter().filter(|outcome| outcome.has_failed());
    let document = Document {
        schema: "klog-conform/1",
        replays: &outcomes,
        steps: outcomes.iter().map(|outcome| outcome.steps).sum(),
        failed: failures.clone().count(),
    };

    let print = |text: &str| {
        let results = Results {
            title: "conform replay",
            text: verdict.warning() + text,
            document: json!(document),
            cases: outcomes.iter().map(|outcome| outcome.case()).collect(),
            seconds: 0.0,
        };
        results.print(args.format, &verdict)
    };

    if args.format == Format::Human && !args.verbose {
        // The brief text explains a few traces, or sums up many. Of many, only the earliest failure
        // gets its report.
        let (text, reports) = text::brief(&replays, &verdict);
        let exit = print(&text);
        for report in reports {
            print_error(report.trim_end());
        }
        return exit;
    }

    for failure in failures {
        print_error(failure.report.trim_end());
    }
    print(&text::table(&outcomes))
}

/// Returns the first failure whose exit code has the highest priority.
fn worst<'a>(outcomes: impl Iterator<Item = &'a Outcome>) -> Option<&'a Outcome> {
    let failures = outcomes.filter(|outcome| outcome.has_failed());
    failures.min_by_key(|failure| PRIORITY.iter().position(|code| *code == failure.exit))
}

fn replay_file(path: &Path, only: Option<DiskKind>) -> Replayed {
    let shown = path.display().to_string();
    let trace = match files::read(path) {
        Ok(trace) => trace,
        Err(report) => return unreadable(shown, report),
    };

    let outcomes = replay_on_disks(&shown, &trace, only);
    // The header makes claims, such as that a property is violated, which the steps must bear out.
    // Check it only if every replay passed, because a failed replay gives the more useful error.
    if !outcomes.iter().any(Outcome::has_failed)
        && let Err(what) = check_header(&trace)
    {
        let report = format!("{shown}: {what}");
        return unreadable(shown, report);
    }
    Replayed { trace: Some(trace), outcomes }
}

fn replay_on_disks(path: &str, trace: &Trace, only: Option<DiskKind>) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    if only != Some(DiskKind::Files) {
        outcomes.push(replay_one::<MemDisk>(path, trace));
    }
    if only != Some(DiskKind::Memory) {
        outcomes.push(replay_one::<FsDisk>(path, trace));
    }
    outcomes
}

fn replay_one<D: Storage>(path: &str, trace: &Trace) -> Outcome {
    let outcome = Outcome {
        trace: path.to_owned(),
        disk: D::NAME,
        steps: 0,
        result: "agrees",
        parted: None,
        failure: None,
        exit: 0,
        report: String::new(),
    };
    // `Once` checks that a stale message has no effect only in the step that discards it. A trace
    // that parts in the predicted step has passed.
    match replay_on::<D>(trace, StaleCheck::Once) {
        Ok(ReplaySummary { steps, diverged_at: parted, .. }) => Outcome {
            steps,
            result: if parted.is_some() { "parts as predicted" } else { "agrees" },
            parted,
            ..outcome
        },
        Err(failure) => Outcome {
            steps: failure.step,
            result: failure.result(),
            exit: failure.exit_code(),
            report: failure.report(path, D::NAME) + &nearest_step(trace, &failure),
            failure: Some(summarize(&failure)),
            ..outcome
        },
    }
}

/// Returns one line about the model step that best matches what the implementation did, or an empty
/// string if there is no such step.
pub(super) fn nearest_step(trace: &Trace, failure: &Failure) -> String {
    if !matches!(failure.why, FailureKind::Differs(_)) {
        return String::new();
    }
    match nearest(trace, failure.step) {
        Some(nearest) => format!("  {nearest}\n"),
        None => String::new(),
    }
}

fn summarize(failure: &Failure) -> FailureSummary {
    let differences = match &failure.why {
        FailureKind::Differs(mismatch) => &mismatch.differences[..],
        _ => &[],
    };
    let row = |NodeDifference { node, difference }: &NodeDifference| FieldDifference {
        node: *node,
        field: difference.field.clone(),
        trace: difference.left.clone(),
        code: difference.right.clone(),
    };
    FailureSummary {
        step: failure.step,
        line: failure.line,
        what: failure.headline(),
        differences: differences.iter().map(row).collect(),
    }
}

/// The result for a file that cannot be read, or whose header is wrong.
fn unreadable(path: String, report: String) -> Replayed {
    let outcome = Outcome {
        trace: path,
        disk: "none",
        steps: 0,
        result: "unreadable",
        parted: None,
        failure: Some(FailureSummary {
            step: 0,
            line: 0,
            what: report.clone(),
            differences: Vec::new(),
        }),
        exit: USAGE,
        report: report + "\n",
    };
    Replayed { trace: None, outcomes: vec![outcome] }
}
