//! `conform accept`: validates process logs against the model.
//!
//! A *run* is a set of logs, one for each process of a cluster. Logs of real broker processes go to
//! the simulator's judge. Those of `conform simulate` go to the [`Validator`], which is built for
//! the *bounds* in their header: the cluster's size and its budgets of failures. The *controls* are
//! deliberate changes to valid logs, which the validator should reject.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use klog_protocol::Protocol;
use klog_search::system::System;
use klog_sim::judge::{self, Allowed, JudgeError};
use klog_terms::usage::{in_plain_words, plain_text, print_error};
use serde::Serialize;

use super::{DIFFERS, Format, UNEXPECTED, USAGE, Verdict};
use crate::log_validation::batch::{CpuTimer, MAX_CACHED_STATES};
use crate::log_validation::corrupt::{Change, Controls, UNEXPLAINED, control};
use crate::log_validation::logs::{Log, Run};
use crate::log_validation::validator::{Validator, Verdict as Validation};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The log files of one run, a folder with them, or a folder of such folders.
    #[arg(required = true)]
    logs: Vec<PathBuf>,
    /// Also alter the logs, one change at a time, and count the changes rejected. Only for logs of
    /// `conform simulate`.
    #[arg(long)]
    controls: bool,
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
    #[serde(skip_serializing_if = "Option::is_none")]
    controls: Option<ControlTotals>,
    /// The statistics of each run of real processes that passed validation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    clusters: Vec<Allowed>,
    /// Events parsed and validated per second of CPU time.
    events_per_second: u64,
    /// CPU time.
    seconds: f64,
    /// Whether a record was acknowledged in a run that the model allows.
    #[serde(skip)]
    has_acknowledged: bool,
}

/// The totals of `--controls`.
#[derive(Debug, Default, Serialize)]
struct ControlTotals {
    changes: usize,
    /// The number of deliberate changes to the logs that the parser rejected. `refused` counts
    /// those that the model rejected.
    unreadable: usize,
    refused: usize,
    /// The number of deliberate changes to the logs that validation still accepted, by reason.
    allowed: BTreeMap<&'static str, usize>,
    unexplained: Vec<Change>,
}

impl ControlTotals {
    fn add(&mut self, of_run: Controls) {
        let Controls { changes, unreadable, refused, allowed } = of_run;
        self.changes += changes;
        self.unreadable += unreadable;
        self.refused += refused;
        for (change, why) in allowed {
            *self.allowed.entry(why).or_default() += 1;
            if why == UNEXPLAINED {
                self.unexplained.push(change);
            }
        }
    }
}

#[derive(Debug, Serialize)]
struct RunFailure {
    run: String,
    what: String,
    #[serde(skip)]
    exit: u8,
}

pub fn run(args: &Args) -> u8 {
    let controls = args.controls.then(ControlTotals::default);
    let schema = "klog-conform-accept/1";
    let mut document = Document { schema, controls, ..Document::default() };
    let runs = match find_runs(&args.logs) {
        Ok(runs) => runs,
        Err(what) => return super::complain(&what),
    };
    // A log's first line shows whether a real broker process wrote it. Only the validator of
    // simulated runs has controls.
    let (real, simulated): (Vec<_>, Vec<_>) =
        runs.into_iter().partition(|files| files.iter().any(|file| judge::is_brokers_log(file)));
    if args.controls
        && let Some(files) = real.first()
    {
        let file = files[0].display();
        return super::complain(&format!(
            "{file}: --controls needs logs of `conform simulate`; drop --controls"
        ));
    }

    let timer = CpuTimer::start();
    for files in &real {
        judge_one(&mut document, files);
    }
    // Runs with the same bounds share a validator and its cache.
    for group in group_by_bounds(&simulated) {
        validate_all(&mut document, &group);
    }

    document.seconds = timer.elapsed().as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "only for display")]
    let rate = document.events as f64 / document.seconds.max(0.01);
    document.events_per_second = rate as u64;
    // This prints the text or the JSON document, and returns the exit code.
    verdict(&document).report(args.format, &describe(&document), &document)
}

/// Groups runs by their bounds. The groups are in the order of their first runs.
fn group_by_bounds(runs: &[Vec<PathBuf>]) -> Vec<Vec<&Vec<PathBuf>>> {
    let mut groups: Vec<(String, Vec<&Vec<PathBuf>>)> = Vec::new();
    for files in runs {
        let bounds = first_bounds(files);
        match groups.iter_mut().find(|(known, _)| *known == bounds) {
            Some((_, group)) => group.push(files),
            None => groups.push((bounds, vec![files])),
        }
    }
    groups.into_iter().map(|(_, group)| group).collect()
}

fn verdict(document: &Document) -> Verdict {
    let refusal = document.refused.iter().map(|run| run.exit).max();
    let controls = document.controls.as_ref();
    let misses_change = controls.is_some_and(|controls| !controls.unexplained.is_empty());
    let failure = refusal.or(misses_change.then_some(UNEXPECTED));

    // A check is vacuous, and does not pass, if no record was acknowledged: none could have been
    // lost. `clusters` is empty unless a run of real processes was accepted.
    let why_vacuous = if document.clusters.is_empty() {
        "no record was acknowledged in these logs; simulate more --steps"
    } else {
        "no record was acknowledged with acks=all in these logs; produce some during the run"
    };
    Verdict::of(failure).vacuous_if(!document.has_acknowledged, why_vacuous)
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
        return Err(format!("{shown}: no logs (*.jsonl); generate some with `conform simulate`"));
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

fn read_run(files: &[PathBuf]) -> Result<Run, String> {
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

/// The bounds in the first log of a run, as they are written there. The result is empty if they
/// cannot be read, which is reported later, when the whole run is read.
fn first_bounds(files: &[PathBuf]) -> String {
    let header = files.first().and_then(|path| first_line(path)).unwrap_or_default();
    match header.split_once("\"bounds\":") {
        Some((_, bounds)) => bounds.to_owned(),
        None => String::new(),
    }
}

fn first_line(path: &Path) -> Option<String> {
    let file = File::open(path).ok()?;
    let mut line = String::new();
    BufReader::new(file).read_line(&mut line).ok()?;
    Some(line)
}

/// Validates a run of real processes, and adds the result to `document`.
fn judge_one(document: &mut Document, files: &[PathBuf]) {
    super::progress::status(format!("run {}", document.runs + 1));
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

/// Validates a group of runs, reusing a validator until the bounds change or its cache is full.
fn validate_all(document: &mut Document, group: &[&Vec<PathBuf>]) {
    let mut runs = group.iter().map(|files| (*files, read_run(files))).peekable();
    while let Some((files, run)) = runs.next() {
        let run = match run {
            Ok(run) => run,
            Err(what) => {
                report_unreadable(document, files, &what);
                continue;
            }
        };

        // The validator borrows its model, so the following runs that can share it are taken here.
        let system = System::new(Protocol::plain(), run.bounds().clone());
        let mut validator = Validator::new(&system);
        validate_one(document, &mut validator, files, &run);

        let has_same_bounds = |(_, next): &(_, Result<Run, String>)| {
            next.as_ref().is_ok_and(|run| *run.bounds() == system.bounds)
        };
        while validator.cached_states() < MAX_CACHED_STATES
            && let Some((files, Ok(run))) = runs.next_if(has_same_bounds)
        {
            validate_one(document, &mut validator, files, &run);
        }
    }
}

/// Validates a simulated run, and adds the result to `document`.
fn validate_one(
    document: &mut Document,
    validator: &mut Validator<'_>,
    files: &[PathBuf],
    run: &Run,
) {
    super::progress::status(format!("run {}", document.runs + 1));
    match validator.validate(run, &mut |_, _, _| {}) {
        Validation::Allowed { events, .. } => {
            document.runs += 1;
            document.allowed += 1;
            document.events += events;
            if run.has_acknowledged() {
                document.has_acknowledged = true;
            }
            if let Some(totals) = &mut document.controls {
                totals.add(control(validator, &run.texts()));
            }
        }
        Validation::Refused(rejection) => {
            document.events += rejection.allowed;
            print_error(rejection.report(run).trim_end());
            document.runs += 1;
            document.refused.push(RunFailure {
                run: run.log(0).header.run.clone(),
                what: rejection.headline(run),
                exit: DIFFERS,
            });
        }
        Validation::Unreadable(what) => report_unreadable(document, files, &what),
    }
}

/// Records a run that could not be parsed.
fn report_unreadable(document: &mut Document, files: &[PathBuf], what: &str) {
    let what = in_plain_words(what);
    print_error(&what);
    document.runs += 1;
    let run = files.first().map_or_else(String::new, |file| file.display().to_string());
    document.refused.push(RunFailure { run, what, exit: USAGE });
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

    if let Some(ControlTotals { changes, unreadable, refused, allowed, unexplained }) =
        &document.controls
    {
        let rejected = unreadable + refused;
        let _ = writeln!(
            out,
            "{changes} changes, {rejected} rejected, {unreadable} of them by the parser"
        );
        for (why, times) in allowed {
            let _ = writeln!(out, "  {times} accepted: {why}");
        }
        for change in unexplained {
            let _ = writeln!(out, "    {}", serde_json::to_string(change).expect("plain data"));
        }
    }
    out
}
