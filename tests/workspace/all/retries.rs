//! An idempotent producer that retries, in the model and on the real code.

use klog_harness::log_validation::bounds;
use klog_protocol::Protocol;
use klog_search::record::split_enabled;
use klog_search::system::System;
use klog_terms::bounds::{Bounds, Elr};
use klog_terms::{Acks, Action, Connection};

use crate::reassignment::{every_edge_agrees, replayed, walked};
use crate::support::run;

/// The walks write more batches than a leader remembers for one producer.
#[test]
#[ignore = "slow"]
fn beside_every_other_failure_the_properties_hold_and_the_code_agrees() {
    let (mut seeds, mut longest) = (0.., 0);
    for usual in bounds::all() {
        let power_losses = u8::from(usual.elr == Elr::On);
        let (acks, usual) = (vec![Acks::All], usual.clone());
        let bounds = Bounds { sends: 200, records: 7, deletions: 0, acks, power_losses, ..usual };
        let system = System::new(Protocol::klog(), bounds);
        for seed in seeds.by_ref().take(15) {
            let trace = walked(&system, seed, 150);
            let logs = trace.steps.iter().flat_map(|step| step.brokers.values());
            longest = logs.map(|it| it.log.len()).fold(longest, usize::max);
        }
    }
    assert_eq!(longest, 7);
}

#[test]
#[ignore = "slow"]
fn beside_deletions_too_the_properties_hold_and_the_code_agrees() {
    let (mut seeds, mut retried) = (0.., 0);
    for usual in bounds::all() {
        let power_losses = u8::from(usual.elr == Elr::On);
        let (acks, usual) = (vec![Acks::All], usual.clone());
        let bounds = Bounds { sends: 30, records: 5, deletions: 6, acks, power_losses, ..usual };
        let system = System::new(Protocol::klog(), bounds);
        for seed in seeds.by_ref().take(15) {
            let trace = walked(&system, seed, 150);
            let views = trace.steps.iter().flat_map(|step| step.brokers.values());
            retried +=
                views.filter(|it| it.waiting.iter().any(|w| w.offset < it.log_start)).count();
        }
    }
    assert!(retried > 0, "no deleted batch was retried");
}

/// Tests rule T10. Broker 1 rejoins the ISR with an empty log that ends at offset 1, and a stale
/// entry in its leader epoch cache. Broker 3 then becomes the leader, and responds that the stale
/// epoch ends at offset 0. Broker 1 must not truncate to that offset.
#[test]
fn an_isr_member_with_an_empty_log_keeps_its_end() {
    let (acks, base) = (vec![Acks::All], Bounds::NOTHING);
    let bounds =
        Bounds { brokers: 3, records: 2, acks, moves: 2, lag_checks: 1, deletions: 1, ..base };
    let fetch = |from, to| Action::DeliverFetch { from, to, connection: Connection::Open };
    let response = |from, to| Action::DeliverFetchAnswer { from, to };
    let apply = |broker, records| Action::ApplyMetadata { broker, records };
    let proposal = Action::DeliverAlterPartition { from: 2, connection: Connection::Open };
    let path = [
        &[Action::Produce { broker: 1, acks: Acks::All }, Action::Move { to: 2 }][..],
        &[apply(1, 1), apply(2, 1), apply(3, 1), Action::Produce { broker: 2, acks: Acks::All }],
        &[fetch(3, 2), response(2, 3), fetch(3, 2), Action::LagCheck { broker: 2 }, proposal],
        &[Action::DeliverAlterPartitionAnswer { to: 2 }, Action::Verdict { broker: 2 }],
        &[Action::DeleteRecords { broker: 2, to: 1 }, fetch(1, 2), response(2, 1), fetch(1, 2)],
        &[proposal, Action::Move { to: 3 }, apply(1, 1), apply(3, 1), fetch(1, 3), response(3, 1)],
    ]
    .concat();
    let system = System::new(Protocol::plain(), bounds);
    assert_eq!(split_enabled(&system, &path).1, []);
    let trace = replayed(&system, &path);
    let follower = &trace.steps.last().expect("a step").brokers[&1];
    assert_eq!((follower.log_start, follower.log.len(), follower.epochs.len()), (1, 1, 0));
}

#[test]
#[ignore = "slow"]
fn every_edge_with_retries_agrees() {
    every_edge_agrees(&["retry", "retry-power"]);
}

#[test]
fn bounds_that_cannot_be_run_are_refused() {
    let ran = run("check", &["run", "--scenario", "deletion", "--sends", "3", "--records", "6"]);
    assert!(ran.code != Some(0) && ran.err.contains("use --sends 0"), "{}", ran.err);
    assert!(bounds::change(&bounds::usual(), "sends=1").is_err());
}
