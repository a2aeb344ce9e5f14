//! `conform simulate`: seeds pass and repeat exactly, and a failure is reported and shrunk.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use klog_sim::simulator::{self, Plan};
use serde_json::{Value, json};

use crate::regressions::REGRESSIONS;
use klog_support::{CommandResult, binary, exit, files, installed, root, run};

fn simulate(out: &Path, words: &str) -> CommandResult {
    let mut conform = installed(binary("conform"));
    conform.arg("simulate").args(words.split(' ')).env("TMPDIR", out).current_dir(root());
    conform.output().expect("it starts").into()
}

/// Simulates, checks the exit code, and returns the JSON report.
fn report(out: &Path, words: &str, code: i32) -> Value {
    let ran = simulate(out, &format!("{words} --format json"));
    assert_eq!(ran.code, Some(code), "{}{}", ran.out, ran.err);
    serde_json::from_str(&ran.out).expect("one document")
}

#[test]
#[ignore = "slow"]
fn some_seeds_pass_each_with_its_own_bytes_and_leave_no_file() {
    let out = tempfile::tempdir().expect("a folder");
    let report = report(out.path(), "--runs 8", exit::OK);
    assert_eq!(report["schema"], "klog-conform-chaos/1");
    for count in ["events", "elections", "records_acknowledged", "kills", "link_faults"] {
        assert!(report["total"][count].as_u64() > Some(0), "{count}: {report}");
    }

    let runs = report["runs"].as_array().expect("a list");
    assert!(runs.iter().all(|run| run["simulated_seconds"].as_f64() >= Some(30.0)), "{report}");
    let digests: BTreeSet<_> = runs.iter().map(|run| run["digest"].as_str()).collect();
    assert_eq!(digests.len(), 8);
    assert_eq!(fs::read_dir(out.path()).expect("a folder").count(), 0);
}

#[test]
#[ignore = "slow"]
fn a_seed_repeats_after_another_and_from_its_file_and_the_model_accepts_its_logs() {
    let out = tempfile::tempdir().expect("a folder");
    let first = &report(out.path(), "--seed 1 --runs 2 --jobs 1 --keep", exit::OK)["runs"][1];
    let folder = first["folder"].as_str().expect("a folder");
    for words in ["--seed 2 --runs 1", &format!("--schedule {folder}/schedule.jsonl")] {
        let again = &report(out.path(), words, exit::OK)["runs"][0];
        assert_eq!((&again["digest"], &again["counts"]), (&first["digest"], &first["counts"]));
    }

    let accepted = run("conform", &["accept", &format!("{folder}/process-logs")]);
    assert_eq!(accepted.code, Some(exit::OK), "{}{}", accepted.out, accepted.err);
}

#[test]
#[ignore = "slow"]
fn no_former_fault_is_back() {
    for regression in REGRESSIONS {
        regression.assert_passes();
    }
}

/// Each file is the plan of a seed that failed before the fault in its name was fixed. It need not
/// meet that fault with today's timing, and is never replaced.
#[test]
#[ignore = "slow"]
fn the_plans_of_earlier_releases_are_read_and_pass() {
    let out = tempfile::tempdir().expect("a folder");
    let mut plans = files(".jsonl");
    plans.retain(|path| path.starts_with("tests/tools/harness/tests/seeds/"));
    assert_ne!(plans, [""; 0]);

    for plan in plans {
        let out = out.path().to_str().expect("UTF-8");
        let plan = root().join(plan);
        let plan = plan.to_str().expect("UTF-8");
        let ran = run("conform", &["simulate", "--out", out, "--schedule", plan]);
        assert_eq!(ran.code, Some(exit::OK), "{plan}: {}{}", ran.out, ran.err);
    }
}

/// Returns the header of a plan in which a flush takes minutes.
fn stuck_disks() -> String {
    let plan = root().join("tests/tools/harness/tests/seeds/overload-on-slow-disks.jsonl");
    let plan = fs::read_to_string(plan).expect("a plan");
    // 215 is the time of a flush in that plan, in milliseconds.
    plan.lines().next().expect("a header").replace(":215,", ":600000,")
}

/// On slow disks, the liveness checks extend their deadlines while records are being committed.
/// Nothing is committed in this test, so the deadlines must expire.
#[test]
#[ignore = "slow"]
fn a_stall_on_slow_disks_is_noticed() {
    let out = tempfile::tempdir().expect("a folder");
    let header = stuck_disks();
    let kill = r#"{"at_ms":0,"what":{"die":{"how":"kill","at_call":null}},"who":{"broker":3},"#;
    let with_kill = format!(r#"{header}{}{kill}"partition":0,"for_ms":1}}"#, '\n');

    for (plan, class) in [(header, "not-served"), (with_kill, "not-healed")] {
        let file = out.path().join(class);
        fs::write(&file, plan).expect("a file");
        let report =
            report(out.path(), &format!("--schedule {}", file.display()), exit::NONCONFORMING);
        let first = report["runs"][0]["findings"][0]["text"].as_str().expect("a finding");
        assert!(first.starts_with(class), "{first}");
    }
}

#[test]
#[ignore = "slow"]
fn a_plan_is_read_as_it_was_written() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    for seed in (0..200).chain([u64::MAX]) {
        for episode in ["everything", "ordinary-day"] {
            let plan = Plan::of_seed(seed, &[episode.to_owned()]).expect("a plan");
            fs::write(&file, plan.to_text()).expect("a file");
            assert_eq!(Plan::read(file.path()), Ok(plan));
        }
    }
}

/// One failure in a plan: when it starts, what happens, to which broker, and for how long. Both
/// times are in milliseconds.
type Failure<'a> = (u32, &'a Value, u8, u32);

/// Returns a plan with one consumer group and one partition, which has a replica on each broker.
/// The plan lasts `ms` milliseconds.
pub fn plan(brokers: u8, ms: u32, failures: &[Failure<'_>]) -> String {
    let habits = json!({"pause_ms": 100, "timeout_ms": 400, "stubbornness": 1, "is_bursty": false});
    let work = json!({
        "topics": [{
            "partitions": 1, "replicas": brokers, "min_isr": 2, "segment_bytes": 4096,
            "retention": "forever",
        }],
        "producers": [{
            "habits": habits, "mode": "acks-all", "pipeline": 1, "records": 3, "value_bits": 3,
            "compresses": false,
        }],
        "consumers": [], "groups": [{"habits": habits, "members": 1, "churns": false}],
        "chores": [], "offsets_partitions": 1, "upkeep_ms": 700,
    });

    let settings = json!({
        "num.io.threads": 1, "broker.session.timeout.ms": 1000, "broker.heartbeat.interval.ms": 250,
    });
    let header = json!({
        "format": "klog-simulation", "version": 1, "seed": 1, "brokers": brokers, "ms": ms,
        "settings": settings, "has_quorum_disk": true, "work": work,
    });

    let failures = failures.iter().map(|(at_ms, what, broker, for_ms)| {
        let who = json!({"broker": broker});
        json!({"at_ms": at_ms, "what": what, "who": who, "partition": 0, "for_ms": for_ms})
    });
    let lines: Vec<_> = [header].into_iter().chain(failures).map(|line| line.to_string()).collect();
    lines.join("\n")
}

/// Simulates a [`plan`], which must pass.
fn survive(brokers: u8, failures: &[Failure<'_>]) -> Value {
    let out = tempfile::tempdir().expect("a folder");
    let file = out.path().join("plan");
    fs::write(&file, plan(brokers, 15_000, failures)).expect("a file");
    report(out.path(), &format!("--schedule {}", file.display()), exit::OK)
}

#[test]
#[ignore = "slow"]
fn an_outage_with_new_disks_is_counted_by_the_copies_that_it_leaves() {
    let kill = json!({"die": {"how": "kill"}});
    let replace = json!("replace-disk");
    // All three brokers go down at once, and the first `new_disks` of them return with empty disks.
    // `expected` counts the runs that were left with one copy, and those with none.
    for (new_disks, expected) in [(1, [0, 0]), (2, [1, 0]), (3, [0, 1])] {
        let failure_of = |broker| {
            if broker <= new_disks {
                (3000, &replace, broker, 3000)
            } else {
                (3000, &kill, broker, 100)
            }
        };
        let report = survive(3, &[1, 2, 3].map(failure_of));
        assert_eq!(
            [&report["runs_with_one_copy"], &report["runs_with_no_copy"]].map(Value::as_u64),
            expected.map(Some)
        );
    }
}

/// Broker 1 keeps records that were never committed, and broker 2 keeps those that replaced them.
#[test]
#[ignore = "slow"]
fn the_epoch_starts_decide_where_only_diverging_logs_are_left() {
    let kill = json!({"die": {"how": "kill"}});
    let replace = json!("replace-disk");
    let cut = json!({"cut": {"peers": "all", "lanes": ["brokers"], "way": "both", "harm": "drop"}});
    let lead = json!("lead");
    // Broker 1 leads, is cut off, and is killed. Broker 2 is killed later, and the other three then
    // lose their disks.
    let first = [
        (500, &lead, 1, 0),
        (2000, &cut, 1, 900),
        (2800, &kill, 1, 11_000),
        (8000, &kill, 2, 6000),
    ];
    let new_disks = [3, 4, 5].map(|broker| (12_000, &replace, broker, 100));

    let report = survive(5, &[&first[..], &new_disks].concat());
    assert_eq!(report["runs_with_one_copy"], 1, "{report}");
    assert_eq!(report["runs_with_forced_election"], 0, "{report}");
}

/// On disks that never finish a flush, a broker that was killed does not come back.
#[test]
#[ignore = "slow"]
fn a_failed_run_is_told_on_one_screen_and_shrunk_to_its_cause() {
    let out = tempfile::tempdir().expect("a folder");
    // Of these three failures, only the kill is needed to fail the run.
    let mut plan = stuck_disks();
    for what in [json!("lead"), json!({"die": {"how": "kill"}}), json!("pause")] {
        let who = json!({"broker": 3});
        let failure = json!({"at_ms": 0, "what": what, "who": who, "partition": 0, "for_ms": 1});
        plan = format!("{plan}\n{failure}");
    }
    let file = out.path().join("plan");
    fs::write(&file, plan).expect("a file");

    // The command tells the whole run, with the flags that repeat it.
    let ran = simulate(out.path(), &format!("--patience 1 --schedule {}", file.display()));
    assert_eq!(ran.code, Some(exit::NONCONFORMING), "{}{}", ran.out, ran.err);
    assert!(ran.out.lines().count() <= 50, "{}", ran.out);
    for words in ["* b3 is killed", "* b3: is paused", "--patience 1 --schedule"] {
        assert!(ran.out.contains(words), "{}", ran.out);
    }

    // Shrinking drops the pause, and the run still fails.
    let patience = Duration::from_secs(1);
    let whole = simulator::run(&Plan::read(&file).expect("a plan"), patience).expect("a run");
    let shrunk = simulator::shrink(&whole, patience).expect("a smaller run");
    let story = shrunk.story();
    assert!(story.contains("* b3 is killed") && !story.contains("paused"), "{story}");
    assert!(shrunk.report.findings[0].text.starts_with("not-healed"));
}

#[test]
fn a_wrong_command_or_plan_is_one_line() {
    let out = tempfile::tempdir().expect("a folder");
    let refusal = |words: &str| {
        let ran = simulate(out.path(), words);
        assert_eq!(
            (ran.code, ran.err.lines().count()),
            (Some(exit::BAD_INPUT), 1),
            "{}{}",
            ran.out,
            ran.err
        );
        ran.err
    };
    assert!(refusal("--episode storm").contains("no kind of failure `storm`; use one of kill, "));
    assert!(refusal("--slowdown 2").contains("--slowdown"));

    let file = out.path().join("plan");
    let plan = Plan::of_seed(0, &[]).expect("a plan").to_text();
    let header = plan.lines().next().expect("a header");
    let unknown_broker =
        r#"{"at_ms":0,"what":"pause","who":{"broker":9},"partition":0,"for_ms":1}"#;
    let late = unknown_broker.replace("\"at_ms\":0", "\"at_ms\":30001");
    for (text, complaint) in [
        (r#"{"format":"klog-trace","version":1}"#.to_owned(), ":1: no header of klog-simulation 1"),
        (header.replace("num.io.threads", "num.threads"), ":1: num.io.threads is missing"),
        (header.replace("{\"controller", "{\"foo\":1,\"controller"), "remove `foo`"),
        (header.replace("\"min_isr\":", "\"min_isr\":1"), ":1: the workload is invalid"),
        (format!("{header}\n{}", late.replace(":9", ":1")), ":2: the failures end at 30000 ms"),
        (format!("{header}\n{unknown_broker}"), ":2: there is no broker 9"),
        (format!("{header}\n{}", unknown_broker.replace("pause", "nap")), "variant `nap`"),
    ] {
        fs::write(&file, text).expect("a file");
        let said = refusal(&format!("--schedule {}", file.display()));
        assert!(said.contains(complaint), "{said}");
    }
}
