//! Compares every message in every version with the oracle, which is the crate `kafka-protocol`.
//! The bytes must be equal, and each value must be in the field of the same name. The samples are
//! derived from the message descriptions, so no message is left out.
//!
//! A *sample* is a message filled with generated values. Its *leaves* are the single values in it,
//! each with the name of its field, such as `("acks", "101")`. A test finds our leaves in the
//! oracle's `Debug` output, and so needs no conversion between the two sets of structs.

use std::collections::BTreeSet;
use std::convert::identity;
use std::fmt::Debug;
use std::sync::LazyLock;

use kafka_protocol::messages as kp;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use klog_core::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::hostile::{self, Decode};
use super::{CLIENT, ID, LATEST};
use crate::*;

/// Where the values of a sample come from.
pub enum Source {
    /// A counter gives each field a different small value. If the sample is sparse, every nullable
    /// field is null.
    Counter { count: u16, is_sparse: bool },
    /// Values, lengths and nulls are random.
    Random(Box<TestRng>),
}

impl Source {
    fn random(seed: u8) -> Self {
        Self::Random(Box::new(TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32])))
    }

    /// Returns 64 bits, of which a narrower field takes the lowest.
    fn bits(&mut self) -> u64 {
        match self {
            Self::Counter { count, .. } => {
                *count += 1;
                u64::from(*count)
            }
            Self::Random(random) => random.next_u64(),
        }
    }

    fn is_null(&mut self) -> bool {
        match self {
            Self::Counter { is_sparse, .. } => *is_sparse,
            Self::Random(random) => random.next_u32() % 3 == 0,
        }
    }

    fn array_length(&mut self) -> u32 {
        match self {
            Self::Counter { .. } => 2,
            Self::Random(random) => random.next_u32() % 3,
        }
    }

    /// The varint of a random text's length takes one, two or three bytes.
    fn text(&mut self) -> &'static str {
        const LETTERS: &str = "abcdefghijklmnopqrstuvwxyz";
        static LONG: LazyLock<String> = LazyLock::new(|| "klog-жß".repeat(2000));

        let number = self.bits() as usize;
        if matches!(self, Self::Counter { .. }) {
            // One to four letters, which differ from one field to the next.
            return &LETTERS[number % 23..][..=number % 4];
        }
        // These lengths lie just below 16,384 and 128, where a varint grows by a byte.
        let least = match self.bits() % 20 {
            0 => 16_380,
            1..5 => 124,
            _ => 0,
        };
        &LONG[..LONG.floor_char_boundary(least + number % 8)]
    }
}

/// The numbers, strings and booleans of a message, each with Kafka's name of its field.
pub type Leaves = BTreeSet<(String, String)>;

/// A field type for which sample values can be generated. `structs!` implements this trait for each
/// struct.
pub trait Sample {
    /// Whether Kafka writes -1 in place of a missing value.
    const IS_NULL_AT_MINUS_ONE: bool = false;

    fn sample(source: &mut Source) -> Self;

    /// Adds the leaves of this value, which is in the field named `field`. A type that adds none is
    /// compared only as bytes.
    fn leaves(&self, _field: &str, _leaves: &mut Leaves) {}
}

/// Implements [`Sample`] for types that hold a single value. One entry is:
///
/// ```text
/// Epoch {
///     make: |source| Epoch(i32::sample(source) & i32::MAX),
///     show: |Epoch(n)| n,
///     is_null_at_minus_one: true,
/// }
/// ```
///
/// It expands to an `impl Sample for Epoch`. `make` is the body of `sample`. `show` converts the
/// value to what the oracle would print, which `leaves` adds. The last part sets the constant of
/// that name. Without `show` or that part, the trait's defaults apply.
macro_rules! single_values {
    ($(
        $ty:ty {
            make: $make:expr,
            $(show: $show:expr,)?
            $(is_null_at_minus_one: $is_null:literal,)?
        }
    )*) => {$(
        impl Sample for $ty {
            $(const IS_NULL_AT_MINUS_ONE: bool = $is_null;)?

            fn sample(source: &mut Source) -> Self {
                let make: fn(&mut Source) -> Self = $make;
                make(source)
            }

            $(fn leaves(&self, field: &str, leaves: &mut Leaves) {
                leaves.insert((field.to_owned(), format!("{:?}", $show(*self))));
            })?
        }
    )*};
}

single_values! {
    bool { make: |source| source.bits() % 2 == 0, show: identity, }
    i8 { make: |source| (source.bits() % 100) as i8 + 10, show: identity, }
    i16 { make: |source| source.bits() as i16, show: identity, }
    u16 { make: |source| source.bits() as u16, show: identity, }
    i32 { make: |source| source.bits() as i32, show: identity, }
    i64 { make: |source| source.bits() as i64 & i64::MAX, show: identity, }
    Offset {
        make: |source| Offset(i64::sample(source) as u64),
        show: |Offset(n)| n,
        is_null_at_minus_one: true,
    }
    Epoch {
        make: |source| Epoch(i32::sample(source) & i32::MAX),
        show: |Epoch(n)| n,
        is_null_at_minus_one: true,
    }
    BrokerId {
        make: |source| BrokerId(i32::sample(source) & i32::MAX),
        show: |BrokerId(n)| n,
        is_null_at_minus_one: true,
    }
    BrokerEpoch {
        make: |source| BrokerEpoch(i64::sample(source)),
        show: |BrokerEpoch(n)| n,
        is_null_at_minus_one: true,
    }
    PartitionEpoch {
        make: |source| PartitionEpoch(i32::sample(source) & i32::MAX),
        show: |PartitionEpoch(n)| n,
    }
    ErrorCode {
        make: |source| Self::from_code((source.bits() % 100) as i16 + 1).unwrap(),
        show: Self::code,
    }
    IsolationLevel { make: |_| Self::ReadCommitted, show: |level| level as i8, }
    LeaderRecoveryState { make: |_| Self::Recovering, show: |state| state as i8, }
    &str { make: Source::text, show: identity, }
    &[u8] { make: |source| source.text().as_bytes(), }
    TopicId { make: |source| TopicId(u128::from(source.bits()).to_be_bytes()), }
}

impl Sample for EpochEnd {
    fn sample(source: &mut Source) -> Self {
        Self { epoch: Epoch::sample(source), end_offset: Offset::sample(source) }
    }

    /// Kafka's name for the epoch depends on the message.
    fn leaves(&self, _field: &str, leaves: &mut Leaves) {
        self.end_offset.leaves("end_offset", leaves);
    }
}

impl<T: Sample> Sample for Option<T> {
    fn sample(source: &mut Source) -> Self {
        if source.is_null() { None } else { Some(T::sample(source)) }
    }

    fn leaves(&self, field: &str, leaves: &mut Leaves) {
        match self {
            Some(value) => value.leaves(field, leaves),
            None if T::IS_NULL_AT_MINUS_ONE => (-1).leaves(field, leaves),
            None => {}
        }
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(source: &mut Source) -> Self {
        (0..source.array_length()).map(|_| T::sample(source)).collect()
    }

    fn leaves(&self, field: &str, leaves: &mut Leaves) {
        for element in self {
            element.leaves(field, leaves);
        }
    }
}

/// Returns the leaves that both have. For a message and its decoded copy, that leaves out the
/// fields which the version lacks, unless they happen to have their default.
fn common_leaves(one: &impl Sample, other: &impl Sample) -> Leaves {
    let mut of_one = Leaves::new();
    let mut of_other = Leaves::new();
    one.leaves("", &mut of_one);
    other.leaves("", &mut of_other);
    &of_one & &of_other
}

/// The structs of the APIs between brokers have exactly the fields of their default version.
fn has_every_field(api: ApiId, version: i16) -> bool {
    use ApiId::{AlterPartition, Fetch, ListOffsets, OffsetForLeaderEpoch, Produce};
    [Produce, Fetch, ListOffsets, OffsetForLeaderEpoch, AlterPartition].contains(&api)
        && version == api.version()
}

/// Extracts the leaves from the oracle's `Debug` output. A line without a field name belongs to the
/// field before it.
fn oracle_leaves(shown: &str) -> Leaves {
    let mut leaves = Leaves::new();
    let mut field = "";
    for line in shown.lines().map(str::trim) {
        let value;
        (field, value) = line.split_once(": ").unwrap_or((field, line));
        leaves.insert((field.to_owned(), value.trim_end_matches(',').to_owned()));
    }
    leaves
}

/// Decodes a frame with the oracle, and returns its `Debug` output. The result is `None` unless the
/// oracle encodes that message back to the same bytes.
fn by_oracle<H, M>(frame: &[u8], version: i16) -> Option<String>
where
    H: Encodable + Decodable + Debug,
    M: Encodable + Decodable + HeaderVersion + Debug,
{
    let mut bytes = &frame[4..];
    let header = H::decode(&mut bytes, M::header_version(version)).ok()?;
    let message = M::decode(&mut bytes, version).ok()?;

    let mut again = Vec::new();
    header.encode(&mut again, M::header_version(version)).ok()?;
    message.encode(&mut again, version).ok()?;
    (again == frame[4..]).then(|| format!("{header:?}\n{message:#?}"))
}

/// One sample in one version.
pub struct Case {
    pub api: ApiId,
    pub version: i16,
    pub frame: Vec<u8>,
    pub decode: Decode,
    /// The sample's values as we decode them, limited to the fields of this version.
    read: Leaves,
    /// Decodes a frame of this message with our codec, and encodes the result again.
    round_trip: fn(&[u8], i16) -> Vec<u8>,
    /// This is [`by_oracle`] for the oracle's type of this message.
    oracle: fn(&[u8], i16) -> Option<String>,
}

/// Generates the function `cases_from`. Each row names an API, its request and its response:
///
/// ```text
/// Produce: ProduceRequest, ProduceResponse;
/// ```
///
/// This row expands to a loop over the versions of `ApiId::Produce`, which adds one [`Case`] with a
/// `ProduceRequest` and one with a `ProduceResponse`. The oracle's types have the same names,
/// unless the row ends with `in oracle` and two other names.
macro_rules! cases {
    ($(
        $api:ident: $request:ident, $response:ident
            $(in oracle $oracle_request:ident, $oracle_response:ident)?;
    )*) => {
        /// The request and the response of each API in each version. `new_source` gives the values
        /// for one such pair.
        fn cases_from(new_source: &dyn Fn() -> Source) -> Vec<Case> {
            let mut cases = Vec::new();
            $(for version in ApiId::$api.versions() {
                let api = ApiId::$api;
                let source = &mut new_source();

                // The case of the request.
                let sent = $request::sample(source);
                let mut frame = Vec::new();
                encode_versioned_request(&mut frame, version, ID, CLIENT, &sent);
                let Ok((_, RequestBody::$api(read))) = RequestBody::decode(&frame) else {
                    panic!("version {version} of {sent:?}")
                };
                assert!(read == sent || !has_every_field(api, version), "{sent:?}");
                let read =  common_leaves(&sent, &read);
                let round_trip = |frame: &[u8], version| {
                    let (header, request) = RequestBody::decode(frame).unwrap();
                    let Header { correlation_id: id, client_id, .. } = header;
                    let RequestBody::$api(request) = request else { panic!("{request:?}") };
                    let mut out = Vec::new();
                    encode_versioned_request(&mut out, version, id, client_id, &request);
                    out
                };
                let decode = Decode { read: hostile::read_request, version };
                let oracle =
                    by_oracle::<kp::RequestHeader, oracle_type!($($oracle_request)? $request)>;
                cases.push(Case { api, version, frame, decode, read, round_trip, oracle });

                // The case of the response, which has other functions to encode and decode it.
                let sent = $response::sample(source);
                let mut frame = Vec::new();
                encode_versioned_response(&mut frame, version, ID, &sent);
                let (_, read) = decode_versioned_response::<$response>(&frame, version).unwrap();
                assert!(read == sent || !has_every_field(api, version), "{sent:?}");
                let read =  common_leaves(&sent, &read);
                let round_trip = |frame: &[u8], version| {
                    let (id, response) =
                        decode_versioned_response::<$response>(frame, version).unwrap();
                    let mut out = Vec::new();
                    encode_versioned_response(&mut out, version, id, &response);
                    out
                };
                let decode = Decode {
                    read: |frame, version| hostile::read_response::<$response>(frame, version),
                    version,
                };
                let oracle =
                    by_oracle::<kp::ResponseHeader, oracle_type!($($oracle_response)? $response)>;
                cases.push(Case { api, version, frame, decode, read, round_trip, oracle });
            })*
            cases
        }
    };
}

/// Every message in every version, with values that count up from `count`.
pub fn cases(count: u16, is_sparse: bool) -> Vec<Case> {
    cases_from(&|| Source::Counter { count, is_sparse })
}

/// Expands to the oracle's message type for the first of one or two names. So both
/// `oracle_type!(FetchRequest FetchByNameRequest)` and `oracle_type!(FetchRequest)` are
/// `kp::FetchRequest`.
macro_rules! oracle_type {
    ($name:ident $($other:ident)?) => {
        kp::$name
    };
}

cases! {
    Produce: ProduceRequest, ProduceResponse;
    Fetch: FetchRequest, FetchResponse;
    ListOffsets: ListOffsetsRequest, ListOffsetsResponse;
    OffsetForLeaderEpoch: OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    AlterPartition: AlterPartitionRequest, AlterPartitionResponse;
    FetchByName: FetchByNameRequest, FetchByNameResponse in oracle FetchRequest, FetchResponse;
    ApiVersions: ApiVersionsRequest, ApiVersionsResponse;
    Metadata: MetadataRequest, MetadataResponse;
    DescribeTopicPartitions: DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
    DescribeCluster: DescribeClusterRequest, DescribeClusterResponse;
    CreateTopics: CreateTopicsRequest, CreateTopicsResponse;
    DeleteTopics: DeleteTopicsRequest, DeleteTopicsResponse;
    CreatePartitions: CreatePartitionsRequest, CreatePartitionsResponse;
    DescribeConfigs: DescribeConfigsRequest, DescribeConfigsResponse;
    AlterConfigs: AlterConfigsRequest, AlterConfigsResponse;
    IncrementalAlterConfigs: IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    ElectLeaders: ElectLeadersRequest, ElectLeadersResponse;
    ListPartitionReassignments:
        ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse;
    FindCoordinator: FindCoordinatorRequest, FindCoordinatorResponse;
    InitProducerId: InitProducerIdRequest, InitProducerIdResponse;
    DeleteRecords: DeleteRecordsRequest, DeleteRecordsResponse;
    JoinGroup: JoinGroupRequest, JoinGroupResponse;
    SyncGroup: SyncGroupRequest, SyncGroupResponse;
    Heartbeat: HeartbeatRequest, HeartbeatResponse;
    LeaveGroup: LeaveGroupRequest, LeaveGroupResponse;
    OffsetCommit: OffsetCommitRequest, OffsetCommitResponse;
    OffsetFetch: OffsetFetchRequest, OffsetFetchResponse;
    ListGroups: ListGroupsRequest, ListGroupsResponse;
    DescribeGroups: DescribeGroupsRequest, DescribeGroupsResponse;
    DeleteGroups: DeleteGroupsRequest, DeleteGroupsResponse;
    AlterPartitionReassignments:
        AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse;
    DescribeLogDirs: DescribeLogDirsRequest, DescribeLogDirsResponse;
    ListConfigResources: ListConfigResourcesRequest, ListConfigResourcesResponse;
    SaslHandshake: SaslHandshakeRequest, SaslHandshakeResponse;
    SaslAuthenticate: SaslAuthenticateRequest, SaslAuthenticateResponse;
    DescribeAcls: DescribeAclsRequest, DescribeAclsResponse;
    OffsetDelete: OffsetDeleteRequest, OffsetDeleteResponse;
    DescribeQuorum: DescribeQuorumRequest, DescribeQuorumResponse;
    UnregisterBroker: UnregisterBrokerRequest, UnregisterBrokerResponse;
    AddRaftVoter: AddRaftVoterRequest, AddRaftVoterResponse;
    RemoveRaftVoter: RemoveRaftVoterRequest, RemoveRaftVoterResponse;
}

#[test]
fn every_message_agrees_with_the_oracle_in_every_version() {
    // Start the counter at an even and at an odd number, so that each boolean field is tested as
    // both true and false.
    let counted = [cases(100, false), cases(101, false), cases(100, true)];
    let random = (0..32).map(|seed| cases_from(&|| Source::random(seed)));

    let mut apis = BTreeSet::new();
    let mut compared = 0;
    for case in counted.into_iter().chain(random).flatten() {
        let Case { api, version, .. } = case;
        apis.insert(api);
        let name = if api == ApiId::FetchByName { "Fetch" } else { api.name() };
        assert_eq!(format!("{:?}", kp::ApiKey::try_from(api.key()).unwrap()), name);
        assert_eq!((case.round_trip)(&case.frame, version), case.frame, "{api:?} {version}");

        // The oracle reproduces the same bytes, and has each of our values under the same name.
        let theirs = (case.oracle)(&case.frame, version);
        let theirs = theirs.unwrap_or_else(|| panic!("{api:?} {version}"));
        let mut differing = &case.read - &oracle_leaves(&theirs);
        if version < *api.versions().end() || api == ApiId::FindCoordinator {
            // For a field that a version lacks, the oracle may have another default than null.
            // FindCoordinator has lost such a field in its latest version.
            differing.retain(|(_, value)| value != "-1");
        }
        assert_eq!(differing, Leaves::new(), "{api:?} {version}: {theirs}");
        compared += case.read.len();
    }

    assert!(apis.iter().eq(ApiId::ALL), "add the missing one to `cases!`");
    assert!(compared > 40_000, "{compared}");
}

/// A flexible struct ends with the number of its tagged fields. So the test tries a tagged field in
/// place of each zero byte, and the oracle tells which of those places are such numbers.
#[test]
fn an_unknown_tagged_field_is_skipped_in_every_struct() {
    const ONE_FIELD_WITH_TAG_77: &[u8] = b"\x01\x4d\x03new";

    let mut tagged_structs = 0;
    for case in cases(100, false) {
        let Case { api, version, ref frame, .. } = case;
        for position in (4..frame.len()).filter(|position| frame[*position] == 0) {
            let mut tagged = frame.clone();
            tagged.splice(position..=position, ONE_FIELD_WITH_TAG_77.iter().copied());
            hostile::reframe(&mut tagged);

            // Most other places give a malformed frame, for which the oracle may reserve gigabytes.
            let (result, _) = (case.decode.read)(&tagged, version);
            if result.is_err() {
                continue;
            }
            let theirs = (case.oracle)(&tagged, version);
            if theirs.is_some_and(|shown| shown.contains(r#"77: b"new""#)) {
                assert_eq!((case.round_trip)(&tagged, version), *frame, "{api:?} {version}");
                tagged_structs += 1;
            }
        }
    }
    // A struct in which we rejected the field would be missing here. A new message adds more.
    assert!(tagged_structs >= 1_148, "{tagged_structs}");
}

/// The test above does not reach a struct that is itself a tagged field.
#[test]
fn an_unknown_tagged_field_is_skipped_beside_and_within_a_known_one() {
    let unknown = || [(77, b"new"[..].into())].into();
    let diverging = kp::fetch_response::EpochEndOffset::default()
        .with_epoch(3)
        .with_end_offset(9)
        .with_unknown_tagged_fields(unknown());
    let leader = kp::fetch_response::LeaderIdAndEpoch::default()
        .with_leader_epoch(4)
        .with_unknown_tagged_fields(unknown());
    let partition = kp::fetch_response::PartitionData::default()
        .with_diverging_epoch(diverging)
        .with_current_leader(leader)
        .with_unknown_tagged_fields(unknown());
    let mut bytes = Vec::new();
    partition.encode(&mut bytes, LATEST.number).unwrap();

    let read: FetchedPartition<'_> = Reader::new(&bytes, "test").message("test", LATEST).unwrap();
    assert_eq!(read.diverging_epoch, Some(EpochEnd { epoch: Epoch(3), end_offset: Offset(9) }));
    assert_eq!(read.current_leader.leader_epoch, Some(Epoch(4)));
}

#[test]
fn the_default_versions_are_those_of_earlier_releases() {
    // These are Produce, Fetch, ListOffsets, OffsetForLeaderEpoch and AlterPartition.
    let defaults = ApiId::ALL[..5].iter().map(|api| api.version());
    assert_eq!(defaults.collect::<Vec<_>>(), [9, 15, 7, 4, 3]);
}
