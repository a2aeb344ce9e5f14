//! One replica through all its incarnations: each logged step and each recovery against the model.

use klog::replica::io::{AlterPartitionRequest, BrokerState, Effect, FetchRequest, Input};
use klog::types::{BrokerId, Offset};
use klog::witness::line::{Ending, EpochsDigest, Offsets, Restored, Role, Standing, Step};
use klog_model::node::Event;
use klog_trace::action::CONTROLLER;

use super::same;
use super::state::{Log, State};
use super::steps::Stepper;

#[derive(Default)]
pub struct Replica {
    pub state: State,
    fetch_max_bytes: u32,
    /// The worst end since it last ran; `None` while it runs.
    pub ending: Option<Ending>,
    /// The log before the last step, if that step's writes may not be complete.
    before_writes: Option<Log>,
    /// No checkpoint is above it.
    highest_hw: Offset,
    /// Whether its last image says that its broker is not active, and so leads nothing.
    pub has_resigned: bool,
    /// How many of the controller's images are behind it.
    pub images_read: usize,
    /// Its fetches and its proposal that have neither got a response nor been lost.
    fetches: Vec<(BrokerId, FetchRequest)>,
    proposal: Option<AlterPartitionRequest>,
}

impl Replica {
    /// One that has never run is like one that has crashed with an empty log.
    pub fn new(id: BrokerId) -> Self {
        let state = State { id, ..State::default() };
        Self { state, ending: Some(Ending::Crash), ..Self::default() }
    }

    pub fn step(&mut self, step: &Step) -> Result<(), String> {
        self.take(&step.took)?;
        let (log, standing) = (self.state.log.clone(), self.state.standing.clone());
        let (state, fetch_max_bytes) = (&mut self.state, self.fetch_max_bytes);
        let effects = Stepper { state, fetch_max_bytes }.step(&step.took);
        for at in 0..effects.len().max(step.did.len()) {
            same("does", &step.did.get(at), &effects.get(at))?;
        }
        let state = &self.state;
        same("has the log start, LEO, HW and flushed offset", &step.log, &state.log.offsets)?;
        same("has the followers", &step.followers, &state.followers)?;
        same("has a number of delayed produces of", &step.waiting, &state.waiting.len())?;
        let shown = step.standing.as_deref().unwrap_or(&standing);
        if standing.role == Role::Failed {
            // It still hears of metadata and responses, to no effect.
            same("is", &(&shown.role, shown.epochs), &(&standing.role, standing.epochs))?;
        } else {
            same("is", shown, &state.standing)?;
        }
        if state.standing.role != Role::Failed {
            let bounds = |log: &Log| (log.offsets.start, log.offsets.leo);
            self.before_writes = (bounds(&log) != bounds(&state.log)).then_some(log);
        }
        self.highest_hw = self.highest_hw.max(state.log.offsets.hw);
        for effect in effects {
            match effect {
                Effect::SendFetch { to, fetch } => self.fetches.push((to, fetch)),
                Effect::SendAlterPartition(proposal) => self.proposal = Some(proposal),
                _ => {}
            }
        }
        Ok(())
    }

    /// What an input needs of this replica's own past.
    fn take(&mut self, input: &Input) -> Result<(), String> {
        const NOT_AWAITED: &str = "it has not sent this request, or already knows its outcome";
        if let Some(now_ms) = time_of(input) {
            if now_ms < self.state.now_ms {
                return Err(format!("its clock goes back from {} to {now_ms}", self.state.now_ms));
            }
            self.state.now_ms = now_ms;
        }
        match input {
            Input::FetchAnswer { from, request, .. } | Input::FetchLost { from, request } => {
                let at = self.fetches.iter().rposition(|it| *it == (*from, *request));
                self.fetches.swap_remove(at.ok_or(NOT_AWAITED)?);
            }
            Input::AlterPartitionAnswer { proposal, .. } => {
                self.proposal.take_if(|it| it == proposal).ok_or(NOT_AWAITED)?;
            }
            Input::Metadata { image, .. } => {
                let own = image.brokers.get(&self.state.id);
                self.has_resigned = own.is_some_and(|it| it.state != BrokerState::Active);
            }
            Input::Produce { records: 0, .. } | Input::Retry { records: 0, .. } => {
                return Err("a batch has no records".to_owned());
            }
            Input::Retry { base, records, .. }
                if base.0.saturating_add((*records).into()) > self.state.log.offsets.leo.0 =>
            {
                return Err("the first copy of a retry is not in its log".to_owned());
            }
            _ => {}
        }
        Ok(())
    }

    /// Its process has ended, which need not be the one that it last ran in.
    pub fn end(&mut self, how: Ending) {
        match self.ending {
            None => self.ending = Some(how),
            Some(Ending::Stop) => {}
            Some(earlier) => self.ending = Some(earlier.max(how)),
        }
    }

    /// Returns whether records are gone that it had written.
    pub fn restore(&mut self, restored: &Restored) -> Result<bool, String> {
        let ending = self.ending.ok_or("it is restored while it runs")?;
        let mut log = self.state.log.clone();
        let mut written = log.offsets.leo;
        if let Some(before) = self.before_writes.take().filter(|_| ending != Ending::Stop) {
            // The log is the longer of the two, or a part of it.
            let is_before = if before.offsets.start == log.offsets.start {
                before.offsets.leo > written
            } else {
                before.offsets.start == restored.log.start
            };
            written = written.min(before.offsets.leo);
            if is_before {
                log = Log {
                    offsets: Offsets { flushed: log.offsets.flushed, ..before.offsets },
                    ..before
                };
            }
        }
        let least = if ending == Ending::PowerLoss { log.offsets.flushed } else { written };
        let keep = restored.log.leo.min(log.offsets.leo).max(least.min(log.offsets.leo));
        let checkpoint = restored.log.hw.min(self.highest_hw);
        let state = recovered(self.state.id, log, ending, keep, checkpoint);
        let what = format!("recovers from the end {} with", super::json(&ending));
        let logged = (restored.log, restored.epochs);
        same(&what, &logged, &(state.log.offsets, state.standing.epochs))?;
        let Restored { broker_epoch, lag_max_ms, fetch_max_bytes, .. } = *restored;
        let state = State { broker_epoch, lag_max_ms, ..state };
        *self = Self { state, fetch_max_bytes, highest_hw: self.highest_hw, ..Self::default() };
        Ok(keep < written)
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

fn time_of(input: &Input) -> Option<i64> {
    match *input {
        Input::Metadata { now_ms, .. }
        | Input::Produce { now_ms, .. }
        | Input::Retry { now_ms, .. }
        | Input::Fetch { now_ms, .. }
        | Input::FetchAnswer { now_ms, .. }
        | Input::AlterPartitionAnswer { now_ms, .. }
        | Input::CompleteProduces { now_ms }
        | Input::CheckLag { now_ms }
        | Input::ResendProposal { now_ms }
        | Input::ExpireProduces { now_ms } => Some(now_ms),
        _ => None,
    }
}
