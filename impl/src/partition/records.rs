//! Validation of incoming record batches, before the replica state machine sees them (rule G1,
//! bug B111).
//!
//! The state machine sees only each batch's *shape*: its base offset, the offset that follows it,
//! and its leader epoch.

use crate::replica::io::BatchShape;
use crate::storage::log::batch::{self, BatchError};
use crate::types::{Epoch, ErrorCode};

/// Kafka's default of `message.max.bytes`.
pub const MAX_BATCH_BYTES: u32 = 1_048_588;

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

/// Returns the batches of a fetch response, after verifying their checksums. A partial batch at the
/// end is ignored, because a leader may cut off the records at any byte. The first batch, however,
/// must be complete (KIP-74).
///
/// A batch with magic 0 or 1 belongs to the epoch of the preceding batch, or to `epoch` if it is
/// the first.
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
            // There is no error for a missing leader epoch, so it is reported as invalid offsets.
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
    let is_match = run.iter().zip(selected).all(|(batch, shape)| batch.shape == *shape);
    if !is_match {
        return None;
    }
    Some(&bytes[run.first()?.from..run.last()?.upto])
}
