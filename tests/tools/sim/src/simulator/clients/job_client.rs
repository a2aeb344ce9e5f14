//! The client of an ordinary day's jobs. It is an idempotent producer and an admin client, and it
//! retries each request until that succeeds.
//!
//! A batch is *open* until it is acknowledged or given up.

use std::collections::{BTreeMap, VecDeque};

use klog::types::ErrorCode;
use serde::{Deserialize, Serialize};

use super::Place;
use super::client::{Client, Layout};
use super::judge::Stamp;
use super::producer::{ACKS_ALL, Batch, Outcome};
use super::records::Draft;
use crate::simulator::chance::Chance as _;

/// What removes a topic's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ending {
    Deletion,
    Retention,
    Compaction,
}

pub struct JobClient {
    client: Client,
    producer_id: i64,
    /// The next sequence in each partition.
    sequences: BTreeMap<Place, i32>,
}

/// The unacknowledged batches of each partition, oldest first.
type Open = BTreeMap<Place, VecDeque<Batch>>;

impl Client {
    /// Reports a write that an idempotent producer had to give up.
    pub fn report_failed_write(&self, batch: &Batch, why: &str) {
        let text = format!("batch {} of {} {why}", batch.number, batch.place);
        self.scene.judge(|judge| judge.verdict.anomaly("write-failed", &text));
    }
}

impl JobClient {
    pub(super) async fn new(mut client: Client) -> Self {
        loop {
            if let Some(id) = client.new_producer_id().await {
                return Self { client, producer_id: id, sequences: BTreeMap::new() };
            }
            client.pause().await;
        }
    }

    pub async fn create(&mut self, topic: usize) {
        self.client.ensure_topic(topic).await;
    }

    /// Writes `count` records with one key to each partition, each in a request of its own.
    pub async fn write(&mut self, topic: usize, count: usize, bytes: usize) {
        let mut open = Open::new();
        for partition in 0..self.client.scene.work.topics[topic].partitions.into() {
            let place = Place { topic, partition };
            open.insert(place, (0..count).map(|_| self.new_batch(place, bytes)).collect());
        }

        for attempt in 1.. {
            for broker in self.client.scene.broker_ids() {
                self.send_to(broker, &mut open).await;
            }
            if open.values().all(VecDeque::is_empty) {
                return;
            }
            self.client.scene.host.sleep(self.client.rng.pause(500.min(20 * attempt))).await;
            self.refresh().await;
        }
    }

    fn new_batch(&mut self, place: Place, bytes: usize) -> Batch {
        let next = self.sequences.entry(place).or_default();
        let stamp = Stamp { producer: self.producer_id, epoch: 0, sequence: *next };
        *next += 1;

        let timestamp = self.client.scene.host.wall_ms();
        let draft = Draft { key: Some(0), bytes: Some(bytes), timestamp };
        self.client.build_batch(place, &[draft], 0, Some(stamp))
    }

    /// Sends the open batches of this leader's partitions, without waiting for a response between.
    async fn send_to(&mut self, broker: u8, open: &mut Open) -> Option<()> {
        let client = &mut self.client;
        let is_leader =
            |place| client.view.get(place).is_some_and(|layout| layout.leader == Some(broker));
        let queues: Vec<_> =
            open.iter().filter(|(place, _)| is_leader(*place)).map(|(_, queue)| queue).collect();
        let longest = queues.iter().map(|queue| queue.len()).max()?;
        if longest == 0 {
            return None;
        }

        // The nth request has the nth open batch of each partition.
        let nth_batches = |nth| queues.iter().filter_map(|queue| queue.get(nth).cloned()).collect();
        let requests: Vec<Vec<Batch>> = (0..longest).map(nth_batches).collect();

        // If the connection fails, the batches stay open, and `write` sends them again.
        client.prepare_connection(broker).await?;
        for batches in &requests {
            let request = client.encode_produce(ACKS_ALL, batches);
            client.send(broker, request).await?;
            client.scene.host.sleep(client.rng.pause(30)).await;
        }

        for batches in &requests {
            let reply = self.client.receive(broker).await?;
            // This shows the response to the judge, and returns each batch's base offset or error.
            for (batch, outcome) in self.client.judge_produced(&reply, ACKS_ALL, batches)? {
                self.handle_outcome(open.get_mut(&batch.place)?, &batch, outcome);
            }
        }
        Some(())
    }

    /// Removes a batch from `open`, unless it must be retried. A final error is a finding.
    fn handle_outcome(&self, open: &mut VecDeque<Batch>, batch: &Batch, outcome: Outcome) {
        let is_oldest = open.front().is_some_and(|oldest| oldest.number == batch.number);
        match outcome {
            Ok(_) => {}
            // An older batch is still open, so this one may merely have arrived too early.
            Err(ErrorCode::OutOfOrderSequenceNumber) if !is_oldest => return,
            Err(
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::RequestTimedOut
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::NotEnoughReplicasAfterAppend
                | ErrorCode::KafkaStorageError,
            ) => return,
            Err(error) => self.client.report_failed_write(batch, &format!("gets {error:?}")),
        }
        open.retain(|other| other.number != batch.number);
    }

    /// Fetches the metadata of a random broker, and returns that broker.
    async fn refresh(&mut self) -> u8 {
        let broker = self.client.any_broker();
        self.client.fetch_metadata(broker).await;
        broker
    }

    /// Returns any broker, and the latest that this client knows of a partition.
    async fn await_layout(&mut self, place: Place) -> (u8, Layout) {
        loop {
            self.client.pause().await;
            let broker = self.refresh().await;
            if let Some(layout) = self.client.view.get(&place) {
                return (broker, layout.clone());
            }
        }
    }

    /// Deletes a topic, or changes its settings so that its records go at once.
    pub async fn end(&mut self, topic: usize, ending: Ending) {
        loop {
            let (broker, layout) = self.await_layout(Place { topic, partition: 0 }).await;
            let client = &mut self.client;
            let error = match ending {
                Ending::Deletion => client.delete_topic(broker, layout.topic_id).await,
                Ending::Retention => client.configure(broker, topic, "retention.ms", 1).await,
                Ending::Compaction => {
                    client.configure(broker, topic, "max.compaction.lag.ms", 1).await
                }
            };
            if matches!(error, Some(ErrorCode::None | ErrorCode::UnknownTopicId)) {
                return;
            }
        }
    }

    /// Gives each partition of a broker that is away another replica, and makes that lead. The
    /// topics that the jobs create are left out.
    pub async fn stand_in_for(&mut self, away: u8) {
        let scene = self.client.scene.clone();
        for &place in &scene.places {
            let (_, Layout { mut replicas, .. }) = self.await_layout(place).await;
            if !replicas.contains(&away) {
                continue;
            }
            let spare = scene.broker_ids().into_iter().find(|broker| !replicas.contains(broker));
            let Some(spare) = spare else { continue };

            replicas.insert(0, spare);
            scene.host.say(&format!("asks to reassign {place} to {replicas:?}"));
            loop {
                let (_, layout) = self.await_layout(place).await;
                if layout.leader == Some(spare) {
                    break;
                }
                self.client.reassign(spare, place, Some(&replicas)).await;
                self.client.move_leader(spare, place, &replicas, spare).await;
            }
        }
    }
}
