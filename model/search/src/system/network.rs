//! The network: FIFO queues of messages in flight and of unapplied metadata records.
//!
//! There is one message queue per sender, receiver and message kind, and one record queue per
//! broker.
//!
//! All queues of a state form one list of interned items, sorted by each queue's numeric key. A
//! request on a *broken* connection is an *orphan*: it may still arrive, but its response is lost.

use std::sync::Arc;

use klog_model::node::LastImage;
use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::message::Kind;
use klog_trace::{Action, BrokerView, Envelope, Image, Message};
use levelwise::system::{self, State, Step, System};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InFlight {
    /// Whether its connection is still open, so that a response would reach the sender.
    pub connection: Connection,
    /// Under bug B08, a fetch response's records are read again from the sender's log at delivery.
    /// This flag prevents that second read. It is set when the sender dies, and only under that
    /// bug.
    pub is_out: bool,
    /// The message with its sender and receiver, as in traces.
    #[serde(deserialize_with = "klog_trace::json::parse")]
    pub envelope: Envelope,
}

/// An element of one of the network's queues.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum QueueItem {
    /// A message between nodes.
    Message(InFlight),
    /// A metadata record that this broker has not applied.
    Record(Node, #[serde(deserialize_with = "klog_trace::json::parse")] Arc<Image>),
    /// The last metadata image that this broker applied. The item is present only if a rule depends
    /// on that image, and the image differs from the initial one.
    Applied(Node, LastImage),
}

/// What becomes of a message when connections break.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterBreak {
    Kept,
    Lost,
    /// The request may still arrive, but its response will be lost.
    Orphaned,
}

/// What the network needs of a queued item.
pub trait Queued: From<InFlight> + 'static {
    /// Returns the message, if the item is one.
    fn message(&self) -> Option<&InFlight>;
}

/// A queued item, with its interned number and its queue's key.
pub type Flight<'a, Item = QueueItem> = system::MessageRef<'a, Item>;

/// A system that has this network.
pub trait Networked: System<Message: Queued> {}

impl<S: System<Message: Queued>> Networked for S {}

impl InFlight {
    /// A message on an open connection.
    pub fn open(from: Node, to: Node, message: Arc<Message>) -> Self {
        let envelope = Envelope { from, to, message };
        Self { connection: Connection::Open, is_out: false, envelope }
    }

    /// The message kind, which selects the queue.
    pub fn kind(&self) -> Kind {
        Kind::of(&self.envelope.message)
    }

    /// The same message on a broken connection.
    pub(crate) fn broken(&self) -> Self {
        Self { connection: Connection::Broken, ..self.clone() }
    }

    /// See [`freeze_responses`]. Returns `None` if the message stays as it is.
    pub(crate) fn frozen(&self, broker: Node) -> Option<Self> {
        let is_its_response = self.envelope.from == broker && self.kind() == Kind::FetchAnswer;
        (is_its_response && !self.is_out).then(|| Self { is_out: true, ..self.clone() })
    }

    /// What becomes of the message when this broker's process exits; see [`disconnect`].
    pub(crate) fn after_exit(&self, broker: Node, reaches: impl Fn(Node) -> bool) -> AfterBreak {
        let Envelope { from, to, .. } = self.envelope;
        let is_open = self.connection == Connection::Open;
        // The broker's own request has left already. It can still arrive if its receiver runs.
        if from == broker && is_open && self.kind().is_request() {
            return if reaches(to) { AfterBreak::Orphaned } else { AfterBreak::Lost };
        }
        // A message to the broker is lost, except for a fetch: the follower keeps retrying it, so
        // it stays in its queue until the broker is back.
        let is_retried = is_open && self.kind() == Kind::Fetch;
        if to != broker || is_retried { AfterBreak::Kept } else { AfterBreak::Lost }
    }

    /// What becomes of the message when two nodes lose their connections; see [`reset`].
    pub(crate) fn after_reset(&self, one: Node, other: Node) -> AfterBreak {
        if self.connection != Connection::Open || !self.is_between(one, other) {
            return AfterBreak::Kept;
        }
        if self.kind().is_request() { AfterBreak::Orphaned } else { AfterBreak::Lost }
    }

    pub(crate) fn is_between(&self, one: Node, other: Node) -> bool {
        let Envelope { from, to, .. } = self.envelope;
        (from, to) == (one, other) || (to, from) == (one, other)
    }

    /// See [`read_again`]. Returns `None` if the message stays as it is.
    pub(crate) fn reread<'b>(&self, broker: impl Fn(Node) -> &'b BrokerView) -> Option<Self> {
        let Envelope { from, to, ref message } = self.envelope;
        let mut response = Message::clone(message);
        let Message::FetchAnswer { of_offset, records, .. } = &mut response else { return None };
        // The sender's log may have been truncated and rewritten since it built the response. The
        // follower then gets whatever is at those offsets now.
        let sender = broker(from);
        if records.is_empty() || self.is_out || *of_offset < sender.log_start {
            return None;
        }

        let now = sender.log.iter().skip((*of_offset).into());
        *records = now.take(records.len()).copied().collect();
        Some(Self::open(from, to, response.into()))
    }

    fn channel(&self) -> u64 {
        channel(self.envelope.from, self.envelope.to, self.connection, self.kind())
    }
}

/// Cache keys for the rewrites of a queued item. Symmetry reduction uses those from `RENAMED` on.
const BROKEN: u64 = 0;
const FROZEN: u64 = 1;
pub(super) const READ: u64 = 2;
pub(super) const RENAMED: u64 = 3;

/// The queue key of a connection. Messages are sorted by it.
fn channel(from: Node, to: Node, connection: Connection, kind: Kind) -> u64 {
    u64::from_be_bytes([0, 0, 0, 0, from, to, connection as u8, kind as u8])
}

/// Whether this is the queue key of a broken connection.
#[inline]
pub(super) fn is_broken(queue: u64) -> bool {
    let [.., connection, _kind] = queue.to_be_bytes();
    connection == Connection::Broken as u8
}

/// The queue key of a broker's metadata records. These queues sort by broker, after all messages.
pub(crate) fn records_of(broker: Node) -> u64 {
    u64::from_be_bytes([0, 0, 0, 1, 0, 0, 0, broker])
}

/// The queue key of a broker's [`QueueItem::Applied`]. It sorts after all metadata records.
fn applied_by(broker: Node) -> u64 {
    u64::from_be_bytes([0, 0, 0, 2, 0, 0, 0, broker])
}

/// A dummy node id that stands for the receiver of the [`QueueItem::Applied`] queue.
pub(crate) const APPLIED: Node = 7;

/// Returns the sender and receiver of a queue. For a broker's metadata records, both are that
/// broker.
#[inline]
pub(crate) fn ends(queue: u64) -> (Node, Node) {
    let [.., section, from, to, _, broker] = queue.to_be_bytes();

    // The section is 0 for messages, 1 for metadata records, and 2 for applied images.
    let sender = if section == 0 { from } else { broker };
    let receiver = [to, broker, APPLIED][usize::from(section)];
    (sender, receiver)
}

impl QueueItem {
    /// The key of the item's queue.
    pub fn queue(&self) -> u64 {
        match self {
            Self::Message(message) => message.channel(),
            Self::Record(broker, _) => records_of(*broker),
            Self::Applied(broker, _) => applied_by(*broker),
        }
    }

    /// Returns the message, if the item is one.
    pub fn message(&self) -> Option<&InFlight> {
        match self {
            Self::Message(message) => Some(message),
            Self::Record(..) | Self::Applied(..) => None,
        }
    }
}

impl From<InFlight> for QueueItem {
    fn from(message: InFlight) -> Self {
        Self::Message(message)
    }
}

impl Queued for QueueItem {
    #[inline]
    fn message(&self) -> Option<&InFlight> {
        self.message()
    }
}

/// Every message in flight, ordered by connection, then oldest first.
pub fn messages<'a, S: Networked>(state: &State<'a, S>) -> impl Iterator<Item = &'a InFlight> {
    state.in_flight().iter().filter_map(|flight| flight.message().message())
}

/// The oldest message of each connection.
pub fn heads<'a, S: Networked>(state: &State<'a, S>) -> impl Iterator<Item = &'a InFlight> {
    let flights = state.in_flight();
    let is_head = |index: usize| index == 0 || flights[index - 1].key() != flights[index].key();
    let heads = flights.iter().enumerate().filter(move |(index, _)| is_head(*index));
    heads.filter_map(|(_, flight)| flight.message().message())
}

/// The message that this action delivers, if any.
pub fn delivered<'a, S: Networked>(state: &State<'a, S>, action: Action) -> Option<&'a InFlight> {
    delivered_item(state, action)?.message().message()
}

/// The message that this action delivers, or the newest metadata record that it applies.
#[inline]
pub(super) fn delivered_item<'a, S: Networked>(
    state: &State<'a, S>,
    action: Action,
) -> Option<Flight<'a, S::Message>> {
    let open = Connection::Open;
    let queue = match action {
        Action::DeliverFetch { from, to, connection } => channel(from, to, connection, Kind::Fetch),
        Action::DeliverFetchAnswer { from, to } => channel(from, to, open, Kind::FetchAnswer),
        Action::DeliverAlterPartition { from, connection } => {
            channel(from, CONTROLLER, connection, Kind::AlterPartition)
        }
        Action::AskOldController { from } => channel(from, CONTROLLER, open, Kind::AlterPartition),
        Action::DeliverAlterPartitionAnswer { to } => {
            channel(CONTROLLER, to, open, Kind::AlterPartitionAnswer)
        }
        Action::ApplyMetadata { broker, records } => {
            return unread(state, broker).nth(usize::from(records).checked_sub(1)?);
        }
        _ => return None,
    };
    state.in_flight().iter().copied().find(|flight| flight.key() == queue)
}

/// Removes and returns the oldest message of a connection.
pub fn take<'a, S: Networked>(
    step: &mut Step<'_, 'a, S>,
    from: Node,
    to: Node,
    connection: Connection,
    kind: Kind,
) -> Option<Flight<'a, S::Message>> {
    let channel = channel(from, to, connection, kind);
    let index = step.state.in_flight().iter().position(|flight| flight.key() == channel)?;
    Some(step.remove(index))
}

/// Removes the selected items, and returns their interned numbers.
pub fn take_all<S: Networked>(
    step: &mut Step<'_, '_, S>,
    selected: impl Fn(&State<'_, S>, Flight<'_, S::Message>) -> bool,
) -> SmallVec<u32, 4> {
    let flights = step.state.in_flight().iter().enumerate();
    let chosen = flights.filter(|(_, flight)| selected(step.state, **flight));
    let indices: SmallVec<usize, 4> = chosen.map(|(index, _)| index).collect();

    // Each removal moves the later items up by one.
    let indices = indices.into_iter().enumerate().map(|(removed, index)| index - removed);
    indices.map(|index| step.remove(index).number()).collect()
}

/// Re-reads the records of a fetch response from the sender's current log, just before delivery
/// (bug B08). The response is unchanged if its sender has died since. It is also unchanged if the
/// log start has moved past its offset, because deleted records are still in the segment file.
pub fn read_again<'a, 'b, S: Networked>(
    step: &mut Step<'_, 'a, S>,
    flight: Flight<'a, S::Message>,
    broker: impl Fn(Node) -> &'b BrokerView,
) -> Flight<'a, S::Message> {
    let Some(in_flight) = flight.message().message() else { return flight };
    let Some(response) = in_flight.reread(broker) else { return flight };

    // Sending the response and removing it again turns it into a `Flight`.
    let sent = step.intern_message(response.into());
    step.send(sent);
    let index = step.state.in_flight().iter().rposition(|flight| flight.number() == sent);
    step.remove(index.expect("it was put there"))
}

/// Marks a dying broker's responses as sent, so that its next incarnation cannot alter them
/// (bug B08).
pub fn freeze_responses<S: Networked>(step: &mut Step<'_, '_, S>, broker: Node) {
    let frozen = |item: &S::Message| item.message()?.frozen(broker);
    let changes = |flight: Flight<'_, S::Message>| frozen(flight.message()).is_some();
    replace_all(step, FROZEN, changes, |item| frozen(item).expect("it was selected").into());
}

/// Replaces each selected item with `make(item)`, at the back of its queue. The result is memoized
/// by item and `tag`.
pub fn replace_all<S: Networked>(
    step: &mut Step<'_, '_, S>,
    tag: u64,
    selected: impl Fn(Flight<'_, S::Message>) -> bool,
    make: impl Fn(&S::Message) -> S::Message,
) {
    let mut taken = SmallVec::<u32, 8>::new();
    step.retain(|flight| {
        let removed = selected(flight);
        if removed {
            taken.push(flight.number());
        }
        !removed
    });

    for number in taken {
        let replacement = step.map_message(number, tag, &make);
        step.send(replacement);
    }
}

/// Breaks the connections of a broker whose process has exited.
///
/// Messages to the broker are dropped, except fetches, which followers keep retrying. The broker's
/// own messages can still be delivered, but any response to them is lost. Its requests to a node
/// that is down (`reaches` returns false) are dropped.
pub fn disconnect<S: Networked>(
    step: &mut Step<'_, '_, S>,
    broker: Node,
    reaches: impl Fn(Node) -> bool,
) {
    step.retain(|flight| flight.key() != records_of(broker) && flight.key() != applied_by(broker));
    break_connections(step, |message| message.after_exit(broker, &reaches));
}

/// Breaks the connections between two running nodes. Undelivered responses are lost. A request may
/// still be handled at any later time, but its response is lost.
pub fn reset<S: Networked>(step: &mut Step<'_, '_, S>, one: Node, other: Node) {
    break_connections(step, |message| message.after_reset(one, other));
}

/// Whether a message is in flight on an open connection between two nodes.
pub fn is_busy<S: Networked>(state: &State<'_, S>, one: Node, other: Node) -> bool {
    messages(state).any(|message| message.after_reset(one, other) != AfterBreak::Kept)
}

/// Whether a fetch of this follower, or its response, is in flight.
pub(crate) fn is_fetching<S: Networked>(
    state: &State<'_, S>,
    follower: Node,
    leader: Node,
) -> bool {
    let requests = channel(follower, leader, Connection::Open, Kind::Fetch);
    let responses = channel(leader, follower, Connection::Open, Kind::FetchAnswer);
    state.in_flight().iter().any(|flight| flight.key() == requests || flight.key() == responses)
}

/// Moves orphans to the broken connection's queue, behind those of earlier incarnations.
fn break_connections<S: Networked>(
    step: &mut Step<'_, '_, S>,
    after_break: impl Fn(&InFlight) -> AfterBreak,
) {
    let mut orphaned = Vec::new();
    step.retain(|flight| {
        let Some(message) = flight.message().message() else { return true };
        let outcome = after_break(message);
        if outcome == AfterBreak::Orphaned {
            orphaned.push(flight.number());
        }
        outcome == AfterBreak::Kept
    });

    for number in orphaned {
        let broken = step.map_message(number, BROKEN, |item| {
            item.message().expect("only messages have a connection").broken().into()
        });
        step.send(broken);
    }
}

/// The metadata records that this broker has not applied, oldest first.
pub fn unread<'a, S: Networked>(
    state: &State<'a, S>,
    broker: Node,
) -> impl DoubleEndedIterator<Item = Flight<'a, S::Message>> {
    let queue = records_of(broker);
    state.in_flight().iter().copied().filter(move |flight| flight.key() == queue)
}

/// The image in a metadata record; panics on any other item.
pub fn image_of(record: Flight<'_>) -> &Image {
    match record.message() {
        QueueItem::Record(_, image) => image,
        QueueItem::Message(_) | QueueItem::Applied(..) => unreachable!("not a metadata record"),
    }
}

/// Removes the broker's oldest `records` unread metadata records, and returns the newest of them.
pub fn read<'a, S: Networked>(
    step: &mut Step<'_, 'a, S>,
    broker: Node,
    records: u8,
) -> Option<Flight<'a, S::Message>> {
    let newest = unread(step.state, broker).nth(usize::from(records).checked_sub(1)?)?;
    let mut left = records;
    step.retain(|flight| {
        let removed = left > 0 && flight.key() == newest.key();
        if removed {
            left -= 1;
        }
        !removed
    });
    Some(newest)
}

/// Stores `now` as the broker's last applied image, and returns the previous one.
pub(crate) fn replace_applied<S: System<Message = QueueItem>>(
    step: &mut Step<'_, '_, S>,
    broker: Node,
    at_start: LastImage,
    now: LastImage,
) -> LastImage {
    let index = step.state.in_flight().iter().position(|flight| flight.key() == applied_by(broker));
    let before = match index.map(|index| step.remove(index).message()) {
        Some(QueueItem::Applied(_, before)) => *before,
        _ => at_start,
    };
    if now != at_start {
        let noted = step.intern_message(QueueItem::Applied(broker, now));
        step.send(noted);
    }
    before
}
