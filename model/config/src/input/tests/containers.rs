//! Tests what the containers of Compose and Kubernetes make of variables, commands and mounts.

use super::evidence::{KAFKA, dangers, pool};
use super::{assert_doubts, assert_open, assert_warns, doubts, file, plan_of, planned, read, rows};
use crate::evidence::Danger;
use crate::groups::{Flags, Plan, plan};

/// Safe brokers beside sidecars. `/data` is a persistent volume, and `/data/tmp` is not.
pub const STATEFUL_SET: &str = "\
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kafka}
spec:
  replicas: 3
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

const SAFE: &str = "3 2 all false 1 none";

/// Returns a Compose file with three safe brokers that have these fields too. `%` stands for the
/// number of each.
pub fn compose(fields: &str) -> String {
    let broker = format!(
        "  kafka-%:\n    image: apache/kafka:4.1.0\n    environment: [KAFKA_NODE_ID=%, \
         KAFKA_LOG_DIRS=/data, \
         KAFKA_DEFAULT_REPLICATION_FACTOR=3, KAFKA_MIN_INSYNC_REPLICAS=2]\n    {fields}\n"
    );
    let volumes = "volumes: {data: , all: , data-1: , data-2: , data-3: }";
    format!("{volumes}\nservices:\n") + &["1", "2", "3"].map(|id| broker.replace('%', id)).concat()
}

pub const VOLUME: &str = "volumes: ['data-%:/data']";

/// Plans `compose.yaml`, which lies beside the other files.
pub fn beside(text: &str, others: &[(&str, &str)]) -> Plan {
    let on_disk = |path: &std::path::Path| {
        let name = path.strip_prefix(".").unwrap_or(path).to_str()?;
        let all = [&[("compose.yaml", text)], others].concat();
        all.iter().find(|(known, _)| *known == name).map(|(_, text)| (*text).to_owned())
    };
    let sources = super::super::read(&[file("compose.yaml", text)], &on_disk).unwrap();
    plan(&sources, &Flags::default()).unwrap()
}

#[test]
fn a_compose_volume_counts_only_if_it_keeps_the_logs_of_one_node() {
    let lost = &[Danger::LostLogs][..];
    for (fields, expected) in [
        (VOLUME, &[][..]),
        ("volumes: ['./%:/data:rw,z']", &[]),
        ("volumes: ['C:\\kafka\\%:/data']", &[]),
        ("volumes: [{type: volume, source: all, target: /data, volume: {subpath: '%'}}]", &[]),
        ("volumes: ['data-%:/data']\n    tmpfs: /tmp", &[]),
        ("", lost),
        ("volumes: [/data]", lost),
        ("volumes: ['data-%:/database']", lost),
        ("volumes: [{type: tmpfs, target: /data}]", lost),
        ("volumes: ['data-%:/']\n    tmpfs: ['/data:size=1g']", lost),
        ("volumes: ['data:/data']", &[Danger::SharedFolder]),
    ] {
        let plan = plan_of(&compose(fields));
        assert_eq!(dangers(&plan), expected, "{fields}");
        assert_doubts(&plan, &[]);
    }

    let scaled = compose(&format!("{VOLUME}\n    scale: 2"));
    assert_eq!(dangers(&plan_of(&scaled)), [Danger::SharedFolder]);
    let in_memory = compose(VOLUME).replace("data-2: ", "data-2: {driver_opts: {type: tmpfs}}");
    assert_eq!(dangers(&plan_of(&in_memory)), lost);
    let own_folders = compose("volumes: ['data:/data']").replacen("=/data", "=/data/a", 1);
    assert_eq!(dangers(&plan_of(&own_folders.replacen("=/data,", "=/data/b,", 1))), []);
    for fields in ["volumes: ['${DIR}/%:/data']", "volumes: ['/tmp/%:/data']", "volumes_from: [a]"]
    {
        assert!(!doubts(&plan_of(&compose(fields))).is_empty(), "{fields}");
    }
}

#[test]
fn each_image_keeps_its_data_where_its_scripts_say() {
    for (image, folders, hidden_at) in [
        ("apache/kafka:4.1.0", "/tmp/kafka-logs", None),
        ("confluentinc/cp-kafka:8.1.0", "/var/lib/kafka/data", Some("/var/lib/kafka")),
        ("apache/kafka-native:4.1.0", "/tmp", None),
        ("confluentinc/confluent-local:8.1.0", "/tmp/kraft-combined-logs", None),
        ("bitnami/kafka:4.1.0", "/bitnami", None),
        ("wurstmeister/kafka:2.13-2.8.1", "/kafka", None),
        ("zookeeper:3.9", "/data /datalog", Some("/data")),
        (
            "confluentinc/cp-zookeeper:7.9.0",
            "/var/lib/zookeeper/data /var/lib/zookeeper/log",
            Some("/var/lib/zookeeper"),
        ),
        ("bitnami/zookeeper:3.9", "/bitnami/zookeeper", None),
        ("wurstmeister/zookeeper", "/opt/zookeeper-3.4.13/data", None),
    ] {
        let mounted_at = |folders: &str| {
            let volumes: Vec<_> =
                folders.split(' ').map(|path| format!("'.{path}:{path}'")).collect();
            let node =
                format!("a: {{image: '{image}', hostname: a, volumes: [{}]}}", volumes.join(","));
            dangers(&plan_of(&format!("{}  {node}", compose(VOLUME))))
        };
        let danger =
            if image.contains("zookeeper") { Danger::LostMetadata } else { Danger::LostLogs };

        assert_eq!(mounted_at(folders), [], "{image}");
        assert_eq!(mounted_at(hidden_at.unwrap_or("/other")), [danger], "{image}");
    }

    // This image names its folder after the host, which a new container changes.
    let unnamed = "services: {a: {image: wurstmeister/kafka, volumes: ['a:/kafka']}}";
    assert_eq!(dangers(&plan_of(unnamed)), [Danger::LostLogs]);
}

#[test]
fn the_storage_of_controllers_and_of_zookeeper_counts_too() {
    let with = |variables: &str| {
        compose(VOLUME).replace("REPLICAS=2", &format!("REPLICAS=2, {variables}"))
    };
    let controller =
        "  c: {image: apache/kafka:4.1.0, environment: [KAFKA_PROCESS_ROLES=controller]}";
    assert_eq!(dangers(&plan_of(&(compose(VOLUME) + controller))), [Danger::LostMetadata]);

    let apart = with("'KAFKA_PROCESS_ROLES=broker,controller', KAFKA_METADATA_LOG_DIR=/meta");
    assert_eq!(dangers(&plan_of(&apart)), [Danger::LostMetadata]);
    assert_open(&with("KAFKA_ZOOKEEPER_CONNECT=z"), "no file shows the storage of this ZooKeeper");
}

#[test]
fn an_image_takes_only_its_own_variables() {
    let bitnami = |variables: &str| {
        plan_of(&format!(
            "services: {{a: {{image: bitnami/kafka, scale: 3, environment: [{variables}]}}}}"
        ))
    };
    let replicas = "KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=3";
    assert_eq!(
        rows(&bitnami(replicas))[0],
        "__consumer_offsets 1 1 all false 1 none storage=ephemeral"
    );

    // An alias overrides the variable with the prefix, and the min ISR has none.
    let plan = bitnami(&format!(
        "KAFKA_DEFAULT_REPLICATION_FACTOR=1, {replicas}, KAFKA_MIN_INSYNC_REPLICAS=2"
    ));
    assert_eq!(plan.groups[0].settings.replicas, 1);
    assert_warns(&plan, &["did you mean KAFKA_CFG_MIN_INSYNC_REPLICAS?"]);

    let plan = plan_of(&compose(VOLUME).replace("KAFKA_LOG", "KAFKA_CFG_LOG"));
    assert_eq!(dangers(&plan), [Danger::LostLogs]);
    assert_eq!(plan.warnings.len(), 3);
}

#[test]
fn a_mounted_file_is_read_as_its_image_reads_it() {
    let weak = [(
        "a.properties",
        "min.insync.replicas=1\nunclean.leader.election.enable=true\nlog.dirs=/data",
    )];
    let mounting = |path| compose(&VOLUME.replace(']', &format!(", './a.properties:{path}:ro']")));

    // The variables override the file in Apache's image, whereas Bitnami's ignores them.
    let apache = mounting("/mnt/shared/config/server.properties");
    assert_eq!(rows(&beside(&apache, &weak)), ["3 2 all true 1 none"]);
    let bitnami = mounting("/bitnami/kafka/config/server.properties").replace("apache", "bitnami");
    assert_eq!(rows(&beside(&bitnami, &weak)), ["1 1 all true 1 none"]);

    assert_doubts(&beside(&apache, &[]), &["the settings that are mounted here were not found"]);
    assert_doubts(&beside(&mounting("/etc/kafka/docker/run"), &weak), &["this mount may change"]);
    assert_doubts(&beside(&mounting("/etc/kafka/secrets/client.properties"), &weak), &[]);
}

#[test]
fn only_the_neighbours_that_can_change_a_setting_leave_it_to_compose() {
    let render = &["run `docker compose config | check config -`"][..];
    let text = compose(&format!("{VOLUME}\n    env_file: a.env"))
        .replace("KAFKA_MIN_INSYNC_REPLICAS=2", "'KAFKA_MIN_INSYNC_REPLICAS=${N:-2}'");
    let patch =
        |field| format!("services: {{kafka-2: {{{field}}}, app: {{environment: [KAFKA_URL=a]}}}}");

    for (name, other, expected) in [
        (".env", "TAG=1\n# N=1".to_owned(), &[][..]),
        (".env", "export N=1".to_owned(), render),
        (".env", "COMPOSE_FILE=a.yaml".to_owned(), render),
        ("a.env", "KAFKA_SSL_KEY_PASSWORD=a".to_owned(), &[]),
        ("a.env", "KAFKA_UNCLEAN_LEADER_ELECTION_ENABLE=true".to_owned(), render),
        ("compose.override.yml", patch("ports: ['1:1']"), &[]),
        ("compose.override.yml", patch("environment: [A=1]"), render),
        ("compose.override.yml", patch("volumes: !reset []"), render),
    ] {
        let plan = beside(&text, &[(name, &other), ("a.env", "")]);
        assert_doubts(&plan, expected);
        assert!(!expected.is_empty() || rows(&plan) == [SAFE], "{other}");
    }

    // Nothing is known of the neighbours of a text that is piped in.
    let piped = compose(VOLUME)
        .replace("KAFKA_MIN_INSYNC_REPLICAS=2", "'KAFKA_MIN_INSYNC_REPLICAS=${N:-2}'");
    let sources = super::super::read(&[file("-", &piped)], &|_| None).unwrap();
    assert_doubts(&plan(&sources, &Flags::default()).unwrap(), render);
}

#[test]
fn the_files_of_several_hosts_are_one_cluster() {
    let host = |id: &str| {
        let text = compose("volumes: ['data:/data']").replace("ID=1,", &format!("ID={id},"));
        file(&format!("{id}/compose.yaml"), text.split("  kafka-2").next().unwrap())
    };
    let plan = plan(&read(&["1", "2", "3"].map(host)).unwrap(), &Flags::default()).unwrap();
    assert_eq!((dangers(&plan), plan.evidence.brokers.as_ref().unwrap().0), (vec![], 3));
    assert_doubts(&plan, &[]);
}

#[test]
fn the_topics_that_a_container_creates_are_read() {
    let with = |command: &str| {
        plan_of(&format!(
            "{}  init: {{image: apache/kafka:4.1.0, command: [sh, -c, {command:?}]}}",
            compose(VOLUME)
        ))
    };
    let create = "kafka-topics.sh --create --topic";
    let plan = with(&format!(
        "sleep 9; {create} a --replication-factor 2 && \
         for t in b c; do {create} $$t --config min.insync.replicas=1; done"
    ));
    assert_eq!(rows(&plan), ["a 2 2 all false 1 none", "a topic of init 3 1 all false 1 none"]);
    assert_doubts(&plan, &[]);

    assert_doubts(
        &with(&format!("{create} a --replication-factor $$N")),
        &["write a literal value"],
    );
    assert_doubts(&with("kafka-configs --alter --add-config min.insync.replicas=1"), &["may give"]);

    let script = compose(VOLUME) + "  init: {image: a, volumes: ['./init.sh:/init.sh']}";
    let weak = format!("{create} a --replication-factor 1");
    assert_doubts(&beside(&script, &[("init.sh", &weak)]), &["may give replication.factor"]);
}

#[test]
fn a_script_that_a_tool_runs_is_found_or_doubted() {
    let tool =
        |fields| format!("{}  init: {{image: apache/kafka:4.1.0, {fields}}}\n", compose(VOLUME));
    let in_folder = tool("volumes: ['./bin:/bin'], command: bash /bin/init.sh");
    let script = |replicas| format!("kafka-topics --create --replication-factor {replicas}");

    assert_doubts(&beside(&in_folder, &[("bin/init.sh", &script(3))]), &[]);
    assert_doubts(&beside(&in_folder, &[("bin/init.sh", &script(1))]), &["bin/init.sh: this may"]);
    assert_doubts(&beside(&in_folder, &[]), &["a script of this container was not found"]);

    let inline = tool("configs: [init.sh], command: sh /init.sh");
    assert_open(&format!("{inline}configs: {{init.sh: {{content: {}}}}}", script(1)), "may give");
    assert_open(&tool("command: rpk topic create a -r 1"), "may give replication.factor");
}

#[test]
fn a_command_that_empties_a_volume_is_doubted() {
    let init = |path| {
        let container =
            format!("{{args: [rm, -rf, '{path}'], volumeMounts: [{{name: data, mountPath: /a}}]}}");
        STATEFUL_SET.replace(
            "      containers:",
            &format!("      initContainers: [{container}]\n      containers:"),
        )
    };
    let cleaner = "  clean: {image: a, volumes: ['data-2:/a/b'], command: rm -r /a}";
    let own = format!("{VOLUME}\n    command: sh -c 'rm -r /data/*; /etc/kafka/docker/run'");
    for text in [init("/a/*"), compose(VOLUME) + cleaner, compose(&own)] {
        assert_doubts(&plan_of(&text), &["this may delete or change the data of a node"]);
    }
    for harmless in ["/a/lost+found", "/b/*"] {
        assert_doubts(&plan_of(&init(harmless)), &[]);
    }
}

#[test]
fn a_built_image_is_a_broker_with_the_topics_that_it_creates() {
    let plan = plan_of(
        "services: {a: {build: ., scale: 2, environment: \
                   {KAFKA_ZOOKEEPER_CONNECT: z, KAFKA_CREATE_TOPICS: 'a:8:1,b:1:2:compact'}}}",
    );
    assert_eq!(
        rows(&plan),
        ["a 1 1 all false 0 none storage=ephemeral", "b 2 2 all false 0 none storage=ephemeral"]
    );
}

#[test]
fn a_stateful_set_is_read_with_its_storage_and_its_config_maps() {
    let plan = plan_of(STATEFUL_SET);
    assert_eq!(rows(&plan), [SAFE]);
    assert_doubts(&plan, &[]);

    // The logs are ephemeral if one of their folders is not on the persistent volume.
    for folder in ["/data/tmp/logs", "/database", "/data/a,/b"] {
        let text = STATEFUL_SET.replace("/data/logs", &format!("'{folder}'"));
        assert!(plan_of(&text).groups[0].settings.ephemeral, "{folder}");
    }

    // Move the min ISR into a ConfigMap, which is mounted as a file or imported as variables. There
    // is a doubt until the ConfigMap is given too.
    let without = STATEFUL_SET.replace("KAFKA_MIN_INSYNC_REPLICAS", "OTHER");
    let mounted = without
        .replace("volumes: [", "volumes: [{name: c, configMap: {name: more}}, ")
        .replace("Mounts: [", "Mounts: [{name: c, mountPath: /mnt/shared/config}, ");
    let imported =
        without.replace("  env:", "  envFrom: [{configMapRef: {name: more}}]\n          env:");
    for (set, data) in [
        (mounted, "server.properties: 'min.insync.replicas=3'"),
        (imported, "KAFKA_MIN_INSYNC_REPLICAS: '3'"),
    ] {
        assert_eq!(doubts(&plan_of(&set)).len(), 1, "{set}");
        let map = format!("kind: ConfigMap\nmetadata: {{name: more}}\ndata: {{{data}}}");
        let plan = planned(&[&map, &set], &Flags::default()).unwrap();
        assert_eq!(rows(&plan).last().unwrap(), "3 3 all false 1 none");
        assert_doubts(&plan, &[]);

        // A ConfigMap that the set does not use changes nothing.
        assert_eq!(
            rows(&planned(&[&map, &without], &Flags::default()).unwrap()),
            ["3 1 all false 1 none"]
        );
    }
    assert_open(
        &STATEFUL_SET.replace("value: '2'", "valueFrom: {}"),
        "has no value in these files",
    );
}

#[test]
fn a_secret_is_doubted_unless_its_names_are_harmless() {
    let set = STATEFUL_SET.replace("  env:", "  envFrom: [{secretRef: {name: s}}]\n          env:");
    let with = |name| {
        plan_of(&format!("{set}---\nkind: Secret\nmetadata: {{name: s}}\ndata: {{{name}: YQ==}}"))
    };
    assert_doubts(&plan_of(&set), &["this Secret is in no file"]);
    assert_doubts(&with("KAFKA_SSL_KEY_PASSWORD"), &[]);
    assert_doubts(&with("KAFKA_LOG_DIRS"), &["this Secret has settings"]);
}

#[test]
fn the_replicas_of_an_internal_topic_are_stated_by_their_own_name() {
    let variable = "            - {name: KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR, valueFrom: {}}";
    let set = file("file", &format!("{STATEFUL_SET}{variable}"));
    let instruction = plan_of(&set.text).evidence.doubts[0].instruction();
    assert!(instruction.ends_with("or pass offsets.topic.replication.factor=N."), "{instruction}");

    let files = [set, file("command line", "offsets.topic.replication.factor=3")];
    assert_doubts(&plan(&read(&files).unwrap(), &Flags::default()).unwrap(), &[]);
}

#[test]
fn a_key_of_a_config_map_that_a_variable_reads_is_not_doubted() {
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
            assert_eq!(rows(&plan).last().unwrap(), "3 3 all false 1 none");
            assert_doubts(&plan, &[]);
        }
    }

    // A key that does not reach the broker is doubted if its value is unsafe.
    let with_more = config_map.replace("'3'", "'3', acks: '1'");
    assert_doubts(&plan_of(&format!("{with_more}---\n{direct}")), &["weak acks"]);
    let weak = config_map.replace("'3'", "'1'");
    assert_doubts(&plan_of(&format!("{weak}---\n{unused}")), &["may give min.insync.replicas"]);
}

#[test]
fn a_pods_volume_counts_only_if_the_logs_are_known_to_stay_on_it() {
    let unset = STATEFUL_SET.replace("KAFKA_LOG_DIRS", "OTHER");
    let of_kind = |kind: &str| {
        STATEFUL_SET
            .replace("{name: data}}]", "{name: b}}]")
            .replace("volumes: [", &format!("volumes: [{{name: data, {kind}}}, "))
    };
    for (text, doubt) in [
        (
            unset
                .replace("apache/kafka:4.1.0", "confluentinc/cp-kafka:8.1.0")
                .replace("/data}", "/var/lib/kafka}"),
            "containerd hides",
        ),
        (unset.replace("  env:", "  command: [start]\n          env:"), "what this command does"),
        (STATEFUL_SET.replace("/data/logs", "$(DATA)/logs"), "a variable that is not known"),
        (STATEFUL_SET.replace("/data/logs", "/data/../logs"), "whether this folder is on a volume"),
        (STATEFUL_SET.replace("/data}", "/data, subPathExpr: $(POD_UID)}"), "a new folder"),
        (of_kind("hostPath: {path: /a}"), "a pod that moves"),
    ] {
        assert_doubts(&plan_of(&text), &[doubt]);
        assert_eq!(dangers(&plan_of(&text)), []);
    }

    assert_doubts(&plan_of(&STATEFUL_SET.replace("/data/logs", "/data/$(POD)")), &[]);
    let shared = of_kind("persistentVolumeClaim: {claimName: a}");
    assert_eq!(dangers(&plan_of(&shared)), [Danger::SharedFolder]);
    assert_eq!(dangers(&plan_of(&shared.replace("/data/logs", "/data/$(POD)"))), []);
}

#[test]
fn an_image_that_names_no_release_is_doubted_in_every_format() {
    let strimzi = KAFKA.replace("version: 4.1.0", "image: apache/kafka:4.1.0")
        + &pool("broker, controller", "{type: persistent-claim}");
    for text in [&compose(VOLUME), STATEFUL_SET, &strimzi] {
        assert_doubts(&plan_of(text), &[]);
        for image in [
            "confluentinc/cp-kafka:${TAG}",
            "apache/kafka:4.$MINOR",
            "apache/kafka:latest",
            "apache/kafka:3",
            "apache/kafka@sha256:41",
        ] {
            let text = text.replace("apache/kafka:4.1.0", &format!("'{image}'"));
            assert!(!doubts(&plan_of(&text)).is_empty(), "{text}");
            let named = Flags { protocol: Some("4.1"), ..Flags::default() };
            assert_doubts(&planned(&[&text], &named).unwrap(), &[]);
        }
        assert_open(&text.replace("apache/kafka", "own/broker"), "the release in this image");
    }
    let mirrored = "services: {a: {image: '${HUB}/apache/kafka:3.9.0'}}";
    assert_eq!(plan_of(mirrored).protocol.name, "kafka-3.9");
}

/// A broker's command that overrides every deciding setting, with a min ISR of 1.
const START: &str = "kafka-server-start.sh a.properties --override default.replication.factor=3 \
    --override offsets.topic.replication.factor=3 --override unclean.leader.election.enable=false \
    --override log.dirs=/data --override min.insync.replicas=1";

fn three_services(fields: &str) -> Plan {
    plan_of(&compose(&format!(
        "{VOLUME}\n    {}",
        fields.replace(", entrypoint", "\n    entrypoint")
    )))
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
        assert_eq!(rows(&plan).last().unwrap(), "3 3 all false 1 none");
        assert_doubts(&plan, &[]);
    }
}

#[test]
fn a_command_is_doubted_unless_all_that_it_does_is_known() {
    let run = "/etc/kafka/docker/run";
    let of = |script: &str| three_services(&format!("command: [sh, -c, {script:?}]"));
    for (script, doubt) in [
        (format!("{START} --override min.insync.replicas=$$N"), "write a literal value"),
        (format!("{START} --override"), "is not read"),
        (format!("{START} $$MORE"), "is not read"),
        (format!("{START}\n--override min.insync.replicas=2"), "is not read"),
        (format!("cat b >> a.properties; {START}"), "is not read"),
        (format!("kafka-configs --add min.insync.replicas=1 & {START}"), "may give"),
        (START.replace("offsets.topic", "other"), "add an --override for each setting"),
        (START.replace("kafka-server-start", "run"), "is not read"),
        (format!("export KAFKA_MIN_INSYNC_REPLICAS=1; {run}"), "is not read"),
        (format!("{run} KAFKA_LOG_DIRS=/tmp"), "is not read"),
        (format!(". /env; {run}"), "is not read"),
        (format!("python3 patch && {run}"), "is not read"),
        (format!("sh /patch && {run}"), "is not read"),
    ] {
        assert!(doubts(&of(&script)).iter().any(|line| line.contains(doubt)), "{script}");
    }

    for script in [
        format!(
            "set -e; export KAFKA_NODE_ID=$$(hostname | cut -d- -f2); \
             rm -rf /data/lost+found; exec {run}"
        ),
        format!("until nc -z a 1 2>/dev/null; do sleep 1; done; {run}"),
    ] {
        assert_eq!(rows(&of(&script)), [SAFE]);
        assert_doubts(&of(&script), &[]);
    }
    assert_warns(&of(&format!("{START} --override min.insync.replica=2")), &["did you mean"; 3]);
}
