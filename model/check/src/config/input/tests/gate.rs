//! Tests that whatever could change the answer is read, refused, or named in a warning.

use super::{assert_refused, plan_of, planned, rows};
use crate::config::groups::{Condition, Flags, Plan};

// The files of a dedicated controller and of a broker, and the settings of a safe topic.
const CONTROLLER: &str = "process.roles=controller\nnode.id=9\n";
const BROKER: &str = "process.roles=broker\nnode.id=1\n";
const SAFE: &str = "default.replication.factor=3\nmin.insync.replicas=2\n";

/// Strimzi's resource for a cluster with safe settings, and without node pools.
const KAFKA: &str = "apiVersion: kafka.strimzi.io/v1\nkind: Kafka\nmetadata: {name: a}\n\
    spec: {kafka: {config: {default.replication.factor: 3, min.insync.replicas: 2}}}\n";

/// A safe broker beside a sidecar. `/data` is a persistent volume, and `/data/tmp` is not.
const STATEFUL_SET: &str = "\
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kafka}
spec:
  volumeClaimTemplates: [{metadata: {name: data}}]
  template:
    spec:
      volumes: [{name: scratch, emptyDir: {}}]
      containers:
        - {name: metrics, image: bitnami/jmx-exporter}
        - name: kafka
          image: apache/kafka:4.1.0
          volumeMounts: [{name: data, mountPath: /data}, {name: scratch, mountPath: /data/tmp}]
          env:
            - {name: KAFKA_LOG_DIRS, value: /data/logs}
            - {name: KAFKA_DEFAULT_REPLICATION_FACTOR, value: '3'}
            - {name: KAFKA_MIN_INSYNC_REPLICAS, value: '2'}
";

/// Returns a YAML document with one of Strimzi's node pools.
fn pool(roles: &str, storage: &str) -> String {
    format!("---\nkind: KafkaNodePool\nspec: {{roles: [{roles}], storage: {storage}}}\n")
}

#[track_caller]
pub fn assert_warns(plan: &Plan, parts: &[&str]) {
    let has = |part: &&str| plan.warnings.iter().any(|warning| warning.contains(part));
    assert!(parts.iter().all(has) && plan.warnings.len() == parts.len(), "{:#?}", plan.warnings);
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
    let overruled = cluster("", SAFE, None);
    assert_eq!(rows(&overruled), ["1 1 all false 1 none"]);
    assert_warns(
        &overruled,
        &["set min.insync.replicas on controller 9", "less safe default.replication"],
    );
    assert_eq!(rows(&cluster(SAFE, "", None)), ["3 2 all false 1 none"]);
    assert_warns(&cluster(SAFE, SAFE, None), &[]);

    // In 3.9 a leader uses its own min ISR, and creates topics with its own replication factor.
    assert_eq!(rows(&cluster(SAFE, "", Some("3.9"))), ["1 1 all false 0 none"]);

    // Only the controller elects.
    let unclean = "unclean.leader.election.enable=true";
    assert!(cluster(unclean, "", None).groups[0].settings.unclean);
    assert!(!cluster("", unclean, None).groups[0].settings.unclean);

    // A broker's file alone gets a warning that the controller's is missing.
    assert_warns(&plan_of(&(BROKER.to_owned() + SAFE)), &["a controller's defaults override"]);
}

#[test]
fn ephemeral_storage_is_found_wherever_strimzi_has_it() {
    let claim = "{type: persistent-claim}";
    let ephemeral = "{type: ephemeral}";
    let jbod = format!("{{type: jbod, volumes: [{claim}, {ephemeral}]}}");
    for (pools, is_ephemeral, warnings) in [
        (pool("broker, controller", ephemeral), true, &["loss of the metadata"][..]),
        (pool("broker", claim) + &pool("broker", &jbod), true, &[]),
        (pool("broker", claim), false, &[]),
        (pool("broker", claim) + &pool("controller", ephemeral), false, &["loss of the metadata"]),
        (String::new(), false, &["no file has the brokers' KafkaNodePool"]),
    ] {
        let plan = plan_of(&(KAFKA.to_owned() + &pools));
        assert_eq!(plan.groups[0].settings.ephemeral, is_ephemeral, "{pools}");
        assert_warns(&plan, warnings);
    }
    assert!(
        plan_of(&KAFKA.replace("{config", "{storage: {type: ephemeral}, config")).groups[0]
            .settings
            .ephemeral
    );
    assert_refused(&pool("broker", "{type: Ephemeral}"), "no such storage");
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
    let old = with(
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1\nINFO KafkaConfig values:\nKafka version: 3.4",
    );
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
fn no_flag_is_offered_for_the_replicas_of_an_internal_topic() {
    let variable = "            - {name: KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR, valueFrom: {}}";
    let refusal = planned(&[&format!("{STATEFUL_SET}{variable}")], &Flags::default()).unwrap_err();
    assert!(refusal.ends_with("has no value in these files; write one"), "{refusal}");
}

#[test]
fn some_images_give_the_offsets_topic_one_replica() {
    let compose = "services: {a: {image: bitnami/kafka, scale: 3, environment: \
     [KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=3]}}";
    assert_eq!(rows(&plan_of(compose))[0], "__consumer_offsets 1 1 all false 1 none");
    let raised = compose.replace(']', ", KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR=3]");
    assert_eq!(rows(&plan_of(&raised)), ["3 1 all false 1 none"]);
}

#[test]
fn a_resource_that_does_not_concern_kafka_is_refused_only_if_it_is_alone() {
    let service = "apiVersion: v1\nkind: Service";
    assert_warns(&planned(&[service, STATEFUL_SET], &Flags::default()).unwrap(), &[]);
    assert_refused(service, "`Service`");
}

#[test]
fn a_stateful_set_is_read_with_its_storage_and_its_config_maps() {
    let plan = plan_of(STATEFUL_SET);
    assert_eq!(rows(&plan), ["3 2 all false 1 none"]);
    assert_warns(&plan, &[]);

    // The logs are ephemeral if one of their folders is not on the persistent volume.
    for folder in ["/data/tmp/logs", "/database", "/data/a,/b"] {
        let text = STATEFUL_SET.replace("/data/logs", &format!("'{folder}'"));
        assert!(plan_of(&text).groups[0].settings.ephemeral, "{folder}");
    }

    // Move the min ISR into a ConfigMap, which is mounted as a file or imported as variables. There
    // is a warning until the ConfigMap is given too.
    let without = STATEFUL_SET.replace("KAFKA_MIN_INSYNC_REPLICAS", "OTHER");
    let mounted = without.replace("volumes: [", "volumes: [{name: c, configMap: {name: more}}, ");
    let imported =
        without.replace("  env:", "  envFrom: [{configMapRef: {name: more}}]\n          env:");
    for (set, data) in [
        (mounted, "server.properties: 'min.insync.replicas=3'"),
        (imported, "KAFKA_MIN_INSYNC_REPLICAS: '3'"),
    ] {
        assert_warns(&plan_of(&set), &["are not in these files"]);
        let map = format!("kind: ConfigMap\nmetadata: {{name: more}}\ndata: {{{data}}}");
        let plan = planned(&[&map, &set], &Flags::default()).unwrap();
        assert_eq!(rows(&plan), ["3 3 all false 1 none"]);
        assert_warns(&plan, &[]);
    }

    // A variable whose value is in no file is refused.
    assert_refused(
        &STATEFUL_SET.replace("value: '2'", "valueFrom: {}"),
        "has no value in these files",
    );
}

#[test]
fn a_key_of_a_config_map_that_a_variable_reads_gets_no_warning() {
    // The key reaches Kafka's variable directly, or indirectly through a second variable. In
    // `unused` that second variable exists, but nothing reads it.
    let config_map = "kind: ConfigMap\nmetadata: {name: c}\ndata: {min-insync-replicas: '3'}\n";
    let from = "valueFrom: {configMapKeyRef: {name: c, key: min-insync-replicas}}";
    let direct = STATEFUL_SET.replace("value: '2'", from);
    let own = format!("env:\n            - {{name: MIN_INSYNC_REPLICAS, {from}}}");
    let unused = STATEFUL_SET.replace("env:", &own);
    let indirect = unused.replace("value: '2'", "value: $(MIN_INSYNC_REPLICAS)");

    for set in [&direct, &indirect] {
        let in_one_file = plan_of(&format!("{config_map}---\n{set}"));
        for plan in [in_one_file, planned(&[config_map, set], &Flags::default()).unwrap()] {
            assert_eq!(rows(&plan), ["3 3 all false 1 none"]);
            assert_warns(&plan, &[]);
        }
    }

    // A key that does not reach the broker gets a warning.
    let with_more = config_map.replace("'3'", "'3', acks: '1'");
    assert_warns(&plan_of(&format!("{with_more}---\n{direct}")), &["mentions acks"]);
    let plan = plan_of(&format!("{config_map}---\n{unused}"));
    assert!(plan.warnings.iter().any(|warning| warning.contains("mentions min.insync.replicas")));
}

#[test]
fn a_volume_counts_only_if_the_logs_are_known_to_be_on_it() {
    let unset = STATEFUL_SET.replace("KAFKA_LOG_DIRS", "OTHER");
    for (image, folder) in [
        ("apache/kafka:4.1.0", "/tmp"),
        ("confluentinc/cp-kafka:8.1.0", "/var/lib/kafka"),
        ("wurstmeister/kafka:2.13-2.8.1", "/kafka"),
    ] {
        let elsewhere = unset.replace("apache/kafka:4.1.0", image);
        assert!(plan_of(&elsewhere).groups[0].settings.ephemeral, "{image}");
        let plan = plan_of(&elsewhere.replace("/data}", &format!("{folder}}}")));
        assert!(!plan.groups[0].settings.ephemeral, "{image}");
        assert_warns(&plan, &[]);
    }
    for unknown in [
        unset.replace("apache/kafka:4.1.0", "strimzi/kafka:0.48.0-kafka-4.1.0"),
        unset.replace("  env:", "  command: [start]\n          env:"),
        STATEFUL_SET.replace("/data/logs", "$(DATA)/logs"),
    ] {
        assert_warns(&plan_of(&unknown), &["whether log.dirs is on the volume"]);
    }
    assert_warns(&plan_of(&STATEFUL_SET.replace("/data/logs", "/data/$(POD)")), &[]);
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
        assert_eq!(rows(&plan_of(&topic(spec))), ["a 3 1 all false 1 none"], "{spec}");
    }
}

#[test]
fn what_is_skipped_and_could_change_the_answer_gets_a_warning() {
    // Each of these closures makes a valid file of its kind, with something added.
    let persistent = pool("broker", "{type: persistent-claim}");
    let strimzi = |more: &str| format!("{KAFKA}{persistent}---\n{more}");
    let topic = |more: &str| strimzi(&format!("kind: KafkaTopic\nmetadata:\n  name: t\n{more}"));
    let compose =
        |more: &str| format!("services:\n  one:\n    image: apache/kafka:4.1.0\n    {more}");
    let terraform = |inner: &str, more: &str| {
        format!("resource \"kafka_topic\" \"a\" {{\nreplication_factor = 3\n{inner}\n}}\n{more}")
    };
    let weak = "min.insync.replicas=1";
    let min_isr = "mentions min.insync.replicas";

    // Each addition is skipped, and gets exactly one warning.
    for (text, warning) in [
        (topic("  annotations: {strimzi.io/managed: 'false'}"), "does not apply"),
        (topic("status: {conditions: [{type: Ready, status: 'False'}]}"), "does not apply"),
        (strimzi("kind: Deployment\nspec: {env: [{name: APP_ACKS, value: '1'}]}"), "mentions acks"),
        (strimzi(&format!("kind: ConfigMap\ndata: {{a.properties: {weak}}}")), min_isr),
        (compose("volumes: ['./a:/mnt/shared/config:ro']"), "`volumes`"),
        (compose("volumes: [{source: a, target: /etc/kafka/kafka.properties}]"), "`volumes`"),
        (strimzi("kind: Pod\nspec: {containers: [{image: apache/kafka}]}"), "may run a broker"),
        (strimzi("kind: KafkaMirrorMaker2\nspec: {a: {replication.factor: 1}}"), "this creates"),
        (strimzi("kind: KafkaConnect\nspec: {offset.storage.replication.factor: 1}"), "mentions"),
        (topic("spec: {replicas: 3}").replace("factor: 3", "factor: 1"), "created automatically"),
        (compose("environment: [KAFKA_NODE_ID=1]").replace("apache/kafka", "a"), "its release"),
        (compose("tmpfs: /var/lib/kafka"), "a tmpfs may have the logs"),
        (compose("build: ."), "`build`"),
        (compose("command: kafka-server-start.sh my.properties"), "from this command"),
        (compose(&format!("tty: true\n  two: {{command: kafka-configs --add {weak}}}")), min_isr),
        (format!("{SAFE}mp.messaging.outgoing.orders.acks=1"), "mentions acks"),
        (format!("default.replication.factor: 3\nextraConfig: |\n  {weak}"), min_isr),
        ("acks=all".to_owned(), "no file has the replication factor"),
        (terraform("lifecycle { ignore_changes = [config] }", ""), "ignore_changes"),
        (terraform("", &format!("resource \"helm_release\" \"a\" {{ a = \"{weak}\" }}")), min_isr),
        (terraform("", &"module \"a\" {}\n".repeat(3)), "this module and 2 more"),
    ] {
        assert_warns(&plan_of(&text), &[warning]);
    }

    // What cannot change the answer gets none.
    for harmless in [
        strimzi("kind: Deployment\nspec: {racks: 1, env: [{name: APP_ACKS, value: '-1'}]}"),
        compose(
            "volumes: ['data:/var/lib/kafka/data', './a:/etc/kafka/secrets', \
             './b:/log4j.properties']",
        ),
    ] {
        assert_warns(&plan_of(&harmless), &[]);
    }

    // The `acks` of a bridge is read, not skipped.
    let bridge = strimzi("kind: KafkaBridge\nspec: {producer: {config: {acks: 1}}}");
    assert_eq!(rows(&plan_of(&bridge)), ["3 2 1 false 1 none"]);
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
    assert_eq!(rows(&unused), ["3 2 all true 1 none"]);
    assert_warns(&unused, &["does not name it", "not in the files"]);
    assert_eq!(rows(&module("[a, b]", "other")), ["2 1 all true 1 none"]);
}

#[test]
fn a_release_is_read_from_a_brokers_log_and_is_otherwise_assumed() {
    let log = |config, version| {
        let text = format!(
            "[1] INFO {config} values:\n\tmin.insync.replicas = 2\n[2] INFO Kafka version: \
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

#[test]
fn a_built_image_is_a_broker_with_the_topics_that_it_creates() {
    let plan = plan_of(
        "services: {a: {build: ., scale: 2, environment: \
                   {KAFKA_ZOOKEEPER_CONNECT: z, KAFKA_CREATE_TOPICS: 'a:8:1,b:1:2:compact'}}}",
    );
    assert_eq!(rows(&plan), ["a 1 1 all false 0 none", "b 2 1 all false 0 none"]);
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
fn the_output_of_a_tool_that_failed_gets_a_warning() {
    let topic = "Topic: a Partition: 0 Leader: 1 Replicas: 1,2,3 Isr: 1,2,3 Elr:\n";
    assert_warns(&plan_of(topic), &[]);
    let failed = format!("{topic}Error while executing topic command : timeout");
    assert_warns(&plan_of(&failed), &["line 2: the tool failed"]);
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
fn an_image_that_names_no_release_gets_a_warning_in_every_format() {
    let compose = "services: {a: {image: apache/kafka:4.1.0, environment: [KAFKA_NODE_ID=1]}}";
    let strimzi = KAFKA.replace("{config", "{image: apache/kafka:4.1.0, config")
        + &pool("broker", "{type: persistent-claim}");
    for text in [compose, STATEFUL_SET, &strimzi] {
        assert_warns(&plan_of(text), &[]);
        for (image, warning) in [
            ("confluentinc/cp-kafka:${TAG}", "unresolved"),
            ("apache/kafka:4.$MINOR", "unresolved"),
            ("${IMAGE:?}", "unresolved"),
            ("apache/kafka:latest", "no tag"),
            ("apache/kafka:3", "no tag"),
            ("apache/kafka@sha256:41", "no tag"),
            ("own/broker", "not known"),
        ] {
            let text = text.replace("apache/kafka:4.1.0", &format!("'{image}'"));
            assert_warns(&plan_of(&text), &[warning]);
            let named = Flags { protocol: Some("4.1"), ..Flags::default() };
            assert_warns(&planned(&[&text], &named).unwrap(), &[]);
        }
    }
    assert_eq!(
        plan_of("services: {a: {image: '${HUB}/apache/kafka:3.9.0'}}").protocol.name,
        "kafka-3.9"
    );
}

/// A broker's command that overrides every deciding setting, with a min ISR of 1.
const START: &str = "kafka-server-start.sh a.properties --override default.replication.factor=3 \
    --override offsets.topic.replication.factor=3 --override unclean.leader.election.enable=false \
    --override min.insync.replicas=1";

/// Plans a Compose file with three equal brokers that have these fields.
fn three_services(fields: &str) -> Plan {
    plan_of(&format!("services: {{a: &a {{image: apache/kafka:4.1.0, {fields}}}, b: *a, c: *a}}"))
}

#[test]
fn the_last_override_counts_in_every_form_of_a_command() {
    let words = START.replace(' ', ", ");
    let last = "min.insync.replicas=3";
    let script = format!(
        "# it's a comment\nexec {START} --override a=$(b -c) \\\n --override '{last}' \
         # --override min.insync.replicas=2"
    );
    let kubernetes = |fields: String| {
        plan_of(&STATEFUL_SET.replace("  env:", &format!("  {fields}\n          env:")))
    };
    for plan in [
        three_services(&format!("command: {START} --override {last}")),
        three_services(&format!("command: [{words}, --override={last}]")),
        three_services(&format!("command: [--override, {last}], entrypoint: {START}")),
        three_services(&format!(
            "entrypoint: bash -c 'sleep 1 && {START} --override {last}; true'"
        )),
        three_services(&format!("command: '{START} --override min.insync.replicas=${{N:-3}}'")),
        kubernetes(format!("command: [sh, -exc]\n          args: [{script:?}]")),
        kubernetes(format!(
            "args: [{words}, --override, min.insync.replicas=$(KAFKA_DEFAULT_REPLICATION_FACTOR)]"
        )),
    ] {
        assert_eq!(rows(&plan), ["3 3 all false 1 none"]);
        assert_warns(&plan, &[]);
    }
}

#[test]
fn a_command_that_may_set_more_than_was_read_gets_a_warning() {
    for (script, warning) in [
        (format!("{START} --override min.insync.replicas=$$N"), "write a literal value"),
        (format!("{START} --override"), "write a literal value"),
        (format!("{START} --override min.insync.replica=2"), "did you mean"),
        (format!("{START} $$MORE"), "are not read"),
        (format!("{START}\n--override min.insync.replicas=2"), "are not read"),
        (format!("cat b >> a.properties; {START}"), "are not read"),
        (format!("kafka-configs --add min.insync.replicas=2 & {START}"), "mentions"),
        (START.replace("offsets.topic", "other"), "may set offsets.topic.replication.factor"),
        (START.replace("kafka-server-start", "run"), "assumed to reach"),
    ] {
        let plan = three_services(&format!("command: [sh, -c, {script:?}]"));
        assert_eq!(plan.groups[0].settings.min_isr, 1, "{script}");
        assert_warns(&plan, &[warning]);
    }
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
        (KAFKA.replace("{config", "{replicas: SIZE, config"), 3),
        (
            KAFKA.replace("{config", "{replicas: 9, config")
                + &sized("broker", "SIZE")
                + &sized("broker, controller", "1")
                + &sized("controller", "3"),
            2,
        ),
        (STATEFUL_SET.replace("\nspec:", "\nspec:\n  replicas: SIZE"), 3),
        (
            format!(
                "services: {{a: {{{broker}}}, b: {{{broker}, scale: SIZE}}, c: {{{controller}}}}}"
            ),
            2,
        ),
        (msk.to_owned(), 3),
    ] {
        // A size that is not a number gives no reason to warn.
        for (size, is_too_few) in [
            ((enough - 1).to_string(), true),
            (enough.to_string(), false),
            ("var.n".to_owned(), false),
        ] {
            let plan = plan_of(&text.replace("SIZE", &size));
            let warns = plan.warnings.iter().any(|line| line.contains("2 brokers cannot hold 3"));
            assert_eq!(warns, is_too_few, "{size} in {text}");
            assert_eq!(plan.groups[0].condition == Condition::TooFewBrokers, is_too_few);
        }
    }

    // A file with fewer services than voters describes one host of several, so it is not counted.
    let one_host = broker.replace('[', "['KAFKA_CONTROLLER_QUORUM_VOTERS=1@a,2@b,3@c', ");
    assert_warns(&plan_of(&format!("services: {{a: {{{one_host}}}}}")), &[]);
}
