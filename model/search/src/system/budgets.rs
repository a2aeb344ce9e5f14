//! The failures that may still happen in a state.
//!
//! A search can *reserve* one failure of its total for a retry or a deletion, because another
//! search covers the runs without those. The first send of a batch is no failure, but its retries
//! are.

use klog_trace::Action;
use klog_trace::bounds::{Bounds, Budget};
use levelwise::system::Step;

use super::Partition;
use super::scope::Scope;
use crate::failure::Failure;

/// How many disruptions of each kind may still happen.
///
/// It has one byte for each [`Budget`], then three that are 0 unless the [`Scope`] has a total, and
/// one each for its wrong disks and its forced elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budgets([u8; Budgets::BYTES]);

/// The byte with the number of failures that remain of the total.
const TOTAL: usize = Budget::ALL.len();
/// The byte with the lowest value that the idempotent producer has not sent yet.
const UNSENT: usize = TOTAL + 1;
/// The byte with a bit for each of the [reserved](Scope::reserved) kinds that has not occurred.
const RESERVED: usize = TOTAL + 2;
/// The byte with the number of disks that may still go wrong.
const WRONG_DISKS: usize = TOTAL + 3;
/// The byte with the number of elections that an operator may still force.
const FORCED: usize = TOTAL + 4;

/// The bit of a kind in the byte [`RESERVED`], or 0 if the kind is never reserved.
fn reserved_bit(kind: Budget) -> u8 {
    match kind {
        Budget::Sends => 0b01,
        Budget::Deletions => 0b10,
        _ => 0,
    }
}

/// The byte of an action whose budget is no part of the total.
#[inline]
fn byte_outside_total(action: Action) -> Option<usize> {
    match action {
        Action::AlterDisk { .. } | Action::RollBack { .. } => Some(WRONG_DISKS),
        Action::ForceElection { .. } => Some(FORCED),
        _ => None,
    }
}

impl Budgets {
    /// The number of words that the budgets occupy in a state.
    pub const WORDS: usize = (FORCED + 1).div_ceil(4);
    const BYTES: usize = Self::WORDS * 4;

    /// Nothing can fail any more.
    pub(crate) const NONE: Self = Self([0; Self::BYTES]);

    /// The initial budgets.
    pub fn of(bounds: &Bounds) -> Self {
        let mut left = [0; Self::BYTES];
        left[..Budget::ALL.len()].copy_from_slice(&bounds.budgets());
        Self(left)
    }

    /// The initial budgets of a search.
    pub fn within(scope: &Scope) -> Self {
        let whole = Self::without_total(scope);
        let Some(total) = scope.failures else { return whole };
        let mut budgets = whole.capped(|kind| scope.most(kind));
        budgets.0[TOTAL] = total;
        if scope.bounds.sends > 0 {
            // The producer's values count from 1.
            budgets.0[UNSENT] = 1;
        }
        budgets.0[RESERVED] = scope.reserved().into_iter().map(reserved_bit).sum();
        budgets.within_total()
    }

    /// The budget of each kind in a search, whatever its total.
    pub(crate) fn without_total(scope: &Scope) -> Self {
        let mut budgets = Self::of(&scope.bounds);
        budgets.0[WRONG_DISKS] = scope.wrong_disks.unwrap_or(0);
        budgets.0[FORCED] = scope.elections.forced;
        budgets
    }

    /// How many more elections an operator may force.
    pub(crate) fn forced_elections(self) -> u8 {
        self.0[FORCED]
    }

    /// How many more disks may go wrong.
    pub(crate) fn wrong_disks(self) -> u8 {
        self.0[WRONG_DISKS]
    }

    /// Lowers each budget to what the total leaves for it.
    fn within_total(self) -> Self {
        let reserved_for_others =
            |kind| (self.0[RESERVED] & !reserved_bit(kind)).count_ones() as u8;
        self.capped(|kind| self.0[TOTAL].saturating_sub(reserved_for_others(kind)))
    }

    /// Whether the idempotent producer may send this value.
    #[inline]
    pub(crate) fn allows_send(self, value: u8) -> bool {
        self.has(Budget::Sends) || self.is_first_send(value)
    }

    /// Whether this value has not been sent yet. Without a total, [`UNSENT`] is 0, and no send
    /// counts as a first one.
    fn is_first_send(self, value: u8) -> bool {
        (1..=value).contains(&self.0[UNSENT])
    }

    /// Whether this budget is not used up.
    #[inline]
    pub fn has(&self, budget: Budget) -> bool {
        self.0[budget as usize] > 0
    }

    /// How many failures remain of the total, or 0 if there is none.
    pub fn total(self) -> u8 {
        self.0[TOTAL]
    }

    /// How much remains of this budget.
    pub fn left(self, budget: Budget) -> u8 {
        self.0[budget as usize]
    }

    /// Whether an action counts as a failure.
    #[inline]
    pub(crate) fn is_spent_by(self, action: Action) -> bool {
        match action {
            Action::Send { value, .. } => !self.is_first_send(value),
            _ => Self::limits(action),
        }
    }

    /// Whether an action has a budget, although a first send may not spend it.
    #[inline]
    pub(crate) fn limits(action: Action) -> bool {
        byte_outside_total(action).is_some() || Budget::spent_by(action).is_some()
    }

    /// Charges a disruption to its budget; other actions are free.
    pub fn charge(&mut self, action: Action) {
        if let Some(byte) = byte_outside_total(action) {
            self.0[byte] -= 1;
        }

        let Some(kind) = Budget::spent_by(action) else { return };
        // The first send of a batch is free. From now on, sending that value again is a retry.
        if let Action::Send { value, .. } = action
            && self.is_first_send(value)
        {
            self.0[UNSENT] = value + 1;
            return;
        }

        self.0[kind as usize] -= 1;
        // With a total, this failure also leaves less for the other kinds. For example, after a
        // crash out of a total of 1, every budget drops to 0. A total of 0 here means that the
        // search has none, because a spent total would have left no budget for this action.
        if self.0[TOTAL] > 0 {
            self.0[TOTAL] -= 1;
            self.0[RESERVED] &= !reserved_bit(kind);
            *self = self.within_total();
        }
    }

    /// Caps each budget at the value that `most` returns for it.
    pub(crate) fn capped(mut self, most: impl Fn(Budget) -> u8) -> Self {
        for budget in Budget::ALL {
            self.0[budget as usize] = self.0[budget as usize].min(most(budget));
        }
        self
    }

    /// Leaves only the budget of this kind of failure, or none. The first sends are no failures, so
    /// they stay possible in any case.
    #[inline]
    pub(crate) fn only(self, kind: Option<Failure>) -> Self {
        let mut left = Self::NONE;
        // Without a total, the first sends draw on the same budget as the retries.
        let sends = if self.0[UNSENT] == 0 { Budget::Sends as usize } else { UNSENT };
        left.0[sends] = self.0[sends];
        match kind {
            Some(Failure::Budgeted(budget)) => left.0[budget as usize] = self.left(budget),
            Some(Failure::WrongDisk) => left.0[WRONG_DISKS] = self.wrong_disks(),
            Some(Failure::ForcedElection) => left.0[FORCED] = self.forced_elections(),
            None => {}
        }
        left
    }

    /// Packs the budgets into the words of a state.
    pub fn words(self) -> [u32; Self::WORDS] {
        let mut words = [0; Self::WORDS];
        for (word, bytes) in words.iter_mut().zip(self.0.as_chunks().0) {
            *word = u32::from_le_bytes(*bytes);
        }
        words
    }

    /// Unpacks the budgets from the words of a state.
    #[inline]
    pub fn of_words(words: impl Fn(usize) -> u32) -> Self {
        let mut left = [0; Self::BYTES];
        for (n, bytes) in left.as_chunks_mut::<4>().0.iter_mut().enumerate() {
            *bytes = words(n).to_le_bytes();
        }
        Self(left)
    }

    /// Writes the budgets into the state after a step.
    pub(crate) fn store(self, step: &mut Step<'_, '_, Partition>) {
        // A state leaves out the last words if its search never uses them.
        let stored = step.state.plain_words().len();
        for (index, word) in self.words().into_iter().enumerate().take(stored) {
            step.set_word(index, word);
        }
    }

    /// Reads the budgets from the words of a state. Missing words count as zero.
    #[inline]
    pub(crate) fn in_state(words: &[u32]) -> Self {
        Self::of_words(|n| words.get(n).copied().unwrap_or(0))
    }
}
