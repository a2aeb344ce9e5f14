//! A pass of `check` means a pass: a planted loss, a check without a subject and a search that was
//! cut short all fail, in every format. Beside each stands a near miss that passes.

use klog_model::fault::Fault;
use klog_trace::bounds::Budget;
use serde_json::Value;

use klog_support::{CommandResult, exit, run, sized, unwrapped};

fn check(line: &str) -> CommandResult {
    run("check", &line.split(' ').collect::<Vec<_>>())
}

/// Checks the exit code, and that the output or the error contains `words`, across line breaks too.
#[track_caller]
fn assert_says(ran: &CommandResult, code: i32, words: &str) {
    let text = format!("{}{}", ran.out, ran.err);
    assert!(ran.code == Some(code) && unwrapped(&text).contains(words), "{:?}\n{text}", ran.code);
}

fn document(line: &str) -> Value {
    let ran = check(&format!("{line} --format json"));
    serde_json::from_str(&ran.out).expect(&ran.err)
}

#[test]
fn every_format_of_a_run_gives_the_same_verdict() {
    for (flags, code, result) in [
        ("--records 1 --crashes 1", exit::OK, "passed"),
        ("--records 1 --crashes 1 --fault acknowledge-on-append", exit::VIOLATION, "violated"),
        ("--records 1 --moves 1 --acks 1", exit::LOSS_OUTSIDE_GUARANTEE, "lost"),
        ("--records 0 --crashes 1", exit::VACUOUS, "vacuous"),
        ("--brokers 1 --moves 1", exit::VACUOUS, "vacuous"),
        ("--records 0 --crashes 1 --property committed-survives", exit::VACUOUS, "vacuous"),
        ("--records 1 --crashes 1 --max-states 5", exit::INCOMPLETE, "incomplete"),
    ] {
        let written = |format| {
            let ran = check(&format!("run {flags} --format {format}"));
            assert_eq!(ran.code, Some(code), "{flags}: {}", ran.out);
            ran.out
        };
        let passes = code == exit::OK;
        assert_eq!(written("human").contains("no record can be lost"), passes, "{flags}");
        assert!(
            written("json").contains(&format!("\"result\": \"{result}\",\n  \"exit\": {code}"))
        );
        let last: Value = serde_json::from_str(written("jsonl").lines().last().unwrap()).unwrap();
        assert_eq!(last["result"], result, "{flags}");
        assert_eq!(written("junit").contains("<failure "), !passes, "{flags}");
        assert_eq!(written("github").contains("::error "), !passes, "{flags}");
    }
}

#[test]
#[ignore = "slow"]
fn a_sweep_leaves_out_a_scenario_whose_failure_the_flags_rule_out_and_says_so() {
    // The walks find no violation of this property.
    let line = "run --fault obey-any-leader --max-states 5 --property hw-in-log";
    let searches_a_lag = |line: &str| {
        document(line)["runs"].as_array().unwrap().iter().any(|run| run["scenario"] == "isr-race")
    };
    assert!(searches_a_lag(line));
    assert!(!check(line).out.contains("NOT tried"));

    let line = format!("{line} --clock exact --verbose");
    assert!(!searches_a_lag(&line));
    let text = unwrapped(&check(&line).out);
    let (_, left_out) = text.split_once("NOT tried with your sizes").expect(&text);
    assert!(left_out.contains("isr-race"), "{text}");
}

#[test]
fn only_one_scenario_lacks_a_write() {
    let mut scenarios = klog_search::scenario::scenarios();
    scenarios.retain(|scenario| scenario.bounds.records == 0);
    let names: Vec<_> = scenarios.iter().map(|scenario| scenario.name).collect();
    assert_eq!(names, ["reassign-twice"]);
}

#[test]
fn a_pass_names_the_failures_that_were_tried() {
    for kind in Budget::ALL.into_iter().filter(|kind| *kind != Budget::Sends) {
        let flag = kind.label().to_lowercase().replace(' ', "-");
        let clock = if flag.starts_with("clock") { "exact" } else { "slow" };
        let ran = check(&format!("run --records 1 --min-isr 2 --clock {clock} --{flag} 1"));
        let singular = klog_search::text::counted(1, kind.label());
        assert_says(&ran, exit::OK, &format!("no record can be lost with up to {singular}."));
    }
}

#[test]
#[ignore = "slow"]
fn a_proof_passes_no_rules_that_acknowledge_nothing() {
    assert_says(&check("prove --rule admits:refuse"), exit::VACUOUS, "VACUOUS");
    assert_says(&check("prove --rule advanced_hw:hw"), exit::NOT_PROVED, "No write succeeds");
    assert_says(&check("prove --tie wrong-disk"), exit::BAD_INPUT, "the proof has no wrong disks");
}

/// The limit keeps the searches short. Each must have the size, and must have met a failure.
#[test]
#[ignore = "slow"]
fn every_fault_meets_failures_whichever_size_is_given() {
    let faults = Fault::ALL.iter().filter(|fault| fault.info().caught.hit().is_some());
    for fault in faults.step_by(sized(30, 1)) {
        for (size, value) in [("brokers", 3), ("records", 1), ("min-isr", 2)] {
            let line = format!("run --fault {} --{size} {value}", fault.info().name);
            let document = document(&format!("{line} --max-states 400 --threads 1"));
            assert_ne!(document["exit"], exit::OK, "{line}");
            let runs = document["runs"].as_array().unwrap();
            assert!(runs.iter().all(|run| run["bounds"][size.replace('-', "_")] == value));
            assert!(runs[0]["tried"].as_array().unwrap().contains(&"crash".into()), "{line}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_search_ends_soon_after_a_violation_unless_the_rest_is_wanted() {
    let line = "run --protocol fluss-0.9 --brokers 3 --min-isr 2 --records 1 --crashes 3 \
                --max-states 600000";
    for flags in ["--threads 1", "--engine timely", "--engine stateright", "--progress"] {
        let ran = check(&format!("{line} {flags}"));
        assert_says(&ran, exit::VIOLATION, "so v1 is LOST");
    }

    // No search could exhaust this, so the command returns only because it ends early.
    let endless =
        line.replace("--crashes 3", "--crashes 9 --power-losses 9").replace("600000", "2000000000");
    assert_says(&check(&format!("{endless} --engine explicit")), exit::VIOLATION, "is LOST");

    assert_says(&check(&format!("{line} --verbose")), exit::VIOLATION, "bounded by states");
    assert_eq!(document(line)["runs"][0]["bounded_by"], "states");
}
