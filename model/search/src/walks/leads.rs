//! Passes on what a batch has learned about the way to its target.
//!
//! A *lead* is the cheapest path on which a batch came nearest to its target. Later batches begin
//! along the best leads. They get the records and the failures that the lead has used, on top of
//! those that were drawn for them. So sizes and budgets grow only towards the change.

use klog_trace::Action;
use klog_trace::bounds::{Bounds, Budget, Elr};
use levelwise::walks::Random;

use super::aim::ON_TARGET;
use super::clusters::intricacy;
use crate::failure::Failure;
use crate::system::scope::Scope;

/// How many more records, and failures of each kind in use, follow a lead that fell short.
const GROWTH: u8 = 6;

/// The most failures of a walk, which has only so many steps.
const MAX_FAILURES: u8 = 40;

#[derive(Clone, Debug)]
pub struct Lead {
    pub target: Option<usize>,
    pub distance: u32,
    pub scope: Scope,
    pub path: Vec<Action>,
}

/// Picks one of the leads that came nearest to a target, if possible with this many brokers.
pub fn pick<'a>(
    leads: &'a [Lead],
    target: Option<usize>,
    brokers: u8,
    random: &mut Random,
) -> Option<&'a Lead> {
    let of_target = leads.iter().filter(|lead| lead.target == target);
    let rank = |lead: &Lead| (lead.distance, lead.scope.bounds.brokers.abs_diff(brokers));
    let best = of_target.clone().map(rank).min()?;
    random.pick_any(&of_target.filter(|lead| rank(lead) == best).collect::<Vec<_>>())
}

/// Returns the lead that has met a target with the fewest failures, in the plainest cluster.
pub fn plainest(leads: &[Lead], target: Option<usize>) -> Option<&Lead> {
    let needs_no_other_kind = |lead: &&Lead| {
        let mut failures = lead.path.iter().filter_map(|action| Failure::of(*action));
        failures.all(|failure| matches!(failure, Failure::Budgeted(_)))
    };
    let meeting = leads.iter().filter(|lead| lead.target == target && lead.distance == ON_TARGET);
    let effort = |lead: &&Lead| (lead.failures(), intricacy(&lead.scope), lead.path.len());
    meeting.filter(needs_no_other_kind).min_by_key(effort)
}

/// Adds the records and the failures of a path to some bounds.
pub fn room_after(path: &[Action], bounds: &Bounds, ceiling: &Bounds) -> Bounds {
    let records = (records(path) + bounds.records).min(ceiling.records);
    let wanted = |kind| match kind {
        // A cluster keeps its kind of producer.
        Budget::Sends if bounds.sends == 0 => 0,
        _ => spent(path, kind) + bounds.budget(kind),
    };
    Bounds { records, ..bounds.clone() }.with_budgets(|kind| wanted(kind).min(ceiling.budget(kind)))
}

impl Lead {
    /// Whether the lead comes this near to a case.
    pub fn comes_within(&self, case: usize, distance: u32) -> bool {
        self.target == Some(case) && self.distance <= distance
    }

    /// Returns a scope with the settings of `cluster`, in which a walk can take this lead and then
    /// have the failures of `drawn`.
    pub fn room_in(
        &self,
        cluster: &Scope,
        drawn: &Scope,
        ceiling: &Bounds,
        random: &mut Random,
    ) -> Scope {
        let growth = if self.distance > ON_TARGET { GROWTH } else { 0 };
        let wanted_records = records(&self.path) + growth + random.below(3) as u8;
        let records = wanted_records.max(drawn.bounds.records).min(ceiling.records);

        let wanted = |kind| match (kind, self.used(kind)) {
            // A cluster keeps its kind of producer, whose budget includes the first sends.
            (Budget::Sends, _) if cluster.bounds.sends == 0 => 0,
            (Budget::Sends, used) => records + used + cluster.most(kind).max(1),
            // Without the ELR, a power loss breaks the guarantee under any rules.
            (Budget::PowerLosses, _) if cluster.bounds.elr == Elr::Off => cluster.most(kind),
            (_, 0) => drawn.most(kind),
            (_, used) => used + growth + drawn.most(kind).max(1),
        };
        let most = Bounds { records, ..cluster.bounds.clone() }
            .with_budgets(|kind| wanted(kind).min(ceiling.budget(kind)));

        let total = (self.failures() + growth + drawn.failures.unwrap_or(0)).min(MAX_FAILURES);
        // Of the variants with the same producer, the last has deletions if any can.
        let variants = Scope::any(total, &most, &[most.clock]);
        let has_same_producer = |scope: &Scope| (scope.bounds.sends > 0) == (most.sends > 0);
        match variants.into_iter().rfind(has_same_producer) {
            Some(Scope { bounds, failures, .. }) => Scope { bounds, failures, ..*cluster },
            None => cluster.clone(),
        }
    }

    pub fn is_too_large_for_a_search(&self) -> bool {
        self.failures() > 3 || self.scope.bounds.brokers > 3 || records(&self.path) > 2
    }

    /// Returns the bounds with this lead's failures and one more, for each kind.
    pub fn with_a_further_failure(&self, ceiling: &Bounds) -> Vec<Bounds> {
        let own = &self.scope.bounds;
        let records = (records(&self.path) + 1).min(2).min(ceiling.records);
        let needed = Bounds { records, ..own.clone() }.with_budgets(|kind| match kind {
            // A cluster keeps its kind of producer, whose budget includes the first sends.
            Budget::Sends if own.sends > 0 => records + self.used(kind),
            _ => self.used(kind),
        });
        let with_further = |further| {
            let bounds =
                needed.with_budgets(|kind| needed.budget(kind) + u8::from(kind == further));
            let is_allowed = match further {
                Budget::Sends => own.sends > 0,
                Budget::PowerLosses => own.elr == Elr::On,
                _ => bounds.never_spent().next().is_none(),
            };
            (is_allowed && bounds.budget(further) <= ceiling.budget(further)).then_some(bounds)
        };
        Budget::ALL.into_iter().filter_map(with_further).collect()
    }

    pub fn failures(&self) -> u8 {
        Budget::ALL.into_iter().map(|kind| self.used(kind)).sum()
    }

    /// How many failures of this kind the lead has.
    fn used(&self, kind: Budget) -> u8 {
        let first_sends = if kind == Budget::Sends { first_sends(&self.path) } else { 0 };
        spent(&self.path, kind).saturating_sub(first_sends)
    }
}

fn spent(path: &[Action], kind: Budget) -> u8 {
    path.iter().filter(|action| Budget::spent_by(**action) == Some(kind)).count() as u8
}

/// How many sends were no retries.
fn first_sends(path: &[Action]) -> u8 {
    let value = |action: &Action| match action {
        Action::Send { value, .. } => Some(*value),
        _ => None,
    };
    path.iter().filter_map(value).max().unwrap_or(0)
}

fn records(path: &[Action]) -> u8 {
    let produces = path.iter().filter(|action| matches!(action, Action::Produce { .. }));
    first_sends(path).max(produces.count() as u8)
}
