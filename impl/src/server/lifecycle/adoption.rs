//! Takes over the data folders of a single-broker Kafka cluster.
//!
//! klog uses Kafka's partition logs unchanged. It reads the topics and their settings once from
//! Kafka's metadata log, and does not modify that log.
//!
//! A starting broker replays that log into an `Image`, and converts the image into an `Import`. The
//! quorum then commits it: first `Legacy`, which has the topics, and then the settings that
//! `Legacy` cannot hold.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog_host::Files;
use serde_json::json;

use crate::server::cluster::session;
use crate::server::error::ServerError;
use crate::server::metadata::{Command, CommandV2, Edit, Edits, Legacy, MAX_PARTITIONS};
use crate::server::settings::{Settings, TopicSetting, Values, checked, resolve};
use crate::server::shared::Shared;
use crate::storage::data::Opened;
use crate::storage::data::layout::TopicPartition;
use crate::storage::disk::{Disk as _, FsDisk};
use crate::storage::log::batch::{self, BatchError};
use crate::storage::log::{Batches, LogError, split_name};
use crate::types::{Epoch, Offset};
use crate::wire::metadata_log::Change;
use crate::wire::{self, TopicId};

type Configs = BTreeMap<String, String>;

/// The position of a producer's open transaction in an entry of Kafka's producer snapshot. The
/// value is the transaction's first offset, or -1 if there is none.
const TRANSACTION_FIRST_OFFSET: usize = 7;

/// Returns the path of Kafka's metadata log, if the data folders have one.
pub fn metadata_log(settings: &Settings, files: &dyn Files) -> Option<PathBuf> {
    let folders =
        settings.log_dirs.iter().map(PathBuf::as_path).chain(settings.quorum_dir.parent());
    folders.map(|folder| folder.join("__cluster_metadata-0")).find(|path| files.is_directory(path))
}

/// Imports the topics of Kafka's metadata log into this cluster.
pub async fn adopt(
    shared: &Shared,
    path: &Path,
    cluster_id: &str,
    logs: &BTreeMap<TopicPartition, Opened>,
) -> Result<(), ServerError> {
    let Import { legacy, configure, left_out } = read(&shared.settings, path, cluster_id, logs)?;
    for what in left_out {
        shared.warn("not-adopted", json!({}), &format!("did not import {what}"));
    }

    let count = legacy.topics.len();
    // `insist` proposes a command until its outcome is known. Its outer error is fatal to the
    // broker, and the inner one is the quorum's refusal.
    session::insist(shared, &Command::Adopt(legacy)).await?.map_err(|why| {
        let quorum = shared.settings.quorum_dir.display();
        let remedy = format!("remove {quorum}, and start a new cluster on these folders");
        ServerError::Refused(format!("{}: {why}; {remedy}", path.display()))
    })?;
    for command in configure {
        if let Err(why) = session::insist(shared, &command).await? {
            shared.warn("not-adopted", json!({}), &format!("did not import a setting: {why}"));
        }
    }

    let message = format!("has taken over {count} topics from Kafka");
    shared.info("adopted", json!({"topics": count}), &message);
    Ok(())
}

/// The metadata of Kafka's controller.
#[derive(Default)]
struct Image {
    topics: BTreeMap<TopicId, KafkaTopic>,
    /// The dynamic settings, by resource type and name.
    configs: BTreeMap<(i8, String), Configs>,
    next_producer_id: i64,
    has_acls: bool,
}

#[derive(Default)]
struct KafkaTopic {
    name: String,
    partitions: BTreeMap<i32, KafkaPartition>,
}

struct KafkaPartition {
    replicas: Vec<i32>,
    /// An upper bound on the leader epoch. Every change of the partition counts as an election.
    max_leader_epoch: i32,
}

/// Kafka's metadata, in the form in which klog's quorum takes it.
pub struct Import {
    legacy: Legacy,
    /// The commands that import the remaining topic settings, for which `legacy` has no fields.
    configure: Vec<CommandV2>,
    /// What klog cannot import, in words for the operator.
    left_out: Vec<String>,
}

/// Reads Kafka's metadata log at `path`. Fails if klog could not serve the data correctly.
///
/// `logs` are the partitions in the data folders, and `cluster_id` is Kafka's. Each topic is
/// imported with its name, its settings, and a leader epoch for each partition.
pub fn read(
    settings: &Settings,
    path: &Path,
    cluster_id: &str,
    logs: &BTreeMap<TopicPartition, Opened>,
) -> Result<Import, ServerError> {
    let refused = |why: String| ServerError::Refused(format!("{}: {why}", path.display()));
    let broker = settings.node_id;
    let image = Image::read(path).map_err(refused)?;
    let partition_count: usize = image.topics.values().map(|topic| topic.partitions.len()).sum();
    if partition_count > MAX_PARTITIONS {
        let why = format!("klog supports {MAX_PARTITIONS} partitions at most; delete topics");
        return Err(refused(why));
    }

    let mut topics = BTreeMap::new();
    let mut configure = Vec::new();
    let mut left_out = Vec::new();
    for (&id, KafkaTopic { name, partitions }) in &image.topics {
        let mut epochs = Vec::new();
        for (index, partition) in (0..).zip(partitions.values()) {
            // The partition's log must be here, must belong to this topic, and must be the only
            // replica.
            let is_only_replica = partition.replicas == [broker.0];
            let log = match logs.get(&(name.clone(), index)) {
                Some(opened) if opened.topic_id == Some(id) && is_only_replica => &opened.log,
                _ => {
                    let why = format!("{name}-{index} is not in log.dirs, or has other replicas");
                    let remedy = "klog needs all folders of a single broker";
                    return Err(refused(format!("{why}; {remedy}")));
                }
            };

            // klog has no transactions, so it could not hide these records from a consumer that
            // reads only committed ones.
            if log.has_aborted()? || log.newest_snapshot()?.iter().any(has_open_transaction) {
                let why = format!("{name}-{index} has an aborted or open transaction");
                let remedy = "klog would serve its records; delete the topic in Kafka";
                return Err(refused(format!("{why}, and {remedy}")));
            }

            // Find a leader epoch that neither Kafka's metadata nor the log exceeds. klog's first
            // leader gets a higher one, so that the epochs in the log keep rising.
            let epochs_in_log = log.epochs().iter().map(|start| start.epoch);
            epochs.push(epochs_in_log.fold(Epoch(partition.max_leader_epoch), Ord::max));
        }

        // `values` has all of the topic's settings, as text. `resolve` parses them into the
        // `TopicConfig` that `Legacy` stores, which has fields for only some. Each setting that
        // `config` does not reproduce needs an edit.
        let values = image.values_of(name, settings, &mut left_out);
        let (config, _) = resolve(&[&values]);
        let edits: Edits = values
            .into_iter()
            .filter(|(setting, value)| config.values().get(setting) != Some(value))
            .map(|(setting, value)| (setting, Edit::Set(value)))
            .collect();
        if !edits.is_empty() {
            configure.push(CommandV2::Configure { topic: Some(id), edits });
        }
        topics.insert(id, (name.clone(), config, epochs));
    }
    if image.has_acls {
        left_out.push("Kafka's ACLs: klog gives all clients full access".to_owned());
    }

    let next_producer_id = image.next_producer_id;
    let legacy = Legacy { cluster_id: cluster_id.to_owned(), broker, next_producer_id, topics };
    Ok(Import { legacy, configure, left_out })
}

/// Whether an entry of Kafka's producer snapshot has an open transaction.
fn has_open_transaction(producer: &[i64; 8]) -> bool {
    producer[TRANSACTION_FIRST_OFFSET] >= 0
}

impl Image {
    /// Reads the latest snapshot and the records after it.
    fn read(path: &Path) -> Result<Self, String> {
        let remedy = |error: LogError| format!("{error}; start Kafka on it once, and stop it");
        let disk = FsDisk::existing(path);
        let names = disk.list().map_err(|error| remedy(error.into()))?;

        let mut image = Self::default();
        let mut next = Offset(0);
        if let Some(snapshot) = names.iter().rfind(|name| name.ends_with(".checkpoint")) {
            // A snapshot numbers its own records from 0. Its name says where the log continues.
            image.replay(Batches::in_file(&disk, snapshot).map_err(remedy)?, &mut Offset(0))?;
            if let Some((end, _)) = split_name(snapshot) {
                next = end;
            }
        }
        image.replay(Batches::in_directory(&disk).map_err(remedy)?, &mut next)?;
        Ok(image)
    }

    /// Applies the records that start at offset `next`. A gap is an error, because it could hide a
    /// topic.
    fn replay(
        &mut self,
        mut batches: Batches<'_, FsDisk>,
        next: &mut Offset,
    ) -> Result<(), String> {
        let unreadable = |offset: Offset, why: &dyn std::fmt::Display| {
            format!("at offset {offset} expected {why}; start Kafka 4 on it once, and stop it")
        };

        while let Some(stored) = batches.next_batch().map_err(|error| error.to_string())? {
            let header = stored.header;
            let from = *next;
            if header.base_offset > from {
                return Err(unreadable(from, &"a batch"));
            }
            *next = header.next_offset().max(from);

            let invalid = |error: BatchError| unreadable(header.base_offset, &error);
            for record in batch::unpack(stored.bytes, header).map_err(invalid)?.records() {
                let record = record.map_err(invalid)?;
                if record.offset >= from && !header.is_control() {
                    let change = Change::decode(record.value.unwrap_or_default())
                        .map_err(|_| unreadable(record.offset, &"a record of Kafka 4"))?;
                    self.apply(change);
                }
            }
        }

        match batches.invalid {
            Some((_, error)) => Err(unreadable(*next, &error)),
            None => Ok(()),
        }
    }

    fn apply(&mut self, change: Change<'_>) {
        match change {
            Change::Topic { name, id } => {
                self.topics
                    .insert(id, KafkaTopic { name: name.into(), partitions: BTreeMap::new() });
            }
            Change::Partition { index, topic, replicas, leader_epoch } => {
                let partition = KafkaPartition { replicas, max_leader_epoch: leader_epoch };
                self.topics.entry(topic).or_default().partitions.insert(index, partition);
            }
            Change::Altered { index, topic } => {
                if let Some(topic) = self.topics.get_mut(&topic)
                    && let Some(partition) = topic.partitions.get_mut(&index)
                {
                    partition.max_leader_epoch = partition.max_leader_epoch.saturating_add(1);
                }
            }
            Change::Config { resource_type, resource, name, value } => {
                let configs = self.configs.entry((resource_type, resource.to_owned())).or_default();
                match value {
                    Some(value) => configs.insert(name.to_owned(), value.to_owned()),
                    None => configs.remove(name),
                };
            }
            Change::RemoveTopic(id) => {
                let name = self.topics.remove(&id).unwrap_or_default().name;
                self.configs.remove(&(wire::TOPIC_RESOURCE, name));
            }
            Change::NextProducerId(id) => self.next_producer_id = id,
            Change::Acl => self.has_acls = true,
            Change::Other => {}
        }
    }

    /// Resolves a topic's settings as Kafka does. In rising precedence, they come from the file,
    /// the cluster defaults, this broker's dynamic settings, and the topic.
    fn values_of(&self, topic: &str, settings: &Settings, left_out: &mut Vec<String>) -> Values {
        let configs_of = |resource_type, resource: &str| {
            self.configs.get(&(resource_type, resource.to_owned())).into_iter().flatten()
        };
        let of_cluster = configs_of(wire::BROKER_RESOURCE, "");
        let of_broker = configs_of(wire::BROKER_RESOURCE, &settings.node_id.to_string());
        // A broker's setting counts under the name of the topic setting whose default it is.
        let inherited = of_cluster.chain(of_broker).filter_map(|(name, value)| {
            let topic_setting = TopicSetting::with_default(name)?;
            Some((topic_setting.name, value))
        });
        let of_topic =
            configs_of(wire::TOPIC_RESOURCE, topic).map(|(name, value)| (name.as_str(), value));

        let mut values = settings.defaults();
        for (name, value) in inherited.chain(of_topic) {
            match checked(name, value) {
                Ok(value) => drop(values.insert(name.to_owned(), value)),
                Err(why) => left_out.push(format!("a setting of topic {topic}: {why}")),
            }
        }
        values
    }
}
