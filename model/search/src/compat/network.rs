//! The network's functions as the releases up to 0.2 had them.
//!
//! They work on the *closed* types, which have exactly the released fields and variants. Each
//! forwards to the function of the same name in `today`, which has the documentation. `to_open`
//! converts a closed value to today's *open* type.
//!
//! The network is a list of queued items. A `Flight` is one element of that list, and its
//! `message()` is the `QueueItem`. A `Step` is a successor under construction, and `step.state` is
//! its state so far.

use std::sync::Arc;

use klog_terms::compat::action::Node;
use klog_terms::compat::message::Kind;
use klog_terms::compat::{Action, Connection, Image, Released as _};
use levelwise::system::Step;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::node::LastImage;
use super::state::{State, StateExt as _};
use super::system::Partition;
use crate::system::network as today;
pub use crate::system::network::InFlight;
pub use {
    QueueItem as Flying, disconnect as cut_off, freeze_responses as send_out,
    replace_all as make_anew,
};

klog_terms::closed! {
    #[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
    pub enum QueueItem for today::QueueItem {
        // A message between nodes.
        Message(message: InFlight),
        // A metadata record that this broker has not applied.
        Record(broker: Node, image: Arc<Image> as open),
        // The last metadata that this broker has applied.
        Applied(broker: Node, image: LastImage),
    }
}

pub type Flight<'a> = today::Flight<'a, QueueItem>;

impl QueueItem {
    #[inline]
    pub fn queue(&self) -> u64 {
        self.to_open().queue()
    }

    #[inline]
    pub fn message(&self) -> Option<&InFlight> {
        if let Self::Message(message) = self { Some(message) } else { None }
    }
}

impl From<InFlight> for QueueItem {
    #[inline]
    fn from(message: InFlight) -> Self {
        Self::Message(message)
    }
}

impl today::Queued for QueueItem {
    #[inline]
    fn message(&self) -> Option<&InFlight> {
        self.message()
    }
}

#[inline]
pub fn image_of(record: Flight<'_>) -> &Image {
    let QueueItem::Record(_, image) = record.message() else { panic!("not a metadata record") };
    image
}

#[inline]
pub fn messages<'a>(state: &State<'a>) -> impl Iterator<Item = &'a InFlight> {
    today::messages(state)
}

#[inline]
pub fn heads<'a>(state: &State<'a>) -> impl Iterator<Item = &'a InFlight> {
    today::heads(state)
}

#[inline]
pub fn take<'a>(
    step: &mut Step<'_, 'a, Partition>,
    from: Node,
    to: Node,
    on: Connection,
    kind: Kind,
) -> Option<Flight<'a>> {
    today::take(step, from, to, on, kind)
}

#[inline]
pub fn take_all(
    step: &mut Step<'_, '_, Partition>,
    selected: impl Fn(&State<'_>, Flight<'_>) -> bool,
) -> SmallVec<[u32; 4]> {
    today::take_all(step, selected)
}

#[inline]
pub fn freeze_responses(step: &mut Step<'_, '_, Partition>, broker: Node) {
    today::freeze_responses(step, broker);
}

#[inline]
pub fn replace_all(
    step: &mut Step<'_, '_, Partition>,
    tag: u64,
    selected: impl Fn(Flight<'_>) -> bool,
    make: impl Fn(&QueueItem) -> QueueItem,
) {
    today::replace_all(step, tag, selected, make);
}

#[inline]
pub fn disconnect(
    step: &mut Step<'_, '_, Partition>,
    broker: Node,
    reaches: impl Fn(Node) -> bool,
) {
    today::disconnect(step, broker, reaches);
}

#[inline]
pub fn reset(step: &mut Step<'_, '_, Partition>, one: Node, other: Node) {
    today::reset(step, one, other);
}

#[inline]
pub fn is_busy(state: &State<'_>, one: Node, other: Node) -> bool {
    today::is_busy(state, one, other)
}

#[inline]
pub fn unread<'a>(state: &State<'a>, broker: Node) -> impl DoubleEndedIterator<Item = Flight<'a>> {
    today::unread(state, broker)
}

#[inline]
pub fn read<'a>(
    step: &mut Step<'_, 'a, Partition>,
    broker: Node,
    records: u8,
) -> Option<Flight<'a>> {
    today::read(step, broker, records)
}

#[inline]
pub fn delivered<'a>(state: &State<'a>, action: Action) -> Option<&'a InFlight> {
    today::delivered(state, action.to_open())
}

/// Reads a fetch response's records again from its sender's current log. Any other item is returned
/// as it is.
///
/// This models KAFKA-18723 (bug B08), in which the records of a response are read from the log only
/// when it is sent, and may have changed by then.
#[inline]
pub fn read_again<'a>(step: &mut Step<'_, 'a, Partition>, flight: Flight<'a>) -> Flight<'a> {
    let Some(message) = flight.message().message() else { return flight };
    if message.kind() != Kind::FetchAnswer {
        return flight;
    }

    // `today` asks for a broker's state by its id, but only ever for the sender's.
    let sender = step.state.broker(message.envelope.from).to_open();
    today::read_again(step, flight, |_| &sender)
}
