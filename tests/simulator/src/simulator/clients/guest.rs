//! The client of an ordinary day's jobs. It is an idempotent producer and an admin client, and it
//! retries each request until that succeeds.

use std::collections::{BTreeMap, VecDeque};

use klog::types::ErrorCode;
use serde::{Deserialize, Serialize};

use super::Place;
use super::client::{Client, Layout};
use super::judge::Stamp;
use super::producer::{Batch, Outcome};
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

pub struct Guest {
    client: Client,
    id: i64,
    sequences: BTreeMap<Place, i32>,
}

/// The unacknowledged batches of each partition, oldest first.
type Open = BTreeMap<Place, VecDeque<Batch>>;

impl Client {
    pub fn fail_write(&self, batch: &Batch, why: &str) {
        let text = format!("batch {} of {} {why}", batch.number, batch.place);
        self.scene.judge(|judge| judge.verdict.anomaly("write-failed", &text));
    }
}

impl Guest {
    pub(super) async fn new(mut client: Client) -> Self {
        loop {
            if let Some(id) = client.new_producer_id().await {
                return Self { client, id, sequences: BTreeMap::new() };
            }
            client.pause().await;
        }
    }

    pub async fn create(&mut self, topic: usize) {
        self.client.provide(topic).await;
    }

    /// Writes `count` records with one key to each partition, each in a request of its own.
    pub async fn write(&mut self, topic: usize, count: usize, bytes: usize) {
        let mut open = Open::new();
        for partition in 0..self.client.scene.work.topics[topic].partitions.into() {
            let place = Place { topic, partition };
            open.insert(place, (0..count).map(|_| self.batch(place, bytes)).collect());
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

    fn batch(&mut self, place: Place, bytes: usize) -> Batch {
        let next = self.sequences.entry(place).or_default();
        let stamp = Stamp { producer: self.id, epoch: 0, sequence: *next };
        *next += 1;
        let timestamp = self.client.scene.host.wall_ms();
        let draft = Draft { key: Some(0), bytes: Some(bytes), timestamp };
        self.client.batch(place, &[draft], 0, Some(stamp))
    }

    /// Sends the open batches of this leader's partitions, without waiting for a response between.
    async fn send_to(&mut self, broker: u8, open: &mut Open) -> Option<()> {
        let client = &mut self.client;
        let leads =
            |place| client.view.get(place).is_some_and(|known| known.leader == Some(broker));
        let own: Vec<_> =
            open.iter().filter(|(place, _)| leads(*place)).map(|(_, all)| all).collect();
        let nth = |nth| own.iter().filter_map(|all| all.get(nth).cloned()).collect::<Vec<_>>();
        let requests: Vec<_> = (0..own.iter().map(|all| all.len()).max()?).map(nth).collect();
        requests.first()?;
        client.reach(broker).await?;
        for batches in &requests {
            let request = client.produce_request(-1, batches);
            client.send(broker, request).await?;
            client.scene.host.sleep(client.rng.pause(30)).await;
        }
        for batches in &requests {
            let reply = self.client.receive(broker).await?;
            for (batch, outcome) in self.client.produced(&reply, -1, batches)? {
                self.settle(open.get_mut(&batch.place)?, &batch, outcome);
            }
        }
        Some(())
    }

    fn settle(&self, open: &mut VecDeque<Batch>, batch: &Batch, outcome: Outcome) {
        let is_oldest = open.front().is_some_and(|oldest| oldest.number == batch.number);
        match outcome {
            Ok(_) => {}
            Err(ErrorCode::OutOfOrderSequenceNumber) if !is_oldest => return,
            Err(
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::RequestTimedOut
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::NotEnoughReplicasAfterAppend
                | ErrorCode::KafkaStorageError,
            ) => return,
            Err(error) => self.client.fail_write(batch, &format!("gets {error:?}")),
        }
        open.retain(|other| other.number != batch.number);
    }

    async fn refresh(&mut self) -> u8 {
        let broker = self.client.any_broker();
        self.client.look(broker).await;
        broker
    }

    /// Returns any broker, and the latest that this client knows of a partition.
    async fn look(&mut self, place: Place) -> (u8, Layout) {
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
            let (broker, layout) = self.look(Place { topic, partition: 0 }).await;
            let client = &mut self.client;
            let error = match ending {
                Ending::Deletion => client.delete_topic(broker, layout.topic_id).await,
                Ending::Retention => client.configure(broker, topic, ("retention.ms", 1)).await,
                Ending::Compaction => {
                    client.configure(broker, topic, ("max.compaction.lag.ms", 1)).await
                }
            };
            if matches!(error, Some(ErrorCode::None | ErrorCode::UnknownTopicId)) {
                return;
            }
        }
    }

    /// Gives each lasting partition of a broker that is away another replica, and makes that lead.
    pub async fn stand_in_for(&mut self, away: u8) {
        let scene = self.client.scene.clone();
        for &place in &scene.places {
            let (_, Layout { mut replicas, .. }) = self.look(place).await;
            let spare = scene.broker_ids().into_iter().find(|broker| !replicas.contains(broker));
            let Some(spare) = spare.filter(|_| replicas.contains(&away)) else { continue };
            replicas.insert(0, spare);
            scene.host.say(&format!("asks to reassign {place} to {replicas:?}"));
            while self.look(place).await.1.leader != Some(spare) {
                self.client.reassign(spare, place, Some(&replicas)).await;
                self.client.move_leader(spare, (place, &replicas), spare).await;
            }
        }
    }
}
