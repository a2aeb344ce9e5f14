//! `check run` with the symbolic engine: its verdicts, traces and limits.
//!
//! It must give the same results as the `levelwise` engine.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use klog_search::job::{Job, Method};
use klog_search::report::{self, Report};
use klog_search::{DISAGREEMENT, Files, Limits, scenario};
use klog_support::{exit, run, sized};
use klog_verify::verdict::Criterion;
use klog_verify::{abort, names};
use serde_json::Value;

/// A search that is far too large to finish in a test.
const ENDLESS: &str = "--brokers 3 --records 3 --failures 4 --engine symbolic";

/// Runs `check run`, checks its exit code, and returns the report of each search.
fn searches(flags: &str, code: i32) -> Vec<Value> {
    let line = format!("run {flags} --format json");
    let ran = run("check", &line.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, Some(code), "{line}: {}", ran.err);
    serde_json::from_str::<Value>(&ran.out).unwrap()["runs"].as_array().unwrap().clone()
}

/// The values in the report of one search that must not depend on the engine.
fn results(run: &Value) -> Vec<Value> {
    let properties = || run["properties"].as_array().unwrap().iter();
    let outcomes = properties().map(|property| &property["result"]);

    // For an invariant and for a loss, the engines must also find traces of the same length.
    let traced = properties()
        .filter(|property| property["kind"] == "always" || property["id"] == "data-loss");
    let trace_lengths = traced.map(|property| &property["steps"]);

    // The first three count the distinct states, those with more failures than the protocol claims
    // to survive, and those after each exemption. `tried` lists the kinds of failure that happened.
    let totals = ["unique", "outside_claim", "exempt", "tried", "verdict"].map(|field| &run[field]);
    outcomes.chain(trace_lengths).chain(totals).cloned().collect()
}

#[test]
#[ignore = "slow"]
fn any_two_failures_give_the_same_results_with_any_engine_and_threads() {
    let results_of = |engine: &str| {
        let runs = searches(
            &format!("--brokers 2 --records 1 --failures 2 --engine {engine}"),
            exit::LOSS_OUTSIDE_GUARANTEE,
        );
        assert!(runs.iter().all(|run| run["symbolic"] == engine.starts_with("symbolic")));
        runs.iter().map(results).collect::<Vec<_>>()
    };
    let explicit = results_of("levelwise");
    assert_eq!(results_of("symbolic --threads 1"), explicit);
    assert_eq!(results_of("symbolic --threads 5"), explicit);
}

#[test]
fn a_violation_has_a_trace_that_the_code_replays() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let flags = "run --scenario shutdown --fault truncate-to-hw --engine symbolic -v --record";
    let ran = run("check", &flags.split(' ').chain([folder]).collect::<Vec<_>>());
    assert!(ran.out.contains("VIOLATED committed-survives in"), "{}{}", ran.out, ran.err);
    assert!(ran.out.contains("by the symbolic engine"), "{}", ran.out);
    let replay = run("conform", &["replay", folder]);
    assert_eq!(replay.code, Some(exit::OK), "{}{}", replay.out, replay.err);
}

#[test]
fn a_failure_that_cannot_happen_makes_the_search_vacuous() {
    // A single broker has no other to move the leadership to.
    let runs = searches("--brokers 1 --records 1 --moves 1 --engine symbolic", exit::VACUOUS);
    assert_eq!(runs[0]["unreached"][0], "move");
}

#[test]
fn a_limit_bounds_the_search() {
    assert_eq!(
        searches(&format!("{ENDLESS} --max-seconds 1"), exit::INCOMPLETE)[0]["bounded_by"],
        "time"
    );

    // With these flags, `check run` makes only one search.
    let single_search = "--clock slow --sends 0 --deletions 0 --power-losses 0";
    let run =
        &searches(&format!("{ENDLESS} {single_search} --memory-limit 16M"), exit::INCOMPLETE)[0];
    assert!(run["bounded_by"] == "memory" && run["symbolic"] == true, "{run}");
}

#[test]
#[ignore = "slow"]
fn a_large_search_becomes_symbolic_by_itself() {
    let flags = "--brokers 3 --records 1 --failures 2 --min-isr 2 --acks all";
    let chosen = searches(flags, exit::LOSS_OUTSIDE_GUARANTEE);
    // The command makes several searches, and only the first is large enough.
    assert!(chosen[0]["symbolic"] == true && chosen[1]["symbolic"] == false);
    if sized(false, true) {
        let explicit =
            searches(&format!("{flags} --engine levelwise"), exit::LOSS_OUTSIDE_GUARANTEE);
        assert!(chosen.iter().map(results).eq(explicit.iter().map(results)));
    }
}

/// Searches symbolically under a rule that panics the first `times` that a follower gets a high
/// watermark above 0. A single panic hits only one engine, so that the two disagree. With
/// `usize::MAX`, both of them panic.
fn with_panics(times: usize, message: &'static str) -> Report {
    let calls = Arc::new(AtomicUsize::new(0));
    // The protocol has a rule in the user's one-line form. `check` then blames the user for a
    // panic, unless the panic is a disagreement between the engines.
    let protocol = names::protocol("klog+(joins: leo >= hw and eligible)").unwrap();
    let protocol = protocol.with_own("panics", move |rules| {
        let calls = Arc::clone(&calls);
        let correct = Arc::clone(&rules.follower_hw);
        rules.follower_hw = Arc::new(move |hw, leader_hw, leo, facts| {
            assert!(leader_hw == 0 || calls.fetch_add(1, Relaxed) >= times, "{message}");
            correct(hw, leader_hw, leo, facts)
        });
    });
    let job = Job::new("one-crash", protocol, scenario::by_name("one-crash").unwrap().bounds);
    let job = job.symmetry(true).method(Method::Symbolic);
    report::run(&job, &Limits::default(), &Files::default()).unwrap()
}

#[test]
fn a_disagreement_between_the_engines_is_an_internal_failure() {
    for message in ["planted", DISAGREEMENT] {
        let mut report = with_panics(1, message);
        assert_eq!(abort::take_all(std::slice::from_mut(&mut report)), []);
        let notes = klog_search::text::notes(&report);
        assert!(notes.contains(DISAGREEMENT) && notes.contains(message), "{notes}");

        // These are the ways in which `check run`, a sweep and a suite choose their exit codes.
        for criterion in [Criterion::Properties, Criterion::Sweep, Criterion::Expectations] {
            assert_eq!(i32::from(criterion.verdict_of(&report).exit()), exit::INTERNAL_ERROR);
        }
    }
}

#[test]
fn a_rule_that_panics_in_both_engines_is_shown_with_its_path() {
    let panic = with_panics(usize::MAX, "planted").panic.unwrap();
    assert!(panic.message == "planted" && panic.path.len() > 2, "{panic:?}");
}
