//! Runs the broker's code for a node, which has one shard with one partition. Each call runs one
//! round of that shard.

use super::error::MAX_PARTITIONS;
use super::{Direction, Node, NodeConfig, NodeError, Outgoing, Peer};
use crate::replica::io::{ReplicaInput, RequestId};
use crate::server::settings::{Intake, TopicConfig};
use crate::server::steps::exchange::{Asked, Exchange};
use crate::server::steps::fetcher::MAX_RESPONSE_BYTES;
use crate::server::steps::hosted::Producer;
use crate::server::steps::parts::{Handle, Output, Piece, Round, Ticket};
use crate::server::steps::requests::{Catalog, Named, Route, Splitter};
use crate::server::steps::shard::Shard;
use crate::storage::disk::FsDisk;
use crate::types::ErrorCode;
use crate::wire::{self, CorrelationId, RequestBody};

/// A `now_ms` below this value (September 2001) is not treated as wall-clock time, so record
/// timestamps are not checked against it.
const WALL_CLOCK_MS: i64 = 1_000_000_000_000;

/// The one partition that a node knows of.
struct OnePartition<'a> {
    node: &'a NodeConfig,
    topic: TopicConfig,
}

impl Catalog for OnePartition<'_> {
    fn find(&self, topic: Named<'_>, index: i32) -> Result<Route<'_>, ErrorCode> {
        let Self { node, topic: config } = self;
        match topic {
            Named::Id(id) if id != node.topic_id => Err(ErrorCode::UnknownTopicId),
            Named::Name(name) if name != node.topic => Err(ErrorCode::UnknownTopicOrPartition),
            _ if index != node.partition => Err(ErrorCode::UnknownTopicOrPartition),
            _ => Ok(Route {
                shard: 0,
                id: (node.topic_id, index),
                config,
                intake: Intake::default(),
            }),
        }
    }
}

pub(super) fn round_at(now_ms: i64) -> Round<'static> {
    Round { now_ms, wall_ms: now_ms, recorder: None, out: Vec::new() }
}

/// Decodes a request, and rejects it if its response might not fit in a frame.
pub(super) fn read_request(
    peer: Peer,
    frame: &[u8],
) -> Result<(Asked, RequestBody<'_>), NodeError> {
    let (header, request) =
        RequestBody::decode(frame).map_err(|error| NodeError::Undecodable { peer, error })?;
    let count = request.partitions();
    if count > MAX_PARTITIONS {
        return Err(NodeError::TooMany { peer, count });
    }
    Ok((Asked { version: header.version, id: header.correlation_id }, request))
}

pub(super) fn response(to: Peer, bytes: Vec<u8>) -> Outgoing {
    Outgoing::Frame { to, way: Direction::Response, bytes }
}

/// Rejects a whole AlterPartition request.
pub(super) fn alter_partition_error(error: ErrorCode) -> wire::AlterPartitionResponse {
    wire::AlterPartitionResponse { throttle_time_ms: 0, error, topics: Vec::new() }
}

impl Node {
    /// Handles a request frame. Its response is appended to `out`, now or in a later round.
    pub(super) fn take_request(
        &mut self,
        peer: Peer,
        frame: &[u8],
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) -> Result<(), NodeError> {
        let (asked, request) = read_request(peer, frame)?;
        // Only the controller serves this request.
        if matches!(request, RequestBody::AlterPartition(_)) {
            let refusal = alter_partition_error(ErrorCode::NotController);
            out.push(response(peer, asked.response(&refusal)));
            return Ok(());
        }

        let segment_bytes = self.config.log.segment_bytes;
        let topic = TopicConfig { segment_bytes, ..TopicConfig::default() };
        let splitter = Splitter {
            catalog: &OnePartition { node: &self.config, topic },
            wall_ms: (now_ms >= WALL_CLOCK_MS).then_some(now_ms),
            max_timeout_ms: i32::MAX,
            // A node responds to every fetch at once.
            max_wait_ms: 0,
            memory: crate::storage::log::batch::MAX_UNPACKED_BYTES,
            // A Kafka follower appends the whole response at once, so the response must fit in a
            // segment.
            max_bytes: segment_bytes.min(MAX_RESPONSE_BYTES as u32) as usize,
        };
        let split = splitter.split(asked, &request, frame, None);
        let (exchange, mut work) =
            split.ok_or(NodeError::Misplaced { peer, api: request.api() })?;
        // `shape` has one entry for each topic. A topic without partitions has not been counted
        // yet, but takes space in the response too.
        if exchange.shape.len() > MAX_PARTITIONS {
            return Err(NodeError::TooMany { peer, count: exchange.shape.len() });
        }

        // There is work for at most one shard. Without any, the response is already complete.
        let Some((_, work)) = work.pop() else {
            self.respond(peer, exchange, out);
            return Ok(());
        };

        let ticket = Ticket { connection: 0, request: self.requests };
        self.requests += 1;
        self.received.insert(ticket.request, (peer, Box::new(exchange)));
        self.round(now_ms, out, |shard, round| shard.take(ticket, work, frame, round));
        Ok(())
    }

    /// Runs one round of the shard, in which the protocol core handles `input`.
    pub(super) fn step(&mut self, input: ReplicaInput, now_ms: i64, out: &mut Vec<Outgoing>) {
        let id = self.id();
        self.round(now_ms, out, |shard, round| {
            shard.touch(id).expect("it is hosted").step(input, round);
        });
    }

    /// Runs one round of the shard. The round does not flush, run timers or complete produces on
    /// its own, because the node has separate methods for those.
    pub(super) fn round(
        &mut self,
        now_ms: i64,
        out: &mut Vec<Outgoing>,
        work: impl FnOnce(&mut Shard<FsDisk>, &mut Round<'_>),
    ) {
        let mut round = round_at(now_ms);
        work(&mut self.shard, &mut round);
        if self.shard.has_unstored_starts()
            && let Err(error) = self.shard.store_starts(&mut self.folder)
        {
            self.hosted_mut().flushed(Err(error.to_string()), &round);
        }

        // Collect the results of fetches, and have the shard put the messages that it has held back
        // into `round.out`.
        let fetch_updates = self.shard.fetch_updates(&round);
        self.shard.release(&mut round);

        for output in round.out {
            match output {
                Output::Outcome((ticket, position), outcome) => {
                    self.deliver(ticket, out, |exchange| exchange.fill(position, outcome));
                }
                Output::Fetch(to, _, fetch) => out.push(self.send_fetch(to, fetch)),
                Output::Proposal(proposal) => out.push(self.send_alter_partition(proposal.request)),
                // A node has no consumer groups, no operator's log and no metrics.
                Output::Reply(..) | Output::Event(_) => {}
            }
        }
        for update in fetch_updates {
            self.deliver(update.ticket, out, |exchange| exchange.add(update));
        }
    }

    /// Adds a result to a pending request, and responds once all results are in. A disconnected
    /// peer gets no response.
    fn deliver(
        &mut self,
        ticket: Ticket,
        out: &mut Vec<Outgoing>,
        add: impl FnOnce(&mut Exchange),
    ) {
        let Some((peer, mut exchange)) = self.received.remove(&ticket.request) else { return };
        add(&mut exchange);
        if exchange.is_complete() {
            self.respond(peer, *exchange, out);
        } else {
            self.received.insert(ticket.request, (peer, exchange));
        }
    }

    fn respond(&mut self, to: Peer, exchange: Exchange, out: &mut Vec<Outgoing>) {
        let encoded = exchange.respond();
        let mut frame = Vec::new();
        for piece in encoded.pieces {
            match piece {
                Piece::Bytes(bytes) if frame.is_empty() => frame = bytes,
                Piece::Bytes(bytes) => frame.extend(bytes),
                Piece::InFile(Handle(file), range) => {
                    let from = frame.len();
                    frame.resize(from + (range.end - range.start) as usize, 0);
                    if let Err(error) = file.read_at(&mut frame[from..], range.start) {
                        self.hosted_mut().partition.failure.get_or_insert(error.to_string());
                        out.push(Outgoing::Close { to });
                        return;
                    }
                }
            }
        }

        if encoded.closes {
            out.push(Outgoing::Close { to });
        } else if !frame.is_empty() {
            out.push(response(to, frame));
        }
    }

    /// Reports that the connections to and from `peer` broke: requests sent to it are lost, and its
    /// own requests get no response.
    pub fn disconnected(&mut self, peer: Peer, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.received.retain(|_, (from, _)| *from != peer);
        let sent_to_peer = self.sent().filter(|(_, sent)| sent.to() == peer);
        let lost: Vec<_> = sent_to_peer.map(|(id, _)| id).collect();
        for id in lost {
            self.request_lost(id, now_ms, out);
        }
    }

    /// The peer and correlation id of a pending produce request, or `None` once it has its
    /// response.
    pub fn requester(&self, request: RequestId) -> Option<(Peer, CorrelationId)> {
        let Producer::Client((ticket, _)) = self.hosted().producer(request)? else { return None };
        self.received.get(&ticket.request).map(|(peer, exchange)| (*peer, exchange.asked.id))
    }
}
