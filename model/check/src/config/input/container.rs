//! Reads a container of Compose or Kubernetes: whether it runs a broker, and with which settings.
//!
//! A later source of settings overrides an earlier one: a mounted file, then the environment
//! variables, then `--override` in the command.

use std::collections::BTreeMap;

use klog_settings::quoting;

use super::command::{self, Resolve, START};
use super::tree::{Node, Place};
use super::{properties, release, unread};
use crate::config::quoting::quoted;
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources, Stated};

/// Settings that only a broker or a controller has.
pub const OF_BROKERS: [&str; 10] = [
    "node.id",
    "broker.id",
    "process.roles",
    "listeners",
    "advertised.listeners",
    "zookeeper.connect",
    "min.insync.replicas",
    "default.replication.factor",
    "unclean.leader.election.enable",
    "log.flush.interval.messages",
];

/// The ends of the folders from which the known images read `server.properties`.
const SETTINGS_FOLDERS: [&str; 6] = [
    "/mnt/shared",
    "/mnt/shared/config",
    "/etc/kafka",
    "/etc/kafka/kraft",
    "kafka/config",
    "config/kraft",
];

/// Settings by their dotted names.
pub type Named = BTreeMap<String, Stated>;

pub struct Container<'a> {
    pub name: &'a str,
    pub place: &'a Place,
    pub image: Option<Stated>,
    /// The fields that replace the image's program and its arguments, in that order.
    pub commands: Vec<&'a Node>,
    /// Replaces the variables in an argument of the command.
    pub resolve: Resolve<'a>,
    pub variables: Vec<(String, Stated)>,
    /// The settings in a mounted file. Variables override them.
    pub mounted: Named,
}

/// A container image that is known to run a broker.
struct Image {
    /// The prefix of the environment variables that the image converts to settings.
    prefix: &'static str,
    release: Option<String>,
    /// Whether its own settings give the offsets topic one replica.
    is_for_one_broker: bool,
    /// Where it keeps the logs if no setting names a folder.
    log_folder: Option<&'static str>,
}

impl Container<'_> {
    /// Adds what the container sets. Returns its settings if it runs a broker or a controller.
    pub fn read(&self, sources: &mut Sources) -> Result<Option<Named>, String> {
        let image = self.image.as_ref().and_then(|reference| image(reference.exposed()?));
        let mut settings = self.settings(sources, image.as_ref());

        let mentions = |part| self.commands.iter().any(|command| command.mentions(part));
        // A broker's image is also used to run tools, such as `kafka-topics`. It runs a broker only
        // if it has no other command, or one that merely overrides settings.
        let runs_image_program = self.commands.is_empty() || mentions("--override");
        let is_broker = (image.is_some() && runs_image_program)
            || mentions(START)
            || OF_BROKERS.iter().any(|name| settings.contains_key(*name));
        for command in &self.commands {
            self.warn_of_command(sources, command, is_broker);
        }
        if !is_broker {
            for (name, stated) in &settings {
                unread::pair(sources, name, stated);
            }
            return Ok(None);
        }

        settings.extend(command::overrides(sources, &self.commands, self.resolve));
        if let Some(reference) = &self.image {
            add_release(sources, reference);
            // A mounted file would replace the image's own settings.
            if image.is_some_and(|image| image.is_for_one_broker) && self.mounted.is_empty() {
                let default =
                    Stated::new("1", &format!("{}, the image's default", reference.place));
                settings.entry("offsets.topic.replication.factor".to_owned()).or_insert(default);
            }
        }

        let pairs = settings.clone().into_iter().collect();
        properties::add_node(sources, self.name, &self.place.file, pairs)?;
        Ok(Some(settings))
    }

    /// Converts the variables to settings, as the image does.
    fn settings(&self, sources: &mut Sources, image: Option<&Image>) -> Named {
        let mut settings = self.mounted.clone();
        for (variable, stated) in self.variables.iter().cloned() {
            let key = Key::of(&variable).map(|(key, _)| key);
            let prefix =
                ["KAFKA_CFG_", "KAFKA_"].into_iter().find(|start| variable.starts_with(start));
            let unprefixed = &variable[prefix.map_or(0, str::len)..];
            // An image ignores a variable that lacks its own prefix.
            let missing_prefix =
                image.map(|image| image.prefix).filter(|expected| Some(*expected) != prefix);

            // `key` is set for the few settings that the analysis varies. `acks` is a producer's,
            // so it counts in any container.
            if key == Some(Key::Acks) {
                sources.add_named(&Scope::Producer(quoting::name(self.name)), &variable, stated);
            } else if variable == "KAFKA_CREATE_TOPICS" {
                self.add_topics(sources, &stated);
            } else if key.is_some()
                && let Some(expected) = missing_prefix
            {
                sources.ignore(&stated.place, Some(&format!("{expected}{}", quoted(unprefixed))));
            } else if prefix.is_none() {
                unread::pair(sources, &variable, &stated);
            } else if stated.exposed() != Some("ignored") {
                // By convention, `ignored` is the broker id of a service that uses a broker's image
                // only to run a tool.
                settings.insert(unprefixed.to_lowercase().replace('_', "."), stated);
            }
        }
        settings
    }

    /// Adds the topics that wurstmeister's image creates, as in `orders:8:3,audit:1:1:compact`.
    fn add_topics(&self, sources: &mut Sources, stated: &Stated) {
        let place = &stated.place;
        let list = stated.exposed().unwrap_or("?");
        for item in list.split([',', ' ', '\n']).filter(|item| !item.is_empty()) {
            let fields: Vec<&str> = item.trim_matches(['"', '\'']).split(':').collect();
            let ([name, _, replicas] | [name, _, replicas, _]) = fields[..] else {
                return self.warn_of_topics(sources, place);
            };
            let scope = Scope::Topic(quoting::name(name));
            sources.add(&scope, Key::Replicas, Rank::FirstName, Stated::new(replicas, place));
        }
    }

    fn warn_of_command(&self, sources: &mut Sources, command: &Node, is_broker: bool) {
        let place = &command.place;
        if command.mentions("kafka-topics") && command.mentions("--create") {
            self.warn_of_topics(sources, &place.to_string());
        } else if !is_broker {
            unread::node(sources, command);
        }
    }

    fn warn_of_topics(&self, sources: &mut Sources, place: &str) {
        let name = quoted(self.name);
        sources.warn(format!(
            "{place}: the topics that {name} creates are not read; add kafka-topics --describe"
        ));
    }
}

/// Adds the release that a broker's image has, or the reason why it is not known.
pub fn add_release(sources: &mut Sources, stated: &Stated) {
    let Stated { value, place } = stated;
    let reference = stated.exposed().unwrap_or_default();
    let why = match image(reference).map(|image| image.release) {
        Some(Some(release)) => return sources.releases.push(Stated::new(&release, place)),
        _ if value.is_err() || reference.contains(['$', '{']) => {
            "this image or its tag is unresolved"
        }
        Some(None) => "this image has no tag with a known major and minor version",
        None => "this image is not known",
    };
    sources.unknown_release.get_or_insert_with(|| format!("{place}: {why}"));
}

/// Whether a broker may read its settings from what is mounted at this path.
pub fn holds_settings(path: &str) -> bool {
    let path = path.trim_end_matches('/');
    let file = path.rsplit('/').next().unwrap_or(path);
    let is_of_others = ["log4j", "client", "tools", "meta"].iter().any(|word| file.contains(word));
    SETTINGS_FOLDERS.iter().any(|folder| path.ends_with(folder))
        || (file.contains(".properties") && !is_of_others)
}

pub fn is_image_of_broker(reference: &str) -> bool {
    image(reference).is_some()
}

pub fn log_folder_of(reference: &str) -> Option<&str> {
    image(reference)?.log_folder
}

/// Recognizes a reference such as `docker.io/apache/kafka:4.1.0@sha256:…`.
fn image(reference: &str) -> Option<Image> {
    let mut path = reference.split('@').next()?.rsplit('/');
    let last = path.next()?;
    let owner = path.next()?;
    let (name, tag) = last.split_once(':').unwrap_or((last, ""));
    let release_after =
        |part| tag.split_once(part).and_then(|(_, version)| release::of_apache(version));

    let release = match (owner, name) {
        ("apache", "kafka" | "kafka-native") | ("bitnami" | "bitnamilegacy", "kafka") => {
            release::of_apache(tag)
        }
        // The tag starts with the Scala version.
        ("wurstmeister", "kafka") => release_after("-"),
        ("strimzi", "kafka") => release_after("-kafka-"),
        ("confluentinc", "cp-kafka" | "cp-server" | "cp-enterprise-kafka" | "confluent-local") => {
            release::of_confluent(tag)
        }
        _ => return None,
    };

    let prefix = if owner.starts_with("bitnami") { "KAFKA_CFG_" } else { "KAFKA_" };
    let is_for_one_broker =
        owner.starts_with("bitnami") || owner == "wurstmeister" || name == "confluent-local";
    let log_folder = match owner {
        "apache" => Some("/tmp/kafka-logs"),
        "bitnami" | "bitnamilegacy" => Some("/bitnami/kafka/data"),
        "confluentinc" if name.starts_with("cp-") => Some("/var/lib/kafka/data"),
        "wurstmeister" => Some("/kafka/kafka-logs"),
        _ => None,
    };
    Some(Image { prefix, release, is_for_one_broker, log_folder })
}
