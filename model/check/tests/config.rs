//! Tests `check config` with several topics, the size of its output, and `--fail-on`.

use std::fmt::Write as _;
use std::process::Command;

use klog_check::screen::{LINES, WIDTH};
use serde_json::{Value, json};

fn config(text: &str, flags: &str) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("file"), text).unwrap();
    let line = format!("config file --failures 1 --max-states 2000 {flags}");
    let mut check = Command::new(env!("CARGO_BIN_EXE_check"));
    let output = check.current_dir(&folder).args(line.split_whitespace()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.lines().all(|line| line.starts_with("check: so far")), "{errors}");
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

fn assert_fits(out: &str) {
    assert!(out.lines().count() <= LINES, "{out}");
    assert!(out.lines().all(|line| line.chars().count() <= WIDTH), "{out}");
}

const TOPICS: &str = "Topic: a ReplicationFactor: 2 Configs: min.insync.replicas=2\n\
                      Topic: b ReplicationFactor: 2 Configs: min.insync.replicas=2\n\
                      Topic: c Partition: 7 Leader: 1 Replicas: 1 Isr: 1\n";

#[test]
fn topics_with_equal_settings_share_a_row_and_the_worst_is_first() {
    let (code, out) = config(TOPICS, "--format json --record traces");
    let document: Value = serde_json::from_str(&out).unwrap();
    let groups = document["groups"].as_array().unwrap();
    let topics: Vec<_> = groups.iter().map(|it| &it["topics"]).collect();
    assert_eq!((code, json!(topics)), (0, json!([{"c": [7]}, {"a": [], "b": []}])));
    assert_eq!(document["analysis"], groups[0]["analysis"]);
    assert_eq!(document["answer"], "A record CAN BE LOST with 1 failure in 1 of 3 topics.");
}

#[test]
fn the_gate_fails_on_a_loss_and_on_what_it_cannot_judge() {
    assert_eq!(config(TOPICS, "--fail-on loss").0, 14);
    let (code, out) = config(TOPICS, "--fail-on loss --topic a");
    assert!(code == 0 && out.contains("\n--fail-on loss passes"), "{out}");
    let offline = format!("{TOPICS}Topic: a Partition: 3 Leader: -1 Replicas: 1,2 Isr: 1");
    let (code, out) = config(&offline, "--fail-on loss --topic a");
    assert!(code == 3 && out.starts_with("a (partition 3) has NO LEADER"), "{out}");
}

#[test]
fn a_warning_stands_beside_the_verdict_and_fails_a_strict_gate() {
    let topic = "kind: KafkaTopic\nspec: {replicas: 3, config: {min.insync.replicas: 2}}\n\
                 metadata: {name: a";
    assert_eq!(config(&format!("{topic}}}"), "--fail-on loss --strict").0, 0);
    let unmanaged = format!("{topic}, annotations: {{strimzi.io/managed: 'false'}}}}");
    let (code, out) = config(&unmanaged, "--fail-on loss");
    assert!(
        code == 0 && out.contains("could change that (--strict).\nWARNING: file: line 3"),
        "{out}"
    );
    assert_eq!(config(&unmanaged, "--fail-on loss --strict").0, 3);
    assert_eq!(config(&unmanaged, "--fail-on loss --strict --acks 1").0, 14);
}

#[test]
fn an_omitted_file_that_terraform_would_load_gets_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let module = "variable \"n\" {}\nresource \"kafka_topic\" \"a\" { replication_factor = var.n }";
    std::fs::write(folder.path().join("main.tf"), module).unwrap();
    for name in ["terraform.tfvars", "given.auto.tfvars", "a.auto.tfvars.json", "staging.tfvars"] {
        std::fs::write(folder.path().join(name), "n = 1").unwrap();
    }
    for name in ["b.tf.json", "c_override.tf", "network.tf", "package.json"] {
        std::fs::write(folder.path().join(name), "").unwrap();
    }
    let mut check = Command::new(env!("CARGO_BIN_EXE_check"));
    check.current_dir(&folder).args("config main.tf ./given.auto.tfvars --format json".split(' '));
    let document: Value = serde_json::from_slice(&check.output().unwrap().stdout).unwrap();
    let cause = "Terraform loads this file, but it was not read";
    let expected = [
        format!("a.auto.tfvars.json: {cause}; convert it to .tfvars and name that"),
        format!("b.tf.json: {cause}; convert it to .tf and name that"),
        format!("c_override.tf: {cause}; merge it into the files that it overrides"),
        format!("terraform.tfvars: {cause}; name it too"),
    ];
    assert_eq!(document["warnings"], Value::from_iter(expected));
}

#[test]
fn the_answer_fits_a_screen_unless_more_is_asked_for() {
    let out = config(TOPICS, "--topic c").1;
    assert_fits(&out);
    assert!(!out.contains(" steps:") && config(TOPICS, "--topic c --paths").1.contains(" steps:"));
    let mut many = String::new();
    for replicas in 6..70 {
        writeln!(many, "Topic: {replicas:0>200} ReplicationFactor: {replicas}").unwrap();
    }
    assert_fits(&config(&many, "").1);
    assert_eq!(config(&many, "--all").1.matches("not searched").count(), 64);
}
