//! The request with which a broker asks another replica for good batches, to repair its own log.
//!
//! Kafka has no such request. Any replica serves it, from its files alone, so it works for a
//! follower and for a log that is too damaged to open. The asker checks what it gets.
//!
//! A request is [`KEY`] followed by JSON. A response is a line of JSON followed by the batches.

use std::io;

use serde::{Deserialize, Serialize};

use super::link;
use crate::process_log::PartitionId;
use crate::server::metadata::Metadata;
use crate::server::shared::Shared;
use crate::server::shared::frames::{frame_of, invalid};
use crate::storage::data::layout::is_of_topic;
use crate::storage::disk::FsDisk;
use crate::storage::log::EpochStart;
use crate::storage::log::salvage::{Salvage, Salvaged};
use crate::types::{BrokerId, Epoch, Offset};
use crate::wire::MAX_FRAME_BYTES;

/// An API key far above Kafka's.
const KEY: [u8; 2] = 32_000_i16.to_be_bytes();

/// A request for the batches of partition `id`, starting at offset `from`.
#[derive(Serialize, Deserialize)]
pub struct SalvageRequest {
    pub asker: BrokerId,
    id: PartitionId,
    from: Offset,
}

/// Describes the log that a response comes from.
#[derive(Default, Serialize, Deserialize)]
pub struct SourceLog {
    /// The offset below which the log has nothing that it can confirm.
    pub start: Offset,
    /// Whether the log may have had the wanted records, but cannot supply them.
    pub is_hole: bool,
    /// The leader epoch in which the responder leads, if it does.
    pub leads_in: Option<Epoch>,
    epochs: Vec<(Epoch, Offset)>,
}

impl SourceLog {
    pub fn epochs(&self) -> Vec<EpochStart> {
        self.epochs.iter().map(|&(epoch, start)| EpochStart { epoch, start }).collect()
    }
}

/// Returns a replica's good batches from an offset on, or `None` if it does not respond.
pub async fn ask(
    shared: &Shared,
    broker: BrokerId,
    id: PartitionId,
    from: Offset,
) -> Option<(SourceLog, Vec<u8>)> {
    let host = &shared.host;
    let timeout = shared.settings.fetch_timeout;
    let mut reader = link::connect(shared, broker).await.ok()?;

    let wanted = serde_json::to_vec(&SalvageRequest { asker: shared.settings.node_id, id, from });
    let request = frame_of(&[&KEY, &wanted.expect("plain data")]);
    let exchange = async {
        reader.socket.write_all(&request).await?;
        reader.frame(MAX_FRAME_BYTES, host.now() + timeout).await
    };
    let response = host.within(timeout, exchange).await;
    reader.socket.close();

    let response = response?.ok()?;
    let mut parts = response[4..].splitn(2, |byte| *byte == b'\n');
    let source = serde_json::from_slice(parts.next()?).ok()?;
    let batches = parts.next()?.to_vec();
    Some((source, batches))
}

/// Decodes a frame if it is this request.
pub fn decode(frame: &[u8]) -> Option<io::Result<SalvageRequest>> {
    let json = frame.get(4..)?.strip_prefix(&KEY)?;
    Some(serde_json::from_slice(json).map_err(|_| invalid("a malformed request for a repair")))
}

/// Returns the response frame. It has no batches if this broker cannot supply the wanted ones.
pub fn respond(shared: &Shared, &SalvageRequest { id, from, .. }: &SalvageRequest) -> Vec<u8> {
    let metadata = shared.metadata();
    // Unless the files show otherwise, this log may have had the records and cannot supply them.
    let mut source = SourceLog { is_hole: true, ..SourceLog::default() };
    if let Some(controller) = metadata.controller(id)
        && controller.partition().leader == Some(shared.settings.node_id)
    {
        source.leads_in = Some(controller.partition().leader_epoch);
    }

    // Read the good batches straight from the partition's files, which may be damaged.
    let mut bytes = Vec::new();
    if let Some(directory) = find_directory(shared, &metadata, id)
        && let Ok(salvage) = Salvage::of(&directory)
    {
        source.epochs = salvage.epochs.iter().map(|entry| (entry.epoch, entry.start)).collect();
        // The asker checks batches by their leader epochs, so records before the first known epoch
        // are of no use to it.
        let first_epoch_start = salvage.epochs.first().map_or(Offset(0), |first| first.start);
        source.start = salvage.first_base().max(first_epoch_start);
        match salvage.read(from) {
            Salvaged::Batches(batches) if source.start <= from => {
                source.is_hole = false;
                bytes = batches;
            }
            // No good batch follows. Unless damaged bytes do, this log simply ends before `from`.
            Salvaged::End { is_damaged } => source.is_hole = is_damaged,
            // The log is damaged at `from` or starts after it, so `is_hole` stays set.
            _ => {}
        }
    }
    frame_of(&[&serde_json::to_vec(&source).expect("plain data"), b"\n", &bytes])
}

/// Looks for a partition's directory in the data folders.
fn find_directory(
    shared: &Shared,
    metadata: &Metadata,
    (topic_id, index): PartitionId,
) -> Option<FsDisk> {
    let files = shared.host.files();
    let name = format!("{}-{index}", metadata.topic(topic_id)?.name);
    let paths = shared.settings.log_dirs.iter().map(|folder| folder.join(&name));
    paths.map(|path| FsDisk::existing_on(&files, path)).find(|disk| is_of_topic(disk, topic_id))
}
