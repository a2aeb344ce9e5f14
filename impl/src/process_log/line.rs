//! The lines of a process log: format `klog-process`, version 2.
//!
//! A log has a [`Header`], events, and a [`Line::End`], each as a line of JSON. To keep lines
//! short, the epoch cache is written as a digest and the delayed produces as a count. The most
//! common structs are written as arrays, in field order.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher as _;

use serde::{Deserialize, Serialize, Serializer};
use twox_hash::XxHash32;

use super::PartitionId;
use crate::controller::{Controller, ControllerEffect, ControllerInput, Elr, UncleanElection};
use crate::replica::io::{BrokerImage, MetadataImage, ReplicaEffect, ReplicaInput, RequestId};
use crate::replica::isr::{Membership, Outcome, Progress};
use crate::replica::{self, Replica};
use crate::storage::log::batch::BatchHeader;
use crate::types::{BrokerEpoch, BrokerId, Epoch, Offset, PartitionEpoch};

/// The `format` of every header.
pub const FORMAT: &str = "klog-process";
/// The format version that this module defines. Brokers write the newer [`super::event::VERSION`].
pub const VERSION: u32 = 2;

/// The first line of a process log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Header {
    pub format: String,
    pub version: u32,
    pub broker: BrokerId,
    /// The number of this run of the broker, counted from 1.
    pub incarnation: u32,
}

/// A line after the header. `of` is the partition, and `index` is a position in the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Line {
    Restored(Restored),
    Step(Step),
    /// The batches that were read for the fetch response of this partition's previous step.
    Read {
        of: PartitionId,
        request: RequestId,
        batches: Vec<Batch>,
    },
    Created {
        of: PartitionId,
        index: u64,
        shows: ControllerState,
    },
    Decided(Decision),
    Deleted {
        of: PartitionId,
        index: u64,
    },
    /// The partition changed in a way that `conform accept` cannot check.
    Unmodelled {
        of: PartitionId,
        how: Unmodelled,
    },
    /// The last line. It counts the events in the log.
    End {
        how: Ending,
        events: u64,
    },
}

/// See [`Line::Unmodelled`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Unmodelled {
    Compacted,
    Reassigned,
    Adopted,
}

/// How a process exited, ordered from the least possible data loss to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Ending {
    Stop,
    Crash,
    PowerLoss,
}

/// A replica after the recovery of its log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Restored {
    pub of: PartitionId,
    pub broker_epoch: BrokerEpoch,
    pub lag_max_ms: i64,
    pub fetch_max_bytes: u32,
    pub log: Offsets,
    pub epochs: EpochsDigest,
}

/// A replica's step, and its state afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Step {
    pub of: PartitionId,
    pub took: ReplicaInput,
    /// The checksum of each batch that came with the input.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crcs: Vec<u32>,
    /// The step's effects, except `StoreEpochs`, which would repeat the whole epoch cache.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub did: Vec<ReplicaEffect>,
    pub log: Offsets,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub followers: Vec<Follower>,
    /// The number of delayed produces.
    pub waiting: usize,
    /// The rest of the replica's state, present only if the step changed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<Box<Standing>>,
}

/// A step of a partition's controller, and its state afterwards.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Decision {
    pub of: PartitionId,
    pub index: u64,
    pub took: ControllerInput,
    pub did: Vec<ControllerEffect>,
    pub shows: ControllerState,
}

/// The state of a partition's controller.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct ControllerState {
    pub image: MetadataImage,
    pub last_broker_epoch: BrokerEpoch,
    pub elr: Elr,
    pub unclean: UncleanElection,
}

/// The part of a replica's state that seldom changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Standing {
    pub role: Role,
    pub partition_epoch: PartitionEpoch,
    /// The leader epoch and partition epoch of the AlterPartition request in flight (rule S3).
    pub proposed_at: Option<(Epoch, PartitionEpoch)>,
    pub epochs: EpochsDigest,
}

/// A replica's role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Role {
    /// No metadata yet.
    #[default]
    None,
    /// A follower. `leader` is `None` if there is no leader, or if this broker is not in the
    /// assignment.
    Follower {
        epoch: Epoch,
        leader: Option<BrokerId>,
    },
    Leader(Leader),
    /// A write failed (rule D6).
    Failed,
}

/// A leader's state, except for the progress of its followers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Leader {
    pub epoch: Epoch,
    pub epoch_start: Offset,
    pub isr: BTreeSet<BrokerId>,
    /// The ISR in the pending AlterPartition request.
    pub pending: Option<Vec<(BrokerId, Option<BrokerEpoch>)>>,
    /// Whether only a metadata update can resolve the pending proposal (rule R3).
    pub outcome_unknown: bool,
    pub min_isr: u32,
    pub brokers: BTreeMap<BrokerId, BrokerImage>,
}

/// A fixed-size summary of a leader epoch cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EpochsDigest {
    /// The newest entry.
    pub last: Option<(Epoch, Offset)>,
    /// A hash of all entries.
    pub digest: u32,
}

/// Defines a struct that is serialized as an array. Serde's derived `Deserialize` accepts that
/// form.
///
/// For example, `array!(Offsets { start: Offset, leo: Offset, hw: Offset, flushed: Offset })`
/// defines `pub struct Offsets` with those public fields, and a `Serialize` that writes `[0,9,7,5]`
/// instead of `{"start":0,"leo":9,"hw":7,"flushed":5}`.
macro_rules! array {
    ($(#[$doc:meta])* $name:ident { $($field:ident: $of:ty),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
        #[expect(missing_docs, reason = "the names say it")]
        pub struct $name { $(pub $field: $of),* }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                ($(self.$field),*).serialize(serializer)
            }
        }
    };
}

array!(
    /// The offsets of a replica's log.
    Offsets { start: Offset, leo: Offset, hw: Offset, flushed: Offset }
);
array!(
    /// One follower's [`Progress`], as the leader tracks it.
    Follower {
        id: BrokerId,
        leo: Option<Offset>,
        broker_epoch: Option<BrokerEpoch>,
        leader_leo_at_fetch: Option<Offset>,
        last_fetch_ms: Option<i64>,
        last_caught_up_ms: Option<i64>,
    }
);
array!(
    /// A record batch, as its header describes it.
    Batch { base: Offset, next: Offset, epoch: Epoch, crc: u32 }
);

impl Header {
    /// Creates a version 2 header.
    pub fn new(broker: BrokerId, incarnation: u32) -> Self {
        Self { format: FORMAT.to_owned(), version: VERSION, broker, incarnation }
    }
}

impl Line {
    /// The line's partition, or `None` for the end line.
    pub fn partition(&self) -> Option<PartitionId> {
        match self {
            Self::Restored(Restored { of, .. })
            | Self::Step(Step { of, .. })
            | Self::Read { of, .. }
            | Self::Created { of, .. }
            | Self::Decided(Decision { of, .. })
            | Self::Deleted { of, .. }
            | Self::Unmodelled { of, .. } => Some(*of),
            Self::End { .. } => None,
        }
    }
}

impl ControllerState {
    pub(super) fn of(controller: &Controller) -> Self {
        let image = controller.image();
        let (elr, unclean) = controller.policy();
        Self { image, last_broker_epoch: controller.last_broker_epoch(), elr, unclean }
    }
}

impl Standing {
    pub(super) fn of(replica: &Replica) -> Self {
        Self {
            role: Role::of(replica),
            partition_epoch: replica
                .registration()
                .map_or(PartitionEpoch(0), |partition| partition.partition_epoch),
            proposed_at: replica
                .in_flight()
                .map(|request| (request.leader_epoch, request.partition_epoch)),
            epochs: EpochsDigest::of(replica.log().epochs.entries()),
        }
    }
}

impl Role {
    /// Describes a replica's role. Its *registration* is the partition's state in the last metadata
    /// that it has applied.
    fn of(replica: &Replica) -> Self {
        let (leader, partition) = match (replica.role(), replica.registration()) {
            (replica::Role::Failed, _) => return Self::Failed,
            (_, None) => return Self::None,
            (replica::Role::Leader(leader), Some(partition)) => (leader, partition),
            (role, Some(partition)) => {
                // An idle replica is written as a follower without a leader.
                let leader = partition.leader.filter(|_| *role == replica::Role::Follower);
                return Self::Follower { epoch: partition.leader_epoch, leader };
            }
        };

        // A leader's ISR is either committed, or has a pending proposal to change it.
        let (pending, outcome_unknown) = match &leader.isr.membership {
            Membership::Committed { .. } => (None, false),
            Membership::Pending { proposal, outcome, .. } => {
                (Some(proposal.isr.clone()), *outcome == Outcome::Unknown)
            }
        };
        Self::Leader(Leader {
            epoch: partition.leader_epoch,
            epoch_start: leader.epoch_start,
            isr: leader.isr.membership.committed().clone(),
            pending,
            outcome_unknown,
            min_isr: partition.min_isr,
            brokers: replica.brokers().clone(),
        })
    }

    /// The replica's leader epoch, if it is a leader or a follower.
    pub fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::Follower { epoch, .. } | Self::Leader(Leader { epoch, .. }) => Some(*epoch),
            Self::None | Self::Failed => None,
        }
    }
}

impl EpochsDigest {
    /// Summarizes an epoch cache. The digest is one xxHash32 over all epochs and start offsets,
    /// encoded as big-endian bytes.
    pub fn of(entries: &[(Epoch, Offset)]) -> Self {
        let mut hasher = XxHash32::with_seed(0);
        for (epoch, start) in entries {
            hasher.write(&epoch.0.to_be_bytes());
            hasher.write(&start.0.to_be_bytes());
        }
        Self { last: entries.last().copied(), digest: hasher.finish_32() }
    }
}

impl Offsets {
    pub(super) fn of(replica: &Replica) -> Self {
        let log = replica.log();
        Self { start: log.start, leo: log.leo, hw: log.hw, flushed: log.flushed }
    }
}

impl Follower {
    pub(super) fn of((&id, progress): (&BrokerId, &Progress)) -> Self {
        let Progress { leo, leader_leo_at_fetch, last_fetch_ms, last_caught_up_ms, broker_epoch } =
            *progress;
        Self { id, leo, broker_epoch, leader_leo_at_fetch, last_fetch_ms, last_caught_up_ms }
    }
}

impl Batch {
    /// The whole batches at the front of `records`.
    pub(super) fn all_in(mut records: &[u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let header = BatchHeader::decode(records).ok()?;
            records = records.get(header.bytes as usize..)?;
            Some(Self {
                base: header.base_offset,
                next: header.next_offset(),
                epoch: header.leader_epoch.unwrap_or(Epoch(-1)),
                crc: header.crc,
            })
        })
    }
}
