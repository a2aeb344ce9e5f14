//! The path that a search shows, and why it ends as it does.

use std::cmp::Reverse;

use klog_search::report::{Outcome, Report, Row};
use klog_search::system::System;
use klog_search::text;
use klog_trace::acks::Loss;
use klog_trace::progress::Progress;
use klog_trace::property::Property::CommittedSurvives;
use klog_trace::property::{Kind, Property};

use crate::account::blame::Blame;
use crate::account::cause::{Cause, ending};
use crate::account::{self, Account};
use crate::sweep::new_loss;
use crate::{invariants, names};

/// A violation, or a loss that fails the question.
#[derive(Clone, Copy, Debug)]
pub struct Counterexample<'a> {
    /// The search that has found it.
    pub run: &'a Report,
    /// The property, with the path.
    pub row: &'a Row,
}

impl Counterexample<'_> {
    /// Says what happens, why, and what would prevent it. That needs a path which can be replayed.
    pub fn account(self) -> Option<Account> {
        let Self { run, row } = self;
        if row.result == Outcome::Violated {
            return account_of_violation(run, row, blame(run, row).as_ref());
        }
        account::of_path(&system(run)?, row.path.as_ref()?)
    }
}

/// Returns the row whose path answers the question, if it has one.
pub fn shown_row(run: &Report) -> Option<&Row> {
    let asked = match &run.properties[..] {
        [only] => Some(only),
        _ => None,
    };
    let shown = worst_violation(run).or(new_loss(run)).or(run.loss()).or(asked);
    shown.filter(|row| row.told.is_some())
}

/// Picks the violation to show. A lost record comes first, then a user's invariant, then any other,
/// and then progress. Within each of these the shortest is picked.
pub fn worst_violation(run: &Report) -> Option<&Row> {
    let rank = |row: &&Row| {
        let is_loss = row.id == CommittedSurvives.id();
        let is_invariant = row.kind == Kind::Always;
        let is_stated = row.expression.is_some();
        (Reverse((is_loss, is_stated, is_invariant)), row.steps.unwrap_or(usize::MAX))
    };
    run.violated().min_by_key(rank)
}

/// Whether the run has a violation other than the stale truncation, which only epoch starts prevent
/// (rule EP1).
pub fn has_unknown_violation(run: &Report) -> bool {
    run.violated().any(|row| row.id != Property::NoStaleTruncation.id())
}

/// Returns `None` if the path is unknown, or cannot be replayed here.
pub fn account_of_violation(run: &Report, row: &Row, blame: Option<&Blame>) -> Option<Account> {
    let system = system(run)?;
    let path = row.path.as_ref()?;
    if let Some(invariant) = invariants::text_of(row) {
        return account::of_invariant(&system, path, &invariant);
    }
    match Progress::by_id(row.id) {
        Some(progress) => Some(account::of_stall(progress, path.len(), row.round_from, blame)),
        None => account::of_violation(&system, path, Property::by_id(row.id)?, blame?),
    }
}

/// Finds the cause of this row's violation or loss.
pub fn blame(run: &Report, row: &Row) -> Option<Blame> {
    let system = system(run)?;
    let path = row.path.as_ref()?;

    match (Property::by_id(row.id), row.result) {
        (Some(property), Outcome::Violated) => Some(Blame::of_violation(&system, path, property)),
        (_, Outcome::Witnessed) => {
            let (_, history) = ending(&system, path);
            let &(_, incident) = history.incidents().first()?;
            Some(Blame::of(&system, path, incident))
        }
        _ if row.expression.is_some() => None,
        _ => Blame::of_stall(&system.protocol),
    }
}

/// Returns the cause and trace length of a loss, if the run has a loss but no violation.
pub fn loss_cause(run: &Report) -> Option<(Cause, usize)> {
    if run.violated().next().is_some() {
        return None;
    }
    let row = run.loss()?;
    cause_of(run, row).zip(row.steps)
}

pub fn cause_of(run: &Report, row: &Row) -> Option<Cause> {
    let (view, history) = ending(&system(run)?, row.path.as_ref()?);
    let counts_every_loss = row.id == Property::DataLoss.id();
    let is_meant = |loss: &Loss| counts_every_loss || loss.readable;
    let (loss, record) = history.losses().find(|(loss, _)| is_meant(loss))?;
    Cause::of(loss, record, &view)
}

/// Rebuilds the run's model. Returns `None` for rules written in Rust.
fn system(run: &Report) -> Option<System> {
    let searched = run.scope();
    // Drop the limit on all failures together, which a replay does not need.
    let scope = searched.rebounded(searched.bounds.clone());
    Some(System::new(names::protocol(&text::protocol(run)).ok()?, scope))
}
