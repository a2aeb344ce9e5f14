//! Tracks the heartbeats that members send to the leader.
//!
//! Heartbeats and replication use different connections, so replication can fail while heartbeats
//! still arrive. The leader therefore accepts a heartbeat only if its sender keeps up with the log.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::runtime::Instant;
use crate::types::Members;

/// A member's liveness, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    /// The time since the last accepted heartbeat, or since this leader was elected.
    pub silence: Duration,
    /// Whether the member refused the leader's last connection and has sent no heartbeat since.
    pub is_refused: bool,
}

/// The sessions of the last term in which this voter led.
#[derive(Default)]
pub struct Sessions {
    term: u64,
    by_member: BTreeMap<u64, Session>,
}

impl Sessions {
    /// Returns the members' sessions. A new term restarts every session.
    pub fn of_term(&mut self, term: u64, members: &Members) -> &mut BTreeMap<u64, Session> {
        if self.term != term {
            *self = Self { term, by_member: BTreeMap::new() };
        }

        self.by_member.retain(|id, _| members.membership().get_node(id).is_some());
        for (&id, _) in members.nodes() {
            self.by_member
                .entry(id)
                .or_insert_with(|| Session { heard: Instant::now(), goal: None });
        }
        &mut self.by_member
    }
}

pub struct Session {
    /// The time of the last accepted heartbeat.
    pub heard: Instant,
    /// The number of entries that the follower must have, and the time when this goal was set. The
    /// goal is raised to the number of committed entries only periodically, because followers
    /// always trail a busy leader.
    goal: Option<(u64, Instant)>,
}

/// A follower's replication progress, as the leader sees it.
pub struct Progress {
    /// The send time of the last request that the follower responded to.
    pub answered: Option<Instant>,
    /// How many entries the follower has.
    pub matched: u64,
    /// How many entries are committed.
    pub committed: u64,
}

impl Session {
    /// Fails with the reason if the follower has not responded for the time `lag`, or has not
    /// reached its goal.
    pub fn check(&mut self, progress: &Progress, lag: Duration) -> Result<(), String> {
        let &Progress { answered, matched, committed } = progress;
        if answered.is_none_or(|at| at.elapsed() > lag) {
            return Err(
                "it does not answer the leader; check the way to its port, and its disk".into()
            );
        }

        // Once the goal is older than `lag`, the entries that are committed now become the new one.
        // For example, the goal is set at 100 entries. A follower that has 120 passes, even if the
        // leader has committed 150 by then. One that is stuck at 120 fails once the goal has moved
        // on.
        self.goal.take_if(|(_, since)| since.elapsed() > lag);
        let (goal, _) = *self.goal.get_or_insert((committed, Instant::now()));
        if matched < goal {
            return Err(format!("it lags, with {matched} of {committed} committed entries"));
        }
        Ok(())
    }
}
