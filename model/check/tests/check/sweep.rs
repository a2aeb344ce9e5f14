//! `check run` with a changed rule and no scenario tries one scenario after another.

use klog_model::Protocol;
use klog_model::fault::{Detection, Fault};
use klog_search::{Checks, Files, Goal, Limits, report, scenario};
use klog_support::{exit, run, run_in, sized, unwrapped};
use klog_verify::sweep::{DEFAULT_SCENARIO, Stage, Sweep, hits, size};
use serde_json::Value;
use tempfile::tempdir;

fn sweep(faults: &[Fault]) -> Sweep {
    Sweep {
        protocol: Protocol::klog_with(faults),
        only: None,
        checks: Checks::Progress,
        symmetry: true,
    }
}

/// Returns the exit code, and the scenario of each run.
fn tried(flags: &[&str]) -> (Option<i32>, Vec<String>) {
    let ran = run("check", &[&["run", "--format", "json"], flags].concat());
    let document: Value = serde_json::from_str(&ran.out).expect(&ran.err);
    let runs = document["runs"].as_array().expect("runs").iter();
    (ran.code, runs.map(|run| run["scenario"].as_str().expect("a name").to_owned()).collect())
}

#[test]
#[ignore = "slow"]
fn the_textbook_bug_loses_a_record_as_a_fault_and_as_a_rule() {
    for (flag, change, cause) in [
        ("--fault", "KIP-101", "the fault truncate-to-hw (KIP-101"),
        ("--rule", "cut_on_following: hw", "klog's rule is `truncation_on_following: leo`"),
    ] {
        let folder = tempdir().expect("a folder");
        let ran = run_in(folder.path(), "check", &["run", flag, change, "--record", "out"]);
        assert_eq!((ran.code, ran.err.as_str()), (Some(exit::VIOLATION), ""), "{}", ran.out);
        let out = unwrapped(&ran.out);
        assert!(out.starts_with("elr under plain-isr+") && out.contains(cause), "{}", ran.out);
        assert!(out.contains("11 b1 leads, so v1 is LOST"), "{}", ran.out);
        assert!(out.contains("Next: check explore out/elr-plain-isr+"), "{}", ran.out);
        assert!(ran.out.lines().count() <= 35, "{}", ran.out);
        assert_eq!(run_in(folder.path(), "conform", &["replay", "out"]).code, Some(exit::OK));
    }
}

#[test]
fn the_default_scenario_comes_first_and_then_every_standard_one_by_size() {
    let scenarios = sweep(&[Fault::TruncateToHw]).scenarios();
    assert_eq!(
        (scenarios[0].name, scenarios.len()),
        (DEFAULT_SCENARIO, scenario::standard().len() + 1)
    );
    assert!(scenarios.iter().any(|scenario| scenario.name == klog_verify::epochs::SCENARIO));
    assert!(scenarios[1..].is_sorted_by_key(|scenario| size(scenario.name, "klog")));
    assert!(size("fast-failover", "klog") < 2_000 && size("three-power", "klog") > 2_000_000);
}

#[test]
fn symmetry_reduction_hides_no_known_stall_and_the_trace_is_of_a_search_without_it() {
    let mut reduced = 0;
    for &fault in Fault::ALL {
        let Detection::By(name, stall @ Goal::Lose(_), steps) = fault.info().caught else {
            continue;
        };
        let sweep = sweep(&[fault]);
        let stage = Stage::from(scenario::by_name(name).expect("a scenario"));
        if !sweep.job(&stage, &[]).symmetry {
            continue;
        }

        let mut search = |job: &_, limits: &_| report::run(job, limits, &Files::default());
        let runs = sweep.run_in(vec![stage], &Limits::default(), &mut search).expect("no files");
        let (id, _) = stall.row();
        let row = runs[0].violated().find(|row| row.id == id).expect(id);
        assert_eq!((row.steps, runs[0].symmetry), (Some(steps), false), "{fault:?}");
        reduced += 1;
    }
    assert!(reduced >= 4, "{reduced}");
}

#[test]
fn a_scenario_a_failure_or_a_checkpoint_means_one_search() {
    let folder = tempdir().expect("a folder");
    let checkpoint = folder.path().to_str().expect("UTF-8");
    for flags in [["--scenario", "one-crash"], ["--moves", "1"], ["--checkpoint", checkpoint]] {
        let (code, scenarios) = tried(&[&["--fault", "KIP-101"], &flags[..]].concat());
        assert_eq!((code, scenarios.len()), (Some(exit::OK), 1), "{flags:?}");
    }
    let (_, scenarios) = tried(&["--protocol", "kafka-4.x"]);
    assert_eq!(scenarios, [DEFAULT_SCENARIO]);
}

#[test]
fn one_property_ends_the_sweep_where_it_is_violated() {
    let (code, scenarios) = tried(&["--protocol=klog+KIP-101", "--property=candidates-complete"]);
    let last = scenarios.last().map(String::as_str);
    assert_eq!((code, last), (Some(exit::VIOLATION), Some("any-1-brokers-2-isr-2-records-2")));
}

#[test]
#[ignore = "slow"]
fn a_loss_that_every_protocol_has_does_not_end_the_sweep() {
    let (code, scenarios) = tried(&["--fault=KIP-101", "--property=data-loss"]);
    assert_eq!(
        (code, scenarios.last().map(String::as_str)),
        (Some(exit::LOSS_OUTSIDE_GUARANTEE), Some("elr"))
    );
    assert!(scenarios.contains(&"lag".to_owned()), "it loses by acks=1");
}

#[test]
#[ignore = "slow"]
fn a_harmless_rule_exhausts_every_scenario() {
    let ran = run("check", &["run", "--rule", "cut_on_following: leo", "--property", "hw-in-log"]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
    let all = scenario::standard().len() + 1;
    let verdict = format!(
        "Exhausted: {all} scenarios; up to 3 brokers and min ISR 3 with any 1 failure; 2 brokers \
         and 2 records with any 2 failures. Within their bounds hw-in-log holds. Only walked: \
         30,000 random walks with up to 5 brokers"
    );
    assert!(unwrapped(&ran.out).contains(&verdict), "{}", ran.out);
    assert!(unwrapped(&ran.out).contains("never acts, because it equals the"), "{}", ran.out);
    assert!(ran.out.ends_with("\nThe change PASSES within these bounds.\n"), "{}", ran.out);
}

/// Only the scenario that should catch a fault is searched in full. The other searches stop after
/// one state, because further violations would not change the test's result.
///
/// `caught` says in which scenario the suite catches the fault, and by which property. Some faults
/// do harm only together with another, their *partner*.
#[test]
#[ignore = "slow"]
fn every_fault_that_the_suite_catches_is_caught_by_a_sweep() {
    for &fault in Fault::ALL.iter().step_by(sized(10, 1)) {
        let caught = fault.info().caught;
        let Some((goal, _)) = caught.hit() else { continue };
        let (property, _) = goal.row();
        let faults: Vec<_> = [fault].into_iter().chain(caught.partner()).collect();
        let runs = sweep(&faults).run(&Limits::default(), &mut |job, limits| {
            let states = if job.scenario == caught.scenario() { limits.states } else { Some(1) };
            report::run(job, &Limits { states, ..limits.clone() }, &Files::default())
        });
        let is_caught = runs.expect("it starts").iter().any(|run| hits(run, property));
        assert!(is_caught, "{}", fault.info().name);
    }
}
