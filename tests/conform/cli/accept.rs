//! `conform accept`: does the model allow what the logs of real processes tell?

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};

use klog_conform::back::accept::{Judge, Verdict};
use klog_conform::back::clock::Work;
use klog_conform::back::corrupt::{Change, Controls, UNEXPLAINED, control};
use klog_conform::back::join::{Log, Run};
use klog_conform::back::many::REMEMBERED;
use klog_model::protocol::Protocol;
use klog_model::system::System;
use klog_trace::usage::say;
use serde::Serialize;

use super::common::print_document;
use super::{DIFFERS, Format, USAGE, printed};

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Accept {
    /// The logs of one run, or folders: of the logs of one run, or of such folders.
    #[arg(required = true)]
    logs: Vec<PathBuf>,
    /// Change one thing in the logs of each run, in every way there is, and say how many of these
    /// runs are refused.
    #[arg(long)]
    controls: bool,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

#[derive(Debug, Default, Serialize)]
struct Document {
    schema: &'static str,
    runs: usize,
    allowed: usize,
    refused: Vec<Told>,
    events: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    controls: Option<Count>,
    /// Events read, joined and judged in a second of work.
    events_per_second: u64,
    /// How long it worked.
    seconds: f64,
    exit: u8,
}

/// What became of runs with one thing changed.
#[derive(Debug, Default, Serialize)]
struct Count {
    changes: usize,
    /// Refused by the reader, and by the model.
    unreadable: usize,
    refused: usize,
    /// Allowed, by the reason.
    allowed: BTreeMap<&'static str, usize>,
    /// Allowed for no reason that is known.
    unexplained: Vec<Change>,
}

#[derive(Debug, Serialize)]
struct Told {
    run: String,
    what: String,
}

/// The files of each run.
fn runs(paths: &[PathBuf]) -> Result<Vec<Vec<PathBuf>>, String> {
    let (mut files, mut runs) = (Vec::new(), Vec::new());
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let inside = inside(path)?;
        let (folders, logs): (Vec<_>, Vec<_>) = inside.into_iter().partition(|p| p.is_dir());
        if !logs.is_empty() {
            runs.push(logs);
        }
        for folder in folders {
            runs.push(inside_one(&folder)?);
        }
    }
    if !files.is_empty() {
        runs.insert(0, files);
    }
    Ok(runs)
}

/// The folders and logs in a folder, by name. There is at least one.
fn inside(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let unreadable = |e| format!("{}: {e}; name a folder that can be read", folder.display());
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
        return Err(format!("{shown}: no logs (*.jsonl); make some with `conform simulate`"));
    }
    Ok(found)
}

fn inside_one(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let mut logs = inside(folder)?;
    logs.retain(|path| !path.is_dir());
    if logs.is_empty() {
        return Err(format!("{}: too many folders in each other; name one", folder.display()));
    }
    Ok(logs)
}

fn read(files: &[PathBuf]) -> Result<Run, String> {
    let logs = files.iter().map(|path| {
        let name = path.display().to_string();
        let text = fs::read(path).map_err(|e| format!("{name}: {e}; name a log of a run"))?;
        let text = String::from_utf8(text).map_err(|e| {
            let at = e.utf8_error().valid_up_to();
            let line = e.as_bytes()[..at].split(|byte| *byte == b'\n').count();
            format!("{name}: line {line}: not UTF-8 text; restore the log")
        })?;
        Log::read(&name, text)
    });
    Run::join(logs.collect::<Result<_, _>>()?)
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Accept) -> u8 {
    let controls = wanted.controls.then(Count::default);
    let schema = "klog-conform-accept/1";
    let mut document = Document { schema, controls, ..Document::default() };
    let runs = match runs(&wanted.logs) {
        Ok(runs) => runs,
        Err(what) => return super::complain(&what),
    };
    let work = Work::begin();
    // Runs with the same bounds share what is known of the model.
    let mut alike: Vec<(String, Vec<&Vec<PathBuf>>)> = Vec::new();
    for files in &runs {
        let bounds = first_bounds(files);
        match alike.iter_mut().find(|group| group.0 == bounds) {
            Some(group) => group.1.push(files),
            None => alike.push((bounds, vec![files])),
        }
    }
    for (_, group) in alike {
        judge_all(&mut document, &group);
    }
    document.seconds = work.done().as_secs_f64();
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let rate = document.events as f64 / document.seconds.max(1e-9);
    document.events_per_second = rate as u64;
    let exit = document.exit;
    printed(print(&document, wanted.format), exit)
}

/// The bounds in the first log of a run, as they are written there.
fn first_bounds(files: &[PathBuf]) -> String {
    let line = files.first().and_then(|path| {
        let mut line = String::new();
        BufReader::new(File::open(path).ok()?).read_line(&mut line).ok()?;
        Some(line)
    });
    let line = line.unwrap_or_default();
    line.split_once("\"bounds\":").map_or_else(String::new, |(_, bounds)| bounds.to_owned())
}

/// Judges runs, as long as they have the same bounds with what is known from those before.
fn judge_all(document: &mut Document, group: &[&Vec<PathBuf>]) {
    let mut rest = group.iter().map(|files| (*files, read(files))).peekable();
    while let Some((files, run)) = rest.next() {
        let run = match run {
            Ok(run) => run,
            Err(what) => {
                refuse(document, files, what, USAGE);
                continue;
            }
        };
        let system = System::new(Protocol::klog(), run.bounds().clone());
        let mut judge = Judge::new(&system);
        judge_one(document, &mut judge, files, &run);
        let is_alike = |next: &(_, Result<Run, String>)| {
            next.1.as_ref().is_ok_and(|run| *run.bounds() == system.bounds)
        };
        while judge.remembers() < REMEMBERED
            && let Some((files, Ok(run))) = rest.next_if(is_alike)
        {
            judge_one(document, &mut judge, files, &run);
        }
    }
}

fn judge_one(document: &mut Document, judge: &mut Judge<'_>, files: &[PathBuf], run: &Run) {
    match judge.follow(run, &mut |_, _, _| {}) {
        Verdict::Allowed { events, .. } => {
            document.runs += 1;
            document.allowed += 1;
            document.events += events;
            if let Some(count) = &mut document.controls {
                let Controls { changes, unreadable, refused, allowed } =
                    control(judge, &run.texts());
                count.changes += changes;
                count.unreadable += unreadable;
                count.refused += refused;
                for (change, why) in allowed {
                    *count.allowed.entry(why).or_default() += 1;
                    count.unexplained.extend((why == UNEXPLAINED).then_some(change));
                }
            }
        }
        Verdict::Refused(refusal) => {
            document.events += refusal.allowed;
            say(refusal.report(run).trim_end());
            document.runs += 1;
            document.exit = DIFFERS;
            let (run, what) = (run.log(0).header.run.clone(), refusal.headline(run));
            document.refused.push(Told { run, what });
        }
        Verdict::Unreadable(what) => refuse(document, files, what, USAGE),
    }
}

/// A run that could not be judged.
fn refuse(document: &mut Document, files: &[PathBuf], what: String, exit: u8) {
    say(&what);
    document.runs += 1;
    document.exit = document.exit.max(exit);
    let run = files.first().map_or_else(String::new, |file| file.display().to_string());
    document.refused.push(Told { run, what });
}

fn print(document: &Document, format: Format) -> io::Result<()> {
    if format == Format::Json {
        return print_document(document);
    }
    let mut out = io::stdout().lock();
    let Document { runs, allowed, events, seconds, events_per_second, .. } = document;
    writeln!(
        out,
        "{runs} runs, {allowed} allowed, {events} events  \
         {seconds:.1} s, {events_per_second} events a second"
    )?;
    if let Some(Count { changes, unreadable, refused, allowed, unexplained }) = &document.controls {
        let found = unreadable + refused;
        writeln!(out, "{changes} changes, {found} refused, {unreadable} of them by the reader")?;
        for (why, times) in allowed {
            writeln!(out, "  {times} allowed: {why}")?;
        }
        for change in unexplained {
            writeln!(out, "    {}", serde_json::to_string(change)?)?;
        }
    }
    out.flush()
}
