//! Restricts the model's steps to those that a set of failures allows.
//!
//! The model's budgets only count failures. They cannot express that the brokers of a zone fail
//! together, that a lost disk keeps no records, or that a replica stays out of sync.
//!
//! So each state of a search carries an [`Allowance`]. A zone fails in several steps, one for each
//! broker. Meanwhile the brokers that have yet to fail are *due*, and nearly every other step is
//! forbidden. In a bit mask of brokers, `1 << n` stands for broker `n`.

use klog_trace::action::Node;
use klog_trace::bounds::Budget;
use klog_trace::view::Session;
use klog_trace::{Action, ProcessState};

use super::failures::{Failure, Failures};
use super::settings::{Settings, bit_mask};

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

/// How many bits each count of an [`Allowance`] has.
const COUNT_BITS: usize = 3;

/// Returns a broker's process state and session.
pub(super) type Processes<'a> = dyn Fn(Node) -> (ProcessState, Session) + 'a;

/// The failures that may still happen in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Allowance {
    /// The remaining count of each of [`KINDS`], in [`COUNT_BITS`] bits each. The first is lowest.
    counts: u32,
    /// A bit mask of the brokers in a failing zone that must fail before the run continues.
    due: u8,
    /// How the brokers in `due` fail, as an index into [`KINDS`].
    kind: u8,
}

impl Allowance {
    pub fn of(set: &Failures) -> Self {
        let mut counts = 0;
        for &kind in KINDS.iter().rev() {
            counts = (counts << COUNT_BITS) | u32::from(set.count(kind));
        }
        Self { counts, due: 0, kind: 0 }
    }

    /// Sets `kind` to 0 if no broker is due, so that equivalent allowances are equal.
    fn new(counts: u32, due: u8, kind: u8) -> Self {
        Self { counts, due, kind: if due == 0 { 0 } else { kind } }
    }

    pub fn is_zone_failing(self) -> bool {
        self.due != 0
    }

    /// Returns the number of remaining failures, or `None` while a zone is failing.
    pub fn failures_left(self) -> Option<u8> {
        if self.is_zone_failing() {
            return None;
        }
        Some((0..KINDS.len()).map(|index| self.left(index)).sum())
    }

    /// Calls `visit` with the allowance that remains after `action`, or not at all if `action` is
    /// forbidden. An action can count as several kinds of failure, such as the power loss of a
    /// broker or of its zone. `visit` is then called once per kind.
    pub fn after(
        self,
        action: Action,
        settings: Settings,
        processes: &Processes<'_>,
        mut visit: impl FnMut(Self),
    ) {
        if self.is_zone_failing() {
            if let Some(left) = self.after_step_of_failing_zone(action, settings) {
                visit(left);
            }
            return;
        }

        match action {
            // These failures are charged below. The model's own budgets limit all others.
            Action::FenceRunning { .. } | Action::Crash { .. } | Action::PowerLoss { .. } => {}
            // A replica stays out of sync because its fetches never arrive.
            Action::DeliverFetch { from, .. } if settings.out_of_sync & (1 << from) != 0 => return,
            _ => return visit(self),
        }

        for (index, kind) in KINDS.into_iter().enumerate() {
            if self.left(index) == 0 {
                continue;
            }
            let Some(broker) = victim(kind, action, settings) else { continue };

            let mut due = 0;
            // The first broker of a zone to fail makes the others of that zone due.
            if kind.is_of_zone() {
                let others = settings.zone_of(broker).filter(|other| *other != broker);
                due = bit_mask(others.filter(|other| can_fail(kind, processes(*other), settings)));
            }
            // Use up one failure of this kind.
            let counts = self.counts - (1 << (COUNT_BITS * index));
            visit(Self::new(counts, due, index as u8));
        }
    }

    /// Returns what remains after an action while a zone is failing, or `None` if it is forbidden.
    fn after_step_of_failing_zone(self, action: Action, settings: Settings) -> Option<Self> {
        let kind = KINDS[usize::from(self.kind)];
        let is_due = |broker: Node| self.due & (1 << broker) != 0;

        if let Some(broker) = victim(kind, action, settings)
            && is_due(broker)
        {
            return Some(Self::new(self.counts, self.due ^ (1 << broker), self.kind));
        }

        match action {
            // Allow a broker that is about to lose power to receive fetch responses and metadata.
            // The search postpones these steps until just before the failure.
            Action::DeliverFetchAnswer { to: broker, .. }
            | Action::ApplyMetadata { broker, .. }
                if is_due(broker) && kind == Failure::ZonePowerLoss =>
            {
                Some(self)
            }
            _ => None,
        }
    }

    /// Returns the most that the remaining failures can spend of one of the model's budgets.
    pub fn most(self, budget: Budget, settings: Settings) -> u8 {
        // An allowance does not limit the other budgets.
        if !matches!(budget, Budget::Fences | Budget::Crashes | Budget::PowerLosses) {
            return u8::MAX;
        }

        let mut most = 0;
        for (index, kind) in KINDS.into_iter().enumerate() {
            if budget_of(kind, settings) != budget {
                continue;
            }
            let brokers_each = if kind.is_of_zone() { settings.largest_zone() } else { 1 };
            most += self.left(index) * brokers_each;
            if index == usize::from(self.kind) {
                most += self.due.count_ones() as u8;
            }
        }
        most
    }

    /// Returns how many failures remain of the kind at this index of [`KINDS`].
    fn left(self, index: usize) -> u8 {
        let mask = (1 << COUNT_BITS) - 1;
        ((self.counts >> (COUNT_BITS * index)) & mask) as u8
    }

    /// Packs the allowance into a `u32`, which the search stores as part of each state. Bits 0 to 7
    /// have `due`, bits 8 to 10 have `kind`, and `counts` begins at bit 12.
    pub fn word(self) -> u32 {
        (self.counts << 12) | (u32::from(self.kind) << 8) | u32::from(self.due)
    }

    /// The inverse of [`Self::word`].
    pub fn of_word(word: u32) -> Self {
        Self { counts: word >> 12, due: word as u8, kind: ((word >> 8) & 7) as u8 }
    }
}

/// Returns the model's budget that a failure of this kind spends.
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
        // `keep` is the number of records that stay in the log, and a lost disk keeps none.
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
