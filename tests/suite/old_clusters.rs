//! Tests the rules for a partition that has had more leaders than it remembers (EP4 to EP6).

use klog_model::Protocol;
use klog_search::record::split_enabled;
use klog_search::system::System;
use klog_trace::{MetadataVersion, Trace};

use klog_support::{exit, read, run, sized, unwrapped};

/// Returns the exit code of `check run`, and its output on one line.
fn check_run(flags: &str) -> (Option<i32>, String) {
    let arguments: Vec<_> = ["run"].into_iter().chain(flags.split_whitespace()).collect();
    let ran = run("check", &arguments);
    (ran.code, unwrapped(&format!("{}{}", ran.out, ran.err)))
}

#[test]
fn a_trace_of_format_5_is_replayed_under_metadata_version_4() {
    let text = read("tests/released/8ba2680/traces/unclean-election.jsonl");
    let trace = Trace::parse(&text).unwrap();
    assert_eq!((trace.header.rule_set().metadata, trace.to_text()), (MetadataVersion::V4, text));
    assert!(klog_conform::replay(&trace).is_ok());

    let path: Vec<_> = trace.steps.iter().map(|step| step.action).collect();
    let system = System::new(Protocol::of_trace(&trace).unwrap(), &trace);
    let (_, skipped) = split_enabled(&system, &path);
    assert_eq!(skipped, []);
}

#[test]
#[ignore = "slow"]
fn only_the_former_rules_undo_a_forced_election() {
    let walks = "--engine walks --walks 20000 --brokers 2 --min-isr 1 --records 1 --acks 1 \
                 --fences 3 --power-losses 1 --forced-elections 2 --property forced-choice-stands";
    let (code, said) = check_run(&format!("{walks} --fault forgotten-epoch-start"));
    assert!(
        code == Some(exit::VIOLATION) && said.contains("an operator forces an election"),
        "{said}"
    );
    assert_eq!(check_run(walks).0, Some(exit::INCOMPLETE));
}

#[test]
#[ignore = "slow"]
fn only_the_former_rules_lose_a_last_copy_by_forgetting_a_start() {
    let walks = "--engine walks --walks 200000 --brokers 3 --min-isr 1 --records 3 --acks all \
                 --moves 8 --lag-checks 3 --power-losses 3 --kept-starts 1 \
                 --property one-copy-suffices";
    let (code, said) = check_run(&format!("{walks} --fault forgotten-epoch-start"));
    assert!(code == Some(exit::VIOLATION) && said.contains("although a copy survived"), "{said}");
    let walks = walks.replace("200000", sized("20000", "200000"));
    assert_eq!(check_run(&walks).0, Some(exit::INCOMPLETE));
}

#[test]
#[ignore = "slow"]
fn a_forced_election_is_searched_beside_any_failure() {
    let (code, said) = check_run("--brokers 2 --records 1 --failures 2 --forced-elections 1 -v");
    assert!(said.contains("with any 2 failures, and up to 1 forced election"), "{said}");
    assert!(
        code == Some(exit::LOSS_OUTSIDE_GUARANTEE) && said.contains("b2 is elected by force"),
        "{said}"
    );
}

#[test]
fn one_kept_start_is_enough() {
    let (code, said) = check_run("--brokers 2 --min-isr 1 --records 2 --moves 3 --kept-starts 1");
    assert!(code == Some(exit::OK) && said.contains("1 kept start"), "{said}");
}

#[test]
#[ignore = "slow"]
fn a_change_meets_every_scenario_with_few_kept_starts_too() {
    let (code, said) = check_run("--fault hw-under-min-isr --kept-starts 1");
    assert!(code == Some(exit::VIOLATION) && said.contains("1 kept start"), "{said}");
}

#[test]
fn bounds_on_elections_are_refused_where_they_cannot_apply() {
    for (flags, named) in [
        ("--kept-starts 0", "--kept-starts"),
        ("--kept-starts 1 --protocol plain-isr", "epoch starts"),
        ("--forced-elections 1 --protocol kafka-3.9", "forced elections"),
    ] {
        let (code, said) = check_run(flags);
        assert!(code == Some(exit::BAD_INPUT) && said.contains(named), "{flags}: {said}");
    }
}
