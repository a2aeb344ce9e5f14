//! Command lines as people type them, and files as people save them.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use klog_launch::process::Supervised;
use klog_support::root;
use serde_json::{Value, json};
use tempfile::tempdir;

use klog_support::{binary, exit, read, run, run_in};

/// Returns what the first search of a `check` command is about, and how many states it found.
fn subject(line: &str) -> Value {
    let ran = run("check", &line.split(' ').collect::<Vec<_>>());
    let run = &serde_json::from_str::<Value>(&ran.out).expect(&ran.err)["runs"][0];
    json!([run["scenario"], run["bounds"], run["protocol"], run["faults"], run["unique"]])
}

#[test]
fn a_name_is_read_in_any_spelling() {
    let typed = "run --scenario One_Crash --protocol Kafka3.9 --fault kafka-6361 --acks -1 \
                 min_isr=2 --flush none-or-all --property LogsMatch --max-states 1000 \
                 --memory-limit 1GB --format=json";
    let clean = "run --scenario one-crash --protocol kafka-3.9 --fault epoch-lookup-exact \
                 --acks all --min-isr 2 --flush none-or-all --property logs-match \
                 --max-states 1000 --format json";
    assert_eq!(subject(typed), subject(clean));
    let ran = run("conform", &["edges", "--scenario", "Fast Failover", "--fault", "KIP-101"]);
    assert_eq!(ran.code, Some(exit::NONCONFORMING), "{}", ran.err);
    assert!(run("conform", &["edges", "--scenario", "lagg"]).err.contains("did you mean `lag`?"));
}

#[test]
fn own_bounds_have_no_hidden_failures() {
    let scenario_and_failures = |flags| {
        let subject = subject(&format!("run --format json --max-states 1{flags}"));
        let scenario = &subject[0];
        let bounds = &subject[1];
        json!([scenario, bounds["crashes"], bounds["moves"]])
    };
    assert_eq!(scenario_and_failures(" --brokers 2"), json!(["custom", 0, 0]));
    assert_eq!(scenario_and_failures(" --crashes 1"), json!(["custom", 1, 0]));
    assert_eq!(
        scenario_and_failures(""),
        scenario_and_failures(" --scenario one-crash --brokers 2")
    );
}

#[test]
fn a_broker_that_does_not_exist_is_an_error() {
    for predicate in ["b9.leads", "controller.leader = B3", "controller.isr = {b1, b3}"] {
        let ran = run("check", &["find", predicate]);
        assert!(
            ran.code == Some(exit::BAD_INPUT) && ran.err.contains("the brokers are b1 to b2"),
            "{}",
            ran.err
        );
    }
    assert_eq!(run("check", &["find", "b3.leo = 0", "--brokers", "3"]).code, Some(exit::OK));
}

/// Returns the text in six forms that editors save, with other line ends and encodings.
fn as_saved(text: &str) -> [Vec<u8>; 6] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    [
        text.trim_end().into(),
        format!("{text}\n \n").into(),
        text.replace('\n', "\r").into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into(),
    ]
}

#[test]
fn a_file_reads_like_the_clean_one_however_it_was_saved() {
    let folder = tempdir().expect("a folder");
    let here = folder.path();

    // Create one file of each kind: a suite, a trace (`t`), and the logs of a simulated run.
    let row = r#"{"bounds": {"Min ISR": 2, "acks": -1}, "expect": "Holds"}"#;
    fs::write(here.join("Suite"), format!("{{\"rows\": [\n{row}\n]}}\n")).expect("a file");
    fs::write(here.join("t"), read("traces/diverge/kip101-scenario-1.jsonl")).expect("a file");
    fs::create_dir(here.join("run")).expect("a folder");
    for log in fs::read_dir(root().join("tests/released/d1216bd/process-logs/usual")).unwrap() {
        let log = log.unwrap();
        fs::copy(log.path(), here.join("run").join(log.file_name())).expect("a copy");
    }

    // Save each file in every form, and run a command that reads it. Then restore it.
    for (file, program, arguments) in [
        ("t", "check", ["show", "t"]),
        ("t", "conform", ["replay", "t"]),
        ("Suite", "check", ["suite", "Suite"]),
        ("run/controller.jsonl", "conform", ["accept", "run"]),
    ] {
        let clean = fs::read_to_string(here.join(file)).expect(file);
        let expected = run_in(here, program, &arguments).out;
        for bytes in as_saved(&clean) {
            fs::write(here.join(file), bytes).expect("a file");
            let ran = run_in(here, program, &arguments);
            assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{arguments:?}");
            // Compare the output only for the trace file, because the other outputs contain
            // timings.
            assert!(file != "t" || ran.out == expected, "{}", ran.out);
        }
        fs::write(here.join(file), clean).expect("a file");
    }
}

#[test]
#[ignore = "slow"]
fn a_long_command_says_how_far_it_is() {
    for (program, arguments) in [
        ("conform", "edges --all --threads=1"),
        ("check", "find b1.hw=9 --protocol 4.1 --brokers 3 --failures 2"),
        ("check", "drill --all --threads=1"),
    ] {
        let mut command = Command::new(binary(program));
        command.args(arguments.split(' ')).stderr(Stdio::piped());
        let mut child = Supervised::spawn(&mut command).expect("it starts");
        let line = BufReader::new(child.stderr.take().expect("piped")).lines().next();
        let line = line.expect("a line").expect("text");
        assert!(line.starts_with(&format!("{program}: so far: 1 s, ")), "{line}");
    }
}
