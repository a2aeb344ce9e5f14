//! `conform chaos`: runs real brokers under faults, and reports client anomalies and events that
//! the model rejects.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::value_parser;
use klog_check::cli::invocation::{IS_RELEASE, quoted};
use klog_sim::chaos::{self, Counts, Finding, Launcher, Options, Report, Schedule};
use serde_json::json;

use super::runs::{self, RunResult, create_writable, fail, in_parallel, name, reach};
use super::runs::{summary, unwritable, verdict};
use super::shared::{Format, complain, print_text};

/// The default number of runs. Seven real runs cover every episode.
const DEFAULT_RUNS: u64 = 7;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub runs: runs::Args,
    /// Multiply every timer and wait by N, so that brokers on a slow machine do not keep timing out
    /// [default: 1, or 3 in a debug build].
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=20))]
    #[arg(help_heading = "On this machine")]
    slowdown: Option<u8>,
}

/// The arguments of `conform chaos-broker`, the hidden command that runs one broker.
#[derive(Debug, clap::Args)]
pub struct BrokerArgs {
    #[cfg(feature = "mutants")]
    #[arg(long)]
    mutant: Vec<String>,
    settings: PathBuf,
}

pub fn run_broker(args: &BrokerArgs) -> u8 {
    #[cfg(feature = "mutants")]
    if !args.mutant.is_empty()
        && let Err(what) =
            super::shared::faults(&args.mutant).and_then(|on| crate::mutants::activate(&on))
    {
        return complain(&what);
    }
    match chaos::serve(&args.settings) {
        Ok(()) => 0,
        Err(what) => fail(&what),
    }
}

/// The settings that all runs of one command share.
pub struct Plan<'a> {
    pub args: &'a runs::Args,
    slowdown: u8,
    schedule: Option<Schedule>,
    out: PathBuf,
    program: PathBuf,
}

pub fn run(args: &Args) -> u8 {
    let plan = match Plan::new(args) {
        Ok(plan) => plan,
        Err(what) => return complain(&what),
    };
    let args = plan.args;

    let started = Instant::now();
    let count = args.runs.unwrap_or(if plan.schedule.is_some() { 1 } else { DEFAULT_RUNS });
    let runs = plan.in_parallel("runs", count, |nth| {
        // The brokers get no mutant flags, and every run's logs are validated against the model. A
        // run has a `folder` only if it has failed, or with `--keep`.
        let run = plan.run(nth, &[], |_| true)?;
        if args.format == Format::Human && run.folder.is_some() {
            // Ignore a write error here: printing the summary will hit it again and report it.
            drop(print_text(&plan.describe(&run)));
        }
        Ok(run)
    });
    let runs = match runs {
        Ok(runs) => runs,
        Err(what) => return fail(&what),
    };

    let mut total = Counts::default();
    for run in &runs {
        total += run.report.counts;
    }
    let seconds = started.elapsed().as_secs_f64();
    let runs: Vec<_> = runs.iter().collect();
    let document = json!({
        "schema": "klog-conform-chaos/1",
        "total": total,
        "failures_tried": reach(&runs).tried,
        "runs": runs,
        "seconds": seconds,
    });
    let verdict = verdict(args, &runs);
    verdict.report(args.format, &summary(&verdict, &runs, &total, seconds), &document)
}

impl<'a> Plan<'a> {
    pub fn new(Args { runs: args, slowdown }: &'a Args) -> Result<Self, String> {
        let slowdown = slowdown.unwrap_or(if IS_RELEASE { 1 } else { 3 });
        let schedule = args.schedule.as_deref().map(Schedule::read).transpose()?;
        // Generating a schedule rejects an unknown episode before any run starts.
        chaos::generate_only(0, &args.episode)?;

        let out = args.out.clone().unwrap_or_else(std::env::temp_dir);
        let canonical = create_writable(&out).and_then(|()| out.canonicalize());
        let canonical = canonical.map_err(|error| unwritable(&out, &error))?;
        // The path goes into a broker's settings, where a comma or a line break would end it.
        if canonical.to_str().is_none_or(|path| path.contains([',', '\n', '\r'])) {
            let shown = canonical.to_string_lossy().escape_debug().to_string();
            return Err(format!("{shown}: not a valid `log.dirs` path; give another with --out"));
        }

        let program = std::env::current_exe()
            .map_err(|error| format!("cannot find this executable: {error}; build it again"))?;
        Ok(Self { args, slowdown, schedule, out, program })
    }

    pub fn in_parallel<T: Send>(
        &self,
        what: &str,
        count: u64,
        job: impl Fn(u64) -> io::Result<T> + Sync,
    ) -> Result<Vec<T>, String> {
        in_parallel(self.args, what, count, job, |_| false).map_err(|error| {
            format!("a run in {}: {error}; free some space, or lower --jobs", self.out.display())
        })
    }

    /// Executes one run, passing `flags` to each broker. Validates the process logs against the
    /// model if `is_judged` returns true.
    pub fn run(
        &self,
        nth: u64,
        flags: &[&str],
        is_judged: impl Fn(&Report) -> bool,
    ) -> io::Result<RunResult> {
        let schedule = self.nth_schedule(nth)?;
        let Schedule { seed, brokers, .. } = schedule;
        let prefix = format!("chaos-{seed}-");
        let folder = tempfile::Builder::new().prefix(&prefix).tempdir_in(&self.out)?;

        let arguments = ["chaos-broker"].iter().chain(flags).map(ToString::to_string).collect();
        let launcher = Launcher { program: self.program.clone(), arguments };
        let patience = Duration::from_secs(self.args.patience.into());
        let options = Options { launcher, patience, slowdown: self.slowdown };

        // This starts the brokers, causes the failures, and checks what the clients saw. `judge`
        // then adds a finding if the model does not allow the events that the brokers logged.
        let (mut report, reach) = chaos::run_with_reach(&schedule, folder.path(), &options)?;
        if is_judged(&report) {
            report.judge(folder.path());
        }

        // Only a mutant's brokers get flags, and its runs are expected to fail.
        let has_failed_unexpectedly = flags.is_empty() && !report.findings.is_empty();
        let is_kept = self.args.keep || has_failed_unexpectedly;
        let folder = is_kept.then(|| folder.keep().display().to_string());

        // An episode is a series of failures, so the schedule says which kinds it has.
        let is_asked_for = self.schedule.is_some() || !self.args.episode.is_empty();
        let requested = reach.planned.iter().filter(|_| is_asked_for).map(ToString::to_string);
        Ok(RunResult { seed, brokers, report, folder, requested: requested.collect(), reach })
    }

    /// The schedule of `--schedule`, or else the one that this run's seed generates.
    fn nth_schedule(&self, nth: u64) -> io::Result<Schedule> {
        if let Some(schedule) = &self.schedule {
            return Ok(schedule.clone());
        }
        let seed = self.args.seed.wrapping_add(nth);
        if self.args.episode.is_empty() {
            Ok(chaos::generate(seed))
        } else {
            chaos::generate_only(seed, &self.args.episode).map_err(io::Error::other)
        }
    }

    /// Describes a run whose folder was kept, and says how to repeat it if it failed.
    fn describe(&self, run: &RunResult) -> String {
        let RunResult { seed, brokers, report, folder, .. } = run;
        let verdict = run.result(self.args);
        let folder = folder.as_deref().unwrap_or_default();
        let mut text = format!("seed {seed}, {brokers} brokers: {verdict}; kept in {folder}\n");
        for Finding { kind, text: what } in &report.findings {
            let _ = writeln!(text, "  {}: {what}", name(*kind));
        }

        if run.has_failed() {
            let program = quoted(&self.program);
            let file = quoted(&Path::new(folder).join(chaos::SCHEDULE_FILE));
            let _ = writeln!(text, "  again: {program} chaos --schedule {file} --runs 10");
        }
        text
    }
}
