//! Tests the rules by which replicas check each other, in the model and on the real code.

use klog_harness::lockstep;
use klog_protocol::Protocol;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::system::state::StateExt as _;
use klog_sim::rng::XorShift;
use klog_terms::bounds::{Bounds, Budget, Unclean};
use klog_terms::{Acks, Action, Trace};

use crate::reassignment::replayed;
use crate::support::{read, run, unwrapped};

#[test]
fn the_logs_settle_a_dispute_unless_none_is_complete() {
    let last_leader = |name| {
        let trace =
            Trace::parse(&read(&format!("traces/conform/wrong-disk-{name}.jsonl"))).unwrap();
        assert!(trace.steps.iter().any(|step| step.action == Action::ElectByLogs));
        trace.steps.iter().rev().find_map(|step| step.controller.as_ref()).unwrap().image.leader
    };
    let names = ["lost-suffix", "raised-start", "two-histories", "only-copy"];
    assert_eq!(names.map(last_leader), [Some(2), Some(2), None, None]);
}

#[test]
#[ignore = "slow"]
fn no_replica_objects_unless_a_disk_is_wrong() {
    for scenario in ["deletion-power", "outage-diverged", "unclean-deletion", "reassign"] {
        let args = ["--scenario", scenario, "--wrong-disks", "0", "--property", "no-false-alarm"];
        let out = unwrapped(&run("check", &[&["run"], &args[..]].concat()).out);
        assert!(out.contains("no-false-alarm holds"), "{out}");
    }
}

/// These are the smallest bounds in which a follower objects and the logs settle the dispute.
#[test]
#[ignore = "slow"]
fn every_edge_with_a_wrong_disk_and_one_record_agrees() {
    let failures = Bounds { crashes: 1, moves: 1, ..Bounds::NOTHING };
    let bounds = Bounds { records: 1, acks: vec![Acks::All], ..failures };
    let system = System::new(Protocol::klog(), Scope::from(bounds).with_wrong_disks(Some(1)));
    let walked = lockstep::walk(&system, 1).expect("the code runs");
    assert!(walked.difference.is_none(), "{:?}", walked.difference);
    assert_eq!(walked.edges, 86_410);
}

/// Takes random steps. The weights make failures rare, and favour a leader with a wrong disk.
fn walk(system: &System, rng: &mut XorShift) -> Vec<Action> {
    let (mut state, mut path) = (system.initial(), Vec::new());
    for step in 0..200 {
        let mut enabled = Vec::new();
        system.enabled(&state, &mut enabled);
        let is_altered = state.ghost().disks.is_altered;
        let weight = |action| match action {
            Action::AlterDisk { .. } => usize::from(step > 40) * 100,
            Action::Move { .. } if is_altered => 15,
            Action::Produce { .. } => 6,
            Action::Object { .. } | Action::ReportRecords { .. } => 4,
            _ if Budget::spent_by(action).is_some() => 1,
            _ => 30,
        };
        let lots: Vec<_> =
            enabled.into_iter().flat_map(|action| vec![action; weight(action)]).collect();
        let Some(&action) = lots.get(rng.below(lots.len().max(1))) else { break };
        state = system.step(&state, action).row;
        path.push(action);
    }
    path
}

/// Random walks cover bounds that are too large to search. The replay checks every property that
/// applies, in every step.
#[test]
#[ignore = "slow"]
fn through_many_failures_and_a_wrong_disk_the_code_agrees() {
    let (mut rng, mut objections) = (XorShift(0x9e37_79b9_7f4a_7c15), 0);
    let failures =
        Bounds { crashes: 6, power_losses: 2, fences: 6, lag_checks: 2, ..Bounds::NOTHING };
    let operations = Bounds { moves: 6, deletions: 2, checkpoints: 4, ..failures };
    for (brokers, min_isr, unclean) in [
        (2, 1, Unclean::Forbidden),
        (3, 1, Unclean::Forbidden),
        (3, 2, Unclean::Forbidden),
        (3, 3, Unclean::Forbidden),
        (3, 2, Unclean::Allowed),
    ] {
        let cluster = Bounds { brokers, min_isr, unclean, ..operations.clone() };
        let bounds = Bounds { records: 12, acks: vec![Acks::Leader, Acks::All], ..cluster };
        let system = System::new(Protocol::klog(), Scope::from(bounds).with_wrong_disks(Some(1)));
        for _ in 0..100 {
            let path = walk(&system, &mut rng);
            objections += path.iter().filter(|step| matches!(step, Action::Object { .. })).count();
            replayed(&system, &path);
        }
    }
    println!("{objections} objections");
    assert!(objections > 20, "{objections}");
}
