//! Runs the transcripts in `tests/transcripts/`: commands, their exit codes and their output.
//!
//! The commands of `NAME.trycmd` run in the folder `NAME.in` if there is one, and otherwise in this
//! package's folder. They must write no files. `check.sh` starts each of them.
//! Each file in `slow/` needs a test of its own here.

use klog_support::{binary, root};

fn run(pattern: &str) {
    let programs = binary("check").parent().expect("a folder");
    trycmd::TestCases::new()
        .register_bin("check", root().join("model/check/tests/transcripts/check.sh"))
        .env("PROGRAMS", programs.to_str().expect("UTF-8"))
        .case(format!("tests/transcripts/{pattern}.trycmd"))
        .run();
}

#[test]
fn quick() {
    run("*");
}

#[test]
#[ignore = "slow"]
fn slow_config() {
    run("slow/config");
}

#[test]
#[ignore = "slow"]
fn slow_gate() {
    run("slow/gate");
}

#[test]
#[ignore = "slow"]
fn slow_searches() {
    run("slow/searches");
}

#[test]
#[ignore = "slow"]
fn slow_sweeps() {
    run("slow/sweeps");
}
