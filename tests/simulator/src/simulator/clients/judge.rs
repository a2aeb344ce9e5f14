//! Checks the clients' responses. It does no I/O: clients report each request and response.
//!
//! | file | job |
//! |---|---|
//! | `asked.rs` | the batches and deletions sent to a partition |
//! | `ledger.rs` | which batch is at which offset |
//! | `bounds.rs` | a log's start and its latest offset |
//! | `producers.rs` | the order of an idempotent producer's batches |
//! | `compaction.rs` | what the cleaner may remove |
//! | `fetches.rs` | the size of a fetch response |
//! | `groups.rs` | assignments and committed offsets |
//! | `losses.rs` | losses that are excused because no copy survived |
//!
//! A topic that is deleted and created again has several *incarnations*, numbered from 0. A loss of
//! records is *excused* if no broker is at fault, so it does not fail the run.

mod asked;
mod bounds;
mod compaction;
mod fetches;
mod groups;
mod ledger;
mod losses;
mod producers;
#[cfg(test)]
mod tests;

pub use asked::Stamp;
pub use fetches::Share;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use klog::wire::TopicId;

use super::Place;
use super::work::Topic;
use crate::chaos::{Counts, Finding, Kind};
use asked::Asked;
use ledger::{Ledger, Log};

pub struct Judge {
    pub verdict: Verdict,
    /// For each partition: the clients' requests, and one log for each time its topic was created.
    partitions: BTreeMap<Place, (Asked, Vec<Log>)>,
    /// For each topic: the number of the latest incarnation that may exist, and the ids so far.
    incarnations: BTreeMap<usize, (usize, Vec<TopicId>)>,
    groups: groups::Groups,
    producer_ids: BTreeSet<i64>,
    /// The number of data losses so far that were no broker's fault. `lost_at` has the time of each
    /// partition's last loss.
    losses: usize,
    lost_at: BTreeMap<Place, Duration>,
}

/// The current time, and the findings and counts so far.
#[derive(Default)]
pub struct Verdict {
    pub now: Duration,
    /// The clients' wall clock.
    pub wall_ms: i64,
    /// The furthest that any broker's wall clock has been ahead of the clients'.
    pub clock_lead: Duration,
    pub counts: Counts,
    /// The counts of events that `counts` has no field for.
    pub tally: BTreeMap<&'static str, u64>,
    /// The first finding of each class.
    findings: Vec<(&'static str, Finding)>,
}

/// Formats a time for a finding.
struct At(Duration);

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03} s", self.0.as_secs(), self.0.subsec_millis())
    }
}

impl Verdict {
    pub fn report(&mut self, kind: Kind, class: &'static str, text: &str) -> Finding {
        let finding = Finding { kind, text: format!("{class}: at {}, {text}", At(self.now)) };
        if !self.findings.iter().any(|it| (it.0, it.1.kind) == (class, kind)) {
            self.findings.push((class, finding.clone()));
        }
        finding
    }

    pub fn anomaly(&mut self, class: &'static str, text: &str) {
        self.report(Kind::Anomaly, class, text);
    }

    pub fn note(&mut self, what: &'static str) {
        *self.tally.entry(what).or_default() += 1;
    }

    /// Returns the findings, the most serious first and then by time.
    pub fn findings(&self) -> Vec<Finding> {
        let mut all: Vec<_> = self.findings.iter().map(|it| it.1.clone()).collect();
        all.sort_by_key(|it| it.kind);
        all
    }
}

impl Judge {
    pub fn new(topics: &[Topic]) -> Self {
        let mut partitions = BTreeMap::new();
        for (topic, settings) in topics.iter().enumerate() {
            for partition in 0..settings.partitions.into() {
                let place = Place { topic, partition };
                partitions.insert(place, (Asked::new(place, *settings), vec![Log::default()]));
            }
        }
        let (incarnations, groups) = (BTreeMap::new(), groups::Groups::default());
        Self {
            verdict: Verdict::default(),
            partitions,
            incarnations,
            groups,
            producer_ids: BTreeSet::new(),
            losses: 0,
            lost_at: BTreeMap::new(),
        }
    }

    pub fn asked(&mut self, place: Place) -> (&mut Asked, &mut Verdict) {
        (&mut self.partitions.get_mut(&place).expect("it is in the work").0, &mut self.verdict)
    }

    pub fn ledger(&mut self, place: Place, incarnation: usize) -> Ledger<'_> {
        let (asked, logs) = self.partitions.get_mut(&place).expect("it is in the work");
        Ledger { asked, log: &mut logs[incarnation], verdict: &mut self.verdict }
    }

    /// Returns the number of the topic's latest incarnation that may exist. Recreating a topic
    /// starts a new incarnation.
    pub fn latest(&self, topic: usize) -> usize {
        self.incarnations.get(&topic).map_or(0, |it| it.0)
    }

    /// Returns the incarnation with this topic id. The operator learns each id before it deletes
    /// the topic, so an unknown id must belong to the latest incarnation.
    pub fn identify(&mut self, topic: usize, id: TopicId) -> Option<usize> {
        let (latest, ids) = self.incarnations.entry(topic).or_default();
        if !ids.contains(&id) && ids.len() == *latest {
            ids.push(id);
        }
        let found = ids.iter().position(|it| *it == id);
        if found.is_none() {
            let text = format!("{} has the new id {id}, but was not deleted", Place::name(topic));
            self.verdict.anomaly("topic-replaced", &text);
        }
        found
    }

    /// Records that the operator is about to delete the topic's latest incarnation.
    pub fn deletes_topic(&mut self, topic: usize) {
        let latest = &mut self.incarnations.entry(topic).or_default().0;
        *latest += 1;
        for (_, (_, logs)) in self.partitions.iter_mut().filter(|it| it.0.topic == topic) {
            logs.push(Log::new(*latest, self.verdict.now));
        }
    }

    /// Returns the topic that had this id before the operator deleted it. Its successor is lost
    /// with the metadata, so the next id begins another incarnation.
    pub fn deletes_again(&mut self, id: TopicId) -> Option<usize> {
        let mut topics = self.incarnations.iter();
        let (&topic, (latest, ids)) = topics
            .find(|(_, (latest, ids))| ids.iter().take(*latest).any(|former| *former == id))?;
        if ids.len() > *latest {
            self.deletes_topic(topic);
        }
        Some(topic)
    }

    /// Checks that an id from InitProducerId is unique.
    pub fn producer_id(&mut self, id: i64) {
        if !self.producer_ids.insert(id) {
            self.verdict.anomaly("producer-id-reused", &format!("a second producer gets id {id}"));
        }
    }

    /// Describes the committed batches of the partition's latest log, one on each line.
    pub fn history(&self, place: Place) -> String {
        let log = &self.partitions[&place].1[self.latest(place.topic)];
        log.committed.values().map(|batch| batch.describe() + "\n").collect()
    }

    /// Runs the checks that need the whole history.
    pub fn close(&mut self) {
        for (asked, logs) in self.partitions.values_mut() {
            for log in logs {
                Ledger { asked, log, verdict: &mut self.verdict }.check_history();
            }
        }
    }
}
