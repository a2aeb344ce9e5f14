//! A leader's check that it has not been replaced. It needs no clock, no write and no quorum.
//!
//! A successor comes from the ISR. So a leader still led at some moment if every member of its ISR
//! has followed it after that moment. A *leadership check* waits for that evidence.
//!
//! One fetch is no evidence, because it may have spent any time on its way. But a follower sends
//! its next fetch on a connection only once it has handled the response to the previous one. So the
//! second fetch that arrives on one connection was sent after the leadership check began.

use std::collections::BTreeMap;

use super::Hosted;
use crate::replica::io::FetchRequest;
use crate::storage::disk::Disk;
use crate::types::{BrokerId, Epoch};

/// The number of a leadership check. The first has the number 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeadershipCheck(u64);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct LeadershipChecks {
    latest: LeadershipCheck,
    followers: BTreeMap<BrokerId, LastFetch>,
}

/// What a follower's last fetch has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct LastFetch {
    connection: u64,
    epoch: Option<Epoch>,
    /// The latest leadership check when the fetch arrived.
    arrived_after: LeadershipCheck,
    /// The latest leadership check that is known to have begun before the fetch was sent.
    sent_after: LeadershipCheck,
}

impl LeadershipChecks {
    /// Notes a follower's fetch that has just arrived on this connection.
    pub(super) fn note(&mut self, follower: BrokerId, connection: u64, epoch: Option<Epoch>) {
        if self.latest == LeadershipCheck::default() {
            return;
        }

        let previous = self.followers.get(&follower);
        let previous = previous.filter(|last| (last.connection, last.epoch) == (connection, epoch));
        let sent_after = previous.map_or_default(|last| last.arrived_after);
        let fetch = LastFetch { connection, epoch, arrived_after: self.latest, sent_after };
        self.followers.insert(follower, fetch);
    }

    /// Returns the latest leadership check after which this replica has followed the leader of
    /// `epoch`.
    fn answered_by(&self, follower: BrokerId, epoch: Option<Epoch>) -> LeadershipCheck {
        let last = self.followers.get(&follower).filter(|last| last.epoch == epoch);
        last.map_or_default(|last| last.sent_after)
    }
}

impl<D: Disk> Hosted<D> {
    pub fn begin_leadership_check(&mut self) -> LeadershipCheck {
        self.leadership_checks.latest.0 += 1;
        self.leadership_checks.latest
    }

    /// Whether this replica is sure to have been the only leader when the leadership check began in
    /// `epoch`. Under min ISR it never is, because a successor may then come from the ELR.
    pub fn has_led_at(&self, call: LeadershipCheck, epoch: Epoch) -> bool {
        let Some(leader) = self.replica().leader() else { return false };
        let has_answered = |member: &BrokerId| {
            *member == leader.isr.leader
                || self.leadership_checks.answered_by(*member, Some(epoch)) >= call
        };
        self.writable_epoch() == Ok(epoch)
            && leader.isr.membership.maximal().iter().all(has_answered)
    }

    /// Whether a leadership check needs the next fetch of this follower, so that this one must not
    /// wait.
    pub fn awaits_next_after(&self, fetch: &FetchRequest) -> bool {
        let Some(follower) = fetch.replica_id else { return false };
        self.leadership_checks.answered_by(follower, fetch.current_epoch)
            < self.leadership_checks.latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_second_fetch_of_one_connection_and_epoch_answers_a_leadership_check() {
        let follower = BrokerId(2);
        let answered_after = |fetches: &[(u64, i32)]| {
            let mut calls =
                LeadershipChecks { latest: LeadershipCheck(1), ..LeadershipChecks::default() };
            calls.note(follower, 7, Some(Epoch(3)));
            calls.latest = LeadershipCheck(2);
            for &(connection, epoch) in fetches {
                calls.note(follower, connection, Some(Epoch(epoch)));
            }
            calls.answered_by(follower, Some(Epoch(3))) == LeadershipCheck(2)
        };

        assert!(answered_after(&[(7, 3), (7, 3)]));
        assert!(answered_after(&[(8, 3), (8, 3)]));

        // Each of these fetches may have been on its way when the leadership check began.
        assert!(!answered_after(&[(7, 3)]));
        assert!(!answered_after(&[(7, 3), (8, 3)]));
        assert!(!answered_after(&[(7, 2), (7, 3)]));

        // This follower has moved on to a later leader.
        assert!(!answered_after(&[(7, 4), (7, 4)]));
    }
}
