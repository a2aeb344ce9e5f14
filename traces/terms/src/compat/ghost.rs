//! The closed ghost state, in which `read` also tells whether a copy of a record survives.
//!
//! The *ghost* state holds the history variables, and its lists are indexed by offset. A *closed*
//! type is frozen as release 0.2 had it, so that programs written for that release still compile.
//! The *open* type of the same name can grow, and does the work. The open one keeps `read` and
//! `surviving` apart. `Opened` presents a closed cluster state (a `World`) as an open one.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::trace::CommittedRecord;
use super::view::Opened;
use super::{Action, ClientResponse, Released, World, released};
pub use crate::ghost::Sequences;

#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Ghost {
    // Doc comments would change the JSON schema of this type, so these are plain comments.
    //
    // For each offset, the first value that was committed there. A value identifies a record.
    pub committed: Vec<Option<u8>>,
    // For each offset, the min ISR when its value was committed.
    pub floors: Vec<u8>,
    /// For each offset, the first value that a live broker exposed. A committed value is cleared
    /// when its last copy is destroyed.
    pub read: Vec<Option<u8>>,
    // For each offset, a bit mask of the brokers that lost the record in a power loss.
    pub lost: Vec<u8>,
    // Leaders have deleted the records below this offset.
    pub deleted: u8,
    // For each value, a bit mask of the brokers that held it while its produce was delayed.
    pub held: Vec<u8>,
    // There has been an unclean election.
    pub unclean: bool,
    // Each of these flags says that some step has violated a property.
    pub read_differs: bool,
    pub leader_hw_fell: bool,
    pub dishonest: bool,
    pub refused_written: bool,
    pub epoch_shared: bool,
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub sequences: Sequences,
}

impl Released for Ghost {
    type Open = crate::Ghost;

    fn to_open(&self) -> crate::Ghost {
        let committed_at = |offset: usize| self.committed.get(offset).copied().flatten();

        // Split the closed `read` into the two open lists.
        let mut read = Vec::new();
        let mut surviving = Vec::new();
        for (offset, &closed_read) in self.read.iter().enumerate() {
            let (first_read, surviving_value) = match (committed_at(offset), closed_read) {
                // Only a committed value counts as surviving.
                (None, value) => (value, None),
                (Some(_), Some(value)) => (Some(value), Some(value)),
                // The closed state has cleared this value, because its last copy was destroyed.
                (Some(committed), None) => (Some(committed), None),
            };
            read.push(first_read);
            surviving.push(surviving_value);
        }
        // The open list has entries only up to the last committed offset.
        surviving.truncate(self.committed.len());

        // The fields that the release lacked get the values with which a run starts.
        let mut open = crate::Ghost {
            committed: self.committed.clone(),
            latest: Vec::new(),
            excused: Vec::new(),
            unclean_epoch: 0,
            exemptions: 0,
            floors: self.floors.clone(),
            read,
            surviving,
            acknowledged: None,
            lost: self.lost.clone(),
            deleted: self.deleted,
            held: self.held.clone(),
            unclean: self.unclean,
            read_differs: self.read_differs,
            leader_hw_fell: self.leader_hw_fell,
            dishonest: self.dishonest,
            refused_written: self.refused_written,
            epoch_shared: self.epoch_shared,
            sequences: self.sequences,
            disks: crate::ghost::Disks::default(),
            choice: None,
        };

        // A run is outside the claim after an unclean election, or once min ISR brokers have lost
        // the same record. The release then checked no record any more, whereas the open state
        // lists the records that are *excused* from the checks. So excuse those of every epoch.
        if open.outside_claim() {
            open.excuse_before(u8::MAX);
        }
        open
    }

    fn from_open(open: &crate::Ghost) -> Self {
        // At a committed offset, the closed `read` has the value only while a copy survives.
        let mut read = open.read.clone();
        for ((read, surviving), committed) in
            read.iter_mut().zip(&open.surviving).zip(&open.committed)
        {
            if committed.is_some() {
                *read = *surviving;
            }
        }

        Self {
            committed: open.committed.clone(),
            floors: open.floors.clone(),
            read,
            lost: open.lost.clone(),
            deleted: open.deleted,
            held: open.held.clone(),
            unclean: open.unclean,
            read_differs: open.read_differs,
            leader_hw_fell: open.leader_hw_fell,
            dishonest: open.dishonest,
            refused_written: open.refused_written,
            epoch_shared: open.epoch_shared,
            sequences: open.sequences,
        }
    }
}

impl Ghost {
    pub fn outside_claim(&self) -> bool {
        self.to_open().outside_claim()
    }

    pub fn lost_too_much(&self) -> bool {
        self.to_open().lost_too_much()
    }

    pub fn surviving(&self) -> impl Iterator<Item = CommittedRecord> {
        self.to_open().surviving().collect::<Vec<_>>().into_iter()
    }

    pub fn committed_since(&self, before: &Self) -> Vec<CommittedRecord> {
        self.to_open().committed_since(&before.to_open())
    }

    pub fn is_affected_by<W: World>(
        before: &W,
        after: &W,
        action: Action,
        responses: &[ClientResponse],
    ) -> bool {
        let [before, after] = [before, after].map(Opened::new);
        crate::Ghost::is_affected_by(&before, &after, action.to_open(), responses)
    }

    /// Returns the ghost state after a step, or `None` if it is unchanged.
    pub fn after<W: World>(
        &self,
        before: &W,
        after: &W,
        action: Action,
        responses: &[ClientResponse],
    ) -> Option<Self> {
        let [before, after] = [before, after].map(Opened::new);
        let next = self.to_open().after(&before, &after, action.to_open(), responses)?;

        // The step may have changed only fields that the closed state lacks.
        Some(released(&next)).filter(|next| next != self)
    }
}
