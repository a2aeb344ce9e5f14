//! Keeps a damaged log closed until `server/replication/repair.rs` has repaired it.
//!
//! If the damage is found later, the broker first restarts to get a new broker epoch. The ISR, the
//! ELR and in-flight fetches all assume that a log is not lost within a broker epoch.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;

use super::Worker;
use crate::controller::Controller;
use crate::process_log::PartitionId;
use crate::server::error::ServerError;
use crate::server::metadata::Topic;
use crate::server::shared::Shared;
use crate::server::shared::frames::lock;
use crate::server::steps::parts::Round;
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::{Damaged, LogDirs};

/// The damage found at startup or by the shards.
#[derive(Default)]
pub struct Damage {
    /// The description of the first damaged log.
    pub first: OnceLock<String>,
    /// Whether an open log is damaged, and a restart would let it be repaired.
    pub must_restart: AtomicBool,
}

impl Damage {
    /// Logs and counts a damaged log. `what` says what happens to it, and what the damage is.
    pub fn report(&self, shared: &Shared, (topic, index): &TopicPartition, what: &str) {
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
    pub(super) fn awaits_repair(
        &mut self,
        id: PartitionId,
        topic: &Topic,
        controller: &Controller,
        round: &Round<'_>,
    ) -> Result<bool, ServerError> {
        let shared = &self.common.shared;
        let (topic_id, index) = id;
        let name = (topic.name.to_string(), index);
        let mut storage = lock(&self.common.storage);
        let Some(damaged) = storage.damaged.get(&name).cloned() else { return Ok(false) };

        // The log may also be that of an earlier topic with the same name. One without a readable
        // topic id counts as this topic's.
        let is_of_this_topic = damaged.topic_id.is_none_or(|stored_id| stored_id == topic_id);
        if is_of_this_topic {
            if controller.partition().replicas.contains(&shared.settings.node_id) {
                return Ok(true);
            }
            // This broker is no longer a replica. The process log, which `conform accept` checks
            // against the model, must show that its log goes away.
            if let Some(recorder) = round.recorder {
                recorder.of(id).damaged();
            }
        }

        storage.damaged.remove(&name);
        drop_damaged(shared, storage.dirs(), &name, &damaged)?;
        Ok(false)
    }

    /// Opens a log that has been repaired.
    pub(super) async fn reopen(
        &mut self,
        id: PartitionId,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        // A change of the metadata may have opened it first.
        let is_open = self.shard.get(id).is_some();
        if self.has_stopped || is_open {
            return Ok(());
        }

        let metadata = self.metadata.clone();
        let (topic_id, _) = id;
        let Some(topic) = metadata.topic(topic_id) else { return Ok(()) };
        self.apply_partition(None, id, topic, round).await
    }

    /// Removes each damaged log, on any shard, whose partition is not in the metadata.
    pub(super) fn drop_damaged_without_topic(&self) -> Result<(), ServerError> {
        let shared = &self.common.shared;
        let mut storage = lock(&self.common.storage);
        let metadata = shared.metadata();
        for (name, damaged) in storage.damaged.clone() {
            if metadata.controller_named(&name).is_none() {
                storage.damaged.remove(&name);
                drop_damaged(shared, storage.dirs(), &name, &damaged)?;
            }
        }
        Ok(())
    }

    /// Reports new damage in open logs, and requests a restart once another replica can lead.
    pub(super) fn check_damage(&mut self, touched: &[PartitionId]) {
        let shared = &self.common.shared;
        let damage = &self.common.damage;
        // `touched` has the partitions that were just used, so only they can have found damage.
        // Each log is reported once.
        for &id in touched {
            if let Some(hosted) = self.shard.get(id)
                && let Some(error) = &hosted.damage
                && self.damaged.insert(id)
            {
                let what = "is served without the damaged batch until another replica is in sync. \
                            This broker then restarts by itself, and repairs it";
                damage.report(shared, &hosted.name, &format!("{what}: {error}"));
            }
        }

        // Forget the logs that are gone, or no longer damaged.
        let count_before = self.damaged.len();
        self.damaged.retain(|id| self.shard.get(*id).is_some_and(|hosted| hosted.damage.is_some()));
        if self.damaged.len() < count_before {
            shared.metrics.damaged_partitions.dec_by((count_before - self.damaged.len()) as i64);
        }

        // Restart only if another replica of a damaged log is in sync and can take over, and the
        // quorum has a leader to elect it. Until then, a log with a bad batch is better than none.
        let controllers = self.damaged.iter().filter_map(|id| self.metadata.controller(*id));
        let mut in_sync = controllers.flat_map(|controller| &controller.partition().isr);
        let has_other_in_sync = in_sync.any(|broker| *broker != shared.settings.node_id);
        if has_other_in_sync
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
