//! The real code recovers from a crash at any point of any stored trace.

use klog_conform::crash_points::CrashPoints;
use klog_support::{committed, is_conform, sized};
use klog_trace::Action;

use crate::two_deletions::two_deletions;

fn assert_every_crash_point_recovers(after_deletions: &[Action]) {
    let trace = two_deletions(after_deletions);
    klog_conform::replay(&trace)
        .unwrap_or_else(|failure| panic!("{}", failure.report("path", "memory")));
    CrashPoints::default().check(&trace).unwrap_or_else(|error| panic!("{error}"));
}

/// The second deletion replaces the producer snapshot. A power loss can then leave a log that ends
/// before the new snapshot, so the former one must still be there.
#[test]
#[ignore = "slow"]
fn a_crash_during_a_deletion_keeps_the_producer_state_of_an_earlier_one() {
    assert_every_crash_point_recovers(&[]);
}

/// After the power loss the log ends before its start, so its recovery replaces the segments.
#[test]
#[ignore = "slow"]
fn a_crash_during_a_recovery_keeps_the_producer_state_of_deleted_records() {
    assert_every_crash_point_recovers(&[Action::PowerLoss { broker: 1, keep: 0 }]);
}

#[test]
#[ignore = "slow"]
fn every_crash_point_of_every_trace_recovers_to_what_the_model_knows() {
    let mut all = CrashPoints::default();
    let traces = committed().into_iter().filter(|named| is_conform(&named.trace));
    let traces: Vec<_> = traces.step_by(sized(12, 1)).collect();
    for named in &traces {
        all.check(&named.trace).unwrap_or_else(|ended| panic!("{}: {ended}", named.name));
    }
    let all = all.counts();
    println!("{} traces: {all:?}", traces.len());
    assert!(all.moments > sized(1_500, 30_000), "{all:?}");
    assert!(all.recoveries > 20_000 && all.nested > 10_000, "{all:?}");
    assert!(all.excused <= 188, "a new excuse needs a reason: {all:?}");
}
