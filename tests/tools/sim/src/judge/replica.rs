//! Checks each logged step and recovery of one replica against the model, across restarts.

use std::collections::BTreeSet;

use klog::process_log::line::{Ending, Offsets, Restored, Role, Standing, Step};
use klog::replica::Grounds;
use klog::replica::io::{
    AlterPartitionRequest, BrokerState, Checks, FetchRequest, FetchResponse, ReplicaEffect,
    ReplicaInput,
};
use klog::types::{BrokerEpoch, BrokerId, Epoch, Offset, PartitionEpoch};
use klog_model::rules::starts::Tail;

use super::expect_same;
use super::images::Extras;
use super::records::Records;
use super::recovery::{Disk, Found, Removal};
use super::state::{Log, State};
use super::steps::Stepper;

#[derive(Default)]
pub struct Replica {
    pub state: State,
    /// The last logged role and epochs. A step logs them only if they have changed.
    logged: Standing,
    fetch_max_bytes: u32,
    /// How the broker exited, or `None` while this replica runs. After an unclean exit, the broker
    /// may exit again before it opens this replica. The exit that can lose the most data is kept.
    pub ending: Option<Ending>,
    disk: Disk,
    /// Whether this broker is inactive according to the last metadata image that the replica got.
    pub has_resigned: bool,
    /// Whether the broker stayed in the ELR after an unclean exit, by claiming that it still has
    /// every record that it acknowledged (rule Y1).
    pub is_vouched_for: bool,
    /// The number of the controller's images that the current process has applied or skipped.
    pub images_read: usize,
    /// The position of the newest image that any of the broker's processes has acted on.
    pub newest_image: usize,
    /// The partition epochs in which any of the broker's processes has flushed for a reassignment.
    pub has_flushed_in: BTreeSet<PartitionEpoch>,
    /// The checks that the process log says the next metadata image comes with.
    pub notified: Option<Checks>,
    /// The objections that any of the broker's processes has made.
    pub objections: Vec<MadeObjection>,
    /// The end of its log whenever it has waited for the start of an epoch (rule EP1).
    pub elected_with: BTreeSet<(Epoch, Tail<Epoch, Offset>)>,
    /// The current process's outstanding requests. `proposals` is a list because a removed
    /// replica's proposal can still be outstanding when the new replica sends its own.
    fetches: Vec<(BrokerId, FetchRequest)>,
    proposals: Vec<AlterPartitionRequest>,
}

/// An objection, with the broker epoch and the leader epoch in which a replica made it.
#[derive(PartialEq, Eq)]
pub struct MadeObjection {
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: Epoch,
    pub grounds: Grounds,
}

impl Replica {
    /// Creates a replica that has never run. It is treated as one that crashed with an empty log.
    pub fn new(id: BrokerId) -> Self {
        let state = State { id, ..State::default() };
        Self { state, ending: Some(Ending::Crash), ..Self::default() }
    }

    pub fn runs(&self) -> bool {
        self.ending.is_none() && !self.is_removed()
    }

    pub fn is_removed(&self) -> bool {
        self.disk.removal.is_some()
    }

    /// Checks a logged step against the model. If the input is a metadata image, `extras` belongs
    /// to that image.
    pub fn step(&mut self, step: &Step, extras: &Extras) -> Result<(), String> {
        self.accept_input(&step.took)?;
        let log_before = self.state.log.clone();
        let had_failed = self.state.standing.role == Role::Failed;

        let mut stepper =
            Stepper { state: &mut self.state, fetch_max_bytes: self.fetch_max_bytes, extras };
        let effects = stepper.step(&step.took);
        self.check_effects(step, &effects)?;
        self.check_state(step, had_failed)?;

        // The step is valid. Remember what a later recovery or report is checked against.
        self.disk.past.follow(&log_before, &self.state.log);
        if self.state.standing.role != Role::Failed {
            self.note_writes(step, log_before);
        }
        self.note_causes_of_reports();

        // Each request that the step has sent may get one response.
        for effect in effects {
            match effect {
                ReplicaEffect::SendFetch { to, fetch } => self.fetches.push((to, fetch)),
                ReplicaEffect::SendAlterPartition { proposal } => self.proposals.push(proposal),
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that a step has the model's effects, and deletes only what the controller allows.
    fn check_effects(&self, step: &Step, effects: &[ReplicaEffect]) -> Result<(), String> {
        for position in 0..effects.len().max(step.did.len()) {
            expect_same("does", &step.did.get(position), &effects.get(position))?;
        }

        // A leader may delete only below the offset that the controller has allowed (rule W2).
        // `None` means that it has allowed nothing yet.
        if let ReplicaInput::AdvanceLogStart { to } = step.took
            && let Some(checks) = self.state.checks
            && !effects.is_empty()
            && checks.deletable < Some(to)
        {
            return Err(format!("it deletes the records below {to} without permission"));
        }
        Ok(())
    }

    /// Checks that the state logged with a step is the model's. `had_failed` says whether the
    /// replica had failed before that step.
    fn check_state(&mut self, step: &Step, had_failed: bool) -> Result<(), String> {
        let state = &self.state;
        expect_same(
            "has the log start, LEO, HW and flushed offset",
            &step.log,
            &state.log.offsets,
        )?;
        expect_same("has the followers", &step.followers, &state.followers)?;
        expect_same("has the delayed produce count", &step.waiting, &state.waiting.len())?;

        if let Some(standing) = &step.standing {
            self.logged = (**standing).clone();
        }
        let logged = &self.logged;
        let expected = &state.standing;
        if had_failed {
            // A failed replica still receives metadata and responses, which have no effect.
            expect_same("is", &(&logged.role, logged.epochs), &(&expected.role, expected.epochs))
        } else {
            expect_same("is", logged, expected)
        }
    }

    /// Remembers what the present state entitles the broker to report to the controller. Such a
    /// report may arrive much later, and is then checked against this.
    fn note_causes_of_reports(&mut self) {
        let state = &self.state;
        if let Some(leader_epoch) = state.standing.role.epoch() {
            if let Some(grounds) = state.objection {
                let made =
                    MadeObjection { broker_epoch: state.broker_epoch, leader_epoch, grounds };
                if self.objections.last() != Some(&made) {
                    self.objections.push(made);
                }
            }
            // A new leader reports the end of its log, so that the controller can record where its
            // epoch starts.
            if state.awaits_start() {
                let Offsets { start, leo, hw, .. } = state.log.offsets;
                let last_epoch =
                    if start < leo { state.log.epoch_at(Offset(leo.0 - 1)) } else { None };
                self.elected_with.insert((leader_epoch, Tail { last_epoch, leo, hw }));
            }
        }

        // The replica flushes every append because a reassignment relies on it, and reports that.
        if state.flushes_appends {
            self.has_flushed_in.insert(state.standing.partition_epoch);
        }
        self.disk.highest_hw = self.disk.highest_hw.max(state.log.offsets.hw);
    }

    /// Records the intermediate logs that a crash in this step may leave. A follower first
    /// truncates fully if it must, then appends, and then advances its log start.
    fn note_writes(&mut self, step: &Step, before: Log) {
        self.disk.before_writes.clear();
        if self.state.flushes_appends && before.offsets.flushed < self.state.log.offsets.flushed {
            // A replica on which a reassignment relies flushes in the same step (rule J11). The
            // flush is the last write, so a crash may leave the new log unflushed.
            let mut unflushed = self.state.log.clone();
            unflushed.offsets.flushed = before.offsets.flushed;
            self.disk.before_writes.push(unflushed);
        }

        let offsets_after_full_truncation = step.did.iter().find_map(|effect| match *effect {
            ReplicaEffect::TruncateFully { start_at: start } => {
                Some(Offsets { start, leo: start, hw: start, flushed: start })
            }
            _ => None,
        });
        let advances_start =
            step.did.iter().any(|effect| matches!(effect, ReplicaEffect::AdvanceLogStart { .. }));
        if let ReplicaInput::FetchAnswer { now_ms, from, request, ref answer } = step.took
            && advances_start
        {
            // Compute the log as it was between the append and the advance of the log start. To do
            // so, repeat the step with a response that has no high watermark, which prevents the
            // advance. The response keeps its log start only if a full truncation needs it.
            let log_start = offsets_after_full_truncation.and(answer.log_start);
            let answer = FetchResponse { hw: None, log_start, ..answer.clone() };
            let mut state = State {
                id: self.state.id,
                broker_epoch: self.state.broker_epoch,
                log: before.clone(),
                standing: self.state.standing.clone(),
                ..State::default()
            };
            let append_only = ReplicaInput::FetchAnswer { now_ms, from, request, answer };
            let extras = &Extras::default();
            Stepper { state: &mut state, fetch_max_bytes: 0, extras }.step(&append_only);
            self.disk.before_writes.push(state.log);
        }
        // A crash may also leave the emptied log, or the log as it was before the step.
        if let Some(offsets) = offsets_after_full_truncation {
            self.disk.before_writes.push(Log { offsets, ..Log::default() });
        }

        let bounds = |log: &Log| (log.offsets.start, log.offsets.leo);
        if bounds(&before) != bounds(&self.state.log) {
            self.disk.before_writes.push(before);
        }
    }

    /// Marks the log as compacted up to an offset, by this replica or by the one that it copied.
    pub fn note_cleaned(&mut self, upto: Offset) {
        for log in self.disk.before_writes.iter_mut().chain([&mut self.state.log]) {
            log.cleaned = log.cleaned.max(upto.min(log.offsets.leo));
        }
    }

    /// Records a compaction, and checks that it stays below the high watermark.
    pub fn compact(&mut self, upto: Offset) -> Result<(), String> {
        let hw = self.state.log.offsets.hw;
        if upto > hw {
            return Err(format!("it compacts up to {upto}, above its high watermark {hw}"));
        }
        if self.state.standing.role != Role::Failed {
            self.disk.before_writes.clear();
        }
        self.note_cleaned(upto);
        Ok(())
    }

    /// Checks an input against this replica's clock, log and outstanding requests.
    fn accept_input(&mut self, input: &ReplicaInput) -> Result<(), String> {
        const NOT_AWAITED: &str = "it has not sent this request, or already knows its outcome";
        if let Some(now_ms) = time_of(input) {
            if now_ms < self.state.now_ms {
                return Err(format!("its clock goes back from {} to {now_ms}", self.state.now_ms));
            }
            self.state.now_ms = now_ms;
        }

        match input {
            ReplicaInput::FetchAnswer { from, request, .. }
            | ReplicaInput::FetchLost { from, request } => {
                let position = self.fetches.iter().rposition(|sent| *sent == (*from, *request));
                self.fetches.swap_remove(position.ok_or(NOT_AWAITED)?);
            }
            ReplicaInput::AlterPartitionAnswer { proposal, .. } => {
                let position = self.proposals.iter().position(|sent| sent == proposal);
                self.proposals.swap_remove(position.ok_or(NOT_AWAITED)?);
            }
            ReplicaInput::Metadata { image, .. } => {
                let registration = image.brokers.get(&self.state.id);
                self.has_resigned =
                    registration.is_some_and(|known| known.state != BrokerState::Active);
            }
            ReplicaInput::Produce { records: 0, .. } | ReplicaInput::Retry { records: 0, .. } => {
                return Err("a batch has no records".to_owned());
            }
            ReplicaInput::Retry { base, records, .. }
                if base.0.saturating_add((*records).into()) > self.state.log.offsets.leo.0 =>
            {
                return Err("the first copy of a retry is not in its log".to_owned());
            }
            _ => {}
        }
        Ok(())
    }

    /// Records that the broker has begun to delete the log and its checkpoint.
    pub fn remove(&mut self) {
        // The last log is kept, because a crash may undo its deletion. But if that log was gone
        // already, no crash can bring it back.
        let was_already_gone = self.disk.removal == Some(Removal::Done);
        self.disk.removal = Some(Removal::Begun);
        if was_already_gone {
            self.disk.past.follow(&self.state.log, &Log::default());
            self.state.log = Log::default();
            self.disk.before_writes = Vec::new();
        }
        // The replica stops without a clean shutdown. Endings are ordered by how much they can
        // lose: a stop, a crash, a power loss.
        self.ending = self.ending.max(Some(Ending::Crash));
    }

    /// Records a disk replacement. Returns whether the replica had any records.
    pub fn replace_disk(&mut self) -> bool {
        let was_there = !self.is_removed();
        self.disk.removal = Some(Removal::Done);
        was_there && self.state.log.offsets.leo > Offset(0)
    }

    pub fn is_disk_altered(&self) -> bool {
        self.disk.is_altered
    }

    pub fn alter_disk(&mut self) {
        self.disk.is_altered = true;
    }

    /// The highest high watermark that any of the broker's processes has had.
    pub fn highest_hw(&self) -> Offset {
        self.disk.highest_hw
    }

    /// Records a broker exit, even if that process never opened this replica.
    pub fn end(&mut self, how: Ending) {
        // A log that was closed cleanly is safe from later exits. Otherwise keep the ending that
        // can lose more, such as a power loss after a crash.
        match self.ending {
            None => self.ending = Some(how),
            Some(Ending::Stop) => {}
            Some(earlier) => self.ending = Some(earlier.max(how)),
        }
        if let Some(removal @ Removal::Begun) = &mut self.disk.removal {
            *removal = if how == Ending::Stop { Removal::Done } else { Removal::Interrupted };
        }
    }

    /// Checks the replica's recovery from disk.
    pub fn restore(&mut self, restored: &Restored, records: &Records) -> Result<Found, String> {
        let Restored { broker_epoch, lag_max_ms, fetch_max_bytes, .. } = *restored;
        // One process opens a replica twice only if it has deleted the log in between.
        let is_hosted_again =
            broker_epoch == self.state.broker_epoch && self.disk.removal == Some(Removal::Begun);
        if broker_epoch <= self.state.broker_epoch && !is_hosted_again {
            return Err("it has been restored in this broker epoch before".to_owned());
        }
        let ending = self.ending.ok_or("it is restored while it runs")?;
        // This fails unless the logged offsets and epochs are those of a log that the exit can have
        // left. `found` says whether that log has lost records.
        let (state, found) =
            self.disk.recover(self.state.id, &self.state.log, ending, restored, records)?;
        let state = State { broker_epoch, lag_max_ms, ..state };

        let before = std::mem::take(self);
        // `past` has the replica's former logs, any of which an altered disk may bring back.
        let mut past = before.disk.past;
        past.follow(&before.state.log, &state.log);
        let disk = Disk {
            highest_hw: before.disk.highest_hw.max(state.log.offsets.hw),
            // An alteration explains only one recovery.
            is_altered: before.disk.is_altered && !matches!(found, Found::Altered { .. }),
            past,
            ..Disk::default()
        };

        // Keep only what concerns all of the broker's processes.
        *self = Self {
            logged: state.standing.clone(),
            state,
            fetch_max_bytes,
            disk,
            newest_image: before.newest_image,
            has_flushed_in: before.has_flushed_in,
            objections: before.objections,
            elected_with: before.elected_with,
            ..Self::default()
        };
        // If the process is still the same, so are its clock, its metadata and its open requests.
        if is_hosted_again {
            self.state.now_ms = before.state.now_ms;
            self.images_read = before.images_read;
            self.fetches = before.fetches;
            self.proposals = before.proposals;
        }
        Ok(found)
    }
}

fn time_of(input: &ReplicaInput) -> Option<i64> {
    match *input {
        ReplicaInput::Metadata { now_ms, .. }
        | ReplicaInput::Produce { now_ms, .. }
        | ReplicaInput::Retry { now_ms, .. }
        | ReplicaInput::Fetch { now_ms, .. }
        | ReplicaInput::FetchAnswer { now_ms, .. }
        | ReplicaInput::AlterPartitionAnswer { now_ms, .. }
        | ReplicaInput::CompleteProduces { now_ms }
        | ReplicaInput::CheckLag { now_ms }
        | ReplicaInput::ResendProposal { now_ms }
        | ReplicaInput::ExpireProduces { now_ms } => Some(now_ms),
        _ => None,
    }
}
