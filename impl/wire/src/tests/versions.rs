//! Compares messages that have several versions with the oracle. Covers fields that only some
//! versions have, defaults, non-flexible encodings and long tagged fields.

use kafka_protocol::messages as kp;
use kafka_protocol::protocol::{Encodable, StrBytes};

use crate::Reason;
use crate::codec::{Codec, Decoded, Reader, TopicId, Version, write_tagged_field, write_varint};
use crate::schema::{ApiSpec, ascending, codec, field_default, structs};

const METADATA: ApiSpec = ApiSpec { key: 3, min: 1, max: 12, default: 1, first_flexible: 9 };
const API_VERSIONS: ApiSpec = ApiSpec { key: 18, min: 0, max: 3, default: 0, first_flexible: 3 };

structs! {
    METADATA;
    struct MetadataRequest<'a> {
        [0..] topics: Option<Vec<MetadataTopic<'a>>>,
        [4..] allow_auto_topic_creation: bool = true,
        [8..=10] include_cluster_authorized_operations: bool = false,
        [8..] include_topic_authorized_operations: bool = false,
    }
    struct MetadataTopic<'a> {
        [10..] topic_id: TopicId = TopicId::default(),
        [0..] name: Option<&'a str>,
    }
}

structs! {
    API_VERSIONS;
    struct ApiVersionsResponse<'a> {
        [0..] error_code: i16,
        [0..] api_keys: Vec<ApiVersion>,
        [1..] throttle_time_ms: i32 = 0,
    } tagged {
        [3..] tag 0 supported_features: Vec<Feature<'a>> = Vec::new(),
        [3..] tag 1 finalized_features_epoch: i64 = -1,
    }
    struct ApiVersion {
        [0..] api_key: i16,
        [0..] min_version: i16,
        [0..] max_version: i16,
    }
    struct Feature<'a> {
        [3..] name: &'a str = "",
        [3..] min_version: i16 = 0,
        [3..] max_version: i16 = 0,
    }
}

/// Asserts that both messages encode to the same bytes, and returns those bytes.
fn encode<'a, M: Codec<'a>>(ours: &M, theirs: &impl Encodable, version: Version) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut expected = Vec::new();
    M::write(ours, &mut bytes, version);
    theirs.encode(&mut expected, version.number).unwrap();
    assert_eq!(bytes, expected, "{version:?}");
    bytes
}

fn decode<'a, M: Codec<'a>>(bytes: &'a [u8], version: Version) -> Decoded<M> {
    Reader::new(bytes, "test").message("test", version)
}

#[test]
fn a_field_is_omitted_outside_its_versions_and_decodes_as_its_default() {
    for number in METADATA.min..=METADATA.max {
        for names in [None, Some(["orders", ""])] {
            let topic = |name| MetadataTopic { topic_id: TopicId::default(), name: Some(name) };
            let sent = MetadataRequest {
                topics: names.map(|names| names.map(topic).to_vec()),
                allow_auto_topic_creation: false,
                include_cluster_authorized_operations: true,
                include_topic_authorized_operations: false,
            };

            // What arrives is the sent value if the version has the field, and else the default.
            let create = number < 4;
            let include = (8..=10).contains(&number);
            let topic = |name| {
                kp::metadata_request::MetadataRequestTopic::default()
                    .with_name(Some(StrBytes::from_static_str(name).into()))
            };
            let theirs = kp::MetadataRequest::default()
                .with_topics(names.map(|names| names.map(topic).to_vec()))
                .with_allow_auto_topic_creation(create)
                .with_include_cluster_authorized_operations(include);

            let version = METADATA.version(number);
            let bytes = encode(&sent, &theirs, version);
            let received = MetadataRequest {
                allow_auto_topic_creation: create,
                include_cluster_authorized_operations: include,
                ..sent
            };
            assert_eq!(decode(&bytes, version), Ok(received));
            assert_eq!(bytes.len() == MetadataRequest::min_size(version), names.is_none());
        }
    }
}

#[test]
fn tagged_fields_of_any_size_are_sent_in_flexible_versions_only() {
    // The size of the tagged field is a varint, which grows by a byte at 128 and at 16,384.
    for length in (115..130).chain(16_370..16_390) {
        let name = "x".repeat(length);
        let sent = ApiVersionsResponse {
            error_code: 0,
            api_keys: Vec::new(),
            throttle_time_ms: 0,
            supported_features: vec![Feature { name: &name, min_version: 0, max_version: 0 }],
            finalized_features_epoch: 7,
        };
        let feature = kp::api_versions_response::SupportedFeatureKey::default()
            .with_name(StrBytes::from_string(name.clone()));
        let theirs = kp::ApiVersionsResponse::default()
            .with_supported_features(vec![feature])
            .with_finalized_features_epoch(7);
        for version in (0..=3).map(|number| API_VERSIONS.version(number)) {
            let bytes = encode(&sent, &theirs, version);
            let received: ApiVersionsResponse<'_> = decode(&bytes, version).unwrap();
            assert_eq!(received == sent, version.flexible);
        }
    }
}

#[test]
fn a_non_flexible_count_is_checked_before_it_is_reserved() {
    let reason = |count: i32| {
        decode::<MetadataRequest>(&count.to_be_bytes(), METADATA.version(1)).unwrap_err().reason
    };
    // In version 1, each topic takes at least the 2 bytes of its name's length.
    assert_eq!(reason(i32::MAX), Reason::Truncated { needed: 2 * i32::MAX as u64, left: 0 });
    assert_eq!(reason(-2), Reason::OutOfRange { value: -2 });
}
