//! The symbolic search, which keeps sets of states as [diagrams](crate::diagram).
//!
//! It has the states and steps of [`crate::system`], and calls the same guards, actors and
//! reductions. These files only say in which order a step visits the parts of a state:
//!
//! | file | job |
//! |---|---|
//! | `parts.rs` | splits a state into parts |
//! | `controller.rs`, `queue.rs`, `broker.rs`, `history.rs` | the operations on each kind of part |
//! | `views.rs` | checks the properties on what they read of a set |
//! | `phases.rs` | reaches every state |
//! | `shortest.rs` | finds a shortest path to what was reached |
//!
//! The *explicit* search stores each state, and always runs first, up to a number of states.

mod broker;
mod controller;
mod history;
mod parts;
mod phases;
mod queue;
mod shortest;
#[cfg(test)]
pub(crate) mod tests;
mod views;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use klog_trace::ActionKind;
use klog_trace::property::Property;
use levelwise::{Bound, Until, panic_message};

use crate::system::{Partition, System};
use crate::{
    Files, Goal, Limits, ModelPanic, SearchResult, Statistics, Target, exempt, search_for,
};

/// A caller can limit the number of states that a search visits once an invariant is violated. If
/// the symbolic search finds such a violation, and it is not yet a lost record, the limit is this
/// many times as high. That search reaches the last failure late, even if the path is short.
const PATIENCE: u64 = 50;

/// How the message of a panic begins if the explicit and the symbolic engine differ.
pub const DISAGREEMENT: &str = "the engines disagree";

/// Searches `head_start` states explicitly, and if there are more, all of them symbolically.
pub(crate) fn search(
    system: &Arc<System>,
    target: Target,
    limits: &Limits,
    head_start: u64,
) -> SearchResult {
    let search_explicitly = |states| {
        let limits = Limits { states, ..limits.clone() };
        search_for(system, (target, None), &limits, &Files::default()).expect("only files can fail")
    };
    // `bound` says why a search ended early. Unless that was the limit on states, the explicit
    // search has finished, or has met a limit that would stop the symbolic one too.
    let first = search_explicitly(Some(head_start));
    if first.figures.bound != Some(Bound::States) {
        return first;
    }

    let system = match target.goal() {
        Some(goal) => system.with_goal(goal),
        None => Arc::clone(system),
    };
    // A rule of the model may panic, and so does the symbolic search if the engines disagree.
    let symbolically =
        AssertUnwindSafe(|| complete(first.clone(), &system.afresh(), target, limits));
    let message = match catch_unwind(symbolically) {
        Ok(found) => return found,
        Err(panic) => panic_message(panic.as_ref()),
    };
    if message.starts_with(DISAGREEMENT) {
        return ended_by_panic(first, message);
    }

    // Only the explicit search can show the path to a rule that panics, or hold a queue of any
    // length. If it gets through every state, the two engines do not have the same ones.
    let repeated = search_explicitly(None);
    if repeated.figures.bound.is_none() && message != queue::OVERFLOW {
        let message = format!("{DISAGREEMENT}: only the symbolic one fails, with `{message}`");
        return ended_by_panic(repeated, message);
    }
    repeated
}

fn ended_by_panic(mut found: SearchResult, message: String) -> SearchResult {
    found.figures.bound = Some(Bound::Panic);
    found.figures.panic = Some(ModelPanic { message, path: Vec::new() });
    found
}

/// Looks symbolically for the goals that the explicit search `first` has not found, and merges the
/// two results.
fn complete(first: SearchResult, system: &System, target: Target, limits: &Limits) -> SearchResult {
    let SearchResult { mut paths, mut figures, .. } = first;
    let found_explicitly: Vec<Goal> = paths.iter().map(|(goal, _)| *goal).collect();
    let mut open_goals = target.goals(system);
    open_goals.retain(|goal| !found_explicitly.contains(goal));

    let (_, until) = target.mask(system);
    let ends_at_goal = until == Until::AllHit;
    // A search for one goal ends at that goal. Otherwise a violated invariant may limit the number
    // of states. `hit` has the goals that the symbolic search has found so far.
    let is_enough = |hit: &[Goal], states: u64| {
        let is_past_limit = |(goal, limit): &(Goal, u64)| {
            let is_loss = *goal == Goal::Violate(Property::CommittedSurvives);
            // A lost record is the worst finding. After a lesser one, go on for longer.
            let factor = if is_loss { 1 } else { PATIENCE };
            (found_explicitly.contains(goal) && states >= *limit)
                || (hit.contains(goal) && states >= limit.saturating_mul(factor))
        };
        let limits_after = &system.space().system().limits_after;
        (ends_at_goal && !hit.is_empty()) || limits_after.iter().any(is_past_limit)
    };
    // This explores all states again from the start, as sets, until `is_enough` says so.
    let reached = phases::reach(system, open_goals, limits, &is_enough);
    paths.extend(reached.paths);

    // The symbolic search knows only whether a kind of action occurs, which counts as once.
    let least_count = |kind: usize| {
        let counted = figures.actions.get(kind).copied().unwrap_or(0);
        counted.max(reached.kinds >> kind & 1)
    };
    figures.actions = (0..ActionKind::ALL.len()).map(least_count).collect();

    SearchResult {
        paths,
        reached: reached.goals,
        is_symbolic: true,
        outside_claim: reached.tallies[Partition::OUTSIDE_CLAIM].max(first.outside_claim),
        exempt: exempt(&reached.tallies),
        figures: Statistics {
            unique: figures.unique.max(reached.states),
            generated: figures.generated.max(reached.states),
            bound: reached.bound,
            left: reached.bound.is_none().then_some(0),
            refused: Vec::new(),
            memo: None,
            ..figures
        },
        ..first
    }
}
