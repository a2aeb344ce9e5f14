//! A replicated log whose state fits a `u64`: three replicas with a few entries, each just an
//! epoch. It exists to benchmark the search and says nothing about any protocol.

use levelwise::Codec;
use stateright::{Model, Property};

/// The maximum length of a log.
const ENTRIES: u64 = 7;
/// The largest epoch; the first is 1, and 0 marks an empty slot.
const LAST_EPOCH: u64 = 3;
const REPLICAS: u64 = 3;

// The positions of a replica's fields, which follow its log.
const HW_AT: u64 = 2 * ENTRIES;
const EPOCH_AT: u64 = HW_AT + 3;
const LEADS_AT: u64 = EPOCH_AT + 2;

/// The number of bits for one replica.
const WIDTH: u64 = LEADS_AT + 1;
const REPLICA_MASK: u64 = (1 << WIDTH) - 1;

/// A state: 20 bits per replica.
pub type State = u64;

/// One replica's state: two bits per entry, three for the high watermark, two for the epoch, and
/// one that marks a leader.
#[derive(Clone, Copy)]
struct Replica(u64);

impl Replica {
    fn of(state: State, id: u64) -> Self {
        Self((state >> (id * WIDTH)) & REPLICA_MASK)
    }

    /// Returns the state with replica `id` replaced by this one.
    fn put(self, state: State, id: u64) -> State {
        let others = state & !(REPLICA_MASK << (id * WIDTH));
        others | self.0 << (id * WIDTH)
    }

    fn new(log: u64, hw: u64, epoch: u64, leads: bool) -> Self {
        Self(log | hw << HW_AT | epoch << EPOCH_AT | u64::from(leads) << LEADS_AT)
    }

    fn leader(log: u64, hw: u64, epoch: u64) -> Self {
        Self::new(log, hw, epoch, true)
    }

    fn follower(log: u64, hw: u64, epoch: u64) -> Self {
        Self::new(log, hw, epoch, false)
    }

    fn log(self) -> u64 {
        self.0 & ((1 << HW_AT) - 1)
    }

    fn end(self) -> u64 {
        // No entry is 0, so the highest set bit belongs to the last one.
        let used_bits = self.log().bit_width();
        u64::from(used_bits).div_ceil(2)
    }

    fn hw(self) -> u64 {
        (self.0 >> HW_AT) & 0b111
    }

    fn epoch(self) -> u64 {
        (self.0 >> EPOCH_AT) & 0b11
    }

    fn leads(self) -> bool {
        self.0 >> LEADS_AT != 0
    }
}

/// The log up to an offset.
fn below(log: u64, offset: u64) -> u64 {
    log & ((1 << (2 * offset)) - 1)
}

/// A step; the numbers are replica ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The first replica is elected with the vote of the second, whose log is at most as long.
    Elect(u8, u8),
    /// A leader appends an entry.
    Append(u8),
    /// A follower copies the first entry in which its log differs from the leader's.
    Copy(u8, u8),
    /// A follower that has all entries learns the leader's high watermark.
    Tell(u8, u8),
    /// A leader commits an entry that two replicas have.
    Commit(u8),
}

/// The stateright model; it has no parameters.
#[derive(Clone, Copy, Debug)]
pub struct PackedLog;

/// Reports every step: the elections, and then what each leader can do.
fn successors(state: State, each: &mut impl FnMut(Action, State)) {
    let replica = |id| Replica::of(state, id);
    let newest = (0..REPLICAS).map(|id| replica(id).epoch()).max().unwrap_or(0);
    for id in 0..REPLICAS {
        let current = replica(id);
        if newest < LAST_EPOCH {
            for other in (0..REPLICAS).filter(|other| *other != id) {
                let voter = replica(other);
                if voter.end() <= current.end() {
                    let leader = Replica::leader(current.log(), current.hw(), newest + 1);
                    let voter = Replica::follower(voter.log(), voter.hw(), newest + 1);
                    let next = voter.put(leader.put(state, id), other);
                    each(Action::Elect(id as u8, other as u8), next);
                }
            }
        }
        if current.leads() {
            lead(state, id, current, each);
        }
    }
}

/// Reports the steps of a leader and of its followers.
fn lead(state: State, id: u64, leader: Replica, each: &mut impl FnMut(Action, State)) {
    let end = leader.end();
    if end < ENTRIES {
        let log = leader.log() | leader.epoch() << (2 * end);
        let next = Replica::leader(log, leader.hw(), leader.epoch()).put(state, id);
        each(Action::Append(id as u8), next);
    }

    for other in (0..REPLICAS).filter(|other| *other != id) {
        let follower = Replica::of(state, other);
        if follower.epoch() > leader.epoch() {
            continue;
        }
        let differing_bits = leader.log() ^ follower.log();
        if differing_bits != 0 {
            // Each entry has two bits. The follower takes the leader's log up to the first entry
            // that differs, and including it.
            let offset = u64::from(differing_bits.trailing_zeros()) / 2;
            let log = below(leader.log(), offset + 1);
            let hw = follower.hw().min(offset);
            let next = Replica::follower(log, hw, leader.epoch()).put(state, other);
            each(Action::Copy(other as u8, id as u8), next);
        } else if follower.hw() < leader.hw() {
            let next =
                Replica::follower(follower.log(), leader.hw(), leader.epoch()).put(state, other);
            each(Action::Tell(other as u8, id as u8), next);
        }
    }

    // The next entry is committed once two replicas have the log up to it.
    let to = leader.hw() + 1;
    let has_prefix = |id: &u64| below(Replica::of(state, *id).log(), to) == below(leader.log(), to);
    if to <= end && (0..REPLICAS).filter(has_prefix).count() > 1 {
        let next = Replica::leader(leader.log(), to, leader.epoch()).put(state, id);
        each(Action::Commit(id as u8), next);
    }
}

impl Model for PackedLog {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![0]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        successors(*state, &mut |action, _| actions.push(action));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut found = None;
        successors(*state, &mut |taken, next| {
            if taken == action {
                found = Some(next);
            }
        });
        found
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("watermarks-in-logs", |_, state| {
            (0..REPLICAS).all(|id| {
                let replica = Replica::of(*state, id);
                replica.hw() <= replica.end()
            })
        })]
    }
}

impl Codec for PackedLog {
    fn pack(&self, state: &State, row: &mut Vec<u32>) {
        row.extend_from_slice(&[*state as u32, (state >> 32) as u32]);
    }

    fn unpack(&self, row: &[u32]) -> State {
        u64::from(row[0]) | u64::from(row[1]) << 32
    }

    fn kinds(&self) -> Vec<String> {
        ["elect", "append", "copy", "tell", "commit"].map(String::from).to_vec()
    }

    fn kind(&self, action: &Action) -> usize {
        match action {
            Action::Elect(..) => 0,
            Action::Append(_) => 1,
            Action::Copy(..) => 2,
            Action::Tell(..) => 3,
            Action::Commit(_) => 4,
        }
    }

    fn steps(
        &self,
        state: &State,
        each: &mut impl FnMut(Action, Option<State>),
        _: &mut impl FnMut(usize),
    ) {
        successors(*state, &mut |action, next| each(action, Some(next)));
    }
}
