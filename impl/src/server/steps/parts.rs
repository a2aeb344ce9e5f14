//! A shard's inputs and outputs: the parts of requests and of their responses.

use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use klog_host::File;

use crate::controller::{FlushReport, LogReport};
use crate::groups;
use crate::partition::records::Rejection;
use crate::process_log::{PartitionId, Recorder};
use crate::replica::io::{AlterPartitionRequest, FetchRequest, OffsetSpec};
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::stray::Stray;
use crate::types::{BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};

/// The error message for a batch that was rejected for lack of memory to decompress it.
pub const NO_MEMORY: &str =
    "the batch unpacks to over half of queued.max.request.bytes, or 256 MiB";

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Identifies an in-flight request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    /// The connection's number in this broker.
    pub connection: u64,
    /// The request's number on its connection.
    pub request: u64,
}

/// A request, and the position of one partition in it.
pub type Slot = (Ticket, usize);

// ---- Inputs ----

/// Some partitions of a request. Each entry has a partition, its position in the request and the
/// response, and what is asked of it or is its result. In a fetch session, positions only give the
/// order.
pub type Parts<T> = Vec<(PartitionId, usize, T)>;

/// One shard's part of a request.
pub enum Work {
    Produce(ProduceOptions, Parts<Incoming>),
    Fetch(Wait, Scope, Parts<FetchRequest>),
    LookUp(Parts<Lookup>),
}

/// A produce request's acks and timeout.
#[derive(Clone, Copy)]
pub struct ProduceOptions {
    pub acks: i16,
    pub timeout_ms: i32,
}

/// One partition's part of a produce request.
pub struct Incoming {
    pub batch: Batch,
    pub forerunner: Option<Forerunner>,
}

/// An earlier batch of the same idempotent producer that has just come to this broker. It must not
/// be overtaken.
#[derive(Clone, Copy)]
pub enum Forerunner {
    /// The batch with sequence 0.
    First,
    Later,
}

/// A validated batch.
pub enum Batch {
    /// The unchanged batch, as a range of the request's frame.
    InFrame(Range<usize>),
    /// A copy of the batch, made to correct its header or to change its compression codec.
    Own(Vec<u8>),
    /// A copy whose LogAppendTime is still to be set.
    Unstamped(Vec<u8>),
}

/// A fetch's size limits and maximum wait (rule F9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Wait {
    /// Whether a follower has sent the fetch, and not a consumer.
    pub is_followers: bool,
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub max_ms: i32,
}

/// How a fetch relates to the earlier ones of its connection (KIP-227).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The shard keeps nothing of it, and drops its copy of any session.
    Alone,
    /// It has all of the shard's partitions of a session, which replace any earlier copy.
    Opens,
    /// It adds its partitions to the session, or updates them. The positions that it lists leave
    /// the session, and all others are fetched as before.
    Continues(Vec<usize>),
}

/// A request whose result is an offset. Each `Option<Epoch>` is the request's current leader epoch.
#[derive(Clone, Copy)]
pub enum Lookup {
    /// The earliest or the latest offset.
    Offset(Option<Epoch>, OffsetSpec),
    /// The first offset whose timestamp is at least this one.
    Time(Option<Epoch>, i64),
    /// An offset that only a log with tiered storage has.
    Tiered(Option<Epoch>),
    /// The end offset of the epoch in the second field, for OffsetForLeaderEpoch.
    EpochEnd(Option<Epoch>, Epoch),
    /// The leader's LEO, for a follower that asks for the latest offset. If the follower got the
    /// high watermark, as a consumer does, it would truncate its uncommitted records.
    LeaderEnd(Option<Epoch>),
    /// This replica's LEO, even if it is not the leader. Admin tools ask for it.
    LogEnd,
    /// The LEO after a flush. A broker asks for it before a reassignment removes another replica.
    FlushedEnd,
    /// How far this replica has compacted. The field is the requester's partition epoch.
    Compacted(PartitionEpoch),
    /// DeleteRecords. An offset of -1 means the high watermark.
    Delete { to: i64, timeout_ms: i32 },
}

/// The context of one round of a shard: the current time, and the outputs collected so far.
pub struct Round<'a> {
    /// The monotonic time, which is the only clock that the replica state machines see.
    pub now_ms: i64,
    /// The wall-clock time, for comparison with record timestamps.
    pub wall_ms: i64,
    /// Writes the process log, a record of every step for checking against the model, if it is on.
    pub recorder: Option<&'a Recorder>,
    /// The outputs, which must not be sent before the round's flushes are done.
    pub out: Vec<Output>,
}

// ---- Outputs ----

pub enum Output {
    Outcome(Slot, Outcome),
    /// The reply to the group request with this number.
    Reply(u64, Box<groups::Outcome>),
    /// A fetch to send to a leader.
    Fetch(BrokerId, PartitionId, FetchRequest),
    Proposal(Proposal),
    Event(Event),
}

/// An ISR change on its way to the controller.
pub struct Proposal {
    pub partition: PartitionId,
    pub request: AlterPartitionRequest,
    /// Whether the change expands the ISR.
    pub expands: bool,
}

/// An event for the broker's log or metrics.
pub enum Event {
    Appended {
        records: u32,
        bytes: u64,
    },
    /// A follower has truncated these committed offsets.
    Lost {
        name: TopicPartition,
        offsets: Range<Offset>,
        leader: BrokerId,
    },
    /// A replica has copied these records to a stray directory before truncating them.
    SetAside {
        name: TopicPartition,
        stray: Stray,
    },
    /// Retention has deleted these offsets at the leader.
    Expired {
        name: TopicPartition,
        offsets: Range<Offset>,
    },
    /// This follower cannot replicate from `offset`, because the leader's records are corrupt.
    Corrupt {
        name: TopicPartition,
        offset: Offset,
        leader: BrokerId,
        /// `None` if the leader detected the corruption itself.
        error: Option<String>,
    },
    Compacted {
        name: TopicPartition,
        bytes_before: u64,
        bytes: u64,
    },
    /// This replica's disk is too full for its records.
    LacksRoom(PartitionId),
    /// This replica is elected, but its disk has no room for a copy of what it must truncate.
    CannotLead(PartitionId, TopicPartition),
    Uncleanable {
        name: TopicPartition,
        error: String,
    },
}

/// The result of a produce or a lookup in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Outcome {
    pub error: ErrorCode,
    /// Why a batch was rejected.
    pub message: Option<&'static str>,
    /// The base offset of a produced batch, or the offset that a lookup has found.
    pub offset: Option<Offset>,
    /// The leader epoch that a lookup has found.
    pub epoch: Option<Epoch>,
    /// The append time of a produced batch, or the timestamp that a lookup has found.
    pub timestamp_ms: Option<i64>,
    /// The log start, in the result of a successful produce.
    pub log_start: Option<Offset>,
}

impl From<ErrorCode> for Outcome {
    fn from(error: ErrorCode) -> Self {
        Self {
            error,
            message: None,
            offset: None,
            epoch: None,
            timestamp_ms: None,
            log_start: None,
        }
    }
}

impl From<Rejection> for Outcome {
    fn from((error, why): Rejection) -> Self {
        Self { message: Some(why), ..error.into() }
    }
}

/// One shard's latest results for a fetch. They replace any earlier results of the same partitions.
pub struct FetchUpdate {
    pub ticket: Ticket,
    pub is_followers: bool,
    pub parts: Parts<Fetched>,
    /// Whether these are the shard's first results for the fetch. The response needs results from
    /// every shard involved.
    pub is_first: bool,
    /// Whether the fetch should complete now, because it is satisfied, has failed or has timed out.
    pub is_last: bool,
}

/// One partition's result in a fetch response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Fetched {
    pub error: ErrorCode,
    pub hw: Option<Offset>,
    pub log_start: Option<Offset>,
    pub diverging: Option<(Epoch, Offset)>,
    pub records: Piece,
    /// Whether more records are available than were read, so that waiting would not help.
    pub is_full: bool,
    /// Whether the first batch exceeds the size limit. Only a response's first batch may do so.
    pub is_oversized: bool,
}

impl From<ErrorCode> for Fetched {
    fn from(error: ErrorCode) -> Self {
        Self {
            error,
            hw: None,
            log_start: None,
            diverging: None,
            records: Piece::default(),
            is_full: false,
            is_oversized: false,
        }
    }
}

/// A piece of an encoded response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Piece {
    Bytes(Vec<u8>),
    /// A range of a file, which is not read until it is sent. The range must hold only committed
    /// records, because uncommitted ones could be truncated in the meantime (rule F11).
    InFile(Handle, Range<u64>),
}

impl Default for Piece {
    fn default() -> Self {
        Self::Bytes(Vec::new())
    }
}

impl Piece {
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::InFile(_, range) => (range.end - range.start) as usize,
        }
    }

    /// Returns the bytes, unless they are in a file.
    pub fn bytes(&self) -> Option<&[u8]> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }
}

/// An open file that is compared by identity.
#[derive(Clone, Debug)]
pub struct Handle(pub Arc<dyn File>);

impl PartialEq for Handle {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Handle {}

impl Hash for Handle {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// A replica's status, for metrics, admin requests and elections.
pub struct Report {
    pub name: TopicPartition,
    /// The data folder.
    pub folder: PathBuf,
    pub start: Offset,
    pub hw: Offset,
    pub leo: Offset,
    pub bytes: u64,
    /// Each follower's lag in offsets, if this replica leads.
    pub lags: Vec<(BrokerId, u64)>,
    pub is_uncleanable: bool,
    /// A description of this replica's log, which the broker reports to the controller while the
    /// partition has no leader.
    pub holding: Option<(PartitionId, LogReport)>,
    /// What the broker reports to the controller while a reassignment relies on this replica.
    pub flush: Option<(PartitionId, FlushReport)>,
}
