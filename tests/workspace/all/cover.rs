//! `conform cover` and the core set: few steps that take every edge, and every class of them.

use std::collections::BTreeSet;

use klog_conform::class::Class;
use klog_conform::core_set::{NAME, classes_of};
use klog_conform::files;
use klog_conform::graph::Graph;
use klog_conform::script::{Scribe, sign};
use klog_model::protocol::Protocol;
use klog_model::scenario;
use klog_model::system::System;
use klog_trace::{Expect, Trace};
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{committed, root, run};

/// Scenarios that are searched in no time: leadership that moves, lag, sessions, deletion, a clock.
const SMALL: [&str; 6] = ["fast-failover", "lag", "fenced", "timeout", "round-behind", "deletion"];

/// The ways of the core set, and the counterexamples in it.
fn core_set() -> (Vec<Trace>, Vec<Trace>) {
    let paths = files::find(&[root().join("traces/core")]).expect("the core set is committed");
    let traces = paths.iter().map(|path| files::read(path).expect("a trace"));
    traces.partition(|trace| trace.header.scenario == NAME)
}

#[test]
fn every_edge_is_covered_in_the_least_number_of_steps() {
    let ran = run("conform", &["cover", "--scenario", "round-behind", "--format", "json"]);
    assert_eq!(ran.code, Some(0), "{}", ran.err);
    let document: Value = serde_json::from_str(&ran.out).expect("one document");
    let run = &document["runs"][0];
    let count = |field: &str| run[field].as_u64().expect("a number");
    assert_eq!(count("covered"), count("edges"), "{run}");
    assert_eq!((count("executions"), count("differences")), (count("steps"), 0), "{run}");
    assert!(count("edges") > 1_000 && count("least_steps") >= count("edges"), "{run}");
    assert!(count("steps") * 100 <= count("least_steps") * 105, "{run}");
}

#[test]
fn what_is_recorded_replays() {
    let folder = TempDir::new().expect("a folder");
    let to = folder.path().to_str().expect("a name");
    let ran = run("conform", &["cover", "--scenario", "round-behind", "--record", to]);
    assert_eq!(ran.code, Some(0), "{}", ran.err);
    let recorded = folder.path().join("round-behind");
    let recorded = recorded.to_str().expect("a name");
    let replayed = run("conform", &["replay", recorded, "--disk", "memory"]);
    assert_eq!((replayed.code, replayed.err.as_str()), (Some(0), ""));
}

#[test]
fn the_core_set_is_small_and_what_the_model_records() {
    let (ways, parted) = core_set();
    let traces = || ways.iter().chain(&parted);
    let bytes: usize = traces().map(|trace| trace.to_text().len()).sum();
    assert!((1..=400).contains(&traces().count()) && bytes < 1_000_000, "{bytes} bytes");
    let committed: Vec<Trace> = committed().into_iter().map(|named| named.trace).collect();
    for trace in parted {
        assert_ne!(trace.header.expect, Expect::Conform);
        assert_eq!(committed.iter().filter(|other| **other == trace).count(), 2, "the catalogue's");
    }
    for trace in ways {
        let system = System::new(Protocol::klog(), trace.header.bounds.clone());
        let actions = trace.steps.iter().map(|step| step.action);
        assert_eq!(sign(Scribe::new(&system, NAME).write(actions, |_, _, _| {})), trace);
    }
}

/// `conform core --check` asks the same of the whole suite, which takes minutes.
#[test]
fn the_core_set_shows_every_class_of_the_small_scenarios() {
    let shown: BTreeSet<Class> = core_set().0.iter().flat_map(classes_of).collect();
    let mut reached = BTreeSet::new();
    for name in SMALL {
        let bounds = scenario::by_name(name).expect("a scenario").bounds;
        let system = System::new(Protocol::klog(), bounds);
        Graph::explore(&system, 1, Class::of, |class| {
            reached.insert(class);
        });
    }
    let missing: Vec<String> = reached.difference(&shown).map(ToString::to_string).collect();
    assert!(reached.len() > 150, "only {} classes", reached.len());
    assert_eq!(missing, Vec::<String>::new());
}

/// One whose last classes are all near the start, too: nothing far is left to be looked for.
#[test]
fn few_scenarios_have_a_core_set_of_their_own() {
    let folder = TempDir::new().expect("a folder");
    let to = folder.path().to_str().expect("a name");
    let ran = run("conform", &["core", "--scenario", "fast-failover", "--to", to]);
    assert_eq!(ran.code, Some(0), "{}", ran.err);
    assert!(folder.path().join("001.jsonl").is_file());
    // No leader deletes records there, so only its counterexample tells.
    assert!(folder.path().join("delete-past-hw.jsonl").is_file());
}
