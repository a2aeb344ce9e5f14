//! The stored traces.

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use klog_trace::{Expect, Trace};

use crate::matching;

/// A committed trace with its file name.
#[derive(Clone)]
#[expect(missing_docs, reason = "the names say it")]
pub struct NamedTrace {
    pub name: String,
    pub trace: Trace,
}

/// The committed traces are read once, because parsing them costs far more than copying them.
static COMMITTED: LazyLock<Vec<NamedTrace>> = LazyLock::new(read_committed);

/// Returns every committed trace. Panics unless there are both conforming and diverging traces.
pub fn committed() -> Vec<NamedTrace> {
    COMMITTED.clone()
}

fn files_below(folder: &str) -> impl Iterator<Item = PathBuf> {
    matching(&format!("traces/{folder}/**/*.jsonl"))
}

fn read_committed() -> Vec<NamedTrace> {
    let mut traces = Vec::new();
    for path in ["conform", "core", "diverge"].into_iter().flat_map(files_below) {
        let name = path.file_stem().expect("a file").to_string_lossy().into_owned();
        let trace = Trace::from_bytes(&fs::read(&path).expect(&name)).expect(&name);
        traces.push(NamedTrace { name, trace });
    }
    for conform in [true, false] {
        assert!(
            traces.iter().any(|stored| is_conform(&stored.trace) == conform),
            "no trace to agree with, or none to part from"
        );
    }
    traces
}

/// Returns whether the code must agree with the trace to the end.
pub fn is_conform(trace: &Trace) -> bool {
    trace.header.expect == Expect::Conform
}

/// Returns the committed traces that the code must agree with, except those in `traces/core`, which
/// have their own tests.
pub fn conforming() -> impl Iterator<Item = NamedTrace> {
    let is_core =
        |stored: &NamedTrace| ["core", "shipped"].contains(&&*stored.trace.header.scenario);
    COMMITTED.iter().filter(move |stored| is_conform(&stored.trace) && !is_core(stored)).cloned()
}
