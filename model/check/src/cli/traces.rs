//! Finding and reading trace files.

use std::path::{Path, PathBuf};
use std::{fs, io};

use klog_trace::usage::say;
use klog_trace::{Header, Trace};

use super::UsageError;

/// Reads a trace, with a note on standard error if its header does not match its steps.
pub fn read_trace(path: &Path) -> Result<Trace, UsageError> {
    let bytes = fs::read(path)
        .map_err(|e| format!("{}: {e}; name a trace file (`check list traces`)", path.display()))?;
    let trace = Trace::from_bytes(&bytes).map_err(|e| format!("{}: {e}", path.display()))?;
    let Header { scenario, protocol, property, verdict, faults, .. } = &trace.header;
    let names = [scenario, protocol, property, verdict];
    if names.into_iter().chain(faults).any(|name| name.contains(char::is_control)) {
        let message = "a name in line 1 has control characters; record the trace again";
        return Err(format!("{}: {message}", path.display()));
    }
    if let Err(mismatch) = klog_trace::check_header(&trace) {
        say(&format!("check: note: {}: {mismatch}", path.display()));
    }
    Ok(trace)
}

/// The committed traces below this folder.
pub fn trace_files(root: &Path) -> Result<Vec<PathBuf>, UsageError> {
    let here = |e| format!("{e}; run this in the project's root");
    let mut files = Vec::new();
    for folder in ["conform", "diverge"] {
        files.extend(traces_in(&root.join(folder)).map_err(here)?);
    }
    Ok(files)
}

/// The traces in this folder, sorted by name.
pub fn traces_in(folder: &Path) -> Result<Vec<PathBuf>, UsageError> {
    let failed = |e: io::Error| format!("{}: {e}", folder.display());
    let entries = fs::read_dir(folder).map_err(failed)?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<Result<Vec<_>, _>>().map_err(failed)?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "jsonl"));
    files.sort();
    Ok(files)
}
