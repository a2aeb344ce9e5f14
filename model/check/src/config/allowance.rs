//! Restricts the model's steps to those that a set of failures allows.
//!
//! The model's budgets only count failures. They cannot express that the brokers of a zone fail
//! together, that a lost disk keeps no records, or that a replica stays out of sync.

use klog_terms::action::Node;
use klog_terms::bounds::Budget;
use klog_terms::view::Session;
use klog_terms::{Action, ProcessState};

use super::failures::{Failure, Failures};
use super::settings::Settings;

/// The kinds of failure that the model's budgets cannot tell apart. For example, a lost disk counts
/// as a power loss.
const KINDS: [Failure; 6] = [
    Failure::CutOff,
    Failure::Crash,
    Failure::PowerLoss,
    Failure::LostDisk,
    Failure::ZoneCutOff,
    Failure::ZonePowerLoss,
];

/// Returns a broker's process state and session.
pub(super) type Processes<'a> = dyn Fn(Node) -> (ProcessState, Session) + 'a;

/// The failures that may still happen in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Allowance {
    /// The remaining count of each of [`KINDS`], in three bits each.
    counts: u32,
    /// A bit mask of the brokers in a failing zone that must fail before the run continues.
    due: u8,
    /// How the brokers in `due` fail, as an index into [`KINDS`].
    kind: u8,
}

impl Allowance {
    pub fn of(set: &Failures) -> Self {
        let counts = KINDS.iter().rfold(0, |counts, it| counts << 3 | u32::from(set.count(*it)));
        Self { counts, due: 0, kind: 0 }
    }

    pub fn is_zone_failing(self) -> bool {
        self.due != 0
    }

    /// Returns the number of remaining failures, or `None` while a zone is failing.
    pub fn failures_left(self) -> Option<u8> {
        (!self.is_zone_failing()).then(|| (0..KINDS.len()).map(|at| self.left(at)).sum())
    }

    /// Calls `each` with the allowance that remains after `action`, or not at all if `action` is
    /// forbidden. An action can count as several kinds of failure, such as the power loss of a
    /// broker or of its zone. `each` is then called once per kind.
    pub fn after(
        self,
        action: Action,
        settings: Settings,
        processes: &Processes<'_>,
        mut each: impl FnMut(Self),
    ) {
        let waiting =
            |counts, due, kind| Self { counts, due, kind: if due == 0 { 0 } else { kind } };
        if self.is_zone_failing() {
            if let Some(broker) = victim(KINDS[usize::from(self.kind)], action, settings)
                && self.due & 1 << broker != 0
            {
                each(waiting(self.counts, self.due ^ 1 << broker, self.kind));
            } else if let Action::DeliverFetchAnswer { to: n, .. }
            | Action::ApplyMetadata { broker: n, .. } = action
                && self.due & 1 << n != 0
                && KINDS[usize::from(self.kind)] == Failure::ZonePowerLoss
            {
                // Allow a broker that is about to lose power to receive fetch responses and
                // metadata. The search postpones these steps until just before the failure.
                each(self);
            }
            return;
        }
        match action {
            Action::FenceRunning { .. } | Action::Crash { .. } | Action::PowerLoss { .. } => {}
            Action::DeliverFetch { from, .. } if settings.out_of_sync & 1 << from != 0 => return,
            _ => return each(self),
        }
        for (at, kind) in KINDS.into_iter().enumerate().filter(|it| self.left(it.0) > 0) {
            let Some(broker) = victim(kind, action, settings) else { continue };
            let others = settings.zone_of(broker).filter(|n| kind.is_of_zone() && *n != broker);
            let due = others.filter(|n| can_fail(kind, processes(*n), settings));
            each(waiting(self.counts - (1 << (3 * at)), due.map(|n| 1 << n).sum(), at as u8));
        }
    }

    pub fn most(self, budget: Budget, settings: Settings) -> u8 {
        if !matches!(budget, Budget::Fences | Budget::Crashes | Budget::PowerLosses) {
            return u8::MAX;
        }
        let brokers = |at: usize| {
            let size = if KINDS[at].is_of_zone() { settings.largest_zone() } else { 1 };
            let due = if at == usize::from(self.kind) { self.due.count_ones() as u8 } else { 0 };
            self.left(at) * size + due
        };
        (0..KINDS.len()).filter(|at| budget_of(KINDS[*at], settings) == budget).map(brokers).sum()
    }

    fn left(self, at: usize) -> u8 {
        (self.counts >> (3 * at) & 7) as u8
    }

    /// Packs the allowance into a `u32`, which the search stores as part of each state.
    pub fn word(self) -> u32 {
        self.counts << 12 | u32::from(self.kind) << 8 | u32::from(self.due)
    }

    pub fn of_word(word: u32) -> Self {
        Self { counts: word >> 12, due: word as u8, kind: (word >> 8 & 7) as u8 }
    }
}

fn budget_of(kind: Failure, settings: Settings) -> Budget {
    match kind {
        Failure::CutOff | Failure::ZoneCutOff => Budget::Fences,
        Failure::LostDisk => Budget::PowerLosses,
        _ if kind == Failure::Crash || settings.flushes => Budget::Crashes,
        _ => Budget::PowerLosses,
    }
}

/// Returns the broker that fails, if the action is a failure of this kind.
fn victim(kind: Failure, action: Action, settings: Settings) -> Option<Node> {
    let broker = match action {
        Action::PowerLoss { keep: 1.., .. } if kind == Failure::LostDisk => return None,
        Action::FenceRunning { broker }
        | Action::Crash { broker }
        | Action::PowerLoss { broker, .. } => broker,
        _ => return None,
    };
    (Budget::spent_by(action) == Some(budget_of(kind, settings))).then_some(broker)
}

/// Whether a broker in this state is affected when its zone fails.
fn can_fail(kind: Failure, (life, session): (ProcessState, Session), settings: Settings) -> bool {
    match (kind, life) {
        (Failure::ZoneCutOff, ProcessState::Up) => session != Session::Fenced,
        (Failure::ZonePowerLoss, ProcessState::Crashed) => !settings.flushes,
        _ => life == ProcessState::Up,
    }
}
