//! The inputs and effects of the protocol core.
//!
//! The shell is the code around the core that does the I/O. It feeds [`ReplicaInput`]s to a
//! [`Replica`](super::Replica) one at a time, and executes each step's [`ReplicaEffect`]s in order
//! before the next step. An append always precedes its response. If a write fails, the shell drops
//! the remaining effects and feeds [`ReplicaInput::AppendFailed`]. A record that was not written is
//! therefore never acknowledged.

use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// An input to a replica. All `now_ms` values come from one clock.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum ReplicaInput {
    /// A metadata update. Images arrive in order, but the caller may skip some.
    Metadata {
        now_ms: i64,
        image: MetadataImage,
        #[serde(default, skip_serializing_if = "Notice::is_none")]
        notice: Notice,
    },
    /// A producer's batch (rules A1 to A5).
    Produce {
        now_ms: i64,
        request: RequestId,
        /// −1 (all), 0 or 1; anything else is rejected.
        acks: i16,
        /// The number of records in the batch.
        records: u32,
        /// How long an acks=all produce may wait.
        timeout_ms: i32,
    },
    /// A fetch arrived (rules F1 to F8).
    Fetch { now_ms: i64, request: RequestId, fetch: FetchRequest },
    /// A fetch that the caller delayed is evaluated again. All checks run, but it does not count as
    /// follower progress (rules F8, F10).
    Reread { request: RequestId, fetch: FetchRequest },
    /// The response to this replica's fetch.
    FetchAnswer {
        now_ms: i64,
        from: BrokerId,
        /// The original request, which the caller looks up by correlation id.
        request: FetchRequest,
        answer: FetchResponse,
    },
    /// This replica's fetch will get no response: the connection broke or it timed out. Each
    /// [`ReplicaEffect::SendFetch`] ends in one `ReplicaInput::FetchAnswer` or one
    /// `ReplicaInput::FetchLost`, unless the leader epoch has changed meanwhile.
    FetchLost {
        /// The broker that the fetch was sent to.
        from: BrokerId,
        request: FetchRequest,
    },
    /// OffsetForLeaderEpoch: the end offset of `epoch`.
    EndOffset {
        request: RequestId,
        /// The sender's current leader epoch, if given.
        current_epoch: Option<Epoch>,
        epoch: Epoch,
    },
    /// ListOffsets from a consumer (rule N2).
    ListOffset {
        request: RequestId,
        /// The sender's current leader epoch, if given.
        current_epoch: Option<Epoch>,
        wanted: OffsetSpec,
    },
    /// The response to an [`ReplicaEffect::SendAlterPartition`]. Each request gets exactly one.
    AlterPartitionAnswer {
        now_ms: i64,
        /// The original request.
        proposal: AlterPartitionRequest,
        answer: AlterPartitionResponse,
    },
    /// Complete delayed produces (rules V1 to V3). The caller sends this input after each of the
    /// other inputs.
    CompleteProduces { now_ms: i64 },
    /// Timer: shrink the ISR if followers lag (rule S1), and recompute the high watermark (gaps X4,
    /// X5).
    CheckLag { now_ms: i64 },
    /// Timer: resend an AlterPartition request that was lost or failed with a retriable error
    /// (rule R4).
    ResendProposal { now_ms: i64 },
    /// Timer: time out delayed produces (rule V4).
    ExpireProduces { now_ms: i64 },
    /// Delete the records below `to` (retention, DeleteRecords; rule G5). Ignored unless
    /// `log start < to <= HW`.
    AdvanceLogStart { to: Offset },
    /// The log is durable below `upto`. The caller never reports a flush of records that have been
    /// truncated since.
    Flushed { upto: Offset },
    /// A write failed (rule D6): this replica appends nothing and leads nothing until it is
    /// restored.
    AppendFailed,
    /// An idempotent producer has retried a batch that is already in the log at `base` (rule A8).
    Retry { now_ms: i64, request: RequestId, base: Offset, records: u32, timeout_ms: i32 },
}

/// A variant can gain fields, so other crates create it with one of these.
impl ReplicaInput {
    /// A [`Self::Metadata`].
    pub fn metadata(now_ms: i64, image: MetadataImage, notice: Notice) -> Self {
        Self::Metadata { now_ms, image, notice }
    }

    /// A [`Self::Produce`].
    pub fn produce(
        now_ms: i64,
        request: RequestId,
        acks: i16,
        records: u32,
        timeout_ms: i32,
    ) -> Self {
        Self::Produce { now_ms, request, acks, records, timeout_ms }
    }

    /// A [`Self::Fetch`].
    pub fn fetch(now_ms: i64, request: RequestId, fetch: FetchRequest) -> Self {
        Self::Fetch { now_ms, request, fetch }
    }

    /// A [`Self::Reread`].
    pub fn reread(request: RequestId, fetch: FetchRequest) -> Self {
        Self::Reread { request, fetch }
    }

    /// A [`Self::FetchAnswer`].
    pub fn fetch_answer(
        now_ms: i64,
        from: BrokerId,
        request: FetchRequest,
        answer: FetchResponse,
    ) -> Self {
        Self::FetchAnswer { now_ms, from, request, answer }
    }

    /// A [`Self::FetchLost`].
    pub fn fetch_lost(from: BrokerId, request: FetchRequest) -> Self {
        Self::FetchLost { from, request }
    }

    /// An [`Self::EndOffset`].
    pub fn end_offset(request: RequestId, current_epoch: Option<Epoch>, epoch: Epoch) -> Self {
        Self::EndOffset { request, current_epoch, epoch }
    }

    /// A [`Self::ListOffset`].
    pub fn list_offset(
        request: RequestId,
        current_epoch: Option<Epoch>,
        wanted: OffsetSpec,
    ) -> Self {
        Self::ListOffset { request, current_epoch, wanted }
    }

    /// An [`Self::AlterPartitionAnswer`].
    pub fn alter_partition_answer(
        now_ms: i64,
        proposal: AlterPartitionRequest,
        answer: AlterPartitionResponse,
    ) -> Self {
        Self::AlterPartitionAnswer { now_ms, proposal, answer }
    }

    /// A [`Self::CompleteProduces`].
    pub fn complete_produces(now_ms: i64) -> Self {
        Self::CompleteProduces { now_ms }
    }

    /// A [`Self::CheckLag`].
    pub fn check_lag(now_ms: i64) -> Self {
        Self::CheckLag { now_ms }
    }

    /// A [`Self::ResendProposal`].
    pub fn resend_proposal(now_ms: i64) -> Self {
        Self::ResendProposal { now_ms }
    }

    /// An [`Self::ExpireProduces`].
    pub fn expire_produces(now_ms: i64) -> Self {
        Self::ExpireProduces { now_ms }
    }

    /// An [`Self::AdvanceLogStart`].
    pub fn advance_log_start(to: Offset) -> Self {
        Self::AdvanceLogStart { to }
    }

    /// A [`Self::Flushed`].
    pub fn flushed(upto: Offset) -> Self {
        Self::Flushed { upto }
    }

    /// An [`Self::AppendFailed`].
    pub fn append_failed() -> Self {
        Self::AppendFailed
    }

    /// A [`Self::Retry`].
    pub fn retry(
        now_ms: i64,
        request: RequestId,
        base: Offset,
        records: u32,
        timeout_ms: i32,
    ) -> Self {
        Self::Retry { now_ms, request, base, records, timeout_ms }
    }
}

/// An action for the caller to execute. The effects of a step must be executed in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum ReplicaEffect {
    /// Append the records of this produce at `base`, stamped with `epoch`.
    Append { request: RequestId, base: Offset, epoch: Epoch },
    /// Append these batches of the current fetch response byte for byte, and drop the rest of the
    /// response (rule Q4b).
    AppendReplicated { batches: Vec<BatchShape> },
    /// Drop every record at or above this offset (rule T6).
    Truncate { to: Offset },
    /// Drop every record; the log is empty and begins here (rule T7).
    TruncateFully {
        /// The new log start and LEO.
        start_at: Offset,
    },
    /// Records below this offset may be dropped; reads below it are out of range.
    AdvanceLogStart { to: Offset },
    /// Replace the stored epoch cache.
    StoreEpochs { entries: Vec<(Epoch, Offset)>, when: StoreWhen },
    /// Send a fetch to the leader. The caller may back off first after an error response.
    SendFetch { to: BrokerId, fetch: FetchRequest },
    /// Send a Fetch response. The caller may delay an empty one instead (rule F9).
    AnswerFetch {
        request: RequestId,
        error: ErrorCode,
        /// High watermark; `None` unless this replica leads (−1 on the wire).
        hw: Option<Offset>,
        /// Log start; `None` unless this replica leads (−1 on the wire).
        log_start: Option<Offset>,
        /// The diverging epoch and its end offset (rule F5).
        diverging: Option<(Epoch, Offset)>,
        /// The records to include, or `None` if there are none.
        read: Option<ReadRange>,
    },
    /// Send a Produce response. With acks=0 this occurs only for an error, and the caller closes
    /// the connection instead, since the client expects no response.
    AnswerProduce {
        request: RequestId,
        error: ErrorCode,
        /// Offset of the first record; `None` if nothing was written or the outcome is unknown.
        base_offset: Option<Offset>,
    },
    /// Send an OffsetForLeaderEpoch response.
    AnswerEndOffset {
        request: RequestId,
        error: ErrorCode,
        /// The epoch that was found and its end offset (exclusive). `None` means that they are
        /// undefined, which is (−1, −1) on the wire.
        end: Option<(Epoch, Offset)>,
    },
    /// Send a ListOffsets response.
    AnswerListOffset {
        request: RequestId,
        error: ErrorCode,
        /// The offset found, or `None` on error.
        offset: Option<Offset>,
        /// The current leader epoch if the latest offset was requested, or else the epoch of the
        /// first record.
        epoch: Option<Epoch>,
    },
    /// Make the whole log durable (rule J11).
    Flush,
    /// Request an ISR change from the controller.
    SendAlterPartition {
        // Process logs store the request without the field's name.
        #[serde(flatten)]
        proposal: AlterPartitionRequest,
    },
}

/// Pairs a request with its response. The caller assigns it and does not reuse it while the request
/// is outstanding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u64);

/// The offsets and leader epochs of a log after recovery.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogShape {
    /// Log start offset.
    pub start: Offset,
    /// Log end offset: offset of the next record.
    pub leo: Offset,
    /// The epoch cache: each epoch with its first offset, strictly increasing in both.
    pub epochs: Vec<(Epoch, Offset)>,
}

/// A fetch from a follower or a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FetchRequest {
    /// The follower, or `None` for a consumer (−1 on the wire).
    pub replica_id: Option<BrokerId>,
    /// The follower's incarnation (KIP-903), if given.
    pub broker_epoch: Option<BrokerEpoch>,
    /// `current_leader_epoch` (KIP-320), if given.
    pub current_epoch: Option<Epoch>,
    /// The fetch offset. For a follower this is its LEO, and acknowledges everything below
    /// (rule Q7).
    pub offset: Offset,
    /// Epoch of the sender's last record (KIP-595), if given.
    pub last_fetched_epoch: Option<Epoch>,
    /// The sender's own log start.
    pub log_start: Offset,
    /// Size limit of the response; the caller applies it when it reads.
    pub max_bytes: u32,
}

/// The offsets (`base..next`) and the leader epoch of one record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BatchShape {
    /// Offset of the first record.
    pub base: Offset,
    /// Offset after the last record (exclusive).
    pub next: Offset,
    /// The leader epoch in the batch header.
    pub epoch: Epoch,
}

/// A leader's response to a follower's fetch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FetchResponse {
    /// The error code. If there is an error, `log_start` is the only other meaningful field.
    pub error: ErrorCode,
    /// The leader's high watermark, if given.
    pub hw: Option<Offset>,
    /// The leader's log start offset, if given.
    pub log_start: Option<Offset>,
    /// Set if the logs diverge: the leader's largest epoch not above `last_fetched_epoch`, and its
    /// end offset (rule F5).
    pub diverging: Option<(Epoch, Offset)>,
    /// The records, as whole batches in order.
    pub batches: Vec<BatchShape>,
}

/// A proposal: an ISR change that a leader requests (rule P1). A retry is identical to the
/// original.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct AlterPartitionRequest {
    /// The requesting leader.
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: Epoch,
    /// The partition epoch that the change is based on.
    pub partition_epoch: PartitionEpoch,
    /// The proposed ISR in ascending order, each member with the broker epoch of its last fetch.
    /// The broker epoch is `None` for a follower that has not fetched in this leader epoch.
    pub isr: Vec<(BrokerId, Option<BrokerEpoch>)>,
}

/// The result of an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum AlterPartitionResponse {
    /// The change was applied. The fields are the partition's resulting state (rule R1).
    Accepted {
        leader: Option<BrokerId>,
        leader_epoch: Epoch,
        partition_epoch: PartitionEpoch,
        isr: BTreeSet<BrokerId>,
    },
    /// Rejected (rules R2, R3), or failed with a retriable error (rule R4).
    Refused(ErrorCode),
    /// No response will come: the connection broke or the request timed out (rule R4).
    Lost,
}

/// The records to read for a response: whole batches in `from..upto`, limited by the request's
/// `max_bytes` but at least one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReadRange {
    /// First offset.
    pub from: Offset,
    /// End (exclusive): the LEO for a follower, the high watermark for a consumer (rule F7).
    pub upto: Offset,
}

/// The offset that a ListOffsets request looks up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum OffsetSpec {
    /// The first readable offset: the log start.
    Earliest,
    /// The offset up to which a consumer can read: the high watermark (rule N2).
    Latest,
}

/// When the leader epoch checkpoint must be on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum StoreWhen {
    /// The file is written, flushed and renamed before the next effect.
    BeforeNext,
    /// The file may be written later, because recovery repairs it from the log.
    Lazily,
}

/// A snapshot of the metadata. One image may cover any number of change records (rule M6).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct MetadataImage {
    pub partition: PartitionImage,
    /// Every registered broker.
    pub brokers: BTreeMap<BrokerId, BrokerImage>,
}

/// What the metadata tells one replica beyond the image. [`Controller::notice`] derives it.
///
/// [`Controller::notice`]: crate::controller::Controller::notice
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notice {
    /// A reassignment is about to drop another replica, and waits for this one to flush (rule J11).
    pub is_relied_on: bool,
    /// The partition has had an unclean election, or has otherwise reused offsets (rule T11).
    pub had_unclean_election: bool,
    /// What the replica checks its leader against, or `None` if it checks nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checks: Option<Checks>,
}

/// The facts that explain why a leader may lack committed records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Checks {
    /// The replica keeps its committed records if the last of them has at least this leader epoch
    /// (rule W1). It is `None` if the replica must obey this leader (rule W8).
    pub defends_from: Option<Epoch>,
    /// The offset below which records may be deleted, or `None` if it is unknown (rule W2).
    pub deletable: Option<Offset>,
    /// Records were committed since the last unclean election (rule W3).
    pub had_records: bool,
    /// The replica is elected, and must not lead until its epoch's start is recorded (rule EP1).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_start: bool,
    /// The recorded start of the epoch that this replica leads (rule EP2).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch_start: Option<Offset>,
}

impl Notice {
    /// The notice of every image below metadata version 3.
    pub const NONE: Self = Self { is_relied_on: false, had_unclean_election: false, checks: None };

    fn is_none(&self) -> bool {
        *self == Self::NONE
    }
}

/// The partition's registration in the metadata.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionImage {
    /// The leader, or `None` while there is none.
    pub leader: Option<BrokerId>,
    /// Grows with each change of `leader`, even if the same broker is re-elected (rule K1).
    pub leader_epoch: Epoch,
    /// Grows by one with each change record (rule K1).
    pub partition_epoch: PartitionEpoch,
    /// The assignment, in order; the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas, as committed by the controller.
    pub isr: BTreeSet<BrokerId>,
    /// The eligible leader replicas (KIP-966).
    pub elr: BTreeSet<BrokerId>,
    /// The last known leader of a leaderless partition, which may be elected if the ISR and the ELR
    /// are empty (rules O2, Z3). It is `None` if the ELR is disabled.
    pub last_leader: Option<BrokerId>,
    /// `min.insync.replicas` as configured, at least 1. Changing it bumps the partition epoch. The
    /// value is part of the image so that a broker sees both changes at once (gap X3).
    pub min_isr: u32,
}

/// A broker's registration in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct BrokerImage {
    /// The broker epoch of the latest incarnation.
    pub epoch: BrokerEpoch,
    pub state: BrokerState,
}

/// A broker's registration state at the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum BrokerState {
    /// Registered and serving: may join an ISR and may lead.
    Active,
    /// Registered, but without a session or not yet caught up with the metadata (rules BR3, BR4).
    Fenced,
    /// In controlled shutdown: may neither lead nor join an ISR (rule BR5).
    ShuttingDown,
}
