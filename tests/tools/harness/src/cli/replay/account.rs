//! Describes one replay in plain words: the trace's rules, and how far the implementation follows
//! the trace.
//!
//! In a `Difference`, `left` is the trace's value and `right` is the code's, both as JSON.

use klog::storage::disk::MemDisk;
use klog_conform::replay::{NodeDifference, StaleCheck, replay_with_differences};
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::record::{diverges_at, split_enabled};
use klog_search::system::System;
use klog_trace::action::CONTROLLER;
use klog_trace::diff::Difference;
use klog_trace::property::Property;
use klog_trace::{Action, ClusterView, Header, Record, Role, Trace, World as _};

/// A trace's faults are described one by one only if there are at most this many. The model of a
/// Kafka release exceeds this limit.
const DESCRIBED_FAULTS: usize = 3;

/// How many differences of a step are described.
const DESCRIBED_DIFFERENCES: usize = 3;

/// The longest value that a sentence quotes.
const QUOTED_CHARACTERS: usize = 40;

/// Kafka's terms for the fields of a trace, in the order in which differences are described.
const FIELDS: [(&str, &str); 15] = [
    ("log", "log"),
    ("hw", "high watermark"),
    ("life", "process"),
    ("image.leader", "choice of leader"),
    ("image.isr", "ISR"),
    ("image.elr", "set of eligible leader replicas"),
    ("role.isr", "ISR"),
    ("role.pending", "proposed ISR"),
    ("epochs", "leader epoch cache"),
    ("waiting", "list of delayed produces"),
    ("log_start", "log start offset"),
    ("role.epoch", "leader epoch"),
    ("image.leader_epoch", "leader epoch"),
    ("image.partition_epoch", "partition epoch"),
    ("broker_epoch", "broker epoch"),
];

/// Describes the rules that the trace was recorded under, and any property that it violates.
pub fn origin(header: &Header) -> Vec<String> {
    let Header { faults, property, verdict, .. } = header;
    let protocol = header.protocol_name();
    let mut sentences = match &faults[..] {
        [] if protocol == klog_trace::PLAIN => vec![format!(
            "The model recorded this trace under {protocol}, so the code runs without epoch starts \
             and objections."
        )],
        [] => vec!["The model recorded this trace under the correct rules.".to_owned()],
        [fault] => {
            vec![format!("The model recorded this trace under a broken rule, {}", describe(fault))]
        }
        few if few.len() <= DESCRIBED_FAULTS => {
            let mut sentences =
                vec![format!("The model recorded this trace under {} broken rules.", few.len())];
            sentences.extend(few.iter().map(|fault| describe(fault)));
            sentences
        }
        many => vec![format!(
            "The model recorded this trace under {protocol}, which has {} broken rules.",
            many.len()
        )],
    };

    if verdict == "violated" {
        sentences.push(if property == Property::CommittedSurvives.id() {
            "In the trace, a committed record is lost.".to_owned()
        } else if property == Property::AcknowledgedSurvives.id() {
            "In the trace, an acknowledged record is lost.".to_owned()
        } else {
            format!("The trace violates the property {property}.")
        });
    }
    sentences
}

/// The name of a fault, with its description if it has one.
fn describe(fault: &str) -> String {
    match klog_verify::names::described(fault) {
        Some((_, sentence)) => format!("{fault}: {sentence}."),
        None => format!("{fault}."),
    }
}

/// Describes what happens in the step where the implementation diverges as predicted, and what
/// differs.
pub fn divergence(trace: &Trace, step: usize) -> Vec<String> {
    // Replay the trace once more, for the fields that differ in that step. The responses to clients
    // are listed under node 0 as the controller's fields are, but a replica sends them.
    let replayed = replay_with_differences::<MemDisk>(trace, StaleCheck::Once);
    let mut differences = replayed.map_or_default(|(_, differences)| differences);
    let is_controller = differences.first().is_some_and(|first| {
        first.node == CONTROLLER && !first.difference.field.starts_with("answers")
    });
    let source_file = if is_controller { "controller.rs" } else { "replica.rs" };

    let mut sentences = vec![
        format!("{source_file} does not follow it in step {step}, as the model predicted."),
        format!("Step {step}: {}.", trace.steps[step - 1].action),
    ];

    sentences.extend(new_leader(trace, step));
    // With this many faults, `origin` has described none of them.
    if trace.header.faults.len() > DESCRIBED_FAULTS
        && let Some(fault) = cause(trace, step)
    {
        sentences.push(format!("The broken rule there is {}", describe(fault.info().name)));
    }

    differences.sort_by_key(|difference| rank(difference).unwrap_or(FIELDS.len()));
    // Describe a field outside `FIELDS` only if no field in `FIELDS` differs.
    let named = differences.iter().filter_map(rank).count();
    let described = named.clamp(1, DESCRIBED_DIFFERENCES);
    for difference in differences.iter().take(described) {
        let sentence = log_change(trace, step, difference);
        sentences.push(sentence.unwrap_or_else(|| contrast(difference, source_file)));
    }

    match differences.len().saturating_sub(described) {
        0 => {}
        1 => sentences.push("One more field differs.".to_owned()),
        more => sentences.push(format!("{more} more fields differ.")),
    }
    sentences
}

/// The position of the differing field in [`FIELDS`], if it is listed there.
fn rank(at_node: &NodeDifference) -> Option<usize> {
    FIELDS.iter().position(|(field, _)| *field == at_node.difference.field)
}

/// Says whom a member of the ISR follows after a step in which it applies metadata.
fn new_leader(trace: &Trace, step: usize) -> Option<String> {
    let Action::ApplyMetadata { broker, .. } = trace.steps[step - 1].action else { return None };
    let mut view = ClusterView::first(trace);
    for taken in &trace.steps[..step] {
        view = view.after(taken);
    }

    let Role::Follower { leader: Some(leader), .. } = view.broker(broker).role else { return None };
    let hw = view.hw(broker);
    if !view.controller.image.isr.contains(&broker) {
        return None;
    }
    Some(format!(
        "b{broker} is in the ISR, and follows the leader b{leader} with high watermark {hw}."
    ))
}

/// Tries each fault in the trace's header by itself, and returns one that diverges in this step.
fn cause(trace: &Trace, step: usize) -> Option<Fault> {
    let path: Vec<Action> = trace.steps[..step].iter().map(|taken| taken.action).collect();
    let mut faults = trace.header.faults.iter().filter_map(|name| Fault::by_name(name));
    faults.find(|&fault| {
        let system = System::new(Protocol::klog_with(&[fault]), trace);
        // With this fault alone, the model must be able to take every step so far, and must first
        // differ from the correct model in the last.
        let (_, disabled) = split_enabled(&system, &path);
        disabled.is_empty()
            && diverges_at(&system, &path).is_some_and(|divergence| divergence.step == step)
    })
}

/// Describes a log that one side truncates or appends to while the other leaves it alone.
fn log_change(trace: &Trace, step: usize, difference: &NodeDifference) -> Option<String> {
    let NodeDifference { node, difference: Difference { field, left, right } } = difference;
    if field != "log" {
        return None;
    }
    let in_trace: Vec<Record> = serde_json::from_str(left).ok()?;
    let in_code: Vec<Record> = serde_json::from_str(right).ok()?;

    // A step lists only the brokers that it changes, so look back for the latest that has this one.
    let mut earlier_steps = trace.steps[..step - 1].iter().rev();
    let last_change = earlier_steps.find_map(|earlier| earlier.brokers.get(node));
    let before = last_change.or(trace.start.brokers.get(node))?;
    // The side that still has the earlier log has left it alone, so the other side changed it.
    let (who, other, changed) = match &before.log {
        log if *log == in_code => ("The trace", "replica.rs", in_trace),
        log if *log == in_trace => ("replica.rs", "the trace", in_code),
        _ => return None,
    };

    if before.log.starts_with(&changed) {
        let from = before.log.len();
        let to = changed.len();
        Some(format!("{who} truncates b{node}'s log from LEO {from} to {to}; {other} keeps it."))
    } else if changed.starts_with(&before.log) {
        Some(format!("{who} appends to b{node}'s log; {other} does not."))
    } else {
        None
    }
}

/// Describes a differing field with its values in the trace and in the implementation.
fn contrast(difference: &NodeDifference, source_file: &str) -> String {
    let NodeDifference { node, difference: Difference { field, left, right } } = difference;
    let who = if *node == CONTROLLER { "The controller".to_owned() } else { format!("b{node}") };
    let what = match FIELDS.iter().find(|(listed, _)| listed == field) {
        Some((_, name)) => format!("{who}'s {name}"),
        None if field.starts_with("answers") => {
            return format!("Clients get other responses in the trace than from {source_file}.");
        }
        None if field == "sent" => {
            return format!("{who} sends other messages in the trace than in {source_file}.");
        }
        None => format!("{who}'s field {field}"),
    };

    if left.len().max(right.len()) > QUOTED_CHARACTERS {
        return format!("{what} differs.");
    }
    format!("{what} is {} in the trace and {} in {source_file}.", value(left), value(right))
}

/// Puts a JSON value into words.
fn value(json: &str) -> &str {
    match json {
        "null" | "(absent)" => "none",
        "[]" => "empty",
        other => other.trim_matches('"'),
    }
}
