//! Invariants that a user states: their verdicts, their files, and the reductions that they break.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use klog_support::{CommandResult, exit, read, run, run_in, unwrapped};

const TWO: &str = "--brokers 2 --min-isr 2 --records 1";
const THREE: &str = "--brokers 3 --min-isr 2 --records 1";

/// Two brokers and one move, which violates the manual's `prefix` and no built-in property.
const ONE_MOVE: &str = "--records 1 --moves 1";

const IN_LOG: &str = "in-log: all broker: hw <= leo";

/// Returns the invariant that docs/invariants.md shows under this name.
fn of_manual(name: &str) -> String {
    let page = read("docs/invariants.md");
    let start = page.find(&format!("\n{name}: ")).expect(name);
    let paragraph = page[start..].split("\n\n").next().expect("a paragraph");
    unwrapped(paragraph.trim_end_matches('`'))
}

/// Runs `check run` with the words of `flags`, and then these arguments.
fn check(flags: &str, arguments: &[&str]) -> CommandResult {
    let words = ["run"].into_iter().chain(flags.split_whitespace());
    run("check", &words.chain(arguments.iter().copied()).collect::<Vec<_>>())
}

/// Checks one invariant alone. Returns the length of its counterexample, or `None` if it holds.
#[track_caller]
fn steps_under(invariant: &str, flags: &str, rules: &[&str]) -> Option<u64> {
    let mut arguments = vec!["--property", invariant, "--format", "json"];
    arguments.extend(rules.iter().flat_map(|rule| ["--rule", rule]));
    let ran = check(flags, &arguments);

    let document: Value = serde_json::from_str(&ran.out).expect(&ran.err);
    let runs = document["runs"].as_array().expect("runs").iter();
    let steps = runs.filter_map(|run| run["properties"][0]["steps"].as_u64()).min();
    let code = if steps.is_some() { exit::VIOLATION } else { exit::OK };
    assert_eq!(ran.code, Some(code), "{invariant} with {flags}: {}", document["answers"]);
    steps
}

#[track_caller]
fn steps(invariant: &str, flags: &str) -> Option<u64> {
    steps_under(invariant, flags, &[])
}

#[test]
fn a_follower_can_know_a_higher_hw_than_its_leader() {
    let invariant = of_manual("hw-behind");
    assert_eq!(steps(&invariant, ONE_MOVE), Some(9));
    assert_eq!(steps(&invariant, &format!("{THREE} --moves 1")), Some(12));
    assert_eq!(steps(&invariant, "--records 1 --lag-checks 1"), None);
}

#[test]
fn running_members_hold_every_committed_record() {
    let invariant = of_manual("members-complete");
    assert_eq!(steps(&invariant, &format!("{TWO} --power-losses 1")), None);
    assert_eq!(steps(&invariant, &format!("{THREE} --moves 1 --fault KIP-101")), Some(9));

    let of_any_member = invariant.replace("and b.life = up", "");
    assert_eq!(steps(&of_any_member, &format!("{TWO} --power-losses 1")), Some(5));
    assert_eq!(steps(&of_any_member, &format!("{THREE} --power-losses 1")), Some(8));
}

#[test]
fn a_leaders_hw_falls_where_the_built_in_property_says() {
    let invariant = of_manual("hw-grows");
    assert_eq!(steps(&invariant, &format!("{TWO} --crashes 1")), None);

    let falling = ["advanced_hw: candidate"];
    for flags in ["--records 1 --crashes 1", &format!("{THREE} --crashes 1")] {
        let expected = steps_under("leader-hw-monotone", flags, &falling);
        assert!(expected.is_some(), "{flags}");
        assert_eq!(steps_under(&invariant, flags, &falling), expected, "{flags}");
    }
}

#[test]
fn only_a_destroyed_copy_leaves_fewer_than_min_isr() {
    let invariant = of_manual("enough-copies");
    assert_eq!(steps(&invariant, &format!("{TWO} --crashes 1")), None);
    assert_eq!(steps(&invariant, &format!("{TWO} --power-losses 1")), Some(5));
    assert_eq!(steps(&invariant, &format!("{THREE} --crashes 1")), None);
    assert_eq!(steps(&invariant, &format!("{THREE} --crashes 1 --power-losses 1")), Some(8));
}

#[test]
fn a_follower_truncates_only_after_its_first_fetch() {
    let invariant = of_manual("prefix");
    assert_eq!(steps(&invariant, ONE_MOVE), Some(6));
    assert_eq!(steps(&invariant, &format!("{THREE} --moves 1")), Some(6));
    assert_eq!(steps(&invariant, "--records 1 --lag-checks 1"), None);
}

#[test]
#[ignore = "slow"]
fn the_invariants_have_their_verdicts_after_any_failure() {
    for cluster in [TWO, THREE] {
        let flags = format!("{cluster} --failures 1");
        assert_eq!(steps(&of_manual("members-complete"), &flags), None);
        assert_eq!(steps(&of_manual("hw-grows"), &flags), None);
    }
    assert_eq!(steps(&of_manual("enough-copies"), &format!("{THREE} --failures 1")), Some(7));
}

/// Each of these is false only in states that some reduction skips, or merges with others.
#[test]
fn no_reduction_hides_a_violation() {
    let lag = "--records 1 --lag-checks 1";
    for (invariant, flags) in [
        // Merged steps give a follower no metadata within its epoch.
        ("all broker: is = follower implies partition_epoch = 0", lag),
        ("b2.partition_epoch = old(b2.partition_epoch)", lag),
        // Symmetry reduction rebases partition epochs, and erases the progress of an outsider.
        ("controller.partition_epoch < 2", lag),
        ("b1.isr = {1} and b1.pending = none implies b1.followers[0].leo != 0", lag),
        ("b2.broker_epoch < 3", "--records 1 --crashes 1"),
        // The built-in search keeps completed produces, caches no verdict on them, and remembers
        // no acknowledgement.
        ("b1.waiting.len >= old(b1.waiting.len)", lag),
        ("b1.hw = 1 implies b1.waiting.len = 1", lag),
        ("acknowledged[0] = none", lag),
        // It renames the followers among four brokers.
        ("not b4.leads", "--brokers 4 --records 1 --moves 1"),
        // It memoizes a step of b2 whatever b3 holds.
        ("b2.leo > old(b2.leo) implies b3.leo = 0", "--brokers 3 --records 1"),
        ("b2.leo > old(b2.leo) implies b3.leo = 1", "--brokers 3 --records 1"),
    ] {
        let unreduced = steps(invariant, &format!("{flags} --no-symmetry --interleaving full"));
        assert!(unreduced.is_some(), "{invariant}");
        assert_eq!(steps(invariant, flags), unreduced, "{invariant}");
    }
}

#[test]
fn the_initial_state_is_checked_too() {
    let out = check(ONE_MOVE, &["--invariant", "b1.leo = 1"]).out;
    assert!(
        out.contains("Your invariant is VIOLATED: `b1.leo = 1` is false from the start"),
        "{out}"
    );
    assert_eq!(steps("old(b1.leo) = 1", ONE_MOVE), Some(0));
}

#[test]
fn invariants_are_checked_beside_the_built_in_properties() {
    let ran = check(&format!("{ONE_MOVE} --audit"), &["--invariant", IN_LOG]);
    let out = unwrapped(&ran.out);
    assert_eq!(ran.code, Some(exit::OK), "{out}");
    assert!(
        out.contains("every property holds") && out.contains("invariant in-log holds"),
        "{out}"
    );

    let ran = check(ONE_MOVE, &["--invariant", IN_LOG, "--invariant", &of_manual("prefix")]);
    let out = unwrapped(&ran.out);
    assert_eq!(ran.code, Some(exit::VIOLATION), "{out}");
    assert!(out.contains("is false for f = b1 and o = 0 after step 6."), "{out}");

    let ran =
        check("--protocol kafka-0.10 --records 1 --crashes 1 --moves 1", &["--invariant", IN_LOG]);
    assert!(ran.code == Some(exit::VIOLATION) && ran.out.contains("LOST"), "{}", ran.out);
}

#[test]
fn a_search_that_ends_early_or_tries_nothing_does_not_pass() {
    // The built-in search has fewer states than this, but the unreduced one has more.
    let unreduced = "all broker: partition_epoch < 9";
    let limited = "--records 1 --crashes 1 --max-states 4000";
    assert_eq!(check(&format!("{limited} --interleaving full"), &[]).code, Some(exit::OK));
    assert_eq!(check(limited, &["--invariant", unreduced]).code, Some(exit::INCOMPLETE));

    let without_writes = "--records 0 --moves 1";
    assert_eq!(check(without_writes, &["--property", IN_LOG]).code, Some(exit::VACUOUS));
}

#[test]
#[ignore = "slow"]
fn an_invariant_that_makes_the_search_endless_is_refused() {
    let rule = "joins: leo >= hw and leo >= epoch_start";
    let arguments = ["--rule", rule, "--invariant", "all broker: partition_epoch >= 0"];
    let ran = check("--brokers 3 --records 1 --fences 1", &arguments);
    assert!(ran.code == Some(exit::BAD_INPUT) && ran.err.contains("endless"), "{}", ran.err);
}

#[test]
fn every_format_reports_a_violation() {
    let invariant = of_manual("prefix");
    for (format, expected) in [
        ("json", "\"expression\": \"all broker f:"),
        ("jsonl", "\"judged\":\"failed\",\"row\":{\"id\":\"prefix\""),
        ("junit", "<testcase name=\"prefix\" classname=\"custom under klog\"><failure"),
        ("github", "::error title=custom under klog%3A prefix::violated at step 6"),
    ] {
        let ran = check(ONE_MOVE, &["--invariant", &invariant, "--format", format]);
        assert!(ran.code == Some(exit::VIOLATION) && ran.out.contains(expected), "{}", ran.out);
    }
}

#[test]
fn a_recorded_violation_is_explained_and_replayed() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let folder = folder.path().to_str().expect("UTF-8");
    // This one needs full interleaving, which its trace must then have too.
    let invariant = "quiet: b2.partition_epoch = old(b2.partition_epoch)";
    let ran = check("--records 1 --lag-checks 1", &["--property", invariant, "--record", folder]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::VIOLATION), ""));

    let file = format!("{folder}/one-crash-klog-quiet.jsonl");
    let explained = run("check", &["explain", &file]);
    assert_eq!((explained.code, explained.err.as_str()), (Some(exit::OK), ""));
    assert!(explained.out.contains("Your invariant quiet is VIOLATED"), "{}", explained.out);

    let replayed = run("conform", &["replay", &file]);
    assert_eq!(replayed.code, Some(exit::OK), "{}{}", replayed.out, replayed.err);
}

#[test]
fn a_typo_gets_a_caret() {
    let ran = check("", &["--invariant", "in-log: all broker: hv <= leo"]);
    let expected = "check: invalid invariant:\n\
        in-log: all broker: hv <= leo\n                    ^\n\
        unknown name `hv`; did you mean `hw`?\n";
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::BAD_INPUT), expected));
}

#[test]
fn what_would_leave_an_invariant_unchecked_is_refused() {
    for (flags, invariant, expected) in [
        ("--engine symbolic", IN_LOG, "only the levelwise engine"),
        ("--engine walks", IN_LOG, "only the levelwise engine"),
        ("--engine stateright", IN_LOG, "only the levelwise engine"),
        ("--resume nowhere", IN_LOG, "a search of its own"),
        ("--property logs-match", IN_LOG, "only `logs-match` would be checked"),
        ("--property in-lug", IN_LOG, "did you mean `in-log`?"),
        ("--invariant in_log:true", IN_LOG, "two invariants are called"),
        ("--brokers 2", "b3.hw = 0", "there is no b3"),
        ("", "logs-match: true", "is built in"),
    ] {
        let ran = check(flags, &["--invariant", invariant]);
        assert!(ran.code == Some(exit::BAD_INPUT) && ran.err.contains(expected), "{}", ran.err);
    }
}

fn write(folder: &Path, name: &str, content: &Value) {
    fs::write(folder.join(name), content.to_string()).expect("a file");
}

#[test]
fn a_protocol_file_carries_its_invariants() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let code = |invariant: &str, flags: &str| {
        write(folder.path(), "mine.json", &json!({"base": "klog", "invariants": [invariant]}));
        let line = format!("run --protocol mine.json {flags}");
        run_in(folder.path(), "check", &line.split_whitespace().collect::<Vec<_>>()).code
    };

    let prefix = of_manual("prefix");
    assert_eq!(code(IN_LOG, ONE_MOVE), Some(exit::OK));
    assert_eq!(code(&prefix, ONE_MOVE), Some(exit::VIOLATION));
    assert_eq!(code(&prefix, &format!("{ONE_MOVE} --property logs-match")), Some(exit::OK));
    assert_eq!(code("b1.hv = 0", ONE_MOVE), Some(exit::BAD_INPUT));
    // Without a failure, the file is checked in one scenario after another.
    assert_eq!(code(&prefix, "--property prefix"), Some(exit::VIOLATION));
}

#[test]
fn a_suite_expects_results_of_invariants() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let code = |mut row: Value| {
        row["bounds"] = json!({"records": 1, "moves": 1});
        write(folder.path(), "suite.json", &json!({"rows": [row]}));
        run_in(folder.path(), "check", &["suite", "suite.json"]).code.expect("it exits")
    };

    let both = json!([IN_LOG, of_manual("prefix")]);
    let violated =
        json!({"invariants": both, "property": "prefix", "expect": "violated", "steps": 6});
    assert_eq!(code(violated), exit::OK);
    assert_eq!(code(json!({"invariants": [IN_LOG], "expect": "holds"})), exit::OK);
    assert_eq!(code(json!({"property": "all broker: hw <= leo", "expect": "holds"})), exit::OK);

    assert_eq!(code(json!({"invariants": both, "expect": "holds"})), exit::UNEXPECTED);
    assert_eq!(
        code(json!({"property": "all broker: hw < leo", "expect": "holds"})),
        exit::UNEXPECTED
    );
    assert_eq!(code(json!({"invariants": ["b1.hv = 0"], "expect": "holds"})), exit::BAD_INPUT);
}
