//! The command line.

mod accept;
mod anomalies;
mod common;
mod core_set;
mod corrupt;
mod cover;
mod crash_points;
mod edges;
mod explore;
mod kafka;
#[cfg(feature = "mutants")]
mod mutants;
mod results;
mod simulate;

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand, ValueEnum};
use klog::disk::{FsDisk, MemDisk};
use klog_conform::adapter::Storage;
use klog_conform::files;
use klog_conform::nearest::nearest;
use klog_conform::replay::{Doomed, Failure, Replayed, Why, replay};
use klog_trace::usage::say;
use klog_trace::{Trace, check_header};
use serde::Serialize;

use common::print_document;

/// Exit code of a wrong use or an unreadable trace.
pub const USAGE: u8 = 2;
/// Exit code when something is not what it is said to be.
const UNEXPECTED: u8 = 16;
/// Exit code when model and code differ, or clients see what they must not see.
const DIFFERS: u8 = 17;
/// Exit code when this program itself fails.
pub const INTERNAL: u8 = 70;
/// Exit codes, the one that wins first.
const PRIORITY: [u8; 4] = [INTERNAL, 17, 18, USAGE];

const EXAMPLES: &str = "\
Examples:
  conform replay                            every committed trace, on memory and on real files
  conform replay traces/conform             a folder
  conform replay x.jsonl --disk memory      one trace, on memory alone
  conform replay --format json              one document for machines
  conform edges                             every step of six scenarios, on the real code
  conform edges --scenario unclean          the same of this one
  conform edges --all                       the same of the standard suite; takes a while
  conform crash-points                      brokers die at every write and flush of the traces
  conform cover --scenario lag              the same along as few steps as can be
  conform core --check                      whether the core set shows every class of step
  conform corrupt                           who notices that a field of the core set is another
  conform simulate --seed 7 --out run       the real cluster runs by itself
  conform accept run                        does the model allow what it did?
  conform anomalies                         what clients see go wrong along the traces
  conform anomalies --broken                the same of each rule that can be broken
  conform explore                           the Explorer, with the real code on one side
  conform kafka lose X1                     stock Kafka brokers lose an acknowledged record
  conform results --check                   whether docs/results.md says what these commands print

Exit codes:
  0   every trace showed what it had to show, every edge agrees
  2   wrong use, or a trace that cannot be read
  16  the core set is not what it should be, or a change of it is accepted without a known reason
  17  model and code differ, or clients of the real code see an anomaly
  18  a trace no longer replays: a step is not enabled, or a predicted difference is missing
  70  this program failed
";

/// Drives the real code by what the model says, and compares everything.
#[derive(Debug, Parser)]
#[command(name = "conform", version, before_help = EXAMPLES, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Replay traces on the real code.
    #[command(before_help = EXAMPLES)]
    Replay(Replay),
    /// Take every step of a scenario's graph on the real code.
    #[command(before_help = EXAMPLES)]
    Edges(edges::Edges),
    /// Let brokers die at every write and flush, and look at what a recovery makes of it.
    #[command(before_help = EXAMPLES)]
    CrashPoints(crash_points::CrashPoints),
    /// Take every step of a scenario's graph along few traces.
    #[command(before_help = EXAMPLES)]
    Cover(cover::Args),
    /// Write the few traces that show every class of step.
    #[command(before_help = EXAMPLES)]
    Core(core_set::Args),
    /// Change every field of traces, and see who notices.
    #[command(before_help = EXAMPLES)]
    Corrupt(corrupt::Args),
    /// Make known mistakes in the real code, and see what notices them.
    #[cfg(feature = "mutants")]
    #[command(before_help = EXAMPLES)]
    Mutants(mutants::Mutants),
    /// Let the real cluster run by itself; each process writes a log.
    #[command(before_help = EXAMPLES)]
    Simulate(simulate::Simulate),
    /// Step through a scenario in the browser, with the real code on one side.
    Explore(explore::Explore),
    /// Ask the model whether it allows what such logs tell.
    #[command(before_help = EXAMPLES)]
    Accept(accept::Accept),
    /// Look at what clients see go wrong, by the names of Jepsen's Kafka workload.
    #[command(before_help = EXAMPLES)]
    Anomalies(anomalies::Anomalies),
    /// Ask Apache Kafka itself: lose a record on its brokers, replay traces on its classes.
    Kafka(kafka::Args),
    /// Measure all of this anew, and write it to the results page.
    #[command(before_help = EXAMPLES)]
    Results(results::Results),
}

#[derive(Debug, clap::Args)]
struct Replay {
    /// Trace files, or folders of them; without any, every committed trace.
    traces: Vec<PathBuf>,
    /// Where the logs lie; without it, both.
    #[arg(long)]
    disk: Option<DiskKind>,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DiskKind {
    /// Memory that loses what was not flushed.
    Memory,
    /// Files in a temporary directory, really flushed.
    Files,
}

impl DiskKind {
    fn name(self) -> &'static str {
        match self {
            Self::Memory => MemDisk::NAME,
            Self::Files => FsDisk::NAME,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A line per trace.
    Human,
    /// One document.
    Json,
}

/// One replay, as it is printed.
#[derive(Debug, Serialize)]
struct Outcome {
    trace: String,
    disk: &'static str,
    /// Steps taken on the real code.
    steps: usize,
    result: &'static str,
    /// The step at which the code parted from the trace, as predicted.
    #[serde(skip_serializing_if = "Option::is_none")]
    parted: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<Told>,
    exit: u8,
    /// The whole report, for a reader.
    #[serde(skip)]
    report: String,
}

/// A failure, for machines.
#[derive(Debug, Serialize)]
struct Told {
    step: usize,
    line: usize,
    what: String,
    differences: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    node: u8,
    field: String,
    trace: String,
    code: String,
}

#[derive(Debug, Serialize)]
struct Document {
    schema: &'static str,
    replays: Vec<Outcome>,
    steps: usize,
    failed: usize,
    exit: u8,
}

/// Runs the command and returns the exit code.
pub fn run(args: &Args) -> u8 {
    match &args.command {
        Command::Replay(wanted) => replay_traces(wanted),
        Command::Edges(wanted) => edges::run(wanted),
        Command::CrashPoints(wanted) => crash_points::run(wanted),
        Command::Cover(wanted) => cover::run(wanted),
        Command::Core(wanted) => core_set::run(wanted),
        Command::Corrupt(wanted) => corrupt::run(wanted),
        #[cfg(feature = "mutants")]
        Command::Mutants(wanted) => mutants::run(wanted),
        Command::Simulate(wanted) => simulate::run(wanted),
        Command::Explore(wanted) => explore::run(wanted),
        Command::Accept(wanted) => accept::run(wanted),
        Command::Anomalies(wanted) => anomalies::run(wanted),
        Command::Kafka(wanted) => kafka::run(wanted),
        Command::Results(wanted) => results::run(wanted),
    }
}

/// The traces asked for; every committed one, if none is named.
fn find(named: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    if !named.is_empty() {
        return files::find(named);
    }
    let here = std::env::current_dir()
        .map_err(|e| format!("the current directory: {e}; name the traces to replay"))?;
    committed_from(&here)
}

fn replay_traces(wanted: &Replay) -> u8 {
    let found = match find(&wanted.traces) {
        Ok(found) => found,
        Err(what) => return complain(&what),
    };
    let mut outcomes = Vec::new();
    for path in found {
        let shown = path.display().to_string();
        match files::read(&path) {
            Ok(trace) => {
                let from = outcomes.len();
                outcomes.extend(replay_all(&shown, &trace, wanted.disk));
                // A difference says more than a header that is not true.
                if outcomes[from..].iter().all(|o| o.exit == 0)
                    && let Err(what) = check_header(&trace)
                {
                    outcomes.truncate(from);
                    outcomes.push(unreadable(shown.clone(), format!("{shown}: {what}")));
                }
            }
            Err(report) => outcomes.push(unreadable(shown, report)),
        }
    }
    let exit = exit_of(&outcomes);
    // Reports first: they are the result, and standard output may be closed already.
    for outcome in outcomes.iter().filter(|outcome| !outcome.report.is_empty()) {
        say(outcome.report.trim_end());
    }
    printed(print(outcomes, wanted.format, exit), exit)
}

/// The exit code after the results were printed.
fn printed(result: io::Result<()>, exit: u8) -> u8 {
    match result {
        // Whoever reads no further wants no more.
        Err(e) if e.kind() != io::ErrorKind::BrokenPipe => {
            say(&format!("standard output: {e}; give room to write to"));
            INTERNAL
        }
        _ => exit,
    }
}

fn exit_of(outcomes: &[Outcome]) -> u8 {
    let wins = |code: &u8| outcomes.iter().any(|o| o.exit == *code);
    PRIORITY.into_iter().find(wins).unwrap_or(0)
}

/// The committed traces, by their short names where they lie below `here`.
fn committed_from(here: &Path) -> Result<Vec<PathBuf>, String> {
    let shorten = |path: PathBuf| path.strip_prefix(here).map_or(path.clone(), Path::to_owned);
    Ok(files::committed(here)?.into_iter().map(shorten).collect())
}

fn complain(what: &str) -> u8 {
    say(what);
    USAGE
}

fn replay_all(path: &str, trace: &Trace, only: Option<DiskKind>) -> Vec<Outcome> {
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
    match replay::<D>(trace, Doomed::Once) {
        Ok(Replayed { steps, parted, .. }) => Outcome {
            steps,
            result: if parted.is_some() { "parts as predicted" } else { "agrees" },
            parted,
            ..outcome
        },
        Err(failure) => Outcome {
            steps: failure.step,
            result: failure.result(),
            exit: failure.exit_code(),
            report: failure.report(path, D::NAME) + &instead(trace, &failure),
            failure: Some(told(&failure)),
            ..outcome
        },
    }
}

/// A line of what the model could have done where the code does something else.
fn instead(trace: &Trace, failure: &Failure) -> String {
    let differs = matches!(failure.why, Why::Differs(_));
    let nearest = differs.then(|| nearest(trace, failure.step)).flatten();
    nearest.map_or_else(String::new, |nearest| format!("  {nearest}\n"))
}

fn told(failure: &Failure) -> Told {
    let differences = match &failure.why {
        Why::Differs(mismatch) => &mismatch.differences[..],
        _ => &[],
    };
    let row = |d: &klog_conform::replay::NodeDifference| Row {
        node: d.node,
        field: d.difference.field.clone(),
        trace: d.difference.left.clone(),
        code: d.difference.right.clone(),
    };
    Told {
        step: failure.step,
        line: failure.line,
        what: failure.headline(),
        differences: differences.iter().map(row).collect(),
    }
}

fn unreadable(trace: String, report: String) -> Outcome {
    Outcome {
        trace,
        disk: "none",
        steps: 0,
        result: "unreadable",
        parted: None,
        failure: Some(Told { step: 0, line: 0, what: report.clone(), differences: Vec::new() }),
        exit: USAGE,
        report: report + "\n",
    }
}

/// Prints the results on standard output.
fn print(replays: Vec<Outcome>, format: Format, exit: u8) -> io::Result<()> {
    let failed = replays.iter().filter(|o| o.exit != 0).count();
    let steps = replays.iter().map(|o| o.steps).sum();
    if format == Format::Json {
        let schema = "klog-conform/1";
        return print_document(&Document { schema, replays, steps, failed, exit });
    }
    let mut out = io::stdout().lock();
    for Outcome { trace, disk, steps, result, parted, .. } in &replays {
        let at = parted.map_or(String::new(), |step| format!(" in step {step}"));
        writeln!(out, "{trace}  {disk}  {steps} steps  {result}{at}")?;
    }
    let count = replays.len();
    writeln!(out, "{count} replays, {steps} steps, {failed} failed")?;
    out.flush()
}
