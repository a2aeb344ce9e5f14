//! The real cluster runs under simulation, and the model validates its process logs.
//!
//! A process log lists the events of one broker or of the controller. `logs[0]` is the
//! controller's. In each event, `took` is the input and `shows` is the state afterwards. The
//! validator looks for an order of all events that the model allows. The *bounds* of a run limit
//! how many failures of each kind it has.

use std::fs;
use std::path::Path;

use klog_harness::log_validation::batch;
use klog_harness::log_validation::batch::{Batch, Tally, bounds_of, simulate};
use klog_harness::log_validation::bounds;
use klog_harness::log_validation::corrupt::{Controls, EditableLogs, UNEXPLAINED, control};
use klog_harness::log_validation::coverage::{Coverage, Schedule, measure};
use klog_harness::log_validation::logs::{Logs, parse_run};
use klog_harness::log_validation::simulator::Simulation;
use klog_harness::log_validation::validator::{Validator, Verdict};
use klog_protocol::Protocol;
use klog_search::system::System;
use klog_terms::bounds::{Bounds, Interleaving};
use klog_terms::{Acks, Action};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{exit, run};

/// Returns why the model rejects these logs, or `None` if it accepts them.
fn rejection(logs: &Logs) -> Option<String> {
    let run = match parse_run("run", logs) {
        Ok(run) => run,
        Err(what) => return Some(what),
    };
    let system = System::new(Protocol::plain(), run.bounds().clone());
    match Validator::new(&system).validate(&run, &mut |_, _, _| {}) {
        Verdict::Allowed { .. } => None,
        Verdict::Refused(refusal) => Some(refusal.report(&run)),
        Verdict::Unreadable(what) => Some(what),
    }
}

/// Simulates a cluster within these bounds, and returns its logs.
fn logs_within(bounds: &Bounds, seed: u64, steps: usize) -> Logs {
    let (logs, ..) = simulate(seed, bounds, steps).expect("it runs");
    logs
}

/// Simulates three brokers under the usual mix of failures, and returns their logs.
fn logs(seed: u64, steps: usize) -> Logs {
    logs_within(&bounds::usual(), seed, steps)
}

fn assert_refused(logs: &Logs, expected: &str) {
    let output = rejection(logs).expect("it is refused");
    assert!(output.contains(expected), "{output}");
}

#[test]
#[ignore = "slow"]
fn the_model_allows_what_the_real_cluster_does() {
    let bounds = bounds::all();
    let seeds = 1..1 + 4 * bounds.len() as u64;
    let done = batch::run(&Batch { seeds, steps: 500, bounds, threads: 2, clients: false })
        .expect("they run");
    let Tally { runs, events, refused, .. } = done;
    let output: Vec<String> = refused.into_iter().map(|refusal| refusal.report).collect();
    assert_eq!(output, Vec::<String>::new());
    assert!(runs == 56 && events > 25_000, "{runs} runs, {events} events");
}

#[test]
#[ignore = "slow"]
fn the_same_seed_writes_the_same_bytes() {
    let all = bounds::all();
    for seed in 1..=2 * all.len() as u64 {
        let once = || logs_within(bounds_of(&all, seed), seed, 200);
        assert_eq!(once(), once(), "seed {seed}");
    }
    assert_ne!(logs(1, 200), logs(2, 200));
}

#[test]
#[ignore = "slow"]
fn a_run_with_one_thing_changed_is_refused() {
    let bounds = Bounds { interleaving: Interleaving::Full, ..bounds::usual() };
    let system = System::new(Protocol::plain(), bounds.clone());
    let mut validator = Validator::new(&system);
    let mut total = 0;
    let mut found = 0;
    for seed in 1..=3 {
        let logs = logs_within(&bounds, seed, 60);
        let Controls { changes, unreadable, refused, allowed } = control(&mut validator, &logs);
        total += changes;
        found += unreadable + refused;
        let strange: Vec<_> = allowed.iter().filter(|(_, reason)| *reason == UNEXPLAINED).collect();
        assert!(strange.is_empty(), "seed {seed}: {strange:?}");
    }
    assert!(total > 2_000 && found * 100 >= total * 99, "{found} of {total}");
}

/// Applies `change` to every integer field called `name`, at any depth.
fn change_fields(value: &mut Value, name: &str, change: fn(i64) -> i64) {
    match value {
        Value::Object(fields) => {
            for (field, value) in fields {
                match value.as_i64() {
                    Some(number) if field == name => *value = change(number).into(),
                    _ => change_fields(value, name, change),
                }
            }
        }
        Value::Array(items) => {
            for item in items {
                change_fields(item, name, change);
            }
        }
        _ => {}
    }
}

/// All processes log the same wrong value, so the logs agree with each other and only the model can
/// detect the error.
#[test]
fn processes_that_agree_on_something_wrong_are_refused() {
    let editable = EditableLogs::parse(&logs(1, 300));
    assert_eq!(rejection(&editable.rewritten(|_| {})), None);
    let one_more = |n: i64| if n > 0 { n + 1 } else { n };
    assert_refused(
        &editable.rewritten(|value| change_fields(value, "hw", one_more)),
        "hw: the model shows",
    );
    let one_less = |n: i64| (n - 1).max(0);
    assert_refused(
        &editable.rewritten(|value| change_fields(value, "hw", one_less)),
        "hw: the model shows",
    );
    assert_refused(
        &editable.rewritten(|value| change_fields(value, "epoch_start", |_| 0)),
        "the model shows",
    );
}

/// Relabels the power losses of a real run as crashes, which must not lose records.
#[test]
fn a_crash_that_loses_records_is_refused() {
    let bounds = Bounds { power_losses: 20, crashes: 0, ..bounds::usual() };
    let logs = logs_within(&bounds, 8, 300);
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
    let mut logs = logs(1, 300);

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
    const HEADER_AND_FOOTER: usize = 2;
    let mut logs = logs(1, 300);
    let mut missing = None;
    let mut events = 0;
    // Remove the first lag check that leaves a proposal pending, and correct that log's footer.
    for log in &mut logs {
        let index = log.lines().position(|line| {
            line.contains(r#""kind":"check-lag""#) && line.contains(r#""pending":{"#)
        });
        if let (Some(index), None) = (index, missing) {
            missing = Some(index);
            let mut lines: Vec<&str> = log.lines().collect();
            lines.remove(index);
            events = lines.len() - HEADER_AND_FOOTER;
            let last = format!("{{\"events\":{events}}}");
            *lines.last_mut().expect("a last line") = &last;
            *log = lines.join("\n") + "\n";
        }
    }
    assert!(missing.is_some() && events > 0);
    assert!(rejection(&logs).is_some());
}

#[test]
fn more_failures_than_the_bounds_allow_are_refused() {
    let fewer = |log: &String| log.replacen("\"crashes\":12", "\"crashes\":0", 1);
    let logs: Logs = logs(1, 300).iter().map(fewer).collect();
    assert_refused(&logs, "more crashes than the run's bounds allow");
}

/// Brokers 1 and 3 both crash, and the logs do not say which crashed first. It must have been
/// broker 3, because the old controller still responded to broker 1 after broker 3 was fenced.
#[test]
fn another_order_is_found_where_the_first_leads_nowhere() {
    let bounds = Bounds {
        brokers: 3,
        records: 1,
        acks: vec![Acks::Leader],
        lag_checks: 1,
        crashes: 2,
        controller_failovers: 1,
        interleaving: Interleaving::Full,
        ..Bounds::NOTHING
    };
    let script = [
        Action::Produce { broker: 1, acks: Acks::Leader },
        Action::LagCheck { broker: 1 },
        Action::Crash { broker: 3 },
        Action::ControllerFailover,
        Action::Fence { broker: 3 },
        Action::AskOldController { from: 1 },
        Action::Crash { broker: 1 },
    ];
    let mut run = Simulation::new("script", &bounds).expect("it starts");
    for action in script {
        assert_eq!(run.take(action), Ok(true), "{action}");
    }
    let run = parse_run("run", &run.finish()).expect("its logs fit together");
    let system = System::new(Protocol::plain(), bounds);
    let verdict = Validator::new(&system).validate(&run, &mut |_, _, _| {});
    assert!(matches!(verdict, Verdict::Allowed { searched: 1.., .. }), "{verdict:?}");
}

#[test]
fn a_missing_a_truncated_and_an_empty_log_are_no_run() {
    let folder = TempDir::new().expect("a folder");
    let out = folder.path().to_str().expect("a name");
    let made = run("conform", &["simulate", "--seed", "7", "--steps", "100", "--out", out]);
    assert_eq!(made.code, Some(exit::OK), "{}", made.err);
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
        (whole.replacen("seed-7", "seed-8", 1), "name the logs of one run"),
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
    let folder = TempDir::new().expect("a folder");
    let out = folder.path().to_str().expect("a name");
    let made = run("conform", &["simulate", "--seed", "7", "--steps", "100", "--out", out]);
    assert_eq!(made.code, Some(exit::OK), "{}", made.err);

    // Falsify one number in the last state of the controller's log.
    let controller = Path::new(out).join("controller.jsonl");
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

#[test]
#[ignore = "slow"]
fn a_guided_schedule_shows_more_classes_of_steps() {
    let mut blind = Coverage::default();
    let mut guided = Coverage::default();
    for (guide, seen) in [(Schedule::Chance, &mut blind), (Schedule::Unseen, &mut guided)] {
        measure(&bounds::usual(), guide, 1, 2_000, seen).expect("it runs");
    }
    assert_eq!(blind.steps, guided.steps);
    let blind = blind.classes.len();
    let guided = guided.classes.len();
    assert!(guided > blind, "{guided} guided, {blind} by chance alone");
}
