//! Where the code does something else than the model: what the model could have done there, and
//! what of it comes nearest to what the code shows.

use std::fmt;

use klog::disk::MemDisk;
use klog_model::fault::Fault;
use klog_model::protocol::Protocol;
use klog_model::row::{Row as _, Whole};
use klog_model::system::{Outcome, System};
use klog_trace::diff::diff;
use klog_trace::{Action, Trace};

use crate::adapter::{Cluster, Idle};

/// What the model could have done in a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nearest {
    /// Everything that was possible.
    pub possible: Vec<Action>,
    /// The step after which the model shows what is most like the code's state.
    pub action: Action,
    /// In how many fields of all nodes it still differs.
    pub differs_in: usize,
}

impl fmt::Display for Nearest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { possible, action, differs_in } = self;
        let others = possible.len();
        match differs_in {
            0 => write!(f, "the code shows what the model does by: {action} (of {others} steps)"),
            1 => write!(f, "of {others} possible steps the nearest: {action}; 1 field differs"),
            n => write!(f, "of {others} possible steps the nearest: {action}; {n} fields differ"),
        }
    }
}

/// What the model could have done in this step of the trace; `None` if model or code do not come
/// there, or if the trace has rules that this program does not know.
pub fn nearest(trace: &Trace, failing: usize) -> Option<Nearest> {
    let header = &trace.header;
    let faults = header.faults.iter().map(|name| Fault::by_name(name));
    let protocol = Protocol::klog_with(&faults.collect::<Option<Vec<_>>>()?);
    let system = System::new(protocol, header.bounds.clone());
    let mut cluster = Cluster::<MemDisk>::new(&header.bounds).ok()?;
    let mut row = system.initial();
    let mut possible = Vec::new();
    for step in trace.steps.iter().take(failing) {
        possible.clear();
        system.enabled(&row, &mut possible);
        cluster.apply(step, Idle::AsFound).ok()?;
        if step.step < failing {
            cluster.discard(&step.discarded).ok()?;
            let taken = possible.contains(&step.action).then_some(step.action)?;
            row = system.step(&row, taken).row;
        }
    }
    among(&system, &row, possible, |outcome| fields_apart(outcome, &cluster))
}

/// What of these steps comes nearest, where `apart` says in how many fields it still differs.
pub(crate) fn among(
    system: &System,
    row: &Whole<'_>,
    possible: Vec<Action>,
    apart: impl Fn(&Outcome<'_>) -> Option<usize>,
) -> Option<Nearest> {
    let apart = possible.iter().map(|action| Some((apart(&system.step(row, *action))?, *action)));
    // The first of those that are equally near, so that it is the same each time.
    let (differs_in, action) =
        apart.collect::<Option<Vec<_>>>()?.into_iter().min_by_key(|a| a.0)?;
    Some(Nearest { possible, action, differs_in })
}

/// In how many fields the nodes of the model differ from the real ones.
fn fields_apart(outcome: &Outcome<'_>, cluster: &Cluster<MemDisk>) -> Option<usize> {
    let controller = cluster.observe_controller().ok()?;
    let mut apart = diff(outcome.row.controller(), &controller).len();
    for id in 1..=cluster.brokers() {
        apart += diff(outcome.row.broker(id), &cluster.observe(id).ok()?).len();
    }
    Some(apart)
}
