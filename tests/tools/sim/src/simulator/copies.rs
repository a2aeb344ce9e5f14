//! Checks that a committed record is kept as long as any replica's log has a copy of it.
//!
//! The leaders' high watermarks show what is committed. The bytes on the disks, read just before
//! and after each destructive failure, show what survives. The check does not use the ISR, the ELR
//! or the election rule. Every later leader must have each committed record that still had a copy
//! after those failures, unless the operator forced the election. A loss by a forced election, or
//! by a failure that destroys the last copy, is *excused*: it does not fail the run.
//!
//! `Copies::see` follows every event that a broker logs, and `Copies::hit` recounts after a failure
//! has changed a disk. A *hole* is a batch that a failure has taken from before the end of a log. A
//! batch is *destroyed* if no replica has a good copy.

pub mod logs;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog::controller::{CheckInput, RecoveryInput};
use klog::process_log::event::{FlushConfirmed, Reassigned};
use klog::process_log::line::{Decision, Line, Role, Step};
use klog::process_log::{Event, PartitionId};
use klog::replica::io::ReplicaEffect;
use klog::storage::log::batch::BatchHeader;
use klog::types::Epoch;
use serde::Serialize;

use super::executor::MachineId;
use super::lock;
use crate::report::{Finding, Kind};
use logs::{Batch, Log, Logs};

/// Counts how a run's failures affected the committed records that had not been deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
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
    /// How often a leader served deleted records again, after most voters lost the deletion.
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
    /// How often a broker led without the producer state of the records below its log start,
    /// because a failure had taken those records before that state was saved.
    pub lost_producer_states: u64,
    /// How often the operator was asked although the logs agreed, because they may be outdated.
    pub outdated_logs: u64,
}

/// A loss of committed records from the end of a partition's log. No broker is at fault, so the
/// loss does not fail the run.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own")]
pub struct Loss {
    pub at: Duration,
    /// Whether a forced election caused the loss, rather than a failure.
    pub is_forced: bool,
    pub topic: String,
    pub partition_id: PartitionId,
    /// The lost offsets. Every earlier record survives or was deleted.
    pub offsets: Range<u64>,
    /// The highest log start offset before the loss.
    pub start: u64,
    /// Whether the records below `start` were destroyed rather than deleted.
    pub is_at_front: bool,
    /// Whether no record is lost, but only the producer state of the records below `start`.
    pub is_of_producers: bool,
    /// Whether deletions were lost with the metadata, so that their records may be served again.
    pub undoes_deletions: bool,
    /// The committed batches of the longest log that survived the failure.
    pub left: Vec<Vec<u8>>,
}

/// The losses of a run, oldest first.
pub type Losses = Arc<Mutex<Vec<Loss>>>;

#[derive(Default)]
pub struct Copies {
    partitions: BTreeMap<PartitionId, Partition>,
    pub losses: Losses,
    /// The first time that a leader lacked a committed record without an excuse.
    violation: Option<Violation>,
}

struct Violation {
    at: Duration,
    partition_id: PartitionId,
    text: String,
}

/// Maps the first offset of each leader epoch to that epoch. An epoch and an offset identify a
/// record.
#[derive(Clone, Default)]
struct Epochs(BTreeMap<u64, Epoch>);

impl Epochs {
    fn epoch_at(&self, offset: u64) -> Option<Epoch> {
        self.0.range(..=offset).next_back().map(|(_, epoch)| *epoch)
    }

    /// Notes that the records from `offset` on are replaced by records of `epoch`.
    fn write(&mut self, offset: u64, epoch: Epoch) {
        self.0.split_off(&offset);
        if self.epoch_at(offset) != Some(epoch) {
            self.0.insert(offset, epoch);
        }
    }
}

/// The offsets of a batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Span {
    base: u64,
    /// The offset after the last record.
    next: u64,
}

impl Span {
    fn from_header(header: &BatchHeader) -> Self {
        Self { base: header.base_offset.0, next: header.next_offset().0 }
    }

    /// A bound that sorts before every batch that begins at `offset` or later.
    fn before(offset: u64) -> Self {
        Self { base: offset, next: 0 }
    }
}

type Batches = BTreeSet<Span>;

/// A batch that a failure took from a broker's log before it was committed.
struct UncommittedHole {
    broker: MachineId,
    batch: BatchHeader,
}

/// What a partition's `committed` and `deleted` were before a loss of deleted records.
struct LostDeletion {
    committed: Epochs,
    deleted: u64,
}

/// The key of a partition in [`Logs`].
fn log_key((topic, index): PartitionId) -> (String, i32) {
    (topic.to_string(), index)
}

#[derive(Default)]
struct Partition {
    /// The assigned brokers. The list is empty once the partition is deleted.
    replicas: Vec<MachineId>,
    /// The metadata log index of that assignment.
    assignment_index: u64,
    /// True from the partition's deletion until it has a leader again, after a lost majority.
    was_deleted: bool,
    /// The topic's name, which is empty until a failure hits the partition.
    topic: String,
    /// The epochs of the records that each broker has appended.
    written: BTreeMap<MachineId, Epochs>,
    /// Each broker's log end offset and log start offset, as of its last step.
    ends: BTreeMap<MachineId, u64>,
    starts: BTreeMap<MachineId, u64>,
    /// Whether most voters have lost the metadata, and with it perhaps a deletion.
    may_forget_deletion: bool,
    /// The leader epochs that began with an election that the operator forced.
    forced: BTreeSet<Epoch>,
    /// The leader epoch of the last election that compared logs.
    recovery_epoch: Epoch,
    /// True from that election until a broker starts to lead.
    awaits_recovered_leader: bool,
    /// The brokers that consider themselves leader, with their leader epochs.
    leaders: BTreeMap<MachineId, Epoch>,
    /// The epochs of the surviving committed records, up to `end`.
    committed: Epochs,
    end: u64,
    /// The latest leader epoch in which anything was committed.
    committed_in: Epoch,
    /// The highest log start offset of a leader, unless an excused loss has lowered it.
    start: u64,
    /// Leaders have deleted the surviving committed records below this offset. It stays when a
    /// leader has missed the deletion, and falls only with a loss.
    deleted: u64,
    /// The metadata log index of the latest deletion that the controller has allowed.
    allowed_index: u64,
    /// The controller has allowed the deletion of the surviving committed records below this.
    allowed_below: u64,
    /// The offsets of the records that had only one copy left at some point.
    single_copies: BTreeSet<u64>,
    /// The committed batches that failures have taken from before the end of each broker's log.
    holes: BTreeMap<MachineId, Batches>,
    /// Such batches that are not committed yet. A leader may still count the lost copy.
    uncommitted_holes: Vec<UncommittedHole>,
    /// The committed batches that failures have taken from each broker since it last followed.
    just_taken: BTreeMap<MachineId, Batches>,
    /// The batches among the holes that had no good copy left.
    destroyed: Batches,
    /// One entry for each loss of deleted records. A later snapshot can bring the same records
    /// back, and their deletion then still counts.
    lost_deletions: Vec<LostDeletion>,
    /// A loss has freed offsets below this one that were deleted, or whose deletion was allowed.
    /// The controller cannot tell those two apart, and counts both as used again (rule EP3).
    reused_below: u64,

    // The rest are this partition's shares of the counts in `Survival`.
    /// How many batches lost their last good copy when a replica was dropped.
    dropped_batches: u64,
    after_destroyed: u64,
    lost_at_front: u64,
    lowered_starts: u64,
    claimed_tails: u64,
    lowered_ends: u64,
    finished_deletions: u64,
    lost_producer_states: u64,
    outdated_logs: u64,
}

impl Copies {
    /// Processes a broker's event. Must be called for every event as it happens. `disks` reads the
    /// logs on the disk of each machine.
    pub fn see(
        &mut self,
        now: Duration,
        broker: MachineId,
        event: &Event,
        disks: impl Fn() -> Vec<Logs>,
    ) {
        let Some(partition_id) = event.partition() else { return };
        let partition = self.partitions.entry(partition_id).or_default();
        match event {
            // Every broker logs the controller's steps, so ignore those from before the known
            // assignment.
            Event::Reassigned(Reassigned { index, shows, .. })
            | Event::FlushConfirmed(FlushConfirmed { index, shows, .. })
            | Event::Line(
                Line::Created { index, shows, .. } | Line::Decided(Decision { index, shows, .. }),
            ) if *index >= partition.assignment_index => {
                let replicas = shows.image.partition.replicas.iter().map(|id| id.0 as MachineId);
                partition.assign(*index, replicas.collect(), partition_id, disks);
            }

            // No assignment counts after the partition's deletion.
            Event::Line(Line::Deleted { .. }) => {
                partition.assignment_index = u64::MAX;
                partition.replicas = Vec::new();
                partition.was_deleted = true;
            }

            // A broker has recovered its log from disk.
            Event::Line(Line::Restored(_)) => {
                partition.leaders.remove(&broker);
            }

            // The controller may have allowed the current leader to delete records.
            Event::Checked(checked) => {
                if let CheckInput::AllowDeletion { leader_epoch, below, .. } = checked.took
                    && leader_epoch == checked.shows.image.partition.leader_epoch
                {
                    partition.allow_deletion(checked.index, below.0);
                }
            }

            // This is a step of an election by logs. It has effects only if it elects a leader.
            Event::Recovering(recovering) => {
                let epoch = recovering.shows.image.partition.leader_epoch;
                if recovering.took == RecoveryInput::ElectAnyway {
                    partition.forced.insert(epoch);
                }
                if !recovering.did.is_empty() && epoch > partition.recovery_epoch {
                    partition.recovery_epoch = epoch;
                    partition.awaits_recovered_leader = true;
                }
            }
            Event::Line(Line::Step(step)) => {
                // A broker that begins to lead must have the committed records.
                let start = step.log.start.0;
                let new_epoch = partition.follow_step(broker, step);
                if let Some(epoch) = new_epoch {
                    if partition.was_deleted && !partition.replicas.is_empty() {
                        let loss = partition.recount_after_revival(now, partition_id, &disks());
                        lock(&self.losses).extend(loss);
                    }

                    let log = start..step.log.leo.0;
                    let verdict =
                        partition.admit_leader(now, partition_id, broker, epoch, log, &self.losses);
                    if let Err(text) = verdict {
                        self.violation.get_or_insert(Violation { at: now, partition_id, text });
                    }
                    partition.excuse_lower_start(now, partition_id, epoch, start, &self.losses);
                }

                // A leader's log start and high watermark show what is deleted and committed.
                if let Some(&epoch) = partition.leaders.get(&broker) {
                    partition.start = partition.start.max(start);
                    partition.deleted = partition.deleted.max(start);
                    let known_end = partition.end;
                    partition.commit(broker, epoch, step.log.hw.0);
                    if new_epoch.is_some() && known_end < partition.end {
                        partition.recount_lost_tail(partition_id, &lock(&self.losses), disks);
                    }
                }
            }
            _ => {}
        }
    }

    /// Recounts the copies after a failure hit the disk of `victim`, which held the logs in
    /// `before`.
    pub fn hit(&mut self, at: Duration, victim: MachineId, before: &Logs, disks: &[Logs]) {
        for (&partition_id, partition) in &mut self.partitions {
            let key = log_key(partition_id);
            let log_of = |broker: MachineId| disks[usize::from(broker)].get(&key);
            let log_after = log_of(victim);
            if let Some(log) = log_after {
                partition.reread_epochs(victim, log);
            }

            let Some(log_before) = before.get(&key) else { continue };
            if !partition.replicas.contains(&victim) {
                continue;
            }
            let replicas = partition.replicas.iter();
            let logs: BTreeMap<_, _> =
                replicas.filter_map(|&broker| Some((broker, log_of(broker)?))).collect();
            let copies: Vec<_> = logs.values().copied().collect();

            // The failure has taken the committed offsets between the log's new end and its old
            // one.
            let end_after = log_after.map_or(0, |log| partition.matching_end(log));
            let taken = end_after..partition.matching_end(log_before);

            partition.topic.clone_from(&log_before.topic);
            partition.note_holes(victim, log_before, &logs);
            if let Some(end) = partition.count_copies(taken, &copies) {
                let excused = partition.forget_from(at, partition_id, end);
                let left = partition.surviving_batches(&copies);
                lock(&self.losses).push(Loss { left, ..excused });
            }
        }
    }

    /// Accepts assignments from any metadata log index again, because that log is rolled back.
    pub fn forget_metadata(&mut self) {
        for partition in self.partitions.values_mut() {
            partition.assignment_index = 0;
            partition.may_forget_deletion = true;
        }
    }

    /// Whether two replicas of the partition have different records at one offset.
    pub fn diverge(&self, partition_id: PartitionId) -> bool {
        let Some(Partition { replicas, written, ends, .. }) = self.partitions.get(&partition_id)
        else {
            return false;
        };
        let logs = || ends.iter().filter(|(broker, end)| replicas.contains(broker) && **end > 0);

        // It is enough to compare the last record of the shorter log, because an epoch and an
        // offset identify a record.
        logs().any(|(shorter, end)| {
            let last = end - 1;
            logs().any(|(longer, longer_end)| {
                longer_end >= end
                    && written[longer].epoch_at(last) != written[shorter].epoch_at(last)
            })
        })
    }

    /// Whether one replica has deleted all its records, while a longer log still has a record at
    /// that replica's last offset.
    pub fn cannot_be_compared(&self, partition_id: PartitionId) -> bool {
        let Some(partition) = self.partitions.get(&partition_id) else { return false };
        let logs = partition.offsets_of_logs();

        let mut emptied_logs = logs.iter().filter(|log| log.is_empty());
        emptied_logs.any(|emptied| {
            logs.iter().any(|longer| longer.start < emptied.end && emptied.end < longer.end)
        })
    }

    /// Whether a log that has deleted all its records is longer than every log that has some. After
    /// a lost majority, nothing shows that the emptied log continues those (rule W7).
    pub fn has_emptied_log_beyond_records(&self, partition_id: PartitionId) -> bool {
        let Some(partition) = self.partitions.get(&partition_id) else { return false };
        let logs = partition.offsets_of_logs();

        let with_records = logs.iter().filter(|log| !log.is_empty());
        let Some(end_of_records) = with_records.map(|log| log.end).max() else { return false };
        logs.iter().any(|log| log.is_empty() && log.end > end_of_records)
    }

    /// Whether every replica has opened an empty log.
    pub fn are_all_empty(&self, partition_id: PartitionId) -> bool {
        let Some(Partition { replicas, ends, .. }) = self.partitions.get(&partition_id) else {
            return false;
        };
        replicas.iter().all(|broker| ends.get(broker).is_none_or(|end| *end == 0))
    }

    /// Whether the partition may wait for an operator by rule EP5 or EP6, which is counted. That
    /// takes an earlier forced election, or both a forgotten start and a lost committed record.
    pub fn excuses_outdated_logs(
        &mut self,
        partition_id: PartitionId,
        has_forgotten: bool,
    ) -> bool {
        let Some(partition) = self.partitions.get_mut(&partition_id) else { return false };
        let has_lost = lock(&self.losses)
            .iter()
            .any(|loss| loss.partition_id == partition_id && !loss.offsets.is_empty());
        let is_excused = !partition.forced.is_empty() || (has_forgotten && has_lost);
        if is_excused {
            partition.outdated_logs += 1;
        }
        is_excused
    }

    /// Whether failures have destroyed every copy of a committed batch, or whether the `hole` in
    /// this broker's log is an uncommitted record, which no other replica need have.
    pub fn is_beyond_repair(
        &self,
        partition_id: PartitionId,
        broker: MachineId,
        hole: Option<u64>,
    ) -> bool {
        let Some(partition) = self.partitions.get(&partition_id) else { return false };
        let is_uncommitted = |offset| {
            let written_epoch =
                partition.written.get(&broker).and_then(|written| written.epoch_at(offset));
            offset >= partition.end || written_epoch != partition.committed.epoch_at(offset)
        };
        // The others may have deleted or compacted the batch before they lost their logs.
        let is_alone_with = |offset| {
            let mut others = partition.replicas.iter().filter(|other| **other != broker);
            others.all(|other| partition.ends.get(other).is_none_or(|end| *end <= offset))
        };

        partition.first_destroyed().is_some()
            || hole.is_some_and(|offset| is_uncommitted(offset) || is_alone_with(offset))
    }

    /// Whether this offset is outside the log of every other replica.
    pub fn is_in_no_other_log(
        &self,
        partition_id: PartitionId,
        broker: MachineId,
        offset: u64,
    ) -> bool {
        let Some(Partition { replicas, starts, ends, .. }) = self.partitions.get(&partition_id)
        else {
            return false;
        };
        let mut others = replicas.iter().filter(|other| **other != broker);
        others.all(|other| starts.get(other) > Some(&offset) || ends.get(other) <= Some(&offset))
    }

    /// Records the partition's topic name. The clients use it to match a loss to their records.
    pub fn name(&mut self, partition_id: PartitionId, topic: &str) {
        topic.clone_into(&mut self.partitions.entry(partition_id).or_default().topic);
    }

    pub fn survival(&self) -> Survival {
        let undeleted =
            |loss: &Loss| loss.offsets.end.saturating_sub(loss.offsets.start.max(loss.start));
        let lost = |is_forced| -> u64 {
            let losses = lock(&self.losses);
            losses.iter().filter(|loss| loss.is_forced == is_forced).map(undeleted).sum()
        };
        let total = |count: fn(&Partition) -> u64| self.partitions.values().map(count).sum();

        Survival {
            batches_at_risk_in_a_reassignment: total(|partition| partition.dropped_batches),
            records_after_a_destroyed_batch: total(|partition| partition.after_destroyed),
            lowered_log_starts: total(|partition| partition.lowered_starts),
            records_with_one_copy: total(|partition| partition.single_copies.len() as u64),
            records_with_no_copy: lost(false) + total(|partition| partition.lost_at_front),
            forced_elections: total(|partition| partition.forced.len() as u64),
            records_given_up: lost(true),
            lowered_log_ends: total(|partition| partition.lowered_ends),
            claimed_tails: total(|partition| partition.claimed_tails),
            finished_deletions: total(|partition| partition.finished_deletions),
            lost_producer_states: total(|partition| partition.lost_producer_states),
            outdated_logs: total(|partition| partition.outdated_logs),
            ..Survival::default()
        }
    }

    /// Returns the number of committed offsets that were lost through no fault of a broker. The
    /// count includes offsets whose records were already deleted.
    pub fn offsets_excused(&self) -> u64 {
        lock(&self.losses).iter().map(|loss| loss.offsets.end - loss.offsets.start).sum()
    }

    /// Reports the first leader that lacked a committed record without an excuse, if any.
    pub fn finding(&self, name: impl Fn(PartitionId) -> Option<String>) -> Option<Finding> {
        let Violation { at, partition_id, text } = self.violation.as_ref()?;
        let (topic_id, index) = partition_id;
        let name = name(*partition_id).unwrap_or_else(|| format!("{topic_id}-{index}"));
        let text = format!("copy-given-up: at {:.3} s, in {name}, {text}", at.as_secs_f64());
        Some(Finding { kind: Kind::Lost, text })
    }
}

impl Partition {
    /// Takes a new assignment. A replica that is dropped may have had the last good copy of a batch
    /// that was damaged on the others after they had read their logs.
    fn assign(
        &mut self,
        index: u64,
        replicas: Vec<MachineId>,
        partition_id: PartitionId,
        disks: impl Fn() -> Vec<Logs>,
    ) {
        self.assignment_index = index;
        let before = std::mem::replace(&mut self.replicas, replicas);
        let holes = self.all_holes();
        let keeps_all = before.iter().all(|broker| self.replicas.contains(broker));
        if holes.is_empty() || keeps_all {
            return;
        }

        let disks = disks();
        let key = log_key(partition_id);
        let log_of = |broker: &MachineId| Some((*broker, disks[usize::from(*broker)].get(&key)?));
        let logs = self.replicas.iter().filter_map(log_of).collect();

        let mut lost = self.without_a_copy(&holes - &self.destroyed, &logs);
        lost.retain(|batch| self.deleted < batch.next);
        self.dropped_batches += lost.len() as u64;
        self.destroyed.extend(lost);
    }

    /// From the start to the end of each replica's log, as of its last step.
    fn offsets_of_logs(&self) -> Vec<Range<u64>> {
        let offsets = |broker| Some(*self.starts.get(broker)?..self.ends[broker]);
        self.replicas.iter().filter_map(offsets).collect()
    }

    /// Counts the copies of a deleted partition that a lost majority has brought back, as it gets
    /// its first leader. Nothing was counted meanwhile, although brokers removed their logs and
    /// failures hit the remaining ones.
    fn recount_after_revival(
        &mut self,
        now: Duration,
        partition_id: PartitionId,
        disks: &[Logs],
    ) -> Option<Loss> {
        let key = log_key(partition_id);
        let log_of = |broker: &MachineId| disks[usize::from(*broker)].get(&key);
        let copies: Vec<_> = self.replicas.iter().filter_map(log_of).collect();
        self.was_deleted = false;

        // The clients need the topic's name to match the loss to their records.
        self.topic.clone_from(&copies.first()?.topic);
        let surviving_end = copies.iter().map(|log| self.matching_end(log)).max().unwrap_or(0);
        if surviving_end == self.end {
            return None;
        }
        let excused = self.forget_from(now, partition_id, surviving_end);
        Some(Loss { left: self.surviving_batches(&copies), ..excused })
    }

    /// The committed batches that failures have taken from any broker's log.
    fn all_holes(&self) -> Batches {
        self.holes.values().flatten().copied().collect()
    }

    /// Checks a broker that begins to lead with the offsets in `log`. The committed records that it
    /// lacks are added to `losses` if there is an excuse, and are an error otherwise.
    fn admit_leader(
        &mut self,
        now: Duration,
        partition_id: PartitionId,
        broker: MachineId,
        epoch: Epoch,
        log: Range<u64>,
        losses: &Losses,
    ) -> Result<(), String> {
        if self.has_lost_front(log.start) {
            lock(losses).push(self.forget_front(now, partition_id, log.start));
        }
        self.finish_deletion(broker, log.start);
        lock(losses).extend(self.lose_producers(now, partition_id, broker, log.start));
        let Err(violation) = self.check_leader(broker, epoch, log) else { return Ok(()) };

        let end = self.common_end(broker);
        let is_forced = self.forced.contains(&epoch);
        if is_forced {
            // The operator has accepted the loss, so there is nothing more to count.
        } else if self.first_destroyed().is_some_and(|hole| hole <= end) {
            self.after_destroyed += self.undestroyed_from(end);
        } else if self.awaits_recovered_leader && self.is_emptied_at_reused_offsets() {
            self.lowered_ends += 1;
        } else {
            return Err(violation);
        }
        lock(losses).push(Loss { is_forced, ..self.forget_from(now, partition_id, end) });
        Ok(())
    }

    /// Lets a new leader's log begin at a lower `start` than its predecessor's, if the metadata
    /// may have lost the deletion. Any other such leader must catch up before it serves a client.
    fn excuse_lower_start(
        &mut self,
        now: Duration,
        partition_id: PartitionId,
        epoch: Epoch,
        start: u64,
        losses: &Losses,
    ) {
        let is_elected_by_log = self.awaits_recovered_leader && epoch >= self.recovery_epoch;
        if is_elected_by_log {
            self.awaits_recovered_leader = false;
        }

        if self.may_forget_deletion && start < self.start && !self.topic.is_empty() {
            // Report a loss with an empty offset range, which makes the clients accept the lower
            // log start.
            lock(losses).push(self.forget_from(now, partition_id, self.end));
            self.start = start;
            self.lowered_starts += 1;
        }
    }

    /// Takes the epochs of a broker's records from its disk, because a restored backup can have
    /// records that the replica had replaced.
    fn reread_epochs(&mut self, broker: MachineId, log: &Log) {
        for header in log.good_batches() {
            let written = self.written.entry(broker).or_default();
            let base = header.base_offset.0;
            if let Some(epoch) = header.leader_epoch
                && written.epoch_at(base) != Some(epoch)
            {
                written.write(base, epoch);
            }
        }
    }

    /// A new leader whose disk has faked a flush may claim a tail that failures have destroyed,
    /// because it has yet to read it. That claim is no copy.
    fn recount_lost_tail(
        &mut self,
        partition_id: PartitionId,
        losses: &[Loss],
        disks: impl Fn() -> Vec<Logs>,
    ) {
        let mut of_records = losses.iter().filter(|loss| !loss.is_of_producers);
        let Some(loss) = of_records.rfind(|loss| loss.partition_id == partition_id) else {
            return;
        };
        let disks = disks();
        let key = log_key(partition_id);
        let copies =
            self.replicas.iter().filter_map(|broker| disks[usize::from(*broker)].get(&key));

        // The broker may have rolled a segment at the end that it claims, which is no copy either.
        let ends = copies.map(|log| self.matching_end(log).min(log.end_of_batches()));
        let surviving_end = ends.max().unwrap_or(0);

        if surviving_end < self.end && loss.offsets.contains(&surviving_end) {
            self.destroyed
                .insert(Span { base: surviving_end, next: self.end.min(loss.offsets.end) });
            self.claimed_tails += 1;
        }
    }

    /// Notes the holes that a failure has made in the log of `victim`, which was `before`, and the
    /// holes that no replica can fill any more. `logs` has the log of each replica.
    fn note_holes(&mut self, victim: MachineId, before: &Log, logs: &BTreeMap<MachineId, &Log>) {
        if let Some(after) = logs.get(&victim) {
            self.note_uncommitted_holes(victim, before, after);
        }
        let (kept, matching_end) = match logs.get(&victim) {
            Some(after) => (self.good_batches(after), self.matching_end(after)),
            None => (Batches::new(), 0),
        };

        // A batch that was taken from the end of the log leaves no hole.
        let taken = &self.good_batches(before) - &kept;
        self.holes.entry(victim).or_default().extend(taken.range(..Span::before(matching_end)));

        self.just_taken.entry(victim).or_default().extend(&taken);

        let taken_holes = &taken & &self.all_holes();
        self.destroyed.extend(self.without_a_copy(taken_holes, logs));
    }

    fn note_uncommitted_holes(&mut self, victim: MachineId, before: &Log, after: &Log) {
        let uncommitted = before.good_batches().filter(|batch| batch.base_offset.0 >= self.end);
        let holes = uncommitted.filter(|batch| {
            batch.base_offset.0 < after.end() && after.good_batches().all(|kept| kept != *batch)
        });
        self.uncommitted_holes
            .extend(holes.map(|&batch| UncommittedHole { broker: victim, batch }));
    }

    /// Adds the holes of the batches that are now committed, and forgets those of replaced ones.
    fn commit_holes(&mut self) {
        let is_decided = |hole: &mut UncommittedHole| hole.batch.base_offset.0 < self.end;
        for UncommittedHole { broker, batch } in self.uncommitted_holes.extract_if(.., is_decided) {
            if batch.leader_epoch == self.committed.epoch_at(batch.base_offset.0) {
                self.holes.entry(broker).or_default().insert(Span::from_header(&batch));
            }
        }
    }

    /// Returns those of `batches` of which none of `logs` has a good copy.
    fn without_a_copy(&self, mut batches: Batches, logs: &BTreeMap<MachineId, &Log>) -> Batches {
        for (broker, log) in logs {
            let good = self.good_batches(log);
            let matching_end = self.matching_end(log);
            let holes = self.holes.get(broker);
            batches.retain(|batch| {
                // A log that reaches past a batch without a hole has it, or has compacted it away.
                let is_hole = holes.is_some_and(|holes| holes.contains(batch));
                let is_covered = batch.next <= matching_end && !is_hole;
                !good.contains(batch) && !is_covered
            });
        }
        batches
    }

    /// Counts the committed records from this offset on, apart from those of destroyed batches.
    fn undestroyed_from(&self, offset: u64) -> u64 {
        let is_destroyed = |offset: &u64| {
            self.destroyed.iter().any(|batch| (batch.base..batch.next).contains(offset))
        };
        (offset.max(self.start)..self.end).filter(|offset| !is_destroyed(offset)).count() as u64
    }

    /// Returns the committed batches of which this log has an undamaged copy.
    fn good_batches(&self, log: &Log) -> Batches {
        let is_committed = |header: &&BatchHeader| {
            let base = header.base_offset.0;
            base < self.end && header.leader_epoch == self.committed.epoch_at(base)
        };
        log.good_batches().filter(is_committed).map(Span::from_header).collect()
    }

    /// Returns the first committed batch that has no good copy, and that no replica knows to be
    /// deleted. The records after it count as lost too.
    fn first_destroyed(&self) -> Option<u64> {
        let starts = self.replicas.iter().filter_map(|broker| self.starts.get(broker));
        let deleted = match starts.max() {
            Some(&highest_start) => self.deleted.min(highest_start),
            None => self.deleted,
        };
        self.destroyed.iter().find(|batch| deleted < batch.next).map(|batch| batch.base)
    }

    /// Whether a log starts above the deleted records because failures have destroyed its front.
    fn has_lost_front(&self, start: u64) -> bool {
        self.deleted < start && self.first_destroyed().is_some_and(|hole| hole < start)
    }

    /// Notes that the metadata log's entry at `index` allows a deletion. Only the first report
    /// counts, because every broker applies the same entry, and does so again at each start.
    fn allow_deletion(&mut self, index: u64, below: u64) {
        if index > self.allowed_index {
            self.allowed_index = index;
            self.allowed_below = self.allowed_below.max(below.min(self.end));
            if below > self.end {
                // A leader asks only below its high watermark, so a loss has overtaken the entry.
                self.reused_below = self.reused_below.max(below);
            }
        }
    }

    /// A repair does not copy back the records whose deletion is allowed (rule W2). So they count
    /// as deleted once a broker leads from `start`, if a failure took the batch before that.
    fn finish_deletion(&mut self, broker: MachineId, start: u64) {
        let mut holes = self.holes.get(&broker).into_iter().flatten();
        let is_taken = holes.any(|hole| hole.base < start && start <= hole.next);
        if is_taken && self.deleted < start && start <= self.allowed_below {
            self.deleted = start;
            self.finished_deletions += 1;
        }
    }

    /// A broker keeps deleted batches on its disk until their producer state is saved. If a failure
    /// has taken the one before `start`, and the broker leads without having followed anyone since,
    /// then no replica in sync has that state.
    fn lose_producers(
        &mut self,
        at: Duration,
        partition_id: PartitionId,
        broker: MachineId,
        start: u64,
    ) -> Option<Loss> {
        let taken = self.just_taken.remove(&broker)?;
        if !taken.iter().any(|batch| batch.base < start && start <= batch.next) {
            return None;
        }
        self.lost_producer_states += 1;
        Some(Loss { start, is_of_producers: true, ..self.loss_from(at, partition_id, self.end) })
    }

    /// Whether every committed record is deleted, and a log from before a loss could look the same.
    /// An election by logs then prefers a shorter log that has records.
    fn is_emptied_at_reused_offsets(&self) -> bool {
        self.end <= self.deleted.min(self.reused_below)
    }

    /// Tracks a broker's log and role. Returns the leader epoch if it becomes leader in this step.
    fn follow_step(&mut self, broker: MachineId, step: &Step) -> Option<Epoch> {
        self.ends.insert(broker, step.log.leo.0);
        self.starts.insert(broker, step.log.start.0);
        let written = self.written.entry(broker).or_default();
        for effect in &step.did {
            if let ReplicaEffect::AppendReplicated { .. } | ReplicaEffect::TruncateFully { .. } =
                effect
            {
                self.just_taken.remove(&broker);
            }
            match effect {
                ReplicaEffect::Append { base, epoch, .. } => written.write(base.0, *epoch),
                ReplicaEffect::AppendReplicated { batches } => {
                    for batch in batches {
                        written.write(batch.base.0, batch.epoch);
                    }
                }
                _ => {}
            }
        }

        let Role::Leader(leader) = &step.standing.as_ref()?.role else {
            self.leaders.remove(&broker);
            return None;
        };
        let previous_epoch = self.leaders.insert(broker, leader.epoch);
        if previous_epoch == Some(leader.epoch) { None } else { Some(leader.epoch) }
    }

    /// Returns the offset up to which this broker's log matches the committed log.
    fn common_end(&self, broker: MachineId) -> u64 {
        let is_same = |&offset: &u64| {
            self.written[&broker].epoch_at(offset) == self.committed.epoch_at(offset)
        };
        let end = self.end.min(self.ends[&broker]);
        (0..end).rfind(is_same).map_or(0, |last| last + 1)
    }

    /// Extends the committed log with the leader's records, up to its high watermark.
    fn commit(&mut self, leader: MachineId, epoch: Epoch, high_watermark: u64) {
        if high_watermark <= self.end {
            return;
        }

        let written = &self.written[&leader];
        if let Some(first_epoch) = written.epoch_at(self.end) {
            self.committed.write(self.end, first_epoch);
        }
        for (&offset, &later_epoch) in written.0.range(self.end..high_watermark) {
            self.committed.write(offset, later_epoch);
        }

        self.end = high_watermark;
        self.committed_in = self.committed_in.max(epoch);
        self.deleted = self.deleted.max(self.deleted_before_losses());
        self.commit_holes();
    }

    /// The offset below which the very records that are committed now were deleted before a loss.
    fn deleted_before_losses(&self) -> u64 {
        let shared_end = |lost: &LostDeletion| {
            let is_same =
                |&offset: &u64| lost.committed.epoch_at(offset) == self.committed.epoch_at(offset);
            let candidates = self.deleted..self.end.min(lost.deleted);
            candidates.take_while(is_same).last().map(|last| last + 1)
        };
        self.lost_deletions.iter().filter_map(shared_end).max().unwrap_or(0)
    }

    /// Checks that a new leader's log has the committed records. A broker that learns of its
    /// election only after a successor has committed records is harmless, and is exempt.
    fn check_leader(&self, broker: MachineId, epoch: Epoch, log: Range<u64>) -> Result<(), String> {
        let Some(last) = self.end.checked_sub(1) else { return Ok(()) };
        let is_same = self.written[&broker].epoch_at(last) == self.committed.epoch_at(last);
        if epoch < self.committed_in || self.replicas.is_empty() {
            return Ok(());
        }

        if self.deleted < log.start.min(self.end) && !self.forced.contains(&epoch) {
            return Err(format!(
                "b{broker} leads in epoch {epoch} without the committed offset {}, which no leader \
                 has deleted; its log starts at {}",
                self.deleted, log.start
            ));
        }

        if last < log.start || (last < log.end && is_same) {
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
    fn matching_end(&self, log: &Log) -> u64 {
        let mut matching_end = 0;
        'log: for segment in &log.segments {
            matching_end = segment.base.max(matching_end);
            for Batch { header, .. } in &segment.batches {
                if header.leader_epoch != self.committed.epoch_at(header.base_offset.0) {
                    break 'log;
                }
                matching_end = header.next_offset().0.max(matching_end);
            }
        }
        matching_end.min(self.end)
    }

    /// Counts the copies in `logs` after one replica has lost the offsets in `taken`. Returns the
    /// first offset that lost its last copy, if any.
    fn count_copies(&mut self, taken: Range<u64>, logs: &[&Log]) -> Option<u64> {
        let mut matching_ends: Vec<_> = logs.iter().map(|log| self.matching_end(log)).collect();
        matching_ends.sort_unstable();
        let best = matching_ends.pop().unwrap_or(0);
        let second = matching_ends.pop().unwrap_or(0);

        // Only one log has the offsets from `second` up to `best`.
        let first_single = second.max(taken.start).max(self.start);
        self.single_copies.extend(first_single..best.min(taken.end));

        // Blame the failure only if the damaged replica had the whole committed log, or all of it
        // before a destroyed batch, at which a repair can end. Otherwise any loss began before
        // the failure, and a broker is at fault.
        let had_all = taken.end == self.end;
        let had_all_before_destroyed =
            self.first_destroyed().is_some_and(|hole| best < hole && hole <= taken.end);
        let is_to_blame = best < taken.end && (had_all || had_all_before_destroyed);
        if !is_to_blame {
            return None;
        }
        self.after_destroyed += self.undestroyed_from(taken.end);
        Some(best)
    }

    /// Forgets the committed records below `start`, and returns that as a loss.
    fn forget_front(&mut self, at: Duration, partition_id: PartitionId, start: u64) -> Loss {
        self.lost_at_front += start.min(self.end).saturating_sub(self.deleted);
        self.start = start;
        self.deleted = start;
        Loss { is_at_front: true, ..self.forget_from(at, partition_id, self.end) }
    }

    /// Describes the loss of the committed records at or above `end`.
    fn loss_from(&self, at: Duration, partition_id: PartitionId, end: u64) -> Loss {
        Loss {
            at,
            is_forced: false,
            topic: self.topic.clone(),
            partition_id,
            offsets: end..self.end,
            start: self.start,
            is_at_front: false,
            is_of_producers: false,
            undoes_deletions: self.may_forget_deletion,
            left: Vec::new(),
        }
    }

    /// Forgets the committed records at or above `end`, and returns them as a loss.
    fn forget_from(&mut self, at: Duration, partition_id: PartitionId, end: u64) -> Loss {
        let loss = self.loss_from(at, partition_id, end);

        self.single_copies.split_off(&end);
        for holes in self.holes.values_mut() {
            holes.split_off(&Span::before(end));
        }
        self.destroyed.split_off(&Span::before(end));

        if end < self.deleted {
            let committed = self.committed.clone();
            self.lost_deletions.push(LostDeletion { committed, deleted: self.deleted });
        }
        let deletable = self.deleted.max(self.allowed_below);
        if end < deletable {
            self.reused_below = self.reused_below.max(deletable);
        }

        self.start = self.start.min(end);
        self.end = end;
        self.deleted = self.deleted.min(end);
        self.allowed_below = self.allowed_below.min(end);
        loss
    }

    /// Returns the committed batches of the longest log. Among equally long logs, it picks the most
    /// compacted.
    fn surviving_batches(&self, logs: &[&Log]) -> Vec<Vec<u8>> {
        let committed = |log: &&Log| {
            let batches = log.segments.iter().flat_map(|segment| &segment.batches);
            let batches = batches.filter(|batch| batch.header.next_offset().0 <= self.end);
            batches.map(|batch| batch.bytes.clone()).collect()
        };
        let longest = logs.iter().filter(|log| self.matching_end(log) == self.end);
        longest.map(committed).min_by_key(Vec::len).unwrap_or_default()
    }
}
