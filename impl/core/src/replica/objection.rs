//! A replica's checks of its leader and of the metadata (rules W1 to W4).
//!
//! A broker's disk may be wrong without the broker knowing it. So a replica gives up no record that
//! it knows to be committed unless the metadata explains it. It keeps its log, and objects.

use serde::{Deserialize, Serialize};

use super::Replica;
use super::follower::truncation_offset;
use super::io::{Checks, FetchResponse};
use crate::types::{Epoch, ErrorCode, Offset};

/// Why a replica refuses to follow its leader or the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Grounds {
    /// The leader lacks a record that this replica knows to be committed (rule W1).
    Committed {
        /// The leader epoch of the last record below `hw`.
        epoch: Epoch,
        /// This replica's high watermark.
        hw: Offset,
    },
    /// The leader's log starts at this offset, which no deletion explains (rule W2).
    LogStart(Offset),
    /// This replica is elected with an empty log, although the partition has had records (rule W3).
    EmptyLog,
    /// This replica's log has this leader epoch, which the metadata has not reached (rule W4).
    NewerEpoch(Epoch),
}

impl Replica {
    /// What this replica objects to, with the leader epoch of the image that it objects in.
    pub fn objection(&self) -> Option<(Epoch, Grounds)> {
        self.objection
    }

    /// What the last metadata update lets this replica check, or `None` if it checks nothing.
    pub fn checks(&self) -> Option<Checks> {
        self.checks
    }

    /// Whether a leader may advance its log start to `to` (rule W2). If not, it must first have the
    /// controller allow that, with [`CheckInput::AllowDeletion`].
    ///
    /// [`CheckInput::AllowDeletion`]: crate::controller::CheckInput::AllowDeletion
    pub fn may_delete_below(&self, to: Offset) -> bool {
        // While the allowed offset is unknown (`None`), nothing may be deleted.
        self.checks.is_none_or(|checks| Some(to) <= checks.deletable)
    }

    /// Returns the grounds on which a follower must ignore this response, if any (rules W1, W2).
    pub(super) fn grounds_against(&self, response: &FetchResponse) -> Option<Grounds> {
        let checks = self.checks?;
        // After any other error the follower leaves its log alone, so there is nothing to refuse.
        if !matches!(response.error, ErrorCode::None | ErrorCode::OffsetOutOfRange) {
            return None;
        }

        // Rule W2: the follower would have to raise its log start, beyond the offset below which
        // the controller has allowed deletions. So the leader has lost the front of its log.
        if let Some((start, deletable)) = response.log_start.zip(checks.deletable)
            && start > deletable.max(self.log.start)
        {
            return Some(Grounds::LogStart(start));
        }

        // Rule W1: would the truncation remove a record below the high watermark? There is none to
        // remove if the log start has reached the high watermark.
        let diverging = response.diverging.filter(|_| response.error == ErrorCode::None)?;
        let hw = self.log.hw;
        let to = truncation_offset(diverging, &self.log.epochs, self.log.leo);
        if to.max(self.log.start) >= hw {
            return None;
        }

        // The follower obeys all the same if its last committed record is from before an unclean
        // election. It also obeys if `defends_from` is `None`, which means that its last objection
        // to this leader was a false alarm (rule W8).
        let epoch = self.log.epochs.epoch_for_offset(Offset(hw.0 - 1))?;
        (epoch >= checks.defends_from?).then_some(Grounds::Committed { epoch, hw })
    }

    /// Whether this replica must not lead, because it has lost its whole log (rule W3).
    pub(super) fn has_lost_its_log(&self) -> bool {
        self.log.leo == Offset(0) && self.checks.is_some_and(|checks| checks.had_records)
    }
}
