//! Gives `check` the traces of the releases.

use klog_support::{exit, files, run};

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
