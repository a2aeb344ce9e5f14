//! Tests how the log of a broker's start is read.

use super::{assert_doubts, assert_refused, plan_of, rows};
use crate::settings::Key;

/// Returns the lines that a broker logs when it starts.
fn start(id: u8, is_unclean: bool, release: &str) -> Vec<String> {
    let text = format!(
        "[1] INFO KafkaConfig values: \n\tbroker.rack = null\n\tdefault.replication.factor = 3\n\
         \tlog.dirs = /data\n\tmin.insync.replicas = 2\n\tnode.id = {id}\n\
         \tunclean.leader.election.enable = {is_unclean}\n (kafka.server.KafkaConfig)\n\
         [2] INFO Kafka version: {release} (a)"
    );
    text.lines().map(str::to_owned).collect()
}

/// Returns the log of two brokers, of which the first allows unclean elections. `NAME` in the
/// prefix stands for each one's name.
fn two_brokers(prefix: &str, is_interleaved: bool) -> String {
    let mut lines = Vec::new();
    for id in [1, 2] {
        let prefix = prefix.replace("NAME", &format!("kafka-{id}"));
        lines.extend(
            start(id, id == 1, "4.1.0").iter().map(|line| format!("{prefix}{line}\n")).enumerate(),
        );
    }
    if is_interleaved {
        lines.sort_by_key(|(number, _)| *number);
    }
    lines.into_iter().map(|(_, line)| line).collect()
}

#[test]
fn several_brokers_in_one_log_are_several_brokers() {
    for (prefix, names_container) in [
        ("", false),
        ("2026-03-01T09:00:00.000Z ", false),
        ("Mar 01 09:00:00 host kafka[12]: ", false),
        ("NAME  | ", true),
        ("NAME  | 2026-03-01T09:00:00.000Z ", true),
        ("\x1b[36mNAME  |\x1b[0m ", true),
        ("[pod/NAME/kafka] ", true),
    ] {
        for text in [two_brokers(prefix, false), two_brokers(prefix, names_container)] {
            assert_eq!(rows(&plan_of(&text)), ["3 2 all true 1 none"], "{text}");
            assert_doubts(&plan_of(&text), &[]);
        }
        if !names_container {
            assert_refused(&two_brokers(prefix, true), "the prefix of these lines");
        }
    }
    assert_refused(&two_brokers("{\"log\":\"", false).replace('\t', "\\t"), "prefix");
}

#[test]
fn the_last_start_of_a_broker_counts() {
    let plan = plan_of(&[start(1, true, "3.9.0"), start(1, false, "4.1.0")].concat().join("\n"));
    assert_eq!(rows(&plan), ["3 2 all false 1 none"]);
}

#[test]
fn a_log_with_no_break_spaces_reads_like_the_clean_one() {
    let copied = start(1, true, "4.1.0").join("\n").replace(" = ", "\u{a0}=\u{a0}");
    assert_eq!(rows(&plan_of(&copied)), ["3 2 all true 1 none"]);
}

#[test]
fn a_log_that_is_cut_off_has_no_defaults() {
    let plan = plan_of(&start(1, true, "4.1.0")[..6].join("\n"));
    assert_eq!(plan.groups[0].unknown, [Key::Unclean].into());
}

#[test]
fn a_release_is_read_from_a_brokers_log_and_is_otherwise_assumed() {
    let log = |config, version| {
        let text = format!(
            "[1] INFO {config} values:\n\tacks = 1\n[2] INFO Kafka version: \
             {version} (a)"
        );
        plan_of(&text).protocol.name
    };
    assert_eq!(
        [log("KafkaConfig", "3.8.0"), log("KafkaConfig", "7.4.0-ccs")],
        ["kafka-3.8", "kafka-3.4"]
    );
    assert_eq!(log("ProducerConfig", "3.8.0"), "kafka-4.x");
    assert!(plan_of("zookeeper.connect=z").groups[0].places["protocol"].starts_with("ASSUMED"));
}
