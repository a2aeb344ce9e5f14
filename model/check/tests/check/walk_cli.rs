//! `check run --engine walks`, and the walks that `check run` takes without being asked.

use serde_json::Value;
use tempfile::tempdir;

use klog_support::{CommandResult, exit, run, run_in, unwrapped};

/// A rule that also commits below min ISR, if the ISR is a majority.
const MAJORITY: &str = "--rule=hw_may_move: isr >= min_isr or isr + isr > replicas";
const NOT_SHORTEST: &str = "A random walk found these steps, so there may be a shorter way";
const NOT_SOUGHT: &str = "were not looked for";

fn check(flags: &str) -> CommandResult {
    run("check", &format!("run {flags}").split(' ').collect::<Vec<_>>())
}

fn json(flags: &str) -> Value {
    let ran = check(&format!("--format json {flags}"));
    serde_json::from_str(&ran.out).expect(&ran.err)
}

#[test]
fn walks_that_find_nothing_are_bounded_and_say_what_they_reached() {
    let ran = check("--engine walks --walks 1500 --brokers 5 --min-isr 3");
    let out = unwrapped(&ran.out);
    assert_eq!(ran.code, Some(exit::INCOMPLETE), "{out}{}", ran.err);
    assert!(out.contains("1,500 random walks with up to 5 brokers, min ISR 3"), "{out}");
    assert!(!out.contains("hold") && out.contains(NOT_SOUGHT), "{out}");

    let document = json("--engine walks --walks 300 --scenario fast-failover");
    let rows = document["runs"][0]["properties"].as_array().unwrap();
    assert_eq!(
        (&document["result"], &document["exit"]),
        (&"incomplete".into(), &exit::INCOMPLETE.into())
    );
    assert!(rows.iter().all(|row| row["result"] == "not-found"), "{rows:?}");
}

#[test]
#[ignore = "slow"]
fn a_finding_is_the_same_on_any_threads_and_is_recorded_explained_and_replayed() {
    let traces = ["1", "4"].map(|threads| {
        let folder = tempdir().unwrap();
        let flags = ["run", "--engine=walks", MAJORITY, "--record=out", "--threads", threads];
        let ran = run_in(folder.path(), "check", &flags);
        let out = unwrapped(&ran.out);
        assert_eq!(ran.code, Some(exit::VIOLATION), "{out}{}", ran.err);
        assert!(out.contains("record is LOST: ") && out.contains(NOT_SHORTEST), "{out}");

        let (_, file) = out.split_once("check explore ").unwrap();
        let file = file.split(' ').next().unwrap();
        for (program, command) in [("conform", "replay"), ("check", "explain")] {
            assert_eq!(
                run_in(folder.path(), program, &[command, file]).code,
                Some(exit::OK),
                "{command}"
            );
        }
        std::fs::read(folder.path().join(file)).unwrap()
    });
    assert_eq!(traces[0], traces[1]);
}

#[test]
#[ignore = "slow"]
fn the_printed_command_records_the_trace_that_was_shown() {
    let folder = tempdir().unwrap();
    let shown = check("--engine walks --protocol kafka-4.x -v").out;
    let words = |label: &str| -> Vec<&str> {
        let line = shown.lines().find(|line| line.trim_start().starts_with(label));
        line.unwrap().split_whitespace().skip(2).collect()
    };

    let again = run_in(folder.path(), "check", &words("record ")).out;
    let (before_commands, _) = shown.split_once("  open ").unwrap();
    assert!(again.starts_with(before_commands), "{again}");
    assert_eq!(run_in(folder.path(), "conform", &words("replay ")).code, Some(exit::OK));
}

#[test]
#[ignore = "slow"]
fn walks_find_a_stall_in_a_long_log_and_its_trace_ends_as_one() {
    let folder = tempdir().unwrap();
    let rule = "--rule=joins: leo >= hw and leo >= epoch_start and eligible and log_end < 5";
    let flags = ["run", "--engine=walks", "--walks=3000", "--progress", rule, "--record=out"];
    let ran = run_in(folder.path(), "check", &flags);
    let out = unwrapped(&ran.out);
    assert_eq!(ran.code, Some(exit::NO_PROGRESS), "{out}{}", ran.err);

    let (_, file) = out.split_once("check explore ").unwrap();
    let explained = run_in(folder.path(), "check", &["explain", file.trim()]).out;
    assert!(explained.contains("The partition STALLS"), "{explained}");
}

#[test]
fn a_large_search_still_gives_a_shortest_trace_that_is_near() {
    let document = json(
        "--fault acknowledge-on-append --brokers 5 --crashes 4 --property acknowledged-honestly",
    );
    let run = &document["runs"][0];
    assert_eq!(
        (&document["exit"], &run["walks"]),
        (&exit::VIOLATION.into(), &Value::Null),
        "{run}"
    );
}

#[test]
#[ignore = "slow"]
fn a_large_search_starts_symbolically_and_a_hopeless_one_offers_smaller_bounds() {
    let document = json("--brokers 3 --records 1 --failures 2 --min-isr 2 --clock slow");
    let first = &document["runs"][0];
    assert_eq!((&first["symbolic"], &first["verdict"]), (&true.into(), &"exhausted".into()));
    assert!(first["depth"].as_u64() < Some(4), "{first}");

    let ran = check("--brokers 5 --crashes 4 --max-seconds 10");
    assert_eq!(ran.code, Some(exit::INCOMPLETE));
    assert!(ran.err.contains("too large to exhaust; try --brokers 3 --records 1"), "{}", ran.err);
}

#[test]
#[ignore = "slow"]
fn a_changed_rule_first_meets_the_scenarios_that_call_it_and_its_pass_names_the_walks() {
    let flags = ["run", "--rule=reassignment_completes: has_added", "--format=json"];
    let document: Value = serde_json::from_str(&run("check", &flags).out).unwrap();
    let runs = document["runs"].as_array().unwrap();
    assert_eq!(document["exit"], exit::OK);
    assert!(runs.iter().all(|run| run["verdict"] == "exhausted"));

    let named: Vec<&Value> = runs.iter().filter(|run| run["failures"].is_null()).collect();
    assert!(named[1]["bounds"]["reassignments"].as_u64() > Some(0), "{}", named[1]["scenario"]);

    let walks = &document["walked"]["walks"];
    assert!(walks["acted"].as_u64() > Some(0), "{walks}");
    assert!(walks["brokers"] == 5 && walks["failures"].as_u64() >= Some(6), "{walks}");
}
