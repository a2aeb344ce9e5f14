//! Validates and converts a produced batch before the replica state machine sees it (rule G1).
//!
//! A batch that needs no change is not copied, but referred to by its position in the request's
//! frame.

use ErrorCode::{CorruptMessage, InvalidRecord, InvalidTimestamp, MessageTooLarge};

use super::parts::{Batch, NO_MEMORY};
use crate::partition::records::Rejection;
use crate::server::settings::{Cleanup, Intake, TopicConfig};
use crate::storage::log::batch::{self, BatchError, BatchHeader, CODECS, Record};
use crate::types::ErrorCode;

/// The hard limit on a batch. It must fit in a fetch response along with the other partitions'
/// fields.
const MAX_BYTES: u32 = 96 << 20;

/// Checks batches against the settings of their topic.
pub struct Inspector<'a> {
    pub config: &'a TopicConfig,
    pub intake: Intake,
    /// The wall-clock time, or `None` to skip timestamp validation.
    pub wall_ms: Option<i64>,
}

impl Inspector<'_> {
    /// Returns the batch to append, or the error that Kafka would return. `bytes` is a slice of
    /// `frame`. `memory` is the memory available for decompression, in bytes. If the batch is
    /// recompressed, the size of the new copy is subtracted from `memory`.
    pub fn admit(
        &self,
        bytes: &[u8],
        frame: &[u8],
        memory: &mut usize,
    ) -> Result<Batch, Rejection> {
        self.check_size(bytes)?;
        let unreadable = |error| unreadable(bytes, error);
        // There must be exactly one batch, with a correct checksum. Unpacking it gives `None` if
        // its records need more than `memory`.
        let header = batch::verify_single(bytes).map_err(unreadable)?;
        let unpacked = batch::unpack_within(bytes, header, *memory).map_err(unreadable)?;
        let unpacked = unpacked.ok_or((MessageTooLarge, NO_MEMORY))?;
        self.check_header(&header)?;

        let mut max_timestamp = i64::MIN;
        for record in unpacked.records() {
            let record = record.map_err(unreadable)?;
            self.check_record(&header, &record)?;
            max_timestamp = max_timestamp.max(record.timestamp);
        }

        // Recompress the batch if the topic's `compression.type` names another codec.
        let Intake { codec, gzip_level, zstd_level, has_append_time, .. } = self.intake;
        let mut recompressed = None;
        if let Some(codec) = codec
            && codec != header.compression()
        {
            // Only gzip and zstd use a level.
            let level = if CODECS[usize::from(codec)] == "gzip" { gzip_level } else { zstd_level };
            let packed =
                unpacked.packed(bytes, codec, level).ok_or((MessageTooLarge, NO_MEMORY))?;
            self.check_size(&packed)?;
            *memory = memory.saturating_sub(packed.len());
            recompressed = Some(packed);
        }

        // `bytes` is a slice of the frame, so its address gives its position there.
        let start_in_frame = bytes.as_ptr().addr() - frame.as_ptr().addr();
        let batch = if has_append_time {
            // The append time is set later, when the batch is appended.
            Batch::Unstamped(recompressed.unwrap_or_else(|| bytes.to_vec()))
        } else if header.max_timestamp != max_timestamp {
            // Some clients do not set the maximum timestamp, but the time index relies on it.
            let bytes = recompressed.as_deref().unwrap_or(bytes);
            Batch::Own(batch::with_max_timestamp(bytes, max_timestamp))
        } else if let Some(recompressed) = recompressed {
            Batch::Own(recompressed)
        } else {
            Batch::InFrame(start_in_frame..start_in_frame + bytes.len())
        };
        Ok(batch)
    }

    fn check_size(&self, bytes: &[u8]) -> Result<(), Rejection> {
        if bytes.len() > self.config.max_batch_bytes.min(MAX_BYTES) as usize {
            Err((MessageTooLarge, "the batch exceeds the topic's max.message.bytes"))
        } else if bytes.len() > self.config.segment_bytes as usize {
            Err((ErrorCode::RecordListTooLarge, "the batch exceeds segment.bytes"))
        } else {
            Ok(())
        }
    }

    fn check_header(&self, header: &BatchHeader) -> Result<(), Rejection> {
        if header.is_control() {
            Err((InvalidRecord, "only a broker writes control batches"))
        } else if header.is_transactional() {
            Err((InvalidRecord, "klog has no transactions; leave transactional.id out"))
        } else if header.producer_id >= 0 && (header.base_sequence < 0 || header.producer_epoch < 0)
        {
            Err((InvalidRecord, "a batch with a producer id needs an epoch and a sequence"))
        } else if header.has_append_time() && !self.intake.has_append_time {
            Err((InvalidTimestamp, "only a broker sets LogAppendTime"))
        } else {
            Ok(())
        }
    }

    fn check_record(&self, header: &BatchHeader, record: &Record<'_>) -> Result<(), Rejection> {
        let Intake { max_before_ms, max_after_ms, max_record_bytes, has_append_time, .. } =
            self.intake;
        // A timestamp is not checked if the record has none (-1), or if the broker replaces it.
        let age = match self.wall_ms {
            Some(now) if record.timestamp != -1 && !has_append_time => {
                now.saturating_sub(record.timestamp)
            }
            _ => 0,
        };

        if age < -max_after_ms {
            Err((InvalidTimestamp, "a timestamp is more than message.timestamp.after.max.ms ahead"))
        } else if age > max_before_ms {
            Err((InvalidTimestamp, "a timestamp is more than message.timestamp.before.max.ms old"))
        } else if record.key.is_none() && self.config.cleanup != Cleanup::Delete {
            Err((InvalidRecord, "a record of a compacted topic needs a key"))
        } else if header.compression() != 0 && payload_bytes(record) > max_record_bytes {
            Err((InvalidRecord, "a record exceeds max.decompressed.message.bytes"))
        } else {
            Ok(())
        }
    }
}

/// Returns the total size of a record's key, value and headers.
fn payload_bytes(record: &Record<'_>) -> usize {
    let headers = record.headers.clone().flat_map(|header| [Some(header.key), header.value]);
    headers.chain([record.key, record.value]).flatten().map(<[u8]>::len).sum()
}

/// Returns the rejection for a batch that could not be decoded.
fn unreadable(bytes: &[u8], error: BatchError) -> Rejection {
    let codec = BatchHeader::decode(bytes).map_or(0, |header| header.compression());
    match error {
        _ if bytes.is_empty() => (InvalidRecord, "there is no batch"),
        BatchError::Trailing(_) => (InvalidRecord, "there is more than one batch of records"),
        BatchError::Count { .. } => (InvalidRecord, "the record count does not fit the offsets"),
        BatchError::Magic(0 | 1) => (InvalidRecord, "only magic 2 can be produced"),
        BatchError::Record { .. } if usize::from(codec) >= CODECS.len() => {
            (InvalidRecord, "the codec is unknown")
        }
        BatchError::Record { .. } => (InvalidRecord, "the records cannot be read"),
        _ => (CorruptMessage, "the batch is cut off, or its checksum is wrong"),
    }
}
