//! A path with a second deletion, which the crash points need beside the stored traces.

use klog_model::Protocol;
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_trace::bounds::Bounds;
use klog_trace::{Acks, Action, Connection, Trace};

/// The leader shrinks the ISR to itself, and deletes an idempotent producer's batch. It then
/// appends and deletes another record, which it never flushes.
const TWO_DELETIONS: [Action; 9] = [
    Action::LagCheck { broker: 1 },
    Action::DeliverAlterPartition { from: 1, connection: Connection::Open },
    Action::ApplyMetadata { broker: 1, records: 1 },
    Action::Send { broker: 1, value: 1 },
    Action::Verdict { broker: 1 },
    Action::DeleteRecords { broker: 1, to: 1 },
    Action::Produce { broker: 1, acks: Acks::All },
    Action::Verdict { broker: 1 },
    Action::DeleteRecords { broker: 1, to: 2 },
];

/// Returns the trace of the two deletions, followed by `more`.
pub fn two_deletions(more: &[Action]) -> Trace {
    let bounds = Bounds {
        records: 2,
        acks: vec![Acks::All],
        sends: 1,
        lag_checks: 1,
        deletions: 2,
        power_losses: 1,
        ..Bounds::NOTHING
    };
    let purpose = Purpose { scenario: "script", property: "isr-sound", verdict: "holds" };
    record(&System::new(Protocol::plain(), bounds), &[&TWO_DELETIONS, more].concat(), &purpose)
}
