//! `--failures N` on the command line.

use klog_support::{CommandResult, exit, run, unwrapped};

fn check(arguments: &[&str]) -> CommandResult {
    run("check", arguments)
}

#[test]
#[ignore = "slow"]
fn every_search_is_listed_with_what_is_exempt_and_excluded() {
    let ran = check(&[
        "run",
        "--failures",
        "2",
        "--records",
        "1",
        "--min-isr",
        "2",
        "--shutdowns=0",
        "-v",
    ]);
    let text = unwrapped(&ran.out);
    assert_eq!(text.matches(" exhausted ").count(), 8, "{text}");
    for said in [
        "any 2 failures, no shutdowns",
        "Some record was outside the guarantee in",
        "Progress was not checked",
        "Not searched: shutdowns; lag checks with clock jumps",
    ] {
        assert!(text.contains(said), "{said}: {text}");
    }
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
fn find_searches_every_kind() {
    let find = |failures| {
        check(&["find", "controller.leader = b2", "--failures", failures, "--records", "0"]).code
    };
    assert_eq!((find("0"), find("1")), (Some(exit::NOT_FOUND), Some(exit::OK)));
}

#[test]
fn a_limit_on_the_sends_leaves_the_other_failures() {
    let ran = check(&["run", "--failures", "1", "--brokers", "1", "--sends", "3", "-v"]);
    assert!(ran.out.contains("These steps need: 1 power loss."), "{}", ran.out);
}

#[test]
fn a_violation_does_not_hide_what_was_not_searched() {
    let ran =
        check(&["run", "--failures", "1", "--protocol", "kafka-0.10", "--max-states=8000", "-v"]);
    let text = unwrapped(&ran.out);
    assert!(text.contains("VIOLATED, bounded by states"), "{text}");
    assert!(text.contains("may violate other properties"), "{text}");
}

#[test]
fn a_checkpoint_needs_a_single_search() {
    let ran = check(&["run", "--failures", "1", "--checkpoint", "unused"]);
    assert!(
        ran.code == Some(exit::BAD_INPUT) && ran.err.contains("--clock slow --sends 0"),
        "{}",
        ran.err
    );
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

#[test]
#[ignore = "slow"]
fn an_earlier_attempt_that_survives_is_no_lost_copy() {
    for failures in ["--records 2 --power-losses 1 --fences 1", "--records 1 --power-losses 2"] {
        let command = format!("run --sends 2 {failures} --property one-copy-suffices");
        let ran = check(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(ran.code, Some(exit::OK), "{}", ran.out);
    }
}
