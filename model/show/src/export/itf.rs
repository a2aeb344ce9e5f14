//! A trace in Apalache's Informal Trace Format (ADR 15): every complete state as TLA+ values.
//!
//! An optional value is a set of at most one member, so that a field has the same type in all
//! states.

use std::collections::BTreeMap;

use klog_trace::checks::{Checks, Dispute, Grounds, History, Report, Snapshot};
use klog_trace::message::Member;
use klog_trace::view::{
    BrokerState, DelayedProduce, FollowerState, Outcome, PendingFlush, Proposal, Session,
};
use klog_trace::{
    Action, BrokerView, ClientResponse, Connection, ControllerView, Image, Message, ProcessState,
    Record, Role, Trace,
};
use serde_json::{Value, json};

use crate::in_flight::{InFlight, PendingMessage};
use crate::narrator::{NarratedStep, Narration};
use crate::sequence::title;

/// The state variables, in output order.
const VARS: [&str; 7] =
    ["action", "answers", "brokers", "committed", "controller", "in_flight", "step"];

/// Writes one state per line. In each state, `action` is the step that led to it, `answers` has
/// that step's responses to clients, and `committed` maps offsets to committed values.
pub fn write(trace: &Trace) -> String {
    let mut in_flight = InFlight::at_start(trace);
    let mut brokers: BTreeMap<_, _> =
        trace.start.brokers.iter().map(|(id, view)| (*id, broker(view))).collect();
    let mut controller_state = controller(&trace.start.controller);
    let mut committed = BTreeMap::new();

    let start = json!({
        "#meta": { "index": 0 },
        "action": variant("Start", json!({})),
        "answers": [],
        "brokers": map(brokers.clone()),
        "committed": map([]),
        "controller": controller_state,
        "in_flight": list(in_flight.messages.iter().map(pending_message)),
        "step": int(0),
    });
    let mut states = vec![start.to_string()];

    for NarratedStep { step, sentence, .. } in &Narration::of(trace).steps {
        in_flight.advance(step);
        brokers.extend(step.brokers.iter().map(|(id, view)| (*id, broker(view))));
        if let Some(view) = &step.controller {
            controller_state = controller(view);
        }
        committed.extend(step.committed.iter().map(|(offset, value)| (*offset, int(*value))));

        let state = json!({
            "#meta": { "index": step.step, "description": sentence.to_string() },
            "action": action(step.action),
            "answers": list(step.answers.iter().copied().map(response)),
            "brokers": map(brokers.clone()),
            "committed": map(committed.clone()),
            "controller": controller_state,
            "in_flight": list(in_flight.messages.iter().map(pending_message)),
            "step": int(step.step as i128),
        });
        states.push(state.to_string());
    }

    let meta = json!({ "format": "ITF", "description": title(trace) });
    let vars = json!(VARS);
    format!("{{\"#meta\":{meta},\n\"vars\":{vars},\n\"states\":[\n{}\n]}}\n", states.join(",\n"))
}

/// Encodes an action as a variant. `deliver-fetch` is not a TLA+ identifier, so it becomes
/// `DeliverFetch`.
fn action(action: Action) -> Value {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(action) else {
        unreachable!("an action is an object with its kind")
    };
    fields.remove("kind");
    // The target of a reassignment is a set of brokers, which serde has written as a list.
    if let Action::Reassign { to } = action {
        fields.insert("to".into(), ints(&Vec::from(to)));
    }
    if matches!(action, Action::DeliverFetch { .. } | Action::DeliverAlterPartition { .. }) {
        // A trace omits `connection` if it is `open`.
        fields.entry("connection").or_insert_with(|| "open".into());
    }
    // `from` is a keyword in many languages. Integers need ITF's own encoding.
    let field = |(name, value): (String, Value)| {
        let name = if name == "from" { "sender".to_owned() } else { name };
        (name, value.as_i64().map_or(value, int))
    };
    let value = fields.into_iter().map(field).collect();
    let words = action.kind().split('-');
    variant(&words.map(|word| word[..1].to_uppercase() + &word[1..]).collect::<String>(), value)
}

fn response(response: ClientResponse) -> Value {
    let ClientResponse { value, error, offset } = response;
    json!({ "value": int(value), "error": int(error), "offset": optional(offset) })
}

/// Encodes a broker's state field by field, under the names that a trace uses. `proposed_at` has
/// the leader and partition epoch of its AlterPartition request in flight. `diverged` is a
/// diverging epoch to which it has yet to truncate, and `cut_off` has truncated records that are
/// still on disk.
fn broker(view: &BrokerView) -> Value {
    let BrokerView {
        life,
        broker_epoch,
        role: its_role,
        partition_epoch,
        log,
        log_start,
        epochs,
        hw,
        hw_checkpoint,
        proposed_at,
        waiting: produces,
        diverged,
        cut_off,
        flushing,
        ..
    } = view;
    let life = match life {
        ProcessState::Up => "up",
        ProcessState::Crashed => "crashed",
        ProcessState::PowerLost => "power-lost",
        ProcessState::Stopped => "stopped",
    };
    json!({
        "life": life,
        "broker_epoch": int(*broker_epoch),
        "role": role(its_role),
        "partition_epoch": int(*partition_epoch),
        "log": records(log),
        "log_start": int(*log_start),
        "epochs": list(epochs.iter().map(|start| pair((*start).into()))),
        "hw": int(*hw),
        "hw_checkpoint": int(*hw_checkpoint),
        "proposed_at": set(proposed_at.map(pair)),
        "waiting": list(produces.iter().copied().map(waiting)),
        "diverged": set(diverged.map(|end| pair(end.into()))),
        "cut_off": records(cut_off),
        "flushing": set(flushing.map(|PendingFlush { upto, uncut }| {
            json!({ "upto": int(upto), "uncut": int(uncut) })
        })),
        "flushes_appends": view.flushes_appends,
        "flushed": int(view.flushed),
        "doubts_log_start": view.doubts_log_start,
        "checks": set(view.checks.map(checks)),
        "objection": set(view.objection.map(grounds)),
        "snapshot": set(view.snapshot.as_deref().map(snapshot)),
        "late_report": set(view.late_report.as_deref().map(report)),
    })
}

fn checks(checks: Checks) -> Value {
    json!({
        "defends_from": optional(checks.defends_from),
        "deletable": optional(checks.deletable),
        "had_records": checks.had_records,
        "awaits_start": checks.awaits_start,
        "epoch_start": optional(checks.epoch_start),
    })
}

/// Each variant holds a record, because `itf-py` reads no tuple or big integer there.
fn grounds(grounds: Grounds) -> Value {
    match grounds {
        Grounds::Committed(end) => variant("Committed", json!({ "end": pair(end.into()) })),
        Grounds::LogStart(start) => variant("LogStart", json!({ "start": int(start) })),
        Grounds::EmptyLog => variant("EmptyLog", json!({})),
    }
}

fn snapshot(snapshot: &Snapshot) -> Value {
    json!({
        "log": records(&snapshot.log),
        "log_start": int(snapshot.log_start),
        "hw_checkpoint": int(snapshot.hw_checkpoint),
    })
}

fn report(report: &Report) -> Value {
    let (tag, value) = match *report {
        Report::Objection { epoch, grounds: its_grounds } => {
            ("Objection", json!({ "epoch": int(epoch), "grounds": grounds(its_grounds) }))
        }
        Report::LogEnd { epoch, last_epoch, leo, hw } => (
            "LogEnd",
            json!({
                "epoch": int(epoch), "last_epoch": optional(last_epoch),
                "leo": int(leo), "hw": int(hw),
            }),
        ),
        Report::Records { epoch } => ("Records", json!({ "epoch": int(epoch) })),
        Report::Log { epoch, ref log, hw } => {
            let epochs = list(log.iter().copied().map(optional));
            ("Log", json!({ "epoch": int(epoch), "log": epochs, "hw": int(hw) }))
        }
    };
    variant(tag, value)
}

/// Encodes records, each as a tuple of epoch and value.
fn records(log: &[Record]) -> Value {
    list(log.iter().map(|record| pair((*record).into())))
}

fn waiting(produce: DelayedProduce) -> Value {
    let DelayedProduce { offset, value, epoch } = produce;
    json!({ "offset": int(offset), "value": int(value), "epoch": int(epoch) })
}

fn role(role: &Role) -> Value {
    match role {
        Role::None => variant("NoRole", json!({})),
        Role::Follower { epoch, leader, truncating } => {
            let value = json!({
                "epoch": int(*epoch), "leader": optional(*leader), "truncating": truncating
            });
            variant("Follower", value)
        }
        Role::Leader { epoch, epoch_start, isr, pending, followers, min_isr, known } => {
            let value = json!({
                "epoch": int(*epoch),
                "epoch_start": int(*epoch_start),
                "isr": ints(isr),
                "pending": set(pending.as_ref().map(proposal)),
                "followers": list(followers.iter().copied().map(progress)),
                "min_isr": int(*min_isr),
                "known": list(known.iter().copied().map(registration)),
            });
            variant("Leader", value)
        }
    }
}

fn proposal(Proposal { isr, outcome }: &Proposal) -> Value {
    let outcome = match outcome {
        Outcome::Open => "open",
        Outcome::Unknown => "unknown",
    };
    json!({ "isr": members(isr), "outcome": outcome })
}

fn progress(follower: FollowerState) -> Value {
    let FollowerState { broker, leo, broker_epoch, heard } = follower;
    let heard = heard
        .map(|heard| json!({ "caught_up": heard.caught_up, "previous": optional(heard.previous) }));
    json!({
        "broker": int(broker),
        "leo": optional(leo),
        "broker_epoch": optional(broker_epoch),
        "heard": set(heard),
    })
}

fn registration(BrokerState { epoch, state }: BrokerState) -> Value {
    let state = match state {
        Session::Active => "active",
        Session::Fenced => "fenced",
        Session::ShuttingDown => "shutting-down",
    };
    json!({ "epoch": int(epoch), "state": state })
}

fn controller(view: &ControllerView) -> Value {
    json!({
        "image": image(&view.image),
        "last_broker_epoch": int(view.last_broker_epoch),
        "old": set(view.old.as_ref().map(image)),
        "last_known_elr": set(view.last_known_elr.iter().copied().map(int)),
        "dispute": set(view.dispute.map(dispute)),
    })
}

fn dispute(dispute: Dispute) -> Value {
    json!({
        "accused": int(dispute.accused),
        "epoch": int(dispute.epoch),
        "has_restarted": dispute.has_restarted,
        "lacks": set(dispute.lacks.map(|end| pair(end.into()))),
    })
}

fn history(history: History) -> Value {
    let horizon = history.horizon;
    json!({
        "unclean_epoch": int(history.unclean_epoch),
        "has_forked": history.has_forked,
        "deletable": optional(history.deletable),
        "had_records": history.had_records,
        "awaits_start": history.awaits_start,
        "reused": int(history.reused),
        "horizon": {
            "oldest": int(horizon.oldest),
            "chosen": optional(horizon.chosen),
            "forgettable": optional(horizon.forgettable),
        },
        "is_choice_pending": history.is_choice_pending,
    })
}

fn image(image: &Image) -> Value {
    let Image {
        leader,
        leader_epoch,
        partition_epoch,
        isr,
        elr,
        last_leader,
        min_isr,
        brokers,
        ..
    } = image;
    let assigned = image.assigned();
    json!({
        "leader": optional(*leader),
        "leader_epoch": int(*leader_epoch),
        "partition_epoch": int(*partition_epoch),
        "isr": ints(isr),
        "elr": ints(elr),
        "replicas": list(assigned.replicas.iter().copied().map(int)),
        "adding": ints(&assigned.adding),
        "removing": ints(&assigned.removing),
        "last_leader": optional(*last_leader),
        "min_isr": int(*min_isr),
        "brokers": list(brokers.iter().copied().map(registration)),
        "had_unclean_election": image.had_unclean_election,
        "history": set(image.history.map(history)),
        "epoch_starts": list(image.epoch_starts.iter().map(|start| pair((*start).into()))),
    })
}

/// Encodes a message in flight. Its `from` field is written as `sender`, because `from` is a
/// keyword in many languages.
fn pending_message(sent: &PendingMessage) -> Value {
    let connection = match sent.connection {
        Connection::Open => "open",
        Connection::Broken => "broken",
    };
    json!({
        "sender": int(sent.envelope.from),
        "to": int(sent.envelope.to),
        "connection": connection,
        "message": message(&sent.envelope.message),
    })
}

/// Encodes the members of a proposed ISR, each with its broker epoch.
fn members(isr: &[Member]) -> Value {
    set(isr.iter().map(|(node, epoch)| json!({ "#tup": [int(*node), optional(*epoch)] })))
}

fn message(message: &Message) -> Value {
    let (tag, value) = match message {
        Message::Fetch { epoch, offset, last_epoch, broker_epoch, log_start } => (
            "Fetch",
            json!({
                "epoch": int(*epoch), "offset": int(*offset), "last_epoch": optional(*last_epoch),
                "broker_epoch": int(*broker_epoch), "log_start": int(*log_start),
            }),
        ),
        Message::FetchAnswer {
            of_epoch,
            of_offset,
            error,
            hw,
            log_start,
            records: read,
            diverging,
        } => (
            "FetchAnswer",
            json!({
                "of_epoch": int(*of_epoch), "of_offset": int(*of_offset), "error": int(*error),
                "hw": int(*hw), "log_start": int(*log_start), "records": records(read),
                "diverging": set(diverging.map(|end| pair(end.into()))),
            }),
        ),
        Message::EpochEnd { epoch, asked } => {
            ("EpochEnd", json!({ "epoch": int(*epoch), "asked": int(*asked) }))
        }
        Message::EpochEndAnswer { of_epoch, error, end } => (
            "EpochEndAnswer",
            json!({
                "of_epoch": int(*of_epoch), "error": int(*error),
                "end": set(end.map(|end| pair(end.into()))),
            }),
        ),
        Message::AlterPartition { broker_epoch, leader_epoch, partition_epoch, isr } => (
            "AlterPartition",
            json!({
                "broker_epoch": int(*broker_epoch), "leader_epoch": int(*leader_epoch),
                "partition_epoch": int(*partition_epoch), "isr": members(isr),
            }),
        ),
        Message::AlterPartitionAnswer {
            of_leader_epoch,
            of_partition_epoch,
            error,
            leader_epoch,
            partition_epoch,
            isr,
        } => (
            "AlterPartitionAnswer",
            json!({
                "of_leader_epoch": int(*of_leader_epoch),
                "of_partition_epoch": int(*of_partition_epoch), "error": int(*error),
                "leader_epoch": int(*leader_epoch), "partition_epoch": int(*partition_epoch),
                "isr": ints(isr),
            }),
        ),
    };
    variant(tag, value)
}

fn int(n: impl Into<i128>) -> Value {
    json!({ "#bigint": n.into().to_string() })
}

/// Encodes a TLA+ sequence.
fn list(items: impl IntoIterator<Item = Value>) -> Value {
    items.into_iter().collect()
}

fn set(items: impl IntoIterator<Item = Value>) -> Value {
    marked("#set", list(items))
}

/// Encodes a tuple of integers.
fn pair((one, other): (u8, u8)) -> Value {
    json!({ "#tup": [int(one), int(other)] })
}

/// Encodes a TLA+ function whose domain is a set of integers.
fn map(entries: impl IntoIterator<Item = (u8, Value)>) -> Value {
    marked("#map", list(entries.into_iter().map(|(key, value)| list([int(key), value]))))
}

/// An object with one field. `json!` would copy the value.
fn marked(mark: &str, value: Value) -> Value {
    [(mark, value)].into_iter().collect()
}

/// Encodes an enum variant: `tag` is its name, and `value` holds its fields.
fn variant(tag: &str, value: Value) -> Value {
    [("tag", tag.into()), ("value", value)].into_iter().collect()
}

/// Encodes a set of integers.
fn ints(members: &[u8]) -> Value {
    set(members.iter().copied().map(int))
}

/// Encodes an integer that may be missing.
fn optional(n: Option<u8>) -> Value {
    set(n.map(int))
}
