//! A single run of the model. A run *settles* by taking *automatic* steps (metadata updates,
//! message deliveries and lag checks) until nothing changes.

use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node;
use klog_trace::bounds::Budget;
use klog_trace::property::Property;
use klog_trace::view::Session;
use klog_trace::{Action, ProcessState};

/// Limits the wait for an idle cluster, because a follower can retry forever in an older protocol.
const MAX_SETTLING_STEPS: usize = 200;

#[derive(Clone)]
pub(super) struct Run<'a> {
    system: &'a System,
    pub state: State<'a>,
    pub path: Vec<Action>,
    /// A bit mask of the followers whose fetches are held back.
    pub held: u8,
    /// Whether a leader checks for lagging followers while the run settles.
    pub checks_lag: bool,
    /// Whether the producer has received a successful response.
    pub acknowledged: bool,
    /// Whether the producer has received an error.
    pub is_refused: bool,
}

/// The order in which automatic steps are tried.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Metadata,
    Message,
    Fetch,
    LagCheck,
}

pub(super) fn is_recovery(action: Action) -> bool {
    matches!(action, Action::Restart { .. } | Action::Unfence { .. })
}

impl<'a> Run<'a> {
    /// Starts a run and takes `steps`.
    pub fn new(system: &'a System, held: u8, steps: &[Action]) -> Self {
        let mut run = Self {
            system,
            state: system.initial(),
            path: Vec::new(),
            held,
            checks_lag: false,
            acknowledged: false,
            is_refused: false,
        };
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

    pub fn process(&self, broker: Node) -> (ProcessState, Session) {
        let session = self.state.controller().image.registered(broker).state;
        (self.state.broker(broker).life, session)
    }

    pub fn hits(&self, property: Property) -> bool {
        property.check(&self.system.view(&self.state)).is_some()
    }

    /// Takes a step, and returns whether it changed the state. Only then is it added to the path.
    pub fn take(&mut self, action: Action) -> bool {
        let outcome = self.system.step(&self.state, action);
        for response in &outcome.answers {
            if response.error == 0 {
                self.acknowledged = true;
            } else {
                self.is_refused = true;
            }
        }

        // `row` is the state after the step.
        let next_state = outcome.row;
        let changes_state = self.state != next_state;
        self.state = next_state;
        if changes_state {
            self.path.push(action);
        }
        changes_state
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
                allowed.filter_map(|action| Some((self.priority(action)?, action))).collect();
            due.sort_unstable();

            // Take the steps in order, until one of them changes the state.
            if !due.into_iter().any(|(_, action)| self.take(action)) {
                break;
            }
        }
    }

    /// Returns the priority of an automatic step, or `None` for any other step.
    fn priority(&self, action: Action) -> Option<Priority> {
        // The fetches of a follower that is fenced or shutting down do not arrive either.
        let is_held = |follower: Node| {
            self.held & (1 << follower) != 0 || !self.state.controller().image.is_active(follower)
        };
        match action {
            Action::Fence { .. } | Action::Stop { .. } | Action::ApplyMetadata { .. } => {
                Some(Priority::Metadata)
            }
            Action::DeliverFetch { from, .. } if !is_held(from) => Some(Priority::Fetch),
            Action::LagCheck { .. } if self.checks_lag => Some(Priority::LagCheck),
            Action::DeliverFetch { .. } | Action::LagCheck { .. } | Action::Produce { .. } => None,
            // Neither a failure nor a recovery happens by itself.
            _ if Budget::spent_by(action).is_some() || is_recovery(action) => None,
            _ => Some(Priority::Message),
        }
    }
}
