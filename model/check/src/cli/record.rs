//! Writing trace files: `check record` and `check run --record`.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io;
use std::io::Write as _;
use std::path::Path;

use klog_model::open::protocol::Protocol;
use klog_model::open::search::record::{Purpose, record};
use klog_model::open::search::report::{Report, RunBounds};
use klog_model::open::search::text;
use klog_model::open::studies::catalogue::{Entry, TraceFile, catalogue};
use klog_model::open::system::System;
use klog_trace::open::Trace;
use klog_trace::open::property::Kind;
use klog_trace::open::trace::fnv1a;

use super::args::Record;
use super::model_args::DEFAULT_SCENARIO;
use super::traces::{FOLDERS, traces_in};
use super::{CommandResult, UsageError, exit};
use crate::names;

/// Regenerates the committed traces or, with `--check`, compares them with the files.
pub fn record_catalogue(command: &Record) -> CommandResult {
    let mut differing = 0;
    let mut text = String::new();
    let mut known = Vec::new();
    let search = |entry: &Entry| entry.record().ok_or_else(|| no_path(entry));
    for recorded in catalogue().iter().map(search) {
        for TraceFile { file, trace, .. } in recorded? {
            let file = command.to.join(file);
            let new = trace.to_text();
            let state = match fs::read(&file) {
                Ok(old) if old == new.as_bytes() => "unchanged",
                Ok(_) => "changed",
                Err(_) => "new",
            };
            if state != "unchanged" {
                differing += 1;
                if !command.check {
                    write_atomically(&file, &new, "--to")?;
                }
            }
            let _ = writeln!(text, "{state:<10} {} ({})", file.display(), summary(&trace));
            known.push(file);
        }
    }
    // An unknown file may be the user's: report it, but leave it alone.
    let on_disk = |folder| traces_in(&command.to.join(folder)).unwrap_or_default();
    for file in FOLDERS.into_iter().flat_map(on_disk) {
        if !known.contains(&file) {
            differing += 1;
            let file = file.display();
            let _ = writeln!(text, "unknown    {file} (not in the catalogue; remove it)");
        }
    }
    let code = if command.check && differing > 0 { exit::UNEXPECTED } else { exit::OK };
    if code != exit::OK {
        let to = command.to.display();
        let _ = writeln!(
            text,
            "{differing} traces differ; `check record --to {to}` rewrites the known ones"
        );
    }
    Ok((code, text))
}

/// Creates the output folder up front, so that an error shows before a long search.
pub fn prepare(folder: &Path) -> Result<(), UsageError> {
    fs::create_dir_all(folder)
        .map_err(|e| format!("{}: {e}; choose a writable folder with --record", folder.display()))
}

/// Saves each counterexample and witness as a trace, and adds the file names to the report. Never
/// overwrites a file. After an error it still saves the other traces, then returns the first error.
pub fn record_paths(
    rules: &Protocol,
    report: &mut Report,
    folder: &Path,
) -> Result<(), UsageError> {
    let RunBounds::Scenario(bounds) = &report.bounds else { return Ok(()) };
    let system = System::new(rules.clone(), bounds.clone());
    let protocol = text::protocol(report);
    let mut result = Ok(());
    for row in &mut report.properties {
        let Some(path) = &row.path else { continue };
        let verdict = if row.kind == Kind::Witness.name() { "witnessed" } else { "violated" };
        let purpose = Purpose { scenario: &report.scenario, property: row.id, verdict };
        let text = record(&system, path, &purpose).to_text();
        let file = folder.join(file_name(&report.scenario, &protocol, row.id));
        match write_new(&file, &text) {
            Ok(()) => row.trace = Some(file.display().to_string()),
            Err(error) => result = result.and(Err(error)),
        }
    }
    result
}

/// Returns the file name for a recorded trace. A custom rule appears as its name and a hash of its
/// text.
pub fn file_name(scenario: &str, protocol: &str, property: &str) -> String {
    // A run without --scenario names its files after the default scenario, because scripts rely on
    // those file names.
    let scenario = if scenario == names::CUSTOM { DEFAULT_SCENARIO } else { scenario };
    let part = |part| match names::line_of(part).and_then(|line| line.split_once(':')) {
        Some((rule, text)) => format!("{rule}-{:08x}", fnv1a(text) as u32),
        None => part.to_owned(),
    };
    let parts: Vec<String> = names::parts(protocol).into_iter().map(part).collect();
    format!("{scenario}-{}-{property}.jsonl", parts.join("+"))
}

/// Creates the file. Fails if it already exists with different content.
pub fn write_new(file: &Path, text: &str) -> Result<(), UsageError> {
    match fs::read(file) {
        Ok(existing) if existing == text.as_bytes() => Ok(()),
        Ok(_) => {
            let conflict = "already exists with different content";
            Err(format!("{} {conflict}; choose another folder with --record", file.display()))
        }
        Err(_) => write_atomically(file, text, "--record"),
    }
}

fn no_path(entry: &Entry) -> UsageError {
    format!("{}: no path to {} in {}", entry.name, entry.row, entry.scenario)
}

fn summary(trace: &Trace) -> String {
    let h = &trace.header;
    format!("{} {} in {} steps", h.property, h.verdict, h.steps)
}

/// Writes through a temporary file, so that a full disk cannot leave half a trace. An existing file
/// with the temporary name is not overwritten.
fn write_atomically(file: &Path, text: &str, flag: &str) -> Result<(), UsageError> {
    let folder = file.parent().unwrap_or(Path::new("."));
    let temporary = file.with_extension("jsonl.tmp");
    let error = |at: &Path, e: io::Error| {
        let at = at.display();
        if e.kind() == io::ErrorKind::AlreadyExists {
            format!("{at} already exists; move it away, or choose another folder with {flag}")
        } else {
            format!("{at}: {e}; choose a writable folder with {flag}")
        }
    };
    fs::create_dir_all(folder).map_err(|e| error(file, e))?;
    let mut new = File::create_new(&temporary).map_err(|e| error(&temporary, e))?;
    let written = new.write_all(text.as_bytes()).and_then(|()| fs::rename(&temporary, file));
    written.inspect_err(|_| drop(fs::remove_file(&temporary))).map_err(|e| error(file, e))
}
