//! `cargo xtask bench`: compares the search engine with others, each run in a separate process.
//!
//! A benchmark has two *sides*, ours and a reference. The reference is another engine, another
//! checker (a *peer*), our own engine on another task, or a stored figure. To measure a side, the
//! program starts itself with `--case`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use crate::bench::{BENCHES, Case, Measurement, Reference, Searcher, partition};
use klog_harness::cli::shared::Format;
use klog_model::Protocol;
use klog_search::system::System;
use klog_search::{Limits, search};
use klog_trace::usage::{print_error, spelled};
use serde::Serialize;

use super::peers::{PEERS, Peer};
use klog_check::cli::exit::{self, CommandResult, UsageError};
use klog_check::cli::invocation::IS_RELEASE;
use klog_check::names;
use klog_check::parallel::threads;
use klog_check::rule::{Line, samples};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Run only this benchmark. `rules` selects all benchmarks of one-line rules.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Runs per benchmark; the median is reported.
    #[arg(long, default_value_t = 5, allow_negative_numbers = true,
        value_parser = clap::value_parser!(u8).range(1..=99))]
    runs: u8,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    format: Format,
    /// Run one benchmark case, such as election/1, once in this process.
    #[arg(long, conflicts_with_all = ["only", "runs", "format"])]
    case: Option<String>,
}

/// One of the two measurements that a benchmark compares.
#[derive(Clone, Copy)]
enum Side {
    Case(Case),
    /// The name of a scenario to search, and the number of threads.
    Scenario(&'static str, usize),
    /// One of the [`samples`], run as a one-line rule or as the built-in one.
    Rule {
        sample: usize,
        as_line: bool,
    },
    Peer(&'static Peer),
    Figure(Measurement),
}

struct Bench {
    name: String,
    ours: Side,
    reference_name: &'static str,
    reference: Side,
}

/// Returns the benchmarks for which this machine has enough cores and the required programs.
fn benches() -> Vec<Bench> {
    let mut benches = Vec::new();
    let mut add = |name, ours, reference_name, reference| {
        benches.push(Bench { name, ours, reference_name, reference });
    };

    for bench in BENCHES {
        let (reference_name, reference) = match bench.reference {
            Reference::Case(name, case) => (name, Side::Case(case)),
            Reference::Figure(name, figure) => (name, Side::Figure(figure)),
        };
        add(bench.name.into(), Side::Case(bench.ours), reference_name, reference);
    }

    // The packed log is a small model that the peers can check too. Here our engine searches it on
    // one thread, as a baseline for the speed of the full model.
    let packed = Side::Case(Case::PackedLog(Searcher::Ours(1)));
    for name in ["three-power", "three-brokers"] {
        let one_thread = Side::Scenario(name, 1);
        add(format!("{name}-1-thread"), one_thread, "packed log", packed);
        for count in [2, 4, 8, 16].into_iter().filter(|&count| count <= threads(None)) {
            let parallel = Side::Scenario(name, count);
            add(format!("{name}-{count}-threads"), parallel, "1 thread", one_thread);
        }
    }

    for sample in 0..samples().len() {
        let line = Side::Rule { sample, as_line: true };
        let built_in = Side::Rule { sample, as_line: false };
        add(sample_name(sample), line, "built in", built_in);
    }

    for peer in PEERS.iter().filter(|peer| peer.is_installed()) {
        add(format!("packed-log-{}", peer.program), packed, peer.label, Side::Peer(peer));
    }
    benches
}

fn sample_name(sample: usize) -> String {
    let (line, _) = &samples()[sample];
    let rule = line.split(':').next().unwrap_or_default();
    format!("rule-{}", rule.replace('_', "-"))
}

/// Searches the first million states of a large scenario, on one thread.
fn measure_rule(sample: usize, as_line: bool) -> Result<Measurement, UsageError> {
    let (line, fault) = &samples()[sample];
    let protocol = if as_line {
        Line::parse(line)?.add_to(Protocol::plain())?
    } else {
        Protocol::klog_with(fault.as_slice())
    };
    let system = Arc::new(System::new(protocol, names::scenario("three-power")?.bounds));

    let started = Instant::now();
    let found =
        search(&system, None, &Limits { states: Some(1_000_000), ..Limits::default() }).figures;
    let seconds = started.elapsed().as_secs_f64();
    Ok(Measurement { unique: found.unique, generated: found.generated, seconds, bytes: 0 })
}

impl Side {
    /// Returns the value of `--case` that runs this measurement, or `None` if it is a stored result
    /// that cannot be run.
    fn name(self) -> Option<String> {
        match self {
            Self::Case(case) => Some(case.name()),
            Self::Scenario(name, threads) => Some(format!("{name}/{threads}")),
            Self::Peer(peer) => Some(format!("packed-log/{}", peer.program)),
            Self::Rule { sample, as_line: true } => Some(sample_name(sample) + "/line"),
            Self::Rule { sample, as_line: false } => Some(sample_name(sample) + "/built-in"),
            Self::Figure(_) => None,
        }
    }

    fn measure(self) -> Result<Measurement, UsageError> {
        match self {
            Self::Case(case) => Ok(case.run()),
            Self::Scenario(name, threads) => Ok(partition(name, Searcher::Ours(threads))),
            Self::Peer(peer) => peer.measure().map_err(|e| format!("{}: {e}", peer.program)),
            Self::Rule { sample, as_line } => measure_rule(sample, as_line),
            Self::Figure(figure) => Ok(figure),
        }
    }
}

#[derive(Serialize)]
struct Document {
    benches: Vec<Comparison>,
    /// The one-minute load average before each comparison, if the system reports it.
    load: Vec<Option<f64>>,
}

#[derive(Serialize)]
struct Comparison {
    name: String,
    ours: Figures,
    reference: ReferenceFigures,
    ratio: f64,
}

#[derive(Serialize)]
struct Figures {
    unique: u64,
    generated: u64,
    seconds: f64,
    unique_per_second: f64,
    generated_per_second: f64,
    bytes_per_state: Option<f64>,
}

#[derive(Serialize)]
struct ReferenceFigures {
    name: &'static str,
    #[serde(flatten)]
    figures: Figures,
}

pub fn run(command: &Args) -> CommandResult {
    let available = benches();
    // With `--case`, this process is the child that measures one side.
    if let Some(name) = &command.case {
        let sides = available.iter().flat_map(|bench| [bench.ours, bench.reference]);
        let cases: BTreeMap<_, _> = sides.filter_map(|side| Some((side.name()?, side))).collect();
        let case = cases.get(name).ok_or_else(|| {
            let names: Vec<String> = cases.keys().cloned().collect();
            format!("there is no case `{name}`; choose one of {}", names.join(", "))
        })?;
        let measured = serde_json::to_string(&case.measure()?).expect("plain figures");
        return Ok((exit::OK, measured + "\n"));
    }

    let is_selected = |bench: &&Bench| {
        let group = bench.name.starts_with("rule-").then_some("rules");
        let names = group.into_iter().chain([&bench.name[..]]);
        command.only.as_ref().is_none_or(|only| spelled(only, names).is_some())
    };
    let benches: Vec<&Bench> = available.iter().filter(is_selected).collect();
    if benches.is_empty() {
        let names = available.iter().map(|bench| &bench.name[..]).collect::<Vec<_>>().join(", ");
        return Err(format!("there is no such benchmark; choose one of {names}"));
    }

    if !IS_RELEASE {
        print_error(
            "xtask: this build is only partly optimised; use `cargo run --release -p xtask`",
        );
    }
    let mut document = Document { benches: Vec::new(), load: Vec::new() };
    for bench in benches {
        document.load.push(load());
        document.benches.push(compare(bench, command.runs)?);
    }

    let text = match command.format {
        Format::Json => serde_json::to_string_pretty(&document).expect("plain figures") + "\n",
        Format::Human => table(&document, command.runs),
    };
    Ok((exit::OK, text))
}

/// Alternates between the two sides, so that background load affects both equally.
fn compare(bench: &Bench, runs: u8) -> Result<Comparison, UsageError> {
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..runs {
        ours.push(one_run(bench.ours)?);
        theirs.push(one_run(bench.reference)?);
    }

    let ours = median(ours);
    let theirs = median(theirs);
    Ok(Comparison {
        name: bench.name.clone(),
        ratio: ours.unique_per_second() / theirs.unique_per_second(),
        ours: figures(ours),
        reference: ReferenceFigures { name: bench.reference_name, figures: figures(theirs) },
    })
}

fn one_run(side: Side) -> Result<Measurement, UsageError> {
    let Some(name) = side.name() else { return side.measure() };
    let failed = |what: String| format!("the run of {name} failed: {what}");
    let program = std::env::current_exe().map_err(|e| failed(e.to_string()))?;
    let run = Command::new(program).args(["bench", "--case", &name]).output();
    let run = run.map_err(|e| failed(e.to_string()))?;
    let stderr = String::from_utf8_lossy(&run.stderr);
    serde_json::from_slice(&run.stdout).map_err(|e| failed(format!("{e}; stderr: {stderr}")))
}

/// The run with the median time.
fn median(mut runs: Vec<Measurement>) -> Measurement {
    runs.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
    runs[runs.len() / 2]
}

fn figures(run: Measurement) -> Figures {
    Figures {
        unique: run.unique,
        generated: run.generated,
        seconds: run.seconds,
        unique_per_second: run.unique_per_second(),
        generated_per_second: run.generated_per_second(),
        bytes_per_state: (run.bytes > 0).then(|| run.bytes_per_state()),
    }
}

fn load() -> Option<f64> {
    let text = std::fs::read_to_string("/proc/loadavg").ok()?;
    text.split(' ').next()?.parse().ok()
}

fn table(document: &Document, runs: u8) -> String {
    let mut text = format!("median of {runs} runs, each in a separate process\n\n");
    for (bench, load) in document.benches.iter().zip(&document.load) {
        let load = load.map_or_default(|load| format!("  (load {load})"));
        let _ = writeln!(text, "{}{load}", bench.name);

        let mut line = |label: &str, run: &Figures| {
            let _ = writeln!(
                text,
                "  {label:<16}{:>12} states  {:>8.3} s  {:>6.2} M unique/s  {:>6.2} M generated/s\
                 {}",
                run.unique,
                run.seconds,
                run.unique_per_second / 1e6,
                run.generated_per_second / 1e6,
                run.bytes_per_state.map_or_default(|n| format!("  {n:>7.1} bytes/state")),
            );
        };
        line("ours", &bench.ours);
        line(bench.reference.name, &bench.reference.figures);

        let is_stored = BENCHES.iter().any(|known| {
            known.name == bench.name && matches!(known.reference, Reference::Figure(..))
        });
        let note = if is_stored { ", against a stored time from another machine" } else { "" };
        let _ = writeln!(text, "  ratio {:.2}{note}\n", bench.ratio);
    }
    text
}
