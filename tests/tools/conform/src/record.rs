//! Turns a path of the stateright model into a trace.

use klog_model::Protocol;
use klog_model::actor_model::{Host, Msg};
use klog_model::node::{Event, node};
use klog_model::rules::Rules;
use klog_search::record::{self, Purpose, split_enabled};
use klog_search::system::System;
use klog_trace::action::{CONTROLLER, Node};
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
    let rules = protocol.rules();
    let mut script = Vec::new();
    for (before, step) in loss.into_vec() {
        let Some(step) = step else { break };
        script.extend(candidates(&rules, &before, step));
    }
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
fn candidates(rules: &Rules, before: &ActorModelState<Host>, step: Step) -> Vec<Action> {
    let (from, to, event) = match step {
        ActorModelAction::Crash(broker) => return vec![Action::Crash { broker: node(broker) }],
        ActorModelAction::Timeout(me, event) => (node(me), node(me), event),
        ActorModelAction::Deliver { dst, msg, .. } => {
            if before.actor_states[usize::from(dst)].is_stale(&msg) {
                return Vec::new();
            }
            (node(msg.broker), node(dst), msg.event)
        }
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
        // Here a restart is one action, which happens when the controller accepts the registration.
        Event::Register { .. } if may_register(rules, before, from) => {
            Action::Restart { broker: from }
        }
        // A rejected registration only ends the old session, and is delivered again later.
        Event::Register { .. } => Action::Fence { broker: from },
        // Here fencing a dead broker and fencing a running one are different actions.
        Event::Fence { broker } => {
            return vec![Action::Fence { broker }, Action::FenceRunning { broker }];
        }
        _ => return Vec::new(),
    }]
}

fn may_register(rules: &Rules, state: &ActorModelState<Host>, broker: Node) -> bool {
    let controller = state.actor_states[usize::from(CONTROLLER)].node.controller();
    rules.may_register(controller.expect("the controller").image.registered(broker).state)
}
