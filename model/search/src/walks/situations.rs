//! Describes a state coarsely, so that a walk can tell when it has met something new.
//!
//! A *situation* says how a broker relates to the controller and to the committed records, and
//! which of its beliefs and messages are out of date. It has no ids and no epochs. It only guides
//! the walks, so leaving something out costs time, and never makes a verdict wrong.
//!
//! The controller's *kept starts* are those of the most recent leader epochs.

use std::cmp::Ordering;

use klog_model::broker::leo;
use klog_trace::action::{Connection, Node};
use klog_trace::view::Role;
use klog_trace::{Envelope, Message, ProcessState, Record};
use levelwise::fingerprint::mix;
use smallvec::SmallVec;

use crate::system::network::{self, InFlight};
use crate::system::state::{State, StateExt as _};

/// Hashes the situation of each broker, and that of the whole cluster.
pub fn situations(state: &State<'_>, brokers: Node) -> SmallVec<u64, 6> {
    let message_oddities = message_oddities(state);
    let mut hashes = SmallVec::new();
    let mut cluster = u64::from(state.ghost().committed.is_empty());

    for n in 1..=brokers {
        // The cluster's hash sums up each broker's first traits, so it ignores their order. The
        // traits that are added after that go only into the broker's own hash.
        let mut traits = Traits(1);
        traits.of_copy(state, n);
        traits.of_history(state, n);
        cluster = cluster.wrapping_add(mix(traits.0));

        traits.of_process(state, n);
        traits.of_leader(state, n);
        hashes.push(mix(traits.0).wrapping_add(message_oddities[usize::from(n)].into()));
    }
    hashes.push(cluster);
    hashes
}

/// A sequence of small numbers, as one hash.
struct Traits(u64);

impl Traits {
    fn add(&mut self, value: impl Into<u64>) {
        self.0 = self.0.wrapping_mul(5).wrapping_add(value.into());
    }

    /// Adds only how the two numbers compare.
    fn compare(&mut self, one: usize, other: usize) {
        self.add(match one.cmp(&other) {
            Ordering::Less => 0_u8,
            Ordering::Equal => 1,
            Ordering::Greater => 2,
        });
    }

    /// Whether the broker could lead, and what it would have.
    fn of_copy(&mut self, state: &State<'_>, n: Node) {
        let broker = state.broker(n);
        let image = &state.controller().image;
        let committed = &state.ghost().committed;

        // The sum is 2 for the leader, 1 for another member of the ISR, and otherwise 0.
        self.add(u8::from(image.leader == Some(n)) + u8::from(image.isr.contains(&n)));
        self.add(image.elr.contains(&n));
        self.add(broker.life == ProcessState::Up);
        self.compare(broker.log.len(), committed.len());

        let contradicts = |(offset, record): (usize, &Record)| {
            committed.get(offset).copied().flatten().is_some_and(|value| value != record.value)
        };
        let diverges = |leader: Node| {
            let end = broker.log.len() as u8;
            broker.first_difference(state.broker(leader), end).is_some()
        };
        self.add(broker.records().any(contradicts) || image.leader.is_some_and(diverges));
    }

    /// How the log relates to what the controller remembers of the epochs.
    fn of_history(&mut self, state: &State<'_>, n: Node) {
        let broker = state.broker(n);
        let image = &state.controller().image;
        let Some((oldest, newest)) = image.epoch_starts.first().zip(image.epoch_starts.last())
        else {
            return;
        };
        self.add(ends_before_the_starts(state, n));
        self.add(oldest.offset > 0);
        self.compare(broker.log.len(), newest.offset.into());
        self.add(broker.log_start > 0);

        self.add(has_given_up_records(state, n));
        self.add(state.ghost().choice.as_ref().is_some_and(|choice| choice.committed > 0));
        self.of_pending_truncation(state, n);
    }

    /// Whether the broker is about to truncate, and whether its last record is wanted again.
    fn of_pending_truncation(&mut self, state: &State<'_>, n: Node) {
        let last = state.broker(n).records().last();
        let Some((offset, last)) = last.filter(|_| is_about_to_truncate(state, n)) else {
            return self.add(false);
        };
        let leader = state.controller().image.leader.filter(|leader| *leader != n);
        let is_leaders = leader.is_some_and(|n| state.broker(n).log.get(offset) == Some(last));
        let is_committed = state.ghost().committed.get(offset) == Some(&Some(last.value));
        // Each combination gets its own number. 0 stands for no truncation.
        self.add(1 + u8::from(is_leaders) + 2 * u8::from(is_committed));
    }

    /// The broker's registration, its epoch, and how far its log has come.
    fn of_process(&mut self, state: &State<'_>, n: Node) {
        let broker = state.broker(n);
        let image = &state.controller().image;
        let committed = state.ghost().committed.len();

        self.add(broker.life as u8);
        self.add(image.registered(n).state as u8);
        self.add(image.registered(n).epoch == broker.broker_epoch);
        self.add(image.is_replica(n));
        self.add(match broker.role.epoch() {
            Some(epoch) if epoch == image.leader_epoch => 1_u8,
            Some(_) => 0,
            None => 2,
        });

        self.add(committed > 0);
        self.compare(broker.hw.into(), committed);
        self.add(broker.log.len().min(2) as u8);
        self.add(broker.log.last().is_some_and(|last| last.epoch == image.leader_epoch));
        self.add(broker.log_start > 0);
        self.add(match broker.flushing {
            None => 0_u8,
            Some(flush) if flush.uncut < flush.upto => 2,
            Some(_) => 1,
        });
    }

    /// What the broker believes as a leader, and whether that is still so.
    fn of_leader(&mut self, state: &State<'_>, n: Node) {
        let broker = state.broker(n);
        let image = &state.controller().image;
        let Role::Leader { pending, isr, followers, epoch_start, .. } = &broker.role else {
            return;
        };
        let has_restarted =
            |n: Node, epoch: Option<u8>| epoch.is_some_and(|old| old != image.registered(n).epoch);

        self.add(broker.partition_epoch == image.partition_epoch);
        self.add(state.controller().old.is_some());
        self.compare(isr.len(), image.isr.len());
        self.add(isr.len() < image.min_isr.into());
        self.add(broker.hw < *epoch_start);

        self.add(followers.iter().any(|known| known.leo > Some(leo(state.broker(known.broker)))));
        self.add(followers.iter().any(|known| has_restarted(known.broker, known.broker_epoch)));

        if let Some(proposal) = pending {
            self.compare(proposal.isr.len(), isr.len());
            self.add(proposal.outcome as u8);
            self.add(proposal.isr.iter().any(|&(member, epoch)| has_restarted(member, epoch)));
        }
    }
}

/// Whether only one check may stand between this state and a loss. Leaders are misled so often that
/// those states would crowd out the ones in which a history is at stake.
pub fn is_record_at_stake(state: &State<'_>) -> bool {
    let has_history = state.controller().image.history.is_some();
    if has_history { is_history_at_stake(state) } else { is_leader_misled(state) }
}

/// Whether a leader believes that a follower has more records than it has, or a fetch says so.
fn is_leader_misled(state: &State<'_>) -> bool {
    let overrates = |n: Node| {
        let Role::Leader { followers, .. } = &state.broker(n).role else { return false };
        followers.iter().any(|known| known.leo > Some(leo(state.broker(known.broker))))
    };
    let overstates = |flight: &InFlight| {
        let Envelope { from, ref message, .. } = flight.envelope;
        matches!(**message, Message::Fetch { offset, .. } if offset > leo(state.broker(from)))
    };
    (1..=state.actors() as Node - 2).any(overrates) || network::messages(state).any(overstates)
}

/// Whether a broker is about to truncate a record that another one could bring back.
fn is_history_at_stake(state: &State<'_>) -> bool {
    if state.controller().image.epoch_starts.first().is_none_or(|start| start.epoch == 0) {
        return false;
    }
    let brokers = 1..=state.actors() as Node - 2;
    let shares_last = |n: Node| {
        let Some(last) = state.broker(n).log.last() else { return false };
        brokers.clone().any(|other| other != n && state.broker(other).log.contains(last))
    };
    let is_at_stake = |n: Node| {
        shares_last(n) && ends_before_the_starts(state, n) && is_about_to_truncate(state, n)
    };
    brokers.clone().any(is_at_stake)
}

/// Whether the log ends in a record that is older than every kept start, and that another lacks.
fn ends_before_the_starts(state: &State<'_>, n: Node) -> bool {
    let Some(oldest) = state.controller().image.epoch_starts.first() else { return false };
    let Some((_, last)) = state.broker(n).records().last() else { return false };
    let mut others = (1..=state.actors() as Node - 2).filter(|other| *other != n);
    last.epoch < oldest.epoch && others.any(|other| !state.broker(other).log.contains(last))
}

fn has_given_up_records(state: &State<'_>, n: Node) -> bool {
    let Some(choice) = &state.ghost().choice else { return false };
    state.broker(n).records().any(|(offset, record)| choice.has_given_up(offset, *record))
}

/// Whether a response of the broker's current epoch is in flight that reports a divergence.
fn is_about_to_truncate(state: &State<'_>, n: Node) -> bool {
    network::messages(state).any(|flight| {
        let Envelope { to, ref message, .. } = flight.envelope;
        let Message::FetchAnswer { diverging: Some(_), of_epoch, .. } = **message else {
            return false;
        };
        to == n && state.broker(n).role.epoch() == Some(of_epoch)
    })
}

/// What can be unusual about a broker's request, or about the response to it.
#[derive(Clone, Copy)]
enum Oddity {
    Orphaned,
    OldFetch,
    FetchBeyondLog,
    OldResponse,
    OldRecords,
    Diverging,
    RecordGone,
    RecordReplaced,
    OrphanedProposal,
    Accepted,
    Rejected,
}

/// Returns for each node a bit for each [`Oddity`] of its messages.
fn message_oddities(state: &State<'_>) -> SmallVec<u16, 8> {
    let leader_epoch = state.controller().image.leader_epoch;
    let mut oddities = smallvec::from_elem(0, state.actors());

    for flight in network::messages(state) {
        let Envelope { from, to, ref message } = flight.envelope;
        let requester = if flight.kind().is_request() { from } else { to };
        let mut note = |oddity: Oddity, applies: bool| {
            if applies {
                oddities[usize::from(requester)] |= 1 << oddity as u8;
            }
        };

        let is_orphaned = flight.connection == Connection::Broken;
        note(Oddity::Orphaned, is_orphaned);
        match **message {
            Message::Fetch { epoch, offset, .. } => {
                note(Oddity::OldFetch, epoch < leader_epoch);
                note(Oddity::FetchBeyondLog, offset > leo(state.broker(from)));
            }
            Message::FetchAnswer { of_epoch, of_offset, diverging, ref records, .. } => {
                note(Oddity::OldResponse, of_epoch < leader_epoch);
                note(Oddity::Diverging, diverging.is_some());

                let Some(sent) = records.first() else { continue };
                let now = state.broker(from).log.get(usize::from(of_offset));
                note(Oddity::OldRecords, of_epoch < leader_epoch);
                note(Oddity::RecordGone, now.is_none());
                note(Oddity::RecordReplaced, now.is_some_and(|now| now != sent));
            }
            Message::AlterPartition { .. } => note(Oddity::OrphanedProposal, is_orphaned),
            Message::AlterPartitionAnswer { error, .. } => {
                note(Oddity::Accepted, error == 0);
                note(Oddity::Rejected, error != 0);
            }
            Message::EpochEnd { .. } | Message::EpochEndAnswer { .. } => {}
        }
    }
    oddities
}
