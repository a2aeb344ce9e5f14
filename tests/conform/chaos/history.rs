//! The client history of one partition, and its anomalies.
//!
//! The anomalies are found by [`crate::open::anomalies::checker`]. That checker expects one
//! producer, and consumers that begin at the start of the log. So the order of sends is checked for
//! each connection, and each full read of a replica's log is checked separately for lost writes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use klog::types::Epoch;
use klog_trace::open::action::Node;

use crate::open::anomalies::checker::{Anomaly, Class, History, Operation, Outcome};

/// An additional anomaly class: a leader returned a lower end offset than before (KIP-207).
const END_OFFSET_FELL: &str = "end-offset-fell";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    /// Polls the current leader, and keeps its position across leader changes.
    Subscriber,
    /// Rereads the tail from one broker, for as long as that broker considers itself leader in this
    /// epoch.
    Newcomer(Node, Epoch),
    /// At the end of the run: reads the whole log while this broker leads.
    Auditor(Node),
}

#[derive(Debug)]
pub struct Told {
    pub history: History<u64, Reader>,
    /// For each value, the number of the connection that it was sent on.
    pub senders: Vec<u32>,
    /// Each new ListOffsets result, with the epoch of the leader that returned it.
    pub end_offsets: Vec<(Epoch, u64)>,
}

impl Told {
    pub fn new() -> Self {
        let history = History { sends: BTreeMap::new(), polls: BTreeMap::new(), deleted: 0 };
        Self { history, senders: Vec::new(), end_offsets: Vec::new() }
    }

    fn auditors(&self) -> impl Iterator<Item = History<u64, Reader>> {
        let readers = self.history.polls.keys().filter(|it| matches!(it, Reader::Auditor(_)));
        readers.map(|reader| self.history.only(*reader))
    }

    /// Counts the acknowledged records that were missing from at least one replica's log when the
    /// logs were read at the end of the run.
    pub fn lost(&self) -> u64 {
        let mut lost = BTreeSet::new();
        for audit in self.auditors() {
            let log: BTreeMap<u64, u64> = audit.polled().collect();
            let is_read = |offset| log.range(offset..).next().is_some();
            let is_lost = |(at, value): &(u64, u64)| is_read(*at) && log.get(at) != Some(value);
            lost.extend(audit.acknowledged().filter(is_lost));
        }
        lost.len() as u64
    }

    /// Returns the first anomaly of each class, by class name. An acknowledged record that nobody
    /// polled (`unseen`) is reported only if the run got as far as reading every log back.
    pub fn anomalies(&self, is_read_back: bool) -> BTreeMap<&'static str, String> {
        let mut found = self.history.anomalies();
        found.retain(|it| match it.class {
            Class::NonmonotonicSend => false,
            class => class != Class::Unseen || is_read_back,
        });
        let alone = self.auditors().flat_map(|audit| audit.anomalies());
        found.extend(alone.filter(|it| it.class == Class::LostWrite));
        let ordered = self.by_sender().into_values().flat_map(|history| history.anomalies());
        found.extend(ordered.filter(|it| it.class == Class::NonmonotonicSend));
        let mut first = BTreeMap::new();
        for anomaly in found {
            first.entry(anomaly.class.name()).or_insert_with(|| describe(anomaly));
        }
        first.extend(self.fall_of_end_offset().map(|text| (END_OFFSET_FELL, text)));
        first
    }

    /// Returns one history per connection: the values that it sent, and the offsets at which they
    /// were seen.
    fn by_sender(&self) -> BTreeMap<u32, History<u64, Reader>> {
        let mut all = BTreeMap::new();
        for (value, offsets) in self.history.offsets_by_value() {
            let Some(sender) = self.senders.get(value as usize) else { continue };
            let history = all.entry(*sender).or_insert_with(|| Self::new().history);
            history.sends.insert(value, self.history.sends[&value]);
            let polls = offsets.into_iter().map(|offset| vec![(offset, value)]);
            history.polls.entry(Reader::Subscriber).or_default().extend(polls);
        }
        all
    }

    /// Finds a decrease of the end offset. The responses are sorted by epoch first, because a stale
    /// leader may respond late.
    fn fall_of_end_offset(&self) -> Option<String> {
        let mut answers = self.end_offsets.clone();
        answers.sort_by_key(|answer| answer.0);
        let pair = answers.windows(2).find(|pair| pair[1].1 < pair[0].1)?;
        let ((old, high), (new, low)) = (pair[0], pair[1]);
        Some(format!("{END_OFFSET_FELL}: it was {high} in epoch {old}, then {low} in epoch {new}"))
    }

    /// Formats the whole history, one operation per line.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        for ((value, outcome), sender) in self.history.sends.iter().zip(&self.senders) {
            let _ = writeln!(text, "connection {sender} sent value {value}: {outcome}");
        }
        for (reader, polls) in &self.history.polls {
            for poll in polls {
                let _ = writeln!(text, "{}", Operation::Poll(reader, poll.clone()));
            }
        }
        for (epoch, offset) in &self.end_offsets {
            let _ = writeln!(text, "the end offset in epoch {epoch} was {offset}");
        }
        text
    }
}

/// Formats an anomaly. A poll can have thousands of records, so at most two are shown: records that
/// conflict with another operation if there are any, and otherwise the first and the last.
fn describe(mut anomaly: Anomaly<u64, Reader>) -> String {
    let all = anomaly.shown_by.clone();
    let clashes = |record: &(u64, u64)| {
        all.iter().any(|other| match other {
            Operation::Send(value, outcome) => {
                *value == record.1 || *outcome == Outcome::Acknowledged(record.0)
            }
            Operation::Poll(_, others) => {
                others.iter().any(|it| (it.0 == record.0) != (it.1 == record.1))
            }
        })
    };
    for operation in &mut anomaly.shown_by {
        if let Operation::Poll(_, records) = operation
            && let [first, _, .., last] = records[..]
        {
            let kept: Vec<_> = records.iter().copied().filter(clashes).take(2).collect();
            *records = if kept.is_empty() { vec![first, last] } else { kept };
        }
    }
    anomaly.to_string()
}

impl fmt::Display for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Subscriber => f.write_str("the subscriber"),
            Self::Newcomer(broker, epoch) => {
                write!(f, "the fresh consumer at b{broker} in epoch {epoch}")
            }
            Self::Auditor(broker) => write!(f, "the last reader at b{broker}"),
        }
    }
}
