//! Whole state graphs on the real code: `conform edges` and the core set.

use std::fs;

use klog_conform::script::{TraceBuilder, with_fingerprint};
use klog_harness::files;
use klog_model::Protocol;
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_trace::ActionKind;
use klog_trace::{Expect, Trace};
use serde_json::Value;
use tempfile::TempDir;

use klog_support::{committed, exit, root, run, sized};

/// The scenarios in the headers of the covering traces, and of the walks of klog as it ships.
const NAME: &str = "core";
const SHIPPED: &str = "shipped";

fn count(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

#[test]
#[ignore = "slow"]
fn every_edge_of_the_usual_scenarios_agrees() {
    let (document, executions) = run_edges(&[]);
    let runs = document["runs"].as_array().expect("a list");
    assert!(runs.len() >= 6, "{} scenarios", runs.len());
    let mut total_edges = 0;
    for (run, executions) in runs.iter().zip(executions) {
        // Every edge of the model was taken on the real code, without a difference.
        let edges = count(&run["edges"]["executed"]);
        assert_eq!(edges, count(&run["edges"]["total"]), "{run}");
        assert_eq!(count(&run["differences"]), 0, "{run}");

        // Both counts below are of pairs of a state of the model and a state of the code. For
        // `core_states`, only what the code's decisions depend on tells two of its states apart.
        // For `product_states`, everything does.
        let states = count(&run["model_states"]);
        assert_eq!(count(&run["core_states"]), states, "the code goes by more than is seen: {run}");
        let products = count(&run["product_states"]);
        assert!(products >= states && executions >= edges, "{run}");
        total_edges += edges;
    }
    assert!(total_edges >= 1_000_000, "{total_edges} edges");
}

/// Runs `conform edges`. Returns its JSON without measurements, and how often each run executed the
/// real code.
fn run_edges(args: &[&str]) -> (Value, Vec<u64>) {
    let ran = run("conform", &[&["edges", "--format", "json"], args].concat());
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    let mut document: Value = serde_json::from_str(&ran.out).expect("one document");
    let runs = document["runs"].as_array_mut().expect("a list");
    let executions = runs.iter_mut().map(|run| {
        let run = run.as_object_mut().expect("a run");
        for measurement in ["seconds", "edges_per_second"] {
            run.remove(measurement).expect("a measurement");
        }
        count(&run.remove("executions").expect("a count"))
    });
    let executions = executions.collect();
    (document, executions)
}

/// With a *memo*, the real code runs only once for each pair of a broker's state and an input.
#[test]
#[ignore = "slow"]
fn a_memo_changes_nothing_but_how_often_brokers_run() {
    let scenario: &[&str] = sized(&["--scenario", "fast-failover"], &[]);
    let (plain, plain_executions) = run_edges(scenario);
    let (memoized, memoized_executions) = run_edges(&[scenario, &["--memo"]].concat());
    assert_eq!(plain, memoized);
    assert!(
        plain_executions.iter().zip(&memoized_executions).all(|(without, with)| with < without),
        "{plain_executions:?} {memoized_executions:?}"
    );
    let scenario = sized("fast-failover", "min-isr");
    let on = |threads| run_edges(&["--memo", "--threads", threads, "--scenario", scenario]);
    assert_eq!(on("1"), on("3"));
}

#[test]
fn a_difference_is_reported_with_a_shortest_path() {
    let folder = TempDir::new().expect("a folder");
    let kept = folder.path().to_str().expect("a name");
    let broken = ["edges", "--scenario", "fast-failover", "--fault", "truncate-to-hw"];
    let ran = run("conform", &broken);
    assert_eq!(ran.code, Some(exit::NONCONFORMING), "{}", ran.err);
    let first = "fast-failover: line 5: step 3 (b1 applies the next metadata record): b1: ";
    assert!(ran.err.starts_with(first), "{}", ran.err);
    assert!(ran.err.contains("  nearest of 5 enabled steps: "), "{}", ran.err);

    // The recorded path has those three steps, and its replay reports the same difference.
    let recorded = run("conform", &[&broken[..], &["--record", kept]].concat());
    assert_eq!(recorded.code, Some(exit::NONCONFORMING), "{}", recorded.err);
    let path = folder.path().join("fast-failover.jsonl");
    let trace = Trace::parse(&fs::read_to_string(&path).expect("a file")).expect("a trace");
    assert_eq!(trace.steps.len(), 3);
    let replayed = run("conform", &["replay", kept, "--disk", "memory"]);
    assert_eq!((replayed.code, replayed.err), (Some(exit::NONCONFORMING), recorded.err));
}

#[test]
fn what_is_not_there_is_refused_in_one_line() {
    for (flag, command) in [("--scenario", "list scenarios"), ("--fault", "list faults")] {
        let ran = run("conform", &["edges", flag, "none"]);
        assert_eq!((ran.code, ran.out.as_str()), (Some(exit::BAD_INPUT), ""));
        assert_eq!(ran.err.lines().count(), 1, "{}", ran.err);
        assert!(ran.err.contains("`none`") && ran.err.contains(command), "{}", ran.err);
    }
}

/// Returns the traces in `traces/core`: first those that cover the classes, then all others. The
/// others are counterexamples, and walks of klog as it ships.
fn core_set() -> (Vec<Trace>, Vec<Trace>) {
    let paths = files::find(&[root().join("traces/core")]).expect("the core set is committed");
    let traces = paths.iter().map(|path| files::read(path).expect("a trace"));
    traces.partition(|trace| trace.header.scenario == NAME)
}

#[test]
#[ignore = "slow"]
fn the_core_set_is_small_and_what_the_model_records() {
    let (covering, others) = core_set();
    let (shipped, diverged): (Vec<_>, Vec<_>) =
        others.into_iter().partition(|trace| trace.header.scenario == SHIPPED);
    let bytes = |traces: &[Trace]| traces.iter().map(|trace| trace.to_text().len()).sum::<usize>();
    assert!(!covering.is_empty() && bytes(&covering) + bytes(&diverged) < 1_100_000);
    assert!(!shipped.is_empty() && bytes(&shipped) < 5_000_000);

    // The walks of klog as it ships are what the model records today.
    for trace in shipped {
        let system = System::new(Protocol::klog(), &trace);
        let actions: Vec<_> = trace.steps.iter().map(|step| step.action).collect();
        let purpose =
            Purpose { scenario: SHIPPED, property: &trace.header.property, verdict: "holds" };
        assert_eq!(record(&system, &actions, &purpose), trace);
    }

    // Each counterexample is the start of another committed trace. It also matches itself.
    let committed: Vec<Trace> = committed().into_iter().map(|named| named.trace).collect();
    for trace in diverged {
        assert_ne!(trace.header.expect, Expect::Conform);
        let is_source = |other: &&Trace| {
            other.header.faults == trace.header.faults && other.steps.starts_with(&trace.steps)
        };
        assert!(committed.iter().filter(is_source).count() >= 2, "it and the catalogue's");
    }

    // The covering traces are what the model records under `plain-isr`, which is klog without epoch
    // starts and objections.
    for trace in covering {
        let system = System::new(Protocol::plain(), &trace);
        let actions = trace.steps.iter().map(|step| step.action);
        assert_eq!(
            with_fingerprint(TraceBuilder::new(&system, NAME).build(actions, |_, _, _| {})),
            trace
        );
    }
}

#[test]
fn the_core_set_has_the_steps_of_an_old_and_large_cluster() {
    let (_, mut traces) = core_set();
    traces.retain(|trace| trace.header.scenario == SHIPPED);
    let steps = || traces.iter().flat_map(|trace| &trace.steps);
    let images = || steps().filter_map(|step| Some(&step.controller.as_ref()?.image));
    let histories = || images().filter_map(|image| image.history);

    let mut absent = ActionKind::NAMES.to_vec();
    absent.retain(|kind| !steps().any(|step| step.action.kind() == *kind));
    assert_eq!(absent, ["truncate"], "klog truncates in the step that shows the divergence");

    assert!(images().any(|image| image.epoch_starts.len() > 2));
    assert!(images().any(|image| image.min_isr == 3 && image.isr.len() == 4));
    assert!(histories().any(|history| history.reused > 0));
    assert!(histories().any(|history| history.unclean_epoch > 0));
    assert!(histories().any(|history| history.horizon.oldest > 0));
}
