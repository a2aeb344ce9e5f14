//! The closed list of APIs that was released, as a facade over [`ApiId`] and its decoder.
//!
//! A *closed* type is an enum that was released with a fixed list of variants. Programs match on it
//! exhaustively, so it can never grow.

use std::ops::RangeInclusive;

use crate::wire::{
    self, ApiId, Codec, CorrelationId, DecodeError, RequestBody, RequestCodec, ResponseCodec,
};

macro_rules! released {
    ($(
        $api:ident: $request:ident $(<$request_lifetime:lifetime>)?,
            $response:ident $(<$response_lifetime:lifetime>)?;
    )*) => {
        /// The Kafka APIs of release 0.2. This list never grows; [`ApiId`] has every supported API.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Api {
            $(
                #[doc = concat!("See [`ApiId::", stringify!($api), "`].")]
                $api,
            )*
        }

        impl Api {
            /// Every variant.
            pub const ALL: &[Self] = &[$(Self::$api),*];

            fn of(id: ApiId) -> Option<Self> {
                match id {
                    $(ApiId::$api => Some(Self::$api),)*
                    _ => None,
                }
            }

            fn id(self) -> ApiId {
                match self {
                    $(Self::$api => ApiId::$api,)*
                }
            }
        }

        /// A request of an [`Api`], borrowed from its frame.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Request<'a> {
            $(
                #[doc = concat!("See [`wire::", stringify!($request), "`].")]
                $api(wire::$request $(<$request_lifetime>)?),
            )*
        }

        impl<'a> Request<'a> {
            fn of(body: RequestBody<'a>) -> Option<(Api, Self)> {
                match body {
                    $(RequestBody::$api(request) => Some((Api::$api, Self::$api(request))),)*
                    _ => None,
                }
            }

            /// How many partitions the request names, over all its topics.
            pub fn partitions(&self) -> usize {
                match self {
                    $(Self::$api(request) => request.partition_count(),)*
                }
            }
        }

        $(
            impl<'a> RequestMessage<'a> for wire::$request $(<$request_lifetime>)? {
                const API: Api = Api::$api;
            }

            impl<'a> ResponseMessage<'a> for wire::$response $(<$response_lifetime>)? {
                const API: Api = Api::$api;
                const NAME: &'static str = stringify!($response);
            }
        )*
    };
}

// A new row would break the programs that match on these enums.
released! {
    Produce: ProduceRequest<'a>, ProduceResponse<'a>;
    Fetch: FetchRequest<'a>, FetchResponse<'a>;
    ListOffsets: ListOffsetsRequest<'a>, ListOffsetsResponse<'a>;
    OffsetForLeaderEpoch: OffsetForLeaderEpochRequest<'a>, OffsetForLeaderEpochResponse<'a>;
    AlterPartition: AlterPartitionRequest, AlterPartitionResponse;
    FetchByName: FetchByNameRequest<'a>, FetchByNameResponse<'a>;
    ApiVersions: ApiVersionsRequest<'a>, ApiVersionsResponse;
    Metadata: MetadataRequest<'a>, MetadataResponse<'a>;
    DescribeTopicPartitions:
        DescribeTopicPartitionsRequest<'a>, DescribeTopicPartitionsResponse<'a>;
    DescribeCluster: DescribeClusterRequest, DescribeClusterResponse<'a>;
    CreateTopics: CreateTopicsRequest<'a>, CreateTopicsResponse<'a>;
    DeleteTopics: DeleteTopicsRequest<'a>, DeleteTopicsResponse<'a>;
    CreatePartitions: CreatePartitionsRequest<'a>, CreatePartitionsResponse<'a>;
    DescribeConfigs: DescribeConfigsRequest<'a>, DescribeConfigsResponse<'a>;
    AlterConfigs: AlterConfigsRequest<'a>, AlterConfigsResponse<'a>;
    IncrementalAlterConfigs:
        IncrementalAlterConfigsRequest<'a>, IncrementalAlterConfigsResponse<'a>;
    ElectLeaders: ElectLeadersRequest<'a>, ElectLeadersResponse<'a>;
    ListPartitionReassignments:
        ListPartitionReassignmentsRequest<'a>, ListPartitionReassignmentsResponse<'a>;
    FindCoordinator: FindCoordinatorRequest<'a>, FindCoordinatorResponse<'a>;
    InitProducerId: InitProducerIdRequest<'a>, InitProducerIdResponse;
    DeleteRecords: DeleteRecordsRequest<'a>, DeleteRecordsResponse<'a>;
    JoinGroup: JoinGroupRequest<'a>, JoinGroupResponse<'a>;
    SyncGroup: SyncGroupRequest<'a>, SyncGroupResponse<'a>;
    Heartbeat: HeartbeatRequest<'a>, HeartbeatResponse;
    LeaveGroup: LeaveGroupRequest<'a>, LeaveGroupResponse<'a>;
    OffsetCommit: OffsetCommitRequest<'a>, OffsetCommitResponse<'a>;
    OffsetFetch: OffsetFetchRequest<'a>, OffsetFetchResponse<'a>;
    ListGroups: ListGroupsRequest<'a>, ListGroupsResponse<'a>;
    DescribeGroups: DescribeGroupsRequest<'a>, DescribeGroupsResponse<'a>;
    DeleteGroups: DeleteGroupsRequest<'a>, DeleteGroupsResponse<'a>;
    AlterPartitionReassignments:
        AlterPartitionReassignmentsRequest<'a>, AlterPartitionReassignmentsResponse<'a>;
    DescribeLogDirs: DescribeLogDirsRequest<'a>, DescribeLogDirsResponse<'a>;
    ListConfigResources: ListConfigResourcesRequest, ListConfigResourcesResponse<'a>;
    SaslHandshake: SaslHandshakeRequest<'a>, SaslHandshakeResponse<'a>;
    SaslAuthenticate: SaslAuthenticateRequest<'a>, SaslAuthenticateResponse<'a>;
}

impl Api {
    /// The API's name. It matches Kafka's specs, except for [`Api::FetchByName`].
    pub fn name(self) -> &'static str {
        self.id().name()
    }

    /// Kafka's API key.
    pub fn key(self) -> i16 {
        self.id().key()
    }

    /// The version that is used unless another is given.
    pub fn version(self) -> i16 {
        self.id().version()
    }

    /// All supported versions.
    pub fn versions(self) -> RangeInclusive<i16> {
        self.id().versions()
    }
}

/// A request of an [`Api`]. [`RequestCodec`] covers every supported request.
pub trait RequestMessage<'a>: Codec<'a> + RequestCodec<'a> {
    /// The API that the request belongs to.
    const API: Api;
}

/// A response of an [`Api`]. [`ResponseCodec`] covers every supported response.
pub trait ResponseMessage<'a>: Codec<'a> + ResponseCodec<'a> {
    /// The API that the response belongs to.
    const API: Api;
    /// The name that decode errors report.
    const NAME: &'static str;
}

/// A request header. It has version 2 if the message uses the flexible encoding, and version 1
/// otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeader<'a> {
    /// The API of the message that follows.
    pub api: Api,
    /// The id that the response header repeats.
    pub correlation_id: CorrelationId,
    /// Name that the requester gives itself.
    pub client_id: Option<&'a str>,
}

/// Reads one request frame, length prefix included. A request that is not of an [`Api`] is
/// rejected as unsupported.
pub fn decode_request(frame: &[u8]) -> Result<(RequestHeader<'_>, Request<'_>), DecodeError> {
    decode_versioned_request(frame).map(|(header, _, request)| (header, request))
}

/// Like [`decode_request`], and also returns the request's version, which the response must use.
#[inline]
pub fn decode_versioned_request(
    frame: &[u8],
) -> Result<(RequestHeader<'_>, i16, Request<'_>), DecodeError> {
    let (header, body) = RequestBody::decode_among(frame, |api| Api::of(api).is_some())?;
    let (api, request) = Request::of(body).expect("the decoder has rejected the other APIs");
    let wire::Header { version, correlation_id, client_id, .. } = header;
    Ok((RequestHeader { api, correlation_id, client_id }, version, request))
}

/// Former name of [`wire::OffsetForLeaderTopic`].
#[deprecated(note = "renamed to `OffsetForLeaderTopic`")]
pub type AskedTopic<'a> = wire::OffsetForLeaderTopic<'a>;

/// Former name of [`wire::OffsetForLeaderPartition`].
#[deprecated(note = "renamed to `OffsetForLeaderPartition`")]
pub type AskedEpoch = wire::OffsetForLeaderPartition;

/// Former name of [`wire::EpochEndOffset`].
#[deprecated(note = "renamed to `EpochEndOffset`")]
pub type EpochEndAnswer = wire::EpochEndOffset;

/// Former name of [`wire::FrameSplit`].
#[deprecated(note = "renamed to `FrameSplit`")]
pub type Cut<'a> = wire::FrameSplit<'a>;
