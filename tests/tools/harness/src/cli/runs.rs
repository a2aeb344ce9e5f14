//! The flags, verdict and summary of `conform simulate`.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::{fs, io};

use clap::value_parser;
use klog_sim::reach::{Reach, named};
use klog_sim::report::{Counts, Finding, Kind, Report};
use klog_terminal::parallel::{parallel_map, threads};
use klog_terminal::screen::wrap;
use klog_terminal::ticker;
use klog_trace::usage::print_error;
use serde::Serialize;

use super::shared::{DIFFERS, Format, INTERNAL};
use super::verdict::Verdict;

#[derive(Debug, clap::Args)]
#[group(id = "run-flags")]
pub struct Args {
    /// The seed of the first run; later runs count up from it.
    #[arg(long, default_value = "0", help_heading = "What happens in a run")]
    pub seed: u64,
    /// Repeat the schedule.jsonl of an earlier run, instead of generating a schedule from a seed.
    #[arg(long, value_name = "FILE", conflicts_with = "seed")]
    #[arg(help_heading = "What happens in a run")]
    pub schedule: Option<PathBuf>,
    /// Allow only this episode of failures; repeatable [default: the seed chooses].
    #[arg(long, value_name = "NAME", conflicts_with = "schedule")]
    #[arg(help_heading = "What happens in a run")]
    pub episode: Vec<String>,
    /// The number of runs.
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=1_000_000))]
    #[arg(default_value = "1", help_heading = "What happens in a run")]
    pub runs: u64,
    /// The number of parallel runs [default: one per core].
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=64))]
    #[arg(help_heading = "On this machine")]
    pub jobs: Option<u16>,
    /// Keep each run's folder here [default: the temporary folder].
    #[arg(long, value_name = "DIR", help_heading = "On this machine")]
    pub out: Option<PathBuf>,
    /// Also keep the folders of passing runs.
    #[arg(long, help_heading = "On this machine")]
    pub keep: bool,
    /// How long a healed cluster may take to recover before the run fails.
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    #[arg(help_heading = "On this machine")]
    pub patience: u16,
    /// The output format.
    #[arg(long, default_value = "human")]
    pub format: Format,
}

/// Prints an error that is no fault of the command line, and returns its exit code.
pub fn fail(what: &str) -> u8 {
    print_error(what);
    INTERNAL
}

#[derive(Serialize)]
pub struct RunResult {
    pub seed: u64,
    pub brokers: u8,
    #[serde(flatten)]
    pub report: Report,
    /// The run's folder, if it was kept.
    pub folder: Option<String>,
    #[serde(skip)]
    pub reach: Reach,
    /// The kinds of failure that the user has asked for. Those that a seed chooses do not count.
    #[serde(skip)]
    pub requested: Vec<String>,
}

impl RunResult {
    pub fn has_failed(&self) -> bool {
        !self.report.findings.is_empty()
    }

    /// The verdict on this run alone, for the middle of a line.
    pub fn result(&self, args: &Args) -> &'static str {
        match verdict(args, &[self]) {
            Verdict::Passed => "passed",
            other => other.word(),
        }
    }
}

/// The failures that these runs planned and tried, taken together.
pub fn reach(runs: &[&RunResult]) -> Reach {
    let mut total = Reach::default();
    for run in runs {
        total.add(&run.reach);
    }
    total
}

/// The verdict on these runs, which must have tried the failures that the user asked for.
pub fn verdict(args: &Args, runs: &[&RunResult]) -> Verdict {
    let reach = reach(runs);
    let requested = runs.iter().flat_map(|run| &run.requested).map(String::as_str).collect();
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

/// Creates a folder if it is missing, and checks that folders can be created in it.
pub fn create_writable(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    tempfile::tempdir_in(folder).map(drop)
}

pub fn unwritable(folder: &Path, error: &io::Error) -> String {
    format!("{}: {error}; name a folder that you can write to with --out", folder.display())
}

/// Runs `--runs` jobs in parallel, and returns their results in order. No job starts after an
/// error.
pub fn in_parallel<T: Send, E: Send>(
    args: &Args,
    job: impl Fn(u64) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let first_error = AtomicUsize::new(usize::MAX);
    let done = AtomicUsize::new(0);

    let count = args.runs;
    let order: Vec<_> = (0..count as usize).collect();
    let results = parallel_map(threads(args.jobs), "runs", &order, |nth| {
        let result = (nth <= first_error.load(SeqCst)).then(|| job(nth as u64))?;
        if result.is_err() {
            first_error.fetch_min(nth, SeqCst);
        }
        ticker::status(format!("{} of {count} runs are done", done.fetch_add(1, SeqCst) + 1));
        Some(result)
    });
    results.into_iter().collect()
}

pub fn name(kind: Kind) -> &'static str {
    match kind {
        Kind::Lost => "acknowledged records lost",
        Kind::Anomaly => "clients saw",
        Kind::Unexplained => "rejected by the model",
        Kind::BrokerFailed => "a broker failed",
        Kind::Stalled => "stalled",
    }
}

pub fn summary(verdict: &Verdict, runs: &[&RunResult], total: &Counts, seconds: f64) -> String {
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
