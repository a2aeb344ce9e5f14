//! Tests the settings whose effect depends on the release.

use super::{assert_open, assert_warns, doubts, plan_of, planned};
use crate::groups::{Flags, Plan};

const ZOOKEEPER: &str = "broker.id=1\nzookeeper.connect=z\nprocess.roles = []";
const KRAFT: &str = "node.id=1\nprocess.roles=broker,controller";
const OLD_TOPIC: &str = "Topic: a ReplicationFactor: 1 Configs: message.format.version=0.10.2-IV0";

fn under(release: &str, lines: &[&str]) -> Plan {
    planned(&[&lines.join("\n")], &Flags { protocol: Some(release), ..Flags::default() }).unwrap()
}

fn faults(plan: &Plan) -> Vec<&str> {
    plan.groups[0].faults.iter().map(|fault| fault.info().name).collect()
}

#[test]
fn an_old_message_format_has_no_epochs_where_kafka_honours_it() {
    // Kafka honours an old format only with ZooKeeper, and with an inter-broker protocol before
    // 3.0-IV1. That protocol defaults to the release.
    for format in
        ["log.message.format.version=0.10.2", "KAFKA_LOG_MESSAGE_FORMAT_VERSION=0.9.0", OLD_TOPIC]
    {
        for (release, mode, more, is_honoured) in [
            ("2.8", ZOOKEEPER, "", true),
            ("3.0", ZOOKEEPER, "", false),
            ("3.9", ZOOKEEPER, "inter.broker.protocol.version=2.8", true),
            ("3.9", ZOOKEEPER, "inter.broker.protocol.version=3.0-IV0", true),
            ("3.9", ZOOKEEPER, "inter.broker.protocol.version=3.0", false),
            ("3.9", KRAFT, "", false),
            ("4.1", "node.id=1", "inter.broker.protocol.version=2.8", false),
        ] {
            let plan = under(release, &[mode, more, format]);
            assert_eq!(
                faults(&plan).contains(&"truncate-to-hw"),
                is_honoured,
                "{release} {more} {format}"
            );
            assert_warns(&plan, &[]);
        }
    }

    // Without the brokers' settings, the format counts unless the release is known to be 3.0 or
    // later. Then it is doubted, as is a format that cannot be read.
    assert_eq!(faults(&plan_of(OLD_TOPIC)), ["truncate-to-hw"]);
    assert!(doubts(&under("3.9", &[OLD_TOPIC]))[0].contains("applies if inter.broker.protocol"));
    assert_open(&OLD_TOPIC.replace("0.10.2", "${FORMAT}"), "is not read");
}

#[test]
fn a_topics_own_format_overrides_the_brokers_and_gets_its_own_row() {
    let own = OLD_TOPIC.replace("0.10.2", "0.11.0");
    let plan = under("2.8", &[ZOOKEEPER, "log.message.format.version=0.10.2", &own, "Topic: b"]);

    // The group of `a` has no added fault. That of `b` inherits the old format, and has one.
    let rows = plan.groups.iter().map(|group| (group.topics.contains_key("a"), group.faults.len()));
    assert_eq!(rows.take(2).collect::<Vec<_>>(), [(true, 0), (false, 1)]);
}

#[test]
fn an_old_protocol_between_brokers_withholds_later_fixes() {
    for (version, expected) in [
        ("2.7", &[][..]),
        ("2.6", &["truncation-before-fetch"]),
        ("0.10.2", &["truncate-to-hw", "unfenced-fetch"]),
    ] {
        let line = format!("inter.broker.protocol.version={version}");
        assert_eq!(faults(&under("3.4", &[ZOOKEEPER, &line])), expected);
    }
    let plan = under("4.1", &["Feature: metadata.version FinalizedVersionLevel: 3.4-IV0"]);
    assert_eq!(faults(&plan), ["stale-broker-epoch-rejoins"]);
    assert!(!plan.groups[0].settings.elr);
}

#[test]
fn the_flag_adds_only_the_faults_that_a_setting_can() {
    assert_eq!(faults(&under("3.9+truncate-to-hw", &[KRAFT])), ["truncate-to-hw"]);
    for typed in ["klog+truncate-to-hw", "3.9+truncate-without-leader", "3.9+(waits: false)"] {
        assert!(planned(&[], &Flags { protocol: Some(typed), ..Flags::default() }).is_err());
    }
}

#[test]
fn kraft_ignores_unclean_elections_before_3_9_wherever_they_are_enabled() {
    for heading in
        ["", "Default configs for brokers in the cluster are:", "Dynamic configs for topic a are:"]
    {
        for (release, mode, is_honoured) in
            [("3.8", KRAFT, false), ("3.9", KRAFT, true), ("3.8", ZOOKEEPER, true)]
        {
            let plan = under(release, &[mode, heading, "unclean.leader.election.enable=true"]);
            assert_eq!(plan.groups[0].settings.unclean, is_honoured, "{release} {mode} {heading}");
            assert_warns(&plan, if is_honoured { &[] } else { &["KRaft ignores"] });
        }
    }
}

#[test]
fn only_the_feature_turns_the_elr_on() {
    for line in ["eligible.leader.replicas.enable=true", "KAFKA_ELIGIBLE_LEADER_REPLICAS_VERSION=1"]
    {
        let plan = under("4.0", &[KRAFT, line]);
        assert!(!plan.groups[0].settings.elr);
        assert_warns(&plan, &["only kafka-features"]);
        assert_warns(&under("4.1", &[KRAFT, line]), &[]);
    }
    let feature = "Feature: eligible.leader.replicas.version FinalizedVersionLevel: 1";
    assert!(under("4.0", &[KRAFT, feature]).groups[0].settings.elr);
}

#[test]
fn only_kraft_has_the_broker_epochs_of_kip_903() {
    assert_eq!(faults(&under("3.9", &[ZOOKEEPER])), ["stale-broker-epoch-rejoins"]);
    assert_eq!(faults(&under("3.9", &[KRAFT])), [""; 0]);
}
