//! The crash points catch each bug that is planted in the background work on a log.

use klog_conform::crash_points::{CrashPointError, CrashPoints};
use klog_mutants::table::{crashes, names};
use klog_support::{NamedTrace, committed, is_conform};

use crate::reserve_switches;

/// Returns the first recovery that goes wrong.
fn wrong_recovery(traces: &[NamedTrace]) -> Option<String> {
    let mut crash_points = CrashPoints::default();
    traces.iter().find_map(|named| match crash_points.check(&named.trace) {
        Err(CrashPointError::Wrong(bad)) => Some(format!("{}, {bad}", named.name)),
        _ => None,
    })
}

#[test]
fn the_crash_points_catch_each_crash_bug() {
    let _switches = reserve_switches();
    let mut traces = committed();
    traces.retain(|named| is_conform(&named.trace) && named.trace.header.bounds.deletions > 0);
    assert_eq!(wrong_recovery(&traces), None);

    let mut missed = Vec::new();
    for bug in names(crashes::ROWS) {
        match klog_mutants::with(&[bug], || wrong_recovery(&traces)) {
            Some(place) => println!("{bug}: {place}"),
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}
