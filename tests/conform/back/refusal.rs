//! Why the model does not allow a run: the event, what it would have shown, what led there.

use std::fmt::Write;

use klog_trace::Action;
use klog_trace::action::Node;
use klog_trace::diff::Difference;
use klog_trace::trace::Budget;

use super::join::{Run, line_of, name_of};

/// What is wrong with an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Why {
    /// It reads a message that its sender did not send to it.
    NeverSent {
        /// Whose message.
        from: Node,
        /// Its number.
        number: u32,
    },
    /// It reads a message that was read before.
    ReadTwice {
        /// Whose message.
        from: Node,
        /// Its number.
        number: u32,
    },
    /// It is a meeting with a process that does not know of it.
    Alone(Node),
    /// More went wrong than the bounds of the run allow.
    Spent(Budget),
    /// It contradicts the logs themselves.
    Impossible(String),
    /// The model lets something else come of it. First what the model shows, then the log.
    Differs(Vec<Difference>),
    /// The model does not let it happen.
    NotEnabled,
    /// The message it reads is not the next one there. What is, in words.
    NotNext(String),
    /// What it waits for does not come.
    Waits(String),
    /// So many orders of events were tried, and there are more.
    GivenUp(usize),
}

/// The first event that the model does not allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Whose event.
    pub process: Node,
    /// Its place in the log, from 0.
    pub event: usize,
    /// What is wrong with it.
    pub why: Why,
    /// The step of the model that it would be.
    pub action: Option<Action>,
    /// The events that led there, oldest first.
    pub before: Vec<(Node, usize)>,
    /// What the model allows there.
    pub enabled: Vec<Action>,
    /// Events that the model had allowed by then.
    pub allowed: usize,
}

impl Refusal {
    /// An event that is refused before the model is asked.
    pub fn new(process: Node, event: usize, why: Why) -> Self {
        let (action, before, enabled) = (None, Vec::new(), Vec::new());
        Self { process, event, why, action, before, enabled, allowed: 0 }
    }

    /// One line: the place, the event, what is wrong.
    pub fn headline(&self, run: &Run) -> String {
        let log = run.log(self.process);
        let event = match self.action {
            Some(action) => action.to_string(),
            None => told(run, self.process, self.event),
        };
        format!("{}: line {}: {event}: {}", log.name, line_of(self.event), self.why())
    }

    fn why(&self) -> String {
        match &self.why {
            Why::NeverSent { from, number } => {
                format!("{} sent no message {number} to it", name_of(*from))
            }
            Why::ReadTwice { from, number } => {
                format!("message {number} of {} was read already", name_of(*from))
            }
            Why::Alone(absent) => format!("{} was not there", name_of(*absent)),
            Why::Spent(budget) => format!("more {} than the run's bounds allow", budget.words()),
            Why::Impossible(what) | Why::Waits(what) | Why::NotNext(what) => what.clone(),
            Why::Differs(all) => match &all[..] {
                [Difference { field, left, right }, ..] => {
                    format!("{field}: the model shows {left}, the log {right}")
                }
                [] => "the model shows something else".to_owned(),
            },
            Why::NotEnabled => "the model does not let this happen here".to_owned(),
            Why::GivenUp(tried) => {
                format!("no order of the events before it allows it, of {tried} that were tried")
            }
        }
    }

    /// The whole report, ending with a line feed.
    pub fn report(&self, run: &Run) -> String {
        let mut text = self.headline(run) + "\n";
        if let Why::Differs(all) = &self.why {
            for Difference { field, left, right } in all.iter().skip(1) {
                _ = writeln!(text, "  {field}: the model shows {left}, the log {right}");
            }
        }
        if !self.before.is_empty() {
            text += "  before it:\n";
            for &(process, event) in &self.before {
                let log = run.log(process);
                let told = told(run, process, event);
                _ = writeln!(text, "    {}: line {}: {told}", log.name, line_of(event));
            }
        }
        if !self.enabled.is_empty() {
            text += "  what the model allows there:\n";
            for action in &self.enabled {
                _ = writeln!(text, "    {action}");
            }
        }
        text
    }
}

/// An event in the words of its log.
fn told(run: &Run, process: Node, event: usize) -> String {
    let took = run.log(process).events.get(event).map(|event| event.did.took);
    let took = took.map(|took| serde_json::to_string(&took).expect("an event is plain data"));
    format!("{} took {}", name_of(process), took.unwrap_or_else(|| "nothing".to_owned()))
}
