//! Malformed input: a decoder returns a message or an error, within its memory bound.

use std::sync::LazyLock;

use klog_core::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset};
use proptest::prelude::*;

use super::every::{Case, cases};
use super::{ID, LATEST, request_frame, response_frame, samples};
use crate::*;

/// The bytes of memory that a decoder may reserve for arrays, per byte of the frame. An element may
/// be larger in memory than its smallest encoding, and arrays nest. The worst case is
/// DescribeConfigs: a 4-byte resource takes 48 bytes of memory, and a 1-byte key in it takes 16.
const MEMORY_PER_BYTE: usize = 32;

/// The result of decoding a frame, and the bytes of memory that were reserved for arrays.
type Read = (Result<(), DecodeError>, usize);

/// How a frame is read, and in which version.
#[derive(Clone, Copy)]
pub struct Decode {
    pub read: fn(&[u8], i16) -> Read,
    pub version: i16,
}

pub fn read_request(frame: &[u8], _version: i16) -> Read {
    let mut reader = match open_frame(frame, "RequestHeader") {
        Ok(reader) => reader,
        Err(error) => return (Err(error), 0),
    };
    let result = read_request_header(&mut reader)
        .and_then(|header| RequestBody::read(&mut reader, header.api, header.version).map(drop));
    let whole = RequestBody::decode(frame).map(drop);
    assert_eq!(whole, result);
    (result, reader.reserved)
}

pub fn read_response<'a, M: ResponseCodec<'a>>(frame: &'a [u8], version: i16) -> Read {
    let version = M::API_ID.encoding(version);
    let mut reader = match read_response_header(frame, M::API_ID.response_header(version)) {
        Ok(response) => response.body,
        Err(error) => return (Err(error), 0),
    };
    let result = reader.message::<M>(M::LABEL, version).map(drop);
    (result, reader.reserved)
}

/// A frame of each message in its oldest and its latest version, and how to read it.
fn frames() -> Vec<(Vec<u8>, Decode)> {
    let is_extreme = |case: &Case| {
        let versions = case.api.versions();
        case.version == *versions.start() || case.version == *versions.end()
    };
    let cases = [cases(100, false), cases(101, true)].into_iter().flatten();
    cases.filter(is_extreme).map(|case| (case.frame, case.decode)).collect()
}

/// Corrects the length prefix of `frame`.
pub fn reframe(frame: &mut [u8]) {
    let length = (frame.len() - 4) as u32;
    frame[..4].copy_from_slice(&length.to_be_bytes());
}

/// Decodes a frame, and checks that the decoder has kept its memory bound, and that an error names
/// a field and a position within the frame.
fn in_bounds(frame: &[u8], decode: Decode) -> Result<(), DecodeError> {
    let (result, reserved) = (decode.read)(frame, decode.version);
    assert!(reserved <= frame.len() * MEMORY_PER_BYTE, "{reserved} of {}", frame.len());
    if let Err(error) = result {
        assert!(error.position <= frame.len(), "{error}");
        assert_ne!(error.field, "");
    }
    result
}

#[test]
fn samples_are_valid() {
    for (frame, decode) in frames() {
        assert_eq!(in_bounds(&frame, decode), Ok(()));
    }
}

#[test]
fn every_truncation_is_an_error() {
    for (frame, decode) in frames() {
        for end in 0..frame.len() {
            // With the original length prefix, the frame is incomplete.
            let mut truncated = frame[..end].to_vec();
            assert!(in_bounds(&truncated, decode).is_err(), "{end} of {frame:?}");
            // Even if the length prefix matches the truncated frame, decoding must fail.
            if end >= 4 {
                reframe(&mut truncated);
                assert!(in_bounds(&truncated, decode).is_err(), "{end} of {frame:?}");
            }
        }
    }
}

#[test]
fn every_trailing_byte_is_an_error_except_in_a_request_for_metadata() {
    for (mut frame, decode) in frames() {
        let is_padded = matches!(RequestBody::decode(&frame), Ok((_, RequestBody::Metadata(_))));
        frame.push(0);
        assert!(in_bounds(&frame, decode).is_err());
        reframe(&mut frame);
        let reason = in_bounds(&frame, decode).err().map(|error| error.reason);
        assert_eq!(reason, (!is_padded).then_some(Reason::TrailingBytes { count: 1 }));
    }
}

#[test]
fn the_arrays_of_a_request_take_no_more_memory_than_its_limit() {
    const FIRST_VERSION_WITH_KEYS: i16 = 4;

    let max_keys = REQUEST_MEMORY_BYTES / size_of::<&str>();
    for (count, is_legal) in [(max_keys, true), (max_keys + 1, false)] {
        let request = FindCoordinatorRequest { key: "", key_type: 0, keys: vec![""; count] };
        let mut frame = Vec::new();
        encode_versioned_request(&mut frame, FIRST_VERSION_WITH_KEYS, ID, None, &request);
        let reason = RequestBody::decode(&frame).err().map(|error| error.reason);
        assert_eq!(reason, (!is_legal).then_some(Reason::OutOfRange { value: count as i64 }));
    }
}

/// Replaces one byte of a frame at a time with each of `values(byte)`, and decodes the result.
fn corrupt(frames: Vec<(Vec<u8>, Decode)>, values: fn(u8) -> Vec<u8>) {
    let mut rejected = 0u64;
    let mut accepted = 0u64;
    for (mut frame, decode) in frames {
        for at in 0..frame.len() {
            let original = frame[at];
            for byte in values(original) {
                frame[at] = byte;
                match in_bounds(&frame, decode) {
                    Ok(()) => accepted += 1,
                    Err(_) => rejected += 1,
                }
            }
            frame[at] = original;
        }
    }
    // The test is vacuous unless many corrupted frames are rejected and many are accepted.
    assert!(rejected > 10_000 && accepted > 10_000, "{rejected} rejected, {accepted} accepted");
}

#[test]
#[ignore = "slow"]
fn every_corruption_of_one_byte_between_brokers_stays_in_bounds() {
    let is_sent =
        |case: &Case| case.api <= ApiId::AlterPartition && case.version == case.api.version();
    let samples = (100..108).flat_map(|count| cases(count, count % 2 == 1));
    let frames = samples.filter(is_sent).map(|case| (case.frame, case.decode));
    corrupt(frames.collect(), |_| (0..=u8::MAX).collect());
}

#[test]
#[ignore = "slow"]
fn every_flipped_bit_and_extreme_byte_stays_in_bounds() {
    corrupt(frames(), |byte| (0..8).map(|bit| byte ^ (1 << bit)).chain([0, 0x7f, 0xff]).collect());
}

/// In bug B109, a decoder allocated gigabytes for a count before it checked the bytes left.
#[test]
#[ignore = "slow"]
fn b109_huge_counts_stay_in_bounds_at_every_position() {
    plant_huge_counts(frames());
}

#[test]
fn huge_counts_stay_in_bounds_in_a_sample_of_the_frames() {
    plant_huge_counts(frames().into_iter().step_by(11).collect());
}

fn plant_huge_counts(frames: Vec<(Vec<u8>, Decode)>) {
    // Each bomb is a huge or overflowing number, as a varint or as a big-endian integer.
    let bombs: [&[u8]; 6] = [
        &[0x03, 0x00, 0x00, 0x03, 0x3c, 0x0c, 0x00, 0xb6],
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0xff, 0xff, 0xff, 0xff, 0x7f],
        &[0x80, 0x80, 0x80, 0x80, 0x80, 0x80],
        &[0x7f, 0xff, 0xff, 0xff],
        &[0xff, 0xff, 0xff, 0xff],
    ];
    for (frame, decode) in frames {
        for at in 0..frame.len() {
            for bomb in bombs {
                // The bomb overwrites a part of the frame, or ends it.
                let mut written = frame.clone();
                written.splice(at..frame.len().min(at + bomb.len()), bomb.iter().copied());
                let _ = in_bounds(&written, decode);
                let mut ended = frame[..at].to_vec();
                ended.extend_from_slice(bomb);
                let _ = in_bounds(&ended, decode);
                // Try both again with a correct length prefix, unless the bomb is in that prefix.
                if at >= 4 {
                    reframe(&mut ended);
                    let _ = in_bounds(&ended, decode);
                    reframe(&mut written);
                    let _ = in_bounds(&written, decode);
                }
            }
        }
    }
}

#[test]
fn each_array_of_four_billion_elements_is_rejected_before_it_is_reserved() {
    fn bomb<'a, T: Codec<'a>>() {
        // The varint `u32::MAX` takes 5 bytes, and is the count plus one. Three bytes follow.
        let bytes: &'static [u8] = &[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0];
        let mut reader = Reader::new(bytes, "bomb");
        let Err(error) = Vec::<T>::read(&mut reader, "array", LATEST) else { panic!("accepted") };
        let needed = u64::from(u32::MAX - 1) * T::min_size(LATEST) as u64;
        assert_eq!(error.reason, Reason::Truncated { needed, left: 3 });
        assert_eq!((error.position, reader.reserved), (5, 0));
    }
    bomb::<FetchTopic>();
    bomb::<FetchPartition>();
    bomb::<ForgottenTopic>();
    bomb::<FetchedTopic>();
    bomb::<FetchedPartition>();
    bomb::<AbortedTransaction>();
    bomb::<ProduceTopic>();
    bomb::<ProducePartition>();
    bomb::<ProducedTopic>();
    bomb::<ProducedPartition>();
    bomb::<RecordError>();
    bomb::<ListTopic>();
    bomb::<ListPartition>();
    bomb::<ListedTopic>();
    bomb::<ListedPartition>();
    bomb::<OffsetForLeaderTopic>();
    bomb::<OffsetForLeaderPartition>();
    bomb::<EpochEndTopic>();
    bomb::<EpochEndOffset>();
    bomb::<AlterTopic>();
    bomb::<AlterPartition>();
    bomb::<IsrMember>();
    bomb::<AlteredTopic>();
    bomb::<AlteredPartition>();
    bomb::<BrokerId>();
    bomb::<i32>();
}

static FRAMES: LazyLock<Vec<(Vec<u8>, Decode)>> = LazyLock::new(frames);

proptest! {
    #[test]
    #[ignore = "slow"]
    fn any_bytes_stay_in_bounds(mut bytes in proptest::collection::vec(any::<u8>(), 4..400)) {
        reframe(&mut bytes);
        for (_, decode) in &*FRAMES {
            let _ = in_bounds(&bytes, *decode);
        }
    }
}

fn fetch_frame(partition: FetchPartition) -> Vec<u8> {
    let topics = vec![FetchTopic { topic_id: TopicId([7; 16]), partitions: vec![partition] }];
    request_frame(&FetchRequest { topics, ..samples::minimal_fetch_request() })
}

#[test]
fn an_error_names_the_message_the_field_and_the_byte() {
    let partition = samples::minimal_fetch_partition();
    let good = fetch_frame(partition);
    let far = FetchPartition { fetch_offset: Offset(i64::MAX as u64), ..partition };
    let other = fetch_frame(far);

    // The two frames first differ where the fetch offset begins. A negative one is no error.
    let at = good.iter().zip(&other).position(|(a, b)| a != b).unwrap();
    let mut frame = good;
    frame[at..at + 8].copy_from_slice(&(-2i64).to_be_bytes());
    assert_eq!(
        RequestBody::decode(&frame),
        RequestBody::decode(&other),
        "a negative offset is in no log"
    );

    // The next field is an epoch, for which a number below -1 is an error.
    let at = at + size_of::<i64>();
    frame[at..at + 4].copy_from_slice(&(-2i32).to_be_bytes());
    assert_eq!(
        RequestBody::decode(&frame).unwrap_err().to_string(),
        format!("FetchRequest: field last_fetched_epoch at byte {at}: -2 is out of range")
    );
}

#[test]
fn a_future_version_and_an_unknown_request_are_rejected_by_name() {
    // The header begins with the API key and the version, which have two bytes each.
    const KEY_LOW_BYTE: usize = 5;
    const VERSION_LOW_BYTE: usize = 7;

    // This is a Fetch (key 1) in version 15. ListOffsets (key 2) has no such version, and Fetch has
    // no version 19.
    let good = fetch_frame(samples::minimal_fetch_partition());
    for (at, added, key, version) in [(KEY_LOW_BYTE, 1, 2, 15), (VERSION_LOW_BYTE, 4, 1, 19)] {
        let mut frame = good.clone();
        frame[at] += added;
        let error = RequestBody::decode(&frame).unwrap_err();
        assert_eq!(error.reason, Reason::UnsupportedApi { key, version });
    }
}

#[test]
fn an_error_code_of_a_later_kafka_costs_no_response() {
    let mut frame = response_frame(&samples::minimal_fetch_response());
    // The error code follows the length prefix, the header and the throttle time.
    let at = 4 + 5 + 4;
    // A known code is kept, and an unknown one becomes -1, which is UNKNOWN_SERVER_ERROR.
    for (sent, read) in [(9_i16, 9), (-1, -1), (109, 109), (999, -1), (i16::MIN, -1)] {
        frame[at..at + 2].copy_from_slice(&sent.to_be_bytes());
        let response = decode_response(&frame).unwrap().body::<FetchResponse>().unwrap();
        assert_eq!(response.error.code(), read);
    }
}

#[test]
fn half_an_epoch_end_is_rejected() {
    let end = Some(EpochEnd { epoch: Epoch(5), end_offset: Offset(6) });
    let partition = EpochEndOffset { error: ErrorCode::None, partition: 0, end };
    let topics = vec![EpochEndTopic { topic: "t", partitions: vec![partition] }];
    let frame = response_frame(&OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics });

    // The epoch and the end offset come last, but for three empty counts of tagged fields: those of
    // the partition, the topic and the response. Set either one to -1.
    let tags_at = frame.len() - 3;
    let offset_at = tags_at - size_of::<i64>();
    let epoch_at = offset_at - size_of::<i32>();
    for half in [epoch_at..offset_at, offset_at..tags_at] {
        let mut frame = frame.clone();
        frame[half].fill(0xff);
        let response = decode_response(&frame).unwrap();
        let error = response.body::<OffsetForLeaderEpochResponse>().unwrap_err();
        assert_eq!(error.reason, Reason::OutOfRange { value: -1 });
    }
}

#[test]
fn a_debugging_consumer_is_not_a_replica() {
    let mut frame =
        request_frame(&OffsetForLeaderEpochRequest { replica_id: None, topics: vec![] });
    // The frame ends with the replica id (4 bytes), the empty topics and the count of tagged
    // fields. The id -1 means a consumer, and -2 a debugging consumer.
    let at = frame.len() - 6;
    for (id, legal) in [(-1i32, true), (-2, true), (-3, false), (i32::MIN, false)] {
        frame[at..at + 4].copy_from_slice(&id.to_be_bytes());
        match RequestBody::decode(&frame) {
            Ok((_, RequestBody::OffsetForLeaderEpoch(request))) => {
                assert!(legal);
                assert_eq!(request.replica_id, None);
            }
            Ok(other) => panic!("{other:?}"),
            Err(error) => {
                assert!(!legal);
                assert_eq!(error.reason, Reason::OutOfRange { value: id.into() });
            }
        }
    }
}

#[test]
fn every_timestamp_is_legal_and_an_isolation_level_must_be_known() {
    let isolation_level = IsolationLevel::ReadUncommitted;
    let request = |timestamp| {
        let partition = ListPartition { partition: 0, current_leader_epoch: None, timestamp };
        let topics = vec![ListTopic { name: "t", partitions: vec![partition] }];
        request_frame(&ListOffsetsRequest { replica_id: None, isolation_level, topics })
    };
    for timestamp in [i64::MIN, -5, -3, LATEST_TIMESTAMP, 0, i64::MAX] {
        let frame = request(timestamp);
        let Ok((_, RequestBody::ListOffsets(read))) = RequestBody::decode(&frame) else { panic!() };
        assert_eq!(read.topics[0].partitions[0].timestamp, timestamp);
    }

    // The isolation level is the byte 0 after the replica id -1. Only 0 and 1 are levels.
    let mut frame = request(EARLIEST_TIMESTAMP);
    let at = frame.windows(5).position(|bytes| bytes == [0xff, 0xff, 0xff, 0xff, 0]).unwrap() + 4;
    frame[at] = 2;
    let error = RequestBody::decode(&frame).unwrap_err();
    assert_eq!((error.position, error.reason), (at, Reason::OutOfRange { value: 2 }));
}

#[test]
fn tagged_fields_keep_their_order_and_their_bounds() {
    let state = ReplicaState { replica_id: Some(BrokerId(2)), replica_epoch: Some(BrokerEpoch(9)) };
    let minimal = samples::minimal_fetch_request();
    let bare = request_frame(&minimal);
    let state =
        request_frame(&FetchRequest { replica_state: state, ..minimal })[bare.len()..].to_vec();
    // `state` holds one tagged field: tag, size and value. The last byte of `bare` is the number of
    // tagged fields, which `read` replaces.
    let read = |tags: &[&[u8]]| {
        let mut frame = bare[..bare.len() - 1].to_vec();
        frame.push(tags.len() as u8);
        frame.extend(tags.concat());
        reframe(&mut frame);
        match RequestBody::decode(&frame) {
            Ok((_, RequestBody::Fetch(request))) => Ok(request.replica_state.replica_id),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error.reason),
        }
    };

    // The replica state has tag 1. The decoder skips the cluster id "c" (tag 0) and tag 9.
    let cluster: &[u8] = &[0, 2, 2, b'c'];
    let unknown: &[u8] = &[9, 1, 1];
    assert_eq!(read(&[&state]), Ok(Some(BrokerId(2))));
    assert_eq!(read(&[cluster, &state, unknown]), Ok(Some(BrokerId(2))));

    // Tags must increase.
    assert_eq!(read(&[&state, cluster]), Err(Reason::TagOrder { tag: 0 }));
    assert_eq!(read(&[&state, &state]), Err(Reason::TagOrder { tag: 1 }));

    // A known field's value must fill its size exactly. The size is its second byte.
    let mut long = state.clone();
    long[1] += 1;
    long.push(0);
    assert_eq!(read(&[&long]), Err(Reason::TrailingBytes { count: 1 }));
    let mut short = state.clone();
    short[1] -= 1;
    short.pop();
    assert!(matches!(read(&[&short]), Err(Reason::Truncated { needed: 1, left: 0 })));

    // The size of an unknown field must not reach beyond the frame.
    assert!(matches!(read(&[&[9, 5]]), Err(Reason::Truncated { needed: 5, left: 0 })));
}

#[test]
fn a_stream_is_split_into_frames_and_an_oversize_one_is_rejected_at_its_prefix() {
    let one = fetch_frame(samples::minimal_fetch_partition());
    let two = response_frame(&samples::minimal_fetch_response());
    let stream = [one.clone(), two.clone()].concat();
    let limit = one.len() as u32;
    let first = next_frame(&stream, limit).unwrap().unwrap();
    assert_eq!((first.frame, first.rest), (&one[..], &two[..]));
    let second = next_frame(first.rest, limit).unwrap().unwrap();
    assert_eq!((second.frame, second.rest), (&two[..], &[][..]));

    // An incomplete frame is no error.
    for end in 0..two.len() {
        assert_eq!(next_frame(&two[..end], limit), Ok(None));
    }

    // The limit applies to the bytes after the prefix, and the prefix alone is enough to fail.
    let body = (one.len() - 4) as u32;
    assert!(next_frame(&one, body).is_ok());
    let error = next_frame(&one[..4], body - 1).unwrap_err();
    let reason = Reason::FrameTooLarge { length: body.into(), limit: (body - 1).into() };
    assert_eq!((error.position, error.reason), (0, reason));

    // A negative length counts as too large, whatever the limit is.
    for prefix in [i32::MIN, -1, i32::MAX] {
        let error = next_frame(&prefix.to_be_bytes(), MAX_FRAME_BYTES).unwrap_err();
        assert!(matches!(error.reason, Reason::FrameTooLarge { .. }));
    }
    assert!(next_frame(&(-1i32).to_be_bytes(), u32::MAX).is_err());
}

#[test]
fn a_buffer_is_reused() {
    let mut buffer = Vec::new();
    encode_response(&mut buffer, ID, &samples::minimal_fetch_response());
    let first = buffer.clone();
    encode_response(&mut buffer, ID, &samples::minimal_fetch_response());
    assert_eq!(buffer, [first.clone(), first].concat());
}
