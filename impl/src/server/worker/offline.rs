//! Delays removing or replacing a log until the partition's leader responds. The leader in the
//! metadata may be dead and come back with an empty disk, which would make this log the last copy.

use std::collections::{BTreeMap, BTreeSet};

use super::Worker;
use super::replicas::REMOVED;
use crate::controller::Controller;
use crate::replica::io::PartitionImage;
use crate::server::error::ServerError;
use crate::server::link;
use crate::server::peers::list_offsets;
use crate::server::shared::Mail;
use crate::server::steps::hosted::Keeping;
use crate::server::steps::parts::Round;
use crate::types::{BrokerId, Epoch};
use crate::wire::LATEST_TIMESTAMP;
use crate::witness::PartitionId;

/// The most logs that one round removes, since each takes flushes. The others are probed again.
const REMOVALS: usize = 4;

/// The replicas that wait for their leader to respond. They get no metadata updates meanwhile.
#[derive(Default)]
pub(super) struct Offline {
    pub ids: BTreeSet<PartitionId>,
    is_probing: bool,
    /// The partitions whose leaders have just responded, each with its leader epoch.
    serving: BTreeMap<PartitionId, Epoch>,
}

impl Offline {
    pub fn is_served(&self, id: PartitionId, now: &Controller) -> bool {
        self.serving.get(&id) == Some(&now.partition().leader_epoch)
    }
}

impl Worker {
    /// Probes the leaders of the offline replicas. The shard gets [`Mail::Serving`] with the
    /// result.
    pub(super) fn probe_if_due(&mut self) -> Result<(), ServerError> {
        if self.offline.ids.is_empty() || self.offline.is_probing || self.has_stopped {
            return Ok(());
        }
        let (shared, metadata, number) =
            (self.common.shared.clone(), self.metadata.clone(), self.number);
        let mut leaders = BTreeMap::<BrokerId, BTreeMap<PartitionId, Epoch>>::new();
        for &id in &self.offline.ids {
            if let Some(it) = metadata.topic(id.0).and_then(|it| it.partition(id.1))
                && let PartitionImage { leader: Some(leader), leader_epoch, .. } = *it.partition()
            {
                leaders.entry(leader).or_default().insert(id, leader_epoch);
            }
        }
        if leaders.is_empty() {
            return Ok(());
        }
        self.offline.is_probing = true;
        self.common.shared.spawn("healer", async move {
            let (mut serving, settings) = (BTreeMap::new(), &shared.settings);
            for (leader, epochs) in leaders {
                let Ok(mut reader) = link::connect(&shared, leader).await else { continue };
                let ids: Vec<_> = epochs.keys().copied().collect();
                let end = |it: &PartitionImage| (it.leader_epoch, LATEST_TIMESTAMP);
                let me = shared.settings.node_id;
                let asked = list_offsets(me, &shared, &metadata, &mut reader, &ids, end);
                if let Some(Ok(told)) = shared.host.within(settings.fetch_timeout, asked).await {
                    serving.extend(epochs.into_iter().filter(|it| told.contains_key(&it.0)));
                }
                reader.socket.close();
            }
            if serving.is_empty() {
                shared.host.sleep(settings.fetch_backoff / 10).await;
            }
            shared.send(number, Mail::Serving(serving));
            Ok(())
        })
    }

    /// Drops or replaces the offline log of each partition whose leader has responded to a probe.
    pub(super) async fn heal(
        &mut self,
        serving: BTreeMap<PartitionId, Epoch>,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let serving: BTreeMap<_, _> = serving.into_iter().take(REMOVALS).collect();
        let topics: BTreeSet<_> =
            serving.keys().map(|id| id.0).filter(|_| !self.has_stopped).collect();
        (self.offline.serving, self.offline.is_probing) = (serving, false);
        let metadata = self.metadata.clone();
        for topic in topics.into_iter().filter_map(|id| metadata.topic(id)) {
            self.apply_topic(Some(topic), topic, round).await?;
        }
        self.offline.serving.clear();
        Ok(())
    }

    /// Applies the latest metadata to the offline replicas, which otherwise get no updates. A
    /// replica may stop only after it has seen its broker's shutdown in the metadata (rule BR5).
    pub(super) async fn tell_offline_of_stop(
        &mut self,
        round: &mut Round<'_>,
    ) -> Result<(), ServerError> {
        let (metadata, me) = (self.metadata.clone(), self.common.shared.settings.node_id);
        for id in std::mem::take(&mut self.offline.ids) {
            let Some(topic) = metadata.topic(id.0) else { continue };
            let Some((hosted, controller)) = self.shard.touch(id).zip(topic.partition(id.1)) else {
                continue;
            };
            // No leader has responded, so this log may be the last copy. Any records that this step
            // drops are therefore saved in a stray directory.
            hosted.keeping.iter_mut().for_each(|keeping| keeping.has_leader = false);
            hosted.apply(controller.image(), controller.notice(me), round);
            let is_assigned = controller.partition().replicas.contains(&me);
            if let Some(keeping) = hosted.keeping
                && hosted.has_postponed_metadata()
                && !is_assigned
            {
                self.unhost((id, topic), Keeping { is_assigned, ..keeping }, REMOVED, round)
                    .await?;
            }
        }
        Ok(())
    }
}
