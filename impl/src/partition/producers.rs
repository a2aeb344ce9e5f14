//! A partition's producer state: the last batches of each idempotent producer (KIP-98, KIP-360).
//!
//! The state is derived from the log, on followers too, so a new leader recognises a retry. A
//! snapshot preserves the state of deleted records, and the log cleaner keeps the headers of each
//! producer's last batches.
//!
//! A snapshot entry is an array of eight numbers, in Kafka's order: producer id, producer epoch,
//! last sequence, last offset, last offset delta, timestamp, and two fields about transactions.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use klog_host::Limit;
use serde::{Deserialize, Serialize};

use super::records::Rejection;
use crate::storage::disk::Disk;
use crate::storage::log::batch::BatchHeader;
use crate::storage::log::{Log, LogError, snapshot};
use crate::types::{ErrorCode, Offset};

/// The maximum number of requests that an idempotent producer has in flight.
const WINDOW: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Producers {
    /// Each producer's batches, oldest first: the last `WINDOW` committed ones and all uncommitted
    /// ones. Retries are thus still recognised after a truncation. No queue is empty.
    batches: BTreeMap<i64, VecDeque<Batch>>,
    /// The highest producer id whose state may be missing here. An unknown producer with a higher
    /// id has never written here, so it must start at sequence 0. Without that check, its second
    /// batch could be appended after its first batch was rejected.
    highest_forgotten: i64,
    /// The log lacks its first records, so any unknown producer may have written them. This follows
    /// from the log, and ends when the log starts again at offset 0.
    #[serde(skip)]
    lacks_front: bool,
    /// Old entries of `batches` were dropped on the assumption that everything below this offset is
    /// committed. After a truncation below it, the state must be rebuilt from the log.
    settled: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Batch {
    epoch: i16,
    /// The sequence numbers of the first and the last record.
    sequences: (i32, i32),
    offsets: Range<Offset>,
    timestamp: i64,
}

impl Batch {
    fn from_header(header: &BatchHeader) -> Self {
        let offsets = header.base_offset..header.next_offset();
        let sequences = (header.base_sequence, header.sequence(Offset(offsets.end.0 - 1)));
        Self { epoch: header.producer_epoch, sequences, offsets, timestamp: header.max_timestamp }
    }

    /// Converts a snapshot entry. Returns `None` if the entry has no batch, as when Kafka has seen
    /// only a transaction marker from the producer.
    fn from_entry(entry: snapshot::Entry) -> Option<Self> {
        let [_, epoch, last_sequence, last_offset, delta, timestamp, ..] = entry;
        if delta < 0 {
            return None;
        }

        let first_offset = u64::try_from(last_offset.checked_sub(delta)?).ok()?;
        let offsets = Offset(first_offset)..Offset(last_offset as u64 + 1);
        // Sequence numbers wrap from `i32::MAX` to 0.
        let first_sequence = (last_sequence - delta) as i32 & i32::MAX;
        let sequences = (first_sequence, last_sequence as i32);
        Some(Self { epoch: epoch as i16, sequences, offsets, timestamp })
    }

    /// Converts the batch into a snapshot entry. The last two fields are about transactions.
    fn entry(&self, producer: i64) -> snapshot::Entry {
        let last_offset = self.offsets.end.0 as i64 - 1;
        let delta = last_offset - self.offsets.start.0 as i64;
        let (_, last_sequence) = self.sequences;
        let epoch = self.epoch.into();
        [producer, epoch, last_sequence.into(), last_offset, delta, self.timestamp, -1, -1]
    }

    /// The sequence number that follows this batch. It wraps from `i32::MAX` to 0.
    fn next_sequence(&self) -> i32 {
        let (_, last_sequence) = self.sequences;
        last_sequence.wrapping_add(1) & i32::MAX
    }

    /// Whether `other`, from the same producer, is this batch sent again.
    fn is_same_as(&self, other: &Self) -> bool {
        self.epoch == other.epoch && self.sequences == other.sequences
    }
}

impl Producers {
    /// Creates an empty state. Producers up to the id `highest_forgotten` may have written before,
    /// and -1 means that none has.
    pub fn new(highest_forgotten: i64) -> Self {
        Self { batches: BTreeMap::new(), highest_forgotten, lacks_front: false, settled: Offset(0) }
    }

    /// Rebuilds the state from the log's producer snapshot and the batches after it.
    pub fn read<D: Disk>(&mut self, log: &Log<D>, hw: Offset) -> Result<(), LogError> {
        let from = self.read_snapshot(log, hw)?;
        log.for_each_header(from, |header| self.append(header, hw))
    }

    /// Rebuilds the state from the snapshot alone. Returns the offset from which batches must still
    /// be replayed.
    pub fn read_snapshot<D: Disk>(&mut self, log: &Log<D>, hw: Offset) -> Result<Offset, LogError> {
        *self = Self::new(self.highest_forgotten);
        self.know_only_from(log.start());

        let (from, entries) = log.snapshot()?;
        for entry in entries {
            if let Some(batch) = Batch::from_entry(entry) {
                let [producer, ..] = entry;
                self.push(producer, batch, hw);
            }
            // The snapshot lacks the older batches, so a truncation below it needs a rebuild.
            self.settled = from;
        }
        Ok(from)
    }

    /// Notes that this replica may never have seen the records below `start`. Unless `start` is 0,
    /// any unknown producer may then have written to this partition before.
    pub fn know_only_from(&mut self, start: Offset) {
        self.lacks_front = start.0 > 0;
    }

    /// Notes that producers up to `id` may have written records that are missing from this log.
    pub fn may_have_forgotten(&mut self, id: i64) {
        self.highest_forgotten = self.highest_forgotten.max(id);
    }

    /// The snapshot entries of the batches that end at or below `at`.
    pub fn snapshot(&self, at: Offset) -> Vec<snapshot::Entry> {
        let mut entries = Vec::new();
        for (producer, batches) in &self.batches {
            let covered = batches.iter().filter(|batch| batch.offsets.end <= at);
            entries.extend(covered.map(|batch| batch.entry(*producer)));
        }
        entries
    }

    pub fn knows(&self, producer: i64) -> bool {
        self.batches.contains_key(&producer)
    }

    /// The base offsets of all remembered batches.
    pub fn bases(&self) -> impl Iterator<Item = Offset> {
        self.batches.values().flatten().map(|batch| batch.offsets.start)
    }

    /// Checks a batch's producer epoch and sequence. Returns the offsets of the original if the
    /// batch is a retry, or `None` if it is to be appended.
    pub fn check(&self, header: &BatchHeader) -> Result<Option<Range<Offset>>, Rejection> {
        if header.producer_id < 0 {
            return Ok(None);
        }

        let new = Batch::from_header(header);
        let known = self.batches.get(&header.producer_id);
        let may_be_forgotten = self.lacks_front || header.producer_id <= self.highest_forgotten;
        let expected = match known.and_then(VecDeque::back) {
            // The producer's earlier batches may be gone from this log, so any sequence is
            // accepted.
            None if may_be_forgotten => return Ok(None),
            Some(last) if new.epoch < last.epoch => {
                return Err((ErrorCode::InvalidProducerEpoch, "the producer has a newer epoch"));
            }
            Some(last) if new.epoch == last.epoch => last.next_sequence(),
            // A new producer, or a new epoch, starts at 0.
            _ => 0,
        };

        // A retry repeats one of the producer's last batches.
        let mut window = known.into_iter().flatten().rev().take(WINDOW);
        match window.find(|batch| batch.is_same_as(&new)) {
            Some(first) => Ok(Some(first.offsets.clone())),
            None if new.sequences.0 == expected => Ok(None),
            None => {
                Err((ErrorCode::OutOfOrderSequenceNumber, "it is not the producer's next batch"))
            }
        }
    }

    /// The timestamp of this batch, or of its first copy if it is a retry.
    pub fn first_time(&self, header: &BatchHeader) -> i64 {
        let new = Batch::from_header(header);
        let mut known = self.batches.get(&header.producer_id).into_iter().flatten();
        let original = known.rfind(|batch| batch.is_same_as(&new));
        original.unwrap_or(&new).timestamp
    }

    /// Remembers an appended batch, if it is from an idempotent producer.
    pub fn append(&mut self, header: &BatchHeader, hw: Offset) {
        if header.producer_id >= 0 && !header.is_control() {
            self.push(header.producer_id, Batch::from_header(header), hw);
        }
    }

    fn push(&mut self, producer: i64, batch: Batch, hw: Offset) {
        let batches = self.batches.entry(producer).or_default();
        batches.push_back(batch);

        // Drop the oldest batch as long as `WINDOW` committed ones follow it.
        while let Some(batch) = batches.get(WINDOW)
            && batch.offsets.end <= hw
        {
            self.settled = self.settled.max(batch.offsets.end);
            batches.pop_front();
        }

        if Limit::Producers.is_exceeded_by(self.batches.len()) {
            self.forget_older_half();
        }
    }

    /// Forgets the half of the producers whose last batches are the oldest.
    fn forget_older_half(&mut self) {
        let last_base = |batches: &VecDeque<Batch>| batches.back().map(|batch| batch.offsets.start);
        let mut last_bases: Vec<_> = self.batches.values().map(last_base).collect();
        let (_, &mut median, _) = last_bases.select_nth_unstable(Limit::Producers.value() / 2);

        self.batches.retain(|producer, batches| {
            let is_forgotten = last_base(batches) < median;
            if is_forgotten {
                self.highest_forgotten = self.highest_forgotten.max(*producer);
            }
            !is_forgotten
        });
    }

    /// Forgets the batches above `leo`. Returns false if the state must be rebuilt from the log,
    /// which happens when committed batches are truncated after an unclean election.
    pub fn truncate(&mut self, leo: Offset) -> bool {
        self.batches.retain(|_, batches| {
            batches.retain(|batch| batch.offsets.end <= leo);
            !batches.is_empty()
        });
        if leo == Offset(0) {
            self.lacks_front = false;
        }
        leo >= self.settled
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::log::batch::{self, NewRecord};

    /// The header of a batch with two records, whose base offset is `at`.
    fn header(producer_id: i64, producer_epoch: i16, base_sequence: i32, at: u64) -> BatchHeader {
        let plain =
            BatchHeader::decode(&batch::build(&[NewRecord::default(); 2]).unwrap()).unwrap();
        BatchHeader { producer_id, producer_epoch, base_sequence, base_offset: Offset(at), ..plain }
    }

    /// Checks a producer's batch with this epoch and base sequence. Returns `Ok(None)` if it is to
    /// be appended, and the base offset of its original if it is a retry.
    fn check(
        producers: &Producers,
        id: i64,
        epoch: i16,
        sequence: i32,
    ) -> Result<Option<u64>, ErrorCode> {
        let checked = producers.check(&header(id, epoch, sequence, 0));
        let original = checked.map_err(|(error, _)| error)?;
        Ok(original.map(|offsets| offsets.start.0))
    }

    /// No producer id is this low, so no producer counts as forgotten.
    const NONE_FORGOTTEN: i64 = -1;

    /// The result for a batch that is neither the next one nor a retry.
    const GAP: Result<Option<u64>, ErrorCode> = Err(ErrorCode::OutOfOrderSequenceNumber);

    #[test]
    fn only_the_next_batch_is_appended_and_five_are_recognised() {
        let mut producers = Producers::new(NONE_FORGOTTEN);

        // An unknown producer must start at sequence 0.
        assert_eq!(check(&producers, 7, 0, 2), GAP);
        assert_eq!(check(&producers, 7, 0, 0), Ok(None));

        // Six committed batches have the sequences 0 to 11 and the offsets 100 to 111. Only the
        // last five are recognised as retries, and 12 is the next sequence.
        for n in 0..6 {
            producers.append(&header(7, 1, 2 * n, 100 + 2 * n as u64), Offset(999));
        }
        let found = [0, 2, 10, 11, 12, 14].map(|sequence| check(&producers, 7, 1, sequence));
        assert_eq!(found, [GAP, Ok(Some(102)), Ok(Some(110)), GAP, Ok(None), GAP]);

        // An older epoch is fenced, and a newer one starts at 0.
        assert_eq!(check(&producers, 7, 0, 12), Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(check(&producers, 7, 2, 10), GAP);
        assert_eq!(check(&producers, 7, 2, 0), Ok(None));

        // The sequence wraps around.
        producers.append(&header(8, 0, i32::MAX - 1, 200), Offset(0));
        assert_eq!(check(&producers, 8, 0, 0), Ok(None));
    }

    #[test]
    fn a_truncation_brings_the_earlier_window_back() {
        let mut producers = Producers::new(NONE_FORGOTTEN);

        // Producer 7 writes the offsets 0 to 39, with the same sequences, and producer 8 one batch
        // after them. The high watermark is 20.
        for n in 0..20 {
            producers.append(&header(7, 0, 2 * n, 2 * n as u64), Offset(20));
        }
        producers.append(&header(8, 0, 0, 40), Offset(20));

        // The state survives a truncation to the high watermark, but must be rebuilt after a lower
        // one.
        assert!(producers.truncate(Offset(20)));
        assert!(!producers.clone().truncate(Offset(18)));

        // The last five batches below offset 20 are recognised again, and producer 8 is unknown.
        let found = [10, 18, 20, 22].map(|sequence| check(&producers, 7, 0, sequence));
        assert_eq!(found, [Ok(Some(10)), Ok(Some(18)), Ok(None), GAP]);
        assert_eq!(check(&producers, 8, 0, 0), Ok(None));
        assert_eq!(check(&producers, 8, 0, 2), GAP);
    }

    #[test]
    fn a_forgotten_producer_goes_on_anywhere() {
        let mut producers = Producers::new(NONE_FORGOTTEN);

        // One producer more than the limit of 10,000 makes the partition forget those below 5000.
        for id in 0..=10_000 {
            producers.append(&header(id, 0, 0, 2 * id as u64), Offset(0));
        }

        // Only a forgotten producer may go on at any sequence, and neither a known nor a new one.
        let found = [4999, 5000, 10_001].map(|id| check(&producers, id, 0, 50));
        assert_eq!(found, [Ok(None), GAP, GAP]);
        assert_eq!(producers.batches.len(), 5001);
        assert_eq!(check(&Producers::new(7), 7, 0, 50), Ok(None));
    }

    #[test]
    fn a_log_that_starts_again_at_0_has_forgotten_nobody() {
        // Producers up to id 3 are forgotten. While the log lacks its first records, any other may
        // be too.
        let mut resumed = Producers::new(3);
        resumed.know_only_from(Offset(2));
        assert_eq!(check(&resumed, 7, 0, 1), Ok(None));

        // That doubt ends only with a truncation to offset 0.
        let mut truncated = resumed.clone();
        truncated.truncate(Offset(1));
        assert_eq!(check(&truncated, 7, 0, 1), Ok(None));
        truncated.truncate(Offset(0));
        assert_eq!(check(&truncated, 7, 0, 1), GAP);

        // It also ends if the log starts at 0 again, but producer 3 stays forgotten.
        resumed.know_only_from(Offset(0));
        assert_eq!([3, 7].map(|id| check(&resumed, id, 0, 1)), [Ok(None), GAP]);
    }
}
