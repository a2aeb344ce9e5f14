//! Kafka's record batch, version 2, byte for byte.
//!
//! ```text
//! byte  0  base offset         i64   ┐
//!       8  length of the rest  i32   │ outside the checksum: a broker stamps the offset and
//!      12  leader epoch        i32   │ the epoch without reading the records
//!      16  magic = 2           i8    │
//!      17  CRC-32C             u32   ┘
//!      21  attributes          i16   ┐
//!      23  last offset delta   i32   │
//!      27  base timestamp      i64   │
//!      35  max timestamp       i64   │
//!      43  producer id         i64   │ under the checksum
//!      51  producer epoch      i16   │
//!      53  base sequence       i32   │
//!      57  record count        i32   │
//!      61  records                   ┘
//! ```
//!
//! A client's batch normally passes through as bytes. The log cleaner re-encodes a batch, and may
//! remove some or all of its records. The older formats are in `legacy.rs`.

mod compression;
mod legacy;
#[cfg(test)]
mod tests;

pub use compression::{CODECS, MAX_UNPACKED_BYTES};

use std::borrow::Cow;
use std::ops::Range;

use klog_core::types::{Epoch, Offset};

/// Bytes of a batch before its first record.
pub const HEADER_BYTES: usize = 61;
/// The size of a batch's base offset and length field. The length field counts the bytes after
/// these two.
pub(super) const LENGTH_END: usize = 12;
/// Where the checksummed part begins.
const CRC_END: usize = 21;
const MAGIC: i8 = 2;
/// The position of the magic byte, which is the same in every format.
pub(super) const MAGIC_AT: usize = 16;

// The bits of a batch's attributes. All are in the low byte.
const ATTRIBUTES_LOW_BYTE_AT: usize = 22;
const CODEC_BITS: u8 = 0x07;
const APPEND_TIME_BIT: u8 = 0x08;
const TRANSACTIONAL_BIT: u8 = 0x10;
const CONTROL_BIT: u8 = 0x20;
const DELETE_HORIZON_BIT: u8 = 0x40;

/// What is wrong with the bytes of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[expect(missing_docs, reason = "the names say it")]
pub enum BatchError {
    /// The bytes end inside the batch.
    #[error("{need} bytes of a record batch, found {have}")]
    Short { have: u64, need: u64 },
    /// The length field is smaller than a header.
    #[error("a batch length of at least 49, found {0}")]
    Length(i32),
    /// The magic byte is unknown, or a producer sent an old message format.
    #[error("magic 2, found {0}")]
    Magic(i8),
    /// The checksum does not match.
    #[error("CRC-32C {computed:#010x} of the bytes, found {stored:#010x}")]
    Crc {
        /// The checksum stored in the batch.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// The base offset or the last offset delta is negative, or their sum is too big.
    #[error("offsets that are not negative, found base {base} and last delta {last_delta}")]
    Offsets { base: i64, last_delta: i32 },
    /// The record count does not fit the number of offsets.
    #[error("1 to {offsets} records, found {records}")]
    Count {
        /// The record count of the header.
        records: i32,
        /// The number of offsets that the batch covers.
        offsets: i64,
    },
    /// A record is not well-formed.
    #[error("a well-formed record number {index}, found a bad {field}")]
    Record {
        /// Number of the record in its batch, from 0.
        index: u32,
        /// The field that is wrong.
        field: &'static str,
    },
    /// Extra bytes follow the last record, or follow a batch that should be the only one.
    #[error("the end, found {0} more bytes")]
    Trailing(u64),
    /// The records are compressed; [`unpack`] decodes them.
    #[error("records without compression, found compression codec {0}")]
    Compressed(u8),
    /// The batch being built is empty, or is too big for its length field.
    #[error("1 record or more and less than 2 GiB in one batch")]
    Size,
}

/// A batch header whose magic, length, offsets and count have been validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Bytes of the whole batch, its header included.
    pub bytes: u64,
    /// Epoch of the leader that appended it; `None` (−1) before a broker stamped it.
    pub leader_epoch: Option<Epoch>,
    /// CRC-32C as written.
    pub crc: u32,
    /// Attribute bits (compression, timestamp type, transactional, control).
    pub attributes: i16,
    /// Offset of the last record, relative to the first.
    pub last_offset_delta: u32,
    /// The time in milliseconds that the records' timestamps are relative to.
    pub base_timestamp: i64,
    /// The largest timestamp in the batch, in milliseconds.
    pub max_timestamp: i64,
    /// The producer id, or −1 without idempotence.
    pub producer_id: i64,
    /// The producer epoch, or −1 without idempotence.
    pub producer_epoch: i16,
    /// The sequence number of the first record, or −1 without idempotence.
    pub base_sequence: i32,
    /// The number of records. After compaction it can be less than the number of offsets, or zero.
    pub records: u32,
}

impl BatchHeader {
    /// Offset after the last record (exclusive end).
    pub fn next_offset(&self) -> Offset {
        Offset(self.base_offset.0 + u64::from(self.last_offset_delta) + 1)
    }

    /// Compression codec, 0 for none.
    pub fn compression(&self) -> u8 {
        self.attributes as u8 & CODEC_BITS
    }

    /// Whether the timestamp type is `LogAppendTime`, so that all records have the broker's
    /// timestamp.
    pub fn has_append_time(&self) -> bool {
        self.attributes as u8 & APPEND_TIME_BIT != 0
    }

    /// Whether the batch is part of a transaction, or ends one.
    pub fn is_transactional(&self) -> bool {
        self.attributes as u8 & TRANSACTIONAL_BIT != 0
    }

    /// Whether the batch holds control records, which brokers write and applications never see.
    pub fn is_control(&self) -> bool {
        self.attributes as u8 & CONTROL_BIT != 0
    }

    /// When the log cleaner may remove the batch's tombstones or transaction marker (KIP-534).
    pub fn delete_horizon(&self) -> Option<i64> {
        (self.attributes as u8 & DELETE_HORIZON_BIT != 0).then_some(self.base_timestamp)
    }

    /// Returns the producer's sequence number for the record at `offset`, or −1 without
    /// idempotence. Sequence numbers wrap from `i32::MAX` to 0.
    pub fn sequence(&self, offset: Offset) -> i32 {
        let delta = (offset.0 - self.base_offset.0) as i32;
        if self.base_sequence < 0 { -1 } else { self.base_sequence.wrapping_add(delta) & i32::MAX }
    }

    /// Decodes the header at the front of `bytes`. The rest of the batch may be missing; the caller
    /// checks that against [`bytes`](Self::bytes). For a compressed batch with magic 0 or 1, only
    /// [`verify`] returns the correct base offset and record count.
    pub fn decode(bytes: &[u8]) -> Result<Self, BatchError> {
        if is_legacy(bytes) {
            return legacy::header(bytes);
        }
        let Some(head) = bytes.first_chunk::<HEADER_BYTES>() else {
            return Err(BatchError::Short { have: bytes.len() as u64, need: HEADER_BYTES as u64 });
        };

        let magic = head[MAGIC_AT] as i8;
        if magic != MAGIC {
            return Err(BatchError::Magic(magic));
        }

        // The byte positions here and below are those in the table at the top of this file. The
        // length field counts the bytes after itself, so it covers at least the rest of the header.
        let length = i32_at(head, 8);
        if length < (HEADER_BYTES - LENGTH_END) as i32 {
            return Err(BatchError::Length(length));
        }

        let base = i64_at(head, 0);
        let last_delta = i32_at(head, 23);
        if base < 0 || last_delta < 0 || base.checked_add(i64::from(last_delta) + 1).is_none() {
            return Err(BatchError::Offsets { base, last_delta });
        }

        // Compaction can leave fewer records than offsets, even none, but never more.
        let records = i32_at(head, 57);
        let offsets = i64::from(last_delta) + 1;
        if records < 0 || i64::from(records) > offsets {
            return Err(BatchError::Count { records, offsets });
        }

        let epoch = i32_at(head, 12);
        Ok(Self {
            base_offset: Offset(base as u64),
            bytes: LENGTH_END as u64 + length as u64,
            leader_epoch: (epoch >= 0).then_some(Epoch(epoch)),
            crc: i32_at(head, 17) as u32,
            attributes: i16_at(head, 21),
            last_offset_delta: last_delta as u32,
            base_timestamp: i64_at(head, 27),
            max_timestamp: i64_at(head, 35),
            producer_id: i64_at(head, 43),
            producer_epoch: i16_at(head, 51),
            base_sequence: i32_at(head, 53),
            records: records as u32,
        })
    }
}

/// The headers of validated batches.
pub fn headers(mut bytes: &[u8]) -> impl Iterator<Item = BatchHeader> {
    std::iter::from_fn(move || {
        let header = BatchHeader::decode(bytes).ok()?;
        bytes = bytes.get(header.bytes as usize..)?;
        Some(header)
    })
}

/// Validates the header, length and checksum of the batch at the front of `bytes` (rule G1,
/// bug B111). Later bytes are ignored.
pub fn verify(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::decode(bytes)?;
    let have = bytes.len() as u64;
    if have < header.bytes {
        return Err(BatchError::Short { have, need: header.bytes });
    }

    if is_legacy(bytes) {
        return legacy::verify(&bytes[..header.bytes as usize], header);
    }
    let computed = checksum(&bytes[CRC_END..header.bytes as usize]);
    if computed != header.crc {
        return Err(BatchError::Crc { stored: header.crc, computed });
    }
    Ok(header)
}

/// The format of a batch whose header was decoded: 0, 1 or 2.
pub fn magic(batch: &[u8]) -> u8 {
    batch[MAGIC_AT]
}

/// Whether these bytes begin a message of magic 0 or 1, which has no leader epoch.
pub fn is_legacy(bytes: &[u8]) -> bool {
    bytes.get(MAGIC_AT).is_some_and(|magic| *magic < MAGIC as u8)
}

/// Checks what a producer sent: exactly one batch of magic 2, with a well-formed record for each
/// offset. Returns its header and its latest timestamp.
pub fn verify_produced(bytes: &[u8]) -> Result<(BatchHeader, i64), BatchError> {
    let header = verify_single(bytes)?;
    let mut latest = i64::MIN;
    for record in unpack(bytes, header)?.records() {
        latest = latest.max(record?.timestamp);
    }
    Ok((header, latest))
}

/// Like [`verify_produced`], but does not decode the records.
pub fn verify_single(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = verify(bytes)?;
    if is_legacy(bytes) {
        return Err(BatchError::Magic(magic(bytes) as i8));
    }
    if bytes.len() as u64 > header.bytes {
        return Err(BatchError::Trailing(bytes.len() as u64 - header.bytes));
    }

    let offsets = i64::from(header.last_offset_delta) + 1;
    if i64::from(header.records) != offsets {
        return Err(BatchError::Count { records: header.records as i32, offsets });
    }
    Ok(header)
}

/// Checks the checksum of a batch that is read piece by piece.
pub(super) struct Digest {
    digest: crc_fast::Digest,
    /// Where the checksummed part begins.
    pub from: u64,
}

impl Digest {
    pub fn new(is_legacy: bool) -> Self {
        use crc_fast::CrcAlgorithm::{Crc32Iscsi, Crc32IsoHdlc};
        let (algorithm, from) =
            if is_legacy { (Crc32IsoHdlc, MAGIC_AT) } else { (Crc32Iscsi, CRC_END) };
        Self { digest: crc_fast::Digest::new(algorithm), from: from as u64 }
    }

    pub fn update(&mut self, bytes: &[u8]) {
        self.digest.update(bytes);
    }

    pub fn mismatch(&self, stored: u32) -> Option<BatchError> {
        let computed = self.digest.finalize() as u32;
        (computed != stored).then_some(BatchError::Crc { stored, computed })
    }
}

/// Writes the base offset and leader epoch into a validated batch. The checksum covers neither, so
/// it stays valid (rule A4).
pub fn stamp(batch: &mut [u8], base_offset: Offset, leader_epoch: Epoch) {
    batch[..8].copy_from_slice(&(base_offset.0 as i64).to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.0.to_be_bytes());
}

/// Writes an idempotent producer's id, epoch and base sequence into a batch, and updates the
/// checksum.
pub fn sign(batch: &mut [u8], (id, epoch): (i64, i16), base_sequence: i32) {
    batch[43..51].copy_from_slice(&id.to_be_bytes());
    batch[51..53].copy_from_slice(&epoch.to_be_bytes());
    batch[53..57].copy_from_slice(&base_sequence.to_be_bytes());
    seal(batch);
}

/// Copies a validated batch, and sets the copy's max timestamp to `ms`.
pub fn with_max_timestamp(batch: &[u8], ms: i64) -> Vec<u8> {
    let mut out = batch.to_vec();
    out[35..43].copy_from_slice(&ms.to_be_bytes());
    seal(&mut out);
    out
}

/// Marks a validated batch as `LogAppendTime`, with the timestamp `ms`.
pub fn set_append_time(batch: &mut [u8], ms: i64) {
    batch[ATTRIBUTES_LOW_BYTE_AT] |= APPEND_TIME_BIT;
    batch[35..43].copy_from_slice(&ms.to_be_bytes());
    seal(batch);
}

/// Writes a batch's checksum into its header.
fn seal(batch: &mut [u8]) {
    let crc = checksum(&batch[CRC_END..]);
    batch[17..CRC_END].copy_from_slice(&crc.to_be_bytes());
}

/// CRC-32C (Castagnoli).
fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

fn i16_at(head: &[u8; HEADER_BYTES], at: usize) -> i16 {
    i16::from_be_bytes([head[at], head[at + 1]])
}

fn i32_at(head: &[u8; HEADER_BYTES], at: usize) -> i32 {
    i32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]])
}

fn i64_at(head: &[u8; HEADER_BYTES], at: usize) -> i64 {
    let high = i32_at(head, at);
    let low = i32_at(head, at + 4) as u32;
    i64::from(high) << 32 | i64::from(low)
}

// ---- Decoding records ----

/// A record, borrowed from its batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record<'a> {
    /// The record's offset in the log.
    pub offset: Offset,
    /// The timestamp in milliseconds, or −1 with magic 0. The producer sets it, or the broker under
    /// `LogAppendTime`.
    pub timestamp: i64,
    /// The key, or `None` if it is null.
    pub key: Option<&'a [u8]>,
    /// The value, or `None` if it is null.
    pub value: Option<&'a [u8]>,
    /// Headers in order; keys may repeat.
    pub headers: Headers<'a>,
}

/// The type of a control record that aborts a transaction.
pub const ABORT: i16 = 0;
/// The type of a control record that commits a transaction.
pub const COMMIT: i16 = 1;

impl Record<'_> {
    /// The control type in the record's key. It is meaningful only in a control batch.
    pub fn control_type(&self) -> Option<i16> {
        // The key is a 2-byte version, and then the type.
        Some(i16::from_be_bytes(*self.key?.get(2..)?.first_chunk()?))
    }
}

/// The records of a batch of any codec and format.
#[derive(Clone, Debug)]
pub struct Unpacked<'a> {
    header: BatchHeader,
    bytes: Cow<'a, [u8]>,
}

/// Decompresses exactly one batch, with the header that [`verify`] gave for it. Fails if it holds
/// more than [`MAX_UNPACKED_BYTES`].
pub fn unpack(batch: &[u8], header: BatchHeader) -> Result<Unpacked<'_>, BatchError> {
    unpack_within(batch, header, MAX_UNPACKED_BYTES)?.ok_or(BAD_COMPRESSION)
}

const BAD_COMPRESSION: BatchError = BatchError::Record { index: 0, field: "compression" };

/// Like [`unpack`], but returns `None` if a batch with magic 2 decompresses to more than `limit`
/// bytes.
pub fn unpack_within(
    batch: &[u8],
    mut header: BatchHeader,
    limit: usize,
) -> Result<Option<Unpacked<'_>>, BatchError> {
    let bytes = if is_legacy(batch) {
        let mut out = Vec::new();
        header = legacy::convert(batch, legacy::header(batch)?, &mut out)?;
        Cow::Owned(out)
    } else if header.compression() == 0 || header.records == 0 {
        Cow::Borrowed(&batch[HEADER_BYTES..])
    } else {
        match compression::decompress(header.compression(), &batch[HEADER_BYTES..], limit) {
            Ok(out) => Cow::Owned(out),
            Err(compression::Failure::TooLarge) => return Ok(None),
            Err(compression::Failure::Invalid) => return Err(BAD_COMPRESSION),
        }
    };
    Ok(Some(Unpacked { header, bytes }))
}

impl Unpacked<'_> {
    /// Iterates over the records in offset order.
    pub fn records(&self) -> Records<'_> {
        Records { header: self.header, index: 0, last_delta: None, bytes: &self.bytes }
    }

    /// Recompresses `batch`, from which these records were unpacked, with another codec.
    pub fn packed(&self, batch: &[u8], codec: u8, level: i32) -> Option<Vec<u8>> {
        joined(batch, codec, &compression::compress(codec, Some(level), &self.bytes)?)
    }
}

/// One header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Header<'a> {
    /// The key, which is text by convention but is not validated.
    pub key: &'a [u8],
    /// The value, or `None` if it is null.
    pub value: Option<&'a [u8]>,
}

/// The headers of a record, already checked: iterating cannot fail.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Headers<'a> {
    left: u32,
    bytes: &'a [u8],
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    fn next(&mut self) -> Option<Header<'a>> {
        self.left = self.left.checked_sub(1)?;
        let key = take_blob(&mut self.bytes, "").ok()??;
        Some(Header { key, value: take_blob(&mut self.bytes, "").ok()? })
    }
}

/// An iterator over the records of one batch. It stops after the first error.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    header: BatchHeader,
    index: u32,
    last_delta: Option<u32>,
    bytes: &'a [u8],
}

/// Decodes the records of a batch that passed [`verify`], without copying. Every count and length
/// is checked against the remaining bytes. Fails if `bytes` is not exactly one batch, or if it is
/// compressed or of an old format: [`unpack`] reads those.
pub fn records(bytes: &[u8]) -> Result<Records<'_>, BatchError> {
    let header = BatchHeader::decode(bytes)?;
    let have = bytes.len() as u64;
    if have < header.bytes {
        return Err(BatchError::Short { have, need: header.bytes });
    }
    if have > header.bytes {
        return Err(BatchError::Trailing(have - header.bytes));
    }

    match header.compression() {
        _ if is_legacy(bytes) => Err(BatchError::Magic(magic(bytes) as i8)),
        0 => {
            let bytes = &bytes[HEADER_BYTES..];
            Ok(Records { header, index: 0, last_delta: None, bytes })
        }
        codec => Err(BatchError::Compressed(codec)),
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.index == self.header.records {
            let trailing = self.bytes.len() as u64;
            self.bytes = &[];
            return (trailing > 0).then_some(Err(BatchError::Trailing(trailing)));
        }

        let index = self.index;
        let record = self.record();
        self.index += 1;
        if record.is_err() {
            self.index = self.header.records;
            self.bytes = &[];
        }
        Some(record.map_err(|field| BatchError::Record { index, field }))
    }
}

impl<'a> Records<'a> {
    /// The next record, or the name of the field that is wrong.
    fn record(&mut self) -> Result<Record<'a>, &'static str> {
        let length = take_varint(&mut self.bytes).ok_or("length")?;
        let mut body = take_bytes(&mut self.bytes, length).ok_or("length")?;
        // One byte of attributes, unused.
        take_bytes(&mut body, 1).ok_or("attributes")?;
        let time_delta = take_varlong(&mut body).ok_or("timestamp")?;

        // Offsets must increase, and stay within the batch.
        let delta = take_varint(&mut body).and_then(|delta| u32::try_from(delta).ok());
        let delta = delta.ok_or("offset")?;
        if delta > self.header.last_offset_delta
            || self.last_delta.is_some_and(|last| delta <= last)
        {
            return Err("offset");
        }
        self.last_delta = Some(delta);

        let key = take_blob(&mut body, "key")?;
        let value = take_blob(&mut body, "value")?;
        let count = take_varint(&mut body).and_then(|count| u32::try_from(count).ok());
        let headers = Headers { left: count.ok_or("header count")?, bytes: body };
        check_headers(headers.clone())?;

        Ok(Record {
            offset: Offset(self.header.base_offset.0 + u64::from(delta)),
            timestamp: if self.header.has_append_time() {
                self.header.max_timestamp
            } else {
                self.header.base_timestamp.wrapping_add(time_delta)
            },
            key,
            value,
            headers,
        })
    }
}

/// Validates a record's headers. A huge header count cannot make the loop run long, because each
/// header consumes at least two bytes of the record.
fn check_headers(mut headers: Headers<'_>) -> Result<(), &'static str> {
    for _ in 0..headers.left {
        let key = take_blob(&mut headers.bytes, "header key")?;
        key.ok_or("header key")?;
        take_blob(&mut headers.bytes, "header value")?;
    }
    if headers.bytes.is_empty() { Ok(()) } else { Err("length") }
}

/// Consumes a length and that many bytes; the length −1 is null. The error is the field's name.
fn take_blob<'a>(
    bytes: &mut &'a [u8],
    field: &'static str,
) -> Result<Option<&'a [u8]>, &'static str> {
    match take_varint(bytes).ok_or(field)? {
        -1 => Ok(None),
        length => take_bytes(bytes, length).map(Some).ok_or(field),
    }
}

fn take_bytes<'a>(bytes: &mut &'a [u8], length: i32) -> Option<&'a [u8]> {
    let length = usize::try_from(length).ok()?;
    let (taken, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(taken)
}

// ---- Encoding a batch ----

/// A header of a record to write. Keys may repeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NewHeader<'a> {
    /// The key, which is text by convention.
    pub key: &'a [u8],
    /// The value, or `None` for null.
    pub value: Option<&'a [u8]>,
}

/// A record to write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NewRecord<'a> {
    /// The key, or `None` for null.
    pub key: Option<&'a [u8]>,
    /// The value, or `None` for null.
    pub value: Option<&'a [u8]>,
    /// The timestamp in milliseconds.
    pub timestamp: i64,
    /// The headers, in order.
    pub headers: &'a [NewHeader<'a>],
}

/// Encodes a batch as a client would: uncompressed, at base offset 0, without producer id or leader
/// epoch. Fails with [`BatchError::Size`] if it is empty or reaches 2 GiB.
pub fn build(records: &[NewRecord<'_>]) -> Result<Vec<u8>, BatchError> {
    let first = records.first().ok_or(BatchError::Size)?;
    let max_timestamp =
        records.iter().map(|record| record.timestamp).max().unwrap_or(first.timestamp);
    let last_delta = i32::try_from(records.len() - 1).map_err(|_| BatchError::Size)?;

    let mut out = Vec::with_capacity(HEADER_BYTES + records.iter().map(max_size).sum::<usize>());
    out.extend_from_slice(&[0; LENGTH_END]); // base offset and length
    out.extend_from_slice(&(-1_i32).to_be_bytes()); // leader epoch
    out.extend_from_slice(&MAGIC.to_be_bytes());
    out.extend_from_slice(&[0; 4 + 2]); // checksum and attributes
    out.extend_from_slice(&last_delta.to_be_bytes());
    out.extend_from_slice(&first.timestamp.to_be_bytes());
    out.extend_from_slice(&max_timestamp.to_be_bytes());
    out.extend_from_slice(&(-1_i64).to_be_bytes()); // producer id
    out.extend_from_slice(&(-1_i16).to_be_bytes()); // producer epoch
    out.extend_from_slice(&(-1_i32).to_be_bytes()); // base sequence
    out.extend_from_slice(&(last_delta + 1).to_be_bytes()); // record count

    for (delta, record) in (0..).zip(records) {
        put_record(&mut out, delta, record.timestamp.wrapping_sub(first.timestamp), record);
    }

    let length = i32::try_from(out.len() - LENGTH_END).map_err(|_| BatchError::Size)?;
    out[8..LENGTH_END].copy_from_slice(&length.to_be_bytes());
    seal(&mut out);
    Ok(out)
}

/// Encodes a batch that covers these offsets and has no record, like one that the cleaner has
/// emptied.
pub(super) fn without_records(offsets: Range<Offset>, epoch: Epoch) -> Vec<u8> {
    let last_delta = i32::try_from(offsets.end.0 - offsets.start.0 - 1).expect("a batch's width");
    // The timestamps and the producer's fields are all -1.
    let mut out = vec![0xff; HEADER_BYTES];
    stamp(&mut out, offsets.start, epoch);
    out[8..LENGTH_END].copy_from_slice(&((HEADER_BYTES - LENGTH_END) as i32).to_be_bytes());
    out[MAGIC_AT] = MAGIC as u8;
    out[21..23].fill(0); // attributes
    out[23..27].copy_from_slice(&last_delta.to_be_bytes());
    out[57..61].fill(0); // record count
    seal(&mut out);
    out
}

/// Rebuilds a batch with magic 2 from the records that the cleaner has `kept`, and compresses it
/// again. Offsets, sequences and timestamps are preserved. `horizon` is the time from which its
/// tombstones may be removed (KIP-534).
pub(super) fn thinned(
    batch: &[u8],
    header: &BatchHeader,
    kept: &[Record<'_>],
    horizon: Option<i64>,
) -> Result<Vec<u8>, BatchError> {
    // A batch stores its delete horizon in place of the base timestamp.
    let base_timestamp = horizon.unwrap_or(header.base_timestamp);
    let mut records = Vec::new();
    for &Record { offset, timestamp, key, value, ref headers } in kept {
        let headers = headers.clone().map(|Header { key, value }| NewHeader { key, value });
        let record = NewRecord { key, value, timestamp, headers: &headers.collect::<Vec<_>>() };
        let delta = (offset.0 - header.base_offset.0) as i64;
        put_record(&mut records, delta, timestamp.wrapping_sub(base_timestamp), &record);
    }

    let codec = if kept.is_empty() { 0 } else { header.compression() };
    let packed = compression::compress_again(codec, &records, batch.len() - HEADER_BYTES);

    let mut head = batch[..HEADER_BYTES].to_vec();
    if horizon.is_some() {
        head[ATTRIBUTES_LOW_BYTE_AT] |= DELETE_HORIZON_BIT;
    } else {
        head[ATTRIBUTES_LOW_BYTE_AT] &= !DELETE_HORIZON_BIT;
    }
    head[27..35].copy_from_slice(&base_timestamp.to_be_bytes());
    head[57..61].copy_from_slice(&(kept.len() as i32).to_be_bytes());
    packed.and_then(|(codec, packed)| joined(&head, codec, &packed)).ok_or(BatchError::Size)
}

/// Assembles a batch from a header and records that are already compressed with `codec`.
fn joined(head: &[u8], codec: u8, packed: &[u8]) -> Option<Vec<u8>> {
    let mut out = [&head[..HEADER_BYTES], packed].concat();
    let length = i32::try_from(out.len() - LENGTH_END).ok()?;
    out[8..LENGTH_END].copy_from_slice(&length.to_be_bytes());
    out[ATTRIBUTES_LOW_BYTE_AT] = (out[ATTRIBUTES_LOW_BYTE_AT] & !CODEC_BITS) | codec;
    seal(&mut out);
    Some(out)
}

fn put_record(out: &mut Vec<u8>, offset_delta: i64, time_delta: i64, record: &NewRecord<'_>) {
    let size = 1
        + varint_size(time_delta)
        + varint_size(offset_delta)
        + blob_size(record.key)
        + blob_size(record.value)
        + varint_size(record.headers.len() as i64)
        + record.headers.iter().map(header_size).sum::<usize>();

    put_varint(out, size as i64);
    out.push(0); // attributes
    put_varint(out, time_delta);
    put_varint(out, offset_delta);
    put_blob(out, record.key);
    put_blob(out, record.value);
    put_varint(out, record.headers.len() as i64);
    for header in record.headers {
        put_blob(out, Some(header.key));
        put_blob(out, header.value);
    }
}

/// An upper bound on a record's encoded size.
fn max_size(record: &NewRecord<'_>) -> usize {
    let headers = record.headers.iter().map(header_size).sum::<usize>();
    // The attributes take one byte. The length, the offset delta and the header count are 32-bit
    // varints, and the timestamp delta is a 64-bit one.
    27 + blob_size(record.key) + blob_size(record.value) + headers
}

fn header_size(header: &NewHeader<'_>) -> usize {
    blob_size(Some(header.key)) + blob_size(header.value)
}

fn blob_size(blob: Option<&[u8]>) -> usize {
    match blob {
        None => 1,
        Some(bytes) => varint_size(bytes.len() as i64) + bytes.len(),
    }
}

fn put_blob(out: &mut Vec<u8>, blob: Option<&[u8]>) {
    match blob {
        None => put_varint(out, -1),
        Some(bytes) => {
            put_varint(out, bytes.len() as i64);
            out.extend_from_slice(bytes);
        }
    }
}

// ---- Zigzag varints ----

/// Appends a zigzag varint of one to ten bytes. The encoding is the same for 32-bit values.
fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        out.push((rest as u8) | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// How many bytes [`put_varint`] writes.
fn varint_size(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (zigzag | 1).leading_zeros() as usize).div_ceil(7)
}

/// Consumes a 64-bit zigzag varint. `None` if it is truncated or overflows.
fn take_varlong(bytes: &mut &[u8]) -> Option<i64> {
    let zigzag = take_unsigned(bytes, 64)?;
    Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

/// Consumes a 32-bit zigzag varint. `None` if it is truncated or overflows.
fn take_varint(bytes: &mut &[u8]) -> Option<i32> {
    let zigzag = take_unsigned(bytes, 32)? as u32;
    Some((zigzag >> 1) as i32 ^ -((zigzag & 1) as i32))
}

/// Consumes an unsigned varint of at most `bits` bits: seven bits a byte, the lowest first, with
/// the top bit set in every byte but the last.
fn take_unsigned(bytes: &mut &[u8], bits: u32) -> Option<u64> {
    let mut value = 0_u64;
    let mut shift = 0;
    loop {
        let (&byte, rest) = bytes.split_first()?;
        *bytes = rest;
        let part = u64::from(byte & 0x7f);
        // Reject a last byte whose bits would overflow the integer.
        if bits - shift < 7 && part >> (bits - shift) != 0 {
            return None;
        }
        value |= part << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
        shift += 7;
        if shift >= bits {
            return None;
        }
    }
}
