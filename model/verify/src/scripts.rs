//! Well-known public bug reports, transcribed step by step into the model's actions.
//!
//! A search finds shorter paths to the same violations. Broker 1 leads at first.

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_trace::bounds::{Bounds, Interleaving};
use klog_trace::property::Property;
use klog_trace::{Acks, Action, Connection};

/// A script's name, its protocol, the property that it violates, its bounds and its steps.
pub type Script = (&'static str, Protocol, &'static str, Bounds, Vec<Action>);

/// Every script.
pub fn scripts() -> Vec<Script> {
    let bounds = || Bounds {
        records: 3,
        acks: vec![Acks::Leader, Acks::All],
        moves: 2,
        crashes: 2,
        power_losses: 2,
        checkpoints: 1,
        interleaving: Interleaving::Full,
        ..Bounds::NOTHING
    };
    vec![
        (
            "kip101-scenario-1-as-told",
            Protocol::by_name("kafka-0.10").expect("a version in the ladder"),
            Property::CommittedSurvives.id(),
            bounds(),
            kip101_scenario_1(),
        ),
        (
            "kip101-scenario-2-as-told",
            Protocol::by_name("kafka-0.10").expect("a version in the ladder"),
            Property::LogsMatch.id(),
            Bounds { min_isr: 2, ..bounds() },
            kip101_scenario_2(),
        ),
        (
            "kip279-as-told",
            Protocol::klog_with(&[Fault::EpochLookupExact]),
            Property::LogsMatch.id(),
            bounds(),
            kip279(),
        ),
    ]
}

/// A producer writes the next value to this broker.
pub fn produce(broker: u8, acks: Acks) -> Action {
    Action::Produce { broker, acks }
}

/// A follower's fetch reaches its leader.
pub fn fetch(from: u8, to: u8) -> Action {
    Action::DeliverFetch { from, to, connection: Connection::Open }
}

/// A leader's fetch response reaches the follower.
pub fn response(from: u8, to: u8) -> Action {
    Action::DeliverFetchAnswer { from, to }
}

/// The broker applies this many metadata records.
pub fn apply(broker: u8, records: u8) -> Action {
    Action::ApplyMetadata { broker, records }
}

/// Bug B01: broker 1 leads. The follower holds the second record, m2, and does not know that it is
/// committed. It restarts and truncates m2, and then the leader crashes.
fn kip101_scenario_1() -> Vec<Action> {
    vec![
        produce(1, Acks::All),
        fetch(2, 1),
        response(1, 2),
        fetch(2, 1),
        response(1, 2),
        Action::Verdict { broker: 1 },
        produce(1, Acks::All),
        fetch(2, 1),
        response(1, 2),
        // This fetch acknowledges m2, which commits it.
        fetch(2, 1),
        Action::Verdict { broker: 1 },
        // The follower crashes before the response arrives, and restarts.
        Action::Crash { broker: 2 },
        Action::Restart { broker: 2 },
        apply(2, 1),
        Action::Crash { broker: 1 },
        Action::Fence { broker: 1 },
        apply(2, 1),
    ]
}

/// Bug B02: both brokers lose power, and broker 2 loses the unflushed record m2. It restarts first,
/// leads, and appends m3 at the offset of m2. Broker 1 restarts with its high watermark at its log
/// end, so it truncates nothing.
fn kip101_scenario_2() -> Vec<Action> {
    vec![
        produce(1, Acks::Leader),
        fetch(2, 1),
        response(1, 2),
        produce(1, Acks::Leader),
        fetch(2, 1),
        response(1, 2),
        fetch(2, 1),
        Action::Checkpoint { broker: 1 },
        Action::PowerLoss { broker: 1, keep: 2 },
        Action::PowerLoss { broker: 2, keep: 1 },
        Action::Fence { broker: 1 },
        Action::Restart { broker: 2 },
        apply(2, 1),
        produce(2, Acks::Leader),
        Action::Restart { broker: 1 },
        apply(1, 1),
        fetch(1, 2),
        response(2, 1),
    ]
}

/// Bug B03: the leadership moves from broker 1 to broker 2 and back. Broker 2's epoch, which broker
/// 1 never saw, ends exactly where broker 1's next epoch starts.
fn kip279() -> Vec<Action> {
    vec![
        produce(1, Acks::Leader),
        Action::Move { to: 2 },
        apply(2, 1),
        produce(2, Acks::Leader),
        Action::Crash { broker: 2 },
        Action::Fence { broker: 2 },
        // Broker 1 skips broker 2's epoch: it applies both changes at once.
        apply(1, 2),
        produce(1, Acks::Leader),
        Action::Restart { broker: 2 },
        apply(2, 1),
        fetch(2, 1),
        response(1, 2),
        fetch(2, 1),
        response(1, 2),
    ]
}
