//! Generates traces of the protocol `kafka-4.x`: its core set, random walks, and scripts.
//!
//! `kafka-4.x` is the model with Kafka's own flaws, and its traces are replayed on Kafka's classes.
//! The *core set* covers every *class* of step, where steps of one class differ only in numbers.
//! *Bounds* give the cluster, and a *budget* for each kind of failure, which is how often it may
//! happen.

use std::collections::BTreeMap;

use klog_protocol::Protocol;
use klog_search::record::{Purpose, record, split_enabled};
use klog_search::system::System;
use klog_search::system::state::StateExt as _;
use klog_sim::rng::SplitMix64;
use klog_terms::Action::{
    self, ChangeMinIsr, Crash, DeleteRecords, Fence, FenceRunning, LagCheck, Move, PowerLoss,
    Resend, Reset, Restart, Unfence, Verdict,
};
use klog_terms::action::Node;
use klog_terms::bounds::{Bounds, Budget, Clock, Interleaving};
use klog_terms::property::Property;
use klog_terms::{Acks, Connection, Trace};

use super::driver::Run;
use super::findings::{Finding, findings, is_leaderless};
use super::limits;
use crate::class::Class;
use crate::core_set::{
    NAME, WalkOptions, classes_along, core_set_of, default_scenarios, widened, with_budgets,
};
use crate::script::TraceBuilder;

/// The maximum length of a walk. A step raises an epoch by at most 1, so this limit keeps every
/// epoch within the byte in which the model stores it.
const MAX_WALK_STEPS: usize = 200;

const RECORDS_PER_WALK: u8 = 16;
const RECORDS_PER_SCRIPT: u8 = 2;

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

/// Every class of step that `kafka-4.x` reaches in the standard suite, with its number of edges,
/// and a small set of traces that covers them all.
pub fn core_set(threads: usize) -> (BTreeMap<Class, u64>, Vec<Trace>) {
    // The search avoids steps that may lead to a *limit*, a known difference between the model and
    // Kafka, at which a replay ends. `max_explored` is how many edges it tries for the next class.
    // With twice as many, one trace meets a limit before its last step.
    let options = WalkOptions { avoids: limits::may_reach_limit, max_explored: 60_000 };
    let set = core_set_of(&Protocol::kafka(), &default_scenarios(), threads, options);
    let traces = set.ways.iter().map(|path| {
        let actions: Vec<Action> = path.steps.iter().map(|(action, _)| *action).collect();
        stored(NAME, &path.bounds, &actions)
    });
    (set.classes, traces.collect())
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

/// A scripted trace for each gap and each further finding of docs/findings.md, by file stem.
pub fn scripted() -> Vec<(&'static str, Trace)> {
    let trace = |&Script { name, brokers, min_isr, clock, steps }: &Script| {
        let steps = steps.concat();
        // Each budget allows exactly what the script spends.
        let spent = |budget| {
            steps.iter().filter(|action| Budget::spent_by(**action) == Some(budget)).count() as u8
        };
        let cluster = Bounds { brokers, min_isr, clock, ..Bounds::NOTHING };
        let bounds = with_budgets(&cluster, RECORDS_PER_SCRIPT, vec![Acks::All], spent);
        (name, stored("script", &bounds, &steps))
    };
    SCRIPTS.iter().map(trace).collect()
}

/// A fixed path through `kafka-4.x`, and the cluster that takes it.
struct Script {
    name: &'static str,
    brokers: Node,
    min_isr: u8,
    clock: Clock,
    /// The steps, in groups that only shorten the lines. `apply(2, 1)` means that broker 2 applies
    /// one metadata record.
    steps: &'static [&'static [Action]],
}

#[rustfmt::skip]
const SCRIPTS: &[Script] = &[
    Script { name: "x1", brokers: 3, min_isr: 2, clock: Clock::Exact, steps: &[
        &[produce(1), fetch(2, 1), fetch_reply(2, 1), fetch(2, 1)],
        &[Move { to: 3 }, apply(2, 1), apply(3, 1), fetch(2, 3), fetch_reply(2, 3)],
        &[FenceRunning { broker: 3 }, apply(1, 2)],
        B1_ACKNOWLEDGES_AND_DIES, &[apply(2, 2)],
    ] },
    Script { name: "x2", brokers: 2, min_isr: 1, clock: Clock::Slow, steps: &[
        B2_LEAVES_AND_IS_PROPOSED, &[propose(1), apply(1, 1), produce(1)],
        B1_ACKNOWLEDGES_AND_DIES, &[apply(2, 1)],
    ] },
    Script { name: "x3", brokers: 2, min_isr: 1, clock: Clock::Exact, steps: &[
        &[produce(1), ChangeMinIsr { to: 2 }, FenceRunning { broker: 2 }, apply(1, 2)],
        &[Crash { broker: 1 }, Fence { broker: 1 }, Unfence { broker: 2 }, apply(2, 2)],
    ] },
    Script { name: "x4", brokers: 2, min_isr: 1, clock: Clock::Slow, steps: &[
        B2_LEAVES_AND_IS_PROPOSED_LATER,
        &[produce(1), Crash { broker: 2 }, Fence { broker: 2 }, apply(1, 1)],
        &[propose(1), isr_reply(1)],
    ] },
    Script { name: "x5", brokers: 2, min_isr: 1, clock: Clock::Exact, steps: &[
        &[fetch(2, 1), produce(1), FenceRunning { broker: 2 }, Unfence { broker: 2 }, apply(1, 2)],
        &[Crash { broker: 2 }, Fence { broker: 2 }, apply(1, 1)],
    ] },
    Script { name: "x6", brokers: 2, min_isr: 1, clock: Clock::Slow, steps: &[
        B2_LEAVES_AND_IS_PROPOSED_LATER,
        &[Reset { one: 0, other: 1 }, Resend { broker: 1 }, FenceRunning { broker: 2 }],
        &[propose(1), isr_reply(1), apply(1, 1), produce(1), Unfence { broker: 2 }],
        &[Action::DeliverAlterPartition { from: 1, connection: Connection::Broken }],
        B1_ACKNOWLEDGES_AND_DIES, &[apply(2, 1)],
    ] },
    Script { name: "x7", brokers: 2, min_isr: 1, clock: Clock::Slow, steps: &[
        &[produce(1), Move { to: 2 }, apply(1, 1), apply(2, 1), produce(2)],
        &[LagCheck { broker: 2 }, propose(2), isr_reply(2), Verdict { broker: 2 }],
        &[DeleteRecords { broker: 2, to: 1 }, fetch(1, 2), propose(2)],
        &[Crash { broker: 2 }, Fence { broker: 2 }, apply(1, 1)],
    ] },
    Script { name: "x8", brokers: 2, min_isr: 2, clock: Clock::Exact, steps: &[
        &[produce(1), Crash { broker: 2 }, Fence { broker: 2 }, apply(1, 1)],
        &[ChangeMinIsr { to: 1 }, apply(1, 1)],
    ] },
    Script { name: "stale-fetch", brokers: 2, min_isr: 2, clock: Clock::Exact, steps: &[
        &[produce(1), fetch(2, 1), fetch_reply(2, 1), PowerLoss { broker: 2, keep: 0 }],
        &[Fence { broker: 2 }, Restart { broker: 2 }, apply(2, 1), Unfence { broker: 2 }],
        &[apply(1, 3), fetch(2, 1), FenceRunning { broker: 2 }, apply(1, 1)],
        &[Action::DeliverFetch { from: 2, to: 1, connection: Connection::Broken }],
        &[Unfence { broker: 2 }, propose(1), isr_reply(1)],
        B1_ACKNOWLEDGES_AND_DIES, &[apply(2, 1)],
    ] },
    Script { name: "no-leader", brokers: 2, min_isr: 2, clock: Clock::Exact, steps: &[
        &[FenceRunning { broker: 2 }, FenceRunning { broker: 1 }, ChangeMinIsr { to: 1 }],
        &[Unfence { broker: 1 }, Unfence { broker: 2 }],
    ] },
];

const B2_LEAVES_AND_IS_PROPOSED: &[Action] =
    &[LagCheck { broker: 1 }, propose(1), isr_reply(1), fetch(2, 1)];

/// Here b1 first applies the metadata of the ISR shrink, so that gap X2 plays no part.
const B2_LEAVES_AND_IS_PROPOSED_LATER: &[Action] =
    &[LagCheck { broker: 1 }, propose(1), isr_reply(1), apply(1, 1), fetch(2, 1)];

const B1_ACKNOWLEDGES_AND_DIES: &[Action] =
    &[Verdict { broker: 1 }, Crash { broker: 1 }, Fence { broker: 1 }];

const fn produce(broker: Node) -> Action {
    Action::Produce { broker, acks: Acks::All }
}

const fn fetch(follower: Node, leader: Node) -> Action {
    Action::DeliverFetch { from: follower, to: leader, connection: Connection::Open }
}

const fn fetch_reply(follower: Node, leader: Node) -> Action {
    Action::DeliverFetchAnswer { from: leader, to: follower }
}

const fn propose(from: Node) -> Action {
    Action::DeliverAlterPartition { from, connection: Connection::Open }
}

const fn isr_reply(to: Node) -> Action {
    Action::DeliverAlterPartitionAnswer { to }
}

const fn apply(broker: Node, records: u8) -> Action {
    Action::ApplyMetadata { broker, records }
}
