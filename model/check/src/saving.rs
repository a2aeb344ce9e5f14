//! Writing trace files, and naming those that `--record` saves.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use klog_model::Protocol;
use klog_search::record::{Purpose, record};
use klog_search::report::{Report, walks};
use klog_search::system::System;
use klog_search::text;
use klog_terminal::exit::UsageError;
use klog_trace::property::Kind;
use klog_trace::trace::{check_header, fnv1a};
use klog_trace::usage::print_error;
use klog_verify::sweep::DEFAULT_SCENARIO;
use klog_verify::{invariants, names};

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
    let scope = report.scope();
    let system = System::new(rules.clone(), scope);
    let protocol = text::protocol(report);
    let scenario = scenario_of(report).to_owned();
    // The user has changed a rule, or has named the one property to check.
    let is_asked_for = !report.added.is_empty() || report.properties.len() == 1;

    let mut result = Ok(());
    for row in &mut report.properties {
        let Some(path) = &row.path else { continue };
        let verdict = if row.kind == Kind::Witness { "witnessed" } else { "violated" };
        let property = invariants::text_of(row).unwrap_or_else(|| row.id.to_owned());
        let purpose = Purpose { scenario: &scenario, property: &property, verdict };
        let trace = record(&system, path, &purpose);
        let file = folder.join(file_name(&scenario, &protocol, row.id));

        // The check fails if the recorded states do not show what the header says.
        if check_header(&trace).is_err() {
            // Such a file makes `conform replay FOLDER` fail, so it is saved only on request.
            if !is_asked_for {
                continue;
            }
            print_error(&format!(
                "check: note: {} does not show `{}`, and cannot be replayed, because a trace does \
                 not record what consumers are served",
                file.display(),
                row.id
            ));
        }

        match write_new(&file, &trace.to_text()) {
            Ok(()) => row.trace = Some(file.display().to_string()),
            Err(error) if result.is_ok() => result = Err(error),
            Err(_) => {}
        }
    }
    result
}

/// The scenario in which a path of this run is repeated. A path of any N failures needs only its
/// own failures.
pub fn scenario_of(run: &Report) -> &str {
    if run.failures.is_some() || run.scenario == walks::SCENARIO {
        names::CUSTOM
    } else {
        &run.scenario
    }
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

/// Writes through a temporary file, so that a full disk cannot leave half a trace. An existing file
/// with the temporary name is not overwritten.
pub fn write_atomically(file: &Path, text: &str, flag: &str) -> Result<(), UsageError> {
    let folder = file.parent().unwrap_or(Path::new("."));
    let temporary = file.with_extension("jsonl.tmp");
    let describe = |path: &Path, error: io::Error| {
        let path = path.display();
        if error.kind() == io::ErrorKind::AlreadyExists {
            format!("{path} already exists; move it away, or choose another folder with {flag}")
        } else {
            format!("{path}: {error}; choose a writable folder with {flag}")
        }
    };

    fs::create_dir_all(folder).map_err(|error| describe(file, error))?;
    let mut new = File::create_new(&temporary).map_err(|error| describe(&temporary, error))?;
    let written = new.write_all(text.as_bytes()).and_then(|()| fs::rename(&temporary, file));
    written
        .inspect_err(|_| drop(fs::remove_file(&temporary)))
        .map_err(|error| describe(file, error))
}
