//! `conform simulate`: runs seeds in the simulator, and explains the first failed run.
//!
//! An excused loss, for which no broker is to blame, does not fail the run.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use klog_sim::report::{Counts, Finding, Report, SCHEDULE_FILE};
use klog_sim::simulator::{self, EVERYTHING, Outcome, Plan, Survival};
use klog_terminal::arguments::quoted;
use klog_terminal::ticker;
use serde::Serialize;
use serde_json::json;

use super::runs::{Args, RunResult, create_writable, fail, in_parallel, name, reach};
use super::runs::{summary, unwritable, verdict};
use super::shared::{Format, complain};

/// The number of failed runs that are listed and keep their folder. The others can be repeated from
/// their seeds.
const MAX_LISTED_FAILURES: usize = 8;

/// The default value of `--patience`.
const DEFAULT_PATIENCE_SECONDS: u16 = 60;

const EXCUSED: &str =
    "records with no copy left, or lost in a forced election, are GONE but not counted as lost\n";

/// The settings that all runs of one command share.
pub struct Simulation<'a> {
    pub args: &'a Args,
    /// The plan of `--schedule`, which then replaces those of the seeds.
    plan: Option<Plan>,
    /// The folder in which kept runs get their own folders.
    out: PathBuf,
}

#[derive(Serialize)]
pub struct SimulatedRun {
    #[serde(flatten)]
    pub result: RunResult,
    simulated_seconds: f64,
    /// A hash of all network and disk writes, which is equal for identical runs.
    digest: String,
    #[serde(flatten)]
    survival: Survival,
    /// How often the brokers reached each of their fixed limits, by name.
    limits_reached: BTreeMap<&'static str, u64>,
    /// The counts of client operations and observations, by name.
    #[serde(skip)]
    tally: BTreeMap<&'static str, u64>,
    #[serde(skip)]
    real_seconds: f64,
}

pub fn run(args: &Args) -> u8 {
    let simulation = match Simulation::new(args) {
        Ok(simulation) => simulation,
        Err(what) => return complain(&what),
    };

    let started = Instant::now();
    let failed_runs = AtomicUsize::new(0);
    let is_kept = |report: &Report| {
        if args.keep || args.out.is_some() {
            return true;
        }
        let has_failed = !report.findings.is_empty();
        has_failed && failed_runs.fetch_add(1, Ordering::SeqCst) < MAX_LISTED_FAILURES
    };

    // Only the first failed run is explained, so only its outcome is held. Runs finish in any
    // order, which is why a lower number replaces a higher one.
    let first_failure = Mutex::new(BTreeMap::new());
    let job = |nth| {
        let (run, outcome) = simulation.run(nth, is_kept)?;
        if run.result.has_failed() {
            let mut first_failure = first_failure.lock().expect("no job panics");
            first_failure.insert(nth, outcome);
            if first_failure.len() > 1 {
                first_failure.pop_last();
            }
        }
        Ok::<_, String>(run)
    };
    let runs = in_parallel(args, job);
    let seconds = started.elapsed().as_secs_f64();
    let mut runs = match runs {
        Ok(runs) => runs,
        Err(what) => return fail(&what),
    };

    let first_failure = first_failure.into_inner().expect("no job panics").into_values().next();
    simulation.conclude(&mut runs, first_failure, seconds)
}

impl<'a> Simulation<'a> {
    pub fn new(args: &'a Args) -> Result<Self, String> {
        let plan = args.schedule.as_deref().map(Plan::read).transpose()?;
        // Making a plan rejects an unknown episode before any run starts.
        Plan::of_seed(0, &args.episode)?;
        if let Some(out) = &args.out {
            create_writable(out).map_err(|error| unwritable(out, &error))?;
        }
        let out = args.out.clone().unwrap_or_else(std::env::temp_dir);
        Ok(Self { args, plan, out })
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(self.args.patience.into())
    }

    /// Simulates one run, and saves it in a folder if `is_kept` returns true for its report.
    pub fn run(
        &self,
        nth: u64,
        is_kept: impl Fn(&Report) -> bool,
    ) -> Result<(SimulatedRun, Outcome), String> {
        let plan = match &self.plan {
            Some(plan) => plan.clone(),
            None => Plan::of_seed(self.args.seed.wrapping_add(nth), &self.args.episode)?,
        };
        let seed = plan.seed();

        let started = Instant::now();
        let outcome =
            simulator::run(&plan, self.patience()).map_err(|why| format!("seed {seed}: {why}"))?;
        let real_seconds = started.elapsed().as_secs_f64();

        let folder = if is_kept(&outcome.report) { Some(self.keep(seed, &outcome)?) } else { None };
        // An episode is a kind of failure, except for `everything`, which lets the seed choose. A
        // `--schedule` requests nothing, so that it gives the verdict of its original seed.
        let mut requested = self.args.episode.clone();
        requested.retain(|name| name != EVERYTHING);

        let result = RunResult {
            requested,
            seed,
            brokers: plan.brokers(),
            report: outcome.report.clone(),
            folder,
            reach: outcome.reach.clone(),
        };
        let run = SimulatedRun {
            result,
            simulated_seconds: outcome.simulated.as_secs_f64(),
            digest: format!("{:016x}", outcome.digest),
            survival: outcome.survival,
            limits_reached: outcome.limits_reached.clone(),
            tally: outcome.tally.clone(),
            real_seconds,
        };
        Ok((run, outcome))
    }

    /// Saves the outcome in a new folder, and returns the folder's path.
    fn keep(&self, seed: u64, outcome: &Outcome) -> Result<String, String> {
        let prefix = format!("simulated-{seed}-");
        let folder = tempfile::Builder::new().prefix(&prefix).tempdir_in(&self.out);
        let folder = folder.map_err(|error| unwritable(&self.out, &error))?;
        outcome.keep(folder.path()).map_err(|error| unwritable(&self.out, &error))?;
        Ok(folder.keep().display().to_string())
    }

    /// Prints the summary as text or JSON, and returns the exit code. `seconds` is the wall time of
    /// the whole command, while `real_seconds` adds up the time of runs that went on in parallel.
    fn conclude(
        &self,
        runs: &mut [SimulatedRun],
        first_failure: Option<Outcome>,
        seconds: f64,
    ) -> u8 {
        // `total` adds up records and failures, and `tally` the clients' operations by name.
        let mut total = Counts::default();
        let mut tally = BTreeMap::<_, u64>::new();
        for run in &*runs {
            total += run.result.report.counts;
            for (name, count) in &run.tally {
                *tally.entry(*name).or_default() += count;
            }
        }
        let simulated_seconds: f64 = runs.iter().map(|run| run.simulated_seconds).sum();
        let real_seconds: f64 = runs.iter().map(|run| run.real_seconds).sum();
        let speed = simulated_seconds / real_seconds;

        let failures = if self.args.format == Format::Human {
            match self.list_runs(runs, first_failure) {
                Ok(text) => text,
                Err(what) => return fail(&what),
            }
        } else {
            String::new()
        };

        let results: Vec<_> = runs.iter().map(|run| &run.result).collect();
        // The runs pass if none has a finding, a record was acknowledged, and the failures that the
        // user asked for have happened.
        let verdict = verdict(self.args, &results);
        let at_limits = runs_at_limits(runs);
        let pace = format!("{speed:.0} times as fast as real time on each core");
        let mut text = summary(&verdict, &results, &total, seconds);
        text += &describe_extremes(runs, &at_limits);
        let _ = writeln!(text, "simulated time: {simulated_seconds:.0} s, {pace}");
        text += &failures;

        // For each counter of `Survival`, the document has the number of runs in which it is not 0.
        // `one_copy` counts near misses, and `forced_election` the operator's interventions. Each
        // of the others counts a case that the checks excuse, such as records without any copy
        // left, or deleted records that came back. docs/results.md reports them, so that a pass
        // cannot rest on excuses unseen.
        let count = |counter| runs_with(runs, counter);
        let document = json!({
            "schema": "klog-conform-chaos/1",
            "total": total,
            "failures_tried": reach(&results).tried,
            "work": tally,
            "runs_with_one_copy": count(|run| run.records_with_one_copy),
            "runs_with_no_copy": count(|run| run.records_with_no_copy),
            "runs_with_forced_election": count(|run| run.forced_elections),
            "runs_with_records_given_up": count(|run| run.records_given_up),
            "runs_with_batches_at_risk": count(|run| run.batches_at_risk_in_a_reassignment),
            "runs_with_records_after_a_destroyed_batch":
                count(|run| run.records_after_a_destroyed_batch),
            "runs_with_lowered_log_start": count(|run| run.lowered_log_starts),
            "runs_with_lowered_log_end": count(|run| run.lowered_log_ends),
            "runs_with_claimed_tail": count(|run| run.claimed_tails),
            "runs_with_inherited_compaction": count(|run| run.inherited_compactions),
            "runs_with_regained_front": count(|run| run.regained_fronts),
            "runs_with_finished_deletion": count(|run| run.finished_deletions),
            "runs_with_lost_producer_state": count(|run| run.lost_producer_states),
            "runs_with_lost_majority": count(|run| run.lost_majorities),
            "runs_with_outdated_logs": count(|run| run.outdated_logs),
            "runs_that_reached_a_limit": at_limits,
            "runs": runs,
            "seconds": seconds,
            "simulated_seconds": simulated_seconds,
            "times_real_time": speed,
        });
        verdict.report(self.args.format, &text, &document)
    }

    /// Returns the report lines for failed and kept runs, then the timeline of the first failed
    /// run.
    fn list_runs(
        &self,
        runs: &mut [SimulatedRun],
        mut first_failure: Option<Outcome>,
    ) -> Result<String, String> {
        let mut lines = String::new();
        let mut timeline = String::new();
        let mut failed = 0;
        for SimulatedRun { result: run, .. } in runs {
            let Some(finding) = run.report.findings.first().cloned() else {
                if let Some(folder) = &run.folder {
                    let result = run.result(self.args);
                    let _ = writeln!(lines, "seed {}: {result}; kept in {folder}", run.seed);
                }
                continue;
            };
            failed += 1;
            if failed > MAX_LISTED_FAILURES {
                continue;
            }

            if let Some(outcome) = first_failure.take() {
                // The failed runs that finished first were kept, and this may not be one of them.
                if run.folder.is_none() {
                    run.folder = Some(self.keep(run.seed, &outcome)?);
                }
                timeline = self.describe(run, outcome)?;
            } else {
                let line = format!("seed {}: FAILED; {}", run.seed, sentence(&finding));
                let shortened: String = line.chars().take(100).collect();
                let _ = writeln!(lines, "{shortened}");
            }
        }

        if failed > MAX_LISTED_FAILURES {
            let unlisted = failed - MAX_LISTED_FAILURES;
            let _ = writeln!(lines, "{unlisted} more failed; --format json lists them");
        }
        Ok(lines + &timeline)
    }

    /// Returns the timeline of a failed run. A run generated from a seed is shrunk first, and the
    /// shrunk run is saved in the subfolder `shrunk`.
    fn describe(&self, run: &RunResult, mut outcome: Outcome) -> Result<String, String> {
        let seed = run.seed;
        let folder = run.folder.as_deref().unwrap_or_default();
        let mut text = format!("\nseed {seed}: FAILED; kept in {folder}\n");
        let again = match &self.args.schedule {
            Some(file) => self.command_for_schedule(file),
            None => self.command_for_seed(seed),
        };
        let mut commands = format!("again: {again}\n");

        ticker::status(format!("shrinking seed {seed}"));
        // A plan from `--schedule` is shown as the user gave it.
        if self.plan.is_none()
            && let Some(shrunk) = simulator::shrink(&outcome, self.patience())
        {
            let subfolder = Path::new(folder).join("shrunk");
            shrunk.keep(&subfolder).map_err(|error| unwritable(&subfolder, &error))?;
            let command = self.command_for_schedule(&subfolder.join(SCHEDULE_FILE));
            let _ = writeln!(commands, "shrunk: {command}");
            text += "shrunk to ";
            outcome = shrunk;
        }

        text += &outcome.story();
        for finding in outcome.report.findings.iter().take(3) {
            let _ = writeln!(text, "{}", sentence(finding));
        }
        Ok(text + &commands)
    }

    /// The command that repeats the run of this seed.
    fn command_for_seed(&self, seed: u64) -> String {
        let mut command = self.base_command();
        for episode in &self.args.episode {
            let _ = write!(command, " --episode {episode}");
        }
        format!("{command} --seed {seed}")
    }

    /// The command that repeats the run in this file.
    fn command_for_schedule(&self, file: &Path) -> String {
        format!("{} --schedule {}", self.base_command(), quoted(file))
    }

    /// The start of a command that repeats a run. It leaves out the default `--patience`.
    fn base_command(&self) -> String {
        let program = std::env::args_os().next().map_or("conform".into(), PathBuf::from);
        let mut command = format!("{} simulate", quoted(&program));
        if self.args.patience != DEFAULT_PATIENCE_SECONDS {
            let _ = write!(command, " --patience {}", self.args.patience);
        }
        command
    }
}

fn sentence(Finding { kind, text }: &Finding) -> String {
    format!("{}: {text}", name(*kind))
}

/// Counts the runs in which this counter is not zero.
fn runs_with(runs: &[SimulatedRun], counter: fn(Survival) -> u64) -> usize {
    runs.iter().filter(|run| counter(run.survival) > 0).count()
}

/// Says how many runs came close to losing records or lost some with an excuse, and how many of the
/// brokers' fixed limits were reached.
fn describe_extremes(runs: &[SimulatedRun], at_limits: &BTreeMap<&'static str, u64>) -> String {
    let one_copy = runs_with(runs, |run| run.records_with_one_copy);
    let no_copy = runs_with(runs, |run| run.records_with_no_copy);
    let forced = runs_with(runs, |run| run.forced_elections);
    let given_up = runs_with(runs, |run| run.records_given_up);
    let at_risk = runs_with(runs, |run| run.batches_at_risk_in_a_reassignment);
    let unjudged = runs_with(runs, |run| run.lost_majorities);
    let limits_reached = at_limits.values().filter(|count| **count > 0).count();

    let mut text = format!(
        "runs in which a record had one copy left: {one_copy}, no copy left: {no_copy}\n\
         runs with a forced election: {forced}, in which it lost records: {given_up}\n\
         runs in which a dropped replica put a damaged batch outside the guarantee: {at_risk}\n\
         runs that lost most voters, which the model does not judge: {unjudged}\n\
         fixed limits that some run reached: {limits_reached} of {}\n",
        at_limits.len(),
    );
    if no_copy + given_up > 0 {
        text += EXCUSED;
    }
    text
}

/// Counts the runs that have reached each of the brokers' fixed limits.
fn runs_at_limits(runs: &[SimulatedRun]) -> BTreeMap<&'static str, u64> {
    let mut counts = BTreeMap::new();
    for (limit, times) in runs.iter().flat_map(|run| &run.limits_reached) {
        // A limit that no run has reached is listed too, with a count of zero.
        let count = counts.entry(*limit).or_default();
        if *times > 0 {
            *count += 1;
        }
    }
    counts
}
