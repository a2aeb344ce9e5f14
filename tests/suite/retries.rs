//! An idempotent producer that retries, in the model and on the real code.
//!
//! The ELR is what makes a power loss survivable, so the walks have one only with the ELR.

use klog_model::Protocol;
use klog_search::system::System;
use klog_trace::bounds::{Bounds, Elr};
use klog_trace::{Acks, Action, BrokerView, Connection};

use crate::reassignment::{every_edge_agrees, impossible_steps, replayed, walked_in_each};
use klog_support::{exit, run};

const WALKS_PER_SYSTEM: u64 = 15;
const STEPS_PER_WALK: usize = 150;

/// The walks write more batches than a leader remembers for one producer.
#[test]
#[ignore = "slow"]
fn beside_every_other_failure_the_properties_hold_and_the_code_agrees() {
    let mut systems = Vec::new();
    for usual in crate::long_bounds::all() {
        let power_losses = u8::from(usual.elr == Elr::On);
        let acks = vec![Acks::All];
        let bounds = Bounds { sends: 200, records: 7, deletions: 0, acks, power_losses, ..usual };
        systems.push(System::new(Protocol::klog(), bounds));
    }

    let mut longest = 0;
    for trace in walked_in_each(systems, WALKS_PER_SYSTEM, STEPS_PER_WALK) {
        let views = trace.steps.iter().flat_map(|step| step.brokers.values());
        longest = views.map(|view| view.log.len()).fold(longest, usize::max);
    }
    assert_eq!(longest, 7);
}

#[test]
#[ignore = "slow"]
fn beside_deletions_too_the_properties_hold_and_the_code_agrees() {
    let mut systems = Vec::new();
    for usual in crate::long_bounds::all() {
        let power_losses = u8::from(usual.elr == Elr::On);
        let acks = vec![Acks::All];
        let bounds = Bounds { sends: 30, records: 5, deletions: 6, acks, power_losses, ..usual };
        systems.push(System::new(Protocol::klog(), bounds));
    }

    let mut retried = 0;
    for trace in walked_in_each(systems, WALKS_PER_SYSTEM, STEPS_PER_WALK) {
        let views = trace.steps.iter().flat_map(|step| step.brokers.values());
        let awaits_deleted_batch =
            |view: &&BrokerView| view.waiting.iter().any(|produce| produce.offset < view.log_start);
        retried += views.filter(awaits_deleted_batch).count();
    }
    assert!(retried > 0, "no deleted batch was retried");
}

/// Tests rule T10. Broker 1 rejoins the ISR with an empty log that ends at offset 1, and a stale
/// entry in its leader epoch cache. Broker 3 then becomes the leader, and responds that the stale
/// epoch ends at offset 0. Broker 1 must not truncate to that offset.
#[test]
fn an_isr_member_with_an_empty_log_keeps_its_end() {
    let bounds = Bounds {
        brokers: 3,
        records: 2,
        acks: vec![Acks::All],
        moves: 2,
        lag_checks: 1,
        deletions: 1,
        ..Bounds::NOTHING
    };

    let fetch = |from, to| Action::DeliverFetch { from, to, connection: Connection::Open };
    let response = |from, to| Action::DeliverFetchAnswer { from, to };
    let apply = |broker, records| Action::ApplyMetadata { broker, records };
    let proposal = Action::DeliverAlterPartition { from: 2, connection: Connection::Open };
    let path = [
        // Broker 1 alone has a record of epoch 0. Broker 2 takes over, and writes another there.
        &[Action::Produce { broker: 1, acks: Acks::All }, Action::Move { to: 2 }][..],
        &[apply(1, 1), apply(2, 1), apply(3, 1), Action::Produce { broker: 2, acks: Acks::All }],
        // Broker 3 copies that one. The ISR shrinks to brokers 2 and 3, which commits it.
        &[fetch(3, 2), response(2, 3), fetch(3, 2), Action::LagCheck { broker: 2 }, proposal],
        &[Action::DeliverAlterPartitionAnswer { to: 2 }, Action::Verdict { broker: 2 }],
        // The leader deletes the record, so broker 1 starts over at offset 1, and catches up.
        &[Action::DeleteRecords { broker: 2, to: 1 }, fetch(1, 2), response(2, 1), fetch(1, 2)],
        // Broker 1 rejoins the ISR, and then fetches from the next leader, broker 3.
        &[proposal, Action::Move { to: 3 }, apply(1, 1), apply(3, 1), fetch(1, 3), response(3, 1)],
    ]
    .concat();

    let system = System::new(Protocol::plain(), bounds);
    assert_eq!(impossible_steps(&system, &path), []);
    let trace = replayed(&system, &path);

    // The model's log keeps the deleted records, so its length is the LEO.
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
    let ran = run("check", &["run", "--scenario", "deletion", "--sends", "3", "--acks", "1"]);
    assert!(ran.code != Some(exit::OK) && ran.err.contains("remove --acks"), "{}", ran.err);

    // This scenario has weak acks of its own.
    let ran = run("check", &["run", "--scenario", "lag", "--sends", "2", "--deletions", "1"]);
    assert!(ran.code != Some(exit::OK) && ran.err.contains("require --acks all"), "{}", ran.err);
}
