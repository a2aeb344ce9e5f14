//! `conform search`: searches a user's own replica for a way to lose a record.

mod formats;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use clap::{ValueEnum, value_parser};
use klog_blackbox::{Engine, Goal, Invariant, News, Plan, Report, Size, Subject, Trace};
use klog_terminal::arguments::{count, size};
use klog_terminal::{handle_signals, ticker};
use klog_trace::searched::MOST_BROKERS;
use klog_trace::usage::print_error;
use levelwise::Limits;

use super::results::Format;
use super::shared::{DIFFERS, Threads, complain};
use super::verdict::Verdict;

const SIZE: &str = "One size";
const LIMITS: &str = "Limits (exit 3)";
const ENGINE: &str = "Engine";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The shell command that starts the replica; see docs/searching.md.
    #[arg(long, value_name = "COMMAND")]
    exec: String,
    /// Also check this, such as 'hw-in-log: all broker: hw <= leo' (`check help find`).
    #[arg(long, value_name = "NAME: EXPRESSION")]
    invariant: Vec<String>,
    /// Do not look for this kind of stall, because it is known.
    #[arg(long, value_name = "STALL", value_parser = Goal::PROPERTIES)]
    accept: Vec<String>,
    /// Save the trace of a finding in this folder, for `conform replay --exec`.
    #[arg(long, value_name = "FOLDER")]
    record: Option<PathBuf>,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
    /// Do this many times the usual work, such as 0.1 for a pull request or 100 for a night.
    #[arg(long, value_name = "TIMES", default_value_t = 1.0, value_parser = effort)]
    effort: f64,

    /// The number of brokers [default: 3].
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=5))]
    #[arg(help_heading = SIZE)]
    brokers: Option<u8>,
    /// The number of records [default: 1].
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(0..=20))]
    #[arg(help_heading = SIZE)]
    records: Option<u8>,
    /// The number of failures, of all kinds together [default: 1].
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(0..=20))]
    #[arg(help_heading = SIZE)]
    failures: Option<u8>,
    /// How often timers fire, if the replica has any [default: 2 + records + failures].
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(0..=10_000))]
    #[arg(help_heading = SIZE)]
    timers: Option<u16>,
    /// How often a broker gets a read, if the replica has reads [default: 2].
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(0..=20))]
    #[arg(help_heading = SIZE)]
    reads: Option<u8>,
    /// How often an operator acts, if the replica has actions [default: 2].
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(0..=20))]
    #[arg(help_heading = SIZE)]
    actions: Option<u8>,

    /// Stop each size after about this many distinct states.
    #[arg(long, value_name = "N", value_parser = count, help_heading = LIMITS)]
    max_states: Option<u64>,
    /// Stop the whole command after this time, such as 90, 10s or 5m.
    #[arg(long, value_name = "S", value_parser = value_parser!(u64).range(1..=31_536_000))]
    #[arg(help_heading = LIMITS)]
    max_seconds: Option<u64>,
    /// Stop each size at this depth; the initial state has depth 1.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    #[arg(help_heading = LIMITS)]
    max_depth: Option<u32>,
    /// Stop each size at this memory use, such as 16G.
    #[arg(long, value_name = "SIZE", value_parser = size, help_heading = LIMITS)]
    memory_limit: Option<u64>,

    /// The search engine.
    #[arg(long, default_value = "auto", help_heading = ENGINE)]
    engine: EngineName,
    /// The seed of the walks.
    #[arg(long, value_name = "N", default_value_t = 0, help_heading = ENGINE)]
    seed: u64,
    #[command(flatten, next_help_heading = ENGINE)]
    threads: Threads,
    /// Search fewer states: metadata is never stale, and both ends see a broken link at once.
    #[arg(long, help_heading = ENGINE)]
    kind_world: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum EngineName {
    /// `levelwise`, with walks where they are likely to be quicker.
    Auto,
    /// This project's parallel breadth-first checker.
    #[value(alias = "explicit")]
    Levelwise,
    /// stateright's breadth-first checker, for comparison.
    Stateright,
    /// Only random walks, which never pass.
    Walks,
}

pub fn run(args: &Args) -> u8 {
    search(args).unwrap_or_else(|error| formats::print_error(args.format, &error))
}

fn effort(text: &str) -> Result<f64, &'static str> {
    let times = text.parse().ok().filter(|times| (0.001..=10_000.0).contains(times));
    times.ok_or("give a number from 0.001 to 10000")
}

fn search(args: &Args) -> Result<u8, String> {
    let plan = plan(args)?;
    if let Some(folder) = &args.record {
        fs::create_dir_all(folder).map_err(|error| unwritable(folder, &error))?;
    }
    let started = Instant::now();
    handle_signals(&plan.limits.interrupted);
    let report = plan.search(&Subject::exec(&args.exec, false), &|news| match news {
        News::Progress(text) => ticker::status(text),
        News::Found(text) => print_error(&format!("conform: {text}")),
    })?;

    let saved = match (&args.record, &report.finding) {
        (Some(folder), Some(trace)) => Some(save(folder, trace)),
        _ => None,
    };
    let path = saved.as_ref().and_then(|saved| saved.as_deref().ok());
    let exit = formats::print_report(
        args.format,
        &report,
        &verdict(&report, &plan),
        &args.exec,
        path,
        started.elapsed(),
    );
    // The report has been printed, so this error gets no second one.
    Ok(saved.transpose().map_or_else(|error| complain(&format!("conform: {error}")), |_| exit))
}

fn plan(args: &Args) -> Result<Plan, String> {
    let bounds = [args.brokers, args.records, args.failures, args.reads, args.actions];
    let is_set = bounds.iter().any(Option::is_some) || args.timers.is_some();
    let usual =
        Size::of(args.brokers.unwrap_or(3), args.records.unwrap_or(1), args.failures.unwrap_or(1));
    let size = is_set.then_some(Size {
        timers: args.timers.unwrap_or(usual.timers),
        reads: args.reads.unwrap_or(usual.reads),
        actions: args.actions.unwrap_or(usual.actions),
        ..usual
    });

    let engine = match args.engine {
        EngineName::Auto => Engine::Auto,
        EngineName::Levelwise => Engine::Levelwise,
        EngineName::Stateright => Engine::Stateright,
        EngineName::Walks => Engine::Walks,
    };
    if engine == Engine::Stateright && (args.max_depth.is_some() || args.memory_limit.is_some()) {
        return Err("stateright has no limit on depth or memory; use --max-states".into());
    }

    let brokers = size.map_or(MOST_BROKERS as u8, |size| size.brokers);
    let parse = |text: &String| {
        Invariant::parse_with_facts(text, brokers)
            .map_err(|error| format!("invalid invariant:\n{error}"))
    };
    Ok(Plan {
        size,
        effort: args.effort,
        engine,
        limits: Limits {
            states: args.max_states,
            depth: args.max_depth,
            memory: klog_search::memory::capped(args.memory_limit),
            deadline: args.max_seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds)),
            ..Limits::default()
        },
        threads: args.threads.count(),
        seed: args.seed,
        invariants: args.invariant.iter().map(parse).collect::<Result<_, _>>()?,
        accepted: args.accept.clone(),
        is_kind: args.kind_world,
    })
}

fn verdict(report: &Report, plan: &Plan) -> Verdict {
    let is_interrupted = plan.limits.interrupted.load(Relaxed);
    match report.verdict.clone() {
        klog_blackbox::Verdict::Passed => Verdict::Passed,
        klog_blackbox::Verdict::Failed => Verdict::Failed(DIFFERS),
        klog_blackbox::Verdict::Vacuous(why) => Verdict::Vacuous(why),
        klog_blackbox::Verdict::Incomplete(_) if is_interrupted => Verdict::Interrupted,
        klog_blackbox::Verdict::Incomplete(why) => Verdict::Incomplete(why),
    }
}

/// An earlier trace may be somebody's regression test, so it is never overwritten.
fn save(folder: &Path, trace: &Trace) -> Result<PathBuf, String> {
    let text = trace.to_text();
    let property = trace.header.finding.property();
    let mut path = folder.join(format!("{property}.jsonl"));
    let mut number = 1;
    while fs::read(&path).is_ok_and(|earlier| earlier != text.as_bytes()) {
        number += 1;
        path = folder.join(format!("{property}-{number}.jsonl"));
    }

    fs::write(&path, text).map_err(|error| unwritable(&path, &error))?;
    Ok(path)
}

fn unwritable(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}; give --record a folder that can be written", path.display())
}
