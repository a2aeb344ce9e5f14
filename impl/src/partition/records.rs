//! Validation of incoming record batches, before the core sees them (G1, B111).

use crate::log::batch::{self, BatchError, BatchHeader, CODECS};
use crate::replica::io::BatchShape;
use crate::types::{Epoch, ErrorCode};

/// Kafka's default of `message.max.bytes`.
pub const MAX_BATCH_BYTES: u32 = 1_048_588;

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
    (max_bytes, segment_bytes): (u32, u32),
    wall_ms: Option<i64>,
) -> Result<(BatchHeader, i64), Rejection> {
    use ErrorCode::{CorruptMessage, InvalidRecord};
    if bytes.len() as u64 > max_bytes.into() {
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

/// A compacted topic takes only records with keys. The batch has been validated.
pub fn require_keys(bytes: &[u8], header: BatchHeader) -> Result<(), Rejection> {
    let has_key = |it: Result<batch::Record<'_>, _>| it.is_ok_and(|record| record.key.is_some());
    let have_keys = batch::unpack(bytes, header).is_ok_and(|it| it.records().all(has_key));
    let why = "a record of a compacted topic needs a key";
    have_keys.then_some(()).ok_or((ErrorCode::InvalidRecord, why))
}

/// The headers of validated batches.
pub fn headers(mut bytes: &[u8]) -> impl Iterator<Item = BatchHeader> {
    std::iter::from_fn(move || {
        let header = BatchHeader::decode(bytes).ok()?;
        bytes = bytes.get(header.bytes as usize..)?;
        Some(header)
    })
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
