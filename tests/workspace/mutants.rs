//! Mutation tests of the implementation. They are a separate binary because they need the feature
//! `mutants`.

extern crate klog_mutated as klog;

#[path = "all/regressions.rs"]
mod regressions;
#[path = "all/walker.rs"]
mod walker;

use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use klog::mutant::{self, FORMER_FAULTS};
use klog_check::prove::KLOG;
use klog_drill::drill::Drill;
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_sim::simulator::{self, Plan};
use serde_json::Value;

use regressions::{CASES, REGRESSIONS, Regression, plan, simulate};

// The exit codes of `conform drill`.
const EXIT_OK: i32 = 0;
const EXIT_RECORD_LOST: i32 = 17;

/// Reserves the switches, which the whole process shares, and turns them off. A test that runs klog
/// needs either this or a child process.
fn reserve_switches() -> MutexGuard<'static, ()> {
    static SWITCHES: Mutex<()> = Mutex::new(());
    let reservation = SWITCHES.lock().unwrap_or_else(PoisonError::into_inner);
    mutant::enable(&[]);
    reservation
}

/// Switches on the mutant that brings this former fault back. `enable` returns the unknown names.
fn remove_fix(fault: &str) {
    assert!(mutant::enable(&[fault]).is_empty(), "{fault} has no row in the mutants' table");
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("a workspace")
}

/// Returns the output of a command that must succeed.
fn conform(args: &str) -> String {
    let mut conform = Command::new(env!("CARGO_BIN_EXE_tested-conform"));
    let output = conform.current_dir(root()).args(args.split(' ')).output().expect("it starts");
    assert!(output.status.success(), "{args}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

fn json(args: &str) -> Value {
    serde_json::from_str(&conform(&format!("{args} --format json"))).expect("one document")
}

#[test]
fn a_bug_in_the_code_fails_the_long_walks() {
    let _switches = reserve_switches();
    let walk = || {
        let mut tally = walker::Tally::default();
        (0..4).try_for_each(|seed| walker::check(&Protocol::klog(), &KLOG, seed, 20, &mut tally))
    };
    assert_eq!(walk(), Ok(()));

    assert!(mutant::enable(&["hw-under-min-isr"]).is_empty());
    assert!(walk().is_err_and(|failure| failure.starts_with("code: ")));
}

#[test]
fn every_former_fault_has_a_regression() {
    let faults: Vec<_> = REGRESSIONS.iter().map(|regression| regression.fault).collect();
    assert_eq!(faults, FORMER_FAULTS);
}

#[test]
fn every_case_of_a_regression_fails_only_without_its_fix() {
    let _switches = reserve_switches();
    for regression @ Regression { fault, script, symptom, .. } in REGRESSIONS {
        mutant::without(|| regression.assert_passes());
        remove_fix(fault);
        for case in 0..CASES {
            let Err(seen) = script(case) else { panic!("case {case} misses {fault}") };
            assert!(seen.contains(symptom), "{fault}, case {case}: not `{symptom}`, but {seen}");
        }
    }
}

/// This tests the simulator: its random plans are tailored to no bug, and must still find these.
#[test]
#[ignore = "slow"]
fn random_plans_find_every_former_fault() {
    let _switches = reserve_switches();
    for Regression { fault, likely_seed, episodes, .. } in REGRESSIONS {
        let episodes: Vec<_> = episodes.iter().map(|&episode| episode.to_owned()).collect();
        let passes = |seed| simulate(&Plan::of_seed(seed, &episodes).expect("a plan")).is_ok();
        let Some(likely_seed) = likely_seed else { continue };
        remove_fix(fault);
        let mut seeds = [*likely_seed].into_iter().chain(0..1000);
        let found = seeds.find(|&seed| !passes(seed) && mutant::without(|| passes(seed)));
        let Some(seed) = found else { panic!("no seed finds {fault}") };
        println!("{fault}: seed {seed}");
    }
}

/// A forgotten start cuts a log within a batch, and the ISR never fills. That takes both faults,
/// and only about one seed in 10,000 has a plan that allows it. Whether that plan meets it depends
/// on the order of tasks, which any change to the broker shifts. About one order in ten does.
#[test]
#[ignore = "slow"]
fn random_plans_find_the_stall_of_an_old_cluster() {
    let _switches = reserve_switches();
    let episodes = ["cut", "leader-move", "outage", "reckless-replacement"].map(str::to_owned);
    let text = Plan::of_seed(9163, &episodes).expect("a plan").to_text();
    let parse = |line| serde_json::from_str::<Value>(line).expect("a line of a plan");

    let stalls = |order: u64, faults: &[&str]| {
        assert!(mutant::enable(faults).is_empty());
        let mut lines: Vec<Value> = text.lines().map(parse).collect();
        lines[0]["seed"] = order.into();
        let outcome = simulator::run(&plan(&lines), Duration::from_secs(60)).expect("a run");
        outcome.report.findings.iter().any(|finding| finding.text.starts_with("not-healed"))
    };

    let takes_both = |&order: &u64| {
        stalls(order, &["forgotten-epoch-start", "log-ends-in-a-gap"])
            && !stalls(order, &["forgotten-epoch-start"])
    };
    let order = (0..200).find(takes_both).expect("an order of tasks");
    println!("order {order}");
}

/// Before KIP-101, Kafka's followers truncated to the high watermark. In the scenario `shutdown`,
/// that loses a committed record.
#[test]
fn model_and_mutant_with_the_same_fault_agree_on_every_edge() {
    for scenario in ["shutdown", "one-crash"] {
        let report = json(&format!("edges --scenario {scenario} --fault truncate-to-hw --in-both"));
        let run = &report["runs"][0];
        let edges = run["edges"]["executed"].as_u64().expect("a number");
        assert!(edges > 0 && run["edges"]["total"] == edges && run["differences"] == 0, "{run}");
    }
}

/// Tests one mutant. `conform chaos --mutants` runs the whole table, which takes minutes.
#[test]
fn clients_of_real_processes_lose_what_was_acknowledged_on_append() {
    let out = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a folder");
    let report =
        json(&format!("chaos --mutant acknowledge-on-append --out {}", out.path().display()));
    assert_eq!(report["mutants"][0]["finding"]["kind"], "lost", "{report}");
}

/// Correct brokers lose nothing that the simulator does not excuse, so this control needs a mutant.
#[test]
fn the_simulator_finds_the_loss_of_what_was_acknowledged_on_append() {
    let report =
        json("simulate --mutant acknowledge-on-append --episode kill --episode cut --seed 1");
    assert_eq!(report["mutants"][0]["finding"]["kind"], "lost", "{report}");
}

#[test]
fn each_fault_that_has_a_drill_loses_a_record_in_it_on_real_brokers() {
    // Each fault gets the shortest drill that it alone turns into a loss.
    let mut drills = klog_drill::catalogue::stored();
    drills.sort_by_key(|drill| drill.steps.len());
    let mut losing_faults = 0;
    for fault in Fault::ALL.iter().map(|fault| fault.info().name) {
        let needs_only_this_fault =
            |drill: &&Drill| drill.causes.iter().any(|cause| *cause == [fault]);
        let Some(drill) = drills.iter().find(needs_only_this_fault) else { continue };

        let mut conform = Command::new(env!("CARGO_BIN_EXE_tested-conform"));
        conform.args(["drill", &drill.name, "--system=klog", "--pace-ms=600", "--mutant", fault]);
        // Replicas that check each other would stop most of these faults.
        conform.args(["--mutant=obey-any-leader", "--mutant=unrecorded-epoch-start"]);
        let output = conform.output().expect("it starts");
        let report = String::from_utf8_lossy(&output.stdout);

        // klog fences a killed broker at once, so none can return within its session.
        let is_masked = fault == "resume-epoch-after-restart";
        let expected = if is_masked { EXIT_OK } else { EXIT_RECORD_LOST };
        assert_eq!(output.status.code(), Some(expected), "{fault}: {report}");
        if !is_masked {
            losing_faults += 1;
        }
    }
    assert_eq!(losing_faults, 13);
}
