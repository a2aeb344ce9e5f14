//! The actions of the system: the step labels that model and implementation share.

mod kind;

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::assignment::BrokerSet;
use crate::is_default;
pub use kind::{ActionKind, Class};

/// A node id: brokers are 1, 2, 3, ... and [`CONTROLLER`] is 0.
pub type Node = u8;

/// The controller's node id.
pub const CONTROLLER: Node = 0;

/// The producer's `acks` setting.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Acks {
    /// acks=0: no response.
    None,
    /// acks=1: acknowledged once the leader has appended the record.
    Leader,
    /// acks=all (−1 on the wire): acknowledged once the whole ISR has the record.
    All,
}

impl Acks {
    /// The value in a producer's configuration: `0`, `1` or `all`.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::None => "0",
            Self::Leader => "1",
            Self::All => "all",
        }
    }
}

/// Whether the connection that carries a message is still open.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Connection {
    /// The current connection of the sender's current incarnation.
    #[default]
    Open,
    /// The connection was reset, or the sender died, after the message was sent. The receiver may
    /// still process the request, but its response is lost.
    Broken,
}

/// One step of the system. Anything else the step needs, such as which message is the oldest on a
/// connection, follows from the state in which it is taken.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Action {
    /// A Produce request with the next value reaches a broker that believes it is the leader
    /// (rules A1 to A7).
    Produce { broker: Node, acks: Acks },
    /// The oldest Fetch or OffsetForLeaderEpoch request on the connection is delivered
    /// (rules F1 to F9, U1 to U4).
    DeliverFetch {
        from: Node,
        to: Node,
        #[serde(default, skip_serializing_if = "is_default")]
        connection: Connection,
    },
    /// The fetch response reaches the follower, which sends its next fetch (rules Q1 to Q6).
    DeliverFetchAnswer { from: Node, to: Node },
    /// The leader responds to every delayed acks=all produce that is ready to complete (rules V1 to
    /// V3).
    Verdict { broker: Node },
    /// The broker applies the next `records` metadata records as one batch (rule M6).
    ApplyMetadata { broker: Node, records: u8 },
    /// More than `replica.lag.time.max.ms` passes and the leader's shrink task runs: it proposes to
    /// remove every ISR member that is behind its log end (rule S1).
    LagCheck { broker: Node },
    /// The broker's oldest AlterPartition request reaches the controller, which validates it.
    DeliverAlterPartition {
        from: Node,
        #[serde(default, skip_serializing_if = "is_default")]
        connection: Connection,
    },
    /// The AlterPartition response reaches the leader (rules R0 to R4).
    DeliverAlterPartitionAnswer { to: Node },
    /// The process dies; what it wrote is kept.
    Crash { broker: Node },
    /// The machine loses power, and only the first `keep` records of the log survive.
    PowerLoss { broker: Node, keep: u8 },
    /// The broker starts again, recovers its log and registers (rules BR1, BR2).
    Restart { broker: Node },
    /// The controller fences a dead broker whose session has expired (rule BR3).
    Fence { broker: Node },
    /// The controller fences a broker that is still running, because its session has expired
    /// (rule BR3, KIP-841).
    FenceRunning { broker: Node },
    /// A registered broker that has caught up with the metadata becomes active (rule BR4).
    Unfence { broker: Node },
    /// The controller moves the leadership to another valid member of the ISR.
    Move { to: Node },
    /// The broker writes its high watermark checkpoint (rule D1).
    Checkpoint { broker: Node },
    /// The broker begins a controlled shutdown: it gives up leadership and leaves the ISR
    /// (rule BR5).
    ShutDown { broker: Node },
    /// A broker in controlled shutdown that no longer leads exits: it flushes everything and writes
    /// a clean-shutdown marker with its broker epoch (rule D3).
    Stop { broker: Node },
    /// The connections between two nodes are reset (0 is the controller). Responses in flight are
    /// lost. Requests may still be processed, but get no response. A follower fetches again.
    Reset { one: Node, other: Node },
    /// The leader retries a lost AlterPartition request, unchanged (rules R4, P1).
    Resend { broker: Node },
    /// An operator sets `min.insync.replicas` (rule Z4, gap X3).
    ChangeMinIsr { to: u8 },
    /// The broker's delayed produces that cannot complete yet time out (rule V4).
    TimeOut { broker: Node },
    /// The follower truncates its log at the diverging epoch that it has received (rules T3 to T6).
    /// This action exists only in protocols where truncation is a separate step.
    Truncate { broker: Node },
    /// The replicas report their logs, and the controller compares them to elect a leader if it can
    /// (rules Y3 to Y7).
    ElectByLogs,
    /// Under the exact clock, the leader's shrink task runs without time passing. It proposes to
    /// remove followers that were not caught up recently (rule S1), and tries to advance the high
    /// watermark (gap X5).
    Tick { broker: Node },
    /// The clock of all brokers jumps by more than `replica.lag.time.max.ms`.
    ClockJump,
    /// The brokers' clock is set back to before any timestamp they hold (bug B108).
    ClockSetback,
    /// The leader deletes its records below the committed offset `to` (rule G5).
    DeleteRecords { broker: Node, to: u8 },
    /// A new controller takes over with all committed metadata; the old one has not noticed yet.
    ControllerFailover,
    /// The broker's oldest AlterPartition request reaches the old controller.
    AskOldController { from: Node },
    /// The old controller learns of the new one and stops responding.
    StepDown,
    /// The broker starts an asynchronous log flush. Only a clean stop waits for its result
    /// (rules D2, D3).
    Flush { broker: Node },
    /// An operator reassigns the partition to these brokers, replacing any reassignment in
    /// progress. An empty list cancels the reassignment in progress (rules J1 to J6, KIP-455).
    Reassign { to: BrokerSet },
    /// An idempotent producer's batch with this value reaches a broker that believes it is the
    /// leader. Batches may arrive in any order and more than once. The batch has sequence number
    /// `value - 1` and uses acks=all (rules A8, A9).
    Send { broker: Node, value: u8 },
    /// The replicas that remain after a reassignment report that they flush, and the controller
    /// drops the others (rule J12).
    CompleteReassignment,
    /// The log of a crashed broker keeps only the records from `start` to `end`, flushed or not.
    /// Whatever could show that is altered too, so the broker registers as intact.
    AlterDisk { broker: Node, start: u8, end: u8 },
    /// The broker's objection reaches the controller, which deposes the leader (rule W5).
    Object { broker: Node },
    /// The leader tells the controller that the partition has committed records (rule W3).
    ReportRecords { broker: Node },
    /// The elected broker says where its log ends, and the controller records where its epoch
    /// starts (rule EP1).
    BeginEpoch { broker: Node },
    /// The broker's log reaches its disk, which may later go back to this state.
    Snapshot { broker: Node },
    /// The disk of a broker that is down goes back to its snapshot, if it has one, and keeps only
    /// the records below `end`. With an `end` of 0 it is as empty as a new disk.
    RollBack { broker: Node, end: u8 },
    /// An operator forces an election when only this broker's log report has arrived, and accepts
    /// the loss of whatever that log lacks (rule Y8).
    ForceElection { to: Node },
}

impl Action {
    /// The index of this action's kind in [`ActionKind::ALL`].
    #[inline]
    pub fn kind_index(&self) -> usize {
        ActionKind::of(*self) as usize
    }

    /// The nodes that the action names, if any. A single node is returned twice.
    #[inline]
    pub fn nodes(mut self) -> Option<[Node; 2]> {
        let [one, other] = self.nodes_mut().map(Option::<&mut Node>::copied);
        Some([one?, other.or(one)?])
    }

    /// Returns the same action for other brokers. `rename` must leave the controller's id alone.
    #[must_use]
    pub fn renamed(mut self, rename: impl Fn(Node) -> Node) -> Self {
        for node in self.nodes_mut().into_iter().flatten() {
            *node = rename(*node);
        }
        match self {
            Self::Reset { one, other } => {
                Self::Reset { one: one.min(other), other: one.max(other) }
            }
            Self::Reassign { to } => Self::Reassign { to: to.nodes().map(rename).collect() },
            renamed => renamed,
        }
    }

    /// The kind's name, as in the `kind` field of a trace.
    #[inline]
    pub fn kind(&self) -> &'static str {
        ActionKind::of(*self).name()
    }
}

/// Describes the action in one sentence.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = |c: &Connection| {
            if *c == Connection::Broken { " (on a connection that broke)" } else { "" }
        };
        match self {
            Self::Produce { broker, acks } => {
                write!(f, "client produces to b{broker}, acks={}", acks.as_str())
            }
            Self::DeliverFetch { from, to, connection } => {
                write!(f, "b{from}'s fetch reaches b{to}{}", suffix(connection))
            }
            Self::DeliverFetchAnswer { from, to } => write!(f, "b{from}'s response reaches b{to}"),
            Self::Verdict { broker } => write!(f, "b{broker} completes delayed produces"),
            Self::ApplyMetadata { broker, records: 1 } => {
                write!(f, "b{broker} applies the next metadata record")
            }
            Self::ApplyMetadata { broker, records } => {
                write!(f, "b{broker} applies {records} metadata records as one")
            }
            Self::LagCheck { broker } => write!(f, "b{broker} checks for lag and finds it"),
            Self::DeliverAlterPartition { from, connection } => {
                write!(f, "b{from}'s ISR proposal reaches the controller{}", suffix(connection))
            }
            Self::DeliverAlterPartitionAnswer { to } => {
                write!(f, "the controller's response reaches b{to}")
            }
            Self::Crash { broker } => write!(f, "b{broker}'s process dies"),
            Self::PowerLoss { broker, keep } => {
                write!(f, "b{broker} loses power and keeps {keep} records")
            }
            Self::Restart { broker } => write!(f, "b{broker} restarts and registers"),
            Self::Fence { broker } => write!(f, "controller fences b{broker}"),
            Self::Unfence { broker } => write!(f, "controller unfences b{broker}"),
            Self::Move { to } => write!(f, "controller moves the leadership to b{to}"),
            Self::Checkpoint { broker } => write!(f, "b{broker} checkpoints its high watermark"),
            Self::FenceRunning { broker } => {
                write!(f, "controller fences b{broker}, still running")
            }
            Self::ShutDown { broker } => write!(f, "b{broker} begins a controlled shutdown"),
            Self::Stop { broker } => write!(f, "b{broker} stops cleanly"),
            Self::Reset { one: CONTROLLER, other } => {
                write!(f, "the connection between b{other} and the controller breaks")
            }
            Self::Reset { one, other } => {
                write!(f, "the connections between b{one} and b{other} break")
            }
            Self::Resend { broker } => write!(f, "b{broker} sends its ISR proposal again"),
            Self::ChangeMinIsr { to } => write!(f, "min.insync.replicas is set to {to}"),
            Self::TimeOut { broker } => write!(f, "b{broker}'s delayed produces time out"),
            Self::Truncate { broker } => write!(f, "b{broker} truncates its log"),
            Self::ElectByLogs => write!(f, "the controller elects by the replicas' logs"),
            Self::Tick { broker } => write!(f, "b{broker}'s shrink task runs"),
            Self::ClockJump => write!(f, "more than the lag limit passes"),
            Self::ClockSetback => write!(f, "the clock is set back"),
            Self::DeleteRecords { broker, to } => {
                write!(f, "b{broker} deletes its records below offset {to}")
            }
            Self::ControllerFailover => {
                write!(f, "another controller takes over, and the old one does not know it")
            }
            Self::AskOldController { from } => {
                write!(f, "b{from}'s ISR proposal reaches the old controller")
            }
            Self::StepDown => write!(f, "the old controller learns of the new one"),
            Self::Flush { broker } => write!(f, "b{broker} begins to flush its log"),
            Self::Reassign { to: BrokerSet::EMPTY } => write!(f, "the reassignment is cancelled"),
            Self::Reassign { to } => write!(f, "the partition is reassigned to {to}"),
            Self::CompleteReassignment => {
                write!(
                    f,
                    "the remaining replicas have flushed, and the controller drops the others"
                )
            }
            Self::Send { broker, value } => {
                write!(f, "idempotent producer sends value {value} to b{broker}")
            }
            Self::AlterDisk { broker, start, end } => {
                write!(f, "b{broker}'s disk goes wrong: its log starts at {start}, ends at {end}")
            }
            Self::Object { broker } => write!(f, "b{broker}'s objection reaches the controller"),
            Self::ReportRecords { broker } => write!(f, "b{broker} reports committed records"),
            Self::BeginEpoch { broker } => {
                write!(f, "the controller records where b{broker}'s epoch starts")
            }
            Self::ForceElection { to } => write!(f, "an operator forces the election of b{to}"),
            Self::Snapshot { broker } => write!(f, "a snapshot of b{broker}'s disk is taken"),
            Self::RollBack { broker, end } => {
                write!(f, "b{broker}'s disk goes back to a log that ends at {end}")
            }
        }
    }
}
