//! The protocol in a true stateright `ActorModel`: its answer, its trace, and its verdicts.
//!
//! The tests run the example programs `actor_model` and `cross_check`. The latter checks each
//! *fault*, which is a deliberately broken rule, with both stateright and our own engine.

use std::fs;

use klog_protocol::fault::Fault;

use crate::support::{exit, run};

/// Returns the words of a text that are numbers, in order.
fn numbers(text: &str) -> Vec<usize> {
    text.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

#[test]
fn stateright_finds_a_loss_without_epochs_and_none_with_them() {
    let ran = run("actor_model", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""));
    let [steps, states] = numbers(&ran.out)[..] else { panic!("{}", ran.out) };
    assert!(steps > 0 && states > 100_000, "{}", ran.out);
}

#[test]
fn its_loss_is_a_trace_from_which_the_real_code_diverges() {
    let recorded = run("cross_check", &["trace"]);
    assert_eq!((recorded.code, recorded.err.as_str()), (Some(exit::OK), ""));
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("loss.jsonl");
    fs::write(&file, recorded.out).expect("a file");
    let ran = run("conform", &["replay", "--verbose", file.to_str().expect("UTF-8")]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
    assert!(ran.out.contains("diverges as predicted"), "{}", ran.out);
}

#[test]
#[ignore = "slow"]
fn both_engines_agree_on_every_fault_that_stateright_can_express() {
    let ran = run("cross_check", &["faults"]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
    let [agreed, faults, violating, ..] = numbers(&ran.out)[..] else { panic!("{}", ran.out) };
    assert_eq!(faults, Fault::ALL.len());
    // Four faults cannot be expressed, and one has no finite state space.
    assert!(agreed + 5 >= faults && violating >= 19, "{}", ran.out);
}
