//! Passes on what a batch has learned about the way to its target.
//!
//! A *lead* is the cheapest path on which a batch came nearest to its target. Later batches begin
//! along the best leads. They get the records and the failures that the lead has used, on top of
//! those that were drawn for them. So sizes and budgets grow only towards the change.

use klog_trace::Action;
use klog_trace::bounds::{Bounds, Budget, Elr};
use levelwise::walks::Random;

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

impl Lead {
    /// Whether the change acts in this case on the lead's path.
    pub fn meets(&self, case: usize) -> bool {
        self.target == Some(case) && self.distance == 0
    }

    /// Adds the records and the failures of this lead to some bounds.
    pub fn before(&self, bounds: &Bounds, ceiling: &Bounds) -> Bounds {
        let records = (self.records() + bounds.records).min(ceiling.records);
        let wanted = |kind| match kind {
            // A cluster keeps its kind of producer.
            Budget::Sends if bounds.sends == 0 => 0,
            _ => self.spent(kind) + bounds.budget(kind),
        };
        Bounds { records, ..bounds.clone() }
            .with_budgets(|kind| wanted(kind).min(ceiling.budget(kind)))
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
        let growth = if self.distance > 0 { GROWTH } else { 0 };
        let wanted_records = self.records() + growth + random.below(3) as u8;
        let records = wanted_records.max(drawn.bounds.records).min(ceiling.records);

        let used = |kind| self.spent(kind).saturating_sub(self.first_sends(kind));
        let wanted = |kind| match (kind, used(kind)) {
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

        let used_in_all: u8 = Budget::ALL.into_iter().map(used).sum();
        let total = (used_in_all + growth + drawn.failures.unwrap_or(0)).min(MAX_FAILURES);
        // Of the variants with the same producer, the last has deletions if any can.
        let variants = Scope::any(total, &most, &[most.clock]);
        let has_same_producer = |scope: &Scope| (scope.bounds.sends > 0) == (most.sends > 0);
        match variants.into_iter().rfind(has_same_producer) {
            Some(Scope { bounds, failures, .. }) => Scope { bounds, failures, ..*cluster },
            None => cluster.clone(),
        }
    }

    fn spent(&self, kind: Budget) -> u8 {
        self.path.iter().filter(|action| Budget::spent_by(**action) == Some(kind)).count() as u8
    }

    /// How many steps of this kind were no failures.
    fn first_sends(&self, kind: Budget) -> u8 {
        let value = |action: &Action| match action {
            Action::Send { value, .. } if kind == Budget::Sends => Some(*value),
            _ => None,
        };
        self.path.iter().filter_map(value).max().unwrap_or(0)
    }

    fn records(&self) -> u8 {
        let produces = self.path.iter().filter(|action| matches!(action, Action::Produce { .. }));
        self.first_sends(Budget::Sends).max(produces.count() as u8)
    }
}
