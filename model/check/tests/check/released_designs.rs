//! Gives `check` the suite, the protocol file and the traces of the releases.

use klog_support::{exit, files, run};

#[test]
fn a_released_suite_has_its_expected_results() {
    let result = run("check", &["suite", "tests/released/d1216bd/suite.json"]);
    assert_eq!(result.code, Some(exit::OK), "{}{}", result.out, result.err);
    assert_eq!(result.out.matches("as expected:").count(), 3, "{}", result.out);
}

#[test]
fn a_released_protocol_keeps_its_faults_and_its_rules() {
    let file = "tests/released/a0cc7f3/protocol.json";
    let result = run("check", &["run", "--protocol", file, "--scenario", "one-crash"]);
    assert_eq!(result.code, Some(exit::VIOLATION), "{}{}", result.out, result.err);
    assert!(result.out.contains("+elect-last-known-leader+own:(follower_hw: leo)+"));
    assert_eq!(result.out.lines().last().unwrap().matches("+own:").count(), 6);
}

#[test]
#[ignore = "slow"]
fn every_released_trace_is_explained() {
    let mut traces = files(".jsonl");
    traces.retain(|file| file.starts_with("tests/released/") && file.contains("/traces/"));
    assert!(traces.len() > 20);

    for file in &traces {
        let result = run("check", &["explain", file]);
        assert_eq!(result.code, Some(exit::OK), "{file}: {}{}", result.out, result.err);
    }
}
