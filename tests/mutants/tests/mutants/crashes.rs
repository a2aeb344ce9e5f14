//! The crash points catch each bug that is planted in the background work on a log.

use klog_conform::crash_points::{CrashPointError, CrashPoints};
use klog_mutants::table::{crashes, names};
use klog_support::{NamedTrace, committed, is_conform};
use klog_trace::Action;

use crate::reserve_switches;
use crate::two_deletions::two_deletions;

/// Returns the first recovery that goes wrong.
fn wrong_recovery(traces: &[NamedTrace]) -> Option<String> {
    let mut crash_points = CrashPoints::default();
    traces.iter().find_map(|named| match crash_points.check(&named.trace) {
        Err(CrashPointError::Wrong(bad)) => Some(format!("{}, {bad}", named.name)),
        _ => None,
    })
}

fn assert_caught<'a>(bugs: impl IntoIterator<Item = &'a str>, traces: &[NamedTrace]) {
    let _switches = reserve_switches();
    assert_eq!(wrong_recovery(traces), None);

    let mut missed = Vec::new();
    for bug in bugs {
        match klog_mutants::with(&[bug], || wrong_recovery(traces)) {
            Some(place) => println!("{bug}: {place}"),
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}

#[test]
fn the_crash_points_of_two_deletions_catch_each_crash_bug() {
    let trace = two_deletions(&[Action::PowerLoss { broker: 1, keep: 0 }]);
    assert_caught(names(crashes::ROWS), &[NamedTrace { name: "two deletions".into(), trace }]);
}

#[test]
fn the_crash_points_of_the_stored_traces_catch_the_bugs_of_rolls_and_checkpoints() {
    let mut traces = committed();
    traces.retain(|named| is_conform(&named.trace) && named.trace.header.bounds.deletions > 0);
    let bugs = ["roll-without-marker", "closing-without-flush", "recovery-point-at-log-end"];
    assert_caught(bugs, &traces);
}
