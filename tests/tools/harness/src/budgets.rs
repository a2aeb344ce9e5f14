//! The clusters and budgets of long paths, which try more failures than a search could.

use klog_search::scenario::{Scenario, standard};
use klog_trace::Acks;
use klog_trace::bounds::{Bounds, Budget};

/// The maximum number of records on one path.
const RECORDS: u8 = 5;

/// The budget for each kind of failure on one path.
const BUDGET: u8 = 20;

/// Returns the scenarios of the committed core sets: the standard ones without reassignments or an
/// idempotent producer. The Kafka driver supports neither.
pub fn default_scenarios() -> Vec<Scenario> {
    standard().into_iter().filter(|scenario| scenario.bounds.is_plain()).collect()
}

/// Returns bounds for the same cluster, with budgets far too large for an exhaustive search.
pub fn widened(bounds: &Bounds) -> Bounds {
    let full = with_budgets(bounds, RECORDS, vec![Acks::Leader, Acks::All], |_| BUDGET);
    // Some budgets cannot be spent in this cluster, such as clock jumps under the slow clock.
    let never: Vec<Budget> = full.never_spent().collect();
    let budget = |budget| if never.contains(&budget) { 0 } else { BUDGET };
    with_budgets(bounds, RECORDS, full.acks, budget)
}

/// Returns bounds for the same cluster with other budgets.
pub fn with_budgets(
    bounds: &Bounds,
    records: u8,
    acks: Vec<Acks>,
    amount: impl Fn(Budget) -> u8,
) -> Bounds {
    Bounds {
        records,
        acks,
        moves: amount(Budget::Moves),
        crashes: amount(Budget::Crashes),
        power_losses: amount(Budget::PowerLosses),
        lag_checks: amount(Budget::LagChecks),
        checkpoints: amount(Budget::Checkpoints),
        fences: amount(Budget::Fences),
        shutdowns: amount(Budget::Shutdowns),
        resets: amount(Budget::Resets),
        min_isr_changes: amount(Budget::MinIsrChanges),
        timeouts: amount(Budget::Timeouts),
        clock_jumps: amount(Budget::ClockJumps),
        clock_setbacks: amount(Budget::ClockSetbacks),
        deletions: amount(Budget::Deletions),
        controller_failovers: amount(Budget::ControllerFailovers),
        flushes: amount(Budget::Flushes),
        // An idempotent producer and reassignments stay off in a cluster that does not have them.
        sends: if bounds.sends == 0 { 0 } else { amount(Budget::Sends) },
        reassignments: if bounds.has_fixed_replicas() { 0 } else { amount(Budget::Reassignments) },
        // Zero means that the leader epoch has no limit.
        leader_epochs: 0,
        ..bounds.clone()
    }
}
