//! A single run of the model. A run *settles* by taking *automatic* steps (metadata updates,
//! message deliveries and lag checks) until nothing changes.

use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_terms::action::Node;
use klog_terms::bounds::Budget;
use klog_terms::property::Property;
use klog_terms::view::Session;
use klog_terms::{Action, ProcessState};

/// Limits the wait for an idle cluster, because a follower can retry forever in an older protocol.
const MAX_SETTLING_STEPS: usize = 200;

#[derive(Clone)]
pub(super) struct Run<'a> {
    system: &'a System,
    pub state: State<'a>,
    pub path: Vec<Action>,
    /// A bit mask of the followers whose fetches are held back.
    pub held: u8,
    pub checks_lag: bool,
    pub acknowledged: bool,
    pub is_refused: bool,
}

pub(super) fn is_recovery(action: Action) -> bool {
    matches!(action, Action::Restart { .. } | Action::Unfence { .. })
}

impl<'a> Run<'a> {
    /// Starts a run and takes `steps`.
    pub fn new(system: &'a System, held: u8, steps: &[Action]) -> Self {
        let (state, (path, checks_lag, acknowledged, is_refused)) =
            (system.initial(), Default::default());
        let mut run = Self { system, state, path, held, checks_lag, acknowledged, is_refused };
        for action in steps {
            run.take(*action);
        }
        run
    }

    /// Returns a new run from the initial state, advanced until the cluster is idle. The fetches of
    /// the followers in `held` stay undelivered.
    pub fn restarted(&self) -> Self {
        let mut run =
            Self { checks_lag: self.checks_lag, ..Self::new(self.system, self.held, &[]) };
        run.settle();
        run
    }

    pub fn enabled(&self) -> Vec<Action> {
        let mut enabled = Vec::new();
        self.system.enabled(&self.state, &mut enabled);
        enabled
    }

    pub fn process(&self, n: Node) -> (ProcessState, Session) {
        (self.state.broker(n).life, self.state.controller().image.registered(n).state)
    }

    pub fn hits(&self, property: Property) -> bool {
        property.check(&self.system.view(&self.state)).is_some()
    }

    /// Takes a step, and returns whether it changed the state. Only then is it added to the path.
    pub fn take(&mut self, action: Action) -> bool {
        let outcome = self.system.step(&self.state, action);
        self.acknowledged |= outcome.answers.iter().any(|response| response.error == 0);
        self.is_refused |= outcome.answers.iter().any(|response| response.error != 0);
        let changes = self.state != outcome.row;
        self.state = outcome.row;
        self.path.extend(changes.then_some(action));
        changes
    }

    /// Takes the steps that happen by themselves, such as delivering a message or fencing a dead
    /// broker. Stops when none of them changes the state, or after [`MAX_SETTLING_STEPS`] steps.
    pub fn settle(&mut self) {
        self.settle_by(|_| true);
    }

    /// Like [`Self::settle`], but takes only the steps that are allowed.
    pub fn settle_by(&mut self, is_allowed: impl Fn(&Action) -> bool) {
        for _ in 0..MAX_SETTLING_STEPS {
            let allowed = self.enabled().into_iter().filter(&is_allowed);
            let mut due: Vec<_> =
                allowed.filter_map(|action| Some((self.rank(action)?, action))).collect();
            due.sort_unstable();
            if !due.into_iter().any(|(_, action)| self.take(action)) {
                break;
            }
        }
    }

    /// Returns the priority of an automatic step: metadata first, then messages, then lag checks.
    /// Returns `None` for any other step.
    fn rank(&self, action: Action) -> Option<u8> {
        let is_held =
            |n: Node| self.held & 1 << n != 0 || !self.state.controller().image.is_active(n);
        match action {
            Action::Fence { .. } | Action::Stop { .. } | Action::ApplyMetadata { .. } => Some(0),
            Action::DeliverFetch { from, .. } => (!is_held(from)).then_some(2),
            Action::LagCheck { .. } => self.checks_lag.then_some(3),
            Action::Produce { .. } => None,
            _ => (Budget::spent_by(action).is_none() && !is_recovery(action)).then_some(1),
        }
    }
}
