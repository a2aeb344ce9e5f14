//! Finding and reading trace files.
//!
//! If a path below a folder of committed traces does not exist, the trace of that name embedded in
//! this program is used, as in `check`. So is the name of a story or a fault.

use std::fs;
use std::path::{Path, PathBuf};

use klog_trace::Trace;
use klog_verify::traces as embedded;

/// The subfolders that `cargo xtask record` writes.
const FOLDERS: [&str; 3] = ["conform", "core", "diverge"];

/// The folders of committed traces, from the workspace root.
pub const COMMITTED: [&str; 3] = ["traces/conform", "traces/core", "traces/diverge"];

const SUFFIX: &str = "jsonl";

/// Expands each folder in `paths` into its `*.jsonl` files, sorted by name. If the folder has
/// subfolders named `conform`, `core` or `diverge`, those are expanded instead. A folder without
/// traces is an error. An error is one line with the path and the remedy.
pub fn find(paths: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let mut found = Vec::new();
    for path in paths {
        if path.is_dir() {
            let subfolders = FOLDERS.map(|name| path.join(name));
            let subfolders: Vec<_> =
                subfolders.into_iter().filter(|folder| folder.is_dir()).collect();
            let folders =
                if subfolders.is_empty() { std::slice::from_ref(path) } else { &subfolders };
            for folder in folders {
                found.extend(traces_in(folder)?);
            }
        } else {
            // This is the path itself, unless it names a missing folder whose traces are embedded.
            found.extend(embedded::embedded_or_itself(path));
        }
    }
    Ok(found)
}

/// The committed traces, searched for in this folder and its ancestors.
pub fn committed(here: &Path) -> Result<Vec<PathBuf>, String> {
    let root = checkout_around(here).ok_or_else(|| {
        format!(
            "{}: no {} here or above; name the traces to replay",
            here.display(),
            COMMITTED.join(" or ")
        )
    })?;
    find(&COMMITTED.map(|name| root.join(name)))
}

/// This folder or its nearest ancestor with committed traces.
pub fn checkout_around(here: &Path) -> Option<&Path> {
    here.ancestors().find(|folder| COMMITTED.iter().any(|name| folder.join(name).is_dir()))
}

fn traces_in(folder: &Path) -> Result<Vec<PathBuf>, String> {
    let unreadable = |e| format!("{}: {e}; name a folder that can be read", folder.display());
    let mut traces = Vec::new();
    for entry in fs::read_dir(folder).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        if path.extension().is_some_and(|suffix| suffix == SUFFIX) {
            traces.push(path);
        }
    }
    traces.sort();
    if traces.is_empty() {
        let path = folder.display();
        return Err(format!(
            "{path}: the folder has no trace (*.{SUFFIX}); record some with `check run --record`"
        ));
    }
    Ok(traces)
}

/// Reads a trace. An error is one line: path, line, column, problem and remedy.
pub fn read(path: &Path) -> Result<Trace, String> {
    embedded::load(path)
}
