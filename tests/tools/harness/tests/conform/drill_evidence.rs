//! What `conform drill` takes for evidence: only steps that had their effect, on the right broker.
//!
//! `drills.rs` describes the toy driver.

use std::fs;
use std::process::Command;

use klog_drill::catalogue;
use serde_json::{Value, json};
use tempfile::tempdir;

use crate::drills::{drill, toy};
use klog_support::{CommandResult, exit, root, run, run_in, unwrapped};

/// The mock driver's options for how it finds the leader.
const FINDERS: [&str; 3] = ["finds=all", "finds=reachable", "finds=named"];

/// Runs `conform drill` on tests/drivers/mock_files.py.
fn on_mock(options: &str, flags: &[&str]) -> CommandResult {
    let driver = format!("python3 -B mock_files.py {options}");
    let words = ["drill", "--pace-ms=10", "--driver", &driver];
    run_in(&root().join("tests/drivers"), "conform", &[&words, flags].concat())
}

/// Types a line for the toy driver, which elects b2 only when a broker stops.
fn on_toy(greeting: &str, line: &str, flags: &[&str]) -> CommandResult {
    let folder = toy(&[]);
    let driver = format!("GREETS='{greeting}' ELECTS=2 KEEPS='*' sh toy.sh");
    let words = ["drill", "--pace-ms=5", "--driver", &driver, "--steps", line];
    run_in(folder.path(), "conform", &[&words, flags].concat())
}

#[track_caller]
fn expect(ran: &CommandResult, code: i32, words: &str) {
    let printed = unwrapped(&format!("{}{}", ran.out, ran.err));
    assert!(ran.code == Some(code) && printed.contains(words), "{:?}: {printed}", ran.code);
}

fn first_attempt(ran: &CommandResult) -> Value {
    serde_json::from_str::<Value>(&ran.out).expect(&ran.err)["drills"][0]["attempts"][0].take()
}

// ---- Disks ----

#[test]
#[ignore = "needs Python"]
fn a_power_loss_takes_what_was_not_flushed_and_nothing_else() {
    let power_loss = |disk| on_mock(disk, &["--steps", "write, drop-tail all"]);

    for flushing in ["disk=flush", "disk=mark", "disk=dsync"] {
        expect(&power_loss(flushing), exit::OK, "1 of 1 drill (failures tried: drop-tail, kill)");
    }
    for careless in ["disk=append", "disk=synced"] {
        expect(&power_loss(careless), exit::NONCONFORMING, "r2 was acknowledged, and is gone");
    }
}

#[test]
#[ignore = "needs Python"]
fn a_disk_that_was_not_harmed_is_no_evidence() {
    for (disk, line, why) in [
        ("in-place", "write, drop-tail all", "no effect on b1: data-1/log was changed in place"),
        ("elsewhere", "write, drop-tail all", "no effect on b1: data-1 has no files"),
        ("elsewhere", "replace-disk follower", "no effect on b2: data-2 has no files"),
        ("append", "drop-tail all", "nothing was written since r1"),
    ] {
        expect(&on_mock(&format!("disk={disk}"), &["--steps", line]), exit::INCOMPLETE, why);
    }
    expect(&on_mock("", &["--steps", "replace-disk follower"]), exit::OK, "kill, replace-disk");
}

// ---- Roles ----

#[test]
#[ignore = "needs Python"]
fn a_write_goes_to_the_leader_that_was_cut_off_however_the_driver_finds_leaders() {
    for finder in FINDERS {
        let lost = on_mock(finder, &["--steps", "cut leader, write!, wait, back all"]);
        expect(&lost, exit::NONCONFORMING, "r2 was acknowledged, and is gone");

        let late = on_mock(finder, &["--steps", "cut leader, read, read, read, write, wait"]);
        expect(&late, exit::NONCONFORMING, "r2 was acknowledged, and is gone");

        let after_the_election = on_mock(finder, &["--steps", "cut leader, wait, write"]);
        expect(&after_the_election, exit::OK, "No loss");

        expect(
            &on_mock(finder, &["acknowledge-on-append.cut"]),
            exit::NONCONFORMING,
            "r2 was acknowledged",
        );
    }
}

/// A wait never ends early, so this bound holds under any load.
#[test]
#[ignore = "needs Python"]
fn a_successor_that_is_named_early_does_not_shorten_the_wait() {
    let line = ["--steps", "session 0.2s, cut leader, wait", "--format=json"];
    let attempt = first_attempt(&on_mock("finds=named", &line));

    let seconds = |index: usize| attempt["events"][index]["seconds"].as_f64().unwrap();
    assert_eq!(attempt["events"][3]["step"], "heal b1's links");
    // Event 1 is the cut. The heal must come at least two session timeouts after it.
    assert!(seconds(3) - seconds(1) >= 0.4, "{attempt}");
}

#[test]
#[ignore = "needs Python"]
fn a_driver_reports_its_isr_with_one_more_method() {
    let line = ["--steps", "kill follower, wait"];
    expect(&on_mock("isr=yes", &line), exit::OK, "b1 leads with ISR {b1, b3}");
    assert!(!on_mock("", &line).out.contains("ISR"));
}

// ---- Processes and links ----

#[test]
fn a_failure_that_the_cluster_does_not_notice_is_no_evidence() {
    for (line, failure) in [
        ("pause leader, wait", "pause"),
        ("cut leader, write!, wait, back all", "cut"),
        ("kill leader", "kill"),
    ] {
        let why = format!("the {failure} had no effect on b1: it still leads after the wait");
        expect(&on_toy(r#","offers":["cut"]"#, line, &[]), exit::INCOMPLETE, &why);
    }
    expect(
        &on_toy("", "stop leader, start leader, stop leader", &[]),
        exit::INCOMPLETE,
        "the stop had no effect on b2",
    );
    expect(
        &on_toy("", "move follower!, write", &[]),
        exit::INCOMPLETE,
        "the leadership did not move to b2",
    );
    expect(&on_toy("", "stop leader, wait", &[]), exit::OK, "No loss");
}

#[test]
fn a_driver_can_say_that_a_step_had_no_effect() {
    let driver = r#"ON_STOP='{"no_effect":"it is immortal"}' ELECTS=2 KEEPS='*' sh toy.sh"#;
    expect(
        &drill(&toy(&[]), driver, &[]),
        exit::INCOMPLETE,
        "the stop had no effect on b1: it is immortal.",
    );

    let attempt = first_attempt(&drill(&toy(&[]), driver, &["--format=json"]));
    assert_eq!(attempt["failures_tried"], json!([]));

    let losing = driver.replace("'*'", "'*[!1]?'");
    expect(
        &drill(&toy(&[]), &losing, &[]),
        exit::NONCONFORMING,
        "r1 was acknowledged, and is gone",
    );
}

#[test]
#[ignore = "needs Python"]
fn a_cut_that_nothing_heeds_is_no_evidence() {
    let line = ["--steps", "cut follower, write"];
    expect(
        &on_mock("cuts=no", &line),
        exit::INCOMPLETE,
        "the cut had no effect on b2: the nodes do not dial",
    );
    expect(&on_mock("", &line), exit::OK, "(failures tried: cut)");
}

#[test]
#[ignore = "needs Python"]
fn a_kill_reaches_the_server_behind_a_script() {
    let folder = tempdir().unwrap();
    let pids = folder.path().join("pids");
    let script = folder.path().join("server.sh");

    // The server refuses to start while an earlier one for the same broker runs.
    let server = format!(
        "old=$(cat {0}-$1 2>/dev/null) && ps -o stat= -p $old | grep -qv Z && exit 1\n\
         sleep 600 & echo $! >{0}-$1; : >$1; wait",
        pids.display()
    );
    fs::write(&script, server).unwrap();

    let option = format!("'server=exec sh {} $0'", script.display());
    expect(&on_mock(&option, &["--steps", "kill leader, wait, start leader"]), exit::OK, "No loss");
}

#[test]
#[ignore = "needs Python"]
fn a_server_that_exits_is_reported_with_its_output_and_ends_the_run() {
    let ran = on_mock("'server=echo bad flag; exit 7'", &[]);
    expect(&ran, exit::INCOMPLETE, "b1 (sh) exited with code 7, and printed: bad flag");

    let others = catalogue::stored().len() - 1;
    expect(&ran, exit::INCOMPLETE, &format!("{others} did not run, because no cluster starts"));

    let mut valkey = Command::new("python3");
    valkey.args(["-B", "valkey.py", "false"]).current_dir(root().join("tests/drivers"));
    let ran = CommandResult::from(valkey.output().unwrap());
    assert!(
        ran.err.ends_with("false -v` exited with code 1, and printed nothing\n"),
        "{}",
        ran.err
    );
    assert_eq!(ran.err.lines().count(), 1, "{}", ran.err);
}

// ---- Haste ----

#[test]
fn after_a_last_hurried_step_the_brokers_return_without_a_wait() {
    let taken = |line| first_attempt(&on_toy("", line, &["--format=json"]))["steps"].take();
    let hurried = taken("replace-disk follower!");
    let calm = taken("replace-disk follower");

    assert_eq!(hurried, "session 0.02s, kill follower!, replace-disk follower!, start follower");
    assert!(calm.as_str().unwrap().ends_with("replace-disk follower, wait, start follower"));
}

/// The toy's requests show a wait without a clock: it asks for the status at least once.
#[test]
fn brokers_that_resume_together_do_not_wait_for_a_pending_write() {
    let follows_resume = |line: &str| {
        let folder = toy(&[]);
        let driver = "ELECTS=2 KEEPS='*' sh toy.sh";
        let words = ["drill", "--pace-ms=5", "--driver", driver, "--steps", line];
        run_in(folder.path(), "conform", &words);

        let requests = fs::read_to_string(folder.path().join("requests")).unwrap();
        let mut from_resume = requests.lines().skip_while(|request| !request.contains("resume"));
        serde_json::from_str::<Value>(from_resume.nth(1).unwrap()).unwrap()["op"].take()
    };

    assert_eq!(follows_resume("pause followers, write, resume followers"), "resume");
    assert_eq!(follows_resume("pause followers, write, resume follower!, resume other"), "resume");
    assert_eq!(follows_resume("pause followers, write, resume follower!, kill leader"), "status");
}

/// A sleep never ends early, so this bound holds under any load.
#[test]
fn a_system_that_pushes_gets_the_whole_pace() {
    let folder = toy(&[]);
    let driver = r#"GREETS=',"pushes":true' ELECTS=2 KEEPS='*' sh toy.sh"#;
    let words = ["drill", "--pace-ms=150", "--format=json", "--steps=write", "--driver", driver];
    let attempt = first_attempt(&run_in(folder.path(), "conform", &words));

    let seconds = |index: usize| attempt["events"][index]["seconds"].as_f64().unwrap();
    // Event 1 is the typed write, and the next event comes at least one pace after it.
    assert!(seconds(2) - seconds(1) >= 0.15, "{attempt}");
}

#[test]
fn a_typed_pause_withholds_a_record_as_that_of_a_stored_drill_does() {
    let line = "pause follower, write, resume follower";
    let ran = on_toy(r#","pushes":true,"offers":["cut"]"#, line, &["--format=json"]);
    let steps = first_attempt(&ran)["steps"].take();
    assert!(steps.as_str().unwrap().contains("cut follower!, write, heal follower!"), "{steps}");

    expect(
        &on_toy(r#","pushes":true"#, line, &[]),
        exit::INCOMPLETE,
        "a pause withholds no record from b2",
    );
    expect(&on_toy("", line, &[]), exit::OK, "No loss");
}

// ---- The report ----

#[test]
fn a_run_without_a_loss_begins_with_that() {
    let kept = drill(&toy(&[]), "ELECTS=2 KEEPS='*' sh toy.sh", &[]);
    assert!(kept.out.starts_with("No loss was seen in toy <&>, with evidence from 1 of 1 drill"));

    let off_course = drill(&toy(&[]), "ELECTS=1 KEEPS='*' sh toy.sh", &[]);
    assert!(off_course.out.starts_with("No loss was seen in toy <&>, but no drill is evidence"));
    expect(
        &off_course,
        exit::INCOMPLETE,
        "INCOMPLETE: 1 drill kept every record, but went off course.",
    );

    let declined = drill(&toy(&[]), r#"ON_STOP='{"declined":"no"}' sh toy.sh"#, &[]);
    assert!(!declined.out.contains("No loss"), "{}", declined.out);
}

/// The quoted lines after each `--steps` in a text.
fn lines_in(text: &str) -> Vec<&str> {
    let quoted = text.split("--steps '").skip(1);
    quoted.filter_map(|after| after.split('\'').next()).collect()
}

#[test]
fn every_line_that_is_printed_or_in_the_manual_can_be_typed() {
    let list = run("conform", &["drill", "--list"]).out;
    assert_eq!(lines_in(&list).len(), catalogue::stored().len());
    assert!(list.lines().all(|row| row.len() <= 100), "{list}");

    let found = run("check", &["drill", "--fault", "acknowledge-on-append", "--steps", "3"]).out;
    let help = run("conform", &["drill", "--help"]).out;
    let manual = fs::read_to_string(root().join("docs/drills.md")).unwrap();

    for text in [&list, &found, &help, &manual] {
        assert!(!lines_in(text).is_empty(), "{text}");
        for line in lines_in(text) {
            klog_drill::line::Line::parse(line).expect(line);
        }
    }
}

#[test]
#[ignore = "needs Python"]
fn a_listed_line_takes_the_steps_of_its_drill_with_the_same_session() {
    for name in ["outage-drop-tail-312", "elect-outside-isr", "serve-consumer-past-hw.cut"] {
        let list = run("conform", &["drill", name, "--list", "--pace-ms=10"]).out;
        let stored = first_attempt(&on_mock("", &[name, "--format=json"]));
        let typed = first_attempt(&on_mock("", &["--steps", lines_in(&list)[0], "--format=json"]));

        assert_eq!(typed["steps"], stored["steps"], "{name}");
        assert_eq!(typed["session_ms"], stored["session_ms"], "{name}");
    }
}
