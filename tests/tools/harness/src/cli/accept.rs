//! `conform accept`: validates process logs against the model.
//!
//! A *run* is a set of logs, one for each process of a cluster.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use klog_model::Protocol;
use klog_search::memory;
use klog_search::system::System;
use klog_sim::judge::{self, Allowed, JudgeError};
use klog_sim::report::PROCESS_LOGS;
use klog_terminal::ticker;
use klog_trace::usage::{plain_text, print_error};
use serde::Serialize;

use super::shared::{DIFFERS, Format, USAGE};
use super::verdict::Verdict;
use crate::logs_v1::logs::{Log, Run};
use crate::logs_v1::validator::{Validator, Verdict as Validation};

/// The memory for the logs of a run that cannot be read line by line.
const MEMORY: u64 = 4 << 30;

/// Decoding and parsing such a log takes about this many times its size.
const OVERHEAD: u64 = 4;

/// The judge reads a log line by line if its first line ends within this many bytes.
const FRONT: u64 = 1 << 16;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The log files of one run, a folder with them, or a folder of such folders.
    #[arg(required = true)]
    logs: Vec<PathBuf>,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
}

#[derive(Debug, Default, Serialize)]
struct Document {
    schema: &'static str,
    runs: usize,
    allowed: usize,
    refused: Vec<RunFailure>,
    events: usize,
    /// The statistics of each run of real processes that passed validation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    clusters: Vec<Allowed>,
    /// Events parsed and validated per second.
    events_per_second: u64,
    seconds: f64,
    /// Whether a record was acknowledged in a run that the model allows.
    #[serde(skip)]
    has_acknowledged: bool,
}

#[derive(Debug, Serialize)]
struct RunFailure {
    run: String,
    what: String,
    #[serde(skip)]
    exit: u8,
}

pub fn run(args: &Args) -> u8 {
    let schema = "klog-conform-accept/1";
    let mut document = Document { schema, ..Document::default() };
    let runs = match find_runs(&args.logs) {
        Ok(runs) => runs,
        Err(what) => return super::shared::complain(&what),
    };

    let started = Instant::now();
    for files in &runs {
        ticker::status(format!("run {}", document.runs + 1));
        if let Err(what) = require_room(files.iter().filter(|file| !is_plain(file))) {
            report_unreadable(&mut document, files, &what);
        } else if files.iter().any(|file| judge::is_brokers_log(file)) {
            judge_one(&mut document, files);
        } else {
            validate_one(&mut document, files);
        }
    }

    document.seconds = started.elapsed().as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "only for display")]
    let rate = document.events as f64 / document.seconds.max(0.01);
    document.events_per_second = rate as u64;
    // This prints the text or the JSON document, and returns the exit code.
    verdict(&document).report(args.format, &describe(&document), &document)
}

fn verdict(document: &Document) -> Verdict {
    let why_vacuous =
        "no record was acknowledged with acks=all in these logs; produce some during the run";
    Verdict::of(document.refused.iter().map(|run| run.exit))
        .vacuous_if(!document.has_acknowledged, why_vacuous)
}

/// The files of each run. The files that are named directly form one run, which comes first. The
/// logs in a named folder form another, and so do those in each of its subfolders.
fn find_runs(paths: &[PathBuf]) -> Result<Vec<Vec<PathBuf>>, String> {
    let mut named_files = Vec::new();
    let mut runs = Vec::new();
    for path in paths {
        if !path.is_dir() {
            named_files.push(path.clone());
            continue;
        }

        let (folders, logs): (Vec<_>, Vec<_>) =
            entries(path)?.into_iter().partition(|entry| entry.is_dir());
        if !logs.is_empty() {
            runs.push(logs);
        }
        for folder in folders {
            runs.push(logs_in(&folder)?);
        }
    }

    if !named_files.is_empty() {
        runs.insert(0, named_files);
    }
    Ok(runs)
}

/// The subfolders and logs in a folder, sorted. Fails if there are none.
fn entries(folder: &Path) -> Result<Vec<PathBuf>, String> {
    // The folder of a simulated run also has its schedule.
    let process_logs = folder.join(PROCESS_LOGS);
    let folder = if process_logs.is_dir() { &process_logs } else { folder };

    let unreadable =
        |error| format!("{}: {error}; name a folder that can be read", folder.display());
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        if path.is_dir() || path.extension().is_some_and(|suffix| suffix == "jsonl") {
            found.push(path);
        }
    }

    found.sort();
    if found.is_empty() {
        let shown = folder.display();
        return Err(format!(
            "{shown}: no logs (*.jsonl); write some with `conform simulate --out`"
        ));
    }
    Ok(found)
}

fn logs_in(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let mut logs = entries(folder)?;
    logs.retain(|path| !path.is_dir());
    if logs.is_empty() {
        return Err(format!("{}: folders are nested too deeply; name a run", folder.display()));
    }
    Ok(logs)
}

/// Whether a file begins with a line of JSON that needs no decoding.
fn is_plain(file: &Path) -> bool {
    let mut front = Vec::new();
    let read = File::open(file).and_then(|file| file.take(FRONT).read_to_end(&mut front));
    read.is_ok() && front.starts_with(b"{\"") && front.contains(&b'\n')
}

/// Refuses files that are too large to hold in memory together.
fn require_room<'a>(files: impl Iterator<Item = &'a PathBuf>) -> Result<(), String> {
    let room = memory::capped(Some(MEMORY)).unwrap_or(MEMORY) / OVERHEAD;
    let mut total = 0;
    for file in files {
        total += fs::metadata(file).map_or(0, |metadata| metadata.len());
        if total > room {
            return Err(format!(
                "{}: over {} MiB are too large to read whole; name the logs as a broker wrote them",
                file.display(),
                room >> 20
            ));
        }
    }
    Ok(())
}

fn read_run(files: &[PathBuf]) -> Result<Run, String> {
    require_room(files.iter())?;

    let mut logs = Vec::new();
    for path in files {
        let name = path.display().to_string();
        let bytes =
            fs::read(path).map_err(|error| format!("{name}: {error}; name a log of a run"))?;
        let text = plain_text(&bytes)
            .map_err(|line| format!("{name}: line {line}: not UTF-8 text; restore the log"))?;
        logs.push(Log::read(&name, text)?);
    }
    Run::join(logs)
}

/// Validates a run of real processes, and adds the result to `document`.
fn judge_one(document: &mut Document, files: &[PathBuf]) {
    match judge::judge_files(files) {
        Ok(allowed) => {
            document.runs += 1;
            document.allowed += 1;
            document.events += allowed.events as usize;
            if allowed.acknowledged > 0 {
                document.has_acknowledged = true;
            }
            document.clusters.push(allowed);
        }
        Err(JudgeError::Refused(finding)) => {
            let what = finding.to_string();
            print_error(&what);
            document.runs += 1;
            let folder = finding.file.parent().unwrap_or(&finding.file);
            let run = folder.display().to_string();
            document.refused.push(RunFailure { run, what, exit: DIFFERS });
        }
        Err(JudgeError::Unreadable(why)) => report_unreadable(document, files, &why.to_string()),
    }
}

/// Validates a run with logs of format 1, and adds the result to `document`.
fn validate_one(document: &mut Document, files: &[PathBuf]) {
    let run = match read_run(files) {
        Ok(run) => run,
        Err(what) => return report_unreadable(document, files, &what),
    };

    let system = System::new(Protocol::plain(), run.bounds().clone());
    match Validator::new(&system).validate(&run) {
        Validation::Allowed { events, .. } => {
            document.runs += 1;
            document.allowed += 1;
            document.events += events;
            if run.has_acknowledged() {
                document.has_acknowledged = true;
            }
        }
        Validation::Refused(rejection) => {
            document.events += rejection.allowed;
            print_error(rejection.report(&run).trim_end());
            document.runs += 1;
            document.refused.push(RunFailure {
                run: run.log(0).header.run.clone(),
                what: rejection.headline(&run),
                exit: DIFFERS,
            });
        }
        Validation::Unreadable(what) => report_unreadable(document, files, &what),
    }
}

/// Records a run that could not be parsed.
fn report_unreadable(document: &mut Document, files: &[PathBuf], what: &str) {
    print_error(what);
    document.runs += 1;
    let run = files.first().map_or_else(String::new, |file| file.display().to_string());
    document.refused.push(RunFailure { run, what: what.to_owned(), exit: USAGE });
}

fn describe(document: &Document) -> String {
    let mut out = String::new();
    let Document { runs, allowed, events, seconds, events_per_second, .. } = document;
    let _ = writeln!(
        out,
        "{runs} runs, {allowed} accepted, {events} events  \
         {seconds:.1} s, {events_per_second} events a second"
    );

    if !document.clusters.is_empty() {
        let sum = |count: fn(&Allowed) -> u64| document.clusters.iter().map(count).sum::<u64>();
        let _ = writeln!(
            out,
            "{} processes, {} killed, {} partitions, {} elections, {} records acknowledged, \
             {} lost",
            sum(|run| run.processes),
            sum(|run| run.killed),
            sum(|run| run.partitions),
            sum(|run| run.elections),
            sum(|run| run.acknowledged),
            sum(|run| run.lost),
        );
        if sum(|run| run.lost) > 0 {
            out += "Those records are LOST outside the guarantee, which the model allows: after an \
                    unclean election,\nor after min ISR brokers have lost data.\n";
        }
    }
    out
}
