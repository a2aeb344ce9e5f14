//! A tombstone may be removed once every replica has compacted its log past the tombstone. No
//! replica then has an older value for the key, so the deleted key cannot come back.
//!
//! ISR membership does not prove that, because a member may lose an unflushed tombstone in a power
//! loss. A replica with expired tombstones therefore asks all the other replicas. It then
//! records the result in the metadata, where a replica that is later restored from a backup finds
//! it.
//!
//! A *purge* is the permission, recorded in the metadata, to remove a partition's tombstones below
//! an offset.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Worker;
use crate::process_log::PartitionId;
use crate::server::error::ServerError;
use crate::server::metadata::{CommandV3, Metadata, Purged};
use crate::server::replication::link;
use crate::server::replication::peers::{ListOffsetsQuery, list_offsets};
use crate::server::shared::frames::Reader;
use crate::server::shared::{Mail, Shared};
use crate::storage::log::EpochStart;
use crate::storage::log::salvage::epoch_at;
use crate::types::{BrokerId, Offset, PartitionEpoch};

/// The most partitions in one command. The others are asked about again.
const PURGES: usize = 2_000;

/// For each partition, an offset up to which some of its replicas have compacted their logs.
type Compacted = BTreeMap<PartitionId, Offset>;

impl Worker {
    /// Asks the other replicas for their compaction progress, if needed. The shard gets
    /// [`Mail::Compacted`] with the result, and starts no other inquiry until then.
    pub(super) fn inquire_if_due(&mut self) -> Result<(), ServerError> {
        if self.is_inquiring {
            return Ok(());
        }
        let compacted_here = self.shard.take_inquiries();
        if compacted_here.is_empty() {
            return Ok(());
        }

        let mut epochs = BTreeMap::new();
        for &id in compacted_here.keys() {
            if let Some(hosted) = self.shard.get(id) {
                epochs.insert(id, hosted.log().epochs().to_vec());
            }
        }
        let shared = self.common.shared.clone();
        let inquiry = Inquiry { shared, metadata: self.metadata.clone(), epochs };

        let shard_number = self.number;
        self.is_inquiring = true;
        self.common.shared.spawn("cleaner", async move {
            let everywhere = inquiry.ask_replicas(compacted_here).await;
            let recorded = inquiry.record(everywhere).await;
            inquiry.shared.send(shard_number, Mail::Compacted(recorded));
            Ok(())
        })
    }
}

struct Inquiry {
    shared: Arc<Shared>,
    /// The metadata when the inquiry began.
    metadata: Arc<Metadata>,
    /// The leader epochs of this broker's logs.
    epochs: BTreeMap<PartitionId, Vec<EpochStart>>,
}

/// Another broker that has replicas of the partitions in question.
struct Peer {
    /// The connection, or `None` once the broker has failed to respond.
    reader: Option<Reader>,
    partitions: Vec<PartitionId>,
}

impl Inquiry {
    /// Lowers each offset to the minimum over all replicas. An unresponsive replica counts as 0.
    async fn ask_replicas(&self, mut compacted: Compacted) -> Compacted {
        let mut peers = self.connect(&compacted).await;

        // Ask each replica twice on the same connection, and take the lower offset. There was then
        // a moment between the two passes at which every replica's log was compacted at least that
        // far. One pass is not enough: replica A could respond, lose its disk, and copy old values
        // from replica B before B compacts and responds.
        for _ in 0..2 {
            for peer in &mut peers {
                let of_peer = self.ask(peer).await;
                for id in &peer.partitions {
                    let theirs = of_peer.get(id).copied().unwrap_or_default();
                    compacted.entry(*id).and_modify(|lowest| *lowest = theirs.min(*lowest));
                }
            }
        }

        for reader in peers.into_iter().filter_map(|peer| peer.reader) {
            reader.socket.close();
        }
        compacted
    }

    /// Connects to every other broker that has a replica of one of these partitions.
    async fn connect(&self, compacted: &Compacted) -> Vec<Peer> {
        let mut by_broker = BTreeMap::<BrokerId, Vec<PartitionId>>::new();
        for &id in compacted.keys() {
            let Some(controller) = self.metadata.controller(id) else { continue };
            for &broker in &controller.partition().replicas {
                if broker != self.shared.settings.node_id {
                    by_broker.entry(broker).or_default().push(id);
                }
            }
        }

        let mut peers = Vec::new();
        for (broker, partitions) in by_broker {
            let reader = link::connect(&self.shared, broker).await.ok();
            peers.push(Peer { reader, partitions });
        }
        peers
    }

    /// Asks a peer how far it has compacted. If that fails, closes the connection for good.
    async fn ask(&self, peer: &mut Peer) -> Compacted {
        let Shared { settings, host, .. } = &*self.shared;
        let Some(reader) = &mut peer.reader else { return Compacted::new() };
        let query = list_offsets(
            settings.node_id,
            &self.shared,
            &self.metadata,
            reader,
            &peer.partitions,
            ListOffsetsQuery::Compacted,
        );
        if let Some(Ok(offsets)) = host.within(settings.fetch_timeout, query).await {
            return offsets;
        }

        reader.socket.close();
        peer.reader = None;
        Compacted::new()
    }

    /// Has the quorum record these offsets, and lowers each to what the metadata then has.
    async fn record(&self, mut compacted: Compacted) -> Compacted {
        // An older metadata version has no command for purges, so the replicas' answers alone
        // decide.
        if self.shared.metadata().version() < 3 {
            return compacted;
        }

        let latest = self.shared.metadata();
        let purges: Vec<_> = compacted
            .iter()
            .filter_map(|(&id, &below)| self.new_purge(&latest, id, below))
            .take(PURGES)
            .collect();
        if !purges.is_empty() {
            self.shared.propose(&CommandV3::AllowPurges(purges)).await.ok();
        }

        // The proposal may have failed, or have been ignored. Only what the metadata has counts.
        let latest = self.shared.metadata();
        for (id, below) in &mut compacted {
            *below = latest.purged(*id).below.min(*below);
        }
        compacted
    }

    /// Returns the entry of `AllowPurges` for the offsets below `below`, or `None` if the `latest`
    /// metadata would ignore it.
    fn new_purge(
        &self,
        latest: &Metadata,
        id: PartitionId,
        below: Offset,
    ) -> Option<(PartitionId, PartitionEpoch, Purged)> {
        let asked_in = self.metadata.controller(id)?.partition().partition_epoch;
        // The purge names the leader epoch of its last record, by which a restored log can tell
        // whether it has the same records. With `below` at 0 there is nothing to purge.
        let last_offset = Offset(below.0.checked_sub(1)?);
        let epoch = epoch_at(self.epochs.get(&id)?, last_offset)?;
        // The answers count only if every replica is in the ISR, and the partition epoch is still
        // the one in which they were asked. No replica can then have restarted with another log.
        let is_new = latest.is_settled_in(id, asked_in) && latest.purged(id).below < below;
        is_new.then_some((id, asked_in, Purged { below, epoch }))
    }
}
