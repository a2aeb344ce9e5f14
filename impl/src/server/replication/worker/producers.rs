//! The request with which a replica gets producer state that it cannot derive from its own log.
//!
//! Kafka has no such request. It is [`KEY`] followed by JSON, and the response is JSON. A broker
//! that does not know it closes the connection.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::Worker;
use crate::process_log::PartitionId;
use crate::server::error::ServerError;
use crate::server::replication::link;
use crate::server::shared::frames::{frame_of, invalid};
use crate::server::shared::{Mail, Shared};
use crate::server::steps::hosted::{ProducersResponse, Queries, Results};
use crate::types::BrokerId;
use crate::wire::MAX_FRAME_BYTES;

/// An API key far above Kafka's.
const KEY: [u8; 2] = 32_001_i16.to_be_bytes();

/// The most partitions in one request.
const PARTITIONS: usize = 256;

/// A response gets no further partition once it has this many entries.
const ENTRIES: usize = 100_000;

/// How long a follower may have to hold back its fetch.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
pub struct ProducersRequest {
    pub asker: BrokerId,
    queries: Queries,
}

/// A shard's search for missing producer state.
#[derive(Default)]
pub(super) struct Search {
    /// The replicas that may be missing some.
    replicas: BTreeSet<PartitionId>,
    /// The brokers to which a request is under way.
    asked: BTreeSet<BrokerId>,
}

impl Worker {
    /// Asks for the producer state that these replicas, or earlier ones, are missing. The shard
    /// gets [`Mail::Producers`] from each request.
    pub(super) fn ask_for_producers(
        &mut self,
        touched: &[PartitionId],
        now_ms: i64,
    ) -> Result<(), ServerError> {
        let Search { replicas, asked } = &mut self.search;
        let is_missing = |id: &PartitionId| {
            self.shard.get(*id).is_some_and(|hosted| hosted.partition.producers.missing().is_some())
        };
        replicas.retain(is_missing);
        replicas.extend(touched.iter().copied().filter(is_missing));

        let mut by_source = BTreeMap::<BrokerId, Queries>::new();
        for &id in &*replicas {
            if let Some((source, query)) =
                self.shard.get(id).and_then(|hosted| hosted.producers_query(now_ms))
                && !asked.contains(&source)
            {
                by_source.entry(source).or_default().push((id, query));
            }
        }

        for (source, mut queries) in by_source {
            queries.truncate(PARTITIONS);
            asked.insert(source);
            let shared = self.common.shared.clone();
            let shard_number = self.number;
            self.common.shared.spawn("fetcher", async move {
                let results = ask(&shared, source, &queries).await;
                let results = results.unwrap_or_else(|| vec![None; queries.len()]);
                let response = ProducersResponse { source, queries, results };
                shared.send(shard_number, Mail::Producers(response));
                Ok(())
            })?;
        }
        Ok(())
    }

    pub(super) fn learn_producers(&mut self, response: ProducersResponse, now_ms: i64) {
        self.search.asked.remove(&response.source);
        for ((id, query), entries) in response.queries.into_iter().zip(response.results) {
            if let Some(hosted) = self.shard.touch(id) {
                hosted.learn_producers(query, entries.as_deref(), now_ms);
            }
        }
    }
}

/// Returns `None` if the broker does not respond.
async fn ask(shared: &Shared, source: BrokerId, queries: &Queries) -> Option<Results> {
    let host = &shared.host;
    let mut reader = host.within(TIMEOUT, link::connect(shared, source)).await?.ok()?;

    let request = ProducersRequest { asker: shared.settings.node_id, queries: queries.clone() };
    let request = frame_of(&[&KEY, &serde_json::to_vec(&request).expect("plain data")]);
    let exchange = async {
        reader.socket.write_all(&request).await?;
        reader.frame(MAX_FRAME_BYTES, host.now() + TIMEOUT).await
    };
    let response = host.within(TIMEOUT, exchange).await;
    reader.socket.close();
    serde_json::from_slice(&response?.ok()?[4..]).ok()
}

impl ProducersRequest {
    /// Decodes a frame if it is this request.
    pub fn decode(frame: &[u8]) -> Option<io::Result<Self>> {
        let json = frame.get(4..)?.strip_prefix(&KEY)?;
        let malformed = |_| invalid("a malformed request for producer state");
        Some(serde_json::from_slice(json).map_err(malformed))
    }

    /// Asks the shards, and returns the response frame.
    pub async fn respond(self, shared: &Shared) -> Vec<u8> {
        let metadata = shared.metadata();
        let mut receivers = Vec::new();
        for (id @ (topic, index), query) in self.queries.into_iter().take(PARTITIONS) {
            let (reply, receiver) = oneshot::channel();
            if let Some(topic) =
                metadata.topic(topic).filter(|topic| topic.partition(index).is_some())
            {
                shared.send(shared.shard_of(topic, index), Mail::ProducersQuery(id, query, reply));
            }
            receivers.push(receiver);
        }

        let mut results = Results::new();
        let mut entries = 0;
        for receiver in receivers {
            let result = receiver.await.ok().flatten();
            entries += result.as_ref().map_or(0, Vec::len);
            results.push(result);
            if entries >= ENTRIES {
                break;
            }
        }
        frame_of(&[&serde_json::to_vec(&results).expect("plain data")])
    }
}
