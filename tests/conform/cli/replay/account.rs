//! Describes one replay in plain words: the trace's rules, and how far the implementation follows
//! the trace.

use klog::storage::disk::MemDisk;
use klog_protocol::Protocol;
use klog_protocol::fault::Fault;
use klog_replay::replay::{NodeDifference, StaleCheck, replay_with_differences};
use klog_search::record::{diverges_at, split_enabled};
use klog_search::system::System;
use klog_terms::action::CONTROLLER;
use klog_terms::diff::Difference;
use klog_terms::property::Property;
use klog_terms::{Action, ClusterView, Header, Record, Role, Trace, World as _};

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
        [] if protocol == klog_terms::PLAIN => vec![format!(
            "The model recorded this trace under {protocol}, so the code runs without epoch starts \
             and objections."
        )],
        [] => vec!["The model recorded this trace under the correct rules.".to_owned()],
        [fault] => {
            vec![format!("The model recorded this trace under a broken rule, {}", describe(fault))]
        }
        few if few.len() <= DESCRIBED_FAULTS => {
            let first = format!("The model recorded this trace under {} broken rules.", few.len());
            [first].into_iter().chain(few.iter().map(|fault| describe(fault))).collect()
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

fn describe(fault: &str) -> String {
    match klog_check::names::described(fault) {
        Some((_, sentence)) => format!("{fault}: {sentence}."),
        None => format!("{fault}."),
    }
}

/// Describes what happens in the step where the implementation diverges as predicted, and what
/// differs.
pub fn divergence(trace: &Trace, step: usize) -> Vec<String> {
    let replayed = replay_with_differences::<MemDisk>(trace, StaleCheck::Once);
    let mut differences = replayed.map(|(_, differences)| differences).unwrap_or_default();
    let is_controller = differences
        .first()
        .is_some_and(|it| it.node == CONTROLLER && !it.difference.field.starts_with("answers"));
    let code = if is_controller { "controller.rs" } else { "replica.rs" };
    let mut sentences = vec![
        format!("{code} does not follow it in step {step}, as the model predicted."),
        format!("Step {step}: {}.", trace.steps[step - 1].action),
    ];
    sentences.extend(new_leader(trace, step));
    if trace.header.faults.len() > DESCRIBED_FAULTS {
        let cause = cause(trace, step).map(|fault| describe(fault.info().name));
        sentences.extend(cause.map(|cause| format!("The broken rule there is {cause}")));
    }
    let rank = |it: &NodeDifference| FIELDS.iter().position(|row| row.0 == it.difference.field);
    differences.sort_by_key(|it| rank(it).unwrap_or(FIELDS.len()));
    // Describe a field outside `FIELDS` only if no field in `FIELDS` differs.
    let named = differences.iter().filter_map(rank).count();
    let described = named.clamp(1, DESCRIBED_DIFFERENCES);
    sentences.extend(differences.iter().take(described).map(|difference| {
        log_change(trace, step, difference).unwrap_or_else(|| contrast(difference, code))
    }));
    match differences.len().saturating_sub(described) {
        0 => {}
        1 => sentences.push("One more field differs.".to_owned()),
        more => sentences.push(format!("{more} more fields differ.")),
    }
    sentences
}

/// Says whom a member of the ISR follows after a step in which it applies metadata.
fn new_leader(trace: &Trace, step: usize) -> Option<String> {
    let Action::ApplyMetadata { broker, .. } = trace.steps[step - 1].action else { return None };
    let steps = trace.steps[..step].iter();
    let view = steps.fold(ClusterView::first(trace), |view, step| view.after(step));
    let Role::Follower { leader: Some(leader), .. } = view.broker(broker).role else { return None };
    let hw = view.hw(broker);
    view.controller.image.isr.contains(&broker).then(|| {
        format!(
            "b{broker} is in the ISR, and follows the leader b{leader} with high watermark {hw}."
        )
    })
}

/// Tries each fault in the trace's header by itself, and returns one that diverges in this step.
fn cause(trace: &Trace, step: usize) -> Option<Fault> {
    let path: Vec<Action> = trace.steps[..step].iter().map(|it| it.action).collect();
    trace.header.faults.iter().filter_map(|name| Fault::by_name(name)).find(|&fault| {
        let system = System::new(Protocol::klog_with(&[fault]), trace);
        let (_, disabled) = split_enabled(&system, &path);
        disabled.is_empty() && diverges_at(&system, &path).is_some_and(|it| it.step == step)
    })
}

/// Describes a log that one side truncates or appends to while the other leaves it alone.
fn log_change(trace: &Trace, step: usize, difference: &NodeDifference) -> Option<String> {
    let NodeDifference { node, difference: Difference { field, left, right } } = difference;
    let parse = |text| serde_json::from_str::<Vec<Record>>(text).ok().filter(|_| field == "log");
    let (in_trace, in_code) = (parse(left)?, parse(right)?);
    let mut earlier = trace.steps[..step - 1].iter().rev();
    let before = earlier.find_map(|it| it.brokers.get(node)).or(trace.start.brokers.get(node))?;
    let (who, other, changed) = match &before.log {
        log if *log == in_code => ("The trace", "replica.rs", in_trace),
        log if *log == in_trace => ("replica.rs", "the trace", in_code),
        _ => return None,
    };
    let (from, to) = (before.log.len(), changed.len());
    if before.log.starts_with(&changed) {
        Some(format!("{who} truncates b{node}'s log from LEO {from} to {to}; {other} keeps it."))
    } else if changed.starts_with(&before.log) {
        Some(format!("{who} appends to b{node}'s log; {other} does not."))
    } else {
        None
    }
}

/// Describes a differing field with its values in the trace and in the implementation.
fn contrast(difference: &NodeDifference, code: &str) -> String {
    let NodeDifference { node, difference: Difference { field, left, right } } = difference;
    let who = if *node == CONTROLLER { "The controller".to_owned() } else { format!("b{node}") };
    let what = match FIELDS.iter().find(|row| row.0 == field) {
        Some((_, name)) => format!("{who}'s {name}"),
        None if field.starts_with("answers") => {
            return format!("Clients get other responses in the trace than from {code}.");
        }
        None if field == "sent" => {
            return format!("{who} sends other messages in the trace than in {code}.");
        }
        None => format!("{who}'s field {field}"),
    };
    if left.len().max(right.len()) > QUOTED_CHARACTERS {
        return format!("{what} differs.");
    }
    format!("{what} is {} in the trace and {} in {code}.", value(left), value(right))
}

fn value(json: &str) -> &str {
    match json {
        "null" | "(absent)" => "none",
        "[]" => "empty",
        other => other.trim_matches('"'),
    }
}
