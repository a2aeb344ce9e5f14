//! Tests `check config` with several topics, the size of its output, and `--fail-on`.
//!
//! The *gate* is the check that `--fail-on` asks for. It exits with `LOSS` if it fails, and with
//! `INCOMPLETE` if it is undecided.

mod advice;
mod answers;
mod arguments;
mod deployment;
mod following;
mod hiding;

use std::fmt::Write as _;
use std::process::Command;

use klog_terminal::exit::{INCOMPLETE, LOSS, OK};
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
    let mut check = Command::new(env!("CARGO_BIN_EXE_check"));
    let output = check.current_dir(&folder).args(line.split_whitespace()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.lines().all(|line| line.starts_with("check: so far")), "{errors}");
    let code = u8::try_from(output.status.code().unwrap()).unwrap();
    (code, String::from_utf8(output.stdout).unwrap())
}

/// Returns only the exit code of [`config`].
fn exit_code(text: &str, flags: &str) -> u8 {
    let (code, _) = config(text, flags);
    code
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
fn the_gate_fails_on_a_loss_and_on_what_it_cannot_judge() {
    assert_eq!(exit_code(TOPICS, "--fail-on loss"), LOSS);
    let (code, out) = config(TOPICS, "--fail-on loss --topic a");
    assert!(code == OK && out.contains("\n--fail-on loss passes"), "{out}");

    // The same topic cannot pass while a partition has no leader.
    let offline = format!("{TOPICS}Topic: a Partition: 3 Leader: -1 Replicas: 1,2 Isr: 1");
    let (code, out) = config(&offline, "--fail-on loss --topic a");
    assert!(
        code == INCOMPLETE && out.starts_with("OUTAGE: a (partition 3) has NO LEADER"),
        "{out}"
    );
}

#[test]
fn a_failing_gate_names_its_topics() {
    let out = unwrapped(&stdout(TOPICS, "--fail-on advice"));
    assert!(out.contains("c (partition 7) needs a change; it also fails for a, b."), "{out}");
    let out = unwrapped(&stdout(TOPICS, "--fail-on loss"));
    assert!(out.contains("fails: c (partition 7)") && !out.contains("also fails"), "{out}");
}

#[test]
fn a_doubt_fails_every_gate_and_a_warning_only_a_strict_one() {
    assert_eq!(exit_code(GOOD, "--fail-on loss --strict"), OK);

    let misspelled = format!("{GOOD}flush.message=1");
    let (code, out) = config(&misspelled, "--fail-on loss");
    assert!(code == OK && out.contains("WARNING: file: line 2 is ignored"), "{out}");
    assert_eq!(exit_code(&misspelled, "--fail-on loss --strict"), INCOMPLETE);

    // A loss that is certain comes before a doubt.
    let cut_off = format!("{GOOD}Error while executing topic command : timeout");
    for gate in ["--fail-on loss", "--fail-on advice", "--strict"] {
        assert_eq!(exit_code(&cut_off, gate), INCOMPLETE, "{gate}");
    }
    assert_eq!(exit_code(&cut_off, "--fail-on loss --acks 1"), LOSS);
}

#[test]
fn the_weaker_gate_does_not_pass_storage_that_loses_its_data() {
    let cluster = |brokers, controllers| {
        let pool = |role, storage| {
            let spec = format!("roles: [{role}], storage: {{type: {storage}}}");
            format!("---\nkind: KafkaNodePool\nspec: {{{spec}}}\n")
        };
        let config = "config: {default.replication.factor: 3, min.insync.replicas: 2}";
        let kafka = format!("kind: Kafka\nspec: {{kafka: {{version: 4.1.0, {config}}}}}\n");
        kafka + &pool("broker", brokers) + &pool("controller", controllers)
    };
    let (kept, lost) = ("persistent-claim", "ephemeral");
    let code = |(brokers, controllers)| exit_code(&cluster(brokers, controllers), "--fail-on loss");
    assert_eq!([(kept, kept), (lost, kept), (kept, lost)].map(code), [OK, INCOMPLETE, LOSS]);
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
#[ignore = "slow"]
fn no_gate_passes_a_planted_loss_or_what_it_has_not_checked() {
    let partition = |state| format!("{GOOD}Topic: good Partition: 0 Replicas: 1,2,3 {state}");
    let two_brokers = "kind: Kafka\nspec: {kafka: {version: 4.1.0, \
                       config: {default.replication.factor: 3, min.insync.replicas: 2}}}\n---\n\
                       kind: KafkaNodePool\nspec: {replicas: 2, roles: [broker, controller], \
                       storage: {type: persistent-claim}}";

    // `codes` has the exit codes of `--fail-on loss` and of `--fail-on advice`, and `reason` is
    // what the first says. The limit of five states cuts even the search of a good topic short.
    for (text, codes, reason) in [
        ("replicas=1".to_owned(), [LOSS, LOSS], "can lose a record"),
        ("acks=all".to_owned(), [INCOMPLETE, INCOMPLETE], "the files do not show replication"),
        (partition("Leader: 1 Isr: 1 Elr: 2"), [INCOMPLETE, LOSS], "acknowledges no record"),
        (partition("Leader: none Isr: Elr:"), [INCOMPLETE, INCOMPLETE], "could not be checked"),
        (
            format!("{GOOD}Topic: wide ReplicationFactor: 9 Configs:"),
            [INCOMPLETE, INCOMPLETE],
            "could not be checked",
        ),
        (two_brokers.to_owned(), [INCOMPLETE, INCOMPLETE], "could not be checked"),
        (GOOD.to_owned(), [INCOMPLETE, INCOMPLETE], "cut short; raise --max-states"),
    ] {
        let run =
            |gate| config_with(&text, &format!("--failures 1 --max-states 5 --fail-on {gate}"));
        let (loss_code, loss_out) = run("loss");
        let (advice_code, advice_out) = run("advice");

        assert_eq!([loss_code, advice_code], codes, "{text}");
        assert!(unwrapped(&loss_out).contains(reason), "{loss_out}");
        assert!(!advice_out.contains("No change is needed"), "{advice_out}");
    }
}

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
#[ignore = "slow"]
fn two_crashes_lose_an_acknowledged_record_only_in_an_old_message_format() {
    for (format, cell) in [("0.10.2", "LOST"), ("0.11.0", "kept")] {
        let text =
            format!("inter.broker.protocol.version=2.8\n{GOOD}message.format.version={format}");
        let (_, out) = config_with(&text, "--failures 2 --all");
        let out = unwrapped(&out);
        assert!(out.contains(&format!("2 crashes {cell}")), "{out}");
        assert_eq!(out.contains("Raise message.format.version"), cell == "LOST", "{out}");
    }
}

#[test]
fn the_overview_claims_nothing_that_is_false_for_one_of_its_topics() {
    // The advice raises the default min ISR for the offsets topic, which costs `bills` too.
    let text = "offsets.topic.replication.factor=1\nauto.create.topics.enable=false\n\
                Topic: bills ReplicationFactor: 3";
    let out = unwrapped(&stdout(text, ""));
    assert!(out.contains("Then 2 failures block writes,") && !out.contains("costs no"), "{out}");

    // A topic that has too many replicas to search is not counted among those without a loss.
    let out = unwrapped(&stdout(&format!("{GOOD}Topic: wide ReplicationFactor: 9 Configs:"), ""));
    assert!(out.contains("were found to lose a record in 1 topic,"), "{out}");
}

#[test]
fn an_assumption_that_decides_stands_beside_the_verdict() {
    // Returns the paragraph with the verdict of the gate and the deciding assumptions.
    let beside = |text: &str, flags| {
        let out = stdout(text, flags);
        let is_beside =
            |part: &&str| part.starts_with("--fail-on") || part.starts_with("The answer");
        unwrapped(out.split("\n\n").find(is_beside).unwrap())
    };

    // A pass names each condition that no description can show.
    let out = beside(GOOD, "--fail-on loss");
    for part in ["passes", "release is 4.1 or later", "the ELR is on", "acks=all", "a folder"] {
        assert!(out.contains(part), "{out}");
    }
    let out = beside(GOOD, "--fail-on loss --protocol 4.1 --elr 1 --storage persistent");
    assert!(!out.contains("release") && !out.contains("ELR") && !out.contains("folder"), "{out}");

    // A failure names only the assumed values that the advice would change.
    assert!(beside(GOOD, "--fail-on advice --protocol 4.0").ends_with("the ELR off (--elr)."));
    assert!(!beside("replicas=1", "--fail-on advice").contains("ASSUMED"));

    // Before 3.9, unclean elections count only if the cluster uses ZooKeeper.
    assert!(beside(GOOD, "--unclean true --protocol 3.8").contains("ASSUMED: ZooKeeper"));
}
