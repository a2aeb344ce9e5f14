//! The truce: a backoff that lets one election finish before the next one starts.
//!
//! An election takes three sequential flushes: the candidate's vote, a voter's, and the winner's.
//! openraft's timer ignores them, so on slow disks each election would interrupt the previous one.
//! After voting, a voter therefore neither grants nor wins a pre-vote for a time derived from its
//! own flush latency. On a fast disk the truce ends long before the timer fires.

use std::sync::Mutex;
use std::time::Duration;

use rand_core::Rng as _;

use crate::lock;
use crate::runtime::{Chance, Instant};

/// The upper limit on a voter's backoff after voting, and on a candidate's wait for a vote.
pub const LONGEST: Duration = Duration::from_secs(30);

pub struct Truce {
    /// The maximum length of the backoff after the first vote. One slow flush does not prove that
    /// the disk is slow, because the process may have been paused.
    first: Duration,
    state: Mutex<Option<State>>,
}

struct State {
    /// The number of votes cast since a leader was last known.
    votes: u32,
    grants_from: Instant,
    /// When this voter may become a candidate. Random jitter keeps a split vote from repeating.
    stands_from: Instant,
}

impl Truce {
    pub fn new(election_timeout: Duration) -> Self {
        Self { first: election_timeout * 4, state: Mutex::default() }
    }

    /// Starts a backoff, during which this voter grants no pre-vote and ignores those that it is
    /// granted. `flush` is how long its vote took to store. Each further vote without a leader
    /// doubles the backoff.
    pub fn begin(&self, flush: Duration) {
        let mut state = lock(&self.state);
        let votes = state.as_ref().map_or(0, |it| it.votes);
        let time = (flush * 2).min(self.first).saturating_mul(2_u32.saturating_pow(votes));
        let time = time.min(LONGEST);
        let grants_from = Instant::now() + time;
        let stands_from = grants_from + time * (Chance.next_u32() % 1024) / 1024;
        *state = Some(State { votes: votes.saturating_add(1), grants_from, stands_from });
    }

    /// Ends the backoff, because a leader was elected.
    pub fn end(&self) {
        *lock(&self.state) = None;
    }

    pub fn may_grant(&self) -> bool {
        lock(&self.state).as_ref().is_none_or(|it| Instant::now() >= it.grants_from)
    }

    pub fn may_stand(&self) -> bool {
        lock(&self.state).as_ref().is_none_or(|it| Instant::now() >= it.stands_from)
    }
}
