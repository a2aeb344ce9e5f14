//! A backoff that lets one election finish before the next one starts.
//!
//! An election takes three flushes in sequence: on the candidate, on a voter, and on the candidate
//! again once it has won. openraft's election timer does not allow for them, so on slow disks each
//! election would interrupt the previous one. After voting, a voter therefore waits before it
//! grants a pre-vote or becomes a candidate. The wait grows with the voter's flush latency, and
//! with its distance from the others.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use rand_core::Rng as _;

use crate::lock::lock;
use crate::runtime::{Chance, Instant};

/// The upper limit on a voter's backoff after voting, before jitter is added. It is also the
/// minimum timeout of a vote request.
pub const LONGEST: Duration = Duration::from_secs(30);

pub struct ElectionBackoff {
    /// The maximum length of the backoff after the first vote, before jitter is added. One slow
    /// flush does not prove that the disk is slow, because the process may have been paused.
    first: Duration,
    state: Mutex<Option<State>>,
    /// The time of the last ping to each member.
    round_trips: Mutex<BTreeMap<u64, Duration>>,
}

struct State {
    /// The number of votes cast since a leader was last known.
    votes: u32,
    grants_from: Instant,
    /// When this voter may become a candidate. Random jitter keeps a split vote from repeating.
    stands_from: Instant,
}

impl ElectionBackoff {
    pub fn new(election_timeout: Duration) -> Self {
        Self { first: election_timeout * 4, state: Mutex::default(), round_trips: Mutex::default() }
    }

    pub fn note_round_trip(&self, member: u64, time: Duration) {
        lock(&self.round_trips).insert(member, time);
    }

    /// Starts a backoff, during which this voter neither grants a pre-vote nor wins one. `flush` is
    /// the time that storing the vote took. The backoff doubles with each vote until a leader is
    /// elected.
    pub fn begin(&self, flush: Duration) {
        let mut state = lock(&self.state);
        let votes = state.as_ref().map_or(0, |state| state.votes);

        // The election takes up to two more flushes after this one.
        let backoff = (flush * 2).min(self.first).saturating_mul(2_u32.saturating_pow(votes));
        let nearest = lock(&self.round_trips).values().min().copied().unwrap_or_default();
        // The winner may need a new connection to announce itself, which takes three round trips
        // with TLS. `nearest` is the shortest round trip to any member.
        let backoff = backoff.saturating_add(nearest * 3).min(LONGEST);

        let grants_from = Instant::now() + backoff;
        // The jitter is a random part of the backoff, in steps of 1/1024.
        let jitter = backoff * (Chance.next_u32() % 1024) / 1024;
        let stands_from = grants_from + jitter;
        *state = Some(State { votes: votes.saturating_add(1), grants_from, stands_from });
    }

    /// Ends the backoff, because a leader was elected.
    pub fn end(&self) {
        *lock(&self.state) = None;
    }

    pub fn may_grant(&self) -> bool {
        lock(&self.state).as_ref().is_none_or(|state| Instant::now() >= state.grants_from)
    }

    pub fn may_stand(&self) -> bool {
        lock(&self.state).as_ref().is_none_or(|state| Instant::now() >= state.stands_from)
    }
}
