//! Queries other brokers about their replicas.
//!
//! Each query is a ListOffsets request. klog gives some values of its replica id and timestamp a
//! meaning of their own.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use super::link;
use crate::process_log::PartitionId;
use crate::replica::io::PartitionImage;
use crate::server::metadata::Metadata;
use crate::server::shared::Shared;
use crate::server::shared::frames::{Reader, invalid};
use crate::server::steps::requests::COMPACTED_TIMESTAMP;
use crate::types::{BrokerId, Epoch, Offset};
use crate::wire::{self, ApiId, CorrelationId, MAX_FRAME_BYTES};

/// The offset for which a broker asks another.
#[derive(Clone, Copy)]
pub enum ListOffsetsQuery {
    /// The latest offset, in the leader epoch that the sender knows.
    End,
    /// The offset up to which the replica has compacted its log. This query is klog's own.
    Compacted,
}

impl ListOffsetsQuery {
    fn for_partition(self, partition: i32, image: &PartitionImage) -> wire::ListPartition {
        let (epoch, timestamp) = match self {
            Self::End => (image.leader_epoch, wire::LATEST_TIMESTAMP),
            // The field of the leader epoch carries the partition epoch here.
            Self::Compacted => (Epoch(image.partition_epoch.0), COMPACTED_TIMESTAMP),
        };
        wire::ListPartition { partition, current_leader_epoch: Some(epoch), timestamp }
    }
}

/// Whether `broker` confirms within `time` that the partition's log is open and flushed.
pub async fn serves(shared: &Shared, broker: BrokerId, id: PartitionId, time: Duration) -> bool {
    let Some(Ok(mut reader)) = shared.host.within(time, link::connect(shared, broker)).await else {
        return false;
    };

    let metadata = shared.metadata();
    let ids = [id];
    let ask_until_served = async {
        loop {
            // Any replica responds to the debugging replica id, not only the leader. With a leader
            // epoch in the query, it also flushes first.
            let query = ListOffsetsQuery::End;
            let offsets =
                list_offsets(BrokerId::DEBUGGER, shared, &metadata, &mut reader, &ids, query)
                    .await?;
            if !offsets.is_empty() {
                return io::Result::Ok(());
            }
            // Retry, because the broker may be about to open the log of a new topic.
            shared.host.sleep(time / 20).await;
        }
    };
    let outcome = shared.host.within(time, ask_until_served).await;
    reader.socket.close();
    matches!(outcome, Some(Ok(())))
}

/// Sends ListOffsets and returns the offsets, omitting partitions with an error. `sender` is the
/// request's replica id, and `reader` is the connection to the other broker.
pub async fn list_offsets(
    sender: BrokerId,
    shared: &Shared,
    metadata: &Metadata,
    reader: &mut Reader,
    ids: &[PartitionId],
    query: ListOffsetsQuery,
) -> io::Result<BTreeMap<PartitionId, Offset>> {
    // The request lists partitions by topic, so group the adjacent ids of each topic.
    let mut topics = Vec::new();
    for of_topic in ids.chunk_by(|(one, _), (other, _)| one == other) {
        let (topic_id, _) = of_topic[0];
        let Some(topic) = metadata.topic(topic_id) else { continue };
        let mut partitions = Vec::new();
        for &(_, index) in of_topic {
            if let Some(controller) = topic.partition(index) {
                partitions.push(query.for_partition(index, controller.partition()));
            }
        }
        topics.push(wire::ListTopic { name: &topic.name, partitions });
    }

    let request = wire::ListOffsetsRequest {
        replica_id: Some(sender),
        isolation_level: wire::IsolationLevel::ReadUncommitted,
        topics,
    };
    let frame = call(shared, reader, ApiId::ListOffsets.version(), &request).await?;
    let (_, response): (_, wire::ListOffsetsResponse<'_>) =
        wire::decode_versioned_response(&frame, ApiId::ListOffsets.version()).map_err(invalid)?;

    // The response names topics, so convert the names back to ids. A partition with an error has no
    // offset.
    let mut offsets = BTreeMap::new();
    for topic in &response.topics {
        let Some(known) = metadata.topic_named(topic.name) else { continue };
        for listed in &topic.partitions {
            if let Some(offset) = listed.offset {
                offsets.insert((known.id, listed.partition), offset);
            }
        }
    }
    Ok(offsets)
}

/// Sends a request to another broker, and returns the frame of its response.
pub async fn call<'a>(
    shared: &Shared,
    reader: &mut Reader,
    version: i16,
    request: &(impl wire::RequestCodec<'a> + Sync),
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    wire::encode_versioned_request(&mut bytes, version, CorrelationId(0), None, request);
    reader.socket.write_all(&bytes).await?;

    let deadline = shared.host.now() + shared.settings.fetch_timeout;
    reader.frame(MAX_FRAME_BYTES, deadline).await
}
