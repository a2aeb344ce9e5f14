//! Tests that whatever could change the answer is read, refused, or doubted.

use super::containers::STATEFUL_SET;
use super::{
    assert_doubts, assert_open, assert_refused, assert_warns, file, plan_of, planned, read, rows,
};
use crate::evidence::Danger;
use crate::groups::{Condition, Flags, Plan, plan};
use crate::settings::Key;

// The files of a dedicated controller and of a broker, and the settings of a safe topic.
const CONTROLLER: &str = "process.roles=controller\nnode.id=9\nlog.dirs=/data\n";
const BROKER: &str = "process.roles=broker\nnode.id=1\nlog.dirs=/data\n";
const SAFE: &str = "default.replication.factor=3\nmin.insync.replicas=2\n";

/// Strimzi's resource for a cluster with safe settings, and without node pools.
pub const KAFKA: &str = "apiVersion: kafka.strimzi.io/v1\nkind: Kafka\nmetadata: {name: a}\n\
    spec: {kafka: {version: 4.1.0, \
    config: {default.replication.factor: 3, min.insync.replicas: 2}}}\n";

/// Returns a YAML document with one of Strimzi's node pools.
pub fn pool(roles: &str, storage: &str) -> String {
    format!("---\nkind: KafkaNodePool\nspec: {{roles: [{roles}], storage: {storage}}}\n")
}

pub fn dangers(plan: &Plan) -> Vec<Danger> {
    let mut dangers: Vec<_> = plan.evidence.hazards.iter().map(|hazard| hazard.danger).collect();
    dangers.dedup();
    dangers
}

#[test]
fn a_dedicated_controller_decides_the_defaults() {
    // Plans the files of one controller and one broker, and checks that their order does not
    // matter.
    let cluster = |controller: &str, broker: &str, protocol| {
        let files = [CONTROLLER.to_owned() + controller, BROKER.to_owned() + broker];
        let flags = Flags { protocol, ..Flags::default() };
        let plan = planned(&[&files[0], &files[1]], &flags).unwrap();
        let reversed = planned(&[&files[1], &files[0]], &flags).unwrap();
        assert_eq!(rows(&plan), rows(&reversed));
        plan
    };

    // Safe settings count on the controller, and not on the broker alone.
    let ignored = cluster("", SAFE, None);
    assert_eq!(rows(&ignored), ["1 1 all false 1 none"]);
    assert_warns(&ignored, &["controller 9 decides min.insync.replicas"]);
    assert_eq!(rows(&cluster(SAFE, "", None)), ["3 2 all false 1 none"]);
    assert_warns(&cluster(SAFE, SAFE, None), &[]);

    // In 3.9 a leader uses its own min ISR, and creates topics with its own replication factor.
    assert_eq!(rows(&cluster(SAFE, "", Some("3.9"))), ["1 1 all false 0 none"]);

    // Only the controller elects.
    let unclean = "unclean.leader.election.enable=true";
    assert!(cluster(unclean, "", None).groups[0].settings.unclean);
    assert!(!cluster("", unclean, None).groups[0].settings.unclean);

    // A broker's file alone decides nothing, and neither does a controller's.
    assert_doubts(
        &plan_of(&(BROKER.to_owned() + SAFE)),
        &["the defaults of a controller override"],
    );
    assert_doubts(&plan_of(&(CONTROLLER.to_owned() + SAFE)), &["only controllers"]);
}

#[test]
fn a_file_that_names_no_node_makes_no_node_safer() {
    let node = "node.id=1\nlog.dirs=/data\ndefault.replication.factor=3";
    for files in [[node, SAFE], [SAFE, node]] {
        assert_eq!(rows(&planned(&files, &Flags::default()).unwrap()), ["3 1 all false 1 none"]);
    }

    // Of two files for one node, either may be the one in use.
    let safe = format!("{node}\nmin.insync.replicas=2");
    let weak = format!("{node}\nmin.insync.replicas=1");
    assert_eq!(
        rows(&planned(&[&weak, &safe], &Flags::default()).unwrap()),
        ["3 1 all false 1 none"]
    );
    assert_refused(&format!("{weak}\n{}", safe.replace("id=1", "id=2")), "a second broker id");
}

#[test]
fn a_folder_that_the_system_clears_is_doubted() {
    let with = |line: &str| plan_of(&format!("node.id=1\n{SAFE}{line}"));
    assert_doubts(&with("log.dirs=/tmpdata,/var/tmp"), &[]);
    assert_doubts(&with(""), &["by default the logs are in /tmp"]);
    for line in
        ["log.dirs=/data,/tmp/b", "log.dir=/dev/shm/a", "log.dirs=/a\nmetadata.log.dir=/tmp"]
    {
        assert_doubts(&with(line), &["most systems clear this folder"]);
    }

    let stated = Flags { storage: Some("persistent"), ..Flags::default() };
    assert_doubts(&planned(&["node.id=1"], &stated).unwrap(), &[]);
}

#[test]
fn ephemeral_storage_is_found_wherever_strimzi_has_it() {
    let claim = "{type: persistent-claim}";
    let ephemeral = "{type: ephemeral}";
    let jbod = format!("{{type: jbod, volumes: [{claim}, {ephemeral}]}}");
    let both = "broker, controller";
    for (pools, expected, doubts) in [
        (pool(both, ephemeral), &[Danger::LostLogs][..], &[][..]),
        (pool(both, claim) + &pool("broker", &jbod), &[Danger::LostLogs], &[]),
        (pool(both, claim), &[], &[]),
        (pool("broker", claim) + &pool("controller", ephemeral), &[Danger::LostMetadata], &[]),
        (pool("broker", claim), &[], &["no file has the storage of the controllers"]),
        (String::new(), &[], &["no file has the storage of the brokers"]),
    ] {
        let plan = plan_of(&(KAFKA.to_owned() + &pools));
        assert_eq!(dangers(&plan), expected, "{pools}");
        assert_eq!(plan.groups[0].settings.ephemeral, expected == [Danger::LostLogs]);
        assert_doubts(&plan, doubts);
    }

    // The storage of the Kafka counts only without node pools.
    let own = KAFKA.replace("config", "storage: {type: ephemeral}, config");
    assert_eq!(dangers(&plan_of(&own)), [Danger::LostLogs]);
    assert_eq!(dangers(&plan_of(&(own + &pool(both, claim)))), []);
    let zookeeper = KAFKA.replace("{kafka", "{zookeeper: {storage: {type: ephemeral}}, kafka");
    assert_eq!(dangers(&plan_of(&zookeeper)), [Danger::LostMetadata]);
    assert_refused(&pool("broker", "{type: Ephemeral}"), "no such storage");
}

#[test]
fn a_topic_without_its_cluster_is_open_until_flags_give_the_rest() {
    let topic = "kind: KafkaTopic\nmetadata: {name: a}\nspec: {config: {min.insync.replicas: 2}}";
    let plan = plan_of(topic);
    assert_eq!(plan.groups[0].unknown, [Key::Replicas, Key::Unclean].into());
    assert_doubts(&plan, &["add the files with the Kafka and its node pools"]);

    let values = [(Key::Replicas, "3"), (Key::Unclean, "false")].into();
    let flags = Flags { values, protocol: Some("4.1"), ..Flags::default() };
    assert_doubts(&planned(&[topic], &flags).unwrap(), &["no file has the cluster"]);
    assert_doubts(
        &planned(&[topic], &Flags { storage: Some("persistent"), ..flags }).unwrap(),
        &[],
    );
}

#[test]
fn the_topics_that_brokers_create_count_beside_the_declared_ones() {
    let topic = "---\nkind: KafkaTopic\nmetadata: {name: a}\n\
                 spec: {replicas: 3, config: {min.insync.replicas: 2}}";
    let with = |old, new| rows(&plan_of(&(KAFKA.replace(old, new) + topic)));
    let declared = "a 3 2 all false 1 none";
    let no_creation = "auto.create.topics.enable: false";

    assert_eq!(with("factor: 3", "factor: 1"), ["1 1 all false 1 none", declared]);
    assert_eq!(with("default.replication.factor: 3", no_creation), [declared]);
    assert_eq!(
        with("min.insync.replicas: 2", no_creation),
        ["__consumer_offsets 3 1 all false 1 none", declared]
    );
}

#[test]
fn an_internal_topic_counts_if_it_is_less_safe() {
    let with = |more: &str| plan_of(&format!("node.id=1\n{SAFE}{more}"));
    let expected = ["__consumer_offsets 1 1 all false 1 none", "3 2 all false 1 none"];
    assert_eq!(rows(&with("offsets.topic.replication.factor=1")), expected);
    assert_eq!(rows(&with("offsets.topic.replication.factor=3\nacks=1")), ["3 2 1 false 1 none"]);
    assert_eq!(
        rows(&with("transaction.state.log.min.isr=1"))[0],
        "__transaction_state 3 1 all false 1 none"
    );
    let text = format!("node.id=1\n{SAFE}KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1");
    let old = planned(&[&text], &Flags { protocol: Some("3.4"), ..Flags::default() }).unwrap();
    assert_eq!(old.groups[0].condition, Condition::RejectsProduces);
}

#[test]
fn an_internal_topic_can_be_chosen_although_no_file_describes_it() {
    let text = format!("node.id=1\n{SAFE}offsets.topic.replication.factor=1");
    for (topic, values) in [("__consumer_offsets", "1 1"), ("__transaction_state", "3 2")] {
        let plan = planned(&[&text], &Flags { topic: Some(topic), ..Flags::default() }).unwrap();
        assert_eq!(rows(&plan), [format!("{topic} {values} all false 1 none")]);
    }
}

#[test]
fn a_resource_that_does_not_concern_kafka_is_refused_only_if_it_is_alone() {
    let service = "apiVersion: v1\nkind: Service";
    assert_doubts(&planned(&[service, STATEFUL_SET], &Flags::default()).unwrap(), &[]);
    assert_refused(service, "`Service`");
}

#[test]
fn the_topic_of_confluents_operator_is_read() {
    let topic = "apiVersion: platform.confluent.io/v1beta1\nkind: KafkaTopic\nmetadata: {name: a}\n\
                 spec: {name: b, replicas: 4, configs: {min.insync.replicas: '2'}}";
    assert_eq!(rows(&plan_of(topic)), ["b 4 2 all false 1 none"]);
    assert_refused(&topic.replace("configs", "config"), "has no `config` at this level");
}

#[test]
fn a_merge_that_kubectl_reads_differently_is_refused() {
    let topic = |spec| format!("kind: KafkaTopic\nmetadata: {{name: a}}\nspec: {{{spec}}}");
    assert_refused(&topic("replicas: 3, <<: {replicas: 1}"), "replace the `replicas` above it");
    assert_refused(&topic("<<: {replicas: 3}, <<: {replicas: 1}"), "put one `<<` first");
    for spec in [
        "<<: {replicas: 1}, replicas: 3",
        "<<: [{replicas: 3}, {replicas: 1}]",
        "replicas: 3, <<: {partitions: 1}",
    ] {
        assert_eq!(rows(&plan_of(&topic(spec))), ["a 3 2 all false 1 none"], "{spec}");
    }
}

#[test]
fn only_a_kustomization_that_changes_nothing_is_passed_over() {
    let with = |kustomization: &str| {
        let files = [file("k/set.yaml", STATEFUL_SET), file("k/kustomization.yaml", kustomization)];
        plan(&read(&files).unwrap(), &Flags::default()).unwrap()
    };
    assert_doubts(&with("namespace: a\nresources: [set.yaml, ./other.yml]"), &[]);
    for more in ["resources: [set.yaml, ../base]", "images: []", "patches: [{path: a.yaml}]"] {
        assert_doubts(&with(more), &["`kubectl kustomize k | check config -`"]);
        assert_eq!(with(more).groups[0].condition, Condition::Unread);
    }
}

#[test]
fn what_is_skipped_and_could_change_the_answer_is_doubted() {
    // Each of these closures makes a valid file of its kind, with something added.
    let persistent = pool("broker, controller", "{type: persistent-claim}");
    let strimzi = |more: &str| format!("{KAFKA}{persistent}---\n{more}");
    let topic = |more: &str| strimzi(&format!("kind: KafkaTopic\nmetadata:\n  name: t\n{more}"));
    let terraform = |inner: &str, more: &str| {
        format!("resource \"confluent_kafka_topic\" \"a\" {{\n{inner}\n}}\n{more}")
    };
    let weak = "min.insync.replicas=1";
    let min_isr = "may give min.insync.replicas an unsafe value";

    for (text, doubt) in [
        (topic("  annotations: {strimzi.io/managed: 'false'}"), "does not apply"),
        (topic("status: {conditions: [{type: Ready, status: 'False'}]}"), "does not apply"),
        (strimzi("kind: Deployment\nspec: {env: [{name: APP_ACKS, value: '1'}]}"), "weak acks"),
        (strimzi("kind: Job\nspec: [{name: MIN_INSYNC_REPLICAS, valueFrom: a}]"), min_isr),
        (strimzi(&format!("kind: ConfigMap\ndata: {{a.properties: {weak}}}")), min_isr),
        (strimzi("kind: Pod\nspec: {containers: [{image: apache/kafka}]}"), "may run a broker"),
        (strimzi("kind: KafkaMirrorMaker2\nspec: {a: {replication.factor: 1}}"), "this creates"),
        (strimzi("kind: KafkaConnect\nspec: {offset.storage.replication.factor: 1}"), "may give"),
        (strimzi("").replace("version: 4.1.0, ", ""), "set spec.kafka.version"),
        (format!("{SAFE}mp.messaging.outgoing.orders.acks=1"), "weak acks"),
        (format!("default.replication.factor: 3\nextraConfig: |\n  {weak}"), min_isr),
        ("acks=all".to_owned(), "no file has the brokers' settings"),
        (terraform("lifecycle { ignore_changes = [config] }", ""), "ignore_changes"),
        (terraform("", &format!("resource \"helm_release\" \"a\" {{ a = \"{weak}\" }}")), min_isr),
        (terraform("", &"module \"a\" {}\n".repeat(3)), "this module and 2 more"),
    ] {
        assert_doubts(&plan_of(&text), &[doubt]);
    }

    for harmless in [
        strimzi("kind: Deployment\nspec: {racks: 1, env: [{name: APP_ACKS, value: '-1'}]}"),
        strimzi("kind: Deployment\nspec: {env: [{name: MIN_INSYNC_REPLICAS, value: '2'}]}"),
        strimzi("kind: PrometheusRule\nspec: {summary: min.insync.replicas is not reached}"),
        strimzi("kind: KafkaConnect\nspec: {offset.storage.replication.factor: -1}"),
        terraform("", ""),
    ] {
        assert_doubts(&plan_of(&harmless), &[]);
    }

    // The `acks` of a bridge is read, not skipped.
    let bridge = strimzi("kind: KafkaBridge\nspec: {producer: {config: {acks: 1}}}");
    assert_eq!(rows(&plan_of(&bridge)), ["3 2 1 false 1 none"]);
}

#[test]
fn replicas_share_a_zone_if_there_are_too_few() {
    let racks = |zones: &[&str]| {
        let node = |(id, zone)| format!("node.id={id}\nbroker.rack={zone}\n{SAFE}");
        let files: Vec<String> = zones.iter().enumerate().map(node).collect();
        let plan =
            planned(&files.iter().map(String::as_str).collect::<Vec<_>>(), &Flags::default());
        plan.unwrap().groups[0].settings.racks_value()
    };
    assert_eq!(racks(&["x", "x", "y", "y"]), "a,a,b");
    assert_eq!(racks(&["x", "y", "y"]), "a,a,b");
    assert_eq!(racks(&["x", "x", "y", "z"]), "a,b,c");
    assert_eq!(racks(&["x", "x", "x", "x"]), "a,a,a");
}

#[test]
fn an_msk_cluster_has_the_defaults_of_its_zones_and_only_the_configuration_that_it_names() {
    let module = |subnets: &str, arn: &str| {
        plan_of(&format!(
            "resource \"aws_msk_configuration\" \"c\" {{ server_properties = \
             \"min.insync.replicas=1\" }}\n\
             resource \"aws_msk_cluster\" \"k\" {{\nbroker_node_group_info {{ client_subnets = \
             {subnets} }}\n\
             configuration_info {{\narn = {arn}.arn\nrevision = {arn}.latest_revision\n}}\n}}"
        ))
    };
    let three = "[a.id, b.id, c.id]";
    let own = "aws_msk_configuration.c";

    assert_eq!(rows(&module(three, own)), ["3 1 all true 1 none"]);
    assert_warns(&module(three, own), &[]);
    let unused = module(three, "aws_msk_configuration.c2");
    assert_eq!(unused.groups[0].unknown, [Key::Replicas, Key::MinIsr, Key::Unclean].into());
    assert_warns(&unused, &["does not name it"]);
    assert_eq!(module("[a, b]", own).groups[0].settings.replicas, 2);
}

#[test]
fn klogs_description_of_a_topic_reads_like_kafkas() {
    let klog = "topic a, id X, min.insync.replicas=2\n\
                  partition  leader  leader epoch  replicas  ISR  ELR  offline\n\
                  0          2       1             1,2,3     2,3  -    1\n\
                  1          -       4             1,2,3     -    1,2  -\n";
    let kafka = "Topic: a Configs: min.insync.replicas=2\n\
                 Topic: a Partition: 0 Leader: 2 Replicas: 1,2,3 Isr: 2,3 Elr:\n\
                 Topic: a Partition: 1 Leader: none Replicas: 1,2,3 Isr: Elr: 1,2";
    assert_eq!(rows(&plan_of(klog)), rows(&plan_of(kafka)));
    assert_eq!(plan_of(klog).groups[0].condition, Condition::Leaderless);
    assert_refused(&klog.replace("1,2  -\n", ""), "line 4");
}

#[test]
fn a_description_is_evidence_only_if_it_is_whole() {
    let heading = "Topic: a ReplicationFactor: 3 Configs:\n";
    let partition = "Topic: a Partition: 0 Leader: 1 Replicas: 1,2,3 Isr: 1,2,3 Elr:\n";
    let whole = format!("{heading}{partition}");
    assert_doubts(&plan_of(&whole), &[]);
    assert_eq!(
        plan_of(&whole).groups[0].places["min.insync.replicas"],
        "file: line 1, Kafka's default"
    );

    assert_doubts(&plan_of(partition), &["no file has the brokers' settings"]);
    assert_open(
        &format!("{whole}Error while executing topic command : timeout"),
        "the tool failed",
    );
    assert_doubts(&plan_of(&whole.replace(" Elr:", "")), &["it has no `Elr:`"]);
}

#[test]
fn a_large_block_with_many_instances_is_refused() {
    // The count alone is below the limit of 40,000 instances, but a large block counts for more.
    let attributes: Vec<String> = (0..5000).map(|number| format!("a{number} = 1\n")).collect();
    let topic =
        format!("resource \"kafka_topic\" \"t\" {{\ncount = 30000\n{}}}", attributes.concat());
    assert_refused(&topic, "it expands");
}

#[test]
fn fewer_brokers_than_replicas_are_noticed_in_every_format_that_counts_them() {
    let claim = "{type: persistent-claim}";
    let sized = |roles, count| pool(roles, &format!("{claim}, replicas: {count}"));
    let broker = "image: apache/kafka:4.1.0, environment: [KAFKA_DEFAULT_REPLICATION_FACTOR=3]";
    let controller = broker.replace('[', "[KAFKA_PROCESS_ROLES=controller, ");
    let msk = "resource \"aws_msk_cluster\" \"k\" { number_of_broker_nodes = SIZE }\n\
               resource \"kafka_topic\" \"a\" { replication_factor = 3 }";

    // Each file needs three brokers, and has them if its `SIZE` is `enough`. That is 2 where the
    // file has another broker besides.
    for (text, enough) in [
        (KAFKA.replace("config", "replicas: SIZE, config"), 3),
        (
            KAFKA.replace("config", "replicas: 9, config")
                + &sized("broker", "SIZE")
                + &sized("broker, controller", "1")
                + &sized("controller", "3"),
            2,
        ),
        (STATEFUL_SET.replace("replicas: 3", "replicas: SIZE"), 3),
        (
            format!(
                "services: {{a: {{{broker}}}, b: {{{broker}, scale: SIZE}}, c: {{{controller}}}}}"
            ),
            2,
        ),
        (msk.to_owned(), 3),
    ] {
        // A size that is not a number is not counted.
        for (size, is_too_few) in [
            ((enough - 1).to_string(), true),
            (enough.to_string(), false),
            ("var.n".to_owned(), false),
        ] {
            let plan = plan_of(&text.replace("SIZE", &size));
            assert_eq!(
                plan.groups[0].condition == Condition::TooFewBrokers,
                is_too_few,
                "{size} in {text}"
            );
        }
    }

    // A file with fewer services than voters describes one host of several, so it is not counted.
    let one_host = broker.replace('[', "['KAFKA_CONTROLLER_QUORUM_VOTERS=1@a,2@b,3@c', ");
    let plan = plan_of(&format!("services: {{a: {{{one_host}}}}}"));
    assert_eq!(plan.groups[0].condition, Condition::Online);
    assert_doubts(&plan, &["add the files of the other hosts"]);
}
