//! A pass means a pass. Each command of `conform` that can pass gets a planted loss and an input
//! with nothing to check, beside a near miss that does pass.
//!
//! Only a mutant makes the simulator lose a record, so that control is in `mutants.rs`.

use std::fs;
use std::path::Path;

use klog_trace::Trace;
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};

use crate::drills::{drill, toy};
use crate::simulator::plan;
use klog_support::{CommandResult, exit, read, root, run, run_in, unwrapped};

const WITH_A_RECORD: &str = "traces/conform/truncate-to-hw-corrected.jsonl";
const WITHOUT_A_RECORD: &str = "traces/conform/one-crash-isr-shrunk.jsonl";

/// Checks the exit code, that the output or the error contains `words`, and that the text does not
/// contradict the exit code.
#[track_caller]
fn expect(ran: &CommandResult, code: i32, words: &str) {
    let printed = unwrapped(&format!("{}{}", ran.out, ran.err));
    assert!(ran.code == Some(code) && printed.contains(words), "{:?}: {printed}", ran.code);
    assert_eq!(ran.out.starts_with("VACUOUS: "), code == exit::VACUOUS, "{printed}");
    assert!(code == exit::OK || !printed.contains("Passed"), "{printed}");
}

fn conform(folder: impl AsRef<Path>, line: &str) -> CommandResult {
    run_in(folder.as_ref(), "conform", &line.split(' ').collect::<Vec<_>>())
}

/// Checks that the text, the JSON and both exit codes call the command vacuous for this reason.
#[track_caller]
fn expect_vacuous(folder: impl AsRef<Path>, line: &str, reason: &str) {
    expect(&conform(&folder, line), exit::VACUOUS, reason);
    let ran = conform(&folder, &format!("{line} --format json"));
    let document: Value = serde_json::from_str(&ran.out).expect(&ran.err);
    assert_eq!(ran.code, Some(exit::VACUOUS));
    assert!(document["exit"] == exit::VACUOUS && document["verdict"] == "vacuous", "{document}");
    assert!(document["reason"].as_str().unwrap().contains(reason), "{document}");
}

fn folder_with(name: &str, text: &str) -> TempDir {
    let folder = tempdir().unwrap();
    fs::write(folder.path().join(name), text).unwrap();
    folder
}

// ---- Traces ----

#[test]
fn replay_fails_on_a_loss_that_code_and_model_share() {
    let folder = tempdir().unwrap();
    run_in(folder.path(), "check", &["run", "--scenario=last-replica", "--elr=off", "--record=."]);
    let ran = conform(&folder, "replay last-replica-klog-data-loss.jsonl --disk memory");
    expect(&ran, exit::NONCONFORMING, "agrees with the model, and both violate");
    assert!(!ran.out.contains("as the model predicts"), "{}", ran.out);
}

#[test]
fn replay_needs_a_step_but_no_record() {
    expect(&conform(root(), &format!("replay {WITHOUT_A_RECORD}")), exit::OK, "Passed");
    expect(&conform(tempdir().unwrap(), "replay ."), exit::BAD_INPUT, ".: the folder has no trace");
    let mut trace = Trace::parse(&read(WITHOUT_A_RECORD)).unwrap();
    trace.steps.clear();
    trace.header.steps = 0;
    let folder = folder_with("x.jsonl", &trace.to_text());
    expect(
        &conform(folder, "replay x.jsonl"),
        exit::BAD_INPUT,
        "x.jsonl: line 2: the trace has no steps",
    );
}

// ---- A user's replica. These tests need Python ----

/// Replays traces on the example replica, in which `old` is replaced.
fn replay_changed(traces: &[&str], old: &str, new: &str) -> CommandResult {
    let example = read("tests/examples/replica.py");
    assert!(example.contains(old), "{old}");
    let folder = folder_with("replica.py", &example.replace(old, new));
    let command = format!("python3 {}/replica.py", folder.path().display());
    run("conform", &[&["replay", "--exec", &command], traces].concat())
}

/// Replays traces on a replica that declines each request `line` for which `condition` holds.
fn replay_declining(traces: &[&str], condition: &str) -> CommandResult {
    let handle = "handle(brokers, json.loads(line))";
    replay_changed(traces, handle, &format!("{{'declined': 'no'}} if {condition} else {handle}"))
}

#[test]
#[ignore = "slow"]
fn the_python_replica_agrees_until_it_truncates_to_its_high_watermark() {
    expect(&replay_declining(&[], "False"), exit::OK, "The replica agrees");
    let ran = replay_changed(&[], "end = len(self.log)  #", "end = self.hw  #");
    expect(&ran, exit::NONCONFORMING, "It has the known bug truncate-to-hw:");
    expect(&ran, exit::NONCONFORMING, "It VIOLATES committed-survives");
}

/// Each of these replicas shares its first differences with a known bug that it does not have.
#[test]
#[ignore = "slow"]
fn a_replica_that_merely_differs_is_given_no_bug() {
    let outside_isr =
        r#"end = len(self.log) if self.me in self.isr + self.image["elr"] else self.hw  #"#;
    for (old, new) in [
        ("in (0, INELIGIBLE)", "== 0"),
        ("self.proposal = None\n            self.advance_hw()", "self.proposal = None"),
        ("end = len(self.log)  #", outside_isr),
    ] {
        let ran = replay_changed(&[], old, new);
        expect(&ran, exit::NONCONFORMING, "No known bug behaves the same.");
        expect(&ran, exit::NONCONFORMING, "it merely differs");
    }
}

#[test]
#[ignore = "slow"]
fn a_loss_is_reported_even_if_no_known_bug_explains_it() {
    let ran = replay_changed(&["--format", "json"], "min(end or 0 for", "max(end or 0 for");
    let document: Value = serde_json::from_str(&ran.out).unwrap();
    assert!(document["known_bug"].is_null(), "{}", document["known_bug"]);
    assert_eq!(document["violation"]["property"], "committed-survives");

    // A deposed leader reports success for what it has not committed.
    let ran = replay_changed(&[], "self.respond(NOT_LEADER, range", "self.respond(0, range");
    expect(&ran, exit::NONCONFORMING, "It VIOLATES committed-survives");

    // Only one of the brokers has the bug `truncate-to-hw`.
    let in_one = "end = self.hw if self.me == 2 else len(self.log)  #";
    let ran = replay_changed(&[], "end = len(self.log)  #", in_one);
    expect(&ran, exit::NONCONFORMING, "No known bug behaves the same. It VIOLATES");
}

#[test]
#[ignore = "slow"]
fn a_replica_that_hides_its_high_watermark_is_not_called_harmless() {
    let source = read("tests/examples/replica.py")
        .replace("min(end or 0 for", "max(end or 0 for")
        .replace(r#"["log", "epochs", "hw"]"#, r#"["log"]"#);
    let folder = folder_with("replica.py", &source);
    let command = format!("python3 {}/replica.py", folder.path().display());
    let ran = run("conform", &["replay", "--exec", &command]);
    expect(&ran, exit::NONCONFORMING, "Whether that is harmful is unknown");
}

/// With `--protocol`, a replica is compared with a model that has a changed rule. The replicas here
/// are edited copies of the Python example.
#[test]
#[ignore = "slow"]
fn a_protocol_allows_a_harmless_difference_and_no_other() {
    let replay = |source: &str, protocol: &str| {
        let folder = folder_with("replica.py", source);
        let command = format!("python3 {}/replica.py", folder.path().display());
        run("conform", &["replay", "--exec", &command, "--protocol", protocol])
    };

    // Like Kafka, this replica responds to a fetch with the high watermark from before that fetch.
    // It passes only under the protocol `timing`, and the unchanged example only without it.
    let like_kafka = read("tests/examples/replica.py")
        .replace("self.fetched[follower] = fetch", "self.fetched[follower] = fetch; old = self.hw")
        .replace(r#""hw": self.hw, "records""#, r#""hw": old, "records""#);
    let timing = "plain-isr+answer-hw-before-progress";
    expect(
        &replay(&like_kafka, "klog"),
        exit::NONCONFORMING,
        &format!("use --protocol '{timing}'"),
    );
    expect(&replay(&like_kafka, timing), exit::OK, "The replica agrees");
    expect(
        &replay(&read("tests/examples/replica.py"), timing),
        exit::NONCONFORMING,
        "Try it without --protocol",
    );

    // That protocol allows neither another high watermark, nor a truncation to it.
    let too_high = like_kafka.replace("old = self.hw", "old = offset");
    expect(&replay(&too_high, timing), exit::NONCONFORMING, "DIFFERS");
    let truncating = like_kafka.replace("end = len(self.log)  #", "end = self.hw  #");
    expect(
        &replay(&truncating, timing),
        exit::NONCONFORMING,
        "It has the known bug truncate-to-hw:",
    );

    // A protocol with that truncation matches the replica, but then both lose a record.
    let excuse = format!("{timing}+(truncation_on_following: hw)");
    expect(&replay(&truncating, &excuse), exit::NONCONFORMING, "VIOLATES committed-survives");
}

#[test]
#[ignore = "slow"]
fn a_replica_may_decline_a_feature_but_no_part_of_replication() {
    let ran = replay_declining(&[], "'power-loss' in line");
    expect(&ran, exit::OK, "crashes");
    assert!(!unwrapped(&ran.out).contains("power losses"), "{}", ran.out);
    for (condition, reason) in [
        (r#"'"produce"' in line"#, "never replicated a record"),
        (r#"'"fetch"' in line"#, "never replicated a record"),
        (r#"'"fetch"' in line and '"offset":0' not in line"#, "never committed"),
        ("'answer-produces' in line", "never acknowledged"),
        (r#"'"metadata"' in line and '"leader_epoch":0' not in line"#, "never became leader"),
        ("'crash' in line or 'power-loss' in line", "never recovered"),
        (r#"'"diverging":[' in line"#, "never truncated"),
        (r#"'"brokers":2' in line"#, "less than a quarter of the traces"),
    ] {
        let ran = replay_declining(&[], condition);
        expect(&ran, exit::VACUOUS, reason);
        assert!(!ran.out.contains("agrees"), "{}", ran.out);
    }
}

#[test]
#[ignore = "slow"]
fn a_replica_passes_on_one_trace_only_if_that_replicates_a_record() {
    expect(&replay_declining(&[WITH_A_RECORD], "False"), exit::OK, "The replica agrees");
    expect(
        &replay_declining(&[WITHOUT_A_RECORD], "False"),
        exit::VACUOUS,
        "no record is replicated",
    );
}

// ---- State graphs ----

#[test]
fn edges_needs_a_record_and_a_step_that_its_fault_changes() {
    expect(&conform(root(), "edges --failures 0"), exit::OK, "with no failures");
    expect_vacuous(root(), "edges --failures 0 --records 0", "no record is written");
    expect_vacuous(root(), "edges --failures 0 --fault KIP-101", "the fault changes no step");
    expect(
        &conform(root(), "edges --scenario shutdown --fault KIP-101"),
        exit::NONCONFORMING,
        "differences 1",
    );
}

// ---- Process logs ----

#[test]
fn accept_fails_if_a_real_broker_restarts_without_acknowledged_records() {
    let folder = tempdir().unwrap();
    for entry in fs::read_dir(root().join("tests/tools/harness/tests/process-logs")).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), folder.path().join(entry.file_name())).unwrap();
    }
    expect(&conform(&folder, "accept ."), exit::OK, "6 records acknowledged, 0 lost");

    // Let the second process of broker 2 start with 6 records instead of 8. The list has the log
    // start, the LEO, the high watermark and the flushed offset.
    let file = folder.path().join("broker-2.2.jsonl");
    let log = fs::read_to_string(&file).unwrap();
    fs::write(&file, log.replacen(r#""log":[0,8,8,0]"#, r#""log":[0,6,6,0]"#, 1)).unwrap();
    expect(&conform(&folder, "accept ."), exit::NONCONFORMING, "broker-2.2.jsonl: line");
}

#[test]
fn accept_needs_an_acknowledged_record() {
    let header = json!({"format": "klog-process", "version": 3, "broker": 1, "incarnation": 1});
    let end = json!({"end": {"how": "stop", "events": 0}});
    let idle = folder_with("broker-1.1.jsonl", &format!("{header}\n{end}\n"));
    expect_vacuous(idle, "accept .", "no record was acknowledged with acks=all");
    expect_vacuous(root(), "accept tests/released/d1216bd/idle-logs", "no record was acknowledged");
}

#[test]
#[ignore = "slow"]
fn accept_takes_what_simulate_has_kept() {
    let folder = tempdir().unwrap();
    expect(&conform(&folder, "simulate --seed 7 --out run"), exit::OK, "seed 7: passed; kept in");
    expect(&conform(&folder, "accept run"), exit::OK, "1 accepted");
}

#[test]
#[ignore = "slow"]
fn a_simulated_plan_needs_an_acknowledged_record_and_a_failure_that_strikes() {
    let line = "simulate --schedule plan --out .";
    // Three brokers run for a second. For the first 900 ms, a flush of broker 1 fails once this
    // many have succeeded.
    let failing_after =
        |flushes: u32| plan(3, 1000, &[(0, &json!({"fail-flush": {"after": flushes}}), 1, 900)]);
    let strikes = failing_after(0);
    expect(&conform(folder_with("plan", &strikes), line), exit::OK, "failures tried: failed-flush");
    let (header, failure) = strikes.split_once('\n').unwrap();
    let mut idle: Value = serde_json::from_str(header).unwrap();
    idle["work"]["producers"] = json!([]);
    for (plan, reason) in [
        (failing_after(1_000_000), "no failure happened"),
        (format!("{idle}\n{failure}"), "no record was acknowledged"),
        (plan(3, 0, &[]), "change the schedule"),
    ] {
        expect(&conform(folder_with("plan", &plan), line), exit::VACUOUS, reason);
    }
}

/// A run has at most one lasting cut.
#[test]
#[ignore = "slow"]
fn the_simulator_needs_each_requested_kind_of_failure() {
    let line = "simulate --runs 1 --episode lasting-cut";
    expect(&conform(root(), line), exit::OK, "lasting-cut");
    let both = format!("{line} --episode lasting-cut-of-followers");
    expect_vacuous(root(), &both, "never happened: lasting-cut;");
}

#[test]
#[ignore = "slow"]
fn every_kind_of_simulated_failure_is_reported_as_tried() {
    let refusal = conform(root(), "simulate --episode none").err;
    for kind in refusal.split_once("use one of ").expect(&refusal).1.trim().split(", ") {
        let passes = |seed| {
            let line = format!("simulate --runs 1 --seed {seed} --episode {kind}");
            conform(root(), &line).code == Some(exit::OK)
        };
        assert!((0..5).any(passes), "{kind}");
    }
}

// ---- Drills ----

/// Runs the toy drill, and checks that its JUnit report is green exactly if it passes.
#[track_caller]
fn expect_of_drill(folder: &TempDir, settings: &str, code: i32, words: &str) {
    expect(&drill(folder, &format!("{settings} sh toy.sh"), &["--junit", "toy.xml"]), code, words);
    let xml = fs::read_to_string(folder.path().join("toy.xml")).unwrap();
    assert_eq!(xml.contains("<failure "), code != exit::OK, "{xml}");
    assert_eq!(xml.contains(r#"failures="0""#), code == exit::OK, "{xml}");
}

/// The variables set up the toy driver of `drills.rs`. It elects broker `ELECTS`, keeps the records
/// that match the shell pattern `KEEPS`, and answers a stop with `ON_STOP`.
#[test]
fn a_drill_passes_only_if_a_record_survives_a_failure() {
    let folder = toy(&[]);
    expect_of_drill(&folder, "ELECTS=2 KEEPS='*'", exit::OK, "1 of 1 drill (failures tried: stop)");
    expect_of_drill(
        &folder,
        "ELECTS=2 KEEPS='*[!1]?'",
        exit::NONCONFORMING,
        "r1 was acknowledged, and is gone",
    );
    expect_of_drill(
        &folder,
        r#"ON_STOP='{"declined":"no"}'"#,
        exit::INCOMPLETE,
        "INCOMPLETE: 1 drill could not",
    );

    // Replace the drill's only failure by a write, so that broker 1 stays the leader.
    let file = folder.path().join("toy.jsonl");
    let harmless = fs::read_to_string(&file).unwrap().replace(r#"{"stop":1}"#, r#""write""#);
    fs::write(&file, harmless.replace(r#""leader":2"#, r#""leader":1"#)).unwrap();
    expect_of_drill(&folder, "KEEPS='*'", exit::VACUOUS, "a drill has caused no failure");
}

#[test]
fn a_search_for_drills_needs_an_acknowledged_record_and_must_not_give_up() {
    let search = |flags: &[&str]| run("check", &[&["drill", "--steps", "4"], flags].concat());
    expect(
        &search(&[]),
        exit::OK,
        "klog has no drill (failures tried: cut, drop-tail, kill, move, pause",
    );
    expect(&search(&["--rule", "admits: refuse"]), exit::VACUOUS, "acknowledges no record");
    expect(
        &search(&["--rule", "member_is_active: false"]),
        exit::INCOMPLETE,
        "INCOMPLETE: no drill was found",
    );
}
