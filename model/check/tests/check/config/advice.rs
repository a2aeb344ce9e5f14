//! Tests that the verdict's sentence is true, and that its advice is whole and does no harm.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use klog_support::{binary, installed};

use super::deployment::{Deployment, Format};
use super::{GOOD, assert_fits, stdout, unwrapped};

const NODE: &str = "node.id=1\nprocess.roles=broker,controller\nlog.dirs=/data\n";

fn only_file(deployment: &Deployment, name: &str) -> String {
    deployment.files().remove(name).unwrap()
}

/// Asserts that the answer fits a screen, and has these parts in this order.
#[track_caller]
fn assert_says(text: &str, flags: &str, parts: &[&str]) {
    let out = stdout(text, flags);
    assert_fits(&out);

    let out = unwrapped(&out);
    let mut rest = out.as_str();
    for part in parts {
        (_, rest) = rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in order: {out}"));
    }
}

#[test]
fn the_first_sentence_says_what_fails_together() {
    let compose = only_file(&Deployment::safe(Format::Apache), "compose.yaml");
    let first = "SAFE. An acknowledged record survives one failure of a single broker, but all 3 \
                 brokers are containers on one host, whose power loss or disk takes every copy.";
    assert_says(&compose, "--fail-on loss", &[first, "up to 1 failure of single brokers"]);

    let one_voter = "controller.quorum.voters=1@a:1\n";
    let safe = "default.replication.factor=3\nmin.insync.replicas=2";
    let out = unwrapped(&stdout(&format!("{one_voter}{NODE}{safe}"), ""));
    assert!(out.contains("but only one controller has") && !out.contains("any one"), "{out}");
    assert_says(GOOD, "", &["any one failure.", "no two brokers share a host or a disk"]);
}

#[test]
fn an_upgrade_has_all_its_steps_in_their_order() {
    let old = Deployment { release: "3.9.1", ..Deployment::safe(Format::Strimzi) };
    let pinned = only_file(&old, "kafka.yaml")
        .replace("    config:\n      num", "    metadataVersion: 3.9-IV0\n    config:\n      num");
    let feature =
        "3. Run `kafka-features.sh --bootstrap-server HOST:9092 upgrade --feature eligible";
    assert_says(&pinned, "", &["1. Upgrade", "2. Raise metadataVersion", feature, "restarts"]);

    let zookeeper = "broker.id=1\nlog.dirs=/data\nzookeeper.connect=z";
    let steps =
        ["Migrate from ZooKeeper", "Upgrade to Kafka 4.1", "--release-version 4.1", "undone"];
    assert_says(zookeeper, "", &steps);
}

#[test]
fn a_cluster_that_has_run_gets_the_steps_that_no_file_can_take() {
    let dynamic = "--entity-default --add-config min.insync.replicas=2";
    let steps = ["1. Set default.replication", "2. Set min.", "kafka-reassign-partitions", dynamic];
    assert_says(NODE, "", &steps);

    // Only the ELR makes the default a dynamic one, and a topic's own value is none.
    assert!(!unwrapped(&stdout(NODE, "--protocol 3.9")).contains(dynamic));
    assert!(!unwrapped(&stdout(&GOOD.replace("=2", "=1"), "")).contains(dynamic));

    let mut terraform = Deployment::safe(Format::Terraform);
    terraform.topics[0].1.insert("default.replication.factor", "1");
    let cautions = super::deployment::answer(&terraform.files())["cautions"].to_string();
    assert!(cautions.contains("no plan of Terraform that replaces a topic"), "{cautions}");
}

#[test]
#[ignore = "slow"]
fn whoever_must_move_data_first_hears_how_to_keep_it() {
    let ephemeral = |format, name| {
        let weak = Deployment::safe(format).settings.into_keys().map(|name| (name, "1"));
        let settings = weak.filter(|(name, _)| !name.starts_with("unclean")).collect();
        let safe = Deployment::safe(format);
        only_file(
            &Deployment { is_persistent: false, release: "3.9.1", brokers: 1, settings, ..safe },
            name,
        )
    };
    let compose = only_file(&Deployment::safe(Format::Apache), "compose.yaml");
    for (text, flags, how, change) in [
        (ephemeral(Format::Apache, "compose.yaml"), "", "docker compose stop", "2. Mount a named"),
        (compose.replace("- kafka-", "- /tmp/"), "", "docker compose stop", "2. Mount another"),
        (ephemeral(Format::StatefulSet, "set.yaml"), "", "in new nodes", "2. Mount a claim"),
        (ephemeral(Format::Strimzi, "kafka.yaml"), "", "in new nodes", "2. Set type=persistent"),
        (NODE.replace("/data", "/tmp/a"), "", "move the data", "Keep the data in another folder"),
        (GOOD.to_owned(), "--storage ephemeral", "in new nodes", "2. Use persistent storage"),
    ] {
        assert_says(&text, flags, &["1. If the nodes have data", how, change]);
    }
    assert!(!stdout(NODE, "").contains("have data"));
}

/// The input comes only after the first report, however fast the machine is.
#[test]
fn progress_is_shown_before_any_search() {
    let mut check = installed(binary("check"));
    check.args(["config", "-"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut check = check.spawn().unwrap();
    let mut errors = BufReader::new(check.stderr.take().unwrap()).lines();
    assert!(errors.next().unwrap().unwrap().ends_with(" s, reading the files"));

    check.stdin.take().unwrap().write_all(b"replicas=1").unwrap();
    assert!(check.wait().unwrap().success());
}
