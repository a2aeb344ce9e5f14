//! Builds traces of the correct protocol from sequences of actions.

use crate::class::Class;
use klog_search::record::{Purpose, record, step_of};
use klog_search::system::state::State;
use klog_search::system::{Outcome, System};
use klog_trace::property::Property;
use klog_trace::{Action, Trace};

/// Builds any number of traces of one scenario.
pub struct TraceBuilder<'a> {
    system: &'a System,
    /// A trace without steps.
    empty: Trace,
}

impl<'a> TraceBuilder<'a> {
    /// Creates a builder. `system` must follow the correct protocol.
    pub fn new(system: &'a System, scenario: &str) -> Self {
        // A header must name a property and a verdict, even if only the steps matter.
        let property = Property::CommittedSurvives.id();
        let purpose = Purpose { scenario, property, verdict: "holds" };
        Self { system, empty: record(system, &[], &purpose) }
    }

    /// Builds the trace of these actions. `visit` gets each step with the state before it. The
    /// fingerprint in the header is not updated; call [`with_fingerprint`] for that.
    pub fn build(
        &self,
        actions: impl IntoIterator<Item = Action>,
        mut visit: impl FnMut(&State<'_>, Action, &Outcome<'_>),
    ) -> Trace {
        let mut trace = self.empty.clone();
        let mut state = self.system.initial();
        for action in actions {
            let outcome = self.system.step(&state, action);
            visit(&state, action, &outcome);
            let number = trace.steps.len() + 1;
            // A step of a trace lists only the nodes that it changes. `row` is the state after it.
            trace.steps.push(step_of(self.system, number, &state, action, &outcome));
            state = outcome.row;
        }

        trace.header.steps = trace.steps.len();
        trace
    }
}

/// Updates the fingerprint in the header, as a stored trace requires.
pub fn with_fingerprint(mut trace: Trace) -> Trace {
    trace.header.fingerprint = trace.fingerprint();
    trace
}

/// The class of each step of a path.
pub fn classes_along(system: &System, actions: impl IntoIterator<Item = Action>) -> Vec<Class> {
    let mut classes = Vec::new();
    TraceBuilder::new(system, "script").build(actions, |before, action, after| {
        classes.push(Class::of_step(before, action, after));
    });
    classes
}
