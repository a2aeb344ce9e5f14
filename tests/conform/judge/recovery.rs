//! What a replica may find on its disk when it is restored, and the model's broker after that.

use klog::types::{BrokerId, Offset};
use klog::witness::line::{Ending, EpochsDigest, Offsets, Restored, Standing};
use klog_model::node::Event;
use klog_trace::action::CONTROLLER;

use super::same;
use super::state::{Log, State};

/// What is known of a replica's disk beside its last log.
#[derive(Default)]
pub struct Disk {
    /// The log before each write of the last step, which a crash may have cut short.
    pub before_writes: Vec<Log>,
    /// No checkpoint is above it.
    pub highest_hw: Offset,
    pub removal: Option<Removal>,
}

/// How far the deletion of a log has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// By the process that still runs, which finishes it before it goes on.
    Begun,
    /// That process has died, so the log may still be there.
    Interrupted,
    Done,
}

impl Disk {
    /// The model's state for this restored replica, whose log was `last` before the `ending`, and
    /// whether records are gone that it had written and not meant to delete.
    pub fn recover(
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
        // A power loss can also take the last step's records after they were acknowledged.
        let held = if ending == Ending::PowerLoss { last.offsets.leo } else { written };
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
        let what = format!("recovers from the end {} with", super::json(&ending));
        same(&what, &logged, &shown(&found.0))?;
        Ok(found)
    }
}

/// The model's broker after this end and a restart.
fn recovered(id: BrokerId, log: Log, ending: Ending, keep: Offset, checkpoint: Offset) -> State {
    let standing = Standing { epochs: EpochsDigest::of(&log.epochs), ..Standing::default() };
    let mut state = State { id, log, standing, ..State::default() };
    let mut reaction = state.before(|window| {
        window.offsets.small(checkpoint);
        let keep = window.offsets.small(keep);
        // A write that a crash has cut short is to the model a power loss that takes no more.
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
