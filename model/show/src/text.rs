//! A trace as plain text: for each step, the fields that changed.

use std::fmt::Write as _;

use klog_terms::action::{CONTROLLER, Node};
use klog_terms::diff::diff;
use klog_terms::view::Session;
use klog_terms::{
    BrokerView, ClusterView, ControllerView, Message, Record, Step, Trace, World as _,
};

/// Formats a log as one word per record: `e0:1 e1:2` is value 1 of epoch 0, then value 2 of epoch
/// 1. A deleted record is shown as `-`.
pub fn log(records: &[Record]) -> String {
    let word = |r: &Record| match *r {
        Record::DELETED => "-".into(),
        Record { epoch, value } => format!("e{epoch}:{value}"),
    };
    let words: Vec<String> = records.iter().map(word).collect();
    format!("[{}]", words.join(" "))
}

/// Returns a broker's log with a placeholder for each deleted record, whether or not a producer
/// snapshot still covers it.
pub(crate) fn shown(view: &BrokerView) -> Vec<Record> {
    let mut records = view.log.clone();
    records.iter_mut().take(view.log_start.into()).for_each(|it| *it = Record::DELETED);
    records
}

/// Formats the header, each step with its changes, and the expected result of a replay.
pub fn trace(trace: &Trace) -> String {
    let h = &trace.header;
    let faults = if h.faults.is_empty() { "none".into() } else { h.faults.join(", ") };
    let mut text = format!(
        "{} under {} (faults: {faults})\n{}: {}, {} steps\n\n",
        h.scenario,
        h.protocol_name(),
        h.property,
        h.verdict,
        h.steps
    );
    let mut view = ClusterView::first(trace);
    for step in &trace.steps {
        let _ = writeln!(text, "{:>4}  {}", step.step, step.action);
        text += &indented(&changes(&view, step));
        view = view.after(step);
    }
    match &h.expect {
        klog_terms::Expect::Conform => text += "\nthe real code must agree in every step\n",
        klog_terms::Expect::Diverge(d) => {
            let who = if d.node == 0 { "the controller".into() } else { format!("b{}", d.node) };
            let _ = writeln!(
                text,
                "\nthe real code diverges at step {}: {who}'s {} is {} in the trace and {} in the \
                 code",
                d.step, d.field, d.faulty, d.correct
            );
        }
    }
    text
}

/// Lists a step's field changes, client responses and commits, one per line.
pub fn changes(before: &ClusterView, step: &Step) -> Vec<String> {
    let mut lines = Vec::new();
    for (n, view) in &step.brokers {
        broker_changes(*n, before.broker(*n), view, &mut lines);
    }
    if let Some(new) = &step.controller {
        controller_changes(&before.controller, new, &mut lines);
    }
    for response in &step.answers {
        lines.push(format!("client: value {} {}", response.value, produce_outcome(*response)));
    }
    for (offset, value) in &step.committed {
        lines.push(format!("committed: value {value} at offset {offset}"));
    }
    lines
}

/// Returns one line for each field in which two states differ.
pub fn differences(one: &ClusterView, other: &ClusterView) -> Vec<String> {
    let mut lines = Vec::new();
    for (n, (one, other)) in (1..).zip(one.brokers.iter().zip(&other.brokers)) {
        broker_changes(n, one, other, &mut lines);
    }
    controller_changes(&one.controller, &other.controller, &mut lines);
    lines
}

/// Capitalizes the first word of a phrase, unless that word is an identifier.
pub fn capitalized(phrase: &str) -> String {
    let first = phrase.split(' ').next().unwrap_or_default().trim_end_matches('.');
    let is_name = first.starts_with("klog")
        || first.contains(|c: char| c.is_ascii_digit() || "._=".contains(c));
    let mut text = phrase.to_owned();
    if let Some(letter) = text.get_mut(..1).filter(|_| !is_name) {
        letter.make_ascii_uppercase();
    }
    text
}

/// Indents lines to go under their step.
pub fn indented(lines: &[String]) -> String {
    lines.iter().flat_map(|line| ["        ", line, "\n"]).collect()
}

/// Returns the name of a node: 0 is the controller.
pub fn node(id: Node) -> String {
    if id == CONTROLLER { "controller".into() } else { format!("b{id}") }
}

pub(crate) fn session(state: Session) -> &'static str {
    match state {
        Session::Active => "active",
        Session::Fenced => "fenced",
        Session::ShuttingDown => "shutting down",
    }
}

/// Returns a short label for a message.
pub fn message(message: &Message) -> String {
    match message {
        Message::Fetch { epoch, offset, last_epoch, .. } => {
            let last = last_epoch.map(|last| format!(", after e{last}")).unwrap_or_default();
            format!("fetch from offset {offset} in e{epoch}{last}")
        }
        Message::FetchAnswer { error, hw, records, diverging, .. } => match (error, diverging) {
            (0, Some(d)) => format!("diverging: e{} ends at {}", d.epoch, d.offset),
            (0, None) if records.is_empty() => format!("no records, HW {hw}"),
            (0, None) => format!("records {}, HW {hw}", log(records)),
            (error, _) => format!("error {error}"),
        },
        Message::EpochEnd { epoch, asked } => format!("where does e{asked} end? in e{epoch}"),
        Message::EpochEndAnswer { error: 0, end: Some(end), .. } => {
            format!("e{} ends at {}", end.epoch, end.offset)
        }
        Message::EpochEndAnswer { error: 0, end: None, .. } => "unknown epoch".into(),
        Message::AlterPartition { isr, .. } => {
            format!("propose ISR {:?}", isr.iter().map(|m| m.0).collect::<Vec<_>>())
        }
        Message::AlterPartitionAnswer { error: 0, isr, .. } => format!("ISR is {isr:?}"),
        Message::EpochEndAnswer { error, .. } | Message::AlterPartitionAnswer { error, .. } => {
            format!("error {error}")
        }
    }
}

/// Formats the outcome of a produce, as a phrase.
pub fn produce_outcome(response: klog_terms::ClientResponse) -> String {
    match (response.error, response.offset) {
        (0, Some(offset)) => format!("acknowledged at offset {offset}"),
        (error, _) => format!("failed with error {error}"),
    }
}

fn broker_changes(id: Node, old: &BrokerView, new: &BrokerView, lines: &mut Vec<String>) {
    if shown(old) != shown(new) {
        lines.push(format!("b{id} log {} -> {}", log(&shown(old)), log(&shown(new))));
    }
    let rows = diff(old, new).into_iter().filter(|row| row.field != "log");
    lines.extend(rows.map(|row| format!("b{id} {} {} -> {}", row.field, row.left, row.right)));
}

fn controller_changes(old: &ControllerView, new: &ControllerView, lines: &mut Vec<String>) {
    lines.extend(diff(old, new).into_iter().map(|row| {
        let field = row.field.trim_start_matches("image.");
        format!("controller {field} {} -> {}", row.left, row.right)
    }));
}
