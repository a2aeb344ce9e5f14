//! Delays removing or replacing a log until the partition's leader responds. The leader in the
//! metadata may be dead and come back with an empty disk, which would make this log the last copy.
//!
//! A replica that waits like this is *offline*. The worker *probes* its leader with ListOffsets
//! from a background task, and the leader is *serving* if it responds with an offset.

use std::collections::{BTreeMap, BTreeSet};

use super::Worker;
use super::replicas::REMOVED;
use crate::controller::Controller;
use crate::process_log::PartitionId;
use crate::replica::io::PartitionImage;
use crate::server::error::ServerError;
use crate::server::metadata::Metadata;
use crate::server::replication::link;
use crate::server::replication::peers::{ListOffsetsQuery, list_offsets};
use crate::server::shared::{Mail, Shared};
use crate::server::steps::hosted::SetAsidePolicy;
use crate::server::steps::parts::Round;
use crate::types::{BrokerId, Epoch};

/// The most logs that one round removes, since each takes flushes. The others are probed again.
const REMOVALS: usize = 4;

type LeaderEpochs = BTreeMap<PartitionId, Epoch>;

/// The replicas that wait for their leader to respond. They get no metadata updates meanwhile.
#[derive(Default)]
pub(super) struct Offline {
    pub ids: BTreeSet<PartitionId>,
    is_probing: bool,
    /// The partitions whose leaders have just responded, each with its leader epoch.
    serving: LeaderEpochs,
}

impl Offline {
    /// Whether the partition's current leader has just responded to a probe.
    pub fn is_served(&self, id: PartitionId, controller: &Controller) -> bool {
        self.serving.get(&id) == Some(&controller.partition().leader_epoch)
    }
}

impl Worker {
    /// Probes the leaders of the offline replicas. The shard gets [`Mail::Serving`] with the
    /// result.
    pub(super) fn probe_if_due(&mut self) -> Result<(), ServerError> {
        if self.offline.ids.is_empty() || self.offline.is_probing || self.has_stopped {
            return Ok(());
        }

        // A partition without a leader has nobody to ask, so its replica stays offline.
        let mut by_leader = BTreeMap::<BrokerId, LeaderEpochs>::new();
        for &id in &self.offline.ids {
            if let Some(controller) = self.metadata.controller(id)
                && let PartitionImage { leader: Some(leader), leader_epoch, .. } =
                    *controller.partition()
            {
                by_leader.entry(leader).or_default().insert(id, leader_epoch);
            }
        }
        if by_leader.is_empty() {
            return Ok(());
        }

        let shared = self.common.shared.clone();
        let metadata = self.metadata.clone();
        let shard_number = self.number;
        self.offline.is_probing = true;
        self.common.shared.spawn("healer", async move {
            let serving = probe(&shared, &metadata, by_leader).await;
            // The shard probes again as soon as it has the result, so pause if that is empty.
            if serving.is_empty() {
                shared.host.sleep(shared.settings.fetch_backoff / 10).await;
            }
            shared.send(shard_number, Mail::Serving(serving));
            Ok(())
        })
    }

    /// Drops or replaces the offline log of each partition whose leader has responded to a probe.
    pub(super) async fn end_probe(
        &mut self,
        serving: LeaderEpochs,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        self.offline.is_probing = false;
        if self.has_stopped {
            return Ok(());
        }

        // Applying the metadata again removes these logs, because they now count as served.
        self.offline.serving = serving.into_iter().take(REMOVALS).collect();
        let topic_ids: BTreeSet<_> = self.offline.serving.keys().map(|&(topic, _)| topic).collect();
        let metadata = self.metadata.clone();
        for topic_id in topic_ids {
            if let Some(topic) = metadata.topic(topic_id) {
                self.apply_topic(Some(topic), topic, round).await?;
            }
        }
        self.offline.serving.clear();
        Ok(())
    }

    /// Applies the latest metadata to the offline replicas, which otherwise get no updates. A
    /// replica may stop only after it has seen its broker's shutdown in the metadata (rule BR5).
    pub(super) async fn update_offline_for_stop(
        &mut self,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let metadata = self.metadata.clone();
        let me = self.common.shared.settings.node_id;
        for id @ (topic_id, index) in std::mem::take(&mut self.offline.ids) {
            let Some(topic) = metadata.topic(topic_id) else { continue };
            let Some(hosted) = self.shard.touch(id) else { continue };
            let Some(controller) = topic.partition(index) else { continue };

            // No leader has responded, so this log may be the last copy. Any records that this step
            // drops are therefore saved in a stray directory.
            if let Some(policy) = &mut hosted.set_aside_policy {
                policy.has_leader = false;
            }
            hosted.apply(controller.image(), controller.notice(me), round);

            // The metadata is postponed if the disk has no room for that copy. A removed replica
            // then has its whole directory renamed to a stray one, which needs no room.
            let is_assigned = controller.partition().replicas.contains(&me);
            if let Some(policy) = hosted.set_aside_policy
                && hosted.has_postponed_metadata()
                && !is_assigned
            {
                self.unhost(id, topic, SetAsidePolicy { is_assigned, ..policy }, REMOVED, round)
                    .await?;
            }
        }
        Ok(())
    }
}

/// Asks each leader for the end offsets of its partitions. Returns those for which it gives one.
async fn probe(
    shared: &Shared,
    metadata: &Metadata,
    by_leader: BTreeMap<BrokerId, LeaderEpochs>,
) -> LeaderEpochs {
    let me = shared.settings.node_id;
    let mut serving = LeaderEpochs::new();
    for (leader, epochs) in by_leader {
        let Ok(mut reader) = link::connect(shared, leader).await else { continue };
        let ids: Vec<_> = epochs.keys().copied().collect();
        let query = list_offsets(me, shared, metadata, &mut reader, &ids, ListOffsetsQuery::End);
        if let Some(Ok(offsets)) = shared.host.within(shared.settings.fetch_timeout, query).await {
            serving.extend(epochs.into_iter().filter(|(id, _)| offsets.contains_key(id)));
        }
        reader.socket.close();
    }
    serving
}
