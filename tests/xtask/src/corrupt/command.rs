//! `cargo xtask corrupt`: alters traces on purpose, and checks that the replay rejects them.
//!
//! Each field and each step of a trace is changed in turn. The parser, the replay or the check of
//! the header should reject the result. A change may pass only for a known reason, for example
//! because the changed trace is another valid behaviour of the model.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use klog_check::cli::ticker;
use klog_trace::usage::print_error;
use klog_trace::{Expect, Trace, check_header};
use rayon::prelude::*;
use serde::Serialize;

use crate::corrupt::{Detection, Survey, reason, survey};
use klog_harness::cli::shared::{Format, UNEXPECTED, complain};
use klog_harness::cli::verdict::Verdict;
use klog_harness::corrupt::Change;
use klog_harness::files;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Trace files or folders. Traces that are expected to diverge are skipped.
    #[arg(default_value = "traces/core")]
    traces: Vec<PathBuf>,
    /// The output format.
    #[arg(long, default_value = "human")]
    format: Format,
}

/// The outcomes of one kind of change.
#[derive(Debug, Serialize)]
struct Row {
    change: &'static str,
    changes: u64,
    refused_when_read: u64,
    refused_by_replay: u64,
    refused_by_header: u64,
    accepted: u64,
    /// The number of altered traces that passed and are still a valid behaviour of the model.
    true_as_well: u64,
}

impl Row {
    fn rejected(&self) -> u64 {
        self.changes - self.accepted
    }

    /// The number of changes after which the trace is no behaviour of the model.
    fn invalid(&self) -> u64 {
        self.changes - self.true_as_well
    }
}

#[derive(Debug, Serialize)]
struct AcceptedChange {
    place: String,
    change: &'static str,
    times: u64,
    reason: Option<&'static str>,
}

#[derive(Debug, Serialize)]
struct Document {
    schema: &'static str,
    traces: usize,
    /// One row per kind of field change, then their total, then the changes of whole steps.
    rows: Vec<Row>,
    /// The percentage of field changes that were rejected.
    refused_percent: f64,
    /// Of all changes that make a trace invalid, the percentage that were rejected.
    untrue_refused_percent: f64,
    accepted: Vec<AcceptedChange>,
}

pub fn run(args: &Args) -> u8 {
    let read = |paths: Vec<PathBuf>| paths.iter().map(|path| files::read(path)).collect();
    let mut traces: Vec<Trace> = match files::find(&args.traces).and_then(read) {
        Ok(traces) => traces,
        Err(what) => return complain(&what),
    };
    // Skip the traces that are expected to diverge. A replay compares nothing after the divergence,
    // so it could not detect a corruption there.
    traces.retain(|trace| trace.header.expect == Expect::Conform);
    if traces.is_empty() {
        return complain("all of these traces are expected to diverge; name a conforming one");
    }

    let found = survey_all(&traces);
    let row_for = |name, changes: &[Change]| row(&found, name, changes);
    let mut rows: Vec<Row> =
        Change::OF_FIELDS.map(|change| row_for(change.name(), &[change])).into();
    rows.push(row_for("all fields", &Change::OF_FIELDS));
    rows.push(row_for("whole steps", &[Change::OfStep]));

    let [.., fields, steps] = &rows[..] else { unreachable!("two rows were added") };
    let refused_percent = percent(fields.rejected(), fields.changes);
    let invalid = fields.invalid() + steps.invalid();
    let untrue_refused_percent = percent(fields.rejected() + steps.rejected(), invalid);

    // `unnoticed` counts the changes that passed every check, by the field that was changed.
    // `reason` says why such a change is harmless, and one without a reason fails the command.
    let mut accepted = Vec::new();
    for (((place, change), detection), times) in found.unnoticed {
        let reason = reason(&place, detection);
        accepted.push(AcceptedChange { place, change: change.name(), times, reason });
    }
    let unexplained = accepted.iter().filter(|change| change.reason.is_none()).count();
    if unexplained > 0 {
        print_error(&format!(
            "{unexplained} changes were accepted for no known reason; see the list"
        ));
    }

    let schema = "klog-conform-corrupt/1";
    let document = Document {
        schema,
        traces: traces.len(),
        rows,
        refused_percent,
        untrue_refused_percent,
        accepted,
    };
    // If a trace is rejected as it is, so is every change to it, and the counts mean nothing.
    let why = "a trace is rejected even without a change; `conform replay` says why";
    Verdict::of((unexplained > 0).then_some(UNEXPECTED))
        .vacuous_if(traces.iter().any(is_rejected), why)
        .report(args.format, &describe(&document), &document)
}

fn is_rejected(trace: &Trace) -> bool {
    klog_conform::replay(trace).is_err() || check_header(trace).is_err()
}

fn row(found: &Survey, name: &'static str, changes: &[Change]) -> Row {
    let count = |detection| -> u64 {
        changes.iter().filter_map(|change| found.counts.get(&(*change, detection))).sum()
    };
    // The first three are the checks that reject a change: the parser, the replay, and the
    // comparison of the header with the steps. An accepted trace is still valid (`True`), differs
    // only in which stale messages it discards (`Doomed`) or by a stuttering step (`Idle`), or
    // passed for any other reason (`Never`).
    let refused_when_read = count(Detection::Read);
    let refused_by_replay = count(Detection::Replayed);
    let refused_by_header = count(Detection::Claimed);
    let true_as_well = count(Detection::True);
    let accepted =
        true_as_well + count(Detection::Doomed) + count(Detection::Idle) + count(Detection::Never);
    let changes = refused_when_read + refused_by_replay + refused_by_header + accepted;
    Row {
        change: name,
        changes,
        refused_when_read,
        refused_by_replay,
        refused_by_header,
        accepted,
        true_as_well,
    }
}

#[expect(clippy::cast_precision_loss, reason = "only for display")]
fn percent(part: u64, all: u64) -> f64 {
    100.0 * part as f64 / all.max(1) as f64
}

/// Changes every field of every trace, on a thread for each core.
fn survey_all(traces: &[Trace]) -> Survey {
    let begun = AtomicUsize::new(0);
    let surveys = traces.par_iter().map(|trace| {
        let number = begun.fetch_add(1, Ordering::Relaxed) + 1;
        ticker::status(format!("trace {number} of {}", traces.len()));
        survey(trace)
    });
    surveys.reduce(Survey::default, |mut all, more| {
        all.merge(more);
        all
    })
}

fn describe(document: &Document) -> String {
    let mut out = String::new();
    for row in &document.rows {
        let Row { change, changes, refused_when_read, refused_by_replay, .. } = row;
        let _ = writeln!(
            out,
            "{change}  {changes} changes  rejected: {refused_when_read} by the parser, \
             {refused_by_replay} by the replay, {} by the header  accepted: {}, still valid: {}",
            row.refused_by_header, row.accepted, row.true_as_well
        );
    }
    for AcceptedChange { place, change, times, reason } in &document.accepted {
        let reason = reason.unwrap_or("no known reason");
        let _ = writeln!(out, "accepted  {place} {change}  {times} times  {reason}");
    }
    let Document { traces, refused_percent, untrue_refused_percent, .. } = document;
    let _ = writeln!(
        out,
        "{traces} traces; rejected {refused_percent:.2} % of the changed fields and \
         {untrue_refused_percent:.2} % of all invalid changes"
    );
    out
}
