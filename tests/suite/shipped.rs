//! Tests that `klog` has the rules of `klog serve`, and that anything less has another name.

use std::collections::BTreeSet;

use klog_model::Protocol;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_trace::bounds::{Bounds, Interleaving};
use klog_trace::{Acks, Action, ClusterView, Trace, World as _};
use serde_json::Value;

use crate::reassignment::{replayed, walked};
use klog_support::{exit, read, run};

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

    // A budget of wrong disks asks for the safeguards, which contradicts the name `plain-isr`.
    for protocol in ["plain-isr", "plain-isr+truncate-to-hw"] {
        let refused = run("check", &["run", "--protocol", protocol, "--wrong-disks", "0"]);
        assert!(refused.err.contains("use --protocol klog"), "{}", refused.err);
    }
}

#[test]
#[ignore = "slow"]
fn a_change_to_klog_itself_has_the_properties_of_its_safeguards() {
    // `no-false-alarm` is a property of the safeguards. It is accepted, and the search runs until
    // the limit of states ends it.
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
    let mut jobs = klog_verify::suite::standard();
    jobs.retain(|job| job.protocol.rule_set().has_safeguards() && job.protocol.is_correct());
    assert!(jobs.len() > 50);
    assert!(jobs.into_iter().all(|job| job.expected.unwrap().violated.is_empty()));
}

/// The standard topic has three replicas and `min.insync.replicas=2`. A *job* is one search.
#[test]
fn the_standard_suite_has_any_two_failures_of_the_standard_topic() {
    let mut jobs = klog_verify::suite::standard();
    jobs.retain(|job| (job.bounds.brokers, job.bounds.min_isr, job.failures) == (3, 2, Some(2)));
    assert_eq!(jobs.len(), 8);
}

/// Returns the kinds of report that arrive in a trace after their sender has died. A *report* is
/// what a broker tells the controller for a safeguard, or about its log for an election.
fn late_reports(trace: &Trace) -> Vec<&'static str> {
    // The state of the cluster before the step at hand.
    let mut view = ClusterView::first(trace);
    let mut late = Vec::new();
    for step in &trace.steps {
        let senders = match step.action {
            Action::BeginEpoch { broker }
            | Action::Object { broker }
            | Action::ReportRecords { broker } => vec![broker],
            // In this one step, all replicas report their logs.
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
#[ignore = "slow"]
fn the_code_agrees_on_reports_that_outlive_their_senders() {
    const WALKS: u64 = 100;
    const STEPS_PER_WALK: usize = 150;

    let failures = Bounds { crashes: 6, power_losses: 6, moves: 3, ..Bounds::NOTHING };
    let operations = Bounds { deletions: 1, reassignments: 1, shutdowns: 1, ..failures };
    let interleaving = Interleaving::Full;
    let bounds = Bounds { records: 3, acks: vec![Acks::All], interleaving, ..operations };
    let system = System::new(Protocol::klog(), Scope::from(bounds).with_wrong_disks(Some(1)));

    // `walked` takes a random walk through the model, and panics unless the real code agrees.
    let walks = (0..WALKS).map(|seed| walked(&system, seed, STEPS_PER_WALK));
    let late: BTreeSet<&str> = walks.flat_map(|trace| late_reports(&trace)).collect();
    assert!(late.is_superset(&["begin-epoch", "elect-by-logs", "report-records"].into()));
}

/// Objections are too rare for the walks above.
#[test]
fn the_code_agrees_on_an_objection_that_outlives_its_sender() {
    // Follow a stored trace up to its first objection, but crash the sender before that arrives.
    let stored = Trace::parse(&read("traces/conform/wrong-disk-only-copy.jsonl")).unwrap();
    let mut path: Vec<Action> = stored.steps.iter().map(|step| step.action).collect();
    path.truncate(path.iter().position(|action| action.kind() == "object").unwrap());
    path.extend([Action::Crash { broker: 1 }, Action::Object { broker: 1 }]);

    let bounds = Bounds { crashes: 2, ..stored.header.bounds };
    let system = System::new(Protocol::klog(), Scope::from(bounds).with_wrong_disks(Some(1)));
    // `replayed` records the path as a trace, and panics unless the real code agrees.
    assert!(late_reports(&replayed(&system, &path)).contains(&"object"));
}
