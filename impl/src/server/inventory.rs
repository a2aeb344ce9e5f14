//! Compares the logs that a starting broker has found with the metadata.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::error::ServerError;
use super::metadata::Purged;
use super::shared::Shared;
use super::steps::hosted::unexplained_start;
use super::worker::drop_logs;
use crate::storage::data::intact::Intact;
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::{Damaged, LogDirs, Opened};
use crate::storage::log::salvage::epoch_at;
use crate::types::Offset;
use crate::witness::PartitionId;

/// Deletes the logs of topics that are not in the metadata, or keeps them as stray directories. A
/// log from another cluster suggests a wrong setting, and fails the startup.
pub fn drop_unknown(
    shared: &Shared,
    dirs: &mut LogDirs,
    logs: &mut BTreeMap<TopicPartition, Opened>,
) -> Result<(), ServerError> {
    let (metadata, mut unknown) = (shared.metadata(), Vec::new());
    for (partition, Opened { log, topic_id, .. }) in &*logs {
        let found = (partition.clone(), *topic_id, log.offsets());
        match *topic_id {
            Some(id) if metadata.topic(id).is_some_and(|topic| *topic.name == partition.0) => {
                tell_if_forgotten(shared, partition);
            }
            Some(id) if metadata.may_have_had(id) => unknown.push(found),
            // The broker crashed while creating this log.
            None if log.leo().0 == 0 => unknown.push(found),
            _ => {
                let path = log.disk().root().display();
                let remedy = "check metadata.log.dir and the voters, or move it elsewhere";
                let why = format!("{path} belongs to no topic of this cluster; {remedy}");
                return Err(ServerError::Refused(why));
            }
        }
    }
    logs.retain(|partition, _| unknown.iter().all(|it| it.0 != *partition));
    drop_logs(shared, dirs, unknown)
}

/// Warns of a log whose partition was added by a change that the metadata has lost.
fn tell_if_forgotten(shared: &Shared, (topic, index): &TopicPartition) {
    let metadata = shared.metadata();
    if metadata.topic_named(topic).is_some_and(|known| known.partition(*index).is_some()) {
        return;
    }
    let message = format!(
        "{topic}-{index} is not served, because the metadata has no such partition; its log is \
         kept, and `klog topic alter {topic} --partitions {}` adds it again",
        index + 1
    );
    shared.warn("unknown-partition", json!({"topic": topic, "partition": index}), &message);
}

/// Treats each log as damaged that starts later than any deletion explains (rule W2).
pub fn doubt_starts(
    shared: &Shared,
    logs: &mut BTreeMap<TopicPartition, Opened>,
    damaged: &mut BTreeMap<TopicPartition, Damaged>,
) {
    let metadata = shared.metadata();
    logs.retain(|name, Opened { log, topic_id, high_watermark }| {
        let deletable =
            metadata.topic_named(&name.0).and_then(|topic| topic.partition(name.1)?.deletable());
        let Some(deletable) = deletable.filter(|deletable| *deletable < log.start()) else {
            return true;
        };
        let (disk, start) = (log.disk().clone(), log.start());
        let error = format!("{}: {}", disk.root().display(), unexplained_start(start, deletable));
        let checkpoints = log.before_checkpoint(*high_watermark);
        damaged.insert(name.clone(), Damaged { topic_id: *topic_id, checkpoints, disk, error });
        false
    });
}

/// Returns the replicas that may have lost acknowledged records, and logs the reasons.
pub fn not_intact(
    shared: &Shared,
    intact: &Intact,
    logs: &BTreeMap<TopicPartition, Opened>,
) -> BTreeSet<PartitionId> {
    for (why, logs) in &intact.doubted {
        let ((topic, index), more) = (&logs[0], logs.len() - 1);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let message = format!("{topic}-{index}{more} may lack acknowledged records: {why}");
        shared.warn("not-intact", json!({"partitions": logs.len()}), &message);
    }
    let (metadata, mut all) = (shared.metadata(), BTreeSet::new());
    for topic in metadata.topics().filter(|_| intact.epoch.is_some()) {
        for (id, controller) in topic.partition_ids().zip(&topic.partitions) {
            let is_ours = controller.partition().replicas.contains(&shared.settings.node_id);
            let name = (topic.name.to_string(), id.1);
            if is_ours && !(intact.has(&name) && logs.contains_key(&name)) {
                all.insert(id);
            }
        }
    }
    all
}

/// Returns the logs that may have missed tombstones which the other replicas have since removed.
pub fn outdated(
    shared: &Shared,
    intact: &Intact,
    logs: &BTreeMap<TopicPartition, Opened>,
    damaged: &BTreeMap<TopicPartition, Damaged>,
) -> BTreeSet<PartitionId> {
    let metadata = shared.metadata();
    let purged = |(topic, index): &TopicPartition| {
        let id = (metadata.topic_named(topic)?.id, *index);
        Some((id, metadata.purged(id)))
    };
    let lacks_prefix = |(name, Opened { log, .. }): (&TopicPartition, &Opened)| {
        let (id, Purged { below, epoch }) = purged(name)?;
        let has_none_of_it = log.offsets().is_empty() || below <= log.start();
        let has_all =
            || below <= log.leo() && epoch_at(log.epochs(), Offset(below.0 - 1)) == Some(epoch);
        (!intact.has(name) && !has_none_of_it && !has_all()).then_some(id)
    };
    // Of a damaged log, only the checkpoints are known.
    let may_lack_it = |(name, log): (&TopicPartition, &Damaged)| {
        let (id, Purged { below, .. }) = purged(name)?;
        (log.checkpoints.high_watermark < below).then_some(id)
    };
    logs.iter().filter_map(lacks_prefix).chain(damaged.iter().filter_map(may_lack_it)).collect()
}
