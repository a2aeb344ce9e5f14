//! Process logs of format 1: the stored ones are accepted, and altered ones are not.
//!
//! `logs[0]` is the controller's log. In each event, `took` is the input and `shows` is the state
//! afterwards.

use std::fs;

use klog_harness::logs_v1::logs::{Log, Run};
use klog_harness::logs_v1::validator::{Validator, Verdict};
use klog_model::Protocol;
use klog_search::system::System;
use serde_json::{Value, json};
use tempfile::TempDir;

use klog_support::{exit, read, run};

/// Three brokers under the usual mix of failures.
const USUAL: &str = "d1216bd/process-logs/usual";

const FILES: [&str; 4] = ["controller.jsonl", "broker-1.jsonl", "broker-2.jsonl", "broker-3.jsonl"];

type Logs = Vec<String>;

fn logs(sample: &str) -> Logs {
    FILES.iter().map(|file| read(&format!("tests/released/{sample}/{file}"))).collect()
}

fn copy_of(sample: &str) -> TempDir {
    let folder = TempDir::new().expect("a folder");
    for (file, text) in FILES.iter().zip(logs(sample)) {
        fs::write(folder.path().join(file), text).expect("it is written");
    }
    folder
}

fn validate(logs: &Logs) -> (Run, Verdict) {
    let parsed = FILES.iter().zip(logs).map(|(file, text)| Log::read(file, text.clone()).unwrap());
    let run = Run::join(parsed.collect()).expect("the logs fit together");
    let system = System::new(Protocol::plain(), run.bounds().clone());
    let verdict = Validator::new(&system).validate(&run);
    (run, verdict)
}

/// Returns why the model rejects these logs, or `None` if it accepts them.
fn rejection(logs: &Logs) -> Option<String> {
    match validate(logs) {
        (_, Verdict::Allowed { .. }) => None,
        (run, Verdict::Refused(refusal)) => Some(refusal.report(&run)),
        (_, Verdict::Unreadable(what)) => Some(what),
    }
}

fn assert_refused(logs: &Logs, expected: &str) {
    let output = rejection(logs).expect("it is refused");
    assert!(output.contains(expected), "{output}");
}

/// Returns the usual logs, with `change` applied to every number in a field called `name`.
fn with_every(name: &str, change: fn(i64) -> i64) -> Logs {
    let key = format!("\"{name}\":");
    let mut logs = logs(USUAL);
    for log in &mut logs {
        let mut parts: Vec<String> = log.split(&key).map(str::to_owned).collect();
        for part in &mut parts[1..] {
            let digits = part.bytes().take_while(u8::is_ascii_digit).count();
            if let Ok(number) = part[..digits].parse() {
                part.replace_range(..digits, &change(number).to_string());
            }
        }
        *log = parts.join(&key);
    }
    logs
}

/// All processes log the same wrong value, so the logs agree with each other and only the model can
/// detect the error.
#[test]
fn processes_that_agree_on_something_wrong_are_refused() {
    assert_eq!(rejection(&with_every("hw", |hw| hw)), None);
    assert_refused(&with_every("hw", |hw| hw + hw.signum()), "hw: the model shows");
    assert_refused(&with_every("hw", |hw| hw - hw.signum()), "hw: the model shows");
    assert_refused(&with_every("epoch_start", |_| 0), "the model shows");
}

/// Relabels the power losses of a real run as crashes, which must not lose records.
#[test]
fn a_crash_that_loses_records_is_refused() {
    let logs = logs("d1216bd/process-logs/power-losses");
    assert_eq!(rejection(&logs), None);

    let mut relabelled = Vec::new();
    let mut has_power_loss = false;
    for log in &logs {
        let relabel = |line: &str| {
            let Some(start) = line.find(r#"{"kind":"power-loss","keep":"#) else {
                return line.to_owned();
            };
            has_power_loss = true;
            let end = start + line[start..].find('}').expect("an object") + 1;
            let line = format!("{}{}{}", &line[..start], r#"{"kind":"crash"}"#, &line[end..]);
            line.replace("power-lost", "crashed")
        };
        let text = log.lines().map(relabel).collect::<Vec<_>>().join("\n") + "\n";
        // Raise the bound, so that the number of crashes is not what is rejected.
        relabelled.push(text.replacen("\"crashes\":0", "\"crashes\":99", 1));
    }
    assert!(has_power_loss);
    assert_refused(&relabelled, "log: the model shows");
}

/// Only the controller knows when a session expires, but the model still checks the effect.
#[test]
fn a_session_that_ends_without_a_trace_is_refused() {
    let mut logs = logs(USUAL);

    // Rewrite each expiry in the controller's log, so that it shows the state from before it.
    let mut before = "";
    let mut output = Vec::new();
    for line in logs[0].lines() {
        let shows = line.split_once(",\"shows\":").map_or("", |(_, shows)| shows);
        if line.contains("session-expired") && before != shows {
            let broker =
                line.split_once("\"broker\":").and_then(|(_, after)| after.split_once('}'));
            let (broker, _) = broker.expect("a number");
            let took = format!(r#"{{"took":{{"kind":"session-expired","broker":{broker}}}"#);
            output.push(format!("{took},\"shows\":{before}"));
        } else {
            output.push(line.to_owned());
        }
        before = shows;
    }
    logs[0] = output.join("\n") + "\n";
    assert_refused(&logs, "the model shows");
}

/// A periodic task need not run. If it runs and has an effect, it must be logged.
#[test]
fn a_task_that_did_something_and_is_missing_is_refused() {
    let mut logs = logs(USUAL);
    let proposes =
        |line: &str| line.contains(r#""kind":"check-lag""#) && line.contains(r#""pending":{"#);

    // Keep the first proposal that a lag check has made, but name another task as its cause.
    let log = logs.iter_mut().find(|log| log.lines().any(proposes)).expect("a proposal");
    let line = log.lines().find(|line| proposes(line)).expect("a proposal").to_owned();
    *log = log.replacen(&line, &line.replacen("check-lag", "checkpoint", 1), 1);

    assert!(rejection(&logs).is_some());
}

#[test]
fn more_failures_than_the_bounds_allow_are_refused() {
    let fewer = |log: &String| log.replacen("\"crashes\":12", "\"crashes\":0", 1);
    let logs: Logs = logs(USUAL).iter().map(fewer).collect();
    assert_refused(&logs, "more crashes than the run's bounds allow");
}

/// Brokers 1 and 3 both crash, and the logs do not say which crashed first. It must have been
/// broker 3, because the old controller still responded to broker 1 after broker 3 was fenced.
#[test]
fn another_order_is_found_where_the_first_leads_nowhere() {
    let (_, verdict) = validate(&logs("20e97c4/reordered-logs"));
    assert!(matches!(verdict, Verdict::Allowed { searched: 1.., .. }), "{verdict:?}");
}

#[test]
fn a_missing_a_truncated_and_an_empty_log_are_no_run() {
    let folder = copy_of(USUAL);
    let out = folder.path().to_str().expect("a name");
    let accept = || run("conform", &["accept", out]);
    assert_eq!(accept().code, Some(exit::OK), "{}", accept().err);

    // Damage one log in several ways. Each gets one line, with a remedy after the semicolon.
    let log_file = folder.path().join("broker-1.jsonl");
    let whole = fs::read_to_string(&log_file).expect("a log");
    let header = whole.lines().next().expect("a header").to_owned() + "\n";
    let cut = whole.len() - 40;
    let wrong = [
        (String::new(), "the log is empty"),
        (header, "the log is truncated"),
        (whole[..cut].to_owned(), "line"),
        (whole.replacen("\"version\":1", "\"version\":9", 1), "version 9"),
        (whole.replacen("klog-process", "klog-trace", 1), "format `klog-trace`"),
        (whole.replacen("seed-1", "seed-8", 1), "name the logs of one run"),
        (
            whole.replacen("\"sent\":[{\"number\":1,", "\"sent\":[{\"number\":2,", 1),
            "message number 2, expected 1",
        ),
    ];
    for (text, expected) in wrong {
        assert_ne!(text, whole, "nothing is damaged for: {expected}");
        fs::write(&log_file, &text).expect("it is written");
        let ran = accept();
        assert_eq!(ran.code, Some(exit::BAD_INPUT), "{expected}: {}", ran.err);
        assert_eq!(ran.err.lines().count(), 1, "{}", ran.err);
        assert!(ran.err.contains(expected) && ran.err.contains("; "), "{}", ran.err);
    }

    fs::remove_file(&log_file).expect("it is there");
    let ran = accept();
    assert_eq!(ran.code, Some(exit::BAD_INPUT), "{}", ran.err);
    assert!(ran.err.contains("the log of broker 1 is missing"), "{}", ran.err);
}

#[test]
fn a_rejection_reports_what_the_model_shows_and_allows() {
    let folder = copy_of(USUAL);
    let out = folder.path().to_str().expect("a name");

    // Falsify one number in the last state of the controller's log.
    let controller = folder.path().join("controller.jsonl");
    let text = fs::read_to_string(&controller).expect("a log");
    let (before, after) = text.rsplit_once("\"last_broker_epoch\":").expect("a state");
    let (number, tail) = after.split_once('}').expect("its end");
    let other = number.parse::<u8>().expect("a number") + 1;
    fs::write(&controller, format!("{before}\"last_broker_epoch\":{other}}}{tail}")).expect("ok");

    let ran = run("conform", &["accept", out, "--format", "json"]);
    assert_eq!(ran.code, Some(exit::NONCONFORMING), "{}", ran.err);
    let shows = format!("last_broker_epoch: the model shows {number}, the log {other}");
    for expected in [&shows, "before it:", "what the model allows there:"] {
        assert!(ran.err.contains(expected), "{}", ran.err);
    }
    let document: Value = serde_json::from_str(&ran.out).expect("one document");
    assert_eq!((&document["exit"], &document["allowed"]), (&json!(exit::NONCONFORMING), &json!(0)));
}
