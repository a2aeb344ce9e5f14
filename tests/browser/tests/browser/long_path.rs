//! Renders Explorer pages for paths of any length, without a server.
//!
//! These pages use the first scenario and the first protocol.

use klog_explorer::library::Library as _;
use klog_explorer::models::Models;
use klog_explorer::page::fragment;
use klog_explorer::query::{PageState, Query};
use klog_search::scenario::scenarios;
use klog_trace::{Action, Connection};
use klog_verify::paths::link::StepCode;

/// A page with its own state cache.
pub struct Page {
    models: Models,
    /// The step that the path repeats, encoded as in a link.
    step: String,
}

impl Page {
    /// Starts with a cold cache.
    pub fn new() -> Self {
        let first = scenarios().swap_remove(0);
        // Repeat a fetch that returns no records, so that every state is equally costly to render.
        let step = Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open };
        let step = StepCode::of(step).to_string();
        Self { models: Models::new(first.name, first.bounds), step }
    }

    /// Opens a link to the state at `depth`.
    pub fn open(&self, depth: usize) -> String {
        self.render(depth, None)
    }

    /// Takes one step from the state at `depth`, as a click does.
    pub fn step(&self, depth: usize) -> String {
        self.render(depth, Some(self.step.clone()))
    }

    fn render(&self, at: usize, take: Option<String>) -> String {
        let path = Some(self.step.repeat(at));
        let of = Some(self.models.scenarios()[0].name.clone());
        let rules = Some(self.models.rules()[0].name.clone());
        let query = Query { of, rules, path, at: Some(at), take, ..Query::default() };
        let page = PageState::resolve(&self.models, &query).expect("a page");
        fragment(&page).into_string()
    }
}
