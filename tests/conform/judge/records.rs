//! A partition's batches in real numbers: which were produced, read, acknowledged and lost.
//!
//! One process appends in a leader epoch, so an epoch and an offset name a batch. A consumer may
//! ask for any, so each is kept: 24 bytes.

use std::collections::BTreeMap;

use klog::replica::io::ReadRange;
use klog::types::{Epoch, Offset};
use klog::witness::line::Batch;

use super::state::Log;
use super::{Place, same};

#[derive(Default)]
pub struct Records {
    epochs: BTreeMap<Epoch, LeaderEpoch>,
}

struct LeaderEpoch {
    /// Where its leader took office.
    place: Place,
    /// That leader's log then: its start, its end, and the epoch of its last record.
    start: Offset,
    leo: Offset,
    follows: Option<Epoch>,
    batches: Vec<Produced>,
}

struct Produced {
    base: Offset,
    next: Offset,
    crc: u32,
    is_acknowledged: bool,
}

/// Counts of the records that were acknowledged with acks=all.
#[derive(Default)]
pub struct Acknowledged {
    pub all: u64,
    /// Those that a later leader lacks.
    pub lost: u64,
    /// That leader's first step, and what it lacks first.
    pub first_loss: Option<(Place, Epoch, Offset)>,
}

impl Records {
    /// A leader takes office with this log, which has its epoch.
    pub fn begin(&mut self, epoch: Epoch, log: &Log, place: Place) -> Result<(), String> {
        let follows = log.epochs.iter().rev().nth(1).map(|entry| entry.0);
        let (start, leo) = (log.offsets.start, log.offsets.leo);
        let begun = LeaderEpoch { place, start, leo, follows, batches: Vec::new() };
        let earlier = self.epochs.insert(epoch, begun);
        earlier.map_or(Ok(()), |_| Err(format!("leader epoch {epoch} has had a leader before")))
    }

    pub fn append(&mut self, Batch { base, next, epoch, crc }: Batch) {
        let batch = Produced { base, next, crc, is_acknowledged: false };
        self.epochs.get_mut(&epoch).expect("it has begun").batches.push(batch);
    }

    /// By the leader of `epoch`. A retry's first copy may be of an earlier one, or deleted by now.
    pub fn acknowledge(&mut self, log: &Log, epoch: Epoch, base: Offset) {
        let is_own = self.epochs[&epoch].leo <= base;
        let of = if is_own { Some(epoch) } else { log.epoch_at(base) };
        if let Some(LeaderEpoch { batches, .. }) = of.and_then(|it| self.epochs.get_mut(&it)) {
            let at = batches.partition_point(|it| it.base < base);
            batches.get_mut(at).into_iter().for_each(|it| it.is_acknowledged = true);
        }
    }

    /// What a leader takes for a retry is the batch at that offset, byte for byte.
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
        same("takes for a retry the batch", &retry, &first)
    }

    /// The batch that has the record at this offset of this log.
    fn at(&self, log: &Log, offset: Offset) -> Option<Batch> {
        let epoch = log.epoch_at(offset)?;
        let batches = &self.epochs.get(&epoch)?.batches;
        let &Produced { base, next, crc, .. } =
            batches.get(batches.partition_point(|it| it.next <= offset))?;
        Some(Batch { base, next, epoch, crc })
    }

    /// What is read is the range or a prefix of it, as it was produced.
    pub fn check_read(&self, log: &Log, range: ReadRange, read: &[Batch]) -> Result<(), String> {
        let mut offset = range.from;
        for batch in read {
            let expected = self.at(log, offset).filter(|it| it.next <= range.upto);
            same("reads the batch", &Some(*batch), &expected)?;
            offset = batch.next;
        }
        Ok(())
    }

    /// A leader's log continues the epoch that it follows, whose leader was checked in turn. So
    /// what it lacks beyond that is the rest of this epoch, and every epoch in between.
    pub fn acknowledged(&self) -> Acknowledged {
        let mut count = Acknowledged::default();
        let mut lacking = BTreeMap::<Epoch, Vec<(&LeaderEpoch, Offset)>>::new();
        for (epoch, later) in &self.epochs {
            for (earlier, _) in self.epochs.range(later.follows.unwrap_or(Epoch(0))..*epoch) {
                let from = if Some(*earlier) == later.follows { later.leo } else { later.start };
                lacking.entry(*earlier).or_default().push((later, from));
            }
        }
        for (epoch, earlier) in &self.epochs {
            let worst = lacking.get(epoch).and_then(|all| all.iter().min_by_key(|it| it.1));
            for batch in earlier.batches.iter().filter(|it| it.is_acknowledged) {
                count.all += batch.next.0 - batch.base.0;
                if let Some((later, _)) = worst.filter(|(_, from)| batch.next > *from) {
                    count.lost += batch.next.0 - batch.base.0;
                    count.first_loss.get_or_insert((later.place, *epoch, batch.base));
                }
            }
        }
        count
    }
}
