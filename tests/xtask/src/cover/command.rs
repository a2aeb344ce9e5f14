//! `cargo xtask cover`: covers every transition (edge) in the fewest steps, and replays the traces.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::storage::disk::{FsDisk, MemDisk};
use klog_check::cli::ticker;
use klog_model::Protocol;
use klog_search::scenario::Scenario;
use klog_search::system::System;
use klog_search::{Limits, search};
use klog_trace::Action;
use klog_trace::usage::print_error;
use serde::Serialize;

use crate::cover::{Cover, CoverSummary, cover, replay_paths};
use crate::graph::{Graph, OUTSIDE};
use klog_conform::script::{TraceBuilder, with_fingerprint};
use klog_harness::cli::edges;
use klog_harness::cli::shared::{DiskKind, Format, INTERNAL, Threads, complain};
use klog_harness::cli::verdict::Verdict;

/// Longer paths are split, because a trace is held in memory with all its states.
const MAX_TRACE_STEPS: usize = 1_000;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario from `check list scenarios`; repeatable [default: six varied ones].
    #[arg(long, value_name = "NAME")]
    scenario: Vec<String>,
    /// The storage for the brokers' logs.
    #[arg(long, default_value = "memory")]
    disk: DiskKind,
    #[command(flatten)]
    threads: Threads,
    /// Write the traces to this folder, in one subfolder per scenario.
    #[arg(long, value_name = "FOLDER")]
    record: Option<PathBuf>,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
}

/// The result of one scenario.
#[derive(Debug, Serialize)]
struct Run {
    scenario: &'static str,
    edges: u64,
    /// Edges that the traces take.
    covered: u64,
    traces: usize,
    steps: u64,
    /// The fewest steps with which any set of traces can cover every edge.
    least_steps: u64,
    ratio: f64,
    disk: &'static str,
    /// Steps executed on the implementation.
    executions: u64,
    differences: u64,
    /// The rate per core.
    steps_per_second: u64,
    seconds: f64,
}

#[derive(Debug, Serialize)]
struct Document<'a> {
    schema: &'static str,
    runs: &'a [Run],
}

pub fn run(args: &Args) -> u8 {
    let scenarios = match klog_harness::cli::shared::scenarios(&args.scenario) {
        Ok(scenarios) => scenarios,
        Err(what) => return complain(&what),
    };
    let mut runs = Vec::new();
    let mut failures = Vec::new();
    for scenario in ticker::counted("scenario", scenarios) {
        match run_one(&scenario, args) {
            Ok((run, failed)) => {
                runs.push(run);
                failures.extend(failed);
            }
            Err(error) => {
                print_error(&format!("{}: {error}", scenario.name));
                failures.push(INTERNAL);
            }
        }
    }
    let document = Document { schema: "klog-conform-cover/1", runs: &runs };
    Verdict::of(failures).report(args.format, &describe(&runs), &document)
}

/// Computes and replays the cover of a scenario. Returns its result, and a failure's exit code.
fn run_one(scenario: &Scenario, args: &Args) -> Result<(Run, Option<u8>), String> {
    let threads = args.threads.count();
    let system = Arc::new(System::new(Protocol::klog(), scenario.scope()));
    let (least_steps, paths) = covering_paths(&system, threads);
    if let Some(folder) = &args.record {
        write_traces(&system, scenario.name, &paths, &folder.join(scenario.name))?;
    }

    let drive_on_disk = match args.disk {
        DiskKind::Memory => replay_paths::<MemDisk>,
        DiskKind::Files => replay_paths::<FsDisk>,
    };
    let driven = drive_on_disk(&system, scenario.name, &paths, threads);
    // `distinct` counts the different edges among the steps that ran. `difference` is the first
    // path on which the code left the model. The replay stops there, so edges may stay uncovered.
    let CoverSummary { steps: executions, distinct: covered, took, difference } = driven;

    // An independent search counts the edges that the paths must have covered.
    let found = search(&system, None, &Limits { threads, ..Limits::default() }).figures;
    // `actions` has the number of transitions for each kind of action.
    let edges = found.actions.iter().sum();
    if difference.is_none() && covered != edges {
        return Err(format!("{covered} of {edges} edges are covered; this is an internal error"));
    }

    let report =
        |difference| edges::report_difference(scenario.name, difference, args.record.as_deref());
    let exit = difference.as_ref().map(report);
    let steps = paths.iter().map(|path| path.len() as u64).sum();
    let seconds = took.as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "only for display")]
    let ratio = steps as f64 / least_steps as f64;
    #[expect(clippy::cast_precision_loss, reason = "only for display")]
    let rate = executions as f64 / seconds.max(1e-9);
    let run = Run {
        scenario: scenario.name,
        edges,
        covered,
        traces: paths.len(),
        steps,
        least_steps,
        ratio,
        disk: args.disk.name(),
        executions,
        differences: difference.is_some().into(),
        steps_per_second: rate as u64,
        seconds,
    };
    Ok((run, exit))
}

/// Returns a lower bound on the number of steps needed to cover every edge, and a set of paths that
/// covers every edge.
fn covering_paths(system: &System, threads: usize) -> (u64, Vec<Vec<Action>>) {
    let graph = Graph::explore(system, threads, |_, _, _| (), |()| ());

    // An edge whose target is beyond the scenario's bounds must be covered too. One extra state
    // stands for all those targets. `span` is the range of a state's outgoing edges.
    let outside = graph.states() as u32;
    let mut ends = Vec::with_capacity(graph.edges().len());
    for state in 0..outside {
        for edge in &graph.edges()[graph.span(state)] {
            let target = if edge.to == OUTSIDE { outside } else { edge.to };
            ends.push((state, target));
        }
    }

    let Cover { ways: paths, least } = cover(graph.states() + 1, &ends, MAX_TRACE_STEPS);
    let actions =
        |path: Vec<u32>| path.iter().map(|edge| graph.edges()[*edge as usize].action).collect();
    (least, paths.into_iter().map(actions).collect())
}

fn write_traces(
    system: &System,
    scenario: &str,
    paths: &[Vec<Action>],
    folder: &Path,
) -> Result<(), String> {
    let failed = |e| format!("{}: {e}; name a folder to write to", folder.display());
    fs::create_dir_all(folder).map_err(failed)?;
    let builder = TraceBuilder::new(system, scenario);
    for (number, path) in (1..).zip(paths) {
        let trace = with_fingerprint(builder.build(path.iter().copied(), |_, _, _| {}));
        fs::write(folder.join(format!("{number:05}.jsonl")), trace.to_text()).map_err(failed)?;
    }
    Ok(())
}

fn describe(runs: &[Run]) -> String {
    let mut lines = String::new();
    for run in runs {
        let Run { scenario, edges, covered, traces, steps, least_steps, ratio, .. } = run;
        let Run { disk, differences, steps_per_second, .. } = run;
        let _ = writeln!(
            lines,
            "{scenario}  edges {covered}/{edges}  {traces} traces, {steps} steps, at least \
             {least_steps} ({ratio:.4})  {disk}: differences {differences}, {steps_per_second} \
             steps a second per core"
        );
    }
    lines
}
