//! `.ci/run` runs every stage, and `--changed` those that a change can affect.

use std::fs;
use std::process::Command;

use crate::support::{CommandResult, files, read, root};

/// The exit code with which `.ci/run` fails.
const FAILED: i32 = 1;

/// Returns the stages in these arrays of `.ci/run`, each of which is written as `GATE=(a b c)`.
fn listed<'a>(script: &'a str, lists: &[&str]) -> Vec<&'a str> {
    let stages_of = |list: &&str| {
        let (_, rest) = script.split_once(&format!("\n{list}=(")).expect(list);
        rest.split_once(')').expect(list).0.split_whitespace()
    };
    sorted(lists.iter().flat_map(stages_of))
}

fn sorted<'a>(stages: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut stages: Vec<_> = stages.collect();
    stages.sort_unstable();
    stages
}

#[test]
fn every_stage_runs_in_the_gate_or_every_night() {
    let script = read(".ci/run");
    let defined = script.lines().filter_map(|line| line.strip_prefix("stage_")?.split('(').next());
    // `slow` stands for several stages.
    let defined = defined.filter(|stage| *stage != "slow");
    let lists = ["GATE", "THOROUGH", "LAST", "LONG"];
    assert_eq!(sorted(defined), listed(&script, &lists));

    // One workflow runs the gate, and the jobs of the nightly one run all other stages.
    assert!(read(".github/workflows/ci.yml").contains("- run: .ci/run\n"));
    let nightly = read(".github/workflows/nightly.yml");
    let jobs = nightly.lines().filter_map(|line| line.strip_prefix("          - "));
    let [_gate, other_lists @ ..] = lists;
    assert_eq!(sorted(jobs.flat_map(str::split_whitespace)), listed(&script, &other_lists));
}

/// Runs a command in a repository that has only the scripts. A stage does nothing there, and fails
/// if the variable `FAILS` names it.
fn with_empty_stages(command: &str) -> CommandResult {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join(".ci")).unwrap();
    for script in [".ci/run", ".ci/affected", ".ci/tools.sh"] {
        fs::copy(root().join(script), folder.path().join(script)).unwrap();
    }

    // Patch the copy: it fetches nothing, and where it would call a stage it only compares that
    // stage's name with `FAILS`.
    let script = read(".ci/run").replace("run cargo fetch", ":");
    let script = script.replace(r#""stage_${named[0]}""#, r"[[ ${named[0]} != ${FAILS:-} ]]");
    fs::write(folder.path().join(".ci/run"), script).unwrap();

    // `--changed` asks git what has changed, so the scripts need a commit.
    let commit = "git init -q && git add . && git -c user.name=CI -c user.email= commit -qm Start";
    let mut shell = Command::new("sh");
    shell.current_dir(folder.path()).env("GIT_CONFIG_GLOBAL", "/dev/null");
    shell.args(["-c", &format!("{commit} && {command}")]).output().unwrap().into()
}

/// Returns the stages that ran. The script ends with a table in which each has a row of the form
/// `SECONDS s  NAME`.
fn timed(ran: &CommandResult) -> Vec<&str> {
    sorted(ran.out.lines().filter_map(|line| line.split_once(" s  ")?.1.split(' ').next()))
}

/// Runs `.ci/run --changed` when only the file at `path` has changed.
fn after_an_edit_of(path: &str) -> CommandResult {
    with_empty_stages(&format!("mkdir -p $(dirname {path}) && touch {path} && .ci/run --changed"))
}

#[test]
#[ignore = "slow"]
fn a_failure_ends_the_gate_but_not_the_thorough_stages() {
    // `clippy` is the second stage of the gate, and nothing runs after its failure.
    let ran = with_empty_stages("FAILS=clippy .ci/run --all");
    assert_eq!((ran.code, timed(&ran)), (Some(FAILED), vec!["clippy", "format"]));

    // After a failure in `THOROUGH`, all other stages still run.
    let script = read(".ci/run");
    for stage in ["engine", "workflow"] {
        let ran = with_empty_stages(&format!("FAILS={stage} .ci/run --all"));
        assert_eq!(timed(&ran), listed(&script, &["GATE", "THOROUGH", "LAST"]));
        assert_eq!(ran.code, Some(FAILED));
        assert!(ran.err.ends_with(&format!("FAILED: .ci/run {stage}\n")), "{}", ran.err);
    }
}

#[test]
#[ignore = "slow"]
fn a_change_runs_the_stages_that_it_can_affect() {
    for (path, affected, unaffected) in [
        ("model/check/src/config/advice.rs", "slow-config", "slow-model"),
        ("impl/core/src/replica.rs", "mutants", "kafka"),
        ("model/src/rules.rs", "kafka", "brokers"),
        ("traces/src/legacy.rs", "conform", "engine"),
        ("model/engine/README.md", "rustdoc", "clippy"),
        ("tests/xtask/src/record.rs", "tasks", "engine"),
        ("docs/checking.md", "guides", "clippy"),
    ] {
        let ran = after_an_edit_of(path);
        assert!(timed(&ran).contains(&affected), "{path}: {}{}", ran.out, ran.err);
        assert!(!timed(&ran).contains(&unaffected), "{path}: {}", ran.out);
    }

    // An unknown file may affect any stage, and a run without any change does not pass.
    assert_eq!(timed(&after_an_edit_of("unknown")), timed(&with_empty_stages(".ci/run --all")));
    assert_eq!(with_empty_stages(".ci/run --changed").code, Some(FAILED), "nothing was checked");
}

#[test]
fn a_stage_runs_each_test_target_that_cargo_test_leaves_out() {
    let script = read(".ci/run");
    let manifests: String = files("/Cargo.toml").iter().map(|file| read(file)).collect();
    let targets = manifests.split("[[test]]\nname = \"").skip(1);
    let tables = targets.filter_map(|rest| rest.split("\n\n").next());
    let left_out = tables.filter(|table| table.contains("test = false"));
    let names: Vec<_> = left_out.filter_map(|table| table.split('"').next()).collect();
    assert!(names.contains(&"server"), "{names:?}");

    for name in names {
        let flag = ["--test", name];
        let words: Vec<_> = script.split_whitespace().collect();
        assert!(words.windows(2).any(|pair| pair == flag), "no stage has `--test {name}`");
    }
}
