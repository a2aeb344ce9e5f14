//! What one search covers, and the searches that together cover any N failures.
//!
//! A *failure* is any step that spends a [`Budget`], except the first send of a batch. All kinds
//! draw on one count, so runs with different kinds share their states. Only the settings that
//! change the actors need searches of their own: the clock, and the kind of producer. The runs with
//! a deletion are apart too, because all others allow one more reduction.

use klog_model::Protocol;
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Budget, Clock};
use klog_trace::{Acks, Action, Elections, Trace};

/// The bounds of one search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// The cluster, and a budget for each kind of failure.
    pub bounds: Bounds,
    /// A limit on all failures together, if there is one.
    pub failures: Option<u8>,
    /// The budget of disks that go wrong unnoticed, which does not count towards `failures`. A
    /// system or a job that is given one, even of 0, turns its protocol's safeguards on.
    pub wrong_disks: Option<u8>,
    /// The kept epoch starts and the forced elections, which need the safeguards.
    pub elections: Elections,
}

impl From<&Trace> for Scope {
    fn from(trace: &Trace) -> Self {
        let header = &trace.header;
        let wrong_disks = header.wrong_disks.or(header.has_safeguards().then_some(0));
        Self::from(header.bounds.clone())
            .with_wrong_disks(wrong_disks)
            .with_elections(header.elections)
    }
}

impl From<Bounds> for Scope {
    fn from(bounds: Bounds) -> Self {
        Self::new(bounds, None)
    }
}

impl Scope {
    /// Returns the scope as a trace's header or a checkpoint states it.
    #[must_use]
    pub fn under(self, protocol: &Protocol) -> Self {
        let has_safeguards = protocol.rule_set().within(&self.bounds).has_safeguards();
        let wrong_disks = match self.wrong_disks {
            None if has_safeguards => Some(0),
            given => given,
        };
        Self { wrong_disks, ..self }
    }

    /// Both modes of the clock.
    pub const CLOCKS: [Clock; 2] = [Clock::Slow, Clock::Exact];

    /// Limits the failures in `bounds` to a total.
    pub fn new(bounds: Bounds, failures: Option<u8>) -> Self {
        Self { bounds, failures, wrong_disks: None, elections: Elections::USUAL }
    }

    /// Sets the budget of wrong disks.
    #[must_use]
    pub fn with_wrong_disks(self, wrong_disks: Option<u8>) -> Self {
        Self { wrong_disks, ..self }
    }

    /// Sets the number of kept starts, and the budget of forced elections.
    #[must_use]
    pub fn with_elections(self, elections: Elections) -> Self {
        Self { elections, ..self }
    }

    /// Returns the scope with these bounds, and no limit on all failures together.
    #[must_use]
    pub fn rebounded(&self, bounds: Bounds) -> Self {
        Self { bounds, failures: None, ..*self }
    }

    /// Returns the bounds of a cluster in which each kind of failure may happen this often.
    pub fn each_kind(cluster: &Bounds, failures: u8) -> Bounds {
        cluster.with_budgets(|kind| failures + first_sends(cluster, kind))
    }

    /// Returns the searches for any combination of up to `failures` failures, under each of these
    /// clocks. `most` has the cluster's settings, and a budget that limits each single kind.
    pub fn any(failures: u8, most: &Bounds, clocks: &[Clock]) -> Vec<Self> {
        // No kind needs a larger budget than the total allows it.
        let uncapped = Self::each_kind(most, failures);
        let most = most.with_budgets(|kind| most.budget(kind).min(uncapped.budget(kind)));

        // A budget of `sends` makes the producer idempotent. It covers one first send for each
        // record, and what is left of it allows retries. Each clock gets up to four searches: one
        // with neither retries nor deletions, one with deletions, one with retries, and one with
        // both.
        let mut producers = vec![Bounds { sends: 0, deletions: 0, ..most.clone() }];
        if most.deletions > 0 {
            producers.push(Bounds { sends: 0, ..most.clone() });
        }
        // Kafka allows an idempotent producer only with acks=all.
        if most.sends > most.records && most.records > 0 && most.acks.contains(&Acks::All) {
            let retries = Bounds { acks: vec![Acks::All], ..most };
            producers.push(Bounds { deletions: 0, ..retries.clone() });
            // A retry and a deletion are two failures, and the model has them together only if it
            // has a second producer.
            if failures > 1 && retries.has_two_producers() {
                producers.push(retries);
            }
        }

        let mut scopes = Vec::new();
        for &clock in clocks {
            for bounds in &producers {
                let bounds = Bounds { clock, ..bounds.clone() };
                // Drop the budgets that cannot be spent under this clock and with this producer.
                let can_be_spent = |kind| bounds.never_spent().all(|never| never != kind);
                let usable = |kind| if can_be_spent(kind) { bounds.budget(kind) } else { 0 };
                scopes.push(Self::new(bounds.with_budgets(usable), Some(failures)));
            }
        }
        scopes
    }

    /// Returns the searches for any `failures` failures with producers that use acks=all, under
    /// min ISR 1 and 2.
    pub fn usual(brokers: Node, records: u8, failures: u8) -> Vec<Self> {
        let under = |min_isr| {
            let cluster =
                Bounds { brokers, min_isr, records, acks: vec![Acks::All], ..Bounds::NOTHING };
            Self::any(failures, &Self::each_kind(&cluster, failures), &Self::CLOCKS)
        };
        [1, 2].into_iter().flat_map(under).collect()
    }

    /// Whether the searches of [`Self::usual`] together have every run within these bounds.
    pub fn usual_covers((brokers, records, failures): (Node, u8, u8), bounds: &Bounds) -> bool {
        let Bounds { min_isr, clock, flush, leader_epochs, .. } = *bounds;
        let acks = vec![Acks::All];
        let usual =
            Bounds { brokers, min_isr, acks, clock, flush, leader_epochs, ..Bounds::NOTHING };
        let cluster = Bounds { records: 0, ..bounds.with_budgets(|_| 0) };
        let total: u8 = Budget::ALL.into_iter().map(|kind| bounds.budget(kind)).sum();
        cluster == usual && min_isr <= 2 && bounds.records <= records && total <= failures
    }

    /// A name that tells the searches of [`Self::usual`] apart.
    pub fn name(&self) -> String {
        let Bounds { brokers, min_isr, records, clock, .. } = self.bounds;
        let total = self.failures.unwrap_or(0);
        let clock = if clock == Clock::Exact { "-exact" } else { "" };
        let suffix_of = |kind| if kind == Budget::Sends { "-retry" } else { "-deletion" };
        let suffixes: String = self.reserved().into_iter().map(suffix_of).collect();
        format!("any-{total}-brokers-{brokers}-isr-{min_isr}-records-{records}{clock}{suffixes}")
    }

    /// How many failures of this kind a run may have, if it has no others.
    pub fn most(&self, kind: Budget) -> u8 {
        let budget = self.bounds.budget(kind);
        let Some(total) = self.failures else { return budget };
        budget.saturating_sub(first_sends(&self.bounds, kind)).min(total)
    }

    /// The kinds for which one failure of the total is set aside. Another search of [`Self::any`]
    /// covers the runs that lack them.
    pub fn reserved(&self) -> Vec<Budget> {
        let kinds = [Budget::Sends, Budget::Deletions].into_iter();
        kinds.filter(|kind| self.failures.is_some() && self.bounds.budget(*kind) > 0).collect()
    }

    /// Returns bounds that allow this path without a total: those of the failures that it has.
    pub fn bounds_for(&self, path: &[Action]) -> Bounds {
        if self.failures.is_none() {
            return self.bounds.clone();
        }
        let spent = |kind| {
            path.iter().filter(|action| Budget::spent_by(**action) == Some(kind)).count() as u8
        };

        // A snapshot is offered only if a step could remove records from the log. So one of the
        // budgets that allow such a step must remain, even if the path spends none of them.
        let removals = [Budget::Deletions, Budget::Reassignments];
        let has_snapshot = path.iter().any(|action| matches!(action, Action::Snapshot { .. }));
        let kept_for_snapshot = if has_snapshot && removals.map(spent) == [0, 0] {
            removals.into_iter().find(|kind| self.bounds.budget(*kind) > 0)
        } else {
            None
        };

        self.bounds.with_budgets(|kind| {
            // A budget of zero would select other producers.
            let selects_producers = self.bounds.sends > 0 && self.reserved().contains(&kind);
            let must_remain = selects_producers || kept_for_snapshot == Some(kind);
            if must_remain { spent(kind).max(1) } else { spent(kind) }
        })
    }
}

/// The part of a budget that is no failure.
fn first_sends(bounds: &Bounds, kind: Budget) -> u8 {
    if kind == Budget::Sends { bounds.records } else { 0 }
}

/// Returns the pairs of kinds that each occur in one of these searches, but never in the same run.
pub fn never_together(scopes: &[Scope]) -> Vec<[Budget; 2]> {
    let allows = |kinds: &[Budget]| {
        scopes.iter().any(|scope| kinds.iter().all(|kind| scope.most(*kind) > 0))
    };
    if !scopes.iter().any(|scope| scope.failures > Some(1)) {
        return Vec::new();
    }

    let mut pairs = Vec::new();
    for (index, one) in Budget::ALL.into_iter().enumerate() {
        for &other in &Budget::ALL[index + 1..] {
            if allows(&[one]) && allows(&[other]) && !allows(&[one, other]) {
                pairs.push([one, other]);
            }
        }
    }
    pairs
}

#[cfg(test)]
mod tests {
    use klog_trace::Acks;

    use super::*;
    use crate::record::split_enabled;
    use crate::system::System;

    #[test]
    fn the_bounds_for_a_path_still_offer_its_snapshot() {
        let cluster = Bounds { brokers: 2, records: 1, acks: vec![Acks::All], ..Bounds::NOTHING };
        let bounds = Bounds { crashes: 1, deletions: 2, ..cluster };
        let searched = Scope::new(bounds, Some(3)).with_wrong_disks(Some(1));
        let write = Action::Produce { broker: 1, acks: Acks::All };
        let path = [write, Action::Snapshot { broker: 1 }];

        let narrowed = searched.rebounded(searched.bounds_for(&path));
        let (_, skipped) = split_enabled(&System::new(Protocol::klog(), narrowed), &path);
        assert_eq!(skipped, []);
        assert_eq!(searched.bounds_for(&[write]).deletions, 0);
    }
}
