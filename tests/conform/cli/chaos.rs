//! `conform chaos`: runs real brokers under faults, and reports client anomalies and events that
//! the model rejects.
//!
//! A *schedule* lists the failures of one run, such as kills and cut links. It is generated from a
//! seed, out of *episodes*, which are named series of failures. A run's *reach* says which kinds of
//! failure it planned, and which it really tried. A run that has tried none is *vacuous*, and does
//! not pass. A *mutant* is a build of the broker with a known bug switched on.

#[cfg(feature = "mutants")]
mod mutants;
mod simulated;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use clap::value_parser;
use klog_check::cli::invocation::{IS_RELEASE, quoted};
use klog_check::screen::wrap;
use klog_sim::chaos::{self, Counts, Finding, Kind, Launcher, Options, Report, Schedule};
use klog_sim::reach::{Reach, named};
use klog_sim::simulator::EVERYTHING;
use klog_terms::usage::print_error;
use serde::Serialize;
use serde_json::json;

use super::{DIFFERS, Format, INTERNAL, Verdict, complain, print_text, progress};

/// The default number of runs. Seven real runs cover every episode.
const DEFAULT_RUNS: u64 = 7;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Run the brokers in one thread, on a simulated clock, network and disk. A seed then repeats a
    /// run exactly, --episode names a kind of failure, and --patience counts simulated seconds.
    #[arg(long, conflicts_with = "slowdown", help_heading = "What happens in a run")]
    simulated: bool,
    /// The seed of the first run; later runs count up from it.
    #[arg(long, default_value = "0", help_heading = "What happens in a run")]
    seed: u64,
    /// Repeat the schedule.jsonl of an earlier run, instead of generating a schedule from a seed.
    #[arg(long, value_name = "FILE", conflicts_with = "seed")]
    #[arg(help_heading = "What happens in a run")]
    schedule: Option<PathBuf>,
    /// Run only this episode (a series of failures, such as `storm`); repeatable [default: three
    /// per run, chosen by the seed].
    #[arg(long, value_name = "NAME", conflicts_with = "schedule")]
    #[arg(help_heading = "What happens in a run")]
    episode: Vec<String>,
    /// The number of runs. Seven real runs cover every episode [default: 7; for a mutant up to 28,
    /// or up to 200 with --simulated].
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=1_000_000))]
    #[arg(help_heading = "What happens in a run")]
    runs: Option<u64>,
    /// The number of parallel runs [default: one per core].
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=64))]
    #[arg(help_heading = "On this machine")]
    jobs: Option<u16>,
    /// Create each run's folder here; tmpfs is fastest [default: the temporary folder].
    #[arg(long, value_name = "DIR", help_heading = "On this machine")]
    out: Option<PathBuf>,
    /// Also keep the folders of passing runs and of mutant runs.
    #[arg(long, help_heading = "On this machine")]
    keep: bool,
    /// How long a healed cluster may take to recover before the run fails.
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    #[arg(help_heading = "On this machine")]
    patience: u16,
    /// Multiply every timer and wait by N, so that brokers on a slow machine do not keep timing out
    /// [default: 1, or 3 in a debug build].
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=20))]
    #[arg(help_heading = "On this machine")]
    slowdown: Option<u8>,
    #[cfg(feature = "mutants")]
    #[command(flatten)]
    mutants: mutants::Args,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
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
    if let Err(what) = mutants::activate(&args.mutant) {
        return complain(&what);
    }
    match chaos::serve(&args.settings) {
        Ok(()) => 0,
        Err(what) => fail(&what),
    }
}

/// Prints an error that is no fault of the command line, and returns its exit code.
fn fail(what: &str) -> u8 {
    print_error(what);
    INTERNAL
}

/// The settings that all runs of one command share.
struct Plan<'a> {
    args: &'a Args,
    schedule: Option<Schedule>,
    out: PathBuf,
    program: PathBuf,
}

#[derive(Serialize)]
struct RunResult {
    seed: u64,
    brokers: u8,
    #[serde(flatten)]
    report: Report,
    /// The run's folder, if it was kept.
    folder: Option<String>,
    #[serde(skip)]
    reach: Reach,
}

impl RunResult {
    fn has_failed(&self) -> bool {
        !self.report.findings.is_empty()
    }

    /// The verdict on this run alone, for the middle of a line.
    fn result(&self, args: &Args) -> &'static str {
        match verdict(args, &[self]) {
            Verdict::Passed => "passed",
            other => other.word(),
        }
    }
}

/// The failures that these runs planned and tried, taken together.
fn reach(runs: &[&RunResult]) -> Reach {
    let mut total = Reach::default();
    for run in runs {
        total.add(&run.reach);
    }
    total
}

/// The verdict on these runs, which must have tried the failures that the user asked for.
///
/// The failures that a seed chooses do not count as asked for. Neither do those of a simulated
/// `--schedule`, because it must give the same verdict as the seed that it came from.
fn verdict(args: &Args, runs: &[&RunResult]) -> Verdict {
    let reach = reach(runs);
    // A simulated episode is itself a kind of failure, except for `everything`, which lets the seed
    // choose more. A real episode is a series, so its schedule says which kinds it has.
    let requested = if args.simulated {
        args.episode.iter().map(String::as_str).filter(|name| *name != EVERYTHING).collect()
    } else if args.schedule.is_some() || !args.episode.is_empty() {
        reach.planned.clone()
    } else {
        BTreeSet::new()
    };
    let remedy = match args.schedule {
        Some(_) => "change the schedule",
        None => "give more --runs, or another --episode",
    };

    let findings = runs.iter().flat_map(|run| &run.report.findings);
    // Any finding, such as a lost record or a stall, fails the command. Without one, `reaching`
    // still requires an acknowledged record, and every requested kind of failure.
    Verdict::of(findings.map(|_| DIFFERS))
        .reaching(&reach, &requested, remedy)
        .vacuous_if(reach.tried.is_empty(), &format!("no failure happened; {remedy}"))
}

pub fn run(args: &Args) -> u8 {
    if args.simulated {
        return simulated::run(args);
    }
    let plan = match Plan::new(args) {
        Ok(plan) => plan,
        Err(what) => return complain(&what),
    };
    #[cfg(feature = "mutants")]
    if args.mutants.are_asked() {
        return mutants::run(&plan);
    }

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
    fn new(args: &'a Args) -> Result<Self, String> {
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
        Ok(Self { args, schedule, out, program })
    }

    fn in_parallel<T: Send>(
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
    fn run(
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
        let slowdown = self.args.slowdown.unwrap_or(if IS_RELEASE { 1 } else { 3 });
        let options = Options { launcher, patience, slowdown };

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
        Ok(RunResult { seed, brokers, report, folder, reach })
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

/// Creates a folder if it is missing, and checks that folders can be created in it.
fn create_writable(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    tempfile::tempdir_in(folder).map(drop)
}

fn unwritable(folder: &Path, error: &io::Error) -> String {
    format!("{}: {error}; name a folder that you can write to with --out", folder.display())
}

/// Runs `count` jobs in parallel. Returns their results in order, up to the first for which
/// `is_last` is true. No job starts after that result or after an error. `what` is the word for the
/// jobs in the progress line.
fn in_parallel<T: Send, E: Send>(
    args: &Args,
    what: &str,
    count: u64,
    job: impl Fn(u64) -> Result<T, E> + Sync,
    is_last: impl Fn(&T) -> bool + Sync,
) -> Result<Vec<T>, E> {
    let next_job = AtomicU64::new(0);
    let done = Mutex::new(Vec::new());
    let stops_work = |result: &Result<T, E>| match result {
        Ok(value) => is_last(value),
        Err(_) => true,
    };
    let work = || {
        loop {
            let nth = next_job.fetch_add(1, Ordering::SeqCst);
            if nth >= count {
                break;
            }
            let result = job(nth);
            if stops_work(&result) {
                next_job.store(count, Ordering::SeqCst);
            }

            let mut done = done.lock().expect("no job panics");
            done.push((nth, result));
            progress::status(format!("{} of {count} {what} are done", done.len()));
        }
    };

    let threads = args.jobs.map_or_else(super::cores, usize::from);
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });

    // Later jobs may have been running when the work was stopped. Drop their results, so that the
    // output does not depend on the timing of the threads.
    let mut done = done.into_inner().expect("no job panics");
    done.sort_by_key(|(nth, _)| *nth);
    if let Some(last) = done.iter().position(|(_, result)| stops_work(result)) {
        done.truncate(last + 1);
    }
    done.into_iter().map(|(_, result)| result).collect()
}

fn name(kind: Kind) -> &'static str {
    match kind {
        Kind::Lost => "acknowledged records lost",
        Kind::Anomaly => "clients saw",
        Kind::Unexplained => "rejected by the model",
        Kind::BrokerFailed => "a broker failed",
        Kind::Stalled => "stalled",
    }
}

fn summary(verdict: &Verdict, runs: &[&RunResult], total: &Counts, seconds: f64) -> String {
    let runs_with = |kind| {
        let is_of_kind = |finding: &Finding| finding.kind == kind;
        runs.iter().filter(|run| run.report.findings.iter().any(is_of_kind)).count()
    };
    let runs_of_size = |brokers| runs.iter().filter(|run| run.brokers == brokers).count();
    let [three, four, five] = [3, 4, 5].map(runs_of_size);
    let failed = runs.iter().filter(|run| run.has_failed()).count();
    let all = runs.len();
    let word = match verdict.reason() {
        // A verdict with a reason has a line of its own.
        Some(_) => String::new(),
        None => format!("{}: ", verdict.word()),
    };

    let lines = [
        format!(
            "{word}{failed} of {all} runs failed, in {seconds:.0} s ({three} had three \
             brokers, {four} had four, {five} had five)"
        ),
        format!(
            "records  {} sent, {} acknowledged with acks=all, {} polled",
            total.records_sent, total.records_acknowledged, total.records_polled
        ),
        format!(
            "clients  {} retries recognised, {} deletions, {} offset commits",
            total.retries, total.deletions, total.offset_commits
        ),
        format!(
            "brokers  {} kills, {} power losses ({} records cut), {} pauses, {} shutdowns",
            total.kills, total.power_losses, total.records_cut, total.pauses, total.shutdowns
        ),
        format!(
            "failures {} full disks, {} failed flushes, {} bad links, {} changes of min ISR",
            total.full_disks, total.failed_flushes, total.link_faults, total.min_isr_changes
        ),
        format!(
            "model    {} events checked against it, including {} elections",
            total.events, total.elections
        ),
        losses(total.records_lost, &reach(runs)),
        format!(
            "runs with an unexplained event: {}, an anomaly: {}, a failed broker: {}, a stall: {}",
            runs_with(Kind::Unexplained),
            runs_with(Kind::Anomaly),
            runs_with(Kind::BrokerFailed),
            runs_with(Kind::Stalled)
        ),
    ];
    lines.join("\n") + "\n"
}

/// Counts the lost records, and names the failures that could have lost some.
fn losses(lost: u64, reach: &Reach) -> String {
    let mut text = format!("acknowledged records lost: {lost}\n");
    text += &wrap("  failures tried: ", &named(&reach.tried));
    let missed = reach.missed(&reach.planned);
    if !missed.is_empty() {
        text += &wrap("  planned, but not tried: ", &missed.join(", "));
    }
    text.trim_end().to_owned()
}
