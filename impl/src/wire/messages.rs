//! The description of every Kafka message that this crate supports.
//!
//! To add a message, append its description here and add its handler to `node/handlers.rs`. The
//! notation follows Kafka's JSON specs (`clients/src/main/resources/common/message`):
//!
//! | here | in Kafka's spec |
//! |---|---|
//! | `key 1` | `"apiKey": 1` |
//! | `versions 15..=15` | the subset of `"validVersions"` that is supported |
//! | `flexible 12..` | `"flexibleVersions": "12+"` |
//! | `[3..] max_bytes: i32` | `"versions": "3+", "name": "MaxBytes", "type": "int32"` |
//! | `= i32::MAX` | `"default"`; required if a supported version lacks the field |
//! | `error "error_code": ...` | Kafka's name where ours differs; decode errors report it |
//! | `Option<T>` | a nullable string, bytes or array; a number where −1 means undefined |
//! | `tagged { [15..] tag 1 ... }` | `"taggedVersions": "15+", "tag": 1` |
//! | `unused { [10..] x: i32 = 0 }` | last fields that are dropped, and sent with this value |
//!
//! Fields are in wire order; those that no supported version has are left out. A field is encoded
//! by the `Codec` of its type (see `codec.rs`), or by the one named after `as`. `partitions in`
//! names the arrays that [`Request::partitions`] counts, if the request has any.

use super::codec::{
    Codec, Decoded, DivergingEpoch, EpochEnd, FetcherId, IsolationLevel, LeaderRecoveryState,
    Reader, ReplicaId, TopicId, Version, write_tagged_field, write_varint,
};
use super::schema::{ApiSpec, ascending, codec, field_default, messages, structs};
use super::{RequestMessage, ResponseMessage};
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};

/// The ListOffsets timestamp that requests the end of the readable log (N2).
pub const LATEST_TIMESTAMP: i64 = -1;

/// The ListOffsets timestamp that requests the log start offset.
pub const EARLIEST_TIMESTAMP: i64 = -2;

messages! {
    /// Appends records.
    api Produce(key 0, versions 9..=9, flexible 9..) {
        request ProduceRequest<'a>, partitions in topics.partitions;
        response ProduceResponse<'a>;

        /// A producer's request to append; the records are borrowed.
        struct ProduceRequest<'a> {
            [3..] transactional_id: Option<&'a str> = None,
            /// −1 (all), 0 or 1. Other values decode, and rule A1 rejects them.
            [0..] acks: i16,
            /// How long the leader may wait for the ISR (V4).
            [0..] timeout_ms: i32,
            [0..] topics "topic_data": Vec<ProduceTopic<'a>>,
        }
        /// Kafka's `TopicProduceData`.
        struct ProduceTopic<'a> {
            [0..=12] name: &'a str,
            [0..] partitions "partition_data": Vec<ProducePartition<'a>>,
        }
        /// Kafka's `PartitionProduceData`.
        #[derive(Copy, Hash)]
        struct ProducePartition<'a> {
            [0..] partition "index": i32,
            [0..] records: Option<&'a [u8]>,
        }

        /// The response to a [`ProduceRequest`]; none is sent for acks=0.
        struct ProduceResponse<'a> {
            [0..] topics "responses": Vec<ProducedTopic<'a>>,
            [1..] throttle_time_ms: i32 = 0,
        }
        /// Kafka's `TopicProduceResponse`.
        struct ProducedTopic<'a> {
            [0..=12] name: &'a str,
            [0..] partitions "partition_responses": Vec<ProducedPartition<'a>>,
        }
        /// Kafka's `PartitionProduceResponse`.
        struct ProducedPartition<'a> {
            [0..] partition "index": i32,
            /// After an error the records may or may not be committed.
            [0..] error "error_code": ErrorCode,
            /// Offset of the first record appended, `None` if none was.
            [0..] base_offset: Option<Offset>,
            /// `None` unless the broker sets the timestamps of the records.
            [2..] log_append_time_ms: Option<i64> = None,
            [5..] log_start_offset: Option<Offset> = None,
            [8..] record_errors: Vec<RecordError<'a>> = Vec::new(),
            [8..] error_message: Option<&'a str> = None,
        }
        /// Why a batch was rejected: Kafka's `BatchIndexAndErrorMessage`.
        #[derive(Copy, Hash)]
        struct RecordError<'a> {
            [8..] batch_index: i32 = 0,
            [8..] message "batch_index_error_message": Option<&'a str> = None,
        }
    }

    /// Reads records (KIP-320, KIP-516, KIP-595, KIP-903).
    api Fetch(key 1, versions 15..=18, flexible 12..) {
        request FetchRequest<'a>, partitions in topics.partitions;
        response FetchResponse<'a>;

        /// A follower's or a consumer's request for records (F1 to F9).
        struct FetchRequest<'a> {
            /// How long the leader may delay the response while it has less than `min_bytes` (F9).
            [0..] max_wait_ms: i32,
            [0..] min_bytes: i32,
            [3..] max_bytes: i32 = i32::MAX,
            [4..] isolation_level: IsolationLevel = IsolationLevel::ReadUncommitted,
            /// Fetch session, 0 for none (KIP-227).
            [7..] session_id: i32 = 0,
            /// −1 for a fetch without a session.
            [7..] session_epoch: i32 = -1,
            [0..] topics: Vec<FetchTopic>,
            [7..] forgotten_topics: Vec<ForgottenTopic> = Vec::new(),
            /// A consumer's rack, empty for none.
            [11..] rack_id: &'a str = "",
        } tagged {
            // Tag 0, the cluster id, is skipped.
            [15..] tag 1 replica_state: ReplicaState = ReplicaState::default(),
        }
        /// The follower that fetches; both fields are `None` for a consumer (KIP-903).
        #[derive(Copy, Default, PartialOrd, Ord, Hash)]
        struct ReplicaState {
            [15..] replica_id: Option<BrokerId> as FetcherId = None,
            /// The follower's broker epoch, which fences its earlier incarnations (U1).
            [15..] replica_epoch: Option<BrokerEpoch> = None,
        }
        /// The partitions of one topic to fetch.
        struct FetchTopic {
            [13..] topic_id: TopicId,
            [0..] partitions: Vec<FetchPartition>,
        }
        /// The fetch position in one partition.
        #[derive(Copy, Hash)]
        struct FetchPartition {
            [0..] partition: i32,
            /// The leader epoch in the fetcher's metadata (F1).
            [9..] current_leader_epoch: Option<Epoch> = None,
            /// For a follower, its log end offset (Q1, Q7).
            [0..] fetch_offset: Offset,
            /// Epoch of the fetcher's last record (F5).
            [12..] last_fetched_epoch: Option<Epoch> = None,
            /// The follower's own; `None` from a consumer.
            [5..] log_start_offset: Option<Offset> = None,
            [0..] partition_max_bytes: i32,
            // Tags 0 and 1, of Kafka's metadata quorum (KIP-853, KIP-1166), are skipped.
        }
        /// Partitions to remove from a fetch session.
        struct ForgottenTopic {
            [13..] topic_id: TopicId,
            [7..] partitions: Vec<i32> = Vec::new(),
        }

        /// The response to a [`FetchRequest`]; the records are borrowed.
        struct FetchResponse<'a> {
            [1..] throttle_time_ms: i32 = 0,
            [7..] error "error_code": ErrorCode = ErrorCode::None,
            /// Fetch session, 0 for none.
            [7..] session_id: i32 = 0,
            [0..] topics "responses": Vec<FetchedTopic<'a>>,
        }
        /// Kafka's `FetchableTopicResponse`.
        struct FetchedTopic<'a> {
            [13..] topic_id: TopicId,
            [0..] partitions: Vec<FetchedPartition<'a>>,
        }
        /// Kafka's `FetchResponse.PartitionData`. With an error, the offsets may be `None`.
        struct FetchedPartition<'a> {
            [0..] partition "partition_index": i32,
            [0..] error "error_code": ErrorCode,
            [0..] high_watermark: Option<Offset>,
            [4..] last_stable_offset: Option<Offset> = None,
            [5..] log_start_offset: Option<Offset> = None,
            [4..] aborted_transactions: Option<Vec<AbortedTransaction>> = None,
            /// The follower that a consumer should read from instead (N3).
            [11..] preferred_read_replica: Option<BrokerId> = None,
            /// Record batches, byte for byte as in the leader's log.
            [0..] records: Option<&'a [u8]>,
        } tagged {
            /// Set, in place of records, if the fetcher's log diverges from the leader's (F5).
            [12..] tag 0 diverging_epoch: Option<EpochEnd> as DivergingEpoch = None,
            [12..] tag 1 current_leader: CurrentLeader = CurrentLeader::default(),
            // Tag 2, a snapshot id of Kafka's metadata quorum, is skipped.
        }
        /// A hint for a fetcher with stale metadata: Kafka's `LeaderIdAndEpoch`.
        #[derive(Copy, Default, PartialOrd, Ord, Hash)]
        struct CurrentLeader {
            [12..] leader_id: Option<BrokerId> = None,
            [12..] leader_epoch: Option<Epoch> = None,
        }
        /// An aborted transaction in the fetched range, for read_committed.
        #[derive(Copy, Hash)]
        struct AbortedTransaction {
            [4..] producer_id: i64,
            [4..] first_offset: Offset,
        }
    }

    /// Looks up offsets (KIP-79, KIP-207, KIP-320).
    api ListOffsets(key 2, versions 7..=11, flexible 6..) {
        request ListOffsetsRequest<'a>, partitions in topics.partitions;
        response ListOffsetsResponse<'a>;

        /// A request for the offset at a timestamp, or at either end of the log (N2).
        struct ListOffsetsRequest<'a> {
            /// `None` for a consumer.
            [0..] replica_id: Option<BrokerId> as ReplicaId,
            [2..] isolation_level: IsolationLevel = IsolationLevel::ReadUncommitted,
            [0..] topics: Vec<ListTopic<'a>>,
        } unused {
            [10..] timeout_ms: i32 = 30_000,
        }
        /// Kafka's `ListOffsetsTopic`.
        struct ListTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<ListPartition>,
        }
        /// Kafka's `ListOffsetsPartition`.
        #[derive(Copy, Hash)]
        struct ListPartition {
            [0..] partition "partition_index": i32,
            /// The leader epoch in the requester's metadata (F1).
            [4..] current_leader_epoch: Option<Epoch> = None,
            /// Milliseconds since 1970, [`LATEST_TIMESTAMP`] or [`EARLIEST_TIMESTAMP`].
            [0..] timestamp: i64,
        }

        /// The response to a [`ListOffsetsRequest`].
        struct ListOffsetsResponse<'a> {
            [2..] throttle_time_ms: i32 = 0,
            [0..] topics: Vec<ListedTopic<'a>>,
        }
        /// Kafka's `ListOffsetsTopicResponse`.
        struct ListedTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<ListedPartition>,
        }
        /// Kafka's `ListOffsetsPartitionResponse`.
        #[derive(Copy, Hash)]
        struct ListedPartition {
            [0..] partition "partition_index": i32,
            [0..] error "error_code": ErrorCode,
            /// Of the record found; `None` if an end of the log was requested.
            [1..] timestamp_ms "timestamp": Option<i64> = None,
            [1..] offset: Option<Offset> = None,
            [4..] leader_epoch: Option<Epoch> = None,
        }
    }

    /// Looks up where a leader epoch ends (KIP-101, KIP-279, KIP-320).
    api OffsetForLeaderEpoch(key 23, versions 4..=4, flexible 4..) {
        request OffsetForLeaderEpochRequest<'a>, partitions in topics.partitions;
        response OffsetForLeaderEpochResponse<'a>;

        /// A request for the end offsets of leader epochs.
        struct OffsetForLeaderEpochRequest<'a> {
            /// `None` for a consumer.
            [3..] replica_id: Option<BrokerId> as ReplicaId = None,
            [0..] topics: Vec<OffsetForLeaderTopic<'a>>,
        }
        /// The epochs to look up in one topic.
        struct OffsetForLeaderTopic<'a> {
            [0..] topic: &'a str,
            [0..] partitions: Vec<OffsetForLeaderPartition>,
        }
        /// The epoch to look up in one partition.
        #[derive(Copy, Hash)]
        struct OffsetForLeaderPartition {
            [0..] partition: i32,
            /// The leader epoch in the requester's metadata (F1).
            [2..] current_leader_epoch: Option<Epoch> = None,
            /// The epoch whose end offset is requested.
            [0..] leader_epoch: Option<Epoch>,
        }

        /// The response to an [`OffsetForLeaderEpochRequest`].
        struct OffsetForLeaderEpochResponse<'a> {
            [2..] throttle_time_ms: i32 = 0,
            [0..] topics: Vec<EpochEndTopic<'a>>,
        }
        /// Kafka's `OffsetForLeaderTopicResult`.
        struct EpochEndTopic<'a> {
            [0..] topic: &'a str,
            [0..] partitions: Vec<EpochEndOffset>,
        }
        /// The result of the lookup in one partition.
        #[derive(Copy, Hash)]
        struct EpochEndOffset {
            [0..] error "error_code": ErrorCode,
            [0..] partition: i32,
            /// Kafka's two fields `LeaderEpoch` and `EndOffset`; `None` if the epoch is unknown.
            [1..] end: Option<EpochEnd>,
        }
    }

    /// Changes the ISR (KIP-497, KIP-704, KIP-903).
    api AlterPartition(key 56, versions 3..=3, flexible 0..) {
        request AlterPartitionRequest, partitions in topics.partitions;
        response AlterPartitionResponse;

        /// A leader's proposal of new ISRs to the controller (P1).
        struct AlterPartitionRequest {
            [0..] broker_id: BrokerId,
            [0..] broker_epoch: BrokerEpoch,
            [0..] topics: Vec<AlterTopic>,
        }
        /// Kafka's `AlterPartitionRequest.TopicData`.
        struct AlterTopic {
            [2..] topic_id: TopicId,
            [0..] partitions: Vec<AlterPartition>,
        }
        /// Kafka's `AlterPartitionRequest.PartitionData`.
        struct AlterPartition {
            [0..] partition "partition_index": i32,
            [0..] leader_epoch: Epoch,
            [3..] new_isr "new_isr_with_epochs": Vec<IsrMember>,
            [1..] leader_recovery_state: LeaderRecoveryState = LeaderRecoveryState::Recovered,
            /// The partition epoch that the proposal is based on.
            [0..] partition_epoch: PartitionEpoch,
        }
        /// A proposed ISR member: Kafka's `BrokerState` (KIP-903).
        #[derive(Copy, PartialOrd, Ord, Hash)]
        struct IsrMember {
            [3..] broker_id: BrokerId,
            /// As the leader knows it; `None` if the replica never fetched from this leader.
            [3..] broker_epoch: Option<BrokerEpoch> = None,
        }

        /// The response to an [`AlterPartitionRequest`].
        struct AlterPartitionResponse {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] topics: Vec<AlteredTopic>,
        }
        /// Kafka's `AlterPartitionResponse.TopicData`.
        struct AlteredTopic {
            [2..] topic_id: TopicId,
            [0..] partitions: Vec<AlteredPartition>,
        }
        /// The partition's state after the request: Kafka's `AlterPartitionResponse.PartitionData`.
        struct AlteredPartition {
            [0..] partition "partition_index": i32,
            /// With an error, the fields below are meaningless.
            [0..] error "error_code": ErrorCode,
            [0..] leader_id: Option<BrokerId>,
            [0..] leader_epoch: Option<Epoch>,
            [0..] isr: Vec<BrokerId>,
            [1..] leader_recovery_state: LeaderRecoveryState = LeaderRecoveryState::Recovered,
            [0..] partition_epoch: PartitionEpoch,
        }
    }
}
