//! Hides each fact of a safe deployment behind an input that is not read.

use super::deployment::{
    Deployment, Dice, FORMATS, Files, Format, MIN_ISR, OFFSETS, REPLICAS, UNCLEAN, answer, variable,
};

/// A way to hide a fact: an edit of one file, and the files that come with it.
struct Hiding {
    old: String,
    new: String,
    others: Vec<(&'static str, String)>,
}

fn replacing(old: &str, new: &str) -> Hiding {
    Hiding { old: old.to_owned(), new: new.to_owned(), others: Vec::new() }
}

impl Hiding {
    fn beside(mut self, name: &'static str, text: &str) -> Self {
        self.others.push((name, text.to_owned()));
        self
    }

    /// Edits one of the places that have the text, so that the other nodes stay as they are.
    fn applied(&self, mut files: Files, dice: &mut Dice) -> Files {
        let names = files
            .iter()
            .filter(|(_, text)| text.contains(&self.old))
            .map(|(name, _)| name.as_str());
        let names: Vec<&str> = names.collect();
        assert!(!names.is_empty(), "no file has {:?}", self.old);

        let name = dice.pick(&names).to_owned();
        let text = files.get_mut(&name).unwrap();
        let start = dice.pick(&text.match_indices(&self.old).map(|(at, _)| at).collect::<Vec<_>>());
        text.replace_range(start..start + self.old.len(), &self.new);

        files.extend(self.others.iter().map(|(name, text)| ((*name).to_owned(), text.clone())));
        files
    }
}

/// Each setting of a safe deployment, with its value and an unsafe one.
const FACTS: [(&str, &str, &str); 4] =
    [(REPLICAS, "3", "1"), (MIN_ISR, "2", "1"), (UNCLEAN, "false", "true"), (OFFSETS, "3", "1")];

fn in_compose(format: Format) -> Vec<Hiding> {
    let service = "  kafka-2:\n";
    let with_field = |field: &str| replacing(service, &format!("{service}    {field}\n"));
    let overriding = |field: &str| {
        replacing(service, service)
            .beside("compose.override.yaml", &format!("services:\n{service}    {field}\n"))
    };
    let mut ways = vec![
        replacing(".1.0\n    environment", ".${MINOR:-1}.0\n    environment")
            .beside(".env", "MINOR=0"),
        replacing(".1.0\n    environment", "\n    environment"),
        replacing("- kafka-2:", "- ${DATA:-kafka-2}:").beside(".env", "DATA=kafka-1"),
        replacing("ACKS: all", "ACKS: ${ACKS:-all}").beside(".env", "ACKS=1"),
        replacing("--replication-factor 3", "--replication-factor $$N"),
        replacing("services:\n", "include: [more.txt]\nservices:\n"),
        replacing(service, service).beside(".env", "COMPOSE_FILE=compose.yaml:more.txt"),
        with_field("extends: {file: more.txt, service: a}"),
        with_field("entrypoint: /start"),
        overriding("volumes: !reset []"),
        overriding("image: apache/kafka:3.9.0"),
    ];

    for (name, safe, weak) in FACTS {
        let prefix = if format == Format::Bitnami { "KAFKA_CFG_" } else { "KAFKA_" };
        let variable = variable(name).replace("KAFKA_", prefix);
        let line = format!("      {variable}: {safe}\n");
        let with_value = |value: &str| replacing(&line, &format!("      {variable}: {value}\n"));
        match format {
            Format::MountedFile => ways.push(replacing("./server.properties", "./other.txt")),
            Format::Overrides => ways.extend([
                replacing(&format!("={name}={safe}"), &format!("={name}=${{N}}")),
                replacing(&format!("      - --override={name}={safe}\n"), ""),
            ]),
            _ => ways.extend([
                with_value(&format!("${{N:-{safe}}}")).beside(".env", &format!("N={weak}")),
                with_value("${N}"),
                with_value(""),
                with_field("env_file: a.env").beside("a.env", &format!("{variable}={weak}")),
                with_field("env_file: absent.env"),
                with_field("build: ."),
                overriding(&format!("environment: [{variable}={weak}]")),
            ]),
        }
    }
    ways
}

fn by_kustomize(file: &str) -> Vec<Hiding> {
    let with = |more| {
        replacing("kind", "kind").beside("kustomization.yaml", &format!("resources: [{file}{more}"))
    };
    ["]\npatches: [{path: a}]", "]\nimages: [{name: a}]", "]\ncomponents: [a]", ", ../base]"]
        .map(with)
        .into()
}

fn in_stateful_set() -> Vec<Hiding> {
    let with_field =
        |field| replacing("        env:\n", &format!("        {field}\n        env:\n"));
    let mut ways = by_kustomize("set.yaml");
    ways.extend([
        replacing(":4.1.0", ":latest"),
        replacing("value: /data/logs", "valueFrom: {configMapKeyRef: {name: a, key: b}}"),
        replacing("{name: data, mountPath: /data}", "{name: other, mountPath: /data}"),
        replacing("Mounts:\n", "Mounts:\n        - {name: other, mountPath: /mnt/shared/config}\n"),
        with_field("envFrom: [{configMapRef: {name: a}}]"),
        with_field("envFrom: [{secretRef: {name: a}}]"),
        with_field("command: [/start]"),
    ]);
    for (name, safe, _) in FACTS {
        let old = format!("{}, value: {safe}", variable(name));
        for source in ["valueFrom: {secretKeyRef: {name: a, key: b}}", "value: $(OTHER)"] {
            ways.push(replacing(&old, &format!("{}, {source}", variable(name))));
        }
    }
    ways
}

fn in_strimzi() -> Vec<Hiding> {
    let mut ways = by_kustomize("kafka.yaml, topics.yaml");
    ways.extend([
        replacing("    version: 4.1.0\n", ""),
        replacing("kind: Kafka\n", "kind: Other\n"),
        replacing("kind: KafkaNodePool", "kind: Other"),
        replacing("[broker, controller]", "[broker]"),
        replacing("name: orders", "name: orders, annotations: {strimzi.io/managed: 'false'}"),
    ]);
    ways
}

fn in_terraform() -> Vec<Hiding> {
    let same = || replacing("resource", "resource");
    let mut ways = vec![
        replacing("\"4.1.0\"", "var.release"),
        replacing("replication_factor = 3", "replication_factor = data.a.b"),
        replacing("config = {", "config = var.config\nother = {"),
        replacing("server_properties = ", "server_properties = file(\"a\")\nother = "),
        replacing("aws_msk_configuration.c.latest", "aws_msk_configuration.other.latest"),
        replacing("aws_msk_configuration.c.latest_revision", "aws_msk_configuration.c.arn"),
        replacing("\"aws_msk_cluster\" \"k\"", "\"other\" \"k\""),
        same().beside("override.tf", ""),
        same().beside("a.auto.tfvars.json", "{}"),
        same().beside("prod.tfvars", "n = 1"),
        same().beside("topics.tf", "module \"topics\" {}"),
    ];
    for (name, safe, _) in FACTS {
        ways.push(replacing(&format!("{name}={safe}"), &format!("{name}=${{var.n}}")));
    }
    ways
}

fn ways_to_hide(format: Format) -> Vec<Hiding> {
    match format {
        Format::StatefulSet => in_stateful_set(),
        Format::Strimzi => in_strimzi(),
        Format::Terraform => in_terraform(),
        Format::Properties => {
            let mut ways = vec![replacing("log.dirs=/data\n", "")];
            ways.extend(FACTS.map(|(name, safe, _)| {
                replacing(&format!("{name}={safe}"), &format!("{name}=${{env:N}}"))
            }));
            ways
        }
        Format::EnvironmentFile => {
            let mut ways =
                vec![replacing("KAFKA_NODE_ID=1", "KAFKA_NODE_ID=1\nKAFKA_PROCESS_ROLES=broker")];
            ways.extend(FACTS.map(|(name, safe, _)| {
                replacing(&format!("{}={safe}", variable(name)), &format!("{}=$N", variable(name)))
            }));
            ways
        }
        Format::Description => vec![
            replacing("PartitionCount: 1", "PartitionCount: 2"),
            replacing("\tElr: ", ""),
            replacing("\tIsr: 1,2,3", ""),
            replacing("\tConfigs: min.insync.replicas=2,unclean.leader.election.enable=false,", ""),
        ],
        Format::Log => vec![
            replacing(
                "kafka-2  | \tunclean.leader.election.enable = false\n\
                 kafka-2  |  (kafka.server.KafkaConfig)\n",
                "",
            ),
            replacing("log.dirs = /data", "log.dirs = /tmp/data"),
            replacing("[2] INFO", "Created log with properties {min.insync.replicas=1}\n[2] INFO"),
        ],
        _ => in_compose(format),
    }
}

/// Tries about one way in `one_in`.
fn assert_never_safe(seed: u64, one_in: usize) {
    let mut dice = Dice::new(seed);
    for format in FORMATS {
        let files = Deployment::safe(format).files();
        assert_eq!(answer(&files)["verdict"], "safe", "{format:?}");

        let ways = ways_to_hide(format);
        let first = dice.pick(&(0..one_in.min(ways.len())).collect::<Vec<_>>());
        for way in ways.iter().skip(first).step_by(one_in) {
            let hidden = way.applied(files.clone(), &mut dice);
            let (new, others) = (&way.new, &way.others);
            assert_ne!(answer(&hidden)["verdict"], "safe", "{format:?}: {new:?} with {others:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_hidden_fact_is_never_safe() {
    assert_never_safe(0, 40);
}

#[test]
#[ignore = "slow"]
fn no_hidden_fact_is_ever_safe() {
    assert_never_safe(1, 1);
}
