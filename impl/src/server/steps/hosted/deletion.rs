//! A leader's deletions, by DeleteRecords or by retention (rule G5).
//!
//! The controller must allow a deletion before the log start advances, so that a follower can tell
//! it from a leader whose disk is wrong (rule W2). Followers learn the new log start from their
//! next fetch.

use super::Hosted;
use crate::controller::CheckInput;
use crate::replica::io::ReplicaInput;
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
    pub(super) fn delete_records(
        &mut self,
        (to, timeout_ms): (i64, i32),
        slot: Slot,
        round: &mut Round<'_>,
    ) {
        let (hw, epoch) = (self.replica().hw(), self.leader_epoch());
        if epoch.is_some() && (to < -1 || to > hw.0 as i64) {
            return round.out.push(Output::Outcome(slot, ErrorCode::OffsetOutOfRange.into()));
        }
        let to = u64::try_from(to).map_or(hw, Offset).max(self.log().start());
        self.plan_deletion(to, Offset(0), round);
        let deadline_ms = round.now_ms.saturating_add(timeout_ms.into());
        self.deletions.push(Deletion { to, epoch, deadline_ms, slot });
    }

    /// Rolls the active segment if it is old, and applies retention on the leader. Followers delete
    /// only by adopting the leader's log start.
    pub fn apply_retention(&mut self, round: &mut Round<'_>) {
        self.roll_if_due(round.wall_ms);
        let (log, hw) = (self.log(), self.replica().hw());
        let to = self.retention.retained(log, hw, self.config, round.wall_ms);
        self.plan_deletion(to, to, round);
    }

    fn plan_deletion(&mut self, start: Offset, expired: Offset, round: &mut Round<'_>) {
        let Some(epoch) = self.leader_epoch().filter(|_| start > self.log().start()) else {
            return;
        };
        let earlier = self.planned.filter(|planned| planned.epoch == epoch);
        let start = earlier.map_or(start, |planned| planned.start.max(start));
        let expired = earlier.map_or(expired, |planned| planned.expired.max(expired));
        self.planned = Some(Planned { epoch, start, expired });
        self.delete_if_allowed(round);
    }

    /// Carries out as much of the planned deletion as the controller has allowed.
    pub(super) fn delete_if_allowed(&mut self, round: &mut Round<'_>) {
        let (epoch, from) = (self.leader_epoch(), self.log().start());
        let Some(planned) = self.planned.take().filter(|planned| Some(planned.epoch) == epoch)
        else {
            return;
        };
        let deletable = self.replica().checks().map(|checks| checks.deletable.unwrap_or_default());
        let to = deletable.map_or(planned.start, |deletable| deletable.min(planned.start));
        self.planned = (to < planned.start).then_some(planned);
        if to > from {
            self.step(ReplicaInput::advance_log_start(to), round);
        }
        let offsets = from..to.min(planned.expired);
        if offsets.is_empty() {
            return;
        }
        round.out.push(Output::Event(Event::Expired { name: self.name.clone(), offsets }));
    }

    /// Treats the log as damaged if it starts later than any deletion explains. A starting broker
    /// checks the same, but the allowed deletions may become known only later.
    pub(super) fn doubt_start(&mut self) {
        let (start, checks) = (self.log().start(), self.replica().checks());
        let Some(deletable) = checks.and_then(|checks| checks.deletable) else { return };
        if deletable < start && !self.has_lost_front {
            self.damage.get_or_insert_with(|| unexplained_start(start, deletable));
        }
    }

    /// Returns the deletion that this leader needs the controller to allow, if any.
    pub fn wanted_deletion(&self) -> Option<CheckInput> {
        let lost_front = self.has_lost_front.then(|| self.log().start());
        let below = self.planned.map(|planned| planned.start).max(lost_front)?;
        let leader_epoch =
            self.leader_epoch().filter(|_| !self.replica().may_delete_below(below))?;
        Some(CheckInput::AllowDeletion { leader_epoch, below })
    }

    /// Returns the outcome of a DeleteRecords, or `None` while it must wait.
    pub(super) fn verdict(&self, deletion: &Deletion, now_ms: i64) -> Option<Outcome> {
        let (epoch, leader) = (self.leader_epoch(), self.replica().leader());
        let Some(leader) = leader.filter(|_| epoch == deletion.epoch) else {
            return Some(ErrorCode::NotLeaderOrFollower.into());
        };
        let start_of = |id| match self.follower_starts.get(id) {
            _ if *id == leader.isr.leader => Some(self.log().start()),
            Some((fetched_in, start)) if *fetched_in == epoch => Some(*start),
            _ => None,
        };
        if leader.isr.membership.maximal().iter().all(|id| start_of(id) >= Some(deletion.to)) {
            return Some(Outcome { offset: Some(deletion.to), ..ErrorCode::None.into() });
        }
        let grace_ms = if self.log().start() < deletion.to { QUORUM_MS } else { 0 };
        (now_ms >= deletion.deadline_ms.saturating_add(grace_ms))
            .then(|| ErrorCode::RequestTimedOut.into())
    }
}

pub fn unexplained_start(start: Offset, deletable: Offset) -> String {
    format!("it starts at offset {start}, but only the records below {deletable} were deleted")
}
