//! Passes each Kubernetes resource to its reader, and notes those that are skipped.

use std::collections::{BTreeMap, BTreeSet};

use super::disk::Disk;
use super::operators::{CONFLUENT, Cluster, STRIMZI, add_acks};
use super::stateful_set::{self, CONFIG_MAP, ConfigMaps, KeyRef, SECRET};
use super::tree::Node;
use super::{command, properties, refusal, shell, unread};
use crate::evidence::{Fact, RUNNING};
use crate::quoting::quoted;
use crate::settings::is_acks;
use crate::sources::Sources;

/// What the resources of one file need to know of the other files.
#[derive(Default)]
pub struct Resources {
    config_maps: ConfigMaps,
    /// The names of the `ConfigMap`s that a `StatefulSet` uses.
    used: BTreeSet<String>,
    /// The keys that a `StatefulSet` reads one by one, by the name of their `ConfigMap`.
    used_keys: BTreeMap<String, BTreeSet<String>>,
    /// The names that a second `ConfigMap` or `Secret` has too, each with its place.
    repeated: BTreeMap<String, String>,
    /// Whether a resource runs the brokers, so that no other `ConfigMap` has their settings.
    has_brokers: bool,
    /// Where a `ConfigMap` that no `StatefulSet` uses has settings of a cluster.
    lone_settings: Option<String>,
    cluster: Cluster,
    /// The error to report if no file has a setting.
    why_empty: Option<String>,
}

/// Returns the resources of a document, which may be a `List`.
pub fn resources(document: &Node) -> Vec<&Node> {
    match document.text_at(&["kind"]) {
        Some(kind) if kind.ends_with("List") => {
            document.list("items").flat_map(resources).collect()
        }
        _ => vec![document],
    }
}

fn has_kind(kind: &str, node: &Node) -> bool {
    node.text_at(&["kind"]) == Some(kind)
}

fn name(node: &Node) -> &str {
    node.text_at(&["metadata", "name"]).unwrap_or_default()
}

impl Resources {
    pub fn new<'a>(documents: impl Iterator<Item = &'a Node>) -> Self {
        let mut found = Self::default();
        for node in documents.flat_map(resources) {
            found.has_brokers |= has_kind("Kafka", node)
                || (has_kind("StatefulSet", node) && stateful_set::may_run_broker(node));
            if let Some(kind) = [CONFIG_MAP, SECRET].into_iter().find(|kind| has_kind(kind, node)) {
                let first = found.config_maps.insert((kind, name(node).to_owned()), node.clone());
                found
                    .repeated
                    .extend(first.map(|_| (name(node).to_owned(), node.place.to_string())));
            } else if has_kind("StatefulSet", node) {
                found
                    .used
                    .extend(stateful_set::config_maps_of(node).into_iter().map(str::to_owned));
                for KeyRef { config_map, key } in stateful_set::keys_of(node) {
                    found
                        .used_keys
                        .entry(config_map.to_owned())
                        .or_default()
                        .insert(key.to_owned());
                }
            }
        }
        found
    }

    /// Reads the resources of one file.
    pub fn read(
        &mut self,
        sources: &mut Sources,
        nodes: &[&Node],
        disk: &Disk<'_>,
    ) -> Result<(), String> {
        let mut skipped = Vec::new();
        for &node in nodes {
            if !self.resource(sources, node, disk)? {
                skipped.push(node);
            }
        }

        for other in skipped {
            let place = &other.place;
            stateful_set::note_writers(sources, other, &self.config_maps);
            if has_kind(CONFIG_MAP, other)
                && let Some(data) = other.at(&["data"])
            {
                if config_map(sources, data, self.has_brokers)? {
                    self.lone_settings = Some(place.to_string());
                }
            } else if stateful_set::may_run_broker(other) {
                sources.add_brokers(name(other), None, place);
                let why = "this may run a broker or create topics, but only a StatefulSet is read";
                sources.doubt(Fact::Further, format!("{place}: {why}; {RUNNING}"));
            } else if let Some(container) = stateful_set::tool_container(other) {
                let commands = shell::commands(&stateful_set::commands(container), &|_| None);
                command::read(sources, &commands, None, &quoted(name(other)));
            } else {
                unread::node(sources, other);
            }
        }

        // If no file has a setting, the error names the resource that is likeliest to run a broker.
        if self.why_empty.is_none() {
            let workload = nodes
                .iter()
                .find(|node| has_kind("StatefulSet", node) || has_kind("Deployment", node));
            self.why_empty = workload.or(nodes.first()).map(|node| refused(node));
        }
        Ok(())
    }

    /// Reads a resource, or returns false if it is of a kind that is skipped.
    fn resource(
        &mut self,
        sources: &mut Sources,
        node: &Node,
        disk: &Disk<'_>,
    ) -> Result<bool, String> {
        let api = node.text_at(&["apiVersion"]).unwrap_or(STRIMZI);
        let group = api.split('/').next().unwrap_or(api);
        match (group, node.text_at(&["kind"]).unwrap_or("?")) {
            (STRIMZI, "Kafka") => self.cluster.kafka(sources, node)?,
            (STRIMZI, "KafkaNodePool") => self.cluster.pool(sources, node)?,
            (STRIMZI | CONFLUENT, "KafkaTopic") => self.cluster.topic(sources, node, group)?,
            (CONFLUENT, "Kafka") => {
                sources.add_brokers(name(node), node.text_at(&["spec", "replicas"]), &node.place);
                let why = format!("{}: Confluent's Kafka is not read; {RUNNING}", node.place);
                sources.doubt(Fact::Further, why);
            }
            // Strimzi's other kinds, such as `KafkaConnect`, matter only for their producers.
            (STRIMZI, kind) if kind.starts_with("Kafka") && !resembles_ours(kind) => {
                if let Some(spec) = node.at(&["spec"]) {
                    add_acks(sources, spec);
                }
            }
            (_, "StatefulSet") => return self.stateful_set(sources, node, disk),
            // Its settings are read with the StatefulSet that uses it.
            (_, "ConfigMap") if self.used.contains(name(node)) => sources.understood += 1,
            (_, "ConfigMap") if self.used_keys.contains_key(name(node)) => {
                self.note_unused_keys(sources, node);
            }
            (_, kind)
                if kind.bytes().all(|c| c.is_ascii_alphanumeric()) && !resembles_ours(kind) =>
            {
                return Ok(false);
            }
            // Skipping a misspelled `KafkaTopic` would leave a topic unchecked, so it is refused.
            _ => return Err(refused(node)),
        }
        Ok(true)
    }

    fn note_unused_keys(&self, sources: &mut Sources, config_map: &Node) {
        sources.understood += 1;
        let used = &self.used_keys[name(config_map)];
        let data = config_map.at(&["data"]).and_then(|data| data.map().ok());
        for (key, value) in data.into_iter().flatten().filter(|(key, _)| !used.contains(*key)) {
            unread::pair(sources, key, &value.stated());
        }
    }

    /// Reads a `StatefulSet`, and returns whether anything in it was recognized.
    fn stateful_set(
        &self,
        sources: &mut Sources,
        node: &Node,
        disk: &Disk<'_>,
    ) -> Result<bool, String> {
        let understood_before = sources.understood;
        let has_broker = stateful_set::read(sources, node, &self.config_maps, disk)?;

        if !has_broker {
            let used = stateful_set::config_maps_of(node);
            let named = |name: &str| self.config_maps.get(&(CONFIG_MAP, name.to_owned()));
            for config_map in used.into_iter().filter_map(named) {
                unread::node(sources, config_map);
            }
        }
        Ok(sources.understood > understood_before)
    }

    /// Checks that the resources of all files fit together.
    pub fn finish(&mut self, sources: &mut Sources) -> Result<(), String> {
        let is_used = |name: &String| self.used.contains(name) || self.used_keys.contains_key(name);
        if let Some((_, place)) = self.repeated.iter().find(|(name, _)| is_used(name)) {
            let why = "a second resource has this name; pass only the one that applies";
            sources.doubt(Fact::Every, format!("{place}: {why}"));
        }
        if let Some(place) = self
            .lone_settings
            .as_ref()
            .filter(|_| sources.storage.is_none() && sources.hazards.is_empty())
        {
            let why =
                format!("{place}: no StatefulSet in the files uses this; add the file that has it");
            sources.doubt(Fact::Storage, why.clone());
            sources.wanted_cluster.get_or_insert(why);
        }

        match &self.why_empty {
            Some(refusal) if sources.understood == 0 => Err(refusal.clone()),
            _ => self.cluster.finish(sources),
        }
    }
}

/// Whether a kind may be a misspelling of one that is read, or another operator's topic.
fn resembles_ours(kind: &str) -> bool {
    let ours = ["kafka", "kafkatopic", "kafkanodepool", "topic", "statefulset"];
    ours.iter().any(|name| strsim::osa_distance(name, &kind.to_lowercase()) <= 1)
}

fn refused(node: &Node) -> String {
    let kind = quoted(node.text_at(&["kind"]).unwrap_or("?"));
    let api = quoted(node.text_at(&["apiVersion"]).unwrap_or("Kubernetes"));
    let what =
        if has_kind("StatefulSet", node) { ", in which no broker was recognised," } else { "" };
    refusal(&node.place.to_string(), &format!("this `{kind}` of {api}{what}"))
}

/// Reads a `ConfigMap` that no `StatefulSet` uses, and returns whether it has settings of brokers
/// or topics. If a resource `has_brokers`, these are meant for another program, and only `acks`
/// count.
fn config_map(sources: &mut Sources, data: &Node, has_brokers: bool) -> Result<bool, String> {
    let file = &data.place.file;
    let mut lists = vec![Vec::new()];
    for (name, node) in data.map()?.iter().filter(|(_, node)| !node.is_null()) {
        if name.ends_with(".properties") {
            // A block scalar starts on the line after its `|`.
            lists.push(properties::pairs(file, node.place.line + 1, node.text()?)?);
        } else if name.starts_with("KAFKA_") || name.contains('.') {
            lists[0].push((name.clone(), node.stated()));
        } else {
            unread::pair(sources, name, &node.stated());
        }
    }

    let mut has_settings = false;
    for list in lists {
        let (acks, others): (Vec<_>, Vec<_>) =
            list.into_iter().partition(|(name, _)| is_acks(name));
        properties::add(sources, file, acks)?;

        let understood_before = sources.understood;
        if has_brokers {
            for (name, stated) in &others {
                unread::pair(sources, name, stated);
            }
        } else {
            properties::add(sources, file, others)?;
        }
        has_settings |= sources.understood > understood_before;
    }
    Ok(has_settings)
}
