//! The operations of the symbolic search on the network's queues. Every delivery begins here.
//!
//! A [`Line`] has a broker's unapplied metadata records, its AlterPartition traffic, or the fetches
//! to it with their responses. It holds several FIFO *channels*, one for each sender, receiver,
//! connection and kind of message.

use klog_model::node::{Event, LastImage};
use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::bounds::Interleaving;
use klog_trace::message::Kind;
use klog_trace::{Action, Envelope};

use super::broker::AtBroker;
use super::controller::{AtController, Brokers, take};
use super::parts::{Item, Local, Next, Op, Parts};
use crate::diagram::Value;
use crate::system::Renaming;
use crate::system::network::{AfterBreak, InFlight, QueueItem};
use crate::system::state::{State, StateExt as _};
use crate::system::symmetry::{is_quiet, is_rejected};
use crate::system::unread::Accepted;

/// Only a rule that sends without end fills a part with this many items.
const MAX_ITEMS: usize = 64;

/// The message of the panic at [`MAX_ITEMS`].
pub const OVERFLOW: &str = "a queue grows without bound";

/// The queues of one part. A request and its response are on the same line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Line {
    Records(Node),
    Proposals(Node),
    FetchesTo(Node),
}

impl Line {
    pub fn of(item: &QueueItem) -> Self {
        let message = match item {
            QueueItem::Record(n, _) | QueueItem::Applied(n, _) => return Self::Records(*n),
            QueueItem::Message(message) => message,
        };
        let Envelope { from, to, .. } = message.envelope;
        match message.kind() {
            Kind::Fetch => Self::FetchesTo(to),
            Kind::FetchAnswer => Self::FetchesTo(from),
            Kind::AlterPartition => Self::Proposals(from),
            Kind::AlterPartitionAnswer => Self::Proposals(to),
        }
    }

    /// The lines of the messages between a node and a broker.
    pub fn between(node: Node, broker: Node) -> Vec<Self> {
        match node {
            CONTROLLER => vec![Self::Proposals(broker)],
            _ => vec![Self::FetchesTo(node), Self::FetchesTo(broker)],
        }
    }

    /// The broker that the line is named after.
    fn owner(self) -> Node {
        let (Self::Records(n) | Self::Proposals(n) | Self::FetchesTo(n)) = self;
        n
    }
}

/// The value of the part.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Queue {
    /// The items of every channel, sorted by channel, and oldest first within each.
    items: Vec<Item>,
    /// Whether it has a fetch on a broken connection, and no other connection can break. Only then
    /// may the fetches that the leader will reject be dropped.
    is_quiet: bool,
}

/// An operation on the queues of one line.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AtQueue {
    /// Begins each delivery.
    Start,
    Push(Item),
    /// Queues a record, unless the broker has one of the same leader epoch.
    PushUnlessKnown(Item),
    Remove(Item),
    /// This broker's process ends, while those others are down.
    Exit(Node, Brokers),
    /// Begins a reset between these nodes, if a message is on an open connection between them.
    ResetIfBusy(Node, Node),
    /// Breaks the connection between these nodes.
    Reset(Node, Node),
    /// Drops the stale messages between these two nodes. Each comes with a state that has only the
    /// fields on which staleness depends.
    DropStale([(Node, Local); 2]),
    /// Erases from the records what a response to this leader has overtaken.
    DropOvertaken(Accepted),
    /// Notes that no connection can break any more.
    Quieten,
    /// Drops the fetches that this leader will ignore.
    DropIgnored(Local),
    /// Applies symmetry reduction's renumbering of epochs.
    Rename(Renaming),
    Clear,
}

impl<'a> Parts<'a> {
    /// The value of a line's part in this state.
    pub fn queue_in(&mut self, state: &State<'_>, line: Line, by: Renaming) -> Value {
        let flights = state.in_flight().iter().filter(|flight| Line::of(flight.message()) == line);
        let items = flights.map(|flight| self.renamed(flight.number(), by)).collect();
        let is_quiet = self.partition.up_to_symmetry
            && matches!(line, Line::FetchesTo(_))
            && is_quiet(state.controller(), state.budgets());
        self.number_queue(Queue { items, is_quiet })
    }

    /// Returns the operation that queues an item.
    pub fn push(&self, item: QueueItem) -> Op {
        Op::Queue(Line::of(&item), AtQueue::Push(self.space.intern_message(item)))
    }

    /// Applies an operation. Returns each value that the part can have afterwards, with the
    /// operations that then remain of the step.
    pub fn at_queue(&mut self, line: Line, value: Value, op: AtQueue) -> Vec<Next> {
        let mut queue = self.queues.get(value).clone();
        let mut ops = Vec::new();
        match op {
            // Steps that begin here: a broker applies metadata, or a message is delivered.
            AtQueue::Start if matches!(line, Line::Records(_)) => return self.read(line, &queue),
            AtQueue::Start => return self.deliveries(line, &queue),
            AtQueue::Push(item) => queue.items.push(item),
            AtQueue::PushUnlessKnown(item) => {
                // With no record queued, only the broker knows whether it has that epoch.
                if self.unread(&queue) == 0 {
                    ops.push(Op::Broker(line.owner(), AtBroker::WantRecord(item)));
                }
            }
            AtQueue::Remove(item) => queue.items.retain(|other| *other != item),
            AtQueue::Exit(n, down) => self.exit(&mut queue, n, down),
            AtQueue::ResetIfBusy(one, other) => {
                // This only tests, on the copy, whether the reset would affect a message. The part
                // keeps its value until the controller has charged the budget, and sends `Reset`.
                if !self.break_connections(&mut queue, |message| message.after_reset(one, other)) {
                    return Vec::new();
                }
                return vec![(value, vec![take(Action::Reset { one, other })])];
            }
            AtQueue::Reset(one, other) => ops = self.reset(line, &mut queue, one, other),
            AtQueue::DropStale(ends) => {
                // A message is stale if, say, both ends have left its epoch. Removing it may leave
                // only fetches that the leader will reject in its channel, so check those next.
                let [(one, _), (other, _)] = ends;
                let state = self.state_with(&ends);
                let length_before = queue.items.len();
                queue.items.retain(|item| {
                    let message = self.message(*item);
                    let is_dropped =
                        message.is_between(one, other) && self.partition.is_stale(&state, message);
                    !is_dropped
                });
                if queue.items.len() < length_before {
                    ops.extend(self.check_ignored_fetches(line, &queue));
                }
            }
            AtQueue::DropOvertaken(leader) => {
                // An AlterPartition response has told the leader of a newer ISR than some of its
                // queued records have. `overtake` blanks or drops those.
                let mut records =
                    queue.items.drain(..).map(|item| self.item(item).clone()).collect();
                self.partition.overtake(&leader, &mut records);
                queue.items.extend(records.into_iter().map(|item| self.space.intern_message(item)));
            }
            AtQueue::Quieten => {
                queue.is_quiet = true;
                ops.extend(self.check_ignored_fetches(line, &queue));
            }
            AtQueue::DropIgnored(_) if !queue.is_quiet => {}
            AtQueue::DropIgnored(leader) => {
                // A channel is dropped only if the leader will reject every fetch in it.
                let leader = self.local(line.owner(), leader);
                let is_ignored = |item: &Item| is_rejected(self.item(*item), |_| leader);
                let kept = self.channels(&queue).filter(|channel| !channel.iter().all(is_ignored));
                queue.items = kept.flatten().copied().collect();
            }
            AtQueue::Rename(by) => {
                for item in &mut queue.items {
                    *item = self.renamed(*item, by);
                }
            }
            AtQueue::Clear => queue.items.clear(),
        }
        vec![(self.number_queue(queue), ops)]
    }

    /// Hands a broker each batch of metadata records that it may apply. A record is a whole image,
    /// so only the newest of a batch is delivered.
    fn read(&mut self, line: Line, queue: &Queue) -> Vec<Next> {
        let read = |records: u8| {
            let mut remaining = queue.clone();
            let newest =
                remaining.items.drain(..usize::from(records)).next_back().expect("a record");
            let op = if self.partition.applies_deltas() {
                self.delta(&mut remaining, newest)
            } else {
                AtBroker::Deliver(newest)
            };
            (remaining, vec![Op::Broker(line.owner(), op)])
        };
        let batches: Vec<_> = self.partition.batches(self.unread(queue)).map(read).collect();
        batches.into_iter().map(|(remaining, ops)| (self.number_queue(remaining), ops)).collect()
    }

    fn unread(&self, queue: &Queue) -> usize {
        queue.items.iter().filter(|item| matches!(self.item(**item), QueueItem::Record(..))).count()
    }

    /// Returns the operation that hands a broker a record with the image that it applied last.
    /// Notes the new image in the queue, unless it equals the first.
    fn delta(&self, queue: &mut Queue, record: Item) -> AtBroker {
        let &QueueItem::Record(broker, ref image) = self.item(record) else { unreachable!() };
        let first = self.partition.first_image();
        let now = LastImage::in_image(image);

        let mut before = first;
        if let Some(QueueItem::Applied(_, last)) = queue.items.last().map(|item| self.item(*item)) {
            before = *last;
            queue.items.pop();
        }
        if now != first {
            queue.items.push(self.space.intern_message(QueueItem::Applied(broker, now)));
        }

        let action = Action::ApplyMetadata { broker, records: 1 };
        AtBroker::React(action, CONTROLLER, Event::Delta(before, image.clone()))
    }

    /// Delivers the oldest message of each connection.
    fn deliveries(&mut self, line: Line, queue: &Queue) -> Vec<Next> {
        let lengths: Vec<_> = self.channels(queue).map(<[Item]>::len).collect();
        let mut results = Vec::new();
        let mut head = 0;
        for length in lengths {
            let mut remaining = queue.clone();
            let item = remaining.items.remove(head);
            let mut ops = vec![self.delivery(item, &remaining)];
            if self.is_broken(item) {
                ops.extend(self.check_ignored_fetches(line, &remaining));
            }
            results.push((self.number_queue(remaining), ops));
            head += length;
        }
        results
    }

    /// Returns the operation that hands a message to its receiver. `remaining` stays queued.
    fn delivery(&self, item: Item, remaining: &Queue) -> Op {
        let message = self.message(item);
        let Envelope { from, to, .. } = message.envelope;
        match message.kind() {
            Kind::AlterPartition => Op::Controller(AtController::Deliver(item)),
            // Under bug B08, the leader reads the records again as it sends the response.
            Kind::FetchAnswer if !self.partition.actor.rules.sends_what_was_read() => {
                Op::Broker(from, AtBroker::ReadAgain(item))
            }
            Kind::FetchAnswer | Kind::AlterPartitionAnswer => {
                Op::Broker(to, AtBroker::Deliver(item))
            }
            Kind::Fetch => {
                // A response is delivered at once only if it is the one on its connection.
                let merges = self.partition.bounds.interleaving == Interleaving::Merged;
                let mut earlier = remaining.items.clone();
                earlier.retain(|other| self.message(*other).envelope.to == from);
                // The response to a fetch on a broken connection is lost.
                let responses =
                    if self.is_broken(item) { earlier.len() } else { earlier.len() + 1 };
                let is_alone = merges && responses == 1;
                let earlier = earlier.pop().filter(|_| is_alone);
                Op::Broker(to, AtBroker::Serve { fetch: item, is_alone, earlier })
            }
        }
    }

    /// Applies the end of broker `n`'s process: its records are dropped, and its connections break.
    fn exit(&self, queue: &mut Queue, n: Node, down: Brokers) {
        queue.items.retain(|item| self.item(*item).message().is_some());
        self.break_connections(queue, |message| message.after_exit(n, |other| !down.has(other)));
        // Under bug B08, a response is read again at its delivery, unless its sender has died.
        if self.partition.actor.rules.sends_what_was_read() {
            return;
        }
        for item in &mut queue.items {
            if let Some(frozen) = self.message(*item).frozen(n) {
                *item = self.space.intern_message(frozen.into());
            }
        }
    }

    /// Breaks the connection between two nodes. Returns the operations that inform the node that
    /// sends the requests on this line.
    fn reset(&self, line: Line, queue: &mut Queue, one: Node, other: Node) -> Vec<Op> {
        let has_waited = self.break_connections(queue, |message| message.after_reset(one, other));
        // Requests go to the controller, or to the leader that owns the line. That is the node from
        // which the requester is disconnected.
        let from = if one == CONTROLLER { CONTROLLER } else { line.owner() };
        let requester = if from == one { other } else { one };

        let mut ops = vec![Op::Broker(requester, AtBroker::DropStale)];
        if has_waited || self.partition.actor.rules.fetches_when_fenced() {
            let action = Action::Reset { one, other };
            let event = Event::Disconnected { from };
            ops.push(Op::Broker(requester, AtBroker::React(action, requester, event)));
        }
        ops
    }

    /// Breaks connections, and returns whether a message was on one.
    fn break_connections(
        &self,
        queue: &mut Queue,
        after_break: impl Fn(&InFlight) -> AfterBreak,
    ) -> bool {
        let is_cut = |item: &mut Item| after_break(self.message(*item)) != AfterBreak::Kept;
        let cut: Vec<_> =
            queue.items.extract_if(.., is_cut).map(|item| self.message(item)).collect();
        for orphan in cut.iter().filter(|message| after_break(message) == AfterBreak::Orphaned) {
            queue.items.push(self.space.intern_message(orphan.broken().into()));
        }
        !cut.is_empty()
    }

    /// Asks the leader which fetches it will ignore, if some may be dropped.
    fn check_ignored_fetches(&self, line: Line, queue: &Queue) -> Option<Op> {
        let may_drop = queue.is_quiet && queue.items.iter().any(|item| self.is_broken(*item));
        may_drop.then(|| Op::Broker(line.owner(), AtBroker::DropRejectedFetches))
    }

    /// Queues drain, except for proposals, which only the top part takes.
    pub fn rank_of_queue(&self, value: Value) -> u32 {
        let items = &self.queues.get(value).items;
        let kinds = items.iter().filter_map(|item| Some(self.item(*item).message()?.kind()));
        let proposals = kinds.filter(|kind| *kind == Kind::AlterPartition).count();
        (MAX_ITEMS + 2 * proposals - items.len()) as u32
    }

    /// Brings a queue into its canonical form, and returns its number.
    fn number_queue(&mut self, mut queue: Queue) -> Value {
        assert!(queue.items.len() < MAX_ITEMS, "{OVERFLOW}");
        queue.items.sort_by_key(|item| self.item(*item).queue());
        queue.is_quiet = queue.is_quiet && queue.items.iter().any(|item| self.is_broken(*item));
        self.queues.number(queue)
    }

    /// Splits the items into the network's FIFO queues.
    fn channels<'q>(&self, queue: &'q Queue) -> impl Iterator<Item = &'q [Item]> {
        queue.items.chunk_by(|one, next| self.item(*one).queue() == self.item(*next).queue())
    }

    fn renamed(&self, item: Item, by: Renaming) -> Item {
        if by == Renaming::default() {
            return item;
        }
        self.space.intern_message(by.item(self.item(item)))
    }

    pub fn message(&self, item: Item) -> &'a InFlight {
        self.item(item).message().expect("the line has only messages")
    }

    pub fn is_broken(&self, item: Item) -> bool {
        self.message(item).connection == Connection::Broken
    }
}
