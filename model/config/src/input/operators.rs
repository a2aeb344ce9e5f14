//! Reads the resources of Strimzi, and the `KafkaTopic` of Confluent for Kubernetes.

use std::collections::BTreeMap;
use std::path::Path;

use klog_settings::quoting;

use super::tree::{Node, Place};
use super::{affinity, container, unread};
use crate::evidence::{Danger, Fact, Keeping, RUNNING, Spot, Target};
use crate::quoting::quoted;
use crate::settings::Key;
use crate::sources::{Rank, Scope, Sources, Stated, Zones, completed};
use crate::versions::{METADATA, Version};

pub const STRIMZI: &str = "kafka.strimzi.io";
pub const CONFLUENT: &str = "platform.confluent.io";

const ONE_CLUSTER: &str = "check one cluster at a time";
const NO_KAFKA: &str =
    "no file has the cluster of this resource; add the files with the Kafka and its node pools";
const POD: [&str; 2] = ["template", "pod"];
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
    /// The roles for which a resource has given the storage.
    roles_with_storage: String,
    /// Whether node pools replace the `replicas` and the storage of the Kafka.
    has_pools: bool,
    pools: Vec<Node>,
}

impl Cluster {
    /// Reads Strimzi's `Kafka`.
    pub fn kafka(&mut self, sources: &mut Sources, node: &Node) -> Result<(), String> {
        let place = &node.place;
        if let Some(first) = self.kafka.replace(node.clone()) {
            return Err(format!("{place}: a second Kafka, after {}; {ONE_CLUSTER}", first.place));
        }
        only_fields(node, &RESOURCE_FIELDS)?;
        doubt_if_unapplied(sources, node);
        sources.has_operator = true;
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

        let version = kafka.at(&["version"]).or(node.at(&["status", "kafkaVersion"]));
        let of_image = || kafka.at(&["image"]).map(|image| container::release_of(&image.stated()));
        sources.add_release(version.map(Node::stated).or_else(of_image).unwrap_or_else(|| {
            let why = format!("{place}: the operator chooses the release; set spec.kafka.version");
            Stated::unknown(why, "")
        }));
        let metadata =
            kafka.at(&["metadataVersion"]).or(node.at(&["status", "kafkaMetadataVersion"]));
        if let Some(version) = metadata {
            let without_patch = |node: &Node| {
                Version::of(&node.stated()).map(|Version(major, minor, ..)| (major, minor))
            };
            let release = kafka.at(&["version"]).and_then(without_patch);
            if release.is_some() && release < without_patch(version) {
                let why = "the operator refuses a metadata version above the release; lower it";
                sources.doubt(Fact::Start, format!("{}: {why}", version.place));
            }
            sources.add_version(
                &Scope::All,
                METADATA,
                version.stated().written("metadataVersion", "", ""),
            );
        }

        if node.text_at(&["metadata", "annotations", "strimzi.io/kraft"]) == Some("enabled") {
            sources.has_kraft = true;
        }
        if let Some(zookeeper) = node.at(&["spec", "zookeeper"]) {
            sources.add_zookeeper(&zookeeper.place.to_string());
            sources.has_zookeepers_storage = zookeeper.at(&["storage"]).is_some();
            self.storage(sources, zookeeper, "controller", "ZooKeeper")?;
        }

        if node.text_at(&["metadata", "annotations", "strimzi.io/node-pools"]) == Some("enabled") {
            self.has_pools = true;
        }
        if let Some(Node { place, .. }) = kafka.at(&["rack"]) {
            sources.zones = Some(Zones { count: None, place: place.to_string() });
        }

        let how = "in spec.kafka.config";
        let config = kafka.at(&["config"]);
        let place = config.unwrap_or(kafka).place.to_string();
        let default = |name: &str| {
            Stated::default_of(name, &place).at(Spot::new(name, how, Target::new("", &place)))
        };
        for (name, stated) in completed(settings(config, how, "")?, default) {
            sources.add_exact(&Scope::Broker("the Kafka".to_owned()), &name, stated);
        }
        Ok(())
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
        if roles.iter().any(|role| !["broker", "controller"].contains(role)) {
            return Err(format!(
                "{place}: Strimzi has no such role; expected broker or controller"
            ));
        }
        self.pools.push(node.clone());
        let roles = if roles.is_empty() { "broker".to_owned() } else { roles.join(",") };
        let count = spec.text_at(&["replicas"]);
        self.has_pools = true;
        if roles.contains("controller") {
            sources.has_kraft = true;
        }
        let name = quoted(node.text_at(&["metadata", "name"]).unwrap_or_default());
        if roles.contains("broker") {
            let replicas = spec.at(&["replicas"]).unwrap_or(spec);
            sources.add_brokers(&format!("{name} {place}"), count, &replicas.place);
        }
        sources.wanted_cluster.get_or_insert_with(|| format!("{place}: {NO_KAFKA}"));
        self.storage(sources, spec, &roles, &pool_name(node))
    }

    /// Reads the `storage` of the nodes `name`, which have these roles, unless there are none.
    fn storage(
        &mut self,
        sources: &mut Sources,
        owner: &Node,
        roles: &str,
        name: &str,
    ) -> Result<(), String> {
        let Some(storage) = owner.at(&["storage"]) else { return Ok(()) };
        if owner.text_at(&["replicas"]) == Some("0") {
            return Ok(());
        }
        self.roles_with_storage += roles;
        if let Some(count) = owner.text_at(&["replicas"]).and_then(|count| count.parse().ok()) {
            let nodes = sources.place(name);
            nodes.brokers = if roles.contains("broker") { count } else { 0 };
            nodes.controllers = if roles.contains("controller") { count } else { 0 };
            nodes
                .domains
                .extend(owner.at(&POD).into_iter().flat_map(|pod| affinity::domains(pod, None)));
        }
        let danger = if roles.contains("broker") { Danger::LostLogs } else { Danger::LostMetadata };

        for volume in [storage].into_iter().chain(storage.list("volumes")) {
            let place = &volume.place;
            if volume.at(&["deleteClaim"]).is_some_and(Node::may_be_true) {
                sources.require("nobody deletes the Kafka or a node pool (its volumes go with it)");
            }
            match volume.text_at(&["type"]) {
                Some("jbod") if volume.list("volumes").next().is_none() => {
                    return Err(format!("{place}: this storage has no volumes; list them"));
                }
                Some("ephemeral") => {
                    let action = "set type=persistent-claim, with a size, in the storage of";
                    sources.keep_by(Keeping::AddNodes);
                    sources.add_hazard(danger, action, Target::new(name, place));
                }
                Some("persistent-claim") if danger == Danger::LostLogs => {
                    sources.storage.get_or_insert_with(|| place.to_string());
                }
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
        doubt_if_unapplied(sources, node);

        let name = node.at(&["spec", fields.name]).or(node.at(&["metadata", "name"]));
        let missing = || format!("{place}: the KafkaTopic has no name; add metadata.name");
        let name = quoting::name(name.ok_or_else(missing)?.text()?);
        if let Some(first) = self.topics.insert(name.clone(), place.clone()) {
            let name = quoted(&name);
            return Err(format!("{place}: {first} has the topic {name} too; {ONE_CLUSTER}"));
        }

        self.add_label("topic", node)?;
        let scope = Scope::Topic(name);
        let owner = scope.to_string();
        sources.declare(&scope);
        let remedy = if group == STRIMZI {
            NO_KAFKA.to_owned()
        } else {
            format!("the cluster of this topic is not read; {RUNNING}")
        };
        sources.wanted_cluster.get_or_insert_with(|| format!("{place}: {remedy}"));

        let Some(spec) = node.at(&["spec"]) else { return Ok(()) };
        only_fields(spec, fields.all)?;
        // -1 asks for the cluster's default.
        if let Some(replicas) = spec.at(&["replicas"]).filter(|count| count.text() != Ok("-1")) {
            let replicas = replicas.stated().written("replicas", "in the spec of", &owner);
            sources.add(&scope, Key::Replicas, Rank::FirstName, replicas);
        }
        for (name, stated) in settings(spec.at(&[fields.settings]), "in the config of", &owner)? {
            sources.add_exact(&scope, &name, stated);
        }
        Ok(())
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
    pub fn finish(&mut self, sources: &mut Sources) -> Result<(), String> {
        let Some(kafka) = self.kafka.clone() else { return Ok(()) };
        if let Some(spec) = kafka.at(&["spec", "kafka"]).filter(|_| !self.has_pools) {
            self.storage(sources, spec, "broker", "the Kafka")?;
            if let Some(count) = spec.at(&["replicas"]) {
                sources.add_brokers("Kafka", count.text().ok(), &count.place);
            }
        }
        if let Some(role) = ["broker", "controller"]
            .into_iter()
            .find(|role| !self.roles_with_storage.contains(role))
        {
            let why = format!(
                "no file has the storage of the {role}s that run; add the files with their \
                 KafkaNodePool"
            );
            sources.doubt(Fact::Storage, format!("{}: {why}", kafka.place));
        }

        for pool @ Node { place, .. } in &self.pools {
            let namespaces = [&kafka, pool].map(|one| one.text_at(&["metadata", "namespace"]));
            let label = pool.at(&["metadata", "labels", "strimzi.io/cluster"]);
            if matches!(namespaces, [Some(one), Some(other)] if one != other)
                || (label.is_none() && pool.at(&["metadata"]).is_some())
            {
                let why = "the operator ignores this node pool; give it the namespace of the \
                           Kafka, and the label strimzi.io/cluster";
                sources.doubt(Fact::Start, format!("{place}: {why}"));
            }

            // A pool without a template for its pods has that of the Kafka.
            if let Some(pod) = kafka.at(&["spec", "kafka"]).and_then(|spec| spec.at(&POD))
                && pool.at(&["spec"]).is_some_and(|spec| spec.at(&POD).is_none())
            {
                sources.place(&pool_name(pool)).domains.extend(affinity::domains(pod, None));
            }

            // The operator names a claim after the volume, the cluster and the pool.
            let [cluster, name] =
                [&kafka, pool].map(|one| one.text_at(&["metadata", "name"]).unwrap_or_default());
            let volumes =
                pool.at(&["spec", "storage"]).into_iter().flat_map(|all| all.list("volumes"));
            let ids = volumes.filter_map(|volume| Some(format!("{}-", volume.text_at(&["id"])?)));
            for id in ids.chain([String::new()]) {
                let claims = format!("data-{id}{cluster}-{name}");
                sources.writers.add_data(Path::new(&claims), claims.clone().into());
            }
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

fn pool_name(pool: &Node) -> String {
    let name = quoted(pool.text_at(&["metadata", "name"]).unwrap_or_default());
    format!("the node pool {name}").trim_end().to_owned()
}

/// Reads the `acks` of a bridge, a connector or a mirror, and notes the topics that it creates.
pub fn add_acks(sources: &mut Sources, node: &Node) {
    for (name, child) in node.map().into_iter().flatten() {
        if name.rsplit('.').next() == Some("acks") {
            let scope = Scope::Producer(format!("the producer in {}", child.place));
            sources.add(
                &scope,
                Key::Acks,
                Rank::OtherName,
                child.stated().written(&quoted(name), "", ""),
            );
        } else if name == "replication.factor" && matches!(child.text(), Ok("1" | "2")) {
            let place = &child.place;
            let why = "the topics that this creates have few replicas; raise that to 3";
            sources.doubt(Fact::Topics, format!("{place}: {why}, or {RUNNING}"));
        } else if child.text().is_ok() {
            unread::pair(sources, name, &child.stated());
        } else {
            for item in child.items() {
                add_acks(sources, item);
            }
        }
    }
}

fn doubt_if_unapplied(sources: &mut Sources, node: &Node) {
    let annotation = UNAPPLIED.iter().find_map(|(name, value)| {
        let found = node.at(&["metadata", "annotations", name])?;
        found.text().ok()?.eq_ignore_ascii_case(value).then_some(found)
    });

    let has_failed = |condition: &&Node| {
        let kind = condition.text_at(&["type"]);
        let status = condition.text_at(&["status"]);
        matches!(
            kind.zip(status),
            Some(("Ready", "False") | ("NotReady" | "ReconciliationPaused", "True"))
        )
    };
    let mut conditions =
        node.at(&["status"]).into_iter().flat_map(|status| status.list("conditions"));
    if let Some(Node { place, .. }) = annotation.or_else(|| conditions.find(has_failed)) {
        let why = "the operator does not apply this resource, so the cluster may differ";
        sources.doubt(Fact::Further, format!("{place}: {why}; {RUNNING}"));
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

/// Returns the entries of a `config`, each with its spot.
fn settings(
    config: Option<&Node>,
    how: &'static str,
    owner: &str,
) -> Result<Vec<(String, Stated)>, String> {
    let pairs = config.map_or(Ok(Vec::new()), Node::pairs)?.into_iter();
    Ok(pairs.map(|(name, stated)| (name.clone(), stated.written(&name, how, owner))).collect())
}
