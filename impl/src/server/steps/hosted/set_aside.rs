//! Decides which records a replica must copy to a stray directory before it truncates them.
//!
//! Records that may be committed, and on no other replica, are set aside. The high watermark can
//! understate what is committed: it lags on a follower, and falls back to the last checkpoint after
//! a crash. The decision therefore also considers unclean elections.
//!
//! Records that merely diverge from the leader's get a provisional copy, because their truncation
//! may be stale: that leader may have been deposed, and a later one may have committed the records
//! (docs/recovery.md).
//!
//! A copy that is set aside stays there, and the operator is warned. A provisional copy is deleted
//! silently once it is obsolete. It is set aside too if an unclean election comes first.

use std::ops::Range;

use super::Hosted;
use crate::replica::Replica;
use crate::server::settings::Cleanup;
use crate::server::steps::parts::{Event, Output, Round};
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::provisional::Provisional;
use crate::storage::data::stray::{self, Stray};
use crate::storage::disk::Disk;
use crate::storage::log::salvage::epoch_at;
use crate::storage::log::{Log, LogError};
use crate::types::{Epoch, Offset};

/// The metadata that tells a replica whether it may have the last copy of a committed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct SetAsidePolicy {
    /// The last epoch whose leader may have lacked committed records that this replica has.
    pub unclean: Option<Epoch>,
    pub has_leader: bool,
    pub is_assigned: bool,
    /// Whether a reassignment may remove another replica as soon as this one is in sync.
    pub takes_over: bool,
    /// Whether this replica and some other are in the ISR.
    pub shares_isr: bool,
}

impl SetAsidePolicy {
    /// Whether this log may have committed records that no leader has.
    pub fn may_be_last_copy<D: Disk>(self, log: &Log<D>) -> bool {
        let is_empty = log.start() >= log.leo();

        // A log that ends in an epoch before an unclean election may have committed records that
        // the elected leader lacked. If there was no such election, `unclean` is `None`, and no
        // epoch is below it. Without a leader, no other log is known to have the records either.
        let predates_unclean_election = log.epochs().last().map(|entry| entry.epoch) < self.unclean;
        !is_empty && (predates_unclean_election || !self.has_leader)
    }

    /// Saves the records that a step is about to truncate, which start at `from`. They are set
    /// aside if this log may be the last copy of committed records, or if an assigned replica
    /// truncates below its high watermark. `hw` is the high watermark before the step, and `after`
    /// is the replica's state after the step.
    ///
    /// Usually the log will end at `from`. But a follower that starts over drops its whole log:
    /// `from` is then the old log start, and the log will end at the new one, `after.leo()`.
    pub(super) fn copy_truncated<D: Disk>(
        self,
        name: &TopicPartition,
        hw: Offset,
        after: &Replica,
        log: &Log<D>,
        from: Offset,
    ) -> Result<Option<Kept>, LogError> {
        if from > log.start() {
            // Validate the batches around `from`, because a corrupt base offset would shift the
            // truncation point and drop committed records. `check` also reads the batches that
            // border on its range, so an empty range is enough.
            log.check(from..from)?;
        }

        // A log in memory has no directory beside which a copy could go.
        let Some(directory) = log.disk().directory() else { return Ok(None) };
        let directory_log = || log.over(directory.clone());

        // The state machine has truncated already, so `after.leo()` is where the log will end.
        let drops_committed = self.is_assigned && after.leo() < hw;
        if from < log.leo() && (drops_committed || self.may_be_last_copy(log)) {
            let provisional_epochs = None;
            let stray = stray::copy(name, &directory_log(), from, hw, provisional_epochs)?;
            return Ok(Some(Kept::SetAside(stray)));
        }

        // Otherwise only the records that have diverged from the leader's get a provisional copy. A
        // follower that starts over at a higher offset drops only records that the leader has
        // deleted, and then copies nothing.
        let diverged = from.max(after.leo());
        if !self.is_assigned || diverged >= log.leo() {
            return Ok(None);
        }

        // The copy is labelled with the epoch of its first record and the epoch of the truncation.
        // They later show whether it is obsolete, or was followed by an unclean election.
        let first_epoch = epoch_at(log.epochs(), diverged);
        let truncated_in = after.registration().map(|partition| partition.leader_epoch);
        let provisional_epochs = Some([first_epoch, truncated_in]);
        let stray = stray::copy(name, &directory_log(), diverged, hw, provisional_epochs)?;
        let copy = Provisional { stray, first_epoch, truncated_in };
        Ok(Some(Kept::Provisional { copy, first_seen_ms: None }))
    }
}

/// A copy of truncated records.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kept {
    /// A copy that stays, and must be reported to the operator.
    SetAside(Stray),
    /// A copy that is deleted once it is obsolete, or older than the topic's retention.
    Provisional {
        copy: Provisional,
        /// When this process first saw the copy.
        first_seen_ms: Option<i64>,
    },
}

/// Whether a leader that may lack committed records has been elected since the truncation.
fn may_be_last_copy(copy: &Provisional, policy: Option<SetAsidePolicy>) -> bool {
    // Without an unclean election, `unclean` is `None`, which is never the greater.
    policy.is_some_and(|policy| policy.unclean > copy.truncated_in)
}

/// Whether the replica has the records again, or knows that they can never be committed.
fn is_obsolete(copy: &Provisional, replica: &Replica) -> bool {
    let Range { start, end } = copy.stray.offsets;
    let epoch_now = replica.log().epochs.epoch_for_offset(start);
    // If a record of another epoch is committed at the copy's first offset, the copied records
    // can never be committed. If the high watermark has passed the whole copy, each of its
    // offsets has its final record.
    let is_replaced = replica.hw() > start && epoch_now.is_some() && epoch_now != copy.first_epoch;
    is_replaced || replica.hw() >= end
}

impl<D: Disk> Hosted<D> {
    /// Tells the operator of each copy that must stay, and deletes those that are obsolete.
    pub fn review_copies(&mut self, round: &mut Round<'_>) {
        for kept in std::mem::take(&mut self.kept) {
            // This yields a copy that stays for the operator, and skips any other.
            let stray = match kept {
                Kept::SetAside(stray) => stray,
                Kept::Provisional { copy, .. }
                    if may_be_last_copy(&copy, self.set_aside_policy) =>
                {
                    let Some(directory) = self.log().disk().directory() else { continue };
                    let handed_over = copy.hand_over(directory);
                    let Some(stray) = self.or_note_failure(handed_over) else { continue };
                    stray
                }
                Kept::Provisional { copy, first_seen_ms } => {
                    let since_ms = first_seen_ms.unwrap_or(round.now_ms);
                    if is_obsolete(&copy, self.replica())
                        || self.has_expired(round.now_ms - since_ms)
                    {
                        self.remove_copy(&copy.stray);
                    } else {
                        self.kept.push(Kept::Provisional { copy, first_seen_ms: Some(since_ms) });
                    }
                    continue;
                }
            };
            round.out.push(Output::Event(Event::SetAside { name: self.name.clone(), stray }));
        }
    }

    /// Takes over the copies that an earlier process has made.
    pub fn inherit(&mut self, copies: Vec<Provisional>) {
        for copy in copies {
            self.kept.push(Kept::Provisional { copy, first_seen_ms: None });
        }
    }

    /// Whether the topic's retention would have deleted a record of this age.
    fn has_expired(&self, age_ms: i64) -> bool {
        self.config.cleanup != Cleanup::Compact
            && self.config.retention_ms.is_some_and(|retention_ms| age_ms as u64 > retention_ms)
    }

    fn remove_copy(&mut self, copy: &Stray) {
        let Some(directory) = self.log().disk().directory() else { return };
        let removed = stray::remove(&self.name, directory, copy);
        self.or_note_failure(removed);
    }
}
