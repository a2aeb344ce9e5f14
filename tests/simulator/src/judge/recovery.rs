//! Checks the log that a replica recovers from disk, and derives the model's state from it.

use klog::types::{BrokerId, Offset};
use klog::witness::line::{Ending, EpochsDigest, Offsets, Restored, Standing};
use klog_protocol::node::Event;
use klog_terms::action::CONTROLLER;

use super::past::Past;
use super::records::Records;
use super::same;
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
        (id, last): (BrokerId, &Log),
        ending: Ending,
        restored: &Restored,
        records: &Records,
    ) -> Result<(State, Found), String> {
        match self.recover_unaltered((id, last), ending, restored) {
            Ok((state, false)) => Ok((state, Found::Whole)),
            Ok((state, true)) if !self.is_altered => Ok((state, Found::Shorter)),
            Ok((state, true)) => Ok((state, Found::Altered { regains_front: false })),
            Err(why) => self.recover_altered((id, last), restored, records).ok_or(why),
        }
    }

    fn recover_altered(
        &self,
        (id, last): (BrokerId, &Log),
        restored: &Restored,
        records: &Records,
    ) -> Option<(State, Found)> {
        let Offsets { start, leo, hw, .. } = restored.log;
        if !self.is_altered || start > leo {
            return None;
        }
        self.past.cut_to(last, start, leo, records).into_iter().find_map(|(log, regains_front)| {
            let state = recovered(id, log, Ending::Crash, leo, hw.min(self.highest_hw));
            let fits =
                (state.log.offsets, state.standing.epochs) == (restored.log, restored.epochs);
            fits.then_some((state, Found::Altered { regains_front }))
        })
    }

    /// Returns the model's state, and whether the replica lost records that it had not meant to
    /// delete.
    fn recover_unaltered(
        &self,
        (id, last): (BrokerId, &Log),
        ending: Ending,
        restored: &Restored,
    ) -> Result<(State, bool), String> {
        let logged = (restored.log, restored.epochs);
        let shown = |state: &State| (state.log.offsets, state.standing.epochs);
        if let Some(removal) = self.removal {
            let empty = recovered(id, Log::default(), Ending::Crash, Offset(0), Offset(0));
            if removal != Removal::Interrupted || logged == shown(&empty) {
                same("begins after the loss of its log with", &logged, &shown(&empty))?;
                return Ok((empty, false));
            }
        }
        let earlier = if ending == Ending::Stop { &[][..] } else { &self.before_writes };
        let written = earlier.iter().fold(last.offsets.leo, |leo, it| leo.min(it.offsets.leo));
        // A power loss or a rollback can take the last step's records after they were acknowledged.
        let may_undo_writes = ending == Ending::PowerLoss || self.is_altered;
        let held = if may_undo_writes { last.offsets.leo } else { written };
        let recover = |log: &Log| {
            let Offsets { leo, flushed, .. } = log.offsets;
            let flushed = flushed.min(last.offsets.flushed);
            let floor = if ending == Ending::PowerLoss { flushed } else { written };
            let keep = restored.log.leo.max(floor).min(leo);
            let checkpoint = restored.log.hw.min(self.highest_hw);
            (recovered(id, log.clone(), ending, keep, checkpoint), keep < held)
        };
        let mut all = [last].into_iter().chain(earlier).map(recover);
        let found = all.find(|it| shown(&it.0) == logged).unwrap_or_else(|| recover(last));
        let what = format!("recovers after {} with", super::json(&ending));
        same(&what, &logged, &shown(&found.0))?;
        Ok(found)
    }
}

/// Returns the model's broker state after `ending` and a restart.
fn recovered(id: BrokerId, log: Log, ending: Ending, keep: Offset, checkpoint: Offset) -> State {
    let standing = Standing { epochs: EpochsDigest::of(&log.epochs), ..Standing::default() };
    let mut state = State { id, log, standing, ..State::default() };
    let mut reaction = state.before(|window| {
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
