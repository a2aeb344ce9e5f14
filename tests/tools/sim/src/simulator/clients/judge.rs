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
//! A topic that is deleted and created again has several *incarnations*, numbered from 0. A
//! finding's *class* is a short label, such as `duplicate`.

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
pub use fetches::FetchedPartition;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use klog::wire::TopicId;

use super::Place;
use super::work::Topic;
use crate::report::{Counts, Finding, Kind};
use asked::Asked;
use ledger::{Ledger, Log};

pub struct Judge {
    pub verdict: Verdict,
    partitions: BTreeMap<Place, Partition>,
    /// The incarnations of each topic.
    incarnations: BTreeMap<usize, Incarnations>,
    groups: groups::Groups,
    producer_ids: BTreeSet<i64>,
    /// The number of excused losses that the judge has applied.
    losses_applied: usize,
    /// The time of each partition's last excused loss.
    lost_at: BTreeMap<Place, Duration>,
}

struct Partition {
    /// The requests that clients have sent to the partition.
    asked: Asked,
    /// One log for each incarnation of the topic.
    logs: Vec<Log>,
}

#[derive(Default)]
struct Incarnations {
    /// The number of the latest incarnation that may exist.
    latest: usize,
    /// The topic id of each incarnation that a client has seen.
    ids: Vec<TopicId>,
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
    /// Returns a finding of this class. It is also recorded, if it is the first of its class and
    /// kind.
    pub fn report(&mut self, kind: Kind, class: &'static str, text: &str) -> Finding {
        let finding = Finding { kind, text: format!("{class}: at {}, {text}", At(self.now)) };
        let is_repeat = self
            .findings
            .iter()
            .any(|(earlier_class, earlier)| *earlier_class == class && earlier.kind == kind);
        if !is_repeat {
            self.findings.push((class, finding.clone()));
        }
        finding
    }

    pub fn anomaly(&mut self, class: &'static str, text: &str) {
        self.report(Kind::Anomaly, class, text);
    }

    /// Counts an event in the tally.
    pub fn note(&mut self, what: &'static str) {
        *self.tally.entry(what).or_default() += 1;
    }

    /// Returns the findings, the most serious first and then by time.
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings: Vec<_> =
            self.findings.iter().map(|(_, finding)| finding.clone()).collect();
        findings.sort_by_key(|finding| finding.kind);
        findings
    }
}

impl Judge {
    pub fn new(topics: &[Topic]) -> Self {
        let mut partitions = BTreeMap::new();
        for (topic, settings) in topics.iter().enumerate() {
            for partition in 0..settings.partitions.into() {
                let place = Place { topic, partition };
                let asked = Asked::new(place, *settings);
                partitions.insert(place, Partition { asked, logs: vec![Log::default()] });
            }
        }

        Self {
            verdict: Verdict::default(),
            partitions,
            incarnations: BTreeMap::new(),
            groups: groups::Groups::default(),
            producer_ids: BTreeSet::new(),
            losses_applied: 0,
            lost_at: BTreeMap::new(),
        }
    }

    /// Returns the requests sent to a partition, and the verdict that their checks report to.
    pub fn asked(&mut self, place: Place) -> (&mut Asked, &mut Verdict) {
        let partition = self.partitions.get_mut(&place).expect("it is in the work");
        (&mut partition.asked, &mut self.verdict)
    }

    pub fn ledger(&mut self, place: Place, incarnation: usize) -> Ledger<'_> {
        let Partition { asked, logs } = self.partitions.get_mut(&place).expect("it is in the work");
        Ledger { asked, log: &mut logs[incarnation], verdict: &mut self.verdict }
    }

    /// Returns the number of the topic's latest incarnation that may exist. Recreating a topic
    /// starts a new incarnation.
    pub fn latest_incarnation(&self, topic: usize) -> usize {
        self.incarnations.get(&topic).map_or(0, |incarnations| incarnations.latest)
    }

    /// Returns the incarnation with this topic id. The operator learns each id before it deletes
    /// the topic, so an unknown id must belong to the latest incarnation. If that one has another
    /// id already, this reports an anomaly and returns `None`.
    pub fn identify(&mut self, topic: usize, id: TopicId) -> Option<usize> {
        let Incarnations { latest, ids } = self.incarnations.entry(topic).or_default();
        // `ids` is indexed by incarnation, so it has `latest` entries until the latest one is seen.
        let is_latest_unseen = ids.len() == *latest;
        if is_latest_unseen && !ids.contains(&id) {
            ids.push(id);
        }

        let found = ids.iter().position(|known| *known == id);
        if found.is_none() {
            let text = format!("{} has the new id {id}, but was not deleted", Place::name(topic));
            self.verdict.anomaly("topic-replaced", &text);
        }
        found
    }

    /// Records that the operator is about to delete the topic's latest incarnation.
    pub fn begin_incarnation(&mut self, topic: usize) {
        let incarnations = self.incarnations.entry(topic).or_default();
        incarnations.latest += 1;
        for (place, partition) in &mut self.partitions {
            if place.topic == topic {
                partition.logs.push(Log::new(incarnations.latest, self.verdict.now));
            }
        }
    }

    /// Returns the topic that had this id before the operator deleted it, or `None` if it has not.
    ///
    /// A loss of metadata can bring such a topic back, and the operator then deletes and creates it
    /// once more. The topic that had replaced it is gone, so if a client has seen that one, the
    /// next id begins another incarnation.
    pub fn repeat_deletion(&mut self, id: TopicId) -> Option<usize> {
        let (&topic, incarnations) = self.incarnations.iter().find(|(_, incarnations)| {
            let mut deleted_ids = incarnations.ids.iter().take(incarnations.latest);
            deleted_ids.any(|deleted| *deleted == id)
        })?;

        let was_successor_seen = incarnations.ids.len() > incarnations.latest;
        if was_successor_seen {
            self.begin_incarnation(topic);
        }
        Some(topic)
    }

    /// Checks that an id from InitProducerId is unique.
    pub fn check_producer_id(&mut self, id: i64) {
        if !self.producer_ids.insert(id) {
            self.verdict.anomaly("producer-id-reused", &format!("a second producer gets id {id}"));
        }
    }

    /// Runs the checks that need the whole history.
    pub fn close(&mut self) {
        for Partition { asked, logs } in self.partitions.values_mut() {
            for log in logs {
                Ledger { asked, log, verdict: &mut self.verdict }.check_history();
            }
        }
    }
}
