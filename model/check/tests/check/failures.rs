//! `--failures N` on the command line.

use klog_support::{CommandResult, exit, run};

fn check(arguments: &[&str]) -> CommandResult {
    run("check", arguments)
}

#[test]
fn a_violation_names_its_failures_and_repeats_without_the_total() {
    let ran = check(&[
        "run",
        "--failures",
        "2",
        "--records",
        "1",
        "--min-isr",
        "2",
        "--fault",
        "truncate-to-hw",
        "--property",
        "committed-survives",
        "--verbose",
    ]);
    assert_eq!(ran.code, Some(exit::VIOLATION), "{}", ran.out);
    assert!(ran.out.contains("These steps need: "), "{}", ran.out);
    let record = ran.out.lines().find(|line| line.starts_with("  record")).unwrap();
    let flags = record.split_whitespace().skip_while(|word| *word != "run");
    let flags: Vec<&str> = flags.take_while(|word| *word != "--record").collect();
    assert!(!flags.contains(&"--failures"), "{record}");
    let verdict = |out: &str| {
        let line = out.lines().find(|line| line.starts_with("VIOLATED"))?;
        Some(line.trim_end_matches(['.', ':']).to_owned())
    };
    assert_eq!(verdict(&check(&flags).out), verdict(&ran.out));
}

#[test]
#[ignore = "slow"]
fn the_code_agrees_with_the_model_after_any_failure() {
    let ran = run("conform", &["edges", "--failures", "1", "--min-isr", "2", "--every-state"]);
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    assert_eq!(ran.out.matches("differences 0").count(), 6, "{}", ran.out);
    let ran = run("conform", &["edges", "--failures", "1"]);
    assert!(ran.code == Some(exit::OK) && ran.out.starts_with("differences 0 in"), "{}", ran.out);
    assert!(ran.out.contains("It is assumed"), "{}", ran.out);
}

/// The exit code, and the step at which each search found a difference.
fn differences(fault: &str, more: &[&str]) -> (Option<i32>, Vec<String>) {
    let edges = ["edges", "--failures", "1", "--min-isr", "2", "--threads", "1", "--fault", fault];
    let ran = run("conform", &[&edges[..], more].concat());
    let lines = ran.err.lines().filter(|line| !line.contains("so far"));
    (ran.code, lines.map(str::to_owned).collect())
}

#[test]
#[ignore = "slow"]
fn a_difference_that_no_trace_shows_is_a_difference_too() {
    let (code, lines) = differences("serve-consumer-past-hw", &[]);
    assert!(
        code == Some(exit::NONCONFORMING) && lines.concat().contains("a replay will pass"),
        "{lines:?}"
    );
}

#[test]
#[ignore = "slow"]
fn the_distinct_steps_show_a_difference_as_all_edges_do() {
    let found = differences("truncate-to-hw", &[]);
    assert_ne!(found.0, Some(exit::OK));
    assert_eq!(found, differences("truncate-to-hw", &["--every-state"]));
}
