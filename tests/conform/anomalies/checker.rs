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
        checker.check_outcomes(&mut found);
        checker.check_duplicates(&mut found);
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
    if history.polls.len() > 1 {
        for &consumer in history.polls.keys() {
            // It is not an anomaly if a single consumer has not seen a record yet.
            let alone = check_combined(&history.only(consumer)).into_iter();
            found.extend(alone.filter(|anomaly| anomaly.class != Class::Unseen));
        }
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
    /// The values that any consumer has polled.
    polled_values: BTreeSet<N>,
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
        let polled_values = history.polled().map(|(_, value)| value).collect();
        Self { history, offsets_by_value, log, polled_values }
    }

    /// The operation that sent this value, as evidence of an anomaly.
    fn sent(&self, value: N) -> Operation<N, C> {
        let outcome = self.history.sends.get(&value).copied();
        Operation::Send(value, outcome.unwrap_or(Outcome::Unknown))
    }

    /// The first poll that returned a matching record, as evidence of an anomaly.
    fn poll_of(&self, matches: impl Fn(Record<N>) -> bool) -> Option<Operation<N, C>> {
        for (consumer, polls) in &self.history.polls {
            for poll in polls {
                if poll.iter().any(|record| matches(*record)) {
                    return Some(Operation::Poll(*consumer, poll.clone()));
                }
            }
        }
        None
    }

    /// Finds lost and unseen values, and aborted reads.
    fn check_outcomes(&self, found: &mut Vec<Anomaly<N, C>>) {
        // If a polled value is observed at several offsets, assume only that consumers have read as
        // far as the lowest one.
        let lowest_offset = |value| self.offsets_by_value.get(value).and_then(BTreeSet::first);
        let highest_polled = self.polled_values.iter().filter_map(lowest_offset).max().copied();

        for (&value, &outcome) in &self.history.sends {
            let was_polled = self.polled_values.contains(&value);
            match outcome {
                Outcome::Refused if was_polled => {
                    let mut shown_by = vec![self.sent(value)];
                    shown_by.extend(self.poll_of(|(_, polled)| polled == value));
                    found.push(Anomaly { class: Class::AbortedRead, shown_by });
                }
                Outcome::Acknowledged(offset) if !was_polled && offset >= self.history.deleted => {
                    let mut shown_by = vec![self.sent(value)];
                    found.push(Anomaly { class: Class::Unseen, shown_by: shown_by.clone() });

                    // An unseen value may still be polled later. It is lost only if a consumer has
                    // read as far as its offset without getting it.
                    let was_passed_over = highest_polled.is_some_and(|highest| offset <= highest);
                    if was_passed_over {
                        shown_by.extend(self.poll_of(|(polled_offset, _)| polled_offset >= offset));
                        found.push(Anomaly { class: Class::LostWrite, shown_by });
                    }
                }
                _ => {}
            }
        }
    }

    /// Finds the values that are observed at several offsets.
    fn check_duplicates(&self, found: &mut Vec<Anomaly<N, C>>) {
        for (&value, offsets) in &self.offsets_by_value {
            if offsets.len() > 1 {
                let mut shown_by = vec![self.sent(value)];
                for &offset in offsets {
                    shown_by.extend(self.poll_of(|record| record == (offset, value)));
                }
                found.push(Anomaly { class: Class::Duplicate, shown_by });
            }
        }
    }

    /// Finds the offsets at which several values are observed.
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
                if let Some(class) = self.misorder(pair[0], pair[1], classes) {
                    found.push(Anomaly { class, shown_by: vec![operation(poll)] });
                }
            }
        }

        for pair in polls.windows(2) {
            let (Some(last), Some(next)) = (pair[0].last(), pair[1].first()) else { continue };
            let classes = [Class::PollSkip, Class::NonmonotonicPoll];
            if let Some(class) = self.misorder(*last, *next, classes) {
                found.push(Anomaly { class, shown_by: pair.iter().map(operation).collect() });
            }
        }
    }

    /// Returns the class `nonmonotonic` if the offsets of two consecutive records do not increase,
    /// and `skip` if a record lies between them. Skipping deleted or unobserved offsets is allowed.
    fn misorder(
        &self,
        (last_offset, _): Record<N>,
        (next_offset, _): Record<N>,
        [skip, nonmonotonic]: [Class; 2],
    ) -> Option<Class> {
        if next_offset <= last_offset {
            return Some(nonmonotonic);
        }
        let gap = (last_offset + N::from(1)).max(self.history.deleted)..next_offset;
        let skips_record = !gap.is_empty() && self.log.range(gap).next().is_some();
        skips_record.then_some(skip)
    }

    /// Checks that observed values are in the order in which they were sent.
    fn check_sends(&self, found: &mut Vec<Anomaly<N, C>>) {
        // Values are numbered in the order sent. Each counts at its lowest offset.
        let mut records: Vec<Record<N>> = Vec::new();
        for (&value, offsets) in &self.offsets_by_value {
            records.extend(offsets.first().map(|&lowest| (lowest, value)));
        }

        for pair in records.windows(2) {
            let (earlier_offset, _) = pair[0];
            let (later_offset, _) = pair[1];
            if later_offset > earlier_offset {
                continue;
            }

            let mut shown_by = Vec::new();
            for &(offset, value) in pair {
                let sent = self.sent(value);
                let is_acknowledged = matches!(sent, Operation::Send(_, Outcome::Acknowledged(_)));
                shown_by.push(sent);
                // Only a poll gives the offset of an unacknowledged value.
                if !is_acknowledged {
                    shown_by.extend(self.poll_of(|record| record == (offset, value)));
                }
            }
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
