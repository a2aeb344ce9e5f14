//! Opens, updates and deletes a shard's replicas to match the metadata.
//!
//! A log that may be the last copy of committed records is set aside instead of being deleted.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use klog_host::DiskSpace;
use serde_json::json;

use super::{UnknownLog, Worker, drop_logs};
use crate::controller::Controller;
use crate::partition::Partition;
use crate::process_log::PartitionId;
use crate::replica;
use crate::server::error::ServerError;
use crate::server::metadata::{Metadata, Topic};
use crate::server::settings::Cleanup;
use crate::server::shared::frames::lock;
use crate::server::shared::logging::last_copy_message;
use crate::server::steps::hosted::{Hosted, SetAsidePolicy, Standing};
use crate::server::steps::parts::{Event, Output, Round};
use crate::types::BrokerId;

/// The number of logs that are created immediately. The rest are created over later rounds, for
/// about `CREATION_MS` per round.
pub const CREATIONS: usize = 8;
const CREATION_MS: i64 = 20;

/// The end of the log line about a replica that a reassignment has removed.
pub(super) const REMOVED: &str = "is no longer a replica, and has removed its log";

impl Worker {
    /// Applies the newest metadata, skipping any versions in between (rule M6).
    pub(super) async fn apply_metadata(
        &mut self,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let new = self.common.shared.metadata();
        let old = std::mem::replace(&mut self.metadata, new.clone());
        if Arc::ptr_eq(&old, &new) {
            return Ok(());
        }

        let dropped = old.topics().filter(|topic| new.topic(topic.id).is_none());
        let freed_names: BTreeSet<_> = dropped.map(|topic| topic.name.to_lowercase()).collect();
        if !freed_names.is_empty() {
            self.drop_missing_topics(&new, round).await?;
        }
        for topic in new.topics() {
            let before = old.topic(topic.id);
            let is_freed =
                !freed_names.is_empty() && freed_names.contains(&topic.name.to_lowercase());
            match before {
                // A topic that has not changed is still the same allocation.
                Some(before) if !is_freed && Arc::ptr_eq(before, topic) => {}
                Some(before) if !is_freed && before.config == topic.config => {
                    let changed = changed_partitions(&old, &new, topic);
                    self.apply_partitions(Some(before), topic, changed, round).await?;
                }
                _ => self.apply_topic(before, topic, round).await?,
            }
        }
        Ok(())
    }

    /// Removes the replicas of the topics that `metadata` does not have.
    async fn drop_missing_topics(
        &mut self,
        metadata: &Metadata,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let is_gone = |(topic_id, _): PartitionId| metadata.topic(topic_id).is_none();
        self.cancel_cleaning(is_gone).await;
        self.slots.retain(|id, _| !is_gone(*id));

        let mut logs = Vec::new();
        for id @ (topic_id, _) in self.shard.ids() {
            if is_gone(id)
                && let Some(hosted) = self.shard.unhost(id, round)
            {
                let offsets = hosted.log().offsets();
                logs.push(UnknownLog {
                    name: hosted.name.clone(),
                    topic_id: Some(topic_id),
                    offsets,
                });
            }
        }
        drop_logs(&self.common.shared, lock(&self.common.storage).dirs(), logs)?;
        self.drop_damaged_without_topic()
    }

    /// Applies a topic's metadata to those of its partitions that belong to this shard.
    pub(super) async fn apply_topic(
        &mut self,
        before: Option<&Arc<Topic>>,
        topic: &Topic,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        self.apply_partitions(before, topic, topic.partition_ids().collect(), round).await
    }

    /// Like [`Self::apply_topic`], for some of the topic's partitions.
    async fn apply_partitions(
        &mut self,
        before: Option<&Arc<Topic>>,
        topic: &Topic,
        ids: Vec<PartitionId>,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        for id @ (_, index) in ids {
            if self.common.shared.shard_of(topic, index) == self.number {
                let previous = before.and_then(|before| before.partition(index));
                self.apply_partition(previous, id, topic, round).await?;
                self.end_step().await;
            }
        }
        Ok(())
    }

    /// Creates some of the pending logs. Each takes several flushes, so the work is spread over
    /// rounds to keep serving the other partitions.
    pub(super) async fn create_more(&mut self, round: &mut Round<'_>) -> Result<(), ServerError> {
        let ends_ms = round.now_ms + CREATION_MS;
        let metadata = self.metadata.clone();
        while round.now_ms < ends_ms
            && !self.uncreated.is_empty()
            && self.has_room_for_log()
            && let Some(id) = self.uncreated.pop_first()
        {
            self.creations_left = 1;
            let (topic_id, _) = id;
            if let Some(topic) = metadata.topic(topic_id) {
                self.apply_partition(None, id, topic, round).await?;
            }
        }

        // While some logs are pending, new replicas queue up with them.
        self.creations_left = if self.uncreated.is_empty() { CREATIONS } else { 0 };
        Ok(())
    }

    pub(super) fn has_room_for_log(&self) -> bool {
        let files = self.common.shared.host.files();
        self.common
            .shared
            .settings
            .log_dirs
            .iter()
            .any(|folder| files.disk_space(folder) == DiskSpace::Enough)
    }

    /// Opens, updates or removes this broker's replica of a partition, as `topic` requires.
    /// `previous` is the partition's state in the metadata that was applied before, if any.
    pub(super) async fn apply_partition(
        &mut self,
        previous: Option<&Controller>,
        id: PartitionId,
        topic: &Topic,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let shared = self.common.shared.clone();
        let me = shared.settings.node_id;
        let (_, index) = id;
        let controller = &topic.partitions[index as usize];
        let is_assigned = controller.partition().replicas.contains(&me);

        // A replica that was offline or had no log has not seen the state `previous`.
        let was_offline = self.offline.ids.remove(&id);
        let was_uncreated = self.uncreated.remove(&id);
        let previous = if was_offline || was_uncreated { None } else { previous };

        // This broker may have a log if it is a replica now, was one before, or does not know what
        // it was.
        let may_have_log = is_assigned
            || previous.is_none_or(|previous| previous.partition().replicas.contains(&me));

        // A log that was found damaged at startup stays closed until it is repaired.
        if may_have_log
            && self.shard.get(id).is_none()
            && self.awaits_repair(id, topic, controller, round)?
        {
            return Ok(());
        }

        // A log is given up for two reasons:
        // * The log of a compacted topic may have missed tombstones, and must be copied again. That
        //   is so if it was found outdated at startup, or if a reassignment is adding the replica,
        //   which may have been removed before.
        // * A reassignment has removed the replica, and the partition has a leader.
        let policy = self.set_aside_policy(id, previous, controller);
        let is_outdated = self.is_outdated(id, controller);
        let must_copy_again = topic.config.cleanup != Cleanup::Delete
            && (is_outdated || controller.reassignment().adding.contains(&me))
            && has_yet_to_fetch(me, previous, controller);
        let is_removed = may_have_log && !policy.is_assigned && policy.has_leader;

        // Giving it up must wait until the leader has responded to a probe (`is_served`), because
        // the leader may be dead and this log the last copy. Meanwhile the replica is *offline*: it
        // gets no metadata.
        if (must_copy_again || is_removed)
            && self.has_log(id, topic)
            && !self.offline.is_served(id, controller)
        {
            self.offline.ids.insert(id);
            return Ok(());
        }
        if must_copy_again {
            let why = "may have missed tombstones, and copies the whole log again";
            self.unhost(id, topic, policy, why, round).await?;
        }

        // Open the replica. A round creates only a few logs, so a new one may have to wait.
        let is_new = is_assigned && self.shard.get(id).is_none();
        if is_new {
            if !self.has_log(id, topic) && self.is_directory_taken(topic, index) {
                return Ok(());
            }
            if !self.has_log(id, topic) && !self.admit_creation(id, round) {
                self.uncreated.insert(id);
                return Ok(());
            }
            self.host(id, topic, round)?;
            round.now_ms = shared.now_ms();
        }

        // A replica that is no longer assigned learns of that before it is removed.
        self.update_replica(previous, id, topic, policy, is_new, round);
        if !is_assigned && may_have_log {
            self.unhost(id, topic, policy, REMOVED, round).await?;
        }
        Ok(())
    }

    /// Passes the topic's settings and the partition's state to the replica, if it is hosted.
    /// `is_new` says that it has only just been opened.
    fn update_replica(
        &mut self,
        previous: Option<&Controller>,
        id: PartitionId,
        topic: &Topic,
        policy: SetAsidePolicy,
        is_new: bool,
        round: &mut Round<'_>,
    ) {
        let Some(hosted) = self.shard.touch(id) else { return };
        let shared = &self.common.shared;
        let me = shared.settings.node_id;
        let (_, index) = id;
        let controller = &topic.partitions[index as usize];

        hosted.configure(topic.config);
        // A producer up to this id may have written records that the log no longer has, as after an
        // unclean election. If the replica does not know such a producer, it accepts any sequence
        // from it.
        let forgotten = self.metadata.highest_forgotten_producer(topic, index);
        hosted.partition.producers.may_have_forgotten(forgotten);
        hosted.newest_producer = Some(self.metadata.newest_producer());
        hosted.set_aside_policy = Some(policy);
        // This says whether the replica is in the ISR or the ELR, which decides whether it fetches
        // on a full disk.
        hosted.standing = Standing::of(me, controller.partition());

        // The image is the same for all replicas, and the notice is for this one alone.
        let image = controller.image();
        let notice = controller.notice(me);
        let differs =
            |previous: &Controller| previous.image() != image || previous.notice(me) != notice;
        if is_new || previous.is_none_or(differs) {
            hosted.apply(image, notice, round);
        }
        let deleted = self.metadata.deleted_records(id).cloned().unwrap_or_default();
        hosted.learn_deletions(deleted, round);
        if let Some(previous) = previous {
            shared.log_partition_change(topic, index, previous, controller);
        }
    }

    /// Whether the file system ignores case, and has given the partition's directory to a topic
    /// with a similar name. The replica then stays offline until that topic is deleted.
    fn is_directory_taken(&self, topic: &Topic, index: i32) -> bool {
        let name = &topic.name;
        let is_similar =
            |other: &&Arc<Topic>| other.name != *name && other.name.eq_ignore_ascii_case(name);
        let shared = &self.common.shared;
        let files = shared.host.files();
        let exists = |folder: &PathBuf| files.exists(&folder.join(format!("{name}-{index}")));
        if !shared.settings.log_dirs.iter().any(exists) {
            return false;
        }
        let Some(other) = self.metadata.topics().find(is_similar) else { return false };

        let message = format!(
            "{name}-{index} is offline, because this file system ignores case and topic {} has its \
             directory; delete one of the two topics",
            other.name
        );
        shared.warn_seldom("name-collision", json!({"topic": name, "partition": index}), &message);
        true
    }

    /// Returns whether this round may create the partition's log, and if so, counts the creation.
    fn admit_creation(&mut self, id: PartitionId, round: &mut Round<'_>) -> bool {
        if !self.has_room_for_log() {
            round.out.push(Output::Event(Event::LacksRoom(id)));
            return false;
        }
        if self.creations_left == 0 {
            return false;
        }
        self.creations_left -= 1;
        true
    }

    /// Whether the log may have missed tombstones. That is moot once the replica is in the ISR,
    /// because its log is then the one that counts.
    fn is_outdated(&self, id: PartitionId, controller: &Controller) -> bool {
        if !self.common.has_outdated_logs {
            return false;
        }
        let outdated = &mut lock(&self.common.storage).outdated;
        if controller.partition().isr.contains(&self.common.shared.settings.node_id) {
            outdated.remove(&id);
        }
        outdated.contains(&id)
    }

    /// Whether the replica has a log: an open one, or one that was found at startup.
    fn has_log(&self, id: PartitionId, topic: &Topic) -> bool {
        let (_, index) = id;
        let name = (topic.name.to_string(), index);
        self.shard.get(id).is_some() || lock(&self.common.storage).recovered.contains_key(&name)
    }

    /// Collects the metadata that decides which records a replica saves before truncating. An
    /// unclean election is ignored if the replica was in the ISR after that election. Such a
    /// replica has already truncated the records that the election lost.
    fn set_aside_policy(
        &self,
        id: PartitionId,
        previous: Option<&Controller>,
        controller: &Controller,
    ) -> SetAsidePolicy {
        let me = self.common.shared.settings.node_id;
        let partition = controller.partition();
        let removing = &controller.reassignment().removing;
        let is_in_isr = partition.isr.contains(&me);

        // Find the leader epoch in which this replica was last known to be in sync. An elected
        // broker is in the ISR before it has truncated (rule EP2), so that does not count until it
        // has begun to lead.
        let lacks_room = self.shard.get(id).is_some_and(Hosted::has_postponed_metadata);
        let in_sync_epoch = previous
            .filter(|previous| !previous.awaits_start() && !lacks_room)
            .map(Controller::partition)
            .filter(|previous| previous.isr.contains(&me))
            .map(|previous| previous.leader_epoch);
        // The epoch of the last unclean election counts only if it is after `in_sync_epoch`.
        let unclean = self.metadata.last_unclean_epoch(id, me);

        SetAsidePolicy {
            unclean: unclean
                .filter(|&unclean| in_sync_epoch.is_none_or(|in_sync| in_sync < unclean)),
            has_leader: partition.leader.is_some(),
            is_assigned: partition.replicas.contains(&me),
            shares_isr: is_in_isr && partition.isr.len() > 1,
            // Another replica may be removed as soon as this one joins the ISR, so this one must
            // flush whatever it acknowledges.
            takes_over: !removing.is_empty() && !removing.contains(&me) && !is_in_isr,
        }
    }

    /// Removes this broker's log of a partition after a reassignment (rule J9), including one that
    /// happened while the broker was down. A log that is outdated or may be the last copy is set
    /// aside.
    pub(super) async fn unhost(
        &mut self,
        id: PartitionId,
        topic: &Topic,
        policy: SetAsidePolicy,
        why: &str,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let (_, index) = id;
        let name = &(topic.name.to_string(), index);
        self.cancel_cleaning(|cleaned| cleaned == id).await;
        self.slots.remove(&id);
        // A background flush is running, and its result must not be applied to a later log of this
        // partition.
        if self.is_closing {
            self.replaced.insert(id);
        }
        let partition = self.shard.unhost(id, round).map(|hosted| hosted.partition);
        if let Some(Partition { failure: Some(failure), .. }) = &partition {
            return Err(ServerError::disk(failure));
        }

        let shared = &self.common.shared;
        let mut storage = lock(&self.common.storage);
        // The log may have missed tombstones, and the replica is about to copy it again.
        let is_outdated = storage.outdated.remove(&id) && policy.is_assigned;
        let log = match partition.map(|partition| partition.log) {
            Some(open) => Some(open),
            None => storage.recovered.remove(name).map(|found| found.log),
        };
        let Some(log) = log else { return Ok(()) };
        let may_be_last_copy = policy.may_be_last_copy(&log);
        let offsets = log.offsets();
        // Close the log before its directory is moved or removed.
        drop(log);

        // The process log, which `conform accept` checks against the model, must show why the log
        // goes away. An outdated log counts as damaged there.
        match round.recorder.map(|recorder| recorder.of(id)) {
            Some(watch) if is_outdated => watch.damaged(),
            Some(watch) => watch.removed(),
            None => {}
        }
        if may_be_last_copy || is_outdated {
            for stray in storage.dirs().set_aside(name, offsets)? {
                shared.set_aside(name, &last_copy_message(&stray), &stray);
            }
        } else {
            storage.dirs().remove(std::slice::from_ref(name))?;
        }
        let message = format!("this broker {why}");
        shared.log_partition_event(name, "replica-removed", json!({}), &message);
        Ok(())
    }

    /// Starts a replica, on the log that was found at startup or else on a new one.
    fn host(
        &mut self,
        id: PartitionId,
        topic: &Topic,
        round: &Round<'_>,
    ) -> Result<(), ServerError> {
        let (topic_id, index) = id;
        let name = (topic.name.to_string(), index);
        let settings = &self.common.shared.settings;

        let mut storage = lock(&self.common.storage);
        let (log, hw) = match storage.recovered.remove(&name) {
            Some(found) if found.topic_id == Some(topic_id) => {
                (found.log, Some(found.high_watermark))
            }
            Some(found) => {
                // The topic was deleted and recreated while this broker registered.
                let offsets = found.log.offsets();
                let former = UnknownLog { name: name.clone(), topic_id: found.topic_id, offsets };
                drop(found);
                drop_logs(&self.common.shared, storage.dirs(), vec![former])?;
                (storage.dirs().create(&name, topic_id)?, None)
            }
            None => (storage.dirs().create(&name, topic_id)?, None),
        };
        // Take over what the startup has found: that a repair could not restore the log's first
        // records, and the copies of truncated records that an earlier process has kept.
        let has_lost_front = storage.lost_fronts.remove(&id);
        let copies = storage.dirs().take_copies(&name);
        drop(storage);

        // The slot is where the shard notes how far this log has acknowledged records, for the next
        // startup.
        let slot = self.common.acknowledged.slot(&name, &log);
        self.slots.insert(id, slot.map_err(|error| ServerError::disk(&error))?);

        let config = replica::Config {
            broker_epoch: self.common.epoch,
            lag_max_ms: settings.lag_max.as_millis() as i64,
            fetch_max_bytes: settings.fetch_max_bytes,
        };
        let partition = Partition::new(settings.node_id, config, log, hw);
        let mut hosted = Hosted::new(id, name, partition, round);
        hosted.has_lost_front = has_lost_front;
        hosted.inherit(copies);
        self.shard.host(id, hosted);
        Ok(())
    }
}

/// Returns the partitions of a topic in `new` that a command has changed since `old`.
fn changed_partitions(old: &Metadata, new: &Metadata, topic: &Topic) -> Vec<PartitionId> {
    let before = old.topic(topic.id).map_or_default(|before| &before.partitions[..]);
    let has_changed = |id: &PartitionId| {
        let (_, index) = *id;
        let controller = &topic.partitions[index as usize];
        before.get(index as usize).is_none_or(|before| !Arc::ptr_eq(before, controller))
            || old.deleted_records(*id) != new.deleted_records(*id)
    };
    topic.partition_ids().filter(has_changed).collect()
}

/// Whether this replica is about to catch up with a leader from which it has not fetched since the
/// state `previous`. A replica of a compacted topic must then discard a log that may have missed
/// tombstones. That is so if it is being added, because it may have been removed before, and a
/// removal always bumps the leader epoch.
///
/// Discarding the log is safe, because no pending proposal can add this replica to the ISR. Such a
/// proposal needs a fetch from the replica in the current leader epoch and broker epoch.
fn has_yet_to_fetch(me: BrokerId, previous: Option<&Controller>, now: &Controller) -> bool {
    let now = now.partition();
    let is_eligible = now.isr.contains(&me) || now.elr.contains(&me);
    let is_new_epoch =
        previous.is_none_or(|previous| previous.partition().leader_epoch != now.leader_epoch);
    now.replicas.contains(&me) && !is_eligible && now.leader.is_some() && is_new_epoch
}
