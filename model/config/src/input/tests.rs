//! Tests how files are resolved into groups of settings. No search runs here.
//!
//! `rows` shows each group as its topics, and then its replication factor, min ISR, `acks`, unclean
//! elections, ELR and `flush.messages`, as in `orders 3 2 all false 1 none`.
//!
//! `STRIMZI` has a cluster `shop` on Kafka 3.9.0 with the topics `orders` and `audit`. `COMPOSE`
//! has the brokers `one` (Confluent 7.8.1, which is Kafka 3.8) and `two` (Bitnami 4.1.0), a service
//! that runs a tool in an old broker image, and a producer with acks=1. The tests edit these files
//! with `replace`.

mod containers;
mod domains;
mod evidence;
mod logs;
mod msk;
mod outages;
mod starts;
mod terraform;
mod versions;

use std::path::Path;

use super::File;
use crate::groups::{Condition, Flags, Group, Plan, plan};
use crate::settings::{Key, Settings};
use crate::sources::Sources;

const STRIMZI: &str = include_str!("../../tests/strimzi.yaml");
const COMPOSE: &str = include_str!("../../tests/compose.yaml");

fn file(name: &str, text: &str) -> File {
    File { name: name.to_owned(), text: text.to_owned() }
}

/// Reads files that lie in a folder with no others.
fn read(files: &[File]) -> Result<Sources, String> {
    let given = |path: &Path| files.iter().find(|file| Path::new(&file.name) == path);
    super::read(files, &|path| given(path).map(|file| file.text.clone()))
}

fn planned(texts: &[&str], flags: &Flags<'_>) -> Result<Plan, String> {
    plan(&read(&texts.iter().map(|text| file("file", text)).collect::<Vec<_>>())?, flags)
}

fn plan_of(text: &str) -> Plan {
    planned(&[text], &Flags::default()).unwrap()
}

fn settings(text: &str, topic: Option<&str>, flags: &[(Key, &str)]) -> Result<Settings, String> {
    let flags = Flags { topic, values: flags.iter().copied().collect(), ..Flags::default() };
    // A topic that Kafka creates for itself comes last.
    let groups = planned(&[text], &flags)?.groups;
    let is_internal = |group: &&Group| group.topics.keys().any(|name| name.starts_with("__"));
    Ok(groups.iter().min_by_key(is_internal).unwrap().settings)
}

/// Formats each group as its topics, its values in the order of [`Key::all`], and its placement.
fn rows(plan: &Plan) -> Vec<String> {
    let rows = plan.groups.iter().map(|group| {
        let words =
            group.topics.keys().cloned().chain(Key::all().map(|key| group.settings.value(key)));
        words.chain(group.settings.show_placement()).collect::<Vec<_>>().join(" ")
    });
    rows.collect()
}

/// Asserts that the file is refused in one line that has its name, this part and a remedy.
#[track_caller]
fn assert_refused(text: &str, part: &str) {
    let error = settings(text, None, &[]).expect_err(part);
    assert!(error.contains(part) && error.starts_with("file: "), "no {part:?} in {error}");
    assert!(error.contains("; ") && !error.contains('\n'), "{error}");
}

/// Returns each doubt as `place: cause; remedy`.
fn doubts(plan: &Plan) -> Vec<String> {
    let doubts = plan.evidence.doubts.iter();
    doubts.map(|doubt| format!("{}; {}", doubt.cause, doubt.remedy)).collect()
}

/// Asserts that there is one doubt with each of these parts, and no other.
#[track_caller]
fn assert_doubts(plan: &Plan, parts: &[&str]) {
    assert_lines(&doubts(plan), parts);
}

#[track_caller]
fn assert_warns(plan: &Plan, parts: &[&str]) {
    assert_lines(&Vec::from_iter(plan.warnings.clone()), parts);
}

#[track_caller]
fn assert_lines(lines: &[String], parts: &[&str]) {
    let has = |part: &&str| lines.iter().any(|line| line.contains(part));
    assert!(parts.iter().all(has) && lines.len() == parts.len(), "{parts:?} in {lines:#?}");
}

/// Asserts that the file leaves something open, in a doubt that has its name and this part.
#[track_caller]
fn assert_open(text: &str, part: &str) {
    let doubts = doubts(&plan_of(text));
    let is_meant = |doubt: &String| doubt.starts_with("file: ") && doubt.contains(part);
    assert!(doubts.iter().any(is_meant), "no {part:?} in {doubts:#?}");
}

/// The crate `klog-settings` has the whole table of Java's readings.
#[test]
fn properties_are_read_as_java_reads_them() {
    const SAFE: &str = "node.id=1\ndefault.replication.factor=3\nmin.insync.replicas=2\n";
    for (lines, is_unclean) in [
        ("broker.rack=east\\ \nunclean.leader.election.enable=true", true),
        ("# for the outage\runclean.leader.election.enable=true", true),
        ("unclean.leader.election.enabl\\u0065=tru\\u0065", true),
        ("# C:\\users\\\nunclean.leader.election.enable\x0ctrue\\", true),
        ("a=b\\\\\nunclean.leader.\\\n  election.enable=true", true),
        ("a=b\\\nunclean.leader.election.enable=true", false),
    ] {
        let text = klog_settings::decode(format!("{SAFE}{lines}").as_bytes());
        assert_eq!(settings(&text, None, &[]).unwrap().unclean, is_unclean, "{lines:?}");

        // The same lines in a Kubernetes resource. YAML allows no form feed.
        let block = text.replace('\n', "\n    ").replace('\x0c', " ");
        let text = format!("kind: ConfigMap\ndata:\n  server.properties: |\n    {block}");
        assert_eq!(settings(&text, None, &[]).unwrap().unclean, is_unclean, "{lines:?}");
    }

    // A text that may be a shell's can have a comment, which is no heading of Kafka's tools.
    let commented = format!("{SAFE}unclean.leader.election.enable=true # configs for the outage");
    assert!(settings(&commented, None, &[]).unwrap().unclean);

    let joined = plan_of(&format!("{SAFE}a=b\\\nlog.retention.ms=1"));
    assert_warns(&joined, &["file: line 4: a backslash joins line 5 to it"]);
    assert_open(
        &format!("{SAFE}\nlog.dirs=C:\\users"),
        "line 5: this line is not read; `\\u` needs",
    );
}

#[test]
fn settings_are_read_as_kafka_and_its_tools_write_them() {
    let expected = Settings { replicas: 4, min_isr: 2, flushes: true, ..Settings::DEFAULT };

    // A properties file, the outputs of Kafka's tools and a container's variables all give these
    // settings, and a flag overrides each.
    for text in [
        "#acks=0\ndefault.replication.factor : 4\nmin.insync.replicas \\\n 2\nflush.messages=1\n\
         log.flush.interval.messages=9\nconfluent.license.replication.factor=1\nacks=-1",
        "Topic: a\tTopicId: x\tPartitionCount: 1\tReplicationFactor: 4\tConfigs: \
         cleanup.policy=compact,delete,min.insync.replicas=2,flush.messages=1\n\
         \tTopic: a\tPartition: 0\tLeader: 1\tReplicas: 1,2,3,4,5\tIsr: 1,2,3,4\t\
         Adding Replicas: 5",
        "Topic:a\tReplicationFactor:4\tConfigs:\n\
         Configs for topic 'a' are min.insync.replicas=2,flush.messages=1",
        "Dynamic configs for topic a are:\n  min.insync.replicas=2 sensitive=false \
         synonyms={DEFAULT_CONFIG:min.insync.replicas=1}\nAll configs for broker 1 are:\n  \
         min.insync.replicas=3\n  default.replication.factor=4\n  log.flush.interval.messages=1",
        "KAFKA_DEFAULT_REPLICATION_FACTOR: 4\nKAFKA_MIN_INSYNC_REPLICAS: \"2\"\nflush.messages=1",
    ] {
        assert_eq!(settings(text, None, &[]), Ok(expected), "{text}");
        assert_eq!(settings(text, None, &[(Key::MinIsr, "3")]).unwrap().min_isr, 3);
    }

    // With `--topic`, only that topic has to be valid. An error names the line that is wrong.
    let two = "Topic: a ReplicationFactor: 9\nTopic: b ReplicationFactor: 2";
    assert_eq!(settings(two, Some("b"), &[]).unwrap().replicas, 2);
    for (text, topic, error) in [
        (two, Some("c"), "pass --topic one of"),
        (two, Some("a"), "file: line 1: replication.factor is `9`; expected 1 to 5"),
        ("\nacks=2", None, "file: line 2: acks is `2`"),
        ("hello", None, "file: it has no setting"),
    ] {
        assert!(settings(text, topic, &[]).unwrap_err().contains(error), "{error}");
    }

    // A release without the ELR refuses a file that turns it on.
    let flags = Flags { protocol: Some("kafka-3.7"), ..Flags::default() };
    assert!(
        planned(&["eligible.leader.replicas.version=1"], &flags).unwrap_err().contains("no ELR")
    );
}

#[test]
fn what_a_file_implies_is_not_assumed_to_be_safer() {
    let read = |text| settings(text, None, &[]).unwrap();

    // A broker's file implies Kafka's default of one replica, and a listed partition its own
    // number.
    assert_eq!(read("node.id=1").replicas, 1);
    assert_eq!(read("default.replication.factor=2\nnode.id=1").replicas, 2);
    assert_eq!(read("Topic: a ReplicationFactor: 3\nTopic: a Replicas: 7").replicas, 1);

    // ZooKeeper implies that the ELR is off, and so does a feature level of 0.
    assert!(!read("zookeeper.connect=z").elr);
    assert!(!read("Feature: eligible.leader.replicas.version FinalizedVersionLevel: 0").elr);

    // A broker's own value takes precedence over the cluster's default.
    let both = "Dynamic configs for broker 1 are:\nmin.insync.replicas=1\n\
                Default configs for brokers in the cluster are:\nmin.insync.replicas=2";
    assert_eq!(read(both).min_isr, 1);

    // The later of two lines counts, and a typo gets a warning.
    let plan = plan_of("replicas=3\nacks=0\nacks=1\nunclean.leader.election.enabled=true");
    assert_eq!(plan.groups[0].settings.value(Key::Acks), "1");
    assert_warns(&plan, &["did you mean unclean.leader.election.enable?"]);
}

#[test]
fn strimzi_topics_stay_apart_and_get_the_defaults_and_release_of_their_cluster() {
    let plan = plan_of(STRIMZI);
    assert_eq!(
        rows(&plan),
        [
            "orders 2 1 all false 0 none",
            "__consumer_offsets 3 1 all false 0 none",
            "audit 3 2 all false 0 1"
        ]
    );
    assert_eq!(plan.protocol.name, "kafka-3.9");
    assert_eq!(plan.groups[2].places["min.insync.replicas"], "file: line 30");

    // `--protocol` overrides the release. For klog, the analysis searches the rules of `plain-isr`.
    let flags = Flags { protocol: Some("klog"), ..Flags::default() };
    assert_eq!(planned(&[STRIMZI], &flags).unwrap().protocol.name, "plain-isr");

    // The ELR is on by default from 4.1 on. A broker ignores `replication.factor`.
    let settings_with = |old, new| plan_of(&STRIMZI.replace(old, new)).groups[0].settings;
    assert!(!settings_with("3.9.0", "4.0.0").elr && settings_with("3.9.0", "4.1.0").elr);
    assert_eq!(settings_with("default.replication", "replication").replicas, 1);

    // Each of these edits makes the file invalid.
    for (old, new, error) in [
        ("3.9.0", "latest", "line 7: no rules are known"),
        ("3.9.0", "{{ .Values.version }}", "line 7: a template"),
        ("cluster: shop", "cluster: other", "line 22: the topic belongs to other"),
        ("topicName: audit", "topicName: orders", "line 18 has the topic orders too"),
        ("  flush.messages", "flush.messages", "line 31: the operator has no `flush.messages`"),
        ("  default.replication", "default.replication", "line 10: Strimzi ignores"),
        ("---\n", "", "line 11: `apiVersion` appears twice"),
        ("KafkaTopic", "Kafkatopic", "line 18: this `Kafkatopic`"),
        ("KafkaTopic", "ＫａｆｋａTopic", "line 18: this"),
        ("KafkaTopic", "Kafka", "a second Kafka"),
    ] {
        assert_refused(&STRIMZI.replace(old, new), error);
    }
}

#[test]
fn the_least_safe_and_the_oldest_broker_of_a_compose_file_count() {
    let plan = plan_of(COMPOSE);
    assert_eq!(rows(&plan), ["2 2 1 false 0 none racks=a,b storage=ephemeral"]);
    assert_eq!((&*plan.protocol.name, plan.warnings.len()), ("kafka-3.8", 0));
    assert_eq!(plan.groups[0].places["min.insync.replicas"], "file: line 3, a variable's default");

    // One broker's min ISR falls to 1: by a lower default of its variable, or by a prefix that
    // Bitnami's image ignores.
    for (old, new) in [("OTHER-2", "OTHER-1"), ("KAFKA_CFG_MIN", "KAFKA_MIN")] {
        let plan = plan_of(&COMPOSE.replace(old, new));
        assert_eq!(plan.groups[0].settings.min_isr, 1);
    }

    // Without a version in the first image, the second one decides the release.
    assert_eq!(plan_of(&COMPOSE.replace("7.8.1", "latest")).protocol.name, "kafka-4.x");

    // Without its command, the tool's service is a third broker. It has no rack, so no zone is
    // known.
    let third = plan_of(&COMPOSE.replace("command:", "hostname:"));
    assert_eq!(third.groups[0].settings.racks, [0; 5]);

    // What depends on other files or on the shell is left open, unless a flag gives the value.
    assert_refused(&COMPOSE.replace("environment:\n", "environment: !override\n"), "!override");
    let unset = COMPOSE.replace("OTHER-2", "OTHER");
    assert_open(&unset, "line 3: this has a variable that .env or the shell may set");
    let given = Flags { values: [(Key::MinIsr, "1")].into(), ..Flags::default() };
    assert_doubts(&planned(&[&unset], &given).unwrap(), &[]);
    assert_open(
        &COMPOSE.replace("two:", "two:\n    extends: one"),
        "line 13: this service extends",
    );
}

#[test]
fn plain_settings_are_found_in_their_usual_wrappers() {
    for (text, line) in [
        (
            "spring:\n  kafka:\n    producer:\n      acks: 1\n---\nspring.kafka.producer.acks: all",
            4,
        ),
        ("{\"name\": \"a\",\n\"config\": {\"producer.override.acks\": \"1\"}}", 2),
        ("spring.kafka.producer:\n  acks: all\n  properties:\n    \"[acks]\": 1", 4),
        ("environment:\n  - KAFKA_ACKS=1", 2),
        ("kind: ConfigMap\ndata:\n  a.properties: |\n    a=b\n    acks=1", 5),
        ("kind: ConfigMap\ndata:\n  a.properties: |\n\n    acks=1", 5),
        ("resource \"aws_msk_configuration\" \"a\" {\nserver_properties = <<E\nacks=1\nE\n}", 3),
        ("[main] INFO ProducerConfig values:\n\tacks = 1\n\tbootstrap.servers = [a:1]", 2),
    ] {
        let group = &plan_of(text).groups[0];
        assert_eq!(group.settings.value(Key::Acks), "1", "{text}");
        assert_eq!(group.places["acks"], format!("file: line {line}"), "{text}");
    }
}

#[test]
fn other_structured_files_are_refused_by_name() {
    for (text, name) in [
        ("kafka:\n  replicas: 3", "YAML or JSON with `kafka` at its top"),
        ("- name: a\n  replicas: 3\n- name: b\n  replicas: 1", "YAML or JSON that is not a map"),
        ("replicas: 3\n---\nacks: 1", "YAML or JSON"),
        ("{\"topics\": [{\n\"replicas\": 3}]}", "`topics`"),
        ("apiVersion: apps/v1\nkind: StatefulSet\nspec:\n  replicas: 3", "`StatefulSet`"),
        ("apiVersion: aiven.io/v1\nkind: KafkaTopic", "`KafkaTopic` of aiven.io/v1"),
        ("[topics.a]\nreplicas = 3", "TOML"),
        ("<a>\nacks=1\n</a>", "XML"),
        ("producer {\n  acks = 1\n}", "the block `producer`"),
    ] {
        assert_refused(text, name);
    }
    let variables = read(&[file("a.tfvars.json", "{\"replicas\": 1}")]);
    assert!(variables.is_err_and(|error| error.contains("Terraform's JSON syntax")));
}

#[test]
fn a_syntax_error_gets_a_remedy_and_none_of_the_parsers_words() {
    for (text, error) in [
        ("spec:\n  a: \"b\n  c: 1", "not valid YAML or JSON; check the quotes"),
        ("spec:\n  a: [1, 2\nb: 1", "not valid YAML or JSON; check the indentation, brackets"),
        ("spec:\n  a: [1", "not valid YAML or JSON; check the brackets"),
        ("spec:\n  a: *b", "not valid YAML or JSON; define each *name"),
        ("spec:\n  a: 1\n   b: 2", "not valid YAML or JSON; check the indentation"),
        ("spec:\n  a:\n\tb: 2", "not valid YAML or JSON; indent with spaces"),
        ("spec:\n  a: |\n    b\x0c2", "not valid YAML or JSON; remove the control character"),
        ("```yaml\nspec:\n  a: 1\n```", "not valid YAML or JSON; remove the lines of ```"),
        ("spec:\n  a:\u{a0}1\n  b: 2", "not valid YAML or JSON; replace each no-break space"),
        ("locals {\n  a = 1 2\n}", "line 2: not valid Terraform (at column 9)"),
        ("locals {\n  a = 1\n  a = 2\n}", "not valid Terraform (an argument is set twice)"),
        ("locals {\n  a = 1\n", "not valid Terraform (a `{` is not closed)"),
    ] {
        assert_refused(text, error);
        assert!(!settings(text, None, &[]).unwrap_err().contains("expected"), "{text}");
    }
}

#[test]
fn the_release_keeps_the_name_that_the_user_or_the_file_gave_it() {
    let named = Flags { protocol: Some("3.6"), ..Flags::default() };
    assert_eq!(planned(&[], &named).unwrap().groups[0].release, "3.6");
    assert_eq!(plan_of(STRIMZI).groups[0].release, "3.9.0");
    assert_eq!(plan_of("zookeeper.connect=z").groups[0].release, "3.9");
    assert_eq!(plan_of("replicas=3").groups[0].release, "4.4");
}

#[test]
fn what_is_too_deep_or_expands_too_far_is_refused() {
    // Makes 19 definitions, each of which refers to the one before it.
    let lines = |line: fn(u8, u8) -> String| (1..20).map(|n| line(n, n - 1)).collect::<String>();

    // YAML that grows exponentially, is nested very deeply, or contains itself.
    let aliases = lines(|n, last| format!("a{n}: &a{n} [*a{last}, *a{last}, *a{last}]\n"));
    assert_refused(&format!("a0: &a0\n  - x\n{aliases}"), "it expands");
    assert_refused(&format!("a:\n  {}x", "- ".repeat(9999)), "line 2");
    assert_refused("a: &a\n  b: *a", "its own anchor");

    // The same three in Terraform.
    let topic = "resource \"kafka_topic\" \"a\" { replication_factor = local.a19 }\nlocals {\n";
    let longer =
        lines(|n, last| format!("a{n} = \"{}\"\n", format!("${{local.a{last}}}").repeat(9)));
    assert_refused(&format!("{topic}a0 = 1\n{longer}}}"), "it expands");
    assert_refused(&format!("{topic}a19 = local.a19 + local.a19\n}}"), "refers to itself");
    for open in ["[", "(", "{a=", "\"${", "f(", "!"] {
        assert_refused(&format!("{topic}a = {}", open.repeat(9999)), "too complex to read");
    }
}

#[test]
fn partitions_get_the_racks_of_their_brokers_and_are_grouped() {
    let described = "Topic: a Partition: 0 Leader: 2 Replicas: 1,2,3 Isr: 2,3 Elr: 1\n\
                     Topic: b Partition: 0 Leader: 1 Replicas: 3,2,1 Isr: 3, 1 Elr:\n\
                     Topic: b Partition: 1 Leader: 3 Replicas: 1,2,3 Isr: 1,2,3\n\
                     Topic: c Partition: 0 Leader: none Replicas: 1,4 Isr: Elr: 1";
    // Brokers 1 and 2 are in the rack x, and broker 3 is in y. No file describes broker 4.
    let third = "All configs for broker 3 are:\n  broker.rack=y sensitive=false";
    let files = [described, "broker.rack=x\nnode.id=1", "broker.id=2\nbroker.rack=x", third];
    let plan = planned(&files, &Flags::default()).unwrap();

    // A new topic gets one replica. In the first partitions of `a` and `b`, the follower in the
    // leader's rack is out of sync.
    let expected = [
        "c 2 1 all false 1 none",
        "1 1 all false 1 none racks=a",
        "a b 3 1 all false 1 none racks=a,a,b out-of-sync=2",
        "b 3 1 all false 1 none racks=a,b,b",
    ];
    assert_eq!(rows(&plan), expected);
    assert_eq!(plan.groups[0].condition, Condition::Leaderless);
    assert!(doubts(&plan).iter().any(|doubt| doubt.contains("the rack of broker 4")));
    assert_refused(&described.replace("Isr: 2,3", "Isr: 3"), "line 1: the leader is missing");
    assert_refused(&described.replace("3,2,1", "3;2;1"), "line 2: `Replicas:` has something");
}

#[test]
fn racks_are_names_and_a_renaming_is_reported() {
    let place = |racks| {
        let plan = planned(&[], &Flags { racks: Some(racks), ..Flags::default() });
        plan.map(|plan| plan.groups[0].places["racks"].contains("renamed"))
    };
    assert_eq!([place("a,b,b"), place("b,a,a"), place("1,2,3")], [Ok(false), Ok(true), Ok(true)]);
    assert!(place("3").unwrap_err().contains("as in a,a,b,b"));
}

#[test]
fn the_canonical_form_forgets_only_the_order_of_followers() {
    let canonical = |racks, out| {
        let flags = Flags { racks: Some(racks), out_of_sync: Some(out), ..Flags::default() };
        planned(&[], &flags).unwrap().groups[0].settings.canonical()
    };
    assert_eq!(canonical("a,b,b,c,c", "2"), canonical("z,x,y,x,y", "5"));
    assert_ne!(canonical("a,b,b,c,c", "2,3"), canonical("a,b,b,c,c", "2,4"));
    assert_ne!(canonical("a,a,b", "2"), canonical("a,a,b", "3"));
}

#[test]
fn the_min_isr_is_capped_since_3_7() {
    let under = |release| {
        let values = [(Key::Replicas, "1"), (Key::MinIsr, "2")].into();
        planned(&[], &Flags { protocol: Some(release), values, ..Flags::default() })
    };
    assert_eq!(under("kafka-3.7").unwrap().groups[0].settings.min_isr, 1);
    assert!(under("kafka-3.6").unwrap_err().contains("reject every acks=all produce"));
    let old = plan_of(&STRIMZI.replace("3.9.0", "3.6.0").replace("replicas: 3", "replicas: 1"));
    assert_eq!(old.groups[0].condition, Condition::RejectsProduces);
}

#[test]
fn the_value_that_takes_effect_counts_in_either_order_of_the_files() {
    // In each set of files, one gives the setting the value 1, and that one takes effect in Kafka.
    let dynamic = "Default configs for brokers in the cluster are:\nmin.insync.replicas=1";
    let topic = "resource \"kafka_topic\" \"a\" { replication_factor = var.n }";
    for (key, mut files) in [
        (
            Key::MinIsr,
            vec![
                file("a", "node.id=1\nmin.insync.replicas=2\nKAFKA_REPLICAS=3"),
                file("b", dynamic),
            ],
        ),
        (Key::Acks, vec![file("a", "acks=all"), file("b", "producer.override.acks=1")]),
        (
            Key::Replicas,
            vec![
                file("a.auto.tfvars", "n = 1"),
                file("terraform.tfvars", "n = 3"),
                file("a.tf", topic),
            ],
        ),
    ] {
        for _order in ["as given", "reversed"] {
            let plan = plan(&read(&files).unwrap(), &Flags::default()).unwrap();
            assert_eq!(plan.groups[0].settings.value(key), "1", "{}", files[0].name);
            files.reverse();
        }
    }
}

#[test]
fn a_listing_that_ends_after_a_heading_is_doubted() {
    let heading =
        |topic| format!("Topic: {topic} PartitionCount: 1 ReplicationFactor: 3 Configs:\n");
    let whole_topic = heading("a") + "Topic: a Partition: 0 Replicas: 1,2,3 Isr: 1,2,3 Elr:\n";

    let cut = plan_of(&(whole_topic.clone() + &heading("b")));
    assert_doubts(&cut, &["file: line 3: only 0 of 1 partitions"]);

    // A file of headings alone is whole, even beside a file that has partitions.
    let files = [file("whole", &whole_topic), file("headings", &(heading("b") + &heading("c")))];
    assert_doubts(&plan(&read(&files).unwrap(), &Flags::default()).unwrap(), &[]);
}

#[test]
fn a_hint_at_a_less_safe_cluster_is_heeded() {
    let described = |elr| {
        let heading = "Topic: a PartitionCount: 2 Configs: min.insync.replicas=2";
        plan_of(&format!("{heading}\nTopic: a Replicas: 1,2,3 Isr: 1 Elr: {elr} LastKnownElr: 3"))
    };

    // The ELR counts as on only if it fills the ISR up to the min ISR.
    assert_eq!(
        ["2", "", "N/A"].map(|elr| described(elr).groups[0].settings.elr),
        [true, false, false]
    );
    assert_doubts(&described("2"), &["only 1 of 2 partitions"]);

    // A broker ignores a topic's name for the flush setting, and ZooKeeper means Kafka 3.9 at most.
    assert!(!plan_of("node.id=1\nflush.messages=1").groups[0].settings.flushes);
    assert_eq!(plan_of("zookeeper.connect=z").protocol.name, "kafka-3.9");

    // A configuration of MSK names its releases.
    let msk =
        plan_of("resource \"aws_msk_configuration\" \"a\" { kafka_versions = [\"2.8.2.tiered\"] }");
    assert_eq!(msk.protocol.name, "kafka-2.8.1");
}

/// Returns the replicas and the min ISR of a new topic on the broker of this file.
fn of_new_topic(name: &str, text: &str, protocol: Option<&str>) -> Result<(u8, u8), String> {
    let files = [File { name: name.into(), text: format!("node.id=1\n{text}") }];
    let plan = plan(&read(&files)?, &Flags { protocol, ..Flags::default() })?;
    Ok((plan.groups[0].settings.replicas, plan.groups[0].settings.min_isr))
}

#[test]
fn a_properties_file_has_nothing_of_a_shell() {
    for line in ["KAFKA_MIN_INSYNC_REPLICAS=2", "export min.insync.replicas=2"] {
        let text = format!("default.replication.factor=3\n{line}");
        assert_eq!(of_new_topic("a.properties", &text, None), Ok((3, 1)), "{line}");
        assert_eq!(of_new_topic("a.env", &text, None), Ok((3, 2)), "{line}");
    }
    let upper_case = "default.replication.factor=3\nMIN.INSYNC.REPLICAS=2";
    assert_eq!(of_new_topic("a.env", upper_case, None), Ok((3, 1)));
    for line in ["min.insync.replicas=2 # two", "min.insync.replicas==2", "a=\\u12"] {
        assert!(of_new_topic("a.properties", line, None).is_err(), "{line}");
    }
}

#[test]
fn a_new_topic_of_klog_has_its_defaults() {
    let voters = "controller.quorum.voters=1@a:1,2@b:1,3@c:1,4@d:1";
    for (text, expected) in [
        (String::new(), (1, 1)),
        (voters.to_owned(), (3, 2)),
        (format!("{voters}\nmin.insync.replicas=1"), (3, 1)),
        (format!("{voters}\ndefault.replication.factor=1"), (1, 1)),
    ] {
        assert_eq!(of_new_topic("a.properties", &text, Some("klog")), Ok(expected), "{text}");
    }
    assert_eq!(of_new_topic("a.properties", voters, None), Ok((1, 1)));
}
