//! A node's compatibility with Kafka's error codes, API versions, compacted logs and markers.
//!
//! The helpers come from the parent module. `pair` returns a leader, its follower, and the
//! follower's first fetch. `receive` delivers a frame to a node and returns what the node sends,
//! and `single_frame` unwraps that. `produced_one` returns the error and base offset of a produce
//! response.

use std::io::Write as _;

use super::*;
use crate::storage::log::batch::HEADER_BYTES;

/// The position in a batch of the low byte of its attributes, which has the codec and the flags.
const ATTRIBUTES: usize = 22;

/// Applies `change` to a batch, and fixes its length and checksum.
fn changed(mut bytes: Vec<u8>, change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    change(&mut bytes);
    // The length is at byte 8, and counts what follows it. The checksum is at byte 17, and covers
    // what follows it.
    let length = (bytes.len() - 12) as i32;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc_fast::crc32_iscsi(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn at_time(timestamp: i64) -> Vec<u8> {
    batch::build(&[NewRecord { timestamp, ..NewRecord::default() }]).unwrap()
}

fn gzipped(bytes: Vec<u8>) -> Vec<u8> {
    changed(bytes, |bytes| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&bytes.split_off(HEADER_BYTES)).unwrap();
        bytes.extend(encoder.finish().unwrap());
        bytes[ATTRIBUTES] |= 1;
    })
}

#[test]
fn a_batch_is_rejected_with_the_code_that_kafka_gives() {
    let with = |change: fn(&mut Vec<u8>)| changed(batch("x"), change);
    let hour = 3_600_000;

    // Code 10 is MESSAGE_TOO_LARGE, 32 is INVALID_TIMESTAMP, and 87 is INVALID_RECORD. In a batch,
    // the last offset delta ends with byte 26, and bytes 43 to 50 are the producer id.
    for (what, bytes, code) in [
        ("the largest", batch(&"x".repeat(1_048_000)), 0),
        ("gzip", gzipped(batch("x")), 0),
        ("an hour ahead", at_time(NOW + hour), 0),
        ("too large", batch(&"x".repeat(1_048_588)), 10),
        ("too far ahead", at_time(NOW + hour + 1), 32),
        ("too far ahead, in gzip", gzipped(at_time(NOW + hour + 1)), 32),
        ("LogAppendTime", with(|bytes| bytes[ATTRIBUTES] |= 0x08), 32),
        ("transactional", with(|bytes| bytes[ATTRIBUTES] |= 0x10), 87),
        ("control", with(|bytes| bytes[ATTRIBUTES] |= 0x20), 87),
        ("a producer id", with(|bytes| bytes[43..51].fill(0)), 87),
        ("one record for two offsets", with(|bytes| bytes[26] = 1), 87),
        ("codec 5", with(|bytes| bytes[ATTRIBUTES] |= 5), 87),
        ("not gzip", with(|bytes| bytes[ATTRIBUTES] |= 1), 87),
        ("not snappy", with(|bytes| bytes[ATTRIBUTES] |= 2), 87),
        ("not lz4", with(|bytes| bytes[ATTRIBUTES] |= 3), 87),
        ("not zstd", with(|bytes| bytes[ATTRIBUTES] |= 4), 87),
    ] {
        let ([mut leader, _], _) = pair();
        let frame = produce_frame(1, &[("orders", 0, &bytes)]);
        let (error, _) = produced_one(receive(&mut leader, CLIENT, Direction::Request, &frame));

        let expected_leo = u64::from(code == 0);
        assert_eq!(error.code(), code, "{what}");
        assert_eq!(leader.log().leo().0, expected_leo, "{what}");
    }
}

#[test]
fn neither_a_batch_nor_the_answer_to_a_fetch_is_larger_than_a_segment() {
    let log = LogConfig { segment_bytes: 100, ..LogConfig::default() };
    let (mut leader, _) =
        Node::open(FaultyDisk::default(), NodeConfig { log, ..config(1) }).unwrap();
    leader.metadata(image(1, 0, 0), NOW, &mut Vec::new());
    assert_eq!(produced_one(produce(&mut leader, 1, &"x".repeat(32))).0, ErrorCode::None);
    let refused = produced_one(produce(&mut leader, 1, &"x".repeat(33)));
    assert_eq!(refused.0, ErrorCode::RecordListTooLarge);

    produce(&mut leader, 1, "y");
    let (_, fetch) = pair();
    let out = receive(&mut leader, Peer::Broker(BrokerId(2)), Direction::Request, &fetch);
    let frame = single_frame(out, Peer::Broker(BrokerId(2)), Direction::Response);
    let (_, response): (_, wire::FetchResponse<'_>) =
        wire::decode_versioned_response(&frame, 15).unwrap();
    assert_eq!(response.topics[0].partitions[0].records.map(<[u8]>::len), Some(100));
}

const LEADER: Peer = Peer::Broker(BrokerId(1));

/// Builds the response that a Kafka leader sends to this fetch. If the response has an error, its
/// offsets are undefined.
fn fetched(fetch: &[u8], error: ErrorCode, start: u64, records: &[u8]) -> Vec<u8> {
    let offset = |offset| Some(Offset(offset)).filter(|_| error == ErrorCode::None);
    let partitions = vec![wire::FetchedPartition {
        partition: 0,
        error,
        high_watermark: offset(100),
        last_stable_offset: offset(100),
        log_start_offset: offset(start),
        aborted_transactions: None,
        preferred_read_replica: None,
        records: Some(records),
        diverging_epoch: None,
        current_leader: wire::CurrentLeader::default(),
    }];
    let topics = vec![wire::FetchedTopic { topic_id: TOPIC, partitions }];
    let response =
        wire::FetchResponse { throttle_time_ms: 0, error: ErrorCode::None, session_id: 0, topics };
    let mut frame = Vec::new();
    wire::encode_response(
        &mut frame,
        wire::RequestBody::decode(fetch).unwrap().0.correlation_id,
        &response,
    );
    frame
}

/// Delivers the leader's response to the follower, and returns the follower's next request.
fn respond(follower: &mut TestNode, frame: &[u8]) -> Vec<u8> {
    single_frame(receive(follower, LEADER, Direction::Response, frame), LEADER, Direction::Request)
}

fn fetch_in(frame: &[u8]) -> FetchRequest<'_> {
    let (_, wire::RequestBody::Fetch(fetch)) = wire::RequestBody::decode(frame).unwrap() else {
        panic!()
    };
    fetch
}

fn stamped(mut bytes: Vec<u8>, base: u64) -> Vec<u8> {
    batch::stamp(&mut bytes, Offset(base), Epoch(0));
    bytes
}

#[test]
fn a_follower_copies_a_compacted_log_and_opens_it_again() {
    let ([_, mut follower], fetch) = pair();
    let emptied = changed(batch("x"), |bytes| {
        bytes.truncate(HEADER_BYTES);
        // The header ends with the record count.
        bytes[57..].fill(0);
    });
    let records = [stamped(batch("a"), 35), stamped(emptied, 40), stamped(batch("b"), 90)].concat();
    let next = respond(&mut follower, &fetched(&fetch, ErrorCode::None, 0, &records));
    assert_eq!(fetch_in(&next).topics[0].partitions[0].fetch_offset, Offset(91));

    let (follower, _) = Node::open(follower.into_disk(), config(2)).unwrap();
    assert_eq!(follower.log().read(Offset(0), Offset(91), u32::MAX).unwrap(), records);
}

#[test]
fn a_follower_below_the_log_start_asks_where_that_is() {
    let ([mut leader, mut follower], fetch) = pair();
    let question = respond(&mut follower, &fetched(&fetch, ErrorCode::OffsetOutOfRange, 0, &[]));
    assert_eq!(wire::RequestBody::decode(&question).unwrap().0.api, wire::ApiId::ListOffsets);

    let mut lost = follower.clone();
    let mut out = Vec::new();
    lost.disconnected(LEADER, NOW, &mut out);
    fetch_in(&single_frame(out, LEADER, Direction::Request));

    let mut log = Log::open(FaultyDisk::default(), LogConfig::default()).unwrap().0;
    log.truncate_fully(Offset(70)).unwrap();
    leader = Node::with_log(log, leader.config().clone(), None);
    leader.metadata(image(1, 0, 0), NOW, &mut Vec::new());
    let two = Peer::Broker(BrokerId(2));
    let answer = single_frame(
        receive(&mut leader, two, Direction::Request, &question),
        two,
        Direction::Response,
    );
    let next = respond(&mut follower, &answer);
    assert_eq!(fetch_in(&next).topics[0].partitions[0].fetch_offset, Offset(70));
}

#[test]
fn bytes_without_a_whole_batch_are_an_error() {
    let ([_, mut follower], fetch) = pair();
    let whole = stamped(batch("x"), 0);
    for length in 1..whole.len() {
        let frame = fetched(&fetch, ErrorCode::None, 0, &whole[..length]);
        let mut out = Vec::new();
        let result = follower.clone().receive(LEADER, Direction::Response, &frame, NOW, &mut out);
        assert!(matches!(result, Err(NodeError::CorruptBatch { position: 0, .. })), "{length}");
    }

    respond(
        &mut follower,
        &fetched(&fetch, ErrorCode::None, 0, &[&whole[..], &whole[..30]].concat()),
    );
    assert_eq!(follower.log().leo(), Offset(1));
}

#[test]
fn each_version_of_a_fetch_is_served_and_the_debugger_reads_what_is_committed() {
    let ([mut leader, _], fetch) = pair();
    produce(&mut leader, 1, "x");
    for version in 15..=18 {
        // The record is not committed, so only the follower (2) gets it, and neither a consumer nor
        // the debugging id (-2). Error 3 is UNKNOWN_TOPIC_OR_PARTITION.
        for (id, partition, error, has_records) in [
            (None, 0, 0, false),
            (Some(-2), 0, 0, false),
            (Some(2), 0, 0, true),
            (None, 1, 3, false),
        ] {
            let mut request = fetch_in(&fetch);
            let mut frame = Vec::new();
            request.replica_state.replica_id = id.map(BrokerId);
            request.topics[0].partitions[0].partition = partition;
            wire::encode_versioned_request(&mut frame, version, CorrelationId(1), None, &request);

            let out = receive(&mut leader, CLIENT, Direction::Request, &frame);
            let frame = single_frame(out, CLIENT, Direction::Response);
            let (_, response): (_, wire::FetchResponse<'_>) =
                wire::decode_versioned_response(&frame, version).unwrap();
            let got = &response.topics[0].partitions[0];
            assert_eq!(
                (got.error.code(), got.records != Some(&[])),
                (error, has_records),
                "{id:?}"
            );
        }
    }
}

#[test]
fn a_clean_shutdown_is_believed_only_if_the_log_bears_it_out() {
    const SEGMENT: &str = "00000000000000000000.log";
    let ([mut leader, _], _) = pair();
    // Neither record is committed, so the high watermark cannot reveal their loss.
    produce(&mut leader, 1, "a");
    produce(&mut leader, 1, "b");
    let disk = leader.shut_down().unwrap();
    assert_eq!(take_clean_shutdown(&mut disk.clone()).unwrap(), Some(BrokerEpoch(11)));

    for length in 0..disk.len(SEGMENT).unwrap().unwrap() {
        let mut disk = disk.clone();
        disk.truncate(SEGMENT, length).unwrap();
        assert_eq!(take_clean_shutdown(&mut disk).unwrap(), None, "{length} bytes");
    }

    let mut longer = disk.clone();
    longer.append(SEGMENT, &[7; 20]).unwrap();
    assert_eq!(take_clean_shutdown(&mut longer).unwrap(), None);

    let mut gone = disk;
    gone.remove(SEGMENT).unwrap();
    assert_eq!(take_clean_shutdown(&mut gone).unwrap(), None);
}

#[test]
fn the_end_of_one_flush_says_nothing_of_a_later_one() {
    let ([mut leader, _], _) = pair();
    produce(&mut leader, 1, "a");
    let first = leader.start_flush().unwrap();
    produce(&mut leader, 1, "b");
    let second = leader.start_flush().unwrap();

    let mut unnamed = leader.clone();
    unnamed.end_flush(Ok(()), &mut Vec::new());
    assert_eq!(unnamed.log().flushed(), Offset(1));

    leader.finish_flush(first, Ok(()), &mut Vec::new());
    assert_eq!(leader.log().flushed(), Offset(1));
    leader.finish_flush(second, Ok(()), &mut Vec::new());
    assert_eq!(leader.log().flushed(), Offset(2));
}

#[test]
fn a_topic_id_is_written_as_kafka_writes_it() {
    let id = TopicId(std::array::from_fn(|at| 0xf0 + at as u8));
    assert_eq!(id.to_string(), "8PHy8_T19vf4-fr7_P3-_w");
    assert_eq!(TopicId::parse(&id.to_string()), Some(id));
}
