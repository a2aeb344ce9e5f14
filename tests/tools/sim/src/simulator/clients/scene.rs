//! The state that all clients of a run share: the host, the workload and the judge.
//!
//! A *lasting* topic exists from the start of the run.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::Host;

use super::judge::Judge;
use super::producer::Batch;
use super::work::Work;
use crate::simulator::copies::Losses;
use crate::simulator::lock;

/// A partition. Its topic is an index into the workload's topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub topic: usize,
    pub partition: i32,
}

impl Place {
    /// The topic index that stands for `__consumer_offsets`.
    pub const OFFSETS: usize = usize::MAX;

    /// Returns the name of the topic with this index.
    pub fn name(topic: usize) -> String {
        if topic == Self::OFFSETS { "__consumer_offsets".to_owned() } else { format!("t{topic}") }
    }
}

/// One topic's share of a request.
pub struct TopicGroup<P> {
    pub topic: usize,
    pub name: String,
    pub partitions: Vec<P>,
}

/// Groups consecutive partitions of a request by topic, keeping their order.
pub fn group_by_topic<P>(partitions: impl Iterator<Item = (Place, P)>) -> Vec<TopicGroup<P>> {
    let mut groups: Vec<TopicGroup<P>> = Vec::new();
    for (Place { topic, .. }, partition) in partitions {
        match groups.last_mut() {
            Some(last) if last.topic == topic => last.partitions.push(partition),
            _ => groups.push(TopicGroup {
                topic,
                name: Place::name(topic),
                partitions: vec![partition],
            }),
        }
    }
    groups
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", Self::name(self.topic), self.partition)
    }
}

pub struct Scene {
    pub host: Arc<dyn Host>,
    /// The brokers' addresses, starting with broker 1.
    pub brokers: Vec<String>,
    pub work: Work,
    /// The partitions of the workload's lasting topics.
    pub places: Vec<Place>,
    judge: Mutex<Judge>,
    losses: Losses,
    /// The last acknowledged batch of each idempotent producer in each partition.
    last_batches: Mutex<BTreeMap<(Place, usize), Batch>>,
    /// When the current liveness probe began, if one is running.
    pub probed_since: Mutex<Option<Duration>>,
    /// While this is false, the producers pause.
    pub are_producing: AtomicBool,
    /// While this is false, the operator pauses.
    pub has_chores: AtomicBool,
    /// Whether this is a run without failures. A write that an idempotent producer gives up is then
    /// a finding.
    pub is_ordinary: AtomicBool,
    /// Once this is set, each client ends after its current round.
    pub is_over: AtomicBool,
}

impl Scene {
    pub fn new(host: Arc<dyn Host>, brokers: Vec<String>, work: &Work, losses: Losses) -> Self {
        let places = work.lasting().flat_map(|topic| {
            (0..work.topics[topic].partitions.into())
                .map(move |partition| Place { topic, partition })
        });
        Self {
            host,
            brokers,
            work: work.clone(),
            places: places.collect(),
            judge: Mutex::new(Judge::new(&work.topics)),
            losses,
            last_batches: Mutex::default(),
            probed_since: Mutex::default(),
            are_producing: AtomicBool::new(true),
            has_chores: AtomicBool::new(true),
            is_ordinary: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
        }
    }

    /// Calls the judge, after updating its clock and its list of losses.
    pub fn judge<T>(&self, call: impl FnOnce(&mut Judge) -> T) -> T {
        let mut judge = lock(&self.judge);
        judge.verdict.now = self.host.now();
        judge.verdict.wall_ms = self.host.wall_ms();
        judge.excuse(&lock(&self.losses), self.work.offsets_partitions);
        call(&mut judge)
    }

    /// Counts an event in the judge's tally.
    pub fn note(&self, what: &'static str) {
        self.judge(|judge| judge.verdict.note(what));
    }

    /// Returns how long the current liveness probe has been running, if there is one.
    pub fn probed_for(&self) -> Option<Duration> {
        lock(&self.probed_since).map(|since| self.host.now().saturating_sub(since))
    }

    pub fn is_running(&self) -> bool {
        !self.is_over.load(Ordering::SeqCst)
    }

    /// Returns all partitions, including those of `__consumer_offsets` if there are groups.
    pub fn all_places(&self) -> Vec<Place> {
        let count = if self.work.groups.is_empty() { 0 } else { self.work.offsets_partitions };
        let offsets = (0..count.into()).map(|partition| Place { topic: Place::OFFSETS, partition });
        self.places.iter().copied().chain(offsets).collect()
    }

    pub fn broker_ids(&self) -> Vec<u8> {
        (1..=self.brokers.len() as u8).collect()
    }

    /// Records the batch that was last acknowledged to this idempotent producer.
    pub fn set_last_batch(&self, producer: usize, batch: Batch) {
        lock(&self.last_batches).insert((batch.place, producer), batch);
    }

    /// Returns the last acknowledged batch of each idempotent producer in this partition.
    pub fn last_batches(&self, place: Place) -> Vec<Batch> {
        let batches = lock(&self.last_batches);
        batches.range((place, 0)..=(place, usize::MAX)).map(|(_, batch)| batch.clone()).collect()
    }
}
