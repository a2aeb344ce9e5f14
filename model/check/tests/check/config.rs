//! Tests `check config` with several topics, the size of its output, and `--fail-on`.
//!
//! The *gate* is the check that `--fail-on` asks for. It exits with `LOSS` if it fails, and with
//! `INCOMPLETE` if it is undecided.

mod advice;
mod arguments;
mod deployment;
mod following;
mod hiding;

use std::fmt::Write as _;

use klog_support::{binary, installed};
use klog_terminal::exit::{LOSS, OK};
use klog_terminal::screen::{LINES, WIDTH};
use serde_json::{Value, json};

/// Like [`config_with`], with small limits.
fn config(text: &str, flags: &str) -> (u8, String) {
    config_with(text, &format!("--failures 1 --max-states 2000 {flags}"))
}

/// Runs `check config` on a file with this text. Returns the exit code and the standard output.
fn config_with(text: &str, flags: &str) -> (u8, String) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("file"), text).unwrap();
    let line = format!("config file {flags}");
    let mut check = installed(binary("check"));
    let output = check.current_dir(&folder).args(line.split_whitespace()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.lines().all(|line| line.starts_with("check: so far")), "{errors}");
    let code = u8::try_from(output.status.code().unwrap()).unwrap();
    (code, String::from_utf8(output.stdout).unwrap())
}

/// Returns only the standard output of [`config`].
fn stdout(text: &str, flags: &str) -> String {
    let (_, out) = config(text, flags);
    out
}

/// Joins the lines, so that a sentence can be found wherever it was wrapped.
fn unwrapped(out: &str) -> String {
    out.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Asserts that the output fits on one screen.
fn assert_fits(out: &str) {
    assert!(out.lines().count() <= LINES, "{out}");
    assert!(out.lines().all(|line| line.chars().count() <= WIDTH), "{out}");
}

/// Topics `a` and `b` survive one failure but not two. Topic `c` has a single replica.
const TOPICS: &str = "Topic: a ReplicationFactor: 2 Configs: min.insync.replicas=2\n\
                      Topic: b ReplicationFactor: 2 Configs: min.insync.replicas=2\n\
                      Topic: c Partition: 7 Leader: 1 Replicas: 1 Isr: 1\n";

#[test]
fn topics_with_equal_settings_share_a_row_and_the_worst_is_first() {
    let (code, out) = config(TOPICS, "--format json --record traces");
    let document: Value = serde_json::from_str(&out).unwrap();
    let groups = document["groups"].as_array().unwrap();
    let topics: Vec<_> = groups.iter().map(|group| &group["topics"]).collect();
    assert_eq!((code, json!(topics)), (OK, json!([{"c": [7]}, {"a": [], "b": []}])));
    assert_eq!(document["analysis"], groups[0]["analysis"]);
    assert_eq!(
        document["answer"],
        "A record CAN BE LOST with 1 failure in 1 of 3 topics. A change is needed in 3 topics."
    );
}

#[test]
fn an_omitted_file_that_terraform_would_load_is_doubted() {
    let folder = tempfile::tempdir().unwrap();
    let module = "variable \"n\" {}\nresource \"kafka_topic\" \"a\" { replication_factor = var.n }";
    std::fs::write(folder.path().join("main.tf"), module).unwrap();

    // Terraform would load all of these but `staging.tfvars` and `package.json`.
    for name in ["terraform.tfvars", "given.auto.tfvars", "a.auto.tfvars.json", "staging.tfvars"] {
        std::fs::write(folder.path().join(name), "n = 1").unwrap();
    }
    for name in ["b.tf.json", "c_override.tf", "network.tf", "package.json"] {
        std::fs::write(folder.path().join(name), "").unwrap();
    }

    // Name only two of the files. An omitted `network.tf` is not doubted, because it is an
    // ordinary file of the module.
    let mut check = installed(binary("check"));
    check.current_dir(&folder).args("config main.tf ./given.auto.tfvars --format json".split(' '));
    let document: Value = serde_json::from_slice(&check.output().unwrap().stdout).unwrap();
    let cause = "Terraform loads this file, but it was not read";
    let expected = [
        format!("a.auto.tfvars.json: {cause}; convert it to .tfvars and name that"),
        format!("b.tf.json: {cause}; convert it to .tf and name that"),
        format!("c_override.tf: {cause}; merge it into the files that it overrides"),
        format!("terraform.tfvars: {cause}; name it too"),
    ];
    let doubts = document["doubts"].as_array().unwrap().iter();
    let message =
        |doubt: &Value| ["cause", "remedy"].map(|part| doubt[part].as_str().unwrap()).join("; ");
    assert_eq!(doubts.map(message).collect::<Vec<_>>(), expected);
}

#[test]
fn the_answer_fits_a_screen_unless_more_is_asked_for() {
    let out = stdout(TOPICS, "--topic c");
    assert_fits(&out);
    assert!(!out.contains(" steps:") && stdout(TOPICS, "--topic c --paths").contains(" steps:"));

    // Each of these topics has a name of 200 digits, and a row of its own with too many replicas to
    // search.
    let replica_counts = 6..70;
    let mut many = String::new();
    for replicas in replica_counts.clone() {
        writeln!(many, "Topic: {replicas:0>200} ReplicationFactor: {replicas}").unwrap();
    }
    assert_fits(&stdout(&many, ""));
    assert_eq!(stdout(&many, "--all").matches("not searched").count(), replica_counts.count());
}

/// A topic that needs no change.
const GOOD: &str = "Topic: good ReplicationFactor: 3 Configs: min.insync.replicas=2\n";

#[test]
fn a_pass_names_the_failures_that_were_tried() {
    let (code, out) = config(GOOD, "--fail-on loss --flush.messages 1 --format json");
    let document: Value = serde_json::from_str(&out).unwrap();
    let sentence = "--fail-on loss passes: no record is lost with up to 1 failure (lag, cut-off, \
                    leader change, min ISR change, shutdown, power loss and lost disk).";
    assert_eq!(document["gate"], json!({"outcome": "passes", "sentence": sentence}));
    assert_eq!(code, OK);
}

/// Asserts that a change is advised exactly if the topic is not good, with and without `--fail-on
/// advice`, and that only the gate turns that advice into a failure.
fn assert_gate_follows_advice(text: &str, flags: &str, is_good: bool) {
    for (gate, expected) in [("--fail-on advice", if is_good { OK } else { LOSS }), ("", OK)] {
        // A pass needs searches that finish, whereas a need for a change shows at once.
        let limit = if is_good { 400_000 } else { 2000 };
        let flags = format!("{flags} {gate} --failures 1 --max-states {limit} --format json");
        let (code, out) = config_with(text, &flags);
        let document: Value = serde_json::from_str(&out).unwrap();
        let change = document["summary"]["change"].as_str().unwrap();
        assert_eq!(change == "Change nothing.", is_good, "{text} {flags}: {change}");
        assert_eq!(document["verdict"], if is_good { "safe" } else { "unsafe" });
        assert_eq!(code, expected, "{text} {flags}");
    }
}

#[test]
fn the_recommended_gate_tells_a_good_topic_from_a_bad_one() {
    assert_gate_follows_advice(GOOD, "--protocol klog", true);
    assert_gate_follows_advice(GOOD, "--min-isr 1 --unclean true", false);
}

#[test]
#[ignore = "slow"]
fn a_topic_that_needs_a_change_comes_first_although_it_survives_more() {
    let wide = "Topic: wide ReplicationFactor: 4 \
                Configs: min.insync.replicas=3,unclean.leader.election.enable=true";
    assert_gate_follows_advice(&format!("{GOOD}{wide}"), "", false);
}

#[test]
#[ignore = "slow"]
fn the_recommended_gate_fails_exactly_when_a_change_is_advised() {
    for (replicas, min_isr) in [(1, 1), (2, 1), (2, 2), (3, 1), (3, 2), (3, 3)] {
        for (more, is_harmless) in [
            ("", true),
            ("--flush.messages 1", true),
            ("--protocol klog", true),
            ("--unclean true", false),
            ("--acks 1", false),
            ("--elr 0", false),
            ("--protocol 3.9", false),
            ("--storage ephemeral", false),
        ] {
            let flags = format!("--replicas {replicas} --min-isr {min_isr} {more}");
            assert_gate_follows_advice(GOOD, &flags, replicas == 3 && min_isr > 1 && is_harmless);
        }
    }
}

#[test]
fn a_partition_without_a_leader_is_never_told_to_change_nothing() {
    let state = "Leader: none Isr: Elr: 2 LastKnownElr: 2";
    let offline = format!("{GOOD}Topic: good Partition: 0 Replicas: 1,2,3 {state}\n");
    let document: Value = serde_json::from_str(&stdout(&offline, "--format json")).unwrap();

    assert_eq!(document["verdict"], "undecided");
    assert_eq!(document["summary"]["change"], "Start broker 2.");
    let reason = "it is in the ELR, so it had every committed record";
    assert_eq!(document["changes"], json!([{"action": "start broker 2", "reason": reason}]));
    assert!(!stdout(&offline, "").contains("No change"));
}
