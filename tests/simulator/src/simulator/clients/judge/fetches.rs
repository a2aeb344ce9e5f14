//! Checks the size of fetch responses (KIP-74). Only the first batch may exceed a limit, and the
//! first partition that has records must return some.

use super::super::Place;
use super::Verdict;

/// One partition's part of a response.
#[derive(Clone, Copy, Debug)]
pub struct Share {
    pub place: Place,
    pub offset: u64,
    pub max_bytes: usize,
    /// `None` after an error.
    pub high_watermark: Option<u64>,
    pub bytes: usize,
    pub batches: usize,
    /// Whether the topic is compacted. If so, a fetch may return nothing, because a restart can
    /// lower the high watermark below the records that compaction has kept.
    pub is_compacted: bool,
}

impl Verdict {
    /// Checks one fetch response. `shares` must be in the order of the request.
    pub fn fetched(&mut self, broker: u8, max_bytes: usize, shares: &[Share]) {
        let (mut bytes, mut batches) = (0, 0);
        for it in shares {
            let Share { place, offset, .. } = it;
            let is_empty = bytes + it.bytes == 0 && !it.is_compacted;
            if let Some(end) = it.high_watermark.filter(|end| is_empty && end > offset) {
                let text = format!(
                    "broker {broker} sends nothing of {place} from offset {offset}, the first \
                     partition of a fetch that has records (up to {end})"
                );
                self.anomaly("fetch-starved", &text);
            }
            (bytes, batches) = (bytes + it.bytes, batches + it.batches);
            if it.bytes > it.max_bytes && batches > 1 {
                let text = format!(
                    "broker {broker} sends {} bytes of {place} from offset {offset}, where the \
                     limit is {}, and not as the response's first batch",
                    it.bytes, it.max_bytes
                );
                self.anomaly("fetch-too-large", &text);
            }
        }
        if bytes > max_bytes && batches > 1 {
            let each = shares.iter().filter(|it| it.bytes > 0);
            let each: Vec<_> = each.map(|it| format!("{} from {}", it.place, it.offset)).collect();
            let text = format!(
                "broker {broker} sends {bytes} bytes in {batches} batches to a fetch of at most \
                 {max_bytes} ({})",
                each.join(", ")
            );
            self.anomaly("fetch-too-large", &text);
        }
        if bytes > max_bytes || shares.iter().any(|it| it.bytes > it.max_bytes) {
            self.note("first batches above a limit");
        }
    }
}
