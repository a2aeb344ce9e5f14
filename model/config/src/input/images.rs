//! What each known container image does with variables, files and folders.
//!
//! docs/configurations.md names the scripts from which each row is taken.

use crate::is_setting_of_brokers;
use crate::settings::{Key, letters};

pub struct Image {
    /// The last parts of its reference. An image may be mirrored under any registry.
    names: &'static [&'static str],
    pub is_zookeeper: bool,
    /// Finds the release of Kafka in a tag.
    release: fn(&str) -> Option<String>,
    /// The script that turns variables into settings, and then starts the node.
    pub script: &'static str,
    /// The prefix of the variables that become settings.
    pub prefix: Option<&'static str>,
    /// Whether a shell reads them, to which a name with a dot or a dash is no variable.
    is_read_by_shell: bool,
    /// Further variables, each with its setting. They override those with the prefix.
    pub aliases: &'static [(&'static str, &'static str)],
    /// The settings in which it differs from Kafka's defaults.
    pub defaults: &'static [(&'static str, &'static str)],
    /// The file from which it takes settings, if one is mounted there.
    pub file: Option<&'static str>,
    /// Whether that file replaces the variables. Otherwise they override it.
    pub file_replaces_variables: bool,
    /// The paths at which a mount can change the settings in some other way.
    pub own_files: &'static [&'static str],
    /// The variables that can do so.
    pub hooks: &'static [&'static str],
    /// The folder to which the script writes the settings.
    pub writes: Option<&'static str>,
    /// The folders that the image declares as volumes. Each gets a new, empty one that hides
    /// whatever is mounted above it. The first is meant for the data.
    pub volumes: &'static [&'static str],
}

pub const LOG_DIRS: &str = "log.dirs";
pub const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";
/// ZooKeeper's folders for its snapshots and for its log.
pub const ZOOKEEPERS_FOLDERS: [&str; 2] = ["dataDir", "dataLogDir"];

const PLAIN: Image = Image {
    names: &[],
    is_zookeeper: false,
    release: of_apache,
    script: "",
    prefix: Some("KAFKA_"),
    is_read_by_shell: false,
    aliases: &[],
    defaults: &[],
    file: None,
    file_replaces_variables: false,
    own_files: &[],
    hooks: &[],
    writes: None,
    volumes: &[],
};

const APACHE: Image = Image {
    names: &["apache/kafka"],
    script: "/etc/kafka/docker/run",
    file: Some("/mnt/shared/config/server.properties"),
    own_files: &["/etc/kafka/docker", "/opt/kafka/config/server.properties"],
    writes: Some("/opt/kafka/config"),
    volumes: &["/var/lib/kafka/data"],
    ..PLAIN
};

const CONFLUENT: Image = Image {
    names: &["confluentinc/cp-kafka", "confluentinc/cp-server", "confluentinc/cp-enterprise-kafka"],
    release: of_confluent,
    script: "/etc/confluent/docker/run",
    defaults: &[(LOG_DIRS, "/var/lib/kafka/data")],
    own_files: &["/etc/confluent/docker", "/etc/kafka/kafka.properties"],
    writes: Some("/etc/kafka"),
    volumes: &["/var/lib/kafka/data"],
    ..PLAIN
};

pub const BITNAMI: Image = Image {
    names: &["bitnami/kafka", "bitnamilegacy/kafka"],
    script: "/opt/bitnami/scripts/kafka/run.sh",
    prefix: Some("KAFKA_CFG_"),
    is_read_by_shell: true,
    aliases: &[
        ("KAFKA_ADVERTISED_LISTENERS", "advertised.listeners"),
        ("KAFKA_AUTO_CREATE_TOPICS_ENABLE", "auto.create.topics.enable"),
        ("KAFKA_BROKER_ID", "broker.id"),
        ("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", "controller.quorum.bootstrap.servers"),
        ("KAFKA_DEFAULT_REPLICATION_FACTOR", "default.replication.factor"),
        ("KAFKA_LISTENERS", "listeners"),
        ("KAFKA_LOGS_DIRS", LOG_DIRS),
        ("KAFKA_LOG_DIRS", LOG_DIRS),
        ("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "log.flush.interval.messages"),
        ("KAFKA_LOG_MESSAGE_FORMAT_VERSION", "log.message.format.version"),
        ("KAFKA_NODE_ID", "node.id"),
        ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", OFFSETS_REPLICAS),
        ("KAFKA_PROCESS_ROLES", "process.roles"),
        ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "transaction.state.log.min.isr"),
        (
            "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR",
            "transaction.state.log.replication.factor",
        ),
        ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper.connect"),
    ],
    defaults: &[(LOG_DIRS, "/bitnami/kafka/data"), (OFFSETS_REPLICAS, "1")],
    file: Some("/bitnami/kafka/config/server.properties"),
    file_replaces_variables: true,
    own_files: &[
        "/opt/bitnami/kafka/config/server.properties",
        "/opt/bitnami/kafka/config/server.properties.original",
        "/opt/bitnami/kafka/conf/server.properties",
        "/opt/bitnami/scripts",
        "/docker-entrypoint-initdb.d",
    ],
    hooks: &["KAFKA_MOUNTED_CONF_DIR", "KAFKA_EXTRA_FLAGS"],
    writes: Some("/opt/bitnami/kafka/config"),
    ..PLAIN
};

const ZOOKEEPER: Image = Image { is_zookeeper: true, prefix: None, ..PLAIN };

const IMAGES: [Image; 11] = [
    APACHE,
    Image { names: &["apache/kafka-native"], volumes: &[], ..APACHE },
    CONFLUENT,
    Image {
        names: &["confluentinc/confluent-local"],
        defaults: &[(LOG_DIRS, "/tmp/kraft-combined-logs"), (OFFSETS_REPLICAS, "1")],
        ..CONFLUENT
    },
    BITNAMI,
    Image {
        names: &["wurstmeister/kafka"],
        // The tag starts with the version of Scala.
        release: |tag| of_apache(tag.split_once('-')?.1),
        script: "start-kafka.sh",
        defaults: &[(LOG_DIRS, "/kafka/kafka-logs-$HOSTNAME"), (OFFSETS_REPLICAS, "1")],
        own_files: &["/opt/kafka/config/server.properties", "/opt/overrides"],
        is_read_by_shell: true,
        hooks: &["CUSTOM_INIT_SCRIPT"],
        writes: Some("/opt/kafka/config"),
        volumes: &["/kafka"],
        ..PLAIN
    },
    // Without its operator, this image has only Kafka's own programs.
    Image {
        names: &["strimzi/kafka"],
        release: |tag| of_apache(tag.split_once("-kafka-")?.1),
        prefix: None,
        ..PLAIN
    },
    Image {
        names: &["library/zookeeper"],
        script: "zkServer.sh",
        aliases: &[("ZOO_DATA_DIR", "dataDir"), ("ZOO_DATA_LOG_DIR", "dataLogDir")],
        defaults: &[("dataDir", "/data"), ("dataLogDir", "/datalog")],
        own_files: &["/conf/zoo.cfg"],
        hooks: &["ZOO_CFG_EXTRA", "ZOO_CONF_DIR"],
        writes: Some("/conf"),
        volumes: &["/data", "/datalog"],
        ..ZOOKEEPER
    },
    Image {
        names: &["confluentinc/cp-zookeeper"],
        script: CONFLUENT.script,
        defaults: &[
            ("dataDir", "/var/lib/zookeeper/data"),
            ("dataLogDir", "/var/lib/zookeeper/log"),
        ],
        own_files: &["/etc/confluent/docker", "/etc/kafka/zookeeper.properties"],
        writes: CONFLUENT.writes,
        volumes: &["/var/lib/zookeeper/data", "/var/lib/zookeeper/log"],
        ..ZOOKEEPER
    },
    Image {
        names: &["bitnami/zookeeper", "bitnamilegacy/zookeeper"],
        script: "/opt/bitnami/scripts/zookeeper/run.sh",
        aliases: &[("ZOO_DATA_LOG_DIR", "dataLogDir")],
        defaults: &[("dataDir", "/bitnami/zookeeper/data")],
        own_files: &["/opt/bitnami/zookeeper/conf/zoo.cfg"],
        writes: Some("/opt/bitnami/zookeeper/conf"),
        ..ZOOKEEPER
    },
    Image {
        names: &["wurstmeister/zookeeper"],
        defaults: &[("dataDir", "/opt/zookeeper-3.4.13/data")],
        own_files: &["/opt/zookeeper-3.4.13/conf/zoo.cfg"],
        volumes: &["/opt/zookeeper-3.4.13/data"],
        ..ZOOKEEPER
    },
];

/// Splits a reference such as `docker.io/apache/kafka:4.1.0@sha256:…` into its name and its tag.
fn name_and_tag(reference: &str) -> (String, &str) {
    let mut path = reference.split('@').next().unwrap_or(reference).rsplit('/');
    let last = path.next().unwrap_or_default();
    let owner = path.next().filter(|owner| *owner != "docker.io").unwrap_or("library");
    let (name, tag) = last.split_once(':').unwrap_or((last, ""));
    (format!("{owner}/{name}"), tag)
}

pub fn known(reference: &str) -> Option<&'static Image> {
    let (name, _) = name_and_tag(reference);
    IMAGES.iter().find(|image| image.names.contains(&name.as_str()))
}

/// Returns the release of Kafka in an image, or why it is not known and what to do.
pub fn release(reference: &str) -> Result<String, &'static str> {
    let (_, tag) = name_and_tag(reference);
    match known(reference) {
        Some(image) => (image.release)(tag)
            .filter(|_| !tag.contains('$'))
            .ok_or("this tag names no release; use a tag with a major and a minor version"),
        None => Err("the release in this image is not known; use a known image"),
    }
}

impl Image {
    /// Returns the setting that a variable becomes, and whether it does so as an alias.
    pub fn setting(&self, variable: &str) -> Option<(String, bool)> {
        match self.aliases.iter().find(|(alias, _)| *alias == variable) {
            Some((_, name)) => Some(((*name).to_owned(), true)),
            None if self.is_read_by_shell && !is_for_shell(variable) => None,
            None => Some((dotted(variable.strip_prefix(self.prefix?)?), false)),
        }
    }
}

/// Whether a shell accepts this as the name of a variable.
pub fn is_for_shell(variable: &str) -> bool {
    variable.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

pub fn dotted(variable: &str) -> String {
    variable.trim().to_lowercase().replace('_', ".")
}

pub fn variable(prefix: &str, setting: &str) -> String {
    format!("{prefix}{}", setting.to_uppercase().replace('.', "_"))
}

/// Whether a setting, or a variable of any image, can change a verdict.
pub fn is_deciding(name: &str) -> bool {
    let name = name.trim();
    let others = [
        "logdirs",
        "logdir",
        "logsdirs",
        "metadatalogdir",
        "processroles",
        "brokerrack",
        "createtopics",
        "zoodatadir",
        "zoodatalogdir",
    ];
    Key::of(name).is_some()
        || is_setting_of_brokers(name)
        || others.contains(&letters(name).as_str())
        || IMAGES.iter().any(|image| image.hooks.contains(&name))
}

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split(['.', '-']).map(|part| part.parse().ok());
    parts.next()?.zip(parts.next()?)
}

/// Drops a suffix such as `-debian-12` or `.x.kraft`. A patch release stays, because it can have
/// a fix.
pub fn of_apache(version: &str) -> Option<String> {
    major_and_minor(version)?;
    let parts = version.split('-').next()?.split('.');
    let numbers: Vec<&str> = parts.take_while(|part| part.parse::<u32>().is_ok()).collect();
    Some(numbers.join("."))
}

/// Returns the release of Kafka in a version of Confluent Platform.
pub fn of_confluent(version: &str) -> Option<String> {
    let (major, minor) = match major_and_minor(version)? {
        // Confluent 3.0 to 3.2 have Kafka 0.10, and 3.3 has 0.11.
        (3, minor) => (0, if minor < 3 { 10 } else { 11 }),
        // 4.x has Kafka 1.x, and 5.x has 2.x.
        (major @ (4 | 5), minor) => (major - 3, minor),
        // 6.0 to 6.2 have Kafka 2.6 to 2.8.
        (6, minor @ ..=2) => (2, minor + 6),
        // 7.x has Kafka 3.x, and 8.x has 4.x.
        (major @ (7 | 8), minor) => (major - 4, minor),
        _ => return None,
    };
    Some(format!("{major}.{minor}"))
}
