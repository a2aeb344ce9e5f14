//! Reads a container of Compose or Kubernetes, which may run a node, a tool or a producer.

mod settings;

use std::collections::BTreeMap;
use std::path::Path;

use klog_settings::quoting;

use super::command::{self, Command, START};
use super::disk::Disk;
use super::images::{self, Image, LOG_DIRS, OFFSETS_REPLICAS};
use super::mounts::{self, Lookup, Mount};
use super::shell::{self, Resolve};
use super::tree::{Node, Place};
use super::writers::Reach;
use super::{properties, startup, unread};
use crate::domains::Domain;
use crate::evidence::{Fact, RUNNING};
use crate::quoting::quoted;
use crate::settings::{Key, is_acks};
use crate::sources::{Rank, Scope, Sources, Stated};
use crate::versions::{METADATA, Version, WITHOUT_ZOOKEEPER};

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

/// The variables from which the images take the cluster's id.
const CLUSTER_IDS: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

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
    /// The commands of its hooks and probes.
    pub hooks: Vec<(&'a Node, Reach)>,
    /// Replaces the variables in an argument of the command.
    pub resolve: Resolve<'a>,
    pub variables: Vec<(String, Stated)>,
    /// Why there may be further variables that decide, as `place: cause; remedy`.
    pub unread_variables: Option<String>,
    pub mounts: Vec<Mount>,
    /// The settings in a file from which a script is likely to make the node's own.
    pub template: Vec<(String, Stated)>,
    /// The field that makes all but the mounts read-only, if there is one.
    pub read_only: Option<&'a Node>,
    /// How many such containers run, if that is known.
    pub count: Option<usize>,
    pub counted_at: &'a Place,
    /// The host or the zone to which they are all bound.
    pub domains: Vec<Domain>,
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

    /// Adds what the container sets.
    pub fn read(&self, sources: &mut Sources) -> Result<(), String> {
        if !self.runs_node() {
            self.read_as_helper(sources);
            return Ok(());
        }

        let command = self.read_fields(sources, true);
        let place = self.counted_at.to_string();
        let count = self.count.unwrap_or_else(|| {
            let why = "the number of these nodes is not known; write that number";
            sources.doubt(Fact::Start, format!("{place}: {why}"));
            1
        });
        let settings = self.settings(sources, command, count)?;
        mounts::add_storage(sources, self, &settings);
        let is_zookeeper = self.known_image().is_some_and(|image| image.is_zookeeper);
        let has_role =
            |role| !is_zookeeper && properties::has_role(role, settings.get("process.roles"));

        let nodes = sources.place(&self.name);
        nodes.brokers = if has_role("broker") { count } else { 0 };
        nodes.controllers = if is_zookeeper || has_role("controller") { count } else { 0 };
        nodes.domains.extend(self.domains.iter().cloned());
        let rack = settings.get("broker.rack").and_then(startup::literal);
        nodes.domains.extend(rack.map(|(rack, _)| Domain::Zone(rack.to_owned())));
        if is_zookeeper {
            sources.has_zookeepers_storage |= count > 0;
            return Ok(());
        }

        if has_role("broker") {
            sources.add_brokers(&self.name, self.count.map(|n| n.to_string()).as_deref(), &place);
        }
        if Version::of(&self.release) >= Some(WITHOUT_ZOOKEEPER)
            && !settings.contains_key("process.roles")
            && let Some((_, place)) = settings.get("zookeeper.connect").and_then(startup::literal)
        {
            let why = "Kafka 4 does not start with ZooKeeper; run 3.9 until you have migrated";
            sources.doubt(Fact::Start, format!("{place}: {why}"));
        }
        startup::count_controllers(sources, &settings, count, &place);
        sources.add_release(self.release.clone());
        properties::add_node(sources, &self.name, &self.place.file, settings)
    }

    /// Adds what a container does that runs no node, such as a tool or a producer.
    pub fn read_as_helper(&self, sources: &mut Sources) {
        let Command { scripts, format, .. } = self.read_fields(sources, false);
        self.note_scripts(sources, &scripts);

        // This image may be older than that of the node whose folder it formats.
        if let Some(format) = format.filter(|format| !format.has_version) {
            if self.release.value.is_ok() {
                let release = self.release.clone().written("the image that formats", "", "");
                return sources.add_version(&Scope::All, METADATA, release);
            }
            let why = "the release that formats here is not known; add --release-version";
            sources.doubt(Fact::Setting(Key::Elr), format!("{}: {why}", format.place));
        }
    }

    /// Reads the variables that are no settings of a node, and all commands. Returns the main one.
    fn read_fields(&self, sources: &mut Sources, runs_node: bool) -> Command {
        for (variable, stated) in &self.variables {
            if is_acks(variable) {
                let stated = stated.clone().written(variable, IN_ENVIRONMENT, &self.name);
                sources.add_named(&Scope::Producer(self.name.clone()), variable, stated);
            } else if variable == "KAFKA_CREATE_TOPICS" {
                add_topics(sources, stated);
            } else if runs_node && CLUSTER_IDS.contains(&variable.as_str()) {
                if let Some((id, place)) = startup::literal(stated) {
                    startup::agree(sources, "cluster id", id, place);
                }
            } else if !runs_node || !variable.starts_with("KAFKA_") {
                unread::pair(sources, variable, stated);
            }
        }

        let mut read = |fields: &[&Node], reach| {
            let commands = shell::commands(fields, self.resolve);
            sources.writers.add(&self.mounts, &commands, reach, self.place);
            let script = self.known_image().map(|image| image.script);
            command::read(sources, &commands, script, &self.name)
        };
        for (hook, reach) in &self.hooks {
            read(&[hook], *reach);
        }
        read(&self.commands, if runs_node { Reach::Arguments } else { Reach::Mounts })
    }

    /// A tool or an application may create topics in a script that is mounted for it.
    fn note_scripts(&self, sources: &mut Sources, named: &[String]) {
        let targets = self.mounts.iter().filter_map(|mount| mount.target.as_deref().ok());
        let mounted = targets.filter(|path| shell::is_script(path));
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
