//! Generates traces of the protocol `kafka-4.x`: its core set, random walks, and scripts.

use std::collections::BTreeMap;

use klog_model::Protocol;
use klog_search::record::{Purpose, record, split_enabled};
use klog_search::system::System;
use klog_search::system::state::StateExt as _;
use klog_sim::rng::SplitMix64;
use klog_trace::Action::{self, Crash, LagCheck, PowerLoss};
use klog_trace::Trace;
use klog_trace::bounds::{Bounds, Budget, Interleaving};
use klog_trace::property::Property;

use super::driver::Run;
use super::findings::{Finding, findings, is_leaderless};
use super::limits;
use crate::budgets::{default_scenarios, widened, with_budgets};
use klog_conform::class::Class;
use klog_conform::script::{TraceBuilder, classes_along};

/// The maximum length of a walk. A step raises an epoch by at most 1, so this limit keeps every
/// epoch within the byte in which the model stores it.
const MAX_WALK_STEPS: usize = 200;

const RECORDS_PER_WALK: u8 = 16;
/// Builds a trace of these actions, skipping any that is not enabled. The verdict in its header is
/// not checked.
pub fn follow(system: &System, actions: &[Action]) -> Trace {
    let (taken, _) = split_enabled(system, actions);
    TraceBuilder::new(system, "script").build(taken, |_, _, _| {})
}

/// The action of each step.
pub fn actions(trace: &Trace) -> Vec<Action> {
    trace.steps.iter().map(|step| step.action).collect()
}

/// A trace of `kafka-4.x` with an accurate header, ready to be stored.
pub fn stored(scenario: &str, bounds: &Bounds, actions: &[Action]) -> Trace {
    let system = System::new(Protocol::kafka(), bounds.clone());
    let trace = follow(&system, actions);
    let found = findings(&trace, &Run::of(&trace));
    let violated = found.into_keys().find_map(|finding| match finding {
        Finding::Violated(property) => Some(property),
        Finding::Stalled | Finding::Leaderless => None,
    });

    let property = violated.unwrap_or(Property::CommittedSurvives).id();
    let verdict = if violated.is_some() { "violated" } else { "holds" };
    record(&system, actions, &Purpose { scenario, property, verdict })
}

/// The class of each step of a trace of `kafka-4.x`.
pub fn classes(trace: &Trace) -> Vec<Class> {
    let system = System::new(Protocol::kafka(), trace.header.bounds.clone());
    let (taken, _) = split_enabled(&system, &actions(trace));
    classes_along(&system, taken)
}

/// Generates a random walk in the cluster of one scenario. It uses the scenario's kinds of failure
/// and a third of the other kinds, each up to twenty times. One walk in four uses full
/// interleaving. A walk ends early once no leader can be elected.
pub fn walk(seed: u64) -> Trace {
    let mut rng = SplitMix64::new(seed);
    let suite = default_scenarios();
    let scenario = &suite[(seed % suite.len() as u64) as usize];
    let system = System::new(Protocol::kafka(), walk_bounds(&scenario.bounds, &mut rng));

    // Races need a slow participant, so each kind of step gets a random *pace* at each node. That
    // is a factor of 1, 2, 4 or 8 on its weight.
    let mut paces = BTreeMap::new();
    let pace_key = |action: &Action| (action.kind(), action.nodes());
    let mut state = system.initial();
    let mut taken = Vec::new();
    while taken.len() < MAX_WALK_STEPS && !is_leaderless(&state.controller().image, &system.bounds)
    {
        let mut enabled = Vec::new();
        system.enabled(&state, &mut enabled);
        // Avoid steps in which the model is known to differ from Kafka, since a replay ends there.
        enabled.retain(|action| !limits::is_skipped(&state, *action));

        // An action is listed once for each unit of its weight. Actions of the same kind at the
        // same nodes share a weight, so that a kind is not more likely for having many variants.
        let mut weighted = Vec::new();
        for &action in &enabled {
            let key = pace_key(&action);
            let pace = *paces.entry(key).or_insert_with(|| 1 << rng.below(4));
            let variants = enabled.iter().filter(|other| pace_key(other) == key).count();
            let copies = (pace * weight(action)).div_ceil(variants);
            weighted.extend(std::iter::repeat_n(action, copies));
        }

        let chosen = rng.below(weighted.len().max(1));
        let Some(&action) = weighted.get(chosen) else { break };
        state = system.step(&state, action).row;
        taken.push(action);
    }
    stored(scenario.name, &system.bounds, &taken)
}

/// Draws the bounds of a walk, starting from those of its scenario.
fn walk_bounds(scenario: &Bounds, rng: &mut SplitMix64) -> Bounds {
    // `widened` keeps the cluster, and gives a large budget to each kind of failure that it can
    // have.
    let wide = widened(scenario);
    let is_allowed = Budget::ALL.map(|budget| {
        // The Kafka driver supports neither reassignments nor an idempotent producer.
        let is_supported = ![Budget::Reassignments, Budget::Sends].contains(&budget);
        scenario.budget(budget) > 0 || (is_supported && rng.ratio(1, 3))
    });
    let amount = |budget: Budget| if is_allowed[budget as usize] { wide.budget(budget) } else { 0 };

    let mut bounds = with_budgets(&wide, RECORDS_PER_WALK, wide.acks.clone(), amount);
    if rng.ratio(1, 4) {
        bounds.interleaving = Interleaving::Full;
    }
    bounds
}

/// The relative probability of a step. Failures are rare, so that the cluster can recover.
fn weight(action: Action) -> usize {
    match action {
        Action::Produce { .. } | LagCheck { .. } | Action::Tick { .. } => 12,
        Crash { .. } | PowerLoss { .. } | Action::ShutDown { .. } | Action::ClockSetback => 1,
        _ if Budget::spent_by(action).is_some() => 4,
        _ => 32,
    }
}
