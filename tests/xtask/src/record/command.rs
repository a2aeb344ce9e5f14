//! `cargo xtask record`: writes the catalogue of traces.
//!
//! Each entry is recorded by running its search again.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use klog_check::saving::write_atomically;
use klog_terminal::exit::{self, CommandResult, UsageError};
use klog_trace::Trace;
use klog_verify::traces::{FOLDERS, traces_in};

use crate::record::{Entry, TraceFile, catalogue};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The output folder; traces go into its `conform/` and `diverge/`.
    #[arg(long, default_value = "traces")]
    to: PathBuf,
    /// Write nothing, only report which files differ (exit 16 if any does).
    #[arg(long)]
    check: bool,
}

/// Regenerates the committed traces or, with `--check`, compares them with the files.
pub fn run(command: &Args) -> CommandResult {
    let mut differing = 0;
    let mut text = String::new();
    let mut known = Vec::new();
    for entry in &catalogue() {
        let recorded = entry.record().ok_or_else(|| no_path(entry))?;
        for TraceFile { file, trace, .. } in recorded {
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
            "{differing} traces differ; `cargo xtask record --to {to}` rewrites the known ones"
        );
    }
    Ok((code, text))
}

fn no_path(entry: &Entry) -> UsageError {
    format!("{}: no path to {} in {}", entry.name, entry.row, entry.scenario)
}

fn summary(trace: &Trace) -> String {
    let header = &trace.header;
    format!("{} {} in {} steps", header.property, header.verdict, header.steps)
}
