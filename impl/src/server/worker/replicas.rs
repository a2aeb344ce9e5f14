//! Opens, updates and deletes a shard's replicas to match the metadata.

use std::sync::Arc;

use klog_host::Room;
use serde_json::json;

use super::{Worker, drop_logs};
use crate::controller::Controller;
use crate::partition::Partition;
use crate::replica;
use crate::server::error::ServerError;
use crate::server::frames::lock;
use crate::server::journal::last_copy;
use crate::server::metadata::Topic;
use crate::server::settings::Cleanup;
use crate::server::steps::hosted::{Hosted, Keeping, Standing};
use crate::server::steps::parts::{Event, Output, Round};
use crate::types::BrokerId;
use crate::witness::PartitionId;

/// The number of logs that are created immediately. The rest are created over later rounds, for
/// about `CREATION_MS` per round.
pub const CREATIONS: usize = 8;
const CREATION_MS: i64 = 20;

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
        if old.topics().any(|topic| new.topic(topic.id).is_none()) {
            let is_gone = |id: PartitionId| new.topic(id.0).is_none();
            self.cancel_cleaning(is_gone).await;
            self.slots.retain(|id, _| !is_gone(*id));
            let gone = self.shard.ids().into_iter().filter(|id| is_gone(*id));
            let logs = gone.filter_map(|id| {
                let hosted = self.shard.unhost(id, round)?;
                Some((hosted.name.clone(), Some(id.0), hosted.log().offsets()))
            });
            let logs = logs.collect();
            drop_logs(&self.common.shared, lock(&self.common.storage).dirs(), logs)?;
            self.drop_damaged_without_topic()?;
        }
        for topic in new.topics() {
            let before = old.topic(topic.id);
            if before.is_none_or(|before| !Arc::ptr_eq(before, topic)) {
                self.apply_topic(before, topic, round).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn apply_topic(
        &mut self,
        before: Option<&Arc<Topic>>,
        topic: &Topic,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        for id in topic.partition_ids() {
            if self.common.shared.shard_of(topic, id.1) == self.number {
                self.apply_partition(before.and_then(|it| it.partition(id.1)), (id, topic), round)
                    .await?;
            }
        }
        Ok(())
    }

    /// Creates some of the pending logs. Each takes several flushes, so the work is spread over
    /// rounds to keep serving the other partitions.
    pub(super) async fn create_more(&mut self, round: &mut Round<'_>) -> Result<(), ServerError> {
        // Each iteration of the shard's loop has an overhead that grows with the partition count,
        // so the time that an iteration may spend on creating logs grows too.
        let ends_ms = round.now_ms + CREATION_MS + self.slots.len() as i64 / 40;
        let metadata = self.metadata.clone();
        while round.now_ms < ends_ms
            && !self.uncreated.is_empty()
            && self.has_room_for_log()
            && let Some(id) = self.uncreated.pop_first()
        {
            self.creations = 1;
            if let Some(topic) = metadata.topic(id.0) {
                self.apply_partition(None, (id, topic), round).await?;
            }
        }
        self.creations = if self.uncreated.is_empty() { CREATIONS } else { 0 };
        Ok(())
    }

    pub(super) fn has_room_for_log(&self) -> bool {
        let files = self.common.shared.host.files();
        self.common.shared.settings.log_dirs.iter().any(|folder| files.room(folder) == Room::Enough)
    }

    pub(super) async fn apply_partition(
        &mut self,
        known: Option<&Controller>,
        (id, topic): (PartitionId, &Topic),
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let (shared, controller) = (self.common.shared.clone(), &topic.partitions[id.1 as usize]);
        let me = shared.settings.node_id;
        let has_replica = |it: &Controller| it.partition().replicas.contains(&me);
        let was_offline = self.offline.ids.remove(&id) | self.uncreated.remove(&id);
        let known = known.filter(|_| !was_offline);
        let may_have_log = has_replica(controller) || known.is_none_or(has_replica);
        if may_have_log
            && self.shard.get(id).is_none()
            && self.stays_offline((id, topic), controller, round)?
        {
            return Ok(());
        }
        let keeping = self.keeping(id, known, controller);
        let is_outdated = self.is_outdated(id, controller);
        let copies_again = topic.config.cleanup != Cleanup::Delete
            && (is_outdated || controller.reassignment().adding.contains(&me))
            && has_yet_to_fetch(me, known, controller);
        let is_removed = may_have_log && !keeping.is_assigned && keeping.has_leader;
        if (copies_again || is_removed)
            && self.has_log(id, topic)
            && !self.offline.is_served(id, controller)
        {
            self.offline.ids.insert(id);
            return Ok(());
        }
        if copies_again {
            let why = "may have missed tombstones, and copies the whole log again";
            self.unhost((id, topic), keeping, why, round).await?;
        }
        let is_new = has_replica(controller) && self.shard.get(id).is_none();
        if is_new && !self.has_log(id, topic) {
            let has_room = self.has_room_for_log();
            if !has_room {
                round.out.push(Output::Event(Event::LacksRoom(id)));
            }
            if self.creations == 0 || !has_room {
                self.uncreated.insert(id);
                return Ok(());
            }
            self.creations -= 1;
        }
        if is_new {
            self.host(id, topic, round)?;
            round.now_ms = shared.now_ms();
        }
        if let Some(hosted) = self.shard.touch(id) {
            let (image, notice) = (controller.image(), controller.notice(me));
            hosted.configure(topic.config);
            let forgotten = self.metadata.highest_forgotten_producer(topic, id.1);
            hosted.partition.producers.may_have_forgotten(forgotten);
            hosted.keeping = Some(keeping);
            hosted.standing = Standing::of(me, controller.partition());
            let differs = |known: &Controller| known.image() != image || known.notice(me) != notice;
            if is_new || known.is_none_or(differs) {
                hosted.apply(image, notice, round);
            }
            if let Some(known) = known {
                shared.of_change(topic, id.1, known, controller);
            }
        }
        if !has_replica(controller) && may_have_log {
            self.unhost((id, topic), keeping, REMOVED, round).await?;
        }
        Ok(())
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

    fn has_log(&self, id: PartitionId, topic: &Topic) -> bool {
        let name = (topic.name.to_string(), id.1);
        self.shard.get(id).is_some() || lock(&self.common.storage).recovered.contains_key(&name)
    }

    /// Collects the metadata that decides which records a replica saves before truncating. An
    /// unclean election is ignored if the replica was in the ISR after that election. Such a
    /// replica has already truncated the records that the election lost.
    fn keeping(&self, id: PartitionId, known: Option<&Controller>, now: &Controller) -> Keeping {
        let removing = &now.reassignment().removing;
        let (me, now) = (self.common.shared.settings.node_id, now.partition());
        // An elected broker is in the ISR before it has truncated (rule EP2).
        let lacks_room = self.shard.get(id).is_some_and(Hosted::has_postponed_metadata);
        let known = known.filter(|known| !known.awaits_start() && !lacks_room);
        let in_sync = known.map(Controller::partition).filter(|it| it.isr.contains(&me));
        let is_later = |epoch: &_| in_sync.is_none_or(|it| it.leader_epoch < *epoch);
        Keeping {
            unclean: self.metadata.last_unclean_epoch(id, me).filter(is_later),
            has_leader: now.leader.is_some(),
            is_assigned: now.replicas.contains(&me),
            shares_isr: now.isr.contains(&me) && now.isr.len() > 1,
            takes_over: !(removing.is_empty() || removing.contains(&me) || now.isr.contains(&me)),
        }
    }

    /// Removes this broker's log of a partition after a reassignment (rule J9), including one that
    /// happened while the broker was down. A log that is outdated or may be the last copy is set
    /// aside.
    pub(super) async fn unhost(
        &mut self,
        (id, topic): (PartitionId, &Topic),
        keeping: Keeping,
        why: &str,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let name = &(topic.name.to_string(), id.1);
        self.cancel_cleaning(|it| it == id).await;
        self.slots.remove(&id);
        self.replaced.extend(self.is_closing.then_some(id));
        let hosted = self.shard.unhost(id, round).map(|it| it.partition);
        if let Some(why) = hosted.as_ref().and_then(|it| it.failure.as_ref()) {
            return Err(ServerError::disk(why));
        }
        let (shared, mut storage) = (&self.common.shared, lock(&self.common.storage));
        let is_outdated = storage.outdated.remove(&id) && keeping.is_assigned;
        let log = hosted.map(|it| it.log).or_else(|| Some(storage.recovered.remove(name)?.log));
        let Some((is_kept, offsets)) = log.map(|it| (keeping.may_be_last_copy(&it), it.offsets()))
        else {
            return Ok(());
        };
        match round.witness.map(|witness| witness.of(id)) {
            Some(watch) if is_outdated => watch.damaged(),
            Some(watch) => watch.removed(),
            None => {}
        }
        if !is_kept && !is_outdated {
            storage.dirs().remove(std::slice::from_ref(name))?;
        } else {
            for stray in storage.dirs().set_aside(name, offsets)? {
                shared.set_aside(name, &last_copy(&stray), &stray);
            }
        }
        shared.of_partition(name, "replica-removed", json!({}), &format!("this broker {why}"));
        Ok(())
    }

    fn host(
        &mut self,
        id: PartitionId,
        topic: &Topic,
        round: &Round<'_>,
    ) -> Result<(), ServerError> {
        let name = (topic.name.to_string(), id.1);
        let (settings, mut storage) = (&self.common.shared.settings, lock(&self.common.storage));
        let (mut log, hw) = match storage.recovered.remove(&name) {
            Some(found) if found.topic_id == Some(id.0) => (found.log, Some(found.high_watermark)),
            found => {
                if let Some(former) = found.map(|it| (name.clone(), it.topic_id, it.log.offsets()))
                {
                    // The topic was deleted and recreated while this broker registered.
                    drop_logs(&self.common.shared, storage.dirs(), vec![former])?;
                }
                (storage.dirs().create(&name, id.0)?, None)
            }
        };
        let has_lost_front = storage.lost_fronts.remove(&id);
        let copies = storage.dirs().take_copies(&name);
        drop(storage);
        log.defer_flushes();
        let slot = self.common.acknowledged.slot(&name, &log);
        self.slots.insert(id, slot.map_err(|it| ServerError::disk(&it))?);
        let config = replica::Config {
            broker_epoch: self.common.epoch,
            lag_max_ms: settings.lag_max.as_millis() as i64,
            fetch_max_bytes: settings.fetch_max_bytes,
        };
        let partition = Partition::new(settings.node_id, config, log, hw);
        let mut hosted = Hosted::new((id, name), partition, round);
        hosted.has_lost_front = has_lost_front;
        hosted.inherit(copies);
        self.shard.host(id, hosted);
        Ok(())
    }
}

/// Whether this replica is about to catch up with a leader from which it has not fetched since the
/// state `known`. A replica of a compacted topic must then discard a log that may have missed
/// tombstones. That is so if it is being added, because it may have been removed before, and a
/// removal always bumps the leader epoch.
///
/// Discarding the log is safe, because no pending proposal can add this replica to the ISR. Such a
/// proposal needs a fetch from the replica in the current leader epoch and broker epoch.
fn has_yet_to_fetch(me: BrokerId, known: Option<&Controller>, now: &Controller) -> bool {
    let now = now.partition();
    now.replicas.contains(&me)
        && !(now.isr.contains(&me) || now.elr.contains(&me) || now.leader.is_none())
        && known.is_none_or(|known| known.partition().leader_epoch != now.leader_epoch)
}
