//! `conform crash-points`: every moment of the committed traces at which a broker could have died.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Instant;

use klog_conform::adapter::Fault;
use klog_conform::crash_points::{Ended, Looked, look};
use klog_conform::files;
use klog_trace::Expect;
use klog_trace::usage::say;
use serde::Serialize;

use super::common::print_document;
use super::{DIFFERS, Format, INTERNAL, complain, find, printed};

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct CrashPoints {
    /// Trace files, or folders of them; without any, every committed trace.
    traces: Vec<PathBuf>,
    /// How the results are printed.
    #[arg(long, default_value = "human")]
    format: Format,
}

#[derive(Debug, Serialize)]
struct Document {
    schema: &'static str,
    traces: usize,
    steps: usize,
    moments: u64,
    recoveries: u64,
    nested: u64,
    wrong: usize,
    seconds: f64,
    exit: u8,
}

/// Runs the command and returns the exit code.
pub fn run(wanted: &CrashPoints) -> u8 {
    let found = match find(&wanted.traces) {
        Ok(found) => found,
        Err(what) => return complain(&what),
    };
    let began = Instant::now();
    let (mut all, mut traces, mut steps, mut wrong, mut exit) = (Looked::default(), 0, 0, 0, 0);
    for path in found {
        let trace = match files::read(&path) {
            Ok(trace) => trace,
            Err(report) => return complain(&report),
        };
        // One that the code parts from ends before its last step.
        if trace.header.expect != Expect::Conform {
            continue;
        }
        traces += 1;
        steps += trace.steps.len();
        match look(&trace) {
            Ok(Looked { moments, recoveries, nested }) => {
                all.moments += moments;
                all.recoveries += recoveries;
                all.nested += nested;
            }
            Err(ended) => {
                say(&format!("{}: {ended}", path.display()));
                wrong += 1;
                let internal = matches!(ended, Ended::Fault(_, Fault::Internal(_)));
                exit = exit.max(if internal { INTERNAL } else { DIFFERS });
            }
        }
    }
    if traces == 0 {
        return complain("none of these traces is one that the code agrees with; name others");
    }
    let Looked { moments, recoveries, nested } = all;
    let seconds = began.elapsed().as_secs_f64();
    let schema = "klog-conform-crash-points/1";
    let document =
        Document { schema, traces, steps, moments, recoveries, nested, wrong, seconds, exit };
    printed(print(&document, wanted.format), exit)
}

fn print(document: &Document, format: Format) -> io::Result<()> {
    if format == Format::Json {
        return print_document(document);
    }
    let mut out = io::stdout().lock();
    let Document { traces, steps, moments, recoveries, nested, wrong, seconds, .. } = document;
    writeln!(
        out,
        "{traces} traces, {steps} steps: {moments} moments to die in, {recoveries} recoveries, \
         {nested} of them after a death in another one, {wrong} wrong  {seconds:.1} s"
    )?;
    out.flush()
}
