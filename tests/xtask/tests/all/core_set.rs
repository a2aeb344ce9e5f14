//! `cargo xtask core`.

use std::collections::BTreeSet;
use std::fs;

use klog_conform::class::Class;
use klog_model::Protocol;
use klog_search::scenario;
use klog_search::system::System;
use tempfile::{TempDir, tempdir};
use xtask::core_set::{NAME, classes_of};
use xtask::graph::Graph;

use klog_support::{committed, exit, run};

/// Scenarios that are quick to search. They cover leader changes, lag, sessions, deletion and time.
const SMALL: [&str; 6] = ["fast-failover", "lag", "fenced", "timeout", "round-behind", "deletion"];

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
