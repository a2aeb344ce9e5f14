//! When a tombstone may go: once every replica has compacted its log beyond it. None has an older
//! value of its key then, so a replica that misses the tombstone brings nothing back.
//!
//! The ISR cannot tell that, because a member may lose an unflushed tombstone in a power loss. So a
//! replica with expired tombstones asks all the others.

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
    /// The shard gets [`Mail::Compacted`] at the end, and begins no other inquiry until then.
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
    /// Lowers each offset to the least of all replicas. One that does not respond counts as 0.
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
        // Each is asked twice on one connection, so all responses were true at one moment. Else a
        // replica could respond, get a new disk, and copy old values from one that responds later.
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
