//! `conform corrupt`: traces in which one thing is another, and who notices.

use std::io::{self, Write};
use std::path::PathBuf;
use std::thread;

use klog_conform::corrupt::{Change, Noticed, Survey, reason, survey};
use klog_conform::files;
use klog_trace::usage::say;
use klog_trace::{Expect, Trace};
use serde::Serialize;

use super::common::{cores, print_document};
use super::{Format, UNEXPECTED, complain, printed};

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Trace files, or folders of them; those that the code must part from are left out.
    #[arg(default_value = "traces/core")]
    traces: Vec<PathBuf>,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

/// What became of one kind of change.
#[derive(Debug, Serialize)]
struct Row {
    change: &'static str,
    changes: u64,
    refused_when_read: u64,
    refused_by_replay: u64,
    refused_by_header: u64,
    accepted: u64,
    /// Of the accepted: the model does what they say.
    true_as_well: u64,
}

/// A change that nobody notices.
#[derive(Debug, Serialize)]
struct Unnoticed {
    place: String,
    change: &'static str,
    times: u64,
    reason: Option<&'static str>,
}

#[derive(Debug, Serialize)]
struct Document {
    schema: &'static str,
    traces: usize,
    /// By kind of change, then all of fields, then those of whole steps.
    rows: Vec<Row>,
    /// Of changed fields.
    refused_percent: f64,
    /// Of all changes but those that are true as well.
    untrue_refused_percent: f64,
    accepted: Vec<Unnoticed>,
    exit: u8,
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &Args) -> u8 {
    let read = |paths: Vec<PathBuf>| paths.iter().map(|path| files::read(path)).collect();
    let mut traces: Vec<Trace> = match files::find(&wanted.traces).and_then(read) {
        Ok(traces) => traces,
        Err(what) => return complain(&what),
    };
    // Behind the step in which the code parts from a trace nobody compares.
    traces.retain(|trace| trace.header.expect == Expect::Conform);
    if traces.is_empty() {
        return complain("the code must part from each of these traces; name one to agree with");
    }
    let found = survey_all(&traces);
    let counted = |name, changes: &[Change]| {
        let with = |noticed| -> u64 {
            changes.iter().filter_map(|change| found.counts.get(&(*change, noticed))).sum()
        };
        let accepted = [Noticed::True, Noticed::Doomed, Noticed::Idle, Noticed::Never];
        let accepted = accepted.map(with).iter().sum();
        let true_as_well = with(Noticed::True);
        let refused = [Noticed::Read, Noticed::Replayed, Noticed::Claimed].map(with);
        let [refused_when_read, refused_by_replay, refused_by_header] = refused;
        let changes = refused.iter().sum::<u64>() + accepted;
        Row {
            change: name,
            changes,
            refused_when_read,
            refused_by_replay,
            refused_by_header,
            accepted,
            true_as_well,
        }
    };
    let mut rows: Vec<Row> =
        Change::OF_FIELDS.map(|change| counted(change.name(), &[change])).into();
    rows.push(counted("all fields", &Change::OF_FIELDS));
    rows.push(counted("whole steps", &[Change::OfStep]));
    let refused = |row: &Row| row.changes - row.accepted;
    let [.., fields, steps] = &rows[..] else { unreachable!("two rows were added") };
    let refused_percent = percent(refused(fields), fields.changes);
    let (all, refused) = (fields.changes + steps.changes, refused(fields) + refused(steps));
    let untrue_refused_percent = percent(refused, all - fields.true_as_well - steps.true_as_well);
    let unnoticed = found.unnoticed.into_iter().map(|(((place, change), noticed), times)| {
        let reason = reason(&place, noticed);
        Unnoticed { place, change: change.name(), times, reason }
    });
    let accepted: Vec<Unnoticed> = unnoticed.collect();
    let unexplained = accepted.iter().filter(|one| one.reason.is_none()).count();
    let exit = if unexplained > 0 { UNEXPECTED } else { 0 };
    if exit != 0 {
        say(&format!("{unexplained} changes are accepted, and nobody knows why; see the list"));
    }
    let schema = "klog-conform-corrupt/1";
    let document = Document {
        schema,
        traces: traces.len(),
        rows,
        refused_percent,
        untrue_refused_percent,
        accepted,
        exit,
    };
    printed(print(&document, wanted.format), exit)
}

#[expect(clippy::cast_precision_loss, reason = "a share for people")]
fn percent(part: u64, all: u64) -> f64 {
    100.0 * part as f64 / all.max(1) as f64
}

/// Changes every field of every trace, on a thread for each core.
fn survey_all(traces: &[Trace]) -> Survey {
    let cores = cores();
    let parts: Vec<Survey> = thread::scope(|scope| {
        let part = |core| {
            scope.spawn(move || {
                let mut all = Survey::default();
                let mine = traces.iter().skip(core).step_by(cores);
                mine.for_each(|trace| all.merge(survey(trace)));
                all
            })
        };
        let parts: Vec<_> = (0..cores).map(part).collect();
        parts.into_iter().map(|part| part.join().expect("a panic ends it all")).collect()
    });
    let mut all = Survey::default();
    for part in parts {
        all.merge(part);
    }
    all
}

fn print(document: &Document, format: Format) -> io::Result<()> {
    if format == Format::Json {
        return print_document(document);
    }
    let mut out = io::stdout().lock();
    for row in &document.rows {
        let Row { change, changes, refused_when_read, refused_by_replay, .. } = row;
        writeln!(
            out,
            "{change}  {changes} changes  refused: {refused_when_read} when read, \
             {refused_by_replay} by the replay, {} by the header  accepted: {}, true as well: {}",
            row.refused_by_header, row.accepted, row.true_as_well
        )?;
    }
    for Unnoticed { place, change, times, reason } in &document.accepted {
        let reason = reason.unwrap_or("nobody knows why");
        writeln!(out, "accepted  {place} {change}  {times} times  {reason}")?;
    }
    let Document { traces, refused_percent, untrue_refused_percent, .. } = document;
    writeln!(
        out,
        "{traces} traces; refused are {refused_percent:.2} % of the changed fields, and \
         {untrue_refused_percent:.2} % of all changes that are not true as well"
    )?;
    out.flush()
}
