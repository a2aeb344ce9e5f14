//! Reassignments (KIP-455), in the model and on the real code.
//!
//! This file also has the helpers with which other tests replay a path or a random walk on the real
//! code.

use klog_conform::crash_points::CrashPoints;
use klog_harness::kafka::driver::check_size;
use klog_model::Protocol;
use klog_search::record::{Purpose, record, split_enabled};
use klog_search::scenario;
use klog_search::system::System;
use klog_search::text;
use klog_search::walks::wander;
use klog_trace::bounds::{Bounds, Elr, Interleaving};
use klog_trace::{Acks, Action, Connection, MetadataVersion, Trace};
use serde_json::Value;

use klog_support::{exit, read, run};

fn reassign(to: &[u8]) -> Action {
    Action::Reassign { to: to.to_vec().try_into().expect("a set") }
}

/// Returns the step in which a broker applies one metadata record.
fn apply(broker: u8) -> Action {
    Action::ApplyMetadata { broker, records: 1 }
}

/// Returns the actions of `path` that the model cannot take.
pub fn impossible_steps(system: &System, path: &[Action]) -> Vec<Action> {
    let (_, skipped) = split_enabled(system, path);
    skipped
}

/// Records a path as a trace, and checks that the real code agrees with it.
pub fn replayed(system: &System, path: &[Action]) -> Trace {
    let purpose = Purpose { scenario: "script", property: "isr-sound", verdict: "holds" };
    let trace = Trace::parse(&record(system, path, &purpose).to_text()).expect("it reads back");
    if let Err(failure) = klog_conform::replay(&trace) {
        panic!("{:?}\n{}", system.bounds, failure.report("walk", "memory"));
    }
    trace
}

/// Covers bug B113 (KAFKA-12803). Broker 2 copies a record, is removed, and is added again. If it
/// applies those changes to the metadata one by one, it sees its removal and deletes its log. If it
/// applies both as one image, it keeps the record.
#[test]
#[ignore = "slow"]
fn a_replica_that_is_put_back_keeps_its_log_only_within_one_image() {
    let system = System::new(Protocol::plain(), scenario::by_name("put-back").unwrap().bounds);
    for (records, kept) in [(1, 0), (2, 1)] {
        let path = [
            Action::Produce { broker: 1, acks: Acks::All },
            Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open },
            Action::DeliverFetchAnswer { from: 1, to: 2 },
            reassign(&[1]),
            apply(1),
            Action::CompleteReassignment,
            reassign(&[1, 2]),
            Action::ApplyMetadata { broker: 2, records },
        ];
        assert_eq!(impossible_steps(&system, &path), []);
        let trace = replayed(&system, &path);
        let last_step = &trace.steps[path.len() - 1];
        assert_eq!(last_step.brokers[&2].log.len(), kept);
        CrashPoints::default().check(&trace).expect("a crash leaves the log, or none");
        assert!(check_size(&trace).is_err(), "not for Kafka's classes");

        // The parser rejects a reassignment to a broker that does not exist.
        let error =
            Trace::parse(&trace.to_text().replace(r#""to":[1]"#, r#""to":[3]"#)).unwrap_err();
        assert_eq!((error.line, &*error.what), (6, "b3 is not one of the 2 brokers"));
    }
}

/// Broker 2 has the first record, and has not acknowledged it.
const COPIED: [Action; 3] = [
    Action::Produce { broker: 1, acks: Acks::All },
    Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open },
    Action::DeliverFetchAnswer { from: 1, to: 2 },
];

#[test]
#[ignore = "slow"]
fn a_replica_is_dropped_only_after_the_remaining_one_has_flushed() {
    let system = System::new(Protocol::plain(), scenario::by_name("put-back").unwrap().bounds);
    let skipped = |next: &[Action]| impossible_steps(&system, &[&COPIED[..], next].concat());
    let complete = Action::CompleteReassignment;
    let loses = Action::PowerLoss { broker: 2, keep: 0 };

    // Broker 2 flushes when it learns of the reassignment. Until then that cannot complete, and
    // afterwards no power loss can take the record.
    assert_eq!(skipped(&[reassign(&[2]), complete]), [complete]);
    assert_eq!(skipped(&[reassign(&[2]), loses, complete]), [complete]);
    assert_eq!(skipped(&[reassign(&[2]), apply(2), complete, loses]), [loses]);

    let trace = replayed(&system, &[&COPIED[..], &[reassign(&[2]), apply(2), complete]].concat());
    assert_eq!(trace.steps[4].brokers[&2].flushed, 1);
    CrashPoints::default().check(&trace).expect("a crash leaves what was flushed");
}

#[test]
fn a_cancellation_waits_for_the_flush_too() {
    let bounds = Bounds { spares: 1, ..scenario::by_name("put-back").unwrap().bounds };
    let system = System::new(Protocol::plain(), bounds);
    let cancelled =
        [reassign(&[2]), reassign(&[]), Action::ApplyMetadata { broker: 1, records: 2 }];
    let trace = replayed(&system, &[&cancelled[..], &[Action::CompleteReassignment]].concat());
    let replicas =
        |step: usize| trace.steps[step].controller.as_ref().unwrap().image.replica_count();
    assert_eq!([replicas(1), replicas(3)], [2, 1]);
}

#[test]
fn a_trace_of_the_former_rules_drops_at_once_and_still_replays() {
    let bounds = scenario::by_name("put-back").unwrap().bounds;
    let trace =
        replayed(&System::new(Protocol::plain().with_former_rules(), bounds), &[reassign(&[2])]);
    assert_eq!(trace.header.faults.len(), 0);
    assert_eq!(trace.steps[0].controller.as_ref().unwrap().image.replica_count(), 1);
    assert_eq!(Protocol::of_trace(&trace).unwrap().rule_set().metadata, MetadataVersion::V2);
}

/// Takes a random walk, and checks that the real code agrees with it and keeps every property.
pub fn walked(system: &System, seed: u64, steps: usize) -> Trace {
    replayed(system, &wander(system, seed, steps))
}

/// Takes `walks_each` walks through each system, and checks them as [`walked`] does. The seeds
/// count up from 0 across all systems, so no two walks have the same one.
pub fn walked_in_each(
    systems: Vec<System>,
    walks_each: u64,
    steps: usize,
) -> impl Iterator<Item = Trace> {
    (0..).zip(systems).flat_map(move |(index, system)| {
        let first_seed = index * walks_each;
        let seeds = first_seed..first_seed + walks_each;
        seeds.map(move |seed| walked(&system, seed, steps))
    })
}

/// Counts the reassignments that have completed in a later step than their request.
fn completions(trace: &Trace) -> usize {
    let mut completed = 0;
    let mut was_reassigning = false;
    for step in &trace.steps {
        let Some(controller) = &step.controller else { continue };
        let is_reassigning = controller.image.is_reassigning();
        if was_reassigning && !is_reassigning && !matches!(step.action, Action::Reassign { .. }) {
            completed += 1;
        }
        was_reassigning = is_reassigning;
    }
    completed
}

#[test]
#[ignore = "slow"]
fn beside_every_other_failure_the_properties_hold_and_the_code_agrees() {
    let mut systems = Vec::new();
    for usual in crate::long_bounds::all() {
        for interleaving in [Interleaving::Merged, Interleaving::Full] {
            // Allow a power loss only with the ELR, because records can be lost otherwise.
            let power_losses = u8::from(usual.elr == Elr::On);
            let bounds = Bounds {
                brokers: usual.brokers + 1,
                spares: 1,
                reassignments: 8,
                records: 6,
                power_losses,
                interleaving,
                ..usual.clone()
            };
            systems.push(System::new(Protocol::plain(), bounds));
        }
    }

    let completed: usize = walked_in_each(systems, 15, 150).map(|trace| completions(&trace)).sum();
    assert!(completed > 50, "{completed} completions");
}

#[test]
#[ignore = "slow"]
fn every_edge_with_reassignments_agrees() {
    every_edge_agrees(&["reassign", "put-back", "reassign-twice"]);
}

/// Runs each step of these scenarios' state graphs on the real code, and requires no difference.
pub fn every_edge_agrees(scenarios: &[&str]) {
    for name in scenarios {
        let ran = run("conform", &["edges", "--memo", "--scenario", name, "--format", "json"]);
        assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
        let run = &serde_json::from_str::<Value>(&ran.out).expect("one document")["runs"][0];
        assert_eq!(run["core_states"], run["model_states"], "hidden state");
        assert!(
            run["edges"]["executed"] == run["edges"]["total"] && run["differences"] == 0,
            "{run}"
        );
    }
}

#[test]
fn the_comparison_of_models_has_the_counts_of_the_suite() {
    let listed =
        run("check", &["list", "models"]).out.split_whitespace().collect::<Vec<_>>().join(" ");
    let counts = read("model/verify/state-counts.csv");
    for name in ["reassign", "put-back", "reassign-twice"] {
        let row =
            counts.lines().find(|row| row.starts_with(&format!("{name},plain-isr,"))).unwrap();
        let states = text::thousands(row.split(',').nth(3).unwrap().parse().unwrap());
        assert!(listed.contains(&format!("{name} ({states} states)")), "{row}");
    }
}

#[test]
fn bounds_that_cannot_be_run_are_refused() {
    let ran = run("check", &["run", "--scenario", "reassign", "--spares", "3"]);
    assert!(ran.code != Some(exit::OK) && ran.err.contains("lower --spares"), "{}", ran.err);
}
