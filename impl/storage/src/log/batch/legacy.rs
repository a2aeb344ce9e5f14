//! Messages with magic 0 and 1, which Kafka wrote before 0.11. klog reads and stores them, but
//! never creates them.
//!
//! ```text
//! byte  0  offset        i64   of the last message, if this one wraps compressed ones
//!       8  length        i32
//!      12  CRC-32        u32   of all that follows
//!      16  magic         i8
//!      17  attributes    i8
//!      18  timestamp     i64   only with magic 1
//!          key, value          each an i32 length, −1 for null, and the bytes
//! ```

use klog_core::types::Offset;

use super::compression::{LZ4, decompress, with_lz4_checksum};
use super::{BatchError, BatchHeader, LENGTH_END, MAGIC_AT, NewRecord, put_record};

/// Decodes a message's header. For a wrapper of compressed messages this gives only the last
/// offset; [`verify`] finds the first.
pub(super) fn header(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let timestamp_bytes = if bytes[MAGIC_AT] == 1 { 8 } else { 0 };
    // The smallest message has a magic byte, attributes, any timestamp, and two lengths.
    let min_bytes = MAGIC_AT + 2 + timestamp_bytes + 8;
    if bytes.len() < min_bytes {
        return Err(BatchError::Short { have: bytes.len() as u64, need: min_bytes as u64 });
    }

    // Reads a big-endian number. Starting with all ones for a negative one extends its sign.
    let signed_at = |position: usize, length: usize| {
        let sign = i64::from(bytes[position] as i8) >> 8;
        bytes[position..position + length]
            .iter()
            .fold(sign, |sum, byte| sum << 8 | i64::from(*byte))
    };
    let base = signed_at(0, 8);
    let length = signed_at(8, 4);
    if length < (min_bytes - LENGTH_END) as i64 {
        return Err(BatchError::Length(length as i32));
    }
    if base < 0 || base == i64::MAX {
        return Err(BatchError::Offsets { base, last_delta: 0 });
    }

    let timestamp = if timestamp_bytes == 0 { -1 } else { signed_at(18, 8) };
    Ok(BatchHeader {
        base_offset: Offset(base as u64),
        bytes: LENGTH_END as u64 + length as u64,
        leader_epoch: None,
        crc: signed_at(12, 4) as u32,
        // The low four bits are the codec and the timestamp type, as with magic 2.
        attributes: i16::from(bytes[17] & 0x0f),
        last_offset_delta: 0,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        records: 1,
    })
}

/// Verifies the single message in `bytes`. Returns `header`, completed with the fields that are
/// known only after decoding the message.
pub(super) fn verify(bytes: &[u8], header: BatchHeader) -> Result<BatchHeader, BatchError> {
    let computed = crc_fast::crc32_iso_hdlc(&bytes[MAGIC_AT..]);
    if computed != header.crc {
        return Err(BatchError::Crc { stored: header.crc, computed });
    }
    convert(bytes, header, &mut Vec::new())
}

/// Converts one message to magic 2 records, appends them to `out`, and returns their header.
pub(super) fn convert(
    bytes: &[u8],
    outer: BatchHeader,
    out: &mut Vec<u8>,
) -> Result<BatchHeader, BatchError> {
    let bad_field = |field| BatchError::Record { index: 0, field };
    // A compressed message is a wrapper, whose value is a sequence of further messages.
    let decompressed;
    let mut messages = bytes;
    if outer.compression() != 0 {
        let (_, value) = key_and_value(bytes).ok_or(bad_field("value"))?;
        let packed = value.ok_or(bad_field("value"))?;
        // With magic 0, Kafka wrote a wrong checksum into the header of an lz4 frame (KIP-57).
        let is_misframed = bytes[MAGIC_AT] == 0 && outer.compression() == LZ4;
        let repaired = if is_misframed { with_lz4_checksum(packed) } else { None };
        let packed = repaired.as_deref().unwrap_or(packed);
        decompressed = decompress(outer.compression(), packed, super::MAX_UNPACKED_BYTES)
            .or(Err(bad_field("compression")))?;
        messages = &decompressed;
    }

    // Inner offsets are absolute with magic 0 and relative with magic 1; only their differences
    // matter.
    let mut first_offset = None;
    let mut last_delta = 0;
    let mut records = 0;
    while !messages.is_empty() {
        let is_legacy = messages.get(MAGIC_AT).is_some_and(|magic| *magic < 2);
        if !is_legacy {
            return Err(bad_field("magic"));
        }
        let inner_header = header(messages)?;
        let (message, later) =
            messages.split_at_checked(inner_header.bytes as usize).ok_or(bad_field("length"))?;
        let (key, value) = key_and_value(message).ok_or(bad_field("length"))?;

        // Each message becomes a record whose offset is relative to the first message's. The
        // offsets must increase, and may have gaps where the log was compacted.
        let first = *first_offset.get_or_insert(inner_header.base_offset.0);
        let delta = inner_header.base_offset.0.checked_sub(first);
        last_delta = match delta.and_then(|delta| i32::try_from(delta).ok()) {
            Some(delta) if records == 0 || delta > last_delta => delta,
            _ => return Err(bad_field("offset")),
        };

        let time_delta = inner_header.max_timestamp.wrapping_sub(outer.base_timestamp);
        let record = NewRecord { key, value, ..NewRecord::default() };
        put_record(out, last_delta.into(), time_delta, &record);
        records += 1;
        messages = later;
    }

    // The outer header has the offset of the last message.
    let base = outer.base_offset.0.checked_sub(last_delta as u64).filter(|_| records > 0);
    let base_offset = Offset(base.ok_or(bad_field("offset"))?);
    Ok(BatchHeader { base_offset, last_offset_delta: last_delta as u32, records, ..outer })
}

type Blob<'a> = Option<&'a [u8]>;

/// Returns a message's key and value, or `None` unless they fill the message exactly.
fn key_and_value(message: &[u8]) -> Option<(Blob<'_>, Blob<'_>)> {
    let key_at = if message[MAGIC_AT] == 1 { 26 } else { 18 };
    let mut rest = message.get(key_at..)?;
    let mut take_blob = || {
        let (length, after) = rest.split_first_chunk()?;
        let length = i32::from_be_bytes(*length);
        let (blob, after) = after.split_at_checked(length.max(0) as usize)?;
        rest = after;
        Some((length >= 0).then_some(blob))
    };

    let key = take_blob()?;
    let value = take_blob()?;
    rest.is_empty().then_some((key, value))
}
