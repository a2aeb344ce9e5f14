//! One-line rules: on the command line, in suite files, traces, checkpoints and the Explorer.

use std::fs;
use std::sync::Arc;

use klog_check::formats::Format;
use klog_explorer::models::Models;
use klog_explorer::page::document;
use klog_explorer::query::{PageState, Query};
use klog_model::fault::Detection;
use klog_search::{Files, Limits};
use klog_support::{exit, run, run_in};
use klog_trace::bounds::Bounds;
use klog_verify::abort::is_endless;
use klog_verify::rule::samples;
use klog_verify::verdict::Criterion;
use klog_verify::{Answer, names};
use serde_json::{Value, json};
use tempfile::tempdir;

use crate::check_cli::{MEASURED, refused};

/// A rule that lets a follower join the ISR one record too early.
const LOSES: &str = "joins: leo + 1 >= hw and eligible";

/// Returns a run's results, without measurements, fault names and expectations.
fn found(scenario: &str, flags: &[&str]) -> Value {
    let fixed = ["run", "--scenario", scenario, "--no-symmetry", "--format", "json"];
    let ran = run("check", &[&fixed, flags].concat());
    let mut found = serde_json::from_str::<Value>(&ran.out).expect(&ran.err)["runs"][0].take();
    for key in MEASURED.into_iter().chain(["faults"]) {
        found[key].take();
    }
    let rows = found["properties"].as_array_mut().expect("rows");
    // Under a changed rule, `one-copy-suffices` includes the first, and the second is added.
    rows.retain(|row| row["id"] != "no-stale-truncation" && row["id"] != "seen-survives");
    for row in rows {
        *row = json!([row["id"], row["result"], row["steps"]]);
    }
    found
}

#[test]
#[ignore = "slow"]
fn ten_lines_have_the_counts_and_lengths_of_the_built_in_rules() {
    for (line, fault) in samples() {
        // `flags` selects the built-in rules that the line restates, and `row` is their result.
        let built_in = fault.map(|fault| (fault.info().name, fault.info().caught));
        let (scenario, flags, row) = match built_in {
            Some((name, Detection::By(scenario, goal, steps))) => {
                let (property, _) = goal.row();
                (scenario, vec!["--fault", name], json!([property, "violated", steps]))
            }
            _ => (
                "one-crash",
                vec!["--protocol", "plain-isr"],
                json!(["committed-survives", "holds", null]),
            ),
        };
        let by_line = found(scenario, &["--rule", &line]);
        assert_eq!(by_line, found(scenario, &flags), "{line}");
        assert_eq!(by_line["verdict"], "exhausted", "{line}");
        assert!(by_line["properties"].as_array().expect("rows").contains(&row), "{line}");
        println!("{line}: {scenario}, {} states, {row}", by_line["unique"]);
    }
}

#[test]
fn traces_and_checkpoints_know_a_rule_by_its_text() {
    let folder = tempdir().expect("a folder");
    let check = |rule: &str, more: &[&str]| {
        let fixed = ["run", "--lag-checks=1", "--moves=1", "--property=committed-survives"];
        run_in(folder.path(), "check", &[&fixed[..], &["--rule", rule], more].concat())
    };

    // A run without `--record` suggests a file for its trace. Record it there, with a checkpoint.
    let unrecorded = check(LOSES, &["-v"]).out;
    let file =
        unrecorded.split_whitespace().rfind(|word| word.starts_with("out/")).expect("a file");
    let (out, _) = file.rsplit_once('/').expect("a folder");
    let ran = check(LOSES, &["--record", out, "--checkpoint", "kept", "-v"]);
    assert_eq!(ran.code, Some(exit::VIOLATION), "{}", ran.err);
    assert!(ran.out.contains(&format!("--scenario custom --rule '{LOSES}' ")), "{}", ran.out);
    assert!(ran.out.contains("&rules=plain-isr%2Bown%3A%28joins%3A%20leo%20%2B"), "{}", ran.out);

    // The other commands read that trace, although its rule is not built in.
    for (program, command, says) in
        [("check", "explain", LOSES), ("conform", "replay", "does not follow it in step")]
    {
        let ran = run_in(folder.path(), program, &[command, file]);
        assert!(ran.code == Some(exit::OK) && ran.out.contains(says), "{}{}", ran.out, ran.err);
    }

    // The checkpoint resumes under the same rule in any spelling, but not under another.
    assert_eq!(check(&LOSES.to_uppercase(), &["--resume", "kept"]).code, Some(exit::VIOLATION));
    let other = check("joins: eligible", &["--resume", "kept"]);
    assert!(other.code == Some(exit::BAD_INPUT) && other.err.contains(LOSES), "{}", other.err);
}

#[test]
fn a_suite_has_any_number_of_lines_for_one_rule() {
    // Every row has another text. It means `hw` for an even number, and `hw + 1` for an odd one.
    let row = |n| {
        let rule = format!("readable: min(leo, hw + {n} - {})", n - n % 2);
        let expect = ["holds", "violated"][n % 2];
        json!({"rules": [rule], "bounds": {"moves": 1}, "property": "consistent-read",
            "expect": expect})
    };
    let folder = tempdir().expect("a folder");
    let rows = (0..48_usize).map(row);
    let text = json!({"rows": rows.collect::<Vec<_>>()}).to_string();
    fs::write(folder.path().join("suite"), text).expect("a file");
    let ran = run_in(folder.path(), "check", &["suite", "suite", "--threads", "32"]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
}

#[test]
fn the_explorer_takes_one_line_after_another() {
    let models = Models::new("one-crash", Bounds::NOTHING);
    let query = |rules: &str, rule: &str| -> Query {
        let query = json!({"of": "ISR race", "rules": rules, "rule": rule});
        serde_json::from_value(query).expect("a query")
    };
    let mut rules = "KLOG".to_owned();
    for n in (1..48).rev() {
        let line = format!("joins: leo + {n} >= hw and eligible");
        rules = PageState::resolve(&models, &query(&rules, &line)).expect("a page").rules;
        assert_eq!(rules, format!("plain-isr+own:({line})"));
    }
    let find = Query { find: Some("not candidates-complete".into()), ..query(&rules, "") };
    assert_eq!(PageState::resolve(&models, &find).expect("a page").at, 6);
    let page = document(&models, &query("klog", "joins: <b>")).expect("a page").into_string();
    assert!(page.contains("<mark>&lt;</mark>b&gt;") && page.contains(">&lt;b&gt;</textarea>"));
}

#[test]
fn a_panic_of_a_rule_in_rust_is_an_internal_error() {
    let mut job = klog_verify::suite::suite()[0].job();
    job.protocol = job.protocol.with_own("bug", |rules| {
        rules.waits = Arc::new(|_, _| panic!("a bug"));
    });
    let report = klog_search::report::run(&job, &Limits::default(), &Files::default());
    let answer = Answer::of(Criterion::Properties, vec![report.expect("it starts")]);
    let written = |format| Format::by_name(format).expect("a format").write(&answer, false);
    assert_eq!(i32::from(answer.verdict().exit()), exit::INTERNAL_ERROR);
    assert!(written("human").contains("the model PANICKED: a bug"));
    assert!(written("junit").contains("errors=\"1\"") && written("junit").contains("<error "));
}

#[test]
fn the_probe_tells_an_endless_search_from_a_finite_one() {
    for (protocol, scenario, expected) in [
        ("klog+elect-inactive-last-leader", "both-lose-power", true),
        ("klog+alter-partition-unchecked-partition-epoch", "min-isr", true),
        ("klog+elect-inactive-last-leader", "fast-failover", false),
    ] {
        let protocol = names::protocol(protocol).expect("a protocol");
        let bounds = names::scenario(scenario).expect("a scenario").bounds;
        assert_eq!(is_endless(&protocol, &bounds.clone().into()), expected, "{scenario}");
    }
}

#[test]
#[ignore = "slow"]
fn an_endless_search_is_refused_and_keeps_what_it_found() {
    let rule = "member_is_active: false";
    assert!(refused(&["run", "--crashes=1", "--records=0", "--rule", rule]).contains("endless"));
    let flags = ["--scenario", "both-lose-power", "--fault", "elect-inactive-last-leader"];
    for (program, command, code) in
        [("check", "run", exit::VIOLATION), ("conform", "edges", exit::BAD_INPUT)]
    {
        let ran = run(program, &[&[command], &flags[..]].concat());
        assert_eq!((ran.code, ran.err.lines().count()), (Some(code), 1), "{}", ran.err);
        assert!(ran.err.contains("would be endless") && !ran.out.contains("exhausted"));
    }
}

#[test]
#[ignore = "slow"]
fn the_examples_of_the_help_with_a_broken_rule_lose_a_record() {
    let help = run("check", &["--help"]).out;
    let examples = help.lines().filter_map(|line| line.strip_prefix("  check run "));
    let broken: Vec<_> =
        examples.filter(|flags| flags.contains("--fault") || flags.contains("--rule")).collect();
    assert!(broken.len() >= 2, "{help}");
    for flags in broken {
        let ran = klog_support::run_in_shell("check", "", &format!("run {flags}"));
        assert!(
            ran.code == Some(exit::VIOLATION) && ran.out.contains("record is LOST: "),
            "{flags}"
        );
    }
}
