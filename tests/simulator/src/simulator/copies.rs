//! Checks that a committed record is kept as long as any replica's log has a copy of it.
//!
//! The leaders' high watermarks show what is committed. The bytes on the disks, read just before
//! and after each destructive failure, show what survives. The check does not use the ISR, the ELR
//! or the election rule. Every later leader must have each committed record that still had a copy
//! after those failures, unless the operator forced the election. A loss by a forced election, or
//! by a failure that destroys the last copy, is *excused*: it does not fail the run.

pub mod logs;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog::controller::{CheckInput, RecoveryInput};
use klog::replica::io::Effect;
use klog::storage::log::batch::BatchHeader;
use klog::types::Epoch;
use klog::witness::event::{FlushConfirmed, Reassigned};
use klog::witness::line::{Decision, Line, Role, Step};
use klog::witness::{Event, PartitionId};
use serde::Serialize;

use super::executor::Place;
use super::lock;
use crate::chaos::{Finding, Kind};
use logs::{Batch, Log, Logs};

/// Counts how a run's failures affected the committed records that had not been deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Survival {
    /// Records that were down to one copy, and survived.
    pub records_with_one_copy: u64,
    /// Records whose last copy was destroyed. Their loss does not fail the run.
    pub records_with_no_copy: u64,
    /// How often the operator had to elect among logs that diverge, or cannot be compared.
    pub forced_elections: u64,
    /// Records that forced elections gave up, although a copy had survived.
    pub records_given_up: u64,
    /// Batches whose last good copy was on a replica that a reassignment dropped.
    pub batches_at_risk_in_a_reassignment: u64,
    /// Those of `records_with_no_copy` that were lost only because they came after a batch without
    /// a good copy. They may have had copies themselves.
    pub records_after_a_destroyed_batch: u64,
    /// How often a leader served deleted records again, having missed or forgotten the deletion.
    pub lowered_log_starts: u64,
    /// 1 if most voters have lost the metadata log. The model does not judge such a run.
    pub lost_majorities: u64,
    /// How often a new leader claimed a tail that failures had destroyed, and that no disk had.
    pub claimed_tails: u64,
    /// How often a leader lacked only deleted records, at offsets that were in use a second time.
    pub lowered_log_ends: u64,
    /// How often the model's judge let an altered log have the gaps of another compacted log.
    pub inherited_compactions: u64,
    /// How often that judge let an altered log regain the front of its first batch.
    pub regained_fronts: u64,
    /// How often a leader lacked a front that a failure had taken from its log, after an earlier
    /// leader had been allowed to delete those records but had not got to it.
    pub finished_deletions: u64,
    /// How often the operator was asked although the logs agreed, because they may be outdated.
    pub outdated_logs: u64,
}

/// A loss of committed records from the end of a partition's log. No broker is at fault, so the
/// loss does not fail the run.
#[derive(Clone, Debug)]
pub struct Loss {
    pub at: Duration,
    /// Whether a forced election caused the loss, rather than a failure.
    pub is_forced: bool,
    pub topic: String,
    pub of: PartitionId,
    /// The lost offsets. Every earlier record survives or was deleted.
    pub offsets: Range<u64>,
    /// The highest log start offset before the loss.
    pub start: u64,
    /// Whether the records below `start` were destroyed rather than deleted.
    pub is_at_front: bool,
    /// The committed batches of the longest log that survived the failure.
    pub left: Vec<Vec<u8>>,
}

/// The losses of a run, oldest first.
pub type Losses = Arc<Mutex<Vec<Loss>>>;

#[derive(Default)]
pub struct Copies {
    partitions: BTreeMap<PartitionId, Partition>,
    pub losses: Losses,
    /// The brokers on which a failure has hit a file that stores a log start.
    pub forgetful: BTreeSet<Place>,
    /// The first time that a leader lacked a committed record, with the partition and a message.
    given_up: Option<(Duration, PartitionId, String)>,
}

/// Maps the first offset of each leader epoch to that epoch. An epoch and an offset identify a
/// record.
#[derive(Clone, Default)]
struct Epochs(BTreeMap<u64, Epoch>);

impl Epochs {
    fn at(&self, offset: u64) -> Option<Epoch> {
        self.0.range(..=offset).next_back().map(|it| *it.1)
    }

    fn write(&mut self, offset: u64, epoch: Epoch) {
        self.0.split_off(&offset);
        if self.at(offset) != Some(epoch) {
            self.0.insert(offset, epoch);
        }
    }
}

/// The first offset of some batches, each with the offset after its last record.
type Batches = BTreeSet<(u64, u64)>;

#[derive(Default)]
struct Partition {
    /// The metadata log index of the latest assignment, and the assigned brokers. The list is empty
    /// once the partition is deleted.
    replicas: (u64, Vec<Place>),
    /// The topic's name, which is empty until a failure hits the partition.
    topic: String,
    /// What each broker has appended, and where its log ends and starts.
    written: BTreeMap<Place, Epochs>,
    ends: BTreeMap<Place, u64>,
    starts: BTreeMap<Place, u64>,
    /// The log start that a broker had before a failure took it from its disk.
    forgotten_starts: BTreeMap<Place, u64>,
    /// The leader epochs that began with an election that the operator forced.
    forced: BTreeSet<Epoch>,
    /// The leader epoch of the last election that compared logs. The flag is true from that
    /// election until a broker starts to lead.
    recovered: (Epoch, bool),
    /// The brokers that consider themselves leader, with their leader epochs.
    leaders: BTreeMap<Place, Epoch>,
    /// The epochs of the surviving committed records, up to `end`.
    committed: Epochs,
    end: u64,
    /// The latest leader epoch in which anything was committed.
    committed_in: Epoch,
    start: u64,
    /// Leaders have deleted the surviving committed records below this offset. It stays when a
    /// leader has missed the deletion, and falls only with a loss.
    deleted: u64,
    /// The metadata log index of the latest deletion that the controller has allowed, and the
    /// offset below which that concerns the surviving committed records.
    allowed: (u64, u64),
    /// The offsets of the records that had only one copy left at some point.
    lone: BTreeSet<u64>,
    /// The committed batches that failures have taken from before the end of each broker's log.
    holes: BTreeMap<Place, Batches>,
    /// Such batches that are not committed yet. A leader may still count the lost copy.
    uncommitted_holes: Vec<(Place, BatchHeader)>,
    /// The batches among the holes that had no good copy left.
    destroyed: Batches,
    /// How many batches lost their last good copy when a replica was dropped.
    dropped_batches: u64,
    after_destroyed: u64,
    lost_at_front: u64,
    lowered_starts: u64,
    claimed_tails: u64,
    lowered_ends: u64,
    finished_deletions: u64,
    outdated_logs: u64,
    /// What `committed` and `deleted` were before each loss of deleted records. A later snapshot
    /// can bring the same records back, and their deletion then still counts.
    lost_deletions: Vec<(Epochs, u64)>,
}

impl Copies {
    /// Processes a broker's event. Must be called for every event as it happens.
    pub fn see(
        &mut self,
        now: Duration,
        broker: Place,
        event: &Event,
        disks: impl Fn() -> Vec<Logs>,
    ) {
        let Some(of) = event.partition() else { return };
        let partition = self.partitions.entry(of).or_default();
        match event {
            Event::Reassigned(Reassigned { index, shows, .. })
            | Event::FlushConfirmed(FlushConfirmed { index, shows, .. })
            | Event::Line(
                Line::Created { index, shows, .. } | Line::Decided(Decision { index, shows, .. }),
            ) if *index >= partition.replicas.0 => {
                let replicas = shows.image.partition.replicas.iter().map(|it| it.0 as Place);
                partition.assign((*index, replicas.collect()), of, disks);
            }
            Event::Line(Line::Deleted { .. }) => partition.replicas = (u64::MAX, Vec::new()),
            Event::Line(Line::Restored(restored)) => {
                partition.restore(broker, restored.log.start.0, self.forgetful.contains(&broker));
            }
            Event::Checked(checked) => {
                if let CheckInput::AllowDeletion { leader_epoch, below, .. } = checked.took
                    && leader_epoch == checked.shows.image.partition.leader_epoch
                {
                    partition.allow_deletion(checked.index, below.0);
                }
            }
            Event::Recovering(it) => {
                let epoch = it.shows.image.partition.leader_epoch;
                partition.forced.extend((it.took == RecoveryInput::ElectAnyway).then_some(epoch));
                if !it.did.is_empty() && epoch > partition.recovered.0 {
                    partition.recovered = (epoch, true);
                }
            }
            Event::Line(Line::Step(step)) => {
                let begun = partition.follow(broker, step);
                if begun.is_some() && partition.has_lost_front(step.log.start.0) {
                    lock(&self.losses).push(partition.cut_front((now, of), step.log.start.0));
                }
                if begun.is_some() {
                    partition.finish_deletion(broker, step.log.start.0);
                }
                if let Some(epoch) = begun
                    && let Err(text) =
                        partition.check_leader(broker, epoch, step.log.start.0..step.log.leo.0)
                {
                    let (end, is_forced) =
                        (partition.common_end(broker), partition.forced.contains(&epoch));
                    if is_forced || partition.first_destroyed().is_some_and(|hole| hole <= end) {
                        if !is_forced {
                            partition.after_destroyed += partition.undestroyed_from(end);
                        }
                        lock(&self.losses)
                            .push(Loss { is_forced, ..partition.cut((now, of), end) });
                    } else if partition.recovered.1 && partition.is_emptied_at_reused_offsets() {
                        partition.lowered_ends += 1;
                        lock(&self.losses).push(partition.cut((now, of), end));
                    } else {
                        self.given_up.get_or_insert((now, of, text));
                    }
                }
                let is_by_logs = begun
                    .is_some_and(|epoch| partition.recovered.1 && epoch >= partition.recovered.0);
                partition.recovered.1 &= !is_by_logs;
                let may_miss_deletion =
                    is_by_logs || begun.is_some() && partition.has_forgotten_start(broker);
                if may_miss_deletion
                    && step.log.start.0 < partition.start
                    && !partition.topic.is_empty()
                {
                    // Report a loss with an empty offset range, which makes the clients accept the
                    // lower log start.
                    lock(&self.losses).push(partition.cut((now, of), partition.end));
                    partition.start = step.log.start.0;
                    partition.lowered_starts += 1;
                }
                if let Some(&epoch) = partition.leaders.get(&broker) {
                    partition.start = partition.start.max(step.log.start.0);
                    partition.deleted = partition.deleted.max(step.log.start.0);
                    let known_end = partition.end;
                    partition.commit(broker, epoch, step.log.hw.0);
                    if begun.is_some() && known_end < partition.end {
                        partition.recount_lost_tail(of, &lock(&self.losses), disks);
                    }
                }
            }
            _ => {}
        }
    }

    /// Recounts the copies after a failure hit the disk of `victim`, which held the logs in
    /// `before`.
    pub fn hit(&mut self, at: Duration, (victim, before): (Place, &Logs), disks: &[Logs]) {
        for (&of, partition) in &mut self.partitions {
            let key = (of.0.to_string(), of.1);
            let replicas = &partition.replicas.1;
            let log_of = |broker: &Place| disks[usize::from(*broker)].get(&key);
            // A restored backup can have records that the replica had replaced.
            for header in log_of(&victim).into_iter().flat_map(Log::good_batches) {
                let (written, base) =
                    (partition.written.entry(victim).or_default(), header.base_offset.0);
                if let Some(epoch) =
                    header.leader_epoch.filter(|epoch| written.at(base) != Some(*epoch))
                {
                    written.write(base, epoch);
                }
            }
            let Some(log) = before.get(&key).filter(|_| replicas.contains(&victim)) else {
                continue;
            };
            let held = replicas.iter().filter_map(|broker| Some((*broker, log_of(broker)?)));
            let held: BTreeMap<_, _> = held.collect();
            let copies: Vec<_> = held.values().copied().collect();
            let taken = log_of(&victim).map_or(0, |it| partition.reach(it))..partition.reach(log);
            partition.topic.clone_from(&log.topic);
            partition.note_holes(victim, log, &held);
            if let Some(end) = partition.count(taken, &copies) {
                let loss = partition.cut((at, of), end);
                lock(&self.losses).push(Loss { left: partition.left(&copies), ..loss });
            }
        }
    }

    /// Accepts assignments from any metadata log index again, because that log is rolled back.
    pub fn forget_metadata(&mut self) {
        self.partitions.values_mut().for_each(|partition| partition.replicas.0 = 0);
    }

    /// Whether two replicas of the partition have different records at one offset.
    pub fn diverge(&self, of: PartitionId) -> bool {
        let Some(Partition { replicas, written, ends, .. }) = self.partitions.get(&of) else {
            return false;
        };
        let logs = || ends.iter().filter(|it| replicas.1.contains(it.0) && *it.1 > 0);
        logs().any(|(one, end)| {
            logs().any(|other| {
                other.1 >= end && written[other.0].at(end - 1) != written[one].at(end - 1)
            })
        })
    }

    /// Whether one replica has deleted all its records, while a longer log still has a record at
    /// that replica's last offset.
    pub fn cannot_be_compared(&self, of: PartitionId) -> bool {
        let Some(Partition { replicas, starts, ends, .. }) = self.partitions.get(&of) else {
            return false;
        };
        let logs = || replicas.1.iter().filter_map(|it| Some((*starts.get(it)?, ends[it])));
        logs().any(|(start, end)| start == end && logs().any(|it| it.0 < end && end < it.1))
    }

    /// Whether every replica has opened an empty log.
    pub fn are_all_empty(&self, of: PartitionId) -> bool {
        let Some(Partition { replicas, ends, .. }) = self.partitions.get(&of) else { return false };
        replicas.1.iter().all(|broker| ends.get(broker).is_none_or(|end| *end == 0))
    }

    /// Whether the partition may wait for an operator by rule EP5 or EP6, which is counted. That
    /// takes an earlier forced election, or both a forgotten start and a lost committed record.
    pub fn excuses_outdated_logs(&mut self, of: PartitionId, has_forgotten: bool) -> bool {
        let Some(partition) = self.partitions.get_mut(&of) else { return false };
        let has_lost =
            lock(&self.losses).iter().any(|loss| loss.of == of && !loss.offsets.is_empty());
        let is_excused = !partition.forced.is_empty() || has_forgotten && has_lost;
        partition.outdated_logs += u64::from(is_excused);
        is_excused
    }

    /// Whether failures have destroyed every copy of a committed batch, or whether the `hole` in
    /// this broker's log is an uncommitted record, which no other replica need have.
    pub fn is_beyond_repair(&self, of: PartitionId, broker: Place, hole: Option<u64>) -> bool {
        let Some(partition) = self.partitions.get(&of) else { return false };
        let is_uncommitted = |offset| {
            let own = partition.written.get(&broker).and_then(|written| written.at(offset));
            offset >= partition.end || own != partition.committed.at(offset)
        };
        // The others may have deleted or compacted the batch before they lost their logs.
        let is_alone_with = |offset| {
            let mut others = partition.replicas.1.iter().filter(|other| **other != broker);
            others.all(|other| partition.ends.get(other).is_none_or(|end| *end <= offset))
        };
        partition.first_destroyed().is_some()
            || hole.is_some_and(|offset| is_uncommitted(offset) || is_alone_with(offset))
    }

    /// Whether this offset is outside the log of every other replica.
    pub fn is_in_no_other_log(&self, of: PartitionId, broker: Place, offset: u64) -> bool {
        let Some(Partition { replicas, starts, ends, .. }) = self.partitions.get(&of) else {
            return false;
        };
        let mut others = replicas.1.iter().filter(|other| **other != broker);
        others.all(|other| starts.get(other) > Some(&offset) || ends.get(other) <= Some(&offset))
    }

    /// Records the partition's topic name. The clients use it to match a loss to their records.
    pub fn name(&mut self, of: PartitionId, topic: &str) {
        topic.clone_into(&mut self.partitions.entry(of).or_default().topic);
    }

    pub fn survival(&self) -> Survival {
        let undeleted = |it: &Loss| it.offsets.end.saturating_sub(it.offsets.start.max(it.start));
        let lost = |is_forced| -> u64 {
            lock(&self.losses).iter().filter(|it| it.is_forced == is_forced).map(undeleted).sum()
        };
        let total = |count: fn(&Partition) -> u64| self.partitions.values().map(count).sum();
        Survival {
            batches_at_risk_in_a_reassignment: total(|partition| partition.dropped_batches),
            records_after_a_destroyed_batch: total(|partition| partition.after_destroyed),
            lowered_log_starts: total(|partition| partition.lowered_starts),
            records_with_one_copy: self.partitions.values().map(|it| it.lone.len() as u64).sum(),
            records_with_no_copy: lost(false) + total(|partition| partition.lost_at_front),
            forced_elections: self.partitions.values().map(|it| it.forced.len() as u64).sum(),
            records_given_up: lost(true),
            lowered_log_ends: total(|partition| partition.lowered_ends),
            claimed_tails: total(|partition| partition.claimed_tails),
            finished_deletions: total(|partition| partition.finished_deletions),
            outdated_logs: total(|partition| partition.outdated_logs),
            ..Survival::default()
        }
    }

    /// Returns the number of committed offsets that were lost through no fault of a broker. The
    /// count includes offsets whose records were already deleted.
    pub fn offsets_excused(&self) -> u64 {
        lock(&self.losses).iter().map(|it| it.offsets.end - it.offsets.start).sum()
    }

    pub fn finding(&self, name: impl Fn(PartitionId) -> Option<String>) -> Option<Finding> {
        let (at, of, text) = self.given_up.as_ref()?;
        let name = name(*of).unwrap_or_else(|| format!("{}-{}", of.0, of.1));
        let text = format!("copy-given-up: at {:.3} s, in {name}, {text}", at.as_secs_f64());
        Some(Finding { kind: Kind::Lost, text })
    }
}

impl Partition {
    /// Takes a new assignment. A replica that is dropped may have had the last good copy of a batch
    /// that is damaged on the others, and no broker can know that before it reads the batch.
    fn assign(
        &mut self,
        replicas: (u64, Vec<Place>),
        of: PartitionId,
        disks: impl Fn() -> Vec<Logs>,
    ) {
        let (_, before) = std::mem::replace(&mut self.replicas, replicas);
        let holes: Batches = self.holes.values().flatten().copied().collect();
        if holes.is_empty() || before.iter().all(|broker| self.replicas.1.contains(broker)) {
            return;
        }
        let (disks, key) = (disks(), (of.0.to_string(), of.1));
        let log_of = |broker: &Place| Some((*broker, disks[usize::from(*broker)].get(&key)?));
        let logs = self.replicas.1.iter().filter_map(log_of).collect();
        let mut lost = self.without_a_copy(&holes - &self.destroyed, &logs);
        lost.retain(|(_, next)| self.deleted < *next);
        self.dropped_batches += lost.len() as u64;
        self.destroyed.extend(lost);
    }

    /// A new leader whose disk has faked a flush may claim a tail that failures have destroyed,
    /// because it has yet to read it. That claim is no copy.
    fn recount_lost_tail(
        &mut self,
        of: PartitionId,
        losses: &[Loss],
        disks: impl Fn() -> Vec<Logs>,
    ) {
        let Some(loss) = losses.iter().rfind(|loss| loss.of == of) else { return };
        let (disks, key) = (disks(), (of.0.to_string(), of.1));
        let copies =
            self.replicas.1.iter().filter_map(|broker| disks[usize::from(*broker)].get(&key));
        let reach = copies.map(|log| self.reach(log)).max().unwrap_or(0);
        if reach < self.end && loss.offsets.contains(&reach) {
            self.destroyed.insert((reach, self.end.min(loss.offsets.end)));
            self.claimed_tails += 1;
        }
    }

    /// Notes a recovered log. `is_hit` says whether a failure has hit a file with a log start.
    fn restore(&mut self, broker: Place, start: u64, is_hit: bool) {
        self.leaders.remove(&broker);
        if let Some(&before) = self.starts.get(&broker).filter(|before| is_hit && start < **before)
        {
            let forgotten = self.forgotten_starts.entry(broker).or_default();
            *forgotten = before.max(*forgotten);
        }
    }

    fn has_forgotten_start(&self, broker: Place) -> bool {
        self.starts.get(&broker) < self.forgotten_starts.get(&broker)
    }

    /// Notes the holes that a failure has made in the log of `victim`, which was `before`, and the
    /// holes that no replica can fill any more. `logs` has the log of each replica.
    fn note_holes(&mut self, victim: Place, before: &Log, logs: &BTreeMap<Place, &Log>) {
        if let Some(after) = logs.get(&victim) {
            self.note_uncommitted_holes(victim, before, after);
        }
        let after = logs.get(&victim).map(|log| (self.good_batches(log), self.reach(log)));
        let (kept, reach) = after.unwrap_or_default();
        let taken = &self.good_batches(before) - &kept;
        self.holes.entry(victim).or_default().extend(taken.range(..(reach, 0)));
        let holes = &taken & &self.holes.values().flatten().copied().collect();
        self.destroyed.extend(self.without_a_copy(holes, logs));
    }

    fn note_uncommitted_holes(&mut self, victim: Place, before: &Log, after: &Log) {
        let uncommitted = before.good_batches().filter(|batch| batch.base_offset.0 >= self.end);
        let holes = uncommitted.filter(|batch| {
            batch.base_offset.0 < after.end() && after.good_batches().all(|kept| kept != *batch)
        });
        self.uncommitted_holes.extend(holes.map(|batch| (victim, *batch)));
    }

    /// Adds the holes of the batches that are now committed, and forgets those of replaced ones.
    fn commit_holes(&mut self) {
        let is_decided = |(_, batch): &mut (Place, BatchHeader)| batch.base_offset.0 < self.end;
        for (broker, batch) in self.uncommitted_holes.extract_if(.., is_decided) {
            let base = batch.base_offset.0;
            if batch.leader_epoch == self.committed.at(base) {
                self.holes.entry(broker).or_default().insert((base, batch.next_offset().0));
            }
        }
    }

    fn without_a_copy(&self, mut unfilled: Batches, logs: &BTreeMap<Place, &Log>) -> Batches {
        for (broker, log) in logs {
            let (good, reach) = (self.good_batches(log), self.reach(log));
            let is_hole = |batch: &_| self.holes.get(broker).is_some_and(|own| own.contains(batch));
            // A log that reaches past a batch without a hole has it, or has compacted it away.
            unfilled.retain(|batch| !good.contains(batch) && (reach < batch.1 || is_hole(batch)));
        }
        unfilled
    }

    /// Counts the committed records from this offset on, apart from those of destroyed batches.
    fn undestroyed_from(&self, offset: u64) -> u64 {
        let is_destroyed =
            |offset: &u64| self.destroyed.iter().any(|(base, next)| (base..next).contains(&offset));
        (offset.max(self.start)..self.end).filter(|offset| !is_destroyed(offset)).count() as u64
    }

    fn good_batches(&self, log: &Log) -> Batches {
        let is_committed = |header: &&BatchHeader| {
            let base = header.base_offset.0;
            base < self.end && header.leader_epoch == self.committed.at(base)
        };
        let offsets = |header: &BatchHeader| (header.base_offset.0, header.next_offset().0);
        log.good_batches().filter(is_committed).map(offsets).collect()
    }

    /// Returns the first committed batch that has no good copy, and that no replica knows to be
    /// deleted. The records after it count as lost too.
    fn first_destroyed(&self) -> Option<u64> {
        let starts = self.replicas.1.iter().filter_map(|broker| self.starts.get(broker));
        let deleted = starts.max().map_or(self.deleted, |start| self.deleted.min(*start));
        self.destroyed.iter().find(|(_, next)| deleted < *next).map(|(base, _)| *base)
    }

    /// Whether a log starts above the deleted records because failures have destroyed its front.
    fn has_lost_front(&self, start: u64) -> bool {
        self.deleted < start && self.first_destroyed().is_some_and(|hole| hole < start)
    }

    /// Every broker applies the same entry of the metadata log, and again at each start.
    fn allow_deletion(&mut self, index: u64, below: u64) {
        if index > self.allowed.0 {
            self.allowed = (index, below.min(self.end).max(self.allowed.1));
        }
    }

    /// A repair does not copy back the records whose deletion is allowed (rule W2). So they count
    /// as deleted once a broker leads from `start`, if a failure took the batch before that.
    fn finish_deletion(&mut self, broker: Place, start: u64) {
        let mut holes = self.holes.get(&broker).into_iter().flatten();
        let is_taken = holes.any(|(base, next)| *base < start && start <= *next);
        if is_taken && self.deleted < start && start <= self.allowed.1 {
            self.deleted = start;
            self.finished_deletions += 1;
        }
    }

    /// Whether every committed record is deleted, and a log from before a loss could look the same.
    /// An election by logs then prefers a shorter log that has records.
    fn is_emptied_at_reused_offsets(&self) -> bool {
        let reused = self.lost_deletions.iter().map(|(_, deleted)| *deleted).max().unwrap_or(0);
        self.end <= self.deleted.min(reused)
    }

    /// Tracks a broker's log and role. Returns the leader epoch if it becomes leader in this step.
    fn follow(&mut self, broker: Place, step: &Step) -> Option<Epoch> {
        self.ends.insert(broker, step.log.leo.0);
        self.starts.insert(broker, step.log.start.0);
        let written = self.written.entry(broker).or_default();
        for effect in &step.did {
            match effect {
                Effect::Append { base, epoch, .. } => written.write(base.0, *epoch),
                Effect::AppendReplicated { batches } => {
                    for it in batches {
                        written.write(it.base.0, it.epoch);
                    }
                }
                _ => {}
            }
        }
        let Role::Leader(it) = &step.standing.as_ref()?.role else {
            self.leaders.remove(&broker);
            return None;
        };
        (self.leaders.insert(broker, it.epoch) != Some(it.epoch)).then_some(it.epoch)
    }

    /// Returns the offset up to which this broker's log matches the committed log.
    fn common_end(&self, broker: Place) -> u64 {
        let is_same = |it: &u64| self.written[&broker].at(*it) == self.committed.at(*it);
        (0..self.end.min(self.ends[&broker])).rfind(is_same).map_or(0, |it| it + 1)
    }

    fn commit(&mut self, leader: Place, epoch: Epoch, high_watermark: u64) {
        if high_watermark > self.end {
            let written = &self.written[&leader];
            let first = written.at(self.end).map(|it| (self.end, it));
            let later = written.0.range(self.end..high_watermark).map(|it| (*it.0, *it.1));
            first.into_iter().chain(later).for_each(|it| self.committed.write(it.0, it.1));
            (self.end, self.committed_in) = (high_watermark, epoch.max(self.committed_in));
            self.deleted = self.deleted.max(self.deleted_before_losses());
            self.commit_holes();
        }
    }

    /// The offset below which the very records that are committed now were deleted before a loss.
    fn deleted_before_losses(&self) -> u64 {
        let shared_end = |(epochs, deleted): &(Epochs, u64)| {
            let is_same = |offset: &u64| epochs.at(*offset) == self.committed.at(*offset);
            (self.deleted..self.end.min(*deleted)).take_while(is_same).last().map(|last| last + 1)
        };
        self.lost_deletions.iter().filter_map(shared_end).max().unwrap_or(0)
    }

    /// Checks that a new leader's log has the committed records. A broker that learns of its
    /// election only after a successor has committed records is harmless, and is exempt.
    fn check_leader(&self, broker: Place, epoch: Epoch, log: Range<u64>) -> Result<(), String> {
        let Some(last) = self.end.checked_sub(1) else { return Ok(()) };
        let is_same = self.written[&broker].at(last) == self.committed.at(last);
        if epoch < self.committed_in || self.replicas.1.is_empty() {
            return Ok(());
        }
        if self.deleted < log.start.min(self.end) && !self.forced.contains(&epoch) {
            return Err(format!(
                "b{broker} leads in epoch {epoch} without the committed offset {}, which no leader \
                 has deleted; its log starts at {}",
                self.deleted, log.start
            ));
        }
        if last < log.start || last < log.end && is_same {
            return Ok(());
        }
        Err(format!(
            "b{broker} leads in epoch {epoch} without the committed offset {last}, whose last copy \
             no failure has destroyed; its log ends at {}",
            log.end
        ))
    }

    /// Returns the offset up to which this log matches the committed log. Deleted and compacted
    /// records count as matching.
    fn reach(&self, log: &Log) -> u64 {
        let mut reach = 0;
        'log: for segment in &log.segments {
            reach = segment.base.max(reach);
            for Batch { header, .. } in &segment.batches {
                if header.leader_epoch != self.committed.at(header.base_offset.0) {
                    break 'log;
                }
                reach = header.next_offset().0.max(reach);
            }
        }
        reach.min(self.end)
    }

    /// Counts the copies in `logs` after one replica has lost the offsets in `taken`. Returns the
    /// first offset that lost its last copy, if any.
    fn count(&mut self, taken: Range<u64>, logs: &[&Log]) -> Option<u64> {
        let mut reaches: Vec<_> = logs.iter().map(|it| self.reach(it)).collect();
        reaches.sort_unstable();
        let [best, second] = [(); 2].map(|()| reaches.pop().unwrap_or(0));
        self.lone.extend(second.max(taken.start).max(self.start)..best.min(taken.end));
        // Blame the failure only if the damaged replica had the whole committed log. Otherwise any
        // loss began before the failure, and a broker is at fault.
        (best < taken.end && taken.end == self.end).then_some(best)
    }

    /// Forgets the committed records below `start`, and returns that as a loss.
    fn cut_front(&mut self, place: (Duration, PartitionId), start: u64) -> Loss {
        self.lost_at_front += start.min(self.end).saturating_sub(self.deleted);
        (self.start, self.deleted) = (start, start);
        Loss { is_at_front: true, ..self.cut(place, self.end) }
    }

    /// Forgets the committed records at or above `end`, and returns them as a loss.
    fn cut(&mut self, (at, of): (Duration, PartitionId), end: u64) -> Loss {
        let (topic, offsets, start) = (self.topic.clone(), end..self.end, self.start);
        self.lone.split_off(&end);
        for batches in self.holes.values_mut().chain([&mut self.destroyed]) {
            batches.split_off(&(end, 0));
        }
        (self.start, self.end) = (start.min(end), end);
        if end < self.deleted {
            self.lost_deletions.push((self.committed.clone(), self.deleted));
        }
        self.deleted = self.deleted.min(end);
        self.allowed.1 = self.allowed.1.min(end);
        Loss {
            at,
            is_forced: false,
            topic,
            of,
            offsets,
            start,
            is_at_front: false,
            left: Vec::new(),
        }
    }

    /// Returns the committed batches of the longest log. Among equally long logs, it picks the most
    /// compacted.
    fn left(&self, logs: &[&Log]) -> Vec<Vec<u8>> {
        let committed = |log: &&Log| {
            let batches = log.segments.iter().flat_map(|it| &it.batches);
            let batches = batches.filter(|batch| batch.header.next_offset().0 <= self.end);
            batches.map(|batch| batch.bytes.clone()).collect()
        };
        let longest = logs.iter().filter(|it| self.reach(it) == self.end);
        longest.map(committed).min_by_key(Vec::len).unwrap_or_default()
    }
}
