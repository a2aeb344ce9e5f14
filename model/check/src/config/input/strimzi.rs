//! Reads Strimzi's `Kafka` and `KafkaTopic` resources.

use std::collections::BTreeMap;

use super::tree::{Node, Place};
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources};
use crate::names::shown;

const ONE_CLUSTER: &str = "check one cluster at a time";
const RESOURCE: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];

/// The resources read so far, which must belong to one cluster.
#[derive(Default)]
pub struct Cluster {
    kafka: Option<Node>,
    topics: BTreeMap<String, Place>,
    /// The cluster names found in the topics' `strimzi.io/cluster` labels.
    labels: BTreeMap<String, Place>,
}

impl Cluster {
    pub fn kafka(&mut self, sources: &mut Sources, node: &Node) -> Result<(), String> {
        let place = &node.place;
        if let Some(first) = self.kafka.replace(node.clone()) {
            return Err(format!("{place}: a second Kafka, after {}; {ONE_CLUSTER}", first.place));
        }
        only_fields(node, &RESOURCE)?;
        let missing = || format!("{place}: the Kafka has no spec.kafka; check its indentation");
        let kafka = node.at(&["spec", "kafka"]).ok_or_else(missing)?;
        // `spec.kafka.replicas` is the number of brokers, not a misplaced replication factor.
        let mut fields = kafka.map()?.iter().filter(|it| it.0 != "replicas" && it.0 != "config");
        let is_misplaced = |name: &str| Key::of(name).is_some() || name.starts_with("config");
        let misplaced = fields.find(|it| is_misplaced(it.0)).map(|it| it.1);
        if let Some(Node { place, .. }) = misplaced.or(node.at(&["spec", "config"])) {
            return Err(format!("{place}: Strimzi ignores this; move it to spec.kafka.config"));
        }
        sources.add_broker_default(&place.file);
        let release = kafka.at(&["version"]).or(node.at(&["status", "kafkaVersion"]));
        sources.releases.extend(release.map(Node::stated));
        if let Some(version) = kafka.at(&["metadataVersion"]) {
            sources.add_metadata_version(&version.stated());
        }
        if let Some(zookeeper) = node.at(&["spec", "zookeeper"]) {
            sources.add_zookeeper(&zookeeper.place.to_string());
        }
        if kafka.text_at(&["storage", "type"]) == Some("ephemeral") {
            let warning = "with ephemeral storage, each replaced pod is a lost disk";
            sources.warnings.insert(format!("{}: {warning}", kafka.place));
        }
        if let Some(Node { place, .. }) = kafka.at(&["rack"]) {
            sources.unknown_racks = Some(format!("{place}: the zones are not in this file"));
        }
        config(sources, &Scope::All, kafka)
    }

    pub fn topic(&mut self, sources: &mut Sources, node: &Node) -> Result<(), String> {
        let place = &node.place;
        only_fields(node, &RESOURCE)?;
        let name = node.at(&["spec", "topicName"]).or(node.at(&["metadata", "name"]));
        let missing = || format!("{place}: the KafkaTopic has no name; add metadata.name");
        let name = name.ok_or_else(missing)?.text()?;
        if let Some(first) = self.topics.insert(name.to_owned(), place.clone()) {
            return Err(format!(
                "{place}: {first} has the topic {} too; {ONE_CLUSTER}",
                shown(name)
            ));
        }
        if let Some(label) = node.at(&["metadata", "labels", "strimzi.io/cluster"]) {
            self.labels.entry(label.text()?.to_owned()).or_insert_with(|| label.place.clone());
        }
        let scope = Scope::Topic(name.to_owned());
        sources.declare(&scope);
        let Some(spec) = node.at(&["spec"]) else { return Ok(()) };
        only_fields(spec, &["topicName", "partitions", "replicas", "config"])?;
        if let Some(replicas) = spec.at(&["replicas"]) {
            sources.add(&scope, Key::Replicas, Rank::FirstName, replicas.stated());
        }
        config(sources, &scope, spec)
    }

    /// Rejects topics that belong to another cluster, since they would get the wrong defaults.
    pub fn check(&self) -> Result<(), String> {
        let own = self.kafka.as_ref().and_then(|it| it.text_at(&["metadata", "name"]));
        let Some(own) = own else { return Ok(()) };
        let Some((other, place)) = self.labels.iter().find(|it| it.0 != own) else { return Ok(()) };
        let (own, other) = (shown(own), shown(other));
        Err(format!("{place}: the topic belongs to {other}, but the Kafka is {own}; {ONE_CLUSTER}"))
    }
}

fn only_fields(node: &Node, known: &[&str]) -> Result<(), String> {
    node.map()?.iter().find(|it| !known.contains(&it.0.as_str())).map_or(Ok(()), |(name, it)| {
        let (place, name, known) = (&it.place, shown(name), known.join(", "));
        Err(format!("{place}: Strimzi has no `{name}` at this level; expected one of {known}"))
    })
}

fn config(sources: &mut Sources, scope: &Scope, owner: &Node) -> Result<(), String> {
    for (name, stated) in owner.at(&["config"]).map_or(Ok(Vec::new()), Node::pairs)? {
        sources.add_exact(scope, &name, stated);
    }
    Ok(())
}
