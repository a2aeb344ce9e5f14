//! Tests what the answer of `check config` begins with, and in which order the rest follows.
//!
//! `stdout` runs the command with one failure on a file with the given text, and returns its
//! output. `config_with` has the default limits, and also returns the exit code. `unwrapped` joins
//! the lines of an output. `GOOD` describes a topic with three replicas and min ISR 2.

use serde_json::{Value, json};

use super::{GOOD, assert_fits, config_with, stdout, unwrapped};

fn partition(state: &str) -> String {
    format!("{GOOD}Topic: good Partition: 0 Replicas: 1,2,3 {state}\n")
}

#[test]
fn a_safe_topic_is_told_only_that() {
    let out = stdout(GOOD, "");
    let start = "SAFE. An acknowledged record survives any one failure.\nNo change is needed.\n";
    assert!(out.starts_with(start), "{out}");
    assert!(!out.contains("What to do") && !out.contains("Tried"), "{out}");
    assert!(stdout(GOOD, "--verbose").contains("Tried"));
}

#[test]
#[ignore = "slow"]
fn the_recommended_topic_hears_of_a_fourth_replica_only_on_request() {
    let (_, out) = config_with(GOOD, "");
    let first = "SAFE. An acknowledged record survives any one failure, and any two apart from \
                 Kafka's known races.";
    assert_eq!(out.lines().next(), Some(first));
    assert!(!out.contains("replication.factor=4") && !out.contains("LOST"), "{out}");

    let (_, verbose) = config_with(GOOD, "--verbose");
    assert!(unwrapped(&verbose).contains("survive more, set replication.factor=4"), "{verbose}");
    assert!(verbose.contains("LOST by X2"), "{verbose}");
    assert_fits(&verbose);
}

#[test]
fn each_change_has_its_own_line_and_reason() {
    let out = stdout("replicas=2\nacks=1\nunclean.leader.election.enable=true", "--min-isr 1");
    let expected = "\
NOT SAFE. A record CAN BE LOST with 1 failure: a shutdown (acks=1).

What to do:
  1. Set replicas=3 (file, line 1): without that, a record has only 2 copies.
  2. Set min.insync.replicas=2: without that, a write can succeed with only 1 copy.
  3. Set acks=all (file, line 2): without that, a write succeeds before any follower has it.
  4. Set unclean.leader.election.enable=false (file, line 3): without that, a replica that lacks
     records can lead.
";
    assert!(out.starts_with(expected), "{out}");
}

#[test]
fn the_elr_is_advised_under_the_release_that_has_it_off() {
    let out = unwrapped(&stdout(GOOD, "--protocol 4.0"));
    assert!(
        out.contains("1. Run `kafka-features.sh --bootstrap-server HOST:9092 upgrade"),
        "{out}"
    );
}

#[test]
fn rejected_writes_come_before_the_verdict() {
    let out = unwrapped(&stdout(&partition("Leader: 1 Isr: 1 Elr: 2"), ""));
    let start = "OUTAGE: Every acks=all write to good (partition 0) is REJECTED: the ISR has 1 \
                 replica, and min.insync.replicas is 2. NOT SAFE.";
    assert!(out.starts_with(start), "{out}");
    assert_eq!(out.matches("Bring brokers 2 and 3 back in sync").count(), 1, "{out}");

    // An ISR at the min ISR is no outage, but the missing replica still has to catch up.
    let out = unwrapped(&stdout(&partition("Leader: 1 Isr: 1,2 Elr:"), ""));
    assert!(out.starts_with("NOT SAFE.") && out.contains("1. Bring broker 3 back"), "{out}");
}

#[test]
fn a_partition_without_a_leader_is_never_told_to_change_nothing() {
    let offline = partition("Leader: none Isr: Elr: 2 LastKnownElr: 2");
    let document: Value = serde_json::from_str(&stdout(&offline, "--format json")).unwrap();

    assert_eq!(document["verdict"], "undecided");
    assert_eq!(document["summary"]["change"], "Start broker 2.");
    let reason = "it is in the ELR, so it had every committed record";
    assert_eq!(document["changes"], json!([{"action": "start broker 2", "reason": reason}]));
    assert!(!stdout(&offline, "").contains("No change"));
}

#[test]
fn an_outage_of_one_topic_hides_no_loss_in_another() {
    let text = partition("Leader: none Isr: Elr: 2") + "Topic: thin ReplicationFactor: 1";
    let out = unwrapped(&stdout(&text, ""));
    assert!(out.starts_with("OUTAGE: good (partition 0) has NO LEADER"), "{out}");
    assert!(out.contains("NOT SAFE. In the least safe topic, thin, a record CAN BE"), "{out}");
    assert!(
        out.contains("1. Start broker 2") && out.contains("kafka-reassign-partitions for thin:")
    );
}

#[test]
fn an_undecided_verdict_says_what_is_not_known_and_what_to_do() {
    let text = "resource \"aws_msk_cluster\" \"k\" {\nkafka_version = \"4.1.x\"\n\
                storage_mode = \"TIERED\"\nbroker_node_group_info { client_subnets = var.a }\n}";
    let expected = "\
UNDECIDED. The files do not show replication.factor and min.insync.replicas.

What to do:
  1. Name the files that define them, or pass --replication.factor and --min.insync.replicas.
     (file: line 4: the client_subnets cannot be counted)
";
    let out = stdout(text, "");
    assert!(out.starts_with(expected) && !out.contains("No change"), "{out}");
    assert!(stdout(text, "--replication.factor 3 --min.insync.replicas 2").starts_with("SAFE."));
}

#[test]
fn the_answer_names_the_users_release_and_not_its_model() {
    let out = stdout(GOOD, "--protocol 3.6");
    assert!(out.contains("protocol=3.6 ") && !out.contains("kafka-3"), "{out}");
}
