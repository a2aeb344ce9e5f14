//! Validation of incoming record batches, before the core sees them (G1, B111).

use crate::log::batch::{self, BatchError, BatchHeader};
use crate::replica::io::BatchShape;
use crate::types::ErrorCode;

/// Largest batch of a producer, in bytes: Kafka's default of `message.max.bytes`.
const MAX_BATCH_BYTES: usize = 1_048_588;

/// Attribute bits of a batch that is part of a transaction (bit 4) or a marker of one (bit 5).
const TRANSACTION_BITS: i16 = 0x30;

/// A batch of a fetch response, at bytes `from..upto` of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchSpan {
    pub shape: BatchShape,
    from: usize,
    upto: usize,
}

/// The byte position of a corrupt batch, and what is wrong with it.
pub(super) type Corruption = (u64, BatchError);

/// Returns a producer's batch and its record count, or the error that rejects it.
pub(super) fn validate_produced(bytes: &[u8]) -> Result<(&[u8], u32), ErrorCode> {
    if bytes.len() > MAX_BATCH_BYTES {
        return Err(ErrorCode::InvalidRequest);
    }
    let header = verify_single_batch(bytes).map_err(|_| ErrorCode::CorruptMessage)?;
    // Only a broker writes control batches, and transactional ones need a coordinator.
    if header.attributes & TRANSACTION_BITS != 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok((bytes, header.records))
}

/// Checks for exactly one batch with one record per offset, and parses each uncompressed record.
fn verify_single_batch(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = batch::verify(bytes)?;
    if bytes.len() as u64 > header.bytes {
        return Err(BatchError::Trailing(bytes.len() as u64 - header.bytes));
    }
    let offsets = i64::from(header.last_offset_delta) + 1;
    if i64::from(header.records) != offsets {
        return Err(BatchError::Count { records: header.records as i32, offsets });
    }
    if header.compression() == 0 {
        for record in batch::records(bytes)? {
            record?;
        }
    }
    Ok(header)
}

/// The batches of a fetch response, with their checksums verified. A partial batch at the end is
/// ignored, because a leader may end its records at any byte (KIP-74).
pub(super) fn validate_fetched(bytes: &[u8]) -> Result<Vec<BatchSpan>, Corruption> {
    let mut spans = Vec::new();
    let mut from = 0;
    while from < bytes.len() {
        let position = from as u64;
        let header = match batch::verify(&bytes[from..]) {
            Ok(header) => header,
            Err(BatchError::Short { .. }) => break,
            Err(error) => return Err((position, error)),
        };
        // Every batch in a leader's log has a leader epoch.
        let no_epoch = BatchError::Offsets { base: header.base_offset.0 as i64, last_delta: -1 };
        let epoch = header.leader_epoch.ok_or((position, no_epoch))?;
        let upto = from + header.bytes as usize;
        let shape = BatchShape { base: header.base_offset, next: header.next_offset(), epoch };
        spans.push(BatchSpan { shape, from, upto });
        from = upto;
    }
    Ok(spans)
}

/// The bytes of the selected batches; `None` unless they are consecutive in `bytes`.
pub(super) fn bytes_of<'a>(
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
