//! Validation of incoming record batches, before the core sees them (G1, B111).

use crate::log::batch::{self, BatchError, BatchHeader, CODECS};
use crate::replica::io::BatchShape;
use crate::types::{Epoch, ErrorCode};

/// Largest batch of a producer, in bytes: Kafka's default of `message.max.bytes`.
const MAX_BATCH_BYTES: usize = 1_048_588;

/// Kafka's default of `message.timestamp.after.max.ms`.
const MAX_AHEAD_MS: i64 = 3_600_000;

/// Why a batch is rejected: the error, and its message for the producer.
pub type Rejection = (ErrorCode, &'static str);

/// A batch of a fetch response, at bytes `from..upto` of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSpan {
    pub shape: BatchShape,
    from: usize,
    upto: usize,
}

/// The byte position of a corrupt batch, and what is wrong with it.
pub type Corruption = (u64, BatchError);

/// Returns the header of a producer's batch and the latest timestamp of its records, or the error
/// that Kafka rejects it with.
pub fn validate_produced(
    bytes: &[u8],
    segment_bytes: u32,
    wall_ms: Option<i64>,
) -> Result<(BatchHeader, i64), Rejection> {
    use ErrorCode::{CorruptMessage, InvalidRecord};
    if bytes.len() > MAX_BATCH_BYTES {
        return Err((ErrorCode::MessageTooLarge, "the batch exceeds message.max.bytes"));
    }
    let codec = BatchHeader::decode(bytes).map_or(0, |header| header.compression());
    let (header, latest) = batch::verify_produced(bytes).map_err(|error| match error {
        _ if bytes.is_empty() => (InvalidRecord, "there is no batch"),
        BatchError::Trailing(_) => (InvalidRecord, "there is more than one batch of records"),
        BatchError::Count { .. } => (InvalidRecord, "the record count does not fit the offsets"),
        BatchError::Magic(0 | 1) => (InvalidRecord, "only magic 2 can be produced"),
        BatchError::Record { .. } if usize::from(codec) >= CODECS.len() => {
            (InvalidRecord, "the codec is unknown")
        }
        BatchError::Record { .. } => (InvalidRecord, "the records cannot be read"),
        _ => (CorruptMessage, "the batch is cut off, or its checksum is wrong"),
    })?;
    if header.is_control() {
        Err((InvalidRecord, "only a broker writes control batches"))
    } else if header.is_transactional() {
        Err((InvalidRecord, "klog has no transactions; leave transactional.id out"))
    } else if header.producer_id >= 0 && (header.base_sequence < 0 || header.producer_epoch < 0) {
        Err((InvalidRecord, "a batch with a producer id needs an epoch and a sequence"))
    } else if header.has_append_time() {
        Err((ErrorCode::InvalidTimestamp, "only a broker sets LogAppendTime"))
    } else if wall_ms.is_some_and(|now| latest > now.saturating_add(MAX_AHEAD_MS)) {
        Err((ErrorCode::InvalidTimestamp, "a timestamp is more than an hour ahead"))
    } else if bytes.len() as u64 > segment_bytes.into() {
        Err((ErrorCode::RecordListTooLarge, "the batch exceeds segment.bytes"))
    } else {
        Ok((header, latest))
    }
}

/// The batches of a fetch response, with their checksums verified. A partial batch at the end is
/// ignored, because a leader may end its records at any byte; but the first is always whole
/// (KIP-74).
///
/// A batch of magic 0 or 1 counts to the epoch before it, which for the first is `epoch`.
pub fn validate_fetched(bytes: &[u8], mut epoch: Epoch) -> Result<Vec<BatchSpan>, Corruption> {
    let mut spans = Vec::new();
    let mut from = 0;
    while from < bytes.len() {
        let position = from as u64;
        let header = match batch::verify(&bytes[from..]) {
            Ok(header) => header,
            Err(BatchError::Short { .. }) if from > 0 => break,
            Err(error) => return Err((position, error)),
        };
        if !batch::is_legacy(&bytes[from..]) {
            let no_epoch =
                BatchError::Offsets { base: header.base_offset.0 as i64, last_delta: -1 };
            epoch = header.leader_epoch.ok_or((position, no_epoch))?;
        }
        let upto = from + header.bytes as usize;
        let shape = BatchShape { base: header.base_offset, next: header.next_offset(), epoch };
        spans.push(BatchSpan { shape, from, upto });
        from = upto;
    }
    Ok(spans)
}

/// The bytes of the selected batches; `None` unless they are consecutive in `bytes`.
pub fn bytes_of<'a>(
    selected: &[BatchShape],
    spans: &[BatchSpan],
    bytes: &'a [u8],
) -> Option<&'a [u8]> {
    let first = spans.iter().position(|batch| Some(&batch.shape) == selected.first())?;
    let run = spans.get(first..first + selected.len())?;
    let same = run.iter().zip(selected).all(|(batch, shape)| batch.shape == *shape);
    let (from, upto) = (run.first()?.from, run.last()?.upto);
    same.then(|| &bytes[from..upto])
}
