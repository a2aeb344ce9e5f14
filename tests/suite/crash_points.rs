//! The real code recovers from a crash at any point of any stored trace.

use klog_conform::crash_points::CrashPoints;
use klog_model::Protocol;
use klog_search::system::System;
use klog_trace::bounds::Bounds;
use klog_trace::{Acks, Action, Connection};

use crate::reassignment::replayed;
use klog_support::{committed, is_conform};

/// The leader shrinks the ISR to itself, and deletes an idempotent producer's batch. It then
/// appends and deletes another record, which it never flushes.
const TWO_DELETIONS: [Action; 9] = [
    Action::LagCheck { broker: 1 },
    Action::DeliverAlterPartition { from: 1, connection: Connection::Open },
    Action::ApplyMetadata { broker: 1, records: 1 },
    Action::Send { broker: 1, value: 1 },
    Action::Verdict { broker: 1 },
    Action::DeleteRecords { broker: 1, to: 1 },
    Action::Produce { broker: 1, acks: Acks::All },
    Action::Verdict { broker: 1 },
    Action::DeleteRecords { broker: 1, to: 2 },
];

fn assert_every_crash_point_recovers(path: &[Action]) {
    let bounds = Bounds {
        records: 2,
        acks: vec![Acks::All],
        sends: 1,
        lag_checks: 1,
        deletions: 2,
        power_losses: 1,
        ..Bounds::NOTHING
    };
    let trace = replayed(&System::new(Protocol::plain(), bounds), path);
    CrashPoints::default().check(&trace).unwrap_or_else(|error| panic!("{error}"));
}

/// The second deletion replaces the producer snapshot. A power loss can then leave a log that ends
/// before the new snapshot, so the former one must still be there.
#[test]
fn a_crash_during_a_deletion_keeps_the_producer_state_of_an_earlier_one() {
    assert_every_crash_point_recovers(&TWO_DELETIONS);
}

/// After the power loss the log ends before its start, so its recovery replaces the segments.
#[test]
fn a_crash_during_a_recovery_keeps_the_producer_state_of_deleted_records() {
    let power_loss = Action::PowerLoss { broker: 1, keep: 0 };
    assert_every_crash_point_recovers(&[&TWO_DELETIONS[..], &[power_loss]].concat());
}

#[test]
#[ignore = "slow"]
fn every_crash_point_of_every_trace_recovers_to_what_the_model_knows() {
    let mut all = CrashPoints::default();
    let traces: Vec<_> = committed().into_iter().filter(|named| is_conform(&named.trace)).collect();
    for named in &traces {
        all.check(&named.trace).unwrap_or_else(|ended| panic!("{}: {ended}", named.name));
    }
    let all = all.counts();
    println!("{} traces: {all:?}", traces.len());
    assert!(all.moments > 5_000 && all.recoveries > 20_000 && all.nested > 10_000, "{all:?}");
}
