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
//! To simulate a process crash, drop the node and reopen it on the same disk. A clean shutdown is
//! [`Node::shut_down`], which the next incarnation detects with [`take_clean_shutdown`]. A
//! standalone node keeps the checkpoints in the partition's own directory. In a broker,
//! [`crate::storage::data::LogDirs`] keeps them for all partitions; see [`Node::with_log`].

mod controller;
mod error;
mod sent;
mod shell;
#[cfg(test)]
mod tests;

pub use controller::{ControllerNode, ControllerOutput, Leadership};
pub use error::NodeError;
pub use sent::InFlightRequest;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::partition::Partition;
use crate::replica::io::{MetadataImage, Notice, ReplicaInput};
use crate::replica::{self, Replica};
use crate::server::steps::exchange::Exchange;
use crate::server::steps::hosted::Hosted;
use crate::server::steps::shard::{self, Shard};
use crate::storage::disk::{Disk, DiskError};
use crate::storage::log::{
    Flush, Log, LogConfig, LogError, Recovery, StoredBatch, Survey, checkpoint,
};
use crate::types::{BrokerEpoch, BrokerId, Offset};
use crate::wire::TopicId;
use crate::witness::PartitionId;
use sent::InFlight;
use shell::round_at;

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

/// The previous incarnation's broker epoch if it shut down cleanly, otherwise `None` (rule D3). A
/// starting broker calls this before it opens anything, and registers with the result (rules BR1,
/// BR2). The marker is removed durably, so a crash during startup counts as an unclean shutdown.
///
/// The marker is ignored if the log is torn, damaged or shorter than its checkpoints, because such
/// a log has lost records since the shutdown.
pub fn take_clean_shutdown<D: Disk>(disk: &mut D) -> Result<Option<BrokerEpoch>, NodeError> {
    let marker = checkpoint::read_clean_shutdown(disk)?;
    let marker = marker.filter(|_| is_log_whole(disk).unwrap_or(false));
    forget_shutdown(disk)?;
    Ok(marker)
}

/// Reads the log without changing it. Returns false if it is torn, damaged or too short.
fn is_log_whole<D: Disk>(disk: &D) -> Result<bool, LogError> {
    let checkpoints = checkpoint::read_own(disk)?;
    let ignore_batch = &mut |_: &StoredBatch<'_>| ControlFlow::Continue(());
    let survey = Survey::of(disk, &LogConfig::default(), checkpoints, ignore_batch)?;
    Ok(survey.is_whole())
}

/// Durably removes the clean shutdown marker, and the recovery point that is valid only with it.
fn forget_shutdown<D: Disk>(disk: &mut D) -> Result<(), LogError> {
    checkpoint::take_clean_shutdown(disk)?;
    if checkpoint::remove_if_there(disk, checkpoint::RECOVERY_POINT_FILE)? {
        disk.sync_dir()?;
    }
    Ok(())
}

/// One broker, for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node<D> {
    config: NodeConfig,
    shard: Shard<D>,
    /// The number of requests passed to the shard.
    requests: u64,
    /// The requests that await a response, by number, each with its sender.
    received: BTreeMap<u64, (Peer, Box<Exchange>)>,
    in_flight: InFlight,
    /// Whether the log's own directory has its checkpoints, and not a data folder.
    is_standalone: bool,
}

impl<D: Disk> Node<D> {
    /// Opens and recovers the log, and takes the high watermark checkpoint as a hint (rules D1,
    /// D4). The replica is idle until metadata arrives: a restart never resumes a leader epoch. A
    /// leftover clean-shutdown marker is removed first, because this incarnation may write
    /// (rule D3).
    ///
    /// The `Recovery` says what had to be repaired in the log.
    pub fn open(mut disk: D, config: NodeConfig) -> Result<(Self, Recovery), NodeError> {
        forget_shutdown(&mut disk)?;
        let (mut log, recovery) = Log::open(disk, config.log)?;

        // The log is told the checkpointed high watermark, so that it can record if it ends below
        // that offset (rule D8).
        let hw = checkpoint::read_own_hw(log.disk(), &(config.topic.clone(), config.partition))?;
        log.mind_own_checkpoint(hw.unwrap_or_default())?;
        Ok((Self { is_standalone: true, ..Self::with_log(log, config, hw) }, recovery))
    }

    /// Creates a node from a recovered log and its checkpointed high watermark. It is idle until
    /// metadata arrives.
    pub fn with_log(log: Log<D>, config: NodeConfig, hw: Option<Offset>) -> Self {
        let partition = Partition::new(config.id, config.replica, log, hw);
        let id = (config.topic_id, config.partition);
        let name = (config.topic.clone(), config.partition);
        let mut shard = Shard::new(shard::Config::default());
        shard.host(id, Hosted::new(id, name, partition, &round_at(0)));

        Self {
            config,
            shard,
            requests: 0,
            received: BTreeMap::new(),
            in_flight: InFlight::default(),
            is_standalone: false,
        }
    }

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

    /// Flushes the log and notifies the replica state machine. A failed flush counts as a failed
    /// write (rule D6).
    pub fn flush(&mut self, out: &mut Vec<Outgoing>) -> Result<Offset, NodeError> {
        let flushed = self.log_mut().flush();
        self.on_flushed(flushed.as_ref().copied().map_err(ToString::to_string), out);
        Ok(flushed?)
    }

    /// Begins a background flush (rule D2). The caller syncs the file named in the returned `Flush`
    /// while the node keeps running, and passes the result to [`Node::finish_flush`].
    pub fn start_flush(&mut self) -> Result<Flush, NodeError> {
        Ok(self.log_mut().start_flush()?)
    }

    /// Completes this background flush. A failed one counts as a failed write (rule D6).
    pub fn finish_flush(
        &mut self,
        flush: Flush,
        result: Result<(), DiskError>,
        out: &mut Vec<Outgoing>,
    ) {
        let flushed = result.map(|()| self.log_mut().finish_flush(flush));
        self.on_flushed(flushed.map_err(|error| error.to_string()), out);
    }

    /// Like [`Node::start_flush`], but returns only the file's name.
    pub fn begin_flush(&mut self) -> Result<Arc<str>, NodeError> {
        Ok(self.log_mut().begin_flush()?)
    }

    /// Like [`Node::finish_flush`], for the oldest flush in progress.
    pub fn end_flush(&mut self, result: Result<(), DiskError>, out: &mut Vec<Outgoing>) {
        let flushed = result.map(|()| self.log_mut().end_flush());
        self.on_flushed(flushed.map_err(|error| error.to_string()), out);
    }

    fn on_flushed(&mut self, flushed: Result<Offset, String>, out: &mut Vec<Outgoing>) {
        let id = self.id();
        self.round(NO_TIME, out, |shard, round| {
            shard.touch(id).expect("it is hosted").flushed(flushed, round);
        });
    }

    /// Returns the log and its high watermark for [`crate::storage::data::LogDirs`] to checkpoint.
    /// The caller must not change the log's records.
    pub fn for_checkpoint(&mut self) -> (&mut Log<D>, Offset) {
        self.hosted_mut().for_checkpoint()
    }

    /// Writes the high watermark to Kafka's `replication-offset-checkpoint`, durably (rule D1). An
    /// error does no harm: the checkpoint is a hint.
    pub fn checkpoint_hw(&mut self) -> Result<(), NodeError> {
        let hw = self.replica().hw();
        self.checkpoint(checkpoint::HW_FILE, hw)?;
        // The log may have recorded that it ends below the old checkpoint (rule D8). The new
        // checkpoint makes that record unnecessary.
        if self.is_standalone {
            self.log_mut().after_own_checkpoint(hw)?;
        }
        Ok(())
    }

    fn checkpoint(&mut self, name: &str, offset: Offset) -> Result<(), NodeError> {
        let partition = (self.config.topic.clone(), self.config.partition);
        let offsets = checkpoint::Offsets::from([(partition, offset)]);
        Ok(checkpoint::write_offsets(self.log_mut().disk_mut(), name, &offsets)?)
    }

    /// Shuts down cleanly (rule D3): flushes the log, checkpoints it, then writes the
    /// clean-shutdown marker with this broker epoch. On an error the shutdown is unclean, and the
    /// process must still exit. The marker is never written before the other writes are durable.
    pub fn shut_down(mut self) -> Result<D, NodeError> {
        // After a disk failure the log may lack acknowledged records, so it must not get the
        // marker.
        if self.hosted().partition.failure.is_some() {
            return Err(LogError::Fenced.into());
        }

        let flushed = self.log_mut().flush()?;
        self.checkpoint_hw()?;
        self.checkpoint(checkpoint::RECOVERY_POINT_FILE, flushed)?;

        let epoch = self.config.replica.broker_epoch;
        checkpoint::write_clean_shutdown(self.log_mut().disk_mut(), epoch)?;
        Ok(self.into_disk())
    }

    fn id(&self) -> PartitionId {
        (self.config.topic_id, self.config.partition)
    }

    fn hosted(&self) -> &Hosted<D> {
        self.shard.get(self.id()).expect("it is hosted")
    }

    fn hosted_mut(&mut self) -> &mut Hosted<D> {
        self.shard.all().next().expect("it is hosted")
    }

    fn log_mut(&mut self) -> &mut Log<D> {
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
    pub fn log(&self) -> &Log<D> {
        self.hosted().log()
    }

    /// The disk, for tests that inject a fault.
    pub fn disk_mut(&mut self) -> &mut D {
        self.log_mut().disk_mut()
    }

    /// A copy of this node on another disk, which must hold the same bytes.
    pub fn with_disk<E: Disk>(&self, disk: E) -> Node<E> {
        Node {
            config: self.config.clone(),
            shard: self.shard.over(self.id(), disk),
            requests: self.requests,
            received: self.received.clone(),
            in_flight: self.in_flight.clone(),
            is_standalone: self.is_standalone,
        }
    }

    /// Closes the node without a flush, as a crash of the process does.
    pub fn into_disk(mut self) -> D {
        let hosted = self.shard.unhost(self.id(), &mut round_at(NO_TIME));
        hosted.expect("it is hosted").partition.log.into_disk()
    }

    /// The first disk error; `None` while the disk is healthy (rule D6).
    pub fn failure(&self) -> Option<&str> {
        self.hosted().partition.failure.as_deref()
    }
}
