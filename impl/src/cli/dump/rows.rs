//! A batch and a record as `klog dump-log` prints them, as text and as JSON.

use std::fmt::{self, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Serialize, Serializer};

use super::Batch;
use crate::storage::log::StoredBatch;
use crate::storage::log::batch::{self, BatchHeader, CODECS, Record};
use crate::types::Offset;

/// Kafka's names for the types of control records, by number.
const CONTROL_TYPES: [&str; 7] = [
    "ABORT",
    "COMMIT",
    "LEADER_CHANGE",
    "SNAPSHOT_HEADER",
    "SNAPSHOT_FOOTER",
    "KRAFT_VERSION",
    "KRAFT_VOTERS",
];

/// A [`Batch`] with the rest of its header.
#[derive(Serialize)]
pub struct BatchRow {
    #[serde(flatten)]
    batch: Batch,
    magic: u8,
    codec: &'static str,
    crc: u32,
    timestamp_type: &'static str,
    max_timestamp: i64,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    last_sequence: i32,
    transactional: bool,
    control: bool,
    delete_horizon: Option<i64>,
    transaction: Option<&'static str>,
}

impl Batch {
    pub(super) fn of(stored: &StoredBatch<'_>) -> Self {
        let header = stored.header;
        Self {
            base: header.base_offset.0,
            last: header.next_offset().0 - 1,
            epoch: header.leader_epoch.map_or(-1, |epoch| epoch.0),
            records: header.records,
            file: stored.file.to_owned(),
            position: stored.position,
            bytes: header.bytes,
        }
    }

    pub(super) fn heading() -> String {
        format!(
            "{:<13}{:>7}{:>9}  {:<26}{:>10}{:>8}",
            "offsets", "epoch", "records", "file", "byte", "bytes"
        )
    }

    pub(super) fn columns(&self) -> String {
        let Self { base, last, epoch, records, file, position, bytes } = self;
        let offsets = format!("{base}..{last}");
        let file = file.escape_debug().to_string();
        format!("{offsets:<13} {epoch:>6} {records:>8}  {file:<25} {position:>10} {bytes:>7}")
    }
}

impl BatchRow {
    /// `transaction` is the outcome of the batch's transaction, if it has one: `committed`,
    /// `aborted` or `open`.
    pub fn of(stored: &StoredBatch<'_>, transaction: Option<&'static str>) -> Self {
        let header = stored.header;
        let magic = batch::magic(stored.bytes);
        Self {
            batch: Batch::of(stored),
            magic,
            codec: CODECS.get(usize::from(header.compression())).unwrap_or(&"unknown"),
            crc: header.crc,
            timestamp_type: match (magic, header.has_append_time()) {
                (0, _) => "NoTimestampType",
                (_, true) => "LogAppendTime",
                (_, false) => "CreateTime",
            },
            max_timestamp: header.max_timestamp,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            last_sequence: header.sequence(Offset(header.next_offset().0 - 1)),
            transactional: header.is_transactional(),
            control: header.is_control(),
            delete_horizon: header.delete_horizon(),
            transaction,
        }
    }

    pub fn heading() -> String {
        format!("{}  magic  codec   {:>10}  time, producer, transaction", Batch::heading(), "crc")
    }
}

impl fmt::Display for BatchRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { magic, codec, crc, timestamp_type, max_timestamp, .. } = self;
        let columns = self.batch.columns();
        write!(f, "{columns}  {magic:>5}  {codec:<7} {crc:>10}  {timestamp_type} {max_timestamp}")?;

        if self.producer_id >= 0 {
            write!(f, ", producer {} epoch {}", self.producer_id, self.producer_epoch)?;
        }
        if self.base_sequence >= 0 {
            write!(f, " sequence {}..{}", self.base_sequence, self.last_sequence)?;
        }
        if self.control {
            f.write_str(", control batch")?;
        }
        if let Some(outcome) = self.transaction {
            write!(f, ", transaction {outcome}")?;
        }
        if let Some(horizon) = self.delete_horizon {
            write!(f, ", delete horizon {horizon}")?;
        }
        Ok(())
    }
}

/// A record, with the fields that are derived from its batch header.
#[derive(Serialize)]
pub struct RecordRow<'a> {
    offset: u64,
    timestamp: i64,
    key_size: i64,
    value_size: i64,
    sequence: i32,
    key: Blob<'a>,
    value: Blob<'a>,
    headers: Vec<HeaderRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    marker: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    coordinator_epoch: Option<i32>,
}

#[derive(Serialize)]
struct HeaderRow<'a> {
    key: Blob<'a>,
    value: Blob<'a>,
}

impl<'a> RecordRow<'a> {
    pub fn of(header: &BatchHeader, record: &Record<'a>) -> Self {
        let size = |blob: Option<&[u8]>| blob.map_or(-1, |bytes| bytes.len() as i64);

        // In a control batch, the key says which kind of marker the record is. In any other batch
        // it is the application's, and must not be read that way.
        let control_type = record.control_type().filter(|_| header.is_control());
        let ends_transaction = matches!(control_type, Some(batch::ABORT | batch::COMMIT));
        // The value of a transaction marker is a 2-byte version, and then the coordinator epoch.
        let coordinator_epoch =
            || Some(i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?));
        let header_row = |header: batch::Header<'a>| HeaderRow {
            key: Blob(Some(header.key)),
            value: Blob(header.value),
        };

        Self {
            offset: record.offset.0,
            timestamp: record.timestamp,
            key_size: size(record.key),
            value_size: size(record.value),
            sequence: header.sequence(record.offset),
            key: Blob(record.key),
            value: Blob(record.value),
            headers: record.headers.clone().map(header_row).collect(),
            marker: control_type.map(|control_type| {
                *CONTROL_TYPES.get(control_type as usize).unwrap_or(&"UNKNOWN")
            }),
            coordinator_epoch: coordinator_epoch().filter(|_| ends_transaction),
        }
    }
}

impl fmt::Display for RecordRow<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "  | {} at {}", self.offset, self.timestamp)?;
        if let Some(marker) = self.marker {
            write!(f, ", {marker}")?;
            if let Some(epoch) = self.coordinator_epoch {
                write!(f, " by coordinator epoch {epoch}")?;
            }
            return Ok(());
        }

        if self.sequence >= 0 {
            write!(f, ", sequence {}", self.sequence)?;
        }
        write!(
            f,
            ", key ({}) {}, value ({}) {}",
            self.key_size, self.key, self.value_size, self.value
        )?;
        for header in &self.headers {
            write!(f, ", header {} = {}", header.key, header.value)?;
        }
        Ok(())
    }
}

/// A key or a value. In JSON it is null, a string if it is UTF-8, or else `{"base64": …}`.
struct Blob<'a>(Option<&'a [u8]>);

impl Serialize for Blob<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Some(bytes) = self.0 else { return to.serialize_none() };
        match str::from_utf8(bytes) {
            Ok(text) => to.serialize_str(text),
            Err(_) => to.collect_map([("base64", STANDARD.encode(bytes))]),
        }
    }
}

/// The bytes are quoted and escaped, so that a record cannot send control sequences to the
/// terminal.
impl fmt::Display for Blob<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(bytes) = self.0 else { return f.write_str("null") };
        f.write_char('"')?;
        for chunk in bytes.utf8_chunks() {
            write!(f, "{}{}", chunk.valid().escape_debug(), chunk.invalid().escape_ascii())?;
        }
        f.write_char('"')
    }
}
