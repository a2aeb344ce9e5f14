//! What clients did and were told, and nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use klog_trace::action::Node;

/// A record as a consumer gets it: its offset and its value.
pub type Polled = (u8, u8);

/// Who reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Consumer {
    /// Goes wherever the leadership goes, and keeps its position.
    Subscriber,
    /// Begins at the start of the log when this broker begins to lead in this epoch, and stays.
    Newcomer {
        /// The leader.
        broker: Node,
        /// Its leader epoch.
        epoch: u8,
    },
}

/// What a producer knows of a value that it sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// It stands at this offset for good.
    Acknowledged(u8),
    /// It was not written, and never will be.
    Refused,
    /// It may be there or not: no answer, an error that leaves it open, or acks below all.
    Unknown,
}

/// A history of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// By value. Values are numbered as they were sent; one that was refused may be sent again, and
    /// then its last try counts.
    pub sends: BTreeMap<u8, Outcome>,
    /// Every poll that gave something, in the order of its consumer.
    pub polls: BTreeMap<Consumer, Vec<Vec<Polled>>>,
    /// Below this offset a client had the records deleted.
    pub deleted: u8,
}

impl History {
    /// The same as if only this consumer had been there.
    #[must_use]
    pub fn alone(&self, consumer: Consumer) -> Self {
        let polls = self.polls.get(&consumer).cloned().unwrap_or_default();
        Self { sends: self.sends.clone(), polls: [(consumer, polls)].into(), deleted: self.deleted }
    }

    /// Every value that was acknowledged, with its offset.
    pub fn acknowledged(&self) -> impl Iterator<Item = Polled> {
        self.sends.iter().filter_map(|(value, outcome)| match outcome {
            Outcome::Acknowledged(offset) => Some((*offset, *value)),
            _ => None,
        })
    }

    /// Every record that anybody got.
    pub fn polled(&self) -> impl Iterator<Item = Polled> {
        self.polls.values().flatten().flatten().copied()
    }

    /// By value, the offsets that clients were told it stands at, by an answer or by a poll.
    pub fn places(&self) -> BTreeMap<u8, BTreeSet<u8>> {
        let mut places: BTreeMap<u8, BTreeSet<u8>> = BTreeMap::new();
        for (offset, value) in self.acknowledged().chain(self.polled()) {
            places.entry(value).or_default().insert(offset);
        }
        places
    }
}

impl fmt::Display for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Subscriber => f.write_str("the subscriber"),
            Self::Newcomer { broker, epoch } => {
                write!(f, "the newcomer at b{broker} in epoch {epoch}")
            }
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acknowledged(offset) => write!(f, "acknowledged at offset {offset}"),
            Self::Refused => f.write_str("refused"),
            Self::Unknown => f.write_str("of unknown outcome"),
        }
    }
}
