//! Keeps a damaged log closed until `server/repair.rs` has repaired it.
//!
//! If the damage is found later, the broker first restarts to get a new broker epoch. The ISR, the
//! ELR and in-flight fetches all assume that a log is not lost within a broker epoch.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;

use super::Worker;
use crate::controller::Controller;
use crate::server::error::ServerError;
use crate::server::frames::lock;
use crate::server::metadata::Topic;
use crate::server::shared::Shared;
use crate::server::steps::parts::Round;
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::{Damaged, LogDirs};
use crate::witness::PartitionId;

/// The damage found at startup or by the shards.
#[derive(Default)]
pub struct Damage {
    pub first: OnceLock<String>,
    pub must_restart: AtomicBool,
}

impl Damage {
    pub fn tell(&self, shared: &Shared, (topic, index): &TopicPartition, what: &str) {
        // The scan's advice is for a log that no replica can repair.
        let what = what.split("; nothing was changed").next().unwrap_or(what);
        let message = format!("{topic}-{index} is damaged, and {what}");
        shared.warn("damaged", json!({"topic": topic, "partition": index}), &message);
        shared.metrics.damaged_partitions.inc();
        self.first.get_or_init(|| message);
    }
}

impl Worker {
    /// Returns true if this replica's log is damaged, and waits for its repair. A damaged log that
    /// is not needed is renamed to a stray directory, or deleted if its topic was deleted.
    pub(super) fn stays_offline(
        &mut self,
        (id, topic): (PartitionId, &Topic),
        controller: &Controller,
        round: &Round<'_>,
    ) -> Result<bool, ServerError> {
        let (shared, name) = (&self.common.shared, (topic.name.to_string(), id.1));
        let mut storage = lock(&self.common.storage);
        let Some(damaged) = storage.damaged.get(&name).cloned() else { return Ok(false) };
        if damaged.topic_id.is_none_or(|own| own == id.0) {
            if controller.partition().replicas.contains(&shared.settings.node_id) {
                return Ok(true);
            }
            round.witness.iter().for_each(|witness| witness.of(id).damaged());
        }
        storage.damaged.remove(&name);
        drop_damaged(shared, storage.dirs(), &name, &damaged).map(|()| false)
    }

    /// Opens a log that has been repaired.
    pub(super) async fn reopen(
        &mut self,
        id: PartitionId,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let metadata = self.metadata.clone();
        let Some(topic) = metadata.topic(id.0).filter(|_| !self.has_stopped) else { return Ok(()) };
        // A change of the metadata may have opened it first.
        if self.shard.get(id).is_some() {
            return Ok(());
        }
        self.apply_partition(None, (id, topic), round).await
    }

    /// Removes each damaged log, on any shard, whose partition is not in the metadata.
    pub(super) fn drop_damaged_without_topic(&self) -> Result<(), ServerError> {
        let (shared, mut storage) = (&self.common.shared, lock(&self.common.storage));
        let metadata = shared.metadata();
        for (name, damaged) in storage.damaged.clone() {
            if metadata.topic_named(&name.0).and_then(|it| it.partition(name.1)).is_none() {
                storage.damaged.remove(&name);
                drop_damaged(shared, storage.dirs(), &name, &damaged)?;
            }
        }
        Ok(())
    }

    /// Reports new damage in open logs, and requests a restart once another replica can lead.
    pub(super) fn heed_damage(&mut self, touched: &[PartitionId]) {
        let (shared, damage) = (&self.common.shared, &self.common.damage);
        for (id, hosted) in touched.iter().filter_map(|id| Some((*id, self.shard.get(*id)?))) {
            if let Some(error) = hosted.damage.as_ref().filter(|_| self.damaged.insert(id)) {
                let what = "is served without the damaged batch until another replica is in sync. \
                            This broker then restarts by itself, and repairs it";
                damage.tell(shared, &hosted.name, &format!("{what}: {error}"));
            }
        }
        let before = self.damaged.len();
        self.damaged.retain(|id| self.shard.get(*id).is_some_and(|it| it.damage.is_some()));
        if self.damaged.len() < before {
            shared.metrics.damaged_partitions.dec_by((before - self.damaged.len()) as i64);
        }
        let all = self.damaged.iter().filter_map(|id| self.metadata.topic(id.0)?.partition(id.1));
        if all.flat_map(|it| &it.partition().isr).any(|id| *id != shared.settings.node_id)
            && shared.quorum.leader().is_some()
            && !damage.must_restart.swap(true, Ordering::SeqCst)
        {
            shared.warn("restart", json!({}), "is restarting to repair a damaged log");
        }
    }
}

/// Renames a damaged log to a stray directory, or deletes it if the metadata records its topic's
/// deletion.
fn drop_damaged(
    shared: &Shared,
    dirs: &mut LogDirs,
    name: &TopicPartition,
    damaged: &Damaged,
) -> Result<(), ServerError> {
    if damaged.topic_id.is_some_and(|id| shared.metadata().remembers_deleting(id)) {
        dirs.remove(std::slice::from_ref(name))?;
    } else {
        for stray in dirs.set_aside(name, damaged.offsets())? {
            shared.set_aside(name, "this broker no longer needs its damaged log", &stray);
        }
    }
    shared.metrics.damaged_partitions.dec();
    Ok(())
}
