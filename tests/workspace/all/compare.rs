//! `check compare` shows the differences that affect a record, and what happens to that record.

use crate::support::run;

/// Runs `check compare`, and returns its non-empty lines without indentation.
fn compare(one: &str, other: &str, trace: &str) -> Vec<String> {
    let result =
        run("check", &["compare", one, other, "--trace", &format!("traces/{trace}.jsonl")]);
    assert_eq!(result.code, Some(0), "{}", result.err);
    result.out.lines().map(|line| line.trim().to_owned()).filter(|line| !line.is_empty()).collect()
}

#[test]
fn a_skipped_restart_and_the_truncation_are_differences_and_a_broker_epoch_is_not() {
    let expected = [
        "kafka-0.10 and plain-isr diverge at step 6, b2 restarts and registers:",
        "kafka-0.10: b2 runs",
        "plain-isr: b2 is down",
        "their logs differ from step 7, b2 applies the next metadata record:",
        "kafka-0.10: b2 truncates its log to []",
        "kafka-0.10: b2 runs",
        "plain-isr: b2 keeps its log [e0:1]",
        "plain-isr: b2 is down",
        "under kafka-0.10:",
        "committed value 1 is lost (truncate-to-hw)",
        "under plain-isr:",
        "committed value 1 survives on b1 and b2",
        "step 6 (b2 restarts and registers) is not enabled and was skipped, with 2 more",
    ];
    assert_eq!(compare("kafka-0.10", "klog", "diverge/kip101-scenario-1"), expected);
}

#[test]
fn the_last_states_are_printed_on_request() {
    let trace = "--trace=traces/diverge/without-epochs.jsonl";
    let out = run("check", &["compare", "klog+KIP-101", "klog", trace, "--verbose"]).out;
    assert_eq!(out.matches("\nat the end under plain-isr").count(), 2, "{out}");
}

#[test]
fn epochs_end_the_divergence_and_do_not_undo_a_power_loss() {
    let lines = compare("kafka-0.10", "kafka-0.11", "diverge/kip101-scenario-2-as-told");
    assert!(lines[0].starts_with("kafka-0.10 and kafka-0.11 diverge at step 18"), "{lines:#?}");
    assert!(lines.contains(&"kafka-0.11: b1 truncates its log to [e0:1]".into()), "{lines:#?}");
    let count = |start: &str| lines.iter().filter(|line| line.starts_with(start)).count();
    assert_eq!(
        count("the logs of b1 and b2 diverge at offset 1 (truncate-to-hw)"),
        1,
        "{lines:#?}"
    );
    assert_eq!((count("the logs agree"), count("committed value 2 is lost")), (1, 2), "{lines:#?}");
}

#[test]
fn a_harm_on_both_sides_is_not_called_agreement() {
    let lines = compare("kafka-0.10", "kafka-2.0", "diverge/kip101-scenario-2");
    let first = "kafka-0.10 and kafka-2.0 behave the same in all 9 steps of this trace";
    let harm = "the logs of b1 and b2 diverge at offset 0 (resume-epoch-after-restart)";
    let last = "both have the fault resume-epoch-after-restart; kafka-2.1 is the first without it";
    assert_eq!([&lines[0], &lines[lines.len() - 1]], [first, last]);
    assert_eq!(lines.iter().filter(|line| *line == harm).count(), 2, "{lines:#?}");
}

#[test]
fn a_difference_that_matters_to_no_record_is_called_that() {
    let fault = "no-epoch-entry-without-records";
    let lines = compare(&format!("klog+{fault}"), "klog", &format!("diverge/{fault}"));
    assert!(lines[0].ends_with("differ in nothing that affects records"), "{lines:#?}");
    assert!(lines[2].contains(" epochs "), "{lines:#?}");
}
