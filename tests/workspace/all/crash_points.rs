//! The real code recovers from a crash at any point of any stored trace.

use klog_harness::crash_points::{CrashPointCounts, check};

use crate::support::{committed, is_conform};

#[test]
#[ignore = "slow"]
fn every_crash_point_of_every_trace_recovers_to_what_the_model_knows() {
    let mut all = CrashPointCounts::default();
    for named in committed().iter().filter(|named| is_conform(&named.trace)) {
        let counts = check(&named.trace).unwrap_or_else(|ended| panic!("{}: {ended}", named.name));
        all.moments += counts.moments;
        all.recoveries += counts.recoveries;
        all.nested += counts.nested;
    }
    assert!(all.moments > 5_000 && all.recoveries > 20_000 && all.nested > 10_000, "{all:?}");
}
