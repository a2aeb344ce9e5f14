//! What a process writes down: a header, one event per line, and a last line that says how many.
//!
//! The lines are in the process's own order. Nothing in them is counted by anybody else, but for
//! what two processes agree on when they meet.

use std::sync::Arc;

use klog_trace::action::Node;
use klog_trace::trace::Bounds;
use klog_trace::{Acks, ClientAnswer, Message};
use serde::{Deserialize, Serialize};

/// The name in every header.
pub const FORMAT: &str = "klog-process";
/// The version this program writes, and the only one it reads.
pub const VERSION: u32 = 1;

/// The first line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// [`FORMAT`].
    pub format: String,
    /// [`VERSION`].
    pub version: u32,
    /// The run; the logs of one run name the same.
    pub run: String,
    /// Whose log it is: a broker, or 0 for the controller.
    pub process: Node,
    /// What bounds the run.
    pub bounds: Bounds,
}

/// What a heartbeat to the controller says or is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Says {
    /// The broker has caught up with the metadata, and its session begins (B4).
    CaughtUp,
    /// The broker wants to shut down (B5).
    ShutsDown,
    /// The broker may stop now, and its process ends in order (D3).
    MayStop,
}

/// What a process took in, or did by itself.
///
/// Some of it is a meeting: two or more processes see the same thing at once, and each writes down
/// the same words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the fields are said in their variant's sentence")]
pub enum Took {
    /// It began: the first event of each log.
    Start,
    /// A message, by its sender and the sender's own number.
    Message { from: Node, number: u32 },
    /// A produce of the clients, which number theirs 1, 2, 3, ...
    Produce { number: u32, acks: Acks },
    /// The next so many metadata records, as one.
    Metadata { records: u8 },
    /// Waiting produces are looked at: which are decided?
    CompleteProduces,
    /// Followers are looked at: who lags?
    CheckLag,
    /// An ISR proposal got lost, and is sent again.
    ResendProposal,
    /// Waiting produces have waited long enough.
    ExpireProduces,
    /// The high watermark is written down.
    Checkpoint,
    /// A flush of the log begins.
    Flush,
    /// Somebody lets the records below an offset be deleted.
    DeleteRecords { to: u8 },
    /// The process dies.
    Crash,
    /// The machine loses power; so many records are left.
    PowerLoss { keep: u8 },
    /// Meeting: a broker is there, as this life. The controller registers it, and every broker that
    /// runs sees its connection.
    Registered { broker: Node, life: u8 },
    /// Meeting: the connections between two processes break, for the `time`th time.
    Disconnected { one: Node, other: Node, time: u32 },
    /// Meeting: a broker's heartbeat to the controller, its `time`th that changes something.
    Heartbeat { broker: Node, time: u32, says: Says },
    /// Meeting of all brokers: more than the lag limit passes, for the `time`th time.
    ClockJump { time: u32 },
    /// Meeting of all brokers: the clock is set back, for the `time`th time.
    ClockSetback { time: u32 },
    /// Controller: a broker was not heard for too long.
    SessionExpired { broker: Node },
    /// Controller: somebody wants another leader.
    Move { to: Node },
    /// Controller: somebody sets `min.insync.replicas`.
    ChangeMinIsr { to: u8 },
    /// Controller: another one takes over, and the one before does not know it.
    TakeOver,
    /// Controller: a proposal reached the one before.
    OldMessage { from: Node, number: u32 },
    /// Controller: the one before learns that it was replaced.
    StepDown,
}

impl Took {
    /// Whether several processes take part in it.
    pub fn is_meeting(self) -> bool {
        matches!(
            self,
            Self::Registered { .. }
                | Self::Disconnected { .. }
                | Self::Heartbeat { .. }
                | Self::ClockJump { .. }
                | Self::ClockSetback { .. }
        )
    }

    /// The processes that it names beside the sender of a message; twice the same if it is one.
    pub fn names(self) -> Option<[Node; 2]> {
        match self {
            Self::Registered { broker, .. }
            | Self::Heartbeat { broker, .. }
            | Self::SessionExpired { broker }
            | Self::Move { to: broker } => Some([broker; 2]),
            Self::Disconnected { one, other, .. } => Some([one, other]),
            _ => None,
        }
    }

    /// Whether `process` must take part in this meeting of `brokers` brokers.
    pub fn needs(self, process: Node, brokers: Node) -> bool {
        match self {
            Self::Registered { broker, .. } | Self::Heartbeat { broker, .. } => {
                process == 0 || process == broker
            }
            Self::Disconnected { one, other, .. } => process == one || process == other,
            Self::ClockJump { .. } | Self::ClockSetback { .. } => (1..=brokers).contains(&process),
            _ => false,
        }
    }
}

/// A message that a process sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sent {
    /// The sender's own number: 1, 2, 3, ...
    pub number: u32,
    /// To whom.
    pub to: Node,
    /// What it says.
    pub message: Arc<Message>,
}

/// An event but for what the process showed afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Did {
    /// What it took in.
    pub took: Took,
    /// What it sent, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<Sent>,
    /// What it told clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub answers: Vec<ClientAnswer>,
}

/// The last line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct End {
    /// How many lines stand between the header and this one.
    pub events: usize,
}

/// Where the second part of an event's line begins: the complete state that the process showed.
pub const SHOWS: &str = ",\"shows\":";

/// Writes an event's line: what it did, and its state as JSON text.
pub fn write_event(text: &mut String, did: &Did, shows: &str) {
    let line = serde_json::to_string(did).expect("an event is plain data");
    text.push_str(line.strip_suffix('}').expect("an object"));
    text.push_str(SHOWS);
    text.push_str(shows);
    text.push_str("}\n");
}

/// Writes a line that is no event.
pub fn write_line(text: &mut String, line: &impl Serialize) {
    text.push_str(&serde_json::to_string(line).expect("a line is plain data"));
    text.push('\n');
}
