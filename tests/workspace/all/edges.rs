//! `conform edges`: every step of six scenarios on the real code, and how a difference is told.

use std::fs;

use klog_trace::Trace;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::run;

fn count(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

#[test]
fn every_edge_of_the_usual_scenarios_agrees() {
    let ran = run("conform", &["edges", "--format", "json"]);
    assert_eq!(ran.code, Some(0), "{}", ran.err);
    let document: Value = serde_json::from_str(&ran.out).expect("one document");
    let runs = document["runs"].as_array().expect("a list");
    assert!(runs.len() >= 6, "{} scenarios", runs.len());
    let mut all = 0;
    for run in runs {
        let (edges, states) = (count(&run["edges"]["executed"]), count(&run["model_states"]));
        assert_eq!(edges, count(&run["edges"]["total"]), "{run}");
        assert_eq!(count(&run["differences"]), 0, "{run}");
        assert_eq!(count(&run["core_states"]), states, "the code goes by more than is seen: {run}");
        let products = count(&run["product_states"]);
        assert!(products >= states && count(&run["executions"]) >= edges, "{run}");
        all += edges;
    }
    assert!(all >= 1_000_000, "{all} edges");
}

/// The runs of these arguments without how long they took, and how often the real code ran.
fn counted(args: &[&str]) -> (Value, Vec<u64>) {
    let ran = run("conform", &[&["edges", "--format", "json"], args].concat());
    assert_eq!(ran.code, Some(0), "{}", ran.err);
    let mut document: Value = serde_json::from_str(&ran.out).expect("one document");
    let runs = document["runs"].as_array_mut().expect("a list");
    let executions = runs.iter_mut().map(|run| {
        let run = run.as_object_mut().expect("a run");
        for taken in ["seconds", "edges_per_second"] {
            run.remove(taken).expect("a measurement");
        }
        count(&run.remove("executions").expect("a count"))
    });
    let executions = executions.collect();
    (document, executions)
}

#[test]
fn a_memo_changes_nothing_but_how_often_brokers_run() {
    let (plain, all) = counted(&[]);
    let (known, some) = counted(&["--memo"]);
    assert_eq!(plain, known);
    assert!(all.iter().zip(&some).all(|(all, some)| some < all), "{all:?} {some:?}");
    let alone = counted(&["--memo", "--threads", "1", "--scenario", "min-isr"]);
    assert_eq!(alone, counted(&["--memo", "--threads", "3", "--scenario", "min-isr"]));
}

#[test]
fn a_difference_is_told_by_the_shortest_way_to_it() {
    let folder = TempDir::new().expect("a folder");
    let kept = folder.path().to_str().expect("a name");
    let broken = ["edges", "--scenario", "fast-failover", "--fault", "truncate-to-hw"];
    let ran = run("conform", &broken);
    assert_eq!(ran.code, Some(17), "{}", ran.err);
    let first = "fast-failover: line 5: step 3 (b1 applies the next metadata record): b1: ";
    assert!(ran.err.starts_with(first), "{}", ran.err);
    assert!(ran.err.contains("  of 5 possible steps the nearest: "), "{}", ran.err);
    let recorded = run("conform", &[&broken[..], &["--record", kept]].concat());
    assert_eq!(recorded.code, Some(17), "{}", recorded.err);
    let path = folder.path().join("fast-failover.jsonl");
    let trace = Trace::parse(&fs::read_to_string(&path).expect("a file")).expect("a trace");
    assert_eq!(trace.steps.len(), 3);
    let replayed = run("conform", &["replay", kept, "--disk", "memory"]);
    assert_eq!((replayed.code, replayed.err), (Some(17), recorded.err));
}

#[test]
fn what_is_not_there_is_refused_in_one_line() {
    for (flag, command) in [("--scenario", "list scenarios"), ("--fault", "list faults")] {
        let ran = run("conform", &["edges", flag, "none"]);
        assert_eq!((ran.code, ran.out.as_str()), (Some(2), ""));
        assert_eq!(ran.err.lines().count(), 1, "{}", ran.err);
        assert!(ran.err.contains("`none`") && ran.err.contains(command), "{}", ran.err);
    }
}
