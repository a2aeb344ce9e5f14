//! How a message or an event reaches an actor, and where the actor's output goes.
//!
//! A message waits in a queue, whereas an event reaches its actor within the same step.

use klog_model::node::Event;
use klog_model::order::Order;
use klog_model::rules::Knowledge;
use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::message::Kind;
use levelwise::system::{Effect, Reaction};

use super::network::{self, QueueItem};
use super::state::StateExt as _;
use super::{LocalEvent, Partition, PartitionStep};
use crate::walks::aim::Sighting;

impl Partition {
    /// Delivers the oldest message of a connection.
    pub(super) fn deliver(
        &self,
        step: &mut PartitionStep<'_, '_>,
        from: Node,
        to: Node,
        on: Connection,
        kind: Kind,
    ) {
        let message = network::take(step, from, to, on, kind);
        let message = message.expect("an enabled action delivers a message");
        // Under bug B08 (KAFKA-18723), the leader reads a response's records from its log only at
        // delivery, when that log may have changed.
        let message = if self.actor.rules.sends_what_was_read() {
            message
        } else {
            let before = step.before;
            network::read_again(step, message, |broker| before.broker(broker))
        };

        // A request on a broken connection is still handled, but `send` drops its response.
        step.told.response_lost = on == Connection::Broken;
        if to == CONTROLLER && self.actor.rules.reads(Knowledge::Logs) {
            // A proposal that completes a reassignment can cause an election. Only an event can
            // carry the logs that the election compares.
            let proposal = message.message().message().expect("it is no metadata record");
            return self.react(step, to, from, Event::Peer(proposal.envelope.message.clone()));
        }
        let reaction = step.react_to_message(to.into(), message);
        self.send_all(step, to, reaction);
    }

    /// Delivers an AlterPartition request to the deposed controller. One actor models both
    /// controllers, since a failover copies the state.
    pub(super) fn ask_old_controller(&self, step: &mut PartitionStep<'_, '_>, from: Node) {
        let kind = Kind::AlterPartition;
        let proposal = network::take(step, from, CONTROLLER, Connection::Open, kind);
        let proposal = proposal.and_then(|flight| flight.message().message());
        let proposal = proposal.expect("an enabled action delivers a message");
        self.react(step, CONTROLLER, from, Event::AskOld(proposal.envelope.message.clone()));
    }

    /// Delivers an event to one actor, and carries out the effects.
    pub(super) fn react(
        &self,
        step: &mut PartitionStep<'_, '_>,
        me: Node,
        sender: Node,
        event: Event,
    ) {
        let logs = if me == CONTROLLER { self.log_ends(step.before) } else { Vec::new() };
        let event = LocalEvent::Protocol { peer: sender, event, order: Order::default(), logs };
        let reaction = step.react_to_event(me.into(), &event);
        self.send_all(step, me, reaction);
    }

    /// Delivers an event to the controller, whose election then follows the step's order.
    pub(super) fn react_electing(&self, step: &mut PartitionStep<'_, '_>, event: Event) {
        let logs = self.log_ends(step.before);
        let event = LocalEvent::Protocol { peer: CONTROLLER, event, order: step.told.order, logs };
        let reaction = step.react_to_event(CONTROLLER.into(), &event);
        self.send_all(step, CONTROLLER, reaction);
    }

    /// Carries out a reaction's effects: queues its messages, and delivers its events immediately.
    pub(crate) fn send_all(&self, step: &mut PartitionStep<'_, '_>, me: Node, reaction: Reaction) {
        if reaction.mark != 0 {
            step.told.sighting = step.told.sighting.and(Sighting::of_mark(reaction.mark));
        }
        for index in reaction.effects() {
            match step.effect(index) {
                Effect::Send(number) => self.send(step, number),
                Effect::Event(LocalEvent::Rename(_)) => unreachable!("no actor sends it"),
                Effect::Event(LocalEvent::Protocol { peer, event, .. }) => {
                    // A produce response goes to the client's actor, and into the step's output.
                    if let Event::Answer(response) = event {
                        step.told.answers.push(response);
                    }
                    self.react(step, peer, me, event);
                }
            }
        }
    }

    /// Queues the interned item with this number, unless it cannot reach its receiver or does not
    /// concern it.
    fn send(&self, step: &mut PartitionStep<'_, '_>, number: u32) {
        match step.message(number) {
            QueueItem::Message(message) => {
                step.told.sent.push(number);
                let kind = message.kind();
                if step.told.response_lost && !kind.is_request() {
                    return;
                }
                // A follower keeps trying to reach a leader that is down.
                if kind == Kind::Fetch || step.state.is_reachable(message.envelope.to) {
                    step.send(number);
                }
            }
            QueueItem::Applied(..) => unreachable!("it is never sent"),
            // The controller publishes a record to every running broker.
            QueueItem::Record(n, image) => {
                // To save states, a record that the broker would not act on is left out, and
                // `as_read` erases the fields that it would not read. The engine caches that
                // erasure under the key `READ`.
                if step.state.is_reachable(*n) && self.concerns(step, *n, image) {
                    let read = step.map_message(number, network::READ, |whole| self.as_read(whole));
                    step.send(read);
                    step.told.published_to.push(*n);
                }
            }
        }
    }
}
