//! The stored traces of the protocol `kafka-4.x`: a script for each finding, and a core set.

pub mod command;

use std::collections::BTreeMap;

use klog_conform::class::Class;
use klog_harness::budgets::{default_scenarios, with_budgets};
use klog_harness::kafka::limits;
use klog_harness::kafka::traces::stored;
use klog_model::Protocol;
use klog_trace::Action::{
    self, ChangeMinIsr, Crash, DeleteRecords, Fence, FenceRunning, LagCheck, Move, PowerLoss,
    Resend, Reset, Restart, Unfence, Verdict,
};
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Budget, Clock};
use klog_trace::{Acks, Connection, Trace};

use crate::core_set::{NAME, WalkOptions, core_set_of};

const RECORDS_PER_SCRIPT: u8 = 2;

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
