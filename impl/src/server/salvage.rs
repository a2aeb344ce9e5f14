//! The request with which a broker asks another replica for good batches, to repair its own log.
//!
//! Kafka has no such request. Any replica serves it, from its files alone, so it works for a
//! follower and for a log that is too damaged to open. The asker checks what it gets.
//!
//! A request is [`KEY`] followed by JSON. A response is a line of JSON followed by the batches.

use std::io;

use serde::{Deserialize, Serialize};

use super::frames::invalid;
use super::link;
use super::shared::Shared;
use crate::storage::data::layout::is_of_topic;
use crate::storage::disk::FsDisk;
use crate::storage::log::EpochStart;
use crate::storage::log::salvage::{Salvage, Salvaged};
use crate::types::{BrokerId, Epoch, Offset};
use crate::wire::MAX_FRAME_BYTES;
use crate::witness::PartitionId;

/// An API key far above Kafka's.
const KEY: [u8; 2] = 32_000_i16.to_be_bytes();

#[derive(Serialize, Deserialize)]
pub struct Wanted {
    pub asker: BrokerId,
    id: PartitionId,
    from: Offset,
}

/// Describes the log that a response comes from.
#[derive(Default, Serialize, Deserialize)]
pub struct Held {
    /// The offset below which the log has nothing that it can confirm.
    pub start: Offset,
    /// Whether the log may have had the wanted records, but cannot supply them.
    pub is_hole: bool,
    /// The leader epoch in which the responder leads, if it does.
    pub leads_in: Option<Epoch>,
    epochs: Vec<(Epoch, Offset)>,
}

impl Held {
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
) -> Option<(Held, Vec<u8>)> {
    let (host, timeout) = (&shared.host, shared.settings.fetch_timeout);
    let mut reader = link::connect(shared, broker).await.ok()?;
    let wanted = serde_json::to_vec(&Wanted { asker: shared.settings.node_id, id, from });
    let request = frame(&[&KEY, &wanted.expect("plain data")]);
    let exchange = async {
        reader.socket.write_all(&request).await?;
        reader.frame(MAX_FRAME_BYTES, host.now() + timeout).await
    };
    let response = host.within(timeout, exchange).await;
    reader.socket.close();
    let response = response?.ok()?;
    let mut parts = response[4..].splitn(2, |byte| *byte == b'\n');
    Some((serde_json::from_slice(parts.next()?).ok()?, parts.next()?.to_vec()))
}

/// Decodes a frame if it is this request.
pub fn decode(frame: &[u8]) -> Option<io::Result<Wanted>> {
    let json = frame.get(4..)?.strip_prefix(&KEY)?;
    Some(serde_json::from_slice(json).map_err(|_| invalid("a malformed request for a repair")))
}

pub fn respond(shared: &Shared, &Wanted { id, from, .. }: &Wanted) -> Vec<u8> {
    let (metadata, files) = (shared.metadata(), shared.host.files());
    let name = metadata.topic(id.0).map(|topic| format!("{}-{}", topic.name, id.1));
    let paths =
        shared.settings.log_dirs.iter().filter_map(|folder| Some(folder.join(name.as_ref()?)));
    let directory =
        paths.map(|path| FsDisk::existing_on(&files, path)).find(|disk| is_of_topic(disk, id.0));
    let salvage = directory.as_ref().and_then(|disk| Salvage::of(disk).ok());
    let partition = metadata.topic(id.0).and_then(|topic| Some(topic.partition(id.1)?.partition()));
    let led = partition.filter(|partition| partition.leader == Some(shared.settings.node_id));
    let leads_in = led.map(|partition| partition.leader_epoch);
    let (mut held, mut bytes) = (Held { is_hole: true, leads_in, ..Held::default() }, Vec::new());
    if let Some(salvage) = salvage {
        held.epochs = salvage.epochs.iter().map(|entry| (entry.epoch, entry.start)).collect();
        held.start =
            salvage.first_base().max(held.epochs.first().map_or(Offset(0), |first| first.1));
        match salvage.read(from) {
            Salvaged::Batches(batches) if held.start <= from => {
                (held.is_hole, bytes) = (false, batches);
            }
            Salvaged::End { is_damaged } => held.is_hole = is_damaged,
            _ => {}
        }
    }
    frame(&[&serde_json::to_vec(&held).expect("plain data"), b"\n", &bytes])
}

fn frame(parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [&(body.len() as u32).to_be_bytes()[..], &body].concat()
}
