//! The requests sent to a partition. They identify the topic by name, so a delayed request may
//! reach a recreated topic.
//!
//! The clients record each batch and each DeleteRecords here before they send it. The other checks
//! use this to tell what a log may contain, and how far it may be deleted.

use std::time::Duration;

use klog::types::ErrorCode;

use super::super::Place;
use super::super::records::Written;
use super::super::work::Topic;
use super::Verdict;

pub struct Asked {
    pub(super) place: Place,
    pub(super) topic: Topic,
    /// The batches, indexed by their number.
    pub(super) batches: Vec<Batch>,
    pub(super) deletions: Vec<Deletion>,
    /// The number of records sent, including retries. This is an upper bound on the log end offset.
    pub(super) records_sent: u64,
}

pub(super) struct Batch {
    pub records: Vec<Written>,
    pub bytes: usize,
    pub stamp: Option<Stamp>,
    /// When the batch was created, which is before it was first sent.
    pub since: Duration,
    /// How often the batch was sent without being rejected, and so may have been appended.
    pub possible_appends: u32,
}

/// Identifies a batch of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub producer: i64,
    pub epoch: i16,
    pub sequence: i32,
}

/// A DeleteRecords request.
pub(super) struct Deletion {
    /// The offset to delete up to, or `None` for the high watermark.
    pub to: Option<u64>,
    pub since: Duration,
    /// When the response arrived. Until then it is `Duration::MAX`, as the request may still take
    /// effect.
    pub until: Duration,
}

impl Asked {
    pub(super) fn new(place: Place, topic: Topic) -> Self {
        Self { place, topic, batches: Vec::new(), deletions: Vec::new(), records_sent: 0 }
    }

    pub fn next_batch(&self) -> usize {
        self.batches.len()
    }

    /// Records a batch that a producer has built. `bytes` is its size.
    pub fn add_batch(
        &mut self,
        records: Vec<Written>,
        bytes: usize,
        stamp: Option<Stamp>,
        verdict: &mut Verdict,
    ) {
        verdict.counts.records_sent += records.len() as u64;
        self.batches.push(Batch { records, bytes, stamp, since: verdict.now, possible_appends: 0 });
    }

    /// Records that a batch is about to be sent, for the first time or again.
    pub fn record_attempt(&mut self, batch: usize) {
        self.batches[batch].possible_appends += 1;
        self.records_sent += self.batches[batch].records.len() as u64;
    }

    /// Records a failed attempt to produce. After most errors the batch may still be in the log.
    pub fn record_failure(&mut self, batch: usize, error: ErrorCode) {
        // A broker returns these errors before it appends. Others, such as a timeout, may come
        // after.
        let is_rejected = matches!(
            error,
            ErrorCode::NotEnoughReplicas
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::MessageTooLarge
                | ErrorCode::RecordListTooLarge
                | ErrorCode::InvalidTimestamp
                | ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::UnknownProducerId
                | ErrorCode::InvalidProducerEpoch
        );
        if is_rejected {
            self.batches[batch].possible_appends -= 1;
        }
    }

    /// Records a DeleteRecords request, and returns its number.
    pub fn begin_deletion(&mut self, to: Option<u64>, verdict: &mut Verdict) -> usize {
        verdict.counts.deletions += 1;
        self.deletions.push(Deletion { to, since: verdict.now, until: Duration::MAX });
        self.deletions.len() - 1
    }

    /// Records the response to a DeleteRecords request, and checks its low watermark.
    pub fn finish_deletion(
        &mut self,
        number: usize,
        error: ErrorCode,
        low_watermark: Option<u64>,
        verdict: &mut Verdict,
    ) {
        let deletion = &mut self.deletions[number];
        deletion.until = verdict.now;

        let is_deleted = low_watermark.is_some_and(|low| low >= deletion.to.unwrap_or(0));
        if error == ErrorCode::None && !is_deleted {
            let text = format!(
                "DeleteRecords for {:?} in {} is acknowledged with {low_watermark:?}",
                deletion.to, self.place
            );
            verdict.anomaly("not-deleted", &text);
        }

        // Narrow down how far the request may have deleted. For one up to the high watermark, a
        // success shows that offset as the low watermark. A rejected one has deleted nothing. After
        // another error, such as a timeout, it may still have had its full effect.
        deletion.to = match error {
            ErrorCode::None => deletion.to.or(low_watermark),
            ErrorCode::OffsetOutOfRange
            | ErrorCode::PolicyViolation
            | ErrorCode::UnknownTopicOrPartition => Some(0),
            _ => deletion.to,
        };
    }
}
