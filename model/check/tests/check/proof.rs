//! `check prove` as a user runs it. The ignored tests need cvc5 and z3.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use tempfile::tempdir;

use klog_support::{CommandResult, binary, exit, installed, run, run_in, unwrapped};

/// Runs `check prove`. Checks its exit code, and that it prints each of `parts`.
fn assert_answers(args: &[&str], code: i32, parts: &[&str]) {
    let ran = run("check", &[&["prove"], args].concat());
    assert_eq!(ran.code, Some(code), "{args:?}: {}{}", ran.out, ran.err);
    let text = unwrapped(&(ran.out + &ran.err));
    for part in parts {
        assert!(text.contains(part), "{args:?}: no {part:?} in {text}");
    }
}

fn without_a_solver(args: &[&str]) -> CommandResult {
    let output = installed(binary("check")).env("PATH", "/nowhere").args(args).output();
    CommandResult::from(output.unwrap())
}

#[test]
fn without_a_solver_one_line_says_what_to_install() {
    let ran = without_a_solver(&["prove"]);
    assert_eq!((ran.code, ran.err.lines().count()), (Some(exit::BAD_INPUT), 1), "{}", ran.err);
    assert!(ran.err.contains("install cvc5"), "{}", ran.err);
}

#[test]
#[ignore = "slow"]
fn the_tie_runs_without_a_solver() {
    let ran = without_a_solver(&["prove", "--tie", "unclean"]);
    assert!(ran.out.starts_with("TIED") && !ran.out.contains("left out"), "{}", ran.out);
    let (_, untaken) = ran.out.split_once("Not taken:").expect("one scenario lacks some steps");
    assert!(untaken.contains("retry") && !untaken.contains("elect_uncleanly"), "{untaken}");
}

#[test]
#[ignore = "slow"]
fn only_a_plain_unsat_counts() {
    let folder = tempdir().unwrap();
    // Each mock solver answers every query with its shell script.
    for (name, script, code, said) in [
        ("unsure", "echo unknown", exit::NOT_PROVED, "the solver gave up"),
        ("confused", "echo '(error)'; echo unsat", exit::BAD_INPUT, "(error)"),
        ("dead", "exit 9", exit::BAD_INPUT, "failed"),
        (
            "chatty",
            "head -c 200000 /dev/zero >&2; echo unknown",
            exit::NOT_PROVED,
            "the solver gave up",
        ),
    ] {
        assert_answers(
            &["--solver", &mock_solver(&folder.path().join(name), script)],
            code,
            &[said],
        );
    }
}

#[test]
fn only_klog_itself_is_specified_with_epoch_starts() {
    assert_answers(&["--list"], exit::OK, &["record_start", "elect_valid_log", "nothing-returns"]);
    let listed = run("check", &["prove", "--list", "--fault", "KIP-101"]).out;
    assert!(listed.contains("become_leader") && !listed.contains("record_start"), "{listed}");
}

/// Writes a program that claims to be Z3, and runs `script` for any query. Returns its path.
fn mock_solver(path: &Path, script: &str) -> String {
    let version = "[ $1 = --version ] && echo Z3 version 4 && exit";
    fs::write(path, format!("#!/bin/sh\n{version}\n{script}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn fixes_that_the_solver_does_not_prove_do_not_pass() {
    let folder = tempdir().unwrap();
    let solver = mock_solver(&folder.path().join("unsure"), "echo unknown");
    assert_answers(
        &["--fixes", "--solver", &solver],
        exit::NOT_PROVED,
        &["NOT PROVED", "the solver gave up"],
    );
}

#[test]
#[ignore = "slow"]
fn a_solver_that_hangs_is_killed() {
    let folder = tempdir().unwrap();
    let solver = mock_solver(&folder.path().join("hanging"), "exec sleep 600");
    assert_answers(
        &["--solver", &solver, "--max-seconds", "1"],
        exit::NOT_PROVED,
        &["NOT PROVED", "the solver hung"],
    );
}

#[test]
#[ignore = "slow"]
fn an_export_is_never_mixed_with_another_or_made_of_an_unread_rule() {
    let folder = tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    assert_answers(
        &["--export", path, "--rule", "resent: now"],
        exit::BAD_INPUT,
        &["does not cover `resent"],
    );
    assert_answers(&["--export", path], exit::OK, &["unsat"]);
    assert_answers(&["--export", path], exit::BAD_INPUT, &["is not empty"]);
}

#[test]
#[ignore = "needs a solver"]
fn an_exported_obligation_is_false_exactly_under_the_fault() {
    let folder = tempdir().unwrap();
    for (protocol, verdict) in [("klog", "unsat\n"), ("klog+X6", "sat\n")] {
        run_in(folder.path(), "check", &["prove", "--protocol", protocol, "--export", protocol]);
        let file = folder.path().join(protocol).join("refuse_without_record.refusal-is-final.smt2");
        let said = Command::new("cvc5").arg("--finite-model-find").arg(file).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&said.stdout), verdict);
    }
}

#[test]
#[ignore = "needs a solver"]
fn a_changed_rule_is_proved_loses_or_is_not_proved() {
    assert_answers(
        &["--rule", "counts_for_hw: in_maximal", "--solver", "z3"],
        exit::OK,
        &["PROVED for any"],
    );
    assert_answers(
        &["--fault", "KIP-101"],
        exit::VIOLATION,
        &["LOSES a committed record", "become_follower breaks"],
    );
    assert_answers(
        &["--rule", "may_lead: is_active"],
        exit::VIOLATION,
        &["LOSES", "The proof fails"],
    );
    assert_answers(
        &["--rule", "flushed: 0"],
        exit::NOT_PROVED,
        &["NOT PROVED", "does not cover `flushed"],
    );
}

#[test]
#[ignore = "needs a solver"]
fn the_proof_names_kafkas_gaps() {
    assert_answers(
        &["--protocol", "kafka-4.x"],
        exit::VIOLATION,
        &["- X1 (", "- X2 (", "- X6 (", "- X7 ("],
    );
}

#[test]
#[ignore = "needs a solver"]
fn the_proof_holds_with_the_fixes_of_kafkas_gaps() {
    let verdicts =
        ["exhausted in re-elected", "proved X3", "proved X4", "proved X7", "start refuted"];
    assert_answers(&["--fixes"], exit::OK, &verdicts);
}

#[test]
#[ignore = "slow"]
fn every_obligation_is_exported() {
    let folder = tempdir().expect("a folder");
    let out = run_in(folder.path(), "check", &["prove", "--export", "proof"]).out;
    let count = out.strip_prefix("Wrote ").and_then(|after| after.split(' ').next()).expect(&out);
    let files = fs::read_dir(folder.path().join("proof")).expect("the export").count();
    assert_eq!(files.to_string(), count);
    assert!(files >= 900, "{out}");
}
