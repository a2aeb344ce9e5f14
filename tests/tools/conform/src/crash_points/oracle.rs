//! What the model allows a recovery to find, after a crash within one step.

use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node as Id;
use klog_trace::{Action, BrokerView, ProcessState, Record};

use crate::adapter::{Durable, Recovery};

/// What a recovery may yield for one broker and step.
pub(super) struct Oracle<'a> {
    /// The broker in the model, before the step.
    before: &'a BrokerView,
    after: &'a BrokerView,
    /// The states that a crash may leave. Only their stored fields count.
    states: Vec<BrokerView>,
    /// The high watermarks that the checkpoint may have, beside that of each state.
    checkpoints: Vec<u8>,
    /// The real log before the step. Nothing counts as durable if the broker was down.
    durable: Durable,
}

/// Why a recovery is allowed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Allowed {
    AsInTheModel,
    /// It differs from the model only in the producer state of deleted records. A power loss took
    /// those before either they or their snapshot were flushed, and the broker knows it (rule G4).
    WithoutDeletedBatches,
}

impl<'a> Oracle<'a> {
    /// The model's step is atomic, so a crash within it must look like one before or after it.
    /// Truncations and deletions may also be found half done.
    pub fn new(
        system: &System,
        [before, after]: [&'a State<'_>; 2],
        broker: Id,
        durable: Durable,
    ) -> Self {
        let mut states = crash_states(system, before, broker);
        states.extend(crash_states(system, after, broker));
        let (before, after) = (before.broker(broker), after.broker(broker));

        let mut checkpoints = Vec::new();
        if after.log.len() < before.log.len() && after.hw_checkpoint < before.hw_checkpoint {
            // A truncation lowers the checkpoint before it cuts the log (rule D8).
            checkpoints.push(after.hw_checkpoint);
        }
        if after.log_start > before.log_start {
            // The checkpoint confirms a new log start before that is stored (rule D5).
            checkpoints.push(after.log_start);
            states.extend(interrupted_appends(before, after));
        }
        Self { before, after, states, checkpoints, durable }
    }

    /// Also allows for a checkpoint just before the step, and for one just after it.
    pub fn allow_checkpoints(&mut self) {
        let Self { before, after, .. } = *self;
        self.checkpoints.extend([before.hw, before.hw.min(after.log.len() as u8), after.hw]);
    }

    /// Says what is wrong with a recovery, if anything.
    pub fn check(&self, recovery: &Recovery, lost_power: bool) -> Result<Allowed, String> {
        let Recovery { view, clean, reports_loss, misses_batches } = recovery;

        let Durable { flushed, swept } = self.durable;
        let may_forget =
            lost_power && *misses_batches && flushed.max(swept) < view.log_start.into();
        let is_in_model = |forgets| self.states.iter().any(|it| self.matches(it, view, forgets));
        let allowed = if is_in_model(false) {
            Allowed::AsInTheModel
        } else if may_forget && is_in_model(true) {
            Allowed::WithoutDeletedBatches
        } else {
            return Err(format!("no crash in the model leaves {view:?}"));
        };

        let log = &view.log;
        let pairs = self.before.log.iter().zip(&self.after.log);
        let unchanged = pairs.take_while(|(old, new)| old == new).count();
        let required = if lost_power { unchanged.min(flushed as usize) } else { unchanged };
        if log.len() < required {
            return Err(format!("{} records survive, but at least {required} must", log.len()));
        }
        if *clean && *log != self.after.log {
            return Err(format!("the shutdown is marked clean, but the log is {log:?}"));
        }

        let is_powered = |view: &BrokerView| view.life != ProcessState::PowerLost;
        if *reports_loss && !lost_power && is_powered(self.before) && is_powered(self.after) {
            return Err("the broker reports a loss, but only its process has crashed".to_owned());
        }
        Ok(allowed)
    }

    fn matches(&self, state: &BrokerView, found: &BrokerView, may_forget: bool) -> bool {
        let is_same_record = |(expected, found): (&Record, &Record)| expected == found;
        let first = if may_forget { usize::from(state.log_start) } else { 0 };
        let has_same_log = (state.log_start, state.log.len()) == (found.log_start, found.log.len())
            && state.log.iter().zip(&found.log).skip(first).all(is_same_record);

        // A restart clamps the checkpoint to the log (rule D1).
        let restores_hw =
            |hw: &u8| (*hw).min(state.log.len() as u8).max(state.log_start) == found.hw;
        has_same_log
            && (&state.epochs, &state.cut_off) == (&found.epochs, &found.cut_off)
            && self.checkpoints.iter().chain([&state.hw_checkpoint]).any(restores_hw)
    }
}

/// Returns the broker's state after each crash or power loss that the model allows here.
fn crash_states(system: &System, state: &State<'_>, broker: Id) -> Vec<BrokerView> {
    let mut actions = Vec::new();
    system.enabled(state, &mut actions);

    let mut states = Vec::new();
    for action in actions {
        if let Action::Crash { broker: victim } | Action::PowerLoss { broker: victim, .. } = action
            && victim == broker
        {
            states.push(system.step(state, action).row.broker(broker).clone());
        }
    }

    // A broker that is down cannot crash, so its disk may also be found as it is.
    if state.broker(broker).life != ProcessState::Up {
        states.push(state.broker(broker).clone());
    }
    states
}

/// Returns the states in which a follower has appended some or all of the fetched records, but has
/// not yet advanced its log start (rule Q4).
fn interrupted_appends(before: &BrokerView, after: &BrokerView) -> Vec<BrokerView> {
    let mut states = Vec::new();
    let mut state = before.clone();
    for offset in before.log.len()..after.log.len() {
        state.log.push(after.log[offset]);
        for entry in &after.epochs {
            let is_new = before.epochs.iter().all(|known| known.epoch != entry.epoch);
            if is_new && usize::from(entry.offset) == offset {
                state.epochs.push(*entry);
            }
        }
        states.push(state.clone());
    }
    states
}
