//! The words for nodes, records and messages, and a path in the model's own terms.
//!
//! `b1` is a broker, `e0` a leader epoch, and `v1` the record with value 1. A message whose name
//! ends in `Answer` is a response, and `EpochEnd` is Kafka's OffsetsForLeaderEpoch request.

use std::fmt::Write as _;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::diff::diff;
use klog_trace::property::violations;
use klog_trace::view::Session;
use klog_trace::{
    BrokerView, ClusterView, ControllerView, Message, Record, Step, Trace, World as _,
};

use crate::narrator::{NarratedStep, Narration};

/// Formats a log as one word per record: `e0:1 e1:2` is value 1 of epoch 0, then value 2 of epoch
/// 1. A deleted record is shown as `-`.
pub fn log(records: &[Record]) -> String {
    let word = |record: &Record| match *record {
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
    for record in records.iter_mut().take(view.log_start.into()) {
        *record = Record::DELETED;
    }
    records
}

/// Formats the header, each step with its changes, and the expected result of a replay.
pub fn trace(trace: &Trace) -> String {
    let header = &trace.header;
    let faults = if header.faults.is_empty() { "none".into() } else { header.faults.join(", ") };
    let mut text = format!(
        "{} under {} (faults: {faults})\n{}: {}, {} steps\n\n",
        header.scenario,
        header.protocol_name(),
        header.property,
        header.verdict,
        header.steps
    );
    text += &steps(&Narration::of(trace));
    // The header says what a replay on the real code must show. For a faulty protocol, that is the
    // first field in which the correct code differs from the trace. Node 0 is the controller.
    match &header.expect {
        klog_trace::Expect::Conform => text += "\nthe real code must agree in every step\n",
        klog_trace::Expect::Diverge(divergence) => {
            let who = if divergence.node == 0 {
                "the controller".into()
            } else {
                format!("b{}", divergence.node)
            };
            let _ = writeln!(
                text,
                "\nthe real code diverges at step {}: {who}'s {} is {} in the trace and {} in the \
                 code",
                divergence.step, divergence.field, divergence.faulty, divergence.correct
            );
        }
    }
    text
}

/// Follows the sentence of each step with its action, the fields that it changes, and the
/// invariants that it violates.
pub fn steps(narration: &Narration) -> String {
    let mut text = String::new();
    for (before, narrated) in narration.scenes().zip(&narration.steps) {
        let NarratedStep { step, sentence, scene } = narrated;
        let mut lines = vec![format!("action: {}", step.action)];
        lines.extend(changes(&before.view, step));

        // An invariant is listed only in the step that begins to violate it.
        let known: Vec<&str> = violations(&before.view).map(|(id, _)| id).collect();
        let violated = violations(&scene.view).filter(|(id, _)| !known.contains(id));
        lines.extend(violated.map(|(id, reason)| format!("✗ {id}: {reason}")));

        let _ = write!(text, "{:>4}  {sentence}\n{}", step.step, indented(&lines));
    }
    text
}

/// Lists a step's field changes, client responses and commits, one per line.
pub fn changes(before: &ClusterView, step: &Step) -> Vec<String> {
    let mut lines = Vec::new();
    for (id, view) in &step.brokers {
        broker_changes(*id, before.broker(*id), view, &mut lines);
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
    for (id, (one, other)) in (1..).zip(one.brokers.iter().zip(&other.brokers)) {
        broker_changes(id, one, other, &mut lines);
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

/// Names records, as in `v1 and v2`. More than three in a row are a range, as in `v1 to v9`.
pub fn values(values: &[u8]) -> String {
    let names = runs(values, 4, " to ");
    if names.is_empty() { "nothing".to_owned() } else { listed(&names) }
}

/// Names each record, except that `shortest` or more in a row become one range, with `joint`
/// between its ends.
pub(crate) fn runs(values: &[u8], shortest: usize, joint: &str) -> Vec<String> {
    let mut names = Vec::new();
    for run in values.chunk_by(|one, next| one.checked_add(1) == Some(*next)) {
        match run {
            [first, .., last] if run.len() >= shortest => {
                names.push(format!("v{first}{joint}v{last}"));
            }
            _ => names.extend(run.iter().map(|value| format!("v{value}"))),
        }
    }
    names
}

/// Names brokers, as in `b1, b2 and b3`.
pub fn brokers(ids: &[Node]) -> String {
    let names: Vec<String> = ids.iter().copied().map(node).collect();
    if names.is_empty() { "nobody".to_owned() } else { listed(&names) }
}

/// Joins items as in `a, b and c`.
pub fn listed(items: &[impl AsRef<str>]) -> String {
    let items: Vec<&str> = items.iter().map(AsRef::as_ref).collect();
    match items.split_last() {
        Some((last, others @ [_, ..])) => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}

/// Says why a request is rejected with this error code of Kafka's.
pub fn error_meaning(error: i16) -> String {
    let meaning = match error {
        1 => "the offset is out of range",
        3 => "the partition is unknown",
        6 => "it is not the leader",
        7 => "the request has timed out",
        19 | 20 => "the ISR is below the min ISR",
        41 => "it is not the controller",
        42 => "the request is invalid",
        45 => "the batch before it is missing",
        74 => "the leader epoch is old",
        75 => "the leader epoch is too new",
        77 => "the broker epoch is old",
        78 => "the offset is not available yet",
        95 => "the partition epoch is old",
        107 => "a replica is not eligible",
        108 => "there is a new leader",
        _ => return format!("error {error}"),
    };
    meaning.to_owned()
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
            let last = last_epoch.map_or_default(|last| format!(", after e{last}"));
            format!("fetch from offset {offset} in e{epoch}{last}")
        }
        // Error code 0 is success. `diverging` is the leader's end of the last epoch that both logs
        // may share, and `ranges` abbreviates values as in `v1–v5, v7`.
        Message::FetchAnswer { error, hw, records, diverging, .. } => match (error, diverging) {
            (0, Some(end)) => format!("diverging: e{} ends at {}", end.epoch, end.offset),
            (0, None) if records.is_empty() => format!("no records, HW {hw}"),
            (0, None) => {
                let values: Vec<u8> = records.iter().map(|record| record.value).collect();
                format!("{}, HW {hw}", crate::producer::ranges(&values))
            }
            (error, _) => format!("error {error}"),
        },
        Message::EpochEnd { epoch, asked } => format!("where does e{asked} end? in e{epoch}"),
        Message::EpochEndAnswer { error: 0, end: Some(end), .. } => {
            format!("e{} ends at {}", end.epoch, end.offset)
        }
        Message::EpochEndAnswer { error: 0, end: None, .. } => "unknown epoch".into(),
        Message::AlterPartition { isr, .. } => {
            format!("propose ISR {:?}", isr.iter().map(|&(broker, _)| broker).collect::<Vec<_>>())
        }
        Message::AlterPartitionAnswer { error: 0, isr, .. } => format!("ISR is {isr:?}"),
        Message::EpochEndAnswer { error, .. } | Message::AlterPartitionAnswer { error, .. } => {
            format!("error {error}")
        }
    }
}

/// Formats the outcome of a produce, as a phrase.
fn produce_outcome(response: klog_trace::ClientResponse) -> String {
    match (response.error, response.offset) {
        (0, Some(offset)) => format!("acknowledged at offset {offset}"),
        (error, _) => format!("failed with error {error}"),
    }
}

fn broker_changes(id: Node, old: &BrokerView, new: &BrokerView, lines: &mut Vec<String>) {
    if shown(old) != shown(new) {
        lines.push(format!("b{id} log {} -> {}", log(&shown(old)), log(&shown(new))));
    }
    // `diff` lists each field that differs, with both values as JSON. The log has its line above.
    let rows = diff(old, new).into_iter().filter(|row| row.field != "log");
    lines.extend(rows.map(|row| format!("b{id} {} {} -> {}", row.field, row.left, row.right)));
}

fn controller_changes(old: &ControllerView, new: &ControllerView, lines: &mut Vec<String>) {
    lines.extend(diff(old, new).into_iter().map(|row| {
        let field = row.field.trim_start_matches("image.");
        format!("controller {field} {} -> {}", row.left, row.right)
    }));
}
