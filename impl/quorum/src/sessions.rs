//! The leader's count of heartbeats.
//!
//! A heartbeat travels on its sender's connection, and the log on the leader's. So it counts only
//! while its sender follows the log. Otherwise a voter that learns nothing would seem to be well.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::runtime::Instant;
use crate::types::Members;

/// The sessions of the last term in which this voter led.
#[derive(Default)]
pub struct Sessions {
    term: u64,
    of: BTreeMap<u64, Session>,
}

impl Sessions {
    /// A new term restarts every session.
    pub fn of_term(&mut self, term: u64, members: &Members) -> &mut BTreeMap<u64, Session> {
        if self.term != term {
            *self = Self { term, of: BTreeMap::new() };
        }
        self.of.retain(|id, _| members.membership().get_node(id).is_some());
        for (&id, _) in members.nodes() {
            self.of.entry(id).or_insert_with(|| Session { heard: Instant::now(), goal: None });
        }
        &mut self.of
    }
}

pub struct Session {
    /// The last heartbeat that counted.
    pub heard: Instant,
    /// The number of committed entries at a recent time. A follower of a busy leader is always
    /// behind, so it is measured against this.
    goal: Option<(u64, Instant)>,
}

/// What the leader's replication knows of a follower.
pub struct Progress {
    /// When the last request that it has answered was sent.
    pub answered: Option<Instant>,
    /// How many entries it has.
    pub matched: u64,
    /// How many entries are committed.
    pub committed: u64,
}

impl Session {
    /// Fails if the follower is further behind than `lag`, and says how.
    pub fn check(&mut self, progress: &Progress, lag: Duration) -> Result<(), String> {
        let &Progress { answered, matched, committed } = progress;
        if answered.is_none_or(|at| at.elapsed() > lag) {
            return Err(
                "it does not answer the leader; check the way to its port, and its disk".into()
            );
        }
        self.goal.take_if(|(_, since)| since.elapsed() > lag);
        let (goal, _) = *self.goal.get_or_insert((committed, Instant::now()));
        if matched < goal {
            return Err(format!("it lags, with {matched} of {committed} committed entries"));
        }
        Ok(())
    }
}
