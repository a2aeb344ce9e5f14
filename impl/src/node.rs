//! A broker for one partition, without threads or sockets.
//!
//! A [`Node`] wraps a shard with one partition. It uses the request handling of `klog serve`
//! (`server/steps/`), so a trace replayed on it runs the code that serves clients. It opens no
//! connection and reads no clock: the caller delivers frames and passes the time, and the frames to
//! send are appended to `out`.
//!
//! Every fetch gets an immediate response. Delayed produces complete only in
//! [`Node::complete_produces`], which the caller calls after each step.
//!
//! A node keeps its log in a data folder, and starts, checkpoints and shuts down with the code of a
//! broker (`node/storage.rs`). To simulate a process crash, drop the node and reopen the folder.

mod controller;
mod error;
mod sent;
mod shell;
mod storage;
#[cfg(test)]
mod tests;

pub use controller::{ControllerNode, ControllerOutput, Leadership};
pub use error::NodeError;
pub use sent::InFlightRequest;

use std::collections::BTreeMap;
use std::fmt;

use crate::process_log::PartitionId;
use crate::replica::io::{MetadataImage, Notice, ReplicaInput};
use crate::replica::{self, Replica};
use crate::server::steps::exchange::Exchange;
use crate::server::steps::hosted::Hosted;
use crate::server::steps::shard::Shard;
use crate::storage::data::LogDirs;
use crate::storage::disk::FsDisk;
use crate::storage::log::{Log, LogConfig};
use crate::types::{BrokerId, Offset};
use crate::wire::TopicId;
use sent::InFlight;

/// The time used by calls that have no `now_ms`. It is earlier than every deadline.
const NO_TIME: i64 = i64::MIN;

/// Identifies a client's connection to this node; assigned by the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Peer {
    /// Another broker.
    Broker(BrokerId),
    /// The controller.
    Controller,
    /// A producer or a consumer.
    Client(ClientId),
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Controller => f.write_str("the controller"),
            Self::Client(ClientId(number)) => write!(f, "client connection {number}"),
        }
    }
}

/// Whether a frame is a request or a response. Only the connection shows this, not the frame's
/// bytes. Each broker opens its own connection to a peer, on which it sends requests and receives
/// responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Direction {
    /// A frame sent by the side that opened the connection.
    Request,
    /// A frame sent by the side that accepted the connection.
    Response,
}

/// An action on a connection, for the caller to carry out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Outgoing {
    /// Send `bytes`, a whole frame with its length prefix; `way` is its direction.
    Frame { to: Peer, way: Direction, bytes: Vec<u8> },
    /// Close the connection. This reports a failed produce with acks=0, which has no response.
    Close { to: Peer },
}

/// Settings that are fixed for one incarnation of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NodeConfig {
    /// Kafka's `broker.id`.
    pub id: BrokerId,
    /// Name of the topic, as producers use it.
    pub topic: String,
    /// Id of the topic, as brokers use it.
    pub topic_id: TopicId,
    /// Index of the partition.
    pub partition: i32,
    /// Settings of the replica state machine, including this incarnation's broker epoch.
    pub replica: replica::Config,
    /// Settings of the log.
    pub log: LogConfig,
}

/// One broker, for one partition. A clone uses the same files until it is [moved](Self::move_to).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    config: NodeConfig,
    shard: Shard<FsDisk>,
    folder: LogDirs,
    /// The number of requests passed to the shard.
    requests: u64,
    /// The requests that await a response, by number, each with its sender.
    received: BTreeMap<u64, (Peer, Box<Exchange>)>,
    in_flight: InFlight,
}

impl Node {
    /// Handles one whole frame, length prefix included, and appends what to send to `out`.
    pub fn receive(
        &mut self,
        from: Peer,
        direction: Direction,
        frame: &[u8],
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) -> Result<(), NodeError> {
        match direction {
            Direction::Request => self.take_request(from, frame, now_ms, out),
            Direction::Response => self.take_response(from, frame, now_ms, out),
        }
    }

    /// Applies a metadata update (rule M6).
    pub fn metadata(&mut self, image: MetadataImage, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.metadata_with(image, Notice::NONE, now_ms, out);
    }

    /// Like [`Self::metadata`], with the controller's notice for this broker.
    pub fn metadata_with(
        &mut self,
        image: MetadataImage,
        notice: Notice,
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) {
        self.step(ReplicaInput::metadata(now_ms, image, notice), now_ms, out);
    }

    /// Completes the delayed produces whose outcome is known (rules V1 to V3).
    pub fn complete_produces(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        let id = self.id();
        self.round(now_ms, out, |shard, round| {
            shard.touch(id);
            shard.complete(round);
        });
    }

    /// Runs the timers: resends a lost AlterPartition request, checks for lagging followers, and
    /// expires delayed produces.
    pub fn tick(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        let id = self.id();
        self.round(now_ms, out, |shard, round| {
            let checks_lag = true;
            shard.touch(id).expect("it is hosted").tick(checks_lag, round);
        });
    }

    /// Resends a lost AlterPartition request, byte for byte (rule R4).
    pub fn resend_proposal(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.step(ReplicaInput::resend_proposal(now_ms), now_ms, out);
    }

    /// Checks for lagging followers, and tries to advance the high watermark (rule S1, gaps X4,
    /// X5).
    pub fn check_lag(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.step(ReplicaInput::check_lag(now_ms), now_ms, out);
    }

    /// Fails the delayed produces that have timed out (rule V4).
    pub fn expire_produces(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.step(ReplicaInput::expire_produces(now_ms), now_ms, out);
    }

    /// Deletes the records below `to`, unless `to` is above the high watermark (rule G5).
    pub fn delete_records(&mut self, to: Offset, out: &mut Vec<Outgoing>) {
        self.step(ReplicaInput::advance_log_start(to), NO_TIME, out);
    }

    fn id(&self) -> PartitionId {
        (self.config.topic_id, self.config.partition)
    }

    fn hosted(&self) -> &Hosted<FsDisk> {
        self.shard.get(self.id()).expect("it is hosted")
    }

    fn hosted_mut(&mut self) -> &mut Hosted<FsDisk> {
        self.shard.all().next().expect("it is hosted")
    }

    fn log_mut(&mut self) -> &mut Log<FsDisk> {
        &mut self.hosted_mut().partition.log
    }

    /// The node's settings.
    pub fn config(&self) -> &NodeConfig {
        &self.config
    }

    /// The protocol core, for inspection.
    pub fn replica(&self) -> &Replica {
        self.hosted().replica()
    }

    /// The stored log, for inspection.
    pub fn log(&self) -> &Log<FsDisk> {
        self.hosted().log()
    }

    /// The first disk error or damage; `None` while the log is healthy (rule D6).
    pub fn failure(&self) -> Option<&str> {
        let hosted = self.hosted();
        hosted.partition.failure.as_deref().or(hosted.damage.as_deref())
    }
}
