//! Checks the log that a replica recovers from disk, and derives the model's state from it.
//!
//! The check tries each log that such an ending can leave, until the model's restart from one gives
//! the logged offsets and epochs.

use klog::process_log::line::{Ending, EpochsDigest, Offsets, Restored, Standing};
use klog::types::{BrokerId, Offset};
use klog_model::node::Event;
use klog_trace::action::CONTROLLER;

use super::expect_same;
use super::past::{FormerLog, Past};
use super::records::Records;
use super::state::{Log, State};

/// The known state of a replica's disk, apart from its latest log.
#[derive(Default)]
pub struct Disk {
    /// The log as it was before each write of the last step. A crash may leave any of these.
    pub before_writes: Vec<Log>,
    /// The highest high watermark so far, which no checkpoint can exceed.
    pub highest_hw: Offset,
    pub removal: Option<Removal>,
    /// Whether the disk was altered, and no recovery has shown that yet.
    pub is_altered: bool,
    pub past: Past,
}

/// What a recovery found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Found {
    /// Every record that the replica had not meant to delete.
    Whole,
    /// A log without its last writes.
    Shorter,
    /// A log that only an altered disk explains.
    Altered { regains_front: bool },
}

/// The progress of a log's deletion.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// The running process has begun the deletion, and will finish it before it continues.
    Begun,
    /// The deleting process has died, so the log may still be there.
    Interrupted,
    Done,
}

impl Disk {
    /// Checks the log that a replica recovered. `last` is its log before the broker exited. Returns
    /// the model's state, and what the replica found.
    pub fn recover(
        &self,
        id: BrokerId,
        last: &Log,
        ending: Ending,
        restored: &Restored,
        records: &Records,
    ) -> Result<(State, Found), String> {
        match self.recover_unaltered(id, last, ending, restored) {
            // A shorter log is put down to the alteration of the disk, if there was one.
            Ok((state, Found::Shorter)) if self.is_altered => {
                Ok((state, Found::Altered { regains_front: false }))
            }
            Ok(recovered) => Ok(recovered),
            Err(why) => self.recover_altered(id, last, restored, records).ok_or(why),
        }
    }

    /// Looks for a former log of the replica that explains what it recovered from an altered disk.
    fn recover_altered(
        &self,
        id: BrokerId,
        last: &Log,
        restored: &Restored,
        records: &Records,
    ) -> Option<(State, Found)> {
        let Offsets { start, leo, hw, .. } = restored.log;
        if !self.is_altered || start > leo {
            return None;
        }

        for FormerLog { log, regains_front } in self.past.cut_to(last, start, leo, records) {
            // Nothing of that log is lost, and its checkpoint is any that the replica can have
            // written.
            let state = recovered(id, log, Ending::Crash, leo, hw.min(self.highest_hw));
            if summary(&state) == (restored.log, restored.epochs) {
                return Some((state, Found::Altered { regains_front }));
            }
        }
        None
    }

    /// Checks the recovery against what `ending` can leave of an unaltered disk. Returns the
    /// model's state, and [`Found::Whole`] or [`Found::Shorter`].
    fn recover_unaltered(
        &self,
        id: BrokerId,
        last: &Log,
        ending: Ending,
        restored: &Restored,
    ) -> Result<(State, Found), String> {
        let logged = (restored.log, restored.epochs);
        if let Some(removal) = self.removal {
            // An interrupted deletion may have left the log in place. Any other leaves nothing.
            let empty = recovered(id, Log::default(), Ending::Crash, Offset(0), Offset(0));
            if removal != Removal::Interrupted || logged == summary(&empty) {
                expect_same("begins after the loss of its log with", &logged, &summary(&empty))?;
                return Ok((empty, Found::Whole));
            }
        }

        // A clean stop completes all writes, but any other exit may interrupt the last step. If
        // that step appended the offsets 5 to 7, for example, only the log below 5 is surely
        // written.
        let earlier = if ending == Ending::Stop { &[][..] } else { &self.before_writes };
        let surely_written =
            earlier.iter().fold(last.offsets.leo, |leo, log| leo.min(log.offsets.leo));
        // A log that ends below `whole_leo` has lost records. A crash only interrupts writes, which
        // were not acknowledged yet. But a power loss or a rollback can take the last step's
        // records after they were acknowledged.
        let may_undo_writes = ending == Ending::PowerLoss || self.is_altered;
        let whole_leo = if may_undo_writes { last.offsets.leo } else { surely_written };

        // Recover a log as close to the logged LEO and high watermark as the exit allows. A power
        // loss spares only what was flushed, and a crash spares all that was written. If the logged
        // values are outside those limits, the comparison below fails.
        let recover = |log: &Log| {
            let flushed = log.offsets.flushed.min(last.offsets.flushed);
            let durable = if ending == Ending::PowerLoss { flushed } else { surely_written };
            let keep = restored.log.leo.max(durable).min(log.offsets.leo);
            let checkpoint = restored.log.hw.min(self.highest_hw);
            let found = if keep < whole_leo { Found::Shorter } else { Found::Whole };
            (recovered(id, log.clone(), ending, keep, checkpoint), found)
        };
        let mut candidates = [last].into_iter().chain(earlier).map(recover);
        let matching = candidates.find(|(state, _)| summary(state) == logged);

        // If none matches, the message compares the logged state with the recovery of `last`.
        let (state, found) = matching.unwrap_or_else(|| recover(last));
        let what = format!("recovers after {} with", super::json(&ending));
        expect_same(&what, &logged, &summary(&state))?;
        Ok((state, found))
    }
}

/// Returns the part of a state that a process log shows after a recovery.
fn summary(state: &State) -> (Offsets, EpochsDigest) {
    (state.log.offsets, state.standing.epochs)
}

/// Returns the model's broker state after `ending` and a restart. The records below `keep` survive
/// an unclean exit, and `checkpoint` is the checkpointed high watermark.
fn recovered(id: BrokerId, log: Log, ending: Ending, keep: Offset, checkpoint: Offset) -> State {
    let standing = Standing { epochs: EpochsDigest::of(&log.epochs), ..Standing::default() };
    let mut state = State { id, log, standing, ..State::default() };

    // The model works on small numbers, to which `window` maps the real offsets. `reaction` holds
    // the model's broker and its next event: first the exit, and then the restart.
    let mut reaction = state.prepare(|window| {
        window.offsets.small(checkpoint);
        let keep = window.offsets.small(keep);
        // The model treats a write interrupted by a crash as a power loss that loses only that
        // write.
        (CONTROLLER, if ending == Ending::Stop { Event::Stop } else { Event::PowerLoss { keep } })
    });
    reaction.view.hw_checkpoint = reaction.window.offsets.small(checkpoint);
    reaction.run().for_each(drop);

    reaction.event = Event::Restart;
    reaction.run().for_each(drop);
    state.adopt(&reaction);
    state.log.offsets.flushed = state.log.offsets.start;
    state
}
