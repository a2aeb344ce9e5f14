//! What stands in the message or the metadata record that a step delivers.

use klog_model::network;
use klog_model::row::Whole;
use klog_trace::action::{CONTROLLER, Connection};
use klog_trace::message::Kind;
use klog_trace::{Action, Message};

use super::Told;

/// Where a follower stands, as it says when it asks.
#[derive(Clone, Copy)]
pub(super) struct Asks {
    pub offset: Option<u8>,
    pub last: Option<u8>,
}

/// What of the message or metadata record that a step delivers is decided by.
#[derive(Default)]
pub(super) struct Read {
    /// The leader epoch in it.
    pub epoch: Option<u8>,
    /// Of a fetch, and of what is asked before the first one.
    pub asks: Option<Asks>,
    /// Of an answer.
    pub told: Option<Told>,
}

impl Read {
    pub fn of(row: &Whole<'_>, action: Action) -> Self {
        let open = Connection::Open;
        let (from, to, on, kind) = match action {
            Action::DeliverFetch { from, to, connection } => (from, to, connection, Kind::Fetch),
            Action::DeliverFetchAnswer { from, to } => (from, to, open, Kind::FetchAnswer),
            Action::DeliverAlterPartition { from, connection } => {
                (from, CONTROLLER, connection, Kind::AlterPartition)
            }
            Action::AskOldController { from } => (from, CONTROLLER, open, Kind::AlterPartition),
            Action::DeliverAlterPartitionAnswer { to } => {
                (CONTROLLER, to, open, Kind::AlterPartitionAnswer)
            }
            Action::ApplyMetadata { broker, records } => {
                let newest = network::unread(row, broker).nth(usize::from(records) - 1);
                let epoch = newest.map(|record| network::image_of(record).leader_epoch);
                return Self { epoch, ..Self::default() };
            }
            _ => return Self::default(),
        };
        let is_it = |m: &&network::InFlight| {
            (m.envelope.from, m.envelope.to, m.connection, m.kind()) == (from, to, on, kind)
        };
        let message = network::heads(row).find(is_it).map(|m| &*m.envelope.message);
        message.map_or_else(Self::default, Self::message)
    }

    fn message(message: &Message) -> Self {
        match *message {
            Message::Fetch { epoch, offset, last_epoch, .. } => Self {
                epoch: Some(epoch),
                asks: Some(Asks { offset: Some(offset), last: last_epoch }),
                ..Self::default()
            },
            Message::EpochEnd { epoch, asked } => Self {
                epoch: Some(epoch),
                asks: Some(Asks { offset: None, last: Some(asked) }),
                ..Self::default()
            },
            Message::FetchAnswer { of_epoch: epoch, .. }
            | Message::EpochEndAnswer { of_epoch: epoch, .. }
            | Message::AlterPartitionAnswer { of_leader_epoch: epoch, .. } => {
                Self { epoch: Some(epoch), told: Some(says(message)), ..Self::default() }
            }
            Message::AlterPartition { leader_epoch, .. } => {
                Self { epoch: Some(leader_epoch), ..Self::default() }
            }
        }
    }
}

/// What an answer says.
pub(super) fn says(message: &Message) -> Told {
    match message {
        Message::FetchAnswer { error: 0, diverging: Some(_), .. } => Told::Diverging,
        Message::FetchAnswer { error: 0, records, .. } if !records.is_empty() => Told::Records,
        Message::FetchAnswer { error, .. }
        | Message::EpochEndAnswer { error, .. }
        | Message::AlterPartitionAnswer { error, .. } => Told::Code(*error),
        _ => Told::Nothing,
    }
}
