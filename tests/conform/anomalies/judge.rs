//! The one judge: which anomalies a client history shows, by the names of Jepsen's Kafka workload.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::history::{Consumer, History, Outcome, Polled};

/// A class of anomalies. What each is, and which of Jepsen's are not here, says docs/anomalies.md.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// Acknowledged and never polled, though a later offset was.
    LostWrite,
    /// One value at two offsets.
    Duplicate,
    /// Two values at one offset.
    InconsistentOffsets,
    /// A value that was refused is polled.
    AbortedRead,
    /// Acknowledged, and polled by nobody to the end.
    Unseen,
    /// Between two polls a consumer passes over a record.
    PollSkip,
    /// A poll begins at or before the end of the one before.
    NonmonotonicPoll,
    /// A producer's later value stands at or before an earlier one.
    NonmonotonicSend,
    /// Within one poll a record is passed over.
    IntPollSkip,
    /// Within one poll offsets do not grow.
    IntNonmonotonicPoll,
}

impl Class {
    /// Each with the name that Jepsen prints.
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

    /// Its name.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// What a client did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A value was sent, and this became of it.
    Send(u8, Outcome),
    /// Records were polled.
    Poll(Consumer, Vec<Polled>),
}

/// An anomaly, and the operations that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// What it is called.
    pub class: Class,
    /// The operations that contradict each other.
    pub shown_by: Vec<Operation>,
}

/// The anomalies of a history: of all clients together, then of the producers with each consumer
/// alone, as if nobody else had looked. Of each class there is the first.
///
/// Whoever looks after every step sees nearly every record before it is lost, so that none counts
/// as lost together. A consumer who comes later does not find it.
pub fn judge(history: &History) -> Vec<Anomaly> {
    let mut found = together(history);
    for &consumer in history.polls.keys().filter(|_| history.polls.len() > 1) {
        // That one consumer has not seen a record yet is no anomaly.
        let alone = together(&history.alone(consumer)).into_iter();
        found.extend(alone.filter(|anomaly| anomaly.class != Class::Unseen));
    }
    found.sort_by_key(|anomaly| anomaly.class);
    found.dedup_by_key(|anomaly| anomaly.class);
    found
}

/// The anomalies of this history as it is.
pub fn together(history: &History) -> Vec<Anomaly> {
    let look = Look::new(history);
    let mut found = Vec::new();
    look.at_values(&mut found);
    look.at_offsets(&mut found);
    for (consumer, polls) in &history.polls {
        look.at_polls(*consumer, polls, &mut found);
    }
    look.at_sends(&mut found);
    found
}

/// A history with what follows from it.
struct Look<'a> {
    history: &'a History,
    /// By value, where it stands.
    places: BTreeMap<u8, BTreeSet<u8>>,
    /// By offset, what stands there.
    log: BTreeMap<u8, BTreeSet<u8>>,
    read: BTreeSet<u8>,
}

impl<'a> Look<'a> {
    fn new(history: &'a History) -> Self {
        let places = history.places();
        let mut log: BTreeMap<u8, BTreeSet<u8>> = BTreeMap::new();
        for (value, offsets) in &places {
            for offset in offsets {
                log.entry(*offset).or_default().insert(*value);
            }
        }
        let read = history.polled().map(|(_, value)| value).collect();
        Self { history, places, log, read }
    }

    fn sent(&self, value: u8) -> Operation {
        let outcome = self.history.sends.get(&value).copied();
        Operation::Send(value, outcome.unwrap_or(Outcome::Unknown))
    }

    /// The first poll that has a record like this.
    fn poll_of(&self, is_it: impl Fn(Polled) -> bool) -> Option<Operation> {
        let polls = self.history.polls.iter();
        let mut polls = polls.flat_map(|(who, polls)| polls.iter().map(move |poll| (who, poll)));
        let found = polls.find(|(_, poll)| poll.iter().any(|record| is_it(*record)))?;
        Some(Operation::Poll(*found.0, found.1.clone()))
    }

    /// Each value by itself: lost, unseen, there twice, there though it was refused.
    fn at_values(&self, found: &mut Vec<Anomaly>) {
        // Of a value that stands at several offsets the first says how far was surely read.
        let first = |value| self.places.get(value).and_then(BTreeSet::first);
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
        for (&value, offsets) in self.places.iter().filter(|(_, offsets)| offsets.len() > 1) {
            let polls = offsets.iter().filter_map(|at| self.poll_of(|r| r == (*at, value)));
            let shown_by = [self.sent(value)].into_iter().chain(polls).collect();
            found.push(Anomaly { class: Class::Duplicate, shown_by });
        }
    }

    /// Each offset by itself.
    fn at_offsets(&self, found: &mut Vec<Anomaly>) {
        for (&offset, values) in self.log.iter().filter(|(_, values)| values.len() > 1) {
            let shows = |value: &u8| {
                let polled = self.poll_of(|record| record == (offset, *value));
                polled.unwrap_or_else(|| self.sent(*value))
            };
            let shown_by = values.iter().map(shows).collect();
            found.push(Anomaly { class: Class::InconsistentOffsets, shown_by });
        }
    }

    /// One consumer's polls, each against the one before, and the records of each.
    fn at_polls(&self, consumer: Consumer, polls: &[Vec<Polled>], found: &mut Vec<Anomaly>) {
        let operation = |poll: &Vec<Polled>| Operation::Poll(consumer, poll.clone());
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

    /// What is wrong with reading these one after the other. An offset at which nobody knows of a
    /// record may well be passed over, and so may records that were deleted.
    fn order(&self, last: Polled, next: Polled, [skip, back]: [Class; 2]) -> Option<Class> {
        if next.0 <= last.0 {
            return Some(back);
        }
        let from = (last.0 + 1).max(self.history.deleted);
        (from < next.0 && self.log.range(from..next.0).next().is_some()).then_some(skip)
    }

    /// Each value against the one that was sent before it, as far as it is known where they stand.
    fn at_sends(&self, found: &mut Vec<Anomaly>) {
        let known = self.places.iter().filter_map(|(value, at)| Some((*value, *at.first()?)));
        let known: Vec<(u8, u8)> = known.collect();
        for pair in known.windows(2).filter(|pair| pair[1].1 <= pair[0].1) {
            // Where a value stands that was not acknowledged, a poll tells.
            let told = |(value, at): &(u8, u8)| match self.sent(*value) {
                Operation::Send(_, Outcome::Acknowledged(_)) => [Some(self.sent(*value)), None],
                sent => [Some(sent), self.poll_of(|record| record == (*at, *value))],
            };
            let shown_by = pair.iter().flat_map(told).flatten().collect();
            found.push(Anomaly { class: Class::NonmonotonicSend, shown_by });
        }
    }
}

impl fmt::Display for Operation {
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

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.class.name())?;
        let mut then = "";
        for operation in &self.shown_by {
            write!(f, "{then}{operation}")?;
            then = "; ";
        }
        Ok(())
    }
}
