//! Tests which outages a description shows, and what ends them.

use super::{assert_warns, plan_of, planned};
use crate::groups::{Flags, Plan};
use crate::outage::{remedies, sentences};
use crate::settings::Key;

fn described(partitions: &[&str]) -> String {
    let line = |(number, state)| format!("\nTopic: a Partition: {number} {state}");
    let lines: String = partitions.iter().enumerate().map(line).collect();
    format!("Topic: a Configs: min.insync.replicas=2{lines}")
}

/// Returns the sentences about the outages, and then their remedies.
fn outage_lines(plan: &Plan) -> Vec<String> {
    let outages: Vec<_> = plan.groups.iter().flat_map(|group| &group.outages).collect();
    let remedies = remedies(&outages).into_iter().map(|remedy| remedy.to_string());
    sentences(&outages).into_iter().chain(remedies).collect()
}

#[test]
fn a_partition_without_a_leader_waits_for_the_broker_with_the_best_claim() {
    for (state, remedy) in [
        ("Leader: none Isr: Elr: 2 LastKnownElr: 3", "Start broker 2: it is in the ELR"),
        ("Leader: none Isr: Elr: 2,3 LastKnownElr:", "Start brokers 2 and 3: each is in the ELR"),
        ("Leader: none Isr: Elr: LastKnownElr: 3", "Start broker 3: it is in the last known ELR"),
        ("Leader: none Isr: LastKnownElr: 3", "Start broker 3: it is in the last known ELR"),
        (
            "Leader: none Isr: 1 Elr: N/A LastKnownElr: N/A",
            "Start broker 1: it was in the last ISR",
        ),
        ("Leader: -1 Isr: 3 Offline: 1,2,3", "Start broker 3: it was in the last ISR"),
        ("Leader: -1 Isr:", "Start brokers 1, 2 and 3: none is known to have every record"),
    ] {
        let lines = outage_lines(&plan_of(&described(&[&format!("Replicas: 1,2,3 {state}")])));
        assert_eq!(lines[0], "a (partition 0) has NO LEADER, so it serves no reads or writes.");
        assert!(lines[1].starts_with(remedy) && lines.len() == 2, "{lines:?}");
    }
}

#[test]
fn writes_are_rejected_only_below_the_min_isr() {
    let rejected = "Every acks=all write to a (partition 0) is REJECTED: the ISR has 1 replica, \
                    and min.insync.replicas is 2.";
    for (state, brokers) in [
        ("Leader: 5 Replicas: 4,5,6 Isr: 5", "brokers 4 and 6"),
        ("Leader: 5 Replicas: 4,5,6 Isr: 5 Elr: 4 LastKnownElr:", "brokers 4 and 6"),
        ("Leader: 1 Replicas: 1,2,3,4,5,6 Isr: 1", "brokers 2, 3, 4, 5 and 6"),
    ] {
        let plan = plan_of(&(described(&[state]) + "\nTopic: b ReplicationFactor: 3"));
        let lines = outage_lines(&plan);
        assert_eq!(lines[0], rejected);
        assert!(lines[1].starts_with(&format!("Bring {brokers} back in sync")), "{lines:?}");
    }

    for state in [
        "Leader: 1 Replicas: 1,2,3 Isr: 1,2",
        "Leader: 1 Replicas: 1 Isr: 1",
        "Leader: 1 Replicas: 1,2,3,4 Isr: 1,4 Adding Replicas: 4",
    ] {
        assert!(outage_lines(&plan_of(&described(&[state]))).is_empty(), "{state}");
    }
}

#[test]
fn outages_of_one_kind_share_a_sentence() {
    let lines = outage_lines(&plan_of(&described(&[
        "Leader: 1 Replicas: 1,2,3 Isr: 1 Elr: 2",
        "Leader: none Replicas: 1,2,3 Isr: Elr: 2",
        "Leader: none Replicas: 1,2,3 Isr: Elr: 3",
        "Leader: none Replicas: 1,2,3 Isr: Elr: 2",
        "Leader: 1 Replicas: 1,2,3 Isr: 1,2,3 Elr:",
    ])));
    let starts = [
        "a (partition 1) and 2 more partitions have NO LEADER",
        "Every acks=all write to a (partition 0) is REJECTED",
        "Start broker 2 for a (partition 1) and 1 more partition:",
        "Start broker 3 for a (partition 2):",
        "Bring brokers 2 and 3 back in sync",
    ];
    assert_eq!(lines.len(), starts.len(), "{lines:#?}");
    assert!(lines.iter().zip(starts).all(|(line, start)| line.starts_with(start)), "{lines:#?}");
}

#[test]
fn a_broker_in_the_elr_shows_that_the_elr_is_on() {
    let with = |elr| described(&[&format!("Leader: 1 Replicas: 1,2,3 Isr: 1 Elr: {elr}")]);
    let under = |text: &str, release| {
        planned(&[text], &Flags { protocol: Some(release), ..Flags::default() }).unwrap()
    };

    for release in ["4.0", "4.1"] {
        let plan = under(&with("2"), release);
        assert!(plan.groups[0].settings.elr && !plan.groups[0].assumed.contains(&Key::Elr));
        assert_warns(&plan, &[]);
    }
    assert_warns(&under(&with("2"), "3.9"), &["the release 3.9 has no ELR"]);

    let healthy = plan_of(&described(&["Leader: 1 Replicas: 1,2,3 Isr: 1,2,3 Elr: LastKnownElr:"]));
    assert!(healthy.groups[0].assumed.contains(&Key::Elr));
}
