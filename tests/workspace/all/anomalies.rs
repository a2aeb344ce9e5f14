//! The checker of client-visible anomalies, applied to the model, to replays on the real code, and
//! to simulations of the real code.
//!
//! An anomaly is something wrong that clients can see in a history of their sends and polls. Its
//! class has the name that Jepsen's Kafka workload gives it. A fault is a deliberately broken rule
//! of the model. A record in a poll is written `(offset, value)`.

use std::fs;

use Outcome::{Acknowledged, Refused, Unknown};
use klog::storage::disk::{FsDisk, MemDisk};
use klog_harness::anomalies::checker::{Anomaly, Class, Consumer, History, Outcome, Record, check};
use klog_harness::anomalies::clients::{TraceAnomalies, check_trace, code_history};
use klog_harness::anomalies::faults::{FaultSearch, why_never};
use klog_harness::log_validation::batch::Batch;
use klog_harness::log_validation::{batch, bounds};
use klog_protocol::Protocol;
use klog_protocol::fault::Fault;
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_terms::bounds::Bounds;
use klog_terms::{Acks, Action, Trace};
use tempfile::TempDir;

use crate::support::{committed, conforming, exit, is_conform, run};

const ONE: Consumer = Consumer::Subscriber;
const OTHER: Consumer = Consumer::Newcomer { broker: 1, epoch: 0 };

/// Builds a history from these sends and each consumer's polls.
fn history(sends: &[(u8, Outcome)], polls: &[(Consumer, &[&[Record]])]) -> History {
    let polls = polls
        .iter()
        .map(|(consumer, polls)| (*consumer, polls.iter().map(|poll| poll.to_vec()).collect()));
    History { sends: sends.iter().copied().collect(), polls: polls.collect(), deleted: 0 }
}

fn classes(found: &[Anomaly]) -> Vec<&'static str> {
    found.iter().map(|anomaly| anomaly.class.name()).collect()
}

/// Returns the anomalies in one consumer's polls.
fn anomalies(sends: &[(u8, Outcome)], polls: &[&[Record]]) -> Vec<&'static str> {
    classes(&check(&history(sends, &[(ONE, polls)])))
}

/// Each class has a history that shows it, and a nearly identical history that does not.
#[test]
fn each_class_is_distinguished_from_a_near_miss() {
    // `Acknowledged` holds an offset. Here each value is acknowledged at the offset one below it.
    let acked = |values: &[u8]| -> Vec<(u8, Outcome)> {
        values.iter().map(|value| (*value, Acknowledged(value - 1))).collect()
    };
    let nothing: [&str; 0] = [];

    // A record is lost if a later offset was read. Otherwise it may still arrive.
    assert_eq!(anomalies(&acked(&[1, 2]), &[&[(1, 2)]]), ["lost-write", "unseen"]);
    assert_eq!(anomalies(&acked(&[1, 2]), &[&[(0, 1)]]), ["unseen"]);
    assert_eq!(anomalies(&acked(&[1, 2]), &[&[(0, 1), (1, 2)]]), nothing);

    // Kafka allows duplicates when a producer retries without idempotence. Jepsen still reports
    // them.
    assert_eq!(anomalies(&[(1, Unknown)], &[&[(0, 1), (1, 1)]]), ["duplicate"]);
    assert_eq!(anomalies(&[(1, Unknown), (2, Unknown)], &[&[(0, 1), (1, 2)]]), nothing);

    let first_acked = [(1, Acknowledged(0)), (2, Unknown)];
    assert!(anomalies(&first_acked, &[&[(0, 2)]]).contains(&"inconsistent-offsets"));
    assert_eq!(anomalies(&first_acked, &[&[(0, 1), (1, 2)]]), nothing);

    assert_eq!(anomalies(&[(1, Refused)], &[&[(0, 1)]]), ["G1a"]);
    assert_eq!(anomalies(&[(1, Unknown)], &[&[(0, 1)]]), nothing);

    let three = [(1, Unknown), (2, Acknowledged(1)), (3, Unknown)];
    assert!(anomalies(&three, &[&[(0, 1)], &[(2, 3)]]).contains(&"poll-skip"));
    assert!(anomalies(&three, &[&[(0, 1), (2, 3)]]).contains(&"int-poll-skip"));
    // A skipped offset is an anomaly only if some client knows of a record there.
    assert_eq!(anomalies(&[], &[&[(0, 1)], &[(2, 3)]]), nothing);
    assert_eq!(anomalies(&[], &[&[(0, 1), (2, 3)]]), nothing);

    assert_eq!(anomalies(&[], &[&[(0, 1), (1, 2)], &[(1, 2)]]), ["nonmonotonic-poll"]);
    assert_eq!(anomalies(&[], &[&[(0, 1)], &[(1, 2)]]), nothing);
    assert_eq!(anomalies(&[], &[&[(1, 2), (1, 2)]]), ["int-nonmonotonic-poll"]);

    let reordered = [(1, Acknowledged(1)), (2, Acknowledged(0))];
    assert_eq!(anomalies(&reordered, &[&[(0, 2), (1, 1)]]), ["nonmonotonic-send"]);
}

#[test]
fn a_consumer_who_came_late_misses_what_others_saw() {
    let sends = [(1, Acknowledged(0)), (2, Acknowledged(1))];
    let early: (Consumer, &[&[Record]]) = (ONE, &[&[(0, 1)], &[(1, 2)]]);
    let found = check(&history(&sends, &[early, (OTHER, &[&[(1, 2)]])]));
    assert_eq!(classes(&found), ["lost-write"]);
    assert_eq!(
        found[0].to_string(),
        "lost-write: value 1 acknowledged at offset 0; the fresh consumer at b1 in epoch 0 polled \
         value 2 at offset 1"
    );
    // One consumer may have read less than another.
    assert_eq!(check(&history(&sends, &[early, (OTHER, &[&[(0, 1)]])])), []);
}

#[test]
fn nobody_is_owed_what_a_client_had_deleted() {
    let sends = [(1, Acknowledged(0)), (2, Acknowledged(1)), (3, Acknowledged(2))];
    let mut history = history(&sends, &[(ONE, &[&[(2, 3)]])]);
    assert_eq!(classes(&check(&history)), ["lost-write", "unseen"]);
    history.deleted = 1;
    assert_eq!(classes(&check(&history)), ["lost-write", "unseen"], "value 2 was not deleted");
    history.deleted = 2;
    assert_eq!(check(&history), []);
}

/// On every committed trace, clients see the same history from the real code as from the correct
/// model, and that history has no anomaly.
#[test]
#[ignore = "slow"]
fn clients_of_model_and_code_see_the_same() {
    let mut with_anomaly = 0;
    for named in committed() {
        let TraceAnomalies { model, code } =
            check_trace(&named.trace).unwrap_or_else(|e| panic!("{}: {e}", named.name));
        assert_eq!(code, [], "{}", named.name);
        if is_conform(&named.trace) {
            assert_eq!(model, [], "{}", named.name);
        }
        if !model.is_empty() {
            with_anomaly += 1;
        }
    }
    // Most traces end at the violation of a property, before any client can notice.
    assert!(with_anomaly > 0, "no trace shows the clients of the model an anomaly");
}

#[test]
fn two_producers_may_write_in_any_order() {
    let bounds =
        Bounds { records: 2, sends: 2, deletions: 1, acks: vec![Acks::All], ..Bounds::NOTHING };
    let system = System::new(Protocol::plain(), Bounds { brokers: 1, min_isr: 1, ..bounds });

    // The second producer's value is 3. It is written before the idempotent producer's value 1.
    let path =
        [Action::Produce { broker: 1, acks: Acks::All }, Action::Send { broker: 1, value: 1 }];
    let purpose = Purpose { scenario: "script", property: "committed-survives", verdict: "holds" };
    let TraceAnomalies { model, code } = check_trace(&record(&system, &path, &purpose)).unwrap();
    assert_eq!(model, []);
    assert_eq!(code, []);
}

#[test]
fn real_files_show_clients_the_same() {
    for named in conforming().take(20) {
        let [memory, files] = [
            code_history::<MemDisk>(&named.trace, || ()),
            code_history::<FsDisk>(&named.trace, || ()),
        ];
        assert_eq!(memory.expect("it replays"), files.expect("it replays"), "{}", named.name);
    }
}

/// Each entry has an anomaly class, the fault that causes it in the fewest steps, and that number
/// of steps.
const QUICKEST: [(Class, Fault, usize); 7] = [
    (Class::Duplicate, Fault::RetryAppendedAgain, 5),
    (Class::LostWrite, Fault::ElectOutsideIsr, 8),
    (Class::InconsistentOffsets, Fault::AcknowledgeOnAppend, 4),
    (Class::AbortedRead, Fault::MinIsrNotCheckedBeforeAppend, 9),
    (Class::Unseen, Fault::AcknowledgeOnAppend, 1),
    (Class::NonmonotonicPoll, Fault::ServeConsumerPastHw, 4),
    (Class::NonmonotonicSend, Fault::AcknowledgeOnAppend, 4),
];

/// Each fault in `QUICKEST` causes its anomaly in the listed number of steps. Without the fault,
/// the anomaly does not occur.
#[test]
#[ignore = "slow"]
fn a_broken_rule_shows_to_clients() {
    let max_states = 20_000;
    for (class, fault, steps) in QUICKEST {
        let broken = FaultSearch::of(fault);
        let traces = broken.shortest_traces(&[class], max_states);
        let (_, trace) = traces.iter().find(|(found, _)| *found == class).expect("it is seen");
        assert_eq!(trace.steps.len(), steps, "{}", class.name());
        let TraceAnomalies { model, code } = check_trace(trace).expect("it replays");
        assert!(classes(&model).contains(&class.name()), "{}", class.name());
        assert_eq!(code, [], "the same steps under the correct rules");
        let correct = FaultSearch { faults: Vec::new(), ..broken };
        assert!(correct.shortest_traces(&[class], max_states).is_empty(), "{}", class.name());
    }
    for (class, name) in Class::ALL {
        let is_shown = QUICKEST.iter().any(|(shown, ..)| *shown == class);
        assert_eq!(why_never(class).is_none(), is_shown, "{name} has a fault or a reason");
    }
}

#[test]
#[ignore = "slow"]
fn no_other_rule_shows_it_sooner() {
    let classes = Class::ALL.map(|(class, _)| class);
    for fault in Fault::ALL {
        for (class, trace) in FaultSearch::of(*fault).shortest_traces(&classes, 3_000) {
            let first = QUICKEST.iter().find(|(shown, ..)| *shown == class);
            let (.., steps) = first.unwrap_or_else(|| panic!("{fault:?} shows {}", class.name()));
            assert!(trace.steps.len() >= *steps, "{fault:?} shows {}", class.name());
        }
    }
}

#[test]
#[ignore = "slow"]
fn clients_of_the_real_cluster_see_nothing_go_wrong() {
    // Repeated power losses would soon exceed what the protocol claims to survive.
    let gentle = |bounds| Bounds { acks: vec![Acks::All], power_losses: 1, ..bounds };
    let bounds: Vec<Bounds> = bounds::all().into_iter().map(gentle).collect();
    let seeds = 1..1 + 8 * bounds.len() as u64;
    let batch = Batch { seeds, steps: 500, bounds, threads: 2, clients: true };
    let done = batch::run(&batch).expect("they run");
    assert_eq!(done.anomalies, []);
    assert!(done.looked > 5_000, "they looked after {} steps", done.looked);
    assert!(done.acknowledged > 50, "{} records were acknowledged", done.acknowledged);
    let without_clients = batch::run(&Batch { clients: false, ..batch }).expect("they run");
    assert_eq!(done.fingerprint, without_clients.fingerprint, "who looks changes nothing");
}

#[test]
fn the_command_reports_what_clients_see() {
    let traces = [
        "traces/diverge/acknowledge-on-append.jsonl",
        "traces/conform/acknowledge-on-append-corrected.jsonl",
    ];
    let ran = run("conform", &["anomalies", traces[0], traces[1]]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""));
    let lines: Vec<&str> = ran.out.lines().collect();
    assert!(lines[0].ends_with("  1 steps  unseen"), "{}", ran.out);
    assert_eq!(lines[1], "    unseen: value 1 acknowledged at offset 0");
    assert!(lines[2].starts_with(traces[1]) && lines[2].ends_with("  -"), "{}", ran.out);
    assert_eq!(lines[3], "2 traces, clients of 1 see an anomaly");

    let ran = run("conform", &["anomalies", traces[0], "--format", "json"]);
    let document: serde_json::Value = serde_json::from_str(&ran.out).expect("one document");
    assert_eq!(document["schema"], "klog-conform-anomalies/1");
    let model = &document["traces"][0]["model"]["unseen"];
    assert_eq!(model, "unseen: value 1 acknowledged at offset 0");

    // A trace with an impossible step or unknown rules is rejected.
    let mut trace = conforming().next().expect("a trace").trace;
    let folder = TempDir::new().expect("a folder");
    let refused = |trace: &Trace, code: i32, says: &str| {
        let path = folder.path().join("x.jsonl");
        fs::write(&path, trace.to_text()).expect("a file");
        let ran = run("conform", &["anomalies", path.to_str().expect("a name")]);
        assert_eq!((ran.code, ran.err.lines().count()), (Some(code), 1), "{}", ran.err);
        assert!(ran.err.contains(says), "{}", ran.err);
    };
    trace.header.faults = vec!["own:mine".to_owned()];
    refused(&trace, exit::BAD_INPUT, "unknown fault `own:mine`");
    trace.header.faults.clear();
    trace.steps[0].action = Action::StepDown;
    refused(&trace, exit::NO_REPLAY, "step 1: not enabled in the model");

    // `--broken` searches the model for the anomalies of a fault, within `--places` states.
    let fault = ["--fault", "acknowledge-on-append", "--places", "1000"];
    let ran = run("conform", &[&["anomalies", "--broken"], &fault[..]].concat());
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    assert!(ran.out.starts_with("acknowledge-on-append  fast-failover  unseen 1, "), "{}", ran.out);
    let ran = run("conform", &["anomalies", "--broken", "--fault", "nothing"]);
    assert_eq!(ran.code, Some(exit::BAD_INPUT));
    assert!(ran.err.contains("(see `check list faults`)"), "{}", ran.err);
}
