//! Tests which nodes the files show to fail together.

use super::containers::{STATEFUL_SET, VOLUME, compose};
use super::evidence::{KAFKA, pool};
use super::planned;
use crate::groups::Flags;

/// Asserts that there is one clause with each of these beginnings, and no other.
#[track_caller]
fn assert_together(texts: &[&str], expected: &[&str]) {
    let clauses = planned(texts, &Flags::default()).unwrap().evidence.together;
    let is_alike = clauses.iter().zip(expected).all(|(clause, start)| clause.starts_with(start));
    assert!(is_alike && clauses.len() == expected.len(), "{clauses:?} for {texts:#?}");
}

#[test]
fn the_containers_of_one_compose_project_share_a_host() {
    let one_host = "all 3 brokers are containers on one host";
    let with = |field: &str| compose(&format!("{VOLUME}\n    {field}"));
    assert_together(&[&compose(VOLUME)], &[one_host]);
    assert_together(&[&with("deploy: {placement: {}}")], &[one_host]);

    let controller =
        "  c: {image: apache/kafka:4.1.0, environment: [KAFKA_PROCESS_ROLES=controller]}";
    assert_together(&[&(compose(VOLUME) + controller)], &[one_host, "only one controller"]);
    let zookeeper = "  z: {image: zookeeper}\n  y: {image: zookeeper, scale: 2}";
    assert_together(&[&(compose(VOLUME) + zookeeper)], &[one_host]);

    let placed =
        |host| with(&format!("deploy: {{placement: {{constraints: [node.hostname == {host}]}}}}"));
    assert_together(&[&placed("h%")], &[]);
    assert_together(&[&placed("h")], &["all 3 brokers share one host"]);

    let two_hosts = compose(VOLUME).replace("  kafka-3", "---\nservices:\n  kafka-3");
    assert_together(&[&two_hosts], &["2 of the 3 brokers are containers on one host"]);
}

#[test]
fn pods_that_must_be_with_each_other_share_a_host() {
    for (app, expected) in [("kafka", &["all 3 brokers share one host"][..]), ("cache", &[])] {
        let term =
            format!("{{labelSelector: {{matchLabels: {{app: {app}}}}}, topologyKey: k/hostname}}");
        let required = format!("{{requiredDuringSchedulingIgnoredDuringExecution: [{term}]}}");
        let labels = "metadata: {labels: {app: kafka}}";
        let pod = format!("    {labels}\n    spec:\n      affinity: {{podAffinity: {required}}}\n");
        assert_together(&[&STATEFUL_SET.replace("    spec:\n", &pod)], expected);
    }
}

#[test]
fn pods_share_what_their_template_binds_them_to() {
    let terms = |values| {
        let key = "key: kubernetes.io/hostname, operator: In";
        let terms =
            format!("nodeSelectorTerms: [{{matchExpressions: [{{{key}, values: {values}}}]}}]");
        let required = "requiredDuringSchedulingIgnoredDuringExecution";
        format!("affinity: {{nodeAffinity: {{{required}: {{{terms}}}}}}}")
    };
    let host = &["all 3 brokers share one host"][..];
    for (field, expected) in [
        ("nodeSelector: {disk: ssd}", &[][..]),
        ("nodeName: a", host),
        ("nodeSelector: {kubernetes.io/hostname: a}", host),
        ("nodeSelector: {topology.kubernetes.io/zone: a}", &["all 3 brokers share one zone"]),
        (&terms("[a]"), host),
        (&terms("[a, b, c]"), &[]),
    ] {
        let set =
            STATEFUL_SET.replace("      containers:", &format!("      {field}\n      containers:"));
        assert_together(&[&set], expected);

        let template = format!("template: {{pod: {{{field}}}}}");
        let nodes = |more: &str| {
            pool("broker, controller", &format!("{{type: persistent-claim}}, replicas: 3, {more}"))
        };
        assert_together(&[KAFKA, &nodes(&template)], expected);
        assert_together(
            &[&KAFKA.replace("config", &format!("{template}, config")), &nodes("")],
            expected,
        );
    }

    let one_rack = format!("{STATEFUL_SET}            - {{name: KAFKA_BROKER_RACK, value: a}}");
    assert_together(&[&one_rack], &["all 3 brokers share one zone"]);
    let one_claim = STATEFUL_SET
        .replace("{name: data}}]", "{name: b}}]")
        .replace("volumes: [", "volumes: [{name: data, persistentVolumeClaim: {claimName: a}}, ")
        .replace("/data}", "/data, subPathExpr: $(POD)}");
    assert_together(&[&one_claim], &["all 3 brokers share one volume"]);
}

#[test]
fn a_single_controller_is_named_in_every_format() {
    let one = &["only one controller has the metadata"][..];
    let nodes = |role: &str, count| {
        let pool = pool(role, &format!("{{type: persistent-claim}}, replicas: {count}"));
        format!("{pool}metadata: {{name: {role}}}")
    };
    assert_together(&[KAFKA, &nodes("broker", 3), &nodes("controller", 1)], one);
    assert_together(&[KAFKA, &nodes("broker", 3), &nodes("controller", 3)], &[]);
    let zookeeper = "{zookeeper: {replicas: 1, storage: {type: persistent-claim}}, kafka";
    assert_together(&[&KAFKA.replace("{kafka", zookeeper)], &["only one ZooKeeper server"]);

    let node = |line| format!("node.id=1\ncontroller.quorum.{line}");
    assert_together(&[&node("voters=1@a:1")], one);
    assert_together(&[&node("bootstrap.servers=localhost:1")], one);
    assert_together(&[&node("bootstrap.servers=quorum:1")], &[]);
    assert_together(&[&node("voters=1@a:1,2@b:1,3@c:1")], &[]);
    assert_together(&[&node("voters=1@a:1,2@a:2,3@a:3")], &["all 3 controllers share one host"]);
}

#[test]
fn brokers_that_listen_on_one_name_share_a_host() {
    let of = |hosts: [&str; 3], expected| {
        let files =
            [0, 1, 2].map(|id| format!("node.id={id}\nlisteners=A://{}:909{id}", hosts[id]));
        assert_together(&files.each_ref().map(String::as_str), expected);
    };
    of(["a", "b", "c"], &[]);
    of(["", "", "0.0.0.0"], &[]);
    of(["a", "a", "b"], &["2 of the 3 brokers share one host"]);
    of(["localhost", "127.0.0.1", "localhost"], &["all 3 brokers share one host"]);
}
