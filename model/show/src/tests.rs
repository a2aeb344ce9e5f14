//! Test fixtures: the checked-in traces and their states.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use klog_trace::{ClusterView, Trace};

/// Every checked-in trace with its path under `traces/`, sorted by path.
pub fn committed() -> Vec<(String, Trace)> {
    // Parsing the traces costs far more than copying them.
    static COMMITTED: LazyLock<Vec<(String, Trace)>> = LazyLock::new(read_committed);
    COMMITTED.clone()
}

fn read_committed() -> Vec<(String, Trace)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../traces");
    let files = |folder: &PathBuf| {
        let entries = fs::read_dir(folder).expect("a folder of traces");
        entries.map(|entry| entry.expect("an entry").path()).collect::<Vec<_>>()
    };
    let folders = ["conform", "core", "diverge"].map(|name| root.join(name));
    let mut all: Vec<PathBuf> = folders.iter().flat_map(files).collect();
    all.sort();
    let traces = all.into_iter().map(|path| {
        let name = path.strip_prefix(&root).expect("it is below the root").display().to_string();
        let trace = read(&name);
        (name, trace)
    });
    traces.collect()
}

/// Reads the trace at this path, which is relative to `traces/`.
pub fn read(name: &str) -> Trace {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../traces").join(name);
    Trace::from_bytes(&fs::read(path).expect("a trace file")).expect("a trace")
}

/// Every state of a trace, the start first.
pub fn states(trace: &Trace) -> Vec<ClusterView> {
    let mut states = vec![ClusterView::at(&trace.start, trace.header.bounds.policy())];
    for step in &trace.steps {
        states.push(states[states.len() - 1].after(step));
    }
    states
}
