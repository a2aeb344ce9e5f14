//! Each command runs, and none passes without having checked something.

use std::fs;

use klog_model::fault::Fault;
use klog_trace::Trace;
use serde_json::Value;

use crate::support::{exit, read, run, unwrapped};

const WITH_A_RECORD: &str = "traces/conform/truncate-to-hw-corrected.jsonl";
const WITHOUT_A_RECORD: &str = "traces/conform/one-crash-isr-shrunk.jsonl";

#[track_caller]
fn expect(line: &str, code: i32, words: &str) {
    let ran = run("xtask", &line.split(' ').collect::<Vec<_>>());
    let printed = unwrapped(&format!("{}{}", ran.out, ran.err));
    assert!(ran.code == Some(code) && printed.contains(words), "{:?}: {printed}", ran.code);
}

#[test]
fn crash_points_need_a_write() {
    expect(&format!("crash-points {WITH_A_RECORD}"), exit::OK, ", 0 failed");
    expect(&format!("crash-points {WITHOUT_A_RECORD}"), exit::VACUOUS, "no broker has a record");
}

#[test]
#[ignore = "slow"]
fn corrupt_needs_a_trace_that_replays_before_it_is_altered() {
    expect(&format!("corrupt {WITHOUT_A_RECORD}"), exit::OK, "rejected");

    let mut trace = Trace::parse(&read(WITHOUT_A_RECORD)).unwrap();
    trace.start.brokers.values_mut().for_each(|view| view.hw_checkpoint += 9);
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("x.jsonl"), trace.to_text()).unwrap();
    let line = format!("corrupt {}", folder.path().display());
    expect(&line, exit::VACUOUS, "even without a change");
}

#[test]
fn rule_mutants_kills_those_of_one_rule() {
    expect("rule-mutants --rule raised", exit::OK, "11 killed");
}

#[test]
fn any_failures_says_how_many_failures_each_fault_takes() {
    let total = "1 of 1 known faults are caught: 1 by any one failure, and 0 more by any two.";
    expect("any-failures acknowledge-on-append", exit::OK, total);
    expect("any-failures no-such-fault", exit::BAD_INPUT, "no-such-fault");
}

#[test]
#[ignore = "slow"]
fn both_engines_agree_on_every_fault_that_stateright_can_express() {
    let ran = run("xtask", &["cross-check"]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
    let numbers: Vec<usize> = ran.out.split_whitespace().flat_map(str::parse).collect();
    let [agreed, faults, violating, ..] = numbers[..] else { panic!("{}", ran.out) };
    assert_eq!(faults, Fault::ALL.len());
    // Four faults cannot be expressed, and these two have no finite state space.
    let endless = "alter-partition-unchecked-partition-epoch, join-isr-at-hw-while-fenced\n";
    assert!(ran.out.ends_with(endless), "{}", ran.out);
    assert!(agreed + 6 == faults && violating >= 19, "{}", ran.out);
}
