//! Reads the trace that a command names.

use std::path::Path;

use klog_terminal::exit::UsageError;
use klog_trace::usage::print_error;
use klog_trace::{Header, Trace};
use klog_verify::annotation::notice;
use klog_verify::traces::{AnyTrace, load_any};

/// Like [`read_any`], for a command that needs a trace of the model.
pub fn read_trace(path: &Path) -> Result<Trace, UsageError> {
    read_any(path)?.of_model(path)
}

/// Reads a trace, with a note on standard error if its header does not match its steps.
pub fn read_any(path: &Path) -> Result<AnyTrace, UsageError> {
    let loaded = load_any(path)?;
    let AnyTrace::Model(trace) = &loaded else { return Ok(loaded) };

    let Header { scenario, protocol, property, verdict, faults, .. } = &trace.header;
    let names = [scenario, protocol, property, verdict];
    if names.into_iter().chain(faults).any(|name| name.contains(char::is_control)) {
        let message = "a name in line 1 has control characters; record the trace again";
        return Err(format!("{}: {message}", path.display()));
    }
    if let Some(mismatch) = notice(trace) {
        print_error(&format!("check: note: {}: {mismatch}", path.display()));
    }
    Ok(loaded)
}
