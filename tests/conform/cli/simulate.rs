//! `conform simulate`: runs the implementation on a seeded random schedule and logs each process.
//!
//! The *bounds* of a run are its cluster and its budget for each kind of failure. The logs are
//! written to files, or validated at once: the model must be able to take the logged steps, with
//! the same results. A run's *reach* is the kinds of failure that it has really tried. The *core
//! set* is the stored traces that cover every class of step.

use std::collections::BTreeSet;
use std::env::current_dir;
use std::fmt::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

use klog_check::screen::wrap;
use klog_replay::adapter::AdapterError;
use klog_sim::reach::named;
use klog_terms::ActionKind;
use klog_terms::bounds::{Bounds, Budget};
use klog_terms::usage::print_error;
use serde_json::json;

use super::{
    DIFFERS, Format, INTERNAL, Threads, USAGE, Verdict, complain, exit_after_output, print_text,
};
use crate::core_set;
use crate::log_validation::batch::{self, Batch, RejectedRun, Tally};
use crate::log_validation::bounds;
use crate::log_validation::coverage::{Coverage, Schedule, measure};
use crate::log_validation::logs::{Logs, log_file_name};

const SCHEMA: &str = "klog-conform-simulate/1";

/// Why the command ends early, with its exit code.
struct Failure {
    what: String,
    exit: u8,
}

impl Failure {
    fn usage(what: String) -> Self {
        Self { what, exit: USAGE }
    }

    fn internal(seed: u64, error: &AdapterError) -> Self {
        Self { what: format!("seed {seed}: {error}; this is an internal error"), exit: INTERNAL }
    }
}

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The seed of the first run; later runs count up from it.
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(help_heading = "What is run")]
    seed: u64,
    /// The number of runs.
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(help_heading = "What is run")]
    runs: u64,
    /// Steps per run. A run ends early if an epoch reaches 250.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    #[arg(help_heading = "What is run")]
    steps: usize,
    /// Use the bounds of this scenario (see `check list scenarios`).
    #[arg(long, value_name = "NAME", help_heading = "What is run")]
    scenario: Option<String>,
    /// Override a bound, such as crashes=3 or clock=exact; repeatable.
    #[arg(long = "bound", value_name = "NAME=VALUE")]
    #[arg(help_heading = "What is run")]
    bounds: Vec<String>,
    /// Write the logs to this folder, in one subfolder per run if there are several.
    #[arg(long, value_name = "FOLDER", required_unless_present_any = ["accept", "coverage"])]
    out: Option<PathBuf>,
    /// Validate each run against the model, and write only the logs of rejected runs.
    #[arg(long, help_heading = "What is checked")]
    accept: bool,
    /// Also poll with consumers after every step, and check for client-visible anomalies.
    #[arg(long, requires = "accept", help_heading = "What is checked")]
    clients: bool,
    /// Count the classes of step covered by a random and by a coverage-guided schedule.
    #[arg(long, conflicts_with = "accept", help_heading = "What is checked")]
    coverage: bool,
    #[command(flatten)]
    threads: Threads,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
}

impl Args {
    fn seeds(&self) -> Range<u64> {
        self.seed..self.seed.saturating_add(self.runs)
    }
}

pub fn run(args: &Args) -> u8 {
    let bounds = match all_bounds(args.scenario.as_deref(), &args.bounds) {
        Ok(bounds) => bounds,
        Err(what) => return complain(&what),
    };

    super::progress::status(format!("simulating {} runs of {} steps", args.runs, args.steps));
    let result = if args.coverage {
        compare_coverage(args, &bounds)
    } else if args.accept {
        validate(args, bounds)
    } else {
        record(args, &bounds)
    };
    result.unwrap_or_else(|Failure { what, exit }| {
        print_error(&what);
        exit
    })
}

/// The bounds that the runs cycle through.
fn all_bounds(scenario: Option<&str>, changes: &[String]) -> Result<Vec<Bounds>, String> {
    let base = match scenario {
        None if changes.is_empty() => return Ok(bounds::all()),
        None => bounds::usual(),
        Some(name) => super::scenario(name)?.bounds,
    };
    Ok(vec![with_changes(base, changes)?])
}

/// Applies the values of `--bound` in order.
fn with_changes(base: Bounds, changes: &[String]) -> Result<Bounds, String> {
    changes.iter().try_fold(base, |so_far, change| bounds::change(&so_far, change))
}

/// The kinds of failure that `--scenario` and `--bound` ask for.
fn requested(args: &Args) -> Result<BTreeSet<&'static str>, String> {
    let mut kinds = BTreeSet::new();
    let base = match &args.scenario {
        Some(name) => {
            let scenario = super::scenario(name)?;
            // This is false for `None`, a scenario without a budget for wrong disks.
            if scenario.scope().wrong_disks > Some(0) {
                kinds.insert("wrong disks");
            }
            scenario.bounds
        }
        // The user has not asked for the failures that the usual bounds allow.
        None => bounds::usual().with_budgets(|_| 0),
    };

    let asked = with_changes(base, &args.bounds)?;
    for kind in Budget::ALL {
        if asked.budget(kind) > 0 {
            kinds.insert(kind.label());
        }
    }
    Ok(kinds)
}

/// Writes the logs of one run.
fn write(folder: &Path, logs: &Logs) -> Result<(), String> {
    let unwritable = |e: io::Error| format!("{}: {e}; name a folder to write to", folder.display());
    fs::create_dir_all(folder).map_err(unwritable)?;
    for (process, log) in logs.iter().enumerate() {
        fs::write(folder.join(log_file_name(process)), log).map_err(unwritable)?;
    }
    Ok(())
}

/// Writes the logs of each run.
fn record(args: &Args, bounds: &[Bounds]) -> Result<u8, Failure> {
    let out = args.out.clone().unwrap_or_default();
    let mut steps = 0;
    let mut fingerprint = 0_u64;
    for seed in args.seeds() {
        let bounds = batch::bounds_of(bounds, seed);
        let result = batch::simulate(seed, bounds, args.steps);
        let (logs, taken) = result.map_err(|error| Failure::internal(seed, &error))?;
        steps += taken;
        fingerprint = fingerprint.wrapping_add(batch::fingerprint(&logs));

        let folder = if args.runs == 1 { out.clone() } else { out.join(format!("seed-{seed}")) };
        write(&folder, &logs).map_err(Failure::usage)?;
    }

    let runs = args.runs;
    let fingerprint = format!("{fingerprint:016x}");
    let line = match args.format {
        Format::Json => json!({
            "schema": SCHEMA, "runs": runs, "steps": steps, "fingerprint": fingerprint, "exit": 0,
        })
        .to_string(),
        Format::Human => format!(
            "{runs} runs, {steps} steps written to {}, fingerprint {fingerprint}",
            out.display()
        ),
    };
    Ok(exit_after_output(print_text(&(line + "\n")), 0))
}

/// Validates each run and writes the logs of the rejected ones.
fn validate(args: &Args, bounds: Vec<Bounds>) -> Result<u8, Failure> {
    let requested = requested(args).map_err(Failure::usage)?;
    let batch = Batch {
        seeds: args.seeds(),
        steps: args.steps,
        bounds,
        threads: args.threads.count(),
        clients: args.clients,
    };
    let started = Instant::now();
    // This simulates each seed, and has the model follow its logs. `anomalies` are what consumers
    // saw go wrong, such as a lost write, and `refused` are the runs that the model does not allow.
    let (tally, reach) =
        batch::run_with_reach(&batch).map_err(|error| Failure::internal(args.seed, &error))?;
    let seconds = started.elapsed().as_secs_f64();

    for (seed, anomaly) in &tally.anomalies {
        print_error(&format!("seed {seed}: {anomaly}"));
    }
    for RejectedRun { seed, logs, report } in &tally.refused {
        print_error(report.trim_end());
        if let Some(out) = &args.out {
            write(&out.join(format!("seed-{seed}")), logs).map_err(Failure::usage)?;
        }
    }

    // A run is `reordered` if the model allows it only in another order than was tried first.
    // `judging` is the CPU time of the validation, and `looked` counts the steps with a poll.
    let Tally { runs, steps, events, reordered, judging, looked, acknowledged, .. } = tally;
    let refused = tally.refused.len();
    let anomalies = tally.anomalies.len();
    let fingerprint = format!("{:016x}", tally.fingerprint);
    let clients = args
        .clients
        .then(|| json!({"looked": looked, "acknowledged": acknowledged, "anomalies": anomalies}));
    #[expect(clippy::cast_precision_loss, reason = "only for display")]
    let rate = (events as f64 / judging.as_secs_f64().max(1e-9)) as u64;
    let document = json!({
        "schema": SCHEMA, "runs": runs, "steps": steps, "events": events, "refused": refused,
        "reordered": reordered, "fingerprint": fingerprint, "seconds": seconds,
        "judged_per_second": rate, "clients": clients, "failures_tried": reach.tried,
    });

    let mut text = format!(
        "{runs} runs, {steps} steps, {events} events, {refused} runs rejected, {reordered} \
         reordered, fingerprint {fingerprint}  {seconds:.1} s, {rate} events validated per CPU \
         second\n"
    );
    if args.clients {
        let _ = writeln!(
            text,
            "consumers polled after {looked} steps, {acknowledged} records were acknowledged, \
             {anomalies} anomalies"
        );
    }
    text += &wrap("failures tried: ", &named(&reach.tried));

    // Runs that pass are still vacuous if they have not tried the failures that were requested.
    let verdict = Verdict::of((refused + anomalies > 0).then_some(DIFFERS));
    let remedy = "give more --runs or --steps, or other bounds";
    Ok(verdict.reaching(&reach, &requested, remedy).report(args.format, &text, &document))
}

/// Compares the coverage of the two schedules over the same number of steps.
fn compare_coverage(args: &Args, bounds: &[Bounds]) -> Result<u8, Failure> {
    let mut random = Coverage::default();
    let mut guided = Coverage::default();
    // The steps of all runs are divided evenly among the bounds.
    let steps = args.steps * args.runs as usize / bounds.len();
    for (seed, bounds) in (args.seed..).zip(bounds) {
        let failed = |error| Failure::internal(seed, &error);
        // `Chance` picks each step at random, and `Unseen` steers towards a class not yet covered.
        measure(bounds, Schedule::Chance, seed, steps, &mut random).map_err(failed)?;
        measure(bounds, Schedule::Unseen, seed, steps, &mut guided).map_err(failed)?;
    }

    // Outside a checkout there is no core set to compare with.
    let core = current_dir().ok().and_then(|here| core_set::committed(&here).ok());
    let core = core.unwrap_or_default();
    let classes_in_core = |coverage: &Coverage| coverage.classes.intersection(&core).count();
    let as_json = |coverage: &Coverage| {
        json!({
            "steps": coverage.steps,
            "kinds": coverage.kinds.len(),
            "classes": coverage.classes.len(),
            "of_core_set": classes_in_core(coverage),
        })
    };
    let as_text = |coverage: &Coverage| {
        format!(
            "{} steps, {} of {} kinds, {} classes of steps, {} of the {} of the core set",
            coverage.steps,
            coverage.kinds.len(),
            ActionKind::NAMES.len(),
            coverage.classes.len(),
            classes_in_core(coverage),
            core.len(),
        )
    };

    let text = match args.format {
        Format::Json => json!({
            "schema": "klog-conform-coverage/1",
            "core_set": core.len(),
            "blind": as_json(&random),
            "guided": as_json(&guided),
            "exit": 0,
        })
        .to_string(),
        Format::Human => format!("random: {}\nguided: {}", as_text(&random), as_text(&guided)),
    };
    Ok(exit_after_output(print_text(&(text + "\n")), 0))
}
