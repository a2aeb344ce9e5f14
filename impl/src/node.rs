//! A broker's shell around one partition: it connects the protocol core to frames and a log.
//!
//! [`Node`] owns the [`Replica`], its [`Log`], the high watermark checkpoint and the tables of open
//! requests. `node/handlers.rs` turns a frame into an input of the core, `partition.rs` runs the
//! core and writes the log, and the frames to send are appended to `out`. A node opens no
//! connection and reads no clock: the caller delivers frames and passes the time.
//!
//! Every fetch gets an immediate response. Delayed produces complete only in
//! [`Node::complete_produces`], which the caller calls after each step.
//!
//! To simulate a process crash, drop the node and reopen it on the same disk. A clean shutdown is
//! [`Node::shut_down`], which the next incarnation detects with [`take_clean_shutdown`]. These keep
//! the checkpoints in the partition's own directory. In a broker, [`crate::data::LogDirs`] keeps
//! them for all partitions; see [`Node::with_log`].

mod controller;
mod error;
mod handlers;
#[cfg(test)]
mod tests;

pub use crate::deprecated::node::*;
pub use controller::{ControllerNode, ControllerOutput, Leadership};
pub use error::NodeError;
pub use handlers::InFlightRequest;

use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::disk::{Disk, DiskError};
use crate::log::{Flush, Log, LogConfig, LogError, Recovery, StoredBatch, Survey, checkpoint};
use crate::partition::{Partition, Payload};
use crate::replica::io::{Effect, Input, MetadataImage};
use crate::replica::{self, Replica};
use crate::types::{BrokerEpoch, BrokerId, Offset};
use crate::wire::TopicId;
use handlers::{FetchResult, OpenRequests};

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

/// Whether a frame is a request or a response. Its bytes do not say: two brokers have one
/// connection in each direction, and responses arrive on the one that the receiver opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Direction {
    /// From the side that opened the connection.
    Request,
    /// To the side that opened the connection.
    Response,
}

/// An action on a connection, for the caller to carry out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Outgoing {
    /// Send `bytes`, a whole frame with its length prefix; `way` is its direction.
    Frame { to: Peer, way: Direction, bytes: Vec<u8> },
    /// Close the connection: a produce with acks=0 failed, and has no response to report that in.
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
    /// Settings of the core, including this incarnation's broker epoch.
    pub replica: replica::Config,
    /// Settings of the log.
    pub log: LogConfig,
}

/// The previous incarnation's broker epoch if it shut down cleanly, otherwise `None` (D3). A
/// starting broker calls this before it opens anything, and registers with the result (B1, B2). The
/// marker is removed durably, so a crash during startup counts as an unclean shutdown.
///
/// The marker is believed only if the log bears it out: one that is torn, damaged or shorter than
/// its checkpoints has lost records since.
pub fn take_clean_shutdown<D: Disk>(disk: &mut D) -> Result<Option<BrokerEpoch>, NodeError> {
    let is_whole = |disk: &D| {
        let unseen = &mut |_: &StoredBatch<'_>| ControlFlow::Continue(());
        let survey = Survey::of(disk, &LogConfig::default(), checkpoint::read_own(disk)?, unseen)?;
        Ok::<_, LogError>(survey.is_whole())
    };
    let marker = checkpoint::read_clean_shutdown(disk)?.filter(|_| is_whole(disk).unwrap_or(false));
    forget_shutdown(disk)?;
    Ok(marker)
}

/// Durably removes the marker, and the recovery point that is valid only with it.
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
    partition: Partition<D>,
    requests: OpenRequests,
    /// Reused buffer for the messages of a step; empty between steps.
    messages: Vec<Effect>,
}

impl<D: Disk> Node<D> {
    /// Opens and recovers the log, and takes the high watermark checkpoint as a hint (D1, D4). The
    /// replica is idle until metadata arrives: a restart never resumes a leader epoch. A leftover
    /// clean-shutdown marker is removed first, because this incarnation may write (D3).
    pub fn open(mut disk: D, config: NodeConfig) -> Result<(Self, Recovery), NodeError> {
        forget_shutdown(&mut disk)?;
        let (log, recovery) = Log::open(disk, config.log)?;
        let mut checkpoints = checkpoint::read_offsets(log.disk(), checkpoint::HW_FILE)?;
        let hw = checkpoints.remove(&(config.topic.clone(), config.partition));
        Ok((Self::with_log(log, config, hw), recovery))
    }

    /// A node over a recovered log, with its checkpointed high watermark. It is idle until metadata
    /// arrives.
    pub fn with_log(log: Log<D>, config: NodeConfig, hw: Option<Offset>) -> Self {
        let partition = Partition::new(config.id, config.replica, log, hw);
        Self { config, partition, requests: OpenRequests::default(), messages: Vec::new() }
    }

    /// Applies a metadata update (M6).
    pub fn metadata(&mut self, image: MetadataImage, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.step(Input::Metadata { now_ms, image }, Payload::None, out);
    }

    /// Completes the delayed produces whose outcome is known (V1 to V3).
    pub fn complete_produces(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.step(Input::CompleteProduces { now_ms }, Payload::None, out);
    }

    /// Runs the timers. The order matters: a resent proposal is in flight, which keeps the lag
    /// check from proposing an ISR shrink.
    pub fn tick(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.resend_proposal(now_ms, out);
        self.check_lag(now_ms, out);
        self.expire_produces(now_ms, out);
    }

    /// Resends a lost ISR proposal, byte for byte (R4).
    pub fn resend_proposal(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.step(Input::ResendProposal { now_ms }, Payload::None, out);
    }

    /// Checks for lagging followers, and tries to advance the high watermark (S1, X4, X5).
    pub fn check_lag(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.step(Input::CheckLag { now_ms }, Payload::None, out);
    }

    /// Fails the delayed produces that have timed out (V4).
    pub fn expire_produces(&mut self, now_ms: i64, out: &mut Vec<Outgoing>) {
        self.step(Input::ExpireProduces { now_ms }, Payload::None, out);
    }

    /// Deletes the records below `to`, if that offset is in the log and they are committed (G5).
    pub fn delete_records(&mut self, to: Offset, out: &mut Vec<Outgoing>) {
        self.step(Input::AdvanceLogStart { to }, Payload::None, out);
    }

    /// Flushes the log and notifies the core. A failed flush counts as a failed write (D6).
    pub fn flush(&mut self, out: &mut Vec<Outgoing>) -> Result<Offset, NodeError> {
        match self.partition.log.flush() {
            Ok(upto) => {
                self.step(Input::Flushed { upto }, Payload::None, out);
                Ok(upto)
            }
            Err(error) => {
                self.append_failed(error.to_string(), out);
                Err(error.into())
            }
        }
    }

    /// Begins a background flush (D2): the caller syncs its file while the node keeps running, and
    /// passes the result to [`Node::finish_flush`].
    pub fn start_flush(&mut self) -> Result<Flush, NodeError> {
        Ok(self.partition.log.start_flush()?)
    }

    /// Completes this background flush. A failed one counts as a failed write (D6).
    pub fn finish_flush(
        &mut self,
        flush: Flush,
        result: Result<(), DiskError>,
        out: &mut Vec<Outgoing>,
    ) {
        let flushed = result.map(|()| self.partition.log.finish_flush(flush));
        self.on_flushed(flushed, out);
    }

    /// [`Node::start_flush`] for a caller that keeps only the file's name.
    pub fn begin_flush(&mut self) -> Result<Arc<str>, NodeError> {
        Ok(self.partition.log.begin_flush()?)
    }

    /// [`Node::finish_flush`] for the oldest flush in progress.
    pub fn end_flush(&mut self, result: Result<(), DiskError>, out: &mut Vec<Outgoing>) {
        let flushed = result.map(|()| self.partition.log.end_flush());
        self.on_flushed(flushed, out);
    }

    fn on_flushed(&mut self, flushed: Result<Offset, DiskError>, out: &mut Vec<Outgoing>) {
        match flushed {
            Ok(upto) => self.step(Input::Flushed { upto }, Payload::None, out),
            Err(error) => self.append_failed(error.to_string(), out),
        }
    }

    /// The log and its high watermark, as [`crate::data::LogDirs`] checkpoints them. Changing the
    /// log's records breaks the node.
    pub fn for_checkpoint(&mut self) -> (&mut Log<D>, Offset) {
        (&mut self.partition.log, self.partition.replica.hw())
    }

    /// Writes the high watermark to Kafka's `replication-offset-checkpoint`, durably (D1). An
    /// error does no harm: the checkpoint is a hint.
    pub fn checkpoint_hw(&mut self) -> Result<(), NodeError> {
        self.checkpoint(checkpoint::HW_FILE, self.partition.replica.hw())
    }

    fn checkpoint(&mut self, name: &str, offset: Offset) -> Result<(), NodeError> {
        let partition = (self.config.topic.clone(), self.config.partition);
        let offsets = checkpoint::Offsets::from([(partition, offset)]);
        Ok(checkpoint::write_offsets(self.partition.log.disk_mut(), name, &offsets)?)
    }

    /// Shuts down cleanly (D3): flushes the log, checkpoints it, then writes the
    /// clean-shutdown marker with this broker epoch. After an error the process must exit too, and
    /// the shutdown is unclean; even then the marker exists only if all before it is durable.
    pub fn shut_down(mut self) -> Result<D, NodeError> {
        if self.partition.failure.is_some() {
            return Err(LogError::Fenced.into());
        }
        let flushed = self.partition.log.flush()?;
        self.checkpoint_hw()?;
        self.checkpoint(checkpoint::RECOVERY_POINT_FILE, flushed)?;
        let epoch = self.config.replica.broker_epoch;
        checkpoint::write_clean_shutdown(self.partition.log.disk_mut(), epoch)?;
        Ok(self.into_disk())
    }

    /// Runs one step of the partition, and sends its messages.
    fn step(&mut self, input: Input, payload: Payload<'_>, out: &mut Vec<Outgoing>) {
        let mut messages = std::mem::take(&mut self.messages);
        self.partition.step(input, payload, None, &mut messages);
        messages.drain(..).for_each(|message| self.send(message, out));
        self.messages = messages;
    }

    fn append_failed(&mut self, failure: String, out: &mut Vec<Outgoing>) {
        self.partition.failure.get_or_insert(failure);
        self.step(Input::AppendFailed, Payload::None, out);
    }

    fn send(&mut self, message: Effect, out: &mut Vec<Outgoing>) {
        match message {
            Effect::SendFetch { to, fetch } => self.send_fetch(to, fetch, out),
            Effect::SendAlterPartition(proposal) => self.send_alter_partition(proposal, out),
            Effect::AnswerFetch { request, error, hw, log_start, diverging, read } => {
                let result = FetchResult { error, hw, log_start, diverging, read };
                self.respond_to_fetch(request, &result, out);
            }
            Effect::AnswerProduce { request, error, base_offset } => {
                self.respond_to_produce(request, error, base_offset, out);
            }
            Effect::AnswerEndOffset { request, error, end } => {
                self.respond_to_offset_for_leader_epoch(request, error, end, out);
            }
            Effect::AnswerListOffset { request, error, offset, epoch } => {
                self.respond_to_list_offsets(request, error, offset, epoch, out);
            }
            write => unreachable!("the partition has carried out {write:?}"),
        }
    }

    /// The settings it was opened with.
    pub fn config(&self) -> &NodeConfig {
        &self.config
    }

    /// The protocol core, for inspection.
    pub fn replica(&self) -> &Replica {
        &self.partition.replica
    }

    /// The stored log, for inspection.
    pub fn log(&self) -> &Log<D> {
        &self.partition.log
    }

    /// The disk, for tests that arm a fault.
    pub fn disk_mut(&mut self) -> &mut D {
        self.partition.log.disk_mut()
    }

    /// A copy of this node on another disk, which must hold the same bytes.
    pub fn with_disk<E: Disk>(&self, disk: E) -> Node<E> {
        let Self {
            config,
            partition: Partition { replica, log, producers, failure },
            requests,
            ..
        } = self;
        let (replica, producers, failure) = (replica.clone(), producers.clone(), failure.clone());
        let partition = Partition { replica, log: log.over(disk), producers, failure };
        Node { config: config.clone(), partition, requests: requests.clone(), messages: Vec::new() }
    }

    /// Closes the node without a flush, as a crash of the process does.
    pub fn into_disk(self) -> D {
        self.partition.log.into_disk()
    }

    /// The first disk error; `None` while the disk is healthy (D6).
    pub fn failure(&self) -> Option<&str> {
        self.partition.failure.as_deref()
    }
}
