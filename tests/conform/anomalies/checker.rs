//! Client histories, and the checker that finds their anomalies.
//!
//! It differs from the checker of Jepsen's Kafka workload in these points:
//!
//! - Each consumer is also checked alone; see [`check`].
//! - Records that a client deleted are not lost, unseen or skipped. Jepsen never deletes.
//! - There is no final catch-up phase: an acknowledged record must be readable at once.
//! - Several values at one offset all count as being there. Jepsen picks one.
//! - There are no rebalances, after which Jepsen lets a consumer skip or repeat offsets. As in
//!   Jepsen, doing so after an offset reset is an anomaly.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Add;

use klog_terms::action::Node;

/// A class of anomaly. A value is *observed* at an offset if it was acknowledged there with
/// acks=all, or polled there.
///
/// Jepsen's other classes need transactions, which are not modelled: `precommitted-read` (a
/// transaction polls its own uncommitted send), `int-nonmonotonic-send` and `int-send-skip` (two
/// sends in one transaction), and the cycles `G0`, `G1c` and their relatives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// `lost-write`: a value was acknowledged but never polled, although a consumer polled a record
    /// at the same offset or a later one.
    LostWrite,
    /// `duplicate`: one value is observed at two offsets. Kafka allows this if a producer without
    /// idempotence retries after an unknown outcome, but these tests make no such retries.
    Duplicate,
    /// `inconsistent-offsets`: two values are observed at one offset.
    InconsistentOffsets,
    /// `G1a`: a value was polled although its produce was rejected.
    AbortedRead,
    /// `unseen`: a value was acknowledged, and no consumer has polled it by the end.
    Unseen,
    /// `poll-skip`: between two polls, a consumer skips an offset at which a value is observed.
    PollSkip,
    /// `nonmonotonic-poll`: a poll starts at or before the last offset of the same consumer's
    /// previous poll.
    NonmonotonicPoll,
    /// `nonmonotonic-send`: a value is observed at or before the offset of one sent earlier.
    NonmonotonicSend,
    /// `int-poll-skip`: a single poll skips an offset at which a value is observed.
    IntPollSkip,
    /// `int-nonmonotonic-poll`: the offsets within a single poll do not increase.
    IntNonmonotonicPoll,
}

impl Class {
    /// Every class, with the name that Jepsen prints.
    pub const ALL: [(Self, &str); 10] = [
        (Self::LostWrite, "lost-write"),
        (Self::Duplicate, "duplicate"),
        (Self::InconsistentOffsets, "inconsistent-offsets"),
        (Self::AbortedRead, "G1a"),
        (Self::Unseen, "unseen"),
        (Self::PollSkip, "poll-skip"),
        (Self::NonmonotonicPoll, "nonmonotonic-poll"),
        (Self::NonmonotonicSend, "nonmonotonic-send"),
        (Self::IntPollSkip, "int-poll-skip"),
        (Self::IntNonmonotonicPoll, "int-nonmonotonic-poll"),
    ];

    /// The name that Jepsen prints.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// An offset or a value: `u8` in the model, and wider in a run of real processes.
pub trait Number: Copy + Ord + From<u8> + Add<Output = Self> {}

impl<N: Copy + Ord + From<u8> + Add<Output = N>> Number for N {}

/// A record as a consumer gets it: its offset and its value.
pub type Record<N = u8> = (N, N);

/// The identity of a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Consumer {
    /// A long-lived consumer: polls the current leader, and keeps its position across leader
    /// changes.
    Subscriber,
    /// A fresh consumer: reads one leader's log from its start, for one leader epoch.
    Newcomer {
        /// The leader.
        broker: Node,
        /// Its leader epoch.
        epoch: u8,
    },
}

/// What a producer knows of a value that it sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome<N = u8> {
    /// Acknowledged at this offset with acks=all.
    Acknowledged(N),
    /// Rejected: it was not written and never will be.
    Refused,
    /// Indeterminate: no response, an error such as a timeout, or acks=0 or 1.
    Unknown,
}

/// The client operations on one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct History<N = u8, C = Consumer> {
    /// The outcome of each value. Values are numbered in the order sent. Only a rejected value is
    /// retried, and then its last attempt counts.
    pub sends: BTreeMap<N, Outcome<N>>,
    /// Each consumer's non-empty polls, in order.
    pub polls: BTreeMap<C, Vec<Vec<Record<N>>>>,
    /// A client deleted the records below this offset.
    pub deleted: N,
}

impl Default for History {
    fn default() -> Self {
        Self { sends: BTreeMap::new(), polls: BTreeMap::new(), deleted: 0 }
    }
}

impl<N: Number, C: Copy + Ord> History<N, C> {
    /// Returns a copy of the history with all sends, but only this consumer's polls.
    #[must_use]
    pub fn only(&self, consumer: C) -> Self {
        let polls = self.polls.get(&consumer).cloned().unwrap_or_default();
        Self { sends: self.sends.clone(), polls: [(consumer, polls)].into(), deleted: self.deleted }
    }

    /// Every value that was acknowledged, with its offset.
    pub fn acknowledged(&self) -> impl Iterator<Item = Record<N>> {
        self.sends.iter().filter_map(|(value, outcome)| match outcome {
            Outcome::Acknowledged(offset) => Some((*offset, *value)),
            _ => None,
        })
    }

    /// Every record that any consumer polled.
    pub fn polled(&self) -> impl Iterator<Item = Record<N>> {
        self.polls.values().flatten().flatten().copied()
    }

    /// The offsets at which each value was acknowledged or polled.
    pub fn offsets_by_value(&self) -> BTreeMap<N, BTreeSet<N>> {
        let mut offsets_by_value: BTreeMap<N, BTreeSet<N>> = BTreeMap::new();
        for (offset, value) in self.acknowledged().chain(self.polled()) {
            offsets_by_value.entry(value).or_default().insert(offset);
        }
        offsets_by_value
    }

    /// Returns all anomalies of the history, checking the polls of all consumers together.
    pub fn anomalies(&self) -> Vec<Anomaly<N, C>> {
        let checker = Checker::new(self);
        let mut found = Vec::new();
        checker.check_values(&mut found);
        checker.check_offsets(&mut found);
        for (consumer, polls) in &self.polls {
            checker.check_polls(*consumer, polls, &mut found);
        }
        checker.check_sends(&mut found);
        found
    }
}

impl fmt::Display for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Subscriber => f.write_str("the subscriber"),
            Self::Newcomer { broker, epoch } => {
                write!(f, "the fresh consumer at b{broker} in epoch {epoch}")
            }
        }
    }
}

impl<N: fmt::Display> fmt::Display for Outcome<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acknowledged(offset) => write!(f, "acknowledged at offset {offset}"),
            Self::Refused => f.write_str("rejected"),
            Self::Unknown => f.write_str("of unknown outcome"),
        }
    }
}

/// What a client did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation<N = u8, C = Consumer> {
    /// A value was sent, with this outcome.
    Send(N, Outcome<N>),
    /// Records were polled.
    Poll(C, Vec<Record<N>>),
}

/// An anomaly, and the operations that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly<N = u8, C = Consumer> {
    /// Which guarantee is violated.
    pub class: Class,
    /// The operations that contradict each other.
    pub shown_by: Vec<Operation<N, C>>,
}

/// Returns the first anomaly of each class, checking all consumers together and then each alone.
///
/// Unlike Jepsen's, these consumers poll after every step, so one of them reads nearly every record
/// before it is lost. The loss shows only when a later consumer is checked alone.
pub fn check(history: &History) -> Vec<Anomaly> {
    let mut found = check_combined(history);
    for &consumer in history.polls.keys().filter(|_| history.polls.len() > 1) {
        // It is not an anomaly if a single consumer has not seen a record yet.
        let alone = check_combined(&history.only(consumer)).into_iter();
        found.extend(alone.filter(|anomaly| anomaly.class != Class::Unseen));
    }
    found.sort_by_key(|anomaly| anomaly.class);
    found.dedup_by_key(|anomaly| anomaly.class);
    found
}

/// Returns all anomalies of the history, checking the polls of all consumers together.
pub fn check_combined(history: &History) -> Vec<Anomaly> {
    history.anomalies()
}

struct Checker<'a, N, C> {
    history: &'a History<N, C>,
    /// The observed offsets of each value.
    offsets_by_value: BTreeMap<N, BTreeSet<N>>,
    /// The observed values at each offset.
    log: BTreeMap<N, BTreeSet<N>>,
    read: BTreeSet<N>,
}

impl<'a, N: Number, C: Copy + Ord> Checker<'a, N, C> {
    fn new(history: &'a History<N, C>) -> Self {
        let offsets_by_value = history.offsets_by_value();
        let mut log: BTreeMap<N, BTreeSet<N>> = BTreeMap::new();
        for (value, offsets) in &offsets_by_value {
            for offset in offsets {
                log.entry(*offset).or_default().insert(*value);
            }
        }
        let read = history.polled().map(|(_, value)| value).collect();
        Self { history, offsets_by_value, log, read }
    }

    fn sent(&self, value: N) -> Operation<N, C> {
        let outcome = self.history.sends.get(&value).copied();
        Operation::Send(value, outcome.unwrap_or(Outcome::Unknown))
    }

    fn poll_of(&self, matches: impl Fn(Record<N>) -> bool) -> Option<Operation<N, C>> {
        let polls = self.history.polls.iter();
        let mut polls = polls.flat_map(|(who, polls)| polls.iter().map(move |poll| (who, poll)));
        let found = polls.find(|(_, poll)| poll.iter().any(|record| matches(*record)))?;
        Some(Operation::Poll(*found.0, found.1.clone()))
    }

    /// Finds lost, unseen and duplicate values, and aborted reads.
    fn check_values(&self, found: &mut Vec<Anomaly<N, C>>) {
        // If a polled value is observed at several offsets, assume only that consumers have read as
        // far as the lowest one.
        let first = |value| self.offsets_by_value.get(value).and_then(BTreeSet::first);
        let read_upto = self.read.iter().filter_map(first).max().copied();
        for (&value, &outcome) in &self.history.sends {
            let was_read = self.read.contains(&value);
            match outcome {
                Outcome::Refused if was_read => {
                    let polled = self.poll_of(|record| record.1 == value);
                    let shown_by = [Some(self.sent(value)), polled].into_iter().flatten().collect();
                    found.push(Anomaly { class: Class::AbortedRead, shown_by });
                }
                Outcome::Acknowledged(at) if !was_read && at >= self.history.deleted => {
                    let shown_by = vec![self.sent(value)];
                    found.push(Anomaly { class: Class::Unseen, shown_by: shown_by.clone() });
                    if read_upto.is_some_and(|upto| at <= upto) {
                        let later = self.poll_of(|record| record.0 >= at);
                        let shown_by = shown_by.into_iter().chain(later).collect();
                        found.push(Anomaly { class: Class::LostWrite, shown_by });
                    }
                }
                _ => {}
            }
        }
        for (&value, offsets) in
            self.offsets_by_value.iter().filter(|(_, offsets)| offsets.len() > 1)
        {
            let polls = offsets.iter().filter_map(|at| self.poll_of(|r| r == (*at, value)));
            let shown_by = [self.sent(value)].into_iter().chain(polls).collect();
            found.push(Anomaly { class: Class::Duplicate, shown_by });
        }
    }

    fn check_offsets(&self, found: &mut Vec<Anomaly<N, C>>) {
        for (&offset, values) in self.log.iter().filter(|(_, values)| values.len() > 1) {
            let evidence = |value: &N| {
                let polled = self.poll_of(|record| record == (offset, *value));
                polled.unwrap_or_else(|| self.sent(*value))
            };
            let shown_by = values.iter().map(evidence).collect();
            found.push(Anomaly { class: Class::InconsistentOffsets, shown_by });
        }
    }

    /// Checks the order of one consumer's records, within polls and between them.
    fn check_polls(&self, consumer: C, polls: &[Vec<Record<N>>], found: &mut Vec<Anomaly<N, C>>) {
        let operation = |poll: &Vec<Record<N>>| Operation::Poll(consumer, poll.clone());
        for poll in polls {
            for pair in poll.windows(2) {
                let classes = [Class::IntPollSkip, Class::IntNonmonotonicPoll];
                let class = self.order(pair[0], pair[1], classes);
                found.extend(class.map(|class| Anomaly { class, shown_by: vec![operation(poll)] }));
            }
        }
        for pair in polls.windows(2) {
            let (Some(last), Some(next)) = (pair[0].last(), pair[1].first()) else { continue };
            let class = self.order(*last, *next, [Class::PollSkip, Class::NonmonotonicPoll]);
            let shown_by = || pair.iter().map(operation).collect();
            found.extend(class.map(|class| Anomaly { class, shown_by: shown_by() }));
        }
    }

    /// Checks two consecutive records. Skipping deleted or unobserved offsets is allowed.
    fn order(
        &self,
        last: Record<N>,
        next: Record<N>,
        [skip, nonmonotonic]: [Class; 2],
    ) -> Option<Class> {
        if next.0 <= last.0 {
            return Some(nonmonotonic);
        }
        let from = (last.0 + N::from(1)).max(self.history.deleted);
        (from < next.0 && self.log.range(from..next.0).next().is_some()).then_some(skip)
    }

    /// Checks that observed values are in the order in which they were sent.
    fn check_sends(&self, found: &mut Vec<Anomaly<N, C>>) {
        let known =
            self.offsets_by_value.iter().filter_map(|(value, at)| Some((*value, *at.first()?)));
        let known: Vec<(N, N)> = known.collect();
        for pair in known.windows(2).filter(|pair| pair[1].1 <= pair[0].1) {
            // Only a poll gives the offset of an unacknowledged value.
            let evidence = |(value, at): &(N, N)| match self.sent(*value) {
                Operation::Send(_, Outcome::Acknowledged(_)) => [Some(self.sent(*value)), None],
                sent => [Some(sent), self.poll_of(|record| record == (*at, *value))],
            };
            let shown_by = pair.iter().flat_map(evidence).flatten().collect();
            found.push(Anomaly { class: Class::NonmonotonicSend, shown_by });
        }
    }
}

impl<N: fmt::Display, C: fmt::Display> fmt::Display for Operation<N, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Send(value, outcome) => write!(f, "value {value} {outcome}"),
            Self::Poll(consumer, records) => {
                write!(f, "{consumer} polled")?;
                let mut comma = "";
                for (offset, value) in records {
                    write!(f, "{comma} value {value} at offset {offset}")?;
                    comma = ",";
                }
                Ok(())
            }
        }
    }
}

impl<N: fmt::Display, C: fmt::Display> fmt::Display for Anomaly<N, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.class.name())?;
        let mut separator = "";
        for operation in &self.shown_by {
            write!(f, "{separator}{operation}")?;
            separator = "; ";
        }
        Ok(())
    }
}
