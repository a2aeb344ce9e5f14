//! A pass of `check` means a pass: a planted loss, a check without a subject and a search that was
//! cut short all fail, in every format. Beside each stands a near miss that passes.

use std::fs;

use klog_model::fault::Fault;
use klog_trace::bounds::Budget;
use serde_json::{Value, json};
use tempfile::tempdir;

use klog_support::{CommandResult, exit, run, run_in, unwrapped};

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

/// Runs a command in a folder that has `file.json`.
fn with_file(content: &Value, line: &str) -> CommandResult {
    let folder = tempdir().unwrap();
    fs::write(folder.path().join("file.json"), content.to_string()).unwrap();
    run_in(folder.path(), "check", &line.split(' ').collect::<Vec<_>>())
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
fn a_run_in_which_no_write_succeeds_is_vacuous() {
    for flags in [
        "--failures 1 --min-isr 2",
        "--failures 1 --min-isr 2 --property committed-survives",
        "--crashes 1 --property acknowledged-survives",
        "--crashes 1 --property data-loss",
        "--crashes 1 --property can-settle",
        "--crashes 1 --engine stateright",
        "--crashes 1 --engine timely",
        "--crashes 1 --sends 2",
        "--crashes 1 --brokers 1",
        "--crashes 1 --brokers 1 --sends 2",
    ] {
        // The sentence begins with either `W` or `w`.
        assert_says(&check(&format!("run --records 1 {flags}")), exit::OK, "ithin these bounds");
        let refusing = check(&format!("run --records 1 {flags} --rule admits:refuse"));
        assert_says(&refusing, exit::VACUOUS, "VACUOUS: no write");
        assert!(!refusing.out.contains("holds"), "{}", refusing.out);
    }
    for acks in [0, 1] {
        assert_says(
            &check(&format!("run --acks {acks} --records 1")),
            exit::OK,
            "Within these bounds",
        );
        assert_says(
            &check(&format!("run --acks {acks} --records 0")),
            exit::VACUOUS,
            "VACUOUS: no write",
        );
    }
}

#[test]
fn only_one_scenario_may_lack_a_write_and_it_claims_nothing_about_a_loss() {
    let mut scenarios = klog_search::scenario::scenarios();
    scenarios.retain(|scenario| scenario.bounds.records == 0);
    let names: Vec<_> = scenarios.iter().map(|scenario| scenario.name).collect();
    assert_eq!(names, ["reassign-twice"]);
    let ran = check("run --scenario reassign-twice");
    assert_says(&ran, exit::OK, "checks only the metadata");
    assert!(!ran.out.contains("can be lost"), "{}", ran.out);
    for near_miss in ["reassign --records 0", "reassign-twice --records 1 --rule admits:refuse"] {
        assert_says(&check(&format!("run --scenario {near_miss}")), exit::VACUOUS, "VACUOUS");
    }
}

#[test]
fn a_requested_failure_must_happen() {
    // Each row has flags under which a requested failure cannot happen, the name of that failure,
    // and nearly the same flags, which pass.
    for (flags, absent, remedy) in [
        ("--moves 1 --brokers 1", "moves", "--moves 1"),
        ("--moves 1 --leader-epochs 1", "moves", "--moves 1 --leader-epochs 2"),
        ("--scenario one-crash --brokers 1", "moves", "--scenario one-crash --brokers 1 --moves 0"),
        ("--wrong-disks 1", "wrong disks", "--wrong-disks 1 --crashes 1"),
        ("--failures 0 --crashes 1", "crashes", "--failures 0"),
        (
            "--failures 1 --min-isr 2 --clock-jumps 1 --clock slow",
            "clock jumps",
            "--failures 1 --min-isr 2 --clock-jumps 1",
        ),
    ] {
        let vacuous = format!("VACUOUS: the requested {absent} cannot happen");
        assert_says(&check(&format!("run --records 1 {flags}")), exit::VACUOUS, &vacuous);
        assert_says(&check(&format!("run --records 1 {remedy}")), exit::OK, "Within these bounds");
    }
    let ran = check("run --records 1 --crashes 1 --sends 2 --wrong-disks 1");
    assert_says(&ran, exit::OK, "1 wrong disk");
    assert_says(&check("run --moves 1 --sends 2 --acks 1"), exit::BAD_INPUT, "always has acks=all");
}

#[test]
fn a_property_does_not_pass_without_what_it_is_about() {
    for (flags, remedy) in [
        ("acknowledged-survives --acks 1", "--acks all"),
        ("no-duplicates", "--sends 2"),
        ("no-gaps", "--sends 2"),
        ("no-false-alarm --crashes 1 --rule=hw_at_restart:0", "--wrong-disks 0"),
        ("known-committed-kept --crashes 1 --rule=hw_at_restart:0", "--wrong-disks 1"),
        ("dispute-loses-nothing --crashes 1", "--wrong-disks 1"),
    ] {
        let line = format!("run --records 1 --property {flags}");
        assert_says(&check(&line), exit::VACUOUS, &format!("nothing to check without {remedy}"));
        assert_says(&check(&format!("{line} {remedy}")), exit::OK, "holds");
    }
    let swept = check("run --fault KIP-101 --acks 1 --property acknowledged-survives");
    assert_says(&swept, exit::BAD_INPUT, "add --acks all");
    let uncommitted = check("run --failures 0 --acks 1 --rule advanced_hw:hw");
    assert_says(&uncommitted, exit::VACUOUS, "no write is committed");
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
    for (flags, failures) in [
        ("--brokers 3", "while NOTHING fails."),
        ("--crashes 1 --leader-epochs 1", "with up to 1 crash, as long as the leader NEVER"),
        ("--sends 2", "with up to 1 retry."),
        ("--protocol kafka-4.x", "with up to 1 move and 1 crash."),
        ("--failures 1 --min-isr 2", "with any 1 failure."),
        ("--failures 1 --power-losses 0", "with any 1 failure except power losses."),
    ] {
        assert_says(&check(&format!("run {flags}")), exit::OK, &format!("can be lost {failures}"));
    }
}

#[test]
fn a_loss_outside_the_guarantee_clears_the_rules_only_as_far_as_was_searched() {
    let ran = check("run --failures 1 --brokers 1");
    assert_says(
        &ran,
        exit::LOSS_OUTSIDE_GUARANTEE,
        "Its shortest loss, like every other, is outside the guarantee",
    );
    assert_says(
        &ran,
        exit::LOSS_OUTSIDE_GUARANTEE,
        "The rules are not at fault: a power loss destroys the only copy",
    );
    let cut = check("run --failures 1 --acks 1 --max-depth 8");
    assert_says(&cut, exit::LOSS_OUTSIDE_GUARANTEE, "No violation found so far");
    assert!(!cut.out.contains("holds") && !cut.out.contains("exhausted"), "{}", cut.out);
    assert_says(
        &check("run --scenario both-lose-power -v"),
        exit::OK,
        "provokes this loss on purpose",
    );
    let changed = check("run --scenario shutdown --fault KIP-101 --property data-loss");
    assert_says(
        &changed,
        exit::LOSS_OUTSIDE_GUARANTEE,
        "Unchanged, plain-isr has no such loss here.",
    );
}

#[test]
fn junit_skips_a_witness_that_cannot_happen() {
    let xml = check("run --records 1 --crashes 1 --format junit").out;
    let is_skipped = |name| {
        let case = xml.lines().find(|line| line.contains(&format!("name=\"{name}\"")));
        case.unwrap().contains("<skipped")
    };
    assert_eq!(["reassigned", "acknowledged", "data-loss"].map(is_skipped), [true, false, false]);
}

#[test]
fn a_suite_passes_neither_a_loss_nor_a_row_without_a_subject() {
    let suite = |mut row: Value, flags: &str| {
        row["expect"] = "holds".into();
        with_file(&json!({"rows": [row]}), &format!("suite file.json{flags}"))
    };
    let crash = json!({"bounds": {"records": 1, "crashes": 1}});
    assert_says(&suite(crash.clone(), ""), exit::OK, "Every result is as expected");
    assert_says(&suite(crash, " --max-states 5"), exit::INCOMPLETE, "NOT complete");
    let planted = json!({"protocol": "klog+KIP-101", "bounds": {"records": 1, "min-isr": 2}});
    assert_says(&suite(planted, ""), exit::UNEXPECTED, "VIOLATED");
    for row in [
        json!({"bounds": {"records": 0, "crashes": 1}}),
        json!({"bounds": {"brokers": 1, "moves": 1}}),
        json!({"rules": ["admits: refuse"], "property": "committed-survives"}),
        json!({"scenario": "wrong-disk", "bounds": {"crashes": 0}}),
    ] {
        assert_says(&suite(row, ""), exit::UNEXPECTED, "VACUOUS");
    }
    assert_says(
        &with_file(&json!({"rows": []}), "suite file.json"),
        exit::BAD_INPUT,
        "nothing to run",
    );
}

#[test]
#[ignore = "slow"]
fn a_proof_passes_neither_a_loss_nor_rules_that_acknowledge_nothing() {
    assert_says(&check("prove --fault KIP-101"), exit::VIOLATION, "LOSES a committed record");
    assert_says(&check("prove --rule admits:refuse"), exit::VACUOUS, "VACUOUS");
    assert_says(&check("prove --rule advanced_hw:hw"), exit::NOT_PROVED, "No write succeeds");
    assert_says(&check("prove --tie wrong-disk"), exit::BAD_INPUT, "the proof has no wrong disks");
}

#[test]
#[ignore = "slow"]
fn sizes_or_a_file_without_a_change_do_not_hide_a_loss() {
    let lost = "record is LOST: ";
    for size in ["--brokers 3", "--records 1", "--min-isr 2", "--elr off", "--moves 0"] {
        assert_says(&check(&format!("run --fault KIP-101 {size}")), exit::VIOLATION, lost);
    }
    assert_says(
        &with_file(&json!({"base": "kafka-4.x"}), "run --protocol file.json"),
        exit::VIOLATION,
        lost,
    );
}

/// The limit keeps the searches short. Each must have the size, and must have met a failure.
#[test]
#[ignore = "slow"]
fn every_fault_meets_failures_whichever_size_is_given() {
    for fault in Fault::ALL.iter().filter(|fault| fault.info().caught.hit().is_some()) {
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
