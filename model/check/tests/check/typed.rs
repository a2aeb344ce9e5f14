//! What people type who have not read the manual: it works, or it gets the right hint.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use klog_support::{CommandResult, exit, read, run_in};
use klog_trace::check_header;
use klog_verify::stories::stories;
use klog_verify::traces::{load, story};
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};

/// A folder with a file of each kind.
fn folder() -> TempDir {
    let folder = tempdir().expect("a folder");
    fs::create_dir(folder.path().join("folder")).expect("a folder");

    for (name, text) in [
        ("notes.txt", "hello\n"),
        ("server.properties", "min.insync.replicas=2\n"),
        ("suite.json", r#"{"rows": [{"expect": "holds"}]}"#),
        ("indented.json", "{\n  \"format\": \"klog-trace\"\n}\n"),
        ("loss.jsonl", &read("traces/diverge/without-epochs.jsonl")),
    ] {
        fs::write(folder.path().join(name), text).expect("a file");
    }
    folder
}

/// Runs a command line, whose first word names the program.
fn typed(folder: &TempDir, line: &str) -> CommandResult {
    let words: Vec<&str> = line.split(' ').collect();
    run_in(folder.path(), words[0], &words[1..])
}

fn assert_refused(folder: &TempDir, line: &str, hint: &str) {
    let ran = typed(folder, line);

    assert_eq!(
        (ran.code, ran.err.lines().count()),
        (Some(exit::BAD_INPUT), 1),
        "{line}: {}",
        ran.err
    );
    assert!(ran.err.contains(hint), "{line}: {}", ran.err);
}

/// What the first search of a command is about.
fn subject(folder: &TempDir, line: &str) -> Value {
    let ran = typed(folder, &format!("{line} --max-states 1 --format json"));
    let document: Value = serde_json::from_str(&ran.out).expect(&ran.err);

    let run = &document["runs"][0];
    json!([run["scenario"], run["bounds"], run["protocol"], run["faults"]])
}

#[test]
fn kafkas_words_mean_our_flags() {
    let folder = folder();
    for (guess, meant) in [
        ("run --replication-factor 3", "--brokers 3"),
        ("run replication.factor=3", "--brokers 3"),
        ("run --replication-factor 3 --scenario reassign", "--brokers 4 --scenario reassign"),
        ("run --min.insync.replicas 2", "--min-isr 2"),
        ("run min.insync.replicas=2", "--min-isr 2"),
        ("run --unclean on", "--unclean allowed"),
        ("run --unclean.leader.election.enable=false", "--unclean forbidden"),
        ("run --eligible.leader.replicas.version 0", "--elr off"),
        ("run --acks 1,-1", "--acks 1 --acks all"),
    ] {
        let guessed = subject(&folder, &format!("check {guess}"));
        assert_eq!(guessed, subject(&folder, &format!("check run {meant}")), "{guess}");
    }
}

#[test]
fn a_wrong_command_line_of_conform_or_klog_gets_one_line_with_a_hint() {
    let folder = folder();
    for (line, hint) in [
        ("conform kafka lose", "see `conform kafka lose --help`"),
        ("klog cluster --brokers=0", "for '--nodes <NODES>'"),
        ("klog scram-user alice hunter2", "write the password to standard input"),
    ] {
        assert_refused(&folder, line, hint);
    }
}

#[test]
fn klog_takes_the_flags_of_kafkas_tools() {
    let folder = folder();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let broker = format!("--bootstrap-server {}", listener.local_addr().expect("an address"));

    // Each line is refused before it connects, and the reason shows how it was read.
    for (line, hint) in [
        (format!("klog produce a {broker} --producer.config absent"), "cannot read absent"),
        (format!("klog consume a {broker} --group b"), "see `klog consume --help`"),
    ] {
        assert_refused(&folder, &line, hint);
    }
}

#[test]
fn a_name_opens_its_built_in_trace() {
    for (name, scenario, property) in [
        ("X1", "x1-skipped-epoch", "committed-survives"),
        ("x7", "x7-below-the-log-start", "consistent-read"),
        ("X8", "min-isr-of-two", "served"),
        ("KIP-101", "two-crashes", "committed-survives"),
        ("KAFKA-7128", "power-loss", "candidates-complete"),
        ("truncate_to_hw", "fast-failover", "candidates-complete"),
        ("without-epochs", "two-crashes", "acknowledged-survives"),
    ] {
        let header = load(Path::new(name)).expect(name).header;
        let found = [&header.scenario, &header.property, &header.verdict];
        assert_eq!(found, [scenario, property, "violated"], "{name}");
    }

    assert_eq!(story(Path::new("X1")), Some("x1-skipped-epoch"));
    assert_eq!(story(Path::new("without-epochs")), Some("without-epochs"));
    assert_eq!(story(Path::new("kip101-scenario-1")), None);
    assert_eq!(typed(&folder(), "conform replay X1 --disk memory").code, Some(exit::OK));
}

#[test]
fn the_trace_of_every_story_shows_what_its_header_says() {
    for story in stories() {
        let trace = load(Path::new(story.name)).expect(story.name);
        assert_eq!(check_header(&trace), Ok(()), "{}", story.name);
    }
}

#[test]
fn what_is_no_trace_is_named() {
    let folder = folder();
    for (argument, hint) in [
        ("X9", "there is no such file or built-in trace"),
        ("truncate-to-hwm", "did you mean the built-in trace `truncate-to-hw`?"),
        ("without-epochs.jsonl", "there is no such file; did you mean"),
        ("KAFKA-7415", "has several faults"),
        ("one-crash", "this is a scenario, not a trace"),
        ("notes.txt", "this is not a trace"),
        ("notes.txt/x", "Not a directory"),
        ("indented.json", "one JSON object on each line"),
        ("suite.json", "this is a suite, not a trace; give it to `check suite`"),
        ("server.properties", "give it to `check config`"),
    ] {
        assert_refused(&folder, &format!("check explain {argument}"), hint);
        assert!(typed(&folder, &format!("conform replay {argument}")).err.contains(hint));
    }

    assert_refused(&folder, "check explain folder", "this is a folder without traces");
    assert_refused(&folder, "check explain .", "name one trace, such as ./loss.jsonl");
}

#[test]
fn an_error_of_the_system_has_its_path_and_a_remedy() {
    let folder = folder();
    for (line, words) in [
        ("check suite absent", "absent: No such file or directory (os error 2); name"),
        ("conform accept absent", "absent: No such file or directory (os error 2); name"),
        ("klog serve --config folder", "folder: Is a directory (os error 21); name"),
    ] {
        assert_refused(&folder, line, words);
    }
}

#[test]
fn a_suite_takes_the_natural_json_of_a_bound() {
    let folder = folder();
    let bounds = json!({"brokers": 3.0, "unclean": true, "acks": [1, -1]});
    let suite = json!({"rows": [{"bounds": bounds, "expect": "holds"}]});
    fs::write(folder.path().join("suite.json"), suite.to_string()).expect("a file");

    assert_eq!(
        subject(&folder, "check suite suite.json"),
        subject(&folder, "check run --brokers 3 --unclean allowed --acks 1 --acks all")
    );
}
