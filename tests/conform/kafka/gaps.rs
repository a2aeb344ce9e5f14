//! The gaps of docs/findings.md: their faults, and steps by which Kafka's classes show each.

use klog_model::fault::Fault;
use klog_trace::Action::{
    self, ChangeMinIsr, Crash, DeleteRecords, Fence, FenceRunning, LagCheck, Move, PowerLoss,
    Resend, Reset, Restart, Unfence, Verdict,
};
use klog_trace::action::Node;
use klog_trace::trace::{Bounds, Budget, Clock};
use klog_trace::{Acks, Connection, Trace};

use super::walks::stored;
use crate::core_set::within;

/// The name of the gap that a fault stands for, by the report of the fault: X1 to X8.
pub fn gap_of(fault: Fault) -> Option<&'static str> {
    fault.info().report.split(',').next().filter(|name| name.starts_with('X'))
}

/// A trace of the rung for each gap, and for what was found beyond them, by file name.
pub fn traces() -> Vec<(&'static str, Trace)> {
    let trace = |&(name, brokers, min_isr, clock, steps): &Script| {
        let steps = steps.concat();
        let used =
            |budget| steps.iter().filter(|it| Budget::of(**it) == Some(budget)).count() as u8;
        let cluster = Bounds { brokers, min_isr, clock, ..Bounds::NOTHING };
        (name, stored("script", &within(&cluster, 2, vec![Acks::All], used), &steps))
    };
    SCRIPTS.iter().map(trace).collect()
}

/// Name, brokers, minimum ISR, clock, steps.
type Script = (&'static str, Node, u8, Clock, &'static [&'static [Action]]);

#[rustfmt::skip]
const SCRIPTS: &[Script] = &[
    ("x1", 3, 2, Clock::Exact, &[
        &[produce(1), fetch(2, 1), fetched(2, 1), fetch(2, 1)],
        &[Move { to: 3 }, apply(2, 1), apply(3, 1), fetch(2, 3), fetched(2, 3)],
        &[FenceRunning { broker: 3 }, apply(1, 2)],
        B1_ACKNOWLEDGES_AND_DIES, &[apply(2, 2)],
    ]),
    ("x2", 2, 1, Clock::Slow, &[
        B2_LEAVES_AND_IS_PROPOSED, &[propose(1), apply(1, 1), produce(1)],
        B1_ACKNOWLEDGES_AND_DIES, &[apply(2, 1)],
    ]),
    ("x3", 2, 1, Clock::Exact, &[
        &[produce(1), ChangeMinIsr { to: 2 }, FenceRunning { broker: 2 }, apply(1, 2)],
        &[Crash { broker: 1 }, Fence { broker: 1 }, Unfence { broker: 2 }, apply(2, 2)],
    ]),
    ("x4", 2, 1, Clock::Slow, &[
        B2_LEAVES_AND_IS_PROPOSED_LATER,
        &[produce(1), Crash { broker: 2 }, Fence { broker: 2 }, apply(1, 1), propose(1), hear(1)],
    ]),
    ("x5", 2, 1, Clock::Exact, &[
        &[fetch(2, 1), produce(1), FenceRunning { broker: 2 }, Unfence { broker: 2 }, apply(1, 2)],
        &[Crash { broker: 2 }, Fence { broker: 2 }, apply(1, 1)],
    ]),
    ("x6", 2, 1, Clock::Slow, &[
        B2_LEAVES_AND_IS_PROPOSED_LATER,
        &[Reset { one: 0, other: 1 }, Resend { broker: 1 }, FenceRunning { broker: 2 }],
        &[propose(1), hear(1), apply(1, 1), produce(1), Unfence { broker: 2 }],
        &[Action::DeliverAlterPartition { from: 1, connection: Connection::Broken }],
        B1_ACKNOWLEDGES_AND_DIES, &[apply(2, 1)],
    ]),
    ("x7", 2, 1, Clock::Slow, &[
        &[produce(1), Move { to: 2 }, apply(1, 1), apply(2, 1), produce(2)],
        &[LagCheck { broker: 2 }, propose(2), hear(2), Verdict { broker: 2 }],
        &[DeleteRecords { broker: 2, to: 1 }, fetch(1, 2), propose(2)],
        &[Crash { broker: 2 }, Fence { broker: 2 }, apply(1, 1)],
    ]),
    ("x8", 2, 2, Clock::Exact, &[
        &[produce(1), Crash { broker: 2 }, Fence { broker: 2 }, apply(1, 1)],
        &[ChangeMinIsr { to: 1 }, apply(1, 1)],
    ]),
    ("stale-fetch", 2, 2, Clock::Exact, &[
        &[produce(1), fetch(2, 1), fetched(2, 1), PowerLoss { broker: 2, keep: 0 }],
        &[Fence { broker: 2 }, Restart { broker: 2 }, apply(2, 1), Unfence { broker: 2 }],
        &[apply(1, 3), fetch(2, 1), FenceRunning { broker: 2 }, apply(1, 1)],
        &[Action::DeliverFetch { from: 2, to: 1, connection: Connection::Broken }],
        &[Unfence { broker: 2 }, propose(1), hear(1)],
        B1_ACKNOWLEDGES_AND_DIES, &[apply(2, 1)],
    ]),
    ("no-leader", 2, 2, Clock::Exact, &[
        &[FenceRunning { broker: 2 }, FenceRunning { broker: 1 }, ChangeMinIsr { to: 1 }],
        &[Unfence { broker: 1 }, Unfence { broker: 2 }],
    ]),
];

const B2_LEAVES_AND_IS_PROPOSED: &[Action] =
    &[LagCheck { broker: 1 }, propose(1), hear(1), fetch(2, 1)];

/// When b1 has applied the record of its leaving, so that X2 has no part in what follows.
const B2_LEAVES_AND_IS_PROPOSED_LATER: &[Action] =
    &[LagCheck { broker: 1 }, propose(1), hear(1), apply(1, 1), fetch(2, 1)];

const B1_ACKNOWLEDGES_AND_DIES: &[Action] =
    &[Verdict { broker: 1 }, Crash { broker: 1 }, Fence { broker: 1 }];

const fn produce(broker: Node) -> Action {
    Action::Produce { broker, acks: Acks::All }
}

const fn fetch(follower: Node, leader: Node) -> Action {
    Action::DeliverFetch { from: follower, to: leader, connection: Connection::Open }
}

const fn fetched(follower: Node, leader: Node) -> Action {
    Action::DeliverFetchAnswer { from: leader, to: follower }
}

const fn propose(from: Node) -> Action {
    Action::DeliverAlterPartition { from, connection: Connection::Open }
}

const fn hear(to: Node) -> Action {
    Action::DeliverAlterPartitionAnswer { to }
}

const fn apply(broker: Node, records: u8) -> Action {
    Action::ApplyMetadata { broker, records }
}
