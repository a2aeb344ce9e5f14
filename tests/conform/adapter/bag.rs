//! What is in flight: the frames the real code sent, each with what it says.

use std::sync::Arc;

use klog::wire::CorrelationId;
use klog_trace::action::Node as Id;
use klog_trace::message::Kind;
use klog_trace::{Connection, Envelope, Message};

use super::shared::Shared;

/// One frame between two nodes.
#[derive(Clone, Debug, Hash)]
pub struct InFlight {
    /// Its ends, and what the frame says.
    pub envelope: Envelope,
    /// The number by which request and answer find each other.
    pub id: CorrelationId,
    /// The bytes as they were sent.
    pub frame: Arc<[u8]>,
}

impl InFlight {
    /// Who asked, or asked for this answer.
    pub fn asker(&self) -> Id {
        let Envelope { from, to, message } = &self.envelope;
        if Kind::of(message).is_request() { *from } else { *to }
    }
}

/// One line of messages: oldest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Channel {
    /// The sender.
    pub from: Id,
    /// The receiver.
    pub to: Id,
    /// Whether the sender still lives as it did when it sent.
    pub connection: Connection,
    /// What travels on it.
    pub kind: Kind,
}

impl Channel {
    /// The line on which an envelope travels.
    pub fn of(envelope: &Envelope, connection: Connection) -> Self {
        Self { from: envelope.from, to: envelope.to, connection, kind: Kind::of(&envelope.message) }
    }
}

/// A message with its fingerprint, if anybody asked for it. Many clusters have it in flight.
pub(super) type Posted = Shared<InFlight>;

/// Every message in flight, line by line, of each the oldest first. One list: there are as many
/// bags as states.
#[derive(Clone, Default)]
pub struct Bag(Vec<(Channel, Posted)>);

impl Bag {
    /// Sends a message.
    pub fn push(&mut self, connection: Connection, message: Posted) {
        let channel = Channel::of(&message.envelope, connection);
        let end = self.0.partition_point(|(on, _)| *on <= channel);
        self.0.insert(end, (channel, message));
    }

    /// The oldest message on this line.
    pub fn pop(&mut self, channel: Channel) -> Option<Posted> {
        self.remove(channel, |_| true)
    }

    /// Takes out the first message on this line that is the wanted one.
    fn remove(&mut self, channel: Channel, is_it: impl Fn(&InFlight) -> bool) -> Option<Posted> {
        let at = self.0.iter().position(|(on, message)| *on == channel && is_it(message))?;
        Some(self.0.remove(at).1)
    }

    /// The message on this line, if there is exactly one.
    pub fn only(&self, channel: Channel) -> Option<&Posted> {
        let mut line = self.0.iter().filter(|(on, _)| *on == channel);
        let (_, first) = line.next()?;
        line.next().is_none().then_some(first)
    }

    /// Takes out the first message on this line that says `message`.
    pub fn take(&mut self, channel: Channel, message: &Message) -> Option<Posted> {
        self.remove(channel, |m| *m.envelope.message == *message)
    }

    /// The broker died: nobody reads what was sent to it, but who waits for the answer to a fetch
    /// will ask again. Nobody will hear the answer to what it asked, and what it was asking one
    /// that is down too (`reaches` is false) never leaves it. What it answered can still be read.
    pub fn died(&mut self, broker: Id, reaches: impl Fn(Id) -> bool) {
        let asks = |channel: &Channel| {
            channel.connection == Connection::Open && channel.kind == Kind::Fetch
        };
        self.0.retain(|(channel, _)| {
            let lost = channel.from == broker && asks(channel) && !reaches(channel.to);
            (channel.to != broker || asks(channel)) && !lost
        });
        self.cut_off(|channel| channel.from == broker && channel.kind.is_request());
    }

    /// The connections between two nodes broke. Answers are lost; a request may have been read, and
    /// nobody will hear the answer to it.
    pub fn reset(&mut self, one: Id, other: Id) {
        let between = |channel: &Channel| {
            let ends = (channel.from, channel.to);
            ends == (one, other) || ends == (other, one)
        };
        self.0.retain(|(channel, _)| {
            let is_open = channel.connection == Connection::Open;
            !is_open || !between(channel) || channel.kind.is_request()
        });
        self.cut_off(between);
    }

    /// The connections of these lines break; what is on them follows what is on broken ones.
    fn cut_off(&mut self, is_cut: impl Fn(&Channel) -> bool) {
        let is_cut = |(channel, _): &mut (Channel, _)| {
            channel.connection == Connection::Open && is_cut(channel)
        };
        let cut: Vec<_> = self.0.extract_if(.., is_cut).collect();
        for (_, message) in cut {
            self.push(Connection::Broken, message);
        }
    }

    /// Takes everything off this line.
    pub fn take_all(&mut self, channel: Channel) -> Vec<Posted> {
        let line = self.0.extract_if(.., |(on, _)| *on == channel);
        line.map(|(_, message)| message).collect()
    }

    /// Whether nothing is on this line.
    pub fn is_empty(&self, channel: Channel) -> bool {
        self.0.iter().all(|(on, _)| *on != channel)
    }

    /// Every line that is not empty.
    pub fn lines(&self) -> impl Iterator<Item = &[(Channel, Posted)]> {
        self.0.chunk_by(|(one, _), (next, _)| one == next)
    }

    /// Every message, line by line.
    pub fn messages(&self) -> impl Iterator<Item = &Posted> {
        self.0.iter().map(|(_, message)| message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(from: Id, to: Id, offset: u8) -> Posted {
        let (epoch, last_epoch, broker_epoch, log_start) = (0, None, from, 0);
        let message = Message::Fetch { epoch, offset, last_epoch, broker_epoch, log_start };
        Posted::new(InFlight {
            envelope: Envelope { from, to, message: message.into() },
            id: CorrelationId(offset.into()),
            frame: Arc::default(),
        })
    }

    fn answered(from: Id, to: Id) -> Posted {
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
        Posted::new(InFlight { envelope, ..InFlight::clone(&sent(from, to, 0)) })
    }

    fn fetches(bag: &mut Bag, from: Id, to: Id, connection: Connection) -> Vec<i32> {
        let channel = Channel::of(&sent(from, to, 0).envelope, connection);
        std::iter::from_fn(|| bag.pop(channel)).map(|m| m.id.0).collect()
    }

    #[test]
    fn a_line_is_first_in_first_out() {
        let mut bag = Bag::default();
        for offset in 0..3 {
            bag.push(Connection::Open, sent(2, 1, offset));
        }
        assert_eq!(fetches(&mut bag, 2, 1, Connection::Open), [0, 1, 2]);
        assert_eq!(fetches(&mut bag, 2, 1, Connection::Open).len(), 0);
    }

    #[test]
    fn a_death_breaks_requests_keeps_answers_and_drops_what_is_unread() {
        let mut bag = Bag::default();
        bag.push(Connection::Broken, sent(2, 1, 7));
        bag.push(Connection::Open, sent(2, 1, 8));
        bag.push(Connection::Open, answered(2, 3));
        bag.push(Connection::Open, sent(3, 2, 9));
        bag.died(2, |_| true);
        assert_eq!(fetches(&mut bag, 2, 1, Connection::Open).len(), 0);
        assert_eq!(fetches(&mut bag, 2, 1, Connection::Broken), [7, 8]);
        assert_eq!(fetches(&mut bag, 3, 2, Connection::Open), [9], "b3 asks again");
        assert_eq!(bag.messages().count(), 1, "the answer of the dead broker");
    }

    #[test]
    fn a_reset_breaks_requests_and_loses_answers_between_the_two_alone() {
        let mut bag = Bag::default();
        bag.push(Connection::Open, sent(2, 1, 7));
        bag.push(Connection::Open, answered(1, 2));
        bag.push(Connection::Open, answered(2, 3));
        bag.push(Connection::Open, sent(3, 1, 8));
        bag.reset(1, 2);
        assert_eq!(fetches(&mut bag, 2, 1, Connection::Open).len(), 0);
        assert_eq!(fetches(&mut bag, 2, 1, Connection::Broken), [7]);
        assert_eq!(fetches(&mut bag, 3, 1, Connection::Open), [8]);
        assert_eq!(bag.messages().count(), 1, "b2's answer to b3");
    }

    #[test]
    fn who_dies_asks_a_dead_one_no_more() {
        let mut bag = Bag::default();
        bag.push(Connection::Open, sent(2, 1, 7));
        bag.died(1, |_| true);
        bag.died(2, |id| id != 1);
        assert_eq!(bag.messages().count(), 0);
    }

    #[test]
    fn the_named_message_is_taken_and_no_other() {
        let mut bag = Bag::default();
        for offset in 0..3 {
            bag.push(Connection::Open, sent(2, 1, offset));
        }
        let wanted = sent(2, 1, 1).envelope.clone();
        let channel = Channel::of(&wanted, Connection::Open);
        assert!(bag.take(channel, &wanted.message).is_some());
        assert!(bag.take(channel, &wanted.message).is_none());
        assert_eq!(fetches(&mut bag, 2, 1, Connection::Open), [0, 2]);
    }
}
