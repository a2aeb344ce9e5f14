//! Passes each Kubernetes resource to its reader, and warns of those that are skipped.

use std::collections::{BTreeMap, BTreeSet};

use super::operators::{CONFLUENT, Cluster, STRIMZI, add_acks};
use super::stateful_set::{self, ConfigMaps, KeyRef};
use super::tree::Node;
use super::{properties, refusal, unread};
use crate::config::quoting::quoted;
use crate::config::sources::Sources;

/// What the resources of one file need to know of the other files.
#[derive(Default)]
pub struct Resources {
    config_maps: ConfigMaps,
    /// The names of the `ConfigMap`s that a `StatefulSet` uses.
    used: BTreeSet<String>,
    /// The keys that a `StatefulSet` reads one by one, by the name of their `ConfigMap`.
    used_keys: BTreeMap<String, BTreeSet<String>>,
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
            if has_kind("ConfigMap", node) {
                found.config_maps.insert(name(node).to_owned(), node.clone());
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
    pub fn read(&mut self, sources: &mut Sources, nodes: &[&Node]) -> Result<(), String> {
        let understood_before = sources.understood;
        let mut skipped = Vec::new();
        for &node in nodes {
            if !self.resource(sources, node)? {
                skipped.push(node);
            }
        }

        // Beside Kafka's own resources, a ConfigMap probably belongs to another program.
        let reads_config_maps = sources.understood == understood_before;
        for other in skipped {
            let place = &other.place;
            let understood_so_far = sources.understood;

            if reads_config_maps
                && has_kind("ConfigMap", other)
                && let Some(data) = other.at(&["data"])
            {
                config_map(sources, data)?;
            } else if stateful_set::may_run_broker(other) {
                sources.add_brokers(name(other), None, place);
                sources.warn(format!(
                    "{place}: this may run a broker, but only a StatefulSet is read; add \
                     kafka-configs --describe"
                ));
            } else {
                unread::node(sources, other);
            }

            let had_settings = understood_before < understood_so_far;
            let adds_settings = understood_so_far < sources.understood;
            if had_settings && adds_settings {
                return Err(format!(
                    "{place}: a second ConfigMap has settings; put each in a file"
                ));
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
    fn resource(&mut self, sources: &mut Sources, node: &Node) -> Result<bool, String> {
        let api = node.text_at(&["apiVersion"]).unwrap_or(STRIMZI);
        let group = api.split('/').next().unwrap_or(api);
        match (group, node.text_at(&["kind"]).unwrap_or("?")) {
            (STRIMZI, "Kafka") => self.cluster.kafka(sources, node)?,
            (STRIMZI, "KafkaNodePool") => self.cluster.pool(sources, node)?,
            (STRIMZI | CONFLUENT, "KafkaTopic") => self.cluster.topic(sources, node, group)?,
            (CONFLUENT, "Kafka") => {
                sources.add_brokers(name(node), node.text_at(&["spec", "replicas"]), &node.place);
                sources.warn(format!(
                    "{}: Confluent's Kafka is not read; add the output of kafka-configs --describe",
                    node.place
                ));
            }
            // Strimzi's other kinds, such as `KafkaConnect`, matter only for their producers.
            (STRIMZI, kind) if kind.starts_with("Kafka") && !resembles_ours(kind) => {
                if let Some(spec) = node.at(&["spec"]) {
                    add_acks(sources, spec);
                }
            }
            (_, "StatefulSet") => return self.stateful_set(sources, node),
            // Its settings are read with the StatefulSet that uses it.
            (_, "ConfigMap") if self.used.contains(name(node)) => sources.understood += 1,
            (_, "ConfigMap") if self.used_keys.contains_key(name(node)) => {
                self.warn_of_unused_keys(sources, node);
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

    fn warn_of_unused_keys(&self, sources: &mut Sources, config_map: &Node) {
        sources.understood += 1;
        let used = &self.used_keys[name(config_map)];
        let data = config_map.at(&["data"]).and_then(|data| data.map().ok());
        for (key, value) in data.into_iter().flatten().filter(|(key, _)| !used.contains(*key)) {
            unread::pair(sources, key, &value.stated());
        }
    }

    /// Reads a `StatefulSet`, and returns whether anything in it was recognized.
    fn stateful_set(&self, sources: &mut Sources, node: &Node) -> Result<bool, String> {
        let understood_before = sources.understood;
        let has_broker = stateful_set::read(sources, node, &self.config_maps)?;

        if !has_broker {
            let used = stateful_set::config_maps_of(node);
            for config_map in used.into_iter().filter_map(|name| self.config_maps.get(name)) {
                unread::node(sources, config_map);
            }
        }
        Ok(sources.understood > understood_before)
    }

    /// Checks that the resources of all files fit together.
    pub fn finish(&self, sources: &mut Sources) -> Result<(), String> {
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

/// Reads the settings in a `ConfigMap` that no `StatefulSet` uses.
fn config_map(sources: &mut Sources, data: &Node) -> Result<(), String> {
    let file = &data.place.file;
    let mut pairs = Vec::new();
    for (name, node) in data.map()?.iter().filter(|(_, node)| !node.is_null()) {
        if name.ends_with(".properties") {
            // A block scalar starts on the line after its `|`.
            properties::read(
                sources,
                file,
                node.place.line + 1,
                node.text()?,
                properties::Reader::Java,
            )?;
        } else if name.starts_with("KAFKA_") || name.contains('.') {
            pairs.push((name.clone(), node.stated()));
        } else {
            unread::pair(sources, name, &node.stated());
        }
    }
    properties::add(sources, file, pairs)
}
