//! `conform edges`: compares model and implementation on every transition (edge) of a scenario.
//!
//! `--failures` gives too many edges for that. So the edges in which nodes in the same states get
//! the same input count as one distinct step, which runs once.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use klog_conform::adapter::AdapterError;
use klog_conform::lockstep::{Difference, WalkSummary, walk_paths, walk_with_progress};
use klog_model::Protocol;
use klog_search::distinct::{DistinctSteps, distinct_steps};
use klog_search::scenario::standard;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::text::{self, thousands};
use klog_search::{Limits, Observer, Statistics, search};
use klog_terminal::arguments::in_range;
use klog_terminal::ticker;
use klog_trace::Acks;
use klog_trace::bounds::Bounds;
use klog_trace::usage::print_error;
use klog_verify::{abort, names};
use serde::Serialize;

use super::replay::nearest_step;
use super::shared::{Format, INTERNAL, Threads, complain, faults, scenarios};
use super::verdict::Verdict;

const ANY: &str = "Every combination of failures";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A scenario from `check list scenarios`; repeatable [default: six varied ones].
    #[arg(long, value_name = "NAME")]
    scenario: Vec<String>,
    /// Run every scenario of the standard suite: tens of millions of steps.
    #[arg(long, conflicts_with = "scenario")]
    all: bool,
    /// Any N failures, of any kinds and in any order, in place of a scenario.
    #[arg(long, value_name = "N", conflicts_with_all = ["scenario", "all"])]
    #[arg(value_parser = in_range(0..=20), allow_negative_numbers = true, help_heading = ANY)]
    failures: Option<u8>,
    /// The number of brokers for --failures [default: 2].
    #[arg(long, value_name = "N", requires = "failures", conflicts_with_all = ["scenario", "all"])]
    #[arg(value_parser = in_range(1..=5), allow_negative_numbers = true, help_heading = ANY)]
    brokers: Option<u8>,
    /// The min ISR for --failures [default: first 1, then 2].
    #[arg(long, value_name = "N", requires = "failures", conflicts_with_all = ["scenario", "all"])]
    #[arg(value_parser = in_range(1..=5), allow_negative_numbers = true, help_heading = ANY)]
    min_isr: Option<u8>,
    /// The number of records for --failures [default: 1].
    #[arg(long, value_name = "N", requires = "failures", conflicts_with_all = ["scenario", "all"])]
    #[arg(value_parser = in_range(0..=20), allow_negative_numbers = true, help_heading = ANY)]
    records: Option<u8>,
    /// Run every edge from every state of the code, as for a scenario. Otherwise edges in which the
    /// same nodes get the same input run once.
    #[arg(long, requires = "failures", conflicts_with_all = ["scenario", "all"])]
    #[arg(help_heading = ANY)]
    every_state: bool,
    /// Inject this fault into the model, to see how a difference is reported; repeatable.
    #[arg(long, value_name = "NAME")]
    fault: Vec<String>,
    /// Cache each broker's result for a state and input. This is faster and skips no comparison.
    /// Distinct steps do not need it.
    #[arg(long)]
    memo: bool,
    #[command(flatten)]
    threads: Threads,
    /// Write the trace that leads to a difference to this folder.
    #[arg(long, value_name = "FOLDER")]
    record: Option<PathBuf>,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
}

/// The result of one scenario.
#[derive(Debug, Default, Serialize)]
struct Run {
    scenario: String,
    /// The bounds in words, if they are those of `--failures`.
    #[serde(skip_serializing_if = "Option::is_none")]
    within: Option<String>,
    faults: Vec<&'static str>,
    edges: Count,
    /// Executions of the implementation, not counting cache hits.
    executions: u64,
    differences: u64,
    model_states: u64,
    /// Like `product_states`, but ignoring the parts of the implementation's state that no protocol
    /// rule reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    core_states: Option<u64>,
    /// Distinct pairs of a model state and the implementation's full state. There is no count if
    /// only the distinct steps ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    product_states: Option<u64>,
    edges_per_second: u64,
    seconds: f64,
}

#[derive(Debug, Default, Serialize)]
struct Count {
    executed: u64,
    total: u64,
}

#[derive(Debug, Serialize)]
struct Document<'a> {
    schema: &'static str,
    runs: &'a [Run],
}

/// Returns what to walk, each with the name of its scenario.
fn scopes(args: &Args) -> Result<Vec<(&'static str, Scope)>, String> {
    let Some(total) = args.failures else {
        let named = if args.all { standard() } else { scenarios(&args.scenario)? };
        return Ok(named.into_iter().map(|named| (named.name, named.scope())).collect());
    };

    let brokers = args.brokers.unwrap_or(2);
    let records = args.records.unwrap_or(1);
    let min_isrs = match args.min_isr {
        Some(only) => only..=only,
        None => 1..=2,
    };
    let mut scopes = Vec::new();
    for min_isr in min_isrs {
        // One limit on all failures takes several searches: `Scope::any` returns one for each mode
        // of the clock and each mix of retries and deletions. `excluded` names what none of them
        // has.
        let cluster =
            Bounds { brokers, min_isr, records, acks: vec![Acks::All], ..Bounds::NOTHING };
        scopes.extend(Scope::any(total, &Scope::each_kind(&cluster, total), &Scope::CLOCKS));
    }

    if let Some(excluded) = text::excluded(&scopes) {
        print_error(&format!("conform: note: {excluded}"));
    }
    Ok(scopes.into_iter().map(|scope| (names::CUSTOM, scope)).collect())
}

pub fn run(args: &Args) -> u8 {
    let (scenarios, faults) = match (scopes(args), faults(&args.fault)) {
        (Ok(scenarios), Ok(faults)) => (scenarios, faults),
        (Err(what), _) | (_, Err(what)) => return complain(&what),
    };

    let mut runs = Vec::new();
    let mut failures = Vec::new();
    let scope_count = scenarios.len();
    for (number, (name, scope)) in (1..).zip(scenarios) {
        // The scopes of `--failures` share one scenario name, so each names its recorded trace
        // after its own bounds.
        let file = if scope.failures.is_some() { scope.name() } else { name.to_owned() };
        let label = format!("{file} ({number} of {scope_count})");
        let system = Arc::new(System::new(Protocol::klog_with(&faults), scope));
        // Some faults let an epoch grow forever, and a walk would then never end. `is_endless`
        // looks for that with a short search.
        let walked = if abort::is_endless(&system.protocol, &system.scope()) {
            Ok(Walked::Endless)
        } else if args.failures.is_some() && !args.every_state {
            distinct_edges(name, &label, &system, args)
        } else {
            all_edges(name, &label, &system, args)
        };

        match walked {
            // `complain` prints the error, and returns the exit code for a usage error.
            Ok(Walked::Endless) => {
                failures.push(complain(&format!("{name}: {}", abort::ENDLESS)));
            }
            Ok(Walked::Done { run, difference }) => {
                runs.push(*run);
                if let Some(difference) = difference {
                    failures.push(report_difference(&file, &difference, args.record.as_deref()));
                }
            }
            Err(error) => {
                print_error(&format!("{name}: {error}; this is an internal error"));
                failures.push(INTERNAL);
            }
        }
    }

    let document = Document { schema: "klog-conform-edges/1", runs: &runs };
    verdict(args, failures).report(args.format, &describe(&runs, scope_count, args), &document)
}

/// A search that stops early is among the failures. A named scenario needs no record, because its
/// subject is its transitions.
fn verdict(args: &Args, failures: Vec<u8>) -> Verdict {
    let unwritten = "no record is written, so none is acknowledged; give --records 1 or more";
    let unseen = "the fault changes no step within these bounds; allow more failures, or name \
                  another --scenario";

    // A fault in the model alone must make it differ from the code. `vacuous_if` changes only a
    // verdict that would pass, so it applies here if no difference was found: the fault was then
    // never exercised.
    let must_differ = !args.fault.is_empty();
    Verdict::of(failures)
        .vacuous_if(args.records == Some(0), unwritten)
        .vacuous_if(must_differ, unseen)
}

/// How the walk of one scope has ended.
enum Walked {
    /// The model has endlessly many states, so nothing was compared.
    Endless,
    Done {
        run: Box<Run>,
        difference: Option<Box<Difference>>,
    },
}

/// Whether the search ended with a panic that is no internal bug, as when an epoch overflows.
fn is_endless(found: &Statistics) -> bool {
    found.panic.as_ref().is_some_and(|panic| abort::sentence(&panic.message).is_some())
}

/// Walks every edge, and cross-checks the counts with an independent search.
fn all_edges(
    scenario: &str,
    label: &str,
    system: &Arc<System>,
    args: &Args,
) -> Result<Walked, AdapterError> {
    ticker::status(format!("{label}: counting its edges"));
    let limits = Limits { threads: args.threads.count(), ..Limits::default() };
    let found = search(system, None, &limits).figures;
    if is_endless(&found) {
        return Ok(Walked::Endless);
    }
    let total: u64 = found.actions.iter().sum();

    let started = Instant::now();
    let mut next_report = 0;
    let walked = walk_with_progress(system, args.threads.count(), args.memo, &mut |edges| {
        if edges >= next_report {
            next_report = edges + total / 1_000;
            ticker::status(format!("{label}: {} of {} edges", thousands(edges), thousands(total)));
        }
    })?;

    // The code can be in several states for one state of the model, so `steps` may exceed the
    // edges. `products` counts those pairs, and `cores` does so by the code's protocol state alone.
    let WalkSummary { edges: executed, steps, executions, states, cores, products, .. } = walked;
    let difference = walked.difference;
    let matches_search = executed == total && states == found.unique;
    if difference.is_none() && !matches_search {
        let counted = format!("{executed} edges and {states} states");
        let searched = format!("{total} and {}", found.unique);
        return Err(AdapterError::Internal(format!(
            "visited {counted}, but the search found {searched}"
        )));
    }

    let run = Run {
        edges: Count { executed, total },
        executions,
        differences: difference.is_some().into(),
        model_states: states,
        core_states: Some(cores),
        product_states: Some(products),
        ..Run::timed(scenario, system, steps, started)
    };
    Ok(Walked::Done { run: Box::new(run), difference: difference.map(Box::new) })
}

/// Runs one edge of each distinct step. A fault can make the states very many, but usually differs
/// early, so the first states are then tried alone.
fn distinct_edges(
    scenario: &str,
    label: &str,
    system: &Arc<System>,
    args: &Args,
) -> Result<Walked, AdapterError> {
    if !args.fault.is_empty() {
        let early = distinct_within(Some(20_000), scenario, label, system, args)?;
        if matches!(early, Walked::Done { difference: Some(_), .. }) {
            return Ok(early);
        }
    }
    distinct_within(None, scenario, label, system, args)
}

/// Runs one edge of each distinct step that a search of up to `max_states` states finds.
fn distinct_within(
    max_states: Option<u64>,
    scenario: &str,
    label: &str,
    system: &System,
    args: &Args,
) -> Result<Walked, AdapterError> {
    let started = Instant::now();
    let searching = format!("{label}: finding its distinct steps");
    let watch = Observer::by(move |so_far| {
        ticker::status(format!("{searching}, level {}", so_far.depth));
    });
    let limits =
        Limits { threads: args.threads.count(), states: max_states, watch, ..Limits::default() };
    // `paths` has a shortest path to each distinct step.
    let DistinctSteps { figures, paths, .. } = distinct_steps(system, &limits);
    if is_endless(&figures) {
        return Ok(Walked::Endless);
    }
    // `bound` says why the search ended early. Without a limit on states, that is an error.
    if max_states.is_none()
        && let Some(bound) = figures.bound
    {
        let why = match figures.panic {
            Some(panic) => panic.message,
            None => bound.name().to_owned(),
        };
        return Err(AdapterError::Internal(format!("the search stopped early: {why}")));
    }

    let steps = paths.len() as u64;
    let done = AtomicU64::new(0);
    let difference = walk_paths(system, &paths, limits.threads, &|more| {
        let done = done.fetch_add(more as u64, Relaxed) + more as u64;
        ticker::status(format!("{label}: {} of {} steps", thousands(done), thousands(steps)));
    })?;

    let run = Run {
        edges: Count { executed: steps, total: figures.actions.iter().sum() },
        differences: difference.is_some().into(),
        model_states: figures.unique,
        ..Run::timed(scenario, system, steps, started)
    };
    Ok(Walked::Done { run: Box::new(run), difference: difference.map(Box::new) })
}

impl Run {
    /// A run of this many steps, whose other counts are still missing.
    fn timed(scenario: &str, system: &System, steps: u64, started: Instant) -> Self {
        let scope = system.scope();
        let seconds = started.elapsed().as_secs_f64();
        #[expect(clippy::cast_precision_loss, reason = "only for display")]
        let rate = steps as f64 / seconds.max(1e-9);
        Self {
            scenario: scenario.to_owned(),
            within: scope.failures.map(|_| text::scope(&scope)),
            faults: system.protocol.faults.iter().map(|fault| fault.info().name).collect(),
            executions: steps,
            edges_per_second: rate as u64,
            seconds,
            ..Self::default()
        }
    }
}

/// Reports a difference, records its trace if asked to, and returns the exit code.
pub fn report_difference(scenario: &str, difference: &Difference, folder: Option<&Path>) -> u8 {
    let Difference { trace, failure } = difference;
    let nearest = nearest_step(trace, failure);
    let Some(folder) = folder else {
        let report = failure.describe(scenario);
        print_error(&format!("{report}{nearest}  --record FOLDER saves the trace that leads here"));
        return failure.exit_code();
    };

    let path = folder.join(format!("{scenario}.jsonl"));
    let written = fs::create_dir_all(folder).and_then(|()| fs::write(&path, trace.to_text()));
    let report = failure.report(&path.display().to_string(), "memory");
    print_error((report + &nearest).trim_end());
    if let Err(e) = written {
        print_error(&format!("{}: {e}; name a folder to write to", path.display()));
    }
    failure.exit_code()
}

fn describe(runs: &[Run], asked: usize, args: &Args) -> String {
    if let Some(failures) = args.failures
        && !args.every_state
        && !runs.is_empty()
    {
        return totals(runs, asked, failures);
    }

    let mut lines = String::new();
    for run in runs {
        let Run { scenario, differences, seconds, edges_per_second, .. } = run;
        let Run { edges: Count { executed, total }, model_states: states, .. } = run;
        let core_states = run.core_states.unwrap_or_default();
        let product_states = run.product_states.unwrap_or_default();
        let scenario = match &run.within {
            Some(within) => format!("{within}\n"),
            None => scenario.clone(),
        };
        let _ = writeln!(
            lines,
            "{scenario}  edges {executed}/{total}, differences {differences}  \
             {states} model states, {core_states} with the code's protocol state, \
             {product_states} with its full state  \
             {seconds:.1} s, {edges_per_second} steps a second"
        );
    }
    lines
}

/// Sums up the runs of distinct steps. `asked` also counts the searches that gave no run.
fn totals(runs: &[Run], asked: usize, failures: u8) -> String {
    let sum = |count: fn(&Run) -> u64| thousands(runs.iter().map(count).sum());
    let steps = sum(|run| run.edges.executed);
    let edges = sum(|run| run.edges.total);
    let differences = sum(|run| run.differences);
    let states = sum(|run| run.model_states);
    let seconds: f64 = runs.iter().map(|run| run.seconds).sum();
    let tried = text::any_failures(failures);
    format!(
        "differences {differences} in {steps} distinct steps, with {tried}, {seconds:.1} s\n\
         They stand for {edges} edges from {states} model states, in {} of {asked} searches.\n\
         Edges in which nodes in the same states get the same input are one distinct step.\n\
         It is assumed that the code's hidden state does not matter; --every-state checks that.\n",
        runs.len()
    )
}
