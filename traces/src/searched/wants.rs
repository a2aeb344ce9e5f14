//! The world that a replica asks for, and the bounds of a search in it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::Node;
use crate::is_default;

/// What a replica asks of the world, beyond restarts and cut links.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "each is chosen by itself")]
pub struct Wants {
    /// Whether a controller elects the leader and keeps the ISR. If not, the replica runs its own
    /// elections, and gets no metadata and no lag checks.
    pub controller: bool,
    /// The most brokers that may stay down, if that is less than any minority.
    #[serde(skip_serializing_if = "is_default")]
    pub tolerates: Option<u8>,
    /// The stalls that it is known to have, such as `catches-up`. They are not sought.
    #[serde(skip_serializing_if = "is_default")]
    pub accept: Vec<String>,
    /// The names of its timers. Without a clock, each may fire on any broker at any time.
    pub timers: Vec<String>,
    /// Whether a timer fires only if it is set, and then on time.
    #[serde(skip_serializing_if = "is_default")]
    pub clock: bool,
    /// Whether a broker can lose power, and with it whatever it has not flushed.
    pub power_losses: bool,
    /// Whether the messages of one connection can overtake each other.
    pub reordering: bool,
    /// Whether a message can arrive twice.
    pub duplicates: bool,
    /// Whether brokers get reads.
    #[serde(skip_serializing_if = "is_default")]
    pub reads: bool,
    /// What an operator can do, by name.
    #[serde(skip_serializing_if = "is_default")]
    pub actions: BTreeMap<String, Operation>,
    /// The names of the work that can be pending.
    #[serde(skip_serializing_if = "is_default")]
    pub work: Vec<String>,
    /// At how many writes of one step a broker can die.
    #[serde(skip_serializing_if = "is_default")]
    pub writes: u8,
}

/// One of an operator's actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// How often it may change something.
    pub max: u8,
    /// Whether it names a broker.
    #[serde(default)]
    pub peer: bool,
}

impl Default for Wants {
    fn default() -> Self {
        Self {
            controller: true,
            tolerates: None,
            accept: Vec::new(),
            timers: Vec::new(),
            clock: false,
            power_losses: false,
            reordering: false,
            duplicates: false,
            reads: false,
            actions: BTreeMap::new(),
            work: Vec::new(),
            writes: 0,
        }
    }
}

/// The bounds of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Size {
    /// How many brokers there are.
    pub brokers: Node,
    /// How many records are written.
    pub records: u8,
    /// How many failures happen, of all kinds together.
    pub failures: u8,
    /// How often a timer fires and changes something.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timers: u16,
    /// How often a broker gets a read.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reads: u8,
    /// How often an operator changes something, with all actions together.
    #[serde(default, skip_serializing_if = "is_default")]
    pub actions: u8,
}

impl Wants {
    /// The name of the action with this index.
    pub fn action(&self, index: u8) -> Option<&str> {
        self.actions.keys().nth(index.into()).map(String::as_str)
    }
}

impl Size {
    /// A size with enough timers for an election or a heartbeat after each write and failure. A
    /// replica that wants them gets two reads and two actions.
    pub fn of(brokers: Node, records: u8, failures: u8) -> Self {
        let timers = u16::from(records) + u16::from(failures) + 2;
        Self { brokers, records, failures, timers, reads: 2, actions: 2 }
    }
}
