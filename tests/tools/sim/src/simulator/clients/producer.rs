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
use super::scene::group_by_topic;
use super::work::{self, Mode};
use crate::simulator::chance::Chance as _;

/// How many acknowledged batches per partition a producer keeps in order to resend them. This is
/// more than a broker remembers for detecting duplicates.
const KEPT: usize = 8;

/// How often the oldest batch is retried after OUT_OF_ORDER_SEQUENCE_NUMBER.
const MAX_REFUSALS: u8 = 3;

/// The value of `acks` that waits for all in-sync replicas.
pub const ACKS_ALL: i16 = -1;

/// An encoded batch, with the number by which the judge knows it.
#[derive(Clone)]
pub struct Batch {
    pub place: Place,
    pub number: usize,
    bytes: Arc<[u8]>,
}

/// The content of one Produce request.
pub struct ProduceRequest {
    acks: i16,
    batches: Vec<Batch>,
}

impl ProduceRequest {
    /// Returns a request for one batch, with acks=all.
    pub fn single(batch: Batch) -> Self {
        Self { acks: ACKS_ALL, batches: vec![batch] }
    }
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
        if response.error != ErrorCode::None {
            return None;
        }
        self.scene.judge(|judge| judge.check_producer_id(response.producer_id));
        Some(response.producer_id)
    }

    /// Encodes a new batch, and registers it with the judge.
    pub fn build_batch(
        &self,
        place: Place,
        drafts: &[Draft],
        codec: u8,
        stamp: Option<Stamp>,
    ) -> Batch {
        self.scene.judge(|judge| {
            let (asked, verdict) = judge.asked(place);
            let number = asked.next_batch();
            let (mut bytes, written) = records::build(place, number, drafts, codec);
            if let Some(Stamp { producer, epoch, sequence }) = stamp {
                batch::sign(&mut bytes, (producer, epoch), sequence);
            }
            asked.add_batch(written, bytes.len(), stamp, verdict);
            Batch { place, number, bytes: bytes.into() }
        })
    }

    /// Sends all requests, and only then awaits the responses. Returns the outcome of each batch
    /// that got a response.
    pub async fn produce(
        &mut self,
        broker: u8,
        requests: &[ProduceRequest],
    ) -> Vec<(Batch, Outcome)> {
        let mut outcomes = Vec::new();
        if self.prepare_connection(broker).await.is_none() {
            return outcomes;
        }

        for ProduceRequest { acks, batches } in requests {
            let request = self.encode_produce(*acks, batches);
            if self.send(broker, request).await.is_none() {
                return outcomes;
            }
        }

        // A request with acks=0 gets no response.
        for request in requests.iter().filter(|request| request.acks != 0) {
            let Some(reply) = self.receive(broker).await else { break };
            if let Some(more) = self.judge_produced(&reply, request.acks, &request.batches) {
                outcomes.extend(more);
            }
        }

        if outcomes.iter().any(|(_, outcome)| outcome.is_err()) {
            self.maybe_expire_metadata();
        }
        outcomes
    }

    /// Encodes a Produce request, and records with the judge that its batches are being sent.
    pub fn encode_produce(&mut self, acks: i16, batches: &[Batch]) -> Request {
        self.scene.judge(|judge| {
            judge.verdict.note("produce requests");
            for batch in batches {
                let (asked, _) = judge.asked(batch.place);
                asked.record_attempt(batch.number);
            }
        });

        let groups = group_by_topic(batches.iter().map(|batch| (batch.place, batch)));
        let topics = groups.iter().map(|group| {
            let partitions = group.partitions.iter().map(|batch| wire::ProducePartition {
                partition: batch.place.partition,
                records: Some(&batch.bytes),
            });
            wire::ProduceTopic { name: &group.name, partitions: partitions.collect() }
        });
        let topics = topics.collect();

        // Vary whether the broker or the client times out first.
        let timeout_ms = (self.habits.timeout_ms * self.rng.one_of(&[1, 1, 6]) / 2) as i32;
        let message = wire::ProduceRequest { transactional_id: None, acks, timeout_ms, topics };
        let mut request = Request::new(self.rng.version(ApiId::Produce.versions()), &message);
        if acks == 0 {
            request.wait = None;
        }
        request
    }

    /// Decodes a Produce response, shows it to the judge, and returns the outcome of each batch.
    pub fn judge_produced(
        &self,
        reply: &Reply,
        acks: i16,
        batches: &[Batch],
    ) -> Option<Vec<(Batch, Outcome)>> {
        let response: wire::ProduceResponse<'_> = self.decode(reply)?;
        let places = batches.iter().map(|batch| batch.place);
        let returned = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let returned = self.match_partitions(reply, places, returned, |part| part.partition)?;

        let mut outcomes = Vec::new();
        for (batch, part) in batches.iter().zip(returned) {
            let outcome = match (part.error, part.base_offset) {
                (ErrorCode::None, Some(base)) => Ok(base.0),
                (error, _) => Err(error),
            };
            self.judge_outcome(reply, acks, batch, outcome);
            outcomes.push((batch.clone(), outcome));
        }
        Some(outcomes)
    }

    fn judge_outcome(&self, reply: &Reply, acks: i16, batch: &Batch, outcome: Outcome) {
        let Batch { place, number, .. } = *batch;
        // This is `None` if the topic may have been recreated, or has lost records, since the
        // request.
        let incarnation = self.incarnation(reply, place);
        self.scene.judge(|judge| match (outcome, incarnation) {
            (Err(ErrorCode::None), _) => {
                let text = format!("batch {number} of {place} is acknowledged without an offset");
                judge.verdict.anomaly("garbled", &text);
            }
            (Err(error), _) => {
                let (asked, _) = judge.asked(place);
                asked.record_failure(number, error);
            }
            (Ok(base), Some(incarnation)) => {
                // Only acks=all promises that the batch stays. With acks=1 the judge just notes
                // where it was put.
                let mut ledger = judge.ledger(place, incarnation);
                if acks == 1 {
                    ledger.appended(number, base);
                } else {
                    ledger.acknowledged(number, base);
                }
            }
            // The offset means nothing, because it is unknown which log it belongs to.
            (Ok(_), None) => {}
        });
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
    /// The last `KEPT` acknowledged batches, oldest first.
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

    /// Sends some requests to the leader of a random partition, and handles the responses.
    async fn round(&mut self) -> Option<()> {
        if self.plan.mode == Mode::Idempotent && self.id.is_none() {
            self.id = Some(self.client.new_producer_id().await?);
        }

        let place = self.client.rng.one_of(&self.client.scene.places);
        let broker = self.client.route(place).await?;
        // These are all partitions with the same leader, this one included.
        let mut places = self.client.neighbours(place);
        // Skip about half of the leader's other partitions, unless they have batches to retry.
        places.retain(|other| {
            let has_retries = self.streams.get(other).is_some_and(|stream| !stream.open.is_empty());
            *other == place || has_retries || self.client.rng.ratio(1, 2)
        });

        let count = self.client.rng.between(1, self.plan.pipeline.into()) as usize;
        let requests = match self.plan.mode {
            Mode::Idempotent => self.requests_with_retries(&places, count),
            Mode::AcksAll => self.new_requests(&places, count, &[ACKS_ALL]),
            Mode::AnyAcks => self.new_requests(&places, count, &[ACKS_ALL, 1, 1, 0]),
        };
        for (batch, outcome) in self.client.produce(broker, &requests).await {
            self.handle_outcome(batch, outcome);
        }

        // Occasionally simulate a restart of the application.
        if self.client.rng.ratio(1, 300) {
            self.id = None;
            self.streams.clear();
        }
        Some(())
    }

    /// Builds `count` requests with a new batch for each partition. Each picks one of `acks`.
    fn new_requests(
        &mut self,
        places: &[Place],
        count: usize,
        acks: &[i16],
    ) -> Vec<ProduceRequest> {
        let mut requests = Vec::new();
        for _ in 0..count {
            let acks = self.client.rng.one_of(acks);
            let batches = places.iter().map(|place| self.new_batch(*place)).collect();
            requests.push(ProduceRequest { acks, batches });
        }
        requests
    }

    /// Builds requests from each partition's unacknowledged batches, after adding new batches until
    /// there are `count`. Sometimes also resends an acknowledged batch, to simulate a late retry.
    fn requests_with_retries(&mut self, places: &[Place], count: usize) -> Vec<ProduceRequest> {
        let mut requests = Vec::new();
        for &place in places {
            let open = self.streams.entry(place).or_default().open.len();
            for _ in open..count {
                let batch = self.new_batch(place);
                self.streams.entry(place).or_default().open.push_back(batch);
            }

            let stream = &self.streams[&place];
            let late_retry = if self.client.rng.ratio(1, 10) {
                let age = self.client.rng.size(3);
                stream.acknowledged.iter().nth_back(age)
            } else {
                None
            };

            // A request holds one batch of a partition, so the nth batch goes in the nth request.
            for (nth, batch) in late_retry.into_iter().chain(&stream.open).enumerate() {
                if nth == requests.len() {
                    requests.push(ProduceRequest { acks: ACKS_ALL, batches: Vec::new() });
                }
                requests[nth].batches.push(batch.clone());
            }
        }
        requests
    }

    /// Builds a batch of random records. An idempotent producer gives it the next sequences.
    fn new_batch(&mut self, place: Place) -> Batch {
        let drafts = self.draft_records(self.client.scene.work.topics[place.topic]);

        let rng = &mut self.client.rng;
        let is_compressed = self.plan.compresses && rng.ratio(1, 6);
        let codec = if is_compressed { rng.below(CODECS.len()) as u8 } else { 0 };

        let mut stamp = None;
        if let Some(producer) = self.id {
            let stream = self.streams.entry(place).or_default();
            stamp = Some(Stamp { producer, epoch: stream.epoch, sequence: stream.sequence });
            stream.sequence += drafts.len() as i32;
        }
        self.client.build_batch(place, &drafts, codec, stamp)
    }

    /// Draws the records of one batch. `room` is how many more bytes of records the batch may get,
    /// and `size(n)` draws a number below 2^n.
    fn draft_records(&mut self, topic: work::Topic) -> Vec<Draft> {
        // Only occasionally allow a batch that is too large for a segment.
        let mut room = (topic.segment_bytes as usize / 2).min(48 << 10);
        if self.client.rng.ratio(1, 50) {
            room *= 3;
        }

        let wall_ms = self.client.scene.host.wall_ms();
        let mut drafts = Vec::new();
        for _ in 0..self.client.rng.between(1, self.plan.records.into()) {
            let key = topic.keys.map(|keys| self.choose_key(keys, wall_ms));
            let rng = &mut self.client.rng;
            let bytes = rng.size(self.plan.value_bits).min(room);
            let is_tombstone = key.is_some() && rng.ratio(1, 4);
            // Backdate each record by a random amount, because timestamps may be out of order.
            let timestamp = wall_ms - rng.size(8) as i64;
            drafts.push(Draft { key, bytes: (!is_tombstone).then_some(bytes), timestamp });

            // Allow 24 bytes for the rest of the record.
            let Some(left) = room.checked_sub(bytes + 24) else { break };
            room = left;
        }
        drafts
    }

    /// Picks a record's key. That is usually one of the topic's `keys` keys, which are overwritten
    /// again and again.
    fn choose_key(&mut self, keys: u8, wall_ms: i64) -> u8 {
        // Each choice is a first key and a number of keys.
        let fixed = (0, keys);
        // Use some keys for only a second, so that compaction has old records to preserve.
        let short_lived = (50 + (wall_ms / 500 % 199) as u8, 2);
        let third = if self.plan.has_fixed_keys { fixed } else { short_lived };

        let (first, count) = self.client.rng.one_of(&[fixed, fixed, third]);
        first + self.client.rng.below(count.into()) as u8
    }

    /// Updates an idempotent producer's state with the outcome of a batch. The batch stays open,
    /// and so is retried, unless it was acknowledged or the producer gives up its epoch.
    fn handle_outcome(&mut self, batch: Batch, outcome: Outcome) {
        let Some(stream) = self.streams.get_mut(&batch.place) else { return };
        let Some(position) = stream.open.iter().position(|open| open.number == batch.number) else {
            return;
        };
        let is_oldest = position == 0;

        match outcome {
            Ok(_) => {
                stream.open.remove(position);
                if !is_oldest {
                    stream.overtaking = stream.overtaking.max(Some(batch.number));
                }
                stream.refusals = 0;

                stream.acknowledged.push_back(batch.clone());
                if stream.acknowledged.len() > KEPT {
                    stream.acknowledged.pop_front();
                }
                self.client.scene.set_last_batch(self.number, batch);
            }
            // Retry, because the error may come from a deposed leader that lacks the preceding
            // batch.
            Err(ErrorCode::OutOfOrderSequenceNumber)
                if is_oldest && stream.refusals < MAX_REFUSALS =>
            {
                stream.refusals += 1;
            }
            // Drop the unacknowledged batches, and bump the producer epoch (KIP-360).
            Err(
                ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
                | ErrorCode::RecordListTooLarge,
            ) if is_oldest => {
                // Kafka's producer can renumber the batches, unless a later one is in the log. In a
                // run without failures (`is_ordinary`), such a failed write is a finding.
                // `overtaking` is `None`, and so below any number, if no batch has overtaken
                // another.
                let is_overtaken = stream.overtaking > Some(batch.number);
                if is_overtaken && self.client.scene.is_ordinary.load(Ordering::SeqCst) {
                    self.client.report_failed_write(&batch, "has been overtaken");
                }

                let acknowledged = std::mem::take(&mut stream.acknowledged);
                *stream = Stream { epoch: stream.epoch + 1, acknowledged, ..Stream::default() };
                self.client.scene.note("producer epochs");
            }
            // After any other error the batch is retried. So is a later batch that is out of order,
            // since it may only have arrived before the oldest.
            Err(_) => {}
        }
    }
}
