//! The simulated network: delivers a message, routes what the receiver sends, publishes metadata.
//!
//! The notice beside an image tells one broker whether a reassignment relies on its flushes. It
//! also has the checks by which the broker notices that a leader has lost records.

use std::sync::Arc;

use klog::node::{ControllerOutput, Direction, Leadership, Outgoing, Peer};
use klog::replica::io::{MetadataImage, Notice};
use klog::types::BrokerId;
use klog::wire::CorrelationId;
use klog_trace::action::{CONTROLLER, Node as Id};
use klog_trace::bounds::Interleaving;
use klog_trace::message::Kind;
use klog_trace::{Connection, Envelope, Message};

use super::broker::{BrokerInput, Process};
use super::running::Running;
use super::sharing::Shared;
use super::{AdapterError, Cluster, StepOutput, Storage, observe};

/// A message between two nodes, both as the encoded frame and in decoded form.
#[derive(Clone, Debug, Hash)]
pub(super) struct WireMessage {
    pub envelope: Envelope,
    pub id: CorrelationId,
    pub frame: Arc<[u8]>,
}

impl WireMessage {
    /// The sender of a request, or the receiver of a response.
    pub fn requester(&self) -> Id {
        let Envelope { from, to, message } = &self.envelope;
        if Kind::of(message).is_request() { *from } else { *to }
    }

    fn frame_id(&self) -> FrameId {
        let Envelope { from, to, message: body } = &self.envelope;
        let request = self.id.0;
        match **body {
            Message::Fetch { broker_epoch: life, .. }
            | Message::AlterPartition { broker_epoch: life, .. } => {
                FrameId { asker: *from, life, request, is_answer: false }
            }
            // A response needs no broker epoch: it reaches only the requesting incarnation.
            _ => FrameId { asker: *to, life: 0, request, is_answer: true },
        }
    }
}

/// A message shared between clusters, with its fingerprint cached.
pub(super) type SharedMessage = Shared<WireMessage>;

/// Identifies a FIFO queue of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Channel {
    pub from: Id,
    pub to: Id,
    /// The connection counts as broken once it was reset or the sender has died.
    pub connection: Connection,
    pub kind: Kind,
}

impl Channel {
    /// The channel on the current connection.
    pub fn open(from: Id, to: Id, kind: Kind) -> Self {
        Self { from, to, connection: Connection::Open, kind }
    }

    pub fn of(envelope: &Envelope, connection: Connection) -> Self {
        Self { from: envelope.from, to: envelope.to, connection, kind: Kind::of(&envelope.message) }
    }
}

/// The request that a node is handling.
#[derive(Clone, Copy)]
pub(super) struct RequestContext<'a> {
    pub request: &'a WireMessage,
    /// On a broken connection the response is lost.
    pub connection: Connection,
}

/// One output of a broker.
#[derive(Clone)]
pub(super) enum Outbound {
    /// An encoded Produce response.
    ToClient(Vec<u8>),
    ToNode(Connection, SharedMessage),
}

/// Identifies a frame in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FrameId {
    /// The node that sent the request.
    pub asker: Id,
    /// The requester's broker epoch; 0 in a response.
    pub life: u8,
    /// The correlation id.
    pub request: i32,
    /// Whether the frame is the response to that request.
    pub is_answer: bool,
}

/// A message in flight, with its position on its channel.
#[derive(Clone, Copy, Debug)]
pub struct InFlightMessage<'a> {
    /// Whether the message's connection is still open.
    pub connection: Connection,
    /// Whether the message is the oldest on its channel, and so the next to be delivered.
    pub is_next: bool,
    /// Distinguishes the message from other messages with the same content.
    pub frame: FrameId,
    /// Sender, receiver and decoded content.
    pub envelope: &'a Envelope,
}

impl<D: Storage> Cluster<D> {
    /// Delivers the oldest message on a channel.
    pub(super) fn deliver(
        &mut self,
        channel: Channel,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        let Channel { from, to, connection, kind } = channel;
        let missing = || {
            let name = kind.name();
            AdapterError::not_enabled(format!("no {name} is in flight from b{from} to b{to}"))
        };
        let message = self.network.pop(channel).ok_or_else(missing)?;
        match kind {
            Kind::Fetch | Kind::FetchAnswer | Kind::AlterPartitionAnswer => {
                self.dispatch(to, BrokerInput::Message(&message, connection), output)
            }
            Kind::AlterPartition => self.deliver_to_controller(&message, connection, output),
        }
    }

    fn deliver_to_controller(
        &mut self,
        message: &WireMessage,
        connection: Connection,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        let sender = BrokerId(message.envelope.from.into());
        self.controller.receive(sender, &message.frame, &mut self.controller_out)?;
        self.route_controller_response(RequestContext { request: message, connection }, output)
    }

    /// Delivers a broker's oldest AlterPartition request to the replaced controller.
    pub(super) fn deliver_to_old_controller(
        &mut self,
        from: Id,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        let missing = || AdapterError::not_enabled("there is no old controller");
        let mut old = self.old_controller.take().ok_or_else(missing)?;

        let connection = Connection::Open;
        let channel = Channel { from, to: CONTROLLER, connection, kind: Kind::AlterPartition };
        let missing =
            || AdapterError::not_enabled(format!("no AlterPartition of b{from} is in flight"));
        let message = self.network.pop(channel).ok_or_else(missing)?;

        old.receive(BrokerId(from.into()), &message.frame, &mut self.controller_out)?;

        // If the request needed a metadata record, the controller has found out that it is
        // replaced.
        if old.leadership() != Leadership::Resigned {
            self.old_controller = Some(old);
        }
        self.route_controller_response(RequestContext { request: &message, connection }, output)
    }

    /// Passes the output of a broker to the clients and the network, in order.
    pub(super) fn route(
        &mut self,
        from: Id,
        sent: Vec<Outbound>,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        for sent in sent {
            match sent {
                Outbound::ToClient(frame) => {
                    output.answers.push(self.clients.on_response(from, &frame)?);
                }
                Outbound::ToNode(connection, message) => self.send(connection, message, output),
            }
        }
        Ok(())
    }

    /// Drops messages to a dead broker and responses on a broken connection. A fetch stays in
    /// flight, because a follower retries it until the leader is back.
    fn send(&mut self, connection: Connection, message: SharedMessage, output: &mut StepOutput) {
        output.sent.push(message.envelope.clone());
        let to = message.envelope.to;
        let is_retried = Kind::of(&message.envelope.message) == Kind::Fetch;
        let arrives = is_retried || to == CONTROLLER || self.is_up(to);
        if arrives && connection == Connection::Open {
            self.network.push(connection, message);
        }
    }

    /// Sends the controller's response to an AlterPartition request.
    fn route_controller_response(
        &mut self,
        context: RequestContext<'_>,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        let mut out = std::mem::take(&mut self.controller_out);
        let index = out.iter().position(|item| matches!(item, ControllerOutput::Send(_)));
        let sent = index.map(|index| out.remove(index));
        self.controller_out = out;
        let Some(ControllerOutput::Send(Outgoing::Frame { bytes, .. })) = sent else {
            return Err(AdapterError::hidden(
                "the controller did not respond to an AlterPartition",
            ));
        };
        self.send(context.connection, decode_response(context, bytes)?, output);
        Ok(())
    }

    /// Queues this step's metadata image for the brokers that `can_apply_alone` selects. The others
    /// get the change with their next image, since each image is complete.
    pub(super) fn publish(&mut self, output: &mut StepOutput) -> Result<(), AdapterError> {
        let out = std::mem::take(&mut self.controller_out);
        let mut image: Option<Arc<MetadataImage>> = None;
        for item in out {
            match item {
                ControllerOutput::Metadata(published) => image = Some(Arc::new(published)),
                other => {
                    return Err(AdapterError::hidden(format!(
                        "the controller also sent {other:?}"
                    )));
                }
            }
        }

        let Some(image) = image else {
            return Ok(());
        };
        for broker in 1..=self.brokers() {
            let notice = self.controller.controller().notice(BrokerId(broker.into()));
            if self.is_up(broker) && self.can_apply_alone(broker, &image, notice) {
                self.broker(broker).unread.push_back((Arc::clone(&image), notice));
                output.published_to.push(broker);
            }
        }
        Ok(())
    }

    /// Whether this image must be queued for the broker. With full interleaving, every image is.
    /// Otherwise the image must be the incarnation's first, start a leader epoch, add or remove the
    /// broker, name the broker as leader, change its checks, or come while a reassignment relies
    /// on it. Skipping the rest saves states (docs/contributing/decisions.md).
    fn can_apply_alone(&self, id: Id, image: &MetadataImage, notice: Notice) -> bool {
        let broker = &self.brokers[usize::from(id) - 1];

        // What the broker will know once it has applied everything that is queued for it. `unread`
        // is that queue, and with an empty queue the replica itself is asked.
        let before = broker.unread.back().map(|(image, _)| image).or(broker.applied.as_ref());
        let was_relied_on = match broker.unread.back() {
            Some((_, notice)) => notice.is_relied_on,
            None => self.running(id).is_ok_and(|node| node.replica().is_relied_on()),
        };
        let checks = match broker.unread.back() {
            Some((_, notice)) => notice.checks,
            None => self.running(id).ok().and_then(|node| node.replica().checks()),
        };

        // `had_records` says that the partition has had committed records, and only an elected
        // broker reads it. From metadata version 4 on, the model therefore queues no image for a
        // follower if nothing else has changed, so the comparison below ignores that field.
        let read_by_follower = |mut checks: klog::replica::io::Checks| {
            if self.rule_set.metadata >= klog_trace::MetadataVersion::V4 {
                checks.had_records = false;
            }
            checks
        };
        let me = BrokerId(id.into());
        let changes_role = |before: &MetadataImage| {
            before.partition.leader_epoch != image.partition.leader_epoch
                || before.partition.replicas.contains(&me) != image.partition.replicas.contains(&me)
        };

        self.interleaving == Interleaving::Full
            || image.partition.leader == Some(me)
            || before.is_none_or(|before| changes_role(before))
            || (self.rule_set.has_safeguards()
                && checks.map(read_by_follower) != notice.checks.map(read_by_follower))
            || was_relied_on
            || notice.is_relied_on
    }

    /// The broker applies its next `records` metadata records as one update.
    pub(super) fn apply_metadata(
        &mut self,
        broker: Id,
        records: u8,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        self.running(broker)?;
        let unread = self.unread(broker);
        if records == 0 || usize::from(records) > unread {
            let what = format!("b{broker} has {unread} metadata records to read");
            return Err(AdapterError::not_enabled(what));
        }
        self.dispatch(broker, BrokerInput::Metadata(records), output)
    }

    /// Every message in flight.
    pub fn in_flight(&self) -> impl Iterator<Item = &Envelope> {
        self.network.messages().map(|message| &message.envelope)
    }

    /// Every message in flight, channel by channel, oldest first.
    pub fn in_flight_messages(&self) -> impl Iterator<Item = InFlightMessage<'_>> {
        self.network.channels().flat_map(|queue| {
            queue.iter().enumerate().map(|(index, (channel, message))| InFlightMessage {
                connection: channel.connection,
                is_next: index == 0,
                frame: message.frame_id(),
                envelope: &message.envelope,
            })
        })
    }

    /// Drops the fetches to a dead broker that their senders would not retry, such as those of a
    /// follower that has since learned of a new leader. The implementation decides which.
    pub fn drop_abandoned_fetches(&mut self, id: Id) -> Result<(), AdapterError> {
        for other in (1..=self.brokers()).filter(|other| *other != id) {
            let channel = Channel::open(other, id, Kind::Fetch);
            let Some(Process::Up(node)) = &self.brokers[usize::from(other) - 1].process else {
                continue;
            };
            if self.network.is_empty(channel) {
                continue;
            }

            // Tell a copy of the follower that its connection broke, and keep the fetches that it
            // repeats.
            let mut retries = self.retries(other, node, id)?;
            for message in self.network.take_all(channel) {
                if let Some(index) = retries.iter().position(|retry| *retry == message.envelope) {
                    retries.remove(index);
                    self.network.push(Connection::Open, message);
                }
            }
        }
        Ok(())
    }

    /// The requests that a broker would resend to `target` after a disconnect.
    fn retries(
        &self,
        me: Id,
        node: &Running<D>,
        target: Id,
    ) -> Result<Vec<Envelope>, AdapterError> {
        let mut copy = node.in_memory()?.node;
        let mut out = Vec::new();
        copy.disconnected(peer(target), self.time.now_ms(), &mut out);

        let mut retries = Vec::new();
        for outgoing in out {
            if let Outgoing::Frame { to, way: Direction::Request, bytes } = outgoing
                && to == peer(target)
            {
                let (_, message) = observe::request(me, &bytes)?;
                retries.push(Envelope { from: me, to: target, message: message.into() });
            }
        }
        Ok(retries)
    }
}

pub(super) fn peer(node: Id) -> Peer {
    if node == CONTROLLER { Peer::Controller } else { Peer::Broker(BrokerId(node.into())) }
}

/// Drains and decodes the output of a broker, in order.
pub(super) fn decode_output(
    from: Id,
    out: &mut Vec<Outgoing>,
    mut context: Option<RequestContext<'_>>,
) -> Result<Vec<Outbound>, AdapterError> {
    let decoded = out.drain(..).map(|outgoing| match outgoing {
        Outgoing::Frame { to: Peer::Client(_), bytes, .. } => Ok(Outbound::ToClient(bytes)),
        Outgoing::Frame { to, way: Direction::Request, bytes } => {
            let (id, message) = observe::request(from, &bytes)?;
            let to = match to {
                Peer::Broker(id) => observe::broker(id)?,
                _ => CONTROLLER,
            };
            let envelope = Envelope { from, to, message: message.into() };
            let request = WireMessage { envelope, id, frame: bytes.into() };
            Ok(Outbound::ToNode(Connection::Open, SharedMessage::new(request)))
        }
        Outgoing::Frame { way: Direction::Response, bytes, .. } => {
            let unsolicited =
                || AdapterError::hidden(format!("b{from} sent an unsolicited response"));
            let context = context.take().ok_or_else(unsolicited)?;
            Ok(Outbound::ToNode(context.connection, decode_response(context, bytes)?))
        }
        Outgoing::Close { .. } => {
            Err(AdapterError::hidden(format!("b{from} closed the connection of an acks=0 produce")))
        }
    });
    decoded.collect()
}

/// Decodes a response frame and addresses it to the requester.
pub(super) fn decode_response(
    context: RequestContext<'_>,
    frame: Vec<u8>,
) -> Result<SharedMessage, AdapterError> {
    let request = context.request;
    let (id, message) = observe::response(&request.envelope.message, &frame)?;
    if id != request.id {
        let expected = request.id;
        let from = request.envelope.to;
        let what = format!("b{from} responded to request {id} while handling request {expected}");
        return Err(AdapterError::hidden(what));
    }
    let envelope =
        Envelope { from: request.envelope.to, to: request.envelope.from, message: message.into() };
    Ok(SharedMessage::new(WireMessage { envelope, id, frame: frame.into() }))
}

/// Every message in flight, sorted by channel, oldest first. A flat list, because it is cloned for
/// every state.
#[derive(Clone, Default)]
pub(super) struct Network(Vec<(Channel, SharedMessage)>);

impl Network {
    pub fn push(&mut self, connection: Connection, message: SharedMessage) {
        let channel = Channel::of(&message.envelope, connection);
        let end = self.0.partition_point(|(queued_on, _)| *queued_on <= channel);
        self.0.insert(end, (channel, message));
    }

    /// Removes the oldest message on this channel.
    pub fn pop(&mut self, channel: Channel) -> Option<SharedMessage> {
        self.remove(channel, |_| true)
    }

    fn remove(
        &mut self,
        channel: Channel,
        matches: impl Fn(&WireMessage) -> bool,
    ) -> Option<SharedMessage> {
        let index = self
            .0
            .iter()
            .position(|(queued_on, message)| *queued_on == channel && matches(message))?;
        let (_, message) = self.0.remove(index);
        Some(message)
    }

    pub fn messages_mut(&mut self) -> impl Iterator<Item = &mut SharedMessage> {
        self.0.iter_mut().map(|(_, message)| message)
    }

    /// The message on this channel, if there is exactly one.
    pub fn only(&self, channel: Channel) -> Option<&SharedMessage> {
        let mut queue = self.0.iter().filter(|(queued_on, _)| *queued_on == channel);
        let (_, first) = queue.next()?;
        queue.next().is_none().then_some(first)
    }

    /// Removes the oldest message on this channel with the given content.
    pub fn take(&mut self, channel: Channel, message: &Message) -> Option<SharedMessage> {
        self.remove(channel, |queued| *queued.envelope.message == *message)
    }

    /// Handles a broker's death. Messages to the broker are dropped, except fetches, which
    /// followers retry. Its own requests move to broken connections, except fetches to a broker
    /// that is down too: those were never sent. Its responses can still be delivered.
    pub fn on_broker_down(&mut self, broker: Id, is_reachable: impl Fn(Id) -> bool) {
        let is_open_fetch = |channel: &Channel| {
            channel.connection == Connection::Open && channel.kind == Kind::Fetch
        };
        self.0.retain(|(channel, _)| {
            let was_never_sent =
                channel.from == broker && is_open_fetch(channel) && !is_reachable(channel.to);
            (channel.to != broker || is_open_fetch(channel)) && !was_never_sent
        });
        self.break_connections(|channel| channel.from == broker && channel.kind.is_request());
    }

    /// Resets the connections between two nodes. Responses are lost. A request may still be
    /// delivered, but its response will be lost.
    pub fn reset(&mut self, one: Id, other: Id) {
        let between = |channel: &Channel| {
            let ends = (channel.from, channel.to);
            ends == (one, other) || ends == (other, one)
        };
        self.0.retain(|(channel, _)| {
            let is_open = channel.connection == Connection::Open;
            !is_open || !between(channel) || channel.kind.is_request()
        });
        self.break_connections(between);
    }

    /// Moves the messages of these open channels to the end of the corresponding broken ones.
    fn break_connections(&mut self, breaks: impl Fn(&Channel) -> bool) {
        let breaks = |(channel, _): &mut (Channel, _)| {
            channel.connection == Connection::Open && breaks(channel)
        };
        let broken: Vec<_> = self.0.extract_if(.., breaks).collect();
        for (_, message) in broken {
            self.push(Connection::Broken, message);
        }
    }

    pub fn take_all(&mut self, channel: Channel) -> Vec<SharedMessage> {
        let queue = self.0.extract_if(.., |(queued_on, _)| *queued_on == channel);
        queue.map(|(_, message)| message).collect()
    }

    pub fn is_empty(&self, channel: Channel) -> bool {
        self.0.iter().all(|(queued_on, _)| *queued_on != channel)
    }

    /// The messages of each non-empty channel.
    pub fn channels(&self) -> impl Iterator<Item = &[(Channel, SharedMessage)]> {
        self.0.chunk_by(|(one, _), (next, _)| one == next)
    }

    /// Every message, channel by channel.
    pub fn messages(&self) -> impl Iterator<Item = &SharedMessage> {
        self.0.iter().map(|(_, message)| message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fetch(from: Id, to: Id, offset: u8) -> SharedMessage {
        let message =
            Message::Fetch { epoch: 0, offset, last_epoch: None, broker_epoch: from, log_start: 0 };
        SharedMessage::new(WireMessage {
            envelope: Envelope { from, to, message: message.into() },
            id: CorrelationId(offset.into()),
            frame: Arc::default(),
        })
    }

    fn response(from: Id, to: Id) -> SharedMessage {
        let message = Message::FetchAnswer {
            of_epoch: 0,
            of_offset: 0,
            error: 0,
            hw: 0,
            log_start: 0,
            records: Vec::new(),
            diverging: None,
        };
        let envelope = Envelope { from, to, message: message.into() };
        SharedMessage::new(WireMessage { envelope, ..WireMessage::clone(&fetch(from, to, 0)) })
    }

    fn fetches(network: &mut Network, from: Id, to: Id, connection: Connection) -> Vec<i32> {
        let channel = Channel::of(&fetch(from, to, 0).envelope, connection);
        std::iter::from_fn(|| network.pop(channel)).map(|m| m.id.0).collect()
    }

    #[test]
    fn a_channel_is_fifo() {
        let mut network = Network::default();
        for offset in 0..3 {
            network.push(Connection::Open, fetch(2, 1, offset));
        }
        assert_eq!(fetches(&mut network, 2, 1, Connection::Open), [0, 1, 2]);
        assert_eq!(fetches(&mut network, 2, 1, Connection::Open).len(), 0);
    }

    #[test]
    fn a_crash_breaks_the_brokers_requests_and_keeps_its_responses() {
        let mut network = Network::default();
        network.push(Connection::Broken, fetch(2, 1, 7));
        network.push(Connection::Open, fetch(2, 1, 8));
        network.push(Connection::Open, response(2, 3));
        network.push(Connection::Open, fetch(3, 2, 9));
        network.on_broker_down(2, |_| true);
        assert_eq!(fetches(&mut network, 2, 1, Connection::Open).len(), 0);
        assert_eq!(fetches(&mut network, 2, 1, Connection::Broken), [7, 8]);
        assert_eq!(fetches(&mut network, 3, 2, Connection::Open), [9], "b3 retries");
        assert_eq!(network.messages().count(), 1, "the dead broker's response");
    }

    #[test]
    fn a_reset_breaks_requests_and_drops_responses_between_two_nodes_only() {
        let mut network = Network::default();
        network.push(Connection::Open, fetch(2, 1, 7));
        network.push(Connection::Open, response(1, 2));
        network.push(Connection::Open, response(2, 3));
        network.push(Connection::Open, fetch(3, 1, 8));
        network.reset(1, 2);
        assert_eq!(fetches(&mut network, 2, 1, Connection::Open).len(), 0);
        assert_eq!(fetches(&mut network, 2, 1, Connection::Broken), [7]);
        assert_eq!(fetches(&mut network, 3, 1, Connection::Open), [8]);
        assert_eq!(network.messages().count(), 1, "b2's response to b3");
    }

    #[test]
    fn a_fetch_is_dropped_when_both_ends_are_down() {
        let mut network = Network::default();
        network.push(Connection::Open, fetch(2, 1, 7));
        network.on_broker_down(1, |_| true);
        network.on_broker_down(2, |id| id != 1);
        assert_eq!(network.messages().count(), 0);
    }

    #[test]
    fn take_removes_only_the_given_message() {
        let mut network = Network::default();
        for offset in 0..3 {
            network.push(Connection::Open, fetch(2, 1, offset));
        }
        let envelope = fetch(2, 1, 1).envelope.clone();
        let channel = Channel::of(&envelope, Connection::Open);
        assert!(network.take(channel, &envelope.message).is_some());
        assert!(network.take(channel, &envelope.message).is_none());
        assert_eq!(fetches(&mut network, 2, 1, Connection::Open), [0, 2]);
    }
}
