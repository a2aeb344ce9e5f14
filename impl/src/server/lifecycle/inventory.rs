//! Compares the logs that a starting broker has found with the metadata.
//!
//! The broker does this after it has caught up with the metadata, and before it serves any log.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use crate::process_log::PartitionId;
use crate::server::error::ServerError;
use crate::server::metadata::Purged;
use crate::server::replication::worker::{UnknownLog, drop_logs};
use crate::server::shared::Shared;
use crate::server::steps::hosted::unexplained_start;
use crate::storage::data::intact::Intact;
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::{Damaged, LogDirs, Opened};
use crate::storage::log::salvage::epoch_at;
use crate::types::Offset;

/// Deletes the logs of topics that are not in the metadata, or keeps them as stray directories. A
/// log from another cluster suggests a wrong setting, and fails the startup.
pub fn drop_unknown(
    shared: &Shared,
    dirs: &mut LogDirs,
    logs: &mut BTreeMap<TopicPartition, Opened>,
) -> Result<(), ServerError> {
    let metadata = shared.metadata();
    let mut unknown = Vec::new();
    for (name @ (topic_name, _), Opened { log, topic_id, .. }) in &*logs {
        let found = UnknownLog { name: name.clone(), topic_id: *topic_id, offsets: log.offsets() };
        match *topic_id {
            // The topic exists, so the log stays.
            Some(id) if metadata.topic(id).is_some_and(|topic| *topic.name == *topic_name) => {
                warn_if_forgotten(shared, name);
            }
            // This cluster issued or imported the id, so the topic was deleted, or lost with a part
            // of the metadata.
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

    // Close those logs. `drop_logs` then deletes one if it has no topic id or its topic's deletion
    // is recorded, and renames any other to a stray directory, which no replica serves.
    logs.retain(|name, _| unknown.iter().all(|log| log.name != *name));
    drop_logs(shared, dirs, unknown)
}

/// Warns of a log whose partition was added by a change that the metadata has lost.
fn warn_if_forgotten(shared: &Shared, name: &TopicPartition) {
    if shared.metadata().controller_named(name).is_some() {
        return;
    }

    let (topic, index) = name;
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
        let Some(controller) = metadata.controller_named(name) else { return true };
        // The controller has allowed the deletion of the records below this offset. If it does not
        // know how far that is, there is nothing to compare with.
        let Some(deletable) = controller.deletable() else { return true };
        let start = log.start();
        if start <= deletable {
            return true;
        }

        // The log has lost its first records, so close it and leave it to the repair.
        let disk = log.disk().clone();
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
    for (why, names) in &intact.doubted {
        let (topic, index) = &names[0];
        let others = names.len() - 1;
        let more = if others > 0 { format!(" and {others} more") } else { String::new() };
        let message = format!("{topic}-{index}{more} may lack acknowledged records: {why}");
        shared.warn("not-intact", json!({"partitions": names.len()}), &message);
    }

    // `intact.epoch` is the previous incarnation's broker epoch, and is `None` if no log is intact.
    // The broker then registers as after an unclean shutdown, which needs no list.
    let mut doubted = BTreeSet::new();
    if intact.epoch.is_none() {
        return doubted;
    }
    let metadata = shared.metadata();
    for topic in metadata.topics() {
        for (id @ (_, index), controller) in topic.partition_ids().zip(&topic.partitions) {
            let is_assigned = controller.partition().replicas.contains(&shared.settings.node_id);
            let name = (topic.name.to_string(), index);
            // A log that was intact at first may since have been found damaged, and is then not in
            // `logs`.
            let is_intact = intact.has(&name) && logs.contains_key(&name);
            if is_assigned && !is_intact {
                doubted.insert(id);
            }
        }
    }
    doubted
}

/// Returns the logs that may have missed tombstones which the other replicas have since removed.
///
/// Such a log could bring back a deleted key. For each compacted partition, the metadata has the
/// *prefix* of the log in which tombstones may have been removed: its end `below`, and the leader
/// `epoch` of its last record.
pub fn outdated(
    shared: &Shared,
    intact: &Intact,
    logs: &BTreeMap<TopicPartition, Opened>,
    damaged: &BTreeMap<TopicPartition, Damaged>,
) -> BTreeSet<PartitionId> {
    let metadata = shared.metadata();
    let id_of = |(topic, index): &TopicPartition| Some((metadata.topic_named(topic)?.id, *index));
    let mut outdated = BTreeSet::new();

    for (name, Opened { log, .. }) in logs {
        let Some(id) = id_of(name) else { continue };
        // Tombstones may be gone from the offsets below `below`. For example, a key has a value at
        // offset 3 and a tombstone at 8, and this log is a backup that ends at 5. If the others
        // have removed the tombstone, this replica never fetches it, and keeps the value. So a log
        // is safe only if it has none of those offsets, or all of them.
        let Purged { below, epoch } = metadata.purged(id);
        let has_none_of_prefix = log.offsets().is_empty() || below <= log.start();
        // An intact log has missed nothing, because every replica had compacted that prefix.
        if intact.has(name) || has_none_of_prefix {
            continue;
        }
        // If the prefix's last record has the same leader epoch, the logs agree up to there.
        let has_whole_prefix =
            below <= log.leo() && epoch_at(log.epochs(), Offset(below.0 - 1)) == Some(epoch);
        if !has_whole_prefix {
            outdated.insert(id);
        }
    }

    // Of a damaged log, only the checkpoints are known.
    for (name, log) in damaged {
        let Some(id) = id_of(name) else { continue };
        if log.checkpoints.high_watermark < metadata.purged(id).below {
            outdated.insert(id);
        }
    }
    outdated
}
