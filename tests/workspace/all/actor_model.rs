//! The protocol in a true stateright `ActorModel`: its answer, its trace, and its verdicts.

use std::fs;

use klog_protocol::fault::Fault;

use crate::support::{read, run, unwrapped};

#[test]
fn stateright_finds_a_loss_without_epochs_and_none_with_them() {
    let ran = run("actor_model", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(0), ""));
    assert_eq!(ran.out.lines().count(), 2, "{}", ran.out);
    let results = unwrapped(&read("docs/results.md")).replace(',', "");
    for line in ran.out.lines() {
        assert!(results.contains(&line.replace(',', "")), "docs/results.md lacks: {line}");
    }
}

#[test]
fn its_loss_is_a_trace_from_which_the_real_code_diverges() {
    let recorded = run("cross_check", &["trace"]);
    assert_eq!((recorded.code, recorded.err.as_str()), (Some(0), ""));
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("loss.jsonl");
    fs::write(&file, recorded.out).expect("a file");
    let ran = run("conform", &["replay", "--verbose", file.to_str().expect("UTF-8")]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(0), ""), "{}", ran.out);
    assert!(ran.out.contains("diverges as predicted"), "{}", ran.out);
}

#[test]
#[ignore = "slow"]
fn both_engines_agree_on_every_fault_that_stateright_can_express() {
    let ran = run("cross_check", &["faults"]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(0), ""), "{}", ran.out);
    let verdict = ran.out.lines().next().expect("a verdict");
    assert!(verdict.ends_with(&format!(" of {} faults.", Fault::ALL.len())), "{verdict}");
    assert!(unwrapped(&read("docs/results.md")).contains(verdict), "{verdict}");
}
