//! The kinds of failure: everything for which a search has a budget.
//!
//! A search may also have a *total*, which limits all kinds together. Wrong disks and forced
//! elections do not count towards it.

use klog_trace::Action;
use klog_trace::bounds::Budget;

use crate::system::scope::Scope;

/// A kind of failure that a search can allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// One that counts towards the total.
    Budgeted(Budget),
    /// See [`Scope::wrong_disks`].
    WrongDisk,
    /// See [`Scope::elections`].
    ForcedElection,
}

impl Failure {
    /// Of an idempotent producer's sends, only the retries are failures.
    pub const RETRY: Self = Self::Budgeted(Budget::Sends);

    /// Every kind.
    pub fn all() -> impl Iterator<Item = Self> {
        Budget::ALL.into_iter().map(Self::Budgeted).chain([Self::WrongDisk, Self::ForcedElection])
    }

    /// The kinds for which a search has a budget.
    pub fn allowed_in(scope: &Scope) -> Vec<Self> {
        Self::all().filter(|kind| kind.most(scope) > 0).collect()
    }

    /// The kind whose budget an action needs, if any.
    #[inline]
    pub fn of(action: Action) -> Option<Self> {
        match action {
            Action::Snapshot { .. } | Action::RollBack { .. } | Action::AlterDisk { .. } => {
                Some(Self::WrongDisk)
            }
            Action::ForceElection { .. } => Some(Self::ForcedElection),
            _ => Budget::spent_by(action).map(Self::Budgeted),
        }
    }

    /// How many failures of this kind a run may have, if it has no others.
    pub fn most(self, scope: &Scope) -> u8 {
        match self {
            // The budget of sends includes the first send, which is no failure.
            Self::RETRY if scope.failures.is_none() => scope.bounds.sends.saturating_sub(1),
            Self::Budgeted(budget) => scope.most(budget),
            Self::WrongDisk => scope.wrong_disks.unwrap_or(0),
            Self::ForcedElection => scope.elections.forced,
        }
    }

    /// The name of the action in a report.
    pub fn action(self) -> &'static str {
        let budget = match self {
            Self::Budgeted(budget) => budget,
            Self::WrongDisk => return "roll-back",
            Self::ForcedElection => return "force-election",
        };
        match budget {
            Budget::Moves => "move",
            Budget::Crashes => "crash",
            Budget::PowerLosses => "power-loss",
            Budget::LagChecks => "lag-check",
            Budget::Checkpoints => "checkpoint",
            Budget::Fences => "fence-running",
            Budget::Shutdowns => "shut-down",
            Budget::Resets => "reset",
            Budget::MinIsrChanges => "change-min-isr",
            Budget::Timeouts => "time-out",
            Budget::ClockJumps => "clock-jump",
            Budget::ClockSetbacks => "clock-setback",
            Budget::Deletions => "delete-records",
            Budget::ControllerFailovers => "controller-failover",
            Budget::Flushes => "flush",
            Budget::Reassignments => "reassign",
            Budget::Sends => "send",
        }
    }

    /// The kind's name in a sentence.
    pub fn plural(self) -> &'static str {
        match self {
            Self::RETRY => "retries",
            Self::Budgeted(budget) => budget.label(),
            Self::WrongDisk => "wrong disks",
            Self::ForcedElection => "forced elections",
        }
    }
}
