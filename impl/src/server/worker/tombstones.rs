//! A tombstone may be removed once every replica has compacted its log past the tombstone. No
//! replica then has an older value for the key, so the deleted key cannot come back.
//!
//! ISR membership does not prove that, because a member may lose an unflushed tombstone in a power
//! loss. A replica with expired tombstones therefore asks all the other replicas. It then
//! records the result in the metadata, where a replica that is later restored from a backup finds
//! it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Worker;
use crate::replica::io::PartitionImage;
use crate::server::error::ServerError;
use crate::server::link;
use crate::server::metadata::{CommandV3, Metadata, Purged};
use crate::server::peers::list_offsets;
use crate::server::shared::{Mail, Shared};
use crate::server::steps::requests::COMPACTED_TIMESTAMP;
use crate::storage::log::EpochStart;
use crate::storage::log::salvage::epoch_at;
use crate::types::{BrokerId, Epoch, Offset};
use crate::witness::PartitionId;

/// The most partitions in one command. The others are asked about again.
const PURGES: usize = 2_000;

impl Worker {
    /// Asks the other replicas for their compaction progress, if needed. The shard gets
    /// [`Mail::Compacted`] with the result, and starts no other inquiry until then.
    pub(super) fn inquire_if_due(&mut self) -> Result<(), ServerError> {
        if self.is_inquiring {
            return Ok(());
        }
        let own = self.shard.take_inquiries();
        if own.is_empty() {
            return Ok(());
        }
        self.is_inquiring = true;
        let (shared, number) = (self.common.shared.clone(), self.number);
        let of_log = |id: &PartitionId| Some((*id, self.shard.get(*id)?.log().epochs().to_vec()));
        let epochs = own.keys().filter_map(of_log).collect();
        let inquiry = Inquiry { shared: shared.clone(), metadata: self.metadata.clone(), epochs };
        self.common.shared.spawn("cleaner", async move {
            let least = inquiry.run(own).await;
            shared.send(number, Mail::Compacted(inquiry.record(least).await));
            Ok(())
        })
    }
}

struct Inquiry {
    shared: Arc<Shared>,
    metadata: Arc<Metadata>,
    /// The leader epochs of this broker's logs.
    epochs: BTreeMap<PartitionId, Vec<EpochStart>>,
}

impl Inquiry {
    /// Has the quorum record these offsets, and lowers each to what the metadata then has.
    async fn record(
        &self,
        mut least: BTreeMap<PartitionId, Offset>,
    ) -> BTreeMap<PartitionId, Offset> {
        if self.shared.metadata().version() < 3 {
            return least;
        }
        let now = self.shared.metadata();
        let purge = |(&id, &below): (&PartitionId, &Offset)| {
            let asked_in = self.metadata.topic(id.0)?.partition(id.1)?.partition().partition_epoch;
            let epoch = epoch_at(self.epochs.get(&id)?, Offset(below.0.checked_sub(1)?))?;
            let is_news = now.is_settled_in(id, asked_in) && now.purged(id).below < below;
            is_news.then_some((id, asked_in, Purged { below, epoch }))
        };
        let purges: Vec<_> = least.iter().filter_map(purge).take(PURGES).collect();
        if !purges.is_empty() {
            self.shared.propose(&CommandV3::AllowPurges(purges)).await.ok();
        }
        let now = self.shared.metadata();
        for (id, below) in &mut least {
            *below = now.purged(*id).below.min(*below);
        }
        least
    }

    /// Lowers each offset to the minimum over all replicas. An unresponsive replica counts as 0.
    async fn run(&self, mut least: BTreeMap<PartitionId, Offset>) -> BTreeMap<PartitionId, Offset> {
        let Shared { settings, host, .. } = &*self.shared;
        let mut peers = BTreeMap::<BrokerId, Vec<PartitionId>>::new();
        for &id in least.keys() {
            let partition = self.metadata.topic(id.0).and_then(|it| it.partition(id.1));
            let replicas = partition.into_iter().flat_map(|it| &it.partition().replicas);
            for &peer in replicas.filter(|it| **it != settings.node_id) {
                peers.entry(peer).or_default().push(id);
            }
        }
        let mut connected = Vec::new();
        for (peer, ids) in peers {
            connected.push((link::connect(&self.shared, peer).await.ok(), ids));
        }
        // Ask each replica twice on the same connection, and take the lower offset. There was then
        // a moment between the two passes at which every replica's log was compacted at least that
        // far. One pass is not enough: replica A could respond, lose its disk, and copy old values
        // from replica B before B compacts and responds.
        for _ in 0..2 {
            for (reader, ids) in &mut connected {
                let mut told = None;
                if let Some(reader) = reader {
                    let known =
                        |it: &PartitionImage| (Epoch(it.partition_epoch.0), COMPACTED_TIMESTAMP);
                    let me = self.shared.settings.node_id;
                    let asked = list_offsets(me, &self.shared, &self.metadata, reader, ids, known);
                    told = host.within(settings.fetch_timeout, asked).await;
                }
                let told = told.and_then(Result::ok);
                reader.take_if(|_| told.is_none()).iter().for_each(|it| it.socket.close());
                for id in ids {
                    let theirs = told.as_ref().and_then(|it| it.get(id)).copied();
                    least.entry(*id).and_modify(|it| *it = theirs.unwrap_or_default().min(*it));
                }
            }
        }
        connected.into_iter().filter_map(|it| it.0).for_each(|it| it.socket.close());
        least
    }
}
