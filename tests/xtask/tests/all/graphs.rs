//! `cargo xtask cover` and `cargo xtask core`.

use std::collections::BTreeSet;
use std::fs;

use klog_conform::class::Class;
use klog_harness::files;
use klog_model::Protocol;
use klog_search::scenario;
use klog_search::system::System;
use serde_json::Value;
use tempfile::{TempDir, tempdir};
use xtask::core_set::{NAME, classes_of};
use xtask::graph::Graph;

use crate::support::{committed, exit, run};

/// Scenarios that are quick to search. They cover leader changes, lag, sessions, deletion and time.
const SMALL: [&str; 6] = ["fast-failover", "lag", "fenced", "timeout", "round-behind", "deletion"];

#[test]
fn every_edge_is_covered_in_the_least_number_of_steps() {
    let ran = run("xtask", &["cover", "--scenario", "round-behind", "--format", "json"]);
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    let document: Value = serde_json::from_str(&ran.out).expect("one document");
    let run = &document["runs"][0];
    let count = |field: &str| run[field].as_u64().expect("a number");
    assert_eq!(count("covered"), count("edges"), "{run}");
    assert_eq!((count("executions"), count("differences")), (count("steps"), 0), "{run}");
    assert!(count("edges") > 1_000 && count("least_steps") >= count("edges"), "{run}");
    // The cover takes at most 5 % more steps than the lower bound.
    assert!(count("steps") * 100 <= count("least_steps") * 105, "{run}");
}

#[test]
#[ignore = "slow"]
fn what_is_recorded_replays() {
    let folder = TempDir::new().expect("a folder");
    let to = folder.path().to_str().expect("a name");
    let ran = run("xtask", &["cover", "--scenario", "round-behind", "--record", to]);
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    for path in files::find(&[folder.path().join("round-behind")]).expect("some traces") {
        let trace = files::read(&path).expect("a trace");
        assert!(klog_conform::replay(&trace).is_ok(), "{}", path.display());
    }
}

/// `cargo xtask core --check` runs the same check on the whole suite, which takes minutes.
#[test]
#[ignore = "slow"]
fn the_core_set_shows_every_class_of_the_small_scenarios() {
    let mut covering: Vec<_> = committed().into_iter().map(|named| named.trace).collect();
    covering.retain(|trace| trace.header.scenario == NAME);
    let shown: BTreeSet<Class> = covering.iter().flat_map(classes_of).collect();
    let mut reached = BTreeSet::new();
    for name in SMALL {
        let bounds = scenario::by_name(name).expect("a scenario").bounds;
        let system = System::new(Protocol::plain(), bounds);
        Graph::explore(&system, 1, Class::of_step, |class| {
            reached.insert(class);
        });
    }
    let missing: Vec<String> = reached.difference(&shown).map(ToString::to_string).collect();
    assert!(reached.len() > 150, "only {} classes", reached.len());
    assert_eq!(missing, Vec::<String>::new());
}

/// `cargo xtask core` must also work on a small scenario, where short paths reach every class of
/// step.
#[test]
#[ignore = "slow"]
fn few_scenarios_have_a_core_set_of_their_own() {
    let folder = TempDir::new().expect("a folder");
    let to = folder.path().to_str().expect("a name");
    let ran = run("xtask", &["core", "--scenario", "fast-failover", "--to", to]);
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    assert!(folder.path().join("001.jsonl").is_file());
    // No leader deletes records in this scenario, so none of its paths exposes the fault
    // `delete-past-hw`. The command must add that fault's counterexample.
    assert!(folder.path().join("delete-past-hw.jsonl").is_file());
}

/// `cargo xtask core` replaces the traces in a folder with a new core set. Even the smallest
/// scenario takes ten seconds, so only a slow test generates one.
#[test]
fn core_deletes_no_trace_if_it_refuses_a_scenario() {
    let folder = tempdir().expect("a folder");
    let trace = folder.path().join("kept.jsonl");
    fs::write(&trace, "").expect("a file");
    let to = folder.path().to_str().expect("UTF-8");
    let ran = run("xtask", &["core", "--scenario", "nowhere", "--to", to]);
    assert_eq!(ran.code, Some(exit::BAD_INPUT), "{}", ran.err);
    assert!(ran.err.contains("nowhere") && trace.exists(), "{}", ran.err);
}
