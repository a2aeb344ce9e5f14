//! Turns a path of the stateright model into a trace.

use klog_model::Protocol;
use klog_model::actor_model::{Host, Msg};
use klog_model::node::{Event, node};
use klog_search::record::{self, Purpose, split_enabled};
use klog_search::system::System;
use klog_trace::bounds::{Bounds, Interleaving};
use klog_trace::message::Kind;
use klog_trace::property::Property;
use klog_trace::{Action, Connection, Trace, check_header};
use stateright::Path;
use stateright::actor::{ActorModelAction, ActorModelState};

type Step = ActorModelAction<Msg, Event, ()>;

/// Records a loss that stateright has found in [`klog_model::actor_model::model`] with this
/// protocol and these bounds. Fails unless the trace violates `committed-survives` too.
pub fn record(
    protocol: &Protocol,
    bounds: &Bounds,
    loss: Path<ActorModelState<Host>, Step>,
) -> Result<Trace, String> {
    let bounds = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
    let system = System::new(protocol.clone(), bounds);
    let script: Vec<_> = loss.into_actions().into_iter().flat_map(candidates).collect();
    let (path, _) = split_enabled(&system, &script);

    let property = Property::CommittedSurvives.id();
    let purpose = Purpose { scenario: "actor-model", property, verdict: "violated" };
    let trace = record::record(&system, &path, &purpose);

    match check_header(&trace) {
        Ok(()) => Ok(trace),
        Err(_) => Err(format!(
            "as a trace, this path does not violate {property}; pass that discovery of the same \
             protocol and bounds"
        )),
    }
}

/// Returns the actions that a step of the stateright model may stand for. Our system enables at
/// most one of them, or none for a step that only forwards a message.
///
/// A step there is a crash, a timer that raises an event at one actor, or the delivery of an event
/// from one actor to another. The caller tries each candidate, and skips those that are not
/// enabled.
fn candidates(step: Step) -> Vec<Action> {
    let (from, to, event) = match step {
        ActorModelAction::Crash(broker) => return vec![Action::Crash { broker: node(broker) }],
        ActorModelAction::Timeout(me, event) => (node(me), node(me), event),
        ActorModelAction::Deliver { dst, msg, .. } => (node(msg.broker), node(dst), msg.event),
        _ => return Vec::new(),
    };
    let connection = Connection::Open;
    vec![match event {
        Event::Peer(message) => match Kind::of(&message) {
            Kind::Fetch => Action::DeliverFetch { from, to, connection },
            Kind::FetchAnswer => Action::DeliverFetchAnswer { from, to },
            Kind::AlterPartition => Action::DeliverAlterPartition { from, connection },
            Kind::AlterPartitionAnswer => Action::DeliverAlterPartitionAnswer { to },
        },
        Event::Metadata(_) => Action::ApplyMetadata { broker: to, records: 1 },
        Event::Produce { acks, .. } => Action::Produce { broker: to, acks },
        Event::Move { to } => Action::Move { to },
        Event::LagCheck => Action::LagCheck { broker: to },
        Event::Truncate => Action::Truncate { broker: to },
        Event::Unfence { broker } => Action::Unfence { broker },
        // Here a restart is one action, and the old session must have ended before it.
        Event::Register { .. } => {
            return vec![Action::Fence { broker: from }, Action::Restart { broker: from }];
        }
        // Here fencing a dead broker and fencing a running one are different actions.
        Event::Fence { broker } => {
            return vec![Action::Fence { broker }, Action::FenceRunning { broker }];
        }
        _ => return Vec::new(),
    }]
}
