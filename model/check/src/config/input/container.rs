//! Reads a container of Compose or Kubernetes, which may run a node, a tool or a producer.

mod settings;

use std::collections::BTreeMap;
use std::path::Path;

use klog_settings::quoting;

use super::command::{self, Resolve, START};
use super::disk::Disk;
use super::images::{self, Image, LOG_DIRS, OFFSETS_REPLICAS};
use super::mounts::{self, Lookup, Mount};
use super::tree::{Node, Place};
use super::{properties, unread};
use crate::config::evidence::{Fact, RUNNING};
use crate::config::quoting::quoted;
use crate::config::settings::{Key, is_acks};
use crate::config::sources::{Rank, Scope, Sources, Stated};

/// Settings that only a broker or a controller has.
pub const OF_NODES: [&str; 5] =
    ["node.id", "broker.id", "process.roles", "advertised.listeners", "zookeeper.connect"];

/// The settings that are not known if a source that could have them was not read.
const DECIDING: [&str; 5] = [
    "default.replication.factor",
    "min.insync.replicas",
    "unclean.leader.election.enable",
    OFFSETS_REPLICAS,
    LOG_DIRS,
];

const IN_ENVIRONMENT: &str = "in the environment of";

/// Settings by their dotted names.
pub type Named = BTreeMap<String, Stated>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Platform {
    /// Unless it is given one, a container gets a new host name when it is replaced.
    Compose {
        has_hostname: bool,
    },
    Kubernetes,
}

pub struct Container<'a> {
    pub name: String,
    pub place: &'a Place,
    pub platform: Platform,
    /// `None` if the image is built, or not named.
    pub image: Option<String>,
    pub release: Stated,
    /// The fields that replace the image's program and its arguments, in that order.
    pub commands: Vec<&'a Node>,
    /// Replaces the variables in an argument of the command.
    pub resolve: Resolve<'a>,
    pub variables: Vec<(String, Stated)>,
    /// Why there may be further variables that decide, as `place: cause; remedy`.
    pub unread_variables: Option<String>,
    pub mounts: Vec<Mount>,
    /// The settings in a file from which a script is likely to make the node's own.
    pub template: Vec<(String, Stated)>,
    /// Whether several containers run with these same mounts.
    pub is_scaled: bool,
    pub disk: &'a Disk<'a>,
}

impl Container<'_> {
    pub fn known_image(&self) -> Option<&'static Image> {
        images::known(self.image.as_ref()?)
    }

    fn runs(&self, program: &str) -> bool {
        !program.is_empty() && self.commands.iter().any(|command| command.mentions(program))
    }

    /// Returns the value of a setting's variable, under any image's prefix.
    pub fn variable(&self, setting: &str) -> Option<&Stated> {
        let names = ["KAFKA_", "KAFKA_CFG_"].map(|prefix| images::variable(prefix, setting));
        let (_, stated) = self.variables.iter().rfind(|(name, _)| names.contains(name))?;
        // By convention, `ignored` is the broker id of a container that only runs a tool.
        Some(stated).filter(|stated| stated.exposed() != Some("ignored"))
    }

    /// Whether it runs a broker, a controller or ZooKeeper. Their images also run tools.
    pub fn runs_node(&self) -> bool {
        let image = self.known_image();
        if self.runs(START) || image.is_some_and(|image| self.runs(image.script)) {
            return true;
        }

        let has_setting = |name: &str| self.variable(name).is_some();
        let has_id = has_setting("node.id") || has_setting("broker.id");
        if !has_id && command::TOOLS.iter().any(|tool| self.runs(tool)) {
            return false;
        }

        let name = self.name.trim_end_matches(|c: char| !c.is_alphabetic());
        let may_be_kafka = self.image.as_ref().is_none_or(|reference| reference.contains("kafka"))
            || DECIDING.into_iter().any(has_setting);
        OF_NODES.into_iter().any(has_setting)
            || !self.template.is_empty()
            || image.is_some_and(|image| image.is_zookeeper || self.commands.is_empty())
            || (may_be_kafka && ["kafka", "broker"].contains(&name))
    }

    /// Adds what the container sets. Returns its settings if it runs a broker or a controller.
    pub fn read(&self, sources: &mut Sources) -> Result<Option<Named>, String> {
        let runs_node = self.runs_node();
        for (variable, stated) in &self.variables {
            if is_acks(variable) {
                let stated = stated.clone().written(variable, IN_ENVIRONMENT, &self.name);
                sources.add_named(&Scope::Producer(self.name.clone()), variable, stated);
            } else if variable == "KAFKA_CREATE_TOPICS" {
                add_topics(sources, stated);
            } else if !runs_node || !variable.starts_with("KAFKA_") {
                unread::pair(sources, variable, stated);
            }
        }

        let script = self.known_image().map(|image| image.script);
        let command = command::read(sources, &self.commands, script, self.resolve, &self.name);
        mounts::note_removals(sources, &self.mounts, &command);
        if !runs_node {
            self.note_scripts(sources, &command.scripts);
            return Ok(None);
        }

        let settings = self.settings(sources, command)?;
        mounts::add_storage(sources, self, &settings);
        if self.known_image().is_some_and(|image| image.is_zookeeper) {
            sources.has_zookeepers_storage = true;
            return Ok(None);
        }

        sources.add_release(self.release.clone());
        properties::add_node(sources, &self.name, &self.place.file, settings.clone())?;
        Ok(Some(settings))
    }

    /// A tool or an application may create topics in a script that is mounted for it.
    fn note_scripts(&self, sources: &mut Sources, named: &[String]) {
        let targets = self.mounts.iter().filter_map(|mount| mount.target.as_deref().ok());
        let mounted = targets.filter(|path| command::is_shell_script(path));
        for script in named.iter().map(Path::new).chain(mounted) {
            match mounts::file(self, script) {
                Lookup::Found { file, text, .. } => unread::text(sources, &file, &text),
                Lookup::Unknown(_) if self.known_image().is_some() => {
                    let why = "a script of this container was not found, and may create topics";
                    sources.doubt(Fact::Topics, format!("{}: {why}; {RUNNING}", self.place));
                }
                Lookup::Unknown(_) | Lookup::Absent => {}
            }
        }
    }
}

/// Adds the topics that wurstmeister's image creates, as in `orders:8:3,audit:1:1:compact`.
fn add_topics(sources: &mut Sources, stated: &Stated) {
    let place = &stated.place;
    let list = stated.exposed().unwrap_or("?");
    for item in list.split([',', ' ', '\n']).filter(|item| !item.is_empty()) {
        let fields: Vec<&str> = item.trim_matches(['"', '\'']).split(':').collect();
        let ([name, _, replicas] | [name, _, replicas, _]) = fields[..] else {
            let why = format!("{place}: these topics cannot be read; {RUNNING}");
            return sources.doubt(Fact::Topics, why);
        };

        let name = quoting::name(name);
        let how = "in KAFKA_CREATE_TOPICS for";
        let replicas = Stated::new(replicas, place).written("replicas", how, &quoted(&name));
        sources.add(&Scope::Topic(name), Key::Replicas, Rank::FirstName, replicas);
    }
}

/// Returns the release of Kafka in an image, or the reason why it is not known.
pub fn release_of(image: &Stated) -> Stated {
    let place = &image.place;
    match image.exposed().map(images::release) {
        Some(Ok(release)) => Stated::new(&release, place),
        Some(Err(why)) => Stated::unknown(format!("{place}: {why}"), place),
        None => image.clone(),
    }
}
