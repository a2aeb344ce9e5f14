//! Producers. Each writes to all partitions, with several requests in flight.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klog::storage::log::batch::{self, CODECS};
use klog::types::ErrorCode;
use klog::wire::{self, ApiId};

use super::Place;
use super::client::{Client, Reply, Request};
use super::judge::Stamp;
use super::records::{self, Draft};
use super::work::{self, Mode};
use crate::simulator::chance::Chance as _;

/// How many acknowledged batches per partition a producer keeps in order to resend them. This is
/// more than a broker remembers for detecting duplicates.
const KEPT: usize = 8;

#[derive(Clone)]
pub struct Batch {
    pub place: Place,
    pub number: usize,
    bytes: Arc<[u8]>,
}

/// The base offset of a produced batch, or the error.
pub type Outcome = Result<u64, ErrorCode>;

impl Client {
    pub async fn new_producer_id(&mut self) -> Option<i64> {
        let message = wire::InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: 0,
            producer_id: -1,
            producer_epoch: -1,
        };
        let version = self.rng.version(ApiId::InitProducerId.versions());
        let broker = self.any_broker();
        let reply = self.call(broker, Request::new(version, &message).waiting(1000)).await?;
        let response: wire::InitProducerIdResponse = self.decode(&reply)?;
        let id = (response.error == ErrorCode::None).then_some(response.producer_id)?;
        self.scene.judge(|judge| judge.producer_id(id));
        Some(id)
    }

    pub fn batch(&self, place: Place, drafts: &[Draft], codec: u8, stamp: Option<Stamp>) -> Batch {
        self.scene.judge(|judge| {
            let (asked, verdict) = judge.asked(place);
            let number = asked.next_batch();
            let (mut bytes, written) = records::build(place, number, drafts, codec);
            if let Some(Stamp { producer, epoch, sequence }) = stamp {
                batch::sign(&mut bytes, (producer, epoch), sequence);
            }
            asked.writes((written, bytes.len()), stamp, verdict);
            Batch { place, number, bytes: bytes.into() }
        })
    }

    /// Sends a request for each list of batches, and then awaits the responses. Returns the outcome
    /// of each batch that got a response.
    pub async fn produce(
        &mut self,
        broker: u8,
        requests: &[(i16, Vec<Batch>)],
    ) -> Vec<(Batch, Outcome)> {
        let mut outcomes = Vec::new();
        if self.reach(broker).await.is_none() {
            return outcomes;
        }
        for (acks, batches) in requests {
            let request = self.produce_request(*acks, batches);
            if self.send(broker, request).await.is_none() {
                return outcomes;
            }
        }
        for (acks, batches) in requests.iter().filter(|it| it.0 != 0) {
            let Some(reply) = self.receive(broker).await else { break };
            outcomes.extend(self.produced(&reply, *acks, batches).into_iter().flatten());
        }
        if outcomes.iter().any(|it| it.1.is_err()) {
            self.doubt();
        }
        outcomes
    }

    pub fn produce_request(&mut self, acks: i16, batches: &[Batch]) -> Request {
        self.scene.judge(|judge| {
            judge.verdict.note("produce requests");
            for it in batches {
                judge.asked(it.place).0.sends(it.number);
            }
        });
        let parts = Place::by_topic(batches, |it| (it.place, (it.place, it.bytes.clone())));
        let topics = parts.iter().map(|(_, name, parts)| {
            let partitions = parts.iter().map(|(place, bytes)| wire::ProducePartition {
                partition: place.partition,
                records: Some(bytes),
            });
            wire::ProduceTopic { name, partitions: partitions.collect() }
        });
        // Vary whether the broker or the client times out first.
        let timeout_ms = (self.habits.timeout_ms * self.rng.one_of(&[1, 1, 6]) / 2) as i32;
        let topics = topics.collect();
        let message = wire::ProduceRequest { transactional_id: None, acks, timeout_ms, topics };
        let mut request = Request::new(self.rng.version(ApiId::Produce.versions()), &message);
        request.wait = request.wait.filter(|_| acks != 0);
        request
    }

    pub fn produced(
        &self,
        reply: &Reply,
        acks: i16,
        batches: &[Batch],
    ) -> Option<Vec<(Batch, Outcome)>> {
        let response: wire::ProduceResponse<'_> = self.decode(reply)?;
        let told = response.topics.into_iter().flat_map(|it| it.partitions);
        let told = self.parts(reply, batches.iter().map(|it| it.place), told, |it| it.partition)?;
        let each = |(batch, told): (&Batch, wire::ProducedPartition<'_>)| {
            let Batch { place, number, .. } = *batch;
            let base = told.base_offset.filter(|_| told.error == ErrorCode::None);
            let outcome = base.map(|it| it.0).ok_or(told.error);
            let incarnation = self.incarnation(reply, place);
            self.scene.judge(|judge| match (outcome, incarnation) {
                (Err(ErrorCode::None), _) => {
                    let text =
                        format!("batch {number} of {place} is acknowledged without an offset");
                    judge.verdict.anomaly("garbled", &text);
                }
                (Err(error), _) => judge.asked(place).0.failed(number, error),
                (Ok(base), Some(it)) if acks == 1 => judge.ledger(place, it).appended(number, base),
                (Ok(base), Some(it)) => judge.ledger(place, it).acknowledged(number, base),
                (Ok(_), None) => {}
            });
            (batch.clone(), outcome)
        };
        Some(batches.iter().zip(told).map(each).collect())
    }
}

pub struct Producer {
    client: Client,
    number: usize,
    plan: work::Producer,
    /// The producer id, if the producer is idempotent.
    id: Option<i64>,
    streams: BTreeMap<Place, Stream>,
}

/// What an idempotent producer has written to one partition.
#[derive(Default)]
struct Stream {
    epoch: i16,
    sequence: i32,
    /// The unacknowledged batches, oldest first.
    open: VecDeque<Batch>,
    /// How often the oldest unacknowledged batch was rejected as out of order.
    refusals: u8,
    /// The last batch that was acknowledged before an older one.
    overtaking: Option<usize>,
    acknowledged: VecDeque<Batch>,
}

impl Producer {
    pub async fn run(client: Client, number: usize, plan: work::Producer) {
        let mut producer = Self { client, number, plan, id: None, streams: BTreeMap::new() };
        while producer.client.pause().await {
            if producer.client.scene.are_producing.load(Ordering::SeqCst) {
                producer.round().await;
            }
        }
    }

    async fn round(&mut self) -> Option<()> {
        if self.plan.mode == Mode::Idempotent && self.id.is_none() {
            self.id = Some(self.client.new_producer_id().await?);
        }
        let place = self.client.rng.one_of(&self.client.scene.places);
        let broker = self.client.route(place).await?;
        let mut places = self.client.neighbours(place);
        // Skip about half of the leader's other partitions, unless they have batches to retry.
        let is_busy = |it: &Place| self.streams.get(it).is_some_and(|it| !it.open.is_empty());
        places.retain(|it| *it == place || is_busy(it) || self.client.rng.ratio(1, 2));
        let count = self.client.rng.between(1, self.plan.pipeline.into()) as usize;
        let requests = match self.plan.mode {
            Mode::Idempotent => self.with_retries(&places, count),
            Mode::AcksAll => self.once(&places, count, &[-1]),
            Mode::AnyAcks => self.once(&places, count, &[-1, 1, 1, 0]),
        };
        for (batch, outcome) in self.client.produce(broker, &requests).await {
            self.settle(batch, outcome);
        }
        // Occasionally simulate a restart of the application.
        if self.client.rng.ratio(1, 300) {
            (self.id, self.streams) = (None, BTreeMap::new());
        }
        Some(())
    }

    fn once(&mut self, places: &[Place], count: usize, acks: &[i16]) -> Vec<(i16, Vec<Batch>)> {
        let request = |_| {
            let acks = self.client.rng.one_of(acks);
            (acks, places.iter().map(|place| self.new_batch(*place)).collect())
        };
        (0..count).map(request).collect()
    }

    /// Builds requests from each partition's unacknowledged batches, after adding new batches until
    /// there are `count`. Sometimes also resends an acknowledged batch, to simulate a late retry.
    fn with_retries(&mut self, places: &[Place], count: usize) -> Vec<(i16, Vec<Batch>)> {
        let mut requests = Vec::new();
        for &place in places {
            for _ in self.streams.entry(place).or_default().open.len()..count {
                let batch = self.new_batch(place);
                self.streams.entry(place).or_default().open.push_back(batch);
            }
            let (stream, rng) = (&self.streams[&place], &mut self.client.rng);
            let old = rng.ratio(1, 10).then(|| rng.size(3));
            let old = old.and_then(|age| stream.acknowledged.iter().nth_back(age));
            for (at, batch) in old.into_iter().chain(&stream.open).enumerate() {
                if at == requests.len() {
                    requests.push((-1, Vec::new()));
                }
                requests[at].1.push(batch.clone());
            }
        }
        requests
    }

    fn new_batch(&mut self, place: Place) -> Batch {
        let (topic, rng) = (self.client.scene.work.topics[place.topic], &mut self.client.rng);
        // Only occasionally allow a batch that is too large for a segment.
        let mut room = (topic.segment_bytes as usize / 2).min(48 << 10);
        room = if rng.ratio(1, 50) { room * 3 } else { room };
        let (wall_ms, mut drafts) = (self.client.scene.host.wall_ms(), Vec::new());
        for _ in 0..rng.between(1, self.plan.records.into()) {
            // Use some keys for only a second, so that compaction has old records to preserve.
            let passing = 50 + (wall_ms / 500 % 199) as u8;
            let key = topic.keys.map(|keys| {
                let third = if self.plan.has_fixed_keys { (0, keys) } else { (passing, 2) };
                let (first, count) = rng.one_of(&[(0, keys), (0, keys), third]);
                first + rng.below(count.into()) as u8
            });
            let bytes = rng.size(self.plan.value_bits).min(room);
            let is_tombstone = key.is_some() && rng.ratio(1, 4);
            // Backdate each record by a random amount, because timestamps may be out of order.
            let timestamp = wall_ms - rng.size(8) as i64;
            drafts.push(Draft { key, bytes: (!is_tombstone).then_some(bytes), timestamp });
            let Some(left) = room.checked_sub(bytes + 24) else { break };
            room = left;
        }
        let is_compressed = self.plan.compresses && rng.ratio(1, 6);
        let codec = if is_compressed { rng.below(CODECS.len()) as u8 } else { 0 };
        let stamp = self.id.map(|producer| {
            let Stream { epoch, sequence, .. } = self.streams.entry(place).or_default();
            *sequence += drafts.len() as i32;
            Stamp { producer, epoch: *epoch, sequence: *sequence - drafts.len() as i32 }
        });
        self.client.batch(place, &drafts, codec, stamp)
    }

    fn settle(&mut self, batch: Batch, outcome: Outcome) {
        let Some(stream) = self.streams.get_mut(&batch.place) else { return };
        let Some(at) = stream.open.iter().position(|it| it.number == batch.number) else { return };
        match outcome {
            Ok(_) => {
                stream.open.remove(at);
                stream.overtaking = stream.overtaking.max((at > 0).then_some(batch.number));
                stream.refusals = 0;
                stream.acknowledged.push_back(batch.clone());
                stream.acknowledged.drain(..stream.acknowledged.len().saturating_sub(KEPT));
                self.client.scene.remember(self.number, batch);
            }
            // Retry, because the error may come from a deposed leader that lacks the preceding
            // batch.
            Err(ErrorCode::OutOfOrderSequenceNumber) if at == 0 && stream.refusals < 3 => {
                stream.refusals += 1;
            }
            // Drop the unacknowledged batches, and bump the producer epoch (KIP-360).
            Err(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::RecordListTooLarge) if at == 0 => {
                // Kafka's producer can renumber the batches, unless a later one is in the log.
                let is_overtaken = stream.overtaking > Some(batch.number);
                if is_overtaken && self.client.scene.is_ordinary.load(Ordering::SeqCst) {
                    self.client.fail_write(&batch, "has been overtaken");
                }
                let (epoch, acknowledged) = (stream.epoch + 1, stream.acknowledged.split_off(0));
                *stream = Stream { epoch, acknowledged, ..Stream::default() };
                self.client.scene.note("producer epochs");
            }
            Err(_) => {}
        }
    }
}
