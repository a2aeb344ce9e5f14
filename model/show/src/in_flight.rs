//! Reconstructs the messages in flight along a trace, to match each delivery with the step that
//! sent it. A trace records only sends and discards.
//!
//! A delivery takes the oldest message of its channel. The controller's metadata records travel
//! apart from the messages, in one queue per broker.

use std::collections::BTreeSet;

use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::message::Kind;
use klog_trace::trace::DiscardedMessage;
use klog_trace::{Action, Envelope, ProcessState, Step, Trace};

use crate::scene::Scene;

/// A message that was sent and not yet delivered.
pub(crate) struct PendingMessage {
    pub envelope: Envelope,
    pub connection: Connection,
    /// The step that sent it; 0 if it was in flight at the start.
    pub step: usize,
}

impl PendingMessage {
    fn is_on(&self, from: Node, to: Node, connection: Connection, kind: Kind) -> bool {
        self.envelope.from == from
            && self.envelope.to == to
            && self.connection == connection
            && self.kind() == kind
    }

    fn kind(&self) -> Kind {
        Kind::of(&self.envelope.message)
    }
}

/// What a step receives.
pub(crate) enum Delivery {
    Nothing,
    Message(PendingMessage),
    /// Metadata records; the number is the step that published the latest of them.
    Metadata(usize),
}

/// The metadata records that brokers have yet to apply, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Unapplied(Vec<UnappliedRecord>);

#[derive(Clone, Debug)]
struct UnappliedRecord {
    broker: Node,
    /// The step that published the record.
    published: usize,
}

impl Unapplied {
    pub fn count(&self, broker: Node) -> usize {
        self.0.iter().filter(|record| record.broker == broker).count()
    }

    /// Applies a step. If a broker applies metadata in it, returns the step that published the
    /// newest applied record.
    pub(crate) fn advance(&mut self, step: &Step) -> Option<usize> {
        let mut newest = None;
        if let Action::ApplyMetadata { broker, records } = step.action {
            for _ in 0..records {
                if let Some(index) = self.0.iter().position(|record| record.broker == broker) {
                    newest = Some(self.0.remove(index).published);
                }
            }
        }

        // A broker that exits loses its queue.
        self.0.retain(|record| Some(record.broker) != exiting_broker(step.action));
        // Only these brokers may apply the step's record separately. The others get it together
        // with the next one, so it needs no entry for them.
        for &broker in &step.published_to {
            self.0.push(UnappliedRecord { broker, published: step.step });
        }
        newest
    }
}

/// Returns the broker whose process exits in this action.
fn exiting_broker(action: Action) -> Option<Node> {
    match action {
        Action::Crash { broker } | Action::PowerLoss { broker, .. } | Action::Stop { broker } => {
            Some(broker)
        }
        _ => None,
    }
}

/// The messages and metadata records in flight.
pub(crate) struct InFlight {
    /// The undelivered messages, oldest first.
    pub messages: Vec<PendingMessage>,
    records: Unapplied,
    /// The brokers that are not running.
    down: BTreeSet<Node>,
}

impl InFlight {
    pub fn at_start(trace: &Trace) -> Self {
        let sent = trace.start.in_flight.iter().cloned();
        let messages =
            sent.map(|envelope| PendingMessage { envelope, connection: Connection::Open, step: 0 });
        Self { messages: messages.collect(), records: Unapplied::default(), down: BTreeSet::new() }
    }

    /// Applies a step and returns what it receives.
    pub fn advance(&mut self, step: &Step) -> Delivery {
        // A step receives either metadata records or one message, or nothing.
        let received = match self.records.advance(step) {
            Some(published) => Delivery::Metadata(published),
            None => self.take_delivered(step.action),
        };

        // The trace does not list what an exit or a reset does to the messages, so work that out.
        if let Some(broker) = exiting_broker(step.action) {
            self.disconnect(broker);
        }
        if let Action::Reset { one, other } = step.action {
            self.reset(one, other);
        }
        for (&node, view) in &step.brokers {
            if view.life == ProcessState::Up {
                self.down.remove(&node);
            } else {
                self.down.insert(node);
            }
        }

        // The response to a request from a broken connection is lost.
        let response_lost = match &received {
            Delivery::Message(request) => request.connection == Connection::Broken,
            Delivery::Nothing | Delivery::Metadata(_) => false,
        };
        for envelope in &step.sent {
            let kind = Kind::of(&envelope.message);
            // A message to a broker that is down is lost. A fetch is the exception, because it is
            // retried until its receiver is back.
            let reaches = kind == Kind::Fetch || !self.down.contains(&envelope.to);
            let is_lost = response_lost && !kind.is_request();
            // The model delivers a fetch response within the step that sends it, if its only effect
            // is the next fetch. `step.idle` names the follower that received such a response.
            let is_delivered = step.idle == Some(envelope.to);
            if reaches && !is_lost && !is_delivered {
                self.messages.push(PendingMessage {
                    envelope: envelope.clone(),
                    connection: Connection::Open,
                    step: step.step,
                });
            }
        }

        // The model drops stale messages, which their receivers would ignore.
        for discarded in &step.discarded {
            self.discard(discarded);
        }
        received
    }

    /// Removes the message that an action delivers, if any.
    fn take_delivered(&mut self, action: Action) -> Delivery {
        let (to, channel) = route(action);
        let Some((from, connection, kind)) = channel else { return Delivery::Nothing };
        match self.messages.iter().position(|sent| sent.is_on(from, to, connection, kind)) {
            Some(index) => Delivery::Message(self.messages.remove(index)),
            None => Delivery::Nothing,
        }
    }

    /// Handles a broker's exit. Its requests to live nodes may still be delivered. Messages to it
    /// are lost, except fetches, which are retried.
    fn disconnect(&mut self, broker: Node) {
        let down = &self.down;
        self.messages.retain_mut(|sent| {
            let open = sent.connection == Connection::Open;
            if sent.envelope.from == broker && open && sent.kind().is_request() {
                sent.connection = Connection::Broken;
                return !down.contains(&sent.envelope.to);
            }
            sent.envelope.to != broker || (open && sent.kind() == Kind::Fetch)
        });
    }

    /// Handles a connection reset: responses are lost, but requests may still be delivered.
    fn reset(&mut self, one: Node, other: Node) {
        self.messages.retain_mut(|sent| {
            let Envelope { from, to, .. } = sent.envelope;
            let between = (from, to) == (one, other) || (to, from) == (one, other);
            if !between || sent.connection == Connection::Broken {
                return true;
            }
            sent.connection = Connection::Broken;
            sent.kind().is_request()
        });
    }

    fn discard(&mut self, discarded: &DiscardedMessage) {
        let matches = |sent: &PendingMessage| {
            sent.connection == discarded.connection && sent.envelope == discarded.envelope
        };
        if let Some(index) = self.messages.iter().position(matches) {
            self.messages.remove(index);
        }
    }
}

/// The message that an action delivers in this scene, if it delivers one.
pub(crate) fn delivered(scene: &Scene, action: Action) -> Option<&Envelope> {
    let (to, channel) = route(action);
    let (from, connection, kind) = channel?;

    let on_connection = scene.in_flight.iter().filter(|(sent_on, _)| *sent_on == connection);
    let between = on_connection.filter(|(_, sent)| sent.from == from && sent.to == to);
    between.map(|(_, sent)| sent).find(|sent| Kind::of(&sent.message) == kind)
}

/// Returns the node at which a step happens.
pub fn node_of(action: Action) -> Node {
    let (node, _) = route(action);
    node
}

/// Returns the node at which a step happens, and the channel it receives from, if any. A channel is
/// given by its sender, the state of its connection, and its kind of message.
fn route(action: Action) -> (Node, Option<(Node, Connection, Kind)>) {
    match action {
        Action::DeliverFetch { from, to, connection } => {
            (to, Some((from, connection, Kind::Fetch)))
        }
        Action::DeliverFetchAnswer { from, to } => {
            (to, Some((from, Connection::Open, Kind::FetchAnswer)))
        }
        Action::DeliverAlterPartition { from, connection } => {
            (CONTROLLER, Some((from, connection, Kind::AlterPartition)))
        }
        Action::AskOldController { from } => {
            (CONTROLLER, Some((from, Connection::Open, Kind::AlterPartition)))
        }
        Action::DeliverAlterPartitionAnswer { to } => {
            (to, Some((CONTROLLER, Connection::Open, Kind::AlterPartitionAnswer)))
        }
        Action::Produce { broker, .. }
        | Action::Send { broker, .. }
        | Action::Verdict { broker }
        | Action::ApplyMetadata { broker, .. }
        | Action::LagCheck { broker }
        | Action::Crash { broker }
        | Action::PowerLoss { broker, .. }
        | Action::Restart { broker }
        | Action::Stop { broker }
        | Action::Resend { broker }
        | Action::TimeOut { broker }
        | Action::Truncate { broker }
        | Action::Tick { broker }
        | Action::Reset { other: broker, .. }
        | Action::DeleteRecords { broker, .. }
        | Action::Flush { broker }
        | Action::Checkpoint { broker } => (broker, None),
        Action::Fence { .. }
        | Action::Unfence { .. }
        | Action::Move { .. }
        | Action::FenceRunning { .. }
        | Action::ShutDown { .. }
        | Action::ChangeMinIsr { .. }
        | Action::ClockJump
        | Action::ClockSetback
        | Action::ControllerFailover
        | Action::StepDown
        | Action::Reassign { .. }
        | Action::ElectByLogs
        | Action::ForceElection { .. }
        | Action::CompleteReassignment
        | Action::AlterDisk { .. }
        | Action::Object { .. }
        | Action::ReportRecords { .. }
        | Action::BeginEpoch { .. }
        | Action::Snapshot { .. }
        | Action::RollBack { .. } => (CONTROLLER, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::committed;
    use klog_trace::Message;

    #[test]
    fn every_delivery_reads_a_message_that_was_sent() {
        for (name, trace) in committed() {
            let mut in_flight = InFlight::at_start(&trace);
            for step in &trace.steps {
                let context = format!("{name}, step {}: {}", step.step, step.action);
                let reads = is_delivery(step.action);
                match in_flight.advance(step) {
                    Delivery::Nothing => assert!(!reads, "{context} finds nothing"),
                    Delivery::Metadata(published) => assert!(published < step.step, "{context}"),
                    Delivery::Message(sent) => check_responses(&sent, step, &context),
                }
            }
        }
    }

    fn is_delivery(action: Action) -> bool {
        matches!(action, Action::ApplyMetadata { .. }) || route(action).1.is_some()
    }

    /// Checks that a delivery was matched with the right request, using the fields that the
    /// response echoes.
    fn check_responses(read: &PendingMessage, step: &Step, context: &str) {
        for sent in &step.sent {
            match (&*read.envelope.message, &*sent.message) {
                (
                    Message::Fetch { epoch, offset, .. },
                    Message::FetchAnswer { of_epoch, of_offset, .. },
                ) => assert_eq!((epoch, offset), (of_epoch, of_offset), "{context}"),
                (Message::EpochEnd { epoch, .. }, Message::EpochEndAnswer { of_epoch, .. }) => {
                    assert_eq!(epoch, of_epoch, "{context}");
                }
                (
                    Message::AlterPartition { leader_epoch, partition_epoch, .. },
                    Message::AlterPartitionAnswer { of_leader_epoch, of_partition_epoch, .. },
                ) => assert_eq!(
                    (leader_epoch, partition_epoch),
                    (of_leader_epoch, of_partition_epoch),
                    "{context}"
                ),
                _ => {}
            }
        }
    }

    #[test]
    fn discarded_messages_were_in_flight() {
        for (name, trace) in committed() {
            let mut in_flight = InFlight::at_start(&trace);
            for step in &trace.steps {
                let mut without_discards = step.clone();
                without_discards.discarded.clear();
                in_flight.advance(&without_discards);
                for discarded in &step.discarded {
                    let before = in_flight.messages.len();
                    in_flight.discard(discarded);
                    assert_eq!(
                        in_flight.messages.len() + 1,
                        before,
                        "{name}, step {}: {discarded:?}",
                        step.step
                    );
                }
            }
        }
    }
}
