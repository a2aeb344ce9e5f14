//! What a change adds to the violations of `kafka-4.x`, and what it removes.

use std::collections::BTreeSet;
use std::fs;

use klog_search::report::{self, Report};
use klog_search::{Checks, Files, Limits, scenario};
use klog_support::{exit, run_in, unwrapped};
use klog_verify::change::{Change, Finding, compare};
use klog_verify::names;
use klog_verify::sweep::Sweep;
use serde_json::Value;
use tempfile::tempdir;

const LOSS: &str = "committed-survives";

/// Compares `kafka-4.x` with and without `rule` in one scenario, within `limit` states. Returns the
/// differences, and the report of each search.
fn compared(rule: &str, scenario: &str, limit: Option<u64>) -> (Change, Vec<Report>) {
    let protocol = names::protocol(&format!("kafka-4.x+({rule})")).expect(rule);
    let sweep = Sweep { protocol, only: None, checks: Checks::Progress, symmetry: true };
    let stages = [scenario::by_name(scenario).expect(scenario).into()];
    let limits = Limits { states: limit, ..Limits::default() };
    compare(&sweep, &stages, &limits, &mut |job, limits| {
        report::run(job, limits, &Files::default())
    })
    .expect("only files can fail")
}

/// Returns the ids of the gaps behind these findings, sorted and without duplicates.
fn gaps(findings: &[Finding]) -> Vec<&str> {
    let gaps: BTreeSet<&str> = findings.iter().flat_map(|finding| finding.gaps.clone()).collect();
    gaps.into_iter().collect()
}

#[test]
fn a_new_loss_is_found_behind_a_gap_that_loses_a_record_too() {
    let (change, runs) = compared("maximal_isr: in_isr", "isr-race", None);
    let added = change.worst().expect("an addition");
    assert_eq!(added.property, LOSS);
    assert!(runs[added.run].added.contains(&"own:(overwrites_isr: image > mine)".to_owned()));
}

#[test]
fn a_fix_removes_its_gap_and_keeps_the_other_of_the_same_property() {
    for (fix, removed, kept) in [
        ("overwrites_isr: image > mine", "X2", "X6"),
        ("rejection_bumps_epoch: error = ineligible_replica", "X6", "X2"),
    ] {
        let (change, _) = compared(fix, "isr-race", None);
        assert!(change.adds.is_empty() && change.masked.is_empty(), "{change:?}");
        assert_eq!([gaps(&change.removes), gaps(&change.keeps)], [[removed], [kept]]);
    }
}

#[test]
fn a_bounded_search_removes_nothing() {
    let (change, _) = compared("overwrites_isr: image > mine", "isr-race", Some(5_000));
    assert!(change.removes.is_empty() && change.bounded == ["isr-race"], "{change:?}");
}

#[test]
fn a_gap_in_other_words_is_neither_added_nor_removed() {
    let (change, _) = compared("overwrites_isr: image + 1 > mine", "deletion", None);
    assert!(change.adds.is_empty() && change.removes.is_empty(), "{change:?}");
    assert_eq!(change.masked, ["deletion"]);
}

#[test]
fn a_stall_and_a_loss_outside_the_guarantee_are_additions_too() {
    for (rule, scenario, property) in [
        ("joins: false", "lag", "can-settle"),
        ("eligible_after: false", "fenced-power", "data-loss"),
    ] {
        let (change, _) = compared(rule, scenario, None);
        assert!(change.adds.iter().any(|added| added.property == property), "{change:?}");
    }
}

#[test]
fn a_changed_file_is_compared_and_its_addition_recorded() {
    let folder = tempdir().expect("a folder");
    let file = r#"{"base": "kafka-4.x", "rules": ["advanced_hw: log_end"]}"#;
    fs::write(folder.path().join("mine.json"), file).expect("a file");
    let check = |flag| run_in(folder.path(), "check", &["run", "--protocol=mine.json", flag]);
    let ran = check("--record=out");
    assert_eq!(ran.code, Some(exit::VIOLATION), "{}", ran.err);
    assert!(unwrapped(&ran.out).starts_with("Your change ADDS violations"), "{}", ran.out);
    assert!(ran.out.contains("recorded to out/"), "{}", ran.out);
    let document: Value = serde_json::from_str(&check("--format=json").out).expect("JSON");
    let adds = document["change"]["adds"].as_array().expect("a list");
    assert!(adds.iter().any(|added| added["property"] == LOSS), "{adds:?}");
}

#[test]
#[ignore = "slow"]
fn walks_find_what_a_change_adds_in_a_large_cluster_and_close_no_needless_gap() {
    let folder = tempdir().unwrap();
    let rule = "--rule=hw_may_move: isr >= min_isr or isr + isr > replicas";
    let flags = ["run", "--protocol=kafka-4.x", rule, "--max-states=1500", "--record=out"];
    let ran = run_in(folder.path(), "check", &flags);

    assert_eq!(ran.code, Some(exit::VIOLATION), "{}", ran.err);
    assert!(unwrapped(&ran.out).contains("A random walk found these steps"), "{}", ran.out);
    assert!(!ran.out.contains("replicas_object"), "{}", ran.out);
}
