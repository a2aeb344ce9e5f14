//! Tests that `klog` has the rules of `klog serve`, and that anything less has another name.

use std::collections::BTreeSet;

use klog_protocol::Protocol;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_terms::bounds::{Bounds, Interleaving};
use klog_terms::{Acks, Action, ClusterView, Trace, World as _};
use serde_json::Value;

use crate::reassignment::{replayed, walked};
use crate::support::{exit, read, run};

#[test]
fn a_search_is_named_klog_exactly_if_it_has_epoch_starts() {
    for (flags, name) in [
        ("", "klog"),
        ("--protocol plain-isr", "plain-isr"),
        ("--fault no-hw-after-revert", "plain-isr"),
        ("--fault no-hw-after-revert --wrong-disks 0", "klog"),
        ("--fault no-hw-after-revert --protocol full-klog", "full-klog"),
    ] {
        let command = format!("run --records 1 --moves 1 --format json {flags}");
        let out = run("check", &command.split_whitespace().collect::<Vec<_>>()).out;
        let search = &serde_json::from_str::<Value>(&out).unwrap()["runs"][0];
        assert_eq!(search["protocol"], name, "{flags}");
        let has_epoch_starts = search["actions"]["begin-epoch"].as_u64() > Some(0);
        assert_eq!(has_epoch_starts, name != "plain-isr", "{flags}");
    }
    for protocol in ["plain-isr", "plain-isr+truncate-to-hw"] {
        let refused = run("check", &["run", "--protocol", protocol, "--wrong-disks", "0"]);
        assert!(refused.err.contains("use --protocol klog"), "{}", refused.err);
    }
}

#[test]
fn a_change_to_klog_itself_has_the_properties_of_its_safeguards() {
    let flags = "run --fault X4 --wrong-disks 0 --property no-false-alarm --max-states 50";
    let ran = run("check", &flags.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, Some(exit::INCOMPLETE), "{}{}", ran.out, ran.err);
}

#[test]
#[ignore = "slow"]
fn a_change_to_klog_itself_is_tried_in_scenario_after_scenario() {
    let ran = run("check", &["run", "--fault", "KIP-101", "--wrong-disks", "0"]);
    assert_eq!(ran.code, Some(exit::VIOLATION), "{}", ran.out);
    assert!(ran.out.contains("under klog+truncate-to-hw"), "{}", ran.out);
    assert!(ran.out.contains("record is LOST: "), "{}", ran.out);
}

#[test]
fn no_comparison_takes_klog_and_plain_isr_for_the_same() {
    let trace = "--trace=traces/diverge/unrecorded-epoch-start.jsonl";
    let refused = run("check", &["compare", "klog", "plain-isr", trace]);
    assert!(
        refused.code == Some(exit::BAD_INPUT)
            && refused.err.contains("klog+unrecorded-epoch-start")
    );
    let advised = run("check", &["compare", "klog", "klog+unrecorded-epoch-start", trace]);
    assert!(advised.out.contains(" first differ in "), "{}", advised.out);
}

#[test]
fn a_trace_keeps_the_rules_that_it_was_recorded_under() {
    for (file, name) in [("without-epochs-corrected", "plain-isr"), ("klog-truncation", "klog")] {
        let trace = Trace::parse(&read(&format!("traces/conform/{file}.jsonl"))).unwrap();
        assert_eq!(Protocol::of_trace(&trace).unwrap().name, name);
        assert_eq!(trace.start.controller.image.history.is_some(), name == "klog");
    }
}

#[test]
fn the_standard_suite_expects_no_violation_under_klog() {
    let mut jobs = klog_studies::suite::standard();
    jobs.retain(|job| job.protocol.rule_set().has_safeguards() && job.protocol.is_correct());
    assert!(jobs.len() > 50);
    assert!(jobs.into_iter().all(|job| job.expected.unwrap().violated.is_empty()));
}

#[test]
fn the_standard_suite_has_any_two_failures_of_the_standard_topic() {
    let mut jobs = klog_studies::suite::standard();
    jobs.retain(|job| (job.bounds.brokers, job.bounds.min_isr, job.failures) == (3, 2, Some(2)));
    assert_eq!(jobs.len(), 8);
}

/// Returns the kinds of report that arrive in a trace after their sender has died.
fn late_reports(trace: &Trace) -> Vec<&'static str> {
    let (mut view, mut late) = (ClusterView::first(trace), Vec::new());
    for step in &trace.steps {
        let senders = match step.action {
            Action::BeginEpoch { broker }
            | Action::Object { broker }
            | Action::ReportRecords { broker } => vec![broker],
            Action::ElectByLogs => view.controller.image.assigned().replicas,
            _ => Vec::new(),
        };
        if senders.into_iter().any(|sender| !view.is_up(sender)) {
            late.push(step.action.kind());
        }
        view = view.after(step);
    }
    late
}

#[test]
fn the_code_agrees_on_reports_that_outlive_their_senders() {
    let failures = Bounds { crashes: 6, power_losses: 6, moves: 3, ..Bounds::NOTHING };
    let operations = Bounds { deletions: 1, reassignments: 1, shutdowns: 1, ..failures };
    let interleaving = Interleaving::Full;
    let bounds = Bounds { records: 3, acks: vec![Acks::All], interleaving, ..operations };
    let system = System::new(Protocol::klog(), Scope::from(bounds).with_wrong_disks(Some(1)));
    let late: BTreeSet<&str> =
        (0..100).flat_map(|seed| late_reports(&walked(&system, seed, 150))).collect();
    assert!(late.is_superset(&["begin-epoch", "elect-by-logs", "report-records"].into()));
}

/// Objections are too rare for the walks above.
#[test]
fn the_code_agrees_on_an_objection_that_outlives_its_sender() {
    let stored = Trace::parse(&read("traces/conform/wrong-disk-only-copy.jsonl")).unwrap();
    let mut path: Vec<Action> = stored.steps.iter().map(|step| step.action).collect();
    path.truncate(path.iter().position(|action| action.kind() == "object").unwrap());
    path.extend([Action::Crash { broker: 1 }, Action::Object { broker: 1 }]);

    let bounds = Bounds { crashes: 2, ..stored.header.bounds };
    let system = System::new(Protocol::klog(), Scope::from(bounds).with_wrong_disks(Some(1)));
    assert!(late_reports(&replayed(&system, &path)).contains(&"object"));
}
