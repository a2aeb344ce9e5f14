//! The walks, the regressions, the simulator and the drills notice the bugs of whole brokers.

use std::collections::BTreeSet;
use std::time::Duration;

use klog_drill::drill::Drill;
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_mutants::table::{former_faults, names};
use klog_mutants::{UNWATCHED, VARIABLE, enable, with};
use klog_sim::report::Kind;
use klog_sim::simulator::{self, Plan};
use klog_support::{CommandResult, binary, exit, installed};
use klog_verify::prove::KLOG;
use serde_json::Value;

use crate::regressions::{CASES, REGRESSIONS, Regression};
use crate::{reserve_switches, walker};

/// Runs `conform` with these mutants, and without the assertions that would stop them.
fn conform(mutants: &[&str], line: &str) -> CommandResult {
    let mut command = installed(binary("conform"));
    command.args(line.split(' ')).env(VARIABLE, [mutants, &[UNWATCHED]].concat().join(","));
    command.output().expect("it starts").into()
}

#[test]
fn a_bug_in_the_code_fails_the_long_walks() {
    let _switches = reserve_switches();
    let walk = || {
        let mut tally = walker::Tally::default();
        (0..4).try_for_each(|seed| walker::check(&Protocol::klog(), &KLOG, seed, 20, &mut tally))
    };
    assert_eq!(walk(), Ok(()));

    enable(&["hw-under-min-isr"]);
    assert!(walk().is_err_and(|failure| failure.starts_with("code: ")));
}

#[test]
fn every_former_fault_has_a_regression() {
    let faults: BTreeSet<_> = REGRESSIONS.iter().map(|regression| regression.fault).collect();
    assert_eq!(faults, BTreeSet::from_iter(names(former_faults::ROWS)));
}

#[test]
fn every_case_of_a_regression_fails_only_without_its_fix() {
    let _switches = reserve_switches();
    for regression @ Regression { fault, script, symptom } in REGRESSIONS {
        with(&[], || regression.assert_passes());
        enable(&[fault]);
        for case in 0..CASES {
            let Err(seen) = script(case) else { panic!("case {case} misses {fault}") };
            assert!(seen.contains(symptom), "{fault}, case {case}: not `{symptom}`, but {seen}");
        }
    }
}

/// Before KIP-101, Kafka's followers truncated to the high watermark. In the scenario `shutdown`,
/// that loses a committed record.
#[test]
fn model_and_mutant_with_the_same_fault_agree_on_every_edge() {
    for scenario in ["shutdown", "one-crash"] {
        let line = format!("edges --scenario {scenario} --fault truncate-to-hw --format json");
        let report: Value = serde_json::from_str(&conform(&["truncate-to-hw"], &line).out).unwrap();
        let run = &report["runs"][0];
        let edges = run["edges"]["executed"].as_u64().expect("a number");
        assert!(edges > 0 && run["edges"]["total"] == edges && run["differences"] == 0, "{run}");
    }
}

/// Correct brokers lose nothing that the simulator does not excuse, so this control needs a mutant.
#[test]
fn the_simulator_finds_the_loss_of_what_was_acknowledged_on_append() {
    let _switches = reserve_switches();
    enable(&["acknowledge-on-append", UNWATCHED]);
    let first_finding = (1..200).find_map(|seed| {
        let plan = Plan::of_seed(seed, &["kill", "cut"].map(str::to_owned)).expect("a plan");
        let outcome = simulator::run(&plan, Duration::from_mins(1)).expect("a run");
        outcome.report.findings.first().map(|finding| finding.kind)
    });
    assert_eq!(first_finding, Some(Kind::Lost));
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

        // Replicas that check each other would stop most of these faults.
        let mutants = [fault, "obey-any-leader", "unrecorded-epoch-start"];
        let protocol = format!("--protocol=klog+{}", mutants.join("+"));
        let ran = conform(
            &mutants,
            &format!("drill {} --system=klog --pace-ms=600 {protocol}", drill.name),
        );

        // klog fences a killed broker at once, so none can return within its session.
        let is_masked = fault == "resume-epoch-after-restart";
        let expected = if is_masked { exit::OK } else { exit::NONCONFORMING };
        assert_eq!(ran.code, Some(expected), "{fault}: {}{}", ran.out, ran.err);
        if !is_masked {
            losing_faults += 1;
        }
    }
    assert_eq!(losing_faults, 13);
}
