//! Traces of given steps of the correct protocol, as many as are wanted.

use klog_model::record::{Purpose, record, step_of};
use klog_model::row::Whole;
use klog_model::system::{Outcome, System};
use klog_trace::property::Property;
use klog_trace::{Action, Trace};

/// Makes traces of one scenario.
pub struct Scribe<'a> {
    system: &'a System,
    /// A trace without steps.
    begin: Trace,
}

impl<'a> Scribe<'a> {
    /// Of this scenario, whose rules are the correct ones.
    pub fn new(system: &'a System, scenario: &str) -> Self {
        // What a trace claims that is there for its steps: that nothing was lost.
        let property = Property::CommittedSurvives.id();
        let purpose = Purpose { scenario, property, verdict: "holds" };
        Self { system, begin: record(system, &[], &purpose) }
    }

    /// The trace of these steps; each is shown with the state it is taken in. Its fingerprint is
    /// that of the trace without steps ([`sign`]).
    pub fn write(
        &self,
        actions: impl IntoIterator<Item = Action>,
        mut show: impl FnMut(&Whole<'_>, Action, &Outcome<'_>),
    ) -> Trace {
        let (mut trace, mut row) = (self.begin.clone(), self.system.initial());
        for action in actions {
            let outcome = self.system.step(&row, action);
            show(&row, action, &outcome);
            let number = trace.steps.len() + 1;
            trace.steps.push(step_of(self.system, number, &row, action, &outcome));
            row = outcome.row;
        }
        trace.header.steps = trace.steps.len();
        trace
    }
}

/// The trace with its own fingerprint, as it is stored.
pub fn sign(mut trace: Trace) -> Trace {
    trace.header.fingerprint = trace.fingerprint();
    trace
}
