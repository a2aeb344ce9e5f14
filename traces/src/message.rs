//! Messages between nodes, the metadata image, and responses to clients.
//!
//! Messages have only the fields that a receiver's decision depends on. Epochs, offsets and values
//! are small integers here. A replay checks that the real broker sends the same numbers.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::action::Node;
use crate::assignment::Assignment;
use crate::checks::History;
use crate::is_default;
use crate::view::{BrokerState, EpochStart, Record, Session};

/// A member of a proposed ISR and its broker epoch; `None` if it has never fetched (rule P1).
pub type Member = (Node, Option<u8>);

/// A message between two nodes.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(tag = "type", rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Message {
    /// A Fetch request: `offset` is the follower's LEO, `epoch` its current leader epoch,
    /// `last_epoch` the last entry of its epoch cache, if any, and `log_start` its log start
    /// offset.
    Fetch {
        epoch: u8,
        offset: u8,
        last_epoch: Option<u8>,
        broker_epoch: u8,
        #[serde(default, skip_serializing_if = "is_default")]
        log_start: u8,
    },
    /// The response to the fetch sent with (`of_epoch`, `of_offset`). `log_start` is the leader's
    /// log start offset, and is valid if `error` is 0 or 1. `diverging` is the epoch and end offset
    /// to truncate to.
    FetchAnswer {
        of_epoch: u8,
        of_offset: u8,
        error: i16,
        hw: u8,
        #[serde(default, skip_serializing_if = "is_default")]
        log_start: u8,
        records: Vec<Record>,
        diverging: Option<EpochStart>,
    },
    /// An OffsetForLeaderEpoch request, which a follower of Kafka before 2.8 sends before it
    /// fetches (KIP-101). It asks for the leader's end offset of `asked`, the latest epoch in the
    /// follower's log. `epoch` is the follower's current leader epoch (KIP-320).
    EpochEnd { epoch: u8, asked: u8 },
    /// The response to the OffsetForLeaderEpoch request sent in `of_epoch`; no `end` if the end
    /// offset is undefined.
    EpochEndAnswer { of_epoch: u8, error: i16, end: Option<EpochStart> },
    /// A leader's proposal of a new ISR, made at (`leader_epoch`, `partition_epoch`).
    AlterPartition { broker_epoch: u8, leader_epoch: u8, partition_epoch: u8, isr: Vec<Member> },
    /// The response to the AlterPartition request sent with (`of_leader_epoch`,
    /// `of_partition_epoch`); `isr` and `partition_epoch` are valid if `error` is 0.
    AlterPartitionAnswer {
        of_leader_epoch: u8,
        of_partition_epoch: u8,
        error: i16,
        leader_epoch: u8,
        partition_epoch: u8,
        isr: Vec<Node>,
    },
}

impl Message {
    /// Whether the message is a response with an error code.
    #[inline]
    pub fn is_error(&self) -> bool {
        match self {
            Self::FetchAnswer { error, .. }
            | Self::EpochEndAnswer { error, .. }
            | Self::AlterPartitionAnswer { error, .. } => *error != 0,
            Self::Fetch { .. } | Self::EpochEnd { .. } | Self::AlterPartition { .. } => false,
        }
    }
}

/// The kinds of message; each has its own FIFO channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A Fetch or OffsetForLeaderEpoch request.
    Fetch,
    /// A Fetch or OffsetForLeaderEpoch response.
    FetchAnswer,
    /// A leader's ISR proposal.
    AlterPartition,
    /// The controller's response to an ISR proposal.
    AlterPartitionAnswer,
}

impl Kind {
    /// The kind of a message.
    #[inline]
    pub fn of(message: &Message) -> Self {
        match message {
            Message::Fetch { .. } | Message::EpochEnd { .. } => Self::Fetch,
            Message::FetchAnswer { .. } | Message::EpochEndAnswer { .. } => Self::FetchAnswer,
            Message::AlterPartition { .. } => Self::AlterPartition,
            Message::AlterPartitionAnswer { .. } => Self::AlterPartitionAnswer,
        }
    }

    /// Whether this kind is a request. A request is handled even if its sender has died since.
    #[inline]
    pub fn is_request(self) -> bool {
        matches!(self, Self::Fetch | Self::AlterPartition)
    }

    /// Returns the kind's name, for use in a sentence.
    pub fn name(self) -> &'static str {
        match self {
            Self::Fetch => "fetch",
            Self::FetchAnswer => "fetch response",
            Self::AlterPartition => "ISR proposal",
            Self::AlterPartitionAnswer => "response to an ISR proposal",
        }
    }
}

/// A message with its sender and receiver.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Envelope {
    /// The sender; 0 is the controller.
    pub from: Node,
    /// The receiver; 0 is the controller.
    pub to: Node,
    /// The request or response, tagged by `type`.
    pub message: Arc<Message>,
}

/// The metadata image: the partition and the broker registrations after some prefix of the metadata
/// log (rule M6).
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Image {
    /// The leader; none while the partition is offline.
    pub leader: Option<Node>,
    /// The leader epoch, which increases with each election.
    pub leader_epoch: u8,
    /// The partition epoch, which increases with each change to the partition (rule K1).
    pub partition_epoch: u8,
    /// The in-sync replicas, ascending.
    pub isr: Vec<Node>,
    /// The eligible leader replicas (KIP-966), ascending.
    pub elr: Vec<Node>,
    /// The last known leader, while there is no leader (rule Z3).
    pub last_leader: Option<Node>,
    /// `min.insync.replicas` as configured.
    pub min_isr: u8,
    /// Each broker's registration, broker 1 first.
    pub brokers: Vec<BrokerState>,
    /// The replica assignment. It is absent if the replicas are all brokers in ascending order, and
    /// no reassignment is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignment: Option<Assignment>,
    /// Whether the partition has ever had an unclean election (rule T11).
    #[serde(default, skip_serializing_if = "is_default")]
    pub had_unclean_election: bool,
    /// What explains that a leader lacks records (only in runs with a budget of wrong disks).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<History>,
    /// Where the leader epochs start, ascending (rule EP1; only with a history).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub epoch_starts: Vec<EpochStart>,
}

impl Image {
    /// The first image of a partition. Every replica is in the ISR, and the first one leads.
    #[inline]
    pub fn new(assignment: Assignment, min_isr: u8, brokers: Vec<BrokerState>) -> Self {
        let mut isr = assignment.replicas.clone();
        isr.sort_unstable();
        Self {
            leader: assignment.replicas.first().copied(),
            leader_epoch: 0,
            partition_epoch: 0,
            isr,
            elr: Vec::new(),
            last_leader: None,
            min_isr,
            assignment: assignment.unless_all(brokers.len() as Node),
            brokers,
            had_unclean_election: false,
            history: None,
            epoch_starts: Vec::new(),
        }
    }

    /// Whether the broker is in the ISR or the ELR, and so may win a clean election.
    #[inline]
    pub fn is_candidate(&self, broker: Node) -> bool {
        self.isr.contains(&broker) || self.elr.contains(&broker)
    }

    /// Whether this broker has a replica, and is not still being added.
    #[inline]
    pub fn is_settled_replica(&self, broker: Node) -> bool {
        let Some(assignment) = &self.assignment else { return true };
        assignment.replicas.contains(&broker) && !assignment.adding.contains(&broker)
    }

    /// Whether ISR and ELR are empty, so that no replica is known to have every committed record.
    #[inline]
    pub fn has_no_candidate(&self) -> bool {
        self.isr.is_empty() && self.elr.is_empty()
    }

    /// Returns the replica assignment, which is all brokers if the `assignment` field is `None`.
    #[inline]
    pub fn assigned(&self) -> Assignment {
        let all = || Assignment::of((1..=self.brokers.len() as Node).collect());
        self.assignment.clone().unwrap_or_else(all)
    }

    /// Whether the broker has a replica.
    #[inline]
    pub fn is_replica(&self, broker: Node) -> bool {
        self.assignment.as_ref().is_none_or(|assignment| assignment.replicas.contains(&broker))
    }

    /// The number of replicas, including those that a reassignment is adding or removing.
    #[inline]
    pub fn replica_count(&self) -> Node {
        match &self.assignment {
            Some(assignment) => assignment.replicas.len() as Node,
            None => self.brokers.len() as Node,
        }
    }

    /// Whether a reassignment is in progress.
    #[inline]
    pub fn is_reassigning(&self) -> bool {
        self.assignment.as_ref().is_some_and(Assignment::is_changing)
    }

    /// The broker's registration.
    #[inline]
    pub fn registered(&self, broker: Node) -> BrokerState {
        self.brokers[usize::from(broker) - 1]
    }

    /// Whether the broker is registered and neither fenced nor shutting down.
    #[inline]
    pub fn is_active(&self, broker: Node) -> bool {
        self.registered(broker).state == Session::Active
    }
}

/// The response to a Produce request.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename = "ClientAnswer", deny_unknown_fields)]
pub struct ClientResponse {
    /// The value that was produced.
    pub value: u8,
    /// Kafka's error code; 0 is success.
    pub error: i16,
    /// The record's offset, if it was appended.
    pub offset: Option<u8>,
}
