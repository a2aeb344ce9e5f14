//! A trace in text-based diagram languages: Mermaid, PlantUML and Graphviz.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::{Step, Trace};

use crate::in_flight::{Delivery, InFlight, node_of};
use crate::narrator::{NarratedStep, Narration};
use crate::sequence::title;
use crate::text::node as name;

pub fn mermaid(trace: &Trace) -> String {
    let escaped = |text: &str| escape(text, "#");
    let mut diagram = format!("sequenceDiagram\n    title: {}\n", escaped(&title(trace)));
    for node in 0..=trace.header.bounds.brokers {
        let _ = writeln!(diagram, "    participant {}", name(node));
    }

    let outline = outline(trace);
    let last = outline.lines.len();
    for (number, line) in (1..).zip(&outline.lines) {
        let node_name = name(line.node);
        let sentence = escaped(&line.text);

        // The step that violates the property is drawn in a red box, with a note.
        let violation = outline.violation.as_ref().filter(|_| number == last);
        if violation.is_some() {
            diagram += "    rect rgb(255, 220, 220)\n";
        }
        let _ = match line.from {
            Some(from) => writeln!(diagram, "    {}->>{node_name}: {sentence}", name(from)),
            None => writeln!(diagram, "    Note over {node_name}: {sentence}"),
        };
        if let Some(violation) = violation {
            let _ = writeln!(diagram, "    Note over {node_name}: {}\n    end", escaped(violation));
        }
    }
    diagram
}

pub fn plantuml(trace: &Trace) -> String {
    let escaped = |text: &str| escape(text, "&#");
    let mut diagram = format!("@startuml\ntitle {}\n", escaped(&title(trace)));
    for node in 0..=trace.header.bounds.brokers {
        let _ = writeln!(diagram, "participant {}", name(node));
    }

    let outline = outline(trace);
    for line in &outline.lines {
        let node_name = name(line.node);
        let sentence = escaped(&line.text);
        let _ = match line.from {
            Some(from) => writeln!(diagram, "{} -> {node_name} : {sentence}", name(from)),
            None => writeln!(diagram, "note over {node_name} : {sentence}"),
        };
    }
    if let (Some(violation), Some(last)) = (&outline.violation, outline.lines.last()) {
        let _ = writeln!(diagram, "note over {} #FFDCDC : {}", name(last.node), escaped(violation));
    }
    diagram + "@enduml\n"
}

/// A line of a sequence diagram.
struct Line {
    /// The sender, if the step receives something.
    from: Option<Node>,
    /// The node at which the step happens.
    node: Node,
    text: String,
}

/// A sequence diagram, independent of the language it is written in.
struct Outline {
    lines: Vec<Line>,
    /// The note on the last step, if the trace ends in a violation.
    violation: Option<String>,
}

/// Returns one line per step. A message is drawn where it is received, labelled with when it was
/// sent.
fn outline(trace: &Trace) -> Outline {
    let mut in_flight = InFlight::at_start(trace);
    let narration = Narration::of(trace);
    let lines = narration.steps.iter().map(|NarratedStep { step, sentence, .. }| {
        let number = step.step;
        let (from, text) = match in_flight.advance(step) {
            Delivery::Nothing => (None, format!("{number}. {sentence}")),
            Delivery::Message(sent) => {
                let text = format!("{number}. {sentence} ({})", when(sent.step));
                (Some(sent.envelope.from), text)
            }
            Delivery::Metadata(published) => {
                (Some(CONTROLLER), format!("{number}. {sentence} ({})", when(published)))
            }
        };
        // A step happens at one node, which for a delivery is the receiver.
        Line { from, node: node_of(step.action), text }
    });

    let header = &trace.header;
    let violation = header.verdict == "violated";
    Outline {
        lines: lines.collect(),
        violation: violation.then(|| format!("{} is violated", header.property)),
    }
}

fn when(step: usize) -> String {
    if step == 0 { "sent before".into() } else { format!("sent in step {step}") }
}

/// Escapes every character that could be markup. An escape is `prefix`, the code point and `;`.
/// Common punctuation is markup only when doubled (`--`, `//`, `[[`).
fn escape(text: &str, prefix: &str) -> String {
    let mut last = None;
    let mut escaped = String::new();
    for c in text.chars() {
        let is_plain = c.is_ascii_alphanumeric() || c == ' ';
        let is_single_punctuation = ".,:()[]'?=@-".contains(c) && last != Some(c);
        if is_plain || is_single_punctuation {
            escaped.push(c);
        } else {
            let _ = write!(escaped, "{prefix}{};", u32::from(c));
        }
        last = Some(c);
    }
    escaped
}

/// Writes the happens-before graph: a step precedes the next step at the same node, and every step
/// that receives what it sent.
pub fn dot(trace: &Trace) -> String {
    let mut graph = format!(
        "digraph trace {{\n    label={};\n    node [shape=box];\n    s0 [label=\"start\"];\n",
        quoted(&title(trace))
    );

    let violated = trace.header.verdict == "violated";
    let mut in_flight = InFlight::at_start(trace);
    let mut last_step_of = BTreeMap::new();
    for NarratedStep { step, sentence, .. } in &Narration::of(trace).steps {
        let number = step.step;
        let label = quoted(&format!("{number}. {sentence}"));
        let color = if violated && number == trace.steps.len() { ", color=red" } else { "" };
        let _ = writeln!(graph, "    s{number} [label={label}{color}];");

        // A solid edge leads here from the previous step of each node that takes part.
        for node in nodes_of(step) {
            let previous_step = last_step_of.insert(node, number).unwrap_or(0);
            let _ =
                writeln!(graph, "    s{previous_step} -> s{number} [label=\"{}\"];", name(node));
        }

        // A dashed edge leads here from the step that sent what this one receives.
        let (sent, what) = match in_flight.advance(step) {
            Delivery::Nothing => continue,
            Delivery::Message(sent) => (sent.step, crate::text::message(&sent.envelope.message)),
            Delivery::Metadata(published) => (published, "metadata".to_owned()),
        };
        let what = quoted(&what);
        let _ = writeln!(graph, "    s{sent} -> s{number} [label={what}, style=dashed];");
    }
    graph + "}\n"
}

/// The node at which a step happens, and every node that it changes.
fn nodes_of(step: &Step) -> BTreeSet<Node> {
    let controller = step.controller.iter().map(|_| CONTROLLER);
    let changed = step.brokers.keys().copied().chain(controller);
    changed.chain([node_of(step.action)]).collect()
}

/// Quotes text as a DOT string literal. In a label, `&` starts a character entity.
fn quoted(text: &str) -> String {
    let text = text.replace('\\', "\\\\").replace('"', "\\\"").replace('&', "&amp;");
    format!("\"{}\"", text.replace('\n', "\\n"))
}
