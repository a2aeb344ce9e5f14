//! `conform edges`: every step of a scenario's graph, on the real code.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use klog_conform::adapter::Fault as Trouble;
use klog_conform::lockstep::{Difference, Walked, walk, walk_with_memo};
use klog_model::fault::Fault;
use klog_model::protocol::Protocol;
use klog_model::scenario::{self, Scenario, standard};
use klog_model::search::{Limits, search};
use klog_model::system::System;
use klog_trace::usage::say;
use serde::Serialize;

use super::common::{Threads, print_document};
use super::{Format, INTERNAL, complain, instead, printed};

/// What is looked at where no scenario is named: the leadership moves away and back, three brokers
/// lag, an ELR with a power loss, unclean elections, a minimum that changes, a clock that jumps.
const USUAL: [&str; 6] =
    ["fast-failover", "three-lag", "last-replica", "unclean", "min-isr", "clock-jump"];

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Edges {
    /// A scenario by its name, as `check list scenarios` prints it; may be given several times.
    #[arg(long, value_name = "NAME")]
    scenario: Vec<String>,
    /// Every scenario of the standard suite, in their order: tens of millions of steps.
    #[arg(long, conflicts_with = "scenario")]
    all: bool,
    /// Break this rule of the model, to see how a difference is told; may be given several times.
    #[arg(long, value_name = "NAME")]
    fault: Vec<String>,
    /// Make the same mistakes in the real code: then both must agree again.
    #[cfg(feature = "mutants")]
    #[arg(long, requires = "fault")]
    in_both: bool,
    /// Let no broker do again what it did in the same state before: several times as fast, and all
    /// is compared as without it.
    #[arg(long)]
    memo: bool,
    #[command(flatten)]
    threads: Threads,
    /// Write the way to a difference to this folder, as a trace.
    #[arg(long, value_name = "FOLDER")]
    record: Option<PathBuf>,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

/// One scenario, as it is printed.
#[derive(Debug, Serialize)]
struct Run {
    scenario: String,
    faults: Vec<&'static str>,
    edges: Count,
    /// How often the real code really ran.
    executions: u64,
    differences: u64,
    model_states: u64,
    /// The same with what the real code goes by in each of them.
    core_states: u64,
    /// The same with its complete states.
    product_states: u64,
    edges_per_second: u64,
    seconds: f64,
}

#[derive(Debug, Serialize)]
struct Count {
    executed: u64,
    total: u64,
}

#[derive(Debug, Serialize)]
struct Document<'a> {
    schema: &'static str,
    runs: &'a [Run],
    exit: u8,
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Edges) -> u8 {
    let found = if wanted.all { Ok(standard()) } else { scenarios(&wanted.scenario) };
    let (scenarios, faults) = match (found, faults(&wanted.fault)) {
        (Ok(scenarios), Ok(faults)) => (scenarios, faults),
        (Err(what), _) | (_, Err(what)) => return complain(&what),
    };
    #[cfg(feature = "mutants")]
    if wanted.in_both
        && let Err(what) = klog_conform::mutants::make(&faults)
    {
        return complain(&what);
    }
    let (mut runs, mut exit) = (Vec::new(), 0);
    for scenario in scenarios {
        match run_one(&scenario, &faults, wanted) {
            Ok((run, difference)) => {
                runs.push(run);
                if let Some(difference) = difference {
                    exit = exit.max(tell(&scenario, &difference, wanted.record.as_deref()));
                }
            }
            Err(trouble) => {
                say(&format!("{}: {trouble}; this program failed", scenario.name));
                exit = INTERNAL;
            }
        }
    }
    printed(print(&runs, wanted.format, exit), exit)
}

/// The scenarios of these names; the usual ones without any.
pub(super) fn scenarios(names: &[String]) -> Result<Vec<Scenario>, String> {
    let usual = USUAL.map(str::to_owned);
    let names = if names.is_empty() { &usual } else { names };
    names.iter().map(|name| scenario(name)).collect()
}

/// The scenario of this name.
pub(super) fn scenario(name: &str) -> Result<Scenario, String> {
    let unknown =
        || format!("there is no scenario `{name}`; `check list scenarios` names all of them");
    scenario::by_name(name).ok_or_else(unknown)
}

/// The faults of these names.
pub(super) fn faults(names: &[String]) -> Result<Vec<Fault>, String> {
    let unknown = |name: &String| {
        format!("there is no fault `{name}`; `check list faults` names all of them")
    };
    names.iter().map(|name| Fault::by_name(name).ok_or_else(|| unknown(name))).collect()
}

/// Takes every step, and counts by the search alone how many there are.
fn run_one(
    scenario: &Scenario,
    faults: &[Fault],
    wanted: &Edges,
) -> Result<(Run, Option<Difference>), Trouble> {
    let system = Arc::new(System::new(Protocol::klog_with(faults), scenario.bounds.clone()));
    let threads = wanted.threads.count();
    let found = search(&system, None, &Limits { threads, ..Limits::default() }).figures;
    let total = found.actions.iter().sum();
    let began = Instant::now();
    let walked = if wanted.memo { walk_with_memo } else { walk }(&system, threads)?;
    let seconds = began.elapsed().as_secs_f64();
    let Walked { edges: executed, steps, executions, states, cores, products, .. } = walked;
    let difference = walked.difference;
    if difference.is_none() && (executed, states) != (total, found.unique) {
        let counted = format!("{executed} edges and {states} states");
        let searched = format!("{total} and {}", found.unique);
        return Err(Trouble::Internal(format!(
            "{counted} were looked at, and there are {searched}"
        )));
    }
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let rate = steps as f64 / seconds.max(1e-9);
    let run = Run {
        scenario: scenario.name.to_owned(),
        faults: faults.iter().map(|fault| fault.info().name).collect(),
        edges: Count { executed, total },
        executions,
        differences: difference.is_some().into(),
        model_states: states,
        core_states: cores,
        product_states: products,
        edges_per_second: rate as u64,
        seconds,
    };
    Ok((run, difference))
}

/// Says where model and code differ; returns the exit code.
pub(super) fn tell(scenario: &Scenario, difference: &Difference, folder: Option<&Path>) -> u8 {
    let Difference { trace, failure } = difference;
    let nearest = instead(trace, failure);
    let Some(folder) = folder else {
        let told = failure.told(scenario.name);
        say(&format!("{told}{nearest}  --record FOLDER keeps the way there as a trace"));
        return failure.exit_code();
    };
    let path = folder.join(format!("{}.jsonl", scenario.name));
    let written = fs::create_dir_all(folder).and_then(|()| fs::write(&path, trace.to_text()));
    let report = failure.report(&path.display().to_string(), "memory");
    say((report + &nearest).trim_end());
    if let Err(e) = written {
        say(&format!("{}: {e}; name a folder to write to", path.display()));
    }
    failure.exit_code()
}

fn print(runs: &[Run], format: Format, exit: u8) -> io::Result<()> {
    if format == Format::Json {
        return print_document(&Document { schema: "klog-conform-edges/1", runs, exit });
    }
    let mut out = io::stdout().lock();
    for run in runs {
        let Run { scenario, differences, seconds, edges_per_second, .. } = run;
        let Run { edges: Count { executed, total }, model_states: states, .. } = run;
        let (goes_by, holds) = (run.core_states, run.product_states);
        writeln!(
            out,
            "{scenario}  edges {executed}/{total}, differences {differences}  \
             {states} states of the model, {goes_by} of what the code goes by, \
             {holds} of all it holds  {seconds:.1} s, {edges_per_second} steps a second"
        )?;
    }
    out.flush()
}
