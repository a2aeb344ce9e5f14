//! Tests the rules by which replicas check each other, in the model and on the real code.

use klog_conform::lockstep;
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::record::split_enabled;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::system::state::StateExt as _;
use klog_search::walks::wander;
use klog_trace::bounds::{Bounds, Unclean};
use klog_trace::ghost::Exemption;
use klog_trace::progress::Progress;
use klog_trace::property::Property;
use klog_trace::{Acks, Action, Connection, MetadataVersion, Trace};

use crate::reassignment::{impossible_steps, replayed, walked_in_each};
use klog_support::{read, run, sized, unwrapped};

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
fn a_trace_of_format_4_is_replayed_without_epoch_starts() {
    for name in ["wrong-disk-lost-suffix", "obey-any-leader"] {
        let text = read(&format!("tests/released/a0cc7f3/traces/{name}.jsonl"));
        let trace = Trace::parse(&text).unwrap();
        assert_eq!(
            (trace.header.rule_set().metadata, trace.to_text()),
            (MetadataVersion::V3, text)
        );
        assert!(klog_conform::replay(&trace).is_ok(), "{name}");
        let path: Vec<_> = trace.steps.iter().map(|step| step.action).collect();
        let system = System::new(Protocol::of_trace(&trace).unwrap(), &trace);
        assert_eq!(impossible_steps(&system, &path), [], "{name}");
    }
}

/// Broker 2 tells broker 1 to truncate a record, which broker 3 then commits. Both get new disks,
/// so no flush could have helped, and only then does the response reach broker 1.
#[test]
fn a_late_response_truncates_a_last_copy_only_without_epoch_starts() {
    let fetch = |from, to| Action::DeliverFetch { from, to, connection: Connection::Open };
    let response = |from, to| Action::DeliverFetchAnswer { from, to };
    let apply = |broker| Action::ApplyMetadata { broker, records: 1 };
    let leads = |broker| [apply(broker), Action::BeginEpoch { broker }, apply(broker)];
    let replaced = |broker| [Action::Crash { broker }, Action::RollBack { broker, end: 0 }];

    let script = [
        // Brokers 1 and 3 have the record, and broker 2 becomes the leader without it.
        &[Action::Produce { broker: 1, acks: Acks::All }, fetch(3, 1), response(1, 3)][..],
        &[Action::FenceRunning { broker: 1 }, apply(1), apply(3)],
        &leads(2),
        // Its response to broker 1 says to truncate, and stays in flight.
        &[fetch(1, 2), Action::Move { to: 3 }, apply(2)],
        &leads(3),
        // Broker 3 leads, and commits the record with broker 2. Then both lose their disks.
        &[fetch(2, 3), response(3, 2)].repeat(3),
        &replaced(2),
        &replaced(3),
        // The late response reaches the last copy.
        &[response(2, 1)],
    ]
    .concat();
    let failures = Bounds { fences: 1, moves: 1, crashes: 2, ..Bounds::NOTHING };
    let bounds = Bounds { brokers: 3, min_isr: 2, records: 1, acks: vec![Acks::All], ..failures };
    let scope = Scope::from(bounds).with_wrong_disks(Some(2));

    // Takes those steps that are possible under these faults, on the real code too. Returns whether
    // the last copy is then given up.
    let is_given_up = |faults: &[Fault]| {
        let system = System::new(Protocol::klog_with(faults), scope.clone());
        let (path, _) = split_enabled(&system, &script);
        assert_eq!(path.last(), script.last());
        replayed(&system, &path);
        let end = path.iter().fold(system.initial(), |state, step| system.step(&state, *step).row);
        Property::OneCopySuffices.check(&system.view(&end)).is_some()
    };
    assert!(is_given_up(&[Fault::UnrecordedEpochStart]));
    assert!(!is_given_up(&[]));
}

/// Both brokers have a committed record. Under the fault, broker 2 then leads without it.
#[test]
fn a_wrong_disk_excuses_only_an_altered_log_or_the_last_copy() {
    let fetch = Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open };
    let response = Action::DeliverFetchAnswer { from: 1, to: 2 };
    let apply = Action::ApplyMetadata { broker: 2, records: 1 };
    let crash = |broker| Action::Crash { broker };
    let fence = |broker| Action::Fence { broker };
    let replaced = |broker| Action::RollBack { broker, end: 0 };
    let failures = Bounds { min_isr: 2, crashes: 2, ..Bounds::NOTHING };
    let scope = Scope::from(Bounds { records: 1, acks: vec![Acks::All], ..failures });
    let system =
        System::new(Protocol::klog_with(&[Fault::TrustOwnDisk]), scope.with_wrong_disks(Some(2)));
    for (disks, excuse) in [
        (vec![replaced(2)], None),
        (vec![replaced(2), replaced(1)], Some(Exemption::LastCopyOnWrongDisk)),
        (vec![Action::AlterDisk { broker: 2, start: 0, end: 0 }], Some(Exemption::AlteredLog)),
    ] {
        let script = [
            &[Action::Produce { broker: 1, acks: Acks::All }, fetch, response, fetch][..],
            &[crash(1), crash(2), fence(1), fence(2)],
            &disks,
            &[Action::Restart { broker: 2 }, apply, Action::Unfence { broker: 2 }, apply],
            &[Action::BeginEpoch { broker: 2 }, apply],
        ]
        .concat();
        assert_eq!(impossible_steps(&system, &script), []);
        let end =
            script.iter().fold(system.initial(), |state, step| system.step(&state, *step).row);
        assert_eq!(Property::OneCopySuffices.check(&system.view(&end)).is_some(), excuse.is_none());
        assert!(excuse.is_none_or(|excuse| end.ghost().has_exempted(excuse)));
    }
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
    let with_memo = sized(true, false);
    let walked =
        lockstep::walk_with_progress(&system, 1, with_memo, &mut |_| ()).expect("the code runs");
    assert!(walked.difference.is_none(), "{:?}", walked.difference);
    assert_eq!(walked.edges, 136_952);
}

/// Random walks cover bounds that are too large to search. The replay checks every property that
/// applies, in every step.
#[test]
#[ignore = "slow"]
fn through_many_failures_and_a_wrong_disk_the_code_agrees() {
    let mut systems = Vec::new();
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
        systems.push(System::new(Protocol::klog(), Scope::from(bounds).with_wrong_disks(Some(1))));
    }

    let steps = walked_in_each(systems, sized(20, 200), 200).flat_map(|trace| trace.steps);
    let objections = steps.filter(|step| matches!(step.action, Action::Object { .. })).count();
    println!("{objections} objections");
    assert!(objections > sized(2, 20), "{objections}");
}

/// After a rollback, `one-copy-suffices` excuses a last copy on a replica that is being added or
/// removed. The guarantee does not, so with min ISR 2 and two replicas no run may need that excuse.
#[test]
#[ignore = "slow"]
fn one_rollback_lets_no_reassignment_take_a_last_copy() {
    // This counts the walks in which a reassignment completes after a rollback.
    let mut with_both = 0;
    let failures = Bounds { crashes: 4, power_losses: 3, fences: 2, ..Bounds::NOTHING };
    let cluster = Bounds { brokers: 3, min_isr: 2, reassignments: 4, ..failures };
    let bounds = Bounds { records: 12, acks: vec![Acks::All], ..cluster };
    // Leave out reassignments to a single replica, and altered disks.
    let is_allowed = |action: &Action| match action {
        Action::Reassign { to } => to.nodes().count() != 1,
        _ => !matches!(action, Action::AlterDisk { .. }),
    };
    for seed in 0..5000 {
        let scope = Scope::from(bounds.clone()).with_wrong_disks(Some(1));
        let system = System::new(Protocol::klog(), scope);
        let mut state = system.initial();
        let mut has_both = false;
        let script: Vec<_> = wander(&system, seed, 200).into_iter().filter(is_allowed).collect();
        let (path, _) = split_enabled(&system, &script);
        for step in &path {
            state = system.step(&state, *step).row;
            assert!(Property::OneCopySuffices.check(&system.view(&state)).is_none(), "{path:?}");
            assert!(!state.ghost().has_exempted(Exemption::LastCopyReassigned), "{path:?}");
            if *step == Action::CompleteReassignment && state.ghost().disks.has_gone_back {
                has_both = true;
            }
        }
        if has_both {
            with_both += 1;
        }
    }
    assert!(with_both > 100, "{with_both}");
}

/// Whether `can-settle` requires nothing once two brokers have a committed record, and then go
/// through `failures`. That progress property says that the partition can become healthy again.
fn need_not_settle(wrong_disks: u8, failures: &[Action]) -> bool {
    let fetch = Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open };
    let response = Action::DeliverFetchAnswer { from: 1, to: 2 };
    let budgets = Bounds { min_isr: 2, crashes: 1, power_losses: 2, ..Bounds::NOTHING };
    let scope = Scope::from(Bounds { records: 1, acks: vec![Acks::All], ..budgets });
    let system = System::new(Protocol::klog(), scope.with_wrong_disks(Some(wrong_disks)));
    let produce = Action::Produce { broker: 1, acks: Acks::All };
    let commit = [produce, fetch, response, fetch, Action::ReportRecords { broker: 1 }];
    let script = [&commit, failures].concat();
    assert_eq!(impossible_steps(&system, &script), []);
    let end = script.iter().fold(system.initial(), |state, step| system.step(&state, *step).row);
    Progress::CanSettle.is_done(&system.view(&end))
}

#[test]
fn after_power_losses_a_partition_must_settle_unless_it_has_lost_every_record() {
    let is_exempt = |keep| {
        let outage = [
            [Action::PowerLoss { broker: 1, keep: 0 }, Action::PowerLoss { broker: 2, keep }],
            [1, 2].map(|broker| Action::Fence { broker }),
            [1, 2].map(|broker| Action::Restart { broker }),
        ];
        need_not_settle(0, &outage.concat())
    };
    assert_eq!([0, 1].map(is_exempt), [true, false]);
}

#[test]
fn after_a_rollback_a_partition_with_an_eligible_replica_must_settle() {
    let rollback = [Action::Crash { broker: 1 }, Action::RollBack { broker: 1, end: 0 }];
    assert!(!need_not_settle(1, &rollback));
}
