//! Reads the resources of Strimzi, and the `KafkaTopic` of Confluent for Kubernetes.

use std::collections::BTreeMap;

use super::tree::{Node, Place};
use super::{container, unread};
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources, Zones};
use crate::config::versions::METADATA;
use crate::names::shown;

pub const STRIMZI: &str = "kafka.strimzi.io";
pub const CONFLUENT: &str = "platform.confluent.io";

const ONE_CLUSTER: &str = "check one cluster at a time";
const RESOURCE: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];

/// The fields of a topic's `spec`. The first has its name, and the second its settings.
const OF_STRIMZI: &[&str] = &["topicName", "config", "partitions", "replicas"];
const OF_CONFLUENT: &[&str] = &[
    "name",
    "configs",
    "partitionCount",
    "replicas",
    "kafkaClusterRef",
    "kafkaRest",
    "kafkaRestClassRef",
];

/// Annotations with which the operator does not apply a resource.
const UNAPPLIED: [(&str, &str); 3] = [
    ("strimzi.io/managed", "false"),
    ("strimzi.io/pause-reconciliation", "true"),
    ("platform.confluent.io/block-reconcile", "true"),
];

/// The resources read so far, which must belong to one cluster.
#[derive(Default)]
pub struct Cluster {
    kafka: Option<Node>,
    topics: BTreeMap<String, Place>,
    /// The names in the `strimzi.io/cluster` labels, and the kind and place of the first resource
    /// with each.
    labels: BTreeMap<String, (&'static str, Place)>,
    knows_storage: bool,
    /// Whether node pools replace the `replicas` of the Kafka.
    has_pools: bool,
}

impl Cluster {
    pub fn kafka(&mut self, sources: &mut Sources, node: &Node) -> Result<(), String> {
        let place = &node.place;
        if let Some(first) = self.kafka.replace(node.clone()) {
            return Err(format!("{place}: a second Kafka, after {}; {ONE_CLUSTER}", first.place));
        }
        only_fields(node, &RESOURCE)?;
        warn_if_unapplied(sources, node);
        let missing = || format!("{place}: the Kafka has no spec.kafka; check its indentation");
        let kafka = node.at(&["spec", "kafka"]).ok_or_else(missing)?;
        // `spec.kafka.replicas` is the number of brokers, not a misplaced replication factor.
        let mut fields =
            kafka.map()?.iter().filter(|(name, _)| *name != "replicas" && *name != "config");
        let is_misplaced = |name: &str| Key::of(name).is_some() || name.starts_with("config");
        let misplaced = fields.find(|(name, _)| is_misplaced(name)).map(|(_, field)| field);
        if let Some(Node { place, .. }) = misplaced.or(node.at(&["spec", "config"])) {
            return Err(format!("{place}: Strimzi ignores this; move it to spec.kafka.config"));
        }
        sources.add_broker_default(&place.file);
        let release = kafka.at(&["version"]).or(node.at(&["status", "kafkaVersion"]));
        sources.releases.extend(release.map(Node::stated));
        if let Some(image) = kafka.at(&["image"]).filter(|_| release.is_none()) {
            container::add_release(sources, &image.stated());
        }
        let metadata =
            kafka.at(&["metadataVersion"]).or(node.at(&["status", "kafkaMetadataVersion"]));
        if let Some(version) = metadata {
            sources.add_version(&Scope::All, METADATA, version.stated());
        }
        sources.has_kraft |=
            node.text_at(&["metadata", "annotations", "strimzi.io/kraft"]) == Some("enabled");
        if let Some(zookeeper) = node.at(&["spec", "zookeeper"]) {
            sources.add_zookeeper(&zookeeper.place.to_string());
        }
        // With node pools, Strimzi ignores the storage of the Kafka.
        if node.text_at(&["metadata", "annotations", "strimzi.io/node-pools"]) == Some("enabled") {
            self.has_pools = true;
        } else {
            self.storage(sources, kafka, "broker")?;
        }
        if let Some(Node { place, .. }) = kafka.at(&["rack"]) {
            sources.zones = Some(Zones { count: None, place: place.to_string() });
        }
        config(sources, &Scope::All, kafka.at(&["config"]))
    }

    pub fn pool(&mut self, sources: &mut Sources, node: &Node) -> Result<(), String> {
        only_fields(node, &RESOURCE)?;
        self.add_label("node pool", node)?;
        sources.understood += 1;
        let place = &node.place;
        let missing =
            || format!("{place}: the node pool has no spec.storage; check its indentation");
        let spec = node.at(&["spec"]).filter(|spec| spec.at(&["storage"]).is_some());
        let spec = spec.ok_or_else(missing)?;
        let roles: Vec<&str> = spec.list("roles").filter_map(|role| role.text().ok()).collect();
        let roles = if roles.is_empty() { "broker".to_owned() } else { roles.join(",") };
        let count = spec.text_at(&["replicas"]);
        self.has_pools = true;
        sources.has_kraft |= roles.contains("controller");
        if roles.contains("broker") {
            let name = node.text_at(&["metadata", "name"]).map_or(place.to_string(), str::to_owned);
            sources.add_brokers(&name, count, &spec.place);
        }
        if count == Some("0") { Ok(()) } else { self.storage(sources, spec, &roles) }
    }

    fn storage(&mut self, sources: &mut Sources, owner: &Node, roles: &str) -> Result<(), String> {
        let Some(storage) = owner.at(&["storage"]) else { return Ok(()) };
        self.knows_storage |= roles.contains("broker");
        for volume in [storage].into_iter().chain(storage.list("volumes")) {
            let place = &volume.place;
            match volume.text_at(&["type"]) {
                Some("ephemeral") => sources.add_ephemeral(&place.to_string(), roles),
                Some("persistent-claim" | "jbod") => {}
                _ => {
                    let expected = "expected the type ephemeral, persistent-claim or jbod";
                    return Err(format!("{place}: Strimzi has no such storage; {expected}"));
                }
            }
        }
        Ok(())
    }

    /// Reads a `KafkaTopic` of the API `group`.
    pub fn topic(&mut self, sources: &mut Sources, node: &Node, group: &str) -> Result<(), String> {
        let (place, fields) =
            (&node.place, if group == STRIMZI { OF_STRIMZI } else { OF_CONFLUENT });
        only_fields(node, &RESOURCE)?;
        warn_if_unapplied(sources, node);
        let name = node.at(&["spec", fields[0]]).or(node.at(&["metadata", "name"]));
        let missing = || format!("{place}: the KafkaTopic has no name; add metadata.name");
        let name = name.ok_or_else(missing)?.text()?;
        if let Some(first) = self.topics.insert(name.to_owned(), place.clone()) {
            let name = shown(name);
            return Err(format!("{place}: {first} has the topic {name} too; {ONE_CLUSTER}"));
        }
        self.add_label("topic", node)?;
        let scope = Scope::Topic(name.to_owned());
        sources.declare(&scope);
        let Some(spec) = node.at(&["spec"]) else { return Ok(()) };
        only_fields(spec, fields)?;
        // -1 asks for the cluster's default.
        if let Some(replicas) = spec.at(&["replicas"]).filter(|count| count.text() != Ok("-1")) {
            sources.add(&scope, Key::Replicas, Rank::FirstName, replicas.stated());
        }
        config(sources, &scope, spec.at(&[fields[1]]))
    }

    fn add_label(&mut self, kind: &'static str, node: &Node) -> Result<(), String> {
        if let Some(label) = node.at(&["metadata", "labels", "strimzi.io/cluster"]) {
            self.labels
                .entry(label.text()?.to_owned())
                .or_insert_with(|| (kind, label.place.clone()));
        }
        Ok(())
    }

    /// Rejects resources that belong to another cluster, since they would get the wrong defaults.
    pub fn finish(&self, sources: &mut Sources) -> Result<(), String> {
        let Some(kafka) = &self.kafka else { return Ok(()) };
        if let Some(count) = kafka.at(&["spec", "kafka", "replicas"]).filter(|_| !self.has_pools) {
            sources.add_brokers("Kafka", count.text().ok(), &count.place);
        }
        if !self.knows_storage {
            sources.unknown_storage =
                Some(format!("{}: no file has the brokers' KafkaNodePool", kafka.place));
        }
        let Some(own) = kafka.text_at(&["metadata", "name"]) else { return Ok(()) };
        let Some((other, (kind, place))) = self.labels.iter().find(|(name, _)| *name != own) else {
            return Ok(());
        };
        let (own, other) = (shown(own), shown(other));
        Err(format!(
            "{place}: the {kind} belongs to {other}, but the Kafka is {own}; {ONE_CLUSTER}"
        ))
    }
}

/// Reads the `acks` of a bridge, a connector or a mirror, and warns of the topics that it creates.
pub fn add_acks(sources: &mut Sources, node: &Node) {
    for (name, child) in node.map().into_iter().flatten() {
        if name.rsplit('.').next() == Some("acks") {
            let scope = Scope::Producer(format!("the producer in {}", child.place));
            sources.add(&scope, Key::Acks, Rank::OtherName, child.stated());
        } else if name == "replication.factor" && matches!(child.text(), Ok("1" | "2")) {
            let place = &child.place;
            sources.warn(format!(
                "{place}: the topics that this creates are not read; add kafka-topics --describe"
            ));
        } else if child.text().is_ok() {
            unread::pair(sources, name, &child.stated());
        } else {
            child.items().iter().for_each(|item| add_acks(sources, item));
        }
    }
}

fn warn_if_unapplied(sources: &mut Sources, node: &Node) {
    let annotation = UNAPPLIED.iter().find_map(|(name, value)| {
        let found = node.at(&["metadata", "annotations", name])?;
        found.text().ok()?.eq_ignore_ascii_case(value).then_some(found)
    });
    let has_failed = |condition: &&Node| {
        let (kind, status) = (condition.text_at(&["type"]), condition.text_at(&["status"]));
        matches!(kind.zip(status), Some(("Ready", "False") | ("NotReady", "True")))
    };
    let mut conditions =
        node.at(&["status"]).into_iter().flat_map(|status| status.list("conditions"));
    if let Some(Node { place, .. }) = annotation.or_else(|| conditions.find(has_failed)) {
        sources.warn(format!(
            "{place}: the operator does not apply this resource, so the cluster may differ; use \
             kafka-topics --describe"
        ));
    }
}

fn only_fields(node: &Node, known: &[&str]) -> Result<(), String> {
    let unknown = node.map()?.iter().find(|(name, _)| !known.contains(&name.as_str()));
    let Some((name, field)) = unknown else { return Ok(()) };
    let (place, name, known) = (&field.place, shown(name), known.join(", "));
    Err(format!("{place}: the operator has no `{name}` at this level; expected one of {known}"))
}

fn config(sources: &mut Sources, scope: &Scope, config: Option<&Node>) -> Result<(), String> {
    for (name, stated) in config.map_or(Ok(Vec::new()), Node::pairs)? {
        sources.add_exact(scope, &name, stated);
    }
    Ok(())
}
