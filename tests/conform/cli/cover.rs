//! `conform cover`: few steps that take every edge of a scenario, as traces, on the real code.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::disk::{FsDisk, MemDisk};
use klog_conform::cover::{Cover, Driven, cover, drive};
use klog_conform::graph::{Graph, OUTSIDE};
use klog_conform::script::{Scribe, sign};
use klog_model::protocol::Protocol;
use klog_model::scenario::Scenario;
use klog_model::search::{Limits, search};
use klog_model::system::System;
use klog_trace::Action;
use klog_trace::usage::say;
use serde::Serialize;

use super::common::{Threads, print_document};
use super::{DiskKind, Format, INTERNAL, complain, edges, printed};

/// Steps of a trace before it is parted. A trace is held in memory with all it shows.
const LONGEST: usize = 1_000;

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario by its name, as `check list scenarios` prints it; may be given several times.
    #[arg(long, value_name = "NAME")]
    scenario: Vec<String>,
    /// Where the logs lie.
    #[arg(long, default_value = "memory")]
    disk: DiskKind,
    #[command(flatten)]
    threads: Threads,
    /// Write the traces to this folder, one folder a scenario.
    #[arg(long, value_name = "FOLDER")]
    record: Option<PathBuf>,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

/// One scenario, as it is printed.
#[derive(Debug, Serialize)]
struct Run {
    scenario: &'static str,
    edges: u64,
    /// Edges that the traces take.
    covered: u64,
    traces: usize,
    steps: u64,
    /// No set of traces has fewer steps.
    least_steps: u64,
    ratio: f64,
    disk: &'static str,
    /// Steps that the real code took.
    executions: u64,
    differences: u64,
    /// By one core.
    steps_per_second: u64,
    seconds: f64,
}

#[derive(Debug, Serialize)]
struct Document<'a> {
    schema: &'static str,
    runs: &'a [Run],
    exit: u8,
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Args) -> u8 {
    let scenarios = match edges::scenarios(&wanted.scenario) {
        Ok(scenarios) => scenarios,
        Err(what) => return complain(&what),
    };
    let (mut runs, mut exit) = (Vec::new(), 0);
    for scenario in scenarios {
        match run_one(&scenario, wanted) {
            Ok((run, failed)) => {
                runs.push(run);
                exit = exit.max(failed);
            }
            Err(trouble) => {
                say(&format!("{}: {trouble}", scenario.name));
                exit = INTERNAL;
            }
        }
    }
    printed(print(&runs, wanted.format, exit), exit)
}

/// Finds the traces of a scenario and takes them; the exit code says whether the code agrees.
fn run_one(scenario: &Scenario, wanted: &Args) -> Result<(Run, u8), String> {
    let threads = wanted.threads.count();
    let system = Arc::new(System::new(Protocol::klog(), scenario.bounds.clone()));
    let (least_steps, ways) = ways(&system, threads);
    if let Some(folder) = &wanted.record {
        write_all(&system, scenario.name, &ways, &folder.join(scenario.name))?;
    }
    let on = match wanted.disk {
        DiskKind::Memory => drive::<MemDisk>,
        DiskKind::Files => drive::<FsDisk>,
    };
    let driven = on(&system, scenario.name, &ways, threads);
    let Driven { steps: executions, distinct: covered, took, difference } = driven;
    let found = search(&system, None, &Limits { threads, ..Limits::default() }).figures;
    let edges = found.actions.iter().sum();
    if difference.is_none() && covered != edges {
        return Err(format!("{covered} of {edges} edges are covered; this program failed"));
    }
    let tell = |difference| edges::tell(scenario, difference, wanted.record.as_deref());
    let exit = difference.as_ref().map_or(0, tell);
    let steps = ways.iter().map(|way| way.len() as u64).sum();
    let seconds = took.as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "a ratio and a rate for people")]
    let (ratio, rate) = (steps as f64 / least_steps as f64, executions as f64 / seconds.max(1e-9));
    let run = Run {
        scenario: scenario.name,
        edges,
        covered,
        traces: ways.len(),
        steps,
        least_steps,
        ratio,
        disk: wanted.disk.name(),
        executions,
        differences: difference.is_some().into(),
        steps_per_second: rate as u64,
        seconds,
    };
    Ok((run, exit))
}

/// The least number of steps that take every edge, and ways that do it.
fn ways(system: &System, threads: usize) -> (u64, Vec<Vec<Action>>) {
    let graph = Graph::explore(system, threads, |_, _, _| (), |()| ());
    let outside = graph.states() as u32;
    let mut ends = Vec::with_capacity(graph.edges().len());
    for state in 0..outside {
        let to = |at: usize| graph.edges()[at].to;
        let to = |at| if to(at) == OUTSIDE { outside } else { to(at) };
        ends.extend(graph.span(state).map(|at| (state, to(at))));
    }
    let Cover { ways, least } = cover(graph.states() + 1, &ends, LONGEST);
    let actions = |way: Vec<u32>| way.iter().map(|at| graph.edges()[*at as usize].action).collect();
    (least, ways.into_iter().map(actions).collect())
}

/// Writes every way as a trace.
fn write_all(
    system: &System,
    scenario: &str,
    ways: &[Vec<Action>],
    folder: &Path,
) -> Result<(), String> {
    let failed = |e| format!("{}: {e}; name a folder to write to", folder.display());
    fs::create_dir_all(folder).map_err(failed)?;
    let scribe = Scribe::new(system, scenario);
    for (number, way) in (1..).zip(ways) {
        let trace = sign(scribe.write(way.iter().copied(), |_, _, _| {}));
        fs::write(folder.join(format!("{number:05}.jsonl")), trace.to_text()).map_err(failed)?;
    }
    Ok(())
}

fn print(runs: &[Run], format: Format, exit: u8) -> io::Result<()> {
    if format == Format::Json {
        return print_document(&Document { schema: "klog-conform-cover/1", runs, exit });
    }
    let mut out = io::stdout().lock();
    for run in runs {
        let Run { scenario, edges, covered, traces, steps, least_steps, ratio, .. } = run;
        let Run { disk, differences, steps_per_second, .. } = run;
        writeln!(
            out,
            "{scenario}  edges {covered}/{edges}  {traces} traces, {steps} steps, at least \
             {least_steps} ({ratio:.4})  {disk}: differences {differences}, {steps_per_second} \
             steps a second and core"
        )?;
    }
    out.flush()
}
