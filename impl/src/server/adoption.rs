//! Takes over the data folders of a single-broker Kafka cluster.
//!
//! klog uses Kafka's partition logs unchanged. It reads the topics and their settings once from
//! Kafka's metadata log, and does not modify that log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog_host::Files;
use serde_json::json;

use super::error::ServerError;
use super::metadata::{Command, CommandV2, Edit, Edits, Legacy, MAX_PARTITIONS};
use super::session;
use super::settings::{Settings, TopicSetting, Values, checked, resolve};
use super::shared::Shared;
use crate::storage::data::Opened;
use crate::storage::data::layout::TopicPartition;
use crate::storage::disk::{Disk as _, FsDisk};
use crate::storage::log::batch::{self, BatchError};
use crate::storage::log::{Batches, LogError, split_name};
use crate::types::{Epoch, Offset};
use crate::wire::metadata_log::Change;
use crate::wire::{self, TopicId};

type Configs = BTreeMap<String, String>;

/// Each partition's replicas, and an upper bound on its leader epoch.
type Partitions = BTreeMap<i32, (Vec<i32>, i32)>;

/// Returns the path of Kafka's metadata log, if the data folders have one.
pub fn metadata_log(settings: &Settings, files: &dyn Files) -> Option<PathBuf> {
    let folders =
        settings.log_dirs.iter().map(PathBuf::as_path).chain(settings.quorum_dir.parent());
    folders.map(|it| it.join("__cluster_metadata-0")).find(|it| files.is_directory(it))
}

/// Imports the topics of Kafka's metadata log into this cluster.
pub async fn adopt(
    shared: &Shared,
    (path, cluster_id): (&Path, &str),
    logs: &BTreeMap<TopicPartition, Opened>,
) -> Result<(), ServerError> {
    let Found { legacy, further, left_out } = read(&shared.settings, (path, cluster_id), logs)?;
    for what in left_out {
        shared.warn("not-adopted", json!({}), &format!("did not import {what}"));
    }
    let count = legacy.topics.len();
    session::insist(shared, &Command::Adopt(legacy)).await?.map_err(|why| {
        let quorum = shared.settings.quorum_dir.display();
        let remedy = format!("remove {quorum}, and start a new cluster on these folders");
        ServerError::Refused(format!("{}: {why}; {remedy}", path.display()))
    })?;
    for command in further {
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
    topics: BTreeMap<TopicId, (String, Partitions)>,
    /// The dynamic settings, by resource type and name.
    configs: BTreeMap<(i8, String), Configs>,
    next_producer_id: i64,
    has_acls: bool,
}

pub struct Found {
    legacy: Legacy,
    /// The commands that import the remaining topic settings, for which `legacy` has no fields.
    further: Vec<CommandV2>,
    left_out: Vec<String>,
}

/// Reads Kafka's metadata. Fails if klog could not serve the data correctly.
pub fn read(
    settings: &Settings,
    (path, cluster_id): (&Path, &str),
    logs: &BTreeMap<TopicPartition, Opened>,
) -> Result<Found, ServerError> {
    let refused = |why: String| ServerError::Refused(format!("{}: {why}", path.display()));
    let (image, broker) = (Image::read(path).map_err(refused)?, settings.node_id);
    if image.topics.values().map(|it| it.1.len()).sum::<usize>() > MAX_PARTITIONS {
        return Err(refused(format!(
            "klog supports {MAX_PARTITIONS} partitions at most; delete topics"
        )));
    }
    let (mut topics, mut further, mut left_out) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (&id, (name, partitions)) in &image.topics {
        let mut epochs = Vec::new();
        for (index, (replicas, epoch)) in (0..).zip(partitions.values()) {
            let log = logs.get(&(name.clone(), index)).filter(|it| it.topic_id == Some(id));
            let Some(Opened { log, .. }) = log.filter(|_| *replicas == [broker.0]) else {
                let why = format!("{name}-{index} is not in log.dirs, or has other replicas");
                return Err(refused(format!("{why}; klog needs all folders of a single broker")));
            };
            let is_open = |it: &[i64; 8]| it[7] >= 0;
            if log.has_aborted()? || log.newest_snapshot()?.iter().any(is_open) {
                let why = format!("{name}-{index} has an aborted or open transaction");
                let remedy = "klog would serve its records; delete the topic in Kafka";
                return Err(refused(format!("{why}, and {remedy}")));
            }
            epochs.push(log.epochs().iter().map(|it| it.epoch).fold(Epoch(*epoch), Ord::max));
        }
        let values = image.values_of(name, settings, &mut left_out);
        let config = resolve(&[&values]).0;
        let others = values.into_iter().filter(|it| config.values().get(&it.0) != Some(&it.1));
        let edits: Edits = others.map(|(name, value)| (name, Edit::Set(value))).collect();
        further
            .extend((!edits.is_empty()).then_some(CommandV2::Configure { topic: Some(id), edits }));
        topics.insert(id, (name.clone(), config, epochs));
    }
    left_out.extend(
        image.has_acls.then(|| "Kafka's ACLs: klog gives all clients full access".to_owned()),
    );
    let next_producer_id = image.next_producer_id;
    let legacy = Legacy { cluster_id: cluster_id.to_owned(), broker, next_producer_id, topics };
    Ok(Found { legacy, further, left_out })
}

impl Image {
    /// Reads the latest snapshot and the records after it.
    fn read(path: &Path) -> Result<Self, String> {
        let remedy = |error: LogError| format!("{error}; start Kafka on it once, and stop it");
        let (disk, mut image) = (FsDisk::existing(path), Self::default());
        let names = disk.list().map_err(|error| remedy(error.into()))?;
        let snapshot = names.iter().rfind(|name| name.ends_with(".checkpoint"));
        let mut next = snapshot.and_then(|name| split_name(name)).map_or(Offset(0), |it| it.0);
        if let Some(name) = snapshot {
            image.replay(Batches::in_file(&disk, name).map_err(remedy)?, &mut Offset(0))?;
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
        while let Some(it) = batches.next_batch().map_err(|error| error.to_string())? {
            let (from, bad) =
                (*next, |error: BatchError| unreadable(it.header.base_offset, &error));
            if it.header.base_offset > from {
                return Err(unreadable(from, &"a batch"));
            }
            *next = it.header.next_offset().max(from);
            for record in batch::unpack(it.bytes, it.header).map_err(bad)?.records() {
                let record = record.map_err(bad)?;
                if record.offset >= from && !it.header.is_control() {
                    let change = Change::decode(record.value.unwrap_or_default());
                    self.apply(
                        change.map_err(|_| unreadable(record.offset, &"a record of Kafka 4"))?,
                    );
                }
            }
        }
        batches.invalid.map_or(Ok(()), |(_, error)| Err(unreadable(*next, &error)))
    }

    fn apply(&mut self, change: Change<'_>) {
        match change {
            Change::Topic { name, id } => {
                self.topics.insert(id, (name.into(), BTreeMap::new()));
            }
            Change::Partition { index, topic, replicas, leader_epoch } => {
                self.topics.entry(topic).or_default().1.insert(index, (replicas, leader_epoch));
            }
            Change::Altered { index, topic } => {
                let known = self.topics.get_mut(&topic).and_then(|it| it.1.get_mut(&index));
                if let Some((_, epoch)) = known {
                    *epoch = epoch.saturating_add(1);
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
                let name = self.topics.remove(&id).unwrap_or_default().0;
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
        let of =
            |kind, name: &str| self.configs.get(&(kind, name.to_owned())).into_iter().flatten();
        let broker = settings.node_id.to_string();
        let inherited = of(wire::BROKER_RESOURCE, "").chain(of(wire::BROKER_RESOURCE, &broker));
        let inherited =
            inherited.filter_map(|it| Some((TopicSetting::with_default(it.0)?.name, it.1)));
        let mut values = settings.defaults();
        for (name, value) in
            inherited.chain(of(wire::TOPIC_RESOURCE, topic).map(|it| (&**it.0, it.1)))
        {
            match checked(name, value) {
                Ok(value) => drop(values.insert(name.to_owned(), value)),
                Err(why) => left_out.push(format!("a setting of topic {topic}: {why}")),
            }
        }
        values
    }
}
