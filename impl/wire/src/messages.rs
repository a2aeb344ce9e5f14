//! The description of every Kafka message that this crate supports.
//!
//! The notation follows Kafka's JSON specs (`clients/src/main/resources/common/message`):
//!
//! | here | in Kafka's spec |
//! |---|---|
//! | `key 1` | `"apiKey": 1` |
//! | `versions 15..=18` | the subset of `"validVersions"` that is supported |
//! | `default 15` | none: [`ApiId::version`], if it is not the oldest |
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
//! names the arrays that [`RequestCodec::partition_count`] counts, if the request has any.

use klog_core::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};

use super::codec::{
    Codec, Decoded, DivergingEpoch, EpochEnd, FetchOffset, FetcherId, IsolationLevel,
    LeaderRecoveryState, Nullable, Reader, ReplicaId, TopicId, Version, write_tagged_field,
    write_varint,
};
use super::schema::{ApiSpec, ascending, codec, field_default, messages, structs};
use super::{RequestCodec, ResponseCodec};

/// The ListOffsets timestamp that requests the end of the readable log (rule N2).
pub const LATEST_TIMESTAMP: i64 = -1;

/// The ListOffsets timestamp that requests the log start offset.
pub const EARLIEST_TIMESTAMP: i64 = -2;

/// The ListOffsets timestamp that requests the record with the latest timestamp (KIP-734).
pub const MAX_TIMESTAMP: i64 = -3;

/// The value of an authorized operations field if the request did not ask for it (KIP-430).
pub const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The endpoint type of brokers, as opposed to controllers.
pub const BROKER_ENDPOINTS: i8 = 1;

/// The resource type of a topic.
pub const TOPIC_RESOURCE: i8 = 2;

/// The resource type of a broker.
pub const BROKER_RESOURCE: i8 = 4;

/// The `config_source` of a setting whose value is the built-in default.
pub const DEFAULT_SOURCE: i8 = 5;

/// Kafka's name for the quorum's log, which has one partition.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

messages! {
    /// Appends records.
    api Produce(key 0, versions 3..=12, default 9, flexible 9..) {
        request ProduceRequest<'a>, partitions in topics.partitions;
        response ProduceResponse<'a>;

        /// A producer's request to append; the records are borrowed.
        struct ProduceRequest<'a> {
            [3..] transactional_id: Option<&'a str> = None,
            /// −1 (all), 0 or 1. The decoder accepts other values, but the broker does not
            /// (rule A1).
            [0..] acks: i16,
            /// How long the leader may wait for the ISR (rule V4).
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

        /// A follower's or a consumer's request for records (rules F1 to F9).
        struct FetchRequest<'a> {
            /// How long the leader may delay the response while it has less than `min_bytes`
            /// (rule F9).
            [0..] max_wait_ms: i32,
            [0..] min_bytes: i32,
            [3..] max_bytes: i32 = i32::MAX,
            [4..] isolation_level: IsolationLevel = IsolationLevel::ReadUncommitted,
            /// Fetch session, 0 for none (KIP-227).
            [7..] session_id: i32 = 0,
            /// The epoch of the fetch session, or −1 for a fetch without a session.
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
            /// The follower's broker epoch, which fences its earlier incarnations (rule U1).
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
            /// The leader epoch in the fetcher's metadata (rule F1).
            [9..] current_leader_epoch: Option<Epoch> = None,
            /// For a follower, its log end offset (rules Q1, Q7).
            [0..] fetch_offset: Offset as FetchOffset,
            /// Epoch of the fetcher's last record (rule F5).
            [12..] last_fetched_epoch: Option<Epoch> = None,
            /// The follower's log start, or `None` from a consumer.
            [5..] log_start_offset: Option<Offset> = None,
            [0..] partition_max_bytes: i32,
            // Tags 0 and 1 are skipped, since only Kafka's metadata quorum uses them (KIP-853,
            // KIP-1166).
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
            /// The follower that a consumer should read from instead (rule N3).
            [11..] preferred_read_replica: Option<BrokerId> = None,
            /// Record batches, byte for byte as in the leader's log.
            [0..] records: Option<&'a [u8]>,
        } tagged {
            /// Set, in place of records, if the fetcher's log diverges from the leader's (rule F5).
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
    api ListOffsets(key 2, versions 1..=11, default 7, flexible 6..) {
        request ListOffsetsRequest<'a>, partitions in topics.partitions;
        response ListOffsetsResponse<'a>;

        /// A request for the offset at a timestamp, or at either end of the log (rule N2).
        struct ListOffsetsRequest<'a> {
            /// The requesting replica, or `None` for a consumer. [`BrokerId::DEBUGGER`] may ask any
            /// replica for its LEO.
            [0..] replica_id: Option<BrokerId> as FetcherId,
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
            /// The leader epoch in the requester's metadata (rule F1).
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
            /// The timestamp of the record found, or `None` if an end of the log was requested.
            [1..] timestamp_ms "timestamp": Option<i64> = None,
            [1..] offset: Option<Offset> = None,
            [4..] leader_epoch: Option<Epoch> = None,
        }
    }

    /// Looks up where a leader epoch ends (KIP-101, KIP-279, KIP-320).
    api OffsetForLeaderEpoch(key 23, versions 2..=4, default 4, flexible 4..) {
        request OffsetForLeaderEpochRequest<'a>, partitions in topics.partitions;
        response OffsetForLeaderEpochResponse<'a>;

        /// A request for the end offsets of leader epochs.
        struct OffsetForLeaderEpochRequest<'a> {
            /// The requesting follower, or `None` for a consumer.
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
            /// The leader epoch in the requester's metadata (rule F1).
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

        /// A leader's proposal of new ISRs to the controller (rule P1).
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
            /// The member's broker epoch as the leader knows it, or `None` if the member has never
            /// fetched from this leader.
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

    /// Reads records, as [`ApiId::Fetch`] does from version 15 on. These versions have the replica
    /// id in the body, and before 13 they identify topics by name.
    api FetchByName(key 1, versions 4..=14, flexible 12..) {
        request FetchByNameRequest<'a>, partitions in topics.partitions;
        response FetchByNameResponse<'a>;

        /// A [`FetchRequest`] of an older client.
        struct FetchByNameRequest<'a> {
            /// The fetching follower, or `None` for a consumer.
            [0..=14] replica_id: Option<BrokerId> as FetcherId,
            [0..] max_wait_ms: i32,
            [0..] min_bytes: i32,
            [3..] max_bytes: i32,
            [4..] isolation_level: IsolationLevel,
            [7..] session_id: i32 = 0,
            [7..] session_epoch: i32 = -1,
            [0..] topics: Vec<NamedFetchTopic<'a>>,
            [7..] forgotten_topics: Vec<NamedForgottenTopic<'a>> = Vec::new(),
            [11..] rack_id: &'a str = "",
        }
        /// The partitions of one topic to fetch.
        struct NamedFetchTopic<'a> {
            [0..=12] name "topic": &'a str = "",
            [13..] topic_id: TopicId = TopicId::default(),
            [0..] partitions: Vec<FetchPartition>,
        }
        /// Partitions to remove from a fetch session.
        struct NamedForgottenTopic<'a> {
            [7..=12] name "topic": &'a str = "",
            [13..] topic_id: TopicId = TopicId::default(),
            [7..] partitions: Vec<i32> = Vec::new(),
        }

        /// The response to a [`FetchByNameRequest`]; the records are borrowed.
        struct FetchByNameResponse<'a> {
            [1..] throttle_time_ms: i32,
            [7..] error "error_code": ErrorCode = ErrorCode::None,
            [7..] session_id: i32 = 0,
            [0..] topics "responses": Vec<NamedFetchedTopic<'a>>,
        }
        /// Kafka's `FetchableTopicResponse`.
        struct NamedFetchedTopic<'a> {
            [0..=12] name "topic": &'a str = "",
            [13..] topic_id: TopicId = TopicId::default(),
            [0..] partitions: Vec<FetchedPartition<'a>>,
        }
    }

    /// Lists the supported versions (KIP-35, KIP-511).
    api ApiVersions(key 18, versions 0..=4, flexible 3..) {
        request ApiVersionsRequest<'a>;
        response ApiVersionsResponse;

        /// A client's first request.
        struct ApiVersionsRequest<'a> {
            [3..] client_software_name: &'a str = "",
            [3..] client_software_version: &'a str = "",
        }

        /// The response to an [`ApiVersionsRequest`].
        struct ApiVersionsResponse {
            [0..] error "error_code": ErrorCode,
            [0..] apis "api_keys": Vec<ApiRange>,
            [1..] throttle_time_ms: i32 = 0,
            // Tags 0 to 3, about the cluster's features (KIP-584), are skipped.
        }
        /// The versions of one API: Kafka's `ApiVersion`.
        #[derive(Copy, Hash)]
        struct ApiRange {
            [0..] key "api_key": i16,
            [0..] min "min_version": i16,
            [0..] max "max_version": i16,
        }
    }

    /// Lists brokers, topics and their leaders (KIP-112, KIP-320, KIP-516).
    api Metadata(key 3, versions 0..=13, flexible 9..) {
        request MetadataRequest<'a>;
        response MetadataResponse<'a>;

        /// A request for the brokers and for some topics.
        struct MetadataRequest<'a> {
            /// The topics to describe, or `None` for all. In version 0 an empty list means all.
            [0..] topics: Option<Vec<MetadataTopic<'a>>>,
            [4..] allow_auto_topic_creation: bool = true,
            [8..=10] include_cluster_authorized_operations: bool = false,
            [8..] include_topic_authorized_operations: bool = false,
        }
        /// A topic by its id or, if that is zero, by its name.
        #[derive(Copy, Hash)]
        struct MetadataTopic<'a> {
            [10..] topic_id: TopicId = TopicId::default(),
            [0..] name: Option<&'a str>,
        }

        /// The response to a [`MetadataRequest`].
        struct MetadataResponse<'a> {
            [3..] throttle_time_ms: i32 = 0,
            [0..] brokers: Vec<MetadataBroker<'a>>,
            [2..] cluster_id: Option<&'a str> = None,
            /// The broker to which clients send admin requests.
            [1..] controller_id: Option<BrokerId> = None,
            [0..] topics: Vec<TopicMetadata<'a>>,
            [8..=10] cluster_authorized_operations: i32 = OPERATIONS_OMITTED,
            [13..] error "error_code": ErrorCode = ErrorCode::None,
        }
        /// Kafka's `MetadataResponseBroker`.
        #[derive(Copy, Hash)]
        struct MetadataBroker<'a> {
            [0..] broker_id "node_id": BrokerId,
            [0..] host: &'a str,
            [0..] port: i32,
            [1..] rack: Option<&'a str> = None,
        }
        /// Kafka's `MetadataResponseTopic`.
        struct TopicMetadata<'a> {
            [0..] error "error_code": ErrorCode,
            /// The topic's name. From version 12 on it is `None` for an unknown topic id.
            [0..] name: Option<&'a str>,
            [10..] topic_id: TopicId = TopicId::default(),
            [1..] is_internal: bool = false,
            [0..] partitions: Vec<PartitionMetadata>,
            [8..] topic_authorized_operations: i32 = OPERATIONS_OMITTED,
        }
        /// Kafka's `MetadataResponsePartition`.
        struct PartitionMetadata {
            [0..] error "error_code": ErrorCode,
            [0..] partition "partition_index": i32,
            [0..] leader_id: Option<BrokerId>,
            [7..] leader_epoch: Option<Epoch> = None,
            [0..] replicas "replica_nodes": Vec<BrokerId>,
            [0..] isr "isr_nodes": Vec<BrokerId>,
            [5..] offline_replicas: Vec<BrokerId> = Vec::new(),
        }
    }

    /// Lists partitions in pages, with their ELR (KIP-966).
    api DescribeTopicPartitions(key 75, versions 0..=0, flexible 0..) {
        request DescribeTopicPartitionsRequest<'a>;
        response DescribeTopicPartitionsResponse<'a>;

        /// A request for one page.
        struct DescribeTopicPartitionsRequest<'a> {
            /// The topics to describe, or empty for all.
            [0..] topics: Vec<DescribeTopic<'a>>,
            [0..] response_partition_limit: i32,
            [0..] cursor: Option<Cursor<'a>> as Nullable<Cursor<'a>>,
        }
        /// Kafka's `TopicRequest`.
        #[derive(Copy, Hash)]
        struct DescribeTopic<'a> {
            [0..] name: &'a str,
        }
        /// The partition at which a page starts. Topics are listed in the order of their names.
        #[derive(Copy, Hash)]
        struct Cursor<'a> {
            [0..] topic "topic_name": &'a str,
            [0..] partition "partition_index": i32,
        }

        /// The response to a [`DescribeTopicPartitionsRequest`].
        struct DescribeTopicPartitionsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] topics: Vec<DescribedTopic<'a>>,
            [0..] next_cursor: Option<Cursor<'a>> as Nullable<Cursor<'a>>,
        }
        /// Kafka's `DescribeTopicPartitionsResponseTopic`.
        struct DescribedTopic<'a> {
            [0..] error "error_code": ErrorCode,
            [0..] name: Option<&'a str>,
            [0..] topic_id: TopicId,
            [0..] is_internal: bool,
            [0..] partitions: Vec<DescribedPartition>,
            [0..] topic_authorized_operations: i32,
        }
        /// Kafka's `DescribeTopicPartitionsResponsePartition`.
        struct DescribedPartition {
            [0..] error "error_code": ErrorCode,
            [0..] partition "partition_index": i32,
            [0..] leader_id: Option<BrokerId>,
            [0..] leader_epoch: Option<Epoch>,
            [0..] replicas "replica_nodes": Vec<BrokerId>,
            [0..] isr "isr_nodes": Vec<BrokerId>,
            [0..] elr "eligible_leader_replicas": Option<Vec<BrokerId>>,
            /// The last known leader, while there is no leader (rule Z3).
            [0..] last_known_elr: Option<Vec<BrokerId>>,
            [0..] offline_replicas: Vec<BrokerId>,
        }
    }

    /// Lists the brokers (KIP-700, KIP-919, KIP-1073).
    api DescribeCluster(key 60, versions 0..=2, flexible 0..) {
        request DescribeClusterRequest;
        response DescribeClusterResponse<'a>;

        /// A request for the cluster's id and its brokers.
        #[derive(Copy, Hash)]
        struct DescribeClusterRequest {
            [0..] include_cluster_authorized_operations: bool,
            [1..] endpoint_type: i8 = BROKER_ENDPOINTS,
            [2..] include_fenced_brokers: bool = false,
        }

        /// The response to a [`DescribeClusterRequest`].
        struct DescribeClusterResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
            [1..] endpoint_type: i8 = BROKER_ENDPOINTS,
            [0..] cluster_id: &'a str,
            [0..] controller_id: Option<BrokerId>,
            [0..] brokers: Vec<DescribedBroker<'a>>,
            [0..] cluster_authorized_operations: i32,
        }
        /// Kafka's `DescribeClusterBroker`.
        #[derive(Copy, Hash)]
        struct DescribedBroker<'a> {
            [0..] broker_id: BrokerId,
            [0..] host: &'a str,
            [0..] port: i32,
            [0..] rack: Option<&'a str>,
            [2..] is_fenced: bool = false,
        }
    }

    /// Creates topics (KIP-4, KIP-464, KIP-525).
    api CreateTopics(key 19, versions 2..=7, flexible 5..) {
        request CreateTopicsRequest<'a>;
        response CreateTopicsResponse<'a>;

        /// A request for new topics, each of which succeeds or fails independently.
        struct CreateTopicsRequest<'a> {
            [0..] topics: Vec<CreatableTopic<'a>>,
            [0..] timeout_ms: i32,
            [1..] validate_only: bool,
        }
        /// A new topic.
        struct CreatableTopic<'a> {
            [0..] name: &'a str,
            /// The number of partitions, or −1 to use the broker's default or `assignments`.
            [0..] num_partitions: i32,
            /// The replication factor, or −1 to use the broker's default or `assignments`.
            [0..] replication_factor: i16,
            [0..] assignments: Vec<CreatableAssignment>,
            [0..] configs: Vec<CreatableConfig<'a>>,
        }
        /// Kafka's `CreatableReplicaAssignment`.
        struct CreatableAssignment {
            [0..] partition "partition_index": i32,
            [0..] broker_ids: Vec<i32>,
        }
        /// Kafka's `CreatableTopicConfig`.
        #[derive(Copy, Hash)]
        struct CreatableConfig<'a> {
            [0..] name: &'a str,
            [0..] value: Option<&'a str>,
        }

        /// The response to a [`CreateTopicsRequest`].
        struct CreateTopicsResponse<'a> {
            [2..] throttle_time_ms: i32,
            [0..] topics: Vec<CreatedTopic<'a>>,
        }
        /// Kafka's `CreatableTopicResult`.
        struct CreatedTopic<'a> {
            [0..] name: &'a str,
            [7..] topic_id: TopicId = TopicId::default(),
            [0..] error "error_code": ErrorCode,
            [1..] error_message: Option<&'a str>,
            [5..] num_partitions: i32 = -1,
            [5..] replication_factor: i16 = -1,
            [5..] configs: Option<Vec<CreatedConfig<'a>>> = None,
            // Tag 0 is skipped. It holds the error code that says why `configs` is null.
        }
        /// Kafka's `CreatableTopicConfigs`.
        #[derive(Copy, Hash)]
        struct CreatedConfig<'a> {
            [5..] name: &'a str = "",
            [5..] value: Option<&'a str> = None,
            [5..] read_only: bool = false,
            [5..] source "config_source": i8 = -1,
            [5..] is_sensitive: bool = false,
        }
    }

    /// Deletes topics (KIP-4, KIP-516).
    api DeleteTopics(key 20, versions 1..=6, flexible 4..) {
        request DeleteTopicsRequest<'a>;
        response DeleteTopicsResponse<'a>;

        /// A request to delete topics and their records.
        struct DeleteTopicsRequest<'a> {
            [6..] topics: Vec<DeletableTopic<'a>> = Vec::new(),
            [0..=5] topic_names: Vec<&'a str> = Vec::new(),
            [0..] timeout_ms: i32,
        }
        /// A topic by its name or by its id: Kafka's `DeleteTopicState`.
        #[derive(Copy, Hash)]
        struct DeletableTopic<'a> {
            [6..] name: Option<&'a str> = None,
            [6..] topic_id: TopicId = TopicId::default(),
        }

        /// The response to a [`DeleteTopicsRequest`].
        struct DeleteTopicsResponse<'a> {
            [1..] throttle_time_ms: i32,
            [0..] topics "responses": Vec<DeletedTopic<'a>>,
        }
        /// Kafka's `DeletableTopicResult`.
        #[derive(Copy, Hash)]
        struct DeletedTopic<'a> {
            [0..] name: Option<&'a str>,
            [6..] topic_id: TopicId = TopicId::default(),
            [0..] error "error_code": ErrorCode,
            [5..] error_message: Option<&'a str> = None,
        }
    }

    /// Adds partitions to topics (KIP-195).
    api CreatePartitions(key 37, versions 0..=3, flexible 2..) {
        request CreatePartitionsRequest<'a>;
        response CreatePartitionsResponse<'a>;

        /// A request for more partitions.
        struct CreatePartitionsRequest<'a> {
            [0..] topics: Vec<CreatePartitionsTopic<'a>>,
            [0..] timeout_ms: i32,
            [0..] validate_only: bool,
        }
        /// The partitions to add to one topic.
        struct CreatePartitionsTopic<'a> {
            [0..] name: &'a str,
            /// The new total number of partitions.
            [0..] count: i32,
            /// The replicas of each new partition, or `None` to let the controller choose.
            [0..] assignments: Option<Vec<CreatePartitionsAssignment>>,
        }
        /// The replicas of a new partition.
        struct CreatePartitionsAssignment {
            [0..] broker_ids: Vec<i32>,
        }

        /// The response to a [`CreatePartitionsRequest`].
        struct CreatePartitionsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] topics "results": Vec<CreatePartitionsResult<'a>>,
        }
        /// Kafka's `CreatePartitionsTopicResult`.
        #[derive(Copy, Hash)]
        struct CreatePartitionsResult<'a> {
            [0..] name: &'a str,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
        }
    }

    /// Lists settings (KIP-133, KIP-226, KIP-569).
    api DescribeConfigs(key 32, versions 1..=4, flexible 4..) {
        request DescribeConfigsRequest<'a>;
        response DescribeConfigsResponse<'a>;

        /// A request for the settings of topics or brokers.
        struct DescribeConfigsRequest<'a> {
            [0..] resources: Vec<DescribeResource<'a>>,
            [1..] include_synonyms: bool,
            [3..] include_documentation: bool = false,
        }
        /// Kafka's `DescribeConfigsResource`.
        struct DescribeResource<'a> {
            /// The kind of resource, such as [`TOPIC_RESOURCE`].
            [0..] resource_type: i8,
            [0..] name "resource_name": &'a str,
            /// The settings to describe. `None` or an empty list means all.
            [0..] keys "configuration_keys": Option<Vec<&'a str>>,
        }

        /// The response to a [`DescribeConfigsRequest`].
        struct DescribeConfigsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] resources "results": Vec<DescribedResource<'a>>,
        }
        /// Kafka's `DescribeConfigsResult`.
        struct DescribedResource<'a> {
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
            [0..] resource_type: i8,
            [0..] name "resource_name": &'a str,
            [0..] configs: Vec<DescribedConfig<'a>>,
        }
        /// Kafka's `DescribeConfigsResourceResult`.
        struct DescribedConfig<'a> {
            [0..] name: &'a str,
            [0..] value: Option<&'a str>,
            [0..] read_only: bool,
            /// Where the value comes from, such as [`DEFAULT_SOURCE`].
            [1..] source "config_source": i8,
            [0..] is_sensitive: bool,
            [1..] synonyms: Vec<ConfigSynonym<'a>>,
            /// The value's data type, or 0 if unknown.
            [3..] config_type: i8 = 0,
            [3..] documentation: Option<&'a str> = None,
        }
        /// A setting that a value may come from: Kafka's `DescribeConfigsSynonym`.
        #[derive(Copy, Hash)]
        struct ConfigSynonym<'a> {
            [1..] name: &'a str,
            [1..] value: Option<&'a str>,
            [1..] source: i8,
        }
    }

    /// Replaces settings (KIP-133). aiokafka and kafkajs have no other way to change them.
    api AlterConfigs(key 33, versions 0..=2, flexible 2..) {
        request AlterConfigsRequest<'a>;
        response AlterConfigsResponse<'a>;

        /// A request to change some settings and reset the others.
        struct AlterConfigsRequest<'a> {
            [0..] resources: Vec<ReplacedResource<'a>>,
            [0..] validate_only: bool,
        }
        /// Kafka's `AlterConfigsResource`.
        struct ReplacedResource<'a> {
            [0..] resource_type: i8,
            [0..] name "resource_name": &'a str,
            [0..] configs: Vec<ReplacedConfig<'a>>,
        }
        /// Kafka's `AlterableConfig`.
        #[derive(Copy, Hash)]
        struct ReplacedConfig<'a> {
            [0..] name: &'a str,
            [0..] value: Option<&'a str>,
        }

        /// The response to an [`AlterConfigsRequest`].
        struct AlterConfigsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] resources "responses": Vec<AlteredResource<'a>>,
        }
    }

    /// Changes settings (KIP-339).
    api IncrementalAlterConfigs(key 44, versions 0..=1, flexible 1..) {
        request IncrementalAlterConfigsRequest<'a>;
        response IncrementalAlterConfigsResponse<'a>;

        /// A request to change some settings and keep the others.
        struct IncrementalAlterConfigsRequest<'a> {
            [0..] resources: Vec<AlterResource<'a>>,
            [0..] validate_only: bool,
        }
        /// Kafka's `AlterConfigsResource`.
        struct AlterResource<'a> {
            [0..] resource_type: i8,
            [0..] name "resource_name": &'a str,
            [0..] configs: Vec<AlterConfig<'a>>,
        }
        /// Kafka's `AlterableConfig`.
        #[derive(Copy, Hash)]
        struct AlterConfig<'a> {
            [0..] name: &'a str,
            /// 0 sets, 1 deletes, 2 appends to a list, 3 removes from one.
            [0..] operation "config_operation": i8,
            [0..] value: Option<&'a str>,
        }

        /// The response to an [`IncrementalAlterConfigsRequest`].
        struct IncrementalAlterConfigsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] resources "responses": Vec<AlteredResource<'a>>,
        }
        /// Kafka's `AlterConfigsResourceResponse`.
        #[derive(Copy, Hash)]
        struct AlteredResource<'a> {
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
            [0..] resource_type: i8,
            [0..] name "resource_name": &'a str,
        }
    }

    /// Moves leaders (KIP-183, KIP-460).
    api ElectLeaders(key 43, versions 0..=2, flexible 2..) {
        request ElectLeadersRequest<'a>;
        response ElectLeadersResponse<'a>;

        /// An operator's request for elections.
        struct ElectLeadersRequest<'a> {
            /// 0 for the preferred replica, 1 for an unclean election.
            [1..] election_type: i8 = 0,
            /// The partitions to elect leaders for, or `None` for all.
            [0..] topics "topic_partitions": Option<Vec<TopicPartitions<'a>>>,
            [0..] timeout_ms: i32,
        }
        /// Some partitions of a topic.
        struct TopicPartitions<'a> {
            [0..] name "topic": &'a str,
            [0..] partitions: Vec<i32>,
        }

        /// The response to an [`ElectLeadersRequest`].
        struct ElectLeadersResponse<'a> {
            [0..] throttle_time_ms: i32,
            [1..] error "error_code": ErrorCode = ErrorCode::None,
            [0..] topics "replica_election_results": Vec<ElectedTopic<'a>>,
        }
        /// Kafka's `ReplicaElectionResult`.
        struct ElectedTopic<'a> {
            [0..] name "topic": &'a str,
            [0..] partitions "partition_result": Vec<ElectedPartition<'a>>,
        }
        /// Kafka's `PartitionResult`.
        #[derive(Copy, Hash)]
        struct ElectedPartition<'a> {
            [0..] partition "partition_id": i32,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
        }
    }

    /// Lists the reassignments in progress (KIP-455).
    api ListPartitionReassignments(key 46, versions 0..=0, flexible 0..) {
        request ListPartitionReassignmentsRequest<'a>;
        response ListPartitionReassignmentsResponse<'a>;

        /// A request that Kafka's tools make when they describe a topic.
        struct ListPartitionReassignmentsRequest<'a> {
            [0..] timeout_ms: i32,
            /// The partitions to list, or `None` for all.
            [0..] topics: Option<Vec<ListReassignmentsTopic<'a>>>,
        }
        /// Kafka's `ListPartitionReassignmentsTopics`.
        struct ListReassignmentsTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions "partition_indexes": Vec<i32>,
        }

        /// The response to a [`ListPartitionReassignmentsRequest`].
        struct ListPartitionReassignmentsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
            [0..] topics: Vec<ReassigningTopic<'a>>,
        }
        /// Kafka's `OngoingTopicReassignment`.
        struct ReassigningTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<ReassigningPartition>,
        }
        /// Kafka's `OngoingPartitionReassignment`.
        struct ReassigningPartition {
            [0..] partition "partition_index": i32,
            [0..] replicas: Vec<BrokerId>,
            [0..] adding_replicas: Vec<BrokerId>,
            [0..] removing_replicas: Vec<BrokerId>,
        }
    }

    /// Finds the broker for a consumer group or a transactional id (KIP-699).
    api FindCoordinator(key 10, versions 0..=6, flexible 3..) {
        request FindCoordinatorRequest<'a>;
        response FindCoordinatorResponse<'a>;

        /// A request for one coordinator, or from version 4 on for several.
        struct FindCoordinatorRequest<'a> {
            [0..=3] key: &'a str = "",
            /// 0 for a group, 1 for a transactional id, 2 for a share group.
            [1..] key_type: i8 = 0,
            [4..] keys "coordinator_keys": Vec<&'a str> = Vec::new(),
        }

        /// The response to a [`FindCoordinatorRequest`].
        struct FindCoordinatorResponse<'a> {
            [1..] throttle_time_ms: i32 = 0,
            [0..=3] error "error_code": ErrorCode = ErrorCode::None,
            [1..=3] error_message: Option<&'a str> = None,
            [0..=3] broker_id "node_id": Option<BrokerId> = None,
            [0..=3] host: &'a str = "",
            [0..=3] port: i32 = -1,
            [4..] coordinators: Vec<Coordinator<'a>> = Vec::new(),
        }
        /// The result for one key.
        #[derive(Copy, Hash)]
        struct Coordinator<'a> {
            [4..] key: &'a str = "",
            [4..] broker_id "node_id": Option<BrokerId> = None,
            [4..] host: &'a str = "",
            [4..] port: i32 = -1,
            [4..] error "error_code": ErrorCode = ErrorCode::None,
            [4..] error_message: Option<&'a str> = None,
        }
    }

    /// Gives a producer its id (KIP-98, KIP-360).
    api InitProducerId(key 22, versions 0..=5, flexible 2..) {
        request InitProducerIdRequest<'a>;
        response InitProducerIdResponse;

        /// An idempotent or transactional producer's request before its first batch.
        #[derive(Copy, Hash)]
        struct InitProducerIdRequest<'a> {
            [0..] transactional_id: Option<&'a str>,
            [0..] transaction_timeout_ms: i32,
            [3..] producer_id: i64 = -1,
            [3..] producer_epoch: i16 = -1,
        }

        /// The response to an [`InitProducerIdRequest`].
        #[derive(Copy, Hash)]
        struct InitProducerIdResponse {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] producer_id: i64,
            [0..] producer_epoch: i16,
        }
    }

    /// Advances the log start offset (KIP-107).
    api DeleteRecords(key 21, versions 0..=2, flexible 2..) {
        request DeleteRecordsRequest<'a>, partitions in topics.partitions;
        response DeleteRecordsResponse<'a>;

        /// A request that partition leaders delete the records below an offset.
        struct DeleteRecordsRequest<'a> {
            [0..] topics: Vec<DeleteRecordsTopic<'a>>,
            /// How long a leader may wait for its followers.
            [0..] timeout_ms: i32,
        }
        /// The records to delete in one topic.
        struct DeleteRecordsTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<DeleteRecordsPartition>,
        }
        /// The records to delete in one partition.
        #[derive(Copy, Hash)]
        struct DeleteRecordsPartition {
            [0..] partition "partition_index": i32,
            /// The new log start; −1 for the high watermark.
            [0..] offset: i64,
        }

        /// The response to a [`DeleteRecordsRequest`].
        struct DeleteRecordsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] topics: Vec<TrimmedTopic<'a>>,
        }
        /// Kafka's `DeleteRecordsTopicResult`.
        struct TrimmedTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<TrimmedPartition>,
        }
        /// Kafka's `DeleteRecordsPartitionResult`.
        #[derive(Copy, Hash)]
        struct TrimmedPartition {
            [0..] partition "partition_index": i32,
            /// The offset below which no ISR member has a record.
            [0..] low_watermark: Option<Offset>,
            [0..] error "error_code": ErrorCode,
        }
    }

    /// Joins a group, and waits until its rebalance has gathered all members (KIP-345, KIP-394).
    api JoinGroup(key 11, versions 0..=9, flexible 6..) {
        request JoinGroupRequest<'a>;
        response JoinGroupResponse<'a>;

        /// A member's request to be in the next generation.
        struct JoinGroupRequest<'a> {
            [0..] group_id: &'a str,
            [0..] session_timeout_ms: i32,
            /// How long a rebalance waits for this member, or −1 to use the session timeout.
            [1..] rebalance_timeout_ms: i32 = -1,
            /// The member's id, which is empty until the coordinator has assigned one.
            [0..] member_id: &'a str,
            [5..] group_instance_id: Option<&'a str> = None,
            [0..] protocol_type: &'a str,
            /// The supported assignors, in order of preference.
            [0..] protocols: Vec<JoinProtocol<'a>>,
            [8..] reason: Option<&'a str> = None,
        }
        /// An assignor, with the subscription for it: Kafka's `JoinGroupRequestProtocol`.
        #[derive(Copy, Hash)]
        struct JoinProtocol<'a> {
            [0..] name: &'a str,
            [0..] metadata: &'a [u8],
        }

        /// The response to a [`JoinGroupRequest`].
        struct JoinGroupResponse<'a> {
            [2..] throttle_time_ms: i32 = 0,
            [0..] error "error_code": ErrorCode,
            [0..] generation_id: i32,
            [7..] protocol_type: Option<&'a str> = None,
            [0..] protocol_name: Option<&'a str>,
            [0..] leader: &'a str,
            /// Tells a static group leader that has rejoined to keep the current assignment
            /// (KIP-814).
            [9..] skip_assignment: bool = false,
            [0..] member_id: &'a str,
            /// The group's members. The list is empty except in the response to the leader.
            [0..] members: Vec<JoinedMember<'a>>,
        }
        /// Kafka's `JoinGroupResponseMember`.
        #[derive(Copy, Hash)]
        struct JoinedMember<'a> {
            [0..] member_id: &'a str,
            [5..] group_instance_id: Option<&'a str> = None,
            [0..] metadata: &'a [u8],
        }
    }

    /// Hands the leader's assignment to the members.
    api SyncGroup(key 14, versions 0..=5, flexible 4..) {
        request SyncGroupRequest<'a>;
        response SyncGroupResponse<'a>;

        /// A member's request for its assignment. The leader's request carries the assignments of
        /// all members.
        struct SyncGroupRequest<'a> {
            [0..] group_id: &'a str,
            [0..] generation_id: i32,
            [0..] member_id: &'a str,
            [3..] group_instance_id: Option<&'a str> = None,
            [5..] protocol_type: Option<&'a str> = None,
            [5..] protocol_name: Option<&'a str> = None,
            [0..] assignments: Vec<MemberAssignment<'a>>,
        }
        /// Kafka's `SyncGroupRequestAssignment`.
        #[derive(Copy, Hash)]
        struct MemberAssignment<'a> {
            [0..] member_id: &'a str,
            [0..] assignment: &'a [u8],
        }

        /// The response to a [`SyncGroupRequest`].
        #[derive(Copy, Hash)]
        struct SyncGroupResponse<'a> {
            [1..] throttle_time_ms: i32 = 0,
            [0..] error "error_code": ErrorCode,
            [5..] protocol_type: Option<&'a str> = None,
            [5..] protocol_name: Option<&'a str> = None,
            [0..] assignment: &'a [u8],
        }
    }

    /// Renews a member's session, and notifies it of a rebalance.
    api Heartbeat(key 12, versions 0..=4, flexible 4..) {
        request HeartbeatRequest<'a>;
        response HeartbeatResponse;

        /// A member's periodic heartbeat.
        #[derive(Copy, Hash)]
        struct HeartbeatRequest<'a> {
            [0..] group_id: &'a str,
            [0..] generation_id: i32,
            [0..] member_id: &'a str,
            [3..] group_instance_id: Option<&'a str> = None,
        }

        /// The response to a [`HeartbeatRequest`].
        #[derive(Copy, Hash)]
        struct HeartbeatResponse {
            [1..] throttle_time_ms: i32 = 0,
            [0..] error "error_code": ErrorCode,
        }
    }

    /// Removes members from a group.
    api LeaveGroup(key 13, versions 0..=5, flexible 4..) {
        request LeaveGroupRequest<'a>;
        response LeaveGroupResponse<'a>;

        /// A request by a member to leave its group, or by an operator to remove members.
        struct LeaveGroupRequest<'a> {
            [0..] group_id: &'a str,
            [0..=2] member_id: &'a str = "",
            [3..] members: Vec<LeavingMember<'a>> = Vec::new(),
        }
        /// Kafka's `MemberIdentity`.
        #[derive(Copy, Hash)]
        struct LeavingMember<'a> {
            [3..] member_id: &'a str = "",
            [3..] group_instance_id: Option<&'a str> = None,
            [5..] reason: Option<&'a str> = None,
        }

        /// The response to a [`LeaveGroupRequest`].
        struct LeaveGroupResponse<'a> {
            [1..] throttle_time_ms: i32 = 0,
            [0..] error "error_code": ErrorCode,
            [3..] members: Vec<LeftMember<'a>> = Vec::new(),
        }
        /// Kafka's `MemberResponse`.
        #[derive(Copy, Hash)]
        struct LeftMember<'a> {
            [3..] member_id: &'a str = "",
            [3..] group_instance_id: Option<&'a str> = None,
            [3..] error "error_code": ErrorCode = ErrorCode::None,
        }
    }

    /// Commits a group's offsets.
    api OffsetCommit(key 8, versions 2..=9, flexible 8..) {
        request OffsetCommitRequest<'a>, partitions in topics.partitions;
        response OffsetCommitResponse<'a>;

        /// A request to commit offsets. A client that is not a member of the group sends generation
        /// −1.
        struct OffsetCommitRequest<'a> {
            [0..] group_id: &'a str,
            [1..] generation_id "generation_id_or_member_epoch": i32,
            [1..] member_id: &'a str,
            [7..] group_instance_id: Option<&'a str> = None,
            [2..=4] retention_time_ms: i64 = -1,
            [0..] topics: Vec<CommitTopic<'a>>,
        }
        /// Kafka's `OffsetCommitRequestTopic`.
        struct CommitTopic<'a> {
            [0..=9] name: &'a str,
            [0..] partitions: Vec<CommitPartition<'a>>,
        }
        /// Kafka's `OffsetCommitRequestPartition`.
        #[derive(Copy, Hash)]
        struct CommitPartition<'a> {
            [0..] partition "partition_index": i32,
            [0..] offset "committed_offset": i64,
            [6..] leader_epoch "committed_leader_epoch": i32 = -1,
            [0..] metadata "committed_metadata": Option<&'a str>,
        }

        /// The response to an [`OffsetCommitRequest`].
        struct OffsetCommitResponse<'a> {
            [3..] throttle_time_ms: i32 = 0,
            [0..] topics: Vec<CommittedTopic<'a>>,
        }
        /// Kafka's `OffsetCommitResponseTopic`.
        struct CommittedTopic<'a> {
            [0..=9] name: &'a str,
            [0..] partitions: Vec<CommittedPartition>,
        }
        /// Kafka's `OffsetCommitResponsePartition`.
        #[derive(Copy, Hash)]
        struct CommittedPartition {
            [0..] partition "partition_index": i32,
            [0..] error "error_code": ErrorCode,
        }
    }

    /// Returns the committed offsets of groups (KIP-709).
    api OffsetFetch(key 9, versions 1..=9, flexible 6..) {
        request OffsetFetchRequest<'a>;
        response OffsetFetchResponse<'a>;

        /// A request about one group, or from version 8 on about several.
        struct OffsetFetchRequest<'a> {
            [0..=7] group_id: &'a str = "",
            /// The partitions to look up, or `None` for all.
            [0..=7] topics: Option<Vec<OffsetFetchTopic<'a>>> = None,
            [8..] groups: Vec<OffsetFetchGroup<'a>> = Vec::new(),
            [7..] require_stable: bool = false,
        }
        /// Kafka's `OffsetFetchRequestGroup`.
        struct OffsetFetchGroup<'a> {
            [8..] group_id: &'a str = "",
            [9..] member_id: Option<&'a str> = None,
            [9..] member_epoch: i32 = -1,
            /// The partitions to look up, or `None` for all.
            [8..] topics: Option<Vec<OffsetFetchTopic<'a>>> = None,
        }
        /// Kafka's `OffsetFetchRequestTopic`.
        struct OffsetFetchTopic<'a> {
            [0..=9] name: &'a str,
            [0..] partitions "partition_indexes": Vec<i32>,
        }

        /// The response to an [`OffsetFetchRequest`].
        struct OffsetFetchResponse<'a> {
            [3..] throttle_time_ms: i32 = 0,
            [0..=7] topics: Vec<TopicOffsets<'a>> = Vec::new(),
            [2..=7] error "error_code": ErrorCode = ErrorCode::None,
            [8..] groups: Vec<GroupOffsets<'a>> = Vec::new(),
        }
        /// Kafka's `OffsetFetchResponseGroup`.
        struct GroupOffsets<'a> {
            [8..] group_id: &'a str = "",
            [8..] topics: Vec<TopicOffsets<'a>> = Vec::new(),
            [8..] error "error_code": ErrorCode = ErrorCode::None,
        }
        /// Kafka's `OffsetFetchResponseTopic`.
        struct TopicOffsets<'a> {
            [0..=9] name: &'a str,
            [0..] partitions: Vec<PartitionOffset<'a>>,
        }
        /// Kafka's `OffsetFetchResponsePartition`.
        #[derive(Copy, Hash)]
        struct PartitionOffset<'a> {
            [0..] partition "partition_index": i32,
            /// The committed offset, or −1 if there is none.
            [0..] offset "committed_offset": i64,
            [5..] leader_epoch "committed_leader_epoch": i32 = -1,
            [0..] metadata: Option<&'a str>,
            [0..] error "error_code": ErrorCode,
        }
    }

    /// Lists the groups that a broker coordinates (KIP-518).
    api ListGroups(key 16, versions 0..=5, flexible 3..) {
        request ListGroupsRequest<'a>;
        response ListGroupsResponse<'a>;

        /// A request to list groups. An empty filter matches every group.
        struct ListGroupsRequest<'a> {
            [4..] states_filter: Vec<&'a str> = Vec::new(),
            [5..] types_filter: Vec<&'a str> = Vec::new(),
        }

        /// The response to a [`ListGroupsRequest`].
        struct ListGroupsResponse<'a> {
            [1..] throttle_time_ms: i32 = 0,
            [0..] error "error_code": ErrorCode,
            [0..] groups: Vec<ListedGroup<'a>>,
        }
        /// One group in a [`ListGroupsResponse`].
        #[derive(Copy, Hash)]
        struct ListedGroup<'a> {
            [0..] group_id: &'a str,
            [0..] protocol_type: &'a str,
            [4..] group_state: &'a str = "",
            [5..] group_type: &'a str = "",
        }
    }

    /// Returns the state and the members of groups.
    api DescribeGroups(key 15, versions 0..=6, flexible 5..) {
        request DescribeGroupsRequest<'a>;
        response DescribeGroupsResponse<'a>;

        /// A request to describe the named groups.
        struct DescribeGroupsRequest<'a> {
            [0..] groups: Vec<&'a str>,
            [3..] include_authorized_operations: bool = false,
        }

        /// The response to a [`DescribeGroupsRequest`].
        struct DescribeGroupsResponse<'a> {
            [1..] throttle_time_ms: i32 = 0,
            [0..] groups: Vec<DescribedGroup<'a>>,
        }
        /// One group in a [`DescribeGroupsResponse`].
        struct DescribedGroup<'a> {
            [0..] error "error_code": ErrorCode,
            [6..] error_message: Option<&'a str> = None,
            [0..] group_id: &'a str,
            [0..] group_state: &'a str,
            [0..] protocol_type: &'a str,
            [0..] protocol "protocol_data": &'a str,
            [0..] members: Vec<DescribedMember<'a>>,
            [3..] authorized_operations: i32 = OPERATIONS_OMITTED,
        }
        /// Kafka's `DescribedGroupMember`.
        #[derive(Copy, Hash)]
        struct DescribedMember<'a> {
            [0..] member_id: &'a str,
            [4..] group_instance_id: Option<&'a str> = None,
            [0..] client_id: &'a str,
            [0..] client_host: &'a str,
            [0..] metadata "member_metadata": &'a [u8],
            [0..] assignment "member_assignment": &'a [u8],
        }
    }

    /// Deletes groups without members, and their offsets (KIP-229).
    api DeleteGroups(key 42, versions 0..=2, flexible 2..) {
        request DeleteGroupsRequest<'a>;
        response DeleteGroupsResponse<'a>;

        /// A request to delete the named groups.
        struct DeleteGroupsRequest<'a> {
            [0..] groups "groups_names": Vec<&'a str>,
        }

        /// The response to a [`DeleteGroupsRequest`].
        struct DeleteGroupsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] groups "results": Vec<DeletedGroup<'a>>,
        }
        /// Kafka's `DeletableGroupResult`.
        #[derive(Copy, Hash)]
        struct DeletedGroup<'a> {
            [0..] group_id: &'a str,
            [0..] error "error_code": ErrorCode,
        }
    }

    /// Starts or cancels reassignments (KIP-455).
    api AlterPartitionReassignments(key 45, versions 0..=1, flexible 0..) {
        request AlterPartitionReassignmentsRequest<'a>, partitions in topics.partitions;
        response AlterPartitionReassignmentsResponse<'a>;

        /// A request to start or cancel reassignments.
        struct AlterPartitionReassignmentsRequest<'a> {
            [0..] timeout_ms: i32,
            [1..] allow_replication_factor_change: bool = true,
            [0..] topics: Vec<ReassignableTopic<'a>>,
        }
        /// The reassignments in one topic.
        struct ReassignableTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<ReassignablePartition>,
        }
        /// The reassignment of one partition.
        struct ReassignablePartition {
            [0..] partition "partition_index": i32,
            /// The target replicas with the preferred leader first, or `None` to cancel.
            [0..] replicas: Option<Vec<i32>>,
        }

        /// The response to an [`AlterPartitionReassignmentsRequest`].
        struct AlterPartitionReassignmentsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [1..] allow_replication_factor_change: bool = true,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
            [0..] topics "responses": Vec<ReassignedTopic<'a>>,
        }
        /// Kafka's `ReassignableTopicResponse`.
        struct ReassignedTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<ReassignedPartition<'a>>,
        }
        /// Kafka's `ReassignablePartitionResponse`.
        #[derive(Copy, Hash)]
        struct ReassignedPartition<'a> {
            [0..] partition "partition_index": i32,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
        }
    }

    /// Returns the sizes of a broker's logs (KIP-113, KIP-827).
    api DescribeLogDirs(key 35, versions 1..=4, flexible 2..) {
        request DescribeLogDirsRequest<'a>;
        response DescribeLogDirsResponse<'a>;

        /// A request for a broker's data folders and the sizes of their logs.
        struct DescribeLogDirsRequest<'a> {
            /// The partitions to describe, or `None` for all.
            [0..] topics: Option<Vec<TopicPartitions<'a>>>,
        }

        /// The response to a [`DescribeLogDirsRequest`].
        struct DescribeLogDirsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [3..] error "error_code": ErrorCode = ErrorCode::None,
            [0..] folders "results": Vec<LogDir<'a>>,
        }
        /// Kafka's `DescribeLogDirsResult`.
        struct LogDir<'a> {
            [0..] error "error_code": ErrorCode,
            [0..] path "log_dir": &'a str,
            [0..] topics: Vec<LogDirTopic<'a>>,
            [4..] total_bytes: i64 = -1,
            [4..] usable_bytes: i64 = -1,
        }
        /// Kafka's `DescribeLogDirsTopic`.
        struct LogDirTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<LogDirPartition>,
        }
        /// Kafka's `DescribeLogDirsPartition`.
        #[derive(Copy, Hash)]
        struct LogDirPartition {
            [0..] partition "partition_index": i32,
            [0..] bytes "partition_size": i64,
            /// For a copy that is being moved to another folder, how far it lags behind the current
            /// log.
            [0..] offset_lag: i64,
            [0..] is_future "is_future_key": bool,
        }
    }

    /// Lists the resources that have settings (KIP-1142).
    api ListConfigResources(key 74, versions 0..=1, flexible 0..) {
        request ListConfigResourcesRequest;
        response ListConfigResourcesResponse<'a>;

        /// A request to list resources. Version 0 lists only client metrics subscriptions.
        struct ListConfigResourcesRequest {
            /// The resource types to list, or empty for all.
            [1..] resource_types: Vec<i8> = Vec::new(),
        }

        /// The response to a [`ListConfigResourcesRequest`].
        struct ListConfigResourcesResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] resources "config_resources": Vec<ConfigResource<'a>>,
        }
        /// One resource in a [`ListConfigResourcesResponse`].
        #[derive(Copy, Hash)]
        struct ConfigResource<'a> {
            [0..] name "resource_name": &'a str,
            [1..] resource_type: i8 = 16,
        }
    }

    /// Chooses a SASL mechanism (KIP-43). After a version 0 handshake, the SASL tokens are sent as
    /// frames without a header.
    api SaslHandshake(key 17, versions 0..=1, flexible 2..) {
        request SaslHandshakeRequest<'a>;
        response SaslHandshakeResponse<'a>;

        /// A client's first request after ApiVersions.
        #[derive(Copy, Hash)]
        struct SaslHandshakeRequest<'a> {
            [0..] mechanism: &'a str,
        }

        /// The response to a [`SaslHandshakeRequest`].
        struct SaslHandshakeResponse<'a> {
            [0..] error "error_code": ErrorCode,
            [0..] mechanisms: Vec<&'a str>,
        }
    }

    /// Carries one token of a SASL mechanism each way (KIP-152).
    api SaslAuthenticate(key 36, versions 0..=2, flexible 2..) {
        request SaslAuthenticateRequest<'a>;
        response SaslAuthenticateResponse<'a>;

        /// The client's token.
        #[derive(Copy, Hash)]
        struct SaslAuthenticateRequest<'a> {
            [0..] token "auth_bytes": &'a [u8],
        }

        /// The response to a [`SaslAuthenticateRequest`].
        #[derive(Copy, Hash)]
        struct SaslAuthenticateResponse<'a> {
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
            [0..] token "auth_bytes": &'a [u8],
            /// The time until the client must authenticate again, or 0 for never.
            [1..] session_lifetime_ms: i64 = 0,
        }
    }

    /// Lists access control lists (KIP-140).
    api DescribeAcls(key 29, versions 1..=3, flexible 2..) {
        request DescribeAclsRequest<'a>;
        response DescribeAclsResponse<'a>;

        /// Asks for the ACLs that match a filter.
        struct DescribeAclsRequest<'a> {
            [0..] resource_type_filter: i8,
            [0..] resource_name_filter: Option<&'a str>,
            [0..] pattern_type_filter: i8,
            [0..] principal_filter: Option<&'a str>,
            [0..] host_filter: Option<&'a str>,
            [0..] operation: i8,
            [0..] permission_type: i8,
        }
        /// The response to a [`DescribeAclsRequest`].
        struct DescribeAclsResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
        } unused {
            [0..] resources: Vec<i32> = Vec::new(),
        }
    }

    /// Deletes a group's committed offsets (KIP-496).
    api OffsetDelete(key 47, versions 0..=0, flexible 1..) {
        request OffsetDeleteRequest<'a>;
        response OffsetDeleteResponse<'a>;

        /// Deletes a group's committed offsets.
        struct OffsetDeleteRequest<'a> {
            [0..] group_id: &'a str,
            [0..] topics: Vec<OffsetDeleteTopic<'a>>,
        }
        /// The partitions of one topic whose offsets are deleted.
        struct OffsetDeleteTopic<'a> {
            [0..] name: &'a str,
            [0..] partitions: Vec<PartitionIndex>,
        }
        /// The response to an [`OffsetDeleteRequest`].
        struct OffsetDeleteResponse<'a> {
            [0..] error "error_code": ErrorCode,
            [0..] throttle_time_ms: i32,
            [0..] topics: Vec<CommittedTopic<'a>>,
        }
    }

    /// Describes the members of the controller quorum (KIP-595).
    api DescribeQuorum(key 55, versions 0..=2, flexible 0..) {
        request DescribeQuorumRequest<'a>;
        response DescribeQuorumResponse<'a>;

        /// Asks for the state of the metadata quorum.
        struct DescribeQuorumRequest<'a> {
            [0..] topics: Vec<DescribeQuorumTopic<'a>>,
        }
        /// A topic in a [`DescribeQuorumRequest`].
        struct DescribeQuorumTopic<'a> {
            [0..] name "topic_name": &'a str,
            [0..] partitions: Vec<PartitionIndex>,
        }
        /// A partition in a [`DescribeQuorumRequest`].
        struct PartitionIndex {
            [0..] partition "partition_index": i32,
        }

        /// The response to a [`DescribeQuorumRequest`].
        struct DescribeQuorumResponse<'a> {
            [0..] error "error_code": ErrorCode,
            [2..] error_message: Option<&'a str> = None,
            [0..] topics: Vec<QuorumTopic<'a>>,
            [2..] nodes: Vec<QuorumNode<'a>> = Vec::new(),
        }
        /// The quorum's topic.
        struct QuorumTopic<'a> {
            [0..] name "topic_name": &'a str,
            [0..] partitions: Vec<QuorumPartition<'a>>,
        }
        /// The quorum's leader, voters and observers.
        struct QuorumPartition<'a> {
            [0..] partition "partition_index": i32,
            [0..] error "error_code": ErrorCode,
            [2..] error_message: Option<&'a str> = None,
            [0..] leader "leader_id": i32,
            [0..] leader_epoch: i32,
            [0..] high_watermark: i64,
            [0..] voters "current_voters": Vec<QuorumReplica>,
            [0..] observers: Vec<QuorumReplica>,
        }
        /// A voter's or an observer's progress.
        struct QuorumReplica {
            [0..] id "replica_id": BrokerId,
            [2..] folder "replica_directory_id": TopicId = TopicId([0; 16]),
            [0..] log_end_offset: i64,
            [1..] last_fetch_timestamp: i64 = -1,
            [1..] last_caught_up_timestamp: i64 = -1,
        }
        /// A voter's listeners.
        struct QuorumNode<'a> {
            [0..] id "node_id": BrokerId,
            [0..] listeners: Vec<QuorumListener<'a>>,
        }
        /// An address of a voter.
        struct QuorumListener<'a> {
            [0..] name: &'a str,
            [0..] host: &'a str,
            [0..] port: u16,
        }
    }

    /// Removes a broker's registration (KIP-631).
    api UnregisterBroker(key 64, versions 0..=0, flexible 0..) {
        request UnregisterBrokerRequest;
        response UnregisterBrokerResponse<'a>;

        /// Removes a broker's registration.
        struct UnregisterBrokerRequest {
            [0..] broker "broker_id": BrokerId,
        }

        /// The response to an [`UnregisterBrokerRequest`].
        struct UnregisterBrokerResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
        }
    }

    /// Adds a voter to the controller quorum (KIP-853).
    api AddRaftVoter(key 80, versions 0..=0, flexible 0..) {
        request AddRaftVoterRequest<'a>;
        response AddRaftVoterResponse<'a>;

        /// Makes an observer a voter.
        struct AddRaftVoterRequest<'a> {
            [0..] cluster_id: Option<&'a str>,
            [0..] timeout_ms: i32,
            [0..] voter "voter_id": BrokerId,
            [0..] folder "voter_directory_id": TopicId,
            [0..] listeners: Vec<QuorumListener<'a>>,
        }

        /// The response to an [`AddRaftVoterRequest`].
        struct AddRaftVoterResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
        }
    }

    /// Removes a voter from the controller quorum (KIP-853).
    api RemoveRaftVoter(key 81, versions 0..=0, flexible 0..) {
        request RemoveRaftVoterRequest<'a>;
        response RemoveRaftVoterResponse<'a>;

        /// Takes a voter out of the quorum.
        struct RemoveRaftVoterRequest<'a> {
            [0..] cluster_id: Option<&'a str>,
            [0..] voter "voter_id": BrokerId,
            [0..] folder "voter_directory_id": TopicId,
        }

        /// The response to a [`RemoveRaftVoterRequest`].
        struct RemoveRaftVoterResponse<'a> {
            [0..] throttle_time_ms: i32,
            [0..] error "error_code": ErrorCode,
            [0..] error_message: Option<&'a str>,
        }
    }
}
