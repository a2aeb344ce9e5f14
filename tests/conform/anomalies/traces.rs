//! What clients see along a trace, in the model and on the real code.

use std::fmt;

use klog::disk::MemDisk;
use klog_model::fault::Fault;
use klog_model::protocol::Protocol;
use klog_model::record::{Purpose, record_corrected};
use klog_model::system::System;
use klog_trace::{Action, Trace};

use super::history::History;
use super::judge::{Anomaly, judge};
use super::{code, model};

/// What clients see.
#[derive(Clone, Debug)]
pub struct Seen {
    /// Of the model, with the rules broken that the header names.
    pub model: Vec<Anomaly>,
    /// Of the real code, on the same steps as far as the correct rules allow them.
    pub code: Vec<Anomaly>,
}

/// Why nothing can be said of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// Its header names a rule that this program does not know.
    UnknownRule(String),
    /// The model cannot take a step of it.
    NotPossible(String),
    /// The real code does something else than the model, or shows its clients something else.
    Differs(String),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownRule(what) | Self::NotPossible(what) | Self::Differs(what) => {
                f.write_str(what)
            }
        }
    }
}

/// Looks at a trace.
pub fn see(trace: &Trace) -> Result<Seen, Trouble> {
    let header = &trace.header;
    let actions: Vec<Action> = trace.steps.iter().map(|step| step.action).collect();
    let system = system(trace).map_err(Trouble::UnknownRule)?;
    let broken = model::history(&system, &actions).map_err(Trouble::NotPossible)?;
    // Not by what the header expects: what a leader lets consumers read is in no line of a trace.
    if header.faults.is_empty() {
        let same = compare(&broken, trace)?;
        return Ok(Seen { model: judge(&broken), code: judge(&same) });
    }
    let purpose =
        Purpose { scenario: &header.scenario, property: &header.property, verdict: "holds" };
    let corrected = record_corrected(&system, &actions, &purpose);
    let taken: Vec<Action> = corrected.steps.iter().map(|step| step.action).collect();
    let correct = System::new(Protocol::klog(), header.bounds.clone());
    let right = model::history(&correct, &taken).map_err(Trouble::NotPossible)?;
    let same = compare(&right, &corrected)?;
    Ok(Seen { model: judge(&broken), code: judge(&same) })
}

/// The model that recorded this trace. An error names a rule that this program does not know.
pub fn system(trace: &Trace) -> Result<System, String> {
    let fault = |name: &String| {
        let unknown = || {
            format!(
                "this program knows no rule `{name}`, so it cannot break it; name another trace"
            )
        };
        Fault::by_name(name).ok_or_else(unknown)
    };
    let faults = trace.header.faults.iter().map(fault).collect::<Result<Vec<_>, _>>()?;
    Ok(System::new(Protocol::klog_with(&faults), trace.header.bounds.clone()))
}

/// What the clients of the real code see, if it is what those of the model saw.
fn compare(model: &History, trace: &Trace) -> Result<History, Trouble> {
    let code = code::history::<MemDisk>(trace, || ()).map_err(Trouble::Differs)?;
    if code == *model {
        return Ok(code);
    }
    let what = "the clients of the real code see something else than those of the model";
    Err(Trouble::Differs(what.to_owned()))
}
