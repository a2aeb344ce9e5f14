//! Invariants that a user states: their verdicts, their traces, and the reductions that they break.

use serde_json::Value;

use klog_support::{CommandResult, exit, read, run, unwrapped};

const TWO: &str = "--brokers 2 --min-isr 2 --records 1";
const THREE: &str = "--brokers 3 --min-isr 2 --records 1";

/// Two brokers and one move, which violates the manual's `prefix` and no built-in property.
const ONE_MOVE: &str = "--records 1 --moves 1";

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
