//! Queries other brokers about their replicas.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use crate::replica::io::PartitionImage;
use crate::server::frames::{Reader, invalid};
use crate::server::link;
use crate::server::metadata::Metadata;
use crate::server::shared::Shared;
use crate::types::{BrokerId, Epoch, Offset};
use crate::wire::{self, ApiId, CorrelationId, MAX_FRAME_BYTES};
use crate::witness::PartitionId;

/// Whether `broker` confirms within `time` that the partition's log is open and flushed.
pub async fn serves(shared: &Shared, broker: BrokerId, id: PartitionId, time: Duration) -> bool {
    let Some(Ok(mut reader)) = shared.host.within(time, link::connect(shared, broker)).await else {
        return false;
    };
    let (metadata, ids) = (shared.metadata(), [id]);
    let end = |it: &PartitionImage| (it.leader_epoch, wire::LATEST_TIMESTAMP);
    let asked = async {
        // Retry, because the broker may be about to open the log of a new topic.
        while list_offsets(BrokerId::DEBUGGER, shared, &metadata, &mut reader, &ids, end)
            .await?
            .is_empty()
        {
            shared.host.sleep(time / 20).await;
        }
        io::Result::Ok(())
    };
    let told = shared.host.within(time, asked).await;
    reader.socket.close();
    matches!(told, Some(Ok(())))
}

/// Sends ListOffsets and returns the offsets, omitting partitions with an error. `question` gives
/// the epoch and the timestamp for each partition.
pub async fn list_offsets(
    sender: BrokerId,
    shared: &Shared,
    metadata: &Metadata,
    reader: &mut Reader,
    ids: &[PartitionId],
    question: fn(&PartitionImage) -> (Epoch, i64),
) -> io::Result<BTreeMap<PartitionId, Offset>> {
    let topics = ids.chunk_by(|one, other| one.0 == other.0).filter_map(|ids| {
        let topic = metadata.topic(ids[0].0)?;
        let asked = |&(_, partition): &PartitionId| {
            let (epoch, timestamp) = question(topic.partition(partition)?.partition());
            Some(wire::ListPartition { partition, current_leader_epoch: Some(epoch), timestamp })
        };
        let partitions = ids.iter().filter_map(asked).collect();
        Some(wire::ListTopic { name: &topic.name, partitions })
    });
    let request = wire::ListOffsetsRequest {
        replica_id: Some(sender),
        isolation_level: wire::IsolationLevel::ReadUncommitted,
        topics: topics.collect(),
    };
    let mut bytes = Vec::new();
    wire::encode_request(&mut bytes, CorrelationId(0), None, &request);
    reader.socket.write_all(&bytes).await?;
    let deadline = shared.host.now() + shared.settings.fetch_timeout;
    let frame = reader.frame(MAX_FRAME_BYTES, deadline).await?;
    let (_, response): (_, wire::ListOffsetsResponse<'_>) =
        wire::decode_versioned_response(&frame, ApiId::ListOffsets.version()).map_err(invalid)?;
    let mut told = BTreeMap::new();
    for topic in &response.topics {
        let Some(known) = metadata.topic_named(topic.name) else { continue };
        let offset = |it: &wire::ListedPartition| Some(((known.id, it.partition), it.offset?));
        told.extend(topic.partitions.iter().filter_map(offset));
    }
    Ok(told)
}
