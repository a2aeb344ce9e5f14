//! Tests how a topic's settings affect a produced batch, and the `produce` and `consume` commands.

use std::fs;
use std::path::Path;

use klog::server::sync_file;
use klog::storage::log::batch::{self, BatchHeader, NewRecord};
use klog::types::ErrorCode;
use klog::wire;
use tempfile::tempdir;

use crate::support::{ACKS_ALL, PRODUCE_VERSION, TIMEOUT_MS, broker, eventually, with_checksum};

/// Returns the header of the first batch in the log of a topic's partition 0.
fn first_stored(dir: &Path, topic: &str) -> Option<BatchHeader> {
    batch::verify(&fs::read(dir.join(format!("{topic}-0/{:020}.log", 0))).ok()?).ok()
}

/// Builds a batch whose records are compressed with zstd at this level.
pub fn in_zstd(records: &[NewRecord<'_>], level: i32) -> Vec<u8> {
    let plain = batch::build(records).unwrap();
    let (header, body) = plain.split_at(batch::HEADER_BYTES);
    let mut packed = [header, &zstd::bulk::compress(body, level).unwrap()].concat();

    // The header gets the new length, which does not count the 12 bytes up to its own end. The low
    // byte of the attributes gets the number of zstd.
    let length = packed.len() as u32 - 12;
    packed[8..12].copy_from_slice(&length.to_be_bytes());
    packed[22] = 4;
    with_checksum(packed)
}

#[test]
fn lines_come_back_from_a_topic_of_each_codec() {
    let dir = tempdir().unwrap();
    let (broker, client) = broker(dir.path(), "", sync_file);

    // The codecs are in the order of their numbers. The input has a byte order mark, a Windows line
    // end, an empty line and no final line end.
    for (number, codec) in (0..).zip(["uncompressed", "gzip", "snappy", "lz4", "zstd"]) {
        client.run(&format!("topic create {codec} --config compression.type={codec}"));
        client.pipe(&format!("produce {codec}"), "\u{feff}one\r\n\ntwo");
        assert_eq!(client.run(&format!("consume {codec}")), "one\n\ntwo\n");
        assert_eq!(first_stored(dir.path(), codec).unwrap().compression(), number);
    }
    assert_eq!(client.run("consume lz4 --partition 0 --offset 1 --follow --max-messages 1"), "\n");

    // The Java client hashes the key `abc` to 479,470,107, which selects partition 7 of 10.
    client.run("topic alter orders --partitions 10");
    client.pipe("produce orders --key-separator :", "abc:a:b\n");
    assert_eq!(client.run("consume orders --partition 7 --key-separator \\t"), "abc\ta:b\n");

    // A bad line holds back the good line before it, and the error says so.
    let refused = client.try_pipe("produce orders --key-separator :", "abc:c\nno key\n");
    let expected = "klog: line 2 lacks the separator; give it a key; no line is stored\n";
    assert_eq!(String::from_utf8_lossy(&refused.stderr), expected);
    assert_eq!(client.run("consume orders --partition 7"), "a:b\n");
    broker.shut_down().unwrap();
}

#[test]
fn a_retry_is_told_the_append_time_of_its_first_copy() {
    let dir = tempdir().unwrap();
    let (broker, mut client) = broker(dir.path(), "", sync_file);
    let mut batch = batch::build(&[NewRecord::default()]).unwrap();
    let producer_id = 99;
    batch::sign(&mut batch, (producer_id, 0), 0);

    // The test's records have timestamp 0, which this limit rejects.
    client.run("topic alter orders --config message.timestamp.before.max.ms=1000");
    assert_eq!(client.produce(0, "of 1970"), Err(ErrorCode::InvalidTimestamp));

    // With LogAppendTime the limit does not apply. The second round is a retry, and gets the same
    // time as the first.
    for _ in 0..2 {
        client.run("topic alter orders --config message.timestamp.type=LogAppendTime");
        client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &batch);
        let frame = client.receive();

        let stored = first_stored(dir.path(), "orders").unwrap();
        let response: wire::ProduceResponse<'_> =
            wire::decode_versioned_response(&frame, PRODUCE_VERSION).unwrap().1;
        assert!(stored.has_append_time() && stored.max_timestamp > 0);
        assert_eq!(response.topics[0].partitions[0].log_append_time_ms, Some(stored.max_timestamp));
    }
    broker.shut_down().unwrap();
}

#[test]
fn the_cleaner_does_not_inflate_a_batch_of_a_high_level() {
    let dir = tempdir().unwrap();
    let settings = "log.cleanup.policy=compact\nlog.cleaner.backoff.ms=10\nlog.roll.ms=1";
    let (broker, mut client) = broker(dir.path(), settings, sync_file);

    // Only the first two keys are equal, so the cleaner removes one record and compresses the rest
    // again.
    let keys: Vec<_> = (0..2000).map(|n: u64| format!("customer {}", n.max(1).pow(2))).collect();
    let records = keys.iter().map(|key| NewRecord {
        key: Some(key.as_bytes()),
        value: Some(b"v"),
        ..NewRecord::default()
    });
    let records: Vec<_> = records.collect();
    let high_level = 19;
    let default_level = 3;
    let batch = in_zstd(&records, high_level);
    let rest_at_default_level = in_zstd(&records[1..], default_level);

    client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &batch);
    let cleaned = eventually("it is cleaned", || {
        first_stored(dir.path(), "orders").filter(|header| header.records < 2000)
    });

    // The batch may grow by 2 %. At zstd's default level it would grow by more.
    let max_bytes = batch.len() + batch.len() / 50;
    assert!(
        cleaned.bytes as usize <= max_bytes && max_bytes < rest_at_default_level.len(),
        "{cleaned:?}, {max_bytes}"
    );
    broker.shut_down().unwrap();
}
