//! The command line: dispatch, exit codes, and the options and output that commands share.

mod accept;
mod chaos;
mod core_set;
mod corrupt;
mod cover;
mod crash_points;
mod drill;
mod edges;
mod explore;
mod help;
#[cfg(feature = "mutants")]
mod hunt;
mod kafka;
#[cfg(feature = "mutants")]
mod mutants;
mod progress;
mod replay;
mod results;
mod runs;
mod simulate;
mod verdict;

use std::io::{self, Write};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread::available_parallelism;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, Subcommand, ValueEnum};
use klog::storage::disk::{FsDisk, MemDisk};
use klog_check::names::arguments::{hints, respell};
use klog_check::names::{fault, scenario};
use klog_check::refusal;
use klog_protocol::fault::Fault;
use klog_replay::adapter::Storage as _;
use klog_search::scenario::Scenario;
use klog_settings::quoting::without_passwords;
use klog_terms::usage::print_error;
use serde::Serialize;

use crate::files;
use verdict::Verdict;

/// Exit code for a usage error or unreadable input.
pub const USAGE: u8 = 2;
/// Exit code when nothing fails, but a part of the check has no result.
const INCOMPLETE: u8 = 3;
/// Exit code when nothing fails, but the check never reached its subject.
const VACUOUS: u8 = 15;
/// Exit code when a generated file is out of date, or a check misses a deliberate error.
const UNEXPECTED: u8 = 16;
/// Exit code when the model and the implementation differ, or clients see an anomaly.
const DIFFERS: u8 = 17;
/// Exit code when a trace no longer replays as predicted.
const NO_REPLAY: u8 = 18;
/// Exit code when this program itself fails.
pub const INTERNAL: u8 = 70;

/// The commands that `--help` describes.
const COMMON: [&str; 3] = ["replay", "drill", "kafka"];
/// The commands that `help` lists under a separate heading.
pub const FOR_MAINTAINERS: [&str; 6] =
    ["crash-points", "cover", "core", "corrupt", "mutants", "results"];

/// conform checks that real code does what the model of log replication does. It runs the model's
/// traces on klog (replica.rs) or on Apache Kafka, and compares their state after every step.
#[derive(Debug, Parser)]
#[command(name = "conform", version, after_help = help::CONFORM, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Replay traces on the implementation, comparing its state after every step.
    #[command(after_help = help::REPLAY)]
    Replay(replay::Args),
    /// Try the model's ways of losing a record on klog, Kafka, Fluss or your own system.
    #[command(after_help = help::DRILL)]
    Drill(drill::Args),
    /// Serve as the driver of a built-in system for `conform drill`.
    #[command(hide = true)]
    Driver(drill::BuiltIn),
    /// Compare the model and the implementation on every transition of a scenario.
    #[command(after_help = help::EDGES)]
    Edges(edges::Args),
    /// Crash brokers at every write and flush of the traces, and check each recovery.
    #[command(after_help = help::CRASH_POINTS)]
    CrashPoints(crash_points::Args),
    /// Cover every transition of a scenario in the fewest steps, and replay those traces.
    #[command(after_help = help::COVER)]
    Cover(cover::Args),
    /// Generate the core set: a few traces that cover every class of step.
    #[command(after_help = help::CORE)]
    Core(core_set::Args),
    /// Alter every field of the traces in turn, and check that the change is detected.
    #[command(after_help = help::CORRUPT)]
    Corrupt(corrupt::Args),
    /// Switch on mutants of the implementation, and report which checks kill them.
    #[cfg(feature = "mutants")]
    #[command(after_help = help::MUTANTS)]
    Mutants(mutants::Args),
    /// Run whole brokers under failures, on a simulated clock, network and disk.
    #[command(after_help = help::SIMULATE)]
    Simulate(runs::Args),
    /// Step through a scenario in the browser, comparing the model with the implementation.
    #[command(after_help = help::EXPLORE)]
    Explore(explore::Explore),
    /// Validate process logs against the model.
    #[command(after_help = help::ACCEPT)]
    Accept(accept::Args),
    /// Run real brokers under kills, pauses, cut links and bad disks, and check each run.
    #[command(after_help = help::CHAOS)]
    Chaos(chaos::Args),
    /// Run one broker process for `conform chaos`.
    #[command(hide = true)]
    ChaosBroker(chaos::BrokerArgs),
    /// Test Apache Kafka: reproduce data loss on its brokers, replay traces on its classes.
    #[command(after_help = help::KAFKA)]
    Kafka(kafka::Args),
    /// Measure and update the marked figures in docs/results.md.
    #[command(after_help = help::RESULTS)]
    Results(results::Args),
}

/// Clap's error when there are no arguments. The full help is printed in that case.
const NO_COMMAND: ErrorKind = ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    // `respell` turns other spellings of the arguments into those that clap expects. The two lists
    // only arrange the commands in the help.
    let words = respell(&Args::command(), std::env::args_os());
    let args = match klog_check::help::parse::<Args>(&words, &COMMON, &FOR_MAINTAINERS) {
        Ok(args) => args,
        Err(error) if error.use_stderr() && error.kind() != NO_COMMAND => {
            print_error(&hints::refusal(&Args::command(), &words, &error));
            return ExitCode::from(USAGE);
        }
        // Prints the help or the version.
        Err(error) => error.exit(),
    };
    klog::storage::disk::raise_file_limit();

    // `guard` catches panics. It returns a sentence for one that the user's input has caused, such
    // as an epoch that overflows under a fault, and `None` for any other.
    ExitCode::from(match refusal::guard(|| run(&args)) {
        Ok(code) => code,
        Err(Some(sentence)) => {
            print_error(&format!("conform: {sentence}"));
            USAGE
        }
        // An invariant of the implementation or of this program failed. The panic is already on
        // stderr.
        Err(None) => INTERNAL,
    })
}

/// Runs the command and returns the exit code.
fn run(args: &Args) -> u8 {
    match args.command {
        // These commands need no progress reports: the first three serve until they are ended, and
        // `results` runs commands that report their own progress.
        Command::Explore(_)
        | Command::ChaosBroker(_)
        | Command::Driver(_)
        | Command::Results(_) => dispatch(args),
        _ => progress::during(|| dispatch(args)),
    }
}

fn dispatch(args: &Args) -> u8 {
    match &args.command {
        Command::Replay(args) => replay::run(args),
        Command::Drill(args) => drill::run(args),
        Command::Driver(args) => drill::serve(args),
        Command::Edges(args) => edges::run(args),
        Command::CrashPoints(args) => crash_points::run(args),
        Command::Cover(args) => cover::run(args),
        Command::Core(args) => core_set::run(args),
        Command::Corrupt(args) => corrupt::run(args),
        #[cfg(feature = "mutants")]
        Command::Mutants(args) => mutants::run(args),
        #[cfg(feature = "mutants")]
        Command::Simulate(args) if hunt::is_asked(args) => hunt::in_simulation(args),
        #[cfg(feature = "mutants")]
        Command::Chaos(args) if hunt::is_asked(&args.runs) => hunt::among_processes(args),
        Command::Simulate(args) => simulate::run(args),
        Command::Explore(args) => explore::run(args),
        Command::Accept(args) => accept::run(args),
        Command::Chaos(args) => chaos::run(args),
        Command::ChaosBroker(args) => chaos::run_broker(args),
        Command::Kafka(args) => kafka::run(args),
        Command::Results(args) => results::run(args),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DiskKind {
    /// A simulated disk that loses unflushed writes.
    Memory,
    /// Real files in a temporary directory, with real flushes.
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
enum Format {
    /// Plain text.
    Human,
    /// One JSON document.
    Json,
}

#[derive(Debug, clap::Args)]
struct Threads {
    /// The number of worker threads [default: one per core].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
}

impl Threads {
    fn count(&self) -> usize {
        self.threads.map_or_else(cores, usize::from)
    }
}

fn cores() -> usize {
    available_parallelism().map_or(1, NonZero::get)
}

/// Finds the traces at the given paths. Without paths, returns every committed trace, or the
/// embedded traces when run outside a checkout.
fn find_traces(named: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    // The report names each trace, so it must not get a misplaced password.
    let mut missing = named.iter().filter(|path| !path.exists()).map(|path| path.to_string_lossy());
    if let Some(path) = missing.find(|path| without_passwords(path) != *path) {
        return Err(format!("{path}: there is no such file; name a trace"));
    }
    if !named.is_empty() {
        return files::find(named);
    }
    let here = std::env::current_dir()
        .map_err(|e| format!("the current directory: {e}; name the traces to replay"))?;
    if files::checkout_around(&here).is_none() {
        return files::find(&files::COMMITTED.map(PathBuf::from));
    }
    let shorten = |path: PathBuf| path.strip_prefix(&here).map_or(path.clone(), Path::to_owned);
    Ok(files::committed(&here)?.into_iter().map(shorten).collect())
}

/// Together these scenarios cover leadership moving away and back, lag among three brokers, ELR
/// with a power loss, unclean elections, a changing minimum ISR, and clock jumps.
const DEFAULT_SCENARIOS: [&str; 6] =
    ["fast-failover", "three-lag", "last-replica", "unclean", "min-isr", "clock-jump"];

/// The named scenarios, or [`DEFAULT_SCENARIOS`] if there are no names.
fn scenarios(names: &[String]) -> Result<Vec<Scenario>, String> {
    let defaults = DEFAULT_SCENARIOS.map(str::to_owned);
    let names = if names.is_empty() { &defaults } else { names };
    names.iter().map(|name| scenario(name)).collect()
}

fn faults(names: &[String]) -> Result<Vec<Fault>, String> {
    names.iter().map(|name| fault(name)).collect()
}

/// Prints one line of JSON on standard output.
fn print_document(document: &impl Serialize) -> io::Result<()> {
    let mut out = io::stdout().lock();
    serde_json::to_writer(&mut out, document)?;
    writeln!(out)?;
    out.flush()
}

fn print_text(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// The final exit code, given the result of writing to standard output.
fn exit_after_output(result: io::Result<()>, exit: u8) -> u8 {
    match result {
        // A closed pipe, as after `| head`, is not an error.
        Err(e) if e.kind() != io::ErrorKind::BrokenPipe => {
            print_error(&format!("standard output: {e}; free some space or redirect it"));
            INTERNAL
        }
        _ => exit,
    }
}

/// Prints an error and returns [`USAGE`].
fn complain(what: &str) -> u8 {
    print_error(&without_passwords(what));
    USAGE
}
