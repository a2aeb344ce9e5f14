//! The closed list of APIs that was released, as a facade over [`ApiId`] and its decoder.
//!
//! A *closed* type is an enum that was released with a fixed list of variants. Programs match on it
//! exhaustively, so it can never grow.
//!
//! [`ApiId`] and [`RequestBody`] are the open types that the broker uses. They gain a variant with
//! each new API. [`Api`] and [`Request`] are their closed counterparts. A *frame* is one Kafka
//! message with its length prefix.

use std::ops::RangeInclusive;

use crate::wire::{
    self, ApiId, Codec, CorrelationId, DecodeError, RequestBody, RequestCodec, ResponseCodec,
};

/// Defines the closed enums [`Api`] and [`Request`], with one variant in each for every entry.
///
/// An entry names an API, and the types of its request and its response. A type has `<'a>` if it
/// borrows from the frame. For example:
///
/// ```text
/// Heartbeat { request: HeartbeatRequest<'a>, response: HeartbeatResponse }
/// ```
///
/// That entry expands to:
/// * the variant `Api::Heartbeat`, with conversions from and to `ApiId::Heartbeat`;
/// * the variant `Request::Heartbeat(HeartbeatRequest<'a>)`, with a conversion from
///   `RequestBody::Heartbeat`;
/// * [`RequestMessage`] for `HeartbeatRequest` and [`ResponseMessage`] for `HeartbeatResponse`,
///   both with `API = Api::Heartbeat`.
macro_rules! released {
    ($(
        $api:ident {
            request: $request:ident $(<$request_lifetime:lifetime>)?,
            response: $response:ident $(<$response_lifetime:lifetime>)? $(,)?
        }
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

            /// Returns `None` for an API that was added after the release.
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
            /// Returns `None` for a request of an API that was added after the release.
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

// A new entry would break the programs that match on these enums.
released! {
    Produce { request: ProduceRequest<'a>, response: ProduceResponse<'a> }
    Fetch { request: FetchRequest<'a>, response: FetchResponse<'a> }
    ListOffsets { request: ListOffsetsRequest<'a>, response: ListOffsetsResponse<'a> }
    OffsetForLeaderEpoch {
        request: OffsetForLeaderEpochRequest<'a>,
        response: OffsetForLeaderEpochResponse<'a>,
    }
    AlterPartition { request: AlterPartitionRequest, response: AlterPartitionResponse }
    FetchByName { request: FetchByNameRequest<'a>, response: FetchByNameResponse<'a> }
    ApiVersions { request: ApiVersionsRequest<'a>, response: ApiVersionsResponse }
    Metadata { request: MetadataRequest<'a>, response: MetadataResponse<'a> }
    DescribeTopicPartitions {
        request: DescribeTopicPartitionsRequest<'a>,
        response: DescribeTopicPartitionsResponse<'a>,
    }
    DescribeCluster { request: DescribeClusterRequest, response: DescribeClusterResponse<'a> }
    CreateTopics { request: CreateTopicsRequest<'a>, response: CreateTopicsResponse<'a> }
    DeleteTopics { request: DeleteTopicsRequest<'a>, response: DeleteTopicsResponse<'a> }
    CreatePartitions {
        request: CreatePartitionsRequest<'a>,
        response: CreatePartitionsResponse<'a>,
    }
    DescribeConfigs { request: DescribeConfigsRequest<'a>, response: DescribeConfigsResponse<'a> }
    AlterConfigs { request: AlterConfigsRequest<'a>, response: AlterConfigsResponse<'a> }
    IncrementalAlterConfigs {
        request: IncrementalAlterConfigsRequest<'a>,
        response: IncrementalAlterConfigsResponse<'a>,
    }
    ElectLeaders { request: ElectLeadersRequest<'a>, response: ElectLeadersResponse<'a> }
    ListPartitionReassignments {
        request: ListPartitionReassignmentsRequest<'a>,
        response: ListPartitionReassignmentsResponse<'a>,
    }
    FindCoordinator { request: FindCoordinatorRequest<'a>, response: FindCoordinatorResponse<'a> }
    InitProducerId { request: InitProducerIdRequest<'a>, response: InitProducerIdResponse }
    DeleteRecords { request: DeleteRecordsRequest<'a>, response: DeleteRecordsResponse<'a> }
    JoinGroup { request: JoinGroupRequest<'a>, response: JoinGroupResponse<'a> }
    SyncGroup { request: SyncGroupRequest<'a>, response: SyncGroupResponse<'a> }
    Heartbeat { request: HeartbeatRequest<'a>, response: HeartbeatResponse }
    LeaveGroup { request: LeaveGroupRequest<'a>, response: LeaveGroupResponse<'a> }
    OffsetCommit { request: OffsetCommitRequest<'a>, response: OffsetCommitResponse<'a> }
    OffsetFetch { request: OffsetFetchRequest<'a>, response: OffsetFetchResponse<'a> }
    ListGroups { request: ListGroupsRequest<'a>, response: ListGroupsResponse<'a> }
    DescribeGroups { request: DescribeGroupsRequest<'a>, response: DescribeGroupsResponse<'a> }
    DeleteGroups { request: DeleteGroupsRequest<'a>, response: DeleteGroupsResponse<'a> }
    AlterPartitionReassignments {
        request: AlterPartitionReassignmentsRequest<'a>,
        response: AlterPartitionReassignmentsResponse<'a>,
    }
    DescribeLogDirs { request: DescribeLogDirsRequest<'a>, response: DescribeLogDirsResponse<'a> }
    ListConfigResources {
        request: ListConfigResourcesRequest,
        response: ListConfigResourcesResponse<'a>,
    }
    SaslHandshake { request: SaslHandshakeRequest<'a>, response: SaslHandshakeResponse<'a> }
    SaslAuthenticate {
        request: SaslAuthenticateRequest<'a>,
        response: SaslAuthenticateResponse<'a>,
    }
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
    let is_released = |api| Api::of(api).is_some();
    let (header, body) = RequestBody::decode_among(frame, is_released)?;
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
