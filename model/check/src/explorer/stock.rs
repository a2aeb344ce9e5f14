//! `check explore --stock`: adapts the model to stateright's own Explorer.

use klog_model::record::{Purpose, record, start_of, step_of};
use klog_model::system::System;
use klog_show::{sequence, text};
use klog_trace::property::{PROPERTIES, Property};
use klog_trace::{Action, ClusterView};
use stateright::{Model, Path};

/// stateright checks the first safety property in the background while it serves.
pub struct StockModel(pub System);

impl Model for StockModel {
    /// The ids of the state's interned components.
    type State = Vec<u32>;
    type Action = Action;

    fn init_states(&self) -> Vec<Vec<u32>> {
        vec![self.0.initial().row()]
    }

    fn actions(&self, row: &Vec<u32>, actions: &mut Vec<Action>) {
        self.0.enabled(&self.0.state(row), actions);
    }

    fn next_state(&self, before: &Vec<u32>, action: Action) -> Option<Vec<u32>> {
        let after = self.0.step(&self.0.state(before), action).row.row();
        // Drop stuttering steps.
        Some(after).filter(|after| after != before)
    }

    fn within_boundary(&self, row: &Vec<u32>) -> bool {
        self.0.admits(row)
    }

    fn properties(&self) -> Vec<stateright::Property<Self>> {
        const FIRST: (Property, &str, &str) = PROPERTIES[0];
        vec![stateright::Property::always(FIRST.1, |Self(system), row: &Vec<u32>| {
            FIRST.0.check(&system.view(&system.state(row))).is_none()
        })]
    }

    fn format_action(&self, action: &Action) -> String {
        action.to_string()
    }

    /// What the step changes, as `check show` prints it.
    fn format_step(&self, before: &Vec<u32>, action: Action) -> Option<String> {
        let before = self.0.state(before);
        let outcome = self.0.step(&before, action);
        let step = step_of(&self.0, 1, &before, action, &outcome);
        let start = ClusterView::at(&start_of(&self.0, &before), self.0.bounds.policy());
        Some(text::indented(&text::changes(&start, &step)))
    }

    fn as_svg(&self, path: Path<Vec<u32>, Action>) -> Option<String> {
        let purpose = Purpose { scenario: "path", property: "this path", verdict: "shown" };
        Some(sequence::sequence(&record(&self.0, &path.into_actions(), &purpose)))
    }
}
