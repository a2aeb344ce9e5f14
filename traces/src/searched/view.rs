//! What the controller and the brokers show.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::action::Node;
use crate::is_default;

/// The controller's word.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Metadata {
    /// The broker that leads.
    pub leader: Node,
    /// The leader epoch, which rises with each election.
    pub epoch: u8,
    /// The in-sync replicas, ascending.
    pub isr: Vec<Node>,
    /// This rises with each change.
    pub version: u8,
}

/// What a broker shows of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct View {
    /// The record at each offset of its log. An entry that is no record is 0.
    pub log: Vec<u8>,
    /// The epoch of each entry, or nothing if the replica does not show them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub epochs: Vec<u64>,
    /// How many entries it holds to be committed, counted from offset 0.
    pub hw: u64,
    /// The epoch in which it believes that it leads.
    pub leads: Option<u64>,
    /// The rest.
    #[serde(flatten)]
    pub status: Status,
}

/// What a broker shows only if it has such a thing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Status {
    /// The offset at which its log begins. A snapshot has the entries before that.
    #[serde(skip_serializing_if = "is_default")]
    pub log_start: u64,
    /// Its state machine.
    #[serde(skip_serializing_if = "is_default")]
    pub applied: Option<Applied>,
    /// Those of whom it needs a majority. Without this, all brokers vote.
    #[serde(skip_serializing_if = "is_default")]
    pub voters: Option<Vec<Node>>,
    /// The old voters of a joint configuration, of whom it needs a majority too.
    #[serde(skip_serializing_if = "is_default")]
    pub outgoing: Vec<Node>,
    /// Those who get the log, and do not vote.
    #[serde(skip_serializing_if = "is_default")]
    pub learners: Vec<Node>,
    /// The voters that keep no records.
    #[serde(skip_serializing_if = "is_default")]
    pub witnesses: Vec<Node>,
    /// The names of the work that is waiting.
    #[serde(skip_serializing_if = "is_default")]
    pub pending: Vec<String>,
    /// The user's own whole numbers, booleans and texts.
    #[serde(skip_serializing_if = "is_default")]
    pub facts: BTreeMap<String, Value>,
}

/// A state machine. Equal ends must have equal states.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Applied {
    /// How many entries it has applied.
    pub end: u64,
    /// Any JSON, such as its records or a hash.
    pub state: Value,
}

/// An entry of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// Its record, or 0 if it has none.
    pub record: u8,
    /// Its epoch, if the replica shows that.
    pub epoch: Option<u64>,
}

/// An acknowledgement to the producer.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Ack {
    /// The record, counted from 1.
    pub record: u8,
    /// Its offset, counted from 0.
    pub offset: u64,
}

/// A read that a broker has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Served {
    /// The read, counted from 1.
    pub read: u8,
    /// How many entries it saw.
    pub end: u64,
}

impl View {
    /// The offset after its last entry.
    #[inline]
    pub fn end(&self) -> u64 {
        self.status.log_start.saturating_add(self.log.len() as u64)
    }

    /// The offset after its last entry below the high watermark.
    #[inline]
    pub fn committed(&self) -> u64 {
        self.hw.min(self.end())
    }

    /// The entry at an offset, unless that is in its snapshot.
    #[inline]
    pub fn entry(&self, offset: u64) -> Option<Entry> {
        let index = usize::try_from(offset.checked_sub(self.status.log_start)?).ok()?;
        Some(Entry { record: *self.log.get(index)?, epoch: self.epochs.get(index).copied() })
    }

    /// The entries after its snapshot, with their offsets.
    #[inline]
    pub fn entries(&self) -> impl Iterator<Item = (u64, Entry)> {
        (self.status.log_start..self.end()).map_while(|offset| Some((offset, self.entry(offset)?)))
    }

    /// Whether its log has this entry, or its snapshot covers the offset.
    #[inline]
    pub fn holds(&self, offset: u64, entry: Entry) -> bool {
        offset < self.status.log_start || self.entry(offset) == Some(entry)
    }

    /// The same for a record, whatever its epoch is.
    #[inline]
    pub fn has(&self, Ack { record, offset }: Ack) -> bool {
        offset < self.status.log_start || self.entry(offset).is_some_and(|it| it.record == record)
    }

    /// The offset up to which it has all that the other has.
    #[inline]
    pub fn shared(&self, other: &Self) -> u64 {
        let differs = other.entries().find(|&(offset, entry)| !self.holds(offset, entry));
        differs.map_or(other.end(), |(offset, _)| offset).min(self.end())
    }

    /// Whether it lacks something that the other has.
    #[inline]
    pub fn is_behind(&self, other: &Self) -> bool {
        self.shared(other) < other.end()
    }
}
