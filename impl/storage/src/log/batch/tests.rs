//! Tests the batch format with a known vector, with the `kafka-protocol` crate, and on corrupt
//! data.
//!
//! In a batch, bytes 0 to 7 are the base offset, 8 to 11 the length, 12 to 15 the leader epoch, and
//! 17 to 20 the checksum of all that follows.

use kafka_protocol::indexmap::IndexMap;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records as oracle;
use klog_core::types::{Epoch, Offset};

use super::{BatchError, BatchHeader, HEADER_BYTES, NewHeader, NewRecord, build, records};
use super::{checksum, stamp, verify};
use super::{put_varint, take_varint, take_varlong, varint_size};

/// Returns records that cover the edge cases of keys, values and headers.
fn shapes() -> Vec<NewRecord<'static>> {
    const LONG: &[u8] = &[7; 300];
    const HEADERS: [&[NewHeader<'static>]; 3] = [
        &[],
        &[NewHeader { key: b"a", value: None }],
        &[NewHeader { key: b"b", value: Some(b"") }, NewHeader { key: b"c", value: Some(LONG) }],
    ];
    let blobs = [None, Some(b"".as_slice()), Some(b"x"), Some(LONG)];
    let mut all = Vec::new();
    for key in blobs {
        for value in blobs {
            for headers in HEADERS {
                for timestamp in [0, 1_700_000_000_000, -5, i64::MAX] {
                    all.push(NewRecord { key, value, timestamp, headers });
                }
            }
        }
    }
    all
}

/// Groups the records from `shapes` into batches of one, batches of two, and one batch of them all.
fn batches() -> Vec<Vec<NewRecord<'static>>> {
    let shapes = shapes();
    let mut all: Vec<_> = shapes.chunks(1).chain(shapes.chunks(2)).map(<[_]>::to_vec).collect();
    all.push(shapes);
    all
}

/// Whether the oracle can handle the batch. Its timestamp arithmetic may overflow where ours wraps.
fn fits_oracle(batch: &[NewRecord<'_>]) -> bool {
    batch.iter().all(|record| record.timestamp != i64::MAX)
}

fn value(text: &'static str) -> NewRecord<'static> {
    NewRecord { value: Some(text.as_bytes()), ..NewRecord::default() }
}

#[test]
fn the_checksum_is_crc_32c() {
    // The check value of CRC-32/ISCSI, and the four vectors of RFC 3720, B.4.
    assert_eq!(checksum(b"123456789"), 0xe306_9283);
    assert_eq!(checksum(&[0; 32]), 0x8a91_36aa);
    assert_eq!(checksum(&[0xff; 32]), 0x62a8_ab43);
    let up: Vec<u8> = (0..32).collect();
    assert_eq!(checksum(&up), 0x46dd_794e);
    let down: Vec<u8> = (0..32).rev().collect();
    assert_eq!(checksum(&down), 0x113f_db5c);
}

#[test]
fn the_bytes_of_one_small_batch() {
    let bytes = build(&[NewRecord { key: Some(b"k"), timestamp: 5, ..value("v") }]).unwrap();

    let mut expected = vec![0; 8]; // base offset
    expected.extend([0, 0, 0, 58]); // length of the rest
    expected.extend([0xff; 4]); // no leader epoch
    expected.push(2); // magic
    expected.extend(checksum(&bytes[21..]).to_be_bytes());
    expected.extend([0, 0]); // attributes
    expected.extend([0, 0, 0, 0]); // last offset delta
    expected.extend([0, 0, 0, 0, 0, 0, 0, 5]); // base timestamp
    expected.extend([0, 0, 0, 0, 0, 0, 0, 5]); // max timestamp
    expected.extend([0xff; 14]); // no producer id, producer epoch or sequence
    expected.extend([0, 0, 0, 1]); // record count

    // The record has its length, attributes, timestamp delta, offset delta, key, value and header
    // count. A zigzag varint stores the lengths 8 and 1 as 16 and 2.
    expected.extend([16, 0, 0, 0, 2, b'k', 2, b'v', 0]);
    assert_eq!(bytes, expected);
}

#[test]
fn built_batches_round_trip() {
    for batch in batches() {
        let mut bytes = build(&batch).unwrap();
        stamp(&mut bytes, Offset(40), Epoch(3));
        let header = verify(&bytes).unwrap();
        assert_eq!(header.bytes, bytes.len() as u64);
        assert_eq!((header.base_offset, header.leader_epoch), (Offset(40), Some(Epoch(3))));
        assert_eq!(header.next_offset(), Offset(40 + batch.len() as u64));

        let read: Vec<_> = records(&bytes).unwrap().map(Result::unwrap).collect();
        assert_eq!(read.len(), batch.len());
        for (offset, (read, put)) in (40..).zip(read.iter().zip(&batch)) {
            assert_eq!(read.offset, Offset(offset));
            assert_eq!((read.key, read.value), (put.key, put.value));
            assert_eq!(read.timestamp, put.timestamp);
            let headers: Vec<_> =
                read.headers.clone().map(|header| (header.key, header.value)).collect();
            assert_eq!(
                headers,
                put.headers.iter().map(|header| (header.key, header.value)).collect::<Vec<_>>()
            );
        }
    }
}

#[test]
fn the_oracle_reads_what_is_built() {
    for batch in batches().into_iter().filter(|batch| fits_oracle(batch)) {
        let mut bytes = build(&batch).unwrap();
        stamp(&mut bytes, Offset(7), Epoch(2));
        let set = oracle::RecordBatchDecoder::decode(&mut bytes.as_slice()).unwrap();
        assert_eq!(set.records.len(), batch.len());
        for (offset, (read, put)) in (7..).zip(set.records.iter().zip(&batch)) {
            assert_eq!(read.offset, offset);
            assert_eq!(read.partition_leader_epoch, 2);
            assert_eq!((read.producer_id, read.producer_epoch), (-1, -1));
            assert_eq!((read.key.as_deref(), read.value.as_deref()), (put.key, put.value));
            assert_eq!(read.timestamp, put.timestamp);
            let headers = read.headers.iter().map(|(k, v)| (k.as_bytes(), v.as_deref()));
            assert!(headers.eq(put.headers.iter().map(|header| (header.key, header.value))));
        }
    }
}

fn oracle_record(offset: i64, put: &NewRecord<'_>) -> oracle::Record {
    let text = |key: &[u8]| StrBytes::from_string(String::from_utf8(key.to_vec()).unwrap());
    let headers = put
        .headers
        .iter()
        .map(|header| (text(header.key), header.value.map(|v| v.to_vec().into())));
    oracle::Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: 9,
        producer_id: 1234,
        producer_epoch: 5,
        timestamp_type: oracle::TimestampType::Creation,
        offset,
        sequence: 70 + offset as i32,
        timestamp: put.timestamp,
        key: put.key.map(|key| key.to_vec().into()),
        value: put.value.map(|value| value.to_vec().into()),
        headers: headers.collect::<IndexMap<_, _>>(),
    }
}

#[test]
fn the_oracles_batches_decode() {
    let mut seen = 0;
    for batch in batches().into_iter().filter(|batch| fits_oracle(batch)) {
        let put: Vec<_> =
            (0..).zip(&batch).map(|(offset, record)| oracle_record(offset, record)).collect();
        let options =
            oracle::RecordEncodeOptions { version: 2, compression: oracle::Compression::None };
        let mut bytes = Vec::new();
        oracle::RecordBatchEncoder::encode(&mut bytes, &put, &options).unwrap();

        let header = verify(&bytes).unwrap();
        assert_eq!(header.leader_epoch, Some(Epoch(9)));
        assert_eq!((header.producer_id, header.producer_epoch), (1234, 5));
        assert_eq!(header.base_sequence, 70);

        let read: Vec<_> = records(&bytes).unwrap().map(Result::unwrap).collect();
        assert_eq!(read.len(), batch.len());
        for (read, put) in read.iter().zip(&batch) {
            assert_eq!((read.key, read.value), (put.key, put.value));
            assert_eq!(read.timestamp, put.timestamp);
            assert!(
                read.headers.clone().eq(put
                    .headers
                    .iter()
                    .map(|header| super::Header { key: header.key, value: header.value }))
            );
        }
        seen += 1;
    }
    assert!(seen > 100, "{seen} batches");
}

#[test]
fn repeated_header_keys_stay_apart() {
    let headers = [NewHeader { key: b"h", value: Some(b"1") }; 3];
    let bytes = build(&[NewRecord { headers: &headers, ..value("v") }]).unwrap();
    let record = records(&bytes).unwrap().next().unwrap().unwrap();
    assert_eq!(record.headers.count(), 3);
}

#[test]
fn a_stamp_changes_only_what_the_checksum_does_not_cover() {
    let before = build(&[value("a"), value("b")]).unwrap();
    let mut after = before.clone();
    stamp(&mut after, Offset(i64::MAX as u64 - 2), Epoch(i32::MAX));
    let changed = (0..before.len()).filter(|i| before[*i] != after[*i]);
    assert!(changed.clone().all(|i| i < 8 || (12..16).contains(&i)));
    assert!(changed.count() > 0);
    verify(&after).unwrap();
}

#[test]
fn every_flipped_bit_under_the_checksum_and_every_truncation_is_detected() {
    let good = build(&[value("one"), value("two")]).unwrap();
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        let header = verify(&bad);
        match bit / 8 {
            // The checksum does not cover the base offset or the leader epoch. The log checks them,
            // because it knows which values to expect.
            0..8 | 12..16 => {
                let same = |header: BatchHeader| {
                    header.base_offset == Offset(0) && header.leader_epoch.is_none()
                };
                let detected = header.map_or(true, |header| !same(header));
                // Every negative epoch decodes as "no epoch", so a flip in epoch −1 is detected
                // only in the sign bit.
                let is_in_base_offset = bit < 8 * 8;
                let is_sign_of_epoch = bit == 12 * 8 + 7;
                assert_eq!(detected, is_in_base_offset || is_sign_of_epoch, "bit {bit}");
            }
            _ => assert!(header.is_err(), "bit {bit}"),
        }
    }

    for cut in 0..good.len() {
        let need = if cut < HEADER_BYTES { HEADER_BYTES } else { good.len() } as u64;
        assert_eq!(verify(&good[..cut]), Err(BatchError::Short { have: cut as u64, need }));
    }
}

/// Wraps these record bytes in a batch with a valid length and checksum. Its header says that it
/// has `count` records, and that its last offset is `last_delta` after its first.
fn batch_around(records: &[u8], count: i32, last_delta: i32) -> Vec<u8> {
    let mut bytes = build(&[value("")]).unwrap();
    bytes.truncate(HEADER_BYTES);
    bytes.extend_from_slice(records);
    bytes[23..27].copy_from_slice(&last_delta.to_be_bytes());
    bytes[57..61].copy_from_slice(&count.to_be_bytes());
    let length = bytes.len() as i32 - 12;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = checksum(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Decodes every record of a batch, and returns their number or the first error.
fn count_records(bytes: &[u8]) -> Result<usize, BatchError> {
    records(bytes)?.try_fold(0, |n, record| record.map(|_| n + 1))
}

fn varints(numbers: &[i64]) -> Vec<u8> {
    let mut out = Vec::new();
    for number in numbers {
        put_varint(&mut out, *number);
    }
    out
}

fn bad(index: u32, field: &'static str) -> Result<usize, BatchError> {
    Err(BatchError::Record { index, field })
}

/// The fields of one record: length, attributes, timestamp, offset, key, value and headers.
const ONE: [i64; 7] = [6, 0, 0, 0, -1, -1, 0];

#[test]
fn a_good_checksum_does_not_make_a_bad_record_good() {
    const MANY: i64 = i32::MAX as i64;
    assert_eq!(count_records(&batch_around(&varints(&ONE), 1, 0)), Ok(1));
    // Each case is a variation of `ONE`, with the field that the decoder must blame.
    let cases: [(&[i64], _); 11] = [
        (&[1 << 30], bad(0, "length")),
        (&[-1], bad(0, "length")),
        (&[7, 0, 0, 0, -1, -1, 0, 0], bad(0, "length")),
        (&[5, 0, 0, 0, -1, -1, 0], bad(0, "header count")),
        (&[6, 0, 0, 1, -1, -1, 0], bad(0, "offset")),
        (&[6, 0, 0, -1, -1, -1, 0], bad(0, "offset")),
        (&[6, 0, 0, 0, -2, -1, 0], bad(0, "key")),
        (&[6, 0, 0, 0, 9, -1, 0], bad(0, "key")),
        (&[10, 0, 0, 0, -1, -1, MANY], bad(0, "header key")),
        (&[11, 0, 0, 0, -1, -1, MANY, 0], bad(0, "header value")),
        (&[8, 0, 0, 0, -1, -1, 1, -1, -1], bad(0, "header key")),
    ];
    for (bytes, expected) in cases {
        assert_eq!(count_records(&batch_around(&varints(bytes), 1, 0)), expected, "{bytes:?}");
    }
}

#[test]
fn counts_are_checked_against_the_bytes_and_the_offsets() {
    let one = varints(&ONE);
    // Compaction leaves fewer records than offsets.
    assert_eq!(count_records(&batch_around(&one, 1, 5)), Ok(1));
    assert_eq!(count_records(&batch_around(&one, 1, i32::MAX)), Ok(1));

    // Two records must not share an offset, and the bytes must hold exactly the counted records.
    let twice = [one.clone(), one.clone()].concat();
    assert_eq!(count_records(&batch_around(&twice, 2, 1)), bad(1, "offset"));
    let trailing = Err(BatchError::Trailing(one.len() as u64));
    assert_eq!(count_records(&batch_around(&twice, 1, 1)), trailing);
    assert_eq!(count_records(&batch_around(&one, 2, 1)), bad(1, "length"));
    let many = batch_around(&one, i32::MAX, i32::MAX - 1);
    assert_eq!(count_records(&many), bad(1, "length"));

    // The count must lie between 0 and the number of offsets.
    let count = |records, offsets| Err(BatchError::Count { records, offsets });
    assert_eq!(count_records(&batch_around(&one, 2, 0)), count(2, 1));
    assert_eq!(count_records(&batch_around(&one, 0, 0)), trailing);
    assert_eq!(count_records(&batch_around(&[], 0, 4)), Ok(0), "as the cleaner leaves it");
    assert_eq!(count_records(&batch_around(&one, -1, 0)), count(-1, 1));

    // A batch covers at least one offset.
    let base = 0;
    let last_delta = -1;
    let offsets = Err(BatchError::Offsets { base, last_delta });
    assert_eq!(count_records(&batch_around(&one, 1, -1)), offsets);
}

#[test]
fn empty_batches_cannot_be_built_and_compressed_ones_cannot_be_decoded() {
    assert_eq!(build(&[]), Err(BatchError::Size));
    let mut bytes = batch_around(&[], 1, 0);
    let zstd = 4;
    bytes[super::ATTRIBUTES_LOW_BYTE_AT] = zstd;
    assert_eq!(records(&bytes).unwrap_err(), BatchError::Compressed(zstd));
}

proptest::proptest! {
    #[test]
    fn no_bytes_make_a_decoder_panic(
        noise in proptest::collection::vec(proptest::num::u8::ANY, 0..120),
        count in proptest::num::i32::ANY,
    ) {
        let _ = verify(&noise);
        let _ = count_records(&noise);
        let _ = count_records(&batch_around(&noise, count, i32::MAX));
        let _ = count_records(&batch_around(&noise, 3, 2));
    }
}

fn edges() -> impl Iterator<Item = i64> {
    let powers = (0..63).map(|bit| 1_i64 << bit).chain([i64::MAX]);
    powers.flat_map(|p| [p - 1, p, -p, -p - 1]).chain(-300..300).chain([i64::MIN])
}

#[test]
fn varints_of_every_size_round_trip() {
    for value in edges() {
        let mut bytes = Vec::new();
        put_varint(&mut bytes, value);
        assert_eq!(bytes.len(), varint_size(value), "{value}");
        bytes.push(0xff);
        let mut rest = bytes.as_slice();
        assert_eq!(take_varlong(&mut rest), Some(value));
        assert_eq!(rest, [0xff]);
        let narrow = take_varint(&mut bytes.as_slice());
        assert_eq!(narrow, i32::try_from(value).ok(), "{value} as 32 bits");
    }
}

#[test]
fn a_truncated_or_overflowing_varint_is_rejected() {
    for value in edges() {
        let mut bytes = Vec::new();
        put_varint(&mut bytes, value);
        for cut in 0..bytes.len() {
            assert_eq!(take_varlong(&mut &bytes[..cut]), None, "{value} cut at {cut}");
        }
    }
    assert_eq!(take_varlong(&mut [0xff; 10].as_slice()), None, "no end");
    assert_eq!(take_varint(&mut [0xff, 0xff, 0xff, 0xff, 0x10].as_slice()), None, "33 bits");
    let mut wide = [0xff; 10];
    wide[9] = 0x02;
    assert_eq!(take_varlong(&mut wide.as_slice()), None, "65 bits");
}
