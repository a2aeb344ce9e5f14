//! The model as a [`Side`] to step through.

use klog_model::Protocol;
use klog_search::record::{Purpose, record, start_of, step_of};
use klog_search::system::scope::Scope;
use klog_search::system::{System, network};
use klog_trace::property::{Reason, violations};
use klog_trace::trace::Start;
use klog_trace::{Action, Connection, Envelope, Step, Trace};

use super::navigator::{CachingNavigator, Side};
use crate::names::{self, protocol_spec, trace_protocol_spec};

/// A protocol within the bounds of a scenario.
pub struct ModelSide {
    name: String,
    scenario: String,
    system: System,
}

impl ModelSide {
    /// Creates the model. `rules` is a protocol with optional faults, such as
    /// `klog+truncate-to-hw`.
    pub fn new(rules: &str, scenario: &str, scope: impl Into<Scope>) -> Result<Self, String> {
        Ok(Self::of(names::protocol(rules)?, scenario, scope.into()))
    }

    pub fn of(protocol: Protocol, scenario: &str, scope: Scope) -> Self {
        let system = System::new(protocol, scope);
        Self { name: protocol_spec(&system.protocol), scenario: scenario.into(), system }
    }
}

impl Side for ModelSide {
    type State = Vec<u32>;

    fn name(&self) -> &str {
        &self.name
    }

    fn system(&self) -> &System {
        &self.system
    }

    fn start(&self) -> (Vec<u32>, Start) {
        let start = self.system.initial();
        (start.row(), start_of(&self.system, &start))
    }

    fn enabled(&self, row: &Vec<u32>) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.system.admits(row) {
            self.system.enabled(&self.system.state(row), &mut actions);
        }
        actions
    }

    fn take(
        &self,
        row: &Vec<u32>,
        action: Action,
        step: usize,
    ) -> Result<(Vec<u32>, Step), String> {
        let before = self.system.state(row);
        let outcome = self.system.step(&before, action);
        // The field `row` is the next state, and its method `row` encodes that as ids.
        Ok((outcome.row.row(), step_of(&self.system, step, &before, action, &outcome)))
    }

    fn fingerprint(&self, row: &Vec<u32>) -> u64 {
        self.system.space().fingerprint(row)
    }

    fn in_flight(&self, row: &Vec<u32>) -> Vec<(Connection, Envelope)> {
        let state = self.system.state(row);
        network::messages(&state)
            .map(|message| (message.connection, message.envelope.clone()))
            .collect()
    }

    fn violation(&self, row: &Vec<u32>) -> Option<(&'static str, Reason)> {
        violations(&self.system.view(&self.system.state(row))).next()
    }

    fn record(&self, path: &[Action], property: &str, verdict: &str) -> Trace {
        record(&self.system, path, &Purpose { scenario: &self.scenario, property, verdict })
    }
}

/// Returns a navigator with the trace's protocol and bounds. Fails if the protocol is unknown.
pub fn navigator_for(trace: &Trace) -> Result<CachingNavigator<ModelSide>, String> {
    let side = ModelSide::new(&trace_protocol_spec(trace)?, &trace.header.scenario, trace)?;
    Ok(CachingNavigator::new(side))
}
