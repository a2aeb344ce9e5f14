//! Explains a mismatch: finds the enabled step of the model whose result is nearest to the state of
//! the implementation.

use std::fmt;

use crate::adapter::{Cluster, IdleSource};
use klog::storage::disk::MemDisk;
use klog_model::Protocol;
use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{Outcome, System};
use klog_trace::diff::diff;
use klog_trace::{Action, Trace};

/// The step of the model that best matches what the implementation did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NearestStep {
    /// Every action that was enabled.
    pub possible: Vec<Action>,
    /// The action whose successor state is nearest to the implementation's state.
    pub action: Action,
    /// The number of fields, over all nodes, that differ from the model's state after `action`.
    pub differs_in: usize,
}

impl fmt::Display for NearestStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { possible, action, differs_in } = self;
        let count = possible.len();
        match differs_in {
            0 => write!(f, "the code matches the model's step: {action} (of {count} enabled)"),
            1 => write!(f, "nearest of {count} enabled steps: {action}; 1 field differs"),
            n => write!(f, "nearest of {count} enabled steps: {action}; {n} fields differ"),
        }
    }
}

/// The nearest alternative to step number `failing`. `None` if the model or the implementation
/// cannot reach that step, or if the trace names an unknown fault.
pub fn nearest(trace: &Trace, failing: usize) -> Option<NearestStep> {
    let protocol = Protocol::of_trace(trace)?;
    let system = System::new(protocol, trace);
    let mut cluster = Cluster::<MemDisk>::for_trace(trace).ok()?;
    let mut state = system.initial();
    let mut enabled = Vec::new();

    // The code takes the failing step too. The model stops before it, so `enabled` ends up with the
    // actions that were possible in its place.
    for step in trace.steps.iter().take(failing) {
        enabled.clear();
        system.enabled(&state, &mut enabled);
        // The code may have left the trace, so the real follower decides (`AsFound`) whether a
        // fetch response only makes it fetch again, and is delivered within this step.
        cluster.apply(step, IdleSource::AsFound).ok()?;
        if step.step < failing {
            // Drop the messages that the model has dropped as stale.
            cluster.discard(&step.discarded).ok()?;
            if !enabled.contains(&step.action) {
                return None;
            }
            // `row` is the model's state after the step.
            state = system.step(&state, step.action).row;
        }
    }

    among(&system, &state, enabled, |outcome| differing_fields(outcome, &cluster))
}

/// The action whose outcome has the smallest `distance`.
pub(crate) fn among(
    system: &System,
    state: &State<'_>,
    possible: Vec<Action>,
    distance: impl Fn(&Outcome<'_>) -> Option<usize>,
) -> Option<NearestStep> {
    let mut candidates = Vec::new();
    for &action in &possible {
        candidates.push((distance(&system.step(state, action))?, action));
    }

    // Ties go to the first action, so the result is deterministic.
    let (differs_in, action) = candidates.into_iter().min_by_key(|(fields, _)| *fields)?;
    Some(NearestStep { possible, action, differs_in })
}

fn differing_fields(outcome: &Outcome<'_>, cluster: &Cluster<MemDisk>) -> Option<usize> {
    let controller = cluster.observe_controller().ok()?;
    let mut distance = diff(outcome.row.controller(), &controller).len();
    for id in 1..=cluster.brokers() {
        distance += diff(outcome.row.broker(id), &cluster.observe(id).ok()?).len();
    }
    Some(distance)
}
