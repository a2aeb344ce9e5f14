//! Reads the resources of Strimzi, and the `KafkaTopic` of Confluent for Kubernetes.

use std::collections::BTreeMap;

use klog_settings::quoting;

use super::tree::{Node, Place};
use super::{container, unread};
use crate::config::quoting::quoted;
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources, Zones};
use crate::config::versions::METADATA;

pub const STRIMZI: &str = "kafka.strimzi.io";
pub const CONFLUENT: &str = "platform.confluent.io";

const ONE_CLUSTER: &str = "check one cluster at a time";
const RESOURCE_FIELDS: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];

/// The fields of a topic's `spec`.
struct TopicFields {
    name: &'static str,
    settings: &'static str,
    all: &'static [&'static str],
}

const OF_STRIMZI: TopicFields = TopicFields {
    name: "topicName",
    settings: "config",
    all: &["topicName", "config", "partitions", "replicas"],
};

const OF_CONFLUENT: TopicFields = TopicFields {
    name: "name",
    settings: "configs",
    all: &[
        "name",
        "configs",
        "partitionCount",
        "replicas",
        "kafkaClusterRef",
        "kafkaRest",
        "kafkaRestClassRef",
    ],
};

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
    /// Whether a resource has given the storage of brokers.
    knows_storage: bool,
    /// Whether node pools replace the `replicas` of the Kafka.
    has_pools: bool,
}

impl Cluster {
    /// Reads Strimzi's `Kafka`.
    pub fn kafka(&mut self, sources: &mut Sources, node: &Node) -> Result<(), String> {
        let place = &node.place;
        if let Some(first) = self.kafka.replace(node.clone()) {
            return Err(format!("{place}: a second Kafka, after {}; {ONE_CLUSTER}", first.place));
        }
        only_fields(node, &RESOURCE_FIELDS)?;
        warn_if_unapplied(sources, node);
        let Some(kafka) = node.at(&["spec", "kafka"]) else {
            return Err(format!("{place}: the Kafka has no spec.kafka; check its indentation"));
        };

        // `spec.kafka.replicas` is the number of brokers, not a misplaced replication factor.
        let mut fields =
            kafka.map()?.iter().filter(|(name, _)| *name != "replicas" && *name != "config");
        let is_misplaced = |name: &str| Key::of(name).is_some() || name.starts_with("config");
        let misplaced = fields.find(|(name, _)| is_misplaced(name)).map(|(_, field)| field);
        if let Some(Node { place, .. }) = misplaced.or(node.at(&["spec", "config"])) {
            return Err(format!("{place}: Strimzi ignores this; move it to spec.kafka.config"));
        }

        // A broker's replication factor is 1 unless the settings below have another.
        sources.add_broker_default(&place.file);
        let release = kafka.at(&["version"]).or(node.at(&["status", "kafkaVersion"]));
        sources.releases.extend(release.map(Node::stated));
        if release.is_none()
            && let Some(image) = kafka.at(&["image"])
        {
            container::add_release(sources, &image.stated());
        }
        let metadata =
            kafka.at(&["metadataVersion"]).or(node.at(&["status", "kafkaMetadataVersion"]));
        if let Some(version) = metadata {
            sources.add_version(&Scope::All, METADATA, version.stated());
        }

        if node.text_at(&["metadata", "annotations", "strimzi.io/kraft"]) == Some("enabled") {
            sources.has_kraft = true;
        }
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
        add_settings(sources, &Scope::All, kafka.at(&["config"]))
    }

    /// Reads Strimzi's `KafkaNodePool`.
    pub fn pool(&mut self, sources: &mut Sources, node: &Node) -> Result<(), String> {
        only_fields(node, &RESOURCE_FIELDS)?;
        self.add_label("node pool", node)?;
        sources.understood += 1;

        let place = &node.place;
        let Some(spec) = node.at(&["spec"]).filter(|spec| spec.at(&["storage"]).is_some()) else {
            return Err(format!(
                "{place}: the node pool has no spec.storage; check its indentation"
            ));
        };

        let roles: Vec<&str> = spec.list("roles").filter_map(|role| role.text().ok()).collect();
        let roles = if roles.is_empty() { "broker".to_owned() } else { roles.join(",") };
        let count = spec.text_at(&["replicas"]);
        self.has_pools = true;
        if roles.contains("controller") {
            sources.has_kraft = true;
        }
        if roles.contains("broker") {
            let name = node.text_at(&["metadata", "name"]).map_or(place.to_string(), str::to_owned);
            sources.add_brokers(&name, count, &spec.place);
        }

        // The storage of an empty pool holds nothing.
        if count == Some("0") { Ok(()) } else { self.storage(sources, spec, &roles) }
    }

    /// Reads the `storage` of nodes with these roles.
    fn storage(&mut self, sources: &mut Sources, owner: &Node, roles: &str) -> Result<(), String> {
        let Some(storage) = owner.at(&["storage"]) else { return Ok(()) };
        if roles.contains("broker") {
            self.knows_storage = true;
        }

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
        let place = &node.place;
        let fields = if group == STRIMZI { OF_STRIMZI } else { OF_CONFLUENT };
        only_fields(node, &RESOURCE_FIELDS)?;
        warn_if_unapplied(sources, node);

        let name = node.at(&["spec", fields.name]).or(node.at(&["metadata", "name"]));
        let missing = || format!("{place}: the KafkaTopic has no name; add metadata.name");
        let name = quoting::name(name.ok_or_else(missing)?.text()?);
        if let Some(first) = self.topics.insert(name.clone(), place.clone()) {
            let name = quoted(&name);
            return Err(format!("{place}: {first} has the topic {name} too; {ONE_CLUSTER}"));
        }

        self.add_label("topic", node)?;
        let scope = Scope::Topic(name);
        sources.declare(&scope);

        let Some(spec) = node.at(&["spec"]) else { return Ok(()) };
        only_fields(spec, fields.all)?;
        // -1 asks for the cluster's default.
        if let Some(replicas) = spec.at(&["replicas"]).filter(|count| count.text() != Ok("-1")) {
            sources.add(&scope, Key::Replicas, Rank::FirstName, replicas.stated());
        }
        add_settings(sources, &scope, spec.at(&[fields.settings]))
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
        if !self.has_pools
            && let Some(count) = kafka.at(&["spec", "kafka", "replicas"])
        {
            sources.add_brokers("Kafka", count.text().ok(), &count.place);
        }
        if !self.knows_storage {
            sources.unknown_storage =
                Some(format!("{}: no file has the brokers' KafkaNodePool", kafka.place));
        }

        let Some(kafka_name) = kafka.text_at(&["metadata", "name"]) else { return Ok(()) };
        let Some((other, (kind, place))) = self.labels.iter().find(|(name, _)| *name != kafka_name)
        else {
            return Ok(());
        };
        Err(format!(
            "{place}: the {kind} belongs to {}, but the Kafka is {}; {ONE_CLUSTER}",
            quoted(other),
            quoted(kafka_name)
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
            for item in child.items() {
                add_acks(sources, item);
            }
        }
    }
}

fn warn_if_unapplied(sources: &mut Sources, node: &Node) {
    let annotation = UNAPPLIED.iter().find_map(|(name, value)| {
        let found = node.at(&["metadata", "annotations", name])?;
        found.text().ok()?.eq_ignore_ascii_case(value).then_some(found)
    });

    let has_failed = |condition: &&Node| {
        let kind = condition.text_at(&["type"]);
        let status = condition.text_at(&["status"]);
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

/// Fails if the node has a field that is not known.
fn only_fields(node: &Node, known: &[&str]) -> Result<(), String> {
    let unknown = node.map()?.iter().find(|(name, _)| !known.contains(&name.as_str()));
    let Some((name, field)) = unknown else { return Ok(()) };
    Err(format!(
        "{}: the operator has no `{}` at this level; expected one of {}",
        field.place,
        quoted(name),
        known.join(", ")
    ))
}

fn add_settings(sources: &mut Sources, scope: &Scope, config: Option<&Node>) -> Result<(), String> {
    let Some(config) = config else { return Ok(()) };
    for (name, stated) in config.pairs()? {
        sources.add_exact(scope, &name, stated);
    }
    Ok(())
}
