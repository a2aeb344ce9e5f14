//! Each command runs, and none passes without having checked something.

use klog_model::fault::Fault;

use klog_support::{exit, run, unwrapped};

#[track_caller]
fn expect(line: &str, code: i32, words: &str) {
    let ran = run("xtask", &line.split(' ').collect::<Vec<_>>());
    let printed = unwrapped(&format!("{}{}", ran.out, ran.err));
    assert!(ran.code == Some(code) && printed.contains(words), "{:?}: {printed}", ran.code);
}

#[test]
fn rule_mutants_kills_those_of_one_rule() {
    expect("rule-mutants --rule raised", exit::OK, "11 killed");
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

#[test]
#[ignore = "slow"]
fn walks_catch_the_known_faults() {
    expect("walks", exit::OK, "faults are caught");
}
