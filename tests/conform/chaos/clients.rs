//! Producers and consumers that record their responses. They contact every broker that considers
//! itself leader, even a stale one. One thread runs them all, and never blocks on a broker.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use klog::storage::log::batch::{self, NewRecord};
use klog::types::{Epoch, ErrorCode, Offset};
use klog::wire::{self, CorrelationId, RequestCodec, TopicId};
use klog_trace::open::action::Node;

use super::cluster::{Cluster, id};
use super::history::{Reader, Told};

use crate::open::anomalies::checker::{Outcome, Record};

/// The maximum number of requests in flight on one connection.
const IN_FLIGHT: usize = 24;
const PRODUCE_TIMEOUT_MS: i32 = 1000;
/// A fresh consumer starts this many records behind the long-running one (`Reader::Subscriber`).
const TAIL: u64 = 12;
/// The size of the values that are used to fill a disk.
const LARGE: usize = 150_000;

#[derive(Debug)]
pub struct Partition {
    pub topic: &'static str,
    pub index: i32,
    pub replicas: Vec<Node>,
    pub told: Told,
    /// The next offset of each reader.
    pub positions: BTreeMap<Reader, u64>,
    /// The broker whose whole log is being read at the end of the run.
    pub audited: Option<Node>,
    /// The newest leader epoch polled. The subscriber never returns to an older leader (KIP-320).
    newest: Epoch,
}

#[derive(Debug)]
pub struct Clients {
    pub partitions: Vec<Partition>,
    pub are_producing: bool,
    /// The broker whose disk is to be filled.
    pub filling: Option<Node>,
    /// Descriptions of invalid responses.
    pub garbled: Vec<String>,
    connections: BTreeMap<(Node, Role), Connection>,
    timeout_ms: i32,
    opened: u32,
    ticks: u64,
}

/// The purpose of a connection. Responses come in order, so requests that may block get a separate
/// connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Producer { acks: i16 },
    Consumer,
}

/// A partition of which a broker considers itself leader.
#[derive(Clone, Copy, Debug)]
struct Led {
    /// The index in [`Clients::partitions`].
    at: usize,
    topic: TopicId,
    epoch: Epoch,
}

/// A request that waits for its response.
#[derive(Debug)]
enum Asked {
    /// A produce, with the first value of each batch.
    Produce(Vec<(Led, u64)>),
    /// A fetch, with the offset that each reader asked for.
    Poll(Vec<(Led, Reader, u64)>),
    EndOffsets(Vec<Led>),
}

impl Partition {
    pub fn new(topic: &'static str, index: i32, replicas: Vec<Node>) -> Self {
        let (told, positions) = (Told::new(), BTreeMap::new());
        Self { topic, index, replicas, told, positions, audited: None, newest: Epoch(0) }
    }

    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }

    fn batch_size(&self) -> u64 {
        1 + self.index as u64 % 3
    }

    /// Builds a payload from the partition and the value, so that a misplaced record is detected.
    fn payload(&self, value: u64) -> Vec<u8> {
        format!("{}-{} {value} ", self.topic, self.index).into_bytes()
    }

    /// Builds a batch of the next values. Returns the first value and the batch.
    fn next_batch(&mut self, sender: u32, padding: usize) -> (u64, Vec<u8>) {
        let (first, mut payloads) = (self.told.senders.len() as u64, Vec::new());
        for value in first..first + self.batch_size() {
            self.told.senders.push(sender);
            self.told.history.sends.insert(value, Outcome::Unknown);
            payloads.push(self.payload(value));
        }
        payloads[0].extend(vec![b'.'; padding]);
        let records = payloads.iter().map(|it| NewRecord { value: Some(it), ..Default::default() });
        (first, batch::build(&records.collect::<Vec<_>>()).expect("small and not empty"))
    }

    /// Records a produce response. Only NOT_ENOUGH_REPLICAS promises that nothing was written
    /// (rule A3).
    fn produced(&mut self, first: u64, response: &wire::ProducedPartition<'_>) {
        for nth in 0..self.batch_size() {
            let outcome = match (response.error, response.base_offset) {
                (ErrorCode::None, Some(base)) => Outcome::Acknowledged(base.0 + nth),
                (ErrorCode::NotEnoughReplicas, _) => Outcome::Refused,
                _ => Outcome::Unknown,
            };
            self.told.history.sends.insert(first + nth, outcome);
        }
    }

    fn position(&mut self, reader: Reader) -> u64 {
        let tail = self.positions.get(&Reader::Subscriber).map_or(0, |it| it.saturating_sub(TAIL));
        let start = if matches!(reader, Reader::Newcomer(..)) { tail } else { 0 };
        *self.positions.entry(reader).or_insert(start)
    }

    fn polled(
        &mut self,
        (led, reader, from): (Led, Reader, u64),
        response: &wire::FetchedPartition<'_>,
    ) -> Result<(), String> {
        let is_subscriber = reader == Reader::Subscriber;
        if self.position(reader) != from || is_subscriber && led.epoch < self.newest {
            return Ok(());
        }
        if is_subscriber && response.error == ErrorCode::OffsetOutOfRange {
            // Reset as with `auto.offset.reset=earliest`. The next poll is still checked for order.
            self.positions.insert(reader, 0);
        }
        let mut records = self.records(response.records.unwrap_or_default())?;
        records.retain(|record| record.0 >= from);
        if let Some(last) = records.last() {
            self.positions.insert(reader, last.0 + 1);
            self.newest = self.newest.max(led.epoch);
            self.told.history.polls.entry(reader).or_default().push(records);
        }
        Ok(())
    }

    fn records(&self, mut bytes: &[u8]) -> Result<Vec<Record<u64>>, String> {
        let damaged = |error| format!("a batch of {} is damaged: expected {error}", self.name());
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let (one, rest) = bytes.split_at(batch::verify(bytes).map_err(damaged)?.bytes as usize);
            for record in batch::records(one).map_err(damaged)? {
                let batch::Record { offset, value, .. } = record.map_err(damaged)?;
                let payload = value.unwrap_or_default();
                let word = payload.split(|byte| *byte == b' ').nth(1).unwrap_or_default();
                let value = String::from_utf8_lossy(word).parse().ok().filter(|value| {
                    *value < self.told.senders.len() as u64
                        && payload.starts_with(&self.payload(*value))
                });
                let foreign = || format!("nobody sent the record at {offset} of {}", self.name());
                records.push((offset.0, value.ok_or_else(foreign)?));
            }
            bytes = rest;
        }
        Ok(records)
    }
}

impl Clients {
    pub fn new(partitions: Vec<Partition>, slowdown: u8) -> Self {
        let (garbled, connections) = (Vec::new(), BTreeMap::new());
        let (are_producing, filling) = (true, None);
        let timeout_ms = PRODUCE_TIMEOUT_MS * i32::from(slowdown);
        Self {
            partitions,
            are_producing,
            filling,
            garbled,
            connections,
            timeout_ms,
            opened: 0,
            ticks: 0,
        }
    }

    /// Whether no produce waits for its response.
    pub fn are_idle(&self) -> bool {
        self.connections.iter().all(|(key, it)| key.1 == Role::Consumer || it.asked.is_empty())
    }

    /// Handles the responses that have arrived, and sends the next requests.
    pub fn tick(&mut self, cluster: &Cluster) {
        self.ticks += 1;
        for (key, mut connection) in std::mem::take(&mut self.connections) {
            let is_open = connection.receive();
            match self.take_responses(key.1, &mut connection) {
                Ok(()) if is_open => drop(self.connections.insert(key, connection)),
                Ok(()) => {}
                Err(why) => self.garbled.push(format!("from b{}: {why}", key.0)),
            }
        }
        for broker in cluster.brokers() {
            let led = self.led_by(cluster, broker);
            for role in self.roles().filter(|_| !led.is_empty()) {
                let key = (broker, role);
                let Some(mut connection) = self.connection(key, cluster.address(broker)) else {
                    continue;
                };
                match role {
                    Role::Producer { acks } => self.produce(&mut connection, acks, &led),
                    Role::Consumer => self.consume(&mut connection, broker, &led),
                }
                connection.send();
                self.connections.insert(key, connection);
            }
        }
    }

    /// Returns the roles that act in this tick. Every fourth record is sent with acks=1, and may be
    /// lost.
    fn roles(&self) -> impl Iterator<Item = Role> + use<> {
        let acks = if self.ticks.is_multiple_of(4) { 1 } else { -1 };
        self.are_producing.then_some(Role::Producer { acks }).into_iter().chain([Role::Consumer])
    }

    fn led_by(&self, cluster: &Cluster, broker: Node) -> Vec<Led> {
        let Some(view) = cluster.view_of(broker) else { return Vec::new() };
        let led = |(at, it): (usize, &Partition)| {
            let image = view.partition((it.topic, it.index))?;
            let led = Led { at, topic: view.topics[it.topic].0, epoch: image.leader_epoch };
            (image.leader == Some(id(broker))).then_some(led)
        };
        self.partitions.iter().enumerate().filter_map(led).collect()
    }

    fn connection(&mut self, key: (Node, Role), address: SocketAddr) -> Option<Connection> {
        self.connections.remove(&key).or_else(|| {
            self.opened += 1;
            Connection::open(address, self.opened).ok()
        })
    }

    /// Sends one batch to each of these partitions.
    fn produce(&mut self, connection: &mut Connection, acks: i16, led: &[Led]) {
        if connection.asked.len() >= IN_FLIGHT {
            return;
        }
        let mut filling = self.filling.filter(|_| connection.asked.len() < 2);
        let next = |led: &Led| {
            let partition = &mut self.partitions[led.at];
            let large = filling.take_if(|broker| partition.replicas.contains(broker));
            let (first, batch) =
                partition.next_batch(connection.number, large.map_or(0, |_| LARGE));
            ((*led, first), (partition.topic, partition.index, batch))
        };
        let (sent, batches): (Vec<_>, Vec<_>) = led.iter().map(next).unzip();
        let topics = batches.chunk_by(|a, b| a.0 == b.0).map(|batches| {
            let partitions = batches.iter().map(|(_, partition, batch)| wire::ProducePartition {
                partition: *partition,
                records: Some(batch),
            });
            wire::ProduceTopic { name: batches[0].0, partitions: partitions.collect() }
        });
        let (timeout_ms, topics) = (self.timeout_ms, topics.collect());
        let request = wire::ProduceRequest { transactional_id: None, acks, timeout_ms, topics };
        connection.ask(&request, Asked::Produce(sent));
    }

    /// Polls alternately as the long-running consumer and as a fresh one, and requests the end
    /// offsets on every other tick.
    fn consume(&mut self, connection: &mut Connection, broker: Node, led: &[Led]) {
        if !connection.asked.is_empty() {
            return;
        }
        let poll = |led: &Led| {
            let partition = &mut self.partitions[led.at];
            let reader = match self.ticks % 2 {
                0 => Reader::Subscriber,
                _ if partition.audited == Some(broker) => Reader::Auditor(broker),
                _ => Reader::Newcomer(broker, led.epoch),
            };
            (*led, reader, partition.position(reader))
        };
        let polls: Vec<_> = led.iter().map(poll).collect();
        connection.ask(&self.fetch(&polls), Asked::Poll(polls));
        if self.ticks.is_multiple_of(2) {
            connection.ask(&self.list_offsets(led), Asked::EndOffsets(led.to_vec()));
        }
    }

    fn fetch(&self, polls: &[(Led, Reader, u64)]) -> wire::FetchRequest<'static> {
        let partition = |(led, _, from): &(Led, Reader, u64)| wire::FetchPartition {
            partition: self.partitions[led.at].index,
            current_leader_epoch: Some(led.epoch),
            fetch_offset: Offset(*from),
            last_fetched_epoch: None,
            log_start_offset: None,
            partition_max_bytes: 1 << 20,
        };
        let topics = polls.chunk_by(|a, b| a.0.topic == b.0.topic).map(|polls| wire::FetchTopic {
            topic_id: polls[0].0.topic,
            partitions: polls.iter().map(partition).collect(),
        });
        wire::FetchRequest {
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: i32::MAX,
            isolation_level: wire::IsolationLevel::ReadUncommitted,
            session_id: 0,
            session_epoch: -1,
            topics: topics.collect(),
            forgotten_topics: Vec::new(),
            rack_id: "",
            replica_state: wire::ReplicaState::default(),
        }
    }

    fn list_offsets(&self, led: &[Led]) -> wire::ListOffsetsRequest<'static> {
        let partition = |led: &Led| wire::ListPartition {
            partition: self.partitions[led.at].index,
            current_leader_epoch: Some(led.epoch),
            timestamp: wire::LATEST_TIMESTAMP,
        };
        let topics = led.chunk_by(|a, b| a.topic == b.topic).map(|led| wire::ListTopic {
            name: self.partitions[led[0].at].topic,
            partitions: led.iter().map(partition).collect(),
        });
        let isolation_level = wire::IsolationLevel::ReadUncommitted;
        wire::ListOffsetsRequest { replica_id: None, isolation_level, topics: topics.collect() }
    }

    fn take_responses(&mut self, role: Role, connection: &mut Connection) -> Result<(), String> {
        let mut stream = &connection.inbox[..];
        while let Some(split) = wire::next_frame(stream, wire::MAX_FRAME_BYTES).map_err(text)? {
            match connection.asked.pop_front() {
                Some((number, asked)) => self.take_response(role, number, asked, split.frame)?,
                None => return Err("a response without a request".to_owned()),
            }
            stream = split.rest;
        }
        connection.inbox = stream.to_vec();
        Ok(())
    }

    fn take_response(
        &mut self,
        role: Role,
        number: CorrelationId,
        asked: Asked,
        frame: &[u8],
    ) -> Result<(), String> {
        match asked {
            Asked::Produce(_) if role == (Role::Producer { acks: 1 }) => {}
            Asked::Produce(sent) => {
                let response: wire::ProduceResponse<'_> = decode(frame, number, PRODUCE)?;
                let all = response.topics.iter().flat_map(|topic| &topic.partitions);
                for ((led, first), it) in sent.into_iter().zip(all) {
                    self.answered(led, it.partition)?.produced(first, it);
                }
            }
            Asked::Poll(polls) => {
                let response: wire::FetchResponse<'_> = decode(frame, number, FETCH)?;
                let all = response.topics.iter().flat_map(|topic| &topic.partitions);
                for (poll, it) in polls.into_iter().zip(all) {
                    self.answered(poll.0, it.partition)?.polled(poll, it)?;
                }
            }
            Asked::EndOffsets(led) => {
                let response: wire::ListOffsetsResponse<'_> = decode(frame, number, LIST_OFFSETS)?;
                let all = response.topics.iter().flat_map(|topic| &topic.partitions);
                for (led, it) in led.into_iter().zip(all) {
                    let known = &mut self.answered(led, it.partition)?.told.end_offsets;
                    let end = it.offset.filter(|_| it.error == ErrorCode::None);
                    let end = end.map(|offset| (led.epoch, offset.0));
                    known.extend(end.filter(|end| known.last() != Some(end)));
                }
            }
        }
        Ok(())
    }

    /// Returns the requested partition `led`. Fails if the response has another partition `index`
    /// in its place.
    fn answered(&mut self, led: Led, index: i32) -> Result<&mut Partition, String> {
        let partition = &mut self.partitions[led.at];
        if partition.index != index {
            return Err(format!("partition {index} instead of {}", partition.name()));
        }
        Ok(partition)
    }
}

const PRODUCE: i16 = 9;
const FETCH: i16 = 15;
const LIST_OFFSETS: i16 = 7;

fn text(error: wire::DecodeError) -> String {
    error.to_string()
}

fn decode<'a, M: wire::ResponseCodec<'a>>(
    frame: &'a [u8],
    number: CorrelationId,
    version: i16,
) -> Result<M, String> {
    match wire::decode_versioned_response(frame, version).map_err(text)? {
        (answered, message) if answered == number => Ok(message),
        (answered, _) => Err(format!("response {answered} instead of {number}")),
    }
}

#[derive(Debug)]
struct Connection {
    number: u32,
    socket: TcpStream,
    inbox: Vec<u8>,
    outbox: Vec<u8>,
    asked: VecDeque<(CorrelationId, Asked)>,
    requests: i32,
}

impl Connection {
    fn open(address: SocketAddr, number: u32) -> io::Result<Self> {
        let socket = TcpStream::connect_timeout(&address, Duration::from_millis(50))?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        let (inbox, outbox) = (Vec::new(), Vec::new());
        Ok(Self { number, socket, inbox, outbox, asked: VecDeque::new(), requests: 0 })
    }

    fn ask<'a>(&mut self, request: &impl RequestCodec<'a>, asked: Asked) {
        let version = match asked {
            Asked::Produce(_) => PRODUCE,
            Asked::Poll(_) => FETCH,
            Asked::EndOffsets(_) => LIST_OFFSETS,
        };
        self.requests += 1;
        let number = CorrelationId(self.requests);
        wire::encode_versioned_request(&mut self.outbox, version, number, Some("chaos"), request);
        self.asked.push_back((number, asked));
    }

    /// Writes as much as the socket accepts. A broken socket is detected by `receive`.
    fn send(&mut self) {
        while !self.outbox.is_empty()
            && let Ok(count) = self.socket.write(&self.outbox)
        {
            self.outbox.drain(..count);
        }
    }

    /// Reads the available bytes. Returns whether the connection is still open.
    fn receive(&mut self) -> bool {
        self.send();
        self.asked.is_empty()
            || self
                .socket
                .read_to_end(&mut self.inbox)
                .is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
    }
}
