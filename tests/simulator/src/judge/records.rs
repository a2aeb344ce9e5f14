//! Tracks which of a partition's batches were produced, read, acknowledged and lost.
//!
//! Only one process appends in a leader epoch, so an epoch and an offset identify a batch. A
//! consumer may fetch any batch, so a small entry is kept for each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use klog::replica::io::{BatchShape, ReadRange};
use klog::types::{Epoch, Offset};
use klog::witness::line::Batch;

use super::state::Log;
use super::{Place, same};

#[derive(Default)]
pub struct Records {
    epochs: BTreeMap<Epoch, LeaderEpoch>,
    /// The highest offset up to which any replica has compacted.
    compacted: Offset,
    /// The highest offset up to which a read has shown compaction, and that read.
    read_as_compacted: (Offset, Place),
}

struct LeaderEpoch {
    epoch: Epoch,
    /// The log line at which this epoch's leader took over.
    place: Place,
    /// The leader's log start offset when it took over. `leo` was its log end offset at that time,
    /// and `follows` was the epoch of its last record.
    start: Offset,
    leo: Offset,
    follows: Option<Epoch>,
    batches: Vec<Produced>,
    /// Whether the leader's disk had been altered.
    is_suspect: bool,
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
    /// The first loss that no unclean election explains: the log line at which the leader took
    /// over, and the epoch and offset of the batch that this leader lacks.
    pub first_loss: Option<(Place, Epoch, Offset)>,
}

impl Records {
    /// Records the start of a leader epoch. The epoch cache of `log` must already contain it.
    pub fn begin(
        &mut self,
        epoch: Epoch,
        (log, is_suspect): (&Log, bool),
        place: Place,
    ) -> Result<(), String> {
        let follows = log.epochs.iter().rev().nth(1).map(|entry| entry.0);
        let (start, leo) = (log.offsets.start, log.offsets.leo);
        let begun =
            LeaderEpoch { epoch, place, start, leo, follows, batches: Vec::new(), is_suspect };
        let earlier = self.epochs.insert(epoch, begun);
        earlier.map_or(Ok(()), |_| Err(format!("leader epoch {epoch} has had a leader before")))
    }

    pub fn append(&mut self, Batch { base, next, epoch, crc }: Batch) {
        let batch = Produced { base, next, crc, acknowledged_in: None };
        self.epochs.get_mut(&epoch).expect("it has begun").batches.push(batch);
    }

    /// Records that the leader of `epoch` acknowledged the batch at `base`. If the producer retried
    /// the batch, it may have been written in an earlier epoch, or may already be deleted.
    pub fn acknowledge(&mut self, log: &Log, epoch: Epoch, base: Offset) {
        let is_own = self.epochs[&epoch].leo <= base;
        let of = if is_own { Some(epoch) } else { log.epoch_at(base) };
        if let Some(LeaderEpoch { batches, .. }) = of.and_then(|it| self.epochs.get_mut(&it)) {
            let at = batches.partition_point(|it| it.base < base);
            if let Some(Produced { acknowledged_in: first, .. }) = batches.get_mut(at) {
                *first = Some(first.map_or(epoch, |it| it.min(epoch)));
            }
        }
    }

    /// Checks that a batch treated as a retry has the size and checksum of the batch at `base`.
    pub fn check_retry(
        &self,
        log: &Log,
        base: Offset,
        (records, crc): (u32, u32),
    ) -> Result<(), String> {
        let Some(first) = self.at(log, base).filter(|_| base >= log.offsets.start) else {
            return Ok(());
        };
        let retry = Batch { base, next: Offset(base.0 + u64::from(records)), crc, ..first };
        same("treats as a retry the batch", &retry, &first)
    }

    /// Whether this log has an acknowledged batch at this offset or a later one.
    pub fn is_acknowledged_from(&self, log: &Log, from: Offset) -> bool {
        self.epochs.iter().any(|(epoch, it)| {
            let is_there = |it: &&Produced| {
                from < it.next
                    && it.next <= log.offsets.leo
                    && log.epoch_at(it.base) == Some(*epoch)
            };
            it.batches.iter().filter(is_there).any(|it| it.acknowledged_in.is_some())
        })
    }

    /// The batch that has the record at this offset of this log.
    fn at(&self, log: &Log, offset: Offset) -> Option<Batch> {
        self.produced(log.epoch_at(offset)?, offset)
    }

    pub fn produced(&self, epoch: Epoch, offset: Offset) -> Option<Batch> {
        let batches = &self.epochs.get(&epoch)?.batches;
        let &Produced { base, next, crc, .. } =
            batches.get(batches.partition_point(|it| it.next <= offset))?;
        Some(Batch { base, next, epoch, crc })
    }

    /// Checks that `read` holds the batches in `range`, or a prefix of them, exactly as they were
    /// produced. In the compacted part of a log, a batch may be rewritten or missing, but a
    /// follower must get each epoch's first batch.
    pub fn check_read(
        &mut self,
        log: &Log,
        (range, is_followers): (ReadRange, bool),
        read: &[Batch],
        place: Place,
    ) -> Result<(), String> {
        let mut offset = range.from;
        for batch in read {
            if offset < batch.base && batch.base <= log.cleaned {
                let gap = offset.max(Offset(log.offsets.start.0 + 1))..batch.base;
                if let Some((epoch, _)) =
                    log.epochs.iter().find(|it| is_followers && gap.contains(&it.1))
                {
                    return Err(format!("it reads past the first batch of leader epoch {epoch}"));
                }
                self.note_gap(batch.base, place);
                offset = batch.base;
            }
            let mut expected = self.at(log, offset).filter(|it| it.next <= range.upto);
            if let Some(expected) = expected.as_mut().filter(|it| it.base < log.cleaned) {
                if expected.crc != batch.crc {
                    self.note_gap(Offset(batch.base.0 + 1), place);
                }
                expected.crc = batch.crc;
            }
            same("reads the batch", &Some(*batch), &expected)?;
            offset = batch.next;
        }
        Ok(())
    }

    pub fn compact(&mut self, upto: Offset) {
        self.compacted = self.compacted.max(upto);
    }

    fn note_gap(&mut self, upto: Offset, place: Place) {
        if self.read_as_compacted.0 < upto {
            self.read_as_compacted = (upto, place);
        }
    }

    /// Checks that some replica's compaction explains every missing or rewritten batch. This waits
    /// for the end of the run, because no logged message orders a repair after that compaction.
    pub fn check_gaps(&self) -> Result<(), (Place, String)> {
        let (upto, place) = self.read_as_compacted;
        if upto <= self.compacted {
            return Ok(());
        }
        Err((place, format!("its log lacks records below {upto} that no replica has compacted")))
    }

    /// Returns the end offset of the last gap or rewritten batch among `batches`, or 0 if there is
    /// none. Both are signs of compaction. `from` is the fetch offset.
    pub fn cleaned_in(&self, from: Offset, batches: &[BatchShape], crcs: &[u32]) -> Offset {
        let (mut offset, mut cleaned) = (from, Offset(0));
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
        while leader.start < next {
            match leader.follows.filter(|it| *it >= epoch && leader.leo >= next) {
                Some(follows) if follows > epoch => leader = &self.epochs[&follows],
                follows => return follows.is_none(),
            }
        }
        false
    }

    /// Returns the leader epochs in order, without those of altered disks that left no trace: a
    /// later leader has taken over, and its log does not continue theirs.
    fn lasting(&self) -> Vec<&LeaderEpoch> {
        let (mut lasting, mut continued) = (Vec::new(), BTreeSet::new());
        for leader in self.epochs.values().rev() {
            if !leader.is_suspect || lasting.is_empty() || continued.contains(&leader.epoch) {
                continued.extend(leader.follows);
                lasting.push(leader);
            }
        }
        lasting.reverse();
        lasting
    }

    /// Counts the acknowledged and the lost records. `unclean` has the leader epochs that began
    /// with an unclean election, which explains only the loss of records from earlier epochs.
    ///
    /// Suppose that a new leader's log ends in epoch E. Any loss before E is found by checking the
    /// leader of E. So the new leader is checked only for the rest of E, and for the epochs between
    /// E and its own.
    pub fn acknowledged(&self, unclean: &BTreeSet<Epoch>) -> Acknowledged {
        let mut count = Acknowledged::default();
        let mut lacking = BTreeMap::<Epoch, Vec<(&LeaderEpoch, Offset)>>::new();
        let lasting = self.lasting();
        for &later in &lasting {
            for (earlier, _) in self.epochs.range(later.follows.unwrap_or(Epoch(0))..later.epoch) {
                let from = if Some(*earlier) == later.follows { later.leo } else { later.start };
                lacking.entry(*earlier).or_default().push((later, from));
            }
        }
        for (epoch, earlier) in &self.epochs {
            let worst = lacking.get(epoch).and_then(|all| all.iter().min_by_key(|it| it.1));
            for batch in &earlier.batches {
                let Some(acknowledged_in) = batch.acknowledged_in else { continue };
                let loser = if acknowledged_in == *epoch {
                    worst.filter(|(_, from)| batch.next > *from).map(|(leader, _)| *leader)
                } else {
                    // The batch was acknowledged in a later epoch than it was written in. Only the
                    // leaders from that later epoch on are required to have it.
                    let mut later =
                        lasting.iter().copied().filter(|leader| leader.epoch >= acknowledged_in);
                    later.find(|later| self.lacks(later, *epoch, batch.next))
                };
                count.all += batch.next.0 - batch.base.0;
                if let Some(later) = loser {
                    count.lost += batch.next.0 - batch.base.max(later.start).0;
                    let between = (Bound::Excluded(acknowledged_in), Bound::Included(later.epoch));
                    if unclean.range(between).next().is_none() {
                        count.first_loss.get_or_insert((later.place, *epoch, batch.base));
                    }
                }
            }
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use klog::witness::line::Offsets;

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
            records.check_read(&log, (range, false), &[read], Place::default()).unwrap();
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
            logs.first().map(|(_, regains_front)| *regains_front)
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
        records.begin(Epoch(1), (&Log::default(), false), Place::default()).unwrap();
        for base in [0, 3, 6] {
            records.append(batch(base));
        }
        let offsets = Offsets { start: Offset(start), leo: Offset(9), ..Offsets::default() };
        (records, Log { offsets, epochs: [(Epoch(1), offsets.start)].into(), ..Log::default() })
    }

    fn run(last_follows: i32) -> Records {
        let mut records = Records::default();
        for (epoch, follows) in [(1, None), (2, None), (3, Some(1)), (4, Some(last_follows))] {
            let (start, leo) = (Offset(0), Offset(follows.is_some().into()));
            let (follows, place) = (follows.map(Epoch), Place::default());
            let (epoch, batches) = (Epoch(epoch), Vec::new());
            let begun =
                LeaderEpoch { epoch, place, start, leo, follows, batches, is_suspect: false };
            records.epochs.insert(epoch, begun);
        }
        let (base, next, acknowledged_in) = (Offset(0), Offset(1), Some(Epoch(3)));
        let batch = Produced { base, next, crc: 0, acknowledged_in };
        records.epochs.get_mut(&Epoch(1)).unwrap().batches.push(batch);
        records
    }
}
