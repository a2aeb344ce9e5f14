//! The events of a process log: format `klog-process`, versions 3 to 5.
//!
//! They have all the lines of version 2 ([`super::line`]) unchanged, plus the events defined here.
//! In an event, `index` is the position of the command in the metadata log.

use std::fmt;
use std::num::NonZero;

use serde::de::value::{EnumAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, EnumAccess, VariantAccess as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::PartitionId;
use super::line::{ControllerState, Decision, Header, Line};
use crate::controller::{CheckInput, ControllerEffect, FlushReport, Reassignment, RecoveryInput};
use crate::replica::io::Checks;
use crate::types::{BrokerId, Offset};

/// The `version` that a broker writes.
pub const VERSION: u32 = 5;

/// Creates the header line of a process log.
pub fn header(broker: BrokerId, incarnation: u32) -> Header {
    Header { version: VERSION, ..Header::new(broker, incarnation) }
}

/// A line after the header.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// The controller has accepted a reassignment, or its cancellation.
    Reassigned(Reassigned),
    /// Election by log comparison is enabled for the partition as of this metadata log index.
    RecoversByLogs((PartitionId, u64)),
    /// The controller has accepted a replica's report of its log, or an operator's election.
    Recovering(Recovering),
    /// The partition's topic is compacted from now on.
    Compactable(Compactable),
    /// The replica is about to replace the front of its log with compacted segments.
    Compacted(Compacted),
    /// The broker is about to delete its log of this partition.
    Removed(PartitionId),
    /// The broker is about to rename its damaged log of this partition to a stray directory.
    Damaged(PartitionId),
    /// The broker's disk was replaced with an empty one after this process exited. This is always
    /// the last event.
    DiskReplaced,
    /// The rules of metadata version 3 are enabled for the partition as of this metadata log index.
    Safeguarded((PartitionId, u64)),
    /// The controller has accepted a replica's report that it flushes for a reassignment.
    FlushConfirmed(FlushConfirmed),
    /// Something other than the broker has changed its disk after this process exited, or the
    /// broker will find that something has. Only [`Self::DiskReplaced`] may follow.
    DiskAltered,
    /// The controller has accepted an objection, a planned deletion, or a report of first records.
    Checked(Checked),
    /// The replica's next metadata updates come with these checks. A restored replica has none.
    Notified((PartitionId, Option<Checks>)),
    /// The metadata may lack changes from before this metadata log index.
    Distrusted((PartitionId, u64)),
    /// The rules of metadata version 4 are enabled for the partition as of this metadata log index.
    RecordsStarts((PartitionId, u64)),
    /// The rules of metadata version 5 are enabled for the partition.
    KeepsStarts(KeepsStarts),
    /// An event that version 2 of the format also has.
    #[serde(untagged)]
    Line(Line),
}

/// See [`Event::KeepsStarts`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeepsStarts {
    /// The partition.
    pub of: PartitionId,
    /// The metadata log index from which the rules apply.
    pub index: u64,
    /// The number of epoch starts that the controller never forgets.
    pub kept: NonZero<u8>,
}

/// See [`Event::Reassigned`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Reassigned {
    pub of: PartitionId,
    pub index: u64,
    /// The target replicas, or `None` for a cancellation.
    pub target: Option<Vec<BrokerId>>,
    pub did: Vec<ControllerEffect>,
    pub shows: ControllerState,
    pub in_progress: Reassignment,
}

/// See [`Event::Recovering`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Recovering {
    pub of: PartitionId,
    pub index: u64,
    pub took: RecoveryInput,
    pub did: Vec<ControllerEffect>,
    pub shows: ControllerState,
}

/// See [`Event::FlushConfirmed`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct FlushConfirmed {
    pub of: PartitionId,
    pub index: u64,
    pub took: FlushReport,
    pub did: Vec<ControllerEffect>,
    pub shows: ControllerState,
}

/// See [`Event::Checked`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Checked {
    pub of: PartitionId,
    pub index: u64,
    pub took: CheckInput,
    pub did: Vec<ControllerEffect>,
    pub shows: ControllerState,
}

/// See [`Event::Compactable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Compactable {
    pub of: PartitionId,
    pub index: u64,
}

/// See [`Event::Compacted`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Compacted {
    /// The partition.
    pub of: PartitionId,
    /// The offset below which the log is compacted. Later batches are unchanged.
    pub upto: Offset,
}

impl Event {
    /// The event's partition, or `None` if the event concerns the whole broker.
    pub fn partition(&self) -> Option<PartitionId> {
        match self {
            Self::Reassigned(Reassigned { of, .. })
            | Self::RecoversByLogs((of, _))
            | Self::Recovering(Recovering { of, .. })
            | Self::Safeguarded((of, _))
            | Self::RecordsStarts((of, _))
            | Self::KeepsStarts(KeepsStarts { of, .. })
            | Self::FlushConfirmed(FlushConfirmed { of, .. })
            | Self::Compactable(Compactable { of, .. })
            | Self::Compacted(Compacted { of, .. })
            | Self::Checked(Checked { of, .. })
            | Self::Notified((of, _))
            | Self::Distrusted((of, _))
            | Self::Damaged(of)
            | Self::Removed(of) => Some(*of),
            Self::DiskReplaced | Self::DiskAltered => None,
            Self::Line(line) => line.partition(),
        }
    }

    /// The metadata log index of the command that caused the event, if any.
    pub fn index(&self) -> Option<u64> {
        match self {
            Self::Reassigned(Reassigned { index, .. })
            | Self::RecoversByLogs((_, index))
            | Self::Recovering(Recovering { index, .. })
            | Self::Safeguarded((_, index))
            | Self::RecordsStarts((_, index))
            | Self::KeepsStarts(KeepsStarts { index, .. })
            | Self::FlushConfirmed(FlushConfirmed { index, .. })
            | Self::Compactable(Compactable { index, .. })
            | Self::Checked(Checked { index, .. })
            | Self::Distrusted((_, index))
            | Self::Line(
                Line::Created { index, .. }
                | Line::Decided(Decision { index, .. })
                | Line::Deleted { index, .. },
            ) => Some(*index),
            _ => None,
        }
    }
}

/// This is written by hand because a derived implementation would buffer each line, and then fail
/// on maps with numeric keys.
impl<'de> Deserialize<'de> for Event {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("Event", &[], EventVisitor)
    }
}

struct EventVisitor;

impl<'de> Visitor<'de> for EventVisitor {
    type Value = Event;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an event")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, event: A) -> Result<Event, A::Error> {
        let (kind, content) = event.variant::<String>()?;
        match kind.as_str() {
            "reassigned" => content.newtype_variant().map(Event::Reassigned),
            "recovers-by-logs" => content.newtype_variant().map(Event::RecoversByLogs),
            "recovering" => content.newtype_variant().map(Event::Recovering),
            "safeguarded" => content.newtype_variant().map(Event::Safeguarded),
            "records-starts" => content.newtype_variant().map(Event::RecordsStarts),
            "keeps-starts" => content.newtype_variant().map(Event::KeepsStarts),
            "flush-confirmed" => content.newtype_variant().map(Event::FlushConfirmed),
            "compactable" => content.newtype_variant().map(Event::Compactable),
            "compacted" => content.newtype_variant().map(Event::Compacted),
            "removed" => content.newtype_variant().map(Event::Removed),
            "damaged" => content.newtype_variant().map(Event::Damaged),
            "checked" => content.newtype_variant().map(Event::Checked),
            "notified" => content.newtype_variant().map(Event::Notified),
            "distrusted" => content.newtype_variant().map(Event::Distrusted),
            "disk-altered" => content.unit_variant().map(|()| Event::DiskAltered),
            "disk-replaced" => content.unit_variant().map(|()| Event::DiskReplaced),
            // Any other kind is a line of version 2. Its name was consumed, so `Begun` replays it.
            _ => Line::deserialize(EnumAccessDeserializer::new(Begun::<A> { kind, content }))
                .map(Event::Line),
        }
    }
}

/// A partly deserialized event, of which only the variant name has been read.
struct Begun<'de, A: EnumAccess<'de>> {
    kind: String,
    content: A::Variant,
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for Begun<'de, A> {
    type Error = A::Error;
    type Variant = A::Variant;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, A::Variant), A::Error> {
        Ok((seed.deserialize(StrDeserializer::<A::Error>::new(&self.kind))?, self.content))
    }
}
