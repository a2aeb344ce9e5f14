//! A leader's deletions, by DeleteRecords or by retention (rule G5).
//!
//! The controller must allow a deletion before the log start advances, so that a follower can tell
//! it from a leader whose disk is wrong (rule W2). Followers learn the new log start from their
//! next fetch. The metadata records each allowed deletion, and a replica that has missed one
//! carries it out when it leads.

use super::Hosted;
use crate::controller::CheckInput;
use crate::replica::io::ReplicaInput;
use crate::server::metadata::deleted::Deleted;
use crate::server::steps::parts::{Event, Outcome, Output, Round, Slot};
use crate::storage::disk::Disk;
use crate::types::{Epoch, ErrorCode, Offset};

/// How long a DeleteRecords may wait for the controller beyond its timeout. In Kafka that timeout
/// covers only the followers, so clients may set it to 0.
const QUORUM_MS: i64 = 2000;

/// A DeleteRecords that waits until every ISR member's log start offset has reached `to`. Like a
/// delayed produce, it fails when its leader epoch ends (rule V1).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Deletion {
    to: Offset,
    epoch: Option<Epoch>,
    deadline_ms: i64,
    pub slot: Slot,
}

/// The log start that the leader of an epoch wants, and that the controller has yet to allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Planned {
    epoch: Epoch,
    start: Offset,
    /// How much of it is due to retention.
    expired: Offset,
}

impl<D: Disk> Hosted<D> {
    /// Starts a DeleteRecords of the records below `to`, where -1 means the high watermark.
    pub(super) fn delete_records(
        &mut self,
        to: i64,
        timeout_ms: i32,
        slot: Slot,
        round: &mut Round<'_>,
    ) {
        let hw = self.replica().hw();
        let epoch = self.leader_epoch();
        if epoch.is_some() && (to < -1 || to > hw.0 as i64) {
            round.out.push(Output::Outcome(slot, ErrorCode::OffsetOutOfRange.into()));
            return;
        }

        let requested = if to < 0 { hw } else { Offset(to as u64) };
        let to = requested.max(self.log().start()).max(self.deleted_end().unwrap_or_default());
        // Offset 0 says that none of this deletion is due to retention.
        self.plan_deletion(to, Offset(0), round);

        // On a follower, this fails with NOT_LEADER_OR_FOLLOWER at the end of the round.
        let deadline_ms = round.now_ms.saturating_add(timeout_ms.into());
        self.deletions.push(Deletion { to, epoch, deadline_ms, slot });
    }

    /// Rolls the active segment if it is old, and applies retention on the leader. Followers delete
    /// only by adopting the leader's log start.
    pub fn apply_retention(&mut self, round: &mut Round<'_>) {
        self.roll_if_due(round.wall_ms);
        let hw = self.replica().hw();
        // This is the log start that `retention.ms` and `retention.bytes` allow.
        let to = self.retention.retained(self.log(), hw, self.config, round.wall_ms);
        self.plan_deletion(to, to, round);
    }

    /// Plans to advance a leader's log start to `start`, or further if an earlier plan of the same
    /// epoch says so. The records below `expired` are deleted by retention.
    fn plan_deletion(&mut self, start: Offset, expired: Offset, round: &mut Round<'_>) {
        let Some(epoch) = self.leader_epoch() else { return };
        if start <= self.log().start() {
            return;
        }

        let mut planned = Planned { epoch, start, expired };
        if let Some(earlier) = self.planned
            && earlier.epoch == epoch
        {
            planned.start = earlier.start.max(start);
            planned.expired = earlier.expired.max(expired);
        }
        self.planned = Some(planned);
        self.delete_if_allowed(round);
    }

    /// Takes the deletions that the metadata has recorded, and carries them out on a leader.
    pub fn learn_deletions(&mut self, deleted: Deleted, round: &mut Round<'_>) {
        self.deleted = Some(deleted);
        self.delete_if_allowed(round);
    }

    /// Returns where the records that the metadata knows as deleted end in this log.
    fn deleted_end(&self) -> Option<Offset> {
        let log = self.replica().log();
        Some(self.deleted.as_ref()?.end_in(log.epochs.entries(), log.leo))
    }

    /// Whether this leader has missed a deletion, and has yet to carry it out. That waits for its
    /// high watermark, below which every record is a deleted one meanwhile.
    pub(super) fn has_deleted_records(&self) -> bool {
        self.replica().leader().is_some() && self.deleted_end() > Some(self.log().start())
    }

    /// Returns how far this leader may advance its log start.
    fn allowed_start(&self) -> Offset {
        // Below metadata version 3 there are no checks, and a deletion needs no permission. If the
        // controller does not know what was deleted, `deletable` is `None`, and nothing is allowed
        // yet.
        let Some(checks) = self.replica().checks() else { return Offset(u64::MAX) };
        let deletable = checks.deletable.unwrap_or_default();
        self.deleted_end().map_or(deletable, |end| end.min(deletable))
    }

    /// Carries out as much of the planned and the recorded deletions as is allowed and committed.
    pub(super) fn delete_if_allowed(&mut self, round: &mut Round<'_>) {
        let earlier = self.planned.take();
        let Some(epoch) = self.leader_epoch() else { return };

        // A plan ends with its leader epoch, but a recorded deletion binds every later leader.
        let from = self.log().start();
        let nothing = Planned { epoch, start: from, expired: Offset(0) };
        let mut planned = earlier.filter(|earlier| earlier.epoch == epoch).unwrap_or(nothing);
        planned.start = planned.start.max(self.deleted_end().unwrap_or_default());

        let allowed = planned.start.min(self.allowed_start());
        let to = if allowed <= self.replica().hw() { allowed.max(from) } else { from };
        if to < planned.start {
            self.planned = Some(planned);
        }
        if to > from {
            self.step(ReplicaInput::advance_log_start(to), round);
        }

        // Only the part that is due to retention is logged for the operator.
        let offsets = from..to.min(planned.expired);
        if !offsets.is_empty() {
            round.out.push(Output::Event(Event::Expired { name: self.name.clone(), offsets }));
        }
    }

    /// Treats the log as damaged if it starts later than any deletion explains. A starting broker
    /// checks the same, but the allowed deletions may become known only later.
    pub(super) fn doubt_start(&mut self) {
        let start = self.log().start();
        let checks = self.replica().checks();
        let Some(deletable) = checks.and_then(|checks| checks.deletable) else { return };
        if deletable < start && !self.has_lost_front {
            self.damage.get_or_insert_with(|| unexplained_start(start, deletable));
        }
    }

    /// Returns the deletion that this leader needs the controller to allow, if any.
    pub fn wanted_deletion(&self) -> Option<CheckInput> {
        // If no replica has the log's first records, their absence must be allowed too. Otherwise
        // the followers would object to this log start. The higher of the two offsets counts, and
        // with neither there is nothing to ask for.
        let lost_front = self.has_lost_front.then(|| self.log().start());
        let planned = self.planned.map(|planned| planned.start);
        let below = planned.max(lost_front).or(self.unrecorded_start())?;
        if below <= self.allowed_start() || below > self.replica().hw() {
            return None;
        }
        Some(CheckInput::AllowDeletion { leader_epoch: self.leader_epoch()?, below })
    }

    /// Returns the log start if it is due to deletions by klog 0.5, which recorded none.
    fn unrecorded_start(&self) -> Option<Offset> {
        let start = self.log().start();
        let is_unrecorded = self.deleted.as_ref()?.is_empty();
        (is_unrecorded && self.replica().may_delete_below(start)).then_some(start)
    }

    /// Responds to each DeleteRecords that need not wait any longer.
    pub(super) fn complete_deletions(&mut self, round: &mut Round<'_>) {
        for deletion in std::mem::take(&mut self.deletions) {
            match self.outcome_of(&deletion, round.now_ms) {
                Some(outcome) => round.out.push(Output::Outcome(deletion.slot, outcome)),
                None => self.deletions.push(deletion),
            }
        }
    }

    /// Returns the outcome of a DeleteRecords, or `None` while it must wait.
    fn outcome_of(&self, deletion: &Deletion, now_ms: i64) -> Option<Outcome> {
        let epoch = self.leader_epoch();
        let leader = match self.replica().leader() {
            Some(leader) if epoch == deletion.epoch => leader,
            _ => return Some(ErrorCode::NotLeaderOrFollower.into()),
        };

        // A follower's log start counts only if it was reported in this leader epoch.
        let has_deleted = |replica| {
            if replica == &leader.isr.leader {
                return self.log().start() >= deletion.to;
            }
            let reported = self.follower_starts.get(replica);
            reported.is_some_and(|start| start.epoch == epoch && start.log_start >= deletion.to)
        };
        // The maximal ISR includes the members that are only proposed so far.
        if leader.isr.membership.maximal().iter().all(has_deleted) {
            return Some(Outcome { offset: Some(deletion.to), ..ErrorCode::None.into() });
        }

        let waits_for_controller = self.log().start() < deletion.to;
        let grace_ms = if waits_for_controller { QUORUM_MS } else { 0 };
        let has_timed_out = now_ms >= deletion.deadline_ms.saturating_add(grace_ms);
        has_timed_out.then(|| ErrorCode::RequestTimedOut.into())
    }
}

/// Describes the damage of a log that starts later than any deletion explains.
pub fn unexplained_start(start: Offset, deletable: Offset) -> String {
    format!("it starts at offset {start}, but only the records below {deletable} were deleted")
}
