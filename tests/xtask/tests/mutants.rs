//! Every mutant of the real code is killed, or has a stated reason to survive.

use std::path::Path;
use std::process::Command;

use klog_harness::mutants::mutants;
use klog_trace::property::Property;
use serde_json::Value;
use xtask::mutants::bugs::bugs;
use xtask::mutants::kill::Corpus;
use xtask::mutants::{inconsistencies, reasons};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("a workspace")
}

/// Returns the output of a command that must succeed.
fn xtask(args: &str) -> String {
    let mut xtask = Command::new(env!("CARGO_BIN_EXE_xtask"));
    let output = xtask.current_dir(root()).args(args.split(' ')).output().expect("it starts");
    assert!(output.status.success(), "{args}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

#[test]
fn every_fault_has_a_mutant_or_a_reason() {
    assert_eq!(inconsistencies(), Vec::<String>::new());
}

#[test]
fn every_mutant_is_killed_or_has_a_reason() {
    let report =
        serde_json::from_str::<Value>(&xtask("mutants --format json")).expect("one document");
    let results = report["mutants"].as_array().expect("a list");
    assert!(!results.is_empty());
    for name in mutants().map(|fault| fault.info().name) {
        let result = results.iter().find(|result| result["name"] == name).expect(name);
        let reason = reasons::of_survivor(name);
        assert_eq!(result["survives"], reason.is_some(), "{result}");
        // A survivor that changes any behaviour must at least be noticed by a committed trace.
        if reason.is_some_and(|reason| !reason.starts_with("equivalent:")) {
            assert!(result["noticed"]["committed traces"].is_string(), "{result}");
        }
    }
}

#[test]
fn known_bugs_lose_records_as_their_traces_say() {
    let bugs = bugs(&Corpus::load(root()).expect("the committed traces").committed);
    for bug in &bugs {
        assert!(bug.parted.is_ok(), "the unmutated code must diverge as predicted: {bug:?}");
        assert_eq!(bug.is_reproduced(), reasons::of_trace(&bug.trace).is_none(), "{bug:?}");
    }
    let loss = Property::CommittedSurvives.id();
    assert!(bugs.iter().any(|bug| bug.property == loss && bug.is_reproduced()));
}

#[test]
fn the_report_says_why_a_fault_has_no_mutant() {
    let report = xtask("mutants --bugs --format markdown");
    for (fault, reason) in reasons::NO_MUTANT {
        assert!(report.contains(reason), "{fault}");
    }
}
