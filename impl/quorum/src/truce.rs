//! The time that an election is given before the next one may begin.
//!
//! An election takes three flushes, one after another: the candidate's vote, a voter's, and the
//! winner's. openraft's timer knows nothing of that, and on slow disks each election would end the
//! one before. So a voter that has voted takes part in no pre-vote for a time, which it derives
//! from its own flush. On a fast disk that is over long before the timer.

use std::sync::Mutex;
use std::time::Duration;

use rand_core::Rng as _;

use crate::lock;
use crate::runtime::{Chance, Instant};

/// The longest truce, and the longest that a candidate waits for a vote.
pub const LONGEST: Duration = Duration::from_secs(30);

pub struct Truce {
    /// The limit of a first truce. One flush may have been slow because the process stood still.
    first: Duration,
    state: Mutex<Option<State>>,
}

struct State {
    /// Its votes since it last knew a leader.
    votes: u32,
    grants_from: Instant,
    /// Later by chance, so that the candidates of a split vote do not meet again.
    stands_from: Instant,
}

impl Truce {
    pub fn new(election_timeout: Duration) -> Self {
        Self { first: election_timeout * 4, state: Mutex::default() }
    }

    /// A vote has taken this time to flush. Each further one without a leader doubles the truce.
    pub fn begin(&self, flush: Duration) {
        let mut state = lock(&self.state);
        let votes = state.as_ref().map_or(0, |it| it.votes);
        let time = (flush * 2).min(self.first).saturating_mul(2_u32.saturating_pow(votes));
        let time = time.min(LONGEST);
        let grants_from = Instant::now() + time;
        let stands_from = grants_from + time * (Chance.next_u32() % 1024) / 1024;
        *state = Some(State { votes: votes.saturating_add(1), grants_from, stands_from });
    }

    /// There is a leader.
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
