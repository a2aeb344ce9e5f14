//! Tracks which of a partition's batches were produced, read, acknowledged and lost.
//!
//! Only one process appends in a leader epoch, so an epoch and an offset identify a batch. A
//! consumer may fetch any batch, so a small entry is kept for each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use klog::process_log::line::{Batch, Offsets};
use klog::replica::io::{BatchShape, ReadRange};
use klog::types::{Epoch, Offset};

use super::state::Log;
use super::{Location, expect_same};

#[derive(Default)]
pub struct Records {
    epochs: BTreeMap<Epoch, LeaderEpoch>,
    /// The highest offset up to which any replica has compacted.
    compacted: Offset,
    /// The highest offset up to which a read has shown compaction.
    read_as_compacted: Offset,
    /// The log line of that read.
    read_as_compacted_at: Location,
}

struct LeaderEpoch {
    epoch: Epoch,
    /// The log line at which this epoch's leader took over.
    location: Location,
    /// The leader's log start offset when it took over. `leo` was its log end offset at that time,
    /// and `previous_epoch` was the epoch of its last record.
    start: Offset,
    leo: Offset,
    previous_epoch: Option<Epoch>,
    batches: Vec<Produced>,
    /// Whether the leader's disk had been altered.
    has_altered_disk: bool,
}

struct Produced {
    base: Offset,
    next: Offset,
    crc: u32,
    /// The leader epoch in which the batch was first acknowledged. This can be later than the
    /// batch's own epoch if only a retry was acknowledged.
    acknowledged_in: Option<Epoch>,
}

/// Counts of the records that were acknowledged with acks=all.
#[derive(Default)]
pub struct Acknowledged {
    pub all: u64,
    /// The acknowledged records that a later leader lacks.
    pub lost: u64,
    /// The first loss that no unclean election explains.
    pub first_loss: Option<LostBatch>,
}

/// An acknowledged batch that a later leader lacks.
pub struct LostBatch {
    /// The log line at which that leader took over.
    pub location: Location,
    /// The epoch and the base offset of the batch.
    pub epoch: Epoch,
    pub base: Offset,
}

/// A leader that took over without the end of an earlier epoch.
#[derive(Clone, Copy)]
struct Cut<'a> {
    leader: &'a LeaderEpoch,
    /// The leader lacks that epoch's records from this offset on.
    from: Offset,
}

impl Records {
    /// Records the start of a leader epoch. The epoch cache of `log` must already contain it.
    pub fn begin(
        &mut self,
        epoch: Epoch,
        log: &Log,
        has_altered_disk: bool,
        location: Location,
    ) -> Result<(), String> {
        // The last entry of the cache is the new epoch, so the one before it is that of the last
        // record.
        let previous_epoch = log.epochs.iter().rev().nth(1).map(|(previous, _)| *previous);
        let Offsets { start, leo, .. } = log.offsets;
        let begun = LeaderEpoch {
            epoch,
            location,
            start,
            leo,
            previous_epoch,
            batches: Vec::new(),
            has_altered_disk,
        };
        match self.epochs.insert(epoch, begun) {
            None => Ok(()),
            Some(_) => Err(format!("leader epoch {epoch} has had a leader before")),
        }
    }

    pub fn append(&mut self, Batch { base, next, epoch, crc }: Batch) {
        let batch = Produced { base, next, crc, acknowledged_in: None };
        self.epochs.get_mut(&epoch).expect("it has begun").batches.push(batch);
    }

    /// Records that the leader of `epoch` acknowledged the batch at `base`. If the producer retried
    /// the batch, it may have been written in an earlier epoch, or may already be deleted.
    pub fn acknowledge(&mut self, log: &Log, epoch: Epoch, base: Offset) {
        let is_of_this_epoch = self.epochs[&epoch].leo <= base;
        let written_in = if is_of_this_epoch { Some(epoch) } else { log.epoch_at(base) };
        let Some(writer) = written_in.and_then(|epoch| self.epochs.get_mut(&epoch)) else { return };

        let position = writer.batches.partition_point(|batch| batch.base < base);
        if let Some(batch) = writer.batches.get_mut(position) {
            let first = batch.acknowledged_in.unwrap_or(epoch);
            batch.acknowledged_in = Some(first.min(epoch));
        }
    }

    /// Checks that a batch treated as a retry has the size and checksum of the batch at `base`.
    pub fn check_retry(
        &self,
        log: &Log,
        base: Offset,
        records: u32,
        crc: u32,
    ) -> Result<(), String> {
        if base < log.offsets.start {
            return Ok(());
        }
        let Some(first) = self.batch_at(log, base) else { return Ok(()) };

        let retry = Batch { base, next: Offset(base.0 + u64::from(records)), crc, ..first };
        expect_same("treats as a retry the batch", &retry, &first)
    }

    /// Whether this log has an acknowledged batch at this offset or a later one.
    pub fn is_acknowledged_from(&self, log: &Log, from: Offset) -> bool {
        self.epochs.values().any(|leader| {
            leader.batches.iter().any(|batch| {
                let is_in_range = from < batch.next && batch.next <= log.offsets.leo;
                is_in_range
                    && log.epoch_at(batch.base) == Some(leader.epoch)
                    && batch.acknowledged_in.is_some()
            })
        })
    }

    /// The batch that has the record at this offset of this log.
    fn batch_at(&self, log: &Log, offset: Offset) -> Option<Batch> {
        self.produced(log.epoch_at(offset)?, offset)
    }

    /// Returns the first batch of this epoch that ends after `offset`.
    pub fn produced(&self, epoch: Epoch, offset: Offset) -> Option<Batch> {
        let batches = &self.epochs.get(&epoch)?.batches;
        let position = batches.partition_point(|batch| batch.next <= offset);
        let &Produced { base, next, crc, .. } = batches.get(position)?;
        Some(Batch { base, next, epoch, crc })
    }

    /// Checks that `read` holds the batches in `range`, or a prefix of them, exactly as they were
    /// produced. In the compacted part of a log, a batch may be rewritten or missing, but a
    /// follower must get each epoch's first batch.
    pub fn check_read(
        &mut self,
        log: &Log,
        range: ReadRange,
        is_for_follower: bool,
        read: &[Batch],
        location: Location,
    ) -> Result<(), String> {
        let mut offset = range.from;
        for batch in read {
            let follows_compacted_gap = offset < batch.base && batch.base <= log.cleaned;
            if follows_compacted_gap {
                // A follower learns where an epoch starts from its first batch, so that batch must
                // not be in the gap. An epoch that begins at the log start may have lost its first
                // batch, hence the 1.
                let gap = offset.max(Offset(log.offsets.start.0 + 1))..batch.base;
                if is_for_follower
                    && let Some((epoch, _)) =
                        log.epochs.iter().find(|(_, start)| gap.contains(start))
                {
                    return Err(format!("it reads past the first batch of leader epoch {epoch}"));
                }
                self.note_gap(batch.base, location);
                offset = batch.base;
            }

            let mut expected =
                self.batch_at(log, offset).filter(|produced| produced.next <= range.upto);
            // The cleaner may have rewritten the batch, which changes its checksum.
            if let Some(expected) = &mut expected
                && expected.base < log.cleaned
            {
                if expected.crc != batch.crc {
                    self.note_gap(Offset(batch.base.0 + 1), location);
                }
                expected.crc = batch.crc;
            }
            expect_same("reads the batch", &Some(*batch), &expected)?;
            offset = batch.next;
        }
        Ok(())
    }

    /// Records that some replica has compacted its log up to this offset.
    pub fn compact(&mut self, upto: Offset) {
        self.compacted = self.compacted.max(upto);
    }

    /// Records that a read has shown signs of compaction below `upto`.
    fn note_gap(&mut self, upto: Offset, location: Location) {
        if self.read_as_compacted < upto {
            self.read_as_compacted = upto;
            self.read_as_compacted_at = location;
        }
    }

    /// Checks that some replica's compaction explains every missing or rewritten batch. This waits
    /// for the end of the run, because no logged message orders a repair after that compaction.
    pub fn check_gaps(&self) -> Result<(), (Location, String)> {
        let upto = self.read_as_compacted;
        if upto <= self.compacted {
            return Ok(());
        }
        let what = format!("its log lacks records below {upto} that no replica has compacted");
        Err((self.read_as_compacted_at, what))
    }

    /// Returns the end offset of the last gap or rewritten batch among `batches`, or 0 if there is
    /// none. Both are signs of compaction. `from` is the fetch offset.
    pub fn cleaned_in(&self, from: Offset, batches: &[BatchShape], crcs: &[u32]) -> Offset {
        let mut offset = from;
        let mut cleaned = Offset(0);
        for (&BatchShape { base, next, epoch }, &crc) in batches.iter().zip(crcs) {
            if self.produced(epoch, base) != Some(Batch { base, next, epoch, crc }) {
                cleaned = next;
            } else if offset < base {
                cleaned = base;
            }
            offset = next;
        }
        cleaned
    }

    /// Whether this leader took over without the batch of `epoch` that ends at `next`.
    fn lacks<'a>(&'a self, mut leader: &'a LeaderEpoch, epoch: Epoch, next: Offset) -> bool {
        // Walk back through the leaders whose logs this one continues. A batch below a log start
        // was deleted, which is no loss.
        while leader.start < next {
            let Some(previous_epoch) = leader.previous_epoch else { return true };
            if previous_epoch < epoch || leader.leo < next {
                return true;
            }
            if previous_epoch == epoch {
                return false;
            }
            leader = &self.epochs[&previous_epoch];
        }
        false
    }

    /// Returns the leader epochs in order, without those of altered disks that left no trace: a
    /// later leader has taken over, and its log does not continue theirs.
    ///
    /// For example, b1 leads from an old backup, and then b2 leads with a log that has nothing of
    /// b1's epoch. What b1 lacked is then not lost.
    fn lasting_leaders(&self) -> Vec<&LeaderEpoch> {
        let mut lasting_leaders = Vec::new();
        let mut continued = BTreeSet::new();
        for leader in self.epochs.values().rev() {
            let is_last = lasting_leaders.is_empty();
            if !leader.has_altered_disk || is_last || continued.contains(&leader.epoch) {
                continued.extend(leader.previous_epoch);
                lasting_leaders.push(leader);
            }
        }
        lasting_leaders.reverse();
        lasting_leaders
    }

    /// Returns, for each epoch, the later leader that lacks the most of it.
    ///
    /// Suppose that a new leader's log ends in epoch E. Any loss before E is found by checking the
    /// leader of E. So the new leader is checked only for the rest of E, and for the epochs between
    /// E and its own.
    fn deepest_cuts<'a>(&self, leaders: &[&'a LeaderEpoch]) -> BTreeMap<Epoch, Cut<'a>> {
        let mut cuts = BTreeMap::new();
        for &leader in leaders {
            for (&earlier, _) in
                self.epochs.range(leader.previous_epoch.unwrap_or(Epoch(0))..leader.epoch)
            {
                // The leader has the epoch of its last record up to its LEO. Of a later epoch it
                // has nothing, but the offsets below its log start count as deleted rather than
                // lost.
                let from =
                    if Some(earlier) == leader.previous_epoch { leader.leo } else { leader.start };
                let cut = Cut { leader, from };
                let deepest = cuts.entry(earlier).or_insert(cut);
                if from < deepest.from {
                    *deepest = cut;
                }
            }
        }
        cuts
    }

    /// Counts the acknowledged and the lost records. `unclean` has the leader epochs that began
    /// with an unclean election, which explains only the loss of records from earlier epochs.
    pub fn acknowledged(&self, unclean: &BTreeSet<Epoch>) -> Acknowledged {
        let lasting_leaders = self.lasting_leaders();
        let cuts = self.deepest_cuts(&lasting_leaders);

        let mut count = Acknowledged::default();
        for (&epoch, writer) in &self.epochs {
            let deepest_cut = cuts.get(&epoch);
            for batch in &writer.batches {
                let Some(acknowledged_in) = batch.acknowledged_in else { continue };
                count.all += batch.next.0 - batch.base.0;

                // Usually a batch is acknowledged in its own epoch. Every later leader must then
                // have it, so it is enough to look at the one that lacks the most of that epoch.
                let lacking_leader = if acknowledged_in == epoch {
                    deepest_cut.filter(|cut| batch.next > cut.from).map(|cut| cut.leader)
                } else {
                    // Only a retry was acknowledged, in a later epoch. For example, the batch is
                    // written in epoch 1, the leader of epoch 2 lacks it, and that of epoch 3 has
                    // it and acknowledges the retry. Only the leaders from epoch 3 on must have it.
                    lasting_leaders.iter().copied().find(|leader| {
                        leader.epoch >= acknowledged_in && self.lacks(leader, epoch, batch.next)
                    })
                };
                let Some(leader) = lacking_leader else { continue };
                // Records below that leader's log start count as deleted.
                count.lost += batch.next.0 - batch.base.max(leader.start).0;

                // An unclean election excuses the loss if it came after the acknowledgement, and no
                // later than the election of that leader.
                let between = (Bound::Excluded(acknowledged_in), Bound::Included(leader.epoch));
                let is_excused = unclean.range(between).next().is_some();
                if !is_excused {
                    let lost = LostBatch { location: leader.location, epoch, base: batch.base };
                    count.first_loss.get_or_insert(lost);
                }
            }
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::past::Past;

    /// Epoch 1 has one record. The leader of epoch 2 lacks it, and the leader of epoch 3
    /// acknowledges it.
    #[test]
    fn a_retry_binds_the_leaders_after_its_acknowledgement() {
        let lost = |last_follows| run(last_follows).acknowledged(&BTreeSet::new()).lost;
        assert_eq!([1, 2, 3].map(lost), [0, 1, 0]);
    }

    #[test]
    fn an_unclean_election_excuses_no_later_acknowledgement() {
        let is_excused =
            |unclean| run(2).acknowledged(&[Epoch(unclean)].into()).first_loss.is_none();
        assert_eq!([2, 3, 4].map(is_excused), [false, false, true]);
    }

    #[test]
    fn an_altered_log_inherits_only_the_compaction_of_some_replica() {
        let is_allowed = |(compacted, read)| {
            let (mut records, log) = three_batches(0);
            let log = Log { cleaned: log.offsets.leo, ..log };
            let range = ReadRange { from: Offset(3), upto: Offset(9) };
            records.check_read(&log, range, false, &[read], Location::default()).unwrap();
            records.compact(Offset(compacted));
            records.check_gaps().is_ok()
        };
        let rewritten = Batch { crc: 1, ..batch(3) };
        assert_eq!([(0, batch(3)), (6, batch(6)), (6, rewritten)].map(is_allowed), [true; 3]);
        assert_eq!([(5, batch(6)), (3, rewritten)].map(is_allowed), [false; 2]);
    }

    #[test]
    fn an_altered_log_regains_only_the_front_of_its_first_batch() {
        let regains = |(began, start)| {
            let (records, log) = three_batches(began);
            let logs = Past::default().cut_to(&log, Offset(start), Offset(9), &records);
            logs.first().map(|former| former.regains_front)
        };
        assert_eq!([(4, 4), (4, 3)].map(regains), [Some(false), Some(true)]);
        assert_eq!([(4, 2), (3, 0)].map(regains), [None; 2]);
    }

    fn batch(base: u64) -> Batch {
        Batch { base: Offset(base), next: Offset(base + 3), epoch: Epoch(1), crc: 0 }
    }

    /// Returns three batches of three records, and a log that has them from `start` on.
    fn three_batches(start: u64) -> (Records, Log) {
        let mut records = Records::default();
        records.begin(Epoch(1), &Log::default(), false, Location::default()).unwrap();
        for base in [0, 3, 6] {
            records.append(batch(base));
        }
        let offsets = Offsets { start: Offset(start), leo: Offset(9), ..Offsets::default() };
        (records, Log { offsets, epochs: [(Epoch(1), offsets.start)].into(), ..Log::default() })
    }

    /// Returns four leader epochs, of which the last continues the log of epoch `last_follows`.
    fn run(last_follows: i32) -> Records {
        let mut records = Records::default();
        for (epoch, previous_epoch) in [(1, None), (2, None), (3, Some(1)), (4, Some(last_follows))]
        {
            let begun = LeaderEpoch {
                epoch: Epoch(epoch),
                location: Location::default(),
                start: Offset(0),
                leo: if previous_epoch.is_some() { Offset(1) } else { Offset(0) },
                previous_epoch: previous_epoch.map(Epoch),
                batches: Vec::new(),
                has_altered_disk: false,
            };
            records.epochs.insert(begun.epoch, begun);
        }

        let batch =
            Produced { base: Offset(0), next: Offset(1), crc: 0, acknowledged_in: Some(Epoch(3)) };
        records.epochs.get_mut(&Epoch(1)).unwrap().batches.push(batch);
        records
    }
}
