//! Ways of the Explorer's page as long as one likes.

use klog_check::code::Code;
use klog_check::library::Library as _;
use klog_check::models::Models;
use klog_check::page::{Asked, Query, view};
use klog_model::scenario::scenarios;
use klog_trace::{Action, Connection};

/// A page that remembers where it was.
pub struct Page {
    models: Models,
    /// What happens over and over.
    step: String,
}

impl Page {
    /// One that has been nowhere.
    pub fn new() -> Self {
        let first = scenarios().swap_remove(0);
        // A fetch that finds nothing new, so that every state on the way costs the same.
        let step = Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open };
        let step = Code::of(step).to_string();
        Self { models: Models::new(first.name, first.bounds), step }
    }

    /// Opens the link to the state after so many steps.
    pub fn open(&self, depth: usize) -> String {
        self.ask(depth, None)
    }

    /// Takes a step in the state after so many, as a click does.
    pub fn step(&self, depth: usize) -> String {
        self.ask(depth, Some(self.step.clone()))
    }

    fn ask(&self, at: usize, take: Option<String>) -> String {
        let way = Some(self.step.repeat(at));
        let of = Some(self.models.scenarios()[0].name.clone());
        let rules = Some(self.models.rules()[0].name.clone());
        let query = Query { of, rules, way, at: Some(at), take, ..Query::default() };
        let asked = Asked::of(&self.models, &query).expect("a page");
        view(&asked).into_string()
    }
}
