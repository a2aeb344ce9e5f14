//! Checks the size of fetch responses (KIP-74). Only the first batch may exceed a limit, and the
//! first partition that has records must return some.

use super::super::Place;
use super::Verdict;

/// One partition's part of a response.
#[derive(Clone, Copy, Debug)]
pub struct FetchedPartition {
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
    /// Checks one fetch response. `partitions` must be in the order of the request.
    pub fn check_fetch_size(
        &mut self,
        broker: u8,
        max_bytes: usize,
        partitions: &[FetchedPartition],
    ) {
        let mut total_bytes = 0;
        let mut total_batches = 0;
        for partition in partitions {
            let FetchedPartition { place, offset, bytes, max_bytes: limit, .. } = *partition;
            total_bytes += bytes;
            total_batches += partition.batches;

            // While the response is still empty, no limit excuses a partition that has records to
            // read. Otherwise a batch above the limit would block its consumer for ever.
            if let Some(end) = partition.high_watermark
                && end > offset
                && total_bytes == 0
                && !partition.is_compacted
            {
                let text = format!(
                    "broker {broker} sends nothing of {place} from offset {offset}, the first \
                     partition of a fetch that has records (up to {end})"
                );
                self.anomaly("fetch-starved", &text);
            }
            // The count includes the earlier partitions, so only the response's first batch is
            // exempt.
            if bytes > limit && total_batches > 1 {
                let text = format!(
                    "broker {broker} sends {bytes} bytes of {place} from offset {offset}, where \
                     the limit is {limit}, and not as the response's first batch"
                );
                self.anomaly("fetch-too-large", &text);
            }
        }

        if total_bytes > max_bytes && total_batches > 1 {
            let sources: Vec<_> = partitions
                .iter()
                .filter(|partition| partition.bytes > 0)
                .map(|partition| format!("{} from {}", partition.place, partition.offset))
                .collect();
            let text = format!(
                "broker {broker} sends {total_bytes} bytes in {total_batches} batches to a fetch \
                 of at most {max_bytes} ({})",
                sources.join(", ")
            );
            self.anomaly("fetch-too-large", &text);
        }

        let exceeds_partition_limit =
            partitions.iter().any(|partition| partition.bytes > partition.max_bytes);
        if total_bytes > max_bytes || exceeds_partition_limit {
            self.note("first batches above a limit");
        }
    }
}
