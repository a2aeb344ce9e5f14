//! `cargo xtask corrupt`.

use klog_trace::{Action, Step};
use xtask::core_set;
use xtask::corrupt::{Detection, reason, survey};

use crate::support::{NamedTrace, conforming, exit, run};

/// `cargo xtask corrupt` covers all of `traces/core`. This test covers five of the shortest traces
/// there, and the three shortest with a snapshot of a disk. A *survey* makes every single change to
/// a trace, and notes how each was detected.
#[test]
#[ignore = "slow"]
fn whatever_is_accepted_has_a_reason() {
    let mut traces: Vec<NamedTrace> = conforming().collect();
    traces.sort_by_key(|named| named.trace.steps.len());
    let plain = traces.iter().filter(|named| named.trace.header.scenario == core_set::NAME);
    let is_snapshot = |step: &Step| matches!(step.action, Action::Snapshot { .. });
    let with_snapshot = traces.iter().filter(|named| named.trace.steps.iter().any(is_snapshot));

    let mut refused = 0;
    let mut total = 0;
    for NamedTrace { name, trace } in plain.take(5).chain(with_snapshot.take(3)) {
        let found = survey(trace);
        for ((_, noticed), count) in found.counts {
            total += count;
            // The variants before `True` are the ways in which a change is rejected.
            if noticed < Detection::True {
                refused += count;
            }
        }
        for ((place, change), noticed) in found.unnoticed.into_keys() {
            assert!(reason(&place, noticed).is_some(), "{name}: {place} {}", change.name());
        }
    }
    assert!(total > 1_000 && refused * 100 >= total * 95, "{refused} of {total}");
}

/// A corrected trace lists the faulty protocol's actions that it has skipped. No replay reads them.
#[test]
fn a_changed_action_is_excused_if_it_was_skipped_and_not_if_it_was_taken() {
    let corrected = conforming().filter(|named| !named.trace.header.skipped.is_empty());
    let shortest = corrected.min_by_key(|named| named.trace.steps.len()).expect("a trace");

    let accepted = survey(&shortest.trace).unnoticed;
    assert!(accepted.keys().any(|((place, _), _)| place == "header.skipped"));
    for ((place, change), noticed) in accepted.into_keys() {
        assert!(reason(&place, noticed).is_some(), "{place} {}", change.name());
    }

    for place in ["step.action.broker", "header.steps", "header.expect"] {
        assert_eq!(reason(place, Detection::Never), None, "{place}");
    }
}

/// `cargo xtask corrupt` skips traces that are expected to diverge. It must fail if it skips every
/// trace, because success would suggest that all corruptions were detected.
#[test]
fn traces_that_the_code_must_diverge_from_are_no_use() {
    let ran = run("xtask", &["corrupt", "traces/diverge/truncate-to-hw.jsonl"]);
    assert_eq!((ran.code, ran.out.as_str()), (Some(exit::BAD_INPUT), ""));
    assert!(ran.err.starts_with("all of these traces are expected to diverge"), "{}", ran.err);
}
