//! `check compare` shows the differences that affect a record, and what happens to that record.

use klog_support::{exit, run, unwrapped};

/// Runs `check compare`, and returns its output as one line.
fn compare(one: &str, other: &str, trace: &str) -> String {
    let result =
        run("check", &["compare", one, other, "--trace", &format!("traces/{trace}.jsonl")]);
    assert_eq!(result.code, Some(exit::OK), "{}", result.err);
    unwrapped(&result.out)
}

#[test]
fn a_skipped_restart_and_the_truncation_are_differences_and_a_broker_epoch_is_not() {
    let expected = [
        "kafka-0.10 and plain-isr first differ in step 6.",
        "Under kafka-0.10, b2 restarts before its session expires.",
        "Under plain-isr, this step is not possible.",
        "Their logs differ in step 7.",
        "Under kafka-0.10, b2 follows b1, and truncates v1 because its high watermark is 0.",
        "Under plain-isr, this step is not possible.",
        "Under kafka-0.10, the committed v1 is lost (truncate-to-hw).",
        "Under plain-isr, the committed v1 survives on b1 and b2.",
        "It cannot take step 6 (b2 restarts before its session expires), and skips it and 2 more.",
    ];
    let out = compare("kafka-0.10", "klog", "diverge/kip101-scenario-1");
    assert_eq!(out.trim(), expected.join(" "));
}

#[test]
fn the_last_states_are_printed_on_request() {
    let trace = "--trace=traces/diverge/without-epochs.jsonl";
    let out = run("check", &["compare", "klog+KIP-101", "klog", trace, "--verbose"]).out;
    assert_eq!(out.matches("\nat the end under plain-isr").count(), 2, "{out}");
}

#[test]
fn epochs_end_the_divergence_and_do_not_undo_a_power_loss() {
    let out = compare("kafka-0.10", "kafka-0.11", "diverge/kip101-scenario-2-as-told");
    assert!(out.starts_with("kafka-0.10 and kafka-0.11 first differ in step 18"), "{out}");
    for (phrase, times) in [
        ("b1 learns that epoch 0 ends at offset 1, and truncates v2", 1),
        ("the logs of b1 and b2 diverge at offset 1 (truncate-to-hw)", 1),
        ("Under kafka-0.11, the logs agree", 1),
        ("the committed v2 is lost", 2),
    ] {
        assert_eq!(out.matches(phrase).count(), times, "{phrase}: {out}");
    }
}

#[test]
fn an_incident_on_both_sides_is_not_called_agreement() {
    let out = compare("kafka-0.10", "kafka-2.1", "diverge/kip101-scenario-2");
    let harm = "the logs of b1 and b2 diverge at offset 0 (resume-epoch-after-restart)";
    assert!(out.starts_with("kafka-0.10 and kafka-2.1 behave the same in all 9 steps"), "{out}");
    assert!(out.contains("Both have the fault resume-epoch-after-restart; kafka-2.2"), "{out}");
    assert_eq!(out.matches(harm).count(), 2, "{out}");
}

#[test]
fn a_difference_that_matters_to_no_record_is_called_that() {
    let fault = "no-epoch-entry-without-records";
    let out = compare(&format!("klog+{fault}"), "klog", &format!("diverge/{fault}"));
    assert!(out.contains("differ in nothing that affects records"), "{out}");
    assert!(out.contains("Other fields differ from step 4 on"), "{out}");
}
