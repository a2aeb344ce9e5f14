//! The requests sent to a partition. They identify the topic by name, so a delayed request may
//! reach a recreated topic.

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
    pub(super) offsets: u64,
}

pub(super) struct Batch {
    pub records: Vec<Written>,
    pub bytes: usize,
    pub stamp: Option<Stamp>,
    /// When the batch was created, which is before it was first sent.
    pub since: Duration,
    /// How often the batch was sent without being rejected, and so may have been appended.
    pub chances: u32,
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
        Self { place, topic, batches: Vec::new(), deletions: Vec::new(), offsets: 0 }
    }

    pub fn next_batch(&self) -> usize {
        self.batches.len()
    }

    pub fn writes(
        &mut self,
        (records, bytes): (Vec<Written>, usize),
        stamp: Option<Stamp>,
        verdict: &mut Verdict,
    ) {
        verdict.counts.records_sent += records.len() as u64;
        self.batches.push(Batch { records, bytes, stamp, since: verdict.now, chances: 0 });
    }

    pub fn sends(&mut self, batch: usize) {
        self.batches[batch].chances += 1;
        self.offsets += self.batches[batch].records.len() as u64;
    }

    /// Records a failed attempt to produce. After most errors the batch may still be in the log.
    pub fn failed(&mut self, batch: usize, error: ErrorCode) {
        let is_rejected = matches!(
            error,
            ErrorCode::NotEnoughReplicas
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::MessageTooLarge
                | ErrorCode::RecordListTooLarge
                | ErrorCode::InvalidTimestamp
                | ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::InvalidProducerEpoch
        );
        self.batches[batch].chances -= u32::from(is_rejected);
    }

    /// Records a DeleteRecords request, and returns its number.
    pub fn deletes(&mut self, to: Option<u64>, verdict: &mut Verdict) -> usize {
        verdict.counts.deletions += 1;
        self.deletions.push(Deletion { to, since: verdict.now, until: Duration::MAX });
        self.deletions.len() - 1
    }

    /// Records the response to a DeleteRecords request, and checks its low watermark.
    pub fn deleted(
        &mut self,
        number: usize,
        (error, low): (ErrorCode, Option<u64>),
        verdict: &mut Verdict,
    ) {
        let deletion = &mut self.deletions[number];
        deletion.until = verdict.now;
        if error == ErrorCode::None && low < deletion.to.or(Some(0)) {
            let (place, to) = (self.place, deletion.to);
            let text = format!("DeleteRecords for {to:?} in {place} is acknowledged with {low:?}");
            verdict.anomaly("not-deleted", &text);
        }
        deletion.to = match error {
            ErrorCode::None => deletion.to.or(low),
            ErrorCode::OffsetOutOfRange
            | ErrorCode::PolicyViolation
            | ErrorCode::UnknownTopicOrPartition => Some(0),
            _ => deletion.to,
        };
    }
}
