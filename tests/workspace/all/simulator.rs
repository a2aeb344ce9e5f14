//! `conform chaos --simulated`: seeds pass, repeat to the byte, and a real loss is told and shrunk.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use klog_conform::simulator::Plan;
use serde_json::Value;

use crate::support::{CommandResult, files, root, run};

fn simulate(out: &Path, words: &str) -> CommandResult {
    let first = ["chaos", "--simulated", "--out", out.to_str().expect("UTF-8")];
    run("conform", &first.into_iter().chain(words.split(' ')).collect::<Vec<_>>())
}

fn report(out: &Path, words: &str, code: i32) -> Value {
    let ran = simulate(out, &format!("{words} --format json"));
    assert_eq!(ran.code, Some(code), "{}{}", ran.out, ran.err);
    serde_json::from_str(&ran.out).expect("one document")
}

#[test]
fn some_seeds_pass_each_with_its_own_bytes_and_leave_no_file() {
    let out = tempfile::tempdir().expect("a folder");
    let report = report(out.path(), "--runs 8", 0);
    assert_eq!(report["schema"], "klog-conform-chaos/1");
    for count in ["events", "elections", "records_acknowledged", "kills", "link_faults"] {
        assert!(report["total"][count].as_u64() > Some(0), "{count}: {report}");
    }
    let runs = report["runs"].as_array().expect("a list");
    assert!(runs.iter().all(|it| it["simulated_seconds"].as_f64() >= Some(30.0)), "{report}");
    assert_eq!(runs.iter().map(|it| it["digest"].as_str()).collect::<BTreeSet<_>>().len(), 8);
    assert_eq!(fs::read_dir(out.path()).expect("a folder").count(), 0);
}

#[test]
fn a_seed_repeats_after_another_and_from_its_file_and_the_model_accepts_its_logs() {
    let out = tempfile::tempdir().expect("a folder");
    let first = &report(out.path(), "--seed 1 --runs 2 --jobs 1 --keep", 0)["runs"][1];
    let folder = first["folder"].as_str().expect("a folder");
    for words in ["--seed 2 --runs 1", &format!("--schedule {folder}/schedule.jsonl")] {
        let again = &report(out.path(), words, 0)["runs"][0];
        assert_eq!((&again["digest"], &again["counts"]), (&first["digest"], &first["counts"]));
    }
    let accepted = run("conform", &["accept", &format!("{folder}/process-logs")]);
    assert_eq!(accepted.code, Some(0), "{}{}", accepted.out, accepted.err);
}

/// Each is the plan of a seed that failed before the fault in its name was fixed.
#[test]
fn the_seeds_that_found_a_fault_pass() {
    let out = tempfile::tempdir().expect("a folder");
    let mut plans = files(".jsonl");
    plans.retain(|it| it.starts_with("tests/workspace/seeds/"));
    assert!(!plans.is_empty());
    for plan in plans {
        let (out, plan) = (out.path().to_str().expect("UTF-8"), root().join(plan));
        let plan = plan.to_str().expect("UTF-8");
        let ran = run("conform", &["chaos", "--simulated", "--out", out, "--schedule", plan]);
        assert_eq!(ran.code, Some(0), "{plan}: {}{}", ran.out, ran.err);
    }
}

/// The bounds there restart while a backlog is committed, and these disks commit none.
#[test]
fn a_stall_on_slow_disks_is_noticed() {
    let out = tempfile::tempdir().expect("a folder");
    let plan = root().join("tests/workspace/seeds/overload-on-slow-disks.jsonl");
    let plan = fs::read_to_string(plan).expect("a plan");
    let header = plan.lines().next().expect("a header").replace(":215,", ":600000,");
    let kill = r#"{"at_ms":0,"what":{"die":{"how":"kill","at_call":null}},"who":{"broker":3},"#;
    let with_kill = format!(r#"{header}{}{kill}"partition":0,"for_ms":1}}"#, '\n');
    for (plan, class) in [(header, "not-served"), (with_kill, "not-healed")] {
        let file = out.path().join(class);
        fs::write(&file, plan).expect("a file");
        let report = report(out.path(), &format!("--schedule {}", file.display()), 17);
        let first = report["runs"][0]["findings"][0]["text"].as_str().expect("a finding");
        assert!(first.starts_with(class), "{first}");
    }
}

#[test]
fn a_plan_is_read_as_it_was_written() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    for seed in (0..200).chain([u64::MAX]) {
        let plan = Plan::of_seed(seed, &["everything".to_owned()]).expect("a plan");
        fs::write(&file, plan.to_text()).expect("a file");
        assert_eq!(Plan::read(file.path()), Ok(plan));
    }
}

#[test]
fn a_kind_that_is_off_comes_only_if_it_is_asked_for() {
    let has_blackout = |names: &[String]| {
        let text = |seed| Plan::of_seed(seed, names).expect("a plan").to_text();
        (0..200).any(|seed| text(seed).contains("blackout"))
    };
    assert!(!has_blackout(&[]) && !has_blackout(&["power-loss".to_owned()]));
    assert!(has_blackout(&["everything".to_owned()]) && has_blackout(&["blackout".to_owned()]));
}

/// Outside the claim, correct brokers do lose records.
#[test]
fn a_blackout_is_noticed_shrunk_and_told_on_one_screen() {
    let out = tempfile::tempdir().expect("a folder");
    // Which seeds lose one changes with the broker.
    let tried = tempfile::tempdir().expect("a folder");
    let some = report(tried.path(), "--episode blackout --runs 6", 17);
    let mut runs = some["runs"].as_array().expect("a list").iter();
    let seed = &runs.find(|it| it["findings"][0]["kind"] == "lost").expect("a loss")["seed"];
    let command = format!("--episode blackout --seed {seed} --runs 1");
    let ran = simulate(out.path(), &command);
    assert_eq!(ran.code, Some(17), "{}{}", ran.out, ran.err);
    assert!(ran.out.lines().count() <= 50, "{}", ran.out);
    for words in ["* b1 loses power", &format!("{command}\n")] {
        assert!(ran.out.contains(words), "{}", ran.out);
    }
    let shrunk = Path::new(ran.out.split("--schedule ").nth(1).expect("a command").trim());
    let whole = shrunk.ancestors().nth(2).expect("a folder").join("schedule.jsonl");
    let lines = |file: &Path| fs::read_to_string(file).expect("a plan").lines().count();
    assert!(lines(shrunk) < lines(&whole));
    let again = report(out.path(), &format!("--schedule {}", shrunk.display()), 17);
    assert_eq!(again["runs"][0]["findings"][0]["kind"], "lost");
}

#[test]
fn a_wrong_command_or_plan_is_one_line() {
    let out = tempfile::tempdir().expect("a folder");
    let refusal = |words: &str| {
        let ran = simulate(out.path(), words);
        assert_eq!((ran.code, ran.err.lines().count()), (Some(2), 1), "{}{}", ran.out, ran.err);
        ran.err
    };
    assert!(refusal("--episode storm").contains("no kind of failure `storm`; take one of kill, "));
    assert!(refusal("--slowdown 2").contains("--slowdown"));
    let (file, plan) = (out.path().join("plan"), Plan::of_seed(0, &[]).expect("a plan").to_text());
    let header = plan.lines().next().expect("a header");
    let ninth = r#"{"at_ms":0,"what":"pause","who":{"broker":9},"partition":0,"for_ms":1}"#;
    let late = ninth.replace("\"at_ms\":0", "\"at_ms\":30001");
    for (text, complaint) in [
        (klog_conform::chaos::generate(0).to_text(), ":1: no header of klog-simulation 1"),
        (header.replace("num.io.threads", "num.threads"), ":1: num.io.threads is missing"),
        (header.replace("{\"controller", "{\"foo\":1,\"controller"), "remove `foo`"),
        (header.replace("\"min_isr\":", "\"min_isr\":1"), ":1: the work cannot be run"),
        (format!("{header}\n{}", late.replace(":9", ":1")), ":2: the failures end at 30000 ms"),
        (format!("{header}\n{ninth}"), ":2: there is no broker 9"),
        (format!("{header}\n{}", ninth.replace("pause", "nap")), ":2: unknown variant `nap`"),
    ] {
        fs::write(&file, text).expect("a file");
        let said = refusal(&format!("--schedule {}", file.display()));
        assert!(said.contains(complaint), "{said}");
    }
    let real = run("conform", &["chaos", "--schedule", file.to_str().expect("UTF-8")]);
    assert!(real.err.contains("add --simulated"), "{}", real.err);
}
