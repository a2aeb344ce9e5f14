//! `check explore --stock`: adapts the model to stateright's own Explorer.
//!
//! The model stores a state as a *row* of ids, and the `row` of a step's outcome is the next state.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use klog_search::record::{Purpose, record, start_of, step_of};
use klog_search::system::System;
use klog_search::system::network;
use klog_search::system::state::{State, StateExt as _};
use klog_show::lanes::lanes_text;
use klog_show::{sequence, text};
use klog_terms::bounds::Budget;
use klog_terms::property::Kind;
use klog_terms::property::Property;
use klog_terms::{Action, ClusterView, Connection, World as _};
use stateright::{Model, Path};

/// The model, adapted to stateright. Its Explorer checks every invariant in each visited state, and
/// in all states after "Run to completion".
pub struct StockModel(pub Arc<System>);

/// A model state with a readable `Debug` output, which stateright's Explorer displays.
#[derive(Clone)]
pub struct StockState {
    /// The ids of the interned components that identify the state.
    row: Vec<u32>,
    system: Arc<System>,
}

impl StockState {
    fn decoded(&self) -> State<'_> {
        self.system.state(&self.row)
    }

    fn view(&self) -> ClusterView {
        let system = &self.system;
        let state = self.decoded();
        let mut view =
            ClusterView::at(&start_of(system, &state), system.protocol.policy(&system.bounds));
        view.ghost = state.ghost().clone();
        view
    }
}

impl PartialEq for StockState {
    fn eq(&self, other: &Self) -> bool {
        self.row == other.row
    }
}

impl Hash for StockState {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.row.hash(hasher);
    }
}

impl fmt::Debug for StockState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.decoded();
        let view = self.view();
        f.write_str(&lanes_text(&view))?;

        for message in network::messages(&state) {
            let envelope = &message.envelope;
            let from = text::node(envelope.from);
            let to = text::node(envelope.to);
            let is_broken = message.connection == Connection::Broken;
            let broken = if is_broken { " (its connection broke)" } else { "" };
            writeln!(f, "in flight {from}→{to}: {}{broken}", text::message(&envelope.message))?;
        }

        for node in view.nodes() {
            let count = network::unread(&state, node).count();
            if count > 0 {
                writeln!(f, "metadata records that b{node} has yet to apply: {count}")?;
            }
        }

        let left = Budget::ALL.into_iter().filter(|budget| state.budgets().has(*budget));
        let left: Vec<&str> = left.map(Budget::label).collect();
        let left = if left.is_empty() { "nothing".to_owned() } else { left.join(", ") };
        write!(f, "budget left for: {left}")
    }
}

/// A property of stateright is a function pointer, which cannot capture the invariant that it
/// checks. So there is one function for each index into [`StockModel::invariants`].
///
/// `conditions!(0 1)` expands to
/// `[|model, state| model.holds(0, state), |model, state| model.holds(1, state)]`.
macro_rules! conditions {
    ($($index:literal)*) => { [$(|model, state| model.holds($index, state)),*] };
}

const CONDITIONS: [fn(&StockModel, &StockState) -> bool; 32] = conditions!(
    0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31
);

impl StockModel {
    /// The invariants that `check run` checks.
    fn invariants(&self) -> impl Iterator<Item = Property> {
        let all = Property::all().iter().copied();
        all.filter(|property| property.kind() == Kind::Always && self.0.checks(*property))
    }

    /// Whether the invariant with this index holds.
    fn holds(&self, index: usize, state: &StockState) -> bool {
        let property = self.invariants().nth(index).expect("an invariant");
        property.check(&self.0.view(&state.decoded())).is_none()
    }

    fn state(&self, row: Vec<u32>) -> StockState {
        StockState { row, system: Arc::clone(&self.0) }
    }
}

impl Model for StockModel {
    type State = StockState;
    type Action = Action;

    fn init_states(&self) -> Vec<StockState> {
        vec![self.state(self.0.initial().row())]
    }

    fn actions(&self, state: &StockState, actions: &mut Vec<Action>) {
        self.0.enabled(&state.decoded(), actions);
    }

    fn next_state(&self, before: &StockState, action: Action) -> Option<StockState> {
        let outcome = self.0.step(&before.decoded(), action);
        let after = self.state(outcome.row.row());
        // Drop stuttering steps.
        Some(after).filter(|after| after != before)
    }

    fn within_boundary(&self, state: &StockState) -> bool {
        self.0.admits(&state.row)
    }

    fn properties(&self) -> Vec<stateright::Property<Self>> {
        let ids = self.invariants().map(Property::id);
        assert!(Property::all().len() <= CONDITIONS.len(), "add numbers to `conditions!`");
        ids.zip(CONDITIONS).map(|(id, holds)| stateright::Property::always(id, holds)).collect()
    }

    fn format_action(&self, action: &Action) -> String {
        action.to_string()
    }

    /// Describes the step's changes as `check show` does, followed by the new state. stateright's
    /// page shows this text instead of the state.
    fn format_step(&self, before: &StockState, action: Action) -> Option<String> {
        let state = before.decoded();
        let outcome = self.0.step(&state, action);
        let step = step_of(&self.0, 1, &state, action, &outcome);
        let changes = text::indented(&text::changes(&before.view(), &step));
        Some(format!("{action}\n{changes}\n{:?}", self.state(outcome.row.row())))
    }

    fn as_svg(&self, path: Path<StockState, Action>) -> Option<String> {
        let purpose = Purpose { scenario: "path", property: "this path", verdict: "shown" };
        let diagram = sequence::sequence(&record(&self.0, &path.into_actions(), &purpose));

        // Put the diagram in a scrolling box, because at full size it would hide the state below
        // it. The box initially shows the end of the diagram.
        let diagram =
            diagram.replacen("<svg ", "<svg style=\"width:100%;height:auto;flex:none\" ", 1);
        let style = "max-height:40vh;overflow:auto;display:flex;flex-direction:column-reverse";
        Some(format!("<div style=\"{style}\">{diagram}</div>"))
    }
}

#[cfg(test)]
mod tests {
    use klog_search::{Checks, Files, Limits};
    use klog_studies::report::{Job, run};
    use klog_terms::Acks;
    use klog_terms::bounds::Bounds;
    use stateright::Checker as _;

    use super::*;
    use crate::names;

    #[test]
    fn stateright_finds_the_violations_that_the_engine_finds() {
        let protocol = names::protocol("klog+resume-epoch-after-restart").expect("a protocol");
        let acks = vec![Acks::Leader];
        let bounds = Bounds { min_isr: 2, records: 1, power_losses: 1, acks, ..Bounds::NOTHING };
        let model = StockModel(Arc::new(System::new(protocol.clone(), bounds.clone())));
        let mut found: Vec<&str> =
            model.checker().spawn_bfs().join().discoveries().into_keys().collect();

        let job = Job::new(String::new(), protocol, bounds).asked(Checks::Safety);
        let report = run(&job, &Limits::default(), &Files::default()).expect("it starts");
        let mut expected: Vec<&str> = report.violated().map(|row| row.id).collect();
        found.sort_unstable();
        expected.sort_unstable();
        assert_eq!(found, expected);
        assert!(found.contains(&"acks-1-leader-keeps") && found.len() > 2, "{found:?}");
    }
}
