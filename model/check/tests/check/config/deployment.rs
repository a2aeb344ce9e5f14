//! Generates a cluster's settings from a seed, and writes them in each format that is read.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;

use klog_support::{binary, installed};
use levelwise::fingerprint::of_value;
use serde_json::Value;

/// Texts by their file names.
pub type Files = BTreeMap<String, String>;

pub const REPLICAS: &str = "default.replication.factor";
pub const MIN_ISR: &str = "min.insync.replicas";
pub const UNCLEAN: &str = "unclean.leader.election.enable";
pub const OFFSETS: &str = "offsets.topic.replication.factor";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Properties,
    EnvironmentFile,
    Apache,
    Confluent,
    Bitnami,
    MountedFile,
    Overrides,
    StatefulSet,
    Strimzi,
    Terraform,
    Description,
    Log,
}

pub const FORMATS: [Format; 12] = [
    Format::Properties,
    Format::EnvironmentFile,
    Format::Apache,
    Format::Confluent,
    Format::Bitnami,
    Format::MountedFile,
    Format::Overrides,
    Format::StatefulSet,
    Format::Strimzi,
    Format::Terraform,
    Format::Description,
    Format::Log,
];

/// A setting that is left out has its default.
pub type Settings = BTreeMap<&'static str, &'static str>;

#[derive(Clone, Debug)]
pub struct Deployment {
    pub format: Format,
    pub brokers: usize,
    pub release: &'static str,
    pub settings: Settings,
    pub is_persistent: bool,
    /// Each topic's name, with its replicas under [`REPLICAS`].
    pub topics: Vec<(&'static str, Settings)>,
    pub acks: &'static str,
}

pub struct Dice {
    seed: u64,
    throws: u64,
}

impl Dice {
    pub fn new(seed: u64) -> Self {
        Self { seed, throws: 0 }
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        self.throws += 1;
        choices[of_value(&self.throws, self.seed) as usize % choices.len()]
    }

    fn settings(&mut self, names: &[&'static str]) -> Settings {
        let mut value = |name| match name {
            MIN_ISR => self.pick(&["", "1", "2", "2"]),
            UNCLEAN => self.pick(&["", "", "true", "false"]),
            _ => self.pick(&["", "1", "2", "3", "3"]),
        };
        names.iter().map(|name| (*name, value(*name))).filter(|(_, set)| !set.is_empty()).collect()
    }
}

impl Deployment {
    pub fn safe(format: Format) -> Self {
        let of_topic = Settings::from([(REPLICAS, "3"), (MIN_ISR, "2"), (UNCLEAN, "false")]);
        let mut settings = of_topic.clone();
        settings.insert(OFFSETS, "3");
        Self {
            format,
            brokers: 3,
            release: "4.1.0",
            settings,
            is_persistent: true,
            topics: vec![("orders", of_topic)],
            acks: "all",
        }
    }

    pub fn random(format: Format, seed: u64) -> Self {
        let mut dice = Dice::new(seed * 100 + format as u64);
        let names = &["orders", "audit", "clicks"][..dice.pick(&[1, 2, 3])];
        let mut deployment = Self {
            format,
            brokers: dice.pick(&[1, 2, 3, 3, 4]),
            release: dice.pick(&["3.6.1", "3.8.1", "3.9.1", "4.0.0", "4.1.0", "4.1.0", "4.2.0"]),
            settings: dice.settings(&[REPLICAS, MIN_ISR, UNCLEAN, OFFSETS]),
            is_persistent: dice.pick(&[true, true, false]),
            topics: Vec::new(),
            acks: dice.pick(&["all", "all", "1", "0"]),
        };
        for name in names {
            deployment.topics.push((name, dice.settings(&[REPLICAS, MIN_ISR, UNCLEAN])));
        }

        // What is not set in a file that a command names cannot be known.
        if format == Format::Overrides {
            deployment.settings =
                Self::safe(format).settings.into_iter().chain(deployment.settings).collect();
        }
        deployment
    }

    /// Returns the value of a broker's setting, from the documentation of each image and service.
    fn value(&self, name: &str) -> &'static str {
        self.settings.get(name).unwrap_or(&match (self.format, name) {
            (Format::Bitnami, OFFSETS) => "1",
            (Format::Terraform, REPLICAS) | (_, OFFSETS) => "3",
            (Format::Terraform, MIN_ISR) => "2",
            (Format::Terraform, UNCLEAN) => "true",
            (_, UNCLEAN) => "false",
            _ => "1",
        })
    }

    /// Judges what the files of this format show, without any search.
    pub fn is_safe(&self) -> bool {
        let is_safe = |own: &Settings| {
            let value = |name| own.get(name).copied().unwrap_or(self.value(name));
            (value(REPLICAS), value(MIN_ISR), value(UNCLEAN)) == ("3", "2", "false")
        };
        let defaults = is_safe(&Settings::new()) && self.value(OFFSETS) == "3";
        let topics = self.topics.iter().all(|(_, own)| is_safe(own));
        let release = self.release >= "4.1";
        let cluster = release && self.brokers >= 3;

        match self.format {
            Format::Properties | Format::EnvironmentFile => defaults && self.acks == "all",
            Format::Description => topics,
            Format::Log => defaults && release,
            Format::StatefulSet => defaults && cluster && self.is_persistent,
            Format::Terraform => {
                let offsets = is_safe(&[(REPLICAS, self.value(OFFSETS))].into());
                offsets && topics && cluster
            }
            _ => defaults && topics && cluster && self.is_persistent && self.acks == "all",
        }
    }

    pub fn files(&self) -> Files {
        let mut files = Files::new();
        let mut add = |name: &str, text: String| files.insert(name.to_owned(), text);
        let properties = lines(&self.settings, |name, value| format!("{name}={value}"));
        let node = |id| format!("node.id={id}\nlog.dirs=/data\n{properties}");

        match self.format {
            Format::Properties => {
                for id in 1..=self.brokers {
                    add(&format!("{id}.properties"), node(id));
                }
                add("producer.properties", format!("acks={}\n", self.acks))
            }
            Format::EnvironmentFile => {
                let settings =
                    lines(&self.settings, |name, value| format!("{}={value}", variable(name)));
                add("kafka.env", format!("KAFKA_NODE_ID=1\n{settings}"));
                add("app.yaml", format!("spring.kafka.producer:\n  acks: {}\n", self.acks))
            }
            Format::MountedFile => {
                add("server.properties", format!("log.dirs=/bitnami/kafka/data\n{properties}"));
                add("compose.yaml", self.compose())
            }
            Format::Apache | Format::Confluent | Format::Bitnami | Format::Overrides => {
                add("compose.yaml", self.compose())
            }
            Format::StatefulSet => add("set.yaml", self.stateful_set()),
            Format::Strimzi => {
                add("topics.yaml", self.strimzis_topics());
                add("kafka.yaml", self.strimzi())
            }
            Format::Terraform => add("main.tf", self.terraform()),
            Format::Description => add("topics.txt", self.description()),
            Format::Log => add("kafka.log", self.log()),
        };
        files
    }

    fn compose(&self) -> String {
        let (image, prefix, folder) = match self.format {
            Format::Confluent => {
                let release = self.release.replacen("4.", "8.", 1).replacen("3.", "7.", 1);
                (format!("confluentinc/cp-kafka:{release}"), "KAFKA_", "/var/lib/kafka/data")
            }
            Format::Bitnami | Format::MountedFile => {
                (format!("bitnami/kafka:{}", self.release), "KAFKA_CFG_", "/bitnami/kafka")
            }
            _ => (format!("apache/kafka:{}", self.release), "KAFKA_", "/tmp/kafka-logs"),
        };

        let mut text = "volumes: {kafka-1: , kafka-2: , kafka-3: , kafka-4: }\n".to_owned();
        text += "services:\n  app:\n    image: shop\n    environment:\n";
        writeln!(text, "      APP_KAFKA_URL: kafka-1\n      KAFKA_PRODUCER_ACKS: {}", self.acks)
            .unwrap();
        writeln!(text, "  init:\n    image: {image}\n    command:\n      - sh\n      - -c")
            .unwrap();
        let create = |(name, own): &(&str, Settings)| {
            let options = lines(own, |name, value| match name {
                REPLICAS => format!("--replication-factor {value}"),
                _ => format!("--config {name}={value}"),
            });
            format!("kafka-topics --create --topic {name} {};", options.replace('\n', " "))
        };
        writeln!(text, "      - {}", self.topics.iter().map(create).collect::<String>()).unwrap();

        for id in 1..=self.brokers {
            writeln!(text, "  kafka-{id}:\n    image: {image}\n    environment:").unwrap();
            writeln!(text, "      {prefix}NODE_ID: {id}").unwrap();
            writeln!(text, "      {prefix}PROCESS_ROLES: broker,controller").unwrap();
            if self.format == Format::Overrides {
                text += "    command:\n      - kafka-server-start.sh\n      - server.properties\n";
                writeln!(text, "      - --override=log.dirs={folder}").unwrap();
                text += &lines(&self.settings, |name, value| {
                    format!("      - --override={name}={value}")
                });
            } else if self.format != Format::MountedFile {
                let line = |name: &str, value: &str| {
                    format!("      {}: {value}", variable(name).replace("KAFKA_", prefix))
                };
                text += &lines(&self.settings, line);
            }

            text += "    volumes:\n      - ./secrets:/etc/kafka/secrets\n";
            if self.format == Format::MountedFile {
                text += "      - ./server.properties:/bitnami/kafka/config/server.properties\n";
            }
            if self.is_persistent {
                writeln!(text, "      - kafka-{id}:{folder}").unwrap();
            }
        }
        text
    }

    fn stateful_set(&self) -> String {
        let Self { brokers, release, .. } = self;
        let entry = |name: &str, value: &str| {
            format!("        - {{name: {}, value: {value}}}", variable(name))
        };
        let mount =
            if self.is_persistent { "        - {name: data, mountPath: /data}\n" } else { "" };
        format!(
            "kind: StatefulSet\nmetadata: {{name: kafka}}\nspec:\n  replicas: {brokers}\n  \
             volumeClaimTemplates: [{{metadata: {{name: data}}}}]\n  template:\n    spec:\n      \
             containers:\n      - name: kafka\n        image: apache/kafka:{release}\n        \
             env:\n        - {{name: KAFKA_LOG_DIRS, value: /data/logs}}\n{}        \
             volumeMounts:\n{mount}",
            lines(&self.settings, entry)
        )
    }

    fn strimzi(&self) -> String {
        let Self { brokers, release, acks, .. } = self;
        let storage = if self.is_persistent { "persistent-claim" } else { "ephemeral" };
        format!(
            "kind: Kafka\nspec:\n  kafka:\n    version: {release}\n    config:\n      \
             num.partitions: 3\n{}---\nkind: KafkaNodePool\nspec:\n  replicas: {brokers}\n  \
             roles: [broker, controller]\n  storage: {{type: {storage}}}\n---\nkind: KafkaBridge\n\
             spec:\n  producer:\n    config:\n      acks: {acks}\n",
            lines(&self.settings, |name, value| format!("      {name}: {value}"))
        )
    }

    fn strimzis_topics(&self) -> String {
        let mut text = String::new();
        for (name, own) in &self.topics {
            writeln!(text, "---\nkind: KafkaTopic\nmetadata: {{name: {name}}}\nspec:\n  config:")
                .unwrap();
            // The replicas sort first, but come after the map.
            for (name, value) in own.iter().rev() {
                let key =
                    if *name == REPLICAS { "replicas".to_owned() } else { format!("  {name}") };
                writeln!(text, "  {key}: {value}").unwrap();
            }
        }
        text
    }

    fn terraform(&self) -> String {
        let Self { brokers, release, .. } = self;
        let mut text = format!(
            "resource \"aws_msk_cluster\" \"k\" {{\n  kafka_version = \"{release}\"\n  \
             number_of_broker_nodes = {brokers}\n  \
             broker_node_group_info {{ client_subnets = [a.id, b.id, c.id] }}\n  \
             configuration_info {{ revision = aws_msk_configuration.c.latest_revision }}\n}}\n\
             resource \"aws_msk_configuration\" \"c\" {{\n  server_properties = <<E\n{}E\n}}\n",
            lines(&self.settings, |name, value| format!("{name}={value}"))
        );
        for (name, own) in &self.topics {
            writeln!(
                text,
                "resource \"kafka_topic\" \"{name}\" {{\n  name = \"{name}\"\n  config = {{"
            )
            .unwrap();
            for (name, value) in own.iter().filter(|(name, _)| **name != REPLICAS) {
                writeln!(text, "    \"{name}\" = {value}").unwrap();
            }
            let replicas = own.get(REPLICAS).unwrap_or(&"-1");
            writeln!(text, "  }}\n  replication_factor = {replicas}\n}}").unwrap();
        }
        text
    }

    fn description(&self) -> String {
        let mut text = String::new();
        for (name, own) in &self.topics {
            let mut all = self.settings.clone();
            all.extend(own);
            all.remove(OFFSETS);
            let replicas: usize = all.remove(REPLICAS).unwrap_or("1").parse().unwrap();

            let configs = lines(&all, |name, value| format!("{name}={value}")).replace('\n', ",");
            let ids = ["1", "2", "3"][..replicas].join(",");
            writeln!(
                text,
                "Topic: {name}\tPartitionCount: 1\tReplicationFactor: {replicas}\t\
                 Configs: {configs}\n\
                 \tTopic: {name}\tPartition: 0\tLeader: 1\tReplicas: {ids}\tIsr: {ids}\tElr: "
            )
            .unwrap();
        }
        text
    }

    fn log(&self) -> String {
        let mut text = String::new();
        for id in 1..=self.brokers {
            let mut log =
                format!("[1] INFO KafkaConfig values: \n\tnode.id = {id}\n\tlog.dirs = /data\n");
            for name in [REPLICAS, MIN_ISR, OFFSETS, UNCLEAN] {
                writeln!(log, "\t{name} = {}", self.value(name)).unwrap();
            }
            writeln!(log, " (kafka.server.KafkaConfig)\n[2] INFO Kafka version: {}", self.release)
                .unwrap();
            log.lines().for_each(|line| writeln!(text, "kafka-{id}  | {line}").unwrap());
        }
        text
    }
}

pub fn variable(name: &str) -> String {
    format!("KAFKA_{}", name.to_uppercase().replace('.', "_"))
}

fn lines(settings: &Settings, line: impl Fn(&str, &str) -> String) -> String {
    settings.iter().map(|(name, value)| line(name, value) + "\n").collect()
}

/// Runs `check config` on a folder with these files. Returns its JSON, or `Null` if it refuses
/// them.
pub fn answer<T: AsRef<[u8]>>(files: &BTreeMap<String, T>) -> Value {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(folder.path().join(name), text).unwrap();
    }

    let line = "config . --format json --failures 1 --max-states 2000 --threads 1";
    let mut check = installed(binary("check"));
    let output = check.current_dir(&folder).args(line.split(' ')).output().unwrap();
    assert!(matches!(output.status.code(), Some(0 | 2)), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}
