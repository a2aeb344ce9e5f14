//! Tests that a cluster is doubted if it cannot run, or if its files undo what they set.
//!
//! Each table edits a safe cluster. A row with an empty doubt is a near miss, which stays safe.

use super::containers::{STATEFUL_SET, VOLUME, beside, compose};
use super::evidence::{KAFKA, dangers, pool};
use super::{assert_doubts, assert_warns, doubts, file, plan_of, planned, read, rows};
use crate::groups::{Flags, Plan, plan};
use crate::input::folder::names_kafka;

const WRITES: &str = "may delete or change the data";
const READ_ONLY: &str = "on a read-only volume";
const VOTERS: &str = "1@kafka-1:1,2@kafka-2:1,3@kafka-3:1";
const UNKNOWN_FIELD: &str = "does to the node is not known";

#[track_caller]
fn assert_doubt(text: &str, doubt: &str) {
    let plan = plan_of(text);
    let doubts = doubts(&plan);
    if doubt.is_empty() {
        let is_safe = rows(&plan).iter().all(|row| row.ends_with("3 2 all false 1 none"));
        assert!(is_safe && doubts.is_empty() && dangers(&plan).is_empty(), "{doubts:?} in {text}");
    } else {
        assert!(doubts.iter().any(|line| line.contains(doubt)), "{doubt:?}: {doubts:?} in {text}");
    }
}

/// Returns the safe Compose file with one more field in each broker.
fn with_field(field: &str) -> String {
    compose(&format!("{VOLUME}\n    {field}"))
}

/// Returns the safe Compose file with more variables, in which `%` is the broker's number.
fn with_variables(variables: &str) -> String {
    (1..=3).fold(compose(VOLUME), |text, id| {
        let own = variables.replace('%', &id.to_string());
        text.replace(&format!("ID={id},"), &format!("ID={id}, {own},"))
    })
}

fn in_pod(field: &str) -> String {
    STATEFUL_SET.replace("      containers:", &format!("      {field}\n      containers:"))
}

fn in_container(field: &str) -> String {
    STATEFUL_SET.replace("  env:", &format!("  {field}\n          env:"))
}

#[test]
fn a_node_must_be_able_to_write_its_data_and_its_settings() {
    let long = |mode| format!("volumes: [{{source: data-%, target: /data, read_only: {mode}}}]");
    let bound = |mode| format!("data-2: {{driver_opts: {{type: none, o: '{mode}', device: /a}}}}");
    let claim = |spec| STATEFUL_SET.replace("data}}]", &format!("data}}, spec: {{{spec}}}}}]"));
    let root = in_container("securityContext: {readOnlyRootFilesystem: true}");
    let settings = "make /opt/kafka/config writable";
    for (text, doubt) in [
        (compose("volumes: ['data-%:/data:ro']"), READ_ONLY),
        (compose("volumes: ['./%:/data:z,ro']"), READ_ONLY),
        (compose("volumes: ['./%:/data:z,rw', './keys:/keys:ro']"), ""),
        (compose(&long("true")), READ_ONLY),
        (compose(&long("false")), ""),
        (compose(VOLUME).replace("data-2: ", &bound("bind,ro")), READ_ONLY),
        (compose(VOLUME).replace("data-2: ", &bound("bind")), ""),
        (with_field("read_only: true"), settings),
        (with_field("read_only: true\n    tmpfs: /opt/kafka/config"), ""),
        (STATEFUL_SET.replace("/data}", "/data, readOnly: true}"), READ_ONLY),
        (STATEFUL_SET.replace("/data}", "/data, readOnly: false}"), ""),
        (claim("accessModes: [ReadOnlyMany]"), READ_ONLY),
        (claim("accessModes: [ReadWriteOnce], volumeMode: Filesystem"), ""),
        (claim("volumeMode: Block"), "a block device"),
        (root.replace("/data/tmp", "/opt/kafka/config"), ""),
        (root, settings),
    ] {
        assert_doubt(&text, doubt);
    }
}

#[test]
fn whatever_a_node_has_and_is_not_known_is_doubted() {
    let ordinary = "restart: always\n    user: root\n    container_name: k%\n    x-note: a\n    \
                    ports: ['909%:9092', 9093]\n    ulimits: {nofile: 9}\n    \
                    healthcheck: {test: [CMD-SHELL, 'jps | grep -c Kafka']}";
    for (text, doubt) in [
        (with_field(ordinary), ""),
        (with_field("volume_driver: a"), UNKNOWN_FIELD),
        (with_field("enviroment: [A=1]"), UNKNOWN_FIELD),
        (compose("volumes: [{source: data-%, target: /data, readonly: true}]"), UNKNOWN_FIELD),
        (compose(VOLUME).replace("data-2: ", "data-2: {driver: local}"), ""),
        (compose(VOLUME).replace("data-2: ", "data-2: {driver: s3}"), "the driver of this volume"),
        (compose("volumes: ['other-%:/data']"), "declare it"),
        (with_field("network_mode: none"), "cannot reach the others"),
        (with_field("entrypoint: []"), "what this command does"),
        (with_field("command: !reset null"), "what this command does"),
        (with_field("scale: ${N}"), "the number of these nodes"),
        (in_pod("terminationGracePeriodSeconds: 9"), ""),
        (in_pod("schedulingGates: [{name: a}]"), UNKNOWN_FIELD),
        (in_container("volumeDevices: [{name: a}]"), UNKNOWN_FIELD),
        (STATEFUL_SET.replace("data}}]", "data}, spec: {volumeName: a}}]"), UNKNOWN_FIELD),
        (format!("{STATEFUL_SET}  updateStrategy: {{rollingUpdate: {{partition: 0}}}}"), ""),
        (format!("{STATEFUL_SET}  updateStrategy: {{rollingUpdate: {{partition: 2}}}}"), "former"),
    ] {
        assert_doubt(&text, doubt);
    }
}

#[test]
fn a_node_behind_a_profile_counts_only_once_compose_has_chosen_it() {
    assert_doubt(&with_field("profiles: [full]"), "docker compose --profile NAME -f file");
    assert_doubt(&(compose(VOLUME) + "  ui: {image: a, profiles: [tools]}"), "");

    let long = "volumes: [{type: volume, source: data-%, target: /data}]\n    profiles: [full]";
    assert_doubts(&piped(&format!("name: a\n{}", compose(long))), &[]);
    assert_doubts(&piped(&compose(long)), &["only with its profile"]);
}

fn piped(text: &str) -> Plan {
    plan(&super::super::read(&[file("-", text)], &|_| None).unwrap(), &Flags::default()).unwrap()
}

/// Returns the safe Compose file with three controllers, which have these further fields.
fn controllers(voters: &str, fields: [&str; 3]) -> String {
    let quorum = "'KAFKA_PROCESS_ROLES=broker,controller', 'KAFKA_CONTROLLER_QUORUM_VOTERS";
    (1..).zip(fields).fold(with_variables(&format!("{quorum}={voters}'")), |text, (id, field)| {
        text.replace(&format!("  kafka-{id}:\n"), &format!("  kafka-{id}:\n    {field}\n"))
    })
}

#[test]
fn each_voter_must_be_at_its_address() {
    const ELSEWHERE: &str = "is not at this address";
    let local = "1@localhost:1,2@127.0.0.1:2,3@localhost:3";
    let renamed = "1@kafka-1:1,2@kafka-2:1,3@third:1";
    for (voters, fields, doubt) in [
        (local, [""; 3], ELSEWHERE),
        (local, ["network_mode: host"; 3], ""),
        ("1@kafka-2:1,2@kafka-1:1,3@kafka-3:1", [""; 3], ELSEWHERE),
        ("1@a.example:1,2@10.0.0.1:2,3@app-kafka-3-1:1", [""; 3], ""),
        (renamed, [""; 3], "voter 3 is not at"),
        (renamed, ["", "", "container_name: third"], ""),
        (renamed, ["", "", "networks: {default: {aliases: [third]}}"], ""),
        (VOTERS, ["", "", "networks: [back]"], "is on no network of this node"),
        (VOTERS, ["", "", "networks: [back, default]"], ""),
    ] {
        assert_doubt(&controllers(voters, fields), doubt);
    }
}

#[test]
fn no_node_may_wait_in_vain() {
    const UNHEALTHY: &str = "may not be healthy";
    let healthy = "depends_on: {kafka-1: {condition: service_healthy}}";
    for (fields, doubt) in [
        (["", healthy, healthy], UNHEALTHY),
        (["", healthy, "depends_on: [kafka-2]"], UNHEALTHY),
        (["", "", healthy], ""),
        (["", "depends_on: [kafka-1]", "depends_on: [kafka-2]"], ""),
        (["depends_on: [kafka-2]", "depends_on: [kafka-1]", ""], "wait for each other"),
        (["depends_on: [zookeeper]", "", ""], "no file defines this service"),
        (["depends_on: {zookeeper: {required: false}}", "", ""], ""),
    ] {
        assert_doubt(&controllers(VOTERS, fields), doubt);
    }
}

#[test]
fn the_pods_must_become_the_voters() {
    let index = r#"fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']""#;
    let pods = |of_set: &str, probe: &str| {
        let variables = [
            "{name: KAFKA_PROCESS_ROLES, value: 'broker,controller'}",
            "{name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: '0@a:9093,1@b:9093,2@c:9093'}",
            &format!("{{name: KAFKA_NODE_ID, valueFrom: {{fieldRef: {{{index}}}}}}}"),
        ];
        let set = in_container(probe).replace("  replicas:", &format!("  {of_set}\n  replicas:"));
        set + &variables.map(|variable| format!("            - {variable}\n")).concat()
    };
    let probe = |port| format!("readinessProbe: {{tcpSocket: {{port: {port}}}}}");
    for (text, doubt) in [
        (pods("", ""), ""),
        (pods("ordinals: {start: 1}", ""), "the pods count from 1"),
        (pods("", &probe(9092)), "the other pods wait for the first"),
        (pods("", &probe(9093)), ""),
        (pods("podManagementPolicy: Parallel", &probe(9092)), ""),
    ] {
        assert_doubt(&text, doubt);
    }
}

#[test]
fn a_release_must_support_its_metadata() {
    let with_zookeeper = with_variables("KAFKA_ZOOKEEPER_CONNECT=z:1");
    assert_doubt(&with_zookeeper, "does not start with ZooKeeper");
    let older = doubts(&plan_of(&with_zookeeper.replace("4.1.0", "3.9.1")));
    assert!(!older.iter().any(|doubt| doubt.contains("does not start")), "{older:?}");

    for (metadata, is_refused) in [("4.3-IV0", true), ("4.1-IV1", false)] {
        let versions = format!("{{version: 4.1.0, metadataVersion: {metadata}}}");
        let kafka =
            format!("apiVersion: kafka.strimzi.io/v1\nkind: Kafka\nspec: {{kafka: {versions}}}");
        let doubts = doubts(&plan_of(&kafka));
        assert_eq!(doubts.iter().any(|it| it.contains("above the release")), is_refused);
    }
}

#[test]
fn brokers_on_one_host_need_folders_of_their_own() {
    for (hosts, second_folder, is_refused) in [
        (["localhost", "127.0.0.2"], "/data", true),
        (["localhost", "127.0.0.2"], "/data2", false),
        (["a", "b"], "/data", false),
    ] {
        let broker = |id, host, folder| {
            format!("node.id={id}\nadvertised.listeners=A://{host}:{id}\nlog.dirs={folder}\n")
        };
        let files = [broker(1, hosts[0], "/data"), broker(2, hosts[1], second_folder)];
        let plan = planned(&[&files[0], &files[1]], &Flags::default()).unwrap();
        assert_eq!(doubts(&plan).iter().any(|it| it.contains("this folder")), is_refused);
    }
}

#[test]
fn the_nodes_must_form_one_cluster() {
    let quorum = |voters: &str| {
        format!(
            "'KAFKA_PROCESS_ROLES=broker,controller', 'KAFKA_CONTROLLER_QUORUM_VOTERS={voters}'"
        )
    };
    let three = with_variables(&quorum(VOTERS));
    let variable = |name, value| format!("{STATEFUL_SET}            - {{name: {name}, {value}}}\n");
    let id = |value| variable("KAFKA_NODE_ID", value);
    let export = "command: [sh, -c, 'export KAFKA_NODE_ID=${POD##*-}; /etc/kafka/docker/run']";
    let random_id = "CLUSTER_ID=$$(kafka-storage.sh random-uuid)";
    let pods = variable("KAFKA_PROCESS_ROLES", "value: 'broker,controller'")
        + "            - {name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: '0@a:1,1@b:1,2@c:1'}";
    for (text, doubt) in [
        (three.clone(), ""),
        (three.replace("ID=3", "ID=2"), "several nodes have this id"),
        (three.replace("ID=3", "ID=4"), "does not fit the node's roles"),
        (three.replace("  kafka-3:", "  kafka-3:\n    scale: 0"), "start 2 of these 3 controllers"),
        (with_variables(&quorum("%@a:1")), "another list of voters"),
        (with_variables("CLUSTER_ID=a"), ""),
        (with_field(&export.replace("KAFKA_NODE_ID=${POD##*-}", random_id)), "another cluster id"),
        (with_variables("CLUSTER_ID=a%"), "another cluster id"),
        (with_variables("KAFKA_ADVERTISED_LISTENERS=A://:1"), ""),
        (with_variables("KAFKA_ADVERTISED_LISTENERS=A://a:1"), "this advertised address"),
        (with_field("ports: ['9092:9092']"), "this port of the host"),
        (with_field("ports: ['127.0.0.%:9092:9092']"), ""),
        (with_field("container_name: kafka"), "this container name"),
        (id("value: '1'"), "several nodes have this id"),
        (id("valueFrom: {fieldRef: {fieldPath: metadata.name}}"), "use the label"),
        (id("value: '1'").replace("  env:", &format!("  {export}\n          env:")), ""),
        (pods.replace("replicas: 3", "replicas: 1"), "start 1 of these 3 controllers"),
        (pods.replace("replicas: 3", "replicas: 5"), "not in this list"),
        (pods, ""),
    ] {
        assert_doubt(&text, doubt);
    }

    let cluster = |metadata: &str| {
        let pool = pool("broker, controller", "{type: persistent-claim}");
        format!(
            "{}{pool}metadata: {{{metadata}}}",
            KAFKA.replace("name: a", "name: a, namespace: a")
        )
    };
    assert_doubt(&cluster("labels: {strimzi.io/cluster: a}"), "");
    assert_doubt(&cluster("name: b"), "ignores this node pool");
    assert_doubt(&cluster("namespace: b, labels: {strimzi.io/cluster: a}"), "ignores this node");
}

#[test]
fn a_value_or_a_name_counts_only_as_kafka_and_the_image_read_it() {
    let node = "node.id=1\nlog.dirs=/a\ndefault.replication.factor=3\nmin.insync.replicas=2\n";
    let of_file = |line: &str| {
        let files = [file("a.properties", &format!("{node}{line}"))];
        plan(&read(&files).unwrap(), &Flags::default()).unwrap()
    };
    for line in [
        "min.insync.replicas=\"2\"",
        "unclean.leader.election.enable=no",
        "process.roles=\"broker,controller\"",
    ] {
        assert_doubts(&of_file(line), &["Kafka refuses this value"]);
    }
    assert_doubts(&of_file("unclean.leader.election.enable=False "), &[]);
    assert_warns(&of_file("auto_create_topics_enable=false"), &["line 5 is ignored"]);
    let share = of_file("share.coordinator.state.topic.replication.factor=1");
    assert_eq!(rows(&share)[0], "__share_group_state 1 1 all false 1 none");
    assert_doubt(&compose(VOLUME).replace("REPLICAS=2", "REPLICAS=\"2\""), "without quotes");

    // Java sees a variable with any name, and a shell does not.
    for name in ["MIN.INSYNC.REPLICAS", "MIN_INSYNC_REPLICAS "] {
        let apache = compose(VOLUME).replace("MIN_INSYNC_REPLICAS", name);
        assert_doubt(&apache, "");
        assert_doubt(&apache.replace("apache/", "own/"), "a shell does not see this variable");

        let bitnami = plan_of(&apache.replace("apache", "bitnami").replace("KAFKA_", "KAFKA_CFG_"));
        assert!(bitnami.groups.iter().all(|group| group.settings.min_isr == 1), "{name}");
        assert_warns(&bitnami, &["did you mean KAFKA_CFG_MIN_INSYNC_REPLICAS?"; 3]);
    }
}

#[test]
fn a_format_decides_the_feature_levels() {
    let settings = "log.dirs=/data\ndefault.replication.factor=3\nmin.insync.replicas=2\n\
                    process.roles=broker,controller";
    let formatted = |options: &str| {
        let script = format!(
            "kafka-storage.sh format -c /a.properties {options} && \
             exec kafka-server-start.sh /a.properties"
        );
        let fields = format!(
            "volumes: ['data-%:/data', './a:/a.properties:ro']\n    command: [sh, -c, {script:?}]"
        );
        beside(&compose(&fields), &[("a", settings)])
    };
    let elr = "eligible.leader.replicas.version";
    for (options, has_elr) in [
        (String::new(), true),
        ("--release-version 4.1-IV1 -f group.version=0".to_owned(), true),
        ("--release-version 3.9".to_owned(), false),
        ("--release-version=4.0".to_owned(), false),
        ("-r 3.9-IV0".to_owned(), false),
        (format!("--feature {elr}=0"), false),
        (format!("-r 4.0 --feature {elr}=1"), true),
    ] {
        let plan = formatted(&format!("-g -t a {options}"));
        assert_eq!(plan.groups[0].settings.elr, has_elr, "{options}");
        assert_doubts(&plan, &[]);
    }
    for (options, doubt) in [
        ("-g -t a -r $$VERSION", "this metadata.version is not read"),
        ("-g -t a --feature metadata.version=21", "the feature levels"),
        ("-g -t a $$MORE", "the feature levels"),
        ("-t a", "add --ignore-formatted"),
        ("-g -t a%", "another cluster id"),
        ("-g -t \"$$(kafka-storage.sh random-uuid)\"", "another cluster id"),
        ("-g -t a --standalone", "a cluster of its own"),
        ("-g -t a -c /b.properties", "what this command does"),
    ] {
        assert_doubts(&formatted(options), &[doubt]);
    }

    let by_init = |image: &str| {
        let command = "[kafka-storage.sh, format, -g, -c, /a.properties]";
        in_pod(&format!("initContainers: [{{image: '{image}', command: {command}}}]"))
    };
    assert_doubt(&by_init("apache/kafka:4.1.0"), "");
    assert_doubt(&by_init("own/tools"), "the release that formats here");
    assert!(!plan_of(&by_init("apache/kafka:3.9.1")).groups[0].settings.elr);
}

#[test]
fn a_tool_that_undoes_the_files_is_doubted_wherever_it_runs() {
    for (command, doubt) in [
        ("kafka-features.sh disable --feature eligible.leader.replicas.version", "feature levels"),
        ("kafka-features.sh downgrade --release-version 3.9", "feature levels"),
        ("kafka-features.sh upgrade --release-version 4.1", ""),
        ("kafka-configs.sh --alter --delete-config min.insync.replicas", "the settings"),
        ("kafka-reassign-partitions.sh --execute", "the replicas"),
        ("kafka-leader-election.sh --election-type UNCLEAN", "the records"),
        ("kafka-leader-election.sh --election-type preferred", ""),
        ("kafka-topics.sh --delete --topic a", "the records"),
    ] {
        assert_doubt(&format!("{}  a: {{image: a, command: {command}}}", compose(VOLUME)), doubt);
        let job = format!("{{template: {{spec: {{containers: [{{args: [{command}]}}]}}}}}}");
        let job = format!("kind: CronJob\nspec: {{jobTemplate: {{spec: {job}}}}}");
        assert_doubt(&format!("{STATEFUL_SET}---\n{job}"), doubt);
    }
}

#[test]
fn whatever_can_write_to_a_nodes_data_must_be_known_to_keep_it() {
    for (script, doubt) in [
        ("mkdir -p /a/logs && chown -R 1000 /a && rm -rf /a/logs/lost+found", ""),
        ("find /a -mindepth 1 -exec chown 1000 {} +", ""),
        ("find /a -mindepth 1 -delete", WRITES),
        ("find /a | xargs rm", WRITES),
        ("cd /a && rm -rf *", WRITES),
        ("rm -rf /a/lo*", WRITES),
        ("rm -rf /b/../a", WRITES),
        ("mv /a/logs /a/old", WRITES),
        ("echo > /a/logs/meta.properties", WRITES),
        ("echo $(hostname | sed s/a/b/) >/b/id", ""),
        ("sed -i s/1/2/ /a/logs/meta.properties", WRITES),
        ("python3 tidy.py", WRITES),
    ] {
        let command = format!("[sh, -c, {script:?}]");
        let container = |mode: &str| {
            format!("{{command: {command}, volumeMounts: [{{name: data, mountPath: /a{mode}}}]}}")
        };
        assert_doubt(&in_pod(&format!("initContainers: [{}]", container(""))), doubt);
        assert_doubt(&format!("{STATEFUL_SET}        - {}", container("")), doubt);
        assert_doubt(&format!("{STATEFUL_SET}        - {}", container(", readOnly: true")), "");

        let job = |claim: &str| {
            let volumes =
                format!("[{{name: data, persistentVolumeClaim: {{claimName: {claim}}}}}]");
            format!("---\nkind: Pod\nspec: {{volumes: {volumes}, containers: [{}]}}", container(""))
        };
        assert_doubt(&format!("{STATEFUL_SET}{}", job("data-kafka-0")), doubt);
        assert_doubt(&format!("{STATEFUL_SET}{}", job("data-shop-0")), "");

        let service =
            |volume| format!("  a: {{image: a, volumes: ['{volume}'], command: {command}}}");
        assert_doubt(&(compose(VOLUME) + &service("data-2:/a")), doubt);
        assert_doubt(&(compose(VOLUME) + &service("data-2:/a:ro")), "");
        assert_doubt(&(compose(VOLUME) + &service("data:/a")), "");
    }

    let on_host = |service| compose("volumes: ['./logs/%:/data']") + service;
    for (text, doubt) in [
        (with_field("post_start: [{command: ./tidy}]"), WRITES),
        (with_field("pre_stop: [{command: sleep 9}]"), ""),
        (with_field("healthcheck: {test: 'nc -z a 1 || rm -r /data'}"), WRITES),
        (in_container("lifecycle: {preStop: {exec: {command: [rm, -r, /data/logs]}}}"), WRITES),
        (in_container("lifecycle: {preStop: {exec: {command: [kafka-server-stop.sh]}}}"), ""),
        (in_container("readinessProbe: {exec: {command: [/ready]}}"), ""),
        (compose(VOLUME) + "  a: {image: a, volumes_from: [kafka-1]}", WRITES),
        (on_host("  a: {image: a, volumes: ['./logs:/a'], command: find /a -delete}"), WRITES),
        (on_host("  a: {image: a, volumes: ['./logs/1:/a']}"), WRITES),
        (on_host("  a: {image: a, volumes: ['.:/app'], command: sh -c 'rm a.pid; rails s'}"), ""),
    ] {
        assert_doubt(&text, doubt);
    }
}

#[test]
fn the_files_of_several_hosts_are_rendered_and_read_together() {
    let host = |id: &str, min_isr: &str| {
        let text = compose("volumes: [{type: bind, source: /srv, target: /data}]");
        let text = text.split("  kafka-2").next().unwrap().replace("ID=1", &format!("ID={id}"));
        format!("name: a\n{}", text.replace("REPLICAS=2", &format!("REPLICAS={min_isr}")))
    };
    let of_hosts = |min_isr| {
        let files =
            ["a", "b", "c"].map(|at| file(&format!("{at}/compose.yaml"), &host("$N", min_isr)));
        plan(&read(&files).unwrap(), &Flags::default()).unwrap()
    };
    assert_doubts(&of_hosts("2"), &[]);
    let command = "run `for host in a b c; do docker compose --project-directory \"$host\" config; \
                   echo ---; done | check config -`";
    assert_doubts(&of_hosts("$M"), &[command]);

    let rendered = piped(&["1", "2", "3"].map(|id| host(id, "2")).join("---\n"));
    assert_eq!((dangers(&rendered), rendered.evidence.brokers.as_ref().unwrap().0), (vec![], 3));
    assert_doubts(&rendered, &[]);
}

#[test]
fn only_a_resource_that_bears_on_the_verdict_makes_a_subfolder_count() {
    for (text, counts) in [
        ("kind: KafkaRebalance\nspec: {mode: full}", false),
        ("kind: KafkaUser", false),
        ("kind: CustomResourceDefinition\nspec: {names: {kind: KafkaTopic}}", false),
        ("kind: KafkaMirrorMaker2\nspec: {replication.factor: 1}", true),
        ("kind: KafkaBridge\nspec: {acks: 1}", true),
        ("{\"kind\": \"KafkaTopic\"}", true),
    ] {
        assert_eq!(names_kafka(&file("a.yaml", text)), counts, "{text}");
    }
}
