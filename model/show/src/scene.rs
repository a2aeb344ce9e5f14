//! One state of a path, with the messages and history that its drawing shows.
//!
//! Each step of a trace lists only what it changes, so [`Scene::along`] rebuilds the states one by
//! one.

use std::fmt::Write as _;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::{ClusterView, Connection, Envelope, Message, Trace, World as _};

use crate::history::History;
use crate::in_flight::InFlight;
pub use crate::in_flight::node_of;
use crate::incident::Incident;
use crate::lanes::legend::explain;
use crate::lanes::text_after;
use crate::producer::Exchange;
use crate::text;

#[derive(Clone, Debug)]
pub struct Scene {
    /// The brokers, the controller and the ghost state.
    pub view: ClusterView,
    /// The undelivered messages, oldest first on each connection.
    pub in_flight: Vec<(Connection, Envelope)>,
    pub history: History,
}

/// A message in flight, or the metadata records that a broker has yet to apply.
pub(crate) struct Underway {
    pub from: Node,
    pub to: Node,
    pub label: String,
    /// The label in a sentence.
    pub meaning: String,
    pub is_broken: bool,
}

impl Scene {
    /// Returns every scene of a trace, the start first.
    pub fn along(trace: &Trace) -> impl Iterator<Item = Self> {
        let mut network = InFlight::at_start(trace);
        let messages = |network: &InFlight| {
            network
                .messages
                .iter()
                .map(|message| (message.connection, message.envelope.clone()))
                .collect()
        };
        let start = Self {
            view: ClusterView::first(trace),
            in_flight: messages(&network),
            history: History::default(),
        };

        let mut steps = trace.steps.iter();
        std::iter::successors(Some(start), move |before| {
            let step = steps.next()?;
            // The network is updated in place, whereas each scene gets its own view and history.
            network.advance(step);
            let view = before.view.after(step);
            let history = before.history.after(&before.view, step, &view);
            Some(Self { view, in_flight: messages(&network), history })
        })
    }

    /// Whether a response is on its way between two nodes. A reset of their connection loses it,
    /// whereas a request may still arrive.
    pub fn has_response_between(&self, one: Node, other: Node) -> bool {
        self.in_flight.iter().any(|(_, Envelope { from, to, message })| {
            let is_request =
                matches!(**message, Message::Fetch { .. } | Message::AlterPartition { .. });
            !is_request && [(one, other), (other, one)].contains(&(*from, *to))
        })
    }

    /// Lists what gets an arrow in the picture: one entry for each broker that has metadata records
    /// to apply, and then each message in flight.
    pub(crate) fn underway(&self) -> Vec<Underway> {
        let metadata = self.view.nodes().filter_map(|to| {
            let label = match self.history.unapplied.count(to) {
                0 => return None,
                1 => "metadata".to_owned(),
                count => format!("metadata ×{count}"),
            };
            let meaning = format!("b{to} has yet to apply the controller's latest changes.");
            Some(Underway { from: CONTROLLER, to, label, meaning, is_broken: false })
        });
        let messages = self.in_flight.iter().map(|(connection, envelope)| Underway {
            from: envelope.from,
            to: envelope.to,
            label: text::message(&envelope.message),
            meaning: explain(envelope),
            is_broken: *connection == Connection::Broken,
        });
        metadata.chain(messages).collect()
    }

    /// The most severe loss or divergence so far.
    pub(crate) fn incident(&self) -> Option<Incident> {
        self.history.incidents().first().map(|(_, incident)| *incident)
    }

    /// Formats the picture as plain text, with the rest of each node's state.
    pub fn text(&self) -> String {
        let mut text = text_after(&self.view, &self.history, self.incident());
        for Underway { from, to, label, is_broken, .. } in self.underway() {
            let from = text::node(from);
            let to = text::node(to);
            let broken = if is_broken { " (its connection broke)" } else { "" };
            let _ = writeln!(text, "in flight {from}→{to}: {label}{broken}");
        }

        let _ = writeln!(text, "producer: {}", self.history.producer.status());
        // `last` has the write and the responses of the step that led to this scene.
        for Exchange { broker, label, .. } in &self.history.producer.last {
            let _ = writeln!(text, "in this step, between the producer and b{broker}: {label}");
        }

        for record in self.history.records() {
            for copy in &record.copies {
                // Only a copy that a truncation, a power loss or a wrong disk has removed is
                // listed.
                let Some(step) = copy.cut() else { continue };
                let value = record.value;
                let broker = copy.broker;
                let _ = writeln!(text, "v{value} is gone from b{broker} since step {step}");
            }
        }
        for (loss, _) in self.history.losses() {
            let _ = writeln!(text, "lost in step {}: {loss}", loss.step);
        }
        text
    }
}
