//! A tombstone may be removed once every replica has compacted its log past the tombstone. No
//! replica then has an older value for the key, so the deleted key cannot come back.
//!
//! ISR membership does not prove that, because a member may lose an unflushed tombstone in a power
//! loss. A replica with expired tombstones therefore asks all the other replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Worker;
use crate::replica::io::PartitionImage;
use crate::server::error::ServerError;
use crate::server::link;
use crate::server::metadata::Metadata;
use crate::server::peers::list_offsets;
use crate::server::shared::{Mail, Shared};
use crate::server::steps::requests::COMPACTED_TIMESTAMP;
use crate::types::{BrokerId, Epoch, Offset};
use crate::witness::PartitionId;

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
        let inquiry = Inquiry { shared: shared.clone(), metadata: self.metadata.clone() };
        self.common.shared.spawn("cleaner", async move {
            shared.send(number, Mail::Compacted(inquiry.run(own).await));
            Ok(())
        })
    }
}

struct Inquiry {
    shared: Arc<Shared>,
    metadata: Arc<Metadata>,
}

impl Inquiry {
    /// Lowers each offset to the minimum over all replicas. An unresponsive replica counts as 0.
    async fn run(self, mut least: BTreeMap<PartitionId, Offset>) -> BTreeMap<PartitionId, Offset> {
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
